//! Logins in progress. They last seconds, and one verifier has the database, so they stay in its memory.

use std::collections::{BTreeSet, HashMap};

use base::Hash;
use mpin::server::PendingLogin;

use super::Store;
use crate::api::DeviceName;
use crate::{HOUR, Refusal, Result, Seconds};

const MOST_STOCK_LOGINS: usize = 10_000;
/// So that no user takes all of them.
const MOST_STOCK_LOGINS_EACH: usize = 16;

#[derive(Default)]
pub(super) struct Memory {
    /// The challenges that were answered, by their expiry.
    answered: BTreeSet<(Seconds, Hash)>,
    stock_logins: HashMap<Hash, StockLogin>,
}

/// MIRACL's client cannot carry a login's state from one call to the next.
pub(crate) struct StockLogin {
    pub(crate) device: DeviceName,
    /// Whether this login requests a code to enrol another device.
    pub(crate) for_code: bool,
    /// `None` on BN254CX.
    pub(crate) login: Option<PendingLogin>,
    pub(crate) v: Vec<u8>,
    pub(crate) expires: Seconds,
}

impl Store {
    /// Refuses a challenge, or another value that works once, when it comes a second time.
    pub(crate) fn answer_once(
        &self,
        challenge: Hash,
        expires: Seconds,
        now: Seconds,
    ) -> Result<()> {
        let answered = &mut self.memory.borrow_mut().answered;
        // Keep entries beyond their expiry, in case the clock is set back.
        while answered
            .first()
            .is_some_and(|(expired, _)| expired + HOUR < now)
        {
            answered.pop_first();
        }
        match answered.insert((expires, challenge)) {
            true => Ok(()),
            false => Err(Refusal::Expired.into()),
        }
    }

    pub(crate) fn keep_stock_login(
        &self,
        ticket: Hash,
        login: StockLogin,
        now: Seconds,
    ) -> Result<()> {
        let logins = &mut self.memory.borrow_mut().stock_logins;
        logins.retain(|_, one| one.expires > now);
        let own = logins
            .values()
            .filter(|one| one.device.user() == login.device.user());
        if own.count() >= MOST_STOCK_LOGINS_EACH || logins.len() >= MOST_STOCK_LOGINS {
            return Err(Refusal::TooMany.into());
        }
        logins.insert(ticket, login);
        Ok(())
    }

    pub(crate) fn take_stock_login(&self, ticket: &Hash, now: Seconds) -> Result<StockLogin> {
        let login = self.memory.borrow_mut().stock_logins.remove(ticket);
        Ok(login
            .filter(|login| login.expires > now)
            .ok_or(Refusal::Expired)?)
    }
}
