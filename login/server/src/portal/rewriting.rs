//! Adapts the verifier's reply to the way by which its request has come.

use base::html::escape;
use bytes::Bytes;
use http::header::{CONNECTION, CONTENT_LENGTH, CONTENT_TYPE, LOCATION};
use http::{HeaderValue, Response, StatusCode};
use serde_json::{Map, Value};
use url::Url;

use super::admission::PublicRequest;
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
