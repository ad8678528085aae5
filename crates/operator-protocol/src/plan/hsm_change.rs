//! The plan for adding or removing an HSM.
//!
//! It is shorter than a full plan and has the same purpose: people review, approve and carry out one text. It names the
//! manifest that it succeeds, so it can be used only once. It names the token by label and serial number. The node key
//! is created when the plan is carried out, and holders see it in the manifest that they sign.

use std::fmt;

use quorum::{HolderKey, ManifestHash, Name};

use super::check::{Mistakes, check_with, read_token, read_version};
use super::reader::{Reader, Section, parsed, read_parsed};
use super::sets::Sets;
use super::{
    Approvable, ApprovalPlan, HOLDERS_APPROVE, PlanHash, TokenChoice, approvers,
    notice_of_approvers,
};
use crate::holder::HolderName;
use crate::session::SessionPurpose;

/// What to do with the HSM that a plan names.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PlannedChange {
    /// Add it to the D-TA.
    Add,
    /// Remove it from the D-TA.
    Remove,
}

/// A valid plan for an HSM change.
#[derive(Clone, Debug)]
pub struct HsmPlan {
    pub authority: Name,
    /// The manifest that the change succeeds.
    pub succeeds: ManifestHash,
    /// Whether to add or remove the HSM.
    pub change: PlannedChange,
    /// The HSM's label and serial number.
    pub token: TokenChoice,
    /// Who must sign this plan before it is carried out. `None` if it needs no approval.
    pub approval: Option<ApprovalPlan>,
    /// SHA-256 of the file.
    pub hash: PlanHash,
}

impl PlannedChange {
    /// The keyword used in a plan and on the command line.
    #[must_use]
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Add => "add",
            Self::Remove => "remove",
        }
    }

    /// The purpose of the session that holders take part in.
    #[must_use]
    pub fn purpose(self) -> SessionPurpose {
        match self {
            Self::Add => SessionPurpose::HsmAdd,
            Self::Remove => SessionPurpose::HsmRemove,
        }
    }
}

impl fmt::Display for PlannedChange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.as_str())
    }
}

impl HsmPlan {
    /// Warnings to show even though the plan is valid.
    #[must_use]
    pub fn notices(&self) -> Vec<String> {
        notice_of_approvers(self.approval.as_ref(), None)
            .into_iter()
            .chain(self.token.notice())
            .collect()
    }

    /// An approver whose key is one of these holders' keys. `None` if the plan allows holders to approve.
    #[must_use]
    pub fn approver_among(&self, keys: impl Iterator<Item = HolderKey>) -> Option<&str> {
        let both = self.approval.as_ref()?.approver_among(keys);
        both.map(HolderName::as_str)
    }
}

impl Approvable for HsmPlan {
    fn hash(&self) -> PlanHash {
        self.hash
    }

    fn authority(&self) -> &Name {
        &self.authority
    }

    fn approval(&self) -> Option<&ApprovalPlan> {
        self.approval.as_ref()
    }
}

/// Reads the HSM change plan `text`.
///
/// # Errors
/// Every mistake in it, not only the first.
pub fn check_hsm(text: &str) -> Result<HsmPlan, Mistakes> {
    check_with(text, read)
}

fn read(reader: &mut Reader<'_>, root: &Section<'_>, text: &str) -> Option<HsmPlan> {
    let known = ["plan", "authority", "succeeds", "change", "hsm", "approval"];
    reader.only(root, &known);

    let version = read_version(reader, root);
    let authority = read_parsed::<Name>(reader, root, "authority");
    let succeeds = reader
        .string(root, "succeeds")
        .and_then(|hash| parsed::<ManifestHash>(reader, root.field("succeeds"), hash));

    let change = reader
        .string(root, "change")
        .and_then(|word| match word.value {
            "add" => Some(PlannedChange::Add),
            "remove" => Some(PlannedChange::Remove),
            other => {
                let message = format!("is {other:?}; expected \"add\" or \"remove\"");
                reader.mistake(word.line, "change", message);
                None
            }
        });

    let token = reader
        .table(root, "hsm")
        .and_then(|section| read_token(reader, &section));

    // The holders are in the manifest, not here. The caller that has it checks whether one is an approver.
    let no_sets = Sets {
        unlock: None,
        admin: Some(None),
        domain: Some(None),
        some_hold_two: false,
    };
    let approval = approvers::read(reader, root, &no_sets);

    let said = reader.optional_table(root, "approval").and_then(|section| {
        Some((
            reader.optional_string(&section, "holders_approve")?,
            section,
        ))
    });
    if let Some((said, section)) = &said
        && said.value != HOLDERS_APPROVE
    {
        let message = format!("must read exactly {HOLDERS_APPROVE:?}");
        reader.mistake(said.line, section.field("holders_approve"), message);
    }

    version?;
    Some(HsmPlan {
        authority: authority?,
        succeeds: succeeds?,
        change: change?,
        token: token?,
        approval: approval?,
        hash: PlanHash(base::sha256(text.as_bytes())),
    })
}

#[cfg(test)]
mod tests;
