//! Where an instance's files, sockets and units are. The package's units expect the same places.

use std::fs;
use std::path::{Path, PathBuf};

use base::Result;
use serde::{Deserialize, Serialize};

use crate::ServerRole;
use crate::instance_files::entries;

pub const VERIFIER_USER: &str = "dta-verifier";
/// This user runs the instance's off-site backup command, and its group may read the backup folder.
pub const OFFSITE_BACKUP_USER: &str = "dta-copy";
/// In an instance's directory: the operator's own program, which copies the backup folder off the machine.
pub const OFFSITE_BACKUP_COMMAND: &str = "copy-backup";
/// `dta remove` gives each of an instance's paths a suffix that begins with this text.
pub const REMOVED_INFIX: &str = ".removed-";
/// Below the root, every default path of an instance begins with one of these texts.
pub const PATH_PREFIXES: [&str; 4] = [ETC, "var/lib/dta", "var/backups/dta", "run/dta"];

const ETC: &str = "etc/dta";
/// The first D-TA's authority serves its metrics here, its proxy on the next port, and so on.
const FIRST_MONITOR_PORT: u16 = 9_464;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum InstanceKind {
    #[serde(rename = "d-ta")]
    Dta,
    #[serde(rename = "login")]
    Login,
}

impl InstanceKind {
    pub const ALL: [Self; 2] = [Self::Dta, Self::Login];

    /// What messages call an instance of this kind.
    pub fn noun(self) -> &'static str {
        match self {
            Self::Dta => "D-TA",
            Self::Login => "login service",
        }
    }

    /// The process that keeps the state.
    pub fn role(self) -> ServerRole {
        match self {
            Self::Dta => ServerRole::Authority,
            Self::Login => ServerRole::Verifier,
        }
    }

    /// All servers of this kind, in the order in which they start.
    pub fn roles(self) -> [ServerRole; 3] {
        match self {
            Self::Dta => [ServerRole::Hsm, ServerRole::Authority, ServerRole::Proxy],
            Self::Login => [
                ServerRole::Verifier,
                ServerRole::Portal,
                ServerRole::Console,
            ],
        }
    }

    /// The user who owns the state and the backup folder.
    pub fn user(self) -> &'static str {
        self.role().user()
    }

    /// The users of the services that every instance of this kind has.
    pub fn users(self) -> &'static [&'static str] {
        match self {
            Self::Dta => &["dta-hsm", "dta-authority", "dta-proxy"],
            Self::Login => &[VERIFIER_USER, "dta-portal"],
        }
    }

    /// The kind's name in `/var/lib`, `/var/backups` and `/run`.
    pub fn directory(self) -> &'static str {
        match self {
            Self::Dta => "dta",
            Self::Login => "dta-login",
        }
    }

    pub fn systemd_target(self, name: &str) -> String {
        format!("{}@{name}.target", self.directory())
    }
}

/// One D-TA or login on this machine. It need not exist yet.
#[derive(Clone, Debug)]
pub struct Instance {
    /// An instance whose files lie in `/etc/dta` itself has that path as its name.
    pub name: String,
    pub root: PathBuf,
    /// Whether each process runs as its own user.
    pub is_system: bool,
}

impl Instance {
    pub fn at(name: &str, root: &Path) -> Self {
        Self {
            name: name.to_owned(),
            root: root.to_owned(),
            is_system: root == Path::new("/"),
        }
    }

    /// Every instance that configures a process below the absolute path `root`, by name.
    pub fn all(root: &Path) -> Result<Vec<Self>> {
        let mut all = Self::candidates(root)?;
        all.retain(Self::is_configured);
        Ok(all)
    }

    /// Every directory that could be an instance's, such as that of a login service that has only sent its request.
    pub fn candidates(root: &Path) -> Result<Vec<Self>> {
        let etc = root.join(ETC);
        let inner = entries(&etc)?;
        let names = inner.iter().filter_map(|path| path.file_name()?.to_str());
        let names = names.filter(|name| !name.contains(REMOVED_INFIX));
        let names = names.chain(etc.to_str());
        Ok(names.map(|name| Self::at(name, root)).collect())
    }

    /// The D-TA with this operator socket, if setup has laid it out.
    pub fn from_operator_socket(socket: &Path) -> Option<Self> {
        let socket = socket.canonicalize().ok()?;
        let name = socket.parent()?.file_name()?.to_str()?;
        let instance = Self::at(name, socket.ancestors().nth(4)?);
        let is_it = socket.starts_with(instance.socket_dir(InstanceKind::Dta));
        (is_it && instance.has_role(ServerRole::Authority)).then_some(instance)
    }

    /// The instance with this configuration file, if setup has laid it out.
    pub fn from_config_file(file: &Path) -> Option<Self> {
        let file = std::path::absolute(file).ok()?;
        let name = file.parent()?.file_name()?.to_str()?;
        let instance = Self::at(name, file.ancestors().nth(4)?);
        (file == instance.config_file(instance.kind()?.role())).then_some(instance)
    }

    /// Whether the instance has a directory of its own in `/etc/dta`. Only then has it a backup folder and timers.
    pub fn is_named(&self) -> bool {
        !self.name.starts_with('/')
    }

    /// Whether the directory configures a server. A console alone makes no instance.
    pub fn is_configured(&self) -> bool {
        InstanceKind::ALL
            .into_iter()
            .flat_map(InstanceKind::roles)
            .any(|role| role != ServerRole::Console && self.has_role(role))
    }

    /// Whether this machine runs that process for the instance.
    pub fn has_role(&self, role: ServerRole) -> bool {
        self.config_file(role).exists()
    }

    /// `None` unless the instance has an authority or a verifier.
    pub fn kind(&self) -> Option<InstanceKind> {
        InstanceKind::ALL
            .into_iter()
            .find(|kind| self.has_role(kind.role()))
    }

    /// The directory of the instance's configuration.
    pub fn config_dir(&self) -> PathBuf {
        self.dir_under(ETC)
    }

    /// A file in the instance's directory. An absolute path stays as it is.
    pub fn etc(&self, file: &str) -> PathBuf {
        self.config_dir().join(file)
    }

    /// The configuration file of one process.
    pub fn config_file(&self, role: ServerRole) -> PathBuf {
        self.etc(&role.config_file_name())
    }

    /// Where setup puts the state. The configuration may name another place.
    pub fn default_state_dir(&self, kind: InstanceKind) -> PathBuf {
        self.dir_under(&format!("var/lib/{}", kind.directory()))
    }

    /// Where setup puts a D-TA's last checkpoint, unless the operator names another disk.
    pub fn default_anchor_dir(&self) -> PathBuf {
        self.dir_under("var/lib/dta-anchor")
    }

    /// Where SoftHSM2 keeps the token of a trial.
    pub fn softhsm_dir(&self) -> PathBuf {
        self.dir_under("var/lib/dta-hsm")
    }

    /// The backup folder.
    pub fn backup_folder(&self, kind: InstanceKind) -> PathBuf {
        self.dir_under(&format!("var/backups/{}", kind.directory()))
    }

    /// The directory of the instance's sockets.
    pub fn socket_dir(&self, kind: InstanceKind) -> PathBuf {
        self.dir_under(&format!("run/{}", kind.directory()))
    }

    /// The authority's operator socket. A caller who may not read the configuration gets the usual one.
    pub fn operator_socket(&self) -> PathBuf {
        self.path_setting(ServerRole::Authority, "operator_socket")
            .unwrap_or_else(|_| self.socket_dir(InstanceKind::Dta).join("operator.sock"))
    }

    fn dir_under(&self, parent: &str) -> PathBuf {
        self.root.join(parent).join(&self.name)
    }

    pub fn unit(&self, role: ServerRole) -> String {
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
        format!(" --root {}", base::paths::shell_quote(&self.root))
    }

    /// The first port of each pair that no other instance on this machine is known to use.
    pub fn monitor_ports(&self) -> impl Iterator<Item = u16> {
        let taken: String = Self::all(&self.root)
            .unwrap_or_default()
            .iter()
            .filter(|other| other.name != self.name)
            .flat_map(|other| {
                [
                    ServerRole::Authority,
                    ServerRole::Verifier,
                    ServerRole::Console,
                ]
                .map(|role| other.config_file(role))
            })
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
