//! An application's side of OpenID Connect, with PKCE: for the example and the console.

use std::path::Path;

use base::Result;
use base::error::{failed, refused};
use base64::prelude::{BASE64_URL_SAFE_NO_PAD, Engine};
use http::header::SET_COOKIE;
use http::request::Parts;
use jsonwebtoken::jwk::JwkSet;
use jsonwebtoken::{Algorithm, DecodingKey, Validation};
use login::applications::Form;
use login::settings::Origin;
use login::{Seconds, Secret};
use login_server::web::{Agent, FORM};
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::Value;
use server_support::http::{Reply, cookies, see_other, with};
use tokio::sync::OnceCell;
use url::{Url, form_urlencoded};

/// A longer address is forgotten, since each login under way has a cookie of its own.
const LONGEST_WANTED: usize = 1_024;

pub struct Party {
    issuer: Origin,
    id: String,
    /// The application's own origin, whose root is the redirect URI.
    own: Origin,
    /// The client secret. A public client has none.
    pub secret: Option<Secret>,
    agent: Agent,
    discovery: OnceCell<Value>,
}

/// The tokens and claims of somebody who has come back from the login service.
pub struct Entered {
    pub claims: Claims,
    pub id_token: Secret,
    pub access_token: Secret,
    /// The path and query at which they were sent to the login.
    pub wanted: String,
}

#[derive(Deserialize)]
pub struct Claims {
    pub sub: String,
    pub preferred_username: String,
    pub auth_time: Seconds,
    pub dtas: Vec<String>,
    pub device_signature: Option<String>,
}

impl Party {
    pub fn new(issuer: Origin, id: String, own: Origin, ca_file: Option<&Path>) -> Result<Self> {
        Ok(Self {
            issuer,
            id,
            own,
            secret: None,
            agent: Agent::new(ca_file)?,
            discovery: OnceCell::new(),
        })
    }

    pub fn address(&self) -> String {
        format!("{}/", self.own)
    }

    /// Redirects to the login service. `more` are further parameters of the request. A cookie remembers `return_path`
    /// meanwhile.
    pub async fn send_to_login(&self, more: &[(&str, &str)], wanted: &str) -> Result<Reply> {
        let state = login::random::<16>().to_string();
        let verifier = Secret::long();
        let challenge = BASE64_URL_SAFE_NO_PAD.encode(base::sha256(verifier.0.as_bytes()).0);

        let mut url = self.endpoint("authorization_endpoint").await?;
        let address = self.address();
        let own = [
            ("response_type", "code"),
            ("scope", "openid profile"),
            ("redirect_uri", &address),
            ("state", &state),
            ("nonce", &state),
            ("code_challenge", &challenge),
            ("code_challenge_method", "S256"),
        ];
        let request = [more, &own].concat();

        url.query_pairs_mut().append_pair("client_id", &self.id);
        if more
            .iter()
            .any(|(name, _)| *name == "authorization_details")
        {
            let pushed = self
                .post("pushed_authorization_request_endpoint", &request)
                .await?;
            url.query_pairs_mut()
                .append_pair("request_uri", &member(&pushed, "request_uri")?.0);
        } else {
            url.query_pairs_mut().extend_pairs(request);
        }

        let wanted = Some(wanted).filter(|wanted| wanted.len() <= LONGEST_WANTED);
        let wanted = BASE64_URL_SAFE_NO_PAD.encode(wanted.unwrap_or_default());
        let kept = Secret(format!("{}.{wanted}", verifier.0));
        Ok(self.set_cookie(see_other(url.as_str()), &state, &kept.0, 3_600))
    }

    /// `None` if this browser did not start that login, has finished it, or has let it expire. The caller deletes the
    /// cookie `state`.
    pub async fn receive(
        &self,
        head: &Parts,
        query: &Form,
        state: &str,
    ) -> Result<Option<Entered>> {
        let Some(kept) = self.cookie(head, state) else {
            return Ok(None);
        };
        if query.get("error") == Some("login_required") {
            return Ok(None);
        }

        let (verifier, wanted) = kept.split_once('.').unwrap_or((kept, ""));
        let code = query
            .get("code")
            .ok_or_else(|| refused(query.get("error").unwrap_or("no code was received")))?;

        let address = self.address();
        let form = [
            ("grant_type", "authorization_code"),
            ("redirect_uri", &address),
            ("code", code),
            ("code_verifier", verifier),
        ];
        let answer = self.post("token_endpoint", &form).await?;

        let id_token = member(&answer, "id_token")?;
        let access_token = member(&answer, "access_token")?;
        Ok(Some(Entered {
            claims: self.verify(&id_token).await?,
            id_token,
            access_token,
            wanted: on_this_site(wanted).unwrap_or_else(|| "/".to_owned()),
        }))
    }

    pub async fn logout(&self, entered: &Entered) -> Result<Url> {
        let mut url = self.endpoint("end_session_endpoint").await?;
        url.query_pairs_mut()
            .append_pair("id_token_hint", &entered.id_token.0);
        Ok(url)
    }

    pub fn cookie<'h>(&self, head: &'h Parts, name: &str) -> Option<&'h str> {
        let name = self.cookie_name(name);
        cookies(&head.headers).find_map(|(found, value)| (found == name).then_some(value))
    }

    /// Sets a cookie. A `life` of 0 deletes it.
    pub fn set_cookie(&self, reply: Reply, name: &str, value: &str, life: Seconds) -> Reply {
        let name = self.cookie_name(name);
        let secure = if self.own.is_https() { "; Secure" } else { "" };
        with(
            reply,
            SET_COOKIE,
            &format!("{name}={value}; Path=/; HttpOnly; SameSite=Lax; Max-Age={life}{secure}"),
        )
    }

    pub async fn endpoint(&self, name: &str) -> Result<Url> {
        let discover = || async {
            self.fetch(
                &self
                    .issuer
                    .url()
                    .join(".well-known/openid-configuration")
                    .map_err(failed)?,
            )
            .await
        };

        let address = self.discovery.get_or_try_init(discover).await?[name].as_str();
        address
            .and_then(|text| text.parse().ok())
            .ok_or_else(|| failed(format!("the issuer does not publish a valid {name}")))
    }

    async fn post(&self, endpoint: &str, fields: &[(&str, &str)]) -> Result<Value> {
        let form = form_urlencoded::Serializer::new(String::new())
            .append_pair("client_id", &self.id)
            .extend_pairs(
                self.secret
                    .iter()
                    .map(|secret| ("client_secret", &secret.0)),
            )
            .extend_pairs(fields)
            .finish();

        let mut agent = self.agent.clone();
        let endpoint = self.endpoint(endpoint).await?;
        serde_json::from_slice(agent.post(&endpoint, FORM, form.into()).await?.body())
            .map_err(failed)
    }

    fn cookie_name(&self, name: &str) -> String {
        format!(
            "{}{}-{name}",
            if self.own.is_https() { "__Host-" } else { "" },
            self.id
        )
    }

    async fn verify(&self, token: &Secret) -> Result<Claims> {
        let keys: JwkSet = self.fetch(&self.endpoint("jwks_uri").await?).await?;
        let key = jsonwebtoken::decode_header(&token.0)
            .ok()
            .and_then(|header| DecodingKey::from_jwk(keys.find(&header.kid?)?).ok())
            .ok_or_else(|| failed("the ID token's key is not published"))?;

        let mut rules = Validation::new(Algorithm::RS256);
        rules.set_required_spec_claims(&["iss", "aud", "exp"]);
        rules.set_issuer(&[&self.issuer]);
        rules.set_audience(&[&self.id]);
        Ok(jsonwebtoken::decode(&token.0, &key, &rules)
            .map_err(failed)?
            .claims)
    }

    async fn fetch<T: DeserializeOwned>(&self, url: &Url) -> Result<T> {
        let reply = self.agent.clone().get(url).await?;
        match reply.status().is_success() {
            true => serde_json::from_slice(reply.body()).map_err(failed),
            false => Err(failed(format!("{url} answered {}", reply.status()))),
        }
    }
}

/// The path in a cookie, unless a browser could take it for another site's address.
fn on_this_site(encoded: &str) -> Option<String> {
    let path = String::from_utf8(BASE64_URL_SAFE_NO_PAD.decode(encoded).ok()?).ok()?;
    let is_plain = path
        .bytes()
        .all(|byte| byte.is_ascii_graphic() && byte != b'\\');
    (is_plain && path.starts_with('/') && !path.starts_with("//")).then_some(path)
}

fn member(answer: &Value, name: &str) -> Result<Secret> {
    let text = answer[name]
        .as_str()
        .ok_or_else(|| failed(answer["error_description"].to_string()))?;
    Ok(Secret(text.to_owned()))
}
