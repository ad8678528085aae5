//! A login: challenge, answer, and the count of wrong PINs.
//!
//! The order matters. The device's signature is checked first, so only the device's holder can spend a try. Then the
//! try is recorded as wrong. Only then is the pairing computed, so neither a crash nor a race gives a free guess.

use aws_lc_rs::signature::{ECDSA_P256_SHA256_FIXED, UnparsedPublicKey};
use base::{Hash, Hex};
use mpin::server::Login as Verdict;
use mpin::{Challenge, Claim, Day, Identity, LoginPoint, Suite};
use serde::{Deserialize, Serialize};

use crate::api::{Accepted, Begin, Begun, Finish, Purpose, signed_text};
use crate::devices::Device;
use crate::invitations::{SHORT_LIFE, Use};
use crate::mail::Mail;
use crate::users::User;
use crate::{Browser, DAY, HOUR, Login, Refusal, Result, Seconds, Secret};

const MOST_IN_A_ROW: u32 = 3;
/// Stops an attacker who guesses twice a day, between the owner's logins.
const MOST_LATELY: u32 = 10;
pub(crate) const LATELY: Seconds = 30 * DAY;
/// The time allowed to answer a challenge.
pub(crate) const ANSWER_WITHIN: Seconds = 30;

/// A login in progress. The device carries it as its login id.
#[derive(Serialize, Deserialize)]
struct Pending {
    identity: Hash,
    user: String,
    #[serde(with = "hex::serde")]
    public_key: Vec<u8>,
    purpose: Purpose,
    day: Option<u32>,
    u: Hex<48>,
    y: Hex<32>,
    expires: Seconds,
}

/// The result of a correct PIN.
#[derive(Debug, Default)]
pub struct Finished {
    pub accepted: Accepted,
    /// The browser's new session.
    pub session: Option<Secret>,
    /// Announces a new device.
    pub mail: Option<Mail>,
    /// A device was added or removed, so the D-TAs need an update.
    pub devices_changed: bool,
}

impl Login<'_> {
    pub fn begin(&self, begin: Begin, browser: &Browser) -> Result<Begun> {
        let (user, _) = self.recognise(&self.settings.master, &begin.device)?;
        self.check_purpose(&begin.purpose, &user, browser)?;
        if begin.day.is_some_and(|day| day != self.today()) {
            return Err(Refusal::Expired.into());
        }
        let y = Hex(<Challenge>::random()
            .map_err(|_| Refusal::Unavailable)?
            .to_be_bytes());
        let pending = Pending {
            identity: Hex(*begin.device.identity().as_bytes()),
            user: user.id,
            public_key: begin.device.public_key,
            purpose: begin.purpose,
            day: begin.day,
            u: begin.u,
            y,
            expires: self.now + ANSWER_WITHIN,
        };
        Ok(Begun {
            login: self.store.fleeting.pack("login", &pending, pending.expires),
            y,
        })
    }

    pub fn finish(&self, finish: &Finish, browser: &Browser) -> Result<Finished> {
        let pending: Pending = self
            .store
            .fleeting
            .unpack("login", &finish.login, self.now)
            .ok_or(Refusal::Expired)?;
        let identity = Identity::from_bytes(pending.identity.0);
        let signed = signed_text(&finish.login, &identity, &pending.u, &pending.y, &finish.v);
        UnparsedPublicKey::new(&ECDSA_P256_SHA256_FIXED, &pending.public_key)
            .verify(signed.as_bytes(), &finish.signature.0)
            .map_err(|_| Refusal::BadSignature)?;
        let (user, device) =
            self.usable(&self.settings.master, &identity.to_string(), &pending.user)?;
        self.check_purpose(&pending.purpose, &user, browser)?;
        let pairing = self
            .pairing(&pending, &identity, &finish.v)
            .ok_or(Refusal::Malformed)?;
        self.answer_once(pending.y, pending.expires)?;
        self.try_pin(&user, &device, pairing, |finished| {
            self.fulfil(&pending.purpose, (&user, &device), browser, finished)
        })
    }

    /// Spends a try on `pairing`. If the PIN is right, refunds the try in the same transaction as `reward`.
    pub(crate) fn try_pin(
        &self,
        user: &User,
        device: &Device,
        pairing: impl FnOnce() -> Verdict,
        reward: impl FnOnce(&mut Finished) -> Result<()>,
    ) -> Result<Finished> {
        let identity = &device.identity;
        let lately = self.count(
            "SELECT count(*) FROM wrong_pin WHERE device = ? AND at > ?",
            (identity, self.now - LATELY),
        )?;
        let left = MOST_IN_A_ROW
            .saturating_sub(device.wrong_in_a_row)
            .min(MOST_LATELY.saturating_sub(lately))
            .checked_sub(1)
            .ok_or(Refusal::Locked)?;
        self.atomically(|| {
            self.run("INSERT INTO wrong_pin VALUES (?, ?)", (identity, self.now))?;
            self.run(
                "UPDATE device SET wrong_in_a_row = wrong_in_a_row + 1, state = iif(?, \
                 'locked', state) WHERE identity = ?",
                (left == 0, identity),
            )
        })?;
        if pairing() == Verdict::BadPin {
            let refusal = if left == 0 {
                Refusal::Locked
            } else {
                Refusal::WrongPin { left }
            };
            self.note(&refusal.code(), &user.id, Some(identity), None)?;
            return Err(refusal.into());
        }
        self.atomically(|| {
            self.run(
                "DELETE FROM wrong_pin WHERE rowid = (SELECT max(rowid) FROM wrong_pin \
                 WHERE device = ?)",
                [identity],
            )?;
            let mut finished = self.welcome(user, device)?;
            reward(&mut finished)?;
            Ok(finished)
        })
    }

    pub(crate) fn answer_once(&self, challenge: Hash, expires: Seconds) -> Result<()> {
        let mut answered = self.store.answered.borrow_mut();
        // Keep entries beyond their expiry, in case the clock is set back.
        while answered
            .first()
            .is_some_and(|(expired, _)| expired + HOUR < self.now)
        {
            answered.pop_first();
        }
        if answered.insert((expires, challenge)) {
            Ok(())
        } else {
            Err(Refusal::Expired.into())
        }
    }

    /// Prepares the pairing. `None` if a point is invalid or a required permit is missing.
    fn pairing(
        &self,
        pending: &Pending,
        identity: &Identity,
        v: &Hex<48>,
    ) -> Option<impl FnOnce() -> Verdict> {
        let (u, v) = (
            LoginPoint::from_compressed(&pending.u.0).ok()?,
            LoginPoint::from_compressed(&v.0).ok()?,
        );
        let claim = match pending.day {
            Some(day) => Claim::with_permit(Suite::Ro, identity, Day::new(day)),
            None => Claim::without_permit(Suite::Ro, identity),
        };
        // Use the day on which the login began: midnight may have passed since.
        let day = Day::new(pending.day.unwrap_or(self.today()));
        let verifier = &self.settings.master.verifier;
        let opened = verifier
            .open_with(&claim, day, u, Challenge::from_be_bytes(&pending.y.0).ok()?)
            .ok()?;
        Some(move || verifier.finish(opened, &v))
    }

    /// Records the login and collects the news. A first login completes the enrolment.
    fn welcome(&self, user: &User, device: &Device) -> Result<Finished> {
        let identity = &device.identity;
        let mut finished = Finished::default();
        if device.last_login.is_none() {
            let redirect = self.column::<Option<String>>(
                "DELETE FROM invitation WHERE device = ? RETURNING redirect",
                [identity],
            )?;
            finished.accepted.redirect = redirect
                .into_iter()
                .flatten()
                .find(|to| {
                    self.settings
                        .apps
                        .iter()
                        .any(|app| app.addresses().any(|known| known == to))
                })
                .map(Secret);
            finished.mail = Mail::new_device(user, device, &self.settings.page);
            finished.devices_changed = true;
            self.run(
                "INSERT INTO news SELECT identity, ?1 FROM device WHERE user = ?2 AND state \
                 = 'active' AND identity != ?1",
                (identity, &user.id),
            )?;
            self.note("enrolled", &user.id, Some(identity), None)?;
        }
        for new in self.column::<String>(
            "DELETE FROM news WHERE device = ? RETURNING about",
            [identity],
        )? {
            finished.accepted.new_devices.extend(self.device(&new)?);
        }
        finished.accepted.name.clone_from(&user.name);
        finished.accepted.wrong = device.wrong_in_a_row;
        self.run("UPDATE device SET wrong_in_a_row = 0, state = 'active', last_login = ? WHERE identity = ?", (self.now, identity))?;
        self.note("login", &user.id, Some(identity), None)?;
        Ok(finished)
    }

    /// Runs every check that could refuse a correct PIN, before a try is spent.
    fn check_purpose(&self, purpose: &Purpose, user: &User, browser: &Browser) -> Result<()> {
        match purpose {
            Purpose::SignIn {
                request: Some(request),
            } => self.held_request(request, browser)?.expect_user(user),
            Purpose::Remove { devices, .. } => self.own_devices(user, devices).map(drop),
            _ => Ok(()),
        }
    }

    fn fulfil(
        &self,
        purpose: &Purpose,
        (user, device): (&User, &Device),
        browser: &Browser,
        finished: &mut Finished,
    ) -> Result<()> {
        let code = |purpose| {
            let code = Secret::short();
            self.keep_code(&code, purpose, user, &device.identity, SHORT_LIFE)
                .map(|()| Some(code))
        };
        match purpose {
            Purpose::SignIn { request } => {
                let (cookie, session) = self.begin_session(device, browser)?;
                finished.session = Some(cookie);
                finished.accepted.onward = request
                    .as_ref()
                    .map(|request| self.pack_onward(request, &session));
            }
            Purpose::AddDevice => {
                finished.accepted.code = code(Use::Enrol)?;
                finished.accepted.url = finished
                    .accepted
                    .code
                    .as_ref()
                    .map(|code| self.address_of(code, user));
            }
            Purpose::GetPassword => finished.accepted.code = code(Use::Password)?,
            Purpose::Remove { devices, lost } => {
                for gone in self.own_devices(user, devices)? {
                    self.end(&gone, *lost)?;
                }
                finished.devices_changed = true;
            }
        }
        Ok(())
    }

    fn own_devices(&self, user: &User, identities: &[Hash]) -> Result<Vec<Device>> {
        identities
            .iter()
            .map(|identity| {
                Ok(self
                    .device(&identity.to_string())?
                    .filter(|device| device.user == user.id)
                    .ok_or(Refusal::Malformed)?)
            })
            .collect()
    }
}
