//! `dta app example`: the smallest application that logs people in by OpenID Connect. It is a public client with PKCE.

use std::path::PathBuf;
use std::sync::Arc;

use base::Result;
use base::error::failed;
use base::html::escape;
use http::request::Parts;
use login::oidc::Form;
use login::settings::Origin;
use login_server::link::HTML;
use login_server::portal::files::FILES;
use service::http::{Reply, reply, see_other, serve_one};
use tokio::net::TcpListener;

use super::party::{Entered, Party};
use crate::request::wait;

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

pub(super) fn run(args: ExampleArgs) -> Result {
    let own = format!("http://localhost:{}", args.port)
        .parse()
        .map_err(failed)?;
    let party = Arc::new(Party::new(
        args.issuer,
        args.id,
        own,
        args.ca_file.as_deref(),
    )?);
    wait(async {
        party.endpoint("authorization_endpoint").await?;
        let listener = TcpListener::bind(("127.0.0.1", args.port))
            .await
            .map_err(|error| failed(format!("cannot listen on port {}: {error}", args.port)))?;
        println!("open {}", party.address());
        loop {
            let ((stream, _), party) =
                (listener.accept().await.map_err(failed)?, Arc::clone(&party));
            tokio::spawn(async move { serve_one(stream, 0, |head, _| answer(&party, head)).await });
        }
    })?
}

async fn answer(party: &Party, head: Parts) -> Reply {
    let query = Form::parse(head.uri.query().unwrap_or_default().as_bytes());
    let answer = async {
        match (head.uri.path(), query.get("state")) {
            ("/page.css", _) => Ok(reply(
                200,
                "text/css",
                FILES["/page.css"].content.to_vec(),
                None,
            )),
            (_, None) => party.send_to_login(&[]).await,
            (_, Some(state)) => match party.receive(&head, &query, state).await? {
                Some(entered) => {
                    Ok(party.set_cookie(welcome(party, &entered).await?, state, "", 0))
                }
                None => Ok(see_other("/")),
            },
        }
    };
    answer.await.unwrap_or_else(|error: base::Error| {
        page(
            403,
            &format!(
                "<h1>Not logged in</h1>\n<p>{}</p>",
                escape(&error.to_string())
            ),
        )
    })
}

async fn welcome(party: &Party, entered: &Entered) -> Result<Reply> {
    let (claims, mut logout) = (&entered.claims, party.logout(entered).await?);
    let account = logout.origin().ascii_serialization();
    logout
        .query_pairs_mut()
        .append_pair("post_logout_redirect_uri", &party.address());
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

fn page(status: u16, content: &str) -> Reply {
    reply(
        status,
        HTML,
        include_str!("example.html")
            .replace("{content}", content)
            .into(),
        None,
    )
}
