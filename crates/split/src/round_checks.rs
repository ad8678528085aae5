//! The checks of each round's messages that need no secret. Members make them, and so does the customer's tool.

use base::{Hash, json, sha256};
use mpin::group::{PolynomialCommitment, check_group};
use mpin::{Commitment, KnowledgeProof};
use serde_json::json;
use wire::api::{AuthorityIdHex, CommitmentHex};

use crate::{
    DealingMessage, OpeningMessage, ShareBackedUpMessage, ShareReadyMessage, SignedSplitMessage,
    SplitMessage, SplitOrder, SplitRefusal,
};

/// How long a [`ShareBackedUpMessage`] counts. After that, its sender may have dropped a threshold share whose split seemed abandoned.
const MAX_BACKED_UP_AGE_SECONDS: u64 = 3_600;
/// How far another machine's clock may be ahead.
pub(crate) const MAX_CLOCK_SKEW_SECONDS: u64 = 60;

/// Dealings that passed the public checks.
pub(crate) struct VerifiedDealings {
    pub(crate) transcript: Hash,
    /// Each dealer's polynomial.
    pub(crate) polynomials: Vec<PolynomialCommitment>,
}

impl SplitOrder {
    /// Checks that every member has opened. Returns the hash of the openings.
    pub fn check_openings(
        &self,
        openings: &[SignedSplitMessage<OpeningMessage>],
    ) -> Result<Hash, SplitRefusal> {
        let keys = self.verify_messages(self.member_ids(), openings)?;
        Ok(hash_of(
            "dta split openings v1",
            &json!({ "split": self.hash(), "openings": keys }),
        ))
    }

    /// Checks all of the dealings but their encrypted values. Returns the transcript.
    pub fn check_dealings(
        &self,
        openings: &[SignedSplitMessage<OpeningMessage>],
        dealings: &[SignedSplitMessage<DealingMessage>],
    ) -> Result<Hash, SplitRefusal> {
        Ok(self
            .verify_polynomials(self.check_openings(openings)?, dealings)?
            .transcript)
    }

    pub(crate) fn verify_polynomials(
        &self,
        openings: Hash,
        dealings: &[SignedSplitMessage<DealingMessage>],
    ) -> Result<VerifiedDealings, SplitRefusal> {
        let dealings =
            self.verify_messages(self.dealers.iter().map(|dealer| dealer.authority), dealings)?;

        let mut published = Vec::new();
        for (dealer, dealing) in self.dealers.iter().zip(&dealings) {
            let refuse =
                |check, reason: &str| SplitRefusal::for_member(check, dealer.authority, reason);
            if dealing.openings != openings {
                return Err(refuse(
                    "same-openings",
                    "the D-TA distributed its key in response to different opening messages",
                ));
            }
            if dealing.commitments.len() != usize::from(self.threshold) {
                return Err(refuse(
                    "commitments",
                    "its number of commitments differs from the threshold",
                ));
            }

            let commitments = dealing
                .commitments
                .iter()
                .map(parse_commitment)
                .collect::<Result<Vec<_>, _>>();
            let commitments = commitments.map_err(|error| refuse("commitments", &error))?;
            if commitments[0] != self.contribution(dealer)? {
                return Err(refuse(
                    "first-commitment",
                    "the D-TA distributed a secret other than its key",
                ));
            }

            if dealing.values.len() != self.members.len() {
                return Err(refuse(
                    "value",
                    "it did not send exactly one value to each member",
                ));
            }
            published.push(commitments);
        }

        let polynomials = || {
            published
                .iter()
                .map(|commitments| PolynomialCommitment::new(commitments))
        };
        let sum = PolynomialCommitment::sum(polynomials()).ok_or_else(|| {
            SplitRefusal::new(
                "degree",
                "the highest-degree commitments sum to zero, so fewer parties than the threshold could reconstruct the key",
            )
        })?;

        let shares = self.members.iter().map(|member| {
            let zero = || {
                SplitRefusal::for_member(
                    "group",
                    member.authority,
                    "its threshold share would be zero",
                )
            };
            sum.at(member.number).ok_or_else(zero)
        });
        self.check_share_commitments(&shares.collect::<Result<Vec<_>, _>>()?)?;

        let content = json!({ "split": self.hash(), "openings": openings, "dealings": dealings });
        Ok(VerifiedDealings {
            transcript: hash_of("dta split transcript v1", &content),
            polynomials: polynomials().collect(),
        })
    }

    /// Checks that every member has a threshold share from the same dealings, knows it, and that the shares form the
    /// group.
    ///
    /// Without the proofs, a false dealer who knows only the group's commitment would pass at t - 1 numbers.
    pub fn check_readies(
        &self,
        transcript: Hash,
        readies: &[SignedSplitMessage<ShareReadyMessage>],
    ) -> Result<(), SplitRefusal> {
        let mut shares = Vec::new();
        for (member, ready) in self
            .member_ids()
            .zip(self.verify_messages(self.member_ids(), readies)?)
        {
            ensure_same_transcript(member, ready.transcript, transcript)?;
            let share = parse_commitment(&ready.commitment)
                .map_err(|error| SplitRefusal::for_member("group", member, error))?;

            KnowledgeProof::from_bytes(&ready.proof.0)
                .and_then(|proof| {
                    proof.verify(&share, &proof_context(self.hash(), transcript, member))
                })
                .map_err(|_| {
                    SplitRefusal::for_member(
                        "knowledge",
                        member,
                        "the D-TA has not proved knowledge of its threshold share",
                    )
                })?;
            shares.push(share);
        }

        self.check_share_commitments(&shares)
    }

    /// Checks that every member said within the last hour that it keeps its threshold share from the same dealings.
    pub fn check_backed_up(
        &self,
        transcript: Hash,
        kepts: &[SignedSplitMessage<ShareBackedUpMessage>],
        now: u64,
    ) -> Result<(), SplitRefusal> {
        for (member, kept) in self
            .member_ids()
            .zip(self.verify_messages(self.member_ids(), kepts)?)
        {
            ensure_same_transcript(member, kept.transcript, transcript)?;
            if !(now.saturating_sub(MAX_BACKED_UP_AGE_SECONDS)..=now + MAX_CLOCK_SKEW_SECONDS)
                .contains(&kept.at)
            {
                return Err(SplitRefusal::for_member(
                    "fresh",
                    member,
                    "the D-TA has not confirmed within the last hour that it still has its threshold share",
                ));
            }
        }

        Ok(())
    }

    fn check_share_commitments(&self, shares: &[Commitment]) -> Result<(), SplitRefusal> {
        let whole = parse_commitment(&self.commitment)
            .map_err(|error| SplitRefusal::new("group", error))?;
        let numbers = self.members.iter().map(|member| member.number);
        let members: Vec<_> = numbers.zip(shares.iter().copied()).collect();
        check_group(self.threshold, &whole, &members)
            .map_err(|error| SplitRefusal::new("group", error))
    }

    fn member_ids(&self) -> impl Iterator<Item = AuthorityIdHex> {
        self.members.iter().map(|member| member.authority)
    }

    /// What each of the senders said, if each has signed exactly one message for this split.
    fn verify_messages<'m, T: SplitMessage>(
        &self,
        senders: impl Iterator<Item = AuthorityIdHex>,
        messages: &'m [SignedSplitMessage<T>],
    ) -> Result<Vec<&'m T>, SplitRefusal> {
        let split = self.hash();
        let name = T::NAME;
        let mut messages = messages.iter();
        let mut contents = Vec::new();
        for sender in senders {
            let Some(message) = messages
                .next()
                .filter(|message| message.authority == sender)
            else {
                return Err(SplitRefusal::for_member(
                    "complete",
                    sender,
                    format!("its {name} is missing or out of order"),
                ));
            };
            if message.split != split {
                return Err(SplitRefusal::for_member(
                    "signature",
                    sender,
                    format!("its {name} is for another split"),
                ));
            }

            let bytes = message.signed_bytes();
            let mut keys = self
                .member(sender)
                .into_iter()
                .flat_map(|member| &member.node_keys);
            if !keys.any(|key| key.0.verify(&bytes, &message.signature.0).is_ok()) {
                let reason = format!(
                    "its {name} is not signed by any of its node keys in the split proposal"
                );
                return Err(SplitRefusal::for_member("signature", sender, reason));
            }
            contents.push(&message.says);
        }

        match messages.next() {
            None => Ok(contents),
            Some(more) => Err(SplitRefusal::for_member(
                "complete",
                more.authority,
                format!("its {name} is an unexpected extra message"),
            )),
        }
    }
}

fn ensure_same_transcript(
    member: AuthorityIdHex,
    theirs: Hash,
    ours: Hash,
) -> Result<(), SplitRefusal> {
    match theirs == ours {
        true => Ok(()),
        false => Err(SplitRefusal::for_member(
            "transcript",
            member,
            "the D-TA's threshold share was computed from different dealing messages",
        )),
    }
}

fn parse_commitment(commitment: &CommitmentHex) -> Result<Commitment, String> {
    Commitment::from_compressed(commitment.as_bytes()).map_err(|error| error.to_string())
}

/// Hashes the messages' contents. Their signatures are left out, because ECDSA gives a different one each time.
fn hash_of(purpose: &str, content: &serde_json::Value) -> Hash {
    sha256(&[purpose.as_bytes(), b"\n", &json::canonical(content)].concat())
}

/// The context that binds a member's proof of knowledge of its threshold share.
pub(crate) fn proof_context(split: Hash, transcript: Hash, member: AuthorityIdHex) -> Vec<u8> {
    [
        b"dta part proof v1".as_slice(),
        &split.0,
        &transcript.0,
        member.as_bytes(),
    ]
    .concat()
}

/// The `info` of HPKE for the value that a dealer encrypts to a member.
pub(crate) fn value_info(
    split: Hash,
    openings: Hash,
    dealer: AuthorityIdHex,
    member: AuthorityIdHex,
) -> Vec<u8> {
    [
        b"dta part v1".as_slice(),
        &split.0,
        &openings.0,
        dealer.as_bytes(),
        member.as_bytes(),
    ]
    .concat()
}
