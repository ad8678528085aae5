//! Checks that every command has a pasteable example, JSON output, and help that fits 80 columns.

use std::process::Stdio;

use clap::Command;
use clap::error::ErrorKind;

use crate::*;

/// Every runnable command, with its full name.
fn commands() -> Vec<(String, Command)> {
    fn collect(name: &str, command: &Command, all: &mut Vec<(String, Command)>) {
        let mut inner = command.get_subcommands().peekable();
        if inner.peek().is_none() || !command.is_subcommand_required_set() {
            all.push((name.to_owned(), command.clone()));
        }
        for command in inner {
            collect(&format!("{name} {}", command.get_name()), command, all);
        }
    }
    let root = help::with_formatted_help(Cli::command().term_width(80));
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
            // The second line of a usage.
            _ if line.ends_with("<COMMAND>") => continue,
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
    let output = std::process::Command::new("sh")
        .args(["-euc", &script])
        .current_dir(directory.path())
        .stdin(Stdio::null())
        .output()
        .unwrap();
    if !output.status.success() {
        return Err(String::from_utf8_lossy(&output.stderr).into_owned());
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
            let message = match words_of(&example) {
                Err(message) => message,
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
            faults.push(format!("{name} --help:\n{example}\n{message}"));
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
            arguments.any(|argument| argument.get_long() == Some(flag) && !argument.is_hide_set())
        };
        if has("json") != help::has_json(&name) {
            faults.push(format!("the help of {name} is wrong about --json"));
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
    let message = Cli::try_parse_from(line).unwrap_err();
    assert_eq!(message.exit_code(), i32::from(ExitKind::Usage as u8));
    let message = message.to_string();
    assert!(
        message.contains("a key id has 22 base64url characters"),
        "{message}"
    );
}

#[test]
fn the_first_help_has_one_line_for_each_visible_command_and_the_servers_last() {
    let help = help::with_formatted_help(Cli::command().term_width(80))
        .render_long_help()
        .to_string();
    assert!(help.lines().all(|line| line.len() <= 80), "{help}");

    let (groups, _) = help.split_once("Options:").unwrap();
    let mut listed = Vec::from_iter(
        groups
            .lines()
            .filter_map(|line| line.strip_prefix("  ")?.split(' ').next()),
    );
    assert!(
        listed.ends_with(&[
            "authority",
            "proxy",
            "verifier",
            "portal",
            "console",
            "tunnel"
        ]),
        "{help}"
    );

    let program = Cli::command();
    let visible = program.get_subcommands().filter(|one| !one.is_hide_set());
    let mut visible = Vec::from_iter(visible.map(Command::get_name));
    visible.sort_unstable();
    listed.sort_unstable();
    assert_eq!(listed, visible);
}

#[test]
fn every_command_that_takes_a_path_of_an_instance_takes_its_name_instead() {
    // The first three make or remove an instance and require its name. The next two write a state directory that has
    // no instance yet. A witness reads another party's log.
    let exempt = [
        "dta init",
        "dta setup",
        "dta remove",
        "dta ceremony restore",
        "dta ceremony recover",
        "dta audit witness cosign",
    ];
    let paths = [
        "socket",
        "state-dir",
        "hsm-config",
        "config-dir",
        "log",
        "root",
    ];

    let mut count = 0;
    for (name, command) in commands() {
        let flag = |long: &str| {
            command
                .get_arguments()
                .find(|it| it.get_long() == Some(long))
        };
        let own = Vec::from_iter(paths.into_iter().filter_map(flag));
        if own.is_empty() || command.is_hide_set() || exempt.contains(&name.as_str()) {
            continue;
        }
        assert!(flag("instance").is_some(), "{name} has no --instance");
        assert!(
            !own.iter().any(|it| it.is_required_set()),
            "{name} demands a path"
        );
        count += 1;
    }
    assert!(count > 70, "{count} commands");
}

/// The full names of the commands that the help does not show.
fn hidden(name: &str, command: &Command) -> Vec<String> {
    let inner = |one: &Command| hidden(&format!("{name} {}", one.get_name()), one);
    let own = command.is_hide_set().then(|| name.to_owned());
    command
        .get_subcommands()
        .flat_map(inner)
        .chain(own)
        .collect()
}

#[test]
fn no_help_hint_or_page_names_a_hidden_command() {
    let hidden = hidden("dta", &help::build(Cli::command()));
    assert!(
        hidden.contains(&"dta backup catch-up".to_owned()),
        "{hidden:?}"
    );
    // These define the hidden commands, or run them.
    let may_name = [
        "src/commands/backup.rs",
        "src/tests/command_line.rs",
        "src/commands/manual.rs",
        "src/help.rs",
        "systemd/dta-catch-up@.service",
        "docs/releases/",
    ];

    let found = std::process::Command::new("grep")
        .args(["-rnIF", "--exclude-dir=node_modules", &hidden.join("\n")])
        .args(
            "README.md authority ceremony clients crates docs hsm install login packaging proxy src systemd"
                .split(' '),
        )
        .current_dir(env!("CARGO_MANIFEST_DIR"))
        .output()
        .unwrap();
    assert!(found.status.success(), "{found:?}");
    let found = String::from_utf8_lossy(&found.stdout);
    let faults = found
        .lines()
        .filter(|line| !may_name.iter().any(|path| line.starts_with(path)));
    assert_eq!(Vec::from_iter(faults), [""; 0]);
}

#[test]
fn an_argument_that_the_mode_would_ignore_is_a_usage_error() {
    let mut faults = Vec::new();
    for (line, ignored) in [
        ("ceremony reshare --submit a.txt --json", "plan.toml"),
        ("ceremony reshare plan.toml --open", "--out new"),
        ("ceremony reshare --show", "--holder-key a"),
        ("ceremony reshare --commit --out new", "--waive dave"),
        ("ceremony reshare --abort", "--approval a"),
        ("hsm add --show", "--minutes 5"),
        ("hsm add --commit --out new", "--hsm-socket s"),
        ("hsm remove --finish", "--approval a"),
        ("hsm plan --remove 7f", "--hsm-socket s"),
        ("hsm check --instance east", "--token-serial 7f"),
        ("hsm check --config c", "--root r"),
        ("ceremony drill --domain --backup b", "--close"),
        ("ceremony drill --domain --backup b", "--socket s"),
        ("ceremony drill --close", "--out report"),
        ("ceremony drill --backup b", "--out report"),
        ("ceremony drill --backup b --minutes 5", "--out report"),
        ("ceremony drill --request r", "--backup b"),
        (
            "ceremony plan --authority a --m 1 --holder-pub h --succeeds s",
            "--so-pin-file f",
        ),
        ("ceremony approve order --of plan --holder-key k", "--tidy"),
        (
            "ceremony rehearse plan.toml --onto a:1=paper",
            "--for recover",
        ),
        ("ceremony run plan.toml --out new", "--passphrase-file f"),
        ("ceremony admin renew --out new --copies 2", "--approval a"),
        ("holder inspect a.share", "--manifest m"),
        ("unlock", "--pin-file f"),
        ("customer join acme --show", "--passphrase-file f"),
        ("customer join acme --submit a.txt", "--out request"),
        ("customer key add acme --signed-by s", "--plan p"),
        ("demo --clean", "--verbose"),
        ("setup east --softhsm", "--customer c"),
        ("setup login --join first", "--database-ca-file Cargo.toml"),
        ("setup login --join first", "--single-dta"),
        ("certificate install --self-signed", "--tls-key Cargo.toml"),
        ("restore folder --check", "--replace"),
        ("restore folder --check", "--take-over-hsm"),
        ("restore folder --check --new-hsm", "--plan p"),
        ("login change --from first", "--stolen"),
        ("user import users.csv --dry-run", "--next-within 2"),
        ("audit prove --since c --out p", "--shard s"),
        (
            "audit witness cosign --witness w --vkey v --log l --out o",
            "--proof p",
        ),
        ("request revocations --dta east", "--force"),
        ("request split --restart", "--yes"),
        (
            "request time-permit --from-file f --out o",
            "--device-key k",
        ),
        ("device enroll --invitation i --device d", "--key k2"),
        ("device enroll --config c --id i --device d", "--ca-file f"),
        ("device login --device d", "--key k2"),
        (
            "device login --device d --at https://a.example",
            "--no-permit",
        ),
        ("hsm add --show", "plan.toml"),
        ("hsm add --abort", "--out new"),
        ("hsm add --show", "--approval a"),
        ("hsm add --show", "--holder-key a"),
        ("hsm add --show", "--passphrase-file f"),
        ("ceremony reshare --show", "--minutes 5"),
        ("reshare --cancel", "--remove ann"),
        (
            "hsm check --module m --token-label l --pin-file p",
            "--config c",
        ),
        ("hsm check --instance east", "--token-label l"),
        ("hsm check --instance east", "--pin-file p"),
        ("hsm check --instance east", "--module m"),
        (
            "ceremony plan --authority a --m 1 --holder-pub h",
            "--no-approvers",
        ),
        (
            "ceremony plan --authority a --m 1 --holder-pub h --instance east",
            "--hsm-config c",
        ),
        (
            "ceremony plan --authority a --m 1 --holder-pub h --admin-m 1 --admin-pub h --follows s",
            "--so-pin-file f",
        ),
        ("ceremony drill --backup b", "--own-copy"),
        ("ceremony drill --record r", "--backup b"),
        ("ceremony drill --submit a.txt", "--backup b"),
        ("ceremony drill --close", "--backup b"),
        ("ceremony drill --remote-holders", "--close"),
        ("ceremony drill --remote-holders", "--request r"),
        ("ceremony drill --remote-holders", "--submit a.txt"),
        ("ceremony drill --remote-holders --backup b", "--domain"),
        ("unlock --remote-holders", "--holder-key k"),
        ("unlock --remote-holders", "--share s"),
        ("unlock --remote-holders", "--no-wait"),
        ("login change", "--no-break-in"),
        ("init east --remote-holders", "--new-holder ann"),
        ("restore folder", "--without-hsm"),
        ("restore folder --remote-holders", "--new-hsm"),
        ("restore folder --check --new-hsm", "--no-approvers"),
        ("restore folder --check", "--discard-restrictions"),
        ("setup east --softhsm", "--hsm-group vendor"),
        (
            "setup east --softhsm",
            "--database postgres://a.example/login",
        ),
        ("app apply --dry-run", "--yes"),
        (
            "audit verify --log l --vkey v",
            "--accept-restore 0123456789abcdef",
        ),
        ("device enroll --invitation i --device d", "--together all"),
        ("device login --device d", "--together all"),
        (
            "device login --device d --at https://a.example",
            "--config c",
        ),
        ("request log --allow-undeclared", "--require-declared"),
        (
            "request time-permit --identity 1d1d1d1d1d1d1d1d1d1d1d1d1d1d1d1d1d1d1d1d1d1d1d1d1d1d1d1d1d1d1d1d",
            "--replace",
        ),
        ("request server-share --json", "--raw"),
        ("user revoke ann --all", "--keep phone"),
        (
            "customer key add acme --signed-by s",
            "--order o --approval a --plan p --transcript t",
        ),
        ("request time-permit --from-file f --out o", "--raw"),
    ] {
        let parse = |line: &str| Cli::try_parse_from(format!("dta {line}").split(' ')).err();
        faults.extend(parse(line).map(|error| format!("{line}: {error}")));

        let kind = parse(&format!("{line} {ignored}")).map(|error| error.kind());
        let is_refused = matches!(
            kind,
            Some(ErrorKind::ArgumentConflict | ErrorKind::MissingRequiredArgument)
        );
        if !is_refused {
            faults.push(format!("{line} {ignored}: {kind:?}"));
        }
    }
    assert_eq!(faults, [""; 0]);
}
