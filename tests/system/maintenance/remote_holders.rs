//! A first ceremony and a restore whose holders never come to the machine. They work in `../home`, and get only the
//! files that mail would bring.

use std::sync::atomic::Ordering;

use cli_support::confirmation::Question;
use holder::key_fingerprint::ClaimedKeyOwner;
use operator_protocol::holder::HolderPublicKeys;
use operator_protocol::session::SessionRequest;
use server_support::config;

use super::*;
use crate::common::consent::assert_unanswered;
use crate::common::fingerprints::{entry_for, fingerprint_flags};
use crate::common::page_driver::{AnswerTask, NativePageDriver, PageDriver, SavedAnswerFiles};
use crate::common::pty::{Pty, PtyOptions};
use crate::reshares::reshare_two_hsms::filtering_socket;

const PLAN: &str = "east-handover.toml";
const REQUEST: &str = "east-handover-request.txt";
const INIT: &str = "dta init east --root . --yes";
const UNLOCK: &str = "dta unlock --remote-holders";
const TWO_HOLDERS: &str =
    "--m 2 --holder-pub ../home/ann.holder.pub --holder-pub ../home/ben.holder.pub";
const ADD_CUSTOMER: &str = "dta customer add acme --key ../home/acme.pub";
const NOT_YET: &str =
    "until its real holders have their shares, and the share of its temporary holder is void";

fn home(world: &TestDeployment, file: &str) -> PathBuf {
    world.path().join("home").join(file)
}

/// A running D-TA with its temporary holder, and the command that has begun it. `people` are flags.
fn begin(world: &TestDeployment, people: &str) -> (DeployedMachine, String) {
    let mut east = world.machine("east", "east");
    east.sh("mkdir ../home; cd ../home; dta request new-key --out acme.key
             for who in ann ben dee xena yves; do dta holder new $who --passphrase-file ../pass; done")
        .ok();
    let init = format!(
        "{INIT} --remote-holders --public-authority localhost:{} --softhsm --self-signed {people}",
        free_port()
    );
    let first = east.sh(&init);
    // The draft is not the plan that people will compare.
    assert!(!first.stdout.contains("fingerprint:"), "{first:?}");
    first.failed(WAITING);
    east.start();
    (east, init)
}

/// Runs a command that must wait, and returns for whom: the party, and then the names.
#[track_caller]
fn awaited(machine: &DeployedMachine, command: &str) -> String {
    let output = machine.sh(&format!("{command} --json"));
    assert_eq!(output.code, WAITING, "{output:?}");
    assert_output_contains(&output.stderr, "waiting: ");
    assert!(!output.stderr.contains("error: "), "{output:?}");
    let report: Value = serde_json::from_str(&output.stdout).unwrap();
    format!("{} {}", report["waiting_for"], report["names"]).replace('"', "")
}

fn roles(world: &TestDeployment, name: &str) -> [ClaimedKeyOwner; 2] {
    let public = fs::read(home(world, &format!("{name}.holder.pub"))).unwrap();
    ClaimedKeyOwner::roles_of(&HolderPublicKeys::parse(&public).unwrap())
}

/// What a holder brings to the page, who has not heard anybody's fingerprint yet.
fn handover_task(world: &TestDeployment, east: &DeployedMachine, name: &str) -> AnswerTask {
    let key = home(world, &format!("{name}.holder"));
    AnswerTask {
        plan: Some(east.root.join(PLAN)),
        ..AnswerTask::new("reshare", east.root.join(REQUEST), key, None)
    }
}

fn send(saved: &SavedAnswerFiles, machine: &DeployedMachine) {
    let name = saved.answer.file_name().unwrap();
    fs::rename(&saved.answer, machine.root.join(name)).unwrap();
}

/// A holder answers the handover with `dta answer`.
fn take_share(east: &DeployedMachine, name: &str, flags: &str) -> CommandOutput {
    east.sh(&format!(
        "rm -f {name}.txt; dta answer {REQUEST} --purpose reshare --plan {PLAN} --holder-key ../home/{name}.holder \
           --passphrase-file ../pass --dir ../home --out {name}.txt {flags}"
    ))
}

fn all_fingerprints(east: &DeployedMachine) -> String {
    fingerprint_flags(&east.root.join(PLAN)).join(" ")
}

/// The machine to which the D-TA is restored as far as its unlock, and the command that goes on.
fn restore(world: &TestDeployment, lost: DeployedMachine) -> (DeployedMachine, String) {
    lost.lose();
    let mut east = world.machine("east2", "east");
    let restore = "dta restore ../east-kept/folder --root . --yes --take-over-hsm --pin-file ../east-kept/pin \
        --tls-key ../east-kept/tls.key --authority-id $(cat ../east.id)";
    east.sh("mkdir -p var/lib; cp -a ../east-kept/dta-hsm var/lib")
        .ok();
    let first = east.sh(restore);

    // The operator reads what is particular to this D-TA, and nothing that every D-TA has.
    assert_output_contains(&first.stdout, "libsofthsm2.so");
    assert_output_contains(&first.stdout, "anchor_dir = ");
    assert!(!first.stdout.contains("operator_socket"), "{first:?}");
    assert!(!first.stdout.contains("sign_key"), "{first:?}");

    // `start` has removed this setting from two files.
    let lacking = first.stdout.lines().filter(|line| line.contains("(lacks"));
    assert_eq!(
        Vec::from_iter(lacking.map(str::trim)),
        ["(lacks monitor_listen)"; 2]
    );
    first.failed(WAITING);
    east.start();
    (east, restore.to_owned())
}

fn holders_caveat(east: &DeployedMachine) -> String {
    let report = json(east.sh(
        "rm -f report.html; dta audit report --log var/lib/dta/east/audit --vkey etc/dta/east/authority.vkey \
           --out report.html --json",
    ));
    report["powers"]["holders"]["caveat"]
        .as_str()
        .unwrap()
        .to_owned()
}

#[test]
fn holders_with_only_the_page_take_a_new_d_ta_over_and_unlock_its_restore() {
    let world = TestDeployment::new();
    let people = format!(
        "{TWO_HOLDERS} --domain-m 1 --domain-pub ../home/dee.holder.pub \
         --approver-pub ../home/xena.holder.pub --approver-pub ../home/yves.holder.pub"
    );
    let (east, init) = begin(&world, &people);
    let page = &mut NativePageDriver::default();

    assert_eq!(awaited(&east, &init), "approvers [xena,yves]");

    // The operator gets one labelled fingerprint, and no second list of the people.
    let screen = east.sh(INIT).stdout;
    let plan = fs::read_to_string(east.root.join(PLAN)).unwrap();
    assert_output_contains(
        &screen,
        &format!("The plan's fingerprint: {}", base::sha256(plan.as_bytes())),
    );
    assert!(
        !screen.contains("succeeds") && !screen.contains("recovery quorum"),
        "{screen}"
    );
    assert!(
        plan.contains("dta ceremony approve") && !plan.contains("dta ceremony run"),
        "{plan}"
    );
    let approve = |who: &str| {
        east.sh(&format!(
            "dta ceremony approve {PLAN} --holder-key ../home/{who}.holder --passphrase-file ../pass"
        ))
        .ok()
    };
    approve("xena");
    assert_eq!(awaited(&east, INIT), "approvers [yves]");
    approve("yves");
    assert_eq!(awaited(&east, INIT), "holders [ann,ben,dee]");

    // The operator's consent proves nothing, so a holder must have heard every other person's fingerprint.
    let unheard = handover_task(&world, &east, "ann").read(page).unwrap_err();
    assert_output_contains(&unheard.text, "but you gave 0");
    let everybody = ["ann", "ben", "dee", "xena", "yves"].map(|name| roles(&world, name));
    let mut shares = Vec::new();
    for name in ["ann", "ben"] {
        let mut task = handover_task(&world, &east, name);
        task.confirmed_fingerprints
            .extend(everybody.iter().flatten().map(entry_for));
        let shown = task.read(page).unwrap().text;
        assert_output_contains(&shown, "FIRST CEREMONY");
        assert_output_contains(&shown, "yours only when it has a customer");
        for noise in ["NOT NEW", "JOINS", "LEAVES", "Write down", "no record"] {
            assert!(!shown.contains(noise), "{noise}: {shown}");
        }
        let saved = task.answer(page).unwrap();
        send(&saved, &east);
        shares.extend(saved.new_shares);
    }
    assert_eq!(awaited(&east, INIT), "holders [dee]");
    send(
        &handover_task(&world, &east, "dee").answer(page).unwrap(),
        &east,
    );

    assert_output_contains(east.sh("dta init east --root .").failed(2), "pass --yes");
    assert_output_contains(east.sh(ADD_CUSTOMER).failed(6), NOT_YET);
    assert_eq!(json(east.sh(&format!("{init} --json")))["changed"], true);
    east.sh(ADD_CUSTOMER).ok();
    assert_eq!(
        east.sh("find . -name '*.share' -o -name 'temporary-init-*'")
            .ok(),
        ""
    );
    east.sh(&format!(
        "dta ceremony verify --transcript east-handover/transcript-2.json --plan {PLAN} \
           --vkey east-ceremony/authority.vkey --manifest east-ceremony/manifest.json --manifest east-handover/manifest-2.json"
    ))
    .ok();
    let caveat = holders_caveat(&east);
    assert_output_contains(
        &caveat,
        "with a temporary holder whose share is void since entry",
    );
    assert_output_contains(&caveat, "No customer was added before that.");

    // A script repeats its command from anywhere.
    let elsewhere = format!(
        "cd ../home; {} --json",
        init.replace("--root .", "--root ../east")
    );
    assert_eq!(json(east.sh(&elsewhere))["changed"], false);

    // An unlock by email leaves the holders with a record of the log.
    let mut unlock = |machine: &DeployedMachine, name: &str, share: &PathBuf| {
        let request = machine.root.join("east-unlock-request.txt");
        let key = home(&world, &format!("{name}.holder"));
        let seen = home(&world, &format!("{name}.holder.seen"));
        let task = AnswerTask {
            checkpoint_file: seen.exists().then_some(seen.clone()),
            ..AnswerTask::new("unlock", request, key, Some(share.clone()))
        };
        let shown = task.read(page).unwrap().text + &page.submit(&[]).unwrap().text;
        let saved = task.answer(page).unwrap();
        send(&saved, machine);
        fs::rename(saved.checkpoint_file.unwrap(), seen).unwrap();
        shown
    };
    east.sh("dta lock; dta session open --minutes 10").ok();
    for command in ["dta status", "dta doctor --root ."] {
        let told = east.sh(command);
        assert_output_contains(told.stdout + &told.stderr, " --remote-holders`");
    }
    assert_eq!(awaited(&east, UNLOCK), "holders [ann,ben]");

    // The holders get a day, although somebody has opened a shorter session.
    let request = fs::read(east.root.join("east-unlock-request.txt")).unwrap();
    let request = SessionRequest::from_armour(&request).unwrap();
    let session = request.session.session;
    assert_eq!(
        session.expires.unix_seconds() - session.created.unix_seconds(),
        24 * 60 * 60
    );
    assert!(!unlock(&east, "ann", &shares[0]).contains("RESTORED"));
    // `dta init` goes on with the same request.
    assert_eq!(awaited(&east, &init), "holders [ben]");
    unlock(&east, "ben", &shares[1]);
    let twice = format!("{UNLOCK}; test ! -e east-unlock-request.txt; {UNLOCK}");
    assert_eq!(east.sh(&twice).ok(), "unlocked\nunlocked\n");
    let unlocked = east.sh(&format!("{INIT}; dta backup --root .")).ok();
    assert_output_contains(&unlocked, "east is unlocked");
    assert!(!unlocked.contains("dta customer accept"), "{unlocked}");

    let (east, restore) = restore(&world, east);
    assert_output_contains(east.sh(&restore).failed(WAITING), "add --remote-holders");
    let remote = format!("{restore} --remote-holders");
    let told = east.sh(&remote);
    let backup = east
        .sh("sha256sum $(ls ../east-kept/folder/*.backup | tail -n 1) | cut -c-64")
        .ok();
    let told_text = told.stdout.clone();
    told.failed(WAITING);

    let shown = unlock(&east, "ann", &shares[0]);
    let words = operator_protocol::fingerprint::from_hash(
        &hex::decode(backup.trim()).unwrap().try_into().unwrap(),
    );
    assert_output_contains(&told_text, &words);
    for part in [
        "RESTORED from a backup",
        "A NEW LOG",
        &words,
        "keep a copy of it for the auditors",
    ] {
        assert_output_contains(&shown, part);
    }
    assert_eq!(awaited(&east, &remote), "holders [ben]");
    assert_output_contains(
        east.sh(&format!("echo %PDF-1.7 >ben.pdf; {remote}"))
            .failed(WAITING),
        "not counted: ben.pdf: ",
    );

    // A script has compared no fingerprint. A person at a terminal has.
    let answer = format!(
        "answer east-unlock-request.txt --purpose unlock --holder-key ../home/ben.holder --share {} --out ben.txt",
        shares[1].display()
    );
    let refusal = east
        .sh(&format!("dta {answer} --passphrase-file ../pass"))
        .failed(4);
    assert_output_contains(&refusal, "only a person can accept");
    assert_output_contains(&refusal, "`dta holder forget-log ");
    let place = PtyOptions {
        directory: &east.root,
        environment: &[],
        term: "dumb",
    };
    let mut ben = Pty::start(place, answer.as_str());
    ben.answer("Passphrase for", PASSPHRASE)
        .expect(backup.trim())
        .answer(
            "Do you confirm this backup, and give your share? [y/N] ",
            "y",
        );
    ben.end().ok();

    let restored = east.sh(&restore).ok();
    let (_, ending) = restored.split_once("is restored and unlocked").unwrap();
    assert_eq!(ending.matches("Next: ").count(), 1, "{ending}");
    assert_output_contains(ending, "Next: customers refuse this D-TA until");
    east.sh("dta customer show acme; test ! -e east-unlock-request.txt")
        .ok();

    // The new log has no record of the handover, which must not close the D-TA again.
    east.sh("dta customer suspend acme; dta customer resume acme")
        .ok();
}

#[test]
fn a_remote_drill_waits_for_its_holders_and_names_what_does_not_count() {
    const DRILL: &str = "dta ceremony drill --remote-holders";
    let world = TestDeployment::new();
    let people = format!("{TWO_HOLDERS} --domain-m 1 --domain-pub ../home/dee.holder.pub");
    let (east, init) = begin(&world, &people);
    east.sh(&init).failed(WAITING);
    for name in ["ann", "ben", "dee"] {
        take_share(&east, name, &all_fingerprints(&east)).ok();
    }
    east.sh(&format!(
        "{INIT}; dta backup --out ../early.backup; {ADD_CUSTOMER}"
    ))
    .ok();

    let holder = |name: &str| {
        format!(
            "--holder-key ../home/{name}.holder --share ../home/*{name}*.share --passphrase-file ../pass"
        )
    };
    let answer = |name: &str, file: &str| {
        east.sh(&format!(
            "dta answer east-drill-request.txt --purpose drill {} --out {file} 2>&1",
            holder(name)
        ))
        .ok()
    };
    let last_backup = "$(ls var/backups/dta/east/*.backup | tail -n 1)";
    east.sh(&format!(
        "dta ceremony drill --domain --backup {last_backup} {} --out report.json",
        holder("dee")
    ))
    .ok();

    // The first command can be repeated, with its report.
    let with_report = format!("{DRILL} --record report.json");
    for _ in 0..2 {
        assert_eq!(awaited(&east, &with_report), "holders [ann,ben]");
    }
    assert_output_contains(
        east.sh(&format!("{DRILL} --backup ../early.backup"))
            .failed(6),
        "a drill of another backup than ../early.backup is open",
    );

    // An answer is for one drill only.
    let second_answer = answer("ann", "late.txt");
    assert_output_contains(&second_answer, "the first use of your new share");
    assert!(!second_answer.contains("no record"), "{second_answer}");
    let reopened = east.sh(&format!("dta ceremony drill --close; {DRILL}"));
    assert_output_contains(&reopened.stdout, "Tell them that it is for a drill");
    let told = reopened.failed(WAITING);
    assert_output_contains(&told, "every holder must answer the new one");
    assert_output_contains(&told, "late.txt: it answers an earlier request");

    answer("ann", "ann.txt");
    for _ in 0..2 {
        assert_eq!(awaited(&east, DRILL), "holders [ben]");
    }
    assert_output_contains(east.findings("kept"), "no drill has verified");
    answer("ben", "ben.txt");
    let passed = json(east.sh(&format!("{with_report} --json")));
    assert_eq!(passed["outcome"]["customers"], 1);
    assert_output_contains(east.findings("kept"), "have passed a drill");

    // The drill's answers are no mistake in the next unlock.
    let sealed = east.sh(&format!(
        "test ! -e east-drill-request.txt; dta lock; {INIT} --remote-holders"
    ));
    assert!(!sealed.failed(WAITING).contains("not counted"));

    let lost = east.sh(&format!(
        "dta session close; rm var/backups/dta/east/last-backup; {DRILL}"
    ));
    assert_output_contains(lost.failed(2), "cannot find this D-TA's last backup");
}

#[test]
fn the_operator_alone_gets_no_customer_through_a_kill_or_a_restore() {
    let world = TestDeployment::new();
    let (mut east, init) = begin(&world, TWO_HOLDERS);
    assert_eq!(awaited(&east, &init), "holders [ann,ben]");

    let assert_closed = |east: &DeployedMachine| {
        assert_output_contains(east.sh(ADD_CUSTOMER).failed(6), NOT_YET);
        assert_output_contains(east.findings("degraded"), "so this D-TA refuses customers");
    };
    assert_closed(&east);
    assert_output_contains(
        east.sh("dta audit export-key --out log.key --yes east")
            .failed(6),
        NOT_YET,
    );
    let temporary = "--holder-key east-ceremony/temporary-init-holder.holder \
        --passphrase-file east-ceremony/temporary-init-holder.passphrase --share east-ceremony/*.share";
    assert_output_contains(
        east.sh(&format!("dta reshare --waive ben {temporary}"))
            .failed(6),
        NOT_YET,
    );

    let mut spare = world.machine("spare", "spare");
    spare
        .sh("dta setup spare --root . --public-authority localhost:8444 --softhsm --self-signed")
        .ok();
    spare.servers = vec![scenarios::serve(&spare, "hsm")];
    let socket = "--hsm-socket $(realpath ../spare/run/dta/spare/hsm.sock)";
    east.sh(&format!("dta hsm plan --add {socket} >../add.toml"))
        .ok();
    assert_output_contains(
        east.sh(&format!("dta hsm add ../add.toml --open {socket}"))
            .failed(6),
        NOT_YET,
    );

    assert_output_contains(
        east.sh("cd ../home; dta init east --root ../east")
            .failed(6),
        "run this command in the directory where it began",
    );
    assert_output_contains(
        east.sh(&format!("{INIT} --m 1")).failed(6),
        "does not match --m",
    );

    east.servers.iter_mut().for_each(ServerProcess::kill);
    east.start();
    assert_eq!(awaited(&east, INIT), "holders [ann,ben]");
    assert_closed(&east);
    assert_output_contains(holders_caveat(&east), "NOT VOID yet");

    east.sh("dta backup --root .; cp -a east-ceremony east-handover.toml ..")
        .ok();
    let (east, restore) = restore(&world, east);
    east.sh("cp -a ../east-ceremony ../east-handover.toml .")
        .ok();
    assert_eq!(awaited(&east, &restore), "holders [temporary-init-holder]");
    assert_output_contains(
        east.sh(&restore).failed(WAITING),
        "finish its first ceremony with `dta init east`",
    );
    let init = format!("{INIT} --take-over-hsm");
    assert_eq!(awaited(&east, &init), "holders [ann,ben]");
    assert_closed(&east);

    assert_output_contains(
        take_share(&east, "ann", "").failed(2),
        "the fingerprint of ben as a holder is missing",
    );
    for name in ["ann", "ben"] {
        take_share(&east, name, &all_fingerprints(&east)).ok();
    }

    // 0.10.0 gave the files these names, and its first ceremony goes on under them.
    east.sh(&format!(
        "mv {PLAN} east-reshare-2.toml; mv {REQUEST} east-reshare-2-request.txt"
    ))
    .ok();
    east.sh(&format!("{INIT}; {restore}; {ADD_CUSTOMER}")).ok();
    east.sh("test -e east-reshare-2/transcript-2.json; test ! -e east-handover; test ! -e east-reshare-2-request.txt")
        .ok();
}

#[test]
fn a_holder_refuses_a_handover_after_which_the_operator_keeps_a_power() {
    let world = TestDeployment::new();
    let (east, init) = begin(&world, TWO_HOLDERS);
    east.sh(&init).failed(WAITING);

    let keeps_share = "dta reshare --cancel; dta reshare --no-approvers --m 2 --add ../home/ann.holder.pub || test $? = 6";
    east.sh(keeps_share).ok();
    assert_output_contains(
        take_share(&east, "ann", "").failed(4),
        "the plan gives the operator's temporary holder a new share",
    );

    // Other people can be named after a cancellation.
    assert_output_contains(east.sh("dta reshare --cancel").ok(), "run `dta init NAME`");
    assert_eq!(
        awaited(
            &east,
            &format!("{INIT} --holder-pub ../home/dee.holder.pub")
        ),
        "holders [dee]"
    );

    // By hand, the operator gives the genesis a recovery quorum of their own, under a real person's name.
    let mut west = world.machine("west", "east");
    let init = format!(
        "{INIT} --public-authority localhost:{} --softhsm --self-signed --new-holder temporary-init-holder \
           --domain-m 1 --domain-pub dee.holder.pub --holder-key dee.holder --passphrase-file ../pass --passphrase-file ../pass",
        free_port()
    );
    west.sh(&format!(
        "dta holder new dee --passphrase-file ../pass; {init}"
    ))
    .failed(WAITING);
    west.start();
    west.sh("dta unlock --holder-key temporary-init-holder.holder --passphrase-file ../pass --share east-ceremony/*unlock*.share")
        .ok();
    west.sh("dta reshare --remove temporary-init-holder --add ../home/ann.holder.pub")
        .failed(WAITING);
    assert_output_contains(
        take_share(&west, "ann", "").failed(4),
        "more than one temporary holder and one HSM",
    );
}

#[test]
fn a_holder_is_told_if_the_operator_has_put_another_holder_first() {
    let world = TestDeployment::new();
    let east = world.dta("east");
    east.sh("mkdir ../home; dta holder new ann --dir ../home --passphrase-file ../pass")
        .ok();
    east.sh("dta reshare --remove east --add ../home/ann.holder.pub")
        .failed(WAITING);
    east.sh(&format!(
        "mv east-reshare-2.toml {PLAN}; mv east-reshare-2-request.txt {REQUEST}"
    ))
    .ok();

    let page = &mut NativePageDriver::default();
    let shown = handover_task(&world, &east, "ann").read(page).unwrap().text;
    assert_output_contains(&shown, "This D-TA is NOT NEW");
    assert!(!shown.contains("FIRST CEREMONY"), "{shown}");
}

#[test]
fn a_plan_with_an_admin_set_is_not_for_remote_holders() {
    let world = TestDeployment::new();
    let east = world.machine("east", "east");
    east.sh(
        "dta setup east --root . --public-authority localhost:8443 --softhsm --self-signed
             for who in ann ben; do dta holder new $who --passphrase-file ../pass; done
             dta ceremony plan --authority east --root . --m 1 --holder-pub ann.holder.pub \
               --admin-m 1 --admin-pub ben.holder.pub >plan.toml",
    )
    .ok();

    let refused = east.sh(&format!("{INIT} --remote-holders --plan plan.toml"));
    assert_output_contains(
        refused.failed(2),
        "has an admin set, whose holders must be present",
    );
}

#[test]
fn the_temporary_holder_consents_only_to_the_plan_that_was_agreed_to() {
    let world = TestDeployment::new();
    let (east, _) = begin(&world, TWO_HOLDERS);
    let replace_ben = |file: &str| {
        east.sh(&format!(
            r#"grep '"ben"' {file}; sed -i 's/"ben"/"eve"/' {file}"#
        ))
        .ok()
    };

    // Whoever owns the directory changes the draft, and then the plan, between root's runs.
    replace_ben("east-ceremony/draft.toml");
    assert_eq!(awaited(&east, INIT), "holders [ann,ben]");
    replace_ben(PLAN);
    east.sh(&format!(
        "dta ceremony reshare --abort; dta ceremony reshare {PLAN} --open; cp {PLAN} changed"
    ))
    .ok();
    assert_output_contains(
        east.sh(INIT).failed(4),
        "is not the plan that you agreed to",
    );
    east.sh(&format!("dta ceremony reshare --abort; rm {PLAN}"))
        .ok();
    assert_eq!(awaited(&east, INIT), "holders [ann,ben]");

    // Release 0.10.0 kept no agreed plan, so the plan of a handover that it has begun needs a new answer.
    east.sh(&format!(
        "dta ceremony reshare --abort; rm etc/dta/east/handover.plan; mv changed {PLAN}"
    ))
    .ok();
    assert_unanswered(&east.sh("dta init east --root ."), Question::Initialise);
    assert_eq!(awaited(&east, INIT), "holders [ann,eve]");

    // A plan that the authority refuses is not written for the people, and can be withdrawn.
    east.sh(&format!(
        r#"sed '/^succeeds/d; s/^authority *=.*/authority = "west"/' {PLAN} >east-ceremony/draft.toml
           dta reshare --cancel --root ."#
    ))
    .ok();
    let refused = east.sh(INIT);
    assert_ne!(refused.code, 0);
    assert_output_contains(refused.stderr, "authority differs");
    assert!(!east.root.join(PLAN).exists());
    east.sh("dta reshare --cancel --root .; test ! -e etc/dta/east/handover.plan")
        .ok();
}

#[test]
fn a_handover_commits_only_the_reshare_that_was_confirmed() {
    let world = TestDeployment::new();
    let (east, init) = begin(&world, "--holder-pub ../home/ann.holder.pub");
    east.sh(&init).failed(WAITING);
    take_share(&east, "ann", "").ok();

    let lacking = east.sh(&format!(
        "mkdir ../safe; mv east-ceremony/*.share ../safe; {INIT}"
    ));
    assert_output_contains(lacking.failed(1), "the temporary holder's share is not in");
    east.sh("mv ../safe/*.share east-ceremony").ok();

    let place = PtyOptions {
        directory: &east.root,
        environment: &[],
        term: "dumb",
    };
    let mut terminal = Pty::start(place, "init east --root .");
    terminal.expect("stop working. [y/N]");
    east.sh(&format!(
        "dta ceremony reshare --abort; dta ceremony reshare {PLAN} --open"
    ))
    .ok();
    terminal.type_line("y");
    let ended = terminal.end();
    assert_eq!(ended.code, 6, "{ended:?}");
    assert_output_contains(
        ended.stdout,
        "the reshare has ended while this command was running",
    );
}

#[test]
fn a_handover_is_unfinished_until_the_hsm_has_destroyed_the_temporary_key() {
    let world = TestDeployment::new();
    let (mut east, init) = begin(&world, "--holder-pub ../home/ann.holder.pub");
    east.servers.clear();

    // Only the running authority goes through the gate, because the doctor compares the files.
    let file = east.root.join("etc/dta/east/authority.toml");
    let hsm = config::load::<authority::Config>(&file).unwrap().hsm_socket;
    let is_shut = filtering_socket(&hsm.with_extension("gate"), hsm, &["destroy-key"]);
    let edit = |how| format!("sed -i '/^hsm_socket/ {how}' {file:?}");
    east.sh(&edit("s/[.]sock/.gate/")).ok();
    east.start();
    east.sh(&edit("s/[.]gate/.sock/")).ok();

    east.sh(&init).failed(WAITING);
    take_share(&east, "ann", "").ok();
    assert_output_contains(
        east.sh(INIT).failed(5),
        "the temporary share is not void yet",
    );
    assert_output_contains(east.sh(ADD_CUSTOMER).failed(6), NOT_YET);

    // An unlock does not wait for the next retry.
    is_shut.store(false, Ordering::Relaxed);
    east.sh("dta lock; dta unlock --share ../home/*.share --holder-key ../home/ann.holder --passphrase-file ../pass").ok();
    assert_output_contains(east.sh(INIT).ok(), "the temporary share is void");
    east.sh(ADD_CUSTOMER).ok();
}

#[test]
fn an_unlock_by_email_neither_replaces_nor_removes_another_file() {
    let world = TestDeployment::new();
    let (east, init) = begin(&world, "--holder-pub ../home/ann.holder.pub");
    east.sh(&init).failed(WAITING);
    take_share(&east, "ann", "").ok();
    east.sh(&format!(
        "{INIT}; dta lock; echo mine >east-unlock-request.txt"
    ))
    .ok();

    assert_output_contains(
        east.sh(&init).failed(6),
        "exists, but is not a request to the holders",
    );
    east.sh(&format!(
        "dta unlock --share ../home/*.share --holder-key ../home/ann.holder --passphrase-file ../pass; {init}"
    ))
    .ok();
    assert_eq!(east.sh("cat east-unlock-request.txt").ok(), "mine\n");
}

#[test]
fn a_restore_shows_the_signed_date_of_a_backup() {
    let world = TestDeployment::new();
    let east = world.dta("east");
    let check = "dta restore ../copy --root . --check --without-hsm --json";
    east.sh("cp -a var/backups/dta/east ../copy").ok();
    let made = json(east.sh(check))["made"].clone();

    east.sh(r#"sed -i 's/"made": [0-9]*/"made": 4000000000/' ../copy/*.config; grep -q 4000000000 ../copy/*.config
               dta audit archive --log ../copy --out ../copy; rm ../copy/*.index"#)
        .ok();
    assert_eq!(json(east.sh(check))["made"], made);
}

#[test]
fn a_repeated_init_compares_its_flags_with_the_current_holders() {
    let world = TestDeployment::new();
    let mut east = world.dta("east");
    east.sh(&format!(
        "dta holder new heir --dir .. --passphrase-file ../pass
         dta reshare --root . --yes --remove east --add ../heir.holder.pub --share ../east-shares/*.share {} \
           --holder-key ../heir.holder --passphrase-file ../pass",
        east.holder()
    ))
    .ok();

    let init = |east: &DeployedMachine, flags: &str| {
        east.sh(&format!("cd ..; dta init east --root east --json {flags}"))
    };
    assert_eq!(
        json(init(&east, "--holder-pub heir.holder.pub --m 1"))["changed"],
        false
    );
    assert_eq!(
        json(init(&east, "--monitor-caller 127.0.0.9"))["changed"],
        true
    );
    for flags in [
        "--m 2",
        "--domain-pub heir.holder.pub",
        "--approver-pub heir.holder.pub",
        "--new-holder east",
    ] {
        assert_output_contains(
            init(&east, flags).failed(6),
            "only a reshare changes the holders",
        );
    }

    // The state answers while the authority is down.
    east.servers.clear();
    assert_output_contains(
        init(&east, "--holder-pub east.holder.pub").failed(6),
        "this D-TA does not match --holder-pub or --new-holder; 1 of 1 holders unlock it: heir",
    );
}
