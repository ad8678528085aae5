//! Lets holders rehearse the prompts of the ceremony and the first unlock, without their real secrets.
//!
//! A throw-away key replaces the holder's own. The key file prompt opens no file, whatever is typed, and the screen
//! shows the passphrase to use. The question and the prompts for PIN, paper and share are the real ones.

use std::path::{Path, PathBuf};

use cli_support::terminal_io::{self, RequiredInput, print_wrapped};
use zeroize::Zeroizing;

use super::error::{PrompterError, ShareInputError};
use super::prompter::{CeremonyPrompter, HolderSlot};
use super::{HolderTurn, TerminalPrompter, prompts, screens};
use crate::keys::HolderSecrets;
use crate::keys::paper::PaperShare;
use crate::keys::share_copy::{PrintedSharePage, ShareMedium};
use crate::keys::share_pin::SharePin;
use crate::keys::sharefile::{DecryptedShare, ShareFileContents};

/// The passphrase of every throw-away key.
pub const PASSPHRASE: &str = "rehearsal";

/// The terminal at which holders rehearse.
#[derive(Debug)]
pub struct PracticeTerminal {
    terminal: TerminalPrompter,
}

impl PracticeTerminal {
    /// Takes over the terminal for the rehearsal.
    ///
    /// # Errors
    /// When there is no terminal, or prompts are not allowed.
    pub fn begin() -> Result<Self, PrompterError> {
        Ok(Self {
            terminal: TerminalPrompter::begin()?,
        })
    }

    /// Asks the holder for a key file and its passphrase.
    pub(crate) fn call(&mut self, slot: HolderSlot<'_>) -> Result<(), PrompterError> {
        self.terminal.keyboard.vacate()?;
        self.terminal.keyboard.occupy();
        print_rehearsal_notice();
        screens::print_turn(slot);

        let name = &slot.holder.name;
        let file = format!("{name}.holder");
        screens::offer_later();
        let typed = terminal_io::ask(&format!("Key file [{file}]: "), RequiredInput::KEY_FILE)?;
        if typed.eq_ignore_ascii_case(screens::LATER) {
            return Err(PrompterError::Postponed);
        }

        // An answer that names no file may be the holder's real passphrase.
        let is_file = Path::new(&typed).is_file();
        ask_for_passphrase(if is_file { &typed } else { &file })
    }

    pub(crate) fn turn(&mut self) -> HolderTurn {
        self.terminal.turn()
    }

    pub(crate) fn announce_next_share(&mut self, slot: HolderSlot<'_>) {
        self.terminal.announce_next_share(slot);
    }

    pub(crate) fn pin(
        &mut self,
        slot: HolderSlot<'_>,
        copy: u8,
    ) -> Result<Option<SharePin>, PrompterError> {
        print_note("use a throw-away PIN, not your real one. The drill asks for it.");
        self.terminal.pin(slot, copy)
    }

    pub(crate) fn medium(
        &mut self,
        slot: HolderSlot<'_>,
        copy: u8,
    ) -> Result<ShareMedium, PrompterError> {
        self.terminal.medium(slot, copy)
    }

    /// Like [`CeremonyPrompter::read_page`], from a printout marked as a rehearsal.
    pub(crate) fn read_page(
        &mut self,
        slot: HolderSlot<'_>,
        printed: PrintedSharePage<'_>,
    ) -> Result<PaperShare, PrompterError> {
        let marked = printed.files.mark_as_rehearsed();
        marked.map_err(|error| {
            ShareInputError::from(error).into_page_error(&slot.holder.name, printed.page.copy())
        })?;
        self.terminal.read_page(slot, printed)
    }

    /// As [`CeremonyPrompter::finish_turn`].
    pub(crate) fn finish_turn(&mut self, slot: HolderSlot<'_>, files: &[PathBuf]) {
        self.terminal.finish_turn(slot, files);
        print_note(
            "leave the share on this machine today. The drill decrypts it, and then it is deleted.",
        );
    }

    /// The drill: the holder enters the share in `file` as after a restart. `None` when the holder gives up on its PIN, and
    /// another holder may come.
    pub(crate) fn enter_share(
        &mut self,
        slot: HolderSlot<'_>,
        key: &HolderSecrets,
        file: &Path,
    ) -> Result<Option<DecryptedShare>, PrompterError> {
        self.terminal.keyboard.vacate()?;
        self.terminal.keyboard.occupy();
        print_rehearsal_notice();

        terminal_io::print_line("");
        let name = &slot.holder.name;
        let text = format!(
            "Drill, as after a restart. It is {name}'s turn, with share {} of the {}.",
            slot.index,
            slot.set.noun()
        );
        print_wrapped("", &text);

        ask_for_passphrase(&format!("{name}.holder"))?;
        let decrypted = loop {
            if let Some(decrypted) = screens::allow_retry(ask_for_share(key, file))? {
                break decrypted;
            }
        };

        let opened = screens::allow_retry(prompts::open_share(decrypted, None))?;
        if opened.is_none() {
            print_note("in the real ceremony, too, another holder would take over.");
        }
        Ok(opened)
    }
}

/// Asks the holder for a share, and opens it except for any PIN layer.
fn ask_for_share(key: &HolderSecrets, file: &Path) -> Result<ShareFileContents, ShareInputError> {
    loop {
        let prompt = "Share file, or paper [your first copy]: ";
        let typed = terminal_io::ask_path(prompt, RequiredInput::SHARE)?;
        let path = match typed.as_str() {
            "" => return prompts::decrypt(file, key),
            prompts::ON_PAPER => return prompts::decrypt_answer(&typed, key),
            // The file name is enough, because all shares are in one directory.
            name => file.with_file_name(name),
        };

        if prompts::check_typed_path(&path.to_string_lossy()) {
            return prompts::decrypt(&path, key);
        }
    }
}

/// Asks until the passphrase is right, because failing here would teach nothing.
fn ask_for_passphrase(key_file: &str) -> Result<(), PrompterError> {
    let prompt = format!("Passphrase for {key_file}: ");
    loop {
        // The holder may type their real passphrase out of habit.
        let typed = Zeroizing::new(terminal_io::ask_secret(&prompt, RequiredInput::PASSPHRASE)?);
        if *typed == PASSPHRASE {
            return Ok(());
        }
        terminal_io::print_error(
            &"this passphrase does not decrypt the throw-away key",
            Some("type the word rehearsal; your own passphrase is not needed today"),
        );
    }
}

/// Prints the notice at the top of every holder's screen.
fn print_rehearsal_notice() {
    terminal_io::print_line("");
    print_note(
        "nothing here is kept, and you need none of your own files. A throw-away key replaces your key; its \
         passphrase is the word rehearsal.",
    );
}

fn print_note(text: &str) {
    print_wrapped("REHEARSAL: ", text);
}
