//! `dta session`: the operator's side of unlock sessions, including requests to remote holders and their answers.

use std::path::{Path, PathBuf};

use base::files::{self, FileVisibility};
use base::{Error, ExitKind, Result};
use cli_support::operator_client::{OperatorSocketArgs, problem_error};
use cli_support::output::{is_json, print_json};
use cli_support::terminal_io::print_wrapped;
use operator_protocol::operator::{
    AuthorityState, OperatorOp, SessionReply, ShareSubmitReply, StatusReport,
};
use operator_protocol::session::{SessionRequest, ShareEnvelope};
use quorum::Name;
use serde_json::json;
use wire::Problem;

use super::command::{print_reply, with_verdict};
use super::fetch_request::{self, read_text};
use super::submit_answers::submit_several;
use super::watch::{self, UnlockWaitArgs};

/// `dta session ...`
#[derive(Debug, clap::Subcommand)]
pub enum SessionCommand {
    /// Open a session that collects the holders' shares.
    Open(SessionOpenArgs),
    Extend(SessionExtendArgs),
    /// Show the open session, and who has answered.
    Show(SessionShowArgs),
    /// Write a request file, with which remote holders can answer the open session.
    Request(SessionRequestArgs),
    /// Submit remote holders' answers to the authority.
    Submit(SessionSubmitArgs),
    /// Close the open session and wipe its shares.
    Close(SessionCloseArgs),
}

/// Open a session that collects the holders' shares.
///
/// `dta unlock` opens a session by itself, also with --remote-holders. Only one session can be open, and nobody can
/// replace it; `dta session close` ends it.
#[derive(Debug, clap::Args)]
#[command(after_help = "Example: dta session open --minutes 120")]
pub struct SessionOpenArgs {
    /// How long the session stays open, 1 to 1440 minutes [default: session_minutes of authority.toml].
    #[arg(long, value_parser = clap::value_parser!(u16).range(1..=1440))]
    minutes: Option<u16>,
    /// Do not ask for confirmation before a restored machine claims the HSM.
    #[arg(long = "take-over-hsm", alias = "yes")]
    yes: bool,
    #[command(flatten)]
    socket: OperatorSocketArgs,
}

/// Give the open session more time.
///
/// Accepted shares are kept, and answers in transit still count. A session lasts at most 24 hours in total.
#[derive(Debug, clap::Args)]
#[command(after_help = "Example: dta session extend --minutes 60")]
pub struct SessionExtendArgs {
    /// How many minutes to add [default: session_minutes of authority.toml].
    #[arg(long, value_parser = clap::value_parser!(u16).range(1..=1440))]
    minutes: Option<u16>,
    #[command(flatten)]
    socket: OperatorSocketArgs,
}

/// Show the open session, and who has answered.
///
/// Exits with 0 when a session is open and with 4 when none is.
#[derive(Debug, clap::Args)]
#[command(after_help = "Example: dta session show --wait")]
pub struct SessionShowArgs {
    #[command(flatten)]
    wait: UnlockWaitArgs,
    #[command(flatten)]
    socket: OperatorSocketArgs,
}

/// Write a request file, with which remote holders can answer the open session.
///
/// The request is public and contains no secret, so you can send it over any channel. Holders answer it with `dta
/// answer`.
#[derive(Debug, clap::Args)]
#[command(after_help = "Example: dta session request --out request.txt")]
pub struct SessionRequestArgs {
    /// Write it to this new file instead of standard output.
    #[arg(long, value_name = "FILE")]
    out: Option<PathBuf>,
    #[command(flatten)]
    socket: OperatorSocketArgs,
}

/// Submit remote holders' answers to the authority.
///
/// The share in an answer file is encrypted, so nobody can read it in transit. Exits with 0 if the share was accepted
/// and with 4 if it was refused.
///
/// If you pass several answer files, the command reports each file that fails, submits the others, and exits with the
/// code of the first failure. It skips the remaining answers once the D-TA is unlocked.
#[derive(Debug, clap::Args)]
#[command(
    after_help = "Examples:\n  dta session submit answer.txt\n  dta session submit alice.txt bob.txt"
)]
pub struct SessionSubmitArgs {
    /// One or more answer files that the holders' tools wrote (`-`: standard input).
    #[arg(value_name = "FILE", required = true)]
    answers: Vec<PathBuf>,
    #[command(flatten)]
    socket: OperatorSocketArgs,
}

/// Close the open session and wipe its shares.
#[derive(Debug, clap::Args)]
#[command(after_help = "Example: dta session close")]
pub struct SessionCloseArgs {
    #[command(flatten)]
    socket: OperatorSocketArgs,
}

impl SessionCommand {
    /// The D-TA that this command may unlock.
    pub fn unlocked_dta(&self) -> Option<OperatorSocketArgs> {
        match self {
            Self::Submit(args) => Some(args.socket.clone()),
            _ => None,
        }
    }
}

pub fn run_session(command: SessionCommand) -> Result {
    match command {
        SessionCommand::Open(args) => open(&args),
        SessionCommand::Extend(args) => extend(&args),
        SessionCommand::Show(args) => show(&args),
        SessionCommand::Request(args) => request(&args),
        SessionCommand::Submit(args) => submit(&args),
        SessionCommand::Close(args) => close(&args),
    }
}

fn open(args: &SessionOpenArgs) -> Result {
    let socket = &args.socket;
    super::restore_warning::notify_and_confirm(&socket.call(OperatorOp::Status {})?, args.yes)?;

    let reply = socket.try_call(fetch_request::open_op(args.minutes))?;
    let reply: SessionReply = reply.map_err(problem_error)?;
    let request = fetch_request::complete_request(socket, reply)?;

    if is_json() {
        return print_json(&request.session);
    }
    print_session(&request);
    println!("Holders here: `dta unlock`. Holders elsewhere: `dta unlock --remote-holders`.");
    Ok(())
}

fn extend(args: &SessionExtendArgs) -> Result {
    let reply: SessionReply = args.socket.call(OperatorOp::SessionExtend {
        minutes: args.minutes,
    })?;

    if is_json() {
        return print_json(&reply.session);
    }
    println!(
        "The session is open until {}.",
        reply.session.session.expires
    );
    println!("Send `dta session request` again to holders who have not answered yet.");
    Ok(())
}

/// Explains why there is no session for an answer, with a remedy.
fn late_answer_error(socket: &OperatorSocketArgs, holder: &Name) -> Option<Error> {
    let (why, remedy) = match socket.status().ok()?.state {
        AuthorityState::Unlocking => return None,
        AuthorityState::Unlocked => ("the authority is already unlocked", "nothing is left to do"),
        AuthorityState::Sealed => (
            "the unlock session is no longer open",
            "run `dta unlock --remote-holders`, and send its new request to the holders, who must all answer again",
        ),
    };

    Some(
        Error::new(
            ExitKind::Refused,
            format!("the answer from {holder} came too late: {why}"),
        )
        .remedy_is(remedy),
    )
}

fn show(args: &SessionShowArgs) -> Result {
    let socket = &args.socket;
    let request = fetch_request::join(socket)?;
    let report: StatusReport = socket.call(OperatorOp::Status {})?;
    let names = watch::roster(&request);

    if is_json() {
        print_json(&json!({
            "session": request.session,
            "accepted": report.accepted,
            "left": report.session.map_or(0, |session| session.left),
        }))?;
    } else {
        print_session(&request);
    }

    if args.wait.is_explicit() || (args.wait.should_wait() && !is_json()) {
        return watch::watch(socket, &request, None);
    }

    if !is_json() {
        for name in &names {
            let there = report.accepted.iter().any(|share| share.holder == *name);
            println!("  {:<8}  {name}", if there { "accepted" } else { "-" });
        }
        println!("sealed, {} of {}", report.accepted.len(), report.set.m);
    }
    Ok(())
}

fn request(args: &SessionRequestArgs) -> Result {
    let request = fetch_request::join(&args.socket)?;
    let text = request.to_armour();
    let Some(path) = &args.out else {
        if is_json() {
            return print_json(&json!({ "request": text }));
        }
        print!("{text}");
        return Ok(());
    };

    files::create(path, text.as_bytes(), FileVisibility::Public)?;
    let expires = request.session.session.expires;
    if is_json() {
        return print_json(&json!({ "request_file": path, "expires": expires }));
    }
    let text = format!("Wrote {}; answers must arrive by {expires}", path.display());
    print_wrapped("", &text);
    Ok(())
}

fn submit(args: &SessionSubmitArgs) -> Result {
    let [answer] = &args.answers[..] else {
        return submit_several(
            &args.answers,
            |file| submit_file(&args.socket, file)?.map_err(problem_error),
            |reply: &ShareSubmitReply| reply.status.state == AuthorityState::Unlocked,
            |replies: &[ShareSubmitReply]| {
                replies.iter().for_each(print_reply);
                Ok(())
            },
        );
    };

    let reply = submit_file(&args.socket, answer)?
        .map_err(|problem| with_verdict(problem_error(problem)))?;
    if is_json() {
        return print_json(&reply);
    }
    print_reply(&reply);
    Ok(())
}

/// Hands the answer in `file` to the open session. The inner error is the authority's refusal.
fn submit_file(
    socket: &OperatorSocketArgs,
    file: &Path,
) -> Result<Result<ShareSubmitReply, Problem>> {
    let envelope = ShareEnvelope::from_armour(&read_text(file)?)?;
    let request = fetch_request::join(socket)
        .map_err(|error| late_answer_error(socket, &envelope.holder).unwrap_or(error))?;
    fetch_request::submit_share(socket, &request.session, &envelope)
}

fn close(args: &SessionCloseArgs) -> Result {
    let report: StatusReport = args.socket.call(OperatorOp::SessionClose {})?;
    if is_json() {
        return print_json(&report);
    }
    println!("closed: the session's shares were wiped");
    Ok(())
}

fn print_session(request: &SessionRequest) {
    let session = &request.session.session;
    println!("session   {}", session.session);
    println!("authority {}", request.chain.current().authority);
    println!("id        {}", session.authority_id);
    println!("purpose   {}", session.purpose);
    println!("until     {}", session.expires);
}
