//! A PIN that failed is offered again only by a person, or if the token shows that it spent no attempt.

use hsm::HsmError;
use serde_json::json;

use super::rig::{CHECK, HOLDERS, HsmRig, INIT, NETHSM, OFFICER, assert_output};
use crate::common::customer::{TestCustomer, new_identity};
use crate::common::process::wait_for;

pub(super) const GENERAL_ERROR: usize = 0x05;
const DEVICE_ERROR: usize = 0x30;
const SESSION_COUNT: usize = 0xb1;
const USER_TYPE_INVALID: usize = 0x103;
const PIN_WITHHELD: &str = "so the PIN is not offered again";

impl HsmRig {
    /// How often `C_Login` was called.
    pub(super) fn login_count(&self) -> usize {
        self.read("hsm/logins").len()
    }

    /// The next login fails with `code`, though the PIN is right.
    pub(super) fn fail_next_login(&self, code: usize) {
        self.write("hsm/stumble", &".".repeat(code));
    }

    /// Makes `dta hsm` log in again: it does so when it misses a key.
    pub(super) fn log_in_again(&self) -> HsmError {
        self.client().find_node_key("none").unwrap_err()
    }

    #[track_caller]
    pub(super) fn assert_pin_withheld(&self) {
        let refused = self.client().token_info().unwrap_err();
        assert!(refused.to_string().contains(PIN_WITHHELD), "{refused}");
        let logins = self.login_count();
        let starts = self.read("hsm/starts");
        for _ in 0..3 {
            assert_eq!(self.client().token_info().unwrap_err(), refused);
        }
        assert_eq!(
            (self.login_count(), self.read("hsm/starts")),
            (logins, starts)
        );
    }
}

#[test]
fn a_wrong_pin_is_offered_once_whatever_code_refuses_it() {
    for quirks in [
        "vague",
        "vague hides-tries",
        "vendor-code hides-tries",
        "seems-busy hides-tries",
        NETHSM,
    ] {
        let mut rig = HsmRig::with_quirks(quirks);
        let right = rig.read("hsm/pin");
        rig.write("hsm/pin", "000000");
        assert_output(&rig.run(&[CHECK]), 5, &["FAIL PIN tries", PIN_WITHHELD]);
        assert_eq!(rig.login_count(), 1, "{quirks}");
        rig.write("hsm/wrong", "");
        rig.serve();
        rig.assert_pin_withheld();
        assert_eq!(rig.login_count(), 2, "{quirks}");
        rig.write("hsm/pin", &right);
        rig.client().token_info().unwrap();
    }
}

#[test]
fn a_pin_that_crashed_the_library_is_not_offered_by_the_next_process() {
    let mut rig = HsmRig::with_quirks("crashes hides-tries");
    rig.serve();
    rig.client().token_info().unwrap();
    let right = rig.read("hsm/pin");
    rig.write("hsm/pin", "000000");
    rig.log_in_again();
    assert_eq!(rig.service.take().unwrap().wait_for_end(), 1);

    rig.serve();
    rig.assert_pin_withheld();
    assert_eq!(rig.login_count(), 2);
    // Under systemd a corrected PIN takes a restart.
    assert_eq!(rig.service.take().unwrap().terminate(), 0);
    rig.write("hsm/pin", &right);
    rig.serve();
    rig.client().token_info().unwrap();
}

#[test]
fn the_officers_check_repeats_no_pin_and_does_not_call_a_refusal_a_lost_token() {
    let rig = HsmRig::with_quirks("vague hides-tries");
    let refused = rig.run(&[CHECK, "--so-pin-file hsm/pin"]);
    assert_output(
        &refused,
        5,
        &["refused the security officer's PIN", "do not guess"],
    );

    let rig = HsmRig::with_quirks("reset-spoils hides-tries");
    assert_output(
        &rig.run(&[CHECK, OFFICER]),
        5,
        &["change it now with the vendor's tool"],
    );
    assert_eq!(rig.read("hsm/spoilt").len() - 1, 1, "refused logins");
}

#[test]
fn status_says_how_to_offer_a_right_pin_that_failed_once_more() {
    let mut rig = HsmRig::with_quirks("hides-tries");
    rig.run(&[INIT, HOLDERS]).ok();
    rig.serve();
    rig.dta.start_authority();
    rig.unlock("out");
    // That the token accepted this PIN before proves nothing: somebody may have changed it since.
    rig.fail_next_login(GENERAL_ERROR);
    rig.log_in_again();
    rig.assert_pin_withheld();
    assert_output(
        &rig.run(&["status"]),
        5,
        &[
            "C_Login returned CKR_GENERAL_ERROR",
            PIN_WITHHELD,
            "systemctl restart dta-hsm@NAME",
        ],
    );
    rig.serve();
    assert_output(&rig.run(&["status"]), 0, &["state unlocked", "hsm ready"]);
}

#[test]
fn a_login_that_never_came_to_the_pin_is_repeated() {
    let mut rig = HsmRig::with_quirks("hides-tries");
    rig.serve();
    rig.client().token_info().unwrap();
    rig.fail_next_login(SESSION_COUNT);
    assert!(rig.log_in_again().to_string().contains("CKR_SESSION_COUNT"));
    rig.client().token_info().unwrap();
}

#[test]
fn a_clean_count_is_believed_only_of_a_token_that_has_reported_a_wrong_attempt() {
    let mut rig = HsmRig::with_quirks("");
    rig.fail_next_login(GENERAL_ERROR);
    rig.serve();
    rig.assert_pin_withheld();

    let right = rig.read("hsm/pin");
    rig.write("hsm/pin", "000000");
    let wrong = rig.client().token_info().unwrap_err();
    assert!(wrong.to_string().contains("COUNT_LOW"), "{wrong}");
    rig.write("hsm/pin", &right);
    rig.client().token_info().unwrap();
    rig.fail_next_login(GENERAL_ERROR);
    assert!(rig.log_in_again().to_string().contains("CKR_GENERAL_ERROR"));
    rig.client().token_info().unwrap();
}

#[test]
fn a_token_that_disappears_during_the_login_gets_only_a_pin_that_it_has_accepted() {
    let mut rig = HsmRig::with_quirks(NETHSM);
    rig.write("hsm/vanish", "1");
    rig.serve();
    rig.client().token_info().unwrap_err();
    rig.write("hsm/locked", "");
    rig.assert_pin_withheld();

    rig.serve();
    rig.client().token_info().unwrap();
    rig.write("hsm/vanish", "1");
    let gone = rig.log_in_again();
    assert!(matches!(gone, HsmError::TokenRemoved { .. }), "{gone:?}");
    // While it is locked, it gets no PIN.
    let logins = rig.login_count();
    rig.client().token_info().unwrap_err();
    assert_eq!(rig.login_count(), logins);
    rig.write("hsm/locked", "");
    rig.client().token_info().unwrap();
}

#[test]
fn an_accepted_pin_is_offered_again_to_a_token_that_was_busy() {
    let mut rig = HsmRig::with_quirks("hides-tries");
    rig.serve();
    rig.client().token_info().unwrap();

    rig.fail_next_login(DEVICE_ERROR);
    assert!(rig.log_in_again().to_string().contains("CKR_DEVICE_ERROR"));
    wait_for("the next login", || rig.client().token_info().is_ok());

    let logins = rig.login_count();
    rig.write("hsm/busy", "..");
    assert!(rig.log_in_again().to_string().contains("FUNCTION_FAILED"));
    wait_for("the next login", || rig.client().token_info().is_ok());
    assert_eq!(rig.login_count(), logins + 3);
}

#[test]
fn an_accepted_pin_is_offered_again_to_a_nethsm_that_lost_a_request() {
    let mut rig = HsmRig::with_quirks(NETHSM);
    rig.serve();
    rig.client().token_info().unwrap();

    rig.fail_next_login(USER_TYPE_INVALID);
    let error = rig.log_in_again().to_string();
    assert!(
        error.contains("CKR_USER_TYPE_INVALID") && !error.contains(PIN_WITHHELD),
        "{error}"
    );
    wait_for("the next login", || rig.client().token_info().is_ok());
}

#[test]
fn a_busy_answer_is_final_if_the_token_warns_or_never_stops_giving_it() {
    let mut rig = HsmRig::with_quirks("");
    rig.serve();
    rig.client().token_info().unwrap();
    let right = rig.read("hsm/pin");
    rig.write("hsm/pin", "000000");
    assert!(rig.log_in_again().to_string().contains("COUNT_LOW"));
    rig.write("hsm/pin", &right);
    rig.write("hsm/busy", ".");
    rig.assert_pin_withheld();

    // This is also how a changed PIN looks on a token that hides its count.
    let mut rig = HsmRig::with_quirks("hides-tries");
    rig.serve();
    rig.client().token_info().unwrap();
    let logins = rig.login_count();
    rig.write("hsm/busy", &".".repeat(9));
    rig.log_in_again();
    for offers in 2..=4 {
        wait_for("the next offer", || {
            rig.client().token_info().unwrap_err();
            rig.login_count() == logins + offers
        });
    }
    rig.assert_pin_withheld();
}

#[test]
fn a_revocation_is_answered_before_the_library_has_restarted() {
    let mut rig = HsmRig::unlocked("");
    rig.dta.start_proxy();
    let dta = &rig.dta;
    dta.wait_for_the_proxy();
    let customer = TestCustomer::register(&[dta], "shop");
    let label = format!("dta-log-{}", &dta.authority_id()[..16]);
    let before = rig.client().get_data(&label).unwrap();

    rig.write("hsm/hang", ".");
    let body = json!({ "identity": new_identity() });
    let reply = customer.send(dta, &customer.draft(dta, "/v1/revocations", &body));
    assert_eq!(reply.status, 200);
    rig.write("hsm/hang", "");

    wait_for("the stored checkpoint", || {
        rig.client().get_data(&label).unwrap() != before
    });
    assert!(!dta.authority_log().contains("could not store"));
}
