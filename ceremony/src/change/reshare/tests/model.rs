//! Model-checks an open reshare for small M and N: every order of holders' messages, strangers' messages and passing
//! time.
//!
//! Each transition replays a state's messages to a real [`ReshareStateMachine`] and adds one. Keys, shares, envelopes and
//! signatures are real. A message that must change nothing is checked at once and yields no new state. A state is all
//! that the reshare exposes, without the messages that led there, so the search ends.
use std::hash::{Hash, Hasher};
use std::time::Duration;

use operator_protocol::change::SignedProposal;
use operator_protocol::change::reshare::state_machine::{NewShareSlot, ReshareInputs};
use operator_protocol::change::reshare::*;
use operator_protocol::session::ShareEnvelope;
use quorum::{HolderSignature, ManifestSignature, NodeSignature, ShareIndex};
use stateright::{Checker, Model, Property};
use zeroize::Zeroizing;

use crate::change::reshare::testing::{ReshareFixture, open_session};
use crate::keys::HolderSecrets;
use crate::terminal::HolderAgreement;
use crate::testing::{node_key, node_sign};

/// What can happen to an open reshare.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Action {
    /// An old holder presents their share and signs.
    Consent(u8),
    /// A new holder confirms.
    Confirm(u8),
    /// An old holder waives a new one.
    Waive(u8, u8),
    /// Somebody sends a message that must not count.
    Intrude(u8, Intrusion),
    /// Time passes the deadline.
    Expire,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Intrusion {
    /// An old holder signs, but presents an invalid share.
    WithoutShare,
    /// An old holder presents their share, but signs with a key that is not in the roster.
    WithoutSignature,
    /// An old holder's consent in another's name.
    ConsentOfAnother,
    /// A confirmation in this new holder's name, signed with a different key.
    ConfirmationOfAnother,
    /// This new holder's confirmation of another proposal.
    OtherProposal,
    /// A new holder, who is not an old holder, signs their own waiver.
    OwnWaiver,
    /// One old holder signs waivers for this new holder in every old holder's name.
    ManyNames,
}

/// Everything that an open reshare exposes, with one bit for each holder's answer.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
struct ObservedReshare {
    consents: u16,
    confirmed: u16,
    /// Four bits of signers for each new holder.
    waivers: u16,
    over: bool,
    finishes: bool,
}

#[derive(Clone, Debug)]
struct State {
    shown: ObservedReshare,
    fault: Option<&'static str>,
    path: Vec<Action>,
}

impl PartialEq for State {
    fn eq(&self, other: &Self) -> bool {
        (self.shown, self.fault) == (other.shown, other.fault)
    }
}

impl Eq for State {}

impl Hash for State {
    fn hash<H: Hasher>(&self, state: &mut H) {
        (self.shown, self.fault).hash(state);
    }
}

struct ReshareModel {
    fixture: ReshareFixture,
    old: (u8, u8),
    new: (u8, u8),
    proposal: SignedProposal,
    node_signature: NodeSignature,
    shares: Vec<Zeroizing<Vec<u8>>>,
    confirmations: Vec<NewShareConfirmation>,
    elsewhere: Vec<NewShareConfirmation>,
    waivers: Vec<Vec<ConfirmationWaiver>>,
    signatures: Vec<ManifestSignature>,
}

impl ReshareModel {
    fn new(old: (u8, u8), new: (u8, u8)) -> Self {
        let fixture = ReshareFixture::new(old, new);
        let other = ReshareFixture::new(old, new);
        let manifest = fixture.reshare.manifest();
        let signature = node_sign(&node_key(), &manifest.signed_bytes());
        let node_signature = NodeSignature {
            node: manifest.node_keys[0].node.clone(),
            signature: HolderSignature::from_bytes(signature.try_into().unwrap()),
        };
        let share = |number| Zeroizing::new(fixture.new_share(number).encoded().to_vec());
        let signature = |number: &HolderSecrets| {
            HolderAgreement::assumed(number, &fixture.reviewed())
                .sign_successor()
                .unwrap()
        };
        Self {
            old,
            new,
            proposal: fixture.reshare.proposal().clone(),
            node_signature,
            shares: (1..=new.1).map(share).collect(),
            confirmations: (1..=new.1).map(|n| fixture.confirmation_of(n)).collect(),
            elsewhere: (1..=new.1).map(|n| other.confirmation_of(n)).collect(),
            waivers: (1..=old.1)
                .map(|signer| (1..=new.1).map(|n| fixture.waiver_of(signer, n)).collect())
                .collect(),
            signatures: fixture.old.holders.iter().map(signature).collect(),
            fixture,
        }
    }

    /// A freshly opened reshare, in its own session.
    fn begin(&self) -> ReshareStateMachine {
        let slots = self.shares.iter().zip(&self.fixture.plan.unlock.holders);
        let slots = slots
            .zip(1..)
            .map(|((encoded, planned), number)| NewShareSlot {
                kind: quorum::SetKind::Unlock,
                index: index(number),
                encoded: encoded.clone(),
                holder: planned.clone(),
            });
        ReshareStateMachine::begin(ReshareInputs {
            session: open_session(&self.fixture.old, self.fixture.opened),
            chain: self.fixture.old.chain.clone(),
            proposal: self.proposal.clone(),
            node_signature: self.node_signature.clone(),
            shares: slots.collect(),
        })
    }

    fn play(&self, reshare: &mut ReshareStateMachine, action: Action) {
        let at = |number: u8| usize::from(number) - 1;
        // Other tests check the reply. Only the effect matters here.
        match action {
            Action::Expire => {
                reshare.expire(reshare.deadline());
            }
            Action::Consent(number) => {
                let share = self.fixture.old.shares[at(number)].encode();
                let envelope = self.envelope(reshare, number, &share);
                let _ =
                    reshare.consent(&envelope, &self.signatures[at(number)], self.fixture.opened);
            }
            Action::Confirm(number) => {
                let _ = reshare.confirm(&self.confirmations[at(number)]);
            }
            Action::Waive(signer, absent) => {
                let _ = reshare.waive(&self.waivers[at(signer)][at(absent)]);
            }
            Action::Intrude(number, how) => self.intrude(reshare, number, how),
        }
    }

    fn intrude(&self, reshare: &mut ReshareStateMachine, number: u8, how: Intrusion) {
        let at = usize::from(number) - 1;
        let good = |reshare: &ReshareStateMachine| {
            let share = self.fixture.old.shares[at].encode();
            self.envelope(reshare, number, &share)
        };
        let opened = self.fixture.opened;
        match how {
            Intrusion::WithoutShare => {
                let mut share = self.fixture.old.shares[at].encode();
                share[80] ^= 1;
                let envelope = self.envelope(reshare, number, &share);
                let _ = reshare.consent(&envelope, &self.signatures[at], opened);
            }
            Intrusion::WithoutSignature => {
                let mut forged = self.signatures[at].clone();
                forged.signature = self.confirmations[0].signature;
                let _ = reshare.consent(&good(reshare), &forged, opened);
            }
            Intrusion::ConsentOfAnother => {
                let mut envelope = good(reshare);
                let next = number % self.old.1 + 1;
                envelope.index = index(next);
                envelope.holder = self.fixture.old.holders[usize::from(next) - 1]
                    .name()
                    .to_name();
                let mut signature = self.signatures[at].clone();
                signature.index = envelope.index;
                signature.name = envelope.holder.clone();
                let _ = reshare.consent(&envelope, &signature, opened);
            }
            Intrusion::ConfirmationOfAnother => {
                let mut forged = self.confirmations[at].clone();
                forged.signature = self.elsewhere[at].signature;
                let _ = reshare.confirm(&forged);
            }
            Intrusion::OtherProposal => {
                let _ = reshare.confirm(&self.elsewhere[at]);
            }
            Intrusion::OwnWaiver => {
                let mut forged = self.waivers[0][at].clone();
                forged.signature = self.confirmations[at].signature;
                let _ = reshare.waive(&forged);
            }
            Intrusion::ManyNames => {
                for signer in 2..=self.old.1 {
                    let mut forged = self.waivers[0][at].clone();
                    forged.signer = index(signer);
                    let _ = reshare.waive(&forged);
                }
            }
        }
    }

    fn envelope(&self, reshare: &ReshareStateMachine, number: u8, share: &[u8]) -> ShareEnvelope {
        let holder = &self.fixture.old.holders[usize::from(number) - 1];
        crate::unlock::testing::forge(
            &reshare.session().document().session,
            index(number),
            holder,
            share,
        )
    }

    fn show(&self, reshare: &mut ReshareStateMachine) -> ObservedReshare {
        let bit = |index: ShareIndex| 1 << (index.get() - 1);
        let waiver =
            |waiver: &ConfirmationWaiver| bit(waiver.signer) << (4 * (waiver.index.get() - 1));
        ObservedReshare {
            consents: reshare.consented().map(|holder| bit(holder.index)).sum(),
            confirmed: reshare.confirmed().map(|holder| bit(holder.index)).sum(),
            waivers: reshare.waivers().map(waiver).sum(),
            over: reshare.expire(self.fixture.opened),
            finishes: reshare.finish(self.fixture.opened).is_ok(),
        }
    }

    /// The expected state after `action`, computed from the rules without the state machine.
    fn expected(&self, before: ObservedReshare, action: Action) -> ObservedReshare {
        let mut after = before;
        match action {
            // Expiry stops only consents. Accepting confirmations and waivers afterwards does no harm.
            Action::Consent(number) if !before.over => after.consents |= 1 << (number - 1),
            Action::Confirm(number) => after.confirmed |= 1 << (number - 1),
            Action::Waive(signer, absent) => {
                after.waivers |= 1 << (signer - 1) << (4 * (absent - 1));
            }
            Action::Expire => after.over = true,
            Action::Consent(_) | Action::Intrude(..) => {}
        }
        let settled = |number: u8| {
            let signers = after.waivers >> (4 * (number - 1)) & 15;
            after.confirmed >> (number - 1) & 1 == 1 || signers.count_ones() >= self.old.0.into()
        };
        after.finishes = !after.over
            && after.consents.count_ones() >= self.old.0.into()
            && after.confirmed.count_ones() >= self.new.0.into()
            && (1..=self.new.1).all(settled);
        after
    }
}

fn index(number: u8) -> ShareIndex {
    ShareIndex::new(number).unwrap()
}

impl Model for ReshareModel {
    type State = State;
    type Action = Action;

    fn init_states(&self) -> Vec<State> {
        vec![State {
            shown: self.show(&mut self.begin()),
            fault: None,
            path: Vec::new(),
        }]
    }

    fn actions(&self, _: &State, actions: &mut Vec<Action>) {
        use Intrusion::{
            ConfirmationOfAnother, ConsentOfAnother, ManyNames, OtherProposal, OwnWaiver,
            WithoutShare, WithoutSignature,
        };
        actions.push(Action::Expire);
        for old in 1..=self.old.1 {
            actions.push(Action::Consent(old));
            actions.extend([WithoutShare, WithoutSignature].map(|how| Action::Intrude(old, how)));
            if self.old.1 > 1 {
                actions.push(Action::Intrude(old, ConsentOfAnother));
            }
            actions.extend((1..=self.new.1).map(|new| Action::Waive(old, new)));
        }
        for new in 1..=self.new.1 {
            actions.push(Action::Confirm(new));
            let intrusions = [ConfirmationOfAnother, OtherProposal, OwnWaiver, ManyNames];
            actions.extend(intrusions.map(|how| Action::Intrude(new, how)));
        }
    }

    fn next_state(&self, last: &State, action: Action) -> Option<State> {
        let mut reshare = self.begin();
        for earlier in &last.path {
            self.play(&mut reshare, *earlier);
        }
        self.play(&mut reshare, action);
        let shown = self.show(&mut reshare);
        let fault = match shown == self.expected(last.shown, action) {
            true => None,
            false if matches!(action, Action::Intrude(..)) => Some("a stranger's word counted"),
            false => Some("a word did not do what it must, and that alone"),
        };
        (shown != last.shown || fault.is_some()).then(|| State {
            shown,
            fault,
            path: [last.path.as_slice(), &[action]].concat(),
        })
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![
            Property::always("every word does what it must", |_: &Self, state: &State| {
                state.fault.is_none()
            }),
            Property::always(
                "fewer than M old holders finish nothing",
                |model: &Self, state: &State| {
                    !state.shown.finishes || state.shown.consents.count_ones() >= model.old.0.into()
                },
            ),
            Property::always(
                "fewer than M new holders who opened their shares finish nothing",
                |model: &Self, state: &State| {
                    !state.shown.finishes
                        || state.shown.confirmed.count_ones() >= model.new.0.into()
                },
            ),
            Property::always("its end is for ever", |_: &Self, state: &State| {
                !(state.shown.over && state.shown.finishes)
            }),
            Property::sometimes("it finishes", |_: &Self, state: &State| {
                state.shown.finishes
            }),
        ]
    }
}

/// Fewer than M new shares open nothing, and old shares do not open the new set.
#[test]
fn what_came_of_it_opens_with_m_new_shares_and_with_no_old_one() {
    for m in 1..=3u8 {
        let mut fixture = ReshareFixture::new((2, 3), (m, 3));
        for number in [1, 2] {
            fixture.consent(number);
        }
        for number in 1..=3 {
            let confirmation = fixture.confirmation_of(number);
            fixture.reshare.confirm(&confirmation).unwrap();
        }
        let late = fixture.opened + Duration::from_secs(600);
        let successor = fixture.reshare.finish(fixture.opened).unwrap();
        assert!(fixture.reshare.finish(late).is_err());
        for present in 0..8_u8 {
            let mut collector = quorum::ShareCollector::new(&successor.chain);
            for number in 1..=3 {
                let old = &fixture.old.shares[usize::from(number) - 1];
                assert!(!collector.offer(old.index(), &old.encode()).is_accepted());
                if present >> (number - 1) & 1 == 1 {
                    let share = fixture.new_share(number);
                    collector.offer(share.share().index(), share.encoded());
                }
            }
            let enough = present.count_ones() >= m.into();
            assert_eq!(collector.combine().is_ok(), enough, "{m} {present:b}");
        }
    }
}

mod slow {
    use super::*;

    #[test]
    fn no_reachable_state_finishes_without_m_on_both_sides_or_heeds_an_unknown_signer() {
        let mut sizes = vec![
            ((1, 1), (1, 2)),
            ((1, 1), (2, 2)),
            ((1, 2), (1, 1)),
            ((2, 2), (1, 1)),
        ];
        if std::env::var_os("DTA_TEST_LONG").is_some() {
            sizes.extend([
                ((1, 2), (1, 2)),
                ((2, 2), (2, 2)),
                ((2, 3), (2, 2)),
                ((1, 2), (2, 3)),
            ]);
        }
        for (old, new) in sizes {
            let fixture = ReshareModel::new(old, new);
            let checked = fixture.checker().threads(2).spawn_bfs().join();
            checked.assert_properties();
            let words = u32::from(old.1) + u32::from(new.1) + u32::from(old.1) * u32::from(new.1);
            // Every combination of answers is reached, both before and after expiry.
            assert_eq!(
                checked.unique_state_count(),
                2 * 2_usize.pow(words),
                "{old:?} {new:?}"
            );
        }
    }
}
