//! The script of a reshare with everybody at one terminal: its lines come from [`TableStep`], which the command shows.

use quorum::{Manifest, SetKind};

use super::page::{Entry, Section, to_do};
use super::parts::{
    self, MANIFEST, TRANSCRIPT, approval_flags, approvers, numbered, people, taken, whoever_comes,
};
use crate::plan::{Plan, PlannedHolder};
use crate::reshare::TableStep;

pub(super) fn sections(plan: &Plan, in_force: &Manifest) -> Vec<Section> {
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
    let (old, new) = (in_force.unlock.threshold(), plan.unlock.threshold);
    let told = format!(
        "Any {} of the {} holders in force must be here, with share and key, and all new holders with their keys. \
         Afterwards any {} of the {} new holders open this D-TA together, with the HSM.",
        old.m(),
        old.n(),
        new.m(),
        new.n()
    );
    let mut around = whoever_comes("in force", &in_force.unlock);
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
        to_do("the machine of the authority, which runs and is unlocked: dta status says so"),
        to_do(format!(
            "HSMs that are reachable: {}",
            in_force.hsm_keys.len()
        )),
        to_do("each holder in force: share file, key file, your passphrase"),
        to_do("each new holder: your own key file, your passphrase, a medium for the share"),
        to_do(
            "the plan file, whose hash stands on the first page; pens, envelopes, this script for each witness",
        ),
    ];
    parts::materials(own, plan.approval.as_ref())
}

fn before(plan: &Plan) -> Section {
    let mut entries = vec![to_do(
        "command: dta ceremony reshare --hash - it is the hash after succeeds in the plan",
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
    for number in 1..=need {
        entries.push(to_do(format!(
            "holder {number} of the {need} in force that are needed comes to the keyboard alone, reads what the plan changes, \
             names key file and share file and types the passphrase, and chooses a PIN for their own new share, or none; \
             name ...................."
        )));
    }
    for (_, set) in plan.sets() {
        entries.extend(
            set.holders
                .iter()
                .map(|holder| new_holder(holder, in_force)),
        );
    }
    let sequence = TableStep::sequence(plan, in_force);
    entries.extend(numbered(
        sequence.iter().map(|step| (None, step.line(plan))),
    ));
    Section {
        title: "The reshare: each line as the screen shows it",
        entries,
    }
}

/// The turn of a new holder: one, and none for who had one as a holder in force.
fn new_holder(holder: &PlannedHolder, in_force: &Manifest) -> Entry {
    let name = &holder.name;
    let been_here = match in_force.unlock.holder_by_key(&holder.sign_key) {
        Some(_) => ", if that is not done yet",
        None => "",
    };
    to_do(format!(
        "{name} comes to the keyboard alone{been_here}, names the key file and types the passphrase, and chooses a PIN for each \
         copy of the new share, or none"
    ))
}

fn after(plan: &Plan) -> Section {
    let mut entries = Vec::from(MANIFEST);
    entries.extend(TRANSCRIPT);
    entries.push(to_do(
        "command: dta ceremony verify --transcript transcript-NUMBER.json --manifest FILE ... --plan plan.toml, with every manifest from the first on",
    ));
    entries.extend(taken("new ", plan.sets()));
    entries.extend([
        to_do("the old shares are destroyed, and every backup of the HSM from before"),
        to_do("command: dta backup --out FILE - backups from before open nothing any more but with the domain set"),
    ]);
    Section {
        title: "Afterwards",
        entries,
    }
}

fn exceptions() -> Section {
    parts::exceptions([
        (
            "A new holder cannot come",
            "Begin section 4 again with --waive NAME: the holders in force sign that the share need not be confirmed. A domain holder cannot be waived.".to_owned(),
        ),
        (
            "The command ends with an error before everything is sealed under the new set",
            "The old set is in force. Write it down; destroy the new shares; begin section 4 again.".to_owned(),
        ),
        (
            "The power fails, or the process is killed",
            "dta status says the epoch. If it is the new one it is done: unlock with the new shares, and dta ceremony reshare --papers --out DIR writes the papers. Otherwise begin section 4 again.".to_owned(),
        ),
        (
            "The old seal key is not destroyed yet",
            "It is done, but M old shares with an old backup and this HSM could still open the backup. Bring the HSM back; the log says seal-key-destroyed.".to_owned(),
        ),
    ])
}
