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
use mpin::server::MiraclDeviceKey;
use mpin::{ChallengeScalar, Day, Encoding, IdentityClaim, LoginPoint, Suite};
use serde::{Deserialize, Serialize};
use serde_json::json;

use crate::access::{AccessFlow, SHORT_CODE_LIFETIME, ValidSingleUseCode};
use crate::api::DeviceName;
use crate::events::LoginEventKind;
use crate::ids::{DeviceId, SessionId, UserId};
use crate::proof::pin_attempts::{CHALLENGE_TIMEOUT, KnowledgeProofStatus, PinAttempt};
use crate::records::CodePurpose;
use crate::secrets::MacLabel;
use crate::settings::RegisteredApp;
use crate::store::SessionSelector;
use crate::{
    DAY, Error, LoginContext, LoginRefusal, MINUTE, OAuthErrorCode, Result, Seconds, SecretText,
    random,
};

/// The length of a public key on BN254CX.
const BN254CX_KEY_LEN: usize = 128;
const SIGNATURE_LIFETIME: Seconds = 5 * MINUTE;
/// The length of a SHA-512 hash in hex.
const MAX_HASH_LEN: usize = 128;

pub struct MiraclRegistration {
    pub mpin_id: Hex<32>,
    /// The client uses this to fetch its shares. `None` on BN254CX.
    pub voucher: Option<String>,
}

/// The client cannot carry a login's state from one call to the next.
#[derive(Serialize, Deserialize)]
struct MiraclLoginState {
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
pub struct MiraclSignature {
    mpin_id: Hex<32>,
    #[serde(with = "hex::serde")]
    public_key: Vec<u8>,
    hash: String,
    #[serde(with = "hex::serde")]
    u: Vec<u8>,
    #[serde(with = "hex::serde")]
    v: Vec<u8>,
}

pub enum MiraclLoginOutcome {
    /// The activation token for the registration on BLS12-381.
    RegisterAgain(SecretText),
    /// The token, and whether this login completed an enrolment.
    Token(SecretText, bool),
}

impl LoginContext<'_> {
    /// Exchanges an invitation or a quick code for an activation token.
    pub fn miracl_confirm(&self, name: &str, code: &SecretText) -> Result<SecretText> {
        let open =
            || self.validate_as_either(name, code, [CodePurpose::Enrol, CodePurpose::QuickCode]);
        self.with_code(open, |locked, ValidSingleUseCode { code, .. }| {
            let token = SecretText::random_long();
            let owner = locked.owner_of(&code)?;
            owner.advance(&code, &token, CodePurpose::Activation, SHORT_CODE_LIFETIME)?;
            Ok(token)
        })
    }

    pub fn miracl_register(
        &self,
        name: &str,
        token: &SecretText,
        public_key: Vec<u8>,
        label: &str,
    ) -> Result<MiraclRegistration> {
        let open = || {
            self.validate_as_either(
                name,
                token,
                [CodePurpose::Activation, CodePurpose::Registration],
            )
        };
        self.with_code(open, |locked, ValidSingleUseCode { code, user }| {
            let owner = locked.owner_of(&code)?;
            let device = DeviceName::new(user.id, public_key);

            let mut voucher = None;
            if device.public_key.len() != BN254CX_KEY_LEN {
                // A key that does not decode could never log in, so it must not claim the invitation.
                device_key(&device)?;
                // The token is single-use. The device claims a successor that nobody knows.
                let claimed = owner.advance(
                    &code,
                    &SecretText::random_long(),
                    CodePurpose::Claimed,
                    SHORT_CODE_LIFETIME,
                )?;
                self.claim_invitation(&claimed, self.miracl_master()?, &device, label)?;
                voucher = Some(self.era_key().pack(
                    MacLabel::Shares,
                    &(device.id(), user.id),
                    self.now + MINUTE,
                ));
            } else if code.purpose == CodePurpose::Activation {
                // A registration token must not lead back to `FirstLogin`, or the enrolment could renew itself.
                owner.advance(&code, &as_code(&device), CodePurpose::FirstLogin, DAY)?;
            } else {
                return Err(LoginRefusal::UnknownCode.into());
            }

            Ok(MiraclRegistration {
                mpin_id: device.mpin_id,
                voucher,
            })
        })
    }

    /// The device whose shares `voucher` fetches, and its user, until that device first logs in.
    pub fn miracl_shares(&self, voucher: &str) -> Result<(DeviceId, UserId)> {
        let (identity, user) = self
            .era_key()
            .unpack(MacLabel::Shares, voucher, self.now)
            .ok_or(LoginRefusal::Expired)?;

        // With the shares, a thief of the device's token could find its PIN offline. So the voucher ends with the
        // enrolment.
        match self
            .check_device(self.miracl_master()?, identity, user)?
            .1
            .last_login
        {
            None => Ok((identity, user)),
            Some(_) => Err(LoginRefusal::Expired.into()),
        }
    }

    /// Returns `y`, in the length that the client's curve requires.
    pub fn miracl_pass1(&self, device: DeviceName, u: &[u8], for_code: bool) -> Result<Vec<u8>> {
        let (opened, y) = if device.public_key.len() == BN254CX_KEY_LEN {
            self.validate_code(&as_code(&device), CodePurpose::FirstLogin)?;
            (None, [[0; 16], random().0].concat())
        } else {
            self.check_named_device(self.miracl_master()?, &device)?;
            let y = <ChallengeScalar>::random()
                .map_err(|_| LoginRefusal::Unavailable)?
                .to_be_bytes();
            let u = point(u)?.to_compressed();
            (Some((Hex(u), Hex(y))), [&[0; 16][..], &y].concat())
        };

        let ticket = base::sha256(&device.mpin_id.0);
        let login = MiraclLoginState {
            device,
            for_code,
            opened,
            v: Vec::new(),
            expires: self.now + CHALLENGE_TIMEOUT,
        };
        self.save_miracl_login(&ticket, &login)?;
        Ok(y)
    }

    /// Takes `V`, and returns the ticket for the verdict.
    pub fn miracl_pass2(&self, mpin_id: &Hex<32>, v: Vec<u8>) -> Result<Hash> {
        // `V` is stored before it is decoded, so bound it. An uncompressed point of BLS12-381, the larger curve, has 97
        // bytes.
        if v.len() > 97 {
            return Err(LoginRefusal::Malformed.into());
        }
        let login = self.take_miracl_login(&base::sha256(&mpin_id.0))?;
        let ticket = random();
        self.save_miracl_login(&ticket, &MiraclLoginState { v, ..login })?;
        Ok(ticket)
    }

    pub fn miracl_authenticate(
        &self,
        app: &RegisteredApp,
        ticket: &Hash,
    ) -> Result<MiraclLoginOutcome> {
        let pending = self.take_miracl_login(ticket)?;
        let Some((u, y)) = pending.opened else {
            let open = || self.validate_code(&as_code(&pending.device), CodePurpose::FirstLogin);
            return self.with_code(open, |locked, ValidSingleUseCode { code, .. }| {
                let token = SecretText::random_long();
                let owner = locked.owner_of(&code)?;
                owner.advance(&code, &token, CodePurpose::Registration, MINUTE)?;
                Ok(MiraclLoginOutcome::RegisterAgain(token))
            });
        };

        let master = self.miracl_master()?;
        let key = device_key(&pending.device)?;
        let v = point(&pending.v)?;
        let (user, device) = self.check_named_device(master, &pending.device)?;
        // No such name is accepted, but an earlier release may have left one.
        if self.is_a_sub(&user.name)? {
            return Err(LoginRefusal::OtherUser.into());
        }

        let claim = IdentityClaim::without_permit(Suite::Milagro, &pending.device.identity());
        let login = LoginPoint::from_compressed(&u.0)
            .ok()
            .zip(ChallengeScalar::from_be_bytes(&y.0).ok())
            .and_then(|(u, y)| {
                master
                    .verifier
                    .open_with(&claim, Day::new(self.today()), u, y)
                    .ok()
            })
            .ok_or(LoginRefusal::Unavailable)?;

        let attempt = PinAttempt {
            device: device.identity,
            user: user.id,
            challenge: y,
            expires: pending.expires,
            proof: KnowledgeProofStatus::NotNeeded,
            displaces: None,
        };
        // A login also finishes an enrolment, so the application's groups count only after the PIN.
        let spent = self.count_attempt(master, attempt)?;
        let paired = spent.with_verdict(master.verifier.finish_for(login, &v, &key));

        // Applications see the signed token, so it must not be exchangeable for a code.
        let (finished, token) = match pending.for_code {
            true => self.apply_verdict(master, &paired, |who, _| {
                let named = (who.issue_approval()?, device.identity, user.id);
                let token = self
                    .era_key()
                    .pack(MacLabel::QuickCode, &named, self.now + MINUTE);
                Ok(SecretText(token))
            })?,
            false => {
                let (finished, token) = self.apply_verdict(master, &paired, |who, _| {
                    who.enter(app, AccessFlow::Miracl)?.issue_miracl_token()
                })?;
                (finished, token.sign(self.settings)?)
            }
        };

        paired.mark_settled();
        Ok(MiraclLoginOutcome::Token(token, finished.devices_changed))
    }

    /// A signature is a one-pass login over a hash, so each call tests a PIN. It works once, since a replay would clear
    /// the wrong PINs in a row. Returns the certificate.
    pub fn miracl_verify(
        &self,
        app: &RegisteredApp,
        signature: MiraclSignature,
        time: u32,
    ) -> Result<SecretText> {
        if !AccessFlow::MiraclSign.is_enabled_for(app) {
            return Err(OAuthErrorCode::UnauthorizedClient
                .because("this application needs may_sign and stock"));
        }

        let MiraclSignature {
            mpin_id,
            public_key,
            hash,
            u,
            v,
        } = signature;
        let message = hex::decode(&hash)
            .ok()
            .filter(|_| hash.len() <= MAX_HASH_LEN);
        let message = message.ok_or_else(|| {
            Error::Mistake("hash must be at most 128 hexadecimal digits".to_owned())
        })?;

        // The record that stops a replay is deleted after `expires`, so an older signature must be refused. The
        // client's clock may be a minute ahead.
        let expires = Seconds::from(time) + SIGNATURE_LIFETIME;
        if !(Seconds::from(time) - MINUTE..expires).contains(&self.now) {
            return Err(Error::Mistake(
                "timestamp must be within the last five minutes, in seconds".to_owned(),
            ));
        }

        let master = self.miracl_master()?;
        let name = DeviceName {
            mpin_id,
            public_key,
        };
        let key = device_key(&name)?;
        let u = point(&u)?;
        let v = point(&v)?;
        let (user, device) = self.check_named_device(master, &name)?;

        let claim = IdentityClaim::without_permit(Suite::Milagro, &name.identity());
        let y = ChallengeScalar::of_one_pass(time, &u, &message);
        let attempt = PinAttempt {
            device: device.identity,
            user: user.id,
            // A one-pass login has no challenge from the verifier, so `U` identifies a replay.
            challenge: base::sha256(&u.to_compressed()),
            expires,
            proof: KnowledgeProofStatus::NotNeeded,
            displaces: None,
        };
        let login = master
            .verifier
            .open_with(&claim, Day::new(self.today()), u, y)
            .map_err(|_| LoginRefusal::Unavailable)?;

        self.check_before_pin(device.identity, user.id, app, AccessFlow::MiraclSign)?;
        let spent = self.count_attempt(master, attempt)?;
        let paired = spent.with_verdict(master.verifier.finish_for(login, &v, &key));

        let (_, certificate) = self.apply_verdict(master, &paired, |who, _| {
            let admitted = who.enter(app, AccessFlow::MiraclSign)?;
            admitted.record_event(LoginEventKind::Signed)?;
            admitted.issue_certificate(&hash)
        })?;

        paired.mark_settled();
        certificate.sign(self.settings)
    }

    /// A code for another device, and how long it is valid.
    pub fn miracl_quick_code(&self, token: &SecretText) -> Result<(SecretText, Seconds)> {
        let (sid, identity, user): (SessionId, _, _) = self
            .era_key()
            .unpack(MacLabel::QuickCode, &token.0, self.now)
            .ok_or(LoginRefusal::Expired)?;

        self.with_user_lock(user, |locked| {
            let who = locked.recognise(self.miracl_master()?, identity)?;

            // The token's MAC may be forged, so the device's approval must be in the database. Ending the approval
            // makes the token single-use.
            self.find_approval(sid, identity, None)?
                .ok_or(LoginRefusal::Expired)?;
            self.store.end_sessions(SessionSelector::One(user, sid))?;
            Ok((
                who.issue_enrolment_code(CodePurpose::QuickCode)?,
                SHORT_CODE_LIFETIME,
            ))
        })
    }

    /// Stores the login under a keyed hash of its ticket, and encrypted for that hash. Whoever knew the device's name
    /// could lock the device.
    fn save_miracl_login(&self, ticket: &Hash, login: &MiraclLoginState) -> Result<()> {
        let key = self.era_key();
        let user = login.device.user();
        let hash = key.tag(MacLabel::Ticket, &[&ticket.to_string()]);
        let plain = json!(login).to_string();
        let content = hex::encode(key.encrypt(MacLabel::MiraclLogin, &[&hash], plain.as_bytes()));

        self.with_user_lock(user, |_| {
            self.store
                .save_miracl_login(&hash, user, &content, (self.now, login.expires))
        })
    }

    fn take_miracl_login(&self, ticket: &Hash) -> Result<MiraclLoginState> {
        let key = self.era_key();
        let hash = key.tag(MacLabel::Ticket, &[&ticket.to_string()]);
        let open = |content: String| {
            let plain =
                key.decrypt(MacLabel::MiraclLogin, &[&hash], &hex::decode(content).ok()?)?;
            serde_json::from_slice::<MiraclLoginState>(&plain).ok()
        };

        let login = self.store.take_miracl_login(&hash)?.and_then(open);
        Ok(login
            .filter(|login| login.expires > self.now)
            .ok_or(LoginRefusal::Expired)?)
    }

    fn validate_as_either(
        &self,
        name: &str,
        code: &SecretText,
        [one, other]: [CodePurpose; 2],
    ) -> Result<ValidSingleUseCode> {
        match self.validate_code_of_user(name, code, one) {
            Err(Error::Refused(_)) => self.validate_code_of_user(name, code, other),
            open => open,
        }
    }
}

/// Nothing can be verified on BN254CX, so the device name itself serves as the code.
fn as_code(device: &DeviceName) -> SecretText {
    SecretText(device.identity().to_string())
}

fn device_key(device: &DeviceName) -> Result<MiraclDeviceKey> {
    Ok(
        MiraclDeviceKey::decode(Encoding::Milagro, &device.public_key)
            .map_err(|_| LoginRefusal::Malformed)?,
    )
}

fn point(bytes: &[u8]) -> Result<LoginPoint> {
    Ok(LoginPoint::decode(Encoding::Milagro, bytes).map_err(|_| LoginRefusal::Malformed)?)
}
