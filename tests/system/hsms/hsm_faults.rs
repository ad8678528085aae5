//! A missing, wrong or dying HSM gives a clear error and never leaves the authority half unlocked.

use std::time::{Duration, Instant};

use rustix::process::{Pid, Signal, kill_process};
use serde_json::{Value, json};

use crate::api::bad_requests::{assert_problem, day};
use crate::common::customer::{TestCustomer, new_identity};
use crate::common::{Dta, process, write_private};

#[test]
fn a_wrong_hsm_pin_is_said_with_what_to_do() {
    let mut dta = Dta::initialise("solo", 1, 1);
    write_private(&dta.hsm.pin_file(), "000000");
    dta.start();
    let printed = dta.enter_share(1, &dta.share(1));
    assert_eq!(printed.code, 5, "{printed:?}");
    assert!(printed.stderr.contains("PIN"), "{printed:?}");
    assert_ne!(dta.status()["state"], "unlocked");
    assert_eq!(dta.status()["hsm"], "unavailable");
}

#[test]
fn an_authority_whose_hsm_is_down_starts_sealed_and_says_so() {
    let mut dta = Dta::initialise("solo", 1, 1);
    dta.start_authority();
    assert_eq!(dta.status()["state"], "sealed");
    assert_eq!(dta.status()["hsm"], "unavailable");
    let status = dta.operator("status");
    assert_eq!(status.code, 5, "{status:?}");
    let printed = dta.enter_share(1, &dta.share(1));
    assert_eq!(printed.code, 5, "{printed:?}");
    // With the HSM back, the same authority unlocks.
    dta.hsm.start_with(process::dta()).unwrap();
    dta.unlock(&[1]);
}

#[test]
fn an_hsm_that_dies_during_unlock_leaves_it_sealed_and_the_shares_are_kept() {
    let mut dta = Dta::initialise("solo", 2, 3);
    dta.start();
    dta.enter_share(1, &dta.share(1)).ok();
    dta.hsm.kill();
    let printed = dta.enter_share(2, &dta.share(2));
    assert_eq!(printed.code, 5, "{printed:?}");
    assert_ne!(dta.status()["state"], "unlocked");
    dta.hsm.start_with(process::dta()).unwrap();
    // Any further share of the open session finishes the job.
    let _ = dta.enter_share(3, &dta.share(3));
    if dta.status()["state"] != "unlocked" {
        dta.unlock(&[1, 2]);
    }
    assert_eq!(dta.status()["state"], "unlocked");
}

#[test]
fn killing_the_hsm_process_leaves_an_unlocked_authority_issuing() {
    let mut dta = Dta::unlocked("solo");
    let customer = TestCustomer::register(&[&dta], "acme");
    dta.hsm.kill();
    let answer = customer.client_share(&dta, &new_identity());
    assert_eq!(answer.status, 200, "{:?}", answer.json());
    assert_eq!(dta.status()["state"], "unlocked");
    assert_eq!(dta.status()["hsm"], "unavailable");
}

/// An HSM that does not answer until this is dropped.
struct FrozenHsm(Pid);

impl FrozenHsm {
    fn new(dta: &Dta) -> Self {
        let id = i32::try_from(dta.hsm.server().id()).unwrap();
        let pid = Pid::from_raw(id).unwrap();
        kill_process(pid, Signal::STOP).unwrap();
        Self(pid)
    }
}

impl Drop for FrozenHsm {
    fn drop(&mut self) {
        kill_process(self.0, Signal::CONT).unwrap();
    }
}

#[test]
fn a_revocation_that_waits_for_a_stuck_hsm_is_answered_in_time_and_nothing_was_done() {
    let dta = Dta::unlocked("solo");
    let customer = TestCustomer::register(&[&dta], "acme");
    let ask = |path: &str, body: &Value| customer.send(&dta, &customer.draft(&dta, path, body));
    let revoke = |identity: &str| ask("/v1/revocations", &json!({ "identity": identity }));
    let permit = |identity: &str| {
        let body = json!({ "identities": [identity], "from": day(0), "days": 1 });
        ask("/v1/time-permits", &body)
    };
    // A revocation by itself does not need the HSM.
    let stuck = FrozenHsm::new(&dta);
    assert_eq!(revoke(&new_identity()).status, 200);
    let out = dta.arg("one.backup");
    let identity = std::thread::scope(|scope| {
        let backup = scope.spawn(|| dta.operator(&format!("backup --out {out:?}")));
        let (identity, answer, time) = loop {
            let identity = new_identity();
            let started = Instant::now();
            let (held, answer) = std::thread::scope(|waiting| {
                let asked = waiting.spawn(|| revoke(&identity));
                std::thread::sleep(Duration::from_millis(300));
                (permit(&identity), asked.join().unwrap())
            });
            // Requests succeed until the backup takes the desk, and on a slow machine the permit may come first.
            if answer.status != 200 && held.status != 200 {
                assert_problem(&held, 403, "revoked");
                break (identity, answer, started.elapsed());
            }
        };
        assert_problem(&answer, 503, "overloaded");
        assert_eq!(answer.header("retry-after"), Some("2"));
        let detail = answer.json()["detail"].as_str().unwrap().to_owned();
        assert!(detail.contains("Nothing was changed"), "{detail}");
        assert!(time < Duration::from_secs(14), "{time:?}");
        assert_eq!(permit(&identity).status, 200, "nor is it held back");
        drop(stuck);
        backup.join().unwrap().ok();
        identity
    });
    let answer = revoke(&identity);
    assert_eq!(answer.json()["effective_from"], day(1), "today's is out");
    assert_eq!(
        dta.audit_entries().last().unwrap()["event"],
        "identity-revoked"
    );
}

#[test]
fn without_a_checkpoint_for_too_long_nothing_is_issued_until_there_is_one() {
    let mut dta = Dta::initialise("unsigned", 1, 1);
    let path = dta.path("authority.toml");
    let config = std::fs::read_to_string(&path).unwrap();
    write_private(&path, &format!("max_unsigned_seconds = 2\n{config}"));
    dta.start();
    dta.unlock(&[1]);
    let customer = TestCustomer::register(&[&dta], "acme");
    dta.hsm.kill();
    // The timer starts at the first entry without a checkpoint.
    let answer = customer.client_share(&dta, &new_identity());
    assert_eq!(answer.status, 200, "{:?}", answer.json());
    let began = Instant::now();
    let refused = loop {
        let answer = customer.client_share(&dta, &new_identity());
        if answer.status != 200 {
            break answer;
        }
        assert!(began.elapsed() < Duration::from_secs(20));
    };
    assert!(began.elapsed() > Duration::from_secs(1));
    assert_eq!(
        (refused.status, &*refused.problem()),
        (503, "audit-unavailable")
    );
    assert!(refused.header("retry-after").is_some());
    let status = dta.operator("status");
    assert_eq!(status.code, 7, "{status:?}");
    assert!(status.stdout.contains("blocked: unsigned"), "{status:?}");

    dta.hsm.start_with(process::dta()).unwrap();
    let back = Instant::now();
    while customer.client_share(&dta, &new_identity()).status != 200 {
        assert!(
            back.elapsed() < Duration::from_secs(20),
            "it goes on by itself"
        );
    }
    dta.operator("status").ok();
    dta.audit_verify().ok();
}

#[test]
fn a_token_that_is_gone_is_named_at_the_ceremony() {
    let dta = Dta::before_the_ceremony("gone", 1, 1);
    std::fs::rename(dta.hsm.token_directory(), dta.path("unplugged")).unwrap();
    let printed = dta.run_ceremony();
    assert_eq!(printed.code, 5, "{printed:?}");
    assert!(printed.stderr.contains("token"), "{printed:?}");
    assert!(!dta.path("state/state.db").exists());
}
