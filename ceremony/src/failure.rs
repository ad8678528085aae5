//! A failed ceremony: the cause, and what happened to the things it had created.

use std::error::Error;
use std::fmt;

/// Why a ceremony stopped, and what it left behind.
#[derive(Debug)]
pub struct Failure<E> {
    error: Box<E>,
    aftermath: Aftermath,
}

/// What happened to the things that the ceremony had created.
#[derive(Debug, Default)]
pub(crate) struct Aftermath {
    /// One line for each item.
    pub(crate) lines: Vec<String>,
    /// Whether a file or directory is left.
    pub(crate) leaves_files: bool,
}

impl<E> Failure<E> {
    pub(crate) fn new(error: E, aftermath: Aftermath) -> Self {
        Self {
            error: Box::new(error),
            aftermath,
        }
    }

    #[must_use]
    pub fn error(&self) -> &E {
        &self.error
    }

    /// Returns only the cause.
    #[must_use]
    pub fn into_error(self) -> E {
        *self.error
    }

    /// What was removed and what is left, one line each: `removed: ...`, `left: ...`.
    #[must_use]
    pub fn aftermath(&self) -> &[String] {
        &self.aftermath.lines
    }

    /// Whether files remain that a second run would refuse to overwrite.
    #[must_use]
    pub fn leaves_files(&self) -> bool {
        self.aftermath.leaves_files
    }
}

impl<E: fmt::Display> fmt::Display for Failure<E> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.error.fmt(f)
    }
}

impl<E: Error> Error for Failure<E> {
    fn source(&self) -> Option<&(dyn Error + 'static)> {
        self.error.source()
    }
}
