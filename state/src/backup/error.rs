//! Why a backup is refused, or was not made.

use quorum::{AdminChainError, ChainError, Name};

use super::LONGEST_BACKUP;
use crate::error::StateError;
use crate::seal::SealError;

/// Why a backup is refused. Carries no secret.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum BackupError {
    #[error("it has {0} bytes; at most {LONGEST_BACKUP} are read")]
    TooLong(usize),
    #[error("it is no backup of a D-TA: expected the line `dta backup v1` and two more")]
    NotABackup,
    #[error("it is a backup of another version than 1")]
    Newer,
    #[error("it is damaged: its content has not the SHA-256 that its last line says")]
    Damaged,
    #[error("its {what} cannot be read: {detail}")]
    Json {
        /// `document` or `trailer`.
        what: &'static str,
        detail: String,
    },
    #[error("its {0} is not canonical JSON")]
    NotCanonical(&'static str),
    #[error("its manifest chain does not verify")]
    Chain(#[from] ChainError),
    #[error("its admin records do not verify")]
    AdminChain(#[from] AdminChainError),
    #[error("it has admin records, and its manifest has no admin set")]
    NoAdminSet,
    #[error("node {0} of its manifest has not signed it")]
    NotSigned(Name),
    #[error("its registry has not the tables customer, signing_key, master_key, revocation")]
    Tables,
    /// Rows out of order, or one twice.
    #[error("the rows of its table {0} are not in the order of their keys")]
    RowOrder(&'static str),
    /// A sealed key that is too short to be one.
    #[error("a sealed key in it is cut off")]
    Key,
    #[error("the sealing key is of another D-TA or epoch than the backup")]
    OtherKey,
    #[error("the D-TA in it has no domain set: only its HSM and its unlock set open it")]
    NoDomainSet,
    #[error("the domain shares give another key than its manifest says")]
    OtherDomainKey,
    #[error("no unlocked authority of this D-TA has made it: its MAC is wrong")]
    Forged,
    #[error("its content does not belong together")]
    State(#[from] StateError),
    #[error("its content does not open")]
    Seal(#[from] SealError),
}

impl BackupError {
    /// What the operator can do about it; printed after `try:`.
    pub fn remedy(&self) -> Option<&'static str> {
        Some(match self {
            Self::Newer => "use the newer version of dta that wrote it",
            Self::TooLong(_) | Self::NotABackup => "name the file that `dta backup` wrote",
            Self::NoDomainSet => "use `dta ceremony restore`, or found a new D-TA",
            Self::OtherKey | Self::OtherDomainKey => {
                "use the backup and the shares of one D-TA and one epoch"
            }
            _ => "do not use this file; take another copy, or an earlier backup",
        })
    }
}

/// Why no backup was made.
#[derive(Debug, thiserror::Error)]
pub enum MakeBackupError<E: std::error::Error + 'static> {
    #[error("the node key did not sign the backup")]
    Sign(#[source] E),
    #[error(transparent)]
    State(#[from] StateError),
    #[error("the backup that was made would be refused")]
    Refused(#[from] BackupError),
}
