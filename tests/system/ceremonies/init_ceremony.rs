//! The initial key ceremony from plan to verified transcript, as people see it: approvals, script, golden screens.

use std::path::Path;

use crate::common::Dta;
use crate::common::arguments::IntoArguments;
use crate::common::golden::assert_golden;
use crate::common::process::CommandOutput;

/// A D-TA before its ceremony. Its plan requires both of two approvers.
pub(crate) fn planned_dta(name: &str) -> Dta {
    let dta = Dta::before_the_ceremony(name, 2, 3);
    let mut arguments = vec!["ceremony".to_owned(), "plan".to_owned()];
    let mut flag = |name: &str, value: String| arguments.extend([name.to_owned(), value]);
    flag("--authority", name.to_owned());
    flag("--m", "2".to_owned());
    flag("--hsm-config", dta.hsm.config_path().display().to_string());
    for number in 1..=3 {
        let public = dta.holder_key(number).with_extension("holder.pub");
        flag("--holder-pub", public.display().to_string());
    }
    for approver in ["xena", "yves"] {
        run_in_dir(
            &dta,
            &format!("holder new {approver:?} --passphrase-file passphrase"),
        )
        .ok();
        flag("--approver-pub", dta.arg(&format!("{approver}.holder.pub")));
    }
    let plan = dta.dta(&arguments).ok();
    std::fs::write(dta.path("plan.toml"), plan).unwrap();
    dta
}

/// Runs `dta` in the D-TA's own directory, where relative paths look the same on every machine.
pub(crate) fn run_in_dir(dta: &Dta, arguments: impl IntoArguments) -> CommandOutput {
    run_in_dir_with(dta, arguments, &[])
}

/// Like [`run_in_dir`], with extra environment variables.
pub(crate) fn run_in_dir_with(
    dta: &Dta,
    arguments: impl IntoArguments,
    environment: &[(&str, &Path)],
) -> CommandOutput {
    let mut command = dta.command(arguments);
    command.envs(environment.iter().copied());
    command.output().unwrap().into()
}

pub(crate) fn approve(dta: &Dta, name: &str) -> CommandOutput {
    let key = format!("{name}.holder");
    run_in_dir(
        dta,
        &format!("ceremony approve plan.toml --holder-key {key:?} --passphrase-file passphrase"),
    )
}

/// `dta ceremony run` with all holders and these approvals.
pub(crate) fn run(dta: &Dta, approvals: &[&str]) -> CommandOutput {
    let hsm = dta.hsm.config_path();
    let mut line =
        format!("ceremony run plan.toml --state-dir state --out out --hsm-config {hsm:?}");
    for approval in approvals {
        line += &format!(" --approval {approval:?}");
    }
    for key in (1..=3).map(|number| dta.holder_key(number)) {
        line += &format!(" --holder-key {key:?} --passphrase-file passphrase");
    }

    run_in_dir(dta, &line)
}

fn verify(dta: &Dta, plan: &str) -> CommandOutput {
    run_in_dir(
        dta,
        &format!(
            "ceremony verify --transcript out/transcript.json --manifest out/manifest.json \
             --plan {plan:?} --vkey out/authority.vkey"
        ),
    )
}

/// The approval of `name`, which must be the only one.
pub(crate) fn approval_of(dta: &Dta, name: &str) -> String {
    let plan = run_in_dir(dta, "ceremony check plan.toml --json").ok();
    let plan: serde_json::Value = serde_json::from_str(&plan).unwrap();
    format!("{}-{name}.approval", plan["plan"].as_str().unwrap())
}

mod smoke {
    use super::*;

    #[test]
    fn a_plan_with_approvers_is_run_only_with_enough_approvals_of_exactly_this_plan() {
        let dta = planned_dta("flow");
        let printed = run(&dta, &[]).failed(4);
        assert!(
            printed.contains("the plan needs 2 approvals of this exact file but has 0"),
            "{printed}"
        );

        approve(&dta, "xena").ok();
        let xena = approval_of(&dta, "xena");
        let printed = run(&dta, &[&xena, &xena]).failed(4);
        assert!(printed.contains("has 1 (xena)"), "{printed}");
        assert!(
            printed.contains("xena has already approved; each approver counts only once"),
            "{printed}"
        );

        // A holder is not an approver, and an approval of another plan does not count for this one.
        let key = dta.holder_key(1).display().to_string();
        let printed = run_in_dir(
            &dta,
            &format!(
                "ceremony approve plan.toml --holder-key {key:?} --passphrase-file passphrase"
            ),
        )
        .failed(4);
        assert!(
            printed.contains("does not belong to any approver in this plan"),
            "{printed}"
        );
        let plan = std::fs::read_to_string(dta.path("plan.toml")).unwrap();
        std::fs::write(dta.path("plan.toml"), format!("{plan}\n# a comment\n")).unwrap();
        approve(&dta, "yves").ok();
        let other = approval_of(&dta, "yves");
        std::fs::write(dta.path("plan.toml"), &plan).unwrap();
        let printed = run(&dta, &[&xena, &other]).failed(4);
        assert!(
            printed.contains(&format!("{other}: yves approved a different plan")),
            "{printed}"
        );
        assert!(!dta.path("state").exists());

        approve(&dta, "yves").ok();
        let yves = approval_of(&dta, "yves");
        assert!(approve(&dta, "yves").failed(6).contains("already exists"));
        run(&dta, &[&xena, &yves]).ok();
        verify(&dta, "plan.toml").ok();
        std::fs::write(dta.path("other.toml"), format!("{plan}\n# a comment\n")).unwrap();
        let printed = verify(&dta, "other.toml").failed(4);
        assert!(
            printed.contains("error: plan: the transcript says"),
            "{printed}"
        );
    }
}

#[test]
fn the_screens_of_an_initial_ceremony_are_the_golden_ones() {
    let dta = planned_dta("golden");
    let mut printed = String::new();
    let mut shown = |command: &str, output: CommandOutput| {
        printed.push_str(&format!("$ dta ceremony {command}\n{}\n", output.ok()))
    };
    shown(
        "check plan.toml",
        run_in_dir(&dta, "ceremony check plan.toml"),
    );
    shown(
        "approve plan.toml --holder-key xena.holder",
        approve(&dta, "xena"),
    );
    approve(&dta, "yves").ok();
    let approvals = [approval_of(&dta, "xena"), approval_of(&dta, "yves")];
    shown(
        "run plan.toml --state-dir state --hsm-config hsm.toml --out out --approval FILE --approval FILE",
        run(&dta, &[&approvals[0], &approvals[1]]),
    );
    shown(
        "verify --transcript out/transcript.json --manifest out/manifest.json --plan plan.toml --vkey out/authority.vkey",
        verify(&dta, "plan.toml"),
    );
    assert_golden("init.txt", &printed);
}

#[test]
fn a_suite_that_the_plan_does_not_name_is_given_to_no_customer() {
    let mut dta = Dta::initialise("suites", 1, 1);
    dta.start();
    dta.unlock(&[1]);
    let key = dta.arg("customer");
    dta.dta(&format!("request new-key --out {key:?}")).ok();
    let add = |name: &str, suite: &str| {
        let public = format!("{key}.pub");
        dta.operator(&format!("customer add {name:?} --key {public:?} {suite}"))
    };
    let printed = add("legacy", "--suite MILAGRO --accept-milagro-risk").failed(4);
    assert!(
        printed.contains("this D-TA's manifest does not allow suite MILAGRO; it allows: RO, NU"),
        "{printed}"
    );
    assert!(
        printed.contains("try: choose one of these suites"),
        "{printed}"
    );
    add("core", "--suite NU").ok();
    let entries = dta.audit_entries();
    assert!(
        entries.iter().all(|entry| entry["customer"] != "legacy"),
        "{entries:?}"
    );
}

#[test]
fn the_script_is_printed_and_fingerprints_go_both_ways() {
    let dta = planned_dta("script");
    let text = run_in_dir(&dta, "ceremony script plan.toml").ok();
    assert!(text.contains("Exception sheets"), "{text}");
    assert!(text.lines().all(|line| line.chars().count() <= 80));
    let html = run_in_dir(&dta, "ceremony script plan.toml --html").ok();
    assert!(html.starts_with("<!DOCTYPE html>"), "{html}");

    let plan = std::fs::read_to_string(dta.path("plan.toml")).unwrap();
    let succeeds = format!("plan = 1\nsucceeds = \"{}\"\n", "7f".repeat(32));
    let of_a_reshare = plan.replacen("plan = 1\n", &succeeds, 1);
    std::fs::write(dta.path("reshare.toml"), of_a_reshare).unwrap();
    let refused = run_in_dir(&dta, "ceremony script reshare.toml").failed(2);
    assert!(
        refused.contains("pass --manifest with the last manifest.json"),
        "{refused}"
    );

    let hash = "7f".repeat(32);
    let printed = run_in_dir(&dta, &format!("ceremony words {hash:?}")).ok();
    assert!(
        printed.contains("legal winner thank year wave sausage"),
        "{printed}"
    );
    let words: Vec<_> = printed.split_whitespace().skip(1).collect();
    let back = run_in_dir(&dta, &[&["ceremony", "words"], &words[..]].concat()).ok();
    assert_eq!(back, printed);
    let wrong = run_in_dir(&dta, "ceremony words 'legal winner'").failed(4);
    assert!(
        wrong.contains("found 2 words, but a 32-byte hash has 24"),
        "{wrong}"
    );
}
