//! `dta hsm reclaim`: asks root, and has a running or a stopped authority take its HSMs back.

use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};

use audit::Operator;
use base::{Error, Exit, Result};
use ceremony::cli::{STATE_ENTRIES, spawn_hsm};
use cli_support::Kind;
use cli_support::consent::confirm;
use cli_support::console::{self, print_complaint, print_wrapped};
use cli_support::output::{is_json, print_json};
use cli_support::socket::{SocketArgs, login_uid};
use hsm::{HsmClient, HsmError};
use operator_protocol::operator::{HsmReclaimed, Op};
use server_support::owner::GiveBack;

/// Take the HSMs back after another machine has taken them.
///
/// Run it as root on the machine that customers use, after a practice restore was unlocked or a recovery was repeated
/// elsewhere. Stop the other machine first, and keep its files: the HSMs refuse it from now on. Never run it on a machine
/// that was put back to an older snapshot.
///
/// The authority must be unlocked, or else stopped. No key is destroyed, and the audit log records the command.
#[derive(Debug, clap::Args)]
#[command(after_help = "Example: dta hsm reclaim --site east")]
pub struct ReclaimArgs {
    /// Do not ask.
    #[arg(long)]
    yes: bool,
    #[command(flatten)]
    socket: SocketArgs,
    /// The authority's configuration file.
    #[arg(long, value_name = "FILE", conflicts_with_all = ["SiteArgs", "root", "socket"], help_heading = cli_support::BY_PATH)]
    config: Option<PathBuf>,
}

pub fn reclaim(args: &ReclaimArgs) -> Result {
    let socket = match &args.config {
        Some(file) => server_support::config::load::<authority::Config>(file)?.operator_socket,
        None => args.socket.path()?,
    };
    let is_running = UnixStream::connect(&socket).is_ok();
    let socket = SocketArgs::at(socket);
    let stopped = match &args.config {
        _ if is_running => None,
        Some(file) => Some(file.clone()),
        None if args.socket.by_path().is_none() => {
            Some(args.socket.site.find(Kind::Dta)?.config("authority"))
        }
        None => socket.laid_out()?.map(|site| site.config("authority")),
    };

    console::before_a_question(!args.yes);
    print_complaint(
        "",
        "The HSMs will refuse every other machine of this D-TA. Customers and keys that exist only there go out of \
         service. Stop that machine first, and keep its files.",
    );
    confirm(
        args.yes,
        "Do customers use this machine, and is it no older snapshot?",
        "find out which machine customers use (docs/guide/site/practice.md)",
    )?;

    let reclaimed = match &stopped {
        Some(file) => reclaim_stopped(file)?,
        None => socket.call(Op::HsmReclaim {})?,
    };
    if is_json() {
        print_json(&reclaimed)?;
    } else {
        for hsm in &reclaimed.hsms {
            console::say(&format!("HSM {hsm} belongs to this machine."));
        }
        print_wrapped("Next: ", &next_step(&socket, stopped.is_some()));
    }

    if reclaimed.left.is_empty() {
        return Ok(());
    }
    Err(Error::new(Exit::Hsm, reclaimed.left.join("; "))
        .remedy_is("start that HSM's `dta hsm`, and run the same command again"))
}

fn reclaim_stopped(file: &Path) -> Result<HsmReclaimed> {
    let mut config: authority::Config = server_support::config::load(file)?;
    let _state = GiveBack::of(&config.state_dir, &STATE_ENTRIES);

    // The HSM's process has often stopped with the authority.
    let hsm_config = match cli_support::Site::configured_by(file) {
        Some(site) => site.active_hsm_instance().config("hsm"),
        None => file.with_file_name("hsm.toml"),
    };
    let child = match HsmClient::connect(&config.hsm_socket) {
        Err(HsmError::NotRunning { .. }) if hsm_config.exists() => Some(spawn_hsm(&hsm_config)?),
        _ => None,
    };
    if let Some(child) = &child {
        let configured =
            std::mem::replace(&mut config.hsm_socket, child.client().socket().to_owned());
        config.other_hsm_sockets.push(configured);
    }

    let operator = Operator {
        uid: rustix::process::geteuid().as_raw(),
        claimed_login_uid: login_uid(),
    };
    authority::reclaim_stopped(&config, operator)
}

fn next_step(socket: &SocketArgs, is_stopped: bool) -> String {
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
