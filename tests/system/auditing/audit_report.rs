//! The report page for a period: its content, that it is well formed, and that a real browser shows it (`make
//! test-long`).

use std::path::Path;
use std::process::Command;

use audit::{AuditEvent, AuditLog, IssuanceRequestFields, LogOptions, RefusedRequestFields};
use serde_json::json;

mod planted_misuse;

use crate::common::customer::{TestCustomer, new_identity};
use crate::common::process::CommandOutput;
use crate::common::{Dta, copy_directory};

fn report(dta: &Dta, log: &str, out: &str, more: &str) -> CommandOutput {
    let log = dta.arg(log);
    let vkey = dta.arg("out/authority.vkey");
    let out = dta.arg(out);
    dta.dta(&format!(
        "audit report --log {log:?} --vkey {vkey:?} --out {out:?} {more}"
    ))
}

/// The table of powers in a report on the D-TA's log, as `--json` has it.
pub fn reported_powers(dta: &Dta, vkey: &str) -> serde_json::Value {
    let [log, vkey, out] = ["state/audit", vkey, "powers.html"].map(|name| dta.arg(name));
    let printed = dta
        .dta(&format!(
            "audit report --log {log:?} --vkey {vkey:?} --out {out:?} --json"
        ))
        .ok();
    assert_well_formed(&dta.path("powers.html"));

    let mut fields: serde_json::Value = serde_json::from_str(&printed).unwrap();
    fields["powers"].take()
}

/// Parses the page as XML, which is stricter than a browser: every tag is closed and all text is escaped.
fn assert_well_formed(page: &Path) {
    let script = "import sys, xml.etree.ElementTree as e; r = e.parse(sys.argv[1]).getroot(); print(len(list(r.iter())))";
    let read = Command::new("/usr/bin/python3")
        .args(["-c", script])
        .arg(page)
        .output()
        .unwrap();
    let printed = String::from_utf8_lossy(&read.stderr);
    assert!(read.status.success(), "{printed}");
}

/// The part of a page with this id.
fn section<'a>(page: &'a str, id: &str) -> &'a str {
    let (_, rest) = page.split_once(&format!("<section id=\"{id}\">")).unwrap();
    rest.split_once("</section>").unwrap().0
}

#[test]
fn the_page_of_a_period_says_what_happened_and_whether_the_log_verifies() {
    use std::os::unix::fs::PermissionsExt;
    let mut dta = Dta::unlocked("solo");
    let customer = TestCustomer::register(&[&dta], "acme");
    for _ in 0..2 {
        assert_eq!(customer.client_share(&dta, &new_identity()).status, 200);
    }
    dta.operator("customer suspend acme").ok();
    assert_eq!(customer.client_share(&dta, &new_identity()).status, 403);
    dta.authority.as_mut().unwrap().kill();
    dta.start_authority();
    dta.authority.as_mut().unwrap().terminate();

    let entries = dta.audit_entries();
    let day = |entry: &serde_json::Value| entry["time"].as_str().unwrap()[..10].to_owned();
    let first = day(&entries[0]);
    let last = day(&entries[entries.len() - 1]);
    let period = format!("--from {first:?} --to {last:?}");
    let printed = report(&dta, "state/audit", "month.html", &period).ok();
    assert!(
        printed.contains(&format!("period:   {} entries", entries.len())),
        "{printed}"
    );
    let path = dta.path("month.html");
    let mode = std::fs::metadata(&path).unwrap().permissions().mode();
    assert_eq!(mode & 0o777, 0o600, "it names customers and holders");
    assert_well_formed(&path);
    let page = std::fs::read_to_string(&path).unwrap();
    assert!(page.contains("<strong>The log verifies.</strong>"));
    assert!(page.contains("<b>2</b>client shares"), "{page}");
    assert!(!page.contains("<script"));
    assert_eq!(
        page.matches("://").count(),
        1,
        "but for the namespace it names no other place"
    );
    let anomalies = section(&page, "anomalies");
    assert!(anomalies.contains(">killed</td>"), "{anomalies}");
    let activity = section(&page, "activity");
    assert!(activity.contains("Daily activity of acme"), "{activity}");
    let refusals = section(&page, "refusals");
    assert!(
        refusals.contains(">acme</td><td class=\"word\">suspended</td><td class=\"number\">1</td>"),
        "{refusals}"
    );
    let unlocks = section(&page, "unlocks");
    let took_part = format!(">{}, {}</td>", dta.holder(1), dta.holder(2));
    assert!(unlocks.contains(&took_part), "{unlocks}");
    assert!(section(&page, "ceremonies").contains(">ceremony-init</td>"));
    assert!(section(&page, "changes").contains(">customer-suspended</td>"));
    let powers = section(&page, "powers");
    let holders = format!(">{}, {}", dta.holder(1), dta.holder(2));
    assert!(powers.contains(&holders), "{powers}");
    assert!(!powers.contains("does not record"), "{powers}");
    let gaps = section(&page, "gaps");
    assert!(gaps.contains("down without a clean stop"), "{gaps}");

    let printed = report(&dta, "state/audit", "month.html", &period).failed(6);
    assert!(printed.contains("already exists"), "{printed}");
    let printed = report(
        &dta,
        "state/audit",
        "no.html",
        &format!("--from {last:?} --to 2020-01-01"),
    )
    .failed(2);
    assert!(
        printed.contains("a report must cover 1 to 366 days"),
        "{printed}"
    );

    // A log that does not verify gets a page too. Both the page and the exit code report the failure.
    copy_directory(&dta.path("state/audit"), &dta.path("changed"));
    let journal = dta.path("changed/journal");
    let mut bytes = std::fs::read(&journal).unwrap();
    let at = bytes
        .windows(4)
        .position(|window| window == b"acme")
        .unwrap();
    bytes[at] = b'b';
    std::fs::write(&journal, bytes).unwrap();
    report(&dta, "changed", "changed.html", &period).failed(4);
    let page = std::fs::read_to_string(dta.path("changed.html")).unwrap();
    assert!(page.contains("<strong>The log does NOT verify.</strong>"));
    assert!(page.contains("/journal: its checksum"));
    assert_well_formed(&dta.path("changed.html"));
}

/// A month's log, written with a fake clock. It has three customers, one with a hostile name.
fn a_month(directory: &Path) -> String {
    let node = TestNodeKey::new();
    let clock = std::sync::Arc::new(MonthClock::default());
    let options = LogOptions {
        clock: std::sync::Arc::clone(&clock) as _,
        ..LogOptions::default()
    };
    let log = AuditLog::create(directory, &node.key, options, |text| node.sign(text)).unwrap();
    let request = |customer: &str, number: u64| IssuanceRequestFields {
        customer: customer.to_owned(),
        key: "k1".to_owned(),
        keyid: "BhJw2PE3zR6qJZvIb0oMcA".to_owned(),
        nonce: format!("nonce-{number:010}"),
        expires: 1_795_200_540,
        ticket: None,
    };
    let participant = |index, holder: &str| audit::LoggedHolder {
        index,
        holder: holder.to_owned(),
    };
    let set = audit::ShareSetInfo {
        set: audit::Hex([0x5e; 16]),
        epoch: 1,
        m: 2,
        n: 3,
    };
    let hostile = "<script>alert(1)</script>";
    let mut number = 0;
    for day in 0..30_u64 {
        clock.set(day);
        if day.is_multiple_of(10) {
            let config = audit::Hash::from([if day == 20 { 2 } else { 1 }; 32]);
            let start = AuditEvent::Start {
                version: "0.1.0".to_owned(),
                binary: audit::Hash::from([0xb1; 32]),
                config,
                generation: 3,
                unsigned: None,
            };
            log.append_blocking(start).unwrap();
            let share = |slot, holder: &str, verdict: &str| AuditEvent::UnlockShare {
                session: "2f1c".to_owned(),
                slot,
                holder: holder.to_owned(),
                verdict: verdict.to_owned(),
            };
            log.append_blocking(share(1, "alice", "accepted")).unwrap();
            if day == 10 {
                log.append_blocking(share(2, "bob", "wrong-holder"))
                    .unwrap();
            }
            log.append_blocking(share(3, "carol", "accepted")).unwrap();
            log.append_blocking(AuditEvent::Unlocked {
                session: "2f1c".to_owned(),
                set: set.clone(),
                holders: vec![participant(1, "alice"), participant(3, "carol")],
                generation: 3,
                registry: None,
                log_key_check: None,
                powers: None,
                tokens: Vec::new(),
            })
            .unwrap();
        }
        for (customer, count) in [
            ("acme", if day == 17 { 120 } else { 4 + day % 7 }),
            ("globex", 2 + day % 3),
            (hostile, u64::from(day.is_multiple_of(4))),
        ] {
            for _ in 0..count {
                number += 1;
                log.append_blocking(AuditEvent::ClientShare {
                    request: request(customer, number),
                    identity: audit::Hex([number as u8; 32]),
                })
                .unwrap();
            }
        }
        number += 1;
        log.append_blocking(AuditEvent::TimePermits {
            request: request("acme", number),
            identities: vec![audit::Hex([7; 32]); 20],
            revoked: Vec::new(),
            from: "2026-11-20".to_owned(),
            days: 1,
            chunk: 0,
        })
        .unwrap();
        if day.is_multiple_of(5) {
            number += 1;
            log.append_blocking(AuditEvent::ServerShare {
                request: request("globex", number),
            })
            .unwrap();
        }
        for _ in 0..(if day == 24 { 40 } else { day % 2 }) {
            number += 1;
            let signed = request("globex", number);
            log.append_blocking(AuditEvent::Refused {
                request: RefusedRequestFields {
                    customer: signed.customer,
                    key: Some(signed.key),
                    keyid: signed.keyid,
                    nonce: signed.nonce,
                    expires: signed.expires,
                    ticket: signed.ticket,
                },
                op: "client-share".to_owned(),
                problem: "rate-limited".to_owned(),
                identity: None,
            })
            .unwrap();
        }
        log.append_blocking(AuditEvent::RefusalCounts {
            minute: audit::Timestamp::from_unix_millis(1_795_200_480_000),
            counts: [("unsigned".to_owned(), 3 + day % 4)].into(),
        })
        .unwrap();
        if day % 10 == 9 {
            log.append_blocking(AuditEvent::Stop {
                reason: "signal".to_owned(),
            })
            .unwrap();
        }
    }
    log.checkpoint(|text| node.sign(text)).unwrap();
    drop(log);
    node.key.to_file()
}

#[test]
fn a_month_of_three_customers_is_drawn_and_a_hostile_name_stays_text() {
    let directory = tempfile::tempdir().unwrap();
    let here = |name: &str| directory.path().join(name).display().to_string();
    std::fs::write(here("vkey"), a_month(&directory.path().join("audit"))).unwrap();
    let log = here("audit");
    let vkey = here("vkey");
    let out = here("month.html");
    let printed = crate::common::process::run(
        &format!(
            "audit report --log {log:?} --vkey {vkey:?} --from 2026-11-01 --to 2026-11-30 \
             --out {out:?} --json"
        ),
        &[],
    )
    .ok();
    let printed: serde_json::Value = serde_json::from_str(&printed).unwrap();
    assert_eq!(printed["verified"], json!(true));
    let path = directory.path().join("month.html");
    assert_well_formed(&path);
    let page = std::fs::read_to_string(&path).unwrap();
    assert!(!page.contains("<script"), "a name became markup");
    assert!(page.contains("Daily activity of &lt;script&gt;alert(1)&lt;/script&gt;"));
    assert_eq!(
        page.matches("<figure>").count(),
        5,
        "all, three customers, refusals"
    );
    assert!(page.contains("2026-11-18, client shares: 120"));
    let anomalies = section(&page, "anomalies");
    for rule in ["burst", "many-refused", "share-refused", "other-program"] {
        assert!(
            anomalies.contains(&format!(">{rule}</td>")),
            "{rule}: {anomalies}"
        );
    }
    assert!(!anomalies.contains(">killed</td>"), "{anomalies}");
    if std::env::var_os("DTA_TEST_LONG").is_some() {
        a_browser_shows(&path, directory.path());
    }
}

/// Opens the page in headless Chromium, which can reach no host. Returns what Chromium prints.
fn in_a_browser(page: &Path, directory: &Path, arguments: &[String]) -> String {
    let output = Command::new(crate::common::process::chromium())
        .args([
            "--headless=new",
            "--no-sandbox",
            "--disable-gpu",
            "--hide-scrollbars",
            "--virtual-time-budget=2000",
        ])
        .arg(format!(
            "--user-data-dir={}",
            directory.join("profile").display()
        ))
        .args(["--host-resolver-rules=MAP * ~NOTFOUND"])
        .args(arguments)
        .arg(format!("file://{}", page.display()))
        .env("HOME", directory)
        .output()
        .unwrap();

    assert!(
        output.status.success(),
        "{}",
        String::from_utf8_lossy(&output.stderr)
    );
    String::from_utf8_lossy(&output.stdout).into_owned()
}

/// Headless Chromium renders and prints the page, without running scripts or making requests.
fn a_browser_shows(page: &Path, directory: &Path) {
    let run = |arguments: &[String]| in_a_browser(page, directory, arguments);
    let picture = directory.join("page.png");
    let paper = directory.join("page.pdf");
    run(&[
        "--window-size=1100,2400".to_owned(),
        format!("--screenshot={}", picture.display()),
    ]);
    let bytes = std::fs::read(&picture).unwrap();
    assert!(
        bytes.starts_with(b"\x89PNG") && bytes.len() > 50_000,
        "{} bytes",
        bytes.len()
    );
    run(&[
        "--no-pdf-header-footer".to_owned(),
        format!("--print-to-pdf={}", paper.display()),
    ]);
    let bytes = std::fs::read(&paper).unwrap();
    assert!(
        bytes.starts_with(b"%PDF") && bytes.len() > 20_000,
        "{} bytes",
        bytes.len()
    );
    let seen = run(&["--dump-dom".to_owned()]);
    assert!(seen.contains("The log verifies."), "{seen}");
    assert!(
        !seen.contains("<script"),
        "a name became markup in the browser"
    );
    if let Some(keep) = std::env::var_os("DTA_KEEP_SCREENSHOT") {
        std::fs::copy(&picture, keep).unwrap();
    }
}

/// A key that signs like an HSM.
pub(crate) struct TestNodeKey {
    pair: aws_lc_rs::signature::Ed25519KeyPair,
    pub(crate) key: audit::VerifierKey,
}

impl TestNodeKey {
    pub(crate) fn new() -> Self {
        Self::for_authority(7)
    }

    pub(crate) fn for_authority(authority: u8) -> Self {
        use aws_lc_rs::signature::KeyPair;
        let pair = aws_lc_rs::signature::Ed25519KeyPair::from_seed_unchecked(&[7; 32]).unwrap();
        let public = pair.public_key().as_ref().try_into().unwrap();
        let key =
            audit::VerifierKey::ed25519(audit::LogOrigin::of_authority(&[authority; 32]), &public);
        Self { pair, key }
    }

    pub(crate) fn sign(&self, text: &[u8]) -> Result<Vec<u8>, std::convert::Infallible> {
        Ok(self.pair.sign(text).as_ref().to_vec())
    }
}

/// Starts at noon on 1 November 2026, and advances by a millisecond at each reading.
#[derive(Default)]
struct MonthClock(std::sync::atomic::AtomicU64);

impl MonthClock {
    fn set(&self, day: u64) {
        self.set_minute(day * 1_440);
    }

    fn set_minute(&self, minute: u64) {
        self.0
            .fetch_max(minute * 60_000, std::sync::atomic::Ordering::SeqCst);
    }
}

impl audit::Clock for MonthClock {
    fn now(&self) -> audit::ClockReading {
        // 2026-11-01T12:00:00Z
        const NOON: u64 = 1_793_534_400_000;
        let passed = self.0.fetch_add(1, std::sync::atomic::Ordering::SeqCst);
        audit::ClockReading {
            wall: audit::Timestamp::from_unix_millis(NOON + passed),
            monotonic_millis: passed,
        }
    }
}

#[test]
fn a_share_after_a_lock_fails_verify_and_heads_the_report() {
    let mut dta = Dta::unlocked("solo");
    assert_eq!(
        TestCustomer::register(&[&dta], "acme")
            .client_share(&dta, &new_identity())
            .status,
        200
    );
    dta.operator("lock").ok();
    dta.authority.as_mut().unwrap().kill();
    let share = dta
        .audit_entries()
        .into_iter()
        .find(|entry| entry["event"] == "client-share")
        .unwrap();
    let vkey = std::fs::read_to_string(dta.path("out/authority.vkey")).unwrap();
    let (log, _) = audit::AuditLog::open(
        &dta.path("state/audit"),
        &vkey.trim().parse().unwrap(),
        audit::LogOptions::default(),
    )
    .unwrap();
    let index = log
        .append_blocking(serde_json::from_value(share.clone()).unwrap())
        .unwrap()
        .index;
    drop(log);
    // The next run signs it.
    dta.start_authority();
    dta.authority.as_mut().unwrap().terminate();

    let verified = dta.audit_verify();
    assert!(
        verified
            .stdout
            .contains(&format!("IMPOSSIBLE: entry {index}, "))
            && !verified.stdout.contains("verified"),
        "{verified:?}"
    );
    verified.failed(4);
    let day = &share["time"].as_str().unwrap()[..10];
    let [log, key, out] =
        ["state/audit", "out/authority.vkey", "page.html"].map(|name| dta.arg(name));
    dta.dta(&format!(
        "audit report --log {log:?} --vkey {key:?} --from {day:?} --to {day:?} --out {out:?}"
    ))
    .failed(4);
    let page = std::fs::read_to_string(out).unwrap();
    for printed in [
        "entries that no honest authority would write",
        "the authority was sealed",
        vkey.trim(),
        dta.dta("--version").ok().trim(),
    ] {
        assert!(page.contains(printed), "{printed}");
    }
}
