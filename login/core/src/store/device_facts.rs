//! The one query with which a step of a login reads its device, its user, its code or session, and its counts.
//!
//! Gain: each transaction of a login takes two round trips to PostgreSQL. `tests/cost.rs` pins the numbers.
//!
//! Invariant: a step that writes makes this query after it has taken its user's lock. The lock is a statement of its own,
//! because a statement that waits for a lock sees the rows from before its wait. The caller names the user, who never
//! comes from the device's row.

use std::cell::Cell;

use base::Hex;
use sql::SqlValue;

use super::bookkeeping::AggregatedEvent;
use super::columns::{SqlParams, ToColumn, column};
use super::mac_rows::columns_of;
use super::{LoginStore, UsageQuota, no_meta};
use crate::events::LoginEventKind;
use crate::ids::{DeviceId, UserId};
use crate::records::{BrowserSession, DeviceRecord, OAuthGrant, User};
use crate::{Result, Seconds};

// In every query of this file, ?1 is the device and ?2 is the user.
const OPEN_CODES: &str = "(SELECT count(*) FROM code WHERE user = ?2 AND token_hash IS NULL)";
/// The events of the kind ?3 since the time ?4.
const EVENTS: &str = "FROM event WHERE user = ?2 AND at >= ?4 AND what = ?3";

/// What the gate needs to decide about a device.
pub(crate) struct DeviceFacts {
    pub(crate) device: Option<DeviceRecord>,
    pub(crate) user: Option<User>,
    pub(crate) counts: PrefetchedCounts,
}

/// What the user had when the step began. Each count serves once, because its use adds to what it counts. Without a
/// count, the store makes a query of its own.
#[derive(Default)]
pub(crate) struct PrefetchedCounts {
    pub(super) sessions: Cell<Option<u32>>,
    pub(super) open_codes: Cell<Option<u32>>,
    pub(super) tokens: Cell<Option<u32>>,
    today: Cell<Option<EventsToday>>,
}

/// A user's events of one kind since midnight.
pub(crate) struct EventsToday {
    kind: LoginEventKind,
    pub(crate) rows: u32,
    /// The latest refresh of the step's device, application and address. No other kind of event has one here.
    pub(crate) sum: Option<AggregatedEvent>,
}

impl PrefetchedCounts {
    /// Today's events of this kind, if the step has counted them.
    pub(crate) fn take_today(&self, what: LoginEventKind) -> Option<EventsToday> {
        self.today.take().filter(|today| today.kind == what)
    }
}

impl LoginStore<'_> {
    pub(crate) fn facts(&self, device: DeviceId, user: UserId) -> Result<DeviceFacts> {
        Ok(self.query_facts(device, user, "", "", &[])?.0)
    }

    /// Also returns the device's permit for `day`, if that is stored.
    pub(crate) fn facts_for_permit(
        &self,
        device: DeviceId,
        user: UserId,
        day: u32,
    ) -> Result<(DeviceFacts, Option<Hex<48>>)> {
        let columns = ", (SELECT permit FROM permit WHERE device = ?1 AND day = ?3)";
        let (facts, rest) = self.query_facts(device, user, columns, "", &[&day])?;
        Ok((facts, column(&rest, 0)?))
    }

    /// Also returns what is left of the quota `attempts`.
    pub(crate) fn facts_for_attempt(
        &self,
        device: DeviceId,
        user: UserId,
        attempts: &UsageQuota,
        now: Seconds,
    ) -> Result<(DeviceFacts, u32)> {
        self.debug_assert_locked(user);
        let columns =
            ", (SELECT count(*) FROM spent WHERE who = ?3 AND what = ?4 AND expires > ?5)";
        let (facts, rest) = self.query_facts(
            device,
            user,
            columns,
            "",
            &[&attempts.subject, &attempts.kind, &now],
        )?;
        Ok((facts, attempts.limit.saturating_sub(column(&rest, 0)?)))
    }

    /// Counts sessions, open codes and today's logins. Also returns whether the device has notices.
    pub(crate) fn facts_for_correct_pin(
        &self,
        device: DeviceId,
        user: UserId,
        midnight: Seconds,
    ) -> Result<(DeviceFacts, bool)> {
        self.debug_assert_locked(user);
        let what = LoginEventKind::Login;
        let columns = format!(
            ", (SELECT count(*) FROM session WHERE user = ?2), {OPEN_CODES}, (SELECT count(*) {EVENTS}),
             (SELECT count(*) FROM news WHERE device = ?1)"
        );
        let (facts, rest) =
            self.query_facts(device, user, &columns, "", &[&what.name(), &midnight])?;

        facts.counts.sessions.set(column(&rest, 0)?);
        facts.counts.open_codes.set(column(&rest, 1)?);
        let rows = column(&rest, 2)?;
        facts.counts.today.set(Some(EventsToday {
            kind: what,
            rows,
            sum: None,
        }));
        Ok((facts, column(&rest, 3)?))
    }

    /// Reads a session again that was `found` before the lock, and counts open codes. `None` if the session has ended.
    pub(crate) fn facts_for_session(
        &self,
        found: &BrowserSession,
    ) -> Result<Option<(DeviceFacts, BrowserSession)>> {
        self.debug_assert_locked(found.user);
        let columns = format!(", {}, {OPEN_CODES}", columns_of::<BrowserSession>("s"));
        let tables = "LEFT JOIN session s ON s.hash = ?3";
        let (facts, mut rest) =
            self.query_facts(found.device, found.user, &columns, tables, &[&found.hash])?;

        let session = self.take_joined::<BrowserSession>(&mut rest, &found.hash)?;
        let session = session.filter(|session| session.device == found.device);
        facts.counts.open_codes.set(column(&rest, 0)?);
        Ok(session.map(|session| (facts, session)))
    }

    /// Reads a grant again that was `found` before the lock, and counts tokens and today's events of the kind `what`.
    /// `None` if the grant has ended.
    pub(crate) fn facts_for_tokens(
        &self,
        found: &OAuthGrant,
        what: LoginEventKind,
        address: &str,
        midnight: Seconds,
    ) -> Result<Option<(DeviceFacts, OAuthGrant)>> {
        self.debug_assert_locked(found.user);
        let kind = what.name();
        let mut columns = format!(
            ", {}, (SELECT count(*) FROM code WHERE user = ?2 AND token_hash IS NOT NULL), (SELECT count(*) {EVENTS})",
            columns_of::<OAuthGrant>("c")
        );
        let mut tables = "LEFT JOIN code c ON c.hash = ?5".to_owned();
        let mut values: Vec<&dyn ToColumn> = vec![&kind, &midnight, &found.hash];

        if what == LoginEventKind::TokenRefreshed {
            columns += ", e.rowid, e.detail";
            tables += &format!(
                " LEFT JOIN event e ON e.rowid = (SELECT rowid {EVENTS} AND device = ?1 AND client = ?6 AND address = ?7
                  ORDER BY at DESC, rowid DESC LIMIT 1)"
            );
            values.push(&found.authorization.client);
            values.push(&address);
        }

        let (facts, mut rest) =
            self.query_facts(found.device, found.user, &columns, &tables, &values)?;

        let grant = self.take_joined::<OAuthGrant>(&mut rest, &found.hash)?;
        let grant = grant.filter(|grant| grant.device == found.device);
        facts.counts.tokens.set(column(&rest, 0)?);
        let rows = column(&rest, 1)?;
        let sum = match rest.get(2) {
            None | Some(SqlValue::Null) => None,
            Some(_) => Some(AggregatedEvent::read(&rest[2..])?),
        };
        facts.counts.today.set(Some(EventsToday {
            kind: what,
            rows,
            sum,
        }));
        Ok(grant.map(|grant| (facts, grant)))
    }

    /// Reads the device and the user, and returns the values of the further `columns` too. Each of those follows a comma.
    /// `values` are the parameters from ?3 on.
    fn query_facts(
        &self,
        device: DeviceId,
        user: UserId,
        columns: &str,
        tables: &str,
        values: SqlParams<'_>,
    ) -> Result<(DeviceFacts, Vec<SqlValue>)> {
        let sql = format!(
            "SELECT {}, {}{columns} FROM (SELECT 1) AS one
             LEFT JOIN device d ON d.identity = ?1 LEFT JOIN user u ON u.id = ?2 {tables}",
            columns_of::<DeviceRecord>("d"),
            columns_of::<User>("u")
        );
        let keys: SqlParams<'_> = &[&device, &user];
        let mut rows = self.query_rows(&sql, &[keys, values].concat(), |row| Ok(row.to_vec()))?;
        let mut row = rows.pop().ok_or_else(no_meta)?;

        let facts = DeviceFacts {
            device: self.take_joined(&mut row, &device)?,
            user: self.take_joined(&mut row, &user)?,
            counts: PrefetchedCounts::default(),
        };
        Ok((facts, row))
    }
}
