//! Puts the notes of all requests under the login's signing key into its database: the verifier's own, and those of
//! commands on its machine.

use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, Weak};

use base::error::causes;
use base::sync::lock;
use base::{Exit, Result};
use client::{Note, Notebook};
use login::Login;

use super::config::Loaded;
use super::operator::{Order, UNKNOWN_ORDER};
use super::state::Verifier;
use super::{Config, ask, database};

/// Records the verifier's own requests. The reference is weak, because the verifier owns the clients that own this.
struct Own(Weak<Verifier>);

impl Notebook for Own {
    fn write(&self, note: &Note) -> Result<(), String> {
        let context = self
            .0
            .upgrade()
            .ok_or("the verifier has stopped")?
            .context("d-ta");
        (context.with_login(|login| login.note_request(note.digest())))
            .map_err(|error| error.to_string())
    }
}

impl Verifier {
    /// Call this before the clients of `loaded` make their first request.
    pub(super) fn take_notes(self: &Arc<Self>, loaded: &Loaded) -> login::Result<()> {
        for (_, client) in loaded.masters() {
            client.keep_notes_in(Arc::new(Own(Arc::downgrade(self))));
        }

        let keyids = loaded
            .masters()
            .into_iter()
            .filter_map(|(_, client)| client.keyid());
        Login::new(&self.database, &loaded.settings, "")?.begin_noting(&Vec::from_iter(keyids))
    }
}

/// Records the requests of a command that uses a login service's files: through the verifier, or else in its database.
pub struct ThroughVerifier {
    /// `verifier.toml`
    path: PathBuf,
    config: Config,
    /// The directory of the command's `customer.toml`.
    directory: PathBuf,
    /// Only one thread at a time can open the database.
    turn: Mutex<()>,
}

impl ThroughVerifier {
    /// `None` unless `customer` lies beside a `customer.toml` of the login that `path` configures. A copy of the signing
    /// key elsewhere is what the login is to notice.
    pub fn of(path: &Path, customer: &Path) -> Option<Self> {
        let config = Config::read(path).ok()?;
        let directory = directory_of(customer)?;
        config.has_customer_in(&directory).then(|| Self {
            path: path.to_owned(),
            config,
            directory,
            turn: Mutex::default(),
        })
    }
}

impl Notebook for ThroughVerifier {
    fn write(&self, note: &Note) -> Result<(), String> {
        let order = Order::Note {
            note: note.digest(),
            directory: self.directory.clone(),
        };
        let Err(unasked) = ask::<()>(&self.config, &order) else {
            return Ok(());
        };

        match causes(&unasked) {
            // The login service raises no alarm over an ordinary request while such a verifier runs.
            why if why.contains(UNKNOWN_ORDER) => Ok(()),
            why if unasked.exit() == Exit::Refused => Err(why),
            _ => {
                let _turn = lock(&self.turn);
                database::note_request(&self.path, note.digest()).map_err(|error| causes(&error))
            }
        }
    }
}

impl Config {
    pub(super) fn has_customer_in(&self, directory: &Path) -> bool {
        let mut files = std::iter::once(&self.customer).chain(&self.stock_customer);
        files.any(|file| directory_of(file).is_some_and(|own| own == directory))
    }
}

fn directory_of(file: &Path) -> Option<PathBuf> {
    base::files::raw::directory(file).canonicalize().ok()
}
