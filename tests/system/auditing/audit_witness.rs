//! A witness for a running D-TA, online and by files, and an auditor who requires its cosignature.

use crate::common::customer::{TestCustomer, new_identity};
use crate::common::process::CommandOutput;
use crate::common::{Dta, copy_directory};

/// `dta audit witness cosign` with the test's keys.
fn cosign(dta: &Dta, out: &str, source: &str) -> CommandOutput {
    let witness = dta.arg("witness");
    let vkey = dta.arg("out/authority.vkey");
    let out = dta.arg(out);
    dta.dta(&format!(
        "audit witness cosign --witness {witness:?} --vkey {vkey:?} --out {out:?} {source}"
    ))
}

#[test]
fn a_witness_cosigns_what_grew_by_log_and_by_file_and_verify_demands_it() {
    let mut dta = Dta::unlocked("solo");
    let customer = TestCustomer::register(&[&dta], "acme");
    let witness = dta.arg("witness");
    let new_key = || {
        let name = "witness.example/one";
        dta.dta(&format!(
            "audit witness new-key --name {name:?} --out {witness:?}"
        ))
    };
    let printed = new_key().ok();
    assert!(
        printed.contains("public:  witness.example/one+"),
        "{printed}"
    );
    new_key().failed(6);
    dta.operator("lock").ok();
    dta.authority.as_mut().unwrap().terminate();

    let log = dta.arg("state/audit");
    let printed = cosign(&dta, "first", &format!("--log {log:?}")).failed(6);
    assert!(printed.contains("has never cosigned this log"), "{printed}");
    let printed = cosign(&dta, "first", &format!("--log {log:?} --begin")).ok();
    assert!(
        printed.contains("this is the first checkpoint"),
        "{printed}"
    );
    cosign(&dta, "first", &format!("--log {log:?}")).failed(6);
    let printed = cosign(&dta, "again", &format!("--log {log:?} --begin")).failed(6);
    assert!(printed.contains("leave out --begin"), "{printed}");
    let before = dta.path("before");
    copy_directory(&dta.path("state/audit"), &before);

    dta.start_authority();
    dta.unlock(&[1, 2]);
    assert_eq!(customer.client_share(&dta, &new_identity()).status, 200);
    dta.authority.as_mut().unwrap().terminate();
    // As at an air-gapped site: a checkpoint and a proof go in, and a cosigned checkpoint comes out.
    let first = dta.arg("first");
    let vkey = dta.arg("out/authority.vkey");
    let proof = dta.arg("proof");
    let checkpoint = dta.arg("state/audit/checkpoint");
    let printed = cosign(&dta, "second", &format!("--checkpoint {checkpoint:?}")).failed(4);
    assert!(
        printed.contains("there is no proof that the log of"),
        "{printed}"
    );
    dta.dta(&format!(
        "audit prove --log {log:?} --vkey {vkey:?} --since {first:?} --out {proof:?}"
    ))
    .ok();
    let printed = cosign(
        &dta,
        "second",
        &format!("--checkpoint {checkpoint:?} --proof {proof:?}"),
    )
    .ok();
    assert!(printed.contains("entries, all unchanged"), "{printed}");

    // An earlier copy of the log counts as truncated.
    let cut = before.display().to_string();
    let printed = cosign(&dta, "third", &format!("--log {cut:?}")).failed(4);
    assert!(
        printed.contains("the checkpoint is old, or the log was truncated"),
        "{printed}"
    );
    assert!(!dta.path("third").exists());

    let public = dta.arg("witness/witness.vkey");
    let verify = |seen: &[&str]| {
        let mut all = vec![
            "audit",
            "verify",
            "--log",
            &log,
            "--vkey",
            &vkey,
            "--witness",
            &public,
        ];
        for path in seen {
            all.extend(["--seen", path]);
        }
        dta.dta(&all)
    };
    let second = dta.arg("second");
    let printed = verify(&[&first, &second]).ok();
    assert!(
        printed.contains("entries by witness.example/one at 20"),
        "{printed}"
    );
    let printed = verify(&[&checkpoint]).failed(4);
    assert!(
        printed.contains("it has no cosignature from the witness"),
        "{printed}"
    );
    verify(&[]).failed(2);
    let changed = std::fs::read_to_string(&second).unwrap();
    let at = changed.len() - 20;
    let byte = if &changed[at..=at] == "A" { "B" } else { "A" };
    let changed = format!("{}{byte}{}", &changed[..at], &changed[at + 1..]);
    std::fs::write(dta.path("changed"), changed).unwrap();
    let printed = verify(&[&dta.arg("changed")]).failed(4);
    assert!(
        printed.contains("the witness's cosignature is invalid"),
        "{printed}"
    );
}
