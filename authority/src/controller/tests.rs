//! Tests the controller when the log refuses entries, and at shutdown.
#![allow(clippy::unwrap_used)]

use wire::ProblemType;
use wire::api::CustomerStatus;

use super::*;
use crate::testing::World;
use crate::unlock::keyring::describe_status;

const OPERATOR: Operator = Operator {
    uid: 1000,
    claimed_login_uid: None,
};

fn suspend() -> Op {
    let name = "acme".to_owned();
    Op::CustomerSuspend { name }
}

fn resume() -> Op {
    let name = "acme".to_owned();
    Op::CustomerResume { name }
}

fn status(vault: &Vault) -> CustomerStatus {
    let status = vault.with(|keyring| keyring.registry().customers().next().unwrap().status);
    describe_status(status.unwrap())
}

#[test]
fn a_suspension_takes_effect_before_the_log_has_it_and_a_resumption_after() {
    let office = World::new().into_impatient_office();
    let held = office.clock.hold();
    let refused = office.controller.perform(suspend(), OPERATOR).unwrap_err();
    assert_eq!(refused.kind(), ProblemType::AuditUnavailable);
    assert_eq!(
        refused.detail(),
        "the change was made, but could not be written to the audit log"
    );
    assert_eq!(status(&office.vault), CustomerStatus::Suspended);
    drop(held);
    // The next operation logs the pending entries.
    office
        .controller
        .perform(Op::CustomerList {}, OPERATOR)
        .unwrap();
    let held = office.clock.hold();
    let refused = office.controller.perform(resume(), OPERATOR).unwrap_err();
    assert_eq!(refused.kind(), ProblemType::AuditUnavailable);
    assert_eq!(status(&office.vault), CustomerStatus::Suspended);
    drop(held);
    office
        .controller
        .perform(Op::CustomerList {}, OPERATOR)
        .unwrap();
    assert_eq!(status(&office.vault), CustomerStatus::Active);
    assert!(office.logged().contains(&"customer-suspended".to_owned()));
}

#[test]
fn a_controller_that_was_closed_stays_closed() {
    let office = World::new().into_office();
    office.controller.close();
    let _ = office.controller.perform(Op::Lock {}, OPERATOR);
    let purpose = "unlock".to_owned();
    let open = Op::SessionOpen {
        purpose,
        minutes: None,
    };
    let opened = office.controller.perform(open, OPERATOR);
    assert_eq!(
        opened.unwrap_err().detail(),
        "the authority is stopping",
        "nothing begins after the last entry"
    );
}

#[test]
fn a_lock_wipes_at_once_whatever_the_controller_waits_for() {
    let office = World::new().into_office();
    std::thread::scope(|scope| {
        let busy = office.controller.occupy();
        let lock = scope.spawn(|| office.controller.perform(Op::Lock {}, OPERATOR));
        let deadline = Instant::now() + Duration::from_secs(5);
        while office.vault.with(|_| ()).is_ok() {
            assert!(Instant::now() < deadline, "the secrets are still open");
            std::thread::sleep(Duration::from_millis(1));
        }
        drop(busy);
        assert!(lock.join().unwrap().is_ok());
    });
    assert_eq!(office.logged(), ["locked"]);
}

#[test]
fn no_rotation_makes_a_key_of_a_suite_that_the_manifest_does_not_allow() {
    let office = World::new().into_office();
    let rotate = |suite| {
        let name = "acme".to_owned();
        office
            .controller
            .perform(Op::CustomerRotate { name, suite }, OPERATOR)
    };
    let refused = rotate(Some(wire::api::Suite::Milagro)).unwrap_err();
    assert_eq!(refused.kind(), ProblemType::NotPermitted);
    assert_eq!(
        refused.detail(),
        "this D-TA's manifest does not allow suite MILAGRO; it allows: RO"
    );
    assert!(office.logged().is_empty());
    rotate(None).unwrap();
    assert_eq!(office.logged(), ["master-key-created"]);
}
