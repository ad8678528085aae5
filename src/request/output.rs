//! Printing and writing what was issued.

use base::Result;
use base::files::{self, Privacy};
use site::output::is_json;
use zeroize::Zeroizing;

use super::Form;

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
        println!("written: {}", path.display());
    } else if is_json() || form.raw {
        print!("{}", bare.as_str());
    } else {
        print!("{}", shown.human.as_str());
    }
    Ok(())
}
