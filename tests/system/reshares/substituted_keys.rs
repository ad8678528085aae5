//! The operator writes keys of his own into a plan, under true names. `ceremony` has the walk over every field.

use std::collections::BTreeSet;
use std::fs;

use ceremony::keys::{HolderSecrets, Passphrase, sharefile};
use holder::ReviewLine;
use operator_protocol::armour::ArmourKind;
use serde_json::Value;

use crate::common::fingerprints::{FINGERPRINT_PROMPT, entry_for, fingerprint_flags};
use crate::common::page_driver::{AnswerTask, NativePageDriver};
use crate::common::process::CommandOutput;
use crate::common::shell_commands::assert_contains;
use crate::common::{Dta, PASSPHRASE};
use crate::guides::{read_guide, sh_blocks};

/// The true people's keys are in the D-TA's folder, and the operator's are in `own`.
const SHORTHANDS: &str = r#"
key() { echo --holder-key $1.holder --passphrase-file passphrase; }
member() { dta holder inspect $1.holder.pub --json | sed -E "s/.*\"$2\":\"([^\"]*)\".*/\1/"; }
plan() {
  dta ceremony plan --authority east --m 1 --hsm-config $HSM --succeeds $(dta ceremony reshare --hash) \
    --holder-pub holders/east-holder-1.holder.pub --holder-pub dave.holder.pub "$@" >reshare.toml
}
approvers() { echo --approver-pub $1/xena.holder.pub --approver-pub $1/yves.holder.pub; }
approve() { rm -f *.approval; for name in xena yves; do dta ceremony approve reshare.toml $(key $1/$name) --out .; done; }
steal() { sed -i s/$(member dave recipient)/$(member own/dave recipient)/ reshare.toml; }
open() { rm -f request.txt; dta ceremony reshare reshare.toml --open "$@"; dta ceremony reshare --request --out request.txt; }
answer() { dta answer request.txt --purpose reshare --plan reshare.toml --dir taken "$@"; }
consent() { answer --share $SHARE1 $KEY1 --out consent.txt "$@"; }
"#;

const CONFIRMED_FINGERPRINT_ARGS: &str = r#"--fingerprint "Dave =$(member dave words)" --fingerprint "xena=$(member xena approver_words)" \
    --fingerprint "yves=$(member yves approver_words)""#;

fn unlocked_dta(m: u8) -> Dta {
    let mut dta = Dta::initialise("east", m, m);
    dta.start();
    dta.unlock(&Vec::from_iter(1..=m));
    dta.sh(
        "mkdir own; for name in dave xena yves; do for dir in . own; do
          dta holder new $name --dir $dir --passphrase-file passphrase
        done; done",
    )
    .ok();
    dta
}

fn sh(dta: &Dta, script: &str) -> CommandOutput {
    dta.sh(&format!("{SHORTHANDS}{script}"))
}

fn flat(text: &str) -> String {
    Vec::from_iter(text.split_whitespace()).join(" ")
}

/// The first holder consents in the page, and hears these true people.
fn consent_task(dta: &Dta, names: &[&str]) -> AnswerTask {
    let people = names.iter().flat_map(|name| dta.roles_of(name));
    AnswerTask {
        plan: Some(dta.path("reshare.toml")),
        confirmed_fingerprints: people.map(|person| entry_for(&person)).collect(),
        ..AnswerTask::new(
            "reshare",
            dta.path("request.txt"),
            dta.holder_key(1),
            Some(dta.share(1)),
        )
    }
}

#[test]
fn both_tools_refuse_a_false_recipient_and_false_approvers_and_then_take_the_true_plan() {
    let dta = unlocked_dta(1);
    let page = &mut NativePageDriver::default();
    let task = consent_task(&dta, &["dave", "xena", "yves"]);

    for (plan, whose) in [
        ("plan $(approvers own); approve own", "xena as an approver"),
        ("plan $(approvers .); steal; approve .", "dave as a holder"),
    ] {
        sh(
            &dta,
            &format!("{plan}; open --approval .; dta ceremony reshare --abort"),
        )
        .ok();
        let misfit = format!("does not match the key that the plan lists for {whose}");
        assert_contains(
            sh(
                &dta,
                &format!("consent --waive dave {CONFIRMED_FINGERPRINT_ARGS}"),
            )
            .failed(4),
            &misfit,
        );
        assert_contains(task.read(page).unwrap_err().text, &misfit);
    }

    // Dave needs no words to notice it.
    let not_his = "encrypts the new share of dave to somebody else's key";
    assert_contains(sh(&dta, "answer $(key dave)").failed(4), not_his);
    let of_dave = AnswerTask {
        key: dta.path("dave.holder"),
        share: None,
        ..task
    };
    assert_contains(of_dave.read(page).unwrap_err().text, not_his);

    sh(&dta, "plan $(approvers .); approve .; open --approval .").ok();
    assert_contains(
        sh(&dta, r#"consent --fingerprint "dave=$(member dave words)""#).failed(2),
        "the fingerprint of xena as an approver, yves as an approver is missing",
    );
    let unchecked = flat(&sh(&dta, "consent").failed(2));
    assert_contains(&unchecked, "the fingerprint of dave as a holder, xena");
    assert_contains(&unchecked, "pass --fingerprint NAME=WORDS");
    let in_person =
        "dta ceremony reshare reshare.toml --out new --share $SHARE1 $KEY1 $(key own/dave)";
    assert_contains(
        flat(&sh(&dta, in_person).failed(2)),
        "the fingerprint of dave as a holder, xena",
    );
    for file in ["consent.txt", "taken", "dave.holder.seen"] {
        assert!(!dta.path(file).exists(), "{file}");
    }

    let checked = sh(
        &dta,
        &format!(
            "consent {CONFIRMED_FINGERPRINT_ARGS} 2>&1; answer $(key dave) --out dave.txt 2>&1"
        ),
    )
    .ok();
    assert!(!checked.contains("warning: "), "{checked}");
    dta.sh(
        "for file in consent dave; do dta ceremony reshare --submit $file.txt; done
        dta ceremony reshare --commit --out reshare",
    )
    .ok();
}

#[test]
fn another_key_under_a_persons_name_is_noticed_by_that_person_and_by_a_fingerprint_that_nobody_needs()
 {
    let dta = unlocked_dta(1);
    sh(&dta, "plan; open").ok();
    assert_contains(
        sh(&dta, "answer $(key own/dave)").failed(4),
        "the plan lists a different key under the name dave",
    );

    let contradicting = format!(
        r#"consent {CONFIRMED_FINGERPRINT_ARGS} --fingerprint "east-holder-1=$(member xena words)""#
    );
    assert_contains(
        sh(&dta, &contradicting).failed(4),
        "does not match the key that the plan lists for east-holder-1",
    );
}

#[test]
fn at_a_terminal_a_mistyped_fingerprint_is_asked_for_again_and_the_right_one_is_never_shown() {
    let dta = unlocked_dta(1);
    sh(&dta, "plan; open").ok();
    let line = format!(
        "answer request.txt --purpose reshare --plan reshare.toml --out consent.txt --holder-key {} --share {}",
        dta.key_name(1),
        dta.ceremony_file(".share")
    );
    let begin = || {
        let mut terminal = dta.on_terminal("vt100", &Vec::from_iter(line.split(' ')));
        terminal.answer("Passphrase for", PASSPHRASE);
        terminal
    };
    let [words, as_an_approver] = dta.roles_of("dave").map(|person| person.fingerprint());

    let mut terminal = begin();
    terminal.answer(FINGERPRINT_PROMPT, "No");
    let output = terminal.end();
    assert_eq!(output.code, 4, "{output:?}");
    assert_contains(&output.stdout, "your key signed nothing");

    let mut terminal = begin();
    for (typed, error) in [
        ("", "but you gave 0"),
        (
            "one two three for five six",
            "word 4 is not on the word list",
        ),
        (as_an_approver.as_str(), "does not match"),
    ] {
        terminal.answer(FINGERPRINT_PROMPT, typed).expect(error);
    }
    terminal.answer(FINGERPRINT_PROMPT, &words.to_uppercase().replace(' ', ", "));
    terminal.agree().answer("PIN:", "");
    assert!(!flat(&terminal.end().ok()).contains(&words));
    dta.sh("dta ceremony reshare --submit consent.txt").ok();
}

#[test]
fn what_gives_power_stands_at_the_top() {
    let dta = unlocked_dta(2);
    sh(&dta, "dta holder new Jörg --passphrase-file passphrase
        plan $(approvers .) --domain-m 1 --domain-pub Jörg.holder.pub; approve .; open --approval .").ok();
    let task = AnswerTask {
        waived: vec!["dave".to_owned()],
        checkpoint_file: Some(dta.holder_key(1).with_added_extension("seen")),
        ..consent_task(&dta, &["dave", "Jörg", "xena", "yves"])
    };
    let page = &mut NativePageDriver::default();
    let shown = task.read(page).unwrap().text;
    assert!(!shown.contains("Nothing has changed"), "{shown}");

    // Only the request's purpose stands above the notes.
    let lines = &page.session.screen().lines;
    let is_note = |line: &ReviewLine, start: &str| matches!(line, ReviewLine::Note { text } if text.starts_with(start));
    let notes = [
        "FEWER people are needed to unlock the D-TA: 1 instead of 2.",
        "dave JOINS",
        "east-holder-2 LEAVES",
        "A NEW RECOVERY QUORUM is created: any 1 of Jörg can read ALL",
        "Jörg JOINS",
        "dave gets a share without taking part.",
        "The approvers: any 2 of xena, yves",
    ];
    for (at, note) in (2..).zip(notes) {
        assert!(is_note(&lines[at], note), "{note}: {lines:#?}");
    }

    let next = "dta ceremony reshare reshare.toml --out new --share $SHARE1 --share $SHARE2 $KEY1 $KEY2 $(key dave) $(key Jörg) \
          $(read_out approver_words {xena,yves}.holder.pub)
        plan $(approvers .); approve .; open --approval .; answer $(key dave) 2>&1";
    assert_contains(
        flat(&sh(&dta, next).ok()),
        "note: The recovery quorum is unchanged: any 1 of Jörg can read ALL",
    );
}

#[test]
fn a_holder_without_a_share_records_nothing_until_her_new_share_fits() {
    let dta = unlocked_dta(1);
    let request = || -> Value {
        sh(&dta, "plan; open; dta ceremony reshare --abort").ok();
        let text = fs::read(dta.path("request.txt")).unwrap();
        serde_json::from_slice(&ArmourKind::ReshareRequest.read(&text).unwrap()).unwrap()
    };
    let mut mixed = request();
    mixed["shares"] = request()["shares"].take();
    let text = ArmourKind::ReshareRequest.write(mixed.to_string().as_bytes());
    fs::write(dta.path("request.txt"), text).unwrap();

    assert_contains(
        sh(&dta, "answer $(key dave)").failed(4),
        "does not match the new manifest",
    );
    assert!(!dta.path("dave.holder.seen.dealt").exists());

    sh(&dta, "open; answer $(key dave)").ok();
    assert_contains(dta.sh("cat dave.holder.seen").ok(), r#""authorities":{}"#);
    assert_contains(
        dta.sh("cat dave.holder.seen.dealt").ok(),
        dta.authority_id(),
    );
}

#[test]
fn the_advisory_finds_a_theft_that_a_later_reshare_has_hidden() {
    let dta = unlocked_dta(1);
    reshare_without_dave(&dta, "plan $(approvers own); steal; approve own");

    // The operator reads Dave's share, and seals it again.
    let passphrase = Passphrase::from_file(&dta.path("passphrase")).unwrap();
    let [thief, dave] = ["own/dave.holder", "dave.holder"]
        .map(|file| HolderSecrets::open(&dta.path(file), &passphrase).unwrap());
    dta.sh("mv 2/*-dave-*.share stolen.share").ok();
    let read = sharefile::open(&dta.path("stolen.share"), &thief).unwrap();
    sharefile::write(&dta.path("2"), 1, read.share(), &dave.public().recipient).unwrap();

    let drill = reshare_again_and_drill(&dta);
    assert_contains(
        &drill,
        "note: Your unlock share of epoch 2 was encrypted to a key that is NOT YOURS",
    );
    assert_eq!(follow_the_advisory(&dta, &drill), ["dave", "xena", "yves"]);

    // With a later manifest beside it, an earlier ceremony does not pass for the last.
    let verify = |number: u8| {
        let line = format!(
            "cd checker; dta ceremony verify --transcript transcript-{number}.json --plan plan-{number}.toml --json \
             --manifest=manifest{{,-2,-3}}.json"
        );
        serde_json::from_str::<Value>(&dta.sh(&line).ok()).unwrap()["manifest_hash"].take()
    };
    assert_ne!(verify(2), verify(3));

    // The true plan does not pass for the one that was carried out.
    sh(
        &dta,
        "sed -i s/$(member own/dave recipient)/$(member dave recipient)/ checker/records/2-*/plan.toml",
    )
    .ok();
    assert_contains(dta.sh(&advisory("## 1.")).failed(4), "plan");
}

#[test]
fn the_advisory_finds_nothing_at_an_honest_instance() {
    let dta = unlocked_dta(1);
    reshare_without_dave(&dta, "plan $(approvers .); approve .");

    let drill = reshare_again_and_drill(&dta);
    assert!(!drill.contains("NOT YOURS"), "{drill}");
    assert_eq!(follow_the_advisory(&dta, &drill), [""; 0]);
}

/// The holder takes the fingerprints from the operator, and so checks as little as release 0.6.0 did.
fn reshare_without_dave(dta: &Dta, plan: &str) {
    sh(dta, plan).ok();
    let fingerprints = fingerprint_flags(&dta.path("reshare.toml")).join(" ");
    sh(dta, &format!(
        "dta ceremony reshare reshare.toml --approval . --out 2 --share $SHARE1 $KEY1 --waive dave {fingerprints}
        mv reshare.toml plan-2.toml"
    )).ok();
}

/// Dave consents to a reshare with true keys. Returns his screen in the drill that follows.
fn reshare_again_and_drill(dta: &Dta) -> String {
    sh(dta, &format!(
        "plan $(approvers .); approve .
        for name in xena yves; do dta ceremony approve reshare.toml $(key own/$name) --out own; done
        dta ceremony reshare reshare.toml --approval . --approval own --out 3 --share 2/*-2-2-1.share $(key dave) $KEY1 {CONFIRMED_FINGERPRINT_ARGS}
        mv reshare.toml plan-3.toml
        dta backup --out east.backup
        dta ceremony drill --minutes 60 --backup east.backup; dta ceremony drill --request drill.txt"
    )).ok();

    let drill = "dta answer drill.txt --purpose drill --own-copy --share 3/*-dave-*.share $(key dave) --out dave.txt 2>&1
        dta ceremony drill --submit dave.txt";
    let shown = flat(&sh(dta, drill).ok());
    assert_contains(&shown, "The drill succeeded");
    shown
}

/// The commands of one step of the manual's check.
fn advisory(heading: &str) -> String {
    let page = read_guide("reference/ceremonies/substituted-keys.md");
    let (_, rest) = page.split_once(heading).unwrap();
    format!(
        "cd checker\n{}",
        sh_blocks(rest.split("\n#").next().unwrap())
    )
}

/// Returns the names under which a plan has other words than that person's own file.
fn follow_the_advisory(dta: &Dta, drill: &str) -> Vec<String> {
    dta.sh("mkdir -p checker/people; cp -r state/records plan*.toml {out,2,3}/*.json checker; cp *.pub holders/*.pub checker/people").ok();

    let verified = dta.sh(&advisory("## 1.")).ok();
    let (_, manifest) = drill.split_once(" manifest ").unwrap();
    assert_contains(verified, &manifest[..64]);

    let printed = dta.sh(&advisory("## 2.")).ok();
    let (people, plans) = printed.split_once("no mistakes").unwrap();
    let lines = Vec::from_iter(plans.lines());

    let mut compared = 0;
    let mut false_keys = BTreeSet::new();
    for [numbered, words] in lines.array_windows() {
        let first = numbered.split_whitespace().next().unwrap_or_default();
        if !numbered.starts_with(' ') || first.parse::<u8>().is_err() {
            continue;
        }
        let name = numbered.split_whitespace().last().unwrap();
        let mut files = people.split("public file of holder ");
        let own = files.find(|file| file.starts_with(name)).unwrap();

        compared += 1;
        if !own.contains(words.trim()) {
            false_keys.insert(name.to_owned());
        }
    }
    assert_eq!(compared, 9, "the founder, and four people in each reshare");
    Vec::from_iter(false_keys)
}

/// Takes the settings from guide/ceremonies/overview.md.
#[test]
fn an_operator_without_root_leads_an_unlock_and_a_reshare_by_email() {
    let mut dta = unlocked_dta(1);
    dta.sh("echo 'operator_users = [\"47110\"]' >>authority.toml")
        .ok();
    dta.authority.as_mut().unwrap().terminate();
    dta.start_authority();

    // Other users may have no access to the checkout.
    let script = r#"
        install -t . "$(command -v dta)"; chmod 711 .; chgrp 47110 operator.sock
        mkdir desk; cp dave.holder.pub desk
        (grep -v ^token_serial $HSM; grep ^token_serial plan.toml) >desk/hsm.toml
        olga() { chown -R 47110 desk; (cd desk; setpriv --reuid 47110 --regid 47110 --clear-groups ../dta "$@"); }

        olga session open
        olga session request | dta answer - --purpose unlock --share $SHARE1 $KEY1 --out desk/unlock.txt
        olga session submit unlock.txt

        olga ceremony plan --authority east --m 1 --holder-pub dave.holder.pub --hsm-config hsm.toml \
          --succeeds $(olga ceremony reshare --hash) >reshare.toml
        cp reshare.toml desk; olga ceremony reshare reshare.toml --open
        olga ceremony reshare --request --out request.txt; cp desk/request.txt .
        consent --fingerprint "dave=$(member dave words)"; olga ceremony reshare --submit - <consent.txt
        answer $(key dave) | olga ceremony reshare --submit -
        olga ceremony reshare --commit --out reshare
        olga backup --out east.backup"#;
    sh(&dta, script).ok();
    assert_eq!(dta.status()["set"]["epoch"], 2);
}
