//! A ceremony at the terminal: one holder after another comes, names a key file and enters its passphrase.
//!
//! One question at a time, each with three tries; between two holders the screen is cleared. For as long as the ceremony
//! goes on nothing is echoed but what is asked for openly.

use std::path::PathBuf;

use quorum::Timestamp;

use super::bring::{Asked, Brought, Judgement};
use super::console::{Quiet, complain};
use super::desk::{Desk, Seat};
use super::error::{AskError, DeskError};
use super::needed::Needed;
use super::next_holder::NextHolder;
use super::on_paper::read_back;
use super::screens::TRIES;
use super::{console, prompts, screens};
use crate::hand_over::{Medium, Printed};
use crate::holder::{HolderName, HolderSecrets};
use crate::paper::Page;
use crate::pin::SharePin;
use crate::transcript::StepRecord;

/// What a holder does with the share.
const TAKE_IT: &str = "Copy it onto your own medium, or take the print along. See with `dta holder inspect` that what you take \
                       opens, and only then have it deleted here.";

/// The holders sit before it.
#[derive(Debug)]
pub struct Terminal {
    next: NextHolder,
    /// Somebody has sat here.
    used: bool,
    _quiet: Quiet,
}

impl Terminal {
    /// From now on the terminal belongs to the ceremony.
    ///
    /// # Errors
    /// When there is none, or nobody may be asked.
    pub fn begin() -> Result<Self, DeskError> {
        Needed::KEY_FILE.check()?;
        Ok(Self {
            next: NextHolder::default(),
            used: false,
            _quiet: Quiet::begin(),
        })
    }

    /// Before a holder is called: whoever sat here leaves, and the screen is cleared.
    pub(crate) fn free_the_keyboard(&mut self) {
        if std::mem::replace(&mut self.used, true) {
            screens::leave_the_keyboard();
        }
    }
}

impl Desk for Terminal {
    fn now(&self) -> Timestamp {
        screens::wall_clock()
    }

    fn report(&mut self, step: &StepRecord, total: u32) {
        screens::print_step(step, total);
    }

    fn call(&mut self, seat: Seat<'_>) -> Result<HolderSecrets, DeskError> {
        let name = &seat.holder.name;
        self.free_the_keyboard();
        screens::print_turn(seat);
        let mut tries = 1;
        loop {
            let path = ask_path(
                &format!("Key file [{name}.holder]: "),
                &format!("{name}.holder"),
            )?;
            match screens::open_key(&path, None) {
                Ok(key) if key.public().sign_key == seat.holder.sign_key => return Ok(key),
                Ok(key) => {
                    let error = DeskError::OtherKey {
                        have: key.name().clone(),
                        want: name.clone(),
                    };
                    if tries == TRIES {
                        return Err(error);
                    }
                    complain(&error, error.remedy());
                }
                Err(error) if tries < TRIES && error.is_about_the_file() => {
                    complain(&error, error.remedy());
                }
                Err(error) => return Err(error),
            }
            tries += 1;
        }
    }

    fn pin(&mut self, seat: Seat<'_>, copy: u8) -> Result<Option<SharePin>, DeskError> {
        let holder = &seat.holder.name;
        prompts::choose_pin(copy, holder.as_str()).map_err(|error| error.of_pin(holder, copy))
    }

    fn medium(&mut self, seat: Seat<'_>, copy: u8) -> Result<Medium, DeskError> {
        if seat.holder.recipient.plugin().is_some() {
            // What only a hardware key opens cannot stand on paper.
            return Ok(Medium::File);
        }
        let mut tries = 1;
        loop {
            let prompt = format!("Copy {copy}: a file, or on paper? [file]: ");
            let answer = console::ask(&prompt, Needed::KEY_FILE)?;
            match answer.to_ascii_lowercase().as_str() {
                "" | "f" | "file" => return Ok(Medium::File),
                "p" | "paper" => return Ok(Medium::Paper),
                _ => {
                    let error = DeskError::NoMedium(answer);
                    if tries == TRIES {
                        return Err(error);
                    }
                    complain(&error, error.remedy());
                }
            }
            tries += 1;
        }
    }

    fn read_page(&mut self, seat: Seat<'_>, printed: Printed<'_>) -> Result<Page, DeskError> {
        screens::print_page(printed.files);
        read_back(printed.page)
            .map_err(|error| error.of_page(&seat.holder.name, printed.page.copy()))
    }

    fn thank(&mut self, seat: Seat<'_>, files: &[PathBuf]) {
        console::say("");
        let text = format!(
            "Thank you, {}. Your share is on this machine; nobody else can open it:",
            seat.holder.name
        );
        screens::print_wrapped("", &text);
        for path in files {
            console::say(&format!("  {}", path.display()));
        }
        screens::print_wrapped("", TAKE_IT);
    }

    fn bring(&mut self, asked: Asked<'_>) -> Result<Option<Brought>, AskError> {
        self.used = true;
        self.next.bring(&format!("The {} set", asked.kind), asked)
    }

    fn judged(&mut self, judgement: &Judgement, _: &HolderName) {
        screens::print_judgement(judgement);
    }
}

fn ask_path(prompt: &str, default: &str) -> Result<PathBuf, DeskError> {
    let entered = console::ask(prompt, Needed::KEY_FILE)?;
    Ok(PathBuf::from(if entered.is_empty() {
        default
    } else {
        &entered
    }))
}
