//! A member's side of a split.
//!
//! Until its threshold share is stored, a member keeps everything in [`Pending`], which is memory only. The last two
//! rounds need nothing but the stored [`Part`], so they survive a restart and ignore the order's `expires`.

use base::hpke::{self, PrivateKey};
use base::{Hash, Hex};
use mpin::MasterSecret;
use wire::api::{AuthorityIdHex, CommitmentHex, KeyVersion, Suite};
use wire::keys::VerifyingKey;
use zeroize::Zeroizing;

use crate::messages::Round;
use crate::rounds::{CLOCKS_DIFFER, proof_context, value_info};
use crate::{
    Awaited, Dealer, Dealing, Kept, Opening, Order, Part, Ready, Refusal, Request, Says,
    SealedValue, Vouched,
};

/// The facts about this D-TA and one customer, at one moment.
pub struct ThisMember<'a> {
    pub authority: AuthorityIdHex,
    pub customer: &'a str,
    /// The node keys of the current manifest, first the one that signs.
    pub node_keys: Vec<VerifyingKey>,
    /// The suites that manifest and policy allow.
    pub suites: Vec<Suite>,
    /// The customer's keys in service.
    pub keys: Vec<Held<'a>>,
    /// The registry's generation.
    pub generation: u64,
    /// The registry's generation in the last backup.
    pub backed_up: Option<u64>,
    /// The split that M holders have signed for, while their session is open.
    pub consent: Option<Hash>,
    /// The current time, in Unix seconds.
    pub now: u64,
}

/// A master key in service.
pub struct Held<'a> {
    pub version: KeyVersion,
    pub suite: Suite,
    pub commitment: CommitmentHex,
    pub part: Option<Part>,
    pub secret: &'a MasterSecret,
}

/// What the authority must do for a request.
#[derive(Debug)]
pub enum Step {
    /// Send this answer, once a checkpoint covers the log.
    Say(Says),
    /// The key has been dealt. End the holders' consent, log it, and ask again.
    Dealt(Hash),
    /// Store this as the customer's next master key, log it, and ask again.
    Store(Part, MasterSecret),
    /// In one transaction, mark the threshold share as finished and wipe the other keys. Log it, and ask again.
    Finish {
        part: KeyVersion,
        wipe: Vec<KeyVersion>,
    },
}

/// One customer's split that has not given this member a threshold share yet. Dropping it wipes the member's HPKE key.
#[derive(Default)]
pub struct Pending {
    /// The order that the customer sent last. It has no effect until an operator joins it.
    offered: Option<Order>,
    joined: Option<Joined>,
}

struct Joined {
    order: Order,
    names: Vec<String>,
    key: PrivateKey,
    /// A dealer deals once. A repeated request gets the same dealing.
    dealing: Option<Dealing>,
}

impl Pending {
    /// The order that waits for the operator.
    pub fn offered(&self) -> Option<&Order> {
        self.offered.as_ref()
    }

    /// The order that the operator has joined, and the members' names.
    pub fn joined(&self) -> Option<(&Order, &[String])> {
        self.joined
            .as_ref()
            .map(|joined| (&joined.order, joined.names.as_slice()))
    }

    pub fn has_dealt(&self) -> bool {
        self.joined
            .as_ref()
            .is_some_and(|joined| joined.dealing.is_some())
    }

    /// Forgets the offered and the joined order if they have expired.
    pub fn expire(&mut self, now: u64) {
        self.offered.take_if(|order| now >= order.expires);
        self.joined.take_if(|joined| now >= joined.order.expires);
    }

    /// Checks that the operator may join the order with this hash. Returns it, with the members' names.
    pub fn examine(
        &self,
        this: &ThisMember<'_>,
        split: Hash,
        parties: &[Vec<Vouched>],
    ) -> Result<(Order, Vec<String>), Refusal> {
        let joined = self.joined().map(|(order, _)| order);
        let mut known = joined.into_iter().chain(&self.offered);
        let Some(order) = known.find(|order| order.hash() == split) else {
            return Err(Refusal::new(
                "words",
                "the customer's newest order has other words",
            ));
        };

        this.check_new(order)?;
        Ok((order.clone(), order.name_members(parties)?))
    }

    /// Joins an order that has passed [`Self::examine`], and leaves any other. Joining the same order again keeps this
    /// member's opening, which is its HPKE public key.
    pub fn join(&mut self, order: Order, names: Vec<String>) -> Result<(), Refusal> {
        self.offered.take_if(|offered| *offered == order);
        if let Some(joined) = self.joined.as_mut().filter(|joined| joined.order == order) {
            joined.names = names;
            return Ok(());
        }

        let mut random = Zeroizing::new([0; 32]);
        getrandom::fill(random.as_mut()).map_err(no_randomness)?;
        let key = PrivateKey::derive(&random);

        self.joined = Some(Joined {
            order,
            names,
            key,
            dealing: None,
        });
        Ok(())
    }

    /// Leaves the joined split, from which this member can then never get a threshold share.
    pub fn leave(&mut self) {
        self.joined = None;
    }

    /// Decides a request of the customer. A refusal changes nothing.
    pub fn answer(&mut self, this: &ThisMember<'_>, request: &Request) -> Result<Step, Refusal> {
        let order = &request.order;
        let split = request.order.hash();
        let round = request
            .round()
            .ok_or_else(|| Refusal::new("complete", Request::ROUNDS))?;

        if let Some((held, part)) = this.parts().find(|(_, part)| part.split == split) {
            self.joined.take_if(|joined| joined.order == *order);
            return this.answer_with_part(round, request, held, part);
        }
        if matches!(round, Round::Keep | Round::Finish) {
            return Err(this.refuse("part", "it serves no part of this split"));
        }

        this.check_new(order)?;
        let Some(joined) = self.joined.as_mut().filter(|joined| joined.order == *order) else {
            if round != Round::Open {
                let reason = "it has not joined this split, or was locked or restarted since";
                return Err(this.refuse("joined", reason));
            }
            self.offered = Some(order.clone());
            return Ok(Step::Say(Says::Waiting(Awaited::Operator)));
        };

        match round {
            Round::Deal => joined.deal(this, request),
            Round::Store => joined.receive(this, request),
            _ => Ok(Step::Say(Says::Opening(joined.opening()))),
        }
    }
}

impl Joined {
    fn opening(&self) -> Opening {
        Opening {
            key: Hex(self.key.public()),
        }
    }

    /// Checks that the request's openings include this member's current one, and returns their hash.
    fn check_openings(&self, this: &ThisMember<'_>, request: &Request) -> Result<Hash, Refusal> {
        let hash = self.order.check_openings(&request.openings)?;
        let own = request
            .openings
            .iter()
            .find(|opening| opening.authority == this.authority);

        match own.is_some_and(|own| own.says == self.opening()) {
            true => Ok(hash),
            false => Err(this.refuse(
                "own-opening",
                "the opening under its name is not its current one",
            )),
        }
    }

    fn deal(&mut self, this: &ThisMember<'_>, request: &Request) -> Result<Step, Refusal> {
        let order = &self.order;
        let split = self.order.hash();
        let dealer = order.dealer(this.authority);
        let dealer = dealer.ok_or_else(|| this.refuse("dealers", "it is not a dealer"))?;
        let openings = self.check_openings(this, request)?;

        if let Some(dealing) = &self.dealing {
            return match dealing.openings == openings {
                true => Ok(Step::Say(Says::Dealing(dealing.clone()))),
                false => Err(this.refuse("dealt-once", "it has dealt to other openings")),
            };
        }
        if this.consent != Some(split) {
            return Ok(Step::Say(Says::Waiting(Awaited::Holders)));
        }

        let secret = this.key_to_deal(order, dealer)?.secret;
        let dealt = secret.deal(&order.weight(dealer), order.threshold, order.parties());
        let dealt = dealt.map_err(no_randomness)?;

        let mut values = Vec::new();
        for (member, opening) in order.members.iter().zip(&request.openings) {
            let value = dealt.values[usize::from(member.number) - 1].to_be_bytes();
            let info = value_info(split, openings, this.authority, member.authority);
            let sealed =
                hpke::seal(&opening.says.key.0, &info, value.as_slice(), &[]).ok_or_else(|| {
                    Refusal::of(
                        "opening",
                        member.authority,
                        "anybody could open what is sealed to its key",
                    )
                })?;

            let ciphertext = sealed.ciphertext.try_into().expect("32 bytes and a tag");
            values.push(SealedValue {
                enc: Hex(sealed.enc),
                ciphertext: Hex(ciphertext),
            });
        }

        let commitments = dealt
            .commitments
            .iter()
            .map(|one| CommitmentHex::from_bytes(one.to_compressed()));
        self.dealing = Some(Dealing {
            openings,
            commitments: commitments.collect(),
            values,
        });
        Ok(Step::Dealt(openings))
    }

    /// Decrypts and checks the values that were dealt to this member, and adds them up to its threshold share. A
    /// refusal never shows a value or the key that decrypts it, because that value may be the one point of the
    /// polynomial that a dishonest party lacks.
    fn receive(&self, this: &ThisMember<'_>, request: &Request) -> Result<Step, Refusal> {
        let order = &self.order;
        let split = self.order.hash();
        let openings = self.check_openings(this, request)?;
        let dealt = order.dealt(openings, &request.dealings)?;

        let own = request
            .dealings
            .iter()
            .find(|dealing| dealing.authority == this.authority);
        if own.map(|own| &own.says) != self.dealing.as_ref() {
            return Err(this.refuse("own-dealing", "the dealing under its name is not its own"));
        }

        let place = order
            .members
            .iter()
            .position(|member| member.authority == this.authority);
        let place = place.expect("a joined order has this member");
        let number = order.members[place].number;

        let mut values = Vec::new();
        for (dealing, polynomial) in request.dealings.iter().zip(&dealt.polynomials) {
            let SealedValue { enc, ciphertext } = &dealing.says.values[place];
            let info = value_info(split, openings, dealing.authority, this.authority);
            let value = self.key.open(&enc.0, &info, &ciphertext.0, &[]);

            let value =
                value.and_then(|bytes| MasterSecret::from_be_bytes(bytes.first_chunk()?).ok());
            let value = value.filter(|value| Some(value.commitment()) == polynomial.at(number));
            let reason = "the value that it dealt to this member does not fit its commitments";
            values.push(value.ok_or_else(|| Refusal::of("value", dealing.authority, reason))?);
        }

        let secret = MasterSecret::part_from(values).expect("its commitment is not infinity");
        let dealer = order.dealer(this.authority);
        let part = Part {
            split,
            transcript: dealt.transcript,
            created: order.created,
            number,
            threshold: order.threshold,
            commitment: order.commitment,
            generation: this.generation + 1,
            replaces: dealer
                .filter(|dealer| dealer.number.is_none())
                .map(|dealer| dealer.key),
            finished_at: None,
        };
        Ok(Step::Store(part, secret))
    }
}

impl ThisMember<'_> {
    /// The threshold share with this version, this member's [`Ready`] message for it, and the keys that finishing its
    /// split would wipe.
    pub fn recall(&self, key: KeyVersion) -> Result<(Part, Ready, Vec<KeyVersion>), Refusal> {
        let found = self.parts().find(|(held, _)| held.version == key);
        let (held, part) =
            found.ok_or_else(|| self.refuse("part", format!("it serves no part {key}")))?;
        Ok((*part, self.ready(held, part)?, self.superseded_by(part)))
    }

    fn ready(&self, held: &Held<'_>, part: &Part) -> Result<Ready, Refusal> {
        let context = proof_context(part.split, part.transcript, self.authority);
        let proof = held
            .secret
            .prove_knowledge(&context)
            .map_err(no_randomness)?;

        Ok(Ready {
            transcript: part.transcript,
            key: held.version,
            commitment: held.commitment,
            proof: Hex(proof.to_bytes()),
        })
    }

    fn superseded_by(&self, part: &Part) -> Vec<KeyVersion> {
        part.supersedes(&Vec::from_iter(
            self.keys.iter().map(|held| (held.version, held.part)),
        ))
    }

    fn refuse(&self, check: &'static str, reason: impl ToString) -> Refusal {
        Refusal::of(check, self.authority, reason)
    }

    fn parts(&self) -> impl Iterator<Item = (&Held<'_>, &Part)> {
        self.keys
            .iter()
            .filter_map(|held| Some((held, held.part.as_ref()?)))
    }

    /// Checks an order that has not given this member a threshold share yet.
    fn check_new(&self, order: &Order) -> Result<(), Refusal> {
        order.check()?;

        let own = order.member(self.authority);
        let own = own.ok_or_else(|| self.refuse("own-entry", "it is not a member"))?;
        let has_signer = own
            .node_keys
            .iter()
            .any(|key| self.node_keys.first() == Some(&key.0));
        if own.customer != self.customer {
            return Err(self.refuse("own-entry", "the order names another customer there"));
        }
        if !has_signer
            || !own
                .node_keys
                .iter()
                .all(|key| self.node_keys.contains(&key.0))
        {
            return Err(self.refuse("own-entry", "the order does not have its current node keys"));
        }

        if order.created > self.now + CLOCKS_DIFFER {
            return Err(self.refuse("time", "by its clock, the order was made in the future"));
        }
        if self.now >= order.expires {
            return Err(self.refuse("time", "the order has expired"));
        }
        if self.parts().any(|(_, part)| part.created >= order.created) {
            return Err(self.refuse("time", "it has a part from an order that is no older"));
        }

        if !self.suites.contains(&order.suite) {
            return Err(self.refuse(
                "suite",
                format!("it does not allow suite {} for this customer", order.suite),
            ));
        }
        if self
            .parts()
            .any(|(held, part)| part.commitment == order.commitment && held.suite != order.suite)
        {
            return Err(self.refuse("suite", "its part of this key has another suite"));
        }

        match order.dealer(self.authority) {
            Some(dealer) => self.key_to_deal(order, dealer).map(drop),
            None => Ok(()),
        }
    }

    fn key_to_deal(&self, order: &Order, dealer: &Dealer) -> Result<&Held<'_>, Refusal> {
        let is_it = |held: &&Held<'_>| {
            let role = held.part.map(|part| (part.number, part.commitment));
            (held.version, held.commitment, held.suite)
                == (dealer.key, dealer.commitment, order.suite)
                && role == dealer.number.map(|number| (number, order.commitment))
        };

        let reason = || format!("it serves no key {} as the order describes it", dealer.key);
        self.keys
            .iter()
            .find(is_it)
            .ok_or_else(|| self.refuse("own-key", reason()))
    }

    fn answer_with_part(
        &self,
        round: Round,
        request: &Request,
        held: &Held<'_>,
        part: &Part,
    ) -> Result<Step, Refusal> {
        let order = &request.order;
        let transcript = part.transcript;
        let says = match round {
            Round::Open | Round::Deal => {
                return Err(self.refuse("dealt-once", "it already has its part"));
            }
            Round::Store => {
                if order.check_dealings(&request.openings, &request.dealings)? != transcript {
                    return Err(self.refuse("transcript", "its part is from other dealings"));
                }
                Says::Ready(self.ready(held, part)?)
            }
            Round::Keep => {
                order.check_readies(transcript, &request.readies)?;
                match self.backed_up >= Some(part.generation) {
                    true => Says::Kept(Kept {
                        transcript,
                        at: self.now,
                    }),
                    false => Says::Waiting(Awaited::Backup),
                }
            }
            Round::Finish => {
                order.check_kepts(transcript, &request.kepts, self.now)?;
                let wipe = self.superseded_by(part);
                if part.finished_at.is_none() || !wipe.is_empty() {
                    return Ok(Step::Finish {
                        part: held.version,
                        wipe,
                    });
                }
                Says::Finished
            }
        };
        Ok(Step::Say(says))
    }
}

fn no_randomness(error: impl ToString) -> Refusal {
    Refusal::new("random", error)
}
