//! A process's certificates: reads them, loads their renewals, and warns when one needs attention.

mod chain;
mod file_formats;
#[cfg(test)]
mod tests;
mod validate;

use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use base::error::error_chain;
use base::sync::lock;

pub use self::chain::CertificateChain;
pub use self::file_formats::{
    CertificateFileContents, CertificateFileError, certificates_to_pem, read_certificates,
};
pub(crate) use self::file_formats::{read_key, to_pem};
pub use self::validate::{
    CA_FILE, CertificateRequirements, ChainTrust, ConfiguredCertificate, RenewalRegression,
};
use crate::monitoring::MetricsScrape;
use crate::tls::{PemFileSetting, TlsError, TlsIdentity};

const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// Builds a TLS configuration from a chain with its key, and from the other files.
type TlsConfigBuilder<T> = fn(TlsIdentity, &[PemFileSetting<'_>]) -> Result<T, TlsError>;

/// A TLS configuration that reloads when its files change. It keeps the old configuration if the new files are
/// unusable, for example because certificate and key do not match, or if a public listener's new chain has a [`RenewalRegression`].
pub struct ReloadingTlsConfig<T> {
    files: Vec<(&'static str, PathBuf)>,
    callers: Option<CertificateRequirements>,
    build: TlsConfigBuilder<T>,
    current: Mutex<LoadedTlsConfig<T>>,
}

struct LoadedTlsConfig<T> {
    config: T,
    certificates: Vec<ConfiguredCertificate>,
    /// Whether the files have changed and the new ones are unusable.
    is_stale: bool,
}

impl<T: Clone + Send + 'static> ReloadingTlsConfig<T> {
    /// The `files` are a chain, its key, and any CAs. Only a public listener has `callers`.
    pub fn load_and_watch(
        files: &[PemFileSetting<'_>],
        callers: Option<CertificateRequirements>,
        build: TlsConfigBuilder<T>,
    ) -> Result<Arc<Self>, TlsError> {
        let mut stamps: Vec<_> = files.iter().map(|pem| stamp(pem.path)).collect();
        let this = Arc::new(Self {
            current: Mutex::new(LoadedTlsConfig::read(files, callers.as_ref(), build)?),
            files: files
                .iter()
                .map(|pem| (pem.key, pem.path.to_owned()))
                .collect(),
            callers,
            build,
        });

        let watched = Arc::downgrade(&this);
        // Use a separate thread, because the files may be on a disk that hangs.
        std::thread::spawn(move || {
            let mut logged = Vec::new();
            let mut refusal = None;
            while let Some(this) = watched.upgrade() {
                this.reload_if_changed(&mut stamps, &mut refusal);
                this.log_warnings(&mut logged);
                std::thread::sleep(POLL_INTERVAL);
            }
        });

        Ok(this)
    }

    pub fn get(&self) -> T {
        lock(&self.current).config.clone()
    }

    pub fn certificates(&self) -> Vec<ConfiguredCertificate> {
        lock(&self.current).certificates.clone()
    }

    /// For a reload, which an operator has asked for: refuses only a chain with a fault that `served` does not have.
    pub fn ensure_may_replace(&self, served: &Self) -> Result<(), TlsError> {
        let new = &self.certificates()[0];
        let old = &served.certificates()[0];
        // The reload may bring another host name, and the same chain.
        let is_new = new.chain.certificates() != old.chain.certificates();
        match self.find_regression(new, old) {
            Some(regression) if is_new && regression.is_a_fault() => {
                Err(TlsError::Regression(regression))
            }
            _ => Ok(()),
        }
    }

    /// Validates `served` again, because the operator may have named another CA since it was loaded.
    fn find_regression(
        &self,
        new: &ConfiguredCertificate,
        served: &ConfiguredCertificate,
    ) -> Option<RenewalRegression> {
        new.regression_from(&self.callers.as_ref()?.validate(&served.chain))
    }

    pub fn measure(&self, scrape: &mut MetricsScrape) {
        let current = lock(&self.current);
        measure_reload(scrape, self.files[0].0, current.is_stale);

        for one in &current.certificates {
            let file = [("file", one.key)];
            scrape.labelled_gauge(
                "dta_certificate_left_seconds",
                "Time until the first certificate of the current chain expires.",
                &file,
                one.seconds_left() as f64,
            );
            scrape.labelled_gauge(
                "dta_certificate_warning_seconds",
                "The remaining certificate lifetime below which renewal is overdue.",
                &file,
                one.warning_seconds() as f64,
            );
            scrape.labelled_gauge(
                "dta_certificate_valid",
                "Whether the certificate is currently valid and has the right name.",
                &file,
                one.fault().is_none(),
            );
        }
    }

    /// `refusal` is what the log last said about files that are not loaded.
    fn reload_if_changed(&self, stamps: &mut Vec<FileChangeStamp>, refusal: &mut Option<String>) {
        let files: Vec<_> = self
            .files
            .iter()
            .map(|(key, path)| PemFileSetting { key, path })
            .collect();
        let now: Vec<_> = files.iter().map(|pem| stamp(pem.path)).collect();
        if *stamps == now {
            return;
        }

        let file = files[0].key;
        let served = self.certificates().swap_remove(0);
        let read =
            LoadedTlsConfig::read(&files, self.callers.as_ref(), self.build).and_then(|new| {
                match self.find_regression(&new.certificates[0], &served) {
                    Some(regression) => Err(TlsError::Regression(regression)),
                    None => Ok(new),
                }
            });

        match read {
            Ok(new) => {
                *lock(&self.current) = new;
                (*stamps, *refusal) = (now, None);
                tracing::info!(file, "loaded the new certificate");
            }
            Err(error) => {
                lock(&self.current).is_stale = true;
                // Retry at every check: the old files may come back, and a chain may become valid.
                stamps.clear();
                let error = error_chain(&error);
                if refusal.replace(error.clone()).as_ref() != Some(&error) {
                    tracing::warn!(file, error, "keeping the old certificate");
                }
            }
        }
    }

    fn log_warnings(&self, logged: &mut Vec<String>) {
        let about = |one: &ConfiguredCertificate| {
            let all = [one.warning(), one.unused_certificates_warning()]
                .into_iter()
                .flatten();
            Vec::from_iter(all.map(|what| format!("the certificate `{}` {what}", one.key)))
        };
        let concerns: Vec<_> = self.certificates().iter().flat_map(about).collect();

        for concern in concerns.iter().filter(|concern| !logged.contains(concern)) {
            tracing::warn!("{concern}; replace the file (no restart is needed)");
        }
        *logged = concerns;
    }
}

impl<T> LoadedTlsConfig<T> {
    fn read(
        files: &[PemFileSetting<'_>],
        callers: Option<&CertificateRequirements>,
        build: TlsConfigBuilder<T>,
    ) -> Result<Self, TlsError> {
        let identity = TlsIdentity::read(files[0], files[1])?;
        let mut certificates = vec![match callers {
            Some(callers) => callers.validate(&identity.chain),
            None => ConfiguredCertificate::for_link(files[0].key, identity.chain.clone()),
        }];

        for ca in &files[2..] {
            let last = CertificateChain::from_anchors(&read_certificates(*ca)?);
            certificates.extend(last.map(|chain| ConfiguredCertificate::for_link(ca.key, chain)));
        }

        Ok(Self {
            config: build(identity, &files[2..])?,
            certificates,
            is_stale: false,
        })
    }
}

pub fn measure_reload(scrape: &mut MetricsScrape, file: &str, has_failed: bool) {
    scrape.labelled_gauge(
        "dta_reload_failed",
        "Whether the process rejected a changed file when it reloaded.",
        &[("file", file)],
        has_failed,
    );
}

/// Inode, length and change time, following symbolic links.
type FileChangeStamp = Option<(u64, u64, i64, i64)>;

fn stamp(path: &Path) -> FileChangeStamp {
    let found = std::fs::metadata(path).ok()?;
    Some((found.ino(), found.len(), found.ctime(), found.ctime_nsec()))
}
