//! `dta session`: the operator's side of unlock sessions, including requests to remote holders and their answers.

use std::path::{Path, PathBuf};

use base::files::{self, Privacy};
use base::{Error, Exit, Result};
use cli_support::console::print_wrapped;
use cli_support::output::{is_json, print_json};
use cli_support::socket::{SocketArgs, problem_error};
use operator_protocol::operator::{AuthorityState, Op, SessionReply, ShareReply, StatusReport};
use operator_protocol::session::{Envelope, SessionRequest};
use quorum::Name;
use serde_json::json;
use wire::Problem;

use super::asking::{self, read_text};
use super::command::{refusal, say_reply};
use super::submitting::submit_several;
use super::watch::{self, WaitArgs};

/// `dta session ...`
#[derive(Debug, clap::Subcommand)]
pub enum SessionCommand {
    /// Open a session that collects the holders' shares.
    Open(OpenArgs),
    Extend(ExtendArgs),
    /// Show the open session, and who has answered.
    Show(ShowArgs),
    /// Write the open session as a request for remote holders.
    Request(RequestArgs),
    /// Submit remote holders' answers to the authority.
    Submit(SubmitArgs),
    /// Close the open session and wipe its shares.
    Close(CloseArgs),
}

/// Open a session that collects the holders' shares.
///
/// You do not need this if a holder is at the machine: the first `dta unlock` opens a session. Only one session can be
/// open, and nobody can replace it; `dta session close` ends it.
#[derive(Debug, clap::Args)]
#[command(after_help = "Example: dta session open --minutes 120")]
pub struct OpenArgs {
    /// How long it stays open, 1 to 1440 minutes [default: session_minutes of authority.toml].
    #[arg(long, value_parser = clap::value_parser!(u16).range(1..=1440))]
    minutes: Option<u16>,
    /// Do not ask before a restored machine takes the HSM.
    #[arg(long)]
    yes: bool,
    #[command(flatten)]
    socket: SocketArgs,
}

/// Give the open session more time.
///
/// Accepted shares are kept, and answers in transit still count. A session lasts at most 24 hours in total.
#[derive(Debug, clap::Args)]
#[command(after_help = "Example: dta session extend --minutes 60")]
pub struct ExtendArgs {
    /// How many minutes to add [default: session_minutes of authority.toml].
    #[arg(long, value_parser = clap::value_parser!(u16).range(1..=1440))]
    minutes: Option<u16>,
    #[command(flatten)]
    socket: SocketArgs,
}

/// Show the open session, and who has answered.
///
/// Exits with 0 when a session is open and with 4 when none is.
#[derive(Debug, clap::Args)]
#[command(after_help = "Example: dta session show --wait")]
pub struct ShowArgs {
    #[command(flatten)]
    wait: WaitArgs,
    #[command(flatten)]
    socket: SocketArgs,
}

/// Write the open session as a request for remote holders.
///
/// The request is public and contains no secret, so you can send it over any channel. Holders answer it with `dta
/// answer`.
#[derive(Debug, clap::Args)]
#[command(after_help = "Example: dta session request --out request.txt")]
pub struct RequestArgs {
    /// Write it to this new file instead of standard output.
    #[arg(long, value_name = "FILE")]
    out: Option<PathBuf>,
    #[command(flatten)]
    socket: SocketArgs,
}

/// Submit remote holders' answers to the authority.
///
/// Nobody who carries an answer can read the share in it. Exits with 0 if the share was accepted and with 4 if it was
/// refused.
///
/// Of several answers, it names each that fails, submits the others, and exits with the code of the first failure. It
/// skips those that are left once the D-TA is unlocked.
#[derive(Debug, clap::Args)]
#[command(
    after_help = "Examples:\n  dta session submit answer.txt\n  dta session submit alice.txt bob.txt"
)]
pub struct SubmitArgs {
    /// The answer that a holder's tool wrote (`-`: standard input), or several.
    #[arg(value_name = "FILE", required = true)]
    answers: Vec<PathBuf>,
    #[command(flatten)]
    socket: SocketArgs,
}

/// Close the open session and wipe its shares.
#[derive(Debug, clap::Args)]
#[command(after_help = "Example: dta session close")]
pub struct CloseArgs {
    #[command(flatten)]
    socket: SocketArgs,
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

fn open(args: &OpenArgs) -> Result {
    let socket = &args.socket;
    super::restored::announce(&socket.call(Op::Status {})?, args.yes)?;

    let reply = socket.ask(asking::open(args.minutes))?;
    let reply: SessionReply = reply.map_err(problem_error)?;
    let request = asking::read(socket, reply)?;

    if is_json() {
        return print_json(&request.session);
    }
    describe(&request);
    println!("Holders here: `dta unlock`. Remote holders: `dta session request`.");
    Ok(())
}

fn extend(args: &ExtendArgs) -> Result {
    let reply: SessionReply = args.socket.call(Op::SessionExtend {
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
fn too_late(socket: &SocketArgs, holder: &Name) -> Option<Error> {
    let (why, remedy) = match socket.status().ok()?.state {
        AuthorityState::Unlocking => return None,
        AuthorityState::Unlocked => ("the authority is already unlocked", "nothing is left to do"),
        AuthorityState::Sealed => (
            "the unlock session is no longer open",
            "run `dta session open --minutes 120`, then send the output of `dta session request` to the holders, who \
             must all answer again; next time, use `dta session extend` before the session ends",
        ),
    };

    Some(
        Error::new(
            Exit::Refused,
            format!("the answer from {holder} came too late: {why}"),
        )
        .remedy_is(remedy),
    )
}

fn show(args: &ShowArgs) -> Result {
    let socket = &args.socket;
    let request = asking::join(socket)?;
    let report: StatusReport = socket.call(Op::Status {})?;
    let names = watch::roster(&request);

    if is_json() {
        print_json(&json!({
            "session": request.session,
            "accepted": report.accepted,
            "left": report.session.map_or(0, |session| session.left),
        }))?;
    } else {
        describe(&request);
    }

    if args.wait.explicit() || (args.wait.wanted() && !is_json()) {
        return watch::watch(socket, &request);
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

fn request(args: &RequestArgs) -> Result {
    let request = asking::join(&args.socket)?;
    let text = request.to_armour();
    let Some(path) = &args.out else {
        if is_json() {
            return print_json(&json!({ "request": text }));
        }
        print!("{text}");
        return Ok(());
    };

    files::create(path, text.as_bytes(), Privacy::Public)?;
    let expires = request.session.session.expires;
    if is_json() {
        return print_json(&json!({ "request_file": path, "expires": expires }));
    }
    let text = format!("Wrote {}; answers must arrive by {expires}", path.display());
    print_wrapped("", &text);
    Ok(())
}

fn submit(args: &SubmitArgs) -> Result {
    let [answer] = &args.answers[..] else {
        return submit_several(
            &args.answers,
            |file| give(&args.socket, file)?.map_err(problem_error),
            |reply: &ShareReply| reply.status.state == AuthorityState::Unlocked,
            |replies: &[ShareReply]| {
                replies.iter().for_each(say_reply);
                Ok(())
            },
        );
    };

    let reply = give(&args.socket, answer)?.map_err(refusal)?;
    if is_json() {
        return print_json(&reply);
    }
    say_reply(&reply);
    Ok(())
}

/// Hands the answer in `file` to the open session. The inner error is the authority's refusal.
fn give(socket: &SocketArgs, file: &Path) -> Result<Result<ShareReply, Problem>> {
    let envelope = Envelope::from_armour(&read_text(file)?)?;
    let request = asking::join(socket)
        .map_err(|error| too_late(socket, &envelope.holder).unwrap_or(error))?;
    asking::give(socket, &request.session, &envelope)
}

fn close(args: &CloseArgs) -> Result {
    let report: StatusReport = args.socket.call(Op::SessionClose {})?;
    if is_json() {
        return print_json(&report);
    }
    println!("closed: the session's shares were wiped");
    Ok(())
}

fn describe(request: &SessionRequest) {
    let session = &request.session.session;
    println!("session   {}", session.session);
    println!("authority {}", request.chain.current().authority);
    println!("id        {}", session.authority_id);
    println!("purpose   {}", session.purpose);
    println!("until     {}", session.expires);
}
