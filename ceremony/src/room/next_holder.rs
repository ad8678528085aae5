//! The holders of a set at the terminal: one after another comes, each with share and key.
//!
//! Whoever fails is not the end of it. There are more holders than are needed, and what was accepted stays, so only Enter, the
//! interrupt key or a dead terminal ends it.

use std::fmt::Display;

use super::bring::{Asked, Brought};
use super::error::AskError;
use super::needed::Needed;
use super::screens::TRIES;
use super::{console, prompts, screens};

/// Calls them to the keyboard.
#[derive(Debug, Default)]
pub struct NextHolder {
    /// How many shares the last holder left behind.
    have: u8,
}

/// What became of one holder's turn.
enum Turn {
    Brought(Box<Brought>),
    Failed,
    /// Only Enter was pressed.
    NobodyComes,
}

impl NextHolder {
    /// The next holder with key and share; `None` when nobody comes any more. Before another one is called the screen is
    /// cleared. `set` is the set as the screen names it.
    ///
    /// # Errors
    /// Only when nobody can be asked any more.
    pub fn bring(&mut self, set: &str, asked: Asked<'_>) -> Result<Option<Brought>, AskError> {
        if asked.have > self.have {
            screens::leave_the_keyboard();
        }
        self.have = asked.have;
        loop {
            console::say("");
            let m = asked.set.threshold().m();
            screens::print_wrapped("", &call(set, &asked.have, m));
            match one_turn()? {
                Turn::Brought(brought) => return Ok(Some(*brought)),
                Turn::NobodyComes => return Ok(None),
                Turn::Failed => {}
            }
        }
    }
}

/// How the next holder is called, when `have` shares are there.
pub(crate) fn call(set: &str, have: &dyn Display, m: u8) -> String {
    format!("{set}: {have} of {m} shares are there. The next holder, please.")
}

fn one_turn() -> Result<Turn, AskError> {
    for _ in 0..TRIES {
        let prompt = "Share file, or paper (Enter: nobody else comes): ";
        let share = console::ask(prompt, Needed::SHARE)?;
        if share.is_empty() {
            return Ok(Turn::NobodyComes);
        }
        match open(&share) {
            Ok(brought) => return Ok(Turn::Brought(Box::new(brought))),
            Err(error) if error.leaves_nobody_to_ask() => return Err(error),
            Err(error) if error.can_be_mended() => console::complain(&error, error.remedy()),
            // The tries of this holder are used up already.
            Err(error) => {
                let remedy = "let another holder come, or this one again later";
                console::complain(&error, Some(remedy));
                break;
            }
        }
    }
    Ok(Turn::Failed)
}

fn open(share: &str) -> Result<Brought, AskError> {
    let path = console::ask("Key file: ", Needed::KEY_FILE)?;
    let key = screens::open_key(path.as_ref(), None)?;
    let share = prompts::open_share(prompts::unseal_answer(share, &key)?, None)?;
    Ok(Brought { key, share })
}
