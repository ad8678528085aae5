//! Supports MIRACL's browser client, unpatched.
//!
//! The client always registers on BN254CX, which no D-TA supports. That registration gets a public point in place of a
//! share and serves only as an invitation. At the first login, the client is told to register again on BLS12-381. It
//! does so automatically, with the PIN just typed.
//!
//! An enrolment only moves forward, so it cannot renew itself:
//!
//! ```text
//! Enrol or QuickCode -> Activation -> FirstLogin -> Registration -> Claimed
//!                                  \-- a client that begins on BLS12-381 --/
//! ```
//!
//! These devices sign nothing, so a thief of the server share can forge one. They therefore have their own master key,
//! get no session, and cannot invite a PIN page device.

use base::{Hash, Hex};
use mpin::server::DeviceKey;
use mpin::{Challenge, Claim, Day, Encoding, LoginPoint, Suite};
use serde::{Deserialize, Serialize};
use serde_json::json;

use crate::api::DeviceName;
use crate::id_tokens::Kind;
use crate::ids::{DeviceId, UserId};
use crate::invitations::{Open, SHORT_LIFE};
use crate::pin::{ANSWER_WITHIN, Proof, Try};
use crate::records::Use;
use crate::settings::{App, Master};
use crate::{DAY, Error, Login, MINUTE, Refusal, Result, Seconds, Secret, random};

/// The length of a public key on BN254CX.
const FIRST_KEY_BYTES: usize = 128;
const SIGNATURE_LIFE: Seconds = 5 * MINUTE;
/// That of SHA-512, in hex.
const LONGEST_HASH: usize = 128;

pub struct Registration {
    pub mpin_id: Hex<32>,
    /// The client uses this to fetch its shares. `None` on BN254CX.
    pub voucher: Option<String>,
}

/// The client cannot carry a login's state from one call to the next.
#[derive(Serialize, Deserialize)]
struct StockLogin {
    device: DeviceName,
    /// Whether this login requests a code to enrol another device.
    for_code: bool,
    /// `U` and `y`. `None` on BN254CX.
    opened: Option<(Hex<48>, Hex<32>)>,
    #[serde(with = "hex::serde")]
    v: Vec<u8>,
    expires: Seconds,
}

/// What the client's `sign` returns.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Signature {
    mpin_id: Hex<32>,
    #[serde(with = "hex::serde")]
    public_key: Vec<u8>,
    hash: String,
    #[serde(with = "hex::serde")]
    u: Vec<u8>,
    #[serde(with = "hex::serde")]
    v: Vec<u8>,
}

pub enum Authenticated {
    /// The activation token for the registration on BLS12-381.
    RegisterAgain(Secret),
    /// The token, and whether this login completed an enrolment.
    Token(Secret, bool),
}

impl Login<'_> {
    /// Exchanges an invitation or a quick code for an activation token.
    pub fn stock_confirm(&self, name: &str, code: &Secret) -> Result<Secret> {
        let open = || self.open_as_either(name, code, [Use::Enrol, Use::QuickCode]);
        self.with_code(open, |open| {
            let token = Secret::long();
            self.advance(&open.pass, &token, Use::Activation, SHORT_LIFE)?;
            Ok(token)
        })
    }

    pub fn stock_register(
        &self,
        name: &str,
        token: &Secret,
        public_key: Vec<u8>,
        label: &str,
    ) -> Result<Registration> {
        let open = || self.open_as_either(name, token, [Use::Activation, Use::Registration]);
        self.with_code(open, |Open { pass, user }| {
            let device = DeviceName::new(user.id, public_key);
            let mut voucher = None;
            if device.public_key.len() != FIRST_KEY_BYTES {
                device_key(&device)?;
                // The token is single-use. The device claims a successor that nobody knows.
                let claimed = self.advance(&pass, &Secret::long(), Use::Claimed, SHORT_LIFE)?;
                self.claim(&claimed, self.stock()?, &device, label)?;
                voucher = Some(self.fleeting().pack(
                    "shares",
                    &(device.id(), user.id),
                    self.now + MINUTE,
                ));
            } else if pass.purpose == Use::Activation {
                self.advance(&pass, &as_code(&device), Use::FirstLogin, DAY)?;
            } else {
                return Err(Refusal::UnknownCode.into());
            }
            Ok(Registration {
                mpin_id: device.mpin_id,
                voucher,
            })
        })
    }

    /// The device whose shares `voucher` fetches, and its user, until that device first logs in.
    pub fn stock_shares(&self, voucher: &str) -> Result<(DeviceId, UserId)> {
        let (identity, user) = self
            .fleeting()
            .unpack("shares", voucher, self.now)
            .ok_or(Refusal::Expired)?;
        match self.usable(self.stock()?, identity, user)?.1.last_login {
            None => Ok((identity, user)),
            Some(_) => Err(Refusal::Expired.into()),
        }
    }

    /// Returns `y`, in the length that the client's curve requires.
    pub fn stock_pass1(&self, device: DeviceName, u: &[u8], for_code: bool) -> Result<Vec<u8>> {
        let (opened, y) = if device.public_key.len() == FIRST_KEY_BYTES {
            self.open_code(&as_code(&device), Use::FirstLogin)?;
            (None, [[0; 16], random().0].concat())
        } else {
            self.recognise(self.stock()?, &device)?;
            let y = <Challenge>::random()
                .map_err(|_| Refusal::Unavailable)?
                .to_be_bytes();
            let u = point(u)?.to_compressed();
            (Some((Hex(u), Hex(y))), [&[0; 16][..], &y].concat())
        };
        let ticket = base::sha256(&device.mpin_id.0);
        let login = StockLogin {
            device,
            for_code,
            opened,
            v: Vec::new(),
            expires: self.now + ANSWER_WITHIN,
        };
        self.keep_stock_login(&ticket, &login)?;
        Ok(y)
    }

    /// Takes `V`, and returns the ticket for the verdict.
    pub fn stock_pass2(&self, mpin_id: &Hex<32>, v: Vec<u8>) -> Result<Hash> {
        if v.len() > 97 {
            return Err(Refusal::Malformed.into());
        }
        let (login, ticket) = (self.take_stock_login(&base::sha256(&mpin_id.0))?, random());
        self.keep_stock_login(&ticket, &StockLogin { v, ..login })?;
        Ok(ticket)
    }

    pub fn stock_authenticate(&self, app: &App, ticket: &Hash) -> Result<Authenticated> {
        let pending = self.take_stock_login(ticket)?;
        let Some((u, y)) = pending.opened else {
            let open = || self.open_code(&as_code(&pending.device), Use::FirstLogin);
            return self.with_code(open, |open| {
                let token = Secret::long();
                self.advance(&open.pass, &token, Use::Registration, MINUTE)?;
                Ok(Authenticated::RegisterAgain(token))
            });
        };
        let (master, key, v) = (
            self.stock()?,
            device_key(&pending.device)?,
            point(&pending.v)?,
        );
        let (user, device) = self.recognise(master, &pending.device)?;
        // No such name is accepted, but an earlier release may have left one.
        if self.is_a_sub(&user.name)? {
            return Err(Refusal::OtherUser.into());
        }
        let claim = Claim::without_permit(Suite::Milagro, &pending.device.identity());
        let login = LoginPoint::from_compressed(&u.0)
            .ok()
            .zip(Challenge::from_be_bytes(&y.0).ok())
            .and_then(|(u, y)| {
                master
                    .verifier
                    .open_with(&claim, Day::new(self.today()), u, y)
                    .ok()
            })
            .ok_or(Refusal::Unavailable)?;
        let (id, expires) = (random::<32>(), self.now + MINUTE);
        let attempt = Try {
            device: device.identity,
            user: user.id,
            receipt: y,
            expires: pending.expires,
            proof: Proof::NotNeeded,
            displaces: None,
        };
        let left = self.count_try(master, &attempt)?;
        let verdict = master.verifier.finish_for(login, &v, &key);
        let finished = self.judge(&attempt, (left, verdict), |_, _, _| Ok(()))?;
        // Applications see the signed token, so it must not be exchangeable for a code.
        let token = match pending.for_code {
            true => self.fleeting().pack(
                "quick code",
                &(id, expires, device.identity, user.id),
                expires,
            ),
            false if !self.lets_in(app, &user, device.identity)? => {
                return Err(Refusal::NotAllowed.into());
            }
            false => {
                let claims = json!({
                    "iss": self.settings.issuer, "aud": app.id, "sub": user.name,
                    "iat": self.now, "exp": expires, "jti": id,
                });
                self.settings
                    .id_tokens
                    .sign(app.algorithm, Kind::Identity, &claims)?
            }
        };
        Ok(Authenticated::Token(
            Secret(token),
            finished.devices_changed,
        ))
    }

    /// A signature is a one-pass login over a hash, so each call tests a PIN. It works once, since a replay would clear
    /// the wrong PINs in a row. Returns the certificate.
    pub fn stock_verify(&self, app: &App, signature: Signature, time: u32) -> Result<Secret> {
        if !app.may_sign || self.settings.stock_apps().all(|other| other.id != app.id) {
            return Err(Error::OAuth(
                "unauthorized_client",
                "this application needs may_sign and stock",
            ));
        }
        let Signature {
            mpin_id,
            public_key,
            hash,
            u,
            v,
        } = signature;
        let message = hex::decode(&hash)
            .ok()
            .filter(|_| hash.len() <= LONGEST_HASH);
        let message = message.ok_or_else(|| {
            Error::Mistake("hash must be at most 128 hexadecimal digits".to_owned())
        })?;
        let expires = Seconds::from(time) + SIGNATURE_LIFE;
        if !(Seconds::from(time) - MINUTE..expires).contains(&self.now) {
            return Err(Error::Mistake(
                "timestamp must be within the last five minutes, in seconds".to_owned(),
            ));
        }
        let (master, name) = (
            self.stock()?,
            DeviceName {
                mpin_id,
                public_key,
            },
        );
        let (key, u, v) = (device_key(&name)?, point(&u)?, point(&v)?);
        let (user, device) = self.recognise(master, &name)?;
        let (claim, y) = (
            Claim::without_permit(Suite::Milagro, &name.identity()),
            Challenge::of_one_pass(time, &u, &message),
        );
        let attempt = Try {
            device: device.identity,
            user: user.id,
            receipt: base::sha256(&u.to_compressed()),
            expires,
            proof: Proof::NotNeeded,
            displaces: None,
        };
        let login = master
            .verifier
            .open_with(&claim, Day::new(self.today()), u, y)
            .map_err(|_| Refusal::Unavailable)?;
        if !app.admits(&user) {
            return Err(Refusal::NotAllowed.into());
        }
        let left = self.count_try(master, &attempt)?;
        let verdict = master.verifier.finish_for(login, &v, &key);
        self.judge(&attempt, (left, verdict), |_, _, _| {
            self.note_routine("signed", user.id, Some(device.identity), Some(&app.id))
        })?;
        // Without a `sub`, no application can take it for a login.
        let claims = json!({
            "iss": self.settings.issuer, "aud": app.id, "signer": user.name, "hash": hash,
            "cAt": self.now, "exp": self.now + MINUTE,
        });
        Ok(Secret(self.settings.id_tokens.sign(
            app.algorithm,
            Kind::Certificate,
            &claims,
        )?))
    }

    /// A code for another device, and how long it is valid.
    pub fn stock_quick_code(&self, token: &Secret) -> Result<(Secret, Seconds)> {
        let (id, expires, identity, user) = self
            .fleeting()
            .unpack("quick code", &token.0, self.now)
            .ok_or(Refusal::Expired)?;
        self.as_user(user, || {
            self.store.answer_once(id, expires)?;
            let (_, device) = self.usable(self.stock()?, identity, user)?;
            Ok((self.short_code(&device, Use::QuickCode, None)?, SHORT_LIFE))
        })
    }

    /// Under a keyed hash of its ticket, and encrypted for that hash. Whoever knew the device's name could lock it.
    fn keep_stock_login(&self, ticket: &Hash, login: &StockLogin) -> Result<()> {
        let (key, user) = (self.fleeting(), login.device.user());
        let hash = key.tag(&["ticket", &ticket.to_string()]);
        let plain = json!(login).to_string();
        let content = hex::encode(key.seal(&["stock login", &hash], plain.as_bytes()));
        self.as_user(user, || {
            self.store
                .keep_stock_login(&hash, user, &content, (self.now, login.expires))
        })
    }

    fn take_stock_login(&self, ticket: &Hash) -> Result<StockLogin> {
        let key = self.fleeting();
        let hash = key.tag(&["ticket", &ticket.to_string()]);
        let open = |content: String| {
            let plain = key.open(&["stock login", &hash], &hex::decode(content).ok()?)?;
            serde_json::from_slice::<StockLogin>(&plain).ok()
        };
        let login = self.store.take_stock_login(&hash)?.and_then(open);
        Ok(login
            .filter(|login| login.expires > self.now)
            .ok_or(Refusal::Expired)?)
    }

    fn open_as_either(&self, name: &str, code: &Secret, [one, other]: [Use; 2]) -> Result<Open> {
        match self.open_code_of(name, code, one) {
            Err(Error::Refused(_)) => self.open_code_of(name, code, other),
            open => open,
        }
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
