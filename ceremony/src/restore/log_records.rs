//! What a D-TA's audit log records, and its backup does not.

use std::ops::Range;
use std::path::{Path, PathBuf};

use audit::{AuditEvent, EventName, LoggedQuorum, PowerTracker, RetiredSealKeys, VerifierKey};
use auditor::{LogVerifyOptions, SignedEntries};
use base::Result;
use base::error::ErrorContext;
use operator_protocol::log_names::audit_set;
use quorum::Manifest;
use state::backup::StateBackup;

use super::{NOT_VERIFIED, backup_checkpoint};

/// What a restore takes over from the log, or from a copy of it.
#[derive(Debug, Default)]
pub struct LogRecords {
    /// The seal keys that no longer exist. Otherwise the D-TA would call for their destruction again, on HSMs that may
    /// be long gone.
    pub(super) seal_keys: RetiredSealKeys,
    /// The approvers of the plan that dealt the restored unlock set. `None` if the log does not record them.
    pub approvers: Option<LoggedQuorum>,
    /// Whether the log records that the backup was created.
    pub(super) has_backup: bool,
}

impl LogRecords {
    /// Verifies `log` against the backup's checkpoint, and reads it for a restore under `manifest`.
    pub fn read(
        log: &Path,
        backup: &StateBackup,
        manifest: &Manifest,
        key: &VerifierKey,
    ) -> Result<Self> {
        let options = LogVerifyOptions {
            known: vec![(
                PathBuf::from("the backup's checkpoint"),
                backup_checkpoint(backup)?,
            )],
            ..LogVerifyOptions::default()
        };
        let report = auditor::verify(log, key, options).context(NOT_VERIFIED)?;
        Self::read_verified(log, backup, manifest, key, &report.found_unsigned)
    }

    /// Reads a log that has been verified, except the entries that an authority has found `unsigned`.
    pub(super) fn read_verified(
        log: &Path,
        backup: &StateBackup,
        manifest: &Manifest,
        key: &VerifierKey,
        unsigned: &[Range<u64>],
    ) -> Result<Self> {
        let sha256 = backup.sha256();
        let restored_set = Some(audit_set(&manifest.unlock).set);
        let mut records = Self::default();
        let mut powers = PowerTracker::default();

        let mut entries = SignedEntries::open(log, key, &[]).context(NOT_VERIFIED)?;
        while let Some(entry) = entries.next_entry().context(NOT_VERIFIED)? {
            // Write access to the disk must not cancel a destruction, or dismiss the approvers.
            if (entry.is_one_of(&RetiredSealKeys::EVENTS)
                || entry.is_one_of(&PowerTracker::EVENTS)
                || entry.event == Some(EventName::BackupMade))
                && !unsigned.iter().any(|range| range.contains(&entry.index))
                && let Ok(event) = entry.event()
            {
                records.has_backup |=
                    matches!(&event, AuditEvent::BackupMade { backup, .. } if backup.0 == sha256);
                records.seal_keys.record_event(&event);
                powers.record_event(&event);

                // The log may go on to a reshare that the restore undoes.
                let now = powers.current();
                if now.holders.as_ref().and_then(|holders| holders.set) == restored_set {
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
