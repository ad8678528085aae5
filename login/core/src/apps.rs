//! A registered application: where it may send people, whom it lets in, and what it may learn.

use std::borrow::Cow;

use base::Hash;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use subtle::ConstantTimeEq;
use url::Url;

use crate::access::{ACR, SERVICE_SUB_PREFIX};
use crate::custom_claims::ClaimRule;
use crate::id_tokens::JwtAlgorithm;
use crate::name_normalisation::is_valid_name;
use crate::records::{OAuthGrant, User};
use crate::settings::{SCOPES, ScopeRule, is_secure_url};

/// A browser handles these itself, so no application on the device can own them.
const BROWSER_SCHEMES: [&str; 13] = [
    "about",
    "blob",
    "data",
    "file",
    "filesystem",
    "ftp",
    "http",
    "intent",
    "javascript",
    "vbscript",
    "view-source",
    "ws",
    "wss",
];

/// What [`exact_url`] requires, as the end of a refusal.
const EXACT_URL_RULE: &str = "in ASCII and without a space, # or *";

/// An `[[app]]` of `verifier.toml`; `docs/samples/verifier.toml` explains each key.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct RegisteredApp {
    pub id: String,
    pub name: Option<String>,
    pub secret_sha256: Option<Hash>,
    #[serde(default)]
    pub public: bool,
    #[serde(default)]
    pub redirect: Vec<String>,
    #[serde(default)]
    pub logout_redirect: Vec<String>,
    pub backchannel_logout: Option<String>,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub plain_backchannel: bool,
    #[serde(default)]
    pub groups: Vec<String>,
    #[serde(default)]
    pub refresh_tokens: bool,
    pub scopes: Option<Vec<String>>,
    pub visible_groups: Option<Vec<String>>,
    #[serde(default)]
    pub claims: Vec<ClaimRule>,
    #[serde(default)]
    pub list_claims: Vec<ClaimRule>,
    pub resource: Option<String>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub api_scopes: Vec<String>,
    #[serde(default)]
    pub introspect: bool,
    #[serde(default)]
    pub may_call: Vec<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub default_resource: Option<String>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub allowed_scopes: Vec<ScopeRule>,
    #[serde(default)]
    pub client_credentials: bool,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub service_groups: Vec<String>,
    #[serde(default)]
    pub algorithm: JwtAlgorithm,
    #[serde(default)]
    pub may_enrol: bool,
    #[serde(default)]
    pub radius: bool,
    pub password_form: Option<String>,
    #[serde(default)]
    pub stock: bool,
    #[serde(default)]
    pub phone: bool,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub device_grant: bool,
    #[serde(default)]
    pub may_sign: bool,
}

impl RegisteredApp {
    /// Reports the first mistake in `apps`.
    pub fn check_all(apps: &[Self]) -> Result<(), String> {
        for (at, app) in apps.iter().enumerate() {
            let twice = apps[..at]
                .iter()
                .any(|other| other.id == app.id)
                .then(|| "this id is already in use".to_owned());
            let clash = || app.resource_conflict(&apps[..at]);
            if let Some(mistake) = twice.or_else(clash).or_else(|| app.find_mistake()) {
                return Err(format!("application {:?}: {mistake}", app.id));
            }
        }

        Ok(())
    }

    /// Each of two APIs with one `resource` would take the other's tokens.
    pub fn resource_conflict(&self, others: &[Self]) -> Option<String> {
        let resource = self.resource.as_ref()?;
        let has_it = |other: &&Self| other.id != self.id && other.resource == self.resource;
        let owner = &others.iter().find(has_it)?.id;
        Some(format!("{resource:?} is already the resource of {owner}"))
    }

    fn find_api_mistake(&self) -> Option<String> {
        if self.public && (self.introspect || self.client_credentials) {
            return Some(
                "`introspect` and `client_credentials` require a client secret".to_owned(),
            );
        }
        if self.client_credentials && self.may_call.is_empty() {
            return Some("`client_credentials` requires `may_call`, which lists the APIs that the application may call".to_owned());
        }

        if let Some(rule) = self
            .allowed_scopes
            .iter()
            .find(|rule| rule.resource.is_empty())
        {
            return Some(format!(
                "the rule for the scope {:?} does not specify an API",
                rule.scope
            ));
        }

        let is_foreign = |resource: &&String| !self.may_call.contains(resource);
        if let Some(resource) = self.default_resource.iter().find(is_foreign) {
            return Some(format!(
                "its `default_resource` {resource:?} must be in `may_call` too"
            ));
        }

        // RFC 8707, section 2. Such a URI has a colon, so it is no application's id, and no ID token's audience.
        let is_resource = |text: &str| is_valid_name(text) && exact_url(text).is_some();

        let of_rules = self.allowed_scopes.iter().map(|rule| &rule.resource);
        let mut resources = self.resource.iter().chain(&self.may_call).chain(of_rules);
        let bad = resources.find(|text| !is_resource(text))?;
        Some(format!(
            "the resource {bad:?} must be a full URI such as https://api.example, of at most 254 characters, {EXACT_URL_RULE}"
        ))
    }

    fn find_mistake(&self) -> Option<String> {
        let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"._-".contains(&byte);
        if !(1..=64).contains(&self.id.len()) || !self.id.bytes().all(is_plain) {
            return Some("its id must be 1 to 64 characters from a-z A-Z 0-9 . _ -".to_owned());
        }

        if self.public == self.secret_sha256.is_some() {
            return Some("it needs either `secret_sha256` or `public = true`".to_owned());
        }
        if self.public && (self.may_enrol || self.may_sign || self.radius) {
            return Some("`may_enrol`, `may_sign` and `radius` require a client secret".to_owned());
        }
        if self.may_sign && self.may_enrol {
            return Some(
                "`may_enrol` and `may_sign` cannot be combined, because an application that enrols devices could forge signatures"
                    .to_owned(),
            );
        }
        if self.password_form.is_some() && !self.radius {
            return Some("`password_form` needs `radius`, to check the passwords".to_owned());
        }

        if let Some(mistake) = self
            .find_api_mistake()
            .or_else(|| self.find_claims_mistake())
            .or_else(|| self.find_scopes_mistake())
        {
            return Some(mistake);
        }

        if let Some(bad) = self.addresses().find(|text| !is_valid_redirect_uri(text)) {
            return Some(format!(
                "{bad:?} must be a full https URL (http only on localhost) or have a native application's own scheme, {EXACT_URL_RULE}"
            ));
        }

        let is_reachable = |text: &&String| {
            is_valid_redirect_uri(text) && text.parse().is_ok_and(|url| is_secure_url(&url))
        };
        if let Some(bad) = self
            .backchannel_logout
            .iter()
            .find(|text| !(is_reachable(text) || (self.plain_backchannel && is_plain_http(text))))
        {
            return Some(format!(
                "{bad:?} must be a full https URL (http only on localhost, or with `plain_backchannel` on a private network), {EXACT_URL_RULE}"
            ));
        }

        if let Some(bad) = self.password_form.iter().find(|text| !is_reachable(text)) {
            return Some(format!(
                "{bad:?} must be a full https URL (http only on localhost), {EXACT_URL_RULE}"
            ));
        }

        if let Some(bad) = self
            .name
            .iter()
            .chain(self.named_groups().map(|(_, group)| group))
            .find(|text| !is_valid_name(text))
        {
            return Some(format!("{bad:?} is not a valid name"));
        }

        let unknown = self
            .scopes
            .iter()
            .flatten()
            .find(|scope| !SCOPES.contains(&scope.as_str()))?;
        Some(format!(
            "unknown scope {unknown:?}; the scopes are {}. The scopes of an API belong in `api_scopes` and `allowed_scopes`",
            SCOPES.join(", ")
        ))
    }

    /// Each group that the application's settings name, with the key that names it.
    pub(crate) fn named_groups(&self) -> impl Iterator<Item = (&'static str, &String)> {
        fn under<'g>(
            key: &'static str,
            groups: impl IntoIterator<Item = &'g String>,
        ) -> impl Iterator<Item = (&'static str, &'g String)> {
            groups.into_iter().map(move |group| (key, group))
        }

        let of_scopes = self.allowed_scopes.iter().flat_map(|rule| &rule.group);
        under("groups", &self.groups)
            .chain(under(
                "visible_groups",
                self.visible_groups.iter().flatten(),
            ))
            .chain(under("claims", self.claims.iter().map(|rule| &rule.group)))
            .chain(under(
                "list_claims",
                self.list_claims.iter().map(|rule| &rule.group),
            ))
            .chain(under("allowed_scopes", of_scopes))
            .chain(under("service_groups", &self.service_groups))
    }

    /// What the page calls the application.
    pub fn title(&self) -> &str {
        self.name.as_ref().unwrap_or(&self.id)
    }

    /// All of the application's registered URLs.
    pub fn addresses(&self) -> impl Iterator<Item = &String> {
        self.redirect.iter().chain(&self.logout_redirect)
    }

    /// Whether `address` is one of `registered`. A public application may listen on any port of loopback.
    pub(crate) fn is_registered_uri(&self, registered: &[String], address: &str) -> bool {
        let on_loopback = without_port(address).filter(|_| self.public);
        registered.iter().any(|known| {
            known == address || (on_loopback.is_some() && without_port(known) == on_loopback)
        })
    }

    /// Whether any program on the person's device could have asked in its name, and get the code (RFC 8252, section 8.6).
    pub(crate) fn can_be_impersonated(&self, redirect: &str) -> bool {
        self.public && !Url::parse(redirect).is_ok_and(|url| url.scheme() == "https")
    }

    /// Whether the application's groups let `user` in. Only `access` calls this.
    pub(crate) fn admits(&self, user: &User) -> bool {
        self.groups.is_empty() || self.groups.iter().any(|group| user.is_in(group))
    }

    pub(crate) fn may_see(&self, scope: &str) -> bool {
        scope == "openid"
            || self
                .scopes
                .as_ref()
                .is_none_or(|scopes| scopes.iter().any(|one| one == scope))
    }

    /// What the application may know of `user` by these scopes.
    pub(crate) fn claims(&self, user: &User, scopes: &[String]) -> Value {
        let mut claims = self.custom_claims(&user.groups);
        claims["sub"] = json!(user.id);

        for scope in scopes.iter().filter(|scope| self.may_see(scope)) {
            match (scope.as_str(), &user.email) {
                ("profile", _) => {
                    claims["preferred_username"] = json!(user.name);
                    for (claim, known) in [
                        ("name", &user.display_name()),
                        ("given_name", &user.given_name),
                        ("family_name", &user.family_name),
                    ] {
                        if known.is_some() {
                            claims[claim] = json!(known);
                        }
                    }
                }
                ("groups", _) => {
                    let visible = user.groups.iter().filter(|group| self.sees_group(group));
                    claims["groups"] = json!(Vec::from_iter(visible));
                }
                // No user can set an address: the operator or the site attests to it.
                ("email", Some(email)) => {
                    claims["email"] = json!(email);
                    claims["email_verified"] = json!(true);
                }
                _ => {}
            }
        }

        claims
    }

    /// What this application may know of a user for whom `client` calls it. The client can read a JWT, so it holds only
    /// the scopes and groups that both may see. `asked` are the scopes of the login and of this API that the token is for.
    pub(crate) fn api_claims_for_user(
        &self,
        client: &Self,
        user: &User,
        grant: &OAuthGrant,
        asked: &[&str],
    ) -> Value {
        let is_seen =
            |scope: &&str| asked.contains(scope) && self.may_see(scope) && client.may_see(scope);
        let mut scopes = Vec::from_iter(SCOPES.into_iter().filter(is_seen).map(str::to_owned));
        scopes.extend(client.granted_scopes(self, &user.groups, asked));

        let mut claims = self.claims(user, &scopes);
        if let Some(Value::Array(groups)) = claims.get_mut("groups") {
            groups.retain(|group| group.as_str().is_some_and(|group| client.sees_group(group)));
        }

        claims["client_id"] = json!(client.id);
        claims["scope"] = json!(scopes.join(" "));
        claims["auth_time"] = json!(grant.began);
        claims["acr"] = json!(ACR);
        claims["amr"] = grant.amr();
        claims
    }

    /// What this API may know of `service`, which has asked for these scopes. Its groups need no scope, because many
    /// programs cannot send one for a service.
    pub(crate) fn api_claims_for_service(&self, service: &Self, asked: &[&str]) -> Value {
        let groups = &service.service_groups;
        let mut claims = self.custom_claims(groups);
        claims["sub"] = json!(format!("{SERVICE_SUB_PREFIX}{}", service.id));
        claims["client_id"] = json!(service.id);

        if !groups.is_empty() && self.may_see("groups") {
            let visible = groups.iter().filter(|group| self.sees_group(group));
            claims["groups"] = json!(Vec::from_iter(visible));
        }
        if !asked.is_empty() {
            claims["scope"] = json!(service.granted_scopes(self, groups, asked).join(" "));
        }

        claims
    }

    pub(crate) fn has_secret(&self, secret: &str) -> bool {
        self.has_secret_hash(&base::sha256(secret.as_bytes()))
    }

    pub(crate) fn has_secret_hash(&self, hash: &Hash) -> bool {
        self.secret_sha256
            .is_some_and(|own| own.0.ct_eq(&hash.0).into())
    }
}

fn is_valid_redirect_uri(text: &str) -> bool {
    // `shop:8080/back` lacks its `https://`, and only looks like a scheme of its own.
    let is_own = |url: &Url| {
        url.scheme().contains('.')
            || !(BROWSER_SCHEMES.contains(&url.scheme())
                || url.path().starts_with(|c: char| c.is_ascii_digit()))
    };
    exact_url(text).is_some_and(|url| is_secure_url(&url) || is_own(&url))
}

/// Only the verifier's call shows whether the host is on a private network.
fn is_plain_http(text: &str) -> bool {
    exact_url(text).is_some_and(|url| url.scheme() == "http")
}

fn exact_url(text: &str) -> Option<Url> {
    let is_exact = |byte: u8| byte.is_ascii_graphic() && !b"#*".contains(&byte);
    Url::parse(text).ok().filter(|_| text.bytes().all(is_exact))
}

/// An address on loopback, without its port (RFC 8252, section 7.3).
fn without_port(address: &str) -> Option<Cow<'_, str>> {
    let origin = ["http://127.0.0.1", "http://[::1]", "http://localhost"]
        .into_iter()
        .find(|origin| address.starts_with(origin))?;
    let rest = &address[origin.len()..];
    let (port, path) = rest.split_at(rest.find(['/', '?']).unwrap_or(rest.len()));
    match port.strip_prefix(':') {
        None => port.is_empty().then_some(address.into()),
        Some(number) => {
            let is_port =
                number.bytes().all(|byte| byte.is_ascii_digit()) && number.parse::<u16>().is_ok();
            is_port.then(|| format!("{origin}{path}").into())
        }
    }
}
