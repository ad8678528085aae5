//! Follows a D-TA's log from outside, by its address and its verifier key alone.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use audit::{Checkpoint, TreeHead, VerifierKey};
use auditor::ConsistencyProof;
use base::time::unix_seconds;
use wire::api::{LogProofs, ProofQuery};

use crate::config::Endpoint;
use crate::connection::DtaConnection;
use crate::dta::fetch_proofs;
use crate::error::DtaError;
use crate::log_acceptance::dated_name;
use crate::rollback_detection::{self, CheckpointTracker, MissingProof};
use crate::tls::TlsRoots;

const TIMEOUT: Duration = Duration::from_secs(15);

/// Follows one D-TA's log, and stores its evidence in the same files as a customer's `seen_dir`.
pub struct LogFollower {
    connection: DtaConnection,
    log: Arc<CheckpointTracker>,
}

impl LogFollower {
    /// Creates a follower. `ca` is PEM. Without it, the public web roots are trusted.
    ///
    /// # Errors
    /// What is wrong with the address or with `ca`.
    pub fn new(
        url: &str,
        ca: Option<&str>,
        key: VerifierKey,
        directory: &Path,
    ) -> Result<Self, String> {
        let roots = ca.map_or_else(|| Ok(TlsRoots::system()), TlsRoots::from_pem)?;
        let tls = roots.client_config().map_err(|error| error.to_string())?;
        let endpoint = Endpoint::parse(url).map_err(|error| error.to_string())?;

        Ok(Self {
            connection: DtaConnection::new(endpoint, tls),
            log: CheckpointTracker::from_key(directory, key),
        })
    }

    /// Fetches the latest checkpoint, and the proofs that it extends all earlier ones.
    ///
    /// # Errors
    /// [`DtaError::Log`] for a log that is shorter or forked.
    pub async fn follow(&self) -> Result<(Checkpoint, Option<MissingProof>), DtaError> {
        let latest = self.fetch_latest(Vec::new()).await?.0;
        let unproved =
            rollback_detection::prove(&self.log, usize::MAX, |query| self.fetch(query)).await?;
        Ok((latest, unproved))
    }

    /// The latest checkpoint, with the proof from an earlier size that a witness wants. The proof is `None` if the D-TA
    /// gives no valid one.
    ///
    /// # Errors
    /// As [`Self::follow`].
    pub async fn proof_from(
        &self,
        size: u64,
    ) -> Result<(Checkpoint, Option<ConsistencyProof>), DtaError> {
        let (latest, reply) = self.fetch_latest(vec![size]).await?;
        let any = TreeHead {
            size,
            ..latest.head()
        };
        let proof = rollback_detection::valid_proof(any, &latest, &reply.proofs);
        let proof = proof.map(|proof| ConsistencyProof::of(size, proof.hashes.clone(), &latest));
        Ok((latest, proof))
    }

    /// Keeps all evidence under a dated name, and begins again with the log as it is now. Returns where the evidence is.
    ///
    /// # Errors
    /// If the D-TA gives no checkpoint, or the directory cannot be written.
    pub async fn begin_anew(&self) -> Result<PathBuf, DtaError> {
        let reply = self.fetch(ProofQuery::default()).await?;
        Ok(self
            .log
            .accept_new_log(&dated_name(unix_seconds()), &reply.checkpoint)?)
    }

    /// The directory of this log's evidence. A checkpoint in it counts as evidence if its file's name ends in
    /// `.cosigned`.
    pub fn evidence(&self) -> &Path {
        self.log.evidence_directory()
    }

    async fn fetch_latest(&self, sizes: Vec<u64>) -> Result<(Checkpoint, LogProofs), DtaError> {
        let before = self.log.baseline()?;
        let reply = self.fetch(ProofQuery { sizes }).await?;
        self.log.mark_newest_pending(false);
        self.log.compare(before, &reply.checkpoint)?;
        Ok((self.log.open(&reply.checkpoint)?, reply))
    }

    async fn fetch(&self, query: ProofQuery) -> Result<LogProofs, DtaError> {
        fetch_proofs(&self.connection, &query, Vec::new(), TIMEOUT).await
    }
}
