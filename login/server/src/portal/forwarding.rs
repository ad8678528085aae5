//! Passes an admitted request to the verifier, in its turn.

use std::net::IpAddr;
use std::time::Duration;

use bytes::Bytes;
use http::header::ACCESS_CONTROL_ALLOW_ORIGIN;
use http::request::Parts;
use http::{HeaderValue, Request, StatusCode};
use http_body_util::Full;
use hyper::body::Incoming;
use listener::fairness_party::FairnessParty;
use login::LoginRefusal;
use serde_json::json;
use server_support::http::{BufferedResponse, json_reply, read_body, with_header};
use tokio::time::timeout;
use wire::ProblemType;

use super::admission::PublicRequest;
use super::rewriting::rewrite_reply;
use super::state::PortalServer;
use super::upstream::VerifierCallError;
use crate::portal_protocol::{
    AppRoute, MAX_BODY_LEN, PEER_HEADER, PublicVerifierRoute, RELAYED_HEADER, fetches_shares,
    refusal_reply,
};

const BODY_TIMEOUT: Duration = Duration::from_secs(15);
const REPLY_TIMEOUT: Duration = Duration::from_secs(30);
/// With this field, a load balancer asks for 425 in place of 503 if no verifier has seen the request. Only then may it
/// send a code to another machine.
const REPORT_UNSENT: &str = "dta-report-unsent";

/// The header fields in which proxies usually name the caller.
const PROXY_HEADERS: [&str; 3] = ["x-forwarded-for", "x-real-ip", "forwarded"];
/// The only header fields that the verifier sees.
const FORWARDED_HEADERS: [&str; 7] = [
    "accept",
    "authorization",
    "content-type",
    "cookie",
    "origin",
    "sec-fetch-dest",
    "x-miracl-cid",
];

impl PortalServer {
    /// Takes the body from `unread` only once the request has a place in the queue.
    pub(super) async fn forward(
        &self,
        request: &PublicRequest<'_>,
        unread: &mut Option<Incoming>,
    ) -> Result<BufferedResponse, LoginRefusal> {
        let PublicRequest { head, caller, .. } = *request;
        if !self.count_against_limit(request) {
            return Err(LoginRefusal::TooMany);
        }
        let queue = if fetches_shares(head.uri.path()) {
            &self.enrolment_queue
        } else {
            &self.request_queue
        };
        let reservation = queue
            .try_reserve(FairnessParty::Network(caller.into()), 1)
            .map_err(|_| LoginRefusal::TooMany)?;

        let body = unread.take().expect("nothing has read it yet");
        let body = match (
            timeout(BODY_TIMEOUT, read_body(body, MAX_BODY_LEN)).await,
            request.route,
        ) {
            (Ok(Ok(body)), _) => body,
            (Ok(Err(problem)), Some(PublicVerifierRoute::Applications(route)))
                if problem.kind() == ProblemType::TooLarge =>
            {
                return Ok(too_large(route));
            }
            _ => return Err(LoginRefusal::Malformed),
        };

        // From here on, a shutdown waits for this request.
        request.peer.activity.mark_authenticated();
        let mut forwarded =
            build_forwarded_request(head, body, caller).ok_or(LoginRefusal::Malformed)?;
        if self.is_relayed(request) {
            let headers = forwarded.headers_mut();
            headers.insert(RELAYED_HEADER, HeaderValue::from_static("1"));
        }

        let socket = &request.config.verifier_socket;
        let asking = async {
            let _turn = reservation.turn().await;
            self.upstream.send(socket, forwarded).await
        };
        let asked = tokio::select! {
            biased;
            asked = timeout(REPLY_TIMEOUT, asking) => asked.unwrap_or(Err(VerifierCallError::Unanswered)),
            () = self.upstream.wait_until_frozen(socket) => Err(VerifierCallError::Unanswered),
        };

        match asked {
            Ok(answer) => Ok(rewrite_reply(request, answer).map(Full::new)),
            Err(VerifierCallError::Unsent) if head.headers.contains_key(REPORT_UNSENT) => {
                let mut refusal = refusal_reply(LoginRefusal::Unavailable);
                *refusal.status_mut() = StatusCode::TOO_EARLY;
                Ok(refusal)
            }
            Err(_) => Err(LoginRefusal::Unavailable),
        }
    }

    /// Whether the caller's address may be a proxy's. A caller can set such a header too, but only loses trust by it.
    fn is_relayed(&self, request: &PublicRequest<'_>) -> bool {
        let PublicRequest { head, caller, .. } = *request;
        match request.proxy {
            Some(behind) => behind.is_proxy(caller) || behind.is_relayed_by_caller(&head.headers),
            None => self.is_from_unlisted_proxy(head, caller),
        }
    }

    fn is_from_unlisted_proxy(&self, head: &Parts, peer: IpAddr) -> bool {
        let Some(header) = PROXY_HEADERS
            .into_iter()
            .find(|name| head.headers.contains_key(*name))
        else {
            return false;
        };

        // Anybody can send the header, so this is no warning.
        if let Some(count) = self.unlisted_proxy_log.count() {
            tracing::info!(%peer, count, "ignored {header} from a peer that is not in `behind.proxies`");
        }
        true
    }
}

/// An error of OAuth (RFC 6749, section 5.2), since the verifier never sees this request.
fn too_large(route: &AppRoute) -> BufferedResponse {
    let description = format!("the request's body exceeds {} KiB", MAX_BODY_LEN >> 10);
    let answer = json_reply(
        400,
        &json!({ "error": "invalid_request", "error_description": description }),
    );
    match route.allows_cors {
        true => with_header(answer, ACCESS_CONTROL_ALLOW_ORIGIN, "*"),
        false => answer,
    }
}

fn build_forwarded_request(head: &Parts, body: Bytes, caller: IpAddr) -> Option<Request<Bytes>> {
    let mut request = Request::builder()
        .method(&head.method)
        .uri(head.uri.path_and_query()?.clone())
        .header(PEER_HEADER, caller.to_string());

    for (name, value) in head
        .headers
        .iter()
        .filter(|(name, _)| FORWARDED_HEADERS.contains(&name.as_str()))
    {
        request = request.header(name, value);
    }
    request.body(body).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_caller_cannot_tell_the_verifier_another_address() {
        let request = Request::get("/api/phone")
            .header(PEER_HEADER, "10.0.0.1")
            .header("cookie", "a=b");
        let (head, ()) = request.body(()).unwrap().into_parts();

        let sent = build_forwarded_request(&head, Bytes::new(), [192, 0, 2, 1].into()).unwrap();
        assert_eq!(
            Vec::from_iter(sent.headers().get_all(PEER_HEADER)),
            ["192.0.2.1"]
        );
        assert_eq!(sent.headers()["cookie"], "a=b");
    }
}
