//! What an application's owner meets: proxies, old TLS, back channels, and mistakes in the configuration.

use std::io::{Read, Write};
use std::net::{TcpListener, TcpStream};
use std::process::Command;

use serde_json::json;

use crate::common::login_instance::{ETC, LoginInstance};
use crate::common::phone::SimulatedPhone;
use crate::common::portal_client::TestPortalClient;
use crate::common::process::{CommandOutput, ServerProcess, free_port, wait_for};

#[test]
fn a_failed_integration_is_an_event_and_app_set_fixes_it() {
    let instance = LoginInstance::start();
    let secret = instance.add_app("shop --redirect https://shop.example/back --group staff");
    let file = format!("{ETC}/verifier.toml");
    let mut visitor = TestPortalClient::new(&instance);
    instance.write(
        &file,
        &instance
            .read(&file)
            .replace("\ngroups", "\n# Not interns.\ngroups"),
    );
    let asking = "/authorize?client_id=shop&response_type=code&scope=openid&redirect_uri=https://shop.example/back/";
    assert_eq!(visitor.get(asking).status, 400);
    for form in [
        format!("client_id=shop&client_secret={secret}%0A"),
        "client_id=shop&client_secret=hunter2".to_owned(),
        format!("client_id={secret}&client_secret=shop"),
    ] {
        assert_eq!(visitor.send("POST /token", &[], &form).status, 401);
    }
    let own = std::mem::replace(&mut visitor.host, "10.1.2.3".to_owned());
    assert_eq!(visitor.get("/jwks").status, 421);
    let events = instance.run("user events").ok();
    for printed in [
        "redirect_uri: https://shop.example/back/",
        "a line feed around it",
        "a secret of 7 characters in the form",
        "a client_id of 43 bytes",
        "Host: 10.1.2.3",
    ] {
        assert!(
            events.contains(printed) && !events.contains(&secret) && !events.contains("hunter2"),
            "{printed}: {events}"
        );
    }

    visitor.host = own;
    assert!(
        instance
            .run("app set shop --redirect http://shop.example/")
            .failed(4)
            .contains("https")
    );
    assert!(
        instance
            .run("app set shoe --name Shop")
            .failed(4)
            .contains("no application")
    );
    instance
        .run("app set shop --redirect https://shop.example/back/ --refresh-tokens --name Shop")
        .ok();
    assert_eq!(visitor.get(asking).status, 303);
    let app = instance.json("app set shop --refresh-tokens=false --name=");
    assert_eq!(
        json!([app["groups"], app["refresh_tokens"], app["name"]]),
        json!([["staff"], false, null])
    );
    let text = instance.read(&file);
    assert!(
        text.contains("# Not interns.") && !text.contains("refresh_tokens"),
        "{text}"
    );
}

#[test]
fn a_refused_address_comes_with_one_that_works() {
    let instance = LoginInstance::start();
    for (id, flag, typed, advised) in [
        (
            "a",
            "--redirect",
            "wiki.example/cb",
            "https://wiki.example/cb",
        ),
        (
            "b",
            "--redirect",
            "http://wiki.example/cb",
            "https://wiki.example/cb",
        ),
        (
            "c",
            "--redirect",
            "localhost:8000/cb",
            "http://localhost:8000/cb",
        ),
        (
            "d",
            "--redirect",
            "https://*.example/",
            "https://wiki.example/callback",
        ),
        ("e", "--resource", "api.example", "https://api.example"),
    ] {
        let refused = instance.run(&format!("app add {id} {flag} {typed}"));
        let (_, remedy) = refused.stderr.split_once("try: ").unwrap();
        assert_eq!(remedy.split_whitespace().last(), Some(advised));
        instance.run(&format!("app add {id} {flag} {advised}")).ok();
    }

    let add = |path: &str| instance.run(&format!("app add f --redirect https://f.example/{path}"));
    assert!(add("rückruf").failed(4).contains("percent-encoded"));
    add("r%C3%BCckruf").ok();
}

#[test]
fn a_logout_token_reaches_the_back_channel_after_a_failure_and_a_restart() {
    let mut instance = LoginInstance::prepare("https").with_clock().running();
    let application = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = application.local_addr().unwrap();
    let secret = instance.add_app(&format!(
        "app --redirect https://app.example/cb --backchannel-logout http://{address}/out"
    ));
    let phone = SimulatedPhone::enrol(&instance, "alice", &instance.run("user add alice").ok());
    phone
        .code_flow(&mut TestPortalClient::new(&instance), &secret)
        .unwrap();
    let answer = |status: &str| {
        let mut stream = application.accept().unwrap().0;
        let mut request = Vec::new();
        while !String::from_utf8_lossy(&request).contains("logout_token=ey") {
            let mut part = [0; 4_096];
            let length = stream.read(&mut part).unwrap();
            request.extend(&part[..length]);
        }
        assert!(request.starts_with(b"POST /out "));
        assert!(String::from_utf8_lossy(&request).contains("\r\nuser-agent: dta\r\n"));
        write!(stream, "HTTP/1.1 {status}\r\ncontent-length: 0\r\n\r\n").unwrap();
    };

    instance.run("user disable alice").ok();
    answer("502 Bad Gateway");
    wait_for("the failure", || {
        instance.run("user events").ok().contains("answered 502")
    });
    assert_eq!(instance.json("status")["logouts"], 1);
    instance.start_verifier();
    let clock = instance.clock.as_ref().unwrap();
    clock.stop_at(clock.now() + 60);
    answer("200 OK");
    wait_for("the success", || {
        instance
            .run("user events alice")
            .ok()
            .contains("logout-sent")
    });
}

#[test]
fn groups_that_were_narrowed_while_the_verifier_was_stopped_end_the_session_at_its_start() {
    let mut instance = LoginInstance::start();
    // It never answers, so the logout stays in the outbox.
    let application = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = application.local_addr().unwrap();
    let secret = instance.add_app(&format!(
        "app --redirect https://app.example/cb --group interns --backchannel-logout http://{address}/out"
    ));
    let phone = SimulatedPhone::enrol(
        &instance,
        "alice",
        &instance.run("user add alice --group interns").ok(),
    );
    phone
        .code_flow(&mut TestPortalClient::new(&instance), &secret)
        .unwrap();
    assert_eq!(instance.json("status")["logouts"].as_u64().unwrap_or(0), 0);

    let file = format!("{ETC}/verifier.toml");
    instance.write(&file, &instance.read(&file).replace("interns", "staff"));
    instance.start_verifier();
    wait_for("the logout", || instance.json("status")["logouts"] == 1);
}

/// Returns the status, the address of a redirect, and the body.
fn curl(instance: &LoginInstance, flags: &str, url: &str) -> String {
    let mut curl = instance.command(
        "curl",
        &format!("-s -b jar -c jar --noproxy * -w %{{http_code}}%{{redirect_url}} -o page {flags}"),
    );
    let printed = CommandOutput::from(curl.arg(url).output().unwrap()).stdout;
    format!(
        "{printed} {}",
        std::fs::read_to_string(instance.path("page")).unwrap_or_default()
    )
}

#[test]
fn behind_nginx_with_its_defaults_a_port_and_a_long_state_work() {
    let mut instance = LoginInstance::prepare("http").running();
    instance.add_app("app --redirect https://app.example/cb");
    // The first sends the portal's own address as `Host`. The second is Debian's proxy_params, which drops the port.
    let ports = [(); 2].map(|()| free_port());
    let servers = ports.iter().zip(["", "proxy_set_header Host $host;"]).map(|(port, more)| {
        format!("server {{ listen 127.0.0.1:{port}; location / {{ proxy_pass http://127.0.0.1:{}; {more} }} }}", instance.port)
    });
    let temporary = ["client_body", "proxy", "fastcgi", "uwsgi", "scgi"]
        .map(|kind| format!("{kind}_temp_path tmp;"));
    let http = String::from_iter(temporary.into_iter().chain(servers));
    instance.write("nginx.conf", &format!("daemon off; master_process off; pid nginx.pid; events {{}} http {{ access_log off; {http} }}"));
    let mut nginx = Command::new("target/nginx/usr/sbin/nginx");
    nginx.args([
        "-p",
        &instance.customer.arg(""),
        "-c",
        "nginx.conf",
        "-e",
        "stderr",
    ]);
    let mut nginx = ServerProcess::start(nginx, &instance.path("nginx.log"));
    nginx.wait_until("listening", || {
        TcpStream::connect(("127.0.0.1", ports[1])).is_ok()
    });
    assert!(
        curl(
            &instance,
            "",
            &format!("http://localhost:{}/jwks", ports[0])
        )
        .starts_with("421")
    );

    instance.configure(
        "portal",
        "behind = { proxies = ['127.0.0.0/8'], header = 'X-Forwarded-For' }",
    );
    instance.start_portal();
    let asking = format!(
        "client_id=app&response_type=code&scope=openid&redirect_uri=https://app.example/cb&state={}",
        "s".repeat(6_000)
    );
    for port in ports {
        let page = curl(
            &instance,
            "",
            &format!("http://localhost:{port}/authorize?{asking}"),
        );
        assert!(
            page.starts_with("200") && page.contains(&format!("url={}/#request=", instance.issuer)),
            "{page}"
        );
        let page = curl(
            &instance,
            &format!(
                "-H sec-fetch-dest:document -d {asking}{}",
                "s".repeat(6_000)
            ),
            &format!("http://localhost:{port}/logout"),
        );
        assert!(
            page.starts_with("200") && page.contains("action=\"/logout?again\""),
            "{page}"
        );
    }
}

#[test]
fn tls_1_2_is_refused_until_it_is_allowed() {
    let mut instance = LoginInstance::start();
    let keys = |instance: &LoginInstance| {
        curl(
            instance,
            &format!("--tls-max 1.2 --cacert {ETC}/ca.pem"),
            &format!("{}/jwks", instance.issuer),
        )
    };
    assert!(keys(&instance).starts_with("000"));
    instance.configure("portal", "allow_tls12 = true");
    instance.start_portal();
    assert!(keys(&instance).starts_with("200"));
}

#[test]
fn the_logout_address_of_grafanas_guide_leads_back_to_it() {
    let instance = LoginInstance::start();
    let guide = std::fs::read_to_string("docs/reference/applications/recipes.md").unwrap();
    let after = |start| {
        guide
            .lines()
            .find_map(|line| line.strip_prefix(start))
            .unwrap()
    };
    instance.run(after("dta ")).ok();
    instance.add_enrolled_user("alice");
    let mut browser = TestPortalClient::new(&instance);
    browser.sign_in("alice");
    let asked = browser.get(after("signout_redirect_url = https://login.example"));
    let (_, logout) = asked
        .header("location")
        .unwrap()
        .split_once("#logout=")
        .unwrap();
    let next = browser.api("sign-out", &json!({ "logout": logout }));
    assert_eq!(next["redirect"], "https://grafana.example/login");
    assert!(!browser.is_signed_in());
}

#[test]
fn a_script_learns_what_has_changed_what_exists_and_why_a_command_has_failed() {
    let instance = LoginInstance::start();
    instance.add_app("shop --redirect https://shop.example/back");
    instance.run("user add alice").ok();

    for set in [
        "app set shop --name Shop",
        "user set alice --add-group staff",
    ] {
        assert_eq!(instance.json(set)["changed"], true, "{set}");
        let events = instance.json("user events");
        assert_eq!(instance.json(set)["changed"], false, "{set}");
        assert_eq!(instance.json("user events"), events, "{set}");
    }

    for (line, exit, message) in [
        (
            "user add alice",
            6,
            "alice already exists; use `dta user invite`",
        ),
        (
            "app add shop --redirect https://a.example/",
            6,
            "already in use",
        ),
        ("user show nobody", 4, "nobody"),
        ("user add", 2, "required arguments"),
        ("uesr", 2, "uesr"),
        // A server has no result in JSON, but an error.
        ("portal --config missing.toml", 2, "missing.toml"),
    ] {
        let output = instance.run(&format!("{line} --json-errors"));
        let object: serde_json::Value = serde_json::from_str(&output.stdout).unwrap();
        let error = &object["error"];
        assert_eq!(
            (output.code, &error["exit"]),
            (exit, &json!(exit)),
            "{output:?}"
        );
        assert!(
            error["message"].as_str().unwrap().contains(message),
            "{error}"
        );
    }

    // A list is no object, and stays as it is.
    let listed = instance.run("user list --json-errors").ok();
    assert_eq!(
        serde_json::from_str::<serde_json::Value>(&listed).unwrap(),
        instance.json("user list")
    );
}
