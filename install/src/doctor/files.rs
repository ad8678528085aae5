//! Checks the owners, modes and free space of an instance's files and directories.

use std::fs;
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use base::error::failed;
use cli_support::ServerRole;
use cli_support::instance_files::can_read;
use server_support::process::free_bytes;
use walkdir::WalkDir;

use super::{DoctorTopic, FindingLevel, InstanceChecker, with_timeout};

pub(super) const FREE_SPACE_REMEDY: &str = "free space there, or enlarge the disk";

impl InstanceChecker<'_> {
    /// Checks the owner, mode and free space. Returns the device id.
    pub(super) fn check_data_directory(
        &mut self,
        role: ServerRole,
        path: &Path,
        wanted_mib: u64,
        forbidden_mode: u32,
        full_disk_remedy: &str,
    ) -> Option<u64> {
        let shown = path.display();
        let user = self.user(role);
        let directory = path.to_owned();
        let probe = move || {
            // Only whether this read returns matters.
            let _ = fs::read_dir(&directory).map(Iterator::count);
            free_bytes(&directory)
        };
        let Some(free) = with_timeout(probe) else {
            self.fail(
                DoctorTopic::Disk,
                format!("{shown} is not responding"),
                "check the disk or the network mount that holds it",
            );
            return None;
        };

        let missing = |error| {
            failed(format!("{shown}: {error}")).remedy_is(
                "mount its disk; for a new D-TA, create it for the service's user, mode 0700",
            )
        };
        let metadata = self.ok_or_record(
            DoctorTopic::Permissions,
            fs::metadata(path).map_err(missing),
        )?;
        let uid = user.as_ref().map_or(metadata.uid(), |user| user.uid);
        let owner = user.map_or_else(|| uid.to_string(), |user| user.name);

        match first_not_owned_by(uid, path) {
            Ok(Some(other)) => {
                let what = format!("{other:?} does not belong to user {owner}");
                self.fail(
                    DoctorTopic::Permissions,
                    what,
                    format!("chown -R {owner} {shown}"),
                );
            }
            _ if metadata.mode() & forbidden_mode != 0 => self.fail(
                DoctorTopic::Permissions,
                format!("{shown} is accessible to other users"),
                format!("chmod 700 {shown}"),
            ),
            Ok(None) => self.record_ok(
                DoctorTopic::Permissions,
                format!("{shown} belongs to user {owner}"),
            ),
            _ => {
                self.record_needs_root(DoctorTopic::Permissions, format!("cannot inspect {shown}"))
            }
        }

        let free = free.unwrap_or(0) >> 20;
        let what = format!("{shown} has {free} MiB free");
        match free {
            0 => self.fail(DoctorTopic::Disk, what, full_disk_remedy),
            _ if free < wanted_mib => self.warn(DoctorTopic::Disk, what, full_disk_remedy),
            _ => self.record_ok(DoctorTopic::Disk, what),
        }

        Some(metadata.dev())
    }

    pub(super) fn check_readable(&mut self, role: ServerRole, path: &Path) {
        let Some(base::UnixUser { name, .. }) = self
            .user(role)
            .filter(|_| rustix::process::geteuid().is_root() && self.has_file(path))
        else {
            return;
        };

        if self.ok_or_record(DoctorTopic::Permissions, can_read(&name, path)) == Some(false) {
            let remedy = format!(
                "give group {name} read access to the file and access to its parent directories. The file must be \
                 outside /home, /root, /tmp and /var/tmp"
            );
            self.fail(
                DoctorTopic::Permissions,
                format!("{name} cannot read {}", path.display()),
                remedy,
            );
        }
    }

    /// Reports a secret file that its group can use. The services refuse a worse mode, which is reported with them.
    pub(super) fn check_secret_file(&mut self, path: &Path, level: FindingLevel) {
        if let Err(error @ base::files::FileError::Shared { .. }) =
            base::files::check_secret_permissions(path)
        {
            self.record(
                level,
                DoctorTopic::Permissions,
                error.to_string(),
                error.remedy().unwrap_or_default(),
            );
        }
    }
}

/// The first path in this tree that another user owns. It follows no link below the top.
fn first_not_owned_by(uid: u32, top: &Path) -> io::Result<Option<PathBuf>> {
    // The final slash makes the top's owner that of a link's target.
    let tree = WalkDir::new(top.join("")).into_iter();
    for entry in tree.filter_entry(|it| it.file_name() != "lost+found") {
        let owned = entry.and_then(|it| Ok((it.metadata()?.uid(), it.into_path())));
        match owned.map_err(io::Error::from) {
            Ok((owner, path)) if owner != uid => return Ok(Some(path.components().collect())),
            // A running service renames its drafts.
            Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
            _ => {}
        }
    }
    Ok(None)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_draft_that_is_renamed_meanwhile_is_no_other_users_file() {
        let directory = tempfile::tempdir().unwrap();
        let top = directory.path();
        let metadata = fs::metadata(top).unwrap();
        let draft = top.join("draft");

        let service = std::thread::spawn(move || {
            for _ in 0..5_000 {
                fs::write(&draft, "").unwrap();
                fs::rename(&draft, draft.with_extension("done")).unwrap();
            }
        });
        while !service.is_finished() {
            assert_eq!(first_not_owned_by(metadata.uid(), top).unwrap(), None);
        }

        let foreign = first_not_owned_by(metadata.uid() + 1, top).unwrap();
        assert_eq!(foreign.as_deref(), Some(top));
    }
}
