//! Saves a holder's new share and key history where that holder's key was read.
//!
//! A ceremony writes new shares into its directory on the D-TA's machine, and may then destroy what opened the old ones.
//! If the shares were only there, losing that machine would lose the D-TA. So no holder confirms a share before their own
//! medium has it.

use std::path::{Path, PathBuf};

use base::Result;
use base::error::{error_chain, failed};
use base::files::low_level::parent_directory;
use base::files::{self, DraftFile, FileError};
use cli_support::terminal_io::{self, RequiredInput};
use operator_protocol::armour::MAX_ARMOUR_LEN;
use operator_protocol::change::KeyHistoryFile;

use super::{HolderTurn, PrompterError, prompts};
use crate::change::outputs::create_directory;
use crate::keys::HolderSecrets;
use crate::keys::sharefile::{self, MAX_FILE_LEN, ShareFileName};

const FOLDER: RequiredInput = RequiredInput {
    what: "a folder on the holder's own medium",
    remedy: "put the key file on a medium that the holder keeps and that can be written to, and pass it from there. Or \
             let the holder answer elsewhere, with `dta answer FILE --dir DIR`",
};

/// Copies the first copy of each share among `files` into the folder of the holder's key file. Further copies are meant
/// for other places, and the holder takes a printout along. Each file that this creates is added to `saved`.
///
/// If the folder cannot take it, a holder at the terminal names another, and a script fails.
pub(crate) fn save_beside_key(
    key: &HolderSecrets,
    files: &[PathBuf],
    turn: HolderTurn,
    saved: &mut Vec<PathBuf>,
) -> Result {
    // A throw-away key exists only in memory.
    if key.file().is_none() {
        return Ok(());
    }

    for file in files.iter().filter(|file| is_first_copy(file)) {
        save_on_medium(key, "new share", turn, |folder| {
            copy_into(folder, file, key, saved)
        })?;
    }
    Ok(())
}

/// Saves the key history, if there is one, in the folder that the holder has `chosen`, or else like a share. Returns what
/// the medium gives back. No abort removes the file, because nobody can tell for sure that it is void.
pub(crate) fn save_history(
    key: &HolderSecrets,
    history: Option<KeyHistoryFile>,
    chosen: Option<&Path>,
    turn: HolderTurn,
) -> Result<Option<Vec<u8>>> {
    let Some(history) = history else {
        return Ok(None);
    };
    let text = history.to_armour();

    let save_in = |folder: &Path| -> Result<Vec<u8>> {
        let file = folder.join(history.file_name());
        if files::ensure_absent(&file).is_ok() {
            DraftFile::for_directory_owner(&file, text.as_bytes())?.create()?;
        }
        read_back(&file, text.as_bytes())
    };
    match chosen {
        Some(folder) => create_directory(folder).and_then(|()| save_in(folder)),
        None => save_on_medium(key, "key history", turn, save_in),
    }
    .map(Some)
}

/// Runs `save` with the folder of the key file, and then with each folder that the holder names, until it succeeds.
fn save_on_medium<T>(
    key: &HolderSecrets,
    what: &str,
    turn: HolderTurn,
    mut save: impl FnMut(&Path) -> Result<T>,
) -> Result<T> {
    let key_file = key.file().expect("a holder's key was read from a file");
    let mut outcome = folder_of(key_file).and_then(|folder| save(&folder));
    while let Err(error) = outcome {
        let error = error.context(format!("the {what} of {} is not saved yet", key.name()));
        if turn != HolderTurn::AtTerminal {
            return Err(error.remedy_is(FOLDER.remedy));
        }

        terminal_io::print_error(
            &error_chain(&error),
            Some("make your medium writable, or plug in another one that you will keep"),
        );
        outcome = save(&ask_for_folder()?);
    }
    outcome
}

fn is_first_copy(file: &Path) -> bool {
    let name = file.file_name().unwrap_or_default().to_string_lossy();
    name.parse().is_ok_and(|name: ShareFileName| name.copy == 1)
}

/// The folder that really has the key file. A link to it may be on the machine.
fn folder_of(key_file: &Path) -> Result<PathBuf> {
    let real = match key_file.is_symlink() {
        true => key_file.canonicalize().ok(),
        false => Some(key_file.to_owned()),
    };
    match real.filter(|real| real.is_file()) {
        Some(real) => Ok(parent_directory(&real).to_owned()),
        None => Err(failed(format!(
            "the key was read from {}, which is no file on a medium",
            key_file.display()
        ))),
    }
}

fn ask_for_folder() -> Result<PathBuf, PrompterError> {
    loop {
        let typed = prompts::ask_file("Folder on your own medium: ", &[], FOLDER)?;
        if !typed.is_empty() {
            return Ok(typed.into());
        }
    }
}

/// `file` has been decrypted and compared already, so equal bytes prove the copy without another PIN or touch.
fn copy_into(folder: &Path, file: &Path, key: &HolderSecrets, saved: &mut Vec<PathBuf>) -> Result {
    let contents = files::read(file, MAX_FILE_LEN)?;
    let copy = folder.join(file.file_name().unwrap_or_default());

    // Root may lead the ceremony, and the holder must be able to read the file.
    let draft = || DraftFile::for_directory_owner(&copy, &contents);
    if files::ensure_absent(&copy).is_ok() {
        draft()?.create()?;
        saved.push(copy.clone());
    } else if files::read(&copy, MAX_FILE_LEN)? != contents {
        // A holder whose answer got lost takes her turn again, and the PIN that she has just chosen must be the one that
        // counts. The operator chooses a file's name, so only the content proves that no other share is overwritten.
        let header = |file| sharefile::decrypt_file(file, key).map(|share| share.header());
        if header(&copy).ok() != Some(header(file)?) {
            return Err(FileError::Exists(copy).into());
        }
        draft()?.replace()?;
    }

    read_back(&copy, &contents).map(drop)
}

/// Reads a file from the medium, not from the page cache. It must have the `expected` contents.
fn read_back(file: &Path, expected: &[u8]) -> Result<Vec<u8>> {
    files::drop_page_cache(file);
    let contents = files::read(file, MAX_ARMOUR_LEN as u64)?;
    match *contents == expected {
        true => Ok(contents.to_vec()),
        false => Err(failed(format!(
            "{} does not read back as it was written",
            file.display()
        ))),
    }
}
