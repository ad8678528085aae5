//! Numbers in sentences.

use std::fmt::Display;

/// A number with a noun whose plural is regular: `1 device`, `2 devices`, `2 entries`.
pub fn pluralise(number: impl Display, noun: &str) -> String {
    let plural = match noun.strip_suffix('y') {
        Some(stem) if !stem.ends_with(['a', 'e', 'o', 'u']) => format!("{stem}ies"),
        _ => format!("{noun}s"),
    };
    pluralise_with(number, noun, &plural)
}

/// A number with the words that agree with it: `1 holder is`, `2 holders are`.
pub fn pluralise_with(number: impl Display, one: &str, other: &str) -> String {
    let number = number.to_string();
    let words = if number == "1" { one } else { other };
    format!("{number} {words}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_one_takes_the_singular() {
        let said = [0, 1, 11].map(|number| pluralise(number, "entry"));
        assert_eq!(said, ["0 entries", "1 entry", "11 entries"]);
        assert_eq!(pluralise(2, "master key"), "2 master keys");
    }
}
