//! The authority, as `dta-authority` or `dta authority`: holds the master secrets while unlocked, and issues shares and permits.
//!
//! | module | what |
//! |---|---|
//! | `start` | checks the disk before any socket is opened |
//! | `serve` | the sockets for proxies and operators, metrics, and periodic tasks |
//! | `issue` | one customer's request, from admission to the signed reply |
//! | `controller` | runs the operations below one at a time; the only writer of the state directory |
//! | `unlock` | sessions, shares, drills, and the secrets while unlocked |
//! | `registry` | customers, their keys, policies and revocations; backups |
//! | `change` | a reshare, or a change of HSMs |
//! | `hsm` | the tokens, who owns them, and the checkpoints that they sign |
//! | `reclaim` | takes the tokens back from another machine |
//! | `reload` | the settings that a SIGHUP reads again |
//! | `status` | whether the authority issues, and why not |
//!
//! The authority talks only to local operators, to proxies and to `dta hsm`, and loads no vendor code. It writes
//! secrets only to the state directory, and only encrypted. It may use only libraries in `crates/`, and none that
//! reaches a terminal, a holder's key file or the login service.
#![forbid(unsafe_code)]

mod beginning;
mod change;
mod config;
mod controller;
mod hsm;
mod issue;
mod problems;
mod reclaim;
mod registry;
mod reload;
mod serve;
mod splits;
mod start;
mod status;
#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod testing;
mod unlock;

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use base::time::unix_seconds;
use base::{Error, Exit, Result};
use operator_protocol::logbook::AUDIT_DIR;
use server_support::certificates::Certificate;
use server_support::config::Loopback;
use server_support::link::Snapshot;
use server_support::listen::Inherited;
use server_support::monitor;
use server_support::owner::refuse_root_in;
use server_support::process::{self, Shutdown};
use server_support::reload::ConfigFile;
use server_support::unix::{AllowedUsers, BoundSocket};
use tokio::sync::watch;
use wire::api::AuthorityIdHex;

use self::controller::{Controller, Shared};
use self::hsm::checkpointer::Checkpointer;
use self::hsm::other_hsms::OtherHsms;
use self::hsm::owner::Owner;
use self::hsm::probe::SealedState;
use self::hsm::token::Token;
use self::issue::decide::Names;
use self::issue::issuer::{Identification, Issuer, Setup};
use self::registry::proxy_acks::ProxyAcks;
use self::reload::Reloader;
use self::serve::link::Proxies;
use self::serve::metrics::Metrics;
use self::serve::operator::OperatorSocket;
use self::serve::tasks::Tasks;
use self::start::Found;
use self::status::StatusSource;
use self::unlock::vault::Vault;

pub use self::config::Config;
pub use self::reclaim::reclaim_stopped;
pub use self::serve::metrics::NEEDED_FILES;
pub use self::start::sha256_of;

/// Runs the process until it is asked to stop.
pub fn run(file: PathBuf) -> Result {
    let inherited = Inherited::take();
    let (hangup, hangups) = watch::channel(());
    process::begin(move || hangup.send_replace(()))?;

    let (file, config) = ConfigFile::<Config>::open(file)?;
    refuse_root_in(&config.state_dir)?;
    process::check_file_limit(NEEDED_FILES);
    state::try_locking(1).map_err(|error| {
        let remedy = error.remedy();
        Error::new(Exit::Failed, error).remedy_is(remedy)
    })?;

    let remote = serve::remote::Setup::configured(&config)?;
    let found = start::open(&config, start::digests(file.hash_at_start())?)?;
    let reloader = Reloader::new(file, hangups);

    let runtime = process::lean_runtime().map_err(|error| Error::new(Exit::Failed, error))?;
    let served = runtime.block_on(serve(config, remote, found, inherited, reloader));
    // A thread may still be waiting for a hanging disk.
    runtime.shutdown_timeout(Duration::from_secs(5));
    served
}

/// Reads the TLS files of the link to remote proxies, as at startup.
pub fn certificates(config: &Config) -> Result<Vec<Certificate>> {
    Ok(serve::remote::Setup::configured(config)?
        .map(|setup| setup.tls.certificates())
        .unwrap_or_default())
}

async fn serve(
    config: Config,
    remote: Option<serve::remote::Setup>,
    found: Found,
    inherited: Inherited,
    reloader: Reloader,
) -> Result {
    let shutdown = Shutdown::on_signals().map_err(|error| Error::new(Exit::Failed, error))?;

    // A monitoring user is not in the authority's group. The kernel identifies the caller in either case.
    let mode = if config.monitor_users.is_empty() {
        0o660
    } else {
        0o666
    };
    let operator_socket = BoundSocket::bind_with(&config.operator_socket, mode)?;
    let proxy_socket = BoundSocket::bind(&config.proxy_socket)?;
    let link = remote.as_ref().map(|setup| Arc::clone(&setup.tls));
    let remote = match remote {
        Some(setup) => Some(setup.bind().await?),
        None => None,
    };

    let parts = assemble(&config, found);
    let metrics = Metrics::new(
        &config,
        Arc::clone(&parts.issuer),
        link,
        Arc::clone(&reloader.file),
    );
    tokio::spawn(reloader.run(Arc::clone(&parts.controller)));
    tokio::spawn(monitor::serve(
        inherited,
        config.monitor_listen.map(Loopback::get),
        Arc::new(metrics),
    ));

    let operators = OperatorSocket {
        controller: Arc::clone(&parts.controller),
        issuer: Arc::clone(&parts.issuer),
        users: AllowedUsers::own_and(&[&config.operator_users[..], &config.monitor_users].concat()),
        operators: AllowedUsers::own_and(&config.operator_users),
    };
    let proxies = Proxies {
        issuer: Arc::clone(&parts.issuer),
        snapshots: parts.snapshots,
        acks: parts.acks,
        shutdown: shutdown.clone(),
    };
    let proxy_users = AllowedUsers::own_and(&config.proxy_users);

    let tasks = tokio::spawn(parts.tasks.clone().run(shutdown.clone()));
    let operators = tokio::spawn(operators.serve(operator_socket, shutdown));
    tracing::info!(
        operator_socket = %config.operator_socket.display(),
        proxy_socket = %config.proxy_socket.display(),
        "listening, sealed"
    );
    process::notify_ready();

    proxies.serve(proxy_socket, proxy_users, remote).await;
    process::notify_stopping();
    for task in [tasks, operators] {
        if let Err(error) = task.await {
            tracing::error!(%error, "a task failed with an internal error");
        }
    }

    let tasks = parts.tasks;
    if let Err(error) = tokio::task::spawn_blocking(move || tasks.finish()).await {
        tracing::error!(%error, "the cleanup at the end of the run failed with an internal error");
    }

    tracing::info!("stopped");
    Ok(())
}

/// The components of a running authority.
struct Parts {
    controller: Arc<Controller>,
    issuer: Arc<Issuer>,
    snapshots: watch::Receiver<Arc<Snapshot>>,
    acks: Arc<ProxyAcks>,
    tasks: Tasks,
}

fn assemble(config: &Config, found: Found) -> Parts {
    let Found {
        state,
        log,
        recovered,
        unlogged,
        compared,
        restore,
        node,
        digests,
        ledger,
        drills,
        keys,
        plans,
        revocations,
        last_backup,
        backups,
        orders,
    } = found;

    let chain = state.chain().clone();
    let authority_id = chain.authority_id().to_string();
    let token = || Token::new(&config.hsm_socket, &node);
    let impatient = || Token::impatient(&config.hsm_socket, &node);
    let vault = Arc::new(Vault::default());
    let owner = Arc::new(Owner::new(&config.hsm_socket, &node, &log));

    let hsm_sockets = std::iter::once(&config.hsm_socket).chain(&config.other_hsm_sockets);
    let status = StatusSource::new(
        SealedState::of(&state),
        &Vec::from_iter(hsm_sockets.map(PathBuf::as_path)),
        &owner,
        Arc::clone(&log),
        config.unsigned_time(),
    );
    let status = Arc::new(status.with_start(drills, keys, restore, base::Hex(digests.binary)));
    status.note_backup(last_backup);

    let sealed = Snapshot {
        authority_id: authority_id.clone(),
        public_authority: config.public_authority.as_str().to_owned(),
        keys: None,
        number: 0,
    };
    let (sender, snapshots) = watch::channel(Arc::new(sealed));
    let acks = Arc::new(ProxyAcks::default());

    let names = Names {
        public_authority: config.public_authority.as_str().to_owned(),
        authority_id: AuthorityIdHex::from_bytes(*chain.authority_id().as_bytes()),
        authority_id_hex: authority_id,
    };
    let identification = Identification {
        name: chain.current().authority.to_string(),
        node: node.clone(),
        log_began: beginning::of_log(&config.state_dir.join(AUDIT_DIR)),
    };

    let checkpointer = Checkpointer::new(
        Arc::clone(&log),
        Arc::clone(&status),
        token(),
        impatient(),
        compared,
    );
    let checkpointer = Arc::new(checkpointer);

    let controller = Controller::new(
        Shared {
            token: token(),
            owner,
            checkpointer: Arc::clone(&checkpointer),
            other_hsms: OtherHsms::new(&config.other_hsm_sockets),
            node: node.clone(),
            log: Arc::clone(&log),
            vault: Arc::clone(&vault),
            ledger: Arc::clone(&ledger),
            plans,
            backups,
            orders,
            status: Arc::clone(&status),
            snapshots: sender,
            acks: Arc::clone(&acks),
            public_authority: config.public_authority.as_str().to_owned(),
            session_time: config.session_time().into(),
            digests: digests.into(),
        },
        state,
        unlogged,
    );
    let controller = Arc::new(controller.with_revocation_book(revocations));

    let setup = Setup {
        names,
        identification,
        vault,
        log: Arc::clone(&log),
        ledger,
        status,
        controller: Arc::clone(&controller),
    };
    let still_valid = unix_seconds().saturating_sub(wire::signature::SKEW_SECONDS);
    let issuer = Arc::new(Issuer::new(setup, recovered.recent_nonces(still_valid)));

    let tasks = Tasks {
        log,
        checkpointer,
        controller: Arc::clone(&controller),
        issuer: Arc::clone(&issuer),
    };
    Parts {
        controller,
        issuer,
        snapshots,
        acks,
        tasks,
    }
}

#[cfg(test)]
::hsm::enable_test_server!();

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests;
