//! Whether the backup folder and the off-site backup have the instance's last change of keys, customers or holders.
//!
//! State digests decide that, never a clock: the instance's digest is compared with the one that a stamp records for
//! its backup.

use std::path::Path;

use base::Hash;
use ceremony::cli::backup::read_backup;
use cli_support::operator_client::{OperatorSocketArgs, manifest_chain};
use cli_support::{Instance, InstanceKind, ServerRole};
use login_server::verifier;
use operator_protocol::operator::AuthorityState;
use quorum::ManifestChain;
use server_support::backup_stamps::BackupStampFile;

use super::BackupSet;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum BackupFreshness {
    Current,
    Outdated,
    /// The stamp or the instance has no state digest.
    Unknown,
}

/// An instance's current state, with which its backups are compared.
#[derive(Clone, Default)]
pub(crate) struct LiveStateSummary {
    /// `None` for an authority of release 0.5.0, and for an instance that the caller cannot ask.
    pub(crate) state_digest: Option<Hash>,
    /// The manifests of an authority that reports no state digest.
    chain: Option<ManifestChain>,
    /// A sealed D-TA makes no backup.
    pub(crate) is_sealed: bool,
    /// An operator who may not start a copy is waiting for one.
    pub(crate) awaits_copy: bool,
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
            chain: match status.fingerprint {
                Some(_) => None,
                None => manifest_chain(&socket).ok(),
            },
            awaits_copy: status.awaits_off_site_backup,
            is_sealed: status.state != AuthorityState::Unlocked,
        })
    }

    fn query_login(instance: &Instance) -> Option<Self> {
        let config = verifier::Config::read(&instance.config_file(ServerRole::Verifier)).ok()?;
        Some(Self {
            state_digest: config.fingerprint().ok(),
            ..Self::default()
        })
    }

    pub(crate) fn freshness(&self, stamp: BackupStampFile, folder: &Path) -> BackupFreshness {
        if let Some((stamped, live)) = stamp.read(folder).zip(self.state_digest) {
            return if stamped.fingerprint == live {
                BackupFreshness::Current
            } else {
                BackupFreshness::Outdated
            };
        }

        // Release 0.5.0 wrote the stamp, or runs the authority. A D-TA's backup itself may still show a change.
        let set = BackupSet::from_stamp(stamp, folder).filter(|set| set.kind == InstanceKind::Dta);
        let Some(backup) = set.and_then(|set| read_backup(&set.state_file()).ok()) else {
            return BackupFreshness::Unknown;
        };

        match (self.state_digest, &self.chain) {
            (Some(live), _) if live == backup.state_digest() => BackupFreshness::Current,
            (Some(_), _) => BackupFreshness::Outdated,
            (None, Some(chain)) if chain.current() != backup.chain().current() => {
                BackupFreshness::Outdated
            }
            (None, _) => BackupFreshness::Unknown,
        }
    }
}
