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

use super::{LoginDatabase, LoginStore};
use crate::Result;
use crate::ids::{DeviceId, UserId};

pub(super) const FILE: &str = "login.refunds";
const MAX_PENDING_REFUNDS: usize = 10_000;

/// Names one counting of an attempt. The same answer, counted by another verifier, has another receipt.
#[derive(Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct PinAttemptRefund {
    pub(crate) user: UserId,
    pub(crate) device: DeviceId,
    pub(crate) receipt: Hash,
    /// The attempt came without a proof of `x`, so it was counted against its user too.
    pub(crate) is_unproven: bool,
}

/// Queues its refund when it is dropped, unless it was disarmed. So no early return or cancelled request can forget
/// one.
pub(crate) struct RefundGuard {
    pub(crate) refund: PinAttemptRefund,
    queue: Option<Arc<RefundQueue>>,
}

#[derive(Default)]
pub(super) struct RefundQueue {
    file: Option<PathBuf>,
    pending: Mutex<Vec<PinAttemptRefund>>,
}

impl RefundQueue {
    /// Loads the refunds that the last run has left in the state directory.
    pub(super) fn load(directory: &Path) -> Self {
        let file = directory.join(FILE);
        let text = fs::read_to_string(&file).unwrap_or_default();
        // A full disk may have cut a line short.
        let pending = text
            .lines()
            .flat_map(serde_json::from_str)
            .take(MAX_PENDING_REFUNDS);
        Self {
            pending: Mutex::new(pending.collect()),
            file: Some(file),
        }
    }

    fn push(&self, refund: PinAttemptRefund) {
        let mut pending = lock(&self.pending);
        if pending.len() == MAX_PENDING_REFUNDS {
            return;
        }
        pending.push(refund);

        if let Some(path) = &self.file {
            let line = format!("\n{}", serde_json::json!(refund));
            let file = File::options()
                .append(true)
                .create(true)
                .mode(0o600)
                .open(path);
            #[expect(
                clippy::let_underscore_must_use,
                reason = "the refund is still made, unless the verifier stops first; then an attempt stays counted, which is safe"
            )]
            let _ = file.and_then(|mut file| file.write_all(line.as_bytes()));
        }
    }
}

impl RefundGuard {
    pub(crate) fn disarm(&mut self) {
        self.queue = None;
    }
}

impl Drop for RefundGuard {
    fn drop(&mut self) {
        if let Some(refunds) = &self.queue {
            refunds.push(self.refund);
        }
    }
}

impl LoginDatabase {
    /// Whether [`crate::LoginContext::apply_pending_refunds`] has work.
    pub fn has_pending_refunds(&self) -> bool {
        !lock(&self.refunds.pending).is_empty()
    }
}

impl LoginStore<'_> {
    pub(crate) fn refund_guard(&self, refund: PinAttemptRefund) -> RefundGuard {
        RefundGuard {
            refund,
            queue: Some(Arc::clone(&self.database.refunds)),
        }
    }

    /// Hands each pending refund to `apply`, up to the first failure. After a restart, one may come again.
    pub(crate) fn each_refund(
        &self,
        apply: impl Fn(&PinAttemptRefund) -> Result<()>,
    ) -> Result<()> {
        let RefundQueue { file, pending } = &*self.database.refunds;
        let due = lock(pending).clone();
        for refund in due {
            apply(&refund)?;

            let mut pending = lock(pending);
            pending.retain(|other| *other != refund);
            if let Some(path) = file.as_ref().filter(|_| pending.is_empty()) {
                #[expect(
                    clippy::let_underscore_must_use,
                    reason = "a refund that comes again finds no receipt, and does nothing"
                )]
                let _ = fs::remove_file(path);
            }
        }
        Ok(())
    }
}
