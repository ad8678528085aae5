//! Missing files, backups, and the database of version 1.

use std::fs;

use super::fixture::{
    LoginFixture, RIGHT_PIN, SIGN_IN, assert_error_contains, assert_refusal, empty_database,
    id_token_keys,
};
use crate::secrets::MacLabel;
use crate::{
    BackupTrust, BrowserCookies, DAY, DatabaseStartupState, LoginDatabase, LoginRefusal, MacKey,
    RevocationListExtent, SecretText, StateDirHistory,
};

#[test]
fn an_empty_or_missing_database_is_new_only_on_purpose() {
    let mut fixture = LoginFixture::new();
    fixture.store = None;
    let refusal = LoginDatabase::create_empty(fixture.database_location(), &fixture.settings);
    if fixture.postgres.is_some() {
        assert_error_contains(refusal, "is not empty");
        fixture.postgres = Some(empty_database());
    } else {
        assert_error_contains(refusal, "exists");
        fs::write(fixture.path("login.db"), "").unwrap();
        assert_error_contains(fixture.restart(), "is missing or empty");
        fs::remove_file(fixture.path("login.db")).unwrap();
    }
    assert_error_contains(fixture.open(StateDirHistory::None), "empty");
    LoginDatabase::create_empty(fixture.database_location(), &fixture.settings).unwrap();
    assert_eq!(fixture.restart().unwrap(), DatabaseStartupState::Unchanged);
}

#[test]
fn however_an_older_database_comes_back_its_invitations_and_sessions_end() {
    for way in ["command", "backup by hand", "copy by hand"] {
        let mut fixture = if way == "backup by hand" {
            LoginFixture::on_sqlite()
        } else {
            LoginFixture::new()
        };
        let phone = fixture.enrol(&fixture.invite("alice"));
        let code = fixture.invite("bob");
        let browser = fixture.sign_in(&phone);
        let token = fixture.token(&browser).unwrap();
        let old = if way == "copy by hand" {
            fixture.dump()
        } else {
            fixture.backup()
        };
        fixture.enrol(&code);
        // What happens once a minute. Afterwards, the log of a killed verifier is not empty.
        fixture.database().check(&fixture.settings).unwrap();
        fixture.login().sweep().unwrap();
        fixture.user("carol");
        if way == "command" {
            assert_eq!(fixture.restore(&old, BackupTrust::Macs).unwrap().users, 2);
            fixture.restart().unwrap();
        } else {
            fixture.load_dump(&old);
            assert_refusal(fixture.try_login(), LoginRefusal::Unavailable);
            assert_eq!(
                fixture.restart().unwrap(),
                DatabaseStartupState::OlderCopy,
                "{way}"
            );
        }
        assert_error_contains(fixture.login().require_user("carol"), "there is no user");
        assert_refusal(fixture.claim(&code), LoginRefusal::UnknownCode);
        assert!(
            fixture.login().account(&browser).unwrap().is_none()
                && fixture.userinfo(&token).is_err()
        );
        assert_eq!(fixture.restart().unwrap(), DatabaseStartupState::Unchanged);
        let alarm = fixture.login().statistics().unwrap().rollback;
        assert_eq!(alarm.is_some(), way != "command", "{way}");
        // The anchor shows that no revocation was lost, so a D-TA that is sealed is no outage.
        let awaited = if way == "command" { &["one"][..] } else { &[] };
        for (listing, awaited) in [
            (RevocationListExtent::Partial, awaited),
            (RevocationListExtent::Complete(crate::Seconds::MAX), &[]),
        ] {
            fixture
                .login()
                .apply_revocation_list(&fixture.settings.master, "one", &[], listing)
                .unwrap();
            assert_eq!(fixture.login().awaited_dtas().unwrap(), awaited);
        }
        fixture.sign_in(&phone);
    }
}

#[test]
fn the_rollback_alarm_outlasts_a_restore_and_only_the_one_shown_is_acknowledged() {
    let mut fixture = LoginFixture::on_sqlite();
    let alarm = |fixture: &LoginFixture| fixture.login().statistics().unwrap().rollback;
    fixture.user("ann");
    let used_at = fixture.now.get();
    let first_night = fixture.backup();
    fixture.advance_clock(DAY);
    fixture.load_dump(&first_night);
    fixture.restart().unwrap();
    let first = alarm(&fixture).unwrap();
    assert_eq!(first.lost_since, Some(used_at));

    // A second rollback does not hide how far back the first one went.
    let second_night = fixture.backup();
    fixture.advance_clock(DAY);
    fixture.load_dump(&second_night);
    fixture.restart().unwrap();
    let second = alarm(&fixture).unwrap();
    assert_eq!(second.lost_since, Some(used_at));
    assert_error_contains(fixture.login().acknowledge_rollback(first), "has changed");

    fixture.restore(&first_night, BackupTrust::Macs).unwrap();
    fixture.restart().unwrap();
    assert_eq!(alarm(&fixture), Some(second));
    fixture.login().acknowledge_rollback(second).unwrap();
    assert_eq!(alarm(&fixture), None);
}

#[test]
fn a_restore_keeps_every_database_that_it_replaces_and_knows_them_as_older() {
    let mut fixture = LoginFixture::on_sqlite();
    let night = fixture.backup();
    (0..9).for_each(|number| drop(fixture.user(&format!("u{number}"))));
    let [first, second] = [(); 2].map(|()| {
        fixture
            .restore(&night, BackupTrust::Macs)
            .unwrap()
            .replaced
            .unwrap()
    });
    fs::rename(first, fixture.path("login.db")).unwrap();
    assert_eq!(fixture.restart().unwrap(), DatabaseStartupState::OlderCopy);
    assert!(fixture.login().users_with_devices(None).unwrap().len() == 9 && second.exists());
}

#[test]
fn a_killed_verifiers_log_is_neither_mixed_into_a_backup_nor_deleted() {
    let mut fixture = LoginFixture::on_sqlite();
    let night = fixture.backup();
    fixture.user("ann");
    fixture.store = None;
    fs::write(fixture.path("login.db"), &night).unwrap();
    let restored = LoginDatabase::restore(
        fixture.database_location(),
        &fixture.path("login.db"),
        BackupTrust::Macs,
        crate::NewerRestrictions::Keep,
        &fixture.settings,
        0,
        "one",
    );
    assert_eq!(restored.unwrap().users, 0);

    fixture.restart().unwrap();
    fixture.user("bob");
    fixture.store = None;
    fs::rename(
        fixture.path("login.db"),
        fixture.path("login.replaced-9.db"),
    )
    .unwrap();
    LoginDatabase::create_empty(fixture.database_location(), &fixture.settings).unwrap();
    fs::rename(
        fixture.path("login.replaced-3.db-wal"),
        fixture.path("login.replaced-9.db-wal"),
    )
    .unwrap();
    let kept = rusqlite::Connection::open(fixture.path("login.replaced-9.db")).unwrap();
    assert_eq!(
        kept.query_one("SELECT name FROM user", [], |row| row.get(0)),
        Ok("bob".to_owned())
    );
}

#[test]
fn a_bad_backup_changes_nothing_and_an_operator_can_vouch_for_one_without_keys() {
    let mut fixture = LoginFixture::new();
    let phone = fixture.enrol(&fixture.invite("alice"));
    let good = fixture.backup();
    for bad in [&b""[..], b"name,email\n", &good[..good.len() / 2]] {
        assert!(fixture.restore(bad, BackupTrust::Macs).is_err());
        assert_eq!(fixture.restart().unwrap(), DatabaseStartupState::Unchanged);
    }
    (fixture.settings.key, fixture.settings.id_tokens) = (MacKey::derive(b"next"), id_token_keys());
    assert_error_contains(
        fixture.restore(&good, BackupTrust::Macs),
        "neither the signing key nor",
    );
    let replaced = fixture
        .restore(&good, BackupTrust::Operator)
        .unwrap()
        .replaced;
    assert_eq!(
        replaced.is_some_and(|file| file.exists()),
        fixture.postgres.is_none()
    );
    fixture.restart().unwrap();
    fixture.sign_in(&phone);
}

#[test]
fn beside_a_replicator_a_backup_is_whole_and_nothing_is_lost() {
    let mut fixture = LoginFixture::on_sqlite();
    fixture.user("ada");
    let replicator = fixture.open_sqlite_file();
    let begin = "PRAGMA journal_mode = WAL;
        CREATE TABLE IF NOT EXISTS _litestream_seq (id INTEGER PRIMARY KEY, seq INTEGER);
        CREATE TABLE IF NOT EXISTS _litestream_lock (id INTEGER); BEGIN; SELECT count(*) FROM _litestream_seq";
    replicator.execute_batch(begin).unwrap();
    fixture.user("ben");
    let night = fixture.backup();
    fixture.user("cy");
    assert_eq!(fixture.restart().unwrap(), DatabaseStartupState::Unchanged);
    assert_eq!(fixture.login().users_with_devices(None).unwrap().len(), 3);
    fixture.store = None;
    let log = fs::read(fixture.path("login.db-wal")).unwrap();
    drop(replicator);
    fs::write(fixture.path("login.db"), &night).unwrap();
    fs::write(fixture.path("login.db-wal"), log).unwrap();
    assert_eq!(fixture.restart().unwrap(), DatabaseStartupState::OlderCopy);
    assert!(fixture.path("login.replaced-1.db-wal").exists());
    assert_eq!(fixture.login().users_with_devices(None).unwrap().len(), 2);
}

#[test]
fn an_expired_address_is_in_no_file_and_no_backup() {
    let fixture = LoginFixture::new();
    (0..250).for_each(|number| drop(fixture.user(&format!("u{number}"))));
    let has_it = |bytes: Vec<u8>| bytes.windows(10).any(|part| part == b"192.0.2.77");
    assert!(has_it(fixture.backup()));
    fixture.advance_clock(91 * DAY);
    assert!(!has_it(fixture.backup()));
    for file in fs::read_dir(fixture.directory.path()).unwrap() {
        let file = file.unwrap().path();
        assert!(!has_it(fs::read(&file).unwrap()), "{file:?}");
    }
}

#[test]
fn a_login_moves_to_postgres_and_back_with_every_row() {
    let mut fixture = LoginFixture::on_sqlite();
    let phone = fixture.enrol(&fixture.invite("Björn"));
    fixture.add_device(&phone);
    (0..250).for_each(|number| drop(fixture.user(&format!("u{number}"))));
    let today = fixture.login().today();
    let device = phone.name.id();
    fixture
        .login()
        .store_permits(today, &[(device, crate::random())])
        .unwrap();
    assert_refusal(
        fixture.type_pin(&phone, 1, SIGN_IN),
        LoginRefusal::WrongPin { left: 2 },
    );
    let all = |fixture: &LoginFixture| {
        let login = fixture.login();
        let rows = ["user", "spent", "news", "outbox"].map(|table| fixture.count_rows(table));
        let permits = (
            login.stored_permit(&phone.name, today).unwrap(),
            login
                .lacking_permits(fixture.settings.master.id, today)
                .unwrap(),
        );
        format!(
            "{:?}",
            (
                login.users_with_devices(None),
                login.events(None, 1_000),
                rows,
                permits
            )
        )
    };
    let before = all(&fixture);
    for postgres in [Some(empty_database()), None] {
        let night = fixture.backup();
        fixture.postgres = postgres;
        fixture.restore(&night, BackupTrust::Macs).unwrap();
        assert_eq!(
            fixture.path("login.db").exists(),
            fixture.postgres.is_none()
        );
        assert_eq!(fixture.restart().unwrap(), DatabaseStartupState::Unchanged);
        assert_eq!(all(&fixture), before);
    }
    assert_eq!(
        fixture
            .type_pin(&phone, RIGHT_PIN, SIGN_IN)
            .unwrap()
            .accepted
            .wrong,
        1
    );
}

#[test]
fn version_2_is_upgraded_with_its_sessions_and_permits() {
    let mut fixture = LoginFixture::on_sqlite();
    let phone = fixture.enrol(&fixture.invite("alice"));
    let browser = fixture.sign_in(&phone);
    let today = fixture.login().today();
    for day in [today, today + 1, today + 3] {
        fixture
            .login()
            .store_permits(day, &[(phone.name.id(), crate::random())])
            .unwrap();
    }
    fixture.store = None;
    let tables = ["meta", "row_key", "permit", "session"];
    let copies = String::from_iter(
        tables.map(|table| format!("INSERT INTO {table} SELECT * FROM new.{table};")),
    );
    let old = rusqlite::Connection::open(fixture.path("old.db")).unwrap();
    old.execute_batch(&format!(
        "PRAGMA foreign_keys = OFF; {} PRAGMA application_id = 0x4454414c; PRAGMA user_version = 2; ATTACH {:?} AS new; {copies}
         INSERT INTO user SELECT id, name, folded, email, groups, language, disabled_at, mac FROM new.user;
         CREATE TEMP TABLE wide AS SELECT * FROM new.device; ALTER TABLE wide DROP permits_until; ALTER TABLE wide DROP moved; INSERT INTO device SELECT * FROM wide",
        include_str!("../store/schema_2.sql"),
        fixture.path("login.db")
    ))
    .unwrap();
    drop(old);
    fs::rename(fixture.path("old.db"), fixture.path("login.db")).unwrap();
    assert_eq!(fixture.restart().unwrap(), DatabaseStartupState::Unchanged);
    assert!(fixture.login().account(&browser).unwrap().is_some());
    let covered = fixture.login().statistics().unwrap().covered_until;
    assert_eq!(covered, Some(i64::from(today + 2) * DAY));
}

#[test]
fn version_1_is_upgraded_whole_and_only_once_on_trust() {
    let mut fixture = LoginFixture::on_sqlite();
    let phone = fixture.enrol(&fixture.invite("alice"));
    let code = SecretText("0".repeat(43));
    let user = phone.name.user();
    let device = phone.name.id();
    let master = fixture.settings.master.id;
    let key = &fixture.settings.key;
    let now = fixture.now.get();
    let end = fixture.now.get() + DAY;
    let invitation = key.tag(MacLabel::Version1("invitation"), &["enrol", &code.0]);
    let cookie = key.tag(MacLabel::Version1("session"), &["cookie"]);
    let bond = key.tag(
        MacLabel::Version1("bond"),
        &[&invitation, &user.to_string(), &end.to_string()],
    );
    let session =
        serde_json::json!({ "id": user, "user": user, "device": device, "auth_time": now });
    let token = key.tag(MacLabel::Version1("token"), &["token"]);
    let terms = serde_json::json!({ "client": "shop", "redirect": "", "scopes": [] });
    let grant = key.pack(MacLabel::Version1(&token), &(terms, &session), end);
    let session = key.pack(MacLabel::Version1(&cookie), &session, end);
    let version_1 = |fixture: &mut LoginFixture, groups: &str| {
        fixture.store = None;
        fs::remove_file(fixture.path("login.db")).unwrap();
        let _ = fs::remove_file(fixture.path("login.db-wal"));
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
        fixture.open_sqlite_file().execute_batch(&rows).unwrap();
    };
    version_1(&mut fixture, "[]");
    assert_error_contains(fixture.restart(), "has reverted to schema version 1");
    fs::remove_file(fixture.path("login.anchor")).unwrap();
    assert_error_contains(
        fixture.open(StateDirHistory::SetUp),
        "has reverted to schema version 1",
    );

    assert_eq!(fixture.restart().unwrap(), DatabaseStartupState::Version1);
    let browser = BrowserCookies {
        session: Some(SecretText("cookie".to_owned())),
        ..BrowserCookies::default()
    };
    assert_eq!(
        fixture.login().account(&browser).unwrap().unwrap().name,
        "alice"
    );
    assert_eq!(fixture.userinfo("token").unwrap()["sub"], user.to_string());
    assert_eq!(
        [
            fixture.count_rows("invitation"),
            fixture.count_rows("spent")
        ],
        [1, 1]
    );
    assert_eq!(
        fixture
            .type_pin(&phone, RIGHT_PIN, SIGN_IN)
            .unwrap()
            .accepted
            .wrong,
        1
    );
    fixture.enrol(&code);

    version_1(&mut fixture, "[]");
    assert_eq!(fixture.restart().unwrap(), DatabaseStartupState::OlderCopy);
    assert_refusal(fixture.claim(&code), LoginRefusal::UnknownCode);
    version_1(&mut fixture, "[]");
    fixture
        .open_sqlite_file()
        .execute_batch("UPDATE device SET owed = 1")
        .unwrap();
    assert_error_contains(fixture.restart(), "has reverted to schema version 1");
    version_1(&mut fixture, r#"["admins"]"#);
    assert_error_contains(fixture.restart(), "has reverted to schema version 1");
    let bytes = fs::read(fixture.path("login.db")).unwrap();
    assert!(!fixture.restore(&bytes, BackupTrust::Macs).unwrap().verified);
    fixture.restart().unwrap();
    assert_eq!(
        fixture.login().require_user("alice").unwrap().groups,
        ["admins"]
    );
}
