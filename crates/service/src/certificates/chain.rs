//! A certificate chain: its order, its faults, its end, and whether a renewal is worse than what is being served.

use std::sync::Arc;
use std::time::Duration;

use base::time::unix_seconds;
use rustls::client::{verify_server_cert_signed_by_trust_anchor, verify_server_name};
use rustls::crypto::aws_lc_rs::default_provider;
use rustls::server::ParsedCertificate;
use rustls::{CertificateError, RootCertStore};
use rustls_pki_types::{CertificateDer, ServerName, UnixTime};
use x509_parser::prelude::{FromDer, ParsedExtension, X509Certificate, X509Name, X509Version};

const DAY: i64 = 86_400;
const WARNING_DAYS: i64 = 14;
/// Apple's rules (support.apple.com/103769) hold for certificates that begin after 1 July 2019.
const APPLE_SINCE: i64 = 1_561_939_200;
const APPLE_MOST_DAYS: i64 = 825;

/// The subject or the issuer of a certificate.
#[derive(Clone, Debug)]
struct Party {
    /// For people.
    name: String,
    der: Vec<u8>,
    /// A CA may keep its name when it changes its key.
    key_id: Option<Vec<u8>>,
}

impl Party {
    fn new(name: &X509Name<'_>, key_id: Option<&[u8]>) -> Self {
        Self {
            name: name.to_string().escape_debug().to_string(),
            der: name.as_raw().to_vec(),
            key_id: key_id.map(<[u8]>::to_vec),
        }
    }

    fn is(&self, other: &Self) -> bool {
        let ids = self.key_id.as_ref().zip(other.key_id.as_ref());
        self.der == other.der && ids.is_none_or(|(one, other)| one == other)
    }
}

/// One certificate of a chain.
#[derive(Clone, Debug)]
struct Link {
    der: CertificateDer<'static>,
    subject: Party,
    issuer: Party,
    public_key: Vec<u8>,
    begins: i64,
    ends: i64,
    /// `None` for version 1, which cannot say so. Some old roots are of that version.
    is_ca: Option<bool>,
    /// `None` if it names no purposes, and so serves any.
    is_for_servers: Option<bool>,
}

impl Link {
    fn of(der: &CertificateDer<'static>) -> Option<Self> {
        let (_, parsed) = X509Certificate::from_der(der).ok()?;
        let (mut own_id, mut issuers_id) = (None, None);
        for extension in parsed.extensions() {
            match extension.parsed_extension() {
                ParsedExtension::SubjectKeyIdentifier(id) => own_id = Some(id.0),
                ParsedExtension::AuthorityKeyIdentifier(id) => {
                    issuers_id = id.key_identifier.as_ref().map(|id| id.0);
                }
                _ => {}
            }
        }
        if parsed.subject() == parsed.issuer() {
            issuers_id = issuers_id.or(own_id);
        }
        let purposes = parsed.extended_key_usage().ok().flatten();
        Some(Self {
            der: der.clone(),
            subject: Party::new(parsed.subject(), own_id),
            issuer: Party::new(parsed.issuer(), issuers_id),
            public_key: parsed.public_key().subject_public_key.data.to_vec(),
            begins: parsed.validity().not_before.timestamp(),
            ends: parsed.validity().not_after.timestamp(),
            is_ca: (parsed.version() == X509Version::V3).then(|| parsed.is_ca()),
            is_for_servers: purposes.map(|purposes| purposes.value.server_auth),
        })
    }

    fn is_self_signed(&self) -> bool {
        self.issuer.is(&self.subject)
    }

    fn is_issued_by(&self, other: &Self) -> bool {
        !self.is_self_signed() && self.issuer.is(&other.subject)
    }
}

/// A leaf, followed by its issuers and theirs.
#[derive(Clone, Debug)]
pub struct Chain {
    links: Vec<Link>,
    /// The subjects of the file's other certificates.
    left_out: Vec<String>,
}

impl Chain {
    /// Finds the chain of the certificate that has this public key, in certificates of any order. Of several such
    /// leaves it takes the one that ends last.
    pub fn of_key(all: &[CertificateDer<'static>], public_key_info: &[u8]) -> Option<Self> {
        let (_, key) = x509_parser::x509::SubjectPublicKeyInfo::from_der(public_key_info).ok()?;
        let mut links = Vec::from_iter(all.iter().filter_map(Link::of));
        let leaves = links.iter().enumerate();
        let leaves = leaves.filter(|(_, link)| link.public_key == *key.subject_public_key.data);
        let (leaf, _) = leaves.max_by_key(|(_, link)| (link.begins <= now(), link.ends))?;
        Some(Self::from_leaf(links.remove(leaf), links))
    }

    /// The chain that a server has sent, which begins with its leaf.
    pub fn as_sent(all: &[CertificateDer<'static>]) -> Option<Self> {
        let (leaf, others) = all.split_first()?;
        let others = others.iter().filter_map(Link::of).collect();
        Some(Self::from_leaf(Link::of(leaf)?, others))
    }

    /// The certificate of a CA file that ends last.
    pub(super) fn of_anchors(all: &[CertificateDer<'static>]) -> Option<Self> {
        let last = all.iter().filter_map(Link::of).max_by_key(|one| one.ends)?;
        Some(Self::from_leaf(last, Vec::new()))
    }

    fn from_leaf(leaf: Link, mut others: Vec<Link>) -> Self {
        let (mut links, mut next) = (vec![leaf], 0);
        while let Some(link) = links.get(next) {
            let issuers = Vec::from_iter(others.extract_if(.., |one| link.is_issued_by(one)));
            links.extend(issuers);
            next += 1;
        }
        let left_out = others.into_iter().map(|one| one.subject.name).collect();
        Self { links, left_out }
    }

    pub fn certificates(&self) -> Vec<CertificateDer<'static>> {
        self.links.iter().map(|link| link.der.clone()).collect()
    }

    pub fn covers(&self, host: &str) -> bool {
        let leaf = ParsedCertificate::try_from(&self.leaf().der).ok();
        let pair = leaf.zip(ServerName::try_from(host).ok());
        pair.is_some_and(|(leaf, name)| verify_server_name(&leaf, &name).is_ok())
    }

    /// Whether a caller who trusts these CAs, or else the public ones, knows this chain's issuer. Dates do not count.
    pub fn is_under(&self, cas: Option<&[CertificateDer<'static>]>) -> bool {
        let mut roots = RootCertStore::empty();
        match cas {
            Some(cas) => drop(roots.add_parsable_certificates(cas.iter().cloned())),
            None => roots.extend(webpki_roots::TLS_SERVER_ROOTS.iter().cloned()),
        }
        match self.verify(&roots) {
            Ok(()) => true,
            // The leaf's own faults show before any issuer is looked for.
            Err(_) if self.flaw().is_some() => cas.is_some_and(|cas| {
                let cas = Vec::from_iter(cas.iter().filter_map(Link::of));
                cas.iter().any(|ca| self.leads_to(&ca.subject))
            }),
            Err(_) => false,
        }
    }

    /// The name of the CA that a caller must trust.
    pub fn anchor(&self) -> &str {
        &self.tops().last().unwrap_or(self.leaf()).issuer.name
    }

    /// Whether it is only a leaf, which somebody else has signed.
    pub fn is_bare(&self) -> bool {
        self.links.len() == 1 && !self.leaf().is_self_signed()
    }

    fn leaf(&self) -> &Link {
        &self.links[0]
    }

    /// The certificates whose issuers do not follow them.
    fn tops(&self) -> impl Iterator<Item = &Link> {
        let links = self.links.iter().enumerate();
        links
            .filter(|(at, link)| !self.links[at + 1..].iter().any(|it| link.is_issued_by(it)))
            .map(|(_, link)| link)
    }

    fn leads_to(&self, ca: &Party) -> bool {
        self.links.iter().any(|link| link.issuer.is(ca))
    }

    /// The certificate whose end is the chain's end. A CA may have several certificates, and a caller needs only one.
    fn first_to_end(&self) -> &Link {
        let mut ending = Vec::from_iter(&self.links);
        for (at, link) in self.links.iter().enumerate().rev() {
            let issuers = (at + 1..ending.len()).filter(|it| link.is_issued_by(&self.links[*it]));
            let best = issuers.map(|it| ending[it]).max_by_key(|one| one.ends);
            ending[at] = best.filter(|best| best.ends < link.ends).unwrap_or(link);
        }
        ending[0]
    }

    /// An issuer that is not valid yet, and for which no other certificate of its CA stands in.
    fn early_issuer(&self) -> Option<&Link> {
        let mut early =
            Vec::from_iter((self.links.iter()).map(|link| (link.begins > now()).then_some(link)));
        for (at, link) in self.links.iter().enumerate().rev() {
            let issuers = (at + 1..early.len()).filter(|it| link.is_issued_by(&self.links[*it]));
            let best = issuers.map(|it| early[it]).min_by_key(Option::is_some);
            early[at] = early[at].or(best.flatten());
        }
        early[0]
    }

    /// Verifies the chain as our client does, at a time when it is valid.
    fn verify(&self, roots: &RootCertStore) -> Result<(), rustls::Error> {
        let time = now().max(self.leaf().begins).min(self.first_to_end().ends);
        verify_server_cert_signed_by_trust_anchor(
            &ParsedCertificate::try_from(&self.leaf().der)?,
            roots,
            &self.certificates()[1..],
            UnixTime::since_unix_epoch(Duration::from_secs(time.max(0).cast_unsigned())),
            default_provider().signature_verification_algorithms.all,
        )
    }

    /// Why a caller would refuse it from a server, at any time and whatever CA it trusts.
    fn flaw(&self) -> Option<String> {
        if self.leaf().is_ca == Some(true) {
            return Some("is a CA's certificate (CA:TRUE), which no server may use".to_owned());
        }
        if self.leaf().is_for_servers == Some(false) {
            return Some("is not for servers: its extended key usage lacks serverAuth".to_owned());
        }
        if let Some(issuer) = self.links[1..]
            .iter()
            .find(|link| link.is_ca == Some(false))
        {
            return Some(format!(
                "has an issuer that is no CA: {}",
                issuer.subject.name
            ));
        }
        if self.is_bare() {
            return None;
        }
        let mut roots = RootCertStore::empty();
        roots.add_parsable_certificates(self.tops().map(|link| link.der.clone()));
        match self.verify(&roots).err()? {
            rustls::Error::InvalidCertificate(
                CertificateError::ExpiredContext { .. }
                | CertificateError::NotValidYetContext { .. }
                | CertificateError::Expired,
            ) => None,
            rustls::Error::InvalidCertificate(CertificateError::BadSignature) => {
                Some("has a chain whose CA has not signed the certificate below it".to_owned())
            }
            other => Some(format!("has a chain that callers refuse ({other})")),
        }
    }
}

/// A chain in its place in a configuration.
#[derive(Clone, Debug)]
pub struct Certificate {
    /// The configuration key that names it.
    pub key: &'static str,
    pub chain: Arc<Chain>,
    /// What is wrong with it at any time.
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
    /// The key of a public listener's chain. Only such a chain is judged as a server's.
    pub const PUBLIC: &str = "tls_cert";

    /// `host` is the name that it should have.
    pub fn new(key: &'static str, chain: Chain, host: Option<&str>) -> Self {
        let lacks = host.filter(|host| !chain.covers(host));
        let lacks = lacks.map(|host| format!("is not valid for the name {host}"));
        Self {
            key,
            flaw: lacks.or_else(|| (key == Self::PUBLIC).then(|| chain.flaw())?),
            chain: Arc::new(chain),
        }
    }

    /// Until the first certificate of the chain ends.
    pub(super) fn seconds_left(&self) -> i64 {
        self.chain.first_to_end().ends - now()
    }

    pub fn days_left(&self) -> i64 {
        self.seconds_left() / DAY
    }

    /// Why peers would refuse the certificate.
    pub fn fault(&self) -> Option<String> {
        if self.seconds_left() < 0 {
            Some(self.ending("has expired"))
        } else if self.chain.leaf().begins > now() {
            Some("is not valid yet".to_owned())
        } else if let Some(issuer) = self.chain.early_issuer() {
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
            (leaf.ends - leaf.begins > APPLE_MOST_DAYS * DAY)
                .then(|| format!("is valid for more than {APPLE_MOST_DAYS} days"))
        }
    }

    /// The certificate's fault, or a warning that it expires soon. The text changes once a day.
    pub fn concern(&self) -> Option<String> {
        self.fault().or_else(|| match self.days_left() {
            0 => Some(self.ending("expires within a day")),
            days @ ..WARNING_DAYS => {
                Some(self.ending(&format!("expires within {} days", days + 1)))
            }
            _ => None,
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

    /// Why callers who accept `served` might refuse this one, or would soon.
    pub fn worse_than(&self, served: &Self) -> Option<Worse> {
        if served.fault().is_some() {
            return None;
        }
        if let Some(fault) = self.fault() {
            return Some(Worse::Faulty(fault));
        }
        let (new, old) = (&self.chain, &served.chain);
        let keeps_the_ca = old.tops().any(|top| new.leads_to(&top.issuer));
        if !(keeps_the_ca || new.is_under(None) && old.is_under(None)) {
            let between = || old.links[1..].iter().filter(|link| !link.is_self_signed());
            let stops_short = between().any(|link| new.leads_to(&link.subject))
                || new.is_bare() && between().next().is_some();
            let (new, old) = (new.anchor().to_owned(), old.anchor().to_owned());
            return Some(match stops_short {
                true => Worse::Incomplete(new),
                false => Worse::OtherCa { new, old },
            });
        }
        let is_sooner = self.seconds_left() < served.seconds_left();
        self.concern().filter(|_| is_sooner).map(Worse::EndsSooner)
    }

    /// Says `what` of the certificate that ends first.
    fn ending(&self, what: &str) -> String {
        match self.chain.first_to_end() {
            link if link.der == self.chain.leaf().der => what.to_owned(),
            link => format!("has an issuer, {}, that {what}", link.subject.name),
        }
    }
}

fn now() -> i64 {
    unix_seconds().cast_signed()
}
