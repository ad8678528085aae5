//! Phrases that count a log's entries, for messages.

use base::plural::{pluralise, pluralise_with};

pub(super) fn entries(number: u64) -> String {
    pluralise(number, "entry")
}

/// States that the first `signed` of `size` entries match what was signed. Claims nothing about the rest.
pub(super) fn describe_signed(signed: u64, size: u64) -> String {
    match signed == size {
        true => "the entries match what was signed".to_owned(),
        false => format!(
            "the first {} what was signed",
            pluralise_with(signed, "entry matches", "entries match")
        ),
    }
}
