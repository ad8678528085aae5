//! A change of HSMs with some or all of the M holders at one terminal.
//!
//! If no change is open, this opens one and either commits or aborts it. If one is open, the holders present add their
//! signatures to the remote answers. It is committed once none is missing.

use std::path::{Path, PathBuf};

use base::words::agreeing;
use base::{Error, Exit, Result};
use cli_support::output::{is_json, print_json};
use cli_support::socket::manifest_chain;
use holder::hsms;
use operator_protocol::change::{ChangePlan, ChangeRequest, examine};
use operator_protocol::operator::HsmProgress;
use operator_protocol::plan::HsmPlan;
use serde_json::json;

use super::command::{HsmChange, give, say_progress};
use super::outputs::commit;
use super::{answer, steps};
use crate::change::board::StepPrinter;
use crate::change::driver::{A_DAY, Change, Start, abandon, say_still_open};
use crate::change::outputs::{PaperKind, make_directory};
use crate::cli::plan_file::print_notices;
use crate::cli::share_args::Arrivals;
use crate::cli::signers;
use crate::keys::HolderSecrets;
use crate::terminal::{Echo, Turn, screens};
use crate::unlock::SeenFile;

pub(super) fn run(change: &HsmChange<'_>) -> Result {
    let args = change.args;
    let out = change.out()?;
    let (plan, text) = change.plan()?;
    let turn = args.given().turn(Echo::Nowhere);
    let asks = turn == Turn::AtTerminal;

    let start = Start::find(change, &text, || {
        args.opening(&plan, &text, asks.then_some(A_DAY))
    })?;
    let is_new = start.progress().is_none();

    let chain = manifest_chain(&args.socket)?;
    plan.check_against(chain.current())?;
    PaperKind::Hsms.refuse_existing(out, &chain)?;

    // With `--json`, the screens appear only when prompting, separately from the result.
    let shows = !is_json() || asks;
    if shows {
        print_notices(&plan.notices());
    }

    let named = args.holder_keys.len();
    let need = chain.current().unlock.threshold().m();
    let arrivals = (named > 0 || !asks)
        .then(|| Arrivals::of(&args.given()))
        .transpose()?;
    if is_new && arrivals.is_some() && named < need.into() {
        let message = format!(
            "{} present, but {need} are needed",
            agreeing(named, "holder is", "holders are")
        );
        let remedy =
            "pass --holder-key for each of M current holders; for remote holders, use --open first";
        return Err(Error::new(Exit::Usage, message).remedy_is(remedy));
    }

    make_directory(out)?;
    let open = start.open(change, &text)?;
    let expected = if arrivals.is_some() {
        named
    } else {
        open.progress.missing.into()
    };

    let mut ceremony = Ceremony {
        change,
        plan: &plan,
        request: &open.request,
        turn,
        is_new,
        progress: open.progress.clone(),
        key_files: Vec::new(),
        steps: StepPrinter::new(steps::sequence(&plan, expected).len(), shows),
    };

    ceremony.perform(arrivals).inspect_err(|_| {
        // After a commit nothing is open.
        if !is_new {
            say_still_open(change, |progress| progress.signed);
        } else if abandon::<HsmChange<'_>>(&args.socket) {
            eprintln!("{}", HsmChange::ABORTED);
        }
    })
}

struct Ceremony<'a> {
    change: &'a HsmChange<'a>,
    plan: &'a HsmPlan,
    request: &'a ChangeRequest,
    turn: Turn,
    /// Whether this command has opened the change.
    is_new: bool,
    progress: HsmProgress,
    /// The key files of the holders who have signed here.
    key_files: Vec<PathBuf>,
    steps: StepPrinter,
}

impl Ceremony<'_> {
    /// Collects the signatures, and commits once none is missing. Without `arrivals`, calls the holders to the
    /// keyboard.
    fn perform(&mut self, arrivals: Option<Arrivals<'_>>) -> Result {
        let request = self.request;
        self.steps.done(steps::opened(self.plan));
        // Holders at the terminal read this in their turns.
        if self.turn != Turn::AtTerminal && !is_json() {
            screens::print(&hsms::describe(&examine(request.candidate(self.plan))?));
        }

        let signed = self.progress.signed.clone();
        let stays_open = !self.is_new;
        let sign = |key_file: &Path, key: &HolderSecrets| self.sign(key_file, key);
        match arrivals {
            Some(arrivals) => signers::in_order(arrivals, sign)?,
            None => {
                let set = &request.chain.current().unlock;
                signers::call((set, &signed), ("the change of HSMs", stays_open), sign)?;
            }
        }

        if self.key_files.is_empty() {
            let error = Error::new(Exit::Usage, "nobody present can sign this change");
            return Err(error.remedy_is("pass --holder-key for a current holder"));
        }
        if self.progress.missing > 0 {
            return self.leave_open(&self.progress);
        }

        self.steps.done(steps::commit());
        let key_files: Vec<&Path> = self.key_files.iter().map(PathBuf::as_path).collect();
        commit(self.change, request, &key_files)
    }

    fn sign(&mut self, key_file: &Path, key: &HolderSecrets) -> Result {
        let memory = SeenFile::of(key_file, None);
        let (answer, _) = answer::sign(self.request, self.plan, key, None, &memory, self.turn)?;

        self.progress = give(self.change.socket(), &answer)?;
        self.key_files.push(key_file.to_owned());
        self.steps.done(steps::signature(key.name()));
        Ok(())
    }

    /// Leaves the change open for the holders who have yet to answer.
    fn leave_open(&self, progress: &HsmProgress) -> Result {
        if is_json() {
            return print_json(&json!({ "progress": progress }));
        }
        say_progress(self.request, progress);
        Ok(())
    }
}
