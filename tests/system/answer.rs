//! `dta answer`: a holder answers only requests that they were told about. The test of `docs/ceremony` uses it for a
//! drill, a reshare and a removal.

use crate::common::pty::{Place, Pty};
use crate::common::{Dta, PASSPHRASE};
use crate::reshare_two_hsms::started_hsm;

/// A sealed D-TA whose request to unlock is in `request.txt`.
fn asking(name: &str) -> Dta {
    let mut dta = Dta::found(name, 1, 1);
    dta.start();
    dta.operator(&["session", "open"]).ok();
    dta.operator(&["session", "request", "--out", &dta.arg("request.txt")])
        .ok();
    dta
}

fn line(dta: &Dta, more: &[&str]) -> Vec<String> {
    let (request, out) = (dta.arg("request.txt"), dta.arg("answer.txt"));
    let [key, share] = [dta.holder_key(1), dta.share(1)].map(|path| path.display().to_string());
    let fixed = [
        "answer",
        &request,
        "--out",
        &out,
        "--holder-key",
        &key,
        "--share",
        &share,
    ];
    fixed
        .iter()
        .chain(more)
        .map(|word| (*word).to_owned())
        .collect()
}

#[test]
fn a_missing_or_other_purpose_is_refused_before_a_key_is_opened() {
    let dta = asking("told");
    // No passphrase is given, so opening the key would fail with a different message.
    for (more, code, wanted) in [
        (&[][..], 2, "pass --purpose"),
        (
            &["--purpose", "drill"],
            4,
            "is for unlock, but you were told drill",
        ),
        (
            &["--purpose", "unlock", "--plan", "plan.toml"],
            4,
            "which has no plan",
        ),
    ] {
        let said = dta.dta(&line(&dta, more)).failed(code);
        assert!(said.contains(wanted), "{said}");
        assert!(!dta.path("answer.txt").exists());
    }
}

#[test]
fn at_a_terminal_the_purpose_is_shown_and_typed_before_the_passphrase() {
    let dta = asking("typed");
    let place = Place {
        directory: &dta.path(""),
        environment: &[],
        term: "dumb",
    };
    let mut slip = Pty::start(place, &line(&dta, &[]));
    slip.answer("type the word: ", "drill")
        .expect("you typed something else");
    assert_eq!(slip.end().code, 4);

    let mut holder = Pty::start(place, &line(&dta, &[]));
    holder
        .expect("is for: unlock")
        .answer("type the word: ", "Unlock")
        .answer(".holder: ", PASSPHRASE)
        .answer("[y/N] ", "y");
    assert_eq!(holder.end().code, 0);
    dta.operator(&["session", "submit", &dta.arg("answer.txt")])
        .ok();
    assert_eq!(dta.status()["state"], "unlocked");
}

#[test]
fn one_more_hsm_is_answered_with_the_reviewed_plan_only() {
    let (mut dta, second) = (Dta::found("planned", 1, 1), started_hsm());
    dta.start();
    dta.unlock(&[1]);
    let (socket, plan, other) = (
        second.socket().display().to_string(),
        dta.arg("hsm.plan"),
        dta.arg("other.plan"),
    );
    let text = dta
        .operator(&["hsm", "plan", "--add", "--hsm-socket", &socket])
        .ok();
    std::fs::write(&plan, &text).unwrap();
    std::fs::write(&other, text + "# another\n").unwrap();
    dta.operator(&["hsm", "add", &plan, "--open", "--hsm-socket", &socket])
        .ok();
    dta.operator(&["hsm", "add", "--request", "--out", &dta.arg("request.txt")])
        .ok();

    let told = [
        "--purpose",
        "hsm-add",
        "--passphrase-file",
        &dta.arg("passphrase"),
    ];
    let answer = |more: &[&str]| dta.dta(&line(&dta, &[&told, more].concat()));
    assert!(answer(&[]).failed(2).contains("pass --plan"));
    assert!(answer(&["--plan", &other]).failed(4).contains("plan"));
    answer(&["--plan", &plan]).ok();
    dta.operator(&["hsm", "add", "--submit", &dta.arg("answer.txt")])
        .ok();
    dta.operator(&["hsm", "add", "--commit", "--out", &dta.arg("papers")])
        .ok();
    assert!(dta.hsms()[1]["serial"].is_string());
}
