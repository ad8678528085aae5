//! The authority's side of an unlock session: a state machine whose inputs are the time and envelopes.
//!
//! It keeps at most one share per holder and no other outside data. An envelope changes nothing unless a holder on the
//! roster signed it. Pending shares are wiped when the session expires or is dropped.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::time::{Duration, Instant};

use base::Hex;
use quorum::{
    Collector, CombineError, Holder, ManifestChain, Name, QuorumSecret, SetDescription, ShareIndex,
    Threshold, Timestamp, Verdict, Version1,
};

use super::document::{Checkpoint, SessionDocument, SessionHash, SessionPurpose, SignedSession};
use super::envelope::Envelope;
use super::sealing::SessionKey;

/// A session's lifetime unless the operator sets one.
pub const DEFAULT_LIFETIME: Duration = Duration::from_secs(600);
/// The maximum lifetime of a session.
pub const LONGEST_LIFETIME: Duration = Duration::from_secs(24 * 3600);

/// How many different answers a session checks for each holder. This allows for mistakes, but cannot fill the log.
pub const MOST_ANSWERS: usize = 16;

/// The inputs for a new session.
#[derive(Clone, Debug)]
pub struct Opening<'a> {
    /// The current manifest chain.
    pub chain: &'a ManifestChain,
    /// The node that opens the session, as named in the current manifest.
    pub node: &'a Name,
    /// What the shares will be used for.
    pub purpose: SessionPurpose,
    /// The latest checkpoint of the audit log.
    pub checkpoint: Option<Checkpoint>,
    /// The checkpoint's signed note.
    pub note: Option<String>,
    /// SHA-256 of the running program.
    pub binary: [u8; 32],
    /// SHA-256 of its configuration.
    pub config: [u8; 32],
    /// The current wall-clock time, shown to holders.
    pub created: Timestamp,
    /// Now, by the monotonic clock: decides when the session ends, so setting the wall clock does not prolong it.
    pub now: Instant,
    /// How long the session lives, 1 s to [`LONGEST_LIFETIME`].
    pub lifetime: Duration,
}

/// Why no session was opened.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum OpenError<E: std::error::Error + 'static> {
    #[error("the node key did not sign the session")]
    Sign(#[source] E),
    /// The node key signed, but the signature does not match the manifest.
    #[error("the signature of node {0} does not verify against the current manifest")]
    NotThisNode(Name),
    #[error("a session must last between 1 second and 24 hours, not {0:?}")]
    Lifetime(Duration),
    #[error("the system's random number generator failed")]
    NoRandomness,
}

/// Why an envelope was refused without a verdict on its share. Shares accepted earlier are unaffected.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Refused {
    /// The session has expired, and its shares are wiped.
    #[error("the session has expired, and its shares have been wiped")]
    Expired,
    #[error("this answer is not for the open session")]
    OtherSession,
    /// The index, name and signature do not all belong to one holder in the roster.
    #[error("not signed by a holder of this set")]
    Stranger,
    /// A holder in the roster signed it, but HPKE cannot decrypt it.
    #[error("cannot decrypt the answer of {0} with this session's key")]
    DoesNotOpen(Name),
    /// This holder has already sent [`MOST_ANSWERS`] answers.
    #[error("{0} has already sent {MOST_ANSWERS} answers to this session, which is the limit")]
    TooMany(Name),
}

impl Refused {
    /// The word for the audit log and for `--json`.
    #[must_use]
    pub fn as_str(&self) -> &'static str {
        match self {
            Self::Expired => "expired",
            Self::OtherSession => "other-session",
            Self::Stranger => "stranger",
            Self::DoesNotOpen(_) => "does-not-open",
            Self::TooMany(_) => "too-many",
        }
    }

    /// What the holder can do about it.
    #[must_use]
    pub fn remedy(&self) -> Option<&'static str> {
        match self {
            Self::Expired | Self::OtherSession => Some(
                "answer the session that is open now: `dta unlock` here, or `dta answer` with a new request from the operator",
            ),
            Self::Stranger => Some("use the holder key whose public key is in the manifest"),
            Self::DoesNotOpen(_) => {
                Some("run `dta unlock` again; the answer was damaged in transit")
            }
            Self::TooMany(_) => {
                Some("let another holder enter a share, or close the session and open another")
            }
        }
    }
}

/// An open session. Dropping it wipes the session key and every share it holds.
pub struct QuorumSession {
    document: SignedSession,
    hash: SessionHash,
    /// The hashes that the document had before each extension. Answers to those may still be on their way.
    earlier: Vec<SessionHash>,
    set: SetDescription,
    deadline: Instant,
    pending: Option<Pending>,
}

/// A later deadline for a session, signed but not yet applied.
#[derive(Debug)]
pub struct Extension {
    document: SignedSession,
    by: Duration,
}

impl Extension {
    #[must_use]
    pub fn expires(&self) -> Timestamp {
        self.document.session.expires
    }
}

/// The session key and the shares, which must not outlive the session.
struct Pending {
    key: SessionKey,
    collector: Collector,
    /// The answers checked so far, by signer index. Contains only answers that a holder in the roster signed for this
    /// session.
    judged: BTreeMap<ShareIndex, BTreeSet<Hex<32>>>,
}

impl QuorumSession {
    /// Opens a session. `sign` returns the node key's signature (64 bytes) over its input.
    pub fn open<E: std::error::Error + 'static>(
        opening: Opening<'_>,
        sign: impl FnOnce(&[u8]) -> Result<Vec<u8>, E>,
    ) -> Result<Self, OpenError<E>> {
        let lifetime = opening.lifetime;
        if lifetime < Duration::from_secs(1) || lifetime > LONGEST_LIFETIME {
            return Err(OpenError::Lifetime(lifetime));
        }

        let (key, public) = SessionKey::generate().map_err(|_| OpenError::NoRandomness)?;
        let session = describe(&opening, public)?;

        Ok(Self {
            hash: session.hash(),
            earlier: Vec::new(),
            document: signed(session, opening.chain, sign)?,
            set: opening.chain.current().unlock.clone(),
            deadline: opening.now + lifetime,
            pending: Some(Pending {
                key,
                collector: Collector::new(opening.chain),
                judged: BTreeMap::new(),
            }),
        })
    }

    /// Signs the document with a later deadline. Nothing changes before [`Self::extend`], so the caller can log it
    /// first.
    pub fn extension<E: std::error::Error + 'static>(
        &self,
        by: Duration,
        chain: &ManifestChain,
        sign: impl FnOnce(&[u8]) -> Result<Vec<u8>, E>,
    ) -> Result<Extension, OpenError<E>> {
        let mut session = self.document.session.clone();
        let end = session.expires.unix_seconds().saturating_add(by.as_secs());
        let lifetime = Duration::from_secs(end - session.created.unix_seconds());
        session.expires = Timestamp::from_unix_seconds(end)
            .filter(|_| lifetime <= LONGEST_LIFETIME)
            .ok_or(OpenError::Lifetime(lifetime))?;

        Ok(Extension {
            document: signed(session, chain, sign)?,
            by,
        })
    }

    /// Moves the deadline. Accepted shares stay, and answers to the earlier document still count.
    pub fn extend(&mut self, extension: Extension) {
        self.earlier.push(self.hash);
        self.hash = extension.document.session.hash();
        self.document = extension.document;
        self.deadline += extension.by;
    }

    /// Whether this session has issued that document to holders.
    #[must_use]
    pub fn has_asked(&self, document: &SignedSession) -> bool {
        *document == self.document || self.earlier.contains(&document.session.hash())
    }

    /// The document sent to holders.
    #[must_use]
    pub fn document(&self) -> &SignedSession {
        &self.document
    }

    #[must_use]
    pub fn hash(&self) -> SessionHash {
        self.hash
    }

    /// Checks one envelope. Keeps its share only if the verdict is [`Verdict::Accepted`].
    ///
    /// # Errors
    /// [`Refused`], before anything is decrypted or changed. [`Refused::Expired`] also wipes the pending shares.
    pub fn accept(&mut self, envelope: &Envelope, now: Instant) -> Result<Verdict, Refused> {
        self.expire(now);
        let pending = self.pending.as_mut().ok_or(Refused::Expired)?;
        if envelope.session != self.document.session.session {
            return Err(Refused::OtherSession);
        }

        // Verify the signature first, so that nobody else can use up a holder's answers or have anything decrypted.
        let signer = self
            .set
            .holder(envelope.index)
            .filter(|holder| holder.name == envelope.holder)
            .ok_or(Refused::Stranger)?;
        let mut hashes = [&self.hash].into_iter().chain(&self.earlier);
        let hash = hashes
            .find(|hash| envelope.is_signed_by(&signer.sign_key, hash))
            .ok_or(Refused::Stranger)?;

        let judged = pending.judged.entry(signer.index).or_default();
        if judged.len() >= MOST_ANSWERS && !judged.contains(&envelope.digest()) {
            return Err(Refused::TooMany(signer.name.clone()));
        }
        judged.insert(envelope.digest());

        let share = pending
            .key
            .open(hash, signer.index, &envelope.enc, &envelope.ciphertext)
            .ok_or_else(|| Refused::DoesNotOpen(signer.name.clone()))?;
        Ok(pending.collector.offer(signer.index, &share))
    }

    /// Whether this exact answer was checked before. Anyone who relays answers can replay one. A replay gets its
    /// verdict again, does not count against the holder, and needs no log entry.
    #[must_use]
    pub fn has_judged(&self, envelope: &Envelope) -> bool {
        let judged = |pending: &Pending| {
            let answers = pending.judged.get(&envelope.index);
            answers.is_some_and(|answers| answers.contains(&envelope.digest()))
        };
        self.pending.as_ref().is_some_and(judged)
    }

    /// Wipes the pending shares if the session has expired at `now`. Returns whether the session has expired.
    pub fn expire(&mut self, now: Instant) -> bool {
        if now >= self.deadline {
            self.pending = None;
        }
        self.pending.is_none()
    }

    /// When the session ends, by the monotonic clock.
    #[must_use]
    pub fn deadline(&self) -> Instant {
        self.deadline
    }

    /// The holders whose shares were accepted, in index order.
    pub fn accepted(&self) -> impl Iterator<Item = &Holder> {
        self.pending
            .iter()
            .flat_map(|pending| pending.collector.accepted())
    }

    /// The holders whose shares are still missing.
    pub fn missing(&self) -> impl Iterator<Item = &Holder> {
        let there: Vec<_> = self.accepted().map(|holder| holder.index).collect();
        self.set
            .roster()
            .iter()
            .filter(move |holder| !there.contains(&holder.index))
    }

    /// M of N.
    #[must_use]
    pub fn threshold(&self) -> Threshold {
        self.set.threshold()
    }

    /// Whether M shares have been accepted.
    #[must_use]
    pub fn is_complete(&self) -> bool {
        self.pending
            .as_ref()
            .is_some_and(|pending| pending.collector.is_complete())
    }

    /// Combines M shares into the unlock secret. With fewer, the session stays open.
    ///
    /// # Errors
    /// [`CombineError::NotEnough`]. An expired session has no shares.
    pub fn combine(&self) -> Result<QuorumSecret, CombineError> {
        match &self.pending {
            Some(pending) => pending.collector.combine(),
            None => Err(CombineError::NotEnough {
                have: 0,
                need: self.threshold().m(),
            }),
        }
    }
}

impl fmt::Debug for QuorumSession {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let id = self.document.session.session;
        let have = self.accepted().count();
        write!(
            f,
            "QuorumSession({id}, {have} of {}, ..)",
            self.threshold().m()
        )
    }
}

fn signed<E: std::error::Error>(
    session: SessionDocument,
    chain: &ManifestChain,
    sign: impl FnOnce(&[u8]) -> Result<Vec<u8>, E>,
) -> Result<SignedSession, OpenError<E>> {
    let bytes = session.signed_bytes();
    let signature = sign(&bytes).map_err(OpenError::Sign)?;

    let signature: Option<[u8; 64]> = chain
        .current()
        .node_keys
        .iter()
        .find(|key| key.node == session.node)
        .and_then(|key| key.verify(&bytes, &signature).ok())
        .and_then(|()| signature.try_into().ok());
    let signature = Hex(signature.ok_or_else(|| OpenError::NotThisNode(session.node.clone()))?);
    Ok(SignedSession { session, signature })
}

fn describe<E: std::error::Error>(
    opening: &Opening<'_>,
    hpke_key: Hex<32>,
) -> Result<SessionDocument, OpenError<E>> {
    let mut id = [0; 16];
    getrandom::fill(&mut id).map_err(|_| OpenError::NoRandomness)?;

    let manifest = opening.chain.current();
    let expires = opening
        .created
        .unix_seconds()
        .saturating_add(opening.lifetime.as_secs());

    Ok(SessionDocument {
        v: Version1,
        authority_id: opening.chain.authority_id(),
        session: Hex(id),
        purpose: opening.purpose,
        set_id: manifest.unlock.set_id(),
        epoch: manifest.unlock.epoch(),
        manifest_hash: manifest.hash(),
        node: opening.node.clone(),
        hpke_key,
        checkpoint: opening.checkpoint,
        note: opening.note.clone(),
        binary: Hex(opening.binary),
        config: Hex(opening.config),
        created: opening.created,
        expires: Timestamp::from_unix_seconds(expires)
            .ok_or(OpenError::Lifetime(opening.lifetime))?,
    })
}
