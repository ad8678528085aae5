//! Serves the PIN page and its files.

use http::header::{CACHE_CONTROL, ETAG, IF_NONE_MATCH};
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
    Ok(file_reply(file, head))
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
