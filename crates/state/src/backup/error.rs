//! Errors from reading or creating a backup.

use quorum::{AdminChainError, ManifestChainError, Name};

use super::MAX_BACKUP_LEN;
use crate::error::StateError;
use crate::sealing_key::SealError;

/// Why a backup is refused. Carries no secret.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum BackupError {
    #[error("it is {0} bytes long; the limit is {MAX_BACKUP_LEN}")]
    TooLong(usize),
    #[error("it is not a D-TA backup: expected the line `dta backup v1` and two more lines")]
    NotABackup,
    #[error("its backup format version is not 1, 2, 3 or 4")]
    Newer,
    #[error("it was converted to Windows line endings")]
    LineEnds,
    #[error("it is damaged: the hash on its last line is not the SHA-256 of its content")]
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
    Chain(#[from] ManifestChainError),
    #[error("its admin records do not verify")]
    AdminChain(#[from] AdminChainError),
    #[error("it has admin records, but its manifest has no admin set")]
    NoAdminSet,
    #[error("it is not signed by node {0} of its manifest")]
    NotSigned(Name),
    #[error(
        "its registry does not have exactly the tables customer, signing_key, master_key, revocation"
    )]
    Tables,
    /// Rows are out of order or duplicated.
    #[error("the rows of its table {0} are not sorted by key")]
    RowOrder(&'static str),
    /// A sealed key is too short.
    #[error("it contains a truncated encrypted key")]
    Key,
    #[error("the sealing key belongs to a different D-TA or epoch than the backup")]
    OtherKey,
    #[error(
        "its D-TA has no recovery quorum, so decrypting the backup requires both the HSM and the unlock shares"
    )]
    NoDomainSet,
    #[error("the key from the recovery shares does not match its manifest")]
    OtherDomainKey,
    #[error("its MAC is wrong, so it was not made by an unlocked authority of this D-TA")]
    Forged,
    #[error("its content is inconsistent")]
    State(#[from] StateError),
    #[error("its content cannot be decrypted")]
    Seal(#[from] SealError),
}

base::into_error!(BackupError => |_| base::ExitKind::Refused);

impl BackupError {
    /// What the operator can do about it; printed after `try:`.
    pub fn remedy(&self) -> Option<&'static str> {
        Some(match self {
            Self::Newer => "use the newer version of dta that wrote it",
            Self::LineEnds => "copy it again as a binary file, or convert it with dos2unix",
            Self::TooLong(_) | Self::NotABackup => "name the file that `dta backup` wrote",
            Self::NoDomainSet => "use `dta restore`, or initialise a new D-TA",
            Self::OtherKey | Self::OtherDomainKey => {
                "use a backup and shares from the same D-TA and epoch"
            }
            _ => "do not use this file; use another copy or an earlier backup",
        })
    }
}

/// Why no backup was made.
#[derive(Debug, thiserror::Error)]
pub enum CreateBackupError<E: std::error::Error + 'static> {
    #[error("the node key did not sign the backup")]
    Sign(#[source] E),
    #[error(transparent)]
    State(#[from] StateError),
    #[error("the new backup failed its self-check")]
    Refused(#[from] BackupError),
}
