//! The prompter for a ceremony whose files are named on the command line.

use std::collections::VecDeque;
use std::path::{Path, PathBuf};

use cli_support::terminal_io::{EchoOffGuard, print_wrapped};
use operator_protocol::holder::HolderName;
use operator_protocol::plan::{HolderSetPlan, PlannedHolder};
use operator_protocol::transcript::StepRecord;
use quorum::{SetKind, ShareIndex, Timestamp};

use super::error::{PrompterError, ShareInputError};
use super::keyboard::{NamedHolderFiles, SharedKeyboard};
use super::paper_copies::PaperCopies;
use super::prompter::{CeremonyPrompter, HolderSlot, ShareCopyId};
use super::share_request::{HolderShareRequest, ShareCheckOutcome, SuppliedShare};
use super::{EchoTarget, HolderTurn, prompts};
use crate::keys::HolderSecrets;
use crate::keys::paper::PaperShare;
use crate::keys::share_copy::{PrintedSharePage, ShareMedium};
use crate::keys::share_pin::SharePin;

/// A prompter that takes PINs and pages from the command line. A script's keys are opened in advance, and it is asked
/// nothing. Holders who type their passphrases come to the keyboard in turn.
pub struct ScriptedPrompter<C> {
    keys: Vec<HolderSecrets>,
    keyboard: Option<(SharedKeyboard, EchoOffGuard)>,
    pins: Vec<ShareCopyPin>,
    papers: PaperCopies,
    shares: VecDeque<SuppliedShare>,
    on_share_checked: fn(&ShareCheckOutcome, &HolderName),
    clock: C,
    report: fn(&StepRecord, u32),
}

/// The PIN for one copy of one holder's share.
#[derive(Debug)]
pub struct ShareCopyPin {
    pub holder: HolderName,
    pub set: SetKind,
    /// Which copy, from 1.
    pub copy: u8,
    pub pin: SharePin,
}

impl<C: Fn() -> Timestamp> ScriptedPrompter<C> {
    /// A prompter for these keys, in any order.
    pub fn new(keys: Vec<HolderSecrets>, clock: C, report: fn(&StepRecord, u32)) -> Self {
        Self {
            keys,
            keyboard: None,
            pins: Vec::new(),
            papers: PaperCopies::default(),
            shares: VecDeque::new(),
            on_share_checked: |_, _| {},
            clock,
            report,
        }
    }

    /// Calls the holders of these files to the keyboard, one after another.
    #[must_use]
    pub fn with_keyboard(self, named: NamedHolderFiles) -> Self {
        let keyboard = Some((SharedKeyboard::with_files(named), EchoOffGuard::begin()));
        Self { keyboard, ..self }
    }

    /// Adds PINs for some copies. The other copies have none.
    #[must_use]
    pub fn with_pins(self, pins: Vec<ShareCopyPin>) -> Self {
        Self { pins, ..self }
    }

    /// Orders some copies on paper. The other copies are files.
    #[must_use]
    pub fn with_papers(self, papers: PaperCopies) -> Self {
        Self { papers, ..self }
    }

    /// Adds a callback for the verdict on each old share.
    #[must_use]
    pub fn with_verdict_callback(
        self,
        on_share_checked: fn(&ShareCheckOutcome, &HolderName),
    ) -> Self {
        Self {
            on_share_checked,
            ..self
        }
    }

    /// Adds an old share from a share file or a page, using whichever key opens it. `pin_file` holds its PIN, if any.
    ///
    /// # Errors
    /// When no key opens the share, or the PIN is wrong.
    pub fn add_share(
        &mut self,
        path: &Path,
        pin_file: Option<&Path>,
    ) -> Result<(), ShareInputError> {
        let supplied = prompts::open_with_any(path, pin_file, &self.keys)?;
        self.shares.push_back(supplied);
        Ok(())
    }

    /// Checks that a script has passed the key of every holder of `set`.
    ///
    /// # Errors
    /// [`PrompterError::Absent`] names the first holder whose key is missing.
    pub fn ensure_keys_for(&self, set: &HolderSetPlan) -> Result<(), PrompterError> {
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

impl<C: Fn() -> Timestamp> CeremonyPrompter for ScriptedPrompter<C> {
    fn now(&self) -> Timestamp {
        (self.clock)()
    }

    fn report(&mut self, step: &StepRecord, total: u32) {
        (self.report)(step, total);
    }

    fn print_note(&mut self, text: &str) {
        if self.keyboard.is_some() {
            print_wrapped("note: ", text);
        }
    }

    fn call_holder(&mut self, slot: HolderSlot<'_>) -> Result<HolderSecrets, PrompterError> {
        if let Some((keyboard, _)) = &mut self.keyboard {
            return keyboard.call_holder(slot);
        }
        self.key_of(slot.holder)
            .map(HolderSecrets::duplicate)
            .ok_or_else(|| PrompterError::Absent(slot.holder.name.clone()))
    }

    fn turn(&mut self) -> HolderTurn {
        match &mut self.keyboard {
            Some((keyboard, _)) => keyboard.turn(),
            None => HolderTurn::Scripted(EchoTarget::Nowhere),
        }
    }

    fn absent_holders(
        &mut self,
        slots: &[HolderSlot<'_>],
    ) -> Result<Vec<ShareIndex>, PrompterError> {
        if let Some((keyboard, _)) = &self.keyboard {
            return keyboard.ask_who_is_absent(slots);
        }
        let absent = slots
            .iter()
            .filter(|slot| self.key_of(slot.holder).is_none());
        Ok(absent.map(|slot| slot.index).collect())
    }

    fn pin(&mut self, slot: HolderSlot<'_>, copy: u8) -> Result<Option<SharePin>, PrompterError> {
        let wanted = |pin: &ShareCopyPin| {
            pin.holder == slot.holder.name && pin.set == slot.set && pin.copy == copy
        };
        let at = self.pins.iter().position(wanted);
        Ok(at.map(|at| self.pins.swap_remove(at).pin))
    }

    fn copies_with_pins(&self) -> Vec<ShareCopyId> {
        let copy = |pin: &ShareCopyPin| ShareCopyId {
            holder: pin.holder.clone(),
            set: pin.set,
            number: pin.copy,
        };
        self.pins.iter().map(copy).collect()
    }

    fn paper_copies(&self) -> &[ShareCopyId] {
        &self.papers.copies
    }

    fn medium(&mut self, slot: HolderSlot<'_>, copy: u8) -> Result<ShareMedium, PrompterError> {
        Ok(self.papers.medium(&slot.copy(copy)))
    }

    fn read_page(
        &mut self,
        slot: HolderSlot<'_>,
        printed: PrintedSharePage<'_>,
    ) -> Result<PaperShare, PrompterError> {
        let copy = slot.copy(printed.page.copy());
        let page = self.papers.read_back(&copy, printed);
        page.map_err(|error| error.into_page_error(&copy.holder, copy.number))
    }

    fn finish_turn(&mut self, _: HolderSlot<'_>, _: &[PathBuf]) {}

    fn request_share(
        &mut self,
        request: HolderShareRequest<'_>,
    ) -> Result<Option<SuppliedShare>, ShareInputError> {
        if let Some((keyboard, _)) = &mut self.keyboard {
            return keyboard.request_share(&format!("The {}", request.kind.noun()), request);
        }

        // One ceremony may ask for several admin sets, so shares of another one wait for their turn.
        let is_due = |supplied: &SuppliedShare| {
            request.kind != SetKind::Admin || supplied.share.share().set_id == request.set.set_id()
        };
        let at = self.shares.iter().position(is_due).unwrap_or(0);
        Ok(self.shares.remove(at))
    }

    fn report_verdict(&mut self, share_check: &ShareCheckOutcome, holder: &HolderName) {
        (self.on_share_checked)(share_check, holder);
    }
}
