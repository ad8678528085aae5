//! Checks that the registry on disk continues from the one that the audit log records.
//!
//! Generation numbers are not enough, because they repeat after a restore from an older backup. So each change logs the
//! registry's root, a MAC over all of it, before and after.
//!
//! A crash can lose the log entry of a committed change. Such a change is recognised by its unlock session, which
//! `state.db` stores beside the root under a separate MAC. A session has one process and one sequence of changes. So a
//! later generation from that session must continue from the last logged one.

use rusqlite::{Connection, OptionalExtension, params};

use crate::error::StateError;
use crate::registry_mac::{RegistryMacKey, StoredRegistry};
use crate::registry_tables::read_root;
use crate::state_dir::StateDir;

/// The id of an unlock session.
pub type UnlockSessionId = [u8; 16];

/// The registry's root before and after a change, for the change's audit entry.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct RegistryRootChange {
    pub before: [u8; 32],
    pub after: [u8; 32],
}

/// What the audit log records about the registry.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct LoggedRegistryPosition {
    /// The generation after the last change whose entries are all covered by a checkpoint.
    pub generation: Option<u64>,
    /// The registry's root at that generation. `None` if the entry comes from an older version that logged no roots.
    pub root: Option<[u8; 32]>,
    /// The session of the last unlock.
    pub session: Option<UnlockSessionId>,
    /// The highest generation in any entry, whether or not a checkpoint covers it.
    pub latest: Option<u64>,
}

/// How the registry on disk compares with the audit log.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum GenerationCheck {
    /// Both record the same changes.
    Same,
    /// The process committed changes, but exited before a checkpoint covered their entries. The caller logs them.
    Unlogged {
        /// The generation after the last of them.
        generation: u64,
    },
}

/// The registry that the audit log vouches for, as the disk described it at start-up. No MAC has been checked yet.
#[derive(Debug)]
pub(crate) struct RegistryPosition {
    generation: u64,
    root: [u8; 32],
    /// The unlock session that made this root, and the MAC that says so.
    session: Option<(UnlockSessionId, [u8; 32])>,
}

impl StateDir {
    /// Attributes all later changes to this unlock session.
    pub fn set_unlock_session(&mut self, session: UnlockSessionId) {
        self.session = Some(session);
    }

    /// The registry's root. Until the first unlock it comes from the disk, and is unauthenticated.
    pub fn root(&self) -> Result<[u8; 32], StateError> {
        Ok(self.cache.generation_and_root(&self.db)?.1)
    }

    /// Compares the registry on disk with the audit log's record of it. From now on an unlock accepts only this
    /// registry, because the file may be replaced while the authority waits for its holders.
    ///
    /// # Errors
    /// [`StateError::OlderThanLog`] when an older copy of the database was put back. [`StateError::OtherThanLog`] when
    /// it is not older but has diverged from the log. [`StateError::LogIsBehind`] when a log without roots lacks more
    /// than one change.
    pub fn check_generation(
        &mut self,
        logged: &LoggedRegistryPosition,
    ) -> Result<GenerationCheck, StateError> {
        let (generation, root) = read_root(&self.db)?;
        let position = RegistryPosition {
            generation,
            root,
            session: read_session(&self.db)?,
        };

        let check = position.compare_with_log(logged)?;
        self.cache.require(position);
        Ok(check)
    }
}

impl RegistryPosition {
    fn compare_with_log(
        &self,
        logged: &LoggedRegistryPosition,
    ) -> Result<GenerationCheck, StateError> {
        let disk = self.generation;
        let latest = logged.latest.unwrap_or(0);
        if disk < latest {
            return Err(StateError::OlderThanLog { disk, log: latest });
        }

        let log = logged.generation.unwrap_or(0);
        let Some(known) = logged.root else {
            return match disk - latest {
                0 if disk == log => Ok(GenerationCheck::Same),
                0 | 1 => Ok(GenerationCheck::Unlogged { generation: disk }),
                _ => Err(StateError::LogIsBehind { disk, log: latest }),
            };
        };

        if self.root == known {
            return Ok(GenerationCheck::Same);
        }

        // The roots differ. Only a later generation from the last logged unlock session continues the log.
        let made_in = self.session.map(|(session, _)| session);
        match disk > log && made_in.is_some() && made_in == logged.session {
            true => Ok(GenerationCheck::Unlogged { generation: disk }),
            false => Err(StateError::OtherThanLog { disk, log }),
        }
    }

    /// Checks that `stored`, whose MACs are valid, is the registry that was compared with the log.
    pub(crate) fn ensure_matches(
        &self,
        stored: &StoredRegistry,
        macs: &RegistryMacKey,
    ) -> Result<(), StateError> {
        let disk = stored.generation;
        let log = self.generation;
        if disk < log {
            return Err(StateError::OlderThanLog { disk, log });
        }
        if disk != log || stored.root != self.root {
            return Err(StateError::OtherThanLog { disk, log });
        }

        // A forged session may have passed the comparison, and been replaced with a genuine one since.
        check_session_mac(self.session, &stored.root, macs)
    }
}

/// Records the session in which the registry got this root.
pub(crate) fn write_session(
    db: &Connection,
    macs: &RegistryMacKey,
    session: Option<UnlockSessionId>,
    root: &[u8; 32],
) -> Result<(), StateError> {
    let written = match session {
        Some(session) => db.execute(
            "INSERT OR REPLACE INTO registry_session (id, session, mac) VALUES (1, ?1, ?2)",
            params![session, macs.session_mac(&session, root)],
        ),
        None => db.execute("DELETE FROM registry_session", []),
    };

    written
        .map(drop)
        .map_err(|e| StateError::database("writing the registry", e))
}

/// Checks that the registry got its root in the session recorded on disk.
pub(crate) fn check_session(db: &Connection, macs: &RegistryMacKey) -> Result<(), StateError> {
    check_session_mac(read_session(db)?, &read_root(db)?.1, macs)
}

fn check_session_mac(
    session: Option<(UnlockSessionId, [u8; 32])>,
    root: &[u8; 32],
    macs: &RegistryMacKey,
) -> Result<(), StateError> {
    let Some((session, mac)) = session else {
        return Ok(());
    };

    match macs.is_valid_session_mac(&session, root, &mac) {
        true => Ok(()),
        false => Err(StateError::TamperedTable {
            table: "registry_session",
            detail: "the registry's last change was not made in the recorded session".to_owned(),
        }),
    }
}

fn read_session(db: &Connection) -> Result<Option<(UnlockSessionId, [u8; 32])>, StateError> {
    let sql = "SELECT session, mac FROM registry_session WHERE id = 1";
    db.query_row(sql, [], |row| Ok((row.get(0)?, row.get(1)?)))
        .optional()
        .map_err(|e| StateError::database("reading the registry", e))
}

#[cfg(test)]
mod tests;
