//! The set id that pins its manifest.
//!
//! M holders whom a reshare has dismissed can still sign a second successor of their manifest, with the new set and a
//! node key of their own. So after genesis, an unlock set's id is a hash of the first manifest of its epoch. Every copy
//! of a share names that id, and its holder needs no other record to tell the true manifest from the false one.
//!
//! A marker ends such an id. It tells the id from the random ones that releases up to 0.5.0 dealt. A forger cannot drop
//! the marker, because the holder's share would then belong to another set.
//!
//! One in 2^24 of those random ids looks marked, and its D-TA must still start. So [`ManifestChain::verify`] does not
//! apply this rule. A holder's tool does.

use sha2::{Digest, Sha256};

use crate::ids::{Epoch, SetId};
use crate::manifest::Manifest;
use crate::manifest_chain::ManifestChain;
use crate::signing::SignaturePurpose;

const SET_ID_PURPOSE: SignaturePurpose = SignaturePurpose::new("dta set id v1");

/// The last bytes of an id that pins its manifest.
const MARKER: [u8; 3] = [0xd7, 0xa5, 0x01];

/// The members of a manifest that the id does not pin, because the dealer needs the id before it has them.
const NOT_PINNED: [&str; 3] = ["hsm_keys", "check_value", "created"];

impl SetId {
    /// Whether this id claims to pin a manifest. [`SetId::random`] never returns such an id.
    pub fn is_marked(&self) -> bool {
        self.as_bytes().ends_with(&MARKER)
    }
}

impl Manifest {
    /// The id that pins this manifest as the first of its epoch. The id depends on every member except `hsm_keys`,
    /// `check_value`, `created` and the id that the unlock set has now.
    pub fn pinning_set_id(&self) -> SetId {
        let mut pinned = serde_json::to_value(self).expect("a manifest has string keys");
        let members = pinned.as_object_mut().expect("a manifest is an object");
        members.retain(|name, _| !NOT_PINNED.contains(&name.as_str()));
        let unlock = members["unlock"].as_object_mut();
        unlock.expect("a set is an object").remove("set_id");

        let json = base::json::canonical(&pinned);
        let digest = Sha256::digest(SET_ID_PURPOSE.frame(&json));

        let mut id = [0; 16];
        let (hash, marker) = id.split_at_mut(16 - MARKER.len());
        hash.copy_from_slice(&digest[..hash.len()]);
        marker.copy_from_slice(&MARKER);
        SetId::from_bytes(id)
    }

    /// Gives the unlock set the id that pins this manifest. Afterwards, only `hsm_keys`, `check_value` and `created` may
    /// change.
    #[must_use]
    pub fn with_pinning_set_id(self) -> Self {
        let set_id = self.pinning_set_id();
        Self {
            unlock: self.unlock.with_id(set_id),
            ..self
        }
    }

    /// Checks the unlock set's id against this manifest, which must be the first of its epoch. Genesis passes, and so
    /// does an unmarked id.
    ///
    /// # Errors
    /// When the id is marked, but pins another manifest.
    pub fn check_set_id(&self) -> Result<(), ManifestNotPinned> {
        let set_id = self.unlock.set_id();
        let epoch = self.unlock.epoch();
        if epoch != Epoch::GENESIS && set_id.is_marked() && set_id != self.pinning_set_id() {
            return Err(ManifestNotPinned { set_id, epoch });
        }
        Ok(())
    }
}

impl ManifestChain {
    /// Whether a share of the current unlock set names the first manifest of its epoch: as the authority id at genesis,
    /// and later by a marked set id. [`ManifestChain::check_pinned`] checks that this chain has that manifest.
    pub fn is_pinned(&self) -> bool {
        let set = &self.current().unlock;
        set.epoch() == Epoch::GENESIS || set.set_id().is_marked()
    }

    /// Checks the current unlock set's id against the first manifest of its epoch. The set's own holders have signed
    /// every later manifest.
    ///
    /// A set of genesis passes, and so does an unmarked one. So the result protects a holder only if the holder's share
    /// belongs to this set.
    ///
    /// # Errors
    /// When the id is marked, but pins another manifest.
    pub fn check_pinned(&self) -> Result<(), ManifestNotPinned> {
        let epoch = self.current().unlock.epoch();
        let mut manifests = self.manifests().iter().map(|signed| &signed.manifest);
        let first = manifests.find(|manifest| manifest.unlock.epoch() == epoch);
        first
            .expect("the current manifest is of this epoch")
            .check_set_id()
    }
}

/// An unlock set has a marked id that was made for another manifest.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
#[error(
    "holder set {set_id} was created for a different manifest from the first manifest of epoch {epoch}"
)]
pub struct ManifestNotPinned {
    pub set_id: SetId,
    pub epoch: Epoch,
}

#[cfg(test)]
mod tests {
    use std::convert::Infallible;

    use rand_core::{TryCryptoRng, TryRng};

    use super::*;
    use crate::testing::{TestSet, genesis, manifest_of, rng};
    use crate::{CheckValue, DomainSet, ManifestHash, SetKind};

    /// A pinned successor of a genesis manifest.
    fn successor() -> Manifest {
        let (chain, _) = genesis(2, 3, &mut rng(1));
        let fresh = TestSet::deal(2, 3, Epoch::new(2), |_| chain.authority_id(), &mut rng(2));
        let manifest = Manifest {
            predecessor: Some(chain.current().hash()),
            ..manifest_of(&fresh.set)
        };
        manifest.with_pinning_set_id()
    }

    #[test]
    fn a_change_of_any_pinned_member_is_refused() {
        let pinned = successor();
        let set_id = pinned.unlock.set_id();
        assert!(set_id.is_marked());
        assert_eq!(pinned.check_set_id(), Ok(()));

        let other = TestSet::deal(2, 3, Epoch::new(2), |_| pinned.hash().into(), &mut rng(3));
        let domain = DomainSet {
            set: other.set.clone(),
            public_key: other.secret.domain_key(&other.set.set_id()).public(),
        };
        let changes: [&dyn Fn(&mut Manifest); 8] = [
            &|it| it.authority = "Another D-TA".parse().unwrap(),
            &|it| it.predecessor = Some(ManifestHash::from_bytes([9; 32])),
            &|it| it.authorised_by = Some(SetKind::Domain),
            &|it| it.unlock = other.set.clone().with_id(set_id),
            &|it| it.admin = Some(other.set.clone()),
            &|it| it.domain = Some(domain.clone()),
            &|it| it.node_keys[0].node = "node-2".parse().unwrap(),
            &|it| it.suites = Some(vec!["RO".parse().unwrap()]),
        ];
        for change in changes {
            let mut changed = pinned.clone();
            change(&mut changed);
            assert_eq!(
                changed.check_set_id().unwrap_err().to_string(),
                format!(
                    "holder set {set_id} was created for a different manifest from the first manifest of epoch 2"
                )
            );
        }
    }

    #[test]
    fn the_dealer_may_fill_in_the_seal_keys_the_check_value_and_the_time_afterwards() {
        let mut manifest = successor();
        manifest.hsm_keys[0].key_label = "dta seal 2".parse().unwrap();
        manifest.check_value = CheckValue::from_bytes([8; 32]);
        manifest.created = "2027-01-01T00:00:00Z".parse().unwrap();
        assert_eq!(manifest.check_set_id(), Ok(()));
    }

    /// A generator that returns these ids, the last one first.
    struct Draws(Vec<SetId>);

    impl TryRng for Draws {
        type Error = Infallible;

        fn try_next_u32(&mut self) -> Result<u32, Infallible> {
            unreachable!("an id is drawn as bytes")
        }

        fn try_next_u64(&mut self) -> Result<u64, Infallible> {
            unreachable!("an id is drawn as bytes")
        }

        fn try_fill_bytes(&mut self, out: &mut [u8]) -> Result<(), Infallible> {
            out.copy_from_slice(self.0.pop().unwrap().as_bytes());
            Ok(())
        }
    }

    impl TryCryptoRng for Draws {}

    #[test]
    fn a_random_id_that_looks_marked_is_drawn_again() {
        let marked = successor().unlock.set_id();
        let unmarked = SetId::from_bytes([1; 16]);
        let mut draws = Draws(vec![unmarked, marked, marked]);
        assert_eq!(SetId::random(&mut draws), unmarked);
    }
}
