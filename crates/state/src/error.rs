//! Errors from creating, opening, reading, writing or changing a state directory.

use std::io;
use std::path::PathBuf;

use base::ExitKind;
use base::plural::pluralise;
use mpin::Suite;
use quorum::{AdminChainError, ManifestChainError};

use crate::anchor::AnchorError;
use crate::customer::{CustomerStatus, PublicKeyError};
use crate::identifiers::{CustomerId, MasterKeyVersion, SigningKeyId};
use crate::sealing_key::SealError;

/// What to do about a `state.db` that has failed a check under a running authority.
pub const DAMAGE_REMEDY: &str = "find out who or what has changed state.db. When M holders can unlock again, stop the \
    authority and run `dta restore PATH --replace` with the latest backup. If you have undone the change instead, have \
    the file checked again: run `dta backup`, or `dta unlock` if the authority is sealed";

/// Why a state directory cannot be created, opened, read or written. Carries no secret.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum StateError {
    #[error("the state directory {path} is in use{}", by_process(*pid), path = path.display())]
    InUse {
        path: PathBuf,
        /// The process that wrote its id into the lock file.
        pid: Option<u32>,
    },
    #[error("there is no state.db in {path}", path = path.display())]
    Missing { path: PathBuf },
    #[error("{path} already holds a state.db, which will not be overwritten", path = path.display())]
    Exists { path: PathBuf },
    #[error("{path} is accessible to other users (mode {mode:o})", path = path.display())]
    NotPrivate { path: PathBuf, mode: u32 },
    #[error("state.db has schema version {found}, but this program supports version {known}")]
    NewerSchema { found: i64, known: i64 },
    /// The file is not a state database, or contains unknown objects.
    #[error("state.db does not have the expected format: {detail}")]
    NotState { detail: String },
    #[error("cannot {doing} {path}", path = path.display())]
    Io {
        doing: &'static str,
        path: PathBuf,
        source: io::Error,
    },
    #[error("the disk is full: {doing} in state.db failed")]
    DiskFull { doing: &'static str },
    #[error("state.db failed while {doing}")]
    Database {
        doing: &'static str,
        source: rusqlite::Error,
    },
    /// A commit failed, and what it wrote may or may not be on the disk.
    #[error(
        "the disk cannot be synced, so only a restart will show which manifest was stored: {reason}"
    )]
    InDoubt {
        /// What failed after the commit.
        reason: String,
    },
    #[error("state.db is damaged: {detail}")]
    Corrupt { detail: String },
    /// An earlier check has failed.
    #[error("no key is generated, because no backup could hold it: {found}")]
    Damaged { found: String },
    #[error("the manifest chain in state.db does not verify")]
    Chain(#[from] ManifestChainError),
    /// The successor of a backup's manifest is not signed by the backup's recovery quorum, or changes that set.
    #[error(
        "the successor manifest is not a valid recovery: it must be authorised by the recovery quorum, \
         and must not change that quorum"
    )]
    NotARecovery,
    /// An admin record is not a valid successor of the previous one.
    #[error(transparent)]
    AdminChain(#[from] AdminChainError),
    #[error(transparent)]
    Anchor(#[from] AnchorError),
    #[error("row {key} of table {table} in state.db was added or changed by hand")]
    TamperedRow { table: &'static str, key: String },
    #[error("table {table} in state.db was changed by hand: {detail}")]
    TamperedTable { table: &'static str, detail: String },
    #[error(
        "state.db is at generation {disk}, but the audit log records generation {log}: it was rolled back to an older copy"
    )]
    OlderThanLog {
        disk: u64,
        /// The last generation in the log.
        log: u64,
    },
    /// The registry is not older, but it neither matches nor continues the one that the log records.
    #[error(
        "state.db is at generation {disk}, but its registry differs from the registry that the audit log records \
         at generation {log}. The file was rolled back to a copy from before a restore, or changed by hand"
    )]
    OtherThanLog {
        disk: u64,
        /// The last generation in the log.
        log: u64,
    },
    #[error(
        "state.db is at generation {disk}, but the audit log ends at generation {log}: entries are missing from the log"
    )]
    LogIsBehind {
        disk: u64,
        /// The last generation in the log.
        log: u64,
    },
    #[error("the sealing key does not belong to this directory's current epoch")]
    OtherSealingKey,
    #[error(transparent)]
    Seal(#[from] SealError),
}

base::into_error!(StateError => StateError::exit);

impl StateError {
    pub fn exit(&self) -> ExitKind {
        match self.exit_code() {
            6 => ExitKind::Conflict,
            4 => ExitKind::Refused,
            _ => ExitKind::Failed,
        }
    }

    /// What the operator can do about it; printed after `try:`.
    pub fn remedy(&self) -> Option<&'static str> {
        Some(match self {
            Self::InUse { .. } => "stop the other process first; only one may use the directory",
            Self::Missing { .. } => {
                "run `dta init`, or check `state_dir` in authority.toml; if the state is lost, run `dta restore PATH`"
            }
            Self::Exists { .. } => "name another directory; an existing D-TA is never overwritten",
            Self::NotPrivate { .. } => {
                "chmod 700 the directory and chmod 600 state.db, then investigate who could have read it"
            }
            Self::NewerSchema { .. } => "use the newer version of dta that wrote it",
            Self::DiskFull { .. } => {
                "free some space and repeat the command; state.db is unchanged"
            }
            Self::InDoubt { .. } => {
                "fix the disk, then restart the authority. Keep both the old and the new shares until the \
                 authority shows which shares unlock it"
            }
            Self::NotState { .. } | Self::Corrupt { .. } | Self::Chain(_) | Self::AdminChain(_) => {
                "restore state.db from the latest backup, with `dta restore PATH`"
            }
            Self::TamperedRow { .. } | Self::TamperedTable { .. } => {
                "do not serve from this directory: restore state.db from the latest backup with `dta restore PATH \
                 --replace`, and investigate who could have written to it"
            }
            Self::Damaged { .. } => DAMAGE_REMEDY,
            Self::OtherThanLog { .. } => {
                "restore the state.db that this log belongs to; if it is lost, `dta restore PATH --replace` \
                 recreates it from the latest backup"
            }
            Self::OlderThanLog { .. } => {
                "restore the latest copy of the state directory, not an older one"
            }
            Self::LogIsBehind { .. } => {
                "restore the latest copy of the audit log, not an older one"
            }
            // SQLite gives no more specific error when the disk has no space for its shared memory.
            Self::Io { .. } | Self::Database { .. } => {
                "check that the state directory's disk is mounted, has free space and is writable by this user; then \
                 repeat the command"
            }
            Self::Anchor(error) => return error.remedy(),
            Self::Seal(error) => return error.remedy(),
            Self::OtherSealingKey | Self::NotARecovery => return None,
        })
    }

    /// The exit code for this error: 6 for a conflict, 4 for a failed check, otherwise 1.
    pub fn exit_code(&self) -> u8 {
        match self {
            Self::InUse { .. } | Self::Exists { .. } | Self::NewerSchema { .. } => 6,
            Self::NotPrivate { .. }
            | Self::NotState { .. }
            | Self::Corrupt { .. }
            | Self::Damaged { .. }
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

    /// Converts an SQLite error.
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
pub enum RegistryChangeError {
    #[error("there is no customer {id}")]
    UnknownCustomer { id: CustomerId },
    #[error("customer {id} already exists")]
    CustomerExists { id: CustomerId },
    #[error("customer {id} is already {status}")]
    StatusAlready {
        id: CustomerId,
        status: CustomerStatus,
    },
    #[error("there is no signing key {keyid}")]
    UnknownKey { keyid: SigningKeyId },
    #[error("signing key {keyid} is already registered to customer {customer}")]
    KeyExists {
        keyid: SigningKeyId,
        customer: CustomerId,
    },
    #[error("signing key {keyid} is already revoked")]
    AlreadyRevoked { keyid: SigningKeyId },
    #[error("signing key {keyid} has no role")]
    NoRole { keyid: SigningKeyId },
    #[error("signing key {keyid} expires before it becomes valid")]
    NeverValid { keyid: SigningKeyId },
    #[error("customer {id} has no master key {version}")]
    UnknownMasterKey {
        id: CustomerId,
        version: MasterKeyVersion,
    },
    #[error("master key {version} of customer {id} is already retired")]
    AlreadyRetired {
        id: CustomerId,
        version: MasterKeyVersion,
    },
    #[error("master key {version} is the only key in service for customer {id}")]
    LastKey {
        id: CustomerId,
        version: MasterKeyVersion,
    },
    #[error(
        "master key {version} of customer {id} is a threshold share of a group's key, or is needed until a split is finished"
    )]
    NeededByGroup {
        id: CustomerId,
        version: MasterKeyVersion,
    },
    #[error("customer {id} has run out of master key versions")]
    NoMoreVersions { id: CustomerId },
    #[error(transparent)]
    PublicKey(#[from] PublicKeyError),
    #[error(
        "the D-TA has reached its limit of {} revocations",
        crate::RevocationSet::MAX_TOTAL
    )]
    TooManyRevocations,
    #[error("the D-TA is full: more customers or keys would make its backup too large to restore")]
    BackupFull,
    /// The customer has reached its share of the revocations, which leaves room for others.
    #[error(
        "customer {id} has {}, which is its current limit",
        pluralise(held, "revocation")
    )]
    TooManyOfCustomer { id: CustomerId, held: usize },
    #[error("the policy does not allow suite {suite}")]
    SuiteNotAllowed { suite: Suite },
    #[error(transparent)]
    State(#[from] StateError),
}

impl RegistryChangeError {
    /// What the operator can do about it; printed after `try:`.
    pub fn remedy(&self) -> Option<&'static str> {
        Some(match self {
            Self::UnknownCustomer { .. } | Self::UnknownKey { .. } => "dta customer list",
            Self::CustomerExists { .. } => {
                "choose another name; names are never reused. `dta customer show NAME --json` prints an existing \
                 customer's configuration in `customer_toml`"
            }
            Self::KeyExists { .. } | Self::AlreadyRevoked { .. } => {
                "create a new key pair; a key belongs to one customer, and revoking it is permanent"
            }
            Self::NoRole { .. } => {
                "name at least one role: enrol, permit, server-share, revoke, lift, ticket"
            }
            Self::UnknownMasterKey { .. } => "`dta customer show` lists the master keys",
            Self::LastKey { .. } => {
                "first create a new master key with `dta customer rotate`, or stop serving the customer with `dta customer suspend`"
            }
            Self::NeededByGroup { .. } => {
                "old keys are wiped when the customer runs `dta request split --finish`. If this D-TA has left the \
                 group, or the split was abandoned, pass --force"
            }
            Self::SuiteNotAllowed { .. } => "allow the suite in the customer's policy, or use RO",
            Self::TooManyRevocations | Self::TooManyOfCustomer { .. } => {
                "lift the revocations of devices that are enrolled only under a retired master key"
            }
            Self::BackupFull => {
                "add new customers to another instance. Lifting revocations also frees room (docs/reference/limits.md)"
            }
            Self::State(error) => return error.remedy(),
            Self::StatusAlready { .. }
            | Self::NeverValid { .. }
            | Self::AlreadyRetired { .. }
            | Self::NoMoreVersions { .. }
            | Self::PublicKey(_) => return None,
        })
    }

    /// The exit code for this error: 6 for a conflict, otherwise the state error's code or 1.
    pub fn exit_code(&self) -> u8 {
        match self {
            Self::CustomerExists { .. }
            | Self::StatusAlready { .. }
            | Self::KeyExists { .. }
            | Self::AlreadyRetired { .. }
            | Self::LastKey { .. }
            | Self::NeededByGroup { .. }
            | Self::BackupFull
            | Self::TooManyRevocations
            | Self::TooManyOfCustomer { .. }
            | Self::AlreadyRevoked { .. } => 6,
            Self::State(error) => error.exit_code(),
            _ => 1,
        }
    }
}

fn by_process(pid: Option<u32>) -> String {
    pid.map(|pid| format!(" by process {pid}"))
        .unwrap_or_default()
}
