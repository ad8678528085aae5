//! Printing and writing what was issued.

use base::Result;
use ceremony::cli::new_file::{Access, refuse_existing, write_new};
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
        Some(path) => refuse_existing(path),
        None => Ok(()),
    }
}

/// Shows a result in the requested format.
pub(super) fn show(form: &Form, shown: &Shown) -> Result {
    let bare = if form.json { &shown.json } else { &shown.raw };
    if let Some(path) = &form.out {
        write_new(path, bare.as_bytes(), Access::Private)?;
        println!("written: {}", path.display());
    } else if form.json || form.raw {
        print!("{}", bare.as_str());
    } else {
        print!("{}", shown.human.as_str());
    }
    Ok(())
}
