//! Collects the authority's degraded conditions. Nothing here waits for the controller, the HSM or the state's disk.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, OnceLock};

use audit::AuditLog;
use base::degraded::DegradedReport;
use base::sync::lock;
use operator_protocol::operator::AuthorityCondition;
use quorum::ManifestChain;
use server_support::config_reload::ServerConfigFile;

use crate::config::Config;

/// A piece of work that reports its own outcome. Each has at most one condition.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum ConditionSource {
    StateCheck,
    PageWipe,
    TileRead,
    ShardRotation,
    ProxyAcks,
}

/// The conditions that hold right now.
#[derive(Default)]
pub(crate) struct ConditionTracker {
    recorded: Mutex<BTreeMap<ConditionSource, AuthorityCondition>>,
    config: OnceLock<Arc<ServerConfigFile<Config>>>,
}

impl ConditionTracker {
    /// From now on, changes of this file that are not in effect are conditions.
    pub(crate) fn watch_config(&self, file: &Arc<ServerConfigFile<Config>>) {
        self.config.get_or_init(|| Arc::clone(file));
    }

    /// Records how the latest attempt of `source` has ended. `None` clears its condition.
    pub(crate) fn record(&self, source: ConditionSource, condition: Option<AuthorityCondition>) {
        let mut recorded = lock(&self.recorded);
        match condition {
            Some(condition) => recorded.insert(source, condition),
            None => recorded.remove(&source),
        };
    }

    pub(crate) fn is_degraded(&self, source: ConditionSource) -> bool {
        lock(&self.recorded).contains_key(&source)
    }

    /// The recorded conditions, and those that the log, the manifests and the process itself show.
    pub(crate) fn reports(&self, log: &AuditLog, chain: &ManifestChain) -> Vec<DegradedReport> {
        let mut conditions = Vec::from_iter(lock(&self.recorded).values().cloned());
        if log.is_failure_unmarked() {
            conditions.push(AuthorityCondition::LogFailureNotMarked);
        }
        if let Some(reason) = log.tile_failure() {
            conditions.push(AuthorityCondition::TilesNotWritten { reason });
        }
        if let Some(error) = state::memory_lock_failure() {
            let remedy = error.remedy();
            conditions.push(AuthorityCondition::MemoryNotLocked { remedy });
        }
        conditions.extend(AuthorityCondition::implied_by_manifests(chain));

        let mut reports = Vec::from_iter(conditions.iter().map(AuthorityCondition::report));
        reports.extend(
            self.config
                .get()
                .into_iter()
                .flat_map(|file| file.degraded()),
        );
        reports
    }
}
