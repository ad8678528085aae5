//! What the client's memory of a D-TA refuses. Two `CheckpointTracker`s in one folder stand for two processes.

use std::fs;
use std::sync::Arc;

use audit::{LogOrigin, TreeHead, VerifierKey};
use base::time::unix_seconds;
use base::{Hash, Hex, sha256};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use tempfile::TempDir;
use wire::api::{AuthorityIdHex, LogProof, LogProofs};
use wire::keys::{SignatureAlgorithm, SigningKey};
use wire::signature::ResponseKeyStatement;

use super::evidence::EvidenceFiles;
use super::*;
use crate::config::{DtaPins, Endpoint};
use crate::tls::TlsRoots;

const AUTHORITY: AuthorityIdHex = AuthorityIdHex::from_bytes([7; 32]);
/// A log of one entry.
const FIRST: TreeHead = TreeHead {
    size: 1,
    root: Hex([1; 32]),
};
/// A log of one other entry.
const REWRITTEN: TreeHead = TreeHead {
    size: 1,
    root: Hex([2; 32]),
};
/// The leaf that `grown` appends.
const LEAF: Hash = Hex([3; 32]);

macro_rules! assert_refused {
    ($result:expr, $kind:ident) => {
        let error = $result.unwrap_err();
        assert!(
            matches!(error, LogConsistencyError::$kind { .. }),
            "{error:?}"
        );
    };
}

fn grown(old: TreeHead) -> TreeHead {
    TreeHead {
        size: 2,
        root: sha256(&[&[1_u8][..], &old.root.0, &LEAF.0].concat()),
    }
}

fn origin() -> LogOrigin {
    LogOrigin::of_authority(AUTHORITY.as_bytes())
}

/// A D-TA's node key, and the folder of a customer who has pinned it.
struct CheckpointFixture {
    node: SigningKey,
    folder: TempDir,
}

impl CheckpointFixture {
    fn new() -> Self {
        Self {
            node: SigningKey::generate(SignatureAlgorithm::Ed25519).unwrap(),
            folder: TempDir::new().unwrap(),
        }
    }

    fn key(&self) -> VerifierKey {
        let bytes: [u8; 32] = self.node.verifying_key().as_bytes().try_into().unwrap();
        VerifierKey::ed25519(origin(), &bytes)
    }

    fn process(&self) -> Arc<CheckpointTracker> {
        CheckpointTracker::from_key(self.folder.path(), self.key())
    }

    fn files(&self) -> EvidenceFiles {
        EvidenceFiles::new(self.folder.path(), &origin())
    }

    fn note(&self, head: TreeHead) -> String {
        let origin = origin();
        let text = format!(
            "{origin}\n{}\n{}\n",
            head.size,
            STANDARD.encode(head.root.0)
        );
        let signature = self.node.sign(text.as_bytes()).unwrap();
        let line = STANDARD.encode([self.key().key_id().as_slice(), &signature].concat());
        format!("{text}\n\u{2014} {origin} {line}\n")
    }

    /// Shows `head` to a new process.
    fn show(&self, head: TreeHead) -> Result<bool, LogConsistencyError> {
        let log = self.process();
        log.compare(log.baseline()?, &self.note(head))
    }

    /// The reply of a D-TA whose log is `grown(old)`.
    fn proofs_from(&self, old: TreeHead) -> LogProofs {
        let proof = |TreeHead { size, root }, hashes| LogProof { size, root, hashes };
        LogProofs {
            checkpoint: self.note(grown(old)),
            proofs: vec![proof(grown(old), Vec::new()), proof(old, vec![LEAF])],
        }
    }

    async fn prove(&self, reply: LogProofs) -> Result<Option<MissingProof>, LogConsistencyError> {
        prove(&self.process(), 1, |_| {
            std::future::ready(Ok(reply.clone()))
        })
        .await
    }
}

#[tokio::test]
async fn a_false_proof_neither_clears_a_checkpoint_nor_shows_a_fork() {
    let fixture = CheckpointFixture::new();
    fixture.show(FIRST).unwrap();
    fixture.show(grown(FIRST)).unwrap();
    let with = |change: fn(&mut Vec<LogProof>)| {
        let mut reply = fixture.proofs_from(FIRST);
        change(&mut reply.proofs);
        reply
    };

    let invalid = "no valid consistency proof from 1 entry";
    for (reply, said) in [
        (with(|proofs| proofs.truncate(1)), invalid),
        (with(|proofs| proofs[1].hashes[0].0[0] ^= 1), invalid),
        (with(|proofs| proofs[1].root = REWRITTEN.root), invalid),
        (
            CheckpointFixture::new().proofs_from(FIRST),
            "failed verification",
        ),
        (
            CheckpointFixture::new().proofs_from(REWRITTEN),
            "failed verification",
        ),
    ] {
        let mut unproved = fixture.prove(reply).await.unwrap().unwrap();
        assert!(unproved.why.contains(said), "{unproved:?}");
        assert!(fixture.files().pending_path(FIRST).exists());

        assert!(!unproved.is_overdue());
        unproved.since = unix_seconds() - MissingProof::PATIENCE - 1;
        assert!(unproved.is_overdue());
    }

    assert!(fixture.prove(with(|_| {})).await.unwrap().is_none());
    assert!(!fixture.files().pending_path(FIRST).exists());
}

#[tokio::test]
async fn a_proven_fork_stops_every_process_until_a_new_log_is_accepted() {
    let fixture = CheckpointFixture::new();
    let forked = grown(REWRITTEN);
    fixture.show(FIRST).unwrap();
    fixture.show(forked).unwrap();
    assert_refused!(fixture.show(FIRST), Shorter);
    assert_refused!(fixture.prove(fixture.proofs_from(REWRITTEN)).await, Forked);

    let log = fixture.process();
    assert_refused!(log.baseline(), Forked);
    assert_refused!(log.begin_round(), Forked);
    assert_refused!(log.adopt(CheckpointFixture::new().folder.path()), Forked);
    let (_, is_refused) = log.review(&log.open(&fixture.note(forked)).unwrap());
    assert!(is_refused);

    // Removing this file accepts a shorter log, but no fork.
    fs::remove_file(fixture.files().newest).unwrap();
    assert_refused!(fixture.show(forked), Forked);

    log.accept_new_log("today", &fixture.note(forked)).unwrap();
    fixture.show(forked).unwrap();
}

#[test]
fn a_rewritten_log_is_noticed_among_concurrent_replies() {
    let fixture = CheckpointFixture::new();
    let [one, other] = [fixture.process(), fixture.process()];
    let rewritten = fixture.note(REWRITTEN);

    // Three requests leave before any reply has come.
    let nothing = one.baseline().unwrap();
    other.baseline().unwrap();
    one.compare(nothing, &fixture.note(FIRST)).unwrap();
    assert_refused!(one.compare(nothing, &rewritten), Differs);
    assert_refused!(other.compare(nothing, &rewritten), Differs);

    // A reply with a longer log overtakes the false one.
    let before = one.baseline().unwrap();
    one.compare(before, &fixture.note(grown(FIRST))).unwrap();
    assert_refused!(one.compare(before, &rewritten), Differs);
}

#[test]
fn neither_a_late_process_nor_a_lost_file_takes_the_checkpoint_back() {
    let fixture = CheckpointFixture::new();
    let late = fixture.process();
    let before = late.baseline().unwrap();
    fixture.show(grown(FIRST)).unwrap();

    late.compare(before, &fixture.note(FIRST)).unwrap();
    fs::remove_file(fixture.files().newest).unwrap();

    assert_refused!(fixture.show(FIRST), Shorter);
}

#[test]
fn an_unknown_signers_checkpoint_is_believed_from_no_source() {
    let [fixture, stranger] = [CheckpointFixture::new(), CheckpointFixture::new()];
    let foreign = stranger.note(grown(FIRST));
    stranger.show(grown(FIRST)).unwrap();
    let log = fixture.process();

    assert_refused!(
        log.probe().compare(LogBaseline::default(), &foreign),
        Checkpoint
    );
    assert_refused!(log.accept_new_log("today", &foreign), Checkpoint);
    log.adopt(stranger.folder.path()).unwrap();
    assert!(fixture.files().pending_heads().unwrap().is_empty());
    fixture.show(FIRST).unwrap();

    fs::write(fixture.files().newest, foreign).unwrap();
    assert_refused!(fixture.show(FIRST), Damaged);
}

#[test]
fn another_folders_checkpoints_are_compared_unless_they_are_of_an_earlier_log() {
    let [fixture, other] = [CheckpointFixture::new(), CheckpointFixture::new()];
    fs::write(other.files().newest, fixture.note(REWRITTEN)).unwrap();
    fixture.show(FIRST).unwrap();
    let log = fixture.process();

    assert_refused!(log.adopt(other.folder.path()), Differs);
    log.accept_new_log("today", &fixture.note(FIRST)).unwrap();
    assert!(!log.adopt(other.folder.path()).unwrap());
}

#[test]
fn an_acceptance_of_a_new_log_counts_once() {
    let fixture = CheckpointFixture::new();
    let log = fixture.process();
    let first = log.open(&fixture.note(FIRST)).unwrap();
    log.accept_new_log("today", first.note()).unwrap();
    assert_eq!(log.review(&first), (Some(1), false));
    fixture.show(grown(FIRST)).unwrap();

    log.accept_new_log("today", first.note()).unwrap();
    // A process that has waited for the lock meanwhile looks again.
    old_logs::OldLogArchive(&fixture.files())
        .accept_new_log("today", &first)
        .unwrap();

    assert_eq!(log.review(&first), (Some(2), true));
    assert_refused!(fixture.show(FIRST), Shorter);
}

#[test]
fn a_round_of_proofs_for_an_earlier_log_changes_nothing_in_the_new_one() {
    let fixture = CheckpointFixture::new();
    let log = fixture.process();
    let (round, _) = log.begin_round().unwrap();
    log.accept_new_log("today", &fixture.note(FIRST)).unwrap();
    fixture.show(grown(FIRST)).unwrap();

    let reply = fixture.proofs_from(REWRITTEN);
    let shown = log.open(&reply.checkpoint).unwrap();
    log.record_fork(round, FIRST, &shown, &reply.proofs[1])
        .unwrap();
    log.replace_pending(round, &[FIRST], &shown).unwrap();

    assert!(fixture.files().pending_path(FIRST).exists());
}

#[test]
fn only_pinned_node_keys_certify_and_a_late_reply_brings_no_older_response_key_back() {
    let [fixture, second, stranger] = [(); 3].map(|()| CheckpointFixture::new());
    let pins = DtaPins {
        name: "alpha".to_owned(),
        endpoint: Endpoint::parse("https://dta.example").unwrap(),
        roots: TlsRoots::web(),
        authority: AUTHORITY,
        customer: None,
        node_key: fixture.node.verifying_key().clone(),
        more_node_keys: vec![second.node.verifying_key().clone()],
        keys: Default::default(),
    };
    let seen = ResponseKeyTracker::new(fixture.folder.path(), &pins);
    let certificate = |signer: &CheckpointFixture, created| {
        let statement = ResponseKeyStatement::new(AUTHORITY, "node", &pins.node_key, created);
        let signature = signer.node.sign(&statement.message()).unwrap();
        statement.certify(&signature)
    };

    seen.verify_certificate(&certificate(&second, 1)).unwrap();
    assert_eq!(
        seen.verify_certificate(&certificate(&stranger, 1)),
        Err(wire::signature::CertificateError::Signature)
    );

    let nothing = seen.newest().unwrap();
    seen.compare(nothing, &certificate(&fixture, 2)).unwrap();
    seen.compare(nothing, &certificate(&fixture, 1)).unwrap();
    let again = seen.compare(seen.newest().unwrap(), &certificate(&fixture, 1));
    assert!(matches!(
        again,
        Err(ResponseKeyError::Stale { seen: 2, .. })
    ));
}
