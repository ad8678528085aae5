//! The commands that a reshare and a change of HSMs share: open it, send the request, take answers, show who is
//! missing, commit or abort, and write the ceremony documents.

use std::path::{Path, PathBuf};

use base::{Error, ExitKind, Result};
use cli_support::operator_client::{
    OperatorSocketArgs, manifest_chain, problem_error, verify_chain,
};
use cli_support::output::{is_json, print_json};
use cli_support::terminal_io::print_wrapped;
use holder::RequestToHolder;
use operator_protocol::armour::ArmourKind;
use operator_protocol::change::{ChangePlan, ManifestChangeRequest};
use operator_protocol::operator::{
    AcceptedShare, ChangeAbortReply, ChangeDocuments, OpenChangeReply, OperatorOp,
};
use operator_protocol::transcript::{NodeSignedTranscript, SignableTranscript};
use quorum::ManifestChain;
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::json;
use wire::ProblemType;

use super::outputs::{self, ChangeDocumentSet, create_directory};
use crate::answers::keyboard::HoldersAtKeyboard;
use crate::answers::{AwaitedHolder, OpenRequest};
use crate::cli::plan_file::print_notices;
use crate::unlock::fetch_request::{read_text, write_request_file};
use crate::unlock::submit_answers::submit_several;

/// How many minutes a change stays open while its holders take turns at one terminal: the longest that an authority allows.
pub(crate) const MAX_OPEN_MINUTES: u16 = 1440;

/// One kind of change, with its command line.
pub(super) trait ChangeCeremony {
    type Plan: ChangePlan;
    type Progress: Serialize + DeserializeOwned;
    type Transcript: SignableTranscript;

    const NAME: &str;
    /// What still holds if the change is not committed.
    const UNCHANGED: &str;
    /// The message that says that the change is committed.
    const DONE: &str;
    const REQUEST: ArmourKind;
    const DOCUMENTS: ChangeDocumentSet;
    const OPERATIONS: ChangeOperations;

    /// The command without its flags, for remedies.
    fn command(&self) -> String;
    fn socket(&self) -> &OperatorSocketArgs;
    fn out(&self) -> Result<&Path>;

    /// The value of `--minutes`.
    fn minutes(&self) -> Option<u16>;

    /// The approved plan, and its text.
    fn read_plan(&self) -> Result<(Self::Plan, String)>;
    fn notices(plan: &Self::Plan) -> Vec<String>;
    /// The operation that opens the change for this plan, with its valid approvals.
    fn open_op(&self, plan: &Self::Plan, text: &str, minutes: Option<u16>) -> Result<OperatorOp>;
    /// The holders on the command line. A script that opens the change, which `is_new` says, must name enough of them.
    fn holders_at_keyboard(
        &self,
        plan: &Self::Plan,
        chain: &ManifestChain,
        is_new: bool,
    ) -> Result<HoldersAtKeyboard<'_>>;

    fn to_holders(&self, request: ManifestChangeRequest) -> RequestToHolder;
    fn awaited(&self, open: &ChangeInProgress<Self::Progress>) -> Vec<AwaitedHolder>;
    /// Hands a holder's answer to the authority.
    fn submit(&self, answer: &[u8]) -> Result<Self::Progress>;
    /// What the authority still needs. `None` if the change can be committed.
    fn missing(progress: &Self::Progress) -> Option<String>;
    /// The holders who have signed anything.
    fn signed(progress: Self::Progress) -> Vec<AcceptedShare>;
    /// Shows who has answered, and what is missing.
    fn show(request: &ManifestChangeRequest, progress: &Self::Progress);

    /// Has the authority commit, and writes the documents. `shares` and `key_files` are those of the holders who have
    /// answered in this command.
    fn commit(
        &self,
        open: &ChangeInProgress<Self::Progress>,
        shares: &[PathBuf],
        key_files: &[PathBuf],
    ) -> Result;
    /// How to find out whether a commit without a reply took effect.
    fn lost_reply_remedy(&self, request: &ManifestChangeRequest, plan: &Self::Plan) -> String;
    fn verify(
        transcript: &NodeSignedTranscript<Self::Transcript>,
        chain: &ManifestChain,
        plan: &Self::Plan,
    ) -> Result;

    fn aborted() -> String {
        format!("The {} was aborted; {}.", Self::NAME, Self::UNCHANGED)
    }
}

/// The operations of the operator socket that differ between the kinds of change.
pub(super) struct ChangeOperations {
    pub(super) get: OperatorOp,
    pub(super) commit: OperatorOp,
    pub(super) documents: OperatorOp,
    pub(super) abort: OperatorOp,
}

/// The step to run. Without any of these flags, all steps run at one terminal.
#[derive(Debug, Default, clap::Args)]
#[group(multiple = false)]
pub(crate) struct ModeArgs {
    /// Start the change, and leave it open for remote holders to answer.
    #[arg(long)]
    open: bool,
    /// Write a public request file, with which remote holders can sign the open change.
    #[arg(long, requires = "out")]
    request: bool,
    /// Submit one or more answer files from remote holders to the authority (`-`: standard input).
    #[arg(long, value_name = "FILE", num_args = 1..)]
    submit: Vec<PathBuf>,
    /// Show who has answered and who is missing.
    #[arg(long)]
    show: bool,
    /// Commit the change, once all required holders have answered.
    #[arg(long, requires = "out")]
    commit: bool,
    /// Write the ceremony documents of the last change again.
    #[arg(long, requires = "out")]
    papers: bool,
    /// Abort the open change.
    #[arg(long)]
    abort: bool,
    /// Print the hash of the current manifest, for the plan.
    #[arg(long)]
    hash: bool,
}

impl ModeArgs {
    /// The steps that read no plan, because the authority has it.
    pub(super) const AFTER_OPENING: [&str; 7] = [
        "request", "submit", "show", "commit", "papers", "abort", "hash",
    ];
    /// The steps in which no holder takes a turn.
    pub(super) const WITHOUT_HOLDERS: [&str; 8] = [
        "open", "request", "submit", "show", "commit", "papers", "abort", "hash",
    ];
    /// The steps that write no file.
    pub(super) const WITHOUT_FILES: [&str; 5] = ["open", "submit", "show", "abort", "hash"];
}

pub(super) fn run<C: ChangeCeremony>(change: &C, mode: &ModeArgs) -> Result {
    let socket = change.socket();
    if !mode.submit.is_empty() {
        submit(change, &mode.submit)
    } else if mode.open {
        open(change)
    } else if mode.request {
        let out = change.out()?;
        let request = require_open(change)?.request;
        let until = request.session.session.expires;
        write_request_file(out, (&request.to_armour(C::REQUEST), until))
    } else if mode.show {
        let open = require_open(change)?;
        show::<C>(&open.request, &open.progress)
    } else if mode.commit {
        let open = require_open(change)?;
        change.commit(&open, &[], &[])
    } else if mode.papers {
        write_documents(change)
    } else if mode.abort {
        abort::<C>(socket)
    } else if mode.hash {
        print_hash(socket)
    } else {
        super::in_person::run(change)
    }
}

/// Submits the answers, and shows who is still missing.
fn submit<C: ChangeCeremony>(change: &C, answers: &[PathBuf]) -> Result {
    let submit_one = |file: &Path| -> Result<C::Progress> { change.submit(&read_text(file)?) };
    let show_progress =
        |progress: &C::Progress| -> Result { show::<C>(&require_open(change)?.request, progress) };

    let [answer] = answers else {
        // Even after the last missing answer, a further holder may still sign.
        return submit_several(
            answers,
            submit_one,
            |_| false,
            |replies: &[C::Progress]| replies.last().map_or(Ok(()), show_progress),
        );
    };

    let progress = submit_one(answer.as_path())?;
    if is_json() {
        return print_json(&progress);
    }
    show_progress(&progress)
}

/// The open change, as its holders see it.
pub(super) struct ChangeInProgress<Progress> {
    pub(super) request: ManifestChangeRequest,
    pub(super) progress: Progress,
}

impl<Progress> ChangeInProgress<Progress> {
    /// Adds the authority's verified manifests to its reply.
    pub(super) fn from_reply(
        socket: &OperatorSocketArgs,
        reply: OpenChangeReply<Progress>,
    ) -> Result<Self> {
        let request = ManifestChangeRequest {
            session: reply.session,
            proposal: reply.proposal,
            chain: manifest_chain(socket)?,
            plan: reply.plan,
            approvals: reply.approvals,
            shares: reply.shares,
        };
        Ok(Self {
            request,
            progress: reply.progress,
        })
    }
}

/// The open change of this kind, if any.
pub(super) fn find_open<C: ChangeCeremony>(
    socket: &OperatorSocketArgs,
) -> Result<Option<ChangeInProgress<C::Progress>>> {
    match socket.try_call(C::OPERATIONS.get)? {
        Ok(reply) => ChangeInProgress::from_reply(socket, reply).map(Some),
        Err(problem) if problem.kind() == ProblemType::NotFound => Ok(None),
        Err(problem) => Err(problem_error(problem)),
    }
}

/// The open change. Fails if there is none.
pub(super) fn require_open<C: ChangeCeremony>(change: &C) -> Result<ChangeInProgress<C::Progress>> {
    find_open::<C>(change.socket())?.ok_or_else(|| {
        let remedy = format!("open one with `{} plan.toml --open`", change.command());
        Error::new(ExitKind::Refused, format!("no {} is open", C::NAME)).remedy_is(remedy)
    })
}

/// A change that holders answer.
pub(super) struct OpenChange<'a, C: ChangeCeremony> {
    pub(super) change: &'a C,
    pub(super) open: &'a mut ChangeInProgress<C::Progress>,
}

impl<C: ChangeCeremony> OpenRequest for OpenChange<'_, C> {
    fn request(&self) -> RequestToHolder {
        self.change.to_holders(self.open.request.clone())
    }

    fn awaited(&self) -> Vec<AwaitedHolder> {
        self.change.awaited(self.open)
    }

    fn submit(&mut self, answer: &[u8]) -> Result {
        self.change.submit(answer)?;
        *self.open = refresh(self.change, self.open)?;
        Ok(())
    }
}

/// The same change with its latest answers. Fails if it has ended, even if another one is open by now.
pub(super) fn refresh<C: ChangeCeremony>(
    change: &C,
    before: &ChangeInProgress<C::Progress>,
) -> Result<ChangeInProgress<C::Progress>> {
    let open = find_open::<C>(change.socket())?;
    open.filter(|open| open.request.proposal == before.request.proposal)
        .ok_or_else(|| {
            let message = format!("the {} has ended while this command was running", C::NAME);
            Error::new(ExitKind::Conflict, message).remedy_is("run the same command again")
        })
}

/// Opens a change for the plan `text`. Aborts it at once if the reply cannot be read.
pub(super) fn open_change<C: ChangeCeremony>(
    socket: &OperatorSocketArgs,
    op: OperatorOp,
    text: &str,
) -> Result<ChangeInProgress<C::Progress>> {
    let open = ChangeInProgress::from_reply(socket, socket.call(op)?).and_then(|open| {
        open.request.compare_plan(text)?;
        Ok(open)
    });
    open.inspect_err(|_| {
        abandon::<C>(socket);
    })
}

/// Aborts a change now instead of letting it expire. Returns whether one was open.
pub(super) fn abandon<C: ChangeCeremony>(socket: &OperatorSocketArgs) -> bool {
    let Ok(Ok(aborted)) = socket.try_call(C::OPERATIONS.abort) else {
        return false;
    };
    warn_about_leftover_keys(&aborted);
    true
}

fn warn_about_leftover_keys(aborted: &ChangeAbortReply) {
    if let Some(left) = &aborted.keys_left {
        let warning = format!("{left}. If a commit has failed, run a reshare.");
        cli_support::terminal_io::print_diagnostic("warning: ", &warning);
    }
}

fn open<C: ChangeCeremony>(change: &C) -> Result {
    let (plan, text) = change.read_plan()?;
    let op = change.open_op(&plan, &text, change.minutes())?;
    print_notices(&C::notices(&plan));

    let reply: OpenChangeReply<C::Progress> = change.socket().call(op)?;
    if is_json() {
        return print_json(&json!({ "session": reply.session, "proposal": reply.proposal }));
    }

    let open = ChangeInProgress::from_reply(change.socket(), reply)?;
    C::show(&open.request, &open.progress);
    let how = format!(
        "Remote holders: `{} --request --out FILE`. At this terminal: run the same command without --open.",
        change.command()
    );
    print_wrapped("", &how);
    Ok(())
}

fn show<C: ChangeCeremony>(request: &ManifestChangeRequest, progress: &C::Progress) -> Result {
    if is_json() {
        return print_json(progress);
    }
    C::show(request, progress);
    Ok(())
}

/// Writes the documents that the authority has stored.
fn write_documents<C: ChangeCeremony>(change: &C) -> Result {
    let out = change.out()?;
    let stored: ChangeDocuments<C::Transcript> = change.socket().call(C::OPERATIONS.documents)?;
    let chain = verify_chain(stored.chain.clone())?;

    create_directory(out)?;
    let files = outputs::write(out, &chain, &stored)?;

    if is_json() {
        return print_json(&json!({ "files": files }));
    }
    for path in files {
        println!("{}", path.display());
    }
    Ok(())
}

/// Aborts the open change. Fails if there is none.
pub(super) fn abort_open<C: ChangeCeremony>(
    socket: &OperatorSocketArgs,
) -> Result<ChangeAbortReply> {
    let report = socket.call(C::OPERATIONS.abort)?;
    warn_about_leftover_keys(&report);
    Ok(report)
}

fn abort<C: ChangeCeremony>(socket: &OperatorSocketArgs) -> Result {
    let report = abort_open::<C>(socket)?;
    if is_json() {
        return print_json(&report);
    }
    println!("{}", C::aborted());
    Ok(())
}

/// Prints the hash of the current manifest, for a plan.
fn print_hash(socket: &OperatorSocketArgs) -> Result {
    let hash = manifest_chain(socket)?.current().hash();
    if is_json() {
        return print_json(&json!({ "manifest_hash": hash }));
    }
    println!("{hash}");
    Ok(())
}
