//! Interrupts an unlock at any moment by a kill, a full disk or a lost HSM. Afterwards the authority is sealed and its
//! holders can unlock it. Also checks that every documented exit code occurs.
//!
//! With `DTA_TEST_LONG`: 1,000 kills, and a full disk at every write. Otherwise 10 kills and about 12 writes.

use std::os::unix::net::UnixStream;
use std::process::Command;
use std::time::{Duration, Instant};

use test_support::full_disk::FullDisk;
use test_support::kills::KillSchedule;
use test_support::shims::compile;

use crate::common::process::{ServerProcess, dta as dta_binary, run};
use crate::common::secret_search::{SecretSearch, files_of};
use crate::common::{Dta, write_private};
use crate::storage::secret_leaks::share_value;

fn is_long() -> bool {
    std::env::var_os("DTA_TEST_LONG").is_some()
}

#[test]
fn killed_at_any_moment_of_an_unlock_it_is_sealed_and_its_holders_open_it() {
    let mut dta = Dta::initialise("solo", 2, 2);
    dta.hsm.start_with(dta_binary()).unwrap();
    dta.start_authority();
    let whole = Instant::now();
    dta.unlock(&[1, 2]);
    let at_most = whole.elapsed();
    dta.authority.take();
    let shares = SecretSearch::new(&[1, 2].map(|number| share_value(&dta, number)));
    let mut kills = KillSchedule::within(at_most);
    let mut round = 0;
    while let Some(pause) = kills.next() {
        dta.start_authority();
        let status = dta.status();
        assert_eq!(status["state"], "sealed", "round {round}: {status}");
        assert_eq!(
            status["accepted"],
            serde_json::json!([]),
            "round {round}: {status}"
        );
        if round % 10 == 9 {
            // After nine kills, the state still opens with the founding shares.
            dta.unlock(&[2, 1]);
            dta.operator("lock").ok();
        }
        let mut authority = dta.authority.take().unwrap();
        std::thread::scope(|scope| {
            let killer = scope.spawn(move || {
                std::thread::sleep(pause);
                authority.kill();
            });
            let entered = [1, 2].map(|number| dta.enter_share(number, &dta.share(number)).code);
            kills.record_outcome(entered == [0, 0]);
            killer.join().unwrap();
        });
        let verified = dta.audit_verify();
        assert_eq!(verified.code, 0, "round {round}: {verified:?}");
        shares.assert_in_none(&files_of(&dta));
        round += 1;
    }
    dta.start_authority();
    dta.unlock(&[2, 1]);
    dta.authority.as_mut().unwrap().terminate();
    dta.audit_verify().ok();
}

/// Starts the authority on this disk. `None` if it never started listening.
fn start_on(disk: &FullDisk, dta: &Dta) -> Option<ServerProcess> {
    let _ = std::fs::remove_file(dta.path("operator.sock"));
    let mut authority = dta.spawn_authority(&disk.environment(&dta.arg("state")));
    let begun = Instant::now();
    while UnixStream::connect(dta.path("operator.sock")).is_err() {
        if authority.has_ended() {
            return None;
        }
        assert!(
            begun.elapsed() < Duration::from_secs(30),
            "{}",
            authority.log()
        );
        std::thread::sleep(Duration::from_millis(10));
    }
    Some(authority)
}

#[test]
fn a_disk_that_is_full_at_any_write_of_an_unlock_opens_nothing_and_loses_nothing() {
    let mut dta = Dta::initialise("solo", 2, 2);
    dta.hsm.start_with(dta_binary()).unwrap();
    let unlock = |dta: &Dta| [1, 2].map(|number| dta.enter_share(number, &dta.share(number)));
    let disk = FullDisk::new();
    dta.authority = start_on(&disk, &dta);
    assert!(unlock(&dta).iter().all(|printed| printed.code == 0));
    let writes = disk.writes();
    assert!(writes > 3, "{writes} writes were seen");
    dta.authority.take();
    let step = if is_long() { 1 } else { writes.div_ceil(12) };
    println!("{writes} writes, every {step}. fails");
    let mut blocked = 0;
    for at in (1..=writes).step_by(step) {
        disk.fill_at(at);
        dta.authority = start_on(&disk, &dta);
        if dta.authority.is_some() {
            let printed = unlock(&dta);
            let code = dta.operator("status").code;
            let refused = printed.iter().find(|printed| printed.code != 0);
            if let Some(refused) = refused {
                assert!(
                    [1, 3, 4, 7].contains(&refused.code) && refused.stderr.contains("error: "),
                    "write {at}: {refused:?}"
                );
            }
            // A blocked log is reported, and nothing is issued.
            blocked += u32::from(code == 7);
            assert!(
                code == 7 || refused.is_none(),
                "write {at}: {code}, {printed:?}"
            );
        }
        dta.authority.take();
        let _ = std::fs::remove_file(dta.path("operator.sock"));
        dta.start_authority();
        assert_eq!(dta.status()["state"], "sealed", "write {at}");
        dta.unlock(&[1, 2]);
        dta.authority.as_mut().unwrap().terminate();
        dta.audit_verify().ok();
    }
    assert!(blocked > 0, "no write of the log was ever refused");
}

#[test]
fn a_change_whose_entry_a_slow_disk_takes_late_is_logged_once_and_served() {
    let mut dta = Dta::initialise("solo", 2, 2);
    dta.hsm.start_with(dta_binary()).unwrap();
    let disk = |says: &str| std::fs::write(dta.path("disk"), says).unwrap();
    disk("-");
    let shim = compile("crates/audit/tests/faults/shim.c", &[]);
    let mut authority = dta.spawn_authority(&[
        ("LD_PRELOAD", &shim.display().to_string()),
        ("DTA_FAULT", &dta.arg("disk")),
    ]);
    authority.wait_until("listening", || {
        UnixStream::connect(dta.path("operator.sock")).is_ok()
    });
    dta.unlock(&[1, 2]);
    for name in ["acme", "other"] {
        let key = dta.arg(&format!("{name}.key"));
        let public = dta.arg(&format!("{name}.pub"));
        run(&format!("request new-key --out {key:?}"), &[]).ok();
        dta.operator(&format!("customer add {name:?} --key {public:?}"))
            .ok();
    }
    disk("h");
    let printed = dta.operator("customer suspend acme");
    assert_eq!(printed.code, 7, "{printed:?}");
    assert!(
        printed.stderr.contains("the change was made"),
        "{printed:?}"
    );
    disk("-");
    dta.operator("customer suspend other").ok();
    let shown = dta.operator("customer show acme").ok();
    assert!(shown.contains("suspended"), "{shown}");
    authority.terminate();
    let log = dta.path("state/audit");
    let mut suspended = Vec::new();
    auditor::show(&log, &auditor::EntryFilter::default(), |entry| {
        if entry.event == Some(audit::EventName::CustomerSuspended) {
            suspended.push(entry.fields()["customer"].clone());
        }
        std::ops::ControlFlow::Continue(())
    })
    .unwrap();
    assert_eq!(suspended, ["acme", "other"]);
}

#[test]
fn the_hsm_lost_after_any_share_leaves_it_sealed_and_the_shares_are_kept() {
    let mut dta = Dta::initialise("solo", 3, 3);
    dta.start();
    for lost_after in 0..3_u8 {
        for number in 1..=lost_after {
            dta.enter_share(number, &dta.share(number)).ok();
        }
        dta.hsm.kill();
        for number in lost_after + 1..=3 {
            let printed = dta.enter_share(number, &dta.share(number));
            // Once the session is open, only the last share needs the HSM.
            assert!(
                printed.code == 0 || printed.code == 5,
                "{lost_after}: {printed:?}"
            );
            assert!(number < 3 || printed.code == 5, "{lost_after}: {printed:?}");
        }
        let status = dta.status();
        assert_ne!(status["state"], "unlocked", "{lost_after}");
        assert_eq!(status["hsm"], "unavailable", "{lost_after}");
        let kept = status["accepted"].as_array().unwrap().len();
        assert!(kept >= usize::from(lost_after), "{lost_after}: {status}");
        dta.hsm.start_with(dta_binary()).unwrap();
        for number in 1..=3 {
            // Shares already accepted count as duplicates, and the last share completes the open session.
            let _ = dta.enter_share(number, &dta.share(number));
        }
        assert_eq!(
            dta.status()["state"],
            "unlocked",
            "{lost_after}: {}",
            dta.status()
        );
        dta.operator("lock").ok();
    }
}

#[test]
fn a_tool_whose_reader_has_gone_ends_without_a_word() {
    let (reader, writer) = std::io::pipe().unwrap();
    drop(reader);
    let words = ["ceremony", "words", &"5e".repeat(32)];
    let mut command = Command::new(dta_binary());
    let output = command.args(words).stdout(writer).output().unwrap();
    assert_eq!(output.status.code(), Some(1), "{output:?}");
    assert_eq!(String::from_utf8_lossy(&output.stderr), "");
}

#[test]
fn a_tool_whose_output_fills_the_disk_says_so() {
    let dta = Dta::initialise("full", 1, 1);
    let verify = format!(
        "ceremony verify --transcript {:?} --manifest {:?} --plan plan.toml",
        dta.ceremony_file("transcript.json"),
        dta.ceremony_file("manifest.json")
    );
    let words = format!("ceremony words {}", "5e".repeat(32));
    for line in [words.as_str(), &verify, "--version", "ceremony --help"] {
        let full = std::fs::File::options().write(true).open("/dev/full");
        let output = dta.command(line).stdout(full.unwrap()).output().unwrap();
        assert_eq!(output.status.code(), Some(1), "{line}: {output:?}");
        let printed = String::from_utf8_lossy(&output.stderr);
        let expected = "error: cannot write to standard output: No space left on device";
        assert!(printed.contains(expected), "{printed}");
    }
}

#[test]
fn every_documented_exit_code_occurs() {
    let mut dta = Dta::before_the_ceremony("codes", 1, 1);
    let plan = dta.arg("plan.toml");
    let code = |arguments: &str| dta.dta(arguments).code;
    assert_eq!(code(&format!("ceremony check {plan:?}")), 0);
    assert_eq!(code("status --socket /nonexistent"), 1, "failed");
    assert_eq!(code("status --no-such-flag"), 2, "usage");
    assert_eq!(
        code("holder new zoe --non-interactive"),
        2,
        "a missing answer"
    );
    write_private(&dta.path("bad.toml"), "plan = 1\n");
    assert_eq!(
        code(&format!("ceremony check {:?}", dta.arg("bad.toml"))),
        4,
        "refused"
    );
    let pin = std::fs::read_to_string(dta.hsm.pin_file()).unwrap();
    write_private(&dta.hsm.pin_file(), "000000");
    assert_eq!(dta.run_ceremony().code, 5, "HSM");
    write_private(&dta.hsm.pin_file(), &pin);
    dta.run_ceremony().ok();
    assert_eq!(dta.run_ceremony().code, 6, "already exists");
    dta.hsm.start_with(dta_binary()).unwrap();
    dta.start_authority();
    assert_eq!(dta.operator("status").code, 3, "sealed");
    dta.authority.take();
    let disk = FullDisk::new();
    dta.authority = start_on(&disk, &dta);
    assert_eq!(dta.operator("status").code, 3, "sealed");
    disk.fill_at(1);
    let _ = dta.enter_share(1, &dta.share(1));
    assert_eq!(dta.operator("status").code, 7, "audit blocked");
    let help = run("--help", &[]).ok().replace("\n", " ");
    for word in [
        "0 done",
        "1 failed",
        "2 usage",
        "3 sealed",
        "4 refused",
        "5 HSM",
        "6 conflict, exists already or waits for people",
        "7 audit blocked",
    ] {
        assert!(help.contains(word), "{word}: {help}");
    }
}
