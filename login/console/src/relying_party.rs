//! An application's side of OpenID Connect, with PKCE: for the example and the console.

use std::path::Path;

use base::Result;
use base::error::{failed, refused};
use base64::prelude::{BASE64_URL_SAFE_NO_PAD, Engine};
use http::header::SET_COOKIE;
use http::request::Parts;
use jsonwebtoken::jwk::JwkSet;
use jsonwebtoken::{Algorithm, DecodingKey, Validation};
use login::applications::FormParams;
use login::settings::Origin;
use login::{Seconds, SecretText};
use login_server::http_client::{FORM, HttpUserAgent};
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::Value;
use server_support::http::{BufferedResponse, cookies, see_other, with_header};
use tokio::sync::OnceCell;
use url::{Url, form_urlencoded};

/// A longer address is forgotten, since each login under way has a cookie of its own.
const MAX_RETURN_PATH_LEN: usize = 1_024;

pub struct RelyingParty {
    issuer: Origin,
    client_id: String,
    /// The application's own origin, whose root is the redirect URI.
    origin: Origin,
    /// The client secret. A public client has none.
    pub secret: Option<SecretText>,
    agent: HttpUserAgent,
    discovery: OnceCell<Value>,
}

/// The tokens and claims of somebody who has come back from the login service.
pub struct CompletedSignIn {
    pub claims: IdTokenClaims,
    pub id_token: SecretText,
    pub access_token: SecretText,
    /// The path and query at which they were sent to the login.
    pub return_path: String,
}

#[derive(Deserialize)]
pub struct IdTokenClaims {
    pub sub: String,
    pub preferred_username: String,
    pub auth_time: Seconds,
    pub dtas: Vec<String>,
    pub device_signature: Option<String>,
}

impl RelyingParty {
    pub fn new(issuer: Origin, id: String, own: Origin, ca_file: Option<&Path>) -> Result<Self> {
        Ok(Self {
            issuer,
            client_id: id,
            origin: own,
            secret: None,
            agent: HttpUserAgent::new(ca_file)?,
            discovery: OnceCell::new(),
        })
    }

    pub fn redirect_uri(&self) -> String {
        format!("{}/", self.origin)
    }

    /// Redirects to the login service. `more` are further parameters of the request. A cookie remembers `return_path`
    /// meanwhile.
    pub async fn send_to_login(
        &self,
        more: &[(&str, &str)],
        return_path: &str,
    ) -> Result<BufferedResponse> {
        let state = login::random::<16>().to_string();
        let verifier = SecretText::random_long();
        let challenge = BASE64_URL_SAFE_NO_PAD.encode(base::sha256(verifier.0.as_bytes()).0);

        let mut url = self.endpoint("authorization_endpoint").await?;
        let address = self.redirect_uri();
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

        url.query_pairs_mut()
            .append_pair("client_id", &self.client_id);
        if more
            .iter()
            .any(|(name, _)| *name == "authorization_details")
        {
            let pushed = self
                .post("pushed_authorization_request_endpoint", &request)
                .await?;
            url.query_pairs_mut()
                .append_pair("request_uri", &secret_member(&pushed, "request_uri")?.0);
        } else {
            url.query_pairs_mut().extend_pairs(request);
        }

        let return_path =
            Some(return_path).filter(|return_path| return_path.len() <= MAX_RETURN_PATH_LEN);
        let return_path = BASE64_URL_SAFE_NO_PAD.encode(return_path.unwrap_or_default());
        let cookie_value = SecretText(format!("{}.{return_path}", verifier.0));
        Ok(self.set_cookie(see_other(url.as_str()), &state, &cookie_value.0, 3_600))
    }

    /// `None` if this browser did not start that login, has finished it, or has let it expire. The caller deletes the
    /// cookie `state`.
    pub async fn handle_callback(
        &self,
        head: &Parts,
        query: &FormParams,
        state: &str,
    ) -> Result<Option<CompletedSignIn>> {
        let Some(cookie_value) = self.cookie(head, state) else {
            return Ok(None);
        };
        if query.get("error") == Some("login_required") {
            return Ok(None);
        }

        let (verifier, return_path) = cookie_value.split_once('.').unwrap_or((cookie_value, ""));
        let code = query
            .get("code")
            .ok_or_else(|| refused(query.get("error").unwrap_or("no code was received")))?;

        let address = self.redirect_uri();
        let form = [
            ("grant_type", "authorization_code"),
            ("redirect_uri", &address),
            ("code", code),
            ("code_verifier", verifier),
        ];
        let answer = self.post("token_endpoint", &form).await?;

        let id_token = secret_member(&answer, "id_token")?;
        let access_token = secret_member(&answer, "access_token")?;
        Ok(Some(CompletedSignIn {
            claims: self.verify(&id_token).await?,
            id_token,
            access_token,
            return_path: decode_local_path(return_path).unwrap_or_else(|| "/".to_owned()),
        }))
    }

    pub async fn logout_url(&self, sign_in: &CompletedSignIn) -> Result<Url> {
        let mut url = self.endpoint("end_session_endpoint").await?;
        url.query_pairs_mut()
            .append_pair("id_token_hint", &sign_in.id_token.0);
        Ok(url)
    }

    pub fn cookie<'h>(&self, head: &'h Parts, name: &str) -> Option<&'h str> {
        let name = self.cookie_name(name);
        cookies(&head.headers).find_map(|(found, value)| (found == name).then_some(value))
    }

    /// Sets a cookie. A `life` of 0 deletes it.
    pub fn set_cookie(
        &self,
        reply: BufferedResponse,
        name: &str,
        value: &str,
        life: Seconds,
    ) -> BufferedResponse {
        let name = self.cookie_name(name);
        let secure = if self.origin.is_https() {
            "; Secure"
        } else {
            ""
        };
        with_header(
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
            .append_pair("client_id", &self.client_id)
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
            if self.origin.is_https() {
                "__Host-"
            } else {
                ""
            },
            self.client_id
        )
    }

    async fn verify(&self, token: &SecretText) -> Result<IdTokenClaims> {
        let keys: JwkSet = self.fetch(&self.endpoint("jwks_uri").await?).await?;
        let key = jsonwebtoken::decode_header(&token.0)
            .ok()
            .and_then(|header| DecodingKey::from_jwk(keys.find(&header.kid?)?).ok())
            .ok_or_else(|| failed("the ID token's key is not published"))?;

        let mut rules = Validation::new(Algorithm::RS256);
        rules.set_required_spec_claims(&["iss", "aud", "exp"]);
        rules.set_issuer(&[&self.issuer]);
        rules.set_audience(&[&self.client_id]);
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
fn decode_local_path(encoded: &str) -> Option<String> {
    let path = String::from_utf8(BASE64_URL_SAFE_NO_PAD.decode(encoded).ok()?).ok()?;
    let is_plain = path
        .bytes()
        .all(|byte| byte.is_ascii_graphic() && byte != b'\\');
    (is_plain && path.starts_with('/') && !path.starts_with("//")).then_some(path)
}

fn secret_member(answer: &Value, name: &str) -> Result<SecretText> {
    let text = answer[name]
        .as_str()
        .ok_or_else(|| failed(answer["error_description"].to_string()))?;
    Ok(SecretText(text.to_owned()))
}
