//! The PIN-oracle rule: nothing that tests a PIN is in any log or file.

use std::os::unix::net::UnixStream;
use std::path::PathBuf;
use std::process::Command;

use ceremony::keys::passphrase::Passphrase;
use ceremony::keys::{HolderSecrets, sharefile};
use serde_json::{Value, json};
use sha2::{Digest, Sha256, Sha512};

use crate::common::customer::{TestCustomer, new_identity, send_with};
use crate::common::http::HttpResponse;
use crate::common::process::ServerProcess;
use crate::common::secret_search::{SecretSearch, content_of, encodings, files_of, written_by};
use crate::common::{Dta, write_private};

#[test]
fn no_share_proof_or_hash_of_one_is_in_any_log_or_file() {
    let mut dta = Dta::initialise("solo", 2, 3);
    let mut hsm = start_hsm_with_a_log(&dta);
    dta.start_authority();
    dta.start_proxy();
    dta.unlock(&[1, 2]);
    let customer = TestCustomer::register(&[&dta], "acme");
    write_private(&customer.path("policy.toml"), "require_sealed = []\n");
    let policy = customer.arg("policy.toml");
    dta.operator(&format!("customer policy set acme --file {policy:?}"))
        .ok();
    let identity = new_identity();
    let mut seen = IssuedSecrets::default();
    let mut nonce = [0; 16];
    for encoding in ["compressed", "uncompressed", "milagro", "miracl"] {
        let mut ask = |path: &str, mut body: Value, accept: &str| {
            body["encoding"] = encoding.into();
            let draft = customer.draft(&dta, path, &body);
            nonce = draft.nonce;
            let mut fields = customer.sign(&draft);
            fields.push(("accept".to_owned(), accept.to_owned()));
            let answer = send_with(&dta, &draft, &fields);
            let reply_text = String::from_utf8_lossy(&answer.body);
            assert_eq!(answer.status, 200, "{reply_text}");
            answer
        };
        let days = json!({
            "identities": [identity, new_identity()], "from": crate::api::bad_requests::day(0), "days": 2, "proof": true
        });
        let client = json!({ "identity": identity, "proof": true });
        let document = "application/json";
        let lines = "application/x-ndjson";
        seen.open(&ask("/v1/client-shares", client, document));
        seen.open(&ask("/v1/server-shares", json!({}), document));
        seen.open(&ask("/v1/time-permits", days.clone(), document));
        seen.open(&ask("/v1/time-permits", days, lines));
    }
    // Sealed shares too, since the command line requests only those.
    for what in [
        &["client-share", "--identity", &identity, "--raw"][..],
        &["server-share", "--raw"],
        &["time-permit", "--identity", &identity, "--raw"],
    ] {
        seen.share(customer.request(what).ok().trim());
    }
    let needles: Vec<_> = seen.needles.into_iter().collect();
    assert!(seen.shares > 40 && needles.len() > 150, "{}", needles.len());
    let search = SecretSearch::new(&needles);

    // The write-ahead log exists only while the authority runs.
    let mut files = files_of(&dta);
    let processes = [
        &hsm,
        dta.authority.as_ref().unwrap(),
        dta.proxy.as_ref().unwrap(),
    ];
    // Only root can see the authority's open files.
    files.extend(
        processes
            .iter()
            .flat_map(|process| written_by(process.id())),
    );
    search.assert_in_none(&files);
    the_search_would_find_them(&search, &files, &needles);
    let commitment = commitment(&customer);
    assert_written(&files, "state.db-wal", &commitment);
    assert_written(&files, "journal", &nonce);

    dta.authority.as_mut().unwrap().terminate();
    dta.proxy.as_mut().unwrap().terminate();
    hsm.terminate();
    let files = files_of(&dta);
    search.assert_in_none(&files);
    assert_written(&files, "state.db", &commitment);
    // Check that each log is useful evidence: it has debug output, and comes from this run.
    let token = dta.hsm.label().as_bytes();
    let id = dta.authority_id().as_bytes();
    assert_written(&files, "hsm.log", token);
    for file in ["hsm.log", "authority.log", "proxy.log"] {
        assert_written(&files, file, b"DEBUG");
    }
    assert_written(&files, ".checkpoint", id);
    assert!(
        files
            .iter()
            .any(|file| file.starts_with(dta.hsm.token_directory()))
    );
}

/// Starts the HSM process as installed, with its log in a file beside the others.
fn start_hsm_with_a_log(dta: &Dta) -> ServerProcess {
    let mut command = Command::new(crate::common::process::dta());
    command
        .args(["hsm", "--config"])
        .arg(dta.hsm.config_path())
        .envs([dta.hsm.environment()])
        .env("DTA_LOG", dta.log_level);
    let mut hsm = ServerProcess::start(command, &dta.path("hsm.log"));
    let socket = dta.hsm.socket();
    hsm.wait_until("listening", || UnixStream::connect(&socket).is_ok());
    hsm
}

/// Plants one of the secrets in the middle of each file's content, in each encoding in turn.
#[track_caller]
fn the_search_would_find_them(search: &SecretSearch, files: &[PathBuf], needles: &[Vec<u8>]) {
    for (number, file) in files.iter().enumerate() {
        let needle = &needles[number % needles.len()];
        let all = encodings(needle);
        let (form, text) = &all[number % all.len()];
        let mut content = content_of(file);
        let middle = content.len() / 2;
        content.splice(middle..middle, text.iter().copied());
        // The search also covers a share's coordinates, and may find one first.
        let found = search.find(&content).map(|(bytes, _)| bytes.as_str());
        let is_part = found.is_some_and(|found| hex::encode(needle).contains(found));
        assert!(is_part, "{found:?} for {form} in {}", file.display());
    }
}

/// Asserts that a non-secret value appears in the named file, which shows that the file was written and searched.
#[track_caller]
fn assert_written(files: &[PathBuf], name: &str, what: &[u8]) {
    let search = |file: &PathBuf| {
        let content = content_of(file);
        let all = encodings(what);
        all.iter()
            .any(|(_, form)| content.windows(form.len()).any(|window| window == form))
    };
    let mut named = files
        .iter()
        .filter(|file| file.to_string_lossy().ends_with(name));
    assert!(
        named.any(search),
        "{} in no {name}: {files:?}",
        hex::encode(what)
    );
}

/// The commitment that a customer has pinned: public, and in the state.
fn commitment(customer: &TestCustomer) -> Vec<u8> {
    let pins = std::fs::read_to_string(customer.path("customer.toml")).unwrap();
    let pins: toml::Table = toml::from_str(&pins).unwrap();
    let commitment = &pins["dta"][0]["keys"]["k1"]["commitment"];
    hex::decode(commitment.as_str().unwrap()).unwrap()
}

/// What was issued in the clear, and anything that could confirm a guess at it.
#[derive(Default)]
struct IssuedSecrets {
    needles: std::collections::BTreeSet<Vec<u8>>,
    shares: usize,
}

impl IssuedSecrets {
    /// Collects an unsealed reply's shares, proofs, digest and signature, and the same for each line of a stream.
    fn open(&mut self, answer: &HttpResponse) {
        let text = std::str::from_utf8(&answer.body).unwrap();
        for line in text.lines() {
            let line: Value = serde_json::from_str(line).unwrap();
            if let Some(content) = line["content"].as_str() {
                self.hashes_of(content.as_bytes());
                self.value(&serde_json::from_str(content).unwrap());
                let signature = hex::decode(line["signature"].as_str().unwrap()).unwrap();
                self.needles.insert(signature);
            }
            self.value(&line);
        }
        self.hashes_of(&answer.body);
        if let Some(signature) = answer.header("signature") {
            let encoded = signature.trim_start_matches("dta=:").trim_end_matches(':');
            use base64::Engine as _;
            let bytes = base64::engine::general_purpose::STANDARD.decode(encoded);
            self.needles.insert(bytes.unwrap());
        }
    }

    /// Every `share` and `proof` in a body.
    fn value(&mut self, value: &Value) {
        match value {
            Value::Array(values) => values.iter().for_each(|value| self.value(value)),
            Value::Object(members) => {
                for (name, value) in members {
                    match (name.as_str(), value) {
                        ("share", Value::String(share)) => self.share(share),
                        ("proof", Value::String(proof)) => {
                            let proof = hex::decode(proof).unwrap();
                            self.hashes_of(&proof);
                            self.needles.insert(proof);
                        }
                        (_, value) => self.value(value),
                    }
                }
            }
            _ => {}
        }
    }

    /// A share in hex, its coordinates, and the hashes of both forms. The x coordinate is what all encodings of G1 share.
    fn share(&mut self, share: &str) {
        self.shares += 1;
        let bytes = hex::decode(share).unwrap();
        self.hashes_of(&bytes);
        self.hashes_of(share.as_bytes());
        // Skip the first byte (flags or SEC 1 prefix), which only some encodings have.
        self.needles.insert(bytes[1..48].to_vec());
        self.needles.insert(bytes);
    }

    fn hashes_of(&mut self, bytes: &[u8]) {
        self.needles.insert(Sha256::digest(bytes).to_vec());
        self.needles.insert(Sha512::digest(bytes).to_vec());
    }
}

#[test]
fn a_share_that_was_entered_is_in_no_file_or_log_whatever_becomes_of_its_session() {
    let mut dta = Dta::initialise("solo", 2, 2);
    dta.start();
    dta.enter_share(1, &dta.share(1)).ok();
    dta.operator("session close").ok();
    assert_eq!(dta.status()["accepted"], serde_json::json!([]));
    dta.enter_share(1, &dta.share(1)).ok();
    dta.authority.as_mut().unwrap().kill();
    let files = files_of(&dta);
    assert!(files.len() > 10, "{files:?}");
    SecretSearch::new(&[share_value(&dta, 1)]).assert_in_none(&files);
    dta.start_authority();
    dta.unlock(&[1, 2]);
}

/// Holder `number`'s share value, without its public header and trailing checksum.
pub fn share_value(dta: &Dta, number: u8) -> Vec<u8> {
    let passphrase = Passphrase::from_file(&dta.path("passphrase")).unwrap();
    let holder = HolderSecrets::open(&dta.holder_key(number), &passphrase).unwrap();
    let share = sharefile::open(&dta.share(number), &holder).unwrap();
    let encoded = share.encoded();
    encoded[encoded.len() - 40..encoded.len() - 8].to_vec()
}

#[test]
fn no_process_leaves_a_core_file_and_no_unit_swaps() {
    let dta = Dta::unlocked("solo");
    let has_no_core = |id: u32| {
        let limits = std::fs::read_to_string(format!("/proc/{id}/limits")).unwrap();
        let line = limits
            .lines()
            .find_map(|line| line.strip_prefix("Max core file size"));
        line.unwrap().split_whitespace().eq(["0", "0", "bytes"])
    };
    let servers = [&dta.authority, &dta.proxy].map(|server| server.as_ref().unwrap().id());
    assert!(servers.into_iter().all(has_no_core) && has_no_core(dta.hsm.server().id()));
    let customer = TestCustomer::register(&[&dta], "acme");
    let share = customer.arg("server.share");
    customer
        .request(&format!("server-share --out {share:?}"))
        .ok();
    let mut command = std::process::Command::new(crate::common::process::dta());
    command.args([
        "device",
        "server",
        "--listen",
        "127.0.0.1:0",
        "--server-share",
        &share,
    ]);
    let mut tool = crate::common::process::ServerProcess::start(command, &dta.path("device.log"));
    let id = tool.id();
    tool.wait_until("no core file", || has_no_core(id));
    for unit in ["dta-authority@", "dta-hsm@", "dta-proxy"] {
        let path = format!("{}/systemd/{unit}.service", env!("CARGO_MANIFEST_DIR"));
        assert!(
            std::fs::read_to_string(path)
                .unwrap()
                .contains("\nMemorySwapMax=0\n"),
            "{unit}"
        );
    }
}
