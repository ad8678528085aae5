//! Anybody who has seen the log detects a later truncation, however careful.

use crate::common::Dta;
use crate::common::customer::{TestCustomer, new_identity};
use crate::common::rollback::checkpoint_size;

#[test]
fn a_log_that_was_rolled_back_is_noticed_by_a_holder_who_saw_more_of_it() {
    let mut dta = Dta::unlocked("solo");
    dta.snapshot();
    // Two holders see the log after the snapshot.
    dta.unlock(&[1, 2]);
    dta.operator("lock").ok();
    dta.enter_share(1, &dta.share(1)).ok();
    let seen = dta.holder_key(1).with_added_extension("seen");
    let before = std::fs::read_to_string(&seen).unwrap();
    // What the holder keeps is evidence for others, too: the node's own signed note.
    let kept: serde_json::Value = serde_json::from_str(&before).unwrap();
    let note = kept["authorities"][dta.authority_id()]["note"].as_str();
    std::fs::write(dta.path("kept-note"), note.unwrap()).unwrap();

    let verify = |dta: &Dta| {
        let log = dta.arg("state/audit");
        let key = dta.arg("out/authority.vkey");
        let memory = seen.display().to_string();
        dta.dta(&format!(
            "audit verify --log {log:?} --vkey {key:?} --seen {memory:?}"
        ))
    };
    verify(&dta).ok();
    let vkey = dta.arg("out/authority.vkey");
    let note = dta.arg("kept-note");
    let log = dta.arg("state/audit");
    let by_note = format!("audit verify --log {log:?} --vkey {vkey:?} --seen {note:?}");
    dta.dta(&by_note).ok();

    // The disks are rolled back, and nothing on the machine contradicts them.
    dta.restore_snapshot();
    dta.audit_verify().ok();
    let printed = verify(&dta).failed(4);
    assert!(printed.contains("holder.seen"), "{printed}");
    let printed = dta.enter_share(1, &dta.share(1)).failed(4);
    // Holders see the last checkpoint. It may cover as many entries as before, but different ones.
    let is_noticed = |printed: &str| {
        printed.contains("the log was truncated") || printed.contains("the log was changed")
    };
    assert!(is_noticed(&printed), "{printed}");
    assert!(printed.contains("call the other holders"), "{printed}");
    let request = dta.path("request.txt").display().to_string();
    dta.operator(&format!("session request --out {request:?}"))
        .ok();
    let share = dta.share(1);
    let holder_key = dta.holder_key(1);
    let passphrase_file = dta.arg("passphrase");
    let out = dta.arg("answer.txt");
    let remote = dta.dta(&format!(
        "answer {request:?} --purpose unlock --share {share:?} --holder-key {holder_key:?} \
         --passphrase-file {passphrase_file:?} --out {out:?}"
    ));
    assert!(is_noticed(&remote.failed(4)));
    assert!(!dta.path("answer.txt").exists());
    assert_eq!(std::fs::read_to_string(&seen).unwrap(), before);
    assert_eq!(dta.status()["accepted"], serde_json::json!([]));

    // If the operators have explained why, the holder continues.
    let key = dta.holder_key(1).display().to_string();
    let id = dta.authority_id();
    let forget = format!("holder forget-log --holder-key {key:?} --authority {id:?}");
    let printed = dta.dta(&forget).ok();
    assert!(printed.starts_with("forgotten: "), "{printed}");
    let printed = dta.dta(&forget).failed(4);
    assert!(
        printed.contains("has no record of the audit log"),
        "{printed}"
    );
    dta.enter_share(1, &dta.share(1)).ok();
    assert_eq!(dta.status()["accepted"][0]["index"], 1);
}

#[test]
fn a_log_that_was_rolled_back_is_noticed_by_a_customer_and_by_whoever_gets_its_checkpoint() {
    let mut dta = Dta::unlocked("shown");
    let customer = TestCustomer::register(&[&dta], "acme");
    dta.snapshot();
    let begun = dta.audit_entries().len() as u64;
    dta.unlock(&[1, 2]);
    for _ in 0..20 {
        assert_eq!(customer.client_share(&dta, &new_identity()).status, 200);
    }
    // A checkpoint covers them soon, and the next reply after that names it.
    let kept = customer.path(&format!("seen/dta-{}.checkpoint", dta.authority_id()));
    let started = std::time::Instant::now();
    while checkpoint_size(&kept) < begun + 20 {
        assert!(
            started.elapsed().as_secs() < 60,
            "{}",
            checkpoint_size(&kept)
        );
        customer.request("server-share").ok();
    }
    let seen = kept.display().to_string();
    let verify = |dta: &Dta| {
        let log = dta.arg("state/audit");
        let key = dta.arg("out/authority.vkey");
        dta.dta(&format!(
            "audit verify --log {log:?} --vkey {key:?} --seen {seen:?}"
        ))
    };
    let printed = verify(&dta).ok();
    assert!(
        printed.contains("1 earlier checkpoint is part of this log"),
        "{printed}"
    );

    dta.restore_snapshot();
    dta.audit_verify().ok();
    let printed = verify(&dta).failed(4);
    assert!(printed.contains(&seen), "{printed}");
    // One holder was given a reason, and another was absent.
    let key = dta.holder_key(1).display().to_string();
    let id = dta.authority_id();
    dta.dta(&format!(
        "holder forget-log --holder-key {key:?} --authority {id:?}"
    ))
    .ok();
    dta.unlock(&[1, 3]);
    let printed = customer.request("server-share").failed(4);
    assert!(printed.contains("D-TA shown"), "{printed}");
    assert!(printed.contains("the log was truncated"), "{printed}");
    assert!(
        printed.contains("tell the operators and their auditors"),
        "{printed}"
    );
    assert!(kept.with_extension("refused-checkpoint").exists());
    assert!(checkpoint_size(&kept) >= begun + 20, "it is kept");
}
