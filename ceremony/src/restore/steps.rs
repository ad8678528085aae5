//! The on-screen steps of a restore. The command and the printed script share this definition.

use std::fmt::Display;

use quorum::Manifest;

use crate::words::BLANK;

/// A completed step, with the facts that it established.
#[derive(Clone, Copy)]
pub enum RestoreStep<'a> {
    /// The backup's signature verifies.
    Backup {
        made: &'a dyn Display,
        authority: &'a dyn Display,
        node: &'a dyn Display,
    },
    /// The state directory is missing or empty.
    NothingInTheWay { directory: &'a dyn Display },
    /// The token matches the manifest.
    Token {
        label: &'a dyn Display,
        /// Its serial number.
        serial: &'a dyn Display,
    },
    /// The seal key opens the backup's wrap.
    SealKey {
        /// Its label.
        key: &'a dyn Display,
    },
    /// The surviving log is continued.
    LogGoesOn { entries: &'a dyn Display },
    /// A new log replaces the lost one.
    LogBegins {
        /// How many entries the lost log had at its last known checkpoint.
        entries: &'a dyn Display,
    },
    /// `state.db` was created.
    Done {
        directory: &'a dyn Display,
        /// The registry's generation.
        generation: &'a dyn Display,
    },
}

impl RestoreStep<'_> {
    pub const COUNT: u32 = 6;

    /// The line shown when the step is done.
    #[must_use]
    pub fn line(&self) -> String {
        match self {
            Self::Backup {
                made,
                authority,
                node,
            } => format!("backup of {authority} from {made} is intact and signed by {node}"),
            Self::NothingInTheWay { directory } => format!("{directory} is empty or new"),
            Self::Token { label, serial } => {
                format!("token {label}, serial {serial}, has the node key and no later manifest")
            }
            Self::SealKey { key } => format!("seal key {key} opens the HSM's half of the lock"),
            Self::LogGoesOn { entries } => format!(
                "continued the audit log ({entries} valid entries) with a signed `restored` entry"
            ),
            Self::LogBegins { entries } => format!(
                "started a new audit log; its first entry, `restored`, names the lost log's last known checkpoint: \
                 {entries} entries"
            ),
            Self::Done {
                directory,
                generation,
            } => format!("restored the D-TA in {directory} at generation {generation}, sealed"),
        }
    }
}

impl<'a> RestoreStep<'a> {
    /// Every step of a restore with a surviving log, in order. Facts known only during the restore are blank.
    #[must_use]
    pub fn sequence(in_backup: &'a Manifest) -> Vec<Self> {
        // With several HSMs any one of them will do.
        let (label, serial, key): (&dyn Display, &dyn Display, &dyn Display) =
            match &in_backup.hsm_keys[..] {
                [only] => (&only.token_label, &only.hsm, &only.key_label),
                _ => (&BLANK, &BLANK, &BLANK),
            };
        let node: &dyn Display = match &in_backup.node_keys[..] {
            [only] => &only.node,
            _ => &BLANK,
        };
        vec![
            Self::Backup {
                made: &BLANK,
                authority: &in_backup.authority,
                node,
            },
            Self::NothingInTheWay { directory: &BLANK },
            Self::Token { label, serial },
            Self::SealKey { key },
            Self::LogGoesOn { entries: &BLANK },
            Self::Done {
                directory: &BLANK,
                generation: &BLANK,
            },
        ]
    }
}
