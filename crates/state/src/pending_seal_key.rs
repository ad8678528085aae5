//! Records which seal key a reshare is creating. The record is on the token, so that an old or tampered disk cannot
//! decide which keys are destroyed.

use quorum::{AuthorityId, FormatVersion1, Name};
use serde::{Deserialize, Serialize};

use crate::anchor::AnchorError;

/// The content of the token's data object (`CKO_DATA`): canonical JSON of `authority`, `key` and `v` = 1. It is written
/// before the key is made. `key` is removed once the reshare is fully done or fully undone.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct PendingSealKeyObject {
    v: FormatVersion1,
    pub authority: AuthorityId,
    /// The label of the seal key being created, if any.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub key: Option<Name>,
}

impl PendingSealKeyObject {
    pub fn new(authority: AuthorityId, key: Option<Name>) -> Self {
        Self {
            v: FormatVersion1,
            authority,
            key,
        }
    }

    /// The object's label on the token: one per authority, so that several may share a token.
    pub fn label(authority: &AuthorityId) -> String {
        format!("dta-reshare-{}", &authority.to_string()[..16])
    }

    pub fn encode(&self) -> Vec<u8> {
        base::json::canonical(self)
    }

    /// Parses the object.
    ///
    /// # Errors
    /// When the bytes are not an object of this version, or it does not belong to `authority`.
    pub fn decode(bytes: &[u8], authority: AuthorityId) -> Result<Self, AnchorError> {
        let object: Self =
            serde_json::from_slice(bytes).map_err(|e| AnchorError::Unreadable(e.to_string()))?;

        if object.authority == authority {
            Ok(object)
        } else {
            Err(AnchorError::OtherAuthority {
                token: object.authority,
                disk: authority,
            })
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pending_key_survives_encoding_and_belongs_to_its_authority() {
        let mine = AuthorityId::from_bytes([1; 32]);
        for key in [None, Some("dta-seal-5e-2".parse().unwrap())] {
            let object = PendingSealKeyObject::new(mine, key);
            assert_eq!(
                PendingSealKeyObject::decode(&object.encode(), mine).unwrap(),
                object
            );
            let other = AuthorityId::from_bytes([2; 32]);
            let error = PendingSealKeyObject::decode(&object.encode(), other).unwrap_err();
            assert!(
                error
                    .to_string()
                    .starts_with("the token belongs to authority 0101")
            );
        }
        assert!(PendingSealKeyObject::decode(b"{}", mine).is_err());
    }
}
