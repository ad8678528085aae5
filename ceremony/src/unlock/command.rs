//! `dta unlock`: one holder gives one share to a sealed authority, over its socket.

use std::path::PathBuf;

use base::error::{conflict, usage};
use base::{Error, Result};
use clap::builder::Resettable;
use cli_support::operator_client::{OperatorSocketArgs, ShareRefused, manifest_chain};
use cli_support::output::{is_json, print_json};
use cli_support::terminal_io::{self, EchoOffGuard, RequiredInput, print_wrapped};
use operator_protocol::operator::{AuthorityState, OperatorOp, ShareSubmitReply, StatusReport};
use operator_protocol::session::{SessionPurpose, SessionRequest};
use quorum::ManifestChain;
use serde_json::{Value, json};

use super::open_unlock::OpenUnlock;
use super::watch::{self, UnlockWaitArgs};
use super::{by_email, fetch_request, restore_warning};
use crate::answers::keyboard::{self, FurtherHolders};
use crate::answers::turn::Respondent;
use crate::answers::{AwaitedHolder, OpenRequest};
use crate::change::reshare::answer::NewShareOptions;
use crate::cli::share_args::HolderShareArgs;
use crate::keys::HolderSecrets;
use crate::keys::sharefile::DecryptedShare;
use crate::terminal::{EchoTarget, HolderTurn, screens};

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
    pub socket: OperatorSocketArgs,
    #[command(flatten)]
    wait: UnlockWaitArgs,
}

const FILES: RequiredInput = RequiredInput {
    what: "a holder's key and share",
    remedy: "pass --holder-key, and --share or --paper; or run it on a terminal. If the holders are elsewhere, pass \
             --remote-holders",
};

pub fn run_unlock(args: UnlockArgs) -> Result {
    if args.remote_holders {
        args.check_restore(&args.socket.status()?)?;
        return by_email::run(&args.socket);
    }

    args.give_share().map_err(with_verdict)
}

impl UnlockArgs {
    fn check_restore(&self, status: &StatusReport) -> Result {
        restore_warning::print_restore_notice(status);
        if self.confirmed {
            return Ok(());
        }
        restore_warning::confirm_hsm_takeover(status, self.yes)
    }

    /// One holder's turn. The session opens only once the holder's files have, so that a mistake costs none of its time.
    fn give_share(&self) -> Result {
        // Mistakes in the holder's files come before an authority that does not answer.
        let early = self
            .socket
            .try_call(OperatorOp::Status {})
            .ok()
            .and_then(Result::ok);
        if let Some(status) = &early {
            self.check_restore(status)?;
        }
        let (key, share) = self.open_files()?;
        if early.is_none() {
            self.check_restore(&self.socket.status()?)?;
        }

        let mut open = OpenUnlock::new(&self.socket, fetch_request::open_or_join(&self.socket)?);
        let echo = if is_json() {
            EchoTarget::Stderr
        } else {
            EchoTarget::Stdout
        };
        let turn = HolderTurn::new(self.passphrase_file.is_some(), echo);
        let answer = Respondent::new(&key, Some(&share), self.seen.as_deref(), turn)
            .answer(&open.request(), &mut NewShareOptions::default())?
            .expect("a holder with a share has something to give");

        // Wipe the key and the share before the wait for other holders.
        drop((key, share));
        let reply = open.submit_share(answer.text.as_bytes())?;
        report(self, &open.request, &reply, &answer.report["asked"])
    }

    /// Opens the holder's key and share, and asks for whichever the command line does not name.
    fn open_files(&self) -> Result<(HolderSecrets, DecryptedShare)> {
        let unusable = |error| {
            self.source
                .unusable_error(error, || manifest_chain(&self.socket).ok())
        };
        let is_complete = self.holder_key.is_some() && self.source.is_named();
        if !is_complete {
            FILES.ensure_can_ask()?;
        }

        // Nobody should type a passphrase and only then learn that it was for nothing.
        if self.passphrase_file.is_none() {
            self.source.precheck().map_err(unusable)?;
        }
        if let Some(key_file) = self.holder_key.as_ref().filter(|_| is_complete) {
            if self.passphrase_file.is_none() && terminal_io::can_ask() {
                self.ensure_sealed()?;
            }
            let key = screens::open_key(key_file, self.passphrase_file.as_deref())?;
            let share = self.source.open(&key).map_err(unusable)?;
            return Ok((key, share));
        }

        let (awaited, chain) = self.ensure_sealed()?;
        let _quiet = EchoOffGuard::begin();
        let manifest = chain.current();
        let why = format!(
            "The D-TA {} is sealed, as after every start and every `dta lock`. It issues nothing until {} holders have \
             given their shares.",
            manifest.authority,
            manifest.unlock.threshold()
        );
        print_wrapped("", &why);

        let key = match &self.holder_key {
            Some(file) => screens::open_key(file, self.passphrase_file.as_deref())?,
            None => keyboard::call_holder(&awaited, FurtherHolders::UntilEnough)?
                .expect("only Ctrl-C ends this call"),
        };
        let share = if self.source.is_named() {
            self.source.open(&key).map_err(unusable)?
        } else {
            keyboard::ensure_awaited(&awaited, &key)?;
            keyboard::ask_for_share(&key, &chain, SessionPurpose::Unlock)?.ok_or_else(|| {
                usage("an unlock needs your share").remedy_is("let another holder run this command")
            })?
        };
        Ok((key, share))
    }

    /// The holders whose shares the authority needs, and its manifests.
    fn ensure_sealed(&self) -> Result<(Vec<AwaitedHolder>, ManifestChain)> {
        let status = self.socket.status()?;
        let chain = manifest_chain(&self.socket)?;
        if status.state == AuthorityState::Unlocked {
            let done = format!("{} is already unlocked", chain.current().authority);
            return Err(conflict(done).remedy_is("no more shares are needed"));
        }
        Ok((
            AwaitedHolder::unlockers(&chain.current().unlock, &status.accepted),
            chain,
        ))
    }
}

/// With `--json`, prints the verdict of a refused share, which is the command's result. Returns the error to report.
pub(crate) fn with_verdict(error: Error) -> Error {
    match error.downcast_ref::<ShareRefused>().filter(|_| is_json()) {
        Some(refused) => print_json(&json!({ "verdict": refused.verdict }))
            .err()
            .unwrap_or(error),
        None => error,
    }
}

fn report(
    args: &UnlockArgs,
    request: &SessionRequest,
    reply: &ShareSubmitReply,
    asked: &Value,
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
