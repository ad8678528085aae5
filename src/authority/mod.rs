//! The `dta authority` process: holds the master secrets while unlocked, and issues shares and permits.
//!
//! | file | purpose |
//! |---|---|
//! | `start` | consistency checks on the disk at startup |
//! | `phase`, `vault`, `keyring` | the states as types; the unlocked secrets, and access to them |
//! | `operator`, `desk`, `shares`, `unlock`, `customers`, `rotate`, `pins` | the operator socket and its operations |
//! | `reshare`, `retire`, `owed` | new holders, destroying old seal keys, and tracking the keys still to be destroyed |
//! | `backup` | the whole state in one file |
//! | `drill`, `drill_book` | proof that a set opens a backup, and when it is due |
//! | `link`, `lane`, `remote`, `issuer`, `decide`, `issue`, `permits`, `bulk`, `reply` | the proxies' sockets, and one request from arrival to reply |
//! | `replay`, `window` | pure rules |
//! | `token`, `node`, `other_hsms`, `notary`, `status`, `probe`, `metrics`, `upkeep` | the HSMs, checkpoints, `dta status`, and periodic work |
//!
//! The authority talks only to local operators and to proxies, and loads no vendor code. It writes secrets only to the
//! state directory, and only sealed.

mod backlog;
mod backup;
mod bulk;
mod carried;
mod config;
#[cfg(test)]
mod cost_tests;
mod customers;
mod decide;
mod desk;
mod drill;
mod drill_book;
mod holds;
mod hsms;
mod issue;
mod issuer;
mod key_orders;
mod keyring;
mod lane;
mod late_refusal;
mod ledger;
mod link;
mod log_key;
mod metrics;
mod node;
mod notary;
mod operator;
mod other_hsms;
mod owed;
mod permits;
mod phase;
mod pins;
mod plan_book;
mod policy;
mod probe;
mod problems;
mod rates;
mod remote;
mod replay;
mod reply;
mod reshare;
mod retire;
mod revocations;
mod revoke;
mod rotate;
mod seen;
mod shares;
mod start;
mod status;
#[cfg(test)]
mod tamper_tests;
#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod testing;
mod token;
mod unlock;
mod upkeep;
mod vault;
mod window;

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use base::time::unix_seconds;
use tokio::sync::watch;
use wire::api::AuthorityIdHex;

use self::decide::Names;
use self::desk::{Desk, Equipment};
use self::issuer::{Identification, Issuer, Setup};
use self::link::Proxies;
use self::metrics::Metrics;
use self::notary::Notary;
use self::operator::OperatorSocket;
use self::other_hsms::OtherHsms;
use self::seen::Seen;
use self::start::Found;
use self::status::StatusSource;
use self::token::Token;
use self::upkeep::Upkeep;
use self::vault::Vault;
use crate::owner::refuse_root_in;
use crate::service::certificates::Certificate;
use crate::service::config::Loopback;
use crate::service::link::Snapshot;
use crate::service::listen::Inherited;
use crate::service::monitor;
use crate::service::process::{self, Shutdown};
use crate::service::unix::{AllowedUsers, BoundSocket};
use crate::term::{CliError, CliResult, Exit};

pub(crate) use self::config::Config;
pub(crate) use self::metrics::NEEDED_FILES;

/// `dta authority`
#[derive(Debug, clap::Args)]
#[command(after_help = "Example: dta authority --config /etc/dta/authority.toml")]
pub(crate) struct AuthorityArgs {
    /// The configuration file.
    #[arg(long, value_name = "FILE", default_value = "/etc/dta/authority.toml")]
    pub(crate) config: PathBuf,
}

/// Runs the process until it is asked to stop.
pub(crate) fn run(args: AuthorityArgs) -> CliResult {
    let inherited = Inherited::take();
    process::begin(process::carry_on)?;
    let config: Config = crate::service::config::load(&args.config)?;
    refuse_root_in(&config.state_dir)?;
    process::check_file_limit(NEEDED_FILES);
    state::try_locking(1).map_err(|error| {
        let remedy = error.remedy();
        CliError::new(Exit::Failed, error).with_remedy(Some(remedy))
    })?;
    let remote = remote::Setup::configured(&config)?;
    let found = start::open(&config, start::digests(&args.config)?)?;
    let runtime = process::runtime().map_err(|error| CliError::new(Exit::Failed, error))?;
    let served = runtime.block_on(serve(config, remote, found, inherited));
    // A thread may still be waiting for a hanging disk.
    runtime.shutdown_timeout(Duration::from_secs(5));
    served
}

/// Reads the TLS files of the link to remote proxies, as at startup.
pub(crate) fn certificates(config: &Config) -> CliResult<Vec<Certificate>> {
    Ok(remote::Setup::configured(config)?
        .map(|setup| setup.tls.certificates())
        .unwrap_or_default())
}

async fn serve(
    config: Config,
    remote: Option<remote::Setup>,
    found: Found,
    inherited: Inherited,
) -> CliResult {
    let shutdown = Shutdown::on_signals().map_err(|error| CliError::new(Exit::Failed, error))?;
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
        &parts.desk.equipment.node,
        link,
    );
    tokio::spawn(monitor::serve(
        inherited,
        config.monitor_listen.map(Loopback::get),
        metrics,
    ));

    let operators = OperatorSocket {
        desk: Arc::clone(&parts.desk),
        issuer: Arc::clone(&parts.issuer),
        users: AllowedUsers::own_and(&[&config.operator_users[..], &config.monitor_users].concat()),
        operators: AllowedUsers::own_and(&config.operator_users),
    };
    let proxies = Proxies {
        issuer: Arc::clone(&parts.issuer),
        snapshots: parts.snapshots,
        seen: parts.seen,
        shutdown: shutdown.clone(),
    };
    let proxy_users = AllowedUsers::own_and(&config.proxy_users);
    let upkeep = tokio::spawn(parts.upkeep.clone().run(shutdown.clone()));
    let operators = tokio::spawn(operators.serve(operator_socket, shutdown));
    tracing::info!(
        operator_socket = %config.operator_socket.display(),
        proxy_socket = %config.proxy_socket.display(),
        "listening, sealed"
    );
    process::notify_ready();

    proxies.serve(proxy_socket, proxy_users, remote).await;
    process::notify_stopping();
    for task in [upkeep, operators] {
        if let Err(error) = task.await {
            tracing::error!(%error, "a task failed with an internal error");
        }
    }
    let upkeep = parts.upkeep;
    if let Err(error) = tokio::task::spawn_blocking(move || upkeep.finish()).await {
        tracing::error!(%error, "the cleanup at the end of the run failed with an internal error");
    }
    tracing::info!("stopped");
    Ok(())
}

/// The components of a running authority.
struct Parts {
    desk: Arc<Desk>,
    issuer: Arc<Issuer>,
    snapshots: watch::Receiver<Arc<Snapshot>>,
    seen: Arc<Seen>,
    upkeep: Upkeep,
}

fn assemble(config: &Config, found: Found) -> Parts {
    let Found {
        state,
        log,
        recovered,
        unlogged,
        compared,
        node,
        digests,
        ledger,
        drills,
        keys,
        plans,
        revocations,
        last_backup,
    } = found;
    let chain = state.chain().clone();
    let authority_id = chain.authority_id().to_string();
    let token = || Token::new(&config.hsm_socket, &node);
    let impatient = || Token::impatient(&config.hsm_socket, &node);
    let vault = Arc::new(Vault::default());
    let status = StatusSource::new(
        chain.clone(),
        impatient(),
        Arc::clone(&log),
        config.unsigned_time(),
    );
    let status = Arc::new(status.with_books(drills, keys));
    status.note_backup(last_backup);
    let sealed = Snapshot {
        authority_id: authority_id.clone(),
        public_authority: config.public_authority.as_str().to_owned(),
        keys: None,
        number: 0,
    };
    let (sender, snapshots) = watch::channel(Arc::new(sealed));
    let seen = Arc::new(Seen::default());
    let names = Names {
        public_authority: config.public_authority.as_str().to_owned(),
        authority_id: AuthorityIdHex::from_bytes(*chain.authority_id().as_bytes()),
        authority_id_hex: authority_id,
    };
    let identification = Identification {
        name: chain.current().authority.to_string(),
        node: node.clone(),
    };
    let notary = Notary::new(
        Arc::clone(&log),
        Arc::clone(&status),
        token(),
        impatient(),
        compared,
    );
    let notary = Arc::new(notary);
    let desk = Desk::new(
        Equipment {
            token: token(),
            notary: Arc::clone(&notary),
            other_hsms: OtherHsms::new(&config.other_hsm_sockets),
            node: node.clone(),
            log: Arc::clone(&log),
            vault,
            ledger,
            plans,
            status: Arc::clone(&status),
            snapshots: sender,
            seen: Arc::clone(&seen),
            public_authority: config.public_authority.as_str().to_owned(),
            session_time: config.session_time(),
            digests,
        },
        state,
        unlogged,
    );
    let desk = Arc::new(desk.with_revocation_book(revocations));
    let setup = Setup {
        names,
        identification,
        desk: Arc::clone(&desk),
    };
    let still_valid = unix_seconds().saturating_sub(wire::signature::SKEW_SECONDS);
    let issuer = Arc::new(Issuer::new(setup, recovered.recent_nonces(still_valid)));

    let upkeep = Upkeep {
        log,
        notary,
        desk: Arc::clone(&desk),
        issuer: Arc::clone(&issuer),
    };
    Parts {
        desk,
        issuer,
        snapshots,
        seen,
        upkeep,
    }
}
