//! What a D-TA's audit log records, and its backup does not.

use std::ops::Range;
use std::path::{Path, PathBuf};

use audit::{LoggedQuorum, PowerTracker, RetiredSealKeys, VerifierKey};
use auditor::{LogVerifyOptions, SignedEntries};
use base::Result;
use base::error::ErrorContext;
use operator_protocol::log_names::audit_set;
use state::backup::StateBackup;

use super::{NOT_VERIFIED, backup_checkpoint};

/// What a restore takes over from the log, or from a copy of it.
#[derive(Debug, Default)]
pub struct LogRecords {
    /// The seal keys that no longer exist. Otherwise the D-TA would call for their destruction again, on HSMs that may
    /// be long gone.
    pub(super) seal_keys: RetiredSealKeys,
    /// The approvers of the plan that dealt the backup's unlock set. `None` if the log does not record them.
    pub approvers: Option<LoggedQuorum>,
}

impl LogRecords {
    /// Verifies `log` against the backup's checkpoint, and reads it.
    pub fn read(log: &Path, backup: &StateBackup, key: &VerifierKey) -> Result<Self> {
        let options = LogVerifyOptions {
            known: vec![(
                PathBuf::from("the backup's checkpoint"),
                backup_checkpoint(backup)?,
            )],
            ..LogVerifyOptions::default()
        };
        let report = auditor::verify(log, key, options).context(NOT_VERIFIED)?;
        Self::read_verified(log, backup, key, &report.found_unsigned)
    }

    /// Reads a log that has been verified, except the entries that an authority has found `unsigned`.
    pub(super) fn read_verified(
        log: &Path,
        backup: &StateBackup,
        key: &VerifierKey,
        unsigned: &[Range<u64>],
    ) -> Result<Self> {
        let manifest = backup.chain().current();
        let backups_set = Some(audit_set(&manifest.unlock).set);
        let mut records = Self::default();
        let mut powers = PowerTracker::default();

        let mut entries = SignedEntries::open(log, key, &[]).context(NOT_VERIFIED)?;
        while let Some(entry) = entries.next_entry().context(NOT_VERIFIED)? {
            // Write access to the disk must not cancel a destruction, or dismiss the approvers.
            if (entry.is_one_of(&RetiredSealKeys::EVENTS) || entry.is_one_of(&PowerTracker::EVENTS))
                && !unsigned.iter().any(|range| range.contains(&entry.index))
                && let Ok(event) = entry.event()
            {
                records.seal_keys.record_event(&event);
                powers.record_event(&event);

                // The log may go on to a reshare that the restore undoes.
                let now = powers.current();
                if now.holders.as_ref().and_then(|holders| holders.set) == backups_set {
                    records.approvers = now.approvers.clone().or(records.approvers.take());
                }
            }
        }

        // The restore may undo the removal of an HSM.
        for key in &manifest.hsm_keys {
            records
                .seal_keys
                .forget(key.hsm.as_str(), key.key_label.as_str());
        }
        Ok(records)
    }
}
