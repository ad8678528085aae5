//! Supports MIRACL's browser client, unpatched.
//!
//! The client always registers on BN254CX, which no D-TA supports. That registration gets a public point in place of a
//! share and serves only as an invitation. At the first login, the client is told to register again on BLS12-381. It
//! does so automatically, with the PIN just typed.
//!
//! These devices sign nothing, so a thief of the server share can forge one. They therefore have their own master key,
//! get no session, and cannot invite a PIN page device.

use base::{Hash, Hex};
use mpin::server::{DeviceKey, PendingLogin};
use mpin::{Claim, Day, Encoding, LoginPoint, Suite};
use serde_json::json;

use crate::api::DeviceName;
use crate::invitations::{Open, SHORT_LIFE, Use};
use crate::mail::Mail;
use crate::pin::ANSWER_WITHIN;
use crate::settings::{App, Master};
use crate::{DAY, Login, MINUTE, Refusal, Result, Seconds, Secret, random};

/// The length of a public key on BN254CX.
const FIRST_KEY_BYTES: usize = 128;
const MOST_PENDING: usize = 10_000;

pub(crate) struct Pending {
    device: DeviceName,
    /// Whether this login requests a code to enrol another device.
    for_code: bool,
    /// `None` on BN254CX.
    login: Option<PendingLogin>,
    v: Vec<u8>,
    expires: Seconds,
}

pub struct Registration {
    pub mpin_id: Hex<32>,
    /// The client uses this to fetch its shares. `None` on BN254CX.
    pub voucher: Option<String>,
}

pub enum Authenticated {
    /// The activation token for the registration on BLS12-381.
    RegisterAgain(Secret),
    Token(Secret, Option<Mail>),
}

impl Login<'_> {
    /// Exchanges an invitation or a quick code for an activation token.
    pub fn stock_confirm(&self, name: &str, code: &Secret) -> Result<Secret> {
        let open = self
            .open_code_of(name, code, Use::Enrol)
            .or_else(|_| self.open_code_of(name, code, Use::QuickCode))?;
        self.exchange(&open, Secret::long(), Use::Activation, SHORT_LIFE)
    }

    pub fn stock_register(
        &self,
        name: &str,
        token: &Secret,
        public_key: Vec<u8>,
        label: &str,
    ) -> Result<Registration> {
        let open = self.open_code_of(name, token, Use::Activation)?;
        let device = DeviceName::new(&open.user.id, public_key).ok_or(Refusal::Malformed)?;
        let mut voucher = None;
        if device.public_key.len() == FIRST_KEY_BYTES {
            self.exchange(&open, as_code(&device), Use::FirstLogin, DAY)?;
        } else {
            device_key(&device)?;
            self.atomically(|| {
                // The token is single-use. The device claims a successor that nobody knows.
                let successor =
                    self.exchange(&open, Secret::long(), Use::Activation, SHORT_LIFE)?;
                self.claim(
                    &self.open_code(&successor, Use::Activation)?,
                    self.stock()?,
                    &device,
                    label,
                )
            })?;
            voucher = Some(self.store.fleeting.pack(
                "shares",
                &(device.identity().to_string(), &open.user.id),
                self.now + MINUTE,
            ));
        }
        Ok(Registration {
            mpin_id: device.mpin_id,
            voucher,
        })
    }

    /// The identity whose shares `voucher` fetches, until that device first logs in.
    pub fn stock_shares(&self, voucher: &str) -> Result<String> {
        let (identity, user): (String, String) = self
            .store
            .fleeting
            .unpack("shares", voucher, self.now)
            .ok_or(Refusal::Expired)?;
        match self.usable(self.stock()?, &identity, &user)?.1.last_login {
            None => Ok(identity),
            Some(_) => Err(Refusal::Expired.into()),
        }
    }

    /// Returns `y`, in the length that the client's curve requires.
    pub fn stock_pass1(&self, device: DeviceName, u: &[u8], for_code: bool) -> Result<Vec<u8>> {
        let (login, y) = if device.public_key.len() == FIRST_KEY_BYTES {
            self.open_code(&as_code(&device), Use::FirstLogin)?;
            (None, [[0; 16], random().0].concat())
        } else {
            self.recognise(self.stock()?, &device)?;
            let claim = Claim::without_permit(Suite::Milagro, &device.identity());
            let login = self
                .stock()?
                .verifier
                .open(&claim, Day::new(self.today()), point(u)?)
                .map_err(|_| Refusal::Unavailable)?;
            let y = [&[0; 16][..], &login.challenge().to_be_bytes()].concat();
            (Some(login), y)
        };
        let mut pending = self.store.stock_logins.borrow_mut();
        pending.retain(|_, one| one.expires > self.now);
        if pending.len() >= MOST_PENDING {
            return Err(Refusal::TooMany.into());
        }
        pending.insert(
            base::sha256(&device.mpin_id.0),
            Pending {
                device,
                for_code,
                login,
                v: Vec::new(),
                expires: self.now + ANSWER_WITHIN,
            },
        );
        Ok(y)
    }

    /// Takes `V`, and returns the ticket for the verdict.
    pub fn stock_pass2(&self, mpin_id: &Hex<32>, v: Vec<u8>) -> Result<Hash> {
        if v.len() > 97 {
            return Err(Refusal::Malformed.into());
        }
        let (pending, ticket) = (self.take_pending(&base::sha256(&mpin_id.0))?, random());
        self.store
            .stock_logins
            .borrow_mut()
            .insert(ticket, Pending { v, ..pending });
        Ok(ticket)
    }

    pub fn stock_authenticate(&self, app: &App, ticket: &Hash) -> Result<Authenticated> {
        let pending = self.take_pending(ticket)?;
        let Some(login) = pending.login else {
            let open = self.open_code(&as_code(&pending.device), Use::FirstLogin)?;
            return self
                .exchange(&open, Secret::long(), Use::Activation, MINUTE)
                .map(Authenticated::RegisterAgain);
        };
        let (master, key, v) = (
            self.stock()?,
            device_key(&pending.device)?,
            point(&pending.v)?,
        );
        let (user, device) = self.recognise(master, &pending.device)?;
        let finished = self.try_pin(
            &user,
            &device,
            || master.verifier.finish_for(login, &v, &key),
            |_| Ok(()),
        )?;
        let (id, expires) = (random::<32>(), self.now + MINUTE);
        // Applications see the signed token, so it must not be exchangeable for a code.
        let token = match pending.for_code {
            true => self.store.fleeting.pack(
                "quick code",
                &(id, expires, &device.identity, &user.id),
                expires,
            ),
            false => {
                let claims = json!({
                    "iss": self.settings.issuer, "aud": app.id, "sub": user.name,
                    "iat": self.now, "exp": expires, "jti": id,
                });
                self.settings.id_tokens.sign(app.algorithm, &claims)?
            }
        };
        Ok(Authenticated::Token(Secret(token), finished.mail))
    }

    /// A code for another device, and how long it is valid.
    pub fn stock_quick_code(&self, token: &Secret) -> Result<(Secret, Seconds)> {
        let (id, expires, identity, user): (Hash, Seconds, String, String) = self
            .store
            .fleeting
            .unpack("quick code", &token.0, self.now)
            .ok_or(Refusal::Expired)?;
        self.answer_once(id, expires)?;
        let ((user, _), code) = (
            self.usable(self.stock()?, &identity, &user)?,
            Secret::short(),
        );
        self.keep_code(&code, Use::QuickCode, &user, &identity, SHORT_LIFE)?;
        Ok((code, SHORT_LIFE))
    }

    fn exchange(&self, old: &Open, new: Secret, purpose: Use, life: Seconds) -> Result<Secret> {
        self.atomically(|| {
            self.use_up(old)?;
            self.keep_code(&new, purpose, &old.user, &old.made_by, life)
        })?;
        Ok(new)
    }

    fn take_pending(&self, key: &Hash) -> Result<Pending> {
        Ok(self
            .store
            .stock_logins
            .borrow_mut()
            .remove(key)
            .filter(|pending| pending.expires > self.now)
            .ok_or(Refusal::Expired)?)
    }

    fn stock(&self) -> Result<&Master> {
        Ok(self.settings.stock.as_ref().ok_or(Refusal::NotFound)?)
    }
}

/// Nothing can be verified on BN254CX, so the device name itself serves as the code.
fn as_code(device: &DeviceName) -> Secret {
    Secret(device.identity().to_string())
}

fn device_key(device: &DeviceName) -> Result<DeviceKey> {
    Ok(DeviceKey::decode(Encoding::Milagro, &device.public_key).map_err(|_| Refusal::Malformed)?)
}

fn point(bytes: &[u8]) -> Result<LoginPoint> {
    Ok(LoginPoint::decode(Encoding::Milagro, bytes).map_err(|_| Refusal::Malformed)?)
}
