//! `dta audit export-key`: fetches the log key for an auditor from a running, unlocked authority.

use std::path::PathBuf;

use audit::{LogKey, LogKeyFile, MAX_LOG_KEY_FILE, Origin};
use ceremony::files::{self, Privacy};
use ceremony::room::{Needed, console};
use quorum::ManifestChain;
use serde_json::json;
use wire::api::AuthorityIdHex;
use wire::sealed::{RecipientKey, ReplyContext, SealedReply};
use zeroize::Zeroizing;

use super::out::{as_text, print_json, say};
use crate::cli::new_file::refuse_existing;
use crate::cli::socket::SocketArgs;
use crate::operator::{ManifestChainReply, Op};
use crate::term::{CliError, CliResult, Exit};

const NAME: Needed = Needed {
    what: "the name of the D-TA",
    instead: "pass --yes NAME, or run it on a terminal",
};

/// What `dta audit export-key` takes.
#[derive(Debug, clap::Args)]
pub(crate) struct ExportKeyArgs {
    /// The new file, mode 0600; nothing is overwritten.
    #[arg(long, value_name = "FILE")]
    out: PathBuf,
    /// The name of the D-TA, as `dta ceremony plan` had it: yes, hand out its log key.
    #[arg(long, value_name = "NAME")]
    yes: Option<String>,
    #[command(flatten)]
    socket: SocketArgs,
    /// Print the outcome as one line of JSON.
    #[arg(long)]
    json: bool,
}

/// Asks, has it logged and written.
pub(super) fn export_key(args: ExportKeyArgs) -> CliResult {
    refuse_existing(&args.out)?;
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
    if args.json {
        return print_json(&json!({ "out": as_text(&args.out), "log": file.origin.to_string() }));
    }
    say!("written: {}", args.out.display());
    say!("log:     {}", file.origin);
    say!("logged:  log-key-exported");
    Ok(())
}

/// The key comes sealed to one that was made for this and is forgotten with it.
fn ask(socket: &SocketArgs, authority: [u8; 32]) -> CliResult<LogKey> {
    let failed = |error: &dyn std::fmt::Display| {
        CliError::new(
            Exit::Failed,
            format!("the authority sent no log key: {error}"),
        )
    };
    let mut random = Zeroizing::new([0; 32]);
    getrandom::fill(random.as_mut_slice()).map_err(|error| CliError::new(Exit::Failed, error))?;
    let own = RecipientKey::derive(&random);
    let recipient = own.public();
    let reply: SealedReply = socket.call(Op::LogKey { recipient })?;
    let context = ReplyContext::of_log_key(AuthorityIdHex::from_bytes(authority));
    let opened = reply.open(&own, &context).map_err(|error| failed(&error))?;
    let key = <&[u8; 32]>::try_from(opened.as_slice()).map_err(|error| failed(&error))?;
    Ok(LogKey::from_bytes(key))
}

fn chain(reply: ManifestChainReply) -> CliResult<ManifestChain> {
    let failed = |error: String| {
        CliError::new(
            Exit::Failed,
            format!("the authority's manifests are refused: {error}"),
        )
    };
    ManifestChain::verify(reply.chain).map_err(|error| failed(error.to_string()))
}

/// The name of the D-TA, typed or on the command line, and no other.
fn confirm(args: &ExportKeyArgs, name: &str) -> CliResult {
    let given = match &args.yes {
        Some(yes) => yes.clone(),
        None => {
            NAME.check()?;
            console::print_complaint(
                "",
                "Whoever has the log key can try identities against the log, the whole of it, for as long as it is kept. \
                 It cannot be called back. That it is handed out is logged.",
            );
            console::ask(&format!("Type {name} to hand it out: "), NAME)?
        }
    };
    match given == name {
        true => Ok(()),
        false => Err(CliError::new(
            Exit::Usage,
            format!("the D-TA is called {name:?}, not {given:?}: nothing was handed out"),
        )
        .with_remedy(Some("give the name of the D-TA whose log key you want"))),
    }
}
