//! Tests the client against honest and hostile D-TAs on real TLS sockets.
#![allow(clippy::unwrap_used)]

mod chunks;
mod group;
mod issue;
mod key_combinations;
mod log;
mod pins;
mod replies;
mod retry;
mod server;

use std::os::unix::fs::OpenOptionsExt as _;

use client::{Client, ClientError, Config, DayRange, DtaError, DtaSelection};
use mpin::ClientShare;
use subtle::ConstantTimeEq as _;
use tempfile::TempDir;
use wire::api::{IdentityHex, KeyVersion};
use wire::keys::{SignatureAlgorithm, SigningKey};
use wire::signature::ResponseError;

use crate::server::{DtaMisbehaviour, TestDta, TestDtaSetup};

const ALICE: IdentityHex = IdentityHex::from_bytes([0xa1; 32]);

/// A customer with its directory, and the D-TAs that know its key.
struct CustomerFixture {
    directory: TempDir,
    key: SigningKey,
}

impl CustomerFixture {
    fn new() -> CustomerFixture {
        let directory = TempDir::new().unwrap();
        let key = SigningKey::generate(SignatureAlgorithm::Ed25519).unwrap();
        let mut file = std::fs::OpenOptions::new()
            .write(true)
            .create_new(true)
            .mode(0o600)
            .open(directory.path().join("acme.key"))
            .unwrap();
        std::io::Write::write_all(&mut file, key.to_pem().unwrap().as_bytes()).unwrap();
        CustomerFixture { directory, key }
    }

    async fn dta(&self, setup: TestDtaSetup) -> TestDta {
        let dta = TestDta::start(setup, self.key.verifying_key()).await;
        let path = self.directory.path().join(format!("{}-ca.pem", dta.name));
        std::fs::write(path, &dta.ca_pem).unwrap();
        dta
    }

    fn config(&self, dtas: &[&TestDta]) -> String {
        let mut text = "key_file = \"acme.key\"\ntimeout_seconds = 2\nattempts = 1\n".to_owned();
        for dta in dtas {
            let node_key = match dta.node_key.to_vkey(dta.name) {
                Some(vkey) => format!("node_key = \"{vkey}\""),
                None => format!("node_key_p256 = \"\"\"\n{}\"\"\"", dta.node_key.to_pem()),
            };
            text.push_str(&format!(
                "[[dta]]\nname = \"{0}\"\nurl = \"https://{1}\"\nca_file = \"{0}-ca.pem\"\n\
                 authority = \"{2}\"\n{node_key}\n[dta.keys.k1]\nsuite = \"{3}\"\n\
                 commitment = \"{4}\"\n",
                dta.name, dta.address, dta.authority, dta.suite, dta.commitment,
            ));
        }
        text
    }

    fn try_client(&self, config: &str) -> Result<Client, String> {
        let config = Config::parse(config, self.directory.path()).map_err(|e| e.to_string())?;
        Client::new(config).map_err(|error| error.to_string())
    }

    fn client(&self, dtas: &[&TestDta]) -> Client {
        self.try_client(&self.config(dtas)).unwrap()
    }

    /// A client with a long timeout, whose configuration has `to` in place of `from`.
    fn client_with(&self, dtas: &[&TestDta], from: &str, to: &str) -> Client {
        let config = self
            .config(dtas)
            .replace("timeout_seconds = 2", "timeout_seconds = 50");
        self.try_client(&config.replace(from, to)).unwrap()
    }
}

/// Extracts the error of the D-TA that failed.
fn dta_error<T>(result: Result<T, ClientError>) -> DtaError {
    match result {
        Err(ClientError::Dta { dta, source }) => {
            assert_eq!(dta, "alpha");
            *source
        }
        Err(other) => panic!("{other:?}"),
        Ok(_) => panic!("accepted"),
    }
}

/// Plays a trick on a fresh client's request for a client share.
async fn client_share_under(misbehaviour: DtaMisbehaviour) -> DtaError {
    let customer = CustomerFixture::new();
    let alpha = customer.dta(TestDtaSetup::named("alpha")).await;
    alpha.misbehave(misbehaviour);
    let client = customer.client(&[&alpha]);
    dta_error(client.client_share(&ALICE, None, DtaSelection::All).await)
}

fn two_days() -> DayRange {
    DayRange {
        from: "2026-11-20".parse().unwrap(),
        days: 2,
    }
}

#[tokio::test]
async fn the_second_proof_is_asked_for_only_if_its_reader_knows_it_and_the_first_is_accepted() {
    let customer = CustomerFixture::new();
    let alpha = customer.dta(TestDtaSetup::named("alpha")).await;
    let client = customer.client(&[&alpha]);
    client
        .client_share(&ALICE, None, DtaSelection::All)
        .await
        .unwrap();
    let permits = client.time_permits(&[ALICE], two_days(), None, DtaSelection::All);
    assert_eq!(permits.await.unwrap().share.len(), 2);
    assert_eq!((alpha.calls(), alpha.v2_proof_requests()), (3, 2));

    let device = wire::sealed::RecipientKey::derive(&[1; 32]).public();
    client.sealed_client_shares(&ALICE, device).await.unwrap();
    // The client cannot open this reply, so it asks once whether the key is a part.
    assert_eq!((alpha.calls(), alpha.v2_proof_requests()), (5, 2));
    let newer = client::DeviceShareOptions {
        proof: mpin::ProofVersion::V2,
        is_patient: false,
    };
    client
        .sealed_client_shares_for(&ALICE, device, newer)
        .await
        .unwrap();
    assert_eq!((alpha.calls(), alpha.v2_proof_requests()), (6, 3));
}

#[tokio::test]
async fn shares_of_two_dtas_are_verified_and_combined() {
    let customer = CustomerFixture::new();
    let alpha = customer.dta(TestDtaSetup::named("alpha")).await;
    let beta = customer
        .dta(TestDtaSetup {
            node: SignatureAlgorithm::EcdsaP256Sha256,
            protocols: &[b"http/1.1"],
            ..TestDtaSetup::named("beta")
        })
        .await;
    let client = customer.client(&[&alpha, &beta]);
    assert_eq!(client.names().collect::<Vec<_>>(), ["alpha", "beta"]);

    let both = client
        .client_share(&ALICE, None, DtaSelection::All)
        .await
        .unwrap();
    let one = client
        .client_share(&ALICE, None, DtaSelection::One("alpha"))
        .await
        .unwrap();
    let other = client.client_share(&ALICE, Some(KeyVersion::FIRST), DtaSelection::One("beta"));
    let other = other.await.unwrap();
    let sum = ClientShare::combine(&[one.share, other.share]).unwrap();
    assert!(bool::from(sum.ct_eq(&both.share)));
    let keys: Vec<_> = both
        .keys
        .iter()
        .map(|key| (key.dta.as_str(), key.key))
        .collect();
    assert_eq!(
        keys,
        [("alpha", KeyVersion::FIRST), ("beta", KeyVersion::FIRST)]
    );

    let server = client.server_share(None, DtaSelection::All).await.unwrap();
    assert!(server.share.verify(&both.commitment).is_ok());
    assert_eq!(server.commitment, both.commitment);

    let permits = client
        .time_permits(&[ALICE], two_days(), None, DtaSelection::All)
        .await
        .unwrap();
    let days: Vec<_> = permits
        .share
        .iter()
        .map(|permit| permit.day.to_string())
        .collect();
    assert_eq!(days, ["2026-11-20", "2026-11-21"]);
}

#[tokio::test]
async fn what_a_dta_says_of_the_customer_is_read() {
    let customer = CustomerFixture::new();
    let alpha = customer.dta(TestDtaSetup::named("alpha")).await;
    let client = customer.client(&[&alpha]);
    let infos = client.authorities(DtaSelection::All).await.unwrap();
    let info = infos[0].1.customer.as_ref().unwrap();
    assert_eq!(info.keyid, customer.key.verifying_key().keyid());
    assert_eq!(info.keys[0].commitment, alpha.commitment);
}

#[tokio::test]
async fn a_commitment_without_knowledge_of_its_secret_is_refused() {
    let customer = CustomerFixture::new();
    let alpha = customer.dta(TestDtaSetup::named("alpha")).await;
    for misbehaviour in [
        DtaMisbehaviour::OtherKnowledge,
        DtaMisbehaviour::NoKnowledge,
    ] {
        alpha.misbehave(misbehaviour);
        let client = customer.client(&[&alpha]);
        let error = dta_error(client.authorities(DtaSelection::All).await);
        assert_eq!(
            error.to_string(),
            "it failed to prove that it knows the secret behind the commitment of master key k1"
        );
    }
}

#[tokio::test]
async fn an_unsigned_reply_is_a_failure() {
    let error = client_share_under(DtaMisbehaviour::Unsigned).await;
    assert!(matches!(
        &error,
        DtaError::Unverified {
            source: ResponseError::Unsigned,
            claim: None,
            ..
        }
    ));
    assert_eq!(error.to_string(), "its reply cannot be trusted");
}

#[tokio::test]
async fn an_unsigned_refusal_is_shown_and_not_believed() {
    let error = client_share_under(DtaMisbehaviour::Sealed).await;
    assert_eq!(
        error.to_string(),
        "is locked (sealed): nothing is issued until its holders unlock it"
    );
    assert!(matches!(error, DtaError::Unverified { .. }));
    assert!(error.remedy().unwrap().contains("dta unlock"));
    let error = client_share_under(DtaMisbehaviour::NoResponseKey).await;
    assert!(matches!(error, DtaError::NoResponseKey), "{error}");
}

#[tokio::test]
async fn a_signed_refusal_is_an_answer() {
    let customer = CustomerFixture::new();
    let alpha = customer.dta(TestDtaSetup::named("alpha")).await;
    alpha.misbehave(DtaMisbehaviour::Refuse);
    let client = customer.client(&[&alpha]);
    let error = client
        .server_share(None, DtaSelection::All)
        .await
        .unwrap_err();
    assert_eq!(
        error.problem().unwrap().kind(),
        wire::ProblemType::Suspended
    );
    assert_eq!(
        dta_error::<()>(Err(error)).to_string(),
        "suspended: acme is suspended"
    );
}

#[tokio::test]
async fn a_response_key_that_the_pinned_node_key_did_not_certify_is_refused() {
    let error = client_share_under(DtaMisbehaviour::OtherNodeKey).await;
    let DtaError::Certificate(cause) = &error else {
        panic!("{error:?}");
    };
    assert!(
        cause
            .to_string()
            .contains("not signed by the pinned node key"),
        "{cause}"
    );

    let error = client_share_under(DtaMisbehaviour::OtherResponseKey).await;
    let DtaError::Unverified { source, .. } = &error else {
        panic!("{error:?}");
    };
    assert!(
        source
            .to_string()
            .contains("not by the certified response key"),
        "{source}"
    );
}

#[tokio::test]
async fn a_wrong_pin_of_the_authority_is_noticed() {
    let customer = CustomerFixture::new();
    let alpha = customer.dta(TestDtaSetup::named("alpha")).await;
    let config = customer
        .config(&[&alpha])
        .replace(&alpha.authority.to_string(), &"ab".repeat(32));
    let client = customer.try_client(&config).unwrap();
    let error = dta_error(client.client_share(&ALICE, None, DtaSelection::All).await);
    let DtaError::Certificate(cause) = &error else {
        panic!("{error:?}");
    };
    assert!(
        cause.to_string().contains(&alpha.authority.to_string()),
        "{cause}"
    );
}

#[tokio::test]
async fn an_altered_reply_is_refused() {
    for (misbehaviour, expected) in [
        (DtaMisbehaviour::AlteredBody, ResponseError::Digest),
        (DtaMisbehaviour::AlteredStatus, ResponseError::BadSignature),
    ] {
        let error = client_share_under(misbehaviour).await;
        let DtaError::Unverified { source, .. } = &error else {
            panic!("{error:?}");
        };
        assert_eq!(source, &expected);
    }
}

#[tokio::test]
async fn the_reply_to_another_request_is_refused() {
    let customer = CustomerFixture::new();
    let alpha = customer.dta(TestDtaSetup::named("alpha")).await;
    let client = customer.client(&[&alpha]);
    client
        .client_share(&ALICE, None, DtaSelection::All)
        .await
        .unwrap();
    alpha.misbehave(DtaMisbehaviour::Replay);
    // The request body is identical, so only the binding to the request can expose the replay.
    let error = dta_error(client.client_share(&ALICE, None, DtaSelection::All).await);
    let DtaError::Unverified { source, .. } = &error else {
        panic!("{error:?}");
    };
    assert_eq!(source, &ResponseError::BadSignature);
}

#[tokio::test]
async fn an_authority_that_was_unlocked_anew_is_believed_and_an_older_key_is_not() {
    let customer = CustomerFixture::new();
    let alpha = customer.dta(TestDtaSetup::named("alpha")).await;
    let client = customer.client(&[&alpha]);
    client
        .client_share(&ALICE, None, DtaSelection::All)
        .await
        .unwrap();
    alpha.unlock_anew(1);
    client
        .client_share(&ALICE, None, DtaSelection::All)
        .await
        .unwrap();
    let kept = customer
        .directory
        .path()
        .join(format!("seen/dta-{}.response-key", alpha.authority));
    let newest = std::fs::read_to_string(&kept).unwrap();
    alpha.unlock_anew(-1);
    // A new process, which has only the files that the first client saved, refuses it too.
    for client in [client, customer.client(&[&alpha])] {
        let error = dta_error(client.client_share(&ALICE, None, DtaSelection::All).await);
        assert!(matches!(error, DtaError::ResponseKey(_)), "{error:?}");
        assert!(
            error.to_string().contains("but a newer one, created at ")
                && error.to_string().contains("was seen before"),
            "{error}"
        );
        let remedy = error.remedy().unwrap();
        assert!(remedy.contains(&kept.display().to_string()), "{remedy}");
    }
    assert_eq!(std::fs::read_to_string(&kept).unwrap(), newest);
    // The operators have said that their clock was set back.
    std::fs::remove_file(&kept).unwrap();
    let client = customer.client(&[&alpha]);
    let share = client.client_share(&ALICE, None, DtaSelection::All).await;
    assert!(share.is_ok());
}

#[tokio::test]
async fn a_kept_response_key_counts_only_under_a_pinned_node_key_and_a_damaged_one_is_named() {
    let customer = CustomerFixture::new();
    let alpha = customer.dta(TestDtaSetup::named("alpha")).await;
    let ask = || async {
        let client = customer.client(&[&alpha]);
        client.client_share(&ALICE, None, DtaSelection::All).await
    };
    ask().await.unwrap();
    let name = format!("seen/dta-{}.response-key", alpha.authority);
    let kept = customer.directory.path().join(name);
    let newest = std::fs::read_to_string(&kept).unwrap();
    // As after a recovery onto another HSM: a certificate from the old node key blocks nothing.
    let other = newest.replace("\"created\":1", "\"created\":9");
    assert_ne!(other, newest);
    std::fs::write(&kept, other).unwrap();
    ask().await.unwrap();
    assert_eq!(std::fs::read_to_string(&kept).unwrap(), newest);

    std::fs::write(&kept, &newest[..40]).unwrap();
    let error = dta_error(ask().await);
    assert!(
        error
            .to_string()
            .contains("does not contain a response key certificate"),
        "{error}"
    );
    assert!(error.remedy().unwrap().contains("move"), "{error:?}");
}

#[tokio::test]
async fn a_share_that_does_not_belong_to_the_pinned_commitment_is_refused() {
    for misbehaviour in [DtaMisbehaviour::OtherSecret, DtaMisbehaviour::OtherPerson] {
        let error = client_share_under(misbehaviour).await;
        assert_eq!(
            error.to_string(),
            "the share does not match the pinned commitment of master key k1"
        );
        assert!(error.remedy().unwrap().contains("rotated"));
    }
    let customer = CustomerFixture::new();
    let alpha = customer.dta(TestDtaSetup::named("alpha")).await;
    alpha.misbehave(DtaMisbehaviour::OtherSecret);
    let client = customer.client(&[&alpha]);
    let error = dta_error(client.server_share(None, DtaSelection::All).await);
    assert!(matches!(error, DtaError::ServerShare { .. }), "{error}");
    let permits = client.time_permits(&[ALICE], two_days(), None, DtaSelection::All);
    assert!(matches!(dta_error(permits.await), DtaError::Proof { .. }));
}

#[tokio::test]
async fn a_share_without_its_proof_is_refused() {
    let error = client_share_under(DtaMisbehaviour::NoProof).await;
    assert_eq!(
        error.to_string(),
        "the share arrived without the requested proof"
    );
}

#[tokio::test]
async fn an_unpinned_commitment_or_key_version_is_refused() {
    let error = client_share_under(DtaMisbehaviour::OtherCommitment).await;
    assert_eq!(
        error.to_string(),
        format!(
            "master key k1: the reply has commitment {}, which is not the pinned one",
            "09".repeat(48)
        )
    );
    let error = client_share_under(DtaMisbehaviour::OtherVersion).await;
    assert_eq!(error.to_string(), "its master key k2 is not pinned");
}

#[tokio::test]
async fn a_share_that_is_no_point_is_refused() {
    let error = client_share_under(DtaMisbehaviour::NoPoint).await;
    assert_eq!(
        error.to_string(),
        "the share is not a point in the expected group"
    );
}

#[tokio::test]
async fn permits_that_were_not_asked_for_are_refused() {
    for misbehaviour in [DtaMisbehaviour::OtherDays, DtaMisbehaviour::FewerPermits] {
        let customer = CustomerFixture::new();
        let alpha = customer.dta(TestDtaSetup::named("alpha")).await;
        alpha.misbehave(misbehaviour);
        let client = customer.client(&[&alpha]);
        let permits = client.time_permits(&[ALICE], two_days(), None, DtaSelection::All);
        let error = dta_error(permits.await);
        assert_eq!(
            error.to_string(),
            "its time permits do not match the request"
        );
    }
}

#[tokio::test]
async fn a_reply_of_another_form_is_refused() {
    let error = client_share_under(DtaMisbehaviour::OtherForm).await;
    assert_eq!(
        error.to_string(),
        "its reply does not have the documented form"
    );
}

#[tokio::test]
async fn an_endless_or_silent_dta_is_given_up() {
    let error = client_share_under(DtaMisbehaviour::Endless).await;
    assert_eq!(error.to_string(), "the reply is longer than 1048576 bytes");
    let error = client_share_under(DtaMisbehaviour::Silent).await;
    assert_eq!(error.to_string(), "did not answer within 2 seconds");
}

#[tokio::test]
async fn a_tls_certificate_that_leads_to_other_roots_is_refused() {
    let customer = CustomerFixture::new();
    let alpha = customer.dta(TestDtaSetup::named("alpha")).await;
    let beta = customer.dta(TestDtaSetup::named("beta")).await;
    let config = customer
        .config(&[&alpha])
        .replace("alpha-ca.pem", "beta-ca.pem");
    let client = customer.try_client(&config).unwrap();
    let error = dta_error(client.client_share(&ALICE, None, DtaSelection::All).await);
    assert!(matches!(error, DtaError::Tls(_)), "{error}");
    assert_eq!(beta.calls() + alpha.calls(), 0);
}

#[tokio::test]
async fn a_dta_that_cannot_be_reached_is_named() {
    let customer = CustomerFixture::new();
    let alpha = customer.dta(TestDtaSetup::named("alpha")).await;
    let closed = std::net::TcpListener::bind("127.0.0.1:0")
        .unwrap()
        .local_addr()
        .unwrap();
    let config = customer
        .config(&[&alpha])
        .replace(&alpha.address.to_string(), &closed.to_string());
    let client = customer.try_client(&config).unwrap();
    let error = client
        .client_share(&ALICE, None, DtaSelection::All)
        .await
        .unwrap_err();
    assert_eq!(error.to_string(), "D-TA alpha");
    assert_eq!(dta_error::<()>(Err(error)).to_string(), "cannot be reached");
}

#[tokio::test]
async fn a_reply_that_is_plain_or_encrypted_to_somebody_else_is_not_used() {
    let error = client_share_under(DtaMisbehaviour::Open).await;
    assert!(matches!(error, DtaError::Form(_)), "{error}");
    for misbehaviour in [
        DtaMisbehaviour::OtherRecipient,
        DtaMisbehaviour::OtherRequest,
    ] {
        let error = client_share_under(misbehaviour).await;
        assert!(matches!(error, DtaError::Sealed(_)), "{error}");
        assert_eq!(error.to_string(), "its reply cannot be decrypted");
    }
}

#[tokio::test]
async fn whoever_ends_tls_sees_no_share() {
    let customer = CustomerFixture::new();
    let alpha = customer.dta(TestDtaSetup::named("alpha")).await;
    let client = customer.client(&[&alpha]);
    let share = client
        .client_share(&ALICE, None, DtaSelection::All)
        .await
        .unwrap();
    let server = client.server_share(None, DtaSelection::All).await.unwrap();
    let permits = client.time_permits(&[ALICE], two_days(), None, DtaSelection::All);
    permits.await.unwrap();
    let sent = alpha.bodies();
    assert_eq!(sent.len(), 3);
    for body in &sent {
        assert!(
            !body.contains("share") && body.contains("ciphertext"),
            "{body}"
        );
        assert!(!body.contains(&hex::encode(*share.share.to_compressed())));
        assert!(!body.contains(&hex::encode(*server.share.to_compressed())));
    }
}
