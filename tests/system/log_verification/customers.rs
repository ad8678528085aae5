//! What a customer's own tools notice, and what must not stop them.

use std::fs;
use std::sync::atomic::{AtomicUsize, Ordering};

use client::mpin_id::MpinId;
use client::{Client, Config, DtaSelection, KeySelection};
use serde_json::json;
use test_support::full_disk::{SmallDisk, on_a_full_disk};

use super::*;
use crate::common::customer::RequestDraft;
use crate::common::evil_proxy::{EvilProxy, ProxyBehaviour};
use crate::common::shell_commands::{before_and_after_sudo, on_a_read_only_disk, with_sudo};
use crate::common::write_private;

fn verify_against(dta: &Dta, seen: &str) -> CommandOutput {
    dta.sh(&format!(
        "dta audit verify --log state/audit --vkey out/authority.vkey --seen {seen}"
    ))
}

/// The flags that the refusal of a replaced log asks for.
fn accepting(dta: &Dta, seen: &str) -> String {
    let refusal = verify_against(dta, seen).failed(4);
    let refusal = Vec::from_iter(refusal.split_whitespace()).join(" ");
    assert_contains(&refusal, "so signed entries may be gone");
    let (_, flags) = refusal.split_once("If one does, pass ").unwrap();
    format!("{seen} {flags}")
}

#[test]
fn a_longer_fork_is_refused_before_anything_is_asked_and_its_evidence_is_kept_for_good() {
    let (mut dta, acme) = dta_with_customer();
    dta.snapshot();
    dta.unlock(&[1]);
    acme.fetch().ok();
    dta.wait_for_checkpoint();
    acme.fetch().ok();
    // The holder sees a checkpoint of the lost entries too. The one at the first unlock may be older than they are.
    dta.sh("dta lock").ok();
    dta.unlock(&[1]);
    verify_against(&dta, &acme.arg("seen")).ok();
    let history = format!("{}.seen.all", dta.key_name(1));
    dta.sh(&format!("cp {history} shown.all")).ok();
    verify_against(&dta, "shown.all").ok();
    acme.sh("cp -a seen before; mkdir fresh; cp *.toml *.key *.pem fresh")
        .ok();

    dta.fork();
    // A client of 0.4.0 knows only this file.
    let newest = acme.path(&format!("seen/dta-{}.checkpoint", dta.authority_id()));
    fs::write(
        newest,
        fs::read(dta.path("state/audit/checkpoint")).unwrap(),
    )
    .unwrap();
    let entries = dta.audit_entries().len();
    acme.sh("cd fresh; dta request log --seen-dir ../before")
        .failed(4);
    for _ in 0..2 {
        let refused = acme.fetch();
        assert_eq!(refused.stdout, "");
        assert_contains(
            refused.failed(4),
            "does not contain entries that it had signed before",
        );
        acme.sh("rm -f seen/*.checkpoint").ok();
    }
    assert_eq!(dta.audit_entries().len(), entries);
    acme.request("log").failed(4);
    acme.request("key").failed(4);
    verify_against(&dta, &acme.arg("seen")).failed(4);
    verify_against(&dta, "shown.all").failed(4);
    // The holder has accepted the new log.
    let printed = verify_against(&dta, &accepting(&dta, &history)).ok();
    assert_contains(&printed, "ACCEPTED: a new log");
    assert_contains(&printed, "this log does not contain the checkpoint of");

    let fork = fs::read_to_string(acme.evidence(&dta).join("fork")).unwrap();
    assert_contains(
        acme.request("accept-log --dta east --yes").failed(4),
        "gives no reason",
    );
    acme.request("accept-log --dta east --yes --without-reason")
        .ok();
    acme.fetch().ok();
    assert_eq!(acme.statement("").0, 0);
    let behind = acme.request(&format!("log --seen-dir {:?}", acme.arg("before")));
    assert_contains(&behind.stderr, "was not accepted there");
    behind.ok();
    acme.fetch().ok();
    assert_eq!(acme.sh("cat seen/old-logs/*/evidence-1/fork").ok(), fork);
    the_auditor_is_shown_the_accepted_fork(&dta, &acme);

    let first = accepting(&dta, &acme.arg("seen"));

    // After a recovery no pinned key has signed the saved checkpoint. That must not stop a second acceptance.
    acme.sh("sed -i '2s/$/0/' seen/*.checkpoint").ok();
    assert_contains(acme.fetch().stderr, "does not contain a checkpoint");
    acme.request("accept-log --dta east --yes --without-reason")
        .ok();
    // The auditor has accepted only the first loss.
    let printed = verify_against(&dta, &accepting(&dta, &first)).ok();
    assert_contains(printed, "FORK: the D-TA signed");
}

/// The customer has accepted one new log, after a proof of a fork.
fn the_auditor_is_shown_the_accepted_fork(dta: &Dta, acme: &TestCustomer) {
    acme.sh("cp -a seen given").ok();
    let given = acme.arg("given");
    let accepted = || {
        let output = verify_against(dta, &format!("{given} --json"));
        let mut fields: Value = output.stdout.parse().unwrap();
        assert_eq!((output.code, &fields["verified"]), (4, &json!(false)));
        fields["accepted"].take()
    };

    let named = accepting(dta, &given);
    let printed = verify_against(dta, &named).ok();
    assert_contains(&printed, &format!("replaces the one in {given}/old-logs/"));
    assert_contains(&printed, "this log does not contain the checkpoint of");
    assert_contains(&printed, "the proof is valid: ");

    let first = accepted()[0].take();
    let proof = first["forks"][0]["path"].as_str().unwrap();
    let fork: Value = fs::read_to_string(proof).unwrap().parse().unwrap();
    assert_eq!(first["forks"][0]["kept"], fork["proof"]["size"]);
    assert_eq!(first["unchecked"], json!([]));

    // The report has the proof too, even beside a checkpoint that the log does not contain.
    let report = |out: &str, more: &str| {
        let output = dta.sh(&format!(
            "dta audit report --log state/audit --vkey out/authority.vkey --seen {given} {more} \
             --from 2030-01-01 --to 2030-01-01 --out {out} --json"
        ));
        let page = fs::read_to_string(dta.path(out)).unwrap();
        assert_contains(&page, "ACCEPTED: a new log");
        assert_contains(&page, "FORK: the D-TA signed");
        assert_contains(&page, &format!("the proof is valid: {proof}"));

        let fields: Value = output.stdout.parse().unwrap();
        (output.code, fields["accepted"][0].clone())
    };
    assert_eq!(report("replaced.html", ""), (4, first.clone()));
    let flag = format!("--accept-restore {}", first["id"].as_str().unwrap());
    assert_eq!(report("verified.html", &flag), (0, first.clone()));
    let (code, unverified) = report("refused.html", "--seen shown.all");
    assert_eq!((code, &unverified["forks"]), (4, &first["forks"]));
    assert_contains(
        unverified["unchecked"].to_string(),
        "needs a log that verifies",
    );

    let show = format!("dta audit show --log state/audit --vkey out/authority.vkey --seen {given}");
    assert_contains(dta.sh(&show).failed(4), "somebody has accepted a new log");
    dta.sh(&format!("{show} {flag}")).ok();

    // An auditor who names the old log's folder asks whether the log contains it. The proof alone says no.
    acme.sh("cd given/old-logs/*; rm -f *checkpoint evidence-1/*.checkpoint")
        .ok();
    for folder in ["old-logs/*", "old-logs/*/evidence-1"] {
        let refused = verify_against(dta, &format!("{given}/{folder}")).failed(4);
        assert_contains(refused, "evidence-1/fork");
    }

    // A second old log is from an interrupted acceptance, and has only damaged files. It hides nothing, and stops nothing.
    acme.sh("cd given/old-logs; old=$(ls); cp -a $old .$old; echo damaged >.$old/evidence-1/latest.checkpoint")
        .ok();
    let folder = first["path"].as_str().unwrap();
    let second = proof.replace("old-logs/", "old-logs/.");
    let mut forged = fork.clone();
    forged["proof"]["root"] = "00".repeat(32).into();
    fs::write(second, forged.to_string()).unwrap();

    let both = accepted();
    assert_eq!(both[0]["forks"], json!([]));
    let unchecked = both[0]["unchecked"].to_string();
    assert_contains(&unchecked, "its hashes do not show a contradiction");
    assert_contains(&unchecked, "latest.checkpoint is not a valid checkpoint");
    assert_eq!(both[1]["path"], folder);
    assert_eq!(both[1]["forks"], first["forks"]);
}

#[test]
fn a_damaged_line_in_a_holders_checkpoint_file_stops_no_unlock_and_the_auditor_is_told_its_number()
{
    let (dta, _) = dta_with_customer();
    let record = format!("{}.seen", dta.key_name(1));
    // Each command, and the number of the line that it damages. After the third, that line is still valid JSON.
    for (damage, line) in [
        (r"head -c 300 /dev/zero >>$ALL", "$(wc -l <$ALL.good) + 1"),
        (r"printf '\xff\x80' >>$ALL", "$(wc -l <$ALL.good) + 1"),
        (r#"LC_ALL=C sed -i '1s|"dta/|"dt\xff/|' $ALL"#, "1"),
        (r"head -c 4 /dev/zero | dd of=$ALL conv=notrunc", "1"),
    ] {
        let sh = |script: &str| dta.sh(&format!("ALL={record}.all; {script}")).ok();
        let number = sh(&format!("cp $ALL $ALL.good; {damage}; echo -n $(({line}))"));
        sh(&format!(
            "dta lock; dta unlock --share $SHARE1 $KEY1 --seen {record}"
        ));
        let refused = verify_against(&dta, &format!("{record}.all")).failed(1);
        assert_contains(
            refused,
            &format!("line {number} of {record}.all is damaged"),
        );
        sh(&format!("sed -i {number}d $ALL"));
        verify_against(&dta, &format!("{record}.all")).ok();
    }

    dta.sh(&format!("echo '{{' >{record}.dealt")).ok();
    let refused = verify_against(&dta, &record).failed(1);
    assert_contains(refused, &format!("{record}.dealt, which is damaged"));
}

#[test]
fn a_lost_or_damaged_file_hides_no_fork_and_stops_no_request() {
    let (mut dta, acme) = dta_with_customer();
    dta.snapshot();
    dta.unlock(&[1]);
    acme.fetch().ok();
    fs::write(acme.evidence(&dta).join("latest.checkpoint"), [0xff, 0xfe]).unwrap();
    dta.wait_for_checkpoint();
    acme.fetch().ok();
    dta.fork();
    acme.sh("rm seen/*.checkpoint").ok();
    acme.fetch().failed(4);
}

#[test]
fn a_generated_key_is_watched_from_its_first_request() {
    let (dta, acme) = dta_with_customer();
    acme.request("log").ok();
    acme.request_as_attacker(&dta);
    assert_contains(acme.request("log").failed(4), "that you have not recorded");
}

#[test]
fn an_unrecorded_request_with_another_undeclared_key_fails_the_check() {
    let (dta, acme) = dta_with_customer();
    acme.sh("mkdir other; cp *.toml *.pem other; dta request new-key --out other/customer.key")
        .ok();
    acme.add_key(
        &dta,
        &acme.arg("other/customer.pub"),
        &["--role", "server-share"],
    )
    .ok();
    acme.sh("cd other; dta request server-share").ok();
    dta.wait_for_checkpoint();

    let all = "log --since 2020-01-01";
    assert_contains(acme.request(all).failed(1), "was not declared");
    acme.request(&format!("{all} --allow-undeclared")).ok();
    acme.request(&format!("{all} --seen-dir {:?}", acme.arg("other/seen")))
        .ok();

    // The next run does not read that entry again, and still fails.
    for _ in 0..2 {
        assert_contains(acme.request("log").failed(1), "may be an attacker's");
    }
    acme.request("log --acknowledge").ok();
    acme.request("log").ok();
}

#[test]
fn a_request_without_a_note_is_an_alarm_once_its_key_is_declared_and_until_it_is_explained() {
    let (dta, acme) = dta_with_customer();
    // As if another tool had generated the key.
    acme.sh("rm customer.declared").ok();
    acme.request_as_attacker(&dta);
    let keyid = acme.key.verifying_key().keyid();
    let (code, undeclared) = acme.statement("");
    assert_eq!(
        (code, &undeclared["cannot_tell"]),
        (1, &json!({ &keyid: 1 }))
    );
    assert_contains(
        acme.request("log --declare acme").failed(2),
        "is not a key id",
    );
    assert_contains(acme.request("log").failed(1), "--allow-undeclared=");
    acme.request("log --allow-undeclared=another").failed(1);
    acme.request(&format!("log --allow-undeclared={keyid}"))
        .ok();
    acme.request("log --allow-undeclared").ok();
    let declared = acme.request("log --declare");
    assert!(!declared.stderr.contains("warning"), "{declared:?}");
    declared.ok();

    // As if that had been an hour ago.
    acme.sh(&format!(
        "echo {keyid} $(date -ud '1 hour ago' +%FT%TZ) >seen/declared-keys"
    ))
    .ok();

    let lost = new_identity();
    acme.fetch().ok();
    acme.request("server-share").ok();
    acme.request(&format!("time-permit --identity {lost:?} --days 2"))
        .ok();
    acme.request(&format!("revoke --identity {lost:?}")).ok();
    acme.lift_rate_limits(&dta);
    dta.wait_for_checkpoint();
    let (code, own) = acme.statement("");
    let days = own["days"].as_object().unwrap().values();
    assert_eq!((code, &own["accounted"]), (0, &json!(3)));
    assert_eq!(
        days.map(|day| day["permits"].as_u64().unwrap())
            .sum::<u64>(),
        2
    );
    assert_contains(own["news"].to_string(), "policy-changed");

    acme.sh(
        "mkdir elsewhere; cp *.toml *.key *.pem elsewhere; cd elsewhere; dta request server-share",
    )
    .ok();
    dta.wait_for_checkpoint();
    for _ in 0..2 {
        let alarm = acme.request("log");
        assert_contains(&alarm.stdout, &format!("the server share under {keyid}"));
        assert_contains(alarm.failed(4), "revoke that key");
    }
    let seen_dir = acme.arg("elsewhere/typo");
    acme.request(&format!("log --seen-dir {seen_dir:?}"))
        .failed(2);
    let seen_dir = acme.arg("elsewhere/seen");
    acme.request(&format!("log --seen-dir {seen_dir:?}")).ok();

    acme.request_as_attacker(&dta);
    // An acknowledgement covers only what was shown.
    acme.request("log --acknowledge").failed(4);
    // An alarm outranks a lost declaration.
    let lost = "mv seen/declared-keys .; trap 'mv declared-keys seen' EXIT; dta request log";
    assert_contains(acme.sh(lost).failed(4), "is not declared");
    dta.sh("dta lock").ok();
    assert_contains(acme.request("log").failed(4), "cannot be read");
    dta.unlock(&[1]);
    acme.request("log --acknowledge").ok();
    acme.request("log").ok();
    assert_eq!(
        acme.statement("--since 2020-01-01").1["unknown"]
            .as_array()
            .unwrap()
            .len(),
        3
    );
}

#[test]
fn a_command_with_sudo_leaves_no_file_of_root() {
    let (mut dta, acme) = dta_with_customer();
    let first = with_sudo("rm -rf seen; dta request server-share; dta request log --declare")
        .expect("this test needs root");
    dta.snapshot();
    dta.unlock(&[1]);
    let command = before_and_after_sudo("dta request server-share");
    acme.sh(&format!("rm -rf seen; {command}")).ok();
    acme.sh(&first).ok();

    dta.wait_for_checkpoint();
    acme.fetch().ok();
    dta.restore_snapshot();
    dta.unlock_accepting_any_log();
    let accepted = "dta request key || test -f seen/*.refused-checkpoint
        find seen ! -user 47110 | diff /dev/null - >&2
        dta request accept-log --dta east --yes --without-reason; dta request log";
    acme.sh(&with_sudo(accepted).unwrap()).ok();

    // Root would take this for a checkpoint of a fork, and copy it into a file of the directory's owner.
    let link = acme
        .evidence(&dta)
        .join(format!("2-{}.checkpoint", "0".repeat(64)));
    write_private(&dta.path("of-root"), "only root may read this");
    std::os::unix::fs::symlink(dta.path("of-root"), link).unwrap();
    acme.sh(&with_sudo("dta request key || true").unwrap()).ok();
    acme.sh("grep -r 'only root' seen").failed(1);
}

#[test]
fn a_read_only_directory_stops_no_revocation_and_the_check_says_so() {
    let (mut dta, acme) = dta_with_customer();
    // With a declared key, the alarm about the unrecorded revocation would come first.
    acme.sh("rm customer.declared").ok();
    acme.fetch().ok();
    // A new response key cannot be saved either.
    dta.sh("dta lock").ok();
    dta.unlock(&[1]);
    dta.wait_for_checkpoint();

    let lost = new_identity();
    let run = |command: &str| acme.sh(&on_a_read_only_disk("seen", command));
    let revoked = run(&format!("dta request revoke --identity {lost}"));
    assert_contains(
        &revoked.stderr,
        "warning: a rollback of a D-TA may go unnoticed",
    );
    revoked.ok();
    assert_contains(acme.request("revocations").ok(), &lost);

    dta.wait_for_checkpoint();
    let unsaved = run("dta request log").failed(1);
    assert_contains(&unsaved, "Read-only file system");
    assert_contains(unsaved, "a directory that you can write to");

    // The copy of a lost file cannot be put back, and still shows a shorter log.
    dta.snapshot();
    dta.unlock(&[1]);
    for _ in 0..5 {
        dta.wait_for_checkpoint();
        acme.fetch().ok();
    }
    dta.restore_snapshot();
    dta.unlock_accepting_any_log();
    acme.sh("rm seen/*.checkpoint").ok();
    assert_contains(
        run("dta request server-share").failed(4),
        "the log was truncated",
    );
}

#[test]
fn a_log_is_accepted_in_the_same_second_as_an_earlier_one() {
    let (dta, acme) = dta_with_customer();
    acme.fetch().ok();

    // Whichever second the command runs in, an earlier acceptance has its name.
    let folder = format!("seen/old-logs/dta-{}.%FT%H%M%S", dta.authority_id());
    acme.sh(&format!(
        "seq -f '%g seconds' 0 900 | date -uf - +{folder} | xargs mkdir -p"
    ))
    .ok();
    acme.sh("sed -i '2s/$/0/' seen/*.checkpoint").ok();

    acme.request("accept-log --dta east --yes --without-reason")
        .ok();
    acme.fetch().ok();
}

#[test]
fn a_full_disk_silences_no_alarm() {
    let (dta, acme) = dta_with_customer();
    acme.request("log --declare").ok();
    acme.request_as_attacker(&dta);
    // Another machine has seen a later checkpoint, for which there is no room either.
    dta.wait_for_checkpoint();
    acme.sh("mkdir other; cp *.toml *.key *.pem other; cd other; dta request key")
        .ok();
    for command in ["dta request log", "dta request log --seen-dir other/seen"] {
        let alarm = acme.sh(&on_a_full_disk("seen", command)).failed(4);
        assert_contains(&alarm, "No space left");
        assert_contains(alarm, "revoke that key");
    }
    acme.request("log").failed(4);
}

#[test]
fn a_full_disk_hides_no_longer_fork() {
    let (mut dta, acme) = dta_with_customer();
    acme.request("log --declare").ok();
    dta.snapshot();
    dta.unlock(&[1]);
    dta.wait_for_checkpoint();
    // Only another machine sees the entries that get lost.
    acme.sh("mkdir other; cp *.toml *.key *.pem other; cd other; dta request key")
        .ok();
    // With `--since` the command saves no statement, so that nothing else can fail.
    let all = "dta request log --since 2020-01-01";
    let runs = [
        ("seen", format!("{all} --seen-dir other/seen")),
        ("other/seen", format!("cd other; {all}")),
    ];
    dta.sh("dta lock").ok();
    dta.unlock(&[1]);
    dta.wait_for_checkpoint();
    for (directory, command) in &runs {
        let unsaved = acme.sh(&on_a_full_disk(directory, command)).failed(1);
        assert_contains(&unsaved, "cannot save the audit checkpoint");
        assert_contains(unsaved, "free some space");
    }

    dta.fork();
    for (directory, command) in &runs {
        for command in [command, &command.replace(all, "dta request log")] {
            let refused = acme.sh(&on_a_full_disk(directory, command)).failed(4);
            assert_contains(
                &refused,
                "does not contain entries that it had signed before",
            );
            assert_contains(refused, "the proof is not saved yet");
        }
    }
    acme.request("log").ok();
}

#[test]
fn a_running_client_keeps_in_memory_what_a_full_disk_cannot_take() {
    let (mut dta, acme) = dta_with_customer();
    let disk = SmallDisk::at(&acme.path("seen"));
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let client = Client::new(Config::load(&acme.path("customer.toml")).unwrap()).unwrap();
    let identity = MpinId::new("alice").unwrap().identity();
    let fetch = || {
        let share = client.client_share(&identity, KeySelection::Only, DtaSelection::All);
        runtime.block_on(share).map(drop)
    };
    // Takes a snapshot, and then has the client see new entries while its disk is full.
    let fetch_on_a_full_disk = |dta: &mut Dta| {
        dta.snapshot();
        dta.unlock(&[1]);
        disk.fill();
        for _ in 0..10 {
            dta.wait_for_checkpoint();
            fetch().unwrap();
        }
    };
    fetch().unwrap();
    fetch_on_a_full_disk(&mut dta);
    dta.fork();
    assert!(fetch().unwrap_err().is_a_contradiction());
    let entries = dta.audit_entries().len();
    let fork = acme.evidence(&dta).join("fork");
    assert!(fetch().unwrap_err().is_a_contradiction());
    assert_eq!((dta.audit_entries().len(), fork.exists()), (entries, false));

    disk.make_room();
    assert!(fetch().unwrap_err().is_a_contradiction());
    assert!(fork.exists());
    acme.request("accept-log --dta east --yes --without-reason")
        .ok();
    fetch().unwrap();
    assert_eq!(runtime.block_on(client.prove_log("east")).unwrap(), None);

    // That acceptance excuses no later loss, not even of entries that the client has seen only in memory.
    dta.sh("rm -r old-*").ok();
    fetch_on_a_full_disk(&mut dta);
    let unsaved = runtime.block_on(client.prove_log("east")).unwrap_err();
    assert!(unsaved.is_disk_full(), "{unsaved:?}");
    dta.restore_snapshot();
    dta.unlock_accepting_any_log();
    assert!(fetch().unwrap_err().is_a_contradiction());
    disk.make_room();
    runtime.block_on(client.prove_log("east")).unwrap();
    assert_contains(acme.fetch().failed(4), "the log was truncated");
}

#[test]
fn a_page_that_cannot_be_read_silences_no_alarm_of_an_earlier_page() {
    let (mut dta, acme) = dta_with_customer();
    acme.request("log --declare").ok();
    acme.request_as_attacker(&dta);
    dta.authority = None;
    let mut entry = dta.last_event(&["client-share"]);
    dta.append_to_the_log((0..3_000).map(|number| {
        entry["nonce"] = format!("{number:022}").into();
        entry.clone()
    }));
    dta.start_authority();
    dta.unlock(&[1]);
    dta.wait_for_checkpoint();
    let proxy = EvilProxy::replacing(&mut dta);
    let pages = AtomicUsize::new(0);
    proxy.set_behaviour(ProxyBehaviour::ChangeReply(Box::new(move |reply| {
        let is_a_page = String::from_utf8_lossy(reply.body()).contains("\"nonce\"");
        if is_a_page && pages.fetch_add(1, Ordering::Relaxed) > 0 {
            *reply.status_mut() = hyper::StatusCode::BAD_GATEWAY;
        }
    })));
    let alarm = acme.request("log");
    assert_contains(&alarm.stderr, "the log of east is read only up to entry");
    assert_contains(alarm.failed(4), "revoke that key");

    proxy.set_behaviour(ProxyBehaviour::Listen);
    let (code, statement) = acme.statement("");
    let listed = statement["unknown"].as_array().unwrap().len() as u64;
    assert_eq!(
        (code, statement["unlisted"].as_u64()),
        (4, Some(3_001 - listed))
    );
}

#[test]
fn unauthenticated_callers_get_only_proofs_and_a_customer_only_its_own_entries() {
    let (dta, acme) = dta_with_customer();
    let other = TestCustomer::register(&[&dta], "other");
    acme.fetch().ok();
    other.fetch().ok();
    dta.sh("dta customer suspend acme").ok();
    dta.wait_for_checkpoint();
    let proofs = dta.ask_unsigned("/v1/log", "from=0,2,99999").json();
    assert_eq!(proofs["proofs"].as_array().unwrap().len(), 2);
    assert_eq!(
        dta.ask_unsigned("/v1/log", "from=1,2,3,4,5").problem(),
        "malformed"
    );
    assert_eq!(
        dta.ask_unsigned("/v1/log/entries", "from=0").problem(),
        "unsigned"
    );

    let before = dta.audit_entries();
    let page = acme
        .send(&dta, &RequestDraft::get(&dta, "/v1/log/entries", "from=0"))
        .json();
    let own = Vec::from_iter(before.iter().filter(|entry| entry["customer"] == "acme"));
    assert_eq!((page["entries"].clone(), own.len()), (json!(own), 5));
    let is_a_count = |entry: &Value| entry["event"] == "refusal-counts";
    assert!(dta.audit_entries()[before.len()..].iter().all(is_a_count));
}

#[test]
fn old_notes_stay_until_a_d_ta_has_confirmed_the_clock() {
    let (dta, acme) = dta_with_customer();
    acme.fetch().ok();
    dta.wait_for_checkpoint();
    acme.sh("touch seen/notes/dta-old.1").ok();

    let closed = crate::common::process::free_port();
    acme.sh(&format!(
        "sed -i.right -E '/^url/s|:[0-9]+|:{closed}|' customer.toml"
    ))
    .ok();
    assert_eq!(acme.statement("").0, 1);
    acme.sh("test -e seen/notes/dta-old.1 && mv customer.toml.right customer.toml")
        .ok();

    assert_eq!(acme.statement("").0, 0);
    acme.sh("test ! -e seen/notes/dta-old.1").ok();
}

#[test]
fn no_request_waits_for_a_proof_or_a_note_that_cannot_be_had() {
    let (dta, acme) = dta_with_customer();
    acme.fetch().ok();
    dta.wait_for_checkpoint();
    acme.fetch().ok();
    dta.wait_for_checkpoint();
    dta.sh("cp -a state/audit/tile whole; for tile in state/audit/tile/0/*/*; do head -c 32 /dev/zero | dd of=$tile conv=notrunc; done").ok();
    let (code, statement) = acme.statement("");
    assert_eq!((code, statement), (1, Value::Null));
    assert!(!acme.request("key").ok().contains("WARNING"));
    let unproved = acme.evidence(&dta).join("unproved").display().to_string();
    acme.sh(&format!(
        "test -e {unproved}; touch -d '2 hours ago' {unproved}"
    ))
    .ok();
    assert_contains(acme.request("key").ok(), "WARNING");

    acme.sh("mv seen/notes notes; touch seen/notes").ok();
    let revoked = acme.request(&format!("revoke --identity {:?}", new_identity()));
    assert_contains(&revoked.stderr, "this request was not recorded");
    revoked.ok();
    acme.sh("rm seen/notes; mv notes seen").ok();
    // The writer has derived a wider tile since.
    dta.wait_for_checkpoint();
    let (code, statement) = acme.statement("");
    // Only the unrecorded revocation is left to explain.
    assert_eq!((code, &statement["unproved"]), (4, &Value::Null));
    assert_eq!(statement["unknown"].as_array().unwrap().len(), 1);
    assert!(!acme.evidence(&dta).join("unproved").exists());
}

#[test]
fn an_archived_shard_is_a_gap_in_the_statement_and_none_in_the_proofs() {
    let (mut dta, acme) = dta_with_customer();
    acme.request("log --declare").ok();
    acme.request_as_attacker(&dta);
    dta.close_a_shard();
    dta.archive();
    acme.fetch().ok();
    dta.wait_for_checkpoint();
    let (code, statement) = acme.statement("");
    assert_eq!(
        (code, &statement["accounted"], &statement["unproved"]),
        (0, &json!(1), &Value::Null)
    );
    assert_eq!(statement["gaps"][0][1], 4_864);
}
