//! The `dta doctor` checks for a login service.

use std::collections::BTreeMap;
use std::path::{Path, absolute};

use cli_support::{InstanceKind, ServerRole};
use login::email::format_time;
use login::settings::RegisteredApp;
use login::{DAY, PostgresDurability};
use login_server::portal;
use login_server::verifier::degraded::VerifierCondition;
use login_server::verifier::operator::{AppListResponse, LoginOperatorRequest};
use login_server::verifier::{
    self, LoadedVerifierConfig, LoginClusterStatus, VerifierStatus, cluster_sync, database,
    status_text,
};

use super::outages::probe_error;
use super::{DoctorTopic, FindingLevel, InstanceChecker};
use crate::certificate::{TlsListenerConfig, is_trusted};
use crate::setup::key_set;

impl InstanceChecker<'_> {
    pub(super) fn check_login_service(&mut self) {
        let verifier = self.read_config(ServerRole::Verifier, LoadedVerifierConfig::read);
        if let Some(portal) =
            self.read_config(ServerRole::Portal, |path| Ok(portal::Config::read(path)?))
        {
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
        const OWN_USER_REMEDY: &str = "follow \"The console's own user\" in docs/releases/0.4.0.md";

        self.check_public_certificate(ServerRole::Console);
        self.check_degraded(
            ServerRole::Console,
            config.monitor_listen,
            config.monitor_callers.as_deref(),
        );
        if let Some(path) = &config.ca_file {
            self.check_readable(ServerRole::Console, path);
        }

        if let Some(portal) = TlsListenerConfig::find(&self.directory, ServerRole::Portal)
            .and_then(|it| it.configured_certificate().ok())
            && !is_trusted(&portal.chain, config.ca_file.as_deref()).unwrap_or(false)
        {
            let what = format!(
                "the console does not trust the portal's CA, {}",
                portal.chain.anchor()
            );
            self.record(
                FindingLevel::Warn,
                DoctorTopic::Console,
                what,
                "name that CA's certificate as `ca_file` in console.toml",
            );
        }

        let (Some(verifier), user) = (verifier, self.user(ServerRole::Console)) else {
            return;
        };
        if verifier.operator_socket.exists()
            && let Some(why) = probe_error(ServerRole::Console, config.listen, None)
        {
            if self.is_disabled(ServerRole::Console) {
                let start = format!("systemctl enable --now dta-console@{}", self.name);
                self.record(
                    FindingLevel::Next,
                    DoctorTopic::Console,
                    "the console is not running",
                    start,
                );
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
            self.record(
                FindingLevel::Fail,
                DoctorTopic::Console,
                what,
                "set both to the same value",
            );
        }

        let shares_the_user = user.is_some() && user == self.user(ServerRole::Verifier);
        if shares_the_user {
            let what = "the console runs as the verifier's user, so an attacker who compromises it controls every account";
            self.record(
                FindingLevel::Warn,
                DoctorTopic::Console,
                what,
                OWN_USER_REMEDY,
            );
        } else if verifier.help_desk.is_none() {
            // Without units, a console that is started as the verifier's user still works.
            let level = user.map_or(FindingLevel::Warn, |_| FindingLevel::Fail);
            self.record(
                level,
                DoctorTopic::Console,
                "verifier.toml has no `[help_desk]`",
                OWN_USER_REMEDY,
            );
        } else if let Some(user) = user
            && verifier
                .console_users()
                .iter()
                .all(|one| one.uid != user.uid)
        {
            let what = format!(
                "`help_desk.users` in verifier.toml does not include {}",
                user.name
            );
            self.record(
                FindingLevel::Fail,
                DoctorTopic::Permissions,
                what,
                "add that user",
            );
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
            self.record(
                FindingLevel::Fail,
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
        if verifier.is_none_or(|verifier| verifier.operator_socket.exists())
            && let Some(why) = probe_error(ServerRole::Portal, config.listen, None)
        {
            // Not even a guided command may go on, since it would invite people to a dead page.
            let level = verifier.map_or(self.outage_level, |_| FindingLevel::Fail);
            self.record_no_answer(level, ServerRole::Portal, why);
        }

        let Some(verifier) = verifier else { return };
        if absolute(&config.verifier_socket).ok() != absolute(&verifier.portal_socket).ok() {
            self.record(
                FindingLevel::Fail,
                DoctorTopic::Configuration,
                "`verifier_socket` in portal.toml does not match `portal_socket` in verifier.toml",
                "set both to the same value",
            );
        }

        if let Some(user) = self.user(ServerRole::Portal)
            && verifier.portal_users.iter().all(|one| one.uid != user.uid)
        {
            self.record(
                FindingLevel::Fail,
                DoctorTopic::Permissions,
                format!(
                    "`portal_users` in verifier.toml does not include {}",
                    user.name
                ),
                "add that user",
            );
        }

        if verifier.operator_socket.exists()
            && config.tls_cert.is_none()
            && verifier.page().is_https()
        {
            self.check_reverse_proxy_certificate(verifier.page());
        }
    }

    fn check_verifier(&mut self, loaded: &LoadedVerifierConfig) {
        let config = &loaded.config;
        config
            .files()
            .for_each(|path| self.check_readable(ServerRole::Verifier, path));

        // A verifier that runs has accepted its files. One that does not may have refused them.
        let level = if config.operator_socket.exists() {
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
            super::FREE_SPACE_REMEDY,
        );

        for (topic, key, command) in [
            (DoctorTopic::Mail, "mail_command", &config.mail_command),
            (DoctorTopic::Sms, "sms_command", &config.sms_command),
        ] {
            if let Some(program) = command
                .first()
                .filter(|program| program.contains('/') && !Path::new(program).exists())
            {
                self.record(
                    FindingLevel::Fail,
                    topic,
                    format!("cannot find {program}"),
                    format!("install it, or correct `{key}`"),
                );
            }
        }

        if let Some(database) = &config.database
            && database.trusts_any_ca()
        {
            self.record(
                FindingLevel::Warn,
                DoctorTopic::Database,
                "the verifier accepts a PostgreSQL certificate from any public or system CA, and a spoofed server \
                 would receive the password in the clear",
                "set `database.ca_file` in verifier.toml to the certificate of the servers' own CA, and restart the verifier",
            );
        }

        let status = config.operator_socket.exists().then(|| {
            verifier::call_verifier::<VerifierStatus>(config, &LoginOperatorRequest::Status)
        });
        match &status {
            Some(Ok(VerifierStatus {
                cluster: Some(cluster),
                ..
            })) => {
                self.check_cluster(cluster);
                self.check_pools(config, &cluster.durability, cluster.verifiers.len());
            }
            _ => {
                if let Some(Some(durability)) =
                    self.ok_or_record(DoctorTopic::Database, database::durability(loaded))
                {
                    self.check_durability(&durability);
                    self.check_pools(config, &durability, 1);
                }
            }
        }

        if status.is_none() {
            let start = match self.user(ServerRole::Verifier) {
                Some(_) => format!("systemctl enable --now dta-login@{}.target", self.name),
                None => self.manual_start_hint("verifier and portal"),
            };
            let level = self.level_when_down(config.state_dir.join(database::SEEN_DIR).exists());
            self.record(
                level,
                DoctorTopic::Service,
                "the verifier is not running",
                start,
            );
        } else if let Some(status) =
            status.and_then(|status| self.ok_or_record(DoctorTopic::Service, status))
        {
            self.check_login_status(&status);
            if status.dtas.values().any(Option::is_some) {
                self.check_shell_proxy(config);
            }
            self.check_remaining_setup(config);
        }

        if self.directory.join(key_set::OLD_KEYS_FILE).exists() {
            let what = "a key rotation is not finished, and the old private keys are still here";
            self.record(
                FindingLevel::Fail,
                DoctorTopic::Keys,
                what,
                "run the same `dta login change` again",
            );
        }

        // The file decides what the next start does.
        if !config.require_proof {
            self.record_degraded(&[VerifierCondition::ProofNotRequired.report()]);
        }

        let in_force =
            verifier::call_verifier::<AppListResponse>(config, &LoginOperatorRequest::Apps);
        let apps = in_force
            .as_ref()
            .map_or(&config.app, |instance| &instance.apps);
        apps.iter()
            .for_each(|app| self.check_joined_groups(config, app));
        for warning in verifier::call_verifier::<Vec<String>>(
            config,
            &LoginOperatorRequest::CheckSettings(None),
        )
        .unwrap_or_default()
        {
            let remedy = "if that is a mistake, correct it with `dta app set`, in the console, or in verifier.toml";
            self.record(FindingLevel::Warn, DoctorTopic::Names, warning, remedy);
        }

        if config.stock_clients && !apps.iter().any(|app| app.stock) {
            self.record(
                FindingLevel::Warn,
                DoctorTopic::StockClients,
                "`stock_clients` is on, but no application accepts MIRACL's client",
                "run `dta app set ID --stock=true` for each application that uses it, or turn `stock_clients` off",
            );
        }

        if apps.is_empty() {
            self.record(
                FindingLevel::Next,
                DoctorTopic::Applications,
                "none yet",
                "dta app add NAME --redirect URL",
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
            self.record(
                FindingLevel::Next,
                DoctorTopic::Mail,
                what,
                "set `mail_command` in verifier.toml (docs/guide/login/users.md)",
            );
        }

        if !self.directory.join("console.toml").exists() {
            self.record(
                FindingLevel::Next,
                DoctorTopic::Console,
                "no console is set up on this machine",
                "follow \"Add the console\" in docs/guide/login/running.md, if a help desk needs one",
            );
        }
    }

    /// When the console of 0.4.0 saved an application, it joined its groups into one, with U+FFFD between them.
    fn check_joined_groups(&mut self, config: &verifier::Config, app: &RegisteredApp) {
        // A directory's export can have that character in a real group's name.
        let is_joined = |group: &&String| {
            let warnings = || {
                verifier::call_verifier::<Vec<String>>(
                    config,
                    &LoginOperatorRequest::Doubts(vec![(*group).clone()]),
                )
            };
            group.contains(char::REPLACEMENT_CHARACTER)
                && !warnings().is_ok_and(|warnings| warnings.is_empty())
        };

        let joined = Vec::from_iter(app.groups.iter().filter(is_joined));
        if joined.is_empty() {
            return;
        }

        let mut remedy = format!("dta app set {}", app.id);
        for group in &app.groups {
            let is_a_seam = |c| c == char::REPLACEMENT_CHARACTER && joined.contains(&group);
            for part in group.split(is_a_seam) {
                remedy += &format!(" --group={}", base::paths::shell_quote(Path::new(part)));
            }
        }

        let what = format!(
            "an earlier release of the console merged the groups of {} into one empty group, so members of the \
             original groups are denied access",
            app.id
        );
        self.record(FindingLevel::Fail, DoctorTopic::Applications, what, remedy);
    }

    fn check_cluster(&mut self, cluster: &LoginClusterStatus) {
        // A risk of lost commits is a degraded condition.
        if status_text::risk_of_lost_commits(&cluster.durability).is_none() {
            self.check_durability(&cluster.durability);
        }
        match cluster.agrees() {
            true => self.record_ok(
                DoctorTopic::Verifiers,
                format!(
                    "{} running, with the same release and settings",
                    cluster.verifiers.len()
                ),
            ),
            false => self.record(
                FindingLevel::Warn,
                DoctorTopic::Verifiers,
                status_text::VERIFIERS_DIFFER,
                "`dta status` lists them; copy the changed files to every machine, and reload",
            ),
        }

        for odd in cluster
            .verifiers
            .iter()
            .filter_map(status_text::verifier_warning)
        {
            self.record(
                FindingLevel::Warn,
                DoctorTopic::Verifiers,
                odd,
                "run `dta doctor` on that machine, and compare its files with those on another machine",
            );
        }
    }

    fn check_durability(&mut self, durability: &PostgresDurability) {
        match status_text::durability_risk(durability) {
            None => self.record_ok(DoctorTopic::Database, status_text::NO_LOSS),
            Some(risk) => self.record(
                FindingLevel::Warn,
                DoctorTopic::Database,
                risk,
                status_text::MAKE_DURABLE,
            ),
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

        let level = if wanted <= max {
            FindingLevel::Ok
        } else {
            FindingLevel::Warn
        };
        self.record(level, DoctorTopic::Connections, what, remedy);
    }

    /// Reports the findings in the D-TAs' logs. `outages` has the remedy for each D-TA that is failing.
    fn check_dta_logs(&mut self, logs: &verifier::DtaLogsStatus, outages: &BTreeMap<&str, &str>) {
        let mut findings = logs.findings.clone();
        let forgotten =
            crate::untracked_old_customers(&self.directory.join("verifier.toml"), &findings);
        findings.unsuspended.extend(
            self.ok_or_record(DoctorTopic::Keys, forgotten)
                .unwrap_or_default(),
        );

        if let Some(alarm) = status_text::key_theft_alarm(&logs.findings) {
            let remedy = format!(
                "{}. {}",
                status_text::GET_NEW_KEYS,
                status_text::UNLESS_MOVED
            );
            self.record(FindingLevel::Fail, DoctorTopic::Logs, alarm, remedy);
        } else if findings.cannot_tell_at.is_none()
            && logs.unchecked.is_empty()
            && findings.unsuspended.is_empty()
        {
            self.record_ok(
                DoctorTopic::Logs,
                "the D-TAs have logged no use of the signing key by others",
            );
        }

        if let Some(what) = status_text::unsuspended_warning(&findings) {
            // The operator may have confirmed a forgotten customer long ago, and an upgrade must not fail that
            // instance.
            let level = if logs.findings.unsuspended.is_empty() {
                FindingLevel::Warn
            } else {
                FindingLevel::Fail
            };
            self.record(
                level,
                DoctorTopic::Logs,
                what,
                status_text::HAVE_IT_SUSPENDED,
            );
        }

        for (dta, unchecked) in logs.unchecked.iter().filter(|(_, one)| one.is_overdue()) {
            // A D-TA that is sealed or down shows no log, whatever its release.
            let remedy = outages.get(dta.as_str()).copied();
            self.record(
                FindingLevel::Warn,
                DoctorTopic::Logs,
                status_text::unchecked_log_warning(dta, unchecked),
                remedy.unwrap_or("have the D-TA's operators upgrade it, or verify its audit log"),
            );
        }
    }

    fn check_permits(&mut self, status: &VerifierStatus) {
        if let Some(permits) = status.permit_outage.and(status_text::permits(status)) {
            let level = if status.is_out_of_permits() {
                FindingLevel::Fail
            } else {
                FindingLevel::Warn
            };
            self.record(
                level,
                DoctorTopic::Permits,
                permits,
                status_text::GET_PERMITS,
            );
        } else if let Some(until) = status.counts.covered_until {
            let level = if until - verifier::now() > 2 * DAY {
                FindingLevel::Ok
            } else {
                FindingLevel::Warn
            };
            self.record(
                level,
                DoctorTopic::Permits,
                format!("all devices have time permits until {}", format_time(until)),
                "ask the D-TAs for a week of time permits, with `dta login request --permit-days 7` (docs/reference/login/security.md)",
            );
        }
    }

    fn check_login_status(
        &mut self,
        status @ VerifierStatus {
            health,
            counts,
            dtas,
            remedies,
            spare,
            permit_outage: _,
            shared_address,
            lacks_lists,
            unapplied,
            logs,
            cluster: _,
            degraded: _,
        }: &VerifierStatus,
    ) {
        if let Some(address) = shared_address {
            let what = status_text::shared_address_hint(*address);
            self.record(
                FindingLevel::Warn,
                DoctorTopic::Network,
                what,
                status_text::LIST_THE_PROXY,
            );
        }

        // With an outbound proxy, the fault may also be in that proxy or its settings.
        let default_remedy = if self
            .directory
            .join(client::outbound::SETTINGS_FILE)
            .exists()
        {
            "check outbound.env and outbound.password, or have the D-TA's operators start and unlock it"
        } else {
            "have the D-TA's operators start and unlock it"
        };
        // Where a D-TA is up and refused, it is no use to wait for it.
        let any_remedy = remedies
            .values()
            .next()
            .map_or(default_remedy, String::as_str);

        match health.reason.as_deref() {
            None if status.is_out_of_permits() => self.record_ok(DoctorTopic::Service, "sessions and refresh tokens still work"),
            None => self.record_ok(DoctorTopic::Service, "people can sign in"),
            Some("database") => self.record(
                FindingLevel::Fail,
                DoctorTopic::Service,
                "the database cannot be written, or was modified outside the verifier",
                "the verifier's log has the cause; free disk space, connect PostgreSQL's synchronous standby, or `dta restore FILE`",
            ),
            Some(cluster_sync::OTHER_KEY_REASON) => self.record(FindingLevel::Fail, DoctorTopic::Service, cluster_sync::OTHER_KEY, cluster_sync::OTHER_KEY_REMEDY),
            Some(verifier::degraded::ROLLED_BACK) => self.record(
                FindingLevel::Fail,
                DoctorTopic::Service,
                "nobody can sign in, because the database was rolled back",
                "repeat the lost changes, and run `dta login acknowledge`",
            ),
            Some(_) if !counts.waiting_for.is_empty() => self.record(
                FindingLevel::Fail,
                DoctorTopic::Service,
                format!(
                    "the database was restored, and may be missing revocations that are recorded only at {}",
                    counts.waiting_for.join(", ")
                ),
                format!("{any_remedy}, or override this with `dta login resume`"),
            ),
            Some(_) => self.record(
                FindingLevel::Fail,
                DoctorTopic::Service,
                "no D-TA has sent its revocations since the verifier started",
                any_remedy,
            ),
        }

        let remedy_at = |dta: &str| remedies.get(dta).map_or(default_remedy, String::as_str);
        let in_trouble = dtas.iter().filter(|(_, trouble)| trouble.is_some());
        let outages: BTreeMap<&str, &str> = in_trouble
            .map(|(dta, _)| (dta.as_str(), remedy_at(dta)))
            .collect();
        logs.iter()
            .for_each(|logs| self.check_dta_logs(logs, &outages));

        self.record_degraded(&status.conditions());

        if !unapplied.is_empty() {
            self.record(
                FindingLevel::Warn,
                DoctorTopic::Applications,
                format!(
                    "the change of {} in verifier.toml is not in effect",
                    unapplied.join(", ")
                ),
                "correct the file, or run `dta app apply`",
            );
        }

        if let Some(trouble) = counts
            .last_import
            .as_ref()
            .and_then(status_text::import_warning)
        {
            let remedy = "read `journalctl -u 'dta-login-*port@*'`, and import the list again";
            self.record(FindingLevel::Warn, DoctorTopic::Import, trouble, remedy);
        }

        for (dta, trouble) in dtas
            .iter()
            .filter_map(|(dta, trouble)| Some((dta, trouble.as_ref()?)))
        {
            let finding = match spare {
                Some(_) => trouble.clone(),
                None => format!("nobody can enrol: {trouble}"),
            };
            self.record(
                FindingLevel::Warn,
                DoctorTopic::Dta,
                finding,
                remedy_at(dta),
            );
        }

        if let Some(spare) = *spare {
            let level = if spare < 0 {
                FindingLevel::Warn
            } else {
                FindingLevel::Ok
            };
            self.record(
                level,
                DoctorTopic::Group,
                status_text::describe_spare(spare),
                any_remedy,
            );
        }
        if *lacks_lists == Some(true) {
            self.record(
                FindingLevel::Warn,
                DoctorTopic::Revocations,
                status_text::FEW_LISTS,
                any_remedy,
            );
        }

        if counts.owed > 0 {
            self.record(
                FindingLevel::Warn,
                DoctorTopic::Revocations,
                format!("{} not yet delivered to a D-TA", counts.owed),
                "if the D-TA is reachable, check that the signing key has the `revoke` role there",
            );
        }

        self.check_permits(status);
        if counts.users == 0 {
            self.record(
                FindingLevel::Next,
                DoctorTopic::Users,
                "none yet",
                "dta user add alice",
            );
        }
    }
}
