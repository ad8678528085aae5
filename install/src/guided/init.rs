//! `dta init`: guides the operator from an installed package, through the initial key ceremony, to an unlocked D-TA.

use std::net::ToSocketAddrs;
use std::path::{Path, PathBuf};

use base::Result;
use base::error::{conflict, failed};
use base::files::{self, FileVisibility};
use base::text::MAX_FILE_LEN;
use ceremony::change::reshare::Handover;
use ceremony::cli::{current_set_plan, records};
use ceremony::keys::key_path;
use ceremony::unlock::restore_warning::confirm_hsm_takeover;
use cli_support::instance_files::entries;
use cli_support::operator_client::{OperatorSocketArgs, manifest_chain};
use cli_support::output::{is_json, print_json};
use cli_support::step_log;
use cli_support::terminal_io::{self, print_wrapped};
use cli_support::{Instance, InstanceKind, RootDirArgs, ServerRole, parse_instance_name};
use operator_protocol::operator::{AuthorityState, CustomerListReply, OperatorOp};
use operator_protocol::records::RECORDS_DIR;
use operator_protocol::temporary_holder;
use quorum::ManifestChain;
use tempfile::NamedTempFile;

use super::TRIAL_WARNING;
use super::init_progress::{self, InitFacts, InitStep};
use super::plan::{CeremonyPlanner, ParticipantArgs};
use super::remote_holders::TemporaryHolder;
use crate::backup::{self, CopyToArgs, VKEY_FILE};
use crate::doctor::FindingLevel;
use crate::intent::{INTENT_FILE, Intent, IntentRecord};
use crate::remove::leftovers::{self, SetupCommand};
use crate::setup::set_up_dta;
use crate::setup_args::{DtaSetupArgs, ListenArgs};
use crate::steps::{self, DtaSubprocess, print_heading};
use crate::unlock::{GuidedUnlock, ScriptedHolderKey, pair_with_passphrases};
use crate::{facts, hsm_library};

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

    if let Some(wanted) = &args.dta.public_authority
        && let Some(proxy) = load_proxy_config(&instance)
        && *wanted != proxy.public_authority
    {
        let what = format!(
            "this D-TA is set up for {}; nothing was changed",
            proxy.public_authority.as_str()
        );
        return Err(conflict(what).remedy_is(RENAME_REMEDY));
    }

    let mut run = InitRun::default();
    let act = |step| init.act(step, &mut run);
    steps::run_until(InitStep::Finish, |done| init.next_step(done), act)?;
    init.print_summary(run.has_changed)
}

/// What the steps of one run pass on to later ones.
#[derive(Default)]
struct InitRun {
    approvals: Vec<PathBuf>,
    /// With remote holders: the plan of the temporary holder, as this run has written it.
    genesis: Option<NamedTempFile>,
    has_held_ceremony: bool,
    has_handed_over: bool,
    /// Whether any step has found something to do.
    has_changed: bool,
}

struct GuidedInit<'a> {
    instance: &'a Instance,
    args: &'a GuidedInitArgs,
    record: IntentRecord,
    state_dir: PathBuf,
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
        let is_remote = args.remote_holders || temporary.has_begun()?;

        // Nobody must approve a draft by mistake, so it does not get the plan's usual name.
        let mut plan = or_named(&args.plan, "plan.toml");
        if is_remote && args.plan.is_none() && !facts::exists(&plan)? {
            plan = temporary.draft();
        }

        let state_dir = instance.resolved_path(ServerRole::Authority, "state_dir")?;
        Ok(Self {
            instance,
            args,
            record: IntentRecord::of(instance),
            state_dir: state_dir.unwrap_or_else(|| instance.default_state_dir(InstanceKind::Dta)),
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
    fn genesis_plan(&self) -> Result<PathBuf> {
        let temporary = self.temporary().plan();
        Ok(match facts::exists(&temporary)? {
            true => temporary,
            false => self.plan.clone(),
        })
    }

    fn next_step(&self, done: &[InitStep]) -> Result<InitStep> {
        let intent = self.record.observe()?;
        let anchor_dir = (self.instance).resolved_path(ServerRole::Authority, "anchor_dir")?;
        let anchors = anchor_dir.as_deref().map(entries).transpose()?;
        let facts = InitFacts {
            state_dir: self.state_dir.clone(),
            is_initialised: facts::exists(&self.state_dir.join("state.db"))?,
            has_anchor: anchors.is_some_and(|files| !files.is_empty()),
            leftover: self.leftovers()?.into_iter().next(),
            names_records: self.args.plan.is_some() || self.args.out.is_some(),
        };
        init_progress::next(intent.as_ref(), &facts, done)
    }

    fn act(&self, step: InitStep, run: &mut InitRun) -> Result {
        let instance = self.instance;
        run.has_changed |= match step {
            InitStep::SetUp => self.set_up().map(|()| true)?,
            InitStep::ConfirmPlan => self.confirm_plan(run).map(|()| true)?,
            InitStep::Begin => self.begin().map(|()| true)?,
            InitStep::HoldCeremony => {
                self.hold_ceremony(run)?;
                run.has_held_ceremony = true;
                true
            }
            InitStep::ApplyFlags => {
                let name = &instance.name;
                terminal_io::print_line(&format!("The D-TA {name} is already initialised."));
                self.apply_flags(true)? | self.args.copy.apply(instance, InstanceKind::Dta)?
            }
            // A ceremony that has just run has shown its fingerprints already.
            InitStep::AcceptRecords => {
                self.accept_records(!run.has_held_ceremony).map(|()| true)?
            }
            InitStep::CheckRecords => self.check_records().map(|()| false)?,
            InitStep::StartServices => self.start_services()?,
            InitStep::Unlock => self.unlock()?,
            InitStep::HandOver => {
                run.has_handed_over = self.hand_over()?;
                run.has_handed_over
            }
            InitStep::Finish => {
                let has_backed_up =
                    backup::back_up_new_instance(instance, InstanceKind::Dta, run.has_handed_over)?;
                steps::run_doctor(instance, &[FindingLevel::Warn, FindingLevel::Fail])?;
                has_backed_up
            }
        };
        Ok(())
    }

    fn set_up(&self) -> Result {
        let instance = self.instance;
        if !self.args.verbose {
            let name = &instance.name;
            steps::begin_step_log(&format!("{name}-init.log"), &format!("dta init {name}"));
        }
        print_heading(1, 5, "this machine");

        // Setup writes these last.
        let has_own_token = facts::exists(&instance.etc("softhsm2.conf"))?;
        let has_token = !has_own_token || !entries(&instance.softhsm_dir())?.is_empty();
        let has_chain = match load_proxy_config(instance) {
            Some(proxy) => facts::exists(&proxy.tls_cert)? && facts::exists(&proxy.tls_key)?,
            None => false,
        };

        if facts::exists(&instance.etc("pin"))? && has_token && has_chain {
            self.apply_flags(false)?;
            let directory = instance.config_dir();
            terminal_io::print_line(&format!("It is set up in {}.", directory.display()));
            if !has_own_token {
                hsm_library::ensure_configured_usable(instance)?;
            }
        } else {
            set_up_dta(instance, &self.args.dta, &self.args.listener)?;
        }

        self.print_address(step_log::print_step_line);
        if self.instance.is_trial() {
            print_wrapped("TRIAL: ", TRIAL_WARNING);
        }
        steps::check_hsm_access(instance)?;
        self.args.copy.apply(instance, InstanceKind::Dta).map(drop)
    }

    /// Applies the flags to a machine that an earlier run has set up. Returns whether they have changed an initialised one.
    fn apply_flags(&self, is_initialised: bool) -> Result<bool> {
        let args = self.args;
        let names_people = args.people != ParticipantArgs::default() || args.so_pin_file.is_some();
        if is_initialised && names_people {
            self.ensure_flags_are_in_force()?;
        }

        let instance = self.instance;
        let grants_access = !args.dta.access.is_granted(instance)?;
        args.dta.apply(instance, is_initialised)?;
        let has_changed = (args.listener).apply(instance, ServerRole::Proxy, is_initialised)?;
        Ok(has_changed || grants_access)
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

        let records = records::read(&self.state_dir.join(RECORDS_DIR), instance, &chain)?;
        let approval =
            current_set_plan::find(&records, instance, &chain).and_then(|it| it.approval);
        self.args
            .people
            .ensure_in_force(manifest, approval.as_ref())
    }

    /// The manifests, from the authority if it runs, and otherwise from its state.
    fn read_chain(&self) -> Result<ManifestChain> {
        if facts::authority(&self.socket)?.is_some() {
            return manifest_chain(&self.socket);
        }
        facts::state_chain(self.instance, &self.state_dir)?.map_err(|error| {
            failed("cannot read the current holders")
                .with_remedy(error.remedy())
                .because(error)
        })
    }

    /// Returns whether a service was not running yet.
    fn start_services(&self) -> Result<bool> {
        print_heading(4, 5, "the services");
        let target = InstanceKind::Dta.systemd_target(&self.instance.name);
        let is_ready = || self.socket.status().is_ok();
        steps::start_services(
            self.instance,
            &[&target],
            &InstanceKind::Dta.roles(),
            is_ready,
        )
    }

    /// Returns whether the D-TA was sealed.
    fn unlock(&self) -> Result<bool> {
        print_heading(5, 5, "the unlock");
        let temporary = self.temporary();
        let chain = manifest_chain(&self.socket)?;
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
        let status = self.socket.status()?;
        confirm_hsm_takeover(&status, self.args.take_over_hsm)?;
        unlock.run()?;
        Ok(status.state != AuthorityState::Unlocked)
    }

    /// Takes the next step of a handover to remote holders. Returns whether this run has ended one.
    fn hand_over(&self) -> Result<bool> {
        let temporary = self.temporary();
        let mut chain = manifest_chain(&self.socket)?;
        let is_temporary = temporary_holder::is_in(chain.current());

        // The temporary share stays until the handover's last step.
        let began_temporary = temporary_holder::is_in(&chain.manifests()[0].manifest);
        if !is_temporary && (!began_temporary || temporary.share(&chain)?.is_none()) {
            return Ok(false);
        }

        let mut next_run = steps::dta_command("init", self.instance);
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

    fn confirm_plan(&self, run: &mut InitRun) -> Result {
        print_heading(2, 5, "the holders and the plan");
        if self.is_remote {
            let genesis = self.temporary().prepare(&self.planner())?;
            run.genesis = Some(steps::private_copy(&genesis)?);
            return Ok(());
        }

        run.approvals = self.planner().confirm_plan()?;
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
        let of_new_holders = (self.args.passphrase_files).get(self.args.holder_keys.len()..);
        CeremonyPlanner {
            instance: self.instance,
            args: &self.args.people,
            file: &self.plan,
            passphrases: of_new_holders.unwrap_or_default(),
            yes: self.args.yes,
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

    fn hold_ceremony(&self, run: &InitRun) -> Result {
        self.record.share_lock()?;
        if step_log::is_active() {
            // A real HSM may take a minute before the first holder is called.
            terminal_io::print_line("Testing the HSM, and generating the keys...");
        }

        let keys = match self.is_remote {
            true => &vec![self.temporary().key()],
            false => &self.keys,
        };
        let genesis = run.genesis.as_ref().map(NamedTempFile::path);
        let ceremony = DtaSubprocess::new("ceremony run")?
            .arg(genesis.unwrap_or(&self.plan))
            .with("--state-dir", [&self.state_dir])
            .with("--hsm-config", [self.instance.config_file(ServerRole::Hsm)])
            .with("--out", [&self.out])
            .with("--approval", &run.approvals)
            .with("--holder-key", keys.iter().map(|(key, _)| key))
            .with("--passphrase-file", keys.iter().map(|(_, file)| file))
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

        let mut left = entries(&self.state_dir)?;
        left.extend(entries(&self.out)?.into_iter().filter(is_ours));
        Ok(left)
    }

    fn begin(&self) -> Result {
        print_heading(3, 5, "the ceremony");
        self.record.begin(Intent::Initialise)?;

        // A ceremony that fails removes what it has made, but one that is killed cannot.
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

    fn accept_records(&self, show_fingerprints: bool) -> Result {
        if !facts::exists(&self.out)? {
            let what = format!(
                "the ceremony's records are not verified yet, and {} is not here",
                self.out.display()
            );
            return Err(failed(what).remedy_is(format!(
                "run this command in the ceremony's directory. If you have verified the records by hand, remove {}",
                self.instance.etc(INTENT_FILE).display()
            )));
        }

        self.verify_records(show_fingerprints)?;
        self.record.end()
    }

    fn check_records(&self) -> Result {
        let plan = self.genesis_plan()?;
        let what = if !facts::exists(&self.out)? {
            format!("are not in {}", self.out.display())
        } else if !facts::exists(&plan)? {
            format!("cannot be checked without {}", plan.display())
        } else {
            return self.verify_records(true);
        };
        Err(conflict(format!("the ceremony's records {what}")).remedy_is("omit --plan and --out"))
    }

    fn verify_records(&self, show_fingerprints: bool) -> Result {
        let plan = self.genesis_plan()?;
        ceremony::command::verify_records(&self.out, &plan, show_fingerprints)?;

        // The nightly check then goes by the ceremony's key, and not by what the authority reports.
        if !facts::exists(&self.instance.etc(VKEY_FILE))? {
            let key = files::read(&self.out.join(VKEY_FILE), MAX_FILE_LEN)?;
            files::create(&self.instance.etc(VKEY_FILE), &key, FileVisibility::Public)?;
        }
        Ok(())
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
                "plan": self.genesis_plan()?,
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
            backup::print_what_to_keep(self.instance, InstanceKind::Dta);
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
    use crate::testing::{TestMachine, assert_refused, run_at_most};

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
        let after_questions = || init.next_step(&[InitStep::SetUp, InitStep::ConfirmPlan]);
        let share = machine.write("out/east-alice.share", "");
        assert_refused(after_questions(), "check who created it");

        std::fs::remove_file(share).unwrap();
        let other = IntentRecord::of(&instance);
        other.begin(Intent::Initialise).unwrap();
        assert_refused(after_questions(), "under way in another process");
    }

    /// What needs an HSM, a holder or a service is replaced by what it leaves on disk.
    #[test]
    fn an_initialisation_resumes_after_any_step_and_never_guesses_a_fact() {
        use InitStep::*;
        let all = [
            SetUp,
            ConfirmPlan,
            Begin,
            HoldCeremony,
            AcceptRecords,
            StartServices,
            Unlock,
            HandOver,
            Finish,
        ];

        for stop in 1..all.len() {
            let machine = TestMachine::with_dta_files("");
            let instance = machine.instance("east");
            let args = machine.args("east --out ~/out");
            let written = ["var/lib/dta/east/state.db", "out/manifest.json"];
            let run = |limit| {
                let init = GuidedInit::new(&instance, &args).unwrap();
                run_at_most(
                    limit,
                    Finish,
                    |done| init.next_step(done),
                    |step| match step {
                        Begin => init.begin(),
                        HoldCeremony => {
                            written
                                .iter()
                                .for_each(|file| drop(machine.write(file, "")));
                            Ok(())
                        }
                        AcceptRecords => init.record.end(),
                        _ => Ok(()),
                    },
                )
            };
            assert_eq!(run(stop), all[..stop]);

            let facts = [
                written[0],
                "var/lib/dta/east",
                "var/lib/dta-anchor/east",
                "etc/dta/east/authority.toml",
                "etc/dta/east/intent.json",
                "out",
            ];
            machine.assert_never_guesses(&facts.map(|it| machine.path(it)), || {
                let init = GuidedInit::new(&instance, &args)?;
                Ok([init.next_step(&[])?, init.next_step(&[ApplyFlags])?])
            });

            let rest = match stop {
                ..4 => all.to_vec(),
                4 => [&[ApplyFlags], &all[4..]].concat(),
                _ => [&[ApplyFlags, CheckRecords], &all[5..]].concat(),
            };
            assert_eq!(run(all.len()), rest);
        }
    }

    #[test]
    fn a_d_ta_does_not_start_before_its_records_are_verified() {
        let machine = TestMachine::with_dta_files("");
        machine.write("var/lib/dta/east/state.db", "");
        let record = IntentRecord::of(&machine.instance("east"));
        record.begin(Intent::Initialise).unwrap();
        drop(record);
        machine.assert_refuses("records are not verified yet", || {
            initialise(machine.args("east --out ~/out"))
        });
    }
}
