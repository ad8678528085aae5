//! Libraries that a test preloads to make system calls fail. Shared by the tests of all crates.

use std::fs::{self, Permissions};
use std::hash::{DefaultHasher, Hash, Hasher};
use std::os::unix::fs::PermissionsExt;
use std::path::PathBuf;
use std::process::Command;

/// Compiles `source`, whose path is relative to the workspace, and returns the library.
pub fn compile(source: &str, flags: &[&str]) -> PathBuf {
    let source = crate::workspace_path(source);

    // `test.sh` gives each run an empty directory. Its path has no space, which LD_PRELOAD would take for a separator.
    let of_this_run = std::env::var_os("DTA_TEST_TEMPLATES").map(PathBuf::from);
    let test_program = std::env::current_exe().unwrap();
    let directory = of_this_run
        .as_deref()
        .unwrap_or(test_program.parent().unwrap());
    let mut variant = DefaultHasher::new();
    (&source, flags).hash(&mut variant);
    let library = directory.join(format!("shim-{:x}.so", variant.finish()));
    if of_this_run.is_some() && library.exists() {
        return library;
    }

    let new = tempfile::NamedTempFile::new_in(directory).unwrap();
    let built = Command::new("cc")
        .args(flags)
        .args(["-shared", "-fPIC", "-O2", "-o"])
        .args([new.path(), &source])
        .arg("-ldl")
        .status()
        .expect("packaging/scripts/prerequisites.sh tests installs a C compiler");
    assert!(built.success(), "{}", source.display());
    // Some tests run a program as another user.
    fs::set_permissions(&new, Permissions::from_mode(0o755)).unwrap();

    // A test in another process may be loading the library, so it is replaced in one step.
    new.persist(&library).unwrap();
    library
}
