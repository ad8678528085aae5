//! The PIN attempts that this verifier has to refund, because it could not finish their logins.
//!
//! The database may be unreachable just then, so the refunds wait in memory, and in a file for the next start. The file
//! is written without a sync: a power cut leaves the attempt counted, as it does with a login in progress.

use std::fs::{self, File};
use std::io::Write;
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};

use base::Hash;
use base::sync::lock;
use serde::{Deserialize, Serialize};

use super::{Database, Store};
use crate::Result;
use crate::ids::{DeviceId, UserId};

const FILE: &str = "login.refunds";
const MOST_OWED: usize = 10_000;

/// Names one counting of an attempt. The same answer, counted by another verifier, has another receipt.
#[derive(Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Refund {
    pub(crate) user: UserId,
    pub(crate) device: DeviceId,
    pub(crate) receipt: Hash,
    /// The attempt came without a proof of `x`, so it was counted against its user too.
    pub(crate) is_unproven: bool,
}

/// Queues its refund when it is dropped, unless it was disarmed. So no early return or cancelled request can forget
/// one.
pub(crate) struct Pledge {
    pub(crate) refund: Refund,
    to: Option<Arc<Refunds>>,
}

#[derive(Default)]
pub(super) struct Refunds {
    file: Option<PathBuf>,
    owed: Mutex<Vec<Refund>>,
}

impl Refunds {
    /// Loads the refunds that the last run has left in the state directory.
    pub(super) fn kept_in(directory: &Path) -> Self {
        let file = directory.join(FILE);
        let text = fs::read_to_string(&file).unwrap_or_default();
        // A full disk may have cut a line short.
        let owed = text.lines().flat_map(serde_json::from_str).take(MOST_OWED);
        Self {
            owed: Mutex::new(owed.collect()),
            file: Some(file),
        }
    }

    fn owe(&self, refund: Refund) {
        let mut owed = lock(&self.owed);
        if owed.len() == MOST_OWED {
            return;
        }
        owed.push(refund);

        if let Some(path) = &self.file {
            let line = format!("\n{}", serde_json::json!(refund));
            let file = File::options()
                .append(true)
                .create(true)
                .mode(0o600)
                .open(path);
            // If this fails, the refund is still made unless the verifier stops first.
            let _ = file.and_then(|mut file| file.write_all(line.as_bytes()));
        }
    }
}

impl Pledge {
    pub(crate) fn release(&mut self) {
        self.to = None;
    }
}

impl Drop for Pledge {
    fn drop(&mut self) {
        if let Some(refunds) = &self.to {
            refunds.owe(self.refund);
        }
    }
}

impl Database {
    /// Whether [`crate::Login::make_refunds`] has work.
    pub fn owes_refunds(&self) -> bool {
        !lock(&self.refunds.owed).is_empty()
    }
}

impl Store<'_> {
    pub(crate) fn pledge(&self, refund: Refund) -> Pledge {
        Pledge {
            refund,
            to: Some(Arc::clone(&self.database.refunds)),
        }
    }

    /// Hands each pending refund to `apply`, up to the first failure. After a restart, one may come again.
    pub(crate) fn each_refund(&self, make: impl Fn(&Refund) -> Result<()>) -> Result<()> {
        let Refunds { file, owed } = &*self.database.refunds;
        let due = lock(owed).clone();
        for refund in due {
            make(&refund)?;

            let mut owed = lock(owed);
            owed.retain(|other| *other != refund);
            if let Some(path) = file.as_ref().filter(|_| owed.is_empty()) {
                let _ = fs::remove_file(path);
            }
        }
        Ok(())
    }
}
