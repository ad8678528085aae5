//! The steps of a restore, as the screen shows them: one definition for the command and for the printed script.

use std::fmt::Display;

use quorum::Manifest;

use crate::words::BLANK;

/// A step that is done, with the facts that were not known before.
#[derive(Clone, Copy)]
pub enum RestoreStep<'a> {
    /// The backup is what its node signed.
    Backup {
        made: &'a dyn Display,
        authority: &'a dyn Display,
        node: &'a dyn Display,
    },
    /// The state directory is missing or empty.
    NothingInTheWay { directory: &'a dyn Display },
    /// The token is the one of the manifest.
    Token {
        label: &'a dyn Display,
        /// Its serial number.
        serial: &'a dyn Display,
    },
    /// The seal key opens the wrap of the backup.
    SealKey {
        /// Its label.
        key: &'a dyn Display,
    },
    /// The log that survived is taken over.
    LogGoesOn { entries: &'a dyn Display },
    /// A log is begun in place of the one that is lost.
    LogBegins {
        /// How many entries the lost one had at its last known checkpoint.
        entries: &'a dyn Display,
    },
    /// `state.db` is there.
    Done {
        directory: &'a dyn Display,
        /// The registry's generation.
        generation: &'a dyn Display,
    },
}

impl RestoreStep<'_> {
    pub const COUNT: u32 = 6;

    /// The line that the screen shows when it is done.
    #[must_use]
    pub fn line(&self) -> String {
        match self {
            Self::Backup {
                made,
                authority,
                node,
            } => format!("the backup of {made} of {authority} is whole and signed by {node}"),
            Self::NothingInTheWay { directory } => format!("nothing is in the way in {directory}"),
            Self::Token { label, serial } => format!(
                "token {label}, serial {serial}, knows no later manifest and holds the node key"
            ),
            Self::SealKey { key } => format!("seal key {key} opens the HSM's half of the lock"),
            Self::LogGoesOn { entries } => format!(
                "the audit log has {entries} good entries and goes on; `restored` is in it, signed"
            ),
            Self::LogBegins { entries } => format!(
                "a new audit log is begun; its first entry, `restored`, names the last checkpoint known of the lost one: \
                 {entries} entries"
            ),
            Self::Done {
                directory,
                generation,
            } => format!("the D-TA stands in {directory} at generation {generation}, sealed"),
        }
    }
}

impl<'a> RestoreStep<'a> {
    /// Every step where the log survives, in order, with blanks for what only the restore will know.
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
