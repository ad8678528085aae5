//! What a container needs. Each permission is off until the operator asks for it, and then refuses everybody else.
//!
//! Addresses of the loopback network stand for the containers. `tests/package/image.sh` runs real ones.

use std::fs::{self, Permissions};
use std::io::{Read, Write};
use std::net::TcpListener;
use std::os::unix::fs::{PermissionsExt, symlink};

use rustix::process::Signal;
use serde_json::Value;

use crate::common::http::connect_from;
use crate::common::login_instance::{ETC, LoginInstance};
use crate::common::phone::SimulatedPhone;
use crate::common::portal_client::TestPortalClient;
use crate::common::process::{free_port, wait_for};

const PROXY: [u8; 4] = [127, 0, 0, 2];
const APPLICATION: [u8; 4] = [127, 0, 0, 3];
const UNLISTED_CALLER: [u8; 4] = [127, 0, 0, 4];
const BEHIND: &str = "behind = { proxies = ['127.0.0.2'], header = 'X-Forwarded-For' }";
const INTERNAL: &str = "internal = { names = ['portal:8080'], callers = ['127.0.0.2/31'] }";

/// The whole reply to a request in plain HTTP, or nothing if the server hangs up.
fn ask(from: [u8; 4], port: u16, line: &str, fields: &str, body: &str) -> String {
    let mut stream = connect_from(from, port).unwrap();
    let mut reply = String::new();
    let length = body.len();
    let request = format!(
        "{line} HTTP/1.1\r\n{fields}\r\nconnection: close\r\ncontent-length: {length}\r\n\r\n{body}"
    );
    let _ = stream
        .write_all(request.as_bytes())
        .and_then(|()| stream.read_to_string(&mut reply));
    reply
}

#[track_caller]
fn has(reply: &str, status: u16, text: &str) {
    assert!(
        reply.starts_with(&format!("HTTP/1.1 {status} ")) && reply.contains(text),
        "{reply}"
    );
}

#[track_caller]
fn json_of(reply: &str) -> Value {
    has(reply, 200, "");
    reply.split_once("\r\n\r\n").unwrap().1.parse().unwrap()
}

/// What a process says when it does not start with these further keys.
#[track_caller]
fn refusal_of(instance: &LoginInstance, role: &str, keys: &str) -> String {
    let file = format!("{ETC}/{role}.toml");
    let good = instance.read(&file);
    instance.configure(role, keys);
    let printed = instance
        .run(&format!("ping {role} --config {file}"))
        .failed(2);
    instance.write(&file, &good);
    printed
}

/// Replaces the portal's TLS by plain HTTP on all addresses.
fn speak_plainly(instance: &mut LoginInstance, keys: &str) {
    let port = instance.port;
    let socket = instance.path("run/dta-login/login/verifier.sock");
    instance.write(
        &format!("{ETC}/portal.toml"),
        &format!(
            "listen = '0.0.0.0:{port}'\nverifier_socket = {socket:?}\nplain_http = true\n{keys}"
        ),
    );
    instance.start_portal();
}

#[test]
fn plain_http_is_for_the_listed_proxies_alone_and_no_reload_opens_it_to_others() {
    let mut instance = LoginInstance::start();
    let both = refusal_of(&instance, "portal", &format!("plain_http = true\n{BEHIND}"));
    assert!(both.contains("either `plain_http` or `tls_cert`"), "{both}");
    speak_plainly(&mut instance, &format!("{BEHIND}\nmax_connections = 8"));
    for (keys, reason) in [
        ("plain_http = false", "`listen` must be a loopback address"),
        (
            "behind = { proxies = [], header = 'X' }",
            "needs `behind.proxies`",
        ),
        (
            "behind = { proxies = ['0.0.0.0/0'], header = 'X' }",
            "0.0.0.0/0 is not one",
        ),
        (
            "internal = { names = ['a'], callers = ['192.0.2.1'] }",
            "192.0.2.1/32 is not one",
        ),
        (
            "internal = { names = ['a'], callers = [] }",
            "one in `callers`",
        ),
        (
            "internal = { names = ['http://a/'], callers = ['::1'] }",
            "HOST or HOST:PORT",
        ),
    ] {
        let printed = refusal_of(&instance, "portal", keys);
        assert!(printed.contains(reason), "{printed}");
    }

    let port = instance.port;
    let fields = format!("host: localhost:{port}\r\nx-forwarded-for: 127.0.0.2");
    let only_the_proxy_is_served = || {
        for line in ["GET /", "GET /health", "GET /jwks"] {
            has(&ask(PROXY, port, line, &fields, ""), 200, "");
            has(
                &ask(UNLISTED_CALLER, port, line, &fields, ""),
                403,
                "127.0.0.4 is not a listed proxy",
            );
        }
    };
    // More than `max_connections`, and they take none of the proxy's places. From one address, they would only meet
    // that address's limit.
    let _idle = Vec::from_iter((10..22).map(|host| connect_from([127, 0, 0, host], port).unwrap()));
    only_the_proxy_is_served();
    instance
        .run(&format!("ping portal --config {ETC}/portal.toml"))
        .ok();

    let portal = instance.portal.as_ref().unwrap();
    instance.configure(
        "portal",
        &format!("plain_http = false\nlisten = '127.0.0.1:{port}'"),
    );
    portal.signal(Signal::HUP);
    wait_for("the refusal of the reload", || {
        portal
            .log()
            .contains("the new settings conflict with the old listen")
    });
    only_the_proxy_is_served();
    assert!(portal.log().contains("refused plain HTTP"));
}

#[test]
fn a_listed_application_redeems_a_code_by_an_internal_name_and_gets_nothing_else_there() {
    let mut instance = LoginInstance::start();
    let secret = instance.add_app("app --redirect https://app.example/cb");
    let phone = SimulatedPhone::enrol(&instance, "alice", &instance.run("user add alice").ok());
    let form = phone
        .code(&mut TestPortalClient::new(&instance), &secret)
        .unwrap();
    let port = instance.port;
    let inside = "host: portal:8080";
    let get = |from, path: &str, fields: &str| ask(from, port, &format!("GET {path}"), fields, "");

    speak_plainly(&mut instance, BEHIND);
    has(&get(APPLICATION, "/jwks", inside), 403, "not a listed");
    has(&get(PROXY, "/jwks", inside), 421, "this service is at");

    speak_plainly(&mut instance, &format!("{BEHIND}\n{INTERNAL}"));
    let found = json_of(&get(
        APPLICATION,
        "/.well-known/openid-configuration",
        inside,
    ));
    assert_eq!(found["issuer"], instance.issuer);
    assert_eq!(
        found["authorization_endpoint"],
        format!("{}/authorize", instance.issuer)
    );
    assert_eq!(found["token_endpoint"], "http://portal:8080/token");
    assert_eq!(found["jwks_uri"], "http://portal:8080/jwks");
    let public = format!("host: localhost:{port}");
    let found = json_of(&get(PROXY, "/.well-known/openid-configuration", &public));
    assert_eq!(
        found["token_endpoint"],
        format!("{}/token", instance.issuer)
    );

    has(
        &ask(UNLISTED_CALLER, port, "POST /token", inside, &form),
        403,
        "not a listed",
    );
    let tokens = json_of(&ask(APPLICATION, port, "POST /token", inside, &form));
    let token = tokens["access_token"].as_str().unwrap();
    let bearer = format!("{inside}\r\nauthorization: Bearer {token}");
    has(&get(APPLICATION, "/userinfo", &bearer), 200, "\"sub\"");
    has(&get(APPLICATION, "/jwks", inside), 200, "\"keys\"");

    for path in ["/", "/authorize", "/api/context"] {
        has(&get(APPLICATION, path, inside), 403, "not a listed");
        has(&get(PROXY, path, inside), 421, "this service is at");
    }
    has(&get(APPLICATION, "/jwks", &public), 403, "not a listed");
    let passed_on = format!("{inside}\r\nx-forwarded-for: 192.0.2.1");
    has(&get(PROXY, "/jwks", &passed_on), 421, "this service is at");
    let posing = format!("{inside}\r\nx-forwarded-for: 127.0.0.3");
    has(&get(UNLISTED_CALLER, "/jwks", &posing), 403, "not a listed");
}

#[test]
fn health_and_metrics_leave_loopback_only_for_listed_callers() {
    let mut instance = LoginInstance::start();
    let ports = ["verifier", "portal"].map(|role| {
        let port = free_port();
        let everywhere = format!("monitor_listen = '0.0.0.0:{port}'");
        let printed = refusal_of(&instance, role, &everywhere);
        assert!(
            printed.contains("unless `monitor_callers` lists"),
            "{printed}"
        );
        let printed = refusal_of(&instance, role, "monitor_callers = []");
        assert!(printed.contains("`monitor_callers` is empty"), "{printed}");
        instance.configure(
            role,
            &format!("{everywhere}\nmonitor_callers = ['127.0.0.2']"),
        );
        port
    });
    instance.start_verifier();
    instance.start_portal();
    for (port, server) in ports
        .into_iter()
        .zip([&instance.verifier, &instance.portal])
    {
        wait_for("the listener", || connect_from(PROXY, port).is_ok());
        for (line, text) in [("GET /health", "true"), ("GET /metrics", "dta_build_info")] {
            has(&ask(PROXY, port, line, "host: pod", ""), 200, text);
            assert_eq!(ask(UNLISTED_CALLER, port, line, "host: pod", ""), "");
        }
        let log = || server.as_ref().unwrap().log();
        wait_for("the warning", || log().contains("not in `monitor_callers`"));
    }
}

#[test]
fn a_back_channel_is_plain_only_for_an_application_that_asks_for_it() {
    let mut instance = LoginInstance::start();
    let neighbour = TcpListener::bind("127.0.0.1:0").unwrap();
    // This spelling reaches the listener, and does not count as localhost.
    let port = neighbour.local_addr().unwrap().port();
    let address = format!("http://[::ffff:127.0.0.1]:{port}/out");
    let secret = instance.add_app("app --redirect https://app.example/cb");
    let printed = instance.run(&format!("app set app --backchannel-logout {address}"));
    assert!(
        printed.stderr.contains("or with `plain_backchannel`"),
        "{}",
        printed.stderr
    );
    assert_ne!(printed.code, 0);

    let file = format!("{ETC}/verifier.toml");
    let asked = format!("{}plain_backchannel = true\n", instance.read(&file));
    for (key, value) in [
        ("logout_redirect", format!("['{address}']")),
        ("radius = true\npassword_form", format!("'{address}'")),
        ("backchannel_logout", "'ftp://wiki/out'".to_owned()),
    ] {
        instance.write(&file, &format!("{asked}{key} = {value}\n"));
        let printed = refusal_of(&instance, "verifier", "");
        assert!(printed.contains("must be a full https URL"), "{printed}");
    }
    instance.write(&file, &format!("{asked}backchannel_logout = '{address}'\n"));
    instance.start_verifier();
    instance.run("app apply --yes").ok();
    let phone = SimulatedPhone::enrol(&instance, "alice", &instance.run("user add alice").ok());
    phone
        .code_flow(&mut TestPortalClient::new(&instance), &secret)
        .unwrap();
    instance.run("user disable alice").ok();
    let mut stream = neighbour.accept().unwrap().0;
    let mut start = [0; 10];
    stream.read_exact(&mut start).unwrap();
    assert_eq!(&start, b"POST /out ");
}

#[test]
fn a_verifier_on_postgresql_runs_from_mounted_secrets_and_forgets_its_disk() {
    let mut instance = LoginInstance::prepare("https")
        .with_postgres(true)
        .running();
    instance.add_enrolled_user("alice");
    instance.verifier.take().unwrap().terminate();
    // As the kubelet lays a volume out: each name leads through `..data` to a dated directory.
    let etc = instance.path(ETC);
    let secrets = [
        "customer.key",
        "server-share",
        "id-token-rs256.pem",
        "id-token-es256.pem",
    ];
    fs::create_dir(etc.join("..2030_01_01")).unwrap();
    symlink("..2030_01_01", etc.join("..data")).unwrap();
    for name in secrets.iter().chain(&["verifier.toml", "customer.toml"]) {
        fs::rename(etc.join(name), etc.join("..data").join(name)).unwrap();
        symlink(format!("..data/{name}"), etc.join(name)).unwrap();
    }
    let chmod =
        |name, mode| fs::set_permissions(etc.join(name), Permissions::from_mode(mode)).unwrap();
    let start = format!("verifier --config {ETC}/verifier.toml");
    for name in secrets {
        chmod(name, 0o644);
        let printed = instance.run(&start).stderr;
        assert!(
            printed.contains(name) && printed.contains(" 0440"),
            "{printed}"
        );
        // A group may read the signing key only if root owns it, as in a pod.
        let is_for_the_group = name != "customer.key" || rustix::process::geteuid().is_root();
        chmod(name, if is_for_the_group { 0o440 } else { 0o400 });
    }

    let state = instance.path("var/lib/dta-login/login");
    fs::remove_dir_all(&state).unwrap();
    instance.start_verifier();
    instance.log_in("alice", "pin").ok();

    // The file `database-made` is all that tells a lost database from a new login.
    instance.verifier.take().unwrap().terminate();
    fs::remove_dir_all(&state).unwrap();
    instance.empty_postgres();
    let printed = instance.run(&start).failed(1);
    assert!(
        printed.contains("the database in `[database]` is empty"),
        "{printed}"
    );
}

/// The supplied Compose files, without their comments.
fn compose_files() -> Vec<String> {
    let folder = concat!(env!("CARGO_MANIFEST_DIR"), "/packaging/containers");
    let mut files = Vec::new();
    for entry in fs::read_dir(folder).unwrap() {
        if let Ok(text) = fs::read_to_string(entry.unwrap().path().join("compose.yaml")) {
            let lines = text.lines().filter(|line| !line.trim().starts_with('#'));
            files.push(lines.collect::<Vec<_>>().join("\n"));
        }
    }
    assert!(files.len() >= 2, "a Compose file is missing in {folder}");
    files
}

/// Without an address, Docker publishes a port on IPv6 too, and relays those callers from one private address.
#[test]
fn compose_publishes_each_port_on_ipv4_alone() {
    for file in compose_files() {
        assert!(file.contains("ports:"), "{file}");
        for list in file.lines().filter_map(|line| line.split_once("ports:")) {
            for port in list.1.split(',') {
                let port = port.trim_start_matches([' ', '[', '"']);
                assert!(
                    port.starts_with("0.0.0.0:") || port.starts_with("${CONSOLE_ADDRESS:-127."),
                    "this port has no IPv4 address: {port}"
                );
            }
        }
    }
}

#[test]
fn compose_limits_the_log_of_each_service() {
    const LIMITED: &str = "logging: *logging";
    for file in compose_files() {
        // Empty lines separate the top-level keys, and the services.
        let block = |start: &str| {
            let found = file.split("\n\n").find(|block| block.contains(start));
            found.unwrap_or_else(|| panic!("no `{start}` in {file}"))
        };
        for key in ["driver: json-file", "max-size: ", "max-file: "] {
            assert!(block("&logging").contains(key), "{key}");
        }
        assert!(block("&server").contains(LIMITED));

        let services = file.split_once("\nservices:\n").unwrap().1;
        for service in services.split("\n\n").take_while(|it| it.starts_with(' ')) {
            assert!(
                service.contains(LIMITED)
                    || (service.contains("<<: *server") && !service.contains("logging:")),
                "this service's log has no limit:\n{service}"
            );
        }
    }
}
