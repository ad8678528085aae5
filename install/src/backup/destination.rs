//! A mounted disk that receives the backup folder: whether it may, the copy itself, and reading the copy back.

use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use base::error::{conflict, refused};
use base::files::low_level;
use base::paths::shell_quote;
use base::time::unix_seconds;
use base::{Error, Result};
use cli_support::instance_files::entries;
use cli_support::{Instance, InstanceKind, OFFSITE_BACKUP_USER};
use server_support::backup_stamps::{BackupStamp, BackupStampFile, MAX_STAMP_LEN};

use super::backup_set::file_timestamp;
use super::increment::Increment;
use super::mirror::{Mirror, damaged_error, hash_from_disk, read_error};
use super::mount::ensure_not_in_memory;
use super::off_site::{FolderVersion, is_rolled_back, stamped_name};
use super::watchdog::Progress;
use super::{BackupScope, BackupSet, INSTANCE_ID_FILE, VKEY_FILE, file_name, origin_in, real_path};

/// In the destination: the files that a copy has overwritten or removed, by time.
const REPLACED_DIR: &str = "replaced";

/// A directory on another machine's disk, and the instance that is copied there.
#[derive(Clone, Debug)]
pub(super) struct Destination {
    instance: Instance,
    kind: InstanceKind,
    pub(super) directory: PathBuf,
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
        match !usual.exists() && BackupStampFile::LastBackup.path(&by_target).exists() {
            true => by_target,
            false => usual,
        }
    }

    /// Refuses a destination to which no program should copy.
    pub(super) fn check(&self, progress: &Progress) -> Result {
        let copy = self.copy_path();
        self.ensure_another_disk(&copy)?;
        self.ensure_replaceable(&copy, progress)?;
        // The operator's own program may copy the folder's contents instead of the folder. A directory that
        // cannot be listed is usable, because only the copy's own folder is replaced.
        if BackupSet::list(&self.directory).is_ok_and(|sets| !sets.is_empty()) {
            self.ensure_replaceable(&self.directory, progress)?;
        }

        ensure_not_in_memory(&copy)
    }

    /// Like [`Self::check`], before a program copies. A directory that has had a copy and is empty has lost its mount.
    pub(super) fn check_for_program(&self, progress: &Progress) -> Result {
        self.check(progress)?;

        let has_copied = BackupStampFile::LastOffsiteCopy
            .path(&self.folder())
            .exists();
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
    pub(super) fn copy(
        &self,
        scope: BackupScope,
        progress: &Progress,
    ) -> Result<Option<BackupStamp>> {
        self.access(progress, |mirror| self.copy_until_consistent(mirror, scope))
    }

    /// Fails unless the destination has every file of the folder.
    pub(super) fn read_back_folder(&self, progress: &Progress) -> Result {
        self.access(progress, |mirror| mirror.verify())
    }

    /// Fails unless the destination has the backup that `stamp` names.
    pub(super) fn read_back(&self, stamp: Option<&BackupStamp>, progress: &Progress) -> Result {
        self.access(progress, |mirror| {
            ensure_has_backup(mirror.copy, stamp, progress)
        })
    }

    /// Checks that the disk is mounted and the copy is this instance's, and then runs `work` as the user who copies.
    fn access<T: Send>(
        &self,
        progress: &Progress,
        work: impl FnOnce(&Mirror) -> Result<T> + Send,
    ) -> Result<T> {
        self.instance.run_as_user(OFFSITE_BACKUP_USER, || {
            let copy = self.copy_path();
            self.ensure_another_disk(&copy)?;
            self.ensure_mounted(&copy)?;
            self.ensure_replaceable(&copy, progress)?;
            ensure_not_in_memory(&copy)?;

            let mirror = Mirror {
                folder: &self.folder(),
                copy: &copy,
                progress,
                increment: None,
            };
            work(&mirror).map_err(|error| self.with_default_remedy(error))
        })
    }

    /// No lock keeps backups out meanwhile, because a slow destination must not delay them.
    fn copy_until_consistent(
        &self,
        mirror: &Mirror,
        scope: BackupScope,
    ) -> Result<Option<BackupStamp>> {
        let Mirror {
            folder, progress, ..
        } = *mirror;

        let mut may_be_incremental = scope == BackupScope::Incremental;
        let copied = loop {
            let version = FolderVersion::read(folder, Some(progress))?;
            let increment = version.stamp.as_ref().filter(|_| may_be_incremental);
            let increment =
                increment.and_then(|stamp| Increment::find(folder, mirror.copy, stamp, progress));
            let incremental = increment.is_some();
            let mirror = Mirror {
                increment: increment.as_ref(),
                ..*mirror
            };

            // A folder that is empty or damaged must not replace a good copy.
            let staged = ensure_has_backup(folder, version.stamp.as_ref(), progress)
                .and_then(|()| mirror.stage());
            if FolderVersion::read(folder, Some(progress))? != version {
                continue;
            }

            match staged.and_then(|it| mirror.commit(&it, &self.replaced_dir(mirror.copy))) {
                // Some file systems cannot append to a file.
                Err(_) if incremental => may_be_incremental = false,
                Err(error) => break Err(error),
                Ok(()) => {
                    break Ok(version.stamp.map(|stamp| BackupStamp {
                        incremental,
                        ..stamp
                    }));
                }
            }
        };

        mirror.discard_staged();
        copied
    }

    /// A new directory for what a copy replaces now.
    fn replaced_dir(&self, copy: &Path) -> PathBuf {
        let time = format!(
            "{}.{:09}",
            file_timestamp(unix_seconds()),
            time::OffsetDateTime::now_utc().nanosecond()
        );
        self.directory
            .join(REPLACED_DIR)
            .join(time)
            .join(file_name(copy))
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
                "mount its disk, and copy again. To begin a new copy there, run `{}`",
                self.setup_command()
            )),
        )
    }

    fn is_mount_point(&self) -> bool {
        self.directory.is_dir() && device(&self.directory) != device(&self.directory.join(".."))
    }

    /// Refuses a `copy` that is not this instance's, or that has a backup which this machine lacks.
    fn ensure_replaceable(&self, copy: &Path, progress: &Progress) -> Result {
        let found = low_level::entries(copy)
            .map_err(|it| self.with_default_remedy(read_error(copy)(it)))?;
        if found.iter().all(|entry| file_name(entry).starts_with('.')) {
            return Ok(());
        }

        if !self.owns(copy, progress) {
            let contents = match BackupSet::list(copy)?.last() {
                Some(set) => format!("the backups of another {}", set.kind.noun()),
                None => "files that are not this instance's backups".to_owned(),
            };
            return Err(refused(format!("{} contains {contents}", copy.display())).remedy_is(
                "copy to another directory. If nothing else uses that one, as after `dta remove`, rename the \
                 off-site folder, and copy again",
            ));
        }

        // A machine that has gone back to a snapshot would replace the only backups that have the newer keys.
        let stamp = BackupStampFile::LastBackup.path(copy);
        if found.contains(&stamp) {
            low_level::open_regular(&stamp)
                .map_err(|it| self.with_default_remedy(read_error(&stamp)(it)))?;
        }
        match stamped_name(BackupStampFile::LastBackup, copy) {
            Some(theirs) if is_rolled_back(&self.folder(), &theirs) => {
                Err(self.later_backup_error(copy, &theirs))
            }
            _ => Ok(()),
        }
    }

    /// Whether `copy` has this instance's identity. A copy whose identity is missing or damaged is this instance's if
    /// its newest backup is.
    fn owns(&self, copy: &Path, progress: &Progress) -> bool {
        let folder = self.folder();
        let identity = |directory: &Path| match self.kind {
            InstanceKind::Dta => origin_in(&directory.join(VKEY_FILE)).map(String::into_bytes),
            InstanceKind::Login => {
                low_level::read_regular(&directory.join(INSTANCE_ID_FILE), MAX_STAMP_LEN).ok()
            }
        };
        let own = identity(&folder).or_else(|| identity(&self.instance.config_dir()));
        if own.is_some() && own == identity(copy) {
            return true;
        }

        let mut states = BackupSet::list(copy)
            .unwrap_or_default()
            .into_iter()
            .map(|set| set.state_file());
        let Some(newest) = states.rfind(|state| state.exists()) else {
            return false;
        };
        let hash = |file: &Path| hash_from_disk(file, progress).ok();
        let recorded = BackupStampFile::LastOffsiteCopy.read(&folder);
        hash(&newest).is_some_and(|theirs| {
            recorded.is_some_and(|stamp| stamp.sha256[0] == theirs)
                || hash(&folder.join(file_name(&newest))) == Some(theirs)
        })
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
             you can instead run `dta restore {copy}/{theirs} --instance {}{}` here, and then rename the \
             off-site folder",
                instance.name,
                instance.root_flag()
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
            "check that {} has room, and that {OFFSITE_BACKUP_USER} may write there. Then run `dta backup {}{}`",
            self.directory.display(),
            self.instance.name,
            self.instance.root_flag()
        ))
    }

    fn setup_command(&self) -> String {
        format!(
            "dta backup {} --copy-to {}{}",
            self.instance.name,
            shell_quote(&self.directory),
            self.instance.root_flag()
        )
    }
}

/// Fails unless `directory` has the two files that `stamp` names. A login service without a recovery key has no stamp.
fn ensure_has_backup(directory: &Path, stamp: Option<&BackupStamp>, progress: &Progress) -> Result {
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
        if !file.exists() || hash_from_disk(file, progress)? != hash {
            return Err(damaged_error(file));
        }
    }
    Ok(())
}

/// The directory itself, or the one in which a copy would create it. The dot makes an automounter mount it first.
fn nearest_directory(path: &Path) -> PathBuf {
    let mut ancestors = path.ancestors().map(|ancestor| ancestor.join("."));
    ancestors
        .find(|directory| directory.exists())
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
        let destination = Destination::new(instance, kind, copy);
        destination.ensure_replaceable(copy, &Progress::to_parent())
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

        std::fs::remove_file(set.state_file()).unwrap();
        let checked = replaceable(&dta.instance, InstanceKind::Dta, &copy);
        assert_refused(checked, "--replace --log-is-lost");

        let successor = TestDta::new();
        successor.back_up();
        let checked = replaceable(&successor.instance, InstanceKind::Dta, &copy);
        let error = assert_refused(checked, "contains the backups of another D-TA");
        assert!(!error.remedy().unwrap().contains("dta restore"));
    }

    #[test]
    fn a_login_service_knows_its_copy_by_its_id_or_else_by_the_newest_backup() {
        let machine = TestMachine::with_login_files();
        let login = machine.instance("login");
        recovery_key::configure(&login, &machine.path("key")).unwrap();
        let state = file_name(&add_login_set(&login).state_file());
        let folder = login.backup_folder(InstanceKind::Login);
        let copy = copy_of(&folder, machine.path("copy"));
        let check = || replaceable(&login, InstanceKind::Login, &copy);

        machine.write(folder.join(INSTANCE_ID_FILE), "ours");
        check().unwrap();

        // Another login service has made its backup in the same second.
        machine.write(copy.join(state), "another database");
        assert_refused(check(), "contains the backups of another login service");
        machine.write(copy.join(INSTANCE_ID_FILE), "theirs");
        assert_refused(check(), "contains the backups of another login service");

        machine.write(copy.join(INSTANCE_ID_FILE), "ours");
        check().unwrap();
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
        let checked = ensure_has_backup(&machine.root, None, &Progress::to_parent());
        assert_refused(checked, "contains no backup");
    }

    #[test]
    fn each_copy_is_refused_on_the_machines_own_disk_and_in_its_memory() {
        let dta = TestDta::new();
        dta.back_up();
        let copy_to = |directory: &Path| {
            std::fs::create_dir_all(directory.join("east")).unwrap();
            Destination::new(&dta.instance, InstanceKind::Dta, directory)
                .copy(BackupScope::Full, &Progress::to_parent())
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

    #[test]
    fn a_copy_that_a_backup_overtakes_begins_again() {
        let dta = TestDta::new();
        dta.back_up();
        let (folder, copy) = (dta.folder(), dta.machine.path("mnt/east"));
        std::fs::create_dir_all(&copy).unwrap();
        let destination = Destination::new(&dta.instance, InstanceKind::Dta, &copy.join(".."));

        // Without room in the channel, the copy pauses at each report until it is received.
        let (sender, reports) = std::sync::mpsc::sync_channel(0);
        let (stamp, later) = std::thread::scope(|scope| {
            let copier = scope.spawn(|| {
                let mirror = Mirror {
                    folder: &folder,
                    copy: &copy,
                    progress: &Progress(sender),
                    increment: None,
                };
                let stamp = destination.copy_until_consistent(&mirror, BackupScope::Full);
                mirror.verify().and(stamp)
            });

            while entries(&copy).unwrap().is_empty() {
                reports.recv().unwrap();
            }
            let later = dta.back_up();
            reports.iter().for_each(drop);
            (copier.join().unwrap().unwrap(), later)
        });
        assert_eq!(stamp.unwrap().backup, file_name(&later.state_file()));
    }
}
