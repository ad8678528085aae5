-- What version 4 of login.db adds to version 3. schema_postgres_4.sql does the same.

-- What holds for the whole site, such as its applications. `content` is JSON.
CREATE TABLE site (name TEXT PRIMARY KEY, content TEXT NOT NULL, mac TEXT NOT NULL) STRICT;

-- JSON: a hash of each setting, and why the verifier serves nobody.
ALTER TABLE verifier ADD COLUMN details TEXT NOT NULL DEFAULT '{}';
