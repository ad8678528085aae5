//! An argument that would have no effect is a usage error, because its user expects one.
//!
//! clap refuses those that the command line alone shows. Use `conflicts_with` there, and not only `requires`: clap waives
//! a requirement whenever the required flag conflicts with one that is present. A command calls this module only if the
//! effect depends on a value, a file's content or the D-TA's state.

use base::error::usage;
use base::{Error, Result};

/// The error for an `argument` that has no effect. `mode` ends the sentence, as in "with --show".
pub fn error(argument: &str, mode: &str) -> Error {
    usage(format!("{argument} has no effect {mode}")).remedy_is("leave it out")
}

/// Refuses the first argument that is paired with `true`, which means that the command line has it.
pub fn ensure_absent(arguments: &[(&str, bool)], mode: &str) -> Result {
    match arguments.iter().find(|(_, is_given)| *is_given) {
        Some((argument, _)) => Err(error(argument, mode)),
        None => Ok(()),
    }
}
