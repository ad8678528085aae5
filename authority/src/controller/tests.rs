//! Tests the controller when the log refuses entries, and at shutdown.
use wire::ProblemType;
use wire::api::CustomerStatus;

use super::*;
use crate::testing::{AuthorityRig, StateFixture};
use crate::unlock::keyring::describe_status;

const OPERATOR: OperatorIdentity = OperatorIdentity {
    uid: 1000,
    claimed_login_uid: None,
};

fn suspend() -> OperatorOp {
    let name = "acme".to_owned();
    OperatorOp::CustomerSuspend { name }
}

fn resume() -> OperatorOp {
    let name = "acme".to_owned();
    OperatorOp::CustomerResume { name }
}

fn status(vault: &KeyringVault) -> CustomerStatus {
    let status = vault.with(|keyring| keyring.registry().customers().next().unwrap().status);
    describe_status(status.unwrap())
}

#[test]
fn a_suspension_takes_effect_before_the_log_has_it_and_a_resumption_after() {
    let authority = StateFixture::new().into_authority_with_short_timeout();
    let held = authority.clock.hold();
    let refused = authority
        .controller
        .perform(suspend(), OPERATOR)
        .unwrap_err();
    assert_eq!(refused.kind(), ProblemType::AuditUnavailable);
    assert_eq!(
        refused.detail(),
        "the change was made, but could not be written to the audit log"
    );
    assert_eq!(status(&authority.vault), CustomerStatus::Suspended);
    drop(held);
    // The next operation logs the pending entries.
    authority
        .controller
        .perform(OperatorOp::CustomerList {}, OPERATOR)
        .unwrap();
    let held = authority.clock.hold();
    let refused = authority
        .controller
        .perform(resume(), OPERATOR)
        .unwrap_err();
    assert_eq!(refused.kind(), ProblemType::AuditUnavailable);
    assert_eq!(status(&authority.vault), CustomerStatus::Suspended);
    drop(held);
    authority
        .controller
        .perform(OperatorOp::CustomerList {}, OPERATOR)
        .unwrap();
    assert_eq!(status(&authority.vault), CustomerStatus::Active);
    assert!(
        authority
            .logged_events()
            .contains(&"customer-suspended".to_owned())
    );
}

#[test]
fn a_controller_that_was_closed_stays_closed() {
    let authority = StateFixture::new().into_authority();
    authority.controller.close();
    let _ = authority.controller.perform(OperatorOp::Lock {}, OPERATOR);
    let purpose = "unlock".to_owned();
    let open = OperatorOp::SessionOpen {
        purpose,
        minutes: None,
    };
    let opened = authority.controller.perform(open, OPERATOR);
    assert_eq!(
        opened.unwrap_err().detail(),
        "the authority is stopping",
        "nothing begins after the last entry"
    );
}

#[test]
fn a_lock_wipes_at_once_whatever_the_controller_waits_for() {
    let authority = StateFixture::new().into_authority();
    std::thread::scope(|scope| {
        let busy = authority.controller.acquire();
        let lock = scope.spawn(|| authority.controller.perform(OperatorOp::Lock {}, OPERATOR));
        let deadline = Instant::now() + Duration::from_secs(5);
        while authority.vault.with(|_| ()).is_ok() {
            assert!(Instant::now() < deadline, "the secrets are still open");
            std::thread::sleep(Duration::from_millis(1));
        }
        drop(busy);
        assert!(lock.join().unwrap().is_ok());
    });
    assert_eq!(authority.logged_events(), ["locked"]);
}

#[test]
fn no_rotation_makes_a_key_of_a_suite_that_the_manifest_does_not_allow() {
    let authority = StateFixture::new().into_authority();
    let rotate = |suite| {
        let name = "acme".to_owned();
        authority
            .controller
            .perform(OperatorOp::CustomerRotate { name, suite }, OPERATOR)
    };
    let refused = rotate(Some(wire::api::Suite::Milagro)).unwrap_err();
    assert_eq!(refused.kind(), ProblemType::NotPermitted);
    assert_eq!(
        refused.detail(),
        "this D-TA's manifest does not allow suite MILAGRO; it allows: RO"
    );
    assert!(authority.logged_events().is_empty());
    rotate(None).unwrap();
    assert_eq!(authority.logged_events(), ["master-key-created"]);
}

#[test]
fn an_unlock_waits_for_the_proxies() {
    let rig = AuthorityRig::sealed();
    let shared = &rig.controller().shared;
    let session = rig.open_session();
    rig.submit(&session, 0).unwrap();

    // This proxy knows only that the authority is sealed.
    let proxy = shared.acks.subscribe();
    proxy.acknowledge(shared.snapshots.borrow().number);
    rig.submit(&session, 1).unwrap();
    assert!(
        shared
            .status
            .conditions
            .is_degraded(ConditionSource::ProxyAcks)
    );
}
