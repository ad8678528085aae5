//! Shows what the running servers report of their own health.

use std::net::SocketAddr;

use base::degraded::DegradedReport;
use cli_support::ServerRole;
use login_server::verifier::degraded::VerifierConditionKind;
use login_server::verifier::health::{HealthCheck, HealthTopic};
use operator_protocol::operator::AuthorityConditionKind;
use server_support::monitoring::DEGRADED_PATH;
use wire::address::IpRange;

use super::operations::fetch_from_monitor;
use super::{DoctorTopic, InstanceChecker};

impl InstanceChecker<'_> {
    /// Asks a server that has no operator socket, at its `monitor_listen`. Other checks report a server that is down.
    pub(super) fn check_degraded(
        &mut self,
        role: ServerRole,
        monitor: Option<SocketAddr>,
        callers: Option<&[IpRange]>,
    ) {
        if !self.check_monitor_callers(role, monitor, callers) {
            return;
        }

        let reply = monitor.and_then(|address| fetch_from_monitor(address, DEGRADED_PATH));
        let conditions = reply
            .and_then(|it| serde_json::from_slice::<Vec<DegradedReport>>(it.body().as_ref()).ok());
        for report in conditions.unwrap_or_default() {
            self.record(
                report.level,
                DoctorTopic::Degraded,
                report.message(),
                &report.remedy,
            );
        }
    }

    pub(super) fn record_verifier_check(&mut self, check: &HealthCheck) {
        self.record(
            check.level,
            verifier_topic(&check.topic),
            check.message(),
            check.remedy.as_deref().unwrap_or_default(),
        );
    }
}

/// Scripts may select a finding by its topic, so a condition keeps the one that it has had.
pub(super) fn authority_topic(report: &DegradedReport) -> DoctorTopic {
    let Some(kind) = report.kind() else {
        return DoctorTopic::Degraded;
    };
    match kind {
        AuthorityConditionKind::SpareHsmNotReady
        | AuthorityConditionKind::RemovedHsmHasKeys
        | AuthorityConditionKind::ReshareNeeded => DoctorTopic::Hsm,
        AuthorityConditionKind::CheckpointNotStored => DoctorTopic::Kept,
        _ => DoctorTopic::Degraded,
    }
}

fn verifier_topic(topic: &HealthTopic) -> DoctorTopic {
    match topic {
        HealthTopic::Service => DoctorTopic::Service,
        HealthTopic::Dta(_) => DoctorTopic::Dta,
        HealthTopic::Group => DoctorTopic::Group,
        HealthTopic::Revocations => DoctorTopic::Revocations,
        HealthTopic::Permits => DoctorTopic::Permits,
        HealthTopic::KeyTheft | HealthTopic::Logs => DoctorTopic::Logs,
        HealthTopic::Import => DoctorTopic::Import,
        HealthTopic::Applications => DoctorTopic::Applications,
        HealthTopic::Network => DoctorTopic::Network,
        HealthTopic::Database => DoctorTopic::Database,
        HealthTopic::Verifiers => DoctorTopic::Verifiers,
        HealthTopic::Degraded(kind) => match kind {
            Some(
                VerifierConditionKind::RolledBack | VerifierConditionKind::RequestsUnattributed,
            ) => DoctorTopic::Logs,
            Some(VerifierConditionKind::CommitsNotDurable) => DoctorTopic::Database,
            Some(VerifierConditionKind::SecretFileShared) => DoctorTopic::Permissions,
            Some(VerifierConditionKind::ProofNotRequired) => DoctorTopic::Proof,
            _ => DoctorTopic::Degraded,
        },
    }
}
