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

impl DoctorTopic {
    /// Whether a guided command goes on after a failure. A new topic stops it.
    ///
    /// An outdated backup keeps no instance from starting, and a later step may be the one that renews it. An alarm is
    /// answered by new keys, which come after the restore. So does the rest of an unfinished change of keys. Permits
    /// come by themselves once the D-TAs serve the login service again.
    pub(crate) fn may_fail_in_guided_command(self) -> bool {
        matches!(
            self,
            Self::Backup | Self::Copy | Self::Logs | Self::Keys | Self::Permits
        )
    }
}
