//! The plan of a ceremony: one reviewed TOML file with everything except secrets.
//!
//! [`parse_plan`] reads it and reports all mistakes at once, by line and field. That is the only way to get a [`CeremonyPlan`], so
//! every `CeremonyPlan` is valid. [`template()`] writes a commented plan from holders' public files. A plan has no PKCS#11
//! slot, module path or PIN: those belong to the machine, not to what people review.

mod approvers;
mod holder_sets;
mod hsm_change;
pub mod parse;
#[cfg(feature = "texts")]
pub mod template;
mod toml_reader;

use std::collections::HashSet;
use std::fmt;

use base::Hex;
use base::hsm_seal::SealMechanism;
use mpin::Suite;
use quorum::{
    Epoch, FeldmanCommitments, Holder, HolderKey, HolderSet, HolderSetError, ManifestHash, Name,
    SetId, SetKind, Threshold,
};

use crate::holder::{HolderName, ShareRecipient};

pub use holder_sets::HolderInTwoSets;
#[cfg(unix)]
pub(crate) use holder_sets::shared_quorum_size;
pub use hsm_change::{HsmChangeKind, HsmChangePlan, parse_hsm_plan};
pub use parse::{PlanMistakes, parse_any_plan, parse_plan};
#[cfg(feature = "texts")]
pub use template::{
    HsmTemplateInput, PlanPredecessor, PlanTemplateError, PlanTemplateInput, TemplateHolderSet,
    hsm_template, template,
};
pub use toml_reader::PlanMistake;

/// The phrase that a plan must contain to let any one of several holders open a set alone (`[unlock] one_alone`).
pub const ONE_ALONE_PHRASE: &str = "any one holder opens this alone";
/// The phrase that a plan must contain to let a holder also be an approver (`[approval] holders_approve`).
pub const HOLDERS_APPROVE_PHRASE: &str = "a holder may approve this plan too";
/// The phrase that a plan must contain to let a person hold shares of two sets (`some_hold_two`).
pub const SOME_HOLD_TWO_PHRASE: &str = "some people hold shares of two sets";
/// The maximum size of a plan, in bytes.
pub const MAX_PLAN_LEN: u64 = 256 * 1024;

/// A valid plan for a ceremony that deals shares.
#[derive(Clone, Debug)]
pub struct CeremonyPlan {
    /// The D-TA's name, on screens and in the manifest.
    pub authority: Name,
    /// The hash-to-curve suites that its customer keys may have.
    pub suites: Vec<Suite>,
    pub unlock: HolderSetPlan,
    /// The holders of the HSM's SO PIN. `None` if the PIN is not split.
    pub admin: Option<HolderSetPlan>,
    /// The holders who can recover the D-TA without its HSM. `None` if there are none, or if a later plan leaves the
    /// set unchanged.
    pub domain: Option<HolderSetPlan>,
    /// Whether the plan explicitly allows a person to hold shares of two sets.
    pub some_hold_two: bool,
    /// Who must sign this plan before it is carried out. `None` if it needs no approval.
    pub approval: Option<ApprovalPlan>,
    /// The token that holds the D-TA's keys.
    pub token: PlannedHsmToken,
    /// The manifest that a reshare succeeds. A plan without it initialises a D-TA or deals a later admin set.
    pub succeeds: Option<ManifestHash>,
    /// The epoch that a reshare ends, if its key history is to drop all earlier ones.
    pub forget_backups_before: Option<u64>,
    /// The admin set that this plan replaces. Only a plan for `dta ceremony admin` has it.
    pub follows: Option<SetId>,
    /// SHA-256 of the file, as `sha256sum plan.toml` prints it.
    pub hash: PlanHash,
    /// The text that has this hash.
    pub text: String,
}

/// A plan of either kind.
#[derive(Clone, Debug)]
pub enum AnyPlan {
    /// The plan of an initial key ceremony, a recovery or a reshare.
    Ceremony(Box<CeremonyPlan>),
    /// The plan of an HSM change.
    Hsm(HsmChangePlan),
}

/// A document whose hash approvers sign.
pub trait Approvable {
    /// SHA-256 of the file.
    fn hash(&self) -> PlanHash;

    fn authority(&self) -> &Name;

    /// Who must sign the plan before it is carried out. `None` if it needs no approval.
    fn approval(&self) -> Option<&ApprovalPlan>;

    /// Whether this changes an existing D-TA. That D-TA's approvers must then sign too, even if the plan omits them.
    fn is_change(&self) -> bool;
}

impl Approvable for CeremonyPlan {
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
        self.succeeds.is_some()
    }
}

impl Approvable for AnyPlan {
    fn hash(&self) -> PlanHash {
        match self {
            Self::Ceremony(plan) => plan.hash,
            Self::Hsm(plan) => plan.hash,
        }
    }

    fn authority(&self) -> &Name {
        match self {
            Self::Ceremony(plan) => &plan.authority,
            Self::Hsm(plan) => &plan.authority,
        }
    }

    fn approval(&self) -> Option<&ApprovalPlan> {
        match self {
            Self::Ceremony(plan) => plan.approval(),
            Self::Hsm(plan) => plan.approval(),
        }
    }

    fn is_change(&self) -> bool {
        match self {
            Self::Ceremony(plan) => plan.is_change(),
            Self::Hsm(plan) => plan.is_change(),
        }
    }
}

/// One set of holders.
#[derive(Clone, Debug)]
pub struct HolderSetPlan {
    /// M and N; N is the number of `holders`.
    pub threshold: Threshold,
    /// In order of their share index, from 1.
    pub holders: Vec<PlannedHolder>,
    /// How many copies of each share the ceremony writes, 1 to 9, including the original.
    pub copies: u8,
}

impl HolderSetPlan {
    /// Whether this holder's key is in hardware. Such a key cannot open a page.
    #[must_use]
    pub fn has_hardware_key(&self, name: &HolderName) -> bool {
        let mut holders = self.holders.iter();
        holders.any(|holder| holder.name == *name && holder.recipient.is_hardware())
    }

    /// The set as a manifest describes it, once it is dealt.
    ///
    /// # Errors
    /// When the number of commitments is not M.
    pub fn to_holder_set(
        &self,
        set_id: SetId,
        epoch: Epoch,
        commitments: FeldmanCommitments,
    ) -> Result<HolderSet, HolderSetError> {
        let slots = self.threshold.indexes().zip(&self.holders);
        let roster = slots.map(|(index, planned)| Holder {
            index,
            name: planned.name.to_name(),
            sign_key: planned.sign_key,
            recipient: planned.recipient.to_recipient(),
        });
        HolderSet::new(set_id, epoch, self.threshold, roster.collect(), commitments)
    }
}

/// Who approves the plan by signing its hash.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ApprovalPlan {
    /// How many approvals are needed. At least 2, because nobody may approve alone.
    pub m: u8,
    /// Who may approve.
    pub approvers: Vec<Approver>,
    /// Whether the plan explicitly allows a holder to approve it.
    pub holders_approve: bool,
}

impl ApprovalPlan {
    /// The approver who has this key.
    #[must_use]
    pub fn approver_with(&self, key: HolderKey) -> Option<&Approver> {
        self.approvers
            .iter()
            .find(|approver| approver.sign_key == key)
    }

    /// An approver whose key is one of these holders' keys. `None` if the plan allows holders to approve.
    #[must_use]
    pub fn approver_among(&self, mut keys: impl Iterator<Item = HolderKey>) -> Option<&HolderName> {
        let both = keys.find_map(|key| self.approver_with(key))?;
        (!self.holders_approve).then_some(&both.name)
    }
}

/// Somebody who may approve the plan.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Approver {
    pub name: HolderName,
    /// The approver's signing key, created by `dta holder new`.
    pub sign_key: HolderKey,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PlannedHolder {
    pub name: HolderName,
    pub sign_key: HolderKey,
    /// The key that this holder's share is encrypted to.
    pub recipient: ShareRecipient,
}

/// Identifies a token by label and serial number, because PKCS#11 slot numbers can change.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PlannedHsmToken {
    /// `CKA_LABEL` of the token.
    pub label: String,
    /// The token's serial number.
    pub serial: String,
    /// How the token's seal key decrypts `k_hsm`.
    pub seal: SealMechanism,
}

impl PlannedHsmToken {
    /// A notice for holders if the seal key does not use AES-GCM.
    #[must_use]
    pub fn notice(&self) -> Option<String> {
        let hash = match self.seal {
            SealMechanism::AesGcm => return None,
            SealMechanism::RsaOaepSha256 => "SHA-256",
            SealMechanism::RsaOaepSha1 => "SHA-1, because it supports nothing better",
        };

        Some(format!(
            "The HSM decrypts its part of the sealing key using RSA-OAEP with {hash}. An older dta refuses such a \
             manifest, so every holder and auditor needs this release or a later one."
        ))
    }
}

/// SHA-256 of a plan file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PlanHash(pub Hex<32>);

impl fmt::Display for PlanHash {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

impl PlanHash {
    #[must_use]
    pub fn as_bytes(&self) -> &[u8; 32] {
        self.0.as_bytes()
    }
}

impl CeremonyPlan {
    /// The planned sets, in the order in which they are dealt.
    pub fn sets(&self) -> impl Iterator<Item = (SetKind, &HolderSetPlan)> {
        SetKind::ALL
            .into_iter()
            .filter_map(|kind| Some((kind, self.set(kind)?)))
    }

    /// The planned sets other than the unlock set.
    pub fn additional_sets(&self) -> impl Iterator<Item = (SetKind, &HolderSetPlan)> {
        self.sets().filter(|(kind, _)| *kind != SetKind::Unlock)
    }

    /// The planned set of this kind, if any.
    #[must_use]
    pub fn set(&self, kind: SetKind) -> Option<&HolderSetPlan> {
        match kind {
            SetKind::Unlock => Some(&self.unlock),
            SetKind::Admin => self.admin.as_ref(),
            SetKind::Domain => self.domain.as_ref(),
        }
    }

    /// Checks that no holder in the plan's set `kind` is also in `in_force`, a set of kind `other`, unless the plan
    /// allows it. The plan's own sets are compared with each other when it is read.
    ///
    /// # Errors
    /// Names the first person who would hold shares of both.
    pub fn ensure_no_shared_holder(
        &self,
        kind: SetKind,
        (other, in_force): (SetKind, &HolderSet),
    ) -> Result<(), HolderInTwoSets> {
        let planned = self.set(kind).filter(|_| !self.some_hold_two);
        match planned.and_then(|planned| holder_sets::first_in_both(planned, in_force)) {
            None => Ok(()),
            Some(holder) => Err(HolderInTwoSets {
                holder: holder.clone(),
                planned: kind,
                in_force: other,
            }),
        }
    }

    /// The suites as a manifest stores them.
    #[must_use]
    pub fn suite_names(&self) -> Vec<Name> {
        let name = |suite: &Suite| suite.as_str().parse();
        let names: Result<_, _> = self.suites.iter().map(name).collect();
        names.expect("a suite name is a few capital letters")
    }

    /// The holders of every planned set. Somebody who is in two sets appears once.
    pub fn holders(&self) -> impl Iterator<Item = &PlannedHolder> {
        let mut seen = HashSet::new();
        let holders = self.sets().flat_map(|(_, set)| &set.holders);
        holders.filter(move |holder| seen.insert((holder.sign_key, holder.recipient.to_string())))
    }

    /// All holders and approvers.
    fn names(&self) -> impl Iterator<Item = &HolderName> {
        let holders = self
            .sets()
            .flat_map(|(_, set)| &set.holders)
            .map(|holder| &holder.name);
        let approvers = self
            .approval
            .iter()
            .flat_map(|approval| &approval.approvers);
        holders.chain(approvers.map(|approver| &approver.name))
    }

    /// Warnings to show even though the plan is valid.
    #[must_use]
    pub fn notices(&self) -> Vec<String> {
        let mut notices: Vec<String> = self
            .sets()
            .filter_map(|(kind, set)| holder_sets::threshold_notice(kind, set))
            .collect();

        if self.domain.is_none() && self.succeeds.is_none() && self.follows.is_none() {
            notices.push(
                "The plan has no recovery quorum: if the HSM is lost, so is the D-TA.".to_owned(),
            );
        }

        if let Some(epoch) = self.forget_backups_before {
            notices.push(format!(
                "After this reshare, NO BACKUP from before epoch {epoch} can be restored. Check a later off-site backup first."
            ));
        }

        notices.extend(approvers_notice(self.approval.as_ref(), self.succeeds));
        notices.extend(self.software_notices());
        if self.suites.contains(&Suite::Milagro) {
            notices.push(
                "With the MILAGRO suite, revocation cannot be enforced against a customer who is allowed to enrol \
                 devices with that suite.".to_owned(),
            );
        }

        notices
    }

    /// The [notices](Self::notices) that only say which software people need.
    #[must_use]
    pub fn software_notices(&self) -> Vec<String> {
        self.holders()
            .filter_map(|holder| self.plugin_notice(holder))
            .chain(self.token.notice())
            .collect()
    }

    fn plugin_notice(&self, holder: &PlannedHolder) -> Option<String> {
        let name = &holder.name;
        let plugin = holder.recipient.plugin()?;
        let mut notice = format!(
            "The key of {name} needs age-plugin-{plugin} on the machine where {name} receives the share."
        );
        if self.succeeds.is_some() {
            notice += &format!(
                " In a reshare, {name} must confirm the new share, and must answer two requests if taking part remotely."
            );
        }
        Some(notice)
    }
}

/// A notice about the plan's approvers, if one is needed.
fn approvers_notice(
    approval: Option<&ApprovalPlan>,
    succeeds: Option<ManifestHash>,
) -> Option<String> {
    match approval {
        None if succeeds.is_some() => Some(
            "No approvers are named: the operator is trusted to run the reviewed plan. Any approvers in \
             the previous plan can no longer approve later plans or customers' additional keys."
                .to_owned(),
        ),
        None => Some(
            "No approvers are named: the operator is trusted to run the reviewed plan.".to_owned(),
        ),
        Some(approval) if usize::from(approval.m) == approval.approvers.len() => Some(format!(
            "All {} approvers must approve: if one is unavailable, the ceremony has to wait.",
            approval.m
        )),
        Some(_) => None,
    }
}

#[cfg(test)]
mod tests;
