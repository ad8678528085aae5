//! Finds the arguments that a command accepts, but never reads in the mode that the other arguments select.
//!
//! Refusing them would break released scripts, so they get a warning. Give a new flag `conflicts_with` instead of a rule
//! here. `requires` is not enough: clap waives it whenever the required flag conflicts with one that is present.

use clap::parser::ValueSource;
use clap::{Arg, ArgMatches, Command};

use self::RuleCondition::{Always, With, Without};

/// When a rule applies. The text lists flags, with spaces between them.
#[derive(Clone, Copy)]
enum RuleCondition {
    /// The command line has one of these flags.
    With(&'static str),
    /// The command line has none of these flags.
    Without(&'static str),
    Always,
}

/// A mode, and the arguments that it ignores.
type IgnoreRule = (RuleCondition, &'static str);

/// Commands, and their rules. An argument that an earlier rule ignores selects no mode in a later one.
const RULES: &[(&[&str], &[IgnoreRule])] = &[
    (
        &["dta ceremony reshare", "dta hsm add", "dta hsm remove"],
        &[
            (
                With("--open --request --submit --show --commit --papers --abort --hash --finish"),
                "--share --paper --pin-file --holder-key --passphrase-file --new-pin-file --onto --paper-readback \
                 --waive --fingerprint",
            ),
            (
                With("--request --submit --show --commit --papers --abort --hash"),
                "PLAN --approval --hsm-socket --minutes",
            ),
            (
                With("--open --submit --show --abort --hash --finish"),
                "--out",
            ),
            (With("--finish"), "--approval --minutes"),
            (
                With("--remote"),
                "--approval --hsm-socket --minutes --instance --root --socket",
            ),
            (Without("--remote"), "--answer"),
        ],
    ),
    (
        &["dta hsm add", "dta hsm remove"],
        &[(With("--remote"), "--out")],
    ),
    (&["dta hsm plan"], &[(With("--remove"), "--hsm-socket")]),
    (
        &["dta hsm check"],
        &[
            (
                Without("--module"),
                "--token-label --token-serial --pin-file",
            ),
            (With("--module --config"), "--root"),
        ],
    ),
    (
        &["dta ceremony drill"],
        &[
            (
                With("--domain"),
                "--record --request --remote --submit --close --minutes --instance --root --socket",
            ),
            (
                With("--record --request --submit --close"),
                "--backup --minutes --share --paper --pin-file --holder-key --passphrase-file",
            ),
            (
                With("--remote"),
                "--backup --minutes --instance --root --socket",
            ),
            (Without("--domain --remote"), "--out"),
        ],
    ),
    (
        &["dta ceremony plan"],
        &[
            (With("--succeeds --recovers"), "--so-pin-file"),
            (With("--hsm-config"), "--root"),
        ],
    ),
    (&["dta ceremony approve"], &[(With("--of"), "--tidy")]),
    (
        &["dta ceremony rehearse"],
        &[(Without("--manifest"), "--for")],
    ),
    (
        &[
            "dta ceremony run",
            "dta ceremony recover",
            "dta ceremony admin reset-pin",
            "dta ceremony admin renew",
            "dta ceremony admin finish",
        ],
        &[(Without("--holder-key"), "--passphrase-file")],
    ),
    (
        &["dta ceremony admin reset-pin", "dta ceremony admin renew"],
        &[(Without("--plan"), "--approval")],
    ),
    (
        &["dta holder inspect"],
        &[(Without("--holder-key"), "--manifest")],
    ),
    (
        &["dta unlock"],
        &[
            (With("--remote"), "--yes --root"),
            (Without("--remote"), "--out"),
            (Without("--share --paper"), "--pin-file"),
        ],
    ),
    (
        &["dta customer join"],
        &[
            (
                With("--request --submit --show --abort"),
                "--passphrase-file",
            ),
            // `--out` writes the request even without `--request`.
            (
                With("--out"),
                "--party --fingerprint --words --minutes --holder-key --passphrase-file --show",
            ),
        ],
    ),
    (
        &["dta customer key add"],
        &[(With("--signed-by"), "--plan --transcript")],
    ),
    (&["dta demo"], &[(With("--clean"), "--verbose")]),
    (
        &["dta setup"],
        &[(
            Without("--issuer"),
            "--customer --database --database-password-file --database-ca-file",
        )],
    ),
    (
        &["dta certificate install"],
        &[(With("--self-signed"), "--tls-key")],
    ),
    (
        &["dta restore"],
        &[(
            With("--check"),
            "--replace --log-is-lost --share --checkpoint --holder-pub --m --approver-pub --approval --plan",
        )],
    ),
    (
        &["dta login change"],
        &[(With("--from"), "--stolen --no-wait")],
    ),
    (
        &["dta user import"],
        &[(With("--dry-run"), "--next-within")],
    ),
    (
        &[
            "dta login check-page",
            "dta user check-page",
            "dta app new-key",
            "dta app example",
        ],
        &[(Always, "--instance --root --config")],
    ),
    (&["dta audit prove"], &[(With("--since"), "--shard")]),
    (&["dta audit witness cosign"], &[(With("--log"), "--proof")]),
    (
        &["dta request revocations"],
        &[(Without("--sync"), "--force")],
    ),
    (
        &["dta request time-permit"],
        &[
            (Without("--from-file"), "--replace"),
            (Without("--ticket"), "--device-key"),
        ],
    ),
    (
        &["dta device enroll"],
        &[
            (With("--invitation"), "--key --together"),
            (Without("--invitation"), "--ca-file"),
        ],
    ),
    (
        &["dta device login"],
        &[
            (Without("--server"), "--config --no-permit --key --together"),
            (Without("--config"), "--key --together"),
        ],
    ),
];

/// Each ignored argument of a command line, with a description of the mode that ignores it. `program` must have parsed
/// `matches`.
pub(crate) fn find(program: &Command, matches: &ArgMatches) -> Vec<(String, String)> {
    let name = crate::full_name(matches);
    let (command, matches) = innermost(program, matches);

    let is_typed = |argument: &&Arg| {
        matches.value_source(argument.get_id().as_str()) == Some(ValueSource::CommandLine)
    };
    let mut given = Vec::from_iter(command.get_arguments().filter(is_typed));

    let rules = RULES
        .iter()
        .filter(|(commands, _)| commands.contains(&name.as_str()))
        .flat_map(|(_, rules)| rules.iter());

    let mut found = Vec::new();
    for (mode, ignored) in rules {
        let Some(description) = mode.describe(&name, &given) else {
            continue;
        };
        for argument in given.iter().filter(|it| is_listed(it, ignored)) {
            found.push((display_argument(argument, matches), description.clone()));
        }
        given.retain(|it| !is_listed(it, ignored));
    }
    found
}

/// The subcommand that was called, and its arguments.
fn innermost<'a>(command: &'a Command, matches: &'a ArgMatches) -> (&'a Command, &'a ArgMatches) {
    if let Some((name, inner)) = matches.subcommand()
        && let Some(subcommand) = command.find_subcommand(name)
    {
        return innermost(subcommand, inner);
    }
    (command, matches)
}

impl RuleCondition {
    /// Describes this mode for a warning. `None` if the `given` arguments do not select it.
    fn describe(self, command: &str, given: &[&Arg]) -> Option<String> {
        let first_of = |flags: &str| {
            let found = given.iter().find(|it| is_listed(it, flags));
            found.map(|it| name_of(it))
        };
        match self {
            With(flags) => first_of(flags).map(|flag| format!("with {flag}")),
            Without(flags) if first_of(flags).is_some() => None,
            Without(flags) => Some(format!("without {}", flags.replace(' ', " or "))),
            Always => Some(format!("by `{command}`")),
        }
    }
}

fn is_listed(argument: &Arg, list: &str) -> bool {
    let name = name_of(argument);
    list.split(' ').any(|listed| listed == name)
}

/// An argument's name in the rules, such as `--out` or `PLAN`.
fn name_of(argument: &Arg) -> String {
    match argument.get_long() {
        Some(long) => format!("--{long}"),
        None => argument.get_id().as_str().to_uppercase(),
    }
}

/// A positional argument is shown with its value, because the user may have meant that word for something else.
fn display_argument(argument: &Arg, matches: &ArgMatches) -> String {
    let name = name_of(argument);
    let values = matches.get_raw(argument.get_id().as_str());
    match values.and_then(|mut all| all.next()) {
        Some(value) if argument.is_positional() => format!("{name} ({})", value.to_string_lossy()),
        _ => name,
    }
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory;

    use super::*;
    use crate::Cli;

    #[test]
    fn every_rule_names_only_commands_and_arguments_that_exist() {
        let program = crate::help::build(Cli::command());
        for (commands, rules) in RULES {
            let mut known = Vec::new();
            for name in *commands {
                let mut command = &program;
                for word in name.split(' ').skip(1) {
                    command = command.find_subcommand(word).expect(name);
                }
                known.extend(command.get_arguments().map(name_of));
            }

            for (mode, ignored) in *rules {
                let selecting = match *mode {
                    With(flags) | Without(flags) => flags,
                    Always => "",
                };
                for name in ignored.split(' ').chain(selecting.split_whitespace()) {
                    assert!(known.iter().any(|it| it == name), "{commands:?}: {name}");
                }
            }
        }
    }

    #[test]
    fn a_warning_names_each_ignored_argument_once_and_its_mode() {
        for (line, expected) in [
            ("ceremony reshare plan.toml --out new --holder-key a", ""),
            (
                "ceremony reshare plan.toml --submit a.txt --out new",
                "PLAN (plan.toml) with --submit; --out with --submit",
            ),
            // clap waives `requires = "open"` here.
            ("hsm add --show --minutes 5", "--minutes with --show"),
            (
                "ceremony drill --domain --backup b --close --out report",
                "--close with --domain",
            ),
            (
                "ceremony drill --close --out report",
                "--out without --domain or --remote",
            ),
            ("device login --device d --key k2", "--key without --server"),
            // `--root` has a default, which nobody has typed.
            ("app new-key --out k", ""),
            (
                "app --instance login new-key --out k",
                "--instance by `dta app new-key`",
            ),
            // `--submit` must not swallow the customer's name.
            ("customer join --submit a.txt acme", ""),
            ("customer join acme --submit a.txt b.txt", ""),
        ] {
            let mut program = Cli::command();
            let description = std::iter::once("dta").chain(line.split(' '));
            let matches = program.try_get_matches_from_mut(description).unwrap();

            let found = find(&program, &matches).into_iter();
            let found = Vec::from_iter(found.map(|(name, mode)| format!("{name} {mode}")));
            assert_eq!(found.join("; "), expected, "{line}");
        }
    }
}
