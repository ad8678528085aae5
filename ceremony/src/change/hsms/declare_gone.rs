//! `dta hsm gone`: declares that a removed HSM will never return.

use std::path::PathBuf;

use base::{Error, ExitKind, Result};
use cli_support::confirmation::Question;
use cli_support::operator_client::OperatorSocketArgs;
use cli_support::output::{is_json, print_json};
use cli_support::terminal_io::{self, print_wrapped};
use operator_protocol::operator::{HsmGoneReply, OperatorOp};

use super::outputs::warn_reshare_needed;
use crate::change::outputs::print_destroyed;

/// Declare that a removed HSM is permanently lost.
///
/// Use this for an HSM that was burnt, crushed or lost before anybody could confirm that its seal keys were destroyed.
/// The authority looks for it once more. If the HSM answers, the keys are destroyed instead. If the authority cannot
/// tell whether it is there, the command is refused.
///
/// Otherwise the log records who declared it gone, and `dta status` no longer lists its keys as pending destruction.
/// This destroys nothing: anyone who finds the HSM can still decrypt an old copy of the disk with M shares from that
/// time.
///
/// It asks you to retype the serial number. Without a terminal, pass the number to --yes.
#[derive(Debug, clap::Args)]
#[command(after_help = "Example: dta hsm gone 7f3a9b2c --yes 7f3a9b2c")]
pub struct DeclareHsmGoneArgs {
    /// The HSM's serial number, as in `dta status`.
    serial: String,
    /// Repeat the serial number here to skip the prompt.
    #[arg(long, value_name = "SERIAL")]
    yes: Option<String>,
    /// The socket of another `dta hsm` process on which to look for the HSM, in addition to `other_hsm_sockets`.
    #[arg(long, value_name = "SOCKET")]
    hsm_socket: Option<PathBuf>,
    #[command(flatten)]
    socket: OperatorSocketArgs,
}

pub(super) fn run(args: &DeclareHsmGoneArgs) -> Result {
    let typed = match &args.yes {
        Some(yes) => yes.clone(),
        None => confirm_serial(&args.serial)?,
    };
    if typed != args.serial {
        let message = format!("you have not confirmed that HSM {} is gone", args.serial);
        let remedy = "type its serial number when asked, or pass it a second time with --yes";
        return Err(Error::new(ExitKind::Refused, message).remedy_is(remedy));
    }

    let socket = args.hsm_socket.as_ref();
    let reply: HsmGoneReply = args.socket.call(OperatorOp::HsmGone {
        serial: args.serial.clone(),
        socket: socket.map(|socket| socket.display().to_string()),
    })?;

    if is_json() {
        print_json(&reply)?;
    } else {
        print_outcome(&reply);
    }
    if !reply.given_up.is_empty() || !reply.destroyed.is_empty() {
        warn_reshare_needed();
    }
    Ok(())
}

fn print_outcome(reply: &HsmGoneReply) {
    print_destroyed(&reply.destroyed);
    // Only a spare that is not removed yet has no key pending destruction.
    if reply.given_up.is_empty() && reply.destroyed.is_empty() {
        let next = format!(
            "remove HSM {} with `dta hsm remove`, and reshare at once. Until then, do not restart or lock the \
             authority, and keep every earlier backup.",
            reply.hsm
        );
        print_wrapped("Next: ", &next);
    }

    for key in &reply.given_up {
        let line = format!(
            "HSM {} is declared gone. Nobody could confirm that its seal key {key} was destroyed. Destroy every \
             copy of the disk from before its removal. If the HSM is found, initialise it with the vendor's tool.",
            reply.hsm
        );
        print_wrapped("", &line);
    }

    if !reply.given_up.is_empty() {
        match reply.tried.is_empty() {
            true => {
                println!("The authority did not look for the HSM, because no socket was specified.")
            }
            false => println!("The authority looked for the HSM here:"),
        }
        for found in &reply.tried {
            print_wrapped("  ", found);
        }
    }
}

/// Explains the consequences and asks for the serial number again.
fn confirm_serial(serial: &str) -> Result<String> {
    terminal_io::print_diagnostic(
        "",
        &format!(
            "The D-TA will stop waiting for HSM {serial}. This destroys nothing: anyone who finds the HSM can \
             decrypt an old copy of the disk with M shares from that time."
        ),
    );

    Question::DeclareHsmGone.ask_for_name("Type its serial number to declare it gone: ")
}
