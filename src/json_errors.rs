//! `--json-errors`: the last line of standard output has the member `error` exactly when the command has failed.
//!
//! Some commands have a result and then fail, as when only one of two D-TAs has revoked. So [`output`] holds the result
//! until the command has ended, and the error joins it.

use base::Error;
use base::error::{error_chain, usage};
use cli_support::output;
use serde_json::{Map, Value, json};

use crate::commands::request::failure::{FailureDetails, member_failures};

/// Turns the flag on for a command line that cannot be parsed, if that command line has it.
pub(crate) fn enable_from_arguments() {
    let mut options = std::env::args_os().take_while(|word| word != "--");
    if options.any(|word| word == "--json-errors") {
        output::enable_json_errors();
    }
}

/// Prints the object for a usage error that `clap` reports itself.
pub(crate) fn print_usage_error(error: &clap::Error) {
    // The first paragraph says what is wrong. The others show the usage.
    let text = error.to_string();
    let paragraph = text.split("\n\n").next().unwrap_or_default();
    let words = Vec::from_iter(paragraph.trim_start_matches("error: ").split_whitespace());
    print_outcome(Some(&usage(words.join(" "))));
}

/// Prints the held result of a command that has ended, together with its error. Without the flag, it does nothing.
pub(crate) fn print_outcome(error: Option<&Error>) {
    if !output::has_json_errors() {
        return;
    }

    let mut members = Map::new();
    if let Some(error) = error {
        members.insert("error".to_owned(), error_json(error));
    }
    let troubles = member_failures();
    if !troubles.is_empty() && (error.is_some() || output::has_held_result()) {
        members.insert("troubles".to_owned(), troubles.into());
    }
    output::print_held_result(members);
}

fn error_json(error: &Error) -> Value {
    let mut object = json!(FailureDetails::from_error(error));
    object["message"] = error_chain(error).into();
    object["remedy"] = json!(error.remedy());
    object["exit"] = json!(error.exit() as u8);
    object
}
