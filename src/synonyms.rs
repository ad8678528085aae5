//! Commands that people know from other tools, such as Vault.
//!
//! An exact synonym runs our command. Any other guess only gets a suggestion, since our command may do something else.

use std::ffi::OsString;

use base::Error;
use base::error::usage;

/// Each alias, and the arguments that replace it. clap's own aliases cannot stand for a nested command or a flag.
const ALIASES: &[(&str, &str)] = &[
    ("found", "init"),
    ("rekey", "reshare"),
    ("seal", "lock"),
    ("unseal", "unlock"),
    ("version", "--version"),
];

/// Commands that do not exist, and what to do instead. `|` separates alternatives, and the first match wins.
const SUGGESTIONS: &[(&str, &str)] = &[
    ("operator init", "`dta init`"),
    ("operator rotate", "`dta customer rotate`"),
    ("operator seal", "`dta lock`"),
    ("operator unseal", "`dta unlock`"),
    ("operator rekey", "`dta reshare`"),
    (
        "operator",
        "`dta init`, `dta unlock`, `dta lock`, `dta reshare` or `dta backup`",
    ),
    (
        "server",
        "`dta dev` for a development server, or `dta init` for a real D-TA",
    ),
    ("snapshot", "`dta backup` or `dta restore`"),
    ("uninstall|destroy|decommission", "`dta remove`"),
    ("login remove|delete", "`dta remove`"),
    ("health", "`dta status` or `dta doctor`"),
    ("tenant|namespace", "`dta customer`"),
    ("policy", "`dta customer policy`"),
    (
        "rotate",
        "`dta customer rotate` for a master key, or `dta reshare` for the holders' shares",
    ),
    (
        "revoke",
        "`dta user revoke` for a user's device, or `dta request revoke` for an identity",
    ),
    ("log|logs", "`dta audit show`"),
    ("audit list|log|read|tail", "`dta audit show`"),
    (
        "holder add|remove|replace",
        "`dta reshare`, which changes the holders",
    ),
    ("holder copy", "`dta holder duplicate`"),
    ("holder create|generate|keygen", "`dta holder new`"),
    ("customer create|new", "`dta customer add`"),
    ("customer disable", "`dta customer suspend`"),
    ("customer enable", "`dta customer resume`"),
    (
        "customer remove|delete",
        "`dta customer suspend`; to remove a customer permanently, see docs/reference/dta/ending.md",
    ),
    (
        "device revoke|remove|delete",
        "`dta user revoke` for a user's device, or `dta request revoke` for an identity",
    ),
    (
        "device list|show",
        "`dta user show`, which lists a user's devices",
    ),
    (
        "certificate renew|rotate|replace",
        "`dta certificate install`",
    ),
    (
        "login init|setup|create",
        "`dta login request`, and then `dta login start`",
    ),
    (
        "login rotate|rekey",
        "`dta login request --new-keys`, and then `dta login change` with the D-TAs' answer files",
    ),
    ("user create|new", "`dta user add`"),
    ("user delete", "`dta user remove`"),
    (
        "user unlock|reset|reset-pin",
        "`dta user invite`, so that the user enrols again with a new PIN",
    ),
    ("app create|register", "`dta app add`"),
    ("app delete", "`dta app remove`"),
    ("app rotate|rotate-secret", "`dta app new-secret`"),
];

/// The command line, with an alias replaced by what it stands for.
pub(crate) fn expand_alias(mut arguments: Vec<OsString>) -> Vec<OsString> {
    let Some((index, command)) = command_words(&arguments).next() else {
        return arguments;
    };

    if let Some((_, expansion)) = ALIASES.iter().find(|(alias, _)| command == alias) {
        arguments.splice(index..=index, expansion.split(' ').map(OsString::from));
    }
    arguments
}

/// An error that names the real command, for a command line with an unknown subcommand.
pub(crate) fn suggest(arguments: &[OsString]) -> Option<Error> {
    SUGGESTIONS.iter().find_map(|(pattern, remedy)| {
        let mut words = command_words(arguments);
        let mut guess = "dta".to_owned();
        for alternatives in pattern.split(' ') {
            let (_, word) = words.next()?;
            guess += " ";
            guess += alternatives.split('|').find(|one| word == one)?;
        }

        Some(usage(format!("there is no command `{guess}`")).remedy_is(*remedy))
    })
}

/// The arguments other than flags and `help`, with their positions. No flag before the command takes a value.
fn command_words(arguments: &[OsString]) -> impl Iterator<Item = (usize, &OsString)> {
    let words = arguments.iter().enumerate().skip(1);
    words.filter(|(_, word)| *word != "help" && !word.as_encoded_bytes().starts_with(b"-"))
}

#[cfg(test)]
mod tests {
    use clap::Parser;
    use clap::error::ErrorKind;

    use super::*;
    use crate::Cli;

    fn arguments(line: &str) -> Vec<OsString> {
        line.split(' ').map(OsString::from).collect()
    }

    fn outcome_of_help(command: &str) -> ErrorKind {
        let line = arguments(&format!("{command} --help"));
        Cli::try_parse_from(line).unwrap_err().kind()
    }

    #[test]
    fn an_alias_is_expanded_only_where_it_is_the_command() {
        for (typed, meant) in [
            ("dta found east", "dta init east"),
            ("dta --json seal seal", "dta --json lock seal"),
            ("dta help rekey", "dta help reshare"),
            ("dta user add version", "dta user add version"),
            ("dta", "dta"),
        ] {
            assert_eq!(expand_alias(arguments(typed)), arguments(meant));
        }
    }

    #[test]
    fn each_guess_is_no_command_and_its_error_names_real_ones() {
        for (pattern, remedy) in SUGGESTIONS {
            let words = pattern
                .split(' ')
                .filter_map(|word| word.rsplit('|').next());
            let guess = format!("dta {}", Vec::from_iter(words).join(" "));
            assert_eq!(
                outcome_of_help(&guess),
                ErrorKind::InvalidSubcommand,
                "{guess}"
            );

            let error = suggest(&arguments(&format!("{guess} acme"))).unwrap();
            assert_eq!(error.to_string(), format!("there is no command `{guess}`"));

            for command in remedy.split('`').skip(1).step_by(2) {
                assert_eq!(
                    outcome_of_help(command),
                    ErrorKind::DisplayHelp,
                    "{command}"
                );
            }
        }

        assert!(suggest(&arguments("dta customer lst")).is_none());
    }
}
