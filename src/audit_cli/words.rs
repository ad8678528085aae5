//! Numbers in sentences.

/// A number with its noun: `1 entry`, `2 entries`.
pub(super) fn counted(number: u64, one: &str, more: &str) -> String {
    let what = if number == 1 { one } else { more };
    format!("{number} {what}")
}

pub(super) fn entries(number: u64) -> String {
    counted(number, "entry", "entries")
}

/// States that the first `signed` of `size` entries match what was signed. Claims nothing about the rest.
pub(super) fn which_are_signed(signed: u64, size: u64) -> String {
    match signed == size {
        true => "the entries match what was signed".to_owned(),
        false => format!("the first {signed} entries match what was signed"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_is_one_entry_and_any_other_number_is_of_entries() {
        let said = [0, 1, 2].map(entries);
        assert_eq!(said, ["0 entries", "1 entry", "2 entries"]);
    }
}
