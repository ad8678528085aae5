//! Brings a backup folder's copy of the audit log up to date.

use std::fs;
use std::path::Path;

use audit::VerifierKey;
use auditor::{MirrorExtension, MirrorOutcome};
use base::Result;
use base::error::{ErrorContext, conflict, failed};
use base::files::{self, low_level};
use base::time::unix_seconds;
use cli_support::instance_files::create_error;
use cli_support::terminal_io::print_wrapped;
use cli_support::{Instance, InstanceKind};
use operator_protocol::log_names::{AUDIT_DIR, verifier_key};
use quorum::ManifestChain;
use server_support::backup_stamps::{BackupStampFile, OVERDUE_AGE};

use super::backup_set::file_timestamp;
use super::for_copiers::grant_copiers_read;
use super::{BackupScope, BackupSet, LOG_DIR, OLD_LOGS_DIR, VKEY_FILE, log_copy_path};

const NOT_BACKED_UP: &str = "the state is backed up, but the audit log is not";

/// Adds only the new entries, and returns the name of the full backup that has copied the log. `None` means that nothing
/// was changed, and that the log must be copied anew.
pub(super) fn extend(instance: &Instance, log: &Path, key: &VerifierKey) -> Result<Option<String>> {
    let folder = instance.backup_folder(InstanceKind::Dta);
    let Some(base) = recent_full_backup(&folder) else {
        return Ok(None);
    };

    let copy = folder.join(LOG_DIR);
    let draft = copy.with_extension("new");
    remove(&draft)?;
    let Some(extension) = MirrorExtension::prepare(log, key, &copy, &draft) else {
        return Ok(None);
    };

    grant_copiers_read(instance, &draft, BackupScope::Full);
    extension
        .commit()
        .map_err(create_error(&copy))
        .context(NOT_BACKED_UP)?;
    Ok(Some(base))
}

/// Each change renews the stamp, and so hides a nightly job that has stopped. A change then does that job's work.
fn recent_full_backup(folder: &Path) -> Option<String> {
    let stamp = BackupStampFile::LastBackup.read(folder)?;
    let time = BackupSet::from_file(Path::new(stamp.full_backup()))?.time()?;
    (time.abs_diff(unix_seconds()) < OVERDUE_AGE.as_secs()).then(|| stamp.full_backup().to_owned())
}

/// Copies the log anew. The copy of another log is never overwritten: it goes to `old-logs` with its archive.
pub(super) fn replace(
    log: &Path,
    key: &VerifierKey,
    chain: &ManifestChain,
    folder: &Path,
) -> Result {
    let copy = folder.join(LOG_DIR);
    let earlier = log_copy_path(folder);
    let [draft, displaced] = ["new", "old"].map(|ending| copy.with_extension(ending));
    let rename = |from: &Path, to: &Path| match from.exists() && from != to {
        true => fs::rename(from, to)
            .and_then(|()| low_level::sync_parent(to))
            .map_err(create_error(to)),
        false => Ok(()),
    };

    // Clean up after an interrupted run.
    rename(&earlier, &copy)?;
    remove(&displaced)?;
    remove(&draft)?;

    // The HSM that signed the earlier copy may have been replaced since.
    let former_nodes = chain
        .manifests()
        .iter()
        .flat_map(|signed| &signed.manifest.node_keys)
        .map(|node| verifier_key(chain.authority_id(), node));
    let earlier_key = key.clone().or(former_nodes).map_err(failed)?;

    let mirrored = auditor::mirror(log, key, &copy, &earlier_key, &draft).map_err(|error| {
        let _ = remove(&draft);
        let remedy = error.remedy();
        conflict(NOT_BACKED_UP).because(error).with_remedy(remedy)
    })?;

    // The earlier copy may be the only evidence of a log that was lost or rewritten.
    if mirrored == MirrorOutcome::Diverged {
        let old = folder
            .join(OLD_LOGS_DIR)
            .join(format!("until-{}", file_timestamp(unix_seconds())));
        files::create_directories(&old)?;
        for name in [AUDIT_DIR, VKEY_FILE, LOG_DIR] {
            rename(&folder.join(name), &old.join(name))?;
        }

        let note = format!(
            "the audit log is not a continuation of the previously backed-up log, which is kept in {}.",
            old.display()
        );
        print_wrapped("note: ", &note);
    }

    // A rename cannot replace a directory that has files. In this order, a kill leaves a whole copy
    // under one of the names.
    rename(&copy, &displaced)?;
    rename(&draft, &copy)?;
    remove(&displaced)
}

fn remove(directory: &Path) -> Result {
    match directory.exists() {
        true => fs::remove_dir_all(directory).map_err(create_error(directory)),
        false => Ok(()),
    }
}
