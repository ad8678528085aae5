//! An unsuitable HSM is refused before any share is dealt, with a list of everything it lacks.

use super::rig::{ADMIN, ADMIN_SET, CHECK, HOLDERS, HsmRig, INIT, OFFICER, PLAN, assert_output};
use crate::common::faulty_hsm::object_count;

#[test]
fn check_plan_and_run_name_every_lack_and_leave_nothing() {
    for (quirks, lacks) in [
        (
            "no-gcm no-oaep no-eddsa no-ecdsa",
            &["CKM_AES_GCM", "CKM_EDDSA"][..],
        ),
        ("extractable", &["CKA_EXTRACTABLE is true"]),
        ("derives no-eddsa", &["CKA_DERIVE is true"]),
        ("short-labels", &["CKR_FUNCTION_REJECTED"]),
        ("yubihsm no-ecdsa", &["CKM_EDDSA over 128 KiB"]),
        ("wants-zeros no-oaep", &["a fresh IV each time"]),
        ("repeats-iv no-oaep", &["a fresh IV each time"]),
    ] {
        let rig = HsmRig::with_quirks(quirks);
        for command in [&[CHECK][..], &[PLAN], &[INIT, HOLDERS]] {
            assert_output(&rig.run(command), 5, lacks);
        }
        assert_eq!(object_count(&rig.dta.hsm), 0, "{quirks}");
        assert!(!rig.dta.path("out").exists());
    }
}

#[test]
fn no_admin_set_is_dealt_that_could_not_come_into_force() {
    for (quirks, lacks) in [
        (
            "no-notes fixed-so-pin no-reset",
            &[
                "write a data object",
                "change the SO PIN",
                "reset the user PIN",
            ][..],
        ),
        ("reset-expires", &["CKR_PIN_EXPIRED", "it works again now"]),
        ("no-officer", &["CKR_USER_TYPE_INVALID"]),
    ] {
        let rig = HsmRig::with_quirks(quirks);
        assert_output(&rig.run(&[PLAN, ADMIN_SET, OFFICER]), 5, lacks);
        rig.plan(ADMIN_SET);
        assert_output(&rig.run(&[INIT, HOLDERS, ADMIN, OFFICER]), 5, lacks);
        assert!(!rig.dta.path("out").exists());
        assert_eq!(object_count(&rig.dta.hsm), 0, "{quirks}");
        rig.run(&[CHECK]).ok();
    }
    assert_output(
        &HsmRig::with_quirks("no-data short-pins").run(&[PLAN, ADMIN_SET]),
        5,
        &["needs data objects", "to 8 characters"],
    );
}

#[test]
fn sha1_is_refused_where_the_token_has_something_better() {
    let rig = HsmRig::softhsm();
    let plan = rig.read("plan.toml");
    rig.write("plan.toml", &format!("{plan}seal = \"rsa-oaep-sha1\"\n"));
    assert_output(
        &rig.run(&[INIT, HOLDERS]),
        5,
        &["this token supports aes-gcm"],
    );
    rig.write("plan.toml", &format!("{plan}seal = \"rsa\"\n"));
    assert_output(
        &rig.run(&["ceremony check plan.toml"]),
        4,
        &["hsm.seal", "rsa-oaep-sha256"],
    );
}

#[test]
fn check_takes_flags_and_names_the_one_that_is_wrong() {
    let rig = HsmRig::with_quirks("nshield blank-clock");
    let label = rig.dta.hsm.label();
    let check = |module, label, pin| {
        rig.run(&[
            "hsm check --module",
            module,
            "--token-label",
            label,
            "--pin-file",
            pin,
        ])
    };
    assert_output(
        &check("deviant.so", label, "hsm/pin"),
        0,
        &[
            "ok seal key AES-GCM",
            "ok node key Ed25519",
            "info key files an nShield",
            "info waiting",
        ],
    );
    assert_output(&check("./none.so", label, "hsm/pin"), 5, &["FAIL module"]);
    assert_output(
        &check("deviant.so", "other", "hsm/pin"),
        5,
        &["ok module", "FAIL token", label],
    );
    assert_output(
        &check("deviant.so", label, "hsm/so-pin"),
        5,
        &["FAIL PIN tries"],
    );
    assert_eq!(rig.read("hsm/wrong").len(), 1, "one try");
}

#[test]
#[ignore = "needs opencryptoki, and root"]
fn the_software_token_of_opencryptoki_seals_by_oaep_and_has_no_curve() {
    assert_output(
        &HsmRig::module("opencryptoki").run(&[CHECK, OFFICER]),
        5,
        &[
            "ok seal key RSA-OAEP with SHA-256",
            "FAIL node key",
            "4 to 8 characters",
        ],
    );
}
