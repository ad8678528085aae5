use super::testing::{alarm, request_keys};
use super::*;
use crate::testing::{TestMachine, assert_refused};

fn agreement(to_suspend: Vec<UnsuspendedCustomer>) -> ConfirmedKeyChange {
    ConfirmedKeyChange {
        command: base::sha256(b""),
        threshold: None,
        to_suspend,
        stolen_since: None,
        agreed_at: None,
        is_finished: false,
    }
}

#[test]
fn only_an_alarm_about_old_keys_that_no_d_ta_serves_is_acknowledged() {
    let mut findings: DtaLogFindings = serde_json::from_value(alarm("old", 0)).unwrap();
    let agreed = agreement(vec![UnsuspendedCustomer {
        dta: "east".to_owned(),
        customer: "shop".to_owned(),
        was_served: true,
    }]);

    assert!(may_acknowledge(&findings, "new", true, &agreed).unwrap());
    assert_refused(
        may_acknowledge(&findings, "old", true, &agreed),
        "does not resolve",
    );
    assert_refused(
        may_acknowledge(&findings, "new", false, &agreed),
        "does not resolve",
    );

    findings.unsuspended.insert("shop at east".to_owned());
    assert!(!may_acknowledge(&findings, "new", true, &agreed).unwrap());
}

#[test]
fn an_unfinished_rotation_takes_neither_another_change_nor_the_flag_for_a_theft() {
    let machine = TestMachine::with_login_files();
    let login = machine.instance("login");
    let mut record = request_keys(&machine);
    record.agreed = Some(agreement(Vec::new()));
    record.save(&login).unwrap();
    machine.write(
        login.etc("customer.key"),
        machine.read(login.etc(PENDING_KEY_FILE)),
    );

    machine.assert_refuses("the last key rotation is not finished", || {
        find_key_change(&login, &machine.args("--threshold 2"))
    });
    machine.assert_refuses("--stolen can no longer be applied", || {
        change(&login, record, &machine.args("--stolen"))
    });
}
