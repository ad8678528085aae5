//! The plan for adding or removing an HSM.
//!
//! It is shorter than a full plan and has the same purpose: people review, approve and carry out one text. It names the
//! manifest that it succeeds, so it can be used only once. It names the token by label and serial number. The node key
//! is created when the plan is carried out, and holders see it in the manifest that they sign.

use std::fmt;

use quorum::{HolderKey, ManifestHash, Name};

use super::holder_sets::ParsedSets;
use super::parse::{PlanMistakes, parse_with, read_token, read_version};
use super::toml_reader::{PlanReader, PlanSection, parse_value, read_parsed};
use super::{
    Approvable, ApprovalPlan, HOLDERS_APPROVE_PHRASE, PlanHash, PlannedHsmToken, approvers,
    approvers_notice,
};
use crate::holder::HolderName;
use crate::session::SessionPurpose;

/// What to do with the HSM that a plan names.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum HsmChangeKind {
    /// Add it to the D-TA.
    Add,
    /// Remove it from the D-TA.
    Remove,
}

/// A valid plan for an HSM change.
#[derive(Clone, Debug)]
pub struct HsmChangePlan {
    pub authority: Name,
    /// The manifest that the change succeeds.
    pub succeeds: ManifestHash,
    /// Whether to add or remove the HSM.
    pub change: HsmChangeKind,
    /// The HSM's label and serial number.
    pub token: PlannedHsmToken,
    /// Who must sign this plan before it is carried out. `None` if it needs no approval.
    pub approval: Option<ApprovalPlan>,
    /// SHA-256 of the file.
    pub hash: PlanHash,
}

impl HsmChangeKind {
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

impl fmt::Display for HsmChangeKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.as_str())
    }
}

impl HsmChangePlan {
    /// Warnings to show even though the plan is valid.
    #[must_use]
    pub fn notices(&self) -> Vec<String> {
        approvers_notice(self.approval.as_ref(), None)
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

impl Approvable for HsmChangePlan {
    fn hash(&self) -> PlanHash {
        self.hash
    }

    fn authority(&self) -> &Name {
        &self.authority
    }

    fn approval(&self) -> Option<&ApprovalPlan> {
        self.approval.as_ref()
    }

    fn is_change(&self) -> bool {
        true
    }
}

/// Reads the HSM change plan `text`.
///
/// # Errors
/// Every mistake in it, not only the first.
pub fn parse_hsm_plan(text: &str) -> Result<HsmChangePlan, PlanMistakes> {
    parse_with(text, read)
}

fn read(reader: &mut PlanReader<'_>, root: &PlanSection<'_>, text: &str) -> Option<HsmChangePlan> {
    let known = ["plan", "authority", "succeeds", "change", "hsm", "approval"];
    reader.report_unknown_keys(root, &known);

    let version = read_version(reader, root);
    let authority = read_parsed::<Name>(reader, root, "authority");
    let succeeds = reader
        .string(root, "succeeds")
        .and_then(|hash| parse_value::<ManifestHash>(reader, root.field_path("succeeds"), hash));

    let change = reader
        .string(root, "change")
        .and_then(|word| match word.value {
            "add" => Some(HsmChangeKind::Add),
            "remove" => Some(HsmChangeKind::Remove),
            other => {
                let message = format!("is {other:?}; expected \"add\" or \"remove\"");
                reader.record_mistake(word.line, "change", message);
                None
            }
        });

    let token = reader
        .table(root, "hsm")
        .and_then(|section| read_token(reader, &section));

    // The holders are in the manifest, not here. The caller that has it checks whether one is an approver.
    let no_sets = ParsedSets {
        unlock: None,
        admin: Some(None),
        domain: Some(None),
        some_hold_two: false,
    };
    let approval = approvers::read(reader, root, &no_sets);

    let phrase = reader.optional_table(root, "approval").and_then(|section| {
        Some((
            reader.optional_string(&section, "holders_approve")?,
            section,
        ))
    });
    if let Some((phrase, section)) = &phrase
        && phrase.value != HOLDERS_APPROVE_PHRASE
    {
        let message = format!("must read exactly {HOLDERS_APPROVE_PHRASE:?}");
        reader.record_mistake(phrase.line, section.field_path("holders_approve"), message);
    }

    version?;
    Some(HsmChangePlan {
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
