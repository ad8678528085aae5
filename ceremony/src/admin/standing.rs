//! Which set holds the SO PIN of an HSM, as the disk and the HSM say.

use quorum::AdminChain;
use state::StateDir;

use super::error::AdminError;
use super::token::AdminHsm;

/// The state of an HSM relative to the newest admin set.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Standing {
    /// The newest set's number.
    pub newest: u32,
    /// The set that the HSM says it follows.
    pub token: Option<u32>,
    /// The set that the disk knows it to follow.
    pub disk: Option<u32>,
    /// Whether the HSM knows of the newest set at all.
    pub begun: bool,
}

impl Standing {
    /// Whether the newest set is in force and both know it.
    #[must_use]
    pub fn is_settled(&self) -> bool {
        self.token == Some(self.newest) && self.disk == Some(self.newest)
    }

    /// Whether anything says that the newest set's PIN may be in force: that its change was begun, or that it was made.
    #[must_use]
    pub(super) fn may_follow_newest(&self) -> bool {
        self.begun || self.token == Some(self.newest) || self.disk == Some(self.newest)
    }

    /// Whether neither side knows of any set that the HSM follows.
    #[must_use]
    pub(super) fn is_unknown(&self) -> bool {
        self.token.is_none() && self.disk.is_none()
    }

    /// The number of the earlier set whose PIN may still be in force. 0 means the original PIN: no set is known to have
    /// held this HSM's PIN.
    #[must_use]
    pub fn before(&self) -> u32 {
        let older = |number: &u32| *number < self.newest;
        let token = self.token.filter(older);
        let known = token.or(self.disk.filter(older));
        known.unwrap_or(0)
    }
}

/// Returns the chain on disk, extended by records that only an HSM has, and the state of each HSM.
///
/// # Errors
/// When there is no admin set, or the disk or an HSM cannot be read.
pub fn standing(
    state: &StateDir,
    hsms: &mut [AdminHsm],
) -> Result<(AdminChain, Vec<Standing>), AdminError> {
    let mut chain = state.admin_chain()?.ok_or(AdminError::NoAdminSet)?;
    for hsm in &mut *hsms {
        hsm.extend(&mut chain)?;
    }
    let disk = state.admin_numbers()?;
    let newest = chain.number();
    let known = |number: &u32| *number <= newest;
    let mut standings = Vec::new();
    for hsm in hsms {
        standings.push(Standing {
            newest,
            // A number that no record has is nobody's word.
            token: hsm.note(chain.authority())?.filter(known),
            disk: disk.get(hsm.serial()).copied().filter(known),
            begun: hsm.has_begun(&chain)?,
        });
    }
    Ok((chain, standings))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_newest_set_known_on_both_sides_is_settled() {
        let of = |token, disk| Standing {
            newest: 3,
            token,
            disk,
            begun: true,
        };
        assert!(of(Some(3), Some(3)).is_settled());
        for (token, disk, before) in [
            (Some(2), Some(2), 2),
            (Some(3), Some(2), 2),
            (Some(2), Some(3), 2),
            (Some(1), Some(1), 1),
            (Some(0), None, 0),
            (None, None, 0),
        ] {
            let standing = of(token, disk);
            assert!(!standing.is_settled());
            assert_eq!(standing.before(), before, "{standing:?}");
        }
    }
}
