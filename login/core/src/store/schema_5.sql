-- What version 5 of login.db adds to version 4. PostgreSQL gets the same indexes, and reads them from here, one from each line.
-- All are partial, so a PIN login writes to none. A query uses one only if it repeats the condition.

CREATE INDEX event_by_kind ON event (what, at) WHERE what NOT IN ('login', 'token');
CREATE INDEX event_by_client ON event (client, at) WHERE client != '';

CREATE INDEX device_locked ON device ("user") WHERE state = 'locked';
CREATE INDEX device_revoked ON device ("user") WHERE state = 'revoked' OR listed_by != '[]';

CREATE INDEX user_disabled ON "user" (folded) WHERE disabled_at IS NOT NULL;
-- The users whose name or address may be the same as another text, or look like it, although their lower cases differ.
CREATE INDEX user_unusual ON "user" (id) WHERE ltrim(replace(name, '  ', '!') || coalesce(email, ''), 'abcdefghijklmnopqrstuvwxyz0123456789.@-_ ABCDEFGHIJKLMNOPQRSTUVWXYZ') != '';

CREATE INDEX site_groups ON site (name) WHERE substr(name, 1, 6) = 'group:';
