//! SoftHSM2 hides a token whose files it cannot open. The operator must not be told to initialise a new one.

use std::fs::File;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use base::files::raw::entries;
use hsm_client::HsmError;

const DEFAULT_CONFIGS: [&str; 2] = ["/etc/softhsm/softhsm2.conf", "/etc/softhsm2.conf"];

/// The error for a module that is SoftHSM2, if this user may not open some of its tokens' files.
pub(super) fn inaccessible_files(module: &Path) -> Option<HsmError> {
    if !module.file_name()?.to_string_lossy().contains("softhsm") {
        return None;
    }
    let tokens = token_directory()?;
    let closed = first_closed(&tokens, 2)?;
    let owner = match closed.metadata().ok()?.uid() {
        0 => "root".to_owned(),
        uid => format!("the user {uid}"),
    };

    // An older authority could not parse a new kind of error.
    Some(HsmError::ModuleNotLoadable {
        path: module.to_owned(),
        problem: format!(
            "{} belongs to {owner}, and this user cannot open it. The token's keys are still there: run `chown -R {}: {}`",
            closed.display(),
            std::env::var("USER").unwrap_or_else(|_| "dta-hsm".to_owned()),
            tokens.display(),
        ),
    })
}

fn token_directory() -> Option<PathBuf> {
    let named = std::env::var_os("SOFTHSM2_CONF").map(PathBuf::from);
    let mut configs = named.into_iter().chain(DEFAULT_CONFIGS.map(PathBuf::from));
    let config = configs.find_map(|file| std::fs::read_to_string(file).ok())?;

    let mut settings = config.lines().filter_map(|line| line.split_once('='));
    let (_, directory) = settings.rfind(|(name, _)| name.trim() == "directories.tokendir")?;
    Some(directory.trim().into())
}

fn first_closed(path: &Path, depth: u8) -> Option<PathBuf> {
    if File::open(path).is_err() {
        return Some(path.to_owned());
    }
    let below = depth.checked_sub(1)?;
    let inside = entries(path).ok()?;
    inside.iter().find_map(|entry| first_closed(entry, below))
}
