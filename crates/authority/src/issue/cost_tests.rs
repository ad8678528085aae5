//! Guards against regressions in the cost of a request. It counts instructions, because timings are noisy on a shared
//! machine.
#![allow(clippy::unwrap_used)]

use std::collections::BTreeMap;
use std::process::Command;
use std::sync::Arc;
use std::time::{Duration, Instant};
use std::{env, fs};

use audit::{Clock, Log, Options, Origin, Reading, Timestamp, VerifierKey};
use bytes::Bytes;
use futures_util::FutureExt;
use serde_json::json;
use service::http::request_parts;
use service::lane::{Message, Reader};
use service::routes::Call;
use wire::api::PermitDate;
use wire::keys::{Algorithm, SigningKey};
use wire::signature::{Content, Expected, verify_head};

use super::decide::{Arrived, Decision, Memory, decide};
use super::reply::Draft;
use crate::testing::{NOW, World, signed};

const FIGURES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../tests/instructions.toml");
const REQUESTS: [(&str, Call, u8); 3] = [
    ("client-share", Call::ClientShare, 1),
    ("one-permit", Call::TimePermits, 1),
    ("ten-permits", Call::TimePermits, 10),
];
/// The test takes the lowest count of this many rounds. The other rounds may fill a table or seed a generator.
const ROUNDS: usize = 4;

#[test]
fn no_request_takes_three_percent_more_instructions_than_recorded() {
    let counts = count();
    // On any processor: a permit hashes once more than a share, not three times more.
    assert!(
        counts["one-permit"] < counts["client-share"] * 3 / 2,
        "{counts:?}"
    );
    let mut figures: BTreeMap<String, BTreeMap<String, u64>> =
        toml::from_str(&fs::read_to_string(FIGURES).unwrap()).unwrap();
    if env::var_os("DTA_UPDATE_GOLDEN").is_some() {
        figures.insert(processor(), counts.clone());
        fs::write(FIGURES, toml::to_string(&figures).unwrap()).unwrap();
    }
    for (name, recorded) in figures.get(&processor()).into_iter().flatten() {
        let count = counts[name];
        assert!(
            (recorded * 90..=recorded * 103).contains(&(count * 100)),
            "{name}: {count} instructions, recorded are {recorded}; see docs/performance.md"
        );
    }
}

/// The libraries pick their code by processor, and ADX marks a recent one. Valgrind hides ADX itself.
fn processor() -> String {
    let has_adx = fs::read_to_string("/proc/cpuinfo")
        .unwrap()
        .contains(" adx");
    [env::consts::ARCH, if has_adx { "-adx" } else { "" }].concat()
}

fn count() -> BTreeMap<String, u64> {
    let directory = tempfile::tempdir().unwrap();
    let out = directory.path().join("out");
    let ran = Command::new("valgrind")
        .arg("--tool=callgrind")
        .arg(concat!("--dump-after=", module_path!(), "::dump"))
        .arg(format!("--callgrind-out-file={}", out.display()))
        .arg(env::current_exe().unwrap())
        .args(["--ignored", "the_requests_that_are_counted"])
        .output()
        .expect("no valgrind here; packaging/scripts/prerequisites.sh tests installs it");
    assert!(ran.status.success(), "{ran:?}");
    // Every other dump counts the preparation.
    let mut totals = (2..).step_by(2).map(|number: u32| {
        let dump = fs::read_to_string(out.with_extension(number.to_string())).unwrap();
        dump.rsplit_once("totals:")
            .unwrap()
            .1
            .trim()
            .parse()
            .unwrap()
    });
    REQUESTS
        .map(|(name, ..)| (name.to_owned(), totals.by_ref().take(ROUNDS).min().unwrap()))
        .into()
}

/// The proxy's signature check, the lane's encoding, the authority's decision, the signed reply and the log entry.
#[test]
#[ignore = "the guard runs it under valgrind"]
fn the_requests_that_are_counted() {
    let (keyring, names, key, directory) = World::new().into_keyring();
    let (memory, now) = (Memory::default(), NOW);
    let log = new_log(&directory.path().join("audit"));
    for (_, call, count) in REQUESTS.into_iter().flat_map(|one| [one; ROUNDS]) {
        let identities = Vec::from_iter((0..count).map(|byte| hex::encode([byte; 32])));
        let today = PermitDate::from_unix_seconds(now).unwrap();
        let body = Bytes::from(
            match call {
                Call::ClientShare => json!({ "identity": identities[0] }),
                _ => json!({ "identities": identities, "from": today, "days": 1 }),
            }
            .to_string(),
        );
        let head = signed(&names, &key, call, &body, now);
        let expected = Expected {
            public_authority: &names.public_authority,
            authority_id_hex: &names.authority_id_hex,
            now_unix: now,
        };
        let arrived = Arrived {
            call,
            head: &head,
            body: &body,
            now,
            moment: Instant::now(),
        };
        let known = |_: &str| Some(key.verifying_key().clone());
        let message = Message {
            id: 1,
            start: call.path().into(),
            fields: head.headers.clone(),
            body: body.clone(),
        };
        dump();
        let verified = verify_head(&request_parts(&head), Content::Present, &expected, known);
        verified.unwrap().check_body(&body).unwrap();
        let mut sent = Vec::new();
        message.write(&mut sent);
        let received = Reader::new(&sent[..]).next().now_or_never().flatten();
        let issued = match decide(&arrived, &names, &keyring, &memory).decision {
            Decision::Issue(issued) => issued,
            Decision::Permits(order) => order.chunk(0, &keyring, now).unwrap(),
            _ => panic!("nothing was issued"),
        };
        let checkpoint = log.last_checkpoint();
        let signed = Draft::share(issued).sign(&arrived, &checkpoint, &keyring.response.key);
        let (reply, event) = signed.unwrap();
        log.append_blocking(event.unwrap()).unwrap();
        dump();
        assert!(reply.status() == 200 && received == Some(message));
    }
}

fn new_log(directory: &std::path::Path) -> Log {
    let key = SigningKey::generate(Algorithm::Ed25519).unwrap();
    let public = key.verifying_key().as_bytes().try_into().unwrap();
    let verifier = VerifierKey::ed25519(Origin::of_authority(&[7; 32]), public);
    let options = Options {
        clock: Arc::new(Stopped),
        max_wait: Duration::from_secs(600),
        ..Options::default()
    };
    Log::create(directory, &verifier, options, |text| {
        key.sign(text).map(Vec::from)
    })
    .unwrap()
}

/// The log's usual clock reads a page that Valgrind unmaps.
struct Stopped;

impl Clock for Stopped {
    fn now(&self) -> Reading {
        Reading {
            wall: Timestamp::from_unix_millis(NOW * 1_000),
            monotonic_millis: 0,
        }
    }
}

/// After each call, Valgrind writes its count and starts a new one.
#[inline(never)]
fn dump() {
    std::hint::black_box(module_path!());
}
