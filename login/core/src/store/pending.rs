//! The queries about logins in progress. They last minutes at most, but the next call may reach another verifier.

use base::Hash;

use super::Store;
use crate::ids::UserId;
use crate::records::Errand;
use crate::{Refusal, Result, Seconds};

const MOST_ERRANDS: u32 = 50_000;
const MOST_STOCK_LOGINS: u32 = 10_000;
/// So that no user takes all of them.
const MOST_STOCK_LOGINS_EACH: u32 = 16;

impl Store<'_> {
    /// Refuses a challenge, or another value that works once, when it comes a second time.
    pub(crate) fn answer_once(&self, challenge: Hash, expires: Seconds) -> Result<()> {
        let sql = "INSERT INTO answered VALUES (?1, ?2) ON CONFLICT DO NOTHING";
        match self.changes(sql, &[&expires, &challenge])? {
            true => Ok(()),
            false => Err(Refusal::Expired.into()),
        }
    }

    /// Refuses if its owner has `most` open already.
    pub(crate) fn add_errand(&self, errand: &Errand, most: u32, now: Seconds) -> Result<()> {
        self.atomically(|| {
            self.lock(&format!("the errands of {}", errand.owner))?;
            let own = "SELECT count(*) FROM errand WHERE owner = ?1 AND expires > ?2";
            if self.value::<u32>(own, &[&errand.owner, &now])? >= most
                || self.value::<u32>("SELECT count(*) FROM errand", &[])? >= MOST_ERRANDS
            {
                return Err(Refusal::TooMany.into());
            }
            self.put(errand)
        })
    }

    pub(crate) fn errand(&self, hash: &str, now: Seconds) -> Result<Option<Errand>> {
        Ok(self
            .one_with("hash", &hash)?
            .filter(|errand: &Errand| now < errand.expires))
    }

    /// Of several callers that have read the same, one gets `true`.
    pub(crate) fn change_errand(&self, before: &Errand, content: String) -> Result<bool> {
        self.swap(
            before,
            &Errand {
                content,
                ..before.clone()
            },
        )
    }

    /// The same.
    pub(crate) fn take_errand(&self, hash: &str) -> Result<bool> {
        self.changes("DELETE FROM errand WHERE hash = ?1", &[&hash])
    }

    pub(crate) fn keep_stock_login(
        &self,
        hash: &str,
        user: UserId,
        content: &str,
        (now, expires): (Seconds, Seconds),
    ) -> Result<()> {
        self.expect_lock(user);
        let sql = "DELETE FROM pending WHERE user = ?1 AND (expires <= ?2 OR hash = ?3)";
        self.run(sql, &[&user, &now, &hash])?;
        let own = "SELECT count(*) FROM pending WHERE user = ?1";
        let all = "SELECT count(*) FROM pending WHERE expires > ?1";
        if self.value::<u32>(own, &[&user])? >= MOST_STOCK_LOGINS_EACH
            || self.value::<u32>(all, &[&now])? >= MOST_STOCK_LOGINS
        {
            return Err(Refusal::TooMany.into());
        }
        let sql = "INSERT INTO pending VALUES (?1, ?2, ?3, ?4)";
        self.run(sql, &[&hash, &user, &content, &expires])
    }

    /// Of several callers, one gets it.
    pub(crate) fn take_stock_login(&self, hash: &str) -> Result<Option<String>> {
        let sql = "DELETE FROM pending WHERE hash = ?1 RETURNING content";
        Ok(self.atomically(|| self.column(sql, &[&hash]))?.pop())
    }
}
