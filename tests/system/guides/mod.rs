//! Runs every command in the guides exactly as written.
//!
//! The ```sh blocks of a guide run in order, in one shell. A prelude replaces the keyboard: it answers passphrase
//! prompts from a file. Most guides assume a running D-TA, so their preludes also set its operator socket and register
//! keys.

mod ceremonies;
mod customers;
mod login;
mod operations;
mod rules;
mod samples;

use std::path::Path;
use std::process::{Command, Stdio};

use self::samples::assert_samples;
use crate::common::process::{CommandOutput, dta};

const DOCS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/docs");

pub fn read_guide(guide: &str) -> String {
    std::fs::read_to_string(Path::new(DOCS).join(guide)).unwrap()
}

/// All ```sh blocks of a guide, in order.
fn commands(guide: &str) -> String {
    let commands = sh_blocks(&read_guide(guide));
    assert!(!commands.is_empty(), "{guide} has commands");
    commands
}

pub fn sh_blocks(text: &str) -> String {
    let mut inside = false;
    let mut commands = String::new();
    for line in text.lines() {
        // A block in a list is indented.
        match line.trim() {
            "```sh" => inside = true,
            "```" => inside = false,
            _ if inside => {
                commands.push_str(line);
                commands.push('\n');
            }
            _ => {}
        }
    }
    commands
}

/// A script that follows every block of the ceremony pages. `changes` may redefine the functions of its stage.
pub fn ceremony_script(changes: &str) -> String {
    let stage = include_str!("stage.sh");
    let story = include_str!("ceremony.sh");
    format!("DOCS={DOCS:?}\n{stage}\n{changes}\n{story}")
}

/// Runs a script in `directory` with the binary under test first on the path.
pub fn shell(directory: &Path, script: &str) -> CommandOutput {
    let binaries = dta().parent().unwrap().display();
    let path = format!("{binaries}:/usr/local/bin:/usr/bin:/bin");
    let output = Command::new("bash")
        .args(["-euo", "pipefail", "-c", script])
        .current_dir(directory)
        .env("PATH", path)
        .stdin(Stdio::null())
        .output()
        .unwrap();
    CommandOutput::from(output)
}
