//! `dta ceremony reshare`: new holders for a running, unlocked authority, at one terminal or far apart.

pub(super) mod answer;
mod calling;
mod ending;
mod hand;
mod new_share;
mod people;
mod progress;
mod table;

use std::path::{Path, PathBuf};

use ceremony::reshare::{ChangeRequest, ReshareAnswer};
use ceremony::room::screens;
use serde_json::json;
use wire::ProblemType;

use self::hand::Completion;
use self::progress::{say_progress, show};
use super::answering::{Answering, Outbox};
use super::asking::{Asking, request_from, write_request_file};
use super::copy_args::{ForCopy, Medium};
use super::modes::ModeArgs;
use super::papers::make_directory;
use super::plan::{print_notices, read_approvals};
use crate::ceremony_cli::asking::read_text;
use crate::cli::plan_file::PlanFile;
use crate::cli::socket::{SocketArgs, manifest_chain, problem_error};
use crate::operator::{Op, ReshareReply, StatusReport};
use crate::term::{CliError, CliResult, Exit, print_json};

pub(super) use self::calling::call_signers;
pub(super) use self::progress::{header, roster};

/// Give a running, unlocked authority new holders, another M or another N.
///
/// The customers' secrets stay. Everything that protects them is made anew, M holders of the set in force sign for it, and every
/// new holder opens the new share before it counts. Until the last step the old set is in force; after it only the new one.
/// With everybody at one terminal, one command does it all. For holders elsewhere it is opened, its request is sent to
/// them, and their answers are submitted as they come in; both ways can be mixed.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples, everybody at one terminal:\n  \
    dta ceremony reshare plan.toml --out reshare/ --share 5eed...-1-1-1.share \
    --share 5eed...-1-2-1.share --holder-key alice.holder --holder-key bob.holder --holder-key dave.holder\n\n\
    Holders elsewhere:\n  \
    dta ceremony reshare plan.toml --open --minutes 1440\n  \
    dta ceremony reshare --request --out request.txt\n  \
    # Each holder, on any machine:\n  \
    dta answer request.txt --plan plan.toml --share 5eed...-1-1-1.share \
    --holder-key alice.holder --out alice.txt\n  \
    dta ceremony reshare --submit alice.txt\n  \
    dta ceremony reshare --show\n  \
    dta ceremony reshare --commit --out reshare/\n\n\
    The plan has the line `succeeds = \"...\"` with the hash of the manifest in force; `dta ceremony \
    reshare --hash` prints it.")]
pub(crate) struct ReshareArgs {
    /// The plan.
    plan: Option<PathBuf>,
    #[command(flatten)]
    mode: ModeArgs,
    /// How long it stays open, 1 to 1440 minutes [default: 1440; with --open session_minutes of authority.toml].
    #[arg(
        long,
        value_parser = clap::value_parser!(u16).range(1..=1440),
        conflicts_with_all = ["request", "remote", "submit", "show", "commit", "papers", "abort", "hash"]
    )]
    minutes: Option<u16>,
    /// Where the new shares and the papers are written; made if missing. With --request: the new file for the text.
    #[arg(long, value_name = "PATH")]
    out: Option<PathBuf>,
    /// With --remote: write the answer into this new file instead of to standard output.
    #[arg(long, value_name = "FILE", hide = true, requires = "remote")]
    answer: Option<PathBuf>,
    /// An approver's signature on this very plan, from `dta ceremony approve`; repeat for each, or name their directory.
    #[arg(long = "approval", value_name = "FILE|DIR")]
    approvals: Vec<PathBuf>,
    #[command(flatten)]
    people: PeopleArgs,
    #[command(flatten)]
    socket: SocketArgs,
    /// Print one JSON object at the end, and nothing else.
    #[arg(long)]
    json: bool,
}

/// Who is there, with what.
#[derive(Debug, clap::Args)]
struct PeopleArgs {
    /// A share of the set in force; repeat for each old holder who consents.
    #[arg(long = "share", value_name = "FILE")]
    shares: Vec<PathBuf>,
    /// Such a share on paper: a file with the words of the page or what a scanner read from its QR code; `-` to type them.
    #[arg(long = "paper", value_name = "FILE")]
    pages: Vec<PathBuf>,
    /// The PIN file of the --share at the same place, then of the --paper; repeat for each. Without it a PIN is asked for where
    /// there is one.
    #[arg(long = "pin-file", value_name = "FILE")]
    pin_files: Vec<PathBuf>,
    /// A holder's key file; repeat for everybody who is there, old holders and new ones. Where neither keys nor shares are
    /// given, the holders are called to the terminal one after another.
    #[arg(long = "holder-key", value_name = "FILE")]
    holder_keys: Vec<PathBuf>,
    /// The passphrase file of the --holder-key at the same place; repeat for each. Without it each passphrase is asked for.
    #[arg(long = "passphrase-file", value_name = "FILE")]
    passphrase_files: Vec<PathBuf>,
    /// The PIN file for one copy of one new share, such as dave:2=FILE; repeat for each.
    #[arg(long = "new-pin-file", value_name = "HOLDER:COPY=FILE")]
    new_pin_files: Vec<ForCopy<PathBuf>>,
    /// Make one copy of one new share on paper instead of as a file, such as dave:2=paper; repeat for each.
    #[arg(long = "onto", value_name = "HOLDER:[SET:]COPY=MEDIUM")]
    onto: Vec<ForCopy<Medium>>,
    /// Where the scan of a page that --onto asks for will be, such as dave:2=scan.txt; it is waited for, 10 minutes at most,
    /// after the page was written. Without it the words are typed, where there is a terminal. Repeat for each page.
    #[arg(
        long = "paper-readback",
        value_name = "HOLDER:[SET:]COPY=FILE",
        requires = "onto"
    )]
    paper_readbacks: Vec<ForCopy<PathBuf>>,
    /// A new holder who need not confirm; the old holders who are there sign for that.
    #[arg(long = "waive", value_name = "NAME")]
    waived: Vec<String>,
}

pub(super) fn run(args: ReshareArgs) -> CliResult {
    let mode = &args.mode;
    if let Some(request) = &mode.remote {
        let request = ChangeRequest::from_armour(&read_text(request)?)?;
        let holder = Answering {
            seen: None,
            plan: args.plan()?,
            given: args.people.given(),
            copies: args.people.for_copies(),
            waived: &args.people.waived,
            directory: args.out.as_deref().unwrap_or(Path::new(".")),
            outbox: Outbox {
                file: args.answer.as_deref(),
                json: args.json,
            },
        };
        answer::run(&holder, request)
    } else if let Some(answer) = &mode.submit {
        submit(&args, answer)
    } else if mode.open {
        open(&args)
    } else if mode.request {
        write_request(&args)
    } else if mode.show {
        show(&args)
    } else if mode.commit {
        commit(&args)
    } else if mode.papers {
        write_papers(&args)
    } else if mode.abort {
        abort(&args)
    } else if mode.hash {
        hash(&args)
    } else {
        table::run(&args)
    }
}

impl ReshareArgs {
    fn plan(&self) -> CliResult<&Path> {
        self.plan.as_deref().ok_or_else(|| {
            CliError::new(Exit::Usage, "a plan is needed")
                .with_remedy(Some("name the reviewed plan, such as plan.toml"))
        })
    }

    fn out(&self) -> CliResult<&Path> {
        self.out.as_deref().ok_or_else(|| {
            CliError::new(Exit::Usage, "--out is needed").with_remedy(Some(
                "say where the new shares and the papers are to be written",
            ))
        })
    }
}

/// The operation that opens a reshare by the plan at `path`, with approvals that count.
fn opening(args: &ReshareArgs, path: &Path, minutes: Option<u16>) -> CliResult<Op> {
    let file = PlanFile::approved(path, &args.approvals)?;
    let plan = file.plan(args.json)?;
    let approved = read_approvals(&args.approvals, &plan)?;
    Ok(Op::ReshareOpen {
        plan: file.text,
        approvals: approved.approvals().to_vec(),
        minutes,
    })
}

/// What is open, if anything is.
fn find_open(socket: &SocketArgs) -> CliResult<Option<ReshareReply>> {
    match socket.ask(Op::ReshareGet {})? {
        Ok(reply) => Ok(Some(reply)),
        Err(problem) if problem.kind() == ProblemType::NotFound => Ok(None),
        Err(problem) => Err(problem_error(problem)),
    }
}

/// What is open.
fn join(socket: &SocketArgs) -> CliResult<ReshareReply> {
    find_open(socket)?.ok_or_else(|| {
        CliError::new(Exit::Refused, "no reshare is open").with_remedy(Some(
            "open one with `dta ceremony reshare plan.toml --open`",
        ))
    })
}

/// What is open as it travels, its manifests verified.
fn request_of(socket: &SocketArgs, reply: &ReshareReply) -> CliResult<ChangeRequest> {
    let asking = Asking {
        session: &reply.session,
        proposal: &reply.proposal,
        plan: &reply.plan,
        approvals: &reply.approvals,
        shares: &reply.shares,
    };
    request_from(socket, asking)
}

fn open(args: &ReshareArgs) -> CliResult {
    let path = args.plan()?;
    let op = opening(args, path, args.minutes)?;
    if !args.json {
        print_notices(&PlanFile::read(path)?.plan(false)?.notices());
    }
    let reply: ReshareReply = args.socket.call(op)?;
    if args.json {
        return print_json(&json!({ "session": reply.session, "proposal": reply.proposal }));
    }
    let request = request_of(&args.socket, &reply)?;
    say_progress(&request, &reply.progress);
    screens::print_wrapped(
        "",
        "Holders elsewhere: `dta ceremony reshare --request --out FILE`. At this terminal: the same command as without \
         --open.",
    );
    Ok(())
}

fn write_request(args: &ReshareArgs) -> CliResult {
    let out = args.out()?;
    let reply = join(&args.socket)?;
    let request = request_of(&args.socket, &reply)?;
    let until = request.session.session.expires;
    write_request_file(out, (&request.to_armour(), until), args.json)
}

fn submit(args: &ReshareArgs, path: &Path) -> CliResult {
    let answer = ReshareAnswer::from_armour(&read_text(path)?)?;
    let reply = join(&args.socket)?;
    let request = request_of(&args.socket, &reply)?;
    if answer.session != request.session.session.session {
        let message = "this answers another reshare than the one that is open";
        return Err(CliError::new(Exit::Refused, message)
            .with_remedy(Some("send the holder the request of the one that is open")));
    }
    let progress = hand::submit(&args.socket, &answer)?.unwrap_or(reply.progress);
    if args.json {
        return print_json(&progress);
    }
    say_progress(&request, &progress);
    Ok(())
}

fn commit(args: &ReshareArgs) -> CliResult {
    let out = args.out()?;
    let reply = join(&args.socket)?;
    let request = request_of(&args.socket, &reply)?;
    let mut papers = Completion::new(&request, out)?;
    make_directory(out)?;
    // An incomplete one is refused by the authority, which says who is missing.
    let shares = match &reply.progress.missing {
        Some(_) => Vec::new(),
        None => hand::keep_waived(out, &request, &reply.progress)?,
    };
    papers.commit(&args.socket)?;
    papers.write()?;
    papers.announce(args.json, &shares)
}

fn write_papers(args: &ReshareArgs) -> CliResult {
    let out = args.out()?;
    let kept = args.socket.call(Op::ResharePapers {})?;
    make_directory(out)?;
    let files = hand::write_kept(out, kept)?;
    if args.json {
        return print_json(&json!({ "files": files }));
    }
    for path in files {
        println!("{}", path.display());
    }
    Ok(())
}

fn abort(args: &ReshareArgs) -> CliResult {
    let report: StatusReport = args.socket.call(Op::ReshareAbort {})?;
    if args.json {
        return print_json(&report);
    }
    println!("The reshare is ended; the old set is in force.");
    Ok(())
}

fn hash(args: &ReshareArgs) -> CliResult {
    let hash = manifest_chain(&args.socket)?.current().hash();
    if args.json {
        return print_json(&json!({ "manifest_hash": hash }));
    }
    println!("{hash}");
    Ok(())
}
