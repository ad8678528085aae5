//! A D-TA whose servers cannot see each other's process ids, as under Compose.

use crate::common::Dta;
use crate::common::process::wait_for;
use crate::reshares::reshare_driver::ReshareDriver;

#[test]
fn servers_in_own_pid_namespaces_store_a_checkpoint_on_the_hsm_and_commit_a_reshare() {
    let mut dta = Dta::initialise("solo", 2, 3);
    dta.has_own_pid_namespaces = true;
    dta.start();
    dta.unlock(&[1, 2]);

    let label = format!("dta-log-{}", &dta.authority_id()[..16]);
    let stored = || dta.hsm.client().get_data(&label).ok();
    let report = || dta.status()["hsm_checkpoint"].clone();
    wait_for("an attempt to store a checkpoint", || {
        stored().is_some() || report()["state"] != "ready"
    });
    assert!(stored().is_some(), "{}", report());

    let reshare = ReshareDriver::new(&dta, 2, 3);
    reshare.run().ok();
    assert_eq!(dta.status()["set"]["epoch"], 2);
    dta.operator("lock").ok();
    reshare.unlock(&[2, 3]);

    // Both authorities are process 1, and that number would send the operator to another process.
    let mut second = dta.spawn_authority(&[]);
    assert_eq!(second.wait_for_end(), 6, "{}", second.log());
    assert!(second.log().contains("is in use"), "{}", second.log());
    assert!(!second.log().contains("by process"), "{}", second.log());
}
