//! Embeds the commit that the program is built from. `DTA_COMMIT` overrides that of the checkout or source archive.
//!
//! It also links the program of `make test` for a quick start.

use std::path::Path;
use std::process::Command;

fn main() {
    println!("cargo::rerun-if-env-changed=DTA_COMMIT");
    let commit = std::env::var("DTA_COMMIT")
        .ok()
        .filter(|commit| !commit.is_empty())
        .or_else(commit_from_git)
        .or_else(commit_from_archive);
    println!(
        "cargo::rustc-env=DTA_COMMIT={}",
        commit.as_deref().unwrap_or("unknown commit")
    );

    let is_set = |name| std::env::var_os(name).is_some();
    if is_set("DTA_CHECKED_BUILD") && is_set("CARGO_CFG_DEBUG_ASSERTIONS") {
        // The tests start the program many thousand times. At each start the loader would rewrite 200,000 addresses.
        println!("cargo::rustc-link-arg=-no-pie");
    }
}

fn commit_from_git() -> Option<String> {
    // Otherwise git would report the commit of a repository in a parent directory.
    Path::new(".git").exists().then_some(())?;

    for name in ["HEAD", "logs/HEAD"] {
        let path = git(&["rev-parse", "--git-path", name])?;
        if Path::new(&path).exists() {
            println!("cargo::rerun-if-changed={path}");
        }
    }
    git(&["rev-parse", "--short=12", "HEAD"])
}

/// The commit that `git archive` has written into a source archive. Elsewhere the file holds a placeholder.
fn commit_from_archive() -> Option<String> {
    let text = std::fs::read_to_string("packaging/COMMIT").ok()?;
    println!("cargo::rerun-if-changed=packaging/COMMIT");
    let commit = text.get(..12)?;
    let is_hash = commit.bytes().all(|byte| byte.is_ascii_hexdigit());
    is_hash.then(|| commit.to_owned())
}

fn git(arguments: &[&str]) -> Option<String> {
    let output = Command::new("git").args(arguments).output().ok()?;
    output
        .status
        .success()
        .then(|| String::from_utf8_lossy(&output.stdout).trim().to_owned())
}
