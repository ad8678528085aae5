//! A witness cosigns a log only if it extends the last one.

use audit::{Checkpoint, Timestamp};
use auditor::{
    ConsistencyProof, CosignatureError, WitnessError, WitnessKey, WitnessKeyError, WitnessSecret,
};

use crate::common::*;

/// The private key line for the seed 42 42 ... 42, and its public key. Generated in Python from the specification.
const SECRET: &str =
    "PRIVATE+KEY+witness.example/one+dff8c666+BEJCQkJCQkJCQkJCQkJCQkJCQkJCQkJCQkJCQkJCQkJC";
const PUBLIC: &str = "witness.example/one+dff8c666+BCFS+NGbeR0kRTJC4V8uq2y3z/p7al7TAJeWDgaYgdsS";
/// The cosignature at 1795200480 of the pinned log's checkpoint.
const LINE: &str = "\u{2014} witness.example/one 3/jGZgAAAABrAJXg3T6btVBTkl/gNmWm9Dd1cWrepWypzyH58UCPbkW66SlyCmWO2vcaCiXLZEhLcwHDfElRQRIhV9G1/hivshClCA==\n";

fn witness() -> WitnessSecret {
    WitnessSecret::parse(SECRET).unwrap()
}

fn noon(seconds: u64) -> Timestamp {
    Timestamp::from_unix_millis((1_795_200_480 + seconds) * 1_000)
}

/// A log with checkpoints over 3, 5 and 300 entries.
fn grown() -> (LogFixture, [Checkpoint; 3]) {
    let fixture = LogFixture::new();
    let log = fixture.create();
    let checkpoints = [3, 5, 300].map(|size| {
        append_up_to(&log, size);
        fixture.checkpoint(&log);
        log.last_checkpoint()
    });
    drop(log);
    (fixture, checkpoints)
}

#[test]
fn keys_and_cosignatures_are_those_of_the_specification() {
    let secret = witness();
    assert_eq!(*secret.to_line(), *SECRET);
    assert_eq!(secret.public().to_string(), PUBLIC);
    assert_eq!(PUBLIC.parse::<WitnessKey>().unwrap(), secret.public());
    let vectors = std::path::Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/vectors/log");
    let key = std::fs::read_to_string(vectors.join("authority.vkey")).unwrap();
    let key = audit::VerifierKey::from_file(&key).unwrap();
    let note = std::fs::read_to_string(vectors.join("checkpoint")).unwrap();
    let checkpoint = Checkpoint::open(&note, &key).unwrap();
    let cosigned = secret.cosign(&checkpoint, None, None, noon(0)).unwrap();
    assert_eq!(cosigned.note(), format!("{note}{LINE}"));
    assert_eq!(secret.public().verify_cosignature(&cosigned), Ok(noon(0)));
    // A verifier that knows no witnesses sees the same checkpoint as before.
    assert_eq!(
        Checkpoint::open(cosigned.note(), &key).unwrap().head(),
        checkpoint.head()
    );
}

#[test]
fn a_witness_follows_a_log_that_grows() {
    let (fixture, [first, second, third]) = grown();
    let secret = witness();
    let key = &fixture.node.key;
    let mut last = secret.cosign(&first, None, None, noon(0)).unwrap();
    for (number, new) in [&second, &third].into_iter().enumerate() {
        let proof = ConsistencyProof::make(&fixture.dir(), &last, new).unwrap();
        let now = noon(1 + number as u64);
        last = secret
            .cosign(new, Some(&last), Some((&proof, key)), now)
            .unwrap();
        assert_eq!(secret.public().verify_cosignature(&last), Ok(now));
    }
    // Cosigning the same checkpoint again needs no proof, and records the later time.
    let again = secret.cosign(&third, Some(&last), None, noon(9)).unwrap();
    assert_eq!(secret.public().verify_cosignature(&again), Ok(noon(9)));
}

#[test]
fn a_cut_a_forked_and_an_unproven_log_are_not_cosigned() {
    let (fixture, [first, second, third]) = grown();
    let secret = witness();
    let key = &fixture.node.key;
    let last = secret.cosign(&second, None, None, noon(5)).unwrap();
    let refused = |new: &Checkpoint, proof: Option<&ConsistencyProof>, now| {
        let proof = proof.map(|proof| (proof, key));
        secret.cosign(new, Some(&last), proof, now).unwrap_err()
    };
    let message = refused(&first, None, noon(6));
    assert_eq!(message, WitnessError::Smaller { last: 5, new: 3 });
    assert!(
        message
            .remedy()
            .unwrap()
            .contains("keep both checkpoints as evidence")
    );
    let message = refused(&third, None, noon(6)).to_string();
    assert_eq!(
        message,
        "there is no proof that the log of 300 entries begins with the entries that were already cosigned (5)"
    );
    let from_first = ConsistencyProof::make(&fixture.dir(), &first, &third).unwrap();
    let message = error_chain(&refused(&third, Some(&from_first), noon(6)));
    assert!(
        message.contains("the proof starts from 3 entries, but the earlier checkpoint covers 5"),
        "{message}"
    );
    let good = ConsistencyProof::make(&fixture.dir(), &second, &third).unwrap();
    let message = refused(&third, Some(&good), noon(4));
    assert!(
        matches!(message, WitnessError::ClockBack { .. }),
        "{message}"
    );
    let unsigned = secret.cosign(&third, Some(&second), Some((&good, key)), noon(6));
    assert!(
        matches!(unsigned, Err(WitnessError::Last(_))),
        "{unsigned:?}"
    );

    // The same key signs another log.
    let fork = LogFixture::new();
    let log = fork.create();
    let mut forked = Vec::new();
    for size in [5, 300] {
        while log.statistics().entries < size {
            log.append_blocking(locked()).unwrap();
        }
        fork.checkpoint(&log);
        forked.push(log.last_checkpoint());
    }
    drop(log);
    let message = refused(&forked[0], None, noon(6));
    assert_eq!(message, WitnessError::Fork { size: 5 });
    let own = ConsistencyProof::make(&fork.dir(), &forked[0], &forked[1]).unwrap();
    let message = error_chain(&refused(&forked[1], Some(&own), noon(6)));
    assert!(
        message.contains("the proof does not show that the log of 300 entries begins with the 5"),
        "{message}"
    );
    let message = refused(&forked[1], Some(&good), noon(6));
    assert_eq!(
        message,
        WitnessError::OtherProof {
            shown: 300,
            new: 300
        }
    );
}

#[test]
fn a_cosignature_that_was_changed_or_is_anothers_does_not_count() {
    let (_place, [first, ..]) = grown();
    let secret = witness();
    let cosigned = secret.cosign(&first, None, None, noon(0)).unwrap();
    let stranger = WitnessSecret::random("witness.example/one".parse().unwrap()).unwrap();
    let message = stranger.public().verify_cosignature(&cosigned).unwrap_err();
    assert_eq!(
        message.to_string(),
        "it has no cosignature from the witness witness.example/one"
    );
    assert_eq!(
        secret.public().verify_cosignature(&first),
        Err(CosignatureError::None {
            witness: "witness.example/one".into()
        })
    );
    // Every bit of the cosignature counts: key id, time, signature.
    let key = SoftwareNodeKey::new(7).key;
    let line = cosigned.note().strip_prefix(first.note()).unwrap();
    let mut wrong = 0;
    for at in line.find("one ").unwrap() + 4..line.len() - 1 {
        for other in ['A', 'B'] {
            let mut changed = line.to_owned();
            changed.replace_range(at..=at, &other.to_string());
            if changed == line {
                continue;
            }
            let Ok(note) = Checkpoint::open(&format!("{}{changed}", first.note()), &key) else {
                wrong += 1;
                continue;
            };
            assert!(
                secret.public().verify_cosignature(&note).is_err(),
                "{changed}"
            );
            wrong += 1;
        }
    }
    assert!(wrong > 100, "{wrong}");
}

#[test]
fn a_witness_key_of_another_form_is_refused() {
    let vkey = |text: &str| text.parse::<WitnessKey>().unwrap_err();
    assert_eq!(vkey("nothing"), WitnessKeyError::Form);
    assert_eq!(
        vkey(&PUBLIC.replace("one+", "two+")),
        WitnessKeyError::KeyId
    );
    let log = SoftwareNodeKey::new(7).key.to_string();
    assert_eq!(
        vkey(&log),
        WitnessKeyError::KeyType(1),
        "a log's key is no witness's"
    );
    assert!(
        PUBLIC.parse::<audit::VerifierKey>().is_err(),
        "nor the other way round"
    );
    assert_eq!(vkey(SECRET), WitnessKeyError::Private);
    assert_eq!(
        vkey("dta/07\n-----BEGIN PUBLIC KEY-----\n"),
        WitnessKeyError::Pem
    );
    let secret = |text: &str| WitnessSecret::parse(text).unwrap_err();
    assert_eq!(secret(PUBLIC), WitnessKeyError::Form);
    assert_eq!(
        secret(&SECRET.replace("one+", "two+")),
        WitnessKeyError::KeyId
    );
    assert_eq!(
        secret(&SECRET[..SECRET.len() - 4]),
        WitnessKeyError::KeyBytes
    );
    assert_eq!(
        format!("{:?}", witness()),
        "WitnessSecret(witness.example/one)"
    );
}

#[test]
fn an_answer_counts_only_under_the_witnesss_name_and_for_this_checkpoint() {
    let node = SoftwareNodeKey::new(7);
    let checkpoint = node.fork(3);
    let cosigned = witness().cosign(&checkpoint, None, None, noon(0)).unwrap();
    let line = cosigned.note().strip_prefix(checkpoint.note()).unwrap();
    let renamed = line.replace("example/one", "example/two");
    let public = witness().public();

    let taken = public.attach_cosignature(&checkpoint, &format!("{renamed}{line}"));
    assert_eq!(taken.unwrap(), cosigned, "the other line is dropped");

    assert_eq!(
        public.attach_cosignature(&node.fork(4), line),
        Err(CosignatureError::Wrong)
    );
    assert!(matches!(
        public.verify_cosignature(&checkpoint.with_signature(&renamed)),
        Err(CosignatureError::None { .. })
    ));
}

#[test]
fn a_witness_makes_no_note_that_is_too_long_to_read_back() {
    let checkpoint = SoftwareNodeKey::new(7).fork(3);
    let room = audit::note::MAX_NOTE_BYTES - checkpoint.note().len();
    let padding = format!("\u{2014} other {}\n", "AAAA".repeat(room / 4 - 4));
    let padded = checkpoint.with_signature(&padding);
    audit::note::split_note(padded.note()).unwrap();

    let outcome = witness().cosign(&padded, None, None, noon(0));
    assert_eq!(
        outcome.err(),
        Some(WitnessError::Note(audit::SignedNoteError::Form))
    );
}
