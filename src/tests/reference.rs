//! Generates the reference of commands from the program, that of configuration keys from the samples, and that of
//! metrics and alerts from their help texts and rules.
//!
//! The tests compare each with the committed pages. With `DTA_UPDATE_GOLDEN` they write the pages instead.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;

use clap::{Arg, Command, CommandFactory};

use crate::{Cli, help};

const DOCS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/docs");

const COMMANDS: &str = "# Commands

This page is generated from the program, and says what `dta COMMAND --help` says. [The command line](command-line.md) \
explains what all commands have in common, such as `--json` and `--non-interactive`.
";

const CONFIGURATION: &str = "# Configuration keys

This page is generated from the samples, which the package installs in `/usr/share/doc/dta/samples`. The guided \
commands write these files for you. The specification describes [`customer.toml`](../specification/customers.md).
";

#[test]
fn the_reference_has_every_command_as_its_help_describes_it() {
    let program = help::with_formatted_help(Cli::command());

    let mut page = format!("{COMMANDS}\n");
    for (heading, commands) in help::COMMAND_GROUPS {
        let links = commands
            .iter()
            .map(|(name, _)| format!("[`{name}`](#dta-{name})"));
        page += &format!("- {heading}: {}\n", Vec::from_iter(links).join(", "));
    }

    let shared = shared_rows(&program);
    page += "\n## Shared options\n\nEach command names those that it takes.\n\n";
    page += "| option | meaning |\n|---|---|\n";
    page.extend(shared.values().cloned());
    page.extend(visible(&program).map(|command| section(command, "##", &shared)));

    assert_is_current("reference/commands.md", &page);
}

#[test]
fn the_reference_has_every_key_as_its_sample_describes_it() {
    let samples = fs::read_dir(Path::new(DOCS).join("samples")).unwrap();
    let mut samples = Vec::from_iter(samples.map(|entry| entry.unwrap().path()));
    samples.sort();

    let mut page = CONFIGURATION.to_owned();
    for path in samples {
        let name = path.file_name().unwrap().display();
        let sample = fs::read_to_string(&path).unwrap();
        let (head, keys) = sample.split_once("\n\n").unwrap();
        let head = cell(&head.replace("# ", ""));
        page += &format!("\n## {name}\n\n[The sample](../samples/{name}): {head}\n\n");
        page += &table_of_keys(keys);
    }

    assert_is_current("reference/configuration.md", &page);
}

/// The page's own text before its first table stays. System tests compare the tables with what live processes serve.
#[test]
fn the_reference_has_every_metric_and_alert_as_its_source_describes_it() {
    const PAGE: &str = "reference/operations/metrics.md";
    let committed = fs::read_to_string(Path::new(DOCS).join(PAGE)).unwrap();
    let (introduction, _) = committed.split_once("\n## Metrics\n").unwrap();

    let of_a_dta = table_of_metrics(&[
        "authority/src/issue/issuer.rs",
        "authority/src/serve/metrics.rs",
        "crates/server-support/src/backup_stamps.rs",
        "crates/server-support/src/certificates/mod.rs",
        "crates/server-support/src/monitoring.rs",
    ]);
    let of_a_login = table_of_metrics(&[
        "login/server/src/portal/state.rs",
        "login/server/src/verifier/state.rs",
    ]);
    let alerts = table_of_alerts(&read_source("packaging/monitoring/alerts.yml"));

    let page = format!(
        "{introduction}\n## Metrics\n\n{of_a_dta}\n## The login service's metrics\n\n{of_a_login}\n## Alerts\n\n{alerts}"
    );
    assert_is_current(PAGE, &page);
}

fn read_source(path: &str) -> String {
    fs::read_to_string(Path::new(env!("CARGO_MANIFEST_DIR")).join(path)).unwrap()
}

/// Reads the sources, because no single process serves every metric. A help text is the argument after the name.
fn table_of_metrics(paths: &[&str]) -> String {
    let mut rows = BTreeMap::new();
    for path in paths {
        let source = read_source(path);
        let (source, _) = source.split_once("\nmod tests {").unwrap_or((&source, ""));
        for call in source.split("\"dta_").skip(1) {
            let (name, arguments) = call.split_once("\",").unwrap();
            let help = match arguments.trim_start().strip_prefix('"') {
                Some(literal) => literal,
                None => source.split_once("const HELP: &str = \"").unwrap().1,
            };
            let (help, _) = help.split_once('"').unwrap();
            let row = format!("| `dta_{name}` | {} |\n", cell(help));
            rows.insert(name.to_owned(), row);
        }
    }
    "| metric | meaning |\n|---|---|\n".to_owned() + &String::from_iter(rows.into_values())
}

fn table_of_alerts(rules: &str) -> String {
    let mut table = "| alert | rule | meaning and remedy |\n|---|---|---|\n".to_owned();
    for rule in rules.split("- alert: ").skip(1) {
        let name = rule.lines().next().unwrap();
        let value = |key: &str| {
            let (_, rest) = rule.split_once(&format!("  {key}: "))?;
            // The further lines of a folded expression are for processes of earlier releases.
            let line = rest.trim_start_matches(">-\n").lines().next()?;
            Some(line.trim().trim_matches('"'))
        };

        let severity = match value("labels").unwrap() {
            "{severity: page}" => "page",
            "{severity: ticket}" => "ticket",
            _ => "by `level`",
        };
        let mut condition = format!("`{}`", value("expr").unwrap());
        if let Some(duration) = value("for") {
            condition += &format!(" for {duration}");
        }
        table += &format!(
            "| `{name}` ({severity}) | {} | {} {} |\n",
            cell(&condition),
            cell(value("summary").unwrap()),
            cell(value("remedy").unwrap())
        );
    }
    table
}

fn visible(parent: &Command) -> impl Iterator<Item = &Command> {
    let is_listed = |command: &&Command| !command.is_hide_set() && command.get_name() != "help";
    parent.get_subcommands().filter(is_listed)
}

/// The flags that many commands describe alike, each with its most frequent row.
fn shared_rows(program: &Command) -> BTreeMap<&str, String> {
    let mut counts = BTreeMap::new();
    let mut commands = vec![program];
    while let Some(command) = commands.pop() {
        commands.extend(visible(command));
        for flag in listed_arguments(command) {
            *counts.entry((flag.get_long(), row(flag))).or_insert(0) += 1;
        }
    }

    let mut frequent = Vec::from_iter(counts.into_iter().filter(|(_, count)| *count >= 8));
    frequent.sort_by_key(|(_, count)| *count);
    frequent
        .into_iter()
        .filter_map(|((name, row), _)| Some((name?, row)))
        .collect()
}

/// A command's arguments, without those that every command has.
fn listed_arguments(command: &Command) -> impl Iterator<Item = &Arg> {
    command.get_arguments().filter(|flag| {
        let is_global = matches!(
            flag.get_long(),
            Some("help" | "json" | "json-errors" | "non-interactive")
        );
        !flag.is_hide_set() && !is_global && !command.is_subcommand_required_set()
    })
}

/// The text on one command and its subcommands.
fn section(command: &Command, level: &str, shared: &BTreeMap<&str, String>) -> String {
    let mut text = format!("\n{level} {}\n", command.get_bin_name().unwrap());
    let about = command.get_long_about().or(command.get_about()).unwrap();
    text += &paragraphs(&about.to_string());

    let mut rows = String::new();
    let mut shared_flags = Vec::new();
    for flag in listed_arguments(command) {
        match flag.get_long() {
            Some(name) if shared.get(name) == Some(&row(flag)) => {
                shared_flags.push(format!("`--{name}`"))
            }
            _ => rows += &row(flag),
        }
    }

    if !rows.is_empty() {
        text += &format!("\n| argument | meaning |\n|---|---|\n{rows}");
    }
    if !shared_flags.is_empty() {
        text += &format!(
            "\n[Shared options](#shared-options): {}\n",
            shared_flags.join(", ")
        );
    }

    text.extend(
        command
            .get_after_help()
            .map(|more| paragraphs(&more.to_string())),
    );
    text.extend(visible(command).map(|inner| section(inner, "###", shared)));
    text
}

fn row(flag: &Arg) -> String {
    let help = flag.get_long_help().or(flag.get_help());
    let mut meaning = help.map(ToString::to_string).unwrap_or_default();

    if flag.get_action().takes_values() {
        let choices = flag.get_possible_values();
        let shown = choices.iter().filter(|choice| !choice.is_hide_set());
        let names = Vec::from_iter(shown.map(|choice| choice.get_name()));
        if !names.is_empty() {
            meaning += &format!(" [one of: {}]", names.join(", "));
        }

        let defaults = flag.get_default_values().iter();
        let defaults = Vec::from_iter(defaults.map(|value| value.to_string_lossy()));
        if !defaults.is_empty() && !flag.is_hide_default_value_set() {
            meaning += &format!(" [default: {}]", defaults.join(", "));
        }
    }
    if flag.is_required_set() {
        meaning += " [required]";
    }
    format!("| {} | {} |\n", cell(&format!("`{flag}`")), cell(&meaning))
}

/// A help text as Markdown. Its indented lines, such as examples, become blocks of code.
fn paragraphs(help: &str) -> String {
    let lines = Vec::from_iter(help.lines());
    let is_code = |line: &str| line.starts_with("  ");

    let runs = lines.chunk_by(|one, next| is_code(one) == is_code(next));
    runs.map(|run| {
        let text = run.join("\n");
        if is_code(&text) {
            format!("\n```text\n{text}\n```\n")
        } else {
            format!("\n{}\n", escaped(text.trim()))
        }
    })
    .collect()
}

/// One row for each comment of a sample, with the keys that stand below that comment.
fn table_of_keys(sample: &str) -> String {
    let is_key = |line: &str| {
        let table = line.trim_start_matches("# ").parse::<toml::Table>();
        table.is_ok_and(|table| !table.is_empty())
    };

    let mut table = String::from("| key, with its default or an example | meaning |\n|---|---|\n");
    for paragraph in sample.split("\n\n") {
        let lines = Vec::from_iter(paragraph.lines());
        for group in lines.chunk_by(|one, next| !is_key(one) || is_key(next)) {
            let (keys, comment): (Vec<&str>, Vec<&str>) =
                group.iter().partition(|line| is_key(line));
            assert!(!comment.is_empty(), "the sample does not explain {keys:?}");

            let keys = Vec::from_iter(keys.iter().map(|key| cell(&format!("`{key}`"))));
            let meaning = cell(&comment.join(" ").replace("# ", ""));
            table += &format!("| {} | {meaning} |\n", keys.join("<br>"));
        }
    }
    table
}

fn cell(text: &str) -> String {
    let line = Vec::from_iter(text.split_whitespace()).join(" ");
    escaped(&line).replace('|', "\\|")
}

/// Keeps Markdown from reading tags and emphasis into the text outside backticks.
fn escaped(text: &str) -> String {
    let mut parts = Vec::from_iter(text.split('`').map(str::to_owned));
    for prose in parts.iter_mut().step_by(2) {
        *prose = prose.replace('<', "&lt;").replace('*', "\\*");
    }
    parts.join("`")
}

#[track_caller]
fn assert_is_current(page: &str, generated: &str) {
    let path = Path::new(DOCS).join(page);
    if std::env::var_os("DTA_UPDATE_GOLDEN").is_some() {
        fs::write(&path, generated).unwrap();
    }
    assert!(
        fs::read_to_string(&path).unwrap() == generated,
        "docs/{page} is out of date; run `DTA_UPDATE_GOLDEN=1 packaging/scripts/test.sh tests::reference`"
    );
}
