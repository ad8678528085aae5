//! What is left of a D-TA's audit log, and whether it can go on.

use std::ops::ControlFlow;
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};

use audit::files::anchor_path;
use audit::{AuditEvent, Checkpoint, LogEntry};
use auditor::{EntryFilter, LogVerifyError, LogVerifyOptions, anchored_checkpoint};
use base::Result;
use base::error::{ErrorContext, conflict, refused};
use base::time::unix_seconds;
use ceremony::restore::{backup_checkpoint, changes_after, ensure_entries_since};
use cli_support::instance_files::entries;
use cli_support::{InstanceKind, ServerRole};
use operator_protocol::log_names::AUDIT_DIR;
use server_support::backup_stamps::BackupStampFile;

use super::dta::DtaRestore;
use super::is_same_path;
use super::state_swap::{STATE_FILE, rename};
use crate::backup::{LOG_DIRS, real_path};
use crate::facts;

/// What a log begins with.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum RestoredLogStart {
    /// The log is older than this restore, and goes on.
    Continued,
    Restore,
    Recovery,
}

impl DtaRestore<'_> {
    /// The complete log, if it has survived.
    pub(super) fn surviving_log(&self) -> Result<Option<PathBuf>> {
        if self.flags.audit.is_some() || self.flags.log_is_lost {
            return self.named_log();
        }

        let own = self.staging.state_dir.join(AUDIT_DIR);
        if !entries(&own)?.is_empty() {
            return self.ensure_complete_log(own).map(Some);
        }

        // The folder's copy counts only if the anchor shows that nothing was signed after it. Otherwise the D-TA would
        // sign other entries in the place of lost ones.
        let copy = self
            .anchor_checkpoint()
            .and_then(|last| self.verify_log_copy(Some(&last)).ok()?);
        Ok(copy.map(|(log, _)| log))
    }

    /// The log of `--audit`.
    pub(super) fn named_log(&self) -> Result<Option<PathBuf>> {
        let Some(log) = self.flags.audit.clone() else {
            return Ok(None);
        };

        // A recovery begins a new log, and takes the old one only as evidence.
        let real = real_path(&log);
        let folder = real.with_file_name("");
        let is_in_a_folder = LOG_DIRS.iter().any(|name| real.ends_with(name))
            && facts::exists(&BackupStampFile::LastBackup.path(&folder))?;

        // Without an anchor, nothing shows that the folder's copy is complete. Continuing it could sign other entries
        // in the place of lost ones, which customers would see as a fork.
        if is_in_a_folder && !self.flags.new_hsm && self.anchor_checkpoint().is_none() {
            let what = format!(
                "{} ends at the time of the backup, and customers may have seen later entries",
                log.display()
            );
            return Err(refused(what).remedy_is(
                "specify the `audit` directory of the old state, or omit --audit to begin a new log",
            ));
        }

        self.ensure_complete_log(log).map(Some)
    }

    fn ensure_complete_log(&self, log: PathBuf) -> Result<PathBuf> {
        self.verify_log(&log, self.anchor_checkpoint().as_ref(), Vec::new()).map_err(|error| {
            error.remedy_is(
                "if the D-TA now runs on another machine, do not restore it here. Otherwise name the newest copy \
                 of the log with --audit, or discard the log with --log-is-lost",
            )
        })?;
        Ok(log)
    }

    pub(super) fn ensure_no_later_changes(&self, log: &Path) -> Result {
        let mut latest = None;
        let mut first = None;
        auditor::show(log, &EntryFilter::default(), |entry| {
            first.get_or_insert(entry.index);
            latest = entry.generation().or(latest);
            ControlFlow::Continue(())
        })?;

        let since = backup_checkpoint(&self.backup)?.head().size;
        if !self.flags.new_hsm {
            ensure_entries_since(since, first.unwrap_or_default())?;
        }

        // An earlier restore may have gone back to this very generation.
        if latest <= Some(self.backup.generation()) || self.flags.accept_older {
            return Ok(());
        }

        let later = changes_after(log, self.backup.generation(), since, self.history.as_ref())?;
        if self.history.is_some() && later.is_empty() {
            return Ok(());
        }
        let what = format!(
            "the audit log shows that these later changes would be lost:\n  {}",
            later.join("\n  ")
        );
        Err(conflict(what).remedy_is("use a later backup, or accept the loss with `--accept-older` and make the changes again"))
    }

    /// Verifies the folder's log against the backup, and against a later checkpoint. Returns that log and its number of
    /// entries, or `None` if this kind of backup has no log.
    pub(super) fn verify_log_copy(
        &self,
        later: Option<&Checkpoint>,
    ) -> Result<Option<(PathBuf, u64)>> {
        let source = &self.restore.source;
        let Some(folder) = source
            .folder
            .as_ref()
            .filter(|_| source.configuration.is_some())
        else {
            return Ok(None);
        };

        let verify = |log: &Path, shards| self.verify_log(log, later, shards);
        let found = source.find_log(folder, self.restore.args.check, verify);
        found.map(Some).map_err(|error| {
            refused("the folder's copy of the audit log does not verify")
                .because(error)
                .remedy_is("copy the folder again, or restore without that log, which all its backups share")
        })
    }

    /// The folder's log. The review has warned if that does not verify.
    pub(super) fn usable_log_copy(&self) -> Option<PathBuf> {
        Some(self.verify_log_copy(None).ok()??.0)
    }

    /// Verifies a log against the backup's checkpoint and `later`. Returns its number of entries.
    fn verify_log(
        &self,
        log: &Path,
        later: Option<&Checkpoint>,
        shards: Vec<PathBuf>,
    ) -> Result<u64> {
        let mut known = vec![(
            self.restore.source.state.clone(),
            backup_checkpoint(&self.backup)?,
        )];
        known.extend(later.map(|later| (self.anchor_file(), later.clone())));
        let options = LogVerifyOptions {
            known,
            shards,
            ..LogVerifyOptions::default()
        };

        let report = auditor::verify(log, &self.key, options)
            .context(format!("cannot use the log in {}", log.display()))?;
        Ok(report.size)
    }

    pub(super) fn anchor_file(&self) -> PathBuf {
        anchor_path(&self.anchor, self.key.origin())
    }

    /// Renames the ended log's last checkpoint. It is evidence, but the authority would refuse the new log because of
    /// it.
    pub(super) fn move_anchor_aside(&self) -> Result {
        let anchor = self.anchor_file();
        if !facts::exists(&anchor)? {
            return Ok(());
        }
        let kept = anchor.with_added_extension(format!("until-{}", unix_seconds()));
        self.instance
            .run_as_user(InstanceKind::Dta.user(), || rename(&anchor, &kept))
    }

    /// A restore for practice, below another root, must leave the checkpoint of the live D-TA alone, even of a stopped one.
    pub(super) fn ensure_own_anchor(&self) -> Result {
        let original = |key| {
            self.restore
                .configuration
                .setting(ServerRole::Authority, key)
                .map(PathBuf::from)
        };
        if original("anchor_dir").is_none_or(|anchor| !is_same_path(&anchor, &self.anchor)) {
            return Ok(());
        }

        let runs = original("operator_socket").is_some_and(|socket| {
            socket != self.instance.operator_socket() && UnixStream::connect(socket).is_ok()
        });
        // A directory that this user cannot read may well hold a state.
        let has_state = original("state_dir")
            .is_some_and(|directory| facts::exists(&directory.join(STATE_FILE)).unwrap_or(true));
        let verb = if runs {
            "runs"
        } else if has_state && self.restore.is_below_another_root {
            "has its state"
        } else {
            return Ok(());
        };

        let what = format!(
            "this D-TA still {verb} on this machine, and uses {}",
            self.anchor.display()
        );
        Err(conflict(what)
            .remedy_is("pass --anchor-dir with an empty directory, or with a copy of the directory that is in use"))
    }

    /// The last checkpoint, if the disk of `anchor_dir` has survived.
    pub(super) fn anchor_checkpoint(&self) -> Option<Checkpoint> {
        anchored_checkpoint(&self.anchor, &self.key).ok()?
    }

    /// How the log of the new state begins.
    pub(super) fn log_start(&self) -> Result<RestoredLogStart> {
        // If the timer has added a backup since the restore began, the first entry names the earlier one.
        let begun = self.restore.intent().map(|it| it.backup);
        let begun = (self.restore.source.state).with_file_name(begun.unwrap_or_default());
        let own = ceremony::cli::backup::read_backup(&begun)
            .map_or(self.backup.sha256(), |it| it.sha256());

        let mut log_start = RestoredLogStart::Continued;
        read_log(&self.staging.new_log()?, |entry| {
            match entry.event() {
                Ok(AuditEvent::Restored { backup, .. }) if backup.0 == own => {
                    log_start = RestoredLogStart::Restore;
                }
                Ok(AuditEvent::CeremonyRecover { backup, .. }) if backup.0 == own => {
                    log_start = RestoredLogStart::Recovery;
                }
                _ => {}
            }
            ControlFlow::Break(())
        })?;
        Ok(log_start)
    }
}

/// Visits a log's entries as far as they exist and are intact. The authority's start says what is wrong with the rest.
pub(super) fn read_log(log: &Path, visit: impl FnMut(&LogEntry<'_>) -> ControlFlow<()>) -> Result {
    match auditor::show(log, &EntryFilter::default(), visit) {
        Err(LogVerifyError::Io { path, source }) => {
            facts::if_present::<()>(&path, Err(source)).map(drop)
        }
        _ => Ok(()),
    }
}
