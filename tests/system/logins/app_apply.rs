//! `dta app apply` shows what it changes, and changes only what the operator has seen.

use std::io::{Read, Write};
use std::os::unix::net::UnixStream;

use cli_support::confirmation::Question;
use login_server::verifier::Config;
use rustix::process::Signal;
use serde_json::{Value, json};

use crate::common::consent::assert_unanswered;
use crate::common::login_instance::{ETC, LoginInstance};
use crate::common::process::wait_for;
use crate::common::pty::{Pty, PtyOptions};

const REDIRECT: &str = "--redirect https://app.example/cb";
const QUESTION: &str = "Apply these tables? [y/N]";
const REVIVES: &str = "secret: replaced (undoes a change from elsewhere)";

fn file() -> String {
    format!("{ETC}/verifier.toml")
}

fn at_a_terminal(instance: &LoginInstance, line: &str) -> Pty {
    let place = PtyOptions {
        directory: &instance.path("."),
        environment: &[],
        term: "vt100",
    };
    let line = format!("{line} --config {}", file());
    Pty::start(place, &line)
}

fn last_event(instance: &LoginInstance) -> Value {
    instance.json("user events --last 1")[0].take()
}

/// Replaces the secret of `wiki`, and then puts the earlier file back. Returns the applications in force.
fn go_back_to_a_replaced_secret(instance: &LoginInstance) -> Value {
    let stale = instance.read(&file());
    instance.run("app new-secret wiki").ok();
    instance.write(&file(), &stale);
    instance.json("app list")
}

#[test]
fn apply_shows_each_difference_and_undoes_only_what_the_operator_has_agreed_to() {
    let mut instance = LoginInstance::start();
    instance.add_app(&format!("wiki {REDIRECT} --name First"));

    for is_running in [true, false] {
        if !is_running {
            instance.verifier.take().unwrap().terminate();
        }
        let first = instance.json("app list");
        let renewed = go_back_to_a_replaced_secret(&instance);
        let printed = instance.run("app apply --dry-run").ok();
        assert_eq!(
            printed.trim(),
            format!("change wiki\n  {REVIVES}\nwould change wiki")
        );
        let mut declined = at_a_terminal(&instance, "app apply");
        declined
            .expect(REVIVES)
            .answer(QUESTION, "n")
            .expect("you answered no");
        assert_ne!(declined.end().code, 0);

        // Somebody edits the file while the question is open.
        let mut overtaken = at_a_terminal(&instance, "app apply");
        let agreed_to = instance.read(&file());
        overtaken.expect(QUESTION);
        instance.write(&file(), &agreed_to.replace("First", "Unseen"));
        overtaken.type_line("y").expect("have changed since");
        assert_ne!(overtaken.end().code, 0);
        assert_eq!(instance.json("app list"), renewed);

        instance.write(&file(), &agreed_to);
        let mut agreed = at_a_terminal(&instance, "app apply");
        agreed.answer(QUESTION, "y").expect("changed wiki");
        assert_eq!(agreed.end().code, 0);
        assert_eq!(instance.json("app list"), first);
    }

    instance.start_verifier();
    let event = last_event(&instance);
    assert_eq!([&event["what"], &event["client"]], ["app-changed", "wiki"]);
    assert_eq!(event["detail"], format!("apply: {REVIVES}"));
    assert!(
        event["address"].as_str().unwrap().starts_with("uid "),
        "{event}"
    );

    // An edit of the file undoes nothing, so nobody is asked. A dry run does not even reload it.
    instance.write(&file(), &instance.read(&file()).replace("First", "Second"));
    assert_eq!(
        instance.json("app apply --dry-run")["differences"],
        json!([{
            "id": "wiki",
            "action": "change",
            "keys": [{ "key": "name", "old": "First", "new": "Second", "undoes": false }],
            "undoes": false,
        }])
    );
    let mut unasked = at_a_terminal(&instance, "app apply");
    unasked
        .expect(r#"name: "First" -> "Second""#)
        .expect("changed wiki");
    assert_eq!(unasked.end().code, 0);

    // A script that agrees is warned, and its standard output has only the result.
    let renewed = go_back_to_a_replaced_secret(&instance);
    let output = instance.run("app apply --yes");
    assert_eq!((output.code, &*output.stdout), (0, "changed wiki\n"));
    assert!(
        output.stderr.contains(REVIVES) && output.stderr.contains("warning: this undoes"),
        "{output:?}"
    );
    assert_ne!(instance.json("app list"), renewed);
}

#[test]
fn a_command_says_which_edits_of_the_file_it_puts_in_force_and_revives_no_secret() {
    let instance = LoginInstance::start();
    instance.add_app(&format!("wiki {REDIRECT}"));
    instance.add_app(&format!("shop {REDIRECT} --name First"));
    let renewed = go_back_to_a_replaced_secret(&instance);
    instance.write(&file(), &instance.read(&file()).replace("First", "Second"));

    let printed = instance.run(&format!("app add blog {REDIRECT}")).stderr;
    let note =
        "applies these edits of verifier.toml:\nchange shop\n  name: \"First\" -> \"Second\"\n";
    assert!(printed.contains(note), "{printed}");
    assert_eq!(instance.json("app list")[0], renewed[0]);
    assert_eq!(instance.json("status")["unapplied"], json!(["wiki"]));
    assert_eq!(
        last_event(&instance)["detail"],
        r#"command: redirect: ["https://app.example/cb"]; secret: set"#
    );

    // A command without a change copies what is in force into the file.
    instance.run("app set wiki").ok();
    assert_eq!(instance.json("app apply --dry-run")["changed"], json!([]));
}

#[test]
fn a_command_asks_before_an_edit_of_the_file_undoes_a_change_from_elsewhere() {
    let instance = LoginInstance::start();
    instance.add_app(&format!("wiki {REDIRECT} --name First"));
    // The verifier takes this order as that of a machine whose file is read-only.
    let rename = |name: &str| {
        let old = instance.json("app list")[0].take();
        let mut new = old.clone();
        new["name"] = json!(name);
        let order =
            json!({ "change-app": { "id": "wiki", "old": old, "new": new, "in_file": false } })
                .to_string();
        let config = Config::read(&instance.path(&file())).unwrap();
        let mut socket = UnixStream::connect(config.operator_socket).unwrap();
        let mut reply = [0; 12];
        write!(
            socket,
            "POST / HTTP/1.1\r\ncontent-length: {}\r\n\r\n{order}",
            order.len()
        )
        .unwrap();
        socket.read_exact(&mut reply).unwrap();
        assert_eq!(&reply, b"HTTP/1.1 200");
    };
    rename("Second");
    instance.write(&file(), &instance.read(&file()).replace("First", "Edited"));

    assert_unanswered(
        &instance.run(&format!("app add blog {REDIRECT}")),
        Question::ApplyEdits,
    );
    let mut adding = at_a_terminal(&instance, &format!("app add blog {REDIRECT}"));
    let question = "Apply these edits? [y/N]";
    adding
        .expect(r#"name: "Second" -> "Edited" (undoes"#)
        .expect(question);
    rename("Third");
    adding
        .type_line("y")
        .expect(r#"name: "Third" -> "Edited" (undoes"#);
    adding.answer(question, "n").expect("you answered no");
    assert_ne!(adding.end().code, 0);
    let in_force = instance.json("app list");
    assert_eq!(
        (&in_force[0]["name"], &in_force[1]),
        (&json!("Third"), &Value::Null)
    );

    // Nobody can be asked at a SIGHUP, so the log and the event say it.
    let verifier = instance.verifier.as_ref().unwrap();
    verifier.signal(Signal::HUP);
    wait_for("the warning", || {
        verifier
            .log()
            .contains("has overwritten a change made elsewhere")
    });
    assert_eq!(
        last_event(&instance)["detail"],
        r#"reload: name: "Third" -> "Edited" (undoes a change from elsewhere)"#
    );
}
