//! Builds a command's client, and decides where it records its requests.

use std::path::{Path, PathBuf};
use std::sync::{Arc, Once};

use base::Result;
use base::error::error_chain;
use cli_support::{Instance, ServerRole, terminal_io};
use client::{Client, Config, RequestRecord, RequestRecordFiles, RequestRecordStore, failure};
use login_server::verifier::CommandRequestRecorder;

use crate::facts;

/// The client for the `customer.toml` at `path`.
pub fn open(path: &Path) -> Result<Client> {
    connect(facts::pins(path)?, path)
}

/// The client for a configuration that was made from the file at `path`.
pub fn connect(config: Config, path: &Path) -> Result<Client> {
    login_server::http_client::use_proxy_beside(path);
    let notebook: Box<dyn RequestRecordStore> = match find_local_login(path) {
        Some(login) => Box::new(login),
        None => Box::new(RequestRecordFiles::of(&config.seen_dir)),
    };

    let client = Client::new(config).map_err(failure::from_client_error)?;
    client.keep_notes_in(Arc::new(WarningNotebook(notebook, Once::new())));

    let once = Once::new();
    client.when_unsaved(move |why| {
        let text = format!(
            "a rollback of a D-TA may go unnoticed: {}",
            error_chain(why)
        );
        once.call_once(|| terminal_io::print_diagnostic("warning: ", &text));
    });
    Ok(client)
}

/// The login on this machine whose signing key that `customer.toml` is taken to use.
pub fn find_local_login(customer: &Path) -> Option<CommandRequestRecorder> {
    let installed = Instance::all(Path::new("/"))
        .unwrap_or_default()
        .into_iter();
    let mut candidates = std::iter::once(customer.with_file_name("verifier.toml"))
        .chain(std::env::var_os("DTA_LOGIN_CONFIG").map(PathBuf::from))
        .chain(installed.map(|instance| instance.config_file(ServerRole::Verifier)));
    candidates.find_map(|path| CommandRequestRecorder::for_customer(&path, customer))
}

/// Warns once if a note cannot be written, because the command ends before it could retry.
struct WarningNotebook(Box<dyn RequestRecordStore>, Once);

impl RequestRecordStore for WarningNotebook {
    fn write(&self, note: &RequestRecord) -> Result<(), String> {
        self.0.write(note).inspect_err(|why| {
            let text = format!("this request was not recorded, so a check of the log will report it as unknown: {why}");
            self.1.call_once(|| terminal_io::print_diagnostic("warning: ", &text));
        })
    }
}
