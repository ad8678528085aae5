//! What a D-TA's list, a cleaning or a command may end, and what it must end.

use mpin::MasterSecret;

use super::kim;
use crate::app_registry::{AppChange, AppRegistryCommand};
use crate::settings::RegisteredApp;
use crate::tests::administering::known_apps;
use crate::tests::fixture::{RIGHT_PIN, SIGN_IN, assert_error_contains, assert_refusal, master_of};
use crate::tests::flow_helpers::full_instance;
use crate::{DeviceEndReason, LoginRefusal, MINUTE, RevocationListExtent, Seconds};

#[test]
fn a_list_blocks_only_devices_of_its_master_key_and_lifts_only_its_own_block() {
    let (mut fixture, phone, _) = kim();
    fixture.settings.master.dtas.push("two".to_owned());
    fixture.settings.miracl = Some(master_of(&MasterSecret::random().unwrap()));
    let master = &fixture.settings.master;
    let heed = |master, dta, named: &[_]| {
        fixture
            .login()
            .apply_revocation_list(
                master,
                dta,
                named,
                RevocationListExtent::Complete(Seconds::MAX),
            )
            .unwrap()
    };

    heed(
        fixture.settings.miracl.as_ref().unwrap(),
        "one",
        &[phone.name.id()],
    );
    fixture.sign_in(&phone);

    heed(master, "one", &[phone.name.id()]);
    heed(master, "two", &[]);
    assert_refusal(
        fixture.type_pin(&phone, RIGHT_PIN, SIGN_IN),
        LoginRefusal::Revoked,
    );
}

#[test]
fn a_cleaning_finds_a_device_by_either_trace_and_ends_every_earlier_session() {
    let (fixture, unseen, browser) = kim();
    let [used, tried] = ["ann", "bob"].map(|name| fixture.enrol_user(name, &[]));
    fixture.advance_clock(MINUTE);
    let break_in = fixture.now.get();

    // One device shows only in its own row, and the other only in the events.
    fixture.sign_in(&used);
    fixture.execute_sql("DELETE FROM event");
    assert_refusal(
        fixture.type_pin(&tried, 1, SIGN_IN),
        LoginRefusal::WrongPin { left: 2 },
    );
    fixture
        .login()
        .clean_up_compromise(break_in, break_in, false)
        .unwrap();

    for phone in [used, tried] {
        assert_refusal(
            fixture.type_pin(&phone, RIGHT_PIN, SIGN_IN),
            LoginRefusal::Revoked,
        );
    }
    assert!(fixture.login().account(&browser).unwrap().is_none());
    fixture.sign_in(&unseen);
}

#[test]
fn a_command_neither_takes_over_another_application_nor_revives_a_removed_one() {
    let fixture = full_instance();
    let mut known = known_apps(&fixture);
    let [shop, wiki] = [0, 1].map(|at| known.apps().remove(at));
    let changed = RegisteredApp {
        phone: false,
        ..shop.clone()
    };
    let mut order = |old: Option<&RegisteredApp>, new: Option<&RegisteredApp>| {
        let command = AppRegistryCommand {
            id: "shop".to_owned(),
            old: old.cloned(),
            new: new.cloned(),
            in_file: false,
        };
        fixture
            .login()
            .sync_apps(&mut known, AppChange::Command(&command))
    };

    assert_error_contains(order(Some(&shop), Some(&wiki)), "its id cannot change");
    assert_error_contains(order(None, Some(&changed)), "already in use");
    order(Some(&shop), None).unwrap();
    assert_error_contains(order(Some(&shop), Some(&changed)), "has just been removed");
}

#[test]
fn a_revocation_must_name_exactly_one_device_of_its_user() {
    let (fixture, phone, _) = kim();
    fixture.add_device(&phone);
    let own = phone.name.id().to_string();
    let foreign = fixture.enrol_user("ann", &[]).name.id().to_string();
    let user = fixture.user("kim");
    let revoke = |text: &str| {
        fixture
            .login()
            .revoke(&user, &[text.to_owned()], DeviceEndReason::Lost)
    };

    assert_error_contains(revoke("phone"), "2 devices of kim match");
    assert_error_contains(revoke(&own[..3]), "0 devices of kim match");
    assert_error_contains(revoke(&foreign), "0 devices of kim match");
    revoke(&own).unwrap();
}
