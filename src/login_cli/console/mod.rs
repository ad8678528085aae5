//! The process `dta console`: plain HTML forms, with which a help desk gives orders to the verifier.
//!
//! This file is the process, `entry` decides who gets in, `desk` what they can do, and `pages` how it looks.

mod desk;
mod entry;
mod pages;

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use base::error::failed;
use base::{Error, Exit, Result};
use login::settings::Origin;
use serde::Deserialize;
use service::listen::Inherited;
use service::listener::{self, Terms};
use service::process::{self, Shutdown};
use service::tls::Oldest;

use self::entry::Console;

const MOST_CONNECTIONS: u32 = 256;

/// `docs/samples/console.toml` explains each key.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Config {
    listen: SocketAddr,
    url: Origin,
    tls_cert: Option<PathBuf>,
    tls_key: Option<PathBuf>,
    group: String,
    issuer: Origin,
    client_id: Option<String>,
    ca_file: Option<PathBuf>,
    operator_socket: PathBuf,
}

/// Runs the process until it is told to stop.
pub(crate) fn run(file: &Path) -> Result {
    let inherited = Inherited::take();
    process::begin(process::carry_on)?;
    let mut config: Config = service::config::load(file)?;
    let optional = [
        &mut config.tls_cert,
        &mut config.tls_key,
        &mut config.ca_file,
    ];
    for path in optional
        .into_iter()
        .flatten()
        .chain([&mut config.operator_socket])
    {
        *path = file.with_file_name("").join(&*path);
    }
    process::runtime()
        .map_err(failed)?
        .block_on(serve(config, inherited))
}

async fn serve(config: Config, inherited: Inherited) -> Result {
    let (shutdown, listen) = (Shutdown::on_signals().map_err(failed)?, config.listen);
    let tls = match (&config.tls_cert, &config.tls_key) {
        (Some(chain), Some(key)) => Some(listener::certificate(
            chain,
            key,
            Some(&config.url.host()),
            Oldest::Tls13,
        )?),
        (None, None) if listen.ip().is_loopback() => None,
        _ => {
            return Err(Error::new(
                Exit::Usage,
                "set both `tls_cert` and `tls_key`, or neither and a loopback address in `listen`",
            ));
        }
    };
    let console = Arc::new(Console::new(config)?);
    let listeners = inherited.or_bind(Some(listen)).await.map_err(|error| {
        failed(format!("cannot listen on {listen}: {error}"))
            .remedy_is("check that the `listen` address is free, and its port above 1023")
    })?;
    tracing::info!(%listen, "listening");
    process::notify_ready();
    let connections = listener::places(MOST_CONNECTIONS, MOST_CONNECTIONS);
    let terms = || Terms {
        connections: Arc::clone(&connections),
        tls: tls.as_ref().map(|tls| tls.get()),
        opening: Duration::from_secs(10),
        header: Duration::from_secs(30),
        idle: Duration::from_secs(60),
    };
    listener::serve(listeners, shutdown, || (terms(), Arc::clone(&console))).await;
    Ok(())
}
