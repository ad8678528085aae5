//! Reading the log as an auditor: filtering, following, exporting, and searching for an identity.

use std::io::{BufRead, BufReader, Write};
use std::os::unix::net::UnixStream;
use std::process::{Command, Stdio};

use serde_json::Value;

use crate::api::bad_requests::day;
use crate::common::customer::{TestCustomer, new_identity};
use crate::common::process::{CommandOutput, dta as dta_binary};
use crate::common::{Dta, write_private};

/// A stopped D-TA that has issued and refused some requests.
fn with_a_past(name: &str) -> (Dta, TestCustomer, String) {
    let mut dta = Dta::unlocked(name);
    let customer = TestCustomer::register(&[&dta], "acme");
    let identity = new_identity();
    assert_eq!(customer.client_share(&dta, &identity).status, 200);
    dta.operator("customer suspend acme").ok();
    assert_eq!(customer.client_share(&dta, &new_identity()).status, 403);
    dta.authority.as_mut().unwrap().terminate();
    (dta, customer, identity)
}

fn show(dta: &Dta, what: &str) -> Vec<Value> {
    let log = dta.arg("state/audit");
    let all = format!("audit show --log {log:?} --json {what}");
    let shown = dta.dta(&all).ok();
    let parse = |line| serde_json::from_str(line).unwrap();
    shown.lines().map(parse).collect()
}

fn export(dta: &Dta, out: &str, what: &str) -> CommandOutput {
    let log = dta.arg("state/audit");
    let vkey = dta.arg("out/authority.vkey");
    let out = dta.arg(out);
    dta.dta(&format!(
        "audit export --log {log:?} --vkey {vkey:?} --out {out:?} {what}"
    ))
}

#[test]
fn entries_are_shown_by_time_customer_event_outcome_and_holder() {
    let (dta, _, _) = with_a_past("shown");
    let all = show(&dta, "");
    let names = |entries: &[Value]| {
        let name = |entry: &Value| entry["event"].as_str().unwrap().to_owned();
        entries.iter().map(name).collect::<Vec<_>>()
    };
    let refused = show(&dta, "--outcome refused --customer acme");
    assert_eq!(names(&refused), ["refused"]);
    assert_eq!(refused[0]["problem"], "suspended");
    let holder = dta.holder(1);
    let mut by_holder = names(&show(&dta, &format!("--holder {holder:?}")));
    by_holder.dedup();
    assert_eq!(by_holder, ["ceremony-init", "unlock-share", "unlocked"]);
    let two = show(&dta, "--event start --event stop");
    assert_eq!(names(&two), ["start", "stop"]);

    let time = refused[0]["time"].as_str().unwrap();
    let before = show(&dta, &format!("--until {time:?}"));
    let after = show(&dta, &format!("--since {time:?}"));
    assert_eq!(before.len() + after.len(), all.len());
    assert_eq!(after[0]["index"], refused[0]["index"]);
    assert!(show(&dta, "--until 2020-01-01").is_empty());
    assert_eq!(
        show(&dta, &format!("--until {:?} --event start", &time[..10])).len(),
        1
    );

    let log = dta.arg("state/audit");
    let printed = dta
        .dta(&format!("audit show --log {log:?} --event nap"))
        .failed(2);
    assert!(
        printed.contains("invalid value 'nap' for '--event"),
        "{printed}"
    );
    let printed = dta
        .dta(&format!("audit show --log {log:?} --outcome odd"))
        .failed(2);
    assert!(
        printed.contains("expected good, refused or failed"),
        "{printed}"
    );
}

#[test]
fn a_log_that_is_followed_shows_what_is_issued_from_then_on() {
    let dta = Dta::unlocked("solo");
    let customer = TestCustomer::register(&[&dta], "acme");
    let mut follower = Command::new(dta_binary())
        .args(["audit", "show", "--log", &dta.arg("state/audit"), "--json"])
        .args(["--vkey", &dta.arg("out/authority.vkey")])
        .args(["--event", "client-share", "--follow"])
        .stdout(Stdio::piped())
        .spawn()
        .unwrap();
    let mut lines = BufReader::new(follower.stdout.take().unwrap()).lines();
    for _ in 0..2 {
        assert_eq!(customer.client_share(&dta, &new_identity()).status, 200);
        let shown: Value = serde_json::from_str(&lines.next().unwrap().unwrap()).unwrap();
        assert_eq!(shown["event"], "client-share");
    }
    follower.kill().unwrap();
    follower.wait().unwrap();
}

#[test]
fn with_the_verifier_key_nothing_is_shown_before_all_of_it_is_verified() {
    let (dta, _, _) = with_a_past("verified");
    let log = dta.arg("state/audit");
    let vkey = dta.arg("out/authority.vkey");
    let shown = |more: &str| dta.dta(&format!("audit show --log {log:?} {more}"));
    let plain = shown("");
    assert!(
        plain.stderr.starts_with("NOT VERIFIED: "),
        "{}",
        plain.stderr
    );
    assert!(plain.stderr.contains("--vkey"), "{}", plain.stderr);
    let verified = shown(&format!("--vkey {vkey:?}"));
    assert!(
        verified.stderr.starts_with("verified: "),
        "{}",
        verified.stderr
    );
    assert_eq!(verified.ok(), plain.ok());

    // Change one byte of the last entry. Without the key, all earlier entries are shown. With the key, nothing is.
    let journal = dta.path("state/audit/journal");
    let mut bytes = std::fs::read(&journal).unwrap();
    let last = bytes.len() - 20;
    bytes[last] ^= 1;
    std::fs::write(&journal, bytes).unwrap();
    assert!(shown("").stdout.contains("ceremony-init"));
    let output = shown(&format!("--vkey {vkey:?}"));
    assert_eq!(output.stdout, "");
    output.failed(4);
}

#[test]
fn what_was_signed_is_exported_whole_and_nothing_else_is() {
    use std::os::unix::fs::PermissionsExt;
    let (dta, _, _) = with_a_past("exported");
    let printed = export(&dta, "all.ndjson", "").ok();
    let exported = std::fs::read_to_string(dta.path("all.ndjson")).unwrap();
    let log = dta.arg("state/audit");
    assert_eq!(
        exported,
        dta.dta(&format!("audit show --log {log:?} --json")).ok()
    );
    let count = exported.lines().count();
    assert!(
        printed.starts_with(&format!("exported: {count} entries")),
        "{printed}"
    );
    assert!(
        printed.contains(&format!("signed:   {count} entries, root ")),
        "{printed}"
    );
    let mode = std::fs::metadata(dta.path("all.ndjson"))
        .unwrap()
        .permissions()
        .mode();
    assert_eq!(mode & 0o777, 0o600);
    let printed = export(&dta, "all.ndjson", "").failed(6);
    assert!(printed.contains("already exists"), "{printed}");

    let csv = "--format csv --customer acme --json";
    let printed: Value = serde_json::from_str(&export(&dta, "acme.csv", csv).ok()).unwrap();
    assert_eq!(
        (&printed["verified"], &printed["size"]),
        (&true.into(), &count.into())
    );
    let table = std::fs::read_to_string(dta.path("acme.csv")).unwrap();
    let lines: Vec<_> = table.split_terminator("\r\n").collect();
    assert_eq!(
        lines.len() as u64,
        1 + printed["exported"].as_u64().unwrap()
    );
    assert_eq!(
        lines[0],
        "index,time,event,outcome,customer,key,keyid,op,problem,identity,holders,more"
    );
    let refused = lines
        .iter()
        .find(|line| line.contains(",refused,refused,acme,"))
        .unwrap();
    assert!(refused.contains(",client-share,suspended,"), "{refused}");

    // Change one byte of an entry. Nothing is exported from such a log.
    let journal = dta.path("state/audit/journal");
    let mut bytes = std::fs::read(&journal).unwrap();
    let at = bytes
        .windows(4)
        .position(|window| window == b"acme")
        .unwrap();
    bytes[at] = b'b';
    std::fs::write(&journal, bytes).unwrap();
    let printed = export(&dta, "bad.ndjson", "").failed(4);
    assert!(printed.contains("/journal: its checksum"), "{printed}");
    assert!(!dta.path("bad.ndjson").exists());
    let left = std::fs::read_dir(dta.path(".")).unwrap();
    let left: Vec<_> = left.map(|file| file.unwrap().file_name()).collect();
    assert!(
        !left
            .iter()
            .any(|name| name.to_string_lossy().starts_with(".dta-")),
        "{left:?}"
    );
}

/// The authority's reply to a request for the log key.
fn asked_on_the_socket(dta: &Dta) -> String {
    let recipient = wire::sealed::RecipientKey::from_bytes(&[7; 32]).public();
    let mut stream = UnixStream::connect(dta.path("operator.sock")).unwrap();
    let request = serde_json::json!({ "v": 1, "id": 1, "op": "log-key", "recipient": recipient });
    writeln!(stream, "{request}").unwrap();
    let mut reply = String::new();
    BufReader::new(stream).read_line(&mut reply).unwrap();
    reply
}

#[test]
fn who_has_the_log_key_finds_an_identity_in_the_log_and_nobody_else_does() {
    use std::os::unix::fs::PermissionsExt;
    let mut dta = Dta::unlocked("searched");
    let customer = TestCustomer::register(&[&dta], "acme");
    let identity = new_identity();
    let stranger = new_identity();
    for _ in 0..2 {
        assert_eq!(customer.client_share(&dta, &identity).status, 200);
    }
    let lost = new_identity();
    let revoked = customer.request(&format!("revoke --identity {lost:?}"));
    revoked.ok();
    let both = serde_json::json!({ "identities": [identity, lost], "from": day(0), "days": 1 });
    let draft = customer.draft(&dta, "/v1/time-permits", &both);
    assert_eq!(customer.send(&dta, &draft).status, 200);
    let key = dta.arg("east.logkey");
    let ask = |yes: &str| dta.operator(&format!("audit export-key --out {key:?} --yes {yes:?}"));
    let printed = ask("another").failed(2);
    assert!(printed.contains("nothing was exported"), "{printed}");
    assert!(show(&dta, "--event log-key-exported").is_empty());
    let printed = dta
        .operator(&format!("--non-interactive audit export-key --out {key:?}"))
        .failed(2);
    assert!(printed.contains("pass --yes NAME"), "{printed}");
    ask("searched").ok();
    let mode = std::fs::metadata(&key).unwrap().permissions().mode();
    assert_eq!(mode & 0o777, 0o600);
    assert_eq!(show(&dta, "--event log-key-exported").len(), 1);
    let secret: Value = serde_json::from_str(&std::fs::read_to_string(&key).unwrap()).unwrap();
    let secret = secret["key"].as_str().unwrap().to_owned();
    let printed = ask("searched").failed(6);
    assert!(printed.contains("already exists"), "{printed}");
    // The key crosses the socket sealed.
    let reply = asked_on_the_socket(&dta);
    assert!(reply.contains("\"ciphertext\""), "{reply}");
    assert!(!reply.contains(&secret), "{reply}");
    dta.operator("lock").ok();
    let other = dta.arg("other.logkey");
    dta.operator(&format!("audit export-key --out {other:?} --yes searched"))
        .failed(3);
    dta.authority.as_mut().unwrap().terminate();
    assert!(!dta.authority_log().contains(&secret));

    let log = dta.arg("state/audit");
    let vkey = dta.arg("out/authority.vkey");
    let find = |key: &str, more: &str| {
        dta.dta(&format!(
            "audit find --log {log:?} --vkey {vkey:?} --key {key:?} {more}"
        ))
    };
    write_private(&dta.path("identity"), &format!("{identity}\n"));
    let from_file = dta.arg("identity");
    let printed = find(&key, &format!("--identity-file {from_file:?}")).ok();
    assert!(
        printed.contains("yes: 2 client shares were issued"),
        "{printed}"
    );
    assert!(printed.contains("key:      matches this log"), "{printed}");
    assert!(!printed.contains(&identity), "{printed}");
    assert!(
        printed.contains("1 entry with time permits, 0 requests"),
        "{printed}"
    );
    let printed = find(&key, &format!("--identity {lost:?}")).ok();
    let left_out =
        "0 entries with time permits, 1 request refused as revoked\nrevoked:  now by acme\n";
    assert!(printed.contains(left_out), "{printed}");
    let printed = find(&key, &format!("--identity {stranger:?} --json")).ok();
    let printed: Value = serde_json::from_str(&printed).unwrap();
    assert_eq!(printed["found"], serde_json::json!({}));
    assert_eq!(printed["revoked"], serde_json::json!({}));

    // Under the wrong key every identity would seem absent, so the key is refused, like another log's key.
    let text = std::fs::read_to_string(&key).unwrap();
    write_private(
        &dta.path("wrong.logkey"),
        &text.replace(&secret, &"5a".repeat(32)),
    );
    let output = find(
        &dta.arg("wrong.logkey"),
        &format!("--identity-file {from_file:?}"),
    );
    assert_eq!(output.stdout, "");
    let printed = output.failed(4);
    assert!(
        printed.contains("is the wrong key for this log"),
        "{printed}"
    );
    write_private(
        &dta.path("of-another"),
        &text.replace(dta.authority_id(), &"07".repeat(32)),
    );
    let printed = find(
        &dta.arg("of-another"),
        &format!("--identity-file {from_file:?}"),
    )
    .failed(4);
    assert!(printed.contains("is the key for log dta/0707"), "{printed}");
    write_private(&dta.path("no-key"), "{}");
    let printed = find(
        &dta.arg("no-key"),
        &format!("--identity-file {from_file:?}"),
    )
    .failed(1);
    assert!(
        printed.contains("is not a log key: expected one line"),
        "{printed}"
    );
    let printed = find(&key, "--identity abcd").failed(2);
    assert!(printed.contains("this is not an identity"), "{printed}");
    let printed = find(&key, "--non-interactive").failed(2);
    assert!(printed.contains("--identity-file"), "{printed}");
}
