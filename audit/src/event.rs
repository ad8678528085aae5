//! What is logged: one variant per event, with the fields of its entry.
//!
//! An entry is the event's fields plus `v`, `index` and `time`, as canonical JSON. Version 1 may gain
//! events and optional fields; a field never changes its meaning. Nothing here can hold a share, a
//! proof, `s * Q`, or a digest or signature of an unsealed reply: each is an oracle for PINs, and an
//! identity appears only as its tag.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use serde_json::Value;

pub use crate::event_parts::{
    CustomerChange, DestroyedKey, GoneKey, HsmEvent, Participant, RefusedRequest, Request, Roots,
    Set, SignedRequest,
};
use crate::{Hash, Hex, IdentityTag, Timestamp};

/// One event. `event` in the entry is the variant's name in kebab case: `ClientShare` is
/// `client-share`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "event", rename_all = "kebab-case")]
pub enum Event {
    /// A ceremony made this D-TA and its log.
    CeremonyInit {
        /// The hash of the genesis manifest, which is the authority id.
        authority: Hash,
        /// The authority's name.
        name: String,
        /// The set, its epoch and its threshold.
        #[serde(flatten)]
        set: Set,
        /// The whole roster.
        holders: Vec<Participant>,
        /// SHA-256 of the ceremony's transcript.
        #[serde(skip_serializing_if = "Option::is_none")]
        transcript: Option<Hash>,
    },
    /// A D-TA that had lost its HSM went on with another, and this is its new log.
    CeremonyRecover {
        /// The hash of the genesis manifest, which is the authority id.
        authority: Hash,
        /// The authority's name.
        name: String,
        /// The new unlock set, its epoch and its threshold.
        #[serde(flatten)]
        set: Set,
        /// The whole roster of it.
        holders: Vec<Participant>,
        /// The domain holders who authorised it.
        domain: Vec<Participant>,
        /// The hash of the manifest in force from here on.
        manifest: Hash,
        /// SHA-256 of the backup.
        backup: Hash,
        /// The registry's generation, one after that of the backup.
        generation: u64,
        /// The last checkpoint known of the log before this one: the signed note.
        before: String,
        /// SHA-256 of the ceremony's transcript.
        transcript: Hash,
    },
    /// The authority started, sealed.
    Start {
        /// The program's version.
        version: String,
        /// SHA-256 of the running binary.
        binary: Hash,
        /// SHA-256 of the configuration file.
        config: Hash,
        /// The registry's generation found on the disk.
        generation: u64,
        /// The first earlier entry that no checkpoint covered at this start, if any. The entries from there to this one
        /// may be forged, and later checkpoints do not make them more trustworthy.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        unsigned: Option<u64>,
    },
    /// A ceremony opened the log and found entries that no checkpoint covered, as [`Event::Start`] says.
    UnsignedFound {
        first: u64,
    },
    /// The authority was started and refused to go on.
    StartRefused {
        /// Why, as it was told to the operator.
        reason: String,
    },
    /// The authority stops in good order.
    Stop {
        /// Why: `signal`.
        reason: String,
    },
    /// An unlock session was opened.
    SessionOpened {
        session: String,
        /// What it is for, as shown to the holders.
        purpose: String,
        /// The set it collects shares of.
        #[serde(flatten)]
        set: Set,
        /// When it ends, unix seconds.
        expires: u64,
        /// SHA-256 of the manifest it names.
        manifest: Hash,
    },
    /// An operator moved the end of an unlock session.
    SessionExtended {
        session: String,
        /// When it ends now, unix seconds.
        expires: u64,
    },
    /// An unlock session ended without unlocking; what was pending is wiped.
    SessionClosed {
        session: String,
        /// Why: `expired`, `closed` by an operator, `locked`, `stop`, or a drill that was `superseded` by an unlock session or a reshare.
        reason: String,
    },
    /// A holder's share was offered and judged.
    UnlockShare {
        session: String,
        /// The index of the share: the holder's slot, from 1. (`index` is the entry's own.)
        slot: u8,
        /// The holder who signed the envelope.
        holder: String,
        /// `accepted`, `duplicate`, `other-set`, `stale-epoch`, `damaged` or `wrong-holder`.
        verdict: String,
    },
    /// The authority is unlocked.
    Unlocked {
        session: String,
        #[serde(flatten)]
        set: Set,
        /// Whose shares took part.
        holders: Vec<Participant>,
        /// The registry's generation that was found and checked.
        generation: u64,
        #[serde(default, skip_serializing_if = "Option::is_none")]
        registry: Option<Hash>,
        /// The check value of the log key: every tag from here on is under that key.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        log_key_check: Option<Hash>,
    },
    /// Enough shares were there and the authority is still sealed.
    UnlockFailed {
        session: String,
        /// Why, as it was told to the operator.
        reason: String,
    },
    /// The opened secrets were wiped.
    Locked {
        /// Why: `operator`, `stop`.
        reason: String,
        /// The numeric user id that asked for it.
        #[serde(skip_serializing_if = "Option::is_none")]
        operator: Option<u32>,
    },
    CustomerAdded(CustomerChange),
    /// A customer was suspended: every request of its keys is refused.
    CustomerSuspended(CustomerChange),
    /// A suspended customer may ask again.
    CustomerResumed(CustomerChange),
    /// A customer's policy was changed.
    PolicyChanged {
        /// Whose, by whom, and the generation after it.
        #[serde(flatten)]
        change: CustomerChange,
        /// SHA-256 of the new policy's canonical JSON.
        policy: Hash,
        #[serde(default, skip_serializing_if = "Option::is_none")]
        before: Option<Value>,
        /// The policy from here on.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        after: Option<Value>,
    },
    /// A signing key was registered for a customer.
    KeyAdded {
        /// Whose, by whom, and the generation after it.
        #[serde(flatten)]
        change: CustomerChange,
        keyid: String,
        /// `ed25519` or `ecdsa-p256-sha256`.
        alg: String,
        /// What it may be used for, sorted.
        roles: Vec<String>,
        /// SHA-256 of the order by which it was registered; absent for the keys that a customer begins with.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        order: Option<Hash>,
        /// The id of the customer's key that signed the order.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        signed_by: Option<String>,
        /// The approvers of the order, where no key of the customer's signed it.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        approved_by: Vec<String>,
        /// Not valid before, unix seconds.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        not_before: Option<u64>,
        /// Not valid from then on, unix seconds.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        not_after: Option<u64>,
    },
    /// A signing key was revoked.
    KeyRevoked {
        /// Whose, by whom, and the generation after it.
        #[serde(flatten)]
        change: CustomerChange,
        keyid: String,
    },
    /// A customer revoked an identity: no permits of it are issued any more.
    IdentityRevoked {
        #[serde(flatten)]
        request: SignedRequest,
        /// The tags of the points `A` under the suites `RO`, `NU` and `MILAGRO`.
        identities: Vec<IdentityTag>,
        /// The day that was asked for, `YYYY-MM-DD` in UTC.
        from: String,
        /// The day from which on there are no permits: never before the last one that may have been issued.
        effective_from: String,
        /// The registry's generation after it; absent when the identity was revoked from then on already.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        generation: Option<u64>,
        #[serde(flatten)]
        roots: Roots,
    },
    /// A customer lifted a revocation.
    RevocationLifted {
        #[serde(flatten)]
        request: SignedRequest,
        /// The tags of the points `A` under the suites `RO`, `NU` and `MILAGRO`.
        identities: Vec<IdentityTag>,
        /// The registry's generation after it.
        generation: u64,
        #[serde(flatten)]
        roots: Roots,
    },
    /// A customer's master secret was made and sealed.
    MasterKeyCreated {
        /// Whose, by whom, and the generation after it.
        #[serde(flatten)]
        change: CustomerChange,
        /// The key's version, such as `k1`.
        key: String,
        /// `RO`, `NU` or `MILAGRO`.
        suite: String,
        /// `s * G1`, 48 bytes compressed.
        commitment: Hex<48>,
        /// SHA-256 of the escrow's header, when there is a domain set.
        #[serde(skip_serializing_if = "Option::is_none")]
        escrow: Option<Hash>,
        /// Why it was made, if not with its customer: `rotated`.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        reason: Option<String>,
    },
    /// A customer's master key was taken out of service, and its sealed secret wiped.
    MasterKeyRetired {
        /// Whose, by whom, and the generation after it.
        #[serde(flatten)]
        change: CustomerChange,
        /// The key's version, such as `k1`.
        key: String,
        /// `s * G1`, 48 bytes compressed.
        commitment: Hex<48>,
    },
    /// A backup was made and handed out.
    BackupMade {
        /// SHA-256 of the file.
        backup: Hash,
        /// Its length in bytes.
        size: u64,
        /// The registry's generation in it.
        generation: u64,
        /// The numeric user id that asked for it.
        operator: u32,
    },
    /// A set proved that it opens a backup, or did not.
    Drill {
        /// Which: `unlock` or `domain`.
        kind: String,
        #[serde(flatten)]
        set: Set,
        /// SHA-256 of the backup.
        backup: Hash,
        /// Who took part.
        holders: Vec<Participant>,
        /// How many master keys were opened and compared with their commitments.
        keys: u64,
        /// `good` or `failed`.
        outcome: String,
        /// Why it failed, as it was told to the operator.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        reason: Option<String>,
        /// When a drill that was held elsewhere was held, unix seconds, as its holders signed.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        held: Option<u64>,
    },
    /// A set has not proved for too long that it opens a backup; at most once a day.
    DrillOverdue {
        /// Which: `unlock` or `domain`.
        kind: String,
        /// Since when, unix seconds.
        due: u64,
    },
    /// The state directory was made out of a backup. Its generation is right from here on, even if the log knew a later one.
    Restored {
        /// SHA-256 of the backup.
        backup: Hash,
        /// When it was made, unix seconds.
        made: u64,
        /// The hash of the manifest in force.
        manifest: Hash,
        /// The set in force.
        #[serde(flatten)]
        set: Set,
        /// The registry's generation in the backup.
        generation: u64,
        #[serde(default, skip_serializing_if = "Option::is_none")]
        registry: Option<Hash>,
        /// The size of this log when the backup was made. Later revocations come after that many entries.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        since: Option<u64>,
        /// The generation that the log knew, when it is a later one: the changes in between are lost.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        lost: Option<u64>,
        /// When the log before this one is lost, its last checkpoint that is known: the signed note.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        before: Option<String>,
    },
    /// A change of the registry was found on the disk without its entry: the process was killed
    /// between the two.
    ChangeRecovered {
        /// What was changed, in words.
        change: String,
        /// The generation after it.
        generation: u64,
        /// The registry's roots.
        #[serde(flatten)]
        roots: Roots,
    },
    /// A reshare was opened: new holders are proposed, and a seal key is made for them.
    ReshareOpened {
        /// The id of the session that asks the old holders.
        session: String,
        /// SHA-256 of the plan.
        plan: Hash,
        /// The hash of the proposed manifest.
        manifest: Hash,
        /// The set that is proposed.
        #[serde(flatten)]
        set: Set,
        /// The numeric user id that asked for it.
        operator: u32,
    },
    /// An old holder signed the proposed manifest and proved to have the old share.
    ReshareConsent {
        session: String,
        /// The holder's slot in the old set.
        slot: u8,
        holder: String,
    },
    /// A new holder opened the new share and confirmed it.
    ReshareConfirmed {
        session: String,
        /// The holder's slot in the new set.
        slot: u8,
        holder: String,
        /// `domain` for a share of a new domain set.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        kind: Option<String>,
    },
    /// An old holder signed that a new holder need not confirm.
    ReshareWaiver {
        session: String,
        /// The slot in the new set that need not confirm.
        slot: u8,
        /// The holder of that slot.
        holder: String,
        /// The old holder who signed.
        signer: Participant,
    },
    /// A reshare ended without effect: the old set is in force.
    ReshareClosed {
        session: String,
        /// Why: `expired`, `locked`, `stop` or `operator`.
        reason: String,
    },
    /// A reshare was committed: everything is sealed under the new set.
    Reshared {
        session: String,
        /// The hash of the manifest in force now.
        manifest: Hash,
        /// The set in force now.
        #[serde(flatten)]
        set: Set,
        /// The old holders who consented.
        consented: Vec<Participant>,
        /// The new holders who did not confirm and were waived.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        waived: Vec<Participant>,
        /// SHA-256 of the reshare's transcript.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        transcript: Option<Hash>,
        /// The registry's generation after it.
        generation: u64,
        #[serde(flatten)]
        roots: Roots,
    },
    /// A change of the HSMs was opened: a manifest is proposed to the holders, and for an HSM that comes its keys are made.
    HsmChangeOpened {
        /// The id of the session that asks the holders.
        session: String,
        /// `add` or `remove`.
        change: String,
        /// The serial number of the HSM that comes or goes.
        hsm: String,
        /// SHA-256 of the plan.
        plan: Hash,
        /// The hash of the proposed manifest.
        manifest: Hash,
        /// The numeric user id that asked for it.
        operator: u32,
    },
    /// A holder signed the proposed manifest.
    HsmChangeSigned {
        session: String,
        /// The holder's slot in the set in force.
        slot: u8,
        holder: String,
    },
    /// A change of the HSMs ended without effect.
    HsmChangeClosed {
        session: String,
        /// Why: `expired`, `locked`, `stop` or `operator`.
        reason: String,
    },
    /// An HSM was added within the epoch: it has a seal key, a node key and a wrap of its own, and its node signs checkpoints
    /// while it is the one in use.
    HsmAdded(HsmEvent),
    /// An HSM was removed within the epoch.
    HsmRemoved(HsmEvent),
    /// An operator declared that a removed HSM no longer exists, so nobody waits for its seal keys any more. Nothing
    /// was destroyed.
    HsmDeclaredGone {
        /// Its serial number.
        hsm: String,
        /// The labels of the seal keys that were owed on it.
        keys: Vec<String>,
        /// Each socket that was asked for it, and what was found there instead.
        tried: Vec<String>,
        /// Who said so: numeric user id.
        operator: u32,
    },
    /// A seal key was destroyed on an HSM, and the HSM was asked again and has none of that label.
    SealKeyDestroyed {
        /// The HSM's serial number.
        hsm: String,
        /// The key's label.
        key: String,
        /// Why: `superseded` by a reshare, `uncommitted` because a reshare was not, or `removed` with its HSM.
        reason: String,
    },
    /// M admin holders put the security officer's PIN together, to use it: written before an HSM sees it.
    AdminPinUsed {
        /// What for: `renew`, `reset-pin` or `finish`.
        purpose: String,
        /// The admin set whose PIN it is; its epoch is its number.
        #[serde(flatten)]
        set: Set,
        /// The serial numbers of the HSMs.
        hsms: Vec<String>,
        /// Whose shares took part.
        holders: Vec<Participant>,
        /// SHA-256 of the plan that says who gets the next set; absent when it goes to the same holders.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        plan: Option<Hash>,
        /// The approvers of that plan who signed it.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        approved_by: Vec<String>,
    },
    /// The security officer's PIN of these HSMs is that of this admin set from now on.
    AdminRenewed {
        /// The set; its epoch is its number, 1 for that of genesis.
        #[serde(flatten)]
        set: Set,
        /// The serial numbers of the HSMs.
        hsms: Vec<String>,
        /// The hash of the set's record; the set of genesis has none.
        #[serde(skip_serializing_if = "Option::is_none")]
        record: Option<Hash>,
        /// The holders who did not confirm their new shares and were waived.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        waived: Vec<Participant>,
    },
    /// The security officer reset the user PIN of an HSM.
    UserPinReset {
        /// The serial number of the HSM.
        hsm: String,
    },
    /// The log key was exported. Anyone who has it can test whether an identity is in the log.
    LogKeyExported {
        /// The numeric user id that asked for it.
        operator: u32,
    },
    /// A client share was issued.
    ClientShare {
        #[serde(flatten)]
        request: Request,
        /// The tag of the point `A`.
        identity: IdentityTag,
    },
    /// A server share was issued.
    ServerShare {
        #[serde(flatten)]
        request: Request,
    },
    /// One chunk of time permits was issued, at most 256 of them.
    TimePermits {
        #[serde(flatten)]
        request: Request,
        /// The tags of the points `A`, in the chunk's order.
        identities: Vec<IdentityTag>,
        /// The tags of those that were asked for too and got none, because they are revoked.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        revoked: Vec<IdentityTag>,
        /// The first day, `YYYY-MM-DD` in UTC.
        from: String,
        /// How many days for each identity.
        days: u32,
        /// The chunk's number within the reply, from 0.
        chunk: u32,
    },
    /// A correctly signed request was refused.
    Refused {
        /// The request; `key` is absent when it named none that exists.
        #[serde(flatten)]
        request: RefusedRequest,
        /// `client-share`, `server-share`, `time-permits`, ...
        op: String,
        /// The problem type's name, such as `suspended`.
        problem: String,
        /// The tag of the point `A`, when the request came that far.
        #[serde(skip_serializing_if = "Option::is_none")]
        identity: Option<IdentityTag>,
    },
    /// How many requests were refused before a valid signature was found.
    RefusalCounts {
        /// The minute they were counted in, its first moment.
        minute: Timestamp,
        /// The count of each problem type; types with none are absent.
        counts: BTreeMap<String, u64>,
    },
    /// The log's last checkpoint is kept in this directory from now on.
    AnchorAdded {
        directory: String,
    },
    /// The journal ended in an incomplete entry, as after a crash; it was cut there.
    LogRepaired {
        /// The journal's length after the repair, in bytes.
        offset: u64,
        /// How many bytes were removed.
        removed: u64,
    },
    /// The first entry of every shard except the first. It carries forward what startup needs from the closed shards,
    /// so they can be moved away.
    ShardOpened {
        /// The checkpoint over all entries before this one, a signed note.
        checkpoint: String,
        /// The directories where checkpoints were kept.
        anchors: Vec<String>,
        /// The registry's generation after the last change that has all its entries.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        generation: Option<u64>,
        /// The generation of a new customer whose further entries are still to come.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        begun: Option<u64>,
        /// The registry's root after the last change that has all its entries.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        registry: Option<Hash>,
        /// The session of the last unlock.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        session: Option<String>,
        /// The manifest that the last reshare or change of HSMs put in force.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        manifest: Option<Hash>,
        /// When this log took the place of a lost one.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        begun_anew: Option<Timestamp>,
        /// When each set last proved that it opens a backup: set id to unix seconds.
        drills: BTreeMap<String, u64>,
        /// The seal keys that were destroyed.
        destroyed: Vec<DestroyedKey>,
        /// The seal keys on HSMs that were declared gone, so far.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        gone: Vec<GoneKey>,
        /// The check value of the log key, as the last unlock had it.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        log_key_check: Option<Hash>,
        /// The transcript of the ceremony by which the authority was last founded, recovered or reshared.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        transcript: Option<Hash>,
    },
    /// A person looked at the disk and at the log after a failed write, and let the log go on.
    LogUnblocked {
        /// What had failed: `writing`, `syncing` or `rotating`.
        operation: String,
        /// The first entry that could not be made durable.
        entry: u64,
        /// What the operating system said.
        error: String,
        failed: Timestamp,
        /// The numeric user id that cleared it.
        operator: u32,
    },
    /// The wall clock cannot be right; nothing is issued until it is.
    ClockFault {
        /// What the wall clock said.
        wall: Timestamp,
        /// What it should at least, or about, have said.
        expected: Timestamp,
        /// `behind` (before the last entry) or `jumped` (against the monotonic clock).
        fault: String,
    },
    /// An operator said that the wall clock is right.
    ClockConfirmed {
        wall: Timestamp,
        /// What the log had expected instead.
        expected: Timestamp,
        /// The numeric user id that said so.
        operator: u32,
    },
    /// Nothing could be issued for a while, and the authority went on by itself.
    Outage {
        /// As `dta status` said it, such as `disk-full`.
        reason: String,
        since: Timestamp,
        seconds: u64,
    },
}

/// How an event is treated when the log is in trouble.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Class {
    /// Something leaves the D-TA: refused while the clock cannot be right.
    Issuing,
    /// Refused when the disk is full.
    Ordinary,
    /// Written into the reserve when the disk is full.
    Reserved,
}

impl Event {
    /// How the event is treated when the log is in trouble.
    pub(crate) fn class(&self) -> Class {
        match self {
            Self::ClientShare { .. } | Self::ServerShare { .. } | Self::TimePermits { .. } => {
                Class::Issuing
            }
            Self::Start { .. }
            | Self::UnsignedFound { .. }
            | Self::StartRefused { .. }
            | Self::Stop { .. }
            | Self::SessionOpened { .. }
            | Self::SessionExtended { .. }
            | Self::SessionClosed { .. }
            | Self::UnlockShare { .. }
            | Self::Unlocked { .. }
            | Self::UnlockFailed { .. }
            | Self::Locked { .. }
            | Self::ClockConfirmed { .. }
            | Self::ClockFault { .. } => Class::Reserved,
            _ => Class::Ordinary,
        }
    }
}
