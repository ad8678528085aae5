//! Backups of a D-TA with several HSMs: any HSM of its manifest restores it, whichever node made the backup or signed the log.

use hsm::harness::SoftHsm;

use crate::common::arguments::IntoArguments;
use crate::common::customer::{TestCustomer, new_identity};
use crate::common::process::CommandOutput;
use crate::common::shell_commands::assert_contains;
use crate::common::{Dta, copy_directory};
use crate::reshares::reshare_driver::ReshareDriver;
use crate::reshares::reshare_two_hsms::{configure_hsm_sockets, started_hsm};

/// `dta ceremony restore` of `one.backup` through this HSM.
fn restore(dta: &Dta, hsm: &SoftHsm, more: impl IntoArguments) -> CommandOutput {
    let [backup, state, anchor] = ["one.backup", "state", "anchor"].map(|name| dta.path(name));
    let config = hsm.config_path();

    let mut command = dta.command(&format!(
        "ceremony restore --backup {backup:?} --state-dir {state:?} --hsm-config {config:?} \
         --anchor-dir {anchor:?}"
    ));
    command
        .args(more.into_arguments())
        .envs([hsm.environment()]);
    command.output().unwrap().into()
}

fn backup(dta: &Dta) {
    dta.operator(&format!("backup --out {:?}", dta.arg("one.backup")))
        .ok();
}

/// Simulates losing the disk. Only the log in `saved` remains.
fn lose_the_disk(dta: &mut Dta) {
    dta.authority.as_mut().unwrap().terminate();
    copy_directory(&dta.path("state/audit"), &dta.path("saved"));
    std::fs::remove_dir_all(dta.path("state")).unwrap();
}

#[test]
fn a_d_ta_whose_disk_and_hsm_burn_is_restored_with_its_second_hsm() {
    let mut dta = Dta::unlocked("solo");
    let acme = TestCustomer::register(&[&dta], "acme");
    let identity = new_identity();
    let before = acme.client_share(&dta, &identity).json()["share"].clone();
    let second = started_hsm();
    let printed = dta.add_hsm(&second.socket(), "hsm2", &[1, 3]).ok();
    let printed = printed.split_whitespace().collect::<Vec<_>>().join(" ");
    let wanted =
        "run `dta backup --out FILE` now; restoring an earlier backup would undo this change";
    assert!(printed.contains(wanted), "{printed}");
    // The node key of the first HSM signs the backup and every checkpoint so far.
    backup(&dta);
    lose_the_disk(&mut dta);
    dta.hsm.kill();
    std::fs::remove_dir_all(dta.hsm.token_directory()).unwrap();

    let audit = dta.arg("saved");
    let printed = restore(&dta, &second, &format!("--audit {audit:?}")).ok();
    assert!(printed.contains("[6/6]"), "{printed}");
    dta.use_hsm(&second.socket());
    dta.start_authority();
    dta.unlock(&[2, 3]);
    acme.pin_again(&[&dta], "");
    assert_eq!(acme.client_share(&dta, &identity).json()["share"], before);
    dta.audit_verify_with("hsm2/authority.vkey").ok();
}

#[test]
fn a_log_that_the_second_hsm_signed_is_taken_over_and_begun_anew_with_the_first() {
    let mut dta = Dta::unlocked("solo");
    let acme = TestCustomer::register(&[&dta], "acme");
    let identity = new_identity();
    let before = acme.client_share(&dta, &identity).json()["share"].clone();
    let second = started_hsm();
    dta.add_hsm(&second.socket(), "hsm2", &[1, 3]).ok();
    backup(&dta);
    dta.restart_with(&second.socket());
    dta.unlock(&[2, 3]);
    lose_the_disk(&mut dta);

    let audit = dta.arg("saved");
    restore(&dta, &dta.hsm, &format!("--audit {audit:?}")).ok();
    std::fs::remove_dir_all(dta.path("state")).unwrap();
    let printed = restore(&dta, &dta.hsm, "--log-is-lost").ok();
    assert!(printed.contains("started a new audit log"), "{printed}");
    let socket = dta.hsm.socket();
    dta.use_hsm(&socket);
    dta.start_authority();
    for number in 2..=3 {
        let key = dta.holder_key(number).display().to_string();
        dta.dta(&format!(
            "holder forget-log --authority {:?} --holder-key {key:?}",
            dta.authority_id()
        ))
        .ok();
    }
    dta.unlock(&[2, 3]);
    acme.pin_again(&[&dta], "");
    assert_eq!(acme.client_share(&dta, &identity).json()["share"], before);
    dta.audit_verify_with("hsm2/authority.vkey").ok();
}

#[test]
fn a_backup_from_before_a_change_of_hsms_is_refused_by_restore_and_by_a_drill_with_the_reason() {
    let mut dta = Dta::unlocked("earlier");
    backup(&dta);
    let second = started_hsm();
    dta.add_hsm(&second.socket(), "hsm2", &[1, 3]).ok();
    let file = dta.arg("one.backup");
    let share = dta.share(1);
    let key = dta.holder_key(1);
    let share = share.display().to_string();
    let key = key.display().to_string();
    let passphrase_file = dta.arg("passphrase");
    let printed = dta
        .operator(&format!(
            "ceremony drill --own-copy --backup {file:?} --share {share:?} --holder-key {key:?} \
             --passphrase-file {passphrase_file:?}"
        ))
        .failed(6);
    let printed = printed.split_whitespace().collect::<Vec<_>>().join(" ");
    assert!(
        printed.contains("made before an HSM was added or removed"),
        "{printed}"
    );
    lose_the_disk(&mut dta);
    let audit = dta.arg("saved");
    let printed = restore(&dta, &dta.hsm, &format!("--audit {audit:?}")).failed(4);
    let printed = printed.split_whitespace().collect::<Vec<_>>().join(" ");
    assert!(
        printed.contains("the backup was made before an HSM was added or removed"),
        "{printed}"
    );
    assert!(!printed.contains("reshare"), "{printed}");
    assert!(!dta.path("state").exists(), "nothing is left");
}

#[test]
fn a_backup_that_is_older_than_a_spare_hsms_anchor_is_refused() {
    let spare = started_hsm();
    let mut dta = Dta::initialise("solo", 2, 3);
    configure_hsm_sockets(&dta, &[&spare.socket()]);
    dta.start();
    dta.unlock(&[1, 2]);
    dta.add_hsm(&spare.socket(), "hsm2", &[1, 2]).ok();
    backup(&dta);

    // The first token goes back to the time of the backup, so only the spare knows of the reshare.
    let tokens = dta.hsm.token_directory();
    copy_directory(&tokens, &dta.path("earlier-tokens"));
    ReshareDriver::new(&dta, 2, 3).run().ok();
    lose_the_disk(&mut dta);
    dta.hsm.kill();
    std::fs::remove_dir_all(&tokens).unwrap();
    copy_directory(&dta.path("earlier-tokens"), &tokens);

    let flags = format!("--log-is-lost --other-hsm-socket {:?}", spare.socket());
    let printed = restore(&dta, &dta.hsm, &flags).failed(4);
    let printed = printed.split_whitespace().collect::<Vec<_>>().join(" ");
    let serial = spare.client().token_info().unwrap().serial;
    assert_contains(
        &printed,
        &format!("(serial {serial}) has seen a later state"),
    );
    assert_contains(
        &printed,
        "the backup is from epoch 1, but the token is at epoch 2",
    );
    assert!(!dta.path("state").exists(), "nothing is left");
}
