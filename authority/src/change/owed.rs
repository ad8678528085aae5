//! Tracks seal keys that are pending destruction: the manifests have retired them, but they still exist on their HSM.
//!
//! Nothing extra is stored. The manifest chain, signed by M holders, lists the retired keys. The audit log lists the
//! destroyed ones: each `seal-key-destroyed` is durable before it is reported. The difference is pending destruction.
//! It survives restarts, and write access to the disk cannot cancel it. This covers HSMs that were unreachable during a
//! reshare or at their removal. This module does no I/O: the caller supplies the log and the chain.

use std::collections::{BTreeMap, BTreeSet};

use audit::Event;
use operator_protocol::change::hsms::node_on;
use operator_protocol::operator::OwedKey;
use quorum::{HsmKey, Manifest, ManifestChain, SetKind};

use crate::hsm::other_hsms::Member;

/// The HSM's serial number and the seal key's label.
type KeyOn = (String, String);

/// The reason logged for destroying a seal key of an earlier epoch.
pub(crate) const SUPERSEDED: &str = "superseded";

/// Tracks which seal keys were destroyed. The tracker is rebuilt from the log at startup, so it survives a restart.
#[derive(Clone, Debug, Default)]
pub(crate) struct KeyBook {
    /// Each key with its logged reason.
    destroyed: BTreeMap<KeyOn, String>,
    /// Keys on an HSM that was declared gone. They are no longer pending destruction, but their destruction is
    /// unconfirmed.
    given_up: BTreeSet<KeyOn>,
    /// Keys whose destruction appears only in unsigned entries. They stay pending destruction, but no manifest may have
    /// them in force.
    said: BTreeMap<KeyOn, String>,
    /// Why the last attempt to destroy keys on an HSM failed, by serial number. Kept only in memory.
    reasons: BTreeMap<String, String>,
}

impl KeyBook {
    /// Records a log entry.
    pub(crate) fn note(&mut self, event: &Event) {
        match event {
            Event::SealKeyDestroyed { hsm, key, reason } => {
                self.destroyed
                    .insert((hsm.clone(), key.clone()), reason.clone());
            }
            Event::HsmDeclaredGone { hsm, keys, .. } => {
                let keys = keys.iter().map(|key| (hsm.clone(), key.clone()));
                self.given_up.extend(keys);
            }
            // An HSM that is removed and added back within one epoch gets a key with the same label.
            Event::HsmAdded(added) => {
                let on = (added.hsm.clone(), added.key.clone());
                self.destroyed.remove(&on);
                self.said.remove(&on);
                self.given_up.remove(&on);
            }
            // An unlock proves that the current key works, and after a restore the backup names the current key.
            Event::Unlocked { .. } | Event::Restored { .. } => self.said.clear(),
            // Carried over from the closed shards.
            Event::ShardOpened {
                destroyed, gone, ..
            } => {
                let keys = destroyed.iter();
                let reason = |on: &audit::DestroyedKey| {
                    ((on.hsm.clone(), on.key.clone()), on.reason.clone())
                };
                self.destroyed = keys.map(reason).collect();
                let gone = gone.iter();
                self.given_up = gone.map(|on| (on.hsm.clone(), on.key.clone())).collect();
            }
            _ => {}
        }
    }

    /// Records an entry that no checkpoint covered.
    pub(crate) fn note_unsigned(&mut self, event: &Event) {
        if let Event::SealKeyDestroyed { hsm, key, reason } = event {
            self.said.insert((hsm.clone(), key.clone()), reason.clone());
        }
    }

    /// Records why destruction failed on the HSM with this serial number, or `None` on success. Returns whether the
    /// reason changed.
    pub(crate) fn note_reason(&mut self, hsm: &str, reason: Option<&str>) -> bool {
        let before = match reason {
            Some(reason) => self.reasons.insert(hsm.to_owned(), reason.to_owned()),
            None => self.reasons.remove(hsm),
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
            let on = key_on(key);
            let reason = self.destroyed.get(&on).or_else(|| self.said.get(&on));
            reason.is_some_and(|reason| !unlogged || reason == SUPERSEDED)
        })
    }

    /// The keys that are pending destruction, with their HSMs, oldest first. Leaves out HSMs that a recovery gave up as
    /// lost or an operator declared gone.
    pub(crate) fn owed(&self, chain: &ManifestChain) -> Vec<Member> {
        let mut owed = self.left(chain);
        owed.retain(|member| !self.is_given_up(&member.key));
        owed
    }

    /// Like `pending_destruction`, but includes HSMs declared gone. Nothing waits for those, but their keys are
    /// destroyed if they reappear.
    pub(crate) fn left(&self, chain: &ManifestChain) -> Vec<Member> {
        let manifests = chain.manifests().iter().map(|signed| &signed.manifest);
        self.left_after(&manifests.collect::<Vec<_>>())
    }

    /// The serial numbers of the removed HSMs that may still have this epoch's seal key.
    pub(crate) fn removed_with_keys(&self, chain: &ManifestChain) -> Vec<String> {
        let current = &chain.current().hsm_keys;
        let mut left = self.left(chain);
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
    pub(crate) fn is_given_up(&self, key: &HsmKey) -> bool {
        self.given_up.contains(&key_on(key))
    }

    fn left_after(&self, manifests: &[&Manifest]) -> Vec<Member> {
        let recovered = |manifest: &&Manifest| manifest.authorised_by == Some(SetKind::Domain);
        let since = manifests.iter().rposition(recovered).unwrap_or(0);
        let last = manifests.last().into_iter();
        let in_force = last.flat_map(|manifest| &manifest.hsm_keys).map(key_on);
        let in_force: BTreeSet<_> = in_force.collect();

        let mut left: Vec<Member> = Vec::new();
        for manifest in &manifests[since..] {
            for key in &manifest.hsm_keys {
                let on = key_on(key);
                if in_force.contains(&on) || self.destroyed.contains_key(&on) {
                    continue;
                }
                let Some(node) = node_on(manifest, &key.hsm) else {
                    continue;
                };

                let member = Member {
                    key: key.clone(),
                    node: node.clone(),
                };
                match left.iter_mut().find(|known| key_on(&known.key) == on) {
                    // An HSM that was added back has the node key of the later manifest.
                    Some(known) => *known = member,
                    None => left.push(member),
                }
            }
        }

        left
    }

    /// The keys that are pending destruction, for `dta status`.
    pub(crate) fn report(&self, chain: &ManifestChain) -> Vec<OwedKey> {
        let report = |member: &Member| OwedKey {
            hsm: member.key.hsm.to_string(),
            label: member.key.token_label.to_string(),
            key: member.key.key_label.to_string(),
            reason: self.reasons.get(member.key.hsm.as_str()).cloned(),
        };
        self.owed(chain).iter().map(report).collect()
    }
}

fn key_on(key: &HsmKey) -> KeyOn {
    (key.hsm.to_string(), key.key_label.to_string())
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use audit::HsmEvent;
    use base::Hex;
    use quorum::{NodeAlgorithm, NodeKey};

    use super::*;
    use crate::testing::World;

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
        let world = World::new();
        Manifest {
            hsm_keys: keys.iter().map(key).collect(),
            ..world.state.chain().current().clone()
        }
    }

    fn destroyed(hsm: &str, key: &str) -> Event {
        Event::SealKeyDestroyed {
            hsm: hsm.to_owned(),
            key: key.to_owned(),
            reason: "superseded".to_owned(),
        }
    }

    fn owed(book: &KeyBook, manifests: &[&Manifest]) -> Vec<String> {
        let mut owed = book.left_after(manifests);
        owed.retain(|member| !book.is_given_up(&member.key));
        let owed = owed.into_iter();
        owed.map(|member| format!("{} {}", member.key.hsm, member.key.key_label))
            .collect()
    }

    #[test]
    fn a_key_that_is_left_behind_is_owed_until_the_log_says_that_it_is_gone() {
        let before = manifest(&["a one", "b one"]);
        let after = manifest(&["a two", "b two"]);
        let mut book = KeyBook::default();
        assert!(owed(&book, &[&before]).is_empty(), "it is in force");
        assert_eq!(owed(&book, &[&before, &after]), ["a one", "b one"]);
        book.note(&destroyed("a", "one"));
        assert_eq!(owed(&book, &[&before, &after]), ["b one"]);
        book.note(&destroyed("b", "one"));
        assert!(owed(&book, &[&before, &after]).is_empty());
    }

    #[test]
    fn the_key_of_an_hsm_that_was_removed_is_owed_and_not_the_one_it_gets_when_it_comes_again() {
        let both = manifest(&["a one", "b one"]);
        let one = manifest(&["a one"]);
        let mut book = KeyBook::default();
        assert_eq!(owed(&book, &[&both, &one]), ["b one"]);
        assert!(
            owed(&book, &[&both, &one, &both]).is_empty(),
            "in force again"
        );
        book.note(&destroyed("b", "one"));
        book.note(&Event::HsmAdded(HsmEvent {
            hsm: "b".to_owned(),
            key: "one".to_owned(),
            node: "node-b".to_owned(),
            manifest: Hex([1; 32]),
            signed: Vec::new(),
            transcript: None,
            generation: 3,
            roots: audit::Roots::default(),
            operator: 0.into(),
        }));
        let after = manifest(&["a two", "b two"]);
        assert_eq!(
            owed(&book, &[&both, &one, &both, &after]),
            ["a one", "b one"]
        );
    }

    #[test]
    fn an_hsm_that_went_came_and_went_proves_itself_with_the_node_key_that_it_got_last() {
        let with_node = |key: u8| {
            let mut both = manifest(&["a one", "b one"]);
            let name = "dta-node-b".parse().unwrap();
            let node = NodeKey::new(name, NodeAlgorithm::Ed25519, vec![key; 32]).unwrap();
            both.node_keys.push(node);
            both
        };
        let first = with_node(1);
        let again = with_node(2);
        let one = manifest(&["a one"]);
        let owed = KeyBook::default().left_after(&[&first, &one, &again, &one]);
        assert_eq!(owed.len(), 1);
        assert_eq!(owed[0].node.public_key(), [2; 32]);
    }

    #[test]
    fn a_removed_hsm_that_was_declared_gone_owes_nothing_and_nothing_counts_as_destroyed() {
        let both = manifest(&["a one", "b one"]);
        let one = manifest(&["a one"]);
        let mut book = KeyBook::default();
        book.note(&Event::HsmDeclaredGone {
            hsm: "b".to_owned(),
            keys: vec!["one".to_owned()],
            tried: Vec::new(),
            operator: 0.into(),
        });
        assert!(owed(&book, &[&both, &one]).is_empty());
        assert_eq!(
            book.left_after(&[&both, &one]).len(),
            1,
            "it is cleared where it answers"
        );
        assert!(book.destroyed.is_empty());
        // Once the HSM is added back, keys that it retires later are owed again.
        let later = manifest(&["a two"]);
        let again = manifest(&["a one", "b other"]);
        assert_eq!(
            owed(&book, &[&both, &one, &again, &later]),
            ["a one", "b other"]
        );
    }

    #[test]
    fn a_manifest_whose_key_the_log_calls_destroyed_is_an_older_one() {
        let before = manifest(&["a one", "b one"]);
        let after = manifest(&["a two", "b two"]);
        let mut book = KeyBook::default();
        book.note(&destroyed("a", "one"));
        for unlogged in [false, true] {
            let found = book.destroyed_in_force(&before, unlogged).unwrap();
            assert_eq!(key_on(found), ("a".to_owned(), "one".to_owned()));
            assert!(book.destroyed_in_force(&after, unlogged).is_none());
        }
    }

    #[test]
    fn what_closed_shards_say_of_destroyed_keys_is_known_with_its_reason() {
        let before = manifest(&["a one", "b one"]);
        let after = manifest(&["a two", "b two"]);
        let mut book = KeyBook::default();
        book.note(&destroyed("c", "gone"));
        book.note(&Event::ShardOpened {
            checkpoint: String::new(),
            anchors: Vec::new(),
            generation: None,
            begun: None,
            registry: None,
            session: None,
            manifest: None,
            begun_anew: None,
            drills: BTreeMap::new(),
            destroyed: vec![audit::DestroyedKey {
                hsm: "a".to_owned(),
                key: "one".to_owned(),
                reason: SUPERSEDED.to_owned(),
            }],
            gone: vec![audit::GoneKey {
                hsm: "b".to_owned(),
                key: "one".to_owned(),
            }],
            log_key_check: None,
            transcript: None,
        });
        assert!(owed(&book, &[&before, &after]).is_empty());
        assert_eq!(book.left_after(&[&before, &after]).len(), 1);
        assert!(book.destroyed_in_force(&before, true).is_some());
    }

    #[test]
    fn an_hsm_that_was_removed_and_is_added_again_is_no_older_disk_before_the_log_has_it() {
        let both = manifest(&["a one", "b one"]);
        let mut book = KeyBook::default();
        book.note(&Event::SealKeyDestroyed {
            hsm: "b".to_owned(),
            key: "one".to_owned(),
            reason: "removed".to_owned(),
        });
        assert!(book.destroyed_in_force(&both, true).is_none());
        assert!(book.destroyed_in_force(&both, false).is_some());
    }

    #[test]
    fn a_token_that_was_relabelled_keeps_the_key_that_is_in_force() {
        let before = manifest(&["a one"]);
        let mut after = manifest(&["a one"]);
        after.hsm_keys[0].token_label = "another".parse().unwrap();
        assert!(owed(&KeyBook::default(), &[&before, &after]).is_empty());
    }

    #[test]
    fn nothing_is_owed_on_an_hsm_that_a_recovery_gave_up() {
        let lost = manifest(&["a one"]);
        let mut found = manifest(&["b two"]);
        found.authorised_by = Some(SetKind::Domain);
        let after = manifest(&["b three"]);
        assert!(owed(&KeyBook::default(), &[&lost, &found]).is_empty());
        assert_eq!(
            owed(&KeyBook::default(), &[&lost, &found, &after]),
            ["b two"]
        );
    }

    #[test]
    fn why_it_is_not_done_is_news_once() {
        let mut book = KeyBook::default();
        assert!(!book.note_reason("a", None));
        assert!(book.note_reason("a", Some("away")));
        assert!(!book.note_reason("a", Some("away")));
        assert!(book.note_reason("a", None));
    }
}
