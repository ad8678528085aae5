//! A reshare by email: messages round-trip, and bad requests are refused.
use operator_protocol::armour::ArmourKind;
use operator_protocol::change::reshare::*;
use operator_protocol::change::{ManifestChangeRequest, ProposalError, UnverifiedProposal};
use operator_protocol::session::SessionPurpose;
use proptest::prelude::*;
use quorum::ManifestHash;

use crate::change::reshare::testing::{ReshareFixture, now, plan_text};
use crate::change::reshare::*;
use crate::keys::sharefile;
use crate::terminal::HolderAgreement;
use crate::testing::DtaWithHolders;
use crate::unlock::{HolderCheckpointFile, IncomingSession, verify_session};

fn answer_of(fixture: &ReshareFixture, number: u8) -> ReshareAnswer {
    let session = fixture.reshare.session().document().session.session;
    let (envelope, signature) = fixture.consent_of(number);
    ReshareAnswer {
        consent: Some(ReshareConsent {
            envelope,
            signature,
        }),
        confirmation: Some(fixture.confirmation_of(number)),
        waivers: vec![fixture.waiver_of(number, 1)],
        ..ReshareAnswer::for_session(session)
    }
}

#[test]
fn holders_elsewhere_get_all_they_need_and_their_answers_finish_it() {
    let mut fixture = ReshareFixture::new((2, 3), (2, 2));
    let text = fixture.request().to_armour(ArmourKind::ReshareRequest);
    let (_sentences, block) = text.split_once("\n\n").unwrap();
    assert!(block.starts_with("-----BEGIN DTA RESHARE REQUEST-----\n"));
    assert!(block.lines().all(|line| line.len() <= 64));
    let request =
        ManifestChangeRequest::from_armour(ArmourKind::ReshareRequest, text.as_bytes()).unwrap();
    request.compare_plan(&fixture.text).unwrap();
    let reviewed = review_proposal(UnverifiedProposal {
        proposal: &request.proposal,
        session: &request.session,
        chain: &request.chain,
        plan: &fixture.plan,
        approvals: &request.approvals,
    })
    .unwrap();
    // A new holder can open their own share in the request, and nobody else's.
    let shares: Vec<_> = request.encrypted_shares().collect();
    let mine = sharefile::decrypt_text(shares[0].2, "new share", &fixture.new[0]).unwrap();
    HolderAgreement::assumed(&fixture.new[0], &reviewed)
        .confirm(&mine)
        .unwrap();
    let error = sharefile::decrypt_text(shares[1].2, "new share", &fixture.new[0]).unwrap_err();
    assert!(error.to_string().contains("new share"), "{error}");

    for number in [1, 2] {
        let text = answer_of(&fixture, number).to_armour();
        let answer = ReshareAnswer::from_armour(text.as_bytes()).unwrap();
        let consent = answer.consent.unwrap();
        fixture
            .reshare
            .consent(&consent.envelope, &consent.signature, fixture.opened)
            .unwrap();
        fixture
            .reshare
            .confirm(&answer.confirmation.unwrap())
            .unwrap();
    }
    assert_eq!(fixture.reshare.missing(), None);
}

#[test]
fn a_plan_that_was_changed_is_refused_with_the_line() {
    let fixture = ReshareFixture::new((1, 1), (2, 3));
    let request = fixture.request();
    let line = fixture
        .text
        .lines()
        .position(|line| line.starts_with("m = "))
        .unwrap()
        + 1;
    let error = request
        .compare_plan(&fixture.text.replacen("m = 2", "m = 1", 1))
        .unwrap_err();
    assert_eq!(
        error.to_string(),
        format!("the authority has a different plan: the first difference is on line {line}")
    );
    assert!(error.remedy().unwrap().contains("byte for byte"));
    let longer = format!("{}# one more\n", fixture.text);
    let error = request.compare_plan(&longer).unwrap_err();
    assert_eq!(error.line, fixture.text.lines().count() + 1);
}

#[test]
fn who_has_no_share_still_recognises_an_old_state_and_another_purpose() {
    let fixture = ReshareFixture::new((1, 2), (1, 2));
    let request = fixture.request();
    let mut seen = HolderCheckpointFile::default();
    let ask = |seen: &HolderCheckpointFile, purpose| {
        verify_session(IncomingSession {
            session: &request.session,
            chain: &request.chain,
            purpose,
            now: now(),
            checkpoint_file: seen,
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
    seen.record_manifest(id, quorum::Epoch::new(2), hash);
    let error = ask(&seen, SessionPurpose::Reshare).unwrap_err();
    assert!(error.contains("its state was rolled back"), "{error}");
}

#[test]
fn a_made_up_d_ta_with_the_real_roster_is_not_the_one_of_the_plan() {
    let fixture = ReshareFixture::new((1, 1), (1, 1));
    // Somebody else's D-TA by the same name, with the same new holders, and its own chain.
    let elsewhere = DtaWithHolders::new(1, 1);
    let mut request = fixture.request();
    request.chain = elsewhere.chain.clone();
    let error = review_proposal(UnverifiedProposal {
        proposal: &request.proposal,
        session: &request.session,
        chain: &request.chain,
        plan: &fixture.plan,
        approvals: &[],
    })
    .unwrap_err();
    // Both test authorities have the same node key. The plan names the manifest of the right one.
    assert_eq!(
        error,
        ProposalError::OtherPredecessor(elsewhere.chain.current().hash())
    );
    let theirs =
        operator_protocol::plan::parse_plan(&plan_text(&elsewhere, 1, &fixture.new)).unwrap();
    let error = review_proposal(UnverifiedProposal {
        plan: &theirs,
        ..fixture.candidate()
    })
    .unwrap_err();
    assert_eq!(error, ProposalError::PlanMismatch("plan"));
}

#[test]
fn what_is_no_request_and_no_answer_is_refused_and_named() {
    let fixture = ReshareFixture::new((1, 1), (1, 2));
    let request = fixture.request();
    let error = ManifestChangeRequest::from_armour(
        ArmourKind::ReshareRequest,
        ArmourKind::ReshareRequest.write(b"{}").as_bytes(),
    );
    assert_eq!(
        error.unwrap_err().to_string(),
        "not a request for a reshare or an HSM change"
    );
    let error = ManifestChangeRequest::from_armour(
        ArmourKind::ReshareRequest,
        answer_of(&fixture, 1).to_armour().as_bytes(),
    );
    assert_eq!(
        error.unwrap_err().to_string(),
        "this is a reshare answer, but a reshare request is expected"
    );
    let mut fewer = request.clone();
    fewer.shares.pop();
    let error = ManifestChangeRequest::from_armour(
        ArmourKind::ReshareRequest,
        fewer.to_armour(ArmourKind::ReshareRequest).as_bytes(),
    )
    .unwrap_err();
    assert_eq!(
        error.to_string(),
        "the request has 1 share for 2 new holders"
    );
    let whole = request.to_armour(ArmourKind::ReshareRequest);
    let cut: String = whole
        .lines()
        .filter(|line| !line.starts_with("eyJ"))
        .fold(String::new(), |text, line| text + line + "\n");
    let error =
        ManifestChangeRequest::from_armour(ArmourKind::ReshareRequest, cut.as_bytes()).unwrap_err();
    assert_eq!(
        error.to_string(),
        "the block was changed in transit: its checksum does not match"
    );
    assert!(error.remedy().is_some());

    let session = fixture.reshare.session().document().session.session;
    let empty = ReshareAnswer::for_session(session).to_armour();
    let error = ReshareAnswer::from_armour(empty.as_bytes()).unwrap_err();
    assert_eq!(
        error.to_string(),
        "the holder's answer file is empty: the holder has not signed anything for this reshare"
    );
    let long = ArmourKind::ReshareAnswer.write(&vec![b' '; MAX_RESHARE_ANSWER_LEN + 1]);
    let error = ReshareAnswer::from_armour(long.as_bytes()).unwrap_err();
    assert_eq!(
        error.to_string(),
        "the holder's answer is 65537 bytes long; the limit is 65536"
    );
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(50))]

    #[test]
    fn no_changed_character_of_an_answer_gets_through(at in any::<prop::sample::Index>()) {
        thread_local! {
            static TEXT: String = answer_of(&ReshareFixture::new((1, 1), (1, 1)), 1).to_armour();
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
