//! A use of the SO PIN, from M shares to the next set in force.

use std::fs;
use std::path::{Path, PathBuf};

use audit::{Event, Log};
use base::Hash;
use hsm::{LastTry, Pin};
use quorum::{
    AdminChain, AuthorityId, Holder, Name, QuorumSecret, SetDescription, SetId, SignedAdminRecord,
    SoPin,
};
use state::StateDir;

use super::apart::keep_from_others;
use super::collect::{Quorum, Stage, names};
use super::deal::{Deal, Fresh, refuse_stray_copies, same_again};
use super::error::AdminError;
use super::planned::PlannedSet;
use super::standing::standing;
use super::steps::{AdminStep, SetInForce, UserPin};
use super::token::{AdminHsm, Change, so_pin};
use crate::logbook::{audit_set, participant};
use crate::plan::{PlannedHolder, SetPlan};
use crate::room::Desk;

/// What the SO PIN is used for.
#[derive(Debug)]
pub enum AdminUse {
    /// Nothing but a new set.
    Renew,
    /// This user PIN, on the first HSM of the order.
    ResetPin(Pin),
}

impl AdminUse {
    fn as_str(&self) -> &'static str {
        match self {
            Self::Renew => "renew",
            Self::ResetPin(_) => "reset-pin",
        }
    }

    fn user_pin(&self) -> Option<&Pin> {
        match self {
            Self::Renew => None,
            Self::ResetPin(pin) => Some(pin),
        }
    }
}

/// What is to be done.
pub struct Order<'a> {
    /// The state directory, open and locked.
    pub state: &'a mut StateDir,
    /// The audit log beside it.
    pub log: &'a Log,
    /// Every HSM of the manifest but those left behind.
    pub hsms: &'a mut [AdminHsm],
    /// The serial numbers of HSMs that keep the set they have.
    pub left_behind: &'a [String],
    pub action: AdminUse,
    /// Who gets the next set, where a plan says so; without one it goes to the holders of the set in force, M of N as before.
    pub planned: Option<PlannedSet<'a>>,
    /// How many copies of each share are written, unless a plan says so.
    pub copies: u8,
    /// Where the new shares go; it is there.
    pub out_dir: &'a Path,
    /// Whether the last try that an HSM has may be spent.
    pub last_try: LastTry,
}

/// What came of it.
#[derive(Clone, Debug)]
pub struct AdminReport {
    /// The set in force.
    pub set_id: SetId,
    pub number: u32,
    /// The holders whose new shares wait to be confirmed.
    pub waived: Vec<Name>,
    /// The files of the new shares.
    pub shares: Vec<PathBuf>,
    /// The serial numbers of the HSMs that were left behind: each has the SO PIN from before, for which the old shares are needed.
    pub left_behind: Vec<String>,
}

/// Uses the SO PIN once and renews the set.
///
/// # Errors
/// [`AdminError`]. What remains depends on when it fails:
///
/// - Before the record is stored: nothing has changed, and the new share files are removed. The error is
///   [`AdminError::NotRenewed`] if the PIN was already reconstructed.
/// - While storing it: [`AdminError::RecordUnsure`]. The record may have been stored, so the share files stay. Nobody
///   could finish without them.
/// - Afterwards: [`AdminError::Interrupted`]. Continue with [`super::finish()`].
pub fn perform(order: Order<'_>, desk: &mut dyn Desk) -> Result<AdminReport, AdminError> {
    let mut written = Vec::new();
    let done = Run {
        stage: Stage::new(desk, 0),
        order,
    }
    .perform(&mut written);
    if let Err(error) = &done
        && !error.leaves_new_shares()
    {
        for path in &written {
            // They open nothing; one that cannot be removed does no harm.
            let _ = fs::remove_file(path);
        }
    }
    done
}

struct Run<'a> {
    stage: Stage<'a>,
    order: Order<'a>,
}

impl Run<'_> {
    fn perform(mut self, written: &mut Vec<PathBuf>) -> Result<AdminReport, AdminError> {
        self.check_coverage()?;
        let (mut chain, standings) = standing(self.order.state, self.order.hsms)?;
        for (standing, hsm) in standings.iter().zip(self.order.hsms.iter()) {
            if !standing.is_settled() {
                return Err(AdminError::Unsettled {
                    hsm: hsm.serial().to_owned(),
                });
            }
        }
        let plan = match self.order.planned {
            Some(planned) => planned.next(chain.current(), self.order.state)?.clone(),
            None => same_again(chain.current(), self.order.copies)?,
        };
        let paper = self.order.planned.map(|planned| planned.plan);
        let approval = paper.and_then(|plan| plan.approval.as_ref());
        keep_from_others(&plan, paper, self.order.state)?;
        refuse_stray_copies(self.stage.desk, &plan)?;
        self.stage.total = AdminStep::count(self.order.hsms.len(), &plan, approval);
        for hsm in &mut *self.order.hsms {
            let info = hsm.look()?;
            info.check_length(SoPin::LENGTH, "security officer's")?;
            if let Some(pin) = self.order.action.user_pin() {
                info.check_length(pin.length(), "user")?;
            }
        }
        // Show who gets the next set before anybody gives a share.
        self.stage.note(&AdminStep::Standing {
            set: SetInForce::of(&chain),
            next: &to_be(&plan, chain.current()),
            threshold: plan.threshold,
        });
        if let (Some(approval), Some(planned)) = (approval, self.order.planned)
            && let Some(names) = planned.approved_by()?
        {
            self.stage.note(&AdminStep::Approvals {
                names: &names,
                needed: approval.m,
            });
        }

        let old = self.stage.collect(&chain, chain.number())?;
        self.announce(&chain, &old)?;
        self.check_pin(&chain, &old)?;
        let before = chain.current().clone();
        let dealt = self.deal((&chain, &plan), &old, written);
        let fresh = dealt
            .and_then(|fresh| {
                chain.append(fresh.record.clone())?;
                Ok(fresh)
            })
            .map_err(|source| AdminError::NotRenewed {
                number: before.epoch().number(),
                hsms: self.serials().join(", "),
                source: Box::new(source),
            })?;
        self.order
            .state
            .keep_admin_records(&chain)
            .map_err(|source| AdminError::RecordUnsure {
                source: Box::new(source),
            })?;
        self.stage.note(&AdminStep::Record {
            number: &chain.number(),
            names: &names(&old.holders),
        });
        self.change((&before, &chain), &old, &fresh)
            .map_err(|source| AdminError::Interrupted {
                source: Box::new(source),
            })?;
        let waived = waived(&fresh.record);
        let unconfirmed: Vec<&str> = waived.iter().map(Name::as_str).collect();
        self.stage.note(&AdminStep::Done {
            set: SetInForce::of(&chain),
            waived: &unconfirmed.join(", "),
        });
        Ok(AdminReport {
            set_id: chain.current().set_id(),
            number: chain.number(),
            waived,
            shares: std::mem::take(written),
            left_behind: self.order.left_behind.to_vec(),
        })
    }

    /// An HSM that is forgotten would keep a set whose shares people throw away.
    fn check_coverage(&self) -> Result<(), AdminError> {
        let named = |serial: &str| {
            let mut hsms = self.order.hsms.iter();
            hsms.any(|hsm| hsm.serial() == serial)
                || self.order.left_behind.iter().any(|left| left == serial)
        };
        let keys = &self.order.state.chain().current().hsm_keys;
        match keys.iter().find(|key| !named(key.hsm.as_str())) {
            Some(key) => Err(AdminError::Forgotten {
                hsm: key.hsm.clone(),
            }),
            None => Ok(()),
        }
    }

    /// The serial numbers of the HSMs being changed.
    fn serials(&self) -> Vec<String> {
        let hsms = self.order.hsms.iter();
        hsms.map(|hsm| hsm.serial().to_owned()).collect()
    }

    /// Into the log before an HSM sees anything.
    fn announce(&mut self, chain: &AdminChain, old: &Quorum) -> Result<(), AdminError> {
        let planned = self.order.planned;
        let approvals = planned.into_iter().flat_map(|it| it.approved.approvals());
        self.order.log.append_blocking(Event::AdminPinUsed {
            purpose: self.order.action.as_str().to_owned(),
            set: audit_set(chain.current()),
            hsms: self.serials(),
            holders: old.holders.clone(),
            plan: planned.map(|it| base::Hex(*it.plan.hash.as_bytes())),
            approved_by: approvals
                .map(|signed| signed.approval.name.to_string())
                .collect(),
        })?;
        self.stage.note(&AdminStep::Shares {
            names: &names(&old.holders),
            number: &chain.number(),
        });
        Ok(())
    }

    fn check_pin(&mut self, chain: &AdminChain, old: &Quorum) -> Result<(), AdminError> {
        for hsm in &mut *self.order.hsms {
            hsm.check_set((&old.secret, chain.current()), self.order.last_try)?;
            self.stage.note(&AdminStep::Check {
                hsm: &hsm.serial(),
                number: &chain.number(),
            });
        }
        Ok(())
    }

    fn deal(
        &mut self,
        (chain, plan): (&AdminChain, &SetPlan),
        old: &Quorum,
        written: &mut Vec<PathBuf>,
    ) -> Result<Fresh, AdminError> {
        let serial = |hsm: &AdminHsm| {
            let serial = hsm.serial().parse();
            serial.map_err(|source| AdminError::Serial { source })
        };
        let deal = Deal {
            authority: &self.order.state.chain().current().authority,
            chain,
            plan,
            hsms: self
                .order
                .hsms
                .iter()
                .map(serial)
                .collect::<Result<_, _>>()?,
            out_dir: self.order.out_dir,
            old,
        };
        deal.perform(&mut self.stage, written)
    }

    fn change(
        &mut self,
        (before, chain): (&SetDescription, &AdminChain),
        old: &Quorum,
        fresh: &Fresh,
    ) -> Result<(), AdminError> {
        let Order {
            state,
            log,
            hsms,
            action,
            last_try,
            ..
        } = &mut self.order;
        let record = &fresh.record;
        let set = &record.record.set;
        let number = record.record.number();
        // The user PIN is set on the first HSM alone.
        let mut user_pin = action.user_pin();
        for hsm in hsms.iter_mut() {
            let serial = hsm.serial().to_owned();
            let change = Change {
                authority: record.record.authority,
                from: &so_pin(&old.secret, before, &serial),
                to: &so_pin(&fresh.secret, set, &serial),
                number,
                records: chain.records(),
                user_pin,
                last_try: *last_try,
            };
            hsm.change(&change, || -> Result<(), AdminError> {
                log.append_blocking(Event::UserPinReset {
                    hsm: serial.clone(),
                })?;
                Ok(())
            })?;
            log.append_blocking(renewed(Some(record), set, &serial))?;
            state.note_admin_number(&serial, number)?;
            let user_pin = match user_pin.take() {
                Some(pin) => {
                    hsm.check_user_pin(pin)?;
                    UserPin::SetAnew
                }
                None => UserPin::AsBefore,
            };
            self.stage.note(&AdminStep::Change {
                hsm: &serial,
                user_pin,
            });
        }
        Ok(())
    }
}

/// The set of genesis, about to be put in force.
pub(crate) struct First<'a> {
    pub(crate) authority: AuthorityId,
    pub(crate) set: &'a SetDescription,
    pub(crate) secret: &'a QuorumSecret,
    /// The SO PIN that the HSM has.
    pub(crate) from: &'a Pin,
    pub(crate) last_try: LastTry,
}

/// Gives the SO PIN of an HSM to the admin set of genesis.
pub(crate) fn put_first_in_force(
    first: &First<'_>,
    hsm: &mut AdminHsm,
    (state, log): (&mut StateDir, &Log),
) -> Result<(), AdminError> {
    let serial = hsm.serial().to_owned();
    let number = first.set.epoch().number();
    let change = Change {
        authority: first.authority,
        from: first.from,
        to: &so_pin(first.secret, first.set, &serial),
        number,
        records: &[],
        user_pin: None,
        last_try: first.last_try,
    };
    hsm.change(&change, || Ok::<(), AdminError>(()))?;
    log.append_blocking(renewed(None, first.set, &serial))?;
    Ok(state.note_admin_number(&serial, number)?)
}

/// The entry of an HSM that follows a set.
pub(super) fn renewed(
    record: Option<&SignedAdminRecord>,
    set: &SetDescription,
    serial: &str,
) -> Event {
    let waived = record.map_or(&[][..], |signed| &signed.record.waived);
    Event::AdminRenewed {
        set: audit_set(set),
        hsms: vec![serial.to_owned()],
        record: record.map(|signed| Hash::from(*signed.record.hash().as_bytes())),
        waived: waived
            .iter()
            .filter_map(|index| set.holder(*index))
            .map(participant)
            .collect(),
    }
}

/// "ann, bea, dora (new), without cleo": new are those whose key is in no hand of the set in force.
fn to_be(plan: &SetPlan, current: &SetDescription) -> String {
    let holder = |holder: &PlannedHolder| match current.holder_by_key(&holder.sign_key) {
        Some(known) if known.name.as_str() == holder.name.as_str() => holder.name.to_string(),
        _ => format!("{} (new)", holder.name),
    };
    let holders: Vec<String> = plan.holders.iter().map(holder).collect();
    let stays = |old: &&Holder| {
        let mut holders = plan.holders.iter();
        holders.any(|next| next.sign_key == old.sign_key)
    };
    let gone = current.roster().iter().filter(|old| !stays(old));
    let gone: Vec<&str> = gone.map(|old| old.name.as_str()).collect();
    match gone.is_empty() {
        true => holders.join(", "),
        false => format!("{}, without {}", holders.join(", "), gone.join(", ")),
    }
}

fn waived(signed: &SignedAdminRecord) -> Vec<Name> {
    let set = &signed.record.set;
    let holders = signed.record.waived.iter();
    holders
        .filter_map(|index| set.holder(*index))
        .map(|holder| holder.name.clone())
        .collect()
}
