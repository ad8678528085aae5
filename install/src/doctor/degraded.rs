//! Shows the degraded conditions that the running servers report.

use std::net::SocketAddr;

use base::degraded::{DegradedLevel, DegradedReport};
use cli_support::ServerRole;
use operator_protocol::operator::{AuthorityCondition, StatusReport};
use quorum::ManifestChain;
use server_support::monitoring::DEGRADED_PATH;
use wire::address::IpRange;

use super::operations::fetch_from_monitor;
use super::{DoctorTopic, FindingLevel, InstanceChecker};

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
        // An earlier release answers 404, in text.
        if let Some(Ok(conditions)) =
            reply.map(|reply| serde_json::from_slice::<Vec<_>>(reply.body().as_ref()))
        {
            self.record_degraded(&conditions);
        }
    }

    /// Adds what the manifests show, and an authority of release 0.8.0 or earlier does not report.
    pub(super) fn check_manifests(&mut self, chain: &ManifestChain, status: &StatusReport) {
        let missing = AuthorityCondition::implied_by_manifests(chain)
            .map(|condition| condition.report())
            .filter(|report| {
                !status
                    .degraded
                    .iter()
                    .any(|sent| sent.condition == report.condition)
            });
        self.record_degraded(&Vec::from_iter(missing));
    }

    pub(super) fn record_degraded(&mut self, conditions: &[DegradedReport]) {
        for report in conditions {
            // The doctor finds some conditions in the files too, since it also checks a server that is stopped.
            if self
                .findings
                .iter()
                .any(|one| one.dta == self.name && one.what == report.message)
            {
                continue;
            }

            let level = match report.level {
                DegradedLevel::Warn => FindingLevel::Warn,
                DegradedLevel::Fail => FindingLevel::Fail,
            };
            self.record(level, topic_of(report), &report.message, &report.remedy);
        }
    }
}

/// Scripts may select a finding by its topic, so those that earlier releases had keep theirs.
fn topic_of(report: &DegradedReport) -> DoctorTopic {
    match report.condition.as_str() {
        "spare-hsm-not-ready"
        | "removed-hsm-has-keys"
        | "reshare-needed"
        | "seal-key-awaits-backup" => DoctorTopic::Hsm,
        "checkpoint-not-stored" => DoctorTopic::Kept,
        "rolled-back" | "requests-unattributed" => DoctorTopic::Logs,
        "commits-not-durable" => DoctorTopic::Database,
        "secret-file-shared" => DoctorTopic::Permissions,
        "proof-not-required" => DoctorTopic::Proof,
        _ => DoctorTopic::Degraded,
    }
}
