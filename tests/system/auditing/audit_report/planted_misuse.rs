//! Misuse planted in an ordinary quarter of a customer with 150 devices, whose permits outnumber all else.

use std::path::Path;
use std::sync::Arc;

use audit::{AuditLog, LogOptions};
use serde_json::{Value, json};

use super::{MonthClock, TestNodeKey, assert_well_formed, in_a_browser, section};
use crate::common::process::run;

const DEVICES: u64 = 150;
const KEY: &str = "BhJw2PE3zR6qJZvIb0oMcA";
/// 2026-12-21, in days since the log began.
const NIGHT_OF_THE_THEFT: u64 = 50;

/// What an attacker does with a copy of the customer's signing key.
#[derive(Clone, Copy, Debug)]
enum Misuse {
    ServerShare,
    AllClientShares,
    RevokingEverybody,
    Lift,
    FurtherKey,
}

#[test]
fn an_ordinary_quarter_lists_nothing_and_its_routine_takes_two_rows() {
    let directory = tempfile::tempdir().unwrap();
    let (printed, page) = report_of(directory.path(), &[]);

    assert_eq!(printed["anomalies"], 0, "{}", section(&page, "anomalies"));
    assert!(page.contains("None of the rules below found anything."));
    for (id, expected) in [
        ("backups", "91 backups by user 0"),
        ("gaps", "quiet nights without an entry"),
    ] {
        let rows = rows(&page, id);
        assert!(rows.len() == 1 && rows[0].contains(expected), "{rows:?}");
    }

    let place = |id: &str| page.find(&format!("<section id=\"{id}\">")).unwrap();
    let order = ["anomalies", "changes", "gaps", "backups", "days"];
    assert!(order.map(place).is_sorted());
}

#[test]
fn each_kind_of_misuse_heads_the_report_of_its_quarter() {
    for (misuse, rule, what) in [
        (
            Misuse::ServerShare,
            "server-share",
            "fetched the server share of k1 again, after entry 6 of 2026-11-01",
        ),
        (Misuse::AllClientShares, "burst", "acme: 152 client shares"),
        (Misuse::RevokingEverybody, "burst", "acme: 150 revocations"),
        (Misuse::Lift, "lift", "lifted a revocation"),
        (
            Misuse::FurtherKey,
            "signing-key",
            "with the roles enrol, permit; requested by signing key BhJw",
        ),
    ] {
        let directory = tempfile::tempdir().unwrap();
        let (printed, page) = report_of(directory.path(), &[misuse]);

        let rows = rows(&page, "anomalies");
        assert_eq!(printed["anomalies"], 2, "{misuse:?}: {rows:?}");
        for expected in [&format!(">{rule}</td>"), ">2026-12-21", what] {
            assert!(rows[0].contains(expected), "{expected}: {rows:?}");
        }
        assert!(rows[1].contains(">other-program</td>"), "{rows:?}");
    }
}

/// With `DTA_UPDATE_GOLDEN`, the top of this page becomes the manual's picture.
#[test]
fn a_theft_shows_in_the_chart_beside_the_permits() {
    let directory = tempfile::tempdir().unwrap();
    let theft = [Misuse::ServerShare, Misuse::AllClientShares, Misuse::Lift];
    let (_, page) = report_of(directory.path(), &theft);

    let path = directory.path().join("quarter.html");
    assert_well_formed(&path);
    for bar in ["client shares: 152", "server shares: 1", "lifts: 1"] {
        let tallest = format!("height=\"36\"><title>2026-12-21, {bar}</title>");
        assert!(section(&page, "numbers").contains(&tallest), "{bar}");
    }

    if std::env::var_os("DTA_UPDATE_GOLDEN").is_some() {
        let root = env!("CARGO_MANIFEST_DIR");
        let arguments = [
            "--window-size=1040,1236".to_owned(),
            format!("--screenshot={root}/docs/images/audit-report.png"),
        ];
        in_a_browser(&path, directory.path(), &arguments);
    }
}

/// Writes the quarter's log and its report. Returns what the command prints, and the page.
fn report_of(directory: &Path, misuses: &[Misuse]) -> (Value, String) {
    let [log, vkey, out] =
        ["audit", "vkey", "quarter.html"].map(|name| directory.join(name).display().to_string());
    std::fs::write(&vkey, write_quarter(Path::new(&log), misuses)).unwrap();

    // The customer's own fetch of the server share lies before the period.
    let period = "--from 2026-11-02 --to 2027-01-31 --json";
    let printed = run(
        &format!("audit report --log {log:?} --vkey {vkey:?} --out {out:?} {period}"),
        &[],
    )
    .ok();

    let page = std::fs::read_to_string(out).unwrap();
    (serde_json::from_str(&printed).unwrap(), page)
}

/// The rows of a section's table, without its head.
fn rows<'a>(page: &'a str, id: &str) -> Vec<&'a str> {
    let rows = section(page, id).split("<tr>").skip(2);
    rows.map(|row| row.split_once("</tr>").unwrap().0).collect()
}

/// Returns the text of the verifier key.
fn write_quarter(directory: &Path, misuses: &[Misuse]) -> String {
    let node = TestNodeKey::new();
    let clock = Arc::new(MonthClock::default());
    let options = LogOptions {
        clock: Arc::clone(&clock) as _,
        reserve_bytes: 4_096,
        ..LogOptions::default()
    };
    let log = AuditLog::create(directory, &node.key, options, |text| node.sign(text)).unwrap();
    let mut east = SimulatedDtaLog {
        log,
        generation: 1,
        requests: 0,
    };
    east.begin();

    for day in 1..=92_u64 {
        // The timers run at 02:00, with a delay.
        clock.set_minute(day * 1_440 - 600 + day * 7 % 30);
        east.night();
        if day == NIGHT_OF_THE_THEFT {
            for misuse in misuses {
                east.plant(*misuse);
            }
        }

        clock.set(day);
        east.working_day(day);
        // A lesser finding comes earlier in the log than the misuse.
        if day == 3 && !misuses.is_empty() {
            east.write(json!({"event": "config-reloaded", "config": hash(0xc1), "waiting": []}));
        }
    }

    east.log.checkpoint(|text| node.sign(text)).unwrap();
    node.key.to_file()
}

/// Writes the entries that a D-TA would write.
struct SimulatedDtaLog {
    log: AuditLog,
    generation: u64,
    requests: u64,
}

impl SimulatedDtaLog {
    /// The founding, the unlock and the customer's set-up.
    fn begin(&mut self) {
        let holders = json!([{"index": 1, "holder": "alice"}]);
        let set = json!({"set": "5e".repeat(16), "epoch": 1, "m": 1, "n": 1, "holders": holders});
        let quorum = |m: u8, names: &[&str]| {
            let people = names
                .iter()
                .map(|name| json!({"name": name, "keys": hash(0x4b)}));
            json!({"m": m, "people": Vec::from_iter(people), "set": "5e".repeat(16), "epoch": 1})
        };
        let powers = json!({
            "holders": quorum(1, &["alice"]), "recovery": quorum(2, &["fred", "gina", "hans"]),
            "admin": {"m": 0, "people": []}, "approvers": quorum(2, &["xena", "yves"]),
        });
        let founded = json!({"event": "ceremony-init", "authority": "07".repeat(32), "name": "east", "powers": powers});
        self.write(merged(founded, set.clone()));
        self.write(json!({
            "event": "start", "version": "0.5.0", "binary": hash(0xb1), "config": hash(0xc0), "generation": 0,
        }));
        let unlocked = json!({"event": "unlocked", "session": "2f1c", "generation": 0});
        self.write(merged(unlocked, set));

        self.of_acme(json!({"event": "customer-added"}));
        let roles = ["enrol", "lift", "permit", "revoke", "server-share"];
        self.of_acme(json!({"event": "key-added", "alg": "ed25519", "roles": roles}));
        self.of_acme(json!({
            "event": "master-key-created", "suite": "RO", "commitment": "c0".repeat(48),
        }));
        self.of_acme(json!({"event": "server-share"}));
    }

    fn night(&mut self) {
        self.write(json!({
            "event": "backup-made", "backup": hash(0xba), "size": 21_345,
            "generation": self.generation, "operator": 0,
        }));
        let identities: Vec<_> = (0..DEVICES).map(hash).collect();
        self.of_acme(json!({
            "event": "time-permits", "identities": identities, "from": "2026-11-01", "days": 1, "chunk": 0,
        }));
    }

    /// On most days a few people enrol a device, and now and then somebody loses one.
    fn working_day(&mut self, day: u64) {
        for device in 0..day % 4 {
            self.client_share(DEVICES + 4 * day + device);
        }
        if day.is_multiple_of(9) {
            self.revoke(day);
        }
    }

    fn plant(&mut self, misuse: Misuse) {
        match misuse {
            Misuse::ServerShare => self.of_acme(json!({"event": "server-share"})),
            Misuse::AllClientShares => (0..DEVICES).for_each(|device| self.client_share(device)),
            Misuse::RevokingEverybody => (0..DEVICES).for_each(|device| self.revoke(device)),
            Misuse::Lift => {
                self.generation += 1;
                self.of_acme(json!({"event": "revocation-lifted", "identities": [hash(9)]}));
            }
            Misuse::FurtherKey => {
                self.generation += 1;
                self.of_acme(json!({
                    "event": "key-added", "keyid": "kKr0cMVOdKxqvKOaQxVbVg", "alg": "ed25519",
                    "roles": ["enrol", "permit"], "order": hash(0x0d), "signed_by": KEY,
                }));
            }
        }
    }

    fn client_share(&mut self, device: u64) {
        self.of_acme(json!({"event": "client-share", "identity": hash(device)}));
    }

    fn revoke(&mut self, device: u64) {
        self.generation += 1;
        self.of_acme(json!({
            "event": "identity-revoked", "identities": [hash(device)],
            "from": "2026-11-01", "effective_from": "2026-11-01",
        }));
    }

    /// Adds the fields of a request and of a change. Each event keeps those that it has.
    fn of_acme(&mut self, event: Value) {
        self.requests += 1;
        let common = json!({
            "customer": "acme", "key": "k1", "keyid": KEY, "generation": self.generation,
            "nonce": format!("nonce-{:010}", self.requests), "expires": 1_795_200_540,
        });
        self.write(merged(common, event));
    }

    fn write(&self, event: Value) {
        let event = serde_json::from_value(event).unwrap();
        self.log.append_blocking(event).unwrap();
    }
}

/// The fields of both objects. The second one's prevail.
fn merged(mut first: Value, second: Value) -> Value {
    for (name, value) in second.as_object().unwrap() {
        first[name] = value.clone();
    }
    first
}

fn hash(number: u64) -> String {
    format!("{number:04x}").repeat(16)
}
