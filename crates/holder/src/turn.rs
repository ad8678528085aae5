//! A holder's turn: the holder sees what is asked, agrees, and signs.
//!
//! Only [`Agreed::ask`] creates an [`Agreed`], and only an [`Agreed`] gives out a holder's signing key. So a "no"
//! cannot sign anything. Each ceremony keeps the methods that sign its [`Matter`] beside the lines that show it.

use operator_protocol::holder::HolderPublic;

use crate::Line;
use crate::keys::HolderSecrets;

/// Something that a holder or an approver is asked to sign, or to give a share for.
pub trait Matter {
    /// Everything that this holder's "yes" stands for.
    fn lines(&self, holder: &HolderPublic) -> Vec<Line>;

    /// The question under the lines.
    fn question(&self) -> &'static str {
        "Continue?"
    }
}

/// Proof that the holder of a key has agreed to a [`Matter`].
#[derive(Debug)]
pub struct Agreed<'a, M> {
    key: &'a HolderSecrets,
    matter: &'a M,
}

impl<'a, M: Matter> Agreed<'a, M> {
    /// Shows `signable` to the holder of `key`. `ask` gets the lines and the question, and fails unless the holder
    /// agrees.
    pub fn ask<E>(
        key: &'a HolderSecrets,
        matter: &'a M,
        ask: impl FnOnce(&[Line], &'static str) -> Result<(), E>,
    ) -> Result<Self, E> {
        ask(&matter.lines(key.public()), matter.question())?;
        Ok(Self { key, matter })
    }
}

impl<'a, M> Agreed<'a, M> {
    /// The key of the holder who has agreed.
    #[must_use]
    pub fn key(&self) -> &'a HolderSecrets {
        self.key
    }

    #[must_use]
    pub fn matter(&self) -> &'a M {
        self.matter
    }

    /// An agreement that nobody was asked for, so that a test can sign any value. Not in release builds.
    #[cfg(any(test, debug_assertions))]
    pub fn assumed(key: &'a HolderSecrets, matter: &'a M) -> Self {
        Self { key, matter }
    }
}
