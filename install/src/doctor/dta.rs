//! The `dta doctor` checks for a D-TA.

use std::path::{Path, PathBuf};

use base::time::unix_seconds;
use cli_support::operator_client::{OperatorSocketArgs, manifest_chain};
use cli_support::settings::is_same_socket;
use cli_support::{InstanceKind, ServerRole};
use operator_protocol::operator::StatusReport;
use rustix::process::Resource;

use super::files::FREE_SPACE_REMEDY;
use super::{DoctorTopic, FindingLevel, InstanceChecker, dta_health, hsms, outages, with_timeout};

const ARCHIVE_REMEDY: &str = "free space there; `dta audit archive --out DIR --remove` moves old log shards to DIR, on another disk";

impl InstanceChecker<'_> {
    /// Takes the configuration of each role that this machine has, if it is valid.
    pub(super) fn check_dta(
        &mut self,
        hsm: Option<hsm::Config>,
        authority: Option<authority::Config>,
        proxy: Option<proxy::Config>,
    ) {
        let hsm = hsm.filter(|_| !self.uses_another_hsm_config());

        if let Some(authority) = &authority {
            self.check_configs_agree(hsm.as_ref(), authority, proxy.as_ref());
        }
        if let Some(hsm) = &hsm {
            self.check_hsm(hsm);
        }
        if let Some(proxy) = &proxy {
            self.check_proxy_settings(proxy);
        }
        if let Some(authority) = &authority {
            self.check_authority(authority, proxy.as_ref());
            self.check_recoverability();
        }
        if let Some(proxy) = &proxy {
            self.check_proxy_answers(proxy, authority.as_ref());
            self.check_degraded(
                ServerRole::Proxy,
                proxy.monitor_listen,
                proxy.monitor_callers.as_deref(),
            );
        }
    }

    fn check_configs_agree(
        &mut self,
        hsm: Option<&hsm::Config>,
        authority: &authority::Config,
        proxy: Option<&proxy::Config>,
    ) {
        if let Some(hsm) = hsm {
            let mut sockets = authority
                .other_hsm_sockets
                .iter()
                .chain([&authority.hsm_socket]);
            if !sockets.any(|socket| is_same_socket(socket, &hsm.socket)) {
                self.record_mismatch("`socket` in hsm.toml", "`hsm_socket` in authority.toml");
            }
            let key = "`allow_users` in hsm.toml";
            self.check_admitted(ServerRole::Authority, &hsm.allow_users, key);
        }

        let Some(proxy) = proxy else { return };
        if let Some(socket) = &proxy.authority_socket {
            if !is_same_socket(socket, &authority.proxy_socket) {
                self.record_mismatch(
                    "`authority_socket` in proxy.toml",
                    "`proxy_socket` in authority.toml",
                );
            }
            let key = "`proxy_users` in authority.toml";
            self.check_admitted(ServerRole::Proxy, &authority.proxy_users, key);
        }
        if proxy.public_authority != authority.public_authority {
            self.record_mismatch(
                "`public_authority` in proxy.toml",
                "`public_authority` in authority.toml",
            );
        }
    }

    /// Checks the files of one end of the link between a proxy and its authority.
    fn check_link_files(&mut self, role: ServerRole, [cert, key, ca]: [&Option<PathBuf>; 3]) {
        if let Some(key) = key {
            self.check_secret_file(key, FindingLevel::Warn);
        }
        for path in [cert, key, ca].into_iter().flatten() {
            self.check_readable(role, path);
        }
    }

    fn check_proxy_settings(&mut self, proxy: &proxy::Config) {
        let role = ServerRole::Proxy;
        self.check_public_certificate(role);
        self.check_link_certificates(proxy::link_certificates(proxy));

        let link = [
            &proxy.authority_cert,
            &proxy.authority_key,
            &proxy.authority_ca,
        ];
        self.check_link_files(role, link);

        self.check_limit(role, "LimitNOFILE", Resource::Nofile, proxy.needed_files());
        self.check_socket_unit(role, "listen", proxy.listen);
    }

    fn check_authority(&mut self, config: &authority::Config, proxy: Option<&proxy::Config>) {
        let role = ServerRole::Authority;
        self.check_link_certificates(authority::certificates(config));
        let link = [
            &config.proxy_tls_cert,
            &config.proxy_tls_key,
            &config.proxy_ca,
        ];
        self.check_link_files(role, link);

        self.check_limit(
            role,
            "LimitNOFILE",
            Resource::Nofile,
            authority::NEEDED_FILES,
        );
        self.check_limit(role, "LimitMEMLOCK", Resource::Memlock, 4 << 20);
        if let Some(address) = config.monitor_listen {
            self.check_socket_unit(role, "monitor_listen", address.get());
        }

        let state =
            self.check_data_directory(role, &config.state_dir, 1_024, 0o077, ARCHIVE_REMEDY);
        let anchor =
            self.check_data_directory(role, &config.anchor_dir, 1, 0o002, FREE_SPACE_REMEDY);
        if state.is_some() && state == anchor {
            let step = match self.is_in_containers() {
                true => "put the volume `anchor` on another disk",
                false => "mount another disk there",
            };
            self.warn(
                DoctorTopic::Disk,
                "`anchor_dir` and `state_dir` share a disk",
                format!("{step}, so that one snapshot cannot roll back both"),
            );
        }

        hsms::refresh_tokens(config);
        let socket = OperatorSocketArgs::from_path(config.operator_socket.clone());
        match socket.status() {
            Ok(status) => {
                self.check_running_authority(config, &status);
                self.check_program(&status);
                match self.instance() {
                    Some(instance) => self.check_backup_folder(&instance, InstanceKind::Dta),
                    None => self.check_last_backup(&status),
                }

                if let Ok(chain) = manifest_chain(&socket) {
                    if let Some(instance) = self.instance() {
                        self.check_installed_vkey(&instance, &chain);
                    }
                    self.check_unlock_set(&chain);
                }
                self.check_monitoring(config.monitor_listen.map(|address| address.get()), proxy);
            }
            Err(error) if self.has_file(&config.operator_socket) => {
                self.record_error(DoctorTopic::Service, &error)
            }
            Err(_) if self.is_being_restored() => {}
            Err(_) => self.check_stopped_authority(config),
        }
    }

    fn check_stopped_authority(&mut self, config: &authority::Config) {
        if self.check_start_blocked(config) {
            return;
        }

        let database = config.state_dir.join("state.db");
        if matches!(with_timeout(move || database.try_exists()), Some(Ok(false))) {
            let remedy = match self.instance() {
                Some(instance) => format!("dta init {}{}", self.name, instance.root_flag()),
                None => "follow docs/guide/dta/install.md".to_owned(),
            };
            return self.suggest(
                DoctorTopic::Ceremony,
                "the D-TA is not initialised yet",
                remedy,
            );
        }

        let what = "the authority is not running; backups are checked later";
        self.record_stopped(InstanceKind::Dta, what, outages::was_unlocked(config));
    }

    fn check_running_authority(&mut self, config: &authority::Config, status: &StatusReport) {
        let level_if_sealed = match status.not_issuing_reason() {
            None => {
                self.record_ok(DoctorTopic::Service, "the D-TA is issuing");
                FindingLevel::Fail
            }
            Some(_) => self.level_when_down(outages::was_unlocked(config)),
        };

        for fault in dta_health::judge(status, level_if_sealed, &self.instance_flag()) {
            self.record(fault.level, fault.topic, fault.what, fault.remedy);
        }
        self.describe_authority_hsms(status);
    }

    /// Whether the authority runs `dta-authority` from beside this program, or else this program.
    fn check_program(&mut self, status: &StatusReport) {
        let Ok(own) = std::env::current_exe() else {
            return;
        };

        let is_running = |path: &Path| {
            authority::sha256_of(path).is_ok_and(|hash| status.binary == Some(base::Hex(hash)))
        };
        if is_running(&own.with_file_name("dta-authority")) || is_running(&own) {
            return self.record_ok(
                DoctorTopic::Program,
                "the authority runs the installed program, so no restart is needed",
            );
        }

        self.warn(
            DoctorTopic::Program,
            "the running authority differs from the installed program",
            "restart the authority when enough holders are available to unlock it (docs/guide/operations/upgrade.md)",
        );
    }

    /// Checks the age of the last backup of a D-TA that has no backup folder.
    fn check_last_backup(&mut self, status: &StatusReport) {
        match status
            .last_backup
            .map(|time| unix_seconds().saturating_sub(time) / 3_600)
        {
            Some(hours @ ..48) => self.record_ok(
                DoctorTopic::Backup,
                format!("the last backup is {hours} h old"),
            ),
            _ => self.warn(
                DoctorTopic::Backup,
                "no backup was created in the last two days",
                format!(
                    "run `dta backup --out FILE{}`, and {}",
                    self.instance_flag(),
                    self.backup_schedule_hint()
                ),
            ),
        }
    }
}
