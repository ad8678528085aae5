//! The proxy's configuration, `proxy.toml`. The only secrets it refers to are TLS key files.

use std::path::{Path, PathBuf};

use base::Result;
use serde::Deserialize;
use server_support::config::{HostPort, PublicUrlAuthority, RESERVED_FILE_DESCRIPTORS, UpTo};
use server_support::config_reload::ReloadableConfig;
use server_support::monitoring;
use wire::address::IpRange;

/// `proxy.toml`. `docs/samples/proxy.toml` explains each key.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Config {
    /// Address and port to listen on. Port 0 picks a free port and logs it.
    pub listen: std::net::SocketAddr,
    /// `host[:port]` as customers sign it in `@authority`.
    pub public_authority: PublicUrlAuthority,
    /// The certificate chain, in any order.
    pub tls_cert: PathBuf,
    /// The private key of the leaf (PKCS#8, SEC1 or PKCS#1).
    pub tls_key: PathBuf,
    /// The authority's Unix socket (`proxy_socket` in its own configuration). Set either this or `authority_address`.
    pub authority_socket: Option<PathBuf>,
    /// Where the authority listens on another host (`proxy_listen` in its own configuration).
    pub authority_address: Option<HostPort>,
    /// The link's CA (PEM), followed by this proxy's certificate from that CA and its private key.
    pub authority_ca: Option<PathBuf>,
    pub authority_cert: Option<PathBuf>,
    pub authority_key: Option<PathBuf>,
    /// Where `/health` and `/metrics` are served.
    pub monitor_listen: Option<std::net::SocketAddr>,
    /// Who may call `monitor_listen`. Without this list, that address must be on loopback.
    pub monitor_callers: Option<Vec<IpRange>>,
    /// The maximum number of open TLS connections.
    #[serde(default = "max_connections")]
    pub max_connections: UpTo<1_000_000>,
    /// The maximum per address (IPv6: per /64).
    #[serde(default = "max_connections_per_address")]
    pub max_connections_per_address: UpTo<1_000_000>,
    /// The memory that requests in progress may use, in MiB.
    #[serde(default = "request_memory_mib")]
    pub request_memory_mib: UpTo<65_536>,
    /// The time limit for a TLS handshake, and again for the first request.
    #[serde(default = "handshake_seconds")]
    pub handshake_seconds: UpTo<3_600>,
    /// The time limit for the head of one HTTP/1.1 request, including idle time before it.
    #[serde(default = "header_seconds")]
    pub header_seconds: UpTo<3_600>,
    /// The time limit for the body of one request.
    #[serde(default = "body_seconds")]
    pub body_seconds: UpTo<3_600>,
    /// How long an idle connection stays open.
    #[serde(default = "idle_seconds")]
    pub idle_seconds: UpTo<3_600>,
}

impl ReloadableConfig for Config {
    const RELOADABLE_KEYS: &[&str] = &[
        "public_authority",
        "tls_cert",
        "tls_key",
        "authority_socket",
        "authority_address",
        "authority_ca",
        "authority_cert",
        "authority_key",
        "max_connections",
        "max_connections_per_address",
        "request_memory_mib",
        "handshake_seconds",
        "header_seconds",
        "body_seconds",
        "idle_seconds",
    ];

    fn complete(self, path: &Path) -> Result<Self> {
        monitoring::check_config_file(path, self.monitor_listen, self.monitor_callers.as_deref())?;
        Ok(self)
    }
}

impl Config {
    /// Reads the file, and checks that its keys fit together.
    pub fn read(path: &Path) -> Result<Self> {
        server_support::config::load::<Self>(path)?.complete(path)
    }

    pub fn needed_files(&self) -> u64 {
        u64::from(self.max_connections.get()) + RESERVED_FILE_DESCRIPTORS
    }
}

const fn max_connections() -> UpTo<1_000_000> {
    UpTo::new(4_096)
}

const fn max_connections_per_address() -> UpTo<1_000_000> {
    UpTo::new(256)
}

const fn request_memory_mib() -> UpTo<65_536> {
    UpTo::new(64)
}

const fn handshake_seconds() -> UpTo<3_600> {
    UpTo::new(10)
}

const fn header_seconds() -> UpTo<3_600> {
    UpTo::new(30)
}

const fn body_seconds() -> UpTo<3_600> {
    UpTo::new(15)
}

const fn idle_seconds() -> UpTo<3_600> {
    UpTo::new(60)
}
