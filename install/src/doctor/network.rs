//! The checks of the way in and the way out: IPv6, and the outbound proxy.

use std::net::{Ipv4Addr, SocketAddr, ToSocketAddrs};

use client::outbound::{PASSWORD, SETTINGS};
use login_server::verifier;

use super::{DoctorTopic, Level, Visit, in_time};
use crate::certificate::Listener;
use crate::setup::outbound;

const TOPIC: DoctorTopic = DoctorTopic::Network;
const GUIDE: &str = "docs/reference/site/network.md";

impl Visit<'_> {
    /// Warns of a listener on IPv4 alone whose name has an IPv6 address.
    pub(super) fn address_family(&mut self, listener: &Listener) {
        let Listener { role, listen, .. } = listener;
        let Some(host) = listener.host().filter(|host| *host != "localhost") else {
            return;
        };

        let streams = self.unit_values(role, "socket", "ListenStream");
        let is_ipv4 = |stream: &String| matches!(stream.parse(), Ok(SocketAddr::V4(_)));
        if listen.ip() != Ipv4Addr::UNSPECIFIED || !streams.iter().all(is_ipv4) {
            return;
        }

        let name = (host.to_owned(), 0);
        let look_up = move || name.to_socket_addrs().ok()?.find(SocketAddr::is_ipv6);
        if let Some(address) = in_time(look_up).flatten() {
            let what = format!(
                "{host} has the IPv6 address {}, but the {role} listens only on IPv4",
                address.ip()
            );
            let remedy = format!(
                "set `listen = \"[::]:{}\"` in {role}.toml, and change its socket unit ({GUIDE})",
                listen.port()
            );
            self.say(Level::Warn, TOPIC, what, remedy);
        }
    }

    pub(super) fn outbound_proxy(&mut self) {
        let read = outbound::of_directory(&self.directory);
        let Some(proxy) = self.attempt(TOPIC, read).flatten() else {
            return;
        };
        self.ok(
            TOPIC,
            format!(
                "the services call out through {}, as {SETTINGS} says",
                proxy.url().unwrap_or_default()
            ),
        );

        self.secret_file(&self.directory.join(PASSWORD), Level::Warn);
        for (role, file) in [
            ("verifier", SETTINGS),
            ("verifier", PASSWORD),
            ("console", SETTINGS),
        ] {
            if self.installed.is_some_and(|site| site.has(role)) {
                self.readable(role, &self.directory.join(file));
            }
        }
    }

    /// For a verifier that cannot reach a D-TA: warns if the operator's shell has an outbound proxy that the verifier
    /// lacks.
    pub(super) fn proxy_of_shell(&mut self, config: &verifier::Config) {
        let file = self.directory.join(SETTINGS);
        let customer = client::Config::load(&config.customer).ok();
        let Some(proxy) = customer
            .as_ref()
            .and_then(outbound::of_shell)
            .filter(|_| !file.exists())
        else {
            return;
        };

        let what = "this shell calls the D-TAs through https_proxy, but a service does not get that variable";
        let url = proxy.url().unwrap_or("http://HOST:PORT");
        let remedy = format!("write https_proxy={url} into {} ({GUIDE})", file.display());
        self.say(Level::Warn, TOPIC, what, remedy);
    }
}
