//! The queries about events, quotas, the outbox, a running import, and the one row of `meta`.

use base::Hash;

use super::columns::{ToColumn, Values, column, to_columns};
use super::{AT_ONCE, Store, places, rows_of};
use crate::events::{EventFilter, What};
use crate::ids::{DeviceId, Epoch, LetterId, UserId};
use crate::mail::moment;
use crate::names::visible;
use crate::records::{Batch, Event, Letter};
use crate::{Result, Seconds, random};

/// An event to record.
pub(crate) struct Note<'a> {
    pub(crate) what: What,
    pub(crate) user: Option<UserId>,
    pub(crate) device: Option<DeviceId>,
    pub(crate) client: Option<&'a str>,
    pub(crate) detail: Option<&'a str>,
}

impl<'a> Note<'a> {
    pub(crate) fn of(what: What) -> Self {
        Self {
            what,
            user: None,
            device: None,
            client: None,
            detail: None,
        }
    }

    pub(crate) fn about(
        what: What,
        user: UserId,
        device: Option<DeviceId>,
        client: Option<&'a str>,
    ) -> Self {
        Self {
            user: Some(user),
            device,
            client,
            ..Self::of(what)
        }
    }
}

/// A recorded event, to which later ones can be added.
pub(crate) struct Sum {
    row: i64,
    times: u32,
}

/// How often something may happen to one user, device or network.
pub(crate) struct Budget {
    pub(crate) what: &'static str,
    pub(crate) who: String,
    pub(crate) most: u32,
    pub(crate) within: Seconds,
}

impl Sum {
    /// Reads an event's `rowid` and `detail`.
    pub(super) fn read(row: &[sql::Value]) -> Result<Self> {
        let detail = column::<Option<String>>(row, 1)?.unwrap_or_default();
        let times = detail.split(' ').next().and_then(|word| word.parse().ok());
        Ok(Self {
            row: column(row, 0)?,
            times: times.unwrap_or(1),
        })
    }
}

impl Store<'_> {
    /// Inserts a few events in one statement.
    pub(crate) fn record(&self, notes: &[Note<'_>], at: Seconds, address: &str) -> Result<()> {
        if notes.is_empty() {
            return Ok(());
        }

        let row = |note: &Note<'_>| {
            let user = note.user.map(|user| user.to_string()).unwrap_or_default();
            let what = note.what.name();
            let Note {
                device,
                client,
                detail,
                ..
            } = note;
            to_columns(&[&at, &what, &user, device, client, &address, detail])
        };

        let sql = format!(
            "INSERT INTO event (at, what, user, device, client, address, detail) VALUES {}",
            rows_of(7, notes.len())
        );
        self.write(&sql, notes.iter().flat_map(row).collect())
    }

    /// The last `limit` events that pass the filter, for all users or for this one, oldest first.
    pub(crate) fn events(
        &self,
        user: Option<UserId>,
        filter: &EventFilter,
        most: u32,
    ) -> Result<Vec<Event>> {
        let tests: [(_, Option<&dyn ToColumn>); 4] = [
            ("user =", user.as_ref().map(|user| user as _)),
            ("what =", filter.what.as_ref().map(|what| what as _)),
            ("client =", filter.client.as_ref().map(|client| client as _)),
            ("at <=", filter.until.as_ref().map(|until| until as _)),
        ];

        let mut condition = "true".to_owned();
        let mut values = vec![&most as &dyn ToColumn, &filter.skip];
        for (test, value) in tests {
            if let Some(value) = value {
                values.push(value);
                condition += &format!(" AND {test} ?{}", values.len());
            }
        }

        self.last_events(&condition, &values)
    }

    /// The last `limit` events that are about this application and no user, except an operator's changes of it.
    pub(crate) fn complaints(&self, app: &str, most: u32) -> Result<Vec<Event>> {
        let condition =
            "user = '' AND client = ?3 AND what NOT IN ('app-added', 'app-changed', 'app-removed')";
        self.last_events(condition, &[&most, &0_u32, &app])
    }

    /// The first of `values` is how many, and the second how many of the newest to leave out.
    fn last_events(&self, condition: &str, values: Values<'_>) -> Result<Vec<Event>> {
        let sql = format!(
            "SELECT at, what, coalesce((SELECT name FROM user WHERE id = event.user), event.user), device, client, address, detail
             FROM event WHERE {condition} ORDER BY at DESC, rowid DESC LIMIT ?1 OFFSET ?2"
        );
        let mut events = self.rows(&sql, values, |row| {
            // Events have no MAC, and they go to an operator's terminal.
            let text =
                |at| column::<Option<String>>(row, at).map(|text| text.as_deref().map(visible));
            Ok(Event {
                at: column(row, 0)?,
                what: text(1)?.unwrap_or_default(),
                user: text(2)?.unwrap_or_default(),
                device: text(3)?,
                client: text(4)?,
                address: text(5)?.unwrap_or_default(),
                detail: text(6)?,
            })
        })?;

        events.reverse();
        Ok(events)
    }

    /// The right and the wrong PINs of a period.
    pub(crate) fn count_pins(&self, from: Seconds, until: Seconds) -> Result<(u32, u32)> {
        let sql = "SELECT count(*) FILTER (WHERE what = 'login'), count(*) FILTER (WHERE what IN ('wrong-pin', 'locked'))
                   FROM event WHERE at >= ?1 AND at < ?2";
        let read = |row: &[sql::Value]| Ok((column(row, 0)?, column(row, 1)?));
        Ok(self
            .rows(sql, &[&from, &until], read)?
            .pop()
            .unwrap_or_default())
    }

    /// Counts the rows that have the user and the kind of `event`.
    pub(crate) fn count_events(&self, note: &Note<'_>, since: Seconds) -> Result<u32> {
        self.value(
            "SELECT count(*) FROM event WHERE user = ?1 AND at >= ?2 AND what = ?3",
            &[&note.user, &since, &note.what.name()],
        )
    }

    /// The latest row that says the same as `event`. With an `address`, it must also have come from there.
    pub(crate) fn last_alike(
        &self,
        note: &Note<'_>,
        address: Option<&str>,
        since: Seconds,
    ) -> Result<Option<Sum>> {
        let sql = "SELECT rowid, detail FROM event WHERE user = ?1 AND at >= ?2 AND what = ?3
                   AND coalesce(device, '') = coalesce(?4, '') AND coalesce(client, '') = coalesce(?5, '')
                   AND address = coalesce(?6, address) ORDER BY at DESC, rowid DESC LIMIT 1";
        let what = note.what.name();
        let values: Values<'_> = &[
            &note.user,
            &since,
            &what,
            &note.device,
            &note.client,
            &address,
        ];

        Ok(self.rows(sql, values, Sum::read)?.pop())
    }

    /// Counts one more event. The row keeps the time of the first, and its `detail` has the count and the time of the last.
    pub(crate) fn add_to(&self, sum: &Sum, at: Seconds) -> Result<()> {
        let detail = format!("{} times until {}", sum.times.saturating_add(1), moment(at));
        self.run(
            "UPDATE event SET detail = ?2 WHERE rowid = ?1",
            &[&sum.row, &detail],
        )
    }

    pub(crate) fn has_event(
        &self,
        user: UserId,
        what: What,
        from: Seconds,
        to: Seconds,
    ) -> Result<bool> {
        let sql = "SELECT 1 FROM event WHERE user = ?1 AND at BETWEEN ?3 AND ?4 AND what = ?2 ORDER BY at DESC LIMIT 1";
        Ok(!self
            .column::<bool>(sql, &[&user, &what.name(), &from, &to])?
            .is_empty())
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
        self.column(sql, &[&user, &from, &to])
    }

    pub(crate) fn left_of(&self, budget: &Budget, now: Seconds) -> Result<u32> {
        let sql = "SELECT count(*) FROM spent WHERE who = ?1 AND what = ?2 AND expires > ?3";
        Ok(budget
            .most
            .saturating_sub(self.value(sql, &[&budget.who, &budget.what, &now])?))
    }

    /// Whether anything is spent of any of these few quotas, which are all of one kind.
    pub(crate) fn is_any_spent(&self, budgets: &[Budget], now: Seconds) -> Result<bool> {
        let Some(first) = budgets.first() else {
            return Ok(false);
        };

        let sql = format!(
            "SELECT count(*) FROM spent WHERE who IN ({}) AND what = ?1 AND expires > ?2",
            places(3, budgets.len())
        );
        let mut values: Vec<&dyn ToColumn> = vec![&first.what, &now];
        values.extend(budgets.iter().map(|one| &one.who as &dyn ToColumn));
        self.value(&sql, &values)
    }

    /// Only what has a `receipt` can be refunded.
    pub(crate) fn spend(&self, budget: &Budget, now: Seconds, receipt: Option<Hash>) -> Result<()> {
        let sql = "INSERT INTO spent (what, who, at, expires, receipt) VALUES (?1, ?2, ?3, ?4, ?5)";
        self.run(
            sql,
            &[
                &budget.what,
                &budget.who,
                &now,
                &(now + budget.within),
                &receipt,
            ],
        )
    }

    /// How much of the quota was spent after this receipt. `None` if the receipt was never spent, or has been refunded.
    pub(crate) fn spent_after(&self, budget: &Budget, receipt: Hash) -> Result<Option<u32>> {
        let sql = "SELECT (SELECT count(*) FROM spent later WHERE who = ?1 AND what = ?2 AND later.rowid > own.rowid)
                   FROM spent own WHERE who = ?1 AND what = ?2 AND receipt = ?3";
        Ok(self
            .column(sql, &[&budget.who, &budget.what, &receipt])?
            .pop())
    }

    pub(crate) fn refund(&self, budget: &Budget, receipt: Hash) -> Result<()> {
        let sql = "DELETE FROM spent WHERE who = ?1 AND what = ?2 AND receipt = ?3";
        self.run(sql, &[&budget.who, &budget.what, &receipt])
    }

    /// What was spent of `old` counts against `new` from now on.
    pub(crate) fn hand_on(&self, old: &Budget, new: &Budget) -> Result<()> {
        let sql = "UPDATE spent SET who = ?3 WHERE who = ?1 AND what = ?2";
        self.run(sql, &[&old.who, &old.what, &new.who])
    }

    pub(crate) fn refill(&self, budget: &Budget) -> Result<()> {
        self.run(
            "DELETE FROM spent WHERE who = ?1 AND what = ?2",
            &[&budget.who, &budget.what],
        )
    }

    /// The announcement, or else the invitation, that has been due longest.
    pub(crate) fn due_letter(&self, is_invitation: bool, now: Seconds) -> Result<Option<Letter>> {
        let filter =
            format!("WHERE (device IS NULL) = {is_invitation} AND due <= ?1 ORDER BY due LIMIT 1");
        Ok(self.select(&filter, &[&now])?.pop())
    }

    /// Some of the emails that an operator's command took before `made_until`, and of those that are due after
    /// `due_after`.
    pub(crate) fn held_letters(
        &self,
        made_until: Seconds,
        due_after: Seconds,
    ) -> Result<Vec<Letter>> {
        let filter = format!("WHERE (due IS NULL AND made_at <= ?1) OR due > ?2 LIMIT {AT_ONCE}");
        self.select(&filter, &[&made_until, &due_after])
    }

    pub(crate) fn count_letters(&self) -> Result<u32> {
        self.value("SELECT count(*) FROM outbox", &[])
    }

    pub(crate) fn save_letter(&self, letter: &Letter) -> Result<()> {
        self.put(letter)
    }

    /// Saves the emails in one statement, so pass only a few at a time.
    pub(crate) fn save_letters(&self, letters: &[Letter]) -> Result<()> {
        self.put_all(letters)
    }

    pub(crate) fn drop_letter(&self, id: LetterId) -> Result<()> {
        self.run("DELETE FROM outbox WHERE id = ?1", &[&id])
    }

    pub(crate) fn save_batch(&self, batch: &Batch) -> Result<()> {
        self.put(batch)
    }

    pub(crate) fn batch(&self, number: i64) -> Result<Option<Batch>> {
        self.one_with("number", &number)
    }

    /// The batch with the highest number.
    pub(crate) fn last_batch(&self) -> Result<Option<Batch>> {
        Ok(self.select("ORDER BY number DESC LIMIT 1", &[])?.pop())
    }

    pub(crate) fn drop_batch(&self, number: i64) -> Result<()> {
        self.run("DELETE FROM import WHERE number = ?1", &[&number])
    }

    /// `None` until the first clean-up or restore.
    pub(crate) fn epoch(&self) -> Option<Epoch> {
        self.epoch.get()
    }

    pub(crate) fn draw_epoch(&self) -> Result<()> {
        self.epoch.set(Some(Epoch(random())));
        self.run("UPDATE meta SET epoch = ?1", &[&self.epoch()])
    }

    pub(crate) fn restored_at(&self) -> Result<Option<Seconds>> {
        self.value("SELECT restored_at FROM meta", &[])
    }

    /// The lists of revocations that have not been read since the restore.
    pub(crate) fn awaited_lists(&self) -> Result<Vec<String>> {
        self.value("SELECT awaited FROM meta", &[])
    }

    pub(crate) fn await_lists(&self, lists: Vec<String>) -> Result<()> {
        self.run(
            "UPDATE meta SET awaited = ?1 WHERE awaited != ?1",
            &[&lists],
        )
    }
}
