//! The disk was tampered with, rolled back, or the process was killed.

use test_support::kills;

use crate::common::customer::{TestCustomer, new_identity};
use crate::common::{Dta, copy_directory};

#[test]
fn a_second_ceremony_into_the_same_directory_is_refused() {
    let dta = Dta::initialise("solo", 1, 1);
    let manifest = std::fs::read(dta.path("out/manifest.json")).unwrap();
    let printed = dta.run_ceremony();
    assert_eq!(printed.code, 6, "{printed:?}");
    assert!(
        printed.stderr.contains("already contains a D-TA"),
        "{printed:?}"
    );
    assert_eq!(
        std::fs::read(dta.path("out/manifest.json")).unwrap(),
        manifest
    );
}

#[test]
fn a_second_authority_on_one_state_directory_is_refused() {
    let mut dta = Dta::initialise("solo", 1, 1);
    dta.start();
    let mut second = dta.spawn_authority(&[]);
    assert_eq!(second.wait_for_end(), 6, "{}", second.log());
    assert_eq!(dta.status()["state"], "sealed");
}

#[test]
fn a_row_deleted_or_added_by_hand_is_noticed_at_unlock() {
    for sql in [
        "DELETE FROM signing_key WHERE body LIKE '%acme%'",
        "UPDATE signing_key SET body = replace(body, 'acme', 'other')",
        "UPDATE customer SET body = replace(body, 'suspended', 'active')",
        "INSERT INTO customer SELECT 'third', body, mac FROM customer WHERE key = 'acme'",
    ] {
        let mut dta = Dta::unlocked("solo");
        let _acme = TestCustomer::register(&[&dta], "acme");
        let _other = TestCustomer::register(&[&dta], "other");
        dta.operator("customer suspend other").ok();
        dta.authority.as_mut().unwrap().terminate();
        let database = rusqlite::Connection::open(dta.path("state/state.db")).unwrap();
        database.execute_batch("PRAGMA foreign_keys = OFF").unwrap();
        let changed = database.execute(sql, []).unwrap();
        assert!(changed > 0, "{sql}");
        drop(database);
        dta.start_authority();
        dta.enter_share(1, &dta.share(1)).ok();
        let printed = dta.enter_share(2, &dta.share(2));
        assert_eq!(printed.code, 6, "{sql}: {printed:?}");
        assert_ne!(dta.status()["state"], "unlocked");
        let table = if sql.contains("signing_key") {
            "signing"
        } else {
            "customer"
        };
        assert!(printed.stderr.contains(table), "{sql}: {printed:?}");
    }
}

#[test]
fn a_generation_changed_by_hand_does_not_lock_the_true_state_out() {
    let mut dta = Dta::unlocked("solo");
    let _acme = TestCustomer::register(&[&dta], "acme");
    dta.authority.as_mut().unwrap().terminate();
    copy_directory(&dta.path("state"), &dta.path("copy"));
    let database = rusqlite::Connection::open(dta.path("state/state.db")).unwrap();
    let sql = "UPDATE registry SET generation = generation + 1";
    assert_eq!(database.execute(sql, []).unwrap(), 1);
    drop(database);
    dta.start_authority();
    dta.enter_share(1, &dta.share(1)).ok();
    let printed = dta.enter_share(2, &dta.share(2));
    assert_eq!(printed.code, 6, "{printed:?}");
    assert!(printed.stderr.contains("registry"), "{printed:?}");
    dta.authority.as_mut().unwrap().terminate();
    for name in ["state.db", "state.db-wal", "state.db-shm"] {
        let _ = std::fs::remove_file(dta.path("state").join(name));
        let _ = std::fs::copy(dta.path("copy").join(name), dta.path("state").join(name));
    }
    dta.start_authority();
    dta.unlock(&[1, 2]);
    let entries = dta.audit_entries();
    assert!(
        entries
            .iter()
            .all(|entry| entry["event"] != "change-recovered"),
        "{entries:?}"
    );
}

#[test]
fn an_older_copy_of_the_whole_state_directory_is_noticed_at_start() {
    let mut dta = Dta::unlocked("older");
    dta.authority.as_mut().unwrap().terminate();
    copy_directory(&dta.path("state"), &dta.path("copy"));
    dta.start_authority();
    dta.unlock(&[1, 2]);
    let _customer = TestCustomer::register(&[&dta], "acme");
    dta.authority.as_mut().unwrap().terminate();
    std::fs::remove_dir_all(dta.path("state")).unwrap();
    copy_directory(&dta.path("copy"), &dta.path("state"));
    let mut refused = dta.spawn_authority(&[]);
    assert_eq!(refused.wait_for_end(), 6, "{}", refused.log());
    assert!(refused.log().contains("older"), "{}", refused.log());
}

#[test]
fn a_manifest_whose_seal_key_the_log_calls_destroyed_is_refused_at_start() {
    let mut dta = Dta::unlocked("solo");
    let listed = dta.operator("hsm list --json").ok();
    let listed: serde_json::Value = serde_json::from_str(&listed).unwrap();
    let text = |field: &str| listed["hsms"][0][field].as_str().unwrap().to_owned();
    let hsm = text("serial");
    let key = text("key");
    dta.authority.as_mut().unwrap().kill();
    // Simulates a later manifest that neither this disk nor this HSM has seen.
    let vkey = std::fs::read_to_string(dta.path("out/authority.vkey")).unwrap();
    let (log, _) = audit::AuditLog::open(
        &dta.path("state/audit"),
        &vkey.trim().parse().unwrap(),
        audit::LogOptions::default(),
    )
    .unwrap();
    log.append_blocking(audit::AuditEvent::SealKeyDestroyed {
        hsm: hsm.clone(),
        key: key.clone(),
        reason: "superseded".to_owned(),
    })
    .unwrap();
    drop(log);
    let mut refused = dta.spawn_authority(&[]);
    assert_eq!(refused.wait_for_end(), 6, "{}", refused.log());
    let printed = refused.log();
    let printed = printed.split_whitespace().collect::<Vec<_>>().join(" ");
    let wanted = format!(
        "its manifest uses seal key {key} on HSM {hsm}, which the audit log records as destroyed"
    );
    assert!(printed.contains(&wanted), "{printed}");
    assert!(printed.contains("restore the newest state.db"), "{printed}");
    let entries = dta.audit_entries();
    assert_eq!(entries.last().unwrap()["event"], "start-refused");
}

#[test]
fn an_older_copy_of_state_db_alone_is_noticed_at_start() {
    let mut dta = Dta::unlocked("solo");
    dta.authority.as_mut().unwrap().terminate();
    std::fs::copy(dta.path("state/state.db"), dta.path("old.db")).unwrap();
    dta.start_authority();
    dta.unlock(&[1, 2]);
    let _customer = TestCustomer::register(&[&dta], "acme");
    dta.authority.as_mut().unwrap().terminate();
    for suffix in ["-wal", "-shm"] {
        let _ = std::fs::remove_file(dta.path(&format!("state/state.db{suffix}")));
    }
    std::fs::copy(dta.path("old.db"), dta.path("state/state.db")).unwrap();
    let mut refused = dta.spawn_authority(&[]);
    assert_eq!(refused.wait_for_end(), 6, "{}", refused.log());
    assert!(refused.log().contains("older"), "{}", refused.log());
}

#[test]
fn a_missing_audit_log_is_refused_and_never_made_anew() {
    let mut dta = Dta::unlocked("solo");
    dta.authority.as_mut().unwrap().terminate();
    std::fs::rename(dta.path("state/audit"), dta.path("elsewhere")).unwrap();
    let mut refused = dta.spawn_authority(&[]);
    assert_eq!(refused.wait_for_end(), 6, "{}", refused.log());
    assert!(!dta.path("state/audit/journal").exists());
}

#[test]
fn killing_the_authority_at_any_moment_loses_no_accepted_change() {
    let moments = kills::kill_delays(12, 1_000, 0..60);
    let rounds = moments.len();
    let mut dta = Dta::initialise("solo", 1, 1);
    dta.start();
    let mut accepted: Vec<String> = Vec::new();
    for (round, pause) in moments.enumerate() {
        dta.unlock(&[1]);
        let mut authority = dta.authority.take().unwrap();
        std::thread::scope(|scope| {
            let killer = scope.spawn(move || {
                std::thread::sleep(pause);
                authority.kill();
            });
            for attempt in 0.. {
                let name = format!("c{round}-{attempt}");
                let out = dta.arg(&name);
                crate::common::process::run(&format!("request new-key --out {out:?}"), &[]).ok();
                let public = format!("{out}.pub");
                if dta
                    .operator(&format!("customer add {name:?} --key {public:?}"))
                    .code
                    != 0
                {
                    break;
                }
                accepted.push(name);
            }
            killer.join().unwrap();
        });
        dta.start_authority();
    }
    dta.unlock(&[1]);
    let listed = dta.operator("customer list --json").ok();
    for name in &accepted {
        assert!(
            listed.contains(&format!("{name:?}")),
            "{name} was accepted and is gone: {listed}\n{}",
            dta.authority_log()
        );
    }
    println!("{} accepted changes over {rounds} kills", accepted.len());
    let customer = TestCustomer::register(&[&dta], "last");
    let answer = customer.client_share(&dta, &new_identity());
    assert_eq!(
        answer.status,
        200,
        "{}\n{}\n{}",
        String::from_utf8_lossy(&answer.body),
        dta.proxy_log(),
        dta.authority_log()
    );
    dta.authority.as_mut().unwrap().terminate();
    let verified = dta.audit_verify();
    assert_eq!(verified.code, 0, "{verified:?}\n{}", dta.authority_log());
}
