//! Receipts, by which a caller whose reply was lost learns what its request has done.
//!
//! A receipt is written in the transaction of its change, so it survives whatever the change survives, also a new era.
//! It is encrypted under a key that only its caller has, because it may hold a new secret.

use base64::prelude::{BASE64_URL_SAFE_NO_PAD as BASE64, Engine};
use serde::Serialize;
use serde::de::DeserializeOwned;
use zeroize::Zeroizing;

use crate::secrets::MacLabel;
use crate::{LoginContext, Result, Seconds, SecretText};

impl LoginContext<'_> {
    /// Replaces any earlier receipt with this `name`. Neither the name nor the key is stored.
    pub(crate) fn leave_receipt(
        &self,
        name: &[&str],
        key: &SecretText,
        content: &impl Serialize,
        lifetime: Seconds,
    ) -> Result<()> {
        let plain = Zeroizing::new(serde_json::to_vec(content).expect("a receipt is JSON"));
        let service_key = &self.settings.key;
        let ciphertext = service_key.encrypt(MacLabel::ReceiptKey, &[&key.0], &plain);

        let hash = service_key.tag(MacLabel::Receipt, name);
        self.store
            .save_receipt(hash, BASE64.encode(ciphertext), self.now + lifetime)
    }

    /// `None` also if the receipt has expired, or is under another key.
    pub(crate) fn find_receipt<T: DeserializeOwned>(
        &self,
        name: &[&str],
        key: &SecretText,
    ) -> Result<Option<T>> {
        let service_key = &self.settings.key;
        let hash = service_key.tag(MacLabel::Receipt, name);
        let row = self.store.find_pending(&hash, self.now)?;

        Ok(row.and_then(|row| {
            let ciphertext = BASE64.decode(row.content).ok()?;
            let plain = service_key.decrypt(MacLabel::ReceiptKey, &[&key.0], &ciphertext)?;
            serde_json::from_slice(&plain).ok()
        }))
    }
}
