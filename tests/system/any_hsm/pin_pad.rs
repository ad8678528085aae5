//! A token with a PIN pad of its own, such as a Luna with a PED, may refuse even the right PIN.

use hsm::HsmError;

use super::pins::GENERAL_ERROR;
use super::rig::{ADMIN_SET, CHECK, HOLDERS, HsmRig, INIT, OFFICER, PLAN, assert_output};

const CAUSE: &str = "the token has a PIN pad (PED)";
const REMEDY: &str = "activate the partition";

#[test]
fn a_refused_login_names_the_pin_pad_whatever_the_code() {
    for (quirks, answer) in [
        ("pin-pad", "refused the PIN (COUNT_LOW"),
        ("pin-pad vendor-code hides-tries", "vendor code 0x80000001"),
    ] {
        let rig = HsmRig::with_quirks(quirks);
        let wanted = ["FAIL PIN tries", CAUSE, answer, REMEDY, "challenge secret"];
        assert_output(&rig.run(&[CHECK]), 5, &wanted);
        assert_eq!(rig.login_count(), 1, "{quirks}");
    }

    let rig = HsmRig::with_quirks("pin-pad");
    for command in [&[PLAN][..], &[INIT, HOLDERS]] {
        assert_output(&rig.run(command), 5, &[CAUSE, REMEDY]);
    }
}

#[test]
fn the_last_attempt_is_to_be_spent_only_after_the_activation() {
    let rig = HsmRig::with_quirks("pin-pad");
    rig.write("hsm/wrong", "1");
    for outcome in ["the next wrong PIN locks it", "so the PIN was not tried"] {
        let wanted = [CAUSE, outcome, REMEDY, "--spend-last-try"];
        assert_output(&rig.run(&[CHECK]), 5, &wanted);
    }
    assert_eq!(rig.login_count(), 1);

    rig.write("hsm/activated", "1");
    rig.run(&[CHECK, "--spend-last-try"]).ok();
}

#[test]
fn a_login_that_was_cut_off_or_cost_no_attempt_names_the_pin_pad_too() {
    let mut rig = HsmRig::with_quirks("pin-pad crashes");
    rig.write("hsm/activated", "1");
    rig.serve();
    rig.client().token_info().unwrap();
    rig.write("hsm/activated", "");
    rig.log_in_again();
    assert_eq!(rig.service.take().unwrap().wait_for_end(), 1);

    rig.serve();
    let cut_off = rig.client().token_info().unwrap_err().to_string();
    assert!(cut_off.contains("ended inside C_Login"), "{cut_off}");
    assert!(cut_off.contains(CAUSE), "{cut_off}");

    // The next process sees that wrong try reported, so it believes a clean count later.
    rig.write("hsm/activated", "1");
    rig.serve();
    rig.client().token_info().unwrap();

    rig.fail_next_login(GENERAL_ERROR);
    let free = rig.log_in_again();
    assert!(free.to_string().contains(CAUSE), "{free}");
    assert!(free.remedy().unwrap().contains(REMEDY));
    rig.client().token_info().unwrap();
}

#[test]
fn an_activated_partition_serves_without_an_admin_set_and_status_says_when_that_ends() {
    let mut rig = HsmRig::with_quirks("pin-pad");
    rig.write("hsm/activated", "1");
    rig.run(&[CHECK]).ok();
    let of_the_user = rig.login_count();

    let no_officer = "security officer's PIN only from its PIN pad";
    assert_output(
        &rig.run(&[CHECK, OFFICER]),
        5,
        &[no_officer, "suitable only without an admin set"],
    );
    assert_eq!(
        rig.login_count(),
        2 * of_the_user,
        "no login of the officer"
    );
    assert_output(&rig.run(&[PLAN, ADMIN_SET]), 5, &[no_officer]);

    rig.run(&[INIT, HOLDERS]).ok();
    rig.serve();
    rig.dta.start_authority();
    rig.unlock("out");

    // The Luna reboots.
    rig.write("hsm/activated", "");
    let refused = rig.log_in_again();
    // An authority of 0.10.0 reads this variant, and would refuse a new one.
    assert!(matches!(refused, HsmError::PinUnusable { .. }), "{refused}");
    rig.assert_pin_withheld();
    let wanted = [CAUSE, REMEDY, "systemctl restart dta-hsm@NAME"];
    assert_output(&rig.run(&["status"]), 5, &wanted);

    rig.write("hsm/activated", "1");
    rig.serve();
    assert_output(&rig.run(&["status"]), 0, &["state unlocked", "hsm ready"]);
}
