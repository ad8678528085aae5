//! Serves the PIN page and its files.
//!
//! Only those files are compressed. They are public and constant, whereas the length of a compressed reply with a secret
//! could give the secret away.

use bytes::Bytes;
use http::header::{ACCEPT_ENCODING, CACHE_CONTROL, CONTENT_ENCODING, ETAG, IF_NONE_MATCH, VARY};
use http::request::Parts;
use http::{HeaderName, HeaderValue, Method};
use http_body_util::Full;
use login::LoginRefusal;
use login::ids::PageEpoch;
use server_support::http::{BufferedResponse, reply, with_header};

use super::page_assets::{self, JAVASCRIPT, PAGE_ASSETS, PageAsset, SELF_REMOVING_WORKER};
use crate::portal_protocol::{HTML, with_clear_cache};

/// Answers a request for the page or for one of its files, under any epoch.
pub(super) fn asset_reply(head: &Parts) -> Result<BufferedResponse, LoginRefusal> {
    if !matches!(head.method, Method::GET | Method::HEAD) {
        return Err(LoginRefusal::NotFound);
    }

    let path = PageEpoch::split(head.uri.path()).map_or(head.uri.path(), |(_, rest)| rest);
    if path == "/" {
        return Ok(page_reply(200, ""));
    }
    let file = PAGE_ASSETS.get(path).ok_or(LoginRefusal::NotFound)?;
    Ok(with_header(file_reply(file, head), VARY, "accept-encoding"))
}

/// Each reply names its scripts by a new path, so the browser has nothing cached for them, whoever served it before.
pub(super) fn page_reply(status: u16, refusal: &str) -> BufferedResponse {
    reply(
        status,
        HTML,
        page_assets::render_page(PageEpoch(login::random()), refusal).into(),
        None,
    )
}

/// The page has no service worker, so any that a browser asks for is replaced by one that removes itself.
pub(super) fn service_worker_reply() -> BufferedResponse {
    with_header(
        with_clear_cache(reply(200, JAVASCRIPT, SELF_REMOVING_WORKER.into(), None)),
        HeaderName::from_static("service-worker-allowed"),
        "/",
    )
}

fn file_reply(file: &PageAsset, head: &Parts) -> BufferedResponse {
    let Some(etag) = &file.etag else {
        return whole_file(file, head);
    };

    let known = head.headers.get(IF_NONE_MATCH);
    let mut answer = if known.is_some_and(|tag| tag == etag) {
        reply(304, file.media_type, Vec::new(), None)
    } else {
        whole_file(file, head)
    };
    let headers = answer.headers_mut();
    headers.insert(CACHE_CONTROL, HeaderValue::from_static("no-cache"));
    with_header(answer, ETAG, etag)
}

fn whole_file(file: &PageAsset, head: &Parts) -> BufferedResponse {
    let empty = reply(200, file.media_type, Vec::new(), None);
    if accepts_brotli(head) {
        with_header(empty, CONTENT_ENCODING, "br")
            .map(|_| Full::new(Bytes::from_static(file.compressed)))
    } else {
        empty.map(|_| Full::new(file.content.clone()))
    }
}

/// No browser gives `br` a weight, and a weight may be a refusal. So a client that gives one gets the plain file.
fn accepts_brotli(head: &Parts) -> bool {
    let field = head.headers.get(ACCEPT_ENCODING);
    let codings = field.and_then(|field| field.to_str().ok());
    codings.is_some_and(|codings| codings.split(',').any(|coding| coding.trim() == "br"))
}
