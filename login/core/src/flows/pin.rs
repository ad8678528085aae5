//! A login of the page or of `dta device`: challenge, answer and verdict.
//!
//! The order matters. The device's signature is checked first, so only the device's holder can spend an attempt. Its
//! proof of `x` is next, so the attempt tests this device's PIN and nobody else's. Then the attempt is recorded as
//! wrong. Only then is the pairing computed, so neither a crash nor a race gives a free guess.

use aws_lc_rs::signature::{ECDSA_P256_SHA256_FIXED, UnparsedPublicKey};
use base::Hex;
use mpin::server::{LoginVerdict as Verdict, PendingLogin};
use mpin::{ChallengeScalar, Day, IdentityClaim, KnowledgeProof, LoginPoint, Suite};
use serde::{Deserialize, Serialize};

use crate::api::{
    BeginLoginRequest, DeviceName, FinishLoginRequest, LoginChallenge, PinPurpose, signed_text,
};
use crate::events::LoginEventKind;
use crate::ids::{DeviceId, MasterId, UserId};
use crate::proof::pin_attempts::{
    CHALLENGE_TIMEOUT, KnowledgeProofStatus, PinAttempt, PinAttemptVerdict, SpentPinAttempt,
};
use crate::secrets::MacLabel;
use crate::settings::{LoginMasterKey, LoginSettings};
use crate::{BrowserCookies, LoginContext, LoginRefusal, Result, Seconds, SuccessfulLogin};

/// A login in progress. The device carries it as its login id.
#[derive(Serialize, Deserialize)]
pub(super) struct LoginInProgress {
    pub(super) identity: DeviceId,
    pub(super) user: UserId,
    pub(super) master: MasterId,
    #[serde(with = "hex::serde")]
    pub(super) public_key: Vec<u8>,
    /// With `public_key`, it hashes to `identity`.
    mpin_id: Hex<32>,
    pub(super) purpose: PinPurpose,
    day: Option<u32>,
    u: Hex<48>,
    y: Hex<32>,
    expires: Seconds,
}

/// A device's answer to the challenge, whose attempt is recorded as wrong.
pub struct CountedPinAnswer {
    spent: SpentPinAttempt,
    purpose: PinPurpose,
    master: MasterId,
    opened: PendingLogin,
    v: LoginPoint,
}

/// An answer whose pairing has been computed.
pub struct TestedPinAnswer {
    paired: PinAttemptVerdict,
    purpose: PinPurpose,
}

impl CountedPinAnswer {
    /// Computes the pairing. `settings` are those under which the attempt was counted.
    pub fn test_pin(self, settings: &LoginSettings) -> TestedPinAnswer {
        let master = settings.masters().find(|master| master.id == self.master);
        // `count_answer` has checked the proof of `x`, so that a wrong one costs no attempt.
        let verdict = master.map_or(Verdict::BadPin, |master| {
            master.verifier.finish_unproven(self.opened, &self.v)
        });
        TestedPinAnswer {
            paired: self.spent.with_verdict(verdict),
            purpose: self.purpose,
        }
    }
}

impl TestedPinAnswer {
    /// Call this once [`LoginContext::conclude_login`] has succeeded and is durable. Otherwise the attempt of a correct PIN is left
    /// to [`LoginContext::apply_pending_refunds`].
    pub fn mark_settled(self) {
        self.paired.mark_settled();
    }
}

impl LoginContext<'_> {
    pub fn begin_login(
        &self,
        begin: BeginLoginRequest,
        browser: &BrowserCookies,
    ) -> Result<LoginChallenge> {
        let (user, device) = self.check_named_device(&self.settings.master, &begin.device)?;

        // A permit counts only on its own day, or a revoked device could go on using its last one.
        if begin.day.is_some_and(|day| day != self.today()) {
            return Err(LoginRefusal::Expired.into());
        }

        let y = Hex(<ChallengeScalar>::random()
            .map_err(|_| LoginRefusal::Unavailable)?
            .to_be_bytes());
        let pending = LoginInProgress {
            identity: device.identity,
            user: user.id,
            master: device.master,
            public_key: begin.device.public_key,
            mpin_id: begin.device.mpin_id,
            purpose: begin.purpose,
            day: begin.day,
            u: begin.u,
            y,
            expires: self.now + CHALLENGE_TIMEOUT,
        };
        self.check_purpose(&pending, browser)?;

        Ok(LoginChallenge {
            login: self
                .era_key()
                .pack(MacLabel::Login, &pending, pending.expires),
            y,
            takes_proof: true,
        })
    }

    /// Checks all of an answer but its PIN, and spends an attempt.
    pub fn count_answer(
        &self,
        finish: &FinishLoginRequest,
        browser: &BrowserCookies,
    ) -> Result<CountedPinAnswer> {
        let pending = self.unpack_login(&finish.login)?;
        let signed = signed_text(
            &finish.login,
            &pending.identity.into(),
            &pending.u,
            &pending.y,
            &finish.v,
        );

        // Without the signature, whoever knew a device's name could spend its attempts and lock it.
        UnparsedPublicKey::new(&ECDSA_P256_SHA256_FIXED, &pending.public_key)
            .verify(signed.as_bytes(), &finish.signature.0)
            .map_err(|_| LoginRefusal::BadSignature)?;

        // `begin_login` has checked this too, but the login id may be forged, or the purpose may have become impossible
        // since.
        self.check_purpose(&pending, browser)?;

        let master = self
            .find_master_key(&self.settings.master, pending.master)
            .ok_or(LoginRefusal::Removed)?;
        let (opened, v) = self
            .rebuild_server_login(master, &pending, &finish.v)
            .ok_or(LoginRefusal::Malformed)?;

        let is_valid = |proof: Hex<64>| {
            KnowledgeProof::from_bytes(&proof.0)
                .is_ok_and(|proof| opened.check_proof(&proof, finish.login.as_bytes()).is_ok())
        };
        let attempt = PinAttempt {
            device: pending.identity,
            user: pending.user,
            challenge: pending.y,
            expires: pending.expires,
            proof: finish.proof.map_or(KnowledgeProofStatus::Missing, |_| {
                KnowledgeProofStatus::Checked
            }),
            displaces: self.displaced_user(browser)?,
        };

        // Without a valid proof of `x`, an attacker could test the PIN of a stolen token through a device of their own.
        if !finish.proof.is_none_or(is_valid) {
            return self.refuse_before_pairing(
                &attempt,
                LoginRefusal::BadProof,
                LoginEventKind::BadProof,
            );
        }

        Ok(CountedPinAnswer {
            spent: self.count_attempt(master, attempt)?,
            master: master.id,
            purpose: pending.purpose,
            opened,
            v,
        })
    }

    /// Refuses a wrong PIN. If the PIN was correct, refunds the attempt and carries out the login's purpose.
    ///
    /// A device that `goes_onward` follows a redirect at once. If nothing stands in the way, its sign-in gets the
    /// application's code in place of a value for [`Self::continue_to_app`].
    pub fn conclude_login(
        &self,
        tested: &TestedPinAnswer,
        browser: &BrowserCookies,
        goes_onward: bool,
    ) -> Result<SuccessfulLogin> {
        let outcome = self.apply_verdict(&self.settings.master, &tested.paired, |who, finished| {
            self.fulfil_purpose(&tested.purpose, who, browser, goes_onward, finished)
        });
        outcome.map(|(finished, ())| finished)
    }

    /// Unpacks a login id, and checks that its public key is its device's. The MAC does not show that, because an
    /// attacker with the signing key and a backup can forge one.
    fn unpack_login(&self, login_id: &str) -> Result<LoginInProgress> {
        let pending: LoginInProgress = self
            .era_key()
            .unpack(MacLabel::Login, login_id, self.now)
            .ok_or(LoginRefusal::Expired)?;

        let name = DeviceName {
            mpin_id: pending.mpin_id,
            public_key: pending.public_key.clone(),
        };
        if name.id() != pending.identity || name.user() != pending.user {
            return Err(LoginRefusal::BadSignature.into());
        }
        Ok(pending)
    }

    /// The server's side of the login, and `V`. `None` if a point is invalid or a required permit is missing.
    fn rebuild_server_login(
        &self,
        master: &LoginMasterKey,
        pending: &LoginInProgress,
        v: &Hex<48>,
    ) -> Option<(PendingLogin, LoginPoint)> {
        let u = LoginPoint::from_compressed(&pending.u.0).ok()?;
        let v = LoginPoint::from_compressed(&v.0).ok()?;

        let identity = &pending.identity.into();
        let claim = match pending.day {
            Some(day) => IdentityClaim::with_permit(Suite::Ro, identity, Day::new(day)),
            None => IdentityClaim::without_permit(Suite::Ro, identity),
        };

        // Use the day on which the login began: midnight may have passed since.
        let day = Day::new(pending.day.unwrap_or(self.today()));
        let y = ChallengeScalar::from_be_bytes(&pending.y.0).ok()?;
        Some((master.verifier.open_with(&claim, day, u, y).ok()?, v))
    }
}
