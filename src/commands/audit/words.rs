//! Phrases that count a log's entries, for messages.

use base::words::{agreeing, counted};

pub(super) fn entries(number: u64) -> String {
    counted(number, "entry")
}

/// States that the first `signed` of `size` entries match what was signed. Claims nothing about the rest.
pub(super) fn which_are_signed(signed: u64, size: u64) -> String {
    match signed == size {
        true => "the entries match what was signed".to_owned(),
        false => format!(
            "the first {} what was signed",
            agreeing(signed, "entry matches", "entries match")
        ),
    }
}
