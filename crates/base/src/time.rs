//! The wall clock, and timestamps with millisecond resolution.

use std::fmt;
use std::str::FromStr;
use std::time::{SystemTime, UNIX_EPOCH};

use serde::de::Error as _;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use time::{Date, Month, OffsetDateTime};

/// The last millisecond that has a four-digit year: 9999-12-31T23:59:59.999Z.
const LAST_MILLISECOND: u64 = 253_402_300_799_999;

/// Seconds since 1970-01-01 UTC. A clock before that reads as 0, which every signature check refuses.
pub fn unix_seconds() -> u64 {
    SystemTime::now()
        .duration_since(UNIX_EPOCH)
        .map_or(0, |since| since.as_secs())
}

/// A moment in UTC with millisecond resolution, between 1970 and the year 9999.
///
/// Written as RFC 3339 in exactly 24 characters, `2026-11-20T18:48:00.123Z`, so that the texts sort chronologically.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Timestamp(u64);

/// A text is not a timestamp in the format that entries use.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("expected a UTC time such as 2026-11-20T18:48:00.123Z")]
pub struct TimestampError;

impl Timestamp {
    /// Converts milliseconds since 1970-01-01. Later times are clamped to the end of the year 9999.
    pub fn from_unix_millis(millis: u64) -> Self {
        Self(millis.min(LAST_MILLISECOND))
    }

    /// Milliseconds since 1970-01-01.
    pub fn unix_millis(self) -> u64 {
        self.0
    }

    /// Whole seconds since 1970-01-01.
    pub fn unix_seconds(self) -> u64 {
        self.0 / 1000
    }
}

impl fmt::Display for Timestamp {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let seconds = i64::try_from(self.0 / 1000).expect("the year is at most 9999");
        let moment =
            OffsetDateTime::from_unix_timestamp(seconds).expect("the year is at most 9999");
        write!(
            formatter,
            "{:04}-{:02}-{:02}T{:02}:{:02}:{:02}.{:03}Z",
            moment.year(),
            u8::from(moment.month()),
            moment.day(),
            moment.hour(),
            moment.minute(),
            moment.second(),
            self.0 % 1000
        )
    }
}

impl FromStr for Timestamp {
    type Err = TimestampError;

    fn from_str(text: &str) -> Result<Self, TimestampError> {
        parse(text.as_bytes()).ok_or(TimestampError)
    }
}

fn parse(text: &[u8]) -> Option<Timestamp> {
    let shape = b"dddd-dd-ddTdd:dd:dd.dddZ";
    let fits = text.len() == shape.len()
        && text.iter().zip(shape).all(|(byte, want)| match want {
            b'd' => byte.is_ascii_digit(),
            _ => byte == want,
        });
    if !fits {
        return None;
    }
    let number = |from: usize, to: usize| {
        text[from..to]
            .iter()
            .fold(0_u16, |value, digit| value * 10 + u16::from(digit - b'0'))
    };
    let small = |from: usize| number(from, from + 2) as u8;
    let month = Month::try_from(small(5)).ok()?;
    let date = Date::from_calendar_date(i32::from(number(0, 4)), month, small(8)).ok()?;
    let moment = date
        .with_hms_milli(small(11), small(14), small(17), number(20, 23))
        .ok()?;
    let seconds = u64::try_from(moment.assume_utc().unix_timestamp()).ok()?;
    Some(Timestamp(seconds * 1000 + u64::from(number(20, 23))))
}

impl Serialize for Timestamp {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

impl<'de> Deserialize<'de> for Timestamp {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        String::deserialize(deserializer)?
            .parse()
            .map_err(D::Error::custom)
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn a_timestamp_has_one_spelling() {
        let moment = Timestamp::from_unix_millis(1_795_200_480_123);
        assert_eq!(moment.to_string(), "2026-11-20T18:48:00.123Z");
        assert_eq!("2026-11-20T18:48:00.123Z".parse(), Ok(moment));
        for wrong in [
            "2026-11-20T18:48:00Z",
            "2026-11-20t18:48:00.123Z",
            "2026-11-20T18:48:00.123+00:00",
            "2026-13-20T18:48:00.123Z",
            "2026-02-30T18:48:00.123Z",
            "2026-11-20T24:00:00.000Z",
            "1969-12-31T23:59:59.999Z",
            "",
        ] {
            assert_eq!(wrong.parse::<Timestamp>(), Err(TimestampError), "{wrong}");
        }
    }

    proptest! {
        #[test]
        fn order_of_texts_is_order_of_moments(a in 0..=LAST_MILLISECOND, b in 0..=LAST_MILLISECOND) {
            let (first, second) = (Timestamp(a), Timestamp(b));
            prop_assert_eq!(first.to_string().cmp(&second.to_string()), a.cmp(&b));
            prop_assert_eq!(first.to_string().parse(), Ok(first));
        }
    }
}
