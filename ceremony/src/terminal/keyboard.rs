//! The keyboard that holders take turns at. Each leaves, and the screen is cleared, before the next one comes.
//!
//! One holder's mistake does not end a ceremony: there are spare holders, and accepted shares stay. Only the operator or
//! a dead terminal aborts it.

use std::fmt::Display;
use std::path::PathBuf;

use quorum::{HolderKey, ShareIndex};

use super::bring::{Asked, Brought};
use super::error::AskError;
use super::needed::Needed;
use super::{PrompterError, Seat, Turn, console, prompts, screens};
use crate::keys::HolderSecrets;
use crate::keys::paper::place_of;
use crate::keys::sharefile::OpenedShare;

/// Whether somebody is at the keyboard.
#[derive(Debug, Default)]
pub(crate) struct Keyboard {
    is_taken: bool,
    named: Named,
}

/// The files that the operator has named for holders who come to the keyboard. None is opened before its holder's turn.
#[derive(Debug, Default)]
pub struct Named {
    pub keys: Vec<PathBuf>,
    /// Each share file or page, with the file of its PIN.
    pub shares: Vec<(PathBuf, Option<PathBuf>)>,
}

impl Keyboard {
    pub(super) fn with(named: Named) -> Self {
        Self {
            is_taken: false,
            named,
        }
    }

    /// Notes that somebody has sat down.
    pub(crate) fn take(&mut self) {
        self.is_taken = true;
    }

    /// The turn of the holder who has sat down.
    pub(super) fn turn(&mut self) -> Turn {
        self.take();
        Turn::AtTerminal
    }

    /// Waits until whoever is there has left, and clears the screen.
    pub(crate) fn free(&mut self) -> Result<(), PrompterError> {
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

    /// Calls this holder, who opens the key or lets the others go first.
    pub(super) fn call_to(&mut self, seat: Seat<'_>) -> Result<HolderSecrets, PrompterError> {
        self.free()?;
        screens::print_turn(seat);
        screens::offer_later();
        let name = seat.holder.name.as_str();
        let file = self
            .named
            .key_of(name)
            .unwrap_or_else(|| format!("{name}.holder"));
        let prompt = format!("Key file [{file}]: ");
        let opened = screens::ask_for_key(&prompt, Some(&file), |key| seat.check(key))?;
        opened.map(|(_, key)| key).ok_or(PrompterError::Later)
    }

    /// Asks which holders of a new set attend, until at least M do. Returns the indexes of the others. A holder whose key
    /// the operator has named is here.
    pub(super) fn call_the_roll(
        &self,
        seats: &[Seat<'_>],
    ) -> Result<Vec<ShareIndex>, PrompterError> {
        let need = seats.first().map_or(0, |seat| seat.threshold.m());
        loop {
            let mut absent = Vec::new();
            for Seat {
                set, index, holder, ..
            } in seats
            {
                let name = holder.name.as_str();
                let question = format!("Is {name} here, holder {index} of the new {set} set?");
                if self.named.key_of(name).is_none() && !console::ask_yes(&question)? {
                    absent.push(*index);
                }
            }
            let have = seats.len() - absent.len();
            if have >= need.into() {
                return Ok(absent);
            }
            let too_few = format!("only {have} holders of the new set are here; {need} are needed");
            console::complain(
                &too_few,
                Some("answer again when they have come, or end with Ctrl-C"),
            );
        }
    }

    /// The next holder with key and share, or `None` when no more come. A holder whose share was refused may try again.
    /// `set` is the set's display name.
    pub(super) fn bring(
        &mut self,
        set: &str,
        asked: Asked<'_>,
    ) -> Result<Option<Brought>, AskError> {
        self.call(&next_holder(set, &asked.have, asked.set.threshold().m()))?;
        if let Some((share, pin_file)) = self.named.share_for(asked) {
            console::say(&format!("Share file: {}", share.display()));
            let owner = place_of(&share).and_then(|name| asked.set.holder(name.index));
            let key = owner.and_then(|owner| self.named.key_of(owner.name.as_str()));
            let open_share = |key: &HolderSecrets| {
                prompts::open_share(prompts::unseal(&share, key)?, pin_file.as_deref())
            };
            if let Some(brought) = open(key, open_share)? {
                return Ok(Some(brought));
            }
        }
        loop {
            let prompt = "Share file, or paper (Enter: no more holders): ";
            let share = console::ask_path(prompt, Needed::SHARE)?;
            if share.is_empty() {
                if console::is_ended_on_purpose()? {
                    return Ok(None);
                }
            } else if let Some(brought) = open(None, |key| prompts::open_answer(&share, key))? {
                return Ok(Some(brought));
            }
        }
    }
}

impl Named {
    /// The key file that is called after this holder. Only its passphrase can tell whose key it really is.
    fn key_of(&self, holder: &str) -> Option<String> {
        let is_it = |file: &&PathBuf| file.file_stem().is_some_and(|stem| stem == holder);
        Some(self.keys.iter().find(is_it)?.display().to_string())
    }

    /// Takes the next share, except one whose file is called after another set. A ceremony may ask for that set later.
    fn share_for(&mut self, asked: Asked<'_>) -> Option<(PathBuf, Option<PathBuf>)> {
        let is_due = |share| place_of(share).is_none_or(|name| name.set_id == asked.set.set_id());
        let at = self.shares.iter().position(|(share, _)| is_due(share))?;
        Some(self.shares.remove(at))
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

/// Asks for a key file, and opens a share with it. `None` after a mistake. The holder can then try again, or another can
/// take over.
fn open(
    default: Option<String>,
    open_share: impl FnOnce(&HolderSecrets) -> Result<OpenedShare, AskError>,
) -> Result<Option<Brought>, PrompterError> {
    let offered = default.as_ref().map(|file| format!(" [{file}]"));
    let prompt = format!("Key file{}: ", offered.unwrap_or_default());
    let typed = console::ask_path(&prompt, Needed::KEY_FILE)?;
    let path = default.filter(|_| typed.is_empty()).unwrap_or(typed);
    let Some(key) = screens::open_named_key(path.as_ref())? else {
        return Ok(None);
    };
    let share = screens::forgive(open_share(&key))?;
    Ok(share.map(|share| Brought { key, share }))
}
