//! The customer's order for a split: who hands on the key, and to whom.

use base::{Hash, Hex, json, sha256};
use mpin::Commitment;
use mpin::group::{LagrangeWeight, check_numbers};
use serde::{Deserialize, Serialize};
use wire::api::{AuthorityIdHex, CommitmentHex, KeyVersion, Suite};
use wire::keys::{KeyError, VerifyingKey};

use crate::SplitRefusal;

/// The longest time from `created` to `expires`: seven days.
pub const MAX_ORDER_LIFETIME_SECONDS: u64 = 7 * 86_400;
/// The most node keys of one member, which has one for each HSM.
const MAX_NODE_KEYS: usize = 16;
/// The most characters in a customer's or a member's name.
const MAX_NAME_LEN: usize = 64;

/// A split as the customer wants it. Operators and holders compare the fingerprint of its [hash](SplitOrder::hash).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct SplitOrder {
    /// Random, so that no two orders are the same.
    pub id: Hex<16>,
    /// Unix seconds.
    pub created: u64,
    /// No threshold share is created from this time on.
    pub expires: u64,
    pub suite: Suite,
    /// How many parties will be needed.
    pub threshold: u8,
    /// The commitment to the key. A split never changes it.
    pub commitment: CommitmentHex,
    pub members: Vec<SplitMember>,
    /// The members that hand on the key.
    pub dealers: Vec<SplitDealer>,
}

/// A D-TA of the new group.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct SplitMember {
    pub authority: AuthorityIdHex,
    /// The customer's name at this D-TA.
    pub customer: String,
    /// The keys that may sign its messages.
    pub node_keys: Vec<MemberNodeKey>,
    /// The number of the member's party. All machines of a party have one number, and get the same threshold share.
    pub number: u8,
}

/// A member that hands on one of its keys.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct SplitDealer {
    pub authority: AuthorityIdHex,
    pub key: KeyVersion,
    /// The commitment to that key.
    pub commitment: CommitmentHex,
    /// If that key is a threshold share, its number in the old group.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub number: Option<u8>,
}

/// A node's public key. In JSON, its raw bytes in hex.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct MemberNodeKey(pub VerifyingKey);

impl TryFrom<String> for MemberNodeKey {
    type Error = KeyError;

    fn try_from(text: String) -> Result<Self, KeyError> {
        VerifyingKey::from_hex(&text).map(Self)
    }
}

impl From<MemberNodeKey> for String {
    fn from(key: MemberNodeKey) -> Self {
        key.0.to_hex()
    }
}

/// A D-TA as its own operator described it to this one, without the customer in between.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct AttestedMember {
    /// What this operator calls it.
    pub name: String,
    pub authority: AuthorityIdHex,
    pub node_keys: Vec<MemberNodeKey>,
}

impl SplitOrder {
    /// The name of the split: SHA-256 of the order's canonical JSON.
    pub fn hash(&self) -> Hash {
        sha256(&json::canonical(self))
    }

    /// How many parties the new group has.
    pub fn parties(&self) -> u8 {
        self.members
            .iter()
            .map(|member| member.number)
            .max()
            .unwrap_or(0)
    }

    pub fn member(&self, authority: AuthorityIdHex) -> Option<&SplitMember> {
        self.members
            .iter()
            .find(|member| member.authority == authority)
    }

    pub fn dealer(&self, authority: AuthorityIdHex) -> Option<&SplitDealer> {
        self.dealers
            .iter()
            .find(|dealer| dealer.authority == authority)
    }

    /// Checks all that holds for any member, at any time.
    pub fn check(&self) -> Result<(), SplitRefusal> {
        if !matches!(
            self.expires.checked_sub(self.created),
            Some(1..=MAX_ORDER_LIFETIME_SECONDS)
        ) {
            return Err(SplitRefusal::new(
                "time",
                "a split proposal must be valid for between 1 second and 7 days",
            ));
        }

        let numbers: Vec<_> = self.members.iter().map(|member| member.number).collect();
        check_numbers(self.threshold, &numbers)
            .map_err(|error| SplitRefusal::new("numbers", error))?;
        self.check_members()?;
        self.check_dealers()
    }

    fn check_members(&self) -> Result<(), SplitRefusal> {
        for (at, member) in self.members.iter().enumerate() {
            let earlier = &self.members[..at];
            let shares_a_key = |other: &SplitMember| {
                other
                    .node_keys
                    .iter()
                    .any(|key| member.node_keys.contains(key))
            };

            let reason = if !(1..=MAX_NODE_KEYS).contains(&member.node_keys.len()) {
                format!("it must have 1 to {MAX_NODE_KEYS} node keys")
            } else if !is_name(&member.customer) {
                "the customer's name at this D-TA is not valid".to_owned()
            } else if earlier
                .iter()
                .any(|other| other.authority == member.authority)
            {
                "the D-TA is listed as a member twice".to_owned()
            } else if earlier.iter().any(shares_a_key) {
                "the D-TA has the same node key as another member".to_owned()
            } else {
                continue;
            };

            return Err(SplitRefusal::for_member(
                "members",
                member.authority,
                reason,
            ));
        }

        Ok(())
    }

    fn check_dealers(&self) -> Result<(), SplitRefusal> {
        for (at, dealer) in self.dealers.iter().enumerate() {
            let earlier = &self.dealers[..at];
            let reason = if self.member(dealer.authority).is_none() {
                "the D-TA is listed as a dealer, but not as a member"
            } else if earlier
                .iter()
                .any(|other| other.authority == dealer.authority)
            {
                "it is listed as a dealer twice"
            } else if dealer.number.is_some() != self.dealers[0].number.is_some() {
                "threshold shares and ordinary keys cannot be distributed in the same split"
            } else if dealer.number == Some(0) {
                "a threshold share cannot have party number 0"
            } else if dealer.number.is_some()
                && earlier.iter().any(|other| other.number == dealer.number)
            {
                "another dealer has the same party number in the old group"
            } else {
                continue;
            };
            return Err(SplitRefusal::for_member(
                "dealers",
                dealer.authority,
                reason,
            ));
        }

        let terms = self.dealers.iter().map(|dealer| self.contribution(dealer));
        match Commitment::combine(&terms.collect::<Result<Vec<_>, _>>()?) {
            Ok(sum) if sum.to_compressed() == *self.commitment.as_bytes() => Ok(()),
            _ => Err(SplitRefusal::new(
                "sum",
                "the dealers' keys do not add up to the split proposal's commitment",
            )),
        }
    }

    /// By how much a dealer's key counts towards the whole.
    pub(crate) fn weight(&self, dealer: &SplitDealer) -> LagrangeWeight {
        let numbers = self.dealers.iter().filter_map(|dealer| dealer.number);
        dealer.number.map_or_else(LagrangeWeight::one, |number| {
            LagrangeWeight::of(number, numbers)
        })
    }

    /// The commitment to what this dealer must deal.
    pub(crate) fn contribution(&self, dealer: &SplitDealer) -> Result<Commitment, SplitRefusal> {
        let commitment =
            Commitment::from_compressed(dealer.commitment.as_bytes()).map_err(|error| {
                SplitRefusal::for_member(
                    "dealers",
                    dealer.authority,
                    format!("its commitment: {error}"),
                )
            })?;
        Ok(commitment.times(&self.weight(dealer)))
    }

    /// Checks the order against what the other operators told this one: each party must be exactly the members of one
    /// number. Returns the members' names, in the order's order.
    ///
    /// Every node key of the order must be attested, because later rounds know only the order.
    pub fn verify_parties(
        &self,
        parties: &[Vec<AttestedMember>],
    ) -> Result<Vec<String>, SplitRefusal> {
        let mut named: Vec<(AuthorityIdHex, &str)> = Vec::new();
        for party in parties {
            let mut number = None;
            for AttestedMember {
                name,
                authority,
                node_keys,
            } in party
            {
                let refuse =
                    |reason: String| Err(SplitRefusal::for_member("parties", *authority, reason));
                let Some(member) = self.member(*authority) else {
                    return refuse(format!(
                        "{name:?} is not a member in the customer's split proposal"
                    ));
                };
                if named.iter().any(|(other, _)| other == authority) {
                    return refuse(format!("{name:?} is named twice"));
                }
                if !member.node_keys.iter().all(|key| node_keys.contains(key)) {
                    return refuse(format!(
                        "the split proposal has a node key that is missing from the file of {name:?}"
                    ));
                }

                let machines = self.machines(member.number);
                if *number.get_or_insert(member.number) != member.number
                    || machines.count() != party.len()
                {
                    return refuse(format!(
                        "the split proposal puts {name:?} into a party with different machines than you specified"
                    ));
                }

                named.push((*authority, name));
            }
        }

        let name_of =
            |member: &SplitMember| match named.iter().find(|(id, _)| *id == member.authority) {
                Some((_, name)) => Ok((*name).to_owned()),
                None => Err(SplitRefusal::for_member(
                    "parties",
                    member.authority,
                    "the D-TA is a member of the group, but is not assigned to a party",
                )),
            };

        let names = self
            .members
            .iter()
            .map(name_of)
            .collect::<Result<Vec<_>, _>>()?;
        check_names(self, &names)?;
        Ok(names)
    }
}

/// Checks that there is one name for each member, which a person can tell from the others.
pub fn check_names(order: &SplitOrder, names: &[String]) -> Result<(), SplitRefusal> {
    if names.len() != order.members.len() {
        return Err(SplitRefusal::new(
            "parties",
            "each member must have exactly one name",
        ));
    }

    for (at, (name, member)) in names.iter().zip(&order.members).enumerate() {
        if !is_name(name) || names[..at].contains(name) {
            let reason = format!(
                "each member needs a name of its own, of 1 to {MAX_NAME_LEN} letters, digits, dots, hyphens and underscores"
            );
            return Err(SplitRefusal::for_member(
                "parties",
                member.authority,
                reason,
            ));
        }
    }

    Ok(())
}

fn is_name(text: &str) -> bool {
    let is_allowed = |c: char| c.is_alphanumeric() || ".-_".contains(c);
    (1..=MAX_NAME_LEN).contains(&text.chars().count()) && text.chars().all(is_allowed)
}
