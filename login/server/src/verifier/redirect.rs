//! Sends a browser on: by a redirect, or by a page that posts a form by itself.

use base::html::escape;
use base64::prelude::{BASE64_STANDARD, Engine};
use http::header::CONTENT_SECURITY_POLICY;
use login::applications::AuthorizationResponse;
use server_support::http::{BufferedResponse, reply, see_other, with_header};

use crate::portal_protocol::HTML;

/// A field that is called `submit` would hide the form's own method.
const SCRIPT: &str = "HTMLFormElement.prototype.submit.call(document.forms[0])";

pub(super) fn redirect_or_post(response: &AuthorizationResponse) -> BufferedResponse {
    match response.form() {
        Some((address, fields)) => auto_post_page(address, fields),
        None => see_other(&response.url().0),
    }
}

/// The policy has no `form-action`, which would also forbid the redirects that follow at the application.
pub(super) fn auto_post_page(
    address: &str,
    fields: impl Iterator<Item = (impl AsRef<str>, impl AsRef<str>)>,
) -> BufferedResponse {
    let inputs = String::from_iter(fields.map(|(name, value)| {
        let [name, value] = [name.as_ref(), value.as_ref()].map(escape);
        format!("<input type=\"hidden\" name=\"{name}\" value=\"{value}\">")
    }));
    let page = format!(
        "<!doctype html><meta name=\"color-scheme\" content=\"light dark\"><title>PIN</title>\
         <form method=\"post\" action=\"{}\">{inputs}<noscript><button>→</button></noscript></form><script>{SCRIPT}</script>",
        escape(address)
    );

    let hash = BASE64_STANDARD.encode(base::sha256(SCRIPT.as_bytes()).0);
    let policy = format!("default-src 'none'; script-src 'sha256-{hash}'; base-uri 'none'");
    with_header(
        reply(200, HTML, page.into(), None),
        CONTENT_SECURITY_POLICY,
        &policy,
    )
}
