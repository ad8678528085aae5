//! Which D-TAs and login services a machine has.

use std::path::{Path, PathBuf};

/// The name and path of each directory that configures a process: `etc/dta/NAME` below `root`, or `etc/dta` itself.
pub fn installed(root: &Path) -> Vec<(String, PathBuf)> {
    configured(root, &["hsm.toml", "authority.toml", "proxy.toml"])
}

/// The name and path of each directory that configures a login's verifier or portal.
pub fn logins(root: &Path) -> Vec<(String, PathBuf)> {
    configured(root, &["verifier.toml", "portal.toml"])
}

fn configured(root: &Path, files: &[&str]) -> Vec<(String, PathBuf)> {
    let etc = root.join("etc/dta");
    let items = std::fs::read_dir(&etc).into_iter().flatten().flatten();
    let mut all: Vec<_> = items
        .map(|item| (item.file_name().to_string_lossy().into_owned(), item.path()))
        .collect();
    all.sort();
    all.push((etc.display().to_string(), etc));
    all.retain(|(_, directory)| files.iter().any(|file| directory.join(file).exists()));
    all
}
