//! The parts that all scripts share: the attendees, the first checks, numbered screens, and troubleshooting sheets.

use holder::key_fingerprint::ClaimedKeyOwner;
use operator_protocol::plan::{ApprovalPlan, HolderSetPlan, PlannedHolder};
use quorum::{Holder, HolderSet, SetKind};

use super::render::{ScriptEntry, ScriptSection, exception_sheets, labelled_task, task};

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

/// ` --approval FILE ...` if the plan names approvers.
pub(crate) fn approval_flags(approval: Option<&ApprovalPlan>) -> &'static str {
    match approval {
        Some(_) => " --approval FILE ...",
        None => "",
    }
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

/// The section that lists what to bring.
pub(crate) fn materials(own: Vec<ScriptEntry>, approval: Option<&ApprovalPlan>) -> ScriptSection {
    let mut entries = own;
    entries.extend(
        approval.map(|approval| task(format!("{} approval files from the approvers", approval.m))),
    );
    ScriptSection {
        title: "Materials",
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

    entries.extend(approval_check(approval));
    let notices = notices.into_iter();
    entries.extend(notices.map(|notice| ScriptEntry::Text(format!("Note: {notice}"))));
    entries
}

/// The check of everybody's fingerprint. A signing key alone does not show to whom a share is encrypted.
pub(crate) const COMPARE_FINGERPRINTS: &str = "each person listed by dta ceremony check has read out their fingerprint from their own notes, and it matches the fingerprint under their name, both on the screen and under Roles";

/// The check that the approvers have signed, if the plan names any.
pub(crate) fn approval_check(approval: Option<&ApprovalPlan>) -> Option<ScriptEntry> {
    let text = "each approver has confirmed the same fingerprint and run: dta ceremony approve plan.toml --holder-key FILE";
    approval.map(|_| task(text))
}

/// The steps of a ceremony as the screen will show them. Each line is preceded by who comes to the keyboard, if
/// anybody.
pub(crate) fn numbered(
    steps: impl ExactSizeIterator<Item = (Option<ScriptEntry>, String)>,
) -> Vec<ScriptEntry> {
    let total = steps.len();
    let mut entries = Vec::new();
    for (number, (before, text)) in (1..).zip(steps) {
        entries.extend(before);
        entries.push(ScriptEntry::Screen {
            head: format!("{number}/{total}"),
            text,
        });
    }
    entries
}

/// What a holder does between typing the passphrase and signing.
pub(crate) const AGREES: &str =
    "reads what is asked, compares it with this script, and answers y only if they agree";

/// What to do when a holder answers no.
pub(crate) const DOES_NOT_AGREE: &str = "Nothing was signed with that key. Write down why. If the objection remains, the operator ends the ceremony with \
    Ctrl-C. Otherwise the holder may come again.";

/// The exception sheet for a holder who answers remotely. `commands` says how the operator gets the request.
pub(crate) fn remote_holder_sheet(commands: &str) -> (&'static str, String) {
    let steps = format!(
        "{commands}. Send the request as text. The holder answers it with their own copy of dta-holder.html, or \
         with dta answer. Never send dta-holder.html itself."
    );
    ("A holder can only answer remotely", steps)
}

/// An unnumbered screen line.
pub(crate) fn screen(text: impl Into<String>) -> ScriptEntry {
    ScriptEntry::Screen {
        head: String::new(),
        text: text.into(),
    }
}

/// Lines for writing down the first and last words of a hash that is read out.
pub(crate) const AUTHORITY_ID: [ScriptEntry; 2] = [
    ScriptEntry::WriteIn("authority id, first 6 words"),
    ScriptEntry::WriteIn("authority id, last 6 words"),
];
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

/// The exception sheets: this ceremony's own problems, placed between those common to all ceremonies.
pub(crate) fn exceptions(own: impl IntoIterator<Item = (&'static str, String)>) -> ScriptSection {
    let differs = (
        "A hash, fingerprint or key that is read out does not match",
        "Stop. Nobody continues alone. Find out which file is wrong, and start again with the right one.".to_owned(),
    );
    let leaves = (
        "Somebody leaves the room",
        "Pause after the current step. Write down who left and when. Continue when everybody is back.".to_owned(),
    );

    let mut sheets = vec![differs];
    sheets.extend(own);
    sheets.push(leaves);
    exception_sheets(&sheets)
}

/// The holder's turn.
pub(crate) fn holder_turn(name: &str) -> ScriptEntry {
    labelled_task(
        "",
        format!(
            "{name} comes to the keyboard alone, plugs in their own medium, and enters their key file and \
             passphrase; {AGREES}; for each copy, chooses file or paper, and a PIN or none; a paper copy is \
             printed and read back from the printout"
        ),
    )
}
