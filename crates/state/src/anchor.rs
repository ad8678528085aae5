//! The anchor on the token, which reveals a rolled-back disk: authority, manifest hash and epoch.

use hsm_client::{HsmClient, HsmError, KeyLabel};
use quorum::{AuthorityId, Epoch, FormatVersion1, HsmKey, ManifestChain, ManifestHash};
use serde::{Deserialize, Serialize};

/// The content of the token's data object (`CKO_DATA`): canonical JSON of `authority`, `epoch`,
/// `manifest` and `v` = 1.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct AnchorObject {
    v: FormatVersion1,
    pub authority: AuthorityId,
    /// The manifest that was current when the object was written.
    pub manifest: ManifestHash,
    /// The epoch of that manifest.
    pub epoch: Epoch,
}

impl AnchorObject {
    /// The anchor that the token should hold for this chain.
    pub fn from_chain(chain: &ManifestChain) -> Self {
        Self {
            v: FormatVersion1,
            authority: chain.authority_id(),
            manifest: chain.current().hash(),
            epoch: chain.current().unlock.epoch(),
        }
    }

    /// The object's label on the token: one per authority, so that several may share a token.
    pub fn label(authority: &AuthorityId) -> String {
        format!("dta-anchor-{}", &authority.to_string()[..16])
    }

    pub fn encode(&self) -> Vec<u8> {
        base::json::canonical(self)
    }

    /// Parses the object.
    ///
    /// # Errors
    /// When the bytes are not an anchor of this version.
    pub fn decode(bytes: &[u8]) -> Result<Self, AnchorError> {
        serde_json::from_slice(bytes).map_err(|e| AnchorError::Unreadable(e.to_string()))
    }

    /// Compares the token's anchor with the chain on disk.
    ///
    /// # Errors
    /// When the token belongs to another authority, or the disk was rolled back and lacks the token's manifest.
    pub fn compare(&self, chain: &ManifestChain) -> Result<AnchorCheck, AnchorError> {
        if self.authority != chain.authority_id() {
            return Err(AnchorError::OtherAuthority {
                token: self.authority,
                disk: chain.authority_id(),
            });
        }

        let manifests = chain.manifests();
        let known = manifests
            .iter()
            .rposition(|m| m.manifest.hash() == self.manifest);
        match known {
            Some(at) if at + 1 == manifests.len() => Ok(AnchorCheck::Same),
            Some(_) => Ok(AnchorCheck::TokenBehind),
            None => Err(AnchorError::RolledBack {
                token: self.epoch,
                disk: chain.current().unlock.epoch(),
            }),
        }
    }
}

/// A seal key's label is this prefix, the set id, a dash and the epoch.
pub const SEAL_KEY_PREFIX: &str = "dta-seal-";

/// The label of a set's seal key on the token.
#[must_use]
pub fn seal_key_label(set_id: quorum::SetId, epoch: quorum::Epoch) -> quorum::Name {
    format!("{SEAL_KEY_PREFIX}{set_id}-{epoch}")
        .parse()
        .expect("a prefix, a set id and an epoch are at most 64 plain characters")
}

/// Compares the token behind `client` with `chain`. `key` is the seal key that the chain lists for this token.
///
/// If there is no anchor object, the seal keys' labels decide. The disk is older if its key is gone and a key of a
/// later epoch exists. If both exist, that proves nothing: the later key may belong to an uncommitted reshare or to
/// another D-TA.
///
/// # Errors
/// The outer error if the token cannot be queried, the inner one if it does not match the disk.
pub fn compare_anchor(
    client: &HsmClient,
    chain: &ManifestChain,
    key: &HsmKey,
) -> Result<Result<AnchorCheck, AnchorError>, HsmError> {
    compare_anchor_ignoring(client, chain, key, &[])
}

/// As [`compare_anchor`], but the seal keys with these labels do not show that the disk is older.
///
/// # Errors
/// As [`compare_anchor`].
pub fn compare_anchor_ignoring(
    client: &HsmClient,
    chain: &ManifestChain,
    key: &HsmKey,
    ignored: &[String],
) -> Result<Result<AnchorCheck, AnchorError>, HsmError> {
    match client.get_data(&AnchorObject::label(&chain.authority_id())) {
        Err(HsmError::KeyMissing { .. }) => {}
        bytes => return Ok(AnchorObject::decode(&bytes?).and_then(|anchor| anchor.compare(chain))),
    }

    // The token has no anchor object, so the seal keys' labels decide.
    if client.seal_key_exists(key.key_label.as_str())? {
        return Ok(Ok(AnchorCheck::TokenBehind));
    }

    let disk = chain.current().unlock.epoch();
    let epoch_of = |label: &KeyLabel| {
        label
            .as_str()
            .rsplit_once('-')?
            .1
            .parse()
            .ok()
            .map(Epoch::new)
    };

    Ok(
        match client
            .list_keys(SEAL_KEY_PREFIX)?
            .iter()
            .filter(|label| ignored.iter().all(|known| known != label.as_str()))
            .filter_map(epoch_of)
            .max()
        {
            Some(token) if token > disk => Err(AnchorError::RolledBack { token, disk }),
            _ => Ok(AnchorCheck::Same),
        },
    )
}

/// The label of the data object in which a token keeps the audit log's last checkpoint: one per authority.
pub fn checkpoint_label(authority: &AuthorityId) -> String {
    format!("dta-log-{}", &authority.to_string()[..16])
}

/// How the token's anchor compares with the disk.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum AnchorCheck {
    /// The token shows no sign of a different manifest.
    Same,
    /// The disk is ahead: a ceremony stopped between writing the disk and the token, or the token has no object. The
    /// caller rewrites the token's object.
    TokenBehind,
}

/// The token's anchor does not match the disk.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum AnchorError {
    #[error("the anchor object on the token cannot be read: {0}")]
    Unreadable(String),
    #[error("the token belongs to authority {token}, but the state directory belongs to {disk}")]
    OtherAuthority {
        token: AuthorityId,
        disk: AuthorityId,
    },
    #[error(
        "the state directory is at epoch {disk} and does not contain the manifest that the token records for epoch \
         {token}. The directory was rolled back to an older copy"
    )]
    RolledBack { token: Epoch, disk: Epoch },
}

base::into_error!(AnchorError => |_| base::ExitKind::Refused);

impl AnchorError {
    pub fn remedy(&self) -> Option<&'static str> {
        Some(match self {
            Self::Unreadable(_) | Self::OtherAuthority { .. } => {
                "check in hsm.toml that this is the right token for this D-TA"
            }
            Self::RolledBack { .. } => {
                "restore the latest copy of the state directory, not an older one"
            }
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::TestKeyMaterial;

    #[test]
    fn an_anchor_survives_encoding_and_fits_its_own_chain() {
        let world = TestKeyMaterial::new();
        let anchor = AnchorObject::from_chain(&world.chain());
        assert_eq!(AnchorObject::decode(&anchor.encode()).unwrap(), anchor);
        assert_eq!(anchor.compare(&world.chain()).unwrap(), AnchorCheck::Same);
        let label = AnchorObject::label(&anchor.authority);
        assert_eq!(label.len(), "dta-anchor-".len() + 16);
    }

    #[test]
    fn a_disk_older_than_the_token_is_refused_and_a_newer_one_reported() {
        let world = TestKeyMaterial::new();
        let old = world.chain();
        let new = world.reshared_chain();
        assert_eq!(
            AnchorObject::from_chain(&new)
                .compare(&old)
                .unwrap_err()
                .to_string(),
            "the state directory is at epoch 1 and does not contain the manifest that the token records for epoch 2. \
             The directory was rolled back to an older copy"
        );
        assert_eq!(
            AnchorObject::from_chain(&old).compare(&new).unwrap(),
            AnchorCheck::TokenBehind
        );
    }

    #[test]
    fn a_token_of_another_authority_is_refused_and_both_are_named() {
        let mine = TestKeyMaterial::new().chain();
        let other = TestKeyMaterial::new().chain();
        assert_eq!(
            AnchorObject::from_chain(&other)
                .compare(&mine)
                .unwrap_err()
                .to_string(),
            format!(
                "the token belongs to authority {}, but the state directory belongs to {}",
                other.authority_id(),
                mine.authority_id()
            )
        );
    }

    #[test]
    fn bytes_that_are_no_anchor_are_refused() {
        let mut json: serde_json::Value = serde_json::from_slice(
            &AnchorObject::from_chain(&TestKeyMaterial::new().chain()).encode(),
        )
        .unwrap();
        json["v"] = 2.into();
        for bytes in [b"".to_vec(), b"{}".to_vec(), json.to_string().into_bytes()] {
            let message = AnchorObject::decode(&bytes).unwrap_err().to_string();
            assert!(message.starts_with("the anchor object on the token cannot be read: "));
        }
    }

    #[test]
    fn a_token_reveals_an_older_disk_by_its_seal_keys_or_by_its_anchor() {
        let world = TestKeyMaterial::new();
        let chain = world.chain();
        let key = &chain.current().hsm_keys[0];
        let hsm = hsm::harness::SoftHsm::start();
        let client = hsm.client();
        let compare = || compare_anchor(&client, &chain, key).unwrap();
        let rolled_back = Err(AnchorError::RolledBack {
            token: Epoch::new(2),
            disk: Epoch::GENESIS,
        });
        assert_eq!(compare(), Ok(AnchorCheck::Same));

        client.create_seal_key("dta-seal-2").unwrap();
        assert_eq!(compare(), rolled_back);

        // Beside the disk's own key, a later key may belong to an unfinished reshare.
        client.create_seal_key(key.key_label.as_str()).unwrap();
        assert_eq!(compare(), Ok(AnchorCheck::TokenBehind));

        let later = AnchorObject::from_chain(&world.reshared_chain());
        let label = AnchorObject::label(&later.authority);
        client.put_data(&label, &later.encode()).unwrap();
        assert_eq!(compare(), rolled_back);
    }
}
