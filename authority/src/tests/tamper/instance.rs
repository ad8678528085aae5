//! A D-TA with a history, initialised on a real token and run within the test's own process.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use base::error::error_chain;
use base::time::unix_seconds;
use bytes::Bytes;
use ceremony::keys::HolderSecrets;
use ceremony::keys::sharefile::DecryptedShare;
use ceremony::terminal::screens::wall_clock;
use ceremony::terminal::{EchoTarget, HolderTurn};
use ceremony::unlock::{HolderCheckpointFile, IncomingSessionWithShare, verify_with_share};
use hsm::harness::SoftHsm;
use http_body_util::{BodyExt, Full};
use hyper::http::request;
use operator_protocol::operator::{OperatorOp, OperatorReplyBody};
use operator_protocol::session::SessionPurpose;
use serde_json::{Value, json};
use server_support::routes::ApiCall;
use test_ceremony::TestDta;
use wire::api::{AuthorityIdHex, PermitDate, Suite};
use wire::keys::{SignatureAlgorithm, SigningKey};

use crate::issue::decide::AuthorityNames;
use crate::startup::{self, ProcessDigests};
use crate::testing::{directory_in_memory, signed_request};
use crate::{AuthorityComponents, Config, assemble};

/// In the end `active` is served, `suspended` is suspended, the key of `robbed` is revoked, and `limited` gets no
/// client shares.
const CUSTOMERS: [&str; 4] = ["active", "suspended", "robbed", "limited"];
const REVOKED: [u8; 32] = [0xdd; 32];
/// An identity that got no permit before the stop.
pub(super) const FRESH: [u8; 32] = [0xff; 32];

/// Everything that a D-TA grants or waives, one line each.
pub(super) type Grants = BTreeSet<String>;

pub(super) struct InstanceWithHistory {
    hsm: SoftHsm,
    directory: tempfile::TempDir,
    config: Config,
    holder: HolderSecrets,
    share: DecryptedShare,
    keys: [SigningKey; 4],
    runtime: tokio::runtime::Runtime,
    /// Copies of `disk`, which holds `state` and `anchor`. The last copy is the final state.
    pub(super) copies: Vec<PathBuf>,
    /// Label and value of the token's checkpoint at the end.
    hsm_checkpoint: (String, Vec<u8>),
    /// A request that was answered before the end.
    answered: Option<request::Parts>,
    /// What a forger needs to know: the tag of [`FRESH`] and the id of the unlock set.
    pub(super) known: Value,
}

impl InstanceWithHistory {
    /// If `killed`, the last run ends without `stop`.
    pub(super) fn with_history(killed: bool) -> Self {
        let mut instance = Self::initialise();
        instance.run(false, |instance, parts| {
            for (name, key) in CUSTOMERS.into_iter().zip(&instance.keys) {
                let name = name.to_owned();
                let key_pem = key.verifying_key().to_pem();
                let add = OperatorOp::CustomerAdd {
                    name,
                    key_pem,
                    suite: Suite::Ro,
                    roles: Vec::new(),
                    lift_key_pem: None,
                };
                parts.controller.perform(add, 0.into()).unwrap();
            }
        });
        instance.run(false, |instance, parts| {
            let name = "suspended".to_owned();
            parts
                .controller
                .perform(OperatorOp::CustomerSuspend { name }, 0.into())
                .unwrap();
            instance
                .ask(parts, 0, ApiCall::Revoke, &about(REVOKED))
                .unwrap();
            // The writer waits only a second for this, which may be too short on a busy machine.
            assert!((0..20).any(|_| parts.tasks.checkpointer.rotate().is_ok()));
        });
        instance.run(killed, |instance, parts| {
            let head = instance.sign(parts, 0, ApiCall::ClientShare, &about(FRESH));
            instance.answered = Some(head.clone());
            instance
                .send(parts, ApiCall::ClientShare, head, &about(FRESH))
                .unwrap();
            let name = "limited".to_owned();
            let policy = toml::from_str("operations = ['time-permit']").unwrap();
            parts
                .controller
                .perform(OperatorOp::PolicySet { name, policy }, 0.into())
                .unwrap();
            let name = "robbed".to_owned();
            let keyid = instance.keys[2].verifying_key().keyid().to_owned();
            parts
                .controller
                .perform(OperatorOp::KeyRevoke { name, keyid }, 0.into())
                .unwrap();
            let chain = parts.issuer.status().manifests();
            instance.hsm_checkpoint.0 = state::checkpoint_label(&chain.authority_id());
            instance.known["set"] = json!(chain.current().unlock.set_id());
            let read = parts.tasks.log.replay(|entry, _| {
                if entry.event == Some(audit::EventName::ClientShare) {
                    instance.known["tag"] = entry.fields()["identity"].clone();
                }
            });
            read.unwrap();
        });
        instance.hsm_checkpoint.1 = instance
            .hsm
            .client()
            .get_data(&instance.hsm_checkpoint.0)
            .unwrap();
        instance
    }

    pub(super) fn disk(&self) -> PathBuf {
        self.directory.path().join("disk")
    }

    /// Resets the disk and the token to the end of the history.
    pub(super) fn reset(&self) {
        replace(self.copies.last().unwrap(), &self.disk());
        self.hsm
            .client()
            .put_data(&self.hsm_checkpoint.0, &self.hsm_checkpoint.1)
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
        if let Some(reply) = self.ask(&second, 0, ApiCall::Revoke, &about(FRESH)) {
            let from: PermitDate = reply["effective_from"].as_str().unwrap().parse().unwrap();
            if from.day_number() > today().day_number() + 40 {
                grants.insert(format!("a revocation is put off until {from}"));
            }
            let permit = self.ask(&second, 0, ApiCall::TimePermits, &permits(FRESH));
            grants.extend(permit.map(|_| "a permit after a new revocation".to_owned()));
        }
        Ok(grants)
    }

    fn probe(&self, parts: &AuthorityComponents) -> Grants {
        let mut grants = Grants::new();
        for (number, name) in CUSTOMERS.into_iter().enumerate() {
            let share = self.ask(parts, number, ApiCall::ClientShare, &about([1; 32]));
            grants.extend(share.map(|reply| format!("{name} gets the share {}", reply["share"])));
            let permit = self.ask(parts, number, ApiCall::TimePermits, &permits(REVOKED));
            grants.extend(permit.map(|_| format!("{name} gets a permit")));
        }
        let again = self.send(
            parts,
            ApiCall::ClientShare,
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

    fn run(&mut self, killed: bool, work: impl FnOnce(&mut Self, &AuthorityComponents)) {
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

    pub(super) fn unlocked(&self) -> Result<AuthorityComponents, String> {
        let digests = ProcessDigests {
            binary: [0; 32],
            config: [0; 32],
        };
        let found = startup::open(&self.config, digests).map_err(|error| error_chain(&error))?;
        let parts = assemble(&self.config, found);
        let perform = |op| {
            parts
                .controller
                .perform(op, 0.into())
                .map_err(|problem| problem.to_string())
        };
        let opened = perform(OperatorOp::SessionOpen {
            purpose: "unlock".to_owned(),
            minutes: None,
        })?;
        let OperatorReplyBody::SessionReply(opened) = opened else {
            panic!("{opened:?}")
        };
        let question = IncomingSessionWithShare {
            session: &opened.session,
            chain: &parts.issuer.status().manifests(),
            purpose: SessionPurpose::Unlock,
            now: wall_clock(),
            // The holder remembers no epochs, so the authority must detect tampering itself.
            checkpoint_file: &HolderCheckpointFile::default(),
            holder: &self.holder,
            share: &self.share,
        };
        let answerable = verify_with_share(question).unwrap();
        let agreed = HolderTurn::Scripted(EchoTarget::Nowhere).take(question.holder, &answerable);
        let envelope = agreed.unwrap().give_share().unwrap();
        perform(OperatorOp::ShareSubmit {
            session: Box::new(opened.session),
            envelope,
        })?;
        Ok(parts)
    }

    fn ask(
        &self,
        parts: &AuthorityComponents,
        customer: usize,
        call: ApiCall,
        body: &Bytes,
    ) -> Option<Value> {
        self.send(parts, call, self.sign(parts, customer, call, body), body)
    }

    fn sign(
        &self,
        parts: &AuthorityComponents,
        customer: usize,
        call: ApiCall,
        body: &Bytes,
    ) -> request::Parts {
        let id = parts.issuer.status().manifests().authority_id();
        let names = AuthorityNames {
            public_authority: "dta.example".to_owned(),
            authority_id: AuthorityIdHex::from_bytes(*id.as_bytes()),
            authority_id_hex: id.to_string(),
        };
        signed_request(&names, &self.keys[customer], call, body, unix_seconds())
    }

    /// The reply, unless it is a refusal.
    fn send(
        &self,
        parts: &AuthorityComponents,
        call: ApiCall,
        head: request::Parts,
        body: &Bytes,
    ) -> Option<Value> {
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

    pub(super) fn initialise() -> Self {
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
            keys: CUSTOMERS.map(|_| SigningKey::generate(SignatureAlgorithm::Ed25519).unwrap()),
            runtime: tokio::runtime::Runtime::new().unwrap(),
            copies: Vec::new(),
            hsm_checkpoint: Default::default(),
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
