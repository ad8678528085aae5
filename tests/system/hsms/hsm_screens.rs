//! The golden screens for adding and removing an HSM, at one terminal and remotely.

use hsm::harness::SoftHsm;

use crate::ceremonies::init_ceremony::run_in_dir;
use crate::common::golden::assert_golden;
use crate::common::{Dta, PASSPHRASE};
use crate::reshares::reshare_screens::at_a_terminal;
use crate::reshares::reshare_two_hsms::started_hsm;

/// Removes this machine's paths, which a golden file must not contain.
fn shortened(dta: &Dta, second: &SoftHsm, printed: &str) -> String {
    let directory = dta.arg("");
    printed
        .replace(&second.socket().display().to_string(), "hsm2.sock")
        .replace(&format!("{directory}holders/"), "")
        .replace(&directory, "")
}

#[test]
fn an_hsm_that_comes_and_goes_shows_the_golden_screens() {
    let dta = Dta::unlocked("golden");
    let second = started_hsm();
    let socket = dta.arg("operator.sock");
    let new = second.socket().display().to_string();
    let key = |number: u8| dta.holder_key(number).display().to_string();
    let one = key(1);
    let two = key(2);
    let three = key(3);
    let asked = |number: u8| {
        let prompt = ["holder-1.holder", "holder-2.holder", "holder-3.holder"];
        (prompt[usize::from(number) - 1], PASSPHRASE)
    };
    let desk = |words: &str| at_a_terminal(&dta, &format!("hsm {words} --socket {socket:?}"), &[]);
    let plan_of = |words: &str, name: &str| {
        let text = dta.operator(&format!("hsm plan {words}")).ok();
        std::fs::write(dta.path(name), text).unwrap();
    };

    plan_of(&format!("--add --hsm-socket {new:?}"), "add.toml");
    let mut printed = at_a_terminal(&dta, "ceremony check add.toml", &[]);
    let yes = ("Continue? [y/N]", "y");
    let answers = [asked(1), yes, ("Press Enter", ""), asked(3), yes];
    printed += &at_a_terminal(
        &dta,
        &format!(
            "hsm add add.toml --hsm-socket {new:?} --out hsm2 --holder-key {one:?} \
             --holder-key {three:?} --socket {socket:?}"
        ),
        &answers,
    );
    printed += &desk("list");
    let verify = "ceremony verify --transcript hsm2/transcript-2.json \
                  --manifest out/manifest.json --manifest hsm2/manifest-2.json --plan add.toml \
                  --vkey hsm2/authority.vkey";
    printed += &at_a_terminal(&dta, verify, &[]);
    assert_golden("hsm-add.txt", &shortened(&dta, &second, &printed));

    let hsms = dta.hsms();
    plan_of(
        &format!("--remove {:?}", hsms[1]["serial"].as_str().unwrap()),
        "less.toml",
    );
    let script = "ceremony script less.toml --manifest hsm2/manifest-2.json";
    let script = run_in_dir(&dta, script).ok();
    let long = script.lines().find(|line| line.chars().count() > 80);
    assert_eq!(long, None);
    assert_golden("script/hsm-remove.txt", &script);
    let mut printed = desk(&format!(
        "remove less.toml --open --hsm-socket {new:?} --minutes 1440"
    ));
    printed += &desk("remove --request --out request.txt");
    for (key, number, answer) in [(&two, 2, "two.txt"), (&three, 3, "three.txt")] {
        let answers = [asked(number), yes];
        printed += &at_a_terminal(
            &dta,
            &format!(
                "answer request.txt --purpose hsm-remove --plan less.toml --holder-key {key:?} \
                 --out {answer:?}"
            ),
            &answers,
        );
    }
    printed += &desk("remove --submit two.txt");
    printed += &desk("remove --submit three.txt");
    printed += &desk("remove --commit --out without");
    assert_golden("hsm-remove.txt", &shortened(&dta, &second, &printed));
}

#[test]
fn the_holders_who_sign_for_an_hsm_are_called_one_after_another() {
    let dta = Dta::unlocked("called");
    let second = started_hsm();
    let new = second.socket().display().to_string();
    let plan = dta.hsm_plan(&format!("--add --hsm-socket {new:?}"));
    let socket = dta.arg("operator.sock");
    let one = dta.holder_key(1).display().to_string();
    let two = dta.holder_key(2).display().to_string();
    let answers = [
        ("Key file (", one.as_str()),
        ("Passphrase for", PASSPHRASE),
        ("Continue? [y/N]", "y"),
        ("Press Enter", ""),
        // A holder who comes twice counts once.
        ("Key file (", one.as_str()),
        ("Passphrase for", PASSPHRASE),
        ("Key file (", two.as_str()),
        ("Passphrase for", PASSPHRASE),
        ("Continue? [y/N]", "y"),
    ];
    let printed = at_a_terminal(
        &dta,
        &format!("hsm add {plan:?} --hsm-socket {new:?} --out hsm2 --socket {socket:?}"),
        &answers,
    );
    let printed = printed.split_whitespace().collect::<Vec<_>>().join(" ");
    assert!(
        printed.contains("Not answered yet: called-holder-2, called-holder-3."),
        "{printed}"
    );
    assert!(
        printed.contains("that holder has answered already"),
        "{printed}"
    );
    assert_eq!(dta.hsms().len(), 2);
}

#[test]
fn a_change_of_hsms_asks_nothing_with_non_interactive() {
    let dta = Dta::unlocked("silent");
    let second = started_hsm();
    let new = second.socket().display().to_string();
    let plan = dta.hsm_plan(&format!("--add --hsm-socket {new:?}"));
    let socket = dta.arg("operator.sock");
    let key = dta.holder_key(1).display().to_string();
    let add = format!("hsm add {plan:?} --hsm-socket {new:?} --out hsm2");
    let quiet = |more: &str| {
        let words = format!("{add} --socket {socket:?} --non-interactive {more}");
        dta.on_terminal("vt100", &words).end()
    };
    let shown = quiet("");
    assert_eq!(shown.code, 2, "{}", shown.stdout);
    assert!(
        shown
            .stdout
            .contains("0 holders are present, but 2 are needed"),
        "{}",
        shown.stdout
    );
    let shown = quiet(&format!("--holder-key {key:?}"));
    assert_eq!(shown.code, 2, "{}", shown.stdout);
    assert!(
        shown.stdout.contains("--passphrase-file"),
        "{}",
        shown.stdout
    );
    assert_eq!(dta.hsms().len(), 1);
}
