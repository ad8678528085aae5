//! The script of a use of the SO PIN, `dta ceremony admin reset-pin` or `renew`: its lines come from [`AdminStep`], which the
//! commands show.

use quorum::{Manifest, SetKind};

use super::page::{Entry, Section, to_do};
use super::parts::{self, approval_flags, approvers, numbered, people, taken};
use crate::admin::{AdminStep, UserPin};
use crate::plan::{ApprovalPlan, Plan, SetPlan};

/// What the SO PIN is used for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OfficerUse {
    /// Another user PIN, and a new set for the same holders.
    ResetPin,
    /// A new set, for the holders of the plan.
    Renew,
}

pub(super) fn sections(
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
                "Any {} of these {} admin holders must be here, with share and key; better all of them, since each gets a new share.",
                threshold.m(),
                threshold.n()
            ),
            "admin",
        ),
        OfficerUse::Renew => (
            format!(
                "Enough holders of the admin set in force must be here, with share and key; dta ceremony admin status names them and \
                 says how many. The new holders come with their keys, {} of these {} at least.",
                threshold.m(),
                threshold.n()
            ),
            "new",
        ),
    };
    let mut around = Vec::new();
    if what == OfficerUse::Renew {
        around.push(to_do(
            "of the admin set in force: ................................................................",
        ));
    }
    around.extend(people(head, next));
    around.extend(approvers(approval_of(what, plan)));
    parts::roles(told, around)
}

fn materials(what: OfficerUse, in_force: &Manifest) -> Section {
    let mut own = vec![to_do(
        "the machine of the authority, with its hsm.toml; nobody else does anything on it",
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
        to_do("pens, envelopes, this script for each witness"),
    ]);
    if what == OfficerUse::ResetPin {
        own.push(to_do(
            "a place for the new user PIN, where only dta hsm reads it",
        ));
    }
    parts::materials(own, None)
}

/// Who approves: the set that follows a reset has the same holders and no plan.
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
            "the plan has the line follows = \"...\" with the id of the set in force, and its hash is the one on the first page",
        ));
    }
    entries.extend(parts::approved(approval_of(what, plan)));
    entries.extend([
            to_do("the authority and every dta hsm on these tokens are stopped"),
            to_do(
                "command: dta ceremony admin status --state-dir DIR --hsm-config hsm.toml - it names the set in force and its holders, and of each HSM: follows it",
            ),
            Entry::Line("set in force: number, M of N"),
            to_do(
                "each holder reads their own signing key from their own paper; it is the one under Roles",
            ),
    ]);
    Section {
        title: "Before the SO PIN is used",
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
            "reset-pin --state-dir DIR --hsm-config hsm.toml --user-pin-out FILE",
            UserPin::SetAnew,
        ),
        OfficerUse::Renew => (
            "renew --state-dir DIR --hsm-config hsm.toml --plan plan.toml",
            UserPin::AsBefore,
        ),
    };
    let mut entries = vec![to_do(format!(
        "command: dta ceremony admin {command} --out DIR{others}{approvals}"
    ))];
    let sequence = AdminStep::sequence((next, approval), in_force, user_pin);
    entries.extend(numbered(sequence.iter().map(|step| {
        let keyboard = match step {
            AdminStep::Shares { .. } => Some(to_do(
                "holders of the set in force come to the keyboard, one after another and alone, name share file and key file and \
                 type the passphrase, until the screen goes on; names ....................",
            )),
            AdminStep::Share { name, .. } => Some(to_do(format!(
                "{name} chooses a PIN for the new share, or none; who has given no old share names the key file and types the \
                 passphrase; who is not here: Enter"
            ))),
            _ => None,
        };
        (keyboard, step.line())
    })));
    Section {
        title: "The SO PIN is used: each line as the screen shows it",
        entries,
    }
}

fn after(what: OfficerUse, next: &SetPlan) -> Section {
    let mut entries = vec![
        Entry::Line("new set: number, 8 digits"),
        to_do(
            "command: dta ceremony admin status --state-dir DIR --hsm-config hsm.toml - it names the new set, and of each HSM: follows it",
        ),
    ];
    if what == OfficerUse::ResetPin {
        entries.push(to_do(
            "the new user PIN is where pin_file of hsm.toml says, and nowhere else",
        ));
    }
    entries.extend(taken("new ", [(SetKind::Admin, next)]));
    entries.extend([
        to_do("the shares of the set before are destroyed"),
        to_do("dta hsm and the authority are started; M unlock holders unlock it"),
    ]);
    Section {
        title: "Afterwards",
        entries,
    }
}

fn exceptions(what: OfficerUse) -> Section {
    let again = match what {
        OfficerUse::ResetPin => {
            "the user PIN is the one before or the new one: run reset-pin again after it"
        }
        OfficerUse::Renew => "renew is done with that",
    };
    parts::exceptions([
        (
            "A share is refused",
            "The screen names why; what was accepted stays; the HSM saw nothing. Let the holder try another copy, or another come."
                .to_owned(),
        ),
        (
            "The HSM refuses the SO PIN",
            "Stop. One try is spent, and nothing else has changed: somebody set another PIN with the vendor's tool. Find out who. \
             Nobody guesses: the HSM erases itself after a few wrong ones."
                .to_owned(),
        ),
        (
            "The command ends with an error, the power fails, or the process is killed",
            format!(
                "Keep the shares of both sets. Where dta ceremony admin status says not settled: dta ceremony admin finish with M \
                 holders of the new set, and if it asks for them M of the old one; {again}. Otherwise begin section 4 again."
            ),
        ),
        (
            "A holder cannot confirm the new share",
            "The share is written all the same, and those who gave theirs sign for that. Bring it to the holder, who runs: dta \
             holder inspect"
                .to_owned(),
        ),
    ])
}
