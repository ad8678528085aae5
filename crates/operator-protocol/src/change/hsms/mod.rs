//! Adds or removes an HSM, through a manifest of the same epoch that M holders sign.
//!
//! Nobody presents a share: the sets, k_hsm and all sealed data stay the same. The running authority opens a session
//! for the change and proposes the manifest. Its node key signs both. A holder's tool signs the manifest only if the
//! sole change is the HSM named in the approved [`HsmChangePlan`], with its node.
//!
//! Holders who cannot reach the authority get a request as in a reshare ([`ManifestChangeRequest`]) and send
//! back an [`HsmChangeAnswer`]. The node key signs an [`HsmTranscript`] of the change.
//!
//! [`ManifestChangeRequest`]: super::ManifestChangeRequest

#[cfg(feature = "texts")]
mod answer;
pub mod steps;
mod transcript;

use quorum::{AuthorityId, HsmKey, Manifest, Name, NodeKey};

use super::{ChangePlan, ProposalError, VerifiedProposal};
use crate::plan::{HsmChangeKind, HsmChangePlan, PlanMistakes, PlannedHsmToken, parse_hsm_plan};
use crate::session::SessionPurpose;
use crate::steps::CeremonyStep;

#[cfg(feature = "texts")]
pub use self::answer::{HsmChangeAnswer, HsmChangeAnswerError};
pub use self::transcript::{
    HSM_TRANSCRIPT_PURPOSE, HsmTranscript, HsmTranscriptInput, SignedHsmTranscript,
};

/// The name of the node on an added HSM, which is also the label of its key. The name identifies the D-TA, because
/// several may share the token.
#[must_use]
pub fn node_name(authority: &AuthorityId, serial: &Name) -> Option<Name> {
    let authority = &authority.to_string()[..AUTHORITY_DIGITS];
    format!("dta-node-{authority}-{serial}").parse().ok()
}

/// How many hexadecimal digits of the authority id a node's name contains.
const AUTHORITY_DIGITS: usize = 16;

/// The labels that the node key on this HSM may have, if it was added to this D-TA.
pub fn node_labels(authority: &AuthorityId, serial: &Name) -> Vec<String> {
    let own = node_name(authority, serial).map(|name| name.to_string());
    own.into_iter()
        .chain([format!("dta-node-{serial}")])
        .collect()
}

/// Whether `node` names any D-TA's node on the HSM with this serial number. Names in older manifests omit the D-TA.
fn is_named_for(node: &Name, serial: &Name) -> bool {
    let named = node.as_str().strip_prefix("dta-node-");
    let named = named.and_then(|rest| rest.strip_suffix(serial.as_str()));
    named.is_some_and(|between| match between.strip_suffix('-') {
        Some(authority) => {
            let digit = |c: char| matches!(c, '0'..='9' | 'a'..='f');
            authority.len() == AUTHORITY_DIGITS && authority.chars().all(digit)
        }
        None => between.is_empty(),
    })
}

/// The node whose key is on the HSM with this serial number. A node is named after its HSM, or after a set if the
/// initial key ceremony or a recovery created it.
#[must_use]
pub fn node_on_hsm<'m>(manifest: &'m Manifest, serial: &Name) -> Option<&'m NodeKey> {
    let mut nodes = manifest.node_keys.iter();
    nodes
        .find(|node| is_named_for(&node.node, serial))
        .or_else(|| {
            let added = |node: &&NodeKey| {
                let mut hsms = manifest.hsm_keys.iter();
                hsms.any(|key| is_named_for(&node.node, &key.hsm))
            };
            manifest.node_keys.iter().find(|node| !added(node))
        })
}

/// The difference between two manifests.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum HsmChange<'m> {
    /// An HSM and its node were added.
    Added(&'m HsmKey, &'m NodeKey),
    /// An HSM and its node were removed.
    Removed(&'m HsmKey, &'m NodeKey),
}

impl HsmChange<'_> {
    /// The HSM that is added or removed.
    #[must_use]
    pub fn key(&self) -> &HsmKey {
        match self {
            Self::Added(key, _) | Self::Removed(key, _) => key,
        }
    }

    #[must_use]
    pub fn node(&self) -> &NodeKey {
        match self {
            Self::Added(_, node) | Self::Removed(_, node) => node,
        }
    }

    /// Whether this adds or removes an HSM.
    #[must_use]
    pub fn kind(&self) -> HsmChangeKind {
        match self {
            Self::Added(..) => HsmChangeKind::Add,
            Self::Removed(..) => HsmChangeKind::Remove,
        }
    }

    /// The first detail that differs from the plan.
    pub fn plan_mismatch(&self, plan: &HsmChangePlan) -> Option<&'static str> {
        let PlannedHsmToken {
            label,
            serial,
            seal,
        } = &plan.token;

        let parts = [
            ("change", self.kind() != plan.change),
            ("token serial", self.key().hsm.as_str() != serial),
            ("token label", self.key().token_label.as_str() != label),
            (
                "sealing method",
                matches!(self, Self::Added(key, _) if key.seal.mechanism() != *seal),
            ),
        ];

        let mut parts = parts.into_iter();
        parts.find_map(|(part, differs)| differs.then_some(part))
    }
}

impl ChangePlan for HsmChangePlan {
    fn read(text: &str) -> Result<Self, PlanMistakes> {
        parse_hsm_plan(text)
    }

    fn purpose(&self) -> SessionPurpose {
        self.change.purpose()
    }

    fn check_against(&self, current: &Manifest) -> Result<(), ProposalError> {
        if self.authority != current.authority {
            return Err(ProposalError::PlanMismatch("authority"));
        }
        if self.succeeds != current.hash() {
            return Err(ProposalError::OtherPredecessor(current.hash()));
        }

        let holders = current.sets().flat_map(|(_, set)| set.roster());
        match self.approver_among(holders.map(|holder| holder.sign_key)) {
            None => Ok(()),
            Some(both) => Err(ProposalError::HolderApproves(both.to_owned())),
        }
    }

    fn check_successor(&self, next: &Manifest, current: &Manifest) -> Result<(), ProposalError> {
        let differs = change_between(next, current)?.plan_mismatch(self);
        differs.map_or(Ok(()), |part| Err(ProposalError::PlanMismatch(part)))
    }

    fn plan_checked_step(&self) -> CeremonyStep {
        let line = format!(
            "plan for {} checked: {} HSM {}, sha256 {}",
            self.authority, self.change, self.token.serial, self.hash
        );
        CeremonyStep::new("plan", line)
    }
}

impl<'a> VerifiedProposal<'a, HsmChangePlan> {
    /// The HSM that is added or removed.
    #[must_use]
    pub fn change(&self) -> HsmChange<'a> {
        difference(self.manifest(), self.chain().current()).expect("it was examined")
    }
}

/// The one difference between a manifest and the one before it.
pub fn change_between<'m>(
    next: &'m Manifest,
    current: &'m Manifest,
) -> Result<HsmChange<'m>, ProposalError> {
    if next.predecessor != Some(current.hash()) {
        let predecessor = next
            .predecessor
            .map_or("nothing".to_owned(), |h| h.to_string());
        return Err(ProposalError::FollowsOtherManifest(predecessor));
    }

    let differs = [
        ("authority", next.authority != current.authority),
        ("unlock set", next.unlock != current.unlock),
        ("admin set", next.admin != current.admin),
        ("recovery quorum", next.domain != current.domain),
        ("authorisation", next.authorised_by.is_some()),
        ("check value", next.check_value != current.check_value),
        ("suites", next.suites != current.suites),
    ];
    if let Some((what, _)) = differs.iter().find(|(_, wrong)| *wrong) {
        return Err(ProposalError::ExtraChange(what));
    }

    difference(next, current).ok_or(ProposalError::ExtraChange("list of HSMs"))
}

/// Finds the one HSM and node that only one of the manifests lists.
fn difference<'m>(next: &'m Manifest, current: &'m Manifest) -> Option<HsmChange<'m>> {
    let (longer, shorter) = match next.hsm_keys.len() > current.hsm_keys.len() {
        true => (next, current),
        false => (current, next),
    };

    let hsm = single_extra_item(&longer.hsm_keys, &shorter.hsm_keys)?;
    let node = single_extra_item(&longer.node_keys, &shorter.node_keys)?;

    let taken = |other: &HsmKey| other.hsm == hsm.hsm;
    if shorter.hsm_keys.iter().any(taken) || node_on_hsm(longer, &hsm.hsm) != Some(node) {
        return None;
    }

    Some(match std::ptr::eq(longer, next) {
        true => HsmChange::Added(hsm, node),
        false => HsmChange::Removed(hsm, node),
    })
}

/// The one extra item in the longer list, if all the others are equal and in the same order.
fn single_extra_item<'m, T: PartialEq>(longer: &'m [T], shorter: &[T]) -> Option<&'m T> {
    if longer.len() != shorter.len() + 1 {
        return None;
    }

    let at = longer
        .iter()
        .zip(shorter)
        .position(|(a, b)| a != b)
        .unwrap_or(shorter.len());
    (longer[at + 1..] == shorter[at..]).then_some(&longer[at])
}
