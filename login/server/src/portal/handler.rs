//! Handles one public request: admits it, and returns a file of the page or the verifier's reply.

use std::net::IpAddr;
use std::time::Duration;

use bytes::Bytes;
use http::header::{CONTENT_SECURITY_POLICY, RETRY_AFTER};
use http::request::Parts;
use http::{HeaderValue, Method, Request};
use http_body_util::Full;
use hyper::body::Incoming;
use listener::{ConnectedPeer, RequestHandler};
use login::LoginRefusal;
use server_support::http::{BufferedResponse, discard_body, reply, with_header, without_body};
use tokio::time::timeout;

use super::admission::PublicRequest;
use super::page_assets::PAGE_CSP;
use super::page_replies::{asset_reply, page_reply, service_worker_reply};
use super::state::PortalServer;
use crate::portal_protocol::{PublicVerifierRoute, REFUSAL_HEADER, refusal_reply};

const DISCARD_TIMEOUT: Duration = Duration::from_secs(1);
const SECURITY_HEADERS: [(&str, &str); 3] = [
    ("referrer-policy", "no-referrer"),
    ("strict-transport-security", "max-age=31536000"),
    ("x-content-type-options", "nosniff"),
];
/// These headers are added unless the verifier has sent a page with a policy of its own.
const PAGE_HEADERS: [(&str, &str); 2] = [
    ("content-security-policy", PAGE_CSP),
    ("x-frame-options", "DENY"),
];

impl RequestHandler for PortalServer {
    type Body = Full<Bytes>;

    async fn handle(
        &self,
        request: Request<Incoming>,
        visitor: &ConnectedPeer,
    ) -> BufferedResponse {
        let (head, body) = request.into_parts();
        let mut unread = Some(body);
        let mut answer = self
            .answer(&head, &mut unread, visitor)
            .await
            .unwrap_or_else(refusal_reply);

        // Otherwise the connection would end, and a proxy in front would report 502 in place of the refusal.
        if let Some(body) = unread {
            #[expect(
                clippy::let_underscore_must_use,
                reason = "the refusal is sent either way"
            )]
            let _ = timeout(DISCARD_TIMEOUT, discard_body(body)).await;
        }

        if let Some(code) = answer.headers_mut().remove(REFUSAL_HEADER)
            && matches!(
                PublicVerifierRoute::from_path(head.uri.path()),
                None | Some(PublicVerifierRoute::Navigation)
            )
        {
            answer = page_reply(answer.status().as_u16(), code.to_str().unwrap_or_default());
        }
        if [425, 429, 503].contains(&answer.status().as_u16()) {
            answer = with_header(answer, RETRY_AFTER, "60");
        }

        let has_policy = answer.headers().contains_key(CONTENT_SECURITY_POLICY);
        for (name, value) in SECURITY_HEADERS
            .into_iter()
            .chain(PAGE_HEADERS.into_iter().filter(|_| !has_policy))
        {
            answer
                .headers_mut()
                .insert(name, HeaderValue::from_static(value));
        }

        self.replies
            .with_label_values(&[answer.status().as_str()])
            .inc();
        if head.method == Method::HEAD {
            without_body(answer)
        } else {
            answer
        }
    }

    fn expects(&self, peer: IpAddr) -> bool {
        self.settings().config.allows_peer(peer)
    }
}

impl PortalServer {
    async fn answer(
        &self,
        head: &Parts,
        unread: &mut Option<Incoming>,
        visitor: &ConnectedPeer,
    ) -> Result<BufferedResponse, LoginRefusal> {
        let settings = self.settings();
        let request = PublicRequest::new(head, visitor, &settings.config);

        if let Some(refusal) = self.refuse_unlisted_peer(&request) {
            return Ok(refusal);
        }
        // A load balancer names the machine, not the instance.
        if head.uri.path() == "/health" {
            return Ok(match self.is_ready().await {
                true => reply(200, "text/plain", b"ready\n".into(), None),
                false => reply(503, "text/plain", b"not ready\n".into(), None),
            });
        }
        if let Some(refusal) = self.refuse_misdirected(&request).await {
            return Ok(refusal);
        }

        if head.headers.contains_key("service-worker") {
            return Ok(service_worker_reply());
        }
        match request.route {
            None => asset_reply(head),
            Some(_) => self.forward(&request, unread).await,
        }
    }
}
