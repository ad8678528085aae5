//! The restore of a D-TA: its machine, then a ceremony that writes its state, then its holders.

use std::io::ErrorKind;
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};

use audit::VerifierKey;
use audit::files::anchor_path;
use base::error::{conflict, error_chain, failed, refused, usage};
use base::plural::pluralise;
use base::{Hex, Result};
use ceremony::cli::backup::read_backup;
use ceremony::recover::no_domain_set;
use ceremony::restore::{MOVE_CHECKPOINT_FILES, read_history};
use ceremony::unlock::restore_warning::confirm_hsm_takeover;
use cli_support::fingerprint::print_hash;
use cli_support::instance_files::entries;
use cli_support::operator_client::{OperatorSocketArgs, manifest_chain};
use cli_support::output::is_json;
use cli_support::terminal_io::{self, print_wrapped};
use cli_support::{Instance, InstanceArgs, InstanceKind, ServerRole};
use operator_protocol::change::KeyHistoryFile;
use operator_protocol::log_names::verifier_for_all_nodes;
use quorum::Manifest;
use serde_json::json;
use state::StateError;
use state::backup::StateBackup;

use super::backup_source::BackupSource;
use super::old_log::RestoredLogStart;
use super::progress::{DtaFacts, DtaStep, RestoreStage, manifest_to_unlock, next_for_dta};
use super::state_swap::{STATE_FILE, StagingDirs};
use super::{InstanceRestore, RestoreArgs, config_files, print_losses};
use crate::backup::{ConfigBackup, VKEY_FILE, has_extension, print_what_to_keep};
use crate::facts;
use crate::hsms::other_sockets;
use crate::intent::INTENT_FILE;
use crate::steps::{self, DtaSubprocess, print_heading};
use crate::unlock::{GuidedUnlock, ScriptedHolderKey, pair_with_passphrases};
use crate::writing::write_public;

const MANUAL_RESTORE_HINT: &str = "If a D-TA's files are not in /etc/dta/NAME, use `dta ceremony restore`, or `dta ceremony recover` for a new HSM \
    (docs/guide/operations/restore.md)";

/// A D-TA's backup, and the places that it is restored to.
pub(super) struct DtaRestore<'a> {
    pub(super) restore: &'a InstanceRestore<'a>,
    pub(super) instance: &'a Instance,
    pub(super) flags: &'a super::args::DtaRestoreArgs,
    pub(super) backup: StateBackup,
    /// The later manifests under which the backup is restored, if any.
    pub(super) history: Option<KeyHistoryFile>,
    /// The key of the log from which the backup was made.
    pub(super) key: VerifierKey,
    pub(super) staging: StagingDirs,
    pub(super) anchor: PathBuf,
    /// Empty if the holders come to the keyboard.
    pub(super) holders: Vec<ScriptedHolderKey>,
    socket: OperatorSocketArgs,
}

pub(super) fn run(args: &RestoreArgs, source: BackupSource) -> Result {
    let flags = &args.dta;
    let holders = pair_with_passphrases(
        flags.holder_keys.clone(),
        &flags.passphrase_files,
        "pass one --passphrase-file for each --holder-key",
    )?;

    let configuration = source.read_configuration(None)?;
    let backup = read_backup(&source.state)?;
    if flags.new_hsm && backup.chain().current().domain.is_none() {
        return Err(no_domain_set());
    }

    let configuration = match configuration {
        // Whoever can write to the folder could give an old backup today's date. The state's own date is signed.
        Some(mut configuration) => {
            configuration.made = backup.created().unix_seconds();
            configuration
        }
        None => {
            let name = find_instance_name(&args.instance, &backup, args.check)?;
            ConfigBackup::without_files(name, backup.created().unix_seconds(), Hex(backup.sha256()))
        }
    };
    let restore = InstanceRestore::new(args, source, configuration)?;
    let dta = DtaRestore::new(&restore, backup, holders)?;
    dta.ensure_named_authority()?;
    if args.check { dta.check() } else { dta.run() }
}

/// The name of the instance for a backup that has no configuration. Except for a check, the instance must be set up.
fn find_instance_name(args: &InstanceArgs, backup: &StateBackup, is_check: bool) -> Result<String> {
    let key = verifier_for_all_nodes(backup.chain(), backup.node_key());
    let own_name = backup.chain().current().authority.as_str();
    let matches_backup = |instance: &Instance| {
        let anchor = instance.path_setting(ServerRole::Authority, "anchor_dir");
        anchor.is_ok_and(|anchor| {
            instance.name == own_name
                || facts::exists(&anchor_path(&anchor, key.origin())).unwrap_or(false)
        })
    };
    let found = args
        .find_among("D-TA", matches_backup)
        .or_else(|_| args.find(InstanceKind::Dta));

    match found {
        Ok(instance) if instance.is_named() && (!is_check || matches_backup(&instance)) => {
            Ok(instance.name)
        }
        _ if is_check => Ok(args.name.as_deref().unwrap_or(own_name).to_owned()),
        Ok(instance) => Err(usage(format!(
            "this machine's D-TA has its files directly in {}",
            instance.name
        ))
        .remedy_is(MANUAL_RESTORE_HINT)),
        Err(error) => {
            let name =
                cli_support::parse_instance_name(own_name).unwrap_or_else(|_| "NAME".to_owned());
            let root = Instance::at(&name, &args.root).root_flag();
            Err(refused(format!("this backup of {own_name} has its state, but no configuration")).because(error).remedy_is(format!(
                "run `dta setup {name}{root}` and then the same command, or select an existing D-TA with \
                 --instance. {MANUAL_RESTORE_HINT}"
            )))
        }
    }
}

impl<'a> DtaRestore<'a> {
    pub(super) fn new(
        restore: &'a InstanceRestore<'a>,
        backup: StateBackup,
        holders: Vec<ScriptedHolderKey>,
    ) -> Result<Self> {
        let args = restore.args;

        // A backup that is only a state can be checked without any instance.
        let path = |role, key| match restore.source.configuration {
            None if args.check => Ok(PathBuf::new()),
            _ => restore.configured_path(role, key),
        };
        if restore.configuration.hsm_instances.is_empty() {
            path(ServerRole::Hsm, "module")?;
        }

        // An HSM that was added after the backup may have signed the rest of the log.
        let history = read_history(args.dta.history.as_deref(), &backup)?;
        let chain = history.as_ref().map_or(backup.chain(), |it| it.chain());
        let key = verifier_for_all_nodes(chain, backup.node_key());

        Ok(Self {
            restore,
            instance: &restore.instance,
            flags: &args.dta,
            backup,
            history,
            key,
            staging: StagingDirs::new(path(ServerRole::Authority, "state_dir")?),
            anchor: path(ServerRole::Authority, "anchor_dir")?,
            holders,
            socket: OperatorSocketArgs::from_path(path(ServerRole::Authority, "operator_socket")?),
        })
    }

    /// The manifest that the restored D-TA will have.
    pub(super) fn manifest(&self) -> &Manifest {
        let own = self.backup.chain().current();
        self.history.as_ref().map_or(own, KeyHistoryFile::manifest)
    }

    /// Finds all that the restore would refuse, as far as that shows without the holders.
    fn check(&self) -> Result {
        self.print_backup();
        self.ensure_valid_files()?;
        if self.flags.accept_older {
            self.warn_of_later_manifest();
        } else if !self.flags.new_hsm {
            self.ensure_latest_manifest()?;
        }
        self.ensure_usable_pins()?;

        let log_entries = self.verify_log_copy(None)?.map(|(_, entries)| entries);
        if let Some(entries) = log_entries {
            terminal_io::print_line(&format!(
                "The copy of its audit log verifies, and has {}.",
                pluralise(entries, "entry")
            ));
        }

        self.review_losses(self.named_log()?.as_deref())?;
        if self.restore.source.configuration.is_none() {
            let note = format!(
                "this backup has no configuration, so an empty machine needs `dta setup` first. {MANUAL_RESTORE_HINT}."
            );
            print_wrapped("note: ", &note);
        }

        if self.is_unsigned() {
            print_wrapped(
                "note: ",
                "its configuration is not signed, so a restore needs --unsigned-config.",
            );
        }

        // A recovery needs no seal key.
        let needs_hsm = !self.flags.new_hsm && !self.flags.without_hsm;
        let seal_key = needs_hsm.then(|| self.find_seal_key()).transpose()?;
        if let Some(key) = &seal_key {
            let found = format!(
                "The token {} has its seal key {}.",
                key.token_label, key.key_label
            );
            terminal_io::print_line(&found);
        }

        self.restore.print_check_passed(json!({
            "authority_id": self.backup.chain().authority_id(),
            "log_entries": log_entries,
            "seal_key": seal_key.map(|key| key.key_label),
        }))
    }

    fn run(&self) -> Result {
        let mut log = None;
        let act = |step| self.act(step, &mut log);
        steps::run_until(DtaStep::Finish, |done| self.next_step(done), act)
    }

    pub(super) fn next_step(&self, done: &[DtaStep]) -> Result<DtaStep> {
        self.restore.record.observe()?;
        let intent = self.restore.intent();

        let authority = facts::authority(&self.socket)?;
        let stage = match intent {
            Some(_) => {
                RestoreStage::observe(&self.staging, authority.as_ref(), |it| self.is_whole(it))?
            }
            None => RestoreStage::Over,
        };
        let facts = DtaFacts {
            backup: self.restore.observe_backup()?,
            stage,
            has_old_files: !self.staging.old_files()?.is_empty(),
            authority,
        };
        next_for_dta(intent.as_ref(), &facts, done)
    }

    /// `log` is the complete log, once the check of the machine has found that it has survived.
    pub(super) fn act(&self, step: DtaStep, log: &mut Option<PathBuf>) -> Result {
        match step {
            DtaStep::Forget => self.restore.record.end(),
            DtaStep::CheckMachine => self.check_machine().map(|found| *log = found),
            DtaStep::Confirm => self.review_and_confirm(log.as_deref()),
            DtaStep::Begin => self.begin(),
            DtaStep::PrepareMachine => self.prepare_machine(),
            DtaStep::WriteState => self.write_state(log.as_deref()),
            DtaStep::ApplyFlags => self.apply_flags(),
            DtaStep::RetireOldState => {
                (self.restore.source).restore_records(self.instance, &self.staging.incoming)?;
                self.retire_old_state()
            }
            DtaStep::ActivateState => {
                let staging = &self.staging;
                (self.instance)
                    .run_as_user(InstanceKind::Dta.user(), || staging.move_new_files_up())
            }
            DtaStep::StartServices => self.start_services(),
            DtaStep::Unlock => self.unlock(),
            DtaStep::Finish => {
                let log_start = self.log_start()?;
                self.restore.finish()?;
                self.print_summary(log_start)
            }
        }
    }

    /// Returns the complete log, if it has survived.
    fn check_machine(&self) -> Result<Option<PathBuf>> {
        if !self.restore.is_second_attempt() {
            self.ensure_anchor_matches()?;
        }
        self.ensure_replaceable()?;
        self.ensure_own_anchor()?;
        self.surviving_log()
    }

    fn ensure_anchor_matches(&self) -> Result {
        let role = ServerRole::Authority;
        let given = self.flags.anchor_dir.as_ref().map(|it| it.display());
        let given = given.filter(|_| self.instance.has_role(role));
        (self.instance).ensure_setting("--anchor-dir", given, role, "anchor_dir")
    }

    fn begin(&self) -> Result {
        // Under the new intent, a state that another attempt has left would count as this backup's.
        let mut left = entries(&self.staging.incoming)?;
        if self.flags.new_hsm && !entries(&self.records_dir())?.is_empty() {
            left.push(self.records_dir());
        }
        if let Some(aside) = steps::move_aside(self.instance, left)? {
            let note = format!(
                "the files from an earlier attempt are now in {}.",
                aside.display()
            );
            print_wrapped("note: ", &note);
        }

        for directory in [&self.staging.state_dir, &self.staging.incoming] {
            (self.instance).create_private_directory(directory, InstanceKind::Dta.user())?;
        }
        self.restore.begin()
    }

    fn apply_flags(&self) -> Result {
        let flags = self.flags;
        self.ensure_anchor_matches()?;

        // A history may be of a reshare that never took effect. The operator finds that out only at the unlock.
        let is_other_history = manifest_to_unlock(&self.staging.new_log()?)?
            .is_some_and(|hash| hash.0 != *self.manifest().hash().as_bytes());
        let is_other_state = flags.new_hsm || is_other_history;
        let is_too_late = match self.log_start()? {
            RestoredLogStart::Continued => is_other_state || flags.log_is_lost,
            RestoredLogStart::Restore => is_other_state || flags.audit.is_some(),
            RestoredLogStart::Recovery => false,
        };
        if is_too_late {
            let what = "the state is restored already, so a change of --audit, --history, --log-is-lost or \
                --new-hsm cannot take effect";
            return Err(conflict(what).remedy_is(format!(
                "run the command as before. To begin again, stop the instance's services, remove {}, and add --replace",
                self.instance.etc(INTENT_FILE).display()
            )));
        }

        print_heading(2, 5, "this machine");
        crate::setup::create_socket_directory(self.instance)?;
        self.restore.install_certificate(ServerRole::Proxy)?;
        self.ensure_token_matches()
    }

    fn start_services(&self) -> Result {
        let instance = self.instance;
        print_heading(4, 5, "the services");
        let hsm = self.hsm_instance()?;
        if hsm.name != instance.name && instance.has_systemd() {
            steps::systemctl(&["enable", "--now", &hsm.unit(ServerRole::Hsm)])?;
        }

        let mut roles = Vec::from(InstanceKind::Dta.roles());
        roles.retain(|&role| {
            instance.has_role(role) || hsm.has_role(role) && role == ServerRole::Hsm
        });
        self.restore.start(&roles, || self.socket.status().is_ok())
    }

    fn unlock(&self) -> Result {
        print_heading(5, 5, "the unlock");
        confirm_hsm_takeover(&self.socket.status()?, self.flags.take_over_hsm)?;
        self.print_way_for_remote_holders();
        let unlock = GuidedUnlock {
            instance: self.instance,
            is_remote: self.flags.remote_holders,
            socket: &self.socket,
            keys: &self.holders,
            shares: [self.shares()?, entries(&self.records_dir())?].concat(),
            new_log: (self.log_start()? == RestoredLogStart::Restore)
                .then(|| self.backup.chain().authority_id()),
        };
        unlock.run()
    }

    /// Whether the state in a directory is undamaged.
    fn is_whole(&self, directory: &Path) -> Result<bool> {
        match facts::state_chain(self.instance, directory)? {
            Ok(_) | Err(StateError::InUse { .. }) => Ok(true),
            Err(error) if is_corruption(&error) => Ok(false),
            Err(error) => Err(
                failed(format!("cannot read the state in {}", directory.display()))
                    .with_remedy(error.remedy())
                    .because(error),
            ),
        }
    }

    /// Refuses to replace a running D-TA or another D-TA. A state that still opens is replaced only if a flag asks for
    /// that.
    fn ensure_replaceable(&self) -> Result {
        let restore = self.restore;
        let other_dta_error = || {
            conflict(format!(
                "{} on this machine is not the D-TA in this backup; nothing was changed",
                self.instance.name
            ))
            .remedy_is("use that D-TA's own backup, or restore this backup as a separate instance")
        };

        let own_anchor = self.anchor_file();
        let is_checkpoint = |file: &PathBuf| has_extension(file, &["checkpoint"]);
        if restore.was_set_up()?
            && !facts::exists(&own_anchor)?
            && entries(&self.anchor)?.iter().any(is_checkpoint)
        {
            return Err(other_dta_error());
        }

        let state_dir = &self.staging.state_dir;
        let chain = if let Some(status) = facts::authority(&self.socket)? {
            if status.must_keep_running {
                return Err(restore
                    .already_exists_error()
                    .with_remedy(status.hsm_remedy.as_deref()));
            }
            // The restore stops an authority by itself only if that has lost its HSM.
            if !(self.flags.new_hsm && self.instance.has_systemd() && status.hsm_reason.is_some()) {
                return Err(restore.already_exists_error().remedy_is(format!(
                    "the D-TA's authority is running. Unlock it with `dta unlock`, or run `dta doctor` to find \
                     other problems. To discard its current state, first run `dta backup` if the D-TA is unlocked. \
                     Then stop {}, and run the same command again",
                    InstanceKind::Dta.systemd_target(&self.instance.name)
                )));
            }
            manifest_chain(&self.socket)?
        } else if facts::exists(&state_dir.join(STATE_FILE))? {
            match facts::state_chain(self.instance, state_dir)? {
                Ok(chain) => chain,
                Err(error) if is_corruption(&error) => {
                    print_wrapped(
                        "note: ",
                        &format!("the state on this machine is damaged: {error}"),
                    );
                    return Ok(());
                }
                Err(error) => {
                    return Err(restore
                        .already_exists_error()
                        .with_remedy(error.remedy())
                        .because(error));
                }
            }
        } else {
            return Ok(());
        };

        if chain.authority_id() != self.backup.chain().authority_id() {
            return Err(other_dta_error());
        }

        if self.flags.replace {
            return Ok(());
        }
        if chain.manifests().len() > self.backup.chain().manifests().len() {
            return Err(restore.already_exists_error().remedy_is(
                "the state on this machine is newer: a reshare, a change of HSMs or a recovery took place after \
                 this backup. Start the D-TA, use a later backup, or discard the state with --replace",
            ));
        }

        if self.flags.new_hsm {
            return Ok(());
        }
        Err(restore.already_exists_error().remedy_is(
            "if the D-TA now runs on another machine, do not restore it here. Otherwise start the D-TA. If the \
             authority rejects the existing state, pass --replace. If the HSM is lost, pass --new-hsm",
        ))
    }

    /// Refuses a configuration that cannot be written, or whose settings are no TOML.
    fn ensure_valid_files(&self) -> Result {
        let (_root, trial) = self.restore.write_to_temp_root()?;
        for role in InstanceKind::Dta
            .roles()
            .into_iter()
            .filter(|role| trial.has_role(*role))
        {
            cli_support::settings::read(&trial.config_file(role)).map_err(|error| {
                refused(format!("the backup's {role}.toml is damaged"))
                    .because(error)
                    .remedy_is("use another backup with --backup")
            })?;
        }
        Ok(())
    }

    fn review_and_confirm(&self, log: Option<&Path>) -> Result {
        let restore = self.restore;
        terminal_io::mirror_until_prompt(!restore.args.yes);
        print_heading(1, 5, "the backup");
        self.print_backup();
        if !restore.was_set_up()? {
            self.ensure_valid_files()?;
        }
        self.ensure_usable_pins()?;
        if !restore.configuration.files.is_empty() {
            config_files::print(self.instance, &restore.configuration, &restore.rewrites);
        }

        if !self.flags.new_hsm {
            self.warn_of_later_manifest();
        }
        if let Err(error) = self.verify_log_copy(None) {
            let warning = format!("{}. The restore does not need it.", error_chain(&error));
            print_wrapped("warning: ", &warning);
        }
        self.review_losses(log)?;

        if log.is_some() && self.anchor_checkpoint().is_none() {
            let note = format!(
                "{} has no checkpoint to show that this log is complete. If the disk of `anchor_dir` has survived, \
                 answer no, and mount it first.",
                self.anchor.display()
            );
            print_wrapped("note: ", &note);
        }
        if !self.staging.old_files()?.is_empty() {
            let note = format!(
                "the files in {} will be replaced, and the old files kept.",
                self.staging.state_dir.display()
            );
            print_wrapped("note: ", &note);
        }

        self.confirm_configuration()?;
        self.print_way_for_remote_holders();
        restore.ask_consent()
    }

    /// Otherwise the prompt for a key file would be the first sign that the holders are expected here.
    fn print_way_for_remote_holders(&self) {
        let flags = self.flags;
        if flags.remote_holders
            || flags.new_hsm
            || !self.holders.is_empty()
            || !terminal_io::can_ask()
        {
            return;
        }

        let given = std::env::args_os().skip(1);
        let given = Vec::from_iter(given.map(|word| base::paths::shell_quote(Path::new(&word))));
        print_wrapped(
            "",
            "The holders unlock at this keyboard. If they are elsewhere, press Ctrl-C, and run:",
        );
        terminal_io::print_line(&format!("  dta {} --remote-holders", given.join(" ")));
    }

    fn print_backup(&self) {
        let manifest = self.manifest();
        let needs = match manifest.domain.as_ref().filter(|_| self.flags.new_hsm) {
            Some(domain) => format!(
                "a new HSM, {} recovery holders, and all holders of the new unlock set",
                domain.set.threshold()
            ),
            None => format!("its HSM, and {} holders", manifest.unlock.threshold()),
        };

        let what = format!(
            "This is the D-TA {}, as it was at {}. It needs {needs}.",
            manifest.authority,
            self.restore.describe_backup_time()
        );
        print_wrapped("", &what);
        print_hash(
            "authority id",
            self.backup.chain().authority_id().as_bytes(),
        );
        print_hash("backup      ", &self.backup.sha256());

        let left_out = self.restore.configuration.left_out.iter();
        let left_out = Vec::from_iter(left_out.map(|one| format!("{:?}", one.path)));
        if !left_out.is_empty() {
            print_wrapped(
                "",
                &format!(
                    "These files are not in any backup: {}.",
                    left_out.join(", ")
                ),
            );
        }
    }

    /// Says what is lost. Refuses to lose changes that the surviving log shows, unless the operator has accepted that.
    fn review_losses(&self, log: Option<&Path>) -> Result {
        let changes = "every change since the backup: new customers and keys, suspensions, and revoked signing keys";
        print_losses(&match log.filter(|_| !self.flags.new_hsm) {
            Some(log) => vec![format!("{changes}. The log in {} is continued, and shows whether there were any such changes", log.display())],
            None => vec![
                changes.to_owned(),
                "the revocations since the backup, until the customers repeat them. A login service does that automatically".to_owned(),
                "the audit log's entries since the backup. A new log begins, which each customer must accept. What is \
                 left of the old one is kept for auditors"
                    .to_owned(),
            ],
        });
        log.map_or(Ok(()), |log| self.ensure_no_later_changes(log))
    }

    fn prepare_machine(&self) -> Result {
        let instance = self.instance;
        print_heading(2, 5, "this machine");
        crate::setup::create_socket_directory(instance)?;
        self.restore.write_files()?;
        if self.history.is_some() {
            write_public(&instance.etc(VKEY_FILE), self.key.to_file())?;
        }
        for name in &self.restore.configuration.hsm_instances {
            crate::setup::create_socket_directory(&Instance::at(name, &instance.root))?;
        }

        // The anchor's disk may be the old machine's, whose users had other ids.
        if self.anchor_checkpoint().is_some() {
            instance.chown_recursive(&self.anchor, InstanceKind::Dta.user())?;
        }
        instance.create_private_directory(&self.anchor, InstanceKind::Dta.user())?;
        self.restore.install_certificate(ServerRole::Proxy)?;

        // The authority stops first, because the HSM signs its last entries.
        let hsm = self.hsm_instance()?.unit(ServerRole::Hsm);
        let own_hsm = instance.unit(ServerRole::Hsm);
        let has_running_spare = own_hsm != hsm
            && instance
                .path_setting(ServerRole::Hsm, "socket")
                .is_ok_and(|socket| UnixStream::connect(socket).is_ok());
        steps::stop_services(
            instance,
            &[
                &InstanceKind::Dta.systemd_target(&instance.name),
                &instance.unit(ServerRole::Authority),
            ],
        )?;
        steps::stop_services(instance, &[&hsm])?;

        // The instance's own HSM stops with the target. If it is a spare, the ceremony must compare the log with it.
        if has_running_spare
            && instance.has_systemd()
            && let Err(error) = steps::systemctl(&["start", &own_hsm])
        {
            let warning = format!(
                "{}. The restore goes on without that HSM.",
                error_chain(&error)
            );
            print_wrapped("warning: ", &warning);
        }

        // The doctor would take the socket that a killed authority has left for a failure.
        let socket = self.socket.path()?;
        if UnixStream::connect(&socket)
            .is_err_and(|error| error.kind() == ErrorKind::ConnectionRefused)
        {
            std::fs::remove_file(&socket)
                .map_err(cli_support::instance_files::create_error(&socket))?;
        }

        self.connect_to_hsm()
    }

    fn write_state(&self, log: Option<&Path>) -> Result {
        print_heading(3, 5, "the state");
        let ceremony = if self.flags.new_hsm {
            self.plan_recovery(log)?
        } else {
            let log_copy = log.is_none().then(|| self.usable_log_copy()).flatten();
            DtaSubprocess::new("ceremony restore")?
                .switch("--log-is-lost", log.is_none())
                .switch("--accept-older", self.flags.accept_older)
                .with("--log-copy", log_copy)
                .with("--other-hsm-socket", other_sockets(self.instance)?)
                .with("--anchor-dir", [&self.anchor])
                .with("--history", &self.flags.history)
                .with("--audit", log)
        };

        ceremony
            .with("--backup", [&self.restore.source.state])
            .with("--state-dir", [&self.staging.incoming])
            .with(
                "--hsm-config",
                [self.hsm_instance()?.config_file(ServerRole::Hsm)],
            )
            .run()
            .map_err(|error| match self.earlier_backup_remedy() {
                Some(remedy) => error.remedy_is(remedy),
                None => self.offer_other_hsms(error),
            })
    }

    /// Moves the old state aside, and all else that belongs to a log or a node key that has ended.
    fn retire_old_state(&self) -> Result {
        let log_start = self.log_start()?;
        if log_start == RestoredLogStart::Recovery {
            self.adopt_new_node()?;
        }
        if log_start != RestoredLogStart::Continued {
            self.move_anchor_aside()?;
        }

        let staging = &self.staging;
        let retire = || staging.retire_old_files();
        if let Some(old) = self
            .instance
            .run_as_user(InstanceKind::Dta.user(), retire)?
        {
            let note = format!(
                "the old state and its log are now in {}. Keep them for the auditors.",
                old.display()
            );
            print_wrapped("note: ", &note);
        }
        Ok(())
    }

    /// The files that a script has named with `--share`.
    pub(super) fn shares(&self) -> Result<Vec<PathBuf>> {
        let mut files = Vec::new();
        for path in &self.flags.shares {
            files.push(path.clone());
            files.extend(entries(path)?);
        }
        Ok(files)
    }

    fn print_summary(&self, log_start: RestoredLogStart) -> Result {
        let authority = self.backup.chain().authority_id();
        if is_json() {
            return self.restore.print_json_report(json!({
                "authority_id": authority,
                "new_log": log_start != RestoredLogStart::Continued,
                "recovery": (log_start == RestoredLogStart::Recovery).then(|| self.records_dir()),
            }));
        }

        terminal_io::print_line(&format!(
            "\nThe D-TA {} is restored and unlocked.",
            self.instance.name
        ));
        // Only a recovery, with its new HSM and new shares, changes what must be kept off-site.
        if log_start == RestoredLogStart::Recovery {
            print_what_to_keep(self.instance, InstanceKind::Dta);
        }
        steps::print_remaining_steps(self.instance);

        // Without the old log, nothing here shows whether the holders have seen a later manifest.
        let may_have_undone = log_start == RestoredLogStart::Restore
            || log_start == RestoredLogStart::Continued && self.flags.accept_older;
        if may_have_undone && self.flags.history.is_none() {
            let note = format!(
                "if a reshare or a change of HSMs took place after this backup, holders who have answered a request \
                 since then {MOVE_CHECKPOINT_FILES}."
            );
            print_wrapped("note: ", &note);
        }

        match log_start {
            RestoredLogStart::Continued => return Ok(()),
            RestoredLogStart::Restore => {}
            RestoredLogStart::Recovery => self.print_steps_after_recovery(),
        }

        let next = format!(
            "customers refuse this D-TA until they run `dta login accept-log` or `dta request accept-log`. Tell them \
             and the auditors that there is a new log, from the backup with the SHA-256 {}.",
            self.restore.configuration.backup
        );
        terminal_io::print_line("");
        print_wrapped("Next: ", &next);
        Ok(())
    }
}

/// Whether the fault lies in the content of `state.db`, and not in its disk, its owner or its release.
fn is_corruption(error: &StateError) -> bool {
    matches!(
        error,
        StateError::NotState { .. }
            | StateError::Corrupt { .. }
            | StateError::Database { .. }
            | StateError::Chain(_)
            | StateError::AdminChain(_)
    )
}
