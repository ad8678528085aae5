//! A holder at a terminal picks their key file and their share among the files that the tool has found.

use std::path::Path;

use cli_support::terminal_io::{self, RequiredInput};
use quorum::HolderSet;

use super::{PrompterError, ShareCheckOutcome, prompts, screens};
use crate::cli::dealt_shares::{OWN_COPY_REMEDY, may_drill};
use crate::keys::HolderSecrets;
use crate::keys::sharefile::DecryptedShare;
use crate::unlock::file_search::{FileSearchResults, identify_share, is_named_for};

/// What a person types if the file that is asked for is not at hand.
pub(crate) const NONE: &str = "none";

/// The most choices that are offered, which keeps the list to one screen.
const MAX_CHOICES: usize = 16;

/// Asks until a key file opens. The files that are called after the `expected` holders are offered first. `None` for one
/// of these `words`.
pub(crate) fn ask_for_key(
    found: &FileSearchResults,
    expected: &[&str],
    words: &[&str],
) -> Result<Option<HolderSecrets>, PrompterError> {
    let mut offered = Vec::from_iter(found.with_extension("holder"));
    offered.sort_by_key(|file| {
        let stem = file.file_stem().unwrap_or_default();
        expected.iter().all(|name| stem != *name)
    });

    loop {
        let answer = choose("Key file", &offered, words)?;
        if words.contains(&answer.as_str()) {
            return Ok(None);
        }
        if let Some(key) = screens::open_named_key(answer.as_ref())? {
            return Ok(Some(key));
        }
    }
}

/// Opens the share of `set` that is named for the holder of `key`. If there is none, it does not open, or there is an
/// `objection` to it, the holder chooses one. `None` if the holder has no share here.
pub(crate) fn ask_for_share(
    found: &FileSearchResults,
    key: &HolderSecrets,
    set: &HolderSet,
    is_drill: bool,
    objection: impl Fn(&DecryptedShare) -> Option<ShareCheckOutcome>,
) -> Result<Option<DecryptedShare>, PrompterError> {
    let offered = found.shares_for(key, set);

    // A drill tests only the copy that it reads, so the holder chooses even between two files of the same name.
    let copies = offered.iter().filter(|file| is_named_for(file, set, None));
    let has_choice = is_drill && copies.count() > 1;
    let mut identified = identify_share(&offered, key, set).filter(|_| !has_choice);

    loop {
        let answer = match identified.take() {
            Some(file) => prompts::announce_share(file),
            None => {
                terminal_io::print_stderr(&format!(
                    "If you do not have your share here, type {NONE}.\n"
                ));
                choose("Share file, or paper", &offered, &[prompts::ON_PAPER, NONE])?
            }
        };

        if answer == NONE {
            return Ok(None);
        }
        if is_drill && !may_drill(answer.as_ref())? {
            terminal_io::print_diagnostic("try: ", OWN_COPY_REMEDY);
        } else if let Some(share) = screens::allow_retry(prompts::open_answer(&answer, key))? {
            match objection(&share) {
                Some(refusal) => screens::print_verdict(&refusal),
                None => return Ok(Some(share)),
            }
        }
    }
}

/// Lets the holder pick a listed file by number, or type the path of another, or one of these `words`.
pub(crate) fn choose(
    what: &str,
    offered: &[&Path],
    words: &[&str],
) -> Result<String, PrompterError> {
    for (number, file) in (1..=MAX_CHOICES).zip(offered) {
        // Like the prompt, this goes to standard error. Standard output may carry an answer.
        terminal_io::print_stderr(&format!("  {number:>2}  {}\n", file.display()));
    }

    let prompt = match offered {
        [] => format!("{what} (none was found; type its path): "),
        _ => format!("{what} (a number or a path) [1]: "),
    };

    loop {
        let typed = terminal_io::ask_path(&prompt, RequiredInput::KEY_FILE)?;
        let number = if typed.is_empty() {
            Some(1)
        } else {
            typed.parse::<usize>().ok()
        };

        if let Some(file) = number.and_then(|number| offered.get(number.checked_sub(1)?)) {
            return Ok(file.display().to_string());
        }
        if let Some(word) = words.iter().find(|word| word.eq_ignore_ascii_case(&typed)) {
            return Ok((*word).to_owned());
        }
        if !typed.is_empty() && prompts::check_typed_path(&typed) {
            return Ok(typed);
        }
    }
}
