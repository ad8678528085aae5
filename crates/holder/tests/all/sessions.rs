//! What a holder's tool checks in every request, and what it remembers.

use base::Hex;
use holder::person::FalseEntry;
use holder::session::{Asked, Question, RosterChange, Seen, examine, recognise, recognise_signer};
use operator_protocol::session::{Checkpoint, SessionPurpose, SignedSession};
use operator_protocol::testing::*;
use quorum::{Epoch, ManifestChain, ManifestHash, SetId, SetKind, Share, Timestamp};
use test_support::assert_refused;
use test_support::valid::{Valid, put};

use crate::{opened, secrets};

#[test]
fn a_session_must_be_of_its_manifest_its_node_its_purpose_and_its_time() {
    let visit = Visit::of(&Site::found().chain);

    let valid = Valid::new(visit.session.session.clone(), |it| {
        let signed = SignedSession {
            session: it.clone(),
            signature: Hex(signature("node", &it.signed_bytes())),
        };
        recognise(Asked {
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

    let valid = Valid::new(visit.clone(), |it| recognise(it.asked()).map(drop));
    valid.but("not signed", |it| it.session.session.hpke_key.0[0] ^= 1);
    valid.but("ended at", |it| it.now = time(720));
    valid.but("121 s earlier", |it| it.now = time(-121));
}

#[test]
fn a_request_must_continue_the_holders_history() {
    let site = Site::found();
    let id = site.chain.authority_id();
    let second = site.draft(site.plan()).manifest;
    let mut sibling = second.clone();
    sibling.created = time(1);

    let mut visit = Visit::of(&followed_by(&site.chain, second));
    visit
        .seen
        .remember(id, Epoch::GENESIS, site.chain.current().hash());
    let valid = Valid::new(visit, |it| recognise(it.asked()).map(drop));

    for (epoch, reason) in [
        (1, "does not include"),
        (2, "differs from the one"),
        (3, "rolled back"),
    ] {
        valid.but(reason, |it| {
            it.seen.remember(id, Epoch::new(epoch), sibling.hash())
        });
    }
    valid.but("took the new share", |it| {
        it.seen.remember_dealt(id, &sibling)
    });
    valid.but("was truncated", |it| it.seen.remember_log(id, log(6), None));
    valid.but("was changed", |it| it.seen.remember_log(id, log(5), None));
}

#[test]
fn a_recovery_excuses_a_shorter_log_only_once() {
    let site = Site::found();
    let id = site.chain.authority_id();
    let mut recovery = site.draft(site.plan()).manifest;
    recovery.authorised_by = Some(SetKind::Domain);

    let mut visit = Visit::of(&followed_by(&site.chain, recovery.pinned()));
    visit
        .seen
        .remember(id, Epoch::GENESIS, site.chain.current().hash());
    visit.seen.remember_log(id, log(6), None);

    let valid = Valid::new(visit, |it| recognise(it.asked()).map(drop));
    valid.but("was truncated", |it| {
        it.seen
            .remember(id, Epoch::new(2), it.chain.current().hash())
    });
}

#[test]
fn every_manifest_must_be_committed_and_the_first_of_the_epoch_pinned() {
    let site = Site::found();
    let next = site.draft(site.plan()).manifest;
    let valid = Valid::new(signed(next.clone(), &site.unlock.set), |it| {
        let mut chain = site.chain.clone();
        chain.append(it.clone()).unwrap();

        // A faultless manifest on top must hide nothing.
        let mut last = successor(chain.current());
        last.node_keys.clone_from(&next.node_keys);
        let visit = Visit::of(&followed_by(&chain, last));
        recognise(visit.asked()).map(drop)
    });

    valid.but("never committed", |it| it.node_signature = None);
    valid.but("never committed", |it| {
        it.manifest.node_keys.insert(0, node("mallory"));
        *it = signed(it.manifest.clone().pinned(), &site.unlock.set);
    });
    valid.but("was dealt for", |it| {
        it.manifest.suites = None;
        *it = signed(it.manifest.clone(), &site.unlock.set);
    });
}

#[test]
fn only_a_current_holder_with_her_own_unlock_share_answers() {
    let site = Site::found();
    let visit = Visit::of(&site.chain);
    let alice = secrets("alice");
    let domain = site.chain.current().set(SetKind::Domain).unwrap().set_id();

    let valid = Valid::new(site.share(1).header(), |it| {
        recognise_signer(visit.asked(), &alice, Some(it)).map(drop)
    });
    valid.but("is for authority 0909", |it| it.genesis = other_authority());
    valid.but("another set", |it| it.set_id = SetId::from_bytes([9; 16]));
    valid.but("belongs to bob", |it| *it = site.share(2).header());

    let dora = secrets("dora");
    let mut header = site.share(1).header();
    header.set_id = domain;
    assert_refused(
        recognise_signer(visit.asked(), &dora, None),
        "not in the roster",
    );
    assert_refused(
        recognise_signer(visit.asked(), &dora, Some(&header)),
        "domain set",
    );

    let Asked {
        session,
        chain,
        purpose,
        now,
        seen,
    } = visit.asked();
    let give = |share: Share| {
        let share = &opened(&share);
        examine(Question {
            session,
            chain,
            purpose,
            now,
            seen,
            holder: &alice,
            share,
        })
        .map(drop)
    };
    give(site.share(1)).unwrap();
    let value = Site::found().share(1).value;
    assert_refused(
        give(Share {
            value,
            ..site.share(1)
        }),
        "commitments",
    );
}

#[test]
fn without_a_share_only_a_known_manifest_is_trusted_and_remembered() {
    let site = Site::found();
    let mut visit = Visit::of(&site.chain);
    let unproven = recognise(visit.asked()).unwrap();
    assert!(!unproven.is_vouched_for());
    assert_eq!(unproven.remember(None), Seen::default());

    let header = site.share(1).header();
    let (proven, _) = recognise_signer(visit.asked(), &secrets("alice"), Some(&header)).unwrap();
    visit.seen = proven.remember(None);
    assert!(recognise(visit.asked()).unwrap().is_vouched_for());

    let mut later = Visit::of(&followed_by(&site.chain, successor(site.chain.current())));
    later.seen = visit.seen;
    assert!(!recognise(later.asked()).unwrap().is_vouched_for());
}

#[test]
fn a_share_that_pins_no_manifest_needs_a_history_of_its_own_set() {
    let site = Site::found();
    let id = site.chain.authority_id();
    let mut draft = site.draft(site.plan());
    let aborted = draft.manifest.clone();
    put(&mut draft.unlock.set, "/set_id", SetId::from_bytes([9; 16]));
    draft.manifest.unlock = draft.unlock.set.clone();

    let alice = secrets("alice");
    let header = draft.unlock.share(1, &site.chain).header();
    let is_vouched_for = |visit: &Visit| {
        let (recognised, _) = recognise_signer(visit.asked(), &alice, Some(&header)).unwrap();
        recognised.is_vouched_for()
    };

    let mut visit = Visit::of(&followed_by(&site.chain, draft.manifest.clone()));
    visit
        .seen
        .remember(id, Epoch::GENESIS, site.chain.current().hash());
    visit.seen.remember_dealt(id, &aborted);
    assert!(!is_vouched_for(&visit));

    visit.seen.remember_dealt(id, &draft.manifest);
    assert!(is_vouched_for(&visit));
}

#[test]
fn merging_two_histories_keeps_the_later_epoch() {
    let history = |epoch: u8| {
        let mut seen = Seen::default();
        seen.remember(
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
    let site = Site::found();
    let before = site.unlock.set.roster();
    let mut after = before.to_vec();
    after[0].name = name("mallory");
    after[1].sign_key = key("mallory").public();
    assert_eq!(
        RosterChange::between(before, &after).gone,
        ["alice", "bob"].map(name)
    );

    let mut plan = site.plan();
    plan.unlock.holders[0].recipient = recipient("mallory");
    let chain = followed_by(&site.chain, site.draft(plan).manifest);
    assert!(FalseEntry::latest(&chain, secrets("alice").public()).is_some());
    assert!(FalseEntry::latest(&chain, secrets("bob").public()).is_none());
}

/// A request to unlock, with the holder's clock and history.
#[derive(Clone)]
struct Visit {
    session: SignedSession,
    chain: ManifestChain,
    now: Timestamp,
    seen: Seen,
}

impl Visit {
    fn of(chain: &ManifestChain) -> Self {
        Self {
            session: open(chain, SessionPurpose::Unlock).document().clone(),
            chain: chain.clone(),
            now: time(0),
            seen: Seen::default(),
        }
    }

    fn asked(&self) -> Asked<'_> {
        Asked {
            session: &self.session,
            chain: &self.chain,
            purpose: SessionPurpose::Unlock,
            now: self.now,
            seen: &self.seen,
        }
    }
}

/// A log other than the site's, which has five entries.
fn log(size: u64) -> Checkpoint {
    Checkpoint {
        size,
        root: Hex([9; 32]),
    }
}
