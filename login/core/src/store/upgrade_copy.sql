-- Copies version 1's rows into those of version 2. The MACs follow in the same transaction.
INSERT INTO user SELECT *, '' FROM old_user;

-- Sorting the events once is much faster than adding each to a random page of the index.
DROP INDEX event_by_user;
INSERT INTO event SELECT * FROM old_event ORDER BY rowid;
CREATE INDEX event_by_user ON event (user, at);
CREATE INDEX old_event_invited ON old_event (user, at) WHERE what = 'invited';

-- Version 1 did not keep when a device was invited. The events may say; otherwise assume the longest life of such a code.
INSERT INTO device
SELECT identity, user, rowid, label, master, added_by,
    coalesce(
        (SELECT max(at) FROM old_event WHERE old_event.user = old_device.user AND what = 'invited' AND client = added_by AND at <= enrolled_at),
        enrolled_at - CASE WHEN added_by = 'mail' THEN 3600 WHEN added_by = 'operator' OR added_by LIKE 'app:%' THEN 2592000 ELSE 300 END
    ),
    enrolled_at, last_login, wrong_in_a_row, state, owed, 0, '[]', 0, ''
FROM old_device;

INSERT INTO spent SELECT 'wrong-pin', device, at, at + 2592000, NULL FROM wrong_pin;
INSERT INTO news SELECT * FROM old_news;
INSERT INTO permit SELECT * FROM old_permit;
INSERT INTO invitation
SELECT hash, user, purpose, made_by, made_at, expires, label, redirect, device, attempts, NULL, '' FROM old_invitation;

DROP TABLE wrong_pin;
DROP TABLE old_news;
DROP TABLE old_permit;
DROP TABLE old_invitation;
DROP TABLE old_event;
DROP TABLE old_device;
DROP TABLE old_user;
