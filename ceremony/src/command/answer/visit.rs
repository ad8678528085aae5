//! Answers several requests in one batch, so that the holder decrypts their key only once.
//!
//! First every request gets the checks that need no key. Then the key and the shares are opened, and each request that
//! is left is shown and answered. A request that fails is named, and the others go on.

use std::path::{Path, PathBuf};

use base::error::{causes, refused, usage};
use base::words::counted;
use base::{Error, Result, files};
use cli_support::console::{self, ConsoleError, Quiet};
use cli_support::output::{is_json, print_json};
use holder::Request;
use operator_protocol::change::{ChangeRequest, examine};
use operator_protocol::session::SessionPurpose;
use quorum::{ManifestChain, ShareHeader};
use serde_json::{Value, json};

use super::{AnswerArgs, confirm, plan_needed, share_needed};
use crate::change::{hsms, reshare};
use crate::cli::plan_file::PlanFile;
use crate::cli::share_args::ShareArgs;
use crate::keys::HolderSecrets;
use crate::keys::sharefile::{OpenedShare, Unsealed};
use crate::terminal::{AskError, Turn, screens};
use crate::unlock::answering::Outbox;
use crate::unlock::asking::{tell, tell_lines};
use crate::unlock::{Seen, SeenFile, recognise, vouching};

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

/// `requests` has what each of the files on the command line contains.
pub(super) fn run(args: &AnswerArgs, requests: Vec<Result<Request>>) -> Result {
    let directory = args.out.as_deref().ok_or_else(|| {
        usage("several requests need a directory for their answers")
            .remedy_is("pass --out with a directory")
    })?;
    files::make_directories(directory)?;
    if is_json() {
        console::stand_aside();
    }

    let mut visit = Visit {
        args,
        directory,
        shares: Vec::new(),
        headers: Vec::new(),
        plans: Vec::new(),
        lacks_a_share: false,
        answered: Vec::new(),
        unanswered: Vec::new(),
    };
    let ended = visit.answer_all(requests);
    visit.report(ended)
}

fn check_count(flag: &str, given: usize, what: &str, wanted: usize) -> Result {
    if given <= 1 || given == wanted {
        return Ok(());
    }

    Err(usage(format!(
        "found {flag} {}, but the number of {what}s is {wanted}",
        counted(given, "time")
    ))
    .remedy_is(format!(
        "pass {flag} once for all, or once for each {what}, in their order"
    )))
}

struct Visit<'a> {
    args: &'a AnswerArgs,
    directory: &'a Path,
    shares: Vec<ShareArgs>,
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
struct Waiting<'a> {
    file: &'a Path,
    request: Request,
    out: PathBuf,
}

impl<'a> Visit<'a> {
    fn answer_all(&mut self, requests: Vec<Result<Request>>) -> Result {
        let args = self.args;
        self.look_at_files()?;
        let seen = SeenFile::of(args.key_file(), args.seen.as_deref()).load()?;

        let mut waiting = Vec::new();
        let mut told = args.purpose.iter().copied().cycle();
        for (file, request) in args.requests.iter().zip(requests) {
            let told = told.next();
            match request.and_then(|request| self.check(file, request, told, &seen, &waiting)) {
                Ok(one) => waiting.push(one),
                Err(error) => self.leave_out(file, error)?,
            }
        }
        if waiting.is_empty() {
            return Ok(());
        }

        let _quiet = (args.turn() == Turn::AtTerminal).then(Quiet::begin);
        let key = args.open_key()?;
        let shares = self.open_shares(&key, &waiting)?;

        for one in &waiting {
            tell_lines(&[String::new(), format!("{}:", one.file.display())])?;
            match self.answer(one, &key, &shares) {
                Ok(mut report) => {
                    report["request"] = json!(one.file.to_string_lossy());
                    self.answered.push(report);
                }
                Err(error) => self.leave_out(one.file, error)?,
            }
        }
        Ok(())
    }

    /// Keeps the shares and plans that can be read.
    fn look_at_files(&mut self) -> Result {
        let args = self.args;
        for share in ShareArgs::each_of(&args.given()) {
            match share.look_at() {
                Ok(()) => self.shares.push(share),
                Err(error) => self.do_without(&share, error)?,
            }
        }

        for plan in &args.plan {
            match PlanFile::read(plan) {
                Ok(_) => self.plans.push(plan),
                Err(error) => complain(plan, "is not used", &error),
            }
        }
        Ok(())
    }

    fn check(
        &self,
        file: &'a Path,
        request: Request,
        told: Option<SessionPurpose>,
        seen: &Seen,
        earlier: &[Waiting<'_>],
    ) -> Result<Waiting<'a>> {
        let purpose = request.purpose();
        recognise(request.asked(seen, screens::wall_clock()))?;

        let out = self.directory.join(request.answer_stem() + ".txt");
        if let Some(first) = earlier.iter().find(|one| one.out == out) {
            return Err(usage(format!(
                "it is the same request as {}",
                first.file.display()
            )));
        }
        files::refuse_existing(&out)?;

        let with_plan = |request| {
            self.plan_of(request)
                .map(|plan| self.args.answering(plan, outbox(&out)))
        };
        match &request {
            Request::Share(_) if self.shares.is_empty() => return Err(share_needed(purpose)),
            Request::Share(_) | Request::Split(_) => {}
            Request::Reshare(request) => {
                reshare::answer::Checked::of(&with_plan(request)?, request)?.review(request)?;
            }
            Request::Hsms(change, request) => {
                let plan = hsms::answer::check(&with_plan(request)?, *change, request)?;
                examine(request.candidate(&plan))?;
            }
        }
        confirm(&request, told)?;

        // The question covers all shares, so one drill's answer holds for the next.
        if purpose == SessionPurpose::Drill
            && earlier.iter().all(|one| one.request.purpose() != purpose)
        {
            self.args.given().expect_own_copies()?;
        }
        Ok(Waiting { file, request, out })
    }

    /// The reviewed plan that has the text of the request's.
    fn plan_of(&self, request: &ChangeRequest) -> Result<&'a Path> {
        if self.plans.is_empty() {
            return Err(plan_needed());
        }

        let fits = |path: &&Path| {
            PlanFile::read(path)
                .is_ok_and(|file| file.like_request(&request.plan).text == request.plan)
        };
        self.plans.iter().copied().find(fits).ok_or_else(|| {
            refused("its plan is none of those that you passed")
                .remedy_is("answer it alone with its --plan, which shows where the plans differ")
        })
    }

    /// Only the key tells which D-TA a share belongs to. A share that no request needs stays under its PIN.
    fn open_shares(
        &mut self,
        key: &HolderSecrets,
        waiting: &[Waiting<'_>],
    ) -> Result<Vec<OpenedShare>> {
        let need_one = waiting
            .iter()
            .filter(|one| matches!(one.request, Request::Share(_) | Request::Reshare(_)));
        let asking: Vec<_> = need_one
            .map(|one| one.request.chain().authority_id())
            .collect();

        let mut opened = Vec::new();
        for source in std::mem::take(&mut self.shares) {
            let unsealed = source.unseal(key);
            self.headers.extend(unsealed.iter().map(Unsealed::header));

            let share = match unsealed {
                Ok(unsealed) if !asking.contains(&unsealed.header().genesis) => continue,
                Ok(unsealed) => {
                    if matches!(unsealed, Unsealed::UnderPin(_)) && self.args.pin_file.is_empty() {
                        tell(&format!("{} has a PIN.", source.path().display()))?;
                    }
                    source.with_pin(unsealed)
                }
                Err(error) => Err(error),
            };
            match share {
                Ok(share) => opened.push(share),
                Err(error) => self.do_without(&source, error)?,
            }
        }
        Ok(opened)
    }

    fn answer(
        &self,
        one: &Waiting<'_>,
        key: &HolderSecrets,
        shares: &[OpenedShare],
    ) -> Result<Value> {
        let args = self.args;
        let outbox = outbox(&one.out);
        let chain = one.request.chain();
        let share = fitting(chain, shares, |opened| opened.share().header());
        let header = || match fitting(chain, &self.headers, ShareHeader::clone) {
            Some(given) => Ok(Some(given.clone())),
            None => vouching::found(key, chain),
        };
        let no_share = || {
            refused(format!(
                "none of the shares that could be opened is for {}",
                chain.current().authority
            ))
            .remedy_is("pass --share or --paper with your share of that D-TA")
        };

        match &one.request {
            Request::Share(request) => {
                let giver = args.giver(request, one.request.purpose(), outbox);
                giver.write_answer_with(key, share.ok_or_else(no_share)?)
            }
            Request::Reshare(request) => {
                // The answer would lack the consent that this holder may have meant to give.
                let holds_one = chain
                    .current()
                    .unlock
                    .holder_by_key(&key.public().sign_key)
                    .is_some();
                if holds_one && share.is_none() && self.lacks_a_share {
                    return Err(no_share());
                }

                let args = args.answering(self.plan_of(request)?, outbox);
                reshare::answer::Checked::of(&args, request)?.answer(&args, request, key, share)
            }
            Request::Hsms(change, request) => {
                let args = args.answering(self.plan_of(request)?, outbox);
                let plan = hsms::answer::check(&args, *change, request)?;
                hsms::answer::answer(&args, request, &plan, key, header()?.as_ref())
            }
            Request::Split(request) => args
                .signer(key, header()?.as_ref())
                .write_answer(request, outbox),
        }
    }

    fn do_without(&mut self, share: &ShareArgs, error: AskError) -> Result {
        complain(
            share.path(),
            "is not used",
            &unless_broken_off(error.into())?,
        );
        self.lacks_a_share = true;
        Ok(())
    }

    fn leave_out(&mut self, file: &'a Path, error: Error) -> Result {
        let error = unless_broken_off(error)?;
        complain(file, "is not answered", &error);
        self.unanswered.push((file, error));
        Ok(())
    }

    /// Fails with the exit code of the first request that failed.
    fn report(self, ended: Result) -> Result {
        if is_json() {
            let one = |file: &Path, error: &Error| json!({ "request": file.to_string_lossy(), "error": causes(error), "remedy": error.remedy() });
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
            "send the answers in {}, and see above for the rest",
            self.directory.display()
        );
        let message = format!(
            "answered {done} of {}, but not {}",
            counted(all, "request"),
            names.join(", ")
        );
        Err(Error::new(exit, message).with_remedy((done > 0).then_some(send)))
    }
}

/// The batch prints one JSON object for all requests, so no single answer prints its own.
fn outbox(file: &Path) -> Outbox<'_> {
    Outbox {
        file: Some(file),
        json: false,
    }
}

/// The share of the D-TA's current set. Failing that, any of its shares, whose refusal then says what is wrong.
fn fitting<'s, S>(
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
fn unless_broken_off(error: Error) -> Result<Error> {
    match crate::terminal::unanswered(&error) {
        Some(ConsoleError::BrokenOff | ConsoleError::HungUp | ConsoleError::Signalled) => {
            Err(error)
        }
        _ => Ok(error),
    }
}

fn complain(file: &Path, outcome: &str, error: &Error) {
    console::complain(
        &format!("{} {outcome}: {}", file.display(), causes(error)),
        error.remedy(),
    );
}
