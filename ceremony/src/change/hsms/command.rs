//! `dta hsm list | plan | add | remove | gone | abort`: manages the HSMs of a running D-TA, with M holders at one
//! terminal or remote.

use std::path::{Path, PathBuf};

use base::{Error, Exit, Result};
use cli_support::console::print_wrapped;
use cli_support::output::{is_json, print_json};
use cli_support::socket::SocketArgs;
use operator_protocol::armour::Armoured;
use operator_protocol::change::ChangeRequest;
use operator_protocol::change::hsms::{HsmAnswer, HsmTranscript, SignedHsmTranscript};
use operator_protocol::operator::{HsmListReply, HsmProgress, Op};
use operator_protocol::plan::{HsmPlan, PlannedChange};
use quorum::{Holder, ManifestChain};

use super::outputs::{commit, finish};
use super::{HsmPapers, verify_hsms};
use crate::change::board::{header, roster, spoke};
use crate::change::driver::{self, Change, ModeArgs, Open, Operations};
use crate::change::outputs::PaperKind;
use crate::cli::copy_args::ForCopies;
use crate::cli::hsm_check;
use crate::cli::plan_file::{PlanFile, read_approvals};
use crate::cli::share_args::Given;
use crate::unlock::answering::{Answering, Outbox};

/// `dta hsm ...`
#[derive(Debug, clap::Subcommand)]
pub enum HsmCommand {
    Check(hsm_check::CheckArgs),
    /// List the D-TA's HSMs, and show which one is in use.
    List(ListArgs),
    /// Print a plan for adding or removing an HSM.
    Plan(super::plan::PlanArgs),
    /// Add another HSM that can unlock the D-TA.
    Add(AddArgs),
    /// Remove an HSM from the D-TA, and destroy its keys if it is reachable.
    Remove(RemoveArgs),
    /// Declare that a removed HSM is gone for good, and stop waiting to destroy its keys.
    Gone(super::gone::GoneArgs),
    /// Abort a change that is waiting for its holders.
    #[command(hide = true)]
    Abort(AbortArgs),
}

/// List the D-TA's HSMs, and show which one is in use.
#[derive(Debug, clap::Args)]
#[command(after_help = "Example: dta hsm list")]
pub struct ListArgs {
    #[command(flatten)]
    socket: SocketArgs,
}

/// Abort a change that is waiting for its holders.
#[derive(Debug, clap::Args)]
#[command(after_help = "Example: dta hsm abort")]
pub struct AbortArgs {
    #[command(flatten)]
    socket: SocketArgs,
}

/// Add another HSM that can unlock the D-TA.
///
/// The D-TA must be unlocked. The authority creates keys on the new token, M holders sign the manifest, and the HSM's
/// half of the lock is wrapped for the new token. No shares are needed.
///
/// If everybody is at one terminal, one command does it all. For remote holders, open the change, send them its
/// request, and submit their answers as they arrive. You can mix both ways.
#[derive(Debug, clap::Args)]
#[command(
    after_help = "Examples, everybody at one terminal:\n  dta hsm add hsm2.toml --hsm-socket \
 /run/dta/hsm2.sock --out hsm2/ --holder-key alice.holder --holder-key bob.holder\n\
 \n\
 Remote holders:\n  dta hsm add hsm2.toml --open --hsm-socket /run/dta/hsm2.sock --minutes 1440\n  dta hsm add \
 --request --out request.txt\n  # Each holder, on any machine:\n  dta answer request.txt --plan hsm2.toml \
 --holder-key alice.holder --out alice.txt\n  dta hsm add --submit alice.txt\n  dta hsm add --show\n  dta hsm add \
 --commit --out hsm2/\n\
 \n\
 `dta hsm plan --add --hsm-socket /run/dta/hsm2.sock` writes the plan."
)]
pub struct AddArgs {
    #[command(flatten)]
    change: ChangeArgs,
}

/// Remove an HSM from the D-TA, and destroy its keys if it is reachable.
///
/// It works like `dta hsm add`. You cannot remove the HSM that is in use.
#[derive(Debug, clap::Args)]
#[command(
    after_help = "Examples, everybody at one terminal:\n  dta hsm remove less.toml --hsm-socket \
 /run/dta/hsm2.sock --out without/ --holder-key alice.holder --holder-key bob.holder\n\
 \n\
 Remote holders: see `dta hsm add --help`.\n\
 \n\
 To destroy the keys left on an HSM that was unreachable:\n  dta hsm remove --finish --hsm-socket \
 /run/dta/hsm2.sock\n\
 \n\
 `dta hsm plan --remove SERIAL` writes the plan."
)]
pub struct RemoveArgs {
    #[command(flatten)]
    change: ChangeArgs,
    /// Destroy the keys left on HSMs that were unreachable when they were removed, on each one that is reachable now.
    #[arg(long, conflicts_with_all = ["ModeArgs", "plan"])]
    finish: bool,
}

#[derive(Debug, clap::Args)]
pub(crate) struct ChangeArgs {
    /// The plan.
    plan: Option<PathBuf>,
    #[command(flatten)]
    mode: ModeArgs,
    /// The socket of a `dta hsm` that serves the HSM; the authority must be allowed to use it.
    #[arg(long, value_name = "SOCKET")]
    pub(crate) hsm_socket: Option<PathBuf>,
    /// With --open: how long it stays open, 1 to 1440 minutes [default: session_minutes of authority.toml].
    #[arg(long, requires = "open", value_parser = clap::value_parser!(u16).range(1..=1440))]
    minutes: Option<u16>,
    /// The directory for the papers; created if missing. With --request: the new file for the request.
    #[arg(long, value_name = "PATH")]
    out: Option<PathBuf>,
    /// With --remote: write the answer to this new file instead of standard output.
    #[arg(long, value_name = "FILE", hide = true, requires = "remote")]
    answer: Option<PathBuf>,
    /// An approver's signature on this exact plan, from `dta ceremony approve`; repeat for each, or pass their
    /// directory.
    #[arg(long = "approval", value_name = "FILE|DIR")]
    pub(crate) approvals: Vec<PathBuf>,
    /// A holder's key file; repeat for M current holders. By default the tool calls the holders to the terminal.
    #[arg(long = "holder-key", value_name = "FILE")]
    pub(crate) holder_keys: Vec<PathBuf>,
    /// The passphrase file for each --holder-key, in the same order. By default the tool prompts for each passphrase.
    #[arg(long = "passphrase-file", value_name = "FILE")]
    pub(crate) passphrase_files: Vec<PathBuf>,
    #[command(flatten)]
    pub(crate) socket: SocketArgs,
}

/// Runs `dta hsm ...`
pub fn run_hsm(command: HsmCommand) -> Result {
    match command {
        HsmCommand::Check(args) => hsm_check::run(&args),
        HsmCommand::List(args) => list(&args),
        HsmCommand::Plan(args) => super::plan::run(&args),
        HsmCommand::Add(args) => change(&args.change, PlannedChange::Add),
        HsmCommand::Remove(args) if args.finish => finish(&args.change),
        HsmCommand::Remove(args) => change(&args.change, PlannedChange::Remove),
        HsmCommand::Gone(args) => super::gone::run(&args),
        HsmCommand::Abort(args) => driver::abort::<HsmChange<'_>>(&args.socket),
    }
}

fn change(args: &ChangeArgs, change: PlannedChange) -> Result {
    driver::run(&HsmChange { args, change }, &args.mode)
}

/// The reviewed plan of this change, and its text.
pub(crate) fn read_plan_of(
    wanted: PlannedChange,
    file: PlanFile<'_>,
    json: bool,
) -> Result<(HsmPlan, String)> {
    let plan = file.hsm_plan(json)?;
    if plan.change != wanted {
        let message = format!("the plan says `{}`, not `{wanted}`", plan.change);
        let remedy = Some("use the command that the plan is for");
        return Err(Error::new(Exit::Usage, message).with_remedy(remedy));
    }
    Ok((plan, file.text))
}

impl ChangeArgs {
    pub(crate) fn plan_file(&self) -> Result<&Path> {
        self.plan.as_deref().ok_or_else(|| {
            Error::new(Exit::Usage, "a plan is needed").remedy_is(
                "write one with `dta hsm plan`, have it reviewed, and pass it to this command",
            )
        })
    }

    /// The key files of the holders who are present.
    pub(super) fn given(&self) -> Given<'_> {
        Given {
            holder_keys: &self.holder_keys,
            passphrase_files: &self.passphrase_files,
            ..Given::default()
        }
    }

    /// The operation that opens the change for this plan, with its valid approvals.
    pub(crate) fn opening(&self, plan: &HsmPlan, text: &str, minutes: Option<u16>) -> Result<Op> {
        let approved = read_approvals(&self.approvals, plan)?;
        if plan.change == PlannedChange::Add && self.hsm_socket.is_none() {
            return Err(Error::new(Exit::Usage, "--hsm-socket is needed")
                .remedy_is("name the socket of the `dta hsm` that serves the new token"));
        }

        let approvals = approved.approvals().to_vec();
        Ok(Op::HsmOpen {
            plan: text.to_owned(),
            approvals,
            socket: self.hsm_socket.as_ref().map(|s| s.display().to_string()),
            minutes,
        })
    }
}

fn list(args: &ListArgs) -> Result {
    let reply: HsmListReply = args.socket.call(Op::HsmList {})?;
    if is_json() {
        return print_json(&reply);
    }

    for hsm in &reply.hsms {
        let used = if hsm.in_use { "  in use" } else { "" };
        println!("{}  {}{used}", hsm.serial, hsm.label);
        println!("  seal key {}", hsm.key);
        println!("  node     {}", hsm.node.as_deref().unwrap_or("-"));
    }
    Ok(())
}

/// `dta hsm add` or `dta hsm remove`.
#[derive(Clone, Copy)]
pub(super) struct HsmChange<'a> {
    pub(super) args: &'a ChangeArgs,
    pub(super) change: PlannedChange,
}

impl HsmChange<'_> {
    /// The approved plan, and its text.
    pub(super) fn plan(&self) -> Result<(HsmPlan, String)> {
        let file = PlanFile::approved(self.args.plan_file()?, &self.args.approvals)?;
        read_plan_of(self.change, file, is_json())
    }
}

impl Change for HsmChange<'_> {
    type Plan = HsmPlan;
    type Progress = HsmProgress;
    type Transcript = HsmTranscript;

    const NAME: &'static str = "change of HSMs";
    const ABORTED: &'static str = "The change was aborted; the HSMs are unchanged.";
    const DONE: &'static str = "The change is done";
    const REQUEST: Armoured = Armoured::HsmRequest;
    const PAPERS: PaperKind = PaperKind::Hsms;
    const OPERATIONS: Operations = Operations {
        get: Op::HsmGet {},
        commit: Op::HsmCommit {},
        papers: Op::HsmPapers {},
        abort: Op::HsmAbort {},
    };

    fn command(&self) -> String {
        format!("dta hsm {}", self.change)
    }

    fn socket(&self) -> &SocketArgs {
        &self.args.socket
    }

    fn out(&self) -> Result<&Path> {
        self.args.out.as_deref().ok_or_else(|| {
            Error::new(Exit::Usage, "--out is needed")
                .remedy_is("name the directory for the papers")
        })
    }

    fn opening(&self) -> Result<(Op, Vec<String>)> {
        let (plan, text) = self.plan()?;
        Ok((
            self.args.opening(&plan, &text, self.args.minutes)?,
            plan.notices(),
        ))
    }

    fn in_person(&self) -> Result {
        super::in_person::run(self)
    }

    fn answer(&self, request: ChangeRequest) -> Result {
        let args = self.args;
        let holder = Answering {
            seen: None,
            plan: args.plan_file()?,
            given: args.given(),
            copies: ForCopies::default(),
            waived: &[],
            heard: &[],
            directory: Path::new("."),
            outbox: Outbox {
                file: args.answer.as_deref(),
                json: is_json(),
            },
        };
        super::answer::run(&holder, self.change, &request)
    }

    fn submit(&self, answer: &[u8]) -> Result<HsmProgress> {
        give(self.socket(), &HsmAnswer::from_armour(answer)?)
    }

    fn show(request: &ChangeRequest, progress: &HsmProgress) {
        say_progress(request, progress);
    }

    fn commit(&self, open: &Open<HsmProgress>) -> Result {
        commit(self, &open.request, &[])
    }

    fn if_unsure(&self, _: &ChangeRequest, plan: &HsmPlan) -> String {
        format!(
            "start the authority and run `dta hsm list`: if it shows the HSMs that the plan asks for, the change is \
             done, and `dta hsm {} --papers --out DIR` writes its papers; if not, nothing was changed",
            plan.change
        )
    }

    fn verify(transcript: &SignedHsmTranscript, chain: &ManifestChain, plan: &HsmPlan) -> Result {
        verify_hsms(HsmPapers {
            transcript,
            chain,
            plan,
            verifier: None,
        })?;
        Ok(())
    }
}

/// Hands a holder's signature to the authority.
pub(crate) fn give(socket: &SocketArgs, answer: &HsmAnswer) -> Result<HsmProgress> {
    socket.call(Op::HsmSign {
        session: answer.session.to_string(),
        signature: answer.signature.clone(),
    })
}

/// Shows the open change, who has signed, and how many signatures are missing.
pub(crate) fn say_progress(request: &ChangeRequest, progress: &HsmProgress) {
    for line in header(request, progress.session.left) {
        println!("{line}");
    }

    let set = &request.chain.current().unlock;
    println!("of the {} current holders:", set.threshold());
    let word = |holder: &Holder| match spoke(&progress.signed, holder) {
        true => "signed".to_owned(),
        false => "-".to_owned(),
    };
    for line in roster(set, word) {
        println!("{line}");
    }

    match progress.missing_in_words() {
        Some(missing) => print_wrapped("", &missing),
        None => println!("nobody is missing: finish with the same command and --commit --out DIR"),
    }
}
