//! Validates a chain as our client would, and decides whether a renewal may replace what is being served.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use base::plural::pluralise;
use rustls_pki_types::CertificateDer;

use super::chain::{CertificateChain, now};
use super::read_certificates;
use crate::tls::{PemFileSetting, TlsError};

/// Beside the configuration of a proxy or a portal: the private CA that its callers trust.
pub const CA_FILE: &str = "ca.pem";
/// A console shares the portal's directory, and may have another CA.
const CONSOLE_CA_FILE: &str = "console-tls-ca.pem";

const HOUR: i64 = 3_600;
const DAY: i64 = 24 * HOUR;
const MAX_WARNING_SECONDS: i64 = 14 * DAY;
/// Apple's rules (support.apple.com/103769) hold for certificates that begin after 1 July 2019.
const APPLE_SINCE: i64 = 1_561_939_200;
const APPLE_MAX_DAYS: i64 = 825;

/// What the callers of a public listener expect of its certificate.
#[derive(Clone, Debug)]
pub struct CertificateRequirements {
    /// `None` for a portal that does not know its verifier's settings.
    pub host: Option<String>,
    /// The file of the private CAs that they trust. It need not exist.
    pub ca_file: PathBuf,
}

impl CertificateRequirements {
    /// The requirements for the proxy or the portal that has this configuration file.
    pub fn for_public_server(config: &Path, host: Option<String>) -> Self {
        Self {
            host,
            ca_file: config.with_file_name(CA_FILE),
        }
    }

    /// The requirements for the console that has this configuration file. The console may have a CA of its own.
    pub fn for_console(config: &Path, host: Option<String>) -> Self {
        Self {
            host,
            ca_file: config.with_file_name(CONSOLE_CA_FILE),
        }
    }

    pub fn cas(&self) -> Result<Vec<CertificateDer<'static>>, TlsError> {
        if !self.ca_file.exists() {
            return Ok(Vec::new());
        }
        read_certificates(PemFileSetting {
            key: "--ca-file",
            path: &self.ca_file,
        })
    }

    /// Validates a chain. A damaged file of CAs stops no service; the doctor reports it.
    pub fn validate(&self, chain: &CertificateChain) -> ConfiguredCertificate {
        ConfiguredCertificate::for_server(
            chain.clone(),
            self.host.as_deref(),
            &self.cas().unwrap_or_default(),
        )
    }
}

/// Under which CAs a chain verifies.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ChainTrust {
    /// The private CAs that the operator has named.
    PrivateCa,
    Public,
    Unknown,
}

/// A chain that a configuration names, with the result of its validation.
#[derive(Clone, Debug)]
pub struct ConfiguredCertificate {
    /// The configuration key that names it.
    pub key: &'static str,
    pub chain: Arc<CertificateChain>,
    pub trust: ChainTrust,
    /// The part of the chain that callers look at.
    path: Arc<CertificateChain>,
    /// What is wrong with the chain, apart from its dates.
    flaw: Option<String>,
}

/// Why a renewal should not take the place of what is being served. Each message follows "the new certificate".
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RenewalRegression {
    #[error("{0}")]
    Faulty(String),
    #[error("does not include the certificate of its issuer {0}")]
    Incomplete(String),
    /// This one and the next may be what the operator wants.
    #[error("is from {new}, but callers trust another CA: {old}")]
    OtherCa { new: String, old: String },
    #[error("{0}, which is before the old certificate expires")]
    ExpiresSooner(String),
}

impl RenewalRegression {
    /// Whether no operator can want such a renewal.
    pub fn is_a_fault(&self) -> bool {
        matches!(self, Self::Faulty(_) | Self::Incomplete(_))
    }
}

impl ConfiguredCertificate {
    /// The configuration key of a public listener's chain. Only such a chain is validated as a server's.
    pub const PUBLIC_CONFIG_KEY: &str = "tls_cert";

    /// A chain for the link between proxy and authority, whose ends verify each other in their handshake. Only the
    /// dates count here.
    pub(super) fn for_link(key: &'static str, chain: CertificateChain) -> Self {
        let chain = Arc::new(chain);
        Self {
            key,
            trust: ChainTrust::Unknown,
            path: Arc::clone(&chain),
            flaw: None,
            chain,
        }
    }

    /// Verifies the chain for callers who ask for `host`, and trust `cas` or else the public CAs.
    pub fn for_server(
        chain: CertificateChain,
        host: Option<&str>,
        cas: &[CertificateDer<'static>],
    ) -> Self {
        let (trust, path, flaw) = if let Some(path) = chain.verified_path(Some(cas)) {
            (ChainTrust::PrivateCa, path, None)
        } else if let Some(path) = chain.verified_path(None) {
            (ChainTrust::Public, path, None)
        } else {
            (
                ChainTrust::Unknown,
                chain.clone(),
                chain.explain_failure(cas),
            )
        };

        let lacks = host.filter(|host| !chain.covers(host));
        let lacks = lacks.map(|host| format!("is not valid for the name {host}"));
        Self {
            key: Self::PUBLIC_CONFIG_KEY,
            chain: Arc::new(chain),
            trust,
            path: Arc::new(path),
            flaw: lacks.or(flaw),
        }
    }

    /// Seconds until the first certificate of the chain expires.
    pub(super) fn seconds_left(&self) -> i64 {
        self.path.first_to_expire().not_after - now()
    }

    pub fn days_left(&self) -> i64 {
        self.seconds_left() / DAY
    }

    /// Such as "89 days" or "23 hours".
    pub fn time_left(&self) -> String {
        match self.days_left() {
            2.. => format!("{} days", self.days_left()),
            _ => pluralise(self.seconds_left().max(0) / HOUR, "hour"),
        }
    }

    /// With less time left than this, the renewal is late. A timer that renews after two thirds of a certificate's life
    /// never lets that happen.
    pub(super) fn warning_seconds(&self) -> i64 {
        let life = self
            .path
            .leaf()
            .lifetime_seconds()
            .max(self.path.first_to_expire().lifetime_seconds());
        MAX_WARNING_SECONDS.min(life / 4)
    }

    /// Why peers would refuse the certificate.
    pub fn fault(&self) -> Option<String> {
        if self.seconds_left() < 0 {
            Some(self.describe_expiry("has expired"))
        } else if self.chain.leaf().not_before > now() {
            Some("is not valid yet".to_owned())
        } else if let Some(issuer) = self.path.not_yet_valid_issuer() {
            let name = &issuer.subject.name;
            Some(format!("has an issuer, {name}, that is not valid yet"))
        } else {
            self.flaw.clone()
        }
    }

    /// Why Apple's devices would refuse it from a server, although other peers accept it.
    pub fn fault_for_apple(&self) -> Option<String> {
        let leaf = self.chain.leaf();
        if leaf.not_before < APPLE_SINCE {
            None
        } else if leaf.is_for_servers.is_none() {
            Some("lacks the extended key usage serverAuth".to_owned())
        } else {
            (leaf.lifetime_seconds() > APPLE_MAX_DAYS * DAY)
                .then(|| format!("is valid for more than {APPLE_MAX_DAYS} days"))
        }
    }

    /// The certificate's fault, or a warning that it expires soon. The text changes once a day.
    pub fn warning(&self) -> Option<String> {
        self.fault().or_else(|| match self.days_left() {
            _ if self.seconds_left() >= self.warning_seconds() => None,
            0 => Some(self.describe_expiry("expires within a day")),
            days => Some(
                self.describe_expiry(&format!("expires within {}", pluralise(days + 1, "day"))),
            ),
        })
    }

    /// Names the file's certificates that are not served.
    pub fn unused_certificates_warning(&self) -> Option<String> {
        let (first, others) = self.chain.left_out.split_first()?;
        let more = match others.len() {
            0 => String::new(),
            count => format!(" and {count} more"),
        };
        Some(format!(
            "contains items that are not part of its chain and are not served: {first}{more}"
        ))
    }

    /// Why callers who accept `served` might refuse this one, or would soon. Both were validated for the same callers.
    ///
    /// Nothing is worse than a certificate that nobody accepts, but its chain still shows which issuer a renewal lacks.
    pub fn regression_from(&self, served: &Self) -> Option<RenewalRegression> {
        let has_callers = served.fault().is_none();
        if let Some(fault) = self.fault() {
            return has_callers.then_some(RenewalRegression::Faulty(fault));
        }

        let is_trusted = match (self.trust, served.trust) {
            (ChainTrust::PrivateCa, _) | (ChainTrust::Public, ChainTrust::Public) => true,
            // Nobody has named the private CA, so there is no key to verify with. Its name is all that is known.
            (ChainTrust::Unknown, ChainTrust::Unknown) => self.chain.shares_ca_with(&served.chain),
            _ => false,
        };
        if !is_trusted {
            let new = self.chain.anchor().to_owned();
            if self.trust == ChainTrust::Unknown
                && served
                    .path
                    .intermediates()
                    .any(|ca| self.chain.stops_below(ca))
            {
                return Some(RenewalRegression::Incomplete(new));
            }

            let old = served.path.anchor().to_owned();
            return has_callers.then_some(RenewalRegression::OtherCa { new, old });
        }

        let is_sooner = has_callers && self.seconds_left() < served.seconds_left();
        self.warning()
            .filter(|_| is_sooner)
            .map(RenewalRegression::ExpiresSooner)
    }

    /// Says `what` of the certificate that ends first.
    fn describe_expiry(&self, what: &str) -> String {
        match self.path.first_to_expire() {
            link if link.der == self.chain.leaf().der => what.to_owned(),
            link => format!("has an issuer, {}, that {what}", link.subject.name),
        }
    }
}
