//! Shares on paper: the encrypted share as words, each line with its own check, and as a QR code.
//!
//! The printed share is always encrypted: to the holder's key, with or without a PIN, or with a passphrase. Paper
//! replaces the share file, never the holder's signing key. Page data, version 1:
//!
//! | offset | bytes | what |
//! |---|---|---|
//! | 0 | 1 | version, 1 |
//! | 1 | 1 | form: 1 sealed to the holder's key, 2 the same with a PIN inside, 3 under a passphrase alone |
//! | 2 | 1 | copy, from 1 |
//! | 3 | P | forms 1 and 2: HPKE `enc` (32) and ciphertext; form 3: a layer of [`super::share_pin`] |
//! | 3 + P | 4 | checksum: the first 4 bytes of SHA-256 over `dta share paper v1\n` and all preceding bytes |
//!
//! HPKE is RFC 9180 base mode (X25519, HKDF-SHA256, ChaCha20-Poly1305), to the X25519 key of the holder's age
//! recipient. `info` is `dta share paper v1`, and `aad` is the first three bytes. The plaintext is the share's encoding
//! (form 1) or a layer of [`super::share_pin`] (form 2).
//!
//! The words encode a two-byte big-endian length, then the data. The QR code contains `DTA-SHARE-PAPER:`, then the data
//! in upper-case hex.

mod error;
mod file;
mod render;
mod word_encoding;

use std::path::Path;

use age::secrecy::ExposeSecret;
use base::hpke::{self, HpkePrivateKey};
use cli_support::fingerprint;
use operator_protocol::holder::ShareRecipient;
use quorum::HolderShare;
use zeroize::Zeroizing;

use super::share_pin::{self, PinKdfCost, SharePin};
use super::sharefile::{DecryptedShare, PinProtectedShareFile, ShareFileContents};
use super::{HolderSecrets, with_stack_wipe};

pub use error::PaperShareError;
pub use file::{PAGE_ENDINGS, PaperShareFiles, parse_file_name, parse_path, read};
pub use render::{render_html, render_text};

const INFO: &[u8] = b"dta share paper v1";
const CHECKSUM_PREFIX: &[u8] = b"dta share paper v1\n";
const QR_PREFIX: &str = "DTA-SHARE-PAPER:";
const VERSION: u8 = 1;
const HEAD_BYTES: usize = 3;
const CHECKSUM_BYTES: usize = 4;
const ENC_BYTES: usize = 32;
/// The maximum size of a page file, in bytes.
pub const MAX_PAGE_LEN: u64 = 256 * 1024;

/// How to encrypt a page.
#[derive(Clone, Copy, Debug)]
pub enum PaperProtection<'a> {
    /// The holder's key.
    Key(&'a ShareRecipient),
    /// The holder's key, and a PIN inside.
    KeyAndPin(&'a ShareRecipient, &'a SharePin),
    /// Only a passphrase. One that consists only of digits is refused.
    Passphrase(&'a SharePin),
}

/// How a page is protected, according to its header.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PaperProtectionKind {
    /// Encrypted to the holder's key.
    Key,
    /// Encrypted to the holder's key, with a PIN inside.
    KeyAndPin,
    /// Encrypted with a passphrase only.
    Passphrase,
}

impl PaperProtectionKind {
    fn code(self) -> u8 {
        match self {
            Self::Key => 1,
            Self::KeyAndPin => 2,
            Self::Passphrase => 3,
        }
    }

    /// A description for screens and pages.
    #[must_use]
    pub fn describe(self) -> &'static str {
        match self {
            Self::Key => "encrypted to the holder's key",
            Self::KeyAndPin => "encrypted to the holder's key, with a PIN",
            Self::Passphrase => "encrypted with a passphrase only",
        }
    }
}

/// A page's data, with a valid checksum. The share inside is still encrypted.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct PaperShare {
    form: PaperProtectionKind,
    data: Vec<u8>,
}

impl PaperShare {
    /// Encrypts `share` for paper, as copy number `copy`.
    pub fn encrypt(
        share: &HolderShare,
        copy: u8,
        protection: PaperProtection<'_>,
    ) -> Result<Self, PaperShareError> {
        Self::encrypt_with_cost(share, copy, protection, PinKdfCost::for_new_layer())
    }

    /// Like [`PaperShare::encrypt`], but with minimal key derivation for the PIN to keep tests fast. Not in release builds.
    #[cfg(any(test, debug_assertions))]
    pub fn encrypt_weakly(
        share: &HolderShare,
        copy: u8,
        protection: PaperProtection<'_>,
    ) -> Result<Self, PaperShareError> {
        Self::encrypt_with_cost(share, copy, protection, PinKdfCost::CHEAP)
    }

    fn encrypt_with_cost(
        share: &HolderShare,
        copy: u8,
        protection: PaperProtection<'_>,
        cost: PinKdfCost,
    ) -> Result<Self, PaperShareError> {
        let encoded = share.encode();
        let layer = |pin| share_pin::encrypt(&encoded, pin, cost);
        let (form, payload) = match protection {
            PaperProtection::Key(recipient) => {
                let form = PaperProtectionKind::Key;
                (form, encrypt_to(recipient, &head(form, copy), &encoded)?)
            }
            PaperProtection::KeyAndPin(recipient, pin) => {
                let form = PaperProtectionKind::KeyAndPin;
                (
                    form,
                    encrypt_to(recipient, &head(form, copy), &layer(pin)?)?,
                )
            }
            // Whoever finds the page can guess offline, and digits alone would not hold out.
            PaperProtection::Passphrase(pin) if pin.is_digits() => {
                return Err(PaperShareError::DigitsAlone);
            }
            PaperProtection::Passphrase(pin) => (PaperProtectionKind::Passphrase, layer(pin)?),
        };

        let mut data = head(form, copy).to_vec();
        data.extend_from_slice(&payload);
        let sum = checksum(&data);
        data.extend_from_slice(&sum);
        Ok(Self { form, data })
    }

    /// Reads a page from the text scanned from its QR code, or from its lines of words. The lines may be numbered or
    /// not, and may appear anywhere in the text.
    ///
    /// # Errors
    /// Names the line and the word.
    pub fn read(text: &str) -> Result<Self, PaperShareError> {
        let text = base::text::tidy(text);
        let lines: Vec<&str> = text.lines().map(base::text::strip_email_quoting).collect();
        let with_numbers: Vec<_> = lines
            .iter()
            .copied()
            .filter_map(split_line_number)
            .collect();

        if with_numbers.len() > 1 {
            // If the lines were rewrapped, the words are still in order.
            Self::read_numbered(with_numbers)
                .or_else(|error| Self::read_in_order(&lines).or(Err(error)))
        } else if let Some((_, code)) = text.split_once(QR_PREFIX) {
            Self::read_qr(code)
        } else {
            Self::read_in_order(&lines)
        }
    }

    fn read_in_order(lines: &[&str]) -> Result<Self, PaperShareError> {
        let words = |line| fingerprint::split_words(line).collect::<Vec<_>>();
        // In prose, few words are on the list. In a page line with a typo, most are.
        let is_of_list = |line: &Vec<&str>| {
            3 * line
                .iter()
                .filter(|word| fingerprint::word_index(word).is_some())
                .count()
                > 2 * line.len()
        };
        let lines: Vec<_> = lines
            .iter()
            .copied()
            .map(words)
            .filter(is_of_list)
            .collect();

        let first = lines.iter().position(|line| line.len() > 2).unwrap_or(0);
        let words = lines[first..].concat();
        if words.len() < word_encoding::WORDS_PER_LINE {
            return Err(PaperShareError::NotAPage);
        }

        let mut input = PaperShareInput::default();
        for line in words.chunks(word_encoding::WORDS_PER_LINE) {
            input.enter(&line.join(" "))?;
        }
        input.finish()
    }

    fn read_numbered(mut lines: Vec<(usize, &str)>) -> Result<Self, PaperShareError> {
        lines.sort_by_key(|(number, _)| *number);
        let mut input = PaperShareInput::default();
        for (number, words) in lines {
            match input.next_line() {
                Some(expected) if number == expected => input.enter(words)?,
                Some(expected) if number > expected => {
                    return Err(PaperShareError::MissingLine { line: expected });
                }
                Some(_) => return Err(PaperShareError::DuplicateLine { line: number }),
                None if number == input.symbols.len() => {
                    return Err(PaperShareError::DuplicateLine { line: number });
                }
                None => return Err(PaperShareError::OtherPage),
            }
        }

        match input.next_line() {
            Some(line) => Err(PaperShareError::MissingLine { line }),
            None => input.finish(),
        }
    }

    fn read_qr(code: &str) -> Result<Self, PaperShareError> {
        let lines = code.lines().map(base::text::strip_email_quoting);
        let digits: String = lines
            .take_while(|line| line.bytes().all(|byte| byte.is_ascii_hexdigit()))
            .collect();
        let data = hex::decode(digits).map_err(|_| PaperShareError::QrText)?;
        Self::from_data(data).map_err(|error| match error {
            PaperShareError::OtherPage => PaperShareError::QrText,
            other => other,
        })
    }

    fn from_data(data: Vec<u8>) -> Result<Self, PaperShareError> {
        let (body, sum) = data
            .split_last_chunk::<CHECKSUM_BYTES>()
            .ok_or(PaperShareError::OtherPage)?;
        if checksum(body) != *sum || body.len() < HEAD_BYTES {
            return Err(PaperShareError::OtherPage);
        }

        let form = match (body[0], body[1]) {
            (VERSION, 1) => PaperProtectionKind::Key,
            (VERSION, 2) => PaperProtectionKind::KeyAndPin,
            (VERSION, 3) => PaperProtectionKind::Passphrase,
            (VERSION, form) => return Err(PaperShareError::UnknownForm(form)),
            (version, _) => return Err(PaperShareError::UnknownForm(version)),
        };
        Ok(Self { form, data })
    }

    #[must_use]
    pub fn form(&self) -> PaperProtectionKind {
        self.form
    }

    /// The copy number, from 1.
    #[must_use]
    pub fn copy(&self) -> u8 {
        self.data[HEAD_BYTES - 1]
    }

    /// The page's lines, eight words each, without their numbers.
    #[must_use]
    pub fn lines(&self) -> Vec<String> {
        let length = u16::try_from(self.data.len()).expect("a sealed share has some hundred bytes");
        word_encoding::to_lines(&[&length.to_be_bytes(), self.data.as_slice()].concat())
    }

    /// The text in the page's QR code.
    #[must_use]
    pub fn qr_text(&self) -> String {
        format!("{QR_PREFIX}{}", hex::encode_upper(&self.data))
    }

    /// The checksum printed on the page: the last four bytes of its data, in hex.
    #[must_use]
    pub fn checksum(&self) -> String {
        hex::encode(&self.data[self.data.len() - CHECKSUM_BYTES..])
    }

    /// Decrypts the page, except for any PIN layer. A page protected only by a passphrase needs no key.
    ///
    /// # Errors
    /// [`PaperShareError::NotForThisHolder`], or what is wrong with the share.
    pub fn decrypt(&self, holder: &HolderSecrets) -> Result<ShareFileContents, PaperShareError> {
        let payload = &self.data[HEAD_BYTES..self.data.len() - CHECKSUM_BYTES];
        let path = Path::new("the page");
        let decrypted = match self.form {
            PaperProtectionKind::Passphrase => {
                ShareFileContents::PinProtected(PinProtectedShareFile::parse(payload, path)?)
            }
            PaperProtectionKind::KeyAndPin => ShareFileContents::PinProtected(
                PinProtectedShareFile::parse(&self.decrypt_payload(holder, payload)?, path)?,
            ),
            PaperProtectionKind::Key => ShareFileContents::Plain(DecryptedShare::decode(
                self.decrypt_payload(holder, payload)?,
                path,
            )?),
        };
        Ok(decrypted)
    }

    fn decrypt_payload(
        &self,
        holder: &HolderSecrets,
        payload: &[u8],
    ) -> Result<Zeroizing<Vec<u8>>, PaperShareError> {
        let refused = || PaperShareError::NotForThisHolder(holder.name().to_string());
        let identity = holder.x25519().ok_or_else(refused)?.to_string();
        let (_, scalar) = bech32::decode(identity.expose_secret()).map_err(|_| refused())?;
        let scalar = Zeroizing::new(scalar);
        let scalar = scalar.as_slice().try_into().map_err(|_| refused())?;
        let (enc, sealed) = payload.split_at_checked(ENC_BYTES).ok_or_else(refused)?;

        let head = &self.data[..HEAD_BYTES];
        with_stack_wipe(|| HpkePrivateKey::from_bytes(scalar).open(enc, INFO, sealed, head))
            .ok_or_else(refused)
    }
}

/// Collects a page's lines as they are typed. A refused line changes nothing and can be entered again.
#[derive(Clone, Debug, Default)]
pub struct PaperShareInput {
    symbols: Vec<[u16; 6]>,
}

impl PaperShareInput {
    /// The number of the next line to enter. `None` when the page is complete.
    #[must_use]
    pub fn next_line(&self) -> Option<usize> {
        match self.total_lines() {
            Some(of) if self.symbols.len() >= of => None,
            _ => Some(self.symbols.len() + 1),
        }
    }

    /// The total number of lines, known once the first is entered.
    #[must_use]
    pub fn total_lines(&self) -> Option<usize> {
        let bytes = word_encoding::to_bytes(self.symbols.first()?.iter().copied());
        let length = u16::from_be_bytes([bytes[0], bytes[1]]);
        Some(word_encoding::lines_for(usize::from(length) + 2))
    }

    /// Takes the next line, eight words.
    ///
    /// # Errors
    /// Names the wrong word. Earlier lines are kept.
    pub fn enter(&mut self, words: &str) -> Result<(), PaperShareError> {
        if let Some(line) = self.next_line() {
            self.symbols.push(word_encoding::from_line(line, words)?);
        }
        Ok(())
    }

    /// The completed page.
    pub fn finish(self) -> Result<PaperShare, PaperShareError> {
        if let Some(line) = self.next_line() {
            return Err(PaperShareError::MissingLine { line });
        }

        let bytes = word_encoding::to_bytes(self.symbols.into_iter().flatten());
        let (length, rest) = bytes
            .split_first_chunk::<2>()
            .ok_or(PaperShareError::OtherPage)?;
        let length = usize::from(u16::from_be_bytes(*length));
        let (data, padding) = rest
            .split_at_checked(length)
            .ok_or(PaperShareError::OtherPage)?;

        // The checksum does not cover the padding.
        if padding.iter().any(|byte| *byte != 0) {
            return Err(PaperShareError::OtherPage);
        }

        PaperShare::from_data(data.to_vec())
    }
}

/// A line such as `12  zoo zoo ...`: its number and its words.
fn split_line_number(line: &str) -> Option<(usize, &str)> {
    let (number, words) = line.split_once(|c: char| !c.is_alphanumeric())?;
    Some((number.parse().ok()?, words))
}

fn head(form: PaperProtectionKind, copy: u8) -> [u8; HEAD_BYTES] {
    [VERSION, form.code(), copy]
}

fn encrypt_to(
    recipient: &ShareRecipient,
    aad: &[u8],
    plaintext: &[u8],
) -> Result<Vec<u8>, PaperShareError> {
    if recipient.is_hardware() {
        return Err(PaperShareError::PluginRecipient);
    }

    let cannot = PaperShareError::CannotCreate("the recipient is not a valid X25519 key");
    let (_, point) = bech32::decode(&recipient.to_string())
        .map_err(|_| PaperShareError::CannotCreate("the recipient is not Bech32"))?;
    let sealed = hpke::seal(&point, INFO, plaintext, aad).ok_or(cannot)?;
    Ok([sealed.enc.as_slice(), &sealed.ciphertext].concat())
}

fn checksum(body: &[u8]) -> [u8; CHECKSUM_BYTES] {
    let hash = base::sha256(&[CHECKSUM_PREFIX, body].concat());
    *hash
        .as_bytes()
        .first_chunk()
        .expect("SHA-256 gives 32 bytes")
}

#[cfg(test)]
mod tests;
