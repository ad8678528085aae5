//! The guided way to a login, under a test directory. `tests/package/tutorial.sh` follows it under systemd.

use std::fs;
use std::io::{BufRead, BufReader};
use std::net::TcpListener;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Command, Stdio};

use rustix::process::{Pid, Signal, kill_process_group};
use serde_json::Value;

use crate::common::process::{CommandOutput, ServerProcess, free_port, wait_for};
use crate::common::pty::{Pty, PtyOptions};
use crate::common::{PASSPHRASE, write_private};
use crate::instances::install::{command, run_line};

pub const WAITING: i32 = 6;
const SCRIPTED: &str = "--softhsm --self-signed --root . --yes --passphrase-file pass";

/// Does what systemd would.
pub fn start(root: &Path, name: &str, roles: [&str; 3]) -> [ServerProcess; 3] {
    roles.map(|role| {
        // Other tests have the usual ports.
        let file = root.join(format!("etc/dta/{name}/{role}.toml"));
        let text = fs::read_to_string(&file).unwrap();
        fs::write(
            &file,
            text.replace("\nmonitor_listen", "\n# monitor_listen"),
        )
        .unwrap();
        let line = format!("{role} --config {}", file.display());
        let mut start = command(root, &line);
        start.env("SOFTHSM2_CONF", file.with_file_name("softhsm2.conf"));
        let mut server = ServerProcess::start(start, &root.join(format!("{name}-{role}")));
        if role != "console" {
            server.wait_until("answering", || {
                run_line(root, &format!("ping {line}")).code == 0
            });
        }
        server
    })
}

fn start_dta(root: &Path, name: &str) -> [ServerProcess; 3] {
    start(root, name, ["hsm", "authority", "proxy"])
}

fn directory() -> tempfile::TempDir {
    let directory = tempfile::tempdir().unwrap();
    write_private(&directory.path().join("pass"), PASSPHRASE);
    directory
}

/// An unlocked trial with one holder.
fn trial(root: &Path, name: &str) -> [ServerProcess; 3] {
    let port = free_port();
    let found = format!(
        "init {name} --public-authority localhost:{port} {SCRIPTED} --new-holder {name}-ann"
    );
    let stopped = run_line(root, &found);
    assert!(stopped.stdout.contains("TRIAL: SoftHSM2"), "{stopped:?}");
    assert!(
        stopped
            .failed(WAITING)
            .contains("start them, and run the same command again")
    );
    let servers = start_dta(root, name);
    assert_eq!(
        json(run_line(root, &format!("{found} --json")))["trial"],
        true
    );
    servers
}

pub fn json(output: CommandOutput) -> Value {
    serde_json::from_str(&output.ok()).unwrap()
}

/// Quoted, wrapped anew, and with Windows line ends.
fn forwarded(text: &str) -> String {
    let lines = text.lines().flat_map(|line| match line.starts_with('-') {
        true => vec![line.as_bytes()],
        false => line.as_bytes().chunks(50).collect(),
    });
    let quoted = lines.map(|line| format!("> {}\r\n", str::from_utf8(line).unwrap()));
    format!(
        "Hello,\r\n\r\n{}\r\n-- \r\nKim\r\n",
        String::from_iter(quoted)
    )
}

#[test]
fn eight_commands_lead_to_a_person_at_an_application_and_each_can_be_repeated() {
    let directory = directory();
    let root = directory.path();
    let dta = |line: &str| run_line(root, line);
    let [_east, west] = ["east", "west"].map(|name| trial(root, name));

    let renamed = dta("init east --root . --public-authority localhost").failed(6);
    assert!(renamed.contains("is set up for localhost:"), "{renamed}");

    let issuer = format!("https://localhost:{}", free_port());
    let ask = format!("login request {issuer} --root .");
    let request = dta(&ask).ok();
    assert_eq!(dta(&ask).ok(), request);
    let other = dta("login request https://other.example --root .").failed(6);
    assert!(
        other.contains(&format!("a different request, for {issuer}")),
        "{other}"
    );
    fs::write(root.join("request"), forwarded(&request)).unwrap();

    let accept = |name: &str, more: &str| {
        dta(&format!(
            "customer accept --socket run/dta/{name}/operator.sock {more}"
        ))
    };
    let shown = accept("east", "request").failed(2);
    assert!(
        shown.contains(&issuer) && shown.contains("pass --yes"),
        "{shown}"
    );
    assert!(!dta("customer list").ok().contains("localhost"));
    for name in ["east", "west"] {
        let answer = accept(name, "request --yes").ok();
        assert_eq!(accept(name, "request").ok(), answer);
        fs::write(root.join(name), forwarded(&answer)).unwrap();
    }
    let policy = || dta("customer policy show localhost").ok();
    assert!(policy().contains("permit_window_days = 7"));
    // As if it had been killed between its two changes.
    fs::write(
        root.join("policy"),
        "permit_window_days = 2\nrequire_sealed = ['server-share']",
    )
    .unwrap();
    dta("customer policy set localhost --file policy").ok();
    accept("east", "request --yes").ok();
    assert!(policy().contains("permit_window_days = 7"));
    assert!(
        accept("east", "east")
            .failed(4)
            .contains("but a login service's request is expected")
    );

    dta("login request https://localhost --instance second --root . >second").ok();
    assert!(accept("east", "second --yes").failed(6).contains("--name"));
    accept("east", "second --yes --name second >foreign").ok();

    let refusal = accept("east", "second --yes").failed(6);
    assert!(
        refusal.contains("belongs to the customer second"),
        "{refusal}"
    );

    let console = format!("http://localhost:{}", free_port());
    let begin = |more: &str| {
        dta(&format!(
            "login start --root . --self-signed --admin alice --console {console} {more}"
        ))
    };
    for (more, code, printed) in [
        ("east --yes", 2, "--single-dta"),
        ("east east --yes", 4, "a second answer from the D-TA east"),
        (
            "foreign west --yes",
            4,
            "foreign is the answer to a different request",
        ),
        ("east request --yes", 4, "`dta customer accept`"),
        ("east west", 2, "pass --yes"),
    ] {
        let refusal = begin(more).failed(code);
        assert!(refusal.contains(printed), "{refusal}");
        assert!(!root.join("etc/dta/login/verifier.toml").exists());
    }
    let taken = TcpListener::bind(console.replace("http://localhost", "127.0.0.1")).unwrap();
    assert!(
        begin("east west --yes")
            .failed(6)
            .contains("another program listens")
    );
    drop(taken);
    let own = "--tls-cert etc/dta/east/tls.pem --tls-key etc/dta/east/tls.key";
    let refusal = dta(&format!(
        "login start east west --root . --admin alice --yes --console {console} {own}"
    ))
    .failed(2);
    assert!(
        refusal.contains("would not trust") && refusal.contains("--ca-file"),
        "{refusal}"
    );
    begin("east west --yes").failed(WAITING);
    // As if it had been killed before its last file.
    fs::remove_file(root.join("etc/dta/login/console.toml")).unwrap();
    begin("east west --yes").failed(WAITING);
    let [verifier, _portal, _console] = start(root, "login", ["verifier", "portal", "console"]);
    let config = "--config etc/dta/login/verifier.toml";
    wait_for("the lists", || dta(&format!("status {config}")).code == 0);
    let lost = begin("east west").ok();
    let invitation = json(begin("east west --json"))["invitation"].take();
    let invitation = invitation.as_str().unwrap();
    assert!(lost.contains(&format!("\n  {issuer}/")) && !lost.contains(invitation));

    fs::write(root.join("alice"), invitation).unwrap();
    dta(&format!("user add bob {config} >bob")).ok();
    write_private(&root.join("pin"), "904711");
    let device = |name: &str, line: &str| {
        dta(&format!(
            "device {line} --device {name}.device --pin-file pin"
        ))
    };
    for name in ["alice", "bob"] {
        device(
            name,
            &format!("enroll --invitation {name} --ca-file etc/dta/login/ca.pem"),
        )
        .ok();
    }
    let at_the_console = format!("login --at {console}/");
    assert!(
        device("alice", &at_the_console)
            .ok()
            .contains("Applications")
    );
    assert!(device("bob", &at_the_console).failed(4).contains("groups"));

    let port = free_port();
    let added = json(dta(&format!(
        "app add example --redirect http://localhost:{port}/ --json {config}"
    )));
    write_private(
        &root.join("secret"),
        added["client_secret"].as_str().unwrap(),
    );
    let example = format!(
        "app example --issuer {issuer} --port {port} --secret-file secret --ca-file etc/dta/login/ca.pem"
    );
    let mut example = ServerProcess::start(command(root, &example), &root.join("example"));
    example.wait_until("listening", || {
        std::net::TcpStream::connect(("localhost", port)).is_ok()
    });
    let page = device("bob", &format!("login --at http://localhost:{port}/")).ok();
    assert!(page.contains("bob"), "{page}");
    assert!(
        begin("east west")
            .ok()
            .contains("alice has enrolled already")
    );

    // A running login gets more days of permits, and keeps that request.
    let longer = dta("login request --permit-days 9 --root .");
    let advice = Vec::from_iter(longer.stderr.split_whitespace()).join(" ");
    assert!(
        advice.contains("unless you are only raising --permit-days"),
        "{advice}"
    );
    let longer = longer.ok();
    assert_eq!(dta(&ask).ok(), longer);
    fs::write(root.join("request"), longer).unwrap();
    for name in ["east", "west"] {
        accept(name, "request --yes").ok();
    }
    let in_eight_days = base::time::unix_seconds() + 8 * 86_400;
    verifier.signal(Signal::HUP);
    wait_for("nine days of permits", || {
        json(dta(&format!("status --json {config}")))["covered_until"].as_u64()
            > Some(in_eight_days)
    });

    // The console shows the deadline once a D-TA is down.
    drop(west);
    verifier.signal(Signal::HUP);
    let deadline = "00:00 UTC; sign-ins then fail";
    wait_for("the outage", || {
        dta(&format!("status {config}")).ok().contains(deadline)
    });
    let overview = device("alice", &at_the_console).ok();
    assert!(overview.contains(deadline), "{overview}");
}

/// A run of `dta` at a terminal.
fn attended(root: &Path, line: &str) -> Pty {
    let place = PtyOptions {
        directory: root,
        environment: &[
            ("HOME", root.to_str().unwrap()),
            ("DTA_SOCKET", "run/dta/east/operator.sock"),
        ],
        term: "dumb",
    };
    Pty::start(place, line)
}

/// Gives the login's request up, and writes another with the same key to the file `request`.
fn ask_anew(root: &Path, arguments: &str) {
    let _ = fs::remove_file(root.join("etc/dta/login/request.txt"));
    run_line(
        root,
        &format!("login request {arguments} --root . >request"),
    )
    .ok();
}

/// What the acceptance of a login service's request sets, beside its permit window.
const ALL_ENCRYPTED: &str = "require_sealed = ['client-share', 'time-permit', 'server-share']";

fn set_policy(root: &Path, text: &str) {
    fs::write(root.join("policy"), text).unwrap();
    run_line(root, "customer policy set shop --file policy").ok();
}

#[test]
fn a_customer_that_has_added_the_logins_key_does_not_pass_for_the_login() {
    let directory = directory();
    let root = directory.path();
    let dta = |line: &str| run_line(root, line);
    let _east = trial(root, "east");
    ask_anew(root, "https://a.example --customer shop");
    let openssl = |line: &str| {
        let mut openssl = Command::new("openssl");
        let output = openssl.args(line.split(' ')).current_dir(root).output();
        CommandOutput::from(output.unwrap()).ok()
    };
    openssl("genpkey -algorithm ed25519 -out other.key");
    openssl("pkey -in other.key -pubout -out other.pub");
    openssl("pkey -in etc/dta/login/customer.key -pubout -out login.pub");
    let added = json(dta("customer add shop --key other.pub --json"));
    let keyid = added["signing_keys"][0]["keyid"].as_str().unwrap();
    let roles = "--role enrol --role permit --role server-share --role revoke";
    dta(&format!(
        "customer key order shop --key login.pub {roles} --out order"
    ))
    .ok();
    openssl("pkeyutl -sign -rawin -inkey other.key -in order -out signature");
    let order = fs::read_to_string(root.join("order")).unwrap();
    let signature = hex::encode(fs::read(root.join("signature")).unwrap());
    let signed = format!("{order}signed-by {keyid}\nsignature {signature}\n");
    fs::write(root.join("signed"), signed).unwrap();
    dta("customer key add shop --signed-by signed").ok();
    // The request changes nothing that is in force, which would otherwise need no question.
    set_policy(root, &format!("permit_window_days = 7\n{ALL_ENCRYPTED}"));

    let unasked = dta("customer accept request");
    assert_eq!(unasked.stdout, "");
    let shown = unasked.failed(2);
    assert!(shown.contains("has other signing keys too"), "{shown}");
    assert!(shown.contains(keyid), "{shown}");
    dta("customer accept request --yes").ok();
    let again = dta("customer accept request");
    assert!(again.stderr.contains("Nothing was changed"), "{again:?}");
    assert!(again.stderr.contains(keyid), "{again:?}");
}

#[test]
fn a_changed_request_is_answered_only_after_its_difference_is_shown_and_accepted() {
    let directory = directory();
    let root = directory.path();
    let dta = |line: &str| run_line(root, line);
    let _east = trial(root, "east");
    let policy = || json(dta("customer policy show shop --json"));
    let accept = "customer accept request --name shop";
    ask_anew(root, "https://a.example --customer shop --permit-days 31");
    dta(&format!("{accept} --yes")).ok();
    set_policy(
        root,
        "permit_window_days = 31\nmax_batch = 7\nrequire_sealed = ['server-share']",
    );

    for (arguments, asked, before) in [
        (
            "https://a.example --customer shop --permit-days 31",
            "replies      always encrypted to the caller",
            "not always encrypted",
        ),
        (
            "https://a.example --customer shop --permit-days 1",
            "permits      for today only",
            "for up to 31 days, today included",
        ),
        (
            "https://b.example --customer shop --permit-days 1",
            "address      https://b.example",
            "https://a.example",
        ),
        (
            "https://b.example --customer mall --permit-days 1",
            "name         shop, although the request proposes mall",
            "shop",
        ),
    ] {
        ask_anew(root, arguments);
        let difference = format!("{asked}\n    currently  {before}\n");
        let in_force = policy();
        let unasked = dta(accept);
        assert_eq!(unasked.stdout, "");
        let shown = unasked.failed(2);
        assert!(shown.contains(&difference), "{shown}");
        assert_eq!(shown.matches("currently").count(), 1, "{shown}");

        let mut declined = attended(root, accept);
        declined.expect(asked).answer("[y/N] ", "n");
        let declined = declined.end();
        assert!(declined.code == 4 && !declined.stdout.contains("LOGIN ANSWER"));
        assert_eq!(policy(), in_force);

        let mut agreed = attended(root, accept);
        agreed.answer("[y/N] ", "y").expect("LOGIN ANSWER");
        assert_eq!(agreed.end().code, 0);
        assert!(dta(accept).stderr.contains("Nothing was changed"));
    }
    let granted = policy();
    assert_eq!(granted["permit_window_days"], 1);
    assert_eq!(granted["require_sealed"].as_array().unwrap().len(), 3);
    assert_eq!(granted["max_batch"], 7);

    // An earlier release kept no copy of the request. So the operator is asked again.
    fs::remove_file(root.join("etc/dta/east/shop.request")).unwrap();
    let repeated = dta(accept);
    assert!(repeated.stderr.contains("not on record"), "{repeated:?}");
    assert!(repeated.failed(2).contains("pass --yes"));
    let mut asked = attended(root, accept);
    asked.expect("not on record").answer("[y/N] ", "n");
    assert_eq!(asked.end().code, 4);

    fs::remove_file(root.join("etc/dta/login/customer.key")).unwrap();
    ask_anew(root, "https://b.example --customer mall --permit-days 1");
    let refusal = dta(&format!("{accept} --yes")).failed(6);
    assert!(refusal.contains("has a different signing key"), "{refusal}");
}

#[test]
fn a_request_that_the_d_ta_would_not_serve_gets_no_answer() {
    let directory = directory();
    let root = directory.path();
    let dta = |line: &str| run_line(root, line);
    let _east = trial(root, "east");
    let is_refused = |name: &str, why: &str| {
        let output = dta(&format!("customer accept request --name {name} --yes"));
        assert_eq!(output.stdout, "");
        let refusal = output.failed(6);
        assert!(refusal.contains(why), "{refusal}");
    };
    ask_anew(root, "https://a.example --customer shop");
    dta("customer accept request --yes").ok();

    dta("customer suspend shop").ok();
    is_refused("shop", "the customer shop is suspended");
    dta("customer resume shop").ok();
    set_policy(
        root,
        &format!("operations = ['client-share', 'server-share']\n{ALL_ENCRYPTED}"),
    );
    is_refused("shop", "forbids time-permit");
    let shop = json(dta("customer show shop --json"));
    let keyid = shop["signing_keys"][0]["keyid"].as_str().unwrap();
    dta(&format!("customer key revoke shop {keyid}")).ok();
    is_refused("shop", "is revoked");

    let key = "etc/dta/login/customer.key";
    fs::remove_file(root.join(key)).unwrap();
    ask_anew(root, "https://a.example --customer mall");
    let key = client::config::read_signing_key(&root.join(key)).unwrap();
    fs::write(root.join("mall.pub"), key.verifying_key().to_pem()).unwrap();
    dta("customer add mall --key mall.pub --role enrol").ok();
    is_refused("mall", "is missing the role permit");
}

#[test]
fn a_start_that_was_interrupted_invites_the_first_administrator_and_a_finished_one_nobody() {
    let directory = directory();
    let root = directory.path();
    let dta = |line: &str| run_line(root, line);
    let _dtas = ["east", "west"].map(|name| trial(root, name));
    ask_anew(root, &format!("http://localhost:{}", free_port()));
    for name in ["east", "west"] {
        let socket = format!("run/dta/{name}/operator.sock");
        dta(&format!(
            "customer accept request --yes --socket {socket} >{name}"
        ))
        .ok();
    }
    let flags = format!("--root . --console http://localhost:{}", free_port());
    let begin = format!("login start east west {flags}");
    dta(&format!("{begin} --admin alice --yes")).failed(WAITING);

    // As if it had been killed before its last file. West stays, so nobody may be asked whether east is all.
    fs::remove_file(root.join("etc/dta/login/console.toml")).unwrap();
    let mut resumed = attended(root, &format!("login start east --single-dta {flags}"));
    resumed.expect("already has its D-TAs").expect("west at");
    assert_eq!(resumed.end().code, WAITING);

    let _login = start(root, "login", ["verifier", "portal", "console"]);
    let user = |line: &str| dta(&format!("user {line} --config etc/dta/login/verifier.toml"));
    wait_for("the lists", || dta("status login --root .").code == 0);
    let mut last = attended(root, &begin);
    last.answer("first administrator: ", "alice")
        .expect("Give this invitation only to alice");
    assert_eq!(last.end().code, 0);

    let invites_nobody = || {
        let mut again = attended(root, &begin);
        again.expect("The login service is already set up, so nobody was invited");
        again.expect("dta user add NAME --group admins");
        assert_eq!(again.end().code, 0);
        let other = dta(&format!("{begin} --admin mallory --json"));
        assert!(other.stdout.contains(r#""invitation":null"#), "{other:?}");
        assert!(other.failed(6).contains("--admin can no longer be applied"));
        assert_eq!(json(user("list --json")).as_array().unwrap().len(), 1);
    };
    invites_nobody();
    // A login that is in use stays set up, even without an administrator.
    user("invite alice >invitation").ok();
    write_private(&root.join("pin"), "904711");
    dta("device enroll --invitation invitation --device alice.device --pin-file pin").ok();
    user("set alice --remove-group admins").ok();
    invites_nobody();
}

#[test]
fn an_initialisation_at_a_terminal_shows_its_plan_first_and_goes_on_where_it_stopped() {
    let directory = directory();
    let root = directory.path();
    for name in ["ann", "ben"] {
        run_line(root, &format!("holder new {name} --passphrase-file pass")).ok();
    }
    let found = || attended(root, "init east --root .");
    let mut first = found();
    first.answer("for a trial): ", "");
    first
        .answer("host name", &format!("localhost:{}", free_port()))
        .answer("create one): ", "");
    first.expect("TRIAL: ").expect("holder 1: ").press(b"\x03");
    assert_eq!(first.end().code, 1);

    let mut second = found();
    second.expect("It is set up in");
    second.answer("holder 1: ", "ann.pub").expect("error: ");
    second.answer("holder 1: ", "ann");
    second.answer("ann.holder.pub already exists. Use that key? [y/N] ", "n");
    second.answer("holder 1: ", "ann.holder.pub");
    second
        .answer("holder 2", "./ann.holder.pub")
        .expect("you have named ann already");
    second
        .answer("holder 2", "ben.holder.pub")
        .answer("holder 3", "");
    second
        .answer("unlock it [2]: ", "3")
        .expect("a number from 1 to 2");
    second.answer("unlock it [2]: ", "");
    second
        .expect("when its HSM breaks")
        .answer("recovery holder 1 (Enter: none): ", "");
    second
        .expect("Approvers sign")
        .answer("approver 1 (Enter: none): ", "");
    second
        .expect("The plan has no recovery quorum")
        .expect("2 of 2 holders unlock");
    second.answer("with this plan? [y/N] ", "n");
    assert_eq!(second.end().code, 4);
    assert_eq!(
        fs::read_dir(root.join("var/lib/dta/east")).unwrap().count(),
        0
    );
    let other = run_line(root, "init east --root . --holder-pub ann.holder.pub --yes").failed(6);
    assert!(
        other.contains("east-plan.toml does not match --holder-pub"),
        "{other}"
    );

    let mut overtaken = found();
    overtaken.expect("with this plan? [y/N] ");
    let plan = fs::read_to_string(root.join("east-plan.toml")).unwrap();
    let weaker = plan.replace("\nm = 2", "\nm = 1");
    assert_ne!(weaker, plan);
    fs::write(root.join("east-plan.toml"), weaker).unwrap();
    overtaken.type_line("y");
    overtaken.expect("east-plan.toml has changed since it was shown");
    assert_eq!(overtaken.end().code, 6);
    fs::write(root.join("east-plan.toml"), plan).unwrap();

    let mut third = found();
    third.answer("with this plan? [y/N] ", "y");
    for name in ["ann", "ben"] {
        if name == "ben" {
            third.answer("then leave the keyboard", "");
        }
        third
            .answer("Key file [", "")
            .answer("Passphrase for", PASSPHRASE)
            .agree();
        third
            .answer("a file, or on paper? [file]:", "")
            .answer("PIN:", "");
    }
    third.expect("The D-TA is initialised");
    assert_eq!(third.end().code, WAITING);

    let _servers = start_dta(root, "east");
    assert!(
        run_line(root, "init east --root .")
            .failed(WAITING)
            .contains("0 of 2 shares")
    );
    let mut last = found();
    for _ in ["ann", "ben"] {
        last.answer("Key file (a number", "")
            .answer("Passphrase for", PASSPHRASE);
        last.answer("Give your share? [y/N] ", "y");
    }
    last.expect("The trial D-TA east is unlocked.");
    assert_eq!(last.end().code, 0);

    fs::rename(root.join("var/lib/dta/east"), root.join("unmounted")).unwrap();
    let refusal = run_line(root, "init east --root . --yes").failed(6);
    assert!(refusal.contains("has run before"), "{refusal}");
}

/// The screen of a trial's `dta init` at a terminal, up to the start of the services.
fn trial_screen(root: &Path, flags: &str) -> String {
    run_line(root, "holder new ann --passphrase-file pass").ok();
    let line = format!(
        "init east --root . --public-authority localhost:{} --softhsm --self-signed --holder-pub ann.holder.pub \
         --yes{flags}",
        free_port()
    );
    let mut init = attended(root, &line);
    init.answer("Key file [", "")
        .answer("Passphrase for", PASSPHRASE)
        .agree();
    init.answer("a file, or on paper? [file]:", "")
        .answer("PIN:", "");

    let ended = init.end();
    assert_eq!(ended.code, WAITING, "{ended:?}");
    ended.stdout
}

const STEPS: [&str; 6] = [
    "authority.toml\n",
    "$ dta ceremony run",
    "[ 1/16] checked the plan",
    "[16/16] the D-TA is initialised",
    "  east-ceremony/transcript.json",
    "ok  the transcript records every step",
];

#[test]
fn init_at_a_terminal_moves_its_steps_to_a_log_and_keeps_warnings_and_fingerprints() {
    let directory = directory();
    let screen = trial_screen(directory.path(), "").replace('\r', "");
    let log = fs::read_to_string(directory.path().join("east-init.log")).unwrap();
    for step in STEPS {
        assert!(log.contains(step), "{step}: {log}");
        assert!(!screen.contains(step), "{step}: {screen}");
    }

    let (plan, turn) = screen.split_once("It is ann's turn").unwrap();
    assert!(
        plan.contains("TRIAL: ") && plan.contains("\nThe plan's fingerprint:"),
        "{plan}"
    );
    for note in [
        "ann alone can unlock",
        "has no recovery quorum",
        "No approvers",
    ] {
        assert!(
            plan.contains(note) && turn.contains(note),
            "{note}: {screen}"
        );
    }
    for hash in [
        "\n  manifest  ",
        "\nplan  ",
        "\nauthority id ",
        "\ntranscript  ",
    ] {
        assert!(turn.contains(hash), "{hash}: {turn}");
    }
}

#[test]
fn init_shows_its_steps_with_verbose_or_if_it_cannot_write_the_log() {
    for flags in [" --verbose", ""] {
        let directory = directory();
        let log = directory.path().join("east-init.log");
        if flags.is_empty() {
            fs::create_dir(&log).unwrap();
        }

        let screen = trial_screen(directory.path(), flags).replace('\r', "");
        for step in STEPS {
            assert!(screen.contains(step), "{step}: {screen}");
        }
        assert!(!log.is_file());
    }
}

#[test]
fn an_initialisation_that_is_killed_in_its_ceremony_is_finished_and_verified_by_the_same_command() {
    for step in ["[12/16]", "[15/16]", "The D-TA is initialised"] {
        let directory = directory();
        let root = directory.path();
        let port = free_port();
        let found =
            format!("init east --public-authority localhost:{port} {SCRIPTED} --new-holder ann");
        let mut killed = command(root, &found);
        let mut killed = killed
            .process_group(0)
            .stdout(Stdio::piped())
            .spawn()
            .unwrap();
        let mut lines = BufReader::new(killed.stdout.take().unwrap()).lines();
        let mut printed = String::new();
        while !printed.contains(step) {
            printed += &lines.next().unwrap().unwrap();
        }
        kill_process_group(Pid::from_child(&killed), Signal::KILL).unwrap();
        printed.extend(lines.map(Result::unwrap));
        killed.wait().unwrap();

        let again = run_line(root, &found);
        assert!(
            (printed + &again.stdout).contains("the transcript records every step"),
            "{step}: {again:?}"
        );
        assert!(again.failed(WAITING).contains("not running yet"));
        let _servers = start_dta(root, "east");
        assert!(run_line(root, &found).ok().contains("east is unlocked"));
    }
}

#[test]
fn under_compose_only_the_published_port_must_be_free() {
    let directory = directory();
    let other_program = TcpListener::bind("127.0.0.1:0").unwrap();
    let taken = other_program.local_addr().unwrap().port();
    let init = |inner: u16, published: u16| {
        let addresses =
            format!("--public-authority localhost:{published} --listen 127.0.0.1:{inner}");
        let line = format!("init east {addresses} {SCRIPTED} --new-holder ann");
        let output = command(directory.path(), &line)
            .env("DTA_START_WITH", "docker compose up --detach")
            .env("DTA_PROXY_ADDRESS", format!("127.0.0.1:{published}"))
            .output();
        CommandOutput::from(output.unwrap())
    };

    let refusal = init(free_port(), taken).failed(6);
    assert!(
        refusal.contains(&format!("another program listens on 127.0.0.1:{taken}"))
            && refusal.contains("publish another port"),
        "{refusal}"
    );
    assert!(!directory.path().join("etc/dta/east/proxy.toml").exists());

    let stopped = init(taken, free_port()).failed(WAITING);
    assert!(stopped.contains("docker compose up"), "{stopped}");
}
