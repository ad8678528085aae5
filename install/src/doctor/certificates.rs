//! The checks of certificates: those in the files, and those that the services present in a handshake.

use std::net::ToSocketAddrs;

use base::Result;
use login::settings::Origin;
use service::certificates::Certificate;

use super::{Level, Visit, in_time};
use crate::certificate::{CA_FILE, Listener, is_trusted, served_at};

const TOPIC: &str = "certificate";
const RENEW: &str = "get a new one, and run `dta certificate install --tls-cert FILE --tls-key FILE`; no restart is needed";

impl Visit<'_> {
    /// Those of the link between a proxy and its authority.
    pub(super) fn link_certificates(&mut self, read: Result<Vec<Certificate>>) {
        for one in self.attempt(TOPIC, read).unwrap_or_default() {
            let remedy = "replace it with a new one; no restart is needed";
            if self.is_sound(&one, &format!("`{}`", one.key), remedy) {
                self.ok(
                    TOPIC,
                    format!("`{}` has {} days left", one.key, one.days_left()),
                );
            }
        }
    }

    /// That of the proxy, the portal or the console.
    pub(super) fn public_certificate(&mut self, role: &str) {
        let Some(listener) = Listener::of(&self.directory, role) else {
            return;
        };
        listener
            .files
            .iter()
            .for_each(|file| self.readable(role, file));
        self.secret_file(&listener.files[1], Level::Warn);
        let configured = self.attempt(TOPIC, listener.configured());
        let served = listener.served().and_then(|served| {
            let say = |error| {
                let what = format!("a handshake with the {role} fails: {error}");
                self.say(
                    Level::Warn,
                    TOPIC,
                    what,
                    format!("read the log of `dta {role}`"),
                );
            };
            served.map_err(say).ok()
        });
        let name = match role {
            "console" => "the console's `tls_cert`",
            _ => "`tls_cert`",
        };
        let Some(configured) = configured else {
            return;
        };
        let is_served = (served.as_ref())
            .is_some_and(|it| it.chain.certificates() == configured.chain.certificates());
        if let Some(served) = served.filter(|_| !is_served) {
            let days = served.days_left();
            let (why, remedy) = match configured.worse_than(&served) {
                Some(worse) => (
                    format!("the new one {worse}"),
                    "run `dta certificate install` with the right files, or with --force",
                ),
                None => (
                    "it has not loaded the new one".to_owned(),
                    "read its log, and reload it",
                ),
            };
            let what =
                format!("the {role} still serves an old certificate, with {days} days left: {why}");
            self.say(Level::Warn, TOPIC, what, remedy);
        }
        self.judge(&configured, name, role, is_served);
    }

    /// That of a reverse proxy in front of the portal, at the address that browsers call.
    pub(super) fn certificate_in_front(&mut self, origin: &Origin) {
        let (host, port) = (
            origin.host(),
            origin.url().port_or_known_default().unwrap_or(443),
        );
        let name = host.clone();
        let shake = move || {
            (name.as_str(), port)
                .to_socket_addrs()
                .ok()?
                .find_map(|it| served_at(it, &name))
        };
        match in_time(shake).flatten() {
            Some(Ok(chain)) => {
                let served = Certificate::new(Certificate::PUBLIC, chain, Some(&host));
                if let Some(concern) = served.concern() {
                    let what = format!("the certificate at {} {concern}", origin.as_str());
                    return self.say(Level::Warn, TOPIC, what, "renew it at your reverse proxy");
                }
                self.ok(
                    TOPIC,
                    format!(
                        "{} serves one with {} days left",
                        origin.as_str(),
                        served.days_left()
                    ),
                );
            }
            failure => {
                let why = failure
                    .and_then(Result::err)
                    .map_or("this machine does not reach it".to_owned(), |it| {
                        it.to_string()
                    });
                let what = format!(
                    "the certificate at {} is not checked: {why}",
                    origin.as_str()
                );
                self.say(Level::Next, TOPIC, what, "watch it from another machine");
            }
        }
    }

    fn judge(&mut self, one: &Certificate, name: &str, role: &str, is_served: bool) {
        if let Some(fault) = one.fault_for_apple() {
            let what = format!("{name} {fault}, so Apple's devices refuse it");
            self.say(Level::Warn, TOPIC, what, RENEW);
        }
        if !self.is_sound(one, name, RENEW) {
            return;
        }
        let (chain, anchor) = (&one.chain, one.chain.anchor());
        let recorded = Some(self.directory.join(CA_FILE)).filter(|file| file.exists());
        let is_under = |file: &std::path::Path| is_trusted(chain, Some(file)).unwrap_or(false);
        let trusted = match &recorded {
            Some(file) if is_under(file) => format!("callers who trust {CA_FILE} accept it"),
            Some(file) if role != "console" => {
                let what = format!(
                    "{name} is from {anchor}, so callers who trust {} refuse it",
                    file.display()
                );
                let remedy = "run `dta certificate install` with the whole chain. If callers trust another CA now, add --force";
                return self.say(Level::Warn, TOPIC, what, remedy);
            }
            _ if chain.is_under(None) => "it is from a public CA".to_owned(),
            _ if chain.is_bare() => {
                let what = format!(
                    "{name} lacks the certificate of its issuer {anchor}, so only callers who trust that very CA accept it"
                );
                return self.say(
                    Level::Warn,
                    TOPIC,
                    what,
                    "append the certificates of its CA to the file",
                );
            }
            _ => format!("callers must trust {anchor}"),
        };
        let how = if is_served { "is served, and " } else { "" };
        self.ok(
            TOPIC,
            format!("{name} {how}has {} days left; {trusted}", one.days_left()),
        );
    }

    /// Reports what is wrong with it, and returns whether callers accept it for two weeks more.
    fn is_sound(&mut self, one: &Certificate, name: &str, remedy: &str) -> bool {
        if let Some(surplus) = one.surplus() {
            self.say(
                Level::Warn,
                TOPIC,
                format!("{name} {surplus}"),
                "put the right chain into the file",
            );
        }
        let Some(concern) = one.concern() else {
            return true;
        };
        let level = one.fault().map_or(Level::Warn, |_| Level::Fail);
        self.say(level, TOPIC, format!("{name} {concern}"), remedy);
        false
    }
}
