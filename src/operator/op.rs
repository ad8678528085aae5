//! What an operator can ask for.

use ceremony::approval::SignedApproval;
use ceremony::confirmation::SetConfirmation;
use ceremony::reshare::{Confirmation, Waiver};
use ceremony::session::{Envelope, SignedSession};
use quorum::ManifestSignature;
use serde::{Deserialize, Serialize};
use state::Policy;
use wire::api::{IdentityHex, KeyVersion, RecipientHex, Role, Suite};

/// What an operator can ask for.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(tag = "op", rename_all = "kebab-case", deny_unknown_fields)]
pub(crate) enum Op {
    /// The state of the authority: [`StatusReport`](super::StatusReport).
    Status {},
    /// Opens an unlock session: [`SessionReply`](super::SessionReply).
    SessionOpen {
        /// What the shares will be used for: `unlock`; holders are shown it.
        purpose: String,
        /// How long it stays open, 1 to 1440; what the configuration says if absent.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        minutes: Option<u16>,
    },
    /// The open session: [`SessionReply`](super::SessionReply).
    SessionGet {},
    /// Moves the end of the open session: [`SessionReply`](super::SessionReply).
    SessionExtend {
        /// The extension; by default the configured session lifetime.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        minutes: Option<u16>,
    },
    /// Ends the open session and wipes the shares it holds: [`StatusReport`](super::StatusReport).
    SessionClose {},
    /// Submits one sealed and signed share: [`ShareReply`](super::ShareReply).
    ShareSubmit {
        /// The session the holder signed, as it was received.
        session: Box<SignedSession>,
        envelope: Envelope,
    },
    /// Wipes the unlocked secrets: [`StatusReport`](super::StatusReport).
    Lock {},
    /// Says that the wall clock is right: [`ClockReply`](super::ClockReply).
    ClockConfirm {},
    /// The manifest chain: [`ManifestChainReply`](super::ManifestChainReply).
    ManifestChain {},
    /// Deals a new set as a plan says and asks the holders for it: [`ReshareReply`](super::ReshareReply).
    ReshareOpen {
        plan: String,
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        approvals: Vec<SignedApproval>,
        /// How long it stays open, 1 to 1440; what the configuration says if absent.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        minutes: Option<u16>,
    },
    /// The open reshare: [`ReshareReply`](super::ReshareReply).
    ReshareGet {},
    /// The manifests and the transcript of the last reshare: [`ResharePapersReply`](super::ResharePapersReply).
    ResharePapers {},
    /// Submits an old holder's share and signature for the open reshare: [`ReshareProgress`](super::ReshareProgress).
    ReshareConsent {
        envelope: Envelope,
        /// The holder's signature over the proposed manifest, as `quorum` defines it.
        signature: ManifestSignature,
    },
    /// Submits a new holder's confirmation: [`ReshareProgress`](super::ReshareProgress).
    ReshareConfirm { confirmation: Confirmation },
    /// Submits the confirmation of a holder of the new domain set: [`ReshareProgress`](super::ReshareProgress).
    ReshareConfirmDomain { confirmation: SetConfirmation },
    /// Submits an old holder's waiver of a new holder's confirmation: [`ReshareProgress`](super::ReshareProgress).
    ReshareWaive { waiver: Waiver },
    /// Says whether a reshare could be opened by this plan as things are, approvals aside; opens nothing: [`StatusReport`](super::StatusReport).
    ReshareCheck { plan: String },
    /// Commits the open reshare: [`ReshareDone`](super::ReshareDone).
    ReshareCommit {},
    /// Ends the open reshare without effect: [`StatusReport`](super::StatusReport).
    ReshareAbort {},
    /// Makes a backup: [`BackupReply`](super::BackupReply).
    Backup {},
    /// Hands out the key of the identity tags in the audit log, its 32 bytes sealed to the key that is named here:
    /// [`SealedReply`](wire::sealed::SealedReply), with [`ReplyContext::of_log_key`](wire::sealed::ReplyContext::of_log_key).
    LogKey {
        /// A public key that was made for this.
        recipient: RecipientHex,
    },
    /// Gives a piece of the text of a backup or of a report, for a drill; a piece at 0 begins anew: [`DrillLoaded`](super::DrillLoaded).
    DrillLoad {
        /// Where the piece begins, in bytes.
        offset: u64,
        /// The piece, at most [`PIECE`](super::PIECE) bytes.
        text: String,
    },
    /// Opens a session of the purpose `drill` for the backup that was given: [`DrillReply`](super::DrillReply).
    DrillOpen {
        /// How long it stays open, 1 to 1440; what the configuration says if absent.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        minutes: Option<u16>,
    },
    /// The open drill: [`DrillReply`](super::DrillReply).
    DrillGet {},
    /// Submits one sealed and signed share to the open drill: [`DrillProgress`](super::DrillProgress).
    DrillShare {
        /// The session the holder signed, as it was received.
        session: Box<SignedSession>,
        envelope: Envelope,
    },
    /// Ends the open drill and wipes the shares it holds: [`StatusReport`](super::StatusReport).
    DrillClose {},
    /// Records the report of a drill of the domain set that was given in pieces: [`StatusReport`](super::StatusReport).
    DrillRecord {},
    /// The HSMs of the manifest in force: [`HsmListReply`](super::HsmListReply).
    HsmList {},
    /// Opens a change of the HSMs by a plan and proposes the manifest that comes of it: [`HsmChangeReply`](super::HsmChangeReply).
    HsmOpen {
        plan: String,
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        approvals: Vec<SignedApproval>,
        /// The socket of the HSM's `dta hsm`. Required to add an HSM. On removal, the HSM's keys are destroyed if it is
        /// reachable.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        socket: Option<String>,
        /// How long it stays open, 1 to 1440 minutes; without it what the configuration says.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        minutes: Option<u16>,
    },
    /// The open change of the HSMs: [`HsmChangeReply`](super::HsmChangeReply).
    HsmGet {},
    /// Submits a holder's signature on the proposed manifest: [`HsmProgress`](super::HsmProgress).
    HsmSign {
        /// The session that the holder answers, 32 hex digits.
        session: String,
        signature: ManifestSignature,
    },
    /// Goes over to the proposed manifest, once M holders have signed it: [`HsmDone`](super::HsmDone).
    HsmCommit {},
    /// The papers of the last change of the HSMs: [`HsmPapersReply`](super::HsmPapersReply).
    HsmPapers {},
    /// Destroys what is owed on HSMs that were removed: [`HsmFinished`](super::HsmFinished).
    HsmFinish {
        /// The socket of the `dta hsm` in front of one of them, beside those of the configuration.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        socket: Option<String>,
    },
    /// Says that an HSM that was removed is there no more: [`HsmGoneReply`](super::HsmGoneReply).
    HsmGone {
        /// Its serial number.
        serial: String,
        /// One more socket on which it might answer, beside those of the configuration.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        socket: Option<String>,
    },
    /// Ends what was proposed, without effect: [`StatusReport`](super::StatusReport).
    HsmAbort {},
    /// Registers a customer and makes its first master key: [`CustomerReport`](super::CustomerReport).
    CustomerAdd {
        /// The customer's name: 1 to 64 of `a-z 0-9 -`, beginning with a letter or digit.
        name: String,
        /// Its first signing key, PEM `PUBLIC KEY`.
        key_pem: String,
        /// The suite of its first master key.
        suite: Suite,
        /// The roles of the signing key; empty: enrol, permit, server-share and revoke.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        roles: Vec<Role>,
        /// A second key, PEM `PUBLIC KEY`, that may lift revocations and nothing else.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        lift_key_pem: Option<String>,
    },
    /// All customers: [`CustomerListReply`](super::CustomerListReply).
    CustomerList {},
    /// One customer: [`CustomerReport`](super::CustomerReport).
    CustomerShow { name: String },
    /// Stops serving a customer: [`CustomerReport`](super::CustomerReport).
    CustomerSuspend { name: String },
    /// Serves a suspended customer again: [`CustomerReport`](super::CustomerReport).
    CustomerResume { name: String },
    /// The identities that a customer revoked, at most [`REVOCATIONS_AT_ONCE`](super::REVOCATIONS_AT_ONCE): [`wire::api::RevocationList`].
    Revocations {
        /// The customer's name.
        name: String,
        /// Only identities after this one.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        after: Option<IdentityHex>,
    },
    /// Gives a customer another policy: [`CustomerReport`](super::CustomerReport).
    PolicySet {
        /// The customer's name.
        name: String,
        /// The whole policy. Absent fields take their defaults.
        policy: Policy,
    },
    /// Makes a customer's next master key beside the one in use: [`CustomerReport`](super::CustomerReport).
    CustomerRotate {
        name: String,
        /// The suite of the new key; that of the live one if absent.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        suite: Option<Suite>,
    },
    /// Takes one of a customer's master keys out of service and wipes its secret: [`CustomerReport`](super::CustomerReport).
    CustomerRetire {
        name: String,
        /// Which master key.
        key: KeyVersion,
    },
    /// Registers a further signing key, as an order says: [`CustomerReport`](super::CustomerReport).
    KeyAdd {
        /// The customer's name.
        name: String,
        /// The text of the order: signed by one of the customer's keys, or, without a signature, approved.
        order: String,
        #[serde(default, skip_serializing_if = "Option::is_none")]
        approved: Option<OrderApproval>,
    },
    /// Revokes a signing key: [`CustomerReport`](super::CustomerReport).
    KeyRevoke {
        /// The customer's name.
        name: String,
        /// The key's `keyid`.
        keyid: String,
    },
}

/// The approvals for a key order that the customer has not signed.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct OrderApproval {
    /// The text of the plan by which the D-TA was last founded, recovered or reshared; it names the approvers.
    pub(crate) plan: String,
    /// That ceremony's transcript. The audit log has its hash, and it has the plan's hash.
    pub(crate) transcript: String,
    pub(crate) approvals: Vec<SignedApproval>,
}
