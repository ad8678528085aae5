//! Builds a command's client, and decides where it records its requests.

use std::path::{Path, PathBuf};
use std::sync::{Arc, Once};

use base::Result;
use base::error::causes;
use cli_support::{Site, console};
use client::{Client, Config, Note, NoteFiles, Notebook, failure};
use login_server::verifier::ThroughVerifier;

/// The client for the `customer.toml` at `path`.
pub(crate) fn open(path: &Path) -> Result<Client> {
    connect(Config::load(path).map_err(failure::config)?, path)
}

/// The client for a configuration that was made from the file at `path`.
pub(crate) fn connect(config: Config, path: &Path) -> Result<Client> {
    login_server::web::use_proxy_beside(path);
    let book: Box<dyn Notebook> = match login_of(path) {
        Some(login) => Box::new(login),
        None => Box::new(NoteFiles::of(&config.seen_dir)),
    };

    let client = Client::new(config).map_err(failure::client)?;
    client.keep_notes_in(Arc::new(Warning(book, Once::new())));

    let once = Once::new();
    client.when_unsaved(move |why| {
        let text = format!("a rollback of a D-TA may go unnoticed: {}", causes(why));
        once.call_once(|| console::print_complaint("warning: ", &text));
    });
    Ok(client)
}

/// The login on this machine whose signing key that `customer.toml` is taken to use.
pub(super) fn login_of(customer: &Path) -> Option<ThroughVerifier> {
    let installed = Site::all(Path::new("/")).into_iter();
    let mut candidates = std::iter::once(customer.with_file_name("verifier.toml"))
        .chain(std::env::var_os("DTA_LOGIN_CONFIG").map(PathBuf::from))
        .chain(installed.map(|site| site.config("verifier")));
    candidates.find_map(|path| ThroughVerifier::of(&path, customer))
}

/// Warns once if a note cannot be written, because the command ends before it could retry.
struct Warning(Box<dyn Notebook>, Once);

impl Notebook for Warning {
    fn write(&self, note: &Note) -> Result<(), String> {
        self.0.write(note).inspect_err(|why| {
            let text = format!("this request is not noted, so a check of the log will take it for somebody else's: {why}");
            self.1.call_once(|| console::print_complaint("warning: ", &text));
        })
    }
}
