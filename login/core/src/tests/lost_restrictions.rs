//! Neither a rollback nor a restore lets somebody in who was shut out.

use std::fs;

use super::fixture::{LoginFixture, RIGHT_PIN, SIGN_IN, TestPhone, assert_refusal};
use crate::app_registry::AppChange;
use crate::cluster_members::VerifierDetails;
use crate::settings::RegisteredApp;
use crate::users::UserUpdate;
use crate::{
    BackupTrust, DatabaseStartupState, DeviceEndReason, LoginContext, LoginDatabase, LoginEvent,
    LoginRefusal, NewerRestrictions, RevocationListExtent,
};

/// Something that happens to a user in the group `admins`.
type Change = fn(&LoginFixture, &TestPhone);

const DISABLE: Change = |fixture, phone| fixture.login().disable_user(phone.name.user()).unwrap();
const REMOVE: Change = |fixture, phone| fixture.login().remove_user(phone.name.user()).unwrap();
const DEMOTE: Change = |fixture, phone| fixture.set_groups(phone.name.user(), &["staff"]);
const READDRESS: Change = |fixture, _| {
    let update = UserUpdate {
        name: "ann".to_owned(),
        email: Some("ann@new.example".to_owned()),
        ..UserUpdate::default()
    };
    fixture.login().save_user(&update).unwrap();
};
const BLOCK: Change = |fixture, phone| {
    let listed = [phone.name.id()];
    let master = &fixture.settings.master;
    (fixture.login())
        .apply_revocation_list(master, "one", &listed, RevocationListExtent::Partial)
        .unwrap();
};
const LOCK: Change = |fixture, phone| {
    for _ in 0..3 {
        fixture.type_pin(phone, 1, SIGN_IN).unwrap_err();
    }
};
const REVOKE: Change = |fixture, phone| end_devices(fixture, phone, DeviceEndReason::Lost);
const REPLACE: Change = |fixture, phone| end_devices(fixture, phone, DeviceEndReason::Replaced);
const REMOVE_APP: Change = |fixture, _| {
    let login = fixture.login();
    let wiki = RegisteredApp {
        id: "wiki".to_owned(),
        public: true,
        redirect: vec!["https://wiki.example/back".to_owned()],
        ..RegisteredApp::default()
    };
    let mut known = login.known_apps(&[wiki]);
    login.sync_apps(&mut known, AppChange::None).unwrap();
    let reload = AppChange::Reload {
        tables: &[],
        is_alone: true,
    };
    login.sync_apps(&mut known, reload).unwrap();
};
/// Takes no right away.
const GO_ON: Change = |fixture, phone| {
    fixture.type_pin(phone, 1, SIGN_IN).unwrap_err();
    // The last attempt locks the device until the PIN proves right.
    fixture.type_pin(phone, 1, SIGN_IN).unwrap_err();
    fixture.sign_in(phone);
    fixture.set_groups(phone.name.user(), &["admins", "staff"]);
    fixture.enrol_user("newcomer", &[]);
    fixture.database().check(&fixture.settings).unwrap();
};

fn end_devices(fixture: &LoginFixture, phone: &TestPhone, reason: DeviceEndReason) {
    let login = fixture.login();
    let user = login.store.user(phone.name.user()).unwrap();
    login.revoke(&user, &[], reason).unwrap();
}

fn roll_back(fixture: &LoginFixture, dump: &[u8]) {
    // SQLite would replay its log over the older file, and lose nothing.
    fixture.database().truncate_wal().unwrap();
    fixture.load_dump(dump);
}

/// Whether the open alarm halts. `None` if there is no alarm.
fn halts(fixture: &LoginFixture) -> Option<bool> {
    let alarm = fixture.login().statistics().unwrap().rollback;
    let halts = alarm.map(|alarm| alarm.halts);
    assert_eq!(
        fixture.login().halting_alarm().unwrap().is_some(),
        halts == Some(true)
    );
    halts
}

fn acknowledge(fixture: &LoginFixture) {
    let login = fixture.login();
    let alarm = login.statistics().unwrap().rollback.unwrap();
    login.acknowledge_rollback(alarm).unwrap();
}

fn check(fixture: &LoginFixture, database: &LoginDatabase) -> bool {
    database.check(&fixture.settings).unwrap()
}

#[test]
fn a_rollback_halts_the_sign_ins_only_if_it_has_lost_a_restriction() {
    for (case, change, expected) in [
        ("disable", DISABLE, true),
        ("remove", REMOVE, true),
        ("demote", DEMOTE, true),
        ("change the address", READDRESS, true),
        ("block at a D-TA", BLOCK, true),
        ("lock", LOCK, true),
        ("revoke", REVOKE, true),
        ("replace", REPLACE, true),
        ("remove an application", REMOVE_APP, true),
        ("go on", GO_ON, false),
    ] {
        let mut fixture = LoginFixture::new();
        let phone = fixture.enrol_user("ann", &["admins"]);
        DISABLE(&fixture, &fixture.enrol_user("earlier", &[]));
        let old = fixture.dump();
        fixture.advance_clock(1);
        change(&fixture, &phone);
        let starts_backup = LoginEvent::kinds_of_staff_restriction().iter().any(|kind| {
            let now = fixture.now.get();
            fixture.count_rows(&format!("event WHERE what = '{kind}' AND at = {now}")) > 0
        });
        let is_routine = ["block at a D-TA", "lock", "replace"].contains(&case);
        assert_eq!(starts_backup, !is_routine, "{case}");

        roll_back(&fixture, &old);
        assert_eq!(fixture.restart().unwrap(), DatabaseStartupState::OlderCopy);
        assert_eq!(halts(&fixture), Some(expected), "{case}");
        let awaited = fixture.login().awaited_dtas().unwrap();
        assert_eq!(awaited.len(), usize::from(expected), "{case}");
        fixture.restart().unwrap();
        assert_eq!(halts(&fixture), Some(expected), "{case}");
        acknowledge(&fixture);
        assert_eq!(fixture.restart().unwrap(), DatabaseStartupState::Unchanged);
        assert_eq!(halts(&fixture), None, "{case}");
    }
}

#[test]
fn an_anchor_of_an_earlier_release_rules_no_restriction_out() {
    let mut fixture = LoginFixture::new();
    let phone = fixture.enrol_user("ann", &["admins"]);
    let old = fixture.dump();
    GO_ON(&fixture, &phone);
    roll_back(&fixture, &old);

    fixture.store = None;
    let anchor = fs::read(fixture.path("login.anchor")).unwrap();
    fs::write(fixture.path("login.anchor"), &anchor[..2 * 21]).unwrap();
    fixture.restart().unwrap();
    assert_eq!(halts(&fixture), Some(true));
}

#[test]
fn on_postgres_any_verifier_that_knows_of_a_lost_restriction_halts_all() {
    for has_looked in [true, false] {
        let fixture = LoginFixture::on_postgres();
        let phone = fixture.enrol_user("ann", &["admins"]);
        let (other, _directory) = fixture.second_verifier();
        let old = fixture.dump();
        check(&fixture, &other);
        DISABLE(&fixture, &phone);
        if has_looked {
            fixture.login().store.wait_for_head_caches();
            LoginContext::new(&other, &fixture.settings, "").unwrap();
        }

        fixture.load_dump(&old);
        assert!(check(&fixture, &other));
        let at_other = || LoginContext::new(&other, &fixture.settings, "").unwrap();
        assert_eq!(at_other().halting_alarm().unwrap().is_some(), has_looked);

        // The verifier that made the restriction has the last word, and the halt reaches back to the loss.
        let lost_since = at_other()
            .statistics()
            .unwrap()
            .rollback
            .unwrap()
            .lost_since;
        if !has_looked {
            let alarm = at_other().statistics().unwrap().rollback.unwrap();
            at_other().acknowledge_rollback(alarm).unwrap();
        }
        assert_eq!(check(&fixture, fixture.database()), !has_looked);
        let halt = at_other().halting_alarm().unwrap().unwrap();
        assert_eq!(halt.lost_since, lost_since);
        acknowledge(&fixture);
        assert!(!check(&fixture, &other) && at_other().halting_alarm().unwrap().is_none());
    }
}

#[test]
fn on_postgres_an_operator_ends_the_wait_for_a_witness_and_with_it_the_sessions() {
    let mut fixture = LoginFixture::on_postgres();
    let browser = fixture.sign_in(&fixture.enrol_user("ann", &[]));
    let details = VerifierDetails::default();
    (fixture.login().record_heartbeat("two", "1.0.0", &details)).unwrap();
    fixture.execute_sql("UPDATE meta SET era = DEFAULT");
    fixture.store = None;
    fs::remove_file(fixture.path("login.anchor")).unwrap();

    for _ in 0..2 {
        assert_eq!(fixture.restart().unwrap(), DatabaseStartupState::Unchanged);
        assert_eq!(halts(&fixture), Some(true));
    }
    assert!(fixture.login().account(&browser).unwrap().is_some());
    acknowledge(&fixture);
    assert_eq!(halts(&fixture), None);
    assert!(fixture.login().account(&browser).unwrap().is_none());
}

#[test]
fn an_alarm_that_an_earlier_release_has_stored_stays_as_it_was() {
    for (stored, expected) in [
        (r#"{"detected_at":2,"lost_since":null}"#, false),
        (r#"{"detected_at":2,"lost_since":1,"halts":true}"#, true),
    ] {
        let mut fixture = LoginFixture::new();
        let alarm: serde_json::Value = stored.parse().unwrap();
        (fixture
            .login()
            .store
            .put_instance_value("rollback alarm", &alarm))
        .unwrap();
        fixture.restart().unwrap();
        assert_eq!(halts(&fixture), Some(expected));
        acknowledge(&fixture);
        assert_eq!(halts(&fixture), None);
    }
}

#[test]
fn on_postgres_a_compacted_table_is_no_copy_but_a_dump_and_a_template_are() {
    let mut fixture = LoginFixture::on_postgres();
    // As `pg_repack` does, this moves the rows of a table with a key into a new transaction.
    fixture.execute_sql("UPDATE site SET name = name");
    assert_eq!(fixture.restart().unwrap(), DatabaseStartupState::Unchanged);

    fixture.load_dump(&fixture.dump());
    assert_eq!(fixture.restart().unwrap(), DatabaseStartupState::OlderCopy);
    assert_eq!(halts(&fixture), Some(false));
    acknowledge(&fixture);

    fixture.store = None;
    let name = &fixture.postgres.as_ref().unwrap().name;
    let cluster = sql::harness::TestPostgresCluster::shared();
    let owner = format!("SELECT datdba::regrole FROM pg_database WHERE datname = '{name}'");
    let owner = cluster.sql("postgres", &owner);
    for statement in [
        format!("CREATE DATABASE {name}_copy TEMPLATE {name} OWNER {owner}"),
        format!("DROP DATABASE {name}"),
        format!("ALTER DATABASE {name}_copy RENAME TO {name}"),
    ] {
        cluster.sql("postgres", &statement);
    }
    assert_eq!(fixture.restart().unwrap(), DatabaseStartupState::OlderCopy);
    assert_eq!(halts(&fixture), Some(false));
}

#[test]
fn a_restore_keeps_the_restrictions_of_the_database_that_it_replaces() {
    let mut fixture = LoginFixture::on_sqlite();
    let cases = [
        ("disabled", DISABLE, LoginRefusal::Disabled),
        ("locked", LOCK, LoginRefusal::Locked),
        ("removed", REMOVE, LoginRefusal::Disabled),
        ("replaced", REPLACE, LoginRefusal::Removed),
        ("revoked", REVOKE, LoginRefusal::Revoked),
    ];
    let phones = cases.map(|(name, ..)| fixture.enrol_user(name, &["admins"]));
    let [demoted, busy] = ["ann", "busy"].map(|name| fixture.enrol_user(name, &["admins"]));
    let uninvited = fixture.user("uninvited");
    let night = fixture.backup();

    for ((_, change, _), phone) in cases.iter().zip(&phones) {
        change(&fixture, phone);
    }
    DEMOTE(&fixture, &demoted);
    GO_ON(&fixture, &busy);
    (fixture
        .login()
        .revoke(&uninvited, &[], DeviceEndReason::Lost))
    .unwrap();

    let carried = fixture
        .restore(&night, BackupTrust::Macs)
        .unwrap()
        .carried_over;
    assert_eq!(
        carried.users.join(" "),
        "ann disabled locked removed replaced revoked"
    );
    assert!(!carried.incomplete);
    fixture.restart().unwrap();
    for ((.., refusal), phone) in cases.into_iter().zip(&phones) {
        assert_refusal(fixture.type_pin(phone, RIGHT_PIN, SIGN_IN), refusal);
    }
    let groups = |name| fixture.login().require_user(name).unwrap().groups.join(" ");
    assert_eq!(["ann", "busy"].map(groups), ["", "admins"]);
    let event = fixture
        .login()
        .events(Some(demoted.name.user()), 1)
        .unwrap()
        .remove(0);
    assert_eq!([event.what, event.address], ["user-changed", "restore"]);
    assert!(event.detail.unwrap().contains("admins"));
    assert!(!fixture.login().invite_by_email("uninvited", None).unwrap());

    (fixture.restore_with(&night, BackupTrust::Macs, NewerRestrictions::Discard)).unwrap();
    fixture.restart().unwrap();
    for phone in &phones {
        fixture.sign_in(phone);
    }
}

#[test]
fn a_restore_carries_over_what_a_damaged_database_still_shows_and_says_so() {
    let mut fixture = LoginFixture::on_sqlite();
    fixture.user("ann");
    let ben = fixture.enrol_user("ben", &[]);
    let night = fixture.backup();
    DISABLE(&fixture, &ben);

    fixture.execute_sql("UPDATE user SET mac = '' WHERE name = 'ann'");
    let carried = fixture
        .restore(&night, BackupTrust::Macs)
        .unwrap()
        .carried_over;
    assert!(
        carried.incomplete && carried.users == ["ben"],
        "{carried:?}"
    );

    fs::write(fixture.path("login.db"), "no database").unwrap();
    let carried = fixture
        .restore(&night, BackupTrust::Macs)
        .unwrap()
        .carried_over;
    assert!(
        carried.incomplete && carried.users.is_empty(),
        "{carried:?}"
    );
}

#[test]
fn a_copy_that_has_halted_the_sign_ins_halts_them_again() {
    let mut fixture = LoginFixture::new();
    let phone = fixture.enrol_user("ann", &["admins"]);
    let old = fixture.dump();
    DISABLE(&fixture, &phone);

    for _ in 0..2 {
        roll_back(&fixture, &old);
        fixture.restart().unwrap();
        assert_eq!(halts(&fixture), Some(true));
    }
}

#[test]
fn an_upgrade_does_not_halt_but_a_copy_from_before_it_does() {
    let mut fixture = LoginFixture::new();
    let phone = fixture.enrol_user("ann", &["admins"]);
    let unnumber = "DELETE FROM site WHERE name = 'restrictions'";
    fixture.execute_sql(unnumber);
    let old = fixture.dump();
    DISABLE(&fixture, &phone);
    fixture.execute_sql(unnumber);

    fixture.store = None;
    let anchor = fs::read(fixture.path("login.anchor")).unwrap();
    fs::write(fixture.path("login.anchor"), &anchor[..2 * 21]).unwrap();
    assert_eq!(fixture.restart().unwrap(), DatabaseStartupState::Unchanged);
    assert_eq!(halts(&fixture), None);

    roll_back(&fixture, &old);
    fixture.restart().unwrap();
    assert_eq!(halts(&fixture), Some(true));
}

#[test]
fn a_copy_from_before_a_restore_halts_the_sign_ins() {
    let mut fixture = LoginFixture::new();
    let phone = fixture.enrol_user("ann", &["admins"]);
    let (old, night) = (fixture.dump(), fixture.backup());
    DISABLE(&fixture, &phone);

    // PostgreSQL has no file to carry the restriction over from.
    let restored = fixture.restore(&night, BackupTrust::Macs).unwrap();
    assert_eq!(restored.halts, fixture.postgres.is_some());
    fixture.restart().unwrap();
    assert_eq!(halts(&fixture), restored.halts.then_some(true));

    roll_back(&fixture, &old);
    fixture.restart().unwrap();
    assert_eq!(halts(&fixture), Some(true));
}

#[test]
fn a_restore_halts_unless_the_anchor_shows_that_it_has_every_restriction() {
    use NewerRestrictions::{Discard, Keep};
    for (case, change, restrictions, expected) in [
        ("gone", DISABLE, Keep, true),
        ("unreadable", DISABLE, Keep, true),
        ("older", DISABLE, Keep, true),
        ("gone", DISABLE, Discard, false),
        ("gone", GO_ON, Keep, false),
        ("gone with the anchor", GO_ON, Keep, true),
        ("begun anew", GO_ON, Keep, true),
    ] {
        let mut fixture = LoginFixture::on_sqlite();
        let phone = fixture.enrol_user("ann", &["admins"]);
        let night = fixture.backup();
        change(&fixture, &phone);

        fixture.database().truncate_wal().unwrap();
        fixture.store = None;
        match case {
            "gone" => fs::remove_file(fixture.path("login.db")).unwrap(),
            "gone with the anchor" | "begun anew" => {
                for file in ["login.db", "login.anchor"] {
                    fs::remove_file(fixture.path(file)).unwrap();
                }
                if case == "begun anew" {
                    LoginDatabase::create_empty(fixture.database_location(), &fixture.settings)
                        .unwrap();
                    fixture.restart().unwrap();
                    DISABLE(&fixture, &fixture.enrol_user("ben", &[]));
                }
            }
            "older" => fixture.load_dump(&night),
            _ => fixture.load_dump(b"no database"),
        }

        let restored = fixture.restore_with(&night, BackupTrust::Macs, restrictions);
        assert_eq!(restored.unwrap().halts, expected, "{case}");
        fixture.restart().unwrap();
        assert_eq!(halts(&fixture), expected.then_some(true), "{case}");
    }
}

#[test]
fn a_restore_says_if_the_replaced_database_is_older_than_the_backup() {
    let mut fixture = LoginFixture::on_sqlite();
    let ann = fixture.enrol_user("ann", &[]).name.user();
    let wrong = fixture.backup();
    fixture.advance_clock(crate::DAY);
    fixture.set_groups(ann, &["admins"]);
    let right = fixture.backup();
    fixture.advance_clock(crate::DAY);

    for (backup, is_older) in [(&wrong, false), (&right, true)] {
        let restored = fixture.restore(backup, BackupTrust::Macs).unwrap();
        assert_eq!(restored.carried_over.from_older, is_older);
        assert!(!restored.halts);
    }
}
