//! The error that a person sees: exit code, message, cause and remedy.
//!
//! An error has a type of its own only where code decides by it. [`into_error!`](crate::into_error) converts it.

use std::error::Error as StdError;
use std::fmt::{self, Display};
use std::process::ExitCode;

/// What a command or a procedure returns.
pub type Result<T = (), E = Error> = std::result::Result<T, E>;

/// The exit codes of `dta`, the same for every subcommand (0 is success).
#[derive(Clone, Copy, Debug, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
#[repr(u8)]
pub enum ExitKind {
    /// The command failed for a reason that no other code covers.
    Failed = 1,
    /// The command line itself was wrong.
    Usage = 2,
    /// The authority is sealed.
    Sealed = 3,
    /// A request was refused or a verification failed.
    Refused = 4,
    /// A problem with the HSM, its module, its token or its PIN.
    Hsm = 5,
    /// Something already exists, is locked, or conflicts with what is on disk.
    Conflict = 6,
    /// The audit log cannot be written, so nothing is issued.
    AuditBlocked = 7,
}

impl From<ExitKind> for ExitCode {
    fn from(exit: ExitKind) -> Self {
        Self::from(exit as u8)
    }
}

/// A message, or an error of any type.
type BoxedError = Box<dyn StdError + Send + Sync>;

/// What went wrong, why, and what to do next.
#[derive(Debug)]
pub struct Error {
    exit: ExitKind,
    /// Whether nothing is wrong, and the command only waits for people.
    is_waiting: bool,
    inner: BoxedError,
    /// If this is `None`, the causes are those of `inner`.
    cause: Option<BoxedError>,
    remedy: Option<String>,
}

impl Error {
    /// Wraps an error or a message.
    pub fn new(exit: ExitKind, error: impl Into<BoxedError>) -> Self {
        Self {
            exit,
            is_waiting: false,
            inner: error.into(),
            cause: None,
            remedy: None,
        }
    }

    /// Sets the line `caused by: ...`.
    #[must_use]
    pub fn because(mut self, cause: impl Into<BoxedError>) -> Self {
        self.cause = Some(cause.into());
        self
    }

    /// Puts a message in front, so that this error becomes the cause. Exit code and remedy stay.
    #[must_use]
    pub fn context(mut self, message: impl Into<BoxedError>) -> Self {
        Self::new(self.exit, message)
            .with_remedy(self.remedy.take())
            .because(self)
    }

    /// Puts this error into one of another type. Exit code, label and remedy stay.
    #[must_use]
    pub fn wrap<E: Into<BoxedError>>(self, wrapper: impl FnOnce(Self) -> E) -> Self {
        Self {
            exit: self.exit,
            is_waiting: self.is_waiting,
            remedy: self.remedy.clone(),
            cause: None,
            inner: wrapper(self).into(),
        }
    }

    #[must_use]
    pub fn with_exit(self, exit: ExitKind) -> Self {
        Self { exit, ..self }
    }

    /// Sets the line `try: ...`.
    #[must_use]
    pub fn remedy_is(self, remedy: impl Display) -> Self {
        self.with_remedy(Some(remedy))
    }

    /// Sets the line `try: ...`; `None` leaves it out.
    #[must_use]
    pub fn with_remedy(mut self, remedy: Option<impl Display>) -> Self {
        self.remedy = remedy.map(|text| text.to_string());
        self
    }

    pub fn exit(&self) -> ExitKind {
        self.exit
    }

    pub fn remedy(&self) -> Option<&str> {
        self.remedy.as_deref()
    }

    /// What people are shown: a line `error: ` or `waiting: `, a line `caused by: ` for each cause, and a line `try: ` for
    /// the remedy.
    pub fn lines(&self) -> Vec<(&'static str, String)> {
        let causes = std::iter::successors(self.source(), |&cause| cause.source());
        let label = if self.is_waiting {
            "waiting: "
        } else {
            "error: "
        };
        let mut lines = vec![(label, self.to_string())];
        lines.extend(causes.map(|cause| ("caused by: ", cause.to_string())));
        // A transparent wrapper repeats its source.
        lines.dedup_by(|(_, next), (_, last)| next == last);
        lines.extend(self.remedy().map(|remedy| ("try: ", remedy.to_owned())));
        lines
    }

    /// The error that was wrapped, if it is of this type. Causes do not count.
    pub fn downcast_ref<T: StdError + 'static>(&self) -> Option<&T> {
        self.inner.downcast_ref()
    }
}

impl Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.inner.fmt(f)
    }
}

impl StdError for Error {
    fn source(&self) -> Option<&(dyn StdError + 'static)> {
        match &self.cause {
            Some(cause) => Some(cause.as_ref()),
            None => self.inner.source(),
        }
    }
}

/// An error with exit code 1.
pub fn failed(error: impl Into<BoxedError>) -> Error {
    Error::new(ExitKind::Failed, error)
}

/// An error with exit code 2.
pub fn usage(error: impl Into<BoxedError>) -> Error {
    Error::new(ExitKind::Usage, error)
}

/// An error with exit code 4.
pub fn refused(error: impl Into<BoxedError>) -> Error {
    Error::new(ExitKind::Refused, error)
}

/// An error with exit code 6.
pub fn conflict(error: impl Into<BoxedError>) -> Error {
    Error::new(ExitKind::Conflict, error)
}

/// The planned end, with exit code 6, of a command that cannot go on until people have acted.
pub fn waiting(message: impl Into<BoxedError>) -> Error {
    Error {
        is_waiting: true,
        ..conflict(message)
    }
}

/// [`Error::context`] and [`Error::with_exit`] for a result.
pub trait ErrorContext<T> {
    fn context(self, message: impl Into<BoxedError>) -> Result<T>;
    fn with_exit(self, exit: ExitKind) -> Result<T>;
}

impl<T, E: Into<Error>> ErrorContext<T> for Result<T, E> {
    fn context(self, message: impl Into<BoxedError>) -> Result<T> {
        self.map_err(|error| error.into().context(message))
    }

    fn with_exit(self, exit: ExitKind) -> Result<T> {
        self.map_err(|error| error.into().with_exit(exit))
    }
}

/// Lets `?` convert each type to an [`Error`]. The function picks the exit code, and the type's own method `remedy`
/// supplies the remedy.
#[macro_export]
macro_rules! into_error {
    ($($error:ty => $exit:expr),+ $(,)?) => {
        $(impl From<$error> for $crate::Error {
            fn from(error: $error) -> Self {
                let exit: fn(&$error) -> $crate::ExitKind = $exit;
                let remedy = error.remedy().as_ref().map(ToString::to_string);
                Self::new(exit(&error), error).with_remedy(remedy)
            }
        })+
    };
}

/// An error and its causes on one line, without repetition.
pub fn error_chain(error: &dyn StdError) -> String {
    let mut text = error.to_string();
    let mut cause = error.source();
    while let Some(error) = cause {
        let message = error.to_string();
        if !text.ends_with(&message) {
            text = format!("{text}: {message}");
        }
        cause = error.source();
    }

    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_message_in_front_keeps_exit_code_remedy_and_causes() {
        let error = conflict("it is locked")
            .because(fmt::Error)
            .remedy_is("wait")
            .context("cannot open it");
        assert_eq!(
            (error.exit(), error.remedy()),
            (ExitKind::Conflict, Some("wait"))
        );
        assert_eq!(
            error_chain(&error),
            format!("cannot open it: it is locked: {}", fmt::Error)
        );
    }

    #[test]
    fn code_decides_by_the_outermost_error_only() {
        let error = failed(fmt::Error);
        assert!(error.downcast_ref::<fmt::Error>().is_some());
        assert!(
            error
                .context("cannot print")
                .downcast_ref::<fmt::Error>()
                .is_none()
        );
    }
}
