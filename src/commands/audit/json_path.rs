//! Paths in the output of the audit commands.

use std::path::{Path, PathBuf};

/// A path for JSON, with invalid text replaced.
pub(super) fn lossy_path(path: &Path) -> PathBuf {
    path.display().to_string().into()
}

#[cfg(test)]
mod tests {
    use std::ffi::OsStr;
    use std::os::unix::ffi::OsStrExt;

    use super::*;

    #[test]
    fn a_path_that_is_no_text_can_be_said_in_json() {
        let path = lossy_path(Path::new(OsStr::from_bytes(b"a\xff/b")));
        assert_eq!(serde_json::json!(path), "a\u{fffd}/b");
    }
}
