//! What can be wrong with a token, and the words with which the authority refuses it.

use std::fmt::Display;

use audit::{Event, Log, Options};
use hsm_client::HsmError;
use operator_protocol::logbook::verifier_key;
use quorum::ManifestHash;
use state::{AnchorObject, checkpoint_label};

use super::mock_hsm::MockHsm;
use super::{Rig, assert_refused, directory_in_memory};

#[derive(Clone, Copy, Debug)]
pub(crate) enum Flaw {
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

impl Flaw {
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
            Self::OtherSealKey | Self::Misseals => "the ciphertext does not open",
            Self::NoSealKey => "holds no seal key",
            Self::NewerAnchor => "lacks the manifest that the token records",
            Self::ForkedLog => "the checkpoint on the HSM",
            Self::Missigns(_) => "a signature that does not verify",
            Self::MissignsCheckpoints => "no checkpoint covers the audit log",
            Self::KeepsKeys => "after being told to destroy it",
        }
    }
}

impl Rig {
    /// Asserts that `attempt` is refused for each of these flaws of `hsm`, and leaves that token alone.
    #[track_caller]
    pub(crate) fn assert_refuses<T, E: Display>(
        &self,
        hsm: &MockHsm,
        flaws: &[Flaw],
        attempt: impl Fn() -> Result<T, E>,
    ) {
        for &flaw in flaws {
            assert_refused(self.without_a_write(hsm, flaw, &attempt), flaw.refusal());
        }
    }

    /// Runs `work` while `hsm` has a flaw, and asserts that `work` changes nothing on that token.
    #[track_caller]
    pub(crate) fn without_a_write<T>(
        &self,
        hsm: &MockHsm,
        flaw: Flaw,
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
    pub(crate) fn with_flaw<T>(&self, hsm: &MockHsm, flaw: Flaw, work: impl FnOnce() -> T) -> T {
        let sound = hsm.token().clone();
        let mut token = sound.clone();
        let authority = self.genesis.authority_id();

        match flaw {
            Flaw::Unplugged => {
                token.failure = Some(HsmError::TokenRemoved {
                    token: token.info().id(),
                    problem: "unplugged".to_owned(),
                });
            }
            Flaw::Busy => token.failure = Some(HsmError::Busy { limit: 1 }),
            Flaw::OtherSerial => token.serial = "other".to_owned(),
            Flaw::OtherNodeKey => token.node_keys.values_mut().for_each(|key| key.fill(7)),
            Flaw::NoNodeKey => token.node_keys.clear(),
            Flaw::OtherSealKey => token.seal_keys.values_mut().for_each(|key| key.fill(7)),
            Flaw::NoSealKey => token.seal_keys.clear(),
            Flaw::NewerAnchor => {
                let mut anchor = AnchorObject::of(&self.genesis);
                anchor.manifest = ManifestHash::from_bytes([7; 32]);
                token
                    .data
                    .insert(AnchorObject::label(&authority), anchor.encode());
            }
            Flaw::ForkedLog => {
                token
                    .data
                    .insert(checkpoint_label(&authority), self.forked_checkpoint());
            }
            Flaw::Missigns(start) => token.missigns = Some(start),
            Flaw::MissignsCheckpoints => token.missigns = Some("dta/"),
            Flaw::Misseals => token.misseals = true,
            Flaw::KeepsKeys => token.keeps_keys = true,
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
        let log = Log::create(
            &directory.path().join("audit"),
            &key,
            Options::default(),
            sign,
        )
        .unwrap();
        log.append_blocking(Event::LogKeyExported { operator: 0.into() })
            .unwrap();
        log.checkpoint(sign).unwrap();
        log.keepsake_after(&[])
    }
}
