//! The protocol between `dta portal` and `dta verifier`: HTTP/1.1 over a Unix socket.

use std::time::Duration;

use http::HeaderName;
use login::Refusal;
use login::settings::Origin;
use serde::{Deserialize, Serialize};
use server_support::http::{Reply, json_reply, with};
use server_support::link::Health;

/// Answered with [`Site`]. No portal forwards it.
pub(crate) const SITE_PATH: &str = "/site";
/// How long a portal waits for [`Site`].
pub(crate) const SITE_WITHIN: Duration = Duration::from_secs(2);
/// No verifier serves this path, so each that runs refuses it at once, without its database.
pub(crate) const PING_PATH: &str = "/ping";
/// Takes the `Host` of a request that a portal has refused. No portal forwards it.
pub(crate) const WRONG_HOST_PATH: &str = "/wrong-host";
/// Where MIRACL's client fetches its shares.
pub(crate) const SHARE_PATH: &str = "/registration/share";
/// The caller's address, from the portal.
pub(crate) const PEER: HeaderName = HeaderName::from_static("dta-peer");
/// The code of a [`Refusal`], which the portal turns into a page.
pub(crate) const REFUSAL: HeaderName = HeaderName::from_static("dta-refusal");
pub const HTML: &str = "text/html; charset=utf-8";
/// The body limit for a public request, in bytes.
pub(crate) const LONGEST_BODY: usize = 64 * 1024;

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Site {
    pub(crate) issuer: Origin,
    pub(crate) page: Origin,
    pub(crate) health: Health,
}

impl Site {
    pub(crate) fn origin(&self, audience: Audience) -> &Origin {
        match audience {
            Audience::People => &self.page,
            Audience::Applications => &self.issuer,
        }
    }
}

/// A portal that serves applications can impersonate any user to them, so the two audiences can have separate portals.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Audience {
    People,
    Applications,
}

/// The parts of the verifier that the public can reach.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Part {
    /// A browser navigates here, so the reply must be a page.
    Navigation,
    Api,
    Stock,
    Applications(&'static Route),
}

/// What an application's server or script calls.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Endpoint {
    Discovery,
    Keys,
    Token,
    Userinfo,
    Revoke,
    Introspect,
    Push,
    DeviceAuthorization,
    VerifySignature,
    Verification,
    Radius,
}

/// One line of [`ROUTES`].
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Route {
    path: &'static str,
    pub(crate) endpoint: Endpoint,
    /// As in the header `Allow`.
    pub(crate) methods: &'static str,
    /// Whether a script of another origin may call it.
    pub(crate) is_for_scripts: bool,
}

const fn route(
    path: &'static str,
    endpoint: Endpoint,
    methods: &'static str,
    is_for_scripts: bool,
) -> Route {
    Route {
        path,
        endpoint,
        methods,
        is_for_scripts,
    }
}

#[rustfmt::skip]
const ROUTES: &[Route] = &[
    route("/.well-known/openid-configuration", Endpoint::Discovery, "GET, HEAD", true),
    route("/.well-known/oauth-authorization-server", Endpoint::Discovery, "GET, HEAD", true),
    route("/jwks", Endpoint::Keys, "GET, HEAD", true),
    route("/token", Endpoint::Token, "POST", true),
    route("/userinfo", Endpoint::Userinfo, "GET, POST", true),
    route("/revoke", Endpoint::Revoke, "POST", true),
    route("/par", Endpoint::Push, "POST", true),
    route("/introspect", Endpoint::Introspect, "POST", false),
    route("/device_authorization", Endpoint::DeviceAuthorization, "POST", true),
    route("/dvs/verify", Endpoint::VerifySignature, "POST", false),
    route("/verification", Endpoint::Verification, "POST", false),
    route("/otp/radius", Endpoint::Radius, "POST", false),
];

impl Part {
    pub(crate) fn of(path: &str) -> Option<Self> {
        if let Some(route) = ROUTES.iter().find(|route| route.path == path) {
            return Some(Self::Applications(route));
        }
        match path {
            "/authorize" | "/logout" | "/device" => Some(Self::Navigation),
            _ if path.starts_with("/api/") => Some(Self::Api),
            _ => ["/verification/", "/registration", "/rps/v2/"]
                .iter()
                .any(|start| path.starts_with(start))
                .then_some(Self::Stock),
        }
    }
}

/// Whether the verifier has to call the D-TAs for every request to `path`.
pub(crate) fn fetches_shares(path: &str) -> bool {
    ["/api/enrol", SHARE_PATH].contains(&path)
}

/// Makes a browser empty this origin's HTTP cache. Its storage stays, since the token is there.
pub(crate) fn clearing_cache(reply: Reply) -> Reply {
    with(
        reply,
        HeaderName::from_static("clear-site-data"),
        "\"cache\"",
    )
}

pub(crate) fn refusal_reply(refusal: Refusal) -> Reply {
    with(
        json_reply(refusal.status(), &refusal),
        REFUSAL,
        &refusal.code(),
    )
}
