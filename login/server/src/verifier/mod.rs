//! The process `dta verifier`: the private side of the login service.
//!
//! It holds the server share, the keys that sign ID tokens, and `login.db`. Portals and operators reach it over Unix
//! sockets. The crate `login` makes the decisions. This module speaks HTTP, calls the D-TAs and sends mail.

mod applications;
mod call;
mod config;
pub mod database;
mod dtas;
mod mailer;
mod miracl;
pub mod operator;
mod people;
mod revocations;
mod state;
mod troubles;

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use base::Result;
use base::error::failed;
use bytes::Bytes;
use http::request::Parts;
use http_body_util::Either;
use login::{Error, Refusal};
use service::config::Loopback;
use service::http::{Reply, ReplyBody, file_reply, json_reply, reply, serve_one};
use service::listen::Inherited;
use service::monitor;
use service::process::{self, Shutdown};
use service::unix::{AllowedUsers, BoundSocket};
use tokio::net::UnixStream;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::timeout;

use self::call::Call;
use self::operator::Answer;
use self::state::Verifier;
use crate::link::{LONGEST_BODY, PEER, Part, SITE_PATH, Site, refusal_reply};

pub use self::config::{Config, Loaded};
pub use self::state::{Status, now};

const CHORES_EVERY: Duration = Duration::from_secs(60);
/// The interval until a D-TA first answers. Also the minimum time between two rounds.
const CHORES_SOON: Duration = Duration::from_secs(1);
const DRAIN_WITHIN: Duration = Duration::from_secs(20);

/// Runs the process until it is told to stop.
pub fn run(file: PathBuf) -> Result {
    let inherited = Inherited::take();
    let (hangup, hangups) = watch::channel(());
    process::begin(move || hangup.send_replace(()))?;
    let verifier = Arc::new(Verifier::open(file)?);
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
    tokio::spawn(monitor::serve(
        inherited,
        config.monitor_listen.map(Loopback::get),
        Arc::clone(&verifier),
    ));
    // The kernel identifies the caller, so the portals' users need no common group.
    let portals = BoundSocket::bind_with(&config.portal_socket, 0o666)?;
    let operators = BoundSocket::bind_with(&config.operator_socket, 0o600)?;
    tokio::spawn(revocations::follow_all(Arc::clone(&verifier)));
    // Callers wait in the backlog meanwhile.
    first.await_lists().await;
    drop(first);
    for chore in [Chore::Permits, Chore::Sweep] {
        tokio::spawn(chore.repeat(Arc::clone(&verifier)));
    }
    for duty in mailer::MAILERS {
        tokio::spawn(mailer::work(Arc::clone(&verifier), duty));
    }
    process::notify_ready();
    tracing::info!("ready");
    let reloading = Arc::clone(&verifier);
    tokio::spawn(async move {
        while hangups.changed().await.is_ok() {
            let _logged = reloading.reload().await;
        }
    });
    tokio::join!(
        accept(portals, &shutdown, |stream| serve_portal(
            Arc::clone(&verifier),
            stream
        )),
        accept(operators, &shutdown, |stream| serve_operator(
            Arc::clone(&verifier),
            stream
        ))
    );
    process::notify_stopping();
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

async fn serve_portal(verifier: Arc<Verifier>, stream: UnixStream) {
    match AllowedUsers::own_and(&verifier.context("").loaded.config.portal_users).admit(&stream) {
        Ok(_) => {
            serve_one(stream, LONGEST_BODY, |head, body| {
                answer(&verifier, head, body)
            })
            .await
        }
        Err(error) => tracing::warn!(%error, "refused a portal; see `portal_users`"),
    }
}

async fn serve_operator(verifier: Arc<Verifier>, stream: UnixStream) {
    if let Ok(uid) = AllowedUsers::own_and(&[]).admit(&stream) {
        let context = &verifier.context(&format!("uid {uid}"));
        serve_one(stream, operator::LONGEST_ORDER, |_, body| async move {
            operator_reply(operator::answer(context, &body).await)
        })
        .await;
    }
}

/// Status 200 carries the result. Status 409 carries a mistake and 500 a failure, both as text.
fn operator_reply(answer: login::Result<Answer>) -> http::Response<ReplyBody> {
    let whole = match answer {
        Ok(Answer::Backup(file, length)) => {
            return file_reply("application/vnd.sqlite3", file, length);
        }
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
    let call = Call {
        context: verifier.context(peer.unwrap_or_default()),
        head,
        body,
    };
    let (settings, (_, path)) = (call.settings(), call.route());
    match Part::of(path) {
        Some(part @ (Part::Navigation | Part::Api)) => people::answer(&call, part).await,
        Some(Part::Applications) => applications::answer(&call).await,
        Some(Part::Stock) if settings.stock.is_some() => miracl::answer(&call).await,
        None if path == SITE_PATH => json_reply(
            200,
            &Site {
                issuer: settings.issuer.clone(),
                page: settings.page.clone(),
                health: call.context.health().await,
            },
        ),
        _ => refusal_reply(Refusal::NotFound),
    }
}

/// Each chore has its own loop, so a long list of permits delays nothing else.
#[derive(Clone, Copy)]
enum Chore {
    Permits,
    Sweep,
}

impl Chore {
    async fn repeat(self, verifier: Arc<Verifier>) {
        let mut wake = verifier.wake.subscribe();
        loop {
            let context = verifier.context("d-ta");
            let is_known = || verifier.knows_revocations.load(Ordering::Relaxed);
            // Each step logs its own failure, and is retried in the next round.
            let _ = match self {
                Self::Permits if is_known() => {
                    context.call_the_roll().await;
                    context.stock_up_permits().await
                }
                Self::Permits => Ok(()),
                Self::Sweep => context.on_store(|login| login.sweep()).await,
            };
            rest(&mut wake, is_known() || matches!(self, Self::Sweep)).await;
        }
    }
}

/// The pause between two rounds of a chore.
async fn rest(wake: &mut watch::Receiver<()>, may_be_long: bool) {
    tokio::time::sleep(CHORES_SOON).await;
    if may_be_long {
        let _ = timeout(CHORES_EVERY - CHORES_SOON, wake.changed()).await;
    }
}
