//! Permits in chunks, from honest and misbehaving D-TAs.

use client::{ClientError, CombinedPermitChunk, DayRange, DtaError, DtaSelection, IssuedShare};
use wire::api::{IdentityHex, PermitDate};

use crate::server::{DtaMisbehaviour, TestDta, TestDtaSetup};
use crate::{CustomerFixture, dta_error};

/// 9 identities for 31 days: two chunks, of 8 and 1 identities.
pub(crate) fn nine_identities() -> Vec<IdentityHex> {
    (0..9).map(|n| IdentityHex::from_bytes([n; 32])).collect()
}

pub(crate) fn a_month() -> DayRange {
    DayRange {
        from: PermitDate::from_day_number(20_777).unwrap(),
        days: 31,
    }
}

/// Returns the chunks received and the final result.
async fn fetch(
    customer: &CustomerFixture,
    dtas: &[&TestDta],
) -> (
    Vec<IssuedShare<CombinedPermitChunk>>,
    Result<(), ClientError>,
) {
    let client = customer.client(dtas);
    let people = nine_identities();
    let mut chunks = client
        .permit_chunks(&people, a_month(), None, DtaSelection::All)
        .await
        .unwrap();
    let mut found = Vec::new();
    loop {
        match chunks.next().await {
            Ok(Some(chunk)) => found.push(chunk),
            Ok(None) => return (found, Ok(())),
            Err(error) => return (found, Err(error)),
        }
    }
}

async fn under(misbehaviour: DtaMisbehaviour) -> (usize, DtaError) {
    let customer = CustomerFixture::new();
    let alpha = customer.dta(TestDtaSetup::named("alpha")).await;
    alpha.misbehave(misbehaviour);
    let (chunks, result) = fetch(&customer, &[&alpha]).await;
    (chunks.len(), dta_error(result))
}

#[tokio::test]
async fn a_long_list_comes_in_chunks_of_both_d_tas_and_all_at_once_when_asked_so() {
    let customer = CustomerFixture::new();
    let alpha = customer.dta(TestDtaSetup::named("alpha")).await;
    let beta = customer.dta(TestDtaSetup::named("beta")).await;
    let (chunks, result) = fetch(&customer, &[&alpha, &beta]).await;
    result.unwrap();
    let sizes: Vec<_> = chunks
        .iter()
        .map(|chunk| (chunk.share.identities, chunk.share.permits.len()))
        .collect();
    assert_eq!(sizes, [(8, 248), (1, 31)]);
    assert_eq!(chunks[1].share.permits[0].identity, nine_identities()[8]);
    assert_eq!(
        alpha.calls(),
        3,
        "its key, its limits, and one request for all"
    );

    let client = customer.client(&[&alpha, &beta]);
    let all = client
        .time_permits(&nine_identities(), a_month(), None, DtaSelection::All)
        .await
        .unwrap();
    assert_eq!(all.share.len(), 9 * 31);
}

#[tokio::test]
async fn a_stream_that_was_cut_short_is_gone_on_with_where_it_ended() {
    let customer = CustomerFixture::new();
    let alpha = customer.dta(TestDtaSetup::named("alpha")).await;
    alpha.misbehave(DtaMisbehaviour::CutOnce);
    let (chunks, result) = fetch(&customer, &[&alpha]).await;
    result.unwrap();
    assert_eq!(chunks.len(), 2);
    assert_eq!(
        alpha.calls(),
        4,
        "the key, limits, the request, and the rest"
    );
}

#[tokio::test]
async fn a_stream_that_is_cut_short_again_and_again_is_given_up_and_said_to_be_cut() {
    let (chunks, error) = under(DtaMisbehaviour::Cut).await;
    assert_eq!(chunks, 1);
    assert_eq!(
        error.to_string(),
        "its reply was cut short before chunk 1 of 2 (counting from 0)"
    );
}

#[tokio::test]
async fn a_chunk_that_is_called_the_last_or_stands_elsewhere_is_refused() {
    for misbehaviour in [DtaMisbehaviour::EarlyLast, DtaMisbehaviour::Swapped] {
        let (chunks, error) = under(misbehaviour).await;
        assert_eq!(chunks, 0, "{misbehaviour:?}");
        assert_eq!(
            error.to_string(),
            "its time permits do not match the request"
        );
    }
}

#[tokio::test]
async fn a_stream_that_breaks_with_a_reason_passes_it_on_without_believing_it() {
    let (_, error) = under(DtaMisbehaviour::Broken).await;
    assert_eq!(
        error.to_string(),
        "its reply was cut short before chunk 0, with this unauthenticated reason: suspended: \
         acme is suspended"
    );
}

#[tokio::test]
async fn chunks_that_are_open_sealed_otherwise_replayed_or_of_another_secret_are_refused() {
    for misbehaviour in [
        DtaMisbehaviour::Open,
        DtaMisbehaviour::OtherRecipient,
        DtaMisbehaviour::OtherRequest,
        DtaMisbehaviour::OtherSecret,
        DtaMisbehaviour::OtherPerson,
        DtaMisbehaviour::OtherDays,
        DtaMisbehaviour::FewerPermits,
        DtaMisbehaviour::OtherCommitment,
    ] {
        let (chunks, error) = under(misbehaviour).await;
        assert_eq!(chunks, 0, "{misbehaviour:?}: {error}");
    }
}

#[tokio::test]
async fn permits_without_a_proof_are_refused_as_such() {
    let (chunks, error) = under(DtaMisbehaviour::NoProof).await;
    assert_eq!(chunks, 0);
    assert_eq!(
        error.to_string(),
        "the share arrived without the requested proof"
    );
}

#[tokio::test]
async fn who_is_revoked_at_one_d_ta_is_named_and_the_others_get_their_permits() {
    let customer = CustomerFixture::new();
    let alpha = customer.dta(TestDtaSetup::named("alpha")).await;
    let beta = customer.dta(TestDtaSetup::named("beta")).await;
    beta.misbehave(DtaMisbehaviour::Revoked);
    let (chunks, result) = fetch(&customer, &[&alpha, &beta]).await;
    result.unwrap();
    let first = &chunks[0].share;
    assert_eq!((first.identities, first.permits.len()), (8, 7 * 31));
    assert_eq!(first.revoked[0].dta, "beta");
    assert_eq!(first.revoked[0].identity, nine_identities()[0]);
    let second = &chunks[1].share;
    assert_eq!((second.permits.len(), second.revoked.len()), (0, 1));

    let client = customer.client(&[&alpha, &beta]);
    let people = nine_identities();
    let all = client.time_permits(&people[..1], a_month(), None, DtaSelection::All);
    assert_eq!(
        all.await.unwrap_err().to_string(),
        format!(
            "identity {} is revoked at D-TA beta from 2026-11-20 onwards",
            "00".repeat(32)
        )
    );
}

#[tokio::test]
async fn the_authority_may_be_unlocked_anew_between_two_requests() {
    let customer = CustomerFixture::new();
    let alpha = customer.dta(TestDtaSetup::named("alpha")).await;
    let client = customer.client(&[&alpha]);
    let people = nine_identities();
    let ask = || client.time_permits(&people[..1], a_month(), None, DtaSelection::All);
    ask().await.unwrap();
    alpha.unlock_anew(1);
    ask().await.unwrap();
}

mod slow {
    use super::*;

    #[tokio::test]
    async fn a_permit_outside_the_group_is_refused_despite_its_proof_and_its_d_ta_is_named() {
        let customer = CustomerFixture::new();
        let alpha = customer.dta(TestDtaSetup::named("alpha")).await;
        let beta = customer.dta(TestDtaSetup::named("beta")).await;
        alpha.misbehave(DtaMisbehaviour::OutsideTheGroup);
        for dtas in [&[&alpha][..], &[&alpha, &beta], &[&beta, &alpha]] {
            let (chunks, result) = fetch(&customer, dtas).await;
            let error = dta_error(result);
            assert!(
                matches!(error, DtaError::Share(mpin::DecodeError::NotInSubgroup)),
                "{error:?}"
            );
            assert!(chunks.is_empty());
        }
    }
}
