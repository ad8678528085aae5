//! A change of HSMs with some or all of the M holders at one terminal.
//!
//! If no change is open, this opens one and either commits or aborts it. If one is open, the holders present add their
//! signatures to the remote answers. It is committed once none is missing.
#![allow(clippy::print_stderr)]

use std::path::{Path, PathBuf};

use base::{Error, Exit, Result};
use control::change::hsms::HsmAnswer;
use control::change::{ChangePlan, ChangeRequest};
use control::operator::HsmProgress;
use control::plan::HsmPlan;
use quorum::{HolderKey, ManifestChain, SetDescription, Version1};
use serde_json::json;

use super::answer::review;
use super::command::{ChangeArgs, HsmChange, described, give, say_progress};
use super::outputs::commit;
use super::steps;
use crate::change::board::StepPrinter;
use crate::change::driver::{Change, Start, abandon};
use crate::change::outputs::{PaperKind, make_directory};
use crate::cli::plan_file::print_notices;
use crate::cli::share_args::open_keys;
use crate::cli::socket::manifest_chain;
use crate::keys::HolderSecrets;
use crate::terminal::console::{self, Quiet};
use crate::terminal::keyboard::{Keyboard, ask_for_key_that};
use crate::terminal::{Needed, PrompterError, print_json};
use crate::unlock::SeenFile;

pub(super) fn run(change: &HsmChange<'_>) -> Result {
    let (args, out) = (change.args, change.out()?);
    let (plan, text) = change.plan()?;
    let start = Start::find(change, &text, || args.opening(&plan, &text))?;
    let is_new = start.progress().is_none();
    let chain = manifest_chain(&args.socket)?;
    plan.check_against(chain.current())?;
    PaperKind::Hsms.refuse_existing(out, &chain)?;
    // With `--json`, the screens appear only when prompting, separately from the result.
    let shows = !args.json || args.asks();
    if shows {
        print_notices(&plan.notices());
    }
    let keys = gather(args, &chain, is_new)?;
    make_directory(out)?;
    let open = start.open(change, &text)?;
    let mut ceremony = Ceremony {
        change,
        plan: &plan,
        request: &open.request,
        keys: &keys,
        shows,
        steps: StepPrinter::new(steps::sequence(&plan, keys.len()).len(), shows),
    };
    ceremony.perform().inspect_err(|_| {
        // After a commit nothing is open.
        if is_new && abandon::<HsmChange<'_>>(&args.socket) {
            eprintln!("{}", HsmChange::ABORTED);
        }
    })
}

/// Opens all keys before contacting the authority, so a mistake costs nothing.
fn gather(
    args: &ChangeArgs,
    chain: &ManifestChain,
    alone: bool,
) -> Result<Vec<(PathBuf, HolderSecrets)>> {
    let set = &chain.current().unlock;
    let need = usize::from(set.threshold().m());
    if args.holder_keys.is_empty() && alone && args.asks() {
        return Ok(call_signers(set, need)?);
    }
    let opened = open_keys(&args.holder_keys, &args.passphrase_files)?;
    let keys: Vec<_> = args.holder_keys.iter().cloned().zip(opened).collect();
    if alone && keys.len() < need {
        let message = format!("{} holders are present, but {need} are needed", keys.len());
        let remedy =
            "pass --holder-key for each of M current holders; for remote holders, use --open first";
        return Err(Error::new(Exit::Usage, message).remedy_is(remedy));
    }
    Ok(keys)
}

/// Calls `need` holders of the set in turn to sign. Each needs a key but no share.
pub(crate) fn call_signers(
    set: &SetDescription,
    need: usize,
) -> Result<Vec<(PathBuf, HolderSecrets)>, PrompterError> {
    Needed::KEY_FILE.check()?;
    let _quiet = Quiet::begin();
    let mut keys: Vec<(PathBuf, HolderSecrets)> = Vec::new();
    let mut keyboard = Keyboard::default();
    while keys.len() < need {
        keyboard.call(&format!(
            "Signature {} of the {need} needed. A current holder, please.",
            keys.len() + 1
        ))?;
        let fits = |key: &HolderKey| {
            let here = keys
                .iter()
                .any(|(_, other)| other.public().sign_key == *key);
            !here && set.holder_by_key(key).is_some()
        };
        let brought = ask_for_key_that("Key file: ", fits, "that holder is not expected now")?;
        if brought.is_some() {
            keyboard.take();
        }
        keys.extend(brought);
    }
    console::clear();
    Ok(keys)
}

struct Ceremony<'a> {
    change: &'a HsmChange<'a>,
    plan: &'a HsmPlan,
    request: &'a ChangeRequest,
    keys: &'a [(PathBuf, HolderSecrets)],
    shows: bool,
    steps: StepPrinter,
}

impl Ceremony<'_> {
    fn perform(&mut self) -> Result {
        self.steps.done(steps::opened(self.plan));
        let mut progress = None;
        for (path, holder) in self.keys {
            progress = Some(self.sign(path, holder, progress.is_none())?);
        }
        match progress {
            Some(progress) if progress.missing == 0 => {
                self.steps.done(steps::commit());
                let paths: Vec<&Path> = self.keys.iter().map(|(path, _)| path.as_path()).collect();
                commit(self.change, self.request, &paths)
            }
            Some(progress) => self.leave_open(&progress),
            None => Err(
                Error::new(Exit::Usage, "nobody present can sign this change")
                    .remedy_is("pass --holder-key for a current holder"),
            ),
        }
    }

    /// Checks the request against what this holder has seen, then signs it.
    fn sign(&mut self, path: &Path, holder: &HolderSecrets, first: bool) -> Result<HsmProgress> {
        let memory = SeenFile::of(path, None);
        let seen = memory.load()?;
        let (recognised, reviewed) = review(self.request, self.plan, &seen)?;
        if first && self.shows {
            for line in described(&reviewed) {
                console::say(&line);
            }
        }
        let signature = reviewed.sign(holder.signing_key())?;
        memory.save(&recognised.remember())?;
        let answer = HsmAnswer {
            v: Version1,
            session: self.request.session.session.session,
            signature,
        };
        let progress = give(self.change.socket(), &answer)?;
        self.steps.done(steps::signature(holder.name()));
        Ok(progress)
    }

    /// Leaves the change open for the holders who have yet to answer.
    fn leave_open(&self, progress: &HsmProgress) -> Result {
        if self.change.json() {
            return print_json(&json!({ "progress": progress }));
        }
        say_progress(self.request, progress);
        Ok(())
    }
}
