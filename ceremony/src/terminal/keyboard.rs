//! The keyboard that holders take turns at. Each leaves, and the screen is cleared, before the next one comes.
//!
//! One holder's mistake does not end a ceremony: there are spare holders, and accepted shares stay. Only the operator or
//! a dead terminal aborts it.

use std::fmt::Display;
use std::path::{Path, PathBuf};

use base::plural::pluralise_with;
use cli_support::terminal_io::{self, RequiredInput, print_wrapped};
use operator_protocol::holder::HolderName;
use quorum::{HolderSet, ShareIndex};

use super::error::ShareInputError;
use super::share_request::{HolderShareRequest, ShareCheckOutcome, SuppliedShare};
use super::{HolderSlot, HolderTurn, PrompterError, holder_files, prompts, screens};
use crate::keys::HolderSecrets;
use crate::keys::paper::parse_path;
use crate::unlock::file_search::find_files;

/// The keyboard that the holders share. It tracks whether somebody is at it, and which key files were used.
#[derive(Debug, Default)]
pub(crate) struct SharedKeyboard {
    is_taken: bool,
    pub(super) is_drill: bool,
    named: NamedHolderFiles,
    /// The key files that were opened in earlier turns, each with the name of its holder.
    opened: Vec<(PathBuf, HolderName)>,
}

/// The files that the operator has named for holders who come to the keyboard. None is opened before its holder's turn.
#[derive(Debug, Default)]
pub struct NamedHolderFiles {
    pub keys: Vec<PathBuf>,
    /// Each share file or page, with the file of its PIN.
    pub shares: Vec<(PathBuf, Option<PathBuf>)>,
}

impl SharedKeyboard {
    pub(super) fn with_files(named: NamedHolderFiles) -> Self {
        Self {
            named,
            ..Self::default()
        }
    }

    /// Notes that somebody has sat down.
    pub(crate) fn occupy(&mut self) {
        self.is_taken = true;
    }

    /// The turn of the holder who has sat down.
    pub(super) fn turn(&mut self) -> HolderTurn {
        self.occupy();
        HolderTurn::AtTerminal
    }

    /// Waits until whoever is there has left, and clears the screen.
    pub(crate) fn vacate(&mut self) -> Result<(), PrompterError> {
        if std::mem::take(&mut self.is_taken) {
            wait_for_leave()?;
        }
        Ok(())
    }

    /// Frees the keyboard, and calls the next holder with these words.
    pub(crate) fn call(&mut self, words: &str) -> Result<(), PrompterError> {
        self.vacate()?;
        terminal_io::print_line("");
        print_wrapped("", words);
        Ok(())
    }

    /// Calls this holder, who opens the key or lets the others go first.
    pub(super) fn call_holder(
        &mut self,
        slot: HolderSlot<'_>,
    ) -> Result<HolderSecrets, PrompterError> {
        self.vacate()?;
        screens::print_turn(slot);
        screens::offer_later();

        let name = slot.holder.name.as_str();
        let file = self
            .key_to_offer(Some(name))
            .unwrap_or_else(|| format!("{name}.holder"));
        let prompt = format!("Key file [{file}]: ");
        let opened = screens::ask_for_key(&prompt, Some(&file), |key| slot.check(key))?;

        let (path, key) = opened.ok_or(PrompterError::Postponed)?;
        self.opened.push((path, key.name().clone()));
        Ok(key)
    }

    /// Asks which holders of a new set attend, until at least M do. Returns the indexes of the others. A holder counts as
    /// here if one of the named key files is called after that holder.
    pub(super) fn ask_who_is_absent(
        &self,
        slots: &[HolderSlot<'_>],
    ) -> Result<Vec<ShareIndex>, PrompterError> {
        let need = slots.first().map_or(0, |slot| slot.threshold.m());
        loop {
            let mut absent = Vec::new();
            for HolderSlot {
                set, index, holder, ..
            } in slots
            {
                let name = holder.name.as_str();
                let question = format!("Is {name} here, holder {index} of the new {}?", set.noun());
                if self.named.key_of(name).is_none() && !terminal_io::ask_yes(&question)? {
                    absent.push(*index);
                }
            }

            let have = slots.len() - absent.len();
            if have >= need.into() {
                return Ok(absent);
            }

            let too_few = format!(
                "only {} here; {need} are needed",
                pluralise_with(
                    have,
                    "holder of the new set is",
                    "holders of the new set are"
                )
            );
            terminal_io::print_error(
                &too_few,
                Some("answer again when more holders have arrived, or end with Ctrl-C"),
            );
        }
    }

    /// The next holder with key and share, or `None` when no more come. A holder whose share was refused may try again.
    /// `set` is the set's display name.
    pub(super) fn request_share(
        &mut self,
        set: &str,
        request: HolderShareRequest<'_>,
    ) -> Result<Option<SuppliedShare>, ShareInputError> {
        self.call(&next_holder(
            set,
            &request.have,
            request.set.threshold().m(),
        ))?;
        if let Some((share, pin_file)) = self.named.take_share(request) {
            terminal_io::print_line(&format!("Share file: {}", share.display()));
            let offered = self.key_to_offer(owner_of(&share, request));
            if let Some(path) = ask_key_file(offered, "Key file: ")?
                && let Some(key) = self.open_key(path)?
            {
                let opened = prompts::decrypt(&share, &key)
                    .and_then(|decrypted| prompts::open_share(decrypted, pin_file.as_deref()));
                if let Some(share) = screens::allow_retry(opened)? {
                    return Ok(Some(SuppliedShare { key, share }));
                }
            }
        }

        loop {
            let offered = self.unopened_key_in(request.set);
            let Some(path) = ask_key_file(offered, "Key file (Enter: no more holders): ")? else {
                if terminal_io::confirm_abort()? {
                    return Ok(None);
                }
                continue;
            };
            let Some(key) = self.open_key(path)? else {
                continue;
            };

            if request.set.holder_by_key(&key.public().sign_key).is_none() {
                let stranger = ShareCheckOutcome::UnknownHolder(key.name().to_name(), request.kind);
                screens::print_verdict(&stranger);
                continue;
            }

            let found = find_files(key.file().and_then(Path::parent));
            let share =
                holder_files::ask_for_share(&found, &key, request.set, self.is_drill, |_| None)?;
            if let Some(share) = share {
                return Ok(Some(SuppliedShare { key, share }));
            }
        }
    }

    /// Asks for the passphrase of this key file. `None` after a mistake. The holder can then try again, or another can
    /// take over.
    fn open_key(&mut self, path: PathBuf) -> Result<Option<HolderSecrets>, PrompterError> {
        let key = screens::open_named_key(&path)?;
        if let Some(key) = &key {
            self.opened.push((path, key.name().clone()));
        }
        Ok(key)
    }

    /// The first named key file that is called after a holder of `set`, and that nobody has opened.
    fn unopened_key_in(&self, set: &HolderSet) -> Option<String> {
        let holders = set.roster().iter();
        let mut files = holders.filter_map(|holder| self.named.key_of(holder.name.as_str()));
        let file = files.find(|file| self.opened.iter().all(|(path, _)| path != *file))?;
        Some(file.display().to_string())
    }

    /// Which of the named key files to offer to this holder: the one that the holder has opened before, or the one that
    /// is called after the holder, or else the next that nobody has opened.
    fn key_to_offer(&self, holder: Option<&str>) -> Option<String> {
        let holder_of = |file: &PathBuf| {
            let opened = self.opened.iter().find(|(path, _)| path == file);
            opened.map(|(_, name)| name.as_str())
        };
        let files = || self.named.keys.iter();

        let own = holder.and_then(|name| {
            let before = files().find(|file| holder_of(file) == Some(name));
            before.or(self.named.key_of(name))
        });

        // A file called NAME.holder is probably the key of NAME, so those files come last.
        let next = files()
            .filter(|file| holder_of(file).is_none())
            .min_by_key(|file| file.extension().is_some_and(|it| it == "holder"));
        Some(own.or(next)?.display().to_string())
    }
}

impl NamedHolderFiles {
    /// The key file that is called after this holder. Only its passphrase can tell whose key it really is.
    fn key_of(&self, holder: &str) -> Option<&PathBuf> {
        let is_it = |file: &&PathBuf| file.file_stem().is_some_and(|stem| stem == holder);
        self.keys.iter().find(is_it)
    }

    /// Takes the next share, except one whose file is called after another set. A ceremony may ask for that set later.
    fn take_share(
        &mut self,
        request: HolderShareRequest<'_>,
    ) -> Option<(PathBuf, Option<PathBuf>)> {
        let is_due =
            |share| parse_path(share).is_none_or(|name| name.set_id == request.set.set_id());
        let at = self.shares.iter().position(|(share, _)| is_due(share))?;
        Some(self.shares.remove(at))
    }
}

/// Asks for a key file, with the prompt `otherwise` if none is `offered`. `None` for an empty answer to that prompt.
fn ask_key_file(
    offered: Option<String>,
    otherwise: &str,
) -> Result<Option<PathBuf>, PrompterError> {
    let prompt = match &offered {
        Some(file) => format!("Key file [{file}]: "),
        None => otherwise.to_owned(),
    };
    let typed = prompts::ask_file(&prompt, &[], RequiredInput::KEY_FILE)?;
    let answer = if typed.is_empty() {
        offered
    } else {
        Some(typed)
    };
    Ok(answer.map(PathBuf::from))
}

/// The holder to whom a share belongs, if the name of its file tells.
fn owner_of<'a>(share: &Path, request: HolderShareRequest<'a>) -> Option<&'a str> {
    Some(request.set.holder(parse_path(share)?.index)?.name.as_str())
}

fn wait_for_leave() -> Result<(), PrompterError> {
    // From now on, one stray Ctrl-C would undo the turns that holders have finished.
    terminal_io::require_abort_confirmation();
    let left = terminal_io::ask(
        "Press Enter, then leave the keyboard. ",
        RequiredInput::KEY_FILE,
    );
    terminal_io::clear();
    Ok(left.map(drop)?)
}

/// The line that calls the next holder, once `have` shares are accepted.
pub(crate) fn next_holder(set: &str, have: &dyn Display, m: u8) -> String {
    format!("{set}: {have} of {m} shares accepted. Next holder, please.")
}
