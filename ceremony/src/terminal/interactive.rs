//! The prompter for an initial ceremony, a recovery or a drill at the terminal: holders take turns to name a key file
//! and enter its passphrase.
//!
//! Each question is repeated until it is answered. The screen is cleared between holders. Throughout the ceremony, only
//! non-secret answers are echoed.

use std::path::PathBuf;

use cli_support::terminal_io::{self, EchoOffGuard, RequiredInput, print_error, print_wrapped};
use operator_protocol::holder::HolderName;
use operator_protocol::transcript::StepRecord;
use quorum::{SetKind, Timestamp};

use super::error::{PrompterError, ShareInputError};
use super::keyboard::SharedKeyboard;
use super::paper_copies::read_back;
use super::prompter::{CeremonyPrompter, HolderSlot};
use super::share_request::{HolderShareRequest, ShareCheckOutcome, SuppliedShare};
use super::{HolderTurn, prompts, screens};
use crate::keys::HolderSecrets;
use crate::keys::paper::PaperShare;
use crate::keys::share_copy::{PrintedSharePage, ShareMedium};
use crate::keys::share_pin::SharePin;

/// Tells a holder what to do with their share.
fn share_instructions(set: SetKind) -> String {
    // An admin set has no drill.
    let proof = match set {
        SetKind::Admin => "`dta holder inspect` has decrypted your copy",
        SetKind::Unlock | SetKind::Domain => "your copy has passed a drill",
    };
    format!(
        "Take it with you, on your own medium or as the printout. Have it deleted here only after {proof}."
    )
}

/// Asks the holders at the terminal.
#[derive(Debug)]
pub struct TerminalPrompter {
    pub(super) keyboard: SharedKeyboard,
    _quiet: EchoOffGuard,
}

impl TerminalPrompter {
    /// Takes over the terminal for the ceremony.
    ///
    /// # Errors
    /// When there is no terminal, or prompts are not allowed.
    pub fn begin() -> Result<Self, PrompterError> {
        RequiredInput::KEY_FILE.ensure_can_ask()?;
        Ok(Self {
            keyboard: SharedKeyboard::default(),
            _quiet: EchoOffGuard::begin(),
        })
    }

    /// Like [`Self::begin`], for a drill, which wants the holders' own copies of their shares.
    pub(crate) fn for_drill() -> Result<Self, PrompterError> {
        let mut terminal = Self::begin()?;
        terminal.keyboard.is_drill = true;
        Ok(terminal)
    }
}

impl CeremonyPrompter for TerminalPrompter {
    fn now(&self) -> Timestamp {
        screens::wall_clock()
    }

    fn report(&mut self, step: &StepRecord, total: u32) {
        screens::print_step(step, total);
    }

    fn print_note(&mut self, text: &str) {
        print_wrapped("note: ", text);
    }

    fn call_holder(&mut self, slot: HolderSlot<'_>) -> Result<HolderSecrets, PrompterError> {
        self.keyboard.call_holder(slot)
    }

    fn turn(&mut self) -> HolderTurn {
        self.keyboard.turn()
    }

    fn announce_next_share(&mut self, slot: HolderSlot<'_>) {
        terminal_io::print_line(&format!("Now your {} share.", slot.set.adjective()));
    }

    fn pin(&mut self, slot: HolderSlot<'_>, copy: u8) -> Result<Option<SharePin>, PrompterError> {
        prompts::choose_pin(copy, slot.holder.name.as_str())
    }

    fn medium(&mut self, slot: HolderSlot<'_>, copy: u8) -> Result<ShareMedium, PrompterError> {
        if slot.holder.recipient.is_hardware() {
            // A share that only a hardware key opens cannot go on paper.
            return Ok(ShareMedium::File);
        }

        loop {
            let prompt = format!("Copy {copy}: a file, or on paper? [file]: ");
            let answer = terminal_io::ask(&prompt, RequiredInput::KEY_FILE)?;
            match answer.to_ascii_lowercase().as_str() {
                "" | "f" | "file" => return Ok(ShareMedium::File),
                "p" | "paper" => return Ok(ShareMedium::Paper),
                _ => {
                    let error = PrompterError::NoMedium;
                    print_error(&error, error.remedy());
                }
            }
        }
    }

    fn read_page(
        &mut self,
        _: HolderSlot<'_>,
        printed: PrintedSharePage<'_>,
    ) -> Result<PaperShare, PrompterError> {
        screens::print_page(printed.files);
        screens::offer_later();
        read_back(printed.page, true)
    }

    fn finish_turn(&mut self, slot: HolderSlot<'_>, files: &[PathBuf]) {
        terminal_io::print_line("");
        let text = format!(
            "Thank you, {}. Your share is in these files; nobody else can decrypt it:",
            slot.holder.name
        );
        print_wrapped("", &text);
        for path in files {
            terminal_io::print_line(&format!("  {}", path.display()));
        }
        print_wrapped("", &share_instructions(slot.set));
    }

    fn request_share(
        &mut self,
        request: HolderShareRequest<'_>,
    ) -> Result<Option<SuppliedShare>, ShareInputError> {
        self.keyboard
            .request_share(&format!("The {}", request.kind.noun()), request)
    }

    fn report_verdict(&mut self, share_check: &ShareCheckOutcome, _: &HolderName) {
        screens::print_verdict(share_check);
    }
}
