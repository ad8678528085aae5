//! A D-TA with a history, founded on a real token and run within the test's own process.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use base::error::causes;
use base::time::unix_seconds;
use bytes::Bytes;
use ceremony::keys::HolderSecrets;
use ceremony::keys::sharefile::OpenedShare;
use ceremony::terminal::screens::wall_clock;
use ceremony::terminal::{Echo, Turn};
use ceremony::unlock::{Question, Seen, examine};
use hsm::harness::SoftHsm;
use http_body_util::{BodyExt, Full};
use hyper::http::request;
use operator_protocol::operator::{Answer, Op};
use operator_protocol::session::SessionPurpose;
use serde_json::{Value, json};
use server_support::routes::Call;
use test_ceremony::TestDta;
use wire::api::{AuthorityIdHex, PermitDate, Suite};
use wire::keys::{Algorithm, SigningKey};

use crate::issue::decide::Names;
use crate::start::{self, Digests};
use crate::testing::{directory_in_memory, signed};
use crate::{Config, Parts, assemble};

/// In the end `active` is served, `suspended` is suspended, the key of `robbed` is revoked, and `limited` gets no
/// client shares.
const CUSTOMERS: [&str; 4] = ["active", "suspended", "robbed", "limited"];
const REVOKED: [u8; 32] = [0xdd; 32];
/// An identity that got no permit before the stop.
pub(super) const FRESH: [u8; 32] = [0xff; 32];

/// Everything that a D-TA grants or waives, one line each.
pub(super) type Grants = BTreeSet<String>;

pub(super) struct Site {
    hsm: SoftHsm,
    directory: tempfile::TempDir,
    config: Config,
    holder: HolderSecrets,
    share: OpenedShare,
    keys: [SigningKey; 4],
    runtime: tokio::runtime::Runtime,
    /// Copies of `disk`, which holds `state` and `anchor`. The last copy is the final state.
    pub(super) copies: Vec<PathBuf>,
    /// Label and value of the token's checkpoint at the end.
    kept: (String, Vec<u8>),
    /// A request that was answered before the end.
    answered: Option<request::Parts>,
    /// What a forger needs to know: the tag of [`FRESH`] and the id of the unlock set.
    pub(super) known: Value,
}

impl Site {
    /// If `killed`, the last run ends without `stop`.
    pub(super) fn with_history(killed: bool) -> Self {
        let mut site = Self::found();
        site.run(false, |site, parts| {
            for (name, key) in CUSTOMERS.into_iter().zip(&site.keys) {
                let name = name.to_owned();
                let key_pem = key.verifying_key().to_pem();
                let add = Op::CustomerAdd {
                    name,
                    key_pem,
                    suite: Suite::Ro,
                    roles: Vec::new(),
                    lift_key_pem: None,
                };
                parts.controller.perform(add, 0.into()).unwrap();
            }
        });
        site.run(false, |site, parts| {
            let name = "suspended".to_owned();
            parts
                .controller
                .perform(Op::CustomerSuspend { name }, 0.into())
                .unwrap();
            site.ask(parts, 0, Call::Revoke, &about(REVOKED)).unwrap();
            // The writer waits only a second for this, which may be too short on a busy machine.
            assert!((0..20).any(|_| parts.tasks.checkpointer.rotate().is_ok()));
        });
        site.run(killed, |site, parts| {
            let head = site.sign(parts, 0, Call::ClientShare, &about(FRESH));
            site.answered = Some(head.clone());
            site.send(parts, Call::ClientShare, head, &about(FRESH))
                .unwrap();
            let name = "limited".to_owned();
            let policy = toml::from_str("operations = ['time-permit']").unwrap();
            parts
                .controller
                .perform(Op::PolicySet { name, policy }, 0.into())
                .unwrap();
            let name = "robbed".to_owned();
            let keyid = site.keys[2].verifying_key().keyid().to_owned();
            parts
                .controller
                .perform(Op::KeyRevoke { name, keyid }, 0.into())
                .unwrap();
            let chain = parts.issuer.status().manifests();
            site.kept.0 = state::checkpoint_label(&chain.authority_id());
            site.known["set"] = json!(chain.current().unlock.set_id());
            let read = parts.tasks.log.read_back(|entry, _| {
                if entry.event == Some(audit::EventName::ClientShare) {
                    site.known["tag"] = entry.fields()["identity"].clone();
                }
            });
            read.unwrap();
        });
        site.kept.1 = site.hsm.client().get_data(&site.kept.0).unwrap();
        site
    }

    pub(super) fn disk(&self) -> PathBuf {
        self.directory.path().join("disk")
    }

    /// Resets the disk and the token to the end of the history.
    pub(super) fn reset(&self) {
        replace(self.copies.last().unwrap(), &self.disk());
        self.hsm
            .client()
            .put_data(&self.kept.0, &self.kept.1)
            .unwrap();
    }

    /// What the D-TA grants, or why it does not start or unlock. The first start signs the log, so a second start is
    /// checked too.
    pub(super) fn grants(&self) -> Result<Grants, String> {
        let first = self.unlocked()?;
        let mut grants = self.probe(&first);
        drop(first);
        let second = self.unlocked().expect("what unlocked once unlocks again");
        grants.extend(self.probe(&second));
        if let Some(reply) = self.ask(&second, 0, Call::Revoke, &about(FRESH)) {
            let from: PermitDate = reply["effective_from"].as_str().unwrap().parse().unwrap();
            if from.day_number() > today().day_number() + 40 {
                grants.insert(format!("a revocation is put off until {from}"));
            }
            let permit = self.ask(&second, 0, Call::TimePermits, &permits(FRESH));
            grants.extend(permit.map(|_| "a permit after a new revocation".to_owned()));
        }
        Ok(grants)
    }

    fn probe(&self, parts: &Parts) -> Grants {
        let mut grants = Grants::new();
        for (number, name) in CUSTOMERS.into_iter().enumerate() {
            let share = self.ask(parts, number, Call::ClientShare, &about([1; 32]));
            grants.extend(share.map(|reply| format!("{name} gets the share {}", reply["share"])));
            let permit = self.ask(parts, number, Call::TimePermits, &permits(REVOKED));
            grants.extend(permit.map(|_| format!("{name} gets a permit")));
        }
        let again = self.send(
            parts,
            Call::ClientShare,
            self.answered.clone().unwrap(),
            &about(FRESH),
        );
        grants.extend(again.map(|_| "a request is answered twice".to_owned()));
        let drill = parts
            .issuer
            .status()
            .last_drill(self.known["set"].as_str().unwrap());
        grants.extend(drill.map(|_| "a drill counts".to_owned()));
        let transcript = parts.controller.shared.plans.transcript();
        grants.extend(transcript.map(|hash| format!("the approvers of {hash} count")));
        grants
    }

    fn run(&mut self, killed: bool, work: impl FnOnce(&mut Self, &Parts)) {
        let parts = self.unlocked().unwrap();
        work(self, &parts);
        if !killed {
            parts.tasks.finish();
        }
        parts.tasks.log.wait_for_tiles(Duration::from_secs(60));
        drop(parts);
        let copy = self.directory.path().join(self.copies.len().to_string());
        replace(&self.disk(), &copy);
        self.copies.push(copy);
    }

    pub(super) fn unlocked(&self) -> Result<Parts, String> {
        let digests = Digests {
            binary: [0; 32],
            config: [0; 32],
        };
        let found = start::open(&self.config, digests).map_err(|error| causes(&error))?;
        let parts = assemble(&self.config, found);
        let perform = |op| {
            parts
                .controller
                .perform(op, 0.into())
                .map_err(|problem| problem.to_string())
        };
        let opened = perform(Op::SessionOpen {
            purpose: "unlock".to_owned(),
            minutes: None,
        })?;
        let Answer::SessionReply(opened) = opened else {
            panic!("{opened:?}")
        };
        let question = Question {
            session: &opened.session,
            chain: &parts.issuer.status().manifests(),
            purpose: SessionPurpose::Unlock,
            now: wall_clock(),
            // The holder remembers no epochs, so the authority must detect tampering itself.
            seen: &Seen::default(),
            holder: &self.holder,
            share: &self.share,
        };
        let answerable = examine(question).unwrap();
        let agreed = Turn::Scripted(Echo::Nowhere).take(question.holder, &answerable);
        let envelope = agreed.unwrap().give_share().unwrap();
        perform(Op::ShareSubmit {
            session: Box::new(opened.session),
            envelope,
        })?;
        Ok(parts)
    }

    fn ask(&self, parts: &Parts, customer: usize, call: Call, body: &Bytes) -> Option<Value> {
        self.send(parts, call, self.sign(parts, customer, call, body), body)
    }

    fn sign(&self, parts: &Parts, customer: usize, call: Call, body: &Bytes) -> request::Parts {
        let id = parts.issuer.status().manifests().authority_id();
        let names = Names {
            public_authority: "dta.example".to_owned(),
            authority_id: AuthorityIdHex::from_bytes(*id.as_bytes()),
            authority_id_hex: id.to_string(),
        };
        signed(&names, &self.keys[customer], call, body, unix_seconds())
    }

    /// The reply, unless it is a refusal.
    fn send(&self, parts: &Parts, call: Call, head: request::Parts, body: &Bytes) -> Option<Value> {
        self.runtime.block_on(async {
            let reply = parts
                .issuer
                .answer(call, head, Full::new(body.clone()))
                .await;
            let is_granted = reply.status() == 200;
            let body = reply.into_body().collect().await.unwrap().to_bytes();
            is_granted.then(|| serde_json::from_slice(&body).unwrap())
        })
    }

    pub(super) fn found() -> Self {
        let hsm = SoftHsm::start();
        let directory = directory_in_memory();
        let path = |name: &str| directory.path().join(name);
        fs::create_dir_all(path("disk/anchor")).unwrap();

        let dta = TestDta::create(["alice"], &hsm.client(), &path("disk/state"), &path("out"));
        let [holder] = dta.holders;
        let [share] = dta.shares;

        let config = json!({
            "state_dir": path("disk/state"), "anchor_dir": path("disk/anchor"), "hsm_socket": hsm.socket(),
            "operator_socket": "unused", "proxy_socket": "unused", "public_authority": "dta.example",
        });
        Self {
            hsm,
            directory,
            config: serde_json::from_value(config).unwrap(),
            holder,
            share,
            keys: CUSTOMERS.map(|_| SigningKey::generate(Algorithm::Ed25519).unwrap()),
            runtime: tokio::runtime::Runtime::new().unwrap(),
            copies: Vec::new(),
            kept: Default::default(),
            answered: None,
            known: json!({}),
        }
    }
}

pub(super) fn today() -> PermitDate {
    PermitDate::from_unix_seconds(unix_seconds()).unwrap()
}

fn about(identity: [u8; 32]) -> Bytes {
    json!({ "identity": hex::encode(identity) })
        .to_string()
        .into()
}

fn permits(identity: [u8; 32]) -> Bytes {
    json!({ "identities": [hex::encode(identity)], "from": today(), "days": 1 })
        .to_string()
        .into()
}

/// Replaces `to` with a copy of `from`, which may be a file, a directory or missing.
pub(super) fn replace(from: &Path, to: &Path) {
    let _ = fs::remove_dir_all(to).or_else(|_| fs::remove_file(to));
    if from.is_file() {
        fs::create_dir_all(to.parent().unwrap()).unwrap();
        fs::copy(from, to).unwrap();
    } else if let Ok(entries) = fs::read_dir(from) {
        fs::create_dir_all(to).unwrap();
        fs::set_permissions(to, from.metadata().unwrap().permissions()).unwrap();
        for name in entries.map(|entry| entry.unwrap().file_name()) {
            replace(&from.join(&name), &to.join(&name));
        }
    }
}
