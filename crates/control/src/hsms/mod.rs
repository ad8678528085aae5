//! Adds or removes an HSM, through a manifest of the same epoch that M holders sign.
//!
//! Nobody presents a share: the sets, k_hsm and all sealed data stay the same. The running authority opens a session
//! for the change and proposes the manifest. Its node key signs both. A holder's tool signs the manifest only if the
//! sole change is the HSM named in the approved [`HsmPlan`], with its node ([`examine`]).
//!
//! Holders who cannot reach the authority get a request as in a reshare ([`ChangeRequest::from_hsm_armour`]) and send
//! back an [`HsmAnswer`]. The node key signs an [`HsmTranscript`] of the change.
//!
//! [`ChangeRequest::from_hsm_armour`]: crate::reshare::ChangeRequest::from_hsm_armour

mod remote;
mod steps;
mod transcript;

use quorum::{
    AuthorityId, HolderSigningKey, HsmKey, Manifest, ManifestChain, ManifestHash,
    ManifestSignature, Name, NodeKey, NotAHolder,
};

use crate::approval::{Approved, NotApproved, SignedApproval};
use crate::plan::{HsmPlan, PlanHash, PlannedChange, TokenChoice};
use crate::reshare::{HOLDER_APPROVES_REMEDY, SignedProposal};
use crate::session::SignedSession;

pub use self::remote::{HsmAnswer, HsmAnswerFault};
pub use self::steps::HsmStep;
pub use self::transcript::{HSM_TRANSCRIPT, HsmRecord, HsmTranscript, SignedHsmTranscript};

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
/// founding or a recovery created it.
#[must_use]
pub fn node_on<'m>(manifest: &'m Manifest, serial: &Name) -> Option<&'m NodeKey> {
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
    pub fn planned(&self) -> PlannedChange {
        match self {
            Self::Added(..) => PlannedChange::Add,
            Self::Removed(..) => PlannedChange::Remove,
        }
    }

    /// The first detail that differs from the plan.
    pub fn differs_from(&self, plan: &HsmPlan) -> Option<&'static str> {
        let TokenChoice {
            label,
            serial,
            seal,
        } = &plan.token;
        let parts = [
            ("change", self.planned() != plan.change),
            ("token serial", self.key().hsm.as_str() != serial),
            ("token label", self.key().token_label.as_str() != label),
            (
                "sealing method",
                matches!(self, Self::Added(key, _) if key.seal.way() != *seal),
            ),
        ];
        let mut parts = parts.into_iter();
        parts.find_map(|(part, differs)| differs.then_some(part))
    }
}

/// What a holder was shown.
#[derive(Clone, Copy, Debug)]
pub struct Candidate<'a> {
    /// The authority's proposal.
    pub proposal: &'a SignedProposal,
    /// The session that came with the proposal.
    pub session: &'a SignedSession,
    /// The current manifest chain, already verified.
    pub chain: &'a ManifestChain,
    /// The plan that was reviewed.
    pub plan: &'a HsmPlan,
    /// The approvals of the plan that the authority received.
    pub approvals: &'a [SignedApproval],
}

/// Why a holder's tool refuses to sign an HSM change.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum HsmChangeError {
    #[error("the proposed manifest follows {0}, which is not the current manifest")]
    OtherPredecessor(String),
    #[error("the proposed manifest is not signed by a node of this authority")]
    NotSigned,
    #[error("the proposal belongs to a different session")]
    OtherSession,
    #[error("the proposal does not match the plan: {0} differs")]
    NotThePlan(&'static str),
    #[error("the plan does not succeed the current manifest, {0}")]
    OtherMoment(ManifestHash),
    /// An approver is also a holder, and the plan does not allow that.
    #[error("approver {0} also holds a share, so one person is in two rosters")]
    HolderApproves(String),
    /// The plan requires approvals that the authority did not receive.
    #[error(transparent)]
    NotApproved(#[from] NotApproved),
    #[error("the proposed manifest changes more than one HSM and its node: {0} differs")]
    More(&'static str),
    #[error("cannot sign the manifest")]
    NotAHolder(#[from] NotAHolder),
}

impl HsmChangeError {
    #[must_use]
    pub fn remedy(&self) -> Option<&'static str> {
        match self {
            Self::NotAHolder(_) => Some("use the key of a holder in the current set"),
            Self::OtherMoment(_) => {
                Some("set `succeeds` in the plan to the hash of the current manifest")
            }
            Self::HolderApproves(_) => Some(HOLDER_APPROVES_REMEDY),
            Self::NotApproved(_) => Some("do not sign; this plan is not approved yet"),
            _ => Some("do not sign; tell the operator and the other holders"),
        }
    }
}

/// A proposed manifest that changes one HSM and nothing else.
#[derive(Clone, Copy, Debug)]
pub struct ReviewedChange<'a> {
    next: &'a Manifest,
    chain: &'a ManifestChain,
    change: HsmChange<'a>,
}

/// Checks a proposal against the chain and the plan.
///
/// # Errors
/// The first reason not to sign.
pub fn examine(candidate: Candidate<'_>) -> Result<ReviewedChange<'_>, HsmChangeError> {
    let Candidate {
        proposal,
        session,
        chain,
        plan,
        approvals,
    } = candidate;
    let mut nodes = chain.current().node_keys.iter();
    if !nodes.any(|key| key.node == session.session.node && proposal.is_signed_by(key)) {
        return Err(HsmChangeError::NotSigned);
    }
    if proposal.proposal.session.as_bytes() != session.session.hash().as_bytes() {
        return Err(HsmChangeError::OtherSession);
    }
    if session.session.purpose != plan.change.purpose() {
        return Err(HsmChangeError::NotThePlan("purpose"));
    }
    if plan.hash != PlanHash(proposal.proposal.plan) {
        return Err(HsmChangeError::NotThePlan("plan"));
    }
    check_plan(plan, chain.current())?;
    let numbered = approvals.iter().zip(1..);
    let numbered = numbered.map(|(signed, number)| (format!("approval {number}"), signed.clone()));
    Approved::check(plan, numbered.collect())?;
    let reviewed = compare(&proposal.proposal.manifest, chain)?;
    match reviewed.change.differs_from(plan) {
        None => Ok(reviewed),
        Some(part) => Err(HsmChangeError::NotThePlan(part)),
    }
}

/// Checks that a plan is for this D-TA in its current state. A holder may be an approver only if the plan allows it.
///
/// # Errors
/// [`HsmChangeError::NotThePlan`] for another D-TA, [`HsmChangeError::OtherMoment`],
/// [`HsmChangeError::HolderApproves`].
pub fn check_plan(plan: &HsmPlan, current: &Manifest) -> Result<(), HsmChangeError> {
    if plan.authority != current.authority {
        return Err(HsmChangeError::NotThePlan("authority"));
    }
    if plan.succeeds != current.hash() {
        return Err(HsmChangeError::OtherMoment(current.hash()));
    }
    let holders = current.sets().flat_map(|(_, set)| set.roster());
    match plan.approver_among(holders.map(|holder| holder.sign_key)) {
        None => Ok(()),
        Some(both) => Err(HsmChangeError::HolderApproves(both.to_owned())),
    }
}

/// Checks that a manifest follows the current one, and only adds or removes one HSM and its node.
pub fn compare<'a>(
    next: &'a Manifest,
    chain: &'a ManifestChain,
) -> Result<ReviewedChange<'a>, HsmChangeError> {
    let change = change_between(next, chain.current())?;
    Ok(ReviewedChange {
        next,
        chain,
        change,
    })
}

/// The one difference between a manifest and the one before it.
pub fn change_between<'m>(
    next: &'m Manifest,
    current: &'m Manifest,
) -> Result<HsmChange<'m>, HsmChangeError> {
    if next.predecessor != Some(current.hash()) {
        let predecessor = next
            .predecessor
            .map_or("nothing".to_owned(), |h| h.to_string());
        return Err(HsmChangeError::OtherPredecessor(predecessor));
    }
    let differs = [
        ("authority", next.authority != current.authority),
        ("unlock set", next.unlock != current.unlock),
        ("admin set", next.admin != current.admin),
        ("domain set", next.domain != current.domain),
        ("authorisation", next.authorised_by.is_some()),
        ("check value", next.check_value != current.check_value),
        ("suites", next.suites != current.suites),
    ];
    if let Some((what, _)) = differs.iter().find(|(_, wrong)| *wrong) {
        return Err(HsmChangeError::More(what));
    }
    difference(next, current).ok_or(HsmChangeError::More("list of HSMs"))
}

/// Finds the one HSM and node that only one of the manifests lists.
fn difference<'m>(next: &'m Manifest, current: &'m Manifest) -> Option<HsmChange<'m>> {
    let (longer, shorter) = match next.hsm_keys.len() > current.hsm_keys.len() {
        true => (next, current),
        false => (current, next),
    };
    let hsm = only_more(&longer.hsm_keys, &shorter.hsm_keys)?;
    let node = only_more(&longer.node_keys, &shorter.node_keys)?;
    let taken = |other: &HsmKey| other.hsm == hsm.hsm;
    if shorter.hsm_keys.iter().any(taken) || node_on(longer, &hsm.hsm) != Some(node) {
        return None;
    }
    Some(match std::ptr::eq(longer, next) {
        true => HsmChange::Added(hsm, node),
        false => HsmChange::Removed(hsm, node),
    })
}

/// The one extra item in the longer list, if all the others are equal and in the same order.
fn only_more<'m, T: PartialEq>(longer: &'m [T], shorter: &[T]) -> Option<&'m T> {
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

impl<'a> ReviewedChange<'a> {
    #[must_use]
    pub fn change(&self) -> HsmChange<'a> {
        self.change
    }

    /// Signs the proposed manifest as a holder.
    pub fn sign(&self, key: &HolderSigningKey) -> Result<ManifestSignature, HsmChangeError> {
        let signers = &self.chain.current().unlock;
        Ok(self.next.sign(signers, key)?)
    }
}
