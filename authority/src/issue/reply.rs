//! Turns a decision into a reply signed by the response key, and the event that must be durable before the reply is
//! sent.

use audit::{Checkpoint, Event};
use bytes::Bytes;
use http_body_util::Full;
use hyper::header::{CACHE_CONTROL, CONTENT_TYPE, HeaderMap, HeaderName, HeaderValue, RETRY_AFTER};
use hyper::{Response, StatusCode};
use server_support::http::Reply;
use wire::api::{Introduction, JSON_MEDIA_TYPE, NDJSON_MEDIA_TYPE};
use wire::keys::SigningKey;
use wire::problem::MEDIA_TYPE;
use wire::signature::{RequestBinding, ResponseToSign, sign_response};
use wire::{Problem, ProblemType};
use zeroize::Zeroizing;

use super::decide::Arrived;
use super::points::Issued;
use super::rates::Standing;

/// A reply before it is signed.
pub(crate) struct Draft {
    status: u16,
    media_type: &'static str,
    body: Zeroizing<Vec<u8>>,
    event: Option<Event>,
    retry_after: Option<u32>,
    standing: Option<Standing>,
}

impl Draft {
    /// A share or permits.
    pub(crate) fn share(issued: Issued) -> Self {
        let Issued { body, event } = issued;
        Self {
            status: 200,
            media_type: JSON_MEDIA_TYPE,
            body,
            event: Some(event),
            retry_after: None,
            standing: None,
        }
    }

    /// A document of permits whose events are already durable.
    pub(crate) fn permits(body: Zeroizing<Vec<u8>>) -> Self {
        Self {
            status: 200,
            media_type: JSON_MEDIA_TYPE,
            body,
            event: None,
            retry_after: None,
            standing: None,
        }
    }

    /// The refusal of a correctly signed request, with its event if it gets its own log entry.
    pub(crate) fn refusal(problem: &Problem, event: Option<Event>) -> Self {
        let body = Zeroizing::new(problem.to_json());
        Self {
            status: problem.status(),
            media_type: MEDIA_TYPE,
            body,
            event,
            retry_after: problem.retry_after(),
            standing: None,
        }
    }

    /// The answer to a request that issues nothing and has nothing left to log.
    pub(crate) fn answer(body: Vec<u8>) -> Self {
        Self {
            status: 200,
            media_type: JSON_MEDIA_TYPE,
            body: Zeroizing::new(body),
            event: None,
            retry_after: None,
            standing: None,
        }
    }

    pub(crate) fn introduction(introduction: &Introduction) -> Self {
        let body = Zeroizing::new(introduction.to_json());
        Self {
            status: 200,
            media_type: JSON_MEDIA_TYPE,
            body,
            event: None,
            retry_after: None,
            standing: None,
        }
    }

    /// Adds the state of the customer's rate limit.
    pub(crate) fn with_standing(self, standing: Option<Standing>) -> Self {
        Self { standing, ..self }
    }

    /// Signs the reply, which is bound to the request and names the log's latest checkpoint. The event must be durable
    /// before the reply is sent.
    pub(crate) fn sign(
        self,
        request: &Arrived<'_>,
        checkpoint: &Checkpoint,
        key: &SigningKey,
    ) -> Result<(Reply, Option<Event>), Problem> {
        let response = ResponseToSign {
            status: self.status,
            content_type: self.media_type,
            body: &self.body,
            created: request.now,
            checkpoint: checkpoint.note(),
        };
        let binding = RequestBinding {
            method: request.head.method.as_str(),
            path: request.head.uri.path(),
            credential: request.claim(),
        };
        let fields = sign_response(&response, &binding, key).map_err(|error| {
            tracing::error!(%error, "could not sign a reply");
            Problem::new(ProblemType::Internal, "the reply could not be signed")
        })?;

        // Wiped when the last reference to the body is dropped.
        let mut reply = Response::new(Full::new(Bytes::from_owner(self.body)));
        *reply.status_mut() =
            StatusCode::from_u16(self.status).expect("every status here is one of HTTP's own");

        let headers = reply.headers_mut();
        headers.insert(CACHE_CONTROL, HeaderValue::from_static("no-store"));
        if let Some(seconds) = self.retry_after {
            headers.insert(RETRY_AFTER, HeaderValue::from(seconds));
        }
        say_standing(headers, self.standing.as_ref());
        for (name, value) in fields {
            let value = HeaderValue::try_from(value).expect("signature fields are visible ASCII");
            headers.insert(HeaderName::from_static(name), value);
        }

        Ok((reply, self.event))
    }
}

/// The head of a streamed reply, in which each line has its own signature.
pub(crate) fn head_of_lines(standing: Option<&Standing>) -> Response<()> {
    let mut reply = Response::new(());
    let headers = reply.headers_mut();
    headers.insert(CONTENT_TYPE, HeaderValue::from_static(NDJSON_MEDIA_TYPE));
    headers.insert(CACHE_CONTROL, HeaderValue::from_static("no-store"));
    say_standing(headers, standing);
    reply
}

fn say_standing(headers: &mut HeaderMap, standing: Option<&Standing>) {
    for (name, value) in standing.into_iter().flat_map(Standing::fields) {
        let value = HeaderValue::try_from(value).expect("rates are visible ASCII");
        headers.insert(HeaderName::from_static(name), value);
    }
}
