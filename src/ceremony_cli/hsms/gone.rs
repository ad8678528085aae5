//! `dta hsm gone`: declares that a removed HSM will never return.

use std::path::PathBuf;

use ceremony::room::{Needed, console, screens};

use super::papers::say_destroyed;
use crate::cli::socket::SocketArgs;
use crate::operator::{HsmGoneReply, Op};
use crate::term::{CliError, CliResult, Exit, print_json};

/// Say that an HSM that was removed is there no more.
///
/// For one that was burnt, crushed or lost before anybody reached it, so that its seal keys were never seen to be destroyed. It is
/// looked for once more, and if it answers, they are destroyed instead; if nobody can tell whether it is there, that is refused.
/// Otherwise the log keeps who declared it gone, and `dta status` says no longer that they are owed. Nothing is destroyed by that:
/// whoever finds the HSM opens an old copy of the disk with M shares of then.
///
/// Asks for the serial number again; where there is no terminal, --yes names it.
#[derive(Debug, clap::Args)]
#[command(after_help = "Example: dta hsm gone 7f3a9b2c --yes 7f3a9b2c")]
pub(crate) struct GoneArgs {
    /// Its serial number, as in `dta status`.
    serial: String,
    /// The serial number once more: nobody is asked.
    #[arg(long, value_name = "SERIAL")]
    yes: Option<String>,
    /// The socket of a `dta hsm` where it might still answer, beside `other_hsm_sockets`.
    #[arg(long, value_name = "SOCKET")]
    hsm_socket: Option<PathBuf>,
    #[command(flatten)]
    socket: SocketArgs,
    /// Print one JSON object.
    #[arg(long)]
    json: bool,
}

pub(super) fn run(args: &GoneArgs) -> CliResult {
    let typed = match &args.yes {
        Some(yes) => Some(yes.clone()),
        None => ask(&args.serial)?,
    };
    if typed.as_deref() != Some(&args.serial) {
        let message = format!(
            "HSM {} is to be given up, and nobody has confirmed it",
            args.serial
        );
        let remedy = "type its serial number when asked, or pass it a second time with --yes";
        return Err(CliError::new(Exit::Refused, message).with_remedy(Some(remedy)));
    }
    let socket = args.hsm_socket.as_ref();
    let reply: HsmGoneReply = args.socket.call(Op::HsmGone {
        serial: args.serial.clone(),
        socket: socket.map(|socket| socket.display().to_string()),
    })?;
    if args.json {
        return print_json(&reply);
    }
    say_destroyed(&reply.destroyed);
    for key in &reply.given_up {
        let line = format!(
            "HSM {} is declared gone. Its seal key {key} was not seen to be destroyed: destroy every copy of the disk from before \
             it was removed, and if the HSM is found, initialise it with its vendor's tool.",
            reply.hsm
        );
        screens::print_wrapped("", &line);
    }
    if !reply.given_up.is_empty() {
        match reply.tried.is_empty() {
            true => println!("It was looked for nowhere: no socket is named."),
            false => println!("It was looked for here:"),
        }
        for found in &reply.tried {
            screens::print_wrapped("  ", found);
        }
    }
    Ok(())
}

/// Says what it means and has the serial number typed once more; nothing where nobody can be asked.
fn ask(serial: &str) -> CliResult<Option<String>> {
    if !console::can_ask() {
        return Ok(None);
    }
    console::print_complaint(
        "",
        &format!(
            "Nobody will wait for HSM {serial} any longer, and nothing is destroyed by that: whoever finds it opens a copy of the \
             disk from before with M shares of then."
        ),
    );
    let typed = console::ask(
        "Type its serial number to declare it gone: ",
        Needed::CONSENT,
    )?;
    Ok(Some(typed))
}
