//! Somebody else writes the database.

use std::fs;

use serde_json::json;
use sql::Value;

use super::world::{RIGHT, SIGN_IN, World, id_token_keys, refused, says};
use crate::users::Person;
use crate::{Found, Key, Refusal};

#[test]
fn a_foreign_trigger_view_or_index_is_refused_at_once_and_at_a_start() {
    for (change, undo) in [
        (
            "CREATE TRIGGER planted AFTER UPDATE ON device BEGIN DELETE FROM spent; END",
            "DROP TRIGGER planted",
        ),
        ("CREATE VIEW planted AS SELECT 1", "DROP VIEW planted"),
        ("CREATE INDEX planted ON user (name)", "DROP INDEX planted"),
    ] {
        let mut world = World::on_sqlite();
        world.file().execute_batch(change).unwrap();
        says(world.try_login(), "`planted`");
        says(world.restart(), "`planted`");
        world.file().execute_batch(undo).unwrap();
        assert_eq!(world.restart().unwrap(), Found::AsItWasLeft);
    }
}

#[test]
fn in_postgres_whatever_can_run_code_is_refused_within_a_minute_and_at_a_start() {
    const PLANTED: &str =
        "CREATE FUNCTION planted(x text) RETURNS text IMMUTABLE LANGUAGE sql AS 'SELECT x'";
    const TRIGGER: &str = "FOR EACH ROW EXECUTE FUNCTION suppress_redundant_updates_trigger()";
    let of_spent = [
        ("a trigger", &*format!("CREATE TRIGGER planted BEFORE UPDATE ON spent {TRIGGER}")),
        ("a rule", "CREATE RULE planted AS ON INSERT TO spent DO INSTEAD NOTHING"),
        ("a policy", "ALTER TABLE spent ENABLE ROW LEVEL SECURITY"),
        ("the kind", "ALTER TABLE spent SET UNLOGGED"),
        ("", "ALTER TABLE spent RENAME TO hidden; CREATE VIEW spent AS SELECT * FROM hidden"),
        ("a child", "CREATE TABLE child () INHERITS (spent)"),
        ("a constraint", "ALTER TABLE spent ADD CHECK (planted(who) = who) NOT VALID"),
        ("a default", "ALTER TABLE spent ADD more text DEFAULT query_to_xml('SELECT 1', true, true, '')"),
        ("a default", "ALTER TABLE spent ADD more text GENERATED ALWAYS AS (planted(who)) STORED"),
        ("a column", "CREATE DOMAIN own AS text CHECK (planted(VALUE) = VALUE); ALTER TABLE spent ADD more own"),
        ("an index", "CREATE INDEX ON spent (planted(who))"),
        ("an index", "CREATE INDEX ON spent (at) WHERE planted(who) = ''"),
        ("a statistic", "CREATE STATISTICS own ON (planted(who)) FROM spent"),
        ("the schema", "CREATE SCHEMA dta; CREATE TABLE dta.spent (LIKE public.spent)"),
    ]
    .map(|(what, change)| (format!("{what} of the table `spent`"), change.to_owned()));
    let elsewhere = [
        ("a trigger of the table `far`", &*format!(
            "CREATE TABLE far (id bigint REFERENCES spent ON DELETE SET NULL); CREATE TRIGGER planted BEFORE UPDATE ON far {TRIGGER}"
        )),
        ("the function `unnest`", "CREATE FUNCTION unnest(name[]) RETURNS name LANGUAGE sql AS 'SELECT NULL::name'"),
        ("the operator `-`", "CREATE OPERATOR - (RIGHTARG = text, FUNCTION = planted)"),
    ]
    .map(|(what, change)| (what.to_owned(), change.to_owned()));
    for (what, change) in of_spent.iter().chain(&elsewhere) {
        let mut world = World::on_postgres();
        world.change(&format!("{PLANTED}; {change}"));
        says(world.database().check(&world.settings), what);
        says(world.try_login(), what);
        says(world.restart(), what);
    }

    // What a later release or an administrator may add runs no code of theirs.
    let mut world = World::on_postgres();
    world.change(&format!(
        "{PLANTED}; CREATE EXTENSION citext; CREATE EXTENSION pgcrypto; CREATE SCHEMA dta; CREATE INDEX ON spent (lower(who));
         ALTER TABLE spent ADD more text DEFAULT '[]', ADD a varchar(9) DEFAULT 'it''s', ADD b numeric DEFAULT 1.5, ADD c text[] DEFAULT '{{}}';
         CREATE TABLE later (device text REFERENCES device, n bigint DEFAULT 0);
         CREATE TABLE apart (x text CHECK (planted(x) = x))"
    ));
    assert_eq!(world.restart().unwrap(), Found::AsItWasLeft);
    let name = &world.postgres.as_ref().unwrap().name;
    world.change(&format!(
        "ALTER DATABASE {name} SET search_path = public, pg_catalog"
    ));
    says(world.restart(), "the setting `search_path`");
}

#[test]
fn swapped_names_are_refused_at_once_in_a_backup_and_at_a_start() {
    let mut world = World::new();
    let _ = ["victim", "mallory"].map(|name| world.user(name));
    let swap =
        "UPDATE user SET folded = '-' || folded, name = CASE name WHEN 'victim' THEN 'mallory' ELSE 'victim' END;
                UPDATE user SET folded = name";
    world.change(swap);
    says(world.login().named("mallory"), "of the table `user`");
    says(
        world.database().check(&world.settings),
        "of the table `user`",
    );
    says(world.login().backup(), "of the table `user`");
    says(world.restart(), "of the table `user`");
}

#[test]
fn the_macs_survive_a_new_signing_key_new_id_token_keys_and_a_new_master_key() {
    let mut world = World::new();
    let phone = world.enrol(&world.invite("alice"));
    let code = world.invite("bob");
    let half_way = world.claim(&code).unwrap();
    world.settings.key = Key::derive(b"next");
    world.restart().unwrap();
    refused(world.type_pin(&half_way, RIGHT, SIGN_IN), Refusal::Removed);
    world.settings.id_tokens = id_token_keys();
    world.restart().unwrap();
    world.sign_in(&phone);
    let next = World::new();
    (world.secret, world.settings.master) = (next.secret, next.settings.master);
    world.restart().unwrap();
    assert_eq!(
        world.enrol(&world.invite("alice")).name.user(),
        phone.name.user()
    );
    (world.settings.key, world.settings.id_tokens) = (Key::derive(b"signing key"), id_token_keys());
    says(world.restart(), "neither the signing key nor");
}

/// SplitMix64.
struct Dice(u64);

impl Dice {
    fn pick<'a, T>(&mut self, from: &'a [T]) -> &'a T {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mixed = (self.0 ^ self.0 >> 30).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let mixed = (mixed ^ mixed >> 27).wrapping_mul(0x94d0_49bb_1331_11eb);
        &from[((mixed ^ mixed >> 31) % from.len() as u64) as usize]
    }
}

/// Changes a row or two of some table, mostly to values that stand elsewhere in it.
fn mutate(world: &World, dice: &mut Dice) {
    let all = |sql: &str| world.sql(sql, &[]).unwrap();
    let text = |value: &Value| match value {
        Value::Text(text) => text.clone(),
        _ => unreachable!(),
    };
    let tables = [
        "meta",
        "row_key",
        "user",
        "device",
        "spent",
        "news",
        "invitation",
        "session",
        "code",
        "outbox",
        "event",
    ];
    let table = dice.pick(&tables);
    let (columns, row, update) = match world.postgres {
        Some(_) => (
            "column_name::text FROM information_schema.columns WHERE table_name =",
            "ctid::text",
            "UPDATE",
        ),
        None => (
            "name FROM pragma_table_info WHERE arg =",
            "rowid",
            "UPDATE OR REPLACE",
        ),
    };
    let column = text(dice.pick(&all(&format!("SELECT {columns} '{table}' ORDER BY 1"))));
    let rows = all(&format!("SELECT {row} FROM {table}"));
    let mut values = all(&format!("SELECT {column} FROM {table}"));
    if rows.is_empty() {
        return;
    }
    values.extend([
        Value::Null,
        Value::Integer(0),
        Value::Integer(u32::MAX.into()),
    ]);
    let statements = [
        format!("{update} {table} SET {column} = ?2 WHERE {row} = ?1"),
        format!("{update} {table} SET {column} = ?2 WHERE {row} != ?1"),
        format!("DELETE FROM {table} WHERE {row} = ?1 AND {column} IS DISTINCT FROM ?2"),
    ];
    let values = [dice.pick(&rows).clone(), dice.pick(&values).clone()];
    // The database itself refuses a value of the wrong type.
    let statement = dice.pick(&statements);
    if world.postgres.is_some() {
        let _ = world.sql(statement, &values);
    } else {
        let file = world.file();
        file.execute_batch("PRAGMA foreign_keys = OFF; PRAGMA synchronous = OFF")
            .unwrap();
        let _ = file.execute(statement, values);
    }
}

mod slow {
    use super::*;

    #[test]
    fn whatever_is_changed_in_the_tables_nobody_gains_an_account_a_group_or_a_device() {
        let mut world = World::new();
        let people = ["admin", "mallory", "leaver"].map(|name| {
            let phone = world.enrol(&world.invite(name));
            let groups = Some(vec![format!("of-{name}")]);
            world
                .login()
                .save(&Person {
                    name: name.to_owned(),
                    groups,
                    ..Person::default()
                })
                .unwrap();
            let lost = world.add(&phone);
            let browser = world.sign_in(&phone);
            world
                .login()
                .end(lost.name.id(), crate::Ending::Lost)
                .unwrap();
            (
                name,
                world.token(&browser).unwrap(),
                world.invite(name),
                browser,
                phone,
                lost,
            )
        });
        world.login().disable(people[2].4.name.user()).unwrap();
        let genuine = world.dump();
        let anchor = fs::read(world.path("login.anchor")).unwrap();
        let seeds = if std::env::var_os("DTA_TEST_LONG").is_some() {
            2_000
        } else if world.postgres.is_some() {
            20
        } else {
            100
        };
        let mut started = 0;
        for seed in 0..seeds {
            world.store = None;
            let _ = fs::remove_file(world.path("login.db-wal"));
            world.put_back(&genuine);
            fs::write(world.path("login.anchor"), &anchor).unwrap();
            let mut dice = Dice(seed);
            (0..=seed % 3).for_each(|_| mutate(&world, &mut dice));
            if world.restart().is_err() {
                continue;
            }
            started += 1;
            for (name, token, code, browser, phone, lost) in &people {
                let own = json!({ "sub": phone.name.user(), "preferred_username": name, "groups": [format!("of-{name}")] });
                let session = world
                    .type_pin(phone, RIGHT, SIGN_IN)
                    .ok()
                    .and_then(|finished| finished.session);
                let fresh = crate::Browser {
                    session,
                    ..browser.clone()
                };
                let tokens = [Ok(token.clone()), world.token(browser), world.token(&fresh)];
                for claims in tokens
                    .iter()
                    .flatten()
                    .flat_map(|token| world.userinfo(token))
                {
                    assert!(claims == own && *name != "leaver", "seed {seed}: {claims}");
                }
                assert!(world.type_pin(lost, RIGHT, SIGN_IN).is_err(), "seed {seed}");
                let invited = world.login().invited(code).map(|invited| invited.user);
                for user in [invited, world.login().named(name).map(|user| user.id)]
                    .into_iter()
                    .flatten()
                {
                    assert_eq!(user, phone.name.user(), "seed {seed}");
                }
            }
        }
        assert!(
            (seeds / 10..seeds * 9 / 10).contains(&started),
            "{started} starts"
        );
    }
}
