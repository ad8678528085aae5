//! The public key that a share is encrypted to: an age X25519 key, or an age plugin's key, such as one on a YubiKey.

use std::fmt;
use std::io::Write;
use std::str::FromStr;

use age::armor::{ArmoredWriter, Format};
use age::{EncryptError, Encryptor};

use super::tagged_recipient::TaggedRecipient;
use super::x25519;

/// The first line of the plaintext of a share file without a PIN.
pub const PLAIN_SHARE_HEADER: &[u8] = b"dta share file v1 plain\n";
/// The first line of an armoured age file.
pub const AGE_ARMOUR_HEADER: &str = "-----BEGIN AGE ENCRYPTED FILE-----";

/// An age recipient, in Bech32: `age1...` (X25519), `age1tag1...` or `age1tagpq1...` (a hardware key that we encrypt
/// to without a plugin), or `age1PLUGIN1...` (needs `age-plugin-PLUGIN` on the PATH).
#[derive(Clone)]
pub struct ShareRecipient(RecipientKind);

#[derive(Clone)]
enum RecipientKind {
    X25519(x25519::Recipient),
    Tagged(Box<TaggedRecipient>),
    Plugin { name: String, text: String },
}

/// Why a string is not a recipient.
#[derive(Debug, thiserror::Error, PartialEq, Eq)]
#[error(
    "neither an age X25519 recipient (age1...) nor an age plugin recipient (age1PLUGIN1...): {0}"
)]
pub struct ShareRecipientError(&'static str);

impl ShareRecipient {
    /// The recipient as a manifest stores it.
    #[must_use]
    pub fn to_recipient(&self) -> quorum::AgeRecipient {
        self.to_string().parse().expect(
            "a recipient is lower-case Bech32 that begins with age1 and was checked for its length",
        )
    }

    /// Whether decryption needs a hardware key.
    #[must_use]
    pub fn is_hardware(&self) -> bool {
        !matches!(self.0, RecipientKind::X25519(_))
    }

    /// Whether this is a hardware key that we encrypt to without a plugin.
    #[must_use]
    pub fn is_tagged(&self) -> bool {
        matches!(self.0, RecipientKind::Tagged(_))
    }

    /// Whether this is the tagged form of a plugin's recipient, as far as that shows without the hardware.
    #[must_use]
    pub fn is_tagged_form_of(&self, other: &Self) -> bool {
        let point = |of: &Self| bech32::decode(&of.to_string()).ok().map(|(_, point)| point);
        self.is_tagged() && point(self).is_some_and(|own| Some(own) == point(other))
    }

    /// The name of the plugin needed to encrypt to this recipient, if any.
    #[must_use]
    pub fn plugin(&self) -> Option<&str> {
        match &self.0 {
            RecipientKind::X25519(_) | RecipientKind::Tagged(_) => None,
            RecipientKind::Plugin { name, .. } => Some(name),
        }
    }

    /// Encrypts to this recipient only, as an armoured age file. Never runs a plugin, so the authority may call it.
    ///
    /// # Errors
    /// [`EncryptError::MissingRecipients`] if a plugin is needed.
    pub fn encrypt(&self, plaintext: &[u8]) -> Result<String, EncryptError> {
        match &self.0 {
            RecipientKind::X25519(recipient) => encrypt_and_armor(recipient, plaintext),
            RecipientKind::Tagged(recipient) => encrypt_and_armor(&**recipient, plaintext),
            RecipientKind::Plugin { .. } => Err(EncryptError::MissingRecipients),
        }
    }
}

/// Replaces age's function of the same name, which panics when a plugin fails.
pub fn encrypt_and_armor(
    recipient: &dyn age::Recipient,
    plaintext: &[u8],
) -> Result<String, EncryptError> {
    let encryptor = Encryptor::with_recipients(std::iter::once(recipient))?;
    let mut armored = Vec::new();
    let armor = ArmoredWriter::wrap_output(&mut armored, Format::AsciiArmor)?;
    let mut writer = encryptor.wrap_output(armor)?;
    writer.write_all(plaintext)?;
    writer.finish()?.finish()?;
    Ok(String::from_utf8(armored).expect("armour is ASCII"))
}

impl From<x25519::Recipient> for ShareRecipient {
    fn from(recipient: x25519::Recipient) -> Self {
        Self(RecipientKind::X25519(recipient))
    }
}

impl FromStr for ShareRecipient {
    type Err = ShareRecipientError;

    fn from_str(text: &str) -> Result<Self, ShareRecipientError> {
        let plugin = |why| match plugin_name(text, "age1", "") {
            // Refuse a recipient that a manifest cannot store here, where the error can name it.
            Some(name) if text.parse::<quorum::AgeRecipient>().is_ok() => {
                Ok(RecipientKind::Plugin {
                    name,
                    text: text.to_owned(),
                })
            }
            Some(_) => Err(ShareRecipientError("too long, or not lower-case")),
            None => Err(ShareRecipientError(why)),
        };

        let kind = match text.rsplit_once('1') {
            Some(("age1tag" | "age1tagpq", _)) => {
                RecipientKind::Tagged(Box::new(text.parse().map_err(ShareRecipientError)?))
            }
            _ => text.parse().map(RecipientKind::X25519).or_else(plugin)?,
        };

        if matches!(kind, RecipientKind::X25519(_)) && has_small_order(text) {
            return Err(ShareRecipientError("its key is a point of small order"));
        }
        Ok(Self(kind))
    }
}

/// The plugin that a recipient or an identity names, between `before` and `after` in its Bech32 prefix.
///
/// age reads these only together with its code that starts programs, which neither the authority nor the page has.
#[must_use]
pub fn plugin_name(text: &str, before: &str, after: &str) -> Option<String> {
    let prefix =
        age_core::primitives::bech32_decode(text, drop, |_| Ok(()), |prefix, _| Ok(prefix)).ok()?;
    let name = prefix.as_str().strip_prefix(before)?.strip_suffix(after)?;

    let is_allowed = |c: char| c.is_ascii_alphanumeric() || "+-._".contains(c);
    (!name.is_empty() && name.chars().all(is_allowed)).then(|| name.to_lowercase())
}

/// Whether an X25519 key has small order. Anybody could decrypt what is encrypted to such a key, and age panics on it.
fn has_small_order(recipient: &str) -> bool {
    bech32::decode(recipient)
        .is_ok_and(|(_, point)| base::hpke::seal(&point, &[], &[], &[]).is_none())
}

impl fmt::Display for ShareRecipient {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.0 {
            RecipientKind::X25519(recipient) => recipient.fmt(f),
            RecipientKind::Tagged(recipient) => recipient.fmt(f),
            RecipientKind::Plugin { text, .. } => text.fmt(f),
        }
    }
}

impl fmt::Debug for ShareRecipient {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "ShareRecipient({self})")
    }
}

impl PartialEq for ShareRecipient {
    fn eq(&self, other: &Self) -> bool {
        self.to_string() == other.to_string()
    }
}

impl Eq for ShareRecipient {}

impl std::hash::Hash for ShareRecipient {
    fn hash<H: std::hash::Hasher>(&self, state: &mut H) {
        self.to_string().hash(state);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// An example from the README of `age-plugin-yubikey`.
    const YUBIKEY: &str = "age1yubikey1q2w7u3vpya839jxxuq8g0sedh3d740d4xvn639sqhr95ejj8vu3hyfumptt";

    #[test]
    fn recipients_of_plugins_are_recipients_and_say_which_plugin() {
        let recipient: ShareRecipient = YUBIKEY.parse().unwrap();
        assert_eq!(recipient.plugin(), Some("yubikey"));
        assert_eq!(recipient.to_string(), YUBIKEY);
        assert_eq!(recipient.to_recipient().to_string(), YUBIKEY);
        let own: ShareRecipient = x25519::generate().to_public().into();
        assert_eq!(own.plugin(), None);
        assert_ne!(own, recipient);
    }

    #[test]
    fn what_is_no_recipient_is_refused() {
        for bad in [
            "",
            "age1",
            "alice",
            &YUBIKEY.to_uppercase(),
            &YUBIKEY.replace("3hy", "3hx"),
        ] {
            let error = bad.parse::<ShareRecipient>().unwrap_err().to_string();
            assert!(
                error.starts_with("neither an age X25519 recipient"),
                "{bad}: {error}"
            );
        }
    }

    #[test]
    fn a_key_of_small_order_is_refused() {
        for first in [0, 1] {
            let mut point = [0; 32];
            point[0] = first;
            let age = bech32::Hrp::parse("age").unwrap();
            let text = bech32::encode::<bech32::Bech32>(age, &point).unwrap();
            let error = text.parse::<ShareRecipient>().unwrap_err().to_string();
            assert!(
                error.ends_with("its key is a point of small order"),
                "{error}"
            );
        }
    }

    #[test]
    fn no_plugin_is_ever_run() {
        let recipient: ShareRecipient = YUBIKEY.parse().unwrap();
        let sealed = recipient.encrypt(b"x");
        assert!(matches!(sealed, Err(EncryptError::MissingRecipients)));
    }
}
