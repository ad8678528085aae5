//! How a server process starts and stops: logs, hardening, readiness, signals.

use std::io;
use std::path::Path;
use std::pin::{Pin, pin};

use base::{Error, ExitKind, Result};
use rustix::process::{
    DumpableBehavior, Resource, Rlimit, getrlimit, set_dumpable_behavior, setrlimit,
};
use signal_hook::consts::{SIGALRM, SIGHUP, SIGUSR1, SIGUSR2, SIGXFSZ};
use signal_hook::iterator::Signals;
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::{oneshot, watch};

/// A server's first step: starts its log, catches the signals that would kill it, and raises its open file limit.
pub fn init_server(on_hangup: impl Fn() + Send + 'static) -> Result {
    let failed = |error| Error::new(ExitKind::Failed, error);
    crate::logging::start().map_err(failed)?;

    let mut signals = Signals::new([SIGHUP, SIGUSR1, SIGUSR2, SIGALRM, SIGXFSZ]).map_err(failed)?;
    std::thread::spawn(move || {
        for signal in &mut signals {
            match signal {
                SIGHUP => on_hangup(),
                // The write that caused this signal fails anyway. It may be a log write, so logging here would raise
                // the signal again.
                SIGXFSZ => {}
                _ => tracing::info!(signal, "ignored a signal that this process does not use"),
            }
        }
    });

    let maximum = getrlimit(Resource::Nofile).maximum;
    if let Err(error) = setrlimit(
        Resource::Nofile,
        Rlimit {
            current: maximum,
            maximum,
        },
    ) {
        tracing::warn!(%error, "cannot raise the open file limit");
    }

    Ok(())
}

/// How many files this process may have open.
pub fn file_limit() -> u64 {
    getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX)
}

/// Warns if the open file limit is below `needed`.
pub fn check_file_limit(needed: u64) {
    let limit = file_limit();
    if limit < needed {
        tracing::warn!(
            limit,
            needed,
            "the open file limit is too low: raise LimitNOFILE in the unit, or ulimit -Hn"
        );
    }
}

/// The space that this user has left on the disk of `path`, in bytes.
pub fn free_bytes(path: &Path) -> io::Result<u64> {
    let disk = rustix::fs::statvfs(path)?;
    Ok(disk.f_bavail.saturating_mul(disk.f_frsize))
}

/// Makes sure that no memory of this process ends up in a core file or is read by a debugger of the
/// same user.
pub fn forbid_core_dumps() -> io::Result<()> {
    setrlimit(
        Resource::Core,
        Rlimit {
            current: Some(0),
            maximum: Some(0),
        },
    )?;
    set_dumpable_behavior(DumpableBehavior::NotDumpable)?;
    Ok(())
}

/// Ends the process without running exit handlers. Those of a vendor's library would free its memory under a thread that
/// is still in one of its calls.
pub fn exit_without_handlers(code: u8) -> ! {
    #[expect(
        clippy::let_underscore_must_use,
        reason = "a server prints nothing there that anybody depends on"
    )]
    let _ = io::Write::flush(&mut io::stdout());
    signal_hook::low_level::exit(code.into())
}

/// Keeps transparent huge pages from this process and its children, because they double a server's memory. In `dta`,
/// the allocator does this itself.
pub fn forbid_huge_pages() {
    #[expect(clippy::let_underscore_must_use, reason = "either kind of page works")]
    let _ = rustix::thread::disable_transparent_huge_pages(true);
}

/// How many computations run at once: one per core.
pub fn cores() -> usize {
    std::thread::available_parallelism().map_or(1, usize::from)
}

/// Waits for an asynchronous call on this thread, for a command that is no server.
pub fn run_blocking<T>(call: impl Future<Output = T>) -> Result<T> {
    // Erasing the call's type compiles Tokio's scheduler once, and not once for each command.
    let mut output = None;
    block_on(pin!(async { output = Some(call.await) }))?;
    Ok(output.expect("the call has finished"))
}

fn block_on(call: Pin<&mut dyn Future<Output = ()>>) -> Result {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .map_err(|error| Error::new(ExitKind::Failed, error))?;
    runtime.block_on(call);
    Ok(())
}

/// A server's runtime, with two workers per core. While [`cores`] of them compute, the others keep reading.
pub fn runtime() -> io::Result<tokio::runtime::Runtime> {
    runtime_with_workers(2 * cores())
}

/// A runtime with one worker per core, for a server whose requests compute in [turns](crate::fair_queue). A busy core's turn
/// lets other tasks go first, so no spare worker is needed, and under load no request pays for waking one. A single
/// core still gets two, so that the occasional work without a turn does not stop everything.
pub fn lean_runtime() -> io::Result<tokio::runtime::Runtime> {
    runtime_with_workers(cores().max(2))
}

fn runtime_with_workers(workers: usize) -> io::Result<tokio::runtime::Runtime> {
    tokio::runtime::Builder::new_multi_thread()
        .worker_threads(workers)
        .on_thread_unpark(crate::fair_queue::record_unpark)
        .enable_all()
        .build()
}

/// Sends `READY=1` to the service manager, if there is one (systemd's `Type=notify`).
pub fn notify_ready() {
    notify("READY=1");
}

/// Asks the service manager to wait another minute for start-up.
pub fn notify_starting() {
    notify("EXTEND_TIMEOUT_USEC=60000000");
}

/// Sends `STOPPING=1` to the service manager.
pub fn notify_stopping() {
    notify("STOPPING=1");
}

fn notify(state: &str) {
    if let Err(error) = base::service_manager::notify(state) {
        tracing::warn!(%error, "cannot notify the service manager: {state}");
    }
}

/// Set this variable to `stdin` to make a server exit when its standard input closes. It then ends with its parent,
/// however the parent ends.
pub const LIFETIME_VARIABLE: &str = "DTA_LIFETIME";

/// Resolves when the parent is gone, if this process should end with it. Otherwise it yields an error or never
/// resolves.
fn watch_parent() -> oneshot::Receiver<()> {
    let (gone, receiver) = oneshot::channel();
    if std::env::var_os(LIFETIME_VARIABLE).is_some_and(|value| value == "stdin") {
        // A plain thread, because the runtime would wait for its own threads at shutdown.
        std::thread::spawn(move || {
            #[expect(
                clippy::let_underscore_must_use,
                reason = "an error ends the input too"
            )]
            let _ = io::copy(&mut io::stdin().lock(), &mut io::sink());
            #[expect(
                clippy::let_underscore_must_use,
                reason = "nobody listens once the shutdown has begun"
            )]
            let _ = gone.send(());
        });
    }
    receiver
}

/// Tells every task to shut down. Cheap to clone.
#[derive(Clone, Debug)]
pub struct ShutdownSignal(watch::Receiver<ShutdownPhase>);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum ShutdownPhase {
    Running,
    Stopping,
}

impl ShutdownSignal {
    /// Stops on SIGTERM or SIGINT, or as set by [`LIFETIME_VARIABLE`].
    pub fn on_signals() -> io::Result<Self> {
        let mut terminate = signal(SignalKind::terminate())?;
        let mut interrupt = signal(SignalKind::interrupt())?;
        let gone = watch_parent();

        let (sender, receiver) = watch::channel(ShutdownPhase::Running);
        tokio::spawn(async move {
            tokio::select! {
                _ = terminate.recv() => tracing::info!("SIGTERM received, stopping"),
                _ = interrupt.recv() => tracing::info!("SIGINT received, stopping"),
                Ok(()) = gone => tracing::info!("standard input is closed, stopping"),
            }
            #[expect(
                clippy::let_underscore_must_use,
                reason = "nobody may be listening any more"
            )]
            let _ = sender.send(ShutdownPhase::Stopping);
            // Held so that late receivers still see the phase.
            std::future::pending::<()>().await;
        });

        Ok(Self(receiver))
    }

    /// Resolves once shutdown is requested.
    pub async fn requested(&self) {
        #[expect(
            clippy::let_underscore_must_use,
            reason = "without a sender, the runtime is shutting down anyway"
        )]
        let _ = self
            .0
            .clone()
            .wait_for(|phase| *phase == ShutdownPhase::Stopping)
            .await;
    }
}
