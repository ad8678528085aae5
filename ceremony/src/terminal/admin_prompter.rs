//! The admin set at the terminal: holders take turns to bring their share and key.

use std::path::PathBuf;

use cli_support::terminal_io::{self, EchoOffGuard, RequiredInput, print_wrapped};
use operator_protocol::holder::HolderName;
use operator_protocol::transcript::StepRecord;
use quorum::{ShareIndex, Timestamp};

use super::error::{PrompterError, ShareInputError};
use super::keyboard::SharedKeyboard;
use super::paper_copies::PaperCopies;
use super::prompter::{CeremonyPrompter, HolderSlot, ShareCopyId};
use super::share_request::{HolderShareRequest, ShareCheckOutcome, SuppliedShare};
use super::{HolderTurn, prompts, screens};
use crate::keys::HolderSecrets;
use crate::keys::paper::PaperShare;
use crate::keys::share_copy::{PrintedSharePage, ShareMedium};
use crate::keys::share_pin::SharePin;

/// Asks the admin holders at the terminal.
#[derive(Debug)]
pub struct AdminTerminalPrompter {
    keyboard: SharedKeyboard,
    papers: PaperCopies,
    _quiet: EchoOffGuard,
}

impl AdminTerminalPrompter {
    /// Takes over the terminal for the ceremony.
    ///
    /// # Errors
    /// When there is no terminal, or prompts are not allowed.
    pub fn begin(papers: PaperCopies) -> Result<Self, PrompterError> {
        RequiredInput::ADMIN_SHARE.ensure_can_ask()?;
        Ok(Self {
            keyboard: SharedKeyboard::default(),
            papers,
            _quiet: EchoOffGuard::begin(),
        })
    }
}

impl CeremonyPrompter for AdminTerminalPrompter {
    fn now(&self) -> Timestamp {
        screens::wall_clock()
    }

    fn report(&mut self, step: &StepRecord, total: u32) {
        screens::print_step(step, total);
    }

    fn request_share(
        &mut self,
        request: HolderShareRequest<'_>,
    ) -> Result<Option<SuppliedShare>, ShareInputError> {
        let set_id = request.set.set_id();
        let number = request.set.epoch();
        let set = format!("Admin set {set_id}, number {number}");
        self.keyboard.request_share(&set, request)
    }

    fn report_verdict(&mut self, share_check: &ShareCheckOutcome, _: &HolderName) {
        screens::print_verdict(share_check);
    }

    fn call_holder(&mut self, slot: HolderSlot<'_>) -> Result<HolderSecrets, PrompterError> {
        self.keyboard.call_holder(slot)
    }

    fn turn(&mut self) -> HolderTurn {
        self.keyboard.turn()
    }

    fn absent_holders(
        &mut self,
        slots: &[HolderSlot<'_>],
    ) -> Result<Vec<ShareIndex>, PrompterError> {
        self.keyboard.ask_who_is_absent(slots)
    }

    fn pin(&mut self, slot: HolderSlot<'_>, copy: u8) -> Result<Option<SharePin>, PrompterError> {
        let name = slot.holder.name.as_str();
        if copy == 1 {
            terminal_io::print_line("");
            let text = format!("New admin share {} is for {name}.", slot.index);
            print_wrapped("", &text);
        }
        prompts::choose_pin(copy, name)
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
}
