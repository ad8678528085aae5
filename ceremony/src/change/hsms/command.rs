//! `dta hsm list | plan | add | remove | gone | abort`: manages the HSMs of a running D-TA, with M holders at one
//! terminal or remote.

use std::path::{Path, PathBuf};

use base::{Error, Exit, Result};
use control::hsms::{HsmAnswer, ReviewedChange};
use control::operator::{HsmChangeReply, HsmListReply, HsmProgress, Op, StatusReport};
use control::plan::{HsmPlan, PlannedChange};
use control::reshare::ChangeRequest;
use quorum::Holder;
use serde_json::json;
use wire::ProblemType;

use super::outputs::{commit, finish, write_papers};
use crate::change::modes::ModeArgs;
use crate::change::reshare::{header, roster};
use crate::cli::copy_args::ForCopies;
use crate::cli::hsm_check;
use crate::cli::plan_file::PlanFile;
use crate::cli::share_args::Given;
use crate::cli::socket::{SocketArgs, problem_error};
use crate::command::plan::{print_notices, read_approvals};
use crate::terminal::{console, print_json, screens};
use crate::unlock::answering::{Answering, Outbox};
use crate::unlock::asking::{Asking, read_text, request_from, write_request_file};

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
    Abort(AbortArgs),
}

/// List the D-TA's HSMs, and show which one is in use.
#[derive(Debug, clap::Args)]
#[command(after_help = "Example: dta hsm list")]
pub struct ListArgs {
    #[command(flatten)]
    socket: SocketArgs,
    /// Print one JSON object.
    #[arg(long)]
    json: bool,
}

/// Abort a change that is waiting for its holders.
#[derive(Debug, clap::Args)]
#[command(after_help = "Example: dta hsm abort")]
pub struct AbortArgs {
    #[command(flatten)]
    common: ListArgs,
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
    /// Print one JSON object at the end, and nothing else.
    #[arg(long)]
    pub(crate) json: bool,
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
        HsmCommand::Abort(args) => abort(&args.common.socket, args.common.json),
    }
}

fn change(args: &ChangeArgs, change: PlannedChange) -> Result {
    let mode = &args.mode;
    if let Some(request) = &mode.remote {
        let request = ChangeRequest::from_hsm_armour(&read_text(request)?)?;
        let holder = Answering {
            seen: None,
            plan: args.plan_file()?,
            given: Given {
                holder_keys: &args.holder_keys,
                passphrase_files: &args.passphrase_files,
                ..Given::default()
            },
            copies: ForCopies::default(),
            waived: &[],
            directory: Path::new("."),
            outbox: Outbox {
                file: args.answer.as_deref(),
                json: args.json,
            },
        };
        super::answer::run(&holder, change, request)
    } else if let Some(answer) = &mode.submit {
        submit(args, answer)
    } else if mode.open {
        open(args, change)
    } else if mode.request {
        write_request(args)
    } else if mode.show {
        show(args)
    } else if mode.commit {
        let request = request_of(&args.socket, &join(&args.socket)?)?;
        commit(args, &request, &[])
    } else if mode.papers {
        write_papers(args)
    } else if mode.abort {
        abort(&args.socket, args.json)
    } else if mode.hash {
        super::plan::print_hash(&args.socket, args.json)
    } else {
        super::in_person::run(args, change)
    }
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
            Error::new(Exit::Usage, "a plan is needed").with_remedy(Some(
                "write one with `dta hsm plan`, have it reviewed, and pass it to this command",
            ))
        })
    }

    pub(crate) fn out(&self) -> Result<&Path> {
        self.out.as_deref().ok_or_else(|| {
            Error::new(Exit::Usage, "--out is needed")
                .with_remedy(Some("name the directory for the papers"))
        })
    }

    /// Whether to ask at the terminal. With passphrase files, nothing is asked.
    pub(crate) fn asks(&self) -> bool {
        self.passphrase_files.is_empty() && !self.json && console::can_ask()
    }

    /// The operation that opens the change for this plan, with its valid approvals.
    pub(crate) fn opening(&self, plan: &HsmPlan, text: &str) -> Result<Op> {
        let approved = read_approvals(&self.approvals, plan)?;
        if plan.change == PlannedChange::Add && self.hsm_socket.is_none() {
            return Err(
                Error::new(Exit::Usage, "--hsm-socket is needed").with_remedy(Some(
                    "name the socket of the `dta hsm` that serves the new token",
                )),
            );
        }
        let approvals = approved.approvals().to_vec();
        Ok(Op::HsmOpen {
            plan: text.to_owned(),
            approvals,
            socket: self.hsm_socket.as_ref().map(|s| s.display().to_string()),
            minutes: self.minutes,
        })
    }
}

fn list(args: &ListArgs) -> Result {
    let reply: HsmListReply = args.socket.call(Op::HsmList {})?;
    if args.json {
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

/// The open change, if any.
pub(crate) fn find_open(socket: &SocketArgs) -> Result<Option<HsmChangeReply>> {
    match socket.ask(Op::HsmGet {})? {
        Ok(reply) => Ok(Some(reply)),
        Err(problem) if problem.kind() == ProblemType::NotFound => Ok(None),
        Err(problem) => Err(problem_error(problem)),
    }
}

/// The open change. Fails if there is none.
fn join(socket: &SocketArgs) -> Result<HsmChangeReply> {
    find_open(socket)?.ok_or_else(|| {
        Error::new(Exit::Refused, "no change of HSMs is open")
            .with_remedy(Some("open one with `dta hsm add PLAN --open`"))
    })
}

/// The open change as a request for holders, with its manifests verified.
pub(crate) fn request_of(socket: &SocketArgs, reply: &HsmChangeReply) -> Result<ChangeRequest> {
    let asking = Asking {
        session: &reply.session,
        proposal: &reply.proposal,
        plan: &reply.plan,
        approvals: &reply.approvals,
        shares: &[],
    };
    request_from(socket, asking)
}

fn open(args: &ChangeArgs, change: PlannedChange) -> Result {
    let (plan, text) = read_plan_of(
        change,
        PlanFile::approved(args.plan_file()?, &args.approvals)?,
        args.json,
    )?;
    let op = args.opening(&plan, &text)?;
    if !args.json {
        print_notices(&plan.notices());
    }
    let reply: HsmChangeReply = args.socket.call(op)?;
    if args.json {
        return print_json(&json!({ "session": reply.session, "proposal": reply.proposal }));
    }
    say_progress(&request_of(&args.socket, &reply)?, &reply.progress);
    let how = format!(
        "Remote holders: `dta hsm {change} --request --out FILE`. At this terminal: run the same command without --open."
    );
    screens::print_wrapped("", &how);
    Ok(())
}

fn write_request(args: &ChangeArgs) -> Result {
    let out = args.out()?;
    let request = request_of(&args.socket, &join(&args.socket)?)?;
    let until = request.session.session.expires;
    write_request_file(out, (&request.to_hsm_armour(), until), args.json)
}

fn submit(args: &ChangeArgs, path: &Path) -> Result {
    let answer = HsmAnswer::from_armour(&read_text(path)?)?;
    let progress = give(&args.socket, &answer)?;
    if args.json {
        return print_json(&progress);
    }
    let request = request_of(&args.socket, &join(&args.socket)?)?;
    say_progress(&request, &progress);
    Ok(())
}

/// Hands a holder's signature to the authority.
pub(crate) fn give(socket: &SocketArgs, answer: &HsmAnswer) -> Result<HsmProgress> {
    socket.call(Op::HsmSign {
        session: answer.session.to_string(),
        signature: answer.signature.clone(),
    })
}

fn show(args: &ChangeArgs) -> Result {
    let reply = join(&args.socket)?;
    if args.json {
        return print_json(&reply.progress);
    }
    say_progress(&request_of(&args.socket, &reply)?, &reply.progress);
    Ok(())
}

fn abort(socket: &SocketArgs, json: bool) -> Result {
    let report: StatusReport = socket.call(Op::HsmAbort {})?;
    if json {
        return print_json(&report);
    }
    println!("The change was aborted; the HSMs are unchanged.");
    Ok(())
}

/// Shows the open change, who has signed, and how many signatures are missing.
pub(crate) fn say_progress(request: &ChangeRequest, progress: &HsmProgress) {
    for line in header(request, progress.session.left) {
        println!("{line}");
    }
    let set = &request.chain.current().unlock;
    println!("of the {} current holders:", set.threshold());
    let word = |holder: &Holder| {
        let mut signed = progress.signed.iter();
        match signed.any(|word| word.index == holder.index.get()) {
            true => "signed".to_owned(),
            false => "-".to_owned(),
        }
    };
    for line in roster(set, word) {
        println!("{line}");
    }
    match progress.missing_in_words() {
        Some(missing) => screens::print_wrapped("", &missing),
        None => println!("nobody is missing: finish with the same command and --commit --out DIR"),
    }
}

/// Describes the HSM and its keys before anybody signs, for comparison with the vendor's tool.
pub(crate) fn described(reviewed: &ReviewedChange<'_>) -> Vec<String> {
    let change = reviewed.change();
    let what = match change.planned() {
        PlannedChange::Add => "comes",
        PlannedChange::Remove => "goes",
    };
    let (key, node) = (change.key(), change.node());
    vec![
        format!("{what}: HSM {}, token {}", key.hsm, key.token_label),
        format!("  seal key {}", key.key_label),
        format!("  node     {}", node.node),
        format!("  {}", hex::encode(node.public_key())),
    ]
}
