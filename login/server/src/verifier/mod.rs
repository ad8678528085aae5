//! The process `dta verifier`: the private side of the login service.
//!
//! It holds the server share, the keys that sign ID tokens, and the database. Portals, the console and operators reach
//! it over Unix sockets. The crate `login` makes the decisions. This module speaks HTTP, calls the D-TAs and sends mail.

pub mod administration;
mod backchannel_logout;
mod browser_api;
pub mod cluster_sync;
mod config;
pub mod database;
pub mod degraded;
mod dta_health;
mod dta_logs;
mod enforcement;
mod enrolment_outage;
mod forwarded_request;
pub mod health;
pub mod help_desk;
mod jobs;
mod mail_health;
mod mailer;
mod miracl;
mod oauth_endpoints;
pub mod operator;
mod operator_client;
mod permits_and_shares;
mod redirect;
mod request_records;
mod revocations;
mod shared_address;
mod state;
pub mod status_text;
#[cfg(test)]
mod testing;

use std::io::Write;
use std::os::fd::AsFd;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use base::Result;
use base::error::failed;
use bytes::Bytes;
use http::header::AUTHORIZATION;
use http::request::Parts;
use http_body_util::Either;
use login::applications::bearer_token;
use login::{Error, LoginRefusal};
use server_support::http::{
    BufferedResponse, ReplyBody, file_reply, json_reply, reply, serve_one, serve_until,
    streamed_reply,
};
use server_support::monitoring;
use server_support::process::{self, ShutdownSignal};
use server_support::tcp_listeners::InheritedListeners;
use server_support::unix_socket::{AllowedUsers, BoundSocket};
use tokio::net::UnixStream;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::timeout;

use self::forwarded_request::ForwardedPortalRequest;
use self::operator::LoginOperatorResponse;
use self::state::VerifierServer;
use crate::portal_protocol::{
    INSTANCE_INFO_PATH, INSTANCE_INFO_TIMEOUT, LoginInstanceInfo, MAX_BODY_LEN, PEER_HEADER,
    PublicVerifierRoute, RELAYED_HEADER, WRONG_HOST_PATH, refusal_reply,
};

pub use self::config::{Config, LoadedVerifierConfig, PostgresConfig, PreviousKeyConfig};
pub use self::dta_logs::{DtaCustomerAccount, DtaLogsStatus, UncheckedDtaLog};
pub use self::operator_client::{PeriodicSyncWriter, back_up, call_verifier, write_backup};
pub use self::permits_and_shares::PermitOutage;
pub use self::request_records::CommandRequestRecorder;
pub use self::state::{LoginClusterStatus, VerifierStatus, now};

const DRAIN_TIMEOUT: Duration = Duration::from_secs(20);

/// Runs the process until it is told to stop.
pub fn run(file: PathBuf) -> Result {
    let inherited = InheritedListeners::take();
    let (hangup, hangups) = watch::channel(());
    process::init_server(move || hangup.send_replace(()))?;
    crate::http_client::use_proxy_beside(&file);

    let verifier = VerifierServer::open(file)?;
    process::runtime()
        .map_err(failed)?
        .block_on(serve(verifier, inherited, hangups))
}

async fn serve(
    verifier: Arc<VerifierServer>,
    inherited: InheritedListeners,
    mut hangups: watch::Receiver<()>,
) -> Result {
    let shutdown = ShutdownSignal::on_signals().map_err(failed)?;
    let first = verifier.context("d-ta");
    let config = &first.loaded.config;
    tokio::spawn(monitoring::serve_to(
        config.monitor_callers.clone(),
        inherited,
        config.monitor_listen,
        Arc::clone(&verifier),
    ));

    // The kernel identifies the caller, so the portals' users need no common group.
    let portals = BoundSocket::bind_with(&config.portal_socket, 0o666)?;
    let operators = BoundSocket::bind_with(&config.operator_socket, 0o600)?;
    let consoles = BoundSocket::bind_with(&config.console_socket(), 0o666)?;
    tokio::spawn(revocations::sync_all(Arc::clone(&verifier)));

    // Callers wait in the backlog meanwhile. This needs a task: on the main thread, a wait for PostgreSQL would use up
    // the wake-up of a call to a D-TA, and the start would never end.
    let starting = tokio::spawn(async move {
        // A new signing key begins a new era, and only that era's lists count.
        first.probe_signing_key().await;
        first.verifier.context("d-ta").await_lists().await;
    });
    starting.await.map_err(failed)?;

    tokio::spawn(cluster_sync::run(Arc::clone(&verifier)));
    jobs::start(&verifier);
    for scope in mailer::MAILERS {
        tokio::spawn(mailer::run_mailer(Arc::clone(&verifier), scope));
    }
    tokio::spawn(backchannel_logout::run(Arc::clone(&verifier)));

    process::notify_ready();
    tracing::info!("ready");

    let reloading = Arc::clone(&verifier);
    tokio::spawn(async move {
        while hangups.changed().await.is_ok() {
            #[expect(
                clippy::let_underscore_must_use,
                reason = "the log and the metrics report a failed reload"
            )]
            let _ = reloading.reload(None, None).await;
        }
    });

    tokio::join!(
        accept(portals, &shutdown, |stream| serve_portal(
            Arc::clone(&verifier),
            stream,
            shutdown.clone()
        )),
        accept(operators, &shutdown, |stream| serve_operator(
            Arc::clone(&verifier),
            stream
        )),
        accept(consoles, &shutdown, |stream| serve_console(
            Arc::clone(&verifier),
            stream
        ))
    );

    process::notify_stopping();
    #[expect(
        clippy::let_underscore_must_use,
        reason = "the others find out by themselves, and the next start replays the log"
    )]
    let _ = verifier.context("").run_blocking(|login| {
        // The next start must know until when this one ran, or it could take the last minute for a lost one.
        verifier.send_heartbeat(login)?;
        login.deregister_verifier(&verifier.name)?;
        verifier.database.truncate_wal()
    });
    Ok(())
}

/// Serves until shutdown is requested, then lets what is in flight finish.
async fn accept<F: Future<Output = ()> + Send + 'static>(
    mut socket: BoundSocket,
    shutdown: &ShutdownSignal,
    serve: impl Fn(UnixStream) -> F,
) {
    let mut open = JoinSet::new();
    loop {
        tokio::select! {
            () = shutdown.requested() => break,
            Some(_) = open.join_next() => {}
            stream = socket.accept() => drop(open.spawn(serve(stream))),
        }
    }

    drop(socket);
    if timeout(DRAIN_TIMEOUT, open.join_all()).await.is_err() {
        tracing::warn!("aborted requests that did not finish in time");
    }
}

async fn serve_portal(verifier: Arc<VerifierServer>, stream: UnixStream, shutdown: ShutdownSignal) {
    let allowed = || AllowedUsers::with_own_user(&verifier.context("").loaded.config.portal_users);
    let mut wake = verifier.wake.subscribe();
    let uid = match allowed().admit(&stream) {
        Ok(uid) => uid,
        Err(error) => return tracing::warn!(%error, "refused a portal; see `portal_users`"),
    };

    let end = async {
        tokio::select! {
            () = shutdown.requested() => {}
            // A reload may have shut this user out.
            _ = wake.wait_for(|()| !allowed().contains(uid)) => {}
        }
    };

    let copy = stream.as_fd().try_clone_to_owned();
    let copy = copy.map(std::os::unix::net::UnixStream::from);
    // A verifier that was frozen finds requests that the portal has given up. Their codes and refresh tokens may have
    // been used elsewhere since, and would now look stolen. Even an empty write fails once the portal has hung up.
    let is_given_up = || copy.as_ref().is_ok_and(|mut copy| copy.write(&[]).is_err());

    serve_until(stream, MAX_BODY_LEN, end, |head, body| async {
        match is_given_up() {
            true => refusal_reply(LoginRefusal::Unavailable),
            false => answer(&verifier, head, body).await,
        }
    })
    .await;
}

async fn serve_operator(verifier: Arc<VerifierServer>, stream: UnixStream) {
    if let Ok(uid) = AllowedUsers::with_own_user(&[]).admit(&stream) {
        let verifier = &verifier;
        serve_one(stream, operator::MAX_REQUEST_LEN, |_, body| async move {
            let by = format!("uid {uid}");
            verifier.refresh_if_stale();
            operator_reply(operator::answer(&verifier.context(&by), &body).await)
        })
        .await;
    }
}

async fn serve_console(verifier: Arc<VerifierServer>, stream: UnixStream) {
    let users = verifier.context("").loaded.config.console_users();
    if let Err(error) = AllowedUsers::with_own_user(&users).admit(&stream) {
        return tracing::warn!(%error, "refused a console; see `help_desk.users`");
    }

    let verifier = &verifier;
    serve_one(
        stream,
        help_desk::MAX_REQUEST_LEN,
        |head, body| async move {
            let field = head.headers.get(AUTHORIZATION);
            let token = field.and_then(|field| bearer_token(field.to_str().ok()?));
            let field = head.headers.get(help_desk::CHANGE_ID_HEADER);
            let change_id = field.and_then(|field| field.to_str().ok());
            let change_id = change_id.map(|id| login::SecretText(id.to_owned()));
            verifier.refresh_if_stale();
            match help_desk::answer(verifier, token, change_id, &body).await {
                Ok(answer) => json_reply(200, &answer),
                Err((status, text)) => reply(status, "text/plain", text.into(), None),
            }
        },
    )
    .await;
}

/// Status 200 carries the result. Status 409 carries a mistake and 500 a failure, both as text.
fn operator_reply(answer: login::Result<LoginOperatorResponse>) -> http::Response<ReplyBody> {
    let whole = match answer {
        Ok(LoginOperatorResponse::Backup(file, length)) => {
            return file_reply("application/vnd.sqlite3", file, length);
        }
        Ok(LoginOperatorResponse::Parts(parts)) => {
            return streamed_reply("application/json", parts);
        }
        Ok(value) => json_reply(200, &value),
        Err(error) => {
            let status = match error.without_advice() {
                Error::Mistake(_) | Error::Exists(_) => 409,
                _ => 500,
            };
            let mut response = reply(status, "text/plain", error.to_string().into(), None);
            if matches!(error.without_advice(), Error::Exists(_)) {
                let value = http::HeaderValue::from_static("true");
                response
                    .headers_mut()
                    .insert(operator_client::EXISTS_HEADER, value);
            }
            response
        }
    };
    whole.map(Either::Left)
}

async fn answer(verifier: &Arc<VerifierServer>, head: Parts, body: Bytes) -> BufferedResponse {
    let peer = head
        .headers
        .get(PEER_HEADER)
        .and_then(|field| field.to_str().ok())
        .filter(|text| text.parse::<std::net::IpAddr>().is_ok());

    verifier.refresh_if_stale();
    let mut context = verifier.context(peer.unwrap_or_default());
    context.is_relayed = head.headers.contains_key(RELAYED_HEADER);
    let call = ForwardedPortalRequest {
        context,
        head,
        body,
    };

    let settings = call.settings();
    let (_, path) = call.route();
    match PublicVerifierRoute::from_path(path) {
        Some(route_kind @ (PublicVerifierRoute::Navigation | PublicVerifierRoute::Api)) => {
            browser_api::answer(&call, route_kind).await
        }
        Some(PublicVerifierRoute::Applications(route)) => {
            oauth_endpoints::answer(&call, route).await
        }
        Some(PublicVerifierRoute::Miracl) if settings.miracl.is_some() => {
            miracl::answer(&call).await
        }
        None if path == INSTANCE_INFO_PATH => json_reply(
            200,
            &LoginInstanceInfo {
                issuer: settings.issuer.clone(),
                page: settings.page.clone(),
                health: call.context.health(INSTANCE_INFO_TIMEOUT * 3 / 4).await,
            },
        ),
        None if path == WRONG_HOST_PATH => {
            let host = String::from_utf8_lossy(&call.body);
            json_reply(
                200,
                &call
                    .context
                    .decide(|login| login.record_wrong_host(&host))
                    .is_ok(),
            )
        }
        _ => refusal_reply(LoginRefusal::NotFound),
    }
}
