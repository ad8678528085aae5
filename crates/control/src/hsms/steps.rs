//! The steps of an HSM change, each with its line in the transcript.

use std::fmt::Display;

use quorum::Timestamp;

use crate::approval::approved_by;
use crate::plan::{HsmPlan, PlannedChange};
use crate::reshare::Steps;
use crate::transcript::TranscriptToken;

/// A completed step, with the facts that it established.
#[derive(Clone, Copy)]
pub enum HsmStep<'a> {
    /// The plan was read. It is valid and succeeds the current manifest.
    Plan,
    /// The approvers' signatures on the plan were checked.
    Approvals { names: &'a dyn Display },
    Token {
        /// The token's description of itself.
        token: &'a TranscriptToken,
    },
    /// The seal key and node key were created on the new HSM.
    Keys {
        /// The label of the seal key.
        key: &'a dyn Display,
        node: &'a dyn Display,
    },
    /// The successor manifest was written.
    Manifest {
        hash: &'a dyn Display,
        /// The hash of the current manifest.
        predecessor: &'a dyn Display,
    },
    /// A holder signed the manifest.
    Signature { name: &'a dyn Display },
    /// The new HSM signed the manifest with the node key that the holders approved.
    Proof { node: &'a dyn Display },
    /// The HSM's half of the lock was wrapped for the new HSM.
    KHsm,
}

impl HsmStep<'_> {
    /// The step's name in a transcript.
    #[must_use]
    pub fn name(&self) -> &'static str {
        match self {
            Self::Plan => "plan",
            Self::Approvals { .. } => "approvals",
            Self::Token { .. } => "token",
            Self::Keys { .. } => "keys",
            Self::Manifest { .. } => "manifest",
            Self::Signature { .. } => "signature",
            Self::Proof { .. } => "proof",
            Self::KHsm => "k-hsm",
        }
    }

    #[must_use]
    pub fn line(&self, plan: &HsmPlan) -> String {
        match self {
            Self::Plan => format!(
                "plan for {} checked: {} HSM {}, sha256 {}",
                plan.authority, plan.change, plan.token.serial, plan.hash
            ),
            Self::Approvals { names } => approved_by(names, plan),
            Self::Token { token } => token.to_string(),
            Self::Keys { key, node } => format!(
                "created {} seal key {key} and node key {node} on token {}; they cannot be exported",
                plan.token.seal.key_kind(),
                plan.token.serial
            ),
            Self::Manifest { hash, predecessor } => {
                format!("successor manifest written: {hash}; it succeeds {predecessor}")
            }
            Self::Signature { name } => format!("{name} has signed the new manifest"),
            Self::Proof { node } => {
                format!("the HSM has signed the new manifest with node key {node}")
            }
            Self::KHsm => {
                "the HSM wrapped its half of the lock with the new seal key, and can unwrap it"
                    .to_owned()
            }
        }
    }

    /// Records the step in the minutes.
    pub fn note(&self, minutes: &mut Steps, plan: &HsmPlan, time: Timestamp) {
        minutes.write(self.name(), self.line(plan), time);
    }

    /// The names of all steps, in order, for a change with this number of signatures.
    pub fn names(plan: &HsmPlan, reached: bool, signatures: usize) -> Vec<&'static str> {
        let comes = plan.change == PlannedChange::Add;
        let mut names = vec!["plan"];
        names.extend(plan.approval.as_ref().map(|_| "approvals"));
        names.extend(reached.then_some("token"));
        names.extend(comes.then_some("keys"));
        names.push("manifest");
        names.extend(std::iter::repeat_n("signature", signatures));
        if comes {
            names.extend(["proof", "k-hsm"]);
        }
        names
    }
}
