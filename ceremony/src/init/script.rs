//! The script for the initial ceremony. Its steps and screen lines come from [`steps::sequence`], which the ceremony
//! itself follows.

use base::Result;
use operator_protocol::plan::{CeremonyPlan, HolderSetPlan};
use quorum::SetKind;

use super::run::ensure_init_plan;
use super::steps;
use crate::script::common_sections::{
    self, TRANSCRIPT, approvers, hand_over_checks, planned_holders,
};
use crate::script::render::{ScriptEntry, ScriptSection, exception_sheets, task};
use crate::script::{CeremonyScript, PLAN};

impl CeremonyScript {
    /// The script for the initial ceremony in `plan`.
    ///
    /// # Errors
    /// When that ceremony could not be carried out.
    pub fn for_init(plan: &CeremonyPlan) -> Result<Self> {
        ensure_init_plan(plan)?;
        let title = format!("Ceremony script: {}", plan.authority);
        Ok(Self::new(title, PLAN, plan.hash.as_bytes(), sections(plan)))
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
    if let Some(approval) = &plan.approval {
        entries.push(task(format!(
            "{} approval files from the approvers",
            approval.m
        )));
    }

    ScriptSection {
        title: "Materials",
        entries,
    }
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
    let approvals = match plan.approval {
        Some(_) => " --approval FILE ...",
        None => "",
    };
    let mut entries = vec![task(format!(
        "command: dta ceremony run plan.toml --instance NAME --out DIR{approvals}"
    ))];

    let sequence = steps::sequence(plan);
    let total = sequence.len();
    let mut holders = plan.sets().flat_map(|(_, set)| &set.holders);
    let mut came = Vec::new();
    for (number, step) in (1..).zip(sequence) {
        // A holder with shares of several sets takes them all in one turn.
        if steps::SHARE.contains(&step.name)
            && let Some(holder) = holders.next()
            && !came.contains(&holder.sign_key)
        {
            came.push(holder.sign_key);
            entries.push(holder_turn(holder.name.as_str()));
        }
        entries.push(ScriptEntry::Screen {
            head: format!("{number}/{total}"),
            text: step.line,
        });
    }

    ScriptSection {
        title: "Run the ceremony, and check each line of output",
        entries,
    }
}

fn holder_turn(name: &str) -> ScriptEntry {
    task(format!(
        "{name} comes to the keyboard alone, plugs in their own medium, and enters their key file and passphrase; \
         reads what is asked, compares it with this script, and answers y only if they agree; for each copy, chooses \
         file or paper, and a PIN or none; a paper copy is printed and read back from the printout"
    ))
}

fn after(plan: &CeremonyPlan) -> ScriptSection {
    let mut entries = vec![
        ScriptEntry::WriteIn("authority id, first 6 words"),
        ScriptEntry::WriteIn("authority id, last 6 words"),
    ];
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

    exception_sheets(&[
        (
            "A hash, fingerprint or key that is read out does not match",
            "Stop. Nobody continues alone. Find out which file is wrong, and start again with the right one.",
        ),
        (
            "A holder is absent, or a key file cannot be decrypted",
            "Stop before the command in section 4. All holders in the plan must attend; otherwise you need a new \
             plan. Holders who cannot travel can join later, in a reshare by email, with their own copy of \
             dta-holder.html.",
        ),
        (
            "A holder does not agree",
            "Nothing was signed with that key. Write down why. If the objection remains, the operator ends the \
             ceremony with Ctrl-C. Otherwise the holder may come again.",
        ),
        ("The command fails", &failed),
        ("The power fails, or the process is killed", &killed),
        (
            "A share cannot be read back",
            "The command stops by itself. Use another disk for --out and start section 4 again.",
        ),
        (
            "Somebody leaves the room",
            "Pause after the current step. Write down who left and when. Continue when everybody is back.",
        ),
    ])
}
