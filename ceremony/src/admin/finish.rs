//! Finishes an interrupted SO PIN change, on each HSM that is not known to use the newest admin set's PIN.
//!
//! This always needs M shares of the newest set. The tool tries that set's PIN first if it may be in force. If it is
//! not, M shares of the previous set give the old PIN, and the tool makes the change. So each candidate PIN is tried at
//! most once, and the right one resets the HSM's failure count.
//!
//! Anybody with access to the HSM can change the notes on it. So they alone never rule out the newest PIN.

use audit::{AuditEvent, AuditLog};
use base::Result;
use base::error::usage;
use hsm::{HsmError, HsmPin, LastPinAttemptPolicy};
use operator_protocol::log_names::audit_set;
use quorum::AdminChain;
use state::StateDir;

use super::collect::{AdminProgress, AdminQuorum, RequestedSet, join_names, no_such_set};
use super::consent::FinishAuthorisation;
use super::run::{append_event, renewed_event};
use super::so_pin_status::{SoPinStatus, read_so_pin_status};
use super::steps;
use super::token::{AdminHsm, PinChange, so_pin};
use super::token_ownership::OwnershipCheckFn;
use crate::terminal::CeremonyPrompter;

/// The inputs for finishing an interrupted change.
pub struct AdminFinishInputs<'a> {
    /// The state directory, open and locked.
    pub state: &'a mut StateDir,
    /// The state directory's audit log.
    pub log: &'a AuditLog,
    /// The HSMs to check.
    pub hsms: &'a mut [AdminHsm],
    pub check_owner: OwnershipCheckFn<'a>,
    /// The original SO PIN, from before any set. Needed after an interrupted initial ceremony, or for an HSM that is
    /// new to the D-TA.
    pub original_pin: Option<HsmPin>,
    /// Whether to use an HSM's last remaining PIN attempt.
    pub last_attempt: LastPinAttemptPolicy,
}

/// Moves every HSM to the newest set's PIN. Returns the admin sets, and the serial numbers of the HSMs that were not
/// known to use that PIN.
///
/// # Errors
/// The PIN in force is then unchanged, and the caller can retry.
pub fn finish(
    request: AdminFinishInputs<'_>,
    prompter: &mut dyn CeremonyPrompter,
) -> Result<(AdminChain, Vec<String>)> {
    let (chain, statuses) = read_so_pin_status(request.state, request.hsms)?;
    // Store records that only an HSM has, as happens after an older disk is restored.
    request.state.store_admin_records(&chain)?;

    let unsettled = statuses.iter().filter(|it| !it.is_settled()).count();
    if unsettled == 0 {
        return Ok((chain, Vec::new()));
    }

    let mut run = AdminFinishRun {
        progress: AdminProgress::new(prompter, 1 + unsettled),
        chain: &chain,
        newest: None,
        earlier: Vec::new(),
        request,
    };

    let mut finished = Vec::new();
    for (index, status) in statuses.iter().enumerate() {
        if !status.is_settled() {
            finished.push(run.settle(index, status)?);
        }
    }
    Ok((chain, finished))
}

struct AdminFinishRun<'a> {
    progress: AdminProgress<'a>,
    request: AdminFinishInputs<'a>,
    chain: &'a AdminChain,
    /// The holders of the newest set, once they have entered their shares.
    newest: Option<AdminQuorum>,
    /// The holders of earlier sets, by set number.
    earlier: Vec<(u32, AdminQuorum)>,
}

impl AdminFinishRun<'_> {
    fn settle(&mut self, index: usize, status: &SoPinStatus) -> Result<String> {
        if self.request.original_pin.is_none() {
            self.request.hsms[index].ensure_not_new_device(self.chain.authority())?;
        }

        if self.newest.is_none() {
            let quorum = self.collect(self.chain.number(), RequestedSet::Newest)?;
            self.record_pin_use(self.chain.number(), &quorum)?;
            self.newest = Some(quorum);
        }

        let serial = self.request.hsms[index].serial().to_owned();
        let device = self.request.hsms[index].device_serial().to_owned();
        let to = self.newest_pin(&device);
        let in_force = self.may_be_in_force(status) && self.is_in_force(index, &to)?;

        if !in_force {
            let from = self.previous_pin(status.previous_number(), &device)?;
            let change = PinChange {
                authority: self.chain.authority(),
                from: &from,
                to: &to,
                number: self.chain.number(),
                records: self.chain.records(),
                user_pin: None,
                last_attempt: self.request.last_attempt,
            };
            self.request.hsms[index].change_pins(&change, || Ok(()))?;
        }

        let record = self.chain.records().last();
        let entry = renewed_event(record, self.chain.current(), &serial);
        append_event(self.request.log, entry)?;
        let number = self.chain.number();
        self.request.state.record_admin_number(&serial, number)?;

        self.progress
            .record_step(steps::settled(&serial, number, in_force));
        Ok(serial)
    }

    /// Whether the newest set's PIN is worth an attempt. If neither disk nor HSM records a set, `original_pin` decides: by
    /// giving it, the operator says that no set ever held this HSM's PIN.
    fn may_be_in_force(&self, status: &SoPinStatus) -> bool {
        status.may_follow_newest() || (status.is_unknown() && self.request.original_pin.is_none())
    }

    /// Tries the newest set's PIN once. If it is correct, notes that on the HSM.
    fn is_in_force(&mut self, index: usize, pin: &HsmPin) -> Result<bool> {
        let of = (self.chain.authority(), self.chain.number());
        match self.request.hsms[index].confirm_set(pin, of, self.request.last_attempt) {
            Ok(()) => Ok(true),
            Err(HsmError::WrongSoPin { .. }) => Ok(false),
            Err(error) => Err(error.into()),
        }
    }

    fn newest_pin(&self, serial: &str) -> HsmPin {
        let quorum = self.newest.as_ref();
        let secret = &quorum.expect("its holders came first").secret;
        so_pin(secret, self.chain.current(), serial)
    }

    /// The previous set's PIN. The original PIN, from before any set, comes from a file. If no file is given, disk and
    /// HSM may both have lost their records.
    fn previous_pin(&mut self, known: u32, serial: &str) -> Result<HsmPin> {
        let number = match (known, &self.request.original_pin) {
            (0, None) => self.chain.number() - 1,
            (known, _) => known,
        };
        if number == 0 {
            return self.request.original_pin.take().ok_or_else(|| {
                usage(
                    "the SO PIN was never handed over to the admin holders, and you did not supply the original SO PIN",
                )
                .remedy_is("pass the HSM's original SO PIN with --so-pin-file")
            });
        }

        let set = self.chain.set(number).ok_or_else(|| no_such_set(number))?;
        let known = self.earlier.iter().position(|(of, _)| *of == number);
        let index = match known {
            Some(index) => index,
            None => {
                self.progress.total += 1;
                let quorum = self.collect(number, RequestedSet::Earlier)?;
                self.record_pin_use(number, &quorum)?;
                self.earlier.push((number, quorum));
                self.earlier.len() - 1
            }
        };

        Ok(so_pin(&self.earlier[index].1.secret, set, serial))
    }

    fn collect(&mut self, number: u32, wanted: RequestedSet) -> Result<AdminQuorum> {
        let authorisation = FinishAuthorisation {
            authority: &self.request.state.chain().current().authority,
            requested: self.chain.set(number).ok_or_else(|| no_such_set(number))?,
            newest: self.chain.current(),
            hsms: self.serials(),
        };
        let shares =
            self.progress
                .collect((self.chain, number), wanted, &authorisation, |_, _| Ok(()))?;

        // Check only once, because a second check would offer a wrong user PIN again.
        if self.newest.is_none() {
            (self.request.check_owner)(self.request.state.chain(), self.request.hsms)?;
        }
        AdminQuorum::combine(shares)
    }

    fn serials(&self) -> Vec<String> {
        let hsms = self.request.hsms.iter();
        hsms.map(|hsm| hsm.serial().to_owned()).collect()
    }

    fn record_pin_use(&mut self, number: u32, quorum: &AdminQuorum) -> Result {
        let set = self.chain.set(number).ok_or_else(|| no_such_set(number))?;
        append_event(
            self.request.log,
            AuditEvent::AdminPinUsed {
                purpose: "finish".to_owned(),
                set: audit_set(set),
                hsms: self.serials(),
                plan: None,
                approved_by: Vec::new(),
                holders: quorum.holders.clone(),
            },
        )?;

        self.progress
            .record_step(steps::shares(&join_names(&quorum.holders), number));
        Ok(())
    }
}
