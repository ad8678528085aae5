//! `dta unlock`: one holder gives one share to a sealed authority, over its socket. `dta answer` does the same with
//! armoured text.

use std::fmt::Display;
use std::path::{Path, PathBuf};

use base::{Error, Result, files};
use clap::builder::Resettable;
use cli_support::operator_client::{
    OperatorSocketArgs, manifest_chain, problem_error, share_refused,
};
use cli_support::output::{is_json, print_json};
use cli_support::terminal_io::{self, print_wrapped};
use operator_protocol::operator::{AuthorityState, OperatorOp, ShareSubmitReply, StatusReport};
use operator_protocol::session::{SessionPurpose, SessionRequest, ShareEnvelope};
use quorum::Name;
use serde_json::{Value, json};
use wire::Problem;

use super::holder_answer::{AnswerOutput, HolderWithShare};
use super::watch::{self, UnlockWaitArgs};
use super::{HolderCheckpointStore, by_email, fetch_request, restore_warning};
use crate::cli::share_args::HolderShareArgs;
use crate::keys::HolderSecrets;
use crate::keys::sharefile::{DecryptedShare, ShareFileError, ShareFileName};
use crate::terminal::{EchoTarget, HolderTurn, ShareInputError, SuppliedShare, screens};

/// Unlock a sealed D-TA with its holders' shares.
///
/// At the machine, each holder runs it once. It shows which D-TA is asking, prompts for the key file and its passphrase, and finds the share.
///
/// The tool decrypts the share locally, checks it against the authority, and encrypts it to the session. The share
/// never leaves this machine in the clear. Exits with 0 if the share was accepted and with 4 if it was refused.
///
/// If the holders are elsewhere, the operator repeats it with --remote-holders until it no longer waits for them (exit
/// code 6).
#[derive(Debug, clap::Args)]
#[command(
    after_help = "Examples:\n  dta unlock east\n  dta unlock east --remote-holders\n  \
        dta unlock --share east-unlock-alice-...share --holder-key alice.holder",
    arg = cli_support::name_argument(cli_support::DTA_NAME_HELP),
    mut_arg("share", |share| share.required_unless_present(Resettable::Reset)),
    group = clap::ArgGroup::new("named_share").args(["share", "paper"]),
    mut_arg("pin_file", |flag| flag.requires("named_share"))
)]
pub struct UnlockArgs {
    /// Write a request for holders who are elsewhere, and submit their answer files from the current directory.
    #[arg(long, conflicts_with_all = ["named_share", "pin_file", "holder_key", "passphrase_file", "seen", "UnlockWaitArgs"])]
    remote_holders: bool,
    #[command(flatten)]
    pub(crate) source: HolderShareArgs,
    /// The holder's key file.
    #[arg(long, value_name = "FILE")]
    pub(crate) holder_key: Option<PathBuf>,
    /// Take the key's passphrase from the first line of this file.
    #[arg(long, value_name = "FILE", requires = "holder_key")]
    pub(crate) passphrase_file: Option<PathBuf>,
    /// Use this checkpoint file, which records the authority's last known state, instead of the one next to the key.
    #[arg(long, value_name = "FILE")]
    seen: Option<PathBuf>,
    /// Do not ask for confirmation before a restored machine claims the HSM.
    #[arg(long = "take-over-hsm", alias = "yes")]
    yes: bool,
    /// Skip the confirmation and the warning. Used by `dta restore`, which has already asked for confirmation.
    #[arg(long, hide = true)]
    confirmed: bool,
    #[command(flatten)]
    pub(crate) socket: OperatorSocketArgs,
    #[command(flatten)]
    wait: UnlockWaitArgs,
}

/// A holder who gives a share to an unlock or a drill.
pub(crate) struct ShareResponder<'a> {
    /// The holder's checkpoint file, if `--seen` names one.
    pub(crate) checkpoint_file: Option<&'a Path>,
    pub(crate) key_file: &'a Path,
    pub(crate) passphrase_file: Option<&'a Path>,
    pub(crate) purpose: SessionPurpose,
    pub(crate) source: SessionRequestSource<'a>,
    pub(crate) output: AnswerOutput<'a>,
}

/// Where the request comes from.
pub(crate) enum SessionRequestSource<'a> {
    Socket(&'a OperatorSocketArgs),
    Text(&'a SessionRequest),
}

pub fn run_unlock(args: UnlockArgs) -> Result {
    if args.remote_holders {
        args.check_restore(&args.socket.status()?)?;
        return by_email::run(&args.socket);
    }

    // Mistakes in the holder's files come before an authority that does not answer. `submit_share` then tries again.
    let mut is_checked = false;
    if let Ok(Ok(status)) = args.socket.try_call(OperatorOp::Status {}) {
        args.check_restore(&status)?;
        is_checked = true;
    }

    match &args.holder_key {
        Some(key_file) if args.source.is_named() => {
            let responder = args.share_responder(key_file);
            args.submit_share(&responder, responder.open(&args.source)?, is_checked)
        }
        _ => {
            let (key_file, supplied) = super::interactive::ask_for_key_and_share(&args)?;
            args.submit_share(&args.share_responder(&key_file), supplied, is_checked)
        }
    }
}

impl UnlockArgs {
    fn share_responder<'a>(&'a self, key_file: &'a Path) -> ShareResponder<'a> {
        ShareResponder {
            checkpoint_file: self.seen.as_deref(),
            key_file,
            passphrase_file: self.passphrase_file.as_deref(),
            purpose: SessionPurpose::Unlock,
            source: SessionRequestSource::Socket(&self.socket),
            output: AnswerOutput {
                file: None,
                json: is_json(),
            },
        }
    }

    fn check_restore(&self, status: &StatusReport) -> Result {
        restore_warning::print_restore_notice(status);
        if self.confirmed {
            return Ok(());
        }
        restore_warning::confirm_hsm_takeover(status, self.yes)
    }

    fn submit_share(
        &self,
        responder: &ShareResponder<'_>,
        supplied: SuppliedShare,
        is_restore_checked: bool,
    ) -> Result {
        if !is_restore_checked {
            self.check_restore(&self.socket.call(OperatorOp::Status {})?)?;
        }

        let (request, envelope, asked) = responder.answer(&supplied.key, &supplied.share)?;
        // Wipe the key and the share before the wait for other holders.
        drop(supplied);
        let reply = fetch_request::submit_share(&self.socket, &request.session, &envelope)?;
        let reply = reply.map_err(refusal)?;
        report(self, &request, (&reply, &asked))
    }
}

impl ShareResponder<'_> {
    /// Writes the answer as armoured text, for any channel.
    pub(crate) fn write_answer(&self, source: &HolderShareArgs) -> Result {
        let SuppliedShare { key, share } = &self.open(source)?;
        self.write_answer_with(key, share).map(drop)
    }

    /// Writes the answer as armoured text, with a key and a share that are open already.
    pub(crate) fn write_answer_with(
        &self,
        key: &HolderSecrets,
        share: &DecryptedShare,
    ) -> Result<Value> {
        let (_, envelope, asked) = self.answer(key, share)?;
        self.output.deliver(&envelope.to_armour(), json!({ "asked": asked }), |file| vec![format!(
            "Wrote {file}. Send it to the operator before the request expires. Any channel will do, because only the \
             D-TA can decrypt it."
        )])
    }

    fn open(&self, source: &HolderShareArgs) -> Result<SuppliedShare> {
        let unusable = |error| unusable_share_error(self, source, error);
        // Nobody should type a passphrase and only then learn that it was for nothing.
        if self.passphrase_file.is_none() {
            source.precheck().map_err(unusable)?;
            self.output.file.map(files::ensure_absent).transpose()?;
            if let SessionRequestSource::Socket(socket) = self.source
                && terminal_io::can_ask()
            {
                super::interactive::ensure_sealed(socket)?;
            }
        }

        let key = screens::open_key(self.key_file, self.passphrase_file)?;
        let share = source.open(&key).map_err(unusable)?;
        Ok(SuppliedShare { key, share })
    }

    fn answer(
        &self,
        key: &HolderSecrets,
        share: &DecryptedShare,
    ) -> Result<(SessionRequest, ShareEnvelope, Value)> {
        let request = match self.source {
            SessionRequestSource::Text(request) => request.clone(),
            SessionRequestSource::Socket(socket) => fetch_request::open_or_join(socket)?,
        };

        // Standard output may carry the answer or JSON.
        let is_stdout_taken =
            matches!(self.source, SessionRequestSource::Text(_)) || self.output.json;
        let echo = if is_stdout_taken {
            EchoTarget::Stderr
        } else {
            EchoTarget::Stdout
        };
        let holder = HolderWithShare {
            checkpoint_file: HolderCheckpointStore::for_key(self.key_file, self.checkpoint_file),
            key,
            share,
            turn: HolderTurn::new(self.passphrase_file.is_some(), echo),
        };

        let (envelope, asked) =
            holder.encrypt_share_for(&request, self.purpose, |verdict, why| {
                refused(self, verdict, why)
            })?;
        Ok((request, envelope, asked))
    }
}

/// The error for a share that cannot be opened.
fn unusable_share_error(
    args: &ShareResponder<'_>,
    source: &HolderShareArgs,
    error: ShareInputError,
) -> Error {
    let Some(verdict) = error.verdict() else {
        return Error::from(error);
    };

    let owner = match error {
        ShareInputError::Share(ShareFileError::NotForThisHolder { .. }) => owner(args, source),
        _ => None,
    };
    let why = match owner {
        Some(owner) => format!("{error}; its file name suggests that it belongs to {owner}"),
        None => error.to_string(),
    };
    refused(args, verdict, why).with_remedy(error.remedy())
}

/// The share's holder, going by the set and index in the file name.
fn owner(args: &ShareResponder<'_>, source: &HolderShareArgs) -> Option<Name> {
    let file = source.file()?.file_name()?;
    let name: ShareFileName = file.to_str()?.parse().ok()?;
    let chain = match args.source {
        SessionRequestSource::Text(request) => &request.chain,
        SessionRequestSource::Socket(socket) => &manifest_chain(socket).ok()?,
    };
    let (_, set) = chain.find_set(&name.set_id)?;
    Some(set.holder(name.index)?.name.clone())
}

/// The error for a refused share. With `--json` it also prints the verdict, which is the command's result.
fn refused(args: &ShareResponder<'_>, verdict: &str, why: impl Display) -> Error {
    match print_verdict(args.output.json, verdict) {
        Ok(()) => share_refused(verdict, why),
        Err(unprintable) => unprintable,
    }
}

fn print_verdict(json: bool, verdict: &str) -> Result {
    if json {
        print_json(&json!({ "verdict": verdict }))
    } else {
        Ok(())
    }
}

/// The authority's refusal of an answer.
pub(crate) fn refusal(problem: Problem) -> Error {
    let verdict = problem.extension("verdict").and_then(|word| word.as_str());
    match verdict.map_or(Ok(()), |verdict| print_verdict(is_json(), verdict)) {
        Ok(()) => problem_error(problem),
        Err(unprintable) => unprintable,
    }
}

fn report(
    args: &UnlockArgs,
    request: &SessionRequest,
    (reply, asked): (&ShareSubmitReply, &Value),
) -> Result {
    if is_json() {
        let mut reply = json!(reply);
        reply["asked"] = asked.clone();
        print_json(&reply)?;
    } else {
        print_reply(reply);
    }

    let done = reply.status.state == AuthorityState::Unlocked;
    let wanted = if is_json() {
        args.wait.is_explicit()
    } else {
        args.wait.should_wait()
    };
    if done || !wanted {
        return Ok(());
    }

    let already_shown = (!is_json()).then_some(reply.share.index);
    watch::watch(&args.socket, request, already_shown)
}

/// Prints the verdict on a share, and the authority's state.
pub(super) fn print_reply(reply: &ShareSubmitReply) {
    let line = format!(
        "share {} of {} is {}",
        reply.share.index, reply.share.holder, reply.verdict
    );
    print_wrapped("", &line);

    let status = &reply.status;
    match status.state {
        AuthorityState::Unlocked => println!("unlocked"),
        AuthorityState::Sealed | AuthorityState::Unlocking => {
            println!("sealed, {} of {}", status.accepted.len(), status.set.m);
        }
    }
}
