//! What an application's owner meets: proxies, old TLS, back channels, and mistakes in the configuration.

use std::io::{Read, Write};
use std::net::{TcpListener, TcpStream};
use std::process::Command;

use serde_json::json;

use crate::common::clock::{Clock, Monotonic};
use crate::common::login_site::{ETC, LoginSite};
use crate::common::phone::Phone;
use crate::common::process::{Ran, Server, free_port, wait_for};
use crate::common::visitor::Visitor;

#[test]
fn a_failed_integration_is_an_event_and_app_set_mends_it() {
    let site = LoginSite::start();
    let secret = site.app("shop --redirect https://shop.example/back --group staff");
    let file = format!("{ETC}/verifier.toml");
    let mut visitor = Visitor::of(&site);
    site.write(
        &file,
        &site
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
    let events = site.run("user events").ok();
    for said in [
        "redirect_uri: https://shop.example/back/",
        "a line feed around it",
        "a secret of 7 characters in the form",
        "a client_id of 43 bytes",
        "Host: 10.1.2.3",
    ] {
        assert!(
            events.contains(said) && !events.contains(&secret) && !events.contains("hunter2"),
            "{said}: {events}"
        );
    }

    visitor.host = own;
    assert!(
        site.run("app set shop --redirect http://shop.example/")
            .failed(4)
            .contains("https")
    );
    assert!(
        site.run("app set shoe --name Shop")
            .failed(4)
            .contains("no application")
    );
    site.run("app set shop --redirect https://shop.example/back/ --refresh-tokens --name Shop")
        .ok();
    assert_eq!(visitor.get(asking).status, 303);
    let app = site.json("app set shop --refresh-tokens=false --name=");
    assert_eq!(
        json!([app["groups"], app["refresh_tokens"], app["name"]]),
        json!([["staff"], false, null])
    );
    let text = site.read(&file);
    assert!(
        text.contains("# Not interns.") && !text.contains("refresh_tokens"),
        "{text}"
    );
}

#[test]
fn a_logout_token_reaches_the_back_channel_after_a_failure_and_a_restart() {
    let mut site = LoginSite::prepare("https");
    site.clock = Some(Clock::new(&site.path("clock"), Monotonic::Stays));
    let mut site = site.running();
    let application = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = application.local_addr().unwrap();
    let secret = site.app(&format!(
        "app --redirect https://app.example/cb --backchannel-logout http://{address}/out"
    ));
    let phone = Phone::enrol(&site, "alice", &site.run("user add alice").ok());
    phone.code_flow(&mut Visitor::of(&site), &secret).unwrap();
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

    site.run("user disable alice").ok();
    answer("502 Bad Gateway");
    wait_for("the failure", || {
        site.run("user events").ok().contains("answered 502")
    });
    assert_eq!(site.json("user status")["logouts"], 1);
    site.start_verifier();
    let clock = site.clock.as_ref().unwrap();
    clock.stop_at(clock.now() + 60);
    answer("200 OK");
    wait_for("the success", || {
        site.run("user events alice").ok().contains("logout-sent")
    });
}

#[test]
fn groups_that_were_narrowed_while_the_verifier_was_stopped_end_the_session_at_its_start() {
    let mut site = LoginSite::start();
    // It never answers, so the logout stays in the outbox.
    let application = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = application.local_addr().unwrap();
    let secret = site.app(&format!(
        "app --redirect https://app.example/cb --group interns --backchannel-logout http://{address}/out"
    ));
    let phone = Phone::enrol(
        &site,
        "alice",
        &site.run("user add alice --group interns").ok(),
    );
    phone.code_flow(&mut Visitor::of(&site), &secret).unwrap();
    assert_eq!(site.json("user status")["logouts"].as_u64().unwrap_or(0), 0);

    let file = format!("{ETC}/verifier.toml");
    site.write(&file, &site.read(&file).replace("interns", "staff"));
    site.start_verifier();
    wait_for("the logout", || site.json("user status")["logouts"] == 1);
}

/// Returns the status, the address of a redirect, and the body.
fn curl(site: &LoginSite, flags: &str, url: &str) -> String {
    let mut curl = site.command(
        "curl",
        &format!("-s -b jar -c jar --noproxy * -w %{{http_code}}%{{redirect_url}} -o page {flags}"),
    );
    let said = Ran::from(curl.arg(url).output().unwrap()).stdout;
    format!(
        "{said} {}",
        std::fs::read_to_string(site.path("page")).unwrap_or_default()
    )
}

#[test]
fn behind_nginx_with_its_defaults_a_port_and_a_long_state_work() {
    let mut site = LoginSite::prepare("http").running();
    site.app("app --redirect https://app.example/cb");
    // The first sends the portal's own address as `Host`. The second is Debian's proxy_params, which drops the port.
    let ports = [(); 2].map(|()| free_port());
    let servers = ports.iter().zip(["", "proxy_set_header Host $host;"]).map(|(port, more)| {
        format!("server {{ listen 127.0.0.1:{port}; location / {{ proxy_pass http://127.0.0.1:{}; {more} }} }}", site.port)
    });
    let temporary = ["client_body", "proxy", "fastcgi", "uwsgi", "scgi"]
        .map(|kind| format!("{kind}_temp_path tmp;"));
    let http = String::from_iter(temporary.into_iter().chain(servers));
    site.write("nginx.conf", &format!("daemon off; master_process off; pid nginx.pid; events {{}} http {{ access_log off; {http} }}"));
    let mut nginx = Command::new("target/nginx/usr/sbin/nginx");
    nginx.args([
        "-p",
        &site.customer.arg(""),
        "-c",
        "nginx.conf",
        "-e",
        "stderr",
    ]);
    let mut nginx = Server::start(nginx, &site.path("nginx.log"));
    nginx.wait_until("listening", || {
        TcpStream::connect(("127.0.0.1", ports[1])).is_ok()
    });
    assert!(curl(&site, "", &format!("http://localhost:{}/jwks", ports[0])).starts_with("421"));

    site.configure(
        "portal",
        "behind = { proxies = ['127.0.0.0/8'], header = 'X-Forwarded-For' }",
    );
    site.start_portal();
    let asking = format!(
        "client_id=app&response_type=code&scope=openid&redirect_uri=https://app.example/cb&state={}",
        "s".repeat(6_000)
    );
    for port in ports {
        let page = curl(
            &site,
            "",
            &format!("http://localhost:{port}/authorize?{asking}"),
        );
        assert!(
            page.starts_with("200") && page.contains(&format!("url={}/#request=", site.issuer)),
            "{page}"
        );
        let page = curl(
            &site,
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
    let mut site = LoginSite::start();
    let keys = |site: &LoginSite| {
        curl(
            site,
            &format!("--tls-max 1.2 --cacert {ETC}/ca.pem"),
            &format!("{}/jwks", site.issuer),
        )
    };
    assert!(keys(&site).starts_with("000"));
    site.configure("portal", "allow_tls12 = true");
    site.start_portal();
    assert!(keys(&site).starts_with("200"));
}

#[test]
fn the_logout_address_of_grafanas_guide_leads_back_to_it() {
    let site = LoginSite::start();
    let guide = std::fs::read_to_string("docs/reference/applications/grafana.md").unwrap();
    let after = |start| {
        guide
            .lines()
            .find_map(|line| line.strip_prefix(start))
            .unwrap()
    };
    site.run(after("dta ")).ok();
    site.enrolled("alice");
    let mut browser = Visitor::of(&site);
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
