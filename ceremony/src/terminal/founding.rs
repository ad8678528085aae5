//! The prompter for an initial ceremony, a recovery or a drill at the terminal: holders take turns to name a key file
//! and enter its passphrase.
//!
//! Each question is repeated until it is answered. The screen is cleared between holders. Throughout the ceremony, only
//! non-secret answers are echoed.

use std::path::PathBuf;

use cli_support::console::{self, Needed, Quiet, complain, print_wrapped};
use operator_protocol::holder::HolderName;
use operator_protocol::transcript::StepRecord;
use quorum::{SetKind, Timestamp};

use super::bring::{Asked, Brought, Judgement};
use super::error::{AskError, PrompterError};
use super::keyboard::Keyboard;
use super::on_paper::read_back;
use super::prompter::{Prompter, Seat};
use super::{Turn, prompts, screens};
use crate::keys::HolderSecrets;
use crate::keys::hand_over::{Medium, Printed};
use crate::keys::paper::Page;
use crate::keys::pin::SharePin;

/// Tells a holder what to do with their share.
fn take_it(set: SetKind) -> String {
    // An admin set has no drill.
    let proof = match set {
        SetKind::Admin => "`dta holder inspect` has opened your copy",
        SetKind::Unlock | SetKind::Domain => "your copy has passed a drill",
    };
    format!(
        "Copy it onto your own medium, or take the printout. Have it deleted here only after {proof}."
    )
}

/// Asks the holders at the terminal.
#[derive(Debug)]
pub struct Terminal {
    pub(super) keyboard: Keyboard,
    _quiet: Quiet,
}

impl Terminal {
    /// Takes over the terminal for the ceremony.
    ///
    /// # Errors
    /// When there is no terminal, or prompts are not allowed.
    pub fn begin() -> Result<Self, PrompterError> {
        Needed::KEY_FILE.check()?;
        Ok(Self {
            keyboard: Keyboard::default(),
            _quiet: Quiet::begin(),
        })
    }

    /// Like [`Self::begin`], for a drill, which wants the holders' own copies of their shares.
    pub(crate) fn for_a_drill() -> Result<Self, PrompterError> {
        let mut terminal = Self::begin()?;
        terminal.keyboard.is_for_a_drill = true;
        Ok(terminal)
    }
}

impl Prompter for Terminal {
    fn now(&self) -> Timestamp {
        screens::wall_clock()
    }

    fn report(&mut self, step: &StepRecord, total: u32) {
        screens::print_step(step, total);
    }

    fn tell(&mut self, text: &str) {
        print_wrapped("note: ", text);
    }

    fn call(&mut self, seat: Seat<'_>) -> Result<HolderSecrets, PrompterError> {
        self.keyboard.call_to(seat)
    }

    fn turn(&mut self) -> Turn {
        self.keyboard.turn()
    }

    fn go_on_to(&mut self, seat: Seat<'_>) {
        console::say(&format!("Now your {} share.", seat.set));
    }

    fn pin(&mut self, seat: Seat<'_>, copy: u8) -> Result<Option<SharePin>, PrompterError> {
        prompts::choose_pin(copy, seat.holder.name.as_str())
    }

    fn medium(&mut self, seat: Seat<'_>, copy: u8) -> Result<Medium, PrompterError> {
        if seat.holder.recipient.is_hardware() {
            // A share that only a hardware key opens cannot go on paper.
            return Ok(Medium::File);
        }

        loop {
            let prompt = format!("Copy {copy}: a file, or on paper? [file]: ");
            let answer = console::ask(&prompt, Needed::KEY_FILE)?;
            match answer.to_ascii_lowercase().as_str() {
                "" | "f" | "file" => return Ok(Medium::File),
                "p" | "paper" => return Ok(Medium::Paper),
                _ => {
                    let error = PrompterError::NoMedium(answer);

                    complain(&error, error.remedy());
                }
            }
        }
    }

    fn read_page(&mut self, _: Seat<'_>, printed: Printed<'_>) -> Result<Page, PrompterError> {
        screens::print_page(printed.files);
        screens::offer_later();
        read_back(printed.page, true)
    }

    fn thank(&mut self, seat: Seat<'_>, files: &[PathBuf]) {
        console::say("");
        let text = format!(
            "Thank you, {}. Your share is on this machine; nobody else can open it:",
            seat.holder.name
        );
        print_wrapped("", &text);
        for path in files {
            console::say(&format!("  {}", path.display()));
        }
        print_wrapped("", &take_it(seat.set));
    }

    fn bring(&mut self, asked: Asked<'_>) -> Result<Option<Brought>, AskError> {
        self.keyboard
            .bring(&format!("The {} set", asked.kind), asked)
    }

    fn judged(&mut self, judgement: &Judgement, _: &HolderName) {
        screens::print_judgement(judgement);
    }
}
