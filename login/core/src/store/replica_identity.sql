-- Once a publication includes a table, PostgreSQL refuses to update it unless it has a replica identity. These two
-- tables have one row and no primary key. Verifiers of earlier releases do not notice the change, so it has no version.
--
-- A dump holds a lock on the tables, and every sign-in would queue behind a statement that waits for that lock. So this
-- gives up early, and the verifier's next check tries again.

DO $$
DECLARE
    usual_timeout pg_catalog.text := pg_catalog.current_setting('lock_timeout');
BEGIN
    SET LOCAL lock_timeout = '500ms';
    ALTER TABLE meta REPLICA IDENTITY FULL;
    ALTER TABLE row_key REPLICA IDENTITY FULL;
    PERFORM pg_catalog.set_config('lock_timeout', usual_timeout, true);
EXCEPTION WHEN lock_not_available THEN
    NULL;
END
$$;
