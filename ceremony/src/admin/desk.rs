//! Who comes with an admin share, as the ceremony sees them.

use std::path::Path;

use quorum::{Holder, Name, Timestamp};

use crate::holder::{HolderName, HolderSecrets};
use crate::init::{Asked, Brought, DeskError, Judgement};
use crate::pin::SharePin;
use crate::plan::SetPlan;
use crate::prompts::{self, AskError};
use crate::transcript::StepRecord;

/// The people around the machine.
pub trait AdminDesk {
    fn now(&self) -> Timestamp;

    /// A step of `total` is done.
    fn report(&mut self, step: &StepRecord, total: u32);

    /// The next holder of the set with key and share; `None` when nobody comes any more.
    ///
    /// # Errors
    /// When it ends the ceremony. What can be tried again is tried again here.
    fn bring(&mut self, asked: Asked<'_>) -> Result<Option<Brought>, AskError>;

    /// What became of what this holder brought.
    fn judged(&mut self, judgement: &Judgement, holder: &HolderName);

    /// The key of this holder of the new set, or `None` when the holder is not here.
    ///
    /// # Errors
    /// When it ends the ceremony.
    fn call(&mut self, holder: &Holder) -> Result<Option<HolderSecrets>, DeskError>;

    /// Whose PIN is there for a copy that this plan does not have: nobody should think that it lies over a share.
    fn stray_pin(&self, plan: &SetPlan) -> Option<(Name, u8)> {
        let _ = plan;
        None
    }

    /// The PIN over a copy of the new share of a holder who is here.
    ///
    /// # Errors
    /// When it ends the ceremony.
    fn pin(&mut self, holder: &Holder, copy: u8) -> Result<Option<SharePin>, DeskError>;
}

/// A desk without people: keys and shares were opened before, in any order.
pub struct AtHand<C> {
    keys: Vec<HolderSecrets>,
    shares: Vec<Brought>,
    pins: Vec<(Name, u8, SharePin)>,
    clock: C,
    screen: AtHandScreen,
}

/// What a desk without people prints.
#[derive(Clone, Copy)]
pub struct AtHandScreen {
    /// A step is done.
    pub report: fn(&StepRecord, u32),
    /// A share was judged.
    pub judged: fn(&Judgement, &HolderName),
}

impl<C: Fn() -> Timestamp> AtHand<C> {
    /// A desk for everybody whose key is here.
    pub fn new(keys: Vec<HolderSecrets>, clock: C, screen: AtHandScreen) -> Self {
        Self {
            keys,
            shares: Vec::new(),
            pins: Vec::new(),
            clock,
            screen,
        }
    }

    /// One more share, opened with whichever key it is sealed to; its PIN, if it has one, is in `pin_file`.
    ///
    /// # Errors
    /// When no key opens it, or the PIN does not.
    pub fn add_share(&mut self, path: &Path, pin_file: Option<&Path>) -> Result<(), AskError> {
        let brought = prompts::open_with_any(path, pin_file, &self.keys)?;
        self.shares.push(brought);
        Ok(())
    }

    /// The same with PINs for some copies of new shares.
    #[must_use]
    pub fn with_pins(self, pins: Vec<(Name, u8, SharePin)>) -> Self {
        Self { pins, ..self }
    }
}

impl<C: Fn() -> Timestamp> AdminDesk for AtHand<C> {
    fn now(&self) -> Timestamp {
        (self.clock)()
    }

    fn report(&mut self, step: &StepRecord, total: u32) {
        (self.screen.report)(step, total);
    }

    /// Shares of other sets wait for their turn, and come when there is nothing else.
    fn bring(&mut self, asked: Asked<'_>) -> Result<Option<Brought>, AskError> {
        if self.shares.is_empty() {
            return Ok(None);
        }
        let of_it = |brought: &Brought| brought.share.share().set_id == asked.set.set_id();
        let at = self.shares.iter().position(of_it).unwrap_or(0);
        Ok(Some(self.shares.remove(at)))
    }

    fn judged(&mut self, judgement: &Judgement, holder: &HolderName) {
        (self.screen.judged)(judgement, holder);
    }

    fn call(&mut self, holder: &Holder) -> Result<Option<HolderSecrets>, DeskError> {
        let mut keys = self.keys.iter();
        let key = keys.find(|key| key.public().sign_key == holder.sign_key);
        Ok(key.map(HolderSecrets::twin))
    }

    fn stray_pin(&self, plan: &SetPlan) -> Option<(Name, u8)> {
        let planned = |name: &Name, copy: u8| {
            let mut holders = plan.holders.iter();
            (1..=plan.copies).contains(&copy)
                && holders.any(|holder| holder.name.as_str() == name.as_str())
        };
        let mut pins = self.pins.iter();
        let stray = pins.find(|(name, copy, _)| !planned(name, *copy));
        stray.map(|(name, copy, _)| (name.clone(), *copy))
    }

    fn pin(&mut self, holder: &Holder, copy: u8) -> Result<Option<SharePin>, DeskError> {
        let wanted =
            |(name, number, _): &(Name, u8, SharePin)| *name == holder.name && *number == copy;
        let at = self.pins.iter().position(wanted);
        Ok(at.map(|at| self.pins.swap_remove(at).2))
    }
}
