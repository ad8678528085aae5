//! Checks that a transcript, a manifest and a plan belong together. It works offline, from the public files alone.
//!
//! The checks run in a fixed order and report the first mismatch. Success proves that the plan's holders signed the
//! manifest, and that the manifest's node key signed the transcript. Whether the transcript is true depends on the tool
//! and the witnesses.

pub(crate) mod checks;
mod mismatch;

pub use self::mismatch::TranscriptMismatch;

/// The facts proven, in order, one sentence each.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ProvenFacts(pub Vec<String>);
