//! Missing files, backups, and the database of version 1.

use std::fs;
use std::io::Read;

use super::world::{RIGHT, SIGN_IN, World, id_token_keys, refused, says};
use crate::{
    Browser, DAY, Found, Key, Listing, Past, Refusal, Restored, Result, Secret, Store, Trust,
};

fn backup(world: &World) -> Vec<u8> {
    let mut bytes = Vec::new();
    let (mut file, _) = world
        .login()
        .backup()
        .unwrap()
        .finish(&world.settings)
        .unwrap();
    file.read_to_end(&mut bytes).unwrap();
    bytes
}

fn restore(world: &mut World, bytes: &[u8], trust: Trust) -> Result<Restored> {
    world.store = None;
    fs::write(world.path("night.db"), bytes).unwrap();
    Store::restore(
        world.directory.path(),
        &world.path("night.db"),
        trust,
        &world.settings,
        world.now.get(),
    )
}

#[test]
fn an_empty_or_missing_database_is_new_only_on_purpose() {
    let mut world = World::new();
    world.store = None;
    says(
        Store::begin_anew(world.directory.path(), &world.settings),
        "exists",
    );
    fs::write(world.path("login.db"), "").unwrap();
    says(world.restart(), "is missing or empty");
    fs::remove_file(world.path("login.db")).unwrap();
    says(
        Store::open(world.directory.path(), &world.settings, 0, Past::None),
        "is missing or empty",
    );
    Store::begin_anew(world.directory.path(), &world.settings).unwrap();
    assert_eq!(world.restart().unwrap(), Found::AsItWasLeft);
}

#[test]
fn however_an_older_database_comes_back_its_invitations_and_sessions_end() {
    for way in ["command", "backup by hand", "copy by hand"] {
        let mut world = World::new();
        let (phone, code) = (world.enrol(&world.invite("alice")), world.invite("bob"));
        let browser = world.sign_in(&phone);
        let token = world.token(&browser).unwrap();
        let old = if way == "copy by hand" {
            fs::read(world.path("login.db")).unwrap()
        } else {
            backup(&world)
        };
        world.enrol(&code);
        if way == "command" {
            assert_eq!(restore(&mut world, &old, Trust::Macs).unwrap().users, 2);
            world.restart().unwrap();
        } else {
            fs::write(world.path("login.db"), old).unwrap();
            says(world.try_login(), "replaced");
            assert_eq!(world.restart().unwrap(), Found::OlderCopy, "{way}");
        }
        refused(world.claim(&code), Refusal::UnknownCode);
        assert!(
            world.login().account(&browser).unwrap().is_none() && world.userinfo(&token).is_err()
        );
        assert_eq!(world.restart().unwrap(), Found::AsItWasLeft);
        for (listing, awaited) in [(Listing::Part, &["one"][..]), (Listing::Whole, &[])] {
            world
                .login()
                .heed_list(&world.settings.master, "one", &[], listing)
                .unwrap();
            assert_eq!(world.login().waiting_for().unwrap(), awaited);
        }
        world.sign_in(&phone);
    }
}

#[test]
fn a_restore_keeps_every_database_that_it_replaces_and_knows_them_as_older() {
    let mut world = World::new();
    let night = backup(&world);
    (0..9).for_each(|number| drop(world.user(&format!("u{number}"))));
    let [first, second] = [(); 2].map(|()| {
        restore(&mut world, &night, Trust::Macs)
            .unwrap()
            .replaced
            .unwrap()
    });
    fs::rename(first, world.path("login.db")).unwrap();
    assert_eq!(world.restart().unwrap(), Found::OlderCopy);
    assert!(world.login().users().unwrap().len() == 9 && second.exists());
}

#[test]
fn a_bad_backup_changes_nothing_and_an_operator_can_vouch_for_one_without_keys() {
    let mut world = World::new();
    let phone = world.enrol(&world.invite("alice"));
    let good = backup(&world);
    for bad in [&b""[..], b"name,email\n", &good[..good.len() / 2]] {
        assert!(restore(&mut world, bad, Trust::Macs).is_err());
        assert_eq!(world.restart().unwrap(), Found::AsItWasLeft);
    }
    (world.settings.key, world.settings.id_tokens) = (Key::derive(b"next"), id_token_keys());
    says(
        restore(&mut world, &good, Trust::Macs),
        "neither the signing key nor",
    );
    assert!(
        restore(&mut world, &good, Trust::Operator)
            .unwrap()
            .replaced
            .unwrap()
            .exists()
    );
    world.restart().unwrap();
    world.sign_in(&phone);
}

#[test]
fn beside_a_replicator_a_backup_is_whole_and_nothing_is_lost() {
    let mut world = World::new();
    world.user("ada");
    let replicator = world.file();
    let begin = "PRAGMA journal_mode = WAL;
        CREATE TABLE IF NOT EXISTS _litestream_seq (id INTEGER PRIMARY KEY, seq INTEGER);
        CREATE TABLE IF NOT EXISTS _litestream_lock (id INTEGER); BEGIN; SELECT count(*) FROM _litestream_seq";
    replicator.execute_batch(begin).unwrap();
    world.user("ben");
    let night = backup(&world);
    world.user("cy");
    assert_eq!(world.restart().unwrap(), Found::AsItWasLeft);
    assert_eq!(world.login().users().unwrap().len(), 3);
    world.store = None;
    let log = fs::read(world.path("login.db-wal")).unwrap();
    drop(replicator);
    fs::write(world.path("login.db"), &night).unwrap();
    fs::write(world.path("login.db-wal"), log).unwrap();
    says(world.restart(), "write-ahead log of another database");
    assert_eq!(restore(&mut world, &night, Trust::Macs).unwrap().users, 2);
    world.restart().unwrap();
    assert_eq!(world.login().users().unwrap().len(), 2);
}

#[test]
fn an_expired_address_is_in_no_file_and_no_backup() {
    for mode in ["truncate", "wal"] {
        let world = World::new();
        world
            .file()
            .pragma_update(None, "journal_mode", mode)
            .unwrap();
        (0..200).for_each(|number| drop(world.user(&format!("u{number}"))));
        let has_it = |bytes: Vec<u8>| bytes.windows(10).any(|part| part == b"192.0.2.77");
        assert!(has_it(backup(&world)));
        world.wait(91 * DAY);
        assert!(!has_it(backup(&world)), "{mode}");
        for file in fs::read_dir(world.directory.path())
            .unwrap()
            .map(|entry| entry.unwrap().path())
        {
            assert!(!has_it(fs::read(&file).unwrap()), "{file:?}");
        }
    }
}

#[test]
fn version_1_is_upgraded_whole_and_only_once_on_trust() {
    let mut world = World::new();
    let (phone, code) = (world.enrol(&world.invite("alice")), Secret("0".repeat(43)));
    let (user, device, master) = (phone.name.user(), phone.name.id(), world.settings.master.id);
    let (key, now, end) = (&world.settings.key, world.now.get(), world.now.get() + DAY);
    let (invitation, cookie) = (
        key.tag(&["invitation", "enrol", &code.0]),
        key.tag(&["session", "cookie"]),
    );
    let bond = key.tag(&["bond", &invitation, &user.to_string(), &end.to_string()]);
    let session =
        serde_json::json!({ "id": user, "user": user, "device": device, "auth_time": now });
    let (token, terms) = (
        key.tag(&["token", "token"]),
        serde_json::json!({ "client": "shop", "redirect": "", "scopes": [] }),
    );
    let (grant, session) = (
        key.pack(&token, &(terms, &session), end),
        key.pack(&cookie, &session, end),
    );
    let version_1 = |world: &mut World, groups: &str| {
        world.store = None;
        fs::remove_file(world.path("login.db")).unwrap();
        let rows = format!(
            "{} PRAGMA application_id = 0x4454414c; PRAGMA user_version = 1;
             INSERT INTO user VALUES ('{user}', 'alice', 'alice', NULL, '{groups}', NULL, NULL);
             INSERT INTO device VALUES ('{device}', '{user}', 'phone', '{master}', 'operator', {now}, {now}, 1, 'active', 0);
             INSERT INTO wrong_pin VALUES ('{device}', {now});
             INSERT INTO invitation VALUES ('{invitation}', '{bond}', '{user}', 'enrol', 'operator', {now}, {end}, NULL, NULL, NULL, 0),
                 ('planted', '', '{user}', 'enrol', 'mail', {now}, {end}, NULL, NULL, NULL, 0);
             INSERT INTO session VALUES ('{cookie}', '{session}', '{device}', {now}, {end});
             INSERT INTO code VALUES ('code', '{grant}', '{user}', '{token}', {end})",
            include_str!("../store/schema_1.sql")
        );
        world.file().execute_batch(&rows).unwrap();
    };
    version_1(&mut world, "[]");
    says(world.restart(), "is back at version 1");
    fs::remove_file(world.path("login.anchor")).unwrap();
    says(
        Store::open(world.directory.path(), &world.settings, now, Past::SetUp),
        "is back at version 1",
    );

    assert_eq!(world.restart().unwrap(), Found::Version1);
    let browser = Browser {
        session: Some(Secret("cookie".to_owned())),
        ..Browser::default()
    };
    assert_eq!(
        world.login().account(&browser).unwrap().unwrap().name,
        "alice"
    );
    assert_eq!(world.userinfo("token").unwrap()["sub"], user.to_string());
    assert_eq!([world.count("invitation"), world.count("spent")], [1, 1]);
    assert_eq!(
        world
            .type_pin(&phone, RIGHT, SIGN_IN)
            .unwrap()
            .accepted
            .wrong,
        1
    );
    world.enrol(&code);

    version_1(&mut world, "[]");
    assert_eq!(world.restart().unwrap(), Found::OlderCopy);
    refused(world.claim(&code), Refusal::UnknownCode);
    version_1(&mut world, "[]");
    world
        .file()
        .execute_batch("UPDATE device SET owed = 1")
        .unwrap();
    says(world.restart(), "is back at version 1");
    version_1(&mut world, r#"["admins"]"#);
    says(world.restart(), "is back at version 1");
    let bytes = fs::read(world.path("login.db")).unwrap();
    assert!(!restore(&mut world, &bytes, Trust::Macs).unwrap().verified);
    world.restart().unwrap();
    assert_eq!(world.login().named("alice").unwrap().groups, ["admins"]);
}
