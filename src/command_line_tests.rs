//! Checks that every command has a pasteable example, JSON output, and help that fits 80 columns.

use std::process::Stdio;

use clap::Command;
use clap::error::ErrorKind;

use super::*;

/// Commands without a JSON form: servers, and commands that print a file (a plan, a script), JSON or bare hex anyway.
const WITHOUT_JSON: [&str; 12] = [
    "dta demo",
    "dta manual",
    "dta hsm",
    "dta hsm plan",
    "dta authority",
    "dta proxy",
    "dta verifier",
    "dta portal",
    "dta console",
    "dta tunnel",
    "dta ceremony plan",
    "dta ceremony script",
];
/// Command families without JSON: customer and test device commands print what was requested.
const FAMILIES_WITHOUT_JSON: [&str; 2] = ["dta request ", "dta device "];

/// Every runnable command, with its full name.
fn commands() -> Vec<(String, Command)> {
    fn collect(name: &str, command: &Command, all: &mut Vec<(String, Command)>) {
        let mut inner = command.get_subcommands().peekable();
        if inner.peek().is_none() {
            all.push((name.to_owned(), command.clone()));
        }
        for command in inner {
            collect(&format!("{name} {}", command.get_name()), command, all);
        }
    }
    let root = help::laid_out(Cli::command().term_width(80));
    let mut all = Vec::new();
    collect("dta", &root, &mut all);
    all.retain(|(name, _)| !name.contains(" help"));
    all
}

#[test]
fn every_command_has_help_with_an_example_that_fits_eighty_columns() {
    let all = commands();
    assert!(all.len() > 30, "{} commands", all.len());
    let mut faults = Vec::new();
    for (name, mut command) in all {
        let help = command.render_long_help().to_string();
        let example = format!(" {name} ");
        if !(help.contains("Example") && help.replace('\n', " ").contains(&example)) {
            faults.push(format!("{name} --help has no example"));
        }
        let wide = |line: &&str| line.chars().count() > 80 && line.trim().contains(' ');
        let not_plain = |line: &&str| wide(line) || !line.is_ascii();
        let lines = help.lines().filter(not_plain);
        faults.extend(lines.map(|line| format!("{name} --help: {line}")));
    }
    assert!(faults.is_empty(), "{}", faults.join("\n"));
}

/// The example commands in a help text, verbatim, each with its continuation lines.
fn examples(help: &str) -> Vec<String> {
    let mut examples: Vec<String> = Vec::new();
    let mut goes_on = false;
    for line in help.lines() {
        match examples.last_mut() {
            Some(example) if goes_on => {
                example.push('\n');
                example.push_str(line);
            }
            _ if line.trim_start().starts_with("dta ") => examples.push(line.to_owned()),
            _ => continue,
        }
        goes_on = line.ends_with('\\');
    }
    examples
}

/// Splits a command line into words as a shell does.
fn words_of(example: &str) -> Result<Vec<String>, String> {
    let directory = tempfile::tempdir().unwrap();
    let words = directory.path().join("words");
    let script = format!("dta() {{ printf '%s\\n' dta \"$@\" > words; }}\n{example}\n");
    let ran = std::process::Command::new("sh")
        .args(["-euc", &script])
        .current_dir(directory.path())
        .stdin(Stdio::null())
        .output()
        .unwrap();
    if !ran.status.success() {
        return Err(String::from_utf8_lossy(&ran.stderr).into_owned());
    }
    let words = std::fs::read_to_string(words).unwrap();
    // The parser wants some files to exist.
    let is_a_file = |word: &str| word.ends_with(".pem") || word.ends_with(".recovery-key");
    let words = words
        .lines()
        .map(|word| if is_a_file(word) { "Cargo.toml" } else { word });
    Ok(words.map(str::to_owned).collect())
}

#[test]
fn every_example_of_every_help_can_be_pasted_into_a_shell_and_is_a_command() {
    let mut faults = Vec::new();
    let mut count = 0;
    for (name, mut command) in commands() {
        let examples = examples(&command.render_long_help().to_string());
        let of_this_command = |example: &String| example.trim_start().starts_with(&name);
        if !examples.iter().any(of_this_command) {
            faults.push(format!("{name} --help shows no example of it"));
        }
        for example in examples {
            count += 1;
            let said = match words_of(&example) {
                Err(said) => said,
                Ok(words) => match Cli::try_parse_from(words) {
                    // Placeholder hashes are abbreviated.
                    Err(error)
                        if error.kind() != ErrorKind::ValueValidation
                            || !example.contains("...") =>
                    {
                        error.to_string()
                    }
                    _ => continue,
                },
            };
            faults.push(format!("{name} --help:\n{example}\n{said}"));
        }
    }
    assert!(count > 60, "{count} examples");
    assert!(faults.is_empty(), "{}", faults.join("\n"));
}

#[test]
fn every_command_that_reports_something_can_do_so_in_json_and_none_must_ask() {
    let mut faults = Vec::new();
    for (name, command) in commands() {
        let has = |flag: &str| {
            let mut arguments = command.get_arguments();
            arguments.any(|argument| argument.get_long() == Some(flag))
        };
        let exempt = WITHOUT_JSON.contains(&name.as_str())
            || FAMILIES_WITHOUT_JSON
                .iter()
                .any(|family| name.starts_with(family));
        if !has("json") && !exempt {
            faults.push(format!("{name} has no --json"));
        }
        if !has("non-interactive") {
            faults.push(format!("{name} has no --non-interactive"));
        }
    }
    assert!(faults.is_empty(), "{}", faults.join("\n"));
}

#[test]
fn a_key_id_that_begins_with_a_hyphen_is_a_key_id_wherever_it_stands() {
    let ids = [
        "-yI1kC2mJ3nV4bX5zL6pQw",
        "--1kC2mJ3nV4bX5zL6pQwA",
        // These begin like `-h` and `--json`.
        "-hI1kC2mJ3nV4bX5zL6pQw",
        "--jsonmJ3nV4bX5zL6pQwA",
    ];
    let start = ["dta", "customer", "key", "revoke"];
    for id in ids {
        for rest in [
            &["acme", id][..],
            &["acme", id, "--json"],
            &["acme", "--json", id],
            &["--json", "acme", id],
            &["--socket", "x", "acme", id],
        ] {
            let read = Cli::try_parse_from(start.iter().chain(rest));
            assert!(read.is_ok(), "{rest:?}: {}", read.unwrap_err());
        }
    }
}

#[test]
fn a_flag_that_is_mistyped_is_not_taken_for_a_key_id() {
    let line = ["dta", "customer", "key", "revoke", "acme", "--jsn"];
    let said = Cli::try_parse_from(line).unwrap_err();
    assert_eq!(said.exit_code(), i32::from(Exit::Usage as u8));
    let said = said.to_string();
    assert!(
        said.contains("a key id has 22 base64url characters"),
        "{said}"
    );
}
