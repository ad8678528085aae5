//! The script for a recovery. Its steps and lines come from [`steps::recovery_sequence`], which the recovery itself
//! follows.

use base::Result;
use operator_protocol::plan::CeremonyPlan;
use quorum::{HolderSet, Manifest, SetKind};

use super::check_plan;
use crate::init::{screens, steps};
use crate::script::CeremonyScript;
use crate::script::common_sections::{
    self, AGREES, DOES_NOT_AGREE, TRANSCRIPT, approval_flags, approvers, current_holders,
    hand_over_checks, planned_holders,
};
use crate::script::render::{ScriptEntry, ScriptSection, task};

impl CeremonyScript {
    /// The script for the recovery in `plan`. `in_backup` is the manifest in the D-TA's backup.
    ///
    /// # Errors
    /// When this plan cannot recover that D-TA.
    pub fn for_recovery(plan: &CeremonyPlan, in_backup: &Manifest) -> Result<Self> {
        let domain = check_plan(plan, in_backup)?;
        let sections = sections(plan, domain);
        Ok(Self::new("Recovery script", plan, sections))
    }
}

fn sections(plan: &CeremonyPlan, domain: &HolderSet) -> Vec<ScriptSection> {
    vec![
        roles(plan, domain),
        materials(plan),
        before(plan),
        steps(plan, domain),
        after(plan),
        exceptions(),
    ]
}

fn roles(plan: &CeremonyPlan, domain: &HolderSet) -> ScriptSection {
    let old = domain.threshold();
    let new = plan.unlock.threshold;
    let attendance = format!(
        "Any {} of these {} recovery holders must attend, and bring their shares and key files. All {} new unlock \
         holders must attend, with their keys.",
        old.m(),
        old.n(),
        new.n()
    );

    let mut around = current_holders("recovery", domain);
    around.extend(planned_holders("holder", &plan.unlock));
    around.extend(approvers(plan.approval.as_ref()));
    common_sections::roles(attendance, around)
}

fn materials(plan: &CeremonyPlan) -> ScriptSection {
    let own = vec![
        task(
            "a machine that nobody else uses today; dta and the new HSM's PKCS#11 library are installed on it",
        ),
        task(format!(
            "the new HSM with token {}, serial {}",
            plan.token.label, plan.token.serial
        )),
        task(
            "the backup folder; if the log survives, the backup's SHA-256 matches the log's backup-made entry",
        ),
        task(
            "the customer.toml of at least one customer; if there is none, write --without-pins beside this line",
        ),
        task(
            "the last checkpoint that a witness or a customer has, and a copy of the lost log if there is one",
        ),
        task("each recovery holder brings their share file, key file and passphrase"),
        task(
            "each new holder brings their own key file and passphrase, and a storage medium for the share",
        ),
        task(
            "the plan file, whose fingerprint is on the first page; pens, envelopes, and a copy of this script for each witness",
        ),
    ];
    common_sections::materials(own, plan.approval.as_ref())
}

fn before(plan: &CeremonyPlan) -> ScriptSection {
    let mut entries = vec![task(
        "command: dta backup inspect FILE --json - its manifest_hash matches the value of succeeds in the plan",
    )];
    entries.extend(common_sections::plan_checks(
        plan.approval.as_ref(),
        plan.notices(),
    ));
    entries.push(task(
        "command: dta ceremony rehearse plan.toml --for recover --manifest FILE - the last line says: REHEARSAL passed",
    ));
    ScriptSection {
        title: "Before the recovery",
        entries,
    }
}

fn steps(plan: &CeremonyPlan, domain: &HolderSet) -> ScriptSection {
    let sequence = steps::recovery_sequence(plan);
    let approvals = approval_flags(plan.approval.as_ref());
    let mut entries = vec![task(format!(
        "command: dta restore FOLDER --new-hsm --plan plan.toml --pins FILE ... --checkpoint FILE{approvals} - the \
         lines below follow once the operator has agreed to the backup and to the plan"
    ))];

    let collected = sequence
        .iter()
        .position(|step| step.name == steps::DOMAIN_KEY);
    let mut shown = screens(plan, sequence).into_iter();
    entries.extend(shown.by_ref().take(collected.unwrap_or(0)));
    for number in 1..=domain.threshold().m() {
        entries.push(task(format!(
            "recovery holder {number} of {} comes to the keyboard alone and enters their key file, passphrase and \
             share file; {AGREES}; the screen says: accepted; name ....................",
            domain.threshold().m()
        )));
    }
    entries.extend(shown);

    ScriptSection {
        title: "Run the recovery, and check each line of output",
        entries,
    }
}

fn after(plan: &CeremonyPlan) -> ScriptSection {
    let mut entries = vec![ScriptEntry::WriteIn("authority id, first 6 words")];
    entries.extend(TRANSCRIPT);
    entries.extend([
        task("the authority id is the one that everybody wrote down when the D-TA was initialised"),
        task(
            "command: dta ceremony verify --transcript transcript.json --manifest manifest.json --plan plan.toml --vkey authority.vkey",
        ),
        task("the new holders unlock when the command prompts them, and the command reports that the D-TA is unlocked"),
        task(
            "every customer receives the new authority.vkey, and checks it over a channel other than the network",
        ),
        task("if the old HSM is found, its keys are destroyed"),
    ]);
    entries.extend(hand_over_checks("", [(SetKind::Unlock, &plan.unlock)]));

    ScriptSection {
        title: "Afterwards",
        entries,
    }
}

fn exceptions() -> ScriptSection {
    common_sections::exceptions([
        (
            "A recovery share is refused",
            "The screen shows why. Accepted shares are kept. Let the holder try another copy, or call another holder.".to_owned(),
        ),
        ("A holder does not agree", DOES_NOT_AGREE.to_owned()),
        (
            "The backup is missing a key that a customer has pinned, or the log does not match",
            "Stop. The backup may be forged or too old. The command removes what it created. Use another backup, \
             and find out who had access to the node key.".to_owned(),
        ),
        (
            "The command fails",
            "Write down the error. The command removes what it created, and lists anything left and where it is. Start \
             section 4 again.".to_owned(),
        ),
        (
            "The power fails, or the process is killed",
            "Run the same command again. If it prompts the recovery holders, start section 4 again. Otherwise the \
             D-TA is recovered: continue with section 5.".to_owned(),
        ),
    ])
}
