//! Paths that depend on the user, and paths in commands that a message suggests.

use std::path::{Path, PathBuf};

/// The directory for this user's `dta` state (XDG Base Directory Specification). It may not exist yet.
pub fn user_state_dir() -> Option<PathBuf> {
    let variable = |name| {
        std::env::var_os(name)
            .map(PathBuf::from)
            .filter(|path| path.is_absolute())
    };
    let state =
        variable("XDG_STATE_HOME").or_else(|| Some(variable("HOME")?.join(".local/state")))?;
    Some(state.join("dta"))
}

/// The path, quoted as a single shell word.
pub fn shell_quote(path: &Path) -> String {
    shlex::try_quote(&path.to_string_lossy()).map_or_else(|_| "FILE".to_owned(), String::from)
}
