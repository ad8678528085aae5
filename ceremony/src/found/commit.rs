//! The last steps: the audit log with its first entry, the anchor on the token, and then, in one transaction, `state.db`.

use std::path::{Path, PathBuf};

use audit::{Event, Log, OpenError, Options, VerifierKey};
use base::{Hash, Hex};
use control::logbook::{AUDIT_DIR, audit_set, participant};
use hsm::{HsmClient, HsmError};
use quorum::{ManifestChain, Name};
use state::{AnchorObject, StateDir, StateError};

use super::error::InitError;
use super::leftovers::Leftovers;

/// The files that a half-created state directory may contain. Cleanup removes them in reverse order: once `state.db` is
/// gone, the rest is not a D-TA.
pub(crate) const STATE_FILES: [&str; 7] = [
    "state.lock",
    "state.db.new-journal",
    "state.db.new",
    "state.db-journal",
    "state.db-shm",
    "state.db-wal",
    "state.db",
];

/// The inputs, apart from the state itself, for writing a D-TA to disk.
pub(crate) struct Commit<'a> {
    pub(crate) hsm: &'a HsmClient,
    pub(crate) state_dir: &'a Path,
    pub(crate) chain: &'a ManifestChain,
    pub(crate) node: &'a Name,
    pub(crate) verifier: &'a VerifierKey,
    pub(crate) first_entry: Event,
}

impl Commit<'_> {
    /// Runs every step and creates the state last. Records what it creates in `leftovers`, for cleanup after an error.
    pub(crate) fn perform(
        self,
        leftovers: &mut Leftovers,
        make_state: impl FnOnce(&Path) -> Result<StateDir, StateError>,
    ) -> Result<(), InitError> {
        self.begin_log(leftovers)?;
        self.anchor(leftovers)?;
        match make_state(self.state_dir) {
            Ok(_) => Ok(()),
            // The existing files are not ours, so do not clean them up.
            Err(error @ (StateError::Exists { .. } | StateError::InUse { .. })) => {
                Err(error.into())
            }
            Err(error) => {
                STATE_FILES
                    .iter()
                    .for_each(|name| leftovers.file(&self.state_dir.join(name)));
                Err(error.into())
            }
        }
    }

    fn begin_log(&self, leftovers: &mut Leftovers) -> Result<(), InitError> {
        let directory: PathBuf = self.state_dir.join(AUDIT_DIR);
        let sign = |bytes: &[u8]| -> Result<Vec<u8>, HsmError> {
            self.hsm.sign(self.node.as_str(), bytes)
        };
        let log = match Log::create(&directory, self.verifier, Options::default(), sign) {
            Err(error @ OpenError::Exists { .. }) => return Err(error.into()),
            other => {
                leftovers.tree(&directory);
                other?
            }
        };
        log.append_blocking(self.first_entry.clone())?;
        log.checkpoint(sign)?;
        Ok(())
    }

    fn anchor(&self, leftovers: &mut Leftovers) -> Result<(), InitError> {
        let label = AnchorObject::label(&self.chain.authority_id());
        leftovers.anchor(&label, self.chain);
        self.hsm
            .put_data_if_kept(&label, &AnchorObject::of(self.chain).encode())?;
        Ok(())
    }
}

/// The first audit entry of a newly founded D-TA.
pub(super) fn init_entry(chain: &ManifestChain, transcript: Hex<32>) -> Event {
    let set = &chain.current().unlock;
    Event::CeremonyInit {
        authority: Hash::from(*chain.authority_id().as_bytes()),
        name: chain.current().authority.to_string(),
        set: audit_set(set),
        holders: set.roster().iter().map(participant).collect(),
        transcript: Some(Hex(*transcript.as_bytes())),
    }
}
