//! Approvals: an approver's signature on the hash of a plan.
//!
//! `PLANHASH-NAME.approval` is armour around the canonical JSON `{"approval":{...},"signature":"128 hex digits"}`. The
//! signature covers the line `dta plan approval v1\n` and the canonical JSON of `approval`.
//!
//! [`VerifiedApprovals::check`] decides whether a plan may be carried out. An approval counts only if it is for this exact plan
//! and the plan names its signer. Each approver counts once.
//!
//! A change also needs the approvers who are in force, whom its plan may dismiss. So anybody can sign such a plan, and the
//! authority decides whose signature counts.

use std::fmt;

use base::plural::{pluralise, pluralise_with};
use base::{Hex, json};
use quorum::{
    FormatVersion1, HolderKey, HolderSignature, HolderSigningKey, Name, SignaturePurpose, Timestamp,
};
use serde::{Deserialize, Serialize};

#[cfg(feature = "texts")]
use crate::armour::{ArmourError, ArmourKind};
use crate::holder::HolderName;
use crate::plan::{Approvable, ApprovalPlan, Approver, CeremonyPlan, PlanHash};

/// The domain separator for an approver's signature.
pub const APPROVAL_PURPOSE: SignaturePurpose = SignaturePurpose::new("dta plan approval v1");
/// The maximum size of an approval in bytes, including the email around it.
pub const MAX_APPROVAL_LEN: u64 = 256 * 1024;

/// The statement that an approver signs.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct PlanApproval {
    pub v: FormatVersion1,
    /// SHA-256 of the plan file.
    pub plan: Hex<32>,
    /// The D-TA's name, for people who read the file.
    pub authority: Name,
    pub name: Name,
    pub sign_key: HolderKey,
    /// The time of signing, by the approver's clock.
    pub time: Timestamp,
}

/// An approval with the approver's signature.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct SignedApproval {
    pub approval: PlanApproval,
    /// Ed25519, 64 bytes.
    pub signature: HolderSignature,
}

/// Why somebody cannot approve a plan.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum SignApprovalError {
    #[error("this plan names no approvers")]
    NoApprovers,
    #[error("the key of {0} does not belong to any approver in this plan")]
    NotAnApprover(HolderName),
}

impl SignApprovalError {
    #[must_use]
    pub fn remedy(&self) -> Option<&'static str> {
        match self {
            Self::NoApprovers => Some("if the plan needs approval, add [approval] to it"),
            Self::NotAnApprover(_) => Some("use the key whose public file is in the plan"),
        }
    }
}

/// Why a file is not a valid approval.
#[cfg(feature = "texts")]
#[derive(Debug, thiserror::Error)]
pub enum ParseApprovalError {
    #[error("not an approval file")]
    NotJson(#[from] serde_json::Error),
    #[error(transparent)]
    Armour(#[from] ArmourError),
}

/// What is wrong with one approval.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum ApprovalError {
    /// The approval is for a different plan, or an earlier version of this one.
    #[error("{name} approved a different plan, {plan}")]
    OtherPlan {
        name: Name,
        /// The hash that was approved.
        plan: Hex<32>,
    },
    #[error("{0} is not an approver in this plan, or signed with a different key")]
    UnknownApprover(Name),
    #[error("the signature of {0} does not verify: the approval was changed after signing")]
    Signature(Name),
    /// A second approval from the same approver.
    #[error("{0} has already approved; each approver counts only once")]
    Duplicate(Name),
}

/// An approval that does not count.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RejectedApproval {
    /// The path of the approval's file.
    pub source: String,
    pub error: ApprovalError,
}

impl fmt::Display for RejectedApproval {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.source, self.error)
    }
}

/// The plan has too few valid approvals.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "the plan needs {} of this exact file but has {}{}",
    pluralise(needed, "approval"),
    .given.len(),
    listed(.given, .bad)
)]
pub struct TooFewApprovals {
    pub needed: u8,
    /// The approvers whose approvals count.
    pub given: Vec<Name>,
    /// The approvals that do not count.
    pub bad: Vec<RejectedApproval>,
}

impl TooFewApprovals {
    #[must_use]
    pub fn remedy(&self) -> Option<&'static str> {
        Some(
            "have more approvers run `dta ceremony approve` on this exact file, and pass each approval with --approval",
        )
    }
}

fn listed(given: &[Name], bad: &[RejectedApproval]) -> String {
    let mut text = String::new();
    if !given.is_empty() {
        let names: Vec<_> = given.iter().map(Name::as_str).collect();
        text = format!(" ({})", names.join(", "));
    }

    for bad in bad {
        text.push_str(&format!("; {bad}"));
    }
    text
}

/// Proof that a plan may be carried out: it has enough valid approvals, or names no approvers.
#[derive(Clone, Debug)]
pub struct VerifiedApprovals {
    approvals: Vec<SignedApproval>,
    /// For a change: the valid signatures of people whom its plan does not list.
    unlisted: Vec<SignedApproval>,
    rejected: Vec<RejectedApproval>,
}

/// Another document for a plan's approvers. They sign its hash just as they sign the plan's.
#[derive(Clone, Copy, Debug)]
pub struct ApprovableDocument<'a> {
    plan: &'a CeremonyPlan,
    hash: PlanHash,
}

impl<'a> ApprovableDocument<'a> {
    /// Wraps a document. Its format must differ from every plan's, so that its hash can never pass for a plan's hash.
    #[must_use]
    pub fn new(plan: &'a CeremonyPlan, bytes: &[u8]) -> Self {
        let hash = PlanHash(base::sha256(bytes));
        Self { plan, hash }
    }
}

impl Approvable for ApprovableDocument<'_> {
    fn hash(&self) -> PlanHash {
        self.hash
    }

    fn authority(&self) -> &Name {
        self.plan.authority()
    }

    fn approval(&self) -> Option<&ApprovalPlan> {
        self.plan.approval()
    }

    fn is_change(&self) -> bool {
        false
    }
}

impl PlanApproval {
    fn signed_bytes(&self) -> Vec<u8> {
        json::canonical(self)
    }
}

impl SignedApproval {
    /// Approves `plan` as the holder of `key`.
    ///
    /// # Errors
    /// [`SignApprovalError`] when the plan is no change, and does not list this key as an approver's.
    pub fn sign(
        plan: &impl Approvable,
        name: &HolderName,
        key: &HolderSigningKey,
        now: Timestamp,
    ) -> Result<Self, SignApprovalError> {
        let sign_key = key.public();
        let name = match plan.approval().map(|it| it.approver_with(sign_key)) {
            Some(Some(approver)) => &approver.name,
            _ if plan.is_change() => name,
            Some(None) => return Err(SignApprovalError::NotAnApprover(name.clone())),
            None => return Err(SignApprovalError::NoApprovers),
        };

        let approval = PlanApproval {
            v: FormatVersion1,
            plan: plan.hash().0,
            authority: plan.authority().clone(),
            name: name.to_name(),
            sign_key,
            time: now,
        };

        Ok(Self {
            signature: key.sign(APPROVAL_PURPOSE, &approval.signed_bytes()),
            approval,
        })
    }

    /// Parses an approval file. [`VerifiedApprovals::check`] decides whether it counts.
    #[cfg(feature = "texts")]
    pub fn parse(bytes: &[u8]) -> Result<Self, ParseApprovalError> {
        Ok(serde_json::from_slice(
            &ArmourKind::Approval.read_or_bare(bytes)?,
        )?)
    }

    /// The file's contents.
    #[must_use]
    #[cfg(feature = "texts")]
    pub fn to_bytes(&self) -> Vec<u8> {
        ArmourKind::Approval
            .write(&json::canonical(self))
            .into_bytes()
    }

    /// `PLANHASH-NAME.approval`.
    #[must_use]
    pub fn file_name(&self) -> String {
        Self::file_name_of(self.approval.plan, self.approval.name.as_str())
    }

    /// The name of the file that this approver's approval of this plan gets.
    #[must_use]
    pub fn file_name_of(plan: Hex<32>, approver: &str) -> String {
        format!("{plan}-{approver}.approval")
    }

    /// Why this is not a valid approval of `plan` by one of `approvers`. `None` if it is valid.
    fn find_error(&self, plan: &impl Approvable, approvers: &[Approver]) -> Option<ApprovalError> {
        let PlanApproval {
            plan: approved,
            name,
            sign_key,
            ..
        } = &self.approval;

        // An approval of one plan must not be replayed for another.
        if *approved != plan.hash().0 {
            return Some(ApprovalError::OtherPlan {
                name: name.clone(),
                plan: *approved,
            });
        }

        let signed = self.approval.signed_bytes();
        if sign_key
            .verify(APPROVAL_PURPOSE, &signed, &self.signature)
            .is_err()
        {
            return Some(ApprovalError::Signature(name.clone()));
        }

        // The approval brings its own key, so its signature counts only if the plan lists that key.
        let named = |approver: &Approver| {
            approver.name.to_name() == *name && approver.sign_key == *sign_key
        };
        (!approvers.iter().any(named)).then(|| ApprovalError::UnknownApprover(name.clone()))
    }
}

impl VerifiedApprovals {
    /// No approvals: for a plan without approvers, and for a rehearsal.
    #[must_use]
    pub fn none() -> Self {
        Self {
            approvals: Vec::new(),
            unlisted: Vec::new(),
            rejected: Vec::new(),
        }
    }

    /// Checks approvals of `plan`, each with the path it came from.
    ///
    /// # Errors
    /// [`TooFewApprovals`] when too few are valid. The error lists the invalid ones.
    pub fn check(
        plan: &impl Approvable,
        approvals: Vec<(String, SignedApproval)>,
    ) -> Result<Self, TooFewApprovals> {
        let (needed, approvers) = plan.approval().map_or((0, &[][..]), |approval| {
            (approval.m, &approval.approvers[..])
        });
        let mut approved = Self::none();

        for (source, signed) in approvals {
            let name = &signed.approval.name;

            // One approver must not count several times towards M.
            let twice = approved
                .approvals
                .iter()
                .any(|other| other.approval.name == *name);
            let error = signed
                .find_error(plan, approvers)
                .or_else(|| twice.then(|| ApprovalError::Duplicate(name.clone())));

            match error {
                Some(ApprovalError::UnknownApprover(_)) if plan.is_change() => {
                    approved.unlisted.push(signed)
                }
                Some(error) => approved.rejected.push(RejectedApproval { source, error }),
                None => approved.approvals.push(signed),
            }
        }

        if approved.approvals.len() >= usize::from(needed) {
            return Ok(approved);
        }

        let unlisted = approved.unlisted.iter().map(|signed| RejectedApproval {
            source: signed.file_name(),
            error: ApprovalError::UnknownApprover(signed.approval.name.clone()),
        });
        approved.rejected.extend(unlisted);
        Err(TooFewApprovals {
            needed,
            given: approved.names(),
            bad: approved.rejected,
        })
    }

    /// The valid approvals, in the order they were passed.
    #[must_use]
    pub fn approvals(&self) -> &[SignedApproval] {
        &self.approvals
    }

    /// Every valid signature on the plan, also of people whom it does not list.
    #[must_use]
    pub fn all_signatures(&self) -> Vec<SignedApproval> {
        [self.approvals.as_slice(), &self.unlisted].concat()
    }

    /// The names of the people who approved `plan`, for display.
    ///
    /// # Errors
    /// [`TooFewApprovals`] when these approvals are for a different plan.
    pub fn names_for(&self, plan: &impl Approvable) -> Result<String, TooFewApprovals> {
        let named = |signed: &SignedApproval| (signed.approval.name.to_string(), signed.clone());
        let of_this = Self::check(plan, self.approvals.iter().map(named).collect())?;
        let names = of_this.names();
        Ok(names
            .iter()
            .map(Name::as_str)
            .collect::<Vec<_>>()
            .join(", "))
    }

    /// Like [`VerifiedApprovals::check`], for approvals that came without file names. A refusal names each by its number.
    pub fn check_numbered(
        plan: &impl Approvable,
        approvals: &[SignedApproval],
    ) -> Result<Self, TooFewApprovals> {
        let names = (1..).map(|number| format!("approval {number}"));
        Self::check(plan, names.zip(approvals.iter().cloned()).collect())
    }

    /// The invalid approvals. The plan has enough without them.
    #[must_use]
    pub fn rejected(&self) -> &[RejectedApproval] {
        &self.rejected
    }

    fn names(&self) -> Vec<Name> {
        self.approvals
            .iter()
            .map(|signed| signed.approval.name.clone())
            .collect()
    }
}

/// The line for the step that checks a plan's approvals.
pub fn plan_approval_line(names: &dyn fmt::Display, plan: &impl Approvable) -> String {
    approval_line(names, plan.approval().map_or(0, |approval| approval.m))
}

/// The line for the step that checks a plan's approvals, for a caller that knows only how many are needed.
pub fn approval_line(names: &dyn fmt::Display, needed: u8) -> String {
    format!(
        "approved by {names}; {} needed",
        pluralise_with(needed, "approval is", "approvals are")
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::plan::{CeremonyPlan, PlanTemplateInput, PlannedHsmToken, parse_plan, template};
    use crate::test_holder::TestHolder;

    fn plan(approvers: &[TestHolder]) -> CeremonyPlan {
        let public: Vec<_> = approvers.iter().map(|key| key.public().clone()).collect();
        let text = template(PlanTemplateInput {
            authority: &"east".parse().unwrap(),
            m: 1,
            holders: &[TestHolder::named("alice").public().clone()],
            admin: None,
            domain: None,
            approvers: &public,
            token: &PlannedHsmToken {
                label: "l".into(),
                serial: "s".into(),
                seal: Default::default(),
            },
        });
        parse_plan(&text.unwrap()).unwrap()
    }

    fn approve(plan: &CeremonyPlan, key: &TestHolder) -> SignedApproval {
        SignedApproval::sign(
            plan,
            &key.public().name,
            &key.key,
            "2026-11-20T18:48:00Z".parse().unwrap(),
        )
        .unwrap()
    }

    fn from(sources: &[&SignedApproval]) -> Vec<(String, SignedApproval)> {
        let named = |(at, signed): (usize, &&SignedApproval)| {
            (format!("file-{}", at + 1), (*signed).clone())
        };
        sources.iter().enumerate().map(named).collect()
    }

    #[test]
    fn two_approvals_of_exactly_this_plan_are_enough() {
        let people = [
            TestHolder::named("x"),
            TestHolder::named("y"),
            TestHolder::named("z"),
        ];
        let plan = plan(&people);
        let signed: Vec<_> = people.iter().map(|key| approve(&plan, key)).collect();
        let read = SignedApproval::parse(&signed[0].to_bytes()).unwrap();
        assert_eq!(read, signed[0]);
        assert_eq!(read.file_name(), format!("{}-x.approval", plan.hash));
        let approved = VerifiedApprovals::check(&plan, from(&[&signed[2], &signed[0]])).unwrap();
        assert_eq!(approved.approvals().len(), 2);
        assert!(approved.rejected().is_empty());
    }

    #[test]
    fn each_bad_approval_is_named_and_none_of_them_counts() {
        let people = [TestHolder::named("x"), TestHolder::named("y")];
        let (plan, other) = (plan(&people), plan(&people));
        let good = approve(&plan, &people[0]);
        let elsewhere = approve(&other, &people[1]);
        let mut changed = approve(&plan, &people[1]);
        changed.approval.time = "2026-11-21T18:48:00Z".parse().unwrap();
        let mut stranger = good.clone();
        let other_x = TestHolder::named("x");
        stranger.approval.sign_key = other_x.public().sign_key;
        stranger.signature = other_x
            .key
            .sign(APPROVAL_PURPOSE, &stranger.approval.signed_bytes());
        let error = VerifiedApprovals::check(
            &plan,
            from(&[&good, &elsewhere, &changed, &stranger, &good]),
        )
        .unwrap_err();
        assert_eq!(
            error.to_string(),
            format!(
                "the plan needs 2 approvals of this exact file but has 1 (x); file-2: y approved a different \
                 plan, {}; file-3: the signature of y does not verify: the approval was changed after signing; \
                 file-4: x is not an approver in this plan, or signed with a different key; file-5: x has \
                 already approved; each approver counts only once",
                other.hash
            )
        );
        assert!(error.remedy().is_some());
        // Bad approvals are still reported when there are enough good ones.
        let also = approve(&plan, &people[1]);
        let approved = VerifiedApprovals::check(&plan, from(&[&good, &also, &elsewhere])).unwrap();
        assert_eq!(approved.rejected().len(), 1);
    }

    #[test]
    fn who_is_not_named_cannot_approve() {
        let people = [TestHolder::named("x"), TestHolder::named("y")];
        let other = TestHolder::named("x");
        let error = SignedApproval::sign(
            &plan(&people),
            &other.public().name,
            &other.key,
            "2026-11-20T18:48:00Z".parse().unwrap(),
        );
        assert_eq!(
            error.unwrap_err().to_string(),
            "the key of x does not belong to any approver in this plan"
        );
        let none = plan(&[]);
        let error = SignedApproval::sign(
            &none,
            &other.public().name,
            &other.key,
            "2026-11-20T18:48:00Z".parse().unwrap(),
        );
        assert_eq!(error.unwrap_err(), SignApprovalError::NoApprovers);
        assert!(VerifiedApprovals::check(&none, Vec::new()).is_ok());
    }

    #[test]
    fn what_is_not_an_approval_is_refused() {
        assert_eq!(
            SignedApproval::parse(b"{}").unwrap_err().to_string(),
            "not an approval file"
        );
        let key = [TestHolder::named("x"), TestHolder::named("y")];
        let text = String::from_utf8(json::canonical(&approve(&plan(&key), &key[0]))).unwrap();
        assert!(SignedApproval::parse(text.as_bytes()).is_ok());
        assert!(SignedApproval::parse(text.replace("\"v\":1", "\"v\":2").as_bytes()).is_err());
        assert!(
            SignedApproval::parse(
                text.replace("{\"approval\"", "{\"x\":1,\"approval\"")
                    .as_bytes()
            )
            .is_err()
        );
    }
}
