//! The operator's end of the operator socket.

use std::fs::File;
use std::io::{self, Write};
use std::path::Path;
use std::time::Duration;

use base::error::failed;
use base::files::{self, DraftFile, FileVisibility};
use base::release::{is_supported_peer, outdated_peer};
use base::{Error, ExitKind, Result};
use http::{Request, Response};
use http_body_util::BodyExt;
use hyper::body::Incoming;
use serde::de::DeserializeOwned;
use server_support::http::exchange_with;
use server_support::process::run_blocking;
use tokio::net::UnixStream;

use super::Config;
use super::operator::{LoginOperatorRequest, UNKNOWN_REQUEST};

/// Sends a request to the verifier, and returns its result.
pub fn call_verifier<T: DeserializeOwned>(
    config: &Config,
    operator_request: &LoginOperatorRequest,
) -> Result<T> {
    ensure_supported(&config.operator_socket)?;
    call(&config.operator_socket, operator_request)
}

/// Marks a refusal whose cause is a name or an id that is taken.
pub(super) const EXISTS_HEADER: &str = "dta-exists";

/// Refuses a verifier that is too old for this command, before that verifier gets any request with an effect.
fn ensure_supported(socket: &Path) -> Result {
    match call::<String>(socket, &LoginOperatorRequest::Version) {
        Ok(version) if is_supported_peer(&version) => Ok(()),
        Err(error) if error.to_string() != UNKNOWN_REQUEST => Err(error),
        _ => Err(outdated_peer("the verifier")),
    }
}

fn call<T: DeserializeOwned>(socket: &Path, operator_request: &LoginOperatorRequest) -> Result<T> {
    let mut body = Vec::new();
    run_blocking(call_into(socket, operator_request, &mut body))??.map_err(failed)?;
    serde_json::from_slice(&body).map_err(|error| match error.is_eof() {
        true => failed("the verifier's response was truncated")
            .remedy_is("see the verifier's log for the cause"),
        false => failed(error),
    })
}

/// Has the verifier copy its database into the new file `out`.
pub fn back_up(config: &Config, out: &Path) -> Result {
    files::ensure_absent(out)?;

    let draft = DraftFile::new(out, FileVisibility::Secret)?;
    write_backup(config, &mut PeriodicSyncWriter::new(draft.file()))?
        .map_err(|error| draft.write_error(error))?;
    Ok(draft.create()?)
}

/// Has the verifier copy its database to `out`. The inner error is one of writing.
pub fn write_backup(config: &Config, mut out: &mut dyn Write) -> Result<io::Result<()>> {
    ensure_supported(&config.operator_socket)?;
    let request = LoginOperatorRequest::Backup;
    run_blocking(call_into(&config.operator_socket, &request, &mut out))?
}

/// Writes the result to `out` as it arrives. The inner error is one of writing.
async fn call_into(
    socket: &Path,
    operator_request: &LoginOperatorRequest,
    out: &mut impl Write,
) -> Result<io::Result<()>> {
    let request = Request::post("/")
        .body(serde_json::to_vec(operator_request).map_err(failed)?.into())
        .map_err(failed)?;

    // An import has to wait for all its mails to be sent, and a backup or a list takes as long as the database is large.
    let timeout = match operator_request {
        LoginOperatorRequest::Import { .. }
        | LoginOperatorRequest::Backup
        | LoginOperatorRequest::List => Duration::MAX,
        _ => Duration::from_secs(90),
    };
    let asking = async {
        let stream = UnixStream::connect(socket).await?;
        tokio::time::timeout(
            timeout,
            exchange_with(stream, request, |reply| receive(reply, out)),
        )
        .await?
    };

    asking.await.map_err(|error| {
        failed(format!(
            "no verifier answers on {}: {error}",
            socket.display()
        ))
        .remedy_is("start it (systemctl start dta-login@NAME.target), and run this as root")
    })?
}

/// Syncs a file as it grows. One sync of a whole backup would keep the disk from the verifier's commits.
pub struct PeriodicSyncWriter<'f> {
    file: &'f File,
    unsynced: usize,
}

impl<'f> PeriodicSyncWriter<'f> {
    const BYTES_PER_SYNC: usize = 4 << 20;

    pub fn new(file: &'f File) -> Self {
        Self { file, unsynced: 0 }
    }
}

impl Write for PeriodicSyncWriter<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if self.unsynced >= Self::BYTES_PER_SYNC {
            self.flush()?;
        }
        self.file
            .write(bytes)
            .inspect(|written| self.unsynced += written)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.unsynced = 0;
        self.file.sync_data()
    }
}

/// The errors are, from the outside in: the connection's, the verifier's, and that of `out`.
async fn receive(
    reply: Response<Incoming>,
    out: &mut impl Write,
) -> io::Result<Result<io::Result<()>>> {
    let (head, mut body) = reply.into_parts();
    if head.status == 413 {
        return Ok(Err(failed("this request is too large for the verifier")));
    }

    if head.status != 200 {
        let exit = match head.status.as_u16() {
            409 if head.headers.contains_key(EXISTS_HEADER) => ExitKind::Conflict,
            409 => ExitKind::Refused,
            _ => ExitKind::Failed,
        };
        let text = body.collect().await.map_err(io::Error::other)?.to_bytes();
        return Ok(Err(Error::new(
            exit,
            String::from_utf8_lossy(&text).into_owned(),
        )));
    }

    while let Some(frame) = body.frame().await {
        let data = frame
            .map_err(io::Error::other)?
            .into_data()
            .unwrap_or_default();
        if let Err(error) = out.write_all(&data) {
            return Ok(Ok(Err(error)));
        }
    }
    Ok(Ok(Ok(())))
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc;

    use client::{RequestRecord, RequestRecordStore};
    use server_support::http::{reply, serve_one};
    use tokio::net::UnixListener;

    use super::*;
    use crate::verifier::CommandRequestRecorder;
    use crate::verifier::testing::write_verifier_files;

    /// Stands in for a verifier that gives these answers in turn. Returns the requests that it gets.
    fn serve(socket: &Path, answers: &'static [(u16, &str)]) -> mpsc::Receiver<String> {
        let listener = std::os::unix::net::UnixListener::bind(socket).unwrap();
        listener.set_nonblocking(true).unwrap();

        let (arrived, requests) = mpsc::channel();
        let serving = async move {
            let listener = UnixListener::from_std(listener).unwrap();
            for &(status, text) in answers {
                let (stream, _) = listener.accept().await.unwrap();
                let arrived = &arrived;
                serve_one(stream, 1_024, |_, body| async move {
                    arrived
                        .send(String::from_utf8(body.to_vec()).unwrap())
                        .unwrap();
                    reply(status, "text/plain", text.into(), None)
                })
                .await;
            }
        };
        std::thread::spawn(|| run_blocking(serving).unwrap());
        requests
    }

    /// Checks a verifier that gives these answers in turn. Returns the result, and the requests that it has got.
    fn check(answers: &'static [(u16, &str)]) -> (Result, Vec<String>) {
        let directory = tempfile::tempdir().unwrap();
        let socket = directory.path().join("operator.sock");
        let requests = serve(&socket, answers);
        (ensure_supported(&socket), requests.try_iter().collect())
    }

    #[test]
    fn a_verifier_of_the_oldest_peer_is_accepted_and_an_older_one_refused() {
        let (result, requests) = check(&[(200, r#""0.10.0""#)]);
        result.unwrap();
        assert_eq!(requests, [r#""version""#]);

        let (result, _) = check(&[(500, UNKNOWN_REQUEST)]);
        let error = result.unwrap_err();
        assert_eq!(
            error.to_string(),
            "the verifier runs a release before 0.10.0, which this release cannot work with"
        );
        assert_eq!(error.exit(), ExitKind::Refused);
    }

    #[test]
    fn a_verifier_before_the_oldest_peer_gets_no_request_and_is_not_bypassed() {
        let directory = tempfile::tempdir().unwrap();
        let path = write_verifier_files(directory.path());
        let config = Config::read(&path).unwrap();
        let requests = serve(&config.operator_socket, &[(200, r#""0.8.0""#); 3]);

        let recorder = CommandRequestRecorder::for_customer(&path, &config.customer).unwrap();
        let record = RequestRecord {
            authority: hex::encode([1; 32]).parse().unwrap(),
            keyid: "key".to_owned(),
            nonce: "nonce".to_owned(),
            expires: 0,
            path: "/v1/client-shares".to_owned(),
        };
        for refusal in [
            call_verifier::<()>(&config, &LoginOperatorRequest::Reload)
                .unwrap_err()
                .to_string(),
            back_up(&config, &directory.path().join("backup"))
                .unwrap_err()
                .to_string(),
            recorder.write(&record).unwrap_err(),
        ] {
            assert!(
                refusal.contains("runs a release before 0.10.0"),
                "{refusal}"
            );
        }
        assert_eq!(Vec::from_iter(requests.try_iter()), [r#""version""#; 3]);
    }
}
