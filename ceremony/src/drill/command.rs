//! `dta ceremony drill`: proves that a set still opens a backup. Nothing goes live and nothing changes.
//!
//! The unlock set drills in a session of the running authority, locally or by armoured text over any channel. The
//! domain set drills offline, and the authority records its signed report.

use std::path::{Path, PathBuf};

use base::error::{failed, refused, usage};
use base::files::{self, Privacy};
use base::words::counted;
use base::{Error, Result};
use cli_support::console::{self, print_wrapped};
use cli_support::output::{is_json, print_json};
use cli_support::socket::{SocketArgs, problem_error, share_refused};
use operator_protocol::operator::{
    DrillLoaded, DrillOutcome, DrillProgress, DrillReply, Op, PIECE, SessionReply, StatusReport,
};
use operator_protocol::session::{Envelope, SessionPurpose, SessionRequest, SignedSession};
use serde_json::json;
use wire::Problem;

use crate::cli::backup::read_backup;
use crate::cli::share_args::{Arrival, Arrivals, Gathered, Given};
use crate::drill;
use crate::keys::HolderSecrets;
use crate::keys::sharefile::OpenedShare;
use crate::terminal::Echo;
use crate::terminal::keyboard::Keyboard;
use crate::unlock::answering::ShareHolder;
use crate::unlock::command::refusal;
use crate::unlock::submitting::submit_several;
use crate::unlock::{SeenFile, asking};

/// Prove that a set still opens a backup, without going live.
///
/// For the unlock set, M holders submit their shares to a session of the running authority, sealed or unlocked. The
/// authority opens the backup in memory with the HSM, compares every commitment, and wipes the secrets. With --backup
/// this command opens a drill; without it, it joins the open one.
///
/// For the domain set, pass --domain with all M holders present, on an offline machine that they have started from their
/// own live medium: it sees every master secret. Without --share, the tool prompts them in turn.
/// Then use --record to report the drill to the authority.
#[derive(Debug, clap::Args)]
#[command(
    group = clap::ArgGroup::new("given").multiple(true),
    after_help = "Examples:\n  \
    dta ceremony drill --backup east.backup --share 5eed...-1-2-1.share \
    --holder-key bob.holder\n  \
    dta ceremony drill --share 5eed...-1-1-1.share --holder-key alice.holder\n  \
    dta ceremony drill --request request.txt\n  \
    dta answer request.txt --out answer.txt \
    --share 5eed...-1-1-1.share --holder-key alice.holder\n  \
    dta ceremony drill --submit answer.txt\n  \
    dta ceremony drill --domain --backup east.backup --out report.json \
    --share 77aa...-1-1-1.share --holder-key erin.holder \
    --share 77aa...-1-2-1.share --holder-key frank.holder\n  \
    dta ceremony drill --record report.json"
)]
pub struct DrillArgs {
    /// The backup to open.
    #[arg(long, value_name = "FILE")]
    pub(crate) backup: Option<PathBuf>,
    /// A holder's share; repeat for each holder who is present.
    #[arg(
        long = "share",
        value_name = "FILE",
        group = "given",
        requires = "holder_keys"
    )]
    pub(crate) shares: Vec<PathBuf>,
    /// A paper share: a file with its words or its scanned QR code, or `-` to type the words.
    #[arg(
        long = "paper",
        value_name = "FILE",
        group = "given",
        requires = "holder_keys"
    )]
    pub(crate) pages: Vec<PathBuf>,
    /// The PIN file for each --share, then for each --paper, in the same order. By default the tool prompts if a share
    /// has a PIN.
    #[arg(long = "pin-file", value_name = "FILE", requires = "given")]
    pin_files: Vec<PathBuf>,
    /// A holder's key file; repeat for each.
    #[arg(long = "holder-key", value_name = "FILE", requires = "given")]
    holder_keys: Vec<PathBuf>,
    /// The passphrase file for each --holder-key, in the same order. By default the tool prompts for each passphrase.
    #[arg(long = "passphrase-file", value_name = "FILE")]
    pub(crate) passphrase_files: Vec<PathBuf>,
    /// Drill the domain set, offline on this machine.
    #[arg(long, requires = "backup")]
    domain: bool,
    /// Record the report of a domain set's drill in the authority's log.
    #[arg(long, value_name = "FILE", group = "mode")]
    record: Option<PathBuf>,
    /// Write the open drill's request to this new file, for remote holders.
    #[arg(long, value_name = "FILE", group = "mode")]
    request: Option<PathBuf>,
    /// Answer the request in this file; no authority is needed.
    #[arg(long, value_name = "FILE", group = "mode", hide = true, requires_all = ["given", "out"])]
    remote: Option<PathBuf>,
    /// Submit a remote holder's answer to the authority (`-`: standard input), or several.
    #[arg(long, value_name = "FILE", group = "mode", num_args = 1..)]
    submit: Vec<PathBuf>,
    /// Close the open drill and wipe its shares.
    #[arg(long, group = "mode")]
    close: bool,
    /// Write the report (--domain) to this new file.
    #[arg(long, value_name = "FILE")]
    pub(crate) out: Option<PathBuf>,
    /// How long the drill stays open, 1 to 1440 minutes
    /// [default: session_minutes of authority.toml].
    #[arg(long, value_parser = clap::value_parser!(u16).range(1..=1440), requires = "backup")]
    minutes: Option<u16>,
    #[command(flatten)]
    pub(crate) socket: SocketArgs,
}

pub(crate) fn run(args: DrillArgs) -> Result {
    args.given().expect_own_copies()?;

    if args.domain {
        return super::domain::run(&args);
    }
    if let Some(path) = &args.record {
        return super::domain::record(&args, path);
    }
    if let Some(path) = &args.request {
        return write_request(&args, path);
    }
    if let Some(path) = &args.remote {
        return answer_elsewhere(&args, path);
    }
    if !args.submit.is_empty() {
        return submit(&args);
    }
    if args.close {
        let report: StatusReport = args.socket.call(Op::DrillClose {})?;
        return say(&report, "closed: the drill's shares were wiped");
    }

    at_the_machine(&args)
}

/// Opens a drill or joins the open one, and submits the local shares.
fn at_the_machine(args: &DrillArgs) -> Result {
    if args.backup.is_none() && args.brings_no_share() {
        let message = "--backup opens a drill, --share and --holder-key join one";
        return Err(usage(message));
    }

    // Check the local inputs before contacting the authority, so that a mistake costs nothing.
    let arrivals = Arrivals::of(&args.given())?;
    let reply: DrillReply = match &args.backup {
        Some(path) => {
            let backup = read_backup(path)?;
            give_text(&args.socket, backup.to_bytes())?;
            args.socket.call(Op::DrillOpen {
                minutes: args.minutes,
            })?
        }
        None => join(&args.socket)?,
    };

    let mut last = None;
    let backup = reply.backup.clone();
    let given = give_all(args, reply, arrivals, &mut last);
    if given.is_err() && args.backup.is_some() {
        leave(args, last.as_ref());
    }
    let session = given?;

    match last {
        Some(progress) if is_json() => {
            let mut said = json!(progress);
            said["backup"] = json!(backup);
            print_json(&said)
        }
        None if is_json() => print_json(&session),
        None => {
            println!("Holders here: `dta ceremony drill --share ... --holder-key ...`.");
            println!("Remote holders: `dta ceremony drill --request FILE`.");
            Ok(())
        }
        Some(_) => Ok(()),
    }
}

/// Submits the shares to the open drill in turn. `last` is the progress after the last accepted share.
fn give_all(
    args: &DrillArgs,
    reply: DrillReply,
    mut arrivals: Arrivals<'_>,
    last: &mut Option<DrillProgress>,
) -> Result<SignedSession> {
    let backup = reply.backup.clone();
    let request = read(args, reply)?;
    if args.backup.is_some() && !is_json() {
        println!("drill     {}", request.session.session.session);
        println!("backup    {backup}");
        println!("until     {}", request.session.session.expires);
    }

    let mut keyboard = Keyboard::default();
    while let Some(Arrival {
        key_file,
        key,
        share,
    }) = arrivals.next(&mut keyboard)?
    {
        let Some((_, share)) = share else { continue };
        let envelope = answer(args, &request, &key_file, &key, &share)?;
        let progress = give(args, &request, &envelope)?.map_err(refusal)?;
        if !is_json() {
            report(&progress);
        }
        *last = Some(progress);
    }
    Ok(request.session)
}

/// Closes a drill that this command opened if it has no shares yet, so that it does not block the next attempt.
fn leave(args: &DrillArgs, last: Option<&DrillProgress>) {
    let text = match last {
        Some(progress) if progress.outcome.is_some() => return,
        Some(progress) => format!(
            "the drill stays open with {} of {} shares: continue without --backup, or end it with `dta ceremony drill --close`",
            progress.have, progress.m
        ),
        None => match args.socket.call::<StatusReport>(Op::DrillClose {}) {
            Ok(_) => "the drill that this command opened is now closed".to_owned(),
            // The drill has ended, or the authority has stopped.
            Err(_) => return,
        },
    };
    console::print_complaint("note: ", &text);
}

fn join(socket: &SocketArgs) -> Result<DrillReply> {
    socket.call(Op::DrillGet {}).map_err(|error: Error| {
        error.remedy_is("open a drill with `dta ceremony drill --backup FILE`")
    })
}

fn read(args: &DrillArgs, reply: DrillReply) -> Result<SessionRequest> {
    let session = reply.session;
    asking::read(&args.socket, SessionReply { session })
}

/// Sends the text of a backup or report in chunks.
pub(crate) fn give_text(socket: &SocketArgs, text: &[u8]) -> Result {
    let text = std::str::from_utf8(text).map_err(refused)?;
    let mut offset = 0;
    while offset < text.len() {
        let end = text.floor_char_boundary(offset + PIECE);
        let piece = text[offset..end].to_owned();
        let loaded: DrillLoaded = socket.call(Op::DrillLoad {
            offset: offset as u64,
            text: piece,
        })?;

        if loaded.bytes != end as u64 {
            let message = "the authority received a different number of bytes than was sent";
            return Err(failed(message));
        }
        offset = end;
    }
    Ok(())
}

/// Checks the request against everything the holder knows, shows it, and encrypts the share to it.
fn answer(
    args: &DrillArgs,
    request: &SessionRequest,
    path: &Path,
    key: &HolderSecrets,
    share: &OpenedShare,
) -> Result<Envelope> {
    let holder = ShareHolder {
        seen: SeenFile::of(path, None),
        key,
        share,
        turn: args.given().turn(Echo::Stderr),
    };
    let (envelope, _) = holder.seal_for(request, SessionPurpose::Drill, |verdict, why| {
        share_refused(verdict, why)
    })?;
    Ok(envelope)
}

/// Hands a share to the open drill. The inner error is the authority's refusal.
fn give(
    args: &DrillArgs,
    request: &SessionRequest,
    envelope: &Envelope,
) -> Result<Result<DrillProgress, Problem>> {
    args.socket.ask(Op::DrillShare {
        session: Box::new(request.session.clone()),
        envelope: envelope.clone(),
    })
}

fn report(progress: &DrillProgress) {
    let share = &progress.share;
    let judged = drill::judged(
        (&share.index, &share.holder, &progress.verdict),
        (progress.have, progress.m),
    );
    print_wrapped("", &judged);

    if let Some(DrillOutcome {
        keys,
        customers,
        compared,
    }) = &progress.outcome
    {
        println!("{}", drill::OPENED_WITH_THE_HSM);
        println!(
            "opened    {} of {}, each matching its commitment",
            counted(*keys, "master key"),
            counted(*customers, "customer")
        );
        println!("compared  {compared} of them with the running D-TA");
        println!("{}", drill::NOTHING_CHANGED);
    }
}

fn write_request(args: &DrillArgs, path: &Path) -> Result {
    let reply = join(&args.socket)?;
    let request = read(args, reply)?;
    files::create(path, request.to_armour().as_bytes(), Privacy::Public)?;

    let until = request.session.session.expires;
    if is_json() {
        return print_json(&json!({ "request_file": path, "until": until }));
    }
    print_wrapped(
        "",
        &format!("Wrote {}; answers must arrive by {until}", path.display()),
    );
    Ok(())
}

fn answer_elsewhere(args: &DrillArgs, path: &Path) -> Result {
    let out = args
        .out
        .as_deref()
        .ok_or_else(|| usage("--out must name a new file for the answer"))?;
    files::refuse_existing(out)?;

    let request = asking::read_request(path)?;
    let present = Gathered::gather(&args.given())?;
    let [(at, share)] = present.shares.as_slice() else {
        let message = "an answer carries one holder's share; answer separately for each holder";
        return Err(usage(message));
    };

    let (path, key) = &present.keys[*at];
    let envelope = answer(args, &request, path, key, share)?;
    files::create(out, envelope.to_armour().as_bytes(), Privacy::Public)?;

    if is_json() {
        return print_json(&json!({ "answer_file": out }));
    }
    print_wrapped(
        "",
        &format!(
            "Wrote {}; only this drill can read the share in it",
            out.display()
        ),
    );
    Ok(())
}

fn submit(args: &DrillArgs) -> Result {
    let [answer] = args.submit.as_slice() else {
        return submit_several(
            &args.submit,
            |file| give_file(args, file)?.map_err(problem_error),
            |progress: &DrillProgress| progress.outcome.is_some(),
            |replies: &[DrillProgress]| {
                replies.iter().for_each(report);
                Ok(())
            },
        );
    };

    let progress = give_file(args, answer)?.map_err(refusal)?;
    if is_json() {
        return print_json(&progress);
    }
    report(&progress);
    Ok(())
}

/// Like [`give`], for a remote holder's answer in `file`.
fn give_file(args: &DrillArgs, file: &Path) -> Result<Result<DrillProgress, Problem>> {
    let envelope = Envelope::from_armour(&asking::read_text(file)?)?;
    let request = read(args, join(&args.socket)?)?;
    give(args, &request, &envelope)
}

pub(crate) fn say(status: &StatusReport, line: &str) -> Result {
    if is_json() {
        return print_json(status);
    }
    println!("{line}");
    Ok(())
}

impl DrillArgs {
    /// The files of the holders who are present.
    pub(crate) fn given(&self) -> Given<'_> {
        Given {
            shares: &self.shares,
            pages: &self.pages,
            pin_files: &self.pin_files,
            holder_keys: &self.holder_keys,
            passphrase_files: &self.passphrase_files,
        }
    }

    pub(crate) fn brings_no_share(&self) -> bool {
        self.shares.is_empty() && self.pages.is_empty()
    }
}
