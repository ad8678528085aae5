//! The restore of a login: its machine, then its database, then its services.

use std::path::PathBuf;

use base::error::{conflict, usage};
use base::text::LONGEST_FILE;
use base::words::counted;
use base::{Result, files};
use cli_support::console::{self, print_wrapped};
use cli_support::output::is_json;
use cli_support::settings::{self, expect_copy};
use cli_support::{Kind, Site, VERIFIER};
use login::{Database, Trust};
use login_server::verifier::{self, Loaded, database};
use serde_json::json;

use super::args::PostgresArgs;
use super::{Restore, layout, say_lost};
use crate::new_log;
use crate::setup::login::{DATABASE_CA, DATABASE_PASSWORD, make_directories};
use crate::steps::{self, Dta, heading};

const OTHER_POSTGRES: &str = "For a new database, pass what has changed: --database, --database-password-file or --database-ca-file";

/// What a dry run of the restore has shown.
struct Trial {
    users: u32,
    /// Whether the login service's PostgreSQL database has outlived the machine.
    has_survived: bool,
}

impl Restore<'_> {
    pub(super) fn login(&self) -> Result {
        let site = &self.site;
        let file = site.config("verifier");
        let state_dir = self.path("verifier", "state_dir")?;
        if self.args.check {
            let trial = self.try_out()?;
            self.describe_login(&trial);
            return self.checked(json!({ "users": trial.users }));
        }

        let has_state = state_dir.join("login.db").exists() || Database::is_anchored(&state_dir);
        if has_state && self.begun().is_none() {
            return Err(self.here_already().remedy_is(format!(
                "this machine may have been replaced: if the login now runs on another one, do not restore it here. \
                 Otherwise, to replace its database, stop the verifier, and run `dta restore {} --site {}{}`",
                base::paths::shell_word(&self.source.state),
                site.name,
                site.root_flag()
            )));
        }

        if !self.is_under_way(has_state)? {
            // Such files are of a new set-up, whose keys the D-TAs do not know.
            if let Some(other) = self.differing().first().filter(|_| !file.exists()) {
                let remedy = format!("move {} away", site.directory().display());
                return Err(conflict(format!("{other} is not this login's")).remedy_is(remedy));
            }

            console::before_a_question(!self.args.yes);
            heading(1, 4, "the backup");
            self.describe_login(&self.try_out()?);
            self.consent()?;
            self.begin()?;
        }

        heading(2, 4, "this machine");
        let _lock = self.lock()?;
        let postgres = &self.args.login.postgres;
        if has_state {
            postgres.expect_in_force(site)?;
        } else {
            self.lay_out()?;
            postgres.apply(site)?;
            site.private_directory(&state_dir, VERIFIER)?;
            layout::write(
                site,
                Kind::Login,
                &self.configuration.seen,
                &state_dir,
                &self.moves,
            )?;
        }

        make_directories(site)?;
        self.certify("portal")?;

        heading(3, 4, "the database");
        let loaded = Loaded::read(&file)?;
        let is_there = match &loaded.config.database {
            Some(server) => has_a_login(server)?,
            None => state_dir.join("login.db").exists(),
        };
        if is_there {
            console::say("It is there already, and stays as it is.");
        } else {
            steps::stop(
                site,
                &[&Kind::Login.target(&site.name), &site.unit("verifier")],
            )?;
            let users = database::restore(&loaded, &self.source.state, Trust::Macs)?.users;
            console::say(&format!("It is restored, with {}.", counted(users, "user")));
        }

        heading(4, 4, "the services");
        let mut roles = vec!["verifier", "portal", "console"];
        roles.retain(|role| site.has(role));
        // A console that was off stays off.
        if site.has_systemd() && !self.configuration.units.contains(&site.unit("console")) {
            roles.retain(|role| *role != "console");
        }

        self.start(&roles, || steps::login_status(site).is_some())?;
        self.wait_for_the_dtas()?;
        self.sync_group(&loaded)?;
        self.finish()?;

        let issuer = loaded.config.issuer.as_str();
        if is_json() {
            return self.report(json!({ "issuer": issuer }));
        }

        console::say(&format!("\nThe login is back at {issuer}."));
        steps::say_what_is_open(site);
        print_wrapped("Next: ", "take the recovery key off this machine again.");
        Ok(())
    }

    /// Waits until the D-TAs have given their revocations. Names those whose new log the operator must accept first.
    fn wait_for_the_dtas(&self) -> Result {
        let site = &self.site;
        let can_stop_waiting = |status: verifier::Status| {
            status.health.reason.is_none() || !status.remedies.is_empty()
        };
        if new_log::refused_by(site)?.is_empty() {
            steps::comes_true(|| steps::login_status(site).is_some_and(can_stop_waiting));
        }
        let waiting = steps::login_status(site).filter(|status| status.health.reason.is_some());

        let new_logs = new_log::refused_by(site)?.join(" and ");
        if !new_logs.is_empty() {
            let what =
                format!("the login runs, but has not accepted the new audit log of {new_logs}");
            let accept = format!(
                "`dta login accept-log --site {}{}`",
                site.name,
                site.root_flag()
            );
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
                console::complain(
                    &format!("{dta}: {trouble}"),
                    status.remedies.get(dta).map(String::as_str),
                );
            }
        }
        Err(steps::lets_nobody_in(site))
    }

    /// Loads the configuration and restores the database, in temporary directories.
    fn try_out(&self) -> Result<Trial> {
        let (_root, trial) = self.lay_out_for_trial()?;
        let loaded = Loaded::read(&trial.config("verifier"))?;
        let users = super::database::try_out(&loaded, &self.source.state, Trust::Macs)?;

        let is_own = self.was_set_up() && !self.args.check;
        let configured = if is_own { &self.site } else { &trial };
        let flags = &self.args.login.postgres;
        let has_survived = match flags.server(configured)? {
            None => false,
            // A check runs on any machine, so it calls only a database that its flags are about.
            Some(_) if self.args.check && *flags == PostgresArgs::default() => {
                let note = format!(
                    "the restore needs PostgreSQL, which this check has not called. {OTHER_POSTGRES}."
                );
                print_wrapped("note: ", &note);
                false
            }
            Some(server) => has_a_login(&server)?,
        };

        Ok(Trial {
            users,
            has_survived,
        })
    }

    fn describe_login(&self, trial: &Trial) {
        let what = format!(
            "This is the login at {}, as it was at {}, with {}.",
            self.configuration
                .setting("verifier", "issuer")
                .unwrap_or_default(),
            self.made(),
            counted(trial.users, "user")
        );
        print_wrapped("", &what);

        let settings = "changes to this machine's configuration since the backup".to_owned();
        if trial.has_survived {
            print_wrapped(
                "",
                "Its database in PostgreSQL has survived, and stays as it is.",
            );
            return say_lost(&[settings]);
        }

        say_lost(&[
            "all sessions, refresh tokens and invitations. People type their PIN again".to_owned(),
            "users, devices and applications that were added since the backup. Such a device must enrol again".to_owned(),
            "other changes since then: a user who was disabled or removed can log in again, and so can a device that \
             was replaced. A device that was revoked as lost stays blocked, unless the login has got new keys since"
                .to_owned(),
            "new keys since the backup, if there are any. The old keys return, even stolen ones, and so does every device \
             that was revoked under the new keys. Restore a later backup then, or see docs/reference/site/restore.md"
                .to_owned(),
            settings,
        ]);
    }

    /// Syncs a group's revocations, because the backup does not know which ones a member still lacks.
    fn sync_group(&self, loaded: &Loaded) -> Result {
        let customer = &loaded.config.customer;
        if client::Config::load(customer).is_ok_and(|it| it.together.group().is_some()) {
            let sync = Dta::new("request revocations --sync")?.with("--config", [customer]);
            if sync.output().is_err() {
                print_wrapped("warning: ", "run that command again once all D-TAs answer.");
            }
        }
        Ok(())
    }
}

fn has_a_login(server: &verifier::Database) -> Result<bool> {
    database::has_a_login(server).map_err(|error| match error.remedy() {
        Some(remedy) => {
            let remedy = format!("{remedy}. {OTHER_POSTGRES}");
            error.remedy_is(remedy)
        }
        None => error,
    })
}

impl PostgresArgs {
    /// The database that the instance has once these flags are applied. `None` for `login.db`.
    fn server(&self, site: &Site) -> Result<Option<verifier::Database>> {
        let setting = |key| site.setting("verifier", key).pop();
        let file =
            |given: &Option<PathBuf>, key| given.clone().or_else(|| Some(site.etc(&setting(key)?)));
        match self.database.clone().or_else(|| setting("database.url")) {
            Some(url) => Ok(Some(verifier::Database::new(
                &url,
                file(&self.database_password_file, "database.password_file"),
                file(&self.database_ca_file, "database.ca_file"),
            ))),
            None if *self == Self::default() => Ok(None),
            None => Err(usage("this login has no PostgreSQL database")
                .remedy_is("name one with --database, or leave its other flags out")),
        }
    }

    /// Writes these flags into the instance's configuration, if they lead to a database.
    fn apply(&self, site: &Site) -> Result {
        let Some(server) = self.server(site)?.filter(|_| *self != Self::default()) else {
            return Ok(());
        };
        has_a_login(&server)?;

        let file = site.config("verifier");
        let mut document = settings::read(&file)?;
        // Setup writes dotted keys too.
        let mut dotted = toml_edit::Table::new();
        dotted.set_dotted(true);
        let table = document.entry("database").or_insert(dotted.into());

        if let Some(url) = &self.database {
            table["url"] = toml_edit::value(url);
        }
        if let Some(given) = &self.database_password_file {
            site.put(
                &site.etc(DATABASE_PASSWORD),
                &files::read_secret(given, 1_024)?,
                (VERIFIER, None),
                0o600,
            )?;
            table["password_file"] = toml_edit::value(DATABASE_PASSWORD);
        }
        if let Some(given) = &self.database_ca_file {
            site.put(
                &site.etc(DATABASE_CA),
                &files::read(given, LONGEST_FILE)?,
                ("root", None),
                0o644,
            )?;
            table["ca_file"] = toml_edit::value(DATABASE_CA);
        }

        Ok(files::replace_like(
            &file,
            document.to_string().as_bytes(),
            &file,
        )?)
    }

    /// Once the database is restored: refuses each flag that contradicts the instance's files.
    fn expect_in_force(&self, site: &Site) -> Result {
        site.expect_setting(
            "--database",
            self.database.as_ref(),
            ("verifier", "database.url"),
        )?;
        expect_copy(
            "--database-password-file",
            self.database_password_file.as_deref(),
            &site.etc(DATABASE_PASSWORD),
        )?;
        expect_copy(
            "--database-ca-file",
            self.database_ca_file.as_deref(),
            &site.etc(DATABASE_CA),
        )
    }
}
