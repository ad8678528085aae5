//! The warning about an argument that a command accepts and does not use. Refusing it would break released scripts.
//!
//! The program's `ignored_arguments.rs` finds those that the command line alone shows. A command calls [`warn`] itself
//! only if that depends on a value or on a file's content.

use crate::terminal_io::print_diagnostic;

/// Warns on standard error that `argument` has no effect. `mode` ends the sentence, as in "with --show".
pub fn warn(argument: &str, mode: &str) {
    print_diagnostic("warning: ", &format!("{argument} is ignored {mode}"));
}

/// Warns of each argument that is paired with `true`, which means that the command line has it.
pub fn warn_if_given(arguments: &[(&str, bool)], mode: &str) {
    for (argument, is_given) in arguments {
        if *is_given {
            warn(argument, mode);
        }
    }
}
