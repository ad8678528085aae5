//! `dta hsm reclaim`: asks root, and has a running or a stopped authority take its HSMs back.

use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};

use audit::OperatorIdentity;
use base::{Error, ExitKind, Result};
use ceremony::cli::{STATE_ENTRIES, spawn_hsm};
use cli_support::confirmation::{Question, confirm};
use cli_support::operator_client::{OperatorSocketArgs, login_uid};
use cli_support::output::{is_json, print_json};
use cli_support::terminal_io::{self, print_diagnostic, print_wrapped};
use cli_support::{Instance, InstanceKind, ServerRole};
use hsm::{HsmClient, HsmError};
use operator_protocol::operator::{HsmOwnershipReclaimReply, OperatorOp};
use server_support::file_ownership::ChownOnDrop;

/// Reassign the HSMs to this machine after another machine has claimed them.
///
/// Run it as root on the machine that customers use, after a practice restore was unlocked or a recovery was repeated
/// elsewhere. Stop the other machine first, and keep its files: the HSMs refuse it from now on. Never run it on a
/// machine that was rolled back to an older snapshot.
///
/// The authority must be unlocked, or else stopped. No key is destroyed, and the audit log records the command.
#[derive(Debug, clap::Args)]
#[command(after_help = "Example: dta hsm reclaim --instance east")]
pub struct HsmReclaimArgs {
    /// Do not ask for confirmation.
    #[arg(long)]
    yes: bool,
    #[command(flatten)]
    socket: OperatorSocketArgs,
    /// The authority's configuration file.
    #[arg(long, value_name = "FILE", conflicts_with_all = ["InstanceArgs", "root", "socket"], help_heading = cli_support::BY_PATH_HEADING)]
    config: Option<PathBuf>,
}

pub fn reclaim(args: &HsmReclaimArgs) -> Result {
    let socket = match &args.config {
        Some(file) => server_support::config::load::<authority::Config>(file)?.operator_socket,
        None => args.socket.path()?,
    };
    let is_running = UnixStream::connect(&socket).is_ok();
    let socket = OperatorSocketArgs::from_path(socket);
    let config_of = |instance: Instance| instance.config_file(ServerRole::Authority);
    let stopped = match (&args.config, args.socket.direct_path()) {
        _ if is_running => None,
        (Some(file), _) => Some(file.clone()),
        (None, None) => Some(config_of(args.socket.instance.find(InstanceKind::Dta)?)),
        (None, Some(_)) => socket.instance()?.map(config_of),
    };

    terminal_io::mirror_until_prompt(!args.yes);
    print_diagnostic(
        "",
        "The HSMs will refuse every other machine of this D-TA. Customers and keys that exist only on another \
         machine go out of service. Stop that machine first, and keep its files.",
    );
    confirm(
        args.yes,
        Question::ReclaimHsms,
        "find out which machine customers use (docs/reference/operations/troubleshooting.md)",
    )?;

    let reclaimed = match &stopped {
        Some(file) => reclaim_stopped(file)?,
        None => socket.call(OperatorOp::HsmReclaim {})?,
    };
    if is_json() {
        print_json(&reclaimed)?;
    } else {
        for hsm in &reclaimed.hsms {
            terminal_io::print_line(&format!("HSM {hsm} belongs to this machine."));
        }
        print_wrapped("Next: ", &next_step(&socket, stopped.is_some()));
    }

    if reclaimed.left.is_empty() {
        return Ok(());
    }
    Err(Error::new(ExitKind::Hsm, reclaimed.left.join("; "))
        .remedy_is("start that HSM's `dta hsm`, and run the same command again"))
}

fn reclaim_stopped(file: &Path) -> Result<HsmOwnershipReclaimReply> {
    let mut config: authority::Config = server_support::config::load(file)?;
    let _state = ChownOnDrop::for_entries(&config.state_dir, &STATE_ENTRIES);

    // The HSM's process has often stopped with the authority.
    let hsm_config = match Instance::from_config_file(file) {
        Some(instance) => instance.active_hsm_instance()?.config_file(ServerRole::Hsm),
        None => file.with_file_name("hsm.toml"),
    };
    let child = match HsmClient::connect(&config.hsm_socket) {
        Err(HsmError::NotRunning { .. }) if base::files::exists(&hsm_config)? => {
            Some(spawn_hsm(&hsm_config)?)
        }
        _ => None,
    };
    if let Some(child) = &child {
        let configured =
            std::mem::replace(&mut config.hsm_socket, child.client().socket().to_owned());
        config.other_hsm_sockets.push(configured);
    }

    let operator = OperatorIdentity {
        uid: rustix::process::geteuid().as_raw(),
        claimed_login_uid: login_uid(),
    };
    authority::reclaim_stopped(&config, operator)
}

fn next_step(socket: &OperatorSocketArgs, is_stopped: bool) -> String {
    if is_stopped {
        return "start the authority, have the holders unlock it, and run `dta backup`.".to_owned();
    }

    // The other machine's reshare may have destroyed the seal key.
    match socket
        .status()
        .map(|status| status.hsm_reason.zip(status.hsm_remedy))
    {
        Ok(Some((reason, remedy))) => format!("{reason}. {remedy}."),
        _ => "run `dta backup` and `dta doctor`.".to_owned(),
    }
}
