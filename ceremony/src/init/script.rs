//! The script for the initial ceremony. Its steps and screen lines come from [`steps::sequence`], which the ceremony
//! itself follows.

use base::Result;
use operator_protocol::plan::{CeremonyPlan, HolderSetPlan};
use operator_protocol::steps::CeremonyStep;
use quorum::SetKind;

use super::run::ensure_init_plan;
use super::steps;
use crate::script::CeremonyScript;
use crate::script::common_sections::{
    self, AUTHORITY_ID, DOES_NOT_AGREE, TRANSCRIPT, approval_flags, approvers, hand_over_checks,
    holder_turn, numbered, planned_holders,
};
use crate::script::render::{ScriptEntry, ScriptSection, task};

impl CeremonyScript {
    /// The script for the initial ceremony in `plan`.
    ///
    /// # Errors
    /// When that ceremony could not be carried out.
    pub fn for_init(plan: &CeremonyPlan) -> Result<Self> {
        ensure_init_plan(plan)?;
        Ok(Self::new("Ceremony script", plan, sections(plan)))
    }
}

fn sections(plan: &CeremonyPlan) -> Vec<ScriptSection> {
    vec![
        roles(plan),
        materials(plan),
        before(plan),
        steps(plan),
        after(plan),
        exceptions(plan),
    ]
}

fn roles(plan: &CeremonyPlan) -> ScriptSection {
    let threshold = plan.unlock.threshold;
    let attendance = format!(
        "All {} holders must attend. Afterwards, any {} of them can unlock this D-TA together, with the HSM.",
        threshold.n(),
        threshold.m()
    );

    let mut around = Vec::new();
    for (kind, set) in plan.sets() {
        if kind != SetKind::Unlock {
            around.push(ScriptEntry::Text(describe_privileges(kind, set)));
        }
        let head = match kind {
            SetKind::Unlock => "holder",
            kind => kind.adjective(),
        };
        around.extend(planned_holders(head, set));
    }
    around.extend(approvers(plan.approval.as_ref()));

    common_sections::roles(attendance, around)
}

/// Describes what M holders of the admin set or recovery quorum can do together.
fn describe_privileges(kind: SetKind, set: &HolderSetPlan) -> String {
    format!(
        "All {} holders of the {} must attend too. Afterwards, any {} of them together {}.",
        set.threshold.n(),
        kind.noun(),
        set.threshold.m(),
        kind.privilege()
    )
}

fn materials(plan: &CeremonyPlan) -> ScriptSection {
    let mut entries = vec![
        task(
            "a machine that nobody else uses today; dta is installed on it, and its hsm.toml points to the token",
        ),
        task(format!(
            "the HSM with token {}, serial {}",
            plan.token.label, plan.token.serial
        )),
        task("the plan file, whose fingerprint is on the first page"),
        task(
            "each holder brings their key file on their own storage medium, their passphrase, and a medium for the share",
        ),
        task("pens, envelopes, and a copy of this script for each witness"),
    ];
    if plan.admin.is_some() {
        entries.push(task(
            "the HSM's current SO PIN; it is tried once, and is no longer valid after the last step",
        ));
    }

    common_sections::materials(entries, plan.approval.as_ref())
}

fn before(plan: &CeremonyPlan) -> ScriptSection {
    let mut entries = common_sections::plan_checks(plan.approval.as_ref(), plan.notices());
    entries.push(task(
        "command: dta ceremony rehearse plan.toml - the last line says: REHEARSAL passed",
    ));
    ScriptSection {
        title: "Before the ceremony",
        entries,
    }
}

fn steps(plan: &CeremonyPlan) -> ScriptSection {
    let approvals = approval_flags(plan.approval.as_ref());
    let mut entries = vec![task(format!(
        "command: dta ceremony run plan.toml --instance NAME --out DIR{approvals}"
    ))];
    entries.extend(screens(plan, steps::sequence(plan)));
    ScriptSection {
        title: "Run the ceremony, and check each line of output",
        entries,
    }
}

/// The screens of an initial ceremony or a recovery. Before a holder's first share, the script calls them to the
/// keyboard.
pub(crate) fn screens(plan: &CeremonyPlan, sequence: Vec<CeremonyStep>) -> Vec<ScriptEntry> {
    let mut holders = plan.sets().flat_map(|(_, set)| &set.holders);
    let mut came = Vec::new();
    numbered(sequence.into_iter().map(|step| {
        let holder = steps::SHARE
            .contains(&step.name)
            .then(|| holders.next())
            .flatten()
            .filter(|holder| !came.contains(&holder.sign_key));
        came.extend(holder.map(|holder| holder.sign_key));
        (
            holder.map(|holder| holder_turn(holder.name.as_str())),
            step.line,
        )
    }))
}

fn after(plan: &CeremonyPlan) -> ScriptSection {
    let mut entries = Vec::from(AUTHORITY_ID);
    entries.extend(TRANSCRIPT);
    entries.push(task(
        "command: dta ceremony verify --transcript transcript.json --manifest manifest.json --plan plan.toml --vkey authority.vkey",
    ));

    if plan.admin.is_some() {
        entries.push(task(
            "command: dta ceremony admin status --instance NAME - it says: in sync",
        ));
        entries.push(task(
            "every note and file containing the HSM's old SO PIN is destroyed",
        ));
    }

    entries.push(task(
        "the HSM is backed up with its new keys, if it allows that",
    ));
    entries.extend(hand_over_checks("", plan.sets()));
    entries.push(task(
        "every witness has a copy of manifest.json, authority.vkey and transcript.json",
    ));

    ScriptSection {
        title: "Afterwards",
        entries,
    }
}

fn exceptions(plan: &CeremonyPlan) -> ScriptSection {
    let (failed, killed) = match plan.admin {
        None => (
            "If state.db does not exist, there is no D-TA. Start section 4 again.",
            "If state.db exists, the D-TA is complete: continue with section 5.",
        ),
        Some(_) => (
            "If state.db does not exist, there is no D-TA: start section 4 again. If it exists, the SO PIN has not \
             been handed over, so keep the current SO PIN. Run dta ceremony admin finish --so-pin-file FILE with \
             the admin holders, then continue with section 5.",
            "If state.db exists, the D-TA is complete, but the SO PIN may be unchanged, so keep that PIN. Run dta \
             ceremony admin finish --so-pin-file FILE with the admin holders, then continue with section 5.",
        ),
    };
    let failed = format!(
        "Write down the error. The command removes what it created and lists each item. {failed}"
    );
    let killed = format!("{killed} Otherwise use new directories and start section 4 again.");

    common_sections::exceptions([
        (
            "A holder is absent, or a key file cannot be decrypted",
            "Stop before the command in section 4. All holders in the plan must attend; otherwise you need a new \
             plan. Holders who cannot travel can join later, in a reshare by email, with their own copy of \
             dta-holder.html.".to_owned(),
        ),
        ("A holder does not agree", DOES_NOT_AGREE.to_owned()),
        ("The command fails", failed),
        ("The power fails, or the process is killed", killed),
        (
            "A share cannot be read back",
            "The command stops by itself. Use another disk for --out and start section 4 again.".to_owned(),
        ),
    ])
}
