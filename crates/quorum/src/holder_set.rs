//! A set of holders: who they are, how many are needed, and the commitments of their shares.

use std::fmt;

use base::plural::pluralise;
use serde::{Deserialize, Serialize};

use crate::feldman::FeldmanCommitments;
use crate::ids::{Epoch, SetId, ShareIndex, Threshold, ThresholdError};
use crate::quorum_secret::DomainPublicKey;
use crate::signing::HolderKey;
use crate::validated_text::{AgeRecipient, Name};

/// What a set is for. Each kind has its own M and N and its own holders, as on a Luna HSM.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum SetKind {
    /// Unlocks the D-TA (Luna's black key).
    Unlock,
    /// Holds the HSM's SO PIN (Luna's blue key).
    Admin,
    /// Recovers from a backup without the HSM (Luna's red key).
    Domain,
}

impl SetKind {
    /// Every kind, in the order in which they are dealt.
    pub const ALL: [Self; 3] = [Self::Unlock, Self::Admin, Self::Domain];

    /// As written in plans and manifests: `unlock`, `admin` or `domain`.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Unlock => "unlock",
            Self::Admin => "admin",
            Self::Domain => "domain",
        }
    }

    /// What messages call the set.
    pub fn noun(self) -> &'static str {
        match self {
            Self::Unlock => "unlock set",
            Self::Admin => "admin set",
            Self::Domain => "recovery quorum",
        }
    }

    /// The word that messages put before "share" or "holder".
    pub fn adjective(self) -> &'static str {
        match self {
            Self::Unlock => "unlock",
            Self::Admin => "admin",
            Self::Domain => "recovery",
        }
    }

    /// What M holders of this set can do. The text follows "together they" or "they can".
    pub fn privilege(self) -> &'static str {
        match self {
            Self::Unlock => "unlock this authority",
            Self::Admin => "hold the security officer's PIN of its HSM",
            Self::Domain => "recover it from a backup without its HSM",
        }
    }
}

/// The stored name, for file names and TOML tables. Messages use [`SetKind::noun`] or [`SetKind::adjective`].
impl fmt::Display for SetKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

/// One holder of a roster.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Holder {
    /// The holder's position in the roster, which is also the share's index.
    pub index: ShareIndex,
    /// The holder's name, as on the ceremony's screens.
    pub name: Name,
    /// The Ed25519 key that verifies this holder's signatures.
    pub sign_key: HolderKey,
    /// This holder's shares are encrypted to this recipient.
    pub recipient: AgeRecipient,
}

/// One set of shares: the threshold, the N holders in index order, and the M commitments.
///
/// In JSON, an object with `set_id`, `epoch`, `m`, `n`, `roster` and `commitments`.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(try_from = "HolderSetFields", into = "HolderSetFields")]
pub struct HolderSet {
    set_id: SetId,
    epoch: Epoch,
    threshold: Threshold,
    roster: Vec<Holder>,
    commitments: FeldmanCommitments,
}

impl HolderSet {
    /// Builds a set, and checks that its parts are consistent.
    ///
    /// # Errors
    /// When the roster does not hold exactly the indexes `1..=n` in order, two holders share a name,
    /// a signing key or a recipient, or there are not exactly M commitments.
    pub fn new(
        set_id: SetId,
        epoch: Epoch,
        threshold: Threshold,
        roster: Vec<Holder>,
        commitments: FeldmanCommitments,
    ) -> Result<Self, HolderSetError> {
        if roster.len() != usize::from(threshold.n()) {
            return Err(HolderSetError::RosterSize {
                have: roster.len(),
                n: threshold.n(),
            });
        }

        for (holder, index) in roster.iter().zip(threshold.indexes()) {
            if holder.index != index {
                return Err(HolderSetError::RosterOrder {
                    name: holder.name.clone(),
                    have: holder.index,
                    want: index,
                });
            }
        }
        ensure_distinct_holders(&roster)?;

        if commitments.m() != threshold.m() {
            return Err(HolderSetError::Commitments {
                have: commitments.m(),
                m: threshold.m(),
            });
        }

        Ok(Self {
            set_id,
            epoch,
            threshold,
            roster,
            commitments,
        })
    }

    pub fn set_id(&self) -> SetId {
        self.set_id
    }

    /// This set under another id.
    pub(crate) fn with_id(self, set_id: SetId) -> Self {
        Self { set_id, ..self }
    }

    pub fn epoch(&self) -> Epoch {
        self.epoch
    }

    /// M of N.
    pub fn threshold(&self) -> Threshold {
        self.threshold
    }

    /// The N holders; the one at position `i` has index `i + 1`.
    pub fn roster(&self) -> &[Holder] {
        &self.roster
    }

    /// The holder with this index.
    pub fn holder(&self, index: ShareIndex) -> Option<&Holder> {
        self.roster.get(usize::from(index.get()) - 1)
    }

    /// The holder who signs with this key.
    pub fn holder_by_key(&self, key: &HolderKey) -> Option<&Holder> {
        self.roster.iter().find(|holder| holder.sign_key == *key)
    }

    /// The commitments against which each share is verified.
    pub fn commitments(&self) -> &FeldmanCommitments {
        &self.commitments
    }
}

/// The recovery quorum, with the public half of the key that its holders share.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct DomainSet {
    pub set: HolderSet,
    /// Every master secret is escrowed to this key.
    pub public_key: DomainPublicKey,
}

/// Why the parts of a set are inconsistent.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum HolderSetError {
    #[error(transparent)]
    Threshold(#[from] ThresholdError),
    /// The roster does not have N holders.
    #[error("the list of holders has {}, but N is {n}", pluralise(have, "holder"))]
    RosterSize {
        /// Holders in the roster.
        have: usize,
        n: u8,
    },
    /// The indexes are not 1..=N in order.
    #[error("{name} has index {have} but is at position {want} in the list of holders")]
    RosterOrder {
        /// The first misplaced holder.
        name: Name,
        have: ShareIndex,
        want: ShareIndex,
    },
    /// Two holders have the same name, signing key or recipient.
    #[error("{first} and {second} have the same {what}")]
    DuplicateHolder {
        first: Name,
        second: Name,
        /// What is the same: `name`, `signing key` or `recipient`.
        what: &'static str,
    },
    /// The set does not have M commitments.
    #[error("there are {have} commitments, but M is {m}")]
    Commitments {
        /// Commitments in the set.
        have: u8,
        m: u8,
    },
}

fn ensure_distinct_holders(roster: &[Holder]) -> Result<(), HolderSetError> {
    for (at, first) in roster.iter().enumerate() {
        for second in &roster[at + 1..] {
            let what = if first.name == second.name {
                "name"
            } else if first.sign_key == second.sign_key {
                "signing key"
            } else if first.recipient == second.recipient {
                "recipient"
            } else {
                continue;
            };

            return Err(HolderSetError::DuplicateHolder {
                first: first.name.clone(),
                second: second.name.clone(),
                what,
            });
        }
    }

    Ok(())
}

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct HolderSetFields {
    set_id: SetId,
    epoch: Epoch,
    m: u8,
    n: u8,
    roster: Vec<Holder>,
    commitments: FeldmanCommitments,
}

impl TryFrom<HolderSetFields> for HolderSet {
    type Error = HolderSetError;

    fn try_from(set: HolderSetFields) -> Result<Self, HolderSetError> {
        let threshold = Threshold::new(set.m, set.n)?;
        Self::new(
            set.set_id,
            set.epoch,
            threshold,
            set.roster,
            set.commitments,
        )
    }
}

impl From<HolderSet> for HolderSetFields {
    fn from(set: HolderSet) -> Self {
        Self {
            set_id: set.set_id,
            epoch: set.epoch,
            m: set.threshold.m(),
            n: set.threshold.n(),
            roster: set.roster,
            commitments: set.commitments,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{TestSet, rng};

    fn rebuilt(change: impl FnOnce(&mut HolderSetFields)) -> String {
        let mut fields = HolderSetFields::from(TestSet::new(2, 3, &mut rng(1)).set);
        change(&mut fields);
        HolderSet::try_from(fields).unwrap_err().to_string()
    }

    #[test]
    fn a_set_whose_parts_do_not_fit_is_refused_and_says_where() {
        assert_eq!(
            rebuilt(|set| set.m = 4),
            "4 of 3 can never be reached: M must not be more than N"
        );
        assert_eq!(
            rebuilt(|set| set.n = 4),
            "the list of holders has 3 holders, but N is 4"
        );
        assert_eq!(
            rebuilt(|set| set.roster.swap(0, 1)),
            "holder 2 has index 2 but is at position 1 in the list of holders"
        );
        assert_eq!(
            rebuilt(|set| set.m = 3),
            "there are 2 commitments, but M is 3"
        );
    }

    #[test]
    fn two_holders_with_one_name_key_or_recipient_are_refused() {
        assert_eq!(
            rebuilt(|set| set.roster[2].name = set.roster[0].name.clone()),
            "holder 1 and holder 1 have the same name"
        );
        assert_eq!(
            rebuilt(|set| set.roster[2].sign_key = set.roster[1].sign_key),
            "holder 2 and holder 3 have the same signing key"
        );
        assert_eq!(
            rebuilt(|set| set.roster[1].recipient = set.roster[0].recipient.clone()),
            "holder 1 and holder 2 have the same recipient"
        );
    }
}
