//! What can be wrong with a token, and the message with which the authority refuses it.

use std::fmt::Display;

use audit::{AuditEvent, AuditLog, LogOptions};
use hsm_client::HsmError;
use operator_protocol::log_names::verifier_key;
use quorum::ManifestHash;
use state::{AnchorObject, checkpoint_label};

use super::mock_hsm::MockHsm;
use super::{AuthorityRig, assert_refused, directory_in_memory};

#[derive(Clone, Copy, Debug)]
pub(crate) enum TokenFlaw {
    Unplugged,
    /// The process answers, but does not say which token it has.
    Busy,
    OtherSerial,
    OtherNodeKey,
    NoNodeKey,
    OtherSealKey,
    NoSealKey,
    /// Another machine has committed a manifest that this one lacks.
    NewerAnchor,
    /// Another machine has stored a checkpoint over entries that this one lacks.
    ForkedLog,
    /// The token gives a wrong signature for messages that begin with this text.
    Missigns(&'static str),
    MissignsCheckpoints,
    Misseals,
    KeepsKeys,
}

impl TokenFlaw {
    /// The signs that the HSM in use is not this machine's.
    pub(crate) const NOT_OURS: [Self; 4] = [
        Self::OtherSerial,
        Self::OtherNodeKey,
        Self::NewerAnchor,
        Self::ForkedLog,
    ];

    fn refusal(self) -> &'static str {
        match self {
            Self::Unplugged => "unplugged",
            Self::Busy => "has reached its limit",
            Self::OtherSerial => "is not listed in the manifest",
            Self::OtherNodeKey | Self::NoNodeKey => "is not the manifest's node key",
            Self::OtherSealKey | Self::Misseals => "the ciphertext cannot be decrypted",
            Self::NoSealKey => "holds no seal key",
            Self::NewerAnchor => "does not contain the manifest that the token records",
            Self::ForkedLog => "the checkpoint on the HSM",
            Self::Missigns(_) => "a signature that does not verify",
            Self::MissignsCheckpoints => "no checkpoint covers the audit log",
            Self::KeepsKeys => "after being told to destroy it",
        }
    }
}

impl AuthorityRig {
    /// Asserts that `attempt` is refused for each of these flaws of `hsm`, and leaves that token alone.
    #[track_caller]
    pub(crate) fn assert_refuses<T, E: Display>(
        &self,
        hsm: &MockHsm,
        flaws: &[TokenFlaw],
        attempt: impl Fn() -> Result<T, E>,
    ) {
        for &flaw in flaws {
            assert_refused(self.assert_no_write(hsm, flaw, &attempt), flaw.refusal());
        }
    }

    /// Runs `work` while `hsm` has a flaw, and asserts that `work` changes nothing on that token.
    #[track_caller]
    pub(crate) fn assert_no_write<T>(
        &self,
        hsm: &MockHsm,
        flaw: TokenFlaw,
        work: impl FnOnce() -> T,
    ) -> T {
        let (outcome, is_unchanged) = self.with_flaw(hsm, flaw, || {
            let before = hsm.token().clone();
            let outcome = work();
            (outcome, *hsm.token() == before)
        });
        assert!(is_unchanged, "a token with the flaw {flaw:?} was changed");
        outcome
    }

    /// Runs `work` while `hsm` has a flaw, and then puts the token back as it was.
    pub(crate) fn with_flaw<T>(
        &self,
        hsm: &MockHsm,
        flaw: TokenFlaw,
        work: impl FnOnce() -> T,
    ) -> T {
        let sound = hsm.token().clone();
        let mut token = sound.clone();
        let authority = self.genesis.authority_id();

        match flaw {
            TokenFlaw::Unplugged => {
                token.failure = Some(HsmError::TokenRemoved {
                    token: token.info().id(),
                    problem: "unplugged".to_owned(),
                    remedy: None,
                });
            }
            TokenFlaw::Busy => token.failure = Some(HsmError::Busy { limit: 1 }),
            TokenFlaw::OtherSerial => token.serial = "other".to_owned(),
            TokenFlaw::OtherNodeKey => token.node_keys.values_mut().for_each(|key| key.fill(7)),
            TokenFlaw::NoNodeKey => token.node_keys.clear(),
            TokenFlaw::OtherSealKey => token.seal_keys.values_mut().for_each(|key| key.fill(7)),
            TokenFlaw::NoSealKey => token.seal_keys.clear(),
            TokenFlaw::NewerAnchor => {
                let mut anchor = AnchorObject::from_chain(&self.genesis);
                anchor.manifest = ManifestHash::from_bytes([7; 32]);
                token
                    .data
                    .insert(AnchorObject::label(&authority), anchor.encode());
            }
            TokenFlaw::ForkedLog => {
                token
                    .data
                    .insert(checkpoint_label(&authority), self.forked_checkpoint());
            }
            TokenFlaw::Missigns(start) => token.missigns = Some(start),
            TokenFlaw::MissignsCheckpoints => token.missigns = Some("dta/"),
            TokenFlaw::Misseals => token.misseals = true,
            TokenFlaw::KeepsKeys => token.keeps_keys = true,
        }

        *hsm.token() = token;
        let outcome = work();
        *hsm.token() = sound;
        outcome
    }

    fn forked_checkpoint(&self) -> Vec<u8> {
        let node = &self.genesis.current().node_keys[0];
        let key = verifier_key(self.genesis.authority_id(), node);
        let sign = |bytes: &[u8]| self.hsm.client().sign(node.node.as_str(), bytes);

        let directory = directory_in_memory();
        let log = AuditLog::create(
            &directory.path().join("audit"),
            &key,
            LogOptions::default(),
            sign,
        )
        .unwrap();
        log.append_blocking(AuditEvent::LogKeyExported { operator: 0.into() })
            .unwrap();
        log.checkpoint(sign).unwrap();
        log.hsm_checkpoint_after(&[])
    }
}
