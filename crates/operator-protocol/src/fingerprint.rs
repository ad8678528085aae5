//! Fingerprints: hashes as words to read out. 32 bytes become 24 words from the English BIP-39 list. The last word
//! includes an eight-bit checksum.
//!
//! Use this only for public hashes: nothing here is wiped from memory.

use base::error::{refused, usage};
use base::plural::pluralise;
use bip39::{Error, Language, Mnemonic};

/// How many words a hash has.
pub const WORD_COUNT: usize = 24;
/// Words per screen line, chosen to fit 80 columns.
const WORDS_PER_LINE: usize = 6;

/// Why a text is not a hash in words.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum ParseFingerprintError {
    /// The wrong number of words.
    #[error(
        "found {}, but a 32-byte hash has {WORD_COUNT}",
        pluralise(.0, "word")
    )]
    Count(usize),
    #[error("word {number} ({word}) is not on the BIP-39 list")]
    Unknown {
        /// The word's position, from 1.
        number: usize,
        word: String,
    },
    /// All words are on the list, but the checksum is wrong.
    #[error(
        "every word is on the list, but the checksum is wrong: a word was misheard or two were swapped"
    )]
    Checksum,
}

base::into_error!(ParseFingerprintError => |_| base::ExitKind::Refused);

impl ParseFingerprintError {
    #[must_use]
    pub fn remedy(&self) -> Option<&'static str> {
        Some("read it out again, six words at a time")
    }
}

/// The 24 words of `hash`, separated by single spaces.
#[must_use]
pub fn from_hash(hash: &[u8; 32]) -> String {
    Mnemonic::from_entropy_in(Language::English, hash)
        .expect("32 bytes are an entropy length of BIP-39")
        .words()
        .collect::<Vec<_>>()
        .join(" ")
}

/// The 24 words of `hash`, as four lines of six.
#[must_use]
pub fn lines_from_hash(hash: &[u8; 32]) -> Vec<String> {
    let words = from_hash(hash);
    let words: Vec<_> = words.split(' ').collect();
    words
        .chunks(WORDS_PER_LINE)
        .map(|line| line.join(" "))
        .collect()
}

/// The words of a text, without the numbers and punctuation between them.
pub fn split_words(text: &str) -> impl Iterator<Item = &str> {
    let pieces = text.split(|c: char| !c.is_alphanumeric());
    pieces
        .map(|piece| piece.trim_start_matches(char::is_numeric))
        .filter(|word| !word.is_empty())
}

/// A word's position in the list, ignoring case. Four letters are enough: no two words begin with the same four.
pub fn word_index(word: &str) -> Option<u16> {
    let word = word.to_lowercase();
    let list = Language::English.word_list();
    let at = list.partition_point(|known| *known < word.as_str());
    let known = list.get(at)?;
    let fits = *known == word || (word.len() >= 4 && known.starts_with(&word));
    u16::try_from(at).ok().filter(|_| fits)
}

/// The hash that `text` spells, in whole words or by their first four letters.
pub fn to_hash(text: &str) -> Result<[u8; 32], ParseFingerprintError> {
    let in_full =
        |word| word_index(word).map_or(word, |at| Language::English.word_list()[usize::from(at)]);
    let words: Vec<&str> = split_words(text).map(in_full).collect();
    if words.len() != WORD_COUNT {
        return Err(ParseFingerprintError::Count(words.len()));
    }

    let mnemonic =
        Mnemonic::parse_in_normalized(Language::English, &words.join(" ")).map_err(|error| {
            match error {
                Error::UnknownWord(at) => ParseFingerprintError::Unknown {
                    number: at + 1,
                    word: words[at].chars().take(40).collect(),
                },
                _ => ParseFingerprintError::Checksum,
            }
        })?;

    let (entropy, length) = mnemonic.to_entropy_array();
    entropy[..length]
        .try_into()
        .map_err(|_| ParseFingerprintError::Checksum)
}

/// The first words of a hash, as somebody has heard and typed them: whole, or by their first four letters.
#[derive(Debug)]
pub struct TypedFingerprint(Vec<Option<u16>>);

impl TypedFingerprint {
    /// Reads `needed` words or more. `reader` is who has read them out. No error repeats the text, which may be a
    /// passphrase that was typed out of habit.
    pub fn parse(text: &str, needed: usize, reader: &str) -> base::Result<Self> {
        let typed: Vec<_> = split_words(text).map(word_index).collect();
        let again = format!("have {reader} read the fingerprint again, six words at a time");

        if typed.len() < needed {
            let what = format!(
                "found {}, but {needed} are needed",
                pluralise(typed.len(), "word")
            );
            return Err(usage(what).remedy_is(again));
        }
        if let Some(at) = typed.iter().position(Option::is_none) {
            let what = format!("word {} is not on the word list", at + 1);
            return Err(refused(what).remedy_is(again));
        }

        Ok(Self(typed))
    }

    /// Whether the words of `hash` begin with these. Never tells which word differs.
    #[must_use]
    pub fn is_prefix_of(&self, hash: &base::Hash) -> bool {
        let all = from_hash(&hash.0);
        Vec::from_iter(split_words(&all).map(word_index)).starts_with(&self.0)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn the_published_vectors_of_bip39_are_met() {
        // github.com/trezor/python-mnemonic, vectors.json.
        assert_eq!(from_hash(&[0; 32]), format!("{}art", "abandon ".repeat(23)));
        assert_eq!(
            from_hash(&[0x7f; 32]),
            "legal winner thank year wave sausage worth useful legal winner thank year wave sausage worth useful legal \
             winner thank year wave sausage worth title"
        );
        assert_eq!(from_hash(&[0xff; 32]), format!("{}vote", "zoo ".repeat(23)));
    }

    #[test]
    fn the_word_that_is_wrong_is_named() {
        let words = from_hash(&[7; 32]);
        let mut wrong: Vec<_> = words.split(' ').collect();
        wrong[4] = "aliso";
        assert_eq!(
            to_hash(&wrong.join(" ")).unwrap_err().to_string(),
            "word 5 (aliso) is not on the BIP-39 list"
        );
        assert_eq!(
            to_hash("abandon art").unwrap_err().to_string(),
            "found 2 words, but a 32-byte hash has 24"
        );
        let swapped = format!("{}abandon", "zoo ".repeat(23));
        assert_eq!(to_hash(&swapped), Err(ParseFingerprintError::Checksum));
    }

    #[test]
    fn lines_have_six_words_and_fit_the_screen() {
        let lines = lines_from_hash(&[0x7f; 32]);
        assert_eq!(lines.len(), 4);
        assert!(
            lines
                .iter()
                .all(|line| line.split(' ').count() == 6 && line.len() < 72)
        );
    }

    proptest! {
        #[test]
        fn words_and_hash_are_one(hash: [u8; 32]) {
            let words = from_hash(&hash);
            prop_assert_eq!(to_hash(&words.to_uppercase().replace(' ', "  \n")).unwrap(), hash);
        }
    }
}
