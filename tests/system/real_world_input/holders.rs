//! The files of holders, approvers and operators.

use super::{mailed, quoted, same_result, saved_anew};
use crate::common::shell_commands::assert_contains;
use crate::common::{Dta, PASSPHRASE, write_private};

const INSPECT: &str = "dta holder inspect $SHARE1 $KEY1 --json";

#[test]
fn shares_keys_and_public_files_open_however_they_were_saved() {
    let dta = Dta::initialise("solo", 1, 1);
    for file in [dta.share(1), dta.holder_key(1)] {
        same_result(&file, mailed, || dta.sh(INSPECT));
    }
    let public = dta.holder_key(1).with_added_extension("pub");
    let inspect = || dta.sh("dta holder inspect holders/*.pub");
    same_result(&public, mailed, inspect);
    // As the first release wrote it.
    write_private(
        &public,
        &dta.sh("grep -v '^[-=]' holders/*.pub | base64 -d; echo")
            .ok(),
    );
    same_result(&public, mailed, inspect);
    for text in [
        format!("\u{feff}{PASSPHRASE}\r\n"),
        format!("\n{PASSPHRASE} \n"),
    ] {
        write_private(&dta.path("passphrase"), &text);
        dta.sh(INSPECT).ok();
    }
    assert_contains(
        dta.sh(&format!("sed -i 5d $SHARE1; {INSPECT}")).failed(4),
        "is damaged",
    );
}

#[test]
fn the_papers_of_a_ceremony_verify_however_they_were_saved() {
    let dta = Dta::initialise("solo", 1, 1);
    let verify = || {
        dta.sh("cd out; dta ceremony verify --plan ../plan.toml --transcript transcript.json --manifest manifest.json --vkey authority.vkey")
    };
    for file in [
        "plan.toml",
        "out/transcript.json",
        "out/manifest.json",
        "out/authority.vkey",
    ] {
        same_result(&dta.path(file), saved_anew, verify);
    }
    same_result(&dta.path("out/authority.vkey"), saved_anew, || {
        dta.audit_verify()
    });
    dta.sh("echo '# one more word' >>plan.toml").ok();
    assert_contains(verify().failed(4), "plan");
}

#[test]
fn approvals_count_out_of_a_directory_and_an_email_and_for_a_plan_that_windows_saved() {
    let dta = Dta::before_the_ceremony("approved", 2, 3);
    dta.sh(r#"set -- holders/*.pub
        dta ceremony plan --authority east --m 1 --holder-pub $1 --approver-pub $2 --approver-pub $3 --hsm-config $HSM >plan.toml
        sed 's/east/west/' plan.toml >earlier.toml; dta ceremony approve earlier.toml $KEY2
        dta ceremony approve plan.toml $KEY2
        sed -i 's/$/\r/' plan.toml"#).ok();
    let checked = dta.sh("dta ceremony check plan.toml").ok();
    assert_contains(&checked, "Windows line endings");
    assert_contains(&checked, &dta.sh("sha256sum plan.toml").ok()[..64]);
    let run = "dta ceremony run plan.toml --approval . --state-dir state --hsm-config $HSM --out out $KEY1";
    assert_contains(
        dta.sh(run).failed(4),
        "needs 2 approvals of this exact file but has 1",
    );
    dta.sh("dta ceremony approve plan.toml --tidy $KEY3; sed -i 's/^/> /' *.approval")
        .ok();
    assert_contains(dta.sh(run).ok(), "out/east-unlock-approved-holder-1-");
    let next = "dta ceremony plan --authority east --m 1 --holder-pub holders/*1.holder.pub --hsm-config $HSM --succeeds out/manifest.json";
    assert_contains(
        dta.sh(next).ok(),
        &format!("\nsucceeds = \"{}\"\n", dta.authority_id()),
    );
    let appended =
        dta.sh("echo 'succeeds = \"00\"' >>earlier.toml; dta ceremony check earlier.toml");
    assert_contains(appended.failed(4), "move the line up");
}

#[test]
fn an_answer_is_found_above_or_below_the_quoted_request() {
    let mut dta = Dta::initialise("solo", 2, 2);
    dta.start();
    dta.sh("dta session open; dta session request --out request")
        .ok();
    let answer = |holder: u8| {
        format!("dta answer request --purpose unlock --share $SHARE{holder} $KEY{holder}")
    };
    same_result(&dta.path("request"), mailed, || {
        dta.sh(&format!("{} | tail -n 1", answer(1)))
    });
    let request = quoted(&dta.sh("cat request").ok());
    let [first, second] = [1, 2].map(|holder| dta.sh(&answer(holder)).ok());
    for (mail, state) in [
        (first + &request, "sealed, 1 of 2"),
        (request + &second, "unlocked"),
    ] {
        write_private(&dta.path("mail"), &mail);
        assert_contains(dta.sh("dta session submit mail").ok(), state);
    }
}

#[test]
fn a_changed_passphrase_opens_in_either_unicode_form_and_the_old_one_does_not() {
    let dta = Dta::initialise("solo", 1, 1);
    write_private(&dta.path("new"), "short");
    let change = "dta holder passphrase $KEY1 --new-passphrase-file new";
    assert_contains(dta.sh(change).stderr, "at least 12");
    write_private(&dta.path("new"), "gru\u{308}ne Wiesen im Tal");
    dta.sh(change).ok();
    assert_contains(dta.sh(INSPECT).failed(4), "wrong passphrase");
    write_private(&dta.path("passphrase"), "grüne Wiesen im Tal");
    dta.sh(INSPECT).ok();
}

#[test]
fn a_pin_file_that_an_editor_changed_is_not_offered_to_the_token() {
    let dta = Dta::before_the_ceremony("pin", 1, 1);
    for (pin, cause) in [
        ("\u{feff}13579246", "a byte-order mark"),
        ("13579246 \n", "whitespace before or after the PIN"),
        ("\n13579246", "more than one line"),
    ] {
        write_private(&dta.path("pin"), pin);
        let output = dta.sh(r#"sed 's/^pin_file.*/pin_file = "pin"/' $HSM >edited.toml
            dta ceremony run plan.toml --state-dir state --hsm-config edited.toml --out out $KEY1"#);
        assert_contains(&output.stderr, "so the PIN was not tried");
        assert_contains(output.failed(5), cause);
    }
}

#[test]
fn names_take_accents_and_spaces_but_no_look_alikes() {
    let mut dta = Dta::before_the_ceremony("names", 1, 1);
    let new = |name: &str| {
        dta.sh(&format!(
            "dta holder new '{name}' --passphrase-file passphrase"
        ))
    };
    for (name, why) in [
        ("al\u{200b}ice", "U+200B"),
        ("a\u{3164}", "U+3164"),
        ("\u{430}lice", "mixes alphabets"),
    ] {
        assert_contains(new(name).failed(2), why);
    }
    new("Anna Mu\u{308}ller").ok();
    let plan = "dta ceremony plan --authority east --m 1 --hsm-config $HSM --holder-pub 'Anna Müller.holder.pub'";
    dta.sh(&format!("{plan} >plan.toml")).ok();
    let twins = format!(
        "{plan} --holder-pub holders/*.pub | sed 's/Anna Müller/ace/; s/names-holder-1/\u{430}\u{441}\u{435}/' >twins.toml"
    );
    assert_contains(
        dta.sh(&format!("{twins}; dta ceremony check twins.toml"))
            .failed(4),
        "looks like ace",
    );
    let key = "--holder-key Anna*.holder --passphrase-file passphrase";
    dta.sh(&format!(
        "dta ceremony run plan.toml --state-dir state --hsm-config $HSM --out out {key}"
    ))
    .ok();
    dta.start();
    assert_contains(
        dta.sh(&format!(
            "dta unlock --share out/east-unlock-Anna_Muller-* {key}"
        ))
        .ok(),
        "share 1 of Anna Müller is accepted",
    );
    dta.audit_verify().ok();
}
