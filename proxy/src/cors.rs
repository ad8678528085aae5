//! CORS (WHATWG Fetch, section 3.2) for web pages that redeem tickets. Origins that customers have registered may use
//! the calls that take tickets, and `GET /v1/authority` for the response key.
//!
//! These headers only guide honest browsers and are not a defence. Unlike a cookie, a ticket cannot be borrowed by a
//! foreign page. The authority checks that a ticket comes from one of its own customer's origins.

use std::collections::HashSet;

use bytes::Bytes;
use http_body_util::Full;
use hyper::header::{
    ACCESS_CONTROL_ALLOW_HEADERS, ACCESS_CONTROL_ALLOW_METHODS, ACCESS_CONTROL_ALLOW_ORIGIN,
    ACCESS_CONTROL_EXPOSE_HEADERS, ACCESS_CONTROL_MAX_AGE, ACCESS_CONTROL_REQUEST_HEADERS,
    ACCESS_CONTROL_REQUEST_METHOD, CACHE_CONTROL, HeaderMap, HeaderValue, ORIGIN, VARY,
};
use hyper::{Method, Response, StatusCode};
use server_support::routes::ApiCall;
use wire::{Problem, ProblemType};

/// Headers that a page may send beyond the defaults: the ticket, the content type and the version of a proof.
const REQUEST_FIELDS: &str = "authorization, content-type, prefer";
/// Reply headers that a page may read: all it needs to verify the reply.
const REPLY_FIELDS: &str = "content-digest, dta-checkpoint, dta-ticket-digest, ratelimit, ratelimit-policy, \
                            retry-after, signature, signature-input, x-request-id";
/// How long a browser caches a preflight, in seconds.
const MAX_AGE: &str = "600";

/// Whether this is a preflight, in which a browser asks whether a page may send a request.
pub(crate) fn is_preflight(method: &Method, headers: &HeaderMap) -> bool {
    *method == Method::OPTIONS && headers.contains_key(ACCESS_CONTROL_REQUEST_METHOD)
}

/// The request's origin, if a customer has registered it and pages may use the path.
pub(crate) fn allowed_origin(
    path: &str,
    headers: &HeaderMap,
    registered: &HashSet<String>,
) -> Option<HeaderValue> {
    let mut origins = headers.get_all(ORIGIN).iter();
    let (origin, None) = (origins.next()?, origins.next()) else {
        return None;
    };

    call_for_pages(path)?;
    registered
        .contains(origin.to_str().ok()?)
        .then(|| origin.clone())
}

/// Answers a preflight.
///
/// # Errors
/// `not-permitted` if no customer has registered the origin, or pages may not send such a request.
pub(crate) fn preflight(
    path: &str,
    headers: &HeaderMap,
    registered: &HashSet<String>,
) -> Result<Response<Full<Bytes>>, Problem> {
    let denied = |detail| Problem::new(ProblemType::NotPermitted, detail);
    let origin = allowed_origin(path, headers, registered)
        .ok_or_else(|| denied("no customer has registered this origin for this path"))?;

    let call = call_for_pages(path).expect("an origin is found for these paths only");
    let method = headers.get(ACCESS_CONTROL_REQUEST_METHOD);
    if method.is_none_or(|method| *method != *call.method().as_str()) {
        return Err(denied("a web page may not use this method here"));
    }
    let asked = headers.get_all(ACCESS_CONTROL_REQUEST_HEADERS).iter();
    if !asked.into_iter().all(has_only_allowed_headers) {
        return Err(denied(
            "a web page may send only the authorization, content-type and prefer headers",
        ));
    }

    let mut reply = Response::new(Full::default());
    *reply.status_mut() = StatusCode::NO_CONTENT;
    let methods = HeaderValue::from_str(call.method().as_str()).expect("a method is a token");
    let fields = reply.headers_mut();
    fields.insert(ACCESS_CONTROL_ALLOW_METHODS, methods);
    fields.insert(
        ACCESS_CONTROL_ALLOW_HEADERS,
        HeaderValue::from_static(REQUEST_FIELDS),
    );
    fields.insert(ACCESS_CONTROL_MAX_AGE, HeaderValue::from_static(MAX_AGE));
    fields.insert(CACHE_CONTROL, HeaderValue::from_static("no-store"));

    allow(&mut reply, origin);
    Ok(reply)
}

/// Lets pages from this origin read the reply.
pub(crate) fn allow<B>(reply: &mut Response<B>, origin: HeaderValue) {
    let fields = reply.headers_mut();
    fields.insert(ACCESS_CONTROL_ALLOW_ORIGIN, origin);
    fields.insert(
        ACCESS_CONTROL_EXPOSE_HEADERS,
        HeaderValue::from_static(REPLY_FIELDS),
    );
    fields.insert(VARY, HeaderValue::from_static("origin"));
}

fn call_for_pages(path: &str) -> Option<ApiCall> {
    [
        ApiCall::ClientShare,
        ApiCall::TimePermits,
        ApiCall::Authority,
    ]
    .into_iter()
    .find(|call| call.path() == path)
}

fn has_only_allowed_headers(list: &HeaderValue) -> bool {
    let known: Vec<_> = REQUEST_FIELDS.split(", ").collect();
    list.to_str().is_ok_and(|list| {
        list.split(',').map(str::trim).all(|name| {
            let same = |known: &&str| known.eq_ignore_ascii_case(name);
            name.is_empty() || known.iter().any(same)
        })
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn registered() -> HashSet<String> {
        ["https://app.example".to_owned()].into()
    }

    fn headers(fields: &[(&'static str, &str)]) -> HeaderMap {
        let mut headers = HeaderMap::new();
        for (name, value) in fields {
            headers.append(*name, value.parse().unwrap());
        }
        headers
    }

    fn asked(fields: &[(&'static str, &str)]) -> Result<Response<Full<Bytes>>, String> {
        preflight("/v1/client-shares", &headers(fields), &registered())
            .map_err(|problem| problem.detail().to_owned())
    }

    #[test]
    fn a_page_of_a_registered_origin_may_send_a_ticket_and_read_what_makes_the_reply_believable() {
        let reply = asked(&[
            ("origin", "https://app.example"),
            ("access-control-request-method", "POST"),
            (
                "access-control-request-headers",
                "authorization,content-type",
            ),
        ])
        .unwrap();
        assert_eq!(reply.status(), 204);
        let field = |name| reply.headers()[name].to_str().unwrap();
        assert_eq!(field("access-control-allow-origin"), "https://app.example");
        assert_eq!(field("access-control-allow-methods"), "POST");
        assert_eq!(field("vary"), "origin");
        assert!(
            reply
                .headers()
                .get("access-control-allow-credentials")
                .is_none()
        );
    }

    #[test]
    fn other_origins_methods_and_fields_are_refused() {
        let origin = ("origin", "https://app.example");
        let method = ("access-control-request-method", "POST");
        let unknown = "no customer has registered this origin for this path";
        for bad in [
            "https://app.example.evil.example",
            "https://APP.example",
            "http://app.example",
            "null",
            "*",
        ] {
            assert_eq!(
                asked(&[("origin", bad), method]).unwrap_err(),
                unknown,
                "{bad}"
            );
        }
        assert_eq!(asked(&[origin, origin, method]).unwrap_err(), unknown);
        assert_eq!(asked(&[method]).unwrap_err(), unknown);
        let refused = asked(&[origin, ("access-control-request-method", "PUT")]);
        assert_eq!(
            refused.unwrap_err(),
            "a web page may not use this method here"
        );
        for fields in ["signature", "authorization, signature-input", "*"] {
            let refused = asked(&[origin, method, ("access-control-request-headers", fields)]);
            let expected =
                "a web page may send only the authorization, content-type and prefer headers";
            assert_eq!(refused.unwrap_err(), expected, "{fields}");
        }
        for path in [
            "/v1/server-shares",
            "/v1/client-shares/",
            "/problems/sealed",
        ] {
            let fields = headers(&[origin, method]);
            assert!(preflight(path, &fields, &registered()).is_err(), "{path}");
        }
    }
}
