//! Reads keys in the format of `ssh-keygen` (OpenSSH's PROTOCOL.key), because no standard tool converts such an Ed25519
//! key.

use zeroize::Zeroizing;

use crate::keys::{KeyError, KeyFormatError, SigningKey, VerifyingKey};

/// Parses the second word of a `.pub` file, after base64 decoding.
pub(crate) fn parse_public_key(bytes: &[u8]) -> Result<VerifyingKey, KeyError> {
    SshReader(bytes).public_key()
}

/// Parses the contents of an `OPENSSH PRIVATE KEY` block.
pub(crate) fn parse_private_key(bytes: &[u8]) -> Result<SigningKey, KeyError> {
    let mut file = SshReader(
        bytes
            .strip_prefix(b"openssh-key-v1\0")
            .ok_or(KeyFormatError::Damaged)?,
    );
    let cipher = file.string()?;
    let _kdf = file.string()?;
    let _options = file.string()?;
    let _count = file.number()?;
    let public = parse_public_key(file.string()?)?;
    if cipher != b"none" {
        return Err(KeyFormatError::EncryptedSsh.into());
    }

    let mut private = SshReader(file.string()?);
    let _check = private.number()?;
    let _check_again = private.number()?;
    let _public = private.public_key()?;
    let stored = private.string()?;

    let significant = match public {
        // The seed, followed by a copy of the public key.
        VerifyingKey::Ed25519(_) => stored.get(..32).ok_or(KeyFormatError::Damaged)?,
        // A signed integer of minimal length.
        VerifyingKey::EcdsaP256(_) => &stored[stored.len().saturating_sub(32)..],
    };

    let mut secret = Zeroizing::new([0; 32]);
    secret[32 - significant.len()..].copy_from_slice(significant);
    SigningKey::from_parts(&secret, &public)
}

/// Reads the data types of RFC 4251, section 5.
struct SshReader<'a>(&'a [u8]);

impl<'a> SshReader<'a> {
    fn number(&mut self) -> Result<u32, KeyFormatError> {
        let (number, rest) = self.0.split_first_chunk().ok_or(KeyFormatError::Damaged)?;
        self.0 = rest;
        Ok(u32::from_be_bytes(*number))
    }

    fn string(&mut self) -> Result<&'a [u8], KeyFormatError> {
        let length = self.number()? as usize;
        self.0.split_off(..length).ok_or(KeyFormatError::Damaged)
    }

    fn public_key(&mut self) -> Result<VerifyingKey, KeyError> {
        match self.string()? {
            b"ssh-ed25519" => {}
            b"ecdsa-sha2-nistp256" if self.string()? == b"nistp256" => {}
            _ => return Err(KeyFormatError::OtherAlgorithm.into()),
        }
        VerifyingKey::from_raw(self.string()?)
    }
}
