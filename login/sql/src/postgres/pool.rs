//! Finds the primary, and keeps connections to it.
//!
//! The server may allow fewer connections than all pools together may open. Callers then queue for the connections that
//! are open. Each pool closes the connections that it does not use, so that the other pools can open theirs.
//!
//! Gain: a session finds an open connection with its prepared statements. There is no separate figure.
//!
//! Invariant: a connection returns to the pool only if it has no open transaction and is not lost.

use std::sync::Mutex;
use std::time::Duration;

use base::error::error_chain;
use base::sync::lock;
use deadpool::managed::{self, Manager, Metrics, Object, PoolError, QueueMode, RecycleResult};
use tokio::sync::Notify;
use tokio::task::{JoinError, JoinHandle, spawn_blocking};
use tokio::time::{sleep, timeout};
use tokio_postgres::error::SqlState;

use super::connection::{HostConnectError, PostgresConnection};
use super::tls::PostgresCertificateError;
use super::{PostgresConnectOptions, RUNTIME};
use crate::{Error, Result};

/// How often a full server is asked for one more connection. Each refusal costs it a process.
const RETRY_INTERVAL: Duration = Duration::from_millis(500);
/// A spare connection is closed after this time, or at most twice that.
const IDLE_TIMEOUT: Duration = Duration::from_secs(5);

pub(super) struct PostgresPool {
    connections: managed::Pool<PrimaryConnector>,
    /// The callers who have found the server full wait for this lock, in their order.
    queue: tokio::sync::Mutex<()>,
    freed: Notify,
    closer: JoinHandle<()>,
}

pub(super) struct PrimaryConnector {
    server: Mutex<PostgresConnectOptions>,
    /// The index of the last known primary. The connector asks that host first, so it waits for a dead host only once.
    primary: Mutex<Option<usize>>,
}

pub(super) enum PrimaryConnectError {
    /// The server allows no more connections. The text is the server's message.
    Full(String),
    Failed(Error),
}

impl PostgresPool {
    pub(super) fn new(server: PostgresConnectOptions) -> Self {
        let size = server.connections;
        let connector = PrimaryConnector {
            server: Mutex::new(server),
            primary: Mutex::default(),
        };

        // The connection that came back last is used first, so that the spare connections stay idle.
        let builder = managed::Pool::builder(connector).queue_mode(QueueMode::Lifo);
        let connections = builder.max_size(size).build();
        let connections = connections.expect("only a timeout needs more");

        Self {
            closer: RUNTIME.spawn(close_spares(connections.clone())),
            connections,
            queue: tokio::sync::Mutex::default(),
            freed: Notify::new(),
        }
    }

    pub(super) fn update_server(&self, server: PostgresConnectOptions) {
        *lock(&self.connections.manager().server) = server;
    }

    pub(super) fn host_count(&self) -> usize {
        lock(&self.connections.manager().server).hosts.len()
    }

    pub(super) async fn get(&self, within: Duration) -> Result<Object<PrimaryConnector>> {
        let mut why = "no connection became free".to_owned();
        let waiting = async {
            let mut turn = None;
            let mut is_full = self.queue.try_lock().is_err();
            loop {
                if is_full && turn.is_none() {
                    turn = Some(self.queue.lock().await);
                }
                let freed = self.freed.notified();
                if is_full && self.connections.status().available == 0 {
                    #[expect(clippy::let_underscore_must_use, reason = "the pause ends either way")]
                    let _ = timeout(RETRY_INTERVAL, freed).await;
                }

                match self.connections.get().await {
                    Ok(connection) => return Ok(connection),
                    Err(PoolError::Backend(PrimaryConnectError::Full(limit))) => {
                        (is_full, why) = (true, format!("no connection became free ({limit})"));
                    }
                    Err(PoolError::Backend(PrimaryConnectError::Failed(error))) => {
                        return Err(error);
                    }
                    Err(_) => return Err(Error::Postgres("the pool is closed".to_owned())),
                }
            }
        };

        let got = timeout(within, waiting).await;
        got.unwrap_or_else(|_| {
            // The full server may be a standby by now.
            lock(&self.connections.manager().primary).take();
            Err(Error::Postgres(why))
        })
    }

    pub(super) fn give_back(&self, connection: Object<PrimaryConnector>) {
        drop(connection);
        self.freed.notify_waiters();
    }

    /// How many callers have a connection, or wait for one.
    pub(super) fn active_callers(&self) -> usize {
        let status = self.connections.status();
        status.size - status.available + status.waiting
    }

    pub(super) fn close_idle(&self) {
        self.connections.retain(|_, _| false);
    }
}

impl Drop for PostgresPool {
    fn drop(&mut self) {
        self.closer.abort();
        self.connections.close();
    }
}

/// Closes idle connections, but leaves one open. A running verifier thus keeps a connection when other verifiers fill
/// the server.
async fn close_spares(connections: managed::Pool<PrimaryConnector>) {
    loop {
        sleep(IDLE_TIMEOUT).await;
        let mut open = connections.status().size;
        connections.retain(|_, metrics| {
            let is_spare = open > 1 && metrics.last_used() > IDLE_TIMEOUT;
            open -= usize::from(is_spare);
            !is_spare
        });
    }
}

impl Manager for PrimaryConnector {
    type Type = PostgresConnection;
    type Error = PrimaryConnectError;

    async fn create(&self) -> Result<PostgresConnection, PrimaryConnectError> {
        let server = lock(&self.server).clone();
        let known = *lock(&self.primary);
        let hosts = &server.hosts;
        let first = known.unwrap_or(0);
        let mut reasons = Vec::new();
        let mut remedy = None;
        let mut is_full = false;

        for at in (first..hosts.len()).chain(0..first) {
            let name = &hosts[at].0;
            let server = server.clone();
            let opened =
                spawn_blocking(move || PostgresConnection::open(&server, &server.hosts[at].1));
            let panicked = |panic| std::panic::resume_unwind(JoinError::into_panic(panic));
            match opened.await.unwrap_or_else(panicked) {
                Ok(connection) => {
                    *lock(&self.primary) = Some(at);
                    return Ok(connection);
                }
                Err(HostConnectError::Refused(error)) => {
                    let flaw = PostgresCertificateError::find_in(&error);
                    let why = flaw.map_or_else(
                        || error_message(&error),
                        PostgresCertificateError::to_string,
                    );
                    reasons.push(format!("{name}: {why}"));
                    remedy = remedy.or(flaw.map(|flaw| flaw.remedy.clone()));
                    is_full |= error.code() == Some(&SqlState::TOO_MANY_CONNECTIONS);
                }
                Err(HostConnectError::TimedOut) => reasons.push(format!("{name}: no answer")),
                Err(HostConnectError::System(error)) => reasons.push(format!("{name}: {error}")),
            }

            if is_full && known == Some(at) {
                break;
            }
        }

        let reasons = reasons.join("; ");
        let what = format!("cannot reach a primary ({reasons})");
        Err(match remedy {
            _ if is_full => PrimaryConnectError::Full(reasons),
            Some(remedy) => PrimaryConnectError::Failed(Error::Certificate { what, remedy }),
            None => PrimaryConnectError::Failed(Error::Postgres(what)),
        })
    }

    /// Checks nothing: [`PostgresConnection::is_closed`] blocks, so the session calls it on its own thread.
    async fn recycle(
        &self,
        _: &mut PostgresConnection,
        _: &Metrics,
    ) -> RecycleResult<PrimaryConnectError> {
        Ok(())
    }
}

/// The message of `error`, without the server's details, which can quote a row.
pub(super) fn error_message(error: &tokio_postgres::Error) -> String {
    error.as_db_error().map_or_else(
        || error_chain(error),
        |refusal| refusal.message().to_owned(),
    )
}
