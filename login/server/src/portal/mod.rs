//! The process `dta portal`: the public side of the login service.
//!
//! It terminates TLS, serves the PIN page, limits each address, and forwards the rest to the verifier. It stores no
//! secret but its TLS key, though every code and token passes through it. So it logs neither request URLs nor bodies.

mod admission;
mod config;
mod degraded;
mod forwarding;
mod handler;
pub mod page_assets;
mod page_replies;
mod rate_limit;
mod rewriting;
mod state;
mod upstream;

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use base::Result;
use base::error::failed;
use server_support::monitoring;
use server_support::process::{self, ShutdownSignal};
use server_support::tcp_listeners::InheritedListeners;
use tokio::sync::watch;

use self::state::PortalServer;

pub use self::config::Config;

const POLL_INTERVAL: Duration = Duration::from_secs(5);

/// Runs the process until it is told to stop.
pub fn run(file: PathBuf) -> Result {
    let inherited = InheritedListeners::take();
    let (hangup, hangups) = watch::channel(());
    process::init_server(move || hangup.send_replace(()))?;
    let portal = Arc::new(PortalServer::new(file)?);
    process::runtime()
        .map_err(failed)?
        .block_on(serve(portal, inherited, hangups))
}

/// Reads the configuration and the files that it names, as a start or a reload does.
pub fn check(file: PathBuf) -> Result {
    PortalServer::new(file).map(drop)
}

async fn serve(
    portal: Arc<PortalServer>,
    mut inherited: InheritedListeners,
    hangups: watch::Receiver<()>,
) -> Result {
    let shutdown = ShutdownSignal::on_signals().map_err(failed)?;
    let Config {
        listen,
        monitor_listen,
        ..
    } = portal.settings().config;
    tokio::spawn(monitoring::serve_to(
        portal.settings().config.monitor_callers.clone(),
        inherited.take_for_port(monitor_listen),
        monitor_listen,
        Arc::clone(&portal),
    ));

    let listeners = inherited.or_bind(Some(listen)).await.map_err(|error| {
        failed(format!("cannot listen on {listen}: {error}"))
            .remedy_is("check that the `listen` address is free and that this user may bind it")
    })?;
    for address in listeners.addresses() {
        portal.register_listener(address)?;
        tracing::info!(%address, "listening");
    }

    tokio::spawn(poll_and_reload(Arc::clone(&portal), hangups));
    process::notify_ready();
    listener::serve(listeners, shutdown, || {
        (portal.connection_settings(), Arc::clone(&portal))
    })
    .await;

    process::notify_stopping();
    Ok(())
}

/// Polls the verifier, and reloads the configuration on SIGHUP.
async fn poll_and_reload(portal: Arc<PortalServer>, mut hangups: watch::Receiver<()>) {
    let mut was_there = true;
    loop {
        let is_there = portal.fetch_instance_info().await.is_some();
        match (was_there, is_there) {
            (true, false) => {
                tracing::warn!("no verifier answers on `verifier_socket`; nobody can sign in")
            }
            (false, true) => tracing::info!("the verifier is answering"),
            _ => {}
        }
        was_there = is_there;

        if let Ok(Ok(())) = tokio::time::timeout(POLL_INTERVAL, hangups.changed()).await {
            portal.reload();
        }
    }
}
