//! Entering shares: every wrong one is named, and none spoils the others.

use crate::common::Dta;

#[test]
fn fewer_than_m_shares_leave_it_sealed_and_say_how_many_are_missing() {
    let mut dta = Dta::initialise("solo", 3, 5);
    dta.start();
    let printed = dta.enter_share(1, &dta.share(1)).ok();
    assert!(printed.contains("1 of 3"), "{printed}");
    let printed = dta.enter_share(4, &dta.share(4)).ok();
    assert!(printed.contains("2 of 3"), "{printed}");
    let status = dta.status();
    assert_eq!(status["state"], "unlocking");
    assert_eq!(status["accepted"][0]["holder"], dta.holder(1));
    assert_eq!(status["accepted"][1]["holder"], dta.holder(4));
    assert_eq!(dta.operator("status").code, 3);
}

#[test]
fn a_duplicate_share_is_named_and_counts_once() {
    let mut dta = Dta::initialise("solo", 2, 3);
    dta.start();
    dta.enter_share(1, &dta.share(1)).ok();
    let printed = dta.enter_share(1, &dta.share(1)).failed(4);
    assert!(
        printed.contains("duplicate") && printed.contains(&dta.holder(1)),
        "{printed}"
    );
    assert_eq!(dta.status()["state"], "unlocking");
    dta.unlock(&[3]);
}

#[test]
fn a_share_of_another_d_ta_is_refused_and_named() {
    let mut dta = Dta::initialise("home", 2, 3);
    let foreign = Dta::initialise("away", 2, 3);
    dta.start();
    dta.enter_share(1, &dta.share(1)).ok();
    // The foreign holder also brings their own key, but is not a holder here.
    let share = foreign.share(2);
    let holder_key = foreign.holder_key(2);
    let passphrase_file = dta.arg("passphrase");
    let printed = dta
        .operator(&format!(
            "unlock --share {share:?} --holder-key {holder_key:?} \
             --passphrase-file {passphrase_file:?}"
        ))
        .failed(4);
    assert!(printed.contains("other-set"), "{printed}");
    assert_eq!(dta.status()["accepted"].as_array().unwrap().len(), 1);
    dta.unlock(&[2]);
}

#[test]
fn a_colleagues_share_is_refused_and_the_others_are_kept() {
    let mut dta = Dta::initialise("solo", 2, 3);
    dta.start();
    dta.enter_share(1, &dta.share(1)).ok();
    // The share of holder 3 is sealed to holder 3; holder 2 cannot open it.
    let printed = dta.enter_share(2, &dta.share(3)).failed(4);
    assert!(printed.contains(&dta.holder(2)), "{printed}");
    let owner = format!(
        "its file name suggests that it belongs to {}",
        dta.holder(3)
    );
    let printed = printed.split_whitespace().collect::<Vec<_>>().join(" ");
    assert!(printed.contains(&owner), "{printed}");
    dta.unlock(&[2]);
}

#[test]
fn a_damaged_share_file_is_named_and_the_others_are_kept() {
    let mut dta = Dta::initialise("torn", 2, 3);
    dta.start();
    dta.enter_share(1, &dta.share(1)).ok();
    let share = dta.share(2);
    let text = std::fs::read_to_string(&share).unwrap();
    let torn = dta.path("torn.share");
    let at = text.len() / 2;
    let flipped = if &text[at..=at] == "A" { "B" } else { "A" };
    std::fs::write(
        &torn,
        format!("{}{flipped}{}", &text[..at], &text[at + 1..]),
    )
    .unwrap();
    let printed = dta.enter_share(2, &torn).failed(4);
    assert!(printed.contains("damaged"), "{printed}");
    dta.unlock(&[2]);
}

#[test]
fn a_wrong_passphrase_is_said_and_the_share_is_unharmed() {
    let mut dta = Dta::initialise("solo", 2, 3);
    dta.start();
    std::fs::write(dta.path("wrong"), "not the passphrase at all").unwrap();
    let share = dta.share(1);
    let holder_key = dta.holder_key(1);
    let passphrase_file = dta.arg("wrong");
    let arguments = format!(
        "unlock --share {share:?} --holder-key {holder_key:?} \
         --passphrase-file {passphrase_file:?}"
    );
    let printed = dta.operator(&arguments).failed(4);
    assert!(printed.contains("passphrase"), "{printed}");
    dta.unlock(&[1, 2]);
}

#[test]
fn one_of_one_is_allowed_and_said_to_be_no_split() {
    let dta = Dta::before_the_ceremony("solo", 1, 1);
    let checked = dta.dta(&format!("ceremony check {:?}", dta.arg("plan.toml")));
    assert_eq!(checked.code, 0, "{checked:?}");
    let printed = format!("{}{}", checked.stdout, checked.stderr);
    assert!(printed.contains("alone can unlock"), "{printed}");
    dta.run_ceremony().ok();
    let mut dta = dta;
    dta.start();
    dta.unlock(&[1]);
}

mod smoke {
    use super::*;

    #[test]
    fn lock_wipes_and_unlocking_again_works() {
        let dta = Dta::unlocked("solo");
        dta.operator("lock").ok();
        assert_eq!(dta.status()["state"], "sealed");
        assert_eq!(dta.operator("status").code, 3);
        dta.unlock(&[2, 3]);
        assert_eq!(dta.operator("status").code, 0);
    }
}

#[test]
fn another_configuration_than_the_holder_was_shown_last_is_said_and_needs_a_word() {
    let mut dta = Dta::initialise("reported", 1, 1);
    dta.start();
    let asked = |dta: &Dta| {
        let share = dta.share(1);
        let key = dta.holder_key(1);
        let share = share.display().to_string();
        let key = key.display().to_string();
        let passphrase = format!("--passphrase-file {:?}", dta.arg("passphrase"));
        let output = dta.operator(&format!(
            "unlock --share {share:?} --holder-key {key:?} --json {passphrase}"
        ));
        assert_eq!(output.code, 0, "{output:?}");
        let printed: serde_json::Value = serde_json::from_str(&output.stdout).unwrap();
        (printed["asked"].clone(), output.stderr)
    };
    let digest = |path: &std::path::Path| {
        use sha2::Digest;
        hex::encode(sha2::Sha256::digest(std::fs::read(path).unwrap()))
    };
    let config = dta.path("authority.toml");
    let first = digest(&config);
    let (printed, screen) = asked(&dta);
    assert_eq!(printed["reported"]["config"], first, "{printed}");
    let program = digest(&crate::common::process::authority_for(
        crate::common::process::dta(),
    ));
    assert_eq!(printed["reported"]["binary"], program, "{printed}");
    assert_eq!(printed["reported_before"], serde_json::Value::Null);
    for shown in [&first, &program] {
        assert!(screen.contains(shown), "{screen}");
    }

    let text = std::fs::read_to_string(&config).unwrap();
    std::fs::write(&config, format!("{text}# changed\n")).unwrap();
    dta.authority.as_mut().unwrap().terminate();
    dta.start_authority();
    // At a terminal the holder is asked. Declining submits nothing, and the same warning appears next time.
    let mut arguments = vec!["unlock".to_owned(), "--share".to_owned()];
    arguments.extend([
        dta.share(1).display().to_string(),
        "--holder-key".to_owned(),
    ]);
    arguments.extend([
        dta.key_name(1),
        "--socket".to_owned(),
        dta.arg("operator.sock"),
    ]);
    let mut terminal = dta.on_terminal("vt100", &arguments);
    terminal.answer("Passphrase for", crate::common::PASSPHRASE);
    terminal.expect("note: The configuration of dta-node-");
    terminal.answer("Give your share? [y/N]", "n");
    assert_eq!(terminal.end().code, 4);
    let (printed, screen) = asked(&dta);
    assert_eq!(printed["reported_before"]["config"], first, "{printed}");
    assert_eq!(printed["reported"]["config"], digest(&config), "{printed}");
    let screen = screen.split_whitespace().collect::<Vec<_>>().join(" ");
    assert!(
        screen.contains("has changed since your last answer"),
        "{screen}"
    );
    dta.operator("lock").ok();
    let (printed, _) = asked(&dta);
    assert_eq!(
        printed["reported_before"],
        serde_json::Value::Null,
        "{printed}"
    );
}
