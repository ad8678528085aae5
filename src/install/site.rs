//! Where one D-TA or login lives on this machine, and how its files get their owners.

use std::fs::{self, Permissions};
use std::io;
use std::os::unix::fs::{MetadataExt, PermissionsExt, lchown};
use std::path::{Path, PathBuf};
use std::process::Command;

use base::files::{self, Privacy};
use base::{Error, Exit, Result};
use ceremony::cli::installed::{installed, logins};
use subtle::ConstantTimeEq;
use zeroize::Zeroizing;

use super::failed;

pub(super) const VERIFIER: &str = "dta-verifier";
pub(super) const DTA_USERS: [&str; 3] = ["dta-hsm", "dta-authority", "dta-proxy"];
pub(super) const LOGIN_USERS: [&str; 2] = [VERIFIER, "dta-portal"];
/// The first D-TA's authority serves its metrics here, its proxy on the next port, and so on.
const FIRST_MONITOR_PORT: u16 = 9_464;

pub(super) struct Site {
    pub(super) name: String,
    pub(super) root: PathBuf,
    /// Whether each process runs as its own user.
    pub(super) is_system: bool,
    /// Whether standard output is kept for JSON.
    pub(super) is_quiet: bool,
}

impl Site {
    /// A site that is about to be written, for services that run as `users`.
    pub(super) fn new(name: &str, root: &Path, is_quiet: bool, users: &[&str]) -> Result<Self> {
        let site = Self::at(name, root, is_quiet);
        if site.is_system && !rustix::process::geteuid().is_root() {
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
    pub(super) fn behind(socket: &Path) -> Option<Self> {
        let socket = socket.canonicalize().ok()?;
        let name = socket.parent()?.file_name()?.to_str()?;
        let site = Self::at(name, socket.ancestors().nth(4)?, true);
        let is_it = socket.starts_with(site.place("run/dta"));
        (is_it && site.etc("authority.toml").exists()).then_some(site)
    }

    fn at(name: &str, root: &Path, is_quiet: bool) -> Self {
        Self {
            name: name.to_owned(),
            root: root.to_owned(),
            is_system: root == Path::new("/"),
            is_quiet,
        }
    }

    pub(super) fn has_systemd(&self) -> bool {
        self.is_system && Path::new("/run/systemd/system").exists()
    }

    /// Whether its HSM is SoftHSM2.
    pub(super) fn is_trial(&self) -> bool {
        let config = hsm::Config::read(&self.etc("hsm.toml"));
        config.is_ok_and(|config| config.module.ends_with("libsofthsm2.so"))
    }

    pub(super) fn proxy(&self) -> Option<proxy::Config> {
        service::config::load(&self.etc("proxy.toml")).ok()
    }

    /// The proxy's certificate chain.
    pub(super) fn chain(&self) -> Option<PathBuf> {
        self.proxy()?.tls_cert.canonicalize().ok()
    }

    /// The CA that setup has made, while the proxy has the certificate from it.
    pub(super) fn own_ca(&self) -> Option<PathBuf> {
        let is_own = self.chain()? == self.etc("tls.pem");
        Some(self.etc("ca.pem")).filter(|ca| is_own && ca.exists())
    }

    pub(super) fn write_missing(&self, texts: &[(PathBuf, String)]) -> Result {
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
    pub(super) fn refuse_others<'a>(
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

    pub(super) fn place(&self, parent: &str) -> PathBuf {
        self.root.join(parent).join(&self.name)
    }

    pub(super) fn etc(&self, file: &str) -> PathBuf {
        self.place("etc/dta").join(file)
    }

    pub(super) fn configuration(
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

    pub(super) fn drop_in(&self, role: &str, kind: &str, text: String) -> (PathBuf, String) {
        (
            self.root.join(format!(
                "etc/systemd/system/dta-{role}@{}.{kind}.d/10-setup.conf",
                self.name
            )),
            text,
        )
    }

    /// The first pair of ports that no other D-TA on this machine uses.
    pub(super) fn monitor_port(&self) -> u16 {
        let others = installed(&self.root)
            .into_iter()
            .chain(logins(&self.root))
            .filter(|(name, _)| *name != self.name);
        let taken: String = others
            .flat_map(|(_, directory)| {
                ["authority.toml", "verifier.toml"].map(|file| directory.join(file))
            })
            .flat_map(fs::read_to_string)
            .collect();
        (FIRST_MONITOR_PORT..u16::MAX)
            .step_by(2)
            .find(|port| !taken.contains(&format!(":{port}\"")))
            .unwrap_or(FIRST_MONITOR_PORT)
    }

    /// The user and group id, or `None` if the caller owns everything.
    pub(super) fn account(&self, user: &str) -> Result<Option<(u32, u32)>> {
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

    pub(super) fn give(&self, path: &Path, user: &str) -> Result {
        let (uid, gid) = self.account(user)?.unzip();
        lchown(path, uid, gid).map_err(at(path))
    }

    /// Never takes over a directory that holds another user's files.
    pub(super) fn private_directory(&self, path: &Path, user: &str) -> Result {
        fs::create_dir_all(path).map_err(at(path))?;
        if fs::read_dir(path).map_err(at(path))?.next().is_none() {
            fs::set_permissions(path, Permissions::from_mode(0o700)).map_err(at(path))?;
            return self.give(path, user);
        }
        let owner = fs::metadata(path).map_err(at(path))?.uid();
        if self.account(user)?.is_none_or(|(uid, _)| uid == owner) {
            return Ok(());
        }
        let what = format!(
            "{} is not empty and does not belong to {user}",
            path.display()
        );
        Err(Error::new(Exit::Conflict, what).remedy_is("give the D-TA a directory of its own"))
    }

    /// Writes a secret file, unless it already exists.
    pub(super) fn secret(&self, file: &str, content: &[u8], user: &str) -> Result {
        let path = self.etc(file);
        if !path.exists() {
            files::create(&path, content, Privacy::Secret)?;
        }
        self.give(&path, user)
    }
}

/// Tests access as that user, so that groups, ACLs and parent directories count. The units hide some directories.
pub(super) fn can_read(user: &str, path: &Path) -> bool {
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

pub(super) fn at(path: &Path) -> impl Fn(io::Error) -> Error {
    move |error| {
        failed(format!("cannot create {}: {error}", path.display()))
            .remedy_is("fix the cause, then run the same command again")
    }
}
