//! Wraps the usage line and examples in `--help` to 80 columns, so that examples still paste into a shell.
//!
//! Write each example on one line, after `Example: ` or indented under a heading. This module adds the line breaks.

use ceremony::terminal::console;

/// The maximum width of a help line.
const COLUMNS: usize = 80;

/// Lays out the help of a command and all its subcommands.
pub(crate) fn laid_out(mut command: clap::Command) -> clap::Command {
    command.build();
    lay_out(command)
}

fn lay_out(command: clap::Command) -> clap::Command {
    command.mut_subcommands(|mut command| {
        if let Some(usage) = short_usage(&mut command) {
            command = command.override_usage(usage);
        }
        if let Some(text) = command.get_after_help().map(ToString::to_string) {
            command = command.after_help(with_examples(&text));
        }
        if let Some(text) = command.get_long_about().map(ToString::to_string) {
            command = command.long_about(with_examples(&text));
        }
        lay_out(command)
    })
}

/// `clap` wraps every help line except the usage line.
fn short_usage(command: &mut clap::Command) -> Option<String> {
    let usage = command.render_usage().to_string();
    let label = "Usage: ";
    let lines = console::wrapped(label, usage.trim_start_matches(label));
    let broken = || lines.join("\n").trim_start_matches(label).to_owned();
    (lines.len() > 1).then(broken)
}

/// Puts each example on its own lines, which a shell reads as one command.
fn with_examples(text: &str) -> String {
    let line = |line: &str| match line.split_once("dta ") {
        Some((before, _)) if !before.is_empty() && before.trim().is_empty() => broken(line),
        Some(("Example: ", arguments)) => {
            format!("Example:\n{}", broken(&format!("dta {arguments}")))
        }
        _ => line.to_owned(),
    };
    text.lines().map(line).collect::<Vec<_>>().join("\n")
}

/// Wraps a command onto as few lines as possible. A flag stays with its value, unless the value is a hash, which fills
/// a line.
fn broken(command: &str) -> String {
    let mut parts: Vec<String> = Vec::new();
    for word in command.split_whitespace() {
        match parts.last_mut() {
            Some(part) if !word.starts_with("--") && word.len() < COLUMNS / 2 => {
                part.push(' ');
                part.push_str(word);
            }
            _ => parts.push(word.to_owned()),
        }
    }
    let mut lines = vec![String::from(" ")];
    for part in parts {
        let last = lines.last_mut().expect("there is a first line");
        // Room for a backslash, too.
        if last.len() + 1 + part.len() + 2 > COLUMNS && !last.trim().is_empty() {
            last.push_str(" \\");
            lines.push(format!("    {part}"));
        } else {
            last.push(' ');
            last.push_str(&part);
        }
    }
    lines.join("\n")
}
