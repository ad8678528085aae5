//! Shared fixtures for session tests: a D-TA, its holders, and the messages they could send.

use std::convert::Infallible;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use getrandom::SysRng;
use getrandom::rand_core::UnwrapErr;
use operator_protocol::session::*;
use quorum::{
    Epoch, FormatVersion1, Holder, HolderSet, HolderShare, Name, QuorumSecret, SetId, ShareIndex,
    ShareValue, SignedManifest, Timestamp, split,
};
use zeroize::Zeroizing;

use super::testpage::examine;
use super::*;
use crate::keys::HolderSecrets;
use crate::keys::sharefile::{self, DecryptedShare};
use crate::testing::{DtaWithHolders, committed_by, node_key, node_sign};

/// Reshares to the same holders. Also returns the encoded shares that the reshare has replaced.
pub(super) fn reshared(dealt: DtaWithHolders) -> (DtaWithHolders, Vec<Zeroizing<Vec<u8>>>) {
    let DtaWithHolders {
        mut chain,
        holders,
        shares,
    } = dealt;
    let before = chain.current().clone();
    let threshold = before.unlock.threshold();
    let rng = &mut UnwrapErr(SysRng);
    let (values, commitments) = split(&QuorumSecret::random(rng), threshold, rng);
    let set_id = SetId::random(rng);
    let epoch = Epoch::new(2);
    let roster = before.unlock.roster().to_vec();
    let mut manifest = before.clone();
    manifest.predecessor = Some(before.hash());
    manifest.unlock =
        HolderSet::new(set_id, epoch, threshold, roster.clone(), commitments).unwrap();
    let sign = |holder: &HolderSecrets| manifest.sign(&before.unlock, holder.signing_key());
    let signatures = holders.iter().map(|holder| sign(holder).unwrap());
    let signed = SignedManifest {
        signatures: signatures.collect(),
        manifest: manifest.clone(),
        node_signature: committed_by(&node_key(), &manifest),
        endorsement: None,
    };
    chain.append(signed).unwrap();
    let old = shares.iter().map(HolderShare::encode).collect();
    let share = |(value, holder): (ShareValue, Holder)| HolderShare {
        genesis: chain.authority_id(),
        set_id,
        epoch,
        threshold,
        holder: holder.name,
        value,
    };
    let shares = values.into_iter().zip(roster).map(share).collect();
    let dealt = DtaWithHolders {
        chain,
        holders,
        shares,
    };
    (dealt, old)
}

/// A D-TA whose holders keep their share files in a directory.
pub(super) struct SessionFixture {
    pub(super) dealt: DtaWithHolders,
    files: Vec<PathBuf>,
    pub(super) start: Instant,
    _dir: tempfile::TempDir,
}

impl SessionFixture {
    pub(super) fn new(m: u8, n: u8) -> Self {
        Self::from_dta(DtaWithHolders::new(m, n))
    }

    pub(super) fn from_dta(dealt: DtaWithHolders) -> Self {
        let n = dealt.chain.current().unlock.threshold().n();
        let dir = tempfile::tempdir().unwrap();
        let files = (1..=n)
            .map(|number| dealt.write_share(dir.path(), number))
            .collect();
        Self {
            dealt,
            files,
            start: Instant::now(),
            _dir: dir,
        }
    }

    pub(super) fn open_for(&self, purpose: SessionPurpose) -> QuorumSession {
        self.open_after(None, purpose)
    }

    pub(super) fn open_after(
        &self,
        restored_from: Option<AnnouncedRestore>,
        purpose: SessionPurpose,
    ) -> QuorumSession {
        let node: Name = "node-1".parse().unwrap();
        let opening = SessionParams {
            chain: &self.dealt.chain,
            node: &node,
            purpose,
            checkpoint: Some(SessionLogCheckpoint {
                size: 3,
                root: base::Hex([5; 32]),
            }),
            note: None,
            restored_from,
            binary: [1; 32],
            config: [2; 32],
            created: wall_time(0),
            now: self.start,
            lifetime: DEFAULT_LIFETIME,
        };
        QuorumSession::open(opening, |bytes| {
            Ok::<_, Infallible>(node_sign(&node_key(), bytes))
        })
        .unwrap()
    }

    pub(super) fn open(&self) -> QuorumSession {
        self.open_for(SessionPurpose::Unlock)
    }

    pub(super) fn holder(&self, number: usize) -> &HolderSecrets {
        &self.dealt.holders[number - 1]
    }

    pub(super) fn share(&self, number: usize) -> DecryptedShare {
        sharefile::open(&self.files[number - 1], self.holder(number)).unwrap()
    }

    pub(super) fn try_answer(
        &self,
        number: usize,
        session: &SignedSession,
        now: Timestamp,
    ) -> Result<ShareEnvelope, SessionRefusal> {
        let share = self.share(number);
        let seen = HolderCheckpointFile::default();
        let question = IncomingSessionWithShare {
            session,
            chain: &self.dealt.chain,
            purpose: SessionPurpose::Unlock,
            now,
            checkpoint_file: &seen,
            holder: self.holder(number),
            share: &share,
        };
        examine(question)?.build_envelope(self.holder(number).signing_key())
    }

    pub(super) fn answer(&self, number: usize, session: &QuorumSession) -> ShareEnvelope {
        self.try_answer(number, session.document(), wall_time(1))
            .unwrap()
    }

    /// What holder `signer` could send by hand: any bytes, properly sealed and signed.
    pub(super) fn forge(
        &self,
        signer: usize,
        session: &QuorumSession,
        share: &[u8],
    ) -> ShareEnvelope {
        let index = ShareIndex::new(u8::try_from(signer).unwrap()).unwrap();
        forge(
            &session.document().session,
            index,
            self.holder(signer),
            share,
        )
    }

    /// Re-signs the envelope as holder `signer` of this D-TA.
    pub(super) fn resign(
        &self,
        signer: usize,
        session: &QuorumSession,
        envelope: ShareEnvelope,
    ) -> ShareEnvelope {
        let enc = &envelope.enc;
        let ciphertext = &envelope.ciphertext;
        let message =
            ShareEnvelope::signed_message(&session.hash(), envelope.index, enc, ciphertext);
        ShareEnvelope {
            signature: self
                .holder(signer)
                .signing_key()
                .sign(ENVELOPE_PURPOSE, &message),
            ..envelope
        }
    }

    pub(super) fn later(&self, seconds: u64) -> Instant {
        self.start + Duration::from_secs(seconds)
    }
}

/// Seals arbitrary bytes to a session as a share, and signs them as this holder.
pub(crate) fn forge(
    document: &SessionDocument,
    index: ShareIndex,
    holder: &HolderSecrets,
    share: &[u8],
) -> ShareEnvelope {
    let hash = document.hash();
    let sealed = share_encryption::encrypt(&document.hpke_key, &hash, index, share).unwrap();
    let message = ShareEnvelope::signed_message(&hash, index, &sealed.enc, &sealed.ciphertext);
    ShareEnvelope {
        v: FormatVersion1,
        session: document.session,
        index,
        holder: holder.name().to_name(),
        enc: sealed.enc,
        signature: holder.signing_key().sign(ENVELOPE_PURPOSE, &message),
        ciphertext: sealed.ciphertext,
    }
}

pub(super) fn wall_time(seconds: u64) -> Timestamp {
    Timestamp::from_unix_seconds(1_795_200_480 + seconds).unwrap()
}
