//! What a holder reads before agreeing. The terminal and the page each lay these lines out in their own way.

use std::fmt::Display;
use std::path::Path;

use operator_protocol::holder::HolderPublicKeys;
use operator_protocol::plan::CeremonyPlan;
use quorum::{Holder, Name, ShareHeader};
use serde::Serialize;

use crate::key_fingerprint::ClaimedKeyOwner;
use crate::keys::sharefile::ShareFileLabel;

/// One thing that a holder reads. A label is padded for a terminal's columns.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(tag = "kind", rename_all = "lowercase")]
pub enum ReviewLine {
    /// A sentence, or an entry after its label.
    Text { label: String, text: String },
    /// Something that has changed, or that the holder should not overlook.
    Note { text: String },
    /// A hash that only the holder can check, by comparing its fingerprint with somebody else's.
    Hash {
        label: &'static str,
        hash: base::Hash,
    },
    /// A value that the holder need not compare. The tool shows it when the holder asks.
    Detail { label: String, text: String },
}

impl ReviewLine {
    pub fn text(text: impl Display) -> Self {
        Self::entry("", text)
    }

    pub fn entry(label: impl Display, text: impl Display) -> Self {
        Self::Text {
            label: label.to_string(),
            text: text.to_string(),
        }
    }

    pub fn note(text: impl Display) -> Self {
        Self::Note {
            text: text.to_string(),
        }
    }

    #[must_use]
    pub fn hash(label: &'static str, hash: &[u8; 32]) -> Self {
        Self::Hash {
            label,
            hash: base::Hex(*hash),
        }
    }

    pub fn detail(label: impl Display, text: impl Display) -> Self {
        Self::Detail {
            label: label.to_string(),
            text: text.to_string(),
        }
    }

    #[must_use]
    pub fn is_detail(&self) -> bool {
        matches!(self, Self::Detail { .. })
    }
}

/// The label of an entry in a numbered list.
pub(crate) fn list_label(number: impl Display) -> String {
    format!("  {number:>2}  ")
}

/// One line for each holder of a set. The line of the holder who reads them is marked.
#[must_use]
pub fn roster(roster: &[Holder], reader: &HolderPublicKeys) -> Vec<ReviewLine> {
    let line = |holder: &Holder| {
        let is_reader = holder.sign_key == reader.sign_key;
        let you = if is_reader { "  <- you" } else { "" };
        ReviewLine::entry(list_label(holder.index), format!("{}{you}", holder.name))
    };
    roster.iter().map(line).collect()
}

/// A note for each holder who keeps name and signing key, but whose new share is encrypted to another recipient. The
/// names alone would show no change, although the share goes to whoever has that recipient's key.
#[must_use]
pub fn new_recipients(before: &[Holder], after: &[Holder]) -> Vec<ReviewLine> {
    let has_moved = |new: &&Holder| {
        before
            .iter()
            .any(|old| old.sign_key == new.sign_key && old.recipient != new.recipient)
    };
    let note = |holder: &Holder| {
        ReviewLine::note(format!(
            "The new share of {} is encrypted to A DIFFERENT KEY from the old one.",
            holder.name
        ))
    };

    after.iter().filter(has_moved).map(note).collect()
}

/// What a manifest does not show of the plan that it follows: the approvers, and the plan's hash.
#[must_use]
pub fn plan(plan: &CeremonyPlan) -> Vec<ReviewLine> {
    let mut lines = Vec::new();
    if let Some(approval) = &plan.approval {
        let names = Vec::from_iter(approval.approvers.iter().map(|one| one.name.as_str()));
        let text = format!(
            "{} of {} can approve additional signing keys for customers",
            approval.m,
            names.join(", ")
        );
        lines.push(ReviewLine::entry("approvers ", text));
    }

    lines.push(ReviewLine::hash("plan     ", plan.hash.as_bytes()));
    lines
}

/// The suites of a plan or a manifest, with what they are for. Few holders know their names.
#[must_use]
pub fn suites(label: &str, suites: &[Name]) -> ReviewLine {
    let names = Vec::from_iter(suites.iter().map(Name::as_str)).join(", ");
    let remark = if names == "RO, NU" {
        "; this is the default"
    } else {
        ""
    };
    ReviewLine::entry(
        label,
        format!("{names} (hash methods that customers may use{remark})"),
    )
}

/// A plan's notices. One that only asks for software is plain text, so that the others stand out.
#[must_use]
pub fn notices(plan: &CeremonyPlan) -> Vec<ReviewLine> {
    let of_software = plan.software_notices();
    let line = |notice: String| {
        if of_software.contains(&notice) {
            ReviewLine::text(notice)
        } else {
            ReviewLine::note(notice)
        }
    };

    plan.notices().into_iter().map(line).collect()
}

/// The D-TA and the kind of a share, if its file still has the name that the ceremony gave it.
#[must_use]
pub fn share_from_file_name(file: &Path, share: &ShareHeader) -> Option<ReviewLine> {
    let label = ShareFileLabel::from_path(file, share.set_id);
    let (authority, kind) = label.authority_and_kind(&share.holder)?;
    Some(ReviewLine::text(format!(
        "According to its file name, this is your {} share of the D-TA {authority}. Its holders together {}.",
        kind.adjective(),
        kind.privilege()
    )))
}

/// The fingerprints of a key, in both roles.
#[must_use]
pub fn fingerprints(public: &HolderPublicKeys) -> [ReviewLine; 2] {
    ClaimedKeyOwner::roles_of(public).map(|person| {
        ReviewLine::entry(
            format!("fingerprint {:<15}", person.role()),
            person.fingerprint(),
        )
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::HoldersWithShares;

    #[test]
    fn a_share_that_goes_to_another_recipient_under_the_same_name_gets_a_note() {
        let before = HoldersWithShares::new(2, 3).roster();
        let mut after = before[..2].to_vec();
        assert!(new_recipients(&before, &after).is_empty());

        after[1].recipient = before[2].recipient.clone();
        let note = "The new share of holder-2 is encrypted to A DIFFERENT KEY from the old one.";
        assert_eq!(new_recipients(&before, &after), [ReviewLine::note(note)]);
    }
}
