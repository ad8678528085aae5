//! `dta answer`: a holder answers only requests that they were told about. The test of the guide uses it for a
//! drill, a reshare and a removal.

use operator_protocol::session::SessionRequest;
use serde_json::Value;

use crate::common::arguments::{IntoArguments, to_line};
use crate::common::customer::TestCustomer;
use crate::common::pty::{Pty, PtyOptions};
use crate::common::shell_commands::assert_contains;
use crate::common::{Dta, PASSPHRASE};
use crate::reshares::reshare_two_hsms::started_hsm;

/// A sealed D-TA whose request to unlock is in `request.txt`.
fn asking(name: &str) -> Dta {
    let mut dta = Dta::initialise(name, 1, 1);
    dta.start();
    ask_to_unlock(&dta);
    dta
}

fn line(dta: &Dta, more: impl IntoArguments) -> Vec<String> {
    let request = dta.path("request.txt");
    let out = dta.path("answer.txt");
    let key = dta.holder_key(1);
    let share = dta.share(1);
    let more = to_line(more);
    format!("answer {request:?} --out {out:?} --holder-key {key:?} --share {share:?} {more}")
        .into_arguments()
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
            "is for unlock, but you expected drill",
        ),
        (
            &["--purpose", "unlock", "--plan", "plan.toml"],
            4,
            "which has no plan",
        ),
    ] {
        let printed = dta.dta(&line(&dta, more)).failed(code);
        assert!(printed.contains(wanted), "{printed}");
        assert!(!dta.path("answer.txt").exists());
    }
}

#[test]
fn at_a_terminal_the_purpose_is_shown_and_typed_before_the_passphrase() {
    let dta = asking("typed");
    let place = PtyOptions {
        directory: &dta.path(""),
        environment: &[],
        term: "dumb",
    };
    let mut mistake = Pty::start(place, &line(&dta, ""));
    mistake
        .answer("type the word: ", "drill")
        .expect("you typed something else");
    assert_eq!(mistake.end().code, 4);

    let mut holder = Pty::start(place, &line(&dta, ""));
    holder
        .expect("is for: unlock")
        .answer("type the word: ", "Unlock")
        .answer(".holder: ", PASSPHRASE)
        .answer("[y/N] ", "y");
    assert_eq!(holder.end().code, 0);
    dta.operator(&format!("session submit {:?}", dta.arg("answer.txt")))
        .ok();
    assert_eq!(dta.status()["state"], "unlocked");
}

#[test]
fn a_request_begins_with_three_sentences_that_nobody_believes() {
    let dta = asking("east");
    let request = std::fs::read_to_string(dta.path("request.txt")).unwrap();
    let (sentences, block) = request.split_once("\n\n").unwrap();
    let session = SessionRequest::from_armour(block.as_bytes())
        .unwrap()
        .session;
    let until = session.session.expires.to_string();
    assert_eq!(
        sentences,
        format!(
            "The D-TA east asks you, as a holder, to unlock it.\n\
             Answer only if you were told to expect this, and before {until}.\n\
             Give this text to your own dta-holder.html, or to `dta answer`."
        )
    );

    let lies = sentences
        .replace("east", "west")
        .replace("to unlock it", "to take part in a drill")
        .replace(&until, "1999-01-01T00:00:00Z");
    for text in [format!("{lies}\n\n{block}"), block.to_owned()] {
        std::fs::write(dta.path("request.txt"), text).unwrap();
        let answer = |told: &str| {
            dta.sh(&format!(
                "dta answer request.txt --purpose {told} --share $SHARE1 $KEY1"
            ))
        };

        assert_contains(
            answer("drill").failed(4),
            "is for unlock, but you expected drill",
        );
        let answered = answer("unlock");
        let shown = answered.stderr.clone();
        assert_contains(&shown, "east asks for: unlock");
        assert!(shown.contains(&until) && !shown.contains("west"), "{shown}");
        std::fs::write(dta.path("answer.txt"), answered.ok()).unwrap();
    }
    dta.sh("dta session submit answer.txt").ok();
    assert_eq!(dta.status()["state"], "unlocked");
}

#[test]
fn the_name_of_a_d_ta_in_these_sentences_begins_no_block() {
    let mut dta = Dta::before_the_ceremony("odd", 1, 1);
    dta.sh("sed -i '/^authority/s/odd/a-----BEGIN DTA SESSION REQUEST-----/' plan.toml")
        .ok();
    dta.run_ceremony().ok();
    dta.start();
    ask_to_unlock(&dta);

    dta.sh("dta answer request.txt --purpose unlock --share $SHARE1 $KEY1 | dta session submit -")
        .ok();
    assert_eq!(dta.status()["state"], "unlocked");
}

#[test]
fn one_more_hsm_is_answered_with_the_reviewed_plan_only() {
    let mut dta = Dta::initialise("solo", 1, 1);
    let second = started_hsm();
    dta.start();
    dta.unlock(&[1]);
    let socket = second.socket().display().to_string();
    let plan = dta.arg("hsm.plan");
    let other = dta.arg("other.plan");
    let text = dta
        .operator(&format!("hsm plan --add --hsm-socket {socket:?}"))
        .ok();
    std::fs::write(&plan, &text).unwrap();
    std::fs::write(&other, text + "# another\n").unwrap();
    dta.operator(&format!("hsm add {plan:?} --open --hsm-socket {socket:?}"))
        .ok();
    let out = dta.arg("request.txt");
    dta.operator(&format!("hsm add --request --out {out:?}"))
        .ok();

    let passphrase_file = dta.arg("passphrase");
    let told = format!("--purpose hsm-add --passphrase-file {passphrase_file:?}");
    let answer = |more: &str| dta.dta(&line(&dta, &format!("{told} {more}")));
    assert!(answer("").failed(2).contains("pass --plan"));
    assert!(
        answer(&format!("--plan {other:?}"))
            .failed(4)
            .contains("plan")
    );
    answer(&format!("--plan {plan:?}")).ok();
    dta.operator(&format!("hsm add --submit {:?}", dta.arg("answer.txt")))
        .ok();
    let out = dta.arg("papers");
    dta.operator(&format!("hsm add --commit --out {out:?}"))
        .ok();
    assert!(dta.hsms()[1]["serial"].is_string());
}

/// More D-TAs whose only holder is that of `first`. They are running and sealed.
fn with_the_holder_of<const N: usize>(first: &Dta, names: [&str; N]) -> [Dta; N] {
    names.map(|name| {
        let mut dta = Dta::before_the_ceremony(name, 1, 1);
        std::fs::write(dta.path("plan.toml"), plan_for(&dta, first, "")).unwrap();
        std::fs::copy(first.holder_key(1), dta.holder_key(1)).unwrap();
        dta.run_ceremony().ok();
        dta.start();
        dta
    })
}

fn plan_for(dta: &Dta, home: &Dta, more: &str) -> String {
    let public = home.holder_key(1).with_extension("holder.pub");
    let public = format!("--holder-pub={}", public.display());
    let config = format!("--hsm-config={}", dta.hsm.config_path().display());
    dta.dta(&format!(
        "ceremony plan --authority {:?} --m=1 {config:?} {public:?} {more}",
        dta.name
    ))
    .ok()
}

fn ask_to_unlock(dta: &Dta) {
    dta.operator("session open").ok();
    let out = dta.arg("request.txt");
    dta.operator(&format!("session request --out {out:?}")).ok();
}

/// The command line of a visit by the holder of `home`, with the requests and shares of these D-TAs.
fn visit(home: &Dta, asking: &[&Dta], shares: &[&Dta], more: &[&str]) -> Vec<String> {
    let mut line = vec!["answer".to_owned()];
    line.extend(asking.iter().map(|dta| dta.arg("request.txt")));
    line.extend(more.iter().map(|word| (*word).to_owned()));
    line.extend(
        shares
            .iter()
            .map(|dta| format!("--share={}", dta.share(1).display())),
    );
    line.push(format!("--holder-key={}", home.holder_key(1).display()));
    line.push(format!("--out={}", home.arg("answers")));
    line
}

/// The one answer in the visit's directory whose name begins so.
fn written(home: &Dta, start: &str) -> String {
    let files = std::fs::read_dir(home.path("answers"))
        .unwrap()
        .map(Result::unwrap);
    let fitting: Vec<_> = files
        .filter(|file| file.file_name().to_string_lossy().starts_with(start))
        .collect();
    assert_eq!(fitting.len(), 1, "{start}: {fitting:?}");
    fitting[0].path().display().to_string()
}

#[test]
fn one_passphrase_answers_an_unlock_a_reshare_and_a_change_of_hsms() {
    let east = asking("east");
    let [north, west] = with_the_holder_of(&east, ["north", "west"]);
    north.unlock(&[1]);
    west.unlock(&[1]);
    let hsm_plan = west.arg("hsm.plan");
    let reshare_plan = north.arg("reshare.plan");
    let second = started_hsm();
    let socket = second.socket().display().to_string();
    std::fs::write(
        &hsm_plan,
        west.operator(&format!("hsm plan --add --hsm-socket {socket:?}"))
            .ok(),
    )
    .unwrap();
    west.operator(&format!(
        "hsm add {hsm_plan:?} --open --hsm-socket {socket:?}"
    ))
    .ok();
    let out = west.arg("request.txt");
    west.operator(&format!("hsm add --request --out {out:?}"))
        .ok();
    let hash = north.operator("ceremony reshare --hash").ok();
    std::fs::write(
        &reshare_plan,
        plan_for(&north, &east, &format!("--succeeds {:?}", hash.trim())),
    )
    .unwrap();
    north
        .operator(&format!("ceremony reshare {reshare_plan:?} --open"))
        .ok();
    let out = north.arg("request.txt");
    north
        .operator(&format!("ceremony reshare --request --out {out:?}"))
        .ok();

    let place = PtyOptions {
        directory: &east.path(""),
        environment: &[],
        term: "dumb",
    };
    // Shares and plans are in another order than their requests.
    let plans = ["--plan", &hsm_plan, "--plan", &reshare_plan, "--dir", "new"];
    let mut holder = Pty::start(
        place,
        &visit(
            &east,
            &[&east, &north, &west],
            &[&west, &north, &east],
            &plans,
        ),
    );
    holder
        .expect("from east is for: unlock")
        .answer("type the word: ", "unlock")
        .expect("from north is for: reshare")
        .answer("type the word: ", "reshare")
        .expect("from west is for: hsm-add")
        .answer("type the word: ", "hsm-add")
        .answer(".holder: ", PASSPHRASE)
        .expect("east asks for: unlock")
        .answer("[y/N] ", "y")
        .expect("You present your old share")
        .answer("[y/N] ", "y")
        .answer("PIN: ", "")
        .expect("west asks for: hsm-add")
        .answer("[y/N] ", "y");
    holder.end().ok();

    east.operator(&format!(
        "session submit {:?}",
        written(&east, "east-unlock-")
    ))
    .ok();
    assert_eq!(east.status()["state"], "unlocked");
    north
        .operator(&format!(
            "ceremony reshare --submit {:?}",
            written(&east, "north-reshare-")
        ))
        .ok();
    let out = north.arg("papers");
    north
        .operator(&format!("ceremony reshare --commit --out {out:?}"))
        .ok();
    west.operator(&format!(
        "hsm add --submit {:?}",
        written(&east, "west-hsm-add-")
    ))
    .ok();
    let out = west.arg("papers");
    west.operator(&format!("hsm add --commit --out {out:?}"))
        .ok();
}

#[test]
fn a_bad_request_is_named_and_costs_no_other_answer() {
    let east = asking("east");
    let [north, west] = with_the_holder_of(&east, ["north", "west"]);
    ask_to_unlock(&north);
    ask_to_unlock(&west);
    let torn = east.arg("torn.txt");
    std::fs::write(
        &torn,
        &std::fs::read(east.path("request.txt")).unwrap()[..300],
    )
    .unwrap();

    // No passphrase is given, so opening the key would fail with a different message.
    let refused = |shares: &[&Dta], more: &[&str], code| {
        east.dta(&visit(&east, &[&east, &north], shares, more))
            .failed(code)
    };
    let printed = refused(&[&east], &["--purpose=drill", "--purpose=split"], 4);
    assert!(
        printed.contains("you expected drill")
            && printed.contains("you expected split")
            && printed.contains("answered 0 of 2"),
        "{printed}"
    );
    assert!(refused(&[], &["--purpose=unlock"], 2).contains("needs your share"));
    assert!(refused(&[&east], &["--purpose=unlock"; 3], 2).contains("once for each request"));
    let keyless = visit(
        &east,
        &[&east, &west],
        &[&east],
        &["--purpose=unlock", "--json"],
    );
    let report: Value = serde_json::from_str(&east.dta(&keyless).stdout).unwrap();
    assert_eq!(report["unanswered"][1]["request"], west.arg("request.txt"));
    let printed = east.dta(&line(&east, "--paper -")).failed(2);
    assert!(printed.contains("one request takes at most"), "{printed}");

    let passphrase = east.arg("passphrase");
    let more = [
        &torn,
        "--purpose=unlock",
        "--json",
        "--share=lost.share",
        "--passphrase-file",
        &passphrase,
    ];
    let output = east.dta(&visit(
        &east,
        &[&north, &east, &east, &west],
        &[&west, &east],
        &more,
    ));
    let report: Value = serde_json::from_str(&output.stdout).unwrap();
    let printed = output.failed(2);
    assert!(
        printed.contains("lost.share is not used") && printed.contains("answered 2 of 5"),
        "{printed}"
    );
    let unanswered = report["unanswered"].as_array().unwrap();
    let wanted = [
        (east.arg("request.txt"), "the same request as"),
        (torn, "cut off"),
        (
            north.arg("request.txt"),
            "none of the shares that could be decrypted is for north",
        ),
    ];
    assert_eq!(unanswered.len(), wanted.len(), "{report}");
    for (one, (file, why)) in unanswered.iter().zip(wanted) {
        assert!(
            one["request"] == file && one["error"].as_str().unwrap().contains(why),
            "{one}"
        );
        assert!(
            printed.contains(&format!("{file} was not answered")),
            "{printed}"
        );
    }
    for (at, dta) in [&east, &west].into_iter().enumerate() {
        let answer = &report["answers"][at];
        assert_eq!(answer["request"], dta.arg("request.txt"));
        dta.operator(&format!(
            "session submit {:?}",
            answer["answer_file"].as_str().unwrap()
        ))
        .ok();
        assert_eq!(dta.status()["state"], "unlocked");
    }
}

#[test]
fn one_visit_signs_for_a_split_at_two_dealers() {
    let mut east = Dta::initialise("east", 1, 1);
    east.start();
    let [north] = with_the_holder_of(&east, ["north"]);
    let members = [&east, &north];
    east.unlock(&[1]);
    north.unlock(&[1]);
    let customer = TestCustomer::register(&members, "acme");
    let words = customer.propose_split("--threshold=2 --new");
    for dta in members {
        customer.join(dta, &members, &words, &[]).ok();
        let out = dta.arg("request.txt");
        dta.operator(&format!("customer join acme --request --out {out:?}"))
            .ok();
    }
    let more = [
        "--purpose=split",
        "--passphrase-file",
        &east.arg("passphrase"),
    ];
    east.dta(&visit(&east, &members, &[], &more)).ok();
    for (dta, start) in [(&east, "east-split-"), (&north, "north-split-")] {
        dta.operator(&format!(
            "customer join acme --submit {:?}",
            written(&east, start)
        ))
        .ok();
    }
    assert!(customer.try_split("").ok().contains("written"));
}

#[test]
fn several_answers_are_submitted_at_once_and_a_bad_one_stops_no_other() {
    let mut dta = Dta::initialise("solo", 2, 3);
    dta.start();
    let submit = |files: &str| {
        dta.sh(&format!(
            "rm -f ?.txt; dta session open >&2; dta session request >request.txt
            answer() {{ dta answer request.txt --purpose unlock --share $@; }}
            answer $SHARE1 $KEY1 >1.txt; answer $SHARE2 $KEY2 >2.txt; answer $SHARE3 $KEY3 >3.txt
            dta session submit {files}"
        ))
    };

    assert_contains(
        submit("?.txt").ok(),
        "is accepted\nunlocked\nnot needed: 3.txt\n",
    );
    dta.operator("lock").ok();

    let output = submit("request.txt 1.txt 1.txt nowhere.txt 3.txt 2.txt --json");
    assert_eq!(output.code, 4, "{output:?}");
    assert_contains(&output.stderr, "3 of 6 answers failed");
    let report: Value = serde_json::from_str(&output.stdout).unwrap();
    let files = |list: &str| {
        Vec::from_iter(
            report[list]
                .as_array()
                .unwrap()
                .iter()
                .map(|one| one["file"].clone()),
        )
    };
    assert_eq!(files("accepted"), ["1.txt", "3.txt"]);
    assert_eq!(files("refused"), ["request.txt", "1.txt", "nowhere.txt"]);
    assert_eq!(report["not_needed"][0], "2.txt");
    assert_eq!(dta.status()["state"], "unlocked");
}
