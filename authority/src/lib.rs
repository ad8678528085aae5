//! The authority, as `dta-authority` or `dta authority`: holds the master secrets while unlocked, and issues shares and permits.
//!
//! | module | what |
//! |---|---|
//! | `startup` | checks the disk before any socket is opened |
//! | `serve` | the sockets for proxies and operators, metrics, and periodic tasks |
//! | `issue` | one customer's request, from admission to the signed reply |
//! | `controller` | runs the operations below one at a time; the only writer of the state directory |
//! | `unlock` | sessions, shares, drills, and the secrets while unlocked |
//! | `registry` | customers, their keys, policies and revocations; backups |
//! | `change` | a reshare, or a change of HSMs |
//! | `splits` | this D-TA as a member of a customer's split |
//! | `hsm` | the tokens, who owns them, and the checkpoints that they sign |
//! | `hsm_reclaim` | takes the tokens back from another machine |
//! | `reload` | the settings that a SIGHUP reads again |
//! | `status` | whether the authority issues, and why not |
//! | `conditions` | which protections have failed while it goes on running |
//! | `config` | the file `authority.toml` |
//! | `log_start` | why this log replaced an earlier one |
//! | `problems` | turns errors into problems for operators and customers |
//!
//! The authority talks only to local operators, to proxies and to `dta hsm`, and loads no vendor code. It writes
//! secrets only to the state directory, and only encrypted. It may use only libraries in `crates/`, and none that
//! reaches a terminal, a holder's key file or the login service.
#![forbid(unsafe_code)]
// A failure that is ignored needs a reason.
#![cfg_attr(
    not(test),
    warn(
        clippy::let_underscore_must_use,
        clippy::unused_result_ok,
        clippy::allow_attributes_without_reason
    )
)]

mod change;
mod conditions;
mod config;
mod controller;
mod hsm;
mod hsm_reclaim;
mod issue;
mod log_start;
mod problems;
mod registry;
mod reload;
mod serve;
mod splits;
mod startup;
mod status;
#[cfg(test)]
mod testing;
mod unlock;

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use base::time::unix_seconds;
use base::{Error, ExitKind, Result};
use operator_protocol::log_names::AUDIT_DIR;
use server_support::backup_stamps::InstanceBackups;
use server_support::certificates::ConfiguredCertificate;
use server_support::config::LoopbackAddr;
use server_support::config_reload::ServerConfigFile;
use server_support::file_ownership::refuse_root_in;
use server_support::monitoring::{self, SerialScraper};
use server_support::process::{self, ShutdownSignal};
use server_support::proxy_link::RegistrySnapshot;
use server_support::tcp_listeners::InheritedListeners;
use server_support::unix_socket::{AllowedUsers, BoundSocket};
use tokio::sync::watch;
use wire::api::AuthorityIdHex;

use self::controller::{Controller, ControllerComponents};
use self::hsm::checkpointer::Checkpointer;
use self::hsm::other_hsms::OtherHsms;
use self::hsm::ownership::HsmOwner;
use self::hsm::probe::ExpectedHsmState;
use self::hsm::token::NodeHsm;
use self::issue::decide::AuthorityNames;
use self::issue::issuer::{AuthorityDetails, IssuerComponents, ShareIssuer};
use self::registry::proxy_acks::ProxyAcks;
use self::reload::AuthorityReloader;
use self::serve::metrics::AuthorityMetrics;
use self::serve::operator_socket::OperatorServer;
use self::serve::periodic_tasks::PeriodicTasks;
use self::serve::proxy_link::ProxyLinkServer;
use self::startup::StartupState;
use self::status::StatusTracker;
use self::unlock::vault::KeyringVault;

pub use self::config::Config;
pub use self::hsm_reclaim::reclaim_stopped;
pub use self::serve::metrics::NEEDED_FILES;
pub use self::startup::{sha256_of, sha256_of_file};

/// Runs the process until it is asked to stop.
pub fn run(file: PathBuf) -> Result {
    let inherited = InheritedListeners::take();
    let (hangup, hangups) = watch::channel(());
    process::init_server(move || hangup.send_replace(()))?;

    let (file, mut config) = ServerConfigFile::<Config>::open(file)?;
    config.backups = InstanceBackups::of(file.path(), "dta");
    refuse_root_in(&config.state_dir)?;
    process::check_file_limit(NEEDED_FILES);
    state::check_memory_locking(1).map_err(|error| {
        let remedy = error.remedy();
        Error::new(ExitKind::Failed, error).remedy_is(remedy)
    })?;

    let remote = serve::remote_proxies::RemoteProxySettings::from_config(&config)?;
    let startup = startup::open(&config, startup::digests(file.hash_at_start())?)?;
    let reloader = AuthorityReloader::new(file, hangups);

    let runtime = process::lean_runtime().map_err(|error| Error::new(ExitKind::Failed, error))?;
    let served = runtime.block_on(serve(config, remote, startup, inherited, reloader));
    // A thread may still be waiting for a hanging disk.
    runtime.shutdown_timeout(Duration::from_secs(5));
    served
}

/// Reads the TLS files of the link to remote proxies, as at startup.
pub fn certificates(config: &Config) -> Result<Vec<ConfiguredCertificate>> {
    Ok(
        serve::remote_proxies::RemoteProxySettings::from_config(config)?
            .map(|setup| setup.tls.certificates())
            .unwrap_or_default(),
    )
}

async fn serve(
    config: Config,
    remote: Option<serve::remote_proxies::RemoteProxySettings>,
    startup: StartupState,
    inherited: InheritedListeners,
    reloader: AuthorityReloader,
) -> Result {
    let shutdown =
        ShutdownSignal::on_signals().map_err(|error| Error::new(ExitKind::Failed, error))?;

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

    let components = assemble(&config, startup);
    let status = components.issuer.status();
    status.conditions.watch_config(&reloader.file);
    let metrics = Arc::new(AuthorityMetrics::new(
        &config,
        Arc::clone(&components.issuer),
        link,
        Arc::clone(&reloader.file),
    ));
    tokio::spawn(reloader.run(Arc::clone(&components.controller)));
    tokio::spawn(monitoring::serve(
        inherited,
        config.monitor_listen.map(LoopbackAddr::get),
        Arc::clone(&metrics),
    ));

    let operators = OperatorServer {
        controller: Arc::clone(&components.controller),
        issuer: Arc::clone(&components.issuer),
        users: AllowedUsers::with_own_user(
            &[&config.operator_users[..], &config.monitor_users].concat(),
        ),
        operators: AllowedUsers::with_own_user(&config.operator_users),
    };
    let proxies = ProxyLinkServer {
        issuer: Arc::clone(&components.issuer),
        snapshots: components.snapshots,
        acks: components.acks,
        metrics: SerialScraper::new(metrics),
        shutdown: shutdown.clone(),
    };
    let proxy_users = AllowedUsers::with_own_user(&config.proxy_users);

    let tasks = tokio::spawn(components.tasks.clone().run(shutdown.clone()));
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

    let tasks = components.tasks;
    if let Err(error) = tokio::task::spawn_blocking(move || tasks.finish()).await {
        tracing::error!(%error, "the cleanup at the end of the run failed with an internal error");
    }

    tracing::info!("stopped");
    Ok(())
}

/// The components of a running authority.
struct AuthorityComponents {
    controller: Arc<Controller>,
    issuer: Arc<ShareIssuer>,
    snapshots: watch::Receiver<Arc<RegistrySnapshot>>,
    acks: Arc<ProxyAcks>,
    tasks: PeriodicTasks,
}

fn assemble(config: &Config, startup: StartupState) -> AuthorityComponents {
    let StartupState {
        state,
        log,
        recovered,
        unlogged,
        compared,
        restore,
        node,
        digests,
        usage,
        drills,
        keys,
        plans,
        revocations,
        last_backup,
        backups,
        orders,
    } = startup;

    let chain = state.chain().clone();
    let authority_id = chain.authority_id().to_string();
    let token = || NodeHsm::new(&config.hsm_socket, &node);
    let short_timeout_token = || NodeHsm::with_short_timeouts(&config.hsm_socket, &node);
    let vault = Arc::new(KeyringVault::default());
    let owner = Arc::new(HsmOwner::new(&config.hsm_socket, &node, &log));

    let hsm_sockets = std::iter::once(&config.hsm_socket).chain(&config.other_hsm_sockets);
    let status = StatusTracker::new(
        ExpectedHsmState::from_state(&state),
        &Vec::from_iter(hsm_sockets.map(PathBuf::as_path)),
        &owner,
        Arc::clone(&log),
        config.max_unsigned_time(),
    );
    let status =
        Arc::new(status.with_startup_state(drills, keys, restore, base::Hex(digests.binary)));
    status.record_backup(last_backup);

    let sealed = RegistrySnapshot {
        authority_id: authority_id.clone(),
        public_authority: config.public_authority.as_str().to_owned(),
        keys: None,
        number: 0,
    };
    let (sender, snapshots) = watch::channel(Arc::new(sealed));
    let acks = Arc::new(ProxyAcks::default());

    let names = AuthorityNames {
        public_authority: config.public_authority.as_str().to_owned(),
        authority_id: AuthorityIdHex::from_bytes(*chain.authority_id().as_bytes()),
        authority_id_hex: authority_id,
    };
    let details = AuthorityDetails {
        name: chain.current().authority.to_string(),
        node: node.clone(),
        log_began: log_start::read_beginning(&config.state_dir.join(AUDIT_DIR)),
    };

    let checkpointer = Checkpointer::new(
        Arc::clone(&log),
        Arc::clone(&status),
        token(),
        short_timeout_token(),
        compared,
    );
    let checkpointer = Arc::new(checkpointer);

    let controller = Controller::new(
        ControllerComponents {
            token: token(),
            owner,
            checkpointer: Arc::clone(&checkpointer),
            other_hsms: OtherHsms::new(&config.other_hsm_sockets),
            node: node.clone(),
            log: Arc::clone(&log),
            vault: Arc::clone(&vault),
            usage: Arc::clone(&usage),
            plans,
            backups,
            backup_folder: config.backups.clone(),
            split_orders: orders,
            status: Arc::clone(&status),
            snapshots: sender,
            acks: Arc::clone(&acks),
            public_authority: config.public_authority.as_str().to_owned(),
            deferred: Default::default(),
            session_lifetime: config.session_lifetime().into(),
            digests: digests.into(),
        },
        state,
        unlogged,
    );
    let controller = Arc::new(controller.with_revocation_tracker(revocations));

    let setup = IssuerComponents {
        names,
        details,
        vault,
        log: Arc::clone(&log),
        usage,
        status,
        controller: Arc::clone(&controller),
    };
    let still_valid = unix_seconds().saturating_sub(wire::signature::SKEW_SECONDS);
    let issuer = Arc::new(ShareIssuer::new(
        setup,
        recovered.recent_nonces(still_valid),
    ));

    let tasks = PeriodicTasks {
        log,
        checkpointer,
        controller: Arc::clone(&controller),
        issuer: Arc::clone(&issuer),
    };
    AuthorityComponents {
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
mod tests;
