//! `dta answer`: a holder answers any kind of request with this command.

mod batch;
mod discovery;
mod reviewed_plan;

use std::path::{Path, PathBuf};

use base::error::usage;
use base::files::{self, FileVisibility};
use base::{Error, ExitKind, Result};
use cli_support::ignored_args;
use cli_support::output::{is_json, print_json};
use cli_support::terminal_io::{self, EchoOffGuard, RequiredInput};
use holder::RequestToHolder;
use operator_protocol::session::SessionPurpose;
use quorum::ShareHeader;
use serde_json::{Value, json};

use self::discovery::OpenedFiles;
use crate::answers::turn::{Answer, Respondent};
use crate::change::hsms::command::read_hsm_plan;
use crate::change::reshare::answer::NewShareOptions;
use crate::cli::parse_name_and_fingerprint;
use crate::cli::plan_file::PlanFile;
use crate::cli::share_args::{HolderFiles, HolderShareArgs};
use crate::cli::share_copy_args::{
    ShareCopyArg, ShareCopyFlags, ShareCopySettings, ShareMediumArg,
};
use crate::keys::HolderSecrets;
use crate::keys::sharefile::DecryptedShare;
use crate::terminal::{EchoTarget, HolderTurn, screens};
use crate::unlock::command::with_verdict;
use crate::unlock::fetch_request::{eprint_wrapped, read_text};

const PURPOSE: RequiredInput = RequiredInput {
    what: "the expected purpose of the request",
    remedy: "pass --purpose with unlock, drill, reshare, hsm-add, hsm-remove or split",
};

/// Answer a request that an operator sent you.
///
/// It works on any machine, without a socket or network. The request states its purpose: unlock, drill, reshare,
/// hsm-add, hsm-remove or split. You type that word before any key is decrypted. Answer only requests that you were
/// told to expect.
///
/// At a terminal you need no flag. The tool asks for your key file and its passphrase, and finds your share. It asks for
/// the plan that you reviewed, unless you have approved that plan, or keep it beside your key file and the request
/// elsewhere.
///
/// Several requests need your passphrase only once. The tool finds each request's share and plan among the files that
/// you pass. It reports any request that it cannot answer, and answers the others.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:\n  \
    dta answer request.txt\n  \
    dta answer request.txt --out answer.txt --share 5eed...-1-2-1.share --holder-key alice.holder\n  \
    dta answer request.txt --plan plan.toml --out answer.txt --holder-key erin.holder\n  \
    dta answer east.txt west.txt --share east.share --share west.share --out answers --holder-key alice.holder")]
pub struct AnswerArgs {
    /// One or more request files (`-`: standard input).
    #[arg(value_name = "FILE", required = true)]
    requests: Vec<PathBuf>,
    /// The purpose that the operator told you to expect: once for all requests, or once for each, in their order. By
    /// default the tool prompts for it on a terminal.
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
    /// Your current share; repeat for each D-TA. For an HSM change or a key split, the share is used only to verify the
    /// request.
    #[arg(long, value_name = "FILE")]
    share: Vec<PathBuf>,
    /// Use a paper share instead: a file with its words or its scanned QR code, or `-` to type the words.
    #[arg(long, value_name = "FILE")]
    paper: Vec<PathBuf>,
    /// Take the PIN of that share from the first line of this file. For different PINs, repeat it for each --share, then
    /// for each --paper.
    #[arg(long, value_name = "FILE")]
    pin_file: Vec<PathBuf>,
    /// Confirm that a share beside a ceremony's transcript is the holder's own copy, which is the one that a drill must
    /// test.
    #[arg(long)]
    own_copy: bool,
    /// Use this checkpoint file, which records the authority's last known state, instead of the one next to the key.
    #[arg(long, value_name = "FILE")]
    seen: Option<PathBuf>,
    /// Write the answer to this new file instead of standard output. For several requests, name a directory. If the
    /// tool has asked for your key file, it also chooses a name for the answer file.
    #[arg(long, value_name = "FILE")]
    out: Option<PathBuf>,
    /// The directory for your new share and the key history; created if missing [default: the current one, and that of your key file].
    #[arg(long, value_name = "DIR", help_heading = RESHARE)]
    dir: Option<PathBuf>,
    /// The PIN file for one copy of your new share, such as dave:2=FILE; repeat for each.
    #[arg(long, value_name = "HOLDER:COPY=FILE", help_heading = RESHARE)]
    new_pin_file: Vec<ShareCopyArg<PathBuf>>,
    /// Make one copy on paper, such as dave:2=paper; repeat for each.
    #[arg(long, value_name = "HOLDER:[SET:]COPY=MEDIUM", help_heading = RESHARE)]
    onto: Vec<ShareCopyArg<ShareMediumArg>>,
    /// The file that will hold the scan of a paper share. The tool waits up to 10 minutes for it. By default you type
    /// the words.
    #[arg(long, value_name = "HOLDER:[SET:]COPY=FILE", requires = "onto", help_heading = RESHARE)]
    paper_readback: Vec<ShareCopyArg<PathBuf>>,
    /// Sign a waiver, so that this new holder need not confirm their new share.
    #[arg(long, value_name = "NAME", help_heading = RESHARE)]
    waive: Vec<String>,
    /// For non-interactive consent: the six-word fingerprint that a new holder or an approver has read out; repeat for
    /// each. At a terminal, the tool prompts for the fingerprints.
    #[arg(long = "fingerprint", alias = "heard", value_name = "NAME=WORDS", value_parser = parse_name_and_fingerprint, requires = "passphrase_file", help_heading = RESHARE)]
    heard: Vec<(String, String)>,
}

const RESHARE: &str = "In a reshare";

pub fn run_answer(mut args: AnswerArgs) -> Result {
    if args.holder_key.is_none() {
        discovery::KEY_FILE.ensure_can_ask()?;
    }
    args.check_counts()?;

    let read = |file: &PathBuf| RequestToHolder::parse(&read_text(file)?);
    let mut requests = Vec::from_iter(args.requests.iter().map(read));

    // An unexpected request may be an attack, so it must not be reported as a wrong flag.
    if let ([Ok(request)], [expected]) = (&requests[..], &args.purpose[..]) {
        confirm_purpose(request, Some(*expected))?;
    }
    if requests.iter().all(Result::is_ok) {
        args.ensure_all_used(&Vec::from_iter(requests.iter().flatten()))?;
    }
    let is_guided = discovery::is_needed(&args, &Vec::from_iter(requests.iter().flatten()));
    let _quiet = (args.turn() == HolderTurn::AtTerminal).then(EchoOffGuard::begin);

    if requests.len() > 1 {
        let mut opened = None;
        if is_guided {
            requests = batch::confirm_purposes(&args, requests)?;
            if args.holder_key.is_none() {
                args.out.get_or_insert_with(|| ".".into());
            }
            if requests.iter().any(Result::is_ok) {
                let confirmed = Vec::from_iter(requests.iter().flatten());
                opened = Some(discovery::ask_for_files(&mut args, &confirmed)?);
            }
        }
        return batch::run(&args, requests, opened);
    }

    let request = requests.remove(0)?;
    args.check_single(&request, is_guided)?;
    let opened = is_guided.then(|| discovery::ask_for_files(&mut args, &[&request]));
    args.answer_single(&request, opened.transpose()?)
        .map_err(with_verdict)
}

impl AnswerArgs {
    fn check_counts(&self) -> Result {
        if self.requests.len() > 1 {
            return batch::check_counts(self);
        }

        let shares = HolderShareArgs::all_from(&self.holder_files());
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

    /// Refuses the flags that none of the `requests` has a use for.
    fn ensure_all_used(&self, requests: &[&RequestToHolder]) -> Result {
        let mode = match requests {
            [only] => format!("for a request whose purpose is {}", only.purpose()),
            _ => "for these requests".to_owned(),
        };

        let has_drill = requests
            .iter()
            .any(|it| it.purpose() == SessionPurpose::Drill);
        ignored_args::ensure_absent(&[("--own-copy", self.own_copy && !has_drill)], &mode)?;

        let has_reshare = requests
            .iter()
            .any(|it| matches!(it, RequestToHolder::Reshare(_)));
        if has_reshare {
            return Ok(());
        }
        let has_hsms = requests
            .iter()
            .any(|it| matches!(it, RequestToHolder::Hsms(..)));
        let has_removal = requests
            .iter()
            .any(|it| it.purpose() == SessionPurpose::HsmRemove);
        let opens_a_share = requests
            .iter()
            .any(|it| matches!(it, RequestToHolder::Share(_)));

        // A single request that has no plan is refused with one.
        let has_spare_plan = !self.plan.is_empty() && !has_hsms && self.requests.len() > 1;
        let arguments = [
            ("--plan", has_spare_plan),
            ("--pin-file", !self.pin_file.is_empty() && !opens_a_share),
            (
                "--dir",
                self.dir.as_ref().is_some_and(|dir| dir != Path::new(".")) && !has_removal,
            ),
            ("--new-pin-file", !self.new_pin_file.is_empty()),
            ("--onto", !self.onto.is_empty()),
            ("--paper-readback", !self.paper_readback.is_empty()),
            ("--waive", !self.waive.is_empty()),
            ("--fingerprint", !self.heard.is_empty()),
        ];
        ignored_args::ensure_absent(&arguments, &mode)
    }

    /// The checks that come before any prompt for a file or a passphrase.
    fn check_single(&self, request: &RequestToHolder, is_guided: bool) -> Result {
        self.out.as_deref().map(files::ensure_absent).transpose()?;

        let shares = HolderShareArgs::all_from(&self.holder_files());
        let purpose = request.purpose();
        if matches!(
            request,
            RequestToHolder::Share(_) | RequestToHolder::Split(_)
        ) && !self.plan.is_empty()
        {
            return Err(unexpected_request(format!(
                "the request is for {purpose}, which has no plan"
            )));
        }
        if matches!(request, RequestToHolder::Share(_)) && shares.is_empty() && !is_guided {
            return Err(share_needed(purpose));
        }
        if is_guided {
            shares.iter().try_for_each(HolderShareArgs::precheck)?;
        }

        // An operator must not pass off an unlock or a reshare as a drill.
        confirm_purpose(request, self.purpose.first().copied())?;
        if purpose == SessionPurpose::Drill {
            self.holder_files().ensure_own_copies(self.own_copy)?;
        }
        Ok(())
    }

    /// Answers with the files on the command line, and those that the holder has `opened` at the terminal.
    fn answer_single(&self, request: &RequestToHolder, opened: Option<OpenedFiles>) -> Result {
        let out = self.out.as_deref();
        let plan = self.plan.first().map(PathBuf::as_path);
        let mut new_shares = self.check_plan(request, plan, is_json())?;
        // If the answer goes to standard output, nothing else may.
        if out.is_none() {
            terminal_io::redirect_to_stderr();
        }

        let named = HolderShareArgs::all_from(&self.holder_files()).pop();
        let unusable = |source: &HolderShareArgs, error| {
            source.unusable_error(error, || Some(request.chain().clone()))
        };
        // Nobody should type a passphrase and only then learn that it was for nothing.
        if let Some(source) = named.as_ref().filter(|_| self.passphrase_file.is_none()) {
            source.precheck().map_err(|error| unusable(source, error))?;
        }
        let (key, mut share) = match opened {
            Some(OpenedFiles { key, mut shares }) => (key, shares.pop()),
            None => (self.open_key()?, None),
        };

        let mut header = None;
        if let Some(source) = &named {
            let decrypted = source
                .decrypt(&key)
                .map_err(|error| unusable(source, error))?;
            match request {
                RequestToHolder::Share(_) | RequestToHolder::Reshare(_) => {
                    let opened = source.with_pin(decrypted);
                    share = Some(opened.map_err(|error| unusable(source, error))?);
                }
                // These only verify the request with the share, which needs no PIN.
                RequestToHolder::Hsms(..) | RequestToHolder::Split(_) => {
                    header = Some(decrypted.header());
                }
            }
        }

        let holder = self.respondent(&key, share.as_ref(), header);
        let answer = take_turn(&holder, request, &mut new_shares)?;
        deliver(answer, out, is_json()).map(drop)
    }

    /// Compares the request's plan, if it has one, with the `reviewed` one, so that a mismatch shows before the passphrase
    /// prompt. Returns how the holder takes a new share.
    fn check_plan(
        &self,
        request: &RequestToHolder,
        reviewed: Option<&Path>,
        json: bool,
    ) -> Result<NewShareOptions<'_>> {
        let Some(change) = request.change() else {
            return Ok(NewShareOptions::default());
        };
        let file =
            PlanFile::read(reviewed.ok_or_else(plan_needed)?)?.matching_request(&change.plan);

        let options = NewShareOptions {
            directory: self.dir.clone().unwrap_or_else(|| ".".into()),
            is_holders_choice: self.dir.is_some(),
            ..NewShareOptions::default()
        };
        if let RequestToHolder::Hsms(kind, _) = request {
            let (_, text) = read_hsm_plan(*kind, file, json)?;
            change.compare_plan(&text)?;
            return Ok(options);
        }
        let plan = file.plan(json)?;
        change.compare_plan(&file.text)?;

        let flags = ShareCopyFlags {
            pin_files: &self.new_pin_file,
            onto: &self.onto,
            scans: &self.paper_readback,
        };
        Ok(NewShareOptions {
            copies: ShareCopySettings::read(flags, &plan, self.holder_files().is_interactive())?,
            fingerprints: &self.heard,
            ..options
        })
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
    fn turn(&self) -> HolderTurn {
        self.holder_files().turn(EchoTarget::Stderr)
    }

    fn respondent<'a>(
        &'a self,
        key: &'a HolderSecrets,
        share: Option<&'a DecryptedShare>,
        header: Option<ShareHeader>,
    ) -> Respondent<'a> {
        Respondent {
            header,
            waived: &self.waive,
            ..Respondent::new(key, share, self.seen.as_deref(), self.turn())
        }
    }

    fn holder_files(&self) -> HolderFiles<'_> {
        HolderFiles {
            shares: &self.share,
            pages: &self.paper,
            pin_files: &self.pin_file,
            holder_keys: self.holder_key.as_slice(),
            passphrase_files: self.passphrase_file.as_slice(),
        }
    }
}

/// Like [`Respondent::answer`], but it is a mistake to have nothing to give or to take.
fn take_turn(
    holder: &Respondent<'_>,
    request: &RequestToHolder,
    new_shares: &mut NewShareOptions<'_>,
) -> Result<Answer> {
    holder.answer(request, new_shares)?.ok_or_else(|| {
        if let RequestToHolder::Share(_) = request {
            return share_needed(request.purpose());
        }
        let message = format!(
            "{} is not a new holder, and cannot consent without the old share",
            holder.key.name()
        );
        Error::new(ExitKind::Refused, message).remedy_is(
            "pass --share with your current share, or use the key that is listed in the plan",
        )
    })
}

/// Writes the answer to the new file `out`, or else to standard output. Returns the whole report, which `json` prints.
fn deliver(answer: Answer, out: Option<&Path>, json: bool) -> Result<Value> {
    let mut report = answer.report;
    let mut advice = answer.advice;
    match out {
        Some(path) => {
            files::create(path, answer.text.as_bytes(), FileVisibility::Public)?;
            report["answer_file"] = json!(path.to_string_lossy());
            advice.push(format!(
                "Wrote {}. Send it to the operator before the request expires. Any channel will do, because it has no \
                 secret that others can read.",
                path.display()
            ));
        }
        None if json => report["answer"] = json!(answer.text),
        None => print!("{}", answer.text),
    }
    if answer.needs_another {
        advice.push(
            "You have no new share yet. The operator will send you the request again; answer that too.".to_owned(),
        );
    }

    match json {
        true => print_json(&report)?,
        false => advice.iter().try_for_each(|line| eprint_wrapped(line))?,
    }
    Ok(report)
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

fn unexpected_request(message: String) -> Error {
    Error::new(ExitKind::Refused, message).remedy_is(
        "nothing was decrypted; ask the operator what the request is for before you answer",
    )
}

/// Asks the holder to name the purpose. The node key's signature on it is checked with the rest of the request.
fn confirm_purpose(request: &RequestToHolder, expected: Option<SessionPurpose>) -> Result {
    let purpose = request.purpose();
    match expected {
        Some(expected) if expected == purpose => return Ok(()),
        Some(expected) => {
            return Err(unexpected_request(format!(
                "the request is for {purpose}, but you expected {expected}"
            )));
        }
        None => {}
    }

    eprint_wrapped(&format!(
        "This request from {} is for: {purpose}. {}",
        request.chain().current().authority,
        purpose.effect()
    ))?;

    // Never repeat the input: the holder may have typed a passphrase out of habit.
    let mut typed = String::new();
    while typed.is_empty() {
        let prompt = "If the operator told you to expect that purpose, type the word: ";
        typed = terminal_io::ask(prompt, PURPOSE)?;
    }
    match typed.eq_ignore_ascii_case(purpose.as_str()) {
        true => Ok(()),
        false => Err(unexpected_request(format!(
            "the request is for {purpose}, but you typed something else"
        ))),
    }
}
