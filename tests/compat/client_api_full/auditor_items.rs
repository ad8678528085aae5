//! The names in `auditor` that a customer reaches through `client`.

use auditor::{ConsistencyProof, ProofError, ProveError, VerifyError};

use super::any;

fn consistency_proof() {
    let _ = ConsistencyProof::make;
    let _ = ConsistencyProof::of;
    let _ = ConsistencyProof::old_size;
    let _ = ConsistencyProof::check;
    let _ = ConsistencyProof::parse;
}

fn proof_error() {
    let _ = ProofError::Form;
    let _ = ProofError::OfGrowth;
    let _ = ProofError::OfEntry;
    let _ = ProofError::Checkpoint;
    let _ = ProofError::NotIncluded {
        index: any(),
        size: any(),
    };
    let _ = ProofError::Entry;
    let _ = ProofError::Index {
        said: any(),
        index: any(),
    };
    let _ = ProofError::OtherOld {
        found: any(),
        expected: any(),
    };
    let _ = ProofError::Inconsistent {
        old: any(),
        new: any(),
    };
    let _ = ProofError::remedy;
}

fn prove_error() {
    let _ = ProveError::NotCovered {
        index: any(),
        size: any(),
    };
    let _ = ProveError::Backwards {
        old: any(),
        new: any(),
    };
    let _ = ProveError::Tile;
    let _ = ProveError::Shard;
    let _ = ProveError::OtherShard {
        index: any(),
        path: any(),
    };
    let _ = ProveError::OtherEntry { index: any() };
    let _ = ProveError::Unsigned { size: any() };
    let _ = ProveError::Fork {
        old: any(),
        new: any(),
    };
    let _ = ProveError::remedy;
    let _ = ProveError::is_verdict;
}

fn verify_error() {
    let _ = VerifyError::Missing { path: any() };
    let _ = VerifyError::Io {
        path: any(),
        source: any(),
    };
    let _ = VerifyError::Header {
        path: any(),
        source: any(),
    };
    let _ = VerifyError::OtherOrigin {
        found: any(),
        expected: any(),
    };
    let _ = VerifyError::Checkpoint {
        path: any(),
        source: any(),
    };
    let _ = VerifyError::OtherShard {
        path: any(),
        than: any(),
    };
    let _ = VerifyError::Misnamed {
        path: any(),
        first: any(),
    };
    let _ = VerifyError::Gap {
        path: any(),
        source: any(),
    };
    let _ = VerifyError::CutShard {
        path: any(),
        found: any(),
        checkpoint: any(),
        signed: any(),
    };
    let _ = VerifyError::BadEntry;
    let _ = VerifyError::Shorter {
        path: any(),
        found: any(),
        signed: any(),
    };
    let _ = VerifyError::Tile;
    let _ = VerifyError::ArchivedTile;
    let _ = VerifyError::NotContinued { path: any() };
    let _ = VerifyError::Closing { path: any() };
    let _ = VerifyError::Unreachable {
        path: any(),
        size: any(),
        begin: any(),
    };
    let _ = VerifyError::Rewritten {
        index: any(),
        offset: any(),
        path: any(),
        checkpoint: any(),
        tile: any(),
    };
    let _ = VerifyError::Disputed {
        entries: any(),
        offset: any(),
        path: any(),
        tile: any(),
        covered: any(),
    };
    let _ = VerifyError::Differs {
        path: any(),
        size: any(),
        found: any(),
        signed: any(),
    };
    let _ = VerifyError::remedy;
    let _ = VerifyError::is_verdict;
}
