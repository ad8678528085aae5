//! The first mismatch found in a ceremony's documents.

use base::plural::{pluralise, pluralise_with};
use operator_protocol::approval::TooFewApprovals;
use operator_protocol::change::ProposalError;
use quorum::{ManifestChainError, SetKind};

/// The first mismatch between a transcript and the other documents of its ceremony.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum TranscriptMismatch {
    #[error("the manifest does not verify")]
    Manifest(#[from] ManifestChainError),
    #[error("the transcript records a rehearsal, which created no D-TA")]
    Rehearsal,
    /// The transcript or the manifest is not from a recovery.
    #[error("the transcript or the manifest is not from a recovery")]
    NotARecovery,
    #[error("the transcript is signed by node {0}, which is not listed in the manifest")]
    Node(String),
    /// The transcript was changed after it was signed, or is somebody else's.
    #[error(
        "the node key's signature on the transcript does not verify: the transcript was changed after signing"
    )]
    Signature,
    /// A field of the transcript differs from the manifest or the plan.
    #[error("{field}: the transcript says {transcript}, but {paper} says {other}")]
    Field {
        field: &'static str,
        transcript: String,
        /// `the manifest` or `the plan`.
        paper: &'static str,
        other: String,
    },
    #[error("holder {index}: the manifest names {manifest}, but the plan names {plan}")]
    Holder {
        /// The holder's index, from 1.
        index: usize,
        /// Name, key and recipient in the manifest.
        manifest: String,
        /// Name, key and recipient in the plan.
        plan: String,
    },
    /// A holder of a set has not signed a confirmation.
    #[error(
        "the transcript is missing a valid confirmation from at least one holder of the {}", .0.noun()
    )]
    Confirmation(SetKind),
    #[error("the transcript has too few valid approvals")]
    Approvals(#[from] TooFewApprovals),
    /// The resulting manifest changes more than its ceremony may.
    #[error(transparent)]
    Change(#[from] ProposalError),
    #[error(
        "step {number}: the transcript has {found}, but a ceremony for this plan has {expected}"
    )]
    Step {
        /// The step's number, from 1.
        number: usize,
        found: String,
        expected: String,
    },
    /// The transcript records a different kind of ceremony from the expected one.
    #[error(
        "the transcript is from a later ceremony than the initial key ceremony; pass all manifests, including the \
         manifest that this ceremony created"
    )]
    OtherCeremony,
    /// The manifest that the ceremony produced is not among those supplied.
    #[error(
        "the transcript's ceremony produced {wanted}, which is not among the {} passed",
        pluralise(given, "manifest")
    )]
    NoSuchManifest {
        given: usize,
        /// The manifest that is missing.
        wanted: String,
    },
    /// A holder's statement in the transcript is not signed by that holder, or is for something else.
    #[error("the {what} of {name} does not verify")]
    HolderStatement {
        /// `confirmation` or `waiver`.
        what: &'static str,
        /// The holder who should have signed it.
        name: String,
    },
    /// Somebody neither confirmed nor was waived by enough old holders.
    #[error(
        "{name} has not confirmed the new share, and {have} of {need} old holders have waived the confirmation"
    )]
    NotConfirmed {
        name: String,
        /// How many waivers there are.
        have: usize,
        /// How many are needed.
        need: u8,
    },
    #[error(
        "only {}; at least {need} must confirm, even with waivers",
        pluralise_with(
            have,
            "new holder has confirmed their share",
            "new holders have confirmed their shares"
        )
    )]
    TooFewConfirmed {
        /// How many confirmed.
        have: usize,
        /// How many are needed.
        need: u8,
    },
    #[error("authority.vkey does not match the manifest's node key, or belongs to another D-TA")]
    Verifier,
}

base::into_error!(TranscriptMismatch => |_| base::ExitKind::Refused);

impl TranscriptMismatch {
    #[must_use]
    pub fn remedy(&self) -> Option<&'static str> {
        match self {
            Self::Rehearsal => Some("pass the transcript.json of the real ceremony"),
            Self::Field { field: "plan", .. } => {
                Some("pass the plan file that was used, byte for byte")
            }
            _ => Some(
                "pass files from the same ceremony. If you have already done so, do not trust this D-TA, and call its holders",
            ),
        }
    }
}
