//! Checks that every `dta` command in a message or an alert parses with today's command line.

use std::path::Path;

use clap::error::ErrorKind;
use clap::{Command, CommandFactory};

use crate::Cli;

const ROOT: &str = env!("CARGO_MANIFEST_DIR");
const ALERTS: &str = "packaging/monitoring/alerts.yml";
/// Stands for each `{...}` of a format string.
const PLACEHOLDER: &str = "\u{1}";

#[test]
fn every_command_in_a_message_or_an_alert_parses() {
    let mut program = with_any_values(Cli::command());
    let mut faults = Vec::new();
    let mut count = 0;
    for (path, text) in sources() {
        for command in commands_in(&text, &program, path == ALERTS) {
            count += 1;
            if let Err(fault) = check(&mut program, &command) {
                faults.push(format!(
                    "{path}: {}: {fault}",
                    command.replace(PLACEHOLDER, "{}")
                ));
            }
        }
    }
    assert!(count > 500, "{count} commands");
    assert!(faults.is_empty(), "{}", faults.join("\n"));
}

#[test]
fn a_wrong_or_incomplete_command_is_found() {
    let mut program = with_any_values(Cli::command());
    for (text, is_right) in [
        ("run `dta audit archive --out {} --remove`", true),
        ("see `dta audit archive`", true),
        ("dta hsm logs in again", true),
        ("run `dta audit archive --remove`", false),
        ("run `dta audit \\\n    archiv`", false),
        ("run `dta stats`", false),
        ("run dta audit archive --remove to free space", false),
        ("run `dta status {name}{root} --verbos`", false),
    ] {
        let commands = commands_in(text, &program, false);
        let passes = commands
            .iter()
            .all(|command| check(&mut program, command).is_ok());
        assert_eq!(passes, is_right, "{text}: {commands:?}");
    }
}

/// The alerts and the product's Rust files, without comments and unit tests.
fn sources() -> Vec<(String, String)> {
    let mut paths = vec![ALERTS.to_owned()];
    let mut folders = vec![String::new()];
    while let Some(folder) = folders.pop() {
        for entry in std::fs::read_dir(Path::new(ROOT).join(&folder)).unwrap() {
            let entry = entry.unwrap();
            let name = entry.file_name().into_string().unwrap();
            let stem = name.trim_end_matches(".rs");
            if name.starts_with('.')
                || ["target", "node_modules", "tests", "testing"].contains(&stem)
            {
                continue;
            }
            if entry.file_type().unwrap().is_dir() {
                folders.push(format!("{folder}{name}/"));
            } else if stem != name {
                paths.push(format!("{folder}{name}"));
            }
        }
    }

    let mut sources = Vec::new();
    for path in paths {
        let text = std::fs::read_to_string(Path::new(ROOT).join(&path)).unwrap();
        let code: Vec<_> = text
            .lines()
            .take_while(|line| *line != "mod tests {")
            .filter(|line| !line.trim_start().starts_with("//"))
            .collect();
        sources.push((path, code.join("\n")));
    }
    sources
}

/// The commands in a text. Outside backticks, `dta` may begin a sentence about the program, so it counts only before
/// the name of a command, unless `is_strict`.
fn commands_in(text: &str, program: &Command, is_strict: bool) -> Vec<String> {
    let text: String = text.split("\\\n").map(str::trim_start).collect();
    let mut commands = Vec::new();
    for (at, _) in text.match_indices("dta ") {
        let rest = &text[at..];
        let end = rest.find(['`', '"', '\n', '\\']).unwrap_or(rest.len());
        let line = with_placeholders(&rest[..end]);
        // These are a usage line, and the first line of a file format.
        if line.contains("[OPTIONS]") || line.ends_with(" v1") {
            continue;
        }

        match text[..at].chars().next_back() {
            Some('`') => commands.push(line),
            None | Some(' ' | '"' | '(') => {
                let is_command = line.split(' ').nth(1).is_some_and(|word| {
                    program
                        .find_subcommand(word.trim_end_matches(PUNCTUATION))
                        .is_some()
                });
                if is_command {
                    commands.push(command_in_prose(&line, program));
                } else if is_strict {
                    commands.push(line);
                }
            }
            _ => {}
        }
    }
    commands
}

const PUNCTUATION: [char; 5] = ['.', ',', ';', ':', ')'];

fn with_placeholders(text: &str) -> String {
    let mut parts = text.split('{');
    let mut line = parts.next().unwrap().to_owned();
    for part in parts {
        line += PLACEHOLDER;
        line += part.split_once('}').map_or("", |(_, after)| after);
    }
    line
}

/// The beginning of a sentence, up to the first word that is not part of its command.
fn command_in_prose(sentence: &str, program: &Command) -> String {
    let mut command = program;
    let mut words = vec!["dta"];
    let mut awaits_value = false;
    let mut rest = sentence.split_whitespace().skip(1).peekable();
    while let Some(written) = rest.next() {
        let word = match written.ends_with("...") {
            true => written,
            false => written.trim_end_matches(PUNCTUATION),
        };
        let is_argument = awaits_value
            || word.starts_with("--")
            || word == "..."
            || word.contains(PLACEHOLDER)
            || is_in_capitals(word)
            || rest.peek().is_some_and(|next| next.starts_with("--"));
        match command.find_subcommand(word) {
            Some(inner) if !awaits_value => command = inner,
            _ if is_argument => {}
            _ => break,
        }

        words.push(word);
        awaits_value = takes_value(command, word);
        if word != written {
            break;
        }
    }
    words.join(" ")
}

fn is_in_capitals(word: &str) -> bool {
    word.contains(char::is_uppercase) && !word.contains(char::is_lowercase)
}

fn takes_value(command: &Command, flag: &str) -> bool {
    command.get_arguments().any(|argument| {
        argument
            .get_long()
            .is_some_and(|long| flag.strip_prefix("--") == Some(long))
            && argument.get_action().takes_values()
    })
}

/// Lets every argument take a placeholder as its value.
pub(super) fn with_any_values(mut command: Command) -> Command {
    command.build();
    command
        .mut_args(|argument| match argument.get_action().takes_values() {
            true => argument.value_parser(clap::value_parser!(String)),
            false => argument,
        })
        .mut_subcommands(with_any_values)
}

/// Parses a command. One without arguments only names a command, and any other must be complete.
pub(super) fn check(program: &mut Command, line: &str) -> Result<(), String> {
    let mut command = &*program;
    let mut words: Vec<&str> = Vec::new();
    let mut has_arguments = false;
    // A placeholder that is no flag's value may stand for any number of arguments.
    let mut is_open = false;
    for word in line.split_whitespace() {
        let Some(&previous) = words.last() else {
            words.push(word);
            continue;
        };
        if ["|", "&&"].contains(&word) || word.starts_with('>') {
            break;
        }

        if takes_value(command, previous) {
            words.push(word);
            continue;
        }
        let (word, placeholder) = word
            .split_once(PLACEHOLDER)
            .map_or((word, false), |(start, _)| (start, true));
        is_open |= placeholder || word == "...";
        if let Some(inner) = command.find_subcommand(word).filter(|_| !has_arguments) {
            command = inner;
            words.push(word);
        } else if (placeholder && word.is_empty() || is_in_capitals(word))
            && command.has_subcommands()
            && command.get_positionals().count() == 0
            && !has_arguments
        {
            // The placeholder stands for a subcommand.
            break;
        } else if !word.is_empty() && word != "..." {
            has_arguments = true;
            words.push(word);
        }
    }

    // A flag at the end is named without its value.
    if takes_value(command, words[words.len() - 1]) {
        words.push("VALUE");
    }

    let Err(error) = program.try_get_matches_from_mut(words) else {
        return Ok(());
    };
    match error.kind() {
        ErrorKind::DisplayHelp | ErrorKind::DisplayVersion => Ok(()),
        ErrorKind::MissingRequiredArgument
        | ErrorKind::MissingSubcommand
        | ErrorKind::DisplayHelpOnMissingArgumentOrSubcommand
            if is_open || !has_arguments =>
        {
            Ok(())
        }
        _ => {
            let message = error.to_string();
            let reason = message.split("\n\n").next().unwrap();
            Err(Vec::from_iter(reason.split_whitespace()).join(" "))
        }
    }
}
