//! `dta ping`: checks that a process answers. Supervisors use it to decide on restarts, so a sealed authority counts as
//! alive.

use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::path::PathBuf;
use std::time::Duration;

use super::failed;
use crate::ceremony_cli::hsm_error;
use crate::cli::socket::SocketArgs;
use crate::service::config::load;
use crate::term::{CliResult, print_json};
use crate::{authority, proxy};

const PATIENCE: Duration = Duration::from_secs(3);

/// Check that a process on this machine answers, sealed or not.
#[derive(Debug, clap::Args)]
#[command(after_help = "Example: dta ping proxy --config /etc/dta/east/proxy.toml")]
pub(crate) struct PingArgs {
    /// The process to check.
    #[arg(value_parser = ["hsm", "authority", "proxy"])]
    role: String,
    /// Its configuration file; by default /etc/dta/ROLE.toml.
    #[arg(long, value_name = "FILE")]
    config: Option<PathBuf>,
    /// Print one JSON object.
    #[arg(long)]
    json: bool,
}

pub(crate) fn ping(PingArgs { role, config, json }: &PingArgs) -> CliResult {
    let path = config
        .clone()
        .unwrap_or_else(|| format!("/etc/dta/{role}.toml").into());
    match role.as_str() {
        "hsm" => drop(
            hsm::Config::read(&path)
                .and_then(|config| hsm::HsmClient::connect(&config.socket))
                .map_err(hsm_error)?,
        ),
        "authority" => drop(
            SocketArgs {
                socket: load::<authority::Config>(&path)?.operator_socket,
            }
            .status()?,
        ),
        _ => {
            let address = load::<proxy::Config>(&path)?.listen;
            knock(address).map_err(|error| {
                failed(format!("no proxy answers on {address}: {error}"))
                    .with_remedy(Some("check the log of `dta proxy`"))
            })?;
        }
    }
    if *json {
        return print_json(&serde_json::json!({ "alive": true }));
    }
    println!("dta {role} answers");
    Ok(())
}

/// The kernel accepts connections even for a frozen process. Only a live one rejects input that is not TLS.
fn knock(address: SocketAddr) -> std::io::Result<()> {
    let mut stream = TcpStream::connect_timeout(&address, PATIENCE)?;
    stream.set_read_timeout(Some(PATIENCE))?;
    stream.write_all(b"ping\n")?;
    stream.read(&mut [0]).map(drop)
}
