//! `dta session`: the operator's side of unlock sessions, and what carries them to holders elsewhere.

use std::path::PathBuf;

use ceremony::files::{self, Privacy};
use ceremony::room::screens;
use ceremony::session::{Envelope, SessionRequest};
use quorum::Name;
use serde_json::json;

use super::asking::{self, read_text};
use super::unlock::{refusal, say_reply};
use super::watch::{self, WaitArgs};
use crate::cli::socket::{SocketArgs, problem_error};
use crate::operator::AuthorityState;
use crate::operator::{Op, SessionReply, StatusReport};
use crate::term::{CliError, Exit};
use crate::term::{CliResult, print_json};

/// `dta session ...`
#[derive(Debug, clap::Subcommand)]
pub(crate) enum SessionCommand {
    /// Open a session that collects the holders' shares.
    Open(OpenArgs),
    Extend(ExtendArgs),
    /// Say which session is open, and who has answered.
    Show(ShowArgs),
    /// Write the open session as text, for holders elsewhere.
    Request(RequestArgs),
    /// Give the authority an answer that came from elsewhere.
    Submit(SubmitArgs),
    /// End the open session; the shares it holds are wiped.
    Close(CloseArgs),
}

/// Open a session that collects the holders' shares.
///
/// Not needed when a holder is at the machine: the first `dta unlock` opens one. There is one session at a time, and
/// nobody can replace it; `dta session close` ends it.
#[derive(Debug, clap::Args)]
#[command(after_help = "Example: dta session open --minutes 120")]
pub(crate) struct OpenArgs {
    /// How long it stays open, 1 to 1440 minutes [default: session_minutes of authority.toml].
    #[arg(long, value_parser = clap::value_parser!(u16).range(1..=1440))]
    minutes: Option<u16>,
    #[command(flatten)]
    common: CommonArgs,
}

/// Give the open session more time.
///
/// Shares that are there stay, and answers that are on their way still count. No session lives longer than 24 hours in all.
#[derive(Debug, clap::Args)]
#[command(after_help = "Example: dta session extend --minutes 60")]
pub(crate) struct ExtendArgs {
    /// How many minutes more [default: session_minutes of authority.toml].
    #[arg(long, value_parser = clap::value_parser!(u16).range(1..=1440))]
    minutes: Option<u16>,
    #[command(flatten)]
    common: CommonArgs,
}

/// Say which session is open, and who has answered.
///
/// Exits with 0 when a session is open and with 4 when none is.
#[derive(Debug, clap::Args)]
#[command(after_help = "Example: dta session show --wait")]
pub(crate) struct ShowArgs {
    #[command(flatten)]
    wait: WaitArgs,
    #[command(flatten)]
    common: CommonArgs,
}

/// Write the open session as text, for holders elsewhere.
///
/// The text is public and names no secret; send it over any channel. Holders answer it with `dta answer`.
#[derive(Debug, clap::Args)]
#[command(after_help = "Example: dta session request --out request.txt")]
pub(crate) struct RequestArgs {
    /// Write it into this new file instead of to standard output.
    #[arg(long, value_name = "FILE")]
    out: Option<PathBuf>,
    #[command(flatten)]
    socket: SocketArgs,
    /// Print one JSON object.
    #[arg(long)]
    json: bool,
}

/// Give the authority an answer that came from elsewhere.
///
/// Whoever carries an answer cannot read the share in it. Exits with 0 when the share was accepted and with 4 when it
/// was refused.
#[derive(Debug, clap::Args)]
#[command(after_help = "Example: dta session submit answer.txt")]
pub(crate) struct SubmitArgs {
    /// The answer that `dta answer` wrote; `-`: standard input.
    #[arg(value_name = "FILE")]
    answer: PathBuf,
    #[command(flatten)]
    common: CommonArgs,
}

/// End the open session; the shares it holds are wiped.
#[derive(Debug, clap::Args)]
#[command(after_help = "Example: dta session close")]
pub(crate) struct CloseArgs {
    #[command(flatten)]
    common: CommonArgs,
}

#[derive(Debug, clap::Args)]
struct CommonArgs {
    #[command(flatten)]
    socket: SocketArgs,
    /// Print one JSON object.
    #[arg(long)]
    json: bool,
}

pub(crate) fn run_session(command: SessionCommand) -> CliResult {
    match command {
        SessionCommand::Open(args) => open(&args),
        SessionCommand::Extend(args) => extend(&args),
        SessionCommand::Show(args) => show(&args),
        SessionCommand::Request(args) => request(&args),
        SessionCommand::Submit(args) => submit(&args),
        SessionCommand::Close(args) => close(&args),
    }
}

fn open(args: &OpenArgs) -> CliResult {
    let socket = &args.common.socket;
    let reply = socket.ask(asking::open(args.minutes))?;
    let reply: SessionReply = reply.map_err(problem_error)?;
    let request = asking::read(socket, reply)?;
    if args.common.json {
        return print_json(&request.session);
    }
    describe(&request);
    println!("Holders here: `dta unlock`. Holders elsewhere: `dta session request`.");
    Ok(())
}

fn extend(args: &ExtendArgs) -> CliResult {
    let reply: SessionReply = args.common.socket.call(Op::SessionExtend {
        minutes: args.minutes,
    })?;
    if args.common.json {
        return print_json(&reply.session);
    }
    println!(
        "The session is open until {}.",
        reply.session.session.expires
    );
    println!("Send `dta session request` again to holders who have not answered yet.");
    Ok(())
}

/// Why an answer finds no session, and what helps.
fn too_late(socket: &SocketArgs, holder: &Name) -> Option<CliError> {
    let (why, remedy) = match socket.status().ok()?.state {
        AuthorityState::Unlocking => return None,
        AuthorityState::Unlocked => ("the authority is unlocked already", "nothing is left to do"),
        AuthorityState::Sealed => (
            "no unlock session is open any more",
            "`dta session open --minutes 120`, then send `dta session request` to the holders: all must answer again. \
             `dta session extend` gives more time before a session ends",
        ),
    };
    Some(
        CliError::new(
            Exit::Refused,
            format!("the answer of {holder} comes too late: {why}"),
        )
        .with_remedy(Some(remedy)),
    )
}

fn show(args: &ShowArgs) -> CliResult {
    let socket = &args.common.socket;
    let request = asking::join(socket)?;
    let report: StatusReport = socket.call(Op::Status {})?;
    let names = watch::roster(&request);
    if args.common.json {
        print_json(&json!({
            "session": request.session,
            "accepted": report.accepted,
            "left": report.session.map_or(0, |session| session.left),
        }))?;
    } else {
        describe(&request);
    }
    if args.wait.explicit() || (args.wait.wanted() && !args.common.json) {
        return watch::watch(socket, &request);
    }
    if !args.common.json {
        for name in &names {
            let there = report.accepted.iter().any(|share| share.holder == *name);
            println!("  {:<8}  {name}", if there { "accepted" } else { "-" });
        }
        println!("sealed, {} of {}", report.accepted.len(), report.set.m);
    }
    Ok(())
}

fn request(args: &RequestArgs) -> CliResult {
    let request = asking::join(&args.socket)?;
    let text = request.to_armour();
    let Some(path) = &args.out else {
        if args.json {
            return print_json(&json!({ "request": text }));
        }
        print!("{text}");
        return Ok(());
    };
    files::create(path, text.as_bytes(), Privacy::Public)?;
    let expires = request.session.session.expires;
    if args.json {
        return print_json(&json!({ "request_file": path, "expires": expires }));
    }
    let text = format!(
        "{} is written; answers must be here by {expires}",
        path.display()
    );
    screens::print_wrapped("", &text);
    Ok(())
}

fn submit(args: &SubmitArgs) -> CliResult {
    let envelope = Envelope::from_armour(&read_text(&args.answer)?)?;
    let CommonArgs { socket, json } = &args.common;
    let request = asking::join(socket)
        .map_err(|error| too_late(socket, &envelope.holder).unwrap_or(error))?;
    let reply = asking::give(socket, &request.session, &envelope)?;
    let reply = reply.map_err(|problem| refusal(*json, problem))?;
    if *json {
        return print_json(&reply);
    }
    say_reply(&reply);
    Ok(())
}

fn close(args: &CloseArgs) -> CliResult {
    let report: StatusReport = args.common.socket.call(Op::SessionClose {})?;
    if args.common.json {
        return print_json(&report);
    }
    println!("closed: the shares that the session held are wiped");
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
