//! `portal.toml`. `docs/samples/portal.toml` explains each key.

use std::net::{IpAddr, SocketAddr};
use std::path::{Path, PathBuf};

use http::HeaderMap;
use serde::Deserialize;
use service::config::{ConfigError, Loopback, UpTo, load};
use service::tls::Oldest;
use wire::address::IpRange;

use crate::link::Audience;

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Config {
    pub listen: SocketAddr,
    #[serde(default = "everybody")]
    pub serves: Vec<Audience>,
    pub tls_cert: Option<PathBuf>,
    pub tls_key: Option<PathBuf>,
    #[serde(default)]
    allow_tls12: bool,
    pub verifier_socket: PathBuf,
    pub(super) behind: Option<Behind>,
    pub(super) monitor_listen: Option<Loopback>,
    #[serde(default = "UpTo::usual::<1_200>")]
    pub(super) requests_per_minute: UpTo<10_000_000>,
    #[serde(default = "UpTo::usual::<4_096>")]
    pub(super) max_connections: UpTo<1_000_000>,
    #[serde(default = "UpTo::usual::<256>")]
    pub(super) max_connections_per_address: UpTo<1_000_000>,
}

/// The reverse proxies in front of the portal, and the header in which they pass the caller's address.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Behind {
    proxies: Vec<IpRange>,
    header: String,
}

impl Config {
    pub fn oldest_tls(&self) -> Oldest {
        if self.allow_tls12 {
            Oldest::Tls12
        } else {
            Oldest::Tls13
        }
    }

    /// Paths are relative to the file's directory.
    pub fn read(path: &Path) -> Result<Self, ConfigError> {
        let mut config: Self = load(path)?;
        for file in config
            .tls_cert
            .iter_mut()
            .chain(&mut config.tls_key)
            .chain([&mut config.verifier_socket])
        {
            *file = path.with_file_name("").join(&*file);
        }
        let message = match (&config.tls_cert, &config.tls_key) {
            _ if config.serves.is_empty() => "`serves` is empty",
            (Some(_), None) | (None, Some(_)) => "`tls_cert` and `tls_key` must be set together",
            (None, None) if !config.listen.ip().is_loopback() => {
                "without `tls_cert`, `listen` must be a loopback address"
            }
            _ => return Ok(config),
        };
        Err(ConfigError::Invalid {
            path: path.to_owned(),
            message: message.to_owned(),
        })
    }
}

impl Behind {
    pub(super) fn has(&self, address: IpAddr) -> bool {
        self.proxies.iter().any(|range| range.contains(address))
    }

    /// The last address that is not a proxy's. Earlier ones come from the caller and cannot be trusted.
    pub(super) fn caller(&self, peer: IpAddr, headers: &HeaderMap) -> IpAddr {
        let named = headers
            .get_all(&self.header)
            .iter()
            .flat_map(|field| field.as_bytes().split(|byte| *byte == b','))
            .rev()
            .map_while(|part| {
                let text = str::from_utf8(part).ok()?.trim();
                text.parse()
                    .or_else(|_| text.parse().map(|with_port: SocketAddr| with_port.ip()))
                    .ok()
            });
        [peer]
            .into_iter()
            .chain(named)
            .map(|address| address.to_canonical())
            .find(|address| !self.has(*address))
            .unwrap_or(peer)
    }
}

fn everybody() -> Vec<Audience> {
    vec![Audience::People, Audience::Applications]
}
