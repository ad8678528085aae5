//! Replaces an instance's files, in one of two ways: for everybody to read, or for one service alone.

use std::path::Path;

use base::Result;
use base::files::{self, FileVisibility};
use cli_support::Instance;

pub(crate) fn write_public(path: &Path, content: impl AsRef<[u8]>) -> Result {
    Ok(files::replace(
        path,
        content.as_ref(),
        FileVisibility::Public,
    )?)
}

pub(crate) fn write_private(instance: &Instance, path: &Path, secret: &[u8], user: &str) -> Result {
    instance.write_file(path, secret, (user, None), 0o600)
}
