//! Runs the project's scripts in a test's own folder.

use std::path::Path;
use std::process::Command;

use crate::common::process::CommandOutput;

/// `take FILE` copies a file of the sources, and `stand_in FILE COMMAND` writes a script in the place of a slow tool.
const PRELUDE: &str = r#"
    PATH=$PWD/bin:$PWD/packaging/scripts:$PATH
    take() { install -D "$SOURCES/$1" "$1"; }
    stand_in() { mkdir -p "${1%/*}"; printf '#!/bin/sh\n%s\n' "$2" >"$1"; chmod +x "$1"; }"#;

/// The script sees neither the gate's variables nor the developer's settings for git.
pub(super) fn shell(folder: impl AsRef<Path>, script: &str) -> CommandOutput {
    let needed = ["PATH", "HOME", "RUSTUP_HOME", "RUSTUP_TOOLCHAIN"];
    let output = Command::new("bash")
        .args(["-ec", &format!("{PRELUDE}\n{script}")])
        .current_dir(folder)
        .env_clear()
        .envs(std::env::vars().filter(|(name, _)| needed.contains(&name.as_str())))
        .env("GIT_CONFIG_GLOBAL", "/dev/null")
        .env("SOURCES", env!("CARGO_MANIFEST_DIR"))
        .output();
    CommandOutput::from(output.unwrap())
}
