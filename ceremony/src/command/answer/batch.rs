//! Answers several requests in one batch, so that the holder decrypts their key only once.
//!
//! First every request gets the checks that need no key. Then the key and the shares are opened, and each request that
//! is left is shown and answered. A request that fails is named, and the others go on.

use std::path::{Path, PathBuf};

use base::error::{error_chain, refused, usage};
use base::plural::pluralise;
use base::{Error, Result, files};
use cli_support::output::{is_json, print_json};
use cli_support::terminal_io::{self, PromptError};
use holder::RequestToHolder;
use operator_protocol::change::{ManifestChangeRequest, verify_proposal};
use operator_protocol::plan::HsmChangePlan;
use operator_protocol::session::SessionPurpose;
use quorum::{ManifestChain, ShareHeader};
use serde_json::{Value, json};

use super::discovery::{OpenedFiles, holds_a_share};
use super::{AnswerArgs, confirm_purpose, deliver, plan_needed, share_needed, take_turn};
use crate::answers::turn::plan_of;
use crate::change::reshare::answer::NewShareOptions;
use crate::change::reshare::review_proposal;
use crate::cli::plan_file::PlanFile;
use crate::cli::share_args::HolderShareArgs;
use crate::keys::HolderSecrets;
use crate::keys::sharefile::{DecryptedShare, ShareFileContents};
use crate::terminal::{ShareInputError, screens};
use crate::unlock::fetch_request::{eprint_lines, eprint_wrapped};
use crate::unlock::{HolderCheckpointFile, HolderCheckpointStore, verify_session};

pub(super) fn check_counts(args: &AnswerArgs) -> Result {
    check_count(
        "--purpose",
        args.purpose.len(),
        "request",
        args.requests.len(),
    )?;
    check_count(
        "--pin-file",
        args.pin_file.len(),
        "share",
        args.share.len() + args.paper.len(),
    )
}

/// Has the holder confirm each request's purpose. A request whose purpose is not confirmed becomes an error.
pub(super) fn confirm_purposes(
    args: &AnswerArgs,
    mut requests: Vec<Result<RequestToHolder>>,
) -> Result<Vec<Result<RequestToHolder>>> {
    let mut expected = args.purpose.iter().copied().cycle();
    for request in &mut requests {
        let expected = expected.next();
        if let Ok(parsed) = &*request
            && let Err(error) = confirm_purpose(parsed, expected)
        {
            *request = Err(propagate_interrupt(error)?);
        }
    }
    Ok(requests)
}

/// `requests` has what each of the files on the command line contains. A holder who has `opened` files at the terminal
/// has been through [`confirm_purposes`].
pub(super) fn run(
    args: &AnswerArgs,
    requests: Vec<Result<RequestToHolder>>,
    opened: Option<OpenedFiles>,
) -> Result {
    let directory = args.out.as_deref().ok_or_else(|| {
        usage("to answer several requests, you must specify a directory for the answer files")
            .remedy_is("pass --out with a directory")
    })?;
    files::create_directories(directory)?;
    if is_json() {
        terminal_io::redirect_to_stderr();
    }

    let mut batch = AnswerBatch {
        args,
        directory,
        opened,
        shares: Vec::new(),
        headers: Vec::new(),
        plans: Vec::new(),
        lacks_a_share: false,
        answered: Vec::new(),
        unanswered: Vec::new(),
    };
    let ended = batch.answer_all(requests);
    batch.report(ended)
}

fn check_count(flag: &str, given: usize, what: &str, wanted: usize) -> Result {
    if given <= 1 || given == wanted {
        return Ok(());
    }

    Err(usage(format!(
        "found {flag} {}, but the number of {what}s is {wanted}",
        pluralise(given, "time")
    ))
    .remedy_is(format!(
        "pass {flag} once for all, or once for each {what}, in their order"
    )))
}

struct AnswerBatch<'a> {
    args: &'a AnswerArgs,
    directory: &'a Path,
    opened: Option<OpenedFiles>,
    shares: Vec<HolderShareArgs>,
    /// The header of each share, once the key has decrypted it.
    headers: Vec<ShareHeader>,
    plans: Vec<&'a Path>,
    /// Whether one of the shares on the command line cannot be used.
    lacks_a_share: bool,
    /// The reports for `--json`.
    answered: Vec<Value>,
    unanswered: Vec<(&'a Path, Error)>,
}

/// A request that has passed the checks that need no key.
struct PrecheckedRequest<'a> {
    file: &'a Path,
    request: RequestToHolder,
    new_shares: NewShareOptions<'a>,
    out: PathBuf,
}

impl<'a> AnswerBatch<'a> {
    fn answer_all(&mut self, requests: Vec<Result<RequestToHolder>>) -> Result {
        let args = self.args;
        self.precheck_files()?;
        // Nobody is asked for a key file if every request has failed already.
        let seen = match &args.holder_key {
            Some(key) => HolderCheckpointStore::for_key(key, args.seen.as_deref()).load()?,
            None => HolderCheckpointFile::default(),
        };

        let mut waiting = Vec::new();
        let mut expected = args.purpose.iter().copied().cycle();
        for (file, request) in args.requests.iter().zip(requests) {
            let expected = expected.next();
            match request.and_then(|request| self.check(file, request, expected, &seen, &waiting)) {
                Ok(one) => waiting.push(one),
                Err(error) => self.skip_request(file, error)?,
            }
        }
        if waiting.is_empty() {
            return Ok(());
        }

        let (key, mut shares) = match self.opened.take() {
            Some(OpenedFiles { key, shares }) => (key, shares),
            None => (args.open_key()?, Vec::new()),
        };
        shares.extend(self.open_shares(&key, &waiting)?);

        for one in &mut waiting {
            eprint_lines(&[String::new(), format!("{}:", one.file.display())])?;
            match self.answer(one, &key, &shares) {
                Ok(mut report) => {
                    report["request"] = json!(one.file.to_string_lossy());
                    self.answered.push(report);
                }
                Err(error) => self.skip_request(one.file, error)?,
            }
        }
        Ok(())
    }

    /// Keeps the shares and plans that can be read.
    fn precheck_files(&mut self) -> Result {
        let args = self.args;
        for share in HolderShareArgs::all_from(&args.holder_files()) {
            match share.precheck() {
                Ok(()) => self.shares.push(share),
                Err(error) => self.skip_share(&share, error)?,
            }
        }

        for plan in &args.plan {
            match PlanFile::read(plan) {
                Ok(_) => self.plans.push(plan),
                Err(error) => print_skipped(plan, "is not used", &error),
            }
        }
        Ok(())
    }

    fn check(
        &self,
        file: &'a Path,
        request: RequestToHolder,
        expected: Option<SessionPurpose>,
        seen: &HolderCheckpointFile,
        earlier: &[PrecheckedRequest<'_>],
    ) -> Result<PrecheckedRequest<'a>> {
        let purpose = request.purpose();
        verify_session(request.incoming_session(seen, screens::wall_clock()))?;

        let out = self.directory.join(request.answer_stem() + ".txt");
        if let Some(first) = earlier.iter().find(|one| one.out == out) {
            return Err(usage(format!(
                "it is the same request as {}",
                first.file.display()
            )));
        }
        files::ensure_absent(&out)?;

        let plan = request.change().map(|change| self.find_plan(change));
        let new_shares = self.args.check_plan(&request, plan.transpose()?, false)?;
        match &request {
            RequestToHolder::Share(_) if self.shares.is_empty() && self.opened.is_none() => {
                return Err(share_needed(purpose));
            }
            RequestToHolder::Share(_) | RequestToHolder::Split(_) => {}
            RequestToHolder::Reshare(request) => {
                review_proposal(request.unverified_proposal(&plan_of(request)?))?;
            }
            RequestToHolder::Hsms(_, request) => {
                verify_proposal(request.unverified_proposal(&plan_of::<HsmChangePlan>(request)?))?;
            }
        }
        if self.opened.is_none() {
            confirm_purpose(&request, expected)?;
        }

        // The question covers all shares, so one drill's answer holds for the next.
        if purpose == SessionPurpose::Drill
            && earlier.iter().all(|one| one.request.purpose() != purpose)
        {
            self.args
                .holder_files()
                .ensure_own_copies(self.args.own_copy)?;
        }
        Ok(PrecheckedRequest {
            file,
            request,
            new_shares,
            out,
        })
    }

    /// The reviewed plan that has the text of the request's.
    fn find_plan(&self, request: &ManifestChangeRequest) -> Result<&'a Path> {
        if self.plans.is_empty() {
            return Err(plan_needed());
        }

        let fits = |path: &&Path| {
            PlanFile::read(path)
                .is_ok_and(|file| file.matching_request(&request.plan).text == request.plan)
        };
        self.plans.iter().copied().find(fits).ok_or_else(|| {
            refused("the request's plan is not among the plans that you passed").remedy_is(
                "answer this request separately with its --plan, to see where the plans differ",
            )
        })
    }

    /// Only the key tells which D-TA a share belongs to. A share that no request needs stays under its PIN.
    fn open_shares(
        &mut self,
        key: &HolderSecrets,
        waiting: &[PrecheckedRequest<'_>],
    ) -> Result<Vec<DecryptedShare>> {
        let need_one = waiting.iter().filter(|one| {
            matches!(
                one.request,
                RequestToHolder::Share(_) | RequestToHolder::Reshare(_)
            )
        });
        let asking: Vec<_> = need_one
            .map(|one| one.request.chain().authority_id())
            .collect();

        let mut opened = Vec::new();
        for source in std::mem::take(&mut self.shares) {
            let decrypted = source.decrypt(key);
            self.headers
                .extend(decrypted.iter().map(ShareFileContents::header));

            let share = match decrypted {
                Ok(decrypted) if !asking.contains(&decrypted.header().genesis) => continue,
                Ok(decrypted) => {
                    if matches!(decrypted, ShareFileContents::PinProtected(_))
                        && self.args.pin_file.is_empty()
                    {
                        eprint_wrapped(&format!("{} has a PIN.", source.path().display()))?;
                    }
                    source.with_pin(decrypted)
                }
                Err(error) => Err(error),
            };
            match share {
                Ok(share) => opened.push(share),
                Err(error) => self.skip_share(&source, error)?,
            }
        }
        Ok(opened)
    }

    fn answer(
        &self,
        one: &mut PrecheckedRequest<'_>,
        key: &HolderSecrets,
        shares: &[DecryptedShare],
    ) -> Result<Value> {
        let chain = one.request.chain();
        let share = best_share(chain, shares, |opened| opened.share().header());
        let header = best_share(chain, &self.headers, ShareHeader::clone).cloned();

        let needs_share = match &one.request {
            RequestToHolder::Share(_) => true,
            // The answer would lack the consent that this holder may have meant to give.
            RequestToHolder::Reshare(_) => self.lacks_a_share && holds_a_share(key, &one.request),
            RequestToHolder::Hsms(..) | RequestToHolder::Split(_) => false,
        };
        if needs_share && share.is_none() {
            return Err(refused(format!(
                "none of the shares that could be decrypted is for {}",
                chain.current().authority
            ))
            .remedy_is("pass --share or --paper with your share of that D-TA"));
        }

        // The batch prints one JSON object for all requests, so no single answer prints its own.
        let holder = self.args.respondent(key, share, header);
        let answer = take_turn(&holder, &one.request, &mut one.new_shares)?;
        deliver(answer, Some(&one.out), false)
    }

    fn skip_share(&mut self, share: &HolderShareArgs, error: ShareInputError) -> Result {
        print_skipped(
            share.path(),
            "is not used",
            &propagate_interrupt(error.into())?,
        );
        self.lacks_a_share = true;
        Ok(())
    }

    fn skip_request(&mut self, file: &'a Path, error: Error) -> Result {
        let error = propagate_interrupt(error)?;
        print_skipped(file, "was not answered", &error);
        self.unanswered.push((file, error));
        Ok(())
    }

    /// Fails with the exit code of the first request that failed.
    fn report(self, ended: Result) -> Result {
        if is_json() {
            let one = |file: &Path, error: &Error| json!({ "request": file.to_string_lossy(), "error": error_chain(error), "remedy": error.remedy() });
            let mut unanswered =
                Vec::from_iter(self.unanswered.iter().map(|(file, error)| one(file, error)));
            if let Err(error) = &ended {
                let reported = Vec::from_iter(
                    self.answered
                        .iter()
                        .chain(&unanswered)
                        .map(|report| report["request"].clone()),
                );
                let rest = self.args.requests.iter().map(|file| one(file, error));
                unanswered.extend(rest.filter(|report| !reported.contains(&report["request"])));
            }
            print_json(&json!({ "answers": self.answered, "unanswered": unanswered }))?;
        }

        ended?;
        let Some(exit) = self.unanswered.first().map(|(_, error)| error.exit()) else {
            return Ok(());
        };

        let names: Vec<_> = self
            .unanswered
            .iter()
            .map(|(file, _)| file.to_string_lossy())
            .collect();
        let done = self.answered.len();
        let all = self.args.requests.len();
        let send = format!(
            "send the answer files in {}; the errors above explain why the other requests were not answered",
            self.directory.display()
        );
        let message = format!(
            "answered {done} of {}, but not {}",
            pluralise(all, "request"),
            names.join(", ")
        );
        Err(Error::new(exit, message).with_remedy((done > 0).then_some(send)))
    }
}

/// The share of the D-TA's current set. Failing that, any of its shares, whose refusal then says what is wrong.
fn best_share<'s, S>(
    chain: &ManifestChain,
    shares: &'s [S],
    header: impl Fn(&S) -> ShareHeader,
) -> Option<&'s S> {
    let own = shares
        .iter()
        .filter(|share| header(share).genesis == chain.authority_id());
    own.max_by_key(|share| header(share).set_id == chain.current().unlock.set_id())
}

/// Fails if the holder has interrupted or hung up, which ends the whole batch. Any other error is returned as a value.
fn propagate_interrupt(error: Error) -> Result<Error> {
    match crate::terminal::console_error(&error) {
        Some(PromptError::Interrupted | PromptError::HungUp | PromptError::Signalled) => Err(error),
        _ => Ok(error),
    }
}

fn print_skipped(file: &Path, outcome: &str, error: &Error) {
    terminal_io::print_error(
        &format!("{} {outcome}: {}", file.display(), error_chain(error)),
        error.remedy(),
    );
}
