//! A PostgreSQL that is full, half alive or oddly set up, and a verifier that is frozen.

use std::thread::scope;

use rustix::process::Signal;
use serde_json::json;
use sql::harness::TestPostgresCluster;

use super::machines::{haproxy, phone, run_concurrently};
use crate::common::login_instance::{LoginInstance, PIN};
use crate::common::login_machine::{LoginMachine, await_health};
use crate::common::portal_client::TestPortalClient;
use crate::common::process::{free_port, wait_for};
use crate::common::write_private;
use crate::guides::shell;

fn standing(instance: &LoginInstance, name: &str) -> String {
    let sql = format!(
        r#"SELECT state, wrong_in_a_row, (SELECT count(*) FROM spent WHERE strpos(who, identity) > 0 AND receipt IS NOT NULL)
           FROM device JOIN "user" ON id = device.user WHERE name = '{name}'"#
    );
    instance.cluster().sql("login", &sql)
}

#[test]
fn a_full_or_failing_database_costs_no_right_pin_an_attempt() {
    let mut instance = LoginInstance::prepare("https")
        .with_postgres(true)
        .running();
    let names = ["ann", "bob", "cy", "di"];
    names
        .iter()
        .for_each(|name| instance.add_enrolled_user(name));
    let mut browser = TestPortalClient::new(&instance);
    let sign_in = json!({ "to": "sign-in" });
    let mut answer = |name: &str, pin: &str| browser.answer(name, pin, &sign_in).unwrap();
    let finish = |instance: &LoginInstance, answer| {
        TestPortalClient::new(instance).api("finish", &answer)["error"].take()
    };

    let doctor = |instance: &LoginInstance| instance.run("doctor --root .").ok();
    let printed = doctor(&instance);
    assert!(printed.contains("`max_connections` allows 97"), "{printed}");
    // The schema hides no table from the verifier that starts next.
    instance.cluster().sql(
        "login",
        "CREATE SCHEMA AUTHORIZATION dta; ALTER ROLE dta CONNECTION LIMIT 2",
    );
    instance.start_verifier();
    for _ in 0..3 {
        let answers = [names, names].concat().into_iter();
        let answers = answers.map(|name| answer(name, PIN));
        let verdicts =
            run_concurrently(&instance, [instance.port; 3], answers, |browser, answer| {
                browser.api("finish", &answer)
            });
        let is_accepted = |verdict: &serde_json::Value| verdict["error"].is_null();
        assert!(verdicts.iter().all(is_accepted), "{verdicts:?}");
    }
    let printed = doctor(&instance);
    assert!(
        printed.contains("16 (1 with 16 each), and the CONNECTION LIMIT of the role allows 2")
            && printed.contains("`database.connections = 2`"),
        "{printed}"
    );
    instance
        .cluster()
        .sql("login", "ALTER ROLE dta CONNECTION LIMIT -1");

    // A try can be counted now, but neither refunded nor noted.
    for _ in 0..2 {
        assert_eq!(finish(&instance, answer("ann", "000000")), "wrong-pin");
    }
    let answers = [answer("bob", "000000"), answer("ann", PIN)];
    instance.cluster().sql(
        "login",
        "REVOKE DELETE ON spent FROM dta; REVOKE INSERT ON event FROM dta",
    );
    for answer in answers {
        assert_eq!(finish(&instance, answer), "unavailable");
    }
    assert_eq!(standing(&instance, "ann"), "locked|3|3");
    instance.verifier = None;
    instance
        .cluster()
        .sql("login", "GRANT ALL ON spent, event TO dta");
    instance.start_verifier();
    wait_for("the refund", || standing(&instance, "ann") == "active|2|2");
    assert_eq!(standing(&instance, "bob"), "active|1|1");

    // Without its standby the server still answers queries, and no login has failed yet.
    let untested = answer("cy", PIN);
    let cluster = instance.cluster();
    let wait_for_standby = |name: &str| {
        let sql = format!("ALTER SYSTEM SET synchronous_standby_names = '{name}'");
        cluster.sql("postgres", &sql);
        cluster.sql("postgres", "SELECT pg_reload_conf()");
    };
    let answered = || cluster.sql("login", "SELECT count(*) FROM answered");
    let before = answered();
    wait_for_standby("nobody");
    let waiting = "FROM pg_stat_activity WHERE wait_event = 'SyncRep'";
    await_health(&instance, instance.port, 503);
    wait_for("a commit that waits", || {
        TestPortalClient::new(&instance).get("/health").status == 503
            && cluster.sql("postgres", &format!("SELECT count(*) {waiting}")) != "0"
    });
    // A commit whose wait is cancelled fails, and takes effect all the same.
    scope(|threads| {
        let mut browser = TestPortalClient::new(&instance);
        let login = threads.spawn(move || browser.api("finish", &untested));
        wait_for("the refusal", || {
            cluster.sql(
                "postgres",
                &format!("SELECT pg_cancel_backend(pid) {waiting}"),
            );
            login.is_finished()
        });
        assert_eq!(login.join().unwrap()["error"], "unavailable");
    });
    assert_ne!(answered(), before);
    wait_for_standby("");
    await_health(&instance, instance.port, 200);
    wait_for("the refund", || standing(&instance, "cy") == "active|0|0");
}

#[test]
fn haproxy_repeats_no_code_and_takes_a_challenge_past_a_frozen_verifier() {
    let instance = LoginInstance::prepare("https")
        .with_postgres(true)
        .running();
    let secret = instance.add_app("app --redirect https://app.example/cb");
    let mut frozen = LoginMachine::join(&instance, "two");
    let port = free_port();
    // It never learns of the frost, so every other request meets it.
    let _haproxy = haproxy(&instance, port, [instance.port, frozen.port], "1h");
    let alice = phone(&instance, "alice");
    let mut browser = TestPortalClient::new(&instance);
    let codes = [(); 2].map(|()| alice.code(&mut browser, &secret).unwrap());
    let sign_in = json!({ "to": "sign-in" });
    let answers = [(); 2].map(|()| browser.answer("alice", PIN, &sign_in).unwrap().to_string());

    let verifier = frozen.servers[0].as_mut().unwrap();
    verifier.signal(Signal::STOP);
    let finishes = answers
        .iter()
        .map(|body| ("POST /api/finish", "application/json", body));
    let form = "application/x-www-form-urlencoded";
    let calls = finishes.chain(codes.iter().map(|body| ("POST /token", form, body)));
    let statuses = scope(|threads| {
        let call = |(line, kind, body): (&'static str, &str, &String)| {
            let mut caller = TestPortalClient::at(&instance, port);
            let body = body.clone();
            let kind = format!("content-type: {kind}");
            threads.spawn(move || caller.send(line, &[&kind], &body).status)
        };
        let all = Vec::from_iter(calls.map(call));
        Vec::from_iter(all.into_iter().map(|one| one.join().unwrap()))
    });
    let unused = match statuses[..] {
        [200, 200, 503, 200] => &codes[0],
        [200, 200, 200, 503] => &codes[1],
        _ => panic!("{statuses:?}"),
    };

    // The code still lies in the frozen verifier's socket, and must not end these tokens.
    let tokens = browser.send("POST /token", &[], unused).json();
    verifier.signal(Signal::CONT);
    await_health(&instance, frozen.port, 200);
    assert_eq!(verifier.terminate(), 0);
    let token = tokens["access_token"].as_str().unwrap();
    let bearer = format!("authorization: Bearer {token}");
    assert_eq!(browser.send("GET /userinfo", &[&bearer], "").status, 200);

    // A code that no verifier has seen does go on to the other machine.
    for _ in 0..2 {
        let code = alice.code(&mut browser, &secret).unwrap();
        let answer = TestPortalClient::at(&instance, port).send("POST /token", &[], &code);
        assert_eq!(answer.status, 200);
    }
    let direct = TestPortalClient::at(&instance, frozen.port).send("POST /token", &[], unused);
    assert_eq!(direct.status, 503);
}

#[test]
fn a_certificate_that_psql_takes_works_or_is_refused_with_a_command_that_fixes_it() {
    let instance = LoginInstance::prepare("https").with_postgres(false);
    let port = free_port();
    let mut cluster = TestPostgresCluster::create(port);
    cluster.configure("listen_addresses = '127.0.0.1'\nssl = on\nfsync = off");
    write_private(&instance.path("db.password"), "hunter2");
    let sh = |script: &str| shell(&instance.path("."), script).ok();
    sh("for who in ca server other; do openssl ecparam -name prime256v1 -genkey -out $who.key; done
        for who in ca other; do openssl req -x509 -key $who.key -subj /CN=$who -out $who.crt; done
        openssl req -new -key server.key -subj /CN=localhost -out server.csr");
    cluster.write_private_file("data/server.key", &instance.read("server.key"));
    let mut set_up = |ca: &str| {
        cluster.write_private_file("data/server.crt", &instance.read("server.crt"));
        cluster.start(&[]);
        cluster.sql("postgres", "ALTER ROLE dta PASSWORD 'hunter2'");
        let name = cluster.create_database();
        std::fs::create_dir(instance.path(&name)).unwrap();
        instance.run(&format!(
            "setup login --root {name} --self-signed --customer customer.toml --issuer {} \
             --database postgres://dta@localhost:{port}/{name} --database-password-file db.password --database-ca-file {ca}.crt",
            instance.issuer
        ))
    };
    let own = "openssl req -x509 -key server.key -out server.crt -subj";
    let sign = "openssl x509 -req -in server.csr -out server.crt";
    let issue = format!("{sign} -CA ca.crt -CAkey ca.key -CAcreateserial");
    let with = |extensions: &str| format!("{issue} -extfile <(printf '{extensions}')");
    let marked = with(r"basicConstraints=CA:TRUE\nsubjectAltName=DNS:localhost");
    for (make, ca, refusal) in [
        (format!("{own} /CN=localhost"), "server", None),
        (format!("{sign} -signkey server.key"), "server", None),
        (
            format!("{own} /CN=localhost"),
            "ca",
            Some("is self-signed, and is not in `ca_file`"),
        ),
        (
            format!("{own} /CN=localhost -addext subjectAltName=DNS:db"),
            "server",
            Some(r#"is for ["db"], not for localhost"#),
        ),
        (
            // A newer OpenSSL refuses a negative number of days, and takes dates instead.
            format!(
                "{sign} -signkey server.key -days -1 ||
                 {sign} -signkey server.key -not_before 20200101000000Z -not_after 20200102000000Z"
            ),
            "server",
            Some("is valid only from"),
        ),
        (
            with("subjectAltName=DNS:localhost"),
            "other",
            Some(r#"comes from the CA "CN=ca""#),
        ),
        (issue.clone(), "ca", Some("subjectAltName")),
        (
            with("basicConstraints=CA:FALSE"),
            "ca",
            Some("does not list localhost as an alternative name"),
        ),
        (marked, "ca", Some("must have CA:FALSE")),
    ] {
        sh(&make);
        let Some(refusal) = refusal else {
            set_up(ca).ok();
            continue;
        };
        let printed = set_up(ca).failed(1);
        assert!(printed.contains(refusal), "{make}: {printed}");
        match printed.split('`').find(|part| part.contains("openssl")) {
            Some(command) => {
                sh(&format!("{command}\nmv new.crt server.crt"));
                set_up(ca).ok();
            }
            None => assert!(printed.contains("--database-ca-file"), "{printed}"),
        }
    }

    // The doctor warns where no CA is named, unless the server is behind a Unix socket.
    let root =
        sh("grep -l ^database.ca_file */etc/dta/login/verifier.toml | tail -1 | cut -d/ -f1");
    let root = root.trim();
    for (edit, warns) in [
        ("", false),
        ("/^database.ca_file/d", true),
        (
            "s|@localhost:[0-9]*/[[:alnum:]_]*|@/login?host=$PWD|",
            false,
        ),
    ] {
        sh(&format!(
            "sed -i \"{edit}\" {root}/etc/dta/login/verifier.toml"
        ));
        let printed = instance.run(&format!("doctor login --root {root}")).stdout;
        assert!(printed.contains("database"), "{printed}");
        assert_eq!(
            printed.contains("any public or system CA"),
            warns,
            "{printed}"
        );
    }
}
