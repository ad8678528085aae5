//! Tokens that appear late, hang, count wrong PINs, or have odd names.

use std::fs;

use hsm::HsmError;

use super::end_to_end::issue_share;
use super::rig::{CHECK, HOLDERS, HsmRig, INIT, PLAN, assert_output};
use crate::common::customer::TestCustomer;
use crate::common::process::{CommandOutput, ServerProcess, last_release};

#[test]
fn a_token_and_a_key_that_come_after_the_process_are_found() {
    let mut rig = HsmRig::with_quirks("");
    let tokens = rig.dta.hsm.token_directory();
    let away = rig.dta.path("away");
    rig.serve();
    rig.client().create_seal_key("late").unwrap();
    fs::rename(&tokens, &away).unwrap();
    fs::create_dir(&tokens).unwrap();
    rig.write("hsm/blind", "1");
    rig.serve();
    assert!(matches!(
        rig.client().token_info(),
        Err(HsmError::NoSuchToken { .. })
    ));
    fs::rename(&away, &tokens).unwrap();
    assert!(matches!(
        rig.client().check_seal_key("late"),
        Err(HsmError::KeyMissing { .. })
    ));
    rig.write("hsm/blind", "");
    rig.client().check_seal_key("late").unwrap();
}

#[test]
fn a_login_that_hangs_keeps_the_process_neither_from_being_ready_nor_from_ending() {
    let mut rig = HsmRig::with_quirks("");
    rig.write("hsm/hang", "1");
    rig.serve();
    rig.serve();
    rig.write("hsm/hang", "");
    rig.client().token_info().unwrap();
}

#[test]
fn restarts_with_a_wrong_pin_never_spend_the_last_attempt() {
    let mut rig = HsmRig::with_quirks("");
    let right = rig.read("hsm/pin");
    rig.write("hsm/pin", "000000");
    for _ in 0..4 {
        rig.serve();
        let refused = rig.client().token_info().unwrap_err();
        assert!(
            refused.remedy().unwrap().contains("restart dta-hsm@"),
            "{refused}"
        );
    }
    rig.write("hsm/pin", &right);
    for command in [&[CHECK][..], &[PLAN], &[INIT, HOLDERS]] {
        assert_output(
            &rig.run(command),
            5,
            &["so the PIN was not tried", "--spend-last-try"],
        );
    }
    assert_eq!(rig.read("hsm/wrong").len(), 2);
    rig.run(&[CHECK, "--spend-last-try"]).ok();
    rig.client().token_info().unwrap();
}

#[test]
fn an_expired_pin_has_a_remedy_of_its_own() {
    let rig = HsmRig::with_quirks("");
    rig.write("hsm/expired", "1");
    assert_output(
        &rig.run(&[CHECK]),
        5,
        &["CKR_PIN_EXPIRED", "the token requires a new PIN"],
    );
}

#[test]
fn an_odd_label_is_found_as_it_was_typed_and_as_tools_show_it() {
    let rig = HsmRig::with_quirks("odd-label");
    for end in ["Sé", "S\u{fffd}", "S", "S  "] {
        rig.configure(
            "token_label",
            &format!("Coffre  du sous-sol, salle du {end}"),
        );
        rig.plan("");
    }
    assert_output(
        &rig.run(&[INIT, HOLDERS]),
        0,
        &["token Coffre du sous-sol, salle du S,"],
    );
}

#[test]
#[ignore = "needs p11-kit"]
fn a_daemon_that_restarted_is_found_again() {
    let mut rig = HsmRig::module("p11-kit-remote");
    rig.serve();
    rig.client().create_node_key("node").unwrap();
    rig.stop_daemons();
    let away = rig.client().sign("node", b"away").unwrap_err();
    assert!(matches!(away, HsmError::TokenRemoved { .. }), "{away:?}");
    rig.start_daemons("p11-kit-remote");
    rig.client().sign("node", b"back").unwrap();
}

#[test]
#[ignore = "needs the last release"]
fn an_unlocked_authority_of_the_last_release_goes_on_with_this_hsm_process() {
    let release = last_release();
    let mut rig = HsmRig::softhsm();
    let old = |rig: &HsmRig, line: &str| {
        CommandOutput::from(rig.command(&release, line).output().unwrap()).ok()
    };
    old(&rig, &format!("{INIT} {HOLDERS}"));
    rig.serve_by(&release);
    let mut authority = ServerProcess::start(
        rig.command(&release, "authority --config authority.toml"),
        &rig.dta.path("old.log"),
    );
    authority.wait_until("listening", || rig.dta.path("operator.sock").exists());
    rig.dta.start_proxy();
    rig.dta.unlock(&[1, 2]);
    let customer = TestCustomer::register(&[&rig.dta], "shop");
    let share = issue_share(&rig, &customer);

    rig.serve();
    assert_eq!(issue_share(&rig, &customer), share);
    // A reshare exercises creating, sealing, opening, signing, writing notes and destroying.
    rig.plan("--succeeds out/manifest.json");
    let shares = [rig.share("out", "-1-1."), rig.share("out", "-2-1.")].join(" ");
    old(
        &rig,
        &format!("ceremony reshare plan.toml --out next {shares} {HOLDERS}"),
    );
    assert_eq!(issue_share(&rig, &customer), share);
    assert_eq!(rig.dta.status()["hsm"], "ready");
}
