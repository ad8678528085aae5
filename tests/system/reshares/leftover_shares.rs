//! The shares that stay on the machine: after a hang-up, after a kill, and in a drill.

use crate::common::fingerprints::FINGERPRINT_PROMPT;
use crate::common::pty::Pty;
use crate::common::shell_commands::assert_contains;
use crate::common::{Dta, PASSPHRASE};
use crate::reshares::reshare_driver::ReshareDriver;

const OWN_COPY: &str = "own copy? [y/N]";

/// Runs a reshare at a terminal until the first holder has a new share.
fn after_one_turn(plan: &ReshareDriver<'_>) -> Pty {
    let dta = plan.dta;
    let arguments = plan.arguments();
    let words = arguments.iter().map(String::as_str);
    let words = Vec::from_iter(
        words.filter(|word| !word.contains("passphrase") && !word.starts_with("--fingerprint")),
    );

    let mut terminal = dta.on_terminal("vt100", &words);
    terminal.answer("Passphrase for", PASSPHRASE);
    terminal.answer(FINGERPRINT_PROMPT, &dta.fingerprint_of(&plan.name(2)));
    terminal.agree().answer("PIN: ", "").expect("Press Enter");
    assert!(plan.share(1).exists());
    terminal
}

#[test]
fn a_hang_up_removes_its_shares_and_a_commit_puts_those_of_a_kill_aside() {
    let dta = Dta::unlocked("left");
    let plan = ReshareDriver::new(&dta, 2, 2);
    plan.write_plan();
    assert!(after_one_turn(&plan).hang_up());
    assert!(!dta.path("reshare").exists());

    after_one_turn(&plan).kill();
    dta.operator("ceremony reshare --abort").ok();
    let killed = plan.share(1);
    let set = "5e".repeat(16);
    let void = [
        killed.file_name().unwrap().display().to_string(),
        format!("left-domain-dee-{set}-2-1-1.paper.txt"),
    ];
    let others = [
        format!("west-unlock-ann-{set}-2-1-2.share"),
        format!("left-admin-ann-{set}-2-1-2.share"),
        format!("left-unlock-ann-{set}-1-1-2.share"),
    ];
    for name in others.iter().chain(&void[1..]) {
        std::fs::write(dta.path("reshare").join(name), "").unwrap();
    }

    let output = plan.run();
    assert_contains(&output.stderr, "never took effect");
    assert_contains(output.ok(), "the HSM has a new seal key");
    for name in void {
        assert!(dta.path("reshare/void").join(&name).exists(), "{name}");
        assert!(!dta.path("reshare").join(&name).exists(), "{name}");
    }
    for name in others {
        assert!(dta.path("reshare").join(&name).exists(), "{name}");
    }
    dta.operator("lock").ok();
    plan.unlock(&[1, 2]);
}

#[test]
fn the_holders_media_have_every_new_share_before_it_counts() {
    let mut dta = Dta::before_the_ceremony("media", 1, 1);
    let piped = "--holder-key <(cat holders/*.holder) --passphrase-file passphrase";
    let not_saved = "the new share of media-holder-1 is not saved yet";

    let init = "dta ceremony run plan.toml --state-dir state --hsm-config $HSM --out out";
    assert_contains(dta.sh(&format!("{init} {piped}")).failed(1), not_saved);
    assert!(!dta.path("state/state.db").exists());
    dta.run_ceremony().ok();
    dta.start();
    dta.sh("rm out/*.share; dta unlock --share holders/*.share $KEY1")
        .ok();

    let reshare = "ceremony reshare reshare.toml --out reshare";
    let refused = dta.sh(&format!(
        "sed \"1i succeeds = '$(dta ceremony reshare --hash)'\" plan.toml >reshare.toml
         dta {reshare} --share holders/*.share {piped}"
    ));
    assert_contains(&refused.stderr, "The reshare was aborted");
    assert_contains(refused.failed(1), not_saved);

    // The holder pulls her stick out too early, and plugs it in again elsewhere.
    dta.sh("cp -r holders first-port").ok();
    let mut terminal = dta.on_terminal("vt100", &format!("{reshare} --socket operator.sock"));
    terminal
        .answer("Key file (", "first-port/*.holder")
        .answer("Passphrase for", PASSPHRASE);
    terminal.agree().expect("PIN: ");
    dta.sh("mv first-port stick").ok();
    terminal.type_line("").expect("is not saved yet");
    let progress = dta.sh("dta ceremony reshare --show --json").ok();
    assert_contains(progress, r#""confirmed":[]"#);
    terminal.answer("Folder on your own medium:", "stick");
    terminal.end().ok();

    let unlock = "rm -r reshare; dta lock
        dta unlock --share stick/*-2-1-1.share --holder-key stick/*.holder --passphrase-file passphrase";
    assert_contains(dta.sh(unlock).ok(), "\nunlocked");

    // Her answer gets lost, so she takes her turn again in another directory. Root writes to her stick both times.
    dta.sh(
        "sed \"1i succeeds = '$(dta ceremony reshare --hash)'\" plan.toml >again.toml
         dta ceremony reshare again.toml --open; dta ceremony reshare --request --out request.txt
         chown -R 61001 stick",
    )
    .ok();
    let answer_in = |directory: &str| {
        dta.sh(&format!(
            "mkdir {directory}; cd {directory}
             dta answer ../request.txt --purpose reshare --plan ../again.toml --holder-key ../stick/*.holder \
             --passphrase-file ../passphrase"
        ))
    };
    answer_in("first").ok();
    answer_in("second").ok();
    dta.sh("cmp second/*.share stick/*-3-1-1.share").ok();
    assert_eq!(dta.sh("find stick ! -user 61001").ok(), "");

    // A medium that spoils the key history yields no answer.
    dta.sh("cp stick/*-3-*.history good; truncate -s 100 stick/*-3-*.history")
        .ok();
    let spoilt = answer_in("spoilt");
    assert_eq!(spoilt.stdout, "");
    assert_contains(
        spoilt.failed(1),
        "the key history of media-holder-1 is not saved yet",
    );
    dta.sh("cp good stick/*-3-*.history").ok();

    // Another share under that name is never overwritten.
    dta.sh("cp stick/*-2-1-1.share stick/*-3-1-1.share").ok();
    assert_contains(answer_in("third").failed(6), "already exists");
    dta.sh("cmp stick/*-2-1-1.share stick/*-3-1-1.share").ok();
}

#[test]
fn a_drill_doubts_a_share_beside_its_transcript() {
    let dta = Dta::unlocked("solo");
    dta.sh(
        "dta backup --out one.backup; mkdir stick; cp $SHARE2 stick; ln -s $SHARE1 link.share
            dta ceremony drill --backup one.backup; dta ceremony drill --request request.txt",
    )
    .ok();

    let key = dta.key_name(1);
    for command in [
        &["ceremony", "drill"][..],
        &["answer", "request.txt", "--purpose", "drill"],
    ] {
        let words = [command, &["--share", "link.share", "--holder-key", &key]].concat();
        let mut terminal = dta.on_terminal("vt100", &words);
        terminal.answer(OWN_COPY, "").expect("you answered no");
        assert_eq!(terminal.end().code, 4);
    }

    let machines = dta.sh("dta ceremony drill --share $SHARE1 $KEY1");
    assert_contains(&machines.stderr, "may be the ceremony's copy");
    assert_contains(machines.failed(2), "pass --own-copy");
    assert_contains(
        dta.sh("dta ceremony drill --share $SHARE1 $KEY1 --own-copy")
            .ok(),
        "1 of 2",
    );

    let own = dta.sh("dta ceremony drill --share stick/*.share $KEY2");
    assert!(!own.stderr.contains("warning"), "{own:?}");
    assert_contains(own.ok(), "The drill succeeded");
    assert_contains(
        dta.sh("dta holder inspect stick/*.share $KEY2").ok(),
        "does not prove that the share is current",
    );
}

#[test]
fn an_answer_to_several_requests_doubts_a_share_beside_its_transcript() {
    let dta = Dta::unlocked("solo");
    dta.sh(
        "dta backup --out one.backup; mkdir answers; echo damaged >other.txt
            dta ceremony drill --backup one.backup; dta ceremony drill --request request.txt",
    )
    .ok();

    let answered = dta
        .sh("dta answer request.txt other.txt --purpose drill --out answers --share $SHARE1 $KEY1");
    assert_ne!(answered.code, 0);
    assert_contains(&answered.stderr, "may be the ceremony's copy");
    assert_eq!(dta.sh("ls answers").ok(), "");
}

#[test]
fn a_directory_that_cannot_be_listed_is_not_taken_for_an_empty_one() {
    let dta = Dta::unlocked("solo");
    dta.sh("mkdir stick; cp $SHARE2 stick/own.share; cp -r state/audit log; chmod 100 stick log")
        .ok();
    let obeying_modes = |line: &str| {
        dta.sh(&format!(
            "setpriv --bounding-set=-dac_override,-dac_read_search dta {line}"
        ))
    };

    let drill = obeying_modes("ceremony drill --share stick/own.share $KEY2");
    assert_contains(&drill.stderr, "a directory that cannot be listed");
    assert_contains(drill.failed(2), "pass --own-copy");

    let verify = obeying_modes("audit verify --log log --vkey out/authority.vkey");
    assert_ne!(verify.code, 0);
    assert_contains(&verify.stderr, "cannot read log\n");
}
