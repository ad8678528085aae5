//! Adapts the verifier's reply to the way by which its request has come.

use base::html::escape;
use bytes::Bytes;
use http::header::{CONNECTION, CONTENT_LENGTH, CONTENT_TYPE, LOCATION};
use http::request::Parts;
use http::{HeaderValue, Method, Response, StatusCode};
use serde_json::{Map, Value};
use url::{Url, form_urlencoded};

use super::admission::PublicRequest;
use super::page_assets::render_page_for;
use crate::portal_protocol::{AppEndpoint, HTML, PublicVerifierRoute};

/// nginx has 4 KiB for all header fields of a reply.
const MAX_LOCATION_LEN: usize = 2_500;

pub(super) fn rewrite_reply(
    request: &PublicRequest<'_>,
    mut answer: Response<Bytes>,
) -> Response<Bytes> {
    let has_tls = request.config.tls_cert.is_some();
    answer.headers_mut().remove(CONNECTION);

    if request.is_internal
        && let Some(PublicVerifierRoute::Applications(route)) = request.route
        && route.endpoint == AppEndpoint::Discovery
    {
        let scheme = if has_tls { "https" } else { "http" };
        answer = with_endpoints_at(&format!("{scheme}://{}", request.host), answer);
    }

    answer = skip_redirect_to_page(request.head, answer);

    let has_proxy = request.config.behind.is_some() || !has_tls;
    if has_proxy {
        move_long_redirect(answer)
    } else {
        answer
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

/// Sends the PIN page in place of `/authorize`'s redirect to it, which saves each sign-in one of four round trips.
///
/// The sign-in's `request` moves from the head into the body. It is useless without the browser's cookie, so a proxy that
/// compresses or logs the body gives nothing away.
fn skip_redirect_to_page(head: &Parts, answer: Response<Bytes>) -> Response<Bytes> {
    let Some(address) = location(&answer) else {
        return answer;
    };
    let is_sign_in = address
        .split_once('#')
        .is_some_and(|(_, fragment)| fragment.starts_with("request="));
    if !is_sign_in || !is_repeatable_navigation(head) {
        return answer;
    }

    let page = render_page_for(address);
    replace_redirect(answer, page)
}

/// Whether a browser will show the reply, and may reload it. Until the page's scripts have run, a reload repeats this
/// request.
fn is_repeatable_navigation(head: &Parts) -> bool {
    // No script can set this field. Other clients read `request` from the redirect.
    let mode = head.headers.get("sec-fetch-mode");
    // A pushed request works once.
    let query = head.uri.query().unwrap_or_default();
    let is_pushed = form_urlencoded::parse(query.as_bytes()).any(|(name, _)| name == "request_uri");

    mode.is_some_and(|mode| mode == "navigate") && head.method == Method::GET && !is_pushed
}

/// Moves a long redirect from the head into a page, where a reverse proxy has room for it.
fn move_long_redirect(answer: Response<Bytes>) -> Response<Bytes> {
    let Some(address) = location(&answer)
        .filter(|address| address.len() > MAX_LOCATION_LEN)
        .map(escape)
    else {
        return answer;
    };

    let page = format!(
        "<!doctype html><meta http-equiv=\"refresh\" content=\"0; url={address}\"><title>PIN</title><a href=\"{address}\">→</a>"
    );
    replace_redirect(answer, page)
}

fn location(answer: &Response<Bytes>) -> Option<&str> {
    answer.headers().get(LOCATION)?.to_str().ok()
}

/// Turns a redirect into `page`. Its other header fields stay, such as the cookies and `Cache-Control: no-store`.
fn replace_redirect(mut answer: Response<Bytes>, page: String) -> Response<Bytes> {
    *answer.status_mut() = StatusCode::OK;
    let headers = answer.headers_mut();
    headers.remove(LOCATION);
    headers.remove(CONTENT_LENGTH);
    headers.insert(CONTENT_TYPE, HeaderValue::from_static(HTML));
    answer.map(|_| page.into())
}

#[cfg(test)]
mod tests {
    use http::Request;

    use super::*;

    const PAGE: &str = "https://login.example/#request=a.b";

    fn reply_to(method: &str, query: &str, mode: &str, address: &str) -> Response<Bytes> {
        let request = Request::builder()
            .method(method)
            .uri(format!("/authorize?{query}"))
            .header("sec-fetch-mode", mode);
        let (head, ()) = request.body(()).unwrap().into_parts();

        let redirect = Response::builder()
            .status(303)
            .header(LOCATION, address)
            .header("set-cookie", "a=b");
        skip_redirect_to_page(&head, redirect.body(Bytes::new()).unwrap())
    }

    #[test]
    fn the_page_keeps_the_redirects_cookie_and_has_its_address_as_text() {
        let reply = reply_to("GET", "client_id=a", "navigate", &format!("{PAGE}\"><p>"));
        assert_eq!(reply.status(), 200);
        assert_eq!(reply.headers()["set-cookie"], "a=b");

        let attribute = format!("data-address=\"{PAGE}&quot;&gt;&lt;p&gt;\"");
        assert!(String::from_utf8_lossy(reply.body()).contains(&attribute));
    }

    #[test]
    fn the_redirect_stays_unless_a_browser_can_reload_the_sign_in() {
        for (method, query, mode, address) in [
            ("GET", "client_id=a", "cors", PAGE),
            ("GET", "client_id=a", "no-cors", PAGE),
            ("POST", "again", "navigate", PAGE),
            ("GET", "client_id=a&request%5Furi=b", "navigate", PAGE),
            (
                "GET",
                "client_id=a",
                "navigate",
                "https://a.example/?request=a",
            ),
            (
                "GET",
                "client_id=a",
                "navigate",
                "https://a.example/#code=a",
            ),
        ] {
            let reply = reply_to(method, query, mode, address);
            assert_eq!(location(&reply), Some(address), "{method} {query} {mode}");
        }
    }
}
