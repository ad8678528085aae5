//! The first mismatch found in a ceremony's documents.

use quorum::{ChainError, SetKind};

use crate::approval::NotApproved;
use crate::hsms::HsmChangeError;

/// The first thing that does not fit.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Misfit {
    #[error("the manifest does not verify")]
    Manifest(#[from] ChainError),
    #[error("the transcript is of a rehearsal: no D-TA came of it")]
    Rehearsal,
    /// The transcript or the manifest is not from a recovery.
    #[error("transcript or manifest are not those of a recovery")]
    NotARecovery,
    #[error("the transcript is signed by node {0}, which the manifest does not name")]
    Node(String),
    /// The transcript was changed after it was signed, or is somebody else's.
    #[error(
        "the node key's signature on the transcript does not verify: it was changed after it was signed"
    )]
    Signature,
    /// A field says something else than the manifest or the plan.
    #[error("{field}: the transcript says {transcript}, {paper} says {other}")]
    Field {
        field: &'static str,
        transcript: String,
        /// `the manifest` or `the plan`.
        paper: &'static str,
        other: String,
    },
    #[error("holder {index}: the manifest names {manifest}, the plan names {plan}")]
    Holder {
        /// The holder's place, from 1.
        index: usize,
        /// Name, key and recipient in the manifest.
        manifest: String,
        /// Name, key and recipient in the plan.
        plan: String,
    },
    /// Somebody in a further set has not signed.
    #[error("the transcript does not have a good confirmation of every holder of the {0} set")]
    Confirmation(SetKind),
    #[error("the approvals in the transcript are not enough")]
    Approvals(#[from] NotApproved),
    /// The manifest that came of it changes more than one HSM.
    #[error(transparent)]
    HsmChange(#[from] HsmChangeError),
    #[error("step {number}: the transcript has {found}, a ceremony for this plan has {expected}")]
    Step {
        /// Which, from 1.
        number: usize,
        found: String,
        /// What should be.
        expected: String,
    },
    /// A transcript of another ceremony than the one that is looked for.
    #[error(
        "the transcript is of a later ceremony than the founding; the manifests up to the one it made are needed"
    )]
    OtherCeremony,
    /// None of the manifests given is the one that came of the ceremony.
    #[error(
        "none of the {given} manifests given is {wanted}, which the transcript says came of it"
    )]
    NoSuchManifest {
        given: usize,
        /// The manifest that is missing.
        wanted: String,
    },
    /// A holder's statement in the transcript is not signed by that holder, or is for something else.
    #[error("the {what} of {name} does not verify")]
    Word {
        /// `confirmation` or `waiver`.
        what: &'static str,
        /// The holder who should have signed it.
        name: String,
    },
    /// Somebody neither confirmed nor was waived by enough old holders.
    #[error(
        "{name} has not confirmed the new share, and {have} of {need} old holders have waived it"
    )]
    NotConfirmed {
        name: String,
        /// How many waivers there are.
        have: usize,
        /// How many are needed.
        need: u8,
    },
    #[error("only {have} new holders have confirmed their shares; it takes {need} in any case")]
    TooFewConfirmed {
        /// How many did.
        have: usize,
        /// How many are needed.
        need: u8,
    },
    #[error("authority.vkey is not the node key of the manifest, or belongs to another D-TA")]
    Verifier,
}

impl Misfit {
    #[must_use]
    pub fn remedy(&self) -> Option<&'static str> {
        match self {
            Self::Rehearsal => Some("pass the transcript.json of the ceremony itself"),
            Self::Field { field: "plan", .. } => {
                Some("pass the plan file that was used, byte for byte")
            }
            _ => Some(
                "pass the files of one ceremony; if they are, do not trust this D-TA and call its holders",
            ),
        }
    }
}
