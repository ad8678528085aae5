//! Which releases may run beside this one. Stored data of every release opens, whatever this module says.

use crate::{Error, ExitKind};

/// The release from which a running system upgrades.
pub const OLDEST_PEER: &str = "0.10.0";

/// Whether a process that reports this version is [`OLDEST_PEER`] or later. Text after the numbers does not count.
pub fn is_supported_peer(version: &str) -> bool {
    fn numbers(version: &str) -> impl Iterator<Item = u32> {
        version
            .split(['.', '-', ' '])
            .map_while(|part| part.parse().ok())
    }
    numbers(version).ge(numbers(OLDEST_PEER))
}

/// The refusal to work with `peer`, such as "the authority".
pub fn outdated_peer(peer: &str) -> Error {
    let message =
        format!("{peer} runs a release before {OLDEST_PEER}, which this release cannot work with");
    Error::new(ExitKind::Refused, message).remedy_is(format!(
        "install release {OLDEST_PEER} and complete its upgrade first; see docs/guide/operations/upgrade.md"
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn versions_compare_by_their_numbers() {
        for version in [
            "0.10.0",
            "0.10.0 (18871cb)",
            "0.10.1",
            "0.10.0-rc1",
            "1.0.0",
        ] {
            assert!(is_supported_peer(version), "{version}");
        }
        for version in ["0.9.0", "0.9.99 (0123456)", "0.1.0", "unknown", ""] {
            assert!(!is_supported_peer(version), "{version}");
        }
    }
}
