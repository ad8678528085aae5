//! A certificate chain: its order, its expiry, and whether our client would accept it.

use std::time::Duration;

use base::time::unix_seconds;
use rustls::client::{verify_server_cert_signed_by_trust_anchor, verify_server_name};
use rustls::crypto::aws_lc_rs::default_provider;
use rustls::server::ParsedCertificate;
use rustls::{CertificateError, RootCertStore};
use rustls_pki_types::{CertificateDer, ServerName, UnixTime};
use x509_parser::prelude::{FromDer, ParsedExtension, X509Certificate, X509Name, X509Version};

const BAD_SIGNATURE: &str = "has a chain in which a certificate is not signed by its stated issuer";

/// The subject or the issuer of a certificate.
#[derive(Clone, Debug)]
pub(super) struct CertificateName {
    /// The distinguished name, escaped for display.
    pub(super) name: String,
    der: Vec<u8>,
    /// A CA may keep its name when it changes its key.
    key_id: Option<Vec<u8>>,
}

impl CertificateName {
    fn new(name: &X509Name<'_>, key_id: Option<&[u8]>) -> Self {
        Self {
            name: name.to_string().escape_debug().to_string(),
            der: name.as_raw().to_vec(),
            key_id: key_id.map(<[u8]>::to_vec),
        }
    }

    fn matches(&self, other: &Self) -> bool {
        let ids = self.key_id.as_ref().zip(other.key_id.as_ref());
        self.der == other.der && ids.is_none_or(|(one, other)| one == other)
    }
}

/// One certificate of a chain.
#[derive(Clone, Debug)]
pub(super) struct ChainCertificate {
    pub(super) der: CertificateDer<'static>,
    pub(super) subject: CertificateName,
    issuer: CertificateName,
    public_key: Vec<u8>,
    pub(super) not_before: i64,
    pub(super) not_after: i64,
    /// `None` for version 1, which cannot say so. Some old roots are of that version.
    is_ca: Option<bool>,
    /// `None` if it names no purposes, and so serves any.
    pub(super) is_for_servers: Option<bool>,
}

impl ChainCertificate {
    fn parse(der: &CertificateDer<'static>) -> Option<Self> {
        let (_, parsed) = X509Certificate::from_der(der).ok()?;

        let mut own_id = None;
        let mut issuers_id = None;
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
            subject: CertificateName::new(parsed.subject(), own_id),
            issuer: CertificateName::new(parsed.issuer(), issuers_id),
            public_key: parsed.public_key().subject_public_key.data.to_vec(),
            not_before: parsed.validity().not_before.timestamp(),
            not_after: parsed.validity().not_after.timestamp(),
            is_ca: (parsed.version() == X509Version::V3).then(|| parsed.is_ca()),
            is_for_servers: purposes.map(|purposes| purposes.value.server_auth),
        })
    }

    pub(super) fn lifetime_seconds(&self) -> i64 {
        self.not_after - self.not_before
    }

    fn is_self_signed(&self) -> bool {
        self.issuer.matches(&self.subject)
    }

    fn is_issued_by(&self, other: &Self) -> bool {
        !self.is_self_signed() && self.issuer.matches(&other.subject)
    }
}

/// A leaf, followed by its issuers and theirs.
#[derive(Clone, Debug)]
pub struct CertificateChain {
    links: Vec<ChainCertificate>,
    /// The subjects of the file's other certificates.
    pub(super) left_out: Vec<String>,
}

impl CertificateChain {
    /// Finds the chain of the certificate that has this public key, in certificates of any order. Of several such
    /// leaves it takes the one that ends last.
    pub fn for_key(all: &[CertificateDer<'static>], public_key_info: &[u8]) -> Option<Self> {
        let (_, key) = x509_parser::x509::SubjectPublicKeyInfo::from_der(public_key_info).ok()?;
        let mut links = Vec::from_iter(all.iter().filter_map(ChainCertificate::parse));
        let leaves = links.iter().enumerate();
        let leaves = leaves.filter(|(_, link)| link.public_key == *key.subject_public_key.data);
        let (leaf, _) =
            leaves.max_by_key(|(_, link)| (link.not_before <= now(), link.not_after))?;
        Some(Self::from_leaf(links.remove(leaf), links))
    }

    /// The chain that a server has sent, which begins with its leaf.
    pub fn from_peer(all: &[CertificateDer<'static>]) -> Option<Self> {
        let (leaf, others) = all.split_first()?;
        let others = others.iter().filter_map(ChainCertificate::parse).collect();
        Some(Self::from_leaf(ChainCertificate::parse(leaf)?, others))
    }

    /// The certificate of a CA file that ends last.
    pub(super) fn from_anchors(all: &[CertificateDer<'static>]) -> Option<Self> {
        let last = all
            .iter()
            .filter_map(ChainCertificate::parse)
            .max_by_key(|one| one.not_after)?;
        Some(Self::from_leaf(last, Vec::new()))
    }

    fn from_leaf(leaf: ChainCertificate, mut others: Vec<ChainCertificate>) -> Self {
        let mut links = vec![leaf];
        let mut next = 0;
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

    /// The part of the chain by which our client verifies it, if the client trusts these CAs or else the public ones.
    /// Dates do not count.
    pub fn verified_path(&self, cas: Option<&[CertificateDer<'static>]>) -> Option<Self> {
        let roots = roots_of(cas);

        // A caller stops at a CA that it trusts, and never looks at a cross-certificate of that CA.
        let is_passed_over = |link: &&ChainCertificate| {
            let own = roots_of(Some(std::slice::from_ref(&link.der))).roots;
            let is_named = cas.is_some_and(|cas| cas.contains(&link.der));
            !is_named && own.iter().any(|ca| roots.roots.contains(ca))
        };
        let others = self.links[1..].iter().filter(|link| !is_passed_over(link));
        let path = Self::from_leaf(self.leaf().clone(), others.cloned().collect());

        path.verify(&roots).is_ok().then_some(path)
    }

    /// The name of the CA that a caller must trust.
    pub fn anchor(&self) -> &str {
        &self.tops().last().unwrap_or(self.leaf()).issuer.name
    }

    /// Whether the chain is only a leaf, which somebody else has signed.
    pub fn is_leaf_only(&self) -> bool {
        self.links.len() == 1 && !self.leaf().is_self_signed()
    }

    pub(super) fn leaf(&self) -> &ChainCertificate {
        &self.links[0]
    }

    /// The certificates whose issuers do not follow them.
    fn tops(&self) -> impl Iterator<Item = &ChainCertificate> {
        let links = self.links.iter().enumerate();
        links
            .filter(|(at, link)| !self.links[at + 1..].iter().any(|it| link.is_issued_by(it)))
            .map(|(_, link)| link)
    }

    pub(super) fn intermediates(&self) -> impl Iterator<Item = &ChainCertificate> {
        self.links[1..].iter().filter(|link| !link.is_self_signed())
    }

    /// Whether the file seems to have lost an intermediate certificate such as `ca`.
    pub(super) fn stops_below(&self, ca: &ChainCertificate) -> bool {
        self.is_leaf_only() || self.tops().any(|top| top.is_issued_by(ca))
    }

    pub(super) fn shares_ca_with(&self, other: &Self) -> bool {
        other.tops().any(|top| self.has_issuer(&top.issuer))
    }

    fn has_issuer(&self, ca: &CertificateName) -> bool {
        self.links.iter().any(|link| link.issuer.matches(ca))
    }

    /// The certificate whose expiry ends the chain's validity. A CA may have several certificates, and a caller needs
    /// only one.
    pub(super) fn first_to_expire(&self) -> &ChainCertificate {
        let mut ending = Vec::from_iter(&self.links);
        for (at, link) in self.links.iter().enumerate().rev() {
            let issuers = (at + 1..ending.len()).filter(|it| link.is_issued_by(&self.links[*it]));
            let best = issuers.map(|it| ending[it]).max_by_key(|one| one.not_after);
            ending[at] = best
                .filter(|best| best.not_after < link.not_after)
                .unwrap_or(link);
        }
        ending[0]
    }

    /// An issuer that is not valid yet, and for which no other certificate of its CA stands in.
    pub(super) fn not_yet_valid_issuer(&self) -> Option<&ChainCertificate> {
        let mut early = Vec::from_iter(
            (self.links.iter()).map(|link| (link.not_before > now()).then_some(link)),
        );
        for (at, link) in self.links.iter().enumerate().rev() {
            let issuers = (at + 1..early.len()).filter(|it| link.is_issued_by(&self.links[*it]));
            let best = issuers.map(|it| early[it]).min_by_key(Option::is_some);
            early[at] = early[at].or(best.flatten());
        }
        early[0]
    }

    /// Verifies the chain as our client does, at a time when it is valid.
    fn verify(&self, roots: &RootCertStore) -> Result<(), rustls::Error> {
        let time = now()
            .max(self.leaf().not_before)
            .min(self.first_to_expire().not_after);
        verify_server_cert_signed_by_trust_anchor(
            &ParsedCertificate::try_from(&self.leaf().der)?,
            roots,
            &Vec::from_iter(self.intermediates().map(|link| link.der.clone())),
            UnixTime::since_unix_epoch(Duration::from_secs(time.max(0).cast_unsigned())),
            default_provider().signature_verification_algorithms.all,
        )
    }

    /// Explains why the chain does not verify under `cas`. `None` if only its dates or an unknown CA are to blame.
    pub(super) fn explain_failure(&self, cas: &[CertificateDer<'static>]) -> Option<String> {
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
                "has an issuer that is not a CA: {}",
                issuer.subject.name
            ));
        }

        // The client checks each certificate on its way up, but signatures only once it has reached a CA that it trusts.
        let named = cas
            .iter()
            .filter_map(ChainCertificate::parse)
            .filter(|ca| self.has_issuer(&ca.subject));
        let named = Vec::from_iter(named.map(|ca| ca.der));
        let own = Vec::from_iter(self.tops().map(|link| link.der.clone()));

        // A CA that has not signed the chain is only a namesake of its issuer.
        self.verification_error(&named)
            .filter(|why| why != BAD_SIGNATURE)
            .or_else(|| {
                self.verification_error(&own)
                    .filter(|_| !self.is_leaf_only())
            })
    }

    fn verification_error(&self, cas: &[CertificateDer<'static>]) -> Option<String> {
        match self.verify(&roots_of(Some(cas))).err()? {
            rustls::Error::InvalidCertificate(
                CertificateError::ExpiredContext { .. }
                | CertificateError::NotValidYetContext { .. }
                | CertificateError::Expired
                | CertificateError::UnknownIssuer,
            ) => None,
            rustls::Error::InvalidCertificate(CertificateError::BadSignature) => {
                Some(BAD_SIGNATURE.to_owned())
            }
            rustls::Error::InvalidCertificate(CertificateError::Other(why)) => {
                Some(format!("has a chain that clients reject ({why})"))
            }
            other => Some(format!("has a chain that clients reject ({other})")),
        }
    }
}

/// These CAs, or else the public ones.
fn roots_of(cas: Option<&[CertificateDer<'static>]>) -> RootCertStore {
    let mut roots = RootCertStore::empty();
    match cas {
        Some(cas) => drop(roots.add_parsable_certificates(cas.iter().cloned())),
        None => roots.extend(webpki_roots::TLS_SERVER_ROOTS.iter().cloned()),
    }
    roots
}

pub(super) fn now() -> i64 {
    unix_seconds().cast_signed()
}
