//! What a holder's tool checks in every request, and what it remembers.

use base::Hex;
use holder::key_fingerprint::ForeignRecipientWarning;
use holder::session::{
    HolderCheckpointFile, IncomingSession, IncomingSessionWithShare, RosterChange,
    verify_for_signer, verify_session, verify_with_share,
};
use operator_protocol::session::{SessionLogCheckpoint, SessionPurpose, SignedSession};
use operator_protocol::testing::*;
use quorum::{Epoch, HolderShare, ManifestChain, ManifestHash, SetId, SetKind, Timestamp};
use test_support::assert_refused;
use test_support::valid_input::{ValidInput, set_field};

use crate::{opened, secrets};

#[test]
fn a_session_must_be_of_its_manifest_its_node_its_purpose_and_its_time() {
    let visit = UnlockRequestFixture::of(&InMemoryInstance::initialise().chain);

    let valid = ValidInput::new(visit.session.session.clone(), |it| {
        let signed = SignedSession {
            session: it.clone(),
            signature: Hex(signature("node", &it.signed_bytes())),
        };
        verify_session(IncomingSession {
            session: &signed,
            ..visit.asked()
        })
        .map(drop)
    });
    valid.but("session's authority", |it| {
        it.authority_id = other_authority()
    });
    valid.but("session's manifest", |it| {
        it.manifest_hash = ManifestHash::from_bytes([9; 32])
    });
    valid.but("session's set", |it| it.set_id = SetId::from_bytes([9; 16]));
    valid.but("session's set", |it| it.epoch = Epoch::new(2));
    valid.but("not signed", |it| it.node = name("dta-node-two"));
    valid.but("asks for `drill`", |it| it.purpose = SessionPurpose::Drill);

    let valid = ValidInput::new(visit.clone(), |it| verify_session(it.asked()).map(drop));
    valid.but("not signed", |it| it.session.session.hpke_key.0[0] ^= 1);
    valid.but("ended at", |it| it.now = time(720));
    valid.but("121 s earlier", |it| it.now = time(-121));
}

#[test]
fn a_request_must_continue_the_holders_checkpoint_file() {
    let instance = InMemoryInstance::initialise();
    let id = instance.chain.authority_id();
    let second = instance.draft(instance.plan()).manifest;
    let mut sibling = second.clone();
    sibling.created = time(1);

    let mut visit = UnlockRequestFixture::of(&followed_by(&instance.chain, second));
    visit
        .seen
        .record_manifest(id, Epoch::GENESIS, instance.chain.current().hash());
    let valid = ValidInput::new(visit, |it| verify_session(it.asked()).map(drop));

    for (epoch, reason) in [
        (1, "does not include"),
        (2, "differs from the one"),
        (3, "rolled back"),
    ] {
        valid.but(reason, |it| {
            it.seen
                .record_manifest(id, Epoch::new(epoch), sibling.hash())
        });
    }
    valid.but("came with this holder's new share", |it| {
        it.seen.record_dealt_share(id, &sibling)
    });
    valid.but("was truncated", |it| it.seen.record_log(id, log(6), None));
    valid.but("was changed", |it| it.seen.record_log(id, log(5), None));
}

#[test]
fn a_recovery_excuses_a_shorter_log_only_once() {
    let instance = InMemoryInstance::initialise();
    let id = instance.chain.authority_id();
    let mut recovery = instance.draft(instance.plan()).manifest;
    recovery.authorised_by = Some(SetKind::Domain);

    let mut visit = UnlockRequestFixture::of(&followed_by(
        &instance.chain,
        recovery.with_pinning_set_id(),
    ));
    visit
        .seen
        .record_manifest(id, Epoch::GENESIS, instance.chain.current().hash());
    visit.seen.record_log(id, log(6), None);

    let valid = ValidInput::new(visit, |it| verify_session(it.asked()).map(drop));
    valid.but("was truncated", |it| {
        it.seen
            .record_manifest(id, Epoch::new(2), it.chain.current().hash())
    });
}

#[test]
fn every_manifest_must_be_committed_and_the_first_of_the_epoch_pinned() {
    let instance = InMemoryInstance::initialise();
    let next = instance.draft(instance.plan()).manifest;
    let valid = ValidInput::new(signed(next.clone(), &instance.unlock.set), |it| {
        let mut chain = instance.chain.clone();
        chain.append(it.clone()).unwrap();

        // A faultless manifest on top must hide nothing.
        let mut last = successor(chain.current());
        last.node_keys.clone_from(&next.node_keys);
        let visit = UnlockRequestFixture::of(&followed_by(&chain, last));
        verify_session(visit.asked()).map(drop)
    });

    valid.but("never committed", |it| it.node_signature = None);
    valid.but("never committed", |it| {
        it.manifest.node_keys.insert(0, node("mallory"));
        *it = signed(
            it.manifest.clone().with_pinning_set_id(),
            &instance.unlock.set,
        );
    });
    valid.but("was created for a different manifest", |it| {
        it.manifest.suites = None;
        *it = signed(it.manifest.clone(), &instance.unlock.set);
    });
}

#[test]
fn only_a_current_holder_with_her_own_unlock_share_answers() {
    let instance = InMemoryInstance::initialise();
    let visit = UnlockRequestFixture::of(&instance.chain);
    let alice = secrets("alice");
    let domain = instance
        .chain
        .current()
        .set(SetKind::Domain)
        .unwrap()
        .set_id();

    let valid = ValidInput::new(instance.share(1).header(), |it| {
        verify_for_signer(visit.asked(), &alice, Some(it)).map(drop)
    });
    valid.but("another D-TA (authority 0909", |it| {
        it.genesis = other_authority()
    });
    valid.but("another set", |it| it.set_id = SetId::from_bytes([9; 16]));
    valid.but("belongs to bob", |it| *it = instance.share(2).header());

    let dora = secrets("dora");
    let mut header = instance.share(1).header();
    header.set_id = domain;
    assert_refused(
        verify_for_signer(visit.asked(), &dora, None),
        "not in the list of holders",
    );
    assert_refused(
        verify_for_signer(visit.asked(), &dora, Some(&header)),
        "recovery quorum",
    );

    let IncomingSession {
        session,
        chain,
        purpose,
        now,
        checkpoint_file: seen,
    } = visit.asked();
    let give = |share: HolderShare| {
        let share = &opened(&share);
        verify_with_share(IncomingSessionWithShare {
            session,
            chain,
            purpose,
            now,
            checkpoint_file: seen,
            holder: &alice,
            share,
        })
        .map(drop)
    };
    give(instance.share(1)).unwrap();
    let value = InMemoryInstance::initialise().share(1).value;
    assert_refused(
        give(HolderShare {
            value,
            ..instance.share(1)
        }),
        "commitments",
    );
}

#[test]
fn without_a_share_only_a_known_manifest_is_trusted_and_remembered() {
    let instance = InMemoryInstance::initialise();
    let mut visit = UnlockRequestFixture::of(&instance.chain);
    let unproven = verify_session(visit.asked()).unwrap();
    assert!(!unproven.is_attested());
    assert_eq!(
        unproven.updated_checkpoint_file(None),
        HolderCheckpointFile::default()
    );

    let header = instance.share(1).header();
    let (proven, _) = verify_for_signer(visit.asked(), &secrets("alice"), Some(&header)).unwrap();
    visit.seen = proven.updated_checkpoint_file(None);
    assert!(verify_session(visit.asked()).unwrap().is_attested());

    let mut later = UnlockRequestFixture::of(&followed_by(
        &instance.chain,
        successor(instance.chain.current()),
    ));
    later.seen = visit.seen;
    assert!(!verify_session(later.asked()).unwrap().is_attested());
}

#[test]
fn a_share_that_pins_no_manifest_needs_a_checkpoint_file_of_its_own_set() {
    let instance = InMemoryInstance::initialise();
    let id = instance.chain.authority_id();
    let mut draft = instance.draft(instance.plan());
    let aborted = draft.manifest.clone();
    set_field(&mut draft.unlock.set, "/set_id", SetId::from_bytes([9; 16]));
    draft.manifest.unlock = draft.unlock.set.clone();

    let alice = secrets("alice");
    let header = draft.unlock.share(1, &instance.chain).header();
    let is_vouched_for = |visit: &UnlockRequestFixture| {
        let (verified, _) = verify_for_signer(visit.asked(), &alice, Some(&header)).unwrap();
        verified.is_attested()
    };

    let mut visit = UnlockRequestFixture::of(&followed_by(&instance.chain, draft.manifest.clone()));
    visit
        .seen
        .record_manifest(id, Epoch::GENESIS, instance.chain.current().hash());
    visit.seen.record_dealt_share(id, &aborted);
    assert!(!is_vouched_for(&visit));

    visit.seen.record_dealt_share(id, &draft.manifest);
    assert!(is_vouched_for(&visit));
}

#[test]
fn merging_two_histories_keeps_the_later_epoch() {
    let history = |epoch: u8| {
        let mut seen = HolderCheckpointFile::default();
        seen.record_manifest(
            other_authority(),
            Epoch::new(epoch.into()),
            ManifestHash::from_bytes([epoch; 32]),
        );
        seen
    };

    for (first, second) in [(1, 2), (2, 1)] {
        let mut seen = history(first);
        seen.merge(history(second));
        assert_eq!(seen, history(2));
    }
}

#[test]
fn a_replaced_name_key_or_recipient_in_the_roster_is_reported() {
    let instance = InMemoryInstance::initialise();
    let before = instance.unlock.set.roster();
    let mut after = before.to_vec();
    after[0].name = name("mallory");
    after[1].sign_key = key("mallory").public();
    assert_eq!(
        RosterChange::between(before, &after).left,
        ["alice", "bob"].map(name)
    );

    let mut plan = instance.plan();
    plan.unlock.holders[0].recipient = recipient("mallory");
    let chain = followed_by(&instance.chain, instance.draft(plan).manifest);
    assert!(ForeignRecipientWarning::latest(&chain, secrets("alice").public()).is_some());
    assert!(ForeignRecipientWarning::latest(&chain, secrets("bob").public()).is_none());
}

/// A request to unlock, with the holder's clock and checkpoint file.
#[derive(Clone)]
struct UnlockRequestFixture {
    session: SignedSession,
    chain: ManifestChain,
    now: Timestamp,
    seen: HolderCheckpointFile,
}

impl UnlockRequestFixture {
    fn of(chain: &ManifestChain) -> Self {
        Self {
            session: open(chain, SessionPurpose::Unlock).document().clone(),
            chain: chain.clone(),
            now: time(0),
            seen: HolderCheckpointFile::default(),
        }
    }

    fn asked(&self) -> IncomingSession<'_> {
        IncomingSession {
            session: &self.session,
            chain: &self.chain,
            purpose: SessionPurpose::Unlock,
            now: self.now,
            checkpoint_file: &self.seen,
        }
    }
}

/// A log other than the instance's, which has five entries.
fn log(size: u64) -> SessionLogCheckpoint {
    SessionLogCheckpoint {
        size,
        root: Hex([9; 32]),
    }
}
