//! The authority's states, as types, so that code can reach a state's data only in that state.
//!
//! | from | to | by |
//! |---|---|---|
//! | [`SealedPhase`] | [`AuthorityPhase::Unlocking`] | a session is opened |
//! | [`AuthorityPhase::Unlocking`] | [`SealedPhase`] | the session expires or is closed, or `lock` |
//! | [`AuthorityPhase::Unlocking`] | [`UnlockedPhase`] | M shares and the HSM |
//! | [`UnlockedPhase`] | [`SealedPhase`] | `lock` |
//! | any | [`AuthorityPhase::Stopping`] | shutdown |

use operator_protocol::operator::AuthorityState;
use quorum::QuorumSecret;
use state::{MemoryLockedSecret, SealingKey};
use wire::{Problem, ProblemType};

use super::share_collection::ShareCollectionSession;
use super::vault::sealed_problem;
use crate::hsm::token::with_remedy;

/// The authority's current state.
pub(crate) enum AuthorityPhase {
    Sealed(SealedPhase),
    Unlocking(ShareCollectionSession),
    Unlocked(Box<UnlockedPhase>),
    /// The process is shutting down, and starts nothing new.
    Stopping,
}

/// No secrets are in memory.
pub(crate) struct SealedPhase;

/// The vault is open. Changing the registry requires this value.
pub(crate) struct UnlockedPhase {
    pub(crate) key: SealingKey,
    /// The holders' combined secret, which endorses the manifest of the next reshare.
    pub(crate) unlock_secret: MemoryLockedSecret,
}

impl UnlockedPhase {
    pub(crate) fn new(key: SealingKey, unlock_secret: &QuorumSecret) -> Self {
        let (unlock_secret, locked) = MemoryLockedSecret::new(unlock_secret.to_master_secret());
        if let Err(error) = locked {
            tracing::warn!(%error, "the unlock secret may be written to swap");
        }
        Self { key, unlock_secret }
    }
}

impl AuthorityPhase {
    /// The state as `dta status` shows it.
    pub(crate) fn state(&self) -> AuthorityState {
        match self {
            Self::Sealed(_) | Self::Stopping => AuthorityState::Sealed,
            Self::Unlocking(_) => AuthorityState::Unlocking,
            Self::Unlocked(_) => AuthorityState::Unlocked,
        }
    }

    /// Proof that a session may be opened.
    ///
    /// # Errors
    /// `conflict` if the authority is unlocked or a session is open. An open session is never replaced.
    pub(crate) fn ensure_sealed(&self) -> Result<&SealedPhase, Problem> {
        let (detail, remedy) = match self {
            Self::Sealed(sealed) => return Ok(sealed),
            Self::Unlocking(_) => (
                "an unlock session is already open",
                "join it with `dta unlock` or `dta unlock --remote-holders`, or end it with `dta session close`",
            ),
            Self::Unlocked(_) => (
                "the authority is already unlocked",
                "no more holders are needed; to seal it, run `dta lock`",
            ),
            Self::Stopping => ("the authority is stopping", "start it again"),
        };

        let problem = Problem::new(ProblemType::Conflict, detail);
        Err(with_remedy(problem, Some(remedy)))
    }

    /// The open session.
    ///
    /// # Errors
    /// `not-found` when there is none.
    pub(crate) fn ensure_unlocking(&mut self) -> Result<&mut ShareCollectionSession, Problem> {
        match self {
            Self::Unlocking(unlocking) => Ok(unlocking),
            Self::Sealed(_) | Self::Unlocked(_) | Self::Stopping => {
                let problem = Problem::new(ProblemType::NotFound, "no unlock session is open");
                let remedy = "`dta status` shows whether the authority is sealed; open a session with `dta unlock` \
                 or `dta unlock --remote-holders`";
                Err(with_remedy(problem, Some(remedy)))
            }
        }
    }

    /// Proof that the registry may be changed.
    ///
    /// # Errors
    /// `sealed`.
    pub(crate) fn ensure_unlocked(&self) -> Result<&UnlockedPhase, Problem> {
        match self {
            Self::Unlocked(unlocked) => Ok(unlocked),
            Self::Sealed(_) | Self::Unlocking(_) | Self::Stopping => Err(sealed_problem()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_sealed_authority_gives_nothing_but_a_session() {
        let mut phase = AuthorityPhase::Sealed(SealedPhase);
        assert_eq!(phase.state(), AuthorityState::Sealed);
        assert!(phase.ensure_sealed().is_ok());
        let problem = phase
            .ensure_unlocking()
            .map(|_| ())
            .expect_err("no session");
        assert_eq!(problem.kind(), ProblemType::NotFound);
        let problem = phase.ensure_unlocked().map(|_| ()).expect_err("sealed");
        assert_eq!(problem.kind(), ProblemType::Sealed);
    }

    #[test]
    fn nothing_begins_in_an_authority_that_is_stopping() {
        let mut phase = AuthorityPhase::Stopping;
        assert_eq!(phase.state(), AuthorityState::Sealed);
        let problem = phase.ensure_sealed().map(|_| ()).expect_err("no session");
        assert_eq!(problem.detail(), "the authority is stopping");
        assert!(phase.ensure_unlocking().is_err() && phase.ensure_unlocked().is_err());
    }
}
