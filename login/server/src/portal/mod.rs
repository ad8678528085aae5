//! The process `dta portal`: the public side of the login service.
//!
//! It terminates TLS, serves the PIN page, limits each address, and forwards the rest to the verifier. It stores no
//! secret but its TLS key, though every code and token passes through it. So it logs neither request URLs nor bodies.

mod config;
pub mod files;
mod handler;
mod rates;
mod state;
mod upstream;

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use base::Result;
use base::error::failed;
use server_support::listen::Inherited;
use server_support::monitor;
use server_support::process::{self, Shutdown};
use tokio::sync::watch;

use self::state::Portal;

pub use self::config::Config;

const ASK_EVERY: Duration = Duration::from_secs(5);

/// Runs the process until it is told to stop.
pub fn run(file: PathBuf) -> Result {
    let inherited = Inherited::take();
    let (hangup, hangups) = watch::channel(());
    process::begin(move || hangup.send_replace(()))?;
    let portal = Arc::new(Portal::new(file)?);
    process::runtime()
        .map_err(failed)?
        .block_on(serve(portal, inherited, hangups))
}

async fn serve(
    portal: Arc<Portal>,
    mut inherited: Inherited,
    hangups: watch::Receiver<()>,
) -> Result {
    let shutdown = Shutdown::on_signals().map_err(failed)?;
    let Config {
        listen,
        monitor_listen,
        ..
    } = portal.settings().config;
    tokio::spawn(monitor::serve_to(
        portal.settings().config.monitor_callers.clone(),
        inherited.at(monitor_listen),
        monitor_listen,
        Arc::clone(&portal),
    ));

    let listeners = inherited.or_bind(Some(listen)).await.map_err(|error| {
        failed(format!("cannot listen on {listen}: {error}"))
            .remedy_is("check that the `listen` address is free and that this user may bind it")
    })?;
    for address in listeners.addresses() {
        portal.listens_on(address)?;
        tracing::info!(%address, "listening");
    }

    tokio::spawn(keep_up(Arc::clone(&portal), hangups));
    process::notify_ready();
    listener::serve(listeners, shutdown, || {
        (portal.terms(), Arc::clone(&portal))
    })
    .await;

    process::notify_stopping();
    Ok(())
}

/// Polls the verifier, and reloads the configuration on SIGHUP.
async fn keep_up(portal: Arc<Portal>, mut hangups: watch::Receiver<()>) {
    let mut was_there = true;
    loop {
        let is_there = portal.ask_for_site().await.is_some();
        match (was_there, is_there) {
            (true, false) => {
                tracing::warn!("no verifier answers on `verifier_socket`; nobody can log in")
            }
            (false, true) => tracing::info!("the verifier is answering"),
            _ => {}
        }
        was_there = is_there;

        if let Ok(Ok(())) = tokio::time::timeout(ASK_EVERY, hangups.changed()).await {
            portal.reload();
        }
    }
}
