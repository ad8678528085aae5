//! Encrypts, decrypts and stores the members of a [`quorum::KeyHistory`].
//!
//! The earlier keys are encrypted under H, which needs the same two locks as K but cannot be computed from it. Otherwise
//! one remembered K would decrypt all that came before it, and no epoch could be forgotten.

use base::Hex;
use hkdf::Hkdf;
use quorum::{
    EarlierKeys, Endorsement, Epoch, HistoryWrap, Manifest, ManifestChain, SealedEndorsement,
};
use rusqlite::{Connection, OptionalExtension, params};
use serde::Serialize;
use sha2::Sha256;
use zeroize::Zeroizing;

use crate::error::StateError;
use crate::hsm_secret::{HsmSecret, WrappedHsmSecret};
use crate::locked_memory::MemoryLockedKey;
use crate::sealing_key::{
    SealContext, SealError, SealedSecret, SealingKey, does_not_open, framed, open, seal,
};

impl SealingKey {
    /// The earlier keys for a change. `self` is the K in force, and `stored` is the state's row, or `None` to forget it.
    ///
    /// With `next`, the result is for that epoch, and ends with `self`. Without, it is for this epoch.
    ///
    /// # Errors
    /// When `stored` does not decrypt.
    pub fn extend_history(
        &self,
        stored: Option<&EarlierKeys>,
        next: Option<&SealingKey>,
    ) -> Result<EarlierKeys, SealError> {
        let since = stored.map_or(self.context().epoch, |stored| stored.since);
        let earlier = stored.map(|stored| self.open_earlier_keys(stored));
        let earlier = earlier.transpose()?.unwrap_or_default();

        let (to, keys) = match next {
            Some(next) => (
                next,
                Zeroizing::new([earlier.as_slice(), self.key.bytes()].concat()),
            ),
            None => (self, earlier),
        };
        let sealed = seal(to.history_key()?, &to.earlier_keys_aad(since), &keys)?;
        Ok(EarlierKeys {
            sealed: sealed.to_bytes(),
            since,
        })
    }

    /// The K of an earlier `epoch` of `chain`.
    ///
    /// # Errors
    /// When `keys` does not decrypt or lacks that epoch, or no memory can be locked.
    pub fn earlier_key(
        &self,
        keys: &EarlierKeys,
        chain: &ManifestChain,
        epoch: Epoch,
    ) -> Result<SealingKey, SealError> {
        let opened = self.open_earlier_keys(keys)?;
        let mut by_epoch = (keys.since.number()..).zip(opened.as_chunks::<32>().0);
        let found = by_epoch.find(|(number, _)| *number == epoch.number());
        let (Some((_, bytes)), Some(manifest)) = (found, chain.first_of_epoch(epoch)) else {
            return Err(does_not_open(&format!("the key of epoch {epoch}")));
        };

        Ok(SealingKey {
            key: MemoryLockedKey::new(|key| key.copy_from_slice(bytes))?,
            history: None,
            context: SealContext::new(chain.authority_id(), manifest),
        })
    }

    fn open_earlier_keys(&self, keys: &EarlierKeys) -> Result<Zeroizing<Vec<u8>>, SealError> {
        let key = self.history_key()?;
        SealedSecret::from_bytes(&keys.sealed)
            .and_then(|sealed| open(key, &self.earlier_keys_aad(keys.since), &sealed))
            .ok_or_else(|| does_not_open("the key history"))
    }

    fn history_key(&self) -> Result<&[u8; 32], SealError> {
        let key = self.history.as_ref().map(MemoryLockedKey::bytes);
        key.ok_or_else(|| does_not_open("the key history"))
    }

    fn earlier_keys_aad(&self, since: Epoch) -> Vec<u8> {
        #[derive(Serialize)]
        struct EarlierKeysAad<'a> {
            #[serde(flatten)]
            context: &'a SealContext,
            since: Epoch,
        }

        let context = self.context();
        framed("dta earlier keys v1\n", &EarlierKeysAad { context, since })
    }
}

impl HsmSecret {
    /// Encrypts the endorsement of `next`, whose `k_hsm` this is.
    ///
    /// # Errors
    /// When the system provides no random bytes.
    pub fn seal_endorsement(
        &self,
        next: &Manifest,
        endorsement: &Endorsement,
    ) -> Result<SealedEndorsement, SealError> {
        let aad = Endorsement::PURPOSE.frame(next.hash().as_bytes());
        let sealed = seal(&self.endorsement_key(next), &aad, endorsement.0.as_bytes())?;
        Ok(SealedEndorsement(sealed.to_bytes()))
    }

    /// Decrypts the endorsement of `next`, whose `k_hsm` this is.
    ///
    /// # Errors
    /// When it was changed, or belongs to another manifest.
    pub fn open_endorsement(
        &self,
        next: &Manifest,
        sealed: &SealedEndorsement,
    ) -> Result<Endorsement, SealError> {
        let aad = Endorsement::PURPOSE.frame(next.hash().as_bytes());
        SealedSecret::from_bytes(&sealed.0)
            .and_then(|sealed| open(&self.endorsement_key(next), &aad, &sealed))
            .and_then(|bytes| Some(Endorsement(Hex(*bytes.first_chunk()?))))
            .ok_or_else(|| does_not_open("the manifest's endorsement"))
    }

    pub(crate) fn endorsement_key(&self, next: &Manifest) -> Zeroizing<[u8; 32]> {
        let mut key = Zeroizing::new([0; 32]);
        let epoch = next.unlock.epoch().to_be_bytes();
        Hkdf::<Sha256>::new(Some(next.unlock.set_id().as_bytes()), self.bytes())
            .expand_multi_info(&[b"dta endorsement seal v1", &epoch], &mut *key)
            .expect("32 bytes are within what HKDF-SHA256 gives");
        key
    }
}

/// The wraps as a key history lists them: in the order of the manifest's `hsm_keys`.
pub fn history_wraps(manifest: &Manifest, wraps: &[WrappedHsmSecret]) -> Vec<HistoryWrap> {
    let keys = manifest.hsm_keys.iter();
    keys.filter_map(|key| wraps.iter().find(|wrap| wrap.key == *key))
        .map(|wrap| HistoryWrap {
            ciphertext: wrap.sealed.ciphertext.clone(),
            iv: wrap.sealed.iv.clone(),
        })
        .collect()
}

/// The inverse of [`history_wraps`].
pub fn wraps_from_history(manifest: &Manifest, wraps: &[HistoryWrap]) -> Vec<WrappedHsmSecret> {
    let keys = manifest.hsm_keys.iter().cloned();
    keys.zip(wraps.iter().cloned())
        .map(|(key, HistoryWrap { ciphertext, iv })| WrappedHsmSecret {
            key,
            sealed: hsm_client::HsmCiphertext { iv, ciphertext },
        })
        .collect()
}

/// Replaces the row of the earlier keys, or deletes it.
pub(crate) fn write_earlier_keys(
    db: &Connection,
    keys: Option<&EarlierKeys>,
) -> Result<(), StateError> {
    let written = match keys {
        Some(keys) => db.execute(
            "INSERT OR REPLACE INTO earlier_keys (id, since, sealed) VALUES (1, ?1, ?2)",
            params![keys.since.number(), keys.sealed],
        ),
        None => db.execute("DELETE FROM earlier_keys", []),
    };

    written
        .map(drop)
        .map_err(|e| StateError::database("writing the key history", e))
}

pub(crate) fn read_earlier_keys(db: &Connection) -> Result<Option<EarlierKeys>, StateError> {
    let found = db.query_row("SELECT since, sealed FROM earlier_keys", [], |row| {
        Ok(EarlierKeys {
            since: Epoch::new(row.get(0)?),
            sealed: row.get(1)?,
        })
    });
    found
        .optional()
        .map_err(|e| StateError::database("reading the key history", e))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{TestKeyMaterial, khsm};

    #[test]
    fn each_epoch_keeps_the_keys_before_it_and_an_earlier_key_decrypts_no_history() {
        let world = TestKeyMaterial::new();
        let chain = world.reshared_chain();
        let first = world.key();
        let second = world.key_of(&world.next());
        let context = SealContext {
            epoch: Epoch::new(3),
            ..world.context()
        };
        let third = SealingKey::derive(&khsm([3; 32]), &[3; 32], context).unwrap();
        let of_second = first.extend_history(None, Some(&second)).unwrap();
        let of_third = second.extend_history(Some(&of_second), Some(&third));
        // A removal keeps them.
        let of_third = third.extend_history(Some(&of_third.unwrap()), None);
        let of_third = of_third.unwrap();
        let key = |keys: &EarlierKeys, epoch| third.earlier_key(keys, &chain, Epoch::new(epoch));

        assert_eq!(key(&of_third, 1).unwrap().key.bytes(), first.key.bytes());
        assert_eq!(key(&of_third, 1).unwrap().context(), first.context());
        assert_eq!(key(&of_third, 2).unwrap().key.bytes(), second.key.bytes());
        assert!(key(&of_third, 3).is_err());
        let moved = EarlierKeys {
            since: Epoch::new(2),
            ..of_third.clone()
        };
        assert_eq!(
            key(&moved, 2).unwrap_err(),
            does_not_open("the key history")
        );

        let forgetful = second.extend_history(None, Some(&third)).unwrap();
        assert_eq!(
            key(&forgetful, 1).unwrap_err(),
            does_not_open("the key of epoch 1")
        );
        let remembered = key(&forgetful, 2).unwrap();
        let sealed = SealedSecret::from_bytes(&of_second.sealed).unwrap();
        let aad = second.earlier_keys_aad(Epoch::GENESIS);
        assert!(open(second.history_key().unwrap(), &aad, &sealed).is_some());
        assert!(open(remembered.key.bytes(), &aad, &sealed).is_none());
        assert!(remembered.open_earlier_keys(&of_second).is_err());
    }

    #[test]
    fn an_endorsement_decrypts_only_with_its_k_hsm_and_for_its_manifest() {
        let manifest = TestKeyMaterial::new().manifest.manifest;
        let endorsement = Endorsement(Hex([7; 64]));
        let k_hsm = khsm([1; 32]);
        let sealed = k_hsm.seal_endorsement(&manifest, &endorsement).unwrap();

        assert_eq!(k_hsm.open_endorsement(&manifest, &sealed), Ok(endorsement));
        assert!(khsm([2; 32]).open_endorsement(&manifest, &sealed).is_err());
        let other = Manifest {
            authority: "other".parse().unwrap(),
            ..manifest
        };
        assert!(k_hsm.open_endorsement(&other, &sealed).is_err());
    }
}
