//! The script for `dta ceremony admin reset-pin` and `renew`, which use the SO PIN. Its lines come from its
//! steps, as the commands' output does.

use operator_protocol::plan::{ApprovalPlan, Plan, SetPlan};
use quorum::{Manifest, SetKind};

use super::steps::{self, UserPin};
use crate::script::page::{Entry, Section, to_do};
use crate::script::parts::{
    self, AGREES, DOES_NOT_AGREE, approval_flags, approvers, numbered, people, taken,
};
use crate::script::{NoScript, Script};

/// What the SO PIN is used for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OfficerUse {
    /// A new user PIN, and a new set for the same holders.
    ResetPin,
    /// A new set for the holders in the plan.
    Renew,
}

impl Script {
    /// The script for using the SO PIN. `in_force` is the D-TA's current manifest. The next set goes to the holders in
    /// the plan's `[admin]`.
    pub fn of_admin(what: OfficerUse, plan: &Plan, in_force: &Manifest) -> Result<Self, NoScript> {
        if plan.authority != in_force.authority {
            return Err(NoScript::OtherAuthority);
        }
        if in_force.admin.is_none() {
            return Err(NoScript::NoSet(SetKind::Admin));
        }
        let next = plan.admin.as_ref().ok_or(NoScript::NoAdminTable)?;

        let title = match what {
            OfficerUse::ResetPin => "Script for a new user PIN",
            OfficerUse::Renew => "Script for a new admin set",
        };
        let sections = sections(what, (plan, next), in_force);
        Ok(Self::new(title, plan, sections))
    }
}

fn sections(
    what: OfficerUse,
    (plan, next): (&Plan, &SetPlan),
    in_force: &Manifest,
) -> Vec<Section> {
    vec![
        roles(what, plan, next),
        materials(what, in_force),
        before(what, plan),
        steps(what, (plan, next), in_force),
        after(what, next),
        exceptions(what),
    ]
}

fn roles(what: OfficerUse, plan: &Plan, next: &SetPlan) -> Section {
    let threshold = next.threshold;
    let (told, head) = match what {
        OfficerUse::ResetPin => (
            format!(
                "Any {} of these {} admin holders must attend, with share and key. Preferably all of them attend, \
                 because each gets a new share.",
                threshold.m(),
                threshold.n()
            ),
            "admin",
        ),
        OfficerUse::Renew => (
            format!(
                "Enough holders of the current admin set must attend, with share and key; dta ceremony admin status \
                 lists them and shows how many are needed. At least {} of these {} new holders must attend, with \
                 their keys.",
                threshold.m(),
                threshold.n()
            ),
            "new",
        ),
    };

    let mut around = Vec::new();
    if what == OfficerUse::Renew {
        around.push(to_do(
            "current admin holders: ................................................................",
        ));
    }
    around.extend(people(head, next));
    around.extend(approvers(approval_of(what, plan)));
    parts::roles(told, around)
}

fn materials(what: OfficerUse, in_force: &Manifest) -> Section {
    let mut own = vec![to_do(
        "the authority's machine, with its hsm.toml; nobody else uses it meanwhile",
    )];
    own.extend(in_force.hsm_keys.iter().map(|key| {
        to_do(format!(
            "the HSM with token {}, serial {}",
            key.token_label, key.hsm
        ))
    }));
    own.extend([
        to_do(
            "each admin holder: share file, key file, your passphrase, a medium for the new share",
        ),
        to_do("pens, envelopes, and a copy of this script for each witness"),
    ]);

    if what == OfficerUse::ResetPin {
        own.push(to_do(
            "a place for the new user PIN that only dta hsm can read",
        ));
    }

    parts::materials(own, None)
}

/// The approvers, if any. A PIN reset needs none, because its new set has the same holders and no plan.
fn approval_of(what: OfficerUse, plan: &Plan) -> Option<&ApprovalPlan> {
    match what {
        OfficerUse::ResetPin => None,
        OfficerUse::Renew => plan.approval.as_ref(),
    }
}

fn before(what: OfficerUse, plan: &Plan) -> Section {
    let mut entries = Vec::new();
    if what == OfficerUse::Renew {
        entries.push(to_do(
            "the plan has the line follows = \"...\" with the id of the current set, and the plan's hash matches the first page",
        ));
        entries.push(to_do(parts::COMPARE_WORDS));
    }

    entries.extend(parts::approved(approval_of(what, plan)));
    entries.extend([
            to_do("the authority and every dta hsm on these tokens are stopped"),
            to_do(
                "command: dta ceremony admin status --site NAME - it lists the current set \
                 and its holders, and shows for each HSM: follows it",
            ),
            Entry::Line("current set: number, M of N"),
            to_do(
                "each holder reads out their signing key from their own paper; it matches the one under Roles",
            ),
    ]);

    Section {
        title: "Before using the SO PIN",
        entries,
    }
}

fn steps(what: OfficerUse, (plan, next): (&Plan, &SetPlan), in_force: &Manifest) -> Section {
    let approval = approval_of(what, plan);
    let approvals = approval_flags(approval);
    let others = match in_force.hsm_keys.len() {
        0 | 1 => "",
        _ => " --also-hsm-config FILE ...",
    };
    let (command, user_pin) = match what {
        OfficerUse::ResetPin => (
            "reset-pin --site NAME --user-pin-out FILE",
            UserPin::SetAnew,
        ),
        OfficerUse::Renew => ("renew --site NAME --plan plan.toml", UserPin::AsBefore),
    };

    let mut entries = vec![to_do(format!(
        "command: dta ceremony admin {command} --out DIR{others}{approvals}"
    ))];
    let sequence = steps::sequence((next, approval), in_force, user_pin);
    entries.extend(numbered(sequence.into_iter().map(|step| {
        let keyboard = (step.name == steps::SHARES).then(|| to_do(format!(
            "the operator answers which holders of the new set are here; then holders come to the keyboard one at a \
             time, until the screen moves on: first current holders with their share files, then the other new \
             holders; each enters their key file and passphrase; {AGREES}; chooses a PIN for their own new share, or \
             none; names ...................."
        )));
        (keyboard, step.line)
    })));

    Section {
        title: "Using the SO PIN: each line as the screen shows it",
        entries,
    }
}

fn after(what: OfficerUse, next: &SetPlan) -> Section {
    let mut entries = vec![
        Entry::Line("new set: number, 8 digits"),
        to_do(
            "command: dta ceremony admin status --site NAME - it lists the new set, and \
             shows for each HSM: follows it",
        ),
    ];
    if what == OfficerUse::ResetPin {
        entries.push(to_do(
            "the new user PIN is in the pin_file named in hsm.toml, and nowhere else",
        ));
    }

    entries.extend(taken("new ", [(SetKind::Admin, next)]));
    entries.extend([
        to_do("the shares of the previous set are destroyed"),
        to_do("dta hsm and the authority are started; M unlock holders unlock the authority"),
    ]);

    Section {
        title: "Afterwards",
        entries,
    }
}

fn exceptions(what: OfficerUse) -> Section {
    let again = match what {
        OfficerUse::ResetPin => {
            "the user PIN may be the old or the new one, so run reset-pin again afterwards"
        }
        OfficerUse::Renew => "that completes the renewal",
    };

    parts::exceptions([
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
                "Keep the shares of both sets. If dta ceremony admin status shows not settled, run dta ceremony \
                 admin finish with M holders of the new set, and M of the old set if it asks for them; {again}. \
                 Otherwise start section 4 again."
            ),
        ),
        (
            "A holder cannot confirm the new share",
            "The share is written anyway, and the holders who presented theirs sign a waiver. Take it to the holder, \
             who runs: dta holder inspect"
                .to_owned(),
        ),
    ])
}
