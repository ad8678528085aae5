//! A whole login with the packages: the example in `docs/examples/login`, driven by the scripts in `login/`.

use std::io::{BufRead, BufReader, Write};
use std::path::Path;
use std::process::Stdio;

use mpin::server::{LoginVerdict, MpinVerifier, PermitPolicy};
use mpin::{ChallengeScalar, Day, IdentityClaim, KnowledgeProof, LoginPoint, ServerShare, Suite};
use rustix::process::Signal;
use serde_json::Value;

use super::{command, sh};
use crate::common::Dta;
use crate::common::customer::TestCustomer;
use crate::common::process::chromium;

/// Installs both packages and the example beside the customer's files.
pub(super) fn install(here: &Path) {
    let script = "echo {} >package.json
        $NPM --install-links $ROOT/clients/javascript
        $PIP $ROOT/clients/python
        cp -r $ROOT/docs/examples/login example
        cp $ROOT/tests/system/packages/login/*.* .";
    sh(here, script).ok();
}

pub(super) fn verifier_of(customer: &TestCustomer) -> MpinVerifier {
    let share = customer.sh("dta request server-share --raw").ok();
    let share = ServerShare::from_compressed(&hex::decode(share.trim()).unwrap()).unwrap();
    MpinVerifier::new(share, PermitPolicy::Required)
}

/// The verdict of a server in Rust on all the messages of one login.
pub(super) fn verdict(verifier: &MpinVerifier, login: &Value) -> LoginVerdict {
    let text = |name: &str| login[name].as_str().unwrap();
    let bytes = |name: &str| hex::decode(text(name)).unwrap();
    let point = |name: &str| LoginPoint::from_compressed(&bytes(name)).unwrap();

    let signed = ["login", "identity", "u", "y", "v"].map(text).join("\n");
    let signed = format!("dta login v1\n{signed}");
    assert!(base::signature::verifies_p256(
        &bytes("public_key"),
        signed.as_bytes(),
        &bytes("signature")
    ));

    let day = Day::new(login["day"].as_u64().unwrap().try_into().unwrap());
    let claim = IdentityClaim::with_permit(Suite::Ro, &text("identity").parse().unwrap(), day);
    let y = ChallengeScalar::from_be_bytes(&bytes("y").try_into().unwrap()).unwrap();
    let pending = verifier.open_with(&claim, day, point("u"), y).unwrap();

    let proof = KnowledgeProof::from_bytes(&bytes("proof")).unwrap();
    verifier
        .finish(pending, &point("v"), &proof, text("login").as_bytes())
        .unwrap()
}

/// The name that each package stores for the customer's master keys.
pub(super) fn key_names(customer: &TestCustomer) -> String {
    let script = r#"node --input-type=module -e "import { Client } from '$ROOT/clients/javascript/src/index.js';
const store = { get() {}, set: console.log, take() {}, increment() {} };
await (await new Client().loginServer(store)).nameKey();"
PYTHONPATH=$ROOT/clients/python/src $ROOT/target/clients/bin/python -B -c "from unittest.mock import Mock
from dta_client import Client
Client().login_server(Mock(get={}.get, set=print)).name_key()""#;

    let names = sh(&customer.path("."), script).ok();
    assert_eq!(names.matches("key:unnamed ").count(), 2, "{names}");
    names
}

/// Runs `story.mjs`, and is its device and its server in Rust.
pub(super) fn the_example_works_with_both_servers(customer: &TestCustomer) {
    let here = customer.path(".");
    install(&here);
    let verifier = verifier_of(customer);

    converse(&here, "story.mjs", |line| match line.split_once(' ') {
        Some(("device", request)) => hex::encode(page::handle_request(request.as_bytes()).unwrap()),
        Some(("server", login)) => format!("{:?}", verdict(&verifier, &login.parse().unwrap())),
        _ => panic!("the story says: {line}"),
    });
}

/// Runs a script, and answers each line of its output.
fn converse(here: &Path, script: &str, mut answer: impl FnMut(&str) -> String) {
    let errors = here.join("story.log");
    let mut story = command(here, &format!("node {script}"))
        .env("CHROMIUM", chromium())
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(std::fs::File::create(&errors).unwrap())
        .spawn()
        .unwrap();
    let mut answers = story.stdin.take().unwrap();
    for line in BufReader::new(story.stdout.take().unwrap()).lines() {
        writeln!(answers, "{}", answer(&line.unwrap())).unwrap();
    }

    let status = story.wait().unwrap();
    assert!(
        status.success(),
        "{}",
        std::fs::read_to_string(errors).unwrap()
    );
}

#[test]
fn logins_survive_outages_midnights_and_new_keys() {
    let mut dtas = ["east", "west"].map(|name| {
        let mut dta = Dta::initialise(name, 2, 3);
        dta.set_clock(0);
        dta.start();
        dta.unlock(&[1, 2]);
        dta
    });
    let customer = TestCustomer::register(&dtas.each_ref(), "acme");
    let here = customer.path(".");
    install(&here);

    converse(&here, "days.mjs", |line| {
        let [east, west] = &mut dtas;
        let words: Vec<_> = line.splitn(7, ' ').collect();
        match words.as_slice() {
            ["east", arguments @ ..] => drop(east.operator(arguments).ok()),
            ["west", arguments @ ..] => drop(west.operator(arguments).ok()),
            ["unlock"] => west.unlock(&[1, 2]),
            ["freeze"] => west.proxy.as_ref().unwrap().signal(Signal::STOP),
            ["thaw"] => west.proxy.as_ref().unwrap().signal(Signal::CONT),
            ["pin"] => customer.pin_again(&[&*east, &*west], ""),
            ["revoke", identity, day] => {
                let from = client::PermitDate::from_day_number(day.parse().unwrap());
                let body = serde_json::json!({ "identity": identity, "from": from });
                let draft = customer.draft(west, "/v1/revocations", &body);
                assert_eq!(customer.send(west, &draft).status, 200);
            }
            ["clock", ahead] => {
                for dta in [east, west] {
                    dta.set_clock(ahead.parse().unwrap());
                    dta.operator("clock confirm").ok();
                    dta.wait_for_the_proxy();
                }
            }
            _ => panic!("the story says: {line}"),
        }
        String::new()
    });
}

#[test]
#[ignore = "downloads Vite and esbuild; make test-long runs it"]
fn the_browser_entry_works_under_vite_and_esbuild() {
    let dtas = ["east", "west"].map(Dta::unlocked);
    let customer = TestCustomer::register(&dtas.each_ref(), "acme");
    let here = customer.path(".");
    install(&here);

    // npm needs the real home, which may name a registry.
    let home = std::env::var("HOME").unwrap();
    let bundlers = "--install-links --ignore-scripts vite@8.4.6 esbuild@0.28.2";
    sh(&here, &format!("HOME='{home}' $NPM {bundlers}")).ok();
    sh(&here, &format!("CHROMIUM={} node bundlers.mjs", chromium())).ok();
}
