//! Writes an instance's files, and gives them their owners.

use std::fs::{self, Permissions};
use std::io::{self, Write};
use std::os::unix::fs::{MetadataExt, PermissionsExt, fchown, lchown};
use std::path::{Path, PathBuf};
use std::process::Command;

use base::error::failed;
use base::files::{self, DraftFile, FileVisibility};
use base::{Error, ExitKind, Result};
use rustix::process::{Gid, Uid, geteuid};
use rustix::thread::{set_thread_groups, set_thread_res_gid, set_thread_res_uid};
use subtle::ConstantTimeEq;
use zeroize::Zeroizing;

use crate::{Instance, OFFSITE_BACKUP_USER, ServerRole};

impl Instance {
    /// An instance that is about to be written, for services that run as `users`.
    pub fn new(name: &str, root: &Path, users: &[&str]) -> Result<Self> {
        let instance = Self::at(name, root);
        if instance.is_system && !geteuid().is_root() {
            return Err(failed(
                "only root can write /etc/dta and assign files to the services' users",
            )
            .remedy_is("run it with sudo, or try it in a directory of your own with --root DIR"));
        }

        for user in users {
            instance.account(user)?;
        }

        set_default_umask();
        Ok(instance)
    }

    pub fn write_missing(&self, texts: &[(PathBuf, String)]) -> Result {
        for (path, text) in texts.iter().filter(|(path, _)| !path.exists()) {
            fs::create_dir_all(path.with_file_name("")).map_err(create_error(path))?;
            files::create(path, text.as_bytes(), FileVisibility::Public)?;
            if !crate::output::is_json() {
                crate::step_log::print_step_line(&format!("wrote {}", path.display()));
            }
        }

        if self.has_systemd() {
            let reload = Command::new("systemctl").arg("daemon-reload").status();
            reload.map_err(failed)?;
        }

        Ok(())
    }

    /// Refuses a file that exists with other content.
    pub fn ensure_same_or_absent<'a>(
        &self,
        mut wanted: impl Iterator<Item = (&'a PathBuf, &'a [u8])>,
    ) -> Result {
        // The content may be a PIN, so it is compared in constant time and wiped.
        if let Some((path, _)) = wanted.find(|(path, content)| {
            fs::read(path).is_ok_and(|found| Zeroizing::new(found).ct_ne(content).into())
        }) {
            let what = format!(
                "{} already exists with different content; nothing was changed",
                path.display()
            );
            let remedy = format!(
                "edit it and run `dta doctor {}`, or remove it so that setup writes it again",
                self.name
            );
            return Err(Error::new(ExitKind::Conflict, what).remedy_is(remedy));
        }

        Ok(())
    }

    pub fn render_config(
        &self,
        role: ServerRole,
        keys: &[(&str, toml::Value)],
    ) -> (PathBuf, String) {
        let lines: String = keys
            .iter()
            .map(|(key, value)| format!("{key} = {value}\n"))
            .collect();
        (
            self.config_file(role),
            format!("# /usr/share/doc/dta/samples/{role}.toml explains every key.\n{lines}"),
        )
    }

    pub fn systemd_drop_in(&self, role: ServerRole, kind: &str, text: String) -> (PathBuf, String) {
        (
            self.root.join(format!(
                "etc/systemd/system/dta-{role}@{}.{kind}.d/10-setup.conf",
                self.name
            )),
            text,
        )
    }

    /// The user and group id, or `None` if the caller owns everything.
    pub fn account(&self, user: &str) -> Result<Option<(u32, u32)>> {
        let found = || {
            let user = base::UnixUser::try_from(user.to_owned()).ok()?;
            Some((user.uid, user.account()?.1))
        };
        let missing = || {
            failed(format!("there is no user {user}"))
                .remedy_is("install the package, which `make package` builds")
        };

        self.is_system
            .then(|| found().ok_or_else(missing))
            .transpose()
    }

    pub fn chown(&self, path: &Path, user: &str) -> Result {
        let (uid, gid) = self.account(user)?.unzip();
        lchown(path, uid, gid).map_err(create_error(path))
    }

    /// Gives a whole tree to `user`. chown(1) walks it without following links out of it.
    pub fn chown_recursive(&self, path: &Path, user: &str) -> Result {
        let Some((uid, gid)) = self.account(user)? else {
            return Ok(());
        };

        let mut chown = Command::new("chown");
        match chown
            .args(["-RP", &format!("{uid}:{gid}"), "--"])
            .arg(path)
            .status()
        {
            Ok(status) if status.success() => Ok(()),
            _ => Err(failed(format!(
                "cannot change the owner of {} to {user}",
                path.display()
            ))),
        }
    }

    pub fn is_owner(&self, path: &Path, user: &str) -> bool {
        let owner = path.metadata().map(|found| found.uid()).ok();
        (self.account(user)).is_ok_and(|ids| ids.is_none_or(|(uid, _)| Some(uid) == owner))
    }

    /// The ids of a user, and of a group or else that user's. Root's for one that this machine lacks, and `None` if the
    /// caller owns everything.
    pub fn owner_ids(&self, (user, group): (&str, Option<&str>)) -> Option<(u32, u32)> {
        let (uid, gid) = self.account(user).unwrap_or(Some((0, 0)))?;
        let named = |name| groups().into_iter().find(|(known, _)| known == name);
        Some((
            uid,
            group.map_or(gid, |name| named(name).map_or(0, |(_, gid)| gid)),
        ))
    }

    /// Writes or replaces a file, which has its owner and mode from its first moment.
    pub fn write_file(
        &self,
        path: &Path,
        content: &[u8],
        owner: (&str, Option<&str>),
        mode: u32,
    ) -> Result {
        let draft = DraftFile::new(path, FileVisibility::Secret)?;
        let (uid, gid) = self.owner_ids(owner).unzip();
        let written = (draft.file().write_all(content))
            .and_then(|()| fchown(draft.file(), uid, gid))
            .and_then(|()| draft.file().set_permissions(Permissions::from_mode(mode)));
        written.map_err(|error| draft.write_error(error))?;
        Ok(draft.replace()?)
    }

    /// Runs `work` as `user`, if the caller is root. Root must not follow the links that a service can lay in its own
    /// directories. Linux keeps a user for each thread, so the rest of the process stays root.
    pub fn run_as_user<T: Send>(
        &self,
        user: &str,
        work: impl FnOnce() -> Result<T> + Send,
    ) -> Result<T> {
        let Some((uid, gid)) = self.account(user)?.filter(|_| geteuid().is_root()) else {
            return work();
        };

        let uid = Uid::from_raw(uid);
        let gid = Gid::from_raw(gid);
        let copiers = self
            .account(OFFSITE_BACKUP_USER)
            .unwrap_or_default()
            .map(|(_, gid)| Gid::from_raw(gid));

        let as_that_user = || {
            set_thread_groups(copiers.as_slice())
                .and_then(|()| set_thread_res_gid(gid, gid, gid))
                .and_then(|()| set_thread_res_uid(uid, uid, uid))
                .map_err(|error| failed(format!("cannot act as {user}: {error}")))?;
            work()
        };

        let ended = std::thread::scope(|scope| scope.spawn(as_that_user).join());
        ended.unwrap_or_else(|panic| std::panic::resume_unwind(panic))
    }

    /// Creates a directory that can only be this instance's, or gives it back to `user`.
    pub fn claim_directory(&self, path: &Path, user: &str) -> Result {
        if !entries(path)?.is_empty() && !self.is_owner(path, user) {
            self.chown_recursive(path, user)?;
        }
        self.create_private_directory(path, user)
    }

    /// Creates a private directory for `user`. Never takes over a directory that holds another user's files.
    pub fn create_private_directory(&self, path: &Path, user: &str) -> Result {
        fs::create_dir_all(path).map_err(create_error(path))?;

        if entries(path)?.is_empty() {
            fs::set_permissions(path, Permissions::from_mode(0o700)).map_err(create_error(path))?;
            return self.chown(path, user);
        }
        if self.is_owner(path, user) {
            return Ok(());
        }

        let what = format!(
            "{} is not empty and does not belong to {user}",
            path.display()
        );
        Err(Error::new(ExitKind::Conflict, what).remedy_is("give the D-TA a directory of its own"))
    }

    /// Writes a secret file, unless it already exists.
    pub fn write_secret(&self, file: &str, content: &[u8], user: &str) -> Result {
        let path = self.etc(file);
        if !path.exists() {
            files::create(&path, content, FileVisibility::Secret)?;
        }
        self.chown(&path, user)
    }
}

/// The services must be able to reach the files that a command writes, regardless of root's umask.
pub fn set_default_umask() {
    rustix::process::umask(rustix::fs::Mode::from_raw_mode(0o022));
}

/// What a directory holds, by name. A path that is missing, or is no directory, holds nothing.
pub fn entries(directory: &Path) -> Result<Vec<PathBuf>> {
    match files::low_level::entries(directory) {
        Err(error) if error.kind() == io::ErrorKind::NotADirectory => Ok(Vec::new()),
        listed => listed.map_err(|error| {
            failed(format!("cannot read {}", directory.display()))
                .because(error)
                .remedy_is("make that directory readable, or run the same command as root")
        }),
    }
}

fn groups() -> Vec<(String, u32)> {
    let group = |line: &str| {
        let mut fields = line.split(':');
        Some((fields.next()?.to_owned(), fields.nth(1)?.parse().ok()?))
    };
    let text = fs::read_to_string("/etc/group").unwrap_or_default();
    text.lines().filter_map(group).collect()
}

pub fn group_name(gid: u32) -> Option<String> {
    let found = groups().into_iter().find(|(_, known)| *known == gid);
    found.map(|(name, _)| name)
}

/// Tests access as that user, so that groups, ACLs and parent directories count. The units hide some directories.
pub fn can_read(user: &str, path: &Path) -> bool {
    let tried = Command::new("setpriv")
        .args([
            "--reuid",
            user,
            "--regid",
            user,
            "--init-groups",
            "test",
            "-r",
        ])
        .arg(path)
        .status();

    let real = path.canonicalize().unwrap_or_default();
    let is_hidden = ["/home", "/root", "/run/user", "/tmp", "/var/tmp"]
        .iter()
        .any(|hidden| path.starts_with(hidden) || real.starts_with(hidden));
    !is_hidden && !tried.is_ok_and(|status| !status.success())
}

pub fn create_error(path: &Path) -> impl Fn(io::Error) -> Error {
    move |error| {
        failed(format!("cannot create {}: {error}", path.display()))
            .remedy_is("fix the cause, then run the same command again")
    }
}
