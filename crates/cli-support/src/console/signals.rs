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

use super::ConsoleError;

/// The number of live [`Held`] guards.
static HOLDERS: AtomicUsize = AtomicUsize::new(0);
/// `None` if the handlers cannot be installed. The signals then end the process as usual.
static SIGNALS: OnceLock<Option<Signals>> = OnceLock::new();

struct Signals {
    /// A signal arrived while held. The flag stays set, so every later prompt ends too.
    heard: Arc<AtomicBool>,
    /// No guard is holding the signals.
    free: Arc<AtomicBool>,
    /// Becomes readable when a signal arrives.
    woken: UnixStream,
}

impl Signals {
    fn register() -> io::Result<Self> {
        let (woken, wakes) = UnixStream::pair()?;
        let heard = Arc::new(AtomicBool::new(false));
        let free = Arc::new(AtomicBool::new(true));

        for signal in [SIGTERM, SIGINT, SIGQUIT] {
            flag::register_conditional_default(signal, Arc::clone(&free))?;
            flag::register(signal, Arc::clone(&heard))?;
            low_level::pipe::register(signal, wakes.try_clone()?)?;
        }

        Ok(Self { heard, free, woken })
    }
}

fn signals() -> Option<&'static Signals> {
    SIGNALS.get_or_init(|| Signals::register().ok()).as_ref()
}

/// While this guard lives, signals end the prompt instead of the process.
#[derive(Debug)]
pub struct Held(());

impl Held {
    pub fn begin() -> Self {
        HOLDERS.fetch_add(1, Ordering::SeqCst);
        if let Some(signals) = signals() {
            signals.free.store(false, Ordering::SeqCst);
        }
        Self(())
    }
}

impl Drop for Held {
    fn drop(&mut self) {
        if HOLDERS.fetch_sub(1, Ordering::SeqCst) == 1
            && let Some(signals) = signals()
        {
            signals.free.store(true, Ordering::SeqCst);
        }
    }
}

/// Waits until standard input is readable or closed.
pub(super) fn wait_for_input() -> Result<(), ConsoleError> {
    let Some(signals) = signals() else {
        return Ok(());
    };

    let input = io::stdin();
    loop {
        if signals.heard.load(Ordering::SeqCst) {
            return Err(ConsoleError::Signalled);
        }

        let wanted = PollFlags::IN;
        let mut either = [
            PollFd::new(&input, wanted),
            PollFd::new(&signals.woken, wanted),
        ];
        match poll(&mut either, None) {
            Err(Errno::INTR) => {}
            Err(error) => return Err(ConsoleError::Terminal(error.into())),
            Ok(_) if either[1].revents().is_empty() => return Ok(()),
            Ok(_) => {}
        }
    }
}
