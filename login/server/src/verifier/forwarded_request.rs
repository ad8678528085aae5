//! A request that a portal has forwarded, and the cookies of the browser that made it.

use bytes::Bytes;
use http::header::SET_COOKIE;
use http::request::Parts;
use login::applications::FormParams;
use login::ids::PageEpoch;
use login::settings::LoginSettings;
use login::{BrowserCookies, LoginRefusal, SecretText};
use serde::de::DeserializeOwned;
use server_support::http::{BufferedResponse, cookies, with_header};

use super::state::VerifierContext;
use crate::portal_protocol::with_clear_cache;

pub(super) const SESSION_COOKIE: &str = "dta-session";
/// A random suffix follows, so tabs that get their first mark at the same time do not overwrite each other's.
pub(super) const MARK_COOKIE_PREFIX: &str = "dta-browser-";
/// The epoch in which the browser last emptied its cache. Nobody could have set it before the epoch was drawn.
const CACHE_CLEARED_COOKIE: &str = "dta-cleared";
/// Says that the browser has had a device. It outlasts the storage that Safari deletes.
const ENROLLED_COOKIE: &str = "dta-enrolled";
/// Says who signed in last, so that the next person's sign-in can end their sessions after a restart of the browser.
const LAST_SIGN_IN_COOKIE: &str = "dta-last";
/// 400 days, the most that browsers allow.
const MAX_COOKIE_AGE: &str = "Max-Age=34560000";
const MAX_MARKS: usize = 32;

pub(super) struct ForwardedPortalRequest {
    pub(super) context: VerifierContext,
    pub(super) head: Parts,
    pub(super) body: Bytes,
}

impl ForwardedPortalRequest {
    pub(super) fn settings(&self) -> &LoginSettings {
        &self.context.settings
    }

    pub(super) fn route(&self) -> (&str, &str) {
        (self.head.method.as_str(), self.head.uri.path())
    }

    pub(super) fn header(&self, name: &str) -> Option<&str> {
        self.head.headers.get(name)?.to_str().ok()
    }

    pub(super) fn is_json(&self) -> bool {
        self.header("content-type")
            .is_some_and(|kind| kind.starts_with("application/json"))
    }

    pub(super) fn json<T: DeserializeOwned>(&self) -> Result<T, LoginRefusal> {
        serde_json::from_slice(&self.body).map_err(|_| LoginRefusal::Malformed)
    }

    pub(super) fn query(&self) -> FormParams {
        FormParams::parse(self.head.uri.query().unwrap_or_default().as_bytes())
    }

    pub(super) fn browser(&self) -> BrowserCookies {
        let named = |is_it: fn(&str) -> bool| {
            cookies(&self.head.headers)
                .filter(move |(name, _)| {
                    name.strip_prefix(self.cookie_rules().0).is_some_and(is_it)
                })
                .map(|(_, value)| SecretText(value.to_owned()))
        };

        BrowserCookies {
            marks: named(|name| name.starts_with(MARK_COOKIE_PREFIX))
                .take(MAX_MARKS)
                .collect(),
            session: named(|name| name == SESSION_COOKIE).next(),
            last_sign_in: named(|name| name == LAST_SIGN_IN_COOKIE).next(),
        }
    }

    /// Sets a cookie that lasts until the browser closes. Without a value, deletes it.
    pub(super) fn set_cookie(
        &self,
        reply: BufferedResponse,
        name: &str,
        value: Option<&SecretText>,
    ) -> BufferedResponse {
        let (prefix, secure) = self.cookie_rules();
        let value = value.map_or("; Max-Age=0", |value| &value.0);
        with_header(
            reply,
            SET_COOKIE,
            &format!("{prefix}{name}={value}; Path=/; HttpOnly; SameSite=Lax{secure}"),
        )
    }

    pub(super) fn remember_sign_in(
        &self,
        reply: BufferedResponse,
        value: &SecretText,
    ) -> BufferedResponse {
        let lasting = SecretText(format!("{}; {MAX_COOKIE_AGE}", value.0));
        self.set_cookie(reply, LAST_SIGN_IN_COOKIE, Some(&lasting))
    }

    /// The cookie has no secret and grants nothing. The page reads it, and deletes it with its last device, so it is not
    /// `HttpOnly`. The page cannot set it, because Safari deletes a script's cookies with the storage.
    pub(super) fn mark_as_enrolled(&self, reply: BufferedResponse) -> BufferedResponse {
        let (prefix, secure) = self.cookie_rules();
        let cookie =
            format!("{prefix}{ENROLLED_COOKIE}=1; {MAX_COOKIE_AGE}; Path=/; SameSite=Lax{secure}");
        with_header(reply, SET_COOKIE, &cookie)
    }

    /// A compromised portal may have left a forged page in the browser's cache. Emptying it is slow, so ask once an
    /// epoch.
    pub(super) fn clear_cache_once(
        &self,
        reply: BufferedResponse,
        epoch: PageEpoch,
    ) -> BufferedResponse {
        let epoch = epoch.to_string();
        if cookies(&self.head.headers)
            .any(|(name, value)| name.ends_with(CACHE_CLEARED_COOKIE) && value == epoch)
        {
            return reply;
        }

        self.set_cookie(
            with_clear_cache(reply),
            CACHE_CLEARED_COOKIE,
            Some(&SecretText(format!("{epoch}; {MAX_COOKIE_AGE}"))),
        )
    }

    /// Safari does not store secure cookies for `http://localhost`.
    fn cookie_rules(&self) -> (&'static str, &'static str) {
        if self.settings().page.is_https() {
            ("__Host-", "; Secure")
        } else {
            ("", "")
        }
    }
}
