//! The steps of a reshare, each with its line in the transcript, and the minutes that collect them.
//!
//! The authority prepares in a fixed order ([`ReshareStep::prepared`]). Holders then answer in any order. The
//! transcript's last step checks that the new shares open the new set.

use std::fmt::Display;

use base::seal::SealWay;
use quorum::Timestamp;

use super::sealed::OneTimeKey;
use crate::approval::approved_by;
use crate::plan::Plan;
use crate::transcript::{StepRecord, TranscriptToken};

/// A completed step, with the facts that it established.
#[derive(Clone, Copy)]
pub enum ReshareStep<'a> {
    /// The plan was read. It is valid and succeeds the current manifest.
    Plan,
    /// The approvers' signatures on the plan were checked.
    Approvals { names: &'a dyn Display },
    /// A token listed in the manifest is reachable.
    Token {
        /// The token's description of itself.
        token: &'a TranscriptToken,
    },
    /// The unlock secret was dealt.
    Deal {
        /// The new set.
        set_id: &'a dyn Display,
        epoch: &'a dyn Display,
    },
    /// A seal key was created.
    SealKey {
        way: SealWay,
        label: &'a dyn Display,
        /// The serial number of the key's token.
        serial: &'a dyn Display,
    },
    /// Each new seal key wrapped the HSM's half of the lock.
    KHsm,
    /// The successor manifest was written.
    Manifest {
        hash: &'a dyn Display,
        /// The hash of the current manifest.
        predecessor: &'a dyn Display,
    },
    /// An old holder consented.
    Consent { name: &'a dyn Display },
    /// A new holder confirmed.
    Share {
        index: &'a dyn Display,
        name: &'a dyn Display,
        /// The one-time key that the share was sealed to, if any.
        key: Option<&'a OneTimeKey>,
    },
    /// A holder of the new domain set confirmed.
    DomainShare {
        index: &'a dyn Display,
        name: &'a dyn Display,
        /// The one-time key that the share was sealed to, if any.
        key: Option<&'a OneTimeKey>,
    },
    /// An old holder signed a waiver.
    Waiver {
        /// The old holder.
        signer: &'a dyn Display,
        /// The new holder who need not confirm.
        name: &'a dyn Display,
    },
    /// The new set was opened.
    OpenSet,
}

impl ReshareStep<'_> {
    /// The step's name in a transcript.
    #[must_use]
    pub fn name(&self) -> &'static str {
        match self {
            Self::Plan => "plan",
            Self::Approvals { .. } => "approvals",
            Self::Token { .. } => "token",
            Self::Deal { .. } => "deal",
            Self::SealKey { .. } => "seal-key",
            Self::KHsm => "k-hsm",
            Self::Manifest { .. } => "manifest",
            Self::Consent { .. } => "consent",
            Self::Share { .. } => "share",
            Self::DomainShare { .. } => "domain-share",
            Self::Waiver { .. } => "waiver",
            Self::OpenSet => "open-set",
        }
    }

    #[must_use]
    pub fn line(&self, plan: &Plan) -> String {
        let threshold = plan.unlock.threshold;
        match self {
            Self::Plan => format!(
                "plan for {} checked: {threshold}, sha256 {}",
                plan.authority, plan.hash
            ),
            Self::Approvals { names } => approved_by(names, plan),
            Self::Token { token } => token.to_string(),
            Self::Deal { set_id, epoch } => {
                let domain = plan.domain.as_ref().map_or(String::new(), |domain| {
                    format!("; dealt a new domain key {}", domain.threshold)
                });
                format!(
                    "dealt a new unlock secret {threshold}, set {set_id}, epoch {epoch}{domain}"
                )
            }
            Self::SealKey { way, label, serial } => {
                format!(
                    "created {} seal key {label} on token {serial}; it cannot be exported",
                    way.key_kind()
                )
            }
            Self::KHsm => {
                "each HSM wrapped a new half of the lock with its new seal key".to_owned()
            }
            Self::Manifest { hash, predecessor } => {
                format!("successor manifest written: {hash}; it succeeds {predecessor}")
            }
            Self::Consent { name } => {
                format!("{name} presented the old share and signed the new manifest")
            }
            Self::Share { index, name, key } => format!(
                "share {index} of {}: {name} has opened it, compared it with the manifest and confirmed it{}",
                threshold.n(),
                sent_to(*key)
            ),
            Self::DomainShare { index, name, key } => format!(
                "domain share {index}: {name} has opened it, compared it with the manifest and confirmed it{}",
                sent_to(*key)
            ),
            Self::Waiver { signer, name } => {
                format!("{signer} signed a waiver: {name} need not confirm the new share")
            }
            Self::OpenSet => {
                let sets = if plan.domain.is_some() { "sets" } else { "set" };
                format!("all new shares open the new {sets}, and the HSM opens its half")
            }
        }
    }

    /// The names of the steps that run before any holder is asked, in order, for a D-TA with this many HSMs.
    pub fn prepared(plan: &Plan, hsms: usize) -> Vec<&'static str> {
        let mut names = vec!["plan"];
        names.extend(plan.approval.as_ref().map(|_| "approvals"));
        names.extend(std::iter::repeat_n("token", hsms));
        names.push("deal");
        names.extend(std::iter::repeat_n("seal-key", hsms));
        names.extend(["k-hsm", "manifest"]);
        names
    }
}

fn sent_to(key: Option<&OneTimeKey>) -> String {
    key.map_or(String::new(), |key| {
        format!("; it was sent under the one-time key {}", key.recipient)
    })
}

/// The steps completed so far.
#[derive(Clone, Debug, Default)]
pub struct Steps {
    steps: Vec<StepRecord>,
}

impl Steps {
    /// Records a step of the reshare in `plan`.
    pub fn note(&mut self, step: &ReshareStep<'_>, plan: &Plan, time: Timestamp) {
        self.write(step.name(), step.line(plan), time);
    }

    /// Records a step, given its name and its line.
    pub(crate) fn write(&mut self, step: &str, detail: String, time: Timestamp) {
        let number = u32::try_from(self.steps.len()).unwrap_or(u32::MAX);
        self.steps.push(StepRecord {
            number: number.saturating_add(1),
            step: step.to_owned(),
            detail,
            time,
        });
    }

    /// The steps, in order.
    #[must_use]
    pub fn steps(&self) -> &[StepRecord] {
        &self.steps
    }
}
