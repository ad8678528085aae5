//! The passphrase that protects a holder's key file. It is never printed, and a weak new passphrase is refused.

use std::fmt;

use age::secrecy::{ExposeSecret, SecretString};
use base::bracketed_paste::without_paste_marks;
#[cfg(unix)]
use base::files::FileError;
use base::plural::pluralise;
use base::{ExitKind, text};
use subtle::ConstantTimeEq;
use unicode_normalization::UnicodeNormalization;
use zeroize::Zeroizing;

/// The minimum number of characters in a new passphrase.
pub const MIN_CHARS: usize = 12;
/// The minimum number of distinct characters in a new passphrase.
pub const MIN_DISTINCT_CHARS: usize = 6;

/// A passphrase. Zeroised on drop; `Debug` prints `Passphrase(..)`.
pub struct Passphrase(SecretString);

/// Why a passphrase is too weak to protect a key, or could not be read.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum PassphraseError {
    /// Fewer than [`MIN_CHARS`] characters.
    #[error(
        "the passphrase has {}; at least {MIN_CHARS} are needed",
        pluralise(.0, "character")
    )]
    Short(usize),
    /// Fewer than [`MIN_DISTINCT_CHARS`] different characters.
    #[error(
        "the passphrase has only {0} different characters; at least {MIN_DISTINCT_CHARS} are needed"
    )]
    TooFewDistinct(usize),
    #[error("the passphrase is too similar to the holder's name")]
    SimilarToName,
    #[error("the passphrase is empty")]
    Empty,
    #[error("the two entries differ")]
    EntriesDiffer,
    #[cfg(unix)]
    #[error("cannot use the passphrase file")]
    File(#[from] FileError),
}

base::into_error!(PassphraseError => PassphraseError::exit);

impl PassphraseError {
    pub fn exit(&self) -> ExitKind {
        match self {
            #[cfg(unix)]
            Self::File(error) => error.exit(),
            _ => ExitKind::Refused,
        }
    }

    #[must_use]
    pub fn remedy(&self) -> Option<&'static str> {
        match self {
            Self::Short(_) | Self::TooFewDistinct(_) | Self::SimilarToName => {
                Some("five or six unrelated words make a good passphrase")
            }
            Self::Empty | Self::EntriesDiffer => Some("enter it again"),
            #[cfg(unix)]
            Self::File(error) => error.remedy(),
        }
    }
}

impl Passphrase {
    /// A passphrase for opening an existing file. Accepts any non-empty text.
    pub fn existing(text: String) -> Result<Self, PassphraseError> {
        let text = SecretString::from(text);
        if text.expose_secret().is_empty() {
            Err(PassphraseError::Empty)
        } else {
            Ok(Self(text))
        }
    }

    /// A new passphrase for the holder `name`. It must be long and varied enough for scrypt to protect it.
    pub fn validate_new(text: String, name: &str) -> Result<Self, PassphraseError> {
        let passphrase = Self::existing(text)?.normalised();
        let characters = Zeroizing::new(passphrase.expose().chars().collect::<Vec<_>>());
        if characters.len() < MIN_CHARS {
            return Err(PassphraseError::Short(characters.len()));
        }

        let mut different = Zeroizing::new(characters.to_vec());
        different.sort_unstable();
        different.dedup();
        if different.len() < MIN_DISTINCT_CHARS {
            return Err(PassphraseError::TooFewDistinct(different.len()));
        }

        // The holder's name is public, so it adds nothing against guessing.
        let lower = Zeroizing::new(passphrase.expose().to_lowercase());
        let rest = Zeroizing::new(lower.replace(&name.to_lowercase(), ""));
        if rest.chars().count() < MIN_CHARS / 2 {
            return Err(PassphraseError::SimilarToName);
        }

        Ok(passphrase)
    }

    /// Whether both are the same once normalised, in constant time for equal lengths.
    #[must_use]
    pub fn is_same_as(&self, other: &Self) -> bool {
        is_equal(&self.normalised().0, &other.normalised().0)
    }

    /// The form used for new passphrases: NFC, with no invisible characters at either end.
    pub(crate) fn normalised(&self) -> Self {
        Self(collect(self.visible().nfc()))
    }

    /// The distinct encodings to try when decrypting a file. Systems encode `ü` differently, and older files used the
    /// passphrase without normalising it, and with a terminal's marks if it was pasted.
    pub(crate) fn encodings(&self) -> Vec<SecretString> {
        let mut encodings = vec![self.normalised().0];
        let pasted = collect(without_paste_marks(self.expose()).trim().nfc());
        for other in [pasted, self.secret(), collect(self.visible().nfd())] {
            if !encodings.iter().any(|known| is_equal(known, &other)) {
                encodings.push(other);
            }
        }
        encodings
    }

    fn visible(&self) -> &str {
        self.expose()
            .trim_matches(|c: char| c.is_whitespace() || text::is_invisible(c))
    }

    pub(crate) fn secret(&self) -> SecretString {
        self.0.clone()
    }

    pub(crate) fn expose(&self) -> &str {
        self.0.expose_secret()
    }
}

impl fmt::Debug for Passphrase {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Passphrase(..)")
    }
}

fn is_equal(a: &SecretString, b: &SecretString) -> bool {
    let a = a.expose_secret().as_bytes();
    a.ct_eq(b.expose_secret().as_bytes()).into()
}

/// Collects without growing the string, which would leave copies behind.
fn collect(characters: impl Iterator<Item = char> + Clone) -> SecretString {
    let mut text = String::with_capacity(characters.clone().map(char::len_utf8).sum());
    text.extend(characters);
    text.into()
}

#[cfg(test)]
mod tests {
    use base::files;

    use super::*;

    fn refusal(text: &str) -> String {
        Passphrase::validate_new(text.into(), "alice")
            .unwrap_err()
            .to_string()
    }

    #[test]
    fn a_pasted_passphrase_opens_a_file_that_was_made_with_or_without_the_terminals_marks() {
        let pasted = "\x1b[200~nine otters\x1b[201~";
        let encodings = Passphrase::existing(pasted.into()).unwrap().encodings();
        let tried = Vec::from_iter(encodings.iter().map(ExposeSecret::expose_secret));
        assert_eq!(tried, [pasted, "nine otters"]);
    }

    #[test]
    fn a_weak_new_passphrase_is_refused_and_the_reason_named() {
        assert_eq!(
            refusal("hunter2"),
            "the passphrase has 7 characters; at least 12 are needed"
        );
        assert_eq!(
            refusal("aaaaaaaaaaaaaab"),
            "the passphrase has only 2 different characters; at least 6 are needed"
        );
        assert_eq!(
            refusal("Alice-Alice-1"),
            "the passphrase is too similar to the holder's name"
        );
        assert_eq!(refusal(""), "the passphrase is empty");
        assert!(Passphrase::validate_new("correct horse battery".into(), "alice").is_ok());
    }

    #[test]
    fn a_passphrase_file_is_its_first_line() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("p");
        files::create(
            &path,
            b"correct horse battery\r\nsecond line",
            files::FileVisibility::Secret,
        )
        .unwrap();
        let read = Passphrase::from_file(&path).unwrap();
        assert!(read.is_same_as(&Passphrase::existing("correct horse battery".into()).unwrap()));
        assert_eq!(format!("{read:?}"), "Passphrase(..)");
    }
}
