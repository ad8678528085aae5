//! The security officer's process: PINs set, checked and refused, on SoftHSM2.

use std::fs;
use std::path::PathBuf;
use std::process::{Command, Stdio};

use hsm::harness::SoftHsm;
use hsm::{
    HsmError, HsmPin, HsmPinSource, HsmPinState, HsmTokenId, LastPinAttemptPolicy, SecurityOfficer,
};
use rustix::process::{Pid, Signal, kill_process};
use zeroize::Zeroizing;

use crate::stub_executable::executable;

#[test]
fn a_wrong_pin_costs_one_attempt_is_not_offered_again_and_the_right_one_resets_the_count() {
    let softhsm = SoftHsm::start();
    let mut officer = officer(&softhsm);
    assert_eq!(officer.pin_info().unwrap().so_pin, HsmPinState::Normal);
    let wrong = officer
        .log_in(&pin("00000000"), LastPinAttemptPolicy::Spare)
        .unwrap_err();
    assert_eq!(
        wrong.to_string(),
        format!(
            "the token {} refused the security officer's PIN (COUNT_LOW: at least one wrong PIN since \
             the last login)",
            officer.token()
        )
    );
    assert!(wrong.remedy().unwrap().contains("do not guess"));
    // If the PIN were tried now, SoftHSM2 would accept it.
    let so_pin = so_pin(&softhsm);
    set_so_pin(&softhsm, &so_pin, &pin("00000000"));
    let again = officer
        .log_in(&pin("00000000"), LastPinAttemptPolicy::Spend)
        .unwrap_err();
    assert!(matches!(again, HsmError::WrongSoPin { .. }), "{again}");
    set_so_pin(&softhsm, &pin("00000000"), &so_pin);

    drop(
        officer
            .log_in(&so_pin, LastPinAttemptPolicy::Spare)
            .unwrap(),
    );
    let info = officer.pin_info().unwrap();
    assert_eq!(
        (info.so_pin, info.user_pin),
        (HsmPinState::Normal, HsmPinState::Normal)
    );
}

#[test]
fn the_user_pin_is_set_anew_while_a_process_is_logged_in_and_the_keys_stay() {
    let mut softhsm = SoftHsm::start();
    let client = softhsm.client();
    client.create_seal_key("seal-1").unwrap();
    let sealed = client.seal("seal-1", b"aad", b"secret").unwrap();

    let mut officer = officer(&softhsm);
    let new = pin("a new user PIN");
    {
        let mut session = officer
            .log_in(&so_pin(&softhsm), LastPinAttemptPolicy::Spare)
            .unwrap();
        session.set_user_pin(&new).unwrap();
    }
    officer.check_user_pin(&new).unwrap();
    // The logged-in process keeps working. It needs the new PIN only after a restart.
    client.check_seal_key("seal-1").unwrap();
    softhsm.restart();
    let refused = softhsm.client().check_seal_key("seal-1").unwrap_err();
    assert!(matches!(refused, HsmError::WrongPin { .. }), "{refused}");
    fs::write(softhsm.directory().join("pin"), "a new user PIN\n").unwrap();
    let opened = softhsm.client().open("seal-1", b"aad", &sealed).unwrap();
    assert_eq!(opened.as_slice(), b"secret");
}

#[test]
fn the_officers_pin_is_changed_and_the_old_one_is_refused() {
    let softhsm = SoftHsm::new().unwrap();
    let old = so_pin(&softhsm);
    let new = pin("0123456789abcdefghijklmnopqrstuv");
    let mut officer = officer(&softhsm);
    {
        let mut session = officer.log_in(&old, LastPinAttemptPolicy::Spare).unwrap();
        session.set_so_pin(&new).unwrap();
        // The session continues with the new PIN.
        session.set_user_pin(&pin("another user PIN")).unwrap();
        session.set_so_pin(&old).unwrap();
        session.set_so_pin(&new).unwrap();
    }
    let refused = officer
        .log_in(&old, LastPinAttemptPolicy::Spare)
        .unwrap_err();
    assert!(matches!(refused, HsmError::WrongSoPin { .. }), "{refused}");
    drop(officer.log_in(&new, LastPinAttemptPolicy::Spare).unwrap());
}

#[test]
fn a_pin_that_the_token_cannot_have_is_refused_and_the_old_one_stays() {
    let softhsm = SoftHsm::new().unwrap();
    let mut officer = officer(&softhsm);
    let old = so_pin(&softhsm);
    let mut session = officer.log_in(&old, LastPinAttemptPolicy::Spare).unwrap();
    let refused = session.set_so_pin(&pin("abc")).unwrap_err();
    assert!(
        refused
            .to_string()
            .contains("it has 3 characters, but the token requires 4 to "),
        "{refused}"
    );
    let refused = session.set_user_pin(&pin("abc")).unwrap_err();
    assert!(
        refused.to_string().contains("refused the new user PIN"),
        "{refused}"
    );
    drop(session);
    drop(officer.log_in(&old, LastPinAttemptPolicy::Spare).unwrap());
}

#[test]
fn the_officers_notes_are_read_without_a_login_and_never_taken_for_the_users_objects() {
    let softhsm = SoftHsm::start();
    let mut officer = officer(&softhsm);
    let missing = officer.get_note("admin-1").unwrap_err();
    assert!(matches!(missing, HsmError::KeyMissing { .. }), "{missing}");
    {
        let mut session = officer
            .log_in(&so_pin(&softhsm), LastPinAttemptPolicy::Spare)
            .unwrap();
        session.put_note("admin-1", b"first").unwrap();
        session.put_note("admin-1", b"second").unwrap();
    }
    assert_eq!(officer.get_note("admin-1").unwrap(), b"second");
    // Anybody who reaches the token can make public objects, so the user reads only private ones.
    let missing = softhsm.client().get_data("admin-1").unwrap_err();
    assert!(matches!(missing, HsmError::KeyMissing { .. }), "{missing}");
}

#[test]
fn of_two_tokens_with_one_label_the_serial_decides() {
    let softhsm = SoftHsm::new().unwrap();
    let (name, value) = softhsm.environment();
    let output = Command::new("softhsm2-util")
        .args(["--init-token", "--free", "--label", softhsm.label()])
        .args(["--pin", "11111111", "--so-pin", "22222222"])
        .env(name, value)
        .output()
        .unwrap();
    assert!(output.status.success());
    let serials = serials(&softhsm);
    let mut accepted = Vec::new();
    for serial in &serials {
        let token = HsmTokenId {
            label: softhsm.label().to_owned(),
            serial: serial.clone(),
        };
        let mut officer = officer_of(&softhsm, &token).unwrap();
        if officer
            .log_in(&pin("22222222"), LastPinAttemptPolicy::Spare)
            .is_ok()
        {
            accepted.push(serial.clone());
        }
        assert_eq!(officer.pin_info().unwrap().token, token);
    }
    assert_eq!((serials.len(), accepted.len()), (2, 1));

    let absent = HsmTokenId {
        label: softhsm.label().to_owned(),
        serial: "no-such".to_owned(),
    };
    let refused = officer_of(&softhsm, &absent).unwrap_err().to_string();
    assert!(
        refused.contains("with serial no-such; available: ") && refused.contains(&serials[0]),
        "{refused}"
    );
}

#[test]
fn a_token_that_disappears_is_reported_and_no_pin_is_called_wrong() {
    let softhsm = SoftHsm::new().unwrap();
    let mut officer = officer(&softhsm);
    let tokens = softhsm.directory().join("tokens");
    let away = softhsm.directory().join("away");
    fs::rename(&tokens, &away).unwrap();
    let refused = officer
        .log_in(&so_pin(&softhsm), LastPinAttemptPolicy::Spare)
        .unwrap_err();
    assert!(matches!(refused, HsmError::NoSuchToken { .. }), "{refused}");
    drop(officer);
    fs::rename(&away, &tokens).unwrap();
    let mut officer = self::officer(&softhsm);
    drop(
        officer
            .log_in(&so_pin(&softhsm), LastPinAttemptPolicy::Spare)
            .unwrap(),
    );
}

#[test]
fn a_process_that_died_leaves_the_outcome_open_and_says_so() {
    let softhsm = SoftHsm::new().unwrap();
    let mut officer = officer(&softhsm);
    let id = Pid::from_raw(i32::try_from(officer.id()).unwrap()).unwrap();
    kill_process(id, Signal::KILL).unwrap();
    let error = officer
        .log_in(&so_pin(&softhsm), LastPinAttemptPolicy::Spare)
        .unwrap_err();
    assert_eq!(
        error.to_string(),
        "the security officer's process exited while logging in as the security officer: the outcome is unknown"
    );
}

#[test]
fn the_officers_process_ends_with_its_parent_and_not_by_a_signal() {
    let softhsm = SoftHsm::new().unwrap();
    let mut officer = officer(&softhsm);
    let id = officer.id();
    let pid = Pid::from_raw(i32::try_from(id).unwrap()).unwrap();
    kill_process(pid, Signal::INT).unwrap();
    kill_process(pid, Signal::TERM).unwrap();
    officer.pin_info().unwrap();
    drop(officer);
    assert!(!PathBuf::from(format!("/proc/{id}")).exists());
}

#[test]
fn nobody_becomes_the_officer_through_a_pipe() {
    let softhsm = SoftHsm::new().unwrap();
    let (name, value) = softhsm.environment();
    let output = Command::new(executable(&softhsm))
        .args(["hsm", "--config"])
        .arg(softhsm.config_path())
        .env(name, value)
        .env("DTA_HSM_ROLE", "security-officer")
        .stdin(Stdio::null())
        .output()
        .unwrap();
    assert!(!output.status.success());
    let errors = String::from_utf8_lossy(&output.stderr);
    assert!(
        errors.contains("is not a socket from a ceremony"),
        "{errors}"
    );
}

fn officer(softhsm: &SoftHsm) -> SecurityOfficer {
    let token = HsmTokenId {
        label: softhsm.label().to_owned(),
        serial: serials(softhsm).remove(0),
    };
    officer_of(softhsm, &token).unwrap()
}

fn officer_of(softhsm: &SoftHsm, token: &HsmTokenId) -> Result<SecurityOfficer, HsmError> {
    let exe = executable(softhsm);
    SecurityOfficer::spawn(
        &exe,
        &softhsm.config_path(),
        token,
        &[softhsm.environment()],
    )
}

/// The serials of the tokens, as SoftHSM2's own tool lists them.
fn serials(softhsm: &SoftHsm) -> Vec<String> {
    let (name, value) = softhsm.environment();
    let output = Command::new("softhsm2-util")
        .arg("--show-slots")
        .env(name, value)
        .output()
        .unwrap();
    let text = String::from_utf8(output.stdout).unwrap();
    let serial = |line: &str| {
        Some(
            line.trim()
                .strip_prefix("Serial number:")?
                .trim()
                .to_owned(),
        )
    };
    text.lines()
        .filter_map(serial)
        .filter(|serial| !serial.is_empty())
        .collect()
}

fn set_so_pin(softhsm: &SoftHsm, old: &HsmPin, new: &HsmPin) {
    let mut officer = officer(softhsm);
    let mut session = officer.log_in(old, LastPinAttemptPolicy::Spare).unwrap();
    session.set_so_pin(new).unwrap();
}

fn so_pin(softhsm: &SoftHsm) -> HsmPin {
    HsmPinSource::File(softhsm.directory().join("so-pin"))
        .read()
        .unwrap()
}

fn pin(text: &str) -> HsmPin {
    HsmPin::from(Zeroizing::new(text.to_owned()))
}
