//! Uses the SO PIN once, from collecting M shares to activating the next set.

use std::path::{Path, PathBuf};

use audit::{AuditEvent, AuditLog, LoggedPowers};
use base::error::{ErrorContext, conflict, failed, refused};
use base::{Error, Hash, Result};
use hsm::{HsmPin, LastPinAttemptPolicy};
use operator_protocol::log_names::{audit_set, logged_quorum, participant};
use operator_protocol::plan::{HolderSetPlan, PlannedHolder};
use operator_protocol::records::{RECORDS_DIR, RecordDirectory};
use operator_protocol::role_separation::{check_planned_admin_set, plan_from_set};
use quorum::{
    AdminChain, AuthorityId, Holder, HolderSet, Name, NameError, QuorumSecret, SetId,
    SignedAdminRecord, SoPin,
};
use state::{StateDir, StateError};

use super::collect::{AdminProgress, AdminQuorum, RequestedSet, join_names};
use super::consent::{AdminRenewal, RenewalAuthorisation};
use super::deal::{
    AdminSetDeal, NewAdminSet, PlannedSet, check_hardware_keys, ensure_copies_planned,
};
use super::so_pin_status::read_so_pin_status;
use super::steps::{self, UserPinOutcome};
use super::token::{AdminHsm, PinChange, so_pin};
use super::token_ownership::OwnershipCheckFn;
use crate::keys::paper;
use crate::terminal::CeremonyPrompter;

/// What the SO PIN is used for.
#[derive(Debug)]
pub enum AdminAction {
    /// Only deal a new set.
    Renew,
    /// Set this user PIN on the request's first HSM.
    ResetPin(HsmPin),
}

impl AdminAction {
    fn as_str(&self) -> &'static str {
        match self {
            Self::Renew => "renew",
            Self::ResetPin(_) => "reset-pin",
        }
    }

    fn user_pin(&self) -> Option<&HsmPin> {
        match self {
            Self::Renew => None,
            Self::ResetPin(pin) => Some(pin),
        }
    }
}

/// The inputs for one use of the SO PIN.
pub struct AdminInputs<'a> {
    /// The state directory, open and locked.
    pub state: &'a mut StateDir,
    /// The state directory's audit log.
    pub log: &'a AuditLog,
    /// Every HSM in the manifest, except those left behind.
    pub hsms: &'a mut [AdminHsm],
    pub check_owner: OwnershipCheckFn<'a>,
    /// The serial numbers of HSMs that keep their current set.
    pub left_behind: &'a [String],
    pub action: AdminAction,
    /// The plan that names the next set's holders. Without one, the holders, M and N stay the same.
    pub planned: Option<PlannedSet<'a>>,
    /// How many copies of each share to write, unless a plan specifies it.
    pub copies: u8,
    /// The directory for the new shares. It must exist.
    pub out_dir: &'a Path,
    /// Whether to use an HSM's last remaining PIN attempt.
    pub last_attempt: LastPinAttemptPolicy,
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
#[error(
    "the new admin set was created and its record stored, but the SO PIN change was interrupted"
)]
pub struct SoPinChangeInterrupted;

const FINISH_REMEDY: &str =
    "keep both the new and the previous admin shares, and run dta ceremony admin finish";

/// Uses the SO PIN once and renews the set.
///
/// # Errors
/// What remains depends on when it fails:
///
/// - Before the record is stored: nothing has changed, and the new share files are removed.
/// - While storing it: the record may have been stored, so the share files stay. Nobody could finish without them.
/// - Afterwards: [`SoPinChangeInterrupted`].
pub fn perform(
    request: AdminInputs<'_>,
    prompter: &mut dyn CeremonyPrompter,
) -> Result<AdminReport> {
    let progress = AdminProgress::new(prompter, 0);
    let mut unneeded = Vec::new();
    let done = AdminRun { progress, request }.perform(&mut unneeded);

    for path in unneeded {
        // These shares open nothing, so a failed removal is harmless.
        let _ = base::files::low_level::remove_if_exists(&path);
    }
    done
}

struct AdminRun<'a> {
    progress: AdminProgress<'a>,
    request: AdminInputs<'a>,
}

impl AdminRun<'_> {
    /// `written` has the new share files for as long as nothing depends on them.
    fn perform(mut self, written: &mut Vec<PathBuf>) -> Result<AdminReport> {
        self.check_coverage()?;
        let (mut chain, statuses) = read_so_pin_status(self.request.state, self.request.hsms)?;
        for (status, hsm) in statuses.iter().zip(self.request.hsms.iter_mut()) {
            hsm.ensure_not_new_device(chain.authority())?;

            // The PIN in force may be an earlier set's, and a wrong one would cost an attempt.
            if !status.is_settled() {
                let message = format!(
                    "the SO PIN of HSM {} is out of sync: a change of the admin set was interrupted, or state.db \
                     was restored",
                    hsm.serial()
                );
                return Err(conflict(message).remedy_is(FINISH_REMEDY));
            }
        }

        let plan = match self.request.planned {
            Some(planned) => planned.next(chain.current(), self.request.state)?.clone(),
            None => plan_from_set(chain.current(), self.request.copies)?,
        };
        let approved_plan = self.request.planned.map(|planned| planned.plan);
        let approval = approved_plan.and_then(|plan| plan.approval.as_ref());
        check_planned_admin_set(&plan, approved_plan, self.request.state)?;
        ensure_copies_planned(self.progress.prompter, &plan)?;
        check_hardware_keys(self.progress.prompter, &plan)?;
        self.progress.total = steps::count(self.request.hsms.len(), &plan, approval);

        // A token must not refuse a PIN's length after the old PIN has been reconstructed.
        for hsm in &mut *self.request.hsms {
            let info = hsm.info()?;
            info.check_length(SoPin::LENGTH, "security officer's")?;
            if let Some(pin) = self.request.action.user_pin() {
                info.check_length(pin.length(), "user")?;
            }
        }

        // Show who gets the next set before anybody gives a share.
        let set = steps::describe_current_set(&chain);
        let next = describe_next_holders(&plan, chain.current());
        self.progress
            .record_step(steps::status(&set, &next, plan.threshold));
        if let (Some(approval), Some(planned)) = (approval, self.request.planned) {
            let names = planned.approved.names_for(planned.plan)?;
            self.progress
                .record_step(steps::approvals(&names, approval.m));
        }

        let authority = self.request.state.chain().current().authority.clone();
        let before = chain.current().clone();
        let next = (&plan, self.recorded_serials()?);
        let (mut deal, record) = AdminSetDeal::begin(
            (&authority, &chain),
            next,
            self.request.out_dir,
            self.progress.prompter,
        )?;
        let renewal = AdminRenewal {
            authority: &authority,
            resets_user_pin: self.request.action.user_pin().is_some(),
            current: &before,
            record,
            left_behind: self.request.left_behind,
            plan: approved_plan,
        };

        let old_shares = self.progress.collect(
            (&chain, chain.number()),
            RequestedSet::Newest,
            &RenewalAuthorisation(&renewal),
            |prompter, agreed| deal.authorise(prompter, agreed, written),
        )?;

        // An SO PIN that was reconstructed must be replaced. So the shares are not combined while a holder can still
        // refuse.
        deal.call_remaining_holders(self.progress.prompter, &renewal, written)?;

        // The PINs of a token that belongs to another machine or D-TA must not change.
        (self.request.check_owner)(self.request.state.chain(), self.request.hsms)?;

        // The log's entry has the plan's hash, so the records must have the plan by then.
        if let Some(PlannedSet { plan, approved }) = self.request.planned {
            let records = self.request.state.path().join(RECORDS_DIR);
            RecordDirectory::of_admin_set(&records, chain.number() + 1, &plan.text)
                .keep_plan(&plan.text, approved)?;
        }

        let old = AdminQuorum::combine(old_shares)?;

        // Log first, so that no use of the SO PIN goes unrecorded.
        self.record_pin_use(&chain, &old)?;
        self.check_pin(&chain, &old)?;

        let dealt = deal.complete(&mut self.progress, &renewal, written);
        let new_set = dealt
            .and_then(|new_set| {
                chain.append(new_set.record.clone()).map_err(refused)?;
                Ok(new_set)
            })
            .map_err(|error| self.not_renewed_error(&before, error))?;

        // Once the record may be on disk, nobody could finish without the new shares.
        let mut shares = std::mem::take(written);
        // The report lists only the directory of this ceremony, and not the holders' own media.
        shares.retain(|path| path.parent() == Some(self.request.out_dir));
        // The holders came in any order, and the report follows the roster.
        shares.sort_by_key(|path| paper::parse_path(path).map(|name| name.index));
        self.request
            .state
            .store_admin_records(&chain)
            .map_err(record_uncertain_error)?;
        self.progress
            .record_step(steps::record(chain.number(), &join_names(&old.holders)));

        self.change_pins((&before, &chain), &old, &new_set)
            .map_err(|error| {
                error
                    .context(SoPinChangeInterrupted)
                    .remedy_is(FINISH_REMEDY)
            })?;

        let waived = waived_holders(&new_set.record);
        let unconfirmed: Vec<&str> = waived.iter().map(Name::as_str).collect();
        let set = steps::describe_current_set(&chain);
        self.progress
            .record_step(steps::done(&set, &unconfirmed.join(", ")));
        Ok(AdminReport {
            set_id: chain.current().set_id(),
            number: chain.number(),
            waived,
            shares,
            left_behind: self.request.left_behind.to_vec(),
        })
    }

    /// Checks that no HSM is forgotten. It would keep the old set's PIN while people throw those shares away.
    fn check_coverage(&self) -> Result {
        let named = |serial: &str| {
            let mut hsms = self.request.hsms.iter();
            hsms.any(|hsm| hsm.serial() == serial)
                || self.request.left_behind.iter().any(|left| left == serial)
        };
        let keys = &self.request.state.chain().current().hsm_keys;
        let Some(key) = keys.iter().find(|key| !named(key.hsm.as_str())) else {
            return Ok(());
        };

        let message = format!(
            "HSM {} belongs to this D-TA but you did not pass its hsm.toml, so it would keep the old SO PIN",
            key.hsm
        );
        Err(conflict(message).remedy_is(
            "pass its hsm.toml with --also-hsm-config, or pass --leave-behind SERIAL and finish that HSM later",
        ))
    }

    /// The error for a failure after the SO PIN of `set` was reconstructed, but before the record was stored.
    fn not_renewed_error(&self, set: &HolderSet, error: Error) -> Error {
        let number = set.epoch().number();
        let hsms = self.serials().join(", ");
        let message = format!(
            "the SO PIN of admin set {number} was reconstructed, but no new set was created: HSM {hsms} is \
             unchanged and still has that SO PIN"
        );
        error.context(message).remedy_is(
            "fix the cause. Then, before anything else, run dta ceremony admin renew with M shares of that admin \
             set, because a reconstructed SO PIN must be replaced. Running reset-pin again also replaces the SO PIN",
        )
    }

    /// The serial numbers of the HSMs being changed.
    fn serials(&self) -> Vec<String> {
        let hsms = self.request.hsms.iter();
        hsms.map(|hsm| hsm.serial().to_owned()).collect()
    }

    /// Logs the operation before any HSM sees a PIN.
    fn record_pin_use(&mut self, chain: &AdminChain, old: &AdminQuorum) -> Result {
        let planned = self.request.planned;
        let approvals = planned.into_iter().flat_map(|it| it.approved.approvals());
        let entry = AuditEvent::AdminPinUsed {
            purpose: self.request.action.as_str().to_owned(),
            set: audit_set(chain.current()),
            hsms: self.serials(),
            holders: old.holders.clone(),
            plan: planned.map(|it| base::Hex(*it.plan.hash.as_bytes())),
            approved_by: approvals
                .map(|signed| signed.approval.name.to_string())
                .collect(),
        };
        append_event(self.request.log, entry)?;

        self.progress
            .record_step(steps::shares(&join_names(&old.holders), chain.number()));
        Ok(())
    }

    fn check_pin(&mut self, chain: &AdminChain, old: &AdminQuorum) -> Result {
        for hsm in &mut *self.request.hsms {
            hsm.check_set((&old.secret, chain.current()), self.request.last_attempt)?;
            self.progress
                .record_step(steps::check(hsm.serial(), chain.number()));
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
        self.request.hsms.iter().map(serial).collect()
    }

    fn change_pins(
        &mut self,
        (before, chain): (&HolderSet, &AdminChain),
        old: &AdminQuorum,
        new_set: &NewAdminSet,
    ) -> Result {
        let AdminInputs {
            state,
            log,
            hsms,
            action,
            last_attempt,
            ..
        } = &mut self.request;
        let record = &new_set.record;
        let set = &record.record.set;
        let number = record.record.number();

        // Only the first HSM gets the user PIN.
        let mut user_pin = action.user_pin();
        for hsm in hsms.iter_mut() {
            let serial = hsm.serial().to_owned();
            let change = PinChange {
                authority: record.record.authority,
                from: &so_pin(&old.secret, before, hsm.device_serial()),
                to: &so_pin(&new_set.secret, set, hsm.device_serial()),
                number,
                records: chain.records(),
                user_pin,
                last_attempt: *last_attempt,
            };
            let reset = AuditEvent::UserPinReset {
                hsm: serial.clone(),
            };
            hsm.change_pins(&change, || append_event(log, reset))?;

            append_event(log, renewed_event(Some(record), set, &serial))?;
            state.record_admin_number(&serial, number)?;

            let user_pin = match user_pin.take() {
                Some(pin) => {
                    hsm.check_user_pin(pin)?;
                    UserPinOutcome::Replaced
                }
                None => UserPinOutcome::Unchanged,
            };
            self.progress.record_step(steps::change(&serial, user_pin));
        }
        Ok(())
    }
}

fn record_uncertain_error(error: StateError) -> Error {
    let message = "the new admin set was created, but its record may not have been stored; no HSM was changed";
    failed(message).because(error).remedy_is(
        "keep both the new and the previous admin shares. Fix the disk, then run dta ceremony admin status. If it \
         shows \"out of sync\", the record was stored, so run dta ceremony admin finish. Otherwise destroy the new \
         shares and run this command again",
    )
}

pub(super) fn append_event(log: &AuditLog, event: AuditEvent) -> Result {
    log.append_blocking(event)
        .map(drop)
        .context("cannot write to the audit log")
}

/// The genesis admin set, about to take effect.
pub(crate) struct GenesisAdminSet<'a> {
    pub(crate) authority: AuthorityId,
    pub(crate) set: &'a HolderSet,
    pub(crate) secret: &'a QuorumSecret,
    /// The HSM's current SO PIN.
    pub(crate) from: &'a HsmPin,
    pub(crate) last_attempt: LastPinAttemptPolicy,
}

/// Hands an HSM's SO PIN over to the genesis admin set.
pub(crate) fn activate_genesis_set(
    first: &GenesisAdminSet<'_>,
    hsm: &mut AdminHsm,
    (state, log): (&mut StateDir, &AuditLog),
) -> Result {
    let serial = hsm.serial().to_owned();
    let number = first.set.epoch().number();
    let change = PinChange {
        authority: first.authority,
        from: first.from,
        to: &so_pin(first.secret, first.set, &serial),
        number,
        records: &[],
        user_pin: None,
        last_attempt: first.last_attempt,
    };

    hsm.change_pins(&change, || Ok(()))?;
    append_event(log, renewed_event(None, first.set, &serial))?;
    Ok(state.record_admin_number(&serial, number)?)
}

/// The audit entry for an HSM that has moved to a new set.
pub(super) fn renewed_event(
    record: Option<&SignedAdminRecord>,
    set: &HolderSet,
    serial: &str,
) -> AuditEvent {
    let waived = record.map_or(&[][..], |signed| &signed.record.waived);
    AuditEvent::AdminRenewed {
        set: audit_set(set),
        hsms: vec![serial.to_owned()],
        record: record.map(|signed| Hash::from(*signed.record.hash().as_bytes())),
        waived: waived
            .iter()
            .filter_map(|index| set.holder(*index))
            .map(participant)
            .collect(),
        powers: Some(Box::new(LoggedPowers {
            admin: Some(logged_quorum(set)),
            ..LoggedPowers::default()
        })),
    }
}

/// Lists the next holders, as in "ann, bea, dora (new), without cleo". A holder is new if their key is not in the
/// current set.
fn describe_next_holders(plan: &HolderSetPlan, current: &HolderSet) -> String {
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

fn waived_holders(signed: &SignedAdminRecord) -> Vec<Name> {
    let set = &signed.record.set;
    let holders = signed.record.waived.iter();
    holders
        .filter_map(|index| set.holder(*index))
        .map(|holder| holder.name.clone())
        .collect()
}
