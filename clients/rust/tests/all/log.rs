//! A D-TA whose audit log is not append-only.

use std::os::unix::fs::PermissionsExt as _;
use std::path::PathBuf;

use audit::{LogOrigin, VerifierKey};
use client::{Client, ClientError, DtaError, DtaSelection, LogConsistencyError, LogFollower};

use crate::server::{DtaMisbehaviour, TestDta, TestDtaSetup};
use crate::{ALICE, CustomerFixture, dta_error};

async fn ask(client: &Client) -> Result<(), ClientError> {
    let share = client.client_share(&ALICE, None, DtaSelection::All).await;
    share.map(|_| ())
}

fn log_error(result: Result<(), ClientError>) -> LogConsistencyError {
    match dta_error(result) {
        DtaError::Log(error) => *error,
        other => panic!("{other:?}"),
    }
}

impl CustomerFixture {
    fn seen(&self, dta: &TestDta) -> PathBuf {
        let name = format!("seen/dta-{}.checkpoint", dta.authority);
        self.directory.path().join(name)
    }
}

#[tokio::test]
async fn the_latest_checkpoint_is_kept_as_it_was_signed_for_its_owner_only() {
    let customer = CustomerFixture::new();
    let alpha = customer.dta(TestDtaSetup::named("alpha")).await;
    let client = customer.client(&[&alpha]);
    ask(&client).await.unwrap();
    let path = customer.seen(&alpha);
    assert_eq!(std::fs::read_to_string(&path).unwrap(), alpha.checkpoint());
    let mode = |path: &std::path::Path| path.metadata().unwrap().permissions().mode() & 0o777;
    assert_eq!(mode(&path), 0o600);
    assert_eq!(mode(path.parent().unwrap()), 0o700);
    alpha.show_log(9, 2);
    ask(&client).await.unwrap();
    assert_eq!(std::fs::read_to_string(&path).unwrap(), alpha.checkpoint());
    // The same checkpoint again is accepted.
    ask(&client).await.unwrap();
    let files = std::fs::read_dir(path.parent().unwrap()).unwrap();
    let mut names =
        Vec::from_iter(files.map(|file| file.unwrap().file_name().display().to_string()));
    names.retain(|name| !["evidence", "notes"].contains(&name.as_str()));
    assert_eq!(
        names.len(),
        2,
        "that of the response key, and no draft: {names:?}"
    );
}

#[tokio::test]
async fn a_log_that_was_cut_is_noticed_by_the_same_client_and_by_the_next() {
    let customer = CustomerFixture::new();
    let alpha = customer.dta(TestDtaSetup::named("alpha")).await;
    let client = customer.client(&[&alpha]);
    alpha.show_log(40, 4);
    ask(&client).await.unwrap();
    let kept = alpha.checkpoint();
    alpha.show_log(39, 3);
    for client in [client, customer.client(&[&alpha])] {
        let error = log_error(ask(&client).await);
        assert_eq!(
            error.to_string(),
            "its audit log has 39 entries, but had 40 before: the log was truncated, or an old \
             state was restored"
        );
        assert!(error.remedy().contains("tell the operators"), "{error:?}");
    }
    let path = customer.seen(&alpha);
    assert_eq!(std::fs::read_to_string(&path).unwrap(), kept);
    // Both of the D-TA's checkpoints are kept as evidence.
    let refused = path.with_extension("refused-checkpoint");
    assert_eq!(
        std::fs::read_to_string(refused).unwrap(),
        alpha.checkpoint()
    );
    // The operators have announced that they started a new log.
    std::fs::rename(&path, path.with_extension("lost")).unwrap();
    ask(&customer.client(&[&alpha])).await.unwrap();
}

#[tokio::test]
async fn another_log_of_the_same_size_is_noticed() {
    let customer = CustomerFixture::new();
    let alpha = customer.dta(TestDtaSetup::named("alpha")).await;
    let client = customer.client(&[&alpha]);
    alpha.show_log(40, 4);
    ask(&client).await.unwrap();
    alpha.show_log(40, 5);
    let error = log_error(ask(&client).await);
    assert_eq!(
        error.to_string(),
        "its audit log still has 40 entries, but a different root: the log was altered"
    );
}

#[tokio::test]
async fn a_checkpoint_that_no_pinned_node_key_has_signed_is_refused() {
    let customer = CustomerFixture::new();
    let alpha = customer.dta(TestDtaSetup::named("alpha")).await;
    alpha.misbehave(DtaMisbehaviour::OtherCheckpoint);
    let client = customer.client(&[&alpha]);
    let error = log_error(ask(&client).await);
    assert_eq!(
        error.to_string(),
        "the audit checkpoint in its reply failed verification"
    );
    assert!(error.remedy().contains("more_node_keys"));
    assert!(!customer.seen(&alpha).exists());
}

#[tokio::test]
async fn a_checkpoint_that_cannot_be_kept_or_read_stops_the_client() {
    let customer = CustomerFixture::new();
    let alpha = customer.dta(TestDtaSetup::named("alpha")).await;
    let path = customer.seen(&alpha);
    std::fs::create_dir_all(&path).unwrap();
    let error = log_error(ask(&customer.client(&[&alpha])).await);
    assert!(
        matches!(&error, LogConsistencyError::Keep { .. }),
        "{error:?}"
    );
    assert!(error.remedy().contains("seen_dir"));
    std::fs::remove_dir(&path).unwrap();
    std::fs::write(&path, "dta/aa\n").unwrap();
    let error = log_error(ask(&customer.client(&[&alpha])).await);
    assert!(
        matches!(&error, LogConsistencyError::Damaged { .. }),
        "{error:?}"
    );
    assert!(
        error
            .to_string()
            .contains("does not contain a checkpoint of this D-TA")
    );
}

#[tokio::test]
async fn replies_that_overtake_one_another_are_no_cut_log() {
    let customer = CustomerFixture::new();
    let alpha = customer.dta(TestDtaSetup::named("alpha")).await;
    let client = customer.client(&[&alpha]);
    ask(&client).await.unwrap();
    // Each reply's checkpoint has one more entry than the last, and the replies arrive in any order.
    alpha.misbehave(DtaMisbehaviour::GrowingLog);
    let asked = (0..16).map(|_| ask(&client));
    for result in futures_util::future::join_all(asked).await {
        result.unwrap();
    }
    assert_eq!(
        std::fs::read_to_string(customer.seen(&alpha)).unwrap(),
        alpha.checkpoint()
    );
}

#[tokio::test]
async fn only_an_acceptance_for_the_same_dta_clears_a_fork() {
    let customer = CustomerFixture::new();
    let alpha = customer.dta(TestDtaSetup::named("alpha")).await;
    alpha.show_log(1, 4);
    let client = customer.client(&[&alpha]);
    ask(&client).await.unwrap();

    alpha.prove_growth_from(5);
    ask(&client).await.unwrap();
    assert!(matches!(
        log_error(client.prove_log("alpha").await.map(drop)),
        LogConsistencyError::Forked { .. }
    ));

    let mut acceptance = client.review_log("alpha").await.unwrap().acceptance;
    acceptance.authority = wire::api::AuthorityIdHex::from_bytes([9; 32]);
    assert_eq!(client.accept_log(&acceptance).unwrap(), None);
    assert!(matches!(
        log_error(ask(&client).await),
        LogConsistencyError::Forked { .. }
    ));

    acceptance.authority = alpha.authority;
    client.accept_log(&acceptance).unwrap();
    ask(&client).await.unwrap();
}

#[tokio::test]
async fn a_follower_refuses_a_cut_altered_foreign_or_forked_log() {
    let customer = CustomerFixture::new();
    let alpha = customer.dta(TestDtaSetup::named("alpha")).await;
    let node_key: [u8; 32] = alpha.node_key.as_bytes().try_into().unwrap();
    let key = VerifierKey::ed25519(
        LogOrigin::of_authority(alpha.authority.as_bytes()),
        &node_key,
    );
    let url = format!("https://{}", alpha.address);
    let follower =
        LogFollower::new(&url, Some(&alpha.ca_pem), key, customer.directory.path()).unwrap();
    let refuses = async |message: &str| {
        let error = follower.follow().await.unwrap_err();
        assert!(error.to_string().contains(message), "{error}");
    };

    // The proof that alpha serves is of another log than the one that it shows.
    alpha.prove_growth_from(5);
    alpha.show_log(1, 4);
    follower.follow().await.unwrap();
    assert!(follower.proof_from(1).await.unwrap().1.is_none());

    alpha.show_log(0, 4);
    refuses("was truncated").await;
    alpha.show_log(1, 5);
    refuses("was altered").await;
    alpha.prove_growth_from(5);
    alpha.misbehave(DtaMisbehaviour::OtherCheckpoint);
    refuses("failed verification").await;
    alpha.misbehave(DtaMisbehaviour::None);
    refuses("was rewritten").await;
}
