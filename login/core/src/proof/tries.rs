//! An attempt at a device's PIN. It is recorded as wrong before the pairing is computed, so neither a crash nor a race
//! gives a free guess. A correct one is always refunded, even if it then gets its owner nothing.
//!
//! If a login fails between its two commits, [`Login::make_refunds`] refunds the attempt later. That holds for a
//! correct PIN, and for one that was never tested, since nobody has learnt anything about it.

use base::Hash;
use mpin::server::Login as Verdict;

use crate::access::{Locked, Recognised};
use crate::api::Accepted;
use crate::events::What;
use crate::ids::{DeviceId, UserId};
use crate::records::{Device, State};
use crate::settings::Master;
use crate::store::{Pledge, Refund};
use crate::{Error, Login, Refusal, Result, Seconds, Secret, budgets, random};

const MOST_IN_A_ROW: u32 = 3;
/// The time allowed to answer a challenge.
pub(crate) const ANSWER_WITHIN: Seconds = 30;

/// One guess at a device's PIN.
pub(crate) struct Try {
    pub(crate) device: DeviceId,
    pub(crate) user: UserId,
    /// The challenge is unique to this attempt, and works once.
    pub(crate) challenge: Hash,
    pub(crate) expires: Seconds,
    pub(crate) proof: Proof,
    /// Who is signed in at that browser, and would be signed out.
    pub(crate) displaces: Option<UserId>,
}

/// What shows that an attempt is about this device's own PIN.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Proof {
    Checked,
    Missing,
    /// MIRACL's client has multiplied its share by a secret and forgotten it, so no other device's login can test it.
    NotNeeded,
}

/// An attempt that is recorded as wrong.
pub(crate) struct Spent {
    attempt: Try,
    /// The attempts that the device has left after this one.
    left: u32,
    pledge: Pledge,
}

/// An attempt whose pairing has been computed.
pub(crate) struct Paired {
    spent: Spent,
    verdict: Verdict,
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

impl Spent {
    /// From here on, nothing refunds a wrong PIN.
    pub(crate) fn paired(mut self, verdict: Verdict) -> Paired {
        if verdict == Verdict::BadPin {
            self.pledge.release();
        }
        Paired {
            spent: self,
            verdict,
        }
    }
}

impl Paired {
    /// Called once the commit of [`Login::judge`] is durable, so that no refund remains due.
    pub(crate) fn settled(mut self) {
        self.spent.pledge.release();
    }
}

impl Login<'_> {
    /// Records the attempt as wrong.
    pub(crate) fn count_try(&self, master: &Master, attempt: Try) -> Result<Spent> {
        let refund = Refund {
            user: attempt.user,
            device: attempt.device,
            receipt: random(),
            is_unproven: attempt.proof == Proof::Missing,
        };

        // The refund guard comes before the commit, which may take effect although it fails.
        let mut pledge = None;
        let spent = self.as_user(attempt.user, |_| {
            let left = self.spend_try(master, &attempt, refund.receipt)?;
            pledge = Some(self.store.pledge(refund));
            Ok(left)
        });
        if let (Err(Error::Refused(_)), Some(pledge)) = (&spent, &mut pledge) {
            pledge.release();
        }

        match spent {
            Err(Error::Refused(Refusal::ProofRequired)) => {
                self.refuse(&attempt, Refusal::ProofRequired, What::ProofRequired)
            }
            spent => spent.map(|left| Spent {
                attempt,
                left,
                pledge: pledge.expect("a transaction that commits has made it"),
            }),
        }
    }

    /// Refuses a wrong PIN. For a correct one, refunds the attempt and runs `reward` in one transaction.
    pub(crate) fn judge<T>(
        &self,
        master: &Master,
        Paired { spent, verdict }: &Paired,
        reward: impl FnOnce(Recognised<'_, '_>, &mut Finished) -> Result<T>,
    ) -> Result<(Finished, T)> {
        let attempt = &spent.attempt;
        let refund = &spent.pledge.refund;
        if *verdict == Verdict::BadPin {
            return self.refuse_wrong_pin(attempt, spent.left);
        }

        let rewarded = self.as_user_with(attempt.user, attempt.displaces, |locked| {
            let (who, mut finished) = self.welcome(locked, master, refund)?;
            let reward = reward(who, &mut finished)?;
            Ok((finished, reward))
        });

        // The refund was rolled back with the rest. But the PIN was correct, whatever has changed during the pairing.
        if let Err(error) = &rewarded
            && error.is_rolled_back_refusal()
        {
            self.as_user(attempt.user, |_| {
                let before = self.store.device(refund.device)?.ok_or(Refusal::Removed)?;
                self.store
                    .change_device(&before, &self.refund(refund, &before)?)?;
                match error.refusal().is_about_the_device() {
                    true => Ok(()),
                    false => {
                        self.note_routine(What::Login, attempt.user, Some(attempt.device), None)
                    }
                }
            })?;
        }

        rewarded
    }

    /// Refuses before the pairing, so the answer is the same for every PIN and costs no attempt.
    pub(crate) fn refuse<T>(&self, attempt: &Try, refusal: Refusal, what: What) -> Result<T> {
        self.as_user(attempt.user, |_| {
            self.store.answer_once(attempt.challenge, attempt.expires)?;
            self.note_routine(what, attempt.user, Some(attempt.device), None)
        })?;
        Err(refusal.into())
    }

    /// Refunds the attempts of logins that failed between their commits.
    pub fn make_refunds(&self) -> Result<()> {
        self.store
            .each_refund(|refund| self.as_user(refund.user, |_| self.refund_late(refund)))
    }

    fn spend_try(&self, master: &Master, attempt: &Try, receipt: Hash) -> Result<u32> {
        let lately = budgets::tries(attempt.device);
        let (facts, left_lately) =
            self.store
                .facts_for_a_try(attempt.device, attempt.user, &lately, self.now)?;
        let (_, before) = self.check_facts(master, facts, attempt.user)?;
        self.store.answer_once(attempt.challenge, attempt.expires)?;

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
                Some(receipt),
            )?;
        }

        let left = MOST_IN_A_ROW
            .saturating_sub(before.wrong_in_a_row)
            .min(left_lately)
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

        self.store.change_device(&before, &after)?;
        self.store.spend(&lately, self.now, Some(receipt))?;
        Ok(left)
    }

    fn refuse_wrong_pin<T>(&self, attempt: &Try, left: u32) -> Result<T> {
        let (refusal, what) = match left {
            0 => (Refusal::Locked, What::Locked),
            left => (Refusal::WrongPin { left }, What::WrongPin),
        };
        let user = attempt.user;
        let device = Some(attempt.device);

        self.as_user(user, |_| {
            self.note(what, user, device, None)?;
            if attempt.proof == Proof::Missing && self.unproven_left(user)? == 0 {
                self.note(What::UnprovenLimit, user, device, None)?;
            }
            Ok(())
        })?;

        Err(refusal.into())
    }

    /// Refunds the attempt to its quotas. Returns the device as it is to be saved.
    fn refund(&self, refund: &Refund, before: &Device) -> Result<Device> {
        self.refund_budgets(refund)?;
        Ok(Device {
            wrong_in_a_row: 0,
            // This very attempt may have locked the device. Any other state stays.
            state: match before.state {
                State::Locked => State::Active,
                state => state,
            },
            ..before.clone()
        })
    }

    /// Refunds this attempt alone, since others may have followed it. Does nothing if the attempt is not recorded.
    fn refund_late(&self, refund: &Refund) -> Result<()> {
        let lately = budgets::tries(refund.device);
        let later = self.store.spent_after(&lately, refund.receipt)?;
        let Some((later, before)) = later.zip(self.store.device(refund.device)?) else {
            return Ok(());
        };

        self.refund_budgets(refund)?;
        // The wrong PINs in a row are the latest attempts. If there was a login since, this attempt is no longer among
        // them.
        let wrong_in_a_row = before.wrong_in_a_row - u32::from(later < before.wrong_in_a_row);
        let has_tries = wrong_in_a_row < MOST_IN_A_ROW && self.can_afford(&[lately])?;
        let after = Device {
            wrong_in_a_row,
            state: match before.state {
                State::Locked if has_tries => State::Active,
                state => state,
            },
            ..before.clone()
        };

        self.store.change_device(&before, &after)
    }

    fn refund_budgets(&self, refund: &Refund) -> Result<()> {
        self.store
            .refund(&budgets::tries(refund.device), refund.receipt)?;
        match refund.is_unproven {
            true => self
                .store
                .refund(&budgets::unproven_tries(refund.user), refund.receipt),
            false => Ok(()),
        }
    }

    /// Refunds the attempt, records the login and collects the notices. A first login completes the enrolment.
    fn welcome<'tx, 's>(
        &self,
        locked: &'tx Locked<'_, 's>,
        master: &Master,
        refund: &Refund,
    ) -> Result<(Recognised<'tx, 's>, Finished)> {
        let (mut facts, has_news) =
            self.store
                .facts_for_a_right_pin(refund.device, refund.user, self.midnight())?;
        let before = facts.device.take().ok_or(Refusal::Removed)?;
        facts.device = Some(self.refund(refund, &before)?);

        // The device or its user may have ended during the pairing.
        let who = locked.recognise_by(master, facts)?;
        let user = who.user();
        let device = who.device();
        let mut finished = Finished::default();
        if device.last_login.is_none() {
            finished.accepted.redirect = self.complete_enrolment(user, device)?;
            finished.devices_changed = true;
        }

        // A first login may have written notices since they were counted.
        if has_news || device.last_login.is_none() {
            let news = self.store.take_news(device.identity)?;
            if !news.is_empty() {
                let mut devices = self.devices(user.id)?;
                devices.retain(|other| news.contains(&other.identity));
                finished.accepted.new_devices = devices;
            }
        }

        finished.accepted.name.clone_from(&user.name);
        // The count includes this attempt.
        finished.accepted.wrong = before.wrong_in_a_row.saturating_sub(1);

        let after = Device {
            last_login: Some(self.now),
            ..device.clone()
        };
        self.store.change_device(&before, &after)?;
        who.note(What::Login, None)?;
        Ok((who, finished))
    }

    fn unproven_left(&self, user: UserId) -> Result<u32> {
        self.store.left_of(&budgets::unproven_tries(user), self.now)
    }
}
