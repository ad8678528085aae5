//! The script of a change of HSMs with everybody at one terminal: its lines come from [`HsmTableStep`], which the command shows.

use quorum::Manifest;

use super::page::{Section, to_do};
use super::parts::{
    self, MANIFEST, TRANSCRIPT, approval_flags, approvers, numbered, whoever_comes,
};
use crate::hsms::HsmTableStep;
use crate::plan::{HsmPlan, PlannedChange};

pub(super) fn sections(plan: &HsmPlan, in_force: &Manifest) -> Vec<Section> {
    vec![
        roles(plan, in_force),
        materials(plan, in_force),
        before(plan),
        steps(plan, in_force),
        after(plan),
        exceptions(plan),
    ]
}

fn roles(plan: &HsmPlan, in_force: &Manifest) -> Section {
    let threshold = in_force.unlock.threshold();
    let told = format!(
        "Any {} of these {} holders must be here, with their keys; shares are not needed. They sign for one HSM {}, and for nothing \
         else.",
        threshold.m(),
        threshold.n(),
        match plan.change {
            PlannedChange::Add => "more",
            PlannedChange::Remove => "less",
        }
    );
    let mut around = whoever_comes("holder", &in_force.unlock);
    around.extend(approvers(plan.approval.as_ref()));
    parts::roles(told, around)
}

fn materials(plan: &HsmPlan, in_force: &Manifest) -> Section {
    let mut own = vec![
        to_do("the machine of the authority, which runs and is unlocked: dta status says so"),
        to_do(format!(
            "the HSM that {}: token {}, serial {}, with a dta hsm process in front of it",
            match plan.change {
                PlannedChange::Add => "comes",
                PlannedChange::Remove => "goes",
            },
            plan.token.label,
            plan.token.serial
        )),
    ];
    let others = in_force.hsm_keys.iter();
    let others = others.filter(|key| key.hsm.as_str() != plan.token.serial);
    own.extend(others.map(|key| {
        to_do(format!(
            "already there: token {}, serial {}",
            key.token_label, key.hsm
        ))
    }));
    own.extend([
        to_do("each holder: your own key file, your passphrase"),
        to_do("the plan file, whose hash stands on the first page; pens, this script for each witness"),
    ]);
    parts::materials(own, plan.approval.as_ref())
}

fn before(plan: &HsmPlan) -> Section {
    let mut entries = vec![
        to_do(
            "the vendor's tool shows the label and the serial number of the plan, on the HSM itself",
        ),
        to_do(format!(
            "command: dta hsm list - the HSM is {}",
            match plan.change {
                PlannedChange::Add => "not among them",
                PlannedChange::Remove => "among them, and is not the one in use",
            }
        )),
    ];
    entries.extend(parts::before(plan.approval.as_ref(), plan.notices()));
    Section {
        title: "Before the change",
        entries,
    }
}

fn steps(plan: &HsmPlan, in_force: &Manifest) -> Section {
    let m = usize::from(in_force.unlock.threshold().m());
    let mut entries = vec![to_do(format!(
        "command: dta hsm {} plan.toml --hsm-socket SOCKET --out DIR{}",
        plan.change,
        approval_flags(plan.approval.as_ref())
    ))];
    entries.extend((1..=m).map(|number| {
        to_do(format!(
            "holder {number} of the {m} that are needed comes to the keyboard alone, names the key file and types the passphrase; \
             name ...................."
        ))
    }));
    let sequence = HsmTableStep::sequence(m);
    entries.extend(numbered(
        sequence.iter().map(|step| (None, step.line(plan))),
    ));
    Section {
        title: "The change: each line as the screen shows it",
        entries,
    }
}

fn after(plan: &HsmPlan) -> Section {
    let mut entries = Vec::from(MANIFEST);
    entries.extend(TRANSCRIPT);
    entries.push(to_do(
        "command: dta ceremony verify --transcript transcript-NUMBER.json --manifest FILE ... --plan plan.toml --vkey authority.vkey, with every manifest from the first on",
    ));
    entries.extend(match plan.change {
        PlannedChange::Add => [
            to_do("every customer has the line more_node_keys of dta customer show, before the new HSM is used"),
            to_do("where there is an admin set it takes the HSM in: dta ceremony admin finish --so-pin-file FILE"),
        ],
        PlannedChange::Remove => [
            to_do("command: dta status - no line owed: the keys on the HSM that went are destroyed"),
            to_do("its socket is in no authority.toml any more"),
        ],
    });
    entries.push(to_do(
        "every witness has a copy of the new manifest, authority.vkey and the transcript",
    ));
    Section {
        title: "Afterwards",
        entries,
    }
}

fn exceptions(plan: &HsmPlan) -> Section {
    let own = match plan.change {
        PlannedChange::Add => (
            "The token is refused: it has an anchor of another D-TA, or of a later manifest",
            "Stop. Nothing on it was changed. It is not a fresh token, or this disk is an old copy: find out which.".to_owned(),
        ),
        PlannedChange::Remove => (
            "The HSM cannot be reached",
            "Without --hsm-socket it goes all the same, and its keys are not destroyed: dta status says owed. Find it and destroy \
             it; if it was stolen, treat it as a backup of the HSM in wrong hands."
                .to_owned(),
        ),
    };
    parts::exceptions([
        own,
        (
            "The command ends with an error before everybody has signed",
            "The HSMs are those of before. Write it down; begin section 4 again.".to_owned(),
        ),
        (
            "The power fails, or the process is killed",
            format!(
                "dta hsm list says which HSMs there are. If it is done, dta hsm {} --papers --out DIR writes the papers. Otherwise \
                 unlock, and begin section 4 again.",
                plan.change
            ),
        ),
    ])
}
