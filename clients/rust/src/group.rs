//! A group: D-TAs that hold threshold shares of one key, so that any t parties can serve.
//!
//! ```toml
//! [group]
//! threshold = 2
//! commitment = "96 hex digits"     # of the whole key
//!
//! [[dta]]
//! number = 1                       # its party; all machines of a party have the same
//! ```

use std::collections::{BTreeMap, BTreeSet};

use mpin::Commitment;
use mpin::group::check_group;
use wire::api::{PermitDate, RevocationInfo, Suite};

use crate::config::{ConfigError, DtaPins, KeyPin};
use crate::revoke::DtaAnswer;

/// The `[group]` of a `customer.toml`, with each member's number. The commitments of any `threshold` parties
/// interpolate to the group's.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DtaGroup {
    threshold: u8,
    whole_key: KeyPin,
    numbers: BTreeMap<String, u8>,
}

impl DtaGroup {
    /// Validates a group's configuration. `numbers` has the party of each of `dtas`, in the same order.
    pub(crate) fn validate(
        threshold: u8,
        commitment: Commitment,
        dtas: &[DtaPins],
        numbers: &[Option<u8>],
    ) -> Result<Self, ConfigError> {
        let mut members = Vec::new();
        let mut suite = None;
        for (dta, number) in dtas.iter().zip(numbers) {
            let refuse =
                |key, reason: &str| ConfigError::value(format!("dta {}: {key}", dta.name), reason);
            let number = number
                .ok_or_else(|| refuse("number", "every member of a group needs a party number"))?;
            let [pin] = Vec::from_iter(dta.keys.values())[..] else {
                return Err(refuse(
                    "keys",
                    "a member of a group must have exactly one key, which is its threshold share",
                ));
            };
            if *suite.get_or_insert(pin.suite) != pin.suite {
                return Err(refuse(
                    "keys",
                    "all members of a group must have the same suite",
                ));
            }
            members.push((number, pin.commitment));
        }

        check_group(threshold, &commitment, &members)
            .map_err(|error| ConfigError::value("group", error.to_string()))?;

        let names = dtas.iter().map(|dta| dta.name.clone());
        Ok(Self {
            threshold,
            whole_key: KeyPin {
                suite: suite.expect("a group has members"),
                commitment,
            },
            numbers: names
                .zip(members.iter().map(|(number, _)| *number))
                .collect(),
        })
    }

    /// How many parties are needed.
    pub fn threshold(&self) -> u8 {
        self.threshold
    }

    /// How many parties there are.
    pub fn parties(&self) -> u8 {
        self.numbers.values().copied().max().unwrap_or(0)
    }

    /// The commitment to the whole key. No split changes it.
    pub fn commitment(&self) -> Commitment {
        self.whole_key.commitment
    }

    /// The suite of the key.
    pub fn suite(&self) -> Suite {
        self.whole_key.suite
    }

    /// The number of the member with this name.
    pub fn number_of(&self, dta: &str) -> Option<u8> {
        self.numbers.get(dta).copied()
    }

    /// How many more parties may be down if only these members serve. Negative if they are already too few.
    pub fn spare<'a>(&self, serving: impl IntoIterator<Item = &'a str>) -> i32 {
        let parties = serving.into_iter().filter_map(|dta| self.number_of(dta));
        let parties = BTreeSet::from_iter(parties).len();
        i32::try_from(parties).expect("at most 8") - i32::from(self.threshold)
    }

    /// The first day on which no t parties give a permit, by the members' answers to a revocation. `None` while some t
    /// parties still would.
    pub fn in_force(&self, answers: &[DtaAnswer<RevocationInfo>]) -> Option<PermitDate> {
        self.in_force_by(|dta| {
            let (_, answer) = answers.iter().find(|(name, _)| name == dta)?;
            Some(answer.as_ref().ok()?.effective_from)
        })
    }

    /// As [`Self::in_force`], with each member's effective day from `day_of`. A party refuses once all its machines do,
    /// and k - t + 1 parties that refuse leave fewer than t.
    pub(crate) fn in_force_by(
        &self,
        day_of: impl Fn(&str) -> Option<PermitDate>,
    ) -> Option<PermitDate> {
        let of_party = |party| {
            let machines = self.numbers.iter().filter(|(_, number)| **number == party);
            let days: Option<Vec<_>> = machines.map(|(dta, _)| day_of(dta)).collect();
            days?.into_iter().max()
        };

        let mut days: Vec<_> = (1..=self.parties()).filter_map(of_party).collect();
        days.sort_unstable();
        days.get(usize::from(self.parties() - self.threshold))
            .copied()
    }
}
