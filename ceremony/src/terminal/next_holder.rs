//! Calls the holders of a set to the terminal in turn, each with share and key.
//!
//! One holder's failure does not end the collection: there are spare holders, and accepted shares stay. Only the
//! operator or a dead terminal aborts it.

use std::fmt::Display;

use super::bring::{Asked, Brought};
use super::error::AskError;
use super::needed::Needed;
use super::{PrompterError, console, prompts, screens};

/// Calls holders to the keyboard.
#[derive(Debug, Default)]
pub struct NextHolder {
    /// How many shares had been accepted after the last holder's turn.
    have: u8,
}

impl NextHolder {
    /// The next holder with key and share, or `None` when no more come. Clears the screen between holders. `set` is the
    /// set's display name.
    ///
    /// # Errors
    /// Only when prompting is no longer possible.
    pub fn bring(&mut self, set: &str, asked: Asked<'_>) -> Result<Option<Brought>, AskError> {
        if asked.have > self.have {
            screens::leave_the_keyboard()?;
        }
        self.have = asked.have;
        console::say("");
        screens::print_wrapped("", &call(set, &asked.have, asked.set.threshold().m()));
        loop {
            let share = console::ask_path(
                "Share file, or paper (Enter: no more holders): ",
                Needed::SHARE,
            )?;
            if share.is_empty() {
                if console::is_ended_on_purpose()? {
                    return Ok(None);
                }
            } else if let Some(brought) = open(&share)? {
                return Ok(Some(brought));
            }
        }
    }
}

/// The line that calls the next holder, once `have` shares are accepted.
pub(crate) fn call(set: &str, have: &dyn Display, m: u8) -> String {
    format!("{set}: {have} of {m} shares accepted. Next holder, please.")
}

/// `None` after a mistake. The holder can then try again, or another can take over.
fn open(share: &str) -> Result<Option<Brought>, PrompterError> {
    let path = console::ask_path("Key file: ", Needed::KEY_FILE)?;
    let Some(key) = screens::open_named_key(path.as_ref())? else {
        return Ok(None);
    };
    let share = screens::forgive(prompts::open_answer(share, &key))?;
    Ok(share.map(|share| Brought { key, share }))
}
