//! Which devices are valid. Every session, code and token is checked against its device, so revoking the device ends
//! them all.

use rusqlite::Row;
use serde::{Deserialize, Serialize};

use crate::api::DeviceName;
use crate::settings::Master;
use crate::users::User;
use crate::{Error, Login, Refusal, Result, Seconds};

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum State {
    Active,
    /// Locked permanently after too many wrong PINs.
    Locked,
    /// Replaced or given up. Only `login.db` records this.
    Removed,
    /// Lost. The D-TAs record this too, so restoring an older `login.db` does not bring the device back.
    Revoked,
}

impl State {
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Active => "active",
            Self::Locked => "locked",
            Self::Removed => "removed",
            Self::Revoked => "revoked",
        }
    }
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Device {
    pub identity: String,
    pub user: String,
    pub label: String,
    pub state: State,
    /// `operator`, `mail`, `app:ID`, or the identity of another device.
    pub added_by: String,
    pub enrolled_at: Seconds,
    pub last_login: Option<Seconds>,
    pub wrong_in_a_row: u32,
    /// A D-TA has not confirmed its revocation yet.
    pub owed: bool,
    #[serde(skip)]
    master: String,
}

impl Device {
    fn read(row: &Row<'_>) -> rusqlite::Result<Self> {
        let state: String = row.get("state")?;
        Ok(Self {
            identity: row.get("identity")?,
            user: row.get("user")?,
            label: row.get("label")?,
            state: [State::Active, State::Locked, State::Removed]
                .into_iter()
                .find(|one| one.as_str() == state)
                .unwrap_or(State::Revoked),
            added_by: row.get("added_by")?,
            enrolled_at: row.get("enrolled_at")?,
            last_login: row.get("last_login")?,
            wrong_in_a_row: row.get("wrong_in_a_row")?,
            owed: row.get("owed")?,
            master: row.get("master")?,
        })
    }

    pub fn is_active(&self) -> bool {
        self.state == State::Active
    }

    /// Whether its user still sees it among their own devices.
    pub fn is_listed(&self) -> bool {
        matches!(self.state, State::Active | State::Locked)
    }
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Counts {
    pub users: u32,
    pub devices: u32,
    pub locked: u32,
    pub owed: u32,
    /// The time until which every device has permits. `None` if no device needs any.
    pub covered_until: Option<Seconds>,
}

impl Login<'_> {
    /// Every device that this user ever finished enrolling, oldest first.
    pub fn devices(&self, user: &str) -> Result<Vec<Device>> {
        self.rows(
            "SELECT * FROM device WHERE user = ? AND last_login IS NOT NULL ORDER BY rowid",
            [user],
            Device::read,
        )
    }

    pub fn device(&self, identity: &str) -> Result<Option<Device>> {
        self.row(
            "SELECT * FROM device WHERE identity = ?",
            [identity],
            Device::read,
        )
    }

    /// Ends a device and the codes it created. If it is `lost`, a revocation is queued for the D-TAs.
    pub fn end(&self, device: &Device, lost: bool) -> Result<()> {
        let (identity, state) = (
            &device.identity,
            if lost { State::Revoked } else { State::Removed },
        );
        if [state, State::Revoked].contains(&device.state) {
            return Ok(());
        }
        self.atomically(|| {
            self.run(
                "UPDATE device SET state = ?, owed = ? WHERE identity = ?",
                (state.as_str(), lost, identity),
            )?;
            self.run("DELETE FROM permit WHERE device = ?", [identity])?;
            self.run("DELETE FROM session WHERE device = ?", [identity])?;
            self.run(
                "DELETE FROM invitation WHERE user = ? AND made_by = ?",
                [&device.user, identity],
            )?;
            self.note(state.as_str(), &device.user, Some(identity), None)
        })
    }

    /// Applies a D-TA's revocations locally.
    pub fn heed_revocations(&self, identities: &[String]) -> Result<()> {
        self.atomically(|| {
            identities.iter().try_for_each(|identity| {
                self.device(identity)?
                    .map_or(Ok(()), |device| self.end(&device, true))
            })
        })
    }

    pub fn owed(&self, master: &str) -> Result<Vec<String>> {
        self.column(
            "SELECT identity FROM device WHERE owed AND master = ?",
            [master],
        )
    }

    /// Records that every D-TA has confirmed this revocation.
    pub fn settle(&self, identity: &str) -> Result<()> {
        self.run("UPDATE device SET owed = 0 WHERE identity = ?", [identity])
    }

    /// Cleans up after a break-in at the portal. Revokes each device that was enrolled or used in that period, and any
    /// devices it has added since. Also ends every session and invitation that the portal may have seen.
    pub fn clean(&self, from: Seconds, to: Seconds) -> Result<Vec<(User, Device)>> {
        let sql = "WITH RECURSIVE seen (id) AS (
                       SELECT identity FROM device WHERE enrolled_at BETWEEN ?1 AND ?2 OR last_login BETWEEN ?1 AND ?2
                       UNION SELECT device FROM event WHERE at BETWEEN ?1 AND ?2 AND what IN ('login', 'wrong-pin')
                       UNION SELECT identity FROM device, seen WHERE added_by = id AND enrolled_at >= ?1)
                   SELECT * FROM device WHERE identity IN seen AND state != 'revoked'";
        self.atomically(|| {
            self.run("DELETE FROM session WHERE began <= ?", [to])?;
            self.run("DELETE FROM invitation WHERE made_at <= ?", [to])?;
            self.run("DELETE FROM code", [])?;
            self.rows(sql, [from, to], Device::read)?
                .into_iter()
                .map(|device| {
                    self.end(&device, true)?;
                    Ok((self.user(&device.user)?, device))
                })
                .collect()
        })
    }

    pub fn counts(&self) -> Result<Counts> {
        let devices = |state: State| {
            self.count(
                "SELECT count(*) FROM device WHERE state = ? AND last_login IS NOT NULL",
                [state.as_str()],
            )
        };
        let stock = self.settings.stock.as_ref().map(|master| &master.id);
        Ok(Counts {
            users: self.count("SELECT count(*) FROM user WHERE disabled_at IS NULL", [])?,
            devices: devices(State::Active)?,
            locked: devices(State::Locked)?,
            owed: self.count(
                "SELECT count(*) FROM device WHERE owed AND master IN (?, ?)",
                (&self.settings.master.id, stock),
            )?,
            covered_until: self.covered_until()?,
        })
    }

    /// The device with this name, if it may log in.
    pub(crate) fn recognise(&self, master: &Master, name: &DeviceName) -> Result<(User, Device)> {
        self.usable(master, &name.identity().to_string(), &name.user())
    }

    /// `user` must not come from the device's row.
    pub(crate) fn usable(
        &self,
        master: &Master,
        identity: &str,
        user: &str,
    ) -> Result<(User, Device)> {
        let device = self
            .device(identity)?
            .filter(|device| device.user == user && device.master == master.id)
            .ok_or(Refusal::Removed)?;
        let user = self.user(user)?;
        let claims = || {
            self.count(
                "SELECT count(*) FROM invitation WHERE device = ? AND expires > ?",
                (identity, self.now),
            )
        };
        Err(Error::Refused(match device.state {
            State::Locked => Refusal::Locked,
            State::Removed => Refusal::Removed,
            State::Revoked => Refusal::Revoked,
            State::Active if user.disabled => Refusal::Disabled,
            State::Active if device.last_login.is_none() && claims()? == 0 => Refusal::Removed,
            State::Active => return Ok((user, device)),
        }))
    }
}
