//! The commands that a reshare and a change of HSMs share: open it, send the request, take answers, show who is
//! missing, commit or abort, and write the ceremony documents.

use std::path::{Path, PathBuf};

use base::{Error, Exit, Result, files};
use cli_support::console::print_wrapped;
use cli_support::output::{is_json, print_json};
use cli_support::socket::{SocketArgs, manifest_chain, problem_error, verify_chain};
use operator_protocol::armour::Armoured;
use operator_protocol::change::{ChangePlan, ChangeRequest};
use operator_protocol::operator::{Aborted, AcceptedShare, ChangeReply, Op, Papers};
use operator_protocol::plan::LONGEST_PLAN;
use operator_protocol::transcript::{Account, Signed};
use quorum::ManifestChain;
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::json;
use wire::ProblemType;

use super::outputs::{self, PaperKind, make_directory};
use crate::cli::plan_file::print_notices;
use crate::cli::signers;
use crate::unlock::asking::{read_text, write_request_file};
use crate::unlock::submitting::submit_several;

/// How many minutes a change stays open while its holders take turns at one terminal: the longest that an authority allows.
pub(super) const A_DAY: u16 = 1440;

/// One kind of change, with its command line.
pub(super) trait Change {
    type Plan: ChangePlan;
    type Progress: Serialize + DeserializeOwned;
    type Transcript: Account;

    const NAME: &str;
    const ABORTED: &str;
    /// The message that says that the change is committed.
    const DONE: &str;
    const REQUEST: Armoured;
    const PAPERS: PaperKind;
    const OPERATIONS: Operations;

    /// The command without its flags, for remedies.
    fn command(&self) -> String;
    fn socket(&self) -> &SocketArgs;
    fn out(&self) -> Result<&Path>;

    /// Reads the plan and its approvals. Returns the operation that opens the change, and the plan's notices.
    fn opening(&self) -> Result<(Op, Vec<String>)>;
    /// Runs the whole change, or the rest of it, with the holders at this terminal.
    fn in_person(&self) -> Result;
    /// Answers a request as a remote holder.
    fn answer(&self, request: ChangeRequest) -> Result;
    /// Hands a remote holder's answer to the authority.
    fn submit(&self, answer: &[u8]) -> Result<Self::Progress>;
    /// Shows who has answered, and what is missing.
    fn show(request: &ChangeRequest, progress: &Self::Progress);
    /// Has the authority commit, and writes the documents.
    fn commit(&self, open: &Open<Self::Progress>) -> Result;
    /// How to find out whether a commit without a reply took effect.
    fn if_unsure(&self, request: &ChangeRequest, plan: &Self::Plan) -> String;
    fn verify(
        transcript: &Signed<Self::Transcript>,
        chain: &ManifestChain,
        plan: &Self::Plan,
    ) -> Result;
}

/// The operations of the operator socket that differ between the kinds of change.
pub(super) struct Operations {
    pub(super) get: Op,
    pub(super) commit: Op,
    pub(super) papers: Op,
    pub(super) abort: Op,
}

/// The step to run. Without any of these flags, all steps run at one terminal.
#[derive(Debug, clap::Args)]
#[group(multiple = false)]
pub(crate) struct ModeArgs {
    /// Open the change for remote holders.
    #[arg(long)]
    open: bool,
    /// Write the open change as a public request for remote holders.
    #[arg(long, requires = "out")]
    request: bool,
    /// Answer the request in this file (`-`: standard input) with your own key, on any machine.
    #[arg(long, value_name = "FILE", hide = true)]
    remote: Option<PathBuf>,
    /// Submit a remote holder's answer to the authority (`-`: standard input), or several.
    #[arg(long, value_name = "FILE", num_args = 1..)]
    submit: Vec<PathBuf>,
    /// Show who has answered and who is missing.
    #[arg(long)]
    show: bool,
    /// Commit the change, once nobody is missing.
    #[arg(long, requires = "out")]
    commit: bool,
    /// Write the papers of the last change again.
    #[arg(long, requires = "out")]
    papers: bool,
    /// Abort the open change.
    #[arg(long)]
    abort: bool,
    /// Print the hash of the current manifest, for the plan.
    #[arg(long)]
    hash: bool,
}

pub(super) fn run<C: Change>(change: &C, mode: &ModeArgs) -> Result {
    let socket = change.socket();
    if let Some(file) = &mode.remote {
        change.answer(ChangeRequest::read(C::REQUEST, &read_text(file)?)?)
    } else if !mode.submit.is_empty() {
        submit(change, &mode.submit)
    } else if mode.open {
        open(change)
    } else if mode.request {
        let out = change.out()?;
        let request = join(change)?.request;
        let until = request.session.session.expires;
        write_request_file(out, (&request.write(C::REQUEST), until))
    } else if mode.show {
        let open = join(change)?;
        show::<C>(&open.request, &open.progress)
    } else if mode.commit {
        change.commit(&join(change)?)
    } else if mode.papers {
        write_papers(change)
    } else if mode.abort {
        abort::<C>(socket)
    } else if mode.hash {
        print_hash(socket)
    } else {
        change.in_person()
    }
}

/// Submits the answers among the values of `--submit`, and shows who is still missing.
fn submit<C: Change>(change: &C, values: &[PathBuf]) -> Result {
    // Released scripts may name the plan after their answer, from when `--submit` took only one value.
    let mut answers = Vec::new();
    for file in values {
        if !answers.is_empty() && looks_like_a_plan(file) {
            cli_support::ignored::warn(&format!("PLAN ({})", file.display()), "with --submit");
        } else {
            answers.push(file.clone());
        }
    }

    let submit_one = |file: &Path| -> Result<C::Progress> { change.submit(&read_text(file)?) };
    let show_progress =
        |progress: &C::Progress| -> Result { show::<C>(&join(change)?.request, progress) };

    let [answer] = answers.as_slice() else {
        // Even after the last missing answer, a further holder may still sign.
        return submit_several(
            &answers,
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

/// Whether a file is TOML, by its name or its content. A missing, empty or damaged answer is not, so it still fails.
fn looks_like_a_plan(file: &Path) -> bool {
    if file.extension().is_some_and(|ending| ending == "toml") {
        return true;
    }

    // A pipe can be read only once.
    file.is_file()
        && files::read_text(file, LONGEST_PLAN).is_ok_and(|text| {
            let table = text.parse::<toml::Table>();
            table.is_ok_and(|table| !table.is_empty())
        })
}

/// The open change, as its holders see it.
pub(super) struct Open<Progress> {
    pub(super) request: ChangeRequest,
    pub(super) progress: Progress,
}

impl<Progress> Open<Progress> {
    /// Adds the authority's verified manifests to its reply.
    pub(super) fn of(socket: &SocketArgs, reply: ChangeReply<Progress>) -> Result<Self> {
        let request = ChangeRequest {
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
pub(super) fn find<C: Change>(socket: &SocketArgs) -> Result<Option<Open<C::Progress>>> {
    match socket.ask(C::OPERATIONS.get)? {
        Ok(reply) => Open::of(socket, reply).map(Some),
        Err(problem) if problem.kind() == ProblemType::NotFound => Ok(None),
        Err(problem) => Err(problem_error(problem)),
    }
}

/// The open change. Fails if there is none.
pub(super) fn join<C: Change>(change: &C) -> Result<Open<C::Progress>> {
    find::<C>(change.socket())?.ok_or_else(|| {
        let remedy = format!("open one with `{} plan.toml --open`", change.command());
        Error::new(Exit::Refused, format!("no {} is open", C::NAME)).remedy_is(remedy)
    })
}

/// Whether the holders at a terminal join an open change or start a new one.
pub(super) enum Start<Progress> {
    /// The change is open for remote holders.
    Joined(Box<Open<Progress>>),
    /// No change is open yet. This operation will open one.
    Anew(Box<Op>),
}

impl<Progress: DeserializeOwned> Start<Progress> {
    /// Joins the open change, which must have the plan `text`. Otherwise reads the approvals, before anybody is asked for
    /// a passphrase.
    pub(super) fn find<C: Change<Progress = Progress>>(
        change: &C,
        text: &str,
        opening: impl FnOnce() -> Result<Op>,
    ) -> Result<Self> {
        let Some(open) = find::<C>(change.socket())? else {
            return Ok(Self::Anew(Box::new(opening()?)));
        };
        open.request.compare_plan(text)?;
        Ok(Self::Joined(Box::new(open)))
    }

    /// The answers so far, if the change is open.
    pub(super) fn progress(&self) -> Option<&Progress> {
        match self {
            Self::Joined(open) => Some(&open.progress),
            Self::Anew(_) => None,
        }
    }

    /// Opens the change unless it is open. Aborts it at once if the reply cannot be read.
    pub(super) fn open<C: Change>(self, change: &C, text: &str) -> Result<Open<Progress>> {
        let socket = change.socket();
        let reply = match self {
            Self::Joined(open) => return Ok(*open),
            Self::Anew(op) => socket.call(*op)?,
        };

        let open = Open::of(socket, reply).and_then(|open| {
            open.request.compare_plan(text)?;
            Ok(open)
        });
        open.inspect_err(|_| {
            abandon::<C>(socket);
        })
    }
}

/// Aborts a change now instead of letting it expire. Returns whether one was open.
pub(super) fn abandon<C: Change>(socket: &SocketArgs) -> bool {
    let Ok(Ok(aborted)) = socket.ask(C::OPERATIONS.abort) else {
        return false;
    };
    warn_of_keys(&aborted);
    true
}

fn warn_of_keys(aborted: &Aborted) {
    if let Some(left) = &aborted.keys_left {
        let warning = format!(
            "{left}. If M holders have signed, reshare: until then, holders' tools up to 0.6.0 would give that HSM their \
             shares."
        );
        cli_support::console::print_complaint("warning: ", &warning);
    }
}

/// After a failure at the terminal, says that a change which an earlier command opened is still open, if it is.
/// `signed` picks the holders who have signed.
pub(super) fn say_still_open<C: Change>(change: &C, signed: fn(C::Progress) -> Vec<AcceptedShare>) {
    if let Ok(Some(Open { request, progress })) = find::<C>(change.socket()) {
        let until = request.session.session.expires;
        signers::say_still_open((C::NAME, &change.command()), &signed(progress), until);
    }
}

fn open<C: Change>(change: &C) -> Result {
    let (op, notices) = change.opening()?;
    if !is_json() {
        print_notices(&notices);
    }

    let reply: ChangeReply<C::Progress> = change.socket().call(op)?;
    if is_json() {
        return print_json(&json!({ "session": reply.session, "proposal": reply.proposal }));
    }

    let open = Open::of(change.socket(), reply)?;
    C::show(&open.request, &open.progress);
    let how = format!(
        "Remote holders: `{} --request --out FILE`. At this terminal: run the same command without --open.",
        change.command()
    );
    print_wrapped("", &how);
    Ok(())
}

fn show<C: Change>(request: &ChangeRequest, progress: &C::Progress) -> Result {
    if is_json() {
        return print_json(progress);
    }
    C::show(request, progress);
    Ok(())
}

/// Writes the documents that the authority has stored.
fn write_papers<C: Change>(change: &C) -> Result {
    let out = change.out()?;
    let kept: Papers<C::Transcript> = change.socket().call(C::OPERATIONS.papers)?;
    let chain = verify_chain(kept.chain.clone())?;

    make_directory(out)?;
    let files = outputs::write(out, &chain, &kept)?;

    if is_json() {
        return print_json(&json!({ "files": files }));
    }
    for path in files {
        println!("{}", path.display());
    }
    Ok(())
}

pub(super) fn abort<C: Change>(socket: &SocketArgs) -> Result {
    let report: Aborted = socket.call(C::OPERATIONS.abort)?;
    warn_of_keys(&report);

    if is_json() {
        return print_json(&report);
    }
    println!("{}", C::ABORTED);
    Ok(())
}

/// Prints the hash of the current manifest, for a plan.
fn print_hash(socket: &SocketArgs) -> Result {
    let hash = manifest_chain(socket)?.current().hash();
    if is_json() {
        return print_json(&json!({ "manifest_hash": hash }));
    }
    println!("{hash}");
    Ok(())
}
