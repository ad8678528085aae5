//! What the site has decided about its D-TAs' audit logs. Every verifier follows it.

use std::collections::BTreeMap;

use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use crate::events::What;
use crate::store::Note;
use crate::{Login, Result};

/// The row of the table `site` with the newest acceptance for each authority id.
const ACCEPTED: &str = "accepted logs";

impl Login<'_> {
    /// Records that an operator has accepted the new log of the D-TA called `dta`. `detail` is for the event.
    pub fn accept_log(
        &self,
        (dta, authority): (&str, &str),
        acceptance: &impl Serialize,
        detail: &str,
    ) -> Result<()> {
        self.atomically(|| {
            self.store.lock(ACCEPTED)?;
            let mut all: BTreeMap<String, Value> =
                self.store.site_value(ACCEPTED)?.unwrap_or_default();
            all.insert(authority.to_owned(), json!(acceptance));
            self.store.put_site_value(ACCEPTED, &all)?;
            self.record(&Note {
                client: Some(dta),
                detail: Some(detail),
                ..Note::of(What::LogAccepted)
            })
        })
    }

    /// What [`Self::accept_log`] has recorded, by authority id.
    pub fn accepted_logs<T: DeserializeOwned>(&self) -> Result<BTreeMap<String, T>> {
        Ok(self.store.site_value(ACCEPTED)?.unwrap_or_default())
    }
}
