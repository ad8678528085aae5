//! The keyboard that holders take turns at. Each leaves, and the screen is cleared, before the next one comes.
//!
//! One holder's mistake does not end a ceremony: there are spare holders, and accepted shares stay. Only the operator or
//! a dead terminal aborts it.

use std::fmt::Display;
use std::path::PathBuf;

use control::holder::HolderName;
use quorum::HolderKey;

use super::bring::{Asked, Brought};
use super::error::AskError;
use super::needed::Needed;
use super::{PrompterError, console, prompts, screens};
use crate::keys::HolderSecrets;

/// Who is at the keyboard.
#[derive(Debug, Default)]
pub(crate) struct Keyboard {
    is_taken: bool,
    /// The holder there, if the name is known.
    holder: Option<HolderName>,
    /// How many shares had been accepted when the last holder was asked for one.
    accepted: u8,
}

impl Keyboard {
    pub(crate) fn taken_if(is_taken: bool) -> Self {
        Self {
            is_taken,
            ..Self::default()
        }
    }

    /// Notes that somebody has sat down.
    pub(crate) fn take(&mut self) {
        self.is_taken = true;
    }

    /// Waits until whoever is there has left, and clears the screen.
    pub(crate) fn free(&mut self) -> Result<(), PrompterError> {
        self.holder = None;
        if std::mem::take(&mut self.is_taken) {
            leave()?;
        }
        Ok(())
    }

    /// Frees the keyboard, and calls the next holder with these words.
    pub(crate) fn call(&mut self, words: &str) -> Result<(), PrompterError> {
        self.free()?;
        console::say("");
        screens::print_wrapped("", words);
        Ok(())
    }

    /// Gives the keyboard to this holder, who may have it already.
    pub(super) fn seat(&mut self, name: &HolderName) -> Result<(), PrompterError> {
        if self.holder.as_ref() != Some(name) {
            self.free()?;
        }
        (self.is_taken, self.holder) = (true, Some(name.clone()));
        Ok(())
    }

    /// Notes that the holder who was called has not come.
    pub(super) fn stays_empty(&mut self) {
        (self.is_taken, self.holder) = (false, None);
    }

    /// The next holder with key and share, or `None` when no more come. A holder whose share was refused may try again.
    /// `set` is the set's display name.
    pub(super) fn bring(
        &mut self,
        set: &str,
        asked: Asked<'_>,
    ) -> Result<Option<Brought>, AskError> {
        if asked.have > std::mem::replace(&mut self.accepted, asked.have) {
            leave()?;
        }
        console::say("");
        screens::print_wrapped(
            "",
            &next_holder(set, &asked.have, asked.set.threshold().m()),
        );
        loop {
            let prompt = "Share file, or paper (Enter: no more holders): ";
            let share = console::ask_path(prompt, Needed::SHARE)?;
            if share.is_empty() {
                if console::is_ended_on_purpose()? {
                    self.stays_empty();
                    return Ok(None);
                }
            } else if let Some(brought) = open(&share)? {
                (self.is_taken, self.holder) = (true, Some(brought.key.name().clone()));
                return Ok(Some(brought));
            }
        }
    }
}

fn leave() -> Result<(), PrompterError> {
    console::guard_finished_work();
    let left = console::ask("Press Enter, then leave the keyboard. ", Needed::KEY_FILE);
    console::clear();
    left.map(drop)
}

/// Asks for a key file until one opens whose signing key `fits`. `wrong` explains why another does not.
pub(crate) fn ask_for_key_that(
    prompt: &str,
    fits: impl Fn(&HolderKey) -> bool,
    wrong: &str,
) -> Result<Option<(PathBuf, HolderSecrets)>, PrompterError> {
    screens::ask_for_key(prompt, None, |key| match fits(&key.public().sign_key) {
        true => Ok(()),
        false => Err(PrompterError::NotAwaited {
            have: key.name().clone(),
            why: wrong.to_owned(),
        }),
    })
}

/// The line that calls the next holder, once `have` shares are accepted.
pub(crate) fn next_holder(set: &str, have: &dyn Display, m: u8) -> String {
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
