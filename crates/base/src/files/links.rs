//! Keeps root from being redirected by another user's symbolic link.
//!
//! Root runs ceremonies in an operator's directory, and writes into the directories of service users. Those users can
//! put a link where root expects a directory, at any moment. So each function of [`files`](super) that creates, moves or
//! removes something follows one rule: **another user's link leads root only to what that user owns.**
//!
//! A process without root has only its own rights, and resolves paths as usual. So does one on a Mac, where no D-TA runs.

use std::fs::File;
use std::io;
use std::ops::Deref;
use std::path::{Path, PathBuf};

/// A path whose directory has passed the rule, and which no other user can redirect while this value lives.
#[derive(Debug)]
pub struct PinnedPath {
    path: PathBuf,
    /// Keeps open the directory to which `path` refers, if another user could replace it.
    _directory: Option<File>,
}

impl PinnedPath {
    /// Pins the directory of `path`. The last component may be a link, so use the result only in calls that do not
    /// follow it, such as `mkdir`, `rename`, `unlink` and an exclusive `open`.
    pub fn new(path: &Path) -> io::Result<Self> {
        #[cfg(target_os = "linux")]
        if rustix::process::geteuid().is_root()
            && let Some(pinned) = linux::pin_if_shared(path)?
        {
            return Ok(pinned);
        }

        Ok(Self {
            path: path.to_owned(),
            _directory: None,
        })
    }
}

impl Deref for PinnedPath {
    type Target = Path;

    fn deref(&self) -> &Path {
        &self.path
    }
}

impl AsRef<Path> for PinnedPath {
    fn as_ref(&self) -> &Path {
        &self.path
    }
}

/// Like [`Path::canonicalize`], but refuses a link that breaks the rule.
pub fn resolve(path: &Path) -> io::Result<PathBuf> {
    #[cfg(target_os = "linux")]
    if rustix::process::geteuid().is_root() {
        return Ok(linux::PathWalk::to(path)?.path);
    }
    path.canonicalize()
}

#[cfg(target_os = "linux")]
mod linux {
    use std::ffi::OsStr;
    use std::fs::{File, Metadata};
    use std::io;
    use std::os::fd::{AsFd, AsRawFd};
    use std::os::unix::ffi::OsStrExt;
    use std::os::unix::fs::MetadataExt;
    use std::path::{Path, PathBuf};

    use rustix::fs::{CWD, Mode, OFlags, PROC_SUPER_MAGIC, fstatfs, openat, readlinkat};

    use super::PinnedPath;
    use crate::files::low_level::parent_directory;

    /// The kernel's own limit for one path.
    const MAX_LINKS: u32 = 40;

    /// `None` if only root can change the way to `path`, which is then safe as it is.
    pub(super) fn pin_if_shared(path: &Path) -> io::Result<Option<PinnedPath>> {
        let walk = PathWalk::to(parent_directory(path))?;
        if !walk.is_shared {
            return Ok(None);
        }

        // `file_name` would drop a trailing slash, which matters to the kernel.
        let parent_length = path.parent().map_or(0, |parent| parent.as_os_str().len());
        let mut pinned = format!("/proc/self/fd/{}/", walk.file.as_raw_fd()).into_bytes();
        pinned.extend(&path.as_os_str().as_bytes()[parent_length..]);
        Ok(Some(PinnedPath {
            path: OsStr::from_bytes(&pinned).into(),
            _directory: Some(walk.file),
        }))
    }

    /// Resolves a path one component at a time. Each is opened before it is checked, so it cannot change in between.
    pub(super) struct PathWalk {
        /// Where the walk has arrived.
        file: File,
        pub(super) path: PathBuf,
        /// Whether a user other than root can change a directory on the way.
        is_shared: bool,
        links: u32,
    }

    impl PathWalk {
        pub(super) fn to(path: &Path) -> io::Result<Self> {
            let mut walk = Self {
                file: open(CWD, "/".as_ref(), OFlags::empty())?,
                path: PathBuf::new(),
                is_shared: false,
                links: 0,
            };
            walk.follow(&std::path::absolute(path)?)?;
            Ok(walk)
        }

        fn follow(&mut self, path: &Path) -> io::Result<()> {
            for name in path {
                let entry = open(&self.file, name, OFlags::NOFOLLOW)?;
                let metadata = entry.metadata()?;
                if metadata.is_symlink() {
                    self.follow_link(name, &entry, metadata.uid())?;
                } else {
                    self.is_shared |= is_writable_by_others(&metadata);
                    self.file = entry;
                    self.path.push(name);
                }
            }
            Ok(())
        }

        fn follow_link(&mut self, name: &OsStr, link: &File, owner: u32) -> io::Result<()> {
            self.links += 1;
            if self.links > MAX_LINKS {
                return Err(rustix::io::Errno::LOOP.into());
            }

            let link_path = self.path.join(name);
            if fstatfs(link)?.f_type == PROC_SUPER_MAGIC {
                // Only the kernel can follow a link such as /proc/PID/root, whose text is not its target.
                self.file = open(&self.file, name, OFlags::empty())?;
                self.path.push(name);
            } else {
                let target = readlinkat(link, "", Vec::new())?;
                self.follow(OsStr::from_bytes(target.as_bytes()).as_ref())?;
            }

            self.is_shared |= owner != 0;
            if owner == 0 || owner == self.file.metadata()?.uid() {
                return Ok(());
            }
            let message = format!(
                "root does not follow the link {}, because its owner (user {owner}) does not own its target. Remove the \
                 link, or name the target itself",
                link_path.display()
            );
            Err(io::Error::new(io::ErrorKind::PermissionDenied, message))
        }
    }

    fn open(directory: impl AsFd, name: &OsStr, flags: OFlags) -> io::Result<File> {
        let flags = flags | OFlags::PATH | OFlags::CLOEXEC;
        Ok(openat(directory, name, flags, Mode::empty())?.into())
    }

    /// In a sticky directory such as /tmp, users can replace only their own entries, and the walk meets those next.
    fn is_writable_by_others(metadata: &Metadata) -> bool {
        let mode = Mode::from_raw_mode(metadata.mode());
        let is_open = mode.intersects(Mode::WGRP | Mode::WOTH) && !mode.contains(Mode::SVTX);
        metadata.uid() != 0 || is_open
    }
}

#[cfg(test)]
#[cfg(target_os = "linux")]
mod tests {
    use std::fs;
    use std::os::unix::fs::{lchown, symlink};

    use super::*;
    use crate::error::error_chain;
    use crate::files::low_level::{self, NewFileOwner};
    use crate::files::{self, DraftFile, FileVisibility};

    const OPERATOR: Option<u32> = Some(47110);

    /// An operator's directory `desk`, beside root's directory `etc`, which has the file `kept`.
    fn desk_and_etc() -> (tempfile::TempDir, PathBuf, PathBuf) {
        let top = tempfile::tempdir().unwrap();
        let [desk, etc] = ["desk", "etc"].map(|name| top.path().join(name));
        fs::create_dir(&desk).unwrap();
        lchown(&desk, OPERATOR, None).unwrap();
        fs::create_dir(&etc).unwrap();
        fs::write(etc.join("kept"), "root's").unwrap();
        (top, desk, etc)
    }

    fn operators_link(target: impl AsRef<Path>, link: PathBuf) -> PathBuf {
        symlink(target, &link).unwrap();
        lchown(&link, OPERATOR, None).unwrap();
        link
    }

    #[track_caller]
    fn assert_untouched(etc: &Path) {
        assert_eq!(low_level::entries(etc).unwrap(), [etc.join("kept")]);
        assert_eq!(fs::read(etc.join("kept")).unwrap(), b"root's");
    }

    #[track_caller]
    fn assert_refused<T: std::fmt::Debug>(outcome: Result<T, impl std::error::Error + 'static>) {
        let message = error_chain(&outcome.unwrap_err());
        assert!(message.contains("does not follow the link"), "{message}");
    }

    #[test]
    fn as_root_nothing_is_changed_through_another_users_link() {
        let (top, desk, etc) = desk_and_etc();
        let planted = desk.join("planted");
        fs::write(&planted, "x").unwrap();

        // Root's own link does not vouch for a link behind it.
        let direct = operators_link("../etc", desk.join("out"));
        let indirect = top.path().join("roots");
        symlink(&direct, &indirect).unwrap();

        for link in [direct, indirect] {
            let [new, kept] = ["new", "kept"].map(|name| link.join(name));
            assert_refused(files::create(&new, b"x", FileVisibility::Public));
            assert_refused(files::replace(&kept, b"x", FileVisibility::Public));
            assert_refused(files::ensure_writable(&new, 1));
            assert_refused(files::create_directories(&link));
            assert_refused(files::create_directories(&new.join("below")));
            assert_refused(low_level::create_directory(&link));
            assert_refused(low_level::create_directory(&new));
            assert_refused(low_level::create_private(&new));
            assert_refused(low_level::rewrite(&kept, b"x", NewFileOwner::Writer));
            assert_refused(low_level::rename_to_new(&planted, &new));
            assert_refused(low_level::rename_to_new(&kept, &desk.join("taken")));
            assert_refused(low_level::rename(&planted, &kept));
            assert_refused(low_level::remove_if_exists(&kept));
            assert_refused(low_level::remove_tree(&kept));
        }
        let to_a_file = operators_link(etc.join("kept"), desk.join("customer.toml"));
        assert_refused(files::replace_like(&to_a_file, b"x", &to_a_file));
        assert_untouched(&etc);
    }

    #[test]
    fn as_root_a_directory_that_is_swapped_for_a_link_redirects_nothing() {
        let (_top, desk, etc) = desk_and_etc();
        let out = desk.join("out");
        fs::create_dir(&out).unwrap();
        let draft = DraftFile::new(&out.join("new"), FileVisibility::Public).unwrap();
        let pinned = PinnedPath::new(&out.join("kept")).unwrap();

        fs::rename(&out, desk.join("moved")).unwrap();
        operators_link(&etc, out);

        draft.create().unwrap();
        assert!(desk.join("moved/new").exists());
        assert!(fs::remove_file(&pinned).is_err());
        assert_untouched(&etc);
    }

    #[test]
    fn as_root_its_own_links_and_a_users_links_to_their_own_directories_are_followed() {
        let (_top, desk, etc) = desk_and_etc();
        let roots = desk.join("roots");
        symlink(&etc, &roots).unwrap();
        let operators = operators_link(&desk, desk.join("again"));

        for (link, target) in [(roots, &etc), (operators, &desk)] {
            files::create(&link.join("new"), b"x", FileVisibility::Public).unwrap();
            assert!(target.join("new").exists());
        }

        let endless = operators_link("endless", desk.join("endless"));
        let error = resolve(&endless).unwrap_err();
        assert!(error.to_string().contains("Too many levels"), "{error}");
        assert!(files::create(&desk.join("folder/"), b"x", FileVisibility::Public).is_err());
    }
}
