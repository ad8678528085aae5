//! The store trusts only what the verifier wrote, and keeps its bounds.

use std::fs;
use std::time::SystemTime;

use base::Hex;

use super::{kim, rewrite_device};
use crate::events::LoginEventKind;
use crate::ids::DeviceId;
use crate::store::PendingRequestQuota;
use crate::tests::fixture::{LoginFixture, assert_error_contains, assert_refusal, id_token_keys};
use crate::tests::flow_helpers::text;
use crate::{DeviceState, LoginRefusal, MINUTE, MacKey};

#[test]
fn a_session_or_a_grant_is_joined_only_with_the_facts_of_its_own_device() {
    let (fixture, phone, browser) = kim();
    let tokens = fixture.tokens(&browser, "shop", "openid");
    let login = fixture.login();
    let (user, mut session) = login.session(&browser).unwrap().unwrap();
    let mut grant = login
        .find_grant(text(&tokens["access_token"]))
        .unwrap()
        .unwrap();

    for (device, is_own) in [(phone.name.id(), true), (DeviceId(crate::random()), false)] {
        session.device = device;
        grant.device = device;
        let found = login.with_user_lock(user.id, |_| {
            let session = login.store.facts_for_session(&session)?;
            let grant = login
                .store
                .facts_for_tokens(&grant, LoginEventKind::Token, "", 0)?;
            Ok([session.is_some(), grant.is_some()])
        });
        assert_eq!(found.unwrap(), [is_own; 2]);
    }
}

#[test]
fn each_way_of_reading_a_row_checks_its_mac_over_the_later_columns_too() {
    let (fixture, phone, _) = kim();
    let login = fixture.login();
    let kim = phone.name.user();
    fixture.execute_sql("UPDATE user SET stable_id = 'planted'");

    assert_error_contains(login.store.user(kim), "of the table `user`");
    assert_error_contains(login.store.users_after(""), "of the table `user`");
    assert_error_contains(
        login.store.facts(phone.name.id(), kim),
        "of the table `user`",
    );
}

#[test]
fn an_index_that_leads_to_another_genuine_row_is_noticed() {
    let fixture = LoginFixture::on_sqlite();
    fixture.user("kim");
    let login = fixture.login();
    assert!(login.store.user_named("kim ").unwrap().is_none());

    // The decision has examined the schema already. Now the table finds a name for a text that is not the name.
    let swap = "
        ALTER TABLE user RENAME COLUMN folded TO genuine;
        ALTER TABLE user ADD COLUMN folded TEXT COLLATE RTRIM;
        UPDATE user SET folded = genuine";
    fixture.open_sqlite_file().execute_batch(swap).unwrap();
    assert_error_contains(
        login.store.user_named("kim "),
        "an index of the table `user`",
    );
}

#[test]
fn the_remembered_applications_need_a_mac_under_one_of_the_sites_keys() {
    let fixture = LoginFixture::new();
    let login = fixture.login();
    login.store.remember_apps(&fixture.settings, &1).unwrap();
    assert_eq!(login.store.remembered_apps(&fixture.settings), Some(1));

    let mut strangers = fixture.settings.clone();
    strangers.key = MacKey::derive(b"another site");
    strangers.id_tokens = id_token_keys();
    login.store.remember_apps(&strangers, &2).unwrap();
    assert_eq!(login.store.remembered_apps::<u8>(&fixture.settings), None);
}

#[test]
fn a_database_that_goes_back_under_a_running_verifier_serves_nobody() {
    let fixture = LoginFixture::new();
    fixture.user("kim");

    fixture.execute_sql("UPDATE meta SET generation = 0");
    assert_refusal(fixture.try_login(), LoginRefusal::Unavailable);
}

#[test]
fn a_copy_in_the_place_of_the_open_file_serves_nobody() {
    let fixture = LoginFixture::on_sqlite();
    fixture.user("kim");

    fs::write(fixture.path("copy.db"), fixture.dump()).unwrap();
    fs::rename(fixture.path("copy.db"), fixture.path("login.db")).unwrap();
    assert_refusal(fixture.try_login(), LoginRefusal::Unavailable);
}

#[test]
fn no_checkpoint_writes_the_log_into_a_file_that_was_put_over_the_open_one() {
    let fixture = LoginFixture::on_sqlite();
    fixture.user("ann");
    let older = fixture.dump();
    fixture.user("ben");
    fixture.database().truncate_wal().unwrap();
    fixture.user("kim");

    // As `cp -p` does it. Otherwise the copy could fall into the same tick as the last checkpoint.
    fixture.load_dump(&older);
    let file = fs::File::open(fixture.path("login.db")).unwrap();
    file.set_modified(SystemTime::UNIX_EPOCH).unwrap();

    fixture.database().truncate_wal().unwrap();
    let is_untouched = fs::read(fixture.path("login.db")).unwrap() == older;
    assert!(is_untouched, "the log was mixed into the older file");
    assert_error_contains(fixture.try_login(), "was moved, replaced or emptied");
}

#[test]
fn an_open_file_that_was_moved_or_emptied_serves_nobody() {
    let changes: [fn(&LoginFixture); 2] = [
        |fixture| fs::rename(fixture.path("login.db"), fixture.path("moved.db")).unwrap(),
        |fixture| fixture.load_dump(&[]),
    ];
    for change in changes {
        let fixture = LoginFixture::on_sqlite();
        fixture.user("kim");

        change(&fixture);
        assert_error_contains(fixture.try_login(), "was moved, replaced or emptied");
    }
}

#[test]
fn a_permit_that_arrives_after_its_device_was_revoked_or_listed_is_not_kept() {
    let (fixture, phone, _) = kim();
    let login = fixture.login();
    for (state, list, kept) in [
        (DeviceState::Revoked, None, 0),
        (DeviceState::Active, Some("one"), 0),
        (DeviceState::Active, None, 1),
    ] {
        rewrite_device(&fixture, &phone, |device| {
            device.state = state;
            device.listed_by = Vec::from_iter(list.map(str::to_owned));
        });
        login
            .store_permits(login.today(), &[(phone.name.id(), Hex([7; 48]))])
            .unwrap();
        assert_eq!(fixture.count_rows("permit"), kept, "{state:?} {list:?}");
    }
}

#[test]
fn waiting_requests_are_bounded_for_each_owner_and_for_all() {
    let world = LoginFixture::new();
    let login = world.login();
    let add = |owner| {
        let fixture = PendingRequestQuota {
            kind: "phone",
            owner,
            max_per_owner: 1,
            max_total: 2,
        };
        let hash = crate::random::<16>().to_string();
        login
            .store
            .add_pending(&fixture, hash, String::new(), login.now, MINUTE)
    };

    add("ann").unwrap();
    assert_refusal(add("ann"), LoginRefusal::TooMany);
    add("bob").unwrap();
    assert_refusal(add("kim"), LoginRefusal::TooMany);
}

#[test]
fn an_older_postgres_with_a_forged_row_is_not_taken_up() {
    let fixture = LoginFixture::on_postgres();
    fixture.user("kim");

    fixture.execute_sql("UPDATE meta SET generation = 0; UPDATE user SET stable_id = 'planted'");
    assert_error_contains(
        fixture.database().check(&fixture.settings),
        "of the table `user`",
    );
    fixture.execute_sql("UPDATE user SET stable_id = NULL");
    assert!(fixture.database().check(&fixture.settings).unwrap());
}
