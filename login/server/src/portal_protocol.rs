//! The protocol between `dta portal` and `dta verifier`: HTTP/1.1 over a Unix socket.

use std::time::Duration;

use http::HeaderName;
use login::LoginRefusal;
use login::settings::Origin;
use serde::{Deserialize, Serialize};
use server_support::http::{BufferedResponse, json_reply, with_header};
use server_support::proxy_link::IssuingHealth;

/// Answered with [`LoginInstanceInfo`]. No portal forwards it.
pub(crate) const INSTANCE_INFO_PATH: &str = "/site";
/// How long a portal waits for [`LoginInstanceInfo`].
pub(crate) const INSTANCE_INFO_TIMEOUT: Duration = Duration::from_secs(2);
/// No verifier serves this path, so each that runs refuses it at once, without its database.
pub(crate) const PING_PATH: &str = "/ping";
/// Takes the `Host` of a request that a portal has refused. No portal forwards it.
pub(crate) const WRONG_HOST_PATH: &str = "/wrong-host";
/// Where MIRACL's client fetches its shares.
pub(crate) const SHARE_PATH: &str = "/registration/share";
/// The caller's address, from the portal.
pub(crate) const PEER_HEADER: HeaderName = HeaderName::from_static("dta-peer");
/// Present if the address in [`PEER_HEADER`] may be a proxy's, which other callers share.
pub(crate) const RELAYED_HEADER: HeaderName = HeaderName::from_static("dta-peer-relayed");
/// The code of a [`LoginRefusal`], which the portal turns into a page.
pub(crate) const REFUSAL_HEADER: HeaderName = HeaderName::from_static("dta-refusal");
pub const HTML: &str = "text/html; charset=utf-8";
/// The body limit for a public request, in bytes.
pub(crate) const MAX_BODY_LEN: usize = 64 * 1024;

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct LoginInstanceInfo {
    pub(crate) issuer: Origin,
    pub(crate) page: Origin,
    pub(crate) health: IssuingHealth,
}

impl LoginInstanceInfo {
    pub(crate) fn origin(&self, audience: PortalAudience) -> &Origin {
        match audience {
            PortalAudience::People => &self.page,
            PortalAudience::Applications => &self.issuer,
        }
    }
}

/// A portal that serves applications can impersonate any user to them, so the two audiences can have separate portals.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum PortalAudience {
    People,
    Applications,
}

/// The parts of the verifier that the public can reach.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum PublicVerifierRoute {
    /// A browser navigates here, so the reply must be a page.
    Navigation,
    Api,
    Miracl,
    Applications(&'static AppRoute),
}

/// What an application's server or script calls.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum AppEndpoint {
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
pub(crate) struct AppRoute {
    path: &'static str,
    pub(crate) endpoint: AppEndpoint,
    /// As in the header `Allow`.
    pub(crate) methods: &'static str,
    /// Whether a script of another origin may call it.
    pub(crate) allows_cors: bool,
}

const fn route(
    path: &'static str,
    endpoint: AppEndpoint,
    methods: &'static str,
    is_for_scripts: bool,
) -> AppRoute {
    AppRoute {
        path,
        endpoint,
        methods,
        allows_cors: is_for_scripts,
    }
}

#[rustfmt::skip]
const ROUTES: &[AppRoute] = &[
    route("/.well-known/openid-configuration", AppEndpoint::Discovery, "GET, HEAD", true),
    route("/.well-known/oauth-authorization-server", AppEndpoint::Discovery, "GET, HEAD", true),
    route("/jwks", AppEndpoint::Keys, "GET, HEAD", true),
    route("/token", AppEndpoint::Token, "POST", true),
    route("/userinfo", AppEndpoint::Userinfo, "GET, POST", true),
    route("/revoke", AppEndpoint::Revoke, "POST", true),
    route("/par", AppEndpoint::Push, "POST", true),
    route("/introspect", AppEndpoint::Introspect, "POST", false),
    route("/device_authorization", AppEndpoint::DeviceAuthorization, "POST", true),
    route("/dvs/verify", AppEndpoint::VerifySignature, "POST", false),
    route("/verification", AppEndpoint::Verification, "POST", false),
    route("/otp/radius", AppEndpoint::Radius, "POST", false),
];

impl PublicVerifierRoute {
    pub(crate) fn from_path(path: &str) -> Option<Self> {
        if let Some(route) = ROUTES.iter().find(|route| route.path == path) {
            return Some(Self::Applications(route));
        }
        match path {
            "/authorize" | "/logout" | "/device" => Some(Self::Navigation),
            _ if path.starts_with("/api/") => Some(Self::Api),
            _ => ["/verification/", "/registration", "/rps/v2/"]
                .iter()
                .any(|start| path.starts_with(start))
                .then_some(Self::Miracl),
        }
    }
}

/// Whether the verifier has to call the D-TAs for every request to `path`.
pub(crate) fn fetches_shares(path: &str) -> bool {
    ["/api/enrol", SHARE_PATH].contains(&path)
}

/// Makes a browser empty this origin's HTTP cache. Its storage stays, since the token is there.
pub(crate) fn with_clear_cache(reply: BufferedResponse) -> BufferedResponse {
    with_header(
        reply,
        HeaderName::from_static("clear-site-data"),
        "\"cache\"",
    )
}

pub(crate) fn refusal_reply(refusal: LoginRefusal) -> BufferedResponse {
    with_header(
        json_reply(refusal.status(), &refusal),
        REFUSAL_HEADER,
        &refusal.code(),
    )
}
