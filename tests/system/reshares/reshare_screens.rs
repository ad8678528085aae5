//! The golden screens for a reshare, at one terminal and remotely.

use crate::common::arguments::IntoArguments;
use crate::common::fingerprints::FINGERPRINT_PROMPT;
use crate::common::golden::assert_golden;
use crate::common::pty::assert_plain;
use crate::common::{Dta, PASSPHRASE};
use crate::reshares::reshare_driver::ReshareDriver;

/// Types the answers, and returns the resulting screen.
#[track_caller]
pub(crate) fn at_a_terminal(
    dta: &Dta,
    arguments: impl IntoArguments,
    answers: &[(&str, &str)],
) -> String {
    let arguments = arguments.into_arguments();
    let mut terminal = dta.on_terminal("vt100", &arguments);
    for (prompt, answer) in answers {
        terminal.answer(prompt, answer);
    }
    let shown = terminal.end();
    assert_eq!(shown.code, 0, "{}", shown.stdout);
    assert_plain(&shown.stdout);
    assert!(!shown.stdout.contains(PASSPHRASE), "{}", shown.stdout);
    let shared = |word: &String| {
        let (path, file) = word.rsplit_once('/').unwrap_or(("", word));
        if path.starts_with('/') {
            file.to_owned()
        } else {
            word.clone()
        }
    };
    let command: Vec<_> = arguments.iter().map(shared).collect();
    format!("$ dta {}\n{}\n", command.join(" "), shown.stdout)
}

#[test]
fn a_reshare_shows_the_golden_screens_at_the_terminal_and_elsewhere() {
    let dta = Dta::unlocked("golden");
    let plan = ReshareDriver::new(&dta, 2, 2);
    plan.write_plan();
    let socket = dta.arg("operator.sock");
    let directory = dta.arg("");
    let mut printed = String::new();

    let first = dta.share(1);
    let second = dta.share(2);
    let old = plan.key(1);
    let leaving = dta.holder_key(2);
    let new = plan.key(2);
    let text = |path: &std::path::PathBuf| path.display().to_string();
    let first = text(&first);
    let second = text(&second);
    // A prompt names the key, and would wrap after a long path.
    let [old, leaving, new] = [old, leaving, new].map(|key| text(&key).replace(&directory, ""));
    let reshare = "ceremony reshare reshare.toml";
    let table = format!(
        "--out reshare --share {first:?} --share {second:?} --holder-key {old:?} \
         --holder-key {leaving:?} --holder-key {new:?} --socket {socket:?}"
    );
    let passphrase = |number: u8| {
        (
            ["Passphrase for", "holder-2.holder", "new-2.holder"][usize::from(number)],
            PASSPHRASE,
        )
    };
    let yes = ("Continue? [y/N]", "y");
    let pin = ("PIN: ", "");
    let leave = ("Press Enter", "");
    let words = dta.fingerprint_of(&plan.name(2));
    let heard = (FINGERPRINT_PROMPT, words.as_str());
    let answers = [
        &[passphrase(0), heard, yes, pin, leave][..],
        &[passphrase(1), heard, yes, leave],
        &[passphrase(2), yes, pin],
    ]
    .concat();
    printed += &at_a_terminal(&dta, &format!("{reshare} {table}"), &answers);
    let verify = "ceremony verify --transcript reshare/transcript-2.json \
                  --manifest out/manifest.json --manifest reshare/manifest-2.json \
                  --plan reshare.toml";
    printed += &at_a_terminal(&dta, verify, &[]);

    // The next reshare goes by mail, from the set just created to the same two holders.
    plan.write_plan();
    let share = |number: u8| plan.share(number).display().to_string();
    let first = share(1);
    let second = share(2);
    let at_the_desk = |more: &str| {
        let arguments = format!("ceremony reshare {more} --socket {socket:?}");
        at_a_terminal(&dta, &arguments, &[])
    };
    printed += &at_the_desk("reshare.toml --open --minutes 1440");
    printed += &at_the_desk("--request --out request.txt");
    for (share, key, name) in [(&first, &old, "one"), (&second, &new, "two")] {
        let answer = format!("{name}.txt");
        let answers = [
            ("Passphrase for", PASSPHRASE),
            ("Continue? [y/N]", "y"),
            ("PIN: ", ""),
        ];
        printed += &at_a_terminal(
            &dta,
            &format!(
                "answer request.txt --purpose reshare --plan reshare.toml --share {share:?} \
                 --holder-key {key:?} --dir {name:?} --out {answer:?}"
            ),
            &answers,
        );
    }
    printed += &at_the_desk("--submit one.txt");
    printed += &at_the_desk("--submit two.txt");
    printed += &at_the_desk("--commit --out done");
    let shortened = printed
        .replace(&directory, "")
        .replace("new-holders/", "")
        .replace("holders/", "");
    assert_golden("reshare.txt", &shortened);
}
