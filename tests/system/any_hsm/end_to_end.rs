//! A D-TA's life cycle on each suitable HSM.

use std::fs;

use base::hsm_seal::SealMechanism::{self, AesGcm, RsaOaepSha1, RsaOaepSha256};

use super::rig::{
    ADMIN, ADMIN_SET, CHECK, HOLDERS, HsmRig, INIT, NETHSM, OFFICER, YUBIHSM, assert_output,
};
use crate::common::copy_directory;
use crate::common::customer::TestCustomer;
use crate::common::process::{ServerProcess, dta, wait_for};
use crate::storage::earlier_backups::saved_history;

#[derive(Clone, Copy, PartialEq)]
enum AdminSetChoice {
    With,
    Without,
}

macro_rules! hsms {
    ($($(#[$rare:meta])? $name:ident: $rig:expr, $way:ident, $admin:ident;)*) => {$(
        #[test]
        $(#[$rare])?
        fn $name() {
            whole_path($rig, $way, AdminSetChoice::$admin);
        }
    )*};
}

hsms! {
    softhsm: HsmRig::softhsm(), AesGcm, With;
    like_a_luna_in_fips_mode: HsmRig::with_quirks("appends-iv"), AesGcm, With;
    like_a_nethsm: HsmRig::with_quirks(NETHSM), RsaOaepSha1, Without;
    like_a_yubihsm: HsmRig::with_quirks(YUBIHSM), RsaOaepSha1, Without;
    like_a_cloudhsm: HsmRig::with_quirks("wants-zeros replaces-iv picky no-data no-officer no-eddsa"), AesGcm, Without;
    nitrokey_through_opensc: HsmRig::module("nitrokey"), RsaOaepSha256, Without;
    #[ignore] like_a_protectserver: HsmRig::with_quirks("wants-zeros replaces-iv"), AesGcm, With;
    #[ignore] like_protecttoolkit_7_0: HsmRig::with_quirks("replaces-iv appends-given-iv"), RsaOaepSha1, With;
    #[ignore] like_a_full_token: HsmRig::with_quirks("no-gcm no-data-memory"), RsaOaepSha1, Without;
    #[ignore] like_an_nshield: HsmRig::with_quirks("nshield no-officer"), AesGcm, Without;
    #[ignore] like_a_smart_card: HsmRig::with_quirks("slow short-pins blank-clock"), AesGcm, Without;
    #[ignore] with_its_own_iv: HsmRig::with_quirks("replaces-iv"), AesGcm, With;
    #[ignore] with_sessions_that_end: HsmRig::with_quirks("logs-out"), AesGcm, With;
    #[ignore] with_a_serial_of_zeros: HsmRig::with_quirks("zero-serial"), AesGcm, With;
    #[ignore] with_a_weak_officer: HsmRig::with_quirks("no-notes fixed-so-pin no-reset"), AesGcm, Without;
    #[ignore] with_pins_that_expire: HsmRig::with_quirks("reset-expires"), AesGcm, Without;
    #[ignore] kryoptic: HsmRig::module("kryoptic"), AesGcm, With;
    #[ignore] tpm2: HsmRig::module("tpm2"), RsaOaepSha256, Without;
    #[ignore] yubihsm: HsmRig::module("yubihsm"), RsaOaepSha256, Without;
    #[ignore] p11_kit_proxy: HsmRig::module("p11-kit-proxy"), AesGcm, With;
    #[ignore] p11_kit_remote: HsmRig::module("p11-kit-remote"), RsaOaepSha1, With;
}

fn whole_path(mut rig: HsmRig, way: SealMechanism, admin: AdminSetChoice) {
    // As after `dta setup`, the service runs before the D-TA is founded.
    rig.serve();
    found(&rig, way, admin);
    rig.dta.start_authority();
    rig.dta.start_proxy();
    rig.unlock("out");
    let customer = TestCustomer::register(&[&rig.dta], "shop");
    let share = issue_share(&rig, &customer);
    rig.run(&["backup --out before.backup"]).ok();
    rig.stop_authority();
    copy_directory(&rig.dta.path("anchor"), &rig.dta.path("anchor-before"));
    rig.command("cp".as_ref(), "-a state state-before")
        .status()
        .unwrap();

    rig.serve();
    rig.dta.start_authority();
    rig.unlock("out");
    reshare(&rig);
    rig.run(&["backup --out after.backup"]).ok();
    rig.stop_authority();
    refuses_the_older_disk(&rig);

    if admin == AdminSetChoice::With {
        let reset = "ceremony admin reset-pin --state-dir state --hsm-config hsm/hsm.toml --user-pin-out new-pin --out admin";
        rig.run(&[reset, &rig.share("out", "-ann-"), ADMIN]).ok();
        rig.write("hsm/pin", &rig.read("new-pin"));
        rig.serve();
    }
    fs::rename(rig.dta.path("state"), rig.dta.path("lost")).unwrap();
    let restore = "ceremony restore --state-dir state --hsm-config hsm/hsm.toml --audit lost/audit --anchor-dir anchor";
    assert_output(
        &rig.run(&[restore, "--backup before.backup"]),
        4,
        &["any-2-*.history"],
    );
    rig.run(&[restore, "--backup after.backup"]).ok();
    fs::remove_dir_all(rig.dta.path("state")).unwrap();
    let history = format!("--history {}", saved_history(&rig.dta, 2).display());
    rig.run(&[restore, "--backup before.backup", &history]).ok();
    rig.dta.start_authority();
    rig.unlock("next");
    assert_eq!(issue_share(&rig, &customer), share);
    rig.dta.audit_verify().ok();
    assert_eq!(
        rig.client().list_keys("dta-").unwrap().len(),
        2,
        "one seal key, one node key"
    );
}

fn found(rig: &HsmRig, way: SealMechanism, admin: AdminSetChoice) {
    let checked: serde_json::Value =
        serde_json::from_str(&rig.run(&[CHECK, "--json"]).ok()).unwrap();
    assert_eq!(checked["seal"], way.as_str(), "{checked:#}");
    let officer = rig.run(&[CHECK, OFFICER]);
    if admin == AdminSetChoice::With {
        assert_output(&officer, 0, &["ok admin set", "This HSM is suitable."]);
        rig.plan(ADMIN_SET);
        rig.run(&[INIT, HOLDERS, ADMIN, OFFICER]).ok();
    } else {
        assert_output(
            &officer,
            5,
            &["FAIL admin set", "only without an admin set"],
        );
        rig.plan("");
        rig.run(&[INIT, HOLDERS]).ok();
    }
    assert_eq!(
        rig.read("out/manifest.json").contains("\"seal\""),
        way != AesGcm
    );
    assert_output(
        &rig.run(&["ceremony rehearse plan.toml --non-interactive"]),
        0,
        &["The real HSM was not tested"],
    );
    rig.run(&["ceremony verify --transcript out/transcript.json --manifest out/manifest.json --plan plan.toml"]).ok();
}

/// Abandons one reshare and commits another. Each leaves one seal key.
fn reshare(rig: &HsmRig) {
    let keys = || rig.client().list_keys("dta-seal-").unwrap();
    let before = keys();
    rig.plan("--succeeds out/manifest.json");
    rig.run(&["ceremony reshare plan.toml --open"]).ok();
    assert_eq!(keys().len(), 2);
    rig.run(&["ceremony reshare --abort"]).ok();
    assert_eq!(keys(), before);
    rig.run(&[
        "ceremony reshare plan.toml --out next",
        &rig.share("out", "holder-1"),
        &rig.share("out", "holder-2"),
        HOLDERS,
    ])
    .ok();
    assert!(keys().len() == 1 && keys() != before);
}

fn refuses_the_older_disk(rig: &HsmRig) {
    let older = rig
        .read("authority.toml")
        .replace("/state\"", "/state-before\"")
        .replace("/anchor\"", "/anchor-before\"");
    rig.write("older.toml", &older);
    let mut authority = ServerProcess::start(
        rig.command(dta(), "authority --config older.toml"),
        &rig.dta.path("older.log"),
    );
    assert_ne!(authority.wait_for_end(), 0);
    let printed = authority
        .log()
        .split_whitespace()
        .collect::<Vec<_>>()
        .join(" ");
    assert!(
        printed.contains("was rolled back to an older copy"),
        "{printed}"
    );
}

pub(super) fn issue_share(rig: &HsmRig, customer: &TestCustomer) -> String {
    let identity = "07".repeat(32);
    wait_for("the proxy to issue", || {
        customer.client_share(&rig.dta, &identity).status == 200
    });
    customer.client_share(&rig.dta, &identity).json()["share"]
        .as_str()
        .unwrap()
        .to_owned()
}

#[test]
fn an_hsm_of_another_kind_is_added_and_another_is_recovered_onto() {
    let mut rig = HsmRig::with_quirks("zero-serial");
    let domain = "--holder-key dora.holder --passphrase-file passphrase";
    rig.plan("--domain-m 1 --domain-pub dora.holder.pub");
    rig.run(&[INIT, HOLDERS, domain]).ok();
    rig.serve();
    rig.dta.start_authority();
    rig.unlock("out");
    rig.run(&["backup --out any.backup"]).ok();
    let mut heir = HsmRig::with_quirks(NETHSM);
    let copy = format!(
        "-a holders dora.holder any.backup out {}",
        heir.dta.arg(".")
    );
    rig.command("cp".as_ref(), &copy).status().unwrap();

    let mut spare = HsmRig::with_quirks(&format!("zero-serial {YUBIHSM}"));
    let socket = spare.dta.hsm.socket().display().to_string();
    let add = |spare: &mut HsmRig| {
        spare.serve();
        let planned = rig.run(&["hsm plan --add --hsm-socket", &socket]);
        assert_output(
            &planned,
            0,
            &[
                "RSA-OAEP with SHA-1",
                "An older dta refuses",
                "cannot store data objects",
            ],
        );
        rig.write("add.toml", &planned.stdout);
        rig.run(&[
            "hsm add add.toml --out added --hsm-socket",
            &socket,
            HOLDERS,
        ])
    };
    assert_output(&add(&mut spare), 6, &["`token_serial`"]);
    spare.configure("token_serial", "spare");
    add(&mut spare).ok();
    rig.stop_authority();
    rig.write(
        "authority.toml",
        &rig.read("authority.toml")
            .replace(rig.dta.hsm.socket().to_str().unwrap(), &socket),
    );
    rig.dta.start_authority();
    rig.unlock("out");

    heir.plan("--succeeds out/manifest.json");
    let recover = "ceremony recover plan.toml --backup any.backup --state-dir state --hsm-config hsm/hsm.toml --out next --without-pins";
    heir.run(&[recover, &heir.share("out", "-dora-"), domain, HOLDERS])
        .ok();
    heir.serve();
    heir.dta.start_authority();
    heir.unlock("next");
}
