//! The holders' consent to a split. A customer's key leaves a D-TA only with the signatures of M of them.

#[cfg(feature = "texts")]
mod messages;

use base::{Hash, Hex, json, sha256};
use quorum::SignaturePurpose;
use split::SplitOrder;

#[cfg(feature = "texts")]
pub use self::messages::{SplitConsent, SplitConsentError, SplitConsentRequest};
use crate::session::SessionDocument;

/// The domain separator for a holder's signature over [`consent_hash`].
pub const SPLIT_CONSENT_PURPOSE: SignaturePurpose = SignaturePurpose::new("dta split consent v1");

/// What a holder signs: this session, this order, and the names that the holder was shown for its members.
pub fn consent_hash(session: &SessionDocument, order: &SplitOrder, members: &[String]) -> Hash {
    let session = Hex(*session.hash().as_bytes());
    let content =
        serde_json::json!({ "session": session, "split": order.hash(), "members": members });
    sha256(&json::canonical(&content))
}
