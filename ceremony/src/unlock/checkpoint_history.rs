//! Every checkpoint that a holder's tool was shown: the file `NAME.holder.seen.all`.
//!
//! The `.seen` file has only the last one. The tool cannot check that a longer log extends it, so the earlier ones are
//! evidence too, for `dta audit verify --seen`.

use std::collections::BTreeMap;
use std::path::Path;

use base::files;
use operator_protocol::session::log_restored_at;
use serde::{Deserialize, Serialize};

use super::checkpoint_file::{self, HolderCheckpointFileError};

/// The size limit of the file, in bytes: room for 50,000 unlocks.
pub const MAX_FILE_LEN: u64 = 16 << 20;

/// One line of the file.
#[derive(PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct CheckpointHistoryLine {
    authority: String,
    /// `None` where the holder has accepted that this authority's log begins anew.
    checkpoint: Option<String>,
}

/// Whether a file has a line of a history, and so is no `.seen` file or checkpoint.
#[must_use]
pub fn is_history(bytes: &[u8]) -> bool {
    let is_a_line = |line: &str| line.trim_start().starts_with("{\"authority\":");
    decode_text(bytes).lines().any(is_a_line)
}

/// Decodes the file so that invalid bytes damage only their own line.
fn decode_text(bytes: &[u8]) -> String {
    encoding_rs::UTF_8.decode(bytes).0.into_owned()
}

/// Adds each authority's note, or the end of its log, to the history beside `seen_file`, unless that is its last line.
pub(super) fn extend<'a>(
    seen_file: &Path,
    logs: impl Iterator<Item = (&'a str, Option<&'a str>)>,
) -> Result<(), HolderCheckpointFileError> {
    let path = seen_file.with_added_extension("all");
    let mut text = match path.exists() {
        true => decode_text(&files::read(&path, MAX_FILE_LEN)?),
        false => String::new(),
    };

    // A damaged line must not keep a holder from unlocking.
    let known = Vec::from_iter(lines(&text).flatten());
    let length = text.len();
    for (authority, note) in logs {
        let last = known.iter().rfind(|one| one.authority == authority);
        let last = last.and_then(|last| last.checkpoint.as_deref());

        // An auditor must not look for the old log's checkpoints in the one that a restore began.
        if last.is_some() && log_restored_at(note) > log_restored_at(last) {
            push_line(&mut text, authority, None);
        }
        if last != note {
            push_line(&mut text, authority, note);
        }
    }

    if text.len() > length {
        checkpoint_file::replace(&path, text.as_bytes())?;
    }
    Ok(())
}

fn push_line(text: &mut String, authority: &str, note: Option<&str>) {
    if !text.is_empty() && !text.ends_with('\n') {
        text.push('\n');
    }

    let line = CheckpointHistoryLine {
        authority: authority.to_owned(),
        checkpoint: note.map(str::to_owned),
    };
    *text += &serde_json::to_string(&line).expect("strings only");
    text.push('\n');
}

/// The signed notes in a history, of all authorities.
#[derive(Debug)]
pub struct CheckpointHistory {
    /// The notes of the logs that have not ended.
    pub current: Vec<String>,
    /// The notes of each log in whose place the holder has accepted a new one.
    pub ended: Vec<Vec<String>>,
}

/// Reads a history. A damaged line is an error.
pub fn read(path: &Path) -> Result<CheckpointHistory, HolderCheckpointFileError> {
    let mut current: BTreeMap<String, Vec<String>> = BTreeMap::new();
    let mut ended = Vec::new();
    for shown in lines(&decode_text(&files::read(path, MAX_FILE_LEN)?)) {
        let shown = shown
            .map_err(|number| HolderCheckpointFileError::DamagedLine(path.to_owned(), number))?;
        match shown.checkpoint {
            Some(note) => current.entry(shown.authority).or_default().push(note),
            None => ended.extend(current.remove(&shown.authority)),
        }
    }

    let current = current.into_values().flatten().collect();
    Ok(CheckpointHistory { current, ended })
}

/// What each line says, or its number if it is damaged.
fn lines(text: &str) -> impl Iterator<Item = Result<CheckpointHistoryLine, usize>> {
    (1..)
        .zip(text.lines())
        .filter(|(_, line)| !line.trim().is_empty())
        .map(|(number, line)| {
            let is_text = !line.contains(char::REPLACEMENT_CHARACTER);
            serde_json::from_str(line)
                .ok()
                .filter(|_| is_text)
                .ok_or(number)
        })
}
