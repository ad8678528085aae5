//! HSM errors, worded for operators.
//!
//! The crate has one error enum, because a cause that `dta hsm` finds must reach `dta status` unchanged over the
//! protocol. An error never carries a secret, a PIN or a plaintext.
//!
//! An error travels as a code with its details, a message and a remedy. Callers decide only by the code. A code that this
//! release lacks becomes [`HsmError::Other`], so a later `dta hsm` can add one without a restart of the authority.

use std::path::PathBuf;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::types::{HsmPinState, HsmTokenId};

/// Why a request to the HSM or to `dta hsm` failed. A member `remedy` replaces its variant's usual remedy.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error, Serialize, Deserialize)]
#[serde(tag = "cause", rename_all = "kebab-case")]
#[non_exhaustive]
pub enum HsmError {
    /// The PKCS#11 library named in the configuration does not exist.
    #[error("the PKCS#11 module {path} does not exist", path = path.display())]
    ModuleNotFound {
        /// `module` in the configuration.
        path: PathBuf,
    },
    /// The file exists, but is not a PKCS#11 library or fails to initialise.
    #[error("the PKCS#11 module {path} cannot be loaded: {problem}", path = path.display())]
    ModuleNotLoadable {
        /// `module` in the configuration.
        path: PathBuf,
        problem: String,
        #[serde(skip_serializing_if = "Option::is_none")]
        remedy: Option<String>,
    },
    /// The module loaded, but has no token with this label (and serial).
    #[error("found no token {wanted}; {}", list_tokens(present))]
    NoSuchToken {
        /// The configured label, and the serial if there is one.
        wanted: String,
        present: Vec<HsmTokenId>,
    },
    /// Several tokens have this label, and the configuration does not select one.
    #[error("several tokens are labelled {label:?}: {}", list_tokens(present))]
    AmbiguousToken {
        /// `token_label` in the configuration.
        label: String,
        /// The tokens with that label.
        present: Vec<HsmTokenId>,
    },
    /// The PIN file is missing, empty or readable by others.
    #[error("the PIN file {path} {problem}", path = path.display())]
    PinFile { path: PathBuf, problem: String },
    /// The token refused the PIN. The same PIN is not tried again.
    #[error("the token {token} refused the PIN ({tries})")]
    WrongPin {
        token: HsmTokenId,
        /// What the token reports about the remaining attempts.
        tries: HsmPinState,
    },
    /// The token locked the user PIN after too many wrong attempts.
    #[error("the user PIN of token {token} is locked")]
    PinLocked { token: HsmTokenId },
    /// The token has no user PIN yet, requires a PIN change, has only one attempt left, or failed a login without
    /// saying why.
    #[error("the user PIN of token {token} is not usable: {problem}")]
    PinUnusable {
        token: HsmTokenId,
        problem: String,
        #[serde(skip_serializing_if = "Option::is_none")]
        remedy: Option<String>,
    },
    #[error("the token {token} refused the security officer's PIN ({tries})")]
    WrongSoPin {
        token: HsmTokenId,
        /// What the token reports about the remaining attempts.
        tries: HsmPinState,
    },
    #[error("the security officer's PIN of token {token} is locked")]
    SoPinLocked { token: HsmTokenId },
    #[error(
        "did not try the security officer's PIN of token {token}: only one attempt is left (FINAL_TRY)"
    )]
    SoFinalTry { token: HsmTokenId },
    /// Another login on the token blocks the security officer's.
    #[error("the security officer cannot log in to token {token} now: {problem}")]
    OfficerBlocked { token: HsmTokenId, problem: String },
    /// The token has a PIN pad, so the security officer's PIN was not offered.
    #[error("the token {token} accepts the security officer's PIN only from its PIN pad")]
    OfficerUnsupported { token: HsmTokenId },
    /// The token refused a new PIN. The old one is still valid.
    #[error("the token {token} refused the new {whose} PIN: {problem}")]
    NewPinRefused {
        token: HsmTokenId,
        /// `user` or `security officer's`.
        whose: String,
        problem: String,
    },
    /// The token reported that it changed the security officer's PIN, then refused the new one.
    #[error(
        "the token {token} reported that it changed the security officer's PIN, but refuses the new one: {problem}"
    )]
    SoPinUnsure { token: HsmTokenId, problem: String },
    /// The security officer's process exited before it replied, so the outcome is unknown.
    #[error("the security officer's process exited while {doing}: the outcome is unknown")]
    OfficerLost { doing: String },
    #[error("the token {token} was removed or does not answer ({problem})")]
    TokenRemoved {
        token: HsmTokenId,
        /// The PKCS#11 call that failed, with its code.
        problem: String,
        #[serde(skip_serializing_if = "Option::is_none")]
        remedy: Option<String>,
    },
    /// No key or object has this label.
    #[error("the token holds no {what} labelled {label:?}")]
    KeyMissing {
        /// `seal key`, `node key` or `data object`.
        what: String,
        label: String,
    },
    /// An object with this label exists. It is not overwritten.
    #[error("the token already holds an object labelled {label:?}")]
    AlreadyExists { label: String },
    /// Several objects have this label.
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
        /// The attributes that are wrong.
        problem: String,
    },
    #[error("the token {token} does not support {mechanism}")]
    MechanismUnsupported {
        token: HsmTokenId,
        /// The mechanism, by its PKCS#11 name.
        mechanism: String,
    },
    #[error("the token cannot store data objects ({problem})")]
    NoDataObjects { problem: String },
    /// All the problems that [`crate::capability_check`] found.
    #[error("this HSM is not suitable: {}", lacks.join("; "))]
    Unfit { lacks: Vec<String> },
    /// The ciphertext, IV or AAD differs from what was sealed under this key. The HSM itself works.
    #[error(
        "the ciphertext cannot be decrypted with key {label:?}: the ciphertext, IV or context differs from what was encrypted"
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
        #[serde(skip_serializing_if = "Option::is_none")]
        remedy: Option<String>,
    },
    /// `dta hsm` is not running: the socket is missing, or nothing listens on it.
    #[error("no dta hsm process answers on {socket}: {problem}", socket = socket.display())]
    NotRunning { socket: PathBuf, problem: String },
    /// The process closed the connection during the request.
    #[error("the dta hsm process on {socket} closed the connection before it answered", socket = socket.display())]
    ConnectionLost { socket: PathBuf },
    #[error("user id {uid} may not use this dta hsm process")]
    PeerNotAllowed {
        /// The caller's user id as the kernel reports it.
        uid: u32,
    },
    #[error("the dta hsm process has reached its limit of {limit} connections")]
    Busy { limit: usize },
    #[error("the HSM did not answer within {} s while {doing}", *milliseconds as f64 / 1_000.0)]
    Timeout {
        doing: String,
        milliseconds: u64,
        #[serde(skip_serializing_if = "Option::is_none")]
        remedy: Option<String>,
    },
    /// The caller exited or gave up before its turn. Nothing was done.
    #[error("the caller disconnected while its request was queued, so nothing was done")]
    CallerGone {},
    #[error("protocol error between client and dta hsm: {problem}")]
    Protocol { problem: String },
    #[error("{what} is {size} bytes long; the limit is {limit}")]
    TooLarge {
        what: String,
        /// In bytes.
        size: usize,
        limit: usize,
    },
    /// A label that this crate does not accept.
    #[error("{label:?} is not a valid label: {problem}")]
    BadLabel { label: String, problem: String },
    #[error("configuration {path}: {problem}", path = path.display())]
    Config {
        path: PathBuf,
        /// What is wrong, with the nearest known name for an unknown key.
        problem: String,
    },
    #[error("another process is already listening on {socket}", socket = socket.display())]
    AlreadyRunning {
        /// `socket` in the configuration.
        socket: PathBuf,
    },
    /// The socket, or a file beside it, cannot be created.
    #[error("{path}: {problem}", path = path.display())]
    Io {
        path: PathBuf,
        /// The operation, and the system's error message.
        problem: String,
    },
    /// A ceremony's private child process, or a tool that it needs, did not start.
    #[error("cannot start {program}: {problem}", program = program.display())]
    CannotStart { program: PathBuf, problem: String },
    /// An error of a later release.
    #[error("{message} ({cause})")]
    #[serde(untagged)]
    Other {
        cause: String,
        #[serde(default)]
        message: String,
        remedy: Option<String>,
    },
}

base::into_error!(HsmError => |_| base::ExitKind::Hsm);

impl HsmError {
    /// What the operator can do about it; printed after `try:`.
    pub fn remedy(&self) -> Option<&str> {
        Some(match self {
            Self::ModuleNotLoadable {
                remedy: Some(remedy),
                ..
            }
            | Self::PinUnusable {
                remedy: Some(remedy),
                ..
            }
            | Self::TokenRemoved {
                remedy: Some(remedy),
                ..
            }
            | Self::Pkcs11 {
                remedy: Some(remedy),
                ..
            }
            | Self::Timeout {
                remedy: Some(remedy),
                ..
            }
            | Self::Other {
                remedy: Some(remedy),
                ..
            } => remedy,
            Self::ModuleNotFound { .. } => {
                "set `module` in hsm.toml to the vendor's PKCS#11 library (SoftHSM2 on Debian: \
                 apt-get install softhsm2, then /usr/lib/softhsm/libsofthsm2.so; on RHEL: \
                 dnf install softhsm, then /usr/lib64/pkcs11/libsofthsm2.so)"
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
                "set `token_serial` in hsm.toml to select one; if their serial numbers are the same, relabel one of the tokens"
            }
            Self::PinFile { .. } => {
                "write the PIN, and nothing else, to that file; it must belong to the user that runs dta and have \
                 mode 0600"
            }
            Self::WrongPin {
                tries: HsmPinState::FinalTry,
                ..
            } => {
                "only one attempt is left, so dta has stopped trying PINs: correct `pin_file`, run `dta hsm check \
                 --config hsm.toml --spend-last-try` once, then `systemctl restart dta-hsm@NAME`"
            }
            Self::WrongPin { .. } => {
                "correct the PIN in `pin_file`; the next request reads the file again and does not retry the refused \
                 PIN. systemd copies the file at startup, so under systemd also run: systemctl restart dta-hsm@NAME"
            }
            Self::PinLocked { .. } => {
                "have the security officer reset the user PIN, write it to `pin_file`, then restart \
                 dta hsm"
            }
            Self::PinUnusable { .. } => {
                "run `dta hsm check --config hsm.toml`, which shows the remedy"
            }
            Self::WrongSoPin { .. } => {
                "do not guess: a real HSM erases itself after a few wrong attempts; first find out which PIN is \
                 current (dta ceremony admin status)"
            }
            Self::SoPinLocked { .. } => {
                "the token must be reinitialised, which destroys its keys. First use the recovery quorum \
                 to recover onto another HSM"
            }
            Self::SoFinalTry { .. } => {
                "double-check the PIN: one more wrong attempt erases a real HSM, and a correct PIN resets the \
                 count (pass --spend-last-try to try anyway)"
            }
            Self::OfficerBlocked { .. } => {
                "stop every process that is logged in to the token (systemctl stop dta-hsm@NAME), then try again"
            }
            Self::OfficerUnsupported { .. } => {
                "remove [admin] from the plan, because the PED or PIN pad of this HSM has its own keys for the \
                 security officer"
            }
            Self::NewPinRefused { .. } => "choose a PIN within the token's limits",
            Self::SoPinUnsure { .. } | Self::OfficerLost { .. } => {
                "run dta ceremony admin finish: it tries each possible PIN at most once"
            }
            Self::TokenRemoved { .. } => {
                "plug the token back in or restore its connection; dta hsm logs in again on the next request. If the token \
                 is connected and its library writes files, add their directory to ReadWritePaths with `systemctl \
                 edit dta-hsm@NAME` (docs/reference/hsm.md)"
            }
            Self::KeyMissing { .. } => {
                "check that this is the token named in the manifest. If the token has lost the key, load an HSM \
                 backup made after the last reshare. Alternatively, use a second HSM, or have the recovery quorum \
                 recover the D-TA"
            }
            Self::AlreadyExists { .. } => {
                "use another label; if the object is left over from an abandoned ceremony, remove it with the \
                 vendor's tool first"
            }
            Self::AmbiguousKey { .. } => "use the vendor's tool to remove the extra object",
            Self::UnsafeKey { .. } => {
                "do not use this key; either `dta ceremony` did not create it, or the token does not enforce its \
                 attributes"
            }
            Self::MechanismUnsupported { .. } => {
                "run `dta hsm check`: the token must support AES-GCM or RSA-OAEP, and Ed25519 or ECDSA P-256; on a \
                 FIPS token, check the partition's policy"
            }
            Self::NoDataObjects { .. } => {
                "remove [admin] from the plan; if the token is just full, free some space on it"
            }
            Self::Unfit { .. } => {
                "`dta hsm check --config hsm.toml` shows a remedy for each problem; docs/reference/hsm.md lists the settings for each HSM"
            }
            Self::DoesNotOpen { .. } => {
                "the HSM itself works: check that the state directory and the token belong together, and that nobody \
                 restored an older copy"
            }
            Self::Pkcs11 { .. } => {
                "look up the code in the vendor's manual; the log of dta hsm shows when it occurred"
            }
            Self::NotRunning { .. } => {
                "start it: systemctl start dta-hsm@NAME, or dta hsm --config hsm.toml"
            }
            Self::ConnectionLost { .. } => {
                "check the log of dta hsm for the reason; if it crashed in the vendor's library, systemd restarts it"
            }
            Self::PeerNotAllowed { .. } => {
                "add the user to `allow_users` in hsm.toml and restart dta hsm, or run the command as a user listed \
                 there"
            }
            Self::Busy { .. } => "find out who holds the connections (ss -xp) and try again",
            Self::Timeout { .. } => {
                "check the HSM and its network connection; if both work, restart dta hsm"
            }
            Self::Protocol { .. } => "use the same version of dta at both ends",
            Self::AlreadyRunning { .. } => {
                "stop that process first, or give this one another `socket`"
            }
            Self::Config { .. } => "correct the file; the sample hsm.toml documents every key",
            Self::BadLabel { .. } => "use 1 to 64 of the characters a-z A-Z 0-9 . _ : -",
            Self::CannotStart { .. } => {
                "if the program is missing, install it (SoftHSM2 on Debian: apt-get install softhsm2; on RHEL: dnf install softhsm)"
            }
            Self::CallerGone {} | Self::TooLarge { .. } | Self::Io { .. } | Self::Other { .. } => {
                return None;
            }
        })
    }

    /// The member `remedy`, if this variant has one.
    pub(crate) fn remedy_mut(&mut self) -> Option<&mut Option<String>> {
        match self {
            Self::ModuleNotLoadable { remedy, .. }
            | Self::PinUnusable { remedy, .. }
            | Self::TokenRemoved { remedy, .. }
            | Self::Pkcs11 { remedy, .. }
            | Self::Timeout { remedy, .. }
            | Self::Other { remedy, .. } => Some(remedy),
            _ => None,
        }
    }

    pub fn unsafe_key(label: &str, problem: &str) -> Self {
        Self::UnsafeKey {
            label: label.to_owned(),
            problem: problem.to_owned(),
        }
    }

    /// Whether the cause is the user's PIN or its file.
    pub fn is_about_user_pin(&self) -> bool {
        matches!(
            self,
            Self::PinFile { .. }
                | Self::WrongPin { .. }
                | Self::PinLocked { .. }
                | Self::PinUnusable { .. }
        )
    }

    pub fn timeout(doing: &str, waited: Duration) -> Self {
        let milliseconds = u64::try_from(waited.as_millis()).unwrap_or(u64::MAX);
        Self::Timeout {
            doing: doing.to_owned(),
            milliseconds,
            remedy: None,
        }
    }
}

fn list_tokens(tokens: &[HsmTokenId]) -> String {
    if tokens.is_empty() {
        return "the module lists no initialised token".to_owned();
    }
    let names: Vec<String> = tokens.iter().map(ToString::to_string).collect();
    format!("available: {}", names.join(", "))
}
