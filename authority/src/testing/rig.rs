//! A D-TA on mock HSMs, founded by the real ceremony, with the people who take part in its operations.

use std::fs;
use std::sync::Arc;
use std::time::{Duration, Instant};

use audit::Event;
use ceremony::keys::HolderSecrets;
use ceremony::keys::sharefile::OpenedShare;
use http_body_util::{BodyExt, Full};
use operator_protocol::approval::SignedApproval;
use operator_protocol::change::reshare::{CONFIRMATION, Confirmation};
use operator_protocol::holder::HolderPublic;
use operator_protocol::operator::{
    Answer, HsmChangeReply, Op, ReshareDone, ReshareReply, SessionReply,
};
use operator_protocol::plan::{
    self, Approvable, HsmTemplate, PlannedChange, Predecessor, TemplateInput, TokenChoice,
};
use operator_protocol::session::{
    ENVELOPE, Envelope, QuorumSession, SessionPurpose, SignedSession, sealing,
};
use quorum::{Manifest, ManifestChain, ManifestSignature, Version1};
use serde::de::DeserializeOwned;
use serde_json::json;
use server_support::routes::Call;
use state::StateDir;
use test_ceremony::TestDta;
use wire::Problem;
use wire::api::{AuthorityIdHex, Suite};
use wire::keys::{Algorithm, SigningKey};

use super::mock_hsm::MockHsm;
use super::{directory_in_memory, signed};
use crate::controller::{Controller, now};
use crate::issue::decide::Names;
use crate::start::{self, Digests, StartError};
use crate::{Config, Parts, assemble};

pub(crate) struct Rig {
    /// `None` while the authority is stopped.
    pub(crate) parts: Option<Parts>,
    pub(crate) config: Config,
    /// The HSM in use. Its serial number is `first`.
    pub(crate) hsm: MockHsm,
    /// The HSM behind `other_hsm_sockets`. Its serial number is `spare`.
    pub(crate) spare: MockHsm,
    /// Alice and Bob, who are both needed to unlock.
    pub(crate) holders: [HolderSecrets; 2],
    /// The holders' shares of the first epoch.
    pub(crate) shares: [OpenedShare; 2],
    pub(crate) domain_holder: HolderSecrets,
    /// Every plan but the founding's needs both of them.
    approvers: [HolderSecrets; 2],
    pub(crate) genesis: ManifestChain,
    pub(crate) founding_plan: String,
    pub(crate) founding_transcript: String,
    _directory: tempfile::TempDir,
}

impl Rig {
    pub(crate) fn stopped() -> Self {
        let directory = directory_in_memory();
        let path = |name: &str| directory.path().join(name);
        let [hsm, spare] =
            ["first", "spare"].map(|serial| MockHsm::start(directory.path(), serial));
        let dta = TestDta::create(
            ["alice", "bob"],
            &hsm.client(),
            &path("state"),
            &path("out"),
        );

        fs::create_dir(path("anchor")).unwrap();
        let config = json!({
            "state_dir": path("state"),
            "anchor_dir": path("anchor"),
            "hsm_socket": hsm.socket,
            "other_hsm_sockets": [spare.socket],
            "operator_socket": "unused",
            "proxy_socket": "unused",
            "public_authority": "dta.example",
        });

        Self {
            parts: None,
            config: serde_json::from_value(config).unwrap(),
            hsm,
            spare,
            holders: dta.holders,
            shares: dta.shares,
            domain_holder: dta.domain_holder,
            approvers: ["xena", "yuri"].map(test_ceremony::holder),
            genesis: StateDir::open(&path("state")).unwrap().chain().clone(),
            founding_plan: dta.plan_text,
            founding_transcript: fs::read_to_string(path("out/transcript.json")).unwrap(),
            _directory: directory,
        }
    }

    pub(crate) fn sealed() -> Self {
        let mut rig = Self::stopped();
        rig.parts = Some(rig.start().unwrap());
        rig
    }

    pub(crate) fn unlocked() -> Self {
        let rig = Self::sealed();
        let session = rig.open_session();
        for holder in [0, 1] {
            rig.submit(&session, holder).unwrap();
        }
        rig
    }

    /// An unlocked D-TA whose manifest lists both HSMs.
    pub(crate) fn with_spare() -> Self {
        let rig = Self::unlocked();
        rig.change_hsms(PlannedChange::Add);
        rig
    }

    pub(crate) fn start(&self) -> Result<Parts, StartError> {
        let digests = Digests {
            binary: [0; 32],
            config: [0; 32],
        };
        Ok(assemble(&self.config, start::open(&self.config, digests)?))
    }

    /// Ends the authority without a last checkpoint.
    pub(crate) fn kill(&mut self) {
        let log = Arc::clone(&self.controller().shared.log);
        self.parts = None;

        // The thread of the last probe may still have the log open.
        while Arc::strong_count(&log) > 1 {
            std::thread::yield_now();
        }
    }

    pub(crate) fn controller(&self) -> &Controller {
        &self.parts.as_ref().unwrap().controller
    }

    pub(crate) fn chain(&self) -> ManifestChain {
        self.controller().shared.status.manifests()
    }

    pub(crate) fn perform(&self, op: Op) -> Result<Answer, Problem> {
        self.controller().perform(op, 0.into())
    }

    /// The answer to an operation that must succeed.
    #[track_caller]
    pub(crate) fn ask<T: DeserializeOwned>(&self, op: Op) -> T {
        serde_json::from_slice(&serde_json::to_vec(&self.perform(op).unwrap()).unwrap()).unwrap()
    }

    /// How many entries the log has of this event.
    pub(crate) fn logged(&self, event: &str) -> usize {
        let mut count = 0;
        let log = &self.controller().shared.log;
        log.read_back(|entry, _| count += usize::from(entry.event_text() == event))
            .unwrap();
        count
    }

    /// Makes the log refuse all further entries.
    pub(crate) fn close_log(&self) {
        let reason = "test".to_owned();
        self.controller()
            .shared
            .log
            .append_last(&Event::Stop { reason })
            .unwrap();
    }

    pub(crate) fn add_customer(&self, name: &str, suite: Suite) -> Result<SigningKey, Problem> {
        let key = SigningKey::generate(Algorithm::Ed25519).unwrap();
        self.perform(Op::CustomerAdd {
            name: name.to_owned(),
            key_pem: key.verifying_key().to_pem(),
            suite,
            roles: Vec::new(),
            lift_key_pem: None,
        })?;
        Ok(key)
    }

    /// Sends a customer's signed request. Returns the body of the reply, which is an error unless its status is 200.
    pub(crate) fn call(&self, key: &SigningKey, call: Call, body: &str) -> Result<String, String> {
        let id = self.genesis.authority_id();
        let names = Names {
            public_authority: "dta.example".to_owned(),
            authority_id: AuthorityIdHex::from_bytes(*id.as_bytes()),
            authority_id_hex: id.to_string(),
        };
        let head = signed(
            &names,
            key,
            call,
            body.as_bytes(),
            base::time::unix_seconds(),
        );
        let issuer = &self.parts.as_ref().unwrap().issuer;

        tokio::runtime::Runtime::new().unwrap().block_on(async {
            let reply = issuer.answer(call, head, Full::from(body.to_owned())).await;
            let is_granted = reply.status() == 200;
            let bytes = reply.into_body().collect().await.unwrap().to_bytes();
            let text = String::from_utf8(bytes.to_vec()).unwrap();
            if is_granted { Ok(text) } else { Err(text) }
        })
    }

    pub(crate) fn open_session(&self) -> SignedSession {
        let purpose = "unlock".to_owned();
        self.ask::<SessionReply>(Op::SessionOpen {
            purpose,
            minutes: None,
        })
        .session
    }

    /// A session that the controller does not know of.
    pub(crate) fn loose_session(&self, purpose: SessionPurpose) -> QuorumSession {
        let controller = self.controller();
        let state = controller.occupy();
        let opening = controller
            .opening(&state, purpose, Duration::from_secs(3_600))
            .unwrap();
        QuorumSession::open(opening, |bytes| controller.shared.token.sign(bytes)).unwrap()
    }

    pub(crate) fn submit(&self, session: &SignedSession, holder: usize) -> Result<Answer, Problem> {
        self.perform(Op::ShareSubmit {
            session: Box::new(session.clone()),
            envelope: self.envelope(session, holder, &self.shares[holder]),
        })
    }

    pub(crate) fn envelope(
        &self,
        session: &SignedSession,
        holder: usize,
        share: &OpenedShare,
    ) -> Envelope {
        let session = &session.session;
        let seat = &self.genesis.current().unlock.roster()[holder];
        let sealed = sealing::seal(
            &session.hpke_key,
            &session.hash(),
            seat.index,
            share.encoded(),
        )
        .unwrap();
        let message =
            Envelope::signed_message(&session.hash(), seat.index, &sealed.enc, &sealed.ciphertext);

        Envelope {
            v: Version1,
            session: session.session,
            index: seat.index,
            holder: seat.name.clone(),
            enc: sealed.enc,
            ciphertext: sealed.ciphertext,
            signature: self.holders[holder].signing_key().sign(ENVELOPE, &message),
        }
    }

    pub(crate) fn signature(&self, manifest: &Manifest, holder: usize) -> ManifestSignature {
        let key = self.holders[holder].signing_key();
        manifest.sign(&self.chain().current().unlock, key).unwrap()
    }

    pub(crate) fn approvals(&self, plan: &impl Approvable) -> Vec<SignedApproval> {
        let approve = |who: &HolderSecrets| {
            SignedApproval::sign(plan, who.name(), who.signing_key(), now().unwrap()).unwrap()
        };
        self.approvers.iter().map(approve).collect()
    }

    /// The operation that opens a change of HSMs. It names the spare's socket for an addition.
    pub(crate) fn hsm_order(&self, change: PlannedChange, token: &TokenChoice) -> Op {
        let plan = plan::hsm_template(HsmTemplate {
            authority: &self.genesis.current().authority,
            succeeds: &self.chain().current().hash(),
            change,
            token,
            approvers: &public(&self.approvers),
        })
        .unwrap();

        Op::HsmOpen {
            approvals: self.approvals(&plan::check_hsm(&plan).unwrap()),
            plan,
            socket: (change == PlannedChange::Add).then(|| self.spare.socket.display().to_string()),
            minutes: None,
        }
    }

    /// Brings the spare's addition or removal up to the commit.
    pub(crate) fn sign_hsm_change(&self, change: PlannedChange) {
        let open: HsmChangeReply = self.ask(self.hsm_order(change, &self.spare.choice()));
        for holder in [0, 1] {
            let session = open.progress.session.id.clone();
            let signature = self.signature(&open.proposal.proposal.manifest, holder);
            self.perform(Op::HsmSign { session, signature }).unwrap();
        }
    }

    /// Adds or removes the spare.
    pub(crate) fn change_hsms(&self, change: PlannedChange) {
        self.sign_hsm_change(change);
        self.perform(Op::HsmCommit {}).unwrap();
    }

    /// The operation that opens a reshare to the same holders.
    pub(crate) fn reshare_order(&self, token: &TokenChoice) -> Op {
        let template = plan::template(TemplateInput {
            authority: &self.genesis.current().authority,
            m: 2,
            holders: &public(&self.holders),
            admin: None,
            domain: None,
            approvers: &public(&self.approvers),
            token,
        });
        let plan =
            Predecessor::Manifest(self.chain().current().hash()).named_in(&template.unwrap());

        Op::ReshareOpen {
            approvals: self.approvals(&plan::check(&plan).unwrap()),
            plan,
            minutes: None,
        }
    }

    /// Brings a reshare up to the commit, and returns its plan.
    pub(crate) fn sign_reshare(&self) -> String {
        let open: ReshareReply = self.ask(self.reshare_order(&self.hsm.choice()));
        let manifest = &open.proposal.proposal.manifest;
        for (holder, share) in self.shares.iter().enumerate() {
            let envelope = self.envelope(&open.session, holder, share);
            let signature = self.signature(manifest, holder);
            self.perform(Op::ReshareConsent {
                envelope,
                signature,
            })
            .unwrap();
        }

        for (holder, seat) in self.holders.iter().zip(manifest.unlock.roster()) {
            let slot = [manifest.hash().as_bytes().as_slice(), &[seat.index.get()]].concat();
            let confirmation = Confirmation {
                v: Version1,
                manifest: manifest.hash(),
                index: seat.index,
                holder: seat.name.clone(),
                signature: holder.signing_key().sign(CONFIRMATION, &slot),
            };
            self.perform(Op::ReshareConfirm { confirmation }).unwrap();
        }
        open.plan
    }

    pub(crate) fn reshare(&self) -> ReshareDone {
        self.sign_reshare();
        self.ask(Op::ReshareCommit {})
    }
}

/// A time at which every session has expired.
pub(crate) fn next_week() -> Instant {
    Instant::now() + Duration::from_secs(7 * 86_400)
}

fn public(people: &[HolderSecrets]) -> Vec<HolderPublic> {
    people.iter().map(|one| one.public().clone()).collect()
}
