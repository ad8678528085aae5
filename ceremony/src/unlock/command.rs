//! `dta unlock`: one holder gives one share to a sealed authority, over its socket or as armoured text over any
//! channel.

use std::fmt::Display;
use std::path::{Path, PathBuf};

use base::{Error, Exit, Result, files};
use clap::builder::Resettable;
use cli_support::console::{self, print_wrapped};
use cli_support::output::{is_json, print_json};
use cli_support::socket::{SocketArgs, manifest_chain, problem_error, share_refused};
use operator_protocol::operator::{AuthorityState, Op, ShareReply};
use operator_protocol::session::{Envelope, SessionPurpose, SessionRequest};
use quorum::Name;
use serde_json::{Value, json};
use wire::Problem;

use super::answering::{Outbox, ShareHolder};
use super::watch::{self, WaitArgs};
use super::{SeenFile, asking, restored};
use crate::cli::share_args::ShareArgs;
use crate::keys::HolderSecrets;
use crate::keys::sharefile::{OpenedShare, ShareFileError, ShareFileName};
use crate::terminal::{AskError, Brought, Echo, Turn, screens};

/// Give one holder's share to a sealed authority.
///
/// Without flags it shows which D-TA is asking, lists the files that it finds, and prompts for the passphrase.
///
/// The tool opens the share locally, checks it against the authority, and seals it to the session. The share never
/// leaves this machine in the clear. Remote holders use `dta answer`. Exits with 0 if the share was accepted and with 4
/// if it was refused.
#[derive(Debug, clap::Args)]
#[command(
    after_help = "Examples:\n  dta unlock east\n  dta unlock --share east-unlock-alice-...share --holder-key alice.holder",
    arg = cli_support::name_argument(cli_support::ONE_DTA),
    mut_arg("share", |share| share.required_unless_present(Resettable::Reset))
)]
pub struct UnlockArgs {
    #[command(flatten)]
    pub(crate) source: ShareArgs,
    /// The holder's key file.
    #[arg(long, value_name = "FILE")]
    pub(crate) holder_key: Option<PathBuf>,
    /// Take the key's passphrase from the first line of this file.
    #[arg(long, value_name = "FILE", requires = "holder_key")]
    pub(crate) passphrase_file: Option<PathBuf>,
    /// Keep the record of what you have seen of the authority in this file, instead of next to the key.
    #[arg(long, value_name = "FILE")]
    seen: Option<PathBuf>,
    /// Answer the request in this file (`-`: standard input) that `dta session request` wrote.
    #[arg(long, value_name = "FILE", hide = true, conflicts_with_all = ["socket", "SiteArgs", "wait", "no_wait"])]
    remote: Option<PathBuf>,
    /// Write the answer to this new file instead of standard output.
    #[arg(long, value_name = "FILE", hide = true, requires = "remote")]
    out: Option<PathBuf>,
    /// Do not ask before a restored machine takes the HSM.
    #[arg(long)]
    yes: bool,
    /// For `dta restore`, which has asked already: neither ask nor warn.
    #[arg(long, hide = true)]
    confirmed: bool,
    #[command(flatten)]
    pub(crate) socket: SocketArgs,
    #[command(flatten)]
    wait: WaitArgs,
}

/// A holder who gives a share to an unlock or a drill.
pub(crate) struct Giver<'a> {
    /// The holder's checkpoint file, if `--seen` names one.
    pub(crate) seen: Option<&'a Path>,
    pub(crate) key_file: &'a Path,
    pub(crate) passphrase_file: Option<&'a Path>,
    pub(crate) purpose: SessionPurpose,
    pub(crate) asker: Asker<'a>,
    pub(crate) outbox: Outbox<'a>,
}

/// Where the request comes from.
pub(crate) enum Asker<'a> {
    Socket(&'a SocketArgs),
    Text(&'a SessionRequest),
}

pub fn run_unlock(args: UnlockArgs) -> Result {
    // Read the request first, so that a mangled one fails before the passphrase prompt.
    let remote = args
        .remote
        .as_deref()
        .map(asking::read_request)
        .transpose()?;

    // A later step says what is wrong with an authority that does not answer.
    if remote.is_none()
        && let Ok(Ok(status)) = args.socket.ask(Op::Status {})
    {
        restored::tell_of_restore(&status);
        if !args.confirmed {
            restored::ask_before_taking(&status, args.yes || args.passphrase_file.is_some())?;
        }
    }

    match (&args.holder_key, args.source.is_named(), &remote) {
        (Some(key_file), true, Some(request)) => args
            .giver(key_file, Asker::Text(request))
            .write_answer(&args.source),
        (Some(key_file), true, None) => {
            let giver = args.giver(key_file, Asker::Socket(&args.socket));
            args.give(&giver, giver.open(&args.source)?)
        }
        (.., Some(_)) => Err(Error::new(
            Exit::Usage,
            "--remote needs --share and --holder-key",
        )),
        (.., None) => {
            let (key_file, brought) = super::dialogue::hold(&args)?;
            args.give(&args.giver(&key_file, Asker::Socket(&args.socket)), brought)
        }
    }
}

impl UnlockArgs {
    fn giver<'a>(&'a self, key_file: &'a Path, asker: Asker<'a>) -> Giver<'a> {
        Giver {
            seen: self.seen.as_deref(),
            key_file,
            passphrase_file: self.passphrase_file.as_deref(),
            purpose: SessionPurpose::Unlock,
            asker,
            outbox: Outbox {
                file: self.out.as_deref(),
                json: is_json(),
            },
        }
    }

    fn give(&self, giver: &Giver<'_>, brought: Brought) -> Result {
        let (request, envelope, asked) = giver.answer(&brought.key, &brought.share)?;
        // Wipe the key and the share before the wait for other holders.
        drop(brought);
        let reply = asking::give(&self.socket, &request.session, &envelope)?;
        let reply = reply.map_err(refusal)?;
        report(self, &request, (&reply, &asked))
    }
}

impl Giver<'_> {
    /// Writes the answer as armoured text, for any channel.
    pub(crate) fn write_answer(&self, source: &ShareArgs) -> Result {
        let Brought { key, share } = &self.open(source)?;
        self.write_answer_with(key, share).map(drop)
    }

    /// Writes the answer as armoured text, with a key and a share that are open already.
    pub(crate) fn write_answer_with(
        &self,
        key: &HolderSecrets,
        share: &OpenedShare,
    ) -> Result<Value> {
        let (_, envelope, asked) = self.answer(key, share)?;
        self.outbox.deliver(&envelope.to_armour(), json!({ "asked": asked }), |file| vec![format!(
            "Wrote {file}. Only this authority's session can read the share in it. Send it to the operator over any \
             channel before the session ends."
        )])
    }

    fn open(&self, source: &ShareArgs) -> Result<Brought> {
        let unusable = |error| unusable(self, source, error);
        // Nobody should type a passphrase and only then learn that it was for nothing.
        if self.passphrase_file.is_none() {
            source.look_at().map_err(unusable)?;
            self.outbox.file.map(files::refuse_existing).transpose()?;
            if let Asker::Socket(socket) = self.asker
                && console::can_ask()
            {
                super::dialogue::sealed(socket)?;
            }
        }

        let key = screens::open_key(self.key_file, self.passphrase_file)?;
        let share = source.open(&key).map_err(unusable)?;
        Ok(Brought { key, share })
    }

    fn answer(
        &self,
        key: &HolderSecrets,
        share: &OpenedShare,
    ) -> Result<(SessionRequest, Envelope, Value)> {
        let request = match self.asker {
            Asker::Text(request) => request.clone(),
            Asker::Socket(socket) => asking::open_or_join(socket)?,
        };

        // Standard output may carry the answer or JSON.
        let is_taken = matches!(self.asker, Asker::Text(_)) || self.outbox.json;
        let echo = if is_taken { Echo::Stderr } else { Echo::Stdout };
        let holder = ShareHolder {
            seen: SeenFile::of(self.key_file, self.seen),
            key,
            share,
            turn: Turn::of(self.passphrase_file.is_some(), echo),
        };

        let (envelope, asked) = holder.seal_for(&request, self.purpose, |verdict, why| {
            refused(self, verdict, why)
        })?;
        Ok((request, envelope, asked))
    }
}

/// The error for a share that cannot be opened.
fn unusable(args: &Giver<'_>, source: &ShareArgs, error: AskError) -> Error {
    let Some(verdict) = error.verdict() else {
        return Error::from(error);
    };

    let owner = match error {
        AskError::Share(ShareFileError::NotForThisHolder { .. }) => owner(args, source),
        _ => None,
    };
    let why = match owner {
        Some(owner) => format!("{error}; its file name suggests that it belongs to {owner}"),
        None => error.to_string(),
    };
    refused(args, verdict, why).with_remedy(error.remedy())
}

/// The share's holder, going by the set and index in the file name.
fn owner(args: &Giver<'_>, source: &ShareArgs) -> Option<Name> {
    let file = source.file()?.file_name()?;
    let name: ShareFileName = file.to_str()?.parse().ok()?;
    let chain = match args.asker {
        Asker::Text(request) => &request.chain,
        Asker::Socket(socket) => &manifest_chain(socket).ok()?,
    };
    let (_, set) = chain.find_set(&name.set_id)?;
    Some(set.holder(name.index)?.name.clone())
}

/// The error for a refused share. With `--json` it also prints the verdict, which is the command's result.
fn refused(args: &Giver<'_>, verdict: &str, why: impl Display) -> Error {
    match say_verdict(args.outbox.json, verdict) {
        Ok(()) => share_refused(verdict, why),
        Err(unprintable) => unprintable,
    }
}

fn say_verdict(json: bool, verdict: &str) -> Result {
    if json {
        print_json(&json!({ "verdict": verdict }))
    } else {
        Ok(())
    }
}

/// The authority's refusal of an answer.
pub(crate) fn refusal(problem: Problem) -> Error {
    let verdict = problem.extension("verdict").and_then(|word| word.as_str());
    match verdict.map_or(Ok(()), |verdict| say_verdict(is_json(), verdict)) {
        Ok(()) => problem_error(problem),
        Err(unprintable) => unprintable,
    }
}

fn report(
    args: &UnlockArgs,
    request: &SessionRequest,
    (reply, asked): (&ShareReply, &Value),
) -> Result {
    if is_json() {
        let mut reply = json!(reply);
        reply["asked"] = asked.clone();
        print_json(&reply)?;
    } else {
        say_reply(reply);
    }

    let done = reply.status.state == AuthorityState::Unlocked;
    let wanted = if is_json() {
        args.wait.explicit()
    } else {
        args.wait.wanted()
    };
    if done || !wanted {
        return Ok(());
    }

    watch::watch(&args.socket, request)
}

/// Prints the verdict on a share, and the authority's state.
pub(super) fn say_reply(reply: &ShareReply) {
    let judged = format!(
        "share {} of {} is {}",
        reply.share.index, reply.share.holder, reply.verdict
    );
    print_wrapped("", &judged);

    let status = &reply.status;
    match status.state {
        AuthorityState::Unlocked => println!("unlocked"),
        AuthorityState::Sealed | AuthorityState::Unlocking => {
            println!("sealed, {} of {}", status.accepted.len(), status.set.m);
        }
    }
}
