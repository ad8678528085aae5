//! Approvals: an approver's signature on the hash of a plan.
//!
//! `PLANHASH-NAME.approval` is armour around the canonical JSON `{"approval":{...},"signature":"128 hex digits"}`. The
//! signature covers the line `dta plan approval v1\n` and the canonical JSON of `approval`.
//!
//! [`Approved::check`] decides whether a plan may be carried out. An approval counts only if it is for this exact plan
//! and the plan names its signer. Each approver counts once.

use std::fmt;

use base::words::{agreeing, counted};
use base::{Hex, json};
use quorum::{HolderKey, HolderSignature, HolderSigningKey, Name, Purpose, Timestamp, Version1};
use serde::{Deserialize, Serialize};

#[cfg(feature = "texts")]
use crate::armour::{ArmourError, Armoured};
use crate::holder::HolderName;
use crate::plan::{Approvable, ApprovalPlan, Approver, Plan, PlanHash};

/// The domain separator for an approver's signature.
pub const APPROVAL: Purpose = Purpose::new("dta plan approval v1");
/// The maximum size of an approval in bytes, including the email around it.
pub const LONGEST_APPROVAL: u64 = 256 * 1024;

/// The statement that an approver signs.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Approval {
    pub v: Version1,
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
    pub approval: Approval,
    /// Ed25519, 64 bytes.
    pub signature: HolderSignature,
}

/// Why somebody cannot approve a plan.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum CannotApprove {
    #[error("this plan names no approvers")]
    NoApprovers,
    #[error("the key of {0} does not belong to any approver in this plan")]
    NotAnApprover(HolderName),
}

impl CannotApprove {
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
pub enum BadApproval {
    #[error("not an approval file")]
    NotJson(#[from] serde_json::Error),
    #[error(transparent)]
    Armour(#[from] ArmourError),
}

/// What is wrong with one approval.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Fault {
    /// The approval is for a different plan, or an earlier version of this one.
    #[error("{name} approved a different plan, {plan}")]
    OtherPlan {
        name: Name,
        /// The hash that was approved.
        plan: Hex<32>,
    },
    #[error("{0} is not an approver in this plan, or signed with a different key")]
    Stranger(Name),
    #[error("the signature of {0} does not verify: the approval was changed after signing")]
    Signature(Name),
    /// A second approval from the same approver.
    #[error("{0} has already approved; each approver counts only once")]
    Twice(Name),
}

/// An approval that does not count.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Bad {
    /// The path of the approval's file.
    pub source: String,
    pub fault: Fault,
}

impl fmt::Display for Bad {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.source, self.fault)
    }
}

/// The plan has too few valid approvals.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "the plan needs {} of this exact file but has {}{}",
    counted(needed, "approval"),
    .given.len(),
    listed(.given, .bad)
)]
pub struct NotApproved {
    pub needed: u8,
    /// The approvers whose approvals count.
    pub given: Vec<Name>,
    /// The approvals that do not count.
    pub bad: Vec<Bad>,
}

impl NotApproved {
    #[must_use]
    pub fn remedy(&self) -> Option<&'static str> {
        Some(
            "have more approvers run `dta ceremony approve` on this exact file, and pass each approval with --approval",
        )
    }
}

fn listed(given: &[Name], bad: &[Bad]) -> String {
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
pub struct Approved {
    approvals: Vec<SignedApproval>,
    bad: Vec<Bad>,
}

/// Another document for a plan's approvers. They sign its hash just as they sign the plan's.
#[derive(Clone, Copy, Debug)]
pub struct Paper<'a> {
    plan: &'a Plan,
    hash: PlanHash,
}

impl<'a> Paper<'a> {
    /// Wraps a document. Its format must differ from every plan's, so that its hash can never pass for a plan's hash.
    #[must_use]
    pub fn new(plan: &'a Plan, bytes: &[u8]) -> Self {
        let hash = PlanHash(base::sha256(bytes));
        Self { plan, hash }
    }
}

impl Approvable for Paper<'_> {
    fn hash(&self) -> PlanHash {
        self.hash
    }

    fn authority(&self) -> &Name {
        self.plan.authority()
    }

    fn approval(&self) -> Option<&ApprovalPlan> {
        self.plan.approval()
    }
}

impl Approval {
    fn signed_bytes(&self) -> Vec<u8> {
        json::canonical(self)
    }
}

impl SignedApproval {
    /// Approves `plan` as the holder of `key`.
    ///
    /// # Errors
    /// [`CannotApprove`] when the plan does not list this key as an approver's.
    pub fn sign(
        plan: &impl Approvable,
        name: &HolderName,
        key: &HolderSigningKey,
        now: Timestamp,
    ) -> Result<Self, CannotApprove> {
        let approvers = &plan.approval().ok_or(CannotApprove::NoApprovers)?.approvers;
        let sign_key = key.public();
        let approver = approvers
            .iter()
            .find(|approver| approver.sign_key == sign_key)
            .ok_or_else(|| CannotApprove::NotAnApprover(name.clone()))?;

        let approval = Approval {
            v: Version1,
            plan: plan.hash().0,
            authority: plan.authority().clone(),
            name: approver.name.to_name(),
            sign_key,
            time: now,
        };

        Ok(Self {
            signature: key.sign(APPROVAL, &approval.signed_bytes()),
            approval,
        })
    }

    /// Parses an approval file. [`Approved::check`] decides whether it counts.
    #[cfg(feature = "texts")]
    pub fn parse(bytes: &[u8]) -> Result<Self, BadApproval> {
        Ok(serde_json::from_slice(
            &Armoured::Approval.read_or_bare(bytes)?,
        )?)
    }

    /// The file's contents.
    #[must_use]
    #[cfg(feature = "texts")]
    pub fn to_bytes(&self) -> Vec<u8> {
        Armoured::Approval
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
    fn fault(&self, plan: &impl Approvable, approvers: &[Approver]) -> Option<Fault> {
        let Approval {
            plan: approved,
            name,
            sign_key,
            ..
        } = &self.approval;

        if *approved != plan.hash().0 {
            return Some(Fault::OtherPlan {
                name: name.clone(),
                plan: *approved,
            });
        }

        let named = |approver: &Approver| {
            approver.name.to_name() == *name && approver.sign_key == *sign_key
        };
        if !approvers.iter().any(named) {
            return Some(Fault::Stranger(name.clone()));
        }

        sign_key
            .verify(APPROVAL, &self.approval.signed_bytes(), &self.signature)
            .err()
            .map(|_| Fault::Signature(name.clone()))
    }
}

impl Approved {
    /// No approvals: for a plan without approvers, and for a rehearsal.
    #[must_use]
    pub fn by_nobody() -> Self {
        Self {
            approvals: Vec::new(),
            bad: Vec::new(),
        }
    }

    /// Checks approvals of `plan`, each with the path it came from.
    ///
    /// # Errors
    /// [`NotApproved`] when too few are valid. The error lists the invalid ones.
    pub fn check(
        plan: &impl Approvable,
        approvals: Vec<(String, SignedApproval)>,
    ) -> Result<Self, NotApproved> {
        let (needed, approvers) = plan.approval().map_or((0, &[][..]), |approval| {
            (approval.m, &approval.approvers[..])
        });
        let mut approved = Self {
            approvals: Vec::new(),
            bad: Vec::new(),
        };

        for (source, signed) in approvals {
            let name = &signed.approval.name;
            let twice = approved
                .approvals
                .iter()
                .any(|other| other.approval.name == *name);
            let fault = signed
                .fault(plan, approvers)
                .or_else(|| twice.then(|| Fault::Twice(name.clone())));

            match fault {
                Some(fault) => approved.bad.push(Bad { source, fault }),
                None => approved.approvals.push(signed),
            }
        }

        if approved.approvals.len() >= usize::from(needed) {
            return Ok(approved);
        }

        Err(NotApproved {
            needed,
            given: approved.names(),
            bad: approved.bad,
        })
    }

    /// The valid approvals, in the order they were passed.
    #[must_use]
    pub fn approvals(&self) -> &[SignedApproval] {
        &self.approvals
    }

    /// The names of the people who approved `plan`, for display.
    ///
    /// # Errors
    /// [`NotApproved`] when these approvals are for a different plan.
    pub fn names_for(&self, plan: &impl Approvable) -> Result<String, NotApproved> {
        let named = |signed: &SignedApproval| (signed.approval.name.to_string(), signed.clone());
        let of_this = Self::check(plan, self.approvals.iter().map(named).collect())?;
        let names = of_this.names();
        Ok(names
            .iter()
            .map(Name::as_str)
            .collect::<Vec<_>>()
            .join(", "))
    }

    /// Like [`Approved::check`], for approvals that came without file names. A refusal names each by its number.
    pub fn check_numbered(
        plan: &impl Approvable,
        approvals: &[SignedApproval],
    ) -> Result<Self, NotApproved> {
        let names = (1..).map(|number| format!("approval {number}"));
        Self::check(plan, names.zip(approvals.iter().cloned()).collect())
    }

    /// The invalid approvals. The plan has enough without them.
    #[must_use]
    pub fn bad(&self) -> &[Bad] {
        &self.bad
    }

    fn names(&self) -> Vec<Name> {
        self.approvals
            .iter()
            .map(|signed| signed.approval.name.clone())
            .collect()
    }
}

/// The line for the step that checks a plan's approvals.
pub fn approved_by(names: &dyn fmt::Display, plan: &impl Approvable) -> String {
    approved(names, plan.approval().map_or(0, |approval| approval.m))
}

/// The line for the step that checks a plan's approvals, for a caller that knows only how many are needed.
pub fn approved(names: &dyn fmt::Display, needed: u8) -> String {
    format!(
        "approved by {names}; {} needed",
        agreeing(needed, "approval is", "approvals are")
    )
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;
    use crate::person::Person;
    use crate::plan::{Plan, TemplateInput, TokenChoice, check, template};

    fn plan(approvers: &[Person]) -> Plan {
        let public: Vec<_> = approvers.iter().map(|key| key.public().clone()).collect();
        let text = template(TemplateInput {
            authority: &"east".parse().unwrap(),
            m: 1,
            holders: &[Person::called("alice").public().clone()],
            admin: None,
            domain: None,
            approvers: &public,
            token: &TokenChoice {
                label: "l".into(),
                serial: "s".into(),
                seal: Default::default(),
            },
        });
        check(&text.unwrap()).unwrap()
    }

    fn approve(plan: &Plan, key: &Person) -> SignedApproval {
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
            Person::called("x"),
            Person::called("y"),
            Person::called("z"),
        ];
        let plan = plan(&people);
        let signed: Vec<_> = people.iter().map(|key| approve(&plan, key)).collect();
        let read = SignedApproval::parse(&signed[0].to_bytes()).unwrap();
        assert_eq!(read, signed[0]);
        assert_eq!(read.file_name(), format!("{}-x.approval", plan.hash));
        let approved = Approved::check(&plan, from(&[&signed[2], &signed[0]])).unwrap();
        assert_eq!(approved.approvals().len(), 2);
        assert!(approved.bad().is_empty());
    }

    #[test]
    fn each_bad_approval_is_named_and_none_of_them_counts() {
        let people = [Person::called("x"), Person::called("y")];
        let (plan, other) = (plan(&people), plan(&people));
        let good = approve(&plan, &people[0]);
        let elsewhere = approve(&other, &people[1]);
        let mut changed = approve(&plan, &people[1]);
        changed.approval.time = "2026-11-21T18:48:00Z".parse().unwrap();
        let mut stranger = good.clone();
        stranger.approval.sign_key = Person::called("x").public().sign_key;
        let error = Approved::check(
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
        let approved = Approved::check(&plan, from(&[&good, &also, &elsewhere])).unwrap();
        assert_eq!(approved.bad().len(), 1);
    }

    #[test]
    fn who_is_not_named_cannot_approve() {
        let people = [Person::called("x"), Person::called("y")];
        let other = Person::called("x");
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
        assert_eq!(error.unwrap_err(), CannotApprove::NoApprovers);
        assert!(Approved::check(&none, Vec::new()).is_ok());
    }

    #[test]
    fn what_is_not_an_approval_is_refused() {
        assert_eq!(
            SignedApproval::parse(b"{}").unwrap_err().to_string(),
            "not an approval file"
        );
        let key = [Person::called("x"), Person::called("y")];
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
