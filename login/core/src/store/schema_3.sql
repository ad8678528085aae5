-- What version 3 of login.db changes in version 2. schema_postgres.sql has the same tables.

DROP INDEX user_by_email;
CREATE INDEX user_by_address ON user (lower(email));

-- The first day without a permit, from today on. No MAC covers it: a wrong value only delays a fetch.
ALTER TABLE device ADD COLUMN permits_until INTEGER NOT NULL DEFAULT 0;
CREATE INDEX device_by_permits ON device (master, permits_until) WHERE state = 'active';
CREATE INDEX device_owed ON device (master) WHERE owed = 1;

-- The challenges, and other values that work once, that have been used.
CREATE TABLE answered (expires INTEGER NOT NULL, id TEXT NOT NULL, PRIMARY KEY (expires, id)) STRICT, WITHOUT ROWID;

-- Logins of MIRACL's client between two of its calls. `content` is encrypted for `hash`.
CREATE TABLE pending (hash TEXT PRIMARY KEY, user TEXT NOT NULL, content TEXT NOT NULL, expires INTEGER NOT NULL) STRICT;
CREATE INDEX pending_by_user ON pending (user);

-- What an import has still to do.
CREATE TABLE import (number INTEGER PRIMARY KEY, steps TEXT NOT NULL, mac TEXT NOT NULL) STRICT;

CREATE TABLE verifier (name TEXT PRIMARY KEY, release TEXT NOT NULL, settings TEXT NOT NULL, seen_at INTEGER NOT NULL) STRICT;

-- Work that one verifier does for all.
CREATE TABLE lease (work TEXT PRIMARY KEY, verifier TEXT NOT NULL, ticket TEXT NOT NULL, expires INTEGER NOT NULL) STRICT;

-- A MAC covers these columns too, unless they and all after them are null.
ALTER TABLE user ADD COLUMN full_name TEXT;
ALTER TABLE user ADD COLUMN given_name TEXT;
ALTER TABLE user ADD COLUMN family_name TEXT;
ALTER TABLE user ADD COLUMN stable_id TEXT;
ALTER TABLE user ADD COLUMN unlisted_at INTEGER;
ALTER TABLE device ADD COLUMN moved INTEGER;
ALTER TABLE code ADD COLUMN refresh_hash TEXT;
ALTER TABLE code ADD COLUMN token_until INTEGER;
ALTER TABLE code ADD COLUMN offline INTEGER;

ALTER TABLE event ADD COLUMN detail TEXT;

-- The applications that must hear of a session's end. Once it has ended, `due` is set, and the row waits to be sent.
CREATE TABLE visit (
    sid TEXT NOT NULL,
    client TEXT NOT NULL,
    user TEXT NOT NULL,
    device TEXT NOT NULL,
    began INTEGER NOT NULL,
    expires INTEGER NOT NULL,
    due INTEGER,
    tries INTEGER NOT NULL,
    PRIMARY KEY (sid, client)
) STRICT;
CREATE INDEX visit_by_user ON visit (user);
CREATE INDEX visit_by_turn ON visit (client, due) WHERE due IS NOT NULL;

-- Requests that wait some minutes for a person: pushed ones, and those for a phone. `owner` is an application or a network.
CREATE TABLE errand (hash TEXT PRIMARY KEY, owner TEXT NOT NULL, content TEXT NOT NULL, expires INTEGER NOT NULL, mac TEXT NOT NULL) STRICT;
CREATE INDEX errand_by_owner ON errand (owner, expires);
