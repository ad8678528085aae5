//! Replies that are right in all but one point.

use base::time::Timestamp;
use client::{
    Client, DtaError, DtaSelection, RequestRecord, RequestRecordFiles, RequestRecordIndex,
    RequestRecordStore,
};
use serde_json::{Value, json};
use wire::api::{AuthorityIdHex, JSON_MEDIA_TYPE, NDJSON_MEDIA_TYPE};
use wire::problem::MEDIA_TYPE;
use wire::{Problem, ProblemType};

use crate::server::{DtaMisbehaviour, InjectedFailure, TestDta, TestDtaSetup};
use crate::{ALICE, CustomerFixture, dta_error, two_days};

/// A client that has fetched the D-TA's response key.
async fn acquainted() -> (CustomerFixture, TestDta, Client) {
    let customer = CustomerFixture::new();
    let alpha = customer.dta(TestDtaSetup::named("alpha")).await;
    let client = customer.client(&[&alpha]);
    client.server_share(None, DtaSelection::All).await.unwrap();
    (customer, alpha, client)
}

fn page(next: u64, entries: &[Value]) -> Vec<u8> {
    let page = json!({ "next": next, "size": 9, "gap": false, "entries": entries, "days": [] });
    page.to_string().into_bytes()
}

#[tokio::test]
async fn a_dta_that_speaks_only_tls_1_2_is_refused() {
    let customer = CustomerFixture::new();
    let alpha = customer
        .dta(TestDtaSetup {
            tls: &rustls::version::TLS12,
            ..TestDtaSetup::named("alpha")
        })
        .await;

    let error = dta_error(
        customer
            .client(&[&alpha])
            .server_share(None, DtaSelection::All)
            .await,
    );
    assert!(matches!(error, DtaError::Tls(_)), "{error}");
}

#[tokio::test]
async fn nothing_more_is_asked_of_a_dta_whose_first_reply_is_false() {
    for (misbehaviour, said) in [
        (DtaMisbehaviour::OtherResponseKey, "cannot be trusted"),
        (DtaMisbehaviour::OtherCheckpoint, "failed verification"),
    ] {
        let customer = CustomerFixture::new();
        let alpha = customer.dta(TestDtaSetup::named("alpha")).await;
        alpha.misbehave(misbehaviour);

        let error = dta_error(
            customer
                .client(&[&alpha])
                .server_share(None, DtaSelection::All)
                .await,
        );
        assert!(error.to_string().contains(said), "{error}");
        assert_eq!(alpha.calls(), 1, "{misbehaviour:?}");
    }
}

#[tokio::test]
async fn the_first_reply_under_a_new_response_key_is_verified_too() {
    let (_customer, alpha, client) = acquainted().await;
    alpha.unlock_anew(1);
    alpha.misbehave(DtaMisbehaviour::AlteredBody);

    let error = dta_error(client.server_share(None, DtaSelection::All).await);
    assert!(
        base::error::error_chain(&error).contains("signed digest"),
        "{error:?}"
    );
}

#[tokio::test]
async fn a_signed_reply_needs_the_status_and_type_of_its_body() {
    let (_customer, alpha, client) = acquainted().await;
    let refusal = Problem::new(ProblemType::Revoked, "no");

    for reply in [
        InjectedFailure::Reply(201, JSON_MEDIA_TYPE, page(9, &[])),
        InjectedFailure::Reply(200, "text/plain", page(9, &[])),
        InjectedFailure::Reply(500, MEDIA_TYPE, refusal.to_json()),
        InjectedFailure::Reply(refusal.status(), JSON_MEDIA_TYPE, refusal.to_json()),
    ] {
        alpha.fail_next(vec![reply]);
        let error = dta_error(client.log_page("alpha", 0, None).await);
        assert!(matches!(error, DtaError::Status { .. }), "{error}");
    }
}

#[tokio::test]
async fn a_stream_of_permits_is_signed_bounded_and_only_about_those_asked_for() {
    let (_customer, alpha, client) = acquainted().await;
    let ask = || client.time_permits(&[ALICE], two_days(), None, DtaSelection::All);
    ask().await.unwrap();

    for (misbehaviour, said) in [
        (
            DtaMisbehaviour::ForeignChunks,
            "a chunk of its reply failed",
        ),
        (DtaMisbehaviour::RevokedStranger, "do not match the request"),
        (DtaMisbehaviour::Endless, "is longer than"),
        (DtaMisbehaviour::Unsigned, "cannot be trusted"),
    ] {
        alpha.misbehave(misbehaviour);
        let error = dta_error(ask().await);
        assert!(
            error.to_string().contains(said),
            "{misbehaviour:?}: {error}"
        );
    }

    alpha.fail_next(vec![InjectedFailure::Reply(
        201,
        NDJSON_MEDIA_TYPE,
        Vec::new(),
    )]);
    let error = dta_error(ask().await);
    assert!(matches!(error, DtaError::Status { .. }), "{error}");
}

#[tokio::test]
async fn a_page_of_the_log_neither_stands_still_nor_skips_entries() {
    let (_customer, alpha, client) = acquainted().await;

    // Each page begins at entry 3 of 9.
    for (to, next, is_valid) in [
        (None, 3, false),
        (None, 4, true),
        (None, 9, true),
        (None, 10, false),
        (Some(5), 5, true),
        (Some(5), 6, false),
    ] {
        alpha.fail_next(vec![InjectedFailure::Reply(
            200,
            JSON_MEDIA_TYPE,
            page(next, &[]),
        )]);
        let read = client.log_page("alpha", 3, to).await;
        if is_valid {
            assert_eq!(read.unwrap().next, next);
        } else {
            assert!(matches!(dta_error(read), DtaError::Form(error) if error.field == "next"));
        }
    }
}

#[tokio::test]
async fn a_logged_entry_brings_no_control_characters_and_poses_as_no_other_event() {
    let (_customer, alpha, client) = acquainted().await;
    let read = async |event: &str, nonce: &str| {
        let entry = json!({
            "index": 0,
            "time": Timestamp::from_unix_millis(1_800_000_000_000),
            "event": event,
            "keyid": "ours",
            "nonce": nonce,
            "expires": 1,
            "signed_by": "ours",
            "order": base::sha256(b"order"),
        });
        alpha.fail_next(vec![InjectedFailure::Reply(
            200,
            JSON_MEDIA_TYPE,
            page(1, &[entry]),
        )]);
        client.log_page("alpha", 0, None).await
    };

    assert_eq!(read("client-share", "a").await.unwrap().requests.len(), 1);
    for nonce in ["a b", "a\u{1b}", &"a".repeat(129)] {
        let error = dta_error(read("client-share", nonce).await);
        assert!(matches!(error, DtaError::Form(error) if error.field == "nonce"));
    }

    let added = read("key-added", "a").await.unwrap();
    assert!(added.news[0].key_order.is_some());
    let other = read("key\u{1b}added", "a").await.unwrap();
    assert!(other.news[0].key_order.is_none());
    assert!(other.news[0].text.starts_with("key added"));
}

#[tokio::test]
async fn a_list_of_revocations_that_does_not_advance_is_given_up() {
    let (_customer, alpha, client) = acquainted().await;
    let list = json!({ "revocations": [], "total": 1, "next": ALICE });
    alpha.fail_next(vec![InjectedFailure::Reply(
        200,
        JSON_MEDIA_TYPE,
        list.to_string().into(),
    )]);

    let (_, list) = client
        .revocations(DtaSelection::All)
        .await
        .unwrap()
        .remove(0);
    assert!(matches!(dta_error(list), DtaError::Form(error) if error.field == "next"));
}

#[test]
fn a_note_accounts_only_for_the_very_request_that_it_was_taken_for() {
    let folder = tempfile::tempdir().unwrap();
    let files = RequestRecordFiles::of(folder.path());
    let note = RequestRecord::of_key_order(
        AuthorityIdHex::from_bytes([1; 32]),
        "ours",
        base::sha256(b"order"),
    );
    files.write(&note).unwrap();
    let mut index = RequestRecordIndex::of(vec![files]);
    assert!(index.has(&note).unwrap());

    let changes: [fn(&mut RequestRecord); 5] = [
        |note| note.authority = AuthorityIdHex::from_bytes([2; 32]),
        |note| note.keyid.push('x'),
        |note| note.nonce.push('x'),
        |note| note.expires += 1,
        |note| note.path.push('x'),
    ];
    for change in changes {
        let mut other = note.clone();
        change(&mut other);
        assert!(!index.has(&other).unwrap(), "{other:?}");
        assert_ne!(other.digest(), note.digest());
    }
}
