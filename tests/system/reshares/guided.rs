//! `dta reshare`. The operator works in `desk`, and the holders have their own copies of the plan outside it.
//! `maintenance::resharing` kills the command.

use crate::common::fingerprints::entry_for;
use crate::common::page_driver::{AnswerTask, NativePageDriver, PageDriver, picked, typed};
use crate::common::process::CommandOutput;
use crate::common::pty::{Pty, PtyOptions};
use crate::common::shell_commands::assert_contains;
use crate::common::{Dta, PASSPHRASE};

/// The exit code of a run that waits for people.
const WAITING: i32 = 6;
const REPLACE: &str = "reshare --remove east-holder-2 --add ../dave.holder.pub";

const SHORTHANDS: &str = r#"
key() { echo --holder-key $1.holder --passphrase-file passphrase; }
reshare() { (cd desk; dta reshare "$@"); }
review() { cp desk/east-reshare-${1:-2}.toml reviewed.toml; }
approve() { for name; do dta ceremony approve reviewed.toml $(key $name) --out desk; done; }
answer() { dta answer desk/*-request.txt --purpose reshare --plan reviewed.toml --dir taken --out desk/$1.txt $(everybody) "${@:2}"; }
everybody() { read_out words {dave,erin}.holder.pub; read_out approver_words {xena,yves}.holder.pub; }
all_answer() { answer one$1 --share $SHARE1 $KEY1; answer three$1 --share $SHARE3 $KEY3; answer dave$1 $(key dave); }
"#;

fn sh(dta: &Dta, script: &str) -> CommandOutput {
    dta.sh(&format!("{SHORTHANDS}{script}"))
}

/// All that a command has printed before it exited with `code`, on one line.
#[track_caller]
fn said(dta: &Dta, script: &str, code: i32) -> String {
    let output = sh(dta, script);
    assert_eq!(output.code, code, "{output:?}");
    Vec::from_iter((output.stdout + &output.stderr).split_whitespace()).join(" ")
}

/// A 2-of-3 D-TA without approvers, whose plan is on the desk.
fn east() -> Dta {
    let dta = Dta::unlocked("east");
    dta.sh("mkdir desk; cp plan.toml desk; for name in dave erin xena yves; do dta holder new $name --passphrase-file passphrase; done")
        .ok();
    dta
}

/// The first run of a reshare that also brings in approvers.
fn begin_with_approvers(dta: &Dta) -> String {
    let approvers = "--approver-pub ../xena.holder.pub --approver-pub ../yves.holder.pub";
    said(dta, &format!("{REPLACE} {approvers}"), WAITING)
}

#[track_caller]
fn assert_set(dta: &Dta, epoch: u32, holders: &[&str]) {
    let set = &dta.status()["set"];
    assert_eq!(
        (&set["epoch"], &set["holders"]),
        (&epoch.into(), &holders.into())
    );
}

const BEFORE: [&str; 3] = ["east-holder-1", "east-holder-2", "east-holder-3"];
const AFTER: [&str; 3] = ["east-holder-1", "east-holder-3", "dave"];

#[test]
fn three_runs_replace_a_holder_among_people_who_have_only_the_page() {
    let dta = east();
    let page = &mut NativePageDriver::default();
    let first = begin_with_approvers(&dta);
    assert_contains(
        &first,
        "2 of 3 as before; joining: dave; leaving: east-holder-2",
    );
    assert_contains(&first, "send east-reshare-2.toml to xena, yves");

    sh(&dta, "review").ok();
    for name in ["xena", "yves"] {
        page.begin("Approve a plan");
        let entries = [
            (
                "The plan that you reviewed",
                picked(dta.path("reviewed.toml")),
            ),
            ("Your key file", picked(dta.path(&format!("{name}.holder")))),
            ("Your passphrase", typed(PASSPHRASE)),
        ];
        page.submit(&entries).unwrap();
        page.submit(&[]).unwrap();
        page.save("your approval", &dta.path("desk"));
    }
    let second = said(&dta, "reshare", WAITING);
    assert_contains(
        &second,
        "east-holder-1, east-holder-3, dave must take their new share",
    );
    assert_contains(&second, "dta answer east-reshare-2-request.txt");

    let mut new_shares = Vec::new();
    for (key, share) in [
        (dta.holder_key(1), Some(dta.share(1))),
        (dta.holder_key(3), Some(dta.share(3))),
        (dta.path("dave.holder"), None),
    ] {
        let people = ["dave", "xena", "yves"]
            .into_iter()
            .flat_map(|name| dta.roles_of(name));
        let task = AnswerTask {
            plan: Some(dta.path("reviewed.toml")),
            confirmed_fingerprints: people.map(|person| entry_for(&person)).collect(),
            ..AnswerTask::new(
                "reshare",
                dta.path("desk/east-reshare-2-request.txt"),
                key,
                share,
            )
        };
        let saved = task.answer(page).unwrap();
        dta.sh(&format!("mv {:?} desk", saved.answer)).ok();
        new_shares.extend(saved.new_shares);
    }

    assert_contains(said(&dta, "reshare", 2), "pass --yes");
    assert_set(&dta, 1, &BEFORE);
    assert_contains(
        said(&dta, "reshare --yes", 0),
        "From now on 2 of 3 holders unlock it",
    );
    assert_set(&dta, 2, &AFTER);

    let [one, _, dave] = &new_shares[..] else {
        panic!("{new_shares:?}")
    };
    sh(&dta, &format!(
        "dta ceremony verify --transcript desk/east-reshare-2/transcript-2.json --plan reviewed.toml \
           --manifest out/manifest.json --manifest desk/east-reshare-2/manifest-2.json
         dta lock; dta unlock --share {one:?} $KEY1; dta unlock --share {dave:?} $(key dave)"
    ))
    .ok();
    assert_eq!(dta.status()["state"], "unlocked");

    // One run too many begins nothing.
    assert_contains(said(&dta, "reshare", 0), "is already done");
    assert_contains(
        said(&dta, &format!("{REPLACE} --yes"), 0),
        "is already done",
    );

    // The next reshare keeps the approvers, and takes no other plan's word for who they are.
    let doctored = "sed 's/^name = \"xena\"/name = \"eve\"/' reviewed.toml >desk/doctored.toml; \
                    mv desk/*/received/*.approval desk; reshare --m 3";
    let next = said(&dta, doctored, WAITING);
    assert_contains(&next, "3 of 3 instead of 2 of 3; joining: nobody");
    assert_contains(
        &next,
        "waiting: the plan needs 2 approvals, from xena, yves",
    );
    assert!(!next.contains("not counted"), "{next}");
}

#[test]
fn one_run_calls_the_holders_to_the_keyboard_and_asks_before_the_commit() {
    let dta = east();
    let socket = dta.arg("operator.sock");
    let arguments = [
        "reshare",
        "--remove",
        "east-holder-2",
        "--add",
        "dave.holder.pub",
        "--socket",
        &socket,
    ];
    let mut terminal = dta.on_terminal("vt100", &arguments[..]);
    terminal.answer("at this keyboard? [y/N]", "y");

    for number in [1, 3] {
        terminal.answer("Key file (", &dta.key_name(number));
        terminal.answer("Passphrase for", PASSPHRASE);
        terminal.expect("Share file: ");
        terminal.confirm_fingerprints(&dta).agree();
        terminal.answer("PIN:", "").answer("Press Enter", "");
    }
    terminal.answer("Key file (", "dave.holder");
    terminal.answer("Passphrase for", PASSPHRASE);
    terminal
        .agree()
        .answer("PIN:", "")
        .answer("Press Enter", "");

    terminal.expect("Consented: east-holder-1, east-holder-3");
    terminal.answer("stop working. [y/N]", "n");
    assert_eq!(terminal.end().code, 4);
    assert_set(&dta, 1, &BEFORE);

    let mut terminal = dta.on_terminal("vt100", &arguments[..]);
    terminal.answer("stop working. [y/N]", "y");
    assert_contains(terminal.end().ok(), "unlock share 3 of dave");
    assert_set(&dta, 2, &AFTER);
}

#[test]
fn a_reshare_that_is_swapped_while_the_question_is_open_is_not_committed() {
    let dta = east();
    said(&dta, REPLACE, WAITING);
    sh(&dta, "review; all_answer; mkdir other; cp plan.toml other").ok();
    said(&dta, "reshare", 2);

    let place = PtyOptions {
        directory: &dta.path("desk"),
        environment: &[],
        term: "dumb",
    };
    let mut terminal = Pty::start(
        place,
        &format!("reshare --socket {:?}", dta.arg("operator.sock")),
    );
    terminal.expect("stop working. [y/N]");

    // Another operator brings a reshare for erin as far as its commit.
    let other = "dta ceremony reshare --abort; mv desk first; mv other desk; rm taken/*
                 reshare --remove east-holder-2 --add ../erin.holder.pub || test $? = 6
                 review; answer one --share $SHARE1 $KEY1; answer three --share $SHARE3 $KEY3; answer erin $(key erin)
                 reshare || test $? = 2";
    sh(&dta, other).ok();

    terminal.type_line("y");
    let ended = terminal.end();
    assert_eq!(ended.code, 6, "{ended:?}");
    assert_contains(
        ended.stdout,
        "the reshare has ended while this command was running",
    );
    assert_set(&dta, 1, &BEFORE);

    sh(&dta, "reshare --yes").ok();
    assert_set(&dta, 2, &["east-holder-1", "east-holder-3", "erin"]);
}

#[test]
fn a_plan_that_is_swapped_after_its_approval_or_its_request_gets_nowhere() {
    let dta = east();
    begin_with_approvers(&dta);
    sh(&dta, "review; approve xena yves").ok();

    let swap = "sed -i 's/^name = \"dave\"/name = \"erin\"/' desk/east-reshare-2.toml";
    let restore = "cp reviewed.toml desk/east-reshare-2.toml";
    assert_contains(
        said(&dta, &format!("{swap}; reshare"), WAITING),
        "xena approved a different plan",
    );
    assert_contains(
        said(&dta, "dta ceremony reshare --show", 4),
        "no reshare is open",
    );

    // The operator can strike the approvers from his own copy, but not from the holders'.
    let strike = format!(
        "{restore}; sed -i '/^.approval.$/,/^.hsm.$/{{/^.hsm.$/!d}}' desk/east-reshare-2.toml; reshare"
    );
    assert_contains(
        said(&dta, &strike, WAITING),
        "waiting: not enough holders have answered",
    );
    assert_contains(
        said(&dta, "answer one --share $SHARE1 $KEY1", 4),
        "the authority has a different plan",
    );

    said(
        &dta,
        &format!("reshare --cancel; {restore}; reshare"),
        WAITING,
    );
    let swapped = said(&dta, &format!("all_answer; {swap}; reshare --yes"), 6);
    assert_contains(swapped, "is not the plan of the open reshare");
    assert_set(&dta, 1, &BEFORE);

    // Answers to the reviewed plan do not carry over to another.
    let other = said(
        &dta,
        "reshare --cancel; reshare --add ../erin.holder.pub --yes",
        WAITING,
    );
    assert_contains(other, "not counted: one.txt: it answers an earlier request");
    assert_set(&dta, 1, &BEFORE);
}

#[test]
fn damaged_repeated_and_foreign_files_do_not_count_and_hold_nothing_up() {
    let dta = east();
    begin_with_approvers(&dta);
    let waiting = said(
        &dta,
        "review; approve xena; cp desk/*-xena.approval desk/twice.approval; echo junk >desk/junk.approval
         mkfifo desk/pipe.txt; touch desk/-; reshare",
        WAITING,
    );
    assert_contains(&waiting, "not counted: junk.approval: the line");
    assert_contains(&waiting, "each approver counts only once");
    assert_contains(&waiting, "needs 1 approval, from yves");

    // An email program has renamed the other approval.
    let renamed = "approve yves; mv desk/*-yves.approval desk/attachment.txt; reshare";
    assert_contains(said(&dta, renamed, WAITING), "must consent");
    let waiting = said(
        &dta,
        "all_answer; cp desk/one.txt desk/again.txt; mv desk/three.txt .; head -n 4 three.txt >desk/cut.txt; reshare --yes",
        WAITING,
    );
    assert_contains(
        &waiting,
        "not counted: cut.txt: the end of the block is missing",
    );
    assert_contains(&waiting, "1 of east-holder-2, east-holder-3 must consent");

    let waiting = said(
        &dta,
        r"cd desk; echo %PDF-1.7 >scan.pdf; echo %PDF-1.7 >handbook.pdf; touch -d 2001-01-01 handbook.pdf
          { printf '\320\317\021\340'; iconv -t UTF-16LE ../three.txt; } >RE.msg; touch -d 2001-01-01 RE.msg
          { echo '<html>'; sed 's/$/<br>/' ../three.txt; } >RE.htm
          tail -n 3 ../three.txt >end.txt; sed 's/RESHARE/SESSION/' ../three.txt >unlock.txt
          cp ../three.txt .three; touch Answer.txt; mkdir answers; echo hello >notes.txt
          cp unlock.txt last-night.txt; touch -d 2001-01-01 last-night.txt
          cd ..; reshare --yes",
        WAITING,
    );
    for line in [
        "scan.pdf: it is a PDF document",
        "RE.msg: it is an office document",
        "RE.htm: it is a web page",
        "end.txt: the line `-----BEGIN DTA RESHARE ANSWER-----` is missing",
        "unlock.txt: this is an answer, but a reshare answer is expected",
        ".three: its name is hidden",
        "Answer.txt: the line",
        "answers: it is not a file",
    ] {
        assert_contains(&waiting, &format!("not counted: {line}"));
    }
    for other in [
        "handbook.pdf",
        "notes.txt",
        "last-night.txt",
        "east-reshare-2",
        "plan.toml",
    ] {
        assert!(
            !waiting.contains(&format!("not counted: {other}")),
            "{waiting}"
        );
    }

    said(
        &dta,
        "sed 's/^/> /; s/$/\\r/' three.txt >'desk/Re: reshare.eml'; reshare --yes",
        0,
    );
    assert_set(&dta, 2, &AFTER);
}

#[test]
fn after_a_restart_the_approvals_count_and_the_holders_answer_again() {
    let mut dta = east();
    begin_with_approvers(&dta);
    said(&dta, "review; approve xena yves; reshare", WAITING);
    sh(&dta, "all_answer").ok();

    dta.authority.take().unwrap().kill();
    dta.start_authority();
    assert_contains(
        said(&dta, "reshare --yes", 3),
        "`dta unlock` and their old shares",
    );
    dta.unlock(&[1, 2]);

    let again = said(&dta, "reshare --yes", WAITING);
    assert_contains(&again, "the earlier request has ended");
    let void = sh(&dta, "ls taken/*-dave-* | sed 's/.*-dave-//'").ok();
    assert_contains(
        &again,
        &format!("Such a share has {void:.8} in its file name."),
    );
    assert_contains(
        &again,
        "not counted: dave.txt: it answers an earlier request",
    );
    said(&dta, "all_answer 2; reshare --yes", 0);
    assert_set(&dta, 2, &AFTER);

    // The D-TA keeps the records of both ceremonies, and no other file.
    let listing = "cd state/records; find . -type f | sed -E 's/-?[0-9a-f]{16}//g' | LC_ALL=C sort";
    assert_eq!(
        said(&dta, listing, 0),
        "./1/manifest.json ./1/plan.toml ./1/transcript.json \
         ./2/.approval ./2/.approval ./2/manifest.json ./2/plan.toml ./2/transcript.json"
    );
    let verify = "mkdir -p empty; cd empty; dta ceremony verify";
    let verified = said(&dta, verify, 0);
    assert_contains(&verified, "The ceremony of manifest 2:");
    assert_eq!(
        said(&dta, &format!("{verify} --transcript ../state/records"), 0),
        verified
    );

    for (damage, refusal) in [
        ("rm -r copy/1-*", "the transcript of manifest 1 is missing"),
        (
            "echo '#' >>$(echo copy/2-*)/plan.toml",
            "manifest 2 do not verify",
        ),
        (
            "cp copy/1-*/{plan.toml,transcript.json} copy/2-*",
            "those of another ceremony",
        ),
    ] {
        let script = format!(
            "rm -rf copy; cp -r state/records copy; {damage}; dta ceremony verify --transcript copy"
        );
        assert_contains(said(&dta, &script, 4), refusal);
    }

    // Release 0.10.0 left the documents with the operator, where the first command that needs them finds them.
    sh(&dta, "mv state/records before").ok();
    assert_contains(said(&dta, verify, 4), "of manifest 1, 2 is missing");
    said(
        &dta,
        "dta ceremony verify; diff -r -x '*.approval' before state/records",
        0,
    );
    let next = said(&dta, "cd empty; dta reshare --yes", WAITING);
    assert_contains(next, "send east-reshare-3.toml to xena, yves");
}

#[test]
fn a_mistake_in_the_flags_is_named_and_leaves_no_file() {
    let dta = east();
    for (flags, message) in [
        (
            "--remove ben",
            "\"ben\" is not one of the holders who unlock this D-TA: east-holder-1, ",
        ),
        (
            "--remove east-holder-1 --remove east-holder-1",
            "--remove names east-holder-1 twice",
        ),
        (
            "--add ../dave.holder.pub --add ../dave.holder.pub",
            "--add names dave twice",
        ),
        (
            "--remove east-holder-1 --remove east-holder-2",
            "would have 1 holder, but need 2",
        ),
        (
            "--remove east-holder-1",
            "would need 2 of 2 holders and has no recovery quorum",
        ),
        ("--m 4", "would have 3 holders, but need 4"),
        (
            "--approver-pub ../xena.holder.pub",
            "nobody may approve alone",
        ),
        (
            "--add ../xena.holder.pub --approver-pub ../xena.holder.pub --approver-pub ../yves.holder.pub",
            "these people do not make a valid plan",
        ),
    ] {
        assert_contains(said(&dta, &format!("reshare {flags}"), 2), message);
    }
    assert_contains(
        said(&dta, "reshare --add ../holders/east-holder-1.holder.pub", 6),
        "east-holder-1 is a holder already",
    );
    assert_contains(
        said(&dta, "reshare --cancel", 6),
        "no reshare is in progress",
    );
    assert_contains(
        said(&dta, "rm -r desk/plan.toml state/records; reshare", 2),
        "pass --last-plan FILE",
    );
    assert_contains(
        said(&dta, "dta lock; reshare --last-plan ../plan.toml", 3),
        "`dta unlock`",
    );
    assert_eq!(sh(&dta, "ls -A desk").ok(), "");

    dta.unlock(&[1, 2]);
    let on_purpose = "reshare --last-plan ../plan.toml --remove east-holder-1 --m 2";
    assert_contains(said(&dta, on_purpose, WAITING), "2 of 2 instead of 2 of 3");
}

#[test]
fn other_flags_or_another_directory_get_a_way_out() {
    let dta = east();
    said(&dta, REPLACE, WAITING);
    said(&dta, REPLACE, WAITING);

    let differing = said(
        &dta,
        "reshare --remove east-holder-3 --add ../dave.holder.pub",
        6,
    );
    assert_contains(
        &differing,
        "these flags differ from the reshare that is in progress",
    );
    assert_contains(&differing, "`dta reshare --cancel`");
    assert_contains(
        said(&dta, "dta reshare", 6),
        "continue in the directory where it began",
    );

    assert_contains(
        said(&dta, "reshare --cancel", 0),
        "the shares of epoch 1 stay valid. Holders destroy only a share of epoch 2.",
    );
    let report = sh(
        &dta,
        "reshare --json --domain-m 1 --domain-pub ../erin.holder.pub || test $? = 6",
    )
    .ok();
    let report: serde_json::Value = serde_json::from_str(report.lines().next().unwrap()).unwrap();
    assert_eq!(
        report["names"],
        serde_json::json!([BEFORE[0], BEFORE[1], BEFORE[2], "erin"])
    );

    // The recovery quorum is replaced, a holder is excused, and the unlock set stays.
    let here = "dta reshare --yes --share ../$SHARE1 --share ../$SHARE3 --waive east-holder-2 \
        $(for key in holders/east-holder-{1,3} erin; do echo --holder-key ../$key.holder --passphrase-file ../passphrase; done)";
    let done = said(&dta, &format!("cd desk; {here}"), 0);
    assert_contains(&done, "Excused from confirming: east-holder-2");
    assert_contains(&done, "unlock share 2 of east-holder-2");
    assert_set(&dta, 2, &BEFORE);
}

#[test]
fn a_second_run_in_the_same_directory_is_refused() {
    let dta = east();
    let lock = std::fs::File::open(dta.path("desk")).unwrap();
    lock.lock().unwrap();

    assert_contains(said(&dta, REPLACE, 6), "another `dta reshare` is running");
    assert_eq!(sh(&dta, "ls -A desk").ok(), "plan.toml\n");
}
