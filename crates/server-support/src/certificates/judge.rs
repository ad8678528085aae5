//! Validates a chain as our client would, and decides whether a renewal may replace what is being served.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use base::words::counted;
use rustls_pki_types::CertificateDer;

use super::chain::{Chain, now};
use super::read_certificates;
use crate::tls::{Pem, TlsError};

/// Beside the configuration of a proxy or a portal: the private CA that its callers trust.
pub const CA_FILE: &str = "ca.pem";
/// A console shares the portal's directory, and may have another CA.
const CONSOLE_CA_FILE: &str = "console-tls-ca.pem";

const HOUR: i64 = 3_600;
const DAY: i64 = 24 * HOUR;
const LONGEST_WARNING: i64 = 14 * DAY;
/// Apple's rules (support.apple.com/103769) hold for certificates that begin after 1 July 2019.
const APPLE_SINCE: i64 = 1_561_939_200;
const APPLE_MOST_DAYS: i64 = 825;

/// What the callers of a public listener expect of its certificate.
#[derive(Clone, Debug)]
pub struct Callers {
    /// `None` for a portal that does not know its verifier's settings.
    pub host: Option<String>,
    /// The file of the private CAs that they trust. It need not exist.
    pub ca_file: PathBuf,
}

impl Callers {
    /// The requirements for the process that has this configuration file.
    pub fn of(role: &str, config: &Path, host: Option<String>) -> Self {
        let name = if role == "console" {
            CONSOLE_CA_FILE
        } else {
            CA_FILE
        };
        Self {
            host,
            ca_file: config.with_file_name(name),
        }
    }

    pub fn cas(&self) -> Result<Vec<CertificateDer<'static>>, TlsError> {
        if !self.ca_file.exists() {
            return Ok(Vec::new());
        }
        read_certificates(Pem {
            key: "--ca-file",
            path: &self.ca_file,
        })
    }

    /// Validates a chain. A damaged file of CAs stops no service; the doctor reports it.
    pub fn judge(&self, chain: &Chain) -> Certificate {
        Certificate::of_server(
            chain.clone(),
            self.host.as_deref(),
            &self.cas().unwrap_or_default(),
        )
    }
}

/// Under which CAs a chain verifies.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Trust {
    /// The private CAs that the operator has named.
    Named,
    Public,
    Unknown,
}

/// A chain that a configuration names, with the result of its validation.
#[derive(Clone, Debug)]
pub struct Certificate {
    /// The configuration key that names it.
    pub key: &'static str,
    pub chain: Arc<Chain>,
    pub trust: Trust,
    /// The part of the chain that callers look at.
    path: Arc<Chain>,
    /// What is wrong with the chain, apart from its dates.
    flaw: Option<String>,
}

/// Why a renewal should not take the place of what is being served. Each message follows "the new certificate".
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Worse {
    #[error("{0}")]
    Faulty(String),
    #[error("lacks the certificate of its issuer {0}")]
    Incomplete(String),
    /// This one and the next may be what the operator wants.
    #[error("is from {new}, but callers trust another CA: {old}")]
    OtherCa { new: String, old: String },
    #[error("{0}, which is before the old one does")]
    EndsSooner(String),
}

impl Worse {
    /// Whether no operator can want such a renewal.
    pub fn is_a_fault(&self) -> bool {
        matches!(self, Self::Faulty(_) | Self::Incomplete(_))
    }
}

impl Certificate {
    /// The configuration key of a public listener's chain. Only such a chain is validated as a server's.
    pub const PUBLIC: &str = "tls_cert";

    /// A chain for the link between proxy and authority, whose ends verify each other in their handshake. Only the
    /// dates count here.
    pub(super) fn of_link(key: &'static str, chain: Chain) -> Self {
        let chain = Arc::new(chain);
        Self {
            key,
            trust: Trust::Unknown,
            path: Arc::clone(&chain),
            flaw: None,
            chain,
        }
    }

    /// Verifies the chain for callers who ask for `host`, and trust `cas` or else the public CAs.
    pub fn of_server(chain: Chain, host: Option<&str>, cas: &[CertificateDer<'static>]) -> Self {
        let (trust, path, flaw) = if let Some(path) = chain.verified(Some(cas)) {
            (Trust::Named, path, None)
        } else if let Some(path) = chain.verified(None) {
            (Trust::Public, path, None)
        } else {
            (Trust::Unknown, chain.clone(), chain.flaw(cas))
        };

        let lacks = host.filter(|host| !chain.covers(host));
        let lacks = lacks.map(|host| format!("is not valid for the name {host}"));
        Self {
            key: Self::PUBLIC,
            chain: Arc::new(chain),
            trust,
            path: Arc::new(path),
            flaw: lacks.or(flaw),
        }
    }

    /// Seconds until the first certificate of the chain expires.
    pub(super) fn seconds_left(&self) -> i64 {
        self.path.first_to_end().ends - now()
    }

    pub fn days_left(&self) -> i64 {
        self.seconds_left() / DAY
    }

    /// Such as "89 days" or "23 hours".
    pub fn time_left(&self) -> String {
        match self.days_left() {
            2.. => format!("{} days", self.days_left()),
            _ => counted(self.seconds_left().max(0) / HOUR, "hour"),
        }
    }

    /// With less time left than this, the renewal is late. A timer that renews after two thirds of a certificate's life
    /// never lets that happen.
    pub(super) fn warning_seconds(&self) -> i64 {
        let life = self.path.leaf().life().max(self.path.first_to_end().life());
        LONGEST_WARNING.min(life / 4)
    }

    /// Why peers would refuse the certificate.
    pub fn fault(&self) -> Option<String> {
        if self.seconds_left() < 0 {
            Some(self.ending("has expired"))
        } else if self.chain.leaf().begins > now() {
            Some("is not valid yet".to_owned())
        } else if let Some(issuer) = self.path.early_issuer() {
            let name = &issuer.subject.name;
            Some(format!("has an issuer, {name}, that is not valid yet"))
        } else {
            self.flaw.clone()
        }
    }

    /// Why Apple's devices would refuse it from a server, although other peers accept it.
    pub fn fault_for_apple(&self) -> Option<String> {
        let leaf = self.chain.leaf();
        if leaf.begins < APPLE_SINCE {
            None
        } else if leaf.is_for_servers.is_none() {
            Some("lacks the extended key usage serverAuth".to_owned())
        } else {
            (leaf.life() > APPLE_MOST_DAYS * DAY)
                .then(|| format!("is valid for more than {APPLE_MOST_DAYS} days"))
        }
    }

    /// The certificate's fault, or a warning that it expires soon. The text changes once a day.
    pub fn concern(&self) -> Option<String> {
        self.fault().or_else(|| match self.days_left() {
            _ if self.seconds_left() >= self.warning_seconds() => None,
            0 => Some(self.ending("expires within a day")),
            days => Some(self.ending(&format!("expires within {}", counted(days + 1, "day")))),
        })
    }

    /// Names the file's certificates that are not served.
    pub fn surplus(&self) -> Option<String> {
        let (first, others) = self.chain.left_out.split_first()?;
        let more = match others.len() {
            0 => String::new(),
            count => format!(" and {count} more"),
        };
        Some(format!(
            "holds what is no part of its chain, and is not served: {first}{more}"
        ))
    }

    /// Why callers who accept `served` might refuse this one, or would soon. Both were validated for the same callers.
    ///
    /// Nothing is worse than a certificate that nobody accepts, but its chain still shows which issuer a renewal lacks.
    pub fn worse_than(&self, served: &Self) -> Option<Worse> {
        let has_callers = served.fault().is_none();
        if let Some(fault) = self.fault() {
            return has_callers.then_some(Worse::Faulty(fault));
        }

        let is_trusted = match (self.trust, served.trust) {
            (Trust::Named, _) | (Trust::Public, Trust::Public) => true,
            // Nobody has named the private CA, so there is no key to verify with. Its name is all that is known.
            (Trust::Unknown, Trust::Unknown) => self.chain.names_the_ca_of(&served.chain),
            _ => false,
        };
        if !is_trusted {
            let new = self.chain.anchor().to_owned();
            if self.trust == Trust::Unknown
                && served
                    .path
                    .intermediates()
                    .any(|ca| self.chain.stops_below(ca))
            {
                return Some(Worse::Incomplete(new));
            }

            let old = served.path.anchor().to_owned();
            return has_callers.then_some(Worse::OtherCa { new, old });
        }

        let is_sooner = has_callers && self.seconds_left() < served.seconds_left();
        self.concern().filter(|_| is_sooner).map(Worse::EndsSooner)
    }

    /// Says `what` of the certificate that ends first.
    fn ending(&self, what: &str) -> String {
        match self.path.first_to_end() {
            link if link.der == self.chain.leaf().der => what.to_owned(),
            link => format!("has an issuer, {}, that {what}", link.subject.name),
        }
    }
}
