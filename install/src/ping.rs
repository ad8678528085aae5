//! `dta ping`: checks that a process answers. Supervisors use it to decide on restarts, so a sealed authority counts as
//! alive.

use std::fmt::Display;
use std::io::{self, Read, Write};
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr, TcpStream, ToSocketAddrs};
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::time::Duration;

use base::Result;
use cli_support::operator_client::OperatorSocketArgs;
use cli_support::{BY_PATH_HEADING, Instance, InstanceArgs, InstanceKind, ServerRole, output};
use login_server::{portal, verifier};
use server_support::config::load;

use base::error::failed;
use server_support::process::run_blocking;

use crate::steps::START_WITH_VARIABLE;

const PING_TIMEOUT: Duration = Duration::from_secs(3);

/// Check that a process on this machine responds, even if the D-TA is sealed.
#[derive(Debug, clap::Args)]
#[command(after_help = "Example: dta ping proxy --instance east")]
pub struct PingArgs {
    /// The process to check.
    #[arg(value_enum)]
    role: ServerRole,
    #[command(flatten)]
    instance: InstanceArgs,
    /// The process's configuration file.
    #[arg(long, value_name = "FILE", conflicts_with_all = ["InstanceArgs", "root"], help_heading = BY_PATH_HEADING)]
    config: Option<PathBuf>,
}

/// Unless a flag says otherwise, the file that the process itself reads by default comes first.
fn find_config(role: ServerRole, args: &InstanceArgs) -> Result<PathBuf> {
    let is_login = InstanceKind::Login.roles().contains(&role);
    let usual = Instance::at(if is_login { "login" } else { "" }, &args.root);

    let is_candidate = |instance: &Instance| instance.has_role(role);
    let all = Instance::candidates(&args.root).unwrap_or_default();
    if args.name.is_none() && (is_candidate(&usual) || !all.iter().any(is_candidate)) {
        return Ok(usual.config_file(role));
    }
    Ok(args.find_among("instance", is_candidate)?.config_file(role))
}

pub fn ping(args: &PingArgs) -> Result {
    let role = args.role;
    let path = match &args.config {
        Some(file) => file.clone(),
        None => find_config(role, &args.instance)?,
    };

    match role {
        ServerRole::Hsm => drop(
            hsm::Config::read(&path).and_then(|config| hsm::HsmClient::connect(&config.socket))?,
        ),
        ServerRole::Authority => drop(
            OperatorSocketArgs::from_path(load::<authority::Config>(&path)?.operator_socket)
                .status()?,
        ),
        ServerRole::Verifier => {
            let socket = verifier::Config::read(&path)?.operator_socket;
            probe(role, socket.display(), run_blocking(connect_unix(&socket))?)?;
        }
        ServerRole::Portal => probe_tcp(role, portal::Config::read(&path)?.listen)?,
        ServerRole::Console => probe_tcp(role, login_console::Config::read(&path)?.listen)?,
        ServerRole::Proxy => probe_tcp(role, load::<proxy::Config>(&path)?.listen)?,
    }

    output::print(&serde_json::json!({ "alive": true }), |_| {
        println!("dta {role} is responding")
    })
}

/// Where a command reaches the `role` that has bound `listen`. Under Compose, the two are in different networks, and a
/// variable has the address. `None` if this command has no way there.
pub(crate) fn listener_address(role: ServerRole, listen: SocketAddr) -> Option<Result<SocketAddr>> {
    let variable = format!("DTA_{}_ADDRESS", role.name().to_uppercase());
    if let Ok(name) = std::env::var(&variable) {
        // The name of a stopped container has no address.
        let found = name.to_socket_addrs().ok().and_then(|mut all| all.next());
        return Some(found.ok_or_else(|| {
            failed(format!(
                "no {role} answers on {name:?}: cannot resolve that HOST:PORT of {variable}"
            ))
        }));
    }
    std::env::var_os(START_WITH_VARIABLE)
        .is_none()
        .then_some(Ok(listen))
}

pub(crate) fn probe_tcp(role: ServerRole, address: SocketAddr) -> Result {
    probe(role, address, connect_tcp(address))
}

/// The kernel accepts connections even for a frozen process. Only a live one rejects input that is neither TLS nor HTTP.
fn probe(role: ServerRole, address: impl Display, stream: io::Result<impl Read + Write>) -> Result {
    let answer = stream.and_then(|mut stream| {
        stream.write_all(b"ping\n")?;
        stream.read(&mut [0])
    });

    answer.map(drop).map_err(|error| {
        let remedy = match error.kind() {
            io::ErrorKind::PermissionDenied => format!("run this as root or as the {role}'s user"),
            _ => format!("check the log of `dta {role}`"),
        };
        let cause = match error.kind() {
            io::ErrorKind::WouldBlock => format!("timed out after {} s", PING_TIMEOUT.as_secs()),
            _ => error.to_string(),
        };
        failed(format!("no {role} answers on {address}: {cause}")).remedy_is(remedy)
    })
}

/// Connects to the listener that has bound `address`.
pub(crate) fn connect_tcp(address: SocketAddr) -> io::Result<TcpStream> {
    let connect = |address| TcpStream::connect_timeout(&address, PING_TIMEOUT);
    let stream = match connect(address) {
        // This machine may have no IPv6.
        Err(_) if address.ip() == Ipv6Addr::UNSPECIFIED => {
            connect((Ipv4Addr::LOCALHOST, address.port()).into())
        }
        stream => stream,
    }?;
    stream.set_read_timeout(Some(PING_TIMEOUT))?;
    Ok(stream)
}

/// A blocking `connect` would hang once a frozen process's backlog is full.
async fn connect_unix(path: &Path) -> io::Result<UnixStream> {
    let stream = tokio::net::UnixStream::connect(path).await?.into_std()?;
    stream.set_nonblocking(false)?;
    stream.set_read_timeout(Some(PING_TIMEOUT))?;
    Ok(stream)
}
