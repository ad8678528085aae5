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

use std::fmt;
use std::io::{Read, Write};
use std::path::{Path, PathBuf};

use age::armor::{ArmoredReader, ArmoredWriter, Format};
use age::secrecy::{ExposeSecret, SecretString};
use base::Exit;
use base::files::{self, FileError, Privacy};
use control::holder::{BadName, HolderName, HolderPublic};
use quorum::HolderSigningKey;
use zeroize::Zeroizing;

use super::cheap;
use super::identity::{MissingPlugin, OwnIdentity, PluginIdentity};
use super::passphrase::Passphrase;
use crate::terminal::Agreed;

const FIRST_LINE: &str = "dta holder v1";
/// scrypt N = 2^18, r = 8: 256 MiB and about a second. This is what age itself chooses on current machines.
const WORK_FACTOR: u8 = 18;
/// A work factor for tests only.
const CHEAP_WORK_FACTOR: u8 = 2;
/// Files that demand more than N = 2^20 are refused, as an attempt to tie up the machine.
const MOST_WORK: u8 = 20;
const LONGEST_FILE: u64 = 256 * 1024;
/// Room for a post-quantum recipient and the identity of its plugin.
const LONGEST_PLAINTEXT: usize = 24 * 1024;

/// A holder's decrypted key. Zeroised on drop; `Debug` prints only the name.
///
/// It opens shares. It signs only through an [`Agreed`].
pub struct HolderSecrets {
    public: HolderPublic,
    identity: OwnIdentity,
    signing: HolderSigningKey,
    file: Option<PathBuf>,
}

/// Why a key file could not be created or opened.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum HolderSecretsError {
    #[error("cannot use the holder key file")]
    File(#[from] FileError),
    #[error("{} is not a holder key file", .0.display())]
    NotAKeyFile(PathBuf),
    /// An age file sealed to a recipient, such as a share.
    #[error("{} is not a holder key file: it is sealed to a key, not to a passphrase (it may be a share)", .0.display())]
    SealedToAKey(PathBuf),
    #[error("wrong passphrase for {}", .0.display())]
    WrongPassphrase(PathBuf),
    #[error("{} is damaged: {reason}", path.display())]
    Damaged { path: PathBuf, reason: &'static str },
    /// The file demands more scrypt work than any file that this tool writes.
    #[error("{} asks for 2^{required} scrypt iterations; the limit is 2^{MOST_WORK}", path.display())]
    TooMuchWork {
        path: PathBuf,
        /// log2 of the requested iterations.
        required: u8,
    },
    #[error("cannot generate a key: {0}")]
    Generate(&'static str),
}

base::into_error!(HolderSecretsError => HolderSecretsError::exit);

impl HolderSecretsError {
    pub(crate) fn exit(&self) -> Exit {
        match self {
            Self::File(error) => error.exit(),
            Self::Generate(_) => Exit::Failed,
            _ => Exit::Refused,
        }
    }

    #[must_use]
    pub fn remedy(&self) -> Option<&'static str> {
        match self {
            Self::File(error) => error.remedy(),
            Self::NotAKeyFile(_) | Self::SealedToAKey(_) => {
                Some("pass the file NAME.holder that `dta holder new` wrote")
            }
            Self::WrongPassphrase(_) => {
                Some("enter it again; check Caps Lock and the keyboard layout")
            }
            Self::Damaged { .. } => Some("use another copy of the key file"),
            Self::TooMuchWork { .. } => Some("check where this file comes from"),
            Self::Generate(_) => Some("check the system's random number generator"),
        }
    }
}

/// `DIR/NAME.holder`.
#[must_use]
pub fn key_path(dir: &Path, name: &HolderName) -> PathBuf {
    dir.join(format!("{name}.holder"))
}

/// `DIR/NAME.holder.pub`.
#[must_use]
pub fn public_path(dir: &Path, name: &HolderName) -> PathBuf {
    dir.join(format!("{name}.holder.pub"))
}

impl HolderSecrets {
    /// Generates keys for the holder `name`, in memory only.
    pub fn generate(name: &HolderName) -> Result<Self, HolderSecretsError> {
        let identity = OwnIdentity::X25519(age::x25519::Identity::generate());
        Self::around(name, identity)
    }

    /// Generates a signing key for the holder `name`, whose shares are sealed to a hardware key.
    pub fn generate_with(
        name: &HolderName,
        identity: PluginIdentity,
    ) -> Result<Self, HolderSecretsError> {
        Self::around(name, OwnIdentity::Plugin(identity))
    }

    fn around(name: &HolderName, identity: OwnIdentity) -> Result<Self, HolderSecretsError> {
        let mut seed = Zeroizing::new([0; 32]);
        getrandom::fill(seed.as_mut())
            .map_err(|_| HolderSecretsError::Generate("no random numbers"))?;
        let signing = HolderSigningKey::from_seed(seed);
        Ok(Self::from_parts(name.clone(), identity, signing))
    }

    /// Writes `NAME.holder` (0600) and `NAME.holder.pub` into `dir`; returns both paths.
    ///
    /// # Errors
    /// [`HolderSecretsError::File`]. If either file exists, neither is written.
    pub fn write(
        &self,
        dir: &Path,
        passphrase: &Passphrase,
    ) -> Result<(PathBuf, PathBuf), HolderSecretsError> {
        self.write_with(dir, passphrase, work_factor())
    }

    /// Like [`HolderSecrets::write`], but with scrypt N = 2^2 to keep tests fast. Not in release builds.
    #[cfg(any(test, debug_assertions))]
    pub fn write_weakly(
        &self,
        dir: &Path,
        passphrase: &Passphrase,
    ) -> Result<(PathBuf, PathBuf), HolderSecretsError> {
        self.write_with(dir, passphrase, CHEAP_WORK_FACTOR)
    }

    /// Atomically re-encrypts the key file at `path` with a new passphrase. A link to the file stays a link.
    pub fn rewrite(&self, path: &Path, passphrase: &Passphrase) -> Result<(), HolderSecretsError> {
        let failed = |source| FileError::Io {
            verb: "write",
            path: path.to_owned(),
            source,
        };
        let sealed = seal(&self.plaintext(), passphrase, work_factor()).map_err(failed)?;
        // This may be the only copy, so check that the new file opens before replacing the old one.
        unseal(path, &sealed, passphrase.secret())?;
        Ok(files::replace(
            &path.canonicalize().map_err(failed)?,
            &sealed,
            Privacy::Secret,
        )?)
    }

    /// Checks that `path` is a key file, as far as possible without the passphrase.
    ///
    /// # Errors
    /// When the file is unreadable or is not a key file.
    pub fn look_at(path: &Path) -> Result<(), HolderSecretsError> {
        decryptor(path, &files::read_age(path, LONGEST_FILE)?).map(drop)
    }

    /// Opens the key file `path`.
    ///
    /// # Errors
    /// When the file is unreadable, damaged or not a key file, or the passphrase is wrong.
    pub fn open(path: &Path, passphrase: &Passphrase) -> Result<Self, HolderSecretsError> {
        let sealed = files::read_age(path, LONGEST_FILE)?;
        let mut tries = passphrase
            .spellings()
            .into_iter()
            .map(|spelling| unseal(path, &sealed, spelling));
        let plaintext = tries
            .find(|tried| !matches!(tried, Err(HolderSecretsError::WrongPassphrase(_))))
            .ok_or_else(|| HolderSecretsError::WrongPassphrase(path.to_owned()))??;
        let damaged = |reason| HolderSecretsError::Damaged {
            path: path.to_owned(),
            reason,
        };
        let text = std::str::from_utf8(&plaintext).map_err(|_| damaged("it is not text"))?;
        let file = Some(path.to_owned());
        Ok(Self {
            file,
            ..parse(text).map_err(damaged)?
        })
    }

    /// The key file that was opened. A key that was just generated has none.
    pub(crate) fn file(&self) -> Option<&Path> {
        self.file.as_deref()
    }

    /// The public half.
    #[must_use]
    pub fn public(&self) -> &HolderPublic {
        &self.public
    }

    #[must_use]
    pub fn name(&self) -> &HolderName {
        &self.public.name
    }

    /// The signing key without a turn, so that a unit test can forge what no holder would be shown.
    #[cfg(test)]
    pub(crate) fn signing_key(&self) -> &HolderSigningKey {
        &self.signing
    }

    pub(crate) fn identity(&self) -> Result<Box<dyn age::Identity>, MissingPlugin> {
        self.identity.to_age()
    }

    /// The X25519 identity, if the key file has one.
    pub(crate) fn x25519(&self) -> Option<&age::x25519::Identity> {
        match &self.identity {
            OwnIdentity::X25519(identity) => Some(identity),
            OwnIdentity::Plugin(_) => None,
        }
    }

    /// A copy of the key, for a script or a rehearsal, which keeps its keys from one turn to the next.
    pub(crate) fn twin(&self) -> Self {
        Self {
            file: self.file.clone(),
            ..parse(&self.plaintext()).expect("a key's own plaintext parses")
        }
    }

    fn from_parts(name: HolderName, identity: OwnIdentity, signing: HolderSigningKey) -> Self {
        Self {
            public: HolderPublic::signed(name, identity.recipient(), &signing),
            identity,
            signing,
            file: None,
        }
    }

    fn write_with(
        &self,
        dir: &Path,
        passphrase: &Passphrase,
        work: u8,
    ) -> Result<(PathBuf, PathBuf), HolderSecretsError> {
        let (secret, public) = (key_path(dir, self.name()), public_path(dir, self.name()));
        if public.exists() {
            return Err(FileError::Exists(public).into());
        }
        let sealed = seal(&self.plaintext(), passphrase, work).map_err(|source| FileError::Io {
            verb: "write",
            path: secret.clone(),
            source,
        })?;
        files::create(&secret, &sealed, Privacy::Secret)?;
        files::create(&public, &self.public.to_bytes(), Privacy::Public)?;
        Ok((secret, public))
    }

    fn plaintext(&self) -> Zeroizing<String> {
        // Allocate once: a string that grows leaves copies of the secret behind.
        let mut text = Zeroizing::new(String::with_capacity(LONGEST_PLAINTEXT));
        let identity = match &self.identity {
            OwnIdentity::X25519(identity) => identity.to_string(),
            OwnIdentity::Plugin(plugin) => plugin.to_lines().into(),
        };
        let mut digits = Zeroizing::new([0; 64]);
        let seed = base16ct::lower::encode_str(self.signing.seed().as_slice(), digits.as_mut())
            .expect("a seed has 32 bytes");
        for part in [
            FIRST_LINE,
            "\nname ",
            self.name().as_str(),
            "\nage ",
            identity.expose_secret(),
            "\ned25519 ",
            seed,
            "\n",
        ] {
            text.push_str(part);
        }
        text
    }
}

impl<M> Agreed<'_, M> {
    /// The key that signs the matter. There is no other way to a holder's signing key.
    #[must_use]
    pub fn signing_key(&self) -> &HolderSigningKey {
        &self.key().signing
    }
}

impl fmt::Debug for HolderSecrets {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "HolderSecrets({}, ..)", self.name())
    }
}

fn work_factor() -> u8 {
    match cheap::is_asked_for() {
        true => CHEAP_WORK_FACTOR,
        false => WORK_FACTOR,
    }
}

fn seal(plaintext: &str, passphrase: &Passphrase, work: u8) -> std::io::Result<Vec<u8>> {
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
    sealed: &'s [u8],
) -> Result<age::Decryptor<impl Read + 's>, HolderSecretsError> {
    let decryptor = age::Decryptor::new_buffered(ArmoredReader::new(sealed)).map_err(|_| {
        match sealed.starts_with(b"-----BEGIN AGE") {
            true => HolderSecretsError::Damaged {
                path: path.to_owned(),
                reason: "its text was changed or truncated",
            },
            false => HolderSecretsError::NotAKeyFile(path.to_owned()),
        }
    })?;
    if decryptor.is_scrypt() {
        Ok(decryptor)
    } else {
        Err(HolderSecretsError::SealedToAKey(path.to_owned()))
    }
}

fn unseal(
    path: &Path,
    sealed: &[u8],
    passphrase: SecretString,
) -> Result<Zeroizing<Vec<u8>>, HolderSecretsError> {
    let decryptor = decryptor(path, sealed)?;
    let path = || path.to_owned();
    let mut identity = age::scrypt::Identity::new(passphrase);
    identity.set_max_work_factor(MOST_WORK);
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
    let mut plaintext = Zeroizing::new(Vec::with_capacity(LONGEST_PLAINTEXT + 1));
    reader
        .take(LONGEST_PLAINTEXT as u64 + 1)
        .read_to_end(&mut plaintext)
        .map_err(|_| HolderSecretsError::Damaged {
            path: path(),
            reason: "its contents were changed or truncated",
        })?;
    Ok(plaintext)
}

fn parse(text: &str) -> Result<HolderSecrets, &'static str> {
    let mut lines = text.lines();
    if lines.next() != Some(FIRST_LINE) {
        return Err("the first line is not `dta holder v1`");
    }
    let mut field = |name: &str| {
        lines
            .next()
            .and_then(|line| line.strip_prefix(name))
            .and_then(|rest| rest.strip_prefix(' '))
    };
    let name = field("name").ok_or("the `name` line is missing")?;
    let identity = field("age").ok_or("the `age` line is missing")?;
    let recipient = match identity.starts_with("AGE-PLUGIN-") {
        true => Some(field("recipient").ok_or("the `recipient` line is missing")?),
        false => None,
    };
    let seed_hex = field("ed25519").ok_or("the `ed25519` line is missing")?;
    if lines.next().is_some() {
        return Err("it has more lines than a holder key file should");
    }
    let name = name
        .parse()
        .map_err(|_: BadName| "the name is not a valid holder name")?;
    let identity = match recipient {
        None => OwnIdentity::X25519(
            identity
                .parse()
                .map_err(|_| "the age identity does not parse")?,
        ),
        Some(recipient) => {
            let recipient = recipient
                .parse()
                .map_err(|_| "the recipient does not parse")?;
            OwnIdentity::Plugin(PluginIdentity::new(identity, recipient)?)
        }
    };
    let mut seed = Zeroizing::new([0; 32]);
    if seed_hex.len() != 64 || base16ct::mixed::decode(seed_hex, seed.as_mut()).is_err() {
        return Err("the Ed25519 seed is not 64 hex digits");
    }
    Ok(HolderSecrets::from_parts(
        name,
        identity,
        HolderSigningKey::from_seed(seed),
    ))
}

#[cfg(test)]
#[path = "key_tests.rs"]
mod tests;
