//! The checks of certificates: those in the files, and those that the services present in a handshake.

use std::net::ToSocketAddrs;

use base::Result;
use base::error::causes;
use login::settings::Origin;
use server_support::certificates::{CA_FILE, Certificate, Trust};

use super::{DoctorTopic, Level, Visit, in_time};
use crate::certificate::{Listener, is_trusted, served_at};

const TOPIC: DoctorTopic = DoctorTopic::Certificate;
const RENEW: &str = "get a new one, and run `dta certificate install --tls-cert FILE --tls-key FILE`; no restart is needed";

impl Visit<'_> {
    /// Checks the certificates of the link between a proxy and its authority.
    pub(super) fn link_certificates(&mut self, read: Result<Vec<Certificate>>) {
        for one in self.attempt(TOPIC, read).unwrap_or_default() {
            let remedy = "replace it with a new one; no restart is needed";
            if self.is_sound(&one, &format!("`{}`", one.key), remedy) {
                self.ok(TOPIC, format!("`{}` has {} left", one.key, one.time_left()));
            }
        }
    }

    /// Checks the certificate of the proxy, the portal or the console.
    pub(super) fn public_certificate(&mut self, role: &str) {
        let Some(listener) = Listener::of(&self.directory, role) else {
            return;
        };

        listener
            .files
            .iter()
            .for_each(|file| self.readable(role, file));
        self.secret_file(&listener.files[1], Level::Warn);
        self.address_family(&listener);

        let configured = self.attempt(TOPIC, listener.configured());
        let served = listener.served().and_then(|served| {
            let say = |error| {
                let what = format!("a handshake with the {role} fails: {error}");
                self.say(
                    self.outage,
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
            let left = served.time_left();
            let (why, remedy) = match configured.worse_than(&served) {
                Some(worse) => (
                    format!("the new one {worse}"),
                    "run `dta certificate install` with the right files",
                ),
                None => (
                    "it has not loaded the new one".to_owned(),
                    "read its log, and reload it",
                ),
            };
            let what =
                format!("the {role} still serves an old certificate, with {left} left: {why}");
            self.say(Level::Warn, TOPIC, what, remedy);
        }

        self.judge(&configured, name, &listener, is_served);
    }

    /// Checks the certificate of a reverse proxy in front of the portal, at the address that browsers call.
    pub(super) fn certificate_in_front(&mut self, origin: &Origin) {
        let host = origin.host();
        let port = origin.url().port_or_known_default().unwrap_or(443);
        let name = host.clone();
        let shake = move || {
            (name.as_str(), port)
                .to_socket_addrs()
                .ok()?
                .find_map(|it| served_at(it, &name))
        };

        match in_time(shake).flatten() {
            Some(Ok(chain)) => {
                let served = Certificate::of_server(chain, Some(&host), &[]);
                if let Some(concern) = served.concern() {
                    let what = format!("the certificate at {} {concern}", origin.as_str());
                    return self.say(Level::Warn, TOPIC, what, "renew it at your reverse proxy");
                }

                self.ok(
                    TOPIC,
                    format!(
                        "{} serves one with {} left",
                        origin.as_str(),
                        served.time_left()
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

    fn judge(&mut self, one: &Certificate, name: &str, listener: &Listener, is_served: bool) {
        if let Some(fault) = one.fault_for_apple() {
            let what = format!("{name} {fault}, so Apple's devices refuse it");
            self.say(Level::Warn, TOPIC, what, RENEW);
        }
        if !self.is_sound(one, name, RENEW) {
            return;
        }
        if let Err(error) = listener.callers.cas() {
            let remedy = "put the certificate of the CA that callers trust into that file";
            return self.say(Level::Warn, TOPIC, causes(&error), remedy);
        }

        let chain = &one.chain;
        let anchor = chain.anchor();
        let file = &listener.callers.ca_file;
        let trusted = match one.trust {
            Trust::Named => format!(
                "callers who trust {} accept it",
                file.file_name().unwrap_or_default().display()
            ),
            _ if file.exists() => {
                let what = format!(
                    "{name} is from {anchor}, so callers who trust {} refuse it",
                    file.display()
                );
                let remedy = "run `dta certificate install` with the whole chain. If callers trust another CA now, add --ca-file and --force";
                return self.say(Level::Warn, TOPIC, what, remedy);
            }
            Trust::Public => "it is from a public CA".to_owned(),
            // A console often has the portal's CA.
            _ if is_trusted(chain, Some(&self.directory.join(CA_FILE))).unwrap_or(false) => {
                format!("callers who trust {CA_FILE} accept it")
            }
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
            format!("{name} {how}has {} left; {trusted}", one.time_left()),
        );
    }

    /// Reports what is wrong with the certificate, and returns whether it is valid and not yet due for renewal.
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
