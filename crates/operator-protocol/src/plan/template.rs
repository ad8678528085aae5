//! Writes a plan, with comments for its reviewers.

use std::fmt::Write as _;

use base::hsm_seal::SealMechanism;
use quorum::{Manifest, ManifestHash, Name, SetId, SetKind, Threshold, ThresholdError};

use super::{
    ApprovalPlan, Approver, HOLDERS_APPROVE_PHRASE, HsmChangeKind, ONE_ALONE_PHRASE, PlannedHolder,
    PlannedHsmToken, SOME_HOLD_TWO_PHRASE,
};
use crate::holder::HolderPublicKeys;

const DEFAULT_SUITES: [&str; 2] = ["RO", "NU"];

/// The values for a plan template.
#[derive(Clone, Copy, Debug)]
pub struct PlanTemplateInput<'a> {
    pub authority: &'a Name,
    /// How many holders are needed.
    pub m: u8,
    /// All holders, in the order of their share indexes.
    pub holders: &'a [HolderPublicKeys],
    /// The holders of the HSM's SO PIN. `None` if the PIN is not split.
    pub admin: Option<TemplateHolderSet<'a>>,
    /// The holders who can recover the D-TA without its HSM, if any.
    pub domain: Option<TemplateHolderSet<'a>>,
    /// The plan's approvers: at least two, or empty if it needs no approval.
    pub approvers: &'a [HolderPublicKeys],
    /// The token to use.
    pub token: &'a PlannedHsmToken,
}

/// What a later plan replaces.
#[derive(Clone, Copy, Debug)]
pub enum PlanPredecessor {
    Manifest(ManifestHash),
    AdminSet(SetId),
}

impl PlanPredecessor {
    /// Adds the line that names this predecessor to a [`template()`].
    #[must_use]
    pub fn add_to_template(self, template: &str) -> String {
        let line = match self {
            Self::Manifest(hash) => format!("succeeds = \"{hash}\""),
            Self::AdminSet(id) => format!("follows = \"{id}\""),
        };
        with_line(template, &line)
    }
}

/// The admin set or recovery quorum of a template.
#[derive(Clone, Copy, Debug)]
pub struct TemplateHolderSet<'a> {
    /// How many holders are needed.
    pub m: u8,
    /// All holders, in the order of their share indexes.
    pub holders: &'a [HolderPublicKeys],
}

/// Why a template cannot be written.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum PlanTemplateError {
    /// M is not valid for the number of public files.
    #[error("the {}: {source}", .kind.noun())]
    Threshold {
        kind: SetKind,
        source: ThresholdError,
    },
    #[error("only one approver is named; nobody may approve alone")]
    LoneApprover,
}

impl PlanTemplateError {
    #[must_use]
    pub fn remedy(&self) -> Option<&'static str> {
        match self {
            Self::Threshold {
                kind: SetKind::Unlock,
                ..
            } => Some(
                "pass one --holder-pub for each holder; --m must not exceed the number of holders",
            ),
            Self::Threshold {
                kind: SetKind::Admin,
                ..
            } => Some(
                "pass one --admin-pub for each holder; --admin-m must not exceed the number of holders",
            ),
            Self::Threshold {
                kind: SetKind::Domain,
                ..
            } => Some(
                "pass one --domain-pub for each holder; --domain-m must not exceed the number of holders",
            ),
            Self::LoneApprover => Some("pass --approver-pub at least twice, or not at all"),
        }
    }
}

/// Writes a commented plan. [`super::parse_plan()`] may still find mistakes in it, such as duplicate holders.
pub fn template(input: PlanTemplateInput<'_>) -> Result<String, PlanTemplateError> {
    write_plan(input, &planned_holders(input.holders), &DEFAULT_SUITES)
}

/// Writes the plan that recovers or reshares the D-TA of the manifest `before`, with the same suites. The `staying`
/// holders come before those of `input`.
pub fn successor_template(
    input: PlanTemplateInput<'_>,
    before: &Manifest,
    staying: &[PlannedHolder],
) -> Result<String, PlanTemplateError> {
    let holders = [staying, &planned_holders(input.holders)].concat();
    let suites = match &before.suites {
        Some(suites) => suites.iter().map(Name::as_str).collect(),
        None => DEFAULT_SUITES.to_vec(),
    };
    let mut text = write_plan(input, &holders, &suites)?;

    // An earlier plan has allowed these people two sets.
    let holds_two = |holder: &PlannedHolder| {
        let slots = before.sets().flat_map(|(_, set)| set.roster());
        slots
            .filter(|slot| slot.sign_key == holder.sign_key)
            .count()
            > 1
    };
    if holders.iter().any(holds_two) {
        text = with_line(
            &text,
            &format!("some_hold_two = {}", quoted(SOME_HOLD_TWO_PHRASE)),
        );
    }

    Ok(PlanPredecessor::Manifest(before.hash()).add_to_template(&text))
}

/// Has a template ask for this many copies of each unlock share.
#[must_use]
pub fn with_copies(template: &str, copies: u8) -> String {
    let table = format!("\n[unlock]\ncopies = {copies}\n");
    template.replacen("\n[unlock]\n", &table, 1)
}

fn planned_holders(holders: &[HolderPublicKeys]) -> Vec<PlannedHolder> {
    holders.iter().map(PlannedHolder::from_public).collect()
}

/// Adds a key above the template's first table.
#[must_use]
pub fn with_line(template: &str, line: &str) -> String {
    template.replacen("\nplan = 1\n", &format!("\nplan = 1\n{line}\n"), 1)
}

fn write_plan(
    input: PlanTemplateInput<'_>,
    unlock: &[PlannedHolder],
    suites: &[&str],
) -> Result<String, PlanTemplateError> {
    if input.approvers.len() == 1 {
        return Err(PlanTemplateError::LoneApprover);
    }

    let mut text = String::new();
    writeln!(
        text,
        "# The plan for a ceremony. It contains no secrets. Read it, and keep this file.
# Approvers choose \"Approve a plan\" in dta-holder.html, or run
#   dta ceremony approve FILE --holder-key KEY
# That computes each person's six-word fingerprint from the keys below, and the
# plan's from this whole file. Words that somebody wrote here would prove nothing.
plan = 1

# The name of this D-TA, shown on screens and in its manifest. It cannot change.
authority = {authority}

# The hash-to-curve suites allowed for customers' keys: \"RO\", \"NU\" or \"MILAGRO\".
# MILAGRO is only for clients on Milagro's curve BLS381 (read docs/specification/api.md first).
suites = {suites:?}",
        authority = quoted(input.authority.as_str()),
    )
    .expect(STRING_WRITE_SUCCEEDS);

    write_set(&mut text, SetKind::Unlock, input.m, unlock)?;
    for (kind, set) in [
        (SetKind::Admin, input.admin),
        (SetKind::Domain, input.domain),
    ] {
        if let Some(set) = set {
            write_set(&mut text, kind, set.m, &planned_holders(set.holders))?;
        }
    }
    write_approvers(&mut text, input.approvers);

    writeln!(
        text,
        "\n# The token's label and serial number. Slot, module and PIN stay in hsm.toml.\n[hsm]\ntoken_label = {}\ntoken_serial = {}",
        quoted(&input.token.label),
        quoted(&input.token.serial),
    )
    .expect(STRING_WRITE_SUCCEEDS);
    write_seal(&mut text, input.token);
    Ok(text)
}

/// Writes nothing for AES-GCM, so that an older `dta` can still read the plan.
fn write_seal(text: &mut String, token: &PlannedHsmToken) {
    if token.seal != SealMechanism::AesGcm {
        writeln!(
            text,
            "# The token has no usable AES-GCM. Older versions of dta reject this setting.\nseal = \"{}\"",
            token.seal
        )
        .expect(STRING_WRITE_SUCCEEDS);
    }
}

fn write_set(
    text: &mut String,
    kind: SetKind,
    m: u8,
    holders: &[PlannedHolder],
) -> Result<(), PlanTemplateError> {
    let count = u8::try_from(holders.len()).unwrap_or(u8::MAX);
    let threshold =
        Threshold::new(m, count).map_err(|source| PlanTemplateError::Threshold { kind, source })?;

    let purpose = match kind {
        SetKind::Unlock => {
            "Any m of these n holders can unlock the D-TA. Fewer shares reveal nothing."
        }
        SetKind::Admin => {
            "Any m of these n holders can together reconstruct the PIN of the HSM's\n# security officer. Nobody knows that PIN."
        }
        SetKind::Domain => {
            "The recovery quorum: if the HSM is lost, any m of these n holders can recover\n\
             # the D-TA from a backup. They need no HSM to decrypt it, so choose them well."
        }
    };

    let m = threshold.m();
    let n = threshold.n();
    writeln!(text, "\n# {purpose}\n[{kind}]\nm = {m}\nn = {n}").expect(STRING_WRITE_SUCCEEDS);
    if threshold.m() == 1 && threshold.n() > 1 {
        writeln!(
            text,
            "# With m = 1 this line is required. It is safer to raise m.\none_alone = {}",
            quoted(ONE_ALONE_PHRASE)
        )
        .expect(STRING_WRITE_SUCCEEDS);
    }

    for (holder, index) in holders.iter().zip(1..) {
        let named = match kind {
            SetKind::Unlock => format!("Share {index} of {n}."),
            kind => format!("Share {index} of {n} of the {}.", kind.noun()),
        };
        writeln!(
            text,
            "\n# {named}\n[[{kind}.holders]]\nname = {name}\nsign_key = {sign_key}\nrecipient = {recipient}",
            name = quoted(holder.name.as_str()),
            sign_key = quoted(&holder.sign_key.to_string()),
            recipient = quoted(&holder.recipient.to_string()),
        )
        .expect(STRING_WRITE_SUCCEEDS);
    }

    Ok(())
}

fn write_approvers(text: &mut String, approvers: &[HolderPublicKeys]) {
    if approvers.is_empty() {
        return;
    }

    let approver = |public: &HolderPublicKeys| Approver {
        name: public.name.clone(),
        sign_key: public.sign_key,
    };
    let approval = ApprovalPlan {
        m: 2,
        approvers: approvers.iter().map(approver).collect(),
        holders_approve: false,
    };
    write_approval(text, &approval);
}

/// Appends the table `[approval]` to a plan that has none.
pub fn write_approval(text: &mut String, approval: &ApprovalPlan) {
    writeln!(
        text,
        "\n# At least m of these approvers must sign the hash of this file with\n\
         # `dta ceremony approve`. Nobody may approve alone, and no holder may approve.\n\
         [approval]\n\
         m = {}",
        approval.m
    )
    .expect(STRING_WRITE_SUCCEEDS);
    if approval.holders_approve {
        writeln!(text, "holders_approve = {}", quoted(HOLDERS_APPROVE_PHRASE))
            .expect(STRING_WRITE_SUCCEEDS);
    }

    for approver in &approval.approvers {
        writeln!(
            text,
            "\n[[approval.approvers]]\nname = {}\nsign_key = {}",
            quoted(approver.name.as_str()),
            quoted(&approver.sign_key.to_string()),
        )
        .expect(STRING_WRITE_SUCCEEDS);
    }
}

const STRING_WRITE_SUCCEEDS: &str = "writing into a string does not fail";

/// Quotes `text` as a TOML string.
fn quoted(text: &str) -> String {
    toml::Value::String(text.to_owned()).to_string()
}

/// The values for an HSM change plan template.
#[derive(Clone, Copy, Debug)]
pub struct HsmTemplateInput<'a> {
    pub authority: &'a Name,
    /// The current manifest.
    pub succeeds: &'a ManifestHash,
    /// Whether to add or remove the HSM.
    pub change: HsmChangeKind,
    pub token: &'a PlannedHsmToken,
    /// The plan's approvers: at least two, or empty if it needs no approval.
    pub approvers: &'a [HolderPublicKeys],
}

/// Writes a commented plan for an HSM change.
pub fn hsm_template(input: HsmTemplateInput<'_>) -> Result<String, PlanTemplateError> {
    if input.approvers.len() == 1 {
        return Err(PlanTemplateError::LoneApprover);
    }

    let mut text = String::new();
    let change = input.change;
    writeln!(
        text,
        "# The plan for an HSM change. It contains no secrets. Read it, have others\n\
         # read it, then run\n\
         #   dta ceremony check hsm.toml\n\
         #   dta hsm {change} hsm.toml ...\n\
         # The SHA-256 of this file is recorded in the transcript.\n\
         plan = 1\n\n\
         # The D-TA and its current manifest. The plan is valid only for this manifest.\n\
         authority = {authority}\n\
         succeeds = {succeeds}\n\n\
         # What to do with the HSM: \"add\" or \"remove\".\n\
         change = {word}\n\n\
         # The token's label and serial number. Compare them with what the vendor's tool\n\
         # shows. Set the slot, module and PIN in hsm.toml.\n\
         [hsm]\n\
         token_label = {label}\n\
         token_serial = {serial}",
        authority = quoted(input.authority.as_str()),
        succeeds = quoted(&input.succeeds.to_string()),
        word = quoted(change.as_str()),
        label = quoted(&input.token.label),
        serial = quoted(&input.token.serial),
    )
    .expect(STRING_WRITE_SUCCEEDS);

    write_seal(&mut text, input.token);
    write_approvers(&mut text, input.approvers);
    Ok(text)
}

impl PlannedHolder {
    #[must_use]
    pub fn from_public(public: &HolderPublicKeys) -> Self {
        Self {
            name: public.name.clone(),
            sign_key: public.sign_key,
            recipient: public.recipient.clone(),
        }
    }
}
