//! The HSMs of a D-TA, and where this machine has the configuration of each.
//!
//! The manifest says which HSMs there are. `hsm_socket` and `other_hsm_sockets` lead from those to their `dta hsm`
//! processes. The doctor, the backup and the restore all go by this list, and never by the instance's own `hsm.toml`,
//! which may be that of an HSM that has been removed.

use std::path::{Path, PathBuf};

use base::Result;
use cli_support::instance_files::{entries, may_exist};
use cli_support::settings::is_same_socket;
use cli_support::{Instance, ServerRole};
use operator_protocol::operator::{HsmStatus, StatusReport};
use quorum::{HsmKey, Manifest};

use crate::backup::has_extension;

/// The modules whose devices never export a key, by a part of their file's name.
const MODULES_WITHOUT_BACKUPS: [&str; 2] = ["tpm2_pkcs11", "yubihsm_pkcs11"];
/// Every YubiHSM 2 has this label, also behind p11-kit.
const YUBIHSM_LABEL: &str = "YubiHSM";

/// One HSM of the current manifest.
pub(crate) struct CurrentHsm {
    pub(crate) key: HsmKey,
    /// `None` if no configuration on this machine leads to it.
    pub(crate) service: Option<HsmServiceConfig>,
}

/// The configuration of one `dta hsm` process.
#[derive(Clone)]
pub(crate) struct HsmServiceConfig {
    /// The instance whose directory has the file. That of a second HSM usually has nothing else.
    pub(crate) instance: Instance,
    pub(crate) file: PathBuf,
    config: hsm::Config,
}

impl CurrentHsm {
    /// The HSMs of `manifest`, the active one first. `status` is that of the running authority. A file that cannot be
    /// read leads to no HSM.
    pub(crate) fn all(
        instance: &Instance,
        manifest: &Manifest,
        status: Option<&StatusReport>,
    ) -> Vec<Self> {
        let services = HsmServiceConfig::discover(instance);
        let behind = |socket: &Path| services.iter().find(|service| service.listens_on(socket));
        let configured = Vec::from_iter(
            sockets(instance)
                .unwrap_or_default()
                .iter()
                .filter_map(|socket| behind(socket)),
        );
        let active = active_socket(instance).and_then(|socket| behind(&socket));

        let answered_on = |key: &HsmKey| {
            let mut reported = status.iter().flat_map(|status| &status.hsms);
            match reported.find(|hsm| hsm.serial == key.hsm.as_str()) {
                Some(HsmStatus {
                    socket: Some(socket),
                    ..
                }) => Some(behind(&instance.etc(socket))),
                Some(HsmStatus { in_use: true, .. }) => Some(active),
                _ => (manifest.hsm_keys.len() == 1).then_some(active),
            }
        };

        // The rest are down, or were added after the authority started. Tokens may have the same label, so a
        // configuration that belongs to one HSM is no candidate for the next. Another D-TA's is none either.
        let unattached = services
            .iter()
            .filter(|service| service.instance.kind().is_none());
        let mut taken =
            Vec::from_iter(manifest.hsm_keys.iter().filter_map(|key| answered_on(key)?));

        let mut all = Vec::new();
        for key in &manifest.hsm_keys {
            let service = answered_on(key).unwrap_or_else(|| {
                let is_free = |service: &&HsmServiceConfig| {
                    taken.iter().all(|other| other.file != service.file)
                };
                let candidates = configured.iter().copied().chain(unattached.clone());
                candidates
                    .filter(is_free)
                    .find(|service| service.selects_token(key))
            });
            taken.extend(service);
            all.push(Self {
                key: key.clone(),
                service: service.cloned(),
            });
        }

        let active_file = active.map(|service| &service.file);
        all.sort_by_key(|hsm| hsm.service.as_ref().map(|service| &service.file) != active_file);
        all
    }

    /// Whether the HSM's vendor offers any backup of the keys that a D-TA generates.
    pub(crate) fn can_be_backed_up(&self) -> bool {
        let has_no_backups = |service: &HsmServiceConfig| {
            let module = service.config.module.to_string_lossy();
            MODULES_WITHOUT_BACKUPS
                .iter()
                .any(|name| module.contains(name))
        };
        self.key.token_label.as_str() != YUBIHSM_LABEL
            && !self.service.as_ref().is_some_and(has_no_backups)
    }

    pub(crate) fn is_softhsm(&self) -> bool {
        self.service
            .as_ref()
            .is_some_and(HsmServiceConfig::is_softhsm)
    }
}

impl std::fmt::Display for CurrentHsm {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{} (serial {})", self.key.token_label, self.key.hsm)
    }
}

impl HsmServiceConfig {
    /// The process behind `hsm_socket`.
    pub(crate) fn active(instance: &Instance) -> Option<Self> {
        let socket = active_socket(instance)?;
        let mut services = Self::discover(instance).into_iter();
        services.find(|service| service.listens_on(&socket))
    }

    /// Every instance's `hsm.toml`, and any other such file in the given instance's directory. That instance's files
    /// come first.
    fn discover(instance: &Instance) -> Vec<Self> {
        let usual = instance.config_file(ServerRole::Hsm);
        let mut own = entries(&instance.config_dir()).unwrap_or_default();
        own.retain(|file| has_extension(file, &["toml"]) && *file != usual);
        own.insert(0, usual);
        let mut files = Vec::from_iter(own.into_iter().map(|file| (instance.clone(), file)));
        for other in Instance::all(&instance.root).unwrap_or_default() {
            if other.is_named() && other.name != instance.name {
                files.push((other.clone(), other.config_file(ServerRole::Hsm)));
            }
        }

        let read = |(instance, file): (Instance, PathBuf)| {
            let config = hsm::Config::read(&file).ok()?;
            Some(Self {
                instance,
                file,
                config,
            })
        };
        files.into_iter().filter_map(read).collect()
    }

    pub(crate) fn socket(&self) -> &Path {
        &self.config.socket
    }

    fn listens_on(&self, socket: &Path) -> bool {
        is_same_socket(&self.config.socket, socket)
    }

    /// Whether the file selects this HSM's token.
    fn selects_token(&self, key: &HsmKey) -> bool {
        let config = &self.config;
        match config
            .replaces_serial
            .as_ref()
            .or(config.token_serial.as_ref())
        {
            Some(serial) => serial == key.hsm.as_str(),
            None => config.token_label == key.token_label.as_str(),
        }
    }

    /// Whether this is the instance's `hsm.toml`, which the unit `dta-hsm@NAME` reads.
    pub(crate) fn has_unit(&self) -> bool {
        self.file == self.instance.config_file(ServerRole::Hsm)
    }

    /// `None` for a PIN that only systemd can hand out.
    pub(crate) fn pin_file(&self) -> Option<PathBuf> {
        Some(PathBuf::from(self.config.pin_file.to_string())).filter(|file| may_exist(file))
    }

    fn is_softhsm(&self) -> bool {
        self.config.module.ends_with("libsofthsm2.so")
    }

    /// The directory of a SoftHSM2 token that `dta setup` has made.
    pub(crate) fn token_directory(&self) -> Option<PathBuf> {
        let has_own_token = self.is_softhsm() && may_exist(&self.instance.etc("softhsm2.conf"));
        Some(self.instance.softhsm_dir()).filter(|tokens| has_own_token && may_exist(tokens))
    }
}

fn active_socket(instance: &Instance) -> Option<PathBuf> {
    instance
        .resolved_path(ServerRole::Authority, "hsm_socket")
        .ok()?
}

/// `hsm_socket`, and then `other_hsm_sockets`.
pub(crate) fn sockets(instance: &Instance) -> Result<Vec<PathBuf>> {
    let active = instance.resolved_path(ServerRole::Authority, "hsm_socket")?;
    Ok(active.into_iter().chain(other_sockets(instance)?).collect())
}

/// The sockets of the spare HSMs.
pub(crate) fn other_sockets(instance: &Instance) -> Result<Vec<PathBuf>> {
    let others = instance.setting(ServerRole::Authority, "other_hsm_sockets")?;
    Ok(others.iter().map(|socket| instance.etc(socket)).collect())
}
