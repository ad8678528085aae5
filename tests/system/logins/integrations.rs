//! Lists of users, email, sites that verify people themselves, RADIUS, and what must never be written down.

use std::fs;

use serde_json::{Value, json};

use crate::common::login_instance::{DATABASE, ETC, LoginInstance, PIN};
use crate::common::portal_client::TestPortalClient;
use crate::common::process::wait_for;
use crate::common::secret_search::{SecretSearch, files_of};

fn mails(instance: &LoginInstance) -> Vec<String> {
    instance
        .read("mails")
        .split("From: ")
        .skip(1)
        .map(str::to_owned)
        .collect()
}

#[test]
fn an_import_invites_a_thousand_people_and_disables_those_who_left() {
    let mut instance = LoginInstance::start();
    instance.add_enrolled_user("leaver");
    instance.configure("verifier", "mail_command = ['tee', '-a', 'mails']");
    instance.start_verifier();
    let people =
        String::from_iter((1..1_000).map(|at| format!("Jörg {at};p{at}@example.com;de-AT\r\n")));
    let list = format!("\u{feff}Name;E-Mail;Language\r\n{people}=cmd();;\r\n");
    fs::write(
        instance.path("users.csv"),
        Vec::from_iter(list.encode_utf16().flat_map(u16::to_le_bytes)),
    )
    .unwrap();
    fs::write(instance.path("ivan.csv"), b"name\r\n\xc8\xe2\xe0\xed\r\n").unwrap();
    let in_cyrillic = "user import ivan.csv --dry-run --force";
    let refusal = instance.run(in_cyrillic).failed(4);
    assert!(refusal.contains("line 2 is not valid UTF-8"), "{refusal}");
    let named = instance.json(&format!("{in_cyrillic} --encoding windows-1251"));
    assert_eq!(named["added"], json!(["Иван"]));
    assert_eq!(
        instance.json("user import users.csv --dry-run --force")["disabled"],
        json!(["leaver"])
    );
    assert!(
        instance
            .run("user import users.csv --dry-run")
            .failed(4)
            .contains("--force")
    );
    instance.log_in("leaver", "pin").ok();
    let by_hand = instance.run("user import users.csv --force").ok();
    assert!(
        by_hand.lines().count() == 2 && by_hand.contains("\n\"'=cmd()\",\"\",\"https://"),
        "{by_hand}"
    );
    assert!(
        instance
            .log_in("leaver", "pin")
            .failed(4)
            .contains("disabled")
    );
    let sent = mails(&instance);
    assert!(
        sent.len() == 999
            && sent[0].contains("Guten Tag Jörg 1,")
            && sent[0].contains("Subject: =?utf-8?")
    );
    instance.enrol("phone", &sent[0]).ok();
    wait_for("the announcement", || {
        instance.read("mails").contains("„phone“")
    });
    assert_eq!(
        instance.json("user import users.csv")["invitations"],
        json!([])
    );

    let [known, unknown] = ["p2@example.com", "nobody"]
        .map(|name| TestPortalClient::new(&instance).api("mail", &json!({ "name": name })));
    assert_eq!(known, unknown);
    wait_for("the mail that was asked for", || {
        mails(&instance).len() == 1_001
    });
    instance.write("cut.csv", "name\nJörg 1\n");
    assert!(
        instance
            .run("user import cut.csv")
            .failed(4)
            .contains("999 of 1000")
    );
    instance.configure(
        "verifier",
        "mail_command = ['sh', '-c', 'cat >&2; echo no account is set >&2; exit 78']",
    );
    instance.start_verifier();
    let unsent = instance.run("user add late --email late@example.com");
    assert!(
        unsent.code == 1 && unsent.stdout.contains("#code="),
        "{unsent:?}"
    );
    let log = instance.read("verifier.log");
    let code = unsent.stdout.trim().rsplit('=').next().unwrap();
    assert!(
        log.contains("no account is set") && !log.contains(code),
        "{log}"
    );
}

#[test]
fn only_an_application_with_may_enrol_obtains_an_invitation() {
    let instance = LoginInstance::start();
    let plain = instance.add_app("plain --redirect https://app.example/");
    let bank = instance.add_app("bank --may-enrol --redirect https://bank.example/");
    let mut server = TestPortalClient::new(&instance);
    let mut ask = |secret: &str, body: Value| {
        server.send(
            "POST /verification",
            &[&format!("authorization: Bearer {secret}")],
            &body.to_string(),
        )
    };
    assert_eq!(
        [&plain, "", "wrong"].map(|secret| ask(secret, json!({ "userId": "ann" })).status),
        [403, 401, 401]
    );
    for bad in [
        json!({}),
        json!({ "userId": "a\nb" }),
        json!({ "userId": "ann", "redirectURI": "https://app.example/" }),
        json!({ "userId": "ann", "expiration": "2001-01-01T00:00:00Z" }),
    ] {
        assert_eq!(ask(&bank, bad).status, 400);
    }
    assert_eq!(instance.json("user list"), json!([]));
    let made = ask(
        &bank,
        json!({ "userId": "ann", "deviceName": "Till 3", "redirectURI": "https://bank.example/" }),
    )
    .json();
    instance
        .enrol("ann", made["verificationURL"].as_str().unwrap())
        .ok();
    let device = &instance.json("user show ann")["devices"][0];
    assert_eq!(
        [&device["label"], &device["added_by"]],
        ["Till 3", "app:bank"]
    );
    assert_eq!(
        server.api("invitation", &json!({ "code": plain }))["error"],
        "unknown-code"
    );
    assert_eq!(server.send("POST /registration", &[], "{}").status, 404);
}

#[test]
fn a_one_time_password_works_once_for_its_user_and_a_radius_server() {
    let instance = LoginInstance::start();
    let plain = instance.add_app("plain --redirect https://app.example/");
    let radius = instance.add_app("vpn --radius");
    instance.add_enrolled_user("alice");
    instance.add_enrolled_user("bob");
    let mut visitor = TestPortalClient::new(&instance);
    let password = visitor.prove("alice", &json!({ "to": "get-password" }))["code"].take();
    let statuses = [
        (&plain, "alice"),
        (&radius, "bob"),
        (&radius, "alice"),
        (&radius, "alice"),
    ]
    .map(|(secret, name)| {
        let body =
            json!({ "User-Name": { "value": [name] }, "User-Password": { "value": [password] } });
        visitor
            .send(
                "POST /otp/radius",
                &[&format!("authorization: Bearer {secret}")],
                &body.to_string(),
            )
            .status
    });
    assert_eq!(statuses, [403, 401, 204, 401]);
}

#[test]
fn no_pin_token_share_mpin_id_or_code_is_logged_or_stored() {
    let mut instance = LoginInstance::start();
    let secret = instance.add_app("app --redirect https://app.example/");
    instance.add_enrolled_user("alice");
    instance.log_in("alice", "wrong-pin").failed(4);
    let mut browser = TestPortalClient::new(&instance);
    browser.sign_in("alice");
    let code_in = |address: &str| address.split("code=").nth(1).unwrap()[..43].to_owned();
    let client = "client_id=app&redirect_uri=https://app.example/";
    let code = code_in(
        browser
            .get(&format!(
                "/authorize?{client}&response_type=code&scope=openid"
            ))
            .header("location")
            .unwrap(),
    );
    let tokens = browser
        .send(
            "POST /token",
            &[],
            &format!("{client}&grant_type=authorization_code&code={code}&client_secret={secret}"),
        )
        .json();
    let short = browser.prove("alice", &json!({ "to": "add-device" }));
    let stored = instance.read("alice.device").parse::<Value>().unwrap();
    let text = |value: &Value| value.as_str().unwrap().to_owned();
    let identity = text(&instance.json("user show alice")["devices"][0]["identity"]);
    let share = instance.json(&format!(
        "request client-share --config customer.toml --identity {identity}"
    ));
    let in_hex = [
        text(&stored["token"]),
        text(&stored["device"]["mpin_id"]).split_off(32),
        text(&share["share"]),
        instance.read(&format!("{ETC}/server-share")),
    ];
    let texts = [
        secret,
        code,
        code_in(&instance.read("invitation")),
        text(&tokens["access_token"]),
    ];
    // This cookie says only that the browser has had a device.
    browser
        .cookies
        .retain(|name, _| !name.ends_with("dta-enrolled"));
    let mut secrets = Vec::from_iter(
        texts
            .into_iter()
            .chain(browser.cookies.into_values())
            .map(String::into_bytes),
    );
    secrets.extend(in_hex.map(|digits| hex::decode(digits).unwrap()));
    for server in [&mut instance.portal, &mut instance.verifier] {
        assert_eq!(server.as_mut().unwrap().terminate(), 0);
    }
    let search = SecretSearch::new(&secrets);
    assert!(
        search
            .find(instance.read("alice.device").as_bytes())
            .is_some(),
        "the search finds"
    );
    let database = instance.postgres.as_ref().map_or(DATABASE, |cluster| {
        let mut dump = cluster.client("pg_dump");
        assert!(
            dump.arg("-f")
                .arg(instance.path("dump"))
                .arg("login")
                .status()
                .unwrap()
                .success()
        );
        "dump"
    });
    let files = [
        "portal.log",
        "verifier.log",
        database,
        &format!("{ETC}/verifier.toml"),
    ]
    .map(|name| instance.path(name));
    search.assert_in_none(&files);
    // These two are too short to search for in any form other than a plain word.
    for file in files {
        let content = String::from_utf8_lossy(&std::fs::read(&file).unwrap()).into_owned();
        assert!(!content.contains(&text(&short["code"])), "{file:?}");
        assert!(
            !content
                .split(|c: char| !c.is_alphanumeric())
                .any(|word| word == PIN),
            "{file:?}"
        );
    }
    for dta in &instance.dtas {
        search.assert_in_none(&files_of(dta));
        SecretSearch::new(&["alice@example.com"]).assert_in_none(&files_of(dta));
    }
}

#[test]
fn a_renamed_user_keeps_sub_and_devices_and_a_removed_one_leaves_nothing_to_inherit() {
    let instance = LoginInstance::start();
    instance.add_enrolled_user("alice");
    let sub = instance.json("user show alice")["id"].take();
    assert_eq!(instance.json("user rename alice alicia")["id"], sub);
    let accepted = TestPortalClient::new(&instance).prove("alice", &json!({ "to": "sign-in" }));
    assert_eq!(accepted["name"], "alicia");

    let twin = instance.run("user add alice --email ALICE@example.com");
    assert!(
        twin.code == 0 && twin.stderr.contains("same email address as alicia"),
        "{twin:?}"
    );
    assert!(
        instance
            .run("user rename alice Alicia")
            .failed(6)
            .contains("already exists")
    );
    instance.run("user remove alicia").ok();
    assert_ne!(instance.json("user rename alice alicia")["id"], sub);
    assert!(
        instance
            .log_in("alice", "pin")
            .failed(4)
            .contains("removed")
    );

    instance.write("users.csv", "name,email,grups\nalicia,new@example.com,x\n");
    let printed = instance.run("user import users.csv --dry-run").stderr;
    for line in [
        "columns used: \"name\" as name",
        "columns ignored: grups",
        "alicia: email \"ALICE@example.com\" to \"new@example.com\"",
    ] {
        assert!(printed.contains(line), "{printed}");
    }
}

#[test]
fn an_invitation_goes_by_sms_and_its_number_is_kept_nowhere() {
    let mut instance = LoginInstance::start();
    instance.run("user add ann").ok();
    let invite = |instance: &LoginInstance, number: &str| {
        instance.run(&format!("user invite ann --sms={number}"))
    };
    assert!(
        invite(&instance, "+491701234567")
            .stderr
            .contains("`sms_command` is not set")
    );
    instance.configure(
        "verifier",
        "sms_command = ['sh', '-c', 'cat > \"to$0\"; [ $0 != +491700000000 ]']",
    );
    instance.start_verifier();
    for bad in ["0170123456", "+49;ls", "--help", "+1"] {
        invite(&instance, bad).failed(2);
    }
    let undelivered = invite(&instance, "+491700000000");
    assert!(
        undelivered.code == 1 && undelivered.stdout.contains("code="),
        "{undelivered:?}"
    );
    assert!(invite(&instance, "+491701234567").ok().is_empty());
    let link = |number: &str| {
        instance
            .read(&format!("to{number}"))
            .rsplit(' ')
            .next()
            .unwrap()
            .to_owned()
    };
    instance.enrol("ann", &link("+491701234567")).ok();

    let bearer = format!(
        "authorization: Bearer {}",
        instance.add_app("shop --may-enrol --redirect https://shop.example/")
    );
    let order = r#"{"userId":"ben","delivery":"sms","phoneNumber":"+491701234568"}"#;
    assert_eq!(
        TestPortalClient::new(&instance)
            .send("POST /verification", &[&bearer], order)
            .status,
        200
    );
    instance.enrol("ben", &link("+491701234568")).ok();
    instance.run("backup --out all.db").ok();
    for file in ["all.db", "verifier.log", "portal.log"] {
        assert!(
            !String::from_utf8_lossy(&std::fs::read(instance.path(file)).unwrap())
                .contains("4917012345"),
            "{file}"
        );
    }
}

#[test]
fn a_phone_is_offered_only_to_its_applications_and_networks() {
    let mut instance = LoginInstance::start();
    for app in ["kiosk --phone", "shop", "cli --public --device-grant"] {
        instance.add_app(&format!("{app} --redirect https://a.example/"));
    }
    for (network, app, is_offered) in [
        ("127.0.0.0/8", "kiosk", true),
        ("127.0.0.0/8", "shop", false),
        ("192.0.2.0/24", "kiosk", false),
    ] {
        instance.configure("verifier", &format!("phone_networks = ['{network}']"));
        instance.start_verifier();
        let mut screen = TestPortalClient::new(&instance);
        let page = screen.get(&format!("/authorize?client_id={app}&response_type=code&scope=openid&redirect_uri=https://a.example/"));
        let asking = json!({ "request": page.header("location").unwrap().split_once("#request=").unwrap().1 });
        assert_eq!(screen.api("context", &asking)["asked"]["phone"], is_offered);
        assert_eq!(screen.api("phone", &asking)["code"].is_string(), is_offered);
        let terminal = screen
            .send("POST /device_authorization", &[], "client_id=cli")
            .json();
        assert_eq!(
            terminal["error"] == "unauthorized_client",
            network != "127.0.0.0/8",
            "{terminal}"
        );
    }
}
