//! `dta app example`: the smallest application that logs people in by OpenID Connect. It is a public client with PKCE.

use std::path::PathBuf;
use std::sync::Arc;

use base::Result;
use base::error::failed;
use base::html::escape;
use base64::prelude::{BASE64_URL_SAFE_NO_PAD, Engine};
use http::header::SET_COOKIE;
use http::request::Parts;
use jsonwebtoken::jwk::JwkSet;
use jsonwebtoken::{Algorithm, DecodingKey, Validation};
use login::Secret;
use login::oidc::Form;
use login::settings::Origin;
use login_server::portal::files::FILES;
use serde::Deserialize;
use serde_json::Value;
use service::http::{Reply, cookies, reply, see_other, serve_one, with};
use tokio::net::TcpListener;
use url::{Url, form_urlencoded};

use crate::request::wait;
use crate::web::Agent;

/// Run a small application on this machine to try out the login.
///
/// Register it first, with --public, and with its address as --redirect and as --logout-redirect.
#[derive(Debug, clap::Args)]
#[command(after_help = "Example: dta app example --issuer https://login.example")]
pub(super) struct ExampleArgs {
    /// The login service.
    #[arg(long, value_name = "URL")]
    issuer: Origin,
    /// The application's client id.
    #[arg(long, default_value = "example")]
    id: String,
    /// The port to listen on, on localhost.
    #[arg(long, default_value_t = 8_000)]
    port: u16,
    /// The certificate of a private CA.
    #[arg(long, value_name = "FILE")]
    ca_file: Option<PathBuf>,
}

struct Example {
    args: ExampleArgs,
    address: String,
    agent: Agent,
    discovery: Value,
}

#[derive(Deserialize)]
struct Claims {
    preferred_username: String,
    dtas: Vec<String>,
}

pub(super) fn run(args: ExampleArgs) -> Result {
    wait(async {
        let mut agent = Agent::new(args.ca_file.as_deref())?;
        let found = agent
            .get(
                &args
                    .issuer
                    .url()
                    .join(".well-known/openid-configuration")
                    .map_err(failed)?,
            )
            .await?;
        let listener = TcpListener::bind(("127.0.0.1", args.port))
            .await
            .map_err(|error| failed(format!("cannot listen on port {}: {error}", args.port)))?;
        let example = Arc::new(Example {
            address: format!("http://localhost:{}/", args.port),
            discovery: serde_json::from_slice(found.body()).map_err(failed)?,
            args,
            agent,
        });
        println!("open {}", example.address);
        loop {
            let ((stream, _), example) = (
                listener.accept().await.map_err(failed)?,
                Arc::clone(&example),
            );
            tokio::spawn(async move { serve_one(stream, 0, |head, _| example.answer(head)).await });
        }
    })?
}

impl Example {
    async fn answer(&self, head: Parts) -> Reply {
        let query = Form::parse(head.uri.query().unwrap_or_default().as_bytes());
        let answer = match (head.uri.path(), query.get("state")) {
            ("/page.css", _) => Ok(reply(
                200,
                "text/css",
                FILES["/page.css"].content.to_vec(),
                None,
            )),
            (_, None) => self.send_to_login(),
            (_, Some(state)) => match cookies(&head.headers)
                .find(|(name, _)| name.strip_prefix("example-") == Some(state))
            {
                Some((name, verifier)) => self
                    .welcome(&query, verifier)
                    .await
                    .map(|page| with(page, SET_COOKIE, &format!("{name}=; Max-Age=0"))),
                // This browser did not start that login, or has already finished it.
                None => Ok(see_other("/")),
            },
        };
        answer.unwrap_or_else(|error| {
            page(
                403,
                &format!(
                    "<h1>Not logged in</h1>\n<p>{}</p>",
                    escape(&error.to_string())
                ),
            )
        })
    }

    fn send_to_login(&self) -> Result<Reply> {
        let (state, verifier) = (login::random::<16>().to_string(), Secret::long());
        let challenge = BASE64_URL_SAFE_NO_PAD.encode(base::sha256(verifier.0.as_bytes()).0);
        let mut url = self.endpoint("authorization_endpoint")?;
        url.query_pairs_mut().extend_pairs([
            ("response_type", "code"),
            ("scope", "openid profile"),
            ("client_id", &self.args.id),
            ("redirect_uri", &self.address),
            ("state", &state),
            ("code_challenge", &challenge),
            ("code_challenge_method", "S256"),
        ]);
        Ok(with(
            see_other(url.as_str()),
            SET_COOKIE,
            &format!(
                "example-{state}={}; HttpOnly; SameSite=Lax; Max-Age=3600",
                verifier.0
            ),
        ))
    }

    async fn welcome(&self, query: &Form, verifier: &str) -> Result<Reply> {
        let code = query
            .get("code")
            .ok_or_else(|| failed(query.get("error").unwrap_or("no code was received")))?;
        let form = form_urlencoded::Serializer::new(String::new())
            .extend_pairs([
                ("grant_type", "authorization_code"),
                ("client_id", &self.args.id),
                ("redirect_uri", &self.address),
                ("code", code),
                ("code_verifier", verifier),
            ])
            .finish();
        let answer = self
            .agent
            .clone()
            .post(
                &self.endpoint("token_endpoint")?,
                "application/x-www-form-urlencoded",
                form.into(),
            )
            .await?;
        let answer: Value = serde_json::from_slice(answer.body()).map_err(failed)?;
        let token = answer["id_token"]
            .as_str()
            .ok_or_else(|| failed(answer["error_description"].to_string()))?;
        let claims = self.verify(token).await?;
        let mut logout = self.endpoint("end_session_endpoint")?;
        let account = logout.origin().ascii_serialization();
        logout.query_pairs_mut().extend_pairs([
            ("id_token_hint", token),
            ("post_logout_redirect_uri", &self.address),
        ]);
        let [name, account, logout] =
            [&claims.preferred_username, &account, logout.as_str()].map(escape);
        let dtas = String::from_iter(
            claims
                .dtas
                .iter()
                .map(|name| format!("<li>D-TA {}</li>\n", escape(name))),
        );
        Ok(page(
            200,
            &format!(
                "<h1>You are logged in as {name}</h1>\n\
                 <p>Your PIN never left your device. Your key comes from these authorities, and none of them knows your name:</p>\n\
                 <ul>\n{dtas}</ul>\n\
                 <p><a href=\"{account}\">Your devices</a> · <a href=\"{logout}\">Log out</a></p>"
            ),
        ))
    }

    async fn verify(&self, token: &str) -> Result<Claims> {
        let keys: JwkSet = serde_json::from_slice(
            self.agent
                .clone()
                .get(&self.endpoint("jwks_uri")?)
                .await?
                .body(),
        )
        .map_err(failed)?;
        let key = jsonwebtoken::decode_header(token)
            .ok()
            .and_then(|header| DecodingKey::from_jwk(keys.find(&header.kid?)?).ok())
            .ok_or_else(|| failed("the ID token's key is not published"))?;
        let mut rules = Validation::new(Algorithm::RS256);
        rules.set_required_spec_claims(&["iss", "aud", "exp"]);
        rules.set_issuer(&[&self.args.issuer]);
        rules.set_audience(&[&self.args.id]);
        Ok(jsonwebtoken::decode(token, &key, &rules)
            .map_err(failed)?
            .claims)
    }

    fn endpoint(&self, name: &str) -> Result<Url> {
        self.discovery[name]
            .as_str()
            .and_then(|text| text.parse().ok())
            .ok_or_else(|| failed(format!("the issuer does not publish a valid {name}")))
    }
}

fn page(status: u16, content: &str) -> Reply {
    reply(
        status,
        "text/html; charset=utf-8",
        include_str!("example.html")
            .replace("{content}", content)
            .into(),
        None,
    )
}
