//! The quirks that vendors' modules show in their sources or manuals, one by one.

use base::hsm_seal::SealMechanism;
use hsm::protocol::MAX_MESSAGE_BYTES;
use hsm::{HsmError, HsmNodeKeyAlgorithm, SealKey};

use super::end_to_end::issue_share;
use super::rig::{
    CHECK, HOLDERS, HsmRig, INIT, NETHSM, OFFICER, YUBIHSM, assert_output, project_path,
};
use crate::common::customer::TestCustomer;
use crate::common::faulty_hsm::object_count;
use crate::common::process::CommandOutput;

#[test]
fn the_unit_allows_the_sockets_that_network_and_usb_hsms_need() {
    let unit = std::fs::read_to_string(project_path("systemd/dta-hsm@.service")).unwrap();
    let mut lines = unit.lines();
    let allowed = lines.find_map(|line| line.strip_prefix("RestrictAddressFamilies="));
    let allowed = Vec::from_iter(allowed.unwrap().split(' '));
    for family in ["AF_UNIX", "AF_INET", "AF_INET6", "AF_NETLINK"] {
        assert!(allowed.contains(&family), "{family}");
    }
}

#[test]
fn a_refused_data_object_leaves_no_mutex_locked() {
    for (quirks, locks) in [("", 0), ("needs-locks", 1)] {
        let rig = HsmRig::with_quirks(&format!("{YUBIHSM} {quirks}"));
        assert_output(
            &rig.run(&[CHECK]),
            0,
            &[
                "cannot store data objects",
                "suitable only without an admin set",
            ],
        );
        assert_eq!(rig.read("hsm/locks").len(), locks);
    }
}

#[test]
fn the_node_key_is_p256_where_ed25519_cannot_sign_the_longest_message() {
    for (quirks, alg) in [
        ("", HsmNodeKeyAlgorithm::Ed25519),
        (YUBIHSM, HsmNodeKeyAlgorithm::EcdsaP256),
        (NETHSM, HsmNodeKeyAlgorithm::EcdsaP256),
        ("forbids-eddsa", HsmNodeKeyAlgorithm::EcdsaP256),
        ("cuts-messages", HsmNodeKeyAlgorithm::EcdsaP256),
    ] {
        let mut rig = HsmRig::with_quirks(quirks);
        rig.serve();
        let client = rig.client();
        assert_eq!(client.create_node_key("node").unwrap().alg, alg);
        assert_eq!(client.list_keys("node").unwrap().len(), 1);
        client.sign("node", &vec![7; MAX_MESSAGE_BYTES]).unwrap();
        let longer = client.sign("node", &vec![7; MAX_MESSAGE_BYTES + 1]);
        assert!(matches!(longer, Err(HsmError::TooLarge { .. })));
    }
    assert_output(
        &HsmRig::with_quirks(YUBIHSM).run(&[CHECK]),
        0,
        &["ECDSA P-256, because the token refuses Ed25519 or cannot sign 128 KiB with it"],
    );
}

#[test]
fn one_failed_signature_does_not_rule_out_ed25519() {
    let rig = HsmRig::with_quirks("");
    rig.write("hsm/hiccup", "1");
    assert_output(&rig.run(&[CHECK]), 0, &["ok node key Ed25519"]);
    assert_eq!(rig.read("hsm/hiccup"), "");
}

#[test]
fn an_admin_set_needs_no_ed25519() {
    assert_output(
        &HsmRig::with_quirks("forbids-eddsa").run(&[CHECK, OFFICER]),
        0,
        &["ok admin set"],
    );
}

#[test]
fn the_shell_client_pins_a_p256_node_key() {
    let mut rig = HsmRig::with_quirks("no-eddsa");
    rig.run(&[INIT, HOLDERS]).ok();
    rig.serve();
    rig.dta.start_authority();
    rig.dta.start_proxy();
    rig.unlock("out");
    let customer = TestCustomer::register(&[&rig.dta], "shop");
    let share = issue_share(&rig, &customer);
    let config = std::fs::read_to_string(customer.path("customer.toml")).unwrap();
    let config: toml::Table = config.parse().unwrap();
    let pin = |name: &str| config["dta"][0][name].as_str().unwrap().to_owned();
    let ask = |node_key: String| -> CommandOutput {
        let line = format!("client-share {}", "07".repeat(32));
        rig.command(&project_path("docs/examples/request.sh"), &line)
            .env("DTA_URL", pin("url"))
            .env("DTA_AUTHORITY", pin("authority"))
            .env("DTA_NODE_KEY", node_key)
            .env(
                "DTA_KEY",
                customer.path(config["key_file"].as_str().unwrap()),
            )
            .env("DTA_CA", rig.dta.path("ca.pem"))
            .output()
            .unwrap()
            .into()
    };
    assert_output(&ask(pin("node_key_p256")), 0, &[&share]);
    let other = rcgen::KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256)
        .unwrap()
        .public_key_pem();
    assert_output(&ask(other), 1, &["not certified by the pinned node key"]);
}

#[test]
fn a_key_that_the_library_has_not_seen_yet_is_listed_found_and_destroyed() {
    let mut rig = HsmRig::with_quirks("");
    rig.serve();
    rig.client().create_seal_key("late").unwrap();
    let mut stale = || {
        rig.write("hsm/blind", "1");
        rig.serve();
        rig.client().token_info().unwrap();
        rig.write("hsm/blind", "");
        rig.client()
    };
    assert_eq!(stale().list_keys("late").unwrap().len(), 1);
    assert!(stale().seal_key_exists("late").unwrap());
    stale().destroy_key("late").unwrap();
    assert_eq!(object_count(&rig.dta.hsm), 0);
}

#[test]
fn a_bad_ciphertext_is_named_where_a_new_session_would_not_be_logged_in() {
    let mut rig = HsmRig::with_quirks(NETHSM);
    rig.serve();
    let client = &rig.client();
    let label = "seal";
    let seal = &SealKey::generate(client, label, SealMechanism::RsaOaepSha1).unwrap();
    let key = SealKey {
        client,
        label,
        seal,
    };
    let mut sealed = key.seal(b"aad", b"secret").unwrap();
    sealed.ciphertext[100] ^= 1;
    let refused = key.open(b"aad", &sealed).unwrap_err();
    assert!(matches!(refused, HsmError::DoesNotOpen { .. }), "{refused}");
}

#[test]
fn a_nethsm_without_an_administrator_is_told_to_get_one() {
    let rig = HsmRig::with_quirks(&format!("{NETHSM} no-administrator"));
    assert_output(
        &rig.run(&[CHECK]),
        5,
        &[
            "FAIL token",
            "set `administrator` in the configuration of NetHSM's PKCS#11 module",
        ],
    );
    rig.configure("token_serial", "east");
    assert_output(
        &rig.run(&[CHECK]),
        5,
        &["(serial east)", "FAIL node key", "needs an `administrator`"],
    );
}

#[test]
fn a_serial_number_that_could_not_be_read_at_the_login_is_read_again() {
    let mut rig = HsmRig::with_quirks(NETHSM);
    rig.write("hsm/no-serial", "1");
    rig.serve();
    assert_eq!(rig.client().token_info().unwrap().serial, "unknown");
    rig.write("hsm/no-serial", "");
    assert_eq!(rig.client().token_info().unwrap().serial.len(), 16);
}

#[test]
fn protecttoolkit_7_0_gets_the_rsa_seal_in_and_out_of_fips_mode() {
    for quirks in ["appends-given-iv", "appends-given-iv replaces-iv"] {
        let rig = HsmRig::with_quirks(quirks);
        let why = "CKM_AES_GCM with a 16-byte tag at the end";
        assert_output(&rig.run(&[CHECK]), 0, &["ok seal key RSA-OAEP", why]);
        assert_eq!(object_count(&rig.dta.hsm), 0, "{quirks}");
    }
}

#[test]
fn the_check_warns_of_the_backups_of_a_cloudhsm() {
    let rig = HsmRig::with_quirks("");
    assert!(!rig.run(&[CHECK]).ok().contains("backups"));

    let module = rig.dta.arg("libcloudhsm_pkcs11.so");
    std::fs::rename(rig.dta.path("deviant.so"), &module).unwrap();
    rig.configure("module", &module);
    let warning = "info backups a CloudHSM's backups contain its keys";
    assert_output(&rig.run(&[CHECK]), 0, &[warning]);
}
