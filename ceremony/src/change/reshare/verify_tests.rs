#![allow(clippy::unwrap_used)]

use control::logbook::verifier_key;

use super::*;
use crate::change::reshare::testroom::{Room, sign};

/// Everybody answered except one new holder, whom all the old holders waived.
fn room() -> Room {
    let mut room = Room::new((2, 3), (2, 3));
    for number in [1, 3] {
        room.consent(number);
        let waiver = room.waiver_of(number, 3);
        room.reshare.waive(&waiver).unwrap();
    }
    for number in [1, 2] {
        let confirmation = room.confirmation_of(number);
        room.reshare.confirm(&confirmation).unwrap();
    }
    room
}

/// The refusal for a transcript that was changed and then signed by the node.
fn refusal(room: &mut Room, change: impl FnOnce(&mut ReshareTranscript)) -> String {
    let (mut signed, successor) = room.transcript();
    change(&mut signed.transcript);
    let error = verify_reshare(ResharePapers {
        transcript: &sign(signed.transcript),
        chain: &successor.chain,
        plan: &room.plan,
        verifier: None,
    })
    .unwrap_err();
    assert!(error.remedy().is_some());
    error.to_string()
}

#[test]
fn the_papers_of_a_reshare_prove_who_consented_confirmed_and_waived() {
    let mut room = room();
    let (signed, successor) = room.transcript();
    let read = SignedReshareTranscript::parse(&signed.to_bytes()).unwrap();
    assert_eq!(read, signed);
    let kind = CeremonyKind::of_transcript(&signed.to_bytes()).unwrap();
    assert_eq!(kind, CeremonyKind::Reshare);
    let key = &successor.chain.current().node_keys[0];
    let verifier = verifier_key(successor.chain.authority_id(), key);
    let proven = verify_reshare(ResharePapers {
        transcript: &read,
        chain: &successor.chain,
        plan: &room.plan,
        verifier: Some(&verifier),
    })
    .unwrap();
    let said = proven.0.join("\n");
    for wanted in [
        "form a chain from genesis to epoch 2, signed by holder-1, holder-3",
        "unlock set: 2 of 3 as before; joining: new-1, new-2, new-3; leaving: holder-1, holder-2, holder-3",
        "2 of 3 new holders have confirmed their shares",
        "new-3 has not confirmed; the old holders holder-1, holder-3 signed a waiver",
        "token dta, serial 7f3a, firmware 1.0",
        "seal key seal-1 on HSM 7f3a is superseded",
        "authority.vkey matches the manifest's node key",
    ] {
        assert!(said.contains(wanted), "{wanted}: {said}");
    }
}

#[test]
fn whatever_is_changed_in_the_account_is_named() {
    let mut room = room();
    let (signed, successor) = room.transcript();
    let mut changed = signed.clone();
    changed.transcript.tool.push('!');
    let unsigned = verify_reshare(ResharePapers {
        transcript: &changed,
        chain: &successor.chain,
        plan: &room.plan,
        verifier: None,
    });
    assert!(matches!(unsigned, Err(Misfit::Signature)));

    assert_eq!(
        refusal(&mut room, |t| t.waivers.truncate(1)),
        "new-3 has not confirmed the new share, and 1 of 2 old holders have waived it"
    );
    assert_eq!(
        refusal(&mut room, |t| t.confirmations[0].signature =
            t.confirmations[1].signature),
        "the confirmation of new-1 does not verify"
    );
    assert_eq!(
        refusal(&mut room, |t| t.waivers[1].signer = t.waivers[0].signer),
        "the waiver of new-3 does not verify"
    );
    assert!(refusal(&mut room, |t| t.consented.truncate(1)).starts_with("consented: "));
    assert!(refusal(&mut room, |t| t.left_behind.clear()).starts_with("left_behind: "));
    assert!(refusal(&mut room, |t| t.tokens[0].serial.push('1')).starts_with("tokens: "));
    assert_eq!(
        refusal(&mut room, |t| {
            t.changes[0].leaving.pop();
        }),
        "changes: the transcript says unlock set: 2 of 3 as before; joining: new-1, new-2, new-3; leaving: \
         holder-1, holder-2, the manifest says unlock set: 2 of 3 as before; joining: new-1, new-2, new-3; \
         leaving: holder-1, holder-2, holder-3"
    );
    assert!(refusal(&mut room, |t| t.changes.clear()).starts_with("changes: "));
    assert!(refusal(&mut room, |t| t.m = 1).starts_with("m: the transcript says 1"));
    assert!(refusal(&mut room, |t| t.plan.0[0] ^= 1).starts_with("plan: "));
    assert_eq!(
        refusal(&mut room, |t| {
            t.steps.remove(0);
        }),
        "step 1: the transcript has 2 token, a ceremony for this plan has 1 plan"
    );
    assert_eq!(
        refusal(&mut room, |t| {
            t.steps.pop();
        }),
        "step 13: the transcript has nothing, a ceremony for this plan has 13 open-set"
    );
    assert_eq!(
        refusal(&mut room, |t| t.steps[7].step = "share".to_owned()),
        "step 12: the transcript has 12 share, a ceremony for this plan has 12 waiver"
    );
}

#[test]
fn the_chain_must_lead_to_the_manifest_of_the_transcript() {
    let mut room = room();
    let (signed, _) = room.transcript();
    let error = verify_reshare(ResharePapers {
        transcript: &signed,
        chain: &room.old.chain,
        plan: &room.plan,
        verifier: None,
    })
    .unwrap_err();
    let said = error.to_string();
    assert!(
        said.starts_with("the transcript names ")
            && said.ends_with(" as its result, but that is not among the 1 manifest passed"),
        "{error}"
    );
}

#[test]
fn a_clock_set_back_meanwhile_is_said_and_proves_nothing_wrong() {
    let mut room = room();
    let (mut signed, successor) = room.transcript();
    signed.transcript.steps[3].time = "2020-01-01T00:00:00Z".parse().unwrap();
    let proven = verify_reshare(ResharePapers {
        transcript: &sign(signed.transcript),
        chain: &successor.chain,
        plan: &room.plan,
        verifier: None,
    })
    .unwrap();
    let last = proven.0.last().unwrap();
    assert!(last.contains("clock was set back"), "{last}");
}
