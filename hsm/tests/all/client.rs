//! What the client and the process do not take from each other on trust.

use std::os::unix::net::{UnixListener, UnixStream};
use std::path::Path;
use std::time::{Duration, Instant};

use aws_lc_rs::encoding::AsDer;
use aws_lc_rs::rsa::{KeySize, PrivateDecryptingKey};
use base::hsm_seal::SealMechanism;
use hsm::harness::SoftHsm;
use hsm::protocol::{HsmReply, HsmRequest, MAX_BODY_BYTES, receive, send};
use hsm_client::{HsmClient, HsmError, HsmTimeouts, PinnedHsmConnection, SealKey};

fn deadline() -> Instant {
    Instant::now() + Duration::from_secs(60)
}

/// A client of a process that gives these answers in turn. At `None` the process hangs up.
fn scripted(directory: &Path, answers: Vec<Option<(HsmReply, Vec<u8>)>>) -> HsmClient {
    let socket = directory.join("hsm.sock");
    let listener = UnixListener::bind(&socket).unwrap();
    let mut answers = answers.into_iter();

    std::thread::spawn(move || {
        for stream in listener.incoming().map_while(Result::ok) {
            let server = "scripted".to_owned();
            send(&stream, &HsmReply::Hello { server }, &[], deadline()).unwrap();
            while receive::<HsmRequest>(&stream, deadline()).is_ok()
                && let Some((reply, body)) = answers.next().flatten()
            {
                send(&stream, &reply, &body, deadline()).unwrap();
            }
        }
    });
    HsmClient::new(&socket, HsmTimeouts::default())
}

#[test]
fn a_lost_request_is_repeated_unless_it_makes_a_key_or_its_connection_is_pinned() {
    let is_repeated = |ask: fn(&HsmClient) -> Result<(), HsmError>| {
        let directory = tempfile::tempdir().unwrap();
        let client = scripted(
            directory.path(),
            vec![None, Some((HsmReply::Done {}, Vec::new()))],
        );
        !matches!(ask(&client), Err(HsmError::ConnectionLost { .. }))
    };

    assert!(is_repeated(|client| client.destroy_key("key")));
    assert!(!is_repeated(|client| client.create_seal_key("key")));
    assert!(!is_repeated(|client| client
        .create_rsa_seal_key("key")
        .map(drop)));
    assert!(!is_repeated(|client| client
        .create_node_key("key")
        .map(drop)));
    assert!(!is_repeated(|client| {
        let pinned = PinnedHsmConnection::connect(client.socket(), HsmTimeouts::default())?;
        pinned.client().destroy_key("key")
    }));
}

#[test]
fn a_new_rsa_seal_key_that_opens_to_something_else_is_refused() {
    let key = PrivateDecryptingKey::generate(KeySize::Rsa2048).unwrap();
    let public = key.public_key().as_der().unwrap().as_ref().to_vec();
    let answers = [public, vec![7; 32]].map(|body| Some((HsmReply::Bytes {}, body)));
    let directory = tempfile::tempdir().unwrap();

    let made = SealKey::generate(
        &scripted(directory.path(), answers.into()),
        "key",
        SealMechanism::RsaOaepSha256,
    );
    assert!(matches!(made, Err(HsmError::DoesNotOpen { .. })));
}

#[test]
fn the_process_limits_a_body_itself() {
    let softhsm = SoftHsm::start();
    let stream = UnixStream::connect(softhsm.socket()).unwrap();
    receive::<HsmReply>(&stream, deadline()).unwrap();
    let put = |bytes| {
        let label = "note".parse().unwrap();
        send(
            &stream,
            &HsmRequest::PutData { label },
            &vec![7; bytes],
            deadline(),
        )
        .unwrap();
        receive::<HsmReply>(&stream, deadline()).unwrap().head
    };

    assert_eq!(put(MAX_BODY_BYTES), HsmReply::Done {});
    assert!(matches!(
        put(MAX_BODY_BYTES + 1),
        HsmReply::Failed {
            error: HsmError::TooLarge { .. }
        }
    ));
}
