//! `dta ceremony reshare`: new holders for a running, unlocked authority, at one terminal or remote.

use std::path::{Path, PathBuf};

use base::{Error, Exit, Result};
use control::operator::{Op, ReshareReply, StatusReport};
use control::reshare::{ChangeRequest, ReshareAnswer};
use serde_json::json;
use wire::ProblemType;

use super::progress::{say_progress, show};
use super::submit::Completion;
use crate::change::modes::ModeArgs;
use crate::change::outputs::make_directory;
use crate::cli::copy_args::{ForCopy, Medium};
use crate::cli::plan_file::PlanFile;
use crate::cli::socket::{SocketArgs, manifest_chain, problem_error};
use crate::command::plan::{print_notices, read_approvals};
use crate::terminal::{print_json, screens};
use crate::unlock::answering::{Answering, Outbox};
use crate::unlock::asking::{Asking, read_text, request_from, write_request_file};

/// Change the holders, M or N of a running, unlocked authority.
///
/// The customers' secrets stay the same, but everything that protects them is replaced. M current holders sign the
/// change, and every new holder must open their new share before it counts. The old set is valid until the last step;
/// after that, only the new set is.
///
/// If everybody is at one terminal, one command does it all. For remote holders, open the reshare, send them its
/// request, and submit their answers as they arrive. You can mix both ways. A remote holder whose key needs an age plugin
/// answers twice: send them the request again after you have submitted their first answer.
#[derive(Debug, clap::Args)]
#[command(
    after_help = "Examples, everybody at one terminal:\n  dta ceremony reshare plan.toml --out reshare/ \
 --share 5eed...-1-1-1.share --share 5eed...-1-2-1.share --holder-key alice.holder --holder-key bob.holder \
 --holder-key dave.holder\n\
 \n\
 Remote holders:\n  dta ceremony reshare plan.toml --open --minutes 1440\n  dta ceremony reshare --request --out \
 request.txt\n  # Each holder, on any machine:\n  dta answer request.txt --plan plan.toml --share \
 5eed...-1-1-1.share --holder-key alice.holder --out alice.txt\n  dta ceremony reshare --submit alice.txt\n  dta \
 ceremony reshare --show\n  dta ceremony reshare --commit --out reshare/\n\
 \n\
 The plan needs the line `succeeds = \"...\"` with the hash of the current manifest; `dta ceremony reshare --hash` \
 prints it."
)]
pub struct ReshareArgs {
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
    pub(crate) minutes: Option<u16>,
    /// The directory for the new shares and the papers; created if missing. With --request: the new file for the
    /// request.
    #[arg(long, value_name = "PATH")]
    out: Option<PathBuf>,
    /// With --remote: write the answer to this new file instead of standard output.
    #[arg(long, value_name = "FILE", hide = true, requires = "remote")]
    answer: Option<PathBuf>,
    /// An approver's signature on this exact plan, from `dta ceremony approve`; repeat for each, or pass their
    /// directory.
    #[arg(long = "approval", value_name = "FILE|DIR")]
    pub(crate) approvals: Vec<PathBuf>,
    #[command(flatten)]
    pub(crate) people: PeopleArgs,
    #[command(flatten)]
    pub(crate) socket: SocketArgs,
    /// Print one JSON object at the end, and nothing else.
    #[arg(long)]
    pub(crate) json: bool,
}

/// The holders who are present, and their files.
#[derive(Debug, clap::Args)]
pub(crate) struct PeopleArgs {
    /// A share of the current set; repeat for each old holder who consents.
    #[arg(long = "share", value_name = "FILE")]
    pub(crate) shares: Vec<PathBuf>,
    /// A paper share of the current set: a file with its words or its scanned QR code, or `-` to type the words.
    #[arg(long = "paper", value_name = "FILE")]
    pub(crate) pages: Vec<PathBuf>,
    /// The PIN file for each --share, then for each --paper, in the same order. By default the tool prompts if a share
    /// has a PIN.
    #[arg(long = "pin-file", value_name = "FILE")]
    pub(crate) pin_files: Vec<PathBuf>,
    /// A holder's key file; repeat for every old and new holder who is present. If you pass no keys or shares, the tool
    /// calls the holders to the terminal in turn.
    #[arg(long = "holder-key", value_name = "FILE")]
    pub(crate) holder_keys: Vec<PathBuf>,
    /// The passphrase file for each --holder-key, in the same order. By default the tool prompts for each passphrase.
    #[arg(long = "passphrase-file", value_name = "FILE")]
    pub(crate) passphrase_files: Vec<PathBuf>,
    /// The PIN file for one copy of one new share, such as dave:2=FILE; repeat for each.
    #[arg(long = "new-pin-file", value_name = "HOLDER:COPY=FILE")]
    pub(crate) new_pin_files: Vec<ForCopy<PathBuf>>,
    /// Make one copy of one new share on paper instead of as a file, such as dave:2=paper; repeat for each.
    #[arg(long = "onto", value_name = "HOLDER:[SET:]COPY=MEDIUM")]
    pub(crate) onto: Vec<ForCopy<Medium>>,
    /// The file that will hold the scan of an --onto page, such as dave:2=scan.txt; repeat for each page. After writing
    /// the page, the tool waits up to 10 minutes for it. By default the holder types the words, if there is a terminal.
    #[arg(
        long = "paper-readback",
        value_name = "HOLDER:[SET:]COPY=FILE",
        requires = "onto"
    )]
    pub(crate) paper_readbacks: Vec<ForCopy<PathBuf>>,
    /// A new holder who need not confirm. The old holders who are present sign the waiver.
    #[arg(long = "waive", value_name = "NAME")]
    pub(crate) waived: Vec<String>,
}

pub(crate) fn run(args: ReshareArgs) -> Result {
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
        super::answer::run(&holder, request)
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
        super::in_person::run(&args)
    }
}

impl ReshareArgs {
    pub(crate) fn plan(&self) -> Result<&Path> {
        self.plan.as_deref().ok_or_else(|| {
            Error::new(Exit::Usage, "a plan is needed")
                .with_remedy(Some("name the reviewed plan, such as plan.toml"))
        })
    }

    pub(crate) fn out(&self) -> Result<&Path> {
        self.out.as_deref().ok_or_else(|| {
            Error::new(Exit::Usage, "--out is needed")
                .with_remedy(Some("name the directory for the new shares and the papers"))
        })
    }
}

/// The operation that opens a reshare for the plan at `path`, with its valid approvals.
pub(crate) fn opening(args: &ReshareArgs, path: &Path, minutes: Option<u16>) -> Result<Op> {
    let file = PlanFile::approved(path, &args.approvals)?;
    let plan = file.plan(args.json)?;
    let approved = read_approvals(&args.approvals, &plan)?;
    Ok(Op::ReshareOpen {
        plan: file.text,
        approvals: approved.approvals().to_vec(),
        minutes,
    })
}

/// The open reshare, if any.
pub(crate) fn find_open(socket: &SocketArgs) -> Result<Option<ReshareReply>> {
    match socket.ask(Op::ReshareGet {})? {
        Ok(reply) => Ok(Some(reply)),
        Err(problem) if problem.kind() == ProblemType::NotFound => Ok(None),
        Err(problem) => Err(problem_error(problem)),
    }
}

/// The open reshare. Fails if there is none.
pub(crate) fn join(socket: &SocketArgs) -> Result<ReshareReply> {
    find_open(socket)?.ok_or_else(|| {
        Error::new(Exit::Refused, "no reshare is open").with_remedy(Some(
            "open one with `dta ceremony reshare plan.toml --open`",
        ))
    })
}

/// The open reshare as a request for holders, with its manifests verified.
pub(crate) fn request_of(socket: &SocketArgs, reply: &ReshareReply) -> Result<ChangeRequest> {
    let asking = Asking {
        session: &reply.session,
        proposal: &reply.proposal,
        plan: &reply.plan,
        approvals: &reply.approvals,
        shares: &reply.shares,
    };
    request_from(socket, asking)
}

fn open(args: &ReshareArgs) -> Result {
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
        "Remote holders: `dta ceremony reshare --request --out FILE`. At this terminal: run the same command without \
         --open.",
    );
    Ok(())
}

fn write_request(args: &ReshareArgs) -> Result {
    let out = args.out()?;
    let reply = join(&args.socket)?;
    let request = request_of(&args.socket, &reply)?;
    let until = request.session.session.expires;
    write_request_file(out, (&request.to_armour(), until), args.json)
}

fn submit(args: &ReshareArgs, path: &Path) -> Result {
    let answer = ReshareAnswer::from_armour(&read_text(path)?)?;
    let reply = join(&args.socket)?;
    let request = request_of(&args.socket, &reply)?;
    if answer.session != request.session.session.session {
        let message = "this answer is not for the reshare that is open";
        return Err(Error::new(Exit::Refused, message)
            .with_remedy(Some("send the holder the request for the open reshare")));
    }
    let progress = super::submit::submit(&args.socket, &answer)?.unwrap_or(reply.progress);
    if args.json {
        return print_json(&progress);
    }
    say_progress(&request, &progress);
    Ok(())
}

fn commit(args: &ReshareArgs) -> Result {
    let out = args.out()?;
    let reply = join(&args.socket)?;
    let request = request_of(&args.socket, &reply)?;
    let mut papers = Completion::new(&request, out)?;
    make_directory(out)?;
    // The authority refuses an incomplete reshare, and reports who is missing.
    let shares = match &reply.progress.missing {
        Some(_) => Vec::new(),
        None => super::submit::keep_waived(out, &request, &reply.progress)?,
    };
    papers.commit(&args.socket)?;
    papers.write()?;
    papers.announce(args.json, &shares)
}

fn write_papers(args: &ReshareArgs) -> Result {
    let out = args.out()?;
    let kept = args.socket.call(Op::ResharePapers {})?;
    make_directory(out)?;
    let files = super::submit::write_kept(out, kept)?;
    if args.json {
        return print_json(&json!({ "files": files }));
    }
    for path in files {
        println!("{}", path.display());
    }
    Ok(())
}

fn abort(args: &ReshareArgs) -> Result {
    let report: StatusReport = args.socket.call(Op::ReshareAbort {})?;
    if args.json {
        return print_json(&report);
    }
    println!("The reshare was aborted; the old set is still current.");
    Ok(())
}

fn hash(args: &ReshareArgs) -> Result {
    let hash = manifest_chain(&args.socket)?.current().hash();
    if args.json {
        return print_json(&json!({ "manifest_hash": hash }));
    }
    println!("{hash}");
    Ok(())
}
