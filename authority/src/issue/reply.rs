//! Turns a decision into a reply signed by the response key, and the event that must be durable before the reply is
//! sent.

use audit::{AuditEvent, Checkpoint};
use bytes::Bytes;
use http_body_util::Full;
use hyper::header::{CACHE_CONTROL, CONTENT_TYPE, HeaderMap, HeaderName, HeaderValue, RETRY_AFTER};
use hyper::{Response, StatusCode};
use server_support::http::BufferedResponse;
use wire::api::{AuthorityReply, JSON_MEDIA_TYPE, NDJSON_MEDIA_TYPE};
use wire::keys::SigningKey;
use wire::problem::MEDIA_TYPE;
use wire::signature::{RequestBinding, ResponseToSign, sign_response};
use wire::{Problem, ProblemType};
use zeroize::Zeroizing;

use super::decide::IncomingRequest;
use super::rate_limits::RateLimitStatus;
use super::shares::IssuedReply;

/// `cache-control`, `retry-after` and the two fields of the rate limit.
const MAX_UNSIGNED_FIELDS: usize = 4;

/// A reply before it is signed.
pub(crate) struct UnsignedReply {
    status: u16,
    media_type: &'static str,
    body: Zeroizing<Vec<u8>>,
    event: Option<AuditEvent>,
    retry_after: Option<u32>,
    rate_limit: Option<RateLimitStatus>,
}

impl UnsignedReply {
    /// A share or permits.
    pub(crate) fn share(issued: IssuedReply) -> Self {
        let IssuedReply { body, event } = issued;
        Self {
            status: 200,
            media_type: JSON_MEDIA_TYPE,
            body,
            event: Some(event),
            retry_after: None,
            rate_limit: None,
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
            rate_limit: None,
        }
    }

    /// The refusal of a correctly signed request, with its event if it gets its own log entry.
    pub(crate) fn refusal(problem: &Problem, event: Option<AuditEvent>) -> Self {
        let body = Zeroizing::new(problem.to_json());
        Self {
            status: problem.status(),
            media_type: MEDIA_TYPE,
            body,
            event,
            retry_after: problem.retry_after(),
            rate_limit: None,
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
            rate_limit: None,
        }
    }

    pub(crate) fn introduction(introduction: &AuthorityReply) -> Self {
        let body = Zeroizing::new(introduction.to_json());
        Self {
            status: 200,
            media_type: JSON_MEDIA_TYPE,
            body,
            event: None,
            retry_after: None,
            rate_limit: None,
        }
    }

    /// Adds the state of the customer's rate limit.
    pub(crate) fn with_rate_limit(self, rate_limit: Option<RateLimitStatus>) -> Self {
        Self { rate_limit, ..self }
    }

    /// Signs the reply, which is bound to the request and names the log's latest checkpoint. The event must be durable
    /// before the reply is sent.
    pub(crate) fn sign(
        self,
        request: &IncomingRequest<'_>,
        checkpoint: &Checkpoint,
        key: &SigningKey,
    ) -> Result<(BufferedResponse, Option<AuditEvent>), Problem> {
        let response = ResponseToSign {
            status: self.status,
            content_type: self.media_type,
            body: &self.body,
            created: request.now,
            checkpoint: checkpoint.note(),
        };

        // Without this binding, a proxy could answer one request with the signed reply to another.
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
        headers.reserve(fields.len() + MAX_UNSIGNED_FIELDS);
        headers.insert(CACHE_CONTROL, HeaderValue::from_static("no-store"));
        if let Some(seconds) = self.retry_after {
            headers.insert(RETRY_AFTER, HeaderValue::from(seconds));
        }
        add_rate_limit_headers(headers, self.rate_limit.as_ref());
        for (name, value) in fields {
            let value = HeaderValue::try_from(value).expect("signature fields are visible ASCII");
            headers.insert(HeaderName::from_static(name), value);
        }

        Ok((reply, self.event))
    }
}

/// The head of a streamed reply, in which each line has its own signature.
pub(crate) fn stream_head(rate_limit: Option<&RateLimitStatus>) -> Response<()> {
    let mut reply = Response::new(());
    let headers = reply.headers_mut();
    headers.insert(CONTENT_TYPE, HeaderValue::from_static(NDJSON_MEDIA_TYPE));
    headers.insert(CACHE_CONTROL, HeaderValue::from_static("no-store"));
    add_rate_limit_headers(headers, rate_limit);
    reply
}

fn add_rate_limit_headers(headers: &mut HeaderMap, rate_limit: Option<&RateLimitStatus>) {
    for (name, value) in rate_limit
        .into_iter()
        .flat_map(RateLimitStatus::header_fields)
    {
        let value = HeaderValue::try_from(value).expect("rates are visible ASCII");
        headers.insert(HeaderName::from_static(name), value);
    }
}
