//! Puts the notes of all requests under the login's signing key into its database: the verifier's own, and those of
//! commands on its machine.

use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, Weak};

use base::error::error_chain;
use base::sync::lock;
use base::{ExitKind, Result};
use client::{RequestRecord, RequestRecordStore};
use login::LoginContext;

use super::config::LoadedVerifierConfig;
use super::operator::LoginOperatorRequest;
use super::state::VerifierServer;
use super::{Config, call_verifier, database};

/// Records the verifier's own requests. The reference is weak, because the verifier owns the clients that own this.
struct VerifierRequestRecorder(Weak<VerifierServer>);

impl RequestRecordStore for VerifierRequestRecorder {
    fn write(&self, note: &RequestRecord) -> Result<(), String> {
        let context = self
            .0
            .upgrade()
            .ok_or("the verifier has stopped")?
            .context("d-ta");
        (context.with_login(|login| login.record_own_request(note.digest())))
            .map_err(|error| error.to_string())
    }
}

impl VerifierServer {
    /// Call this before the clients of `loaded` make their first request.
    pub(super) fn begin_recording_requests(
        self: &Arc<Self>,
        loaded: &LoadedVerifierConfig,
    ) -> login::Result<()> {
        for (_, client) in loaded.masters() {
            client.keep_notes_in(Arc::new(VerifierRequestRecorder(Arc::downgrade(self))));
        }

        let keyids = loaded
            .masters()
            .into_iter()
            .filter_map(|(_, client)| client.keyid());
        LoginContext::new(&self.database, &loaded.settings, "")?
            .begin_recording_requests(&Vec::from_iter(keyids))
    }
}

/// Records the requests of a command that uses a login service's files: through the verifier, or else in its database.
pub struct CommandRequestRecorder {
    /// `verifier.toml`
    path: PathBuf,
    config: Config,
    /// The directory of the command's `customer.toml`.
    directory: PathBuf,
    /// Only one thread at a time can open the database.
    database_lock: Mutex<()>,
}

impl CommandRequestRecorder {
    /// `None` unless `customer` lies beside a `customer.toml` of the login that `path` configures. A copy of the signing
    /// key elsewhere is what the login is to notice.
    pub fn for_customer(path: &Path, customer: &Path) -> Option<Self> {
        let config = Config::read(path).ok()?;
        let directory = directory_of(customer)?;
        config.has_customer_in(&directory).then(|| Self {
            path: path.to_owned(),
            config,
            directory,
            database_lock: Mutex::default(),
        })
    }
}

impl RequestRecordStore for CommandRequestRecorder {
    fn write(&self, note: &RequestRecord) -> Result<(), String> {
        let request = LoginOperatorRequest::Note {
            note: note.digest(),
            directory: self.directory.clone(),
        };
        let Err(unasked) = call_verifier::<()>(&self.config, &request) else {
            return Ok(());
        };

        if unasked.exit() == ExitKind::Refused {
            return Err(error_chain(&unasked));
        }

        let _turn = lock(&self.database_lock);
        database::record_own_request(&self.path, note.digest()).map_err(|error| error_chain(&error))
    }
}

impl Config {
    pub(super) fn has_customer_in(&self, directory: &Path) -> bool {
        let mut files = std::iter::once(&self.customer).chain(&self.stock_customer);
        files.any(|file| directory_of(file).is_some_and(|own| own == directory))
    }
}

fn directory_of(file: &Path) -> Option<PathBuf> {
    base::files::low_level::parent_directory(file)
        .canonicalize()
        .ok()
}
