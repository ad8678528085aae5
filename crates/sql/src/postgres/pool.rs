//! Finds the primary, and keeps connections to it.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use base::error::causes;
use base::sync::lock;
use deadpool::managed::{Manager, Metrics, RecycleError, RecycleResult};
use tokio::task::JoinHandle;
use tokio::time::timeout;
use tokio_postgres::error::Severity;
use tokio_postgres::{AsyncMessage, Client, Config};

use super::Server;

/// For each host. The driver's own limit covers only TCP, and a frozen server still accepts.
const CONNECT_WITHIN: Duration = Duration::from_secs(4);

pub(super) struct Connector {
    pub(super) server: Mutex<Server>,
    /// The host that was the primary last. It is asked first, so a dead one costs its wait only once.
    primary: AtomicUsize,
}

pub(super) struct Connection {
    pub(super) client: Client,
    /// The server's last warning.
    pub(super) warning: Arc<Mutex<Option<String>>>,
    /// The server may never answer again.
    pub(super) is_lost: bool,
    driver: JoinHandle<()>,
}

impl Connector {
    pub(super) fn new(server: Server) -> Self {
        Self {
            server: Mutex::new(server),
            primary: AtomicUsize::new(0),
        }
    }

    async fn connect(server: &Server, host: &Config) -> Result<Connection, tokio_postgres::Error> {
        let (client, mut stream) = host.connect(server.tls.clone()).await?;
        let warning = Arc::default();
        let noted = Arc::clone(&warning);
        let driver = tokio::spawn(async move {
            while let Some(Ok(message)) = std::future::poll_fn(|cx| stream.poll_message(cx)).await {
                if let AsyncMessage::Notice(notice) = message
                    && notice.parsed_severity() == Some(Severity::Warning)
                {
                    *lock(&noted) = Some(notice.message().to_owned());
                }
            }
        });
        Ok(Connection {
            client,
            warning,
            is_lost: false,
            driver,
        })
    }
}

impl Manager for Connector {
    type Type = Connection;
    type Error = String;

    async fn create(&self) -> Result<Connection, String> {
        let server = lock(&self.server).clone();
        let (hosts, first) = (&server.hosts, self.primary.load(Ordering::Relaxed));
        let mut reasons = Vec::new();
        for at in (first..hosts.len()).chain(0..first) {
            let (name, host) = &hosts[at];
            match timeout(CONNECT_WITHIN, Self::connect(&server, host)).await {
                Ok(Ok(connection)) => {
                    self.primary.store(at, Ordering::Relaxed);
                    return Ok(connection);
                }
                Ok(Err(error)) => reasons.push(format!("{name}: {}", explain(&error))),
                Err(_) => reasons.push(format!("{name}: no answer")),
            }
        }
        Err(format!("cannot reach a primary ({})", reasons.join("; ")))
    }

    async fn recycle(&self, idle: &mut Connection, _: &Metrics) -> RecycleResult<String> {
        match idle.client.is_closed() {
            true => Err(RecycleError::message("closed")),
            false => Ok(()),
        }
    }
}

impl Drop for Connection {
    /// Closes the socket. It never asks the server to cancel, because a commit whose wait for the standby is cancelled
    /// still takes effect.
    fn drop(&mut self) {
        // Otherwise the driver says goodbye by itself, and the server logs no error.
        if !self.is_lost {
            return;
        }
        self.driver.abort();
    }
}

/// Without the server's details, which can quote a row.
pub(super) fn explain(error: &tokio_postgres::Error) -> String {
    error
        .as_db_error()
        .map_or_else(|| causes(error), |refusal| refusal.message().to_owned())
}
