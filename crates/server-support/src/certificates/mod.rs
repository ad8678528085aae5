//! A process's certificates: reads them, loads their renewals, and warns when one needs attention.

mod chain;
mod files;
mod judge;
#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests;

use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use base::error::causes;
use base::sync::lock;

pub use self::chain::Chain;
pub use self::files::{Contents, Unreadable, pem_of, read_certificates};
pub(crate) use self::files::{read_key, to_pem};
pub use self::judge::{CA_FILE, Callers, Certificate, Trust, Worse};
use crate::monitor::Scrape;
use crate::tls::{Identity, Pem, TlsError};

const LOOK_EVERY: Duration = Duration::from_secs(1);

/// Builds a TLS configuration from a chain with its key, and from the other files.
type Make<T> = fn(Identity, &[Pem<'_>]) -> Result<T, TlsError>;

/// A TLS configuration that reloads when its files change. It keeps the old configuration if the new files are
/// unusable, for example because certificate and key do not match, or if a public listener's new chain has a [`Worse`].
pub struct Renewed<T> {
    files: Vec<(&'static str, PathBuf)>,
    callers: Option<Callers>,
    make: Make<T>,
    current: Mutex<Loaded<T>>,
}

struct Loaded<T> {
    made: T,
    certificates: Vec<Certificate>,
    /// Whether the files have changed and the new ones are unusable.
    is_stale: bool,
}

impl<T: Clone + Send + 'static> Renewed<T> {
    /// The `files` are a chain, its key, and any CAs. Only a public listener has `callers`.
    pub fn read(
        files: &[Pem<'_>],
        callers: Option<Callers>,
        make: Make<T>,
    ) -> Result<Arc<Self>, TlsError> {
        let mut stamps: Vec<_> = files.iter().map(|pem| stamp(pem.path)).collect();
        let this = Arc::new(Self {
            current: Mutex::new(Loaded::read(files, callers.as_ref(), make)?),
            files: files
                .iter()
                .map(|pem| (pem.key, pem.path.to_owned()))
                .collect(),
            callers,
            make,
        });

        let watched = Arc::downgrade(&this);
        // Use a separate thread, because the files may be on a disk that hangs.
        std::thread::spawn(move || {
            let mut said = Vec::new();
            let mut refusal = None;
            while let Some(this) = watched.upgrade() {
                this.renew(&mut stamps, &mut refusal);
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

    /// For a reload, which an operator has asked for: refuses only a chain with a fault that `served` does not have.
    pub fn may_replace(&self, served: &Self) -> Result<(), TlsError> {
        let new = &self.certificates()[0];
        let old = &served.certificates()[0];
        // The reload may bring another host name, and the same chain.
        let is_new = new.chain.certificates() != old.chain.certificates();
        match self.worse(new, old) {
            Some(worse) if is_new && worse.is_a_fault() => Err(TlsError::Worse(worse)),
            _ => Ok(()),
        }
    }

    /// Validates `served` again, because the operator may have named another CA since it was loaded.
    fn worse(&self, new: &Certificate, served: &Certificate) -> Option<Worse> {
        new.worse_than(&self.callers.as_ref()?.judge(&served.chain))
    }

    pub fn measure(&self, scrape: &mut Scrape) {
        let current = lock(&self.current);
        measure_reload(scrape, self.files[0].0, current.is_stale);

        for one in &current.certificates {
            let file = [("file", one.key)];
            scrape.labelled(
                "dta_certificate_left_seconds",
                "Time until the first certificate of the current chain expires.",
                &file,
                one.seconds_left() as f64,
            );
            scrape.labelled(
                "dta_certificate_warning_seconds",
                "The renewal is late once less time than this is left.",
                &file,
                one.warning_seconds() as f64,
            );
            scrape.labelled(
                "dta_certificate_valid",
                "Whether the certificate is currently valid and has the right name.",
                &file,
                one.fault().is_none(),
            );
        }
    }

    /// `refusal` is what the log last said about files that are not loaded.
    fn renew(&self, stamps: &mut Vec<Stamp>, refusal: &mut Option<String>) {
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
        let served = self.certificates().swap_remove(0);
        let read =
            Loaded::read(&files, self.callers.as_ref(), self.make).and_then(|new| {
                match self.worse(&new.certificates[0], &served) {
                    Some(worse) => Err(TlsError::Worse(worse)),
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
                let error = causes(&error);
                if refusal.replace(error.clone()).as_ref() != Some(&error) {
                    tracing::warn!(file, error, "keeping the old certificate");
                }
            }
        }
    }

    fn remind(&self, said: &mut Vec<String>) {
        let about = |one: &Certificate| {
            let all = [one.concern(), one.surplus()].into_iter().flatten();
            Vec::from_iter(all.map(|what| format!("the certificate `{}` {what}", one.key)))
        };
        let concerns: Vec<_> = self.certificates().iter().flat_map(about).collect();

        for concern in concerns.iter().filter(|concern| !said.contains(concern)) {
            tracing::warn!("{concern}; replace the file (no restart is needed)");
        }
        *said = concerns;
    }
}

impl<T> Loaded<T> {
    fn read(files: &[Pem<'_>], callers: Option<&Callers>, make: Make<T>) -> Result<Self, TlsError> {
        let identity = Identity::read(files[0], files[1])?;
        let mut certificates = vec![match callers {
            Some(callers) => callers.judge(&identity.chain),
            None => Certificate::of_link(files[0].key, identity.chain.clone()),
        }];

        for ca in &files[2..] {
            let last = Chain::of_anchors(&read_certificates(*ca)?);
            certificates.extend(last.map(|chain| Certificate::of_link(ca.key, chain)));
        }

        Ok(Self {
            made: make(identity, &files[2..])?,
            certificates,
            is_stale: false,
        })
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
