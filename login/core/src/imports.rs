//! An import: all or nothing, although it is many short transactions with logins between them.
//!
//! It first writes down what it will change, in batches from 1 up. Batch 0 comes last, and makes the import binding.
//!
//! | killed | whoever tidies up |
//! |---|---|
//! | before batch 0 | drops the batches, so nothing has changed |
//! | after it | applies the remaining batches |
//! | before the operator has the invitations | withdraws those that no mail carries, so the next import makes new ones |

use std::collections::HashMap;

use serde::{Deserialize, Serialize};
use sql::Access;

use crate::invitations::{Invitation, check_life};
use crate::names::folded;
use crate::records::{Batch, Handout, Person, Step};
use crate::{Error, Lease, Login, Result, Seconds};

const IMPORTING: &str = "import";
const STEPS_IN_A_BATCH: usize = 10;
/// After so many batches or invitations, the lease is prolonged.
const BETWEEN_PROLONGINGS: usize = 500;

/// The names of the users that an import changed.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct Changes {
    pub added: Vec<String>,
    pub changed: Vec<String>,
    pub disabled: Vec<String>,
    /// Listed, but already disabled. An import does not overrule an operator.
    pub still_disabled: Vec<String>,
}

/// How an operator's invitations reach people.
#[derive(Clone, Copy, Serialize, Deserialize)]
pub struct Delivery {
    pub life: Seconds,
    pub by_mail: bool,
}

impl Login<'_> {
    /// What [`Self::import`] would change.
    pub fn changes_by(&self, people: &[Person]) -> Result<Changes> {
        Ok(self.plan(people, true)?.0)
    }

    /// One import runs at a time. The caller releases the lease, whatever happens.
    pub fn begin_import(&self, verifier: &str) -> Result<Lease> {
        self.lease(IMPORTING, verifier)?.ok_or_else(|| {
            Error::Mistake(
                "another import is running; wait for it, or for two minutes if its verifier was killed".to_owned(),
            )
        })
    }

    /// Adds or updates `people`, disables all other users, and invites those who have never had a device and have no
    /// invitation. Without `force`, refuses a list that looks truncated.
    pub fn import(
        &self,
        lease: &Lease,
        people: &[Person],
        force: bool,
        Delivery { life, by_mail }: Delivery,
    ) -> Result<(Changes, Vec<Invitation>)> {
        check_life(life)?;
        self.finish_killed_import(lease)?;
        let (changes, steps) = self.plan(people, force)?;
        let handout = [Step::HandOut(Handout {
            made_at: self.now,
            expires: self.now + life,
            by_mail: by_mail && self.settings.sends_mail,
        })];
        // They are applied from the highest number down.
        let batches = (1..).zip(steps.chunks(STEPS_IN_A_BATCH).rev());
        self.under(
            lease,
            Access::Shared,
            batches.chain([(0, &handout[..])]),
            |(number, steps)| {
                let steps = steps.to_vec();
                self.store.save_batch(&Batch { number, steps })
            },
        )?;
        self.apply_batches(lease)?;

        let mut invitations = Vec::new();
        self.under(
            lease,
            Access::Exclusive,
            self.store.newcomers(self.now)?,
            |user| {
                // Somebody may have been invited since the list was read.
                if self.store.is_newcomer(user, self.now)? {
                    invitations.push(self.invite(user, life, by_mail)?);
                }
                Ok(())
            },
        )?;
        Ok((changes, invitations))
    }

    /// The invitations of the import are about to reach the operator.
    pub fn handed_out(&self, lease: &Lease) -> Result<()> {
        self.under(lease, Access::Shared, [0], |number| {
            self.store.drop_batch(number)
        })
    }

    /// Finishes what killed commands have left: an import, and letters that they were about to send.
    pub fn tidy_up(&self, verifier: &str, is_start: bool) -> Result<()> {
        if self.store.last_batch()?.is_none() && self.held_letters(is_start)?.is_empty() {
            return Ok(());
        }
        let Some(lease) = self.lease(IMPORTING, verifier)? else {
            return Ok(());
        };
        self.finish_killed_import(&lease)?;
        self.reopen_outbox(is_start)?;
        self.release(&lease)
    }

    /// Compares the list with the users, and writes nothing.
    fn plan(&self, people: &[Person], force: bool) -> Result<(Changes, Vec<Step>)> {
        let mut listed: HashMap<_, _> =
            people.iter().map(|one| (folded(&one.name), None)).collect();
        let (mut stay, mut gone, mut after) = (0, Vec::new(), String::new());
        while let page = self.store.users_after(&after)?
            && let Some(last) = page.last()
        {
            after.clone_from(&last.folded);
            for user in page {
                match listed.get_mut(&user.folded) {
                    Some(known) => {
                        stay += usize::from(!user.is_disabled());
                        *known = Some(user);
                    }
                    None if user.is_disabled() => {}
                    None => gone.push((user.id, user.name)),
                }
            }
        }
        if !force && gone.len() > stay.max(10) {
            return Err(Error::Mistake(format!(
                "this list would disable {} of {} users; if you intend that, pass --force",
                gone.len(),
                gone.len() + stay
            )));
        }
        let (mut changes, mut steps) = (Changes::default(), Vec::new());
        for person in people {
            person.check().map_err(Error::Mistake)?;
            let known = listed.entry(folded(&person.name)).or_default();
            let new = person.applied_to(match known.clone() {
                Some(user) => user,
                None => self.newcomer(&person.name)?,
            });
            let differs = known.as_ref() != Some(&new);
            match known {
                None => changes.added.push(new.name.clone()),
                _ if new.is_disabled() => changes.still_disabled.push(new.name.clone()),
                _ if differs => changes.changed.push(new.name.clone()),
                _ => {}
            }
            steps.extend(differs.then(|| Step::Save(person.clone())));
            *known = Some(new);
        }
        for (user, name) in gone {
            steps.push(Step::Disable(user));
            changes.disabled.push(name);
        }
        Ok((changes, steps))
    }

    fn finish_killed_import(&self, lease: &Lease) -> Result<()> {
        let Some(last) = self.store.last_batch()? else {
            return Ok(());
        };
        if let Some(binding) = self.store.batch(0)? {
            self.apply_batches(lease)?;
            binding.steps.iter().try_for_each(|step| self.apply(step))?;
            return self.handed_out(lease);
        }
        self.under(lease, Access::Shared, (1..=last.number).rev(), |number| {
            self.store.drop_batch(number)
        })
    }

    /// All but batch 0.
    fn apply_batches(&self, lease: &Lease) -> Result<()> {
        let last = self.store.last_batch()?.map_or(0, |batch| batch.number);
        self.under(lease, Access::Exclusive, (1..=last).rev(), |number| {
            let steps = self.store.batch(number)?.map(|batch| batch.steps);
            steps
                .iter()
                .flatten()
                .try_for_each(|step| self.apply(step))?;
            self.store.drop_batch(number)
        })
    }

    fn apply(&self, step: &Step) -> Result<()> {
        match step {
            Step::Save(person) => match self.save(person) {
                // The plan was checked, and a change since then must not jam the rest.
                Err(Error::Mistake(_)) => Ok(()),
                saved => saved.map(drop),
            },
            Step::Disable(user) => self.disable(*user),
            Step::HandOut(handout) => self.store.withdraw_invitations(handout),
        }
    }

    /// As [`Self::in_turns`], for as long as nobody else has taken the import over.
    fn under<I>(
        &self,
        lease: &Lease,
        access: Access,
        items: impl IntoIterator<Item = I>,
        mut work: impl FnMut(I) -> Result<()>,
    ) -> Result<()> {
        self.in_turns(access, items.into_iter().enumerate(), |(at, item)| {
            if at % BETWEEN_PROLONGINGS == 0 && !self.prolong(lease)? {
                return Err(Error::Mistake(
                    "the import stalled, and another verifier has taken it over; run it again"
                        .to_owned(),
                ));
            }
            work(item)
        })
    }
}
