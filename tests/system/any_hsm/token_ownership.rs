//! Two machines reach one token. Only its owner changes anything on it.

use std::fs;

use cli_support::confirmation::Question;
use rustix::process::Signal;
use serde_json::Value;

use super::end_to_end::issue_share;
use super::losses::shell;
use super::rig::{HOLDERS, HsmRig, INIT, assert_output, on_each_kind_of_token};
use crate::common::consent::assert_unanswered;
use crate::common::customer::{TestCustomer, new_identity};
use crate::common::process::{CommandOutput, ServerProcess, dta};
use crate::common::pty::{Pty, PtyOptions};
use crate::reshares::reshare_two_hsms::started_hsm;

const TAKEN: [&str; 3] = [
    "another machine has claimed the HSM",
    "Do not restart or lock",
    "dta hsm reclaim",
];

/// A second machine in the folder `copy`, which is a clone of the first one or is restored from its backup.
struct SecondMachine {
    authority: ServerProcess,
}

impl SecondMachine {
    /// `log` is the flag that says what has become of the audit log.
    fn start(rig: &HsmRig, log: &str) -> Self {
        fs::create_dir_all(rig.dta.path("copy/anchor")).unwrap();
        rig.run(&["backup --out copy/backup"]).ok();
        // The tiles are still being written, and a restore makes them anew.
        fs::create_dir(rig.dta.path("copy/audit")).unwrap();
        for file in ["audit/checkpoint", "audit/journal"] {
            fs::copy(
                rig.dta.path("state").join(file),
                rig.dta.path("copy").join(file),
            )
            .unwrap();
        }

        rig.run(&["ceremony restore --backup copy/backup --state-dir copy/state --hsm-config hsm/hsm.toml", log]).ok();

        Self::boot(rig)
    }

    /// Starts an authority on the disks in `copy`.
    fn boot(rig: &HsmRig) -> Self {
        let mut config = rig.read("authority.toml");
        for name in ["state", "anchor", "operator.sock", "proxy.sock"] {
            config = config.replace(&format!("/{name}\""), &format!("/copy/{name}\""));
        }
        rig.write("copy/authority.toml", &config);

        let mut authority = Self::spawn(rig);
        authority.wait_until("listening", || rig.dta.path("copy/operator.sock").exists());
        Self { authority }
    }

    fn spawn(rig: &HsmRig) -> ServerProcess {
        ServerProcess::start(
            rig.command(dta(), "authority --config copy/authority.toml"),
            &rig.dta.path("copy/log"),
        )
    }

    fn run(&self, rig: &HsmRig, line: &str) -> CommandOutput {
        rig.run(&[line, "--socket copy/operator.sock"])
    }

    fn unlock(&self, rig: &HsmRig) {
        forget_histories(rig);
        let [first, second] = [1, 2].map(|number| self.run(rig, &unlock_by(rig, number)));
        assert_output(
            &first,
            0,
            &[
                "was restored from its backup",
                "warning: This restored machine will claim the HSM.",
            ],
        );
        assert_output(&second, 0, &["was restored from its backup", "unlocked"]);
    }
}

fn terminal(rig: &HsmRig, line: &str) -> Pty {
    let place = PtyOptions {
        directory: &rig.dta.path("."),
        environment: &[],
        term: "dumb",
    };
    Pty::start(place, line)
}

fn unlock_by(rig: &HsmRig, number: u8) -> String {
    let share = rig.share("out", &format!("holder-{number}"));
    format!(
        "unlock --yes {share} --holder-key holders/any-holder-{number}.holder --passphrase-file passphrase"
    )
}

/// Holders who have answered one machine refuse the other, until they move these files aside.
fn forget_histories(rig: &HsmRig) {
    for file in fs::read_dir(rig.dta.path("holders")).unwrap().flatten() {
        if file.file_name().to_string_lossy().contains(".seen") {
            fs::remove_file(file.path()).unwrap();
        }
    }
}

pub(super) fn reshare(rig: &HsmRig, out: &str) -> String {
    let shares = [rig.share("out", "holder-1"), rig.share("out", "holder-2")].join(" ");
    format!("ceremony reshare plan.toml --out {out} {shares} {HOLDERS}")
}

/// The labels of the token's keys, and the values of its anchor, its checkpoint and its note.
fn contents(rig: &HsmRig) -> Vec<String> {
    let client = rig.client();
    let backup: Value =
        serde_json::from_str(&rig.run(&["backup inspect first.backup --json"]).ok()).unwrap();
    let id = &backup["authority_id"].as_str().unwrap()[..16];

    let mut all = rig.keys();
    for kind in ["anchor", "log", "reshare"] {
        let value = client.get_data(&format!("dta-{kind}-{id}"));
        all.extend(value.map(|bytes| String::from_utf8(bytes).unwrap()));
    }
    all
}

/// An unlocked D-TA with a customer and the plan of a reshare. Also returns a share that it has issued.
pub(super) fn production_dta(quirks: &str) -> (HsmRig, TestCustomer, String) {
    let mut rig = HsmRig::unlocked(quirks);
    rig.dta.start_proxy();
    let customer = TestCustomer::register(&[&rig.dta], "shop");
    let share = issue_share(&rig, &customer);
    rig.plan("--succeeds out/manifest.json");
    rig.run(&["backup --out first.backup"]).ok();

    // A lock stores the checkpoint, so no write of this machine is still to come.
    rig.run(&["lock"]).ok();
    rig.unlock("out");
    (rig, customer, share)
}

/// Tries each change of the keys on a token. `run` asks a machine that must refuse them all.
fn try_every_change(rig: &HsmRig, run: impl Fn(&str) -> CommandOutput, refusals: &[&str]) {
    let spare = started_hsm();
    let socket = format!("--hsm-socket {}", spare.socket().display());
    let serial = rig.client().token_info().unwrap().serial;
    rig.write("add.toml", &run(&format!("hsm plan --add {socket}")).ok());
    let removal = rig.read("add.toml").replace("\"add\"", "\"remove\"");
    rig.write(
        "remove.toml",
        &removal.replace(&spare.client().token_info().unwrap().serial, &serial),
    );

    for change in [
        "ceremony reshare plan.toml --open",
        &format!("hsm add add.toml --open {socket}"),
        "hsm remove remove.toml --open",
        "hsm remove --finish",
    ] {
        let output = run(change);
        let printed = Vec::from_iter(output.stderr.split_whitespace()).join(" ");
        assert!(
            output.code != 0 && refusals.iter().any(|it| printed.contains(it)),
            "{change}: {output:?}"
        );
    }
    assert!(spare.client().list_keys("dta-").unwrap().is_empty());
}

on_each_kind_of_token!(a_sealed_practice_copy_changes_nothing);
fn a_sealed_practice_copy_changes_nothing(quirks: &str) {
    let (mut rig, customer, share) = production_dta(quirks);
    // The copy would take this reshare's key for a leftover.
    rig.run(&["ceremony reshare plan.toml --open"]).ok();
    let before = contents(&rig);

    let mut copy = SecondMachine::start(&rig, "--log-is-lost");
    try_every_change(&rig, |line| copy.run(&rig, line), &["sealed"]);
    assert_output(&copy.run(&rig, "status"), 3, &["an unlock claims the HSM"]);
    assert_output(&copy.run(&rig, "hsm reclaim --yes"), 3, &["sealed"]);

    let mut terminal = terminal(&rig, "unlock --socket copy/operator.sock");
    terminal.answer(
        "Are this D-TA's other machines permanently shut down?",
        "no",
    );
    assert_output(&terminal.end(), 4, &["the HSM is unchanged"]);

    copy.run(&rig, "session open --yes").ok();
    copy.run(&rig, "lock").ok();
    assert_eq!(copy.authority.terminate(), 0);
    assert_output(
        &rig.run(&["hsm reclaim --yes --config copy/authority.toml"]),
        6,
        &["before its first unlock"],
    );
    assert_eq!(contents(&rig), before);

    rig.run(&[&reshare(&rig, "next")]).ok();
    rig.dta.authority.take().unwrap().kill();
    rig.dta.start_authority();
    rig.unlock("next");
    assert_eq!(issue_share(&rig, &customer), share);
}

on_each_kind_of_token!(a_clone_that_only_boots_changes_nothing);
fn a_clone_that_only_boots_changes_nothing(quirks: &str) {
    let (mut rig, customer, share) = production_dta(quirks);
    rig.run(&["ceremony reshare plan.toml --open"]).ok();
    let authority = rig.dta.authority.as_ref().unwrap();
    authority.signal(Signal::STOP);
    shell(&rig, "mkdir copy; cp -a state anchor copy");
    authority.signal(Signal::CONT);
    let before = contents(&rig);

    let mut clone = SecondMachine::boot(&rig);
    try_every_change(&rig, |line| clone.run(&rig, line), &["sealed"]);
    clone.run(&rig, "session open").ok();
    clone.run(&rig, "lock").ok();
    assert_eq!(clone.authority.terminate(), 0);
    assert_eq!(contents(&rig), before);

    rig.run(&[&reshare(&rig, "next")]).ok();
    rig.restart("next");
    assert_eq!(issue_share(&rig, &customer), share);
}

#[test]
fn a_replaced_machine_issues_and_changes_nothing_until_root_reclaims_the_token() {
    for (quirks, log) in [("", "--log-is-lost"), ("zero-serial", "--audit copy/audit")] {
        let (mut rig, customer, share) = production_dta(quirks);
        let mut copy = SecondMachine::start(&rig, log);
        rig.run(&["ceremony reshare plan.toml --open"]).ok();
        copy.unlock(&rig);
        assert_eq!(copy.authority.terminate(), 0);
        let before = contents(&rig);

        assert_output(&rig.run(&["status"]), 5, &TAKEN);
        assert_eq!(customer.client_share(&rig.dta, &new_identity()).status, 503);
        assert_output(
            &rig.run(&["ceremony reshare --commit --out never"]),
            6,
            &TAKEN,
        );
        rig.run(&["ceremony reshare --abort"]).ok();
        try_every_change(&rig, |line| rig.run(&[line]), &TAKEN[..1]);
        for command in [
            "customer suspend shop",
            "customer resume shop",
            "lock --yes",
        ] {
            rig.run(&[command]).ok();
        }
        rig.stop_authority();
        assert_eq!(rig.dta.spawn_authority(&[]).wait_for_end(), 6);
        assert_output(
            &rig.run(&["hsm reclaim --config authority.toml"]),
            2,
            &["--yes"],
        );
        assert_eq!(contents(&rig), before);

        rig.run(&["hsm reclaim --yes --config authority.toml"]).ok();
        forget_histories(&rig);
        rig.dta.start_authority();
        rig.unlock("out");
        assert_eq!(issue_share(&rig, &customer), share);

        // The mark against the copy outlasts this machine's later checkpoints.
        rig.stop_authority();
        assert_eq!(SecondMachine::spawn(&rig).wait_for_end(), 6);
        rig.dta.audit_verify().ok();
        assert!(
            rig.dta
                .audit_entries()
                .iter()
                .any(|entry| entry["event"] == "hsm-reclaimed")
        );
    }
}

#[test]
fn a_reclaim_resumes_issuing_without_an_unlock() {
    let (rig, customer, share) = production_dta("");
    let mut copy = SecondMachine::start(&rig, "--log-is-lost");
    copy.unlock(&rig);
    assert_eq!(copy.authority.terminate(), 0);

    let status = rig.dta.status();
    assert_eq!(
        [&status["state"], &status["reason"]],
        ["unlocked", "hsm-taken"]
    );
    let revocation = serde_json::json!({ "identity": new_identity() });
    let revocation = customer.draft(&rig.dta, "/v1/revocations", &revocation);
    assert_eq!(customer.send(&rig.dta, &revocation).status, 200);

    rig.run(&["hsm reclaim --yes"]).ok();
    rig.dta.wait_for_the_proxy();
    assert_eq!(issue_share(&rig, &customer), share);
}

on_each_kind_of_token!(a_reshare_on_a_copy_is_survived_by_a_reclaim_and_a_reshare);
fn a_reshare_on_a_copy_is_survived_by_a_reclaim_and_a_reshare(quirks: &str) {
    let (mut rig, customer, share) = production_dta(quirks);
    let mut copy = SecondMachine::start(&rig, "--log-is-lost");
    copy.unlock(&rig);
    copy.run(&rig, &reshare(&rig, "practised")).ok();
    assert_eq!(copy.authority.terminate(), 0);
    let of_the_copy = rig.keys();
    forget_histories(&rig);

    assert_output(&rig.run(&["status"]), 5, &TAKEN);
    assert_unanswered(&rig.run(&["lock"]), Question::LockForGood);
    let mut terminal = terminal(&rig, "lock --socket operator.sock");
    terminal.answer("Lock it anyway?", "no");
    assert_output(&terminal.end(), 4, &["only usable copy of the secrets"]);
    assert_output(&rig.run(&[&reshare(&rig, "never")]), 6, &TAKEN);
    assert_output(&rig.run(&["hsm reclaim --yes"]), 0, &["Reshare now"]);
    assert_output(
        &rig.run(&["status"]),
        5,
        &["Do not restart or lock the authority. Reshare now"],
    );
    assert_output(
        &rig.run(&["backup --out doomed.backup"]),
        0,
        &["this backup may not restore", "Reshare now"],
    );

    rig.run(&["ceremony reshare plan.toml --open"]).ok();
    rig.run(&["ceremony reshare --abort"]).ok();
    assert_eq!(rig.keys(), of_the_copy);
    rig.run(&[&reshare(&rig, "next")]).ok();
    assert!(of_the_copy.iter().all(|key| rig.keys().contains(key)));

    rig.restart("next");
    assert_eq!(issue_share(&rig, &customer), share);
}

#[test]
fn a_stopped_machine_whose_seal_key_is_gone_does_not_take_the_token_from_the_one_that_works() {
    let (mut rig, ..) = production_dta("");
    let copy = SecondMachine::start(&rig, "--log-is-lost");
    rig.stop_authority();
    copy.unlock(&rig);
    copy.run(&rig, &reshare(&rig, "moved")).ok();

    assert_output(
        &rig.run(&["hsm reclaim --yes --config authority.toml"]),
        5,
        &["the HSM cannot decrypt this machine's state"],
    );
    copy.run(&rig, "status").ok();
}

#[test]
fn a_machine_leaves_its_second_hsm_alone_while_another_serves_from_that_one() {
    let mut rig = HsmRig::unlocked("");
    let second = started_hsm();
    let socket = format!("--hsm-socket {}", second.socket().display());
    rig.write("add.toml", &rig.run(&["hsm plan --add", &socket]).ok());
    rig.run(&["hsm add add.toml --out added", &socket, HOLDERS])
        .ok();

    rig.dta.use_hsm(&second.socket());
    let copy = SecondMachine::start(&rig, "--log-is-lost");
    rig.dta.use_hsm(&rig.dta.hsm.socket());
    copy.unlock(&rig);
    forget_histories(&rig);

    // This process began before that HSM was added.
    let serial = second.client().token_info().unwrap().serial;
    rig.write(
        "remove.toml",
        &rig.run(&["hsm plan --remove", &serial]).ok(),
    );
    assert_output(
        &rig.run(&["hsm remove remove.toml --open", &socket]),
        6,
        &TAKEN,
    );

    // Without its socket it can be removed. The next process no longer has its node.
    rig.run(&["hsm remove remove.toml --out removed", HOLDERS]);
    assert_eq!(rig.dta.hsms().len(), 1);
    rig.restart("out");
    assert_ne!(rig.run(&["hsm remove --finish", &socket]).code, 0);
    copy.run(&rig, "status").ok();
}

#[test]
fn a_token_that_is_taken_during_a_session_unlocks_nothing() {
    let (rig, ..) = production_dta("");
    let copy = SecondMachine::start(&rig, "--log-is-lost");
    rig.run(&["lock"]).ok();
    rig.run(&[&unlock_by(&rig, 1)]).ok();
    copy.unlock(&rig);

    forget_histories(&rig);
    assert_output(
        &rig.run(&[&unlock_by(&rig, 2)]),
        6,
        &["still sealed", "may have been replaced"],
    );
}

#[test]
fn a_repeated_recovery_says_that_it_takes_the_token() {
    let mut rig = HsmRig::softhsm();
    let dora = "--holder-key dora.holder --passphrase-file passphrase";
    rig.plan("--domain-m 1 --domain-pub dora.holder.pub");
    rig.run(&[INIT, HOLDERS, dora]).ok();
    rig.serve();
    rig.dta.start_authority();
    rig.unlock("out");
    rig.run(&["backup --out first.backup"]).ok();

    let spare = HsmRig::softhsm();
    fs::remove_file(rig.dta.path("hsm")).unwrap();
    std::os::unix::fs::symlink(spare.dta.hsm.directory(), rig.dta.path("hsm")).unwrap();
    rig.plan("--succeeds out/manifest.json");
    let recover = |name: &str| {
        let line = "ceremony recover plan.toml --backup first.backup --hsm-config hsm/hsm.toml --without-pins";
        format!("{line} --state-dir {name} --out {name}-papers")
    };
    let script = |name| rig.run(&[&recover(name), &rig.share("out", "-dora-"), dora, HOLDERS]);

    let first = script("one");
    assert!(
        first.code == 0 && !first.stderr.contains("earlier recovery"),
        "{first:?}"
    );

    let mut terminal = terminal(&rig, &recover("two"));
    terminal.answer(
        "Are this D-TA's other machines permanently shut down?",
        "no",
    );
    assert_output(&terminal.end(), 4, &["you answered no"]);
    assert_unanswered(&script("two"), Question::TakeOverHsm);
    let agreed = rig.run(&[
        &recover("two"),
        &rig.share("out", "-dora-"),
        dora,
        HOLDERS,
        "--yes",
    ]);
    assert_output(&agreed, 0, &["warning: An earlier recovery"]);
}
