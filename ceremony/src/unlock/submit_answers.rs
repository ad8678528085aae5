//! Submits several holders' answers with one command: to an unlock, a drill, a reshare, a change of HSMs or a split.

use std::path::{Path, PathBuf};

use base::error::error_chain;
use base::{Error, Result};
use cli_support::output::{is_json, print_json};
use cli_support::terminal_io::{print_error, print_wrapped};
use serde::Serialize;
use serde_json::json;

/// Submits each file in turn. Names each that fails, goes on with the others, and fails with the first one's exit code.
///
/// After a reply that `is_final`, the remaining files are only listed. `show` prints the replies to the accepted answers
/// for people.
pub(crate) fn submit_several<Reply: Serialize>(
    files: &[PathBuf],
    submit: impl Fn(&Path) -> Result<Reply>,
    is_final: impl Fn(&Reply) -> bool,
    show: impl FnOnce(&[Reply]) -> Result,
) -> Result {
    let mut replies = Vec::new();
    let mut accepted = Vec::new();
    let mut refused = Vec::new();
    let mut first_failure = None;
    let mut has_enough = false;

    let mut remaining = files.iter();
    while !has_enough && let Some(file) = remaining.next() {
        let name = file.to_string_lossy();
        match submit(file.as_path()) {
            Ok(reply) => {
                has_enough = is_final(&reply);
                let mut report = json!(reply);
                report["file"] = json!(name);
                accepted.push(report);
                replies.push(reply);
            }
            Err(error) => {
                let why = error_chain(&error);
                print_error(&format!("{name}: {why}"), error.remedy());
                refused.push(json!({ "file": name, "error": why, "remedy": error.remedy() }));
                first_failure.get_or_insert(error.exit());
            }
        }
    }

    let not_needed = Vec::from_iter(remaining.map(|file| file.to_string_lossy()));
    if is_json() {
        print_json(&json!({ "accepted": accepted, "refused": refused, "not_needed": not_needed }))?;
    } else {
        show(replies.as_slice())?;
        if !not_needed.is_empty() {
            print_wrapped("not needed: ", &not_needed.join(", "));
        }
    }

    let Some(exit) = first_failure else {
        return Ok(());
    };
    let message = format!("{} of {} answers failed", refused.len(), files.len());
    let remedy = if has_enough {
        "nothing is left to submit, because the other answers were enough"
    } else {
        "see the error above for each failed answer; the accepted answers remain valid"
    };
    Err(Error::new(exit, message).remedy_is(remedy))
}
