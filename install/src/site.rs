//! Where one D-TA or login lives on this machine, and how its files get their owners.

use std::fs::{self, Permissions};
use std::io::{self, Write};
use std::os::unix::fs::{MetadataExt, PermissionsExt, fchown, lchown};
use std::path::{Path, PathBuf};
use std::process::Command;

use base::files::{self, Draft, Privacy};
use base::{Error, Exit, Result};
use ceremony::cli::installed::{installed, logins};
use rustix::process::{Gid, Uid, geteuid};
use rustix::thread::{set_thread_groups, set_thread_res_gid, set_thread_res_uid};
use serde::{Deserialize, Serialize};
use subtle::ConstantTimeEq;
use zeroize::Zeroizing;

use base::error::failed;

pub(crate) const VERIFIER: &str = "dta-verifier";
pub(crate) const DTA_USERS: [&str; 3] = ["dta-hsm", "dta-authority", "dta-proxy"];
pub(crate) const LOGIN_USERS: [&str; 2] = [VERIFIER, "dta-portal"];
/// It runs the site's own command that copies the backup folder, and its group may read that folder.
pub(crate) const COPIER: &str = "dta-copy";
/// In a site's directory, from the beginning of a ceremony until its records are verified.
pub(crate) const FOUNDING: &str = "founding";
/// In a site's directory, while a restore is under way.
pub(crate) const RESTORING: &str = "restoring";
/// The first D-TA's authority serves its metrics here, its proxy on the next port, and so on.
const FIRST_MONITOR_PORT: u16 = 9_464;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) enum Kind {
    #[serde(rename = "d-ta")]
    Dta,
    #[serde(rename = "login")]
    Login,
}

impl Kind {
    /// Who owns the state and the backup folder.
    pub(crate) fn user(self) -> &'static str {
        match self {
            Self::Dta => "dta-authority",
            Self::Login => VERIFIER,
        }
    }

    pub(crate) fn users(self) -> &'static [&'static str] {
        match self {
            Self::Dta => &DTA_USERS,
            Self::Login => &LOGIN_USERS,
        }
    }

    /// Its name in `/var/lib`, `/var/backups` and `/run`.
    pub(crate) fn directory(self) -> &'static str {
        match self {
            Self::Dta => "dta",
            Self::Login => "dta-login",
        }
    }

    pub(crate) fn target(self, name: &str) -> String {
        format!("{}@{name}.target", self.directory())
    }
}

pub(crate) struct Site {
    pub(crate) name: String,
    pub(crate) root: PathBuf,
    /// Whether each process runs as its own user.
    pub(crate) is_system: bool,
    /// Whether standard output is kept for JSON.
    pub(crate) is_quiet: bool,
}

impl Site {
    /// A site that is about to be written, for services that run as `users`.
    pub(crate) fn new(name: &str, root: &Path, is_quiet: bool, users: &[&str]) -> Result<Self> {
        let site = Self::at(name, root, is_quiet);
        if site.is_system && !geteuid().is_root() {
            return Err(failed(
                "only root can write /etc/dta and give files to the services' users",
            )
            .remedy_is("run it with sudo, or try it in a directory of your own with --root DIR"));
        }
        for user in users {
            site.account(user)?;
        }
        // The services must be able to reach their files, regardless of root's umask.
        rustix::process::umask(rustix::fs::Mode::from_raw_mode(0o022));
        Ok(site)
    }

    /// The D-TA with this operator socket, if setup has laid it out.
    pub(crate) fn behind(socket: &Path) -> Option<Self> {
        let socket = socket.canonicalize().ok()?;
        let name = socket.parent()?.file_name()?.to_str()?;
        let site = Self::at(name, socket.ancestors().nth(4)?, true);
        let is_it = socket.starts_with(site.place("run/dta"));
        (is_it && site.etc("authority.toml").exists()).then_some(site)
    }

    pub(crate) fn at(name: &str, root: &Path, is_quiet: bool) -> Self {
        Self {
            name: name.to_owned(),
            root: root.to_owned(),
            is_system: root == Path::new("/"),
            is_quiet,
        }
    }

    /// `None` unless it has an authority or a verifier.
    pub(crate) fn kind(&self) -> Option<Kind> {
        let kinds = [
            ("authority.toml", Kind::Dta),
            ("verifier.toml", Kind::Login),
        ];
        let mut found = kinds
            .into_iter()
            .filter(|(file, _)| self.etc(file).exists());
        found.next().map(|(_, kind)| kind)
    }

    pub(crate) fn folder(&self, kind: Kind) -> PathBuf {
        self.place(&format!("var/backups/{}", kind.directory()))
    }

    pub(crate) fn unit(&self, role: &str) -> String {
        format!("dta-{role}@{}.service", self.name)
    }

    /// What a suggested command needs in order to find this site.
    pub(crate) fn root_flag(&self) -> String {
        match self.is_system {
            true => String::new(),
            false => format!(" --root {}", base::paths::shell_word(&self.root)),
        }
    }

    pub(crate) fn has_systemd(&self) -> bool {
        self.is_system && Path::new("/run/systemd/system").exists()
    }

    /// Whether its HSM is SoftHSM2.
    pub(crate) fn is_trial(&self) -> bool {
        let config = hsm::Config::read(&self.etc("hsm.toml"));
        config.is_ok_and(|config| config.module.ends_with("libsofthsm2.so"))
    }

    pub(crate) fn proxy(&self) -> Option<proxy::Config> {
        service::config::load(&self.etc("proxy.toml")).ok()
    }

    pub(crate) fn write_missing(&self, texts: &[(PathBuf, String)]) -> Result {
        for (path, text) in texts.iter().filter(|(path, _)| !path.exists()) {
            fs::create_dir_all(path.with_file_name("")).map_err(at(path))?;
            files::create(path, text.as_bytes(), Privacy::Public)?;
            if !self.is_quiet {
                println!("wrote {}", path.display());
            }
        }
        if self.has_systemd() {
            let reload = Command::new("systemctl").arg("daemon-reload").status();
            reload.map_err(failed)?;
        }
        Ok(())
    }

    /// Refuses a file that exists with other content.
    pub(crate) fn refuse_others<'a>(
        &self,
        mut wanted: impl Iterator<Item = (&'a PathBuf, &'a [u8])>,
    ) -> Result {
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
            return Err(Error::new(Exit::Conflict, what).remedy_is(remedy));
        }
        Ok(())
    }

    pub(crate) fn place(&self, parent: &str) -> PathBuf {
        self.root.join(parent).join(&self.name)
    }

    pub(crate) fn etc(&self, file: &str) -> PathBuf {
        self.place("etc/dta").join(file)
    }

    pub(crate) fn configuration(
        &self,
        role: &str,
        keys: &[(&str, toml::Value)],
    ) -> (PathBuf, String) {
        let lines: String = keys
            .iter()
            .map(|(key, value)| format!("{key} = {value}\n"))
            .collect();
        (
            self.etc(&format!("{role}.toml")),
            format!("# /usr/share/doc/dta/samples/{role}.toml explains every key.\n{lines}"),
        )
    }

    pub(crate) fn drop_in(&self, role: &str, kind: &str, text: String) -> (PathBuf, String) {
        (
            self.root.join(format!(
                "etc/systemd/system/dta-{role}@{}.{kind}.d/10-setup.conf",
                self.name
            )),
            text,
        )
    }

    /// The first port of each pair that no other site on this machine uses.
    pub(crate) fn monitor_ports(&self) -> impl Iterator<Item = u16> {
        let others = installed(&self.root)
            .into_iter()
            .chain(logins(&self.root))
            .filter(|(name, _)| *name != self.name);
        let taken: String = others
            .flat_map(|(_, directory)| {
                ["authority.toml", "verifier.toml", "console.toml"].map(|file| directory.join(file))
            })
            .flat_map(fs::read_to_string)
            .collect();
        (FIRST_MONITOR_PORT..u16::MAX)
            .step_by(2)
            .filter(move |port| !taken.contains(&format!(":{port}\"")))
    }

    pub(crate) fn monitor_port(&self) -> u16 {
        self.monitor_ports().next().unwrap_or(FIRST_MONITOR_PORT)
    }

    /// The user and group id, or `None` if the caller owns everything.
    pub(crate) fn account(&self, user: &str) -> Result<Option<(u32, u32)>> {
        let found = || {
            let user = base::User::try_from(user.to_owned()).ok()?;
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

    pub(crate) fn give(&self, path: &Path, user: &str) -> Result {
        let (uid, gid) = self.account(user)?.unzip();
        lchown(path, uid, gid).map_err(at(path))
    }

    /// Gives a whole tree to `user`. chown(1) walks it without following links out of it.
    pub(crate) fn give_all(&self, path: &Path, user: &str) -> Result {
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
            _ => Err(failed(format!("cannot give {} to {user}", path.display()))),
        }
    }

    pub(crate) fn is_owner(&self, path: &Path, user: &str) -> bool {
        let owner = path.metadata().map(|found| found.uid()).ok();
        (self.account(user)).is_ok_and(|ids| ids.is_none_or(|(uid, _)| Some(uid) == owner))
    }

    /// The ids of a user, and of a group or else that user's. Root's for one that this machine lacks, and `None` if the
    /// caller owns everything.
    pub(crate) fn ids(&self, (user, group): (&str, Option<&str>)) -> Option<(u32, u32)> {
        let (uid, gid) = self.account(user).unwrap_or(Some((0, 0)))?;
        let named = |name| groups().into_iter().find(|(known, _)| known == name);
        Some((
            uid,
            group.map_or(gid, |name| named(name).map_or(0, |(_, gid)| gid)),
        ))
    }

    /// Writes or replaces a file, which has its owner and mode from its first moment.
    pub(crate) fn put(
        &self,
        path: &Path,
        content: &[u8],
        owner: (&str, Option<&str>),
        mode: u32,
    ) -> Result {
        let (draft, (uid, gid)) = (Draft::of(path, Privacy::Secret)?, self.ids(owner).unzip());
        let written = (draft.file().write_all(content))
            .and_then(|()| fchown(draft.file(), uid, gid))
            .and_then(|()| draft.file().set_permissions(Permissions::from_mode(mode)));
        written.map_err(|error| draft.not_written(error))?;
        Ok(draft.replace()?)
    }

    /// Runs `work` as `user`, if the caller is root. Root must not follow the links that a service can lay in its own
    /// directories. Linux keeps a user for each thread, so the rest of the process stays root.
    pub(crate) fn as_user<T: Send>(
        &self,
        user: &str,
        work: impl FnOnce() -> Result<T> + Send,
    ) -> Result<T> {
        let Some((uid, gid)) = self.account(user)?.filter(|_| geteuid().is_root()) else {
            return work();
        };
        let (uid, gid) = (Uid::from_raw(uid), Gid::from_raw(gid));
        let copiers = self
            .account(COPIER)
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

    /// Makes a directory that can only be this site's, or gives it back to `user`.
    pub(crate) fn own_directory(&self, path: &Path, user: &str) -> Result {
        if !entries(path).is_empty() && !self.is_owner(path, user) {
            self.give_all(path, user)?;
        }
        self.private_directory(path, user)
    }

    /// Never takes over a directory that holds another user's files.
    pub(crate) fn private_directory(&self, path: &Path, user: &str) -> Result {
        fs::create_dir_all(path).map_err(at(path))?;
        fs::read_dir(path).map_err(at(path))?;
        if entries(path).is_empty() {
            fs::set_permissions(path, Permissions::from_mode(0o700)).map_err(at(path))?;
            return self.give(path, user);
        }
        if self.is_owner(path, user) {
            return Ok(());
        }
        let what = format!(
            "{} is not empty and does not belong to {user}",
            path.display()
        );
        Err(Error::new(Exit::Conflict, what).remedy_is("give the D-TA a directory of its own"))
    }

    /// Writes a secret file, unless it already exists.
    pub(crate) fn secret(&self, file: &str, content: &[u8], user: &str) -> Result {
        let path = self.etc(file);
        if !path.exists() {
            files::create(&path, content, Privacy::Secret)?;
        }
        self.give(&path, user)
    }
}

/// What a directory holds, by name. Empty if it cannot be read.
pub(crate) fn entries(directory: &Path) -> Vec<PathBuf> {
    let all = directory.read_dir().into_iter().flatten().flatten();
    let all = all.filter(|entry| entry.file_name() != "lost+found");
    let mut all = Vec::from_iter(all.map(|entry| entry.path()));
    all.sort();
    all
}

fn groups() -> Vec<(String, u32)> {
    let group = |line: &str| {
        let mut fields = line.split(':');
        Some((fields.next()?.to_owned(), fields.nth(1)?.parse().ok()?))
    };
    let text = fs::read_to_string("/etc/group").unwrap_or_default();
    text.lines().filter_map(group).collect()
}

pub(crate) fn group_name(gid: u32) -> Option<String> {
    let found = groups().into_iter().find(|(_, known)| *known == gid);
    found.map(|(name, _)| name)
}

/// Tests access as that user, so that groups, ACLs and parent directories count. The units hide some directories.
pub(crate) fn can_read(user: &str, path: &Path) -> bool {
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

pub(crate) fn at(path: &Path) -> impl Fn(io::Error) -> Error {
    move |error| {
        failed(format!("cannot create {}: {error}", path.display()))
            .remedy_is("fix the cause, then run the same command again")
    }
}
