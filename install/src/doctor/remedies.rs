//! Puts the instance's name into the commands that a remedy suggests.
//!
//! Many remedies come from a running service, which does not know what its instance is called.

use cli_support::Instance;

/// These commands take the name as their argument.
const COMMANDS_WITH_NAME: [&str; 4] = ["status", "doctor", "backup", "unlock"];
/// Commands with these prefixes take `--instance`.
const COMMANDS_WITH_FLAG: [&str; 7] = [
    "app ",
    "audit ",
    "ceremony drill",
    "certificate ",
    "clock ",
    "login ",
    "user ",
];

/// Adds the instance's name to each command in a remedy. A command is the whole remedy, or stands between backticks.
pub(super) fn with_instance_name(instance: &Instance, remedy: &str) -> String {
    let parts = remedy.split('`');
    Vec::from_iter(
        parts.map(|part| add_name_to_command(instance, part).unwrap_or_else(|| part.to_owned())),
    )
    .join("`")
}

/// `None` unless the text is a command for this instance that lacks the name.
fn add_name_to_command(instance: &Instance, text: &str) -> Option<String> {
    let command = text.strip_prefix("dta ")?.trim_end_matches(" LOGIN");
    // A recovery drill is for another machine.
    if ["--instance", "--root", "--config", "--domain"]
        .iter()
        .any(|flag| command.contains(flag))
    {
        return None;
    }

    let name = format!("{}{}", instance.name, instance.root_flag());

    let (words, flags) = command.split_at(command.find(" -").unwrap_or(command.len()));
    if COMMANDS_WITH_NAME.contains(&words) {
        return Some(format!("dta {words} {name}{flags}"));
    }

    let takes_the_flag = COMMANDS_WITH_FLAG
        .iter()
        .any(|start| words.starts_with(start));
    takes_the_flag.then(|| format!("{text} --instance {name}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_command_for_this_instance_gets_its_name_and_only_once() {
        let instance = Instance::at("east", "/".as_ref());
        for (remedy, wanted) in [
            ("see `dta status LOGIN`", "see `dta status east`"),
            ("dta ceremony drill --domain", "dta ceremony drill --domain"),
            ("dta user add alice", "dta user add alice --instance east"),
            (
                "run `dta backup --out FILE`",
                "run `dta backup east --out FILE`",
            ),
            (
                "pass that of `dta customer accept` to `dta login change`",
                "pass that of `dta customer accept` to `dta login change --instance east`",
            ),
        ] {
            assert_eq!(with_instance_name(&instance, remedy), wanted);
            assert_eq!(with_instance_name(&instance, wanted), wanted);
        }
    }
}
