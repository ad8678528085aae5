//! The holder's side: every session that must not be answered.
#![allow(clippy::unwrap_used)]

use holder::Line;
use operator_protocol::session::*;
use quorum::{Epoch, ManifestChain, ManifestHash, Timestamp};

use crate::testing::{Dealt, committed_by, node_key};
use crate::unlock::testpage::examine;
use crate::unlock::testroom::{Room, reshared, wall};
use crate::unlock::*;

#[test]
fn a_session_with_a_changed_purpose_is_not_answered() {
    let room = Room::new(2, 3);
    // Signed by the right node, but not for the purpose that the holder expects.
    let error = room
        .ask(
            1,
            room.open_for(SessionPurpose::Reshare).document(),
            wall(1),
        )
        .unwrap_err();
    assert_eq!(
        error.to_string(),
        "the session asks for `reshare`, not for `unlock`"
    );
    // Changed in transit.
    let mut document = room.open_for(SessionPurpose::Reshare).document().clone();
    document.session.purpose = SessionPurpose::Unlock;
    let error = room.ask(1, &document, wall(1)).unwrap_err();
    assert_eq!(
        error.to_string(),
        "the session is not signed by a node of this authority"
    );
}

#[test]
fn any_changed_field_of_a_session_is_noticed() {
    let room = Room::new(2, 3);
    let session = room.open();
    let good = session.document();
    let change = |edit: fn(&mut SessionDocument)| {
        let mut document = good.clone();
        edit(&mut document.session);
        room.ask(1, &document, wall(1)).unwrap_err().to_string()
    };
    assert_eq!(
        change(|d| d.manifest_hash = ManifestHash::from_bytes([0; 32])),
        "the session's manifest does not match the manifest that came with it"
    );
    assert_eq!(
        change(|d| d.epoch = Epoch::new(2)),
        "the session's set does not match the manifest that came with it"
    );
    let unsigned = "the session is not signed by a node of this authority";
    assert_eq!(change(|d| d.hpke_key = base::Hex([9; 32])), unsigned);
    assert_eq!(change(|d| d.node = "node-2".parse().unwrap()), unsigned);
    assert_eq!(change(|d| d.checkpoint = None), unsigned);
    assert_eq!(change(|d| d.expires = wall(10_000)), unsigned);
}

#[test]
fn a_made_up_authority_with_the_real_roster_is_refused() {
    let room = Room::new(2, 3);
    // Same people, same names, own token and node key: another genesis.
    let mut manifest = room.dealt.chain.current().clone();
    manifest.check_value = quorum::CheckValue::from_bytes([8; 32]);
    let signatures = room
        .dealt
        .holders
        .iter()
        .map(|h| manifest.sign(&manifest.unlock, h.signing_key()).unwrap());
    let signatures = signatures.collect();
    let signed = quorum::SignedManifest {
        manifest,
        signatures,
        node_signature: None,
    };
    let made_up = ManifestChain::verify(vec![signed]).unwrap();

    let session = room.open();
    let share = room.share(1);
    let seen = Seen::default();
    let question = Question {
        session: session.document(),
        chain: &made_up,
        purpose: SessionPurpose::Unlock,
        now: wall(1),
        seen: &seen,
        holder: room.holder(1),
        share: &share,
    };
    let error = examine(question).unwrap_err();
    assert!(
        error
            .to_string()
            .starts_with("this share is for authority "),
        "{error}"
    );
    assert_eq!(error.verdict(), Some("other-set"));
    assert!(error.remedy().unwrap().contains("do not answer"));
}

#[test]
fn an_epoch_or_manifest_that_contradicts_what_the_holder_saw_is_refused() {
    let room = Room::new(2, 3);
    let session = room.open();
    let share = room.share(1);
    let authority = room.dealt.chain.authority_id();
    let attempt = |seen: &Seen| {
        let question = Question {
            session: session.document(),
            chain: &room.dealt.chain,
            purpose: SessionPurpose::Unlock,
            now: wall(1),
            seen,
            holder: room.holder(1),
            share: &share,
        };
        examine(question).map(|answerable| {
            (
                answerable.recognised().notes().into_iter().next(),
                answerable.recognised().remember(None),
            )
        })
    };
    let mut newer = Seen::default();
    newer.remember(authority, Epoch::new(2), ManifestHash::from_bytes([1; 32]));
    assert_eq!(
        attempt(&newer).unwrap_err().to_string(),
        "the authority shows epoch 1, but this holder has seen epoch 2: its state was rolled back"
    );
    let mut fork = Seen::default();
    fork.remember(authority, Epoch::new(1), ManifestHash::from_bytes([1; 32]));
    assert_eq!(
        attempt(&fork).unwrap_err().to_string(),
        "the authority's manifest for epoch 1 differs from the one this holder has seen"
    );
    let (notice, seen) = attempt(&Seen::default()).unwrap();
    assert!(
        notice
            .unwrap()
            .starts_with("There is no record that this key has answered this authority before.")
    );
    assert_eq!(attempt(&seen).unwrap().0, None);
}

#[test]
fn a_change_that_the_holders_signed_counts_only_if_an_earlier_node_has_committed_it() {
    let newcomer = quorum::HolderSigningKey::from_seed([201; 32].into());
    let public = newcomer.public().as_bytes().to_vec();
    let node = quorum::NodeKey::new(
        "new".parse().unwrap(),
        quorum::NodeAlgorithm::Ed25519,
        public,
    )
    .unwrap();
    let earlier = node_key();

    // Each entry is one manifest's committer. A committed manifest does not make good an aborted one before it.
    for (committers, is_answered) in [
        (&[Some(&earlier)][..], true),
        (&[None], false),
        (&[Some(&newcomer)], false),
        (&[None, Some(&newcomer)], false),
    ] {
        let mut dealt = Dealt::new(1, 2);
        let mut manifest = dealt.chain.current().clone();
        manifest.node_keys.push(node.clone());
        for committer in committers {
            manifest.predecessor = Some(dealt.chain.current().hash());
            let signed = quorum::SignedManifest {
                signatures: vec![
                    manifest
                        .sign(&manifest.unlock, dealt.holders[0].signing_key())
                        .unwrap(),
                ],
                node_signature: committer.map(|key| committed_by(key, &manifest).unwrap()),
                manifest: manifest.clone(),
            };
            dealt.chain.append(signed).unwrap();
        }

        let room = Room::of(dealt);
        match room.ask(1, room.open().document(), wall(1)) {
            Ok(_) => assert!(is_answered),
            Err(error) => assert!(
                !is_answered && error.to_string().contains("has never committed"),
                "{error}"
            ),
        }
    }
}

#[test]
fn a_manifest_that_follows_within_its_epoch_is_newer_and_the_one_before_it_is_then_refused() {
    let mut dealt = Dealt::new(1, 2);
    let before = dealt.chain.clone();
    let mut manifest = before.current().clone();
    manifest.predecessor = Some(before.current().hash());
    let mut second = manifest.hsm_keys[0].clone();
    second.hsm = "8a4b".parse().unwrap();
    manifest.hsm_keys.push(second);
    let key = dealt.holders[0].signing_key();
    let signature = manifest.sign(&before.current().unlock, key).unwrap();
    let signed = quorum::SignedManifest {
        node_signature: committed_by(&node_key(), &manifest),
        manifest,
        signatures: vec![signature],
    };
    dealt.chain.append(signed).unwrap();
    let authority = before.authority_id();
    let epoch = Epoch::new(1);
    let first = before.current().hash();
    let second = dealt.chain.current().hash();
    let mut room = Room::of(dealt);
    let attempt = |room: &Room, manifest: ManifestHash| {
        let session = room.open();
        let share = room.share(1);
        let mut seen = Seen::default();
        seen.remember(authority, epoch, manifest);
        let question = Question {
            session: session.document(),
            chain: &room.dealt.chain,
            purpose: SessionPurpose::Unlock,
            now: wall(1),
            seen: &seen,
            holder: room.holder(1),
            share: &share,
        };
        examine(question)
            .map(|answerable| answerable.recognised().notes().into_iter().next())
            .map_err(|error| error.to_string())
    };
    let notice = attempt(&room, first).unwrap().unwrap();
    assert!(notice.contains("The manifest has changed"), "{notice}");
    assert_eq!(attempt(&room, second), Ok(None));
    room.dealt.chain = before;
    assert_eq!(
        attempt(&room, second).unwrap_err(),
        "the authority's manifest for epoch 1 differs from the one this holder has seen"
    );
}

#[test]
fn who_came_and_who_went_since_the_holder_answered_last_is_said_by_name() {
    let dealt = Dealt::new(2, 3);
    let genesis = dealt.chain.clone();
    let (dealt, _) = reshared(dealt);
    let room = Room::of(Dealt::new(2, 3));
    let names = |names: &[quorum::Name]| names.iter().map(ToString::to_string).collect::<Vec<_>>();
    // Compare the current roster with one in which the third holder had a different key.
    let mut before = genesis.current().unlock.roster().to_vec();
    before[2] = room.dealt.chain.current().unlock.roster()[2].clone();
    before.push(quorum::Holder {
        name: "dora".parse().unwrap(),
        ..before[0].clone()
    });
    let now = dealt.chain.current().unlock.roster();
    let change = RosterChange::between(&before, now);
    assert_eq!(names(&change.new), ["holder-3"]);
    assert_eq!(names(&change.gone), ["holder-3", "dora"]);

    // The manifest last answered is in the chain, so the earlier roster is known.
    let mut seen = Seen::default();
    let authority = genesis.authority_id();
    seen.remember(authority, Epoch::new(1), genesis.current().hash());
    let room = Room::of(dealt);
    let session = room.open();
    let share = room.share(1);
    let question = |seen| Question {
        session: session.document(),
        chain: &room.dealt.chain,
        purpose: SessionPurpose::Unlock,
        now: wall(1),
        seen,
        holder: room.holder(1),
        share: &share,
    };
    let answerable = examine(question(&seen)).unwrap();
    let answerable = answerable.recognised();
    assert!(answerable.notes()[0].contains("now epoch 2"));
    assert_eq!(answerable.roster_change(), Some(RosterChange::default()));
    let first = Seen::default();
    assert_eq!(
        examine(question(&first))
            .unwrap()
            .recognised()
            .roster_change(),
        None
    );
    // Another history that led to a later epoch.
    let mut strayed = Seen::default();
    strayed.remember(authority, Epoch::new(1), ManifestHash::from_bytes([9; 32]));
    let error = examine(question(&strayed)).unwrap_err();
    assert!(
        error
            .to_string()
            .starts_with("the authority's manifest chain does not include 0909"),
        "{error}"
    );
    assert!(error.remedy().unwrap().contains("do not answer"));
}

#[test]
fn a_new_share_goes_to_no_other_successor_that_the_old_holders_sign() {
    let dealt = Dealt::new(2, 3);
    let genesis = dealt.chain.clone();
    let mut room = Room::of(reshared(dealt).0);
    let authority = genesis.authority_id();
    let true_chain = room.dealt.chain.clone();
    // What a holder's tool has stored when the holder has taken the new share.
    let mut seen = Seen::default();
    seen.remember(authority, Epoch::new(1), genesis.current().hash());
    seen.remember_dealt(authority, true_chain.current());
    let attempt = |room: &Room, seen: &Seen| {
        let session = room.open();
        let share = room.share(1);
        let question = Question {
            session: session.document(),
            chain: &room.dealt.chain,
            purpose: SessionPurpose::Unlock,
            now: wall(1),
            seen,
            holder: room.holder(1),
            share: &share,
        };
        examine(question).map(|answerable| answerable.recognised().remember(None))
    };
    let after = attempt(&room, &seen).unwrap();
    let opened = room.open();
    let without_file = recognise(Asked {
        session: opened.document(),
        chain: &true_chain,
        purpose: SessionPurpose::Unlock,
        now: wall(1),
        seen: &Seen::default(),
    })
    .map(|recognised| recognised.changes());
    let words = Line::hash("manifest ", true_chain.current().hash().as_bytes());
    assert!(without_file.unwrap().contains(&words));
    let set = true_chain.current().unlock.set_id();
    assert_eq!(after.dealt_under(set).count(), 0);

    let mut manifest = true_chain.current().clone();
    manifest.hsm_keys[0].hsm = "8a4b".parse().unwrap();
    let old = &genesis.current().unlock;
    let holders = room.dealt.holders.iter();
    let signatures = holders.map(|holder| manifest.sign(old, holder.signing_key()).unwrap());
    let signed = quorum::SignedManifest {
        signatures: signatures.collect(),
        node_signature: committed_by(&node_key(), &manifest),
        manifest,
    };
    room.dealt.chain = genesis;
    room.dealt.chain.append(signed).unwrap();
    let error = attempt(&room, &seen).unwrap_err();
    let hash = true_chain.current().hash();
    assert!(matches!(error, AnswerError::DealtElsewhere(dealt) if dealt == hash));
    assert!(error.remedy().unwrap().contains("do not answer"));
    assert!(matches!(
        attempt(&room, &after),
        Err(AnswerError::Forked(_))
    ));
    // A second proposal of the same set does not displace the first.
    seen.remember_dealt(authority, room.dealt.chain.current());
    assert!(attempt(&room, &seen).is_err());
}

#[test]
fn a_clock_that_is_a_little_wrong_is_said_and_answered() {
    let room = Room::new(1, 1);
    let session = room.open();
    let share = room.share(1);
    let seen = Seen::default();
    let skew = |now| {
        let question = Question {
            session: session.document(),
            chain: &room.dealt.chain,
            purpose: SessionPurpose::Unlock,
            now,
            seen: &seen,
            holder: room.holder(1),
            share: &share,
        };
        examine(question).unwrap().recognised().clock_skew()
    };
    let early = Timestamp::from_unix_seconds(wall(0).unix_seconds() - 90).unwrap();
    assert_eq!(skew(early), Some(-90));
    assert_eq!(skew(wall(0)), None);
    assert_eq!(skew(wall(599)), None);
    assert_eq!(skew(wall(600 + 119)), Some(119));
}

#[test]
fn clocks_that_disagree_are_said() {
    let room = Room::new(1, 1);
    let session = room.open();
    let error = room.ask(1, session.document(), wall(720)).unwrap_err();
    assert!(
        error.to_string().starts_with("the session ended at "),
        "{error}"
    );
    assert!(room.ask(1, session.document(), wall(719)).is_ok());
    let early = Timestamp::from_unix_seconds(wall(0).unix_seconds() - 121).unwrap();
    let error = room.ask(1, session.document(), early).unwrap_err();
    assert!(
        error
            .to_string()
            .ends_with("this machine's clock shows 2026-11-20T18:45:59Z, 121 s earlier"),
        "{error}"
    );
    assert!(error.remedy().unwrap().contains("clock"));
}

#[test]
fn another_holders_key_with_this_share_is_refused() {
    let room = Room::new(2, 3);
    let other = Room::new(2, 3);
    let session = room.open();
    let share = room.share(1);
    let seen = Seen::default();
    let with = |holder| {
        let question = Question {
            session: session.document(),
            chain: &room.dealt.chain,
            purpose: SessionPurpose::Unlock,
            now: wall(1),
            seen: &seen,
            holder,
            share: &share,
        };
        examine(question).unwrap_err().to_string()
    };
    assert_eq!(
        with(other.holder(1)),
        "the key of holder-1 is not in the roster of epoch 1"
    );
    assert_eq!(
        with(room.holder(2)),
        "share 1 belongs to holder-1, not to the holder who entered it"
    );
}

#[test]
fn documents_and_envelopes_survive_json_and_refuse_what_they_do_not_know() {
    let room = Room::new(1, 1);
    let session = room.open();
    let json = serde_json::to_value(session.document()).unwrap();
    assert_eq!(
        &SignedSession::parse(json.to_string().as_bytes()).unwrap(),
        session.document()
    );
    let envelope = room.answer(1, &session);
    let mut value = serde_json::to_value(&envelope).unwrap();
    assert_eq!(
        Envelope::parse(value.to_string().as_bytes()).unwrap(),
        envelope
    );
    value["extra"] = 1.into();
    assert_eq!(
        Envelope::parse(value.to_string().as_bytes())
            .unwrap_err()
            .to_string(),
        "not an unlock envelope"
    );
    let mut newer = json;
    newer["session"]["v"] = 2.into();
    assert_eq!(
        SignedSession::parse(newer.to_string().as_bytes())
            .unwrap_err()
            .to_string(),
        "not an unlock session"
    );
    assert!(Envelope::parse(&vec![b' '; LONGEST_ENVELOPE + 1]).is_err());
}

#[test]
fn a_log_that_was_cut_since_the_holder_saw_it_is_not_answered() {
    let room = Room::new(2, 3);
    let authority = room.dealt.chain.authority_id();
    let epoch = Epoch::new(1);
    let manifest = room.dealt.chain.current().hash();
    let attempt = |log: Checkpoint| {
        let mut seen = Seen::default();
        seen.remember(authority, epoch, manifest);
        seen.remember_log(authority, log, None);
        let session = room.open();
        let share = room.share(1);
        let question = Question {
            session: session.document(),
            chain: &room.dealt.chain,
            purpose: SessionPurpose::Unlock,
            now: wall(1),
            seen: &seen,
            holder: room.holder(1),
            share: &share,
        };
        examine(question).map(|answerable| answerable.recognised().remember(None).log_of(authority))
    };
    // The test room's log has three entries with this root.
    let root = base::Hex([5; 32]);
    let shown = Checkpoint { size: 3, root };
    assert_eq!(
        attempt(Checkpoint { size: 2, root }).unwrap(),
        Some(shown),
        "what was shown last is remembered"
    );
    let error = attempt(Checkpoint { size: 4, root }).unwrap_err();
    assert_eq!(
        error.to_string(),
        "the authority shows an audit log of 3 entries, but this holder has seen 4: the log was truncated or \
         rolled back"
    );
    assert!(error.remedy().unwrap().contains("do not answer"));
    let other = base::Hex([6; 32]);
    let error = attempt(Checkpoint {
        size: 3,
        root: other,
    });
    assert!(
        matches!(
            error,
            Err(AnswerError::Log(LogCut::Differs { size: 3, .. }))
        ),
        "{error:?}"
    );
}

#[test]
fn another_program_or_configuration_than_the_same_node_had_before_is_told_apart() {
    let room = Room::new(2, 3);
    let session = room.open();
    let share = room.share(1);
    let id = room.dealt.chain.authority_id();
    let now = session.document();
    let recognised = |seen: &Seen| {
        let question = Question {
            session: now,
            chain: &room.dealt.chain,
            purpose: SessionPurpose::Unlock,
            now: wall(1),
            seen,
            holder: room.holder(1),
            share: &share,
        };
        let answerable = examine(question).unwrap();
        let recognised = answerable.recognised();
        (recognised.earlier_report(), recognised.remember(None))
    };
    // There is no earlier report the first time, and no change the second time.
    let (before, seen) = recognised(&Seen::default());
    assert_eq!(before, None);
    assert_eq!(recognised(&seen).0, None);
    let reported = seen.report_of(id, &now.session.node).unwrap();
    assert_eq!(reported.binary, now.session.binary);

    let other = SelfReport {
        config: base::Hex([9; 32]),
        ..reported
    };
    let mut changed = seen.clone();
    changed.remember_report(id, &now.session.node, other);
    let (before, again) = recognised(&changed);
    assert_eq!(before, Some(other));
    assert_eq!(again, seen, "what is shown now is remembered");
    // Another node of the D-TA may report different values.
    let mut elsewhere = seen.clone();
    elsewhere.remember_report(id, &"node-2".parse().unwrap(), other);
    assert_eq!(recognised(&elsewhere).0, None);
}
