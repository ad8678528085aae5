//! What the audit log records about a day's work, and that it cannot be truncated.

use std::collections::BTreeSet;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use serde_json::json;
use test_support::kills;

use crate::common::Dta;
use crate::common::customer::{TestCustomer, new_identity};

mod smoke {
    use super::*;

    #[test]
    fn every_event_is_in_the_log_in_order_and_the_log_verifies() {
        let mut dta = Dta::unlocked("solo");
        let customer = TestCustomer::register(&[&dta], "acme");
        let identity = new_identity();
        assert_eq!(customer.client_share(&dta, &identity).status, 200);
        assert_eq!(customer.client_share(&dta, &identity).status, 200);
        dta.operator("lock").ok();
        dta.authority.as_mut().unwrap().terminate();

        let entries = dta.audit_entries();
        let names: Vec<_> = entries
            .iter()
            .map(|entry| entry["event"].as_str().unwrap())
            .collect();
        let mut expected = vec![
            "ceremony-init",
            "start",
            "session-opened",
            "unlock-share",
            "unlock-share",
        ];
        expected.extend([
            "unlocked",
            "customer-added",
            "client-share",
            "client-share",
            "locked",
            "stop",
        ]);
        let kept: Vec<_> = names
            .iter()
            .filter(|name| expected.contains(name))
            .copied()
            .collect();
        assert_eq!(kept, expected, "{names:?}");

        let issued: Vec<_> = entries
            .iter()
            .filter(|entry| entry["event"] == "client-share")
            .collect();
        assert_eq!(issued[0]["customer"], "acme");
        assert_eq!(
            issued[0]["identity"], issued[1]["identity"],
            "one identity has one tag"
        );
        assert!(
            !entries
                .iter()
                .any(|entry| entry.to_string().contains(&identity))
        );
        let printed = dta.audit_verify().ok();
        assert!(printed.contains(&entries.len().to_string()), "{printed}");
    }
}

#[test]
fn a_changed_byte_and_a_cut_log_are_noticed() {
    let mut dta = Dta::unlocked("solo");
    let _customer = TestCustomer::register(&[&dta], "acme");
    dta.authority.as_mut().unwrap().terminate();
    let journal = dta.path("state/audit/journal");
    let good = std::fs::read(&journal).unwrap();
    dta.audit_verify().ok();

    let mut changed = good.clone();
    let at = changed
        .windows(4)
        .position(|window| window == b"acme")
        .unwrap();
    changed[at] = b'b';
    std::fs::write(&journal, &changed).unwrap();
    let printed = dta.audit_verify().failed(4);
    assert!(printed.contains("entry"), "{printed}");

    std::fs::write(&journal, &good[..good.len() / 2]).unwrap();
    dta.audit_verify().failed(4);
    let mut refused = dta.spawn_authority(&[]);
    assert_eq!(refused.wait_for_end(), 6, "{}", refused.log());
}

#[test]
fn refusals_before_a_valid_signature_are_counted_not_logged_one_by_one() {
    let mut dta = Dta::unlocked("solo");
    let customer = TestCustomer::register(&[&dta], "acme");
    for _ in 0..3 {
        let mut draft = customer.draft(
            &dta,
            "/v1/client-shares",
            &json!({ "identity": new_identity() }),
        );
        draft.created -= 300;
        assert_eq!(customer.send(&dta, &draft).status, 401);
    }
    dta.proxy.as_mut().unwrap().terminate();
    dta.authority.as_mut().unwrap().terminate();
    let entries = dta.audit_entries();
    assert!(!entries.iter().any(|entry| entry["event"] == "refused"));
    let counted: u64 = entries
        .iter()
        .filter(|entry| entry["event"] == "refusal-counts")
        .filter_map(|entry| entry["counts"]["expired"].as_u64())
        .sum();
    assert_eq!(counted, 3, "{entries:?}");
}

#[test]
fn a_proof_is_made_from_the_log_and_checked_without_it() {
    let mut dta = Dta::unlocked("proved");
    let customer = TestCustomer::register(&[&dta], "acme");
    let log = dta.arg("state/audit");
    let vkey = dta.arg("out/authority.vkey");
    let old = dta.path("old.checkpoint");
    std::fs::copy(dta.path("state/audit/checkpoint"), &old).unwrap();
    assert_eq!(customer.client_share(&dta, &new_identity()).status, 200);
    dta.authority.as_mut().unwrap().terminate();
    let prove = |what: &str, out: &str| {
        dta.dta(&format!(
            "audit prove --log {log:?} --vkey {vkey:?} --out {out:?} {what}"
        ))
    };
    let check = |what: &str| dta.dta(&format!("audit check-proof --vkey {vkey:?} {what}"));

    let entries = dta.audit_entries();
    let share = entries
        .iter()
        .find(|entry| entry["event"] == "client-share")
        .unwrap();
    let index = share["index"].to_string();
    let proof = dta.arg("share.tlog-proof");
    prove(&format!("--entry {index:?}"), &proof).ok();
    let printed = check(&format!("--proof {proof:?}")).ok();
    assert!(
        printed.starts_with(&format!("proved: entry {index} of {}", entries.len())),
        "{printed}"
    );
    assert!(printed.contains("\"customer\":\"acme\""), "{printed}");
    let printed = prove(&format!("--entry {index:?}"), &proof).failed(6);
    assert!(printed.contains("nothing is ever overwritten"), "{printed}");
    let printed = prove("--entry 99999", &dta.arg("none")).failed(4);
    assert!(
        printed.contains("which do not include entry 99999"),
        "{printed}"
    );

    let since = old.display().to_string();
    let grown = dta.arg("grown");
    prove(&format!("--since {since:?}"), &grown).ok();
    let printed = check(&format!("--proof {grown:?} --since {since:?}")).ok();
    assert!(printed.starts_with("proved: the log of "), "{printed}");
    let printed = check(&format!("--proof {proof:?} --checkpoint {since:?}")).failed(4);
    assert!(printed.contains("the proof is for a log of"), "{printed}");
    let changed = std::fs::read_to_string(&proof)
        .unwrap()
        .replace("index ", "index 1");
    std::fs::write(&proof, changed).unwrap();
    let printed = check(&format!("--proof {proof:?}")).failed(4);
    assert!(
        printed.contains("the proof does not show that the entry is number 1"),
        "{printed}"
    );
}

#[test]
fn the_log_keeps_the_login_uid_of_an_operator_as_a_claim() {
    let dta = Dta::unlocked("claimed");

    // The shell sets its own login uid, as a login does. One that somebody's login has set already may have to stay.
    let script =
        "echo 1001 >/proc/self/loginuid || true; dta lock >&2; cat /proc/self/loginuid || true";
    let login_uid = dta.sh(script).ok().trim().parse::<u32>().ok();
    let login_uid = login_uid.filter(|uid| *uid != u32::MAX);

    let entries = dta.audit_entries();
    let locked = entries.iter().find(|entry| entry["event"] == "locked");
    let locked = locked.unwrap();
    assert_eq!(locked["operator"], rustix::process::geteuid().as_raw());
    assert_eq!(locked["claimed_login_uid"], json!(login_uid));
}

#[test]
fn a_log_that_a_failed_write_blocked_is_not_opened_until_a_person_clears_it() {
    let mut dta = Dta::unlocked("solo");
    dta.authority.as_mut().unwrap().terminate();
    let latch = r#"{"operation":"syncing","entry":9,"error":"Input/output error","failed":"2026-11-20T18:48:00.123Z"}"#;
    std::fs::write(dta.path("state/audit/blocked"), latch).unwrap();
    for _ in 0..2 {
        let mut refused = dta.spawn_authority(&[]);
        assert_eq!(refused.wait_for_end(), 7, "{}", refused.log());
        assert!(
            refused.log().contains("dta audit unblock"),
            "{}",
            refused.log()
        );
    }
    dta.audit_verify().ok();
    let log = dta.arg("state/audit");
    let vkey = dta.arg("out/authority.vkey");
    let anchor = dta.arg("anchor");
    let unblock = || {
        dta.dta(&format!(
            "audit unblock --log {log:?} --vkey {vkey:?} --anchor {anchor:?}"
        ))
    };
    let printed = unblock().ok();
    assert!(
        printed.contains("cleared: syncing entry 9 failed at 2026-11-20T18:48:00.123Z"),
        "{printed}"
    );
    assert!(unblock().ok().contains("the audit log is not blocked"));
    let last = dta.audit_entries().pop().unwrap();
    assert_eq!(
        (&last["event"], &last["entry"]),
        (&json!("log-unblocked"), &json!(9))
    );
}

#[test]
fn no_share_that_a_client_received_lacks_its_entry_whenever_the_authority_is_killed() {
    let moments = kills::kill_delays(15, 1_000, 0..255);
    let rounds = moments.len();
    let mut dta = Dta::unlocked("solo");
    let customer = TestCustomer::register(&[&dta], "acme");
    let mut received = BTreeSet::new();
    for (round, pause) in moments.enumerate() {
        if round > 0 {
            dta.start_authority();
            dta.unlock(&[1, 2]);
        }
        let mut authority = dta.authority.take().unwrap();
        let dta = &dta;
        let customer = &customer;
        std::thread::scope(|scope| {
            let ask = || {
                let mut nonces = Vec::new();
                loop {
                    let body = json!({ "identity": new_identity() });
                    let draft = customer.draft(dta, "/v1/client-shares", &body);
                    if customer.send(dta, &draft).status != 200 {
                        return nonces;
                    }
                    nonces.push(URL_SAFE_NO_PAD.encode(draft.nonce));
                }
            };
            let clients: Vec<_> = (0..4).map(|_| scope.spawn(ask)).collect();
            std::thread::sleep(pause);
            authority.kill();
            for client in clients {
                received.extend(client.join().unwrap());
            }
        });
        dta.audit_verify().ok();
        if round % 10 == 9 || round + 1 == rounds {
            let entries = dta.audit_entries();
            let shares = entries
                .iter()
                .filter(|entry| entry["event"] == "client-share");
            let logged: BTreeSet<_> = shares
                .map(|entry| entry["nonce"].as_str().unwrap())
                .collect();
            for nonce in &received {
                assert!(logged.contains(nonce.as_str()), "round {round}: {nonce}");
            }
        }
    }
    println!(
        "{} shares were received over {rounds} kills",
        received.len()
    );
    assert!(received.len() > rounds);
}
