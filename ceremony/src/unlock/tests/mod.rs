//! Sessions end to end without I/O, and everything that people could try with them.
mod answer;
mod model;
mod verdicts;

use std::convert::Infallible;
use std::time::Duration;

use operator_protocol::session::*;
use proptest::prelude::*;
use quorum::{Name, ShareIndex, ShareVerdict};

use super::testing::{SessionFixture, wall_time};
use crate::testing::node_sign;

#[test]
fn three_of_five_holders_open_in_any_order_and_the_fourth_changes_nothing() {
    let fixture = SessionFixture::new(3, 5);
    let mut session = fixture.open();
    for (have, number) in [(1, 5), (2, 1), (3, 3)] {
        let verdict = session
            .accept(&fixture.answer(number, &session), fixture.later(1))
            .unwrap();
        assert_eq!(
            verdict.to_string(),
            format!("share {number} of holder-{number} is accepted")
        );
        assert_eq!(session.accepted().count(), have);
        assert_eq!(session.is_complete(), have == 3);
    }
    assert_eq!(
        session
            .missing()
            .map(|h| h.name.as_str())
            .collect::<Vec<_>>(),
        ["holder-2", "holder-4"]
    );
    assert!(session.combine().is_ok());
    assert!(
        session
            .accept(&fixture.answer(2, &session), fixture.later(2))
            .unwrap()
            .is_accepted()
    );
    assert_eq!(
        format!("{session:?}"),
        format!(
            "QuorumSession({}, 4 of 3, ..)",
            session.document().session.session
        )
    );
}

#[test]
fn fewer_than_m_shares_give_nothing() {
    let fixture = SessionFixture::new(3, 5);
    let mut session = fixture.open();
    session
        .accept(&fixture.answer(1, &session), fixture.later(1))
        .unwrap();
    session
        .accept(&fixture.answer(2, &session), fixture.later(1))
        .unwrap();
    assert_eq!(
        session.combine().unwrap_err().to_string(),
        "2 of the 3 shares needed have been entered"
    );
}

#[test]
fn a_duplicate_is_named_and_counts_once() {
    let fixture = SessionFixture::new(2, 3);
    let mut session = fixture.open();
    session
        .accept(&fixture.answer(1, &session), fixture.later(1))
        .unwrap();
    let verdict = session
        .accept(&fixture.answer(1, &session), fixture.later(1))
        .unwrap();
    assert_eq!(
        verdict.to_string(),
        "share 1 of holder-1 was already entered and counts only once"
    );
    assert_eq!(session.accepted().count(), 1);
}

#[test]
fn an_unknown_signer_is_refused_before_anything_is_decrypted() {
    let fixture = SessionFixture::new(2, 3);
    let other = SessionFixture::new(2, 3);
    let mut session = fixture.open();
    session
        .accept(&fixture.answer(1, &session), fixture.later(1))
        .unwrap();
    let good = fixture.answer(2, &session);

    let message =
        ShareEnvelope::signed_message(&session.hash(), good.index, &good.enc, &good.ciphertext);
    let by_stranger = ShareEnvelope {
        signature: other
            .holder(2)
            .signing_key()
            .sign(ENVELOPE_PURPOSE, &message),
        ..good.clone()
    };
    let by_colleague = ShareEnvelope {
        signature: fixture
            .holder(3)
            .signing_key()
            .sign(ENVELOPE_PURPOSE, &message),
        ..good.clone()
    };
    let other_name = ShareEnvelope {
        holder: "mallory".parse().unwrap(),
        ..good.clone()
    };
    let other_slot = ShareEnvelope {
        index: ShareIndex::new(3).unwrap(),
        ..good.clone()
    };
    let no_slot = ShareEnvelope {
        index: ShareIndex::new(16).unwrap(),
        ..good.clone()
    };
    let mut flipped = good.clone();
    flipped.ciphertext[0] ^= 1;
    for envelope in [
        by_stranger,
        by_colleague,
        other_name,
        other_slot,
        no_slot,
        flipped,
    ] {
        let refused = session.accept(&envelope, fixture.later(1)).unwrap_err();
        assert_eq!(refused.to_string(), "not signed by a holder of this set");
        assert_eq!(session.accepted().count(), 1, "what was accepted stays");
    }
    assert!(
        session
            .accept(&good, fixture.later(1))
            .unwrap()
            .is_accepted()
    );
}

#[test]
fn an_envelope_replayed_to_another_session_is_refused() {
    let fixture = SessionFixture::new(2, 3);
    let first = fixture.open();
    let mut second = fixture.open();
    let envelope = fixture.answer(1, &first);
    assert_eq!(
        second.accept(&envelope, fixture.later(1)),
        Err(EnvelopeRefusal::OtherSession)
    );
    // Renaming the session does not help: the signature covers the session hash.
    let renamed = ShareEnvelope {
        session: second.document().session.session,
        ..envelope
    };
    assert_eq!(
        second.accept(&renamed, fixture.later(1)),
        Err(EnvelopeRefusal::UnknownSigner)
    );
}

#[test]
fn a_roster_holders_undecryptable_answer_is_named() {
    let fixture = SessionFixture::new(2, 3);
    let mut session = fixture.open();
    let mut envelope = fixture.answer(1, &session);
    envelope.ciphertext[3] ^= 1;
    let message = ShareEnvelope::signed_message(
        &session.hash(),
        envelope.index,
        &envelope.enc,
        &envelope.ciphertext,
    );
    envelope.signature = fixture
        .holder(1)
        .signing_key()
        .sign(ENVELOPE_PURPOSE, &message);
    let refused = session.accept(&envelope, fixture.later(1)).unwrap_err();
    assert_eq!(
        refused.to_string(),
        "cannot decrypt the answer of holder-1 with this session's key"
    );
}

#[test]
fn wrong_holder_damaged_and_foreign_shares_get_their_verdicts_and_others_are_kept() {
    let fixture = SessionFixture::new(2, 3);
    let other = SessionFixture::new(2, 3);
    let mut session = fixture.open();
    session
        .accept(&fixture.answer(3, &session), fixture.later(1))
        .unwrap();

    let colleagues = fixture.forge(1, &session, fixture.share(2).encoded());
    let verdict = session.accept(&colleagues, fixture.later(1)).unwrap();
    assert_eq!(
        verdict.to_string(),
        "share 2 belongs to holder-2, not to the holder who entered it"
    );

    let mut bytes = fixture.share(1).encoded().to_vec();
    bytes[80] ^= 1;
    let verdict = session
        .accept(&fixture.forge(1, &session, &bytes), fixture.later(1))
        .unwrap();
    assert_eq!(verdict.as_str(), "damaged");

    let foreign = fixture.forge(1, &session, other.share(1).encoded());
    assert_eq!(
        session.accept(&foreign, fixture.later(1)).unwrap().as_str(),
        "other-set"
    );
    assert_eq!(session.accepted().count(), 1);
    assert!(matches!(
        session.accept(&fixture.answer(1, &session), fixture.later(1)),
        Ok(ShareVerdict::Accepted { .. })
    ));
    assert!(session.is_complete());
}

#[test]
fn an_expired_session_wipes_what_it_held() {
    let fixture = SessionFixture::new(2, 3);
    let mut session = fixture.open();
    session
        .accept(&fixture.answer(1, &session), fixture.later(1))
        .unwrap();
    let second = fixture.answer(2, &session);
    assert!(!session.expire(fixture.later(599)));
    assert_eq!(
        session.accept(&second, fixture.later(600)),
        Err(EnvelopeRefusal::Expired)
    );
    assert_eq!(session.accepted().count(), 0);
    // Setting the clock back does not revive the session.
    assert_eq!(
        session.accept(&second, fixture.later(1)),
        Err(EnvelopeRefusal::Expired)
    );
    assert_eq!(
        session.combine().unwrap_err().to_string(),
        "0 of the 2 shares needed have been entered"
    );
}

#[test]
fn a_node_that_is_not_in_the_manifest_cannot_open_a_session() {
    let fixture = SessionFixture::new(1, 1);
    let node: Name = "node-1".parse().unwrap();
    let opening = SessionParams {
        chain: &fixture.dealt.chain,
        node: &node,
        purpose: SessionPurpose::Unlock,
        checkpoint: None,
        note: None,
        restored_from: None,
        binary: [1; 32],
        config: [2; 32],
        created: wall_time(0),
        now: fixture.start,
        lifetime: DEFAULT_LIFETIME,
    };
    let stranger = fixture.holder(1).signing_key();
    let error = QuorumSession::open(opening.clone(), |b| {
        Ok::<_, Infallible>(node_sign(stranger, b))
    })
    .unwrap_err();
    assert_eq!(
        error.to_string(),
        "the signature of node node-1 does not verify against the current manifest"
    );
    let opening = SessionParams {
        lifetime: Duration::ZERO,
        ..opening
    };
    let error = QuorumSession::open(opening.clone(), |b| {
        Ok::<_, Infallible>(node_sign(stranger, b))
    })
    .unwrap_err();
    assert!(
        error
            .to_string()
            .starts_with("a session must last between 1 second and 24 hours")
    );
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    #[test]
    fn no_bytes_make_the_parsers_panic(bytes in proptest::collection::vec(any::<u8>(), 0..512)) {
        let _ = SignedSession::parse(&bytes);
        let _ = ShareEnvelope::parse(&bytes);
        let _ = operator_protocol::holder::HolderPublicKeys::parse(&bytes);
        let _ = operator_protocol::plan::parse_plan(&String::from_utf8_lossy(&bytes));
    }

    #[test]
    fn m_holders_open_and_fewer_do_not(n in 1u8..=5, seed in any::<u64>()) {
        let m = 1 + u8::try_from(seed % u64::from(n)).unwrap();
        let room = SessionFixture::new(m, n);
        let mut session = room.open();
        let start = usize::try_from(seed / 16 % u64::from(n)).unwrap();
        for step in 0..usize::from(n) {
            prop_assert_eq!(session.is_complete(), step >= usize::from(m));
            prop_assert_eq!(session.combine().is_ok(), step >= usize::from(m));
            let number = (start + step) % usize::from(n) + 1;
            prop_assert!(session.accept(&room.answer(number, &session), room.later(1)).unwrap().is_accepted());
        }
    }
}
