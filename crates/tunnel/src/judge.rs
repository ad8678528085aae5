//! Whether a peer may be here: its certificate must carry a pass for that certificate's key. TLS proves that it has the key.

use std::collections::HashMap;
use std::fmt;
use std::sync::{Arc, Mutex};

use base::sync::lock;
use mpin::{Day, Identity, ServerShare};
use prometheus::IntCounterVec;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::{
    CertificateError, DigitallySignedStruct, DistinguishedName, OtherError, SignatureScheme,
};
use tokio::sync::watch;
use wire::api::PermitDate;
use wire::keys::{Algorithm, VerifyingKey};
use x509_parser::extensions::GeneralName;

use crate::config::Allowed;
use crate::pass::{Name, Pass, today};

/// No D-TA gives permits for longer.
const MOST_DAYS_AHEAD: u32 = 31;

#[derive(Debug, PartialEq, Eq, thiserror::Error, strum::IntoStaticStr)]
#[strum(serialize_all = "kebab-case")]
pub(crate) enum Refusal {
    #[error("the certificate has no pass, or no Ed25519 key; both ends must be `dta tunnel`")]
    NoPass,
    #[error("{0} is not in `allow`")]
    NotAllowed(Name),
    #[error(
        "the pass of {0} ended with {1}; check that `dta machine renew` runs, and that the machine is not revoked"
    )]
    Expired(Name, PermitDate),
    #[error(
        "the pass of {0} lasts until {1}, more than {MOST_DAYS_AHEAD} days from now; check this machine's clock"
    )]
    TooLong(Name, PermitDate),
    #[error(
        "the pass of {0} was made for another key, or under another `public`; see `dta machine add`"
    )]
    NotGenuine(Name),
}

impl From<Refusal> for rustls::Error {
    fn from(refusal: Refusal) -> Self {
        CertificateError::Other(OtherError(Arc::new(refusal))).into()
    }
}

/// What a certificate claims.
pub(crate) struct Claim {
    pub(crate) pass: Pass,
    pub(crate) key: VerifyingKey,
}

impl Claim {
    /// Nothing else in the certificate counts, not even its signature.
    pub(crate) fn of(certificate: &[u8]) -> Result<Self, Refusal> {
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
            (key.algorithm() == Algorithm::Ed25519).then_some(Self {
                pass: uri.parse().ok()?,
                key,
            })
        };
        read().ok_or(Refusal::NoPass)
    }

    fn identity(&self) -> Identity {
        self.pass.name.identity(&self.key)
    }
}

pub(crate) struct Judge {
    public: ServerShare,
    /// Its receivers also hear of each new day.
    allowed: watch::Sender<Vec<Allowed>>,
    /// The last day of the longest genuine pass seen, by identity.
    known: Mutex<HashMap<[u8; 32], PermitDate>>,
    pub(crate) checks: IntCounterVec,
}

impl Judge {
    pub(crate) fn new(public: ServerShare, allowed: Vec<Allowed>) -> Self {
        Self {
            public,
            allowed: watch::Sender::new(allowed),
            known: Mutex::default(),
            checks: service::monitor::counter(
                "dta_tunnel_pass_checks_total",
                "Passes that were new, and cost a pairing.",
                &[],
            ),
        }
    }

    pub(crate) fn allow(&self, allowed: Vec<Allowed>) {
        self.allowed.send_replace(allowed);
    }

    pub(crate) fn begin_day(&self) {
        let today = today();
        lock(&self.known).retain(|_, last_day| last_day.day_number() >= today);
        self.allowed.send_modify(|_| {});
    }

    /// The name comes first, so that most strangers cost no pairing.
    pub(crate) fn admit(&self, claim: &Claim, today: u32) -> Result<(), Refusal> {
        self.check_name(&claim.pass.name)?;
        self.check_pass(claim, today)
    }

    pub(crate) fn check_pass(&self, claim: &Claim, today: u32) -> Result<(), Refusal> {
        let (
            Pass {
                name,
                last_day,
                point,
            },
            identity,
        ) = (claim.pass.clone(), claim.identity());
        match last_day.day_number().checked_sub(today) {
            None => return Err(Refusal::Expired(name, last_day)),
            Some(ahead) if ahead > MOST_DAYS_AHEAD => return Err(Refusal::TooLong(name, last_day)),
            Some(_) if self.known_until(&identity) >= Some(last_day) => return Ok(()),
            Some(_) => self.checks.with_label_values::<&str>(&[]).inc(),
        }
        let pass = <mpin::pass::Pass>::from_compressed(&point);
        if !pass
            .is_ok_and(|pass| pass.is_for(&identity, Day::new(last_day.day_number()), &self.public))
        {
            return Err(Refusal::NotGenuine(name));
        }
        let mut known = lock(&self.known);
        let until = known.entry(*identity.as_bytes()).or_insert(last_day);
        *until = last_day.max(*until);
        Ok(())
    }

    /// Resolves when an admitted peer's name has left `allow`, or the last pass that it has shown has ended.
    pub(crate) async fn dismissal(&self, claim: &Claim) -> Refusal {
        let (mut changes, Pass { name, last_day, .. }) = (self.allowed.subscribe(), &claim.pass);
        loop {
            if let Err(refusal) = self.check_name(name) {
                return refusal;
            }
            if self
                .known_until(&claim.identity())
                .is_none_or(|until| until.day_number() < today())
            {
                return Refusal::Expired(name.clone(), *last_day);
            }
            // `self` has the sender.
            let _ = changes.changed().await;
        }
    }

    fn known_until(&self, identity: &Identity) -> Option<PermitDate> {
        lock(&self.known).get(identity.as_bytes()).copied()
    }

    fn check_name(&self, name: &Name) -> Result<(), Refusal> {
        let is_allowed = self
            .allowed
            .borrow()
            .iter()
            .any(|allowed| allowed.covers(name));
        is_allowed
            .then_some(())
            .ok_or_else(|| Refusal::NotAllowed(name.clone()))
    }
}

impl fmt::Debug for Judge {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Judge")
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
            match Claim::of(certificate)?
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

impl ServerCertVerifier for Judge {
    fn verify_server_cert(
        &self,
        certificate: &CertificateDer<'_>,
        _: &[CertificateDer<'_>],
        _: &ServerName<'_>,
        _: &[u8],
        _: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        self.admit(&Claim::of(certificate)?, today())?;
        Ok(ServerCertVerified::assertion())
    }

    signatures!();
}

impl ClientCertVerifier for Judge {
    fn verify_client_cert(
        &self,
        certificate: &CertificateDer<'_>,
        _: &[CertificateDer<'_>],
        _: UnixTime,
    ) -> Result<ClientCertVerified, rustls::Error> {
        self.admit(&Claim::of(certificate)?, today())?;
        Ok(ClientCertVerified::assertion())
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &[]
    }

    signatures!();
}
