//! A mounted disk that receives the backup folder: whether it may, the copy itself, and reading the copy back.

use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use audit::files::read_if_exists;
use base::error::{conflict, refused};
use base::files::low_level;
use base::paths::shell_quote;
use base::{Error, Result};
use ceremony::cli::backup::read_backup;
use cli_support::instance_files::{entries, may_exist};
use cli_support::{Instance, InstanceKind, OFFSITE_BACKUP_USER};
use operator_protocol::log_names::AUDIT_DIR;
use server_support::backup_stamps::{BackupStamp, BackupStampFile};

use super::copy::{copy_folder, damaged_error, hash_from_disk, read_error};
use super::mount::ensure_not_in_memory;
use super::watchdog::report_progress;
use super::{BackupSet, INSTANCE_ID_FILE, PIECES_DIR, VKEY_FILE, file_name, origin_in, real_path};
use crate::{facts, steps};

/// A directory on another machine's disk, and the instance that is copied there.
#[derive(Clone, Debug)]
pub(super) struct Destination {
    instance: Instance,
    kind: InstanceKind,
    directory: PathBuf,
}

impl Destination {
    pub(super) fn new(instance: &Instance, kind: InstanceKind, directory: &Path) -> Self {
        Self {
            instance: instance.clone(),
            kind,
            directory: directory.to_owned(),
        }
    }

    /// The instance's folder at the destination. A copy that exists under the name of a link's target is continued.
    pub(super) fn copy_path(&self) -> PathBuf {
        let usual = self.directory.join(&self.instance.name);
        let by_target = self.directory.join(file_name(&real_path(&self.folder())));
        match !may_exist(&usual) && may_exist(&BackupStampFile::LastBackup.path(&by_target)) {
            true => by_target,
            false => usual,
        }
    }

    /// Refuses a destination to which no program should copy.
    pub(super) fn check(&self) -> Result {
        let copy = self.copy_path();
        self.ensure_another_disk(&copy)?;
        self.ensure_continued(&copy)?;
        // The operator's own program may copy the folder's contents instead of the folder. A directory that
        // cannot be listed is usable, because only the copy's own folder is written.
        if BackupSet::list(&self.directory).is_ok_and(|sets| !sets.is_empty()) {
            self.ensure_continued(&self.directory)?;
        }

        ensure_not_in_memory(&copy)
    }

    /// Like [`Self::check`], before a program copies. A directory that has had a copy and is empty has lost its mount.
    pub(super) fn check_for_program(&self) -> Result {
        self.check()?;

        let has_copied = facts::exists(&BackupStampFile::LastOffsiteCopy.path(&self.folder()))?;
        if has_copied && !self.is_mount_point() && entries(&self.directory)?.is_empty() {
            let what = format!("{} is empty", self.directory.display());
            return Err(refused(what).remedy_is(format!(
                "mount its disk, and copy again. If the disk is new, let {OFFSITE_BACKUP_USER} create {}",
                self.copy_path().display()
            )));
        }
        Ok(())
    }

    /// Copies the folder, and reads it back. Returns the stamp that records the copy.
    pub(super) fn copy(&self) -> Result<Option<BackupStamp>> {
        self.access(|folder, copy| {
            // A later backup may be copied too, and is recorded by its own copy.
            let stamp = BackupStampFile::LastBackup.read(folder);
            ensure_has_backup(folder, stamp.as_ref())?;
            copy_folder(folder, copy, &report_progress)?;
            ensure_has_backup(copy, stamp.as_ref())?;
            Ok(stamp)
        })
    }

    /// Checks that the disk is mounted and the copy is this instance's, and then runs `work` as the user who copies.
    pub(super) fn access<T: Send>(
        &self,
        work: impl FnOnce(&Path, &Path) -> Result<T> + Send,
    ) -> Result<T> {
        self.instance.run_as_user(OFFSITE_BACKUP_USER, || {
            let copy = self.copy_path();
            self.ensure_another_disk(&copy)?;
            self.ensure_mounted(&copy)?;
            self.ensure_continued(&copy)?;
            ensure_not_in_memory(&copy)?;
            work(&self.folder(), &copy).map_err(|error| self.with_default_remedy(error))
        })
    }

    fn folder(&self) -> PathBuf {
        self.instance.backup_folder(self.kind)
    }

    /// Without its mount, a destination is a plain directory on this machine, and a copy would succeed there too.
    fn ensure_another_disk(&self, copy: &Path) -> Result {
        if [device(&self.folder()), device(&self.instance.root)].contains(&device(copy)) {
            let what = format!(
                "{} is on this machine's own file system",
                self.directory.display()
            );
            return Err(
                refused(what).remedy_is("mount another machine's disk there, and copy again")
            );
        }
        Ok(())
    }

    /// A missing mount may also uncover a second disk of this machine. `--copy-to` has created the copy's directory
    /// on the right disk.
    fn ensure_mounted(&self, copy: &Path) -> Result {
        if copy.try_exists().map_err(read_error(copy))? || self.is_mount_point() {
            return Ok(());
        }
        Err(
            refused(format!("{} is missing", copy.display())).remedy_is(format!(
                "mount its disk, and copy again. To begin a new copy there, run `dta backup {} --copy-to {}{}`",
                self.instance.name,
                shell_quote(&self.directory),
                self.instance.root_flag()
            )),
        )
    }

    fn is_mount_point(&self) -> bool {
        facts::is_dir(&self.directory).unwrap_or(false)
            && device(&self.directory) != device(&self.directory.join(".."))
    }

    /// Refuses a `copy` whose newest backup this machine has never had. That backup may be the last one with some key,
    /// as after a rollback or a restore from another copy, and a restore would pass it over for the later ones.
    fn ensure_continued(&self, copy: &Path) -> Result {
        let found = low_level::entries(copy)
            .map_err(|it| self.with_default_remedy(read_error(copy)(it)))?;
        let foreign_error = |contents: &str| {
            refused(format!("{} contains {contents}", copy.display())).remedy_is(
                "copy to another directory. If nothing else uses that one, as after `dta remove`, rename the \
                 off-site folder, and copy again",
            )
        };

        for theirs in BackupSet::list(copy)?.iter().rev() {
            if theirs.id()?.is_none() {
                continue;
            }
            if theirs.is_known_in(&self.folder())? {
                return Ok(());
            }

            let ours = BackupSet::list(&self.folder())?.pop();
            let ours = (ours.as_ref().and_then(owner_of))
                .or_else(|| origin_in(&self.instance.etc(VKEY_FILE)));
            return Err(match ours == owner_of(theirs) {
                true => self.later_backup_error(copy, &file_name(&theirs.state_file())),
                false => foreign_error(&format!("the backups of another {}", theirs.kind.noun())),
            });
        }

        // A first copy that was cut short has begun with one of these.
        let first = [
            INSTANCE_ID_FILE,
            PIECES_DIR,
            VKEY_FILE,
            AUDIT_DIR,
            "kept",
            "last-",
            "nightly-",
        ];
        let names = Vec::from_iter(found.iter().map(|entry| file_name(entry)));
        let has_begun = first
            .iter()
            .any(|it| names.iter().any(|name| name.starts_with(it)));
        match has_begun || names.iter().all(|name| name.starts_with('.')) {
            true => Ok(()),
            false => Err(foreign_error("files that are not this instance's backups")),
        }
    }

    /// The refusal of a `copy` that has the backup `theirs`, which this machine lacks.
    fn later_backup_error(&self, copy: &Path, theirs: &str) -> Error {
        let Self { instance, kind, .. } = self;
        let what = format!(
            "{} contains the newer backup {theirs}, which is not on this machine",
            copy.display()
        );

        let copy = shell_quote(copy);
        let restore = match kind {
            InstanceKind::Dta => format!(
                "`dta restore {copy} --backup {theirs} --replace --log-is-lost{}`",
                instance.root_flag()
            ),
            // A restore in place would keep the login's older keys.
            InstanceKind::Login => format!(
                "`dta restore {copy}` on an empty machine. If the login service's keys have not changed since, \
             you can instead run `dta restore {copy}/{theirs}{}` here, and then rename the \
             off-site folder",
                steps::instance_flags(instance)
            ),
        };

        refused(what).remedy_is(format!(
            "if this machine was rolled back to a snapshot, stop the instance and run {restore}. If only its \
             backup folder was lost, rename the off-site folder, and copy again"
        ))
    }

    fn with_default_remedy(&self, error: Error) -> Error {
        if error.remedy().is_some() {
            return error;
        }
        error.remedy_is(format!(
            "check that {} has room, and that {OFFSITE_BACKUP_USER} may write there. Then run `{}`",
            self.directory.display(),
            super::backup_command(&self.instance)
        ))
    }
}

/// The origin of a D-TA's log, or the instance id in a login service's folder.
fn owner_of(set: &BackupSet) -> Option<String> {
    match set.kind {
        InstanceKind::Dta => {
            let backup = read_backup(&set.state_file()).ok()?;
            Some(format!("dta/{}", backup.chain().authority_id()))
        }
        InstanceKind::Login => read_if_exists(&set.folder().join(INSTANCE_ID_FILE)).ok()?,
    }
}

/// Fails unless `directory` has the two files that `stamp` names. A login service without a recovery key has no stamp.
pub(super) fn ensure_has_backup(directory: &Path, stamp: Option<&BackupStamp>) -> Result {
    let set = stamp.and_then(|stamp| BackupSet::from_file(&directory.join(&stamp.backup)));
    let Some((set, stamp)) = set.zip(stamp) else {
        return match BackupSet::list(directory)?.is_empty() {
            true => Err(conflict(format!(
                "{} contains no backup",
                directory.display()
            ))),
            false => Ok(()),
        };
    };

    for (file, hash) in [set.state_file(), set.config_file()]
        .iter()
        .zip(stamp.sha256)
    {
        if !facts::exists(file)? || hash_from_disk(file, &report_progress)? != hash {
            return Err(damaged_error(file));
        }
    }
    Ok(())
}

/// The directory itself, or the one in which a copy would create it. The dot makes an automounter mount it first.
fn nearest_directory(path: &Path) -> PathBuf {
    let mut ancestors = path.ancestors().map(|ancestor| ancestor.join("."));
    ancestors
        .find(|directory| facts::is_dir(directory).unwrap_or(false))
        .unwrap_or_else(|| "/".into())
}

fn device(path: &Path) -> Option<u64> {
    Some(nearest_directory(path).metadata().ok()?.dev())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::backup::recovery_key;
    use crate::backup::testing::add_login_set;
    use crate::testing::{TestDta, TestMachine, assert_refused};

    fn replaceable(instance: &Instance, kind: InstanceKind, copy: &Path) -> Result {
        Destination::new(instance, kind, copy).ensure_continued(copy)
    }

    fn copy_of(folder: &Path, copy: PathBuf) -> PathBuf {
        let mut cp = std::process::Command::new("cp");
        assert!(
            cp.arg("-aT")
                .args([folder, &copy])
                .status()
                .unwrap()
                .success()
        );
        copy
    }

    #[test]
    fn only_the_d_tas_own_newer_backup_is_offered_for_a_restore() {
        let dta = TestDta::new();
        let set = dta.back_up();
        let copy = copy_of(&dta.folder(), dta.machine.path("copy"));
        replaceable(&dta.instance, InstanceKind::Dta, &copy).unwrap();

        set.remove().unwrap();
        dta.log_change(0);
        dta.back_up();
        let checked = replaceable(&dta.instance, InstanceKind::Dta, &copy);
        assert_refused(checked, "--replace --log-is-lost");

        let successor = TestDta::new();
        successor.back_up();
        let checked = replaceable(&successor.instance, InstanceKind::Dta, &copy);
        let error = assert_refused(checked, "contains the backups of another D-TA");
        assert!(!error.remedy().unwrap().contains("dta restore"));
    }

    #[test]
    fn a_login_service_tells_another_ones_copy_from_its_own_later_one() {
        let logins = [(); 2].map(|()| {
            let machine = TestMachine::with_login_files();
            let login = machine.instance("login");
            recovery_key::configure(&login, &machine.path("key")).unwrap();
            let id = add_login_set(&login).folder().join(INSTANCE_ID_FILE);
            (machine, login, id)
        });
        let [(machine, login, ours), (_, other, theirs)] = &logins;
        let copy = other.backup_folder(InstanceKind::Login);
        let check = || replaceable(login, InstanceKind::Login, &copy);

        machine.write(ours, "ours");
        machine.write(theirs, "theirs");
        assert_refused(check(), "contains the backups of another login service");
        machine.write(theirs, "ours");
        assert_refused(check(), "which is not on this machine");
    }

    #[test]
    fn a_directory_of_other_files_is_not_taken_over() {
        let dta = TestDta::new();
        dta.back_up();
        dta.machine.write("copy/payroll.tar", "other");
        let checked = replaceable(&dta.instance, InstanceKind::Dta, &dta.machine.path("copy"));
        assert_refused(
            checked,
            "contains files that are not this instance's backups",
        );
    }

    #[test]
    fn a_directory_without_a_backup_does_not_pass_for_one() {
        let machine = TestMachine::new();
        let checked = ensure_has_backup(&machine.root, None);
        assert_refused(checked, "contains no backup");
    }

    #[test]
    fn each_copy_is_refused_on_the_machines_own_disk_and_in_its_memory() {
        let dta = TestDta::new();
        dta.back_up();
        let copy_to = |directory: &Path| {
            std::fs::create_dir_all(directory.join("east")).unwrap();
            Destination::new(&dta.instance, InstanceKind::Dta, directory).copy()
        };
        assert_refused(
            copy_to(&dta.machine.path("mnt")),
            "is on this machine's own file system",
        );

        let memory = tempfile::tempdir_in("/dev/shm").unwrap();
        let reason = match dta.machine.root.starts_with("/dev/shm") {
            true => "is on this machine's own file system",
            false => "is in this machine's memory",
        };
        assert_refused(copy_to(memory.path()), reason);
    }
}
