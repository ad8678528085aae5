//! Tests what keeps an authority sealed.

use operator_protocol::operator::OperatorOp;
use operator_protocol::plan::HsmChangeKind;
use wire::sealed::RecipientKey;

use super::*;
use crate::testing::TokenFlaw::{self, *};
use crate::testing::{AuthorityRig, StateFixture, assert_refused, next_week};

#[test]
fn holders_are_asked_to_unlock_only_if_every_hsm_agrees_with_the_disk() {
    let rig = AuthorityRig::with_spare();
    let open = |purpose: &str, minutes| {
        rig.perform(OperatorOp::SessionOpen {
            purpose: purpose.to_owned(),
            minutes,
        })
    };
    assert_refused(open("unlock", None), "is already unlocked");
    rig.perform(OperatorOp::Lock {}).unwrap();

    rig.assert_refuses(&rig.hsm, &TokenFlaw::NOT_OURS, || open("unlock", None));
    rig.assert_refuses(&rig.hsm, &[NoSealKey], || open("unlock", None));
    rig.assert_refuses(&rig.spare, &[NewerAnchor], || open("unlock", None));
    assert_refused(open("drill", None), "opens only unlock sessions");
    for minutes in [0, 1_441] {
        assert_refused(open("unlock", Some(minutes)), "must last 1 to 1440 minutes");
    }

    open("unlock", None).unwrap();
    assert_refused(open("unlock", None), "an unlock session is already open");
}

#[test]
fn the_last_share_unlocks_nothing_if_the_hsm_has_changed_during_the_session() {
    let rig = AuthorityRig::sealed();
    let is_open = || rig.controller().shared.vault.with(|_| ()).is_ok();
    let session = rig.open_session();
    rig.submit(&session, 0).unwrap();
    let finish = || rig.submit(&session, 1);

    rig.assert_refuses(&rig.hsm, &TokenFlaw::NOT_OURS, finish);
    rig.assert_refuses(&rig.hsm, &[OtherSealKey, MissignsCheckpoints], finish);
    assert_refused(
        rig.with_flaw(&rig.hsm, Missigns(""), finish),
        "did not certify the response key",
    );
    assert!(!is_open());

    finish().unwrap();
    assert!(is_open());
}

#[test]
fn a_session_marks_changes_only_once_its_unlock_is_signed() {
    let rig = AuthorityRig::sealed();
    rig.open_session();
    let (keyring, ..) = StateFixture::new().into_keyring();
    let log_unlock = || {
        rig.controller()
            .log_unlock(&mut rig.controller().acquire(), &keyring)
    };

    rig.assert_refuses(&rig.hsm, &[MissignsCheckpoints], log_unlock);
    log_unlock().unwrap();
}

#[test]
fn an_answer_needs_the_holders_own_share_and_the_live_session() {
    let rig = AuthorityRig::sealed();
    let session = rig.open_session();
    let submit = |session: &SignedSession, envelope: &ShareEnvelope| {
        rig.perform(OperatorOp::ShareSubmit {
            session: Box::new(session.clone()),
            envelope: envelope.clone(),
        })
    };
    let [own, bobs] = rig
        .shares
        .each_ref()
        .map(|share| rig.envelope(&session, 0, share));

    let mut never_asked = session.clone();
    never_asked.session.binary = Hex([7; 32]);
    assert_refused(submit(&never_asked, &own), "not for the open session");

    let forged = ShareEnvelope {
        enc: bobs.enc,
        ..own.clone()
    };
    for wrong in [&forged, &bobs, &bobs] {
        assert_eq!(
            submit(&session, wrong).unwrap_err().kind(),
            ProblemType::ShareRefused
        );
    }
    assert_eq!(
        rig.count_logged("unlock-share"),
        1,
        "forgeries and replays make no entries"
    );
    submit(&session, &own).unwrap();

    rig.controller()
        .acquire()
        .phase
        .ensure_unlocking()
        .unwrap()
        .session
        .expire(next_week());
    assert_refused(rig.submit(&session, 1), "no unlock session is open");
}

#[test]
fn a_sealed_authority_opens_no_change_and_exports_nothing() {
    let rig = AuthorityRig::sealed();

    for op in [
        rig.open_hsm_change_op(HsmChangeKind::Add, &rig.spare.token_choice()),
        rig.open_reshare_op(&rig.hsm.token_choice()),
        OperatorOp::HsmReclaim {},
        OperatorOp::Backup {},
        OperatorOp::BackupSign {
            sha256: base::sha256(b"an index"),
        },
        OperatorOp::LogKey {
            recipient: RecipientKey::derive(&[1; 32]).public(),
        },
        OperatorOp::CustomerList {},
        OperatorOp::SplitGet {
            name: "acme".to_owned(),
        },
    ] {
        assert_refused(rig.perform(op), "until the holders unlock");
    }
}
