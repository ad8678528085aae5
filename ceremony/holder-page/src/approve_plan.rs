//! A holder reads a plan, or an approver reads and signs it.

use std::rc::Rc;

use base::{Hex, text};
use holder::keys::HolderSecrets;
use holder::plan_approval::{self, ApprovalSubject, is_same_but_for_formatting};
use holder::{HolderAgreement, ReviewLine, Signable};
use operator_protocol::approval::SignedApproval;
use operator_protocol::plan::{AnyPlan, Approvable};

use crate::file_inputs::{self, DECRYPTING_KEY, KeyFileInput};
use crate::screen::PageStep;
use crate::screen_error::CHOOSE_OTHER_KEY;
use crate::{FileDownload, PageScreen, ScreenError, ScreenField, ScreenForm};

const TIDIED_NOTICE: &str = "An editor or an email program has changed this file's line endings or spaces. You approve the plan without those \
    changes. If the others read out a different fingerprint, tell the operator.";

pub(crate) fn choose_plan_to_read() -> PageStep {
    PageScreen::new("Read a plan")
        .with_field(ScreenField::file("plan", "The plan").hint("Its name ends in .toml."))
        .on_submit("Continue", |form| {
            let (plan, _) = read_plan(form)?;
            Ok(PageScreen::new("The plan")
                .with_lines(plan_approval::overview(&plan))
                .with_text("Keep this file. When the request comes, choose it as the plan that you reviewed.")
                .into_last_step())
        })
}

/// The chosen plan as the operator wrote it, and whether that took tidying.
fn read_plan(form: &ScreenForm) -> Result<(AnyPlan, bool), ScreenError> {
    let saved = file_inputs::plan_text(form)?;
    let tidied = text::tidy_and_trim(&saved).to_string();
    let is_tidied = tidied != saved && is_same_but_for_formatting(&tidied, &saved);
    let plan = file_inputs::check_plan(if is_tidied { &tidied } else { &saved })?;
    Ok((plan, is_tidied))
}

pub(crate) fn choose_files() -> PageStep {
    PageScreen::new("Approve a plan")
        .with_fields([
            file_inputs::plan_field(),
            KeyFileInput::field(),
            KeyFileInput::passphrase_field(),
        ])
        .with_progress(DECRYPTING_KEY)
        .on_submit("Continue", |form| {
            let (plan, is_tidied) = read_plan(form)?;
            let key = KeyFileInput::read(form)?.decrypt(form)?;
            check_approver(&plan, &key)?;
            Ok(read_and_agree(plan, is_tidied, key))
        })
}

/// Nobody should read a whole plan, only to learn that their key cannot approve it.
fn check_approver(plan: &AnyPlan, key: &HolderSecrets) -> Result<(), ScreenError> {
    // Only the authority knows the approvers who are in force.
    if plan.is_change() {
        return Ok(());
    }

    let Some(approval) = plan.approval() else {
        let text = "This plan names no approvers, so it needs no approval. Ask the operator for the right plan.";
        return Err(ScreenError::in_field("plan", text));
    };

    let mut approvers = approval.approvers.iter();
    if !approvers.any(|approver| approver.sign_key == key.public().sign_key) {
        let text = format!(
            "The plan does not list this key of {} as an approver's key. Choose the right key file, or tell the operator. {CHOOSE_OTHER_KEY}",
            key.name()
        );
        return Err(ScreenError::in_field("key", text));
    }

    Ok(())
}

fn read_and_agree(plan: AnyPlan, is_tidied: bool, key: Rc<HolderSecrets>) -> PageStep {
    let approving = ApprovalSubject::from(&plan);

    PageScreen::new("Read the plan")
        .with_text("Ask each person to read out their six-word fingerprint, and compare it with the one under their name.")
        .with_lines(is_tidied.then(|| ReviewLine::note(TIDIED_NOTICE)))
        .with_lines(approving.lines(key.public()))
        .with_question(approving.question())
        .on_submit("Yes, I approve", move |form| {
            let approving = ApprovalSubject::from(&plan);
            let agreed = HolderAgreement::ask(&key, &approving, |_, _| Ok::<_, ScreenError>(()))?;
            let signed = agreed
                .approve(form.now)
                .map_err(|error| ScreenError::refusal(&error, "Tell the operator."))?;

            let name =
                SignedApproval::file_name_of(Hex(*plan.hash().as_bytes()), key.name().as_str());
            Ok(PageScreen::new("Send your approval to the operator")
                .with_download(FileDownload::message("your approval", name, &signed.to_bytes()))
                .into_last_step())
        })
}
