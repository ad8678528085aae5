//! Turns a signal into a request to stop, for work that must clean up first.
//!
//! The first SIGINT, SIGTERM, SIGQUIT or SIGHUP sets a flag, which the work checks between steps. A second signal,
//! other than SIGHUP, ends the process at once, in case a step hangs.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use cli_support::terminal_io::{PromptError, SignalGuard};
use signal_hook::consts::{SIGHUP, SIGINT, SIGQUIT, SIGTERM};
use signal_hook::flag;

use super::error::PrompterError;

/// Whether a stop was requested. The default value never requests one.
#[derive(Debug, Default)]
pub struct InterruptFlag {
    requested: Arc<AtomicBool>,
    /// Keeps the first signal from ending the process between prompts, too.
    _held: Option<SignalGuard>,
}

impl InterruptFlag {
    /// Records the signals from now until the process exits.
    ///
    /// # Errors
    /// When the handlers cannot be installed.
    pub fn listen() -> io::Result<Self> {
        let requested = Arc::new(AtomicBool::new(false));
        for signal in [SIGINT, SIGTERM, SIGQUIT] {
            // Register this before the handler that sets the flag, or the first signal would count as the second.
            flag::register_conditional_default(signal, Arc::clone(&requested))?;
            flag::register(signal, Arc::clone(&requested))?;
        }
        // A dropped line may send more than one hang-up.
        flag::register(SIGHUP, Arc::clone(&requested))?;

        Ok(Self {
            requested,
            _held: Some(SignalGuard::begin()),
        })
    }

    /// Fails once a stop has been requested.
    pub fn check(&self) -> Result<(), PrompterError> {
        match self.requested.load(Ordering::Relaxed) {
            true => Err(PromptError::Signalled.into()),
            false => Ok(()),
        }
    }
}
