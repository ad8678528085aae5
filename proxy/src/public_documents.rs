//! Public documents that the proxy serves even while the authority is sealed: a page for each problem type, and the
//! OpenAPI document.
//!
//! They are the same for every caller. They are informational and not signed.

use crate::openapi::{OPENAPI, OPENAPI_PATH};
use crate::problem_page;
use bytes::Bytes;
use http_body_util::Full;
use hyper::header::{
    ACCEPT, ACCESS_CONTROL_ALLOW_ORIGIN, CACHE_CONTROL, CONTENT_LENGTH, CONTENT_SECURITY_POLICY,
    CONTENT_TYPE, ETAG, HeaderMap, HeaderName, HeaderValue, IF_NONE_MATCH, VARY,
    X_CONTENT_TYPE_OPTIONS,
};
use hyper::{Method, Response, StatusCode};
use server_support::http::BufferedResponse;
use sha2::{Digest, Sha256};
use wire::{Problem, ProblemType};

/// How long a cached copy stays fresh, in seconds.
const MAX_AGE: &str = "public, max-age=300";

/// A document before it is sent.
struct PublicDocument {
    media_type: &'static str,
    body: Bytes,
}

/// The document at this path, if there is one.
///
/// # Errors
/// `method-not-allowed` for anything but `GET` and `HEAD`.
pub(crate) fn find(
    method: &Method,
    path: &str,
    fields: &HeaderMap,
) -> Option<Result<BufferedResponse, Problem>> {
    let document = document_at(path, fields)?;
    if method != Method::GET && method != Method::HEAD {
        let detail = format!("{path} accepts only GET and HEAD");
        let problem = Problem::new(ProblemType::MethodNotAllowed, detail);
        return Some(Err(problem.with("allow", "GET, HEAD".into())));
    }
    Some(Ok(document.reply(*method == Method::HEAD, fields)))
}

fn document_at(path: &str, fields: &HeaderMap) -> Option<PublicDocument> {
    if path == OPENAPI_PATH {
        return Some(PublicDocument {
            media_type: "application/json",
            body: Bytes::from_static(OPENAPI.as_bytes()),
        });
    }

    let kind = ProblemType::from_uri(path)?;
    let (media_type, page) = if accepts_html(fields) {
        ("text/html; charset=utf-8", problem_page::html(kind))
    } else {
        ("text/plain; charset=utf-8", problem_page::text(kind))
    };
    Some(PublicDocument {
        media_type,
        body: page.into(),
    })
}

impl PublicDocument {
    fn reply(self, head_only: bool, fields: &HeaderMap) -> BufferedResponse {
        let tag = format!("\"{}\"", hex::encode(&Sha256::digest(&self.body)[..16]));
        let length = self.body.len();
        let unchanged = matches_etag(&tag, fields);
        let body = if head_only || unchanged {
            Bytes::new()
        } else {
            self.body
        };

        let mut reply = Response::new(Full::new(body));
        let mut set = |name: HeaderName, value: &'static str| {
            reply
                .headers_mut()
                .insert(name, HeaderValue::from_static(value))
        };
        set(CACHE_CONTROL, MAX_AGE);
        set(VARY, "accept");
        // These documents are public, so any origin may read them.
        set(ACCESS_CONTROL_ALLOW_ORIGIN, "*");
        set(X_CONTENT_TYPE_OPTIONS, "nosniff");
        set(CONTENT_SECURITY_POLICY, "default-src 'none'");

        let tag = HeaderValue::from_str(&tag).expect("hexadecimal digits in quotes");
        reply.headers_mut().insert(ETAG, tag);
        if unchanged {
            *reply.status_mut() = StatusCode::NOT_MODIFIED;
            return reply;
        }

        let media_type = HeaderValue::from_static(self.media_type);
        reply.headers_mut().insert(CONTENT_TYPE, media_type);
        reply.headers_mut().insert(CONTENT_LENGTH, length.into());
        reply
    }
}

/// Whether the caller is probably a browser: browsers accept `text/html`, programs seldom do.
fn accepts_html(fields: &HeaderMap) -> bool {
    list_members(fields, &ACCEPT).any(|range| {
        let mut parts = range.split(';').map(str::trim);
        let is_html = parts
            .next()
            .is_some_and(|media| media.eq_ignore_ascii_case("text/html"));
        is_html && !parts.any(|weight| matches!(weight, "q=0" | "q=0.0" | "q=0.00" | "q=0.000"))
    })
}

/// Whether the caller already has this exact document (RFC 9110, section 13.1.2).
fn matches_etag(tag: &str, fields: &HeaderMap) -> bool {
    list_members(fields, &IF_NONE_MATCH)
        .any(|held| held == "*" || held.strip_prefix("W/").unwrap_or(held) == tag)
}

/// The members of a list-valued field.
fn list_members<'a>(fields: &'a HeaderMap, name: &HeaderName) -> impl Iterator<Item = &'a str> {
    let values = fields
        .get_all(name)
        .into_iter()
        .filter_map(|value| value.to_str().ok());
    values.flat_map(|value| value.split(',').map(str::trim))
}

#[cfg(test)]
mod tests {
    use super::*;
    use http_body_util::BodyExt;

    fn fields(name: HeaderName, value: &str) -> HeaderMap {
        let mut fields = HeaderMap::new();
        fields.insert(name, value.parse().unwrap());
        fields
    }

    fn get(path: &str, fields: &HeaderMap) -> BufferedResponse {
        find(&Method::GET, path, fields).unwrap().unwrap()
    }

    async fn body(reply: BufferedResponse) -> String {
        let bytes = reply.into_body().collect().await.unwrap().to_bytes();
        String::from_utf8(bytes.to_vec()).unwrap()
    }

    #[tokio::test]
    async fn every_problem_type_has_its_page_as_text_and_for_browsers() {
        let browser = fields(ACCEPT, "text/html,application/xhtml+xml,*/*;q=0.8");
        for kind in ProblemType::ALL {
            let page = get(&kind.uri(), &HeaderMap::new());
            assert_eq!(page.status(), 200);
            assert_eq!(page.headers()[CONTENT_TYPE], "text/plain; charset=utf-8");
            assert_eq!(body(page).await, problem_page::text(kind));
            let page = get(&kind.uri(), &browser);
            assert_eq!(page.headers()[CONTENT_TYPE], "text/html; charset=utf-8");
            assert_eq!(body(page).await, problem_page::html(kind));
        }
        for plain in ["*/*", "text/html;q=0", "application/json, text/plain"] {
            let page = get("/problems/sealed", &fields(ACCEPT, plain));
            assert_eq!(page.headers()[CONTENT_TYPE], "text/plain; charset=utf-8");
        }
    }

    #[test]
    fn other_paths_have_none_and_other_methods_are_refused() {
        for path in [
            "/problems/unheard-of",
            "/problems/",
            "/v1/authority",
            "/v1/openapi.json/",
        ] {
            assert!(
                find(&Method::GET, path, &HeaderMap::new()).is_none(),
                "{path}"
            );
        }
        for path in ["/problems/sealed", OPENAPI_PATH] {
            let refused = find(&Method::POST, path, &HeaderMap::new()).unwrap();
            let problem = refused.unwrap_err();
            assert_eq!(problem.kind(), ProblemType::MethodNotAllowed);
            assert_eq!(problem.extension("allow").unwrap(), "GET, HEAD");
        }
    }

    #[tokio::test]
    async fn who_holds_the_document_already_is_told_so_and_sent_nothing() {
        let whole = get(OPENAPI_PATH, &HeaderMap::new());
        let tag = whole.headers()[ETAG].to_str().unwrap().to_owned();
        assert_eq!(whole.headers()[CACHE_CONTROL], MAX_AGE);
        assert_eq!(body(whole).await, OPENAPI);
        for held in [
            tag.clone(),
            format!("W/{tag}"),
            format!("\"x\", {tag}"),
            "*".into(),
        ] {
            let reply = get(OPENAPI_PATH, &fields(IF_NONE_MATCH, &held));
            assert_eq!(reply.status(), 304, "{held}");
            assert_eq!(reply.headers()[ETAG], tag.as_str());
            assert_eq!(body(reply).await, "");
        }
        let reply = get(OPENAPI_PATH, &fields(IF_NONE_MATCH, "\"x\""));
        assert_eq!(reply.status(), 200);
    }

    #[tokio::test]
    async fn head_says_the_length_and_sends_nothing() {
        let reply = find(&Method::HEAD, OPENAPI_PATH, &HeaderMap::new());
        let reply = reply.unwrap().unwrap();
        assert_eq!(reply.headers()[CONTENT_LENGTH], OPENAPI.len().to_string());
        assert_eq!(body(reply).await, "");
    }
}
