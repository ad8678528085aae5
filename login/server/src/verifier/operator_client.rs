//! The operator's end of the operator socket.

use std::fs::File;
use std::io::{self, Write};
use std::path::Path;
use std::time::Duration;

use base::error::failed;
use base::files::{self, DraftFile, FileVisibility};
use base::{Error, ExitKind, Result};
use http::{Request, Response};
use http_body_util::BodyExt;
use hyper::body::Incoming;
use serde::de::DeserializeOwned;
use server_support::http::exchange_with;
use server_support::process::run_blocking;
use tokio::net::UnixStream;

use super::Config;
use super::operator::LoginOperatorRequest;

/// Sends a request to the verifier, and returns its result.
pub fn call_verifier<T: DeserializeOwned>(
    config: &Config,
    operator_request: &LoginOperatorRequest,
) -> Result<T> {
    let mut body = Vec::new();
    run_blocking(call_into(
        &config.operator_socket,
        operator_request,
        &mut body,
    ))??
    .map_err(failed)?;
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
    let mut paced = PeriodicSyncWriter::new(draft.file());
    run_blocking(call_into(
        &config.operator_socket,
        &LoginOperatorRequest::Backup,
        &mut paced,
    ))??
    .map_err(|error| draft.write_error(error))?;
    Ok(draft.create()?)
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
struct PeriodicSyncWriter<'f> {
    file: &'f File,
    unsynced: usize,
}

impl<'f> PeriodicSyncWriter<'f> {
    const BYTES_PER_SYNC: usize = 4 << 20;

    fn new(file: &'f File) -> Self {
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
        let error = failed("this request is too large for the verifier");
        return Ok(Err(error.remedy_is(
            "restart the verifier after an upgrade, since 0.4.0 accepts only 64 MiB",
        )));
    }

    if head.status != 200 {
        let exit = if head.status == 409 {
            ExitKind::Refused
        } else {
            ExitKind::Failed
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
