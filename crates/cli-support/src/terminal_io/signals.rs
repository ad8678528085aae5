//! Catches terminating signals while echo is off. They end the prompt instead of the process, so the caller can clean
//! up and the terminal is restored. At other times they have their usual effect.

use std::io;
use std::os::unix::net::UnixStream;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};

use rustix::event::{PollFd, PollFlags, poll};
use rustix::io::Errno;
use signal_hook::consts::{SIGINT, SIGQUIT, SIGTERM};
use signal_hook::{flag, low_level};

use super::PromptError;

/// The number of live [`SignalGuard`] guards.
static LIVE_GUARDS: AtomicUsize = AtomicUsize::new(0);
/// `None` if the handlers cannot be installed. The signals then end the process as usual.
static SIGNALS: OnceLock<Option<SignalState>> = OnceLock::new();

struct SignalState {
    /// A signal arrived while held. The flag stays set, so every later prompt ends too.
    received: Arc<AtomicBool>,
    /// No guard is holding the signals.
    unguarded: Arc<AtomicBool>,
    /// Becomes readable when a signal arrives.
    woken: UnixStream,
}

impl SignalState {
    fn register() -> io::Result<Self> {
        let (woken, wakes) = UnixStream::pair()?;
        let received = Arc::new(AtomicBool::new(false));
        let unguarded = Arc::new(AtomicBool::new(true));

        for signal in [SIGTERM, SIGINT, SIGQUIT] {
            flag::register_conditional_default(signal, Arc::clone(&unguarded))?;
            flag::register(signal, Arc::clone(&received))?;
            low_level::pipe::register(signal, wakes.try_clone()?)?;
        }

        Ok(Self {
            received,
            unguarded,
            woken,
        })
    }
}

fn signals() -> Option<&'static SignalState> {
    SIGNALS
        .get_or_init(|| SignalState::register().ok())
        .as_ref()
}

/// While this guard lives, signals end the prompt instead of the process.
#[derive(Debug)]
pub struct SignalGuard(());

impl SignalGuard {
    pub fn begin() -> Self {
        LIVE_GUARDS.fetch_add(1, Ordering::SeqCst);
        if let Some(signals) = signals() {
            signals.unguarded.store(false, Ordering::SeqCst);
        }
        Self(())
    }
}

impl Drop for SignalGuard {
    fn drop(&mut self) {
        if LIVE_GUARDS.fetch_sub(1, Ordering::SeqCst) == 1
            && let Some(signals) = signals()
        {
            signals.unguarded.store(true, Ordering::SeqCst);
        }
    }
}

/// Waits until standard input is readable or closed.
pub(super) fn wait_for_input() -> Result<(), PromptError> {
    let Some(signals) = signals() else {
        return Ok(());
    };

    let input = io::stdin();
    loop {
        if signals.received.load(Ordering::SeqCst) {
            return Err(PromptError::Signalled);
        }

        let wanted = PollFlags::IN;
        let mut either = [
            PollFd::new(&input, wanted),
            PollFd::new(&signals.woken, wanted),
        ];
        match poll(&mut either, None) {
            Err(Errno::INTR) => {}
            Err(error) => return Err(PromptError::Terminal(error.into())),
            Ok(_) if either[1].revents().is_empty() => return Ok(()),
            Ok(_) => {}
        }
    }
}
