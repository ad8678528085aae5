//! Writes an instance's files, and gives them their owners.

use std::fs::{self, Permissions};
use std::io::{self, Write};
use std::os::unix::fs::{MetadataExt, PermissionsExt, fchown, lchown};
use std::path::{Path, PathBuf};
use std::process::Command;

use base::error::failed;
use base::files::{self, DraftFile, FileVisibility};
use base::text::MAX_FILE_LEN;
use base::{Error, ExitKind, Result, UnixAccount, UnixGroup};
use rustix::process::{Gid, Uid, geteuid};
use rustix::thread::{set_thread_groups, set_thread_res_gid, set_thread_res_uid};
use subtle::ConstantTimeEq;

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
        for (path, text) in texts {
            if files::exists(path)? {
                continue;
            }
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
        wanted: impl Iterator<Item = (&'a PathBuf, &'a [u8])>,
    ) -> Result {
        for (path, content) in wanted {
            // The content may be a PIN, so it is compared in constant time.
            if !files::exists(path)? || files::read(path, MAX_FILE_LEN)?.ct_eq(content).into() {
                continue;
            }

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
        let account = self.is_system.then(|| required_account(user)).transpose()?;
        Ok(account.map(|it| (it.uid, it.gid)))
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

    /// The ids of a user, and of a group or else that user's. `None` if the caller owns everything.
    pub fn owner_ids(&self, (user, group): (&str, Option<&str>)) -> Result<Option<(u32, u32)>> {
        let ids = self.account(user)?;
        let (Some((uid, _)), Some(name)) = (ids, group) else {
            return Ok(ids);
        };

        let group = UnixGroup::by_name(name)?.ok_or_else(|| missing_error("group", name))?;
        Ok(Some((uid, group.gid)))
    }

    /// The owner that a backup has recorded for `path`. Root stands in for a user or a group that this machine lacks,
    /// because an operator's personal account must not hold up a restore.
    pub fn owner_or_root<'a>(
        &self,
        path: &Path,
        user: &'a str,
        group: &'a str,
    ) -> Result<(&'a str, Option<&'a str>)> {
        if !self.is_system {
            return Ok((user, Some(group)));
        }

        let known_user = UnixAccount::by_name(user)?.map_or("root", |_| user);
        let known_group = UnixGroup::by_name(group)?.map_or("root", |_| group);
        if known_user != user || known_group != group {
            let warning = format!(
                "{} belonged to {user}:{group}, which this machine lacks, so it now belongs to {known_user}:{known_group}.",
                path.display()
            );
            crate::terminal_io::print_diagnostic("warning: ", &warning);
        }
        Ok((known_user, Some(known_group)))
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
        let (uid, gid) = self.owner_ids(owner)?.unzip();
        let written = (draft.file().write_all(content))
            .and_then(|()| fchown(draft.file(), uid, gid))
            .and_then(|()| draft.file().set_permissions(Permissions::from_mode(mode)));
        written.map_err(|error| draft.write_error(error))?;
        Ok(draft.replace()?)
    }

    /// Runs `work` as `user`, if the caller is root. Root must not follow the links that a service can lay in its own
    /// directories.
    pub fn run_as_user<T: Send>(
        &self,
        user: &str,
        work: impl FnOnce() -> Result<T> + Send,
    ) -> Result<T> {
        if !self.is_system {
            return work();
        }
        let account = required_account(user)?;
        if !geteuid().is_root() {
            return work();
        }

        let copiers = UnixAccount::by_name(OFFSITE_BACKUP_USER)?.map(|it| it.gid);
        run_as(&account, copiers.as_slice(), work)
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
        if !files::exists(&path)? {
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

/// False only for a file that is known to be absent. For a caller that goes on to read the file, and so reports an error.
pub fn may_exist(path: &Path) -> bool {
    !matches!(files::exists(path), Ok(false))
}

pub fn required_account(user: &str) -> Result<UnixAccount> {
    UnixAccount::by_name(user)?.ok_or_else(|| missing_error("user", user))
}

fn missing_error(kind: &str, name: &str) -> Error {
    failed(format!("there is no {kind} {name}"))
        .remedy_is("install the package, which `make package` builds")
}

/// Linux keeps a user for each thread, so the rest of the process stays root.
fn run_as<T: Send>(
    account: &UnixAccount,
    gids: &[u32],
    work: impl FnOnce() -> Result<T> + Send,
) -> Result<T> {
    let uid = Uid::from_raw(account.uid);
    let gid = Gid::from_raw(account.gid);
    let groups = Vec::from_iter(gids.iter().copied().map(Gid::from_raw));

    let as_that_user = || {
        set_thread_groups(&groups)
            .and_then(|()| set_thread_res_gid(gid, gid, gid))
            .and_then(|()| set_thread_res_uid(uid, uid, uid))
            .map_err(|error| failed(format!("cannot act as {}: {error}", account.name)))?;
        work()
    };

    let ended = std::thread::scope(|scope| scope.spawn(as_that_user).join());
    ended.unwrap_or_else(|panic| std::panic::resume_unwind(panic))
}

/// Tests access as that user, so that groups, ACLs and parent directories count. Only root can do that.
pub fn can_read(user: &str, path: &Path) -> Result<bool> {
    // The units hide these directories.
    let real = path.canonicalize().unwrap_or_default();
    let is_hidden = ["/home", "/root", "/run/user", "/tmp", "/var/tmp"]
        .iter()
        .any(|hidden| path.starts_with(hidden) || real.starts_with(hidden));
    if is_hidden {
        return Ok(false);
    }

    let account = required_account(user)?;
    run_as(&account, &account.gids()?, || {
        Ok(rustix::fs::access(path, rustix::fs::Access::READ_OK).is_ok())
    })
}

pub fn create_error(path: &Path) -> impl Fn(io::Error) -> Error {
    move |error| {
        failed(format!("cannot create {}: {error}", path.display()))
            .remedy_is("fix the cause, then run the same command again")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_that_cannot_be_read_is_neither_the_same_nor_absent() {
        let root = tempfile::tempdir().unwrap();
        let instance = Instance::at("east", root.path());
        let file = root.path().join("pin");
        let check = || instance.ensure_same_or_absent([(&file, &b"1234"[..])].into_iter());
        check().unwrap();

        std::os::unix::fs::symlink("pin", &file).unwrap();
        assert!(check().unwrap_err().to_string().starts_with("cannot read"));
    }

    #[test]
    fn only_a_restore_takes_root_for_an_unknown_owner() {
        let instance = Instance::at("east", Path::new("/"));
        for owner in [("no-such-user", None), ("root", Some("no-such-group"))] {
            let error = instance.owner_ids(owner).unwrap_err();
            assert!(error.to_string().starts_with("there is no"), "{error}");
        }

        let restored = instance.owner_or_root(Path::new("key"), "no-such-user", "no-such-group");
        assert_eq!(restored.unwrap(), ("root", Some("root")));
    }

    #[test]
    fn access_that_cannot_be_tested_is_not_granted() {
        let error = can_read("no-such-user", Path::new("/etc/passwd")).unwrap_err();
        assert_eq!(error.to_string(), "there is no user no-such-user");
    }
}
