//! D-TAs in memory that run the real state machine, and a customer's tool for them.

use std::convert::Infallible;

use base::{Hash, Hex, sha256};
use mpin::group::Combine;
use mpin::{Commitment, MasterSecret};
use wire::api::{AuthorityIdHex, CommitmentHex, KeyVersion, Suite};
use wire::keys::{SignatureAlgorithm, SigningKey, VerifyingKey};

use crate::{
    AttestedMember, LocalMemberState, MAX_ORDER_LIFETIME_SECONDS, MemberNodeKey, PendingSplit,
    ServedMasterKey, SignedSplitMessage, SplitAction, SplitAnswer, SplitDealer, SplitMember,
    SplitMessage, SplitOrder, SplitRefusal, SplitRoundRequest, ThresholdShareRecord,
};

pub(super) const NOW: u64 = 1_800_000_000;

pub(super) fn hex(commitment: Commitment) -> CommitmentHex {
    CommitmentHex::from_bytes(commitment.to_compressed())
}

pub(super) struct MemberMasterKey {
    pub(super) version: KeyVersion,
    pub(super) secret: MasterSecret,
    pub(super) part: Option<ThresholdShareRecord>,
    pub(super) order: Option<SplitOrder>,
}

pub(super) struct InMemoryMember {
    pub(super) id: AuthorityIdHex,
    pub(super) node: SigningKey,
    /// The node keys of this D-TA's other HSMs.
    pub(super) other_nodes: Vec<VerifyingKey>,
    pub(super) keys: Vec<MemberMasterKey>,
    pub(super) suite: Suite,
    pub(super) pending: PendingSplit,
    pub(super) consent: Option<Hash>,
    pub(super) generation: u64,
    pub(super) backed_up: Option<u64>,
    pub(super) now: u64,
}

impl InMemoryMember {
    fn new(number: u8) -> Self {
        let algorithm = [
            SignatureAlgorithm::Ed25519,
            SignatureAlgorithm::EcdsaP256Sha256,
        ][usize::from(number % 2)];
        let secret = MasterSecret::random().unwrap();
        Self {
            id: AuthorityIdHex::from_bytes(sha256(&[number]).0),
            node: SigningKey::generate(algorithm).unwrap(),
            other_nodes: Vec::new(),
            keys: vec![MemberMasterKey {
                version: KeyVersion::FIRST,
                secret,
                part: None,
                order: None,
            }],
            suite: Suite::Ro,
            pending: PendingSplit::default(),
            consent: None,
            generation: 1,
            backed_up: None,
            now: NOW,
        }
    }

    pub(super) fn with<T>(
        &mut self,
        work: impl FnOnce(&mut PendingSplit, &LocalMemberState<'_>) -> T,
    ) -> T {
        let keys = self.keys.iter().map(|key| ServedMasterKey {
            version: key.version,
            suite: self.suite,
            commitment: hex(key.secret.commitment()),
            threshold_share: key.part,
            order: key.order.as_ref(),
            secret: &key.secret,
        });
        let mut node_keys = vec![self.node.verifying_key().clone()];
        node_keys.extend_from_slice(&self.other_nodes);
        let this = LocalMemberState {
            authority: self.id,
            customer: "acme",
            node_keys,
            suites: vec![Suite::Ro, Suite::Nu],
            keys: keys.collect(),
            generation: self.generation,
            backup_generation: self.backed_up,
            consent: self.consent,
            now: self.now,
        };
        work(&mut self.pending, &this)
    }

    /// Carries out the steps as the authority does.
    pub(super) fn ask(&mut self, request: &SplitRoundRequest) -> Result<SplitAnswer, SplitRefusal> {
        let request = &SplitRoundRequest::parse(&serde_json::to_vec(request).unwrap()).unwrap();
        loop {
            match self.with(|pending, this| pending.answer(this, request))? {
                SplitAction::Reply(says) => {
                    let answer =
                        says.sign(request.order.hash(), self.id, |bytes| self.node.sign(bytes));
                    return Ok(answer.unwrap());
                }
                SplitAction::Dealt(_) => self.consent = None,
                SplitAction::Store(share, secret) => {
                    self.generation += 1;
                    let version = KeyVersion::new(self.generation.try_into().unwrap()).unwrap();
                    self.keys.push(MemberMasterKey {
                        version,
                        secret,
                        part: Some(share),
                        order: Some(request.order.clone()),
                    });
                }
                SplitAction::Finish { share, wipe } => {
                    self.keys.retain(|key| !wipe.contains(&key.version));
                    let key = self
                        .keys
                        .iter_mut()
                        .find(|key| key.version == share)
                        .unwrap();
                    key.part.as_mut().unwrap().finished_at = Some(self.now);
                }
            }
        }
    }

    pub(super) fn join(
        &mut self,
        split: Hash,
        parties: &[Vec<AttestedMember>],
    ) -> Result<(), SplitRefusal> {
        self.with(|pending, this| {
            let (order, names) = pending.check_joinable(this, split, parties)?;
            pending.join(order, names)
        })
    }

    /// Signs anything, as a hostile D-TA would.
    pub(super) fn sign<T: SplitMessage>(
        &self,
        order: &SplitOrder,
        says: T,
    ) -> SignedSplitMessage<T> {
        let sign = |bytes: &[u8]| Ok::<_, Infallible>(self.node.sign(bytes).unwrap());
        SignedSplitMessage::new(order.hash(), self.id, says, sign).unwrap()
    }

    fn vouched(&self) -> AttestedMember {
        AttestedMember {
            name: self.id.to_string()[..8].to_owned(),
            authority: self.id,
            node_keys: vec![MemberNodeKey(self.node.verifying_key().clone())],
        }
    }
}

/// A customer whose key is the sum of those of the first two D-TAs.
pub(super) struct SplitFixture {
    pub(super) dtas: Vec<InMemoryMember>,
    pub(super) whole: Commitment,
    orders: u8,
}

impl SplitFixture {
    pub(super) fn new() -> Self {
        let dtas: Vec<_> = (0..5).map(InMemoryMember::new).collect();
        let whole = Commitment::sum(&[0, 1].map(|at| dtas[at].keys[0].secret.commitment()));
        Self {
            dtas,
            whole: whole.unwrap(),
            orders: 0,
        }
    }

    /// `members` are D-TAs, each with its number. The `dealers` deal their newest keys.
    pub(super) fn order(
        &mut self,
        threshold: u8,
        members: &[(usize, u8)],
        dealers: &[usize],
    ) -> SplitOrder {
        self.orders += 1;
        let member = |(at, number): &(usize, u8)| SplitMember {
            authority: self.dtas[*at].id,
            customer: "acme".to_owned(),
            node_keys: self.dtas[*at].vouched().node_keys,
            number: *number,
        };
        let dealer = |at: &usize| {
            let key = self.dtas[*at].keys.last().unwrap();
            SplitDealer {
                authority: self.dtas[*at].id,
                key: key.version,
                commitment: hex(key.secret.commitment()),
                number: key.part.map(|share| share.number),
            }
        };
        let created = NOW - 100 + u64::from(self.orders);
        SplitOrder {
            id: Hex([self.orders; 16]),
            created,
            expires: created + MAX_ORDER_LIFETIME_SECONDS,
            suite: Suite::Ro,
            threshold,
            commitment: hex(self.whole),
            members: members.iter().map(member).collect(),
            dealers: dealers.iter().map(dealer).collect(),
        }
    }

    /// The split order that turns the first two D-TAs into a group of 2 of 3.
    pub(super) fn first_order(&mut self) -> SplitOrder {
        self.order(2, &[(0, 1), (1, 2), (2, 3)], &[0, 1])
    }

    pub(super) fn dta_mut(&mut self, id: AuthorityIdHex) -> &mut InMemoryMember {
        self.dtas.iter_mut().find(|dta| dta.id == id).unwrap()
    }

    /// The files that honest operators would have exchanged.
    pub(super) fn parties(&mut self, order: &SplitOrder) -> Vec<Vec<AttestedMember>> {
        let mut parties = vec![Vec::new(); order.parties().into()];
        for member in &order.members {
            parties[usize::from(member.number) - 1].push(self.dta_mut(member.authority).vouched());
        }
        parties
    }

    /// Everybody joins, and the dealers' holders sign. Returns the request for the dealings.
    pub(super) fn collect_openings(&mut self, order: &SplitOrder) -> SplitRoundRequest {
        let first = SplitRoundRequest::first_round(order.clone());
        let parties = self.parties(order);
        let mut next = first.clone();
        for member in &order.members {
            let dta = self.dta_mut(member.authority);
            dta.ask(&first).unwrap();
            dta.join(order.hash(), &parties).unwrap();
            dta.consent = Some(order.hash());
            let Ok(SplitAnswer::Opening(opening)) = dta.ask(&first) else {
                panic!("no opening")
            };
            next.openings.push(opening);
        }
        next
    }

    /// Returns the request for the readies.
    pub(super) fn collect_dealings(&mut self, order: &SplitOrder) -> SplitRoundRequest {
        let request = self.collect_openings(order);
        let dealings =
            order.dealers.iter().map(
                |dealer| match self.dta_mut(dealer.authority).ask(&request) {
                    Ok(SplitAnswer::Dealing(dealing)) => dealing,
                    other => panic!("{other:?}"),
                },
            );
        SplitRoundRequest {
            dealings: dealings.collect(),
            ..request.clone()
        }
    }

    /// Returns the request for the kepts.
    pub(super) fn collect_readies(&mut self, order: &SplitOrder) -> SplitRoundRequest {
        let request = self.collect_dealings(order);
        let readies =
            order.members.iter().map(
                |member| match self.dta_mut(member.authority).ask(&request) {
                    Ok(SplitAnswer::Ready(ready)) => ready,
                    other => panic!("{other:?}"),
                },
            );
        SplitRoundRequest {
            readies: readies.collect(),
            ..SplitRoundRequest::first_round(order.clone())
        }
    }

    /// Everybody makes a backup. Returns the request to finish.
    pub(super) fn back_up_all(&mut self, request: &SplitRoundRequest) -> SplitRoundRequest {
        let kepts = request.order.members.iter().map(|member| {
            let dta = self.dta_mut(member.authority);
            dta.backed_up = Some(dta.generation);
            match dta.ask(request) {
                Ok(SplitAnswer::Kept(kept)) => kept,
                other => panic!("{other:?}"),
            }
        });
        SplitRoundRequest {
            kepts: kepts.collect(),
            ..SplitRoundRequest::first_round(request.order.clone())
        }
    }

    pub(super) fn finish(&mut self, ready: &SplitRoundRequest) {
        let request = self.back_up_all(ready);
        let order = &ready.order;
        for member in &order.members {
            assert_eq!(
                self.dta_mut(member.authority).ask(&request),
                Ok(SplitAnswer::Finished(order.hash()))
            );
        }
    }

    /// Whether the newest keys of these D-TAs give the customer's key.
    pub(super) fn can_serve(&self, dtas: &[usize]) -> bool {
        let share = |at: &usize| {
            let key = self.dtas[*at].keys.last().unwrap();
            (key.part.unwrap().number, key.secret.commitment())
        };
        Commitment::interpolate(&dtas.iter().map(share).collect::<Vec<_>>()) == Ok(self.whole)
    }

    /// The numbers of each D-TA's key versions.
    pub(super) fn versions(&self) -> Vec<Vec<u32>> {
        let of = |dta: &InMemoryMember| dta.keys.iter().map(|key| key.version.number()).collect();
        self.dtas.iter().map(of).collect()
    }
}
