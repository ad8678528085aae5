//! The names of holders and approvers.

use std::fmt;
use std::str::FromStr;

use unicode_normalization::UnicodeNormalization;
use unicode_security::{GeneralSecurityProfile, MixedScript, skeleton};

/// A holder's name: letters of any alphabet, digits, single inner spaces and `. _ - @ '`; in NFC, and at most 64 bytes.
///
/// The name is the stem of a file name, and people recognise a holder by it. So it has no invisible character, and no
/// word of it mixes alphabets (Unicode Technical Standard 39).
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct HolderName(String);

/// Why a string is not a valid holder name.
#[derive(Debug, thiserror::Error, PartialEq, Eq)]
#[error("{text:?} is not a valid holder name: {why}")]
pub struct HolderNameError {
    text: String,
    why: String,
}

impl HolderName {
    #[must_use]
    pub fn as_str(&self) -> &str {
        &self.0
    }

    /// The name as a manifest stores it.
    #[must_use]
    pub fn to_name(&self) -> quorum::Name {
        self.0
            .parse()
            .expect("already validated as a manifest name")
    }

    /// Whether the name has only `A-Z a-z 0-9 . _ - @`.
    #[must_use]
    pub fn is_plain(&self) -> bool {
        self.0
            .bytes()
            .all(|byte| byte.is_ascii_alphanumeric() || b"._-@".contains(&byte))
    }

    /// The name's visual form, which is the same for look-alike names.
    pub(crate) fn confusable_skeleton(&self) -> String {
        skeleton(&self.0).flat_map(char::to_lowercase).collect()
    }
}

impl FromStr for HolderName {
    type Err = HolderNameError;

    fn from_str(text: &str) -> Result<Self, HolderNameError> {
        let name: String = text
            .nfc()
            .map(|c| if c == '’' { '\'' } else { c })
            .collect();

        let is_allowed =
            |c: char| " ._-@'".contains(c) || (c.is_alphanumeric() && c.identifier_allowed());
        let why = if let Some(other) = name.chars().find(|c| !is_allowed(*c)) {
            // Any other character may be invisible, or look like one that is allowed.
            let shown = match other.is_ascii_graphic() {
                true => format!("\"{other}\""),
                false => format!("U+{:04X}", u32::from(other)),
            };
            format!(
                "it contains the character {shown}; use only letters, digits, spaces and . _ - @ '"
            )
        } else if let Err(error) = name.parse::<quorum::Name>() {
            error.to_string()
        } else if !name.starts_with(char::is_alphanumeric) {
            "it must begin with a letter or digit".to_owned()
        } else if !name
            .split(|c: char| !c.is_alphanumeric())
            .all(MixedScript::is_single_script)
        {
            "one of its words mixes alphabets, so it may look like another name; retype it"
                .to_owned()
        } else {
            return Ok(Self(name));
        };

        Err(HolderNameError {
            text: text.chars().take(80).collect(),
            why,
        })
    }
}

impl fmt::Display for HolderName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(&self.0)
    }
}

impl fmt::Debug for HolderName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "HolderName({})", self.0)
    }
}
