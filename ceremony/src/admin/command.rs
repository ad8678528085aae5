//! `dta ceremony admin`: uses the HSM's security officer PIN, which M holders of the admin set reconstruct together.

use std::path::{Path, PathBuf};

use base::Result;
use base::error::failed;
use base::files::{self, FileVisibility};
use cli_support::output::{is_json, print_json};
use cli_support::terminal_io::{self, print_wrapped};
use hsm::{HsmPin, HsmPinSource, HsmPinState};
use operator_protocol::approval::VerifiedApprovals;
use operator_protocol::plan::CeremonyPlan;
use quorum::{AdminChain, Name};
use serde_json::{Value, json};
use server_support::file_ownership::ChownOnDrop;
use zeroize::Zeroizing;

use super::holder_args::{AdminHolderArgs, build_prompter};
use super::local_state::{MachineArgs, MachinePaths, open_hsms, open_log, open_state, sign_log};
use super::token_ownership::TokenOwnershipChecker;
use super::{
    AdminAction, AdminFinishInputs, AdminInputs, AdminReport, PlannedSet, SoPinChangeInterrupted,
    SoPinStatus, finish, perform, random_user_pin, read_so_pin_status,
};
use crate::cli::plan_file::{PlanFile, read_approvals};
use crate::cli::share_copy_args::{ShareCopyArg, ShareCopyFlags, ShareMediumArg};
use crate::cli::{STATE_ENTRIES, last_attempt_policy};
use crate::terminal::CeremonyPrompter;

/// `dta ceremony admin ...`
#[derive(Debug, clap::Subcommand)]
pub enum AdminCommand {
    /// Show which admin holders share the SO PIN, and whether the HSM uses that PIN. Needs no holders and tries no PIN.
    Status(AdminStatusArgs),
    /// Reset the HSM's user PIN with M admin holders, then issue new admin shares.
    ResetPin(ResetPinArgs),
    /// Split a new SO PIN among the current admin holders, or the holders in a plan.
    Renew(AdminRenewArgs),
    /// Finish an interrupted change. Each candidate PIN is tried at most once.
    Finish(AdminFinishArgs),
}

/// Arguments for dealing the next admin set.
#[derive(Debug, clap::Args)]
struct NextSetArgs {
    /// The directory for the new shares; created if missing.
    #[arg(long, value_name = "DIR")]
    out: PathBuf,
    /// A plan for the next admin set. Its `[admin]` table lists the holders, the threshold and the number of copies.
    /// Its `follows` key must be the current admin set's id. By default the holders stay the same.
    #[arg(long, value_name = "FILE", conflicts_with = "copies")]
    plan: Option<PathBuf>,
    /// An approver's signature on this exact plan, from `dta ceremony approve`; repeat for each, or pass their
    /// directory.
    #[arg(
        long = "approval",
        value_name = "FILE|DIR",
        requires = "plan",
        conflicts_with = "copies"
    )]
    approvals: Vec<PathBuf>,
    /// The number of copies of each new share.
    #[arg(long, value_name = "NUMBER", default_value_t = 1, value_parser = clap::value_parser!(u8).range(1..=9))]
    copies: u8,
    /// The PIN file for one copy of one holder's new share, such as ann:1=FILE; repeat for each. Copies without one have no PIN.
    #[arg(
        long = "pin-file",
        value_name = "HOLDER:COPY=FILE",
        requires = "holder_keys"
    )]
    pin_files: Vec<ShareCopyArg<PathBuf>>,
    /// Make one copy of one new share on paper instead of as a file, such as ann:2=paper; repeat for each.
    #[arg(long, value_name = "HOLDER:COPY=MEDIUM")]
    onto: Vec<ShareCopyArg<ShareMediumArg>>,
    /// The file that will hold the scan of a paper share, such as ann:2=scan.txt. The tool waits up to 10 minutes for
    /// it. Holders at the terminal may type the words instead.
    #[arg(
        long = "paper-readback",
        value_name = "HOLDER:COPY=FILE",
        requires = "onto"
    )]
    paper_readbacks: Vec<ShareCopyArg<PathBuf>>,
    /// The serial number of an unreachable HSM of this D-TA. That HSM keeps its current SO PIN until you run `finish`
    /// for it.
    #[arg(long = "leave-behind", value_name = "SERIAL")]
    left_behind: Vec<String>,
}

impl NextSetArgs {
    fn copy_options(&self) -> ShareCopyFlags<'_> {
        ShareCopyFlags {
            pin_files: &self.pin_files,
            onto: &self.onto,
            scans: &self.paper_readbacks,
        }
    }
}

/// Show which admin holders share the SO PIN.
#[derive(Debug, clap::Args)]
#[command(after_help = "Example: dta ceremony admin status")]
pub struct AdminStatusArgs {
    #[command(flatten)]
    machine: MachineArgs,
}

/// Reset the HSM's user PIN, then issue new admin shares.
#[derive(Debug, clap::Args)]
#[command(
    after_help = "Example: dta ceremony admin reset-pin --user-pin-out new-pin --out admin-2/"
)]
pub struct ResetPinArgs {
    #[command(flatten)]
    machine: MachineArgs,
    /// Generate a random user PIN and write it to this new file, mode 0600.
    #[arg(long, value_name = "FILE", required_unless_present = "user_pin_file")]
    user_pin_out: Option<PathBuf>,
    /// Read the new user PIN from this file, which must have mode 0600.
    #[arg(long, value_name = "FILE", conflicts_with = "user_pin_out")]
    user_pin_file: Option<PathBuf>,
    #[command(flatten)]
    next: NextSetArgs,
    #[command(flatten)]
    people: AdminHolderArgs,
}

/// Split a new SO PIN among the admin holders.
#[derive(Debug, clap::Args)]
#[command(after_help = "Example: dta ceremony admin renew --out admin-2/")]
pub struct AdminRenewArgs {
    #[command(flatten)]
    machine: MachineArgs,
    #[command(flatten)]
    next: NextSetArgs,
    #[command(flatten)]
    people: AdminHolderArgs,
}

/// Finish an interrupted change.
#[derive(Debug, clap::Args)]
#[command(after_help = "Example: dta ceremony admin finish\n\
     \n\
     M holders of the newest set bring their shares. If the HSM does not have that set's PIN yet, M holders of the \
     previous set are needed too.")]
pub struct AdminFinishArgs {
    #[command(flatten)]
    machine: MachineArgs,
    /// A file of mode 0600 with the SO PIN that the HSM had before its SO PIN was split among admin holders. Needed
    /// after an interrupted initial key ceremony, or for an HSM that is new to this D-TA.
    #[arg(long, value_name = "FILE")]
    so_pin_file: Option<PathBuf>,
    #[command(flatten)]
    people: AdminHolderArgs,
}

pub(crate) fn run(command: AdminCommand) -> Result {
    let machine = match &command {
        AdminCommand::Status(args) => args.machine.find()?,
        AdminCommand::ResetPin(args) => args.machine.find()?,
        AdminCommand::Renew(args) => args.machine.find()?,
        AdminCommand::Finish(args) => args.machine.find()?,
    };
    let _owner = ChownOnDrop::for_entries(&machine.state_dir, &STATE_ENTRIES);

    match command {
        AdminCommand::Status(_) => run_status(&machine),
        AdminCommand::ResetPin(args) => run_reset(&machine, &args),
        AdminCommand::Renew(args) => run_renew(&machine, &args),
        AdminCommand::Finish(args) => run_finish(&machine, &args),
    }
}

fn run_status(machine: &MachinePaths) -> Result {
    let state = open_state(machine)?;
    let mut hsms = open_hsms(machine, state.chain())?;
    let (chain, statuses) = read_so_pin_status(&state, &mut hsms)?;
    let set = chain.current();

    let mut lines = Vec::new();
    let mut values = Vec::new();
    for (hsm, status) in hsms.iter_mut().zip(&statuses) {
        let info = hsm.info()?;
        let agrees = if status.is_settled() {
            "in sync"
        } else if hsm.is_new_device(chain.authority())? {
            "a replacement HSM with its own SO PIN: run dta ceremony admin finish --so-pin-file FILE"
        } else {
            "out of sync: run dta ceremony admin finish"
        };
        let attempts = match info.so_pin {
            HsmPinState::Normal => String::new(),
            state => format!("; SO PIN: {state}"),
        };

        lines.push(format!("HSM {}: {agrees}{attempts}", hsm.serial()));
        values.push(json!({
            "hsm": hsm.serial(),
            "settled": status.is_settled(),
            "token": status.token,
            "disk": status.disk,
            "so_pin": info.so_pin,
            "user_pin": info.user_pin,
        }));
    }

    if is_json() {
        return print_json(&json!({
            "set_id": set.set_id(),
            "number": chain.number(),
            "m": set.threshold().m(),
            "n": set.threshold().n(),
            "hsms": values,
        }));
    }

    println!(
        "admin set {}, number {}, {}",
        set.set_id(),
        chain.number(),
        set.threshold()
    );
    for holder in set.roster() {
        println!("  share {}  {}", holder.index, holder.name);
    }
    for line in lines {
        print_wrapped("", &line);
    }
    Ok(())
}

fn run_reset(machine: &MachinePaths, args: &ResetPinArgs) -> Result {
    let planned = ApprovedAdminPlan::read(&args.next)?;
    let mut prompter = build_prompter(&args.people, args.next.copy_options())?;

    let generated = match &args.user_pin_out {
        Some(path) => Some((path, create_user_pin(path)?)),
        None => None,
    };
    let pin = match (&generated, &args.user_pin_file) {
        (Some((_, text)), _) => HsmPin::from(text.clone()),
        (None, Some(file)) => HsmPinSource::File(file.clone()).read()?,
        (None, None) => unreachable!("clap asks for one of the two"),
    };

    let action = AdminAction::ResetPin(pin);
    let used = use_so_pin(
        (machine, &args.next, &args.people),
        action,
        planned.as_ref(),
        prompter.as_mut(),
    );
    let report = match used {
        Ok(report) => report,
        Err(error) => {
            let begun = error.downcast_ref::<SoPinChangeInterrupted>().is_some();
            match (generated, begun) {
                (Some((path, _)), false) => {
                    // No HSM has received the new PIN.
                    let _ = files::low_level::remove_if_exists(path);
                }
                (_, true) => terminal_io::print_diagnostic(
                    "note: ",
                    "the user PIN may be the old one or the new one: keep both, run finish, then run reset-pin again",
                ),
                (None, false) => {}
            }
            return Err(error);
        }
    };

    let file = args.user_pin_out.as_ref().or(args.user_pin_file.as_ref());
    print_report(&report, json!({ "user_pin_file": file }))?;
    if let Some(file) = file.filter(|_| !is_json()) {
        let text = format!(
            "replace the pin_file of hsm.toml with {}, then start dta hsm and the authority.",
            file.display()
        );
        print_wrapped("Next: ", &text);
    }
    Ok(())
}

fn run_renew(machine: &MachinePaths, args: &AdminRenewArgs) -> Result {
    let planned = ApprovedAdminPlan::read(&args.next)?;
    let mut prompter = build_prompter(&args.people, args.next.copy_options())?;
    let request = (machine, &args.next, &args.people);
    let report = use_so_pin(
        request,
        AdminAction::Renew,
        planned.as_ref(),
        prompter.as_mut(),
    )?;
    print_report(&report, json!({}))
}

fn run_finish(machine: &MachinePaths, args: &AdminFinishArgs) -> Result {
    let original_pin = match &args.so_pin_file {
        Some(file) => Some(HsmPinSource::File(file.clone()).read()?),
        None => None,
    };

    let mut prompter = match build_prompter(&args.people, ShareCopyFlags::default()) {
        Ok(prompter) => prompter,
        // Prompting is impossible, but may not be needed.
        Err(error) => {
            return match settled_chain(machine) {
                Ok(Some(chain)) => print_finished(&chain, &[]),
                _ => Err(error),
            };
        }
    };

    let mut state = open_state(machine)?;
    let mut hsms = open_hsms(machine, state.chain())?;
    let opened = open_log(machine, state.chain())?;

    let ownership = TokenOwnershipChecker {
        machine,
        opened: &opened,
        may_take_over: original_pin.is_some(),
    };
    let (_, statuses) = read_so_pin_status(&state, &mut hsms)?;
    if !statuses.iter().all(SoPinStatus::is_settled) {
        ownership.ensure_not_restored(&mut hsms[0])?;
    }

    let request = AdminFinishInputs {
        state: &mut state,
        log: &opened.log,
        hsms: &mut hsms,
        check_owner: &|chain, hsms| ownership.check(chain, hsms),
        original_pin,
        last_attempt: last_attempt_policy(args.people.spend_last_try),
    };
    let (chain, finished) = finish(request, prompter.as_mut())?;

    sign_log(machine, (&opened, state.chain()), &mut hsms);
    print_finished(&chain, &finished)
}

/// The admin sets, if every HSM follows the newest.
fn settled_chain(machine: &MachinePaths) -> Result<Option<AdminChain>> {
    let state = open_state(machine)?;
    let mut hsms = open_hsms(machine, state.chain())?;
    let (chain, statuses) = read_so_pin_status(&state, &mut hsms)?;
    Ok(statuses
        .iter()
        .all(SoPinStatus::is_settled)
        .then_some(chain))
}

/// Reports the HSMs that are now confirmed to follow the newest set.
fn print_finished(chain: &AdminChain, hsms: &[String]) -> Result {
    if is_json() {
        return print_json(&json!({ "settled": hsms }));
    }

    if hsms.is_empty() {
        let text = format!(
            "Nothing to finish: every HSM you named is in sync with admin set {}, number {}. If you expected a \
             later admin set, it has not taken effect.",
            chain.current().set_id(),
            chain.number()
        );
        print_wrapped("", &text);
    }
    Ok(())
}

/// The plan for the next set, with the approvals that it requires.
struct ApprovedAdminPlan {
    plan: CeremonyPlan,
    approved: VerifiedApprovals,
}

impl ApprovedAdminPlan {
    /// Reads the plan before any prompt, as every command does.
    fn read(next: &NextSetArgs) -> Result<Option<Self>> {
        let Some(path) = &next.plan else {
            return Ok(None);
        };
        let plan = PlanFile::read_approved(path, &next.approvals)?.plan(is_json())?;
        let approved = read_approvals(&next.approvals, &plan)?;
        Ok(Some(Self { plan, approved }))
    }

    fn set(&self) -> PlannedSet<'_> {
        PlannedSet {
            plan: &self.plan,
            approved: &self.approved,
        }
    }
}

fn use_so_pin(
    (machine, next, people): (&MachinePaths, &NextSetArgs, &AdminHolderArgs),
    action: AdminAction,
    planned: Option<&ApprovedAdminPlan>,
    prompter: &mut dyn CeremonyPrompter,
) -> Result<AdminReport> {
    let mut state = open_state(machine)?;
    let mut hsms = open_hsms(machine, state.chain())?;
    let opened = open_log(machine, state.chain())?;

    let ownership = TokenOwnershipChecker {
        machine,
        opened: &opened,
        may_take_over: false,
    };
    ownership.ensure_not_restored(&mut hsms[0])?;

    files::create_directories(&next.out)?;
    let changes_user_pin = matches!(action, AdminAction::ResetPin(_));
    let request = AdminInputs {
        state: &mut state,
        log: &opened.log,
        hsms: &mut hsms,
        check_owner: &|chain, hsms| ownership.check(chain, hsms),
        left_behind: &next.left_behind,
        action,
        planned: planned.map(ApprovedAdminPlan::set),
        copies: next.copies,
        out_dir: &next.out,
        last_attempt: last_attempt_policy(people.spend_last_try),
    };
    let report = perform(request, prompter)?;

    // Signing needs the user PIN, and after a reset the configured one would cost an attempt.
    if !changes_user_pin {
        sign_log(machine, (&opened, state.chain()), &mut hsms);
    }
    Ok(report)
}

/// Generates a random user PIN, and writes it to disk before any HSM receives it.
fn create_user_pin(path: &Path) -> Result<Zeroizing<String>> {
    let pin = random_user_pin().map_err(|error| failed(error.to_string()))?;

    let mut line = Zeroizing::new(String::with_capacity(pin.len() + 1));
    line.push_str(&pin);
    line.push('\n');
    files::create(path, line.as_bytes(), FileVisibility::Secret)?;
    Ok(pin)
}

fn print_report(report: &AdminReport, more: Value) -> Result {
    let waived: Vec<&str> = report.waived.iter().map(Name::as_str).collect();
    if is_json() {
        let mut value = json!({
            "set_id": report.set_id,
            "number": report.number,
            "waived": waived,
            "shares": report.shares,
            "left_behind": report.left_behind,
        });
        if let (Some(object), Value::Object(more)) = (value.as_object_mut(), more) {
            object.extend(more);
        }
        return print_json(&value);
    }

    match report.left_behind.is_empty() {
        true => {
            println!("\nGive each new share to its holder; the old shares no longer work:")
        }
        false => println!("\nGive each new share to its holder:"),
    }
    for path in &report.shares {
        println!("  {}", path.display());
    }

    for serial in &report.left_behind {
        let text = format!(
            "keep the old shares: HSM {serial} was skipped and still has the old SO PIN. You need the old shares \
             until `dta ceremony admin finish`, run with that HSM's hsm.toml, reports that it is in sync with \
             admin set {}.",
            report.number
        );
        print_wrapped("Next: ", &text);
    }

    if !waived.is_empty() {
        let text = format!(
            "deliver the new shares to {}, who could not confirm receipt.",
            waived.join(", ")
        );
        print_wrapped("Next: ", &text);
    }
    Ok(())
}
