-- What version 4 adds in PostgreSQL, while verifiers of version 3 go on. schema_4.sql explains it.
-- The rows of an earlier version may have been put back into today's tables, so these can exist already.

CREATE TABLE IF NOT EXISTS site (name TEXT PRIMARY KEY, content TEXT NOT NULL, mac TEXT NOT NULL);

ALTER TABLE verifier ADD COLUMN IF NOT EXISTS details TEXT NOT NULL DEFAULT '{}';

UPDATE meta SET version = 4;
