//! A login: challenge, answer, and the count of wrong PINs.
//!
//! The order matters. The device's signature is checked first, so only the device's holder can spend a try. Its proof
//! of `x` is next, so the try tests this device's PIN and nobody else's. Then the try is recorded as wrong. Only then
//! is the pairing computed, so neither a crash nor a race gives a free guess.

use std::collections::BTreeSet;

use aws_lc_rs::signature::{ECDSA_P256_SHA256_FIXED, UnparsedPublicKey};
use base::{Hash, Hex};
use mpin::server::{Login as Verdict, PendingLogin};
use mpin::{Challenge, Claim, Day, KnowledgeProof, LoginPoint, Suite};
use serde::{Deserialize, Serialize};

use crate::api::{Accepted, Begin, Begun, Finish, Purpose, signed_text};
use crate::ids::{DeviceId, MasterId, UserId};
use crate::moves::predecessor;
use crate::records::{Device, State, User};
use crate::settings::{Master, Settings};
use crate::store::Codes;
use crate::{Browser, Ending, Error, Login, Refusal, Result, Seconds, Secret, budgets};

const MOST_IN_A_ROW: u32 = 3;
/// The time allowed to answer a challenge.
pub(crate) const ANSWER_WITHIN: Seconds = 30;

/// A login in progress. The device carries it as its login id.
#[derive(Serialize, Deserialize)]
pub(crate) struct Pending {
    identity: DeviceId,
    pub(crate) user: UserId,
    pub(crate) master: MasterId,
    #[serde(with = "hex::serde")]
    pub(crate) public_key: Vec<u8>,
    pub(crate) purpose: Purpose,
    day: Option<u32>,
    u: Hex<48>,
    y: Hex<32>,
    expires: Seconds,
}

/// One guess at a device's PIN.
pub(crate) struct Try {
    pub(crate) device: DeviceId,
    pub(crate) user: UserId,
    /// Unique to this try. It works once, and the refund takes back no other.
    pub(crate) receipt: Hash,
    pub(crate) expires: Seconds,
    pub(crate) proof: Proof,
    /// Who is signed in at that browser, and would be signed out.
    pub(crate) displaces: Option<UserId>,
}

/// What shows that a try is about this device's own PIN.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Proof {
    Checked,
    Missing,
    /// MIRACL's client has multiplied its share by a secret and forgotten it, so no other device's login can test it.
    NotNeeded,
}

/// An answer whose try is recorded as wrong.
pub struct Counted {
    attempt: Try,
    /// The tries that the device has left after this one.
    left: u32,
    purpose: Purpose,
    master: MasterId,
    opened: PendingLogin,
    v: LoginPoint,
}

/// The same after its pairing.
pub struct Tested {
    attempt: Try,
    left: u32,
    purpose: Purpose,
    verdict: Verdict,
}

impl Counted {
    /// `settings` are those under which it was counted.
    pub fn test(self, settings: &Settings) -> Tested {
        let master = settings.masters().find(|master| master.id == self.master);
        Tested {
            attempt: self.attempt,
            left: self.left,
            purpose: self.purpose,
            verdict: master.map_or(Verdict::BadPin, |master| {
                master.verifier.finish(self.opened, &self.v)
            }),
        }
    }
}

/// The result of a correct PIN.
#[derive(Debug, Default)]
pub struct Finished {
    pub accepted: Accepted,
    /// The browser's new session.
    pub session: Option<Secret>,
    /// A device was added or removed, so the D-TAs and the outbox have work.
    pub devices_changed: bool,
}

impl Login<'_> {
    pub fn begin(&self, begin: Begin, browser: &Browser) -> Result<Begun> {
        let (user, device) = self.recognise(&self.settings.master, &begin.device)?;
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
            purpose: begin.purpose,
            day: begin.day,
            u: begin.u,
            y,
            expires: self.now + ANSWER_WITHIN,
        };
        self.check_purpose(&pending, browser)?;
        Ok(Begun {
            login: self.fleeting().pack("login", &pending, pending.expires),
            y,
            takes_proof: true,
        })
    }

    /// Checks all of an answer but its PIN, and spends a try.
    pub fn count(&self, finish: &Finish, browser: &Browser) -> Result<Counted> {
        let pending: Pending = self
            .fleeting()
            .unpack("login", &finish.login, self.now)
            .ok_or(Refusal::Expired)?;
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
            receipt: pending.y,
            expires: pending.expires,
            proof: finish.proof.map_or(Proof::Missing, |_| Proof::Checked),
            displaces: self.stored_session(browser)?.map(|session| session.user),
        };
        if !finish.proof.is_none_or(is_valid) {
            return self.refuse(&attempt, Refusal::BadProof);
        }
        Ok(Counted {
            left: self.count_try(master, &attempt)?,
            master: master.id,
            attempt,
            purpose: pending.purpose,
            opened,
            v,
        })
    }

    /// Refuses a wrong PIN. A right one gets its try back, and what it was typed for.
    pub fn conclude(&self, tested: &Tested, browser: &Browser) -> Result<Finished> {
        self.judge(
            &tested.attempt,
            (tested.left, tested.verdict),
            |user, device, finished| self.fulfil(&tested.purpose, user, device, browser, finished),
        )
    }

    /// Records the try as wrong, and returns how many the device has left after it.
    pub(crate) fn count_try(&self, master: &Master, attempt: &Try) -> Result<u32> {
        match self.as_user(attempt.user, || self.spend_try(master, attempt)) {
            Err(Error::Refused(Refusal::ProofRequired)) => {
                self.refuse(attempt, Refusal::ProofRequired)
            }
            spent => spent,
        }
    }

    /// If the PIN was right, refunds the try in the same transaction as `reward`.
    pub(crate) fn judge(
        &self,
        attempt: &Try,
        (left, verdict): (u32, Verdict),
        reward: impl FnOnce(&User, &Device, &mut Finished) -> Result<()>,
    ) -> Result<Finished> {
        if verdict == Verdict::BadPin {
            let refusal = match left {
                0 => Refusal::Locked,
                left => Refusal::WrongPin { left },
            };
            self.as_user(attempt.user, || {
                self.note(&refusal.code(), attempt.user, Some(attempt.device), None)?;
                if attempt.proof == Proof::Missing && self.unproven_left(attempt.user)? == 0 {
                    self.note("unproven-limit", attempt.user, Some(attempt.device), None)?;
                }
                Ok(())
            })?;
            return Err(refusal.into());
        }
        self.atomically(|| {
            // In their order, so that two such logins cannot wait for each other.
            BTreeSet::from_iter(attempt.displaces.into_iter().chain([attempt.user]))
                .into_iter()
                .try_for_each(|user| self.store.lock_user(user))?;
            // Read again: it may have ended during the pairing. A lock does not count, since this very try may be its
            // cause.
            let before = self.store.device(attempt.device)?.ok_or(Refusal::Removed)?;
            let mut device = before.clone();
            if device.state == State::Locked {
                device.state = State::Active;
            }
            let user = self.admit(&device)?;
            self.store
                .refund(&budgets::tries(attempt.device), attempt.receipt)?;
            if attempt.proof == Proof::Missing {
                self.store
                    .refund(&budgets::unproven_tries(attempt.user), attempt.receipt)?;
            }
            let mut finished = self.welcome(&user, &mut device)?;
            if !self.store.change_device(&before, &device)? {
                return Err(Refusal::Expired.into());
            }
            match reward(&user, &device, &mut finished) {
                // Somebody else was quicker, and nothing was written. The PIN was right all the same.
                Err(late @ Error::Refused(Refusal::UnknownPhoneCode | Refusal::StaleRequest)) => {
                    Ok(Err(late))
                }
                rewarded => rewarded.map(|()| Ok(finished)),
            }
        })?
    }

    fn spend_try(&self, master: &Master, attempt: &Try) -> Result<u32> {
        let (_, before) = self.usable(master, attempt.device, attempt.user)?;
        self.store.answer_once(attempt.receipt, attempt.expires)?;
        if attempt.proof == Proof::Missing {
            if self.settings.require_proof
                || before.proves
                || self.unproven_left(attempt.user)? == 0
            {
                return Err(Refusal::ProofRequired.into());
            }
            self.store.spend(
                &budgets::unproven_tries(attempt.user),
                self.now,
                Some(attempt.receipt),
            )?;
        }
        let lately = budgets::tries(attempt.device);
        let left = MOST_IN_A_ROW
            .saturating_sub(before.wrong_in_a_row)
            .min(self.store.left_of(&lately, self.now)?)
            .checked_sub(1)
            .ok_or(Refusal::Locked)?;
        let after = Device {
            wrong_in_a_row: before.wrong_in_a_row + 1,
            state: if left == 0 {
                State::Locked
            } else {
                before.state
            },
            proves: before.proves || attempt.proof == Proof::Checked,
            ..before.clone()
        };
        if !self.store.change_device(&before, &after)? {
            return Err(Refusal::Expired.into());
        }
        self.store.spend(&lately, self.now, Some(attempt.receipt))?;
        Ok(left)
    }

    fn unproven_left(&self, user: UserId) -> Result<u32> {
        self.store.left_of(&budgets::unproven_tries(user), self.now)
    }

    /// Refuses before the pairing, so the answer is the same for every PIN and costs no try.
    fn refuse<T>(&self, attempt: &Try, refusal: Refusal) -> Result<T> {
        self.as_user(attempt.user, || {
            self.store.answer_once(attempt.receipt, attempt.expires)?;
            self.note_routine(&refusal.code(), attempt.user, Some(attempt.device), None)
        })?;
        Err(refusal.into())
    }

    /// The server's side of the login, and `V`. `None` if a point is invalid or a required permit is missing.
    fn reopen(
        &self,
        master: &Master,
        pending: &Pending,
        v: &Hex<48>,
    ) -> Option<(PendingLogin, LoginPoint)> {
        let (u, v) = (
            LoginPoint::from_compressed(&pending.u.0).ok()?,
            LoginPoint::from_compressed(&v.0).ok()?,
        );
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

    /// Records the login and collects the news. A first login completes the enrolment.
    fn welcome(&self, user: &User, device: &mut Device) -> Result<Finished> {
        let mut finished = Finished::default();
        if device.last_login.is_none() {
            finished.accepted.redirect = self.complete_enrolment(user, device)?;
            finished.devices_changed = true;
        }
        let news = self.store.take_news(device.identity)?;
        if !news.is_empty() {
            finished.accepted.new_devices = self.devices(user.id)?;
            finished
                .accepted
                .new_devices
                .retain(|other| news.contains(&other.identity));
        }
        finished.accepted.name.clone_from(&user.name);
        // The count includes this try.
        finished.accepted.wrong = device.wrong_in_a_row.saturating_sub(1);
        device.wrong_in_a_row = 0;
        device.last_login = Some(self.now);
        self.note_routine("login", user.id, Some(device.identity), None)?;
        Ok(finished)
    }

    /// Uses up the invitation and announces the device. Returns where the inviting site wants the browser, if that is
    /// still a registered address.
    fn complete_enrolment(&self, user: &User, device: &Device) -> Result<Option<Secret>> {
        let pass = self.claimed_by(device, user)?.ok_or(Refusal::Removed)?;
        self.store.end_codes(Codes::One(&pass))?;
        self.store
            .spend(&budgets::use_of(&pass.hash), self.now, None)?;
        if let Some(before) = predecessor(device) {
            self.end(before, Ending::Replaced)?;
            self.note("moved", user.id, Some(device.identity), None)?;
            return Ok(None);
        }
        self.store.tell_other_devices(device)?;
        if let Some(letter) = self.letter(user, Some(device.identity)) {
            self.store.save_letter(&letter)?;
        }
        self.note("enrolled", user.id, Some(device.identity), None)?;
        let mut known = self.settings.apps.iter().flat_map(|app| app.addresses());
        Ok(pass
            .redirect
            .filter(|to| known.any(|one| one == to))
            .map(Secret))
    }
}
