//! `dta init`: guides the operator from an installed package, through the initial key ceremony, to an unlocked D-TA.

use std::fs::File;
use std::net::ToSocketAddrs;
use std::path::{Path, PathBuf};
use std::process::Command;

use base::Result;
use base::error::{conflict, failed};
use base::files::{self, FileVisibility};
use base::text::MAX_FILE_LEN;
use ceremony::change::reshare::Handover;
use ceremony::cli::{current_set_plan, records};
use ceremony::keys::key_path;
use ceremony::unlock::restore_warning::confirm_hsm_takeover;
use cli_support::instance_files::{create_error, entries};
use cli_support::operator_client::{
    OperatorSocketArgs, instance_with_new_manifest, manifest_chain,
};
use cli_support::output::{is_json, print_json};
use cli_support::step_log;
use cli_support::terminal_io::{self, print_wrapped};
use cli_support::{
    INIT_MARKER, Instance, InstanceKind, RootDirArgs, ServerRole, parse_instance_name,
};
use operator_protocol::operator::{AuthorityState, CustomerListReply, OperatorOp};
use operator_protocol::records::RECORDS_DIR;
use operator_protocol::temporary_holder;
use quorum::ManifestChain;
use rustix::io::FdFlags;
use state::StateDir;

use super::TRIAL_WARNING;
use super::plan::{CeremonyPlanner, ParticipantArgs};
use super::remote_holders::TemporaryHolder;
use crate::backup::{self, CopyToArgs, VKEY_FILE};
use crate::doctor::FindingLevel;
use crate::hsm_library::{self, LibraryAccess};
use crate::remove::leftovers::{self, SetupCommand};
use crate::setup::set_up_dta;
use crate::setup_args::{DtaSetupArgs, ListenArgs};
use crate::steps::{self, DtaSubprocess, print_heading};
use crate::unlock::{GuidedUnlock, ScriptedHolderKey, pair_with_passphrases};

const RENAME_REMEDY: &str =
    "follow \"Another host name\" in /usr/share/doc/dta/guide/dta/install.md";

/// Set up, initialise, start and unlock a D-TA on this machine.
///
/// It prompts for anything that the flags do not set, and shows the plan before the initial key ceremony begins. All
/// holders must be present, unless you pass --remote-holders. If it is interrupted or waits for people (exit code 6), run
/// it again in the same directory: it resumes where it stopped.
#[derive(Debug, clap::Args)]
#[command(
    after_help = "Examples:\n  dta init east\n  dta init east --remote-holders --copy-to /mnt/backups\n  \
    dta init east --public-authority east.example --softhsm --self-signed --new-holder alice"
)]
pub struct GuidedInitArgs {
    /// The D-TA's name: 1 to 28 characters from a-z 0-9 -
    #[arg(value_parser = parse_instance_name)]
    name: String,
    #[command(flatten)]
    dta: DtaSetupArgs,
    #[command(flatten)]
    listener: ListenArgs,
    #[command(flatten)]
    people: ParticipantArgs,
    #[command(flatten)]
    copy: CopyToArgs,
    /// The holders answer by email or in their page. A temporary holder initialises the D-TA, which refuses customers
    /// until they have taken it over.
    #[arg(long, conflicts_with_all = ["new_holders", "approvals", "holder_keys", "passphrase_files", "so_pin_file"])]
    remote_holders: bool,
    /// Where the plan is written. If the file exists, that plan is used [default: NAME-plan.toml].
    #[arg(long, value_name = "FILE")]
    plan: Option<PathBuf>,
    /// Where the shares and the ceremony's records are written [default: NAME-ceremony].
    #[arg(long, value_name = "DIR")]
    out: Option<PathBuf>,
    /// For scripts: a holder's key file, called NAME.holder; repeat for each holder.
    #[arg(long = "holder-key", value_name = "FILE")]
    holder_keys: Vec<PathBuf>,
    /// For scripts: the passphrase of each --holder-key, and then of each --new-holder.
    #[arg(long = "passphrase-file", value_name = "FILE")]
    passphrase_files: Vec<PathBuf>,
    /// A file with the HSM token's current security officer (SO) PIN. Needed if the plan splits that PIN among holders
    /// (an admin set).
    #[arg(long, value_name = "FILE")]
    so_pin_file: Option<PathBuf>,
    /// Carry out the plan without asking.
    #[arg(long)]
    yes: bool,
    /// Do not ask for confirmation before a restored machine claims the HSM.
    #[arg(long)]
    take_over_hsm: bool,
    /// Show every step. Without this flag, a run at a terminal records the steps in NAME-init.log instead.
    #[arg(long)]
    verbose: bool,
    #[command(flatten)]
    place: RootDirArgs,
}

pub fn initialise(mut args: GuidedInitArgs) -> Result {
    args.listener.is_guided = true;
    let instance = Instance::new(&args.name, &args.place.root, InstanceKind::Dta.users())?;
    leftovers::ensure_none(&instance, SetupCommand::GuidedDta)?;
    let init = GuidedInit::new(&instance, &args)?;

    if let Some((wanted, proxy)) = args
        .dta
        .public_authority
        .as_ref()
        .zip(load_proxy_config(&instance))
        && *wanted != proxy.public_authority
    {
        let what = format!(
            "this D-TA is set up for {}; nothing was changed",
            proxy.public_authority.as_str()
        );
        return Err(conflict(what).remedy_is(RENAME_REMEDY));
    }

    let is_initialised = instance
        .default_state_dir(InstanceKind::Dta)
        .join("state.db")
        .exists();
    let before = init.observe()?;
    if is_initialised {
        terminal_io::print_line(&format!(
            "The D-TA {} is already initialised.",
            instance.name
        ));
        init.apply_flags(true)?;
        args.copy.apply(&instance, InstanceKind::Dta)?;
    } else {
        ensure_never_started(&instance)?;
        init.ensure_no_foreign_records()?;
        if !args.verbose {
            let name = &instance.name;
            steps::begin_step_log(&format!("{name}-init.log"), &format!("dta init {name}"));
        }

        print_heading(1, 5, "this machine");
        init.set_up()?;
        args.copy.apply(&instance, InstanceKind::Dta)?;

        print_heading(2, 5, "the holders and the plan");
        if init.is_remote {
            let genesis = steps::private_copy(&init.temporary().prepare(&init.planner())?)?;
            print_heading(3, 5, "the ceremony");
            init.run_ceremony(genesis.path(), &[])?;
        } else {
            let approvals = init.planner().confirm_plan()?;
            init.ensure_flags_take_effect()?;
            print_heading(3, 5, "the ceremony");
            init.run_ceremony(&init.plan, &approvals)?;
        }
    }

    if instance.etc(INIT_MARKER).exists() || args.plan.is_some() || args.out.is_some() {
        // A ceremony that has just run has shown its fingerprints already.
        init.verify_records(is_initialised)?;
    }

    print_heading(4, 5, "the services");
    let target = InstanceKind::Dta.systemd_target(&instance.name);
    steps::start_services(&instance, &[&target], &InstanceKind::Dta.roles(), || {
        init.socket.status().is_ok()
    })?;

    print_heading(5, 5, "the unlock");
    let is_handed_over = init.unlock_and_hand_over()?;

    let has_backed_up = backup::back_up_new_instance(&instance, InstanceKind::Dta, is_handed_over)?;
    steps::run_doctor(&instance, &[FindingLevel::Warn, FindingLevel::Fail])?;
    init.print_summary(has_backed_up || init.observe()? != before)
}

/// What a run can change on a machine, apart from its backups.
#[derive(PartialEq)]
struct MachineState {
    /// The hash of each file in the instance's directory, and of the library's drop-in.
    files: Vec<(PathBuf, Option<base::Hash>)>,
    authority: Option<AuthorityState>,
    /// What systemd says about the units.
    units: Vec<u8>,
}

/// Refuses to initialise a D-TA that has an anchor. Only an authority that has run writes one, so its state is lost, or
/// its disk is not mounted.
fn ensure_never_started(instance: &Instance) -> Result {
    let Some(anchor_dir) = instance.resolved_path(ServerRole::Authority, "anchor_dir")? else {
        return Ok(());
    };
    if entries(&anchor_dir)?.is_empty() {
        return Ok(());
    }

    let name = &instance.name;
    let state_dir = instance.path_setting(ServerRole::Authority, "state_dir")?;
    let state = state_dir.display();
    Err(conflict(format!(
        "the D-TA {name} has run before, but {state} has no state.db"
    ))
    .remedy_is("mount its disk, or restore the D-TA with `dta restore FOLDER`"))
}

struct GuidedInit<'a> {
    instance: &'a Instance,
    args: &'a GuidedInitArgs,
    /// The plan that names the real holders.
    plan: PathBuf,
    out: PathBuf,
    /// Whether this run or an earlier one has chosen remote holders.
    is_remote: bool,
    socket: OperatorSocketArgs,
    /// Each key of a script, with its passphrase's file. Empty if the holders come to the keyboard.
    keys: Vec<ScriptedHolderKey>,
}

impl<'a> GuidedInit<'a> {
    fn new(instance: &'a Instance, args: &'a GuidedInitArgs) -> Result<Self> {
        let generated = args.people.new_holders.iter();
        let generated = generated.map(|name| key_path(Path::new(""), name));
        let keys = Vec::from_iter(args.holder_keys.iter().cloned().chain(generated));
        let is_scripted = !args.holder_keys.is_empty() || !args.passphrase_files.is_empty();
        let order =
            "pass one --passphrase-file for each --holder-key, and then one for each --new-holder";
        let keys = match is_scripted {
            true => pair_with_passphrases(keys, &args.passphrase_files, order)?,
            false => Vec::new(),
        };

        let or_named = |given: &Option<PathBuf>, ending| {
            given
                .clone()
                .unwrap_or_else(|| format!("{}-{ending}", instance.name).into())
        };
        let out = or_named(&args.out, "ceremony");
        let temporary = TemporaryHolder { out: &out };
        let is_remote = args.remote_holders || temporary.has_begun();

        // Nobody must approve a draft by mistake, so it does not get the plan's usual name.
        let mut plan = or_named(&args.plan, "plan.toml");
        if is_remote && args.plan.is_none() && !plan.exists() {
            plan = temporary.draft();
        }

        Ok(Self {
            instance,
            args,
            plan,
            out,
            is_remote,
            socket: OperatorSocketArgs::from_path(instance.operator_socket()),
            keys,
        })
    }

    fn temporary(&self) -> TemporaryHolder<'_> {
        TemporaryHolder { out: &self.out }
    }

    /// The plan that the initial key ceremony carries out.
    fn genesis_plan(&self) -> PathBuf {
        let temporary = self.temporary().plan();
        if temporary.exists() {
            temporary
        } else {
            self.plan.clone()
        }
    }

    fn observe(&self) -> Result<MachineState> {
        let mut files = entries(&self.instance.config_dir()).unwrap_or_default();
        files.push(LibraryAccess::file(self.instance));
        files.sort();
        let with_hash = |file: PathBuf| {
            let content = files::read(&file, MAX_FILE_LEN).ok();
            (file, content.map(|bytes| base::sha256(&bytes)))
        };

        let mut units = Vec::new();
        if self.instance.has_systemd() {
            let shown = Command::new("systemctl")
                .args(["show", "--property=ActiveState,UnitFileState"])
                .arg(InstanceKind::Dta.systemd_target(&self.instance.name))
                .args(
                    InstanceKind::Dta
                        .roles()
                        .map(|role| self.instance.unit(role)),
                )
                .output();
            units = shown.map_err(failed)?.stdout;
        }

        Ok(MachineState {
            files: files.into_iter().map(with_hash).collect(),
            authority: self.socket.status().ok().map(|status| status.state),
            units,
        })
    }

    fn set_up(&self) -> Result {
        // Setup writes these last.
        let has_token = !self.instance.etc("softhsm2.conf").exists()
            || !entries(&self.instance.softhsm_dir())?.is_empty();
        let has_chain = load_proxy_config(self.instance)
            .is_some_and(|proxy| proxy.tls_cert.exists() && proxy.tls_key.exists());

        if self.instance.etc("pin").exists() && has_token && has_chain {
            self.apply_flags(false)?;
            let directory = self.instance.config_dir();
            terminal_io::print_line(&format!("It is set up in {}.", directory.display()));
            if !self.instance.etc("softhsm2.conf").exists() {
                hsm_library::ensure_configured_usable(self.instance)?;
            }
        } else {
            set_up_dta(self.instance, &self.args.dta, &self.args.listener)?;
        }

        self.print_address(step_log::print_step_line);
        if self.instance.is_trial() {
            print_wrapped("TRIAL: ", TRIAL_WARNING);
        }
        steps::check_hsm_access(self.instance)
    }

    /// Applies the flags to a machine that an earlier run has set up.
    fn apply_flags(&self, is_initialised: bool) -> Result {
        let GuidedInitArgs {
            dta,
            listener,
            people,
            ..
        } = self.args;

        if is_initialised
            && (*people != ParticipantArgs::default() || self.args.so_pin_file.is_some())
        {
            self.ensure_flags_are_in_force()?;
        }

        dta.apply(self.instance, is_initialised)?;
        listener.apply(self.instance, ServerRole::Proxy, is_initialised)
    }

    /// Compares the flags with the people who hold the D-TA now, whatever its first plan said.
    fn ensure_flags_are_in_force(&self) -> Result {
        let chain = self.read_chain()?;
        let manifest = chain.current();
        if temporary_holder::is_in(manifest) {
            // The handover compares them with its plan.
            return Ok(());
        }
        if self.args.so_pin_file.is_some() && manifest.admin.is_none() {
            return Err(conflict(
                "this D-TA has no admin set, so --so-pin-file cannot take effect",
            )
            .remedy_is("omit the flag"));
        }

        let instance = Some(self.instance);
        let state = self.instance.default_state_dir(InstanceKind::Dta);
        let records = records::read(&state.join(RECORDS_DIR), instance, &chain)?;
        let approval =
            current_set_plan::find(&records, instance, &chain).and_then(|it| it.approval);
        self.args
            .people
            .ensure_in_force(manifest, approval.as_ref())
    }

    /// The manifests, from the authority if it runs, and otherwise from its state.
    fn read_chain(&self) -> Result<ManifestChain> {
        if self.socket.status().is_ok() {
            return manifest_chain(&self.socket);
        }
        let directory = self.instance.default_state_dir(InstanceKind::Dta);
        let open = || Ok(StateDir::open(&directory).map(|state| state.chain().clone()));
        let opened = self.instance.run_as_user(InstanceKind::Dta.user(), open)?;
        opened.map_err(|error| {
            failed("cannot read the current holders")
                .with_remedy(error.remedy())
                .because(error)
        })
    }

    /// Has the D-TA unlocked, and takes the next step of its handover. Returns whether this run has ended a handover.
    fn unlock_and_hand_over(&self) -> Result<bool> {
        let temporary = self.temporary();
        let mut chain = manifest_chain(&self.socket)?;
        let is_temporary = temporary_holder::is_in(chain.current());
        let mut keys = self.keys.clone();
        if is_temporary {
            temporary.ensure_here()?;
            keys = vec![temporary.key()];
        }

        let unlock = GuidedUnlock {
            instance: self.instance,
            socket: &self.socket,
            is_remote: self.is_remote,
            keys: &keys,
            shares: entries(&self.out)?,
            // The temporary holder is the operator, who needs no warning of a restore.
            new_log: is_temporary.then(|| chain.authority_id()),
        };
        confirm_hsm_takeover(&self.socket.status()?, self.args.take_over_hsm)?;
        unlock.run()?;

        // The temporary share stays until the handover's last step.
        let began_temporary = temporary_holder::is_in(&chain.manifests()[0].manifest);
        if !is_temporary && (!began_temporary || temporary.share(&chain)?.is_none()) {
            return Ok(false);
        }

        let mut next_run = format!(
            "dta init {}{}",
            self.instance.name,
            self.instance.root_flag()
        );
        if let Some(out) = &self.args.out {
            next_run += &format!(" --out {}", base::paths::shell_quote(out));
        }
        let handover = Handover {
            socket: &self.instance.operator_socket(),
            next_run: &next_run,
            yes: self.args.yes,
        };
        if is_temporary {
            terminal_io::print_line("");
            temporary.hand_over(&handover, &chain, &self.planner())?;
            chain = manifest_chain(&self.socket)?;
        }
        handover.finish()?;

        temporary.remove_files(self.instance, &chain).map(|()| true)
    }

    fn ensure_flags_take_effect(&self) -> Result {
        let plan = self
            .planner()
            .ensure_flags_match_plan("omit that flag; only a reshare changes the holders")?;
        match self.args.so_pin_file.is_some() && plan.admin.is_none() {
            true => Err(
                conflict("the plan does not split the SO PIN among holders (no admin set), so --so-pin-file cannot take effect")
                    .remedy_is("omit the flag"),
            ),
            false => Ok(()),
        }
    }

    fn planner(&self) -> CeremonyPlanner<'_> {
        let GuidedInitArgs {
            people,
            holder_keys,
            passphrase_files,
            yes,
            ..
        } = self.args;
        CeremonyPlanner {
            instance: self.instance,
            args: people,
            file: &self.plan,
            passphrases: passphrase_files
                .get(holder_keys.len()..)
                .unwrap_or_default(),
            yes: *yes,
            recovery: None,
        }
    }

    /// Prints the public address, and warns if it does not resolve. A mistyped name would otherwise show only when the
    /// first customer calls.
    fn print_address(&self, print: fn(&str)) {
        let Some(proxy) = load_proxy_config(self.instance) else {
            return;
        };
        let address = proxy.public_authority.as_str();
        let host = proxy.public_authority.host();

        print(&format!("Customers call it at https://{address}."));
        if (host.as_str(), 0).to_socket_addrs().is_err() {
            print_wrapped(
                "warning: ",
                &format!(
                    "this machine cannot resolve {host}. If the name is mistyped, {RENAME_REMEDY}."
                ),
            );
        }
    }

    /// Refuses the files of a ceremony that no earlier run of this command has begun.
    fn ensure_no_foreign_records(&self) -> Result {
        let has_begun = self.instance.etc(INIT_MARKER).exists();
        let Some(file) = self.leftovers()?.into_iter().find(|_| !has_begun) else {
            return Ok(());
        };

        let remedy = match file.starts_with(&self.out) {
            true => format!(
                "check who created it. Then move the folder {} elsewhere, or pass a different --out",
                self.out.display()
            ),
            false => "check who created it, and then move it elsewhere".to_owned(),
        };
        Err(conflict(format!("{} already exists", file.display())).remedy_is(remedy))
    }

    fn run_ceremony(&self, plan: &Path, approvals: &[PathBuf]) -> Result {
        // The questions may have been open for long.
        self.ensure_no_foreign_records()?;

        let marker = self.instance.etc(INIT_MARKER);
        let lock = File::create(&marker).map_err(create_error(&marker))?;
        if lock.try_lock().is_err() {
            return Err(
                conflict("this D-TA's ceremony is under way in another process")
                    .remedy_is("wait for it to finish, and run the same command again"),
            );
        }
        // The ceremony inherits the lock, since it may outlive this process.
        rustix::io::fcntl_setfd(&lock, FdFlags::empty()).map_err(failed)?;

        self.move_leftovers_aside()?;
        if step_log::is_active() {
            // A real HSM may take a minute before the first holder is called.
            terminal_io::print_line("Testing the HSM, and generating the keys...");
        }

        let (mut keys, mut passphrases): (Vec<_>, Vec<_>) = self.keys.iter().cloned().unzip();
        if self.is_remote {
            let (key, passphrase) = self.temporary().key();
            (keys, passphrases) = (vec![key], vec![passphrase]);
        }
        let ceremony = DtaSubprocess::new("ceremony run")?
            .arg(plan)
            .with(
                "--state-dir",
                [self.instance.default_state_dir(InstanceKind::Dta)],
            )
            .with("--hsm-config", [self.instance.config_file(ServerRole::Hsm)])
            .with("--out", [&self.out])
            .with("--approval", approvals)
            .with("--holder-key", keys)
            .with("--passphrase-file", passphrases)
            .with("--so-pin-file", &self.args.so_pin_file);

        // What the ceremony says about handing out shares does not apply to the temporary one.
        match self.is_remote {
            true => ceremony.output().map(drop),
            false => ceremony.run(),
        }
    }

    /// The existing files that an earlier ceremony may have written.
    fn leftovers(&self) -> Result<Vec<PathBuf>> {
        let is_ours = |file: &PathBuf| {
            let name = file.file_name().unwrap_or_default().to_string_lossy();
            ["manifest.json", "authority.vkey", "transcript.json"].contains(&&*name)
                || name.starts_with(&format!("{}-", self.instance.name))
                    && (name.ends_with(".share") || name.contains(".paper"))
        };

        let mut left = entries(&self.instance.default_state_dir(InstanceKind::Dta))?;
        left.extend(entries(&self.out)?.into_iter().filter(is_ours));
        Ok(left)
    }

    /// A ceremony that fails removes what it has made, but one that is killed cannot.
    fn move_leftovers_aside(&self) -> Result {
        let Some(aside) = steps::move_aside(self.instance, self.leftovers()?)? else {
            return Ok(());
        };

        let note = format!(
            "An earlier ceremony was killed before it had initialised the D-TA. Its files are now in {}, and its \
             shares are unusable. It may have left keys on the HSM token too, which the vendor's tool can remove.",
            aside.display()
        );
        print_wrapped("note: ", &note);
        Ok(())
    }

    fn verify_records(&self, show_fingerprints: bool) -> Result {
        let marker = self.instance.etc(INIT_MARKER);
        if !self.out.exists() && !marker.exists() {
            let what = format!("the ceremony's records are not in {}", self.out.display());
            return Err(conflict(what).remedy_is("omit --plan and --out"));
        }
        if !self.out.exists() {
            let what = format!(
                "the ceremony's records are not verified yet, and {} is not here",
                self.out.display()
            );
            return Err(failed(what).remedy_is(format!(
                "run this command in the ceremony's directory. If you have verified the records by hand, remove {}",
                marker.display()
            )));
        }

        let plan = self.genesis_plan();
        if !plan.exists() && !marker.exists() {
            let what = format!(
                "the ceremony's records cannot be checked without {}",
                plan.display()
            );
            return Err(conflict(what).remedy_is("omit --plan and --out"));
        }

        steps::verify_records(&self.out, &plan, show_fingerprints)?;

        // The nightly check then goes by the ceremony's key, and not by what the authority reports.
        if !self.instance.etc(VKEY_FILE).exists() {
            let key = files::read(&self.out.join(VKEY_FILE), MAX_FILE_LEN)?;
            files::create(&self.instance.etc(VKEY_FILE), &key, FileVisibility::Public)?;
        }
        files::low_level::remove_if_exists(&marker).map_err(failed)
    }

    fn print_summary(&self, changed: bool) -> Result {
        let name = &self.instance.name;
        let is_trial = self.instance.is_trial();
        if is_json() {
            return print_json(&serde_json::json!({
                "name": name,
                "authority_id": manifest_chain(&self.socket)?.authority_id(),
                "trial": is_trial,
                "changed": changed,
                "plan": self.genesis_plan(),
                "out": self.out,
            }));
        }

        let kind = if is_trial { "trial D-TA" } else { "D-TA" };
        terminal_io::print_line(&format!("\nThe {kind} {name} is unlocked."));
        self.print_address(terminal_io::print_line);
        print_wrapped(
            "",
            "Each holder keeps their share: the D-TA must be unlocked by its holders after every restart.",
        );

        if let Some(log) = step_log::path().filter(|_| is_trial) {
            // Nobody needs off-site backups or monitoring to go on with a trial.
            let hints = format!(
                "Every step is in {}, and `dta doctor` lists the remaining tasks.",
                log.display()
            );
            print_wrapped("", &hints);
        } else {
            steps::print_step_log_location();
            // After a handover, as after any reshare, the program prints this when it ends.
            if instance_with_new_manifest().is_none() {
                backup::print_what_to_keep(self.instance, InstanceKind::Dta);
            }
            steps::print_remaining_steps(self.instance);
        }

        // This command also unlocks a D-TA that has been serving for years.
        let CustomerListReply { customers } = self.socket.call(OperatorOp::CustomerList {})?;
        if customers.is_empty() {
            print_wrapped(
                "Next: ",
                "register a login service's request with `dta customer accept FILE`.",
            );
        }
        Ok(())
    }
}

fn load_proxy_config(instance: &Instance) -> Option<proxy::Config> {
    server_support::config::load(&instance.config_file(ServerRole::Proxy)).ok()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::TestMachine;

    /// Runs `dta init`. The flag `--softhsm` ends a run that no earlier check has refused.
    fn init(machine: &TestMachine, flags: &str) -> Result {
        initialise(machine.args(&format!(
            "east --verbose --softhsm --plan ~/plan.toml --out ~/out {flags}"
        )))
    }

    #[test]
    fn a_d_ta_that_has_run_before_is_not_initialised_again() {
        let machine = TestMachine::with_dta_files("");
        machine.assert_refuses("--softhsm can no longer", || init(&machine, ""));

        machine.write("var/lib/dta-anchor/east/dta-one.checkpoint", "");
        machine.assert_refuses("has run before", || init(&machine, ""));

        std::fs::remove_dir_all(machine.path("etc")).unwrap();
        machine.assert_refuses("has left files here", || init(&machine, ""));
    }

    #[test]
    fn the_files_of_another_ceremony_are_not_moved_aside() {
        for file in [
            "out/east-alice.share",
            "out/manifest.json",
            "var/lib/dta/east/audit/journal",
        ] {
            let machine = TestMachine::with_dta_files("");
            machine.write(file, "");
            machine.assert_refuses("check who created it", || init(&machine, ""));
        }
    }

    #[test]
    fn an_initialised_d_ta_keeps_its_host_name_and_takes_no_holders_unchecked() {
        let machine = TestMachine::with_dta_files("");
        machine.write("var/lib/dta/east/state.db", "");
        machine.assert_refuses("this D-TA is set up for", || {
            init(&machine, "--public-authority localhost")
        });
        let unread = init(&machine, "--m 1").unwrap_err();
        assert_eq!(unread.to_string(), "cannot read the current holders");
    }

    #[test]
    fn a_ceremony_waits_for_another_and_checks_for_foreign_files_again() {
        let machine = TestMachine::with_dta_files("");
        let instance = machine.instance("east");
        let args = machine.args("east --out ~/out");
        let init = GuidedInit::new(&instance, &args).unwrap();
        let share = machine.write("out/east-alice.share", "");
        machine.assert_refuses("check who created it", || {
            init.run_ceremony(&init.plan, &[])
        });

        std::fs::remove_file(share).unwrap();
        let lock = File::create(instance.etc(INIT_MARKER)).unwrap();
        lock.lock().unwrap();
        machine.assert_refuses("under way in another process", || {
            init.run_ceremony(&init.plan, &[])
        });
    }

    #[test]
    fn a_d_ta_does_not_start_before_its_records_are_verified() {
        let machine = TestMachine::with_dta_files("");
        machine.write("var/lib/dta/east/state.db", "");
        machine.write(machine.instance("east").etc(INIT_MARKER), "");
        machine.assert_refuses("records are not verified yet", || {
            initialise(machine.args("east --out ~/out"))
        });
    }
}
