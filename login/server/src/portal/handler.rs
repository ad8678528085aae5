//! Handles one public request: checks the host and the address's limit, then returns a file or the verifier's reply.

use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use base::html::escape;
use base::sync::lock;
use base::time::unix_seconds;
use bytes::Bytes;
use http::header::{
    ACCESS_CONTROL_ALLOW_ORIGIN, CACHE_CONTROL, CONNECTION, CONTENT_LENGTH,
    CONTENT_SECURITY_POLICY, CONTENT_TYPE, ETAG, HOST, IF_NONE_MATCH, LOCATION, RETRY_AFTER,
};
use http::request::Parts;
use http::{HeaderName, HeaderValue, Method, Request, Response, StatusCode};
use http_body_util::Full;
use hyper::body::Incoming;
use listener::fairness_party::FairnessParty;
use listener::{ConnectedPeer, RequestHandler};
use login::LoginRefusal;
use login::ids::PageEpoch;
use login::settings::Origin;
use serde_json::{Map, Value, json};
use server_support::http::{
    BufferedResponse, discard_body, json_reply, read_body, reply, with_header, without_body,
};
use tokio::time::timeout;
use url::Url;
use wire::ProblemType;

use super::page_assets::{
    self, JAVASCRIPT, PAGE_ASSETS, PAGE_CSP, PageAsset, SELF_REMOVING_WORKER,
};
use super::state::PortalServer;
use super::upstream::VerifierCallError;
use crate::portal_protocol::{
    AppEndpoint, AppRoute, HTML, MAX_BODY_LEN, PEER_HEADER, PortalAudience, PublicVerifierRoute,
    REFUSAL_HEADER, RELAYED_HEADER, fetches_shares, refusal_reply, with_clear_cache,
};

const BODY_TIMEOUT: Duration = Duration::from_secs(15);
const DISCARD_TIMEOUT: Duration = Duration::from_secs(1);
const REPLY_TIMEOUT: Duration = Duration::from_secs(30);
/// With this field, a load balancer asks for 425 in place of 503 if no verifier has seen the request. Only then may it
/// send a code to another machine.
const REPORT_UNSENT: &str = "dta-report-unsent";
/// nginx has 4 KiB for all header fields of a reply.
const MAX_LOCATION_LEN: usize = 2_500;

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
        let config = &settings.config;
        let route_kind = PublicVerifierRoute::from_path(head.uri.path());
        let proxy = config
            .behind
            .as_ref()
            .filter(|behind| behind.is_proxy(visitor.address));
        let caller = proxy.map_or(visitor.address, |behind| {
            behind.caller(visitor.address, &head.headers)
        });

        let host = host_of(head);
        // The caller counts, not the peer: a proxy may pass on an internal name that an attacker has sent.
        let is_internal = matches!(route_kind, Some(PublicVerifierRoute::Applications(_)))
            && config.allows_peer(visitor.address)
            && config.is_internal(host, caller);
        if !is_internal && !config.may_use_public_names(visitor.address) {
            return Ok(self.refuse_unlisted_peer(visitor.address));
        }

        // A load balancer names the machine, not the instance.
        if head.uri.path() == "/health" {
            return Ok(match self.is_ready().await {
                true => reply(200, "text/plain", b"ready\n".into(), None),
                false => reply(503, "text/plain", b"not ready\n".into(), None),
            });
        }

        let audience = if matches!(route_kind, Some(PublicVerifierRoute::Applications(_))) {
            PortalAudience::Applications
        } else {
            PortalAudience::People
        };
        if !config.serves().contains(&audience) {
            return Ok(reply(
                404,
                "text/plain",
                b"this portal does not serve that\n".into(),
                None,
            ));
        }

        let is_admitted = || {
            lock(&self.rate_limiter).admit(
                caller,
                audience,
                config.requests_per_minute.get(),
                unix_seconds(),
            )
        };
        // Until the verifier has reported the host name, skip the check so that the page can still report the outage.
        if !is_internal
            && let Some(instance) = self.instance_info().await
            && !host_matches(host, instance.origin(audience))
            && !(proxy.is_some() && is_upstream(host, config.listen))
        {
            if is_admitted() {
                self.report_wrong_host(host, caller).await;
            }
            let text = format!(
                "this service is at {}, but the request has a different Host header\n",
                instance.origin(audience)
            );
            return Ok(reply(421, "text/plain", text.into(), None));
        }

        if head.headers.contains_key("service-worker") {
            return Ok(with_header(
                with_clear_cache(reply(200, JAVASCRIPT, SELF_REMOVING_WORKER.into(), None)),
                HeaderName::from_static("service-worker-allowed"),
                "/",
            ));
        }

        if route_kind.is_none() {
            let path = PageEpoch::split(head.uri.path()).map_or(head.uri.path(), |(_, rest)| rest);
            return match path {
                _ if !matches!(head.method, Method::GET | Method::HEAD) => {
                    Err(LoginRefusal::NotFound)
                }
                "/" => Ok(page_reply(200, "")),
                _ => Ok(file_reply(
                    PAGE_ASSETS.get(path).ok_or(LoginRefusal::NotFound)?,
                    head,
                )),
            };
        }

        if !is_admitted() {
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
            route_kind,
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
        visitor.activity.mark_authenticated();
        let mut request =
            build_forwarded_request(head, body, caller).ok_or(LoginRefusal::Malformed)?;
        // A caller can set such a header too, but only loses trust by it.
        let is_relayed = match proxy {
            Some(behind) => behind.is_proxy(caller) || behind.is_relayed_by_caller(&head.headers),
            None => self.is_from_unlisted_proxy(head, caller),
        };
        if is_relayed {
            request
                .headers_mut()
                .insert(RELAYED_HEADER, HeaderValue::from_static("1"));
        }

        let asking = async {
            let _turn = reservation.turn().await;
            self.upstream.send(&config.verifier_socket, request).await
        };
        let asked = tokio::select! {
            biased;
            asked = timeout(REPLY_TIMEOUT, asking) => asked.unwrap_or(Err(VerifierCallError::Unanswered)),
            () = self.upstream.wait_until_frozen(&config.verifier_socket) => Err(VerifierCallError::Unanswered),
        };

        let mut answer = match asked {
            Err(VerifierCallError::Unsent) if head.headers.contains_key(REPORT_UNSENT) => {
                let mut refusal = refusal_reply(LoginRefusal::Unavailable);
                *refusal.status_mut() = StatusCode::TOO_EARLY;
                return Ok(refusal);
            }
            asked => asked.map_err(|_| LoginRefusal::Unavailable)?,
        };

        answer.headers_mut().remove(CONNECTION);
        if is_internal
            && matches!(route_kind, Some(PublicVerifierRoute::Applications(route)) if route.endpoint == AppEndpoint::Discovery)
        {
            let scheme = if config.tls_cert.is_some() {
                "https"
            } else {
                "http"
            };
            answer = with_endpoints_at(&format!("{scheme}://{host}"), answer);
        }

        let has_proxy = config.behind.is_some() || config.tls_cert.is_none();
        Ok(if has_proxy {
            move_long_redirect(answer)
        } else {
            answer
        }
        .map(Full::new))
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

    fn refuse_unlisted_peer(&self, peer: IpAddr) -> BufferedResponse {
        if let Some(count) = self.unlisted_peer_log.count() {
            tracing::warn!(%peer, count, "refused plain HTTP; see `behind.proxies` and `internal`");
        }
        let text = format!(
            "{peer} is not a listed proxy, and is not a listed application that uses an internal host name\n"
        );
        with_header(
            reply(403, "text/plain", text.into(), None),
            CONNECTION,
            "close",
        )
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

/// Rewrites a discovery document for an application that has asked by an internal name. The issuer, and the addresses
/// that a browser opens, stay the public ones.
fn with_endpoints_at(origin: &str, mut answer: Response<Bytes>) -> Response<Bytes> {
    let Ok(mut document) = serde_json::from_slice::<Map<String, Value>>(answer.body()) else {
        return answer;
    };

    for value in document.values_mut() {
        if let Some(url) = value.as_str().and_then(|text| Url::parse(text).ok())
            && matches!(
                PublicVerifierRoute::from_path(url.path()),
                Some(PublicVerifierRoute::Applications(_))
            )
        {
            *value = format!("{origin}{}", url.path()).into();
        }
    }

    answer.headers_mut().remove(CONTENT_LENGTH);
    answer.map(|_| Value::Object(document).to_string().into())
}

fn host_of(head: &Parts) -> &str {
    let named = head.uri.authority().map(|named| named.as_str());
    named
        .or_else(|| head.headers.get(HOST)?.to_str().ok())
        .unwrap_or_default()
}

/// nginx's `$host` and WordPress's plug-in leave the port out.
fn host_matches(host: &str, own: &Origin) -> bool {
    let host = host.strip_suffix(":443").unwrap_or(host);
    let own = own.authority();
    let without_port = own
        .rsplit_once(':')
        .filter(|_| !own.ends_with(']'))
        .map(|(name, _)| name);

    [own]
        .into_iter()
        .chain(without_port)
        .any(|one| one.eq_ignore_ascii_case(host))
}

/// Unless it is told otherwise, a reverse proxy names the address that it connects to.
fn is_upstream(host: &str, listen: SocketAddr) -> bool {
    host.parse()
        .is_ok_and(|named: SocketAddr| named.port() == listen.port())
        || host == format!("localhost:{}", listen.port())
}

/// Moves a long redirect from the head into a page, where a reverse proxy has room for it.
fn move_long_redirect(mut answer: Response<Bytes>) -> Response<Bytes> {
    let address = answer
        .headers()
        .get(LOCATION)
        .and_then(|address| address.to_str().ok());
    let Some(address) = address
        .filter(|address| address.len() > MAX_LOCATION_LEN)
        .map(escape)
    else {
        return answer;
    };

    *answer.status_mut() = StatusCode::OK;
    let headers = answer.headers_mut();
    headers.remove(LOCATION);
    headers.remove(CONTENT_LENGTH);
    headers.insert(CONTENT_TYPE, HeaderValue::from_static(HTML));
    answer.map(|_| format!("<!doctype html><meta http-equiv=\"refresh\" content=\"0; url={address}\"><title>PIN</title><a href=\"{address}\">→</a>").into())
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

/// Each reply names its scripts by a new path, so the browser has nothing cached for them, whoever served it before.
fn page_reply(status: u16, refusal: &str) -> BufferedResponse {
    reply(
        status,
        HTML,
        page_assets::render_page(PageEpoch(login::random()), refusal).into(),
        None,
    )
}

/// Only the library may be cached, since the page checks its hash. A forged script under the real ETag would stay
/// cached for ever.
fn file_reply(file: &PageAsset, head: &Parts) -> BufferedResponse {
    let whole =
        reply(200, file.media_type, Vec::new(), None).map(|_| Full::new(file.content.clone()));
    if file.media_type != "application/wasm" {
        return whole;
    }

    let is_known = head
        .headers
        .get(IF_NONE_MATCH)
        .is_some_and(|tag| *tag == file.etag);
    let mut answer = if is_known {
        reply(304, file.media_type, Vec::new(), None)
    } else {
        whole
    };

    answer
        .headers_mut()
        .insert(CACHE_CONTROL, HeaderValue::from_static("no-cache"));
    with_header(answer, ETAG, &file.etag)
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

    #[test]
    fn a_host_must_name_the_instance_or_the_portals_own_port() {
        let own: Origin = "https://login.example:8443".parse().unwrap();
        assert!(host_matches("LOGIN.example:8443", &own) && host_matches("login.example", &own));
        for host in [
            "login.example:8444",
            "login.example.org",
            "a.login.example",
            "",
        ] {
            assert!(!host_matches(host, &own), "{host}");
        }

        let listen: SocketAddr = "127.0.0.1:8080".parse().unwrap();
        assert!(is_upstream("10.0.0.1:8080", listen) && is_upstream("localhost:8080", listen));
        for host in ["10.0.0.1:8081", "localhost:8081", "other.example:8080"] {
            assert!(!is_upstream(host, listen), "{host}");
        }
    }
}
