//! The logged events: one variant per event, with the fields of its entry.
//!
//! An entry is the event's fields plus `v`, `index` and `time`, as canonical JSON. Version 1 may gain events and
//! optional fields, but a field never changes its meaning.
//!
//! No event can hold a share, a proof, `s * Q`, or a digest or signature of an unsealed reply, because each is an
//! oracle for PINs. An identity appears only as its tag.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use serde_json::Value;
use strum::{EnumDiscriminants, EnumString, IntoStaticStr, VariantNames};

pub use crate::event_fields::{
    CustomerChange, DestroyedSealKey, HsmEvent, IssuanceRequestFields, LoggedHolder, LoggedToken,
    LostSealKey, OperatorIdentity, RefusedRequestFields, RegistryRoots, ShareSetInfo,
    SignedRequestFields,
};
use crate::{Hash, Hex, IdentityTag, LoggedPowers, Timestamp};

/// One event. `event` in the entry is the variant's name in kebab case: `ClientShare` is
/// `client-share`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, EnumDiscriminants)]
#[serde(tag = "event", rename_all = "kebab-case")]
#[strum_discriminants(
    name(EventName),
    doc = "The name of an event, without its fields.",
    derive(EnumString, IntoStaticStr, VariantNames),
    strum(serialize_all = "kebab-case")
)]
pub enum AuditEvent {
    /// A ceremony created this D-TA and its log.
    CeremonyInit {
        /// The hash of the genesis manifest, which is the authority id.
        authority: Hash,
        /// The authority's name.
        name: String,
        /// The set, its epoch and its threshold.
        #[serde(flatten)]
        set: ShareSetInfo,
        /// The whole roster.
        holders: Vec<LoggedHolder>,
        /// SHA-256 of the ceremony's transcript.
        #[serde(skip_serializing_if = "Option::is_none")]
        transcript: Option<Hash>,
        /// Who holds each power.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        powers: Option<Box<LoggedPowers>>,
    },
    /// A D-TA that lost its HSM was recovered onto another one. This entry begins its new log.
    CeremonyRecover {
        /// The hash of the genesis manifest, which is the authority id.
        authority: Hash,
        /// The authority's name.
        name: String,
        /// The new unlock set, its epoch and its threshold.
        #[serde(flatten)]
        set: ShareSetInfo,
        /// The new set's whole roster.
        holders: Vec<LoggedHolder>,
        /// The recovery holders who authorised it.
        domain: Vec<LoggedHolder>,
        /// The hash of the new current manifest.
        manifest: Hash,
        /// SHA-256 of the backup.
        backup: Hash,
        /// The registry's generation: the backup's plus one.
        generation: u64,
        /// The last known checkpoint of the previous log, as a signed note.
        before: String,
        /// SHA-256 of the ceremony's transcript.
        transcript: Hash,
        /// Who holds each power.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        powers: Option<Box<LoggedPowers>>,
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
    /// A ceremony opened the log and found entries that no checkpoint covered. See [`AuditEvent::Start`].
    UnsignedFound {
        first: u64,
    },
    /// The authority refused to start.
    StartRefused {
        /// The reason shown to the operator.
        reason: String,
    },
    /// The authority read its changed configuration after a SIGHUP.
    ConfigReloaded {
        /// SHA-256 of the file.
        config: Hash,
        /// The changed keys that take effect only at the next start.
        waiting: Vec<String>,
    },
    /// The authority shut down cleanly.
    Stop {
        /// Why: `signal`.
        reason: String,
    },
    /// An unlock session was opened.
    SessionOpened {
        session: String,
        /// The session's purpose, as shown to the holders.
        purpose: String,
        /// The set whose shares the session collects.
        #[serde(flatten)]
        set: ShareSetInfo,
        /// When the session expires, in Unix seconds.
        expires: u64,
        /// SHA-256 of the session's manifest.
        manifest: Hash,
    },
    /// An operator extended an unlock session.
    SessionExtended {
        session: String,
        /// The new expiry, in Unix seconds.
        expires: u64,
    },
    /// An unlock session ended without unlocking, and its pending shares were wiped.
    SessionClosed {
        session: String,
        /// Why: `expired`, `closed` by an operator, `locked`, `stop`, or a drill that was `superseded` by an unlock session or a reshare.
        reason: String,
    },
    /// A holder submitted a share, and the authority checked it.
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
        set: ShareSetInfo,
        /// The holders whose shares were used.
        holders: Vec<LoggedHolder>,
        /// The registry's generation that was found and checked.
        generation: u64,
        #[serde(default, skip_serializing_if = "Option::is_none")]
        registry: Option<Hash>,
        /// The check value of the log key. All later tags use that key.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        log_key_check: Option<Hash>,
        /// The three sets, as the state directory has them. An upgraded D-TA first records them here.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        powers: Option<Box<LoggedPowers>>,
        /// The tokens of the manifest that answered.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        tokens: Vec<LoggedToken>,
    },
    /// Unlocking failed despite enough shares. The authority is still sealed.
    UnlockFailed {
        session: String,
        /// The reason shown to the operator.
        reason: String,
    },
    /// The authority wiped its unsealed secrets.
    Locked {
        /// Why: `operator`, `stop`.
        reason: String,
        #[serde(flatten)]
        operator: Option<OperatorIdentity>,
    },
    CustomerAdded(CustomerChange),
    /// A customer was suspended. The authority refuses every request signed with its keys.
    CustomerSuspended(CustomerChange),
    /// A customer's suspension was lifted.
    CustomerResumed(CustomerChange),
    /// A customer's policy was changed.
    PolicyChanged {
        /// The customer, the operator and the new generation.
        #[serde(flatten)]
        change: CustomerChange,
        /// SHA-256 of the new policy's canonical JSON.
        policy: Hash,
        #[serde(default, skip_serializing_if = "Option::is_none")]
        before: Option<Value>,
        /// The new policy.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        after: Option<Value>,
    },
    /// A signing key was registered for a customer.
    KeyAdded {
        /// The customer, the operator and the new generation.
        #[serde(flatten)]
        change: CustomerChange,
        keyid: String,
        /// `ed25519` or `ecdsa-p256-sha256`.
        alg: String,
        /// The key's roles, sorted.
        roles: Vec<String>,
        /// SHA-256 of the key request that registered the key. Absent for a customer's initial keys.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        order: Option<Hash>,
        /// The id of the customer's key that signed the key request.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        signed_by: Option<String>,
        /// The key request's approvers, if none of the customer's keys signed it.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        approved_by: Vec<String>,
        /// When the key becomes valid, in Unix seconds.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        not_before: Option<u64>,
        /// When the key stops being valid, in Unix seconds.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        not_after: Option<u64>,
    },
    /// A signing key was revoked.
    KeyRevoked {
        /// The customer, the operator and the new generation.
        #[serde(flatten)]
        change: CustomerChange,
        keyid: String,
    },
    /// A customer revoked an identity, which gets no more permits.
    IdentityRevoked {
        #[serde(flatten)]
        request: SignedRequestFields,
        /// The tags of the points `A` under the suites `RO`, `NU` and `MILAGRO`.
        identities: Vec<IdentityTag>,
        /// The requested day, `YYYY-MM-DD` in UTC.
        from: String,
        /// The first day without permits. Never earlier than the last permit that may have been issued.
        effective_from: String,
        /// The registry's new generation. Absent if the identity was already revoked from that day.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        generation: Option<u64>,
        #[serde(flatten)]
        roots: RegistryRoots,
    },
    /// A customer lifted a revocation.
    RevocationLifted {
        #[serde(flatten)]
        request: SignedRequestFields,
        /// The tags of the points `A` under the suites `RO`, `NU` and `MILAGRO`.
        identities: Vec<IdentityTag>,
        /// The registry's new generation.
        generation: u64,
        #[serde(flatten)]
        roots: RegistryRoots,
    },
    /// A customer's master secret was generated and sealed.
    MasterKeyCreated {
        /// The customer, the operator and the new generation.
        #[serde(flatten)]
        change: CustomerChange,
        /// The key's version, such as `k1`.
        key: String,
        /// `RO`, `NU` or `MILAGRO`.
        suite: String,
        /// `s * G1`, 48 bytes compressed.
        commitment: Hex<48>,
        /// SHA-256 of the escrow's header, when there is a recovery quorum.
        #[serde(skip_serializing_if = "Option::is_none")]
        escrow: Option<Hash>,
        /// Why the key was created: `rotated` or `split`. Absent for a customer's first key.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        reason: Option<String>,
        /// The split that produced this key, if the key is a threshold share.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        split: Option<Hash>,
    },
    /// A customer's master key was taken out of service, and its sealed secret wiped.
    MasterKeyRetired {
        /// The customer, the operator and the new generation.
        #[serde(flatten)]
        change: CustomerChange,
        /// The key's version, such as `k1`.
        key: String,
        /// `s * G1`, 48 bytes compressed.
        commitment: Hex<48>,
        /// `split` if a finished split wiped it. Absent if an operator did.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        reason: Option<String>,
        /// The split that wiped the key.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        split: Option<Hash>,
    },
    /// An operator joined a customer's split.
    SplitJoined {
        customer: String,
        /// SHA-256 of the split order.
        split: Hash,
        /// The split order: the customer's description of the split.
        order: Value,
        /// The operator's names for the order's members.
        members: Vec<String>,
        /// At a dealer, the id of the session that collects the holders' signatures.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        session: Option<String>,
        #[serde(flatten)]
        operator: OperatorIdentity,
    },
    /// A holder agreed that this D-TA deals its key to the members of a split.
    SplitSigned {
        split: Hash,
        session: String,
        /// The holder's slot in the current set.
        slot: u8,
        holder: String,
        /// What the holder signed: a hash over the session, the split and the members' names.
        consent: Hash,
        signature: Hex<64>,
    },
    /// The holders' session for a split ended, and nothing was dealt.
    SplitClosed {
        split: Hash,
        session: String,
        /// Why: `expired`, `locked`, `stop` or `operator`.
        reason: String,
    },
    /// A master key was dealt. Any t parties of the split can now compute it.
    SplitDealt {
        #[serde(flatten)]
        request: SignedRequestFields,
        split: Hash,
        /// The version of the key.
        key: String,
        /// The hash of the openings to which the dealt values are encrypted.
        openings: Hash,
    },
    /// Every member of a split has stored its threshold share, so this D-TA wiped the keys from before the split.
    SplitFinished {
        #[serde(flatten)]
        change: CustomerChange,
        split: Hash,
        /// The version of this D-TA's threshold share.
        key: String,
        /// The wiped keys. A `master-key-retired` follows for each.
        wiped: Vec<String>,
    },
    /// A backup was created and exported.
    BackupMade {
        /// SHA-256 of the file.
        backup: Hash,
        /// The file's length in bytes.
        size: u64,
        /// The registry's generation in the backup.
        generation: u64,
        #[serde(flatten)]
        operator: OperatorIdentity,
    },
    /// A drill tested whether a set can decrypt a backup.
    Drill {
        /// The kind of set: `unlock` or `domain`.
        kind: String,
        #[serde(flatten)]
        set: ShareSetInfo,
        /// SHA-256 of the backup.
        backup: Hash,
        /// Who took part.
        holders: Vec<LoggedHolder>,
        /// How many master keys were decrypted and compared with their commitments.
        keys: u64,
        /// `good` or `failed`.
        outcome: String,
        /// Why the drill failed, as shown to the operator.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        reason: Option<String>,
        /// For a drill held elsewhere, when it took place according to its holders' signatures, in Unix seconds.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        held: Option<u64>,
    },
    /// A set is overdue for a drill. Logged at most once a day.
    DrillOverdue {
        /// The kind of set: `unlock` or `domain`.
        kind: String,
        /// When the drill was due, in Unix seconds.
        due: u64,
    },
    /// The state directory was restored from a backup. The backup's generation is now current, even if the log recorded
    /// a later one.
    Restored {
        /// SHA-256 of the backup.
        backup: Hash,
        /// When the backup was made, in Unix seconds.
        made: u64,
        /// The hash of the current manifest.
        manifest: Hash,
        /// The current set.
        #[serde(flatten)]
        set: ShareSetInfo,
        /// The registry's generation in the backup.
        generation: u64,
        #[serde(default, skip_serializing_if = "Option::is_none")]
        registry: Option<Hash>,
        /// The size of this log when the backup was made. Later revocations come after that many entries.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        since: Option<u64>,
        /// The log's last generation, if it is later than the backup's. The changes in between are lost.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        lost: Option<u64>,
        /// The epoch that the HSM had reached, if the operator has chosen to undo its reshare.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        undone_epoch: Option<u32>,
        /// The backup's epoch, if it is earlier than the current set's. The first unlock then reseals the registry.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        backup_epoch: Option<u32>,
        /// If the previous log is lost, its last known checkpoint as a signed note.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        before: Option<String>,
        /// If the previous log is lost, the seal keys whose destruction a copy of it records.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        destroyed: Vec<DestroyedSealKey>,
        /// The three sets, as the backup has them.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        powers: Option<Box<LoggedPowers>>,
    },
    /// A registry change was found on disk without its entry. The process was killed before it could log the change.
    ChangeRecovered {
        /// What was changed, in words.
        change: String,
        /// The registry's new generation.
        generation: u64,
        /// The registry's roots.
        #[serde(flatten)]
        roots: RegistryRoots,
    },
    /// A reshare was opened: new holders are proposed, and a seal key is made for them.
    ReshareOpened {
        /// The id of the session that collects the old holders' consent.
        session: String,
        /// SHA-256 of the plan.
        plan: Hash,
        /// The hash of the proposed manifest.
        manifest: Hash,
        /// The proposed set.
        #[serde(flatten)]
        set: ShareSetInfo,
        #[serde(flatten)]
        operator: OperatorIdentity,
        /// Whether every holder signed the plan in place of the approvers.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        approvers_overridden: bool,
        /// The first epoch whose backups the proposed key history restores.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        backups_since: Option<u32>,
        /// The proposed approvers.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        powers: Option<Box<LoggedPowers>>,
    },
    /// An old holder signed the proposed manifest and proved possession of the old share.
    ReshareConsent {
        session: String,
        /// The holder's slot in the old set.
        slot: u8,
        holder: String,
    },
    /// A new holder whose key needs an age plugin signed a one-time key. The holder's shares are encrypted to it.
    ReshareKey {
        session: String,
        holder: String,
        /// The key, as an age recipient.
        recipient: String,
    },
    /// A new holder decrypted the new share and confirmed it.
    ReshareConfirmed {
        session: String,
        /// The holder's slot in the new set.
        slot: u8,
        holder: String,
        /// `domain` for a share of a new recovery quorum.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        kind: Option<String>,
    },
    /// An old holder signed a waiver, so that a new holder need not confirm.
    ReshareWaiver {
        session: String,
        /// The slot in the new set that need not confirm.
        slot: u8,
        /// The holder of that slot.
        holder: String,
        /// The old holder who signed.
        signer: LoggedHolder,
    },
    /// A reshare ended without effect. The old set remains current.
    ReshareClosed {
        session: String,
        /// Why: `expired`, `locked`, `stop` or `operator`.
        reason: String,
    },
    /// A reshare was committed: everything is sealed under the new set.
    Reshared {
        session: String,
        /// The hash of the new current manifest.
        manifest: Hash,
        /// The new current set.
        #[serde(flatten)]
        set: ShareSetInfo,
        /// The old holders who consented.
        consented: Vec<LoggedHolder>,
        /// The new holders who did not confirm and were waived.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        waived: Vec<LoggedHolder>,
        /// SHA-256 of the reshare's transcript.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        transcript: Option<Hash>,
        /// The registry's new generation.
        generation: u64,
        #[serde(flatten)]
        roots: RegistryRoots,
        /// The holders, the recovery quorum and the approvers from now on.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        powers: Option<Box<LoggedPowers>>,
    },
    /// An HSM change was opened: a manifest is proposed to the holders. If an HSM is being added, its keys are
    /// generated.
    HsmChangeOpened {
        /// The id of the session that collects the holders' signatures.
        session: String,
        /// `add` or `remove`.
        change: String,
        /// The serial number of the HSM to add or remove.
        hsm: String,
        /// SHA-256 of the plan.
        plan: Hash,
        /// The hash of the proposed manifest.
        manifest: Hash,
        #[serde(flatten)]
        operator: OperatorIdentity,
        /// Whether every holder signed the plan in place of the approvers.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        approvers_overridden: bool,
    },
    /// A holder signed the proposed manifest.
    HsmChangeSigned {
        session: String,
        /// The holder's slot in the current set.
        slot: u8,
        holder: String,
    },
    /// An HSM change ended without effect.
    HsmChangeClosed {
        session: String,
        /// Why: `expired`, `locked`, `stop` or `operator`.
        reason: String,
    },
    /// An HSM was added within the epoch. It has its own seal key, node key and wrap. Its node key signs checkpoints
    /// while that HSM is in use.
    HsmAdded(HsmEvent),
    /// An HSM was removed within the epoch.
    HsmRemoved(HsmEvent),
    /// An operator declared that a removed HSM no longer exists, so nobody waits for its seal keys any more. Nothing
    /// was destroyed.
    HsmDeclaredGone {
        /// The HSM's serial number.
        hsm: String,
        /// The labels of the seal keys on it that were still to be destroyed.
        keys: Vec<String>,
        /// Each socket that was searched for the HSM, and what was found there instead.
        tried: Vec<String>,
        #[serde(flatten)]
        operator: OperatorIdentity,
    },
    /// Root took the HSMs back for this machine after another machine had taken them. The authority may be stopped.
    HsmReclaimed {
        /// The serial numbers of the HSMs.
        hsms: Vec<String>,
        #[serde(flatten)]
        operator: OperatorIdentity,
    },
    /// A seal key was destroyed, and a second query confirmed that the HSM has no key with that label.
    SealKeyDestroyed {
        /// The HSM's serial number.
        hsm: String,
        /// The key's label.
        key: String,
        /// Why: `superseded` by a reshare, `uncommitted` if its reshare was never committed, or `removed` with its HSM.
        reason: String,
    },
    /// M admin holders reconstructed the security officer's PIN. Logged before any HSM receives the PIN.
    AdminPinUsed {
        /// The purpose: `renew`, `reset-pin` or `finish`.
        purpose: String,
        /// The admin set that holds the PIN. Its epoch is its sequence number.
        #[serde(flatten)]
        set: ShareSetInfo,
        /// The serial numbers of the HSMs.
        hsms: Vec<String>,
        /// The holders whose shares were used.
        holders: Vec<LoggedHolder>,
        /// SHA-256 of the plan that names the next set's holders. Absent if the holders stay the same.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        plan: Option<Hash>,
        /// The approvers of that plan who signed it.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        approved_by: Vec<String>,
    },
    /// This admin set now holds the security officer's PIN for these HSMs.
    AdminRenewed {
        /// The admin set. Its epoch is its sequence number, 1 for the genesis set.
        #[serde(flatten)]
        set: ShareSetInfo,
        /// The serial numbers of the HSMs.
        hsms: Vec<String>,
        /// The hash of the set's record. The genesis set has none.
        #[serde(skip_serializing_if = "Option::is_none")]
        record: Option<Hash>,
        /// The holders who did not confirm their new shares and were waived.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        waived: Vec<LoggedHolder>,
        /// The holders of this admin set.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        powers: Option<Box<LoggedPowers>>,
    },
    /// The security officer reset the user PIN of an HSM.
    UserPinReset {
        /// The serial number of the HSM.
        hsm: String,
    },
    /// The log key was exported. Anyone who has it can test whether an identity is in the log.
    LogKeyExported {
        #[serde(flatten)]
        operator: OperatorIdentity,
    },
    /// A client share was issued.
    ClientShare {
        #[serde(flatten)]
        request: IssuanceRequestFields,
        /// The tag of the point `A`.
        identity: IdentityTag,
    },
    /// A server share was issued.
    ServerShare {
        #[serde(flatten)]
        request: IssuanceRequestFields,
    },
    /// One chunk of time permits was issued, at most 256 of them.
    TimePermits {
        #[serde(flatten)]
        request: IssuanceRequestFields,
        /// The tags of the points `A`, in the chunk's order.
        identities: Vec<IdentityTag>,
        /// The tags of requested identities that got no permits because they are revoked.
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
        /// The request. `key` is absent if it named no existing key.
        #[serde(flatten)]
        request: RefusedRequestFields,
        /// `client-share`, `server-share`, `time-permits`, ...
        op: String,
        /// The problem type's name, such as `suspended`.
        problem: String,
        /// The tag of the point `A`, if processing got that far.
        #[serde(skip_serializing_if = "Option::is_none")]
        identity: Option<IdentityTag>,
    },
    /// How many requests were refused before a valid signature was found.
    RefusalCounts {
        /// The start of the minute that the counts cover.
        minute: Timestamp,
        /// The count of each problem type; types with none are absent.
        counts: BTreeMap<String, u64>,
    },
    /// The log's last checkpoint is kept in this directory from now on.
    AnchorAdded {
        directory: String,
    },
    /// The journal ended in an incomplete entry, as it can after a crash, and was truncated there.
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
        /// The registry's generation after the last fully logged change.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        generation: Option<u64>,
        /// The generation of a new customer whose remaining entries are still to come.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        begun: Option<u64>,
        /// The registry's root after the last fully logged change.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        registry: Option<Hash>,
        /// The session of the last unlock.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        session: Option<String>,
        /// The manifest from the last reshare or HSM change.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        manifest: Option<Hash>,
        /// When this log replaced a lost one.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        begun_anew: Option<Timestamp>,
        /// The time of each set's last successful drill, in Unix seconds, by set id.
        drills: BTreeMap<String, u64>,
        /// The seal keys that were destroyed.
        destroyed: Vec<DestroyedSealKey>,
        /// The seal keys on all HSMs declared gone so far.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        gone: Vec<LostSealKey>,
        /// The log key's check value at the last unlock.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        log_key_check: Option<Hash>,
        /// The transcript of the latest ceremony: the initial one, a recovery or a reshare.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        transcript: Option<Hash>,
        /// Who holds each power, as far as the closed shards record it.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        powers: Option<Box<LoggedPowers>>,
    },
    /// An operator checked the disk and the log after a failed write, and unblocked the log.
    LogUnblocked {
        /// The operation that failed: `writing`, `syncing` or `rotating`.
        operation: String,
        /// The first entry that could not be made durable.
        entry: u64,
        /// The operating system's error message.
        error: String,
        failed: Timestamp,
        #[serde(flatten)]
        operator: OperatorIdentity,
    },
    /// The wall clock cannot be right. Nothing is issued until that is resolved.
    ClockFault {
        /// The wall clock's reading.
        wall: Timestamp,
        /// The earliest acceptable time if the clock is behind, or the approximate time if it jumped.
        expected: Timestamp,
        /// `behind` (before the last entry) or `jumped` (against the monotonic clock).
        fault: String,
    },
    /// An operator confirmed that the wall clock is right.
    ClockConfirmed {
        wall: Timestamp,
        /// The time that the log had expected.
        expected: Timestamp,
        #[serde(flatten)]
        operator: OperatorIdentity,
    },
    /// The authority could not issue for a while, then resumed automatically.
    Outage {
        /// The reason that `dta status` showed, such as `disk-full`.
        reason: String,
        since: Timestamp,
        seconds: u64,
    },
}

impl EventName {
    /// Parses the `event` field of an entry. Returns `None` for an event that only a newer version knows.
    pub fn parse(text: &str) -> Option<Self> {
        text.parse().ok()
    }

    /// The name as an entry spells it, such as `client-share`.
    pub fn as_str(self) -> &'static str {
        self.into()
    }
}

/// How the log treats an event during a clock fault or on a full disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum EventClass {
    /// Something leaves the D-TA. Refused during a clock fault.
    Issuing,
    /// Refused when the disk is full.
    Ordinary,
    /// Written into the reserve when the disk is full.
    Reserved,
}

impl AuditEvent {
    /// The names of all events, in the order of their definition.
    pub const NAMES: &[&str] = EventName::VARIANTS;

    /// The event's name in its entry.
    pub fn name(&self) -> &'static str {
        EventName::from(self).as_str()
    }

    /// How the log treats this event during a clock fault or on a full disk.
    pub(crate) fn class(&self) -> EventClass {
        use EventName::*;

        match EventName::from(self) {
            ClientShare | ServerShare | TimePermits => EventClass::Issuing,
            Start | UnsignedFound | StartRefused | ConfigReloaded | Stop | SessionOpened
            | SessionExtended | SessionClosed | UnlockShare | Unlocked | UnlockFailed | Locked
            | ClockConfirmed | ClockFault => EventClass::Reserved,
            CeremonyInit | CeremonyRecover | CustomerAdded | CustomerSuspended
            | CustomerResumed | PolicyChanged | KeyAdded | KeyRevoked | IdentityRevoked
            | RevocationLifted | MasterKeyCreated | MasterKeyRetired | SplitJoined
            | SplitSigned | SplitClosed | SplitDealt | SplitFinished | BackupMade | Drill
            | DrillOverdue | Restored | ChangeRecovered | ReshareOpened | ReshareConsent
            | ReshareKey | ReshareConfirmed | ReshareWaiver | ReshareClosed | Reshared
            | HsmChangeOpened | HsmChangeSigned | HsmChangeClosed | HsmAdded | HsmRemoved
            | HsmDeclaredGone | HsmReclaimed | SealKeyDestroyed | AdminPinUsed | AdminRenewed
            | UserPinReset | LogKeyExported | Refused | RefusalCounts | AnchorAdded
            | LogRepaired | ShardOpened | LogUnblocked | Outage => EventClass::Ordinary,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_list_of_names_is_that_of_all_events() {
        let said = serde_json::from_str::<AuditEvent>(r#"{"event":"none"}"#).unwrap_err();
        let said = said.to_string();
        let (_, expected) = said.split_once("expected one of ").unwrap();
        let (expected, _) = expected.rsplit_once('`').unwrap();
        let names: Vec<_> = expected.trim_matches('`').split("`, `").collect();
        assert_eq!(names, AuditEvent::NAMES);

        for name in names {
            assert_eq!(EventName::parse(name).map(EventName::as_str), Some(name));
        }
        assert_eq!(EventName::parse("none"), None);
    }
}
