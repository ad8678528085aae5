//! Genuine shares under a master key other than the one that the customer means.

use client::{Client, DtaError, DtaSelection, KeyVersion, SurveyWait};
use mpin::MasterSecret;
use wire::sealed::RecipientKey;

use crate::chunks::{a_month, nine_identities};
use crate::server::{DtaMisbehaviour, TestDta, TestDtaSetup};
use crate::{ALICE, CustomerFixture, dta_error, two_days};

/// A client that pins the first D-TA's commitment both as k1 and as `version`.
fn also_pinning(customer: &CustomerFixture, dtas: &[&TestDta], version: &str) -> Client {
    let pin = format!("suite = \"RO\"\ncommitment = \"{}\"\n", dtas[0].commitment);
    customer.client_with(dtas, &pin, &format!("{pin}[dta.keys.{version}]\n{pin}"))
}

/// Asks for each kind of share, and expects a refusal that contains `message`.
async fn refuses_each_share(client: &Client, key: Option<KeyVersion>, message: &str) {
    for error in [
        dta_error(client.client_share(&ALICE, key, DtaSelection::All).await),
        dta_error(client.server_share(key, DtaSelection::All).await),
        dta_error(
            client
                .time_permits(&[ALICE], two_days(), key, DtaSelection::All)
                .await,
        ),
    ] {
        assert!(error.to_string().contains(message), "{error}");
    }
}

#[tokio::test]
async fn a_pin_is_of_one_version_suite_and_commitment() {
    let customer = CustomerFixture::new();
    let alpha = customer.dta(TestDtaSetup::named("alpha")).await;
    let own = alpha.commitment.to_string();
    let other = <MasterSecret>::random().unwrap().commitment().to_string();

    for (from, to, is_pinned) in [
        ("keys.k1", "keys.k1", true),
        ("keys.k1", "keys.k2", false),
        ("\"RO\"", "\"NU\"", false),
        (own.as_str(), other.as_str(), false),
    ] {
        let client = customer.client_with(&[&alpha], from, to);
        let survey = client
            .survey(DtaSelection::All, &[], SurveyWait::No)
            .await
            .unwrap();
        let offer = &survey.offers[0];
        assert_eq!(offer.has_pinned_key(), is_pinned, "{to}");
        assert_eq!(survey.hindrance(offer, &[]).is_none(), is_pinned, "{to}");
    }
}

#[tokio::test]
async fn each_share_must_be_under_a_whole_pinned_key_that_was_asked_for() {
    let customer = CustomerFixture::new();
    let alpha = customer.dta(TestDtaSetup::named("alpha")).await;
    let client = also_pinning(&customer, &[&alpha], "k2");

    alpha.misbehave(DtaMisbehaviour::OtherVersion);
    for key in [None, Some(KeyVersion::FIRST)] {
        refuses_each_share(&client, key, "k2 is not pinned").await;
    }

    alpha.misbehave(DtaMisbehaviour::OtherCommitment);
    refuses_each_share(&client, None, "not the pinned one").await;

    alpha.misbehave(DtaMisbehaviour::Part);
    client
        .server_share(None, DtaSelection::One("alpha"))
        .await
        .unwrap();
    refuses_each_share(&client, None, "has no [group]").await;
    let device = RecipientKey::derive(&[1; 32]).public();
    let sealed = customer
        .client(&[&alpha])
        .sealed_client_shares(&ALICE, device)
        .await;
    assert!(dta_error(sealed).to_string().contains("has no [group]"));
}

#[tokio::test]
async fn pinning_a_new_key_changes_nothing() {
    let customer = CustomerFixture::new();
    let alpha = customer.dta(TestDtaSetup::named("alpha")).await;
    let client = also_pinning(&customer, &[&alpha], "k2");

    client.server_share(None, DtaSelection::All).await.unwrap();
    let device = RecipientKey::derive(&[1; 32]).public();
    client.sealed_client_shares(&ALICE, device).await.unwrap();
}

#[tokio::test]
async fn permits_keep_their_key_within_a_reply_and_after_a_cut() {
    let customer = CustomerFixture::new();
    let alpha = customer.dta(TestDtaSetup::named("alpha")).await;
    let client = also_pinning(&customer, &[&alpha], "k2");
    let people = nine_identities();
    let second_chunk = async |misbehaviour| {
        alpha.misbehave(misbehaviour);
        let chunks = client.permit_chunks(&people, a_month(), None, DtaSelection::All);
        let mut chunks = chunks.await.unwrap();
        chunks.next().await.unwrap();

        alpha.misbehave(DtaMisbehaviour::OtherVersion);
        chunks.next().await.map(drop)
    };

    for misbehaviour in [DtaMisbehaviour::LaterVersion, DtaMisbehaviour::CutOnce] {
        let error = dta_error(second_chunk(misbehaviour).await);
        assert!(matches!(error, DtaError::NotPinned(_)), "{error}");
    }
}
