//! Records, on disk and on the token, which admin set holds the SO PIN of each HSM.
//!
//! Records are public and signed ([`AdminChain`]), so they need no MAC. A record is stored before the SO PIN changes.
//! Afterwards, a note on the disk and one on the HSM say that the change is done. If either note does not name the
//! newest record, the change was interrupted or the disk is an older copy. Then only trying a PIN shows which one is in
//! force.

use std::collections::BTreeMap;

use quorum::{AdminChain, AuthorityId, FormatVersion1, SignedAdminRecord};
use rusqlite::{Connection, TransactionBehavior, params};
use serde::{Deserialize, Serialize};

use crate::error::StateError;
use crate::state_dir::StateDir;

/// A public data object on the token: canonical JSON of `authority`, `number` and `v` = 1.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct AdminSetNote {
    v: FormatVersion1,
    pub authority: AuthorityId,
    /// The number of the admin set that holds this token's SO PIN. 0 while the PIN is being handed to the first set.
    pub number: u32,
}

impl AdminSetNote {
    pub fn new(authority: AuthorityId, number: u32) -> Self {
        Self {
            v: FormatVersion1,
            authority,
            number,
        }
    }

    /// The object's label on the token: one per authority, so that several may share a token.
    pub fn label(authority: &AuthorityId) -> String {
        format!("dta-admin-{}", &authority.to_string()[..16])
    }

    pub fn encode(&self) -> Vec<u8> {
        base::json::canonical(self)
    }

    /// Parses the object. Anybody who reaches the token can write it, so anything but a note of `authority` is ignored.
    pub fn decode(bytes: &[u8], authority: AuthorityId) -> Option<Self> {
        let note: Self = serde_json::from_slice(bytes).ok()?;
        (note.authority == authority).then_some(note)
    }
}

/// The label of the public data object that holds this admin record on a token.
pub fn admin_record_label(authority: &AuthorityId, number: u32) -> String {
    format!("{}-{number}", AdminSetNote::label(authority))
}

impl StateDir {
    /// The admin sets from genesis on, or `None` if the D-TA has no admin set.
    ///
    /// # Errors
    /// When a record cannot be read or is not a valid successor.
    pub fn admin_chain(&self) -> Result<Option<AdminChain>, StateError> {
        let Some(mut chain) = AdminChain::from_genesis(self.chain()) else {
            return Ok(None);
        };

        let failed = |e| StateError::database("reading the admin records", e);
        let mut statement = self
            .db
            .prepare("SELECT json FROM admin ORDER BY number")
            .map_err(failed)?;
        let texts = statement
            .query_map([], |row| row.get::<_, String>(0))
            .map_err(failed)?;

        for text in texts {
            let text = text.map_err(failed)?;
            let record = SignedAdminRecord::from_json(text.as_bytes());
            chain.append(record.map_err(|e| StateError::Corrupt {
                detail: format!("admin record {}: {e}", chain.number() + 1),
            })?)?;
        }
        Ok(Some(chain))
    }

    /// Stores the records of `chain` that are not stored yet, in one transaction.
    ///
    /// # Errors
    /// When `chain` conflicts with the stored records, or writing fails.
    pub fn store_admin_records(&mut self, chain: &AdminChain) -> Result<(), StateError> {
        let Some(mut stored) = self.admin_chain()? else {
            return Err(StateError::Corrupt {
                detail: "there is no admin set".to_owned(),
            });
        };

        let before = stored.records().len();
        stored.extend(chain.records().iter().cloned())?;

        let failed = |e| StateError::database("writing the admin records", e);
        let transaction = self
            .db
            .transaction_with_behavior(TransactionBehavior::Immediate)
            .map_err(failed)?;
        insert_admin(&transaction, &stored.records()[before..])?;
        transaction.commit().map_err(failed)
    }

    /// For each HSM's serial number, the number of the admin set known to hold its SO PIN.
    pub fn admin_numbers(&self) -> Result<BTreeMap<String, u32>, StateError> {
        let failed = |e| StateError::database("reading which admin set is current", e);
        let mut statement = self
            .db
            .prepare("SELECT hsm, number FROM admin_hsm")
            .map_err(failed)?;

        let rows = statement
            .query_map([], |row| Ok((row.get(0)?, row.get(1)?)))
            .map_err(failed)?;
        rows.collect::<Result<_, _>>().map_err(failed)
    }

    /// Records that this admin set holds the SO PIN of the HSM with this serial number.
    ///
    /// # Errors
    /// When writing fails.
    pub fn record_admin_number(&mut self, hsm: &str, number: u32) -> Result<(), StateError> {
        let sql = "INSERT INTO admin_hsm (hsm, number) VALUES (?1, ?2) \
                   ON CONFLICT (hsm) DO UPDATE SET number = excluded.number";
        self.db
            .execute(sql, params![hsm, number])
            .map(drop)
            .map_err(|e| StateError::database("recording which admin set is current", e))
    }
}

/// Writes verified records.
pub(crate) fn insert_admin(
    db: &Connection,
    records: &[SignedAdminRecord],
) -> Result<(), StateError> {
    for signed in records {
        let json = String::from_utf8(signed.to_json()).expect("JSON is UTF-8");
        let values = params![signed.record.number(), json];
        db.execute("INSERT INTO admin (number, json) VALUES (?1, ?2)", values)
            .map_err(|e| StateError::database("writing the admin records", e))?;
    }
    Ok(())
}

#[cfg(test)]
mod tests;
