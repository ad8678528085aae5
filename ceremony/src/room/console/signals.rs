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

use crate::room::error::DeskError;

/// How many of [`Held`] there are.
static HOLDERS: AtomicUsize = AtomicUsize::new(0);
/// Nothing where no handler can be had: the signals then end the process, as ever.
static SIGNALS: OnceLock<Option<Signals>> = OnceLock::new();

struct Signals {
    /// One came while they were held. It stays so: every further question ends as well.
    heard: Arc<AtomicBool>,
    /// Nobody holds them.
    free: Arc<AtomicBool>,
    /// Can be read from once one came.
    woken: UnixStream,
}

impl Signals {
    fn register() -> io::Result<Self> {
        let (woken, wakes) = UnixStream::pair()?;
        let (heard, free) = (
            Arc::new(AtomicBool::new(false)),
            Arc::new(AtomicBool::new(true)),
        );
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

/// For as long as it lives the signals end questions, not the process.
#[derive(Debug)]
pub(crate) struct Held(());

impl Held {
    /// From now on.
    pub(crate) fn begin() -> Self {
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

/// Waits until there is something to read on standard input, or nobody will write there any more.
pub(super) fn wait_for_input() -> Result<(), DeskError> {
    let Some(signals) = signals() else {
        return Ok(());
    };
    let input = io::stdin();
    loop {
        if signals.heard.load(Ordering::SeqCst) {
            return Err(DeskError::Signalled);
        }
        let wanted = PollFlags::IN;
        let mut either = [
            PollFd::new(&input, wanted),
            PollFd::new(&signals.woken, wanted),
        ];
        match poll(&mut either, None) {
            Err(Errno::INTR) => {}
            Err(error) => return Err(DeskError::Terminal(error.into())),
            Ok(_) if either[1].revents().is_empty() => return Ok(()),
            Ok(_) => {}
        }
    }
}
