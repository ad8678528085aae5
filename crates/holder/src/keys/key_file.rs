//! A holder's private keys: `NAME.holder`, an armoured age file encrypted with a passphrase (scrypt, N = 2^18).
//!
//! The plaintext is exactly these UTF-8 lines, in this order, each ending in `\n`:
//! ```text
//! dta holder v1
//! name NAME
//! age AGE-SECRET-KEY-1...        the X25519 identity, Bech32
//! ed25519 64 hex digits          the RFC 8032 seed
//! ```
//! With a hardware key, the `age` line has a plugin identity (`AGE-PLUGIN-NAME-1...`). The next line is then its
//! recipient: `recipient age1NAME1...`.
//!
//! A new hardware key has the first line `dta holder v2`. Its last line is `sealed-ed25519` and a [seed that only the
//! hardware opens](super::hardware_bound_seed).

use std::fmt;
use std::io::{Read, Write};
use std::path::{Path, PathBuf};

use age::armor::{ArmoredReader, ArmoredWriter, Format};
use age::secrecy::{ExposeSecret, SecretString};
use base::ExitKind;
#[cfg(unix)]
use base::files::FileError;
use operator_protocol::holder::{HolderName, HolderNameError, HolderPublicKeys, x25519};
use quorum::HolderSigningKey;
use zeroize::Zeroizing;

use super::age_identity::{AgePluginIdentity, HolderAgeIdentity};
use super::passphrase::Passphrase;
use super::sharefile::ShareFileError;
use super::stack_wipe::{self, with_stack_wipe};
use super::{cheap_test_kdf, hardware_bound_seed};
use crate::HolderAgreement;

const VERSION_1: &str = "dta holder v1";
const VERSION_2: &str = "dta holder v2";
/// scrypt N = 2^18, r = 8: 256 MiB and about a second. This is what age itself chooses on current machines.
const WORK_FACTOR: u8 = 18;
/// A work factor that protects nothing, for tests and for the key of `dta dev`.
pub(super) const CHEAP_WORK_FACTOR: u8 = 2;
/// Files that demand more than N = 2^20 are refused, as an attempt to tie up the machine.
const MAX_WORK_FACTOR: u8 = 20;
/// Room for a post-quantum recipient, the identity of its plugin, and a seed that is encrypted to it.
const MAX_PLAINTEXT_LEN: usize = 24 * 1024;

/// A holder's decrypted key. Zeroised on drop; `Debug` prints only the name.
///
/// The key decrypts shares. It signs only through an [`HolderAgreement`].
pub struct HolderSecrets {
    public: HolderPublicKeys,
    identity: HolderAgeIdentity,
    signing: HolderSigningKey,
    /// The seed as a key file of version 2 has it.
    hardware_bound_seed: Option<String>,
    file: Option<PathBuf>,
}

/// Why a key file could not be created or opened.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum HolderSecretsError {
    #[cfg(unix)]
    #[error("cannot use the holder key file")]
    File(#[from] FileError),
    #[error("{} is not a holder key file", .0.display())]
    NotAKeyFile(PathBuf),
    /// An age file encrypted to a recipient, such as a share.
    #[error("{} is not a holder key file: it is encrypted to a key, not with a passphrase (it may be a share)", .0.display())]
    EncryptedToAKey(PathBuf),
    #[error("wrong passphrase for {}", .0.display())]
    WrongPassphrase(PathBuf),
    #[error("{} is damaged: {reason}", path.display())]
    Damaged { path: PathBuf, reason: &'static str },
    /// The file demands more scrypt work than any file that this tool writes.
    #[error("{} asks for 2^{required} scrypt iterations; the limit is 2^{MAX_WORK_FACTOR}", path.display())]
    TooMuchWork {
        path: PathBuf,
        /// log2 of the requested iterations.
        required: u8,
    },
    #[error("{} was created with another hardware key", .0.display())]
    OtherHardware(PathBuf),
    /// The signing key is encrypted to a hardware key, which is not available.
    #[error("{} needs its hardware key", path.display())]
    Hardware {
        path: PathBuf,
        #[source]
        source: Box<ShareFileError>,
    },
    #[error("{} was written by a newer version of dta", .0.display())]
    NewerVersion(PathBuf),
    #[error("cannot generate a key: {0}")]
    Generate(&'static str),
}

base::into_error!(HolderSecretsError => HolderSecretsError::exit);

impl HolderSecretsError {
    pub fn exit(&self) -> ExitKind {
        match self {
            #[cfg(unix)]
            Self::File(error) => error.exit(),
            Self::Generate(_) => ExitKind::Failed,
            _ => ExitKind::Refused,
        }
    }

    #[must_use]
    pub fn remedy(&self) -> Option<&'static str> {
        match self {
            #[cfg(unix)]
            Self::File(error) => error.remedy(),
            Self::NotAKeyFile(_) | Self::EncryptedToAKey(_) => {
                Some("pass the file NAME.holder that `dta holder new` wrote")
            }
            Self::WrongPassphrase(_) => {
                Some("enter it again; check Caps Lock and the keyboard layout")
            }
            Self::Damaged { .. } => Some("use another copy of the key file"),
            Self::TooMuchWork { .. } => Some("check where this file comes from"),
            Self::OtherHardware(_) => {
                Some("plug in the hardware key that belongs to this key file")
            }
            Self::Hardware { source, .. } => source.remedy(),
            Self::NewerVersion(_) => Some("use the version of dta that wrote it, or a newer one"),
            Self::Generate(_) => Some("check the system's random number generator"),
        }
    }
}

impl HolderSecrets {
    /// Generates keys for the holder `name`, in memory only.
    pub fn generate(name: &HolderName) -> Result<Self, HolderSecretsError> {
        with_stack_wipe(|| {
            let identity = Box::new(x25519::generate());
            Self::generate_for_identity(name, HolderAgeIdentity::X25519(identity))
        })
    }

    /// Generates a signing key for the holder `name`, whose shares are encrypted to a hardware key. Call
    /// [`Self::bind_to_hardware`] before writing such a key.
    pub fn generate_with(
        name: &HolderName,
        identity: AgePluginIdentity,
    ) -> Result<Self, HolderSecretsError> {
        with_stack_wipe(|| {
            Self::generate_for_identity(name, HolderAgeIdentity::Plugin(Box::new(identity)))
        })
    }

    fn generate_for_identity(
        name: &HolderName,
        identity: HolderAgeIdentity,
    ) -> Result<Self, HolderSecretsError> {
        let mut seed = Zeroizing::new([0; 32]);
        getrandom::fill(seed.as_mut())
            .map_err(|_| HolderSecretsError::Generate("no random numbers"))?;
        let signing = HolderSigningKey::from_seed(seed);
        Ok(Self::from_parts(name.clone(), identity, signing))
    }

    /// Encrypts the signing key to the hardware key, so that the key file alone signs nothing.
    ///
    /// # Errors
    /// When the plugin is missing, or the hardware key does not decrypt what was encrypted to its recipient.
    pub fn bind_to_hardware(mut self) -> Result<Self, ShareFileError> {
        let encrypted =
            with_stack_wipe(|| hardware_bound_seed::encrypt(self.signing.seed(), &self))?;
        self.hardware_bound_seed = Some(encrypted);
        Ok(self)
    }

    /// A copy whose key file signs without the hardware key. `None` if this key's own file does that.
    #[must_use]
    pub fn unbound_copy(&self) -> Option<Self> {
        self.hardware_bound_seed.as_ref()?;

        let mut copy = self.duplicate();
        copy.hardware_bound_seed = None;
        Some(copy)
    }

    /// The contents of a key file under this passphrase.
    #[must_use]
    pub fn to_file(&self, passphrase: &Passphrase) -> Vec<u8> {
        self.to_file_with(passphrase, work_factor())
    }

    pub(super) fn to_file_with(&self, passphrase: &Passphrase, work: u8) -> Vec<u8> {
        with_stack_wipe(|| encrypt(&self.plaintext(), passphrase, work))
            .expect("sealing to a passphrase writes only to memory")
    }

    /// Checks that the bytes are a key file, as far as possible without the passphrase. `path` names it in errors.
    pub fn check_file(path: &Path, encrypted: &[u8]) -> Result<(), HolderSecretsError> {
        decryptor(path, encrypted).map(drop)
    }

    /// Decrypts the contents of the key file `path`. A file of version 2 needs its hardware key too.
    ///
    /// # Errors
    /// When the file is damaged or not a key file, or the passphrase is wrong.
    pub fn from_file(
        path: &Path,
        encrypted: &[u8],
        passphrase: &Passphrase,
    ) -> Result<Self, HolderSecretsError> {
        with_stack_wipe(|| {
            let encodings = passphrase.encodings().into_iter();
            let plaintext = encodings
                .map(|encoding| decrypt(path, encrypted, encoding))
                .find(|tried| !matches!(tried, Err(HolderSecretsError::WrongPassphrase(_))))
                .ok_or_else(|| HolderSecretsError::WrongPassphrase(path.to_owned()))??;

            let mut key = parse(&plaintext, path)?;
            key.file = Some(path.to_owned());
            Ok(key)
        })
    }

    /// The key file that was opened. A key that was just generated has none.
    pub fn file(&self) -> Option<&Path> {
        self.file.as_deref()
    }

    /// The public half.
    #[must_use]
    pub fn public(&self) -> &HolderPublicKeys {
        &self.public
    }

    #[must_use]
    pub fn name(&self) -> &HolderName {
        &self.public.name
    }

    /// The signing key without a turn, so that a test can forge what no holder would be shown. Not in release builds.
    #[cfg(any(test, debug_assertions))]
    pub fn signing_key(&self) -> &HolderSigningKey {
        &self.signing
    }

    pub(super) fn identity(&self) -> &HolderAgeIdentity {
        &self.identity
    }

    /// The X25519 identity, if the key file has one.
    pub fn x25519(&self) -> Option<&x25519::Identity> {
        match &self.identity {
            HolderAgeIdentity::X25519(identity) => Some(identity),
            HolderAgeIdentity::Plugin(_) => None,
        }
    }

    /// A copy of the key, for a script or a rehearsal, which keeps its keys from one turn to the next.
    #[must_use]
    pub fn duplicate(&self) -> Self {
        with_stack_wipe(|| Self {
            public: self.public.clone(),
            identity: self.identity.clone(),
            signing: HolderSigningKey::from_seed(self.signing.seed().clone()),
            hardware_bound_seed: self.hardware_bound_seed.clone(),
            file: self.file.clone(),
        })
    }

    fn from_parts(
        name: HolderName,
        identity: HolderAgeIdentity,
        signing: HolderSigningKey,
    ) -> Self {
        Self {
            public: HolderPublicKeys::self_signed(name, identity.recipient(), &signing),
            identity,
            signing,
            hardware_bound_seed: None,
            file: None,
        }
    }

    fn plaintext(&self) -> Zeroizing<String> {
        // Allocate once: a string that grows leaves copies of the secret behind.
        let mut text = Zeroizing::new(String::with_capacity(MAX_PLAINTEXT_LEN));
        let identity = match &self.identity {
            HolderAgeIdentity::X25519(identity) => identity.to_string(),
            HolderAgeIdentity::Plugin(plugin) => plugin.to_lines().into(),
        };

        let mut digits = Zeroizing::new([0; 64]);
        let (version, seed_label, seed) = match &self.hardware_bound_seed {
            Some(encrypted) => (VERSION_2, "\nsealed-ed25519 ", encrypted.as_str()),
            None => {
                let seed = base16ct::lower::encode_str(&self.signing.seed()[..], digits.as_mut());
                (VERSION_1, "\ned25519 ", seed.expect("a seed has 32 bytes"))
            }
        };

        for part in [
            version,
            "\nname ",
            self.name().as_str(),
            "\nage ",
            identity.expose_secret(),
            seed_label,
            seed,
            "\n",
        ] {
            text.push_str(part);
        }
        text
    }
}

impl<M> HolderAgreement<'_, M> {
    /// The key that signs what the holder has agreed to. There is no other way to a holder's signing key.
    #[must_use]
    pub fn signing_key(&self) -> &HolderSigningKey {
        &self.key().signing
    }
}

impl Drop for HolderSecrets {
    /// Wipes the stack: the key's last use was a signature, somewhere below the frame of whoever owns it.
    fn drop(&mut self) {
        stack_wipe::wipe();
    }
}

impl fmt::Debug for HolderSecrets {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "HolderSecrets({}, ..)", self.name())
    }
}

pub(super) fn work_factor() -> u8 {
    match cheap_test_kdf::is_enabled() {
        true => CHEAP_WORK_FACTOR,
        false => WORK_FACTOR,
    }
}

fn encrypt(plaintext: &str, passphrase: &Passphrase, work: u8) -> std::io::Result<Vec<u8>> {
    let mut recipient = age::scrypt::Recipient::new(passphrase.secret());
    recipient.set_work_factor(work);
    let encryptor =
        age::Encryptor::with_recipients(std::iter::once(&recipient as &dyn age::Recipient))
            .map_err(std::io::Error::other)?;

    let armor = ArmoredWriter::wrap_output(Vec::new(), Format::AsciiArmor)?;
    let mut writer = encryptor.wrap_output(armor)?;
    writer.write_all(plaintext.as_bytes())?;
    writer.finish()?.finish()
}

/// Distinguishes a key file from other files.
fn decryptor<'s>(
    path: &Path,
    encrypted: &'s [u8],
) -> Result<age::Decryptor<impl Read + 's>, HolderSecretsError> {
    let decryptor =
        age::Decryptor::new_buffered(ArmoredReader::new(encrypted)).map_err(|_| match encrypted
            .starts_with(b"-----BEGIN AGE")
        {
            true => HolderSecretsError::Damaged {
                path: path.to_owned(),
                reason: "its text was changed or truncated",
            },
            false => HolderSecretsError::NotAKeyFile(path.to_owned()),
        })?;

    if decryptor.is_scrypt() {
        Ok(decryptor)
    } else {
        Err(HolderSecretsError::EncryptedToAKey(path.to_owned()))
    }
}

pub(super) fn decrypt(
    path: &Path,
    encrypted: &[u8],
    passphrase: SecretString,
) -> Result<Zeroizing<Vec<u8>>, HolderSecretsError> {
    let decryptor = decryptor(path, encrypted)?;
    let path = || path.to_owned();

    let mut identity = age::scrypt::Identity::new(passphrase);

    // The file sets its own scrypt cost, so a crafted one could exhaust the machine's memory.
    identity.set_max_work_factor(MAX_WORK_FACTOR);
    let reader = decryptor
        .decrypt(std::iter::once(&identity as &dyn age::Identity))
        .map_err(|error| match error {
            age::DecryptError::ExcessiveWork { required, .. } => HolderSecretsError::TooMuchWork {
                path: path(),
                required,
            },
            age::DecryptError::InvalidMac | age::DecryptError::InvalidHeader => {
                HolderSecretsError::Damaged {
                    path: path(),
                    reason: "its header was changed",
                }
            }
            _ => HolderSecretsError::WrongPassphrase(path()),
        })?;

    // Allocate once: a vector that grows leaves copies of the keys behind.
    let mut plaintext = Zeroizing::new(Vec::with_capacity(MAX_PLAINTEXT_LEN + 1));
    reader
        .take(MAX_PLAINTEXT_LEN as u64 + 1)
        .read_to_end(&mut plaintext)
        .map_err(|_| HolderSecretsError::Damaged {
            path: path(),
            reason: "its contents were changed or truncated",
        })?;
    Ok(plaintext)
}

fn parse(plaintext: &[u8], path: &Path) -> Result<HolderSecrets, HolderSecretsError> {
    let damaged = |reason| HolderSecretsError::Damaged {
        path: path.to_owned(),
        reason,
    };
    let text = str::from_utf8(plaintext).map_err(|_| damaged("it is not text"))?;

    let mut lines = text.lines();
    let is_hardware_bound = match lines.next().unwrap_or_default() {
        VERSION_1 => false,
        VERSION_2 => true,
        later if later.starts_with("dta holder v") => {
            return Err(HolderSecretsError::NewerVersion(path.to_owned()));
        }
        _ => return Err(damaged("the first line is not `dta holder v1`")),
    };
    let (name, identity, seed_line) = parse_lines(lines, is_hardware_bound).map_err(damaged)?;

    let mut seed = Zeroizing::new([0; 32]);
    if is_hardware_bound {
        seed = hardware_bound_seed::decrypt(seed_line, &identity, &name, path)
            .map_err(|error| seed_error(path, error))?;
    } else if seed_line.len() != 64 || base16ct::mixed::decode(seed_line, seed.as_mut()).is_err() {
        return Err(damaged("the Ed25519 seed is not 64 hex digits"));
    }

    let mut key = HolderSecrets::from_parts(name, identity, HolderSigningKey::from_seed(seed));
    key.hardware_bound_seed = is_hardware_bound.then(|| seed_line.to_owned());
    Ok(key)
}

/// The name, the identity and the text of the seed, from the lines after the version.
fn parse_lines(
    mut lines: std::str::Lines<'_>,
    is_hardware_bound: bool,
) -> Result<(HolderName, HolderAgeIdentity, &str), &'static str> {
    let mut field = |name: &str| lines.next()?.strip_prefix(name)?.strip_prefix(' ');

    let name = field("name").ok_or("the `name` line is missing")?;
    let name = name
        .parse()
        .map_err(|_: HolderNameError| "the name is not a valid holder name")?;

    let identity = field("age").ok_or("the `age` line is missing")?;
    let identity = if is_hardware_bound || identity.starts_with("AGE-PLUGIN-") {
        let recipient = field("recipient").ok_or("the `recipient` line is missing")?;
        let recipient = recipient
            .parse()
            .map_err(|_| "the recipient does not parse")?;
        HolderAgeIdentity::Plugin(Box::new(AgePluginIdentity::new(identity, recipient)?))
    } else {
        let identity = identity
            .parse()
            .map_err(|_| "the age identity does not parse")?;
        HolderAgeIdentity::X25519(Box::new(identity))
    };

    let seed = if is_hardware_bound {
        field("sealed-ed25519").ok_or("the `sealed-ed25519` line is missing")?
    } else {
        field("ed25519").ok_or("the `ed25519` line is missing")?
    };
    if lines.next().is_some() {
        return Err("it has more lines than a holder key file should");
    }

    Ok((name, identity, seed))
}

/// The error for a key file whose hardware-bound seed could not be decrypted.
fn seed_error(path: &Path, error: ShareFileError) -> HolderSecretsError {
    let path = path.to_owned();
    match error {
        ShareFileError::NotForThisHolder { .. } => HolderSecretsError::OtherHardware(path),
        ShareFileError::NoPlugin(_) | ShareFileError::Plugin(_) => HolderSecretsError::Hardware {
            path,
            source: Box::new(error),
        },
        _ => HolderSecretsError::Damaged {
            path,
            reason: "its encrypted seed cannot be decrypted",
        },
    }
}

#[cfg(test)]
mod tests;
