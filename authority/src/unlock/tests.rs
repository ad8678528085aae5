//! Tests what keeps an authority sealed.

#![allow(clippy::unwrap_used)]

use operator_protocol::operator::Op;
use operator_protocol::plan::PlannedChange;
use wire::sealed::RecipientKey;

use super::*;
use crate::testing::Flaw::{self, *};
use crate::testing::{Rig, World, assert_refused, next_week};

#[test]
fn holders_are_asked_to_unlock_only_if_every_hsm_agrees_with_the_disk() {
    let rig = Rig::with_spare();
    let open = |purpose: &str, minutes| {
        rig.perform(Op::SessionOpen {
            purpose: purpose.to_owned(),
            minutes,
        })
    };
    assert_refused(open("unlock", None), "is already unlocked");
    rig.perform(Op::Lock {}).unwrap();

    rig.assert_refuses(&rig.hsm, &Flaw::NOT_OURS, || open("unlock", None));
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
    let rig = Rig::sealed();
    let is_open = || rig.controller().shared.vault.with(|_| ()).is_ok();
    let session = rig.open_session();
    rig.submit(&session, 0).unwrap();
    let finish = || rig.submit(&session, 1);

    rig.assert_refuses(&rig.hsm, &Flaw::NOT_OURS, finish);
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
    let rig = Rig::sealed();
    rig.open_session();
    let (keyring, ..) = World::new().into_keyring();
    let log_unlock = || {
        rig.controller()
            .log_unlock(&mut rig.controller().occupy(), &keyring)
    };

    rig.assert_refuses(&rig.hsm, &[MissignsCheckpoints], log_unlock);
    log_unlock().unwrap();
}

#[test]
fn an_answer_needs_the_holders_own_share_and_the_live_session() {
    let rig = Rig::sealed();
    let session = rig.open_session();
    let submit = |session: &SignedSession, envelope: &Envelope| {
        rig.perform(Op::ShareSubmit {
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

    let forged = Envelope {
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
        rig.logged("unlock-share"),
        1,
        "forgeries and replays make no entries"
    );
    submit(&session, &own).unwrap();

    rig.controller()
        .occupy()
        .phase
        .unlocking()
        .unwrap()
        .session
        .expire(next_week());
    assert_refused(rig.submit(&session, 1), "no unlock session is open");
}

#[test]
fn a_sealed_authority_opens_no_change_and_exports_nothing() {
    let rig = Rig::sealed();

    for op in [
        rig.hsm_order(PlannedChange::Add, &rig.spare.choice()),
        rig.reshare_order(&rig.hsm.choice()),
        Op::HsmReclaim {},
        Op::Backup {},
        Op::LogKey {
            recipient: RecipientKey::derive(&[1; 32]).public(),
        },
        Op::CustomerList {},
        Op::SplitGet {
            name: "acme".to_owned(),
        },
    ] {
        assert_refused(rig.perform(op), "until the holders unlock");
    }
}
