//! Whether the backup folder and the off-site backup have the instance's last change of keys, customers or holders.
//!
//! State digests decide that, never a clock: the instance's digest is compared with the one that a stamp records for
//! its backup.

use std::path::Path;

use base::Hash;
use cli_support::operator_client::OperatorSocketArgs;
use cli_support::{Instance, InstanceKind};
use operator_protocol::operator::AuthorityState;
use server_support::backup_stamps::BackupStampFile;

use crate::facts;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum BackupFreshness {
    Current,
    Outdated,
    /// The stamp or the instance has no state digest.
    Unknown,
}

impl BackupFreshness {
    pub(super) fn of(instance: &Instance, kind: InstanceKind, stamp: BackupStampFile) -> Self {
        LiveStateSummary::query(instance, kind).freshness(stamp, &instance.backup_folder(kind))
    }
}

/// An instance's current state, with which its backups are compared.
#[derive(Clone, Default)]
pub(crate) struct LiveStateSummary {
    /// `None` for an instance that the caller cannot ask.
    pub(crate) state_digest: Option<Hash>,
    /// A sealed D-TA makes no backup.
    pub(crate) is_sealed: bool,
}

impl LiveStateSummary {
    pub(crate) fn query(instance: &Instance, kind: InstanceKind) -> Self {
        match kind {
            InstanceKind::Dta => Self::query_dta(instance),
            InstanceKind::Login => Self::query_login(instance),
        }
        .unwrap_or_default()
    }

    fn query_dta(instance: &Instance) -> Option<Self> {
        let socket = OperatorSocketArgs::from_path(instance.operator_socket());
        let status = socket.status().ok()?;

        Some(Self {
            state_digest: status.fingerprint,
            is_sealed: status.state != AuthorityState::Unlocked,
        })
    }

    fn query_login(instance: &Instance) -> Option<Self> {
        let config = facts::verifier_config(instance).ok()?;
        Some(Self {
            state_digest: config.fingerprint().ok(),
            ..Self::default()
        })
    }

    pub(crate) fn freshness(&self, stamp: BackupStampFile, folder: &Path) -> BackupFreshness {
        self.compare(stamp.read(folder).map(|stamped| stamped.fingerprint))
    }

    pub(crate) fn compare(&self, state_digest: Option<Hash>) -> BackupFreshness {
        match state_digest.zip(self.state_digest) {
            Some((stamped, live)) if stamped == live => BackupFreshness::Current,
            Some(_) => BackupFreshness::Outdated,
            None => BackupFreshness::Unknown,
        }
    }
}
