//! The queries about logins in progress. They last minutes at most, but the next call may reach another verifier.

use base::Hash;

use super::LoginStore;
use crate::ids::UserId;
use crate::records::PendingRequestRow;
use crate::{Error, LoginRefusal, Result, Seconds};

const MAX_MIRACL_LOGINS: u32 = 10_000;
/// So that no user takes all of them.
const MAX_MIRACL_LOGINS_PER_USER: u32 = 16;

/// How many requests of one kind may wait at once: of one owner, and of all together.
pub(crate) struct PendingRequestQuota<'a> {
    pub(crate) kind: &'static str,
    pub(crate) owner: &'a str,
    pub(crate) max_per_owner: u32,
    pub(crate) max_total: u32,
}

impl LoginStore<'_> {
    /// Refuses a challenge, or another value that works once, when it comes a second time. That may show only at
    /// the end of the transaction.
    pub(crate) fn consume_challenge(&self, challenge: Hash, expires: Seconds) -> Result<()> {
        let sql = "INSERT INTO answered VALUES (?1, ?2) ON CONFLICT DO NOTHING";
        self.require_change(sql, &[&expires, &challenge])
    }

    /// Refuses if the quota is used up. Each kind has its own, so unauthenticated callers cannot use up that of
    /// applications.
    pub(crate) fn add_pending(
        &self,
        quota: &PendingRequestQuota<'_>,
        hash: String,
        content: String,
        now: Seconds,
        lifetime: Seconds,
    ) -> Result<()> {
        let owner = format!("{}:{}", quota.kind, quota.owner);
        let kind = format!("{}:%", quota.kind);

        let ensure_room = || {
            let own = "SELECT count(*) FROM errand WHERE owner = ?1 AND expires > ?2";
            let all = "SELECT count(*) FROM errand WHERE owner LIKE ?1 AND expires > ?2";
            let has_room = self.query_value::<u32>(own, &[&owner, &now])? < quota.max_per_owner
                && self.query_value::<u32>(all, &[&kind, &now])? < quota.max_total;
            has_room
                .then_some(())
                .ok_or(Error::from(LoginRefusal::TooMany))
        };

        // First without the lock, so that a flood holds up no login.
        ensure_room()?;
        self.atomically(|| {
            self.lock(&format!("the waiting requests of the kind {}", quota.kind))?;
            ensure_room()?;
            self.put(&PendingRequestRow {
                hash,
                owner: owner.clone(),
                content,
                expires: now + lifetime,
            })
        })
    }

    /// A receipt needs no quota, because only a change that was allowed leaves one. [`Self::find_pending`] finds it.
    pub(crate) fn save_receipt(
        &self,
        hash: String,
        content: String,
        expires: Seconds,
    ) -> Result<()> {
        self.put(&PendingRequestRow {
            hash,
            owner: "receipt".to_owned(),
            content,
            expires,
        })
    }

    pub(crate) fn find_pending(
        &self,
        hash: &str,
        now: Seconds,
    ) -> Result<Option<PendingRequestRow>> {
        Ok(self
            .select_one_by("hash", &hash)?
            .filter(|pending: &PendingRequestRow| now < pending.expires))
    }

    /// Of several callers that have read the same, one gets `true`.
    pub(crate) fn update_pending(
        &self,
        before: &PendingRequestRow,
        content: String,
    ) -> Result<bool> {
        self.compare_and_swap(
            before,
            &PendingRequestRow {
                content,
                ..before.clone()
            },
        )
    }

    /// Of several callers, one gets `true`.
    pub(crate) fn take_pending(&self, hash: &str) -> Result<bool> {
        self.try_change("DELETE FROM errand WHERE hash = ?1", &[&hash])
    }

    pub(crate) fn save_miracl_login(
        &self,
        hash: &str,
        user: UserId,
        content: &str,
        (now, expires): (Seconds, Seconds),
    ) -> Result<()> {
        self.debug_assert_locked(user);
        let sql = "DELETE FROM pending WHERE user = ?1 AND (expires <= ?2 OR hash = ?3)";
        self.run(sql, &[&user, &now, &hash])?;

        let own = "SELECT count(*) FROM pending WHERE user = ?1";
        let all = "SELECT count(*) FROM pending WHERE expires > ?1";
        if self.query_value::<u32>(own, &[&user])? >= MAX_MIRACL_LOGINS_PER_USER
            || self.query_value::<u32>(all, &[&now])? >= MAX_MIRACL_LOGINS
        {
            return Err(LoginRefusal::TooMany.into());
        }

        let sql = "INSERT INTO pending VALUES (?1, ?2, ?3, ?4)";
        self.run(sql, &[&hash, &user, &content, &expires])
    }

    /// Of several callers, one gets it.
    pub(crate) fn take_miracl_login(&self, hash: &str) -> Result<Option<String>> {
        let sql = "DELETE FROM pending WHERE hash = ?1 RETURNING content";
        Ok(self.atomically(|| self.query_column(sql, &[&hash]))?.pop())
    }
}
