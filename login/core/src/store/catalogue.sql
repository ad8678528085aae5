-- Finds one thing that could run code in our statements or swallow our writes, and returns its kind and its name.
-- The parameters are the names of our tables and the search path. Comments here must have no apostrophe.
WITH RECURSIVE path AS (
    SELECT pg_namespace.oid, nspname, place
    FROM unnest(?2::name[]) WITH ORDINALITY listed (nspname, place) JOIN pg_namespace USING (nspname)
), named AS (
    SELECT pg_class.oid, relname, relnamespace, row_number() OVER (PARTITION BY relname ORDER BY place) > 1 AS is_hidden
    FROM pg_class JOIN path ON path.oid = relnamespace WHERE relname = ANY (string_to_array(?1, ' ')::name[])
), reached (oid) AS (
    -- A foreign key takes a statement on to the table at its other end.
    SELECT oid FROM named WHERE NOT is_hidden
    UNION SELECT CASE WHEN conrelid = reached.oid THEN confrelid ELSE conrelid END
    FROM reached JOIN pg_constraint ON contype = 'f' AND reached.oid IN (conrelid, confrelid)
), parts (of_table, what, classid, objid) AS (
    SELECT oid, 'a column', 'pg_class'::regclass, oid FROM reached
    UNION ALL SELECT indrelid, 'an index', 'pg_class'::regclass, indexrelid FROM pg_index
    UNION ALL SELECT adrelid, 'a default', 'pg_attrdef'::regclass, oid FROM pg_attrdef
    UNION ALL SELECT stxrelid, 'a statistic', 'pg_statistic_ext'::regclass, oid FROM pg_statistic_ext
), flaws (of_table, what) AS (
    SELECT oid, 'the kind' FROM pg_class WHERE relkind != 'r' OR relpersistence != 'p'
    UNION ALL SELECT oid, 'a policy' FROM pg_class WHERE relrowsecurity
    UNION ALL SELECT tgrelid, 'a trigger' FROM pg_trigger WHERE NOT tgisinternal
    UNION ALL SELECT ev_class, 'a rule' FROM pg_rewrite
    UNION ALL SELECT inhparent, 'a child' FROM pg_inherits
    UNION ALL SELECT inhrelid, 'a parent' FROM pg_inherits
    UNION ALL SELECT conrelid, 'a constraint' FROM pg_constraint WHERE contype NOT IN ('p', 'u', 'f', 'n')
    -- Even built-in functions run queries and change settings. An index can call only those that do neither.
    UNION ALL SELECT adrelid, 'a default' FROM pg_attrdef JOIN reached ON reached.oid = adrelid
    WHERE pg_get_expr(adbin, adrelid) !~ '^([0-9.]+|true|false|''([^'']|'''')*''::[a-z ]+([[][]])*|gen_random_uuid[(][)])$'
    -- A type, collation, function, operator or access method is listed here unless it is built in.
    UNION ALL SELECT of_table, what FROM parts JOIN pg_depend USING (classid, objid)
    WHERE refclassid NOT IN ('pg_class'::regclass, 'pg_namespace'::regclass, 'pg_constraint'::regclass)
), namesakes (what, name, namespace, owner, classid, objid) AS (
    -- One whose arguments fit better is called in place of the built-in one.
    SELECT 'the function', proname, pronamespace, proowner, 'pg_proc'::regclass, oid FROM pg_proc
    WHERE proname IN (SELECT proname FROM pg_proc WHERE pronamespace = 'pg_catalog'::regnamespace)
    UNION ALL SELECT 'the operator', oprname, oprnamespace, oprowner, 'pg_operator'::regclass, oid FROM pg_operator
    WHERE oprname IN (SELECT oprname FROM pg_operator WHERE oprnamespace = 'pg_catalog'::regnamespace)
)
SELECT what || ' of the table', relname::text FROM flaws JOIN reached ON reached.oid = of_table JOIN pg_class USING (oid)
UNION ALL SELECT 'the schema of the table', relname::text FROM named
WHERE is_hidden AND relnamespace IN (SELECT relnamespace FROM named WHERE relname = 'meta' AND NOT is_hidden)
UNION ALL SELECT 'the setting', 'search_path' FROM path WHERE nspname = 'pg_catalog' AND place > 1
UNION ALL SELECT what, name::text FROM namesakes JOIN path ON path.oid = namespace AND nspname != 'pg_catalog'
-- What an extension has installed belongs to a superuser, who could change the server itself.
WHERE NOT EXISTS (SELECT FROM pg_depend JOIN pg_roles ON pg_roles.oid = owner AND rolsuper
    WHERE deptype = 'e' AND (classid, objid) = (namesakes.classid, namesakes.objid))
UNION ALL SELECT 'the event trigger', evtname::text FROM pg_event_trigger WHERE evtevent = 'login'
LIMIT 1
