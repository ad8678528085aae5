//! `dta ceremony drill`: proves that a set still opens a backup. Nothing goes live and nothing changes.
//!
//! The unlock set drills in a session of the running authority, locally or by armoured text over any channel. The
//! recovery quorum drills offline, and the authority records its signed report.

use std::path::{Path, PathBuf};

use base::error::{failed, refused, usage};
use base::files::{self, FileVisibility};
use base::plural::pluralise;
use base::{Error, Result};
use cli_support::operator_client::{OperatorSocketArgs, problem_error, share_refused};
use cli_support::output::{is_json, print_json};
use cli_support::terminal_io::{self, print_wrapped};
use operator_protocol::operator::{
    DrillLoadReply, DrillOutcome, DrillProgress, DrillReply, MAX_CHUNK_LEN, OperatorOp,
    SessionReply, StatusReport,
};
use operator_protocol::session::{SessionPurpose, SessionRequest, ShareEnvelope, SignedSession};
use serde_json::json;
use wire::Problem;

use crate::cli::backup::read_backup;
use crate::cli::share_args::{HolderFiles, HolderQueue, PresentHolder};
use crate::drill;
use crate::keys::HolderSecrets;
use crate::keys::sharefile::DecryptedShare;
use crate::terminal::EchoTarget;
use crate::terminal::keyboard::SharedKeyboard;
use crate::unlock::command::refusal;
use crate::unlock::holder_answer::HolderWithShare;
use crate::unlock::submit_answers::submit_several;
use crate::unlock::{HolderCheckpointStore, fetch_request};

/// The flags that only a run in which holders give their shares can use.
const FOR_GIVING_SHARES: [&str; 9] = [
    "backup",
    "minutes",
    "shares",
    "pages",
    "pin_files",
    "holder_keys",
    "passphrase_files",
    "own_copy",
    "out",
];

/// Prove that the holders can still decrypt a backup, without going live.
///
/// To test the unlock shares, M holders submit their shares to a session of the running authority, sealed or unlocked.
/// The authority decrypts the backup in memory with the HSM, compares every commitment, and wipes the secrets. With
/// --backup this command opens a drill; otherwise it joins the open drill. If the holders are elsewhere, run it with
/// --remote-holders until it no longer waits for them (exit code 6).
///
/// To test the recovery quorum, pass --domain with all M holders present. Use an offline machine that the
/// holders have booted from their own live medium, because that machine sees every master secret. Without --share, the
/// tool prompts the holders in turn. Then use --record to report the drill to the authority.
#[derive(Debug, clap::Args)]
#[command(
    group = clap::ArgGroup::new("given").multiple(true),
    group = clap::ArgGroup::new("opens").multiple(true),
    after_help = "Examples:\n  \
    dta ceremony drill --backup east.backup --share 5eed...-1-2-1.share \
    --holder-key bob.holder\n  \
    dta ceremony drill --share 5eed...-1-1-1.share --holder-key alice.holder\n  \
    dta ceremony drill --remote-holders\n  \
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
    /// The backup to decrypt.
    #[arg(long, value_name = "FILE", group = "opens")]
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
    /// Confirm that a share beside a ceremony's transcript is the holder's own copy, which is the one that a drill must
    /// test.
    #[arg(long, requires = "given")]
    own_copy: bool,
    /// The holders answer by email or in their page. Open a drill for a day, by default of the last backup, write its
    /// request, and submit the answers in this directory.
    #[arg(long, group = "opens", conflicts_with_all = ["given", "passphrase_files", "domain", "request", "submit", "close", "out"])]
    remote_holders: bool,
    /// Test the shares of the recovery quorum, offline on this machine.
    #[arg(long, requires = "backup", conflicts_with_all = ["mode", "minutes", "instance", "root", "socket"])]
    domain: bool,
    /// Record the report from a --domain drill in the authority's audit log. With --remote-holders, a report that is
    /// recorded already is no error.
    #[arg(long, value_name = "FILE", group = "mode", conflicts_with_all = FOR_GIVING_SHARES)]
    record: Option<PathBuf>,
    /// Write the open drill's request to this new file, for remote holders.
    #[arg(long, value_name = "FILE", group = "mode", conflicts_with_all = FOR_GIVING_SHARES)]
    request: Option<PathBuf>,
    /// Submit one or more answer files from remote holders to the authority (`-`: standard input).
    #[arg(long, value_name = "FILE", group = "mode", num_args = 1.., conflicts_with_all = FOR_GIVING_SHARES)]
    submit: Vec<PathBuf>,
    /// Close the open drill and wipe its shares.
    #[arg(long, group = "mode", conflicts_with_all = FOR_GIVING_SHARES)]
    close: bool,
    /// Write the report (--domain) to this new file.
    #[arg(long, value_name = "FILE", requires = "domain", conflicts_with_all = ["minutes", "instance", "root", "socket"])]
    pub(crate) out: Option<PathBuf>,
    /// How long the drill stays open, 1 to 1440 minutes
    /// [default: session_minutes of authority.toml].
    #[arg(long, value_parser = clap::value_parser!(u16).range(1..=1440), requires = "opens")]
    pub(super) minutes: Option<u16>,
    #[command(flatten)]
    pub(crate) socket: OperatorSocketArgs,
}

pub(crate) fn run(args: DrillArgs) -> Result {
    args.holder_files().ensure_own_copies(args.own_copy)?;

    if args.domain {
        return super::domain::run(&args);
    }
    if args.remote_holders {
        if let Some(path) = &args.record {
            super::domain::record_once(&args.socket, path)?;
        }
        return super::by_email::run(&args);
    }
    if let Some(path) = &args.record {
        return super::domain::record(&args, path);
    }
    if let Some(path) = &args.request {
        return write_request(&args, path);
    }
    if !args.submit.is_empty() {
        return submit(&args);
    }
    if args.close {
        let report: StatusReport = args.socket.call(OperatorOp::DrillClose {})?;
        return print_status(&report, "closed: the drill's shares were wiped");
    }

    run_locally(&args)
}

/// Opens a drill or joins the open one, and submits the local shares.
fn run_locally(args: &DrillArgs) -> Result {
    if args.backup.is_none() && args.has_no_share() {
        let message = "pass --backup to start a drill, or --share and --holder-key to join one";
        return Err(usage(message));
    }

    // Check the local inputs before contacting the authority, so that a mistake costs nothing.
    let queue = HolderQueue::new(&args.holder_files())?;
    let reply: DrillReply = match &args.backup {
        Some(path) => open(args, path, args.minutes)?,
        None => join(&args.socket)?,
    };

    let mut last = None;
    let backup = reply.backup.clone();
    let submitted = submit_shares(args, reply, queue, &mut last);
    if submitted.is_err() && args.backup.is_some() {
        close_if_empty(args, last.as_ref());
    }
    let session = submitted?;

    match last {
        Some(progress) if is_json() => {
            let mut report = json!(progress);
            report["backup"] = json!(backup);
            print_json(&report)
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
fn submit_shares(
    args: &DrillArgs,
    reply: DrillReply,
    mut queue: HolderQueue<'_>,
    last: &mut Option<DrillProgress>,
) -> Result<SignedSession> {
    let backup = reply.backup.clone();
    let request = fetch_request(args, reply)?;
    if args.backup.is_some() && !is_json() {
        println!("drill     {}", request.session.session.session);
        println!("backup    {backup}");
        println!("until     {}", request.session.session.expires);
    }

    let mut keyboard = SharedKeyboard::default();
    while let Some(PresentHolder {
        key_file,
        key,
        share,
    }) = queue.next_holder(&mut keyboard)?
    {
        let Some((_, share)) = share else { continue };
        let envelope = answer(args, &request, &key_file, &key, &share)?;
        let progress = submit_share(args, &request, &envelope)?.map_err(refusal)?;
        if !is_json() {
            print_progress(&progress);
        }
        *last = Some(progress);
    }
    Ok(request.session)
}

/// Closes a drill that this command opened if it has no shares yet, so that it does not block the next attempt.
fn close_if_empty(args: &DrillArgs, last: Option<&DrillProgress>) {
    let text = match last {
        Some(progress) if progress.outcome.is_some() => return,
        Some(progress) => format!(
            "the drill stays open with {} of {} shares: continue without --backup, or end it with `dta ceremony drill --close`",
            progress.have, progress.m
        ),
        None => match args.socket.call::<StatusReport>(OperatorOp::DrillClose {}) {
            Ok(_) => "the drill that this command opened is now closed".to_owned(),
            // The drill has ended, or the authority has stopped.
            Err(_) => return,
        },
    };
    terminal_io::print_diagnostic("note: ", &text);
}

pub(super) fn open(args: &DrillArgs, backup: &Path, minutes: Option<u16>) -> Result<DrillReply> {
    upload_text(&args.socket, read_backup(backup)?.to_bytes())?;
    args.socket.call(OperatorOp::DrillOpen { minutes })
}

pub(super) fn join(socket: &OperatorSocketArgs) -> Result<DrillReply> {
    socket
        .call(OperatorOp::DrillGet {})
        .map_err(|error: Error| {
            error.remedy_is("open a drill with `dta ceremony drill --backup FILE`")
        })
}

pub(super) fn fetch_request(args: &DrillArgs, reply: DrillReply) -> Result<SessionRequest> {
    let session = reply.session;
    fetch_request::complete_request(&args.socket, SessionReply { session })
}

/// Sends the text of a backup or report in chunks.
pub(crate) fn upload_text(socket: &OperatorSocketArgs, text: &[u8]) -> Result {
    let text = std::str::from_utf8(text).map_err(refused)?;
    let mut offset = 0;
    while offset < text.len() {
        let end = text.floor_char_boundary(offset + MAX_CHUNK_LEN);
        let piece = text[offset..end].to_owned();
        let loaded: DrillLoadReply = socket.call(OperatorOp::DrillLoad {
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
    share: &DecryptedShare,
) -> Result<ShareEnvelope> {
    let holder = HolderWithShare {
        checkpoint_file: HolderCheckpointStore::for_key(path, None),
        key,
        share,
        turn: args.holder_files().turn(EchoTarget::Stderr),
    };
    let (envelope, _) =
        holder.encrypt_share_for(request, SessionPurpose::Drill, |verdict, why| {
            share_refused(verdict, why)
        })?;
    Ok(envelope)
}

/// Hands a share to the open drill. The inner error is the authority's refusal.
pub(super) fn submit_share(
    args: &DrillArgs,
    request: &SessionRequest,
    envelope: &ShareEnvelope,
) -> Result<Result<DrillProgress, Problem>> {
    args.socket.try_call(OperatorOp::DrillShare {
        session: Box::new(request.session.clone()),
        envelope: envelope.clone(),
    })
}

pub(super) fn print_progress(progress: &DrillProgress) {
    let share = &progress.share;
    let line = drill::verdict_line(
        (&share.index, &share.holder, &progress.verdict),
        (progress.have, progress.m),
    );
    print_wrapped("", &line);

    if let Some(DrillOutcome {
        keys,
        customers,
        compared,
    }) = &progress.outcome
    {
        println!("{}", drill::OPENED_WITH_HSM);
        println!(
            "decrypted {} of {}, each matching its commitment",
            pluralise(*keys, "master key"),
            pluralise(*customers, "customer")
        );
        println!("compared  {compared} of them with the running D-TA");
        println!("{}", drill::NOTHING_CHANGED);
    }
}

fn write_request(args: &DrillArgs, path: &Path) -> Result {
    let reply = join(&args.socket)?;
    let request = fetch_request(args, reply)?;
    files::create(path, request.to_armour().as_bytes(), FileVisibility::Public)?;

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

fn submit(args: &DrillArgs) -> Result {
    let [answer] = args.submit.as_slice() else {
        return submit_several(
            &args.submit,
            |file| submit_file(args, file)?.map_err(problem_error),
            |progress: &DrillProgress| progress.outcome.is_some(),
            |replies: &[DrillProgress]| {
                replies.iter().for_each(print_progress);
                Ok(())
            },
        );
    };

    let progress = submit_file(args, answer)?.map_err(refusal)?;
    if is_json() {
        return print_json(&progress);
    }
    print_progress(&progress);
    Ok(())
}

/// Like [`submit_share`], for a remote holder's answer in `file`.
fn submit_file(args: &DrillArgs, file: &Path) -> Result<Result<DrillProgress, Problem>> {
    let envelope = ShareEnvelope::from_armour(&fetch_request::read_text(file)?)?;
    let request = fetch_request(args, join(&args.socket)?)?;
    submit_share(args, &request, &envelope)
}

pub(crate) fn print_status(status: &StatusReport, line: &str) -> Result {
    if is_json() {
        return print_json(status);
    }
    println!("{line}");
    Ok(())
}

impl DrillArgs {
    /// The files of the holders who are present.
    pub(crate) fn holder_files(&self) -> HolderFiles<'_> {
        HolderFiles {
            shares: &self.shares,
            pages: &self.pages,
            pin_files: &self.pin_files,
            holder_keys: &self.holder_keys,
            passphrase_files: &self.passphrase_files,
        }
    }

    pub(crate) fn has_no_share(&self) -> bool {
        self.shares.is_empty() && self.pages.is_empty()
    }
}
