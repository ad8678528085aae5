//! Where the servers are, and what it takes to connect.

use std::str::FromStr;
use std::time::Duration;

use tokio_postgres::Config;
use tokio_postgres::config::{Host, SslMode, TargetSessionAttrs};
use tokio_postgres_rustls::MakeRustlsConnect;

const DEFAULT_PORT: u16 = 5432;
pub(super) const APPLICATION_NAME: &str = "dta verifier";
/// A peer that has vanished is noticed after about twice this.
const KEEPALIVE_IDLE: Duration = Duration::from_secs(10);

/// `postgres://USER@HOST[:PORT][,HOST...]/DATABASE`, or `postgres://USER@/DATABASE?host=DIRECTORY` for a Unix socket.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PostgresUrl {
    user: String,
    hosts: Vec<(Host, u16)>,
    database: String,
}

/// An address, with what it takes to connect.
#[derive(Clone)]
pub struct PostgresConnectOptions {
    /// Each host's name for messages, and its settings.
    pub(super) hosts: Vec<(String, Config)>,
    pub(super) tls: MakeRustlsConnect,
    pub(super) connections: usize,
}

impl FromStr for PostgresUrl {
    /// The error never repeats the URL, which may contain a password.
    type Err = &'static str;

    fn from_str(url: &str) -> Result<Self, Self::Err> {
        const EXPECTED: &str = "expected postgres://USER@HOST[:PORT][,HOST]/DATABASE, or postgres://USER@/DATABASE?host=DIRECTORY";

        let (place, query) = url.trim().split_once('?').unwrap_or((url.trim(), ""));
        let mut kept = Vec::new();
        for parameter in query.split('&').filter(|one| !one.is_empty()) {
            match parameter.split_once('=').ok_or(EXPECTED)? {
                ("host" | "port" | "user" | "password", _) => kept.push(parameter),
                // These parameters ask only for what we always do.
                ("sslmode", "require" | "verify-ca" | "verify-full")
                | ("target_session_attrs", "read-write" | "primary") => {}
                ("sslmode", _) => {
                    return Err(
                        "TLS is always required, except on a Unix socket; leave out sslmode",
                    );
                }
                ("sslrootcert", _) => return Err("name the CA's certificate in `ca_file`"),
                _ => return Err("the only parameters are host, port and user"),
            }
        }

        if !place.starts_with("postgres://") && !place.starts_with("postgresql://") {
            return Err(EXPECTED);
        }
        let config: Config = format!("{place}?{}", kept.join("&"))
            .parse()
            .map_err(|_| EXPECTED)?;
        if config.get_password().is_some() {
            return Err("others could read a password in the URL, so put it in a `password_file`");
        }

        let port = |at| match config.get_ports() {
            [only] => *only,
            ports => ports.get(at).copied().unwrap_or(DEFAULT_PORT),
        };
        let hosts = config.get_hosts().iter().enumerate();
        let hosts = Vec::from_iter(hosts.map(|(at, host)| (host.clone(), port(at))));

        match (config.get_user(), config.get_dbname()) {
            (Some(user), Some(database))
                if !user.is_empty()
                    && !hosts.is_empty()
                    && hosts
                        .iter()
                        .all(|(host, _)| *host != Host::Tcp(String::new())) =>
            {
                Ok(Self {
                    user: user.to_owned(),
                    hosts,
                    database: database.to_owned(),
                })
            }
            _ => Err(EXPECTED),
        }
    }
}

impl PostgresUrl {
    /// Whether some server is reached over TLS, and not through a Unix socket.
    pub fn uses_tls(&self) -> bool {
        self.hosts
            .iter()
            .any(|(host, _)| matches!(host, Host::Tcp(_)))
    }
}

impl PostgresConnectOptions {
    /// Without `ca`, which is PEM, the servers' certificates must come from a public CA, or one of the system's.
    pub fn new(
        address: &PostgresUrl,
        password: Option<&str>,
        ca: Option<&str>,
        connections: usize,
    ) -> Result<Self, String> {
        let settings = |(host, port): &(Host, u16)| {
            let mut config = Config::new();
            config
                .user(&address.user)
                .dbname(&address.database)
                .port(*port)
                .application_name(APPLICATION_NAME)
                .target_session_attrs(TargetSessionAttrs::ReadWrite)
                .keepalives_idle(KEEPALIVE_IDLE)
                .keepalives_interval(KEEPALIVE_IDLE / 2)
                .tcp_user_timeout(2 * KEEPALIVE_IDLE);
            if let Some(password) = password {
                config.password(password);
            }

            // The driver's default would fall back to plain text.
            let name = match host {
                Host::Tcp(name) => {
                    config.host(name).ssl_mode(SslMode::Require);
                    format!("{name}:{port}")
                }
                Host::Unix(directory) => {
                    config.host_path(directory).ssl_mode(SslMode::Disable);
                    directory.display().to_string()
                }
            };
            (name, config)
        };

        let tls = super::tls::client_config(ca).ok_or("expected certificates in PEM")?;
        Ok(Self {
            hosts: address.hosts.iter().map(settings).collect(),
            tls: MakeRustlsConnect::new(tls),
            connections,
        })
    }
}
