//! The checks of the way in and the way out: IPv6, and the outbound proxy.

use std::net::{Ipv4Addr, SocketAddr, ToSocketAddrs};

use cli_support::ServerRole;
use client::outbound::{PASSWORD_FILE, SETTINGS_FILE};
use login_server::verifier;

use super::{DoctorTopic, FindingLevel, InstanceChecker, with_timeout};
use crate::certificate::TlsListenerConfig;
use crate::setup::outbound_proxy;

const TOPIC: DoctorTopic = DoctorTopic::Network;
const GUIDE: &str = "docs/reference/operations/network.md";

impl InstanceChecker<'_> {
    /// Warns of a listener on IPv4 alone whose name has an IPv6 address.
    pub(super) fn check_address_family(&mut self, listener: &TlsListenerConfig) {
        let TlsListenerConfig { role, listen, .. } = listener;
        let Some(host) = listener.host().filter(|host| *host != "localhost") else {
            return;
        };

        let streams = self.unit_values(*role, "socket", "ListenStream");
        let is_ipv4 = |stream: &String| matches!(stream.parse(), Ok(SocketAddr::V4(_)));
        if listen.ip() != Ipv4Addr::UNSPECIFIED || !streams.iter().all(is_ipv4) {
            return;
        }

        let name = (host.to_owned(), 0);
        let look_up = move || name.to_socket_addrs().ok()?.find(SocketAddr::is_ipv6);
        if let Some(address) = with_timeout(look_up).flatten() {
            let what = format!(
                "{host} has the IPv6 address {}, but the {role} listens only on IPv4",
                address.ip()
            );
            let remedy = format!(
                "set `listen = \"[::]:{}\"` in {role}.toml, and change its socket unit ({GUIDE})",
                listen.port()
            );
            self.warn(TOPIC, what, remedy);
        }
    }

    pub(super) fn check_outbound_proxy(&mut self) {
        let read = outbound_proxy::from_directory(&self.directory);
        let Some(proxy) = self.ok_or_record(TOPIC, read).flatten() else {
            return;
        };
        self.record_ok(
            TOPIC,
            format!(
                "the services use the outbound proxy {}, as set in {SETTINGS_FILE}",
                proxy.url().unwrap_or_default()
            ),
        );

        self.check_secret_file(&self.directory.join(PASSWORD_FILE), FindingLevel::Warn);
        for (role, file) in [
            (ServerRole::Verifier, SETTINGS_FILE),
            (ServerRole::Verifier, PASSWORD_FILE),
            (ServerRole::Console, SETTINGS_FILE),
        ] {
            if self
                .installed
                .is_some_and(|instance| instance.has_role(role))
            {
                self.check_readable(role, &self.directory.join(file));
            }
        }
    }

    /// For a verifier that a D-TA does not serve. The fault may be in its outbound proxy, or in the lack of the one that
    /// the operator's shell has.
    pub(super) fn check_way_to_dtas(&mut self, config: &verifier::Config) {
        let file = self.directory.join(SETTINGS_FILE);
        if self.has_file(&file) {
            return self.warn(
                TOPIC,
                "if a D-TA is up but cannot be reached, the outbound proxy may be at fault",
                format!("check {SETTINGS_FILE} and {PASSWORD_FILE} ({GUIDE})"),
            );
        }

        let customer = client::Config::load(&config.customer).ok();
        let Some(proxy) = customer.as_ref().and_then(outbound_proxy::from_shell) else {
            return;
        };

        let what = "this shell calls the D-TAs through https_proxy, but the services do not inherit that variable";
        let url = proxy.url().unwrap_or("http://HOST:PORT");
        let remedy = format!("write https_proxy={url} into {} ({GUIDE})", file.display());
        self.warn(TOPIC, what, remedy);
    }
}
