//! One connection to PostgreSQL. The thread that uses the connection also drives its socket.
//!
//! Gain: no answer has to pass from one thread to another. There is no separate figure.
//!
//! Invariant: the socket is read only while its session waits or probes. A queued statement thus gets no answer before
//! the session waits, and the pool must probe an idle connection with [`PostgresConnection::is_closed`].

use std::cell::RefCell;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use base::sync::lock;
use dial::HostAddresses;
use tokio::runtime::{Builder, Runtime};
use tokio::task::{JoinHandle, yield_now};
use tokio::time::timeout;
use tokio_postgres::config::Host;
use tokio_postgres::error::Severity;
use tokio_postgres::types::Type;
use tokio_postgres::{AsyncMessage, Client, Config, Error};

use super::address::APPLICATION_NAME;
use super::statement::PreparedStatementCache;
use super::tls::PostgresCertificateError;
use super::{PostgresConnectOptions, RUNTIME};
use crate::{SqlValue, block_in_place};

/// How long connecting to one address may take. The driver's own limit covers only TCP, and a frozen server still accepts
/// TCP connections.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(4);

/// A query after a lock must see what the lock's last holder has committed, whatever the server's default is.
const ISOLATION: &str = "ISOLATION LEVEL READ COMMITTED";

/// The settings of every transaction that writes. With them, a frozen verifier keeps its locks for only 10 seconds.
///
/// The server plans a prepared statement once, perhaps while its table is empty. So the planner must take an index
/// wherever there is one. Where there is none, the planner assumes a cost so high that it would start the JIT compiler.
///
/// Gain: a direct connection sends the settings once, not in each transaction. There is no separate figure.
///
/// Invariant: every transaction that writes begins with these settings on every route, and none of them stays behind on
/// a pooler's connection. The planner's settings change no result.
const SETTINGS: [&str; 7] = [
    "synchronous_commit = on",
    "lock_timeout = '15s'",
    "idle_in_transaction_session_timeout = '10s'",
    "client_min_messages = warning",
    "plan_cache_mode = force_generic_plan",
    "enable_seqscan = off",
    "jit = off",
];

/// What stands between a connection and the server.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ConnectionRoute {
    /// No pooler, so settings and prepared statements last as long as the connection.
    Direct,
    /// A pooler that prepares our statements on whichever connection it lends us: PgBouncer 1.21 or later, with
    /// `max_prepared_statements`.
    PreparingPooler,
    /// Any other pooler. No setting and no prepared statement outlasts a transaction.
    PlainPooler,
}

pub(super) struct PostgresConnection {
    /// This field is dropped first, so that the driver ends the connection without closing each prepared statement.
    pub(super) client: Client,
    pub(super) route: ConnectionRoute,
    pub(super) prepared: PreparedStatementCache,
    /// The row from [`crate::SqlSession::cache_row`], and when it expires.
    pub(super) cached_row: RefCell<Option<(Vec<SqlValue>, Instant)>>,
    /// The server's last warning.
    pub(super) warning: Arc<Mutex<Option<String>>>,
    pub(super) driver: ConnectionDriver,
}

pub(super) struct ConnectionDriver {
    /// `None` only while the driver is being dropped.
    running: Option<(Runtime, JoinHandle<()>)>,
    /// The server may never answer again, so `drop` does not wait for it.
    pub(super) is_lost: bool,
}

/// A client that is ready for statements, the task that drives its socket, and its route.
type OpenClient = (Client, JoinHandle<()>, ConnectionRoute);

#[derive(Debug)]
pub(super) enum HostConnectError {
    Refused(Error),
    TimedOut,
    System(std::io::Error),
}

impl PostgresConnection {
    /// Connects to `host` and finds the route. This blocks the thread.
    pub(super) fn open(
        server: &PostgresConnectOptions,
        host: &Config,
    ) -> Result<Self, HostConnectError> {
        let runtime = Builder::new_current_thread().enable_all().build();
        let runtime = runtime.map_err(HostConnectError::System)?;
        let warning = Arc::default();

        let opened = runtime.block_on(async {
            match (host.get_hosts(), host.get_ports()) {
                ([Host::Tcp(name)], [port]) => {
                    let found = timeout(
                        CONNECT_TIMEOUT,
                        HostAddresses::resolve((name.as_str(), *port)),
                    );
                    let found = found.await.map_err(|_| HostConnectError::TimedOut)?;
                    let addresses = found.map_err(HostConnectError::System)?;
                    connect_to_any(server, host, addresses, &warning).await
                }
                _ => connect(server, host.clone(), &warning).await,
            }
        });

        match opened {
            Ok((client, task, route)) => Ok(Self {
                client,
                route,
                prepared: PreparedStatementCache::default(),
                cached_row: RefCell::default(),
                warning,
                driver: ConnectionDriver {
                    running: Some((runtime, task)),
                    is_lost: false,
                },
            }),
            Err(error) => {
                // The search for the host's address may still hang.
                runtime.shutdown_background();
                Err(error)
            }
        }
    }

    /// Drives the socket until `work` is done. Returns `None` if `work` takes longer than `limit`.
    pub(super) fn wait<T>(&self, limit: Duration, work: impl Future<Output = T>) -> Option<T> {
        let work = async { timeout(limit, work).await.ok() };
        block_in_place(|| self.driver.runtime().block_on(work))
    }

    /// Whether the server has closed the connection while it was idle. This makes no round trip.
    pub(super) fn is_closed(&self) -> bool {
        // The first turn looks at the socket, and the second reads what has come.
        self.driver.runtime().block_on(async {
            yield_now().await;
            yield_now().await;
        });
        self.client.is_closed()
    }

    /// The SQL that begins a transaction that writes. Behind a pooler, it repeats the settings.
    pub(super) fn begin_statement(&self) -> String {
        match self.route {
            ConnectionRoute::Direct => "BEGIN".to_owned(),
            _ => format!("BEGIN {ISOLATION}; {}", settings("SET LOCAL")),
        }
    }
}

/// Connects to whichever of these addresses of `host` answers as a primary.
async fn connect_to_any(
    server: &PostgresConnectOptions,
    host: &Config,
    addresses: HostAddresses,
    warning: &Arc<Mutex<Option<String>>>,
) -> Result<OpenClient, HostConnectError> {
    let attempt = |address: SocketAddr| {
        // The certificate must still match the host's name.
        let mut host = host.clone();
        host.hostaddr(address.ip());
        connect(server, host, warning)
    };
    addresses
        .first_to_answer(attempt, HostConnectError::is_from_server)
        .await
}

async fn connect(
    server: &PostgresConnectOptions,
    host: Config,
    warning: &Arc<Mutex<Option<String>>>,
) -> Result<OpenClient, HostConnectError> {
    let noted = Arc::clone(warning);
    let opening = async {
        let (client, mut stream) = host.connect(server.tls.clone()).await?;
        let task = tokio::spawn(async move {
            while let Some(Ok(message)) = std::future::poll_fn(|cx| stream.poll_message(cx)).await {
                if let AsyncMessage::Notice(notice) = message
                    && notice.parsed_severity() == Some(Severity::Warning)
                {
                    *lock(&noted) = Some(notice.message().to_owned());
                }
            }
        });

        let route = ConnectionRoute::detect(&client).await?;
        if route == ConnectionRoute::Direct {
            let all = format!(
                "SET SESSION CHARACTERISTICS AS TRANSACTION {ISOLATION}; {}",
                settings("SET")
            );
            client.batch_execute(&all).await?;
        }
        Ok((client, task, route))
    };

    match timeout(CONNECT_TIMEOUT, opening).await {
        Ok(opened) => opened.map_err(HostConnectError::Refused),
        Err(_) => Err(HostConnectError::TimedOut),
    }
}

impl HostConnectError {
    fn is_from_server(&self) -> bool {
        matches!(self, Self::Refused(error)
            if error.as_db_error().is_some() || PostgresCertificateError::find_in(error).is_some())
    }
}

impl ConnectionRoute {
    async fn detect(client: &Client) -> Result<Self, Error> {
        // A pooler has opened the server's connection under its own name, and sets ours afterwards.
        let sql = "SELECT FROM pg_catalog.pg_settings WHERE name OPERATOR(pg_catalog.=) 'application_name'
                   AND source OPERATOR(pg_catalog.=) 'client' AND reset_val OPERATOR(pg_catalog.=) $1";
        let name = (&APPLICATION_NAME as _, Type::TEXT);
        if !client.query_typed(sql, &[name]).await?.is_empty() {
            return Ok(Self::Direct);
        }

        // A pooler that carries prepared statements gives them names of its own. During a transaction, every pooler
        // stays with one server connection, so this statement is closed where it was prepared.
        let sql = "SELECT FROM pg_catalog.pg_prepared_statements
                   WHERE statement OPERATOR(pg_catalog.=) pg_catalog.current_query() AND pg_catalog.starts_with(name, 'PGBOUNCER_')";
        client.batch_execute("BEGIN").await?;
        let renamed = client.query(sql, &[]).await;
        client.batch_execute("ROLLBACK").await?;

        Ok(match renamed.is_ok_and(|rows| !rows.is_empty()) {
            true => Self::PreparingPooler,
            false => Self::PlainPooler,
        })
    }
}

fn settings(set: &str) -> String {
    SETTINGS
        .map(|setting| format!("{set} {setting}"))
        .join("; ")
}

impl ConnectionDriver {
    fn runtime(&self) -> &Runtime {
        &self.running.as_ref().expect("only `drop` takes it").0
    }
}

impl Drop for ConnectionDriver {
    /// Closes the socket. The driver never asks the server to cancel, because a commit whose wait for the standby is
    /// cancelled still takes effect.
    fn drop(&mut self) {
        let Some((runtime, task)) = self.running.take() else {
            return;
        };
        if self.is_lost {
            return runtime.shutdown_background();
        }

        // If the driver gets to send `Terminate`, the server logs no error.
        RUNTIME.spawn_blocking(move || {
            drop(runtime.block_on(async { timeout(CONNECT_TIMEOUT, task).await }));
        });
    }
}

#[cfg(test)]
mod tests {
    use std::net::TcpListener;

    use super::*;
    use crate::harness::TestPostgresCluster;

    #[test]
    fn a_silent_address_of_the_databases_name_does_not_hide_the_next() {
        // The kernel accepts connections here, and nobody answers them.
        let silent = TcpListener::bind("127.0.0.2:0").unwrap();
        let dead = silent.local_addr().unwrap();
        let port = dead.port();

        let own = rcgen::generate_simple_self_signed(["db.example".to_owned()]).unwrap();
        let certificate = own.cert.pem();
        let mut cluster = TestPostgresCluster::create(port);
        cluster.write_private_file("data/server.crt", &certificate);
        cluster.write_private_file("data/server.key", &own.signing_key.serialize_pem());
        cluster.configure("listen_addresses = '127.0.0.1'\nssl = on");
        cluster.start(&[]);
        cluster.sql("postgres", "ALTER ROLE dta PASSWORD 'secret'");

        let runtime = Builder::new_current_thread().enable_all().build().unwrap();
        let open = |name: &str| {
            let url = format!("postgres://dta@{name}:{port}/postgres")
                .parse()
                .unwrap();
            let server =
                PostgresConnectOptions::new(&url, Some("secret"), Some(&certificate), 1).unwrap();
            runtime.block_on(async {
                let both = [dead, SocketAddr::from(([127, 0, 0, 1], port))];
                let addresses = HostAddresses::resolve(&both[..]).await.unwrap();
                connect_to_any(&server, &server.hosts[0].1, addresses, &Arc::default()).await
            })
        };
        assert_eq!(open("db.example").unwrap().2, ConnectionRoute::Direct);

        let HostConnectError::Refused(error) = open("other.example").unwrap_err() else {
            panic!("the silent address has hidden the refusal");
        };
        assert!(
            PostgresCertificateError::find_in(&error).is_some(),
            "{error:?}"
        );
    }
}
