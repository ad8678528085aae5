//! From two D-TAs to a group, and one member in the place of another.

use std::process::Stdio;

use cli_support::confirmation::Question;

use super::*;
use crate::common::consent::assert_unanswered;
use crate::common::pty::{Pty, PtyOptions};

/// The words of the split, as the login's operator reads them out.
fn words_in(printed: &str) -> String {
    let lines = printed
        .lines()
        .skip_while(|line| !line.starts_with("split "));
    Vec::from_iter(lines.skip(1).take(2).map(str::trim)).join(" ")
}

fn own_words(member: &DeployedMachine, customer: &str) -> String {
    json(member.sh(&format!("dta customer join {customer} --show --json")))["own_words"]
        .as_str()
        .unwrap()
        .to_owned()
}

/// Each operator hears the others, and joins with a holder. Returns once `change` has finished and all have ended.
fn join(login: &DeployedMachine, change: &str, members: &[&DeployedMachine]) -> String {
    join_as("localhost", login, change, members)
}

pub(super) fn join_as(
    customer: &str,
    login: &DeployedMachine,
    change: &str,
    members: &[&DeployedMachine],
) -> String {
    let begun = login.sh(&format!("{change} --no-wait"));
    let words = words_in(&begun.stdout);
    begun.failed(WAITING);
    let heard = Vec::from_iter(
        members
            .iter()
            .map(|one| format!("--fingerprint '{}={}' ", one.name, own_words(one, customer))),
    );
    let joining = members.iter().enumerate().map(|(at, member)| {
        let others = heard.iter().enumerate().filter(|(other, _)| *other != at);
        let others = String::from_iter(others.map(|(_, flag)| flag.as_str()));
        let line = format!(
            "dta customer join {customer} --wait --words '{words}' {others} {}",
            member.holder()
        );
        member
            .script(&line)
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .spawn()
            .unwrap()
    });
    let joining = Vec::from_iter(joining);
    if login
        .root
        .join("var/backups/dta-login/login/last-copy")
        .exists()
    {
        assert_output_contains(login.sh(change).failed(WAITING), "has been copied off-site");
        assert_unanswered(
            &login.sh("dta login change --root ."),
            Question::FinishSplit,
        );
        assert_output_contains(
            login.sh(&change.replace(" --yes", "")).failed(2),
            "pass --yes",
        );
        login.sh("dta backup copied --root .").ok();
    }
    let printed = login.sh(change).ok();
    assert_output_contains(login.findings("backup"), "ok: ");
    for one in joining {
        assert_output_contains(
            CommandOutput::from(one.wait_with_output().unwrap()).ok(),
            "This D-TA has its threshold share",
        );
    }
    printed
}

#[test]
fn a_third_d_ta_makes_a_group_and_a_fourth_replaces_a_lost_member() {
    let world = TestDeployment::new();
    let east = world.dta("east");
    let west = world.dta("west");
    let login = world.login(&[&east, &west]);
    let request = fs::read_to_string(world.path().join("login.request")).unwrap();
    assert_eq!(login.sh("dta login request --root .").ok(), request);
    // As for a login that `dta setup` has made.
    assert_eq!(
        login
            .sh("rm etc/dta/login/request.txt; dta login request --root .")
            .ok(),
        request
    );
    let north = world.dta("north");
    north.answer();

    let change = "dta login change ../north.answer --root .";
    let unasked = login.sh(change);
    assert_output_contains(&unasked.stdout, "Any 2 of the D-TAs will be enough");
    assert_unanswered(&unasked, Question::TrustChangedDtas);
    let change = format!("{change} --yes");
    login.sh("cp -a var/backups/dta-login/login ../before").ok();
    assert_output_contains(
        join(&login, &change, &[&east, &west, &north]),
        "are east, west, north, and it needs any 2 of them",
    );
    assert_output_contains(login.sh(&change).ok(), "it needs any 2 of them");
    login
        .sh("dta request server-share --out old --config etc/dta/login/customer.toml.old")
        .failed(4);
    let mut stale = world.machine("stale", "login");
    stale
        .sh("dta restore ../before --root . --recovery-key ../recovery-key --yes")
        .failed(WAITING);
    stale.servers.push(ServerProcess::start(
        stale.script("exec \"$0\" verifier --config etc/dta/login/verifier.toml"),
        &stale.root.join("verifier.log"),
    ));
    assert_output_contains(
        stale.findings("restore"),
        "run the same `dta restore` again",
    );
    wait_for("the old pins", || {
        stale.findings("D-TA").contains("from before a key split")
    });
    drop((stale, west));
    login.log_in("kim").ok();
    login.enrol("add", "bob");

    login.sh("dta backup copied --root .").ok();
    let south = world.dta("south");
    south.answer();
    let replace =
        |old: &str| format!("dta login change ../south.answer --remove {old} --root . --yes");
    assert_output_contains(
        login.sh(&replace("wset")).failed(2),
        "the members are east, west, north",
    );
    assert_output_contains(
        join(&login, &replace("west"), &[&east, &north, &south]),
        "are east, north, south",
    );
    login.sh(&replace("west")).ok();
    // The login's newest backup knows the group, and south's has its part.
    drop(east);
    login.lose();
    let mut login = world.machine("login2", "login");
    let restore = "dta restore ../login-kept/folder --root . --recovery-key ../recovery-key --yes";
    login.sh(restore).failed(WAITING);
    login.start();
    login.sh(restore).ok();
    login.sh("dta login acknowledge --root . --yes").ok();
    login.log_in("bob").ok();
    login.enrol("add", "eve");
}

#[test]
fn three_answers_make_a_group_at_once_and_an_operator_joins_only_those_whose_fingerprints_were_heard()
 {
    let world = TestDeployment::new();
    let [east, west, north] = ["east", "west", "north"].map(|name| world.dta(name));
    let (mut login, begin) = world.login_to_be(&[&east, &west, &north]);
    assert_output_contains(
        login.sh(&format!("{begin} --threshold 4")).failed(2),
        "at most the number of answer files",
    );
    login.sh(&begin).failed(WAITING);
    login.start();
    assert_output_contains(
        login.sh(&begin).ok(),
        "To form the group, run `dta login change --threshold 2`",
    );
    let begin = format!("{begin} --threshold 2");
    let words = words_in(&login.sh(&format!("{begin} --no-wait")).stdout);

    let [own, of_west, of_north] = [&east, &west, &north].map(|one| own_words(one, "localhost"));
    let join_with = |heard: &str| {
        east.sh(&format!(
            "dta customer join localhost --words '{words}' {heard}"
        ))
    };
    assert_output_contains(
        join_with(&format!("--fingerprint 'west={of_west}'")).failed(2),
        "pass --fingerprint or --party",
    );
    assert_output_contains(
        join_with(&format!("--fingerprint 'west={words}'")).failed(4),
        "no member in the split proposal has the fingerprint of west",
    );
    assert_output_contains(
        join_with(&format!("--fingerprint 'west={own}'")).failed(4),
        "this is the fingerprint of east",
    );
    let socket = east.root.join("run/dta/east/operator.sock");
    let place = PtyOptions {
        directory: &east.root,
        environment: &[("DTA_SOCKET", socket.to_str().unwrap())],
        term: "dumb",
    };
    let mut attended = Pty::start(place, "customer join localhost");
    attended.expect(&Vec::from_iter(own.split(' ').take(6)).join(" "));
    for (name, typed) in [
        ("west", &of_west),
        ("north", &of_west),
        ("north", &of_north),
    ] {
        attended
            .answer("Name of other party", name)
            .answer("from its operator (first 12 words): ", typed);
    }
    attended
        .expect("north, customer localhost")
        .answer("from the customer (first 12 words): ", &words);
    attended.answer("here to sign? [y/N] ", "n");
    assert_eq!(attended.end().code, 0);

    // A site that copies its backups stops before the finish, so the repeated command must ask.
    login.sh("dta backup copied --root .").ok();
    assert_output_contains(
        join(&login, &begin, &[&east, &west, &north]),
        "Give this invitation only to kim",
    );
    assert_eq!(login.status()["spare"], 1);
    assert_output_contains(
        login
            .sh(&begin.replace("--threshold 2", "--threshold 3"))
            .failed(6),
        "dta login change --threshold 3",
    );
}
