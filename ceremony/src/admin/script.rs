//! The script for `dta ceremony admin reset-pin` and `renew`, which use the SO PIN. Its lines come from its
//! steps, as the commands' output does.

use operator_protocol::plan::{ApprovalPlan, CeremonyPlan, HolderSetPlan};
use quorum::{Manifest, SetKind};

use super::steps::{self, UserPinOutcome};
use crate::script::common_sections::{
    self, AGREES, DOES_NOT_AGREE, approval_flags, approvers, hand_over_checks, numbered,
    planned_holders,
};
use crate::script::render::{ScriptEntry, ScriptSection, task};
use crate::script::{CeremonyScript, CeremonyScriptError};

/// What the SO PIN is used for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AdminScriptKind {
    /// A new user PIN, and a new set for the same holders.
    ResetPin,
    /// A new set for the holders in the plan.
    Renew,
}

impl CeremonyScript {
    /// The script for using the SO PIN. `in_force` is the D-TA's current manifest. The next set goes to the holders in
    /// the plan's `[admin]`.
    pub fn for_admin(
        kind: AdminScriptKind,
        plan: &CeremonyPlan,
        in_force: &Manifest,
    ) -> Result<Self, CeremonyScriptError> {
        if plan.authority != in_force.authority {
            return Err(CeremonyScriptError::OtherAuthority);
        }
        if in_force.admin.is_none() {
            return Err(CeremonyScriptError::NoSet(SetKind::Admin));
        }
        let next = plan
            .admin
            .as_ref()
            .ok_or(CeremonyScriptError::NoAdminTable)?;

        let title = match kind {
            AdminScriptKind::ResetPin => "Script for a new user PIN",
            AdminScriptKind::Renew => "Script for a new admin set",
        };
        let sections = sections(kind, (plan, next), in_force);
        Ok(Self::new(title, plan, sections))
    }
}

fn sections(
    kind: AdminScriptKind,
    (plan, next): (&CeremonyPlan, &HolderSetPlan),
    in_force: &Manifest,
) -> Vec<ScriptSection> {
    vec![
        roles(kind, plan, next),
        materials(kind, in_force),
        before(kind, plan),
        steps(kind, (plan, next), in_force),
        after(kind, next),
        exceptions(kind),
    ]
}

fn roles(kind: AdminScriptKind, plan: &CeremonyPlan, next: &HolderSetPlan) -> ScriptSection {
    let threshold = next.threshold;
    let (attendance, head) = match kind {
        AdminScriptKind::ResetPin => (
            format!(
                "Any {} of these {} admin holders must attend, and bring their shares and key files. Preferably \
                 all of them attend, because each gets a new share.",
                threshold.m(),
                threshold.n()
            ),
            "admin",
        ),
        AdminScriptKind::Renew => (
            format!(
                "Enough holders of the current admin set must attend, and bring their shares and key files. The \
                 command dta ceremony admin status lists them and shows how many are needed. At least {} of these \
                 {} new holders must attend, with their keys.",
                threshold.m(),
                threshold.n()
            ),
            "new",
        ),
    };

    let mut around = Vec::new();
    if kind == AdminScriptKind::Renew {
        around.push(task(
            "current admin holders: ................................................................",
        ));
    }
    around.extend(planned_holders(head, next));
    around.extend(approvers(approval_of(kind, plan)));
    common_sections::roles(attendance, around)
}

fn materials(kind: AdminScriptKind, in_force: &Manifest) -> ScriptSection {
    let mut own = vec![task(
        "the authority's machine, with its hsm.toml; nobody else uses it meanwhile",
    )];
    own.extend(in_force.hsm_keys.iter().map(|key| {
        task(format!(
            "the HSM with token {}, serial {}",
            key.token_label, key.hsm
        ))
    }));
    own.extend([
        task(
            "each admin holder brings their share file, key file and passphrase, and a storage medium for the new share",
        ),
        task("pens, envelopes, and a copy of this script for each witness"),
    ]);

    if kind == AdminScriptKind::ResetPin {
        own.push(task(
            "a place for the new user PIN that only dta hsm can read",
        ));
    }

    common_sections::materials(own, None)
}

/// The approvers, if any. A PIN reset needs none, because its new set has the same holders and no plan.
fn approval_of(kind: AdminScriptKind, plan: &CeremonyPlan) -> Option<&ApprovalPlan> {
    match kind {
        AdminScriptKind::ResetPin => None,
        AdminScriptKind::Renew => plan.approval.as_ref(),
    }
}

fn before(kind: AdminScriptKind, plan: &CeremonyPlan) -> ScriptSection {
    let mut entries = Vec::new();
    if kind == AdminScriptKind::Renew {
        entries.push(task(
            "the plan has the line follows = \"...\" with the id of the current admin set, and the plan's fingerprint matches the first page",
        ));
        entries.push(task(common_sections::COMPARE_FINGERPRINTS));
    }

    entries.extend(common_sections::approval_check(approval_of(kind, plan)));
    entries.extend([
            task("the authority and every dta hsm on these tokens are stopped"),
            task(
                "command: dta ceremony admin status --instance NAME - it lists the current set and its holders, \
                 and shows for each HSM: in sync",
            ),
            ScriptEntry::WriteIn("current admin set (no., M/N)"),
            task(
                "each holder reads out their fingerprint from their own notes, and it matches the fingerprint under Roles",
            ),
    ]);

    ScriptSection {
        title: "Before using the SO PIN",
        entries,
    }
}

fn steps(
    kind: AdminScriptKind,
    (plan, next): (&CeremonyPlan, &HolderSetPlan),
    in_force: &Manifest,
) -> ScriptSection {
    let approval = approval_of(kind, plan);
    let approvals = approval_flags(approval);
    let others = match in_force.hsm_keys.len() {
        0 | 1 => "",
        _ => " --also-hsm-config FILE ...",
    };
    let (command, user_pin) = match kind {
        AdminScriptKind::ResetPin => (
            "reset-pin --instance NAME --user-pin-out FILE",
            UserPinOutcome::Replaced,
        ),
        AdminScriptKind::Renew => (
            "renew --instance NAME --plan plan.toml",
            UserPinOutcome::Unchanged,
        ),
    };

    let mut entries = vec![task(format!(
        "command: dta ceremony admin {command} --out DIR{others}{approvals}"
    ))];
    let sequence = steps::sequence((next, approval), in_force, user_pin);
    entries.extend(numbered(sequence.into_iter().map(|step| {
        let keyboard = (step.name == steps::SHARES).then(|| task(format!(
            "the operator enters which of the new admin holders are present. Holders then come to the keyboard one \
             at a time, until the next step appears. Current holders go first, with their share files, followed by \
             the other new holders. Each holder enters their key file and passphrase; {AGREES}; and may choose a \
             PIN for their new share; names ...................."
        )));
        (keyboard, step.line)
    })));

    ScriptSection {
        title: "Use the SO PIN, and check each line of output",
        entries,
    }
}

fn after(kind: AdminScriptKind, next: &HolderSetPlan) -> ScriptSection {
    let mut entries = vec![
        ScriptEntry::WriteIn("new set: number, 8 digits"),
        task(
            "command: dta ceremony admin status --instance NAME - it lists the new set, and shows for each HSM: in \
             sync",
        ),
    ];
    if kind == AdminScriptKind::ResetPin {
        entries.push(task(
            "the new user PIN is in the pin_file named in hsm.toml, and nowhere else",
        ));
    }

    entries.extend(hand_over_checks("new ", [(SetKind::Admin, next)]));
    entries.extend([
        task("the previous admin shares are destroyed"),
        task("dta hsm and the authority are started; M unlock holders unlock the authority"),
    ]);

    ScriptSection {
        title: "Afterwards",
        entries,
    }
}

fn exceptions(kind: AdminScriptKind) -> ScriptSection {
    let again = match kind {
        AdminScriptKind::ResetPin => {
            "the user PIN may be the old or the new one, so run reset-pin again afterwards"
        }
        AdminScriptKind::Renew => "that completes the renewal",
    };

    common_sections::exceptions([
        (
            "A share is refused",
            "The screen shows why. Accepted shares are kept, and nothing was sent to the HSM. Let the holder try \
             another copy, or call another holder."
                .to_owned(),
        ),
        ("A holder does not agree", DOES_NOT_AGREE.to_owned()),
        (
            "The HSM refuses the SO PIN",
            "Stop. One attempt is used up, and nothing else has changed. Somebody set a different PIN with the \
             vendor's tool: find out who. Do not guess: the HSM erases itself after a few wrong PINs."
                .to_owned(),
        ),
        (
            "The command fails, the power fails, or the process is killed",
            format!(
                "Keep both the old and the new admin shares, and run dta ceremony admin status. Unless it shows \
                 out of sync, start section 4 again. If it shows out of sync, run dta ceremony admin finish with M \
                 new admin holders (and M old admin holders, if prompted); {again}."
            ),
        ),
        (
            "A holder cannot confirm the new share",
            "The share is written anyway, and the holders who presented their old shares sign a waiver. Take the \
             new share to its holder, who runs: dta holder inspect"
                .to_owned(),
        ),
    ])
}
