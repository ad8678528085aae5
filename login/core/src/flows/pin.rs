//! A login of the page or of `dta device`: challenge, answer and verdict.
//!
//! The order matters. The device's signature is checked first, so only the device's holder can spend an attempt. Its
//! proof of `x` is next, so the attempt tests this device's PIN and nobody else's. Then the attempt is recorded as
//! wrong. Only then is the pairing computed, so neither a crash nor a race gives a free guess.

use aws_lc_rs::signature::{ECDSA_P256_SHA256_FIXED, UnparsedPublicKey};
use base::Hex;
use mpin::server::{Login as Verdict, PendingLogin};
use mpin::{Challenge, Claim, Day, KnowledgeProof, LoginPoint, Suite};
use serde::{Deserialize, Serialize};

use crate::api::{Begin, Begun, DeviceName, Finish, Purpose, signed_text};
use crate::events::What;
use crate::ids::{DeviceId, MasterId, UserId};
use crate::proof::tries::{ANSWER_WITHIN, Paired, Proof, Spent, Try};
use crate::secrets::Label;
use crate::settings::{Master, Settings};
use crate::{Browser, Finished, Login, Refusal, Result, Seconds};

/// A login in progress. The device carries it as its login id.
#[derive(Serialize, Deserialize)]
pub(super) struct Pending {
    pub(super) identity: DeviceId,
    pub(super) user: UserId,
    pub(super) master: MasterId,
    #[serde(with = "hex::serde")]
    pub(super) public_key: Vec<u8>,
    /// With `public_key`, it hashes to `identity`. A verifier of 0.6.0 leaves it out.
    mpin_id: Option<Hex<32>>,
    pub(super) purpose: Purpose,
    day: Option<u32>,
    u: Hex<48>,
    y: Hex<32>,
    expires: Seconds,
}

/// A device's answer to the challenge, whose attempt is recorded as wrong.
pub struct Counted {
    spent: Spent,
    purpose: Purpose,
    master: MasterId,
    opened: PendingLogin,
    v: LoginPoint,
}

/// An answer whose pairing has been computed.
pub struct Tested {
    paired: Paired,
    purpose: Purpose,
}

impl Counted {
    /// Computes the pairing. `settings` are those under which the attempt was counted.
    pub fn test(self, settings: &Settings) -> Tested {
        let master = settings.masters().find(|master| master.id == self.master);
        let verdict = master.map_or(Verdict::BadPin, |master| {
            master.verifier.finish(self.opened, &self.v)
        });
        Tested {
            paired: self.spent.paired(verdict),
            purpose: self.purpose,
        }
    }
}

impl Tested {
    /// Call this once [`Login::conclude`] has succeeded and is durable. Otherwise the attempt of a correct PIN is left
    /// to [`Login::make_refunds`].
    pub fn settled(self) {
        self.paired.settled();
    }
}

impl Login<'_> {
    pub fn begin(&self, begin: Begin, browser: &Browser) -> Result<Begun> {
        let (user, device) = self.check_name(&self.settings.master, &begin.device)?;
        if begin.day.is_some_and(|day| day != self.today()) {
            return Err(Refusal::Expired.into());
        }

        let y = Hex(<Challenge>::random()
            .map_err(|_| Refusal::Unavailable)?
            .to_be_bytes());
        let pending = Pending {
            identity: device.identity,
            user: user.id,
            master: device.master,
            public_key: begin.device.public_key,
            mpin_id: Some(begin.device.mpin_id),
            purpose: begin.purpose,
            day: begin.day,
            u: begin.u,
            y,
            expires: self.now + ANSWER_WITHIN,
        };
        self.check_purpose(&pending, browser)?;

        Ok(Begun {
            login: self
                .fleeting()
                .pack(Label::Login, &pending, pending.expires),
            y,
            takes_proof: true,
        })
    }

    /// Checks all of an answer but its PIN, and spends an attempt.
    pub fn count(&self, finish: &Finish, browser: &Browser) -> Result<Counted> {
        let pending = self.pending(&finish.login)?;
        let signed = signed_text(
            &finish.login,
            &pending.identity.into(),
            &pending.u,
            &pending.y,
            &finish.v,
        );
        UnparsedPublicKey::new(&ECDSA_P256_SHA256_FIXED, &pending.public_key)
            .verify(signed.as_bytes(), &finish.signature.0)
            .map_err(|_| Refusal::BadSignature)?;

        self.check_purpose(&pending, browser)?;

        let master = self
            .key_of(&self.settings.master, pending.master)
            .ok_or(Refusal::Removed)?;
        let (opened, v) = self
            .reopen(master, &pending, &finish.v)
            .ok_or(Refusal::Malformed)?;

        let is_valid = |proof: Hex<64>| {
            KnowledgeProof::from_bytes(&proof.0)
                .is_ok_and(|proof| opened.check_proof(&proof, finish.login.as_bytes()).is_ok())
        };
        let attempt = Try {
            device: pending.identity,
            user: pending.user,
            challenge: pending.y,
            expires: pending.expires,
            proof: finish.proof.map_or(Proof::Missing, |_| Proof::Checked),
            displaces: self.named_by(browser)?.map(|session| session.user),
        };

        if !finish.proof.is_none_or(is_valid) {
            return self.refuse(&attempt, Refusal::BadProof, What::BadProof);
        }

        Ok(Counted {
            spent: self.count_try(master, attempt)?,
            master: master.id,
            purpose: pending.purpose,
            opened,
            v,
        })
    }

    /// Refuses a wrong PIN. If the PIN was correct, refunds the attempt and carries out the login's purpose.
    ///
    /// A device that `goes_onward` follows a redirect at once. If nothing stands in the way, its sign-in gets the
    /// application's code in place of a value for [`Self::onward`].
    pub fn conclude(
        &self,
        tested: &Tested,
        browser: &Browser,
        goes_onward: bool,
    ) -> Result<Finished> {
        let judged = self.judge(&self.settings.master, &tested.paired, |who, finished| {
            self.fulfil(&tested.purpose, who, browser, goes_onward, finished)
        });
        judged.map(|(finished, ())| finished)
    }

    /// Unpacks a login id, and checks that its public key is its device's. The MAC does not show that, because an
    /// attacker with the signing key and a backup can forge one.
    fn pending(&self, login_id: &str) -> Result<Pending> {
        let pending: Pending = self
            .fleeting()
            .unpack(Label::Login, login_id, self.now)
            .ok_or(Refusal::Expired)?;

        let name = pending.mpin_id.map(|mpin_id| DeviceName {
            mpin_id,
            public_key: pending.public_key.clone(),
        });
        match name {
            Some(name) if name.id() == pending.identity && name.user() == pending.user => {
                Ok(pending)
            }
            Some(_) => Err(Refusal::BadSignature.into()),
            None if self.another_verifier_trusts_macs()? => Ok(pending),
            None => Err(Refusal::Expired.into()),
        }
    }

    /// The server's side of the login, and `V`. `None` if a point is invalid or a required permit is missing.
    fn reopen(
        &self,
        master: &Master,
        pending: &Pending,
        v: &Hex<48>,
    ) -> Option<(PendingLogin, LoginPoint)> {
        let u = LoginPoint::from_compressed(&pending.u.0).ok()?;
        let v = LoginPoint::from_compressed(&v.0).ok()?;

        let identity = &pending.identity.into();
        let claim = match pending.day {
            Some(day) => Claim::with_permit(Suite::Ro, identity, Day::new(day)),
            None => Claim::without_permit(Suite::Ro, identity),
        };

        // Use the day on which the login began: midnight may have passed since.
        let day = Day::new(pending.day.unwrap_or(self.today()));
        let y = Challenge::from_be_bytes(&pending.y.0).ok()?;
        Some((master.verifier.open_with(&claim, day, u, y).ok()?, v))
    }
}
