//! A D-TA on mock HSMs, initialised by the real ceremony, with the people who take part in its operations.

use std::fs;
use std::sync::Arc;
use std::time::{Duration, Instant};

use audit::AuditEvent;
use ceremony::keys::HolderSecrets;
use ceremony::keys::sharefile::DecryptedShare;
use http_body_util::{BodyExt, Full};
use operator_protocol::approval::SignedApproval;
use operator_protocol::change::reshare::{CONFIRMATION_PURPOSE, NewShareConfirmation};
use operator_protocol::holder::HolderPublicKeys;
use operator_protocol::operator::{
    HsmChangeReply, OperatorOp, OperatorReplyBody, ReshareCommitReply, ReshareReply, SessionReply,
};
use operator_protocol::plan::{
    self, Approvable, HsmChangeKind, HsmTemplateInput, PlanPredecessor, PlanTemplateInput,
    PlannedHsmToken,
};
use operator_protocol::session::{
    ENVELOPE_PURPOSE, QuorumSession, SessionPurpose, ShareEnvelope, SignedSession, share_encryption,
};
use quorum::{FormatVersion1, Manifest, ManifestChain, ManifestSignature};
use serde::de::DeserializeOwned;
use serde_json::json;
use server_support::routes::ApiCall;
use state::StateDir;
use test_ceremony::TestDta;
use wire::Problem;
use wire::api::{AuthorityIdHex, Suite};
use wire::keys::{SignatureAlgorithm, SigningKey};

use super::mock_hsm::MockHsm;
use super::{directory_in_memory, signed_request};
use crate::controller::{Controller, now};
use crate::issue::decide::AuthorityNames;
use crate::startup::{self, AuthorityStartError, ProcessDigests};
use crate::{AuthorityComponents, Config, assemble};

pub(crate) struct AuthorityRig {
    /// `None` while the authority is stopped.
    pub(crate) components: Option<AuthorityComponents>,
    pub(crate) config: Config,
    /// The HSM in use. Its serial number is `first`.
    pub(crate) hsm: MockHsm,
    /// The HSM behind `other_hsm_sockets`. Its serial number is `spare`.
    pub(crate) spare: MockHsm,
    /// Alice and Bob, who are both needed to unlock.
    pub(crate) holders: [HolderSecrets; 2],
    /// The holders' shares of the first epoch.
    pub(crate) shares: [DecryptedShare; 2],
    pub(crate) domain_holder: HolderSecrets,
    /// Every plan but the initial one needs both approvers.
    approvers: [HolderSecrets; 2],
    pub(crate) genesis: ManifestChain,
    pub(crate) init_plan: String,
    pub(crate) init_transcript: String,
    _directory: tempfile::TempDir,
}

impl AuthorityRig {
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
            components: None,
            config: serde_json::from_value(config).unwrap(),
            hsm,
            spare,
            holders: dta.holders,
            shares: dta.shares,
            domain_holder: dta.domain_holder,
            approvers: ["xena", "yuri"].map(test_ceremony::holder),
            genesis: StateDir::open(&path("state")).unwrap().chain().clone(),
            init_plan: dta.plan_text,
            init_transcript: fs::read_to_string(path("out/transcript.json")).unwrap(),
            _directory: directory,
        }
    }

    pub(crate) fn sealed() -> Self {
        let mut rig = Self::stopped();
        rig.components = Some(rig.start().unwrap());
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
        rig.change_hsms(HsmChangeKind::Add);
        rig
    }

    pub(crate) fn start(&self) -> Result<AuthorityComponents, AuthorityStartError> {
        let digests = ProcessDigests {
            binary: [0; 32],
            config: [0; 32],
        };
        Ok(assemble(
            &self.config,
            startup::open(&self.config, digests)?,
        ))
    }

    /// Ends the authority without a last checkpoint.
    pub(crate) fn kill(&mut self) {
        let log = Arc::clone(&self.controller().shared.log);
        self.components = None;

        // The thread of the last probe may still have the log open.
        while Arc::strong_count(&log) > 1 {
            std::thread::yield_now();
        }
    }

    pub(crate) fn controller(&self) -> &Controller {
        &self.components.as_ref().unwrap().controller
    }

    pub(crate) fn chain(&self) -> ManifestChain {
        self.controller().shared.status.manifests()
    }

    pub(crate) fn perform(&self, op: OperatorOp) -> Result<OperatorReplyBody, Problem> {
        self.controller().perform(op, 0.into())
    }

    /// The answer to an operation that must succeed.
    #[track_caller]
    pub(crate) fn perform_ok<T: DeserializeOwned>(&self, op: OperatorOp) -> T {
        serde_json::from_slice(&serde_json::to_vec(&self.perform(op).unwrap()).unwrap()).unwrap()
    }

    /// How many entries the log has of this event.
    pub(crate) fn count_logged(&self, event: &str) -> usize {
        let mut count = 0;
        let log = &self.controller().shared.log;
        log.replay(|entry, _| count += usize::from(entry.event_text() == event))
            .unwrap();
        count
    }

    /// Makes the log refuse all further entries.
    pub(crate) fn close_log(&self) {
        let reason = "test".to_owned();
        self.controller()
            .shared
            .log
            .append_last(&AuditEvent::Stop { reason })
            .unwrap();
    }

    pub(crate) fn add_customer(&self, name: &str, suite: Suite) -> Result<SigningKey, Problem> {
        let key = SigningKey::generate(SignatureAlgorithm::Ed25519).unwrap();
        self.perform(OperatorOp::CustomerAdd {
            name: name.to_owned(),
            key_pem: key.verifying_key().to_pem(),
            suite,
            roles: Vec::new(),
            lift_key_pem: None,
        })?;
        Ok(key)
    }

    /// Sends a customer's signed request. Returns the body of the reply, which is an error unless its status is 200.
    pub(crate) fn call(
        &self,
        key: &SigningKey,
        call: ApiCall,
        body: &str,
    ) -> Result<String, String> {
        let id = self.genesis.authority_id();
        let names = AuthorityNames {
            public_authority: "dta.example".to_owned(),
            authority_id: AuthorityIdHex::from_bytes(*id.as_bytes()),
            authority_id_hex: id.to_string(),
        };
        let head = signed_request(
            &names,
            key,
            call,
            body.as_bytes(),
            base::time::unix_seconds(),
        );
        let issuer = &self.components.as_ref().unwrap().issuer;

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
        self.perform_ok::<SessionReply>(OperatorOp::SessionOpen {
            purpose,
            minutes: None,
        })
        .session
    }

    /// A session that the controller does not know of.
    pub(crate) fn untracked_session(&self, purpose: SessionPurpose) -> QuorumSession {
        let controller = self.controller();
        let state = controller.acquire();
        let opening = controller
            .session_parameters(&state, purpose, Duration::from_secs(3_600))
            .unwrap();
        QuorumSession::open(opening, |bytes| controller.shared.token.sign(bytes)).unwrap()
    }

    pub(crate) fn submit(
        &self,
        session: &SignedSession,
        holder: usize,
    ) -> Result<OperatorReplyBody, Problem> {
        self.perform(OperatorOp::ShareSubmit {
            session: Box::new(session.clone()),
            envelope: self.envelope(session, holder, &self.shares[holder]),
        })
    }

    pub(crate) fn envelope(
        &self,
        session: &SignedSession,
        holder: usize,
        share: &DecryptedShare,
    ) -> ShareEnvelope {
        let session = &session.session;
        let slot = &self.genesis.current().unlock.roster()[holder];
        let sealed = share_encryption::encrypt(
            &session.hpke_key,
            &session.hash(),
            slot.index,
            share.encoded(),
        )
        .unwrap();
        let message = ShareEnvelope::signed_message(
            &session.hash(),
            slot.index,
            &sealed.enc,
            &sealed.ciphertext,
        );

        ShareEnvelope {
            v: FormatVersion1,
            session: session.session,
            index: slot.index,
            holder: slot.name.clone(),
            enc: sealed.enc,
            ciphertext: sealed.ciphertext,
            signature: self.holders[holder]
                .signing_key()
                .sign(ENVELOPE_PURPOSE, &message),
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
    pub(crate) fn open_hsm_change_op(
        &self,
        change: HsmChangeKind,
        token: &PlannedHsmToken,
    ) -> OperatorOp {
        let plan = plan::hsm_template(HsmTemplateInput {
            authority: &self.genesis.current().authority,
            succeeds: &self.chain().current().hash(),
            change,
            token,
            approvers: &public(&self.approvers),
        })
        .unwrap();

        OperatorOp::HsmOpen {
            approvals: self.approvals(&plan::parse_hsm_plan(&plan).unwrap()),
            plan,
            socket: (change == HsmChangeKind::Add).then(|| self.spare.socket.display().to_string()),
            minutes: None,
        }
    }

    /// Brings the spare's addition or removal up to the commit.
    pub(crate) fn sign_hsm_change(&self, change: HsmChangeKind) {
        let open: HsmChangeReply =
            self.perform_ok(self.open_hsm_change_op(change, &self.spare.token_choice()));
        for holder in [0, 1] {
            let session = open.progress.session.id.clone();
            let signature = self.signature(&open.proposal.proposal.manifest, holder);
            self.perform(OperatorOp::HsmSign { session, signature })
                .unwrap();
        }
    }

    /// Adds or removes the spare.
    pub(crate) fn change_hsms(&self, change: HsmChangeKind) {
        self.sign_hsm_change(change);
        self.perform(OperatorOp::HsmCommit {}).unwrap();
    }

    /// The operation that opens a reshare to the same holders.
    pub(crate) fn open_reshare_op(&self, token: &PlannedHsmToken) -> OperatorOp {
        let template = plan::template(PlanTemplateInput {
            authority: &self.genesis.current().authority,
            m: 2,
            holders: &public(&self.holders),
            admin: None,
            domain: None,
            approvers: &public(&self.approvers),
            token,
        });
        let plan = PlanPredecessor::Manifest(self.chain().current().hash())
            .add_to_template(&template.unwrap());

        OperatorOp::ReshareOpen {
            approvals: self.approvals(&plan::parse_plan(&plan).unwrap()),
            plan,
            minutes: None,
        }
    }

    /// Brings a reshare up to the commit, and returns its plan.
    pub(crate) fn sign_reshare(&self) -> String {
        let open: ReshareReply = self.perform_ok(self.open_reshare_op(&self.hsm.token_choice()));
        let manifest = &open.proposal.proposal.manifest;
        for (holder, share) in self.shares.iter().enumerate() {
            let envelope = self.envelope(&open.session, holder, share);
            let signature = self.signature(manifest, holder);
            self.perform(OperatorOp::ReshareConsent {
                envelope,
                signature,
            })
            .unwrap();
        }

        for (holder, seat) in self.holders.iter().zip(manifest.unlock.roster()) {
            let slot = [manifest.hash().as_bytes().as_slice(), &[seat.index.get()]].concat();
            let confirmation = NewShareConfirmation {
                v: FormatVersion1,
                manifest: manifest.hash(),
                index: seat.index,
                holder: seat.name.clone(),
                signature: holder.signing_key().sign(CONFIRMATION_PURPOSE, &slot),
            };
            self.perform(OperatorOp::ReshareConfirm { confirmation })
                .unwrap();
        }
        open.plan
    }

    pub(crate) fn reshare(&self) -> ReshareCommitReply {
        self.sign_reshare();
        self.perform_ok(OperatorOp::ReshareCommit {})
    }
}

/// A time at which every session has expired.
pub(crate) fn next_week() -> Instant {
    Instant::now() + Duration::from_secs(7 * 86_400)
}

fn public(people: &[HolderSecrets]) -> Vec<HolderPublicKeys> {
    people.iter().map(|one| one.public().clone()).collect()
}
