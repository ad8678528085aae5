//! Somebody else writes `login.db`.

use std::fs;

use rusqlite::types::Value;
use serde_json::json;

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
        let mut world = World::new();
        world.file().execute_batch(change).unwrap();
        says(world.try_login(), "`planted`");
        says(world.restart(), "`planted`");
        world.file().execute_batch(undo).unwrap();
        assert_eq!(world.restart().unwrap(), Found::AsItWasLeft);
    }
}

#[test]
fn swapped_names_are_refused_at_once_in_a_backup_and_at_a_start() {
    let mut world = World::new();
    let _ = ["victim", "mallory"].map(|name| world.user(name));
    let swap =
        "UPDATE user SET folded = '-' || folded, name = iif(name = 'victim', 'mallory', 'victim');
                UPDATE user SET folded = name";
    world.file().execute_batch(swap).unwrap();
    says(world.login().named("mallory"), "of the table `user`");
    says(world.login().check_again(), "of the table `user`");
    says(
        world.login().backup().unwrap().finish(&world.settings),
        "of the table `user`",
    );
    says(world.restart(), "of the table `user`");
}

#[test]
fn the_macs_survive_a_new_signing_key_new_id_token_keys_and_a_new_master_key() {
    let mut world = World::new();
    let (phone, code) = (world.enrol(&world.invite("alice")), world.invite("bob"));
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
fn mutate(db: &rusqlite::Connection, dice: &mut Dice) {
    let all = |sql: String| -> Vec<Value> {
        db.prepare(&sql)
            .unwrap()
            .query_map([], |row| row.get(0))
            .unwrap()
            .map(Result::unwrap)
            .collect()
    };
    let text = |value: &Value| match value {
        Value::Text(text) => text.clone(),
        _ => unreachable!(),
    };
    let table = text(dice.pick(&all(
        "SELECT name FROM pragma_table_list WHERE strict AND NOT wr".to_owned(),
    )));
    let column = text(dice.pick(&all(format!(
        "SELECT name FROM pragma_table_info('{table}')"
    ))));
    let (rows, mut values) = (
        all(format!("SELECT rowid FROM {table}")),
        all(format!("SELECT {column} FROM {table}")),
    );
    if rows.is_empty() {
        return;
    }
    values.extend([Value::Null, 0.into(), i64::from(u32::MAX).into()]);
    let statements = [
        format!("UPDATE OR REPLACE {table} SET {column} = ?2 WHERE rowid = ?1"),
        format!("UPDATE OR REPLACE {table} SET {column} = ?2 WHERE rowid != ?1"),
        format!("DELETE FROM {table} WHERE rowid = ?1 AND {column} IS NOT ?2"),
    ];
    // SQLite itself refuses a value of the wrong type.
    let _ = db.execute(
        dice.pick(&statements).as_str(),
        [dice.pick(&rows), dice.pick(&values)],
    );
}

#[test]
fn whatever_is_changed_in_the_tables_nobody_gains_an_account_a_group_or_a_device() {
    let mut world = World::new();
    let people = ["admin", "mallory", "leaver"].map(|name| {
        let (phone, groups) = (
            world.enrol(&world.invite(name)),
            Some(vec![format!("of-{name}")]),
        );
        world
            .login()
            .save(&Person {
                name: name.to_owned(),
                groups,
                ..Person::default()
            })
            .unwrap();
        let (lost, browser) = (world.add(&phone), world.sign_in(&phone));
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
    world.store = None;
    let genuine = ["login.db", "login.anchor"]
        .map(|name| (world.path(name), fs::read(world.path(name)).unwrap()));
    let seeds = if std::env::var_os("DTA_TEST_LONG").is_some() {
        2_000
    } else {
        100
    };
    let mut started = 0;
    for seed in 0..seeds {
        world.store = None;
        genuine
            .iter()
            .for_each(|(path, bytes)| fs::write(path, bytes).unwrap());
        let (db, mut dice) = (world.file(), Dice(seed));
        db.execute_batch("PRAGMA foreign_keys = OFF; PRAGMA synchronous = OFF")
            .unwrap();
        (0..=seed % 3).for_each(|_| mutate(&db, &mut dice));
        drop(db);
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
