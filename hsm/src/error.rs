//! HSM errors, worded for operators.
//!
//! The crate has one error enum, because a cause that `dta hsm` finds must reach `dta status` unchanged over the
//! protocol. An error never carries a secret, a PIN or a plaintext.

use std::path::PathBuf;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::types::{PinState, TokenId};

/// Why the HSM, or the process in front of it, did not do what was asked.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error, Serialize, Deserialize)]
#[serde(tag = "cause", rename_all = "kebab-case", deny_unknown_fields)]
#[non_exhaustive]
pub enum HsmError {
    /// The PKCS#11 library named in the configuration does not exist.
    #[error("the PKCS#11 module {path} does not exist", path = path.display())]
    ModuleNotFound {
        /// `module` of the configuration.
        path: PathBuf,
    },
    /// The file exists and is no PKCS#11 library, or refuses to start.
    #[error("the PKCS#11 module {path} cannot be loaded: {problem}", path = path.display())]
    ModuleNotLoadable {
        /// `module` of the configuration.
        path: PathBuf,
        problem: String,
    },
    /// The module is there and has no token of that label (and serial).
    #[error("no token {wanted} is present; {}", list_tokens(present))]
    NoSuchToken {
        /// The label, and serial if configured, that was looked for.
        wanted: String,
        present: Vec<TokenId>,
    },
    /// Two tokens carry the label and the configuration does not say which.
    #[error("several tokens are labelled {label:?}: {}", list_tokens(present))]
    AmbiguousToken {
        /// `token_label` of the configuration.
        label: String,
        /// The tokens with that label.
        present: Vec<TokenId>,
    },
    /// The PIN file is missing, empty or readable by others.
    #[error("the PIN file {path} {problem}", path = path.display())]
    PinFile { path: PathBuf, problem: String },
    /// The token refused the PIN. The same PIN is not offered again.
    #[error("the token {token} refused the PIN ({tries})")]
    WrongPin {
        token: TokenId,
        /// What the token says about the tries left.
        tries: PinState,
    },
    /// Too many wrong PINs were offered: the token accepts none any more.
    #[error("the user PIN of token {token} is locked")]
    PinLocked { token: TokenId },
    /// The token has no user PIN yet, wants it changed first, or has only one try left.
    #[error("the user PIN of token {token} is not usable: {problem}")]
    PinUnusable { token: TokenId, problem: String },
    #[error("the token {token} refused the security officer's PIN ({tries})")]
    WrongSoPin {
        token: TokenId,
        /// What the token says about the tries left.
        tries: PinState,
    },
    /// The token takes no PIN of the security officer any more.
    #[error("the security officer's PIN of token {token} is locked")]
    SoPinLocked { token: TokenId },
    #[error(
        "the security officer's PIN of token {token} was not tried: one try is left (FINAL_TRY)"
    )]
    SoFinalTry { token: TokenId },
    /// Another login on the token excludes that of the security officer.
    #[error("the security officer cannot log in to token {token} now: {problem}")]
    OfficerBlocked { token: TokenId, problem: String },
    /// The token has a PIN pad and takes no PIN from a program.
    #[error("the token {token} takes PINs only on a device of its own")]
    OfficerUnsupported { token: TokenId },
    /// The token does not accept a new PIN; the old one is in force.
    #[error("the token {token} does not take the new {whose} PIN: {problem}")]
    NewPinRefused {
        token: TokenId,
        /// `user` or `security officer's`.
        whose: String,
        problem: String,
    },
    /// The token said that the security officer's PIN was changed, and then refused it.
    #[error(
        "the token {token} said that the security officer's PIN was changed and does not accept it: {problem}"
    )]
    SoPinUnsure { token: TokenId, problem: String },
    /// The security officer's process ended before it answered; whether it was done is not known.
    #[error("the security officer's process ended while {doing}: it may have been done or not")]
    OfficerLost { doing: String },
    #[error("the token {token} was removed or does not answer ({problem})")]
    TokenRemoved {
        token: TokenId,
        /// The PKCS#11 call that failed, with its code.
        problem: String,
    },
    /// No key or object of that label.
    #[error("the token holds no {what} labelled {label:?}")]
    KeyMissing {
        /// `seal key`, `node key` or `data object`.
        what: String,
        label: String,
    },
    /// An object of that label exists; nothing is overwritten.
    #[error("the token already holds an object labelled {label:?}")]
    AlreadyExists { label: String },
    /// More than one object answers to the label.
    #[error("the token holds {count} objects of class {what} labelled {label:?}, expected one")]
    AmbiguousKey {
        /// `seal key`, `node key` or `data object`.
        what: String,
        label: String,
        count: usize,
    },
    /// The key could leave the token or be used for something else.
    #[error("the key {label:?} has unsafe attributes: {problem}")]
    UnsafeKey {
        label: String,
        /// The attributes that are not what they must be.
        problem: String,
    },
    #[error("the token {token} does not support {mechanism}")]
    MechanismUnsupported {
        token: TokenId,
        /// The mechanism, by its PKCS#11 name.
        mechanism: String,
    },
    #[error("the token keeps no data objects ({problem})")]
    NoDataObjects { problem: String },
    /// Everything that [`crate::fitness`] found lacking.
    #[error("this HSM will not do: {}", lacks.join("; "))]
    Unfit { lacks: Vec<String> },
    /// The ciphertext, its IV or its AAD is not what was sealed under this key. The HSM is well.
    #[error(
        "the ciphertext does not open under key {label:?}: it, its IV or its context differs from what was sealed"
    )]
    DoesNotOpen {
        /// The label of the seal key.
        label: String,
    },
    #[error("the token failed: {call} returned {code}")]
    Pkcs11 {
        /// The PKCS#11 function.
        call: String,
        code: String,
    },
    /// The process `dta hsm` is not there: no socket, or nobody listens on it.
    #[error("no dta hsm process answers on {socket}: {problem}", socket = socket.display())]
    NotRunning { socket: PathBuf, problem: String },
    /// The process went away while it was working on the request.
    #[error("the dta hsm process on {socket} closed the connection before it answered", socket = socket.display())]
    ConnectionLost { socket: PathBuf },
    #[error("user id {uid} may not use this dta hsm process")]
    PeerNotAllowed {
        /// The caller's user id as the kernel reports it.
        uid: u32,
    },
    #[error("the dta hsm process already serves {limit} connections")]
    Busy { limit: usize },
    #[error("the HSM did not answer within {} s while {doing}", *milliseconds as f64 / 1_000.0)]
    Timeout { doing: String, milliseconds: u64 },
    /// The caller ended or gave up before its turn. Nothing was done.
    #[error("the caller was gone when its turn came, so nothing was done")]
    CallerGone {},
    #[error("protocol error between client and dta hsm: {problem}")]
    Protocol { problem: String },
    #[error("{what} has {size} bytes, at most {limit} are allowed")]
    TooLarge {
        what: String,
        /// Its size in bytes.
        size: usize,
        /// The most that is allowed.
        limit: usize,
    },
    /// A label that this crate does not use.
    #[error("{label:?} is not a usable label: {problem}")]
    BadLabel { label: String, problem: String },
    #[error("configuration {path}: {problem}", path = path.display())]
    Config {
        path: PathBuf,
        /// What is wrong, with the nearest known name for an unknown key.
        problem: String,
    },
    #[error("another process already listens on {socket}", socket = socket.display())]
    AlreadyRunning {
        /// `socket` of the configuration.
        socket: PathBuf,
    },
    /// The socket, or a file beside it, cannot be made.
    #[error("{path}: {problem}", path = path.display())]
    Io {
        path: PathBuf,
        /// What was tried and what the system said.
        problem: String,
    },
    /// The private child process of a ceremony, or its tools, did not start.
    #[error("cannot start {program}: {problem}", program = program.display())]
    CannotStart { program: PathBuf, problem: String },
}

impl HsmError {
    /// What the operator can do about it; printed after `try:`.
    pub fn remedy(&self) -> Option<&'static str> {
        if let Self::Pkcs11 { code: said, .. }
        | Self::PinUnusable { problem: said, .. }
        | Self::TokenRemoved { problem: said, .. } = self
            && let Some(remedy) = remedy_for_answer(said)
        {
            return Some(remedy);
        }
        Some(match self {
            Self::ModuleNotFound { .. } => {
                "set `module` in hsm.toml to the vendor's PKCS#11 library (SoftHSM2 on Debian: \
                 apt-get install softhsm2, then /usr/lib/softhsm/libsofthsm2.so)"
            }
            Self::ModuleNotLoadable { .. } => {
                "check that the file is the vendor's PKCS#11 library for this machine, that its own \
                 configuration is readable (SoftHSM2: SOFTHSM2_CONF) and that its dependencies are \
                 installed (ldd FILE)"
            }
            Self::NoSuchToken { .. } => {
                "set `token_label` (and `token_serial`) in hsm.toml to one of the tokens listed, or \
                 plug in or initialise the right one"
            }
            Self::AmbiguousToken { .. } => {
                "set `token_serial` in hsm.toml to the one that is meant; if their serial numbers are the same, give one another label"
            }
            Self::PinFile { .. } => {
                "write the PIN to that file, owned by the user that runs dta, mode 0600; nothing else \
                 in it"
            }
            Self::WrongPin {
                tries: PinState::FinalTry,
                ..
            } => {
                "one try is left, and no PIN is offered any more: correct `pin_file`, run `dta hsm check --config hsm.toml \
                 --spend-last-try` once, then `systemctl restart dta-hsm@NAME`"
            }
            Self::WrongPin { .. } => {
                "correct the PIN in `pin_file`; it is read again on the next request and the same PIN \
                 is not offered again. systemd hands over a copy at the start, so there: systemctl restart dta-hsm@NAME"
            }
            Self::PinLocked { .. } => {
                "have the security officer reset the user PIN, write it to `pin_file`, then restart \
                 dta hsm"
            }
            Self::PinUnusable { .. } => {
                "set the user PIN with the vendor's tool, then write it to `pin_file`"
            }
            Self::WrongSoPin { .. } => {
                "do not guess: a real HSM erases itself after a few wrong tries; find out which PIN is \
                 in force first (dta ceremony admin status)"
            }
            Self::SoPinLocked { .. } => {
                "the token has to be initialised anew, which destroys its keys: recover onto another \
                 HSM with the domain set first"
            }
            Self::SoFinalTry { .. } => {
                "make sure of the PIN: after one more wrong try a real HSM erases itself; a right one \
                 resets the count (say --spend-last-try to go on all the same)"
            }
            Self::OfficerBlocked { .. } => {
                "stop every process that is logged in to the token (systemctl stop dta-hsm@NAME), then \
                 again"
            }
            Self::OfficerUnsupported { .. } => {
                "leave the admin set out of the plan: the PED or PIN pad of this HSM has its own keys \
                 for the security officer"
            }
            Self::NewPinRefused { .. } => "choose a PIN within the token's limits",
            Self::SoPinUnsure { .. } | Self::OfficerLost { .. } => {
                "run dta ceremony admin finish: it tries each PIN that may be in force at most once"
            }
            Self::TokenRemoved { .. } => {
                "plug the token back in or restore its connection; dta hsm logs in again on the next \
                 request"
            }
            Self::KeyMissing { .. } => {
                "check that this is the token named in the manifest; a key that is gone can only be \
                 replaced by a recovery ceremony"
            }
            Self::AlreadyExists { .. } => {
                "use another label; if the object is a left-over of an abandoned ceremony, remove it \
                 with the vendor's tool first"
            }
            Self::AmbiguousKey { .. } => {
                "remove the object that does not belong there with the vendor's tool"
            }
            Self::UnsafeKey { .. } => {
                "do not use this key; it was not made by `dta ceremony` or the token does not enforce \
                 its attributes"
            }
            Self::MechanismUnsupported { .. } => {
                "see what `dta hsm check` says: it needs AES-GCM or RSA-OAEP, and Ed25519 or ECDSA P-256; on a FIPS token check the \
                 policy of the partition"
            }
            Self::NoDataObjects { .. } => {
                "leave the admin set out of the plan; if the token is only full, make room"
            }
            Self::Unfit { .. } => {
                "`dta hsm check --config hsm.toml` says what to do about each; docs/hsm.md says what to set on which HSM"
            }
            Self::DoesNotOpen { .. } => {
                "the HSM is well: check that the state directory and the token belong together and \
                 that no older copy was put back"
            }
            Self::Pkcs11 { .. } => {
                "look the code up in the vendor's manual; the log of dta hsm has the time"
            }
            Self::NotRunning { .. } => {
                "start it: systemctl start dta-hsm@NAME, or dta hsm --config hsm.toml"
            }
            Self::ConnectionLost { .. } => {
                "look at the log of dta hsm for the reason; if it crashed in the vendor's library it is \
                 restarted by systemd"
            }
            Self::PeerNotAllowed { .. } => {
                "add the user to `allow_users` in hsm.toml and restart dta hsm, or run the command as a \
                 user that is there"
            }
            Self::Busy { .. } => "find out who holds the connections (ss -xp) and try again",
            Self::Timeout { .. } => {
                "check the HSM and its network connection; if it is well, restart dta hsm"
            }
            Self::Protocol { .. } => "use the same version of dta at both ends",
            Self::AlreadyRunning { .. } => {
                "stop that process first, or give this one another `socket`"
            }
            Self::Config { .. } => "correct the file; the sample hsm.toml documents every key",
            Self::BadLabel { .. } => "use 1 to 64 of the characters a-z A-Z 0-9 . _ : -",
            Self::CannotStart { .. } => {
                "if the program is missing install it (SoftHSM2 on Debian: apt-get install softhsm2)"
            }
            Self::CallerGone {} | Self::TooLarge { .. } | Self::Io { .. } => return None,
        })
    }

    /// Whether the request may succeed once access to the HSM is restored. Such an error casts no doubt on the token's
    /// keys.
    pub fn is_unavailable(&self) -> bool {
        !matches!(
            self,
            Self::DoesNotOpen { .. }
                | Self::KeyMissing { .. }
                | Self::AlreadyExists { .. }
                | Self::AmbiguousKey { .. }
                | Self::UnsafeKey { .. }
                | Self::BadLabel { .. }
                | Self::TooLarge { .. }
                | Self::MechanismUnsupported { .. }
                | Self::NoDataObjects { .. }
                | Self::Unfit { .. }
        )
    }
}

impl HsmError {
    pub(crate) fn unsafe_key(label: &str, problem: &str) -> Self {
        Self::UnsafeKey {
            label: label.to_owned(),
            problem: problem.to_owned(),
        }
    }

    pub(crate) fn timeout(doing: &str, waited: Duration) -> Self {
        let milliseconds = u64::try_from(waited.as_millis()).unwrap_or(u64::MAX);
        Self::Timeout {
            doing: doing.to_owned(),
            milliseconds,
        }
    }
}

fn list_tokens(tokens: &[TokenId]) -> String {
    if tokens.is_empty() {
        return "the module shows no initialised token".to_owned();
    }
    let names: Vec<String> = tokens.iter().map(ToString::to_string).collect();
    format!("present: {}", names.join(", "))
}

/// The answers of a token that a person can mend. They are no causes of their own, because an older authority could not read those.
fn remedy_for_answer(said: &str) -> Option<&'static str> {
    said.split([' ', '(', ')']).find_map(|word| {
        Some(match word {
            "FINAL_TRY" => {
                "make sure of the PIN in `pin_file`, run `dta hsm check --config hsm.toml --spend-last-try` once (a right PIN resets \
                 the count), then `systemctl restart dta-hsm@NAME`"
            }
            "CKR_PIN_EXPIRED" | "CKR_PIN_TOO_WEAK" => {
                "the token wants a new PIN: change it with the vendor's tool or `pkcs11-tool --change-pin`, write it to its file, then \
                 `systemctl restart dta-hsm@NAME`"
            }
            "CKR_USER_PIN_NOT_INITIALIZED" => {
                "have the security officer set the user PIN, write it to `pin_file`, then `systemctl restart dta-hsm@NAME`"
            }
            "CKR_DEVICE_MEMORY" => "the token is full: remove objects that nobody needs with the vendor's tool",
            "CKR_SESSION_COUNT" => "the token has no session left: stop other programs that use it, or raise its limit",
            "CKR_TOKEN_WRITE_PROTECTED" | "CKR_SESSION_READ_ONLY" => {
                "let this user write to the token; a library that keeps files needs their directory in ReadWritePaths of dta-hsm@NAME"
            }
            "CKR_ACTION_PROHIBITED" | "CKR_FUNCTION_REJECTED" | "CKR_KEY_FUNCTION_NOT_PERMITTED" => {
                "the HSM's policy forbids it: have its administrator allow it for this user (docs/hsm.md)"
            }
            "CKR_USER_ANOTHER_ALREADY_LOGGED_IN" | "CKR_USER_TOO_MANY_TYPES" => "end the security officer's session in the vendor's tool",
            "CKR_TOKEN_NOT_RECOGNIZED" => "initialise the token with the vendor's tool if it is new; else check that `module` is its library",
            _ => return None,
        })
    })
}
