//! `portal.toml`. `docs/samples/portal.toml` explains each key.

use std::net::{IpAddr, SocketAddr};
use std::path::{Path, PathBuf};

use http::HeaderMap;
use http::uri::Authority;
use serde::Deserialize;
use server_support::config::{ConfigError, UpTo, load};
use server_support::config_reload::ReloadableConfig;
use server_support::monitoring;
use server_support::tls::MinTlsVersion;
use wire::address::IpRange;

use crate::plain_http_networks;
use crate::portal_protocol::PortalAudience;

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Config {
    pub listen: SocketAddr,
    pub(super) serves: Option<Vec<PortalAudience>>,
    pub tls_cert: Option<PathBuf>,
    pub tls_key: Option<PathBuf>,
    #[serde(default)]
    allow_tls12: bool,
    #[serde(default)]
    plain_http: bool,
    pub verifier_socket: PathBuf,
    pub(super) behind: Option<ReverseProxyConfig>,
    internal: Option<InternalAccessConfig>,
    pub monitor_listen: Option<SocketAddr>,
    pub monitor_callers: Option<Vec<IpRange>>,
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
pub(super) struct ReverseProxyConfig {
    proxies: Vec<IpRange>,
    header: String,
}

/// The names by which applications on a private network call the portal directly, and where those applications are.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct InternalAccessConfig {
    names: Vec<String>,
    callers: Vec<IpRange>,
}

impl ReloadableConfig for Config {
    const RELOADABLE_KEYS: &[&str] = &[
        "serves",
        "tls_cert",
        "tls_key",
        "allow_tls12",
        "plain_http",
        "verifier_socket",
        "behind",
        "internal",
        "requests_per_minute",
        "max_connections",
        "max_connections_per_address",
    ];

    fn complete(self, path: &Path) -> base::Result<Self> {
        Ok(self.resolve_paths(path)?)
    }
}

impl Config {
    pub fn serves(&self) -> &[PortalAudience] {
        const EVERYBODY: &[PortalAudience] =
            &[PortalAudience::People, PortalAudience::Applications];
        self.serves.as_deref().unwrap_or(EVERYBODY)
    }

    pub fn oldest_tls(&self) -> MinTlsVersion {
        if self.allow_tls12 {
            MinTlsVersion::Tls12
        } else {
            MinTlsVersion::Tls13
        }
    }

    /// Paths are relative to the file's directory.
    pub fn read(path: &Path) -> Result<Self, ConfigError> {
        load::<Self>(path)?.resolve_paths(path)
    }

    fn resolve_paths(mut self, path: &Path) -> Result<Self, ConfigError> {
        for file in self
            .tls_cert
            .iter_mut()
            .chain(&mut self.tls_key)
            .chain([&mut self.verifier_socket])
        {
            *file = path.with_file_name("").join(&*file);
        }

        self.check().map_err(|message| ConfigError::Invalid {
            path: path.to_owned(),
            message,
        })?;
        Ok(self)
    }

    /// How many connections may be open in all, and from one address.
    pub(super) fn connection_limits(&self) -> (u32, u32) {
        // Behind a reverse proxy, all connections come from the same address.
        let each = if self.behind.is_some() {
            self.max_connections
        } else {
            self.max_connections_per_address
        };
        (self.max_connections.get(), each.get())
    }

    /// Whether the portal may listen on an address that other machines reach.
    pub(super) fn may_face_a_network(&self) -> bool {
        self.tls_cert.is_some() || self.plain_http
    }

    /// With `plain_http`, only the listed peers may speak to the portal.
    pub(super) fn allows_peer(&self, peer: IpAddr) -> bool {
        !self.plain_http || self.listed_peers().any(|range| range.contains(peer))
    }

    /// Whether this peer may use the public names. With `plain_http`, those requests must come through a proxy.
    pub(super) fn may_use_public_names(&self, peer: IpAddr) -> bool {
        !self.plain_http || self.behind.iter().any(|behind| behind.is_proxy(peer))
    }

    /// Whether a listed application calls by an internal name.
    pub(super) fn is_internal(&self, host: &str, caller: IpAddr) -> bool {
        self.internal
            .iter()
            .any(|InternalAccessConfig { names, callers }| {
                names.iter().any(|name| name.eq_ignore_ascii_case(host))
                    && callers.iter().any(|range| range.contains(caller))
            })
    }

    fn listed_peers(&self) -> impl Iterator<Item = &IpRange> {
        let proxies = self.behind.iter().flat_map(|behind| &behind.proxies);
        proxies.chain(self.internal.iter().flat_map(|internal| &internal.callers))
    }

    fn check(&self) -> Result<(), String> {
        monitoring::check_config(self.monitor_listen, self.monitor_callers.as_deref())?;

        let internal = self.internal.as_ref();
        let is_host =
            |name: &String| name.parse::<Authority>().is_ok() && !name.contains(['@', '*']);
        let mistakes = [
            (self.serves().is_empty(), "`serves` is empty"),
            (
                self.tls_cert.is_some() != self.tls_key.is_some(),
                "`tls_cert` and `tls_key` must be set together",
            ),
            (
                !self.may_face_a_network() && !self.listen.ip().is_loopback(),
                "without `tls_cert`, `listen` must be a loopback address; for a proxy on a private network, set `plain_http`",
            ),
            (
                self.plain_http && self.tls_cert.is_some(),
                "set either `plain_http` or `tls_cert`",
            ),
            (
                self.plain_http && self.listed_peers().next().is_none(),
                "`plain_http` needs `behind.proxies` or `internal.callers`, since it refuses all other callers",
            ),
            (
                internal.is_some_and(|one| one.names.is_empty() || one.callers.is_empty()),
                "`internal` needs at least one entry in `names` and one in `callers`",
            ),
            (
                internal.is_some_and(|one| !one.names.iter().all(is_host)),
                "each of `internal.names` must be HOST or HOST:PORT, as applications write it in their URL",
            ),
            (
                internal.is_some() && !self.serves().contains(&PortalAudience::Applications),
                "`internal` needs \"applications\" in `serves`",
            ),
        ];

        if let Some((_, mistake)) = mistakes.iter().find(|(is_made, _)| *is_made) {
            return Err((*mistake).to_owned());
        }

        match (self.listed_peers())
            .find(|range| self.plain_http && !plain_http_networks::contains_range(range))
        {
            Some(range) => Err(format!(
                "`plain_http` is only for private networks, and {range} is not one; list fewer addresses, or use `tls_cert`"
            )),
            None => Ok(()),
        }
    }
}

impl ReverseProxyConfig {
    pub(super) fn is_proxy(&self, address: IpAddr) -> bool {
        self.proxies.iter().any(|range| range.contains(address))
    }

    /// Whether the caller has passed the request on for somebody else, as an unlisted balancer in front of a listed
    /// proxy does. The header then has more entries than the listed proxies have added.
    pub(super) fn is_relayed_by_caller(&self, headers: &HeaderMap) -> bool {
        let mut entries = self.entries_from_last(headers);
        entries.find(|entry| entry.is_none_or(|address| !self.is_proxy(address)));
        entries.next().is_some()
    }

    /// The header's entries, last first. `None` stands for one that is no address.
    fn entries_from_last(&self, headers: &HeaderMap) -> impl Iterator<Item = Option<IpAddr>> {
        headers
            .get_all(&self.header)
            .iter()
            .flat_map(|field| field.as_bytes().split(|byte| *byte == b','))
            .rev()
            .map(|part| {
                let text = str::from_utf8(part).ok()?.trim();
                let address: IpAddr = text
                    .parse()
                    .or_else(|_| text.parse().map(|with_port: SocketAddr| with_port.ip()))
                    .ok()?;
                Some(address.to_canonical())
            })
    }

    /// The last address that is not a proxy's. Earlier ones come from the caller and cannot be trusted.
    pub(super) fn caller(&self, peer: IpAddr, headers: &HeaderMap) -> IpAddr {
        let named = self.entries_from_last(headers).map_while(|entry| entry);
        [peer]
            .into_iter()
            .chain(named)
            .map(|address| address.to_canonical())
            .find(|address| !self.is_proxy(*address))
            .unwrap_or(peer)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const PLAIN: &str = "
        listen = '0.0.0.0:8080'
        verifier_socket = 'portal.sock'
        plain_http = true
        behind = { proxies = ['10.0.1.0/24'], header = 'x-forwarded-for' }
        internal = { names = ['portal:8080'], callers = ['10.0.2.0/24'] }";
    const PROXY: &str = "10.0.1.7";
    const APPLICATION: &str = "10.0.2.7";
    const UNLISTED: &str = "10.0.3.7";

    fn parse(text: &str) -> Config {
        toml::from_str(text).unwrap()
    }

    fn ip(text: &str) -> IpAddr {
        text.parse().unwrap()
    }

    #[test]
    fn plain_http_is_taken_only_from_listed_peers_and_public_names_only_from_proxies() {
        let plain = parse(PLAIN);
        let peers = [PROXY, APPLICATION, UNLISTED].map(ip);
        assert_eq!(
            peers.map(|peer| plain.allows_peer(peer)),
            [true, true, false]
        );
        assert_eq!(
            peers.map(|peer| plain.may_use_public_names(peer)),
            [true, false, false]
        );

        let other = parse(&PLAIN.replace("plain_http = true", ""));
        assert!(other.allows_peer(ip(UNLISTED)) && other.may_use_public_names(ip(UNLISTED)));
    }

    #[test]
    fn an_internal_call_needs_a_listed_name_and_a_listed_caller() {
        let config = parse(PLAIN);
        assert!(config.is_internal("PORTAL:8080", ip(APPLICATION)));
        assert!(!config.is_internal("portal:8081", ip(APPLICATION)));
        assert!(!config.is_internal("portal:8080", ip(PROXY)));
    }

    #[test]
    fn only_a_listed_proxy_can_name_the_caller() {
        let behind = parse(PLAIN).behind.unwrap();
        let caller = |peer: &str, named: &str| {
            let mut headers = HeaderMap::new();
            headers.insert("x-forwarded-for", named.parse().unwrap());
            behind.caller(ip(peer), &headers)
        };

        assert_eq!(caller(PROXY, "192.0.2.1"), ip("192.0.2.1"));
        assert_eq!(
            caller(PROXY, "10.0.2.7, 192.0.2.1, 10.0.1.8"),
            ip("192.0.2.1")
        );
        assert_eq!(caller(PROXY, "10.0.2.7, unknown"), ip(PROXY));
        assert_eq!(caller(UNLISTED, APPLICATION), ip(UNLISTED));
    }

    #[test]
    fn a_configuration_that_would_open_plain_http_to_others_is_refused() {
        parse(PLAIN).check().unwrap();

        let (without_peers, _) = PLAIN.split_once("behind").unwrap();
        let adding = |keys: &str| format!("{PLAIN}\n{keys}");
        for (text, why) in [
            (PLAIN.replace("true", "false"), "must be a loopback address"),
            (
                PLAIN.replace("10.0.1.0/24", "192.0.2.0/24"),
                "only for private networks",
            ),
            (
                PLAIN.replace("10.0.2.0/24", "10.0.0.0/7"),
                "only for private networks",
            ),
            (without_peers.to_owned(), "needs `behind.proxies`"),
            (PLAIN.replace("['10.0.2.0/24']", "[]"), "needs at least one"),
            (
                PLAIN.replace("portal:8080", "*.example"),
                "HOST or HOST:PORT",
            ),
            (adding("serves = ['people']"), "needs \"applications\""),
            (adding("tls_key = 'key'"), "must be set together"),
            (adding("tls_cert = 'chain'\ntls_key = 'key'"), "set either"),
        ] {
            let mistake = parse(&text).check().unwrap_err();
            assert!(mistake.contains(why), "{mistake:?} lacks {why:?}");
        }
    }
}
