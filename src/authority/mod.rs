//! The process `dta authority`: holds the master secrets while unlocked, and issues.
//!
//! | file | what |
//! |---|---|
//! | `start` | what must agree on the disk before anything else |
//! | `phase`, `vault`, `keyring` | the states as types; what is open, and who may borrow it |
//! | `operator`, `desk`, `shares`, `unlock`, `customers`, `rotate`, `pins` | the operator socket and what is done there |
//! | `reshare`, `retire`, `owed` | new holders for this D-TA, the end of old seal keys, and those that are still to be destroyed |
//! | `backup` | the whole state in one file |
//! | `drill`, `drill_book` | proof that a set opens a backup, and when it is due |
//! | `link`, `remote`, `issuer`, `decide`, `issue`, `permits`, `bulk`, `reply` | the proxies' sockets, and one request from arrival to reply |
//! | `replay`, `window` | pure rules |
//! | `token`, `node`, `other_hsms`, `notary`, `status`, `upkeep` | the HSM and the further ones, checkpoints, `dta status`, and what happens by the clock |
//!
//! It speaks to nobody but operators on its own machine and proxies, loads no vendor code, and writes no
//! secret anywhere but sealed into the state directory.

mod backlog;
mod backup;
mod bulk;
mod carried;
mod config;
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
mod late_refusal;
mod ledger;
mod link;
mod log_key;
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

use base::time::unix_seconds;
use tokio::sync::watch;
use wire::api::AuthorityIdHex;

pub(crate) use self::config::Config;
use self::decide::Names;
use self::desk::{Desk, Equipment};
use self::issuer::{Identification, Issuer, Setup};
use self::link::Proxies;
use self::notary::Notary;
use self::operator::OperatorSocket;
use self::other_hsms::OtherHsms;
use self::seen::Seen;
use self::start::Found;
use self::status::StatusSource;
use self::token::Token;
use self::upkeep::Upkeep;
use self::vault::Vault;
use crate::service::link::Snapshot;
use crate::service::process::{self, Shutdown};
use crate::service::unix::{AllowedUsers, BoundSocket};
use crate::term::{CliError, CliResult, Exit};

/// `dta authority`
#[derive(Debug, clap::Args)]
#[command(after_help = "Example: dta authority --config /etc/dta/authority.toml")]
pub(crate) struct AuthorityArgs {
    /// The configuration file.
    #[arg(long, value_name = "FILE", default_value = "/etc/dta/authority.toml")]
    pub(crate) config: PathBuf,
}

/// Runs the process until it is told to stop.
pub(crate) fn run(args: AuthorityArgs) -> CliResult {
    process::init_logs();
    let config: Config = crate::service::config::load(&args.config)?;
    let remote = remote::Setup::configured(&config)?;
    let found = start::open(&config, start::digests(&args.config)?)?;
    let runtime = process::runtime().map_err(|error| CliError::new(Exit::Failed, error))?;
    runtime.block_on(serve(config, remote, found))
}

async fn serve(config: Config, remote: Option<remote::Setup>, found: Found) -> CliResult {
    let shutdown = Shutdown::on_signals().map_err(|error| CliError::new(Exit::Failed, error))?;
    let operator_socket = BoundSocket::bind(&config.operator_socket)?;
    let proxy_socket = BoundSocket::bind(&config.proxy_socket)?;
    let remote = match remote {
        Some(setup) => Some(setup.bind().await?),
        None => None,
    };
    let parts = assemble(&config, found);

    let operators = OperatorSocket {
        desk: Arc::clone(&parts.desk),
        status: Arc::clone(&parts.status),
        users: AllowedUsers::own_and(&config.operator_users),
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
            tracing::error!(%error, "a task failed within");
        }
    }
    let upkeep = parts.upkeep;
    if let Err(error) = tokio::task::spawn_blocking(move || upkeep.finish()).await {
        tracing::error!(%error, "the end failed within");
    }
    tracing::info!("stopped");
    Ok(())
}

/// Everything that runs, put together.
struct Parts {
    desk: Arc<Desk>,
    status: Arc<StatusSource>,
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
        max_unsigned: config.unsigned_time(),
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
        status,
        issuer,
        snapshots,
        seen,
        upkeep,
    }
}
