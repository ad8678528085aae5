//! A failed ceremony: the cause, and what happened to the things it had created.

use std::error::Error;
use std::fmt;

/// Why it stopped, with what is left behind.
#[derive(Debug)]
pub struct Failure<E> {
    error: Box<E>,
    aftermath: Aftermath,
}

/// What became of what it had made.
#[derive(Debug, Default)]
pub(crate) struct Aftermath {
    /// A line for each thing.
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

    /// Why, alone.
    #[must_use]
    pub fn into_error(self) -> E {
        *self.error
    }

    /// What was removed and what is left, one line each: `removed: ...`, `left: ...`.
    #[must_use]
    pub fn aftermath(&self) -> &[String] {
        &self.aftermath.lines
    }

    /// Whether files are left that a second run would not write over.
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
