//! The holder's side: every session that must not be answered.
use holder::ReviewLine;
use operator_protocol::session::*;
use quorum::{Epoch, ManifestChain, ManifestHash, Timestamp};

use crate::testing::{DtaWithHolders, committed_by, node_key};
use crate::unlock::testing::{SessionFixture, reshared, wall_time};
use crate::unlock::testpage::examine;
use crate::unlock::*;

#[test]
fn a_session_with_a_changed_purpose_is_not_answered() {
    let fixture = SessionFixture::new(2, 3);
    // Signed by the right node, but not for the purpose that the holder expects.
    let error = fixture
        .try_answer(
            1,
            fixture.open_for(SessionPurpose::Reshare).document(),
            wall_time(1),
        )
        .unwrap_err();
    assert_eq!(
        error.to_string(),
        "the session asks for `reshare`, not for `unlock`"
    );
    // Changed in transit.
    let mut document = fixture.open_for(SessionPurpose::Reshare).document().clone();
    document.session.purpose = SessionPurpose::Unlock;
    let error = fixture.try_answer(1, &document, wall_time(1)).unwrap_err();
    assert_eq!(
        error.to_string(),
        "the session is not signed by a node of this authority"
    );
}

#[test]
fn any_changed_field_of_a_session_is_noticed() {
    let fixture = SessionFixture::new(2, 3);
    let session = fixture.open();
    let good = session.document();
    let change = |edit: fn(&mut SessionDocument)| {
        let mut document = good.clone();
        edit(&mut document.session);
        fixture
            .try_answer(1, &document, wall_time(1))
            .unwrap_err()
            .to_string()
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
    assert_eq!(change(|d| d.expires = wall_time(10_000)), unsigned);
}

#[test]
fn a_made_up_authority_with_the_real_roster_is_refused() {
    let fixture = SessionFixture::new(2, 3);
    // Same people, same names, own token and node key: another genesis.
    let mut manifest = fixture.dealt.chain.current().clone();
    manifest.check_value = quorum::CheckValue::from_bytes([8; 32]);
    let signatures = fixture
        .dealt
        .holders
        .iter()
        .map(|h| manifest.sign(&manifest.unlock, h.signing_key()).unwrap());
    let signatures = signatures.collect();
    let signed = quorum::SignedManifest {
        manifest,
        signatures,
        node_signature: None,
        endorsement: None,
    };
    let made_up = ManifestChain::verify(vec![signed]).unwrap();

    let session = fixture.open();
    let share = fixture.share(1);
    let seen = HolderCheckpointFile::default();
    let question = IncomingSessionWithShare {
        session: session.document(),
        chain: &made_up,
        purpose: SessionPurpose::Unlock,
        now: wall_time(1),
        checkpoint_file: &seen,
        holder: fixture.holder(1),
        share: &share,
    };
    let error = examine(question).unwrap_err();
    assert!(
        error
            .to_string()
            .starts_with("this share is for another D-TA (authority "),
        "{error}"
    );
    assert_eq!(error.verdict(), Some("other-set"));
    assert!(error.remedy().unwrap().contains("do not answer"));
}

#[test]
fn an_epoch_or_manifest_that_contradicts_what_the_holder_saw_is_refused() {
    let fixture = SessionFixture::new(2, 3);
    let session = fixture.open();
    let share = fixture.share(1);
    let authority = fixture.dealt.chain.authority_id();
    let attempt = |seen: &HolderCheckpointFile| {
        let question = IncomingSessionWithShare {
            session: session.document(),
            chain: &fixture.dealt.chain,
            purpose: SessionPurpose::Unlock,
            now: wall_time(1),
            checkpoint_file: seen,
            holder: fixture.holder(1),
            share: &share,
        };
        examine(question).map(|answerable| {
            (
                answerable.verified().notes().into_iter().next(),
                answerable.verified().updated_checkpoint_file(None),
            )
        })
    };
    let mut newer = HolderCheckpointFile::default();
    newer.record_manifest(authority, Epoch::new(2), ManifestHash::from_bytes([1; 32]));
    assert_eq!(
        attempt(&newer).unwrap_err().to_string(),
        "the authority shows epoch 1, but this holder has seen epoch 2: this is an earlier request, or its state was rolled back"
    );
    let mut fork = HolderCheckpointFile::default();
    fork.record_manifest(authority, Epoch::new(1), ManifestHash::from_bytes([1; 32]));
    assert_eq!(
        attempt(&fork).unwrap_err().to_string(),
        "the authority's manifest for epoch 1 differs from the one this holder has seen"
    );
    let (notice, seen) = attempt(&HolderCheckpointFile::default()).unwrap();
    assert!(
        notice
            .unwrap()
            .starts_with("There is no record that this key has used a share of this D-TA before.")
    );
    assert_eq!(attempt(&seen).unwrap().0, None);
}

#[test]
fn a_change_that_the_holders_signed_counts_only_if_an_earlier_node_has_committed_it() {
    let newcomer = quorum::HolderSigningKey::from_seed([201; 32].into());
    let public = newcomer.public().as_bytes().to_vec();
    let node = quorum::NodeKey::new(
        "new".parse().unwrap(),
        quorum::NodeKeyAlgorithm::Ed25519,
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
        let mut dealt = DtaWithHolders::new(1, 2);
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
                endorsement: None,
            };
            dealt.chain.append(signed).unwrap();
        }

        let fixture = SessionFixture::from_dta(dealt);
        match fixture.try_answer(1, fixture.open().document(), wall_time(1)) {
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
    let mut dealt = DtaWithHolders::new(1, 2);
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
        endorsement: None,
    };
    dealt.chain.append(signed).unwrap();
    let authority = before.authority_id();
    let epoch = Epoch::new(1);
    let first = before.current().hash();
    let second = dealt.chain.current().hash();
    let mut fixture = SessionFixture::from_dta(dealt);
    let attempt = |fixture: &SessionFixture, manifest: ManifestHash| {
        let session = fixture.open();
        let share = fixture.share(1);
        let mut seen = HolderCheckpointFile::default();
        seen.record_manifest(authority, epoch, manifest);
        let question = IncomingSessionWithShare {
            session: session.document(),
            chain: &fixture.dealt.chain,
            purpose: SessionPurpose::Unlock,
            now: wall_time(1),
            checkpoint_file: &seen,
            holder: fixture.holder(1),
            share: &share,
        };
        examine(question)
            .map(|answerable| answerable.verified().notes().into_iter().next())
            .map_err(|error| error.to_string())
    };
    let notice = attempt(&fixture, first).unwrap().unwrap();
    assert!(notice.contains("The manifest has changed"), "{notice}");
    assert_eq!(attempt(&fixture, second), Ok(None));
    fixture.dealt.chain = before;
    assert_eq!(
        attempt(&fixture, second).unwrap_err(),
        "the authority's manifest for epoch 1 differs from the one this holder has seen"
    );
}

#[test]
fn who_came_and_who_went_since_the_holder_answered_last_is_said_by_name() {
    let dealt = DtaWithHolders::new(2, 3);
    let genesis = dealt.chain.clone();
    let (dealt, _) = reshared(dealt);
    let fixture = SessionFixture::from_dta(DtaWithHolders::new(2, 3));
    let names = |names: &[quorum::Name]| names.iter().map(ToString::to_string).collect::<Vec<_>>();
    // Compare the current roster with one in which the third holder had a different key.
    let mut before = genesis.current().unlock.roster().to_vec();
    before[2] = fixture.dealt.chain.current().unlock.roster()[2].clone();
    before.push(quorum::Holder {
        name: "dora".parse().unwrap(),
        ..before[0].clone()
    });
    let now = dealt.chain.current().unlock.roster();
    let change = RosterChange::between(&before, now);
    assert_eq!(names(&change.joined), ["holder-3"]);
    assert_eq!(names(&change.left), ["holder-3", "dora"]);

    // The manifest last answered is in the chain, so the earlier roster is known.
    let mut seen = HolderCheckpointFile::default();
    let authority = genesis.authority_id();
    seen.record_manifest(authority, Epoch::new(1), genesis.current().hash());
    let fixture = SessionFixture::from_dta(dealt);
    let session = fixture.open();
    let share = fixture.share(1);
    let question = |seen| IncomingSessionWithShare {
        session: session.document(),
        chain: &fixture.dealt.chain,
        purpose: SessionPurpose::Unlock,
        now: wall_time(1),
        checkpoint_file: seen,
        holder: fixture.holder(1),
        share: &share,
    };
    let answerable = examine(question(&seen)).unwrap();
    let answerable = answerable.verified();
    assert!(answerable.notes()[0].contains("now epoch 2"));
    assert_eq!(answerable.roster_change(), Some(RosterChange::default()));
    let first = HolderCheckpointFile::default();
    assert_eq!(
        examine(question(&first))
            .unwrap()
            .verified()
            .roster_change(),
        None
    );
    // Another history that led to a later epoch.
    let mut strayed = HolderCheckpointFile::default();
    strayed.record_manifest(authority, Epoch::new(1), ManifestHash::from_bytes([9; 32]));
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
    let dealt = DtaWithHolders::new(2, 3);
    let genesis = dealt.chain.clone();
    let mut fixture = SessionFixture::from_dta(reshared(dealt).0);
    let authority = genesis.authority_id();
    let true_chain = fixture.dealt.chain.clone();
    // What a holder's tool has stored when the holder has taken the new share.
    let mut seen = HolderCheckpointFile::default();
    seen.record_manifest(authority, Epoch::new(1), genesis.current().hash());
    seen.record_dealt_share(authority, true_chain.current());
    let attempt = |fixture: &SessionFixture, seen: &HolderCheckpointFile| {
        let session = fixture.open();
        let share = fixture.share(1);
        let question = IncomingSessionWithShare {
            session: session.document(),
            chain: &fixture.dealt.chain,
            purpose: SessionPurpose::Unlock,
            now: wall_time(1),
            checkpoint_file: seen,
            holder: fixture.holder(1),
            share: &share,
        };
        examine(question).map(|answerable| answerable.verified().updated_checkpoint_file(None))
    };
    let after = attempt(&fixture, &seen).unwrap();
    let opened = fixture.open();
    let without_file = verify_session(IncomingSession {
        session: opened.document(),
        chain: &true_chain,
        purpose: SessionPurpose::Unlock,
        now: wall_time(1),
        checkpoint_file: &HolderCheckpointFile::default(),
    })
    .map(|recognised| recognised.changes());
    let fingerprint = ReviewLine::hash("manifest ", true_chain.current().hash().as_bytes());
    assert!(without_file.unwrap().contains(&fingerprint));
    let set = true_chain.current().unlock.set_id();
    assert_eq!(after.dealt_under(set).count(), 0);

    let mut manifest = true_chain.current().clone();
    manifest.hsm_keys[0].hsm = "8a4b".parse().unwrap();
    let old = &genesis.current().unlock;
    let holders = fixture.dealt.holders.iter();
    let signatures = holders.map(|holder| manifest.sign(old, holder.signing_key()).unwrap());
    let signed = quorum::SignedManifest {
        signatures: signatures.collect(),
        node_signature: committed_by(&node_key(), &manifest),
        manifest,
        endorsement: None,
    };
    fixture.dealt.chain = genesis;
    fixture.dealt.chain.append(signed).unwrap();
    let error = attempt(&fixture, &seen).unwrap_err();
    let hash = true_chain.current().hash();
    assert!(matches!(error, SessionRefusal::DealtManifestMissing(dealt) if dealt == hash));
    assert!(error.remedy().unwrap().contains("do not answer"));
    assert!(matches!(
        attempt(&fixture, &after),
        Err(SessionRefusal::Forked(_))
    ));
    // A second proposal of the same set does not displace the first.
    seen.record_dealt_share(authority, fixture.dealt.chain.current());
    assert!(attempt(&fixture, &seen).is_err());
}

#[test]
fn a_clock_that_is_a_little_wrong_is_said_and_answered() {
    let fixture = SessionFixture::new(1, 1);
    let session = fixture.open();
    let share = fixture.share(1);
    let seen = HolderCheckpointFile::default();
    let skew = |now| {
        let question = IncomingSessionWithShare {
            session: session.document(),
            chain: &fixture.dealt.chain,
            purpose: SessionPurpose::Unlock,
            now,
            checkpoint_file: &seen,
            holder: fixture.holder(1),
            share: &share,
        };
        examine(question).unwrap().verified().clock_skew()
    };
    let early = Timestamp::from_unix_seconds(wall_time(0).unix_seconds() - 90).unwrap();
    assert_eq!(skew(early), Some(-90));
    assert_eq!(skew(wall_time(0)), None);
    assert_eq!(skew(wall_time(599)), None);
    assert_eq!(skew(wall_time(600 + 119)), Some(119));
}

#[test]
fn clocks_that_disagree_are_said() {
    let fixture = SessionFixture::new(1, 1);
    let session = fixture.open();
    let error = fixture
        .try_answer(1, session.document(), wall_time(720))
        .unwrap_err();
    assert!(
        error.to_string().starts_with("the session ended at "),
        "{error}"
    );
    assert!(
        fixture
            .try_answer(1, session.document(), wall_time(719))
            .is_ok()
    );
    let early = Timestamp::from_unix_seconds(wall_time(0).unix_seconds() - 121).unwrap();
    let error = fixture
        .try_answer(1, session.document(), early)
        .unwrap_err();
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
    let fixture = SessionFixture::new(2, 3);
    let other = SessionFixture::new(2, 3);
    let session = fixture.open();
    let share = fixture.share(1);
    let seen = HolderCheckpointFile::default();
    let with = |holder| {
        let question = IncomingSessionWithShare {
            session: session.document(),
            chain: &fixture.dealt.chain,
            purpose: SessionPurpose::Unlock,
            now: wall_time(1),
            checkpoint_file: &seen,
            holder,
            share: &share,
        };
        examine(question).unwrap_err().to_string()
    };
    assert_eq!(
        with(other.holder(1)),
        "the key of holder-1 is not in the list of holders for epoch 1"
    );
    assert_eq!(
        with(fixture.holder(2)),
        "share 1 belongs to holder-1, not to the holder who entered it"
    );
}

#[test]
fn documents_and_envelopes_survive_json_and_refuse_what_they_do_not_know() {
    let fixture = SessionFixture::new(1, 1);
    let session = fixture.open();
    let json = serde_json::to_value(session.document()).unwrap();
    assert_eq!(
        &SignedSession::parse(json.to_string().as_bytes()).unwrap(),
        session.document()
    );
    let envelope = fixture.answer(1, &session);
    let mut value = serde_json::to_value(&envelope).unwrap();
    assert_eq!(
        ShareEnvelope::parse(value.to_string().as_bytes()).unwrap(),
        envelope
    );
    value["extra"] = 1.into();
    assert_eq!(
        ShareEnvelope::parse(value.to_string().as_bytes())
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
    assert!(ShareEnvelope::parse(&vec![b' '; MAX_ENVELOPE_LEN + 1]).is_err());
}

#[test]
fn a_log_that_was_cut_since_the_holder_saw_it_is_not_answered() {
    let fixture = SessionFixture::new(2, 3);
    let authority = fixture.dealt.chain.authority_id();
    let epoch = Epoch::new(1);
    let manifest = fixture.dealt.chain.current().hash();
    let attempt = |log: SessionLogCheckpoint| {
        let mut seen = HolderCheckpointFile::default();
        seen.record_manifest(authority, epoch, manifest);
        seen.record_log(authority, log, None);
        let session = fixture.open();
        let share = fixture.share(1);
        let question = IncomingSessionWithShare {
            session: session.document(),
            chain: &fixture.dealt.chain,
            purpose: SessionPurpose::Unlock,
            now: wall_time(1),
            checkpoint_file: &seen,
            holder: fixture.holder(1),
            share: &share,
        };
        examine(question).map(|answerable| {
            answerable
                .verified()
                .updated_checkpoint_file(None)
                .log_of(authority)
        })
    };
    // The test room's log has three entries with this root.
    let root = base::Hex([5; 32]);
    let shown = SessionLogCheckpoint { size: 3, root };
    assert_eq!(
        attempt(SessionLogCheckpoint { size: 2, root }).unwrap(),
        Some(shown),
        "what was shown last is remembered"
    );
    let error = attempt(SessionLogCheckpoint { size: 4, root }).unwrap_err();
    assert_eq!(
        error.to_string(),
        "the authority shows an audit log of 3 entries, but this holder has seen 4: this is an earlier request, or the log was truncated or \
         rolled back"
    );
    assert!(error.remedy().unwrap().contains("do not answer"));
    let other = base::Hex([6; 32]);
    let error = attempt(SessionLogCheckpoint {
        size: 3,
        root: other,
    });
    assert!(
        matches!(
            error,
            Err(SessionRefusal::Log(LogRollbackError::Differs {
                size: 3,
                ..
            }))
        ),
        "{error:?}"
    );
}

#[test]
fn only_an_unlock_announces_a_restore_and_only_an_announced_new_log_may_be_shorter() {
    let fixture = SessionFixture::new(2, 3);
    let chain = &fixture.dealt.chain;
    let share = fixture.share(1);
    let mut seen = HolderCheckpointFile::default();
    let root = base::Hex([5; 32]);
    seen.record_manifest(chain.authority_id(), Epoch::new(1), chain.current().hash());
    seen.record_log(
        chain.authority_id(),
        SessionLogCheckpoint { size: 4, root },
        None,
    );

    let attempt = |purpose, new_log| {
        let restore = AnnouncedRestore {
            backup: root,
            made: wall_time(0),
            new_log,
        };
        let session = fixture.open_after(Some(restore), purpose);
        let question = IncomingSessionWithShare {
            session: session.document(),
            chain,
            purpose,
            now: wall_time(1),
            checkpoint_file: &seen,
            holder: fixture.holder(1),
            share: &share,
        };
        holder::session::verify_with_share(question).map(drop)
    };
    attempt(SessionPurpose::Unlock, true).unwrap();
    test_support::assert_refused(
        attempt(SessionPurpose::Unlock, false),
        "this holder has seen 4",
    );
    test_support::assert_refused(
        attempt(SessionPurpose::Drill, true),
        "the session's restore does not match",
    );
}

#[test]
fn another_program_or_configuration_than_the_same_node_had_before_is_told_apart() {
    let fixture = SessionFixture::new(2, 3);
    let session = fixture.open();
    let share = fixture.share(1);
    let id = fixture.dealt.chain.authority_id();
    let now = session.document();
    let recognised = |seen: &HolderCheckpointFile| {
        let question = IncomingSessionWithShare {
            session: now,
            chain: &fixture.dealt.chain,
            purpose: SessionPurpose::Unlock,
            now: wall_time(1),
            checkpoint_file: seen,
            holder: fixture.holder(1),
            share: &share,
        };
        let answerable = examine(question).unwrap();
        let recognised = answerable.verified();
        (
            recognised.earlier_report(),
            recognised.updated_checkpoint_file(None),
        )
    };
    // There is no earlier report the first time, and no change the second time.
    let (before, seen) = recognised(&HolderCheckpointFile::default());
    assert_eq!(before, None);
    assert_eq!(recognised(&seen).0, None);
    let reported = seen.report_of(id, &now.session.node).unwrap();
    assert_eq!(reported.binary, now.session.binary);

    let other = NodeSelfReport {
        config: base::Hex([9; 32]),
        ..reported
    };
    let mut changed = seen.clone();
    changed.record_self_report(id, &now.session.node, other);
    let (before, again) = recognised(&changed);
    assert_eq!(before, Some(other));
    assert_eq!(again, seen, "what is shown now is remembered");
    // Another node of the D-TA may report different values.
    let mut elsewhere = seen.clone();
    elsewhere.record_self_report(id, &"node-2".parse().unwrap(), other);
    assert_eq!(recognised(&elsewhere).0, None);
}
