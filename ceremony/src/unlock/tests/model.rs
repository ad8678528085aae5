//! Model-checks the unlock session for small M and N: every order of answers, strangers' messages and passing time.
//!
//! Each transition replays a state's messages to a real [`QuorumSession`] and adds one. Keys, shares and envelopes are
//! real. A state is what the session exposes, without the messages that led there, so the search ends.
//!
//! The model omits how many answers each holder has sent. That count can only cause more refusals, which
//! `a_holder_may_err_often_but_not_without_end` tests.
use std::hash::{Hash, Hasher};

use operator_protocol::session::*;
use quorum::{ManifestChain, ShareCollector, ShareIndex};
use stateright::{Checker, Model, Property};
use zeroize::Zeroizing;

use crate::unlock::testing::{SessionFixture, wall_time};

/// What can happen to a session.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Action {
    /// A holder sends their own share.
    Give(usize),
    /// A holder sends something other than their own share.
    Err(usize, Mistake),
    /// Somebody answers without a holder's key, or in the wrong holder's name.
    Intrude(usize, Intrusion),
    /// Time passes the session's deadline. All other actions use an early time, even after this one, because clocks can
    /// be set back.
    Expire,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Mistake {
    Damaged,
    Colleagues,
    Foreign,
    Unopenable,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Intrusion {
    /// A valid share, signed with a key that is not in the roster.
    UnknownKey,
    /// A colleague signs in this holder's name.
    ColleaguesKey,
    /// This holder's valid answer to another session.
    Replay,
    /// This holder's valid answer, moved to another slot.
    Moved,
}

/// Who took the last action.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum LastActor {
    Nobody,
    Holder(usize),
    Mistaken,
    Stranger,
    Time,
}

/// What a session exposes: the filled slots (one bit each), whether it has expired, and whether it opens the D-TA.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
struct ObservedSession {
    slots: u16,
    over: bool,
    opens: bool,
}

#[derive(Clone, Debug)]
struct State {
    shown: ObservedSession,
    before: ObservedSession,
    who: LastActor,
    /// Holders who gave a valid share of their own in time.
    given: u16,
    path: Vec<Action>,
}

impl State {
    fn facts(&self) -> (ObservedSession, ObservedSession, LastActor, u16) {
        (self.shown, self.before, self.who, self.given)
    }
}

impl PartialEq for State {
    fn eq(&self, other: &Self) -> bool {
        self.facts() == other.facts()
    }
}

impl Eq for State {}

impl Hash for State {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.facts().hash(state);
    }
}

struct UnlockModel {
    fixture: SessionFixture,
    other: SessionFixture,
    m: u8,
    n: usize,
    k_quorum: Zeroizing<[u8; 32]>,
}

impl UnlockModel {
    fn new(m: u8, n: u8) -> Self {
        let fixture = SessionFixture::new(m, n);
        Self {
            k_quorum: k_quorum(&fixture),
            other: SessionFixture::new(m, n),
            fixture,
            m,
            n: n.into(),
        }
    }

    fn play(&self, session: &mut QuorumSession, action: Action) {
        let envelope = match action {
            Action::Expire => {
                session.expire(session.deadline());
                return;
            }
            Action::Give(holder) => self.own(holder, session),
            Action::Err(holder, mistake) => self.mistaken(holder, mistake, session),
            Action::Intrude(holder, how) => self.intruding(holder, how, session),
        };
        // Other tests check the verdict. Only the effect matters here.
        let _ = session.accept(&envelope, self.fixture.later(1));
    }

    fn own(&self, holder: usize, session: &QuorumSession) -> ShareEnvelope {
        let share = self.fixture.dealt.shares[holder - 1].encode();
        self.fixture.forge(holder, session, &share)
    }

    fn mistaken(&self, holder: usize, mistake: Mistake, session: &QuorumSession) -> ShareEnvelope {
        let mut own = self.fixture.dealt.shares[holder - 1].encode();
        match mistake {
            Mistake::Damaged => {
                own[80] ^= 1;
                self.fixture.forge(holder, session, &own)
            }
            Mistake::Colleagues => {
                let share = self.fixture.dealt.shares[holder % self.n].encode();
                self.fixture.forge(holder, session, &share)
            }
            Mistake::Foreign => {
                let share = self.other.dealt.shares[holder - 1].encode();
                self.fixture.forge(holder, session, &share)
            }
            Mistake::Unopenable => {
                let mut envelope = self.own(holder, session);
                envelope.ciphertext[3] ^= 1;
                self.fixture.resign(holder, session, envelope)
            }
        }
    }

    fn intruding(&self, holder: usize, how: Intrusion, session: &QuorumSession) -> ShareEnvelope {
        let good = self.own(holder, session);
        let next = holder % self.n + 1;
        match how {
            Intrusion::UnknownKey => self.other.resign(holder, session, good),
            Intrusion::ColleaguesKey => self.fixture.resign(next, session, good),
            Intrusion::Replay => {
                let mut replayed = self.own(holder, &self.fixture.open());
                replayed.session = good.session;
                replayed
            }
            Intrusion::Moved => ShareEnvelope {
                index: ShareIndex::new(u8::try_from(next).unwrap()).unwrap(),
                holder: self.fixture.holder(next).name().as_str().parse().unwrap(),
                ..good
            },
        }
    }

    fn enough(&self, state: &State) -> bool {
        state.given.count_ones() >= self.m.into()
    }

    fn show(&self, session: &mut QuorumSession) -> ObservedSession {
        let slot = |index: ShareIndex| 1 << (index.get() - 1);
        ObservedSession {
            slots: session.accepted().map(|holder| slot(holder.index)).sum(),
            over: session.expire(self.fixture.later(1)),
            opens: session.combine().is_ok_and(|secret| {
                *secret.k_quorum(&self.fixture.dealt.chain.current().unlock.set_id())
                    == *self.k_quorum
            }),
        }
    }
}

/// The key that M shares of this D-TA open, computed without a session.
fn k_quorum(fixture: &SessionFixture) -> Zeroizing<[u8; 32]> {
    let chain: &ManifestChain = &fixture.dealt.chain;
    let mut collector = ShareCollector::new(chain);
    for share in &fixture.dealt.shares {
        collector.offer(share.value.index(), &share.encode());
    }
    let secret = collector.combine().unwrap();
    secret.k_quorum(&chain.current().unlock.set_id())
}

impl Model for UnlockModel {
    type State = State;
    type Action = Action;

    fn init_states(&self) -> Vec<State> {
        let shown = self.show(&mut self.fixture.open());
        vec![State {
            shown,
            before: shown,
            who: LastActor::Nobody,
            given: 0,
            path: Vec::new(),
        }]
    }

    fn actions(&self, _: &State, actions: &mut Vec<Action>) {
        use Intrusion::{ColleaguesKey, Moved, Replay, UnknownKey};
        use Mistake::{Colleagues, Damaged, Foreign, Unopenable};
        actions.push(Action::Expire);
        for holder in 1..=self.n {
            actions.push(Action::Give(holder));
            actions.extend([Damaged, Foreign, Unopenable].map(|what| Action::Err(holder, what)));
            actions.extend([UnknownKey, Replay].map(|how| Action::Intrude(holder, how)));
            // These actions need two holders.
            if self.n > 1 {
                actions.push(Action::Err(holder, Colleagues));
                actions.extend([ColleaguesKey, Moved].map(|how| Action::Intrude(holder, how)));
            }
        }
    }

    fn next_state(&self, last: &State, action: Action) -> Option<State> {
        let mut session = self.fixture.open();
        for earlier in &last.path {
            self.play(&mut session, *earlier);
        }
        self.play(&mut session, action);
        let (who, given) = match action {
            Action::Give(holder) => (LastActor::Holder(holder), 1 << (holder - 1)),
            Action::Err(..) => (LastActor::Mistaken, 0),
            Action::Intrude(..) => (LastActor::Stranger, 0),
            Action::Expire => (LastActor::Time, 0),
        };
        let in_time = if last.shown.over { 0 } else { given };
        Some(State {
            shown: self.show(&mut session),
            before: last.shown,
            who,
            given: last.given | in_time,
            path: [last.path.as_slice(), &[action]].concat(),
        })
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![
            Property::always(
                "fewer than M valid shares open nothing",
                |model: &Self, state: &State| !state.shown.opens || model.enough(state),
            ),
            Property::always(
                "M valid shares open it until it ends",
                |model: &Self, state: &State| {
                    state.shown.opens == (!state.shown.over && model.enough(state))
                },
            ),
            Property::always(
                "a slot holds its own holder's valid share",
                |_: &Self, state: &State| state.shown.over || state.shown.slots == state.given,
            ),
            Property::always("a stranger changes nothing", |_: &Self, state: &State| {
                state.who != LastActor::Stranger || state.shown == state.before
            }),
            Property::always(
                "a wrong share changes nothing",
                |_: &Self, state: &State| {
                    state.who != LastActor::Mistaken || state.shown == state.before
                },
            ),
            Property::always(
                "a holder changes only their own slot",
                |_: &Self, state: &State| {
                    let changed = state.shown.slots ^ state.before.slots;
                    !matches!(state.who, LastActor::Holder(number) if changed & !(1 << (number - 1)) != 0)
                },
            ),
            Property::always("its end wipes every share", |_: &Self, state: &State| {
                !state.shown.over || (state.shown.slots == 0 && !state.shown.opens)
            }),
            Property::always(
                "only time ends it, and for ever",
                |_: &Self, state: &State| {
                    state.shown.over == (state.before.over || state.who == LastActor::Time)
                },
            ),
            Property::sometimes("it opens", |_: &Self, state: &State| state.shown.opens),
            Property::sometimes("it ends with shares in it", |_: &Self, state: &State| {
                state.shown.over && state.before.slots != 0
            }),
        ]
    }
}

#[test]
fn a_holder_may_err_often_but_not_without_end() {
    let model = UnlockModel::new(2, 3);
    let mut session = model.fixture.open();
    for _ in 0..MAX_ANSWERS_PER_HOLDER {
        let wrong = model.mistaken(1, Mistake::Damaged, &session);
        let verdict = session.accept(&wrong, model.fixture.later(1)).unwrap();
        assert_eq!(verdict.as_str(), "damaged");
        // A replayed answer does not count against its holder.
        assert!(session.is_replay(&wrong));
        assert!(session.accept(&wrong, model.fixture.later(1)).is_ok());
    }
    let refused = session.accept(&model.own(1, &session), model.fixture.later(1));
    assert_eq!(
        refused.unwrap_err().to_string(),
        "holder-1 has already sent 16 answers to this session, which is the limit"
    );
    // Other holders are not blocked, and strangers' answers count against nobody.
    for _ in 0..=MAX_ANSWERS_PER_HOLDER {
        let forged = model.intruding(2, Intrusion::UnknownKey, &session);
        assert!(!session.is_replay(&forged));
        assert_eq!(
            session.accept(&forged, model.fixture.later(1)),
            Err(EnvelopeRefusal::UnknownSigner)
        );
    }
    for (have, holder) in [(1, 2), (2, 3)] {
        let answer = model
            .fixture
            .try_answer(holder, session.document(), wall_time(1))
            .unwrap();
        assert!(
            session
                .accept(&answer, model.fixture.later(1))
                .unwrap()
                .is_accepted()
        );
        assert_eq!(session.accepted().count(), have);
    }
    assert!(session.combine().is_ok());
}

mod slow {
    use super::*;

    #[test]
    fn no_reachable_state_opens_with_fewer_than_m_or_heeds_an_unknown_signer() {
        let mut sizes = vec![(1, 1), (1, 2), (2, 2), (2, 3)];
        if std::env::var_os("DTA_TEST_LONG").is_some() {
            sizes.extend([(1, 3), (3, 3), (1, 4), (2, 4), (3, 4), (4, 4)]);
        }

        for (m, n) in sizes {
            let checked = UnlockModel::new(m, n)
                .checker()
                .threads(2)
                .spawn_bfs()
                .join();
            checked.assert_properties();
            assert!(checked.unique_state_count() >= 1 << n, "{m} of {n}");
        }
    }
}
