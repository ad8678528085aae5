//! The queries about events, quotas, the outbox, a running import, and the one row of `meta`.

use base::Hash;
use base::sync::lock;
use serde::{Deserialize, Serialize};
use serde_json::json;

use super::columns::{SqlParams, ToColumn, column, to_columns};
use super::{KEYS_PER_STATEMENT, LoginStore, placeholders, row_placeholders};
use crate::email::format_time;
use crate::events::{EventFilter, LoginEventKind};
use crate::ids::{DatabaseEra, DeviceId, OutboxEmailId, PageEpoch, UserId};
use crate::name_normalisation::strip_invisible;
use crate::records::{ImportBatch, LoginEvent, OutboxEmail};
use crate::user_changes::UserChanges;
use crate::{DAY, Result, Seconds, random};

/// The condition of the index `event_by_kind`, which leaves out the events of every sign-in.
const INDEXED_BY_KIND: &str = "what NOT IN ('login', 'token')";

/// An event to record.
pub(crate) struct NewLoginEvent<'a> {
    pub(crate) kind: LoginEventKind,
    pub(crate) user: Option<UserId>,
    pub(crate) device: Option<DeviceId>,
    pub(crate) client: Option<&'a str>,
    pub(crate) detail: Option<&'a str>,
    /// Only for `user-added` and `user-changed`.
    pub(crate) changes: Option<&'a UserChanges>,
}

impl<'a> NewLoginEvent<'a> {
    pub(crate) fn new(kind: LoginEventKind) -> Self {
        Self {
            kind,
            user: None,
            device: None,
            client: None,
            detail: None,
            changes: None,
        }
    }

    pub(crate) fn for_user(
        kind: LoginEventKind,
        user: UserId,
        device: Option<DeviceId>,
        client: Option<&'a str>,
    ) -> Self {
        Self {
            user: Some(user),
            device,
            client,
            ..Self::new(kind)
        }
    }
}

/// What the column `detail` holds, as JSON, for an event with [`UserChanges`]. Other events have plain text there.
#[derive(Serialize, Deserialize)]
struct DetailWithChanges {
    detail: Option<String>,
    #[serde(flatten)]
    changes: UserChanges,
}

impl DetailWithChanges {
    fn to_stored(event: &NewLoginEvent<'_>) -> Option<String> {
        let detail = event.detail.map(str::to_owned);
        match event.changes.cloned() {
            Some(changes) => Some(json!(Self { detail, changes }).to_string()),
            None => detail,
        }
    }

    /// The plain text of these two kinds begins with the name of a field, so no user can make it pass for JSON. That
    /// of another kind may be all a user's choice, such as a name.
    fn from_stored(what: &str, stored: Option<String>) -> Self {
        let may_have_changes = matches!(
            what.parse(),
            Ok(LoginEventKind::UserAdded | LoginEventKind::UserChanged)
        );
        let json = stored.as_deref().filter(|_| may_have_changes);
        json.and_then(|json| serde_json::from_str(json).ok())
            .unwrap_or(Self {
                detail: stored,
                changes: UserChanges::default(),
            })
    }
}

/// A recorded event, to which later ones can be added.
pub(crate) struct AggregatedEvent {
    row: i64,
    times: u32,
}

/// The PINs that were typed on one day, as counted in `era`.
#[derive(Clone, Copy)]
pub(super) struct PastPinCounts {
    era: DatabaseEra,
    right_and_wrong: (u32, u32),
}

/// How often something may happen to one user, device or network.
pub(crate) struct UsageQuota {
    pub(crate) kind: &'static str,
    pub(crate) subject: String,
    pub(crate) limit: u32,
    pub(crate) window: Seconds,
}

impl AggregatedEvent {
    /// Reads an event's `rowid` and `detail`.
    pub(super) fn read(row: &[sql::SqlValue]) -> Result<Self> {
        let detail = column::<Option<String>>(row, 1)?.unwrap_or_default();
        let times = detail.split(' ').next().and_then(|word| word.parse().ok());
        Ok(Self {
            row: column(row, 0)?,
            times: times.unwrap_or(1),
        })
    }
}

impl LoginStore<'_> {
    /// Inserts the events, with few statements.
    pub(crate) fn insert_events(
        &self,
        events: &[NewLoginEvent<'_>],
        at: Seconds,
        address: &str,
    ) -> Result<()> {
        if events.is_empty() {
            return Ok(());
        }

        let row = |event: &NewLoginEvent<'_>| {
            let user = event.user.map(|user| user.to_string()).unwrap_or_default();
            let kind = event.kind.name();
            let detail = DetailWithChanges::to_stored(event);
            let NewLoginEvent { device, client, .. } = event;
            to_columns(&[&at, &kind, &user, device, client, &address, &detail])
        };

        self.atomically(|| {
            for batch in events.chunks(KEYS_PER_STATEMENT) {
                let sql = format!(
                    "INSERT INTO event (at, what, user, device, client, address, detail) VALUES {}",
                    row_placeholders(7, batch.len())
                );
                self.write(&sql, batch.iter().flat_map(row).collect())?;
            }
            for event in events {
                self.log_after_commit(event, at, address);
            }
            if events.iter().any(|event| event.kind.is_restriction()) {
                self.note_restriction();
            }
            Ok(())
        })
    }

    /// The last `limit` events that pass the filter, for all users or for this one, oldest first.
    pub(crate) fn events(
        &self,
        user: Option<UserId>,
        filter: &EventFilter,
        limit: u32,
    ) -> Result<Vec<LoginEvent>> {
        let tests: [(_, Option<&dyn ToColumn>); 3] = [
            ("user", user.as_ref().map(|user| user as _)),
            ("what", filter.what.as_ref().map(|kind| kind as _)),
            ("client", filter.client.as_ref().map(|client| client as _)),
        ];

        // A user has few events, so that index is the best. Only one other is offered, since SQLite has no statistics.
        let kind = filter.what.as_deref();
        let index = if user.is_some() {
            None
        } else if kind.is_some_and(|kind| !["login", "token"].contains(&kind)) {
            Some(("what", INDEXED_BY_KIND))
        } else if filter.client.as_ref().is_some_and(|id| !id.is_empty()) {
            Some(("client", "client != ''"))
        } else {
            None
        };
        let (indexed, index_condition) = index.unzip();

        let until = filter.until.unwrap_or(Seconds::MAX);
        let mut values = vec![&limit as &dyn ToColumn, &filter.skip, &until];
        let mut condition = index_condition.unwrap_or("true").to_owned();
        for (name, value) in tests {
            let Some(value) = value else { continue };
            values.push(value);
            let n = values.len();

            // Given an equality, PostgreSQL may walk the whole index by time, because it expects a match soon. A range
            // with an order of its own leaves it only the column's index.
            condition += &match indexed == Some(name) {
                true => format!(" AND {name} >= ?{n} AND ({name}, at) <= (?{n}, ?3)"),
                false => format!(" AND {name} = ?{n}"),
            };
        }

        match indexed {
            None => self.last_events(&format!("{condition} AND at <= ?3"), "", &values),
            Some(name) => self.last_events(&condition, &format!("{name} DESC,"), &values),
        }
    }

    /// The last `limit` events that are about this application and no user, except an operator's changes of it.
    pub(crate) fn integration_errors(&self, app: &str, limit: u32) -> Result<Vec<LoginEvent>> {
        let condition =
            "user = '' AND client = ?3 AND what NOT IN ('app-added', 'app-changed', 'app-removed')";
        self.last_events(condition, "", &[&limit, &0_u32, &app])
    }

    /// The first of `values` is how many, and the second how many of the newest to leave out. `order` comes
    /// before the order by time, and must not change it.
    fn last_events(
        &self,
        condition: &str,
        order: &str,
        values: SqlParams<'_>,
    ) -> Result<Vec<LoginEvent>> {
        let sql = format!(
            "SELECT at, what, coalesce((SELECT name FROM user WHERE id = event.user), event.user), device, client, address, detail,
             event.user, (SELECT label FROM device WHERE identity = event.device),
             (SELECT enrolled_at FROM device WHERE identity = event.device) FROM event WHERE {condition} ORDER BY {order} at DESC, rowid DESC LIMIT ?1 OFFSET ?2"
        );
        let mut events = self.query_rows(&sql, values, |row| {
            // Events have no MAC, and they go to an operator's terminal.
            let text = |at| {
                column::<Option<String>>(row, at).map(|text| text.as_deref().map(strip_invisible))
            };
            let what = text(1)?.unwrap_or_default();
            let stored = DetailWithChanges::from_stored(&what, column(row, 6)?);
            Ok(LoginEvent {
                at: column(row, 0)?,
                what,
                user: text(2)?.unwrap_or_default(),
                device: text(3)?,
                client: text(4)?,
                address: text(5)?.unwrap_or_default(),
                detail: stored.detail.as_deref().map(strip_invisible),
                sub: text(7)?.filter(|sub| !sub.is_empty()),
                device_label: text(8)?,
                device_enrolled_at: column(row, 9)?,
                changes: stored.changes.without_invisible(),
            })
        })?;

        events.reverse();
        Ok(events)
    }

    /// The `sub`, the last name and the time of removal of each removed user who still has events, oldest first.
    pub(crate) fn removed_users(&self) -> Result<Vec<(UserId, String, Seconds)>> {
        let sql = format!(
            "SELECT event.user, coalesce(detail, ''), at FROM event WHERE what = ?1 AND {INDEXED_BY_KIND} ORDER BY at, rowid"
        );
        self.query_rows(&sql, &[&LoginEventKind::UserRemoved.name()], |row| {
            Ok((column(row, 0)?, column(row, 1)?, column(row, 2)?))
        })
    }

    /// The right and the wrong PINs of a day that is over, and whose events have not begun to expire.
    ///
    /// Gain: the console's first page reads one day's events, and not those of two weeks. Invariant: such a day's
    /// events change only by a restore or a rollback, which begins a new era.
    pub(crate) fn count_pins_of_past_day(&self, from: Seconds) -> Result<(u32, u32)> {
        let era = self.head().era;
        let known = lock(&self.database.past_pin_counts).get(&from).copied();
        if let Some(known) = known.filter(|known| known.era == era) {
            return Ok(known.right_and_wrong);
        }

        let right_and_wrong = self.count_pins(from, from + DAY)?;
        let counts = PastPinCounts {
            era,
            right_and_wrong,
        };
        lock(&self.database.past_pin_counts).insert(from, counts);
        Ok(right_and_wrong)
    }

    /// The right and the wrong PINs of a period.
    pub(crate) fn count_pins(&self, from: Seconds, until: Seconds) -> Result<(u32, u32)> {
        let sql = "SELECT count(*) FILTER (WHERE what = 'login'), count(*) FILTER (WHERE what IN ('wrong-pin', 'locked'))
                   FROM event WHERE at >= ?1 AND at < ?2";
        let read = |row: &[sql::SqlValue]| Ok((column(row, 0)?, column(row, 1)?));
        Ok(self
            .query_rows(sql, &[&from, &until], read)?
            .pop()
            .unwrap_or_default())
    }

    /// Counts the rows that have the user and the kind of `event`.
    pub(crate) fn count_events(&self, event: &NewLoginEvent<'_>, since: Seconds) -> Result<u32> {
        self.query_value(
            "SELECT count(*) FROM event WHERE user = ?1 AND at >= ?2 AND what = ?3",
            &[&event.user, &since, &event.kind.name()],
        )
    }

    /// The latest row that says the same as `event`. With an `address`, it must also have come from there.
    pub(crate) fn last_matching_event(
        &self,
        event: &NewLoginEvent<'_>,
        address: Option<&str>,
        since: Seconds,
    ) -> Result<Option<AggregatedEvent>> {
        let sql = "SELECT rowid, detail FROM event WHERE user = ?1 AND at >= ?2 AND what = ?3
                   AND coalesce(device, '') = coalesce(?4, '') AND coalesce(client, '') = coalesce(?5, '')
                   AND address = coalesce(?6, address) ORDER BY at DESC, rowid DESC LIMIT 1";
        let kind = event.kind.name();
        let values: SqlParams<'_> = &[
            &event.user,
            &since,
            &kind,
            &event.device,
            &event.client,
            &address,
        ];

        Ok(self.query_rows(sql, values, AggregatedEvent::read)?.pop())
    }

    /// Counts one more event. The row keeps the time of the first, and its `detail` has the count and the time of the last.
    pub(crate) fn add_to_aggregate(&self, sum: &AggregatedEvent, at: Seconds) -> Result<()> {
        let detail = format!(
            "{} times until {}",
            sum.times.saturating_add(1),
            format_time(at)
        );
        self.run(
            "UPDATE event SET detail = ?2 WHERE rowid = ?1",
            &[&sum.row, &detail],
        )
    }

    pub(crate) fn has_event(
        &self,
        user: UserId,
        kind: LoginEventKind,
        from: Seconds,
        to: Seconds,
    ) -> Result<bool> {
        let sql = "SELECT 1 FROM event WHERE user = ?1 AND at BETWEEN ?3 AND ?4 AND what = ?2 ORDER BY at DESC LIMIT 1";
        Ok(!self
            .query_column::<bool>(sql, &[&user, &kind.name(), &from, &to])?
            .is_empty())
    }

    /// Whether an event from `time` or earlier is left. Events expire oldest first, so then no later one has expired.
    pub(crate) fn has_events_until(&self, time: Seconds) -> Result<bool> {
        let oldest: Option<Seconds> = self.query_value("SELECT min(at) FROM event", &[])?;
        Ok(oldest.is_some_and(|oldest| oldest <= time))
    }

    /// Whether the database was put back after `from`, in a state that has no event after `to`. Its lost commits then
    /// reach into that period.
    pub(crate) fn has_lost_events_between(&self, from: Seconds, to: Seconds) -> Result<bool> {
        let sql = "SELECT count(*) FROM meta WHERE restored_at > ?1
                   AND NOT EXISTS (SELECT 1 FROM event WHERE at > ?2 AND at < restored_at)";
        self.query_value(sql, &[&from, &to])
    }

    /// The user's devices on which a PIN was typed in that period, right or wrong.
    pub(crate) fn devices_tried(
        &self,
        user: UserId,
        from: Seconds,
        to: Seconds,
    ) -> Result<Vec<DeviceId>> {
        let sql = "SELECT DISTINCT device FROM event WHERE user = ?1 AND at BETWEEN ?2 AND ?3 AND device IS NOT NULL
                   AND what IN ('login', 'wrong-pin', 'locked', 'bad-proof', 'proof-required')";
        self.query_column(sql, &[&user, &from, &to])
    }

    pub(crate) fn remaining_quota(&self, quota: &UsageQuota, now: Seconds) -> Result<u32> {
        let sql = "SELECT count(*) FROM spent WHERE who = ?1 AND what = ?2 AND expires > ?3";
        Ok(quota
            .limit
            .saturating_sub(self.query_value(sql, &[&quota.subject, &quota.kind, &now])?))
    }

    /// Whether anything is spent of any of these few quotas, which are all of one kind.
    pub(crate) fn is_any_spent(&self, quotas: &[UsageQuota], now: Seconds) -> Result<bool> {
        let Some(first) = quotas.first() else {
            return Ok(false);
        };

        let sql = format!(
            "SELECT count(*) FROM spent WHERE who IN ({}) AND what = ?1 AND expires > ?2",
            placeholders(3, quotas.len())
        );
        let mut values: Vec<&dyn ToColumn> = vec![&first.kind, &now];
        values.extend(quotas.iter().map(|one| &one.subject as &dyn ToColumn));
        self.query_value(&sql, &values)
    }

    /// Only what has a `receipt` can be refunded.
    pub(crate) fn spend(
        &self,
        quota: &UsageQuota,
        now: Seconds,
        receipt: Option<Hash>,
    ) -> Result<()> {
        let sql = "INSERT INTO spent (what, who, at, expires, receipt) VALUES (?1, ?2, ?3, ?4, ?5)";
        self.run(
            sql,
            &[
                &quota.kind,
                &quota.subject,
                &now,
                &(now + quota.window),
                &receipt,
            ],
        )
    }

    /// How much of the quota was spent after this receipt. `None` if the receipt was never spent, or has been refunded.
    pub(crate) fn spent_after(&self, quota: &UsageQuota, receipt: Hash) -> Result<Option<u32>> {
        let sql = "SELECT (SELECT count(*) FROM spent later WHERE who = ?1 AND what = ?2 AND later.rowid > own.rowid)
                   FROM spent own WHERE who = ?1 AND what = ?2 AND receipt = ?3";
        Ok(self
            .query_column(sql, &[&quota.subject, &quota.kind, &receipt])?
            .pop())
    }

    pub(crate) fn refund(&self, quota: &UsageQuota, receipt: Hash) -> Result<()> {
        let sql = "DELETE FROM spent WHERE who = ?1 AND what = ?2 AND receipt = ?3";
        self.run(sql, &[&quota.subject, &quota.kind, &receipt])
    }

    /// What was spent of `old` counts against `new` from now on.
    pub(crate) fn transfer_spent(&self, old: &UsageQuota, new: &UsageQuota) -> Result<()> {
        let sql = "UPDATE spent SET who = ?3 WHERE who = ?1 AND what = ?2";
        self.run(sql, &[&old.subject, &old.kind, &new.subject])
    }

    pub(crate) fn reset_quota(&self, quota: &UsageQuota) -> Result<()> {
        self.run(
            "DELETE FROM spent WHERE who = ?1 AND what = ?2",
            &[&quota.subject, &quota.kind],
        )
    }

    /// The announcement, or else the invitation, that has been due longest.
    pub(crate) fn due_email(
        &self,
        is_invitation: bool,
        now: Seconds,
    ) -> Result<Option<OutboxEmail>> {
        let filter =
            format!("WHERE (device IS NULL) = {is_invitation} AND due <= ?1 ORDER BY due LIMIT 1");
        Ok(self.select(&filter, &[&now])?.pop())
    }

    /// Some of the emails that an operator's command took before `made_until`, and of those that are due after
    /// `due_after`.
    pub(crate) fn held_emails(
        &self,
        made_until: Seconds,
        due_after: Seconds,
    ) -> Result<Vec<OutboxEmail>> {
        let filter =
            format!("WHERE (due IS NULL AND made_at <= ?1) OR due > ?2 LIMIT {KEYS_PER_STATEMENT}");
        self.select(&filter, &[&made_until, &due_after])
    }

    pub(crate) fn count_emails(&self) -> Result<u32> {
        self.query_value("SELECT count(*) FROM outbox", &[])
    }

    /// An attempt is counted before it is made, so only a second one shows that the first has failed. Invitations do
    /// not count, because anybody can ask for one to a mailbox that no longer exists, and would raise an alert. The
    /// mailer notices when they all fail.
    pub(crate) fn count_retried_emails(&self) -> Result<u32> {
        let sql = "SELECT count(*) FROM outbox WHERE device IS NOT NULL AND tries > 1";
        self.query_value(sql, &[])
    }

    pub(crate) fn queued_email(&self, id: OutboxEmailId) -> Result<Option<OutboxEmail>> {
        self.select_one_by("id", &id)
    }

    pub(crate) fn save_email(&self, email: &OutboxEmail) -> Result<()> {
        self.put(email)
    }

    /// Saves the emails in one statement, so pass only a few at a time.
    pub(crate) fn save_emails(&self, emails: &[OutboxEmail]) -> Result<()> {
        self.put_all(emails)
    }

    pub(crate) fn drop_email(&self, id: OutboxEmailId) -> Result<()> {
        self.run("DELETE FROM outbox WHERE id = ?1", &[&id])
    }

    pub(crate) fn save_batch(&self, batch: &ImportBatch) -> Result<()> {
        self.put(batch)
    }

    pub(crate) fn batch(&self, number: i64) -> Result<Option<ImportBatch>> {
        self.select_one_by("number", &number)
    }

    /// The batch with the highest number.
    pub(crate) fn last_batch(&self) -> Result<Option<ImportBatch>> {
        Ok(self.select("ORDER BY number DESC LIMIT 1", &[])?.pop())
    }

    pub(crate) fn drop_batch(&self, number: i64) -> Result<()> {
        self.run("DELETE FROM import WHERE number = ?1", &[&number])
    }

    /// `None` until the first clean-up or restore.
    pub(crate) fn epoch(&self) -> Option<PageEpoch> {
        self.epoch.get()
    }

    pub(crate) fn rotate_epoch(&self) -> Result<()> {
        self.epoch.set(Some(PageEpoch(random())));
        self.run("UPDATE meta SET epoch = ?1", &[&self.epoch()])
    }

    pub(crate) fn restored_at(&self) -> Result<Option<Seconds>> {
        self.query_value("SELECT restored_at FROM meta", &[])
    }

    /// The lists of revocations that have not been read since the restore.
    pub(crate) fn awaited_lists(&self) -> Result<Vec<String>> {
        self.query_value("SELECT awaited FROM meta", &[])
    }

    pub(crate) fn set_awaited_lists(&self, lists: Vec<String>) -> Result<()> {
        self.run(
            "UPDATE meta SET awaited = ?1 WHERE awaited != ?1",
            &[&lists],
        )
    }
}
