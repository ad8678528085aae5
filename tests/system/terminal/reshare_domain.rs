//! A reshare at a terminal whose plan has a new recovery quorum, too: its holders are called like the others.

use super::reshare::arguments;
use super::*;
use crate::reshares::reshare_driver::ReshareDriver;

#[test]
fn a_reshare_at_the_terminal_calls_the_holders_of_a_new_recovery_quorum_too() {
    let dta = Dta::unlocked("solo");
    let plan = ReshareDriver::new(&dta, 1, 1).with_domain(2, &["dave", "gina"]);
    plan.write_plan();
    let mut terminal = dta.on_terminal("vt100", &arguments(&dta));
    // Before consenting, each holder sees who joins and leaves each set.
    for number in [1, 2] {
        terminal.answer("Key file (", &dta.key_name(number));
        terminal.answer("Passphrase for", PASSPHRASE);
        terminal.expect("Share file: ");
        terminal.confirm_fingerprints(&dta);
        terminal.expect("unlock set: 1 of 1 instead of 2 of 3; joining: nobody; leaving:");
        terminal.expect("recovery quorum: 2 of 2, newly created; joining: dave, gina;");
        terminal.answer("Continue? [y/N]", "y");
        if number == 1 {
            terminal.answer("PIN:", "");
        }
        terminal.answer("Press Enter", "");
    }
    for name in ["dave", "gina"] {
        terminal.expect(&format!("Not answered yet: {name}"));
        terminal.answer("Key file (", &format!("domain/{name}.holder"));
        terminal.answer("Passphrase for", PASSPHRASE);
        terminal.agree().answer("PIN:", "");
        if name == "dave" {
            terminal.answer("Press Enter", "");
        }
    }
    let CommandOutput { code, stdout, .. } = terminal.end();
    assert_eq!(code, 0, "{stdout}");
    assert_no_secret(&stdout);
    assert_plain(&stdout);
    assert!(
        Vec::from_iter(stdout.split_whitespace())
            .join(" ")
            .contains("recovery share 2 of gina"),
        "{stdout}"
    );
    assert!(
        stdout.contains("From now on 1 of 1 holders unlock it"),
        "{stdout}"
    );
    assert_eq!(dta.status()["set"]["epoch"], 2);
}

#[test]
fn a_reshare_that_somebody_is_missing_from_is_never_left_open_behind_a_success() {
    let dta = Dta::unlocked("solo");
    let mut plan = ReshareDriver::new(&dta, 2, 2).with_domain(2, &["dave", "gina"]);
    plan.write_plan();
    // Recovery holders cannot be waived. The tool reports who is missing before it opens anything.
    plan.domain = vec!["dave"];
    for more in [&[][..], &["--waive", "gina"]] {
        let mut arguments = plan.arguments();
        arguments.extend(more.iter().map(|word| (*word).to_owned()));
        let printed = dta.dta(&arguments).failed(2);
        assert!(
            printed.contains("you did not pass the key of new recovery holder gina"),
            "{printed}"
        );
    }
    // A waived holder does not count towards the M confirmations. This is detected at the end.
    plan.domain = vec!["dave", "gina"];
    plan.waived = vec![2];
    let printed = dta.dta(&plan.arguments()).failed(6);
    assert!(
        printed.contains("error: the reshare is not complete; "),
        "{printed}"
    );
    assert!(
        printed.contains("The reshare was aborted; the old shares are still valid."),
        "{printed}"
    );
    let printed = dta.operator("ceremony reshare --show").failed(4);
    assert!(printed.contains("no reshare is open"), "{printed}");
    assert_eq!(dta.status()["set"]["epoch"], 1);
    plan.waived.clear();
    dta.dta(&plan.arguments()).ok();
    assert_eq!(dta.status()["set"]["epoch"], 2);
}
