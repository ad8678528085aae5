//! The restore of a login: its machine, then its database, then its services.

use std::path::Path;

use base::error::{conflict, usage};
use base::plural::pluralise;
use base::text::MAX_FILE_LEN;
use base::{Result, files};
use cli_support::output::is_json;
use cli_support::settings;
use cli_support::terminal_io::{self, print_wrapped};
use cli_support::{Instance, InstanceKind, ServerRole, VERIFIER_USER};
use client::failure;
use login::{BackupTrust, LoginDatabase, NewerRestrictions};
use login_server::verifier::health::NotServingReason;
use login_server::verifier::{self, LoadedVerifierConfig, database};
use serde_json::json;
use server_support::process::run_blocking;

use super::args::PostgresArgs;
use super::progress::{LoginFacts, LoginStep, next_for_login};
use super::{InstanceRestore, config_files, print_losses};
use crate::setup::login::{DATABASE_CA, DATABASE_PASSWORD, create_directories};
use crate::setup_args::ensure_same_database;
use crate::steps::{self, print_heading};
use crate::writing::write_private;
use crate::{accept_log, customer_client, facts};

const NEW_DATABASE_HINT: &str = "For a new database, pass what has changed: --database, --database-password-file or --database-ca-file";

/// What a dry run of the restore has shown.
struct DryRunReport {
    users: u32,
    /// Whether the login service's PostgreSQL database has outlived the machine.
    has_database_survived: bool,
}

impl InstanceRestore<'_> {
    pub(super) fn restore_login(&self) -> Result {
        let state_dir = &self.configured_path(ServerRole::Verifier, "state_dir")?;
        if self.args.check {
            let trial = self.dry_run()?;
            self.print_login_backup(&trial);
            return self.print_check_passed(json!({ "users": trial.users }));
        }

        let act = |step| match step {
            LoginStep::Confirm => self.confirm_login(),
            LoginStep::Begin => self.begin(),
            LoginStep::WriteFiles => self.write_login_files(state_dir),
            LoginStep::ApplyFlags => self.apply_login_flags(),
            LoginStep::RestoreDatabase => self.restore_database(state_dir),
            LoginStep::StartServices => self.start_login(),
            LoginStep::Finish => self.finish(),
        };
        let next = |done: &[_]| self.next_login_step(state_dir, done);
        steps::run_until(LoginStep::Finish, next, act)?;
        self.print_login_summary()
    }

    pub(super) fn next_login_step(
        &self,
        state_dir: &Path,
        done: &[LoginStep],
    ) -> Result<LoginStep> {
        self.record.observe()?;
        let facts = LoginFacts {
            backup: self.observe_backup()?,
            has_state: facts::exists(&state_dir.join("login.db"))?
                || LoginDatabase::is_anchored(state_dir),
        };

        next_for_login(self.intent().as_ref(), &facts, done)?.ok_or_else(|| {
            self.already_exists_error().remedy_is(format!(
                "if the login service now runs on another machine, do not restore it here. Otherwise, to replace \
                 its database, stop the verifier, and run `dta restore {}{}`",
                base::paths::shell_quote(&self.source.state),
                steps::instance_flags(&self.instance)
            ))
        })
    }

    fn confirm_login(&self) -> Result {
        // Such files are of a new set-up, whose keys the D-TAs do not know.
        if !facts::exists(&self.instance.config_file(ServerRole::Verifier))?
            && let Some(other) = self.differing_files().first()
        {
            let what = format!("{} does not belong to this login service", other.display());
            let remedy = format!("move {} elsewhere", self.instance.config_dir().display());
            return Err(conflict(what).remedy_is(remedy));
        }

        terminal_io::mirror_until_prompt(!self.args.yes);
        print_heading(1, 4, "the backup");
        self.print_login_backup(&self.dry_run()?);
        self.ask_consent()
    }

    fn write_login_files(&self, state_dir: &Path) -> Result {
        let instance = &self.instance;
        print_heading(2, 4, "this machine");
        self.write_files()?;
        self.args.login.postgres.apply(instance)?;
        instance.create_private_directory(state_dir, VERIFIER_USER)?;
        config_files::write(
            instance,
            InstanceKind::Login,
            &self.configuration.seen,
            state_dir,
            &self.rewrites,
        )?;

        create_directories(instance)?;
        self.install_certificate(ServerRole::Portal)
    }

    fn apply_login_flags(&self) -> Result {
        print_heading(2, 4, "this machine");
        let flags = &self.args.login.postgres;
        let password = flags.database_password_file.as_deref();
        let ca = flags.database_ca_file.as_deref();
        ensure_same_database(&self.instance, flags.database.as_deref(), password, ca)?;
        create_directories(&self.instance)?;
        self.install_certificate(ServerRole::Portal)
    }

    fn load_verifier_config(&self) -> Result<LoadedVerifierConfig> {
        LoadedVerifierConfig::read(&self.instance.config_file(ServerRole::Verifier))
    }

    fn restore_database(&self, state_dir: &Path) -> Result {
        let instance = &self.instance;
        print_heading(3, 4, "the database");
        let loaded = self.load_verifier_config()?;
        let is_there = match &loaded.config.database {
            Some(server) => has_login(server)?,
            None => facts::exists(&state_dir.join("login.db"))?,
        };
        if is_there {
            terminal_io::print_line("The database already exists, and was not changed.");
            return Ok(());
        }

        let target = InstanceKind::Login.systemd_target(&instance.name);
        steps::stop_services(instance, &[&target, &instance.unit(ServerRole::Verifier)])?;
        let restored = database::restore(
            &loaded,
            &self.source.database(None)?,
            BackupTrust::Macs,
            NewerRestrictions::Keep,
        )?;
        terminal_io::print_line(&format!(
            "The database is restored, with {}.",
            pluralise(restored.users, "user")
        ));
        super::database::warn_of_halt(&restored);
        Ok(())
    }

    fn start_login(&self) -> Result {
        let instance = &self.instance;
        print_heading(4, 4, "the services");
        let mut roles = Vec::from(InstanceKind::Login.roles());
        roles.retain(|role| instance.has_role(*role));
        // A console that was off stays off.
        let console = instance.unit(ServerRole::Console);
        if instance.has_systemd() && !self.configuration.units.contains(&console) {
            roles.retain(|role| *role != ServerRole::Console);
        }

        self.start(&roles, || steps::login_status(instance).is_some())?;
        self.wait_for_dtas()?;
        self.sync_group(&self.load_verifier_config()?)
    }

    fn print_login_summary(&self) -> Result {
        let instance = &self.instance;
        let loaded = self.load_verifier_config()?;
        let issuer = loaded.config.issuer.as_str();
        let halt = steps::login_status(instance)
            .and_then(|status| status.counts.rollback)
            .filter(|alarm| alarm.halts);
        if is_json() {
            return self.print_json_report(json!({ "issuer": issuer, "halts": halt.is_some() }));
        }

        terminal_io::print_line(&format!("\nThe login service is restored at {issuer}."));
        steps::print_remaining_steps(instance);
        if let Some(alarm) = halt {
            let next = format!(
                "nobody can sign in yet, because {}. Repeat them, and run `dta login acknowledge{}`.",
                alarm.describe_loss(),
                steps::instance_flags(instance)
            );
            print_wrapped("Next: ", &next);
        }
        print_wrapped("Next: ", "take the recovery key off this machine again.");
        Ok(())
    }

    /// Waits until the D-TAs have given their revocations. Names those whose new log the operator must accept first.
    fn wait_for_dtas(&self) -> Result {
        let instance = &self.instance;
        // The operator ends a halt after the restore.
        let is_waiting = |status: &verifier::VerifierStatus| match status.not_serving_reason() {
            Some(NotServingReason::RolledBack) => !status.counts.waiting_for.is_empty(),
            _ => status.health.reason.is_some(),
        };
        let can_stop_waiting =
            |status: verifier::VerifierStatus| !is_waiting(&status) || !status.remedies.is_empty();
        if accept_log::dtas_with_refused_log(instance)?.is_empty() {
            steps::wait_until(|| steps::login_status(instance).is_some_and(can_stop_waiting));
        }
        let waiting = steps::login_status(instance).filter(is_waiting);

        let new_logs = accept_log::dtas_with_refused_log(instance)?.join(" and ");
        if !new_logs.is_empty() {
            let what = format!(
                "the login service runs, but has not accepted the new audit log of {new_logs}"
            );
            let accept = format!("`dta login accept-log{}`", steps::instance_flags(instance));
            if waiting.is_some() {
                return Err(conflict(what)
                    .remedy_is(format!("run {accept}, and then the same command again")));
            }
            // A group does without some of its members.
            print_wrapped("warning: ", &format!("{what}. Run {accept}."));
        }

        let Some(status) = waiting else {
            return Ok(());
        };
        for (dta, trouble) in &status.dtas {
            if let Some(trouble) = trouble {
                terminal_io::print_error(
                    &format!("{dta}: {trouble}"),
                    status.remedies.get(dta).map(String::as_str),
                );
            }
        }
        Err(steps::login_not_ready_error(instance))
    }

    /// Loads the configuration and restores the database, in temporary directories.
    fn dry_run(&self) -> Result<DryRunReport> {
        let (_root, trial) = self.write_to_temp_root()?;
        let loaded = LoadedVerifierConfig::read(&trial.config_file(ServerRole::Verifier))?;
        let users =
            super::database::dry_run(&loaded, &self.source.database(None)?, BackupTrust::Macs)?;

        let own_file = self.instance.config_file(ServerRole::Verifier);
        let is_own =
            !self.args.check && self.was_set_up()? && !self.displaced_files().contains(&own_file);
        let configured = if is_own { &self.instance } else { &trial };
        let flags = &self.args.login.postgres;
        let has_survived = match flags.server(configured)? {
            None => false,
            // A check runs on any machine, so it calls only a database that its flags are about.
            Some(_) if self.args.check && *flags == PostgresArgs::default() => {
                let note = format!(
                    "the restore needs PostgreSQL, which this check has not contacted. {NEW_DATABASE_HINT}."
                );
                print_wrapped("note: ", &note);
                false
            }
            Some(server) => has_login(&server)?,
        };

        let may_be_practice = self.is_below_another_root && !is_own && !self.args.check;
        if has_survived && may_be_practice && flags.database.is_none() {
            return Err(conflict(
                "this may be a practice restore, and it would run on the live PostgreSQL database; nothing was changed",
            )
            .remedy_is(
                "to practise, pass --database with an empty database. To use the live one, pass --database with its URL",
            ));
        }

        Ok(DryRunReport {
            users,
            has_database_survived: has_survived,
        })
    }

    fn print_login_backup(&self, trial: &DryRunReport) {
        let what = format!(
            "This is the login service at {}, as it was at {}, with {}.",
            self.configuration
                .setting(ServerRole::Verifier, "issuer")
                .unwrap_or_default(),
            self.describe_backup_time(),
            pluralise(trial.users, "user")
        );
        print_wrapped("", &what);

        let settings = "changes to this machine's configuration since the backup".to_owned();
        if trial.has_database_survived {
            print_wrapped(
                "",
                "Its database in PostgreSQL has survived, and stays as it is.",
            );
            return print_losses(&[settings]);
        }

        print_losses(&[
            "all sessions, refresh tokens and invitations. People type their PIN again".to_owned(),
            "users, devices and applications that were added since the backup. Such a device must enrol again".to_owned(),
            "other changes since then, such as disabled users and replaced devices. Nobody can sign in until you have \
             repeated them, and run `dta login acknowledge`. A device that was revoked as lost stays blocked, unless the keys were rotated since"
                .to_owned(),
            "any key rotation since the backup. The old keys are restored, even if they were stolen. Devices that \
             were revoked under the new keys are restored too. In that case restore a later backup, or see \
             docs/guide/operations/restore-login.md"
                .to_owned(),
            settings,
        ]);
    }

    /// Syncs a group's revocations, because the backup does not know which ones a member still lacks.
    fn sync_group(&self, loaded: &LoadedVerifierConfig) -> Result {
        let customer = &loaded.config.customer;
        let pinned = facts::pins(customer)?;
        if pinned.together.group().is_none() {
            return Ok(());
        }

        let client = customer_client::connect(pinned, customer)?;
        let answers = run_blocking(client.sync_revocations(client::MAX_SYNCED))?;
        let answers = answers.map_err(failure::from_client_error);
        if let Err(error) = answers.and_then(failure::ensure_synced) {
            let warning = format!(
                "{error}. Run `dta request revocations --sync --config {}` once all D-TAs answer.",
                base::paths::shell_quote(customer)
            );
            print_wrapped("warning: ", &warning);
        }
        Ok(())
    }
}

fn has_login(server: &verifier::PostgresConfig) -> Result<bool> {
    database::has_a_login(server).map_err(|error| match error.remedy() {
        Some(remedy) => {
            let remedy = format!("{remedy}. {NEW_DATABASE_HINT}");
            error.remedy_is(remedy)
        }
        None => error,
    })
}

impl PostgresArgs {
    /// The database that the instance has once these flags are applied. `None` for `login.db`.
    fn server(&self, instance: &Instance) -> Result<Option<verifier::PostgresConfig>> {
        let url = instance
            .setting(ServerRole::Verifier, "database.url")?
            .pop();
        let password_file =
            instance.resolved_path(ServerRole::Verifier, "database.password_file")?;
        let ca_file = instance.resolved_path(ServerRole::Verifier, "database.ca_file")?;

        match self.database.clone().or(url) {
            Some(url) => Ok(Some(verifier::PostgresConfig::new(
                &url,
                self.database_password_file.clone().or(password_file),
                self.database_ca_file.clone().or(ca_file),
            ))),
            None if *self == Self::default() => Ok(None),
            None => Err(usage("this login service has no PostgreSQL database")
                .remedy_is("specify a database with --database, or omit the other database flags")),
        }
    }

    /// Writes these flags into the instance's configuration, if they lead to a database.
    fn apply(&self, instance: &Instance) -> Result {
        let Some(server) = self.server(instance)?.filter(|_| *self != Self::default()) else {
            return Ok(());
        };
        has_login(&server)?;

        let file = instance.config_file(ServerRole::Verifier);
        let mut document = settings::read(&file)?;
        // Setup writes dotted keys too.
        let mut dotted = toml_edit::Table::new();
        dotted.set_dotted(true);
        let table = document.entry("database").or_insert(dotted.into());

        if let Some(url) = &self.database {
            table["url"] = toml_edit::value(url);
        }
        if let Some(given) = &self.database_password_file {
            let password = files::read_secret(given, 1_024)?;
            let copy = instance.etc(DATABASE_PASSWORD);
            write_private(instance, &copy, &password, VERIFIER_USER)?;
            table["password_file"] = toml_edit::value(DATABASE_PASSWORD);
        }
        if let Some(given) = &self.database_ca_file {
            let ca = files::read(given, MAX_FILE_LEN)?;
            instance.write_file(&instance.etc(DATABASE_CA), &ca, ("root", None), 0o644)?;
            table["ca_file"] = toml_edit::value(DATABASE_CA);
        }

        files::replace_like(&file, document.to_string().as_bytes(), &file)?;
        Ok(())
    }
}
