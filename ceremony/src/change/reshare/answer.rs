//! A holder answers a reshare remotely. An old holder consents, a new holder takes and confirms their share, and a
//! continuing holder does both. This needs only the request, the reviewed plan and the holder's files: no socket and no
//! network.
//!
//! A new holder whose key needs an age plugin answers twice: first with a one-time key, then like everybody else.

use std::path::PathBuf;

use base::{Error, ExitKind, Result, files};
use cli_support::terminal_io::{self, EchoOffGuard};
use holder::reshare::{ProposedReshare, verify_reshare_session};
use operator_protocol::change::ManifestChangeRequest;
use operator_protocol::change::reshare::ReshareAnswer;
use operator_protocol::plan::CeremonyPlan;
use serde_json::{Value, json};

use super::fingerprint_check::confirm_fingerprints;
use super::new_share::{choose_pins, keep_share_message, take_shares};
use super::{ReviewedReshare, review_proposal};
use crate::cli::plan_file::PlanFile;
use crate::cli::share_args::HolderCredentials;
use crate::cli::share_copy_args::ShareCopySettings;
use crate::keys::HolderSecrets;
use crate::keys::sharefile::DecryptedShare;
use crate::terminal::screens;
use crate::unlock::HolderCheckpointStore;
use crate::unlock::holder_answer::{self, AnswerOutput, HolderAnswerOptions};

pub(crate) fn run(args: &HolderAnswerOptions<'_>, request: &ManifestChangeRequest) -> Result {
    let _quiet = args.is_interactive().then(EchoOffGuard::begin);
    let responder = ReshareResponder::new(args, request)?;
    args.key_file()?;

    let present = HolderCredentials::gather(&args.files)?;
    let share = match &present.shares[..] {
        [] => None,
        [(_, share)] => Some(share),
        _ => {
            let message =
                "a holder can present only one share, so pass at most one --share or --paper";
            return Err(Error::new(ExitKind::Usage, message));
        }
    };

    responder
        .answer(args, request, &present.keys[0].1, share)
        .map(drop)
}

/// Answers a reshare request. It holds the plan that the request and the holder agree on, and the options for the new
/// copies.
pub(crate) struct ReshareResponder {
    plan: CeremonyPlan,
    copies: ShareCopySettings,
}

impl ReshareResponder {
    /// Compares the plans, so that a mismatch shows before the passphrase prompt.
    pub(crate) fn new(
        args: &HolderAnswerOptions<'_>,
        request: &ManifestChangeRequest,
    ) -> Result<Self> {
        let file = PlanFile::read(args.plan)?.matching_request(&request.plan);
        let plan = file.plan(args.output.json)?;
        request.compare_plan(&file.text)?;
        args.output.file.map(files::ensure_absent).transpose()?;

        // If the answer goes to standard output, nothing else may.
        if args.output.file.is_none() {
            terminal_io::redirect_to_stderr();
        }
        let copies = ShareCopySettings::read(args.copies, &plan, args.is_interactive())?;
        Ok(Self { plan, copies })
    }

    /// Checks the approvals, and that the proposal matches the plan.
    pub(crate) fn review<'a>(
        &'a self,
        request: &'a ManifestChangeRequest,
    ) -> Result<ReviewedReshare<'a>> {
        Ok(review_proposal(request.unverified_proposal(&self.plan))?)
    }

    /// `share` is the holder's old share, with which they consent.
    pub(crate) fn answer(
        self,
        args: &HolderAnswerOptions<'_>,
        request: &ManifestChangeRequest,
        holder: &HolderSecrets,
        share: Option<&DecryptedShare>,
    ) -> Result<Value> {
        let Self { plan, mut copies } = self;
        let checkpoint_file =
            HolderCheckpointStore::for_key(args.key_file()?, args.checkpoint_file);
        let seen = checkpoint_file.load()?;
        let vetted = verify_reshare_session(request, holder, share, &seen, screens::wall_clock())?;

        let proposed = ProposedReshare {
            request,
            plan: &plan,
            reviewed: &review_proposal(request.unverified_proposal(&plan))?,
        };

        let unconfirmed = proposed.role_of(vetted, args.waived)?;

        // The operator wrote the plan, and could have put another key under a new holder's name.
        let mut part = confirm_fingerprints(unconfirmed, args.turn(), args.fingerprints, &[])?;

        // The authority can encrypt the new share only after this answer has brought the one-time key.
        if part.supplies_one_time_key {
            part.new_slots.clear();
        }
        if part.is_empty() {
            return Err(no_role_error(holder));
        }

        let agreed = args.turn().take(holder, &part)?;
        if args.is_interactive() {
            choose_pins(&agreed, &mut copies)?;
        }
        let one_time_key = part
            .supplies_one_time_key
            .then(|| agreed.one_time_key())
            .transpose()?;

        let mut files = Vec::new();
        let read_back = take_shares(
            &agreed,
            request,
            &checkpoint_file,
            args.directory,
            &copies,
            &mut files,
        )?;

        let mut answer = agreed.answer(&read_back)?;
        answer.one_time_key = one_time_key;

        let in_force = &request.chain.current().unlock;
        let holds_current_share = in_force.holder_by_key(&holder.public().sign_key).is_some();
        let asked = holder_answer::request_report(&part.verified);
        deliver(args.output, (&answer, &files), &asked, holds_current_share)
    }
}

fn no_role_error(holder: &HolderSecrets) -> Error {
    let message = format!(
        "{} is not a new holder, and cannot consent without the old share",
        holder.name()
    );
    Error::new(ExitKind::Refused, message).remedy_is(
        "pass --share with your current share, or use the key that is listed in the plan",
    )
}

/// Delivers the answer of a holder who has taken these files, and who may hold a share of the current set.
fn deliver(
    output: AnswerOutput<'_>,
    (answer, files): (&ReshareAnswer, &[PathBuf]),
    asked: &Value,
    holds_current_share: bool,
) -> Result<Value> {
    let mut report = json!({ "files": files, "asked": asked });
    let again = answer.one_time_key.is_some();
    if again {
        report["answer_again"] = json!(true);
    }

    output.deliver(&answer.to_armour(), report, |answer| {
        let mut lines: Vec<_> = files.iter().map(|file| keep_share_message(file)).collect();
        lines.push(format!("Wrote {answer}; send it to the operator over any channel."));
        if again {
            lines.push("You have no new share yet. The operator will send you the request again; answer that too.".to_owned());
        }
        if holds_current_share {
            lines.push("Keep your old share until a drill of the new shares has passed.".to_owned());
        }
        lines
    })
}
