//! The output of `--json`.
#![allow(clippy::print_stdout)]

use base::error::failed;

/// Prints a value as one line of JSON on standard output, for `--json`.
pub fn print_json(value: &impl serde::Serialize) -> base::Result {
    let text = serde_json::to_string(value).map_err(failed)?;
    println!("{text}");
    Ok(())
}
