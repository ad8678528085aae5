//! Passes a member's requests to the verifier, with that member's access token. The verifier decides each of them.

use std::path::PathBuf;
use std::time::Duration;

use base::Error;
use base::error::{failed, refused};
use http::Request;
use http::header::AUTHORIZATION;
use login::SecretText;
use login_server::verifier::help_desk::{
    CHANGE_ID_HEADER, HelpDeskRequest, HelpDeskRequestBody, NEEDS_PIN_STATUS,
};
use serde::de::DeserializeOwned;
use server_support::http::exchange;
use tokio::net::UnixStream;

/// An invitation by mail waits for the mail command.
const REPLY_TIMEOUT: Duration = Duration::from_secs(90);
const MAX_REPLY_LEN: usize = 8 << 20;

#[derive(Clone)]
pub(crate) struct VerifierClient {
    pub(crate) socket: PathBuf,
}

/// Why the verifier has not carried out a request.
pub(crate) enum ConsoleActionError {
    /// The token is of no use any more, so the person needs to log in again.
    SignedOut,
    /// The request grants something, and the administrator's PIN is not fresh.
    NeedsPin,
    /// The request promotes a user, and the administrator has not seen what came to that user through the help desk.
    NeedsReview,
    /// The person is no member, the request has a mistake, or the verifier has failed.
    Other(Error),
}

impl From<ConsoleActionError> for Error {
    fn from(declined: ConsoleActionError) -> Self {
        match declined {
            ConsoleActionError::SignedOut => {
                refused("your session has ended, so nothing was changed")
            }
            ConsoleActionError::NeedsPin => {
                refused("this needs your PIN again, so nothing was changed")
            }
            ConsoleActionError::NeedsReview => {
                refused("this needs your review, so nothing was changed")
            }
            ConsoleActionError::Other(error) => error,
        }
    }
}

impl VerifierClient {
    pub(crate) async fn send<T: DeserializeOwned>(
        &self,
        token: &SecretText,
        change_id: Option<&SecretText>,
        help_desk_request: HelpDeskRequest,
    ) -> Result<T, ConsoleActionError> {
        let broken = |why: &dyn std::fmt::Display| {
            let socket = self.socket.display();
            ConsoleActionError::Other(failed(format!("no verifier answers on {socket}: {why}")))
        };

        let sent = HelpDeskRequestBody {
            order: help_desk_request,
        };
        let mut request = Request::post("/").header(AUTHORIZATION, format!("Bearer {}", token.0));
        if let Some(id) = change_id {
            request = request.header(CHANGE_ID_HEADER, &id.0);
        }
        let request = request
            .body(serde_json::json!(sent).to_string().into())
            .map_err(|error| broken(&error))?;

        let stream = UnixStream::connect(&self.socket).await;
        let asking = exchange(
            stream.map_err(|error| broken(&error))?,
            request,
            MAX_REPLY_LEN,
        );
        let reply = tokio::time::timeout(REPLY_TIMEOUT, asking).await;
        let reply = reply.map_err(|late| broken(&late))?.map_err(|error| {
            ConsoleActionError::Other(failed(format!(
                "the verifier closed the connection ({error}). This happens during shutdown. It also happens if \
                 verifier.toml has no `[help_desk]`, or if `help_desk.users` does not include the console's user"
            )))
        })?;

        let text = || String::from_utf8_lossy(reply.body()).into_owned();
        match reply.status().as_u16() {
            200 => serde_json::from_slice(reply.body()).map_err(|error| broken(&error)),
            401 => Err(ConsoleActionError::SignedOut),
            NEEDS_PIN_STATUS => Err(ConsoleActionError::NeedsPin),
            403 | 409 => Err(ConsoleActionError::Other(refused(text()))),
            _ => Err(ConsoleActionError::Other(failed(text()))),
        }
    }
}
