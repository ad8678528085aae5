//! Share files: one share, encrypted to its holder.
//!
//! `LABEL-SETID-EPOCH-INDEX-COPY.share` is an armoured age file for the holder's recipient. Its plaintext is either the
//! line `dta share file v1 plain\n` followed by an encoded [`quorum::HolderShare`], or the line `dta share file v1 pin\n`
//! followed by that encoding encrypted with a PIN ([`super::share_pin`]). A share has one or more copies, and each may have
//! its own PIN. This module neither verifies a share nor decides who gets it.

#[cfg(unix)]
mod disk;
mod error;
mod name;

use std::io::Read;
use std::path::{Path, PathBuf};

use age::armor::ArmoredReader;
use operator_protocol::holder::{
    AGE_ARMOUR_HEADER, HolderName, PLAIN_SHARE_HEADER, ShareRecipient,
};
use quorum::{HolderShare, ShareHeader};
use zeroize::Zeroizing;

use super::age_identity::HolderAgeIdentity;
use super::share_pin::{self, PinEncryptedShare, PinKdfCost, SharePin};
use super::{AgePluginPrompts, HolderSecrets, plugin, with_stack_wipe};

#[cfg(unix)]
pub use disk::{ShareFileMetadata, decrypt_file, inspect, open, write};
pub use error::ShareFileError;
pub use name::{
    ShareFileLabel, ShareFileName, ShareFileNameError, authority_in_file_name, file_name_mark,
};

const PIN_SHARE_HEADER: &[u8] = b"dta share file v1 pin\n";
const HEADER_PREFIX: &[u8] = b"dta share file ";
/// The size limit of a share file, in bytes.
pub const MAX_FILE_LEN: u64 = 256 * 1024;
const MAX_PLAINTEXT_LEN: usize = 1024;

/// Which copy of a share is written, and what protects it.
#[derive(Clone, Copy, Debug)]
pub struct ShareCopyOptions<'a> {
    number: u8,
    pin: Option<(&'a SharePin, PinKdfCost)>,
    label: Option<&'a ShareFileLabel>,
}

impl From<u8> for ShareCopyOptions<'_> {
    /// Copy `number`, from 1, without a PIN.
    fn from(number: u8) -> Self {
        Self {
            number,
            pin: None,
            label: None,
        }
    }
}

impl<'a> ShareCopyOptions<'a> {
    /// Copy `number`, from 1, protected by `pin` if given.
    #[must_use]
    pub fn new(number: u8, pin: Option<&'a SharePin>) -> Self {
        Self {
            number,
            pin: pin.map(|pin| (pin, PinKdfCost::for_new_layer())),
            label: None,
        }
    }

    /// Prefixes the file name with `label`.
    #[must_use]
    pub fn with_label(self, label: &'a ShareFileLabel) -> Self {
        Self {
            label: Some(label),
            ..self
        }
    }

    /// The name of this copy's file.
    #[must_use]
    pub fn file_name(&self, share: &HolderShare) -> String {
        let end = ShareFileName {
            set_id: share.set_id,
            epoch: share.epoch,
            index: share.index(),
            copy: self.number,
        };
        self.label
            .unwrap_or(&ShareFileLabel::default())
            .file_name(end)
    }

    /// The contents of this copy's file. `path` names it in errors.
    pub fn encrypt(
        self,
        share: &HolderShare,
        recipient: &ShareRecipient,
        path: &Path,
    ) -> Result<String, ShareFileError> {
        encrypt(&plaintext(self, share, path)?, recipient, path)
    }

    /// Like [`ShareCopyOptions::new`], but with minimal key derivation for the PIN to keep tests fast. Not in release builds.
    #[cfg(any(test, debug_assertions))]
    #[must_use]
    pub fn with_cheap_kdf(number: u8, pin: &'a SharePin) -> Self {
        Self {
            number,
            pin: Some((pin, PinKdfCost::CHEAP)),
            label: None,
        }
    }
}

/// A decrypted share. Zeroised on drop.
#[derive(Debug)]
pub struct DecryptedShare {
    share: HolderShare,
    encoded: Zeroizing<Vec<u8>>,
    /// Where the share was read from, for messages.
    pub(crate) path: PathBuf,
}

impl DecryptedShare {
    /// Decodes a share. `path` names its source in errors.
    pub fn decode(encoded: Zeroizing<Vec<u8>>, path: &Path) -> Result<Self, ShareFileError> {
        match HolderShare::decode(&encoded) {
            Ok(share) => Ok(Self {
                share,
                encoded,
                path: path.to_owned(),
            }),
            Err(source) => Err(ShareFileError::Share {
                path: path.to_owned(),
                source,
            }),
        }
    }

    /// The decoded share.
    #[must_use]
    pub fn share(&self) -> &HolderShare {
        &self.share
    }

    /// The encoded share, as a [`quorum::ShareCollector`] takes it.
    #[must_use]
    pub fn encoded(&self) -> &[u8] {
        &self.encoded
    }

    #[must_use]
    pub fn into_encoded(self) -> Zeroizing<Vec<u8>> {
        self.encoded
    }
}

/// A share file decrypted with its holder's key. The share may still need a PIN.
#[derive(Debug)]
pub enum ShareFileContents {
    /// The share has no PIN.
    Plain(DecryptedShare),
    /// The share needs a PIN.
    PinProtected(PinProtectedShareFile),
}

impl ShareFileContents {
    /// Decrypts the contents of the share file `path` with a holder's key, except for any PIN layer.
    pub fn from_file(
        path: &Path,
        encrypted: &[u8],
        holder: &HolderSecrets,
    ) -> Result<Self, ShareFileError> {
        Self::parse(&decrypt(path, encrypted, holder)?, path)
    }

    /// The share's header, which can be read without the PIN.
    #[must_use]
    pub fn header(&self) -> ShareHeader {
        match self {
            Self::Plain(decrypted) => decrypted.share.header(),
            Self::PinProtected(protected) => protected.share.header().clone(),
        }
    }

    /// The share, if it needs no PIN.
    pub fn without_pin(self) -> Result<DecryptedShare, ShareFileError> {
        match self {
            Self::Plain(decrypted) => Ok(decrypted),
            Self::PinProtected(protected) => Err(protected.pin_needed()),
        }
    }

    /// The share, decrypted with `pin` if it needs one.
    pub fn with_pin(self, pin: Option<&SharePin>) -> Result<DecryptedShare, ShareFileError> {
        match (self, pin) {
            (Self::PinProtected(protected), Some(pin)) => protected.decrypt(pin),
            (plain, _) => plain.without_pin(),
        }
    }

    /// Parses the decrypted contents. `path` names the file in errors.
    pub(crate) fn parse(plaintext: &[u8], path: &Path) -> Result<Self, ShareFileError> {
        if let Some(encoded) = plaintext.strip_prefix(PLAIN_SHARE_HEADER) {
            let encoded = Zeroizing::new(encoded.to_vec());
            return DecryptedShare::decode(encoded, path).map(Self::Plain);
        }

        match plaintext.strip_prefix(PIN_SHARE_HEADER) {
            Some(layer) => PinProtectedShareFile::parse(layer, path).map(Self::PinProtected),
            None => Err(unknown_form(path, plaintext)),
        }
    }
}

/// A share protected by a PIN. A wrong PIN leaves it unchanged.
#[derive(Debug)]
pub struct PinProtectedShareFile {
    share: PinEncryptedShare,
    path: PathBuf,
}

impl PinProtectedShareFile {
    #[must_use]
    pub fn pin_needed(&self) -> ShareFileError {
        ShareFileError::PinNeeded(self.path.clone())
    }

    /// Parses a PIN layer. `path` names its source in errors.
    pub fn parse(layer: &[u8], path: &Path) -> Result<Self, ShareFileError> {
        match PinEncryptedShare::parse(layer) {
            Ok(share) => Ok(Self {
                share,
                path: path.to_owned(),
            }),
            Err(source) => Err(ShareFileError::Pin {
                path: path.to_owned(),
                source,
            }),
        }
    }

    /// Decrypts the share with its PIN.
    ///
    /// # Errors
    /// [`ShareFileError::WrongPin`]. Also fails if the machine lacks the memory to derive the key.
    pub fn decrypt(&self, pin: &SharePin) -> Result<DecryptedShare, ShareFileError> {
        match self.share.decrypt(pin) {
            Ok(Ok(encoded)) => DecryptedShare::decode(encoded, &self.path),
            Ok(Err(_)) => Err(ShareFileError::WrongPin(self.path.clone())),
            Err(source) => Err(ShareFileError::Pin {
                path: self.path.clone(),
                source,
            }),
        }
    }
}

/// Encrypts `plaintext` as an armoured age file, through the recipient's plugin if it has one. `path` names it in
/// errors.
pub fn encrypt(
    plaintext: &[u8],
    recipient: &ShareRecipient,
    path: &Path,
) -> Result<String, ShareFileError> {
    match recipient.plugin() {
        Some(name) => plugin::encrypt(name, recipient, plaintext),
        None => recipient
            .encrypt(plaintext)
            .map_err(|source| ShareFileError::Encrypt {
                path: path.to_owned(),
                source: Box::new(source),
            }),
    }
}

/// Like [`encrypt`], and checks that the holder's key decrypts the result.
pub fn encrypt_and_verify(
    plaintext: &[u8],
    recipient: &ShareRecipient,
    holder: &HolderSecrets,
    path: &Path,
) -> Result<String, ShareFileError> {
    let encrypted = encrypt(plaintext, recipient, path)?;
    match decrypt(path, encrypted.as_bytes(), holder) {
        Err(ShareFileError::NotForThisHolder { holder, .. }) => {
            Err(ShareFileError::OtherKey { holder })
        }
        decrypted => decrypted.map(|_| encrypted),
    }
}

/// The plaintext of a share file. `path` names the file in errors.
fn plaintext(
    copy: ShareCopyOptions<'_>,
    share: &HolderShare,
    path: &Path,
) -> Result<Zeroizing<Vec<u8>>, ShareFileError> {
    let encoded = share.encode();

    // Allocate once: a vector that grows leaves copies of the share behind.
    let mut plaintext = Zeroizing::new(Vec::with_capacity(MAX_PLAINTEXT_LEN));
    match copy.pin {
        None => {
            plaintext.extend_from_slice(PLAIN_SHARE_HEADER);
            plaintext.extend_from_slice(&encoded);
        }
        Some((pin, cost)) => {
            let layer =
                share_pin::encrypt(&encoded, pin, cost).map_err(|source| ShareFileError::Pin {
                    path: path.to_owned(),
                    source,
                })?;
            plaintext.extend_from_slice(PIN_SHARE_HEADER);
            plaintext.extend_from_slice(&layer);
        }
    }

    Ok(plaintext)
}

/// Decrypts a share file without a PIN that arrived as part of a text. `display_name` names it in errors.
pub fn decrypt_text(
    text: &str,
    display_name: &str,
    holder: &HolderSecrets,
) -> Result<DecryptedShare, ShareFileError> {
    let path = Path::new(display_name);
    if text.len() as u64 > MAX_FILE_LEN {
        return Err(ShareFileError::NotAShareFile(path.to_owned()));
    }
    ShareFileContents::from_file(path, text.as_bytes(), holder)?.without_pin()
}

/// Checks that the bytes are a share file, as far as possible without the key. `path` names it in errors.
pub fn check_file(path: &Path, encrypted: &[u8]) -> Result<(), ShareFileError> {
    decryptor(path, encrypted).map(drop)
}

/// Decrypts an age file with a holder's key. At a terminal, the holder may try a hardware key again.
pub(crate) fn decrypt(
    path: &Path,
    encrypted: &[u8],
    holder: &HolderSecrets,
) -> Result<Zeroizing<Vec<u8>>, ShareFileError> {
    decrypt_as(path, encrypted, holder.identity(), holder.name())
}

/// Like [`decrypt`], with the identity of a key that may not be open yet.
pub(super) fn decrypt_as(
    path: &Path,
    encrypted: &[u8],
    identity: &HolderAgeIdentity,
    holder: &HolderName,
) -> Result<Zeroizing<Vec<u8>>, ShareFileError> {
    loop {
        match with_stack_wipe(|| decrypt_with(path, encrypted, identity.to_age()?.as_ref(), holder))
        {
            Err(error @ (ShareFileError::Plugin(_) | ShareFileError::NoPlugin(_)))
                if AgePluginPrompts::confirm_retry(&error) => {}
            outcome => return outcome,
        }
    }
}

/// Decrypts an age file with an identity that belongs to `holder`.
pub(crate) fn decrypt_with(
    path: &Path,
    encrypted: &[u8],
    identity: &dyn age::Identity,
    holder: &HolderName,
) -> Result<Zeroizing<Vec<u8>>, ShareFileError> {
    let decryptor = decryptor(path, encrypted)?;
    let path = || path.to_owned();

    let reader = decryptor
        .decrypt(std::iter::once(identity))
        .map_err(|error| match error {
            age::DecryptError::NoMatchingKeys => ShareFileError::NotForThisHolder {
                path: path(),
                holder: holder.to_string(),
            },
            #[cfg(unix)]
            age::DecryptError::Plugin(errors) => ShareFileError::Plugin(
                errors
                    .iter()
                    .map(ToString::to_string)
                    .collect::<Vec<_>>()
                    .join("; "),
            ),
            // The header is already in memory, so only the pipe to a plugin can fail here.
            age::DecryptError::Io(error) => {
                ShareFileError::Plugin(format!("it ended without an answer ({error})"))
            }
            _ => ShareFileError::Damaged {
                path: path(),
                reason: "its header was changed",
            },
        })?;

    // Allocate once: a vector that grows leaves copies of the plaintext behind.
    let mut plaintext = Zeroizing::new(Vec::with_capacity(MAX_PLAINTEXT_LEN + 1));
    reader
        .take(MAX_PLAINTEXT_LEN as u64 + 1)
        .read_to_end(&mut plaintext)
        .map_err(|_| ShareFileError::Damaged {
            path: path(),
            reason: "its contents were changed or truncated",
        })?;
    Ok(plaintext)
}

/// Distinguishes a share file from other files.
fn decryptor<'s>(
    path: &Path,
    encrypted: &'s [u8],
) -> Result<age::Decryptor<impl Read + 's>, ShareFileError> {
    let path = || path.to_owned();
    let decryptor =
        age::Decryptor::new_buffered(ArmoredReader::new(encrypted)).map_err(|_| match encrypted
            .starts_with(AGE_ARMOUR_HEADER.as_bytes())
        {
            true => ShareFileError::Damaged {
                path: path(),
                reason: "its text was changed or truncated",
            },
            false => ShareFileError::NotAShareFile(path()),
        })?;

    if decryptor.is_scrypt() {
        return Err(ShareFileError::EncryptedWithPassphrase(path()));
    }
    Ok(decryptor)
}

fn unknown_form(path: &Path, plaintext: &[u8]) -> ShareFileError {
    let path = path.to_owned();
    match plaintext
        .strip_prefix(HEADER_PREFIX)
        .and_then(|rest| rest.split(|byte| *byte == b'\n').next())
    {
        Some(form) => ShareFileError::UnknownForm {
            path,
            form: String::from_utf8_lossy(form).chars().take(40).collect(),
        },
        None => ShareFileError::NotAShareFile(path),
    }
}

#[cfg(test)]
mod tests;
