//! Authenticates and authorises a peer. Its certificate must carry a pass for that certificate's key, and TLS proves
//! that the peer has the key.

use std::collections::{BTreeMap, HashMap};
use std::fmt;
use std::sync::{Arc, Mutex};

use base::sync::lock;
use mpin::{Identity, ServerShare};
use prometheus::IntCounterVec;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::{
    CertificateError, DigitallySignedStruct, DistinguishedName, OtherError, SignatureScheme,
};
use tokio::sync::watch;
use wire::api::PermitDate;
use wire::keys::{SignatureAlgorithm, VerifyingKey};
use x509_parser::extensions::GeneralName;

use crate::config::PeerPolicy;
use crate::pass::{MachineName, TunnelPass, today};

/// No D-TA gives permits for longer.
const MAX_DAYS_AHEAD: u32 = 31;

#[derive(Debug, PartialEq, Eq, thiserror::Error, strum::IntoStaticStr)]
#[strum(serialize_all = "kebab-case")]
pub(crate) enum PeerRefusal {
    #[error(
        "the certificate contains no machine credential (pass), or no Ed25519 key; both ends must be `dta tunnel`"
    )]
    NoPass,
    #[error("{0} is not in `allow`")]
    NotAllowed(MachineName),
    #[error("{0} is in `deny`")]
    Denied(MachineName),
    #[error(
        "the peer {0} uses this machine's own key; check the `to` setting, and check that each machine has a key of its own"
    )]
    Itself(MachineName),
    #[error("{0} has reached `max_connections_per_peer`")]
    PeerFull(MachineName),
    #[error(
        "the pass of {0} expired after {1}; check that `dta machine renew` runs, and that the machine is not revoked"
    )]
    Expired(MachineName, PermitDate),
    #[error(
        "the pass of {0} lasts until {1}, more than {MAX_DAYS_AHEAD} days from now; check this machine's clock"
    )]
    TooLong(MachineName, PermitDate),
    #[error(
        "the pass of {0} is damaged, or was issued for a different machine key or under a different `public` key; see `dta machine add`"
    )]
    NotGenuine(MachineName),
}

impl From<PeerRefusal> for rustls::Error {
    fn from(refusal: PeerRefusal) -> Self {
        CertificateError::Other(OtherError(Arc::new(refusal))).into()
    }
}

/// What a certificate claims.
pub(crate) struct PeerClaim {
    pub(crate) pass: TunnelPass,
    pub(crate) key: VerifyingKey,
}

impl PeerClaim {
    /// Extracts the pass and the key. Nothing else in the certificate counts, not even its signature.
    pub(crate) fn from_certificate(certificate: &[u8]) -> Result<Self, PeerRefusal> {
        let read = || {
            let (_, certificate) = x509_parser::parse_x509_certificate(certificate).ok()?;
            let [GeneralName::URI(uri)] = certificate
                .subject_alternative_name()
                .ok()??
                .value
                .general_names[..]
            else {
                return None;
            };
            let key = VerifyingKey::from_spki_der(certificate.public_key().raw).ok()?;
            (key.algorithm() == SignatureAlgorithm::Ed25519).then_some(Self {
                pass: uri.parse().ok()?,
                key,
            })
        };

        read().ok_or(PeerRefusal::NoPass)
    }

    pub(crate) fn identity(&self) -> Identity {
        self.pass.name.identity(&self.key)
    }
}

pub(crate) struct PassVerifier {
    public: ServerShare,
    /// Publishes the current peers. Receivers are also woken on each new day.
    peers: watch::Sender<PeerPolicy>,
    /// This machine's identity.
    identity: Mutex<Option<Identity>>,
    /// The longest genuine pass seen, by identity.
    verified_passes: Mutex<HashMap<[u8; 32], TunnelPass>>,
    /// How many connections each peer has open, if any.
    open: Mutex<BTreeMap<MachineName, u32>>,
    pub(crate) checks: IntCounterVec,
}

/// One of a peer's open connections.
pub(crate) struct PeerConnectionGuard<'j> {
    verifier: &'j PassVerifier,
    name: &'j MachineName,
}

impl PassVerifier {
    pub(crate) fn new(public: ServerShare, peers: PeerPolicy) -> Self {
        Self {
            public,
            peers: watch::Sender::new(peers),
            identity: Mutex::default(),
            verified_passes: Mutex::default(),
            open: Mutex::default(),
            checks: server_support::monitoring::counter(
                "dta_tunnel_pass_checks_total",
                "New machine credentials (passes) that were verified. Each verification computes one pairing.",
                &[],
            ),
        }
    }

    pub(crate) fn set_peers(&self, peers: PeerPolicy) {
        self.peers.send_replace(peers);
    }

    pub(crate) fn set_identity(&self, own: Identity) {
        *lock(&self.identity) = Some(own);
    }

    pub(crate) fn begin_day(&self) {
        let today = today();
        lock(&self.verified_passes).retain(|_, pass| pass.last_day.day_number() >= today);
        self.peers.send_modify(|_| {});
    }

    /// Decides whether a peer may connect. The name is checked first, so that most unauthenticated callers cost no
    /// pairing.
    pub(crate) fn admit(&self, claim: &PeerClaim, today: u32) -> Result<(), PeerRefusal> {
        self.check_name(claim)?;

        // Otherwise a connection that is led back to this machine would pass for one to a peer.
        if *lock(&self.identity) == Some(claim.identity()) {
            return Err(PeerRefusal::Itself(claim.pass.name.clone()));
        }
        self.check_pass(claim, today)
    }

    pub(crate) fn check_pass(&self, claim: &PeerClaim, today: u32) -> Result<(), PeerRefusal> {
        let pass = &claim.pass;
        let identity = claim.identity();
        let name = pass.name.clone();
        let last_day = pass.last_day;
        match last_day.day_number().checked_sub(today) {
            None => return Err(PeerRefusal::Expired(name, last_day)),
            Some(ahead) if ahead > MAX_DAYS_AHEAD => {
                return Err(PeerRefusal::TooLong(name, last_day));
            }
            // Compare the whole pass, or a forged later day would pass for a known machine's.
            Some(_) if lock(&self.verified_passes).get(identity.as_bytes()) == Some(pass) => {
                return Ok(());
            }
            Some(_) => self.checks.with_label_values::<&str>(&[]).inc(),
        }

        if !pass.is_genuine(&identity, &self.public) {
            return Err(PeerRefusal::NotGenuine(name));
        }

        let mut verified = lock(&self.verified_passes);
        let longest = verified.entry(*identity.as_bytes()).or_insert(pass.clone());
        if longest.last_day < last_day {
            longest.clone_from(pass);
        }
        Ok(())
    }

    pub(crate) fn reserve_connection<'j>(
        &'j self,
        name: &'j MachineName,
    ) -> Result<PeerConnectionGuard<'j>, PeerRefusal> {
        let max = self.peers.borrow().max_connections;
        let mut open = lock(&self.open);
        let count = open.entry(name.clone()).or_default();

        // One machine must not use up the connections of all the others.
        if *count >= max {
            return Err(PeerRefusal::PeerFull(name.clone()));
        }

        *count += 1;
        Ok(PeerConnectionGuard {
            verifier: self,
            name,
        })
    }

    /// Resolves when an admitted peer has left `allow` or entered `deny`, or the last pass that it has shown has ended.
    pub(crate) async fn wait_until_refused(&self, claim: &PeerClaim) -> PeerRefusal {
        let mut changes = self.peers.subscribe();
        let TunnelPass { name, last_day, .. } = &claim.pass;
        loop {
            if let Err(refusal) = self.check_name(claim) {
                return refusal;
            }
            if lock(&self.verified_passes)
                .get(claim.identity().as_bytes())
                .is_none_or(|longest| longest.last_day.day_number() < today())
            {
                return PeerRefusal::Expired(name.clone(), *last_day);
            }

            #[expect(clippy::let_underscore_must_use, reason = "`self` holds the sender")]
            let _ = changes.changed().await;
        }
    }

    fn check_name(&self, PeerClaim { pass, key }: &PeerClaim) -> Result<(), PeerRefusal> {
        let peers = self.peers.borrow();
        let name = &pass.name;
        if peers.deny.iter().any(|denied| denied.covers(name, key)) {
            return Err(PeerRefusal::Denied(name.clone()));
        }
        match peers.allow.iter().any(|names| names.covers(name)) {
            true => Ok(()),
            false => Err(PeerRefusal::NotAllowed(name.clone())),
        }
    }
}

impl Drop for PeerConnectionGuard<'_> {
    fn drop(&mut self) {
        let mut open = lock(&self.verifier.open);
        match open.get_mut(self.name) {
            Some(count @ 2..) => *count -= 1,
            _ => drop(open.remove(self.name)),
        }
    }
}

impl fmt::Debug for PassVerifier {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("PassVerifier")
    }
}

/// What the two traits have in common. The signature is checked with the very key that the pass was, so that no second
/// parser can find another in the certificate.
macro_rules! signatures {
    () => {
        fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
            vec![SignatureScheme::ED25519]
        }

        fn verify_tls13_signature(
            &self,
            message: &[u8],
            certificate: &CertificateDer<'_>,
            signed: &DigitallySignedStruct,
        ) -> Result<HandshakeSignatureValid, rustls::Error> {
            // A pass is public. Only this signature shows that the peer has the key that the pass is for.
            match PeerClaim::from_certificate(certificate)?
                .key
                .verify(message, signed.signature())
            {
                Ok(()) if signed.scheme == SignatureScheme::ED25519 => {
                    Ok(HandshakeSignatureValid::assertion())
                }
                _ => Err(CertificateError::BadSignature.into()),
            }
        }

        fn verify_tls12_signature(
            &self,
            _: &[u8],
            _: &CertificateDer<'_>,
            _: &DigitallySignedStruct,
        ) -> Result<HandshakeSignatureValid, rustls::Error> {
            Err(rustls::PeerIncompatible::Tls12NotOffered.into())
        }
    };
}

impl ServerCertVerifier for PassVerifier {
    fn verify_server_cert(
        &self,
        certificate: &CertificateDer<'_>,
        _: &[CertificateDer<'_>],
        _: &ServerName<'_>,
        _: &[u8],
        _: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        self.admit(&PeerClaim::from_certificate(certificate)?, today())?;
        Ok(ServerCertVerified::assertion())
    }

    signatures!();
}

impl ClientCertVerifier for PassVerifier {
    fn verify_client_cert(
        &self,
        certificate: &CertificateDer<'_>,
        _: &[CertificateDer<'_>],
        _: UnixTime,
    ) -> Result<ClientCertVerified, rustls::Error> {
        self.admit(&PeerClaim::from_certificate(certificate)?, today())?;
        Ok(ClientCertVerified::assertion())
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &[]
    }

    signatures!();
}
