//! Missing files, backups, and the database of version 1.

use std::fs;

use super::world::{RIGHT, SIGN_IN, World, empty_database, id_token_keys, refused, says};
use crate::secrets::Label;
use crate::{Browser, DAY, Database, Found, Key, Listing, Past, Refusal, Secret, Trust};

#[test]
fn an_empty_or_missing_database_is_new_only_on_purpose() {
    let mut world = World::new();
    world.store = None;
    let refusal = Database::begin_anew(world.place(), &world.settings);
    if world.postgres.is_some() {
        says(refusal, "is not empty");
        world.postgres = Some(empty_database());
    } else {
        says(refusal, "exists");
        fs::write(world.path("login.db"), "").unwrap();
        says(world.restart(), "is missing or empty");
        fs::remove_file(world.path("login.db")).unwrap();
    }
    says(world.open(Past::None), "empty");
    Database::begin_anew(world.place(), &world.settings).unwrap();
    assert_eq!(world.restart().unwrap(), Found::AsItWasLeft);
}

#[test]
fn however_an_older_database_comes_back_its_invitations_and_sessions_end() {
    for way in ["command", "backup by hand", "copy by hand"] {
        let mut world = if way == "backup by hand" {
            World::on_sqlite()
        } else {
            World::new()
        };
        let phone = world.enrol(&world.invite("alice"));
        let code = world.invite("bob");
        let browser = world.sign_in(&phone);
        let token = world.token(&browser).unwrap();
        let old = if way == "copy by hand" {
            world.dump()
        } else {
            world.backup()
        };
        world.enrol(&code);
        // What happens once a minute. Afterwards, the log of a killed verifier is not empty.
        world.database().check(&world.settings).unwrap();
        world.login().sweep().unwrap();
        world.user("carol");
        if way == "command" {
            assert_eq!(world.restore(&old, Trust::Macs).unwrap().users, 2);
            world.restart().unwrap();
        } else {
            world.put_back(&old);
            refused(world.try_login(), Refusal::Unavailable);
            assert_eq!(world.restart().unwrap(), Found::OlderCopy, "{way}");
        }
        says(world.login().named("carol"), "there is no user");
        refused(world.claim(&code), Refusal::UnknownCode);
        assert!(
            world.login().account(&browser).unwrap().is_none() && world.userinfo(&token).is_err()
        );
        assert_eq!(world.restart().unwrap(), Found::AsItWasLeft);
        for (listing, awaited) in [
            (Listing::Part, &["one"][..]),
            (Listing::Whole(crate::Seconds::MAX), &[]),
        ] {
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
    let mut world = World::on_sqlite();
    let night = world.backup();
    (0..9).for_each(|number| drop(world.user(&format!("u{number}"))));
    let [first, second] = [(); 2].map(|()| {
        world
            .restore(&night, Trust::Macs)
            .unwrap()
            .replaced
            .unwrap()
    });
    fs::rename(first, world.path("login.db")).unwrap();
    assert_eq!(world.restart().unwrap(), Found::OlderCopy);
    assert!(world.login().owners(None).unwrap().len() == 9 && second.exists());
}

#[test]
fn a_killed_verifiers_log_is_neither_mixed_into_a_backup_nor_deleted() {
    let mut world = World::on_sqlite();
    let night = world.backup();
    world.user("ann");
    world.store = None;
    fs::write(world.path("login.db"), &night).unwrap();
    let restored = Database::restore(
        world.place(),
        &world.path("login.db"),
        Trust::Macs,
        &world.settings,
        0,
    );
    assert_eq!(restored.unwrap().users, 0);

    world.restart().unwrap();
    world.user("bob");
    world.store = None;
    fs::rename(world.path("login.db"), world.path("login.replaced-9.db")).unwrap();
    Database::begin_anew(world.place(), &world.settings).unwrap();
    fs::rename(
        world.path("login.replaced-3.db-wal"),
        world.path("login.replaced-9.db-wal"),
    )
    .unwrap();
    let kept = rusqlite::Connection::open(world.path("login.replaced-9.db")).unwrap();
    assert_eq!(
        kept.query_one("SELECT name FROM user", [], |row| row.get(0)),
        Ok("bob".to_owned())
    );
}

#[test]
fn a_bad_backup_changes_nothing_and_an_operator_can_vouch_for_one_without_keys() {
    let mut world = World::new();
    let phone = world.enrol(&world.invite("alice"));
    let good = world.backup();
    for bad in [&b""[..], b"name,email\n", &good[..good.len() / 2]] {
        assert!(world.restore(bad, Trust::Macs).is_err());
        assert_eq!(world.restart().unwrap(), Found::AsItWasLeft);
    }
    (world.settings.key, world.settings.id_tokens) = (Key::derive(b"next"), id_token_keys());
    says(
        world.restore(&good, Trust::Macs),
        "neither the signing key nor",
    );
    let replaced = world.restore(&good, Trust::Operator).unwrap().replaced;
    assert_eq!(
        replaced.is_some_and(|file| file.exists()),
        world.postgres.is_none()
    );
    world.restart().unwrap();
    world.sign_in(&phone);
}

#[test]
fn beside_a_replicator_a_backup_is_whole_and_nothing_is_lost() {
    let mut world = World::on_sqlite();
    world.user("ada");
    let replicator = world.file();
    let begin = "PRAGMA journal_mode = WAL;
        CREATE TABLE IF NOT EXISTS _litestream_seq (id INTEGER PRIMARY KEY, seq INTEGER);
        CREATE TABLE IF NOT EXISTS _litestream_lock (id INTEGER); BEGIN; SELECT count(*) FROM _litestream_seq";
    replicator.execute_batch(begin).unwrap();
    world.user("ben");
    let night = world.backup();
    world.user("cy");
    assert_eq!(world.restart().unwrap(), Found::AsItWasLeft);
    assert_eq!(world.login().owners(None).unwrap().len(), 3);
    world.store = None;
    let log = fs::read(world.path("login.db-wal")).unwrap();
    drop(replicator);
    fs::write(world.path("login.db"), &night).unwrap();
    fs::write(world.path("login.db-wal"), log).unwrap();
    assert_eq!(world.restart().unwrap(), Found::OlderCopy);
    assert!(world.path("login.replaced-1.db-wal").exists());
    assert_eq!(world.login().owners(None).unwrap().len(), 2);
}

#[test]
fn an_expired_address_is_in_no_file_and_no_backup() {
    let world = World::new();
    (0..250).for_each(|number| drop(world.user(&format!("u{number}"))));
    let has_it = |bytes: Vec<u8>| bytes.windows(10).any(|part| part == b"192.0.2.77");
    assert!(has_it(world.backup()));
    world.wait(91 * DAY);
    assert!(!has_it(world.backup()));
    for file in fs::read_dir(world.directory.path()).unwrap() {
        let file = file.unwrap().path();
        assert!(!has_it(fs::read(&file).unwrap()), "{file:?}");
    }
}

#[test]
fn a_login_moves_to_postgres_and_back_with_every_row() {
    let mut world = World::on_sqlite();
    let phone = world.enrol(&world.invite("Björn"));
    world.add(&phone);
    (0..250).for_each(|number| drop(world.user(&format!("u{number}"))));
    let today = world.login().today();
    let device = phone.name.id();
    world
        .login()
        .keep_permits(today, &[(device, crate::random())])
        .unwrap();
    refused(
        world.type_pin(&phone, 1, SIGN_IN),
        Refusal::WrongPin { left: 2 },
    );
    let all = |world: &World| {
        let login = world.login();
        let rows = ["user", "spent", "news", "outbox"].map(|table| world.count(table));
        let permits = (
            login.permit(&phone.name, today).unwrap(),
            login
                .lacking_permits(world.settings.master.id, today)
                .unwrap(),
        );
        format!(
            "{:?}",
            (login.owners(None), login.events(None, 1_000), rows, permits)
        )
    };
    let before = all(&world);
    for postgres in [Some(empty_database()), None] {
        let night = world.backup();
        world.postgres = postgres;
        world.restore(&night, Trust::Macs).unwrap();
        assert_eq!(world.path("login.db").exists(), world.postgres.is_none());
        assert_eq!(world.restart().unwrap(), Found::AsItWasLeft);
        assert_eq!(all(&world), before);
    }
    assert_eq!(
        world
            .type_pin(&phone, RIGHT, SIGN_IN)
            .unwrap()
            .accepted
            .wrong,
        1
    );
}

#[test]
fn version_2_is_upgraded_with_its_sessions_and_permits() {
    let mut world = World::on_sqlite();
    let phone = world.enrol(&world.invite("alice"));
    let browser = world.sign_in(&phone);
    let today = world.login().today();
    for day in [today, today + 1, today + 3] {
        world
            .login()
            .keep_permits(day, &[(phone.name.id(), crate::random())])
            .unwrap();
    }
    world.store = None;
    let tables = ["meta", "row_key", "permit", "session"];
    let copies = String::from_iter(
        tables.map(|table| format!("INSERT INTO {table} SELECT * FROM new.{table};")),
    );
    let old = rusqlite::Connection::open(world.path("old.db")).unwrap();
    old.execute_batch(&format!(
        "PRAGMA foreign_keys = OFF; {} PRAGMA application_id = 0x4454414c; PRAGMA user_version = 2; ATTACH {:?} AS new; {copies}
         INSERT INTO user SELECT id, name, folded, email, groups, language, disabled_at, mac FROM new.user;
         CREATE TEMP TABLE wide AS SELECT * FROM new.device; ALTER TABLE wide DROP permits_until; ALTER TABLE wide DROP moved; INSERT INTO device SELECT * FROM wide",
        include_str!("../store/schema_2.sql"),
        world.path("login.db")
    ))
    .unwrap();
    drop(old);
    fs::rename(world.path("old.db"), world.path("login.db")).unwrap();
    assert_eq!(world.restart().unwrap(), Found::AsItWasLeft);
    assert!(world.login().account(&browser).unwrap().is_some());
    let covered = world.login().counts().unwrap().covered_until;
    assert_eq!(covered, Some(i64::from(today + 2) * DAY));
}

#[test]
fn version_1_is_upgraded_whole_and_only_once_on_trust() {
    let mut world = World::on_sqlite();
    let phone = world.enrol(&world.invite("alice"));
    let code = Secret("0".repeat(43));
    let user = phone.name.user();
    let device = phone.name.id();
    let master = world.settings.master.id;
    let key = &world.settings.key;
    let now = world.now.get();
    let end = world.now.get() + DAY;
    let invitation = key.tag(Label::OfVersion1("invitation"), &["enrol", &code.0]);
    let cookie = key.tag(Label::OfVersion1("session"), &["cookie"]);
    let bond = key.tag(
        Label::OfVersion1("bond"),
        &[&invitation, &user.to_string(), &end.to_string()],
    );
    let session =
        serde_json::json!({ "id": user, "user": user, "device": device, "auth_time": now });
    let token = key.tag(Label::OfVersion1("token"), &["token"]);
    let terms = serde_json::json!({ "client": "shop", "redirect": "", "scopes": [] });
    let grant = key.pack(Label::OfVersion1(&token), &(terms, &session), end);
    let session = key.pack(Label::OfVersion1(&cookie), &session, end);
    let version_1 = |world: &mut World, groups: &str| {
        world.store = None;
        fs::remove_file(world.path("login.db")).unwrap();
        let _ = fs::remove_file(world.path("login.db-wal"));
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
    says(world.open(Past::SetUp), "is back at version 1");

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
    assert!(!world.restore(&bytes, Trust::Macs).unwrap().verified);
    world.restart().unwrap();
    assert_eq!(world.login().named("alice").unwrap().groups, ["admins"]);
}
