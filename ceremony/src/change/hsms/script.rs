//! The script for an HSM change with everybody at one terminal. Its lines come from [`mod@steps`], as the command's
//! output does.

use operator_protocol::change::{ChangePlan, ProposalError};
use operator_protocol::plan::{HsmChangeKind, HsmChangePlan};
use quorum::Manifest;

use super::steps;
use crate::script::common_sections::{
    self, AGREES, DOES_NOT_AGREE, MANIFEST, TRANSCRIPT, approval_flags, approvers, current_holders,
    numbered,
};
use crate::script::render::{ScriptSection, task};
use crate::script::{CeremonyScript, PLAN};

impl CeremonyScript {
    /// The script for the HSM change in `plan`. `in_force` is the D-TA's current manifest.
    ///
    /// # Errors
    /// [`ProposalError`] when the plan is not for this D-TA in its current state.
    pub fn for_hsm_change(
        plan: &HsmChangePlan,
        in_force: &Manifest,
    ) -> Result<Self, ProposalError> {
        plan.check_against(in_force)?;
        let title = match plan.change {
            HsmChangeKind::Add => "Script for adding an HSM",
            HsmChangeKind::Remove => "Script for removing an HSM",
        };

        let sections = sections(plan, in_force);
        Ok(Self::with_hash(
            (title, &plan.authority),
            PLAN,
            plan.hash.as_bytes(),
            sections,
        ))
    }
}

fn sections(plan: &HsmChangePlan, in_force: &Manifest) -> Vec<ScriptSection> {
    vec![
        roles(plan, in_force),
        materials(plan, in_force),
        before(plan),
        steps(plan, in_force),
        after(plan),
        exceptions(plan),
    ]
}

fn roles(plan: &HsmChangePlan, in_force: &Manifest) -> ScriptSection {
    let threshold = in_force.unlock.threshold();
    let attendance = format!(
        "Any {} of these {} holders must attend, with their keys; shares are not needed. They agree that the D-TA \
         has one HSM {}, and to nothing else.",
        threshold.m(),
        threshold.n(),
        match plan.change {
            HsmChangeKind::Add => "more",
            HsmChangeKind::Remove => "fewer",
        }
    );

    let mut around = current_holders("holder", &in_force.unlock);
    around.extend(approvers(plan.approval.as_ref()));
    common_sections::roles(attendance, around)
}

fn materials(plan: &HsmChangePlan, in_force: &Manifest) -> ScriptSection {
    let mut own = vec![
        task(
            "the authority's machine; dta status shows that the authority is running and unlocked",
        ),
        task(format!(
            "the HSM that {}: token {}, serial {}, served by a dta hsm process",
            match plan.change {
                HsmChangeKind::Add => "is added",
                HsmChangeKind::Remove => "is removed",
            },
            plan.token.label,
            plan.token.serial
        )),
    ];

    let others = in_force.hsm_keys.iter();
    let others = others.filter(|key| key.hsm.as_str() != plan.token.serial);
    own.extend(others.map(|key| {
        task(format!(
            "existing HSM: token {}, serial {}",
            key.token_label, key.hsm
        ))
    }));

    own.extend([
        task("each holder brings their own key file and passphrase"),
        task("the plan file, whose fingerprint is on the first page; pens, and a copy of this script for each witness"),
    ]);
    common_sections::materials(own, plan.approval.as_ref())
}

fn before(plan: &HsmChangePlan) -> ScriptSection {
    let mut entries = vec![
        task(
            "the vendor's tool shows that the HSM itself has the label and serial number in the plan",
        ),
        task(format!(
            "command: dta hsm list - the HSM is {}",
            match plan.change {
                HsmChangeKind::Add => "not listed",
                HsmChangeKind::Remove => "listed, and is not the one in use",
            }
        )),
    ];
    entries.extend(common_sections::plan_checks(
        plan.approval.as_ref(),
        plan.notices(),
    ));

    ScriptSection {
        title: "Before the change",
        entries,
    }
}

fn steps(plan: &HsmChangePlan, in_force: &Manifest) -> ScriptSection {
    let m = usize::from(in_force.unlock.threshold().m());
    let mut entries = vec![task(format!(
        "command: dta hsm {} plan.toml --hsm-socket SOCKET --out DIR{}",
        plan.change,
        approval_flags(plan.approval.as_ref())
    ))];

    // The holders' steps follow the first one.
    let turn = |number: usize| {
        (1..=m).contains(&number).then(|| {
            task(format!(
                "holder {number} of {m} comes to the keyboard alone and enters their key file and passphrase; {AGREES}; \
                 name ...................."
            ))
        })
    };

    let sequence = steps::sequence(plan, m).into_iter().enumerate();
    entries.extend(numbered(sequence.map(|(at, step)| (turn(at), step.line))));
    ScriptSection {
        title: "Run the change, and check each line of output",
        entries,
    }
}

fn after(plan: &HsmChangePlan) -> ScriptSection {
    let mut entries = Vec::from(MANIFEST);
    entries.extend(TRANSCRIPT);
    entries.push(task(
        "command: dta ceremony verify --transcript transcript-NUMBER.json --manifest FILE ... --plan plan.toml \
         --vkey authority.vkey, with every manifest from the first onwards",
    ));

    entries.extend(match plan.change {
        HsmChangeKind::Add => vec![
            task("before the new HSM is used, every customer has received the more_node_keys line that dta customer show prints"),
            task("if the D-TA has admin holders, they take over the new HSM's SO PIN: dta ceremony admin finish --so-pin-file FILE"),
        ],
        HsmChangeKind::Remove => vec![
            task("command: dta status - it shows no keys pending destruction, so the keys on the removed HSM are destroyed"),
            task("the removed HSM's socket is no longer in any authority.toml"),
            task("a reshare is scheduled: until the old shares are destroyed, they and a copy of the removed HSM can decrypt an earlier backup"),
        ],
    });
    entries.push(task(
        "every witness has a copy of the new manifest, authority.vkey and the transcript",
    ));

    ScriptSection {
        title: "Afterwards",
        entries,
    }
}

fn exceptions(plan: &HsmChangePlan) -> ScriptSection {
    let own = match plan.change {
        HsmChangeKind::Add => (
            "The token is refused: it has a rollback marker (anchor) from another D-TA or from a later manifest",
            "Stop. Nothing on the token was changed. Either it is not a fresh token, or this disk is an old copy: find out which.".to_owned(),
        ),
        HsmChangeKind::Remove => (
            "The HSM cannot be reached",
            "Omit --hsm-socket to remove it anyway. Its keys are then not destroyed, and dta status lists them as \
             pending destruction. Find the HSM and destroy it. If it was stolen, treat it like a stolen backup of \
             the HSM."
                .to_owned(),
        ),
    };

    common_sections::exceptions([
        own,
        common_sections::remote_holder_sheet(
            "Open the change with --open, write its request with --request, and enter each answer with --submit",
        ),
        ("A holder does not agree", DOES_NOT_AGREE.to_owned()),
        (
            "The command fails before everybody has signed",
            "The list of HSMs is unchanged. Write down the error and start section 4 again."
                .to_owned(),
        ),
        (
            "The power fails, or the process is killed",
            format!(
                "dta hsm list shows the current HSMs. If the change is complete, dta hsm {} --papers --out DIR \
                 writes the ceremony documents. Otherwise unlock, and start section 4 again.",
                plan.change
            ),
        ),
    ])
}
