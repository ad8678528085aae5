//! Which set holds an HSM's SO PIN, according to the disk and to the HSM.

use base::Result;
use base::error::conflict;
use quorum::AdminChain;
use state::StateDir;

use super::token::AdminHsm;

/// The state of an HSM relative to the newest admin set.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SoPinStatus {
    /// The newest set's number.
    pub newest: u32,
    /// The HSM's set, according to the note on the token.
    pub token: Option<u32>,
    /// The HSM's set, according to the disk.
    pub disk: Option<u32>,
    /// Whether the change to the newest set has begun on the HSM.
    pub begun: bool,
}

impl SoPinStatus {
    /// Whether disk and HSM both record the newest set as current.
    #[must_use]
    pub fn is_settled(&self) -> bool {
        self.token == Some(self.newest) && self.disk == Some(self.newest)
    }

    /// Whether the HSM may have the newest set's PIN, because the change is recorded as begun or as done.
    #[must_use]
    pub(super) fn may_follow_newest(&self) -> bool {
        self.begun || self.token == Some(self.newest) || self.disk == Some(self.newest)
    }

    /// Whether neither disk nor HSM records a set for the HSM.
    #[must_use]
    pub(super) fn is_unknown(&self) -> bool {
        self.token.is_none() && self.disk.is_none()
    }

    /// The number of the earlier set whose PIN may still be in force. 0 means the original PIN: no set is known to have
    /// held this HSM's PIN.
    #[must_use]
    pub fn previous_number(&self) -> u32 {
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
pub fn read_so_pin_status(
    state: &StateDir,
    hsms: &mut [AdminHsm],
) -> Result<(AdminChain, Vec<SoPinStatus>)> {
    let mut chain = state.admin_chain()?.ok_or_else(|| {
        conflict("this D-TA has no admin set: its HSM's SO PIN was never split").remedy_is(
            "use the HSM's existing SO PIN; only a ceremony with [admin] in its plan splits the SO PIN",
        )
    })?;
    for hsm in &mut *hsms {
        hsm.extend_chain(&mut chain)?;
    }

    let disk = state.admin_numbers()?;
    let newest = chain.number();
    let known = |number: &u32| *number <= newest;

    let mut statuses = Vec::new();
    for hsm in hsms {
        // What the disk and the copied records say is about the device that this one replaces.
        let has_history = !hsm.is_new_device(chain.authority())?;
        statuses.push(SoPinStatus {
            newest,
            // Ignore a set number that has no record.
            token: hsm.noted_set_number(chain.authority())?.filter(known),
            disk: disk
                .get(hsm.serial())
                .copied()
                .filter(|number| has_history && known(number)),
            begun: has_history && hsm.has_begun(&chain)?,
        });
    }

    Ok((chain, statuses))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_newest_set_known_on_both_sides_is_settled() {
        let of = |token, disk| SoPinStatus {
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
            assert_eq!(standing.previous_number(), before, "{standing:?}");
        }
    }
}
