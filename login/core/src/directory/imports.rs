//! An import: all or nothing, although it is many short transactions with logins between them.
//!
//! It first writes down what it will change, in batches from 1 up. Batch 0 comes last, and makes the import binding.
//!
//! | killed | whoever tidies up |
//! |---|---|
//! | before batch 0 | drops the batches, so nothing has changed |
//! | after it | applies the remaining batches |
//! | before the operator has the invitations | withdraws those that no mail carries, so the next import makes new ones |

use std::mem::discriminant;

use serde::{Deserialize, Serialize};
use sql::TransactionAccess;

pub use super::import_plan::{ImportChanges, ImportList, shared_address_warning};
use super::invitations::{Invitation, check_lifetime};
use crate::ids::UserId;
use crate::name_normalisation::strip_invisible;
use crate::records::{ImportBatch, ImportStep, InvitationHandout, UserUpdate};
use crate::{Error, JobLease, LoginContext, Result, Seconds};

const IMPORT_LEASE: &str = "import";
const LAST_IMPORT: &str = "last-import";
const GROUPS_IMPORTED: &str = "groups-imported";
const MAX_FAILURE_LEN: usize = 300;
/// Steps of one kind in a batch share their statements, and so do as many invitations.
const STEPS_PER_BATCH: usize = 25;
/// The lease is renewed after this many batches.
const BATCHES_PER_LEASE_RENEWAL: usize = 200;

/// How an operator's invitations reach people.
#[derive(Clone, Copy, Serialize, Deserialize)]
pub struct InvitationDelivery {
    pub life: Seconds,
    pub by_mail: bool,
}

/// How the last import ended. The command reports that, since a list that it cannot read never reaches a verifier.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LastImport {
    pub at: Seconds,
    /// Why it failed, or why it did only a part.
    pub failure: Option<String>,
    /// When the next one should have ended, if a timer has announced one.
    pub due: Option<Seconds>,
    pub overdue: bool,
}

impl LoginContext<'_> {
    /// `next_within` announces the next import, and 0 says that none will come. Without it, the last announcement holds.
    pub fn record_import_end(
        &self,
        failure: Option<&str>,
        next_within: Option<Seconds>,
    ) -> Result<()> {
        let kept =
            |text: &str| String::from_iter(strip_invisible(text).chars().take(MAX_FAILURE_LEN));
        self.atomically(|| {
            self.store.lock(LAST_IMPORT)?;

            let due = match next_within {
                Some(time) => (time > 0).then(|| self.now.saturating_add(time)),
                None => self.last_import()?.and_then(|last| last.due),
            };
            if next_within == Some(0) {
                self.store
                    .put_instance_value(GROUPS_IMPORTED, &None::<Seconds>)?;
            }

            let last = LastImport {
                at: self.now,
                failure: failure.map(kept),
                due,
                overdue: false,
            };
            self.store.put_instance_value(LAST_IMPORT, &last)
        })
    }

    pub(crate) fn last_import(&self) -> Result<Option<LastImport>> {
        let stored = self.store.instance_value::<LastImport>(LAST_IMPORT)?;
        Ok(stored.map(|last| LastImport {
            overdue: last.due.is_some_and(|due| due < self.now),
            ..last
        }))
    }

    /// The time of the last import, if its list had groups, and unless it has said that no further import will come.
    pub fn groups_imported_at(&self) -> Result<Option<Seconds>> {
        let stored = self
            .store
            .instance_value::<Option<Seconds>>(GROUPS_IMPORTED)?;
        Ok(stored.flatten())
    }

    /// What [`Self::import`] would change, with the details.
    pub fn preview_import(&self, list: ImportList<'_>) -> Result<ImportChanges> {
        Ok(self.plan_import(list, true)?.0)
    }

    /// One import runs at a time. The caller releases the lease, whatever happens.
    pub fn begin_import(&self, verifier: &str) -> Result<JobLease> {
        self.acquire_lease(IMPORT_LEASE, verifier)?.ok_or_else(|| {
            Error::Mistake(
                "another import is running; wait for it to finish. If the verifier that ran it was killed, wait two minutes".to_owned(),
            )
        })
    }

    /// Adds or updates the list's people, disables the users that it neither lists nor spares, and invites those who
    /// have never had a device and have no invitation. A user is not invited if an import has emailed them before, or
    /// if an operator has withdrawn their invitation.
    pub fn import(
        &self,
        lease: &JobLease,
        list: ImportList<'_>,
        InvitationDelivery {
            life: lifetime,
            by_mail,
        }: InvitationDelivery,
    ) -> Result<(ImportChanges, Vec<Invitation>)> {
        check_lifetime(lifetime)?;
        self.finish_killed_import(lease)?;

        let (mut changes, steps) = self.plan_import(list, false)?;
        let handout = [ImportStep::HandOut(InvitationHandout {
            made_at: self.now,
            expires: self.now + lifetime,
            by_mail: by_mail && self.settings.sends_email,
        })];

        // Batches are applied from the highest number down.
        let batches = (1..).zip(steps.chunks(STEPS_PER_BATCH).rev());
        self.in_leased_batches(
            lease,
            TransactionAccess::Shared,
            batches.chain([(0, &handout[..])]),
            |(number, steps)| {
                let steps = steps.to_vec();
                self.store.save_batch(&ImportBatch { number, steps })
            },
        )?;

        changes.skipped.extend(self.apply_batches(lease)?);

        let has_groups = list.people.iter().any(|person| person.groups.is_some());
        self.store
            .put_instance_value(GROUPS_IMPORTED, &has_groups.then_some(self.now))?;

        let mut invitations = Vec::new();
        self.in_leased_batches(
            lease,
            TransactionAccess::Exclusive,
            self.store.newcomers(self.now)?.chunks(STEPS_PER_BATCH),
            |users| {
                invitations.extend(self.invite_newcomers(users, lifetime, by_mail)?);
                Ok(())
            },
        )?;
        invitations.sort_unstable_by(|one, other| one.user.folded.cmp(&other.user.folded));
        Ok((changes, invitations))
    }

    /// Records that the import's emails to these users have failed, so that a later import may email them.
    pub fn record_undelivered(&self, lease: &JobLease, users: &[UserId]) -> Result<()> {
        self.in_leased_batches(lease, TransactionAccess::Shared, users, |user| {
            self.store.forget_invited(*user)
        })
    }

    /// Records that the import's invitations are about to reach the operator.
    pub fn confirm_handout(&self, lease: &JobLease) -> Result<()> {
        self.in_leased_batches(lease, TransactionAccess::Shared, [0], |number| {
            self.store.drop_batch(number)
        })
    }

    /// Finishes what killed commands have left: an import, and emails that they were about to send.
    pub fn recover_interrupted_work(&self, verifier: &str, is_start: bool) -> Result<()> {
        if self.store.last_batch()?.is_none() && self.held_emails(is_start)?.is_empty() {
            return Ok(());
        }

        let Some(lease) = self.acquire_lease(IMPORT_LEASE, verifier)? else {
            return Ok(());
        };

        self.finish_killed_import(&lease)?;
        self.requeue_held_emails(is_start)?;
        self.release_lease(&lease)
    }

    fn finish_killed_import(&self, lease: &JobLease) -> Result<()> {
        let Some(last) = self.store.last_batch()? else {
            return Ok(());
        };

        if let Some(binding) = self.store.batch(0)? {
            // The killed command has reported no success, and the next import meets the same conflicts.
            self.apply_batches(lease)?;
            self.apply_steps(&binding.steps)?;
            return self.confirm_handout(lease);
        }

        self.in_leased_batches(
            lease,
            TransactionAccess::Shared,
            (1..=last.number).rev(),
            |number| self.store.drop_batch(number),
        )
    }

    /// Applies and deletes every batch but batch 0. Returns what was skipped, and why.
    fn apply_batches(&self, lease: &JobLease) -> Result<Vec<String>> {
        let mut skipped = Vec::new();
        let last = self.store.last_batch()?.map_or(0, |batch| batch.number);
        self.in_leased_batches(
            lease,
            TransactionAccess::Exclusive,
            (1..=last).rev(),
            |number| {
                if let Some(batch) = self.store.batch(number)? {
                    skipped.extend(self.apply_steps(&batch.steps)?);
                }
                self.store.drop_batch(number)
            },
        )?;
        Ok(skipped)
    }

    /// Returns what was skipped, and why.
    pub(crate) fn apply_steps(&self, steps: &[ImportStep]) -> Result<Vec<String>> {
        let mut skipped = Vec::new();
        for alike in steps.chunk_by(|one, next| discriminant(one) == discriminant(next)) {
            let mut added = Vec::new();
            let mut gone = Vec::new();
            for step in alike {
                match step {
                    ImportStep::Add(person) => added.push(person),
                    ImportStep::Disable(user) => gone.push(*user),
                    ImportStep::Update(user, person) => {
                        skipped.extend(self.apply_update(*user, person)?);
                    }
                    ImportStep::Enable(user) => {
                        let found = self.store.find_user(*user)?;
                        if found.is_some_and(|user| user.is_unlisted()) {
                            self.enable_user(*user)?;
                        }
                    }
                    ImportStep::HandOut(handout) => self.store.withdraw_invitations(handout)?,
                }
            }

            self.add_imported_users(&added)?;
            self.disable_unlisted(&gone)?;
        }
        Ok(skipped)
    }

    /// The plan was checked, and a change since then must not jam the rest. Returns what was skipped, if anything.
    fn apply_update(&self, user: UserId, person: &UserUpdate) -> Result<Option<String>> {
        let Some(current) = self.store.find_user(user)? else {
            return Ok(None);
        };
        let why = match self.update_user(user, person) {
            Ok(_) => return Ok(None),
            Err(error) if error.is_failure() => return Err(error),
            Err(refusal) => refusal,
        };

        // Somebody has taken the new name meanwhile. The user must still lose the groups that the list takes away.
        let under_old_name = UserUpdate {
            name: current.name.clone(),
            ..person.clone()
        };
        let outcome = match self.update_user(user, &under_old_name) {
            Ok(_) => "was not renamed",
            Err(error) if error.is_failure() => return Err(error),
            Err(_) => "was not changed",
        };
        Ok(Some(format!("{} {outcome}: {why}", current.name)))
    }

    /// As [`Self::in_batches`], for as long as nobody else has taken the import over.
    fn in_leased_batches<I>(
        &self,
        lease: &JobLease,
        access: TransactionAccess,
        items: impl IntoIterator<Item = I>,
        mut work: impl FnMut(I) -> Result<()>,
    ) -> Result<()> {
        self.in_batches(access, items.into_iter().enumerate(), |(at, item)| {
            if at % BATCHES_PER_LEASE_RENEWAL == 0 && !self.renew_lease(lease)? {
                return Err(Error::Mistake(
                    "the import stalled, and another verifier has taken it over; run it again"
                        .to_owned(),
                ));
            }
            work(item)
        })
    }
}
