//! The script for a reshare with everybody at one terminal. Its lines come from [`mod@steps`], as the command's output
//! does.

use operator_protocol::change::{ChangePlan, ExamineError};
use operator_protocol::plan::{Plan, PlannedHolder};
use quorum::{Manifest, SetKind};

use super::steps;
use crate::cli::copy_args::NewSlot;
use crate::script::Script;
use crate::script::page::{Entry, Section, to_do};
use crate::script::parts::{
    self, AGREES, DOES_NOT_AGREE, MANIFEST, TRANSCRIPT, approval_flags, approvers, numbered,
    people, taken, whoever_comes,
};

impl Script {
    /// The script for the reshare in `plan`, with everybody at one terminal. `in_force` is the D-TA's current manifest.
    ///
    /// # Errors
    /// [`ExamineError`] when the plan does not describe a successor of this manifest.
    pub fn of_reshare(plan: &Plan, in_force: &Manifest) -> Result<Self, ExamineError> {
        plan.check_against(in_force)?;
        let sections = sections(plan, in_force);
        Ok(Self::new("Reshare script", plan, sections))
    }
}

fn sections(plan: &Plan, in_force: &Manifest) -> Vec<Section> {
    vec![
        roles(plan, in_force),
        materials(plan, in_force),
        before(plan),
        steps(plan, in_force),
        after(plan),
        exceptions(),
    ]
}

fn roles(plan: &Plan, in_force: &Manifest) -> Section {
    let old = in_force.unlock.threshold();
    let new = plan.unlock.threshold;
    let told = format!(
        "Any {} of the {} current holders must attend, with share and key. All new holders must attend, with their \
         keys. Afterwards, any {} of the {} new holders can open this D-TA together, with the HSM.",
        old.m(),
        old.n(),
        new.m(),
        new.n()
    );

    let mut around = whoever_comes("old", &in_force.unlock);
    for (kind, set) in plan.sets() {
        let head = match kind {
            SetKind::Unlock => "new",
            kind => kind.as_str(),
        };
        around.extend(people(head, set));
    }
    around.extend(approvers(plan.approval.as_ref()));

    parts::roles(told, around)
}

fn materials(plan: &Plan, in_force: &Manifest) -> Section {
    let own = vec![
        to_do(
            "the authority's machine; dta status shows that the authority is running and unlocked",
        ),
        to_do(format!(
            "HSMs that must be reachable: {}",
            in_force.hsm_keys.len()
        )),
        to_do(
            "each current holder: share file, key file, your passphrase, your card with the approvers' words",
        ),
        to_do(
            "each new holder: your own key file, your passphrase, your card, a medium for the share",
        ),
        to_do(
            "the plan file, whose hash is on the first page; pens, envelopes, and a copy of this script for each witness",
        ),
    ];
    parts::materials(own, plan.approval.as_ref())
}

fn before(plan: &Plan) -> Section {
    let mut entries = vec![to_do(
        "command: dta ceremony reshare --hash - it matches the value of succeeds in the plan",
    )];
    entries.extend(parts::before(plan.approval.as_ref(), plan.notices()));
    entries.push(to_do(
        "command: dta ceremony rehearse plan.toml --manifest FILE - the last line says: REHEARSAL passed",
    ));

    Section {
        title: "Before the reshare",
        entries,
    }
}

fn steps(plan: &Plan, in_force: &Manifest) -> Section {
    let approvals = approval_flags(plan.approval.as_ref());
    let mut entries = vec![to_do(format!(
        "command: dta ceremony reshare plan.toml --out DIR{approvals}"
    ))];

    let need = in_force.unlock.threshold().m();
    let old = (1..=need).map(|number| {
        to_do(format!(
            "current holder {number} of {need} comes to the keyboard alone and enters their key file, passphrase and \
             share file; types the six words of each newcomer and approver, as heard from that person; {AGREES}; \
             chooses a PIN for their own new share, or none; name ...................."
        ))
    });
    let new = plan.sets().flat_map(|(_, set)| &set.holders);
    let mut turns = old.chain(new.map(|holder| new_holder(holder, plan, in_force)));

    entries.extend(numbered(steps::sequence(plan, in_force).into_iter().map(
        |step| {
            let turn = steps::is_of_a_holder(&step).then(|| turns.next());
            (turn.flatten(), step.line)
        },
    )));

    Section {
        title: "The reshare: each line as the screen shows it",
        entries,
    }
}

/// A new holder's turn. Somebody who has had a turn for another share skips it.
fn new_holder(holder: &PlannedHolder, plan: &Plan, in_force: &Manifest) -> Entry {
    let name = &holder.name;
    let holds_two = NewSlot::of(plan, &holder.sign_key).len() > 1;
    let been_here = match holds_two || in_force.unlock.holder_by_key(&holder.sign_key).is_some() {
        true => ", unless they already have",
        false => "",
    };

    to_do(format!(
        "{name} comes to the keyboard alone{been_here}, enters their key file and passphrase; {AGREES}; chooses a PIN for \
         each copy of the new share, or none"
    ))
}

fn after(plan: &Plan) -> Section {
    let mut entries = Vec::from(MANIFEST);
    entries.extend(TRANSCRIPT);
    entries.push(to_do(
        "command: dta ceremony verify --transcript transcript-NUMBER.json --manifest FILE ... --plan plan.toml, with \
         every manifest from the first onwards",
    ));

    entries.extend([
        to_do("command: dta backup - earlier backups now open only with the domain set"),
        to_do("the HSM is backed up again, with its new seal key, and both new backups have left the machine"),
    ]);
    entries.extend(taken("new ", plan.sets()));
    entries.push(to_do(
        "only after that, the old shares and all earlier backups of the HSM are destroyed",
    ));

    Section {
        title: "Afterwards",
        entries,
    }
}

fn exceptions() -> Section {
    parts::exceptions([
        parts::holder_elsewhere(
            "Open the reshare with --open, write its request with --request, and enter each answer with --submit",
        ),
        (
            "A new holder can neither attend nor answer",
            "Start section 4 again with --waive NAME. The current holders then sign a waiver, so that the share need \
             not be confirmed. A domain holder cannot be waived.".to_owned(),
        ),
        ("A holder does not agree", DOES_NOT_AGREE.to_owned()),
        (
            "The command fails before everything is sealed under the new set",
            "The old set is still valid. Write down the error, destroy the new shares and start section 4 again.".to_owned(),
        ),
        (
            "The power fails, or the process is killed",
            "dta status shows the epoch. If it is the new one, the reshare is complete: unlock with the new shares, \
             then run dta ceremony reshare --papers --out DIR to write the papers. Otherwise start section 4 again.".to_owned(),
        ),
        (
            "The old seal key is not destroyed yet",
            "The reshare is complete, but M old shares and this HSM could still open an old backup. Reconnect the \
             HSM; the log then records seal-key-destroyed.".to_owned(),
        ),
    ])
}
