//! Checks that the scripts of `make test-long` still find their commands in the manual, and that those commands parse.

use std::path::Path;
use std::process::Command;

use clap::CommandFactory;

use super::remedies::{check, with_any_values};
use crate::Cli;

const ROOT: &str = env!("CARGO_MANIFEST_DIR");

#[test]
fn the_long_run_finds_its_commands_in_the_manual_and_they_parse() {
    let faults = faults_in(Path::new(ROOT));
    assert!(faults.is_empty(), "{faults}");
}

#[test]
fn a_page_heading_block_or_command_that_the_long_run_has_lost_is_found() {
    let damage = r#"
        (cd "$0"; cp -r --parents README.md docs tests/package packaging/scripts/test-long.sh "$OLDPWD")
        sed -i 's/^# dta init/# dta begin/' docs/guide/operations/containers.md
        printf '## Kept\n```console\n# dta status --verbos\n```\n' >docs/SUMMARY.md
        cat >tests/package/new.sh <<'END'
typed east "$(lines gone.md Kept)"
follow east SUMMARY.md "Kept|Renamed"
mapfile -t kept < <(lines SUMMARY.md Kept)
typed east "${kept[1]}"
guide "A D-TA" 99 's/gone/new/'
cat docs/SUMMARY.md
END"#;
    let copy = tempfile::tempdir().unwrap();
    let damaged = Command::new("bash")
        .args(["-ec", damage, ROOT])
        .current_dir(copy.path())
        .status();
    assert!(damaged.unwrap().success());

    let faults = faults_in(copy.path());
    for fault in [
        "nothing for: lines gone.md Kept",
        "nothing for: lines SUMMARY.md \"Renamed\"",
        "no command 2 for: lines SUMMARY.md Kept",
        "nothing for: guide \"A D-TA\" 99",
        "how this line reads the manual: cat docs/SUMMARY.md",
        "no command of the guide matches this pattern of docker()",
        "no command of the guide is changed by: s/gone/",
        "unrecognized subcommand 'begin'",
        "unexpected argument '--verbos'",
    ] {
        assert!(faults.contains(fault), "{fault}: {faults}");
    }
}

/// What the scripts below `root` do not find in its manual, and the commands that do not parse, one on each line.
fn faults_in(root: &Path) -> String {
    let output = Command::new("bash")
        .arg(root.join("tests/package/manual.sh"))
        .output()
        .unwrap();
    let mut faults = String::from_utf8(output.stderr).unwrap();
    assert!(output.status.success() || !faults.is_empty());

    let mut program = with_any_values(Cli::command());
    let printed = String::from_utf8(output.stdout).unwrap();
    let commands = Vec::from_iter(printed.replace("\\\n", " ").lines().flat_map(commands_in));
    assert!(commands.len() > 30, "{commands:?}\n{faults}");
    for command in commands {
        if let Err(fault) = check(&mut program, &command) {
            faults.extend([command.as_str(), ": ", fault.as_str(), "\n"]);
        }
    }
    faults
}

/// The `dta` commands in a line of shell, which may begin with a prompt. A quoted value becomes one word.
fn commands_in(line: &str) -> Vec<String> {
    let line = match line.split_once("# ") {
        Some((machine, rest)) if !machine.contains(' ') => rest,
        _ => line,
    };
    // The scripts also take lines of output from the manual, whose quotes need not pair.
    let words = shlex::split(line).unwrap_or_else(|| line.split(' ').map(str::to_owned).collect());
    let words = Vec::from_iter(words.iter().map(|word| word.replace(' ', "_")));

    words
        .split(|word| ["|", "&&", "||", "sudo"].contains(&word.as_str()))
        .filter(|command| command.first().is_some_and(|word| word == "dta"))
        .map(|command| command.join(" "))
        .collect()
}
