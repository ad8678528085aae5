//! Turns a signal into a request to stop, for work that must clean up first.
//!
//! The first SIGINT, SIGTERM, SIGQUIT or SIGHUP sets a flag, which the work checks between steps. A second signal,
//! other than SIGHUP, ends the process at once, in case a step hangs.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use signal_hook::consts::{SIGHUP, SIGINT, SIGQUIT, SIGTERM};
use signal_hook::flag;

use super::console::Held;
use super::error::DeskError;

/// Whether the order was given. By default nobody gives it.
#[derive(Debug, Default)]
pub struct Interrupt {
    given: Arc<AtomicBool>,
    /// Between two questions, too, a first signal ends nothing by itself.
    _held: Option<Held>,
}

impl Interrupt {
    /// From now on the signals are noted, for the rest of the process.
    ///
    /// # Errors
    /// When the handlers cannot be installed.
    pub fn listen() -> io::Result<Self> {
        let given = Arc::new(AtomicBool::new(false));
        for signal in [SIGINT, SIGTERM, SIGQUIT] {
            // Before the one that notes it: the first signal must not be taken for the second.
            flag::register_conditional_default(signal, Arc::clone(&given))?;
            flag::register(signal, Arc::clone(&given))?;
        }
        // A line that goes dead may say so more than once.
        flag::register(SIGHUP, Arc::clone(&given))?;
        Ok(Self {
            given,
            _held: Some(Held::begin()),
        })
    }

    /// Refuses to go on once the order was given.
    pub fn check(&self) -> Result<(), DeskError> {
        match self.given.load(Ordering::Relaxed) {
            true => Err(DeskError::Signalled),
            false => Ok(()),
        }
    }
}
