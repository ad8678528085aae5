//! Each answer gets its verdict on submission: in any order, for every M and N, over the socket or in armour.
use std::collections::BTreeSet;

use operator_protocol::session::*;
use proptest::prelude::*;
use quorum::HolderShare;
use zeroize::Zeroizing;

use crate::testing::DtaWithHolders;
use crate::unlock::testing::{SessionFixture, reshared, wall_time};
use crate::unlock::*;

/// What somebody sends in the name of a holder.
#[derive(Clone, Copy, Debug)]
enum SubmissionKind {
    Own,
    Damaged,
    Colleagues,
    Foreign,
    Stale,
    ByStranger,
}

const ALL: [SubmissionKind; 6] = [
    SubmissionKind::ByStranger,
    SubmissionKind::Damaged,
    SubmissionKind::Stale,
    SubmissionKind::Own,
    SubmissionKind::Colleagues,
    SubmissionKind::Foreign,
];

/// How an answer travels.
#[derive(Clone, Copy, Debug)]
enum AnswerTransport {
    Socket,
    Armour,
}

/// A D-TA after a reshare, another one with holders of the same names, and an open session.
struct VerdictFixture {
    fixture: SessionFixture,
    other: SessionFixture,
    old: Vec<Zeroizing<Vec<u8>>>,
    session: QuorumSession,
    accepted: BTreeSet<usize>,
    m: usize,
    n: usize,
}

impl VerdictFixture {
    fn new(m: u8, n: u8) -> Self {
        let (dealt, old) = reshared(DtaWithHolders::new(m, n));
        let fixture = SessionFixture::from_dta(dealt);
        Self {
            session: fixture.open(),
            other: SessionFixture::new(m, n),
            old,
            fixture,
            accepted: BTreeSet::new(),
            m: m.into(),
            n: n.into(),
        }
    }

    fn envelope(&self, holder: usize, sent: SubmissionKind, way: AnswerTransport) -> ShareEnvelope {
        let forge = |share: &[u8]| self.fixture.forge(holder, &self.session, share);
        let own = self.fixture.dealt.shares[holder - 1].encode();
        match sent {
            SubmissionKind::Own => self.answer(holder, way),
            SubmissionKind::Damaged => {
                let mut share = own;
                share[80] ^= 1;
                forge(&share)
            }
            SubmissionKind::Colleagues => {
                forge(&self.fixture.dealt.shares[holder % self.n].encode())
            }
            SubmissionKind::Foreign => forge(&self.other.dealt.shares[holder - 1].encode()),
            SubmissionKind::Stale => forge(&self.old[holder - 1]),
            SubmissionKind::ByStranger => self.other.forge(holder, &self.session, &own),
        }
    }

    /// The answer that the holder's own tool gives to the session.
    fn answer(&self, holder: usize, way: AnswerTransport) -> ShareEnvelope {
        let request = SessionRequest {
            session: self.session.document().clone(),
            chain: self.fixture.dealt.chain.clone(),
        };
        let request = match way {
            AnswerTransport::Socket => request,
            AnswerTransport::Armour => {
                SessionRequest::from_armour(request.to_armour().as_bytes()).unwrap()
            }
        };
        self.fixture
            .try_answer(holder, &request.session, wall_time(1))
            .unwrap()
    }

    fn expected(&self, holder: usize, sent: SubmissionKind) -> &'static str {
        match sent {
            SubmissionKind::Own if self.accepted.contains(&holder) => "duplicate",
            SubmissionKind::Own => "accepted",
            SubmissionKind::Damaged => "damaged",
            // A sole holder has no colleague.
            SubmissionKind::Colleagues if self.n == 1 && self.accepted.contains(&holder) => {
                "duplicate"
            }
            SubmissionKind::Colleagues if self.n == 1 => "accepted",
            SubmissionKind::Colleagues => "wrong-holder",
            SubmissionKind::Foreign => "other-set",
            SubmissionKind::Stale => "stale-epoch",
            SubmissionKind::ByStranger => "stranger",
        }
    }

    /// Sends one answer and checks its verdict, and that it changed nothing else.
    fn step(&mut self, holder: usize, sent: SubmissionKind, way: AnswerTransport) {
        let envelope = self.envelope(holder, sent, way);
        let envelope = match way {
            AnswerTransport::Socket => envelope,
            AnswerTransport::Armour => {
                ShareEnvelope::from_armour(envelope.to_armour().as_bytes()).unwrap()
            }
        };
        let expected = self.expected(holder, sent);
        let message = match self.session.accept(&envelope, self.fixture.later(1)) {
            Ok(verdict) => verdict.as_str(),
            Err(refused) => refused.as_str(),
        };
        assert_eq!(message, expected, "{sent:?} for holder {holder} by {way:?}");
        if expected == "accepted" {
            self.accepted.insert(holder);
        }
        let there = self.session.accepted().map(|h| h.index.get().into());
        assert_eq!(there.collect::<BTreeSet<usize>>(), self.accepted);
        assert_eq!(self.session.is_complete(), self.accepted.len() >= self.m);
        assert_eq!(
            self.session.combine().is_ok(),
            self.accepted.len() >= self.m
        );
    }
}

/// Chooses between the counts for normal and long test runs.
fn long<T>(everyday: T, long: T) -> T {
    if std::env::var_os("DTA_TEST_LONG").is_some() {
        long
    } else {
        everyday
    }
}

#[test]
fn the_holders_own_tool_gives_the_same_verdicts_before_anything_leaves_the_machine() {
    let entry = VerdictFixture::new(2, 3);
    let dir = tempfile::tempdir().unwrap();
    let fixture = &entry.fixture;
    let session = &entry.session;
    let refused = |share: &HolderShare| {
        let own = &fixture.holder(1).public().recipient;
        let path = crate::keys::sharefile::write(dir.path(), 1, share, own).unwrap();
        let share = crate::keys::sharefile::open(&path, fixture.holder(1)).unwrap();
        let question = IncomingSessionWithShare {
            session: session.document(),
            chain: &fixture.dealt.chain,
            purpose: SessionPurpose::Unlock,
            now: wall_time(1),
            checkpoint_file: &HolderCheckpointFile::default(),
            holder: fixture.holder(1),
            share: &share,
        };
        verify_with_share(question)
            .map(|_| ())
            .unwrap_err()
            .verdict()
    };
    assert_eq!(refused(&fixture.dealt.shares[1]), Some("wrong-holder"));
    assert_eq!(refused(&entry.other.dealt.shares[0]), Some("other-set"));
    let stale = HolderShare::decode(&entry.old[0]).unwrap();
    assert_eq!(refused(&stale), Some("stale-epoch"));
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(long(50, 1_000)))]

    #[test]
    fn in_any_order_every_answer_gets_its_own_verdict_and_the_others_are_kept(
        n in 1u8..=long(5, 16),
        m in any::<prop::sample::Index>(),
        steps in proptest::collection::vec(
            (any::<prop::sample::Index>(), prop::sample::select(ALL.to_vec()), any::<bool>()),
            0..=MAX_ANSWERS_PER_HOLDER,
        ),
    ) {
        let m = 1 + u8::try_from(m.index(n.into())).unwrap();
        let mut entry = VerdictFixture::new(m, n);
        for (holder, sent, in_armour) in steps {
            let way = if in_armour { AnswerTransport::Armour } else { AnswerTransport::Socket };
            entry.step(1 + holder.index(n.into()), sent, way);
        }
    }
}

mod slow {
    use super::*;

    #[test]
    fn every_verdict_is_given_at_entry_for_every_m_and_n() {
        for n in 1..=long(5, 16) {
            for m in 1..=n {
                let mut entry = VerdictFixture::new(m, n);
                for holder in 1..=usize::from(n) {
                    for (at, sent) in ALL.into_iter().enumerate() {
                        let way =
                            [AnswerTransport::Socket, AnswerTransport::Armour][(at + holder) % 2];
                        entry.step(holder, sent, way);
                    }
                }
                assert_eq!(entry.accepted.len(), usize::from(n), "{m} of {n}");
            }
        }
    }
}
