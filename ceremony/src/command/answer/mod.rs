//! `dta answer`: a holder answers any kind of request with this command.

mod at_hand;
mod visit;

use std::path::{Path, PathBuf};

use base::error::usage;
use base::{Error, Exit, Result, files};
use cli_support::console::{self, Needed};
use cli_support::output::is_json;
use holder::Request;
use operator_protocol::session::{SessionPurpose, SessionRequest};
use quorum::ShareHeader;

use crate::change::{hsms, reshare};
use crate::cli::copy_args::{ForCopies, ForCopy, Medium};
use crate::cli::name_and_words;
use crate::cli::share_args::{Given, ShareArgs};
use crate::join::answer::Signer;
use crate::keys::HolderSecrets;
use crate::terminal::{Echo, Turn, screens};
use crate::unlock::answering::{Answering, Outbox};
use crate::unlock::asking::{read_text, tell};
use crate::unlock::command::{Asker, Giver};
use crate::unlock::vouching;

const PURPOSE: Needed = Needed {
    what: "the purpose that you were told",
    instead: "pass --purpose with unlock, drill, reshare, hsm-add, hsm-remove or split",
};

/// Answer a request that an operator sent you.
///
/// It works on any machine, without a socket or network. The request states its purpose: unlock, drill, reshare,
/// hsm-add, hsm-remove or split. You type that word before any key is opened. Answer only requests that you were told
/// to expect.
///
/// At a terminal, the tool offers the key file, share and plan that it finds, and you need no flag.
///
/// Several requests need your passphrase only once. The tool finds each one's share and plan among those that you pass.
/// It names a request that it cannot answer, and answers the others.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:\n  \
    dta answer request.txt\n  \
    dta answer request.txt --out answer.txt --share 5eed...-1-2-1.share --holder-key alice.holder\n  \
    dta answer request.txt --plan plan.toml --out answer.txt --holder-key erin.holder\n  \
    dta answer east.txt west.txt --share east.share --share west.share --out answers --holder-key alice.holder")]
pub struct AnswerArgs {
    /// The request (`-`: standard input), or several.
    #[arg(value_name = "FILE", required = true)]
    requests: Vec<PathBuf>,
    /// The purpose that you were told: once for all requests, or once for each, in their order. By default the tool prompts for it on a terminal.
    #[arg(long, value_name = "WORD")]
    purpose: Vec<SessionPurpose>,
    /// The plan that you reviewed, for a reshare or a change of HSMs; repeat for each.
    #[arg(long, value_name = "FILE")]
    plan: Vec<PathBuf>,
    /// Your key file.
    #[arg(long, value_name = "FILE")]
    holder_key: Option<PathBuf>,
    /// Take the key's passphrase from the first line of this file.
    #[arg(long, value_name = "FILE", requires = "holder_key")]
    passphrase_file: Option<PathBuf>,
    /// Your share of the current set; repeat for each D-TA. A change of HSMs and a split only check the request against it.
    #[arg(long, value_name = "FILE")]
    share: Vec<PathBuf>,
    /// Use a paper share instead: a file with its words or its scanned QR code, or `-` to type the words.
    #[arg(long, value_name = "FILE")]
    paper: Vec<PathBuf>,
    /// Take the PIN of that share from the first line of this file. For different PINs, repeat it for each --share, then
    /// for each --paper.
    #[arg(long, value_name = "FILE")]
    pin_file: Vec<PathBuf>,
    /// Keep the record of what you have seen of the authority in this file, instead of next to the key.
    #[arg(long, value_name = "FILE")]
    seen: Option<PathBuf>,
    /// Write the answer to this new file instead of standard output. For several requests, name a directory. If the
    /// tool has asked for your key file, it names the answer itself.
    #[arg(long, value_name = "FILE")]
    out: Option<PathBuf>,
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
    /// For a script that consents: the six words that a new holder or an approver has read out; repeat for each. Without
    /// this flag, a script does not check their keys. At a terminal, the tool prompts for the words.
    #[arg(long, value_name = "NAME=WORDS", value_parser = name_and_words, requires = "passphrase_file", help_heading = RESHARE)]
    heard: Vec<(String, String)>,
}

const RESHARE: &str = "In a reshare";

pub fn run_answer(mut args: AnswerArgs) -> Result {
    if args.holder_key.is_none() {
        at_hand::KEY_FILE.check()?;
    }
    args.check_counts()?;

    let read = |file: &PathBuf| Request::parse(&read_text(file)?);
    let mut requests = Vec::from_iter(args.requests.iter().map(read));
    args.warn_of_ignored(&Vec::from_iter(requests.iter().flatten()));
    if requests.len() > 1 {
        at_hand::offer(&mut args, &Vec::from_iter(requests.iter().flatten()))?;
        return visit::run(&args, requests);
    }

    let request = requests.remove(0)?;
    at_hand::offer(&mut args, &[&request])?;
    args.answer_one(&request)
}

impl AnswerArgs {
    fn check_counts(&self) -> Result {
        if self.requests.len() > 1 {
            return visit::check_counts(self);
        }

        let shares = ShareArgs::each_of(&self.given());
        let counts = [
            shares.len(),
            self.pin_file.len(),
            self.plan.len(),
            self.purpose.len(),
        ];
        if counts.iter().any(|count| *count > 1) {
            return Err(usage(
                "one request takes at most one purpose, one plan, one share and one PIN",
            )
            .remedy_is("pass only one --purpose, --plan, --pin-file, and --share or --paper"));
        }
        Ok(())
    }

    /// Warns of the flags that none of the `requests` has a use for.
    fn warn_of_ignored(&self, requests: &[&Request]) {
        let Some(first) = requests.first() else {
            return;
        };
        let mode = match requests {
            [_] => format!("for a request whose purpose is {}", first.purpose()),
            _ => "for these requests".to_owned(),
        };

        let has_reshare = requests.iter().any(|it| matches!(it, Request::Reshare(_)));
        if has_reshare {
            return;
        }
        let has_hsms = requests.iter().any(|it| matches!(it, Request::Hsms(..)));
        let opens_a_share = requests.iter().any(|it| matches!(it, Request::Share(_)));

        // A single request that has no plan is refused with one.
        let has_spare_plan = !self.plan.is_empty() && !has_hsms && self.requests.len() > 1;
        let arguments = [
            ("--plan", has_spare_plan),
            ("--pin-file", !self.pin_file.is_empty() && !opens_a_share),
            ("--dir", self.dir != Path::new(".")),
            ("--new-pin-file", !self.new_pin_file.is_empty()),
            ("--onto", !self.onto.is_empty()),
            ("--paper-readback", !self.paper_readback.is_empty()),
            ("--waive", !self.waive.is_empty()),
            ("--heard", !self.heard.is_empty()),
        ];
        cli_support::ignored::warn_of_given(&arguments, &mode);
    }

    fn answer_one(&self, request: &Request) -> Result {
        self.out
            .as_deref()
            .map(files::refuse_existing)
            .transpose()?;

        let shares = ShareArgs::each_of(&self.given());
        let purpose = request.purpose();
        if matches!(request, Request::Share(_) | Request::Split(_)) && !self.plan.is_empty() {
            return Err(not_as_told(format!(
                "the request is for {purpose}, which has no plan"
            )));
        }
        if matches!(request, Request::Share(_)) && shares.is_empty() {
            return Err(share_needed(purpose));
        }

        confirm(request, self.purpose.first().copied())?;
        if purpose == SessionPurpose::Drill {
            self.given().expect_own_copies()?;
        }

        let outbox = Outbox {
            file: self.out.as_deref(),
            json: is_json(),
        };
        let with_plan = || {
            self.plan
                .first()
                .map(|plan| self.answering(plan, outbox))
                .ok_or_else(plan_needed)
        };

        match request {
            Request::Share(request) => self
                .giver(request, purpose, outbox)
                .write_answer(&shares[0]),
            Request::Reshare(request) => reshare::answer::run(&with_plan()?, request),
            Request::Hsms(change, request) => hsms::answer::run(&with_plan()?, *change, request),
            Request::Split(request) => {
                let (key, share) = vouching::open_key(&self.given(), &request.chain)?;
                self.signer(&key, share.as_ref())
                    .write_answer(request, outbox)
                    .map(drop)
            }
        }
    }

    fn key_file(&self) -> &Path {
        self.holder_key
            .as_deref()
            .expect("the holder has named the key file, or picked one")
    }

    fn open_key(&self) -> Result<HolderSecrets> {
        Ok(screens::open_key(
            self.key_file(),
            self.passphrase_file.as_deref(),
        )?)
    }

    /// How the holder agrees. Standard output may carry the answer.
    fn turn(&self) -> Turn {
        self.given().turn(Echo::Stderr)
    }

    fn giver<'a>(
        &'a self,
        request: &'a SessionRequest,
        purpose: SessionPurpose,
        outbox: Outbox<'a>,
    ) -> Giver<'a> {
        Giver {
            seen: self.seen.as_deref(),
            key_file: self.key_file(),
            passphrase_file: self.passphrase_file.as_deref(),
            purpose,
            asker: Asker::Text(request),
            outbox,
        }
    }

    fn signer<'a>(&'a self, key: &'a HolderSecrets, share: Option<&'a ShareHeader>) -> Signer<'a> {
        Signer {
            key,
            share,
            key_file: self.key_file(),
            seen: self.seen.as_deref(),
            turn: self.turn(),
        }
    }

    fn answering<'a>(&'a self, plan: &'a Path, outbox: Outbox<'a>) -> Answering<'a> {
        Answering {
            plan,
            given: self.given(),
            seen: self.seen.as_deref(),
            copies: ForCopies {
                pin_files: &self.new_pin_file,
                onto: &self.onto,
                scans: &self.paper_readback,
            },
            waived: &self.waive,
            heard: &self.heard,
            directory: &self.dir,
            outbox,
        }
    }

    fn given(&self) -> Given<'_> {
        Given {
            shares: &self.share,
            pages: &self.paper,
            pin_files: &self.pin_file,
            holder_keys: self.holder_key.as_slice(),
            passphrase_files: self.passphrase_file.as_slice(),
        }
    }
}

fn share_needed(purpose: SessionPurpose) -> Error {
    usage(format!(
        "the request is for {purpose}, which needs your share"
    ))
    .remedy_is("pass --share FILE, or --paper - to type in a paper share")
}

fn plan_needed() -> Error {
    usage("this request needs a plan").remedy_is("pass --plan with the file that you reviewed")
}

fn not_as_told(message: String) -> Error {
    Error::new(Exit::Refused, message)
        .remedy_is("nothing was opened; ask the operator what the request is for before you answer")
}

/// Asks the holder to name the purpose. The node key's signature on it is checked with the rest of the request.
fn confirm(request: &Request, told: Option<SessionPurpose>) -> Result {
    let purpose = request.purpose();
    match told {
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
        request.chain().current().authority,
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
