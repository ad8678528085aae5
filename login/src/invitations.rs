//! Invitations and other single-use codes.
//!
//! Enrolling claims an invitation, but only the device's first login uses it up. So a lost reply does not waste the
//! invitation.

use serde::{Deserialize, Serialize};
use url::form_urlencoded;

use crate::api::{DeviceName, Invited};
use crate::settings::{App, Master};
use crate::users::{Person, User, is_address, shortened};
use crate::{DAY, Error, HOUR, Login, MINUTE, Refusal, Result, Seconds, Secret};

pub const LONGEST_LIFE: Seconds = 30 * DAY;
/// The lifetime of a typed code.
pub(crate) const SHORT_LIFE: Seconds = 5 * MINUTE;
/// How many times one invitation can fetch shares.
const MOST_ATTEMPTS: u32 = 5;
const MOST_DEVICES: usize = 50;
/// The minimum time between two mails to one user that unauthenticated callers can trigger.
const MAIL_PAUSE: Seconds = 10 * MINUTE;
const BY_MAIL: &str = "mail";

/// What a code can be used for.
#[derive(Clone, Copy)]
pub(crate) enum Use {
    Enrol,
    /// A password for RADIUS.
    Password,
    /// The steps of [`crate::stock`]. None of them enrols a PIN page device.
    QuickCode,
    Activation,
    FirstLogin,
}

impl Use {
    fn as_str(self) -> &'static str {
        match self {
            Self::Enrol => "enrol",
            Self::Password => "password",
            Self::QuickCode => "quick-code",
            Self::Activation => "activation",
            Self::FirstLogin => "first-login",
        }
    }
}

#[derive(Debug, Serialize, Deserialize)]
pub struct Invitation {
    pub user: User,
    pub url: Secret,
    pub expires: Seconds,
}

/// A site's request for an invitation, after it has verified the person.
pub struct Verified<'a> {
    pub name: &'a str,
    pub label: Option<&'a str>,
    pub redirect: Option<&'a str>,
    pub expires: Option<Seconds>,
}

/// A code that is currently valid.
pub(crate) struct Open {
    hash: String,
    pub(crate) user: User,
    pub(crate) made_by: String,
    label: Option<String>,
}

impl Login<'_> {
    /// An operator's invitation. It replaces the user's previous one.
    pub fn invite(&self, user: User, life: Seconds) -> Result<Invitation> {
        self.invite_by(user, "operator", life)
    }

    /// Invites every user who has never had a device and has no invitation.
    pub fn invite_newcomers(&self, life: Seconds) -> Result<Vec<Invitation>> {
        let sql = "SELECT id FROM user WHERE disabled_at IS NULL
                   AND NOT EXISTS (SELECT 1 FROM device WHERE user = id AND last_login IS NOT NULL)
                   AND NOT EXISTS (SELECT 1 FROM invitation WHERE user = id AND expires > ?) ORDER BY folded";
        self.atomically(|| {
            self.column::<String>(sql, [self.now])?
                .iter()
                .map(|id| self.invite(self.user(id)?, life))
                .collect()
        })
    }

    /// A site's invitation. Adds the user if the name is new.
    pub fn invite_verified(&self, app: &App, order: &Verified<'_>) -> Result<Invitation> {
        if !app.may_enrol {
            return Err(Error::OAuth(
                "unauthorized_client",
                "this application does not have may_enrol",
            ));
        }
        if order
            .redirect
            .is_some_and(|wanted| app.addresses().all(|known| known != wanted))
        {
            return Err(Error::Mistake(
                "redirectURI is not registered for this application".to_owned(),
            ));
        }
        let by = format!("app:{}", app.id);
        self.atomically(|| {
            let user = match self.find_user(order.name)? {
                Some(user) => user,
                None => self.save(&Person {
                    name: order.name.to_owned(),
                    email: is_address(order.name).then(|| order.name.to_owned()),
                    ..Person::default()
                })?,
            };
            let invitation = self.invite_by(
                user,
                &by,
                order
                    .expires
                    .map_or(HOUR, |time| time.saturating_sub(self.now)),
            )?;
            self.run(
                "UPDATE invitation SET label = ?, redirect = ? WHERE user = ? AND made_by = ?",
                (
                    order.label.map(shortened),
                    order.redirect,
                    &invitation.user.id,
                    &by,
                ),
            )?;
            Ok(invitation)
        })
    }

    /// Invites someone who types a name or mail address on the page. The page does not learn whether an invitation was
    /// created.
    pub fn invite_by_mail(&self, typed: &str) -> Result<Option<Invitation>> {
        let Some(user) = self
            .meant_by(typed)?
            .filter(|user| user.email.is_some() && !user.disabled)
        else {
            return Ok(None);
        };
        let lately = self.count(
            "SELECT count(*) FROM invitation WHERE user = ? AND made_by = ? AND made_at > ?",
            (&user.id, BY_MAIL, self.now - MAIL_PAUSE),
        )?;
        (lately == 0 && self.mail_enrols(&user)?)
            .then(|| self.invite_by(user, BY_MAIL, HOUR))
            .transpose()
    }

    /// Reading an invitation does not use it: mail scanners open every link.
    pub fn invited(&self, code: &Secret) -> Result<Invited> {
        let Open { user, label, .. } = self.open_code(code, Use::Enrol)?;
        Ok(Invited {
            user: user.id,
            name: user.name,
            label,
            pin_digits: self.settings.pin_digits,
        })
    }

    /// Lets `device` claim the invitation. Its shares may be handed out after this.
    pub fn enrol(&self, code: &Secret, device: &DeviceName, label: &str) -> Result<()> {
        if device.public_key.len() != 65 {
            return Err(Refusal::Malformed.into());
        }
        self.claim(
            &self.open_code(code, Use::Enrol)?,
            &self.settings.master,
            device,
            label,
        )
    }

    /// Checks the user's one-time password, and uses it up.
    pub fn redeem_password(&self, app: &App, name: &str, password: &Secret) -> Result<()> {
        if !app.radius {
            return Err(Error::OAuth(
                "unauthorized_client",
                "this application does not have radius",
            ));
        }
        let open = self.open_code_of(name, password, Use::Password)?;
        self.atomically(|| {
            self.use_up(&open)?;
            self.note(
                "password-used",
                &open.user.id,
                Some(&open.made_by),
                Some(&app.id),
            )
        })
    }

    pub(crate) fn claim(
        &self,
        open: &Open,
        master: &Master,
        device: &DeviceName,
        label: &str,
    ) -> Result<()> {
        let identity = device.identity().to_string();
        // A second share for a known identity would reveal the PIN to a thief of its token.
        if device.user() != open.user.id || self.device(&identity)?.is_some() {
            return Err(Refusal::Malformed.into());
        }
        if self
            .devices(&open.user.id)?
            .iter()
            .filter(|device| device.is_active())
            .count()
            >= MOST_DEVICES
        {
            return Err(Refusal::TooManyDevices.into());
        }
        self.atomically(|| {
            self.run(
                "DELETE FROM device WHERE identity = (SELECT device FROM invitation WHERE \
                 hash = ?)",
                [&open.hash],
            )?;
            self.run(
                "UPDATE invitation SET device = ?, attempts = attempts + 1 WHERE hash = ?",
                (&identity, &open.hash),
            )?;
            self.run(
                "INSERT INTO device (identity, user, label, master, added_by, enrolled_at) \
                 VALUES (?, ?, ?, ?, ?, ?)",
                (
                    &identity,
                    &open.user.id,
                    shortened(label),
                    &master.id,
                    &open.made_by,
                    self.now,
                ),
            )
        })
    }

    /// Stores `code`, replacing any code that its creator gave this user before.
    pub(crate) fn keep_code(
        &self,
        code: &Secret,
        purpose: Use,
        user: &User,
        made_by: &str,
        life: Seconds,
    ) -> Result<()> {
        let (hash, expires) = (self.hash_of(code, purpose), self.now + life);
        let bond = self
            .settings
            .key
            .tag(&["bond", &hash, &user.id, &expires.to_string()]);
        self.atomically(|| {
            self.run(
                "DELETE FROM invitation WHERE user = ? AND purpose = ? AND made_by = ?",
                (&user.id, purpose.as_str(), made_by),
            )?;
            self.run(
                "INSERT INTO invitation (hash, bond, user, purpose, made_by, made_at, \
                 expires) VALUES (?, ?, ?, ?, ?, ?, ?)",
                (
                    hash,
                    bond,
                    &user.id,
                    purpose.as_str(),
                    made_by,
                    self.now,
                    expires,
                ),
            )
        })
    }

    pub(crate) fn open_code(&self, code: &Secret, purpose: Use) -> Result<Open> {
        let hash = self.hash_of(code, purpose);
        let sql = "SELECT bond, user, expires, made_by, label FROM invitation WHERE hash = ? AND expires > ? AND attempts < ?";
        let found = self.row(sql, (&hash, self.now, MOST_ATTEMPTS), |row| {
            <(String, String, Seconds, String, _)>::try_from(row)
        })?;
        let (bond, user, expires, made_by, label) = found.ok_or(Refusal::UnknownCode)?;
        let user = self.user(&user)?;
        let is_ours = self
            .settings
            .key
            .vouches(&bond, &["bond", &hash, &user.id, &expires.to_string()]);
        if !is_ours || user.disabled || (made_by == BY_MAIL && !self.mail_enrols(&user)?) {
            return Err(Refusal::UnknownCode.into());
        }
        Ok(Open {
            hash,
            user,
            made_by,
            label,
        })
    }

    /// An open code, if it belongs to the named user.
    pub(crate) fn open_code_of(&self, name: &str, code: &Secret, purpose: Use) -> Result<Open> {
        let open = self.open_code(code, purpose)?;
        match self.meant_by(name)? {
            Some(user) if user.id == open.user.id => Ok(open),
            _ => Err(Refusal::UnknownCode.into()),
        }
    }

    pub(crate) fn use_up(&self, open: &Open) -> Result<()> {
        self.run("DELETE FROM invitation WHERE hash = ?", [&open.hash])
    }

    fn invite_by(&self, user: User, made_by: &str, life: Seconds) -> Result<Invitation> {
        if user.disabled {
            return Err(Error::Mistake(format!("{} is disabled", user.name)));
        }
        if !(1..=LONGEST_LIFE).contains(&life) {
            return Err(Error::Mistake(
                "an invitation must expire within the next 30 days".to_owned(),
            ));
        }
        let code = Secret::long();
        self.atomically(|| {
            self.keep_code(&code, Use::Enrol, &user, made_by, life)?;
            self.note("invited", &user.id, None, Some(made_by))
        })?;
        Ok(Invitation {
            url: self.address_of(&code, &user),
            user,
            expires: self.now + life,
        })
    }

    /// The code follows the `#`, so no browser sends it.
    pub(crate) fn address_of(&self, code: &Secret, user: &User) -> Secret {
        // MIRACL's client also reads the user from the URL, after a question mark.
        let named = self.settings.stock.as_ref().map(|_| {
            format!(
                "?user_id={}&",
                form_urlencoded::byte_serialize(user.name.as_bytes()).collect::<String>()
            )
        });
        Secret(format!(
            "{}/#{}code={}",
            self.settings.page,
            named.unwrap_or_default(),
            code.0
        ))
    }

    fn mail_enrols(&self, user: &User) -> Result<bool> {
        Ok(self.settings.mail_recovery || self.devices(&user.id)?.is_empty())
    }

    fn hash_of(&self, code: &Secret, purpose: Use) -> String {
        self.settings
            .key
            .tag(&["invitation", purpose.as_str(), &code.as_meant().0])
    }
}
