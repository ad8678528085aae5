//! With `--non-interactive`, ceremonies on an existing D-TA name any missing input, without prompting or changing
//! anything.

use crate::ceremonies::admin;
use crate::common::arguments::{IntoArguments, to_line};
use crate::common::customer::TestCustomer;
use crate::common::process::CommandOutput;
use crate::common::{Dta, write_private};

const PIN: &str = "97531864";

/// Runs the command on a terminal, where it could otherwise prompt.
#[track_caller]
fn names_the_flag(dta: &Dta, words: impl IntoArguments, flag: &str) {
    let words = format!("{} --non-interactive", to_line(words));
    let CommandOutput { code, stdout, .. } = dta.on_terminal("vt100", &words).end();
    assert_eq!(code, 2, "{words:?}: {stdout}");
    // The terminal may wrap lines anywhere.
    let flat = stdout.split_whitespace().collect::<Vec<_>>().join(" ");
    for printed in ["--non-interactive turns prompts off", flag] {
        assert!(flat.contains(printed), "{words:?}: {stdout}");
    }
}

#[test]
fn with_non_interactive_no_ceremony_of_a_d_ta_that_exists_asks_for_anything() {
    let mut dta = Dta::initialise("silent", 1, 1);
    dta.start();
    dta.unlock(&[1]);
    let backup = dta.arg("one.backup");
    let socket = dta.arg("operator.sock");
    dta.operator(&format!("backup --out {backup:?}")).ok();
    let hash = dta.operator("ceremony reshare --hash").ok();
    let plan = std::fs::read_to_string(dta.path("plan.toml")).unwrap();
    let succeeds = format!("plan = 1\nsucceeds = {:?}\n", hash.trim());
    std::fs::write(
        dta.path("reshare.toml"),
        plan.replacen("plan = 1\n", &succeeds, 1),
    )
    .unwrap();
    let share = dta.share(1).display().to_string();
    let key = dta.holder_key(1).display().to_string();
    let hsm = dta.hsm.config_path().display().to_string();
    let people = format!("--share {share:?} --holder-key {key:?}");
    let passphrases = "--passphrase-file";

    // The test device asks for its PIN before it uses its token, which is the generator of G1 here.
    let token = "97f1d3a73197d7942695638c4fa9ac0fc3688c4f9774b905a14e3a3f171bac586c55e83ff97a1aeffb3af00adb22c6bb";
    write_private(
        &dta.path("device"),
        &format!(r#"{{"version":1,"mpin_id":"61","suite":"RO","token":"{token}"}}"#),
    );
    let server = dta.public_authority().replace("localhost", "127.0.0.1");
    names_the_flag(
        &dta,
        &format!("device login --device device --no-permit --server {server:?}"),
        "--pin-file",
    );

    let reshare = "ceremony reshare reshare.toml --out new";
    let words = format!("{reshare} {people} --socket {socket:?}");
    names_the_flag(&dta, &words, passphrases);
    let request = dta.arg("request.txt");
    let planned = dta.arg("reshare.toml");
    dta.operator(&format!("ceremony reshare {planned:?} --open"))
        .ok();
    dta.operator(&format!("ceremony reshare --request --out {request:?}"))
        .ok();
    names_the_flag(
        &dta,
        &format!(
            "answer {request:?} --purpose reshare --plan reshare.toml {people} --dir new --out answer"
        ),
        passphrases,
    );
    dta.operator("ceremony reshare --abort").ok();

    let drill = format!("ceremony drill --own-copy --backup {backup:?}");
    let words = format!("{drill} {people} --socket {socket:?}");
    names_the_flag(&dta, &words, passphrases);
    names_the_flag(&dta, &format!("{drill} {people} --domain"), passphrases);

    let machine = ["--state-dir", "new", "--hsm-config", &hsm, "--out", "new"];
    let recover = [
        "ceremony",
        "recover",
        "reshare.toml",
        "--backup",
        &backup,
        "--without-pins",
    ];
    names_the_flag(&dta, &[&recover[..], &machine].concat(), "--holder-key");
    let reset = [&machine[..], &["--user-pin-out", "new-pin"]].concat();
    for (verb, machine) in [
        ("renew", &machine[..]),
        ("finish", &machine[..4]),
        ("reset-pin", &reset[..]),
    ] {
        let words = [&["ceremony", "admin", verb][..], machine].concat();
        names_the_flag(&dta, &words, "--share, --holder-key and --passphrase-file");
    }
    names_the_flag(
        &dta,
        &format!("customer retire acme k1 --socket {socket:?}"),
        "--yes KEY",
    );
    assert!(!dta.path("new").exists() && !dta.path("answer").exists());
    assert!(!dta.path("new-pin").exists());
}

#[test]
fn with_non_interactive_an_operator_who_joins_a_split_is_asked_for_nothing() {
    let [east, north] = ["east", "north"].map(Dta::unlocked);
    let customer = TestCustomer::register(&[&east, &north], "acme");
    let words = customer.propose_split("--new");
    let parties = customer.party_flags(&[&east, &north]);
    let socket = east.arg("operator.sock");
    let mut join = vec!["customer", "join", "acme", "--socket", &socket];
    join.extend(parties.iter().map(String::as_str));
    names_the_flag(&east, &join, "--words");
    let log = east.audit_entries();
    assert!(log.iter().all(|entry| entry["event"] != "split-joined"));
    let key = east.holder_key(1).display().to_string();
    join.extend(["--words", &words, "--holder-key", &key]);
    names_the_flag(&east, &join, "--passphrase-file");
}

#[test]
fn with_non_interactive_the_admin_set_is_asked_for_nothing_and_stays_as_it_was() {
    let dta = admin::initialised_dta("silent");
    let hsm = dta.hsm.config_path().display().to_string();
    let status = format!("ceremony admin status --state-dir state --hsm-config {hsm:?}");
    let standing = || dta.on_terminal("vt100", &status).end().stdout;
    let before = standing();
    assert!(before.contains("number 1, 2 of 3"), "{before}");
    let share = admin::share_of(&dta, "ann", "admin-1")
        .display()
        .to_string();
    let key = dta.arg("ann.holder");
    let words = format!(
        "ceremony admin reset-pin --state-dir state --hsm-config {hsm:?} --user-pin-out new-pin \
         --out admin-2"
    );
    names_the_flag(&dta, &words, "--share, --holder-key and --passphrase-file");
    names_the_flag(
        &dta,
        &format!("{words} --share {share:?} --holder-key {key:?}"),
        "--passphrase-file",
    );
    assert!(!dta.path("new-pin").exists() && !dta.path("admin-2").exists());
    assert_eq!(standing(), before);
}

#[test]
fn with_non_interactive_nothing_is_asked_and_the_missing_flag_is_named() {
    let mut dta = Dta::initialise("solo", 1, 1);
    dta.start();
    write_private(&dta.path("pin"), PIN);
    let share = dta.share(1).display().to_string();
    let key = dta.key_name(1);
    let socket = dta.arg("operator.sock");
    let hsm = dta.hsm.config_path().display().to_string();
    let pinned = dta.arg("pinned");
    std::fs::create_dir(&pinned).unwrap();
    let quiet = |words: &str| {
        dta.on_terminal("vt100", &format!("{words} --non-interactive"))
            .end()
    };
    // A PIN-protected copy, so that there is a PIN to prompt for.
    let made = quiet(&format!(
        "holder duplicate --share {share:?} --holder-key {key:?} --passphrase-file passphrase \
         --copy 2 --dir {pinned:?} --new-pin-file pin"
    ));
    assert_eq!(made.code, 0, "{}", made.stdout);
    let copy = std::fs::read_dir(&pinned)
        .unwrap()
        .next()
        .unwrap()
        .unwrap()
        .path();
    let copy = copy.display().to_string();
    let missing: [(&str, &str); 9] = [
        ("holder new zoe", "--passphrase-file"),
        (
            &format!("holder inspect {share:?} --holder-key {key:?}"),
            "--passphrase-file",
        ),
        (
            &format!("holder duplicate --share {share:?} --holder-key {key:?} --copy 3"),
            "--passphrase-file",
        ),
        (
            &format!("ceremony approve plan.toml --holder-key {key:?}"),
            "--passphrase-file",
        ),
        (
            &format!("ceremony run plan.toml --state-dir s --hsm-config {hsm:?} --out o"),
            "--holder-key",
        ),
        (
            &format!("ceremony rehearse plan.toml --holder-key {key:?}"),
            "--passphrase-file",
        ),
        (
            &format!("unlock --share {share:?} --holder-key {key:?} --socket {socket:?}"),
            "--passphrase-file",
        ),
        (
            &format!(
                "unlock --share {copy:?} --holder-key {key:?} --passphrase-file passphrase \
                 --socket {socket:?}"
            ),
            "--pin-file",
        ),
        (
            &format!(
                "unlock --paper - --holder-key {key:?} --passphrase-file passphrase \
                 --socket {socket:?}"
            ),
            "--paper FILE",
        ),
    ];
    for (words, flag) in missing {
        let CommandOutput { code, stdout, .. } = quiet(words);
        assert_eq!(code, 2, "{words:?}: {stdout}");
        let flat = stdout.split_whitespace().collect::<Vec<_>>().join(" ");
        assert!(
            flat.contains("--non-interactive turns prompts off"),
            "{words:?}: {stdout}"
        );
        assert!(
            stdout.replace('\n', " ").contains(flag),
            "{words:?}: {stdout}"
        );
    }
    assert!(!dta.path("s").exists() && !dta.path("o").exists());
    // Commands that need no input work as usual.
    for words in [
        format!("status --socket {socket:?}").as_str(),
        "ceremony check plan.toml",
    ] {
        assert_ne!(quiet(words).code, 2, "{words:?}");
    }
}
