//! The restore of a D-TA: its machine, then a ceremony that writes its state, then its holders.

use std::io::ErrorKind;
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};

use audit::VerifierKey;
use audit::files::anchor_path;
use base::error::{causes, conflict, refused, usage};
use base::words::counted;
use base::{Hex, Result};
use ceremony::cli::backup::read_backup;
use ceremony::recover::no_domain_set;
use ceremony::unlock::restored::ask_before_taking;
use cli_support::console::{self, print_wrapped};
use cli_support::files::entries;
use cli_support::output::is_json;
use cli_support::socket::{SocketArgs, manifest_chain};
use cli_support::words::print_hash;
use cli_support::{Kind, Site, SiteArgs};
use operator_protocol::logbook::verifier_of_all;
use quorum::ManifestChain;
use serde_json::json;
use state::backup::Backup;
use state::{StateDir, StateError};

use super::old_log::Beginning;
use super::source::Source;
use super::stage::Stage;
use super::staging::{STATE, Staging};
use super::{Restore, RestoreArgs, layout, say_lost};
use crate::backup::{Configuration, say_what_to_keep};
use crate::steps::{self, Dta, heading};
use crate::unlock::{Scripted, Unlock, pair_up};

const ROLES: [&str; 3] = ["hsm", "authority", "proxy"];
const BY_HAND: &str = "A D-TA whose files are not in /etc/dta/NAME needs `dta ceremony restore`, or on a new HSM \
    `dta ceremony recover` (docs/reference/by-hand/restore.md)";

/// A D-TA's backup, and the places that it is restored to.
pub(super) struct DtaRestore<'a> {
    pub(super) restore: &'a Restore<'a>,
    pub(super) site: &'a Site,
    pub(super) flags: &'a super::args::DtaArgs,
    pub(super) backup: Backup,
    /// The key of the log from which the backup was made.
    pub(super) key: VerifierKey,
    pub(super) staging: Staging,
    pub(super) anchor: PathBuf,
    /// Empty if the holders come to the keyboard.
    pub(super) holders: Vec<Scripted>,
    socket: SocketArgs,
}

pub(super) fn run(args: &RestoreArgs, source: Source) -> Result {
    let flags = &args.dta;
    let holders = pair_up(
        flags.holder_keys.clone(),
        &flags.passphrase_files,
        "pass one for each --holder-key",
    )?;

    let configuration = source.read_configuration(None)?;
    let backup = read_backup(&source.state)?;
    let key = verifier_of_all(backup.chain(), backup.node_key());
    if flags.new_hsm && backup.chain().current().domain.is_none() {
        return Err(no_domain_set());
    }

    let configuration = match configuration {
        Some(configuration) => configuration,
        None => {
            let name = site_of(&args.site, &backup, &key, args.check)?;
            Configuration::without_files(
                name,
                backup.created().unix_seconds(),
                Hex(backup.sha256()),
            )
        }
    };
    let restore = Restore::new(args, source, configuration)?;
    let site = &restore.site;

    // A backup that is only a state can be checked without any instance.
    let path = |role, key| match restore.source.configuration {
        None if args.check => Ok(PathBuf::new()),
        _ => restore.path(role, key),
    };
    if restore.configuration.hsm_instances.is_empty() {
        path("hsm", "module")?;
    }

    let dta = DtaRestore {
        restore: &restore,
        site,
        flags,
        backup,
        key,
        staging: Staging::new(path("authority", "state_dir")?),
        anchor: path("authority", "anchor_dir")?,
        holders,
        socket: SocketArgs::at(path("authority", "operator_socket")?),
    };
    if args.check { dta.check() } else { dta.run() }
}

/// The name of the instance for a backup that has no configuration. Except for a check, the instance must be set up.
fn site_of(args: &SiteArgs, backup: &Backup, key: &VerifierKey, is_check: bool) -> Result<String> {
    let own_name = backup.chain().current().authority.as_str();
    let is_its_place = |site: &Site| {
        let anchor = site.path("authority", "anchor_dir");
        anchor.is_ok_and(|anchor| {
            site.name == own_name || anchor_path(&anchor, key.origin()).exists()
        })
    };
    let found = args
        .among("D-TA", is_its_place)
        .or_else(|_| args.find(Kind::Dta));

    match found {
        Ok(site) if site.is_named() && (!is_check || is_its_place(&site)) => Ok(site.name),
        _ if is_check => Ok(args.name.as_deref().unwrap_or(own_name).to_owned()),
        Ok(site) => Err(usage(format!(
            "this machine's D-TA has its files in {} itself",
            site.name
        ))
        .remedy_is(BY_HAND)),
        Err(error) => {
            let name = cli_support::name(own_name).unwrap_or_else(|_| "NAME".to_owned());
            let root = Site::at(&name, &args.root).root_flag();
            Err(refused(format!("this backup of {own_name} has its state, but no configuration")).because(error).remedy_is(format!(
                "run `dta setup {name}{root}` and then the same command, or name a D-TA that is set up with --site. {BY_HAND}"
            )))
        }
    }
}

impl DtaRestore<'_> {
    /// Finds all that the restore would refuse, as far as that shows without the HSM and the holders.
    fn check(&self) -> Result {
        self.describe();
        self.expect_sound_files()?;
        if self.flags.accept_older {
            self.warn_of_later_manifest();
        } else if !self.flags.new_hsm {
            self.expect_latest_manifest()?;
        }
        self.expect_usable_pins()?;

        let log_entries = self.verify_copy(None)?.map(|(_, entries)| entries);
        if let Some(entries) = log_entries {
            console::say(&format!(
                "The copy of its audit log verifies, and has {}.",
                counted(entries, "entry")
            ));
        }

        self.say_lost_with(self.named_log()?.as_deref())?;
        if self.restore.source.configuration.is_none() {
            let note = format!(
                "this backup has no configuration, so an empty machine needs `dta setup` first. {BY_HAND}."
            );
            print_wrapped("note: ", &note);
        }

        let authority = self.backup.chain().authority_id();
        self.restore
            .checked(json!({ "authority_id": authority, "log_entries": log_entries }))
    }

    fn run(&self) -> Result {
        let Self {
            restore,
            site,
            flags,
            ..
        } = *self;

        let is_back = self.take_up_earlier_run()?;
        let is_under_way = restore.is_under_way(is_back)?;
        if restore.was_set_up() || is_under_way {
            let anchor = flags
                .anchor_dir
                .as_ref()
                .map(|it| it.display())
                .filter(|_| site.has("authority"));
            site.expect_setting("--anchor-dir", anchor, ("authority", "anchor_dir"))?;
        }

        let mut log = None;
        if !is_back {
            self.expect_replaceable()?;
            self.expect_own_anchor()?;
            log = self.surviving_log()?;
            // An old state may have served again since the last attempt.
            if !is_under_way || !self.staging.old_files().is_empty() {
                self.ask(log.as_deref())?;
            }

            for directory in [&self.staging.state_dir, &self.staging.incoming] {
                site.private_directory(directory, Kind::Dta.user())?;
            }
            restore.begin()?;
        }

        heading(2, 5, "this machine");
        let _lock = restore.lock()?;
        crate::setup::socket_directory(site)?;
        if is_back {
            restore.certify("proxy")?;
            self.expect_token_in_force()?;
        } else {
            self.prepare_machine()?;
            heading(3, 5, "the state");
            self.write_state(log.as_deref())?;
        }
        let beginning = self.put_state_in_place()?;

        heading(4, 5, "the services");
        let hsm = self.hsm_site();
        if hsm.name != site.name && site.has_systemd() {
            steps::systemctl(&["enable", "--now", &hsm.unit("hsm")])?;
        }
        let is_configured = |role: &&str| site.has(role) || hsm.has(role) && *role == "hsm";
        let roles = Vec::from_iter(ROLES.into_iter().filter(is_configured));
        restore.start(&roles, || self.socket.status().is_ok())?;

        heading(5, 5, "the unlock");
        ask_before_taking(&self.socket.status()?, restore.args.yes)?;
        let unlock = Unlock {
            socket: &self.socket,
            keys: &self.holders,
            shares: [self.shares(), entries(&self.records())].concat(),
            new_log: (beginning == Beginning::Restore).then(|| self.backup.chain().authority_id()),
        };
        unlock.run()?;

        restore.finish()?;
        self.announce(beginning)
    }

    /// Returns whether an earlier run has written the state. Forgets a restore that is over, so that a new one begins.
    fn take_up_earlier_run(&self) -> Result<bool> {
        let restore = self.restore;
        if restore.begun().is_none() {
            return Ok(false);
        }
        let _lock = restore.lock()?;

        let is_damaged = |directory: &Path| matches!(self.chain_in(directory), Ok(Err(error)) if is_damage(&error));
        let stage = Stage::of(&self.staging, is_damaged);
        if stage != Stage::Over {
            return Ok(stage == Stage::Written);
        }

        // A script repeats the command after the holders have run `dta unlock`.
        let is_healthy = self.socket.status().is_ok_and(|it| it.hsm_reason.is_none());
        let is_repeated = is_healthy && restore.is_under_way(true).unwrap_or(false);
        if !is_repeated {
            restore.remove_marker()?;
        }
        Ok(is_repeated)
    }

    /// Opens the state in a directory as the authority's user.
    fn chain_in(&self, directory: &Path) -> Result<std::result::Result<ManifestChain, StateError>> {
        let open = || Ok(StateDir::open(directory).map(|state| state.chain().clone()));
        self.site.as_user(Kind::Dta.user(), open)
    }

    /// Refuses to replace a running D-TA or another D-TA. A state that still opens is replaced only if a flag asks for
    /// that.
    fn expect_replaceable(&self) -> Result {
        let Self {
            restore,
            site,
            flags,
            ..
        } = *self;
        let of_another = || {
            conflict(format!(
                "{} on this machine is another D-TA than the backup's; nothing was changed",
                site.name
            ))
            .remedy_is("name its own backup, or restore this one on a site of its own")
        };

        let own_anchor = self.anchor_file();
        let is_checkpoint = |file: &PathBuf| file.extension().is_some_and(|it| it == "checkpoint");
        if restore.was_set_up()
            && !own_anchor.exists()
            && entries(&self.anchor).iter().any(is_checkpoint)
        {
            return Err(of_another());
        }

        let state_dir = &self.staging.state_dir;
        let chain = if let Ok(status) = self.socket.status() {
            if status.must_keep_running {
                return Err(restore
                    .here_already()
                    .with_remedy(status.hsm_remedy.as_deref()));
            }
            // The restore stops an authority by itself only if that has lost its HSM.
            if !(flags.new_hsm && site.has_systemd() && status.hsm_reason.is_some()) {
                return Err(restore.here_already().remedy_is(format!(
                    "its authority runs: `dta unlock` opens it, and `dta doctor` says what else it lacks. To give that \
                     state up, run `dta backup` if it is unlocked, stop {}, and run the same command again",
                    Kind::Dta.target(&site.name)
                )));
            }
            manifest_chain(&self.socket)?
        } else if state_dir.join(STATE).exists() {
            match self.chain_in(state_dir)? {
                Ok(chain) => chain,
                Err(error) if is_damage(&error) => {
                    print_wrapped(
                        "note: ",
                        &format!("the state on this machine is damaged: {error}"),
                    );
                    return Ok(());
                }
                Err(error) => {
                    return Err(restore
                        .here_already()
                        .with_remedy(error.remedy())
                        .because(error));
                }
            }
        } else {
            return Ok(());
        };

        if chain.authority_id() != self.backup.chain().authority_id() {
            return Err(of_another());
        }

        if flags.replace {
            return Ok(());
        }
        if chain.manifests().len() > self.backup.chain().manifests().len() {
            return Err(restore.here_already().remedy_is(
                "that state has had a reshare, a change of HSMs or a recovery since this backup. Start it, take a \
                 later backup, or give it up with --replace",
            ));
        }

        if flags.new_hsm {
            return Ok(());
        }
        Err(restore.here_already().remedy_is(
            "this machine may have been replaced: if the D-TA now runs on another one, do not restore it here. \
             Otherwise start it. If it refuses its state, pass --replace; if its HSM is lost, pass --new-hsm",
        ))
    }

    /// Refuses a configuration that cannot be written, or whose settings are no TOML.
    fn expect_sound_files(&self) -> Result {
        let (_root, trial) = self.restore.lay_out_for_trial()?;
        for role in ROLES.into_iter().filter(|role| trial.has(role)) {
            cli_support::settings::read(&trial.config(role)).map_err(|error| {
                refused(format!("the backup's {role}.toml is damaged"))
                    .because(error)
                    .remedy_is("take another backup with --backup")
            })?;
        }
        Ok(())
    }

    fn ask(&self, log: Option<&Path>) -> Result {
        let restore = self.restore;
        console::before_a_question(!restore.args.yes);
        heading(1, 5, "the backup");
        self.describe();
        if !restore.was_set_up() {
            self.expect_sound_files()?;
        }
        self.expect_usable_pins()?;
        if !restore.configuration.files.is_empty() {
            layout::show(self.site, &restore.configuration, &restore.moves);
        }

        if !self.flags.new_hsm {
            self.warn_of_later_manifest();
        }
        if let Err(error) = self.verify_copy(None) {
            let warning = format!("{}. The restore does not need it.", causes(&error));
            print_wrapped("warning: ", &warning);
        }
        self.say_lost_with(log)?;

        if log.is_some() && self.anchored().is_none() {
            let note = format!(
                "{} has no checkpoint to show that this log is complete. If the disk of `anchor_dir` has survived, say \
                 no, and mount it first.",
                self.anchor.display()
            );
            print_wrapped("note: ", &note);
        }
        if !self.staging.old_files().is_empty() {
            let note = format!(
                "the files in {} are replaced, and kept.",
                self.staging.state_dir.display()
            );
            print_wrapped("note: ", &note);
        }

        restore.consent()
    }

    fn describe(&self) {
        let manifest = self.backup.chain().current();
        let needs = match manifest.domain.as_ref().filter(|_| self.flags.new_hsm) {
            Some(domain) => format!(
                "a new HSM, {} domain holders, and all who are to unlock it",
                domain.set.threshold()
            ),
            None => format!("its HSM, and {} holders", manifest.unlock.threshold()),
        };

        let what = format!(
            "This is the D-TA {}, as it was at {}. It needs {needs}.",
            manifest.authority,
            self.restore.made()
        );
        print_wrapped("", &what);
        print_hash(
            "authority id",
            self.backup.chain().authority_id().as_bytes(),
        );

        let left_out = self.restore.configuration.left_out.iter();
        let left_out = Vec::from_iter(left_out.map(|one| format!("{:?}", one.path)));
        if !left_out.is_empty() {
            print_wrapped(
                "",
                &format!("No backup holds these files: {}.", left_out.join(", ")),
            );
        }
    }

    /// Says what is lost. Refuses to lose changes that the surviving log shows, unless the operator has accepted that.
    fn say_lost_with(&self, log: Option<&Path>) -> Result {
        let changes = "every change since the backup: new customers and keys, suspensions, and revoked signing keys";
        say_lost(&match log.filter(|_| !self.flags.new_hsm) {
            Some(log) => vec![format!("{changes}. The log in {} goes on, and shows whether there were any", log.display())],
            None => vec![
                changes.to_owned(),
                "the revocations since the backup, until the customers repeat them. A login does that by itself".to_owned(),
                "the audit log's entries since the backup. A new log begins, which each customer must accept. What is \
                 left of the old one is kept for auditors"
                    .to_owned(),
            ],
        });
        log.map_or(Ok(()), |log| self.expect_no_later_changes(log))
    }

    fn prepare_machine(&self) -> Result {
        let site = self.site;
        self.restore.lay_out()?;
        for instance in &self.restore.configuration.hsm_instances {
            crate::setup::socket_directory(&Site::at(instance, &site.root))?;
        }

        // The anchor's disk may be the old machine's, whose users had other ids.
        if self.anchored().is_some() {
            site.give_all(&self.anchor, Kind::Dta.user())?;
        }
        site.private_directory(&self.anchor, Kind::Dta.user())?;
        self.restore.certify("proxy")?;

        // The authority stops first, because the HSM signs its last entries.
        let hsm = self.hsm_site().unit("hsm");
        steps::stop(
            site,
            &[&Kind::Dta.target(&site.name), &site.unit("authority")],
        )?;
        steps::stop(site, &[&hsm])?;

        // The doctor would take the socket that a killed authority has left for a failure.
        let socket = self.socket.path()?;
        if UnixStream::connect(&socket)
            .is_err_and(|error| error.kind() == ErrorKind::ConnectionRefused)
        {
            std::fs::remove_file(&socket).map_err(cli_support::files::at(&socket))?;
        }

        self.reach_the_hsm()
    }

    fn write_state(&self, log: Option<&Path>) -> Result {
        let mut left = entries(&self.staging.incoming);
        left.extend(
            Some(self.records()).filter(|it| self.flags.new_hsm && !entries(it).is_empty()),
        );
        if let Some(aside) = steps::put_aside(self.site, left)? {
            print_wrapped(
                "note: ",
                &format!(
                    "what an earlier attempt had left is now in {}.",
                    aside.display()
                ),
            );
        }

        let ceremony = if self.flags.new_hsm {
            self.plan_recovery(log)?
        } else {
            let mut words = "ceremony restore".to_owned();
            if log.is_none() {
                words += " --log-is-lost";
            }
            if self.flags.accept_older {
                words += " --accept-older";
            }
            Dta::new(&words)?
                .with("--anchor-dir", [&self.anchor])
                .with("--audit", log)
        };

        ceremony
            .with("--backup", [&self.restore.source.state])
            .with("--state-dir", [&self.staging.incoming])
            .with("--hsm-config", [self.hsm_site().config("hsm")])
            .run()
            .map_err(|error| match self.offer_earlier_backup() {
                Some(remedy) => error.remedy_is(remedy),
                None => self.offer_other_hsms(error),
            })
    }

    /// Does what is left after the ceremony. Returns how the log in force begins.
    fn put_state_in_place(&self) -> Result<Beginning> {
        let Self {
            site,
            flags,
            staging,
            ..
        } = self;
        if staging.incoming.exists() && self.socket.status().is_ok() {
            return Err(conflict("an authority has started with the old state")
                .remedy_is("stop it, and run the same command again"));
        }

        let incoming = self.beginning_in(&staging.incoming);
        if incoming == Beginning::Recovery {
            self.adopt_new_node()?;
        }
        if incoming != Beginning::Earlier {
            self.put_anchor_aside()?;
        }

        if let Some(old) = site.as_user(Kind::Dta.user(), || staging.exchange())? {
            let note = format!(
                "the old state and its log are now in {}. Keep them for the auditors.",
                old.display()
            );
            print_wrapped("note: ", &note);
        }

        let beginning = self.beginning_in(&staging.state_dir);
        let is_too_late = match beginning {
            Beginning::Earlier => flags.new_hsm || flags.log_is_lost,
            Beginning::Restore => flags.new_hsm || flags.audit.is_some(),
            Beginning::Recovery => false,
        };
        if is_too_late {
            let what = "the state is restored already, so --audit, --log-is-lost and --new-hsm cannot take effect";
            return Err(conflict(what).remedy_is(format!("leave the flag out. If the authority has not started yet, you can also remove {}, and begin again with --replace", site.etc(cli_support::RESTORING).display())));
        }
        Ok(beginning)
    }

    /// The files that a script has named with `--share`.
    pub(super) fn shares(&self) -> Vec<PathBuf> {
        let with_inner = |path: &PathBuf| [vec![path.clone()], entries(path)].concat();
        self.flags.shares.iter().flat_map(with_inner).collect()
    }

    fn announce(&self, beginning: Beginning) -> Result {
        let authority = self.backup.chain().authority_id();
        if is_json() {
            return self.restore.report(json!({
                "authority_id": authority,
                "new_log": beginning != Beginning::Earlier,
                "recovery": (beginning == Beginning::Recovery).then(|| self.records()),
            }));
        }

        console::say(&format!(
            "\nThe D-TA {} is back, and unlocked.",
            self.site.name
        ));
        say_what_to_keep(self.site, Kind::Dta);
        steps::say_what_is_open(self.site);

        match beginning {
            Beginning::Earlier => return Ok(()),
            Beginning::Restore => print_wrapped(
                "Next: ",
                &format!(
                    "each holder who was not here runs `dta holder forget-log --holder-key FILE --authority {authority}`."
                ),
            ),
            Beginning::Recovery => self.say_what_follows_recovery(),
        }

        let next = format!(
            "tell the customers and auditors that there is a new log, from the backup with the SHA-256 {}. Customers \
             refuse this D-TA until they run `dta login accept-log` or `dta request accept-log`.",
            self.restore.configuration.backup
        );
        print_wrapped("Next: ", &next);
        Ok(())
    }
}

/// Whether the fault lies in the content of `state.db`, and not in its disk, its owner or its release.
fn is_damage(error: &StateError) -> bool {
    matches!(
        error,
        StateError::NotState { .. }
            | StateError::Corrupt { .. }
            | StateError::Database { .. }
            | StateError::Chain(_)
            | StateError::AdminChain(_)
    )
}
