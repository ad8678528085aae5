//! `dta ceremony admin`: uses the HSM's security officer PIN, which M holders of the admin set reconstruct together.

use std::path::{Path, PathBuf};

use base::Result;
use base::error::failed;
use base::files::{self, Privacy};
use cli_support::console::{self, print_wrapped};
use cli_support::output::{is_json, print_json};
use hsm::{Pin, PinSource, PinState};
use operator_protocol::approval::Approved;
use operator_protocol::plan::Plan;
use quorum::{AdminChain, Name};
use serde_json::{Value, json};
use server_support::owner::GiveBack;
use zeroize::Zeroizing;

use super::machine::{Machine, MachineArgs, open_hsms, open_log, open_state, sign_log};
use super::owner::Claimant;
use super::people::{People, prompter};
use super::{
    AdminReport, AdminUse, Finish, Interrupted, Order, PlannedSet, Standing, finish, perform,
    random_user_pin, standing,
};
use crate::cli::copy_args::{ForCopies, ForCopy, Medium};
use crate::cli::plan_file::{PlanFile, read_approvals};
use crate::cli::{STATE_ENTRIES, last_try};
use crate::terminal::Prompter;

/// `dta ceremony admin ...`
#[derive(Debug, clap::Subcommand)]
pub enum AdminCommand {
    /// Show which admin set holds the SO PIN, and whether the HSM agrees. Needs no holders and tries no PIN.
    Status(StatusArgs),
    /// Reset the HSM's user PIN with M admin holders, then deal a new admin set.
    ResetPin(ResetPinArgs),
    /// Deal a new admin set, to the same holders or to those in a plan.
    Renew(RenewArgs),
    /// Finish an interrupted change. Each candidate PIN is tried at most once.
    Finish(FinishArgs),
}

/// Arguments for dealing the next admin set.
#[derive(Debug, clap::Args)]
struct Next {
    /// The directory for the new shares; created if missing.
    #[arg(long, value_name = "DIR")]
    out: PathBuf,
    /// A plan whose `[admin]` lists the next set's holders, M and copies, and whose `follows` names the current set. By
    /// default the holders stay the same.
    #[arg(long, value_name = "FILE", conflicts_with = "copies")]
    plan: Option<PathBuf>,
    /// An approver's signature on this exact plan, from `dta ceremony approve`; repeat for each, or pass their
    /// directory.
    #[arg(long = "approval", value_name = "FILE|DIR", requires = "plan")]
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
    pin_files: Vec<ForCopy<PathBuf>>,
    /// Make one copy of one new share on paper instead of as a file, such as ann:2=paper; repeat for each.
    #[arg(long, value_name = "HOLDER:COPY=MEDIUM")]
    onto: Vec<ForCopy<Medium>>,
    /// The file that will hold the scan of such a page, such as ann:2=scan.txt. The tool waits up to 10 minutes for it.
    /// Holders at the terminal may type the words instead.
    #[arg(
        long = "paper-readback",
        value_name = "HOLDER:COPY=FILE",
        requires = "onto"
    )]
    paper_readbacks: Vec<ForCopy<PathBuf>>,
    /// The serial number of an unreachable HSM of this D-TA. It keeps its current admin set until you run `finish` for
    /// it.
    #[arg(long = "leave-behind", value_name = "SERIAL")]
    left_behind: Vec<String>,
}

impl Next {
    fn for_copies(&self) -> ForCopies<'_> {
        ForCopies {
            pin_files: &self.pin_files,
            onto: &self.onto,
            scans: &self.paper_readbacks,
        }
    }
}

/// Show which admin set holds the SO PIN.
#[derive(Debug, clap::Args)]
#[command(after_help = "Example: dta ceremony admin status")]
pub struct StatusArgs {
    #[command(flatten)]
    machine: MachineArgs,
}

/// Reset the HSM's user PIN, then deal a new admin set.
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
    next: Next,
    #[command(flatten)]
    people: People,
}

/// Deal a new admin set.
#[derive(Debug, clap::Args)]
#[command(after_help = "Example: dta ceremony admin renew --out admin-2/")]
pub struct RenewArgs {
    #[command(flatten)]
    machine: MachineArgs,
    #[command(flatten)]
    next: Next,
    #[command(flatten)]
    people: People,
}

/// Finish an interrupted change.
#[derive(Debug, clap::Args)]
#[command(after_help = "Example: dta ceremony admin finish\n\
     \n\
     M holders of the newest set bring their shares. If the HSM does not have that set's PIN yet, M holders of the \
     previous set are needed too.")]
pub struct FinishArgs {
    #[command(flatten)]
    machine: MachineArgs,
    /// A file of mode 0600 with the SO PIN that the HSM had before any admin set. Needed after an interrupted founding,
    /// or for an HSM that is new to this D-TA.
    #[arg(long, value_name = "FILE")]
    so_pin_file: Option<PathBuf>,
    #[command(flatten)]
    people: People,
}

pub(crate) fn run(command: AdminCommand) -> Result {
    let machine = match &command {
        AdminCommand::Status(args) => args.machine.find()?,
        AdminCommand::ResetPin(args) => args.machine.find()?,
        AdminCommand::Renew(args) => args.machine.find()?,
        AdminCommand::Finish(args) => args.machine.find()?,
    };
    let _owner = GiveBack::of(&machine.state_dir, &STATE_ENTRIES);

    match command {
        AdminCommand::Status(_) => run_status(&machine),
        AdminCommand::ResetPin(args) => run_reset(&machine, &args),
        AdminCommand::Renew(args) => run_renew(&machine, &args),
        AdminCommand::Finish(args) => run_finish(&machine, &args),
    }
}

fn run_status(machine: &Machine) -> Result {
    let state = open_state(machine)?;
    let mut hsms = open_hsms(machine, state.chain())?;
    let (chain, standings) = standing(&state, &mut hsms)?;
    let set = chain.current();

    let mut lines = Vec::new();
    let mut values = Vec::new();
    for (hsm, standing) in hsms.iter_mut().zip(&standings) {
        let info = hsm.look()?;
        let agrees = if standing.is_settled() {
            "follows it"
        } else if hsm.is_new_device(chain.authority())? {
            "a replacement with its own SO PIN: run dta ceremony admin finish --so-pin-file FILE"
        } else {
            "not settled: run dta ceremony admin finish"
        };
        let tries = match info.so_pin {
            PinState::Normal => String::new(),
            state => format!("; SO PIN: {state}"),
        };

        lines.push(format!("HSM {}: {agrees}{tries}", hsm.serial()));
        values.push(json!({
            "hsm": hsm.serial(),
            "settled": standing.is_settled(),
            "token": standing.token,
            "disk": standing.disk,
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

fn run_reset(machine: &Machine, args: &ResetPinArgs) -> Result {
    let planned = Planned::read(&args.next)?;
    let mut prompter = prompter(&args.people, args.next.for_copies())?;

    let made = match &args.user_pin_out {
        Some(path) => Some((path, new_pin(path)?)),
        None => None,
    };
    let pin = match (&made, &args.user_pin_file) {
        (Some((_, text)), _) => Pin::from(text.clone()),
        (None, Some(file)) => PinSource::File(file.clone()).read()?,
        (None, None) => unreachable!("clap asks for one of the two"),
    };

    let action = AdminUse::ResetPin(pin);
    let used = use_pin(
        (machine, &args.next, &args.people),
        action,
        planned.as_ref(),
        prompter.as_mut(),
    );
    let report = match used {
        Ok(report) => report,
        Err(error) => {
            let begun = error.downcast_ref::<Interrupted>().is_some();
            match (made, begun) {
                (Some((path, _)), false) => {
                    // No HSM has received the new PIN.
                    let _ = std::fs::remove_file(path);
                }
                (_, true) => console::print_complaint(
                    "note: ",
                    "the user PIN may be the old one or the new one: keep both, run finish, then run reset-pin again",
                ),
                (None, false) => {}
            }
            return Err(error);
        }
    };

    let file = args.user_pin_out.as_ref().or(args.user_pin_file.as_ref());
    announce(&report, json!({ "user_pin_file": file }))?;
    if let Some(file) = file.filter(|_| !is_json()) {
        let text = format!(
            "replace the pin_file of hsm.toml with {}, then start dta hsm and the authority.",
            file.display()
        );
        print_wrapped("Next: ", &text);
    }
    Ok(())
}

fn run_renew(machine: &Machine, args: &RenewArgs) -> Result {
    let planned = Planned::read(&args.next)?;
    let mut prompter = prompter(&args.people, args.next.for_copies())?;
    let order = (machine, &args.next, &args.people);
    let report = use_pin(order, AdminUse::Renew, planned.as_ref(), prompter.as_mut())?;
    announce(&report, json!({}))
}

fn run_finish(machine: &Machine, args: &FinishArgs) -> Result {
    let first_pin = match &args.so_pin_file {
        Some(file) => Some(PinSource::File(file.clone()).read()?),
        None => None,
    };

    let mut prompter = match prompter(&args.people, ForCopies::default()) {
        Ok(prompter) => prompter,
        // Prompting is impossible, but may not be needed.
        Err(error) => {
            return match settled_chain(machine) {
                Ok(Some(chain)) => say_finished(&chain, &[]),
                _ => Err(error),
            };
        }
    };

    let mut state = open_state(machine)?;
    let mut hsms = open_hsms(machine, state.chain())?;
    let opened = open_log(machine, state.chain())?;

    let claimant = Claimant {
        machine,
        opened: &opened,
        may_take_over: first_pin.is_some(),
    };
    let (_, standings) = standing(&state, &mut hsms)?;
    if !standings.iter().all(Standing::is_settled) {
        claimant.refuse_restored(&mut hsms[0])?;
    }

    let order = Finish {
        state: &mut state,
        log: &opened.log,
        hsms: &mut hsms,
        check_owner: &|chain, hsms| claimant.check(chain, hsms),
        first_pin,
        last_try: last_try(args.people.spend_last_try),
    };
    let (chain, finished) = finish(order, prompter.as_mut())?;

    sign_log(machine, (&opened, state.chain()), &mut hsms);
    say_finished(&chain, &finished)
}

/// The admin sets, if every HSM follows the newest.
fn settled_chain(machine: &Machine) -> Result<Option<AdminChain>> {
    let state = open_state(machine)?;
    let mut hsms = open_hsms(machine, state.chain())?;
    let (chain, standings) = standing(&state, &mut hsms)?;
    Ok(standings.iter().all(Standing::is_settled).then_some(chain))
}

/// Reports the HSMs that are now confirmed to follow the newest set.
fn say_finished(chain: &AdminChain, hsms: &[String]) -> Result {
    if is_json() {
        return print_json(&json!({ "settled": hsms }));
    }

    if hsms.is_empty() {
        let text = format!(
            "Nothing to finish: every HSM you named follows admin set {}, number {}. If you expected a later set, that \
             set has not taken effect.",
            chain.current().set_id(),
            chain.number()
        );
        print_wrapped("", &text);
    }
    Ok(())
}

/// The plan for the next set, with the approvals that it requires.
struct Planned {
    plan: Plan,
    approved: Approved,
}

impl Planned {
    /// Reads the plan before any prompt, as every command does.
    fn read(next: &Next) -> Result<Option<Self>> {
        let Some(path) = &next.plan else {
            return Ok(None);
        };
        let plan = PlanFile::approved(path, &next.approvals)?.plan(is_json())?;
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

fn use_pin(
    (machine, next, people): (&Machine, &Next, &People),
    action: AdminUse,
    planned: Option<&Planned>,
    prompter: &mut dyn Prompter,
) -> Result<AdminReport> {
    let mut state = open_state(machine)?;
    let mut hsms = open_hsms(machine, state.chain())?;
    let opened = open_log(machine, state.chain())?;

    let claimant = Claimant {
        machine,
        opened: &opened,
        may_take_over: false,
    };
    claimant.refuse_restored(&mut hsms[0])?;

    files::make_directories(&next.out)?;
    let changes_user_pin = matches!(action, AdminUse::ResetPin(_));
    let order = Order {
        state: &mut state,
        log: &opened.log,
        hsms: &mut hsms,
        check_owner: &|chain, hsms| claimant.check(chain, hsms),
        left_behind: &next.left_behind,
        action,
        planned: planned.map(Planned::set),
        copies: next.copies,
        out_dir: &next.out,
        last_try: last_try(people.spend_last_try),
    };
    let report = perform(order, prompter)?;

    if !changes_user_pin {
        sign_log(machine, (&opened, state.chain()), &mut hsms);
    }
    Ok(report)
}

/// Generates a random user PIN, and writes it to disk before any HSM receives it.
fn new_pin(path: &Path) -> Result<Zeroizing<String>> {
    let pin = random_user_pin().map_err(|error| failed(error.to_string()))?;

    let mut line = Zeroizing::new(String::with_capacity(pin.len() + 1));
    line.push_str(&pin);
    line.push('\n');
    files::create(path, line.as_bytes(), Privacy::Secret)?;
    Ok(pin)
}

fn announce(report: &AdminReport, more: Value) -> Result {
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
            "keep the old shares: HSM {serial} was left behind and still has the old SO PIN. You need them until \
             `dta ceremony admin finish`, run with its hsm.toml, reports that it follows set {}.",
            report.number
        );
        print_wrapped("Next: ", &text);
    }

    if !waived.is_empty() {
        let text = format!(
            "deliver the new shares to {}, who could not confirm.",
            waived.join(", ")
        );
        print_wrapped("Next: ", &text);
    }
    Ok(())
}
