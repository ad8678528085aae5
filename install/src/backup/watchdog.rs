//! Gives up on a disk that has stopped answering. A system call on a frozen mount never returns.

use std::io;
use std::path::Path;
use std::sync::mpsc::{self, RecvTimeoutError, SyncSender};
use std::time::Duration;

use base::Result;
use base::error::failed;

/// How long a copy may make no progress. A disk has to spin up, and an automounter to connect.
pub(super) const STALL_TIMEOUT: Duration = Duration::from_secs(60);

/// Lets watched work show that it is still advancing.
pub(super) struct Progress(pub(super) SyncSender<()>);

impl Progress {
    /// Fails once the watchdog has given up, so that work on a mount that thaws does not go on unobserved.
    pub(super) fn report(&self) -> io::Result<()> {
        self.0.send(()).map_err(|_| io::ErrorKind::TimedOut.into())
    }
}

/// Runs `work` on a thread, which is abandoned if it reports no progress on `disk` for `timeout`.
pub(super) fn watch<T: Send + 'static>(
    disk: &Path,
    timeout: Duration,
    work: impl FnOnce(&Progress) -> Result<T> + Send + 'static,
) -> Result<T> {
    let (sender, reports) = mpsc::sync_channel(1024);
    let worker = std::thread::spawn(move || work(&Progress(sender)));

    loop {
        match reports.recv_timeout(timeout) {
            Ok(()) => {}
            Err(RecvTimeoutError::Disconnected) => {
                let ended = worker.join();
                return ended.unwrap_or_else(|panic| std::panic::resume_unwind(panic));
            }
            Err(RecvTimeoutError::Timeout) => {
                return Err(failed(format!("{} is not responding", disk.display()))
                    .remedy_is("check the machine that serves it, and mount it again"));
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn work_that_hangs_is_abandoned_and_stops_when_it_wakes() {
        let (thaw, frozen) = mpsc::channel();
        let (woke, outcome) = mpsc::channel();
        let watched = watch(Path::new("/mnt"), Duration::ZERO, move |progress| {
            frozen.recv().unwrap();
            woke.send(progress.report()).map_err(failed)
        });
        crate::testing::assert_refused(watched, "/mnt is not responding");

        thaw.send(()).unwrap();
        assert!(outcome.recv().unwrap().is_err());
    }
}
