//! A disk that a test fills and empties under a running client. It needs no root.

use std::fs::{self, File};
use std::io::{self, ErrorKind, Read};
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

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
            .arg(r#"mount -t tmpfs -o size=1m,mode=700 none "$0"; echo; exec cat"#)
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
        let end = io::copy(&mut io::repeat(0).take(2 << 20), &mut filler);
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
