//! A member's side of a split.
//!
//! Until its threshold share is stored, a member keeps everything in [`PendingSplit`], which is memory only. The last two
//! rounds need nothing but the stored [`ThresholdShareRecord`], so they survive a restart and ignore the order's `expires`.

use base::hpke::{self, HpkePrivateKey};
use base::{Hash, Hex};
use mpin::MasterSecret;
use wire::api::{AuthorityIdHex, CommitmentHex, KeyVersion, Suite};
use wire::keys::VerifyingKey;
use zeroize::Zeroizing;

use crate::messages::SplitRound;
use crate::round_checks::{MAX_CLOCK_SKEW_SECONDS, proof_context, value_info};
use crate::{
    AttestedMember, DealingMessage, EncryptedDealtValue, OpeningMessage, ShareBackedUpMessage,
    ShareReadyMessage, SplitDealer, SplitOrder, SplitRefusal, SplitRoundRequest, SplitWaitReason,
    ThresholdShareRecord, UnsignedMemberAnswer,
};

/// The facts about this D-TA and one customer, at one moment.
pub struct LocalMemberState<'a> {
    pub authority: AuthorityIdHex,
    pub customer: &'a str,
    /// The node keys of the current manifest, first the one that signs.
    pub node_keys: Vec<VerifyingKey>,
    /// The suites that manifest and policy allow.
    pub suites: Vec<Suite>,
    /// The customer's keys in service.
    pub keys: Vec<ServedMasterKey<'a>>,
    /// The registry's generation.
    pub generation: u64,
    /// The registry's generation in the last backup.
    pub backup_generation: Option<u64>,
    /// The split that M holders have signed for, while their session is open.
    pub consent: Option<Hash>,
    /// The current time, in Unix seconds.
    pub now: u64,
}

/// A master key in service.
pub struct ServedMasterKey<'a> {
    pub version: KeyVersion,
    pub suite: Suite,
    pub commitment: CommitmentHex,
    pub threshold_share: Option<ThresholdShareRecord>,
    /// The order that made the threshold share. Earlier releases did not store it.
    pub order: Option<&'a SplitOrder>,
    pub secret: &'a MasterSecret,
}

/// What the authority must do for a request.
#[derive(Debug)]
pub enum SplitAction {
    /// Send this answer, once a checkpoint covers the log.
    Reply(UnsignedMemberAnswer),
    /// The key has been dealt. End the holders' consent, log it, and ask again.
    Dealt(Hash),
    /// Store this as the customer's next master key, log it, and ask again.
    Store(ThresholdShareRecord, MasterSecret),
    /// In one transaction, mark the threshold share as finished and wipe the other keys. Log it, and ask again.
    Finish {
        share: KeyVersion,
        wipe: Vec<KeyVersion>,
    },
}

/// One customer's split that has not given this member a threshold share yet. Dropping it wipes the member's HPKE key.
#[derive(Default)]
pub struct PendingSplit {
    /// The order that the customer sent last. It has no effect until an operator joins it.
    offered: Option<SplitOrder>,
    joined: Option<JoinedSplitState>,
}

struct JoinedSplitState {
    order: SplitOrder,
    names: Vec<String>,
    key: HpkePrivateKey,
    /// A dealer deals once. A repeated request gets the same dealing.
    dealing: Option<DealingMessage>,
}

impl PendingSplit {
    /// The order that waits for the operator.
    pub fn offered(&self) -> Option<&SplitOrder> {
        self.offered.as_ref()
    }

    /// The order that the operator has joined, and the members' names.
    pub fn joined(&self) -> Option<(&SplitOrder, &[String])> {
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
    pub fn check_joinable(
        &self,
        local: &LocalMemberState<'_>,
        split: Hash,
        parties: &[Vec<AttestedMember>],
    ) -> Result<(SplitOrder, Vec<String>), SplitRefusal> {
        let joined = self.joined().map(|(order, _)| order);
        let mut known = joined.into_iter().chain(&self.offered);
        let Some(order) = known.find(|order| order.hash() == split) else {
            return Err(SplitRefusal::new(
                "words",
                "the customer's newest split proposal has a different fingerprint",
            ));
        };

        local.check_new_order(order)?;
        Ok((order.clone(), order.verify_parties(parties)?))
    }

    /// Joins an order that has passed [`Self::check_joinable`], and leaves any other. Joining the same order again keeps this
    /// member's opening, which is its HPKE public key.
    pub fn join(&mut self, order: SplitOrder, names: Vec<String>) -> Result<(), SplitRefusal> {
        self.offered.take_if(|offered| *offered == order);
        if let Some(joined) = self.joined.as_mut().filter(|joined| joined.order == order) {
            joined.names = names;
            return Ok(());
        }

        let mut random = Zeroizing::new([0; 32]);
        getrandom::fill(random.as_mut()).map_err(no_randomness)?;
        let key = HpkePrivateKey::derive(&random);

        self.joined = Some(JoinedSplitState {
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
    pub fn answer(
        &mut self,
        local: &LocalMemberState<'_>,
        request: &SplitRoundRequest,
    ) -> Result<SplitAction, SplitRefusal> {
        let order = &request.order;
        let split = request.order.hash();
        let round = request
            .round()
            .ok_or_else(|| SplitRefusal::new("complete", SplitRoundRequest::ROUNDS))?;

        // The stored threshold share is all that the last two rounds need, so they work after a restart or an expiry.
        if let Some((served, share)) = local
            .threshold_shares()
            .find(|(_, share)| share.split == split)
        {
            self.joined.take_if(|joined| joined.order == *order);
            return local.answer_with_share(round, request, served, share);
        }
        if matches!(round, SplitRound::Keep | SplitRound::Finish) {
            return Err(local.refuse(
                "part",
                "the D-TA has no active threshold share from this split",
            ));
        }

        local.check_new_order(order)?;

        // The customer's signing key alone can only offer an order. Nothing is dealt or stored until an operator joins.
        let Some(joined) = self.joined.as_mut().filter(|joined| joined.order == *order) else {
            if round != SplitRound::Open {
                let reason = "it has not joined this split, or was locked or restarted since";
                return Err(local.refuse("joined", reason));
            }
            self.offered = Some(order.clone());
            return Ok(SplitAction::Reply(UnsignedMemberAnswer::Waiting(
                SplitWaitReason::Operator,
            )));
        };

        match round {
            SplitRound::Deal => joined.deal(local, request),
            SplitRound::Store => joined.receive(local, request),
            _ => Ok(SplitAction::Reply(joined.open(local))),
        }
    }
}

impl JoinedSplitState {
    fn opening(&self) -> OpeningMessage {
        OpeningMessage {
            key: Hex(self.key.public()),
        }
    }

    fn open(&self, local: &LocalMemberState<'_>) -> UnsignedMemberAnswer {
        // No dealer deals without every opening. Otherwise the other dealers' values would reach a new machine of this
        // party before the party's holders have signed, and those values are worth as much as a threshold share.
        let needs_consent = self.order.dealer(local.authority).is_some()
            && self.order.is_one_of_several(local.authority)
            && self.dealing.is_none();
        if needs_consent && local.consent != Some(self.order.hash()) {
            return UnsignedMemberAnswer::Waiting(SplitWaitReason::Holders);
        }
        UnsignedMemberAnswer::Opening(self.opening())
    }

    /// Checks that the request's openings include this member's current one, and returns their hash.
    fn check_openings(
        &self,
        local: &LocalMemberState<'_>,
        request: &SplitRoundRequest,
    ) -> Result<Hash, SplitRefusal> {
        let hash = self.order.check_openings(&request.openings)?;
        let own = request
            .openings
            .iter()
            .find(|opening| opening.authority == local.authority);

        // A member's HPKE key is only in memory. Nobody could decrypt values that are dealt to an
        // opening from before a restart.
        match own.is_some_and(|own| own.says == self.opening()) {
            true => Ok(hash),
            false => Err(local.refuse(
                "own-opening",
                "the opening message attributed to this D-TA is not its current opening message",
            )),
        }
    }

    fn deal(
        &mut self,
        local: &LocalMemberState<'_>,
        request: &SplitRoundRequest,
    ) -> Result<SplitAction, SplitRefusal> {
        let order = &self.order;
        let split = self.order.hash();
        let dealer = order.dealer(local.authority);
        let dealer = dealer.ok_or_else(|| {
            local.refuse(
                "dealers",
                "the D-TA is not a dealer (a member that distributes its key)",
            )
        })?;
        let openings = self.check_openings(local, request)?;

        // The holders' consent covers one dealing. Other openings would send values to a second set of encryption keys.
        if let Some(dealing) = &self.dealing {
            return match dealing.openings == openings {
                true => Ok(SplitAction::Reply(UnsignedMemberAnswer::Dealing(
                    dealing.clone(),
                ))),
                false => Err(local.refuse(
                    "dealt-once",
                    "the D-TA has already distributed its key in response to different opening messages",
                )),
            };
        }

        // Otherwise an operator with the customer's signing key could deal the key to D-TAs of their own.
        if local.consent != Some(split) {
            return Ok(SplitAction::Reply(UnsignedMemberAnswer::Waiting(
                SplitWaitReason::Holders,
            )));
        }

        let secret = local.key_to_deal(order, dealer)?.secret;
        let dealt = secret.deal(&order.weight(dealer), order.threshold, order.parties());
        let dealt = dealt.map_err(no_randomness)?;

        let mut values = Vec::new();
        for (member, opening) in order.members.iter().zip(&request.openings) {
            let value = dealt.values[usize::from(member.number) - 1].to_be_bytes();

            // `info` binds the value to this split, dealer and recipient, so that whoever relays it
            // cannot reuse it elsewhere.
            let info = value_info(split, openings, local.authority, member.authority);
            let sealed =
                hpke::seal(&opening.says.key.0, &info, value.as_slice(), &[]).ok_or_else(|| {
                    SplitRefusal::for_member(
                        "opening",
                        member.authority,
                        "the D-TA's encryption key is weak, so anybody could decrypt messages sent to it",
                    )
                })?;

            let ciphertext = sealed.ciphertext.try_into().expect("32 bytes and a tag");
            values.push(EncryptedDealtValue {
                enc: Hex(sealed.enc),
                ciphertext: Hex(ciphertext),
            });
        }

        let commitments = dealt
            .commitments
            .iter()
            .map(|one| CommitmentHex::from_bytes(one.to_compressed()));
        self.dealing = Some(DealingMessage {
            openings,
            commitments: commitments.collect(),
            values,
        });
        Ok(SplitAction::Dealt(openings))
    }

    /// Decrypts and checks the values that were dealt to this member, and adds them up to its threshold share. A
    /// refusal never shows a value or the key that decrypts it, because that value may be the one point of the
    /// polynomial that a dishonest party lacks.
    fn receive(
        &self,
        local: &LocalMemberState<'_>,
        request: &SplitRoundRequest,
    ) -> Result<SplitAction, SplitRefusal> {
        let order = &self.order;
        let split = self.order.hash();
        let openings = self.check_openings(local, request)?;
        let dealt = order.verify_polynomials(openings, &request.dealings)?;

        let own = request
            .dealings
            .iter()
            .find(|dealing| dealing.authority == local.authority);
        if own.map(|own| &own.says) != self.dealing.as_ref() {
            return Err(local.refuse(
                "own-dealing",
                "the D-TA did not create the dealing message that is attributed to it",
            ));
        }

        let position = order
            .members
            .iter()
            .position(|member| member.authority == local.authority);
        let position = position.expect("a joined order has this member");
        let number = order.members[position].number;

        let mut values = Vec::new();
        for (dealing, polynomial) in request.dealings.iter().zip(&dealt.polynomials) {
            let EncryptedDealtValue { enc, ciphertext } = &dealing.says.values[position];
            let info = value_info(split, openings, dealing.authority, local.authority);
            let value = self.key.open(&enc.0, &info, &ciphertext.0, &[]);

            let value =
                value.and_then(|bytes| MasterSecret::from_be_bytes(bytes.first_chunk()?).ok());

            // Feldman's check: a dishonest dealer could otherwise give this member a value that is
            // not on its polynomial.
            let value = value.filter(|value| Some(value.commitment()) == polynomial.at(number));
            let reason = "the value that it dealt to this member does not fit its commitments";
            values.push(
                value
                    .ok_or_else(|| SplitRefusal::for_member("value", dealing.authority, reason))?,
            );
        }

        let secret = MasterSecret::part_from(values).expect("its commitment is not infinity");
        let dealer = order.dealer(local.authority);
        let share = ThresholdShareRecord {
            split,
            transcript: dealt.transcript,
            created: order.created,
            number,
            threshold: order.threshold,
            commitment: order.commitment,
            generation: local.generation + 1,
            replaces: dealer
                .filter(|dealer| dealer.number.is_none())
                .map(|dealer| dealer.key),
            finished_at: None,
        };
        Ok(SplitAction::Store(share, secret))
    }
}

impl LocalMemberState<'_> {
    /// The threshold share with this version, this member's [`ShareReadyMessage`] message for it, and the keys that finishing its
    /// split would wipe.
    pub fn recall(
        &self,
        key: KeyVersion,
    ) -> Result<(ThresholdShareRecord, ShareReadyMessage, Vec<KeyVersion>), SplitRefusal> {
        let found = self
            .threshold_shares()
            .find(|(served, _)| served.version == key);
        let (served, share) = found.ok_or_else(|| {
            self.refuse(
                "part",
                format!("the D-TA has no active threshold share {key}"),
            )
        })?;
        Ok((
            *share,
            self.ready_message(served, share)?,
            self.superseded_by(share),
        ))
    }

    /// The order that made the group which `order` replaces. That is the group of the threshold share that this D-TA
    /// is to deal, or else of the newest finished one. A new key has no threshold share yet, so its group is compared
    /// with that of the key before it.
    pub fn previous_order(&self, order: &SplitOrder) -> Option<&SplitOrder> {
        let dealt = order.dealer(self.authority).map(|dealer| dealer.key);
        let (served, _) = self
            .threshold_shares()
            .filter(|(served, share)| Some(served.version) == dealt || share.finished_at.is_some())
            .max_by_key(|(served, share)| {
                (
                    Some(served.version) == dealt,
                    share.commitment == order.commitment,
                    share.created,
                )
            })?;
        served.order
    }

    fn ready_message(
        &self,
        served: &ServedMasterKey<'_>,
        share: &ThresholdShareRecord,
    ) -> Result<ShareReadyMessage, SplitRefusal> {
        let context = proof_context(share.split, share.transcript, self.authority);
        let proof = served
            .secret
            .prove_knowledge(&context)
            .map_err(no_randomness)?;

        Ok(ShareReadyMessage {
            transcript: share.transcript,
            key: served.version,
            commitment: served.commitment,
            proof: Hex(proof.to_bytes()),
        })
    }

    fn superseded_by(&self, share: &ThresholdShareRecord) -> Vec<KeyVersion> {
        share.supersedes(&Vec::from_iter(
            self.keys
                .iter()
                .map(|served| (served.version, served.threshold_share)),
        ))
    }

    fn refuse(&self, check: &'static str, reason: impl ToString) -> SplitRefusal {
        SplitRefusal::for_member(check, self.authority, reason)
    }

    fn threshold_shares(
        &self,
    ) -> impl Iterator<Item = (&ServedMasterKey<'_>, &ThresholdShareRecord)> {
        self.keys
            .iter()
            .filter_map(|served| Some((served, served.threshold_share.as_ref()?)))
    }

    /// Checks an order that has not given this member a threshold share yet.
    fn check_new_order(&self, order: &SplitOrder) -> Result<(), SplitRefusal> {
        order.check()?;

        let own = order.member(self.authority);
        let own = own.ok_or_else(|| {
            self.refuse(
                "own-entry",
                "the D-TA is not a member of the proposed group",
            )
        })?;
        let has_signer = own
            .node_keys
            .iter()
            .any(|key| self.node_keys.first() == Some(&key.0));
        if own.customer != self.customer {
            return Err(self.refuse(
                "own-entry",
                "the split proposal lists a different customer name for this D-TA",
            ));
        }

        // The other members accept this D-TA's messages under any key in its entry. With a foreign key there, its owner
        // could forge an opening and receive this member's threshold share.
        if !has_signer
            || !own
                .node_keys
                .iter()
                .all(|key| self.node_keys.contains(&key.0))
        {
            return Err(self.refuse(
                "own-entry",
                "the split proposal does not list this D-TA's current node keys",
            ));
        }

        // An order from the future would stay valid for too long, and its threshold share would
        // block every order until then.
        if order.created > self.now + MAX_CLOCK_SKEW_SECONDS {
            return Err(self.refuse(
                "time",
                "the split proposal is dated in the future, according to this D-TA's clock",
            ));
        }
        if self.now >= order.expires {
            return Err(self.refuse("time", "the split proposal has expired"));
        }

        // Finishing a split keeps the threshold share with the latest `created`, so an older order
        // must not follow a newer one.
        if self
            .threshold_shares()
            .any(|(_, share)| share.created >= order.created)
        {
            return Err(self.refuse(
                "time",
                "the D-TA already has a threshold share from a split proposal that is at least as recent",
            ));
        }

        if !self.suites.contains(&order.suite) {
            return Err(self.refuse(
                "suite",
                format!(
                    "the D-TA does not allow suite {} for this customer",
                    order.suite
                ),
            ));
        }
        if self.threshold_shares().any(|(served, share)| {
            share.commitment == order.commitment && served.suite != order.suite
        }) {
            return Err(self.refuse(
                "suite",
                "the D-TA's threshold share of this key uses a different suite",
            ));
        }

        match order.dealer(self.authority) {
            Some(dealer) => {
                // Refuse a wrong key now, before any holder is asked to consent.
                self.key_to_deal(order, dealer)?;
                order.check_parties_consent(self.previous_order(order))
            }
            // A newcomer has no party yet whose holders could be asked.
            None if self
                .keys
                .iter()
                .all(|served| served.threshold_share.is_none()) =>
            {
                Ok(())
            }
            None => {
                let earlier = self.keys.iter().filter_map(|served| served.order);
                order.check_own_party_consents(own, earlier)
            }
        }
    }

    fn key_to_deal(
        &self,
        order: &SplitOrder,
        dealer: &SplitDealer,
    ) -> Result<&ServedMasterKey<'_>, SplitRefusal> {
        let is_dealt_key = |served: &&ServedMasterKey<'_>| {
            let role = served
                .threshold_share
                .map(|share| (share.number, share.commitment));
            (served.version, served.commitment, served.suite)
                == (dealer.key, dealer.commitment, order.suite)
                && role == dealer.number.map(|number| (number, order.commitment))
        };

        let reason = || {
            format!(
                "the D-TA has no active key {} that matches the split proposal",
                dealer.key
            )
        };
        self.keys
            .iter()
            .find(is_dealt_key)
            .ok_or_else(|| self.refuse("own-key", reason()))
    }

    fn answer_with_share(
        &self,
        round: SplitRound,
        request: &SplitRoundRequest,
        served: &ServedMasterKey<'_>,
        share: &ThresholdShareRecord,
    ) -> Result<SplitAction, SplitRefusal> {
        let order = &request.order;
        let transcript = share.transcript;
        let answer = match round {
            SplitRound::Open | SplitRound::Deal => {
                return Err(self.refuse("dealt-once", "the D-TA already has its threshold share"));
            }
            SplitRound::Store => {
                if order.check_dealings(&request.openings, &request.dealings)? != transcript {
                    return Err(self.refuse(
                        "transcript",
                        "the D-TA's threshold share was computed from different dealing messages",
                    ));
                }
                UnsignedMemberAnswer::Ready(self.ready_message(served, share)?)
            }
            SplitRound::Keep => {
                order.check_readies(transcript, &request.readies)?;

                // This message lets every member wipe its old keys. Without a backup, one lost disk
                // would then lose the threshold share.
                match self.backup_generation >= Some(share.generation) {
                    true => UnsignedMemberAnswer::Kept(ShareBackedUpMessage {
                        transcript,
                        at: self.now,
                    }),
                    false => UnsignedMemberAnswer::Waiting(SplitWaitReason::Backup),
                }
            }
            SplitRound::Finish => {
                // Wiping cannot be undone, so every member must have signed that a backup has its threshold share. The
                // message must be recent, because its sender may since have dropped a share whose split seemed
                // abandoned.
                order.check_backed_up(transcript, &request.kepts, self.now)?;
                let wipe = self.superseded_by(share);
                if share.finished_at.is_none() || !wipe.is_empty() {
                    return Ok(SplitAction::Finish {
                        share: served.version,
                        wipe,
                    });
                }
                UnsignedMemberAnswer::Finished
            }
        };
        Ok(SplitAction::Reply(answer))
    }
}

fn no_randomness(error: impl ToString) -> SplitRefusal {
    SplitRefusal::new("random", error)
}
