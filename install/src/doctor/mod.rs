//! `dta doctor`: checks an installation, running or not, and suggests a remedy for each finding. It changes nothing.

mod certificates;
mod degraded;
mod holders;
mod hsms;
mod login;
mod network;
mod operations;
mod outages;
mod paths;
mod recoverability;
mod remedies;

use std::fmt::Display;
use std::fs;
use std::io;
use std::net::SocketAddr;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::mpsc;
use std::time::Duration;

use base::error::{ErrorContext, error_chain, failed};
use base::time::unix_seconds;
use base::{ExitKind, Result};
use cli_support::instance_files::can_read;
use cli_support::operator_client::{OperatorSocketArgs, manifest_chain};
use cli_support::output::{is_json, print_json};
use cli_support::{Instance, InstanceArgs, InstanceKind, ServerRole};
use operator_protocol::operator::{NotIssuingReason, StatusReport};
use rustix::process::{Resource, getrlimit};
use serde::Serialize;
use server_support::config::load;
use server_support::process::free_bytes;
use server_support::proxy_link::clock_warning;

use crate::systemd_units;
use cli_support::settings::is_same_socket;

const FREE_SPACE_REMEDY: &str = "free space there, or enlarge the disk";
const ARCHIVE_REMEDY: &str = "free space there; `dta audit archive --out DIR --remove` moves old log shards to DIR, on another disk";
const DISK_TIMEOUT: Duration = Duration::from_secs(10);

/// Check this machine's D-TAs and login services, and suggest fixes.
///
/// It exits with 1 if any check reports FAIL. It logs in to each HSM once.
#[derive(Debug, clap::Args)]
#[command(
    after_help = "Example: dta doctor east",
    arg = cli_support::name_argument("The D-TA or login service [default: all on this machine]")
)]
pub struct DoctorArgs {
    #[command(flatten)]
    instance: InstanceArgs,
    /// Check the configuration files in this directory.
    #[arg(long, value_name = "DIR", conflicts_with_all = ["InstanceArgs", "root"], help_heading = cli_support::BY_PATH_HEADING)]
    config_dir: Option<PathBuf>,
}

pub fn doctor(args: &DoctorArgs) -> Result {
    match &args.config_dir {
        Some(directory) => {
            let name = directory.display().to_string();
            report([InstanceChecker::collect_findings(
                None,
                name,
                directory.clone(),
                FindingLevel::Fail,
            )])
        }
        None => report(
            select_instances(&args.instance)?
                .iter()
                .map(|instance| check_instance(instance, FindingLevel::Fail)),
        ),
    }
}

/// Runs every check of one instance for a guided command, and prints nothing. An outage is only a warning here, because
/// the command may be about to end it.
pub(crate) fn examine(instance: &Instance) -> Vec<DoctorFinding> {
    check_instance(instance, FindingLevel::Warn)
}

fn check_instance(instance: &Instance, outage_level: FindingLevel) -> Vec<DoctorFinding> {
    InstanceChecker::collect_findings(
        Some(instance),
        instance.name.clone(),
        instance.config_dir(),
        outage_level,
    )
}

/// Prints the findings of each instance, and fails if a check has failed.
pub(crate) fn report(instances: impl IntoIterator<Item = Vec<DoctorFinding>>) -> Result {
    let mut findings = Vec::new();
    for instance_findings in instances {
        if let Some(first) = instance_findings.first().filter(|_| !is_json()) {
            println!("{}", first.dta);
            instance_findings.iter().for_each(DoctorFinding::print);
        }
        findings.extend(instance_findings);
    }

    let failures = findings
        .iter()
        .filter(|one| one.level == FindingLevel::Fail)
        .count();
    if is_json() {
        print_json(&serde_json::json!({ "ok": failures == 0, "findings": findings }))?;
    }

    match failures {
        0 => Ok(()),
        _ => Err(
            failed(format!("{failures} of {} checks failed", findings.len()))
                .remedy_is("apply the suggested fixes, then run `dta doctor` again"),
        ),
    }
}

fn select_instances(args: &InstanceArgs) -> Result<Vec<Instance>> {
    let all = Instance::all(&args.root)?;
    if args.name.is_none() && !all.is_empty() {
        return Ok(all);
    }

    let named = args.find_among("instance", |instance| {
        all.iter().any(|one| one.name == instance.name)
    });
    Ok(vec![named.with_exit(ExitKind::Failed)?])
}

#[derive(Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum FindingLevel {
    Ok,
    /// A step of the installation that is still to come.
    Next,
    Warn,
    Fail,
}

/// What a finding is about. The text and the JSON output show the same name.
#[derive(Clone, Copy, PartialEq, Eq, Serialize, strum::Display, strum::IntoStaticStr)]
#[serde(into = "&'static str")]
#[strum(serialize_all = "lowercase")]
pub(crate) enum DoctorTopic {
    Applications,
    Audit,
    Backup,
    Ceremony,
    Certificate,
    Clock,
    Configuration,
    Connections,
    Console,
    Copy,
    Database,
    Degraded,
    Disk,
    #[strum(serialize = "D-TA")]
    Dta,
    Group,
    Holders,
    Hsm,
    Import,
    Kept,
    Keys,
    Ldap,
    Limits,
    Logs,
    Mail,
    Monitoring,
    Names,
    Network,
    Paths,
    Permissions,
    Permits,
    Program,
    Proof,
    #[strum(serialize = "recovery key")]
    RecoveryKey,
    Restore,
    Revocations,
    Service,
    Sms,
    #[strum(serialize = "socket unit")]
    SocketUnit,
    #[strum(serialize = "stock clients")]
    StockClients,
    Units,
    Users,
    Verifiers,
}

#[derive(Serialize)]
pub(crate) struct DoctorFinding {
    dta: String,
    pub(crate) level: FindingLevel,
    pub(crate) topic: DoctorTopic,
    pub(crate) what: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) remedy: Option<String>,
}

impl DoctorFinding {
    fn print(&self) {
        let level = match self.level {
            FindingLevel::Ok => "ok",
            FindingLevel::Next => "next",
            FindingLevel::Warn => "WARN",
            FindingLevel::Fail => "FAIL",
        };
        println!("  {level:<5}{:<14}{}", self.topic, self.what);
        if let Some(remedy) = &self.remedy {
            println!("{:21}try: {remedy}", "");
        }
    }
}

/// Runs the checks of one directory of configuration files, and collects their findings.
struct InstanceChecker<'a> {
    /// `None` for a directory that the operator has named by its path.
    installed: Option<&'a Instance>,
    name: String,
    directory: PathBuf,
    /// The level of a failed unit, and of a service that does not serve.
    outage_level: FindingLevel,
    findings: Vec<DoctorFinding>,
}

impl InstanceChecker<'_> {
    fn collect_findings(
        installed: Option<&Instance>,
        name: String,
        directory: PathBuf,
        outage_level: FindingLevel,
    ) -> Vec<DoctorFinding> {
        let mut checker = InstanceChecker {
            installed,
            name,
            directory,
            outage_level,
            findings: Vec::new(),
        };
        checker.run();
        checker.findings
    }

    fn run(&mut self) {
        let hsm = self.read_config(ServerRole::Hsm, |path| {
            hsm::Config::read(path).map_err(base::Error::from)
        });
        let authority = self.read_config(ServerRole::Authority, |path| {
            Ok(load::<authority::Config>(path)?)
        });
        let proxy = self.read_config(ServerRole::Proxy, proxy::Config::read);
        self.check_login_service();

        if self.findings.is_empty() {
            return self.record(
                FindingLevel::Fail,
                DoctorTopic::Configuration,
                "no configuration files here",
                "name the directory that holds authority.toml",
            );
        }

        if self.is_being_restored() {
            self.record(
                FindingLevel::Next,
                DoctorTopic::Restore,
                "a restore is unfinished",
                "run the same `dta restore` again",
            );
        }

        let hsm = hsm.filter(|_| !self.uses_another_hsm_config());
        if let Some(authority) = &authority {
            self.check_configs_agree(hsm.as_ref(), authority, proxy.as_ref());
        }

        self.check_failed_units();
        self.check_outbound_proxy();
        self.check_clock();
        if let Some(hsm) = &hsm {
            self.check_hsm(hsm);
        }

        if let Some(proxy) = &proxy {
            self.check_public_certificate(ServerRole::Proxy);
            self.check_link_certificates(proxy::link_certificates(proxy));

            let link = [
                &proxy.authority_cert,
                &proxy.authority_key,
                &proxy.authority_ca,
            ]
            .into_iter()
            .flatten();
            proxy
                .authority_key
                .iter()
                .for_each(|key| self.check_secret_file(key, FindingLevel::Warn));
            for path in link {
                self.check_readable(ServerRole::Proxy, path);
            }

            self.check_limit(
                ServerRole::Proxy,
                "LimitNOFILE",
                Resource::Nofile,
                proxy.needed_files(),
            );
            self.check_socket_unit(ServerRole::Proxy, "listen", proxy.listen);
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

    /// Reads and checks a role's configuration, if it exists. A host need not have all three roles.
    fn read_config<T>(
        &mut self,
        role: ServerRole,
        read: impl FnOnce(&Path) -> Result<T>,
    ) -> Option<T> {
        let path =
            Some(self.directory.join(role.config_file_name())).filter(|path| path.exists())?;
        let config = self.ok_or_record(DoctorTopic::Configuration, read(&path));
        if config.is_some() {
            self.record_ok(DoctorTopic::Configuration, path.display());
            self.check_readable(role, &path);
        }

        self.check_relative_paths(role, &path);
        config
    }

    fn check_configs_agree(
        &mut self,
        hsm: Option<&hsm::Config>,
        authority: &authority::Config,
        proxy: Option<&proxy::Config>,
    ) {
        let differ = |one: &Path, other: &Path| !is_same_socket(one, other);

        let mut sockets = authority
            .other_hsm_sockets
            .iter()
            .chain([&authority.hsm_socket]);
        let local = proxy.and_then(|proxy| proxy.authority_socket.as_ref());
        for (differs, theirs, ours) in [
            (
                hsm.is_some_and(|hsm| sockets.all(|socket| differ(socket, &hsm.socket))),
                "`socket` in hsm.toml",
                "hsm_socket",
            ),
            (
                local.is_some_and(|socket| differ(socket, &authority.proxy_socket)),
                "`authority_socket` in proxy.toml",
                "proxy_socket",
            ),
            (
                proxy.is_some_and(|proxy| proxy.public_authority != authority.public_authority),
                "`public_authority` in proxy.toml",
                "public_authority",
            ),
        ] {
            if differs {
                self.record(
                    FindingLevel::Fail,
                    DoctorTopic::Configuration,
                    format!("{theirs} does not match `{ours}` in authority.toml"),
                    "set both to the same value",
                );
            }
        }

        for (role, allowed, key) in [
            (
                ServerRole::Authority,
                hsm.map(|hsm| &hsm.allow_users),
                "`allow_users` in hsm.toml",
            ),
            (
                ServerRole::Proxy,
                local.map(|_| &authority.proxy_users),
                "`proxy_users` in authority.toml",
            ),
        ] {
            if let (Some(user), Some(allowed)) = (self.user(role), allowed)
                && allowed.iter().all(|one| one.uid != user.uid)
            {
                self.record(
                    FindingLevel::Fail,
                    DoctorTopic::Permissions,
                    format!("{key} does not include {}", user.name),
                    "add that user",
                );
            }
        }
    }

    fn check_clock(&mut self) {
        let output = Command::new("timeout")
            .args([
                "5",
                "timedatectl",
                "show",
                "--value",
                "-p",
                "NTPSynchronized",
            ])
            .output();
        let what = match output.as_ref().map(|output| output.stdout.trim_ascii()) {
            Ok(b"yes") => return self.record_ok(DoctorTopic::Clock, "synchronised by NTP"),
            Ok(b"no") => "not synchronised by NTP",
            _ => "cannot tell whether NTP synchronises it",
        };

        self.record(
            FindingLevel::Warn,
            DoctorTopic::Clock,
            what,
            "run systemd-timesyncd or chrony: a 5-second lag fails every request",
        );
    }

    fn check_authority(&mut self, config: &authority::Config, proxy: Option<&proxy::Config>) {
        self.check_link_certificates(authority::certificates(config));
        config
            .proxy_tls_key
            .iter()
            .for_each(|key| self.check_secret_file(key, FindingLevel::Warn));
        for path in [
            &config.proxy_tls_cert,
            &config.proxy_tls_key,
            &config.proxy_ca,
        ]
        .into_iter()
        .flatten()
        {
            self.check_readable(ServerRole::Authority, path);
        }

        self.check_limit(
            ServerRole::Authority,
            "LimitNOFILE",
            Resource::Nofile,
            authority::NEEDED_FILES,
        );
        self.check_limit(
            ServerRole::Authority,
            "LimitMEMLOCK",
            Resource::Memlock,
            4 << 20,
        );
        if let Some(address) = config.monitor_listen {
            self.check_socket_unit(ServerRole::Authority, "monitor_listen", address.get());
        }

        let state = self.check_data_directory(
            ServerRole::Authority,
            &config.state_dir,
            1_024,
            0o077,
            ARCHIVE_REMEDY,
        );
        let anchor = self.check_data_directory(
            ServerRole::Authority,
            &config.anchor_dir,
            1,
            0o002,
            FREE_SPACE_REMEDY,
        );
        if state.is_some() && state == anchor {
            self.record(
                FindingLevel::Warn,
                DoctorTopic::Disk,
                "`anchor_dir` and `state_dir` share a disk",
                "mount another disk there, so that one snapshot cannot roll back both",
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
            Err(error) if config.operator_socket.exists() => {
                drop(self.ok_or_record::<StatusReport>(DoctorTopic::Service, Err(error)))
            }
            Err(_) if self.is_being_restored() => {}
            Err(_) => self.check_stopped_authority(config),
        }
    }

    fn is_being_restored(&self) -> bool {
        let instance = self.instance();
        with_timeout(move || instance.as_ref().is_some_and(crate::restore::is_unfinished))
            == Some(true)
    }

    fn check_stopped_authority(&mut self, config: &authority::Config) {
        if self.check_start_blocked(config) {
            return;
        }

        let name = self.name.clone();
        let database = config.state_dir.join("state.db");
        if matches!(with_timeout(move || database.try_exists()), Some(Ok(false))) {
            let remedy = match self.instance() {
                Some(instance) => format!("dta init {name}{}", instance.root_flag()),
                None => "follow docs/guide/dta/install.md".to_owned(),
            };
            return self.record(
                FindingLevel::Next,
                DoctorTopic::Ceremony,
                "the D-TA is not initialised yet",
                remedy,
            );
        }

        let start = match self.user(ServerRole::Authority) {
            Some(_) => format!("systemctl enable --now dta@{name}.target"),
            None => self.manual_start_hint("hsm, authority and proxy"),
        };
        self.record(
            self.level_when_down(outages::was_unlocked(config)),
            DoctorTopic::Service,
            "the authority is not running; backups are checked later",
            start,
        );
    }

    fn check_running_authority(&mut self, config: &authority::Config, status: &StatusReport) {
        match status.not_issuing_reason() {
            None => self.record_ok(DoctorTopic::Service, "the D-TA is issuing"),
            Some(one) => self.record(
                if one == NotIssuingReason::Sealed {
                    self.level_when_down(outages::was_unlocked(config))
                } else {
                    FindingLevel::Fail
                },
                DoctorTopic::Service,
                one.description(),
                format!("{}{}", one.remedy(), status.practice_restore_caveat()),
            ),
        }

        self.check_authority_hsms(status);
        self.record_degraded(&status.degraded);
        if let Some(ahead) = status.clock_difference {
            self.record(
                FindingLevel::Fail,
                DoctorTopic::Clock,
                clock_warning(ahead),
                "correct the clock, then run `dta clock confirm`",
            );
        }

        for drill in status.drills.iter().filter(|drill| drill.overdue) {
            self.record(
                FindingLevel::Warn,
                DoctorTopic::Backup,
                format!("the {}'s drill is overdue", drill.set_name()),
                recoverability::drill_remedy(drill),
            );
        }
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

        self.record(
            FindingLevel::Warn,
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
            _ => self.record(
                FindingLevel::Warn,
                DoctorTopic::Backup,
                "no backup was created in the last two days",
                "run `dta backup --out FILE`, and see `systemctl list-timers 'dta-*'`",
            ),
        }
    }

    /// Checks the owner, mode and free space. Returns the device id.
    fn check_data_directory(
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
            (
                fs::read_dir(&directory).map(Iterator::count),
                free_bytes(&directory),
            )
        };
        let Some((_, free)) = with_timeout(probe) else {
            self.record(
                FindingLevel::Fail,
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

        match first_not_owned_by(uid, path, &metadata) {
            Ok(Some(other)) => {
                let what = format!("{other:?} does not belong to user {owner}");
                self.record(
                    FindingLevel::Fail,
                    DoctorTopic::Permissions,
                    what,
                    format!("chown -R {owner} {shown}"),
                );
            }
            _ if metadata.mode() & forbidden_mode != 0 => self.record(
                FindingLevel::Fail,
                DoctorTopic::Permissions,
                format!("{shown} is accessible to other users"),
                format!("chmod 700 {shown}"),
            ),
            Ok(None) => self.record_ok(
                DoctorTopic::Permissions,
                format!("{shown} belongs to user {owner}"),
            ),
            _ => self.record(
                FindingLevel::Warn,
                DoctorTopic::Permissions,
                format!("cannot inspect {shown}"),
                "run this command as root",
            ),
        }

        let free = free.unwrap_or(0) >> 20;
        let what = format!("{shown} has {free} MiB free");
        match free < wanted_mib {
            true => self.record(
                if free == 0 {
                    FindingLevel::Fail
                } else {
                    FindingLevel::Warn
                },
                DoctorTopic::Disk,
                what,
                full_disk_remedy,
            ),
            false => self.record_ok(DoctorTopic::Disk, what),
        }

        Some(metadata.dev())
    }

    fn check_readable(&mut self, role: ServerRole, path: &Path) {
        let Some(base::UnixUser { name, .. }) = self
            .user(role)
            .filter(|_| rustix::process::geteuid().is_root() && path.exists())
        else {
            return;
        };

        if !can_read(&name, path) {
            let remedy = format!(
                "give group {name} read access to the file and access to its parent directories. The file must be \
                 outside /home, /root, /tmp and /var/tmp"
            );
            self.record(
                FindingLevel::Fail,
                DoctorTopic::Permissions,
                format!("{name} cannot read {}", path.display()),
                remedy,
            );
        }
    }

    /// Reports a secret file that its group can use. The services refuse a worse mode, which is reported with them.
    fn check_secret_file(&mut self, path: &Path, level: FindingLevel) {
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

    /// Checks the unit's resource limit, or this shell's if there is no unit.
    fn check_limit(&mut self, role: ServerRole, key: &str, resource: Resource, needed: u64) {
        let set = self
            .unit_values(role, "service", key)
            .pop()
            .and_then(|value| systemd_units::parse_limit(&value));

        match set.or(getrlimit(resource).maximum) {
            Some(limit) if limit < needed => self.record(
                FindingLevel::Warn,
                DoctorTopic::Limits,
                format!("{key} of the {role} is {limit}"),
                format!("raise it to {needed} or more, in its unit or with ulimit"),
            ),
            _ => self.record_ok(
                DoctorTopic::Limits,
                format!("{key} of the {role} is enough"),
            ),
        }
    }

    fn check_socket_unit(&mut self, role: ServerRole, key: &str, address: SocketAddr) {
        let unit = self.unit(role, "socket");
        let streams = self.unit_values(role, "socket", "ListenStream");
        let fits = |stream: &String| {
            stream.parse() == Ok(address)
                || (address.ip().is_unspecified() && stream.parse() == Ok(address.port()))
        };

        if streams.iter().any(fits) {
            self.record_ok(
                DoctorTopic::SocketUnit,
                format!("{unit} listens on {address}"),
            );
        } else if !streams.is_empty() {
            let what = format!(
                "{unit} listens on {}, but `{key}` is {address}",
                streams.join(", ")
            );
            self.record(
                FindingLevel::Fail,
                DoctorTopic::SocketUnit,
                what,
                format!("change `{key}`, or change ListenStream with `systemctl edit {unit}`"),
            );
        } else if role == ServerRole::Proxy {
            self.record(
                FindingLevel::Warn,
                DoctorTopic::SocketUnit,
                "there is no socket unit, so connections are refused while the proxy restarts",
                "install the package, and use its units",
            );
        }
    }

    /// The unit of a role, or a pattern for several.
    fn unit(&self, role: impl Display, kind: &str) -> String {
        match self.installed.is_some_and(|instance| !instance.is_named()) {
            true => format!("dta-{role}.{kind}"),
            false => format!("dta-{role}@{}.{kind}", self.name),
        }
    }

    fn unit_values(&self, role: ServerRole, kind: &str, key: &str) -> Vec<String> {
        match self.installed {
            None => Vec::new(),
            Some(instance) => systemd_units::values(&instance.root, &self.unit(role, kind), key),
        }
    }

    /// The user that systemd runs a role as.
    fn user(&self, role: ServerRole) -> Option<base::UnixUser> {
        self.unit_values(role, "service", "User")
            .pop()?
            .try_into()
            .ok()
    }

    fn ok_or_record<T>(&mut self, topic: DoctorTopic, outcome: Result<T>) -> Option<T> {
        outcome
            .inspect_err(|error| {
                self.record(
                    FindingLevel::Fail,
                    topic,
                    error_chain(&error),
                    error
                        .remedy()
                        .unwrap_or("see docs/reference/operations/troubleshooting.md"),
                )
            })
            .ok()
    }

    fn record_ok(&mut self, topic: DoctorTopic, what: impl ToString) {
        self.record(FindingLevel::Ok, topic, what, "");
    }

    fn record(
        &mut self,
        level: FindingLevel,
        topic: DoctorTopic,
        what: impl ToString,
        remedy: impl ToString,
    ) {
        let remedy = (level != FindingLevel::Ok).then(|| match self.instance() {
            Some(instance) => remedies::with_instance_name(&instance, &remedy.to_string()),
            None => remedy.to_string(),
        });
        self.findings.push(DoctorFinding {
            dta: self.name.clone(),
            level,
            topic,
            what: what.to_string(),
            remedy,
        });
    }
}

/// Runs a probe that may hang, such as a read from a dead disk. On a timeout, the thread stays behind.
fn with_timeout<T: Send + 'static>(probe: impl FnOnce() -> T + Send + 'static) -> Option<T> {
    let (done, outcome) = mpsc::channel();
    std::thread::spawn(move || done.send(probe()).is_ok());
    outcome.recv_timeout(DISK_TIMEOUT).ok()
}

/// The first path in this tree that another user owns. It follows no link below the top.
fn first_not_owned_by(
    uid: u32,
    path: &Path,
    metadata: &fs::Metadata,
) -> io::Result<Option<PathBuf>> {
    if metadata.uid() != uid {
        return Ok(Some(path.to_owned()));
    }
    if !metadata.is_dir() {
        return Ok(None);
    }

    for entry in fs::read_dir(path)? {
        let entry = entry?;
        if entry.file_name() == "lost+found" {
            continue;
        }
        match entry
            .metadata()
            .and_then(|metadata| first_not_owned_by(uid, &entry.path(), &metadata))
        {
            Ok(None) => {}
            // A running service renames its drafts.
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            other => return other,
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
            assert_eq!(
                first_not_owned_by(metadata.uid(), top, &metadata).unwrap(),
                None
            );
        }

        let foreign = first_not_owned_by(metadata.uid() + 1, top, &metadata).unwrap();
        assert_eq!(foreign.as_deref(), Some(top));
    }
}
