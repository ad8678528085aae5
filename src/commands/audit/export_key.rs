//! `dta audit export-key`: fetches the log key for an auditor from a running, unlocked authority.

use std::path::PathBuf;

use audit::{LogKey, Origin};
use auditor::{LogKeyFile, MAX_LOG_KEY_FILE};
use base::files::{self, Privacy};
use base::{Error, Exit, Result};
use cli_support::console::{self, Needed};
use cli_support::output::{is_json, print_json};
use cli_support::socket::SocketArgs;
use operator_protocol::operator::{ManifestChainReply, Op};
use quorum::ManifestChain;
use serde_json::json;
use wire::api::AuthorityIdHex;
use wire::sealed::{RecipientKey, ReplyContext, SealedReply};
use zeroize::Zeroizing;

use super::out::as_text;

const NAME: Needed = Needed {
    what: "the name of the D-TA",
    instead: "pass --yes NAME, or run it on a terminal",
};

/// Arguments of `dta audit export-key`.
#[derive(Debug, clap::Args)]
pub(crate) struct ExportKeyArgs {
    /// The file to create, with mode 0600; it must not exist.
    #[arg(long, value_name = "FILE")]
    out: PathBuf,
    /// Confirm the export with the name of the D-TA, as passed to `dta ceremony plan`.
    #[arg(long, value_name = "NAME")]
    yes: Option<String>,
    #[command(flatten)]
    socket: SocketArgs,
}

/// Asks for confirmation, fetches the key and writes it. The authority logs the export.
pub(super) fn export_key(args: ExportKeyArgs) -> Result {
    files::refuse_existing(&args.out)?;

    let reply: ManifestChainReply = args.socket.call(Op::ManifestChain {})?;
    let chain = chain(reply)?;
    let name = chain.current().authority.to_string();
    confirm(&args, &name)?;

    // Test the output file first: an export is logged even if the key cannot be saved.
    files::try_out(&args.out, MAX_LOG_KEY_FILE)?;
    let file = LogKeyFile {
        origin: Origin::of_authority(chain.authority_id().as_bytes()),
        key: ask(&args.socket, *chain.authority_id().as_bytes())?,
    };
    files::create(&args.out, file.to_text().as_bytes(), Privacy::Secret)?;

    if is_json() {
        return print_json(&json!({ "out": as_text(&args.out), "log": file.origin.to_string() }));
    }
    println!("written: {}", args.out.display());
    println!("log:     {}", file.origin);
    println!("logged:  log-key-exported");
    Ok(())
}

/// Fetches the log key, encrypted to a one-time key that is discarded afterwards.
fn ask(socket: &SocketArgs, authority: [u8; 32]) -> Result<LogKey> {
    let failed = |error: &dyn std::fmt::Display| {
        Error::new(
            Exit::Failed,
            format!("the authority sent no log key: {error}"),
        )
    };

    let mut random = Zeroizing::new([0; 32]);
    getrandom::fill(random.as_mut_slice()).map_err(|error| Error::new(Exit::Failed, error))?;
    let own = RecipientKey::derive(&random);
    let recipient = own.public();

    let reply: SealedReply = socket.call(Op::LogKey { recipient })?;
    let context = ReplyContext::of_log_key(AuthorityIdHex::from_bytes(authority));
    let opened = reply.open(&own, &context).map_err(|error| failed(&error))?;
    let key = <&[u8; 32]>::try_from(opened.as_slice()).map_err(|error| failed(&error))?;
    Ok(LogKey::from_bytes(key))
}

fn chain(reply: ManifestChainReply) -> Result<ManifestChain> {
    let failed = |error: String| {
        Error::new(
            Exit::Failed,
            format!("the authority's manifests are invalid: {error}"),
        )
    };
    ManifestChain::verify(reply.chain).map_err(|error| failed(error.to_string()))
}

/// Requires the exact name of the D-TA, typed at the prompt or passed on the command line.
fn confirm(args: &ExportKeyArgs, name: &str) -> Result {
    let given = match &args.yes {
        Some(yes) => yes.clone(),
        None => {
            NAME.check()?;
            console::print_complaint(
                "",
                "Anyone with the log key can test identities against the whole log, for as long as the log is kept. \
                 You cannot revoke the key. This export is logged.",
            );
            console::ask(&format!("Type {name} to export it: "), NAME)?
        }
    };

    match given == name {
        true => Ok(()),
        false => Err(Error::new(
            Exit::Usage,
            format!("the D-TA is called {name:?}, not {given:?}: nothing was exported"),
        )
        .remedy_is("enter the name of the D-TA whose log key you want")),
    }
}
