//! D-TAs in memory that run the real state machine, and a customer's tool for them.

use std::convert::Infallible;

use base::{Hash, Hex, sha256};
use mpin::group::Combine;
use mpin::{Commitment, MasterSecret};
use wire::api::{AuthorityIdHex, CommitmentHex, KeyVersion, Suite};
use wire::keys::{Algorithm, SigningKey, VerifyingKey};

use crate::{
    Answer, Dealer, Held, LIFE_SECONDS, Member, Message, NodeKey, Order, Part, Pending, Refusal,
    Request, Signed, Step, ThisMember, Vouched,
};

pub(super) const NOW: u64 = 1_800_000_000;

pub(super) fn hex(commitment: Commitment) -> CommitmentHex {
    CommitmentHex::from_bytes(commitment.to_compressed())
}

pub(super) struct Key {
    pub(super) version: KeyVersion,
    pub(super) secret: MasterSecret,
    pub(super) part: Option<Part>,
}

pub(super) struct Dta {
    pub(super) id: AuthorityIdHex,
    pub(super) node: SigningKey,
    /// The node keys of this D-TA's other HSMs.
    pub(super) other_nodes: Vec<VerifyingKey>,
    pub(super) keys: Vec<Key>,
    pub(super) suite: Suite,
    pub(super) pending: Pending,
    pub(super) consent: Option<Hash>,
    pub(super) generation: u64,
    pub(super) backed_up: Option<u64>,
    pub(super) now: u64,
}

impl Dta {
    fn new(number: u8) -> Self {
        let algorithm = [Algorithm::Ed25519, Algorithm::EcdsaP256Sha256][usize::from(number % 2)];
        let secret = MasterSecret::random().unwrap();
        Self {
            id: AuthorityIdHex::from_bytes(sha256(&[number]).0),
            node: SigningKey::generate(algorithm).unwrap(),
            other_nodes: Vec::new(),
            keys: vec![Key {
                version: KeyVersion::FIRST,
                secret,
                part: None,
            }],
            suite: Suite::Ro,
            pending: Pending::default(),
            consent: None,
            generation: 1,
            backed_up: None,
            now: NOW,
        }
    }

    pub(super) fn with<T>(&mut self, work: impl FnOnce(&mut Pending, &ThisMember<'_>) -> T) -> T {
        let keys = self.keys.iter().map(|key| Held {
            version: key.version,
            suite: self.suite,
            commitment: hex(key.secret.commitment()),
            part: key.part,
            secret: &key.secret,
        });
        let mut node_keys = vec![self.node.verifying_key().clone()];
        node_keys.extend_from_slice(&self.other_nodes);
        let this = ThisMember {
            authority: self.id,
            customer: "acme",
            node_keys,
            suites: vec![Suite::Ro, Suite::Nu],
            keys: keys.collect(),
            generation: self.generation,
            backed_up: self.backed_up,
            consent: self.consent,
            now: self.now,
        };
        work(&mut self.pending, &this)
    }

    /// Carries out the steps as the authority does.
    pub(super) fn ask(&mut self, request: &Request) -> Result<Answer, Refusal> {
        let request = &Request::parse(&serde_json::to_vec(request).unwrap()).unwrap();
        loop {
            match self.with(|pending, this| pending.answer(this, request))? {
                Step::Say(says) => {
                    let answer =
                        says.signed(request.order.hash(), self.id, |bytes| self.node.sign(bytes));
                    return Ok(answer.unwrap());
                }
                Step::Dealt(_) => self.consent = None,
                Step::Store(part, secret) => {
                    self.generation += 1;
                    let version = KeyVersion::new(self.generation.try_into().unwrap()).unwrap();
                    self.keys.push(Key {
                        version,
                        secret,
                        part: Some(part),
                    });
                }
                Step::Finish { part, wipe } => {
                    self.keys.retain(|key| !wipe.contains(&key.version));
                    let key = self
                        .keys
                        .iter_mut()
                        .find(|key| key.version == part)
                        .unwrap();
                    key.part.as_mut().unwrap().finished_at = Some(self.now);
                }
            }
        }
    }

    pub(super) fn join(&mut self, split: Hash, parties: &[Vec<Vouched>]) -> Result<(), Refusal> {
        self.with(|pending, this| {
            let (order, names) = pending.examine(this, split, parties)?;
            pending.join(order, names)
        })
    }

    /// Signs anything, as a hostile D-TA would.
    pub(super) fn sign<T: Message>(&self, order: &Order, says: T) -> Signed<T> {
        let sign = |bytes: &[u8]| Ok::<_, Infallible>(self.node.sign(bytes).unwrap());
        Signed::new(order.hash(), self.id, says, sign).unwrap()
    }

    fn vouched(&self) -> Vouched {
        Vouched {
            name: self.id.to_string()[..8].to_owned(),
            authority: self.id,
            node_keys: vec![NodeKey(self.node.verifying_key().clone())],
        }
    }
}

/// A customer whose key is the sum of those of the first two D-TAs.
pub(super) struct World {
    pub(super) dtas: Vec<Dta>,
    pub(super) whole: Commitment,
    orders: u8,
}

impl World {
    pub(super) fn new() -> Self {
        let dtas: Vec<_> = (0..5).map(Dta::new).collect();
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
    ) -> Order {
        self.orders += 1;
        let member = |(at, number): &(usize, u8)| Member {
            authority: self.dtas[*at].id,
            customer: "acme".to_owned(),
            node_keys: self.dtas[*at].vouched().node_keys,
            number: *number,
        };
        let dealer = |at: &usize| {
            let key = self.dtas[*at].keys.last().unwrap();
            Dealer {
                authority: self.dtas[*at].id,
                key: key.version,
                commitment: hex(key.secret.commitment()),
                number: key.part.map(|part| part.number),
            }
        };
        let created = NOW - 100 + u64::from(self.orders);
        Order {
            id: Hex([self.orders; 16]),
            created,
            expires: created + LIFE_SECONDS,
            suite: Suite::Ro,
            threshold,
            commitment: hex(self.whole),
            members: members.iter().map(member).collect(),
            dealers: dealers.iter().map(dealer).collect(),
        }
    }

    /// Today's two become 2 of 3.
    pub(super) fn first_order(&mut self) -> Order {
        self.order(2, &[(0, 1), (1, 2), (2, 3)], &[0, 1])
    }

    pub(super) fn of(&mut self, id: AuthorityIdHex) -> &mut Dta {
        self.dtas.iter_mut().find(|dta| dta.id == id).unwrap()
    }

    /// The files that honest operators would have exchanged.
    pub(super) fn parties(&mut self, order: &Order) -> Vec<Vec<Vouched>> {
        let mut parties = vec![Vec::new(); order.parties().into()];
        for member in &order.members {
            parties[usize::from(member.number) - 1].push(self.of(member.authority).vouched());
        }
        parties
    }

    /// Everybody joins, and the dealers' holders sign. Returns the request for the dealings.
    pub(super) fn opened(&mut self, order: &Order) -> Request {
        let first = Request::of(order.clone());
        let parties = self.parties(order);
        let mut next = first.clone();
        for member in &order.members {
            let dta = self.of(member.authority);
            dta.ask(&first).unwrap();
            dta.join(order.hash(), &parties).unwrap();
            dta.consent = Some(order.hash());
            let Ok(Answer::Opening(opening)) = dta.ask(&first) else {
                panic!("no opening")
            };
            next.openings.push(opening);
        }
        next
    }

    /// Returns the request for the readies.
    pub(super) fn dealt(&mut self, order: &Order) -> Request {
        let request = self.opened(order);
        let dealings =
            order
                .dealers
                .iter()
                .map(|dealer| match self.of(dealer.authority).ask(&request) {
                    Ok(Answer::Dealing(dealing)) => dealing,
                    other => panic!("{other:?}"),
                });
        Request {
            dealings: dealings.collect(),
            ..request.clone()
        }
    }

    /// Returns the request for the kepts.
    pub(super) fn ready(&mut self, order: &Order) -> Request {
        let request = self.dealt(order);
        let readies =
            order
                .members
                .iter()
                .map(|member| match self.of(member.authority).ask(&request) {
                    Ok(Answer::Ready(ready)) => ready,
                    other => panic!("{other:?}"),
                });
        Request {
            readies: readies.collect(),
            ..Request::of(order.clone())
        }
    }

    /// Everybody makes a backup. Returns the request to finish.
    pub(super) fn kept(&mut self, request: &Request) -> Request {
        let kepts = request.order.members.iter().map(|member| {
            let dta = self.of(member.authority);
            dta.backed_up = Some(dta.generation);
            match dta.ask(request) {
                Ok(Answer::Kept(kept)) => kept,
                other => panic!("{other:?}"),
            }
        });
        Request {
            kepts: kepts.collect(),
            ..Request::of(request.order.clone())
        }
    }

    pub(super) fn finish(&mut self, ready: &Request) {
        let request = self.kept(ready);
        let order = &ready.order;
        for member in &order.members {
            assert_eq!(
                self.of(member.authority).ask(&request),
                Ok(Answer::Finished(order.hash()))
            );
        }
    }

    /// Whether the newest keys of these D-TAs give the customer's key.
    pub(super) fn serve(&self, dtas: &[usize]) -> bool {
        let part = |at: &usize| {
            let key = self.dtas[*at].keys.last().unwrap();
            (key.part.unwrap().number, key.secret.commitment())
        };
        Commitment::interpolate(&dtas.iter().map(part).collect::<Vec<_>>()) == Ok(self.whole)
    }

    /// The numbers of each D-TA's key versions.
    pub(super) fn versions(&self) -> Vec<Vec<u32>> {
        let of = |dta: &Dta| dta.keys.iter().map(|key| key.version.number()).collect();
        self.dtas.iter().map(of).collect()
    }
}
