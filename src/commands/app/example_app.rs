//! `dta app example`: the smallest application that logs people in by OpenID Connect.

use std::path::PathBuf;
use std::sync::Arc;

use base::Result;
use base::error::failed;
use base::html::{escape, escape_lines};
use http::request::Parts;
use login::SecretText;
use login::applications::FormParams;
use login::settings::Origin;
use login_console::relying_party::{CompletedSignIn, RelyingParty};
use login_server::portal::page_assets::PAGE_ASSETS;
use login_server::portal_protocol::HTML;
use server_support::http::{BufferedResponse, reply, see_other, serve_one};
use tokio::net::TcpListener;

use crate::commands::request::run_blocking;

const PAYMENT: &str = "Pay 25.00 EUR to Example Books\nOrder 1042";

/// Run a small application on this machine to try out the login service.
///
/// Register it first, with its address as --redirect and as --logout-redirect. It needs --public, or a secret.
#[derive(Debug, clap::Args)]
#[command(after_help = "Example: dta app example --issuer https://login.example")]
pub(super) struct ExampleAppArgs {
    /// The login service.
    #[arg(long, value_name = "URL")]
    issuer: Origin,
    /// The application's client id.
    #[arg(long, default_value = "example")]
    id: String,
    /// The port to listen on, on localhost.
    #[arg(long, default_value_t = 8_000)]
    port: u16,
    /// The file with the application's client secret. The example then also offers the features that --phone and
    /// --may-sign allow.
    #[arg(long, value_name = "FILE")]
    secret_file: Option<PathBuf>,
    /// The certificate of a private CA.
    #[arg(long, value_name = "FILE")]
    ca_file: Option<PathBuf>,
}

pub(super) fn run(args: ExampleAppArgs) -> Result {
    let own = format!("http://localhost:{}", args.port)
        .parse()
        .map_err(failed)?;
    let mut party = RelyingParty::new(args.issuer, args.id, own, args.ca_file.as_deref())?;
    if let Some(file) = &args.secret_file {
        party.secret = Some(SecretText(
            base::files::read_text(file, 1_024)?.trim().to_owned(),
        ));
    }

    let party = Arc::new(party);
    run_blocking(async {
        party.endpoint("authorization_endpoint").await?;
        let listener = TcpListener::bind(("127.0.0.1", args.port))
            .await
            .map_err(|error| failed(format!("cannot listen on port {}: {error}", args.port)))?;
        println!("open {}", party.redirect_uri());

        loop {
            let (stream, _) = listener.accept().await.map_err(failed)?;
            let party = Arc::clone(&party);
            tokio::spawn(async move {
                serve_one(stream, 0, |head, _| handle_request(&party, head)).await
            });
        }
    })?
}

async fn handle_request(party: &RelyingParty, head: Parts) -> BufferedResponse {
    let query = FormParams::parse(head.uri.query().unwrap_or_default().as_bytes());
    let answer = async {
        match (head.uri.path(), query.get("state")) {
            ("/page.css", _) => Ok(reply(
                200,
                "text/css",
                PAGE_ASSETS["/page.css"].content.to_vec(),
                None,
            )),
            ("/phone", _) => party.send_to_login(&[("prompt", "login")], "/").await,
            ("/sign", _) => {
                let details = serde_json::json!([{ "type": "sign", "text": PAYMENT }]).to_string();
                party
                    .send_to_login(&[("authorization_details", &details)], "/")
                    .await
            }
            _ if query.get("error") == Some("access_denied") => Ok(page(
                200,
                "<h1>Nothing was signed</h1>\n<p><a href=\"/\">Back</a></p>",
            )),
            (_, None) => party.send_to_login(&[], "/").await,
            (_, Some(state)) => match party.handle_callback(&head, &query, state).await? {
                Some(entered) => {
                    Ok(party.set_cookie(welcome_page(party, &entered).await?, state, "", 0))
                }
                None => Ok(see_other("/")),
            },
        }
    };

    answer.await.unwrap_or_else(|error: base::Error| {
        page(
            403,
            &format!(
                "<h1>Not signed in</h1>\n<p>{}</p>",
                escape(&error.to_string())
            ),
        )
    })
}

async fn welcome_page(party: &RelyingParty, entered: &CompletedSignIn) -> Result<BufferedResponse> {
    let claims = &entered.claims;
    let mut logout = party.logout_url(entered).await?;
    if claims.device_signature.is_some() {
        let [text, receipt] = [escape_lines(PAYMENT), escape(&entered.id_token.0)];
        let content = format!(
            "<h1>You have signed</h1>\n<p class=\"text\">{text}</p>\n<details><summary>The receipt</summary><small>{receipt}</small></details>\n\
             <p><a href=\"/\">Back</a></p>"
        );
        return Ok(page(200, &content));
    }

    let offers = party.secret.as_ref().map_or(
        "",
        |_| "<p><a href=\"/phone\">Use my phone</a> · <a href=\"/sign\">Sign this</a></p>\n",
    );
    let account = logout.origin().ascii_serialization();
    logout
        .query_pairs_mut()
        .append_pair("post_logout_redirect_uri", &party.redirect_uri());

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
            "<h1>You are signed in as {name}</h1>\n\
             <p>Your PIN never left your device. Your key comes from these authorities, and none of them knows \
             your name:</p>\n\
             <ul>\n\
             {dtas}</ul>\n\
             {offers}<p><a href=\"{account}\">Your devices</a> · <a href=\"{logout}\">Sign out</a></p>"
        ),
    ))
}

fn page(status: u16, content: &str) -> BufferedResponse {
    reply(
        status,
        HTML,
        include_str!("example.html")
            .replace("{content}", content)
            .into(),
        None,
    )
}
