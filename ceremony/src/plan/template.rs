//! Writes a plan, with comments for those who review it.

use std::fmt::Write as _;

use base::seal::SealWay;
use quorum::{ManifestHash, Name, SetId, SetKind, Threshold, ThresholdError};

use super::{ONE_ALONE, TokenChoice};
use crate::holder::HolderPublic;

/// What a template is filled with.
#[derive(Clone, Copy, Debug)]
pub struct TemplateInput<'a> {
    pub authority: &'a Name,
    /// How many holders are needed.
    pub m: u8,
    /// All holders, in the order of their share indexes.
    pub holders: &'a [HolderPublic],
    /// Who holds the SO PIN of the HSM; none when it is not to be shared.
    pub admin: Option<TemplateSet<'a>>,
    /// Who recovers without the HSM; none when nobody is to.
    pub domain: Option<TemplateSet<'a>>,
    /// The plan's approvers: at least two, or empty if it needs no approval.
    pub approvers: &'a [HolderPublic],
    /// The token that is to be used.
    pub token: &'a TokenChoice,
}

/// What a later plan replaces.
#[derive(Clone, Copy, Debug)]
pub enum Predecessor {
    Manifest(ManifestHash),
    AdminSet(SetId),
}

impl Predecessor {
    /// A [`template()`] with the line that names it.
    #[must_use]
    pub fn named_in(self, template: &str) -> String {
        let line = match self {
            Self::Manifest(hash) => format!("succeeds = \"{hash}\""),
            Self::AdminSet(id) => format!("follows = \"{id}\""),
        };
        template.replacen("\nplan = 1\n", &format!("\nplan = 1\n{line}\n"), 1)
    }
}

/// A further set of a template.
#[derive(Clone, Copy, Debug)]
pub struct TemplateSet<'a> {
    /// How many holders are needed.
    pub m: u8,
    /// All holders, in the order of their share indexes.
    pub holders: &'a [HolderPublic],
}

/// Why no template can be written.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum TemplateError {
    /// M and the number of public files do not go together.
    #[error("the {kind} set: {source}")]
    Threshold {
        kind: SetKind,
        source: ThresholdError,
    },
    #[error("one approver is named; nobody approves alone")]
    LoneApprover,
}

impl TemplateError {
    #[must_use]
    pub fn remedy(&self) -> Option<&'static str> {
        match self {
            Self::Threshold {
                kind: SetKind::Unlock,
                ..
            } => Some("pass one --holder-pub for each holder and an --m that is not more"),
            Self::Threshold {
                kind: SetKind::Admin,
                ..
            } => Some("pass one --admin-pub for each holder and an --admin-m that is not more"),
            Self::Threshold {
                kind: SetKind::Domain,
                ..
            } => Some("pass one --domain-pub for each holder and a --domain-m that is not more"),
            Self::LoneApprover => Some("pass --approver-pub at least twice, or not at all"),
        }
    }
}

/// A commented plan. What [`super::check()`] still has to say about it (twins, say), it says.
pub fn template(input: TemplateInput<'_>) -> Result<String, TemplateError> {
    if input.approvers.len() == 1 {
        return Err(TemplateError::LoneApprover);
    }
    let mut text = String::new();
    writeln!(
        text,
        "# The plan of a ceremony: everything but secrets. Read it, have others read it,
# then
#   dta ceremony check plan.toml
#   dta ceremony run plan.toml ...
# The SHA-256 of this file goes into the transcript.
plan = 1

# What this D-TA is called, on screens and in its manifest, for ever.
authority = {authority}

# The hash-to-curve suites its customer keys may have: \"RO\", \"NU\" and, for
# clients on Milagro's curve BLS381 only, \"MILAGRO\" (read docs/api.md first).
suites = [\"RO\", \"NU\"]",
        authority = quoted(input.authority.as_str()),
    )
    .expect(INTO_A_STRING);
    let unlock = TemplateSet {
        m: input.m,
        holders: input.holders,
    };
    write_set(&mut text, SetKind::Unlock, unlock)?;
    for (kind, set) in [
        (SetKind::Admin, input.admin),
        (SetKind::Domain, input.domain),
    ] {
        if let Some(set) = set {
            write_set(&mut text, kind, set)?;
        }
    }
    write_approvers(&mut text, input.approvers);
    writeln!(
        text,
        "\n# The token, by what does not change. Slot, module and PIN stay in hsm.toml.\n[hsm]\ntoken_label = {}\ntoken_serial = {}",
        quoted(&input.token.label),
        quoted(&input.token.serial),
    )
    .expect(INTO_A_STRING);
    write_seal(&mut text, input.token);
    Ok(text)
}

/// Nothing for AES-GCM, so that an older `dta` still reads the plan.
pub(super) fn write_seal(text: &mut String, token: &TokenChoice) {
    if token.seal != SealWay::AesGcm {
        writeln!(
            text,
            "# It has no usable AES-GCM. An older dta does not read this line.\nseal = \"{}\"",
            token.seal
        )
        .expect(INTO_A_STRING);
    }
}

fn write_set(text: &mut String, kind: SetKind, set: TemplateSet<'_>) -> Result<(), TemplateError> {
    let count = u8::try_from(set.holders.len()).unwrap_or(u8::MAX);
    let threshold =
        Threshold::new(set.m, count).map_err(|source| TemplateError::Threshold { kind, source })?;
    let purpose = match kind {
        SetKind::Unlock => {
            "Who unlocks it: any m of these n holders together, m - 1 learn nothing."
        }
        SetKind::Admin => {
            "Who holds the PIN of the HSM's security officer, which nobody knows: any m\n# of these n holders together."
        }
        SetKind::Domain => {
            "Who recovers it from a backup when the HSM is lost: any m of these n holders\n# together, without any HSM. \
             Choose them with care."
        }
    };
    let (m, n) = (threshold.m(), threshold.n());
    writeln!(text, "\n# {purpose}\n[{kind}]\nm = {m}\nn = {n}").expect(INTO_A_STRING);
    if threshold.m() == 1 && threshold.n() > 1 {
        writeln!(
            text,
            "# With m = 1 these words must stand here; better raise m.\none_alone = {}",
            quoted(ONE_ALONE)
        )
        .expect(INTO_A_STRING);
    }
    for (holder, index) in set.holders.iter().zip(1..) {
        let named = match kind {
            SetKind::Unlock => format!("Share {index} of {n}."),
            kind => format!("Share {index} of {n} of the {kind} set."),
        };
        writeln!(
            text,
            "\n# {named}\n[[{kind}.holders]]\nname = {name}\nsign_key = {sign_key}\nrecipient = {recipient}",
            name = quoted(holder.name.as_str()),
            sign_key = quoted(&holder.sign_key.to_string()),
            recipient = quoted(&holder.recipient.to_string()),
        )
        .expect(INTO_A_STRING);
    }
    Ok(())
}

pub(super) fn write_approvers(text: &mut String, approvers: &[HolderPublic]) {
    if approvers.is_empty() {
        return;
    }
    writeln!(
        text,
        "\n# Who approves it: m of them sign the hash of this file with\n# `dta ceremony approve`. Nobody approves alone, and no holder approves.\n\
         [approval]\nm = 2"
    )
    .expect(INTO_A_STRING);
    for approver in approvers {
        writeln!(
            text,
            "\n[[approval.approvers]]\nname = {}\nsign_key = {}",
            quoted(approver.name.as_str()),
            quoted(&approver.sign_key.to_string()),
        )
        .expect(INTO_A_STRING);
    }
}

pub(super) const INTO_A_STRING: &str = "writing into a string does not fail";

/// As a TOML string.
pub(super) fn quoted(text: &str) -> String {
    toml::Value::String(text.to_owned()).to_string()
}
