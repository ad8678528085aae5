//! Where an instance's files, sockets and units are. The package's units expect the same places.

use std::fs;
use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};

use crate::files::entries;

pub const VERIFIER: &str = "dta-verifier";
/// This user runs the instance's off-site backup command, and its group may read the backup folder.
pub const COPIER: &str = "dta-copy";
/// In an instance's directory: the operator's own program, which copies the backup folder off the machine.
pub const COPY_COMMAND: &str = "copy-backup";
/// This file is in an instance's directory from the beginning of a ceremony until its records are verified.
pub const FOUNDING: &str = "founding";
/// This file is in an instance's directory while a restore is under way.
pub const RESTORING: &str = "restoring";
/// Below the root, every default path of an instance begins with one of these texts.
pub const PLACES: [&str; 4] = [ETC, "var/lib/dta", "var/backups/dta", "run/dta"];

const ETC: &str = "etc/dta";
/// A directory is an instance's if it configures one of these processes.
const ROLES: [&str; 5] = ["hsm", "authority", "proxy", "verifier", "portal"];
/// The first D-TA's authority serves its metrics here, its proxy on the next port, and so on.
const FIRST_MONITOR_PORT: u16 = 9_464;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Kind {
    #[serde(rename = "d-ta")]
    Dta,
    #[serde(rename = "login")]
    Login,
}

impl Kind {
    pub const ALL: [Self; 2] = [Self::Dta, Self::Login];

    /// What messages call an instance of this kind.
    pub fn noun(self) -> &'static str {
        match self {
            Self::Dta => "D-TA",
            Self::Login => "login",
        }
    }

    /// The process that keeps the state.
    pub fn role(self) -> &'static str {
        match self {
            Self::Dta => "authority",
            Self::Login => "verifier",
        }
    }

    /// The user who owns the state and the backup folder.
    pub fn user(self) -> &'static str {
        match self {
            Self::Dta => "dta-authority",
            Self::Login => VERIFIER,
        }
    }

    /// The users of the services that every instance of this kind has.
    pub fn users(self) -> &'static [&'static str] {
        match self {
            Self::Dta => &["dta-hsm", "dta-authority", "dta-proxy"],
            Self::Login => &[VERIFIER, "dta-portal"],
        }
    }

    /// The kind's name in `/var/lib`, `/var/backups` and `/run`.
    pub fn directory(self) -> &'static str {
        match self {
            Self::Dta => "dta",
            Self::Login => "dta-login",
        }
    }

    pub fn target(self, name: &str) -> String {
        format!("{}@{name}.target", self.directory())
    }
}

/// One D-TA or login on this machine. It need not exist yet.
#[derive(Clone, Debug)]
pub struct Site {
    /// An instance whose files lie in `/etc/dta` itself has that path as its name.
    pub name: String,
    pub root: PathBuf,
    /// Whether each process runs as its own user.
    pub is_system: bool,
}

impl Site {
    pub fn at(name: &str, root: &Path) -> Self {
        Self {
            name: name.to_owned(),
            root: root.to_owned(),
            is_system: root == Path::new("/"),
        }
    }

    /// Every instance that configures a process below the absolute path `root`, by name.
    pub fn all(root: &Path) -> Vec<Self> {
        let mut all = Self::directories(root);
        all.retain(|site| ROLES.iter().any(|role| site.has(role)));
        all
    }

    /// Every directory that could be an instance's, such as that of a login service that has only sent its request.
    pub fn directories(root: &Path) -> Vec<Self> {
        let etc = root.join(ETC);
        let inner = entries(&etc);
        let names = inner.iter().filter_map(|path| path.file_name()?.to_str());
        let names = names.chain(etc.to_str());
        names.map(|name| Self::at(name, root)).collect()
    }

    /// The D-TA with this operator socket, if setup has laid it out.
    pub fn behind(socket: &Path) -> Option<Self> {
        let socket = socket.canonicalize().ok()?;
        let name = socket.parent()?.file_name()?.to_str()?;
        let site = Self::at(name, socket.ancestors().nth(4)?);
        let is_it = socket.starts_with(site.sockets(Kind::Dta));
        (is_it && site.has("authority")).then_some(site)
    }

    /// The instance with this configuration file, if setup has laid it out.
    pub fn configured_by(file: &Path) -> Option<Self> {
        let file = std::path::absolute(file).ok()?;
        let name = file.parent()?.file_name()?.to_str()?;
        let site = Self::at(name, file.ancestors().nth(4)?);
        (file == site.config(site.kind()?.role())).then_some(site)
    }

    /// Whether the instance has a directory of its own in `/etc/dta`. Only then has it a backup folder and timers.
    pub fn is_named(&self) -> bool {
        !self.name.starts_with('/')
    }

    /// Whether this machine runs that process for the instance.
    pub fn has(&self, role: &str) -> bool {
        self.config(role).exists()
    }

    /// `None` unless the instance has an authority or a verifier.
    pub fn kind(&self) -> Option<Kind> {
        Kind::ALL.into_iter().find(|kind| self.has(kind.role()))
    }

    /// The directory of the instance's configuration.
    pub fn directory(&self) -> PathBuf {
        self.place(ETC)
    }

    /// A file in the instance's directory. An absolute path stays as it is.
    pub fn etc(&self, file: &str) -> PathBuf {
        self.directory().join(file)
    }

    /// The configuration file of one process.
    pub fn config(&self, role: &str) -> PathBuf {
        self.etc(&format!("{role}.toml"))
    }

    /// Where setup puts the state. The configuration may name another place.
    pub fn usual_state(&self, kind: Kind) -> PathBuf {
        self.place(&format!("var/lib/{}", kind.directory()))
    }

    /// Where setup puts a D-TA's last checkpoint, unless the operator names another disk.
    pub fn usual_anchor(&self) -> PathBuf {
        self.place("var/lib/dta-anchor")
    }

    /// Where SoftHSM2 keeps the token of a trial.
    pub fn tokens(&self) -> PathBuf {
        self.place("var/lib/dta-hsm")
    }

    /// The backup folder.
    pub fn folder(&self, kind: Kind) -> PathBuf {
        self.place(&format!("var/backups/{}", kind.directory()))
    }

    /// The directory of the instance's sockets.
    pub fn sockets(&self, kind: Kind) -> PathBuf {
        self.place(&format!("run/{}", kind.directory()))
    }

    /// The authority's operator socket. A caller who may not read the configuration gets the usual one.
    pub fn operator_socket(&self) -> PathBuf {
        self.path("authority", "operator_socket")
            .unwrap_or_else(|_| self.sockets(Kind::Dta).join("operator.sock"))
    }

    fn place(&self, parent: &str) -> PathBuf {
        self.root.join(parent).join(&self.name)
    }

    pub fn unit(&self, role: &str) -> String {
        format!("dta-{role}@{}.service", self.name)
    }

    pub fn has_systemd(&self) -> bool {
        self.is_system && Path::new("/run/systemd/system").exists()
    }

    /// What a suggested command needs beside the name, in order to find this instance.
    pub fn root_flag(&self) -> String {
        if self.is_system {
            return String::new();
        }
        format!(" --root {}", base::paths::shell_word(&self.root))
    }

    /// The first port of each pair that no other instance on this machine uses.
    pub fn monitor_ports(&self) -> impl Iterator<Item = u16> {
        let taken: String = Self::all(&self.root)
            .iter()
            .filter(|other| other.name != self.name)
            .flat_map(|other| ["authority", "verifier", "console"].map(|role| other.config(role)))
            .flat_map(fs::read_to_string)
            .collect();

        (FIRST_MONITOR_PORT..u16::MAX)
            .step_by(2)
            .filter(move |port| !taken.contains(&format!(":{port}\"")))
    }

    pub fn monitor_port(&self) -> u16 {
        self.monitor_ports().next().unwrap_or(FIRST_MONITOR_PORT)
    }
}
