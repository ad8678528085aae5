//! `dta ping`: checks that a process answers. Supervisors use it to decide on restarts, so a sealed authority counts as
//! alive.

use std::fmt::Display;
use std::io::{self, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::time::Duration;

use base::Result;
use login_server::{portal, verifier};
use service::config::load;
use site::output::{is_json, print_json};
use site::socket::SocketArgs;

use base::error::failed;
use service::process::wait;

const PATIENCE: Duration = Duration::from_secs(3);

/// Check that a process on this machine answers, sealed or not.
#[derive(Debug, clap::Args)]
#[command(after_help = "Example: dta ping proxy --config /etc/dta/east/proxy.toml")]
pub struct PingArgs {
    /// The process to check.
    #[arg(value_parser = ["hsm", "authority", "proxy", "verifier", "portal", "console"])]
    role: String,
    /// Its configuration file; by default the one that the process itself reads.
    #[arg(long, value_name = "FILE")]
    config: Option<PathBuf>,
}

pub fn ping(PingArgs { role, config }: &PingArgs) -> Result {
    let path = config.clone().unwrap_or_else(|| match role.as_str() {
        "verifier" | "portal" | "console" => format!("/etc/dta/login/{role}.toml").into(),
        _ => format!("/etc/dta/{role}.toml").into(),
    });
    match role.as_str() {
        "hsm" => drop(
            hsm::Config::read(&path).and_then(|config| hsm::HsmClient::connect(&config.socket))?,
        ),
        "authority" => {
            drop(SocketArgs::at(load::<authority::Config>(&path)?.operator_socket).status()?)
        }
        "verifier" => {
            let socket = verifier::Config::read(&path)?.operator_socket;
            knock(role, socket.display(), wait(connect_unix(&socket))?)?;
        }
        "portal" => knock_at(role, portal::Config::read(&path)?.listen)?,
        "console" => knock_at(role, login_console::Config::read(&path)?.listen)?,
        _ => knock_at(role, load::<proxy::Config>(&path)?.listen)?,
    }
    if is_json() {
        return print_json(&serde_json::json!({ "alive": true }));
    }
    println!("dta {role} answers");
    Ok(())
}

pub(crate) fn knock_at(role: &str, address: SocketAddr) -> Result {
    knock(role, address, connect_tcp(address))
}

/// The kernel accepts connections even for a frozen process. Only a live one rejects input that is neither TLS nor HTTP.
fn knock(role: &str, place: impl Display, stream: io::Result<impl Read + Write>) -> Result {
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
            io::ErrorKind::WouldBlock => format!("it was silent for {} s", PATIENCE.as_secs()),
            _ => error.to_string(),
        };
        failed(format!("no {role} answers on {place}: {cause}")).remedy_is(remedy)
    })
}

fn connect_tcp(address: SocketAddr) -> io::Result<TcpStream> {
    let stream = TcpStream::connect_timeout(&address, PATIENCE)?;
    stream.set_read_timeout(Some(PATIENCE))?;
    Ok(stream)
}

/// A blocking `connect` would hang once a frozen process's backlog is full.
async fn connect_unix(path: &Path) -> io::Result<UnixStream> {
    let stream = tokio::net::UnixStream::connect(path).await?.into_std()?;
    stream.set_nonblocking(false)?;
    stream.set_read_timeout(Some(PATIENCE))?;
    Ok(stream)
}
