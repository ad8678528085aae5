//! The checks of certificates: those in the files, and those that the services present in a handshake.

use std::io;
use std::net::ToSocketAddrs;

use base::Result;
use base::error::error_chain;
use cli_support::ServerRole;
use login::settings::Origin;
use server_support::certificates::{CA_FILE, ChainTrust, ConfiguredCertificate};

use super::{DoctorTopic, FindingLevel, InstanceChecker, with_timeout};
use crate::certificate::{TlsListenerConfig, fetch_served_chain, is_trusted};

const TOPIC: DoctorTopic = DoctorTopic::Certificate;
const RENEW_REMEDY: &str = "get a new certificate, and run `dta certificate install --tls-cert FILE --tls-key FILE`; no restart is needed";

impl InstanceChecker<'_> {
    /// Checks the certificates of the link between a proxy and its authority.
    pub(super) fn check_link_certificates(&mut self, read: Result<Vec<ConfiguredCertificate>>) {
        for certificate in self.ok_or_record(TOPIC, read).unwrap_or_default() {
            let remedy = "replace the certificate; no restart is needed";
            if self.check_validity(&certificate, &format!("`{}`", certificate.key), remedy) {
                self.record_ok(
                    TOPIC,
                    format!("`{}` has {} left", certificate.key, certificate.time_left()),
                );
            }
        }
    }

    /// Checks the certificate of the proxy, the portal or the console.
    pub(super) fn check_public_certificate(&mut self, role: ServerRole) {
        let Some(listener) = TlsListenerConfig::find(&self.directory, role) else {
            return;
        };

        listener
            .files
            .iter()
            .for_each(|file| self.check_readable(role, file));
        self.check_secret_file(&listener.files[1], FindingLevel::Warn);
        self.check_address_family(&listener);

        let configured = self.ok_or_record(TOPIC, listener.configured_certificate());
        let served = listener.served_certificate().transpose();
        let served = served.unwrap_or_else(|error| {
            let what = format!("a handshake with the {role} fails: {error}");
            let remedy = format!("read the log of `dta {role}`");
            self.record(self.outage_level, TOPIC, what, remedy);
            None
        });

        let name = match role {
            ServerRole::Console => "the console's `tls_cert`",
            _ => "`tls_cert`",
        };
        let Some(configured) = configured else {
            return;
        };

        let is_served = (served.as_ref())
            .is_some_and(|it| it.chain.certificates() == configured.chain.certificates());
        if let Some(served) = served.filter(|_| !is_served) {
            let left = served.time_left();
            let (why, remedy) = match configured.regression_from(&served) {
                Some(worse) => (
                    format!("the new certificate {worse}"),
                    "run `dta certificate install` with the right files",
                ),
                None => (
                    "it has not loaded the new certificate".to_owned(),
                    "read its log, and reload it",
                ),
            };
            let what =
                format!("the {role} still serves an old certificate, with {left} left: {why}");
            self.warn(TOPIC, what, remedy);
        }

        self.check_trust(&configured, name, &listener, is_served);
    }

    /// Checks the certificate of a reverse proxy in front of the portal, at the address that browsers call.
    pub(super) fn check_reverse_proxy_certificate(&mut self, origin: &Origin) {
        let host = origin.host();
        let port = origin.url().port_or_known_default().unwrap_or(443);
        let name = host.clone();
        let handshake = move || {
            (name.as_str(), port)
                .to_socket_addrs()
                .ok()?
                .find_map(|it| fetch_served_chain(it, &name))
        };

        let origin = origin.as_str();
        let unreachable = || Err(io::Error::other("it is unreachable from this machine"));
        let served = match with_timeout(handshake)
            .flatten()
            .unwrap_or_else(unreachable)
        {
            Ok(chain) => ConfiguredCertificate::for_server(chain, Some(&host), &[]),
            Err(why) => {
                let what = format!("the certificate at {origin} is not checked: {why}");
                return self.suggest(TOPIC, what, "monitor the certificate from another machine");
            }
        };

        if let Some(concern) = served.warning() {
            let what = format!("the certificate at {origin} {concern}");
            return self.warn(TOPIC, what, "renew it at your reverse proxy");
        }
        let left = served.time_left();
        self.record_ok(
            TOPIC,
            format!("{origin} serves a certificate with {left} left"),
        );
    }

    fn check_trust(
        &mut self,
        certificate: &ConfiguredCertificate,
        name: &str,
        listener: &TlsListenerConfig,
        is_served: bool,
    ) {
        if let Some(fault) = certificate.fault_for_apple() {
            let what = format!("{name} {fault}, so Apple's devices refuse it");
            self.warn(TOPIC, what, RENEW_REMEDY);
        }
        if !self.check_validity(certificate, name, RENEW_REMEDY) {
            return;
        }
        if let Err(error) = listener.callers.cas() {
            let remedy = "put the certificate of the CA that callers trust into that file";
            return self.warn(TOPIC, error_chain(&error), remedy);
        }

        let chain = &certificate.chain;
        let anchor = chain.anchor();
        let file = &listener.callers.ca_file;
        let trusted = match certificate.trust {
            ChainTrust::PrivateCa => format!(
                "callers who trust {} accept it",
                file.file_name().unwrap_or_default().display()
            ),
            _ if self.has_file(file) => {
                let what = format!(
                    "{name} is from {anchor}, so callers who trust {} refuse it",
                    file.display()
                );
                let remedy = "run `dta certificate install` with the whole chain. If callers trust another CA now, add --ca-file and --force";
                return self.warn(TOPIC, what, remedy);
            }
            ChainTrust::Public => "it is from a public CA".to_owned(),
            // A console often has the portal's CA.
            _ if is_trusted(chain, Some(&self.directory.join(CA_FILE))).unwrap_or(false) => {
                format!("callers who trust {CA_FILE} accept it")
            }
            _ if chain.is_leaf_only() => {
                let what = format!(
                    "{name} is missing the certificate of its issuer {anchor}, so only callers who trust that CA directly accept it"
                );
                return self.warn(TOPIC, what, "append the certificates of its CA to the file");
            }
            _ => format!("callers must trust {anchor}"),
        };

        let how = if is_served { "is served, and " } else { "" };
        self.record_ok(
            TOPIC,
            format!(
                "{name} {how}has {} left; {trusted}",
                certificate.time_left()
            ),
        );
    }

    /// Reports what is wrong with the certificate, and returns whether it is valid and not yet due for renewal.
    fn check_validity(
        &mut self,
        certificate: &ConfiguredCertificate,
        name: &str,
        remedy: &str,
    ) -> bool {
        if let Some(surplus) = certificate.unused_certificates_warning() {
            self.warn(
                TOPIC,
                format!("{name} {surplus}"),
                "put the right chain into the file",
            );
        }

        let Some(concern) = certificate.warning() else {
            return true;
        };
        let level = certificate
            .fault()
            .map_or(FindingLevel::Warn, |_| FindingLevel::Fail);
        self.record(level, TOPIC, format!("{name} {concern}"), remedy);
        false
    }
}
