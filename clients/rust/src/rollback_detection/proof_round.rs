//! Has a D-TA prove that its log still begins with every pending checkpoint.
//!
//! Only a valid proof from another root is a fork. Anything else is a missing proof, which stops no request: a damaged
//! tile, an earlier release and a dishonest proxy all look alike from here.

use std::sync::Arc;

use audit::{Checkpoint, TreeHead};
use base::error::error_chain;
use base::plural::pluralise;
use base::time::unix_seconds;
use serde::{Deserialize, Serialize};
use wire::api::{LogProof, LogProofs, MAX_PROOF_SIZES, ProofQuery};

use super::{CheckpointTracker, LogConsistencyError};
use crate::error::DtaError;

/// A D-TA has not proved that its log contains all that it has shown.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct MissingProof {
    /// When a proof was first missed, in seconds since 1970.
    pub since: u64,
    /// Why the last one is missing.
    pub why: String,
}

impl MissingProof {
    /// How many seconds a proof may be missing before somebody should investigate.
    pub const PATIENCE: u64 = 3_600;

    /// Whether proofs have been missing for longer than [`Self::PATIENCE`].
    pub fn is_overdue(&self) -> bool {
        unix_seconds().saturating_sub(self.since) > Self::PATIENCE
    }
}

/// Asks for the proofs in at most `max_calls` calls of `fetch`, the largest checkpoints first.
pub(crate) async fn prove<F>(
    log: &Arc<CheckpointTracker>,
    max_calls: usize,
    fetch: impl Fn(ProofQuery) -> F,
) -> Result<Option<MissingProof>, LogConsistencyError>
where
    F: Future<Output = Result<LogProofs, DtaError>>,
{
    let (round, pending) = log.blocking(CheckpointTracker::begin_round).await?;

    // Each call also proves the checkpoint that the previous call has led to.
    let mut carried = None;
    let mut missing = None;
    for batch in pending.chunks(MAX_PROOF_SIZES - 1).take(max_calls) {
        let heads = Vec::from_iter(batch.iter().copied().chain(carried));
        let sizes = heads.iter().map(|head| head.size).collect();
        let reply = fetch(ProofQuery { sizes }).await.and_then(|reply| {
            let opened = log.open(&reply.checkpoint)?;
            Ok((opened, reply.proofs))
        });
        let (current, proofs) = match reply {
            Ok(reply) => reply,
            Err(error) => {
                missing = Some(describe_log_failure(&error));
                break;
            }
        };

        let mut extended = Vec::new();
        for head in heads {
            match valid_proof(head, &current, &proofs) {
                Some(proof) if proof.root == head.root => extended.push(head),
                // The signed log begins with another root at this size, so the D-TA has signed two histories.
                Some(proof) => {
                    let current = current.clone();
                    let proof = proof.clone();
                    let record = move |log: &CheckpointTracker| {
                        log.record_fork(round, head, &current, &proof)
                    };
                    log.blocking(record).await?;
                }
                None => {
                    missing = Some(format!(
                        "it returned no valid consistency proof from {}",
                        pluralise(head.size, "entry")
                    ))
                }
            }
        }

        carried = (!extended.is_empty()).then(|| current.head()).or(carried);
        log.blocking(move |log| log.replace_pending(round, &extended, &current))
            .await?;
    }

    let is_missing = missing.is_some();
    let since = log.blocking(move |log| log.end_round(is_missing)).await?;
    Ok(since
        .zip(missing)
        .map(|(since, why)| MissingProof { since, why }))
}

/// The proof that `current` begins with some log of the size of `pending`.
pub(crate) fn valid_proof<'a>(
    pending: TreeHead,
    current: &Checkpoint,
    proofs: &'a [LogProof],
) -> Option<&'a LogProof> {
    let proof = proofs.iter().find(|proof| proof.size == pending.size)?;
    let size = proof.size;
    let root = proof.root;
    (current
        .head()
        .extends(TreeHead { size, root }, &proof.hashes))
    .then_some(proof)
}

/// Why a call that reads the log has failed, in words.
pub(crate) fn describe_log_failure(error: &DtaError) -> String {
    match error {
        DtaError::Unverified { status: 404, .. } => {
            "it runs a release that cannot show its log".to_owned()
        }
        other => error_chain(other),
    }
}
