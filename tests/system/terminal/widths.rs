//! 80 columns, plain text, on every screen.

use super::*;
use crate::ceremonies::admin;

#[test]
fn every_screen_fits_eighty_columns() {
    let mut dta = Dta::before_the_ceremony("wide", 2, 3);
    let plan = std::fs::read_to_string(dta.path("plan.toml")).unwrap();
    std::fs::write(dta.path("bad.toml"), plan.replace("m = 2", "m = 9")).unwrap();
    let screens = |dta: &Dta, commands: &[&str]| {
        for &words in commands {
            let screen = dta.on_terminal("vt100", words).end().stdout;
            assert!(!screen.trim().is_empty(), "{words:?} shows nothing");
            assert_plain(&screen);
        }
    };
    let key = dta.key_name(1);
    screens(
        &dta,
        &[
            "ceremony check plan.toml",
            "ceremony check bad.toml",
            "ceremony check nowhere.toml",
            "ceremony rehearse plan.toml --onto wide-holder-1:1=paper --non-interactive",
            &format!(
                "ceremony approve plan.toml --holder-key {key:?} --passphrase-file passphrase"
            ),
            "ceremony words abandon",
            "holder new zoe --passphrase-file passphrase",
            "holder new zoe --passphrase-file passphrase",
            "holder inspect zoe.holder.pub",
            "status --socket nowhere.sock",
        ],
    );
    dta.run_ceremony().ok();
    dta.start();
    let share = dta.share(1).display().to_string();
    let socket = dta.arg("operator.sock");
    let passphrase = "--passphrase-file passphrase";
    let inspect = format!("holder inspect --holder-key {key:?} {passphrase} {share:?}");
    let hash = dta.operator("ceremony reshare --hash").ok();
    assert_eq!(hash.trim().len(), 64);
    screens(
        &dta,
        &[
            &inspect,
            "ceremony verify --transcript out/transcript.json --manifest out/manifest.json \
             --plan plan.toml --vkey out/authority.vkey",
            "ceremony verify --transcript out/transcript.json --manifest out/manifest.json \
             --plan bad.toml",
            &format!("status --socket {socket:?}"),
            &format!("session show --socket {socket:?}"),
            &format!("session open --socket {socket:?}"),
            &format!("session show --no-wait --socket {socket:?}"),
            &format!("session request --socket {socket:?}"),
            &format!("session submit plan.toml --socket {socket:?}"),
            &format!("session close --socket {socket:?}"),
            &format!("ceremony reshare --hash --socket {socket:?}"),
            &format!("ceremony reshare --abort --socket {socket:?}"),
            &format!("lock --socket {socket:?}"),
        ],
    );
    dta.unlock(&[1, 2]);
    let out = dta.arg("acme");
    dta.dta(&format!("request new-key --out {out:?}")).ok();
    let public = format!("{out}.pub");
    dta.operator(&format!("customer add acme --key {public:?}"))
        .ok();
    dta.operator("customer rotate acme").ok();
    let hsm = dta.hsm.config_path().display().to_string();
    let serial = dta.hsm.client().token_info().unwrap().serial;
    let people = format!("--share {share:?} --holder-key {key:?}");
    let drill = format!(
        "ceremony drill --own-copy --backup one.backup {people} {passphrase} --socket {socket:?}"
    );
    // Both are refused: the state directory and the token are in use.
    let machine = format!("--backup one.backup --state-dir state --hsm-config {hsm:?}");
    let restore = format!("ceremony restore {machine} --log-is-lost");
    let recover = format!(
        "ceremony recover plan.toml --without-pins --out new {machine} {people} {passphrase}"
    );
    screens(
        &dta,
        &[
            &format!("status --socket {socket:?}"),
            &format!("backup --out one.backup --socket {socket:?}"),
            "backup inspect one.backup",
            &drill,
            &format!("ceremony drill --close --socket {socket:?}"),
            &format!("ceremony drill --submit plan.toml --socket {socket:?}"),
            &restore,
            &recover,
            &format!("ceremony reshare --show --socket {socket:?}"),
            &format!("hsm list --socket {socket:?}"),
            &format!("hsm plan --remove {serial:?} --socket {socket:?}"),
            &format!("hsm add --show --socket {socket:?}"),
            &format!("hsm add --abort --socket {socket:?}"),
            &format!("customer retire acme k1 --yes k1 --socket {socket:?}"),
            &format!("customer list --socket {socket:?}"),
            &format!("customer show acme --socket {socket:?}"),
            &format!("customer add acme --key {public:?} --socket {socket:?}"),
        ],
    );
}

#[test]
fn every_screen_of_the_admin_set_fits_eighty_columns() {
    let dta = admin::initialised_dta("blue");
    let hsm = dta.hsm.config_path().display().to_string();
    let machine = format!("--state-dir state --hsm-config {hsm:?}");
    let people = ["ann", "bea"].map(|holder| {
        let share = admin::share_of(&dta, holder, "admin-1");
        format!("--share {share:?} --holder-key {holder}.holder --passphrase-file passphrase")
    });
    let people = people.join(" ");

    let status = format!("ceremony admin status {machine}");
    let finish = format!("ceremony admin finish {machine} {people}");
    let reset =
        format!("ceremony admin reset-pin --user-pin-out new-pin {machine} --out admin-2 {people}");
    // The second time, the shares belong to the previous set, and each is refused.
    let renew = format!("ceremony admin renew --out admin-3 {machine} {people}");
    for (words, code) in [(&status, 0), (&reset, 0), (&renew, 4), (&finish, 0)] {
        let CommandOutput {
            code: got, stdout, ..
        } = dta.on_terminal("vt100", words).end();
        assert_eq!(got, code, "{words:?}: {stdout}");
        assert!(!stdout.trim().is_empty(), "{words:?} shows nothing");
        assert_plain(&stdout);
    }
}
