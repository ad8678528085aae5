//! 80 columns, plain text, on every screen.

use super::*;
use crate::ceremonies::admin;

#[test]
fn every_screen_fits_eighty_columns() {
    let mut dta = Dta::before_the_ceremony("wide", 2, 3);
    let plan = std::fs::read_to_string(dta.path("plan.toml")).unwrap();
    std::fs::write(dta.path("bad.toml"), plan.replace("m = 2", "m = 9")).unwrap();
    let screens = |dta: &Dta, commands: &[&[&str]]| {
        for words in commands {
            let screen = dta.on_terminal("vt100", words).end().stdout;
            assert!(!screen.trim().is_empty(), "{words:?} shows nothing");
            assert_plain(&screen);
        }
    };
    let key = dta.key_name(1);
    screens(
        &dta,
        &[
            &["ceremony", "check", "plan.toml"],
            &["ceremony", "check", "bad.toml"],
            &["ceremony", "check", "nowhere.toml"],
            &[
                "ceremony",
                "rehearse",
                "plan.toml",
                "--onto",
                "wide-holder-1:1=paper",
                "--non-interactive",
            ],
            &[
                "ceremony",
                "approve",
                "plan.toml",
                "--holder-key",
                &key,
                "--passphrase-file",
                "passphrase",
            ],
            &["ceremony", "words", "abandon"],
            &["holder", "new", "zoe", "--passphrase-file", "passphrase"],
            &["holder", "new", "zoe", "--passphrase-file", "passphrase"],
            &["holder", "inspect", "zoe.holder.pub"],
            &["status", "--socket", "nowhere.sock"],
        ],
    );
    dta.run_ceremony().ok();
    dta.start();
    let share = dta.share(1).display().to_string();
    let socket = dta.arg("operator.sock");
    let passphrase = ["--passphrase-file", "passphrase"];
    let with_key = |words: &[&'static str]| -> Vec<String> {
        let all = [words, &["--holder-key", key.as_str()], &passphrase[..]].concat();
        all.into_iter().map(str::to_owned).collect()
    };
    let inspect = with_key(&["holder", "inspect"]);
    let mut inspect: Vec<_> = inspect.iter().map(String::as_str).collect();
    inspect.push(&share);
    let hash = dta.operator(&["ceremony", "reshare", "--hash"]).ok();
    assert_eq!(hash.trim().len(), 64);
    screens(
        &dta,
        &[
            &inspect,
            &[
                "ceremony",
                "verify",
                "--transcript",
                "out/transcript.json",
                "--manifest",
                "out/manifest.json",
                "--plan",
                "plan.toml",
                "--vkey",
                "out/authority.vkey",
            ],
            &[
                "ceremony",
                "verify",
                "--transcript",
                "out/transcript.json",
                "--manifest",
                "out/manifest.json",
                "--plan",
                "bad.toml",
            ],
            &["status", "--socket", &socket],
            &["session", "show", "--socket", &socket],
            &["session", "open", "--socket", &socket],
            &["session", "show", "--no-wait", "--socket", &socket],
            &["session", "request", "--socket", &socket],
            &["session", "submit", "plan.toml", "--socket", &socket],
            &["session", "close", "--socket", &socket],
            &["ceremony", "reshare", "--hash", "--socket", &socket],
            &["ceremony", "reshare", "--abort", "--socket", &socket],
            &["lock", "--socket", &socket],
        ],
    );
    dta.unlock(&[1, 2]);
    let out = dta.arg("acme");
    dta.dta(&["request", "new-key", "--out", &out]).ok();
    let public = format!("{out}.pub");
    dta.operator(&["customer", "add", "acme", "--key", &public])
        .ok();
    dta.operator(&["customer", "rotate", "acme"]).ok();
    let hsm = dta.hsm.config_path().display().to_string();
    let serial = dta.hsm.client().token_info().unwrap().serial;
    let people = ["--share", &share, "--holder-key", &key];
    let drill = ["ceremony", "drill", "--backup", "one.backup"];
    let drill = [&drill[..], &people, &passphrase, &["--socket", &socket]].concat();
    // Both are refused: the state directory and the token are in use.
    let machine = [
        "--backup",
        "one.backup",
        "--state-dir",
        "state",
        "--hsm-config",
        &hsm,
    ];
    let restore = [
        &["ceremony", "restore"][..],
        &machine[..],
        &["--log-is-lost"],
    ]
    .concat();
    let recover = [
        "ceremony",
        "recover",
        "plan.toml",
        "--without-pins",
        "--out",
        "new",
    ];
    let recover = [&recover[..], &machine, &people, &passphrase].concat();
    screens(
        &dta,
        &[
            &["status", "--socket", &socket],
            &["backup", "--out", "one.backup", "--socket", &socket],
            &["backup", "inspect", "one.backup"],
            &drill,
            &["ceremony", "drill", "--close", "--socket", &socket],
            &[
                "ceremony",
                "drill",
                "--submit",
                "plan.toml",
                "--socket",
                &socket,
            ],
            &restore,
            &recover,
            &["ceremony", "reshare", "--show", "--socket", &socket],
            &["hsm", "list", "--socket", &socket],
            &["hsm", "plan", "--remove", &serial, "--socket", &socket],
            &["hsm", "add", "--show", "--socket", &socket],
            &["hsm", "abort", "--socket", &socket],
            &[
                "customer", "retire", "acme", "k1", "--yes", "k1", "--socket", &socket,
            ],
            &["customer", "list", "--socket", &socket],
            &["customer", "show", "acme", "--socket", &socket],
            &[
                "customer", "add", "acme", "--key", &public, "--socket", &socket,
            ],
        ],
    );
}

#[test]
fn every_screen_of_the_admin_set_fits_eighty_columns() {
    let dta = admin::founded("blue");
    let hsm = dta.hsm.config_path().display().to_string();
    let machine = ["--state-dir", "state", "--hsm-config", &hsm];
    let shares = ["ann", "bea"].map(|holder| {
        let share = admin::share_of(&dta, holder, "admin-1");
        (share.display().to_string(), format!("{holder}.holder"))
    });
    let mut people = Vec::new();
    for (share, key) in &shares {
        people.extend(["--share", share, "--holder-key", key]);
        people.extend(["--passphrase-file", "passphrase"]);
    }
    let status = [&["ceremony", "admin", "status"][..], &machine[..]].concat();
    let finish = [&["ceremony", "admin", "finish"][..], &machine[..], &people].concat();
    let reset = [
        "ceremony",
        "admin",
        "reset-pin",
        "--user-pin-out",
        "new-pin",
    ];
    let reset = [&reset[..], &machine, &["--out", "admin-2"], &people].concat();
    // The second time, the shares belong to the previous set, and each is refused.
    let renew = ["ceremony", "admin", "renew", "--out", "admin-3"];
    let renew = [&renew[..], &machine, &people].concat();
    for (words, code) in [(&status, 0), (&reset, 0), (&renew, 4), (&finish, 0)] {
        let Ran {
            code: got, stdout, ..
        } = dta.on_terminal("vt100", words).end();
        assert_eq!(got, code, "{words:?}: {stdout}");
        assert!(!stdout.trim().is_empty(), "{words:?} shows nothing");
        assert_plain(&stdout);
    }
}
