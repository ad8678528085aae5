//! The admin set at the terminal: holders take turns to bring their share and key.

use std::path::PathBuf;

use cli_support::console::{self, Needed, Quiet, print_wrapped};
use operator_protocol::holder::HolderName;
use operator_protocol::transcript::StepRecord;
use quorum::{ShareIndex, Timestamp};

use super::bring::{Asked, Brought, Judgement};
use super::error::{AskError, PrompterError};
use super::keyboard::Keyboard;
use super::on_paper::OnPaper;
use super::prompter::{CopyName, Prompter, Seat};
use super::{Turn, prompts, screens};
use crate::keys::HolderSecrets;
use crate::keys::hand_over::{Medium, Printed};
use crate::keys::paper::Page;
use crate::keys::pin::SharePin;

/// Asks the admin holders at the terminal.
#[derive(Debug)]
pub struct AdminTerminal {
    keyboard: Keyboard,
    papers: OnPaper,
    _quiet: Quiet,
}

impl AdminTerminal {
    /// Takes over the terminal for the ceremony.
    ///
    /// # Errors
    /// When there is no terminal, or prompts are not allowed.
    pub fn begin(papers: OnPaper) -> Result<Self, PrompterError> {
        Needed::ADMIN_SHARE.check()?;
        Ok(Self {
            keyboard: Keyboard::default(),
            papers,
            _quiet: Quiet::begin(),
        })
    }
}

impl Prompter for AdminTerminal {
    fn now(&self) -> Timestamp {
        screens::wall_clock()
    }

    fn report(&mut self, step: &StepRecord, total: u32) {
        screens::print_step(step, total);
    }

    fn bring(&mut self, asked: Asked<'_>) -> Result<Option<Brought>, AskError> {
        let set_id = asked.set.set_id();
        let number = asked.set.epoch();
        let set = format!("Admin set {set_id}, number {number}");
        self.keyboard.bring(&set, asked)
    }

    fn judged(&mut self, judgement: &Judgement, _: &HolderName) {
        screens::print_judgement(judgement);
    }

    fn call(&mut self, seat: Seat<'_>) -> Result<HolderSecrets, PrompterError> {
        self.keyboard.call_to(seat)
    }

    fn turn(&mut self) -> Turn {
        self.keyboard.turn()
    }

    fn absent(&mut self, seats: &[Seat<'_>]) -> Result<Vec<ShareIndex>, PrompterError> {
        self.keyboard.call_the_roll(seats)
    }

    fn pin(&mut self, seat: Seat<'_>, copy: u8) -> Result<Option<SharePin>, PrompterError> {
        let name = seat.holder.name.as_str();
        if copy == 1 {
            console::say("");
            let text = format!("New admin share {} is for {name}.", seat.index);
            print_wrapped("", &text);
        }
        prompts::choose_pin(copy, name)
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
}
