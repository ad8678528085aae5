//! An attacker writes to the database.

use std::fs;

use serde_json::json;
use sql::SqlValue;

use super::fixture::{
    LoginFixture, RIGHT_PIN, SIGN_IN, assert_error_contains, assert_refusal, id_token_keys,
};
use crate::users::UserUpdate;
use crate::{DatabaseStartupState, LoginRefusal, MacKey};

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
        let mut fixture = LoginFixture::on_sqlite();
        fixture.open_sqlite_file().execute_batch(change).unwrap();
        assert_error_contains(fixture.try_login(), "`planted`");
        assert_error_contains(fixture.restart(), "`planted`");
        fixture.open_sqlite_file().execute_batch(undo).unwrap();
        assert_eq!(fixture.restart().unwrap(), DatabaseStartupState::Unchanged);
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
        let mut fixture = LoginFixture::on_postgres();
        fixture.execute_sql(&format!("{PLANTED}; {change}"));
        assert_error_contains(fixture.database().check(&fixture.settings), what);
        assert_error_contains(fixture.try_login(), what);
        assert_error_contains(fixture.restart(), what);
    }

    // What a later release or an administrator may add runs no code of theirs.
    let mut fixture = LoginFixture::on_postgres();
    fixture.execute_sql(&format!(
        "{PLANTED}; CREATE EXTENSION citext; CREATE EXTENSION pgcrypto; CREATE SCHEMA dta; CREATE INDEX ON spent (lower(who));
         ALTER TABLE spent ADD more text DEFAULT '[]', ADD a varchar(9) DEFAULT 'it''s', ADD b numeric DEFAULT 1.5, ADD c text[] DEFAULT '{{}}';
         CREATE TABLE later (device text REFERENCES device, n bigint DEFAULT 0);
         CREATE TABLE apart (x text CHECK (planted(x) = x))"
    ));
    assert_eq!(fixture.restart().unwrap(), DatabaseStartupState::Unchanged);
    let name = &fixture.postgres.as_ref().unwrap().name;
    fixture.execute_sql(&format!(
        "ALTER DATABASE {name} SET search_path = public, pg_catalog"
    ));
    assert_error_contains(fixture.restart(), "the setting `search_path`");
}

#[test]
fn swapped_names_are_refused_at_once_in_a_backup_and_at_a_start() {
    let mut fixture = LoginFixture::new();
    let _ = ["victim", "mallory"].map(|name| fixture.user(name));
    let swap =
        "UPDATE user SET folded = '-' || folded, name = CASE name WHEN 'victim' THEN 'mallory' ELSE 'victim' END;
                UPDATE user SET folded = name";
    fixture.execute_sql(swap);
    assert_error_contains(
        fixture.login().require_user("mallory"),
        "of the table `user`",
    );
    assert_error_contains(
        fixture.database().check(&fixture.settings),
        "of the table `user`",
    );
    assert_error_contains(fixture.login().backup(), "of the table `user`");
    assert_error_contains(fixture.restart(), "of the table `user`");
}

#[test]
fn the_macs_survive_a_new_signing_key_new_id_token_keys_and_a_new_master_key() {
    let mut fixture = LoginFixture::new();
    let phone = fixture.enrol(&fixture.invite("alice"));
    let code = fixture.invite("bob");
    let half_way = fixture.claim(&code).unwrap();
    fixture.settings.key = MacKey::derive(b"next");
    fixture.restart().unwrap();
    assert_refusal(
        fixture.type_pin(&half_way, RIGHT_PIN, SIGN_IN),
        LoginRefusal::Removed,
    );
    fixture.settings.id_tokens = id_token_keys();
    fixture.restart().unwrap();
    fixture.sign_in(&phone);
    let next = LoginFixture::new();
    (fixture.secret, fixture.settings.master) = (next.secret, next.settings.master);
    fixture.restart().unwrap();
    assert_eq!(
        fixture.enrol(&fixture.invite("alice")).name.user(),
        phone.name.user()
    );
    (fixture.settings.key, fixture.settings.id_tokens) =
        (MacKey::derive(b"signing key"), id_token_keys());
    assert_error_contains(fixture.restart(), "neither the signing key nor");
}

/// SplitMix64.
struct SplitMix64(u64);

impl SplitMix64 {
    fn pick<'a, T>(&mut self, from: &'a [T]) -> &'a T {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mixed = (self.0 ^ self.0 >> 30).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let mixed = (mixed ^ mixed >> 27).wrapping_mul(0x94d0_49bb_1331_11eb);
        &from[((mixed ^ mixed >> 31) % from.len() as u64) as usize]
    }
}

/// Changes a row or two of some table, mostly to values that stand elsewhere in it.
fn mutate(fixture: &LoginFixture, dice: &mut SplitMix64) {
    let all = |sql: &str| fixture.sql(sql, &[]).unwrap();
    let text = |value: &SqlValue| match value {
        SqlValue::Text(text) => text.clone(),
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
    let (columns, row, update) = match fixture.postgres {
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
        SqlValue::Null,
        SqlValue::Integer(0),
        SqlValue::Integer(u32::MAX.into()),
    ]);
    let statements = [
        format!("{update} {table} SET {column} = ?2 WHERE {row} = ?1"),
        format!("{update} {table} SET {column} = ?2 WHERE {row} != ?1"),
        format!("DELETE FROM {table} WHERE {row} = ?1 AND {column} IS DISTINCT FROM ?2"),
    ];
    let values = [dice.pick(&rows).clone(), dice.pick(&values).clone()];
    // The database itself refuses a value of the wrong type.
    let statement = dice.pick(&statements);
    if fixture.postgres.is_some() {
        let _ = fixture.sql(statement, &values);
    } else {
        let file = fixture.open_sqlite_file();
        file.execute_batch("PRAGMA foreign_keys = OFF; PRAGMA synchronous = OFF")
            .unwrap();
        let _ = file.execute(statement, values);
    }
}

mod slow {
    use super::*;

    #[test]
    fn whatever_is_changed_in_the_tables_nobody_gains_an_account_a_group_or_a_device() {
        let mut fixture = LoginFixture::new();
        let people = ["admin", "mallory", "leaver"].map(|name| {
            let phone = fixture.enrol(&fixture.invite(name));
            let groups = Some(vec![format!("of-{name}")]);
            fixture
                .login()
                .save_user(&UserUpdate {
                    name: name.to_owned(),
                    groups,
                    ..UserUpdate::default()
                })
                .unwrap();
            let lost = fixture.add_device(&phone);
            let browser = fixture.sign_in(&phone);
            fixture
                .login()
                .remove_or_revoke(lost.name.id(), crate::DeviceEndReason::Lost)
                .unwrap();
            (
                name,
                fixture.token(&browser).unwrap(),
                fixture.invite(name),
                browser,
                phone,
                lost,
            )
        });
        fixture
            .login()
            .disable_user(people[2].4.name.user())
            .unwrap();
        let genuine = fixture.dump();
        let anchor = fs::read(fixture.path("login.anchor")).unwrap();
        let seeds = if std::env::var_os("DTA_TEST_LONG").is_some() {
            2_000
        } else if fixture.postgres.is_some() {
            20
        } else {
            100
        };
        let mut started = 0;
        for seed in 0..seeds {
            fixture.store = None;
            let _ = fs::remove_file(fixture.path("login.db-wal"));
            fixture.load_dump(&genuine);
            fs::write(fixture.path("login.anchor"), &anchor).unwrap();
            let mut dice = SplitMix64(seed);
            (0..=seed % 3).for_each(|_| mutate(&fixture, &mut dice));
            if fixture.restart().is_err() {
                continue;
            }
            started += 1;
            for (name, token, code, browser, phone, lost) in &people {
                let own = json!({ "sub": phone.name.user(), "preferred_username": name, "groups": [format!("of-{name}")] });
                let session = fixture
                    .type_pin(phone, RIGHT_PIN, SIGN_IN)
                    .ok()
                    .and_then(|finished| finished.session);
                let fresh = crate::BrowserCookies {
                    session,
                    ..browser.clone()
                };
                let tokens = [
                    Ok(token.clone()),
                    fixture.token(browser),
                    fixture.token(&fresh),
                ];
                for claims in tokens
                    .iter()
                    .flatten()
                    .flat_map(|token| fixture.userinfo(token))
                {
                    assert!(claims == own && *name != "leaver", "seed {seed}: {claims}");
                }
                assert!(
                    fixture.type_pin(lost, RIGHT_PIN, SIGN_IN).is_err(),
                    "seed {seed}"
                );
                let invited = fixture
                    .login()
                    .read_invitation(code)
                    .map(|invited| invited.user);
                for user in [
                    invited,
                    fixture.login().require_user(name).map(|user| user.id),
                ]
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
