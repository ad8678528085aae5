//! Rate limits for a customer's requests.

use serde::{Deserialize, Serialize};

use super::{PolicyError, PolicyOperation};

/// A rate limit: a sustained rate per minute, and a burst size. Each time permit counts separately.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(try_from = "Unchecked", into = "Unchecked")]
pub struct PolicyRateLimit {
    per_minute: u32,
    burst: u32,
}

impl PolicyRateLimit {
    /// The upper limit for both numbers. No machine reaches it.
    pub const MAX: u32 = 10_000_000;

    /// Both numbers must be 1 to [`PolicyRateLimit::MAX`].
    ///
    /// # Errors
    /// [`PolicyError::Rate`] for a number outside that range.
    pub fn new(per_minute: u32, burst: u32) -> Result<Self, PolicyError> {
        for (name, value) in [("per_minute", per_minute), ("burst", burst)] {
            if !(1..=Self::MAX).contains(&value) {
                return Err(PolicyError::Rate { name, value });
            }
        }
        Ok(Self { per_minute, burst })
    }

    /// The default rate. It covers the busiest day of a bank with a million users, but does not let one customer starve
    /// the others.
    pub const fn default_for(operation: PolicyOperation) -> Self {
        let (per_minute, burst) = match operation {
            PolicyOperation::ClientShare => (6_000, 1_000),
            PolicyOperation::ServerShare => (600, 100),
            PolicyOperation::TimePermit => (60_000, 31_000),
        };
        Self { per_minute, burst }
    }

    /// The lower rate and the lower burst of the two.
    pub(super) fn slower(self, other: Self) -> Self {
        Self {
            per_minute: self.per_minute.min(other.per_minute),
            burst: self.burst.min(other.burst),
        }
    }

    /// The sustained rate.
    pub fn per_minute(self) -> u32 {
        self.per_minute
    }

    /// How many are allowed at once after an idle period.
    pub fn burst(self) -> u32 {
        self.burst
    }
}

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct Unchecked {
    per_minute: u32,
    burst: u32,
}

impl TryFrom<Unchecked> for PolicyRateLimit {
    type Error = PolicyError;

    fn try_from(rate: Unchecked) -> Result<Self, PolicyError> {
        Self::new(rate.per_minute, rate.burst)
    }
}

impl From<PolicyRateLimit> for Unchecked {
    fn from(rate: PolicyRateLimit) -> Self {
        Self {
            per_minute: rate.per_minute,
            burst: rate.burst,
        }
    }
}
