//! The process `dta verifier`: the private side of the login service.
//!
//! It holds the server share, the keys that sign ID tokens, and the database. Portals, the console and operators reach
//! it over Unix sockets. The crate `login` makes the decisions. This module speaks HTTP, calls the D-TAs and sends mail.

pub mod administration;
mod applications;
mod ask;
mod call;
mod chores;
mod config;
pub mod database;
mod dtas;
mod enrolment_outage;
pub mod help_desk;
mod logouts;
mod logs;
mod mailer;
mod miracl;
mod notes;
pub mod operator;
mod people;
mod relay;
mod revocations;
pub mod standing;
mod state;
pub mod summary;
mod troubles;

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
use login::applications::{Form, bearer};
use login::{Error, Refusal};
use server_support::http::{
    Reply, ReplyBody, file_reply, json_reply, parts_reply, reply, serve_one, serve_until,
};
use server_support::listen::Inherited;
use server_support::monitor;
use server_support::process::{self, Shutdown};
use server_support::unix::{AllowedUsers, BoundSocket};
use tokio::net::UnixStream;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::timeout;

use self::call::Call;
use self::operator::Answer;
use self::state::Verifier;
use crate::link::{
    LONGEST_BODY, PEER, Part, SITE_PATH, SITE_WITHIN, Site, WRONG_HOST_PATH, refusal_reply,
};

pub use self::ask::{ask, back_up};
pub use self::config::{Config, Database, Loaded, PreviousKey};
pub use self::dtas::PermitOutage;
pub use self::logs::{Account, Logs, Unchecked};
pub use self::notes::ThroughVerifier;
pub use self::state::{Cluster, Status, now};

const DRAIN_WITHIN: Duration = Duration::from_secs(20);

/// Runs the process until it is told to stop.
pub fn run(file: PathBuf) -> Result {
    let inherited = Inherited::take();
    let (hangup, hangups) = watch::channel(());
    process::begin(move || hangup.send_replace(()))?;
    crate::web::use_proxy_beside(&file);

    let verifier = Verifier::open(file)?;
    // On PostgreSQL it has many busy threads: one for each decision in progress.
    process::allow_huge_pages(verifier.database.is_shared());
    process::runtime()
        .map_err(failed)?
        .block_on(serve(verifier, inherited, hangups))
}

async fn serve(
    verifier: Arc<Verifier>,
    inherited: Inherited,
    mut hangups: watch::Receiver<()>,
) -> Result {
    let shutdown = Shutdown::on_signals().map_err(failed)?;
    let first = verifier.context("d-ta");
    let config = &first.loaded.config;
    tokio::spawn(monitor::serve_to(
        config.monitor_callers.clone(),
        inherited,
        config.monitor_listen,
        Arc::clone(&verifier),
    ));

    // The kernel identifies the caller, so the portals' users need no common group.
    let portals = BoundSocket::bind_with(&config.portal_socket, 0o666)?;
    let operators = BoundSocket::bind_with(&config.operator_socket, 0o600)?;
    let consoles = BoundSocket::bind_with(&config.console_socket(), 0o666)?;
    tokio::spawn(revocations::follow_all(Arc::clone(&verifier)));

    // Callers wait in the backlog meanwhile. This needs a task: on the main thread, a wait for PostgreSQL would use up
    // the wake-up of a call to a D-TA, and the start would never end.
    let starting = tokio::spawn(async move {
        // A new signing key begins a new era, and only that era's lists count.
        first.try_key().await;
        first.verifier.context("d-ta").await_lists().await;
    });
    starting.await.map_err(failed)?;

    tokio::spawn(standing::follow(Arc::clone(&verifier)));
    chores::start(&verifier);
    for duty in mailer::MAILERS {
        tokio::spawn(mailer::work(Arc::clone(&verifier), duty));
    }
    tokio::spawn(logouts::work(Arc::clone(&verifier)));

    process::notify_ready();
    tracing::info!("ready");

    let reloading = Arc::clone(&verifier);
    tokio::spawn(async move {
        while hangups.changed().await.is_ok() {
            let _logged = reloading.reload(None, None).await;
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
    // The others find out by themselves if this fails, and the next start replays the log.
    let _ = verifier.context("").on_store(|login| {
        login.dismiss(&verifier.name)?;
        verifier.database.empty_log()
    });
    Ok(())
}

/// Serves until shutdown is requested, then lets what is in flight finish.
async fn accept<F: Future<Output = ()> + Send + 'static>(
    mut socket: BoundSocket,
    shutdown: &Shutdown,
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
    if timeout(DRAIN_WITHIN, open.join_all()).await.is_err() {
        tracing::warn!("cut off requests that did not finish in time");
    }
}

async fn serve_portal(verifier: Arc<Verifier>, stream: UnixStream, shutdown: Shutdown) {
    let allowed = || AllowedUsers::own_and(&verifier.context("").loaded.config.portal_users);
    let mut wake = verifier.wake.subscribe();
    let uid = match allowed().admit(&stream) {
        Ok(uid) => uid,
        Err(error) => return tracing::warn!(%error, "refused a portal; see `portal_users`"),
    };

    let end = async {
        tokio::select! {
            () = shutdown.requested() => {}
            // A reload may have shut this user out.
            _ = wake.wait_for(|()| !allowed().has(uid)) => {}
        }
    };

    let copy = stream.as_fd().try_clone_to_owned();
    let copy = copy.map(std::os::unix::net::UnixStream::from);
    // A verifier that was frozen finds requests that the portal has given up. Their codes and refresh tokens may have
    // been used elsewhere since, and would now look stolen. Even an empty write fails once the portal has hung up.
    let is_given_up = || copy.as_ref().is_ok_and(|mut copy| copy.write(&[]).is_err());

    serve_until(stream, LONGEST_BODY, end, |head, body| async {
        match is_given_up() {
            true => refusal_reply(Refusal::Unavailable),
            false => answer(&verifier, head, body).await,
        }
    })
    .await;
}

async fn serve_operator(verifier: Arc<Verifier>, stream: UnixStream) {
    if let Ok(uid) = AllowedUsers::own_and(&[]).admit(&stream) {
        let verifier = &verifier;
        serve_one(stream, operator::LONGEST_ORDER, |head, body| async move {
            // A console of an earlier release names the person that it acts for.
            let query = Form::parse(head.uri.query().unwrap_or_default().as_bytes());
            let by = query
                .get("for")
                .map_or_else(|| format!("uid {uid}"), |name| format!("console {name}"));
            verifier.catch_up();
            operator_reply(operator::answer(&verifier.context(&by), &body).await)
        })
        .await;
    }
}

async fn serve_console(verifier: Arc<Verifier>, stream: UnixStream) {
    let users = verifier.context("").loaded.config.console_users();
    let uid = match AllowedUsers::own_and(&users).admit(&stream) {
        Ok(uid) => uid,
        Err(error) => return tracing::warn!(%error, "refused a console; see `help_desk.users`"),
    };

    let verifier = &verifier;
    let is_an_operator = AllowedUsers::own_and(&[]).has(uid);
    serve_one(stream, help_desk::LONGEST_ORDER, |head, body| async move {
        let field = head.headers.get(AUTHORIZATION);
        let token = field.and_then(|field| bearer(field.to_str().ok()?));
        verifier.catch_up();
        match help_desk::answer(verifier, is_an_operator, token, &body).await {
            Ok(answer) => json_reply(200, &answer),
            Err((status, text)) => reply(status, "text/plain", text.into(), None),
        }
    })
    .await;
}

/// Status 200 carries the result. Status 409 carries a mistake and 500 a failure, both as text.
fn operator_reply(answer: login::Result<Answer>) -> http::Response<ReplyBody> {
    let whole = match answer {
        Ok(Answer::Backup(file, length)) => {
            return file_reply("application/vnd.sqlite3", file, length);
        }
        Ok(Answer::Parts(parts)) => return parts_reply("application/json", parts),
        Ok(value) => json_reply(200, &value),
        Err(error) => {
            let status = if matches!(error, Error::Mistake(_)) {
                409
            } else {
                500
            };
            reply(status, "text/plain", error.to_string().into(), None)
        }
    };
    whole.map(Either::Left)
}

async fn answer(verifier: &Arc<Verifier>, head: Parts, body: Bytes) -> Reply {
    let peer = head
        .headers
        .get(PEER)
        .and_then(|field| field.to_str().ok())
        .filter(|text| text.parse::<std::net::IpAddr>().is_ok());

    verifier.catch_up();
    let call = Call {
        context: verifier.context(peer.unwrap_or_default()),
        head,
        body,
    };

    let settings = call.settings();
    let (_, path) = call.route();
    match Part::of(path) {
        Some(part @ (Part::Navigation | Part::Api)) => people::answer(&call, part).await,
        Some(Part::Applications(route)) => applications::answer(&call, route).await,
        Some(Part::Stock) if settings.stock.is_some() => miracl::answer(&call).await,
        None if path == SITE_PATH => json_reply(
            200,
            &Site {
                issuer: settings.issuer.clone(),
                page: settings.page.clone(),
                health: call.context.health(SITE_WITHIN * 3 / 4).await,
            },
        ),
        None if path == WRONG_HOST_PATH => {
            let host = String::from_utf8_lossy(&call.body);
            json_reply(
                200,
                &call
                    .context
                    .decide(|login| login.complain_of_host(&host))
                    .is_ok(),
            )
        }
        _ => refusal_reply(Refusal::NotFound),
    }
}
