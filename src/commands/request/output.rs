//! Printing and writing what was issued.

use std::path::Path;

use base::Result;
use base::files::{self, Privacy};
use cli_support::output::is_json;
use serde_json::json;
use zeroize::Zeroizing;

use super::{Form, outcome};

/// One result in its three output formats.
pub(super) struct Shown {
    /// Lines of `name  value` for a person.
    pub(super) human: Zeroizing<String>,
    /// Hexadecimal digits, one share per line.
    pub(super) raw: Zeroizing<String>,
    /// One JSON object on one line.
    pub(super) json: Zeroizing<String>,
}

/// Refuses an existing output file before any D-TA is contacted.
pub(super) fn check(form: &Form) -> Result {
    match &form.out {
        Some(path) => Ok(files::refuse_existing(path)?),
        None => Ok(()),
    }
}

/// Shows a result in the requested format.
pub(super) fn show(form: &Form, shown: &Shown) -> Result {
    let bare = if is_json() { &shown.json } else { &shown.raw };
    if let Some(path) = &form.out {
        files::create(path, bare.as_bytes(), Privacy::Secret)?;
        written(path)?;
    } else if is_json() || form.raw {
        print!("{}", bare.as_str());
    } else {
        print!("{}", shown.human.as_str());
    }
    Ok(())
}

/// Names the file that holds the result. `--json` alone prints this as text, and programs may rely on that.
fn written(path: &Path) -> Result {
    if outcome::is_chosen() {
        return outcome::print_json(&json!({ "written": path.to_string_lossy() }));
    }
    println!("written: {}", path.display());
    Ok(())
}
