//! The off-site disk. It allows only creating files, it may be missing, and it may lie.

use std::collections::BTreeMap;
use std::fs;
use std::os::unix::fs::{MetadataExt, PermissionsExt, symlink};
use std::path::{Path, PathBuf};

use base::files::low_level::entries;
use state::backup::StateBackup;
use tempfile::TempDir;

use super::steps::Lie;

pub(super) struct Destination {
    /// A directory on another file system, which has the mount point `off-site`.
    mounts: TempDir,
    /// The root of the machine that copies.
    machine: PathBuf,
    /// A library that makes every rename and deletion on this disk fail.
    pub(super) create_only: PathBuf,
    pub(super) lie: Option<Lie>,
    /// What the disk has really kept, by the path in the D-TA's folder.
    files: BTreeMap<PathBuf, Vec<u8>>,
    /// Every backup that was ever really copied, by the name of its file.
    pub(super) backups: BTreeMap<String, StateBackup>,
}

impl Destination {
    pub(super) fn new(machine: &Path) -> Self {
        let destination = Self {
            mounts: tempfile::tempdir_in("/var/tmp").unwrap(),
            machine: machine.to_owned(),
            create_only: test_support::shims::compile("tests/system/faults/create_only.c", &[]),
            lie: None,
            files: BTreeMap::new(),
            backups: BTreeMap::new(),
        };

        let device = |path: &Path| path.metadata().unwrap().dev();
        assert_ne!(device(machine), device(destination.mounts.path()));
        fs::create_dir(destination.mount_point()).unwrap();
        destination
    }

    pub(super) fn mount_point(&self) -> PathBuf {
        self.mounts.path().join("off-site")
    }

    /// The copy of the backup folder, whether its disk is mounted or not.
    pub(super) fn folder(&self) -> PathBuf {
        self.disk().join("east")
    }

    fn disk(&self) -> PathBuf {
        match self.mount_point().is_symlink() {
            true => self.mounts.path().join("unmounted"),
            false => self.mount_point(),
        }
    }

    /// The mount point becomes an empty directory of the machine's own file system.
    pub(super) fn unmount(&self) {
        let empty = self.machine.join("mnt");
        fs::create_dir_all(&empty).unwrap();
        fs::rename(self.mount_point(), self.mounts.path().join("unmounted")).unwrap();
        symlink(empty, self.mount_point()).unwrap();
    }

    pub(super) fn mount(&self) {
        let disk = self.disk();
        fs::remove_file(self.mount_point()).unwrap();
        fs::rename(disk, self.mount_point()).unwrap();
    }

    pub(super) fn set_lie(&mut self, lie: Option<Lie>) {
        // An operator's own program overrides the directory.
        let program = self.machine.join("etc/dta/east/copy-backup");
        if self.lie == Some(Lie::KeepsNothing) {
            fs::remove_file(&program).unwrap();
        }
        if lie == Some(Lie::KeepsNothing) {
            fs::write(&program, "#!/bin/sh\nexit 0\n").unwrap();
            fs::set_permissions(&program, fs::Permissions::from_mode(0o755)).unwrap();
        }
        self.lie = lie;
    }

    /// Keeps or loses what the last command has written.
    pub(super) fn settle(&mut self) {
        let folder = self.folder();
        let found = read_files(&folder, &folder);

        // A copy that was cut short may be completed, and nothing else may change.
        for (path, kept) in &self.files {
            assert!(
                found.get(path).is_some_and(|now| now.starts_with(kept)),
                "the off-site file {} was changed or removed",
                path.display()
            );
        }

        if self.lie == Some(Lie::KeepsOldState) {
            for (path, now) in &found {
                match self.files.get(path) {
                    None => fs::remove_file(folder.join(path)).unwrap(),
                    Some(kept) if kept != now => fs::write(folder.join(path), kept).unwrap(),
                    Some(_) => {}
                }
            }
            return;
        }
        self.files = found;

        // An index has three lines, and is written after its backup's other files.
        for (path, index) in &self.files {
            let state = path.with_extension("backup");
            let name = state.display().to_string();
            if path.extension().is_some_and(|it| it == "index")
                && index.split(|byte| *byte == b'\n').count() > 3
                && !self.backups.contains_key(&name)
            {
                let backup = StateBackup::parse(&self.files[&state]).unwrap();
                self.backups.insert(name, backup);
            }
        }
    }
}

/// Each file below `directory`, by its path from `top`.
fn read_files(directory: &Path, top: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    let mut files = BTreeMap::new();
    for path in entries(directory).unwrap() {
        if path.is_dir() {
            files.extend(read_files(&path, top));
        } else {
            let contents = fs::read(&path).unwrap();
            files.insert(path.strip_prefix(top).unwrap().to_owned(), contents);
        }
    }
    files
}
