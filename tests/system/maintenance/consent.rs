//! No terminal never means yes: every question is a usage error in a script, names its flag, and changes nothing.

use cli_support::confirmation::Question;

use super::recovering::DOMAIN_HOLDER;
use super::restoring::{fetch_shares, replacement};
use super::*;
use crate::common::consent::assert_unanswered;
use crate::common::pty::{Pty, PtyOptions};

/// The machine on which a question is asked. Its questions are asked in the order of [`Question`].
#[derive(Clone, Copy, PartialEq)]
enum Stage {
    /// An unlocked D-TA, `east`, with the customer `acme`.
    RunningDta,
    /// A D-TA with a recovery quorum, whose servers are stopped.
    StoppedDta,
    /// A sealed replacement of `east`.
    RestoredDta,
    /// A login service that has its D-TAs' answers, but is not set up.
    RequestedLogin,
    RunningLogin,
}

enum Row {
    /// After the script `prepare`, each of the `commands` asks the question.
    Run {
        stage: Stage,
        prepare: &'static str,
        commands: &'static [&'static str],
    },
    /// The question comes only at the end of a long story. The test in this file calls [`assert_unanswered`] there.
    InStory(&'static str),
}

/// No `_`, so that whoever adds a question has to add its row. `EAST` stands for the flags of east's holder.
fn row(question: Question) -> Row {
    use Stage::{RequestedLogin, RestoredDta, RunningDta, RunningLogin, StoppedDta};
    let run = |stage, prepare, commands| Row::Run {
        stage,
        prepare,
        commands,
    };

    match question {
        Question::GrantHsmAccess => Row::InStory(include_str!("hsm_library.rs")),
        Question::Initialise => run(
            RunningDta,
            "dta init west --root . --public-authority localhost:1 --softhsm --self-signed \
               --holder-pub ../east.holder.pub EAST || test $? = 2",
            &["init west EAST"],
        ),
        Question::AcceptCustomer => run(
            RunningDta,
            "mkdir ../asker; dta login request https://localhost --root ../asker --out ../login.request",
            &["customer accept ../login.request --instance east"],
        ),
        Question::RetireKey => run(RunningDta, "", &["customer retire acme k1 --instance east"]),
        Question::ExportLogKey => run(RunningDta, "", &["audit export-key --out etc/log.key --instance east"]),
        Question::DrillOwnCopy => run(
            RunningDta,
            "dta backup --out east.backup; ln -s ../east-shares/*-unlock-*.share dealt.share",
            &["ceremony drill --backup east.backup --share dealt.share EAST --instance east"],
        ),
        Question::ReshareUnchanged => run(RunningDta, "", &["reshare --instance east"]),
        Question::CommitReshare => run(
            RunningDta,
            "dta holder new heir --passphrase-file ../pass
             dta reshare --remove east --add heir.holder.pub --share dealt.share EAST \
               --holder-key heir.holder --passphrase-file ../pass || test $? = 2",
            &["reshare --instance east"],
        ),
        Question::DeclareHsmGone => run(RunningDta, "", &["hsm gone 7f3a9b2c --instance east"]),
        Question::ReclaimHsms => run(RunningDta, "", &["hsm reclaim --instance east"]),
        Question::LockForGood => Row::InStory(include_str!("../any_hsm/token_ownership.rs")),

        Question::TrustAuthorityId => Row::InStory(include_str!("restoring.rs")),
        Question::Restore => run(StoppedDta, "", &["restore var/backups/dta/east --replace"]),
        Question::Recover => run(
            StoppedDta,
            "mv var/backups/dta/east ../folder; rm -r etc var
             ! dta restore ../folder --root . --new-hsm --without-pins --self-signed --yes --share ../east-shares EAST \
               --authority-id $(cat ../east.id)",
            &["restore ../folder --new-hsm --without-pins --share ../east-shares EAST"],
        ),
        Question::TakeOverHsm => run(
            RestoredDta,
            "cp ../east-shares/*-unlock-*.share own.share",
            &[
                "session open",
                "unlock --share own.share EAST",
                "restore ../east-kept/folder --yes --share ../east-shares EAST",
            ],
        ),
        Question::RestoreDatabase => Row::Run {
            stage: RunningLogin,
            prepare: "",
            commands: &["restore var/backups/dta-login/login --config etc/dta/login/verifier.toml"],
        },
        Question::RemoveInstance => run(StoppedDta, "", &["remove east"]),

        Question::AcceptNewLog => run(
            RestoredDta,
            "dta restore ../east-kept/folder --root . --yes --take-over-hsm --share ../east-shares EAST",
            &["request accept-log --dta east --config ../acme/customer.toml"],
        ),
        Question::WipeKeysInUse => Row::InStory(include_str!("../groups/splits.rs")),

        Question::TrustDtas => run(
            RequestedLogin,
            "",
            &["login start ../east.answer ../west.answer --self-signed --admin kim"],
        ),
        Question::ChangeGroup => run(RunningLogin, "", &["login change --threshold 2"]),
        Question::TrustChangedDtas | Question::FinishSplit => Row::InStory(include_str!("group_growth.rs")),
        Question::ReplaceKeys => run(
            RunningLogin,
            "dta login request --new-keys --root . >../login.request
             for name in east west; do dta customer accept ../login.request --root ../$name --yes >../$name.answer; done",
            &["login change ../east.answer ../west.answer --stolen --since 2021-01-01"],
        ),
        Question::CopyNewKeys => Row::InStory(include_str!("../logins/stolen_key.rs")),
        Question::RevokeSuspectDevices => run(
            RunningLogin,
            "dta login change ../east.answer ../west.answer --stolen --since 2021-01-01 --root . --yes --recovery-key ../new.recovery-key",
            &["login change ../east.answer ../west.answer --stolen --since 2020-01-01"],
        ),
        Question::ApplyTables => run(
            RunningLogin,
            "dta app add wiki --redirect https://wiki.example/ --root .; cp etc/dta/login/verifier.toml stale
             dta app new-secret wiki --root .; cat stale >etc/dta/login/verifier.toml",
            &["app apply"],
        ),
        Question::ApplyEdits => Row::InStory(include_str!("../logins/app_apply.rs")),
        Question::PromoteUser => Row::InStory(include_str!("../logins/refusals.rs")),
        Question::AcknowledgeRollback => Row::InStory(include_str!("../logins/rollbacks.rs")),
        Question::AcknowledgeUndelivered => Row::InStory(include_str!("../logins/degraded.rs")),
        Question::AcknowledgeSuspension => run(RunningLogin, "", &["login acknowledge"]),
        Question::AcknowledgeRequests => Row::InStory(include_str!("../logins/stolen_key.rs")),
    }
}

/// What a command could change: the settings, the databases, and what the running instance reports.
const STATE: &str = "
    find etc -type f | sort | xargs sha256sum
    find var/lib -name '*.db' | sort
    dta status --json | jq -c '[.state, .fingerprint, .set, .session != null, .drilling != null]'
    dta app list --root . --json || true
    dta user list --root . --json || true";

fn ask_each_question(wanted: Stage, machine: &DeployedMachine) {
    let with_holder = |text: &str| text.replace("EAST", &machine.holder());

    for question in Question::all() {
        let Row::Run {
            stage,
            prepare,
            commands,
        } = row(question)
        else {
            continue;
        };
        if stage != wanted {
            continue;
        }

        machine.sh(&with_holder(prepare)).ok();
        let before = machine.sh(STATE).stdout;
        for command in commands {
            let root = if command.contains("--config") {
                ""
            } else {
                "--root ."
            };
            let line = format!("{} {root}", with_holder(command));
            assert_unanswered(&machine.sh(&format!("dta {line}")), question);

            let place = PtyOptions {
                directory: &machine.root,
                environment: &[],
                term: "dumb",
            };
            let at_a_terminal = Pty::start(place, &format!("{line} --non-interactive")).end();
            assert_unanswered(&at_a_terminal, question);
            assert_eq!(machine.sh(STATE).stdout, before, "{line}");
        }
    }
}

#[test]
fn a_running_d_ta_takes_no_silence_for_yes() {
    let world = TestDeployment::new();
    let east = world.dta("east");
    fetch_shares(&east).ok();
    ask_each_question(Stage::RunningDta, &east);
}

#[test]
fn a_stopped_d_ta_takes_no_silence_for_yes() {
    let world = TestDeployment::new();
    let people = world.machine("people", "none");
    people
        .sh("cd ..; dta holder new dee --passphrase-file pass")
        .ok();
    let flags = format!("--self-signed --domain-pub ../dee.holder.pub {DOMAIN_HOLDER}");
    let mut east = world.dta_with("east", &flags);
    east.servers.clear();
    ask_each_question(Stage::StoppedDta, &east);
}

#[test]
fn a_restored_d_ta_takes_no_silence_for_yes() {
    let world = TestDeployment::new();
    let east = world.dta("east");
    fetch_shares(&east).ok();
    east.lose();

    let (mut spare, restore) = replacement(&world, "spare", "east");
    spare.sh(&restore).failed(WAITING);
    spare.start();
    ask_each_question(Stage::RestoredDta, &spare);
}

#[test]
fn init_does_not_unlock_a_restored_d_ta_unasked() {
    let world = TestDeployment::new();
    let east = world.dta("east");
    east.sh("cp east-plan.toml ..").ok();
    east.lose();
    let (mut spare, restore) = replacement(&world, "spare", "east");
    spare.sh(&restore).failed(WAITING);
    spare.start();

    let init = format!(
        "cp ../east-plan.toml .; dta init east --root . --yes --out ../east-shares {}",
        spare.holder()
    );
    assert_unanswered(&spare.sh(&init), Question::TakeOverHsm);
}

#[test]
fn a_holder_is_asked_about_a_restore_even_if_the_authority_starts_late() {
    let world = TestDeployment::new();
    world.dta("east").lose();
    let (mut spare, restore) = replacement(&world, "spare", "east");
    spare.sh(&restore).failed(WAITING);
    spare.sh("mkfifo -m 600 typed").ok();

    let mut unlock = spare.script(
        "dta unlock --share ../east-shares/*-unlock-*.share --holder-key ../east.holder --passphrase-file typed",
    );
    let unlock = std::thread::spawn(move || unlock.output().unwrap());

    // The command reads the passphrase after it has found no authority.
    let typed = spare.root.join("typed");
    let mut keyboard = fs::File::options().write(true).open(typed).unwrap();
    spare.start();
    std::io::Write::write_all(&mut keyboard, PASSPHRASE.as_bytes()).unwrap();
    drop(keyboard);
    assert_unanswered(&unlock.join().unwrap().into(), Question::TakeOverHsm);
}

#[test]
fn a_new_login_service_takes_no_silence_for_yes() {
    let world = TestDeployment::new();
    let (login, _) = world.login_to_be(&[&world.dta("east"), &world.dta("west")]);
    ask_each_question(Stage::RequestedLogin, &login);
}

#[test]
fn a_running_login_service_takes_no_silence_for_yes() {
    let world = TestDeployment::new();
    let dtas = ["east", "west"].map(|name| world.dta(name));
    ask_each_question(Stage::RunningLogin, &world.login(&dtas.each_ref()));
}

#[test]
fn each_story_leaves_its_question_unanswered() {
    for question in Question::all() {
        if let Row::InStory(source) = row(question) {
            let mut calls = source.split("assert_unanswered(").skip(1);
            let is_checked = calls.any(|call| {
                let arguments = call.split(';').next().unwrap();
                arguments.contains(&format!("Question::{question:?}"))
            });
            assert!(is_checked, "{question:?}");
        }
    }
}

#[test]
fn the_request_of_a_restored_machine_tells_its_holders_so() {
    let world = TestDeployment::new();
    world.dta("east").lose();
    let (mut spare, restore) = replacement(&world, "spare", "east");
    spare.sh(&restore).failed(WAITING);
    spare.start();

    let answer = format!(
        "dta session open --yes; dta session request --out request.txt; rm -f ../east.holder.seen*
         dta answer request.txt --purpose unlock --share ../east-shares/*.share {} --out answer.txt 2>&1
         dta session submit answer.txt; dta lock; rm request.txt answer.txt",
        spare.holder()
    );
    assert_output_contains(
        spare.sh(&answer).ok(),
        "The D-TA was RESTORED from a backup of 20",
    );
    let later = spare.sh(&answer).ok();
    assert!(!later.contains("RESTORED"), "{later}");
}
