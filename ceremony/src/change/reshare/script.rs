//! The script for a reshare with everybody at one terminal. Its lines come from [`mod@steps`], as the command's output
//! does.

use operator_protocol::change::{ChangePlan, ProposalError};
use operator_protocol::plan::{CeremonyPlan, PlannedHolder};
use quorum::{Manifest, SetKind};

use super::steps;
use crate::cli::share_copy_args::PlannedHolderSlot;
use crate::script::CeremonyScript;
use crate::script::common_sections::{
    self, AGREES, DOES_NOT_AGREE, MANIFEST, TRANSCRIPT, approval_flags, approvers, current_holders,
    hand_over_checks, numbered, planned_holders,
};
use crate::script::render::{ScriptEntry, ScriptSection, task};

impl CeremonyScript {
    /// The script for the reshare in `plan`, with everybody at one terminal. `in_force` is the D-TA's current manifest.
    ///
    /// # Errors
    /// [`ProposalError`] when the plan does not describe a successor of this manifest.
    pub fn for_reshare(plan: &CeremonyPlan, in_force: &Manifest) -> Result<Self, ProposalError> {
        plan.check_against(in_force)?;
        let sections = sections(plan, in_force);
        Ok(Self::new("Reshare script", plan, sections))
    }
}

fn sections(plan: &CeremonyPlan, in_force: &Manifest) -> Vec<ScriptSection> {
    vec![
        roles(plan, in_force),
        materials(plan, in_force),
        before(plan),
        steps(plan, in_force),
        after(plan),
        exceptions(),
    ]
}

fn roles(plan: &CeremonyPlan, in_force: &Manifest) -> ScriptSection {
    let old = in_force.unlock.threshold();
    let new = plan.unlock.threshold;
    let attendance = format!(
        "Any {} of the {} current holders must attend, and bring their shares and key files. All new holders must \
         attend, with their keys. Afterwards, any {} of the {} new holders can unlock this D-TA together, with the \
         HSM.",
        old.m(),
        old.n(),
        new.m(),
        new.n()
    );

    let mut around = current_holders("old", &in_force.unlock);
    for (kind, set) in plan.sets() {
        let head = match kind {
            SetKind::Unlock => "new",
            kind => kind.adjective(),
        };
        around.extend(planned_holders(head, set));
    }
    around.extend(approvers(plan.approval.as_ref()));

    common_sections::roles(attendance, around)
}

fn materials(plan: &CeremonyPlan, in_force: &Manifest) -> ScriptSection {
    let own = vec![
        task(
            "the authority's machine; dta status shows that the authority is running and unlocked",
        ),
        task(format!(
            "HSMs that must be reachable: {}",
            in_force.hsm_keys.len()
        )),
        task(
            "each current holder brings their share file, key file and passphrase, and their card with the approvers' fingerprints",
        ),
        task(
            "each new holder brings their own key file, passphrase and card, and a storage medium for the share",
        ),
        task(
            "the plan file, whose fingerprint is on the first page; pens, envelopes, and a copy of this script for each witness",
        ),
    ];
    common_sections::materials(own, plan.approval.as_ref())
}

fn before(plan: &CeremonyPlan) -> ScriptSection {
    let mut entries = vec![task(
        "command: dta ceremony reshare --hash - it matches the value of succeeds in the plan",
    )];
    entries.extend(common_sections::plan_checks(
        plan.approval.as_ref(),
        plan.notices(),
    ));
    entries.push(task(
        "command: dta ceremony rehearse plan.toml --manifest FILE - the last line says: REHEARSAL passed",
    ));

    ScriptSection {
        title: "Before the reshare",
        entries,
    }
}

fn steps(plan: &CeremonyPlan, in_force: &Manifest) -> ScriptSection {
    let approvals = approval_flags(plan.approval.as_ref());
    let mut entries = vec![task(format!(
        "command: dta ceremony reshare plan.toml --out DIR{approvals}"
    ))];

    let need = in_force.unlock.threshold().m();
    let old = (1..=need).map(|number| {
        task(format!(
            "current holder {number} of {need} comes to the keyboard alone and enters their key file, passphrase \
             and share file; types the fingerprint of each new holder and approver, as read out by that person; \
             {AGREES}; chooses a PIN for their own new share, or none; name ...................."
        ))
    });
    let new = plan.sets().flat_map(|(_, set)| &set.holders);
    let mut turns = old.chain(new.map(|holder| new_holder(holder, plan, in_force)));

    entries.extend(numbered(steps::sequence(plan, in_force).into_iter().map(
        |step| {
            let turn = steps::is_holder_step(&step).then(|| turns.next());
            (turn.flatten(), step.line)
        },
    )));

    ScriptSection {
        title: "Run the reshare, and check each line of output",
        entries,
    }
}

/// A new holder's turn. Somebody who has had a turn for another share skips it.
fn new_holder(holder: &PlannedHolder, plan: &CeremonyPlan, in_force: &Manifest) -> ScriptEntry {
    let name = &holder.name;
    let holds_two = PlannedHolderSlot::all_for(plan, &holder.sign_key).len() > 1;
    let been_here = match holds_two || in_force.unlock.holder_by_key(&holder.sign_key).is_some() {
        true => ", unless they already have",
        false => "",
    };

    task(format!(
        "{name} comes to the keyboard alone{been_here}, enters their key file and passphrase; {AGREES}; chooses a PIN for \
         each copy of the new share, or none"
    ))
}

fn after(plan: &CeremonyPlan) -> ScriptSection {
    let mut entries = Vec::from(MANIFEST);
    entries.extend(TRANSCRIPT);
    entries.push(task(
        "command: dta ceremony verify --transcript transcript-NUMBER.json --manifest FILE ... --plan plan.toml, with \
         every manifest from the first onwards",
    ));

    entries.extend([
        task("command: dta backup - earlier backups can now be decrypted only by the recovery quorum"),
        task("the HSM is backed up again, with its new seal key, and both new backups are stored off-site"),
    ]);
    entries.extend(hand_over_checks("new ", plan.sets()));
    entries.push(task(
        "only after that, the old shares and all earlier backups of the HSM are destroyed",
    ));

    ScriptSection {
        title: "Afterwards",
        entries,
    }
}

fn exceptions() -> ScriptSection {
    common_sections::exceptions([
        common_sections::remote_holder_sheet(
            "Open the reshare with --open, write its request with --request, and enter each answer with --submit",
        ),
        (
            "A new holder can neither attend nor answer",
            "Start section 4 again with --waive NAME. The current holders then sign a waiver, so that the share need \
             not be confirmed. A recovery holder cannot be waived.".to_owned(),
        ),
        ("A holder does not agree", DOES_NOT_AGREE.to_owned()),
        (
            "The command fails before the new shares have replaced the old ones",
            "The old shares are still valid. Write down the error, destroy the new shares and start section 4 again.".to_owned(),
        ),
        (
            "The power fails, or the process is killed",
            "dta status shows the epoch. If it shows the new epoch, the reshare is complete: unlock with the new \
             shares, then run dta ceremony reshare --papers --out DIR to write the ceremony documents. Otherwise \
             start section 4 again.".to_owned(),
        ),
        (
            "The old seal key is not destroyed yet",
            "The reshare is complete, but M old shares and this HSM could still decrypt an old backup. Reconnect \
             the HSM; the log then records seal-key-destroyed.".to_owned(),
        ),
    ])
}
