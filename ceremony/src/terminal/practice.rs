//! Lets holders rehearse the prompts of the ceremony and the first unlock, without their real secrets.
//!
//! A throw-away key replaces the holder's own. The key file prompt opens no file, whatever is typed, and the screen
//! shows the passphrase to use. The question and the prompts for PIN, paper and share are the real ones.

use std::path::{Path, PathBuf};

use cli_support::console::{self, Needed, print_wrapped};
use operator_protocol::holder::HolderName;
use zeroize::Zeroizing;

use super::error::{AskError, PrompterError};
use super::prompter::{Prompter, Seat};
use super::{Terminal, Turn, prompts, screens};
use crate::keys::HolderSecrets;
use crate::keys::hand_over::{Medium, Printed};
use crate::keys::paper::Page;
use crate::keys::pin::SharePin;
use crate::keys::sharefile::{OpenedShare, Unsealed};

/// The passphrase of every throw-away key.
pub const PASSPHRASE: &str = "rehearsal";

/// The terminal at which holders rehearse.
#[derive(Debug)]
pub struct Practice {
    terminal: Terminal,
}

impl Practice {
    /// Takes over the terminal for the rehearsal.
    ///
    /// # Errors
    /// When there is no terminal, or prompts are not allowed.
    pub fn begin() -> Result<Self, PrompterError> {
        Ok(Self {
            terminal: Terminal::begin()?,
        })
    }

    /// Asks the holder for a key file and its passphrase.
    pub(crate) fn call(&mut self, seat: Seat<'_>) -> Result<(), PrompterError> {
        self.terminal.keyboard.free()?;
        self.terminal.keyboard.take();
        say_that_it_is_a_rehearsal();
        screens::print_turn(seat);

        let name = &seat.holder.name;
        let file = format!("{name}.holder");
        screens::offer_later();
        let typed = console::ask(&format!("Key file [{file}]: "), Needed::KEY_FILE)?;
        if typed.eq_ignore_ascii_case(screens::LATER) {
            return Err(PrompterError::Later);
        }
        ask_for_passphrase(if typed.is_empty() { &file } else { &typed })
    }

    pub(crate) fn turn(&mut self) -> Turn {
        self.terminal.turn()
    }

    pub(crate) fn go_on_to(&mut self, seat: Seat<'_>) {
        self.terminal.go_on_to(seat);
    }

    pub(crate) fn pin(
        &mut self,
        seat: Seat<'_>,
        copy: u8,
    ) -> Result<Option<SharePin>, PrompterError> {
        note("use a throw-away PIN, not your real one. The drill asks for it.");
        self.terminal.pin(seat, copy)
    }

    pub(crate) fn medium(&mut self, seat: Seat<'_>, copy: u8) -> Result<Medium, PrompterError> {
        self.terminal.medium(seat, copy)
    }

    /// Like [`Prompter::read_page`], from a printout marked as a rehearsal.
    pub(crate) fn read_page(
        &mut self,
        seat: Seat<'_>,
        printed: Printed<'_>,
    ) -> Result<Page, PrompterError> {
        let marked = printed.files.mark_as_rehearsed();
        marked.map_err(|error| {
            AskError::from(error).of_page(&seat.holder.name, printed.page.copy())
        })?;
        self.terminal.read_page(seat, printed)
    }

    /// As [`Prompter::thank`].
    pub(crate) fn thank(&mut self, seat: Seat<'_>, files: &[PathBuf]) {
        self.terminal.thank(seat, files);
        note("leave it here today. The drill opens it, and then it is deleted.");
    }

    /// The drill: the holder enters the share in `file` as after a restart. `None` when the holder gives up on its PIN, and
    /// another holder may come.
    pub(crate) fn enter(
        &mut self,
        seat: Seat<'_>,
        key: &HolderSecrets,
        file: &Path,
    ) -> Result<Option<OpenedShare>, PrompterError> {
        self.terminal.keyboard.free()?;
        self.terminal.keyboard.take();
        say_that_it_is_a_rehearsal();

        console::say("");
        let name = &seat.holder.name;
        let text = format!(
            "Drill, as after a restart. It is {name}'s turn, with share {} of the {} set.",
            seat.index, seat.set
        );
        print_wrapped("", &text);

        let unsealed = loop {
            if let Some(unsealed) = screens::forgive(take_once(name, key, file))? {
                break unsealed;
            }
        };

        let opened = screens::forgive(prompts::open_share(unsealed, None))?;
        if opened.is_none() {
            note("in the real ceremony, too, another holder would take over.");
        }
        Ok(opened)
    }
}

/// Asks the holder for a share, and opens it except for any PIN layer.
fn take_once(name: &HolderName, key: &HolderSecrets, file: &Path) -> Result<Unsealed, AskError> {
    let typed = console::ask_path("Share file, or paper [your first copy]: ", Needed::SHARE)?;
    ask_for_passphrase(&format!("{name}.holder"))?;
    match typed.as_str() {
        "" => prompts::unseal(file, key),
        prompts::ON_PAPER => prompts::unseal_answer(&typed, key),
        // The file name is enough, because all shares are in one directory.
        path => prompts::unseal(&file.with_file_name(path), key),
    }
}

/// Asks until the passphrase is right, because failing here would teach nothing.
fn ask_for_passphrase(key_file: &str) -> Result<(), PrompterError> {
    let prompt = format!("Passphrase for {key_file}: ");
    loop {
        // The holder may type their real passphrase out of habit.
        let typed = Zeroizing::new(console::ask_secret(&prompt, Needed::PASSPHRASE)?);
        if *typed == PASSPHRASE {
            return Ok(());
        }
        console::complain(
            &"this passphrase does not open the throw-away key",
            Some("type the word rehearsal; your own passphrase is not needed today"),
        );
    }
}

/// Prints the notice at the top of every holder's screen.
fn say_that_it_is_a_rehearsal() {
    console::say("");
    note(
        "nothing here is kept, and you need nothing of your own. A throw-away key replaces yours; its passphrase is \
         the word rehearsal.",
    );
}

fn note(text: &str) {
    print_wrapped("REHEARSAL: ", text);
}
