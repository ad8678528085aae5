//! Witnesses: third parties who attest that they saw a checkpoint, and that the log only grew up to it.
//!
//! Follows c2sp.org/tlog-cosignature, `cosignature/v1`: Ed25519, key type `0x04`. The signature covers the line
//! `cosignature/v1`, the line `time` with the seconds since 1970, and the checkpoint's text.
//!
//! A witness compares each log with the last one it signed. It refuses a smaller log, a different log of the same size,
//! and a larger log without a consistency proof.

use std::fmt;
use std::str::FromStr;

use aws_lc_rs::signature::{ED25519, Ed25519KeyPair, KeyPair, UnparsedPublicKey};
use base::plural::pluralise;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use sha2::{Digest, Sha256};
use zeroize::{ZeroizeOnDrop, Zeroizing};

use crate::{ConsistencyProof, InvalidProofError};
use audit::note::{self, MAX_NOTE_BYTES};
use audit::{Checkpoint, LogOrigin, SignedNoteError, Timestamp, VerifierKey};

const TYPE_COSIGNATURE: u8 = 0x04;
const PRIVATE_KEY_PREFIX: &str = "PRIVATE+KEY+";

/// The public key of a witness: `NAME+KEYID+BASE64(04 || key)`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct WitnessKey {
    name: LogOrigin,
    key: [u8; 32],
}

impl WitnessKey {
    pub fn name(&self) -> &LogOrigin {
        &self.name
    }

    /// When this witness cosigned the checkpoint; the latest time, if more than once.
    ///
    /// # Errors
    /// When the witness did not cosign it, or a signature with its name and key id is invalid.
    pub fn verify_cosignature(
        &self,
        checkpoint: &Checkpoint,
    ) -> Result<Timestamp, CosignatureError> {
        let (text, signatures) = note::split_note(checkpoint.note())?;
        let mut latest = None;
        for (name, id, signature) in signatures {
            if name != self.name.as_str() || id != self.key_id() {
                continue;
            }

            let (time, signature) = signature
                .split_first_chunk::<8>()
                .ok_or(CosignatureError::Wrong)?;
            let seconds = u64::from_be_bytes(*time);
            let time = seconds
                .checked_mul(1_000)
                .ok_or(CosignatureError::Wrong)
                .map(Timestamp::from_unix_millis)?;

            UnparsedPublicKey::new(&ED25519, &self.key)
                .verify(message(seconds, text).as_bytes(), signature)
                .map_err(|_| CosignatureError::Wrong)?;
            latest = latest.max(Some(time));
        }

        latest.ok_or_else(|| CosignatureError::None {
            witness: self.name.to_string(),
        })
    }

    /// Adds the signature lines with which this witness has answered `add-checkpoint`, if its own is among them.
    ///
    /// # Errors
    /// As [`WitnessKey::verify_cosignature`].
    pub fn attach_cosignature(
        &self,
        checkpoint: &Checkpoint,
        lines: &str,
    ) -> Result<Checkpoint, CosignatureError> {
        let own = format!("\u{2014} {} ", self.name);
        let lines = lines.lines().filter(|line| line.starts_with(&own));
        let cosigned =
            checkpoint.with_signature(&String::from_iter(lines.flat_map(|line| [line, "\n"])));
        self.verify_cosignature(&cosigned).map(|_| cosigned)
    }

    fn key_id(&self) -> [u8; 4] {
        let digest = Sha256::new()
            .chain_update(self.name.as_str())
            .chain_update([b'\n', TYPE_COSIGNATURE])
            .chain_update(self.key)
            .finalize();
        [digest[0], digest[1], digest[2], digest[3]]
    }
}

impl fmt::Display for WitnessKey {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let encoded = BASE64.encode([&[TYPE_COSIGNATURE], self.key.as_slice()].concat());
        let id = hex::encode(self.key_id());
        write!(formatter, "{}+{id}+{encoded}", self.name)
    }
}

impl FromStr for WitnessKey {
    type Err = WitnessKeyError;

    fn from_str(line: &str) -> Result<Self, WitnessKeyError> {
        if line.starts_with(PRIVATE_KEY_PREFIX) {
            return Err(WitnessKeyError::Private);
        }
        if line.contains("-----BEGIN ") {
            return Err(WitnessKeyError::Pem);
        }

        let (name, id, key) = parse_key_line(line)?;
        let witness = Self { name, key: *key };
        match hex::encode(witness.key_id()) == id {
            true => Ok(witness),
            false => Err(WitnessKeyError::KeyId),
        }
    }
}

/// The private key of a witness: `PRIVATE+KEY+NAME+KEYID+BASE64(04 || seed)`, the format of Go's `note` package.
#[derive(ZeroizeOnDrop)]
pub struct WitnessSecret {
    #[zeroize(skip)]
    name: LogOrigin,
    seed: Box<[u8; 32]>,
}

impl WitnessSecret {
    /// A fresh key for a witness of this name.
    ///
    /// # Errors
    /// When the operating system's random number generator fails.
    pub fn random(name: LogOrigin) -> Result<Self, getrandom::Error> {
        let mut seed = Box::new([0; 32]);
        getrandom::fill(seed.as_mut_slice())?;
        Ok(Self { name, seed })
    }

    /// Parses the line in the key file.
    ///
    /// # Errors
    /// When it is malformed. The error quotes none of it.
    pub fn parse(line: &str) -> Result<Self, WitnessKeyError> {
        let rest = line
            .strip_prefix(PRIVATE_KEY_PREFIX)
            .ok_or(WitnessKeyError::Form)?;
        let (name, id, seed) = parse_key_line(rest)?;
        let secret = Self {
            name,
            seed: Box::new(*seed),
        };
        match hex::encode(secret.public().key_id()) == id {
            true => Ok(secret),
            false => Err(WitnessKeyError::KeyId),
        }
    }

    /// The line to store in the key file.
    pub fn to_line(&self) -> Zeroizing<String> {
        let mut bytes = Zeroizing::new([TYPE_COSIGNATURE; 33]);
        bytes[1..].copy_from_slice(self.seed.as_slice());
        let encoded = Zeroizing::new(BASE64.encode(bytes.as_slice()));
        let id = hex::encode(self.public().key_id());
        Zeroizing::new(format!(
            "{PRIVATE_KEY_PREFIX}{}+{id}+{}",
            self.name, *encoded
        ))
    }

    pub fn public(&self) -> WitnessKey {
        let pair = self.pair();
        let public = <[u8; 32]>::try_from(pair.public_key().as_ref());
        WitnessKey {
            name: self.name.clone(),
            key: public.expect("an Ed25519 public key has 32 bytes"),
        }
    }

    /// Checks a checkpoint against the last one that this witness cosigned, and cosigns it. The caller must store the
    /// result durably as the last one before anybody else sees it.
    pub fn cosign(
        &self,
        new: &Checkpoint,
        last: Option<&Checkpoint>,
        proof: Option<(&ConsistencyProof, &VerifierKey)>,
        now: Timestamp,
    ) -> Result<Checkpoint, WitnessError> {
        if let Some(last) = last {
            self.ensure_extends(new, last, proof, now)?;
        }

        let (text, _) = note::split_note(new.note())?;
        let seconds = now.unix_seconds();
        let signature = self.pair().sign(message(seconds, text).as_bytes());
        let public = self.public();
        let line = BASE64.encode(
            [
                public.key_id().as_slice(),
                &seconds.to_be_bytes(),
                signature.as_ref(),
            ]
            .concat(),
        );

        let cosigned = new.with_signature(&format!("\u{2014} {} {line}\n", self.name));
        match cosigned.note().len() <= MAX_NOTE_BYTES {
            true => Ok(cosigned),
            false => Err(SignedNoteError::Form.into()),
        }
    }

    fn ensure_extends(
        &self,
        new: &Checkpoint,
        last: &Checkpoint,
        proof: Option<(&ConsistencyProof, &VerifierKey)>,
        now: Timestamp,
    ) -> Result<(), WitnessError> {
        let time = self.public().verify_cosignature(last)?;
        if now.unix_seconds() < time.unix_seconds() {
            return Err(WitnessError::ClockBack { last: time, now });
        }

        let last = last.head();
        let head = new.head();
        if head.size < last.size {
            return Err(WitnessError::Smaller {
                last: last.size,
                new: head.size,
            });
        }
        if head.size == last.size {
            return match head.root == last.root {
                true => Ok(()),
                false => Err(WitnessError::Fork { size: head.size }),
            };
        }
        if last.size == 0 {
            return Ok(());
        }

        let (proof, key) = proof.ok_or(WitnessError::NoProof {
            last: last.size,
            new: head.size,
        })?;
        let shown = proof.check(last, key)?.head();
        match shown == head {
            true => Ok(()),
            false => Err(WitnessError::OtherProof {
                shown: shown.size,
                new: head.size,
            }),
        }
    }

    fn pair(&self) -> Ed25519KeyPair {
        Ed25519KeyPair::from_seed_unchecked(self.seed.as_slice())
            .expect("an Ed25519 seed has 32 bytes")
    }
}

impl fmt::Debug for WitnessSecret {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "WitnessSecret({})", self.name)
    }
}

fn message(seconds: u64, text: &str) -> String {
    format!("cosignature/v1\ntime {seconds}\n{text}")
}

fn parse_key_line(line: &str) -> Result<(LogOrigin, &str, Zeroizing<[u8; 32]>), WitnessKeyError> {
    let mut parts = line.splitn(3, '+');
    let (Some(name), Some(id), Some(key)) = (parts.next(), parts.next(), parts.next()) else {
        return Err(WitnessKeyError::Form);
    };
    let name = name.parse().map_err(|_| WitnessKeyError::Name)?;
    let decoded = BASE64.decode(key).map_err(|_| WitnessKeyError::Form)?;
    let decoded = Zeroizing::new(decoded);

    let (&key_type, bytes) = decoded.split_first().ok_or(WitnessKeyError::Form)?;
    if key_type != TYPE_COSIGNATURE {
        return Err(WitnessKeyError::KeyType(key_type));
    }
    let bytes = bytes.try_into().map_err(|_| WitnessKeyError::KeyBytes)?;
    Ok((name, id, Zeroizing::new(bytes)))
}

/// The kind of key that has this type in c2sp.org/signed-note, "Signature types".
fn kind_of(key_type: u8) -> &'static str {
    match key_type {
        1 => "an Ed25519 key for plain signatures, such as a log's",
        2 => "an ECDSA key",
        5 => "the key of a Certificate Transparency log",
        6 => "an ML-DSA-44 cosignature key",
        _ => "a key of an unknown kind",
    }
}

/// A witness's key cannot be read.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum WitnessKeyError {
    #[error("expected a line NAME+KEYID+BASE64")]
    Form,
    #[error("it is a PEM key, expected a line NAME+KEYID+BASE64")]
    Pem,
    #[error("it is a private key, expected the public one")]
    Private,
    #[error("a key name must be 1 to 255 bytes long, without spaces or plus signs")]
    Name,
    #[error("it is {} (type {}), expected an Ed25519 cosignature key (type 4)", kind_of(*.0), .0)]
    KeyType(u8),
    #[error("an Ed25519 key must have 32 bytes")]
    KeyBytes,
    #[error("the key id does not match the name and key: the line was changed")]
    KeyId,
}

/// A checkpoint lacks the expected cosignature.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum CosignatureError {
    #[error("it has no cosignature from the witness {witness}")]
    None { witness: String },
    /// A signature carries the witness's name and key id, but is invalid.
    #[error("the witness's cosignature is invalid")]
    Wrong,
    #[error(transparent)]
    Note(#[from] SignedNoteError),
}

/// Why a witness refuses to cosign a checkpoint.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum WitnessError {
    /// The checkpoint covers fewer entries than the last cosigned one.
    #[error(
        "the checkpoint covers {}, but this witness has already cosigned {last}: the checkpoint is old, \
         or the log was truncated",
        pluralise(new, "entry")
    )]
    Smaller { last: u64, new: u64 },
    #[error(
        "this witness has already cosigned a different log of {}: the log was forked",
        pluralise(size, "entry")
    )]
    Fork { size: u64 },
    /// No consistency proof was supplied.
    #[error(
        "there is no proof that the log of {} begins with the entries that were already cosigned ({last})",
        pluralise(new, "entry")
    )]
    NoProof { last: u64, new: u64 },
    #[error(
        "the proof leads to a log of {}, but the checkpoint covers {new}",
        pluralise(shown, "entry")
    )]
    OtherProof { shown: u64, new: u64 },
    #[error("the proof was rejected")]
    Proof(#[from] InvalidProofError),
    #[error("the clock reads {now}, but the last checkpoint was cosigned at {last}")]
    ClockBack {
        /// The time of the last cosignature.
        last: Timestamp,
        now: Timestamp,
    },
    /// The stored last checkpoint was not cosigned by this witness.
    #[error("the stored last checkpoint was not cosigned by this witness")]
    Last(#[from] CosignatureError),
    #[error(transparent)]
    Note(#[from] SignedNoteError),
}

impl WitnessError {
    pub fn remedy(&self) -> Option<&'static str> {
        match self {
            Self::Smaller { .. } => Some(
                "pass the log's latest checkpoint. If that checkpoint also covers too few entries, the log was \
                 truncated: keep both checkpoints as evidence, and warn everyone who relies on the log",
            ),
            Self::Fork { .. } => {
                Some("keep both checkpoints as evidence, and warn everyone who relies on the log")
            }
            Self::NoProof { .. } | Self::OtherProof { .. } | Self::Proof(_) => Some(
                "ask for the FILE of `dta audit prove --since LAST --checkpoint NEW --out FILE`, where LAST is \
                 the last checkpoint that you cosigned",
            ),
            Self::ClockBack { .. } => Some("correct the clock"),
            Self::Last(_) => Some("find the last checkpoint file that this witness wrote"),
            Self::Note(_) => None,
        }
    }
}
