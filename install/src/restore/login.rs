//! The restore of a login: its machine, then its database, then its services.

use base::Result;
use base::error::{conflict, failed};
use login::{Database, Trust};
use login_server::verifier::{Loaded, database};
use serde_json::json;
use site::console::{self, print_wrapped};
use site::output::is_json;
use site::{Kind, Site, VERIFIER};

use super::{Restore, has_file, say_lost};
use crate::setup::login::make_directories;
use crate::steps::{self, Dta, heading};

/// What a trial of the backup has shown.
struct Trial {
    users: u32,
    /// Whether its PostgreSQL database has outlived the machine.
    has_survived: bool,
}

impl Restore<'_> {
    pub(super) fn login(&self) -> Result {
        let (site, file) = (&self.site, self.site.etc("verifier.toml"));
        if self.args.check {
            let trial = self.try_out()?;
            self.describe_login(&trial);
            return self.checked(json!({ "users": trial.users }));
        }
        let state_dir = self.path("verifier", "state_dir")?;
        let has_state = has_file(&state_dir, "login.db") || Database::is_anchored(&state_dir);
        let otherwise = "to put an earlier database in its place, stop the verifier, and run `dta user restore FILE`";
        if !self.is_under_way(has_state, otherwise)? {
            // Such files are of a new set-up, whose keys the D-TAs do not know.
            if let Some(other) = self.kept().first().filter(|_| !file.exists()) {
                let remedy = format!("move {} away", site.directory().display());
                return Err(conflict(format!("{other} is not this login's")).remedy_is(remedy));
            }
            console::before_a_question(!self.args.yes);
            heading(1, 4, "the backup");
            self.describe_login(&self.try_out()?);
            self.consent()?;
        }
        heading(2, 4, "this machine");
        let _lock = self.lay_out(has_state)?;
        site.private_directory(&state_dir, VERIFIER)?;
        make_directories(site)?;
        for entry in self.configuration.seen.iter().filter(|_| !has_state) {
            entry.lay_out(site, &state_dir, &self.moves, 0)?;
        }
        self.certify("portal")?;

        heading(3, 4, "the database");
        let loaded = Loaded::read(&file)?;
        let is_there = match &loaded.config.database {
            Some(server) => database::has_a_login(server)?,
            None => has_file(&state_dir, "login.db"),
        };
        if is_there {
            console::say("It is there already, and stays as it is.");
        } else {
            steps::stop(
                site,
                &[&Kind::Login.target(&site.name), &site.unit("verifier")],
            )?;
            let users = database::restore(&loaded, &self.set.state(), Trust::Macs)?.users;
            console::say(&format!("It is restored, with {users} users."));
        }

        heading(4, 4, "the services");
        let mut roles = vec!["verifier", "portal", "console"];
        roles.retain(|role| site.etc(&format!("{role}.toml")).exists());
        // A console that was off stays off.
        if site.has_systemd() && !self.configuration.units.contains(&site.unit("console")) {
            roles.retain(|role| *role != "console");
        }
        self.start(&roles, || steps::lets_people_in(site))?;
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

    /// Loads the configuration and restores the database, in temporary directories.
    fn try_out(&self) -> Result<Trial> {
        // The secrets stay in memory. The database may be too large for that.
        let (root, scratch) = (tempfile::tempdir_in("/dev/shm"), tempfile::tempdir());
        let (root, scratch) = (root.map_err(failed)?, scratch.map_err(failed)?);
        let site = Site::at(&self.site.name, root.path());
        let moves = self.configuration.moves_to(root.path());
        for entry in &self.configuration.files {
            entry.lay_out(&site, root.path(), &moves, 0o077)?;
        }
        let loaded = Loaded::read(&site.etc("verifier.toml"))?;
        let server = loaded.config.database.as_ref().filter(|_| !self.args.check);
        Ok(Trial {
            users: database::try_out(&loaded, &self.set.state(), scratch.path())?.users,
            has_survived: server.map_or(Ok(false), database::has_a_login)?,
        })
    }

    fn describe_login(&self, trial: &Trial) {
        let what = format!(
            "This is the login at {}, as it was at {}, with {} users.",
            self.configuration
                .setting("verifier", "issuer")
                .unwrap_or_default(),
            self.made(),
            trial.users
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
             was replaced. A device that was revoked as lost stays blocked"
                .to_owned(),
            settings,
        ]);
    }

    /// The backup does not know which revocations a member still lacks.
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
