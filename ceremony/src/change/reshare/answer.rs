//! A holder answers a reshare. An old holder consents, a new holder takes and confirms their share, and a continuing
//! holder does both.
//!
//! A new holder whose key needs an age plugin answers twice: first with a one-time key, then like everybody else.

use std::path::{Path, PathBuf};

use base::Result;
use cli_support::terminal_io::print_wrapped;
use holder::Signable;
use holder::key_fingerprint::ClaimedKeyOwner;
use holder::key_history::KEEP_HISTORY;
use holder::reshare::{ProposedReshare, verify_reshare_session};
use operator_protocol::change::ManifestChangeRequest;
use serde_json::json;

use super::fingerprint_check::confirm_fingerprints;
use super::new_share::{choose_pins, take_shares};
use super::review_proposal;
use crate::answers::turn::{Answer, Respondent, plan_of};
use crate::cli::share_copy_args::ShareCopySettings;
use crate::terminal::{HolderTurn, own_copy, screens};
use crate::unlock::holder_answer;

/// How the holders of one command take their new shares, and which files they have got so far.
#[derive(Default)]
pub(crate) struct NewShareOptions<'a> {
    pub(crate) copies: ShareCopySettings,
    /// The names and fingerprints that a script passes with `--fingerprint`.
    pub(crate) fingerprints: &'a [(String, String)],
    /// The holders whose own key files the script has passed.
    pub(crate) key_owners: Vec<ClaimedKeyOwner>,
    pub(crate) directory: PathBuf,
    /// Whether the holder has chosen `directory`. Otherwise the share is also saved beside the key file.
    pub(crate) is_holders_choice: bool,
    /// The files in `directory`.
    pub(crate) files: Vec<PathBuf>,
    /// The files on the holders' own media.
    pub(crate) own_copies: Vec<PathBuf>,
}

impl NewShareOptions<'_> {
    pub(crate) fn chosen_directory(&self) -> Option<&Path> {
        self.is_holders_choice.then_some(&self.directory)
    }
}

/// `None` if the holder has nothing to sign.
pub(crate) fn answer(
    holder: &Respondent<'_>,
    request: &ManifestChangeRequest,
    options: &mut NewShareOptions<'_>,
) -> Result<Option<Answer>> {
    let key = holder.key;
    let seen = holder.checkpoint_file.load()?;
    let vetted = verify_reshare_session(request, key, holder.share, &seen, screens::wall_clock())?;

    let plan = plan_of(request)?;
    let proposed = ProposedReshare {
        request,
        plan: &plan,
        reviewed: &review_proposal(request.unverified_proposal(&plan))?,
    };
    let unconfirmed = proposed.role_of(vetted, holder.waived)?;

    // The operator wrote the plan, and could have put another key under a new holder's name.
    let mut part = confirm_fingerprints(
        unconfirmed,
        holder.turn,
        options.fingerprints,
        &options.key_owners,
    )?;

    // The authority can encrypt the new share only after this answer has brought the one-time key.
    if part.supplies_one_time_key || !holder.takes_share {
        part.new_slots.clear();
    }
    if part.is_empty() {
        return Ok(None);
    }

    let agreed = holder.turn.take(key, &part)?;
    if holder.turn == HolderTurn::AtTerminal {
        choose_pins(&agreed, &mut options.copies)?;
        let needs_hardware = part.supplies_one_time_key || !part.new_slots.is_empty();
        if needs_hardware && key.public().recipient.is_hardware() {
            print_wrapped("", "Plug in your hardware key.");
        }
    }
    let one_time_key = part
        .supplies_one_time_key
        .then(|| agreed.one_time_key())
        .transpose()?;

    let earlier_files = options.files.len();
    let earlier_copies = options.own_copies.len();
    // The holder confirms the copies as they were read back, so a bad medium shows before the commit.
    let shares = take_shares(holder, &agreed, options)?;
    // The holder may just have named another medium for the share.
    let beside_share = options
        .own_copies
        .get(earlier_copies)
        .and_then(|copy| copy.parent());
    let folder = options.chosen_directory().or(beside_share);
    let history = own_copy::save_history(key, part.key_history(), folder, holder.turn)?;
    let mut answer = agreed.answer(&shares, history.as_deref())?;
    answer.one_time_key = one_time_key;
    let files = &options.files[earlier_files..];

    let mut report =
        json!({ "files": files, "asked": holder_answer::request_report(&part.verified) });
    if part.supplies_one_time_key {
        report["answer_again"] = json!(true);
    }

    let kept = files.iter().chain(&options.own_copies[earlier_copies..]);
    let mut advice = Vec::from_iter(kept.map(|file| {
        format!(
            "{} is your new share. It was read back and decrypted; keep it",
            file.display()
        )
    }));
    advice.extend(history.map(|_| KEEP_HISTORY.to_owned()));

    // The holder leaves before the commit, so an old share may remain the valid one.
    let in_force = request.chain.current();
    let dealt = proposed.reviewed.newly_dealt_sets();
    let mut replaced = dealt.iter().filter_map(|(kind, _)| in_force.set(*kind));
    if replaced.any(|set| set.holder_by_key(&key.public().sign_key).is_some()) {
        advice.push("Keep your old share until a drill of the new shares has passed.".to_owned());
    }

    Ok(Some(Answer {
        text: answer.to_armour(),
        report,
        advice,
        needs_another: part.supplies_one_time_key,
    }))
}
