//! Compares the audit log that an authority shows with the one this holder saw before.
//!
//! A log only grows. A shorter log, or a different one of the same length, was truncated, altered or rolled back. To
//! check that a longer log extends the earlier one, use `dta audit verify --seen`, which reads the entries.

use base::Hex;
use base::plural::pluralise;
use operator_protocol::session::SessionLogCheckpoint;
use quorum::{ManifestChain, ManifestHash};

/// The log shown contradicts the one that was shown before.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum LogRollbackError {
    #[error(
        "the authority shows an audit log of {}, but this holder has seen {seen}: this is an earlier request, or \
         the log was truncated or rolled back",
        pluralise(shown, "entry")
    )]
    Shorter {
        /// How many entries there are now.
        shown: u64,
        seen: u64,
    },
    #[error(
        "the authority shows an audit log of {} with root {shown}, but this holder has seen root {seen}: \
         the log was changed",
        pluralise(size, "entry")
    )]
    Differs {
        /// How many entries both have.
        size: u64,
        /// The root now.
        shown: Hex<32>,
        /// The root before.
        seen: Hex<32>,
    },
}

impl LogRollbackError {
    pub(super) const REMEDY: &str = "use the newest request that you were sent. If this is the newest, do not \
     answer, and call the other holders; run `dta holder forget-log` only if the operators have explained \
     why the log went back";
}

pub(super) fn compare(
    seen: Option<SessionLogCheckpoint>,
    shown: Option<SessionLogCheckpoint>,
) -> Result<(), LogRollbackError> {
    let Some(seen) = seen else {
        return Ok(());
    };

    match shown {
        Some(shown) if shown.size > seen.size || shown == seen => Ok(()),
        Some(shown) if shown.size == seen.size => Err(LogRollbackError::Differs {
            size: seen.size,
            shown: shown.root,
            seen: seen.root,
        }),
        shorter => Err(LogRollbackError::Shorter {
            shown: shorter.map_or(0, |shown| shown.size),
            seen: seen.size,
        }),
    }
}

/// Whether M recovery holders have recovered the D-TA since this manifest. A recovery starts a new log.
pub(super) fn recovered_since(chain: &ManifestChain, seen: ManifestHash) -> bool {
    let later = chain
        .manifests()
        .iter()
        .rev()
        .map(|signed| &signed.manifest);
    later
        .take_while(|manifest| manifest.hash() != seen)
        .any(|manifest| manifest.authorised_by.is_some())
}

#[cfg(test)]
mod tests {
    use super::*;

    const fn log(size: u64, root: u8) -> Option<SessionLogCheckpoint> {
        Some(SessionLogCheckpoint {
            size,
            root: Hex([root; 32]),
        })
    }

    #[test]
    fn a_log_grows_or_stays_and_anything_else_is_said() {
        for (seen, shown) in [
            (None, None),
            (None, log(3, 1)),
            (log(3, 1), log(3, 1)),
            (log(3, 1), log(4, 2)),
        ] {
            assert_eq!(compare(seen, shown), Ok(()), "{seen:?} {shown:?}");
        }
        let shorter = |shown| Err(LogRollbackError::Shorter { shown, seen: 3 });
        assert_eq!(compare(log(3, 1), log(2, 1)), shorter(2));
        assert_eq!(compare(log(3, 1), None), shorter(0));
        let error = compare(log(3, 1), log(3, 2)).unwrap_err().to_string();
        let one = "01".repeat(32);
        let two = "02".repeat(32);
        assert_eq!(
            error,
            format!(
                "the authority shows an audit log of 3 entries with root {two}, but this holder has seen root \
                 {one}: the log was changed"
            )
        );
    }
}
