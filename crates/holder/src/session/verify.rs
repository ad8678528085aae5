//! The holder's side of an unlock session: verify the request, then answer.
//!
//! [`verify_with_share`] refuses any session that the holder has no reason to trust. It is the only way to get an [`AnswerableSession`],
//! and only that can encrypt a share. The share itself names the genesis to trust. So another D-TA, or an older state
//! of this one, is refused before anything leaves the holder's machine.

use std::time::Duration;

use operator_protocol::session::{
    ENVELOPE_PURPOSE, SessionDocument, SessionPurpose, ShareEnvelope, SignedSession,
    log_restored_at, share_encryption,
};
use quorum::{
    Epoch, FormatVersion1, Holder, HolderSet, HolderSigningKey, Manifest, ManifestChain,
    ManifestHash, Name, SetId, SetKind, ShareCollector, ShareHeader, ShareVerdict, Timestamp,
};

use super::checkpoint_file::{HolderCheckpointFile, ManifestComparison, NodeSelfReport};
use super::log_rollback::{self, LogRollbackError};
use super::refusal::SessionRefusal;
use crate::HolderAgreement;
use crate::key_fingerprint::ForeignRecipientWarning;
use crate::keys::HolderSecrets;
use crate::keys::sharefile::DecryptedShare;

/// How far a holder's clock may differ from the authority's before the tool refuses a session.
pub const CLOCK_TOLERANCE: Duration = Duration::from_secs(120);

/// A request, and what its recipient knows without opening a share.
#[derive(Clone, Copy, Debug)]
pub struct IncomingSession<'a> {
    /// The session that the authority sent.
    pub session: &'a SignedSession,
    /// The manifests that the authority sent, verified.
    pub chain: &'a ManifestChain,
    /// The purpose that this person expects.
    pub purpose: SessionPurpose,
    /// The current time, by this person's clock.
    pub now: Timestamp,
    /// What this person has seen before.
    pub checkpoint_file: &'a HolderCheckpointFile,
}

/// A request, and what the holder knows.
#[derive(Clone, Copy, Debug)]
pub struct IncomingSessionWithShare<'a> {
    /// The session that the authority sent.
    pub session: &'a SignedSession,
    /// The manifests that the authority sent, verified.
    pub chain: &'a ManifestChain,
    /// The purpose that this holder expects.
    pub purpose: SessionPurpose,
    /// The current time, by the holder's clock.
    pub now: Timestamp,
    /// What this holder has seen before.
    pub checkpoint_file: &'a HolderCheckpointFile,
    /// The holder's key.
    pub holder: &'a HolderSecrets,
    /// The holder's share.
    pub share: &'a DecryptedShare,
}

/// A session whose authority matches its manifests and shows no older state than was seen before. The caller must still
/// check the genesis, against a share or a plan that names the current manifest.
#[derive(Clone, Copy, Debug)]
pub struct VerifiedSession<'a> {
    pub(super) incoming: IncomingSession<'a>,
    pub(super) comparison: ManifestComparison,
    previous_set: Option<&'a HolderSet>,
    pub(super) evidence: ChainEvidence,
    pub(super) foreign_recipient: Option<ForeignRecipientWarning>,
    is_new_log: bool,
    replaced_log: Option<LogRollbackError>,
}

/// What the holder has supplied, besides a checkpoint file, that tells the true manifest chain from a false one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ChainEvidence {
    Nothing,
    /// A share of the current set.
    Share,
    /// The plan of a reshare, which names the current manifest. A new holder has nothing else.
    Plan,
}

/// A session that this holder may answer.
#[derive(Debug)]
pub struct AnswerableSession<'a> {
    verified: VerifiedSession<'a>,
    share: &'a DecryptedShare,
    slot: &'a Holder,
}

/// Who joined and who left since this holder last answered. A holder with the same name but a new key appears in both
/// lists.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RosterChange {
    /// Holders in the current roster who were not in the earlier one.
    pub joined: Vec<Name>,
    /// Holders in the earlier roster who are not in the current one.
    pub left: Vec<Name>,
}

impl RosterChange {
    pub fn between(before: &[Holder], now: &[Holder]) -> Self {
        let only_in = |these: &[Holder], those: &[Holder]| {
            let same = |a: &Holder, b: &Holder| a.name == b.name && a.sign_key == b.sign_key;
            let missing = |holder: &&Holder| !those.iter().any(|other| same(holder, other));
            these
                .iter()
                .filter(missing)
                .map(|h| h.name.clone())
                .collect()
        };

        Self {
            joined: only_in(now, before),
            left: only_in(before, now),
        }
    }
}

/// Checks a session against everything that this holder knows.
///
/// # Errors
/// The first reason not to answer.
pub fn verify_with_share(
    input: IncomingSessionWithShare<'_>,
) -> Result<AnswerableSession<'_>, SessionRefusal> {
    let IncomingSessionWithShare { holder, share, .. } = input;
    let header = share.share().header();
    let (verified, slot) = verify_for_signer(input.incoming_session(), holder, Some(&header))
        .map_err(|refusal| refusal.with_share_file(&share.path, &header))?;

    // Check the share as the authority will, so that a damaged share, or somebody else's, never leaves this machine.
    match ShareCollector::new(input.chain).refusal_for(slot.index, share.encoded()) {
        Some(verdict) => Err(SessionRefusal::Share(verdict)),
        None => Ok(AnswerableSession {
            verified,
            share,
            slot,
        }),
    }
}

/// Checks a session for a current holder who signs, and gives no share. Returns the holder's entry in the roster too.
///
/// The share's header names the genesis and the set, and so pins the manifest. It can be read without the PIN.
///
/// # Errors
/// The first reason not to answer.
pub fn verify_for_signer<'a>(
    incoming: IncomingSession<'a>,
    holder: &HolderSecrets,
    share: Option<&ShareHeader>,
) -> Result<(VerifiedSession<'a>, &'a Holder), SessionRefusal> {
    let id = incoming.chain.authority_id();

    // A fake D-TA can copy the roster, but not the genesis manifest that the share names.
    if let Some(share) = share.filter(|share| share.genesis != id) {
        return Err(SessionRefusal::OtherAuthority {
            share: share.genesis,
            share_name: None,
            asked: id,
            asked_name: incoming.chain.current().authority.clone(),
            purpose: incoming.purpose,
        });
    }

    let mut verified = verify_session(incoming)?;
    verified.foreign_recipient = ForeignRecipientWarning::latest(incoming.chain, holder.public());

    // Check this before the roster, because a recovery holder need not be on it.
    if let Some(share) = share
        && let Some((kind, _)) = incoming.chain.find_set(&share.set_id)
        && kind != SetKind::Unlock
    {
        return Err(SessionRefusal::Share(ShareVerdict::OtherSet {
            kind: Some(kind),
            wanted: SetKind::Unlock,
            genesis: share.genesis,
            set_id: share.set_id,
        }));
    }

    // Nor is a new holder, who may have brought the share of a reshare that has not taken effect.
    let set = &incoming.chain.current().unlock;
    let in_use = set.set_id();
    if share.is_some_and(|share| {
        share.set_id != in_use && !is_earlier_set(share.set_id, incoming.chain)
    }) {
        let since = first_created(incoming.chain, |epoch| epoch == set.epoch());
        return Err(SessionRefusal::UnknownSet { since, in_use });
    }

    let slot = set
        .holder_by_key(&holder.public().sign_key)
        .ok_or_else(|| SessionRefusal::NotOnRoster {
            name: holder.name().to_string(),
            epoch: set.epoch(),
        })?;

    if let Some(share) = share {
        // The share must be of the current set. Only then does its set id vouch for the manifest
        // that the authority sent.
        let checked = ShareCollector::new(incoming.chain).check_header(slot.index, share);
        checked.map_err(|verdict| match verdict {
            ShareVerdict::StaleEpoch { epoch, .. } => SessionRefusal::OldShare {
                replaced: first_created(incoming.chain, |later| later > epoch),
                in_use,
            },
            other => SessionRefusal::Share(other),
        })?;
        verified.evidence = ChainEvidence::Share;
    }

    Ok((verified, slot))
}

/// Runs the checks that need no share: signature, purpose and clock. Also refuses an older manifest or a shorter log
/// than was seen before.
///
/// # Errors
/// The first reason to stop.
pub fn verify_session(
    incoming: IncomingSession<'_>,
) -> Result<VerifiedSession<'_>, SessionRefusal> {
    let chain = incoming.chain;
    let seen = incoming.checkpoint_file;
    check_document(&incoming)?;
    check_clock(&incoming.session.session, incoming.now)?;

    // M dismissed holders can sign a second successor of their manifest. The set id pins the true one.
    chain.check_pinned()?;

    let id = chain.authority_id();
    let epoch = chain.current().unlock.epoch();
    let comparison = match seen.compare(id, epoch, chain.current().hash()) {
        // A rolled-back disk, or a replayed manifest, would reinstate holders whom a reshare has removed. An announced
        // restore is no excuse, because a removed HSM could announce one too.
        ManifestComparison::Older(seen) => {
            return Err(SessionRefusal::RolledBack { shown: epoch, seen });
        }
        // An epoch can have several manifests, for example after an HSM was added. The manifest seen earlier must then
        // be in the chain.
        ManifestComparison::Forked => match seen
            .manifest_of(id)
            .and_then(|hash| manifest_in(chain, hash))
        {
            Some(_) => ManifestComparison::Newer,
            None => return Err(SessionRefusal::Forked(epoch)),
        },
        good => good,
    };

    // A chain that lacks the manifest which this holder saw last has been forked or rolled back.
    let before = match seen
        .manifest_of(id)
        .map(|hash| (hash, manifest_in(chain, hash)))
    {
        Some((_, Some(manifest))) => Some(&manifest.unlock),
        Some((hash, None)) => return Err(SessionRefusal::SeenManifestMissing(hash)),
        None => None,
    };

    // The chain must have every manifest under which this holder took a share of the current set.
    let mut dealt_under = seen.dealt_under(chain.current().unlock.set_id());
    if let Some(hash) = dealt_under.find(|hash| manifest_in(chain, *hash).is_none()) {
        return Err(SessionRefusal::DealtManifestMissing(hash));
    }

    // A recovery starts a new log, so an earlier checkpoint then no longer applies.
    let expected = match seen.manifest_of(id) {
        Some(hash) if !log_rollback::recovered_since(chain, hash) => seen.log_of(id),
        _ => None,
    };

    // A restore may have lost the log. The request must say so, and only a person can then accept the new one.
    let session = &incoming.session.session;
    let has_missed_restore = expected.is_some()
        && log_restored_at(session.note.as_deref()) > log_restored_at(seen.note_of(id));
    let is_new_log =
        has_missed_restore || session.restored_from.is_some_and(|restore| restore.new_log);
    let replaced_log = match log_rollback::compare(expected, session.checkpoint) {
        Ok(()) => None,
        Err(error) if is_new_log => Some(error),
        Err(error) => return Err(error.into()),
    };

    // Otherwise the token of an HSM whose addition was signed, but aborted, could ask for shares.
    if let Some(manifest) = chain.first_uncommitted() {
        return Err(SessionRefusal::NotCommitted(manifest.hash()));
    }

    Ok(VerifiedSession {
        incoming,
        comparison,
        previous_set: before,
        evidence: ChainEvidence::Nothing,
        foreign_recipient: None,
        is_new_log,
        replaced_log,
    })
}

/// Forgers must not get a holder to take the share in use for an old one, by listing its id in a manifest of their own.
fn is_earlier_set(id: SetId, chain: &ManifestChain) -> bool {
    chain.find_set(&id).is_some() && (!id.is_marked() || pins_a_manifest(id, chain))
}

/// When the first manifest with a wanted epoch was created, or else the current one.
fn first_created(chain: &ManifestChain, is_wanted: impl Fn(Epoch) -> bool) -> Timestamp {
    let mut manifests = chain.manifests().iter().map(|signed| &signed.manifest);
    let first = manifests.find(|manifest| is_wanted(manifest.unlock.epoch()));
    first.unwrap_or(chain.current()).created
}

/// Whether the chain has the manifest that this unlock set was dealt for. A forger could list a marked id, but not with the manifest that it pins.
#[must_use]
pub fn pins_a_manifest(id: SetId, chain: &ManifestChain) -> bool {
    let mut manifests = chain.manifests().iter().map(|signed| &signed.manifest);
    manifests.any(|manifest| manifest.unlock.set_id() == id && manifest.pinning_set_id() == id)
}

fn manifest_in(chain: &ManifestChain, hash: ManifestHash) -> Option<&Manifest> {
    let manifests = chain.manifests().iter().map(|signed| &signed.manifest);
    manifests
        .into_iter()
        .find(|manifest| manifest.hash() == hash)
}

fn check_document(incoming: &IncomingSession<'_>) -> Result<(), SessionRefusal> {
    let session = &incoming.session.session;
    let manifest = incoming.chain.current();
    let differs = if session.authority_id != incoming.chain.authority_id() {
        Some("authority")
    } else if session.manifest_hash != manifest.hash() {
        Some("manifest")
    } else if session.set_id != manifest.unlock.set_id() || session.epoch != manifest.unlock.epoch()
    {
        Some("set")
    } else {
        None
    };
    if let Some(what) = differs {
        return Err(SessionRefusal::NotOfThisManifest(what));
    }

    // Without the node's signature, whoever relays the request could put in an HPKE key of their
    // own, and get the share.
    manifest
        .node_keys
        .iter()
        .find(|key| key.node == session.node)
        .and_then(|key| {
            key.verify(
                &session.signed_bytes(),
                incoming.session.signature.as_bytes(),
            )
            .ok()
        })
        .ok_or(SessionRefusal::NotSigned)?;

    // Only an unlock asks the holder about a restore.
    if session.restored_from.is_some() && session.purpose != SessionPurpose::Unlock {
        return Err(SessionRefusal::NotOfThisManifest("restore"));
    }

    // A holder who means to take part in a drill must not unlock the D-TA instead.
    if session.purpose != incoming.purpose {
        return Err(SessionRefusal::Purpose {
            asked: session.purpose,
            wanted: incoming.purpose,
        });
    }

    Ok(())
}

fn check_clock(session: &SessionDocument, now: Timestamp) -> Result<(), SessionRefusal> {
    let tolerance = CLOCK_TOLERANCE.as_secs();

    // An old request can be replayed, and its signature still verifies.
    if now.unix_seconds() >= session.expires.unix_seconds().saturating_add(tolerance) {
        return Err(SessionRefusal::Expired {
            expires: session.expires,
            now,
        });
    }

    // A session that is dated ahead would stay valid for longer than its lifetime.
    if session.created.unix_seconds() > now.unix_seconds().saturating_add(tolerance) {
        return Err(SessionRefusal::FromTheFuture {
            created: session.created,
            now,
        });
    }
    Ok(())
}

impl<'a> IncomingSessionWithShare<'a> {
    fn incoming_session(&self) -> IncomingSession<'a> {
        IncomingSession {
            session: self.session,
            chain: self.chain,
            purpose: self.purpose,
            now: self.now,
            checkpoint_file: self.checkpoint_file,
        }
    }
}

impl<'a> VerifiedSession<'a> {
    /// The request, for display.
    #[must_use]
    pub fn session(&self) -> &'a SessionDocument {
        &self.incoming.session.session
    }

    /// The D-TA's name.
    #[must_use]
    pub fn authority(&self) -> &'a Name {
        &self.incoming.chain.current().authority
    }

    /// The current roster, for display.
    #[must_use]
    pub fn roster(&self) -> &'a [Holder] {
        self.incoming.chain.current().unlock.roster()
    }

    /// The manifests that the authority sent.
    #[must_use]
    pub fn chain(&self) -> &'a ManifestChain {
        self.incoming.chain
    }

    /// Whether something that the holder has supplied shows that dismissed holders have not forged this manifest.
    /// Otherwise the holder must compare its fingerprint with somebody else's.
    #[must_use]
    pub fn is_attested(&self) -> bool {
        let IncomingSession {
            chain,
            checkpoint_file: seen,
            ..
        } = self.incoming;
        let set = &chain.current().unlock;
        let is_in_history = seen.epoch_of(chain.authority_id()) == Some(set.epoch())
            || seen.dealt_under(set.set_id()).next().is_some();

        match self.evidence {
            ChainEvidence::Nothing => self.comparison == ManifestComparison::Same,
            ChainEvidence::Share => chain.is_pinned() || is_in_history,
            ChainEvidence::Plan => true,
        }
    }

    /// Whether the request announces a log that a restore began, and that this holder has yet to accept.
    #[must_use]
    pub fn is_new_log(&self) -> bool {
        self.is_new_log
    }

    /// How the log shown contradicts the holder's record, if a restore has announced a new log. An answer accepts that
    /// log, so a script must not give one.
    #[must_use]
    pub fn replaced_log(&self) -> Option<LogRollbackError> {
        self.replaced_log
    }

    /// The session of a reshare, for a holder who brings no share.
    pub(crate) fn with_plan_evidence(self, holder: &HolderSecrets) -> Self {
        Self {
            evidence: ChainEvidence::Plan,
            foreign_recipient: ForeignRecipientWarning::latest(self.chain(), holder.public()),
            ..self
        }
    }

    /// How the roster has changed since the holder last answered. `None` the first time.
    #[must_use]
    pub fn roster_change(&self) -> Option<RosterChange> {
        self.previous_set
            .map(|before| RosterChange::between(before.roster(), self.roster()))
    }

    /// What the node reports about its program and configuration.
    #[must_use]
    pub fn self_report(&self) -> NodeSelfReport {
        let session = self.session();
        NodeSelfReport {
            binary: session.binary,
            config: session.config,
        }
    }

    /// What the same node reported when this holder last answered it, if that was different.
    #[must_use]
    pub fn earlier_report(&self) -> Option<NodeSelfReport> {
        let session = self.session();
        let before = self
            .incoming
            .checkpoint_file
            .report_of(session.authority_id, &session.node);
        before.filter(|before| *before != self.self_report())
    }

    /// How many seconds the local clock is outside the session's lifetime: negative before its start, positive after
    /// its end. The tool still answers within [`CLOCK_TOLERANCE`].
    #[must_use]
    pub fn clock_skew(&self) -> Option<i64> {
        let session = self.session();
        let now = self.incoming.now.unix_seconds();
        let created = session.created.unix_seconds();
        let expires = session.expires.unix_seconds();

        let skew = if now < created {
            i64::try_from(created - now).map(|seconds| -seconds)
        } else if now >= expires {
            i64::try_from(now - expires)
        } else {
            return None;
        };
        skew.ok()
    }

    /// What the tool must store before it sends an answer: the manifest, the log shown, and the node's self-report.
    /// `note` is the log's signed note, if the caller has checked it.
    ///
    /// Without a share, the record gains no manifest. A false one would make the tool refuse the true D-TA.
    #[must_use]
    pub fn updated_checkpoint_file(&self, note: Option<String>) -> HolderCheckpointFile {
        let mut seen = self.incoming.checkpoint_file.clone();
        let is_proven = match self.evidence {
            ChainEvidence::Share => true,
            ChainEvidence::Nothing => self.is_attested(),
            // Whoever has forged a request can write its plan too.
            ChainEvidence::Plan => false,
        };
        if !is_proven {
            return seen;
        }

        let session = self.session();
        seen.record_manifest(session.authority_id, session.epoch, session.manifest_hash);
        if let Some(log) = session.checkpoint {
            seen.record_log(session.authority_id, log, note);
        }
        seen.record_self_report(session.authority_id, &session.node, self.self_report());
        seen
    }
}

impl<'a> AnswerableSession<'a> {
    /// What is known about the session without the share.
    #[must_use]
    pub fn verified(&self) -> &VerifiedSession<'a> {
        &self.verified
    }

    /// The holder's own entry in the roster.
    #[must_use]
    pub fn slot(&self) -> &Holder {
        self.slot
    }

    /// Encrypts the share to the session, and signs the envelope with the key that the holder's turn has given out.
    pub fn build_envelope(&self, key: &HolderSigningKey) -> Result<ShareEnvelope, SessionRefusal> {
        let session = self.verified.session();
        let hash = session.hash();
        let index = self.slot.index;
        let encrypted =
            share_encryption::encrypt(&session.hpke_key, &hash, index, self.share.encoded())
                .map_err(|_| SessionRefusal::CannotEncrypt)?;

        let message =
            ShareEnvelope::signed_message(&hash, index, &encrypted.enc, &encrypted.ciphertext);
        Ok(ShareEnvelope {
            v: FormatVersion1,
            session: session.session,
            index,
            holder: self.slot.name.clone(),
            enc: encrypted.enc,
            ciphertext: encrypted.ciphertext,
            signature: key.sign(ENVELOPE_PURPOSE, &message),
        })
    }
}

impl HolderAgreement<'_, AnswerableSession<'_>> {
    /// Encrypts the share to the session, and signs the envelope.
    pub fn give_share(&self) -> Result<ShareEnvelope, SessionRefusal> {
        self.signable().build_envelope(self.signing_key())
    }
}
