//! A PIN that failed is offered again only by a person, or if the token shows that it spent no try.

use hsm::HsmError;

use super::rig::{CHECK, FOUND, HOLDERS, NETHSM, OFFICER, Rig, says};

pub(super) const GENERAL_ERROR: usize = 0x05;
const SESSION_COUNT: usize = 0xb1;
const HELD: &str = "so the PIN is not offered again";

impl Rig {
    /// How often `C_Login` was called.
    pub(super) fn logins(&self) -> usize {
        self.read("hsm/logins").len()
    }

    /// The next login fails with `code`, though the PIN is right.
    pub(super) fn stumble(&self, code: usize) {
        self.write("hsm/stumble", &".".repeat(code));
    }

    /// Makes `dta hsm` log in again: it does so when it misses a key.
    pub(super) fn log_in_again(&self) -> HsmError {
        self.client().find_node_key("none").unwrap_err()
    }

    #[track_caller]
    pub(super) fn holds_the_pin_back(&self) {
        let refused = self.client().token_info().unwrap_err();
        assert!(refused.to_string().contains(HELD), "{refused}");
        let logins = self.logins();
        let starts = self.read("hsm/starts");
        for _ in 0..3 {
            assert_eq!(self.client().token_info().unwrap_err(), refused);
        }
        assert_eq!((self.logins(), self.read("hsm/starts")), (logins, starts));
    }
}

#[test]
fn a_wrong_pin_is_offered_once_whatever_code_refuses_it() {
    for habits in [
        "vague",
        "vague hides-tries",
        "vendor-code hides-tries",
        NETHSM,
    ] {
        let mut rig = Rig::deviant(habits);
        let right = rig.read("hsm/pin");
        rig.write("hsm/pin", "000000");
        says(&rig.run(&[CHECK]), 5, &["FAIL PIN tries", HELD]);
        assert_eq!(rig.logins(), 1, "{habits}");
        rig.write("hsm/wrong", "");
        rig.serve();
        rig.holds_the_pin_back();
        assert_eq!(rig.logins(), 2, "{habits}");
        rig.write("hsm/pin", &right);
        rig.client().token_info().unwrap();
    }
}

#[test]
fn a_pin_that_crashed_the_library_is_not_offered_by_the_next_process() {
    let mut rig = Rig::deviant("crashes hides-tries");
    rig.serve();
    rig.client().token_info().unwrap();
    let right = rig.read("hsm/pin");
    rig.write("hsm/pin", "000000");
    rig.log_in_again();
    assert_eq!(rig.service.take().unwrap().wait_for_end(), 1);

    rig.serve();
    rig.holds_the_pin_back();
    assert_eq!(rig.logins(), 2);
    // Under systemd a corrected PIN takes a restart.
    assert_eq!(rig.service.take().unwrap().terminate(), 0);
    rig.write("hsm/pin", &right);
    rig.serve();
    rig.client().token_info().unwrap();
}

#[test]
fn the_officers_check_repeats_no_pin_and_does_not_call_a_refusal_a_lost_token() {
    let rig = Rig::deviant("vague hides-tries");
    let refused = rig.run(&[CHECK, "--so-pin-file hsm/pin"]);
    says(
        &refused,
        5,
        &["refused the security officer's PIN", "do not guess"],
    );

    let rig = Rig::deviant("reset-spoils hides-tries");
    says(
        &rig.run(&[CHECK, OFFICER]),
        5,
        &["change it now with the vendor's tool"],
    );
    assert_eq!(rig.read("hsm/spoilt").len() - 1, 1, "refused logins");
}

#[test]
fn status_says_how_to_offer_a_right_pin_that_failed_once_more() {
    let mut rig = Rig::deviant("hides-tries");
    rig.run(&[FOUND, HOLDERS]).ok();
    rig.serve();
    rig.dta.start_authority();
    rig.unlock("out");
    // That the token accepted this PIN before proves nothing: somebody may have changed it since.
    rig.stumble(GENERAL_ERROR);
    rig.log_in_again();
    rig.holds_the_pin_back();
    says(
        &rig.run(&["status"]),
        5,
        &[
            "C_Login returned CKR_GENERAL_ERROR",
            HELD,
            "systemctl restart dta-hsm@NAME",
        ],
    );
    rig.serve();
    says(&rig.run(&["status"]), 0, &["state unlocked", "hsm ready"]);
}

#[test]
fn a_login_that_never_came_to_the_pin_is_repeated() {
    let mut rig = Rig::deviant("hides-tries");
    rig.serve();
    rig.client().token_info().unwrap();
    rig.stumble(SESSION_COUNT);
    assert!(rig.log_in_again().to_string().contains("CKR_SESSION_COUNT"));
    rig.client().token_info().unwrap();
}

#[test]
fn a_clean_count_is_believed_only_of_a_token_that_has_reported_a_wrong_try() {
    let mut rig = Rig::deviant("");
    rig.stumble(GENERAL_ERROR);
    rig.serve();
    rig.holds_the_pin_back();

    let right = rig.read("hsm/pin");
    rig.write("hsm/pin", "000000");
    let wrong = rig.client().token_info().unwrap_err();
    assert!(wrong.to_string().contains("COUNT_LOW"), "{wrong}");
    rig.write("hsm/pin", &right);
    rig.client().token_info().unwrap();
    rig.stumble(GENERAL_ERROR);
    assert!(rig.log_in_again().to_string().contains("CKR_GENERAL_ERROR"));
    rig.client().token_info().unwrap();
}

#[test]
fn a_token_that_goes_away_during_the_login_gets_only_a_pin_that_it_has_accepted() {
    let mut rig = Rig::deviant(NETHSM);
    rig.write("hsm/vanish", "1");
    rig.serve();
    rig.client().token_info().unwrap_err();
    rig.write("hsm/locked", "");
    rig.holds_the_pin_back();

    rig.serve();
    rig.client().token_info().unwrap();
    rig.write("hsm/vanish", "1");
    let gone = rig.log_in_again();
    assert!(matches!(gone, HsmError::TokenRemoved { .. }), "{gone:?}");
    // While it is locked, it gets no PIN.
    let logins = rig.logins();
    rig.client().token_info().unwrap_err();
    assert_eq!(rig.logins(), logins);
    rig.write("hsm/locked", "");
    rig.client().token_info().unwrap();
}
