//! Turns a signal into a request to stop, for work that must clean up first.
//!
//! The first SIGINT, SIGTERM, SIGQUIT or SIGHUP sets a flag, which the work checks between steps. A second signal,
//! other than SIGHUP, ends the process at once, in case a step hangs.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use cli_support::console::{ConsoleError, Held};
use signal_hook::consts::{SIGHUP, SIGINT, SIGQUIT, SIGTERM};
use signal_hook::flag;

use super::error::PrompterError;

/// Whether a stop was requested. The default value never requests one.
#[derive(Debug, Default)]
pub struct Interrupt {
    given: Arc<AtomicBool>,
    /// Keeps the first signal from ending the process between prompts, too.
    _held: Option<Held>,
}

impl Interrupt {
    /// Records the signals from now until the process exits.
    ///
    /// # Errors
    /// When the handlers cannot be installed.
    pub fn listen() -> io::Result<Self> {
        let given = Arc::new(AtomicBool::new(false));
        for signal in [SIGINT, SIGTERM, SIGQUIT] {
            // Register this before the handler that sets the flag, or the first signal would count as the second.
            flag::register_conditional_default(signal, Arc::clone(&given))?;
            flag::register(signal, Arc::clone(&given))?;
        }
        // A dropped line may send more than one hang-up.
        flag::register(SIGHUP, Arc::clone(&given))?;

        Ok(Self {
            given,
            _held: Some(Held::begin()),
        })
    }

    /// Fails once a stop has been requested.
    pub fn check(&self) -> Result<(), PrompterError> {
        match self.given.load(Ordering::Relaxed) {
            true => Err(ConsoleError::Signalled.into()),
            false => Ok(()),
        }
    }
}
