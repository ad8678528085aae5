//! An approver reads a plan and signs it.

use std::rc::Rc;

use base::{Hex, text};
use holder::keys::HolderSecrets;
use holder::plan::{Approving, is_saved_differently};
use holder::{Agreed, Line, Matter};
use operator_protocol::approval::SignedApproval;
use operator_protocol::plan::{AnyPlan, Approvable};

use crate::files::{self, KeyFile, OPENING};
use crate::screen::Step;
use crate::{Download, Problem, Screen};

const TIDIED: &str = "An editor or a mail program has changed this file's line ends or spaces. You approve the plan \
    without those changes. If the others read out different words, tell the operator.";

pub(crate) fn choose_files() -> Step {
    Screen::new("Approve a plan")
        .ask_all([
            files::plan_field(),
            KeyFile::field(),
            KeyFile::passphrase_field(),
        ])
        .working(OPENING)
        .then("Continue", |form| {
            let saved = files::plan_text(form)?;
            let tidied = text::trimmed(&saved).to_string();
            let is_tidied = tidied != saved && is_saved_differently(&tidied, &saved);
            let plan = files::check_plan(if is_tidied { &tidied } else { &saved })?;

            let key = KeyFile::read(form)?.open(form)?;
            check_approver(&plan, &key)?;
            Ok(read_and_agree(plan, is_tidied, key))
        })
}

/// Nobody should read a whole plan, only to learn that their key cannot approve it.
fn check_approver(plan: &AnyPlan, key: &HolderSecrets) -> Result<(), Problem> {
    let Some(approval) = plan.approval() else {
        let text = "This plan names no approvers, so it needs no approval. Ask the operator for the right plan.";
        return Err(Problem::at("plan", text));
    };

    let mut approvers = approval.approvers.iter();
    if !approvers.any(|approver| approver.sign_key == key.public().sign_key) {
        let text = format!(
            "The plan does not name this key of {} as an approver's. Choose the right key file, or tell the operator.",
            key.name()
        );
        return Err(Problem::at("key", text));
    }

    Ok(())
}

fn read_and_agree(plan: AnyPlan, is_tidied: bool, key: Rc<HolderSecrets>) -> Step {
    let approving = Approving::from(&plan);

    Screen::new("Read the plan")
        .say("Have each person read you their six words, and compare them with those under that name.")
        .show(is_tidied.then(|| Line::note(TIDIED)))
        .show(approving.lines(key.public()))
        .with_question(approving.question())
        .then("Yes, I approve", move |form| {
            let approving = Approving::from(&plan);
            let agreed = Agreed::ask(&key, &approving, |_, _| Ok::<_, Problem>(()))?;
            let signed = agreed
                .approve(form.now)
                .map_err(|error| Problem::refusal(&error, "Tell the operator."))?;

            let name =
                SignedApproval::file_name_of(Hex(*plan.hash().as_bytes()), key.name().as_str());
            Ok(Screen::new("Send your approval to the operator")
                .offer(Download::message("your approval", name, &signed.to_bytes()))
                .last())
        })
}
