//! Tracks seal keys that are pending destruction: the manifests have retired them, but they still exist on their HSM.
//!
//! Nothing extra is stored. The manifest chain, signed by M holders, lists the retired keys. The audit log lists the
//! destroyed ones: each `seal-key-destroyed` is durable before it is reported. The difference is pending destruction.
//! It survives restarts, and write access to the disk cannot cancel it. This covers HSMs that were unreachable during a
//! reshare or at their removal. This module does no I/O: the caller supplies the log and the chain.

use std::collections::{BTreeMap, BTreeSet};

use audit::{AuditEvent, DestroyedSealKey, LostSealKey};
use operator_protocol::change::hsms::node_on_hsm;
use operator_protocol::operator::KeyPendingDestruction;
use quorum::{Epoch, HsmKey, Manifest, ManifestChain, Name, SetId, SetKind};
use state::seal_key_label;

use crate::hsm::other_hsms::ManifestHsm;

/// The HSM's serial number and the seal key's label.
type SealKeyLocation = (String, String);

/// The reason logged for destroying a seal key of an earlier epoch.
pub(crate) const SUPERSEDED: &str = "superseded";

/// Tracks which seal keys were destroyed. The tracker is rebuilt from the log at startup, so it survives a restart.
#[derive(Clone, Debug, Default)]
pub(crate) struct SealKeyTracker {
    /// Each key with its logged reason.
    destroyed: BTreeMap<SealKeyLocation, String>,
    /// Keys on an HSM that was declared gone. They are no longer pending destruction, but their destruction is
    /// unconfirmed.
    declared_gone: BTreeSet<SealKeyLocation>,
    /// Keys whose destruction appears only in unsigned entries. They stay pending destruction, but no manifest may have
    /// them in force.
    destroyed_unsigned: BTreeMap<SealKeyLocation, String>,
    /// Why the last attempt to destroy keys on an HSM failed, by serial number. Kept only in memory.
    failure_reasons: BTreeMap<String, String>,
    /// The seal key of the last reshare that was opened. It stands in for the note that a token without data objects
    /// cannot keep.
    pub(crate) newest_key: Option<Name>,
}

impl SealKeyTracker {
    /// Records a log entry.
    pub(crate) fn record_event(&mut self, event: &AuditEvent) {
        match event {
            AuditEvent::SealKeyDestroyed { hsm, key, reason } => {
                self.destroyed
                    .insert((hsm.clone(), key.clone()), reason.clone());
            }
            AuditEvent::HsmDeclaredGone { hsm, keys, .. } => {
                let keys = keys.iter().map(|key| (hsm.clone(), key.clone()));
                self.declared_gone.extend(keys);
            }
            // An HSM that is removed and added back within one epoch gets a key with the same label.
            AuditEvent::HsmAdded(added) => {
                let location = (added.hsm.clone(), added.key.clone());
                self.destroyed.remove(&location);
                self.destroyed_unsigned.remove(&location);
                self.declared_gone.remove(&location);
            }
            AuditEvent::ReshareOpened { set, .. } => {
                self.newest_key = Some(seal_key_label(
                    SetId::from_bytes(set.set.0),
                    Epoch::new(set.epoch),
                ));
            }
            // An unlock proves that the current key works, and after a restore the backup names the current key.
            AuditEvent::Unlocked { .. } => self.destroyed_unsigned.clear(),
            // Only a verified destruction outlives a lost log. An HSM that was declared gone may still have its keys.
            AuditEvent::Restored { destroyed, .. } => {
                self.destroyed_unsigned.clear();
                self.carry_over(destroyed, &[]);
            }
            AuditEvent::ShardOpened {
                destroyed, gone, ..
            } => {
                self.destroyed.clear();
                self.declared_gone.clear();
                self.carry_over(destroyed, gone);
            }
            _ => {}
        }
    }

    /// Records what an entry carries over from the closed shards, or from a lost log.
    fn carry_over(&mut self, destroyed: &[DestroyedSealKey], gone: &[LostSealKey]) {
        for DestroyedSealKey { hsm, key, reason } in destroyed.iter().cloned() {
            self.destroyed.insert((hsm, key), reason);
        }
        for LostSealKey { hsm, key } in gone.iter().cloned() {
            self.declared_gone.insert((hsm, key));
        }
    }

    /// Records an entry that no checkpoint covered.
    pub(crate) fn record_unsigned_event(&mut self, event: &AuditEvent) {
        if let AuditEvent::SealKeyDestroyed { hsm, key, reason } = event {
            self.destroyed_unsigned
                .insert((hsm.clone(), key.clone()), reason.clone());
        }
    }

    /// Records why destruction failed on the HSM with this serial number, or `None` on success. Returns whether the
    /// reason changed.
    pub(crate) fn record_failure_reason(&mut self, hsm: &str, reason: Option<&str>) -> bool {
        let before = match reason {
            Some(reason) => self
                .failure_reasons
                .insert(hsm.to_owned(), reason.to_owned()),
            None => self.failure_reasons.remove(hsm),
        };
        before.as_deref() != reason
    }

    /// Finds a seal key that is in force in `manifest` but was destroyed, which means that the disk was rolled back.
    ///
    /// `unlogged` is true if the disk is one change ahead of the log. That change may add back a removed and cleared
    /// HSM, with a key of the same label. A key of an earlier epoch never returns.
    pub(crate) fn destroyed_in_force<'m>(
        &self,
        manifest: &'m Manifest,
        unlogged: bool,
    ) -> Option<&'m HsmKey> {
        manifest.hsm_keys.iter().find(|key| {
            let location = key_location(key);
            let reason = self
                .destroyed
                .get(&location)
                .or_else(|| self.destroyed_unsigned.get(&location));
            reason.is_some_and(|reason| !unlogged || reason == SUPERSEDED)
        })
    }

    /// The keys that are pending destruction, with their HSMs, oldest first. Leaves out HSMs that a recovery gave up as
    /// lost or an operator declared gone.
    pub(crate) fn pending_destruction(&self, chain: &ManifestChain) -> Vec<ManifestHsm> {
        let mut to_destroy = self.undestroyed(chain);
        to_destroy.retain(|member| !self.is_declared_gone(&member.key));
        to_destroy
    }

    /// Like `pending_destruction`, but includes HSMs declared gone. Nothing waits for those, but their keys are
    /// destroyed if they reappear.
    pub(crate) fn undestroyed(&self, chain: &ManifestChain) -> Vec<ManifestHsm> {
        let manifests = chain.manifests().iter().map(|signed| &signed.manifest);
        self.undestroyed_after(&manifests.collect::<Vec<_>>())
    }

    /// The serial numbers of the removed HSMs that may still have this epoch's seal key.
    pub(crate) fn removed_with_keys(&self, chain: &ManifestChain) -> Vec<String> {
        let current = &chain.current().hsm_keys;
        let mut left = self.undestroyed(chain);
        left.retain(|member| {
            current
                .iter()
                .any(|key| key.key_label == member.key.key_label)
        });

        left.iter()
            .map(|member| member.key.hsm.to_string())
            .collect()
    }

    /// Whether this key's HSM was declared gone.
    pub(crate) fn is_declared_gone(&self, key: &HsmKey) -> bool {
        self.declared_gone.contains(&key_location(key))
    }

    fn undestroyed_after(&self, manifests: &[&Manifest]) -> Vec<ManifestHsm> {
        let recovered = |manifest: &&Manifest| manifest.authorised_by == Some(SetKind::Domain);
        let since = manifests.iter().rposition(recovered).unwrap_or(0);
        let last = manifests.last().into_iter();
        let in_force = last
            .flat_map(|manifest| &manifest.hsm_keys)
            .map(key_location);
        let in_force: BTreeSet<_> = in_force.collect();

        let mut left: Vec<ManifestHsm> = Vec::new();
        for manifest in &manifests[since..] {
            for key in &manifest.hsm_keys {
                let location = key_location(key);
                if in_force.contains(&location) || self.destroyed.contains_key(&location) {
                    continue;
                }
                let Some(node) = node_on_hsm(manifest, &key.hsm) else {
                    continue;
                };

                let member = ManifestHsm {
                    key: key.clone(),
                    node: node.clone(),
                };
                match left
                    .iter_mut()
                    .find(|known| key_location(&known.key) == location)
                {
                    // An HSM that was added back has the node key of the later manifest.
                    Some(known) => *known = member,
                    None => left.push(member),
                }
            }
        }

        left
    }

    /// The keys that are pending destruction, for `dta status`.
    pub(crate) fn report(&self, chain: &ManifestChain) -> Vec<KeyPendingDestruction> {
        let report = |member: &ManifestHsm| KeyPendingDestruction {
            hsm: member.key.hsm.to_string(),
            label: member.key.token_label.to_string(),
            key: member.key.key_label.to_string(),
            reason: self.failure_reasons.get(member.key.hsm.as_str()).cloned(),
        };
        self.pending_destruction(chain).iter().map(report).collect()
    }
}

fn key_location(key: &HsmKey) -> SealKeyLocation {
    (key.hsm.to_string(), key.key_label.to_string())
}

#[cfg(test)]
mod tests {
    use audit::HsmEvent;
    use base::Hex;
    use quorum::{NodeKey, NodeKeyAlgorithm};

    use super::*;
    use crate::testing::StateFixture;

    /// A manifest with these seal keys, each written as `HSM key`.
    fn manifest(keys: &[&str]) -> Manifest {
        let key = |text: &&str| {
            let (hsm, label) = text.split_once(' ').unwrap();
            HsmKey {
                hsm: hsm.parse().unwrap(),
                token_label: format!("token-{hsm}").parse().unwrap(),
                key_label: label.parse().unwrap(),
                seal: Default::default(),
            }
        };
        let world = StateFixture::new();
        Manifest {
            hsm_keys: keys.iter().map(key).collect(),
            ..world.state.chain().current().clone()
        }
    }

    fn destroyed(hsm: &str, key: &str) -> AuditEvent {
        AuditEvent::SealKeyDestroyed {
            hsm: hsm.to_owned(),
            key: key.to_owned(),
            reason: "superseded".to_owned(),
        }
    }

    fn owed(tracker: &SealKeyTracker, manifests: &[&Manifest]) -> Vec<String> {
        let mut to_destroy = tracker.undestroyed_after(manifests);
        to_destroy.retain(|member| !tracker.is_declared_gone(&member.key));
        let to_destroy = to_destroy.into_iter();
        to_destroy
            .map(|member| format!("{} {}", member.key.hsm, member.key.key_label))
            .collect()
    }

    #[test]
    fn a_key_that_is_left_behind_is_pending_destruction_until_the_log_says_that_it_is_gone() {
        let before = manifest(&["a one", "b one"]);
        let after = manifest(&["a two", "b two"]);
        let mut tracker = SealKeyTracker::default();
        assert!(owed(&tracker, &[&before]).is_empty(), "it is in force");
        assert_eq!(owed(&tracker, &[&before, &after]), ["a one", "b one"]);
        tracker.record_event(&destroyed("a", "one"));
        assert_eq!(owed(&tracker, &[&before, &after]), ["b one"]);
        tracker.record_event(&destroyed("b", "one"));
        assert!(owed(&tracker, &[&before, &after]).is_empty());
    }

    #[test]
    fn the_key_of_an_hsm_that_was_removed_is_pending_destruction_and_not_the_one_it_gets_when_it_comes_again()
     {
        let both = manifest(&["a one", "b one"]);
        let one = manifest(&["a one"]);
        let mut tracker = SealKeyTracker::default();
        assert_eq!(owed(&tracker, &[&both, &one]), ["b one"]);
        assert!(
            owed(&tracker, &[&both, &one, &both]).is_empty(),
            "in force again"
        );
        tracker.record_event(&destroyed("b", "one"));
        tracker.record_event(&AuditEvent::HsmAdded(HsmEvent {
            hsm: "b".to_owned(),
            key: "one".to_owned(),
            node: "node-b".to_owned(),
            manifest: Hex([1; 32]),
            signed: Vec::new(),
            transcript: None,
            token: None,
            generation: 3,
            roots: audit::RegistryRoots::default(),
            operator: 0.into(),
        }));
        let after = manifest(&["a two", "b two"]);
        assert_eq!(
            owed(&tracker, &[&both, &one, &both, &after]),
            ["a one", "b one"]
        );
    }

    #[test]
    fn an_hsm_that_went_came_and_went_proves_itself_with_the_node_key_that_it_got_last() {
        let with_node = |key: u8| {
            let mut both = manifest(&["a one", "b one"]);
            let name = "dta-node-b".parse().unwrap();
            let node = NodeKey::new(name, NodeKeyAlgorithm::Ed25519, vec![key; 32]).unwrap();
            both.node_keys.push(node);
            both
        };
        let first = with_node(1);
        let again = with_node(2);
        let one = manifest(&["a one"]);
        let to_destroy = SealKeyTracker::default().undestroyed_after(&[&first, &one, &again, &one]);
        assert_eq!(to_destroy.len(), 1);
        assert_eq!(to_destroy[0].node.public_key(), [2; 32]);
    }

    #[test]
    fn a_removed_hsm_that_was_declared_gone_has_no_key_to_destroy_and_nothing_counts_as_destroyed()
    {
        let both = manifest(&["a one", "b one"]);
        let one = manifest(&["a one"]);
        let mut tracker = SealKeyTracker::default();
        tracker.record_event(&AuditEvent::HsmDeclaredGone {
            hsm: "b".to_owned(),
            keys: vec!["one".to_owned()],
            tried: Vec::new(),
            operator: 0.into(),
        });
        assert!(owed(&tracker, &[&both, &one]).is_empty());
        assert_eq!(
            tracker.undestroyed_after(&[&both, &one]).len(),
            1,
            "it is cleared where it answers"
        );
        assert!(tracker.destroyed.is_empty());
        // Once the HSM is added back, keys that it retires later are owed again.
        let later = manifest(&["a two"]);
        let again = manifest(&["a one", "b other"]);
        assert_eq!(
            owed(&tracker, &[&both, &one, &again, &later]),
            ["a one", "b other"]
        );
    }

    #[test]
    fn a_manifest_whose_key_the_log_calls_destroyed_is_an_older_one() {
        let before = manifest(&["a one", "b one"]);
        let after = manifest(&["a two", "b two"]);
        let mut tracker = SealKeyTracker::default();
        tracker.record_event(&destroyed("a", "one"));
        for unlogged in [false, true] {
            let found = tracker.destroyed_in_force(&before, unlogged).unwrap();
            assert_eq!(key_location(found), ("a".to_owned(), "one".to_owned()));
            assert!(tracker.destroyed_in_force(&after, unlogged).is_none());
        }
    }

    #[test]
    fn what_closed_shards_say_of_destroyed_keys_is_known_with_its_reason() {
        let before = manifest(&["a one", "b one"]);
        let after = manifest(&["a two", "b two"]);
        let mut tracker = SealKeyTracker::default();
        tracker.record_event(&destroyed("c", "gone"));
        tracker.record_event(&AuditEvent::ShardOpened {
            checkpoint: String::new(),
            anchors: Vec::new(),
            generation: None,
            begun: None,
            registry: None,
            session: None,
            manifest: None,
            begun_anew: None,
            drills: BTreeMap::new(),
            destroyed: vec![DestroyedSealKey {
                hsm: "a".to_owned(),
                key: "one".to_owned(),
                reason: SUPERSEDED.to_owned(),
            }],
            gone: vec![LostSealKey {
                hsm: "b".to_owned(),
                key: "one".to_owned(),
            }],
            log_key_check: None,
            transcript: None,
            powers: None,
        });
        assert!(owed(&tracker, &[&before, &after]).is_empty());
        assert_eq!(tracker.undestroyed_after(&[&before, &after]).len(), 1);
        assert!(tracker.destroyed_in_force(&before, true).is_some());
    }

    #[test]
    fn an_hsm_that_was_removed_and_is_added_again_is_no_older_disk_before_the_log_has_it() {
        let both = manifest(&["a one", "b one"]);
        let mut tracker = SealKeyTracker::default();
        tracker.record_event(&AuditEvent::SealKeyDestroyed {
            hsm: "b".to_owned(),
            key: "one".to_owned(),
            reason: "removed".to_owned(),
        });
        assert!(tracker.destroyed_in_force(&both, true).is_none());
        assert!(tracker.destroyed_in_force(&both, false).is_some());
    }

    #[test]
    fn a_token_that_was_relabelled_keeps_the_key_that_is_in_force() {
        let before = manifest(&["a one"]);
        let mut after = manifest(&["a one"]);
        after.hsm_keys[0].token_label = "another".parse().unwrap();
        assert!(owed(&SealKeyTracker::default(), &[&before, &after]).is_empty());
    }

    #[test]
    fn nothing_is_pending_destruction_on_an_hsm_that_a_recovery_gave_up() {
        let lost = manifest(&["a one"]);
        let mut found = manifest(&["b two"]);
        found.authorised_by = Some(SetKind::Domain);
        let after = manifest(&["b three"]);
        assert!(owed(&SealKeyTracker::default(), &[&lost, &found]).is_empty());
        assert_eq!(
            owed(&SealKeyTracker::default(), &[&lost, &found, &after]),
            ["b two"]
        );
    }

    #[test]
    fn why_it_is_not_done_is_news_once() {
        let mut tracker = SealKeyTracker::default();
        assert!(!tracker.record_failure_reason("a", None));
        assert!(tracker.record_failure_reason("a", Some("away")));
        assert!(!tracker.record_failure_reason("a", Some("away")));
        assert!(tracker.record_failure_reason("a", None));
    }
}
