//! The wall clock, and timestamps with millisecond resolution.

use std::fmt;
use std::str::FromStr;
use std::time::{SystemTime, UNIX_EPOCH};

use serde::de::Error as _;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use time::format_description::well_known::Rfc3339;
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

/// A start parses the time of every log entry, and the parsers of the crate `time` take several times as many instructions.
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

/// Parses the start of a period on a command line. A day begins at midnight.
pub fn parse_since(text: &str) -> Result<Timestamp, &'static str> {
    parse_argument(text, 0)
}

/// Parses the exclusive end of a period on a command line. A day is included.
pub fn parse_until(text: &str) -> Result<Timestamp, &'static str> {
    parse_argument(text, 86_400_000)
}

/// Takes a day, what `date -I` prints for minutes or finer, and a time as `dta` prints it. A time without a zone
/// could be local, so it must have the form of the auditor's report, which is in UTC.
fn parse_argument(text: &str, millis_into_day: u64) -> Result<Timestamp, &'static str> {
    let text = text.trim().to_ascii_uppercase();
    let text = text.replace(" UTC", "Z").replace(',', ".");
    let (day, time) = text.split_once(['T', ' ']).unwrap_or((&text, "00:00Z"));
    let is_from_a_report = text.contains(' ') && time.len() == "HH:MM:SS".len();

    let (clock, zone) = match time.find(['Z', '+', '-']) {
        Some(at) => time.split_at(at),
        None if is_from_a_report => (time, "Z"),
        None => (time, ""),
    };
    let seconds = if clock.len() == "HH:MM".len() {
        ":00"
    } else {
        ""
    };

    let moment = OffsetDateTime::parse(&format!("{day}T{clock}{seconds}{zone}"), &Rfc3339)
        .map_err(
            |_| "expected a day such as 2026-11-20 or a time such as 2026-11-20T18:48:00Z (UTC)",
        )?;
    let millis = u64::try_from(moment.unix_timestamp_nanos() / 1_000_000).unwrap_or(0);
    let added = if day == text { millis_into_day } else { 0 };
    Ok(Timestamp::from_unix_millis(millis + added))
}

/// Refuses `--since` and `--until` if nothing lies between them. A check of that period would pass without looking.
pub fn check_period(since: Option<Timestamp>, until: Option<Timestamp>) -> crate::Result {
    match since.zip(until) {
        Some((since, until)) if since >= until => {
            let what = format!("the range from {since} to {until} is empty");
            Err(crate::error::usage(what).remedy_is("pass the earlier time to --since"))
        }
        _ => Ok(()),
    }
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

    #[test]
    fn a_day_on_a_command_line_is_included_at_both_ends() {
        let since = parse_since("2026-11-30");
        let until = parse_until("2026-11-30");
        assert_eq!(since.unwrap().to_string(), "2026-11-30T00:00:00.000Z");
        assert_eq!(until.unwrap().to_string(), "2026-12-01T00:00:00.000Z");

        assert!(check_period(since.ok(), until.ok()).is_ok());
        assert!(check_period(until.ok(), since.ok()).is_err());
        assert!(check_period(since.ok(), since.ok()).is_err());
    }

    #[test]
    fn a_time_on_a_command_line_is_read_as_date_and_dta_print_it() {
        for parse in [parse_since, parse_until] {
            for text in [
                "2026-11-20T18:48:00.000Z",
                "2026-11-20t18:48:00z",
                "2026-11-20T19:48:00+01:00",
                "2026-11-20T13:48-05:00",
                "2026-11-20T18:48:00,000000000+00:00",
                "2026-11-20 18:48:00",
                " 2026-11-20 18:48 UTC ",
            ] {
                let read = parse(text).unwrap().to_string();
                assert_eq!(read, "2026-11-20T18:48:00.000Z", "{text}");
            }
            for wrong in [
                "",
                "yesterday",
                "20.11.2026",
                "2026-02-30",
                "2026-11-20 18:48 CET",
                "2026-11-20 18:48",
                "2026-11-20T18:48:00",
            ] {
                assert!(parse(wrong).is_err(), "{wrong}");
            }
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
