//! A drill of the unlock set, which is a session of the running authority. Its holders answer here or elsewhere.

use std::path::{Path, PathBuf};

use base::error::{conflict, usage};
use base::plural::pluralise;
use base::{Error, ExitKind, Result};
use cli_support::InstanceKind;
use cli_support::operator_client::{OperatorSocketArgs, problem_error};
use cli_support::output::{self, AwaitedParty, is_json, print_json};
use cli_support::terminal_io::{self, print_wrapped};
use holder::RequestToHolder;
use operator_protocol::holder::HolderName;
use operator_protocol::operator::{
    AcceptedShare, DrillOutcome, DrillProgress, DrillReply, OperatorOp, SessionReply, StatusReport,
};
use operator_protocol::session::{SessionRequest, ShareEnvelope};
use serde_json::json;
use server_support::backup_stamps::BackupStampFile;
use wire::{Problem, ProblemType};

use super::command::{DrillArgs, upload_text};
use crate::answers::directory::{self, AWAIT_ANSWERS};
use crate::answers::keyboard::{FurtherHolders, HoldersAtKeyboard};
use crate::answers::{AwaitedHolder, OpenRequest};
use crate::change::driver::MAX_OPEN_MINUTES;
use crate::cli::backup::read_backup;
use crate::drill;
use crate::unlock::command::with_verdict;
use crate::unlock::fetch_request::complete_request;

/// The drill that is open at the authority.
pub(super) struct OpenDrill<'a> {
    socket: &'a OperatorSocketArgs,
    pub(super) request: SessionRequest,
    /// The SHA-256 of the backup.
    backup: String,
    accepted: Vec<AcceptedShare>,
    /// The reply to the last share that this command has submitted.
    last: Option<DrillProgress>,
}

impl<'a> OpenDrill<'a> {
    fn new(socket: &'a OperatorSocketArgs, reply: DrillReply) -> Result<Self> {
        let session = reply.session;
        Ok(Self {
            socket,
            request: complete_request(socket, SessionReply { session })?,
            backup: reply.backup,
            accepted: reply.accepted,
            last: None,
        })
    }

    fn open(socket: &'a OperatorSocketArgs, backup: &Path, minutes: Option<u16>) -> Result<Self> {
        upload_text(socket, read_backup(backup)?.to_bytes())?;
        Self::new(socket, socket.call(OperatorOp::DrillOpen { minutes })?)
    }

    pub(super) fn join(socket: &'a OperatorSocketArgs) -> Result<Self> {
        let reply = socket
            .call(OperatorOp::DrillGet {})
            .map_err(|error: Error| {
                error.remedy_is("open a drill with `dta ceremony drill --backup FILE`")
            })?;
        Self::new(socket, reply)
    }

    pub(super) fn submit_share(&self, envelope: ShareEnvelope) -> Result<DrillProgress> {
        self.socket.call(OperatorOp::DrillShare {
            session: Box::new(self.request.session.clone()),
            envelope,
        })
    }

    /// Closes a drill that this command opened if it has no shares yet, so that it does not block the next attempt.
    fn close_if_empty(&self) {
        let text = match &self.last {
            Some(progress) if progress.outcome.is_some() => return,
            Some(progress) => format!(
                "the drill stays open with {} of {} shares: continue without --backup, or end it with `dta ceremony drill --close`",
                progress.have, progress.m
            ),
            None => match self.socket.call::<StatusReport>(OperatorOp::DrillClose {}) {
                Ok(_) => "the drill that this command opened is now closed".to_owned(),
                // The drill has ended, or the authority has stopped.
                Err(_) => return,
            },
        };
        terminal_io::print_diagnostic("note: ", &text);
    }
}

impl OpenRequest for OpenDrill<'_> {
    fn request(&self) -> RequestToHolder {
        RequestToHolder::Share(self.request.clone())
    }

    fn awaited(&self) -> Vec<AwaitedHolder> {
        let set = &self.request.chain.current().unlock;
        match &self.last {
            Some(progress) if progress.outcome.is_some() => Vec::new(),
            _ => AwaitedHolder::unlockers(set, &self.accepted),
        }
    }

    fn submit(&mut self, answer: &[u8]) -> Result {
        let progress = self.submit_share(ShareEnvelope::from_armour(answer)?)?;
        self.accepted.push(progress.share.clone());
        self.last = Some(progress);
        Ok(())
    }

    fn is_about_one_answer(&self, error: &Error) -> bool {
        // Any other problem means that the last share has ended the drill, and the backup did not decrypt.
        match error.downcast_ref::<Problem>() {
            Some(problem) => problem.kind() == ProblemType::ShareRefused,
            None => error.exit() == ExitKind::Refused,
        }
    }

    fn print_accepted(&self, _: &HolderName) {
        self.last
            .iter()
            .filter(|_| !is_json())
            .for_each(print_progress);
    }
}

/// Opens a drill or joins the open one, and gives the holders at this machine their turns.
pub(super) fn run_here(args: &DrillArgs) -> Result {
    let given = args.holder_files();
    if args.backup.is_none() && given.is_empty() {
        let message = "pass --backup to start a drill, or --share and --holder-key to join one";
        return Err(usage(message));
    }

    let mut holders = HoldersAtKeyboard::new(&given)?;
    let mut open = match &args.backup {
        Some(path) => OpenDrill::open(&args.socket, path, args.minutes)?,
        None => OpenDrill::join(&args.socket)?,
    };
    if args.backup.is_some() && !is_json() {
        println!("drill     {}", open.request.session.session.session);
        println!("backup    {}", open.backup);
        println!("until     {}", open.request.session.session.expires);
    }

    let answered = holders.answer(&mut open, FurtherHolders::Nobody);
    if answered.is_err() && args.backup.is_some() {
        open.close_if_empty();
    }
    answered.map_err(with_verdict)?;

    match &open.last {
        Some(progress) if is_json() => {
            let mut report = json!(progress);
            report["backup"] = json!(open.backup);
            print_json(&report)
        }
        None if is_json() => print_json(&open.request.session),
        None => {
            println!("Holders here: `dta ceremony drill --share ... --holder-key ...`.");
            println!("Remote holders: `dta ceremony drill --request FILE`.");
            Ok(())
        }
        Some(_) => Ok(()),
    }
}

/// Opens a drill unless one is open, and submits the answers in the current directory. Succeeds once the drill has.
pub(super) fn run_remote(args: &DrillArgs) -> Result {
    let mut open = open_or_join(args)?;
    let request = open.request.clone();
    let manifest = request.chain.current();
    let request_file = PathBuf::from(format!("{}-drill-request.txt", manifest.authority));

    directory::exchange(&mut open, &request, &request_file)?;
    if let Some(progress) = open.last.as_ref().filter(|it| it.outcome.is_some()) {
        directory::remove_request(&request_file)?;
        return output::print(progress, print_progress);
    }

    let awaited = open.awaited();
    let missing = AwaitedHolder::names(&awaited);
    let message = format!(
        "the drill has {} of {} shares, and none from {}",
        open.accepted.len(),
        manifest.unlock.threshold().m(),
        missing.join(", ")
    );
    let details =
        json!({ "request_file": request_file, "expires": request.session.session.expires });
    Err(output::waiting(AwaitedParty::Holders, &missing, details, message).remedy_is(AWAIT_ANSWERS))
}

fn open_or_join(args: &DrillArgs) -> Result<OpenDrill<'_>> {
    let socket = &args.socket;
    let drill: DrillReply = match socket.try_call(OperatorOp::DrillGet {})? {
        Ok(drill) => drill,
        Err(problem) if problem.kind() == ProblemType::NotFound => {
            let backup = match &args.backup {
                Some(file) => file.clone(),
                None => last_backup(socket)?,
            };
            return OpenDrill::open(socket, &backup, args.minutes.or(Some(MAX_OPEN_MINUTES)));
        }
        Err(problem) => return Err(problem_error(problem)),
    };

    // The operator would take the drill's success for a verdict on the file that they have named.
    if let Some(file) = &args.backup
        && hex::encode(read_backup(file)?.sha256()) != drill.backup
    {
        let message = format!("a drill of another backup than {} is open", file.display());
        return Err(conflict(message).remedy_is(
            "leave out --backup to join it, or end it with `dta ceremony drill --close`",
        ));
    }
    OpenDrill::new(socket, drill)
}

/// The last complete backup in the D-TA's folder, which is the one that a restore would take.
fn last_backup(socket: &OperatorSocketArgs) -> Result<PathBuf> {
    if let Some(instance) = socket.instance()? {
        let folder = instance.backup_folder(InstanceKind::Dta);
        if let Some(stamp) = BackupStampFile::LastBackup.read(&folder) {
            return Ok(folder.join(stamp.backup));
        }
    }
    Err(usage("cannot find this D-TA's last backup")
        .remedy_is("write one with `dta backup --out FILE`, and pass it with --backup"))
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
