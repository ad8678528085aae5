//! A reshare by mail: messages round-trip, and bad requests are refused.
#![allow(clippy::unwrap_used)]

use operator_protocol::armour::Armoured;
use operator_protocol::change::reshare::*;
use operator_protocol::change::{Candidate, ChangeRequest, ExamineError};
use operator_protocol::session::SessionPurpose;
use proptest::prelude::*;
use quorum::ManifestHash;

use crate::change::reshare::testroom::{Room, now, plan_text};
use crate::change::reshare::*;
use crate::keys::sharefile;
use crate::terminal::Agreed;
use crate::testing::Dealt;
use crate::unlock::{Asked, Seen, recognise};

fn answer_of(room: &Room, number: u8) -> ReshareAnswer {
    let session = room.reshare.session().document().session.session;
    let (envelope, signature) = room.consent_of(number);
    ReshareAnswer {
        consent: Some(Consent {
            envelope,
            signature,
        }),
        confirmation: Some(room.confirmation_of(number)),
        waivers: vec![room.waiver_of(number, 1)],
        ..ReshareAnswer::to_session(session)
    }
}

#[test]
fn holders_elsewhere_get_all_they_need_and_their_answers_finish_it() {
    let mut room = Room::new((2, 3), (2, 2));
    let text = room.request().write(Armoured::ChangeRequest);
    let (_sentences, block) = text.split_once("\n\n").unwrap();
    assert!(block.starts_with("-----BEGIN DTA RESHARE REQUEST-----\n"));
    assert!(block.lines().all(|line| line.len() <= 64));
    let request = ChangeRequest::read(Armoured::ChangeRequest, text.as_bytes()).unwrap();
    request.compare_plan(&room.text).unwrap();
    let reviewed = examine(Candidate {
        proposal: &request.proposal,
        session: &request.session,
        chain: &request.chain,
        plan: &room.plan,
        approvals: &request.approvals,
    })
    .unwrap();
    // A new holder can open their own share in the request, and nobody else's.
    let shares: Vec<_> = request.sealed().collect();
    let mine = sharefile::open_text(shares[0].2, "new share", &room.new[0]).unwrap();
    Agreed::assumed(&room.new[0], &reviewed)
        .confirm(&mine)
        .unwrap();
    let error = sharefile::open_text(shares[1].2, "new share", &room.new[0]).unwrap_err();
    assert!(error.to_string().contains("new share"), "{error}");

    for number in [1, 2] {
        let text = answer_of(&room, number).to_armour();
        let answer = ReshareAnswer::from_armour(text.as_bytes()).unwrap();
        let consent = answer.consent.unwrap();
        room.reshare
            .consent(&consent.envelope, &consent.signature, room.opened)
            .unwrap();
        room.reshare.confirm(&answer.confirmation.unwrap()).unwrap();
    }
    assert_eq!(room.reshare.missing(), None);
}

#[test]
fn a_plan_that_was_changed_is_refused_with_the_line() {
    let room = Room::new((1, 1), (2, 3));
    let request = room.request();
    let line = room
        .text
        .lines()
        .position(|line| line.starts_with("m = "))
        .unwrap()
        + 1;
    let error = request
        .compare_plan(&room.text.replacen("m = 2", "m = 1", 1))
        .unwrap_err();
    assert_eq!(
        error.to_string(),
        format!("the authority has a different plan: the first difference is on line {line}")
    );
    assert!(error.remedy().unwrap().contains("byte for byte"));
    let longer = format!("{}# one more\n", room.text);
    let error = request.compare_plan(&longer).unwrap_err();
    assert_eq!(error.line, room.text.lines().count() + 1);
}

#[test]
fn who_has_no_share_still_recognises_an_old_state_and_another_purpose() {
    let room = Room::new((1, 2), (1, 2));
    let request = room.request();
    let mut seen = Seen::default();
    let ask = |seen: &Seen, purpose| {
        recognise(Asked {
            session: &request.session,
            chain: &request.chain,
            purpose,
            now: now(),
            seen,
        })
        .map(|recognised| recognised.notes().into_iter().next())
        .map_err(|error| error.to_string())
    };
    let first = ask(&seen, SessionPurpose::Reshare).unwrap().unwrap();
    assert!(first.starts_with("There is no record that"), "{first}");
    assert_eq!(
        ask(&seen, SessionPurpose::Unlock).unwrap_err(),
        "the session asks for `reshare`, not for `unlock`"
    );
    let id = request.chain.authority_id();
    let hash = ManifestHash::from_bytes([9; 32]);
    seen.remember(id, quorum::Epoch::new(2), hash);
    let error = ask(&seen, SessionPurpose::Reshare).unwrap_err();
    assert!(error.contains("its state was rolled back"), "{error}");
}

#[test]
fn a_made_up_d_ta_with_the_real_roster_is_not_the_one_of_the_plan() {
    let room = Room::new((1, 1), (1, 1));
    // Somebody else's D-TA by the same name, with the same new holders, and its own chain.
    let elsewhere = Dealt::new(1, 1);
    let mut request = room.request();
    request.chain = elsewhere.chain.clone();
    let error = examine(Candidate {
        proposal: &request.proposal,
        session: &request.session,
        chain: &request.chain,
        plan: &room.plan,
        approvals: &[],
    })
    .unwrap_err();
    // Both test authorities have the same node key. The plan names the manifest of the right one.
    assert_eq!(
        error,
        ExamineError::OtherPredecessor(elsewhere.chain.current().hash())
    );
    let theirs = operator_protocol::plan::check(&plan_text(&elsewhere, 1, &room.new)).unwrap();
    let error = examine(Candidate {
        plan: &theirs,
        ..room.candidate()
    })
    .unwrap_err();
    assert_eq!(error, ExamineError::NotThePlan("plan"));
}

#[test]
fn what_is_no_request_and_no_answer_is_refused_and_named() {
    let room = Room::new((1, 1), (1, 2));
    let request = room.request();
    let error = ChangeRequest::read(
        Armoured::ChangeRequest,
        Armoured::ChangeRequest.write(b"{}").as_bytes(),
    );
    assert_eq!(
        error.unwrap_err().to_string(),
        "not a request for a reshare or an HSM change"
    );
    let error = ChangeRequest::read(
        Armoured::ChangeRequest,
        answer_of(&room, 1).to_armour().as_bytes(),
    );
    assert_eq!(
        error.unwrap_err().to_string(),
        "this is a reshare answer, but a reshare request is expected"
    );
    let mut fewer = request.clone();
    fewer.shares.pop();
    let error = ChangeRequest::read(
        Armoured::ChangeRequest,
        fewer.write(Armoured::ChangeRequest).as_bytes(),
    )
    .unwrap_err();
    assert_eq!(
        error.to_string(),
        "the request has 1 share for 2 new holders"
    );
    let whole = request.write(Armoured::ChangeRequest);
    let cut: String = whole
        .lines()
        .filter(|line| !line.starts_with("eyJ"))
        .fold(String::new(), |text, line| text + line + "\n");
    let error = ChangeRequest::read(Armoured::ChangeRequest, cut.as_bytes()).unwrap_err();
    assert_eq!(
        error.to_string(),
        "the block was changed in transit: its checksum does not match"
    );
    assert!(error.remedy().is_some());

    let session = room.reshare.session().document().session.session;
    let empty = ReshareAnswer::to_session(session).to_armour();
    let error = ReshareAnswer::from_armour(empty.as_bytes()).unwrap_err();
    assert_eq!(
        error.to_string(),
        "the answer is empty: it contains no consent, confirmation or waiver"
    );
    let long = Armoured::ReshareAnswer.write(&vec![b' '; LONGEST_RESHARE_ANSWER + 1]);
    let error = ReshareAnswer::from_armour(long.as_bytes()).unwrap_err();
    assert_eq!(
        error.to_string(),
        "the answer is 65537 bytes long; the limit is 65536"
    );
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(50))]

    #[test]
    fn no_changed_character_of_an_answer_gets_through(at in any::<prop::sample::Index>()) {
        thread_local! {
            static TEXT: String = answer_of(&Room::new((1, 1), (1, 1)), 1).to_armour();
        }
        let text = TEXT.with(Clone::clone);
        let at = at.index(text.len());
        // Dashes and line ends are layout: mail may change them, and they never change the answer.
        let is_layout = b"- \n".contains(&text.as_bytes()[at]);
        let mut changed = text.clone().into_bytes();
        changed[at] = if changed[at] == b'A' { b'B' } else { b'A' };
        if let Ok(read) = ReshareAnswer::from_armour(&changed) {
            prop_assert!(is_layout && read.to_armour() == text);
        }
    }
}
