-- The tables of version 3 of login.db in PostgreSQL. schema_2.sql and schema_3.sql explain them.
-- A release may add tables, and columns with defaults. Only the next one may remove something, and must then raise `needs`.

-- A restore draws `era` anew. `needs` is the oldest version whose program may still run.
CREATE TABLE meta (generation BIGINT NOT NULL, epoch TEXT, restored_at BIGINT, awaited TEXT NOT NULL,
    era TEXT NOT NULL DEFAULT gen_random_uuid(), version BIGINT NOT NULL DEFAULT 3, needs BIGINT NOT NULL DEFAULT 3);

CREATE TABLE row_key (wrapped BYTEA NOT NULL);

CREATE TABLE "user" (
    id TEXT PRIMARY KEY,
    name TEXT NOT NULL,
    folded TEXT COLLATE "C" NOT NULL UNIQUE,
    email TEXT COLLATE "C",
    groups TEXT NOT NULL,
    language TEXT,
    disabled_at BIGINT,
    mac TEXT NOT NULL,
    full_name TEXT,
    given_name TEXT,
    family_name TEXT,
    stable_id TEXT,
    unlisted_at BIGINT
);
CREATE INDEX user_by_address ON "user" (lower(email));

CREATE TABLE device (
    identity TEXT PRIMARY KEY,
    "user" TEXT NOT NULL REFERENCES "user",
    number BIGINT NOT NULL,
    label TEXT NOT NULL,
    master TEXT NOT NULL,
    added_by TEXT NOT NULL,
    invited_at BIGINT NOT NULL,
    enrolled_at BIGINT NOT NULL,
    last_login BIGINT,
    wrong_in_a_row BIGINT NOT NULL,
    state TEXT NOT NULL,
    owed BIGINT NOT NULL,
    withheld BIGINT NOT NULL,
    listed_by TEXT NOT NULL,
    proves BIGINT NOT NULL,
    mac TEXT NOT NULL,
    permits_until BIGINT NOT NULL DEFAULT 0,
    moved BIGINT
);
CREATE INDEX device_by_user ON device ("user");
CREATE INDEX device_listed ON device (master) WHERE listed_by != '[]';
CREATE INDEX device_by_permits ON device (master, permits_until) WHERE state = 'active';
CREATE INDEX device_owed ON device (master) WHERE owed = 1;

CREATE TABLE spent (what TEXT NOT NULL, who TEXT NOT NULL, at BIGINT NOT NULL, expires BIGINT NOT NULL, receipt TEXT,
    rowid BIGINT GENERATED ALWAYS AS IDENTITY PRIMARY KEY);
CREATE INDEX spent_by_whom ON spent (who, what, expires);

CREATE TABLE news (device TEXT NOT NULL REFERENCES device ON DELETE CASCADE, about TEXT NOT NULL, PRIMARY KEY (device, about));

CREATE TABLE permit (
    device TEXT NOT NULL REFERENCES device ON DELETE CASCADE,
    day BIGINT NOT NULL,
    permit BYTEA NOT NULL,
    PRIMARY KEY (device, day)
);

CREATE TABLE invitation (
    hash TEXT PRIMARY KEY,
    "user" TEXT NOT NULL REFERENCES "user",
    purpose TEXT NOT NULL,
    made_by TEXT NOT NULL,
    made_at BIGINT NOT NULL,
    expires BIGINT NOT NULL,
    label TEXT,
    redirect TEXT,
    device TEXT UNIQUE,
    attempts BIGINT NOT NULL,
    made_with TEXT,
    mac TEXT NOT NULL
);
CREATE INDEX invitation_by_user ON invitation ("user");

CREATE TABLE session (
    hash TEXT PRIMARY KEY,
    sid TEXT NOT NULL,
    "user" TEXT NOT NULL,
    device TEXT NOT NULL,
    began BIGINT NOT NULL,
    idle_until BIGINT NOT NULL,
    expires BIGINT NOT NULL,
    mac TEXT NOT NULL
);
CREATE INDEX session_by_user ON session ("user");

CREATE TABLE code (
    hash TEXT PRIMARY KEY,
    token_hash TEXT UNIQUE,
    sid TEXT NOT NULL,
    "user" TEXT NOT NULL,
    device TEXT NOT NULL,
    began BIGINT NOT NULL,
    terms TEXT NOT NULL,
    expires BIGINT NOT NULL,
    mac TEXT NOT NULL,
    refresh_hash TEXT,
    token_until BIGINT,
    offline BIGINT
);
CREATE INDEX code_by_user ON code ("user", expires, token_hash);

CREATE TABLE outbox (
    id TEXT PRIMARY KEY,
    "user" TEXT NOT NULL REFERENCES "user",
    device TEXT,
    language TEXT,
    made_at BIGINT NOT NULL,
    due BIGINT,
    tries BIGINT NOT NULL,
    mac TEXT NOT NULL
);
CREATE INDEX outbox_by_turn ON outbox ((device IS NULL), due);

CREATE TABLE event (at BIGINT NOT NULL, what TEXT NOT NULL, "user" TEXT NOT NULL, device TEXT, client TEXT, address TEXT NOT NULL,
    detail TEXT, rowid BIGINT GENERATED ALWAYS AS IDENTITY PRIMARY KEY);
CREATE INDEX event_by_time ON event (at, rowid);
CREATE INDEX event_by_user ON event ("user", at, rowid);

CREATE TABLE answered (expires BIGINT NOT NULL, id TEXT NOT NULL, PRIMARY KEY (expires, id));

CREATE TABLE pending (hash TEXT PRIMARY KEY, "user" TEXT NOT NULL, content TEXT NOT NULL, expires BIGINT NOT NULL);
CREATE INDEX pending_by_user ON pending ("user");

CREATE TABLE import (number BIGINT PRIMARY KEY, steps TEXT NOT NULL, mac TEXT NOT NULL);

CREATE TABLE verifier (name TEXT PRIMARY KEY, release TEXT NOT NULL, settings TEXT NOT NULL, seen_at BIGINT NOT NULL);

CREATE TABLE lease (work TEXT PRIMARY KEY, verifier TEXT NOT NULL, ticket TEXT NOT NULL, expires BIGINT NOT NULL);

CREATE TABLE visit (
    sid TEXT NOT NULL,
    client TEXT NOT NULL,
    "user" TEXT NOT NULL,
    device TEXT NOT NULL,
    began BIGINT NOT NULL,
    expires BIGINT NOT NULL,
    due BIGINT,
    tries BIGINT NOT NULL,
    PRIMARY KEY (sid, client)
);
CREATE INDEX visit_by_user ON visit ("user");
CREATE INDEX visit_by_turn ON visit (client, due) WHERE due IS NOT NULL;

CREATE TABLE errand (hash TEXT PRIMARY KEY, owner TEXT NOT NULL, content TEXT NOT NULL, expires BIGINT NOT NULL, mac TEXT NOT NULL);
CREATE INDEX errand_by_owner ON errand (owner, expires);
