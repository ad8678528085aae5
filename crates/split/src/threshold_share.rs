//! What a member stores beside its threshold share, and which keys a finished split supersedes.

use base::Hash;
use serde::{Deserialize, Serialize};
use wire::api::{CommitmentHex, KeyVersion};

/// Marks a master key as one party's threshold share of a group's key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ThresholdShareRecord {
    /// The hash of the order.
    pub split: Hash,
    /// The hash of the order, the openings and the dealings.
    pub transcript: Hash,
    /// When the order was made, in Unix seconds.
    pub created: u64,
    pub number: u8,
    pub threshold: u8,
    /// The commitment to the group's key.
    pub commitment: CommitmentHex,
    /// The first generation of the registry that has this share. An earlier backup lacks it.
    pub generation: u64,
    /// The ordinary key that this member dealt.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub replaces: Option<KeyVersion>,
    /// When the superseded keys were wiped at this member, in Unix seconds.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub finished_at: Option<u64>,
}

impl ThresholdShareRecord {
    /// The keys that finishing this share's split wipes, out of the customer's `served` ones: the older shares of the
    /// same group, and the ordinary keys that any of them or this one replaces.
    ///
    /// A newer share stays. Its split may be finishing at the other members, and wiping this one there.
    pub fn supersedes(
        &self,
        served: &[(KeyVersion, Option<ThresholdShareRecord>)],
    ) -> Vec<KeyVersion> {
        let is_older = |other: &ThresholdShareRecord| {
            other.commitment == self.commitment
                && (other.created, other.split) < (self.created, self.split)
        };

        let older = served
            .iter()
            .filter_map(|(_, share)| share.as_ref().filter(|share| is_older(share)));
        let replaced: Vec<_> = older
            .chain([self])
            .filter_map(|share| share.replaces)
            .collect();

        let is_superseded = |(key, share): &&(KeyVersion, Option<ThresholdShareRecord>)| match share
        {
            Some(share) => is_older(share),
            None => replaced.contains(key),
        };
        served
            .iter()
            .filter(is_superseded)
            .map(|(key, _)| *key)
            .collect()
    }
}
