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
//! These devices sign nothing, so an attacker with the server share can forge one. They therefore have their own master
//! key, get no session, and cannot invite a PIN page device.

use base::{Hash, Hex};
use mpin::server::DeviceKey;
use mpin::{Challenge, Claim, Day, Encoding, LoginPoint, Suite};
use serde::{Deserialize, Serialize};
use serde_json::json;

use crate::access::{Flow, Open, SHORT_LIFE};
use crate::api::DeviceName;
use crate::events::What;
use crate::ids::{DeviceId, SessionId, UserId};
use crate::proof::tries::{ANSWER_WITHIN, Proof, Try};
use crate::records::Use;
use crate::secrets::Label;
use crate::settings::App;
use crate::store::Sessions;
use crate::{DAY, Error, Login, MINUTE, OAuth, Refusal, Result, Seconds, Secret, random};

/// The length of a public key on BN254CX.
const FIRST_KEY_BYTES: usize = 128;
const SIGNATURE_LIFE: Seconds = 5 * MINUTE;
/// The length of a SHA-512 hash in hex.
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
        self.with_code(open, |locked, Open { code, .. }| {
            let token = Secret::long();
            let owner = locked.owner_of(&code)?;
            owner.advance(&code, &token, Use::Activation, SHORT_LIFE)?;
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
        self.with_code(open, |locked, Open { code, user }| {
            let owner = locked.owner_of(&code)?;
            let device = DeviceName::new(user.id, public_key);

            let mut voucher = None;
            if device.public_key.len() != FIRST_KEY_BYTES {
                device_key(&device)?;
                // The token is single-use. The device claims a successor that nobody knows.
                let claimed = owner.advance(&code, &Secret::long(), Use::Claimed, SHORT_LIFE)?;
                self.claim(&claimed, self.stock_master()?, &device, label)?;
                voucher = Some(self.fleeting().pack(
                    Label::Shares,
                    &(device.id(), user.id),
                    self.now + MINUTE,
                ));
            } else if code.purpose == Use::Activation {
                owner.advance(&code, &as_code(&device), Use::FirstLogin, DAY)?;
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
            .unpack(Label::Shares, voucher, self.now)
            .ok_or(Refusal::Expired)?;

        match self
            .check_device(self.stock_master()?, identity, user)?
            .1
            .last_login
        {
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
            self.check_name(self.stock_master()?, &device)?;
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
        let login = self.take_stock_login(&base::sha256(&mpin_id.0))?;
        let ticket = random();
        self.keep_stock_login(&ticket, &StockLogin { v, ..login })?;
        Ok(ticket)
    }

    pub fn stock_authenticate(&self, app: &App, ticket: &Hash) -> Result<Authenticated> {
        let pending = self.take_stock_login(ticket)?;
        let Some((u, y)) = pending.opened else {
            let open = || self.open_code(&as_code(&pending.device), Use::FirstLogin);
            return self.with_code(open, |locked, Open { code, .. }| {
                let token = Secret::long();
                let owner = locked.owner_of(&code)?;
                owner.advance(&code, &token, Use::Registration, MINUTE)?;
                Ok(Authenticated::RegisterAgain(token))
            });
        };

        let master = self.stock_master()?;
        let key = device_key(&pending.device)?;
        let v = point(&pending.v)?;
        let (user, device) = self.check_name(master, &pending.device)?;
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

        let attempt = Try {
            device: device.identity,
            user: user.id,
            challenge: y,
            expires: pending.expires,
            proof: Proof::NotNeeded,
            displaces: None,
        };
        // A login also finishes an enrolment, so the application's groups count only after the PIN.
        let spent = self.count_try(master, attempt)?;
        let paired = spent.paired(master.verifier.finish_for(login, &v, &key));

        // Applications see the signed token, so it must not be exchangeable for a code.
        let (finished, token) = match pending.for_code {
            true => self.judge(master, &paired, |who, _| {
                let named = (who.approval()?, device.identity, user.id);
                let token = self
                    .fleeting()
                    .pack(Label::QuickCode, &named, self.now + MINUTE);
                Ok(Secret(token))
            })?,
            false => {
                let (finished, token) = self.judge(master, &paired, |who, _| {
                    who.enter(app, Flow::Stock)?.stock_token()
                })?;
                (finished, token.sign(self.settings)?)
            }
        };

        paired.settled();
        Ok(Authenticated::Token(token, finished.devices_changed))
    }

    /// A signature is a one-pass login over a hash, so each call tests a PIN. It works once, since a replay would clear
    /// the wrong PINs in a row. Returns the certificate.
    pub fn stock_verify(&self, app: &App, signature: Signature, time: u32) -> Result<Secret> {
        if !Flow::StockSign.is_on_at(app, self) {
            return Err(
                OAuth::UnauthorizedClient.because("this application needs may_sign and stock")
            );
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

        let master = self.stock_master()?;
        let name = DeviceName {
            mpin_id,
            public_key,
        };
        let key = device_key(&name)?;
        let u = point(&u)?;
        let v = point(&v)?;
        let (user, device) = self.check_name(master, &name)?;

        let claim = Claim::without_permit(Suite::Milagro, &name.identity());
        let y = Challenge::of_one_pass(time, &u, &message);
        let attempt = Try {
            device: device.identity,
            user: user.id,
            challenge: base::sha256(&u.to_compressed()),
            expires,
            proof: Proof::NotNeeded,
            displaces: None,
        };
        let login = master
            .verifier
            .open_with(&claim, Day::new(self.today()), u, y)
            .map_err(|_| Refusal::Unavailable)?;

        self.check_before_the_pin(device.identity, user.id, app, Flow::StockSign)?;
        let spent = self.count_try(master, attempt)?;
        let paired = spent.paired(master.verifier.finish_for(login, &v, &key));

        let (_, certificate) = self.judge(master, &paired, |who, _| {
            let admitted = who.enter(app, Flow::StockSign)?;
            admitted.note(What::Signed)?;
            admitted.certificate(&hash)
        })?;

        paired.settled();
        certificate.sign(self.settings)
    }

    /// A code for another device, and how long it is valid.
    pub fn stock_quick_code(&self, token: &Secret) -> Result<(Secret, Seconds)> {
        let (sid, identity, user): (SessionId, _, _) = self
            .fleeting()
            .unpack(Label::QuickCode, &token.0, self.now)
            .ok_or(Refusal::Expired)?;

        self.as_user(user, |locked| {
            let who = locked.recognise(self.stock_master()?, identity)?;
            self.approval(sid, identity, None)?
                .ok_or(Refusal::Expired)?;
            self.store.end_sessions(Sessions::One(user, sid))?;
            Ok((who.enrolment_code(Use::QuickCode)?, SHORT_LIFE))
        })
    }

    /// Stores the login under a keyed hash of its ticket, and encrypted for that hash. Whoever knew the device's name
    /// could lock the device.
    fn keep_stock_login(&self, ticket: &Hash, login: &StockLogin) -> Result<()> {
        let key = self.fleeting();
        let user = login.device.user();
        let hash = key.tag(Label::Ticket, &[&ticket.to_string()]);
        let plain = json!(login).to_string();
        let content = hex::encode(key.seal(Label::StockLogin, &[&hash], plain.as_bytes()));

        self.as_user(user, |_| {
            self.store
                .keep_stock_login(&hash, user, &content, (self.now, login.expires))
        })
    }

    fn take_stock_login(&self, ticket: &Hash) -> Result<StockLogin> {
        let key = self.fleeting();
        let hash = key.tag(Label::Ticket, &[&ticket.to_string()]);
        let open = |content: String| {
            let plain = key.open(Label::StockLogin, &[&hash], &hex::decode(content).ok()?)?;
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
