//! The authority's side of an unlock session: a state machine whose inputs are the time and envelopes.
//!
//! It keeps at most one share per holder and no other outside data. An envelope changes nothing unless a holder on the
//! roster signed it. Pending shares are wiped when the session expires or is dropped.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::time::{Duration, Instant};

use base::Hex;
use quorum::{
    CombineSharesError, FormatVersion1, Holder, HolderSet, ManifestChain, Name, QuorumSecret,
    ShareCollector, ShareIndex, ShareVerdict, Threshold, Timestamp,
};

use super::document::{
    AnnouncedRestore, SessionDocument, SessionHash, SessionLogCheckpoint, SessionPurpose,
    SignedSession,
};
use super::envelope::ShareEnvelope;
use super::share_encryption::SessionKey;

/// A session's lifetime unless the operator sets one.
pub const DEFAULT_LIFETIME: Duration = Duration::from_secs(600);
/// The maximum lifetime of a session.
pub const MAX_LIFETIME: Duration = Duration::from_secs(24 * 3600);

/// How many different answers a session checks for each holder. This allows for mistakes, but cannot fill the log.
pub const MAX_ANSWERS_PER_HOLDER: usize = 16;

/// The inputs for a new session.
#[derive(Clone, Debug)]
pub struct SessionParams<'a> {
    /// The current manifest chain.
    pub chain: &'a ManifestChain,
    /// The node that opens the session, as named in the current manifest.
    pub node: &'a Name,
    /// What the shares will be used for.
    pub purpose: SessionPurpose,
    /// The latest checkpoint of the audit log.
    pub checkpoint: Option<SessionLogCheckpoint>,
    /// The checkpoint's signed note.
    pub note: Option<String>,
    /// Set if this session unlocks a restored machine.
    pub restored_from: Option<AnnouncedRestore>,
    /// SHA-256 of the running program.
    pub binary: [u8; 32],
    /// SHA-256 of its configuration.
    pub config: [u8; 32],
    /// The current wall-clock time, shown to holders.
    pub created: Timestamp,
    /// Now, by the monotonic clock: decides when the session ends, so setting the wall clock does not prolong it.
    pub now: Instant,
    /// How long the session lives, 1 s to [`MAX_LIFETIME`].
    pub lifetime: Duration,
}

/// Why no session was opened.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum OpenSessionError<E: std::error::Error + 'static> {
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
pub enum EnvelopeRefusal {
    /// The session has expired, and its shares are wiped.
    #[error("the session has expired, and its shares have been wiped")]
    Expired,
    #[error("this answer is not for the open session")]
    OtherSession,
    /// The index, name and signature do not all belong to one holder in the roster.
    #[error("not signed by a holder of this set")]
    UnknownSigner,
    /// A holder in the roster signed it, but HPKE cannot decrypt it.
    #[error("cannot decrypt the answer of {0} with this session's key")]
    Undecryptable(Name),
    /// This holder has already sent [`MAX_ANSWERS_PER_HOLDER`] answers.
    #[error(
        "{0} has already sent {MAX_ANSWERS_PER_HOLDER} answers to this session, which is the limit"
    )]
    TooManyAnswers(Name),
}

impl EnvelopeRefusal {
    /// The word for the audit log and for `--json`.
    #[must_use]
    pub fn as_str(&self) -> &'static str {
        match self {
            Self::Expired => "expired",
            Self::OtherSession => "other-session",
            Self::UnknownSigner => "stranger",
            Self::Undecryptable(_) => "does-not-open",
            Self::TooManyAnswers(_) => "too-many",
        }
    }

    /// What the holder can do about it.
    #[must_use]
    pub fn remedy(&self) -> Option<&'static str> {
        match self {
            Self::Expired | Self::OtherSession => Some(
                "answer the session that is open now: `dta unlock` here, or `dta answer` with a new request from the operator",
            ),
            Self::UnknownSigner => Some("use the holder key whose public key is in the manifest"),
            Self::Undecryptable(_) => {
                Some("run `dta unlock` again; the answer was damaged in transit")
            }
            Self::TooManyAnswers(_) => {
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
    earlier_hashes: Vec<SessionHash>,
    set: HolderSet,
    deadline: Instant,
    secrets: Option<SessionSecrets>,
}

/// A later deadline for a session, signed but not yet applied.
#[derive(Debug)]
pub struct SessionExtension {
    document: SignedSession,
    by: Duration,
}

impl SessionExtension {
    #[must_use]
    pub fn expires(&self) -> Timestamp {
        self.document.session.expires
    }
}

/// The session key and the shares, which must not outlive the session.
struct SessionSecrets {
    key: SessionKey,
    collector: ShareCollector,
    /// The answers checked so far, by signer index. Contains only answers that a holder in the roster signed for this
    /// session.
    checked_answers: BTreeMap<ShareIndex, BTreeSet<Hex<32>>>,
}

impl QuorumSession {
    /// Opens a session. `sign` returns the node key's signature (64 bytes) over its input.
    pub fn open<E: std::error::Error + 'static>(
        params: SessionParams<'_>,
        sign: impl FnOnce(&[u8]) -> Result<Vec<u8>, E>,
    ) -> Result<Self, OpenSessionError<E>> {
        let lifetime = params.lifetime;
        if lifetime < Duration::from_secs(1) || lifetime > MAX_LIFETIME {
            return Err(OpenSessionError::Lifetime(lifetime));
        }

        let (key, public) = SessionKey::generate().map_err(|_| OpenSessionError::NoRandomness)?;
        let session = build_document(&params, public)?;

        Ok(Self {
            hash: session.hash(),
            earlier_hashes: Vec::new(),
            document: sign_document(session, params.chain, sign)?,
            set: params.chain.current().unlock.clone(),
            deadline: params.now + lifetime,
            secrets: Some(SessionSecrets {
                key,
                collector: ShareCollector::new(params.chain),
                checked_answers: BTreeMap::new(),
            }),
        })
    }

    /// Signs the document with a later deadline. Nothing changes before [`Self::extend`], so the caller can log it
    /// first.
    pub fn sign_extension<E: std::error::Error + 'static>(
        &self,
        by: Duration,
        chain: &ManifestChain,
        sign: impl FnOnce(&[u8]) -> Result<Vec<u8>, E>,
    ) -> Result<SessionExtension, OpenSessionError<E>> {
        let mut session = self.document.session.clone();
        let end = session.expires.unix_seconds().saturating_add(by.as_secs());

        // The limit counts from the session's creation, so that repeated extensions cannot keep
        // shares in memory for ever.
        let lifetime = Duration::from_secs(end - session.created.unix_seconds());
        session.expires = Timestamp::from_unix_seconds(end)
            .filter(|_| lifetime <= MAX_LIFETIME)
            .ok_or(OpenSessionError::Lifetime(lifetime))?;

        Ok(SessionExtension {
            document: sign_document(session, chain, sign)?,
            by,
        })
    }

    /// Moves the deadline. Accepted shares stay, and answers to the earlier document still count.
    pub fn extend(&mut self, extension: SessionExtension) {
        self.earlier_hashes.push(self.hash);
        self.hash = extension.document.session.hash();
        self.document = extension.document;
        self.deadline += extension.by;
    }

    /// Whether this session has issued that document to holders.
    #[must_use]
    pub fn has_issued(&self, document: &SignedSession) -> bool {
        *document == self.document || self.earlier_hashes.contains(&document.session.hash())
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

    /// Checks one envelope. Keeps its share only if the verdict is [`ShareVerdict::Accepted`].
    ///
    /// # Errors
    /// [`EnvelopeRefusal`], before anything is decrypted or changed. [`EnvelopeRefusal::Expired`] also wipes the pending shares.
    pub fn accept(
        &mut self,
        envelope: &ShareEnvelope,
        now: Instant,
    ) -> Result<ShareVerdict, EnvelopeRefusal> {
        self.expire(now);
        let secrets = self.secrets.as_mut().ok_or(EnvelopeRefusal::Expired)?;
        if envelope.session != self.document.session.session {
            return Err(EnvelopeRefusal::OtherSession);
        }

        // Verify the signature first, so that nobody else can use up a holder's answers or have anything decrypted.
        let signer = self
            .set
            .holder(envelope.index)
            .filter(|holder| holder.name == envelope.holder)
            .ok_or(EnvelopeRefusal::UnknownSigner)?;

        // An answer that was sent before an extension is bound to the document's earlier hash.
        let mut hashes = [&self.hash].into_iter().chain(&self.earlier_hashes);
        let hash = hashes
            .find(|hash| envelope.is_signed_by(&signer.sign_key, hash))
            .ok_or(EnvelopeRefusal::UnknownSigner)?;

        // The limit keeps one holder from filling the log. A replay does not count, or whoever relays answers could use
        // up that holder's limit.
        let checked = secrets.checked_answers.entry(signer.index).or_default();
        if checked.len() >= MAX_ANSWERS_PER_HOLDER && !checked.contains(&envelope.digest()) {
            return Err(EnvelopeRefusal::TooManyAnswers(signer.name.clone()));
        }
        checked.insert(envelope.digest());

        let share = secrets
            .key
            .decrypt(hash, signer.index, &envelope.enc, &envelope.ciphertext)
            .ok_or_else(|| EnvelopeRefusal::Undecryptable(signer.name.clone()))?;
        Ok(secrets.collector.offer(signer.index, &share))
    }

    /// Whether this exact answer was checked before. Anyone who relays answers can replay one. A replay gets its
    /// verdict again, does not count against the holder, and needs no log entry.
    #[must_use]
    pub fn is_replay(&self, envelope: &ShareEnvelope) -> bool {
        let checked = |secrets: &SessionSecrets| {
            let answers = secrets.checked_answers.get(&envelope.index);
            answers.is_some_and(|answers| answers.contains(&envelope.digest()))
        };
        self.secrets.as_ref().is_some_and(checked)
    }

    /// Wipes the pending shares if the session has expired at `now`. Returns whether the session has expired.
    pub fn expire(&mut self, now: Instant) -> bool {
        if now >= self.deadline {
            self.secrets = None;
        }
        self.secrets.is_none()
    }

    /// When the session ends, by the monotonic clock.
    #[must_use]
    pub fn deadline(&self) -> Instant {
        self.deadline
    }

    /// The holders whose shares were accepted, in index order.
    pub fn accepted(&self) -> impl Iterator<Item = &Holder> {
        self.secrets
            .iter()
            .flat_map(|secrets| secrets.collector.accepted())
    }

    /// The holders whose shares are still missing.
    pub fn missing(&self) -> impl Iterator<Item = &Holder> {
        let accepted: Vec<_> = self.accepted().map(|holder| holder.index).collect();
        self.set
            .roster()
            .iter()
            .filter(move |holder| !accepted.contains(&holder.index))
    }

    /// M of N.
    #[must_use]
    pub fn threshold(&self) -> Threshold {
        self.set.threshold()
    }

    /// Whether M shares have been accepted.
    #[must_use]
    pub fn is_complete(&self) -> bool {
        self.secrets
            .as_ref()
            .is_some_and(|secrets| secrets.collector.is_complete())
    }

    /// Combines M shares into the unlock secret. With fewer, the session stays open.
    ///
    /// # Errors
    /// [`CombineSharesError::NotEnough`]. An expired session has no shares.
    pub fn combine(&self) -> Result<QuorumSecret, CombineSharesError> {
        match &self.secrets {
            Some(secrets) => secrets.collector.combine(),
            None => Err(CombineSharesError::NotEnough {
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

fn sign_document<E: std::error::Error>(
    session: SessionDocument,
    chain: &ManifestChain,
    sign: impl FnOnce(&[u8]) -> Result<Vec<u8>, E>,
) -> Result<SignedSession, OpenSessionError<E>> {
    let bytes = session.signed_bytes();
    let signature = sign(&bytes).map_err(OpenSessionError::Sign)?;

    // Holders would refuse a session that the manifest's node key has not signed, so report a wrong
    // key before any is asked.
    let signature: Option<[u8; 64]> = chain
        .current()
        .node_keys
        .iter()
        .find(|key| key.node == session.node)
        .and_then(|key| key.verify(&bytes, &signature).ok())
        .and_then(|()| signature.try_into().ok());
    let signature =
        Hex(signature.ok_or_else(|| OpenSessionError::NotThisNode(session.node.clone()))?);
    Ok(SignedSession { session, signature })
}

fn build_document<E: std::error::Error>(
    params: &SessionParams<'_>,
    hpke_key: Hex<32>,
) -> Result<SessionDocument, OpenSessionError<E>> {
    let mut id = [0; 16];
    getrandom::fill(&mut id).map_err(|_| OpenSessionError::NoRandomness)?;

    let manifest = params.chain.current();
    let expires = params
        .created
        .unix_seconds()
        .saturating_add(params.lifetime.as_secs());

    Ok(SessionDocument {
        v: FormatVersion1,
        authority_id: params.chain.authority_id(),
        session: Hex(id),
        purpose: params.purpose,
        set_id: manifest.unlock.set_id(),
        epoch: manifest.unlock.epoch(),
        manifest_hash: manifest.hash(),
        node: params.node.clone(),
        hpke_key,
        checkpoint: params.checkpoint,
        note: params.note.clone(),
        restored_from: params.restored_from,
        binary: Hex(params.binary),
        config: Hex(params.config),
        created: params.created,
        expires: Timestamp::from_unix_seconds(expires)
            .ok_or(OpenSessionError::Lifetime(params.lifetime))?,
    })
}
