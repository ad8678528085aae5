//! The prompter for a ceremony whose files are named on the command line.

use std::collections::VecDeque;
use std::path::{Path, PathBuf};

use cli_support::console::{Quiet, print_wrapped};
use operator_protocol::holder::HolderName;
use operator_protocol::plan::{PlannedHolder, SetPlan};
use operator_protocol::transcript::StepRecord;
use quorum::{SetKind, ShareIndex, Timestamp};

use super::bring::{Asked, Brought, Judgement};
use super::error::{AskError, PrompterError};
use super::keyboard::{Keyboard, Named};
use super::on_paper::OnPaper;
use super::prompter::{CopyName, Prompter, Seat};
use super::{Echo, Turn, prompts};
use crate::keys::HolderSecrets;
use crate::keys::hand_over::{Medium, Printed};
use crate::keys::paper::Page;
use crate::keys::pin::SharePin;

/// A prompter that takes PINs and pages from the command line. A script's keys are opened in advance, and it is asked
/// nothing. Holders who type their passphrases come to the keyboard in turn.
pub struct KeysAtHand<C> {
    keys: Vec<HolderSecrets>,
    keyboard: Option<(Keyboard, Quiet)>,
    pins: Vec<PinAtHand>,
    papers: OnPaper,
    shares: VecDeque<Brought>,
    judged: fn(&Judgement, &HolderName),
    clock: C,
    report: fn(&StepRecord, u32),
}

/// The PIN for one copy of one holder's share.
#[derive(Debug)]
pub struct PinAtHand {
    pub holder: HolderName,
    pub set: SetKind,
    /// Which copy, from 1.
    pub copy: u8,
    pub pin: SharePin,
}

impl<C: Fn() -> Timestamp> KeysAtHand<C> {
    /// A prompter for these keys, in any order.
    pub fn new(keys: Vec<HolderSecrets>, clock: C, report: fn(&StepRecord, u32)) -> Self {
        Self {
            keys,
            keyboard: None,
            pins: Vec::new(),
            papers: OnPaper::default(),
            shares: VecDeque::new(),
            judged: |_, _| {},
            clock,
            report,
        }
    }

    /// Calls the holders of these files to the keyboard, one after another.
    #[must_use]
    pub fn calling(self, named: Named) -> Self {
        let keyboard = Some((Keyboard::with(named), Quiet::begin()));
        Self { keyboard, ..self }
    }

    /// Adds PINs for some copies. The other copies have none.
    #[must_use]
    pub fn with_pins(self, pins: Vec<PinAtHand>) -> Self {
        Self { pins, ..self }
    }

    /// Orders some copies on paper. The other copies are files.
    #[must_use]
    pub fn with_papers(self, papers: OnPaper) -> Self {
        Self { papers, ..self }
    }

    /// Adds a callback for the verdict on each old share.
    #[must_use]
    pub fn telling(self, judged: fn(&Judgement, &HolderName)) -> Self {
        Self { judged, ..self }
    }

    /// Adds an old share from a share file or a page, using whichever key opens it. `pin_file` holds its PIN, if any.
    ///
    /// # Errors
    /// When no key opens the share, or the PIN is wrong.
    pub fn add_share(&mut self, path: &Path, pin_file: Option<&Path>) -> Result<(), AskError> {
        let brought = prompts::open_with_any(path, pin_file, &self.keys)?;
        self.shares.push_back(brought);
        Ok(())
    }

    /// Checks that a script has passed the key of every holder of `set`.
    ///
    /// # Errors
    /// [`PrompterError::Absent`] names the first holder whose key is missing.
    pub fn suffices_for(&self, set: &SetPlan) -> Result<(), PrompterError> {
        let is_here = |holder| self.keyboard.is_some() || self.key_of(holder).is_some();
        match set.holders.iter().find(|holder| !is_here(holder)) {
            Some(absent) => Err(PrompterError::Absent(absent.name.clone())),
            None => Ok(()),
        }
    }

    fn key_of(&self, holder: &PlannedHolder) -> Option<&HolderSecrets> {
        let mut keys = self.keys.iter();
        keys.find(|key| key.public().sign_key == holder.sign_key)
    }
}

impl<C: Fn() -> Timestamp> Prompter for KeysAtHand<C> {
    fn now(&self) -> Timestamp {
        (self.clock)()
    }

    fn report(&mut self, step: &StepRecord, total: u32) {
        (self.report)(step, total);
    }

    fn tell(&mut self, text: &str) {
        if self.keyboard.is_some() {
            print_wrapped("note: ", text);
        }
    }

    fn call(&mut self, seat: Seat<'_>) -> Result<HolderSecrets, PrompterError> {
        if let Some((keyboard, _)) = &mut self.keyboard {
            return keyboard.call_to(seat);
        }
        self.key_of(seat.holder)
            .map(HolderSecrets::twin)
            .ok_or_else(|| PrompterError::Absent(seat.holder.name.clone()))
    }

    fn turn(&mut self) -> Turn {
        match &mut self.keyboard {
            Some((keyboard, _)) => keyboard.turn(),
            None => Turn::Scripted(Echo::Nowhere),
        }
    }

    fn absent(&mut self, seats: &[Seat<'_>]) -> Result<Vec<ShareIndex>, PrompterError> {
        if let Some((keyboard, _)) = &self.keyboard {
            return keyboard.call_the_roll(seats);
        }
        let absent = seats
            .iter()
            .filter(|seat| self.key_of(seat.holder).is_none());
        Ok(absent.map(|seat| seat.index).collect())
    }

    fn pin(&mut self, seat: Seat<'_>, copy: u8) -> Result<Option<SharePin>, PrompterError> {
        let wanted = |pin: &PinAtHand| {
            pin.holder == seat.holder.name && pin.set == seat.set && pin.copy == copy
        };
        let at = self.pins.iter().position(wanted);
        Ok(at.map(|at| self.pins.swap_remove(at).pin))
    }

    fn pins_given(&self) -> Vec<CopyName> {
        let copy = |pin: &PinAtHand| CopyName {
            holder: pin.holder.clone(),
            set: pin.set,
            number: pin.copy,
        };
        self.pins.iter().map(copy).collect()
    }

    fn papers_ordered(&self) -> &[CopyName] {
        &self.papers.copies
    }

    fn medium(&mut self, seat: Seat<'_>, copy: u8) -> Result<Medium, PrompterError> {
        Ok(self.papers.medium(&seat.copy(copy)))
    }

    fn read_page(&mut self, seat: Seat<'_>, printed: Printed<'_>) -> Result<Page, PrompterError> {
        let copy = seat.copy(printed.page.copy());
        let page = self.papers.read_back(&copy, printed);
        page.map_err(|error| error.of_page(&copy.holder, copy.number))
    }

    fn thank(&mut self, _: Seat<'_>, _: &[PathBuf]) {}

    fn bring(&mut self, asked: Asked<'_>) -> Result<Option<Brought>, AskError> {
        if let Some((keyboard, _)) = &mut self.keyboard {
            return keyboard.bring(&format!("The {} set", asked.kind), asked);
        }

        // One ceremony may ask for several admin sets, so shares of another one wait for their turn.
        let is_due = |brought: &Brought| {
            asked.kind != SetKind::Admin || brought.share.share().set_id == asked.set.set_id()
        };
        let at = self.shares.iter().position(is_due).unwrap_or(0);
        Ok(self.shares.remove(at))
    }

    fn judged(&mut self, judgement: &Judgement, holder: &HolderName) {
        (self.judged)(judgement, holder);
    }
}
