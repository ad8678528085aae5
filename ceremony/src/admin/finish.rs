//! Finishes an interrupted SO PIN change, on each HSM that is not known to use the newest admin set's PIN.
//!
//! This always needs M shares of the newest set. The tool tries that set's PIN first if it may be in force. If it is
//! not, M shares of the previous set give the old PIN, and the tool makes the change. So each candidate PIN is tried at
//! most once, and the right one resets the HSM's failure count.
//!
//! Anybody with access to the HSM can change the notes on it. So they alone never rule out the newest PIN.

use audit::{Event, Log};
use base::Result;
use base::error::usage;
use hsm::{HsmError, LastTry, Pin};
use operator_protocol::logbook::audit_set;
use quorum::AdminChain;
use state::StateDir;

use super::asked::Finishing;
use super::collect::{Quorum, Stage, Wanted, names, no_such_set};
use super::owner::CheckOwner;
use super::run::{append, renewed};
use super::standing::{Standing, standing};
use super::steps;
use super::token::{AdminHsm, Change, so_pin};
use crate::terminal::Prompter;

/// The inputs for finishing an interrupted change.
pub struct Finish<'a> {
    /// The state directory, open and locked.
    pub state: &'a mut StateDir,
    /// The state directory's audit log.
    pub log: &'a Log,
    /// The HSMs to check.
    pub hsms: &'a mut [AdminHsm],
    pub check_owner: CheckOwner<'a>,
    /// The original SO PIN, from before any set. Needed after an interrupted initial ceremony, or for an HSM that is
    /// new to the D-TA.
    pub first_pin: Option<Pin>,
    /// Whether to use an HSM's last remaining PIN attempt.
    pub last_try: LastTry,
}

/// Moves every HSM to the newest set's PIN. Returns the admin sets, and the serial numbers of the HSMs that were not
/// known to use that PIN.
///
/// # Errors
/// The PIN in force is then unchanged, and the caller can retry.
pub fn finish(order: Finish<'_>, prompter: &mut dyn Prompter) -> Result<(AdminChain, Vec<String>)> {
    let (chain, standings) = standing(order.state, order.hsms)?;
    // Store records that only an HSM has, as happens after an older disk is restored.
    order.state.keep_admin_records(&chain)?;

    let unsettled = standings.iter().filter(|it| !it.is_settled()).count();
    if unsettled == 0 {
        return Ok((chain, Vec::new()));
    }

    let mut running = Running {
        stage: Stage::new(prompter, 1 + unsettled),
        chain: &chain,
        newest: None,
        before: Vec::new(),
        order,
    };

    let mut finished = Vec::new();
    for (at, standing) in standings.iter().enumerate() {
        if !standing.is_settled() {
            finished.push(running.settle(at, standing)?);
        }
    }
    Ok((chain, finished))
}

struct Running<'a> {
    stage: Stage<'a>,
    order: Finish<'a>,
    chain: &'a AdminChain,
    /// The holders of the newest set, once they have entered their shares.
    newest: Option<Quorum>,
    /// The holders of earlier sets, by set number.
    before: Vec<(u32, Quorum)>,
}

impl Running<'_> {
    fn settle(&mut self, at: usize, standing: &Standing) -> Result<String> {
        if self.order.first_pin.is_none() {
            self.order.hsms[at].refuse_new_device(self.chain.authority())?;
        }

        if self.newest.is_none() {
            let quorum = self.collect(self.chain.number(), Wanted::Newest)?;
            self.announce(self.chain.number(), &quorum)?;
            self.newest = Some(quorum);
        }

        let serial = self.order.hsms[at].serial().to_owned();
        let device = self.order.hsms[at].device_serial().to_owned();
        let to = self.pin_of_newest(&device);
        let in_force = self.may_be_in_force(standing) && self.is_in_force(at, &to)?;

        if !in_force {
            let from = self.pin_before(standing.before(), &device)?;
            let change = Change {
                authority: self.chain.authority(),
                from: &from,
                to: &to,
                number: self.chain.number(),
                records: self.chain.records(),
                user_pin: None,
                last_try: self.order.last_try,
            };
            self.order.hsms[at].change(&change, || Ok(()))?;
        }

        let record = self.chain.records().last();
        let entry = renewed(record, self.chain.current(), &serial);
        append(self.order.log, entry)?;
        let number = self.chain.number();
        self.order.state.note_admin_number(&serial, number)?;

        self.stage.done(steps::settled(&serial, number, in_force));
        Ok(serial)
    }

    /// Whether the newest set's PIN is worth an attempt. If neither disk nor HSM records a set, `first_pin` decides: by
    /// giving it, the operator says that no set ever held this HSM's PIN.
    fn may_be_in_force(&self, standing: &Standing) -> bool {
        standing.may_follow_newest() || (standing.is_unknown() && self.order.first_pin.is_none())
    }

    /// Tries the newest set's PIN once. If it is correct, notes that on the HSM.
    fn is_in_force(&mut self, at: usize, pin: &Pin) -> Result<bool> {
        let of = (self.chain.authority(), self.chain.number());
        match self.order.hsms[at].affirm(pin, of, self.order.last_try) {
            Ok(()) => Ok(true),
            Err(HsmError::WrongSoPin { .. }) => Ok(false),
            Err(error) => Err(error.into()),
        }
    }

    fn pin_of_newest(&self, serial: &str) -> Pin {
        let quorum = self.newest.as_ref();
        let secret = &quorum.expect("its holders came first").secret;
        so_pin(secret, self.chain.current(), serial)
    }

    /// The previous set's PIN. The original PIN, from before any set, comes from a file. If no file is given, disk and
    /// HSM may both have lost their records.
    fn pin_before(&mut self, known: u32, serial: &str) -> Result<Pin> {
        let number = match (known, &self.order.first_pin) {
            (0, None) => self.chain.number() - 1,
            (known, _) => known,
        };
        if number == 0 {
            return self.order.first_pin.take().ok_or_else(|| {
                usage(
                    "the first admin set never took effect, and the original SO PIN was not given",
                )
                .remedy_is("pass the HSM's original SO PIN with --so-pin-file")
            });
        }

        let set = self.chain.set(number).ok_or_else(|| no_such_set(number))?;
        let known = self.before.iter().position(|(of, _)| *of == number);
        let at = match known {
            Some(at) => at,
            None => {
                self.stage.total += 1;
                let quorum = self.collect(number, Wanted::Earlier)?;
                self.announce(number, &quorum)?;
                self.before.push((number, quorum));
                self.before.len() - 1
            }
        };

        Ok(so_pin(&self.before[at].1.secret, set, serial))
    }

    fn collect(&mut self, number: u32, wanted: Wanted) -> Result<Quorum> {
        let finishing = Finishing {
            authority: &self.order.state.chain().current().authority,
            asked: self.chain.set(number).ok_or_else(|| no_such_set(number))?,
            newest: self.chain.current(),
            hsms: self.serials(),
        };
        let shares = self
            .stage
            .collect((self.chain, number), wanted, &finishing, |_, _| Ok(()))?;

        // Check only once, because a second check would offer a wrong user PIN again.
        if self.newest.is_none() {
            (self.order.check_owner)(self.order.state.chain(), self.order.hsms)?;
        }
        Quorum::combine(shares)
    }

    fn serials(&self) -> Vec<String> {
        let hsms = self.order.hsms.iter();
        hsms.map(|hsm| hsm.serial().to_owned()).collect()
    }

    fn announce(&mut self, number: u32, quorum: &Quorum) -> Result {
        let set = self.chain.set(number).ok_or_else(|| no_such_set(number))?;
        append(
            self.order.log,
            Event::AdminPinUsed {
                purpose: "finish".to_owned(),
                set: audit_set(set),
                hsms: self.serials(),
                plan: None,
                approved_by: Vec::new(),
                holders: quorum.holders.clone(),
            },
        )?;

        self.stage
            .done(steps::shares(&names(&quorum.holders), number));
        Ok(())
    }
}
