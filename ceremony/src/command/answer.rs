//! `dta answer`: a holder answers any kind of request with this command.

use std::path::PathBuf;

use base::{Error, Exit, Result, files};
use control::armour::Armoured;
use control::change::ChangeRequest;
use control::consent::ConsentRequest;
use control::plan::PlannedChange;
use control::session::{SessionPurpose, SessionRequest};
use quorum::ManifestChain;

use crate::cli::copy_args::{ForCopies, ForCopy, Medium};
use crate::cli::share_args::{Given, ShareArgs};
use crate::join::answer::Signer;
use crate::terminal::{Needed, console, screens};
use crate::unlock::answering::{Answering, Outbox};
use crate::unlock::asking::{read_text, tell};
use crate::unlock::command::{Asker, Giver};

const PURPOSE: Needed = Needed {
    what: "the purpose that you were told",
    instead: "pass --purpose with unlock, drill, reshare, hsm-add, hsm-remove or split",
};

/// Answer a request that an operator sent you.
///
/// It works on any machine, without a socket or network. The request states its purpose: unlock, drill, reshare,
/// hsm-add, hsm-remove or split. You type that word before any key is opened. Answer only requests that you were told
/// to expect.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:\n  \
    dta answer request.txt --out answer.txt --share 5eed...-1-2-1.share --holder-key alice.holder\n  \
    dta answer request.txt --plan plan.toml --out answer.txt --holder-key erin.holder")]
pub struct AnswerArgs {
    /// The request (`-`: standard input).
    #[arg(value_name = "FILE")]
    request: PathBuf,
    /// The purpose that you were told. By default the tool prompts for it on a terminal.
    #[arg(long, value_name = "WORD")]
    purpose: Option<SessionPurpose>,
    /// The plan that you reviewed, for a reshare or a change of HSMs.
    #[arg(long, value_name = "FILE")]
    plan: Option<PathBuf>,
    /// Your key file.
    #[arg(long, value_name = "FILE")]
    holder_key: PathBuf,
    /// Take the key's passphrase from the first line of this file.
    #[arg(long, value_name = "FILE")]
    passphrase_file: Option<PathBuf>,
    /// Your share of the current set. A change of HSMs and a split do not open it.
    #[arg(long, value_name = "FILE")]
    share: Option<PathBuf>,
    /// Use a paper share instead: a file with its words or its scanned QR code, or `-` to type the words.
    #[arg(long, value_name = "FILE", conflicts_with = "share")]
    paper: Option<PathBuf>,
    /// Take the PIN of that share from the first line of this file.
    #[arg(long, value_name = "FILE")]
    pin_file: Option<PathBuf>,
    /// Keep the record of what you have seen of the authority in this file, instead of next to the key.
    #[arg(long, value_name = "FILE")]
    seen: Option<PathBuf>,
    /// Write the answer to this new file instead of standard output.
    #[arg(long, value_name = "FILE")]
    out: Option<PathBuf>,
    /// Print one JSON object.
    #[arg(long)]
    json: bool,
    /// The directory for your new share; created if missing.
    #[arg(long, value_name = "DIR", default_value = ".", help_heading = RESHARE)]
    dir: PathBuf,
    /// The PIN file for one copy of your new share, such as dave:2=FILE; repeat for each.
    #[arg(long, value_name = "HOLDER:COPY=FILE", help_heading = RESHARE)]
    new_pin_file: Vec<ForCopy<PathBuf>>,
    /// Make one copy on paper, such as dave:2=paper; repeat for each.
    #[arg(long, value_name = "HOLDER:[SET:]COPY=MEDIUM", help_heading = RESHARE)]
    onto: Vec<ForCopy<Medium>>,
    /// The file that will hold the scan of such a page. The tool waits up to 10 minutes for it. By default you type the
    /// words.
    #[arg(long, value_name = "HOLDER:[SET:]COPY=FILE", requires = "onto", help_heading = RESHARE)]
    paper_readback: Vec<ForCopy<PathBuf>>,
    /// Sign a waiver, so that this new holder need not confirm.
    #[arg(long, value_name = "NAME", help_heading = RESHARE)]
    waive: Vec<String>,
}

const RESHARE: &str = "In a reshare";

pub fn run_answer(args: &AnswerArgs) -> Result {
    let text = read_text(&args.request)?;
    args.out
        .as_deref()
        .map(files::refuse_existing)
        .transpose()?;
    match Armoured::request_in(&text) {
        Some(Armoured::ChangeRequest) => {
            let request = ChangeRequest::read(Armoured::ChangeRequest, &text)?;
            args.confirm(SessionPurpose::Reshare, &request.chain)?;
            crate::change::reshare::answer::run(&args.with_plan()?, request)
        }
        Some(Armoured::HsmRequest) => {
            let request = ChangeRequest::read(Armoured::HsmRequest, &text)?;
            let change = match request.session.session.purpose {
                SessionPurpose::HsmRemove => PlannedChange::Remove,
                _ => PlannedChange::Add,
            };
            args.confirm(change.purpose(), &request.chain)?;
            crate::change::hsms::answer::run(&args.with_plan()?, change, request)
        }
        Some(Armoured::SplitRequest) => args.consent(&ConsentRequest::from_armour(&text)?),
        _ => args.give_share(&SessionRequest::from_armour(&text)?),
    }
}

impl AnswerArgs {
    fn give_share(&self, request: &SessionRequest) -> Result {
        // Every other purpose comes with a plan. In this armour it is refused later, because it is not `unlock`.
        let purpose = match request.session.session.purpose {
            SessionPurpose::Drill => SessionPurpose::Drill,
            _ => SessionPurpose::Unlock,
        };
        if self.plan.is_some() {
            return Err(not_as_told(format!(
                "the request is for {purpose}, which has no plan"
            )));
        }
        let source = ShareArgs::first_of(&self.given()).ok_or_else(|| {
            Error::new(
                Exit::Usage,
                format!("the request is for {purpose}, which needs your share"),
            )
            .remedy_is("pass --share FILE, or --paper - to type in a paper share")
        })?;
        self.confirm(purpose, &request.chain)?;
        let giver = Giver {
            seen: self.seen.as_deref(),
            key_file: &self.holder_key,
            passphrase_file: self.passphrase_file.as_deref(),
            purpose,
            asker: Asker::Text(request),
            outbox: self.outbox(),
        };
        giver.write_answer(&source)
    }

    fn consent(&self, request: &ConsentRequest) -> Result {
        if self.plan.is_some() {
            return Err(not_as_told(
                "the request is for split, which has no plan".to_owned(),
            ));
        }
        self.confirm(SessionPurpose::Split, &request.chain)?;
        let signer = Signer {
            key: &screens::open_key(&self.holder_key, self.passphrase_file.as_deref())?,
            key_file: &self.holder_key,
            seen: self.seen.as_deref(),
            asks: self.passphrase_file.is_none() && console::can_ask(),
        };
        signer.write_answer(request, self.outbox())
    }

    /// Asks the holder to name the purpose. The node key's signature on it is checked with the rest of the request.
    fn confirm(&self, purpose: SessionPurpose, chain: &ManifestChain) -> Result {
        match self.purpose {
            Some(told) if told == purpose => return Ok(()),
            Some(told) => {
                return Err(not_as_told(format!(
                    "the request is for {purpose}, but you were told {told}"
                )));
            }
            None => {}
        }
        tell(&format!(
            "This request from {} is for: {purpose}. {}",
            chain.current().authority,
            purpose.meaning()
        ))?;
        // Never repeat the input: the holder may have typed a passphrase out of habit.
        let typed = console::ask("If that is what you were told, type the word: ", PURPOSE)?;
        match typed.eq_ignore_ascii_case(purpose.as_str()) {
            true => Ok(()),
            false => Err(not_as_told(format!(
                "the request is for {purpose}, but you typed something else"
            ))),
        }
    }

    fn with_plan(&self) -> Result<Answering<'_>> {
        let plan = self.plan.as_deref().ok_or_else(|| {
            Error::new(Exit::Usage, "this request needs a plan")
                .remedy_is("pass --plan with the file that you reviewed")
        })?;
        Ok(Answering {
            plan,
            given: self.given(),
            seen: self.seen.as_deref(),
            copies: ForCopies {
                pin_files: &self.new_pin_file,
                onto: &self.onto,
                scans: &self.paper_readback,
            },
            waived: &self.waive,
            directory: &self.dir,
            outbox: self.outbox(),
        })
    }

    fn given(&self) -> Given<'_> {
        Given {
            shares: self.share.as_slice(),
            pages: self.paper.as_slice(),
            pin_files: self.pin_file.as_slice(),
            holder_keys: std::slice::from_ref(&self.holder_key),
            passphrase_files: self.passphrase_file.as_slice(),
        }
    }

    fn outbox(&self) -> Outbox<'_> {
        Outbox {
            file: self.out.as_deref(),
            json: self.json,
        }
    }
}

fn not_as_told(message: String) -> Error {
    Error::new(Exit::Refused, message)
        .remedy_is("nothing was opened; ask the operator what the request is for before you answer")
}
