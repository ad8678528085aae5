//! Audit commands given an older checkpoint, a full disk, or a path that is not valid text.

use std::ffi::{OsStr, OsString};
use std::fs::File;
use std::io::{BufRead, BufReader, Read};
use std::os::unix::ffi::OsStrExt;
use std::path::PathBuf;
use std::process::{Command, Stdio};

use audit::{AuditEvent, AuditLog, IssuanceRequestFields, LogKey, LogOptions};
use auditor::LogKeyFile;
use mpin::{Identity, IdentityPoint, Suite};
use serde_json::Value;
use tempfile::TempDir;

use crate::auditing::audit_report::TestNodeKey;
use crate::common::process::{CommandOutput, dta, run_program};
use crate::common::write_private;

const IDENTITY: &str = "5e5e5e5e5e5e5e5e5e5e5e5e5e5e5e5e5e5e5e5e5e5e5e5e5e5e5e5e5e5e5e5e";

/// A log of three entries, ending in a client share. Its checkpoint covers two entries, and the latest checkpoint is
/// saved beside it.
struct LogWithOlderCheckpoint(TempDir);

impl LogWithOlderCheckpoint {
    fn new() -> Self {
        let here = Self(tempfile::tempdir().unwrap());
        let node = TestNodeKey::new();
        let key = LogKeyFile {
            origin: node.key.origin().clone(),
            key: LogKey::from_bytes(&[0xaa; 32]),
        };
        let identity = Identity::from_hex(IDENTITY).unwrap();
        let point: IdentityPoint = IdentityPoint::hash(Suite::ALL[0], &identity);
        let share = AuditEvent::ClientShare {
            request: IssuanceRequestFields {
                customer: "acme".to_owned(),
                key: "k1".to_owned(),
                keyid: "BhJw2PE3zR6qJZvIb0oMcA".to_owned(),
                nonce: "nonce-1".to_owned(),
                expires: 1_795_200_540,
                ticket: None,
            },
            identity: key.key.tag(&point.to_compressed()),
        };
        let log = AuditLog::create(
            &here.path("audit"),
            &node.key,
            LogOptions::default(),
            |text| node.sign(text),
        )
        .unwrap();
        for directory in ["/mnt/one", "/mnt/two"] {
            let directory = directory.to_owned();
            log.append_blocking(AuditEvent::AnchorAdded { directory })
                .unwrap();
        }
        log.checkpoint(|text| node.sign(text)).unwrap();
        std::fs::copy(here.path("audit/checkpoint"), here.path("older")).unwrap();
        log.append_blocking(share).unwrap();
        log.checkpoint(|text| node.sign(text)).unwrap();
        drop(log);
        std::fs::copy(here.path("audit/checkpoint"), here.path("latest")).unwrap();
        std::fs::write(here.path("vkey"), node.key.to_file()).unwrap();
        write_private(&here.path("logkey"), &key.to_text());
        here.put("older");
        here
    }

    fn path(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }

    fn put(&self, checkpoint: &str) {
        std::fs::copy(self.path(checkpoint), self.path("audit/checkpoint")).unwrap();
    }

    /// `dta audit WHAT`, with log and key. A name that begins with `@` refers to a file in this directory.
    fn arguments(&self, what: &[&str]) -> Vec<OsString> {
        let common = ["--log", "@audit", "--vkey", "@vkey"];
        let head = ["audit", what[0]];
        let all = head.iter().chain(&common).chain(&what[1..]);
        all.map(|word| match word.strip_prefix('@') {
            Some(name) => self.path(name).into(),
            None => word.into(),
        })
        .collect()
    }

    fn audit(&self, what: &[&str]) -> CommandOutput {
        run_program(dta(), &self.arguments(what), &[])
    }
}

#[test]
fn nobody_is_told_no_for_what_lies_behind_an_older_checkpoint() {
    let log = LogWithOlderCheckpoint::new();
    let find = ["find", "--key", "@logkey", "--identity", IDENTITY];
    let printed = log.audit(&find).ok();
    assert!(
        printed
            .starts_with("no: no client share was issued for this identity in the first 2 entries"),
        "{printed}"
    );
    assert!(
        printed.contains("NOT READ: the last entry, which no checkpoint here covers"),
        "{printed}"
    );
    let printed = log.audit(&[&find[..], &["--json"]].concat()).ok();
    let printed: Value = serde_json::from_str(&printed).unwrap();
    assert_eq!(
        (&printed["size"], &printed["unsigned_tail"]),
        (&2.into(), &1.into())
    );

    let seen = ["--seen", "@latest"];
    let printed = log.audit(&[&find[..], &seen].concat()).ok();
    assert!(
        printed.contains("yes: 1 client share was issued"),
        "{printed}"
    );
    assert!(
        printed.contains("OLDER:    `checkpoint` covers 2 entries"),
        "{printed}"
    );
    assert!(!printed.contains("NOT READ"), "{printed}");

    let printed = log.audit(&["export", "--out", "@two"]).ok();
    assert!(printed.contains("NOT READ: the last entry"), "{printed}");
    log.audit(&["export", "--out", "@three", seen[0], seen[1]])
        .ok();
    let lines = |name| {
        std::fs::read_to_string(log.path(name))
            .unwrap()
            .lines()
            .count()
    };
    assert_eq!([lines("two"), lines("three")], [2, 3]);

    let shown = log.audit(&["show"]);
    assert!(
        shown.stderr.contains("NOT SHOWN: the last entry"),
        "{}",
        shown.stderr
    );
    assert_eq!(shown.ok().lines().count(), 2);
    assert_eq!(
        log.audit(&["show", seen[0], seen[1]]).ok().lines().count(),
        3
    );

    let today = &log.audit(&["show", "--json"]).ok()[..];
    let entry: Value = serde_json::from_str(today.lines().next().unwrap()).unwrap();
    let day = &entry["time"].as_str().unwrap()[..10];
    let report = ["report", "--from", day, "--to", day, "--json", "--out"];
    let printed = log
        .audit(&[&report[..], &["@page", seen[0], seen[1]]].concat())
        .ok();
    let printed: Value = serde_json::from_str(&printed).unwrap();
    assert_eq!(printed["entries"], 3);
    let printed = log.audit(&["show", "--until", "2020-01-01"]).stderr;
    assert!(
        printed.contains("nothing to show: all entries here are later"),
        "{printed}"
    );
}

#[test]
fn who_follows_a_log_is_told_of_an_older_checkpoint_that_is_put_there() {
    let log = LogWithOlderCheckpoint::new();
    log.put("latest");
    let mut follower = Command::new(dta())
        .args(log.arguments(&["show", "--follow"]))
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .unwrap();
    let mut shown = BufReader::new(follower.stdout.take().unwrap()).lines();
    assert_eq!(shown.by_ref().take(3).count(), 3);
    log.put("older");
    assert_eq!(follower.wait().unwrap().code(), Some(4));
    let mut printed = String::new();
    follower
        .stderr
        .take()
        .unwrap()
        .read_to_string(&mut printed)
        .unwrap();
    assert!(
        printed.contains("`checkpoint` now covers 2 entries, but it covered 3 entries before"),
        "{printed}"
    );
}

#[test]
fn what_cannot_be_printed_is_an_error_and_a_bad_log_stays_one() {
    let log = LogWithOlderCheckpoint::new();
    let full = |what: &[&str]| {
        let mut command = Command::new(dta());
        let full = File::options().write(true).open("/dev/full").unwrap();
        CommandOutput::from(
            command
                .args(log.arguments(what))
                .stdout(full)
                .output()
                .unwrap(),
        )
    };
    let unheard = |what: &[&str]| {
        let (reader, writer) = std::io::pipe().unwrap();
        drop(reader);
        let mut command = Command::new(dta());
        CommandOutput::from(
            command
                .args(log.arguments(what))
                .stdout(writer)
                .output()
                .unwrap(),
        )
    };
    for what in [
        &["verify"][..],
        &["verify", "--json"],
        &["export", "--out", "@all"],
    ] {
        let printed = full(what).failed(1);
        assert!(
            printed.starts_with("error: cannot write to standard output: No space"),
            "{printed}"
        );
    }
    assert_eq!(unheard(&["verify"]).failed(1), "");

    let mut journal = std::fs::read(log.path("audit/journal")).unwrap();
    let at = journal
        .windows(8)
        .position(|part| part == b"/mnt/one")
        .unwrap();
    journal[at] ^= 1;
    std::fs::write(log.path("audit/journal"), journal).unwrap();
    for output in [full(&["verify", "--json"]), unheard(&["verify", "--json"])] {
        let printed = output.failed(4);
        assert!(printed.contains("its checksum does not match"), "{printed}");
    }
}

#[test]
fn a_path_that_is_no_text_is_said_in_json_as_far_as_it_is_one() {
    let log = LogWithOlderCheckpoint::new();
    let odd = log.0.path().join(OsStr::from_bytes(b"odd\xff"));
    std::fs::rename(log.path("audit"), &odd).unwrap();
    let run_with = |what: &[&str], out: Option<&[u8]>| {
        let mut arguments = log.arguments(what);
        arguments[3] = odd.clone().into();
        if let Some(name) = out {
            arguments.extend([
                "--out".into(),
                log.0.path().join(OsStr::from_bytes(name)).into(),
            ]);
        }
        let printed = run_program(dta(), &arguments, &[]).ok();
        serde_json::from_str::<Value>(&printed).unwrap()
    };
    let printed = run_with(&["verify", "--json"], None);
    assert_eq!(printed["outdated"]["size"], 3);
    let printed = run_with(&["export", "--json"], Some(b"all\xff"));
    assert!(
        printed["out"].as_str().unwrap().ends_with("all\u{fffd}"),
        "{printed}"
    );
    let report = [
        "report",
        "--json",
        "--from",
        "2026-11-01",
        "--to",
        "2026-11-02",
    ];
    let printed = run_with(&report, Some(b"page\xff"));
    assert!(
        printed["out"].as_str().unwrap().ends_with("page\u{fffd}"),
        "{printed}"
    );
}
