//! A holder's public file, `NAME.holder.pub`.

use base::json;
use quorum::{HolderKey, HolderSignature, HolderSigningKey, SignaturePurpose};
use serde::{Deserialize, Serialize};

use crate::armour::{ArmourError, ArmourKind};

use super::{HolderName, HolderNameError, ShareRecipient, ShareRecipientError};

/// The message is the canonical JSON of a `.holder.pub` file without its `signature`.
const SELF_SIGNATURE_PURPOSE: SignaturePurpose = SignaturePurpose::new("dta holder v1");
/// The maximum size of a `.holder.pub` file in bytes, including any email text around it.
pub const MAX_PUBLIC_FILE_LEN: u64 = 256 * 1024;

/// A holder's public keys: the contents of `NAME.holder.pub`, with its self-signature verified.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HolderPublicKeys {
    pub name: HolderName,
    /// Shares for this holder are encrypted to this key.
    pub recipient: ShareRecipient,
    /// The key that signs this holder's manifests and unlock envelopes.
    pub sign_key: HolderKey,
    signature: HolderSignature,
}

/// Why a `.holder.pub` file is refused.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum HolderPublicFileError {
    /// Not the JSON of a `.holder.pub` file.
    #[error("not a .holder.pub file")]
    NotJson(#[source] serde_json::Error),
    #[error(transparent)]
    Armour(#[from] ArmourError),
    #[error("the .holder.pub file has version {0}; this dta supports only version 1")]
    Version(u64),
    #[error("the name in the .holder.pub file is not valid")]
    Name(#[from] HolderNameError),
    #[error("the recipient in the .holder.pub file is not valid")]
    Recipient(#[from] ShareRecipientError),
    /// The self-signature over name, recipient and key does not verify.
    #[error(
        "the .holder.pub file of {0} is not signed by its own key: it was changed after it was created"
    )]
    Signature(HolderName),
}

impl HolderPublicFileError {
    #[must_use]
    pub fn remedy(&self) -> Option<&'static str> {
        match self {
            Self::NotJson(_) | Self::Armour(ArmourError::OtherKind { .. }) => {
                Some("pass the file NAME.holder.pub that `dta holder new` wrote")
            }
            Self::Armour(error) => error.remedy(),
            Self::Version(_) => Some("use the version of dta that created it, or a newer one"),
            Self::Name(_) | Self::Recipient(_) | Self::Signature(_) => {
                Some("ask the holder for the original file")
            }
        }
    }
}

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct PublicFileFields {
    v: u64,
    name: String,
    recipient: String,
    sign_key: HolderKey,
    #[serde(skip_serializing_if = "Option::is_none")]
    signature: Option<HolderSignature>,
}

impl HolderPublicKeys {
    /// Signs the name and the recipient with the holder's own key.
    #[must_use]
    pub fn self_signed(
        name: HolderName,
        recipient: ShareRecipient,
        key: &HolderSigningKey,
    ) -> Self {
        let mut public = Self {
            name,
            recipient,
            sign_key: key.public(),
            signature: HolderSignature::from_bytes([0; 64]),
        };
        public.signature = key.sign(SELF_SIGNATURE_PURPOSE, &public.signed_bytes());
        public
    }

    /// Reads the contents of a `.holder.pub` file and checks that its own key signed it.
    ///
    /// # Errors
    /// Says which part is wrong.
    pub fn parse(bytes: &[u8]) -> Result<Self, HolderPublicFileError> {
        let json = ArmourKind::Holder.read_or_bare(bytes)?;
        let file: PublicFileFields =
            serde_json::from_slice(&json).map_err(HolderPublicFileError::NotJson)?;
        if file.v != 1 {
            return Err(HolderPublicFileError::Version(file.v));
        }

        let name: HolderName = file.name.parse()?;
        let signature = file
            .signature
            .ok_or_else(|| HolderPublicFileError::Signature(name.clone()))?;
        let public = Self {
            recipient: file.recipient.parse()?,
            sign_key: file.sign_key,
            name,
            signature,
        };

        // The signature keeps anybody else from pairing this signing key with another name or recipient.
        match public
            .sign_key
            .verify(SELF_SIGNATURE_PURPOSE, &public.signed_bytes(), &signature)
        {
            Ok(()) => Ok(public),
            Err(_) => Err(HolderPublicFileError::Signature(public.name)),
        }
    }

    /// The file's contents: canonical JSON in armour.
    #[must_use]
    pub fn to_bytes(&self) -> Vec<u8> {
        ArmourKind::Holder
            .write(&json::canonical(&self.file(Some(self.signature))))
            .into_bytes()
    }

    fn signed_bytes(&self) -> Vec<u8> {
        json::canonical(&self.file(None))
    }

    fn file(&self, signature: Option<HolderSignature>) -> PublicFileFields {
        PublicFileFields {
            v: 1,
            name: self.name.as_str().to_owned(),
            recipient: self.recipient.to_string(),
            sign_key: self.sign_key,
            signature,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::test_holder::TestHolder;

    #[test]
    fn names_are_restricted_to_what_is_safe_in_a_file_name_and_a_table() {
        for good in [
            "alice",
            "A",
            "bob.smith@example",
            "7of9",
            "José O'Neill",
            "ал",
            &"x".repeat(64),
        ] {
            assert!(good.parse::<HolderName>().is_ok(), "{good}");
        }
        for bad in [
            "",
            ".alice",
            "-x",
            "a  b",
            "a/b",
            "a\u{43b}",
            "a\n",
            &"x".repeat(65),
        ] {
            let error = bad.parse::<HolderName>().unwrap_err();
            assert!(
                error.to_string().contains("is not a valid holder name: "),
                "{error}"
            );
        }
    }

    #[test]
    fn a_public_file_round_trips_and_any_change_is_noticed() {
        let key = TestHolder::named("alice");
        let bytes = key.public().to_bytes();
        assert_eq!(&HolderPublicKeys::parse(&bytes).unwrap(), key.public());

        let text = String::from_utf8(ArmourKind::Holder.read(&bytes).unwrap()).unwrap();
        let error =
            HolderPublicKeys::parse(text.replace("alice", "mallory").as_bytes()).unwrap_err();
        assert!(
            error
                .to_string()
                .contains("mallory is not signed by its own key"),
            "{error}"
        );
        let other = TestHolder::named("alice");
        let swapped = text.replace(
            &key.public().recipient.to_string(),
            &other.public().recipient.to_string(),
        );
        assert!(matches!(
            HolderPublicKeys::parse(swapped.as_bytes()),
            Err(HolderPublicFileError::Signature(_))
        ));
    }

    #[test]
    fn an_unsigned_or_newer_or_foreign_public_file_is_refused() {
        let key = TestHolder::named("alice");
        let mut value: serde_json::Value =
            serde_json::from_slice(&ArmourKind::Holder.read(&key.public().to_bytes()).unwrap())
                .unwrap();
        value["v"] = 2.into();
        let error = HolderPublicKeys::parse(value.to_string().as_bytes()).unwrap_err();
        assert_eq!(
            error.to_string(),
            "the .holder.pub file has version 2; this dta supports only version 1"
        );
        value["v"] = 1.into();
        value.as_object_mut().unwrap().remove("signature");
        assert!(matches!(
            HolderPublicKeys::parse(value.to_string().as_bytes()),
            Err(HolderPublicFileError::Signature(_))
        ));
        assert_eq!(
            HolderPublicKeys::parse(b"hello").unwrap_err().to_string(),
            "not a .holder.pub file"
        );
    }
}
