//! SoftHSM2 hides a token whose files it cannot open. The operator must not be told to initialise a new one.

use std::fs::File;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use base::files::low_level::entries;
use hsm_client::HsmError;

const DEFAULT_CONFIGS: [&str; 2] = ["/etc/softhsm/softhsm2.conf", "/etc/softhsm2.conf"];
const UNREADABLE_REMEDY: &str = "if that is this D-TA's token, its keys are still there: make the user of `dta hsm` the \
    owner of the token's folder with `chown -R`. Otherwise correct `token_label` in hsm.toml";

/// Adds the cause to `error` if the module is SoftHSM2, and this user may not open some of its tokens' files.
pub(super) fn explain(error: HsmError, module: &Path) -> HsmError {
    let is_softhsm = module.to_string_lossy().contains("softhsm");
    let unreadable = is_softhsm
        .then(|| first_unreadable(&token_directory()?, 2))
        .flatten();
    let Some((metadata, unreadable)) =
        unreadable.and_then(|path| Some((path.metadata().ok()?, path)))
    else {
        return error;
    };

    let owner = match metadata.uid() {
        0 => "root".to_owned(),
        uid => format!("the user {uid}"),
    };
    let seen = match error {
        HsmError::ModuleNotLoadable { problem, .. } => problem,
        HsmError::NoSuchToken { wanted, .. } => format!("it shows no token {wanted}"),
        other => return other,
    };

    HsmError::ModuleNotLoadable {
        path: module.to_owned(),
        problem: format!(
            "{seen}; {} belongs to {owner}, and this user cannot open it",
            unreadable.display()
        ),
        remedy: Some(UNREADABLE_REMEDY.to_owned()),
    }
}

fn token_directory() -> Option<PathBuf> {
    let named = std::env::var_os("SOFTHSM2_CONF").map(PathBuf::from);
    let mut configs = named.into_iter().chain(DEFAULT_CONFIGS.map(PathBuf::from));
    let config = configs.find_map(|file| std::fs::read_to_string(file).ok())?;

    let mut settings = config.lines().filter_map(|line| line.split_once('='));
    let (_, directory) = settings.rfind(|(name, _)| name.trim() == "directories.tokendir")?;
    Some(directory.trim().into())
}

fn first_unreadable(path: &Path, depth: u8) -> Option<PathBuf> {
    if File::open(path).is_err() {
        return Some(path.to_owned());
    }
    let below = depth.checked_sub(1)?;
    let inside = entries(path).ok()?;
    inside
        .iter()
        .find_map(|entry| first_unreadable(entry, below))
}
