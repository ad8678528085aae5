//! What a check has found.

use base::degraded::FindingLevel;
use serde::Serialize;

#[derive(Serialize)]
pub(crate) struct DoctorFinding {
    pub(super) dta: String,
    pub(crate) level: FindingLevel,
    pub(crate) topic: DoctorTopic,
    pub(crate) what: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) remedy: Option<String>,
}

/// What a finding is about. The text and the JSON output show the same name.
#[derive(Clone, Copy, PartialEq, Eq, Serialize, strum::Display, strum::IntoStaticStr)]
#[serde(into = "&'static str")]
#[strum(serialize_all = "lowercase")]
pub(crate) enum DoctorTopic {
    Applications,
    Audit,
    Backup,
    Ceremony,
    Certificate,
    Clock,
    Configuration,
    Connections,
    Console,
    Copy,
    Database,
    Degraded,
    Disk,
    #[strum(serialize = "D-TA")]
    Dta,
    Group,
    Holders,
    Hsm,
    Import,
    Kept,
    Keys,
    Ldap,
    Limits,
    Logs,
    Mail,
    Monitoring,
    Names,
    Network,
    Paths,
    Permissions,
    Permits,
    Program,
    Proof,
    #[strum(serialize = "recovery key")]
    RecoveryKey,
    Restore,
    Revocations,
    Service,
    Sms,
    #[strum(serialize = "socket unit")]
    SocketUnit,
    #[strum(serialize = "stock clients")]
    StockClients,
    Units,
    Users,
    Verifiers,
}

/// What a guided command does with a finding.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum GuidedResponse {
    /// It shows the finding, and stops if that is a failure.
    StopOnFailure,
    /// It shows even a failure as a warning.
    Warn,
    Omit,
}

impl DoctorTopic {
    /// No `_`, so that whoever adds a topic has to decide.
    pub(crate) fn guided_response(self) -> GuidedResponse {
        match self {
            // The command's last screen lists what to keep.
            Self::Kept => GuidedResponse::Omit,

            // An outdated backup keeps no instance from starting, and a later step may be the one that renews it. An
            // alarm is answered by new keys, which come after the restore. So does the rest of an unfinished change of
            // keys. Permits come by themselves once the D-TAs serve the login service again.
            Self::Backup | Self::Copy | Self::Logs | Self::Keys | Self::Permits => {
                GuidedResponse::Warn
            }

            Self::Applications
            | Self::Audit
            | Self::Ceremony
            | Self::Certificate
            | Self::Clock
            | Self::Configuration
            | Self::Connections
            | Self::Console
            | Self::Database
            | Self::Degraded
            | Self::Disk
            | Self::Dta
            | Self::Group
            | Self::Holders
            | Self::Hsm
            | Self::Import
            | Self::Ldap
            | Self::Limits
            | Self::Mail
            | Self::Monitoring
            | Self::Names
            | Self::Network
            | Self::Paths
            | Self::Permissions
            | Self::Program
            | Self::Proof
            | Self::RecoveryKey
            | Self::Restore
            | Self::Revocations
            | Self::Service
            | Self::Sms
            | Self::SocketUnit
            | Self::StockClients
            | Self::Units
            | Self::Users
            | Self::Verifiers => GuidedResponse::StopOnFailure,
        }
    }
}
