//! Why a state directory cannot be made, opened, read, written or changed.

use std::io;
use std::path::PathBuf;

use mpin::Suite;
use quorum::{AdminChainError, ChainError};

use crate::anchor::AnchorError;
use crate::customer::{CustomerStatus, PublicKeyError};
use crate::names::{CustomerId, KeyId, KeyVersion};
use crate::seal::SealError;

/// Why a state directory cannot be made, opened, read or written. Carries no secret.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum StateError {
    #[error("the state directory {path} is in use{}", by(*pid), path = path.display())]
    InUse {
        path: PathBuf,
        /// The process that wrote its id into the lock file.
        pid: Option<u32>,
    },
    #[error("there is no state.db in {path}", path = path.display())]
    Missing { path: PathBuf },
    #[error("{path} already holds a state.db, and nothing is overwritten", path = path.display())]
    Exists { path: PathBuf },
    #[error("{path} is open to other users (mode {mode:o})", path = path.display())]
    NotPrivate { path: PathBuf, mode: u32 },
    #[error("state.db has schema version {found}, this program knows version {known}")]
    NewerSchema { found: i64, known: i64 },
    /// Not the database of a state directory, or one with additions.
    #[error("state.db is not as this program made it: {detail}")]
    NotState { detail: String },
    #[error("cannot {doing} {path}", path = path.display())]
    Io {
        doing: &'static str,
        path: PathBuf,
        source: io::Error,
    },
    #[error("the disk is full: {doing} in state.db did not happen")]
    DiskFull { doing: &'static str },
    #[error("state.db failed while {doing}")]
    Database {
        doing: &'static str,
        source: rusqlite::Error,
    },
    /// A commit failed, and what it wrote may or may not be on the disk.
    #[error(
        "only the next start shows which manifest is on the disk, for it cannot be synced: {reason}"
    )]
    InDoubt {
        /// What failed after it.
        reason: String,
    },
    #[error("state.db is damaged: {detail}")]
    Corrupt { detail: String },
    #[error("the manifest chain in state.db does not verify")]
    Chain(#[from] ChainError),
    /// The successor of a backup's manifest was not signed by its domain set, or has another.
    #[error(
        "the successor manifest is not that of a recovery, which the domain set authorises and which keeps it"
    )]
    NotARecovery,
    /// A record of an admin set does not follow from those before.
    #[error(transparent)]
    AdminChain(#[from] AdminChainError),
    #[error(transparent)]
    Anchor(#[from] AnchorError),
    #[error("row {key} of table {table} in state.db was added or changed by hand")]
    TamperedRow { table: &'static str, key: String },
    #[error("table {table} in state.db was changed by hand: {detail}")]
    TamperedTable { table: &'static str, detail: String },
    #[error(
        "state.db is at generation {disk} and the audit log has seen generation {log}: an older copy was put back"
    )]
    OlderThanLog {
        disk: u64,
        /// The last generation in the log.
        log: u64,
    },
    /// Not an older copy, and yet not the registry that the log knows, nor one that goes on from it.
    #[error(
        "state.db is at generation {disk}, and holds another registry than the one that the audit log knows at generation {log}: a copy \
         from before a restore was put back, or it was changed by hand"
    )]
    OtherThanLog {
        disk: u64,
        /// The last generation in the log.
        log: u64,
    },
    #[error(
        "state.db is at generation {disk} and the audit log has seen only generation {log}: entries are missing from the log"
    )]
    LogIsBehind {
        disk: u64,
        /// The last generation in the log.
        log: u64,
    },
    #[error("the sealing key is not the one of this directory's current epoch")]
    OtherSealingKey,
    #[error(transparent)]
    Seal(#[from] SealError),
}

impl StateError {
    /// What the operator can do about it; printed after `try:`.
    pub fn remedy(&self) -> Option<&'static str> {
        Some(match self {
            Self::InUse { .. } => "stop the other process first; only one may use the directory",
            Self::Missing { .. } => {
                "run `dta ceremony run`, or check `state_dir` in authority.toml"
            }
            Self::Exists { .. } => "give another directory; a D-TA is never made over another",
            Self::NotPrivate { .. } => {
                "chmod 700 the directory and chmod 600 state.db, then look into who could read it"
            }
            Self::NewerSchema { .. } => "use the newer version of dta that wrote it",
            Self::DiskFull { .. } => {
                "free some space and repeat the command; state.db is as it was before"
            }
            Self::InDoubt { .. } => {
                "see to the disk, then restart the authority; keep the old shares and the new ones until it says which open it"
            }
            Self::NotState { .. } | Self::Corrupt { .. } | Self::Chain(_) | Self::AdminChain(_) => {
                "restore state.db from the latest backup"
            }
            Self::TamperedRow { .. } | Self::TamperedTable { .. } => {
                "do not serve from this directory: restore state.db from the latest backup, and look into who could write it"
            }
            Self::OtherThanLog { .. } => {
                "put back the state.db that this log belongs to; if it is lost, `dta ceremony restore` makes it anew from the latest backup"
            }
            Self::OlderThanLog { .. } => {
                "put back the latest copy of the state directory, not an older one"
            }
            Self::LogIsBehind { .. } => {
                "put back the latest copy of the audit log, not an older one"
            }
            // SQLite gives no more specific error when the disk has no space for its shared memory.
            Self::Io { .. } | Self::Database { .. } => {
                "check that the disk of the state directory is there, has room, and lets this user write; then repeat the command"
            }
            Self::Anchor(error) => return error.remedy(),
            Self::Seal(error) => return error.remedy(),
            Self::OtherSealingKey | Self::NotARecovery => return None,
        })
    }

    /// The exit code of a command that ends with this: 6 for a conflict, 4 for a failed check, else 1.
    pub fn exit_code(&self) -> u8 {
        match self {
            Self::InUse { .. } | Self::Exists { .. } | Self::NewerSchema { .. } => 6,
            Self::NotPrivate { .. }
            | Self::NotState { .. }
            | Self::Corrupt { .. }
            | Self::Chain(_)
            | Self::NotARecovery
            | Self::AdminChain(_)
            | Self::Anchor(_)
            | Self::TamperedRow { .. }
            | Self::TamperedTable { .. }
            | Self::OlderThanLog { .. }
            | Self::OtherThanLog { .. }
            | Self::LogIsBehind { .. }
            | Self::OtherSealingKey
            | Self::Seal(_) => 4,
            Self::Missing { .. }
            | Self::InDoubt { .. }
            | Self::Io { .. }
            | Self::DiskFull { .. }
            | Self::Database { .. } => 1,
        }
    }

    /// What SQLite said, in our words.
    pub(crate) fn database(doing: &'static str, source: rusqlite::Error) -> Self {
        use rusqlite::ErrorCode;
        match source.sqlite_error_code() {
            Some(ErrorCode::DiskFull) => Self::DiskFull { doing },
            Some(ErrorCode::NotADatabase | ErrorCode::DatabaseCorrupt) => Self::Corrupt {
                detail: source.to_string(),
            },
            _ => Self::Database { doing, source },
        }
    }
}

/// Why a change was not made. Nothing was written.
#[derive(Debug, thiserror::Error)]
pub enum ChangeError {
    #[error("there is no customer {id}")]
    UnknownCustomer { id: CustomerId },
    #[error("there already is a customer {id}")]
    CustomerExists { id: CustomerId },
    #[error("customer {id} is {status} already")]
    StatusAlready {
        id: CustomerId,
        status: CustomerStatus,
    },
    #[error("there is no signing key {keyid}")]
    UnknownKey { keyid: KeyId },
    #[error("signing key {keyid} is registered already, for customer {customer}")]
    KeyExists { keyid: KeyId, customer: CustomerId },
    #[error("signing key {keyid} was revoked before")]
    AlreadyRevoked { keyid: KeyId },
    #[error("signing key {keyid} has no role")]
    NoRole { keyid: KeyId },
    #[error("signing key {keyid} ends before it begins")]
    NeverValid { keyid: KeyId },
    #[error("customer {id} has no master key {version}")]
    UnknownMasterKey { id: CustomerId, version: KeyVersion },
    #[error("master key {version} of customer {id} is retired already")]
    AlreadyRetired { id: CustomerId, version: KeyVersion },
    #[error("master key {version} is the only one of customer {id} that is served")]
    LastKey { id: CustomerId, version: KeyVersion },
    #[error("customer {id} has had as many master keys as there are numbers")]
    NoMoreVersions { id: CustomerId },
    /// Public bytes of a wrong shape.
    #[error(transparent)]
    PublicKey(#[from] PublicKeyError),
    #[error(
        "there are {} revocations, and no more are kept",
        crate::Revocations::MOST
    )]
    TooManyRevocations,
    /// More revocations than one customer may have, so that others have room.
    #[error("customer {id} has {held} revocations, and may have no more as things are")]
    TooManyOfCustomer { id: CustomerId, held: usize },
    #[error("the policy does not allow suite {suite}")]
    SuiteNotAllowed { suite: Suite },
    #[error(transparent)]
    State(#[from] StateError),
}

impl ChangeError {
    /// What the operator can do about it; printed after `try:`.
    pub fn remedy(&self) -> Option<&'static str> {
        Some(match self {
            Self::UnknownCustomer { .. } | Self::UnknownKey { .. } => "dta customer list",
            Self::CustomerExists { .. } => "choose another name; names are never used again",
            Self::KeyExists { .. } | Self::AlreadyRevoked { .. } => {
                "make a new key pair; a key belongs to one customer and is revoked for good"
            }
            Self::NoRole { .. } => {
                "name at least one role: enrol, permit, server-share, revoke, lift, ticket"
            }
            Self::UnknownMasterKey { .. } => "`dta customer show` lists the master keys",
            Self::LastKey { .. } => {
                "make its successor first with `dta customer rotate`; to stop serving the customer, `dta customer suspend`"
            }
            Self::SuiteNotAllowed { .. } => "allow the suite in the customer's policy, or use RO",
            Self::TooManyRevocations | Self::TooManyOfCustomer { .. } => {
                "lift those of devices that are enrolled under a retired master key only"
            }
            Self::State(error) => return error.remedy(),
            Self::StatusAlready { .. }
            | Self::NeverValid { .. }
            | Self::AlreadyRetired { .. }
            | Self::NoMoreVersions { .. }
            | Self::PublicKey(_) => return None,
        })
    }

    /// The exit code of a command that ends with this: 6 for a conflict, else that of the state error
    /// or 1.
    pub fn exit_code(&self) -> u8 {
        match self {
            Self::CustomerExists { .. }
            | Self::StatusAlready { .. }
            | Self::KeyExists { .. }
            | Self::AlreadyRetired { .. }
            | Self::LastKey { .. }
            | Self::TooManyRevocations
            | Self::TooManyOfCustomer { .. }
            | Self::AlreadyRevoked { .. } => 6,
            Self::State(error) => error.exit_code(),
            _ => 1,
        }
    }
}

fn by(pid: Option<u32>) -> String {
    pid.map(|pid| format!(" by process {pid}"))
        .unwrap_or_default()
}
