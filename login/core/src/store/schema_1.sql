-- login.db, version 1. Times are seconds since 1970. A `hash` is keyed, and a `bond` ties a row to that key.
CREATE TABLE user (
    id TEXT PRIMARY KEY, -- random; the `sub`
    name TEXT NOT NULL,
    folded TEXT NOT NULL UNIQUE, -- the name in lower case
    email TEXT COLLATE NOCASE,
    groups TEXT NOT NULL, -- a JSON array
    language TEXT,
    disabled_at INTEGER
) STRICT;
CREATE INDEX user_by_email ON user (email);

CREATE TABLE device (
    identity TEXT PRIMARY KEY, -- SHA-256(mpin_id || public key); the device brings both to each login
    user TEXT NOT NULL REFERENCES user,
    label TEXT NOT NULL,
    master TEXT NOT NULL, -- names the D-TAs' keys that its token was made under
    added_by TEXT NOT NULL,
    enrolled_at INTEGER NOT NULL,
    last_login INTEGER, -- NULL until its first login has used up its invitation
    wrong_in_a_row INTEGER NOT NULL DEFAULT 0,
    state TEXT NOT NULL DEFAULT 'active' CHECK (state IN ('active', 'locked', 'removed', 'revoked')),
    owed INTEGER NOT NULL DEFAULT 0 -- a D-TA has not confirmed its revocation
) STRICT;
CREATE INDEX device_by_user ON device (user);
CREATE INDEX device_by_sponsor ON device (added_by);

CREATE TABLE wrong_pin (device TEXT NOT NULL REFERENCES device ON DELETE CASCADE, at INTEGER NOT NULL) STRICT;
CREATE INDEX wrong_pin_by_device ON wrong_pin (device);

-- `device` has not been told yet that `about` was enrolled.
CREATE TABLE news (device TEXT NOT NULL REFERENCES device ON DELETE CASCADE, about TEXT NOT NULL, PRIMARY KEY (device, about)) STRICT;

CREATE TABLE permit (
    device TEXT NOT NULL REFERENCES device ON DELETE CASCADE,
    day INTEGER NOT NULL,
    permit BLOB NOT NULL,
    PRIMARY KEY (device, day)
) STRICT, WITHOUT ROWID;

CREATE TABLE invitation (
    hash TEXT PRIMARY KEY,
    bond TEXT NOT NULL,
    user TEXT NOT NULL REFERENCES user,
    purpose TEXT NOT NULL,
    made_by TEXT NOT NULL, -- operator, mail, app:ID, or a device's identity
    made_at INTEGER NOT NULL,
    expires INTEGER NOT NULL,
    label TEXT,
    redirect TEXT,
    device TEXT UNIQUE, -- the last device that began to enrol by it
    attempts INTEGER NOT NULL DEFAULT 0
) STRICT;
CREATE INDEX invitation_by_user ON invitation (user);

CREATE TABLE session (
    hash TEXT PRIMARY KEY,
    content TEXT NOT NULL, -- packed under the key, for this hash
    device TEXT NOT NULL,
    began INTEGER NOT NULL,
    idle_until INTEGER NOT NULL
) STRICT;
CREATE INDEX session_by_device ON session (device);

CREATE TABLE code (
    hash TEXT PRIMARY KEY,
    content TEXT NOT NULL, -- packed for `hash`; once it is used, for `token_hash`
    session TEXT NOT NULL,
    token_hash TEXT UNIQUE,
    expires INTEGER NOT NULL
) STRICT;
CREATE INDEX code_by_session ON code (session);

CREATE TABLE event (at INTEGER NOT NULL, what TEXT NOT NULL, user TEXT NOT NULL, device TEXT, client TEXT, address TEXT NOT NULL) STRICT;
CREATE INDEX event_by_time ON event (at);
