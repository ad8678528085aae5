//! What the script and the checklists share: the attendees, the first checks, and the handing over of shares.

use holder::key_fingerprint::ClaimedKeyOwner;
use operator_protocol::plan::{ApprovalPlan, HolderSetPlan, PlannedHolder};
use quorum::{Holder, HolderSet, SetKind};

use super::render::{ScriptEntry, ScriptSection, labelled_task, task};

/// The operator and the witnesses.
fn operator_and_witnesses() -> [ScriptEntry; 3] {
    let named = |who: &str, does: &str| {
        labelled_task(who, format!("{does}: name ............................"))
    };
    [
        named("operator", "types the commands and reads the screen aloud"),
        named("witness", "compares what is read out with the screen"),
        named("witness", "keeps the time and this script"),
    ]
}

/// The holders of a set that is dealt.
pub(crate) fn planned_holders(head: &str, set: &HolderSetPlan) -> Vec<ScriptEntry> {
    let line = |(number, holder): (u8, &PlannedHolder)| ScriptEntry::Person {
        head: format!("{head} {number}"),
        name: holder.name.to_string(),
        fingerprint: ClaimedKeyOwner::from(holder).fingerprint(),
    };
    (1..).zip(&set.holders).map(line).collect()
}

/// Lists the holders of an existing set, any of whom may attend.
pub(crate) fn current_holders(head: &str, set: &HolderSet) -> Vec<ScriptEntry> {
    let line = |holder: &Holder| ScriptEntry::Person {
        head: format!("{head} {}", holder.index),
        name: holder.name.to_string(),
        fingerprint: holder::key_fingerprint::fingerprint_of_entry(holder),
    };
    set.roster().iter().map(line).collect()
}

/// The plan's approvers.
pub(crate) fn approvers(approval: Option<&ApprovalPlan>) -> Vec<ScriptEntry> {
    let approvers = approval.iter().flat_map(|approval| &approval.approvers);
    (1..)
        .zip(approvers)
        .map(|(number, approver): (u8, _)| ScriptEntry::Person {
            head: format!("approver {number}"),
            name: format!("{} (need not attend)", approver.name),
            fingerprint: ClaimedKeyOwner::from(approver).fingerprint(),
        })
        .collect()
}

/// The Roles section: the introduction, the operator and witnesses, and the other participants.
pub(crate) fn roles(
    introduction: String,
    people: impl IntoIterator<Item = ScriptEntry>,
) -> ScriptSection {
    let introduction = format!(
        "{introduction} Everybody signs below, and initials each step that they have witnessed."
    );
    let mut entries = vec![ScriptEntry::Text(introduction)];
    entries.extend(operator_and_witnesses());
    entries.extend(people);
    entries.extend([
        ScriptEntry::Warning(
            "The operator has printed these fingerprints, so they prove nothing until their owners read them out. \
             If a program asks you for somebody's fingerprint, get it from that person, never from this script.",
        ),
        ScriptEntry::WriteIn("place"),
        ScriptEntry::WriteIn("date and time"),
    ]);

    ScriptSection {
        title: "Roles",
        entries,
    }
}

/// The checks on a plan, and what is read out, before the ceremony starts.
pub(crate) fn plan_checks(
    approval: Option<&ApprovalPlan>,
    notices: Vec<String>,
) -> Vec<ScriptEntry> {
    let mut entries = vec![
        task("command: dta ceremony check plan.toml - it says: no mistakes"),
        task("the plan's fingerprint is read out and matches the first page"),
        task(COMPARE_FINGERPRINTS),
    ];

    if approval.is_some() {
        entries.push(task(
            "each approver has confirmed the same fingerprint and run: dta ceremony approve plan.toml --holder-key FILE",
        ));
    }
    let notices = notices.into_iter();
    entries.extend(notices.map(|notice| ScriptEntry::Text(format!("Note: {notice}"))));
    entries
}

/// The check of everybody's fingerprint. A signing key alone does not show to whom a share is encrypted.
pub(crate) const COMPARE_FINGERPRINTS: &str = "each person listed by dta ceremony check has read out their fingerprint from their own notes, and it matches the fingerprint under their name, both on the screen and under Roles";

/// Lines for writing down the first and last words of a hash that is read out.
pub(crate) const MANIFEST: [ScriptEntry; 2] = [
    ScriptEntry::WriteIn("manifest, first 6 words"),
    ScriptEntry::WriteIn("manifest, last 6 words"),
];
pub(crate) const TRANSCRIPT: [ScriptEntry; 2] = [
    ScriptEntry::WriteIn("transcript, first 6 words"),
    ScriptEntry::WriteIn("transcript, last 6 words"),
];

/// The checks that each holder has taken their share. `which` is a prefix for the word "share", such as `new `.
pub(crate) fn hand_over_checks<'a>(
    which: &str,
    sets: impl IntoIterator<Item = (SetKind, &'a HolderSetPlan)>,
) -> Vec<ScriptEntry> {
    let mut entries = Vec::new();
    for (kind, set) in sets {
        let of = match kind {
            SetKind::Unlock => String::new(),
            kind => format!("{} ", kind.adjective()),
        };
        // An admin set has no drill.
        let when = match kind {
            SetKind::Admin => "",
            SetKind::Unlock | SetKind::Domain => " only after that copy has passed a drill",
        };

        for (number, holder) in (1u8..).zip(&set.holders) {
            let name = &holder.name;
            entries.push(task(format!(
                "{name} copies {which}{of}share {number} onto their own medium, or takes the printout; to check that \
                 copy, command: dta holder inspect FILE --holder-key FILE - it says: share {number} of {}",
                set.threshold.n()
            )));
            entries.push(task(format!(
                "{name} has taken {which}{of}share {number}, and it is deleted from the machine{when}"
            )));
        }
    }
    entries
}
