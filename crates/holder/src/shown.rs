//! What a holder reads before agreeing. The terminal and the page each lay these lines out in their own way.

use std::fmt::Display;
use std::path::Path;

use operator_protocol::holder::HolderPublic;
use operator_protocol::plan::Plan;
use quorum::{Holder, ShareHeader};
use serde::Serialize;

use crate::keys::sharefile::ShareLabel;
use crate::person::Person;

/// One thing that a holder reads. A label is padded for a terminal's columns.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(tag = "kind", rename_all = "lowercase")]
pub enum Line {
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

impl Line {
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
pub(crate) fn number(number: impl Display) -> String {
    format!("  {number:>2}  ")
}

/// One line for each holder of a set. The line of the holder who reads them is marked.
#[must_use]
pub fn roster(roster: &[Holder], reader: &HolderPublic) -> Vec<Line> {
    let line = |holder: &Holder| {
        let is_reader = holder.sign_key == reader.sign_key;
        let you = if is_reader { "  <- you" } else { "" };
        Line::entry(number(holder.index), format!("{}{you}", holder.name))
    };
    roster.iter().map(line).collect()
}

/// A note for each holder who keeps name and signing key, but whose new share is encrypted to another recipient. The
/// names alone would show no change, although the share goes to whoever has that recipient's key.
#[must_use]
pub fn new_recipients(before: &[Holder], after: &[Holder]) -> Vec<Line> {
    let has_moved = |new: &&Holder| {
        before
            .iter()
            .any(|old| old.sign_key == new.sign_key && old.recipient != new.recipient)
    };
    let note = |holder: &Holder| {
        Line::note(format!(
            "The new share of {} is sealed to ANOTHER KEY than the old one.",
            holder.name
        ))
    };

    after.iter().filter(has_moved).map(note).collect()
}

/// What a manifest does not show of the plan that it follows: the approvers, and the plan's hash.
#[must_use]
pub fn plan(plan: &Plan) -> Vec<Line> {
    let mut lines = Vec::new();
    if let Some(approval) = &plan.approval {
        let names = Vec::from_iter(approval.approvers.iter().map(|one| one.name.as_str()));
        let text = format!(
            "{} of {} can approve further signing keys of customers",
            approval.m,
            names.join(", ")
        );
        lines.push(Line::entry("approvers ", text));
    }

    lines.push(Line::hash("plan     ", plan.hash.as_bytes()));
    lines
}

/// A plan's notices. One that only asks for software is plain text, so that the others stand out.
#[must_use]
pub fn notices(plan: &Plan) -> Vec<Line> {
    let of_software = plan.notices_of_software();
    let line = |notice: String| {
        if of_software.contains(&notice) {
            Line::text(notice)
        } else {
            Line::note(notice)
        }
    };

    plan.notices().into_iter().map(line).collect()
}

/// The D-TA and the kind of a share, if its file still has the name that the ceremony gave it.
#[must_use]
pub fn share_by_name(file: &Path, share: &ShareHeader) -> Option<Line> {
    let label = ShareLabel::of(file, share.set_id);
    let (authority, kind) = label.names(&share.holder)?;
    Some(Line::text(format!(
        "By its file name, this is your {kind} share of the D-TA {authority}. Its holders together {}.",
        kind.power()
    )))
}

/// The fingerprints of a key, in both roles.
#[must_use]
pub fn words(public: &HolderPublic) -> [Line; 2] {
    Person::roles_of(public)
        .map(|person| Line::entry(format!("words {:<15}", person.role()), person.words()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::Dealt;

    #[test]
    fn a_share_that_goes_to_another_recipient_under_the_same_name_gets_a_note() {
        let before = Dealt::new(2, 3).roster();
        let mut after = before[..2].to_vec();
        assert!(new_recipients(&before, &after).is_empty());

        after[1].recipient = before[2].recipient.clone();
        let note = "The new share of holder-2 is sealed to ANOTHER KEY than the old one.";
        assert_eq!(new_recipients(&before, &after), [Line::note(note)]);
    }
}
