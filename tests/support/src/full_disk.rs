//! Disks that run out of room, for the system tests and those of the ceremonies. None needs root.
//!
//! [`FullDisk`] fails an exact write of a process that the test starts. A real file system cannot do that, but it also
//! reaches code in the test's own process ([`SmallDisk`]) and every program of a script ([`on_a_full_disk`]).

use std::fs::{self, File};
use std::io::{self, ErrorKind, Read};
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use tempfile::TempDir;

/// A write that no test reaches.
pub const NEVER: usize = 1 << 30;

/// A disk that fails from a chosen write on, in each process that has its [`environment`](Self::environment).
pub struct FullDisk {
    control: TempDir,
    library: PathBuf,
}

impl FullDisk {
    /// A disk that has room, and counts writes.
    pub fn new() -> Self {
        let disk = Self {
            control: tempfile::tempdir().unwrap(),
            library: super::shims::compile("tests/system/faults/full_disk.c", &[]),
        };
        disk.fill_at(NEVER);
        disk
    }

    /// Puts each file on this disk whose path contains `place`. Colons separate several places.
    pub fn environment<'a>(&'a self, place: &'a str) -> [(&'static str, &'a str); 3] {
        [
            ("LD_PRELOAD", self.library.to_str().unwrap()),
            ("DTA_DISK", self.control.path().to_str().unwrap()),
            ("DTA_DISK_HOLDS", place),
        ]
    }

    /// The environment that puts an authority's state and anchor on this disk.
    pub fn authority_environment(&self) -> [(&'static str, &str); 3] {
        self.environment("/state/:/anchor/")
    }

    /// Counts the writes from 1 again. The one with this number fails, and so does each later one.
    pub fn fill_at(&self, write: usize) {
        self.make_room();
        File::create(self.file("writes")).unwrap();
        symlink(write.to_string(), self.file("limit")).unwrap();
    }

    /// Like [`Self::fill_at`], but syncs count too, and the process that reaches this number is killed.
    pub fn kill_at(&self, write: usize) {
        self.make_room();
        File::create(self.file("writes")).unwrap();
        symlink(write.to_string(), self.file("fatal")).unwrap();
    }

    pub fn make_room(&self) {
        let _ = fs::remove_file(self.file("limit"));
        let _ = fs::remove_file(self.file("fatal"));
    }

    /// How many writes were tried since [`Self::fill_at`].
    pub fn writes(&self) -> usize {
        fs::read(self.file("writes")).unwrap().len()
    }

    /// From now on SQLite can write a commit, but cannot sync it.
    pub fn fail_syncs(&self) {
        File::create(self.file("unsynced")).unwrap();
    }

    pub fn allow_syncs(&self) {
        let _ = fs::remove_file(self.file("unsynced"));
    }

    fn file(&self, name: &str) -> PathBuf {
        self.control.path().join(name)
    }
}

/// A file system of 1 MiB. A process with mounts of its own holds it, and others reach it through `/proc`.
pub struct SmallDisk {
    holder: Child,
    filler: PathBuf,
}

impl SmallDisk {
    /// Makes `link` lead to an empty disk.
    pub fn at(link: &Path) -> Self {
        let point = link.with_extension("mount");
        fs::create_dir(&point).unwrap();
        let mut holder = Command::new("unshare")
            .args(["--map-root-user", "--mount", "sh", "-ec"])
            .arg(r#"mount -t tmpfs -o nr_blocks=256,mode=700 none "$0"; echo; exec cat"#)
            .arg(&point)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()
            .unwrap();
        let said = holder.stdout.as_mut().unwrap();
        said.read_exact(&mut [0]).expect("the disk is mounted");
        symlink(
            format!("/proc/{}/root{}", holder.id(), point.display()),
            link,
        )
        .unwrap();
        let filler = link.join("filler");
        Self { holder, filler }
    }

    pub fn fill(&self) {
        let mut filler = File::create(&self.filler).unwrap();
        let end = io::copy(&mut io::repeat(0).take(32 << 20), &mut filler);
        assert_eq!(end.unwrap_err().kind(), ErrorKind::StorageFull);
    }

    pub fn make_room(&self) {
        fs::remove_file(&self.filler).unwrap();
    }
}

impl Drop for SmallDisk {
    fn drop(&mut self) {
        // This closes its input first, so it ends.
        let _ = self.holder.wait();
    }
}

/// Wraps a script without single quotes, so that it sees a copy of `directory` on a disk without room. Another copy is
/// in `DIRECTORY.kept`.
pub fn on_a_full_disk(directory: &str, script: &str) -> String {
    format!(
        "rm -rf {directory}.kept; cp -a {directory} {directory}.kept
         unshare --map-root-user --mount bash -ec '
           mount -t tmpfs -o nr_blocks=256 none {directory}; cp -a {directory}.kept/. {directory}
           cat /dev/zero >{directory}/filler 2>/dev/null || true
           {script}'"
    )
}
