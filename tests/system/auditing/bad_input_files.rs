//! If an auditor passes a bad file, the error names that file at once and does not blame the log.

use std::fs::File;
use std::path::{Path, PathBuf};
use std::process::Command;

use audit::{AuditEvent, LogOptions, VerifierKey};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;

use crate::auditing::audit_report::TestNodeKey;
use crate::common::process::{CommandOutput, dta, free_port};
use crate::common::shell_commands::{assert_contains, shell};
use crate::common::{copy_directory, write_private};
use crate::guides::read_guide;

/// A log, its key, a proof, a log key and a witness, plus one bad file of each kind.
struct AuditorFiles(tempfile::TempDir);

impl AuditorFiles {
    fn new() -> Self {
        let fixture = Self(tempfile::tempdir().unwrap());
        let vectors = Path::new(env!("CARGO_MANIFEST_DIR")).join("crates/audit/tests/vectors");
        copy_directory(&vectors.join("log"), &fixture.path("log"));
        std::fs::copy(vectors.join("entry-7.tlog-proof"), fixture.path("proof")).unwrap();
        std::fs::copy(fixture.path("log/checkpoint"), fixture.path("kept")).unwrap();
        std::fs::copy(fixture.path("log/authority.vkey"), fixture.path("vkey")).unwrap();
        std::fs::remove_file(fixture.path("log/authority.vkey")).unwrap();
        let key = format!(
            "{{\"key\":\"{}\",\"log\":\"dta/{}\",\"v\":1}}\n",
            "09".repeat(32),
            "07".repeat(32)
        );
        write_private(&fixture.path("logkey"), &key);
        write_private(&fixture.path("identity"), &"5a".repeat(32));
        fixture.audit("restore-tiles --log log --vkey vkey").ok();
        fixture
            .audit("witness new-key --name witness.example/one --out witness")
            .ok();
        fixture
    }

    fn path(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }

    /// Runs `dta audit` here. A command that hangs exits with 124.
    fn audit(&self, arguments: &str) -> CommandOutput {
        let mut command = Command::new("timeout");
        command.arg("60").arg(dta()).arg("audit");
        command
            .args(arguments.split(' '))
            .current_dir(self.0.path());
        command.stdin(std::process::Stdio::null());
        command.output().unwrap().into()
    }

    /// Creates the bad files. Returns each name with a word from its expected error.
    fn make_bad(&self) -> [(&'static str, &'static str); 6] {
        std::fs::create_dir(self.path("a-directory")).unwrap();
        write_private(&self.path("an-empty-one"), "");
        std::fs::write(self.path("bytes"), b"dta/\xff\xfe\x00\x01").unwrap();
        let huge = File::create(self.path("a-huge-one")).unwrap();
        huge.set_len(1 << 40).unwrap();
        for name in ["bytes", "a-huge-one"] {
            let private = std::os::unix::fs::PermissionsExt::from_mode(0o600);
            std::fs::set_permissions(self.path(name), private).unwrap();
        }
        fifo(&self.path("a-pipe"));
        [
            ("a-missing-one", "No such file"),
            ("a-directory", "directory"),
            ("an-empty-one", ""),
            ("bytes", ""),
            ("a-huge-one", "more than"),
            ("a-pipe", "pipe"),
        ]
    }
}

fn fifo(path: &Path) {
    assert!(Command::new("mkfifo").arg(path).status().unwrap().success());
}

#[test]
fn a_file_that_is_not_what_it_should_be_is_named_at_once_and_the_log_is_not_blamed() {
    let fixture = AuditorFiles::new();
    fixture
        .audit("verify --log log --vkey vkey --seen kept --from kept")
        .ok();
    let bad = fixture.make_bad();
    let find = "find --log log --vkey vkey";
    let cosign = "witness cosign --witness witness --vkey vkey --begin --out out";
    for command in [
        "verify --log log --vkey BAD".to_owned(),
        "verify --log log --vkey vkey --seen BAD".to_owned(),
        "verify --log log --vkey vkey --seen kept --seen BAD --json".to_owned(),
        "verify --log log --vkey vkey --from BAD".to_owned(),
        "verify --log log --vkey vkey --seen kept --witness BAD".to_owned(),
        "prove --log log --vkey vkey --since BAD --out out".to_owned(),
        "prove --log log --vkey vkey --entry 3 --checkpoint BAD --out out".to_owned(),
        "check-proof --vkey vkey --proof BAD".to_owned(),
        "check-proof --vkey vkey --proof proof --since BAD".to_owned(),
        "check-proof --vkey vkey --proof proof --checkpoint BAD".to_owned(),
        "show --log log --vkey BAD".to_owned(),
        "export --log log --vkey BAD --out out".to_owned(),
        format!("{find} --key BAD --identity-file identity"),
        format!("{find} --key logkey --identity-file BAD"),
        "report --log log --vkey vkey --seen BAD --from 2026-11-01 --to 2026-11-30 --out out"
            .to_owned(),
        "archive --log log --vkey BAD --out a-directory".to_owned(),
        "restore-tiles --log log --vkey BAD".to_owned(),
        "unblock --log log --vkey BAD --anchor a-directory".to_owned(),
        format!("{cosign} --checkpoint kept --proof BAD"),
    ] {
        for (name, printed) in bad {
            // The log key is a secret, so a different function reads it.
            let printed = match name {
                "a-huge-one" if command.contains("--key BAD") => "is larger than",
                _ => printed,
            };
            let output = fixture.audit(&command.replace("BAD", name));
            assert_eq!(output.stdout, "", "{command} {name}");
            let error = output.failed(1);
            assert!(
                error.starts_with("error: ") && error.contains(name) && error.contains(printed),
                "{command} {name}: {error}"
            );
            assert!(error.contains("try: "), "{command} {name}: {error}");
            assert!(!fixture.path("out").exists(), "{command} {name}");
        }
    }
    // A witness checks the file that it is asked to sign, and refuses it.
    for (name, code) in [
        ("an-empty-one", 4),
        ("bytes", 4),
        ("a-pipe", 1),
        ("a-huge-one", 1),
    ] {
        let printed = fixture
            .audit(&format!("{cosign} --checkpoint {name}"))
            .failed(code);
        assert!(printed.contains(name), "{printed}");
    }
}

#[test]
fn a_checkpoint_to_compare_with_that_was_changed_is_told_from_a_log_that_was() {
    let fixture = AuditorFiles::new();
    let kept = std::fs::read_to_string(fixture.path("kept")).unwrap();
    for (changed, printed) in [
        (
            kept.replacen("\n26\n", "\n27\n", 1),
            "its signature does not verify",
        ),
        (
            kept.replacen("dta/07", "dta/08", 1),
            "it belongs to the log \"dta/08",
        ),
        (
            kept.replacen("\n\n", "\n", 1),
            "it is not a C2SP signed note",
        ),
    ] {
        assert_ne!(changed, kept);
        std::fs::write(fixture.path("seen"), changed).unwrap();
        let error = fixture
            .audit("verify --log log --vkey vkey --seen seen")
            .failed(1);
        assert!(
            error.contains("seen is not a usable checkpoint for this log: "),
            "{error}"
        );
        assert!(
            error.contains(printed) && error.contains("the log was not checked"),
            "{error}"
        );
    }
    std::fs::write(fixture.path("seen"), "{\"v\":1,\"authorities\":{").unwrap();
    let error = fixture
        .audit("verify --log log --vkey vkey --seen seen")
        .failed(1);
    assert!(
        error.contains("was not written by a holder's tool"),
        "{error}"
    );
    std::fs::write(fixture.path("seen"), "{\"v\":1,\"authorities\":{}}").unwrap();
    let error = fixture
        .audit("verify --log log --vkey vkey --seen seen")
        .failed(1);
    assert!(
        error.contains("has no record of the audit log of dta/07"),
        "{error}"
    );
}

#[test]
fn a_directory_that_holds_no_log_is_no_log_that_is_wrong() {
    let fixture = AuditorFiles::new();
    std::fs::create_dir(fixture.path("empty")).unwrap();
    for command in [
        "verify --log LOG --vkey vkey --json",
        "prove --log LOG --vkey vkey --entry 3 --out out",
        "archive --log LOG --vkey vkey --out empty",
        "restore-tiles --log LOG --vkey vkey",
        "unblock --log LOG --vkey vkey --anchor empty",
        "show --log LOG",
        "show --log log --shard LOG",
        "export --log LOG --vkey vkey --out out",
        "find --log LOG --vkey vkey --key logkey --identity-file identity",
        "report --log LOG --vkey vkey --from 2026-11-01 --to 2026-11-30 --out out",
        "witness cosign --witness witness --vkey vkey --begin --log LOG --out out",
    ] {
        for (name, printed) in [
            ("nowhere", "cannot read nowhere: No such file"),
            ("kept", "it is not a directory"),
            ("empty", "it has neither `journal` nor `checkpoint`"),
        ] {
            let output = fixture.audit(&command.replace("LOG", name));
            assert_eq!(output.stdout, "", "{command} {name}");
            let error = output.failed(1);
            assert!(
                error.contains(name) && error.contains(printed),
                "{command}: {error}"
            );
        }
    }
}

#[test]
fn a_shard_of_another_log_or_a_missing_one_says_nothing_of_the_log() {
    let fixture = AuditorFiles::new();
    let other = TestNodeKey::for_authority(8);
    let sign = |text: &[u8]| other.sign(text);
    drop(
        audit::AuditLog::create(
            &fixture.path("other"),
            &other.key,
            LogOptions::default(),
            sign,
        )
        .unwrap(),
    );
    let node = TestNodeKey::new();
    let directory = fixture.path("three");
    let sign = |text: &[u8]| node.sign(text);
    let log = audit::AuditLog::create(&directory, &node.key, LogOptions::default(), sign).unwrap();
    for _ in 0..3 {
        let reason = "signal".to_owned();
        log.append_blocking(AuditEvent::Stop { reason }).unwrap();
        while log.rotate(sign).is_err() {}
    }
    log.checkpoint(sign).unwrap();
    drop(log);
    std::fs::rename(fixture.path("three/shards"), fixture.path("away")).unwrap();
    std::fs::write(fixture.path("three-vkey"), node.key.to_file()).unwrap();
    let report = "report --from 2026-11-01 --to 2026-11-30 --out out";
    for command in ["verify", "export --out out", report] {
        let printed = fixture.audit(&format!("{command} --log log --vkey vkey --shard other"));
        let printed = printed.failed(1);
        assert!(
            printed.contains("other is a shard of log dta/0808"),
            "{printed}"
        );
        assert!(printed.contains("the log was not checked"), "{printed}");
        let given = "--log three --vkey three-vkey --shard away/000000000000";
        let printed = fixture.audit(&format!("{command} {given}")).failed(1);
        assert!(
            printed.contains("pass the directories of the missing shards"),
            "{printed}"
        );
        assert!(!fixture.path("out").exists());
    }

    an_archive_stands_for_all_its_shards(&fixture);
}

/// The log `three` has all its closed shards in the archive `away`.
fn an_archive_stands_for_all_its_shards(fixture: &AuditorFiles) {
    let audit = |command: &str| fixture.audit(&format!("{command} --log three --vkey three-vkey"));
    // An interrupted `dta audit archive` leaves a draft, and people leave notes.
    std::fs::create_dir(fixture.path("away/000000000009.new")).unwrap();
    std::fs::write(fixture.path("away/README"), "").unwrap();

    assert_contains(audit("verify --shard away").ok(), "verified: 6 entries");
    assert_contains(audit("restore-tiles --shard away").ok(), "the tiles match");
    assert_contains(audit("export --shard away --out all").ok(), "from 0 on");
    let report = "report --shard away --from 2026-11-01 --to 2026-11-30 --out page";
    assert_contains(audit(&format!("{report} --json")).ok(), "\"begin\":0");
    for index in [0, 2, 4] {
        let prove = format!("prove --shard away --entry {index} --out proof-{index}");
        assert_contains(audit(&prove).ok(), &format!("entry {index} is one of"));
    }

    // A reader that was away for long is not allowed to miss the archived entries.
    for show in ["show --log three", "show --log three --vkey three-vkey"] {
        let refused = fixture.audit(&format!("{show} --after 1")).failed(1);
        assert_contains(&refused, "these files begin with entry 5");
        assert_contains(&refused, "use --shard to pass");

        let shown = fixture
            .audit(&format!("{show} --after 1 --shard away"))
            .ok();
        assert_eq!(shown.split_whitespace().next(), Some("2"));
        fixture.audit(&format!("{show} --after 4")).ok();
    }

    // The entry may also be in a shard that is not archived yet.
    std::fs::remove_dir_all(fixture.path("away/000000000003")).unwrap();
    let proved = audit("prove --shard away --entry 4 --out proof-of-the-log");
    assert_contains(proved.ok(), "entry 4 is one of");
}

#[test]
fn a_reader_resumes_after_an_index_and_each_line_can_name_its_d_ta() {
    let fixture = AuditorFiles::new();
    let origin = format!("dta/{}", "07".repeat(32));
    for show in ["show --log log", "show --log log --vkey vkey"] {
        let audit = |flags: &str| fixture.audit(&format!("{show} {flags}"));
        let all = audit("--json").ok();

        let named = audit("--json --after 23 --with-origin").ok();
        assert_eq!(named.lines().count(), 2);
        for (named, stored) in named.lines().zip(all.lines().skip(24)) {
            let mut expected: serde_json::Value = stored.parse().unwrap();
            expected["origin"] = origin.as_str().into();
            assert_eq!(named.parse::<serde_json::Value>().unwrap(), expected);
        }

        let plain = audit("--after 24").ok();
        let named = audit("--after 24 --with-origin").ok();
        assert_eq!(named, format!("{origin} {plain}"));

        let nothing = audit("--after 25");
        assert_contains(&nothing.stderr, "entry 25 is the last");
        assert_eq!(nothing.ok(), "");

        // It would wait in vain for the entries of a log that is lost.
        for index in [26, u64::MAX] {
            let refused = audit(&format!("--follow --after {index}")).failed(1);
            assert_contains(refused, "the log has only 26 entries");
        }
    }
}

#[test]
fn a_witness_key_of_another_kind_is_named_in_a_file_and_on_the_command_line() {
    let fixture = AuditorFiles::new();
    for (key_type, length, kind) in [
        (1, 32, "an Ed25519 key for plain signatures"),
        (2, 91, "an ECDSA key (type 2)"),
        (6, 1_312, "an ML-DSA-44 cosignature key (type 6)"),
        (9, 32, "a key of an unknown kind (type 9)"),
    ] {
        let bytes = BASE64.encode([vec![key_type], vec![7; length]].concat());
        let key = format!("witness.example+00000000+{bytes}");
        std::fs::write(fixture.path("other.vkey"), &key).unwrap();

        let in_a_file =
            fixture.audit("verify --log log --vkey vkey --seen kept --witness other.vkey");
        // The key is refused before anybody is called.
        let nobody = format!("127.0.0.1:{}", free_port());
        let follow = format!("follow --url https://{nobody} --vkey vkey --dir followed");
        let inline = fixture.audit(&format!("{follow} --witness {key} http://{nobody}"));
        for printed in [in_a_file.failed(1), inline.failed(2)] {
            assert_contains(&printed, kind);
            assert_contains(&printed, "ask the witness's operator for its Ed25519 key");
        }
    }
}

#[test]
fn the_guide_turns_a_p256_key_into_the_line_that_a_witness_takes() {
    // A log's key from `omniwitness/logs.yaml` of transparency-dev's witness.
    let line = "rekor.sigstore.dev+c0d23d6a+AjBZMBMGByqGSM49AgEGCCqGSM49AwEHA0IABNhtmPtrWm3U1eQXBogSMdGvXwBcK5AW5i0hrZLOC96l\
                +smGNM7nwZ4QvFK/4sueRoVj//QP22Ni4Qt9DPfkWLc=";
    let directory = tempfile::tempdir().unwrap();
    let file = line.parse::<VerifierKey>().unwrap().to_file();
    std::fs::write(directory.path().join("authority.vkey"), file).unwrap();

    let guide = read_guide("reference/dta/audit.md");
    let commands = guide
        .lines()
        .filter_map(|line| line.strip_prefix("auditor$ "));
    let script = Vec::from_iter(commands.filter(|command| command.contains("key.der"))).join("\n");
    let output: CommandOutput = shell(directory.path(), &script).output().unwrap().into();
    assert_eq!(output.ok().trim_end(), line);
}

#[test]
fn a_period_that_ends_before_it_begins_is_none() {
    let fixture = AuditorFiles::new();
    for command in ["show --log log", "export --log log --vkey vkey --out out"] {
        let period = "--since 2026-12-24 --until 2026-12-23";
        let printed = fixture.audit(&format!("{command} {period}")).failed(2);
        assert!(
            printed.contains("pass the earlier time to --since"),
            "{printed}"
        );
    }
    assert!(!fixture.path("out").exists());
}

#[test]
fn a_log_with_pipes_in_it_keeps_nobody_waiting() {
    let fixture = AuditorFiles::new();
    let tile = std::fs::read_dir(fixture.path("log/tile/entries/000.p")).unwrap();
    let tile = tile.map(|file| file.unwrap().file_name()).next().unwrap();
    let tile = format!("tile/entries/000.p/{}", tile.display());
    for name in ["journal", "checkpoint", &tile] {
        let path = fixture.path("log").join(name);
        let kept = std::fs::read(&path).unwrap();
        std::fs::remove_file(&path).unwrap();
        fifo(&path);
        let output = fixture.audit("verify --log log --vkey vkey");
        assert!([1, 4].contains(&output.code), "{name}: {}", output.code);
        assert!(output.stderr.contains(name), "{}", output.stderr);
        if name != tile {
            for command in [
                "show --log log --vkey vkey",
                "export --log log --vkey vkey --out out",
            ] {
                let output = fixture.audit(command);
                assert!(
                    [1, 4].contains(&output.code) && output.stdout.is_empty(),
                    "{name}: {output:?}"
                );
            }
        }
        std::fs::remove_file(&path).unwrap();
        std::fs::write(&path, kept).unwrap();
    }
    fixture.audit("verify --log log --vkey vkey").ok();
}

#[test]
fn a_damaged_entry_is_named_with_its_journal_in_words_and_in_json() {
    let fixture = AuditorFiles::new();
    let journal = fixture.path("log/journal");
    let mut bytes = std::fs::read(&journal).unwrap();
    let records = bytes.windows(4).enumerate();
    let starts: Vec<usize> = records
        .filter(|(_, four)| *four == b"DTAE")
        .map(|(at, _)| at)
        .collect();
    bytes[starts[5] + 40] ^= 1;
    std::fs::write(&journal, bytes).unwrap();
    let output = fixture.audit("verify --log log --vkey vkey --json");
    let printed: serde_json::Value = serde_json::from_str(&output.stdout).unwrap();
    assert_eq!(printed["path"], "log/journal");
    assert_eq!(printed["index"], 5);
    assert_eq!(printed["offset"], starts[5]);
    let words = format!(
        "entry 5 at byte {} of log/journal: its checksum does not match",
        starts[5]
    );
    assert_eq!(printed["error"], words);
    assert!(output.failed(4).contains(&words));
}

#[test]
fn an_older_checkpoint_in_the_log_is_said_and_no_later_entry_is_called_signed() {
    let fixture = AuditorFiles::new();
    let node = TestNodeKey::new();
    let directory = fixture.path("two");
    let sign = |text: &[u8]| node.sign(text);
    let log = audit::AuditLog::create(&directory, &node.key, LogOptions::default(), sign).unwrap();
    let append = |entries: usize| {
        for _ in 0..entries {
            let reason = "signal".to_owned();
            log.append_blocking(AuditEvent::Stop { reason }).unwrap();
        }
    };
    append(1);
    log.checkpoint(sign).unwrap();
    let older = log.last_checkpoint();
    append(3);
    while log.rotate(sign).is_err() {}
    append(1);
    log.checkpoint(sign).unwrap();
    drop(log);
    std::fs::write(fixture.path("two-vkey"), node.key.to_file()).unwrap();
    let verify = "verify --log two --vkey two-vkey";
    let printed = fixture.audit(verify).ok();
    assert!(!printed.contains("OLDER"), "{printed}");
    std::fs::write(fixture.path("two/checkpoint"), older.note()).unwrap();
    std::fs::remove_dir_all(fixture.path("two/tile")).unwrap();
    let printed = fixture.audit(verify).ok();
    for expected in [
        "two/tile is not derived yet; the first 4 entries match what was signed",
        "signed:   4 entries, root ",
        "OLDER:    `checkpoint` covers 1 entry, but two/shards/000000000000/checkpoint covers 4",
        "unsigned: the last 2 entries have no checkpoint yet",
    ] {
        assert!(printed.contains(expected), "{expected}: {printed}");
    }
}

#[test]
fn a_report_needs_no_period_or_file_name_and_overwrites_no_earlier_one() {
    let fixture = AuditorFiles::new();
    let report = |flags: &str| {
        let printed = fixture
            .audit(&format!("report --log log --vkey vkey --json{flags}"))
            .ok();
        let result: serde_json::Value = serde_json::from_str(&printed).unwrap();
        let name = result["out"].as_str().unwrap().to_owned();
        assert!(fixture.path(&name).is_file(), "{name}");
        name
    };

    for ending in ["html", "2.html"] {
        assert_eq!(
            report(" --to 2026-11-30"),
            format!("audit-report-2026-11-01-2026-11-30.{ending}")
        );
    }

    let today = || time::OffsetDateTime::now_utc().date();
    let before = today();
    let name = report("");
    let ends_on = |day| name.ends_with(&format!("{day}.html"));
    assert!(ends_on(before) || ends_on(today()), "{name}");
}
