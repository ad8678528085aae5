//! Which D-TAs a machine has.

use std::path::{Path, PathBuf};

/// Name and path of each directory that configures a process: `etc/dta/NAME` below `root`, or `etc/dta` itself.
pub(crate) fn installed(root: &Path) -> Vec<(String, PathBuf)> {
    let etc = root.join("etc/dta");
    let items = std::fs::read_dir(&etc).into_iter().flatten().flatten();
    let mut all: Vec<_> = items
        .map(|item| (item.file_name().to_string_lossy().into_owned(), item.path()))
        .collect();
    all.sort();
    all.push((etc.display().to_string(), etc));
    all.retain(|(_, directory)| {
        ["hsm.toml", "authority.toml", "proxy.toml"]
            .iter()
            .any(|file| directory.join(file).exists())
    });
    all
}
