//! Replaces an instance's files: for everybody to read, for the caller alone, or for one service alone.

use std::path::Path;

use base::Result;
use base::files::{self, FileVisibility, low_level};
use cli_support::Instance;
use cli_support::instance_files::create_error;

pub(crate) fn write_public(path: &Path, content: impl AsRef<[u8]>) -> Result {
    files::replace(path, content.as_ref(), FileVisibility::Public)?;
    Ok(())
}

pub(crate) fn write_for_caller(path: &Path, secret: &[u8]) -> Result {
    Ok(files::replace(path, secret, FileVisibility::Secret)?)
}

pub(crate) fn write_private(instance: &Instance, path: &Path, secret: &[u8], user: &str) -> Result {
    instance.write_file(path, secret, (user, None), 0o600)
}

pub(crate) fn remove_if_exists(path: &Path) -> Result {
    low_level::remove_if_exists(path).map_err(create_error(path))
}
