//! The `dta doctor` checks for a login service.

use std::path::{Path, absolute};

use base::files::{FileError, check_secret_permissions};
use cli_support::{InstanceKind, ServerRole};
use login::PostgresDurability;
use login_server::portal;
use login_server::verifier::degraded::{VerifierCondition, VerifierConditionKind};
use login_server::verifier::health::{HealthCheck, HealthTopic, durability_check};
use login_server::verifier::operator::{AppListResponse, LoginOperatorRequest};
use login_server::verifier::{self, LoadedVerifierConfig, VerifierStatus, database, status_text};

use super::files::FREE_SPACE_REMEDY;
use super::outages::probe_error;
use super::{DoctorTopic, FindingLevel, InstanceChecker};
use crate::certificate::{TlsListenerConfig, is_trusted};
use crate::setup::key_set;

impl InstanceChecker<'_> {
    pub(super) fn check_login_service(&mut self) {
        let verifier = self.read_config(ServerRole::Verifier, LoadedVerifierConfig::read);
        if let Some(portal) = self.read_config(ServerRole::Portal, portal::Config::read) {
            self.check_portal(&portal, verifier.as_ref().map(|loaded| &loaded.config));
        }
        if let Some(loaded) = &verifier {
            self.check_verifier(loaded);
        }
        if let Some(console) = self.read_config(ServerRole::Console, login_console::Config::read) {
            self.check_console(&console, verifier.as_ref().map(|loaded| &loaded.config));
        }
        self.check_saslauthd();
    }

    fn check_console(
        &mut self,
        config: &login_console::Config,
        verifier: Option<&verifier::Config>,
    ) {
        self.check_public_certificate(ServerRole::Console);
        self.check_degraded(
            ServerRole::Console,
            config.monitor_listen,
            config.monitor_callers.as_deref(),
        );
        if let Some(path) = &config.ca_file {
            self.check_readable(ServerRole::Console, path);
        }

        if let Some(chain) = TlsListenerConfig::find_chain(&self.directory, ServerRole::Portal)
            && !is_trusted(&chain, config.ca_file.as_deref()).unwrap_or(false)
        {
            let what = format!(
                "the console does not trust the portal's CA, {}",
                chain.anchor()
            );
            self.warn(
                DoctorTopic::Console,
                what,
                "name that CA's certificate as `ca_file` in console.toml",
            );
        }

        let Some(verifier) = verifier else { return };
        if self.has_file(&verifier.operator_socket)
            && let Some(why) = probe_error(ServerRole::Console, config.listen)
        {
            if self.is_disabled(ServerRole::Console) {
                let start = format!("systemctl enable --now dta-console@{}", self.name);
                self.suggest(DoctorTopic::Console, "the console is not running", start);
            } else {
                self.record_no_answer(self.level_when_down(true), ServerRole::Console, why);
            }
        }

        let id = config.client_id();
        let desk = verifier.help_desk.as_ref();
        if let Some(named) = desk
            .map(|desk| desk.settings().application)
            .filter(|named| named != id)
        {
            let what =
                format!("the console's client id is {id}, but `help_desk.application` is {named}");
            self.fail(DoctorTopic::Console, what, "set both to the same value");
        }

        let user = self.user(ServerRole::Console);
        if user.is_some() && user == self.user(ServerRole::Verifier) {
            let what = "the console runs as the verifier's user, so an attacker who compromises it controls every account";
            self.warn(
                DoctorTopic::Console,
                what,
                "run it as the user dta-console, as the package's unit does",
            );
        } else if verifier.help_desk.is_none() {
            self.fail(
                DoctorTopic::Console,
                "verifier.toml has no `[help_desk]`",
                "add that table (docs/guide/login/console.md), and reload the verifier",
            );
        } else {
            let key = "`help_desk.users` in verifier.toml";
            self.check_admitted(ServerRole::Console, &verifier.console_users(), key);
        }
    }

    /// Without `-r`, saslauthd drops the domain of a name, and asks the login about another user.
    fn check_saslauthd(&mut self) {
        let read = |path: &str| std::fs::read_to_string(self.directory.join("../..").join(path));
        let follows_the_guide = read("pam.d/ldap").is_ok_and(|text| text.contains("dta-password"));
        let keeps_domains = read("default/saslauthd").map_or(true, |text| {
            let mut options = text
                .lines()
                .filter_map(|line| line.strip_prefix("OPTIONS="));
            let mut words = options
                .next_back()
                .unwrap_or_default()
                .split([' ', '"', '\'']);
            words.any(|word| word == "-r")
        });

        if follows_the_guide && !keeps_domains {
            self.fail(
                DoctorTopic::Ldap,
                "saslauthd drops the domain of a name, so the password of kim also authenticates kim@corp.example",
                "add -r to OPTIONS in /etc/default/saslauthd, and restart saslauthd",
            );
        }
    }

    fn check_portal(&mut self, config: &portal::Config, verifier: Option<&verifier::Config>) {
        self.check_public_certificate(ServerRole::Portal);
        self.check_degraded(
            ServerRole::Portal,
            config.monitor_listen,
            config.monitor_callers.as_deref(),
        );
        self.check_socket_unit(ServerRole::Portal, "listen", config.listen);
        if verifier.is_none_or(|verifier| self.has_file(&verifier.operator_socket))
            && let Some(why) = probe_error(ServerRole::Portal, config.listen)
        {
            // Not even a guided command may go on, since it would invite people to a dead page.
            let level = verifier.map_or(self.outage_level, |_| FindingLevel::Fail);
            self.record_no_answer(level, ServerRole::Portal, why);
        }

        let Some(verifier) = verifier else { return };
        if absolute(&config.verifier_socket).ok() != absolute(&verifier.portal_socket).ok() {
            self.record_mismatch(
                "`verifier_socket` in portal.toml",
                "`portal_socket` in verifier.toml",
            );
        }

        let key = "`portal_users` in verifier.toml";
        self.check_admitted(ServerRole::Portal, &verifier.portal_users, key);

        if self.has_file(&verifier.operator_socket)
            && config.tls_cert.is_none()
            && verifier.page().is_https()
        {
            self.check_reverse_proxy_certificate(verifier.page());
        }
    }

    fn check_verifier(&mut self, loaded: &LoadedVerifierConfig) {
        let config = &loaded.config;
        let is_running = self.has_file(&config.operator_socket);
        self.check_verifier_files(config, is_running);
        self.check_verifier_settings(config);

        let status = is_running.then(|| {
            verifier::call_verifier::<VerifierStatus>(config, &LoginOperatorRequest::Status)
        });
        if let Some(Ok(VerifierStatus {
            cluster: Some(cluster),
            ..
        })) = &status
        {
            self.check_pools(config, &cluster.durability, cluster.verifiers.len());
        } else if let Some(Some(durability)) =
            self.ok_or_record(DoctorTopic::Database, database::durability(loaded))
        {
            self.record_verifier_check(&durability_check(&durability));
            self.check_pools(config, &durability, 1);
        }

        match status {
            Some(Ok(status)) => {
                self.check_running_verifier(config, &status);
                self.check_remaining_setup(config);
            }
            Some(Err(error)) => self.record_error(DoctorTopic::Service, &error),
            None => {
                let has_served = self.has_file(&config.state_dir.join(database::SEEN_DIR));
                self.record_stopped(
                    InstanceKind::Login,
                    "the verifier is not running",
                    has_served,
                );
            }
        }
        self.check_applications(config);
    }

    fn check_verifier_files(&mut self, config: &verifier::Config, is_running: bool) {
        for path in config.files() {
            self.check_readable(ServerRole::Verifier, path);
        }

        // A verifier that runs has accepted its files. One that does not may have refused them.
        let level = if is_running {
            FindingLevel::Warn
        } else {
            FindingLevel::Fail
        };
        config
            .secret_files()
            .for_each(|path| self.check_secret_file(path, level));
        self.check_data_directory(
            ServerRole::Verifier,
            &config.state_dir,
            100,
            0o077,
            FREE_SPACE_REMEDY,
        );

        if self.has_file(&self.directory.join(key_set::OLD_KEYS_FILE)) {
            self.fail(
                DoctorTopic::Keys,
                "a key rotation is not finished, and the old private keys are still here",
                "run the same `dta login change` again",
            );
        }
    }

    /// The file decides what the next start does, whatever the running verifier reports.
    fn check_verifier_settings(&mut self, config: &verifier::Config) {
        if !config.require_proof {
            let report = VerifierCondition::ProofNotRequired.report();
            self.record_verifier_check(&HealthCheck::from(&report));
        }

        for (topic, key, command) in [
            (DoctorTopic::Mail, "mail_command", &config.mail_command),
            (DoctorTopic::Sms, "sms_command", &config.sms_command),
        ] {
            if let Some(program) = command
                .first()
                .filter(|program| program.contains('/') && !self.has_file(Path::new(program)))
            {
                self.fail(
                    topic,
                    format!("cannot find {program}"),
                    format!("install it, or correct `{key}`"),
                );
            }
        }

        if let Some(database) = &config.database
            && database.trusts_any_ca()
        {
            self.warn(
                DoctorTopic::Database,
                "the verifier accepts a PostgreSQL certificate from any public or system CA, and a spoofed server \
                 would receive the password in the clear",
                "set `database.ca_file` in verifier.toml to the certificate of the servers' own CA, and restart the verifier",
            );
        }
    }

    fn check_running_verifier(&mut self, config: &verifier::Config, status: &VerifierStatus) {
        let mut checks = status.checks();
        // Only this machine's record of the last key change names these old customers.
        let file = self.directory.join("verifier.toml");
        let untracked = crate::untracked_old_customers(&file, &status.logs.findings);
        if let Some(untracked) = self.ok_or_record(DoctorTopic::Keys, untracked)
            && let Some(warning) = status_text::unsuspended_warning(&untracked)
        {
            // Nobody reads the logs of those customers, so the logs cannot count as clean.
            checks.retain(|check| {
                check.topic != HealthTopic::Logs || check.level != FindingLevel::Ok
            });
            // The operator may have confirmed the suspension long ago, so this does not fail the instance.
            let remedy = status_text::HAVE_IT_SUSPENDED;
            self.warn(DoctorTopic::Logs, warning, remedy);
        }

        // The doctor has found these conditions in the files, since it also checks a verifier that is stopped.
        checks.retain(|check| match check.topic {
            HealthTopic::Degraded(Some(VerifierConditionKind::ProofNotRequired)) => {
                config.require_proof
            }
            HealthTopic::Degraded(Some(VerifierConditionKind::SecretFileShared)) => {
                let mut checked = config
                    .secret_files()
                    .map(|file| check_secret_permissions(file));
                !checked.any(|it| matches!(it, Err(FileError::Shared { .. })))
            }
            _ => true,
        });
        for check in &checks {
            self.record_verifier_check(check);
        }

        if status.dtas.values().any(Option::is_some) {
            self.check_way_to_dtas(config);
        }
        if status.counts.users == 0 {
            self.suggest(
                DoctorTopic::Users,
                "none yet",
                format!("dta user add alice{}", self.instance_flag()),
            );
        }
    }

    fn check_applications(&mut self, config: &verifier::Config) {
        let in_force =
            verifier::call_verifier::<AppListResponse>(config, &LoginOperatorRequest::Apps);
        let apps = in_force
            .as_ref()
            .map_or(&config.app, |instance| &instance.apps);

        for warning in verifier::call_verifier::<Vec<String>>(
            config,
            &LoginOperatorRequest::CheckSettings(None),
        )
        .unwrap_or_default()
        {
            let remedy = "if that is a mistake, correct it with `dta app set`, in the console, or in verifier.toml";
            self.warn(DoctorTopic::Names, warning, remedy);
        }

        if config.stock_clients && !apps.iter().any(|app| app.stock) {
            self.warn(
                DoctorTopic::StockClients,
                "`stock_clients` is on, but no application accepts MIRACL's client",
                "run `dta app set ID --stock=true` for each application that uses it, or turn `stock_clients` off",
            );
        }

        if apps.is_empty() {
            self.suggest(
                DoctorTopic::Applications,
                "none yet",
                format!("dta app add NAME --redirect URL{}", self.instance_flag()),
            );
        }
    }

    /// Reports what a running login service still lacks: backups, monitoring, email and a console.
    fn check_remaining_setup(&mut self, config: &verifier::Config) {
        if let Some(instance) = self.instance() {
            self.check_backup_folder(&instance, InstanceKind::Login);
        }
        if self.check_monitor_callers(
            ServerRole::Verifier,
            config.monitor_listen,
            config.monitor_callers.as_deref(),
        ) {
            self.check_monitoring(config.monitor_listen, None);
        }

        if config.mail_command.is_empty() {
            let what =
                "no email is sent, so users are not notified of new devices on their accounts";
            self.suggest(
                DoctorTopic::Mail,
                what,
                "set `mail_command` in verifier.toml (docs/guide/login/users.md)",
            );
        }

        if !self.has_file(&self.directory.join("console.toml")) {
            self.suggest(
                DoctorTopic::Console,
                "no console is set up on this machine",
                "follow \"Add the console\" in docs/guide/login/running.md, if a help desk needs one",
            );
        }
    }

    /// Checks the connection pools against the server's limit. Assumes that every pool is as large as this machine's,
    /// so the machine with the largest finds any excess.
    fn check_pools(
        &mut self,
        config: &verifier::Config,
        server: &PostgresDurability,
        verifiers: usize,
    ) {
        let (Some(database), Some(limit)) = (&config.database, &server.connection_limit) else {
            return;
        };

        let each = database.connections() as usize;
        let verifiers = verifiers.max(1);
        let wanted = each * verifiers;
        let max = limit.most as usize;
        let set_by = &limit.set_by;
        let what = format!(
            "the verifiers may open {wanted} ({verifiers} with {each} each), and {set_by} allows {max}"
        );
        let remedy = match max / verifiers {
            0 => "sign-ins wait or fail when the connection limit is reached: raise the limit"
                .to_owned(),
            fair => format!(
                "sign-ins wait when the connection limit is reached: raise the limit, or set `database.connections \
                 = {fair}` on each machine"
            ),
        };

        match wanted <= max {
            true => self.record_ok(DoctorTopic::Connections, what),
            false => self.warn(DoctorTopic::Connections, what, remedy),
        }
    }
}
