//! Reloads a process's certificate files, and warns when a certificate needs attention.

use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use base::error::causes;
use base::sync::lock;
use base::time::unix_seconds;
use rustls::server::ParsedCertificate;
use rustls_pki_types::pem::PemObject;
use rustls_pki_types::{CertificateDer, ServerName};
use x509_parser::prelude::{FromDer, X509Certificate};

use crate::monitor::Scrape;
use crate::tls::{Pem, TlsError};

const DAY: i64 = 86_400;
const WARNING_DAYS: i64 = 14;
/// Apple's rules (support.apple.com/103769) hold for certificates that begin after 1 July 2019.
const APPLE_SINCE: i64 = 1_561_939_200;
const APPLE_MOST_DAYS: i64 = 825;
const LOOK_EVERY: Duration = Duration::from_secs(1);

/// The relevant facts about a certificate file.
#[derive(Clone, Debug)]
pub struct Certificate {
    /// The configuration key that names it.
    pub key: &'static str,
    begins: i64,
    ends: i64,
    /// The expected host name, if the certificate does not cover it.
    lacks: Option<String>,
    has_server_auth: bool,
}

impl Certificate {
    /// Reads the leaf of a chain. For a CA file, whose setting ends in `_ca`, reads the certificate that expires last.
    pub fn read(pem: Pem<'_>, host: Option<&str>) -> Option<Self> {
        let mut all = CertificateDer::pem_file_iter(pem.path)
            .ok()?
            .filter_map(|der| Self::of(pem.key, &der.ok()?, host));
        if pem.key.ends_with("_ca") {
            all.max_by_key(|one| one.ends)
        } else {
            all.next()
        }
    }

    fn of(key: &'static str, der: &CertificateDer<'_>, host: Option<&str>) -> Option<Self> {
        let (_, parsed) = X509Certificate::from_der(der).ok()?;
        let names = |host: &str| {
            rustls::client::verify_server_name(
                &ParsedCertificate::try_from(der).ok()?,
                &ServerName::try_from(host).ok()?,
            )
            .ok()
        };
        Some(Self {
            key,
            begins: parsed.validity().not_before.timestamp(),
            ends: parsed.validity().not_after.timestamp(),
            lacks: host.filter(|host| names(host).is_none()).map(str::to_owned),
            has_server_auth: matches!(parsed.extended_key_usage(), Ok(Some(usage)) if usage.value.server_auth),
        })
    }

    fn seconds_left(&self) -> i64 {
        self.ends - unix_seconds().cast_signed()
    }

    pub fn days_left(&self) -> i64 {
        self.seconds_left() / DAY
    }

    /// Why peers would refuse the certificate.
    pub fn fault(&self) -> Option<String> {
        if self.seconds_left() < 0 {
            Some("has expired".to_owned())
        } else if self.begins > unix_seconds().cast_signed() {
            Some("is not valid yet".to_owned())
        } else {
            self.lacks
                .as_ref()
                .map(|host| format!("is not valid for the name {host}"))
        }
    }

    /// Why Apple's devices would refuse it from a server, although other peers accept it.
    pub fn fault_for_apple(&self) -> Option<String> {
        if self.begins < APPLE_SINCE {
            None
        } else if !self.has_server_auth {
            Some("lacks the extended key usage serverAuth".to_owned())
        } else {
            (self.ends - self.begins > APPLE_MOST_DAYS * DAY)
                .then(|| format!("is valid for more than {APPLE_MOST_DAYS} days"))
        }
    }

    /// The certificate's fault, or a warning that it expires soon. The text changes once a day.
    pub fn concern(&self) -> Option<String> {
        self.fault().or_else(|| match self.days_left() {
            0 => Some("expires within a day".to_owned()),
            days @ ..WARNING_DAYS => Some(format!("expires within {} days", days + 1)),
            _ => None,
        })
    }
}

/// A TLS configuration that reloads when its files change. If they are unusable, for example because certificate and
/// key do not match, it keeps the old configuration.
pub struct Renewed<T> {
    files: Vec<(&'static str, PathBuf)>,
    host: Option<String>,
    make: fn(&[Pem<'_>]) -> Result<T, TlsError>,
    current: Mutex<Loaded<T>>,
}

struct Loaded<T> {
    made: T,
    certificates: Vec<Certificate>,
    /// Whether the files have changed and the new ones are unusable.
    is_stale: bool,
}

impl<T: Clone + Send + 'static> Renewed<T> {
    /// `make` receives the `files` in order. The first certificate should cover `host`.
    pub fn read(
        files: &[Pem<'_>],
        host: Option<&str>,
        make: fn(&[Pem<'_>]) -> Result<T, TlsError>,
    ) -> Result<Arc<Self>, TlsError> {
        let mut stamps: Vec<_> = files.iter().map(|pem| stamp(pem.path)).collect();
        let this = Arc::new(Self {
            current: Mutex::new(Loaded::of(make(files)?, files, host)),
            files: files
                .iter()
                .map(|pem| (pem.key, pem.path.to_owned()))
                .collect(),
            host: host.map(str::to_owned),
            make,
        });
        let watched = Arc::downgrade(&this);
        // Use a separate thread, because the files may be on a disk that hangs.
        std::thread::spawn(move || {
            let mut said = Vec::new();
            while let Some(this) = watched.upgrade() {
                this.renew(&mut stamps);
                this.remind(&mut said);
                std::thread::sleep(LOOK_EVERY);
            }
        });
        Ok(this)
    }

    pub fn get(&self) -> T {
        lock(&self.current).made.clone()
    }

    pub fn certificates(&self) -> Vec<Certificate> {
        lock(&self.current).certificates.clone()
    }

    pub fn measure(&self, scrape: &mut Scrape) {
        let current = lock(&self.current);
        measure_reload(scrape, self.files[0].0, current.is_stale);
        for one in &current.certificates {
            let file = [("file", one.key)];
            scrape.labelled(
                "dta_certificate_left_seconds",
                "Time until the current certificate expires.",
                &file,
                one.seconds_left() as f64,
            );
            scrape.labelled(
                "dta_certificate_valid",
                "Whether the certificate is currently valid and has the right name.",
                &file,
                one.fault().is_none(),
            );
        }
    }

    fn renew(&self, stamps: &mut Vec<Stamp>) {
        let files: Vec<_> = self
            .files
            .iter()
            .map(|(key, path)| Pem { key, path })
            .collect();
        let now: Vec<_> = files.iter().map(|pem| stamp(pem.path)).collect();
        if *stamps == now {
            return;
        }
        let file = files[0].key;
        match (self.make)(&files) {
            Ok(made) => {
                *lock(&self.current) = Loaded::of(made, &files, self.host.as_deref());
                *stamps = now;
                tracing::info!(file, "loaded the new certificate");
            }
            Err(error) => {
                lock(&self.current).is_stale = true;
                // Retry at every check, even if the old files come back.
                stamps.clear();
                tracing::warn!(file, error = causes(&error), "keeping the old certificate");
            }
        }
    }

    fn remind(&self, said: &mut Vec<String>) {
        let concern =
            |one: &Certificate| Some(format!("the certificate `{}` {}", one.key, one.concern()?));
        let concerns: Vec<_> = self.certificates().iter().filter_map(concern).collect();
        for concern in concerns.iter().filter(|concern| !said.contains(concern)) {
            tracing::warn!("{concern}; replace the file (no restart is needed)");
        }
        *said = concerns;
    }
}

impl<T> Loaded<T> {
    fn of(made: T, files: &[Pem<'_>], mut host: Option<&str>) -> Self {
        let public = files.iter().filter(|pem| !pem.key.ends_with("_key"));
        Self {
            made,
            certificates: public
                .filter_map(|pem| Certificate::read(*pem, host.take()))
                .collect(),
            is_stale: false,
        }
    }
}

pub fn measure_reload(scrape: &mut Scrape, file: &str, has_failed: bool) {
    scrape.labelled(
        "dta_reload_failed",
        "Whether a changed file was refused.",
        &[("file", file)],
        has_failed,
    );
}

/// Inode, length and change time, following symbolic links.
type Stamp = Option<(u64, u64, i64, i64)>;

fn stamp(path: &Path) -> Stamp {
    let found = std::fs::metadata(path).ok()?;
    Some((found.ino(), found.len(), found.ctime(), found.ctime_nsec()))
}
