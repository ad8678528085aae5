//! The operations of the operator socket.

use base::Hash;
use quorum::ManifestSignature;
use serde::{Deserialize, Serialize};
use split::AttestedMember;
use state::CustomerPolicy;
use wire::api::{IdentityHex, KeyRole, KeyVersion, RecipientHex, Suite};

use crate::approval::SignedApproval;
use crate::change::reshare::{ConfirmationWaiver, NewShareConfirmation, SignedOneTimeKey};
use crate::session::{ShareEnvelope, SignedSession};
use crate::share_confirmation::SetConfirmation;

/// An operation that an operator can ask the authority for. Each variant names the type of its reply, and
/// [`OperatorOp::rules`] says what it needs.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(tag = "op", rename_all = "kebab-case", deny_unknown_fields)]
pub enum OperatorOp {
    /// The state of the authority: [`StatusReport`](super::StatusReport).
    Status {},
    /// Opens an unlock session: [`SessionReply`](super::SessionReply).
    SessionOpen {
        /// What the shares will be used for: `unlock`. Holders see this.
        purpose: String,
        /// Minutes to stay open, 1 to 1440. Defaults to the configured value.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        minutes: Option<u16>,
    },
    /// The open session: [`SessionReply`](super::SessionReply).
    SessionGet {},
    /// Extends the open session: [`SessionReply`](super::SessionReply).
    SessionExtend {
        /// The extension; by default the configured session lifetime.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        minutes: Option<u16>,
    },
    /// Ends the open session and wipes the shares it holds: [`StatusReport`](super::StatusReport).
    SessionClose {},
    /// Submits one encrypted and signed share: [`ShareSubmitReply`](super::ShareSubmitReply).
    ShareSubmit {
        /// The session the holder signed, as it was received.
        session: Box<SignedSession>,
        envelope: ShareEnvelope,
    },
    /// Wipes the unlocked secrets: [`StatusReport`](super::StatusReport).
    Lock {},
    /// Confirms that the wall clock is right: [`ClockConfirmReply`](super::ClockConfirmReply).
    ClockConfirm {},
    /// The manifest chain: [`ManifestChainReply`](super::ManifestChainReply).
    ManifestChain {},
    /// The plan and the transcript of each manifest: [`CeremonyRecords`](crate::records::CeremonyRecords).
    Records {
        /// A plan or a transcript to keep, if the records lack it.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        offered: Option<String>,
    },
    /// Deals a new set according to a plan, and asks the holders to approve it: [`ReshareReply`](super::ReshareReply).
    ReshareOpen {
        plan: String,
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        approvals: Vec<SignedApproval>,
        /// Minutes to stay open, 1 to 1440. Defaults to the configured value.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        minutes: Option<u16>,
    },
    /// The open reshare: [`ReshareReply`](super::ReshareReply).
    ReshareGet {},
    /// The manifests and the transcript of the last reshare: [`ReshareDocumentsReply`](super::ReshareDocumentsReply).
    ResharePapers {},
    /// Submits an old holder's share and signature for the open reshare: [`ReshareProgress`](super::ReshareProgress).
    ReshareConsent {
        envelope: ShareEnvelope,
        /// The holder's signature over the proposed manifest, as `quorum` defines it.
        signature: ManifestSignature,
    },
    /// Submits the one-time key of a new holder whose key needs an age plugin:
    /// [`ReshareProgress`](super::ReshareProgress).
    ReshareKey { key: SignedOneTimeKey },
    /// Submits a new holder's confirmation: [`ReshareProgress`](super::ReshareProgress).
    ReshareConfirm { confirmation: NewShareConfirmation },
    /// Submits the confirmation of a holder of the new recovery quorum: [`ReshareProgress`](super::ReshareProgress).
    ReshareConfirmDomain { confirmation: SetConfirmation },
    /// Submits an old holder's waiver of a new holder's confirmation: [`ReshareProgress`](super::ReshareProgress).
    ReshareWaive { waiver: ConfirmationWaiver },
    /// Checks whether this plan could open a reshare now, ignoring approvals. Opens nothing:
    /// [`StatusReport`](super::StatusReport).
    ReshareCheck { plan: String },
    /// Commits the open reshare: [`ReshareCommitReply`](super::ReshareCommitReply).
    ReshareCommit {},
    /// Aborts the open reshare: [`StatusReport`](super::StatusReport).
    ReshareAbort {},
    /// Creates a backup: [`BackupReply`](super::BackupReply).
    Backup {},
    /// Signs the index of a backup in the backup folder: [`IndexSignatureReply`](super::IndexSignatureReply).
    BackupSign {
        /// The hash in the index's last line.
        sha256: Hash,
    },
    /// Exports the 32-byte key of the audit log's identity tags, sealed to `recipient`:
    /// [`SealedReply`](wire::sealed::SealedReply), with
    /// [`ReplyContext::of_log_key`](wire::sealed::ReplyContext::of_log_key).
    LogKey {
        /// A public key made for this request.
        recipient: RecipientHex,
    },
    /// Uploads a piece of a backup or report for a drill. Offset 0 starts a new upload:
    /// [`DrillLoadReply`](super::DrillLoadReply).
    DrillLoad {
        /// Where the piece begins, in bytes.
        offset: u64,
        /// The piece, at most [`MAX_CHUNK_LEN`](super::MAX_CHUNK_LEN) bytes.
        text: String,
    },
    /// Opens a session with the purpose `drill` for the uploaded backup: [`DrillReply`](super::DrillReply).
    DrillOpen {
        /// Minutes to stay open, 1 to 1440. Defaults to the configured value.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        minutes: Option<u16>,
    },
    /// The open drill: [`DrillReply`](super::DrillReply).
    DrillGet {},
    /// Submits one encrypted and signed share to the open drill: [`DrillProgress`](super::DrillProgress).
    DrillShare {
        /// The session the holder signed, as it was received.
        session: Box<SignedSession>,
        envelope: ShareEnvelope,
    },
    /// Ends the open drill and wipes the shares it holds: [`StatusReport`](super::StatusReport).
    DrillClose {},
    /// Records the recovery quorum's uploaded drill report: [`StatusReport`](super::StatusReport).
    DrillRecord {},
    /// The current manifest's HSMs: [`HsmListReply`](super::HsmListReply).
    HsmList {},
    /// Opens a change of HSMs according to a plan, and proposes the resulting manifest:
    /// [`HsmChangeReply`](super::HsmChangeReply).
    HsmOpen {
        plan: String,
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        approvals: Vec<SignedApproval>,
        /// The socket of the HSM's `dta hsm`. Required to add an HSM. On removal, the HSM's keys are destroyed if it is
        /// reachable.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        socket: Option<String>,
        /// Minutes to stay open, 1 to 1440. Defaults to the configured value.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        minutes: Option<u16>,
    },
    /// The open change of HSMs: [`HsmChangeReply`](super::HsmChangeReply).
    HsmGet {},
    /// Submits a holder's signature on the proposed manifest: [`HsmChangeProgress`](super::HsmChangeProgress).
    HsmSign {
        /// The session that the holder answers, 32 hex digits.
        session: String,
        signature: ManifestSignature,
    },
    /// Switches to the proposed manifest, once M holders have signed it: [`HsmCommitReply`](super::HsmCommitReply).
    HsmCommit {},
    /// The ceremony documents of the last change of HSMs: [`HsmDocumentsReply`](super::HsmDocumentsReply).
    HsmPapers {},
    /// Destroys the keys that are pending destruction on removed HSMs: [`HsmFinishReply`](super::HsmFinishReply).
    HsmFinish {
        /// The socket of a removed HSM's `dta hsm`, tried in addition to the configured sockets.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        socket: Option<String>,
    },
    /// Declares that a removed HSM is gone for good: [`HsmGoneReply`](super::HsmGoneReply).
    HsmGone {
        /// The HSM's serial number.
        serial: String,
        /// One more socket on which the HSM might answer, in addition to the configured ones.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        socket: Option<String>,
    },
    /// Takes the HSMs back from another machine: [`HsmOwnershipReclaimReply`](super::HsmOwnershipReclaimReply).
    HsmReclaim {},
    /// Aborts the open change of HSMs: [`ChangeAbortReply`](super::ChangeAbortReply).
    HsmAbort {},
    /// Registers a customer and makes its first master key: [`CustomerReport`](super::CustomerReport).
    CustomerAdd {
        /// The customer's name: 1 to 64 of `a-z 0-9 -`, beginning with a letter or digit.
        name: String,
        /// The customer's first signing key, PEM `PUBLIC KEY`.
        key_pem: String,
        /// The suite of its first master key.
        suite: Suite,
        /// The signing key's roles. Empty means enrol, permit, server-share and revoke.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        roles: Vec<KeyRole>,
        /// A second key, PEM `PUBLIC KEY`, that may lift revocations and nothing else.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        lift_key_pem: Option<String>,
    },
    /// All customers: [`CustomerListReply`](super::CustomerListReply).
    CustomerList {},
    /// Refuses while the instance's configured copy lacks the present state: [`StatusReport`](super::StatusReport).
    CopyCheck {},
    /// One customer: [`CustomerReport`](super::CustomerReport).
    CustomerShow { name: String },
    /// Stops serving a customer: [`CustomerReport`](super::CustomerReport).
    CustomerSuspend { name: String },
    /// Serves a suspended customer again: [`CustomerReport`](super::CustomerReport).
    CustomerResume { name: String },
    /// The identities that a customer revoked, at most [`MAX_REVOCATIONS_PER_REPLY`](super::MAX_REVOCATIONS_PER_REPLY): [`wire::api::RevocationList`].
    Revocations {
        /// The customer's name.
        name: String,
        /// Only identities after this one.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        after: Option<IdentityHex>,
    },
    /// Replaces a customer's policy: [`CustomerReport`](super::CustomerReport).
    PolicySet {
        /// The customer's name.
        name: String,
        /// The whole policy. Absent fields take their defaults.
        policy: CustomerPolicy,
    },
    /// Makes a customer's next master key, served alongside the current one: [`CustomerReport`](super::CustomerReport).
    CustomerRotate {
        name: String,
        /// The new key's suite. Defaults to the live key's suite.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        suite: Option<Suite>,
    },
    /// Takes one of a customer's master keys out of service and wipes its secret: [`CustomerReport`](super::CustomerReport).
    CustomerRetire {
        name: String,
        /// The master key to retire.
        key: KeyVersion,
        /// Retire it even if a group may need it.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        force: bool,
    },
    /// A customer's split that has not given this D-TA its threshold share yet: [`SplitReport`](super::SplitReport).
    SplitGet { name: String },
    /// Joins a customer's split. At a dealer, this also asks the holders: [`SplitReport`](super::SplitReport).
    SplitJoin {
        /// The customer's name.
        name: String,
        /// The hash of the split order whose fingerprint the operator has compared.
        split: Hash,
        /// The machines of each party, as their own operators described them.
        parties: Vec<Vec<AttestedMember>>,
        /// Minutes for the holders to sign and the key to be dealt, 1 to 1440. Defaults to 1440.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        minutes: Option<u16>,
    },
    /// Submits a holder's consent to the joined split: [`SplitReport`](super::SplitReport).
    SplitSign {
        /// The customer's name.
        name: String,
        /// The session that the holder answers, 32 hex digits.
        session: String,
        signature: ManifestSignature,
    },
    /// Leaves the joined split: [`SplitReport`](super::SplitReport).
    SplitAbort { name: String },
    /// Registers an additional signing key from a key request: [`CustomerReport`](super::CustomerReport).
    KeyAdd {
        /// The customer's name.
        name: String,
        /// The text of the key request. It is either signed by one of the customer's keys, or unsigned and approved.
        order: String,
        #[serde(default, skip_serializing_if = "Option::is_none")]
        approved: Option<KeyRequestApproval>,
    },
    /// Revokes a signing key: [`CustomerReport`](super::CustomerReport).
    KeyRevoke {
        /// The customer's name.
        name: String,
        /// The key's `keyid`.
        keyid: String,
    },
}

/// The approvals for a key request that the customer has not signed.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct KeyRequestApproval {
    /// The text of the plan of the D-TA's initial key ceremony, or of its last recovery or reshare. It names the
    /// approvers.
    pub plan: String,
    /// That ceremony's transcript. The audit log has the transcript's hash, and the transcript has the plan's.
    pub transcript: String,
    pub approvals: Vec<SignedApproval>,
}
