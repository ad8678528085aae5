-- login.db, version 2. A start compares each statement byte for byte, so a change here needs a new version.
-- login/core/src/records.rs explains the columns. Times are seconds since 1970. A `mac` covers the other columns of its row.

-- One row. `generation` counts commits. `awaited` names the D-TAs whose lists a restored database still waits for.
CREATE TABLE meta (generation INTEGER NOT NULL, epoch TEXT, restored_at INTEGER, awaited TEXT NOT NULL) STRICT;

-- The key of the MACs, once under each of the verifier's private keys.
CREATE TABLE row_key (wrapped BLOB NOT NULL) STRICT;

CREATE TABLE user (
    id TEXT PRIMARY KEY,
    name TEXT NOT NULL,
    folded TEXT NOT NULL UNIQUE,
    email TEXT COLLATE NOCASE,
    groups TEXT NOT NULL,
    language TEXT,
    disabled_at INTEGER,
    mac TEXT NOT NULL
) STRICT;
CREATE INDEX user_by_email ON user (email);

CREATE TABLE device (
    identity TEXT PRIMARY KEY,
    user TEXT NOT NULL REFERENCES user,
    number INTEGER NOT NULL,
    label TEXT NOT NULL,
    master TEXT NOT NULL,
    added_by TEXT NOT NULL,
    invited_at INTEGER NOT NULL,
    enrolled_at INTEGER NOT NULL,
    last_login INTEGER,
    wrong_in_a_row INTEGER NOT NULL,
    state TEXT NOT NULL,
    owed INTEGER NOT NULL,
    withheld INTEGER NOT NULL,
    listed_by TEXT NOT NULL,
    proves INTEGER NOT NULL,
    mac TEXT NOT NULL
) STRICT;
CREATE INDEX device_by_user ON device (user);
CREATE INDEX device_listed ON device (master) WHERE listed_by != '[]';

-- What counts against a budget. `who` is a user, a device or a network. A refund finds its own row by `receipt`.
CREATE TABLE spent (what TEXT NOT NULL, who TEXT NOT NULL, at INTEGER NOT NULL, expires INTEGER NOT NULL, receipt TEXT) STRICT;
CREATE INDEX spent_by_whom ON spent (who, what, expires);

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
    user TEXT NOT NULL REFERENCES user,
    purpose TEXT NOT NULL,
    made_by TEXT NOT NULL,
    made_at INTEGER NOT NULL,
    expires INTEGER NOT NULL,
    label TEXT,
    redirect TEXT,
    device TEXT UNIQUE,
    attempts INTEGER NOT NULL,
    made_with TEXT,
    mac TEXT NOT NULL
) STRICT;
CREATE INDEX invitation_by_user ON invitation (user);

CREATE TABLE session (
    hash TEXT PRIMARY KEY,
    sid TEXT NOT NULL,
    user TEXT NOT NULL,
    device TEXT NOT NULL,
    began INTEGER NOT NULL,
    idle_until INTEGER NOT NULL,
    expires INTEGER NOT NULL,
    mac TEXT NOT NULL
) STRICT;
CREATE INDEX session_by_user ON session (user);

CREATE TABLE code (
    hash TEXT PRIMARY KEY,
    token_hash TEXT UNIQUE,
    sid TEXT NOT NULL,
    user TEXT NOT NULL,
    device TEXT NOT NULL,
    began INTEGER NOT NULL,
    terms TEXT NOT NULL,
    expires INTEGER NOT NULL,
    mac TEXT NOT NULL
) STRICT;
CREATE INDEX code_by_user ON code (user, expires, token_hash);

CREATE TABLE outbox (
    id TEXT PRIMARY KEY,
    user TEXT NOT NULL REFERENCES user,
    device TEXT,
    language TEXT,
    made_at INTEGER NOT NULL,
    due INTEGER,
    tries INTEGER NOT NULL,
    mac TEXT NOT NULL
) STRICT;
CREATE INDEX outbox_by_turn ON outbox (device IS NULL, due);

CREATE TABLE event (at INTEGER NOT NULL, what TEXT NOT NULL, user TEXT NOT NULL, device TEXT, client TEXT, address TEXT NOT NULL) STRICT;
CREATE INDEX event_by_time ON event (at);
CREATE INDEX event_by_user ON event (user, at);
