//! A holder's turn: the holder sees what is asked, agrees, and signs.
//!
//! Only [`HolderAgreement::ask`] creates an [`HolderAgreement`], and only an [`HolderAgreement`] gives out a holder's signing key. So a "no"
//! cannot sign anything. Each ceremony keeps the methods that sign its [`Signable`] beside the lines that show it.

use operator_protocol::change::KeyHistoryFile;
use operator_protocol::holder::HolderPublicKeys;

use crate::ReviewLine;
use crate::keys::HolderSecrets;
use crate::session::VerifiedSession;

/// Something that a holder or an approver is asked to sign, or to give a share for.
pub trait Signable {
    /// Everything that this holder's "yes" stands for.
    fn lines(&self, holder: &HolderPublicKeys) -> Vec<ReviewLine>;

    /// The session in which an authority asks, if one does.
    fn verified_session(&self) -> Option<&VerifiedSession<'_>> {
        None
    }

    /// The key history that the holder must save before they sign.
    fn key_history(&self) -> Option<KeyHistoryFile> {
        None
    }

    /// The question under the lines.
    fn question(&self) -> &'static str {
        "Continue?"
    }
}

/// Proof that the holder of a key has agreed to a [`Signable`].
#[derive(Debug)]
pub struct HolderAgreement<'a, M> {
    key: &'a HolderSecrets,
    signable: &'a M,
}

impl<'a, M: Signable> HolderAgreement<'a, M> {
    /// Shows `signable` to the holder of `key`. `ask` gets the lines and the question, and fails unless the holder
    /// agrees.
    pub fn ask<E>(
        key: &'a HolderSecrets,
        signable: &'a M,
        ask: impl FnOnce(&[ReviewLine], &'static str) -> Result<(), E>,
    ) -> Result<Self, E> {
        ask(&signable.lines(key.public()), signable.question())?;
        Ok(Self { key, signable })
    }
}

impl<'a, M> HolderAgreement<'a, M> {
    /// The key of the holder who has agreed.
    #[must_use]
    pub fn key(&self) -> &'a HolderSecrets {
        self.key
    }

    #[must_use]
    pub fn signable(&self) -> &'a M {
        self.signable
    }

    /// An agreement that nobody was asked for, so that a test can sign any value. Not in release builds.
    #[cfg(any(test, debug_assertions))]
    pub fn assumed(key: &'a HolderSecrets, signable: &'a M) -> Self {
        Self { key, signable }
    }
}
