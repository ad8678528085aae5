//! Uses the SO PIN once, from collecting M shares to activating the next set.

use std::fs;
use std::path::{Path, PathBuf};

use audit::{Event, Log};
use base::error::{Context, conflict, failed, refused};
use base::{Error, Hash, Result};
use hsm::{LastTry, Pin};
use operator_protocol::apart::{keep_from_others, same_again};
use operator_protocol::logbook::{audit_set, participant};
use operator_protocol::plan::{PlannedHolder, SetPlan};
use quorum::{
    AdminChain, AuthorityId, Holder, Name, NameError, QuorumSecret, SetDescription, SetId,
    SignedAdminRecord, SoPin,
};
use state::{StateDir, StateError};

use super::asked::{Authorising, Renewal};
use super::collect::{Quorum, Stage, Wanted, names};
use super::deal::{Deal, Fresh, PlannedSet, check_hardware_keys, refuse_stray_copies};
use super::owner::CheckOwner;
use super::standing::standing;
use super::steps::{self, UserPin};
use super::token::{AdminHsm, Change, so_pin};
use crate::keys::paper;
use crate::terminal::Prompter;

/// What the SO PIN is used for.
#[derive(Debug)]
pub enum AdminUse {
    /// Only deal a new set.
    Renew,
    /// Set this user PIN on the request's first HSM.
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

/// The inputs for one use of the SO PIN.
pub struct Order<'a> {
    /// The state directory, open and locked.
    pub state: &'a mut StateDir,
    /// The state directory's audit log.
    pub log: &'a Log,
    /// Every HSM in the manifest, except those left behind.
    pub hsms: &'a mut [AdminHsm],
    pub check_owner: CheckOwner<'a>,
    /// The serial numbers of HSMs that keep their current set.
    pub left_behind: &'a [String],
    pub action: AdminUse,
    /// The plan that names the next set's holders. Without one, the holders, M and N stay the same.
    pub planned: Option<PlannedSet<'a>>,
    /// How many copies of each share to write, unless a plan specifies it.
    pub copies: u8,
    /// The directory for the new shares. It must exist.
    pub out_dir: &'a Path,
    /// Whether to use an HSM's last remaining PIN attempt.
    pub last_try: LastTry,
}

/// The result of using the SO PIN.
#[derive(Clone, Debug)]
pub struct AdminReport {
    /// The set that is now current.
    pub set_id: SetId,
    pub number: u32,
    /// The holders who have not yet confirmed their new shares.
    pub waived: Vec<Name>,
    /// The files of the new shares.
    pub shares: Vec<PathBuf>,
    /// The serial numbers of the HSMs left behind. They keep their old SO PIN, so the old shares are still needed.
    pub left_behind: Vec<String>,
}

/// The error after which an HSM may have changed. Continue with [`super::finish()`].
#[derive(Debug, thiserror::Error)]
#[error("the new admin set was dealt and its record stored, but the SO PIN change was interrupted")]
pub struct Interrupted;

const FINISH: &str =
    "keep the shares of both the new and the previous set, and run dta ceremony admin finish";

/// Uses the SO PIN once and renews the set.
///
/// # Errors
/// What remains depends on when it fails:
///
/// - Before the record is stored: nothing has changed, and the new share files are removed.
/// - While storing it: the record may have been stored, so the share files stay. Nobody could finish without them.
/// - Afterwards: [`Interrupted`].
pub fn perform(order: Order<'_>, prompter: &mut dyn Prompter) -> Result<AdminReport> {
    let stage = Stage::new(prompter, 0);
    let mut unneeded = Vec::new();
    let done = Run { stage, order }.perform(&mut unneeded);

    for path in unneeded {
        // These shares open nothing, so a failed removal is harmless.
        let _ = fs::remove_file(path);
    }
    done
}

struct Run<'a> {
    stage: Stage<'a>,
    order: Order<'a>,
}

impl Run<'_> {
    /// `written` has the new share files for as long as nothing depends on them.
    fn perform(mut self, written: &mut Vec<PathBuf>) -> Result<AdminReport> {
        self.check_coverage()?;
        let (mut chain, standings) = standing(self.order.state, self.order.hsms)?;
        for (standing, hsm) in standings.iter().zip(self.order.hsms.iter_mut()) {
            hsm.refuse_new_device(chain.authority())?;
            if !standing.is_settled() {
                let message = format!(
                    "the SO PIN of HSM {} is not settled: a change of the admin set was interrupted, or state.db was \
                     restored",
                    hsm.serial()
                );
                return Err(conflict(message).remedy_is(FINISH));
            }
        }

        let plan = match self.order.planned {
            Some(planned) => planned.next(chain.current(), self.order.state)?.clone(),
            None => same_again(chain.current(), self.order.copies)?,
        };
        let paper = self.order.planned.map(|planned| planned.plan);
        let approval = paper.and_then(|plan| plan.approval.as_ref());
        keep_from_others(&plan, paper, self.order.state)?;
        refuse_stray_copies(self.stage.prompter, &plan)?;
        check_hardware_keys(self.stage.prompter, &plan)?;
        self.stage.total = steps::count(self.order.hsms.len(), &plan, approval);

        for hsm in &mut *self.order.hsms {
            let info = hsm.look()?;
            info.check_length(SoPin::LENGTH, "security officer's")?;
            if let Some(pin) = self.order.action.user_pin() {
                info.check_length(pin.length(), "user")?;
            }
        }

        // Show who gets the next set before anybody gives a share.
        let set = steps::in_force(&chain);
        let next = to_be(&plan, chain.current());
        self.stage
            .done(steps::standing(&set, &next, plan.threshold));
        if let (Some(approval), Some(planned)) = (approval, self.order.planned) {
            let names = planned.approved.names_for(planned.plan)?;
            self.stage.done(steps::approvals(&names, approval.m));
        }

        let authority = self.order.state.chain().current().authority.clone();
        let before = chain.current().clone();
        let next = (&plan, self.recorded_serials()?);
        let (mut deal, record) = Deal::begin(
            (&authority, &chain),
            next,
            self.order.out_dir,
            self.stage.prompter,
        )?;
        let renewal = Renewal {
            authority: &authority,
            resets_user_pin: self.order.action.user_pin().is_some(),
            current: &before,
            record,
            left_behind: self.order.left_behind,
            plan: paper,
        };

        let old_shares = self.stage.collect(
            (&chain, chain.number()),
            Wanted::Newest,
            &Authorising(&renewal),
            |prompter, agreed| deal.authorise(prompter, agreed, written),
        )?;

        // An SO PIN that was reconstructed must be replaced. So the shares are not combined while a holder can still
        // refuse.
        deal.call_the_rest(self.stage.prompter, &renewal, written)?;
        (self.order.check_owner)(self.order.state.chain(), self.order.hsms)?;

        let old = Quorum::combine(old_shares)?;
        self.announce(&chain, &old)?;
        self.check_pin(&chain, &old)?;

        let dealt = deal.complete(&mut self.stage, &renewal, written);
        let fresh = dealt
            .and_then(|fresh| {
                chain.append(fresh.record.clone()).map_err(refused)?;
                Ok(fresh)
            })
            .map_err(|error| self.not_renewed(&before, error))?;

        // Once the record may be on disk, nobody could finish without the new shares.
        let mut shares = std::mem::take(written);
        // The holders came in any order, and the report follows the roster.
        shares.sort_by_key(|path| paper::place_of(path).map(|name| name.index));
        self.order
            .state
            .keep_admin_records(&chain)
            .map_err(record_unsure)?;
        self.stage
            .done(steps::record(chain.number(), &names(&old.holders)));

        self.change((&before, &chain), &old, &fresh)
            .map_err(|error| error.context(Interrupted).remedy_is(FINISH))?;

        let waived = waived(&fresh.record);
        let unconfirmed: Vec<&str> = waived.iter().map(Name::as_str).collect();
        let set = steps::in_force(&chain);
        self.stage.done(steps::done(&set, &unconfirmed.join(", ")));
        Ok(AdminReport {
            set_id: chain.current().set_id(),
            number: chain.number(),
            waived,
            shares,
            left_behind: self.order.left_behind.to_vec(),
        })
    }

    /// Checks that no HSM is forgotten. It would keep the old set's PIN while people throw those shares away.
    fn check_coverage(&self) -> Result {
        let named = |serial: &str| {
            let mut hsms = self.order.hsms.iter();
            hsms.any(|hsm| hsm.serial() == serial)
                || self.order.left_behind.iter().any(|left| left == serial)
        };
        let keys = &self.order.state.chain().current().hsm_keys;
        let Some(key) = keys.iter().find(|key| !named(key.hsm.as_str())) else {
            return Ok(());
        };

        let message = format!(
            "HSM {} belongs to this D-TA but was not passed; it would keep the old admin set's SO PIN",
            key.hsm
        );
        Err(conflict(message).remedy_is(
            "pass its hsm.toml with --also-hsm-config, or pass --leave-behind SERIAL and finish that HSM later",
        ))
    }

    /// The error for a failure after the SO PIN of `set` was reconstructed, but before the record was stored.
    fn not_renewed(&self, set: &SetDescription, error: Error) -> Error {
        let number = set.epoch().number();
        let hsms = self.serials().join(", ");
        let message = format!(
            "the SO PIN of admin set {number} was reconstructed, but no new set was dealt: HSM {hsms} is unchanged \
             and still has that SO PIN"
        );
        error.context(message).remedy_is(
            "fix the cause, then run dta ceremony admin renew with M shares of that set before anything else: an SO \
             PIN must be replaced once it has been reconstructed (running reset-pin again also renews it)",
        )
    }

    /// The serial numbers of the HSMs being changed.
    fn serials(&self) -> Vec<String> {
        let hsms = self.order.hsms.iter();
        hsms.map(|hsm| hsm.serial().to_owned()).collect()
    }

    /// Logs the operation before any HSM sees a PIN.
    fn announce(&mut self, chain: &AdminChain, old: &Quorum) -> Result {
        let planned = self.order.planned;
        let approvals = planned.into_iter().flat_map(|it| it.approved.approvals());
        let entry = Event::AdminPinUsed {
            purpose: self.order.action.as_str().to_owned(),
            set: audit_set(chain.current()),
            hsms: self.serials(),
            holders: old.holders.clone(),
            plan: planned.map(|it| base::Hex(*it.plan.hash.as_bytes())),
            approved_by: approvals
                .map(|signed| signed.approval.name.to_string())
                .collect(),
        };
        append(self.order.log, entry)?;

        self.stage
            .done(steps::shares(&names(&old.holders), chain.number()));
        Ok(())
    }

    fn check_pin(&mut self, chain: &AdminChain, old: &Quorum) -> Result {
        for hsm in &mut *self.order.hsms {
            hsm.check_set((&old.secret, chain.current()), self.order.last_try)?;
            self.stage.done(steps::check(hsm.serial(), chain.number()));
        }
        Ok(())
    }

    /// The serial numbers of the HSMs being changed, as a record has them.
    fn recorded_serials(&self) -> Result<Vec<Name>> {
        let serial = |hsm: &AdminHsm| {
            hsm.serial().parse().map_err(|error: NameError| {
                failed("the HSM's serial number is not valid in an admin record").because(error)
            })
        };
        self.order.hsms.iter().map(serial).collect()
    }

    fn change(
        &mut self,
        (before, chain): (&SetDescription, &AdminChain),
        old: &Quorum,
        fresh: &Fresh,
    ) -> Result {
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

        // Only the first HSM gets the user PIN.
        let mut user_pin = action.user_pin();
        for hsm in hsms.iter_mut() {
            let serial = hsm.serial().to_owned();
            let change = Change {
                authority: record.record.authority,
                from: &so_pin(&old.secret, before, hsm.device_serial()),
                to: &so_pin(&fresh.secret, set, hsm.device_serial()),
                number,
                records: chain.records(),
                user_pin,
                last_try: *last_try,
            };
            let reset = Event::UserPinReset {
                hsm: serial.clone(),
            };
            hsm.change(&change, || append(log, reset))?;

            append(log, renewed(Some(record), set, &serial))?;
            state.note_admin_number(&serial, number)?;

            let user_pin = match user_pin.take() {
                Some(pin) => {
                    hsm.check_user_pin(pin)?;
                    UserPin::SetAnew
                }
                None => UserPin::AsBefore,
            };
            self.stage.done(steps::change(&serial, user_pin));
        }
        Ok(())
    }
}

fn record_unsure(error: StateError) -> Error {
    let message =
        "the new admin set was dealt, but its record may not have been stored; no HSM was changed";
    failed(message).because(error).remedy_is(
        "keep the shares of both the new and the previous set, fix the disk, then run dta ceremony admin status; if \
         it shows \"not settled\", the record was stored, so run dta ceremony admin finish; otherwise destroy the new \
         shares and run this command again",
    )
}

pub(super) fn append(log: &Log, event: Event) -> Result {
    log.append_blocking(event)
        .map(drop)
        .context("cannot write to the audit log")
}

/// The genesis admin set, about to take effect.
pub(crate) struct First<'a> {
    pub(crate) authority: AuthorityId,
    pub(crate) set: &'a SetDescription,
    pub(crate) secret: &'a QuorumSecret,
    /// The HSM's current SO PIN.
    pub(crate) from: &'a Pin,
    pub(crate) last_try: LastTry,
}

/// Hands an HSM's SO PIN over to the genesis admin set.
pub(crate) fn put_first_in_force(
    first: &First<'_>,
    hsm: &mut AdminHsm,
    (state, log): (&mut StateDir, &Log),
) -> Result {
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

    hsm.change(&change, || Ok(()))?;
    append(log, renewed(None, first.set, &serial))?;
    Ok(state.note_admin_number(&serial, number)?)
}

/// The audit entry for an HSM that has moved to a new set.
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

/// Lists the next holders, as in "ann, bea, dora (new), without cleo". A holder is new if their key is not in the
/// current set.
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
