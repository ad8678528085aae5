//! The holder's side of an unlock session: verify the request, then answer.
//!
//! [`examine`] refuses any session that the holder has no reason to trust. It is the only way to get an [`Answerable`],
//! and only that can encrypt a share. The share itself names the genesis to trust. So another D-TA, or an older state
//! of this one, is refused before anything leaves the holder's machine.

use std::time::Duration;

use operator_protocol::session::{
    ENVELOPE, Envelope, SessionDocument, SessionPurpose, SignedSession, sealing,
};
use quorum::{
    Collector, Holder, HolderSigningKey, Manifest, ManifestChain, ManifestHash, Name,
    SetDescription, SetKind, ShareHeader, Timestamp, Verdict, Version1,
};

use super::refusal::AnswerError;
use super::seen::{Compared, Seen, SelfReport};
use super::shown_log;
use crate::Agreed;
use crate::keys::HolderSecrets;
use crate::keys::sharefile::OpenedShare;
use crate::person::FalseEntry;

/// How far a holder's clock may differ from the authority's before the tool refuses a session.
pub const CLOCK_TOLERANCE: Duration = Duration::from_secs(120);

/// A request, and what its recipient knows without opening a share.
#[derive(Clone, Copy, Debug)]
pub struct Asked<'a> {
    /// The session that the authority sent.
    pub session: &'a SignedSession,
    /// The manifests that the authority sent, verified.
    pub chain: &'a ManifestChain,
    /// The purpose that this person expects.
    pub purpose: SessionPurpose,
    /// The current time, by this person's clock.
    pub now: Timestamp,
    /// What this person has seen before.
    pub seen: &'a Seen,
}

/// A request, and what the holder knows.
#[derive(Clone, Copy, Debug)]
pub struct Question<'a> {
    /// The session that the authority sent.
    pub session: &'a SignedSession,
    /// The manifests that the authority sent, verified.
    pub chain: &'a ManifestChain,
    /// The purpose that this holder expects.
    pub purpose: SessionPurpose,
    /// The current time, by the holder's clock.
    pub now: Timestamp,
    /// What this holder has seen before.
    pub seen: &'a Seen,
    /// The holder's key.
    pub holder: &'a HolderSecrets,
    /// The holder's share.
    pub share: &'a OpenedShare,
}

/// A session whose authority matches its manifests and shows no older state than was seen before. The caller must still
/// check the genesis, against a share or a plan that names the current manifest.
#[derive(Clone, Copy, Debug)]
pub struct Recognised<'a> {
    pub(super) asked: Asked<'a>,
    pub(super) compared: Compared,
    before: Option<&'a SetDescription>,
    pub(super) voucher: Voucher,
    pub(super) false_entry: Option<FalseEntry>,
}

/// What the holder has supplied, besides a checkpoint file, that tells the true manifest chain from a false one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Voucher {
    Nothing,
    /// A share of the current set.
    Share,
    /// The plan of a reshare, which names the current manifest. A new holder has nothing else.
    Plan,
}

/// A session that this holder may answer.
#[derive(Debug)]
pub struct Answerable<'a> {
    recognised: Recognised<'a>,
    share: &'a OpenedShare,
    slot: &'a Holder,
}

/// Who joined and who left since this holder last answered. A holder with the same name but a new key appears in both
/// lists.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RosterChange {
    /// Holders in the current roster who were not in the earlier one.
    pub new: Vec<Name>,
    /// Holders in the earlier roster who are not in the current one.
    pub gone: Vec<Name>,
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
            new: only_in(now, before),
            gone: only_in(before, now),
        }
    }
}

/// Checks a session against everything that this holder knows.
///
/// # Errors
/// The first reason not to answer.
pub fn examine(question: Question<'_>) -> Result<Answerable<'_>, AnswerError> {
    let Question { holder, share, .. } = question;
    let header = share.share().header();
    let (recognised, slot) = recognise_signer(question.asked(), holder, Some(&header))?;

    match Collector::new(question.chain).objection(slot.index, share.encoded()) {
        Some(verdict) => Err(AnswerError::Share(verdict)),
        None => Ok(Answerable {
            recognised,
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
pub fn recognise_signer<'a>(
    asked: Asked<'a>,
    holder: &HolderSecrets,
    share: Option<&ShareHeader>,
) -> Result<(Recognised<'a>, &'a Holder), AnswerError> {
    let id = asked.chain.authority_id();
    if let Some(share) = share.filter(|share| share.genesis != id) {
        return Err(AnswerError::OtherAuthority {
            share: share.genesis,
            asked: id,
        });
    }

    let mut recognised = recognise(asked)?;
    recognised.false_entry = FalseEntry::latest(asked.chain, holder.public());

    // Check this before the roster, because a domain holder need not be on it.
    if let Some(share) = share
        && let Some((kind, _)) = asked.chain.find_set(&share.set_id)
        && kind != SetKind::Unlock
    {
        return Err(AnswerError::Share(Verdict::OtherSet {
            kind: Some(kind),
            wanted: SetKind::Unlock,
            genesis: share.genesis,
            set_id: share.set_id,
        }));
    }

    let set = &asked.chain.current().unlock;
    let slot = set
        .holder_by_key(&holder.public().sign_key)
        .ok_or_else(|| AnswerError::NotOnRoster {
            name: holder.name().to_string(),
            epoch: set.epoch(),
        })?;

    if let Some(share) = share {
        let judged = Collector::new(asked.chain).check_header(slot.index, share);
        judged.map_err(AnswerError::Share)?;
        recognised.voucher = Voucher::Share;
    }

    Ok((recognised, slot))
}

/// Runs the checks that need no share: signature, purpose and clock. Also refuses an older manifest or a shorter log
/// than was seen before.
///
/// # Errors
/// The first reason to stop.
pub fn recognise(asked: Asked<'_>) -> Result<Recognised<'_>, AnswerError> {
    let chain = asked.chain;
    let seen = asked.seen;
    check_document(&asked)?;
    check_clock(&asked.session.session, asked.now)?;
    chain.check_pinned()?;

    let id = chain.authority_id();
    let epoch = chain.current().unlock.epoch();
    let compared = match seen.compare(id, epoch, chain.current().hash()) {
        Compared::Older(seen) => return Err(AnswerError::RolledBack { shown: epoch, seen }),
        // An epoch can have several manifests, for example after an HSM was added. The manifest seen earlier must then
        // be in the chain.
        Compared::Forked => match seen
            .manifest_of(id)
            .and_then(|hash| manifest_in(chain, hash))
        {
            Some(_) => Compared::Newer,
            None => return Err(AnswerError::Forked(epoch)),
        },
        good => good,
    };

    let before = match seen
        .manifest_of(id)
        .map(|hash| (hash, manifest_in(chain, hash)))
    {
        Some((_, Some(manifest))) => Some(&manifest.unlock),
        Some((hash, None)) => return Err(AnswerError::Strayed(hash)),
        None => None,
    };

    // The chain must have every manifest under which this holder took a share of the current set.
    let mut dealt_under = seen.dealt_under(chain.current().unlock.set_id());
    if let Some(hash) = dealt_under.find(|hash| manifest_in(chain, *hash).is_none()) {
        return Err(AnswerError::DealtElsewhere(hash));
    }

    // A recovery starts a new log, so an earlier checkpoint then no longer applies.
    let expected = match seen.manifest_of(id) {
        Some(hash) if !shown_log::recovered_since(chain, hash) => seen.log_of(id),
        _ => None,
    };
    shown_log::compare(expected, asked.session.session.checkpoint)?;

    check_committed(chain)?;

    Ok(Recognised {
        asked,
        compared,
        before,
        voucher: Voucher::Nothing,
        false_entry: None,
    })
}

/// Nothing withdraws the holders' signatures from a change that was aborted. But the authority gives its own signature
/// away only at the commit, so each manifest needs that of a node which was in force before it. A recovery has no such node.
fn check_committed(chain: &ManifestChain) -> Result<(), AnswerError> {
    for [before, next] in chain.manifests().array_windows() {
        let bytes = next.manifest.signed_bytes();
        let is_committed = next.node_signature.as_ref().is_some_and(|signed| {
            let mut nodes = before.manifest.node_keys.iter();
            nodes.any(|key| key.verify(&bytes, signed.signature.as_bytes()).is_ok())
        });
        if !is_committed && next.manifest.authorised_by != Some(SetKind::Domain) {
            return Err(AnswerError::NotCommitted(next.manifest.hash()));
        }
    }

    Ok(())
}

fn manifest_in(chain: &ManifestChain, hash: ManifestHash) -> Option<&Manifest> {
    let manifests = chain.manifests().iter().map(|signed| &signed.manifest);
    manifests
        .into_iter()
        .find(|manifest| manifest.hash() == hash)
}

fn check_document(asked: &Asked<'_>) -> Result<(), AnswerError> {
    let session = &asked.session.session;
    let manifest = asked.chain.current();
    let differs = if session.authority_id != asked.chain.authority_id() {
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
        return Err(AnswerError::NotOfThisManifest(what));
    }

    manifest
        .node_keys
        .iter()
        .find(|key| key.node == session.node)
        .and_then(|key| {
            key.verify(&session.signed_bytes(), asked.session.signature.as_bytes())
                .ok()
        })
        .ok_or(AnswerError::NotSigned)?;

    if session.purpose != asked.purpose {
        return Err(AnswerError::Purpose {
            asked: session.purpose,
            wanted: asked.purpose,
        });
    }

    Ok(())
}

fn check_clock(session: &SessionDocument, now: Timestamp) -> Result<(), AnswerError> {
    let tolerance = CLOCK_TOLERANCE.as_secs();
    if now.unix_seconds() >= session.expires.unix_seconds().saturating_add(tolerance) {
        return Err(AnswerError::Expired {
            expires: session.expires,
            now,
        });
    }

    if session.created.unix_seconds() > now.unix_seconds().saturating_add(tolerance) {
        return Err(AnswerError::FromTheFuture {
            created: session.created,
            now,
        });
    }
    Ok(())
}

impl<'a> Question<'a> {
    fn asked(&self) -> Asked<'a> {
        Asked {
            session: self.session,
            chain: self.chain,
            purpose: self.purpose,
            now: self.now,
            seen: self.seen,
        }
    }
}

impl<'a> Recognised<'a> {
    /// The request, for display.
    #[must_use]
    pub fn session(&self) -> &'a SessionDocument {
        &self.asked.session.session
    }

    /// The D-TA's name.
    #[must_use]
    pub fn authority(&self) -> &'a Name {
        &self.asked.chain.current().authority
    }

    /// The current roster, for display.
    #[must_use]
    pub fn roster(&self) -> &'a [Holder] {
        self.asked.chain.current().unlock.roster()
    }

    /// The manifests that the authority sent.
    #[must_use]
    pub fn chain(&self) -> &'a ManifestChain {
        self.asked.chain
    }

    /// Whether something that the holder has supplied shows that dismissed holders have not forged this manifest.
    /// Otherwise the holder must compare its fingerprint with somebody else's.
    #[must_use]
    pub fn is_vouched_for(&self) -> bool {
        let Asked { chain, seen, .. } = self.asked;
        let set = &chain.current().unlock;
        let is_in_history = seen.epoch_of(chain.authority_id()) == Some(set.epoch())
            || seen.dealt_under(set.set_id()).next().is_some();

        match self.voucher {
            Voucher::Nothing => self.compared == Compared::Same,
            Voucher::Share => chain.is_pinned() || is_in_history,
            Voucher::Plan => true,
        }
    }

    /// The session of a reshare, for a holder who brings no share.
    pub(crate) fn named_by_plan(self, holder: &HolderSecrets) -> Self {
        Self {
            voucher: Voucher::Plan,
            false_entry: FalseEntry::latest(self.chain(), holder.public()),
            ..self
        }
    }

    /// How the roster has changed since the holder last answered. `None` the first time.
    #[must_use]
    pub fn roster_change(&self) -> Option<RosterChange> {
        self.before
            .map(|before| RosterChange::between(before.roster(), self.roster()))
    }

    /// What the node reports about its program and configuration.
    #[must_use]
    pub fn self_report(&self) -> SelfReport {
        let session = self.session();
        SelfReport {
            binary: session.binary,
            config: session.config,
        }
    }

    /// What the same node reported when this holder last answered it, if that was different.
    #[must_use]
    pub fn earlier_report(&self) -> Option<SelfReport> {
        let session = self.session();
        let before = self
            .asked
            .seen
            .report_of(session.authority_id, &session.node);
        before.filter(|before| *before != self.self_report())
    }

    /// How many seconds the local clock is outside the session's lifetime: negative before its start, positive after
    /// its end. The tool still answers within [`CLOCK_TOLERANCE`].
    #[must_use]
    pub fn clock_skew(&self) -> Option<i64> {
        let session = self.session();
        let now = self.asked.now.unix_seconds();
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
    pub fn remember(&self, note: Option<String>) -> Seen {
        let mut seen = self.asked.seen.clone();
        let is_proven = match self.voucher {
            Voucher::Share => true,
            Voucher::Nothing => self.is_vouched_for(),
            // Whoever has forged a request can write its plan too.
            Voucher::Plan => false,
        };
        if !is_proven {
            return seen;
        }

        let session = self.session();
        seen.remember(session.authority_id, session.epoch, session.manifest_hash);
        if let Some(log) = session.checkpoint {
            seen.remember_log(session.authority_id, log, note);
        }
        seen.remember_report(session.authority_id, &session.node, self.self_report());
        seen
    }
}

impl<'a> Answerable<'a> {
    /// What is known about the session without the share.
    #[must_use]
    pub fn recognised(&self) -> &Recognised<'a> {
        &self.recognised
    }

    /// The holder's own entry in the roster.
    #[must_use]
    pub fn slot(&self) -> &Holder {
        self.slot
    }

    /// Encrypts the share to the session, and signs the envelope with the key that the holder's turn has given out.
    pub fn seal(&self, key: &HolderSigningKey) -> Result<Envelope, AnswerError> {
        let session = self.recognised.session();
        let hash = session.hash();
        let index = self.slot.index;
        let sealed = sealing::seal(&session.hpke_key, &hash, index, self.share.encoded())
            .map_err(|_| AnswerError::CannotSeal)?;

        let message = Envelope::signed_message(&hash, index, &sealed.enc, &sealed.ciphertext);
        Ok(Envelope {
            v: Version1,
            session: session.session,
            index,
            holder: self.slot.name.clone(),
            enc: sealed.enc,
            ciphertext: sealed.ciphertext,
            signature: key.sign(ENVELOPE, &message),
        })
    }
}

impl Agreed<'_, Answerable<'_>> {
    /// Encrypts the share to the session, and signs the envelope.
    pub fn give_share(&self) -> Result<Envelope, AnswerError> {
        self.matter().seal(self.signing_key())
    }
}
