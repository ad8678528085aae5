//! A change of HSMs with some or all of the M holders at one terminal.
//!
//! If no change is open, this opens one and either commits or aborts it. If one is open, the holders present add their
//! signatures to the remote answers. It is committed once none is missing.

use std::path::{Path, PathBuf};

use base::plural::pluralise_with;
use base::{Error, ExitKind, Result};
use cli_support::operator_client::manifest_chain;
use cli_support::output::{is_json, print_json};
use holder::hsm_change;
use operator_protocol::change::{ChangePlan, ManifestChangeRequest, verify_proposal};
use operator_protocol::operator::HsmChangeProgress;
use operator_protocol::plan::HsmChangePlan;
use serde_json::json;

use super::command::{HsmChangeCeremony, print_progress, submit_signature};
use super::outputs::commit;
use super::{answer, steps};
use crate::change::driver::{
    ChangeCeremony, InPersonStart, MAX_OPEN_MINUTES, abandon, print_still_open,
};
use crate::change::outputs::{ChangeDocumentSet, create_directory};
use crate::change::progress_display::StepPrinter;
use crate::cli::plan_file::print_notices;
use crate::cli::share_args::HolderQueue;
use crate::cli::signers;
use crate::keys::HolderSecrets;
use crate::terminal::{EchoTarget, HolderTurn, screens};
use crate::unlock::HolderCheckpointStore;

pub(super) fn run(change: &HsmChangeCeremony<'_>) -> Result {
    let args = change.args;
    let out = change.out()?;
    let (plan, text) = change.plan()?;
    let turn = args.holder_files().turn(EchoTarget::Nowhere);
    let is_interactive = turn == HolderTurn::AtTerminal;

    let start = InPersonStart::find(change, &text, || {
        args.build_open_op(&plan, &text, is_interactive.then_some(MAX_OPEN_MINUTES))
    })?;
    let is_new = start.progress().is_none();

    let chain = manifest_chain(&args.socket)?;
    plan.check_against(chain.current())?;

    // A file in the way must not show only after the commit.
    ChangeDocumentSet::Hsms.ensure_absent(out, &chain)?;

    print_notices(&plan.notices());

    // With `--json`, the screens appear only when prompting, separately from the result.
    let shows_screens = !is_json() || is_interactive;

    let named = args.holder_keys.len();
    let need = chain.current().unlock.threshold().m();
    let queue = (named > 0 || !is_interactive)
        .then(|| HolderQueue::new(&args.holder_files()))
        .transpose()?;
    if is_new && queue.is_some() && named < need.into() {
        let message = format!(
            "{} present, but {need} are needed",
            pluralise_with(named, "holder is", "holders are")
        );
        let remedy =
            "pass --holder-key for each of M current holders; for remote holders, use --open first";
        return Err(Error::new(ExitKind::Usage, message).remedy_is(remedy));
    }

    // A failing off-site backup must not show only after everybody's turn.
    if is_new && is_interactive {
        change.clear_commit()?;
    }

    create_directory(out)?;
    let open = start.open(change, &text)?;
    let expected = if queue.is_some() {
        named
    } else {
        open.progress.missing.into()
    };

    let mut ceremony = InPersonHsmChange {
        change,
        plan: &plan,
        request: &open.request,
        turn,
        is_new,
        progress: open.progress.clone(),
        key_files: Vec::new(),
        steps: StepPrinter::new(steps::sequence(&plan, expected).len(), shows_screens),
    };

    ceremony.perform(queue).inspect_err(|_| {
        // After a commit nothing is open.
        if !is_new {
            print_still_open(change, |progress| progress.signed);
        } else if abandon::<HsmChangeCeremony<'_>>(&args.socket) {
            eprintln!("{}", HsmChangeCeremony::ABORTED);
        }
    })
}

struct InPersonHsmChange<'a> {
    change: &'a HsmChangeCeremony<'a>,
    plan: &'a HsmChangePlan,
    request: &'a ManifestChangeRequest,
    turn: HolderTurn,
    /// Whether this command has opened the change.
    is_new: bool,
    progress: HsmChangeProgress,
    /// The key files of the holders who have signed here.
    key_files: Vec<PathBuf>,
    steps: StepPrinter,
}

impl InPersonHsmChange<'_> {
    /// Collects the signatures, and commits once none is missing. Without `queue`, calls the holders to the
    /// keyboard.
    fn perform(&mut self, queue: Option<HolderQueue<'_>>) -> Result {
        let request = self.request;
        self.steps.print_step(steps::opened(self.plan));
        // Holders at the terminal read this in their turns.
        if self.turn != HolderTurn::AtTerminal && !is_json() {
            screens::print(&hsm_change::describe(&verify_proposal(
                request.unverified_proposal(self.plan),
            )?));
        }

        let signed = self.progress.signed.clone();
        let stays_open = !self.is_new;
        let sign = |key_file: &Path, key: &HolderSecrets| self.sign(key_file, key);
        match queue {
            Some(queue) => signers::sign_in_order(queue, sign)?,
            None => {
                let set = &request.chain.current().unlock;
                signers::call_until_quorum(
                    (set, &signed),
                    ("the change of HSMs", stays_open),
                    sign,
                )?;
            }
        }

        if self.key_files.is_empty() {
            let error = Error::new(ExitKind::Usage, "nobody present can sign this change");
            return Err(error.remedy_is("pass --holder-key for a current holder"));
        }
        if self.progress.missing > 0 {
            return self.leave_open(&self.progress);
        }

        self.steps.print_step(steps::commit());
        let key_files: Vec<&Path> = self.key_files.iter().map(PathBuf::as_path).collect();
        commit(self.change, request, &key_files)
    }

    fn sign(&mut self, key_file: &Path, key: &HolderSecrets) -> Result {
        let checkpoint_file = HolderCheckpointStore::for_key(key_file, None);
        let (answer, _) = answer::sign(
            self.request,
            self.plan,
            key,
            None,
            &checkpoint_file,
            self.turn,
        )?;

        self.progress = submit_signature(self.change.socket(), &answer)?;
        self.key_files.push(key_file.to_owned());
        self.steps.print_step(steps::signature(key.name()));
        Ok(())
    }

    /// Leaves the change open for the holders who have yet to answer.
    fn leave_open(&self, progress: &HsmChangeProgress) -> Result {
        if is_json() {
            return print_json(&json!({ "progress": progress }));
        }
        print_progress(self.request, progress);
        Ok(())
    }
}
