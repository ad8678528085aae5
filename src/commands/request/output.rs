//! Printing and writing what was issued.

use std::path::Path;

use base::Result;
use base::files::{self, FileVisibility};
use cli_support::output::{self, is_json};
use serde_json::json;
use zeroize::Zeroizing;

use super::ShareOutputArgs;

/// One result in its three output formats.
pub(super) struct FormattedShares {
    /// Lines of `name  value` for a person.
    pub(super) human: Zeroizing<String>,
    /// Hexadecimal digits, one share per line.
    pub(super) raw: Zeroizing<String>,
    /// One JSON object on one line.
    pub(super) json: Zeroizing<String>,
}

/// Refuses an existing output file before any D-TA is contacted.
pub(super) fn ensure_output_is_new(output_args: &ShareOutputArgs) -> Result {
    match &output_args.out {
        Some(path) => Ok(files::ensure_absent(path)?),
        None => Ok(()),
    }
}

/// Shows a result in the requested format.
pub(super) fn print_or_write(output_args: &ShareOutputArgs, formatted: &FormattedShares) -> Result {
    let bare = if is_json() {
        &formatted.json
    } else {
        &formatted.raw
    };
    if let Some(path) = &output_args.out {
        files::create(path, bare.as_bytes(), FileVisibility::Secret)?;
        print_written(path)?;
    } else if is_json() || output_args.raw {
        print!("{}", bare.as_str());
    } else {
        print!("{}", formatted.human.as_str());
    }
    Ok(())
}

/// Names the file that holds the result.
pub(super) fn print_written(path: &Path) -> Result {
    output::print(&json!({ "written": path.to_string_lossy() }), |_| {
        println!("written: {}", path.display())
    })
}
