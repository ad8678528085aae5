//! The queries about logins in progress. They last minutes at most, but the next call may reach another verifier.

use base::Hash;

use super::Store;
use crate::ids::UserId;
use crate::records::Waiting;
use crate::{Error, Refusal, Result, Seconds};

const MOST_STOCK_LOGINS: u32 = 10_000;
/// So that no user takes all of them.
const MOST_STOCK_LOGINS_EACH: u32 = 16;

/// How many requests of one kind may wait at once: of one owner, and of all together.
pub(crate) struct Room<'a> {
    pub(crate) kind: &'static str,
    pub(crate) owner: &'a str,
    pub(crate) most_each: u32,
    pub(crate) most: u32,
}

impl Store<'_> {
    /// Refuses a challenge, or another value that works once, when it comes a second time. That may show only at
    /// the end of the transaction.
    pub(crate) fn answer_once(&self, challenge: Hash, expires: Seconds) -> Result<()> {
        let sql = "INSERT INTO answered VALUES (?1, ?2) ON CONFLICT DO NOTHING";
        self.require(sql, &[&expires, &challenge])
    }

    /// Refuses if the quota is used up. Each kind has its own, so unauthenticated callers cannot use up that of
    /// applications.
    pub(crate) fn add_waiting(
        &self,
        room: &Room<'_>,
        hash: String,
        content: String,
        now: Seconds,
        life: Seconds,
    ) -> Result<()> {
        let owner = format!("{}:{}", room.kind, room.owner);
        let kind = format!("{}:%", room.kind);

        let expect_room = || {
            let own = "SELECT count(*) FROM errand WHERE owner = ?1 AND expires > ?2";
            let all = "SELECT count(*) FROM errand WHERE owner LIKE ?1 AND expires > ?2";
            let has_room = self.value::<u32>(own, &[&owner, &now])? < room.most_each
                && self.value::<u32>(all, &[&kind, &now])? < room.most;
            has_room.then_some(()).ok_or(Error::from(Refusal::TooMany))
        };

        // First without the lock, so that a flood holds up no login.
        expect_room()?;
        self.atomically(|| {
            self.lock(&format!("the waiting requests of the kind {}", room.kind))?;
            expect_room()?;
            self.put(&Waiting {
                hash,
                owner: owner.clone(),
                content,
                expires: now + life,
            })
        })
    }

    pub(crate) fn waiting(&self, hash: &str, now: Seconds) -> Result<Option<Waiting>> {
        Ok(self
            .one_with("hash", &hash)?
            .filter(|waiting: &Waiting| now < waiting.expires))
    }

    /// Of several callers that have read the same, one gets `true`.
    pub(crate) fn change_waiting(&self, before: &Waiting, content: String) -> Result<bool> {
        self.swap(
            before,
            &Waiting {
                content,
                ..before.clone()
            },
        )
    }

    /// Of several callers, one gets `true`.
    pub(crate) fn take_waiting(&self, hash: &str) -> Result<bool> {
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
