//! `dta audit export-key`: fetches the log key for an auditor from a running, unlocked authority.

use std::path::PathBuf;

use audit::{LogKey, LogOrigin};
use auditor::{LogKeyFile, MAX_LOG_KEY_FILE_LEN};
use base::files::{self, FileVisibility};
use base::{Error, ExitKind, Result};
use cli_support::confirmation::Question;
use cli_support::operator_client::OperatorSocketArgs;
use cli_support::output::{is_json, print_json};
use cli_support::terminal_io;
use operator_protocol::operator::{ManifestChainReply, OperatorOp};
use quorum::ManifestChain;
use serde_json::json;
use wire::api::AuthorityIdHex;
use wire::sealed::{RecipientKey, ReplyContext, SealedReply};
use zeroize::Zeroizing;

use super::json_path::lossy_path;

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
    socket: OperatorSocketArgs,
}

/// Asks for confirmation, fetches the key and writes it. The authority logs the export.
pub(super) fn export_key(args: ExportKeyArgs) -> Result {
    files::ensure_absent(&args.out)?;

    let reply: ManifestChainReply = args.socket.call(OperatorOp::ManifestChain {})?;
    let chain = verify_chain(reply)?;
    let name = chain.current().authority.to_string();
    confirm(&args, &name)?;

    // Test the output file first: an export is logged even if the key cannot be saved.
    files::ensure_writable(&args.out, MAX_LOG_KEY_FILE_LEN)?;
    let file = LogKeyFile {
        origin: LogOrigin::of_authority(chain.authority_id().as_bytes()),
        key: fetch_log_key(&args.socket, *chain.authority_id().as_bytes())?,
    };
    files::create(&args.out, file.to_text().as_bytes(), FileVisibility::Secret)?;

    if is_json() {
        return print_json(
            &json!({ "out": lossy_path(&args.out), "log": file.origin.to_string() }),
        );
    }
    println!("written: {}", args.out.display());
    println!("log:     {}", file.origin);
    println!("logged:  log-key-exported");
    Ok(())
}

/// Fetches the log key, encrypted to a one-time key that is discarded afterwards.
fn fetch_log_key(socket: &OperatorSocketArgs, authority: [u8; 32]) -> Result<LogKey> {
    let failed = |error: &dyn std::fmt::Display| {
        Error::new(
            ExitKind::Failed,
            format!("the authority sent no log key: {error}"),
        )
    };

    let mut random = Zeroizing::new([0; 32]);
    getrandom::fill(random.as_mut_slice()).map_err(|error| Error::new(ExitKind::Failed, error))?;
    let own = RecipientKey::derive(&random);
    let recipient = own.public();

    let reply: SealedReply = socket.call(OperatorOp::LogKey { recipient })?;
    let context = ReplyContext::of_log_key(AuthorityIdHex::from_bytes(authority));
    let opened = reply.open(&own, &context).map_err(|error| failed(&error))?;
    let key = <&[u8; 32]>::try_from(opened.as_slice()).map_err(|error| failed(&error))?;
    Ok(LogKey::from_bytes(key))
}

fn verify_chain(reply: ManifestChainReply) -> Result<ManifestChain> {
    let failed = |error: String| {
        Error::new(
            ExitKind::Failed,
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
            terminal_io::print_diagnostic(
                "",
                "Anyone with the log key can search the whole log for a given identity, for as long as the log is \
                 kept. You cannot revoke the key. This export is logged.",
            );
            Question::ExportLogKey.ask_for_name(&format!("Type {name} to export it: "))?
        }
    };

    match given == name {
        true => Ok(()),
        false => Err(Error::new(
            ExitKind::Usage,
            format!("the D-TA is called {name:?}, not {given:?}: nothing was exported"),
        )
        .remedy_is("enter the name of the D-TA whose log key you want")),
    }
}
