//! The protections that can fail while an authority goes on running.
//!
//! `dta status`, `dta doctor`, the gauge `dta_degraded` and the alert `DtaDegraded` show whatever this enum reports.

use std::collections::BTreeSet;

use base::degraded::{DegradedReport, FindingLevel};
use quorum::ManifestChain;
use strum::{EnumDiscriminants, EnumString, IntoStaticStr};

use super::status::{HsmCheckpointStatus, HsmHealth, HsmStatus, StatusReport};

/// A protection of the authority that has failed. A condition's name is that of its variant, in kebab case.
#[derive(Clone, Debug, PartialEq, Eq, EnumDiscriminants)]
#[strum_discriminants(
    name(AuthorityConditionKind),
    derive(EnumString, IntoStaticStr),
    strum(serialize_all = "kebab-case")
)]
pub enum AuthorityCondition {
    /// A check of `state.db` has failed.
    StateDamaged {
        found: String,
    },
    /// The write-ahead log still has pages from before a key was retired or encrypted anew.
    OldPagesKept {
        reason: String,
    },
    SpareHsmNotReady(HsmStatus),
    CheckpointNotStored {
        reason: String,
    },
    RemovedHsmHasKeys {
        serial: String,
    },
    /// An HSM was removed since the holders got their shares.
    ReshareNeeded {
        serial: String,
    },
    /// The temporary holder of `dta init` has a share, or a seal key of that time still exists.
    TemporaryHolder,
    TilesNotWritten {
        reason: String,
    },
    TileUnreadable {
        reason: String,
    },
    ShardNotClosed {
        reason: String,
        remedy: Option<&'static str>,
    },
    /// The audit log has failed, and no file records that.
    LogFailureNotMarked,
    /// A connected proxy has not acknowledged the last change.
    ProxyBehind,
    MemoryNotLocked {
        remedy: &'static str,
    },
}

impl AuthorityCondition {
    /// The conditions that the manifests alone show.
    pub fn implied_by_manifests(chain: &ManifestChain) -> impl Iterator<Item = Self> {
        removed_since_the_last_reshare(chain)
            .into_iter()
            .map(|serial| Self::ReshareNeeded { serial })
    }

    pub fn report(&self) -> DegradedReport {
        use FindingLevel::{Fail, Warn};

        let kind = AuthorityConditionKind::from(self);
        match self {
            Self::StateDamaged { found } => DegradedReport::new(
                kind,
                Fail,
                "state.db has failed a check, so no key is generated",
                state::DAMAGE_REMEDY,
            )
            .because(found),
            Self::OldPagesKept { reason } => DegradedReport::new(
                kind,
                Warn,
                "state.db-wal may still hold the encrypted form of a retired or replaced key",
                "check that the state directory's disk works and has free space; the authority keeps trying to \
                 empty that file",
            )
            .because(reason),
            Self::SpareHsmNotReady(spare) => DegradedReport::new(
                kind,
                // A spare that is only down will work again.
                if spare.state == HsmHealth::Unusable { Fail } else { Warn },
                format!("the spare HSM {}", spare.describe()),
                spare.spare_remedy(),
            ),
            Self::CheckpointNotStored { reason } => DegradedReport::new(
                kind,
                Warn,
                "the HSM did not store the last checkpoint, so a rollback of this machine could go undetected",
                "fix that error, or make room on the token if it is full; the authority tries again every minute",
            )
            .because(reason),
            Self::RemovedHsmHasKeys { serial } => DegradedReport::new(
                kind,
                Warn,
                format!(
                    "the removed HSM {serial} may still have its keys, so anyone who has that HSM can ask the holders \
                     for their current shares"
                ),
                "destroy the keys with `dta hsm remove --finish`; if that HSM is lost, run `dta reshare` \
                 (docs/guide/ceremonies/reshare.md)",
            ),
            Self::ReshareNeeded { serial } => DegradedReport::new(
                kind,
                Warn,
                format!(
                    "HSM {serial} was removed and no reshare has followed, so any copy of that HSM, an earlier \
                     backup and the holders' current shares can decrypt the master keys"
                ),
                "Reshare now with `dta reshare`, and then destroy the old shares \
                 (docs/guide/ceremonies/reshare.md)",
            ),
            Self::TemporaryHolder => DegradedReport::new(
                kind,
                Fail,
                "the share of the operator's temporary holder is not void yet, so this D-TA refuses customers",
                "run `dta init NAME` again in the directory where it began; it says who has to do what",
            ),
            Self::TilesNotWritten { reason } => DegradedReport::new(
                kind,
                Warn,
                "customers cannot check the newest entries of the audit log",
                "check that `audit/tile` in the state directory is writable, and that its disk has free space; the \
                 authority keeps trying",
            )
            .because(reason),
            Self::TileUnreadable { reason } => DegradedReport::new(
                kind,
                Warn,
                "a customer could not check the audit log",
                "run `dta audit verify`, which says how to repair the tile",
            )
            .because(reason),
            Self::ShardNotClosed { reason, remedy } => DegradedReport::new(
                kind,
                Warn,
                "the audit log cannot begin a new shard, so the current one keeps growing",
                remedy.unwrap_or("read the authority's log; it keeps trying"),
            )
            .because(reason),
            Self::LogFailureNotMarked => DegradedReport::new(
                kind,
                Fail,
                "the audit log's failure could not be recorded in a file, so a restart would not check the last \
                 entries",
                "fix the disk, and create an empty file `audit/blocked` in the state directory. Then stop the \
                 authority, and run `dta audit unblock`",
            ),
            Self::ProxyBehind => DegradedReport::new(
                kind,
                Warn,
                "a proxy has not acknowledged the last change, so it may refuse new signing keys and admit old \
                 address ranges",
                "run `dta doctor` on each proxy's host, and restart the proxy that hangs",
            ),
            Self::MemoryNotLocked { remedy } => DegradedReport::new(
                kind,
                Warn,
                "some master secrets are not in locked memory, so they may be written to swap",
                *remedy,
            ),
        }
    }
}

impl StatusReport {
    /// Adds the conditions that other members of the report imply. The authority calls it before it sends the report.
    #[must_use]
    pub fn with_implied_conditions(mut self) -> Self {
        let mut implied = Vec::new();
        for spare in self.spares() {
            if spare.state != HsmHealth::Ready {
                implied.push(AuthorityCondition::SpareHsmNotReady(spare.clone()));
            }
        }
        // An HSM that is unavailable has its own message and alert.
        if let HsmCheckpointStatus::Failed { reason } = self.hsm_checkpoint.clone()
            && self.hsm_reason.is_none()
        {
            implied.push(AuthorityCondition::CheckpointNotStored { reason });
        }
        for serial in self.removed_with_keys.clone() {
            implied.push(AuthorityCondition::RemovedHsmHasKeys { serial });
        }

        self.degraded
            .extend(implied.iter().map(AuthorityCondition::report));
        self
    }
}

/// The serial numbers of the HSMs that were removed since the holders got their shares. Destroying an HSM's keys does
/// not reach its copies. Only the manifests decide this, so a restart or a restore does not end the condition.
fn removed_since_the_last_reshare(chain: &ManifestChain) -> BTreeSet<String> {
    let current_set = chain.current().unlock.set_id();
    let mut removed = BTreeSet::new();
    for pair in chain.manifests().windows(2) {
        let (before, after) = (&pair[0].manifest, &pair[1].manifest);
        if before.unlock.set_id() != current_set {
            continue;
        }
        for key in &before.hsm_keys {
            if !after.hsm_keys.iter().any(|kept| kept.hsm == key.hsm) {
                removed.insert(key.hsm.to_string());
            }
        }
    }
    removed
}
