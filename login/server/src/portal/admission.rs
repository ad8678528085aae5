//! Who has sent a public request, and whether this portal takes it: by its peer, its host and its address's limit.

use std::net::{IpAddr, SocketAddr};

use base::sync::lock;
use base::time::unix_seconds;
use http::header::{CONNECTION, HOST};
use http::request::Parts;
use listener::ConnectedPeer;
use login::settings::Origin;
use server_support::http::{BufferedResponse, reply, with_header};

use super::config::{Config, ReverseProxyConfig};
use super::state::PortalServer;
use crate::portal_protocol::{PortalAudience, PublicVerifierRoute};

/// A request's head, and what the portal's configuration makes of it.
pub(super) struct PublicRequest<'a> {
    pub(super) head: &'a Parts,
    pub(super) peer: &'a ConnectedPeer,
    pub(super) config: &'a Config,
    /// `None` if the request is not for the verifier.
    pub(super) route: Option<PublicVerifierRoute>,
    /// Set if the peer is a listed reverse proxy.
    pub(super) proxy: Option<&'a ReverseProxyConfig>,
    /// The address that such a proxy names, or else the peer's.
    pub(super) caller: IpAddr,
    pub(super) host: &'a str,
    /// Whether a listed application calls by an internal host name.
    pub(super) is_internal: bool,
    audience: PortalAudience,
}

impl<'a> PublicRequest<'a> {
    pub(super) fn new(head: &'a Parts, peer: &'a ConnectedPeer, config: &'a Config) -> Self {
        let route = PublicVerifierRoute::from_path(head.uri.path());
        let audience = match route {
            Some(PublicVerifierRoute::Applications(_)) => PortalAudience::Applications,
            _ => PortalAudience::People,
        };

        let behind = config.behind.as_ref();
        let proxy = behind.filter(|behind| behind.is_proxy(peer.address));
        let caller = proxy.map_or(peer.address, |behind| {
            behind.caller(peer.address, &head.headers)
        });

        let host = host_of(head);
        // The caller counts, not the peer: a proxy may pass on an internal name that an attacker has sent.
        let is_internal = audience == PortalAudience::Applications
            && config.allows_peer(peer.address)
            && config.is_internal(host, caller);

        Self {
            head,
            peer,
            config,
            route,
            proxy,
            caller,
            host,
            is_internal,
            audience,
        }
    }
}

impl PortalServer {
    /// The refusal for a peer that may not use plain HTTP.
    pub(super) fn refuse_unlisted_peer(
        &self,
        request: &PublicRequest<'_>,
    ) -> Option<BufferedResponse> {
        let peer = request.peer.address;
        if request.is_internal || request.config.may_use_public_names(peer) {
            return None;
        }

        if let Some(count) = self.unlisted_peer_log.count() {
            tracing::warn!(%peer, count, "refused plain HTTP; see `behind.proxies` and `internal`");
        }
        let text = format!(
            "{peer} is not a listed proxy, and is not a listed application that uses an internal host name\n"
        );
        let refusal = reply(403, "text/plain", text.into(), None);
        Some(with_header(refusal, CONNECTION, "close"))
    }

    /// The refusal for a request that is meant for another portal or another host.
    pub(super) async fn refuse_misdirected(
        &self,
        request: &PublicRequest<'_>,
    ) -> Option<BufferedResponse> {
        if !request.config.serves().contains(&request.audience) {
            let text = b"this portal does not serve that\n";
            return Some(reply(404, "text/plain", text.into(), None));
        }
        if request.is_internal {
            return None;
        }

        // Until the verifier has reported the host name, skip the check so that the page can still report the outage.
        let instance = self.instance_info().await?;
        let own = instance.origin(request.audience);
        if host_matches(request.host, own)
            || (request.proxy.is_some() && is_upstream(request.host, request.config.listen))
        {
            return None;
        }

        if self.count_against_limit(request) {
            self.report_wrong_host(request.host, request.caller).await;
        }
        let text =
            format!("this service is at {own}, but the request has a different Host header\n");
        Some(reply(421, "text/plain", text.into(), None))
    }

    /// Returns whether the caller is still within `requests_per_minute`.
    pub(super) fn count_against_limit(&self, request: &PublicRequest<'_>) -> bool {
        lock(&self.rate_limiter).admit(
            request.caller,
            request.audience,
            request.config.requests_per_minute.get(),
            unix_seconds(),
        )
    }
}

fn host_of(head: &Parts) -> &str {
    let named = head.uri.authority().map(|named| named.as_str());
    named
        .or_else(|| head.headers.get(HOST)?.to_str().ok())
        .unwrap_or_default()
}

/// nginx's `$host` and WordPress's plug-in leave the port out.
fn host_matches(host: &str, own: &Origin) -> bool {
    let host = host.strip_suffix(":443").unwrap_or(host);
    let own = own.authority();
    let without_port = own
        .rsplit_once(':')
        .filter(|_| !own.ends_with(']'))
        .map(|(name, _)| name);

    [own]
        .into_iter()
        .chain(without_port)
        .any(|one| one.eq_ignore_ascii_case(host))
}

/// Unless it is told otherwise, a reverse proxy names the address that it connects to.
fn is_upstream(host: &str, listen: SocketAddr) -> bool {
    host.parse()
        .is_ok_and(|named: SocketAddr| named.port() == listen.port())
        || host == format!("localhost:{}", listen.port())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_host_must_name_the_instance_or_the_portals_own_port() {
        let own: Origin = "https://login.example:8443".parse().unwrap();
        assert!(host_matches("LOGIN.example:8443", &own) && host_matches("login.example", &own));
        for host in [
            "login.example:8444",
            "login.example.org",
            "a.login.example",
            "",
        ] {
            assert!(!host_matches(host, &own), "{host}");
        }

        let listen: SocketAddr = "127.0.0.1:8080".parse().unwrap();
        assert!(is_upstream("10.0.0.1:8080", listen) && is_upstream("localhost:8080", listen));
        for host in ["10.0.0.1:8081", "localhost:8081", "other.example:8080"] {
            assert!(!is_upstream(host, listen), "{host}");
        }
    }
}
