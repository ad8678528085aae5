//! The report of a drill of the recovery quorum. Its holders sign it offline; the authority checks it against its own
//! manifests and logs it.

use base::plural::pluralise;
use base::{Hex, json};
use quorum::{
    AuthorityId, FormatVersion1, Holder, HolderSignature, ManifestChain, Name, SetId, ShareIndex,
    SignaturePurpose, Timestamp,
};
use serde::{Deserialize, Serialize};
use state::MasterKeyRecord;
use state::backup::BackupError;

/// The domain separator for a recovery holder's signature on a report.
pub const DRILL_PURPOSE: SignaturePurpose = SignaturePurpose::new("dta domain drill v1");
/// The maximum size of a report in bytes.
pub const MAX_REPORT_LEN: usize = 16 * 1024 * 1024;

/// What a drill proved.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct DrillReport {
    pub v: FormatVersion1,
    /// The D-TA: hash of its genesis manifest.
    pub authority: AuthorityId,
    /// The recovery quorum that decrypted the backup.
    pub domain_set: SetId,
    /// SHA-256 of the backup.
    pub backup: Hex<32>,
    /// When the backup was made.
    pub made: Timestamp,
    /// The registry's generation in the backup.
    pub generation: u64,
    /// Every master key in service. The drill decrypted each secret and checked it against its commitment.
    pub keys: Vec<DrilledMasterKey>,
    /// When the drill was held, by the clock of the machine that ran it.
    pub time: Timestamp,
}

/// One master key in a [`DrillReport`].
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct DrilledMasterKey {
    pub customer: String,
    pub key: String,
    pub commitment: Hex<48>,
}

impl From<&MasterKeyRecord> for DrilledMasterKey {
    fn from(key: &MasterKeyRecord) -> Self {
        Self {
            customer: key.customer.to_string(),
            key: key.version.to_string(),
            commitment: Hex(key.commitment),
        }
    }
}

/// A holder's signature on a report.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct DrillSignature {
    /// The holder's index in the recovery quorum.
    pub index: ShareIndex,
    pub name: Name,
    /// The holder's signature over the [`DRILL_PURPOSE`] line and the canonical JSON of the report.
    pub signature: HolderSignature,
}

/// A report signed by the holders who took part.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct SignedDrillReport {
    pub report: DrillReport,
    /// The holders' signatures, in the order in which the shares were entered.
    pub signatures: Vec<DrillSignature>,
}

impl SignedDrillReport {
    /// Reads the JSON of a report. Its signatures are checked by [`SignedDrillReport::check`].
    pub fn parse(bytes: &[u8]) -> Result<Self, DrillError> {
        if bytes.len() > MAX_REPORT_LEN {
            return Err(DrillError::TooLong(bytes.len()));
        }
        serde_json::from_slice(bytes).map_err(|error| DrillError::NotJson(error.to_string()))
    }

    /// One line of canonical JSON, with a line ending.
    #[must_use]
    pub fn to_bytes(&self) -> Vec<u8> {
        let mut bytes = json::canonical(self);
        bytes.push(b'\n');
        bytes
    }

    /// Checks that M holders of the current recovery quorum signed the report, and returns them.
    ///
    /// # Errors
    /// The first check that fails.
    pub fn check(&self, chain: &ManifestChain) -> Result<Vec<Holder>, DrillError> {
        let report = &self.report;
        if report.authority != chain.authority_id() {
            return Err(DrillError::OtherAuthority(report.authority));
        }

        let domain = chain.current().domain.as_ref();
        let set = &domain.ok_or(DrillError::NoDomainSet)?.set;
        if report.domain_set != set.set_id() {
            return Err(DrillError::OtherSet(report.domain_set));
        }

        let message = json::canonical(report);
        let mut holders: Vec<Holder> = Vec::new();
        for signature in &self.signatures {
            let bad = || DrillError::Signature(signature.name.clone());
            let holder = set
                .holder(signature.index)
                .filter(|holder| holder.name == signature.name)
                .ok_or_else(bad)?;

            let verified = holder
                .sign_key
                .verify(DRILL_PURPOSE, &message, &signature.signature);
            verified.map_err(|_| bad())?;

            if holders.iter().any(|before| before.index == holder.index) {
                return Err(bad());
            }
            holders.push(holder.clone());
        }

        let need = set.threshold().m();
        if holders.len() < usize::from(need) {
            return Err(DrillError::TooFewSignatures {
                have: holders.len(),
                need,
            });
        }

        Ok(holders)
    }
}

/// Why a drill failed, or its report does not count.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum DrillError {
    #[error("this D-TA has no recovery quorum")]
    NoDomainSet,
    #[error("this machine's clock shows {clock}, but the backup was created later, at {created}")]
    ClockBeforeBackup {
        clock: Timestamp,
        created: Timestamp,
    },
    #[error(transparent)]
    Combine(#[from] quorum::CombineSharesError),
    #[error("cannot decrypt the backup")]
    Backup(#[from] BackupError),
    /// More than [`MAX_REPORT_LEN`] bytes.
    #[error("the report is {0} bytes long; the limit is {MAX_REPORT_LEN}")]
    TooLong(usize),
    #[error("not a drill report: {0}")]
    NotJson(String),
    #[error("the report is for a different authority, {0}")]
    OtherAuthority(AuthorityId),
    #[error("the report is for recovery quorum {0}, which is not the current one")]
    OtherSet(SetId),
    /// A signature that does not verify, or appears twice.
    #[error("the signature of {0} on the report is invalid or repeated")]
    Signature(Name),
    #[error(
        "the report has {} from recovery holders but needs {need}",
        pluralise(have, "signature")
    )]
    TooFewSignatures { have: usize, need: u8 },
}

impl DrillError {
    #[must_use]
    pub fn remedy(&self) -> Option<&'static str> {
        Some(match self {
            Self::NoDomainSet => "omit --domain to test the unlock shares",
            Self::ClockBeforeBackup { .. } => {
                "set the clock in UTC with `sudo date -u -s 'YYYY-MM-DD HH:MM'`; if it is right, use a fresh backup"
            }
            Self::Combine(_) => "pass --share and --holder-key for each of M recovery holders",
            Self::Backup(error) => return error.remedy(),
            Self::TooLong(_) | Self::NotJson(_) => {
                "pass the REPORT that `dta ceremony drill --domain --backup FILE --out REPORT` wrote"
            }
            Self::OtherAuthority(_) => "pass the report of the drill with this D-TA's backup",
            Self::OtherSet(_) => "repeat the drill with a fresh backup",
            Self::Signature(_) | Self::TooFewSignatures { .. } => {
                "do not rely on this report; repeat the drill"
            }
        })
    }
}
