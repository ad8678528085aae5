//! An attempt at a device's PIN. It is recorded as wrong before the pairing is computed, so neither a crash nor a race
//! gives a free guess. A correct one is always refunded, even if it then gets its owner nothing.
//!
//! If a login fails between its two commits, [`LoginContext::apply_pending_refunds`] refunds the attempt later. That holds for a
//! correct PIN, and for one that was never tested, since nobody has learnt anything about it.

use base::Hash;
use mpin::server::LoginVerdict as Verdict;

use crate::access::{RecognisedDevice, UserLock};
use crate::api::PinAcceptedResponse;
use crate::events::LoginEventKind;
use crate::ids::{DeviceId, UserId};
use crate::records::{DeviceRecord, DeviceState};
use crate::settings::LoginMasterKey;
use crate::store::{PinAttemptRefund, RefundGuard};
use crate::{Error, LoginContext, LoginRefusal, Result, Seconds, SecretText, quotas, random};

const MAX_WRONG_IN_A_ROW: u32 = 3;
/// The time allowed to answer a challenge.
pub(crate) const CHALLENGE_TIMEOUT: Seconds = 30;

/// One guess at a device's PIN.
pub(crate) struct PinAttempt {
    pub(crate) device: DeviceId,
    pub(crate) user: UserId,
    /// The challenge is unique to this attempt, and works once.
    pub(crate) challenge: Hash,
    pub(crate) expires: Seconds,
    pub(crate) proof: KnowledgeProofStatus,
    /// Who is signed in at that browser, and would be signed out.
    pub(crate) displaces: Option<UserId>,
}

/// What shows that an attempt is about this device's own PIN.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum KnowledgeProofStatus {
    Checked,
    Missing,
    /// MIRACL's client has multiplied its share by a secret and forgotten it, so no other device's login can test it.
    NotNeeded,
}

/// An attempt that is recorded as wrong.
pub(crate) struct SpentPinAttempt {
    attempt: PinAttempt,
    /// The attempts that the device has left after this one.
    left: u32,
    refund_guard: RefundGuard,
}

/// An attempt whose pairing has been computed.
pub(crate) struct PinAttemptVerdict {
    spent: SpentPinAttempt,
    verdict: Verdict,
}

/// The result of a correct PIN.
#[derive(Debug, Default)]
pub struct SuccessfulLogin {
    pub accepted: PinAcceptedResponse,
    /// The browser's new session.
    pub session: Option<SecretText>,
    /// The new value of [`crate::BrowserCookies::last_sign_in`].
    pub last_sign_in: Option<SecretText>,
    /// A device was added or removed, so the D-TAs and the outbox have work.
    pub devices_changed: bool,
}

impl SpentPinAttempt {
    /// From here on, nothing refunds a wrong PIN.
    pub(crate) fn with_verdict(mut self, verdict: Verdict) -> PinAttemptVerdict {
        if verdict == Verdict::BadPin {
            self.refund_guard.disarm();
        }
        PinAttemptVerdict {
            spent: self,
            verdict,
        }
    }
}

impl PinAttemptVerdict {
    /// Called once the commit of [`LoginContext::apply_verdict`] is durable, so that no refund remains due.
    pub(crate) fn mark_settled(mut self) {
        self.spent.refund_guard.disarm();
    }
}

impl LoginContext<'_> {
    /// Records the attempt as wrong.
    pub(crate) fn count_attempt(
        &self,
        master: &LoginMasterKey,
        attempt: PinAttempt,
    ) -> Result<SpentPinAttempt> {
        let refund = PinAttemptRefund {
            user: attempt.user,
            device: attempt.device,
            receipt: random(),
            is_unproven: attempt.proof == KnowledgeProofStatus::Missing,
        };

        // The refund guard comes before the commit, which may take effect although it fails.
        let mut refund_guard = None;
        let spent = self.with_user_lock(attempt.user, |_| {
            let left = self.spend_attempt(master, &attempt, refund.receipt)?;
            refund_guard = Some(self.store.refund_guard(refund));
            Ok(left)
        });

        // After a refusal the attempt is certainly not recorded, so no refund is due.
        if let (Err(Error::Refused(_)), Some(refund_guard)) = (&spent, &mut refund_guard) {
            refund_guard.disarm();
        }

        match spent {
            // The refusal was rolled back, so its event and the use of the challenge need a new transaction.
            Err(Error::Refused(LoginRefusal::ProofRequired)) => self.refuse_before_pairing(
                &attempt,
                LoginRefusal::ProofRequired,
                LoginEventKind::ProofRequired,
            ),
            spent => spent.map(|left| SpentPinAttempt {
                attempt,
                left,
                refund_guard: refund_guard.expect("a transaction that commits has made it"),
            }),
        }
    }

    /// Refuses a wrong PIN. For a correct one, refunds the attempt and runs `reward` in one transaction.
    pub(crate) fn apply_verdict<T>(
        &self,
        master: &LoginMasterKey,
        PinAttemptVerdict { spent, verdict }: &PinAttemptVerdict,
        reward: impl FnOnce(RecognisedDevice<'_, '_>, &mut SuccessfulLogin) -> Result<T>,
    ) -> Result<(SuccessfulLogin, T)> {
        let attempt = &spent.attempt;
        let refund = &spent.refund_guard.refund;
        if *verdict == Verdict::BadPin {
            return self.refuse_wrong_pin(attempt, spent.left);
        }

        let outcome = self.with_user_locks(attempt.user, attempt.displaces, |locked| {
            let (who, mut success) = self.accept_correct_pin(locked, master, refund)?;
            let reward = reward(who, &mut success)?;
            Ok((success, reward))
        });

        // The refund was rolled back with the rest. But the PIN was correct, whatever has changed during the pairing.
        if let Err(error) = &outcome
            && error.is_rolled_back_refusal()
        {
            self.with_user_lock(attempt.user, |_| {
                let before = self
                    .store
                    .device(refund.device)?
                    .ok_or(LoginRefusal::Removed)?;
                self.store
                    .change_device(&before, &self.refund(refund, &before)?)?;
                match error.refusal().is_about_the_device() {
                    true => Ok(()),
                    false => self.record_routine_event(
                        LoginEventKind::Login,
                        attempt.user,
                        Some(attempt.device),
                        None,
                    ),
                }
            })?;
        }

        outcome
    }

    /// Refuses before the pairing, so the answer is the same for every PIN and costs no attempt.
    pub(crate) fn refuse_before_pairing<T>(
        &self,
        attempt: &PinAttempt,
        refusal: LoginRefusal,
        kind: LoginEventKind,
    ) -> Result<T> {
        self.with_user_lock(attempt.user, |_| {
            self.store
                .consume_challenge(attempt.challenge, attempt.expires)?;
            self.record_routine_event(kind, attempt.user, Some(attempt.device), None)
        })?;
        Err(refusal.into())
    }

    /// Refunds the attempts of logins that failed between their commits.
    pub fn apply_pending_refunds(&self) -> Result<()> {
        self.store
            .each_refund(|refund| self.with_user_lock(refund.user, |_| self.refund_late(refund)))
    }

    fn spend_attempt(
        &self,
        master: &LoginMasterKey,
        attempt: &PinAttempt,
        receipt: Hash,
    ) -> Result<u32> {
        let monthly_quota = quotas::pin_attempts(attempt.device);
        let (facts, left_this_month) =
            self.store
                .facts_for_attempt(attempt.device, attempt.user, &monthly_quota, self.now)?;
        let (_, before) = self.check_facts(master, facts, attempt.user)?;

        // A replayed answer would log in again if its PIN was correct, and use up the owner's attempts if it was wrong.
        self.store
            .consume_challenge(attempt.challenge, attempt.expires)?;

        // Without a proof of `x`, the attempt may test the PIN of somebody else's stolen token, and so avoid that
        // device's lock. Only a device that has never sent a proof may omit it, and its user has a quota of such
        // attempts.
        if attempt.proof == KnowledgeProofStatus::Missing {
            if self.settings.require_proof
                || before.proves
                || self.unproven_left(attempt.user)? == 0
            {
                return Err(LoginRefusal::ProofRequired.into());
            }
            self.store.spend(
                &quotas::unproven_pin_attempts(attempt.user),
                self.now,
                Some(receipt),
            )?;
        }

        // Each login resets the wrong PINs in a row, so only the monthly quota stops a thief who guesses between the
        // owner's logins.
        let left = MAX_WRONG_IN_A_ROW
            .saturating_sub(before.wrong_in_a_row)
            .min(left_this_month)
            .checked_sub(1)
            .ok_or(LoginRefusal::Locked)?;

        // The last attempt locks the device before the pairing, so that a crash cannot leave it open. The refund of a
        // correct PIN unlocks it.
        let after = DeviceRecord {
            wrong_in_a_row: before.wrong_in_a_row + 1,
            state: if left == 0 {
                DeviceState::Locked
            } else {
                before.state
            },
            proves: before.proves || attempt.proof == KnowledgeProofStatus::Checked,
            ..before.clone()
        };

        self.store.change_device(&before, &after)?;
        self.store.spend(&monthly_quota, self.now, Some(receipt))?;
        Ok(left)
    }

    fn refuse_wrong_pin<T>(&self, attempt: &PinAttempt, left: u32) -> Result<T> {
        let (refusal, kind) = match left {
            0 => (LoginRefusal::Locked, LoginEventKind::Locked),
            left => (LoginRefusal::WrongPin { left }, LoginEventKind::WrongPin),
        };
        let user = attempt.user;
        let device = Some(attempt.device);

        self.with_user_lock(user, |_| {
            self.record_event(kind, user, device, None)?;
            if left == 0 {
                self.end_access_of_device(user, attempt.device)?;
            }
            if attempt.proof == KnowledgeProofStatus::Missing && self.unproven_left(user)? == 0 {
                self.record_event(LoginEventKind::UnprovenLimit, user, device, None)?;
            }
            Ok(())
        })?;

        Err(refusal.into())
    }

    /// Refunds the attempt to its quotas. Returns the device as it is to be saved.
    fn refund(&self, refund: &PinAttemptRefund, before: &DeviceRecord) -> Result<DeviceRecord> {
        self.refund_quotas(refund)?;
        Ok(DeviceRecord {
            wrong_in_a_row: 0,
            // This very attempt may have locked the device. Any other state stays.
            state: match before.state {
                DeviceState::Locked => DeviceState::Active,
                state => state,
            },
            ..before.clone()
        })
    }

    /// Refunds this attempt alone, since others may have followed it. Does nothing if the attempt is not recorded.
    fn refund_late(&self, refund: &PinAttemptRefund) -> Result<()> {
        let monthly_quota = quotas::pin_attempts(refund.device);
        let later = self.store.spent_after(&monthly_quota, refund.receipt)?;
        let Some((later, before)) = later.zip(self.store.device(refund.device)?) else {
            return Ok(());
        };

        self.refund_quotas(refund)?;
        // The wrong PINs in a row are the latest attempts. If there was a login since, this attempt is no longer among
        // them.
        let wrong_in_a_row = before.wrong_in_a_row - u32::from(later < before.wrong_in_a_row);
        let has_attempts =
            wrong_in_a_row < MAX_WRONG_IN_A_ROW && self.has_quota(&[monthly_quota])?;
        let after = DeviceRecord {
            wrong_in_a_row,
            state: match before.state {
                DeviceState::Locked if has_attempts => DeviceState::Active,
                state => state,
            },
            ..before.clone()
        };

        self.store.change_device(&before, &after)
    }

    fn refund_quotas(&self, refund: &PinAttemptRefund) -> Result<()> {
        self.store
            .refund(&quotas::pin_attempts(refund.device), refund.receipt)?;
        match refund.is_unproven {
            true => self
                .store
                .refund(&quotas::unproven_pin_attempts(refund.user), refund.receipt),
            false => Ok(()),
        }
    }

    /// Refunds the attempt, records the login and collects the notices. A first login completes the enrolment.
    fn accept_correct_pin<'tx, 's>(
        &self,
        locked: &'tx UserLock<'_, 's>,
        master: &LoginMasterKey,
        refund: &PinAttemptRefund,
    ) -> Result<(RecognisedDevice<'tx, 's>, SuccessfulLogin)> {
        let (mut facts, has_notices) =
            self.store
                .facts_for_correct_pin(refund.device, refund.user, self.midnight())?;

        // The refund comes first: this very attempt may have locked the device, and the gate would refuse it.
        let before = facts.device.take().ok_or(LoginRefusal::Removed)?;
        facts.device = Some(self.refund(refund, &before)?);

        // The device or its user may have ended during the pairing.
        let who = locked.recognise_with_facts(master, facts)?;
        let user = who.user();
        let device = who.device();
        let mut success = SuccessfulLogin::default();
        if device.last_login.is_none() {
            success.accepted.redirect = self.complete_enrolment(user, device)?;
            success.devices_changed = true;
        }

        // A first login may have written notices since they were counted.
        if has_notices || device.last_login.is_none() {
            let notices = self.store.take_notices(device.identity)?;
            if !notices.is_empty() {
                let all = self.devices(user.id)?;
                for other in all.iter().filter(|other| notices.contains(&other.identity)) {
                    success.accepted.new_devices.push(other.clone());
                    if other.before_change_of_pin(&all).is_some() {
                        success.accepted.changed_pins.push(other.identity);
                    }
                }
            }
        }

        success.accepted.name.clone_from(&user.name);
        // The count includes this attempt.
        success.accepted.wrong = before.wrong_in_a_row.saturating_sub(1);

        let after = DeviceRecord {
            last_login: Some(self.now),
            ..device.clone()
        };
        self.store.change_device(&before, &after)?;
        who.record_event(LoginEventKind::Login, None)?;
        Ok((who, success))
    }

    fn unproven_left(&self, user: UserId) -> Result<u32> {
        self.store
            .remaining_quota(&quotas::unproven_pin_attempts(user), self.now)
    }
}
