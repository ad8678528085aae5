//! `dta ceremony drill`: proves that a set still opens a backup. Nothing goes live and nothing changes.
//!
//! The unlock set drills in a session of the running authority, locally or by armoured text over any channel. The
//! recovery quorum drills offline, and the authority records its signed report.

use std::path::{Path, PathBuf};

use base::Result;
use base::error::{failed, refused};
use base::files::{self, FileVisibility};
use cli_support::operator_client::OperatorSocketArgs;
use cli_support::output::{is_json, print_json};
use cli_support::terminal_io::print_wrapped;
use operator_protocol::operator::{
    DrillLoadReply, DrillProgress, MAX_CHUNK_LEN, OperatorOp, StatusReport,
};
use operator_protocol::session::ShareEnvelope;
use serde_json::json;

use super::session::{self, OpenDrill, print_progress};
use crate::cli::share_args::HolderFiles;
use crate::unlock::command::with_verdict;
use crate::unlock::fetch_request::read_text;
use crate::unlock::submit_answers::submit_several;

/// The flags that only a run in which holders give their shares can use.
const FOR_GIVING_SHARES: [&str; 9] = [
    "backup",
    "minutes",
    "shares",
    "pages",
    "pin_files",
    "holder_keys",
    "passphrase_files",
    "own_copy",
    "out",
];

/// Prove that the holders can still decrypt a backup, without going live.
///
/// To test the unlock shares, M holders submit their shares to a session of the running authority, sealed or unlocked.
/// The authority decrypts the backup in memory with the HSM, compares every commitment, and wipes the secrets. With
/// --backup this command opens a drill; otherwise it joins the open drill. If the holders are elsewhere, run it with
/// --remote-holders until it no longer waits for them (exit code 6).
///
/// To test the recovery quorum, pass --domain with all M holders present. Use an offline machine that the
/// holders have booted from their own live medium, because that machine sees every master secret. Without --share, the
/// tool prompts the holders in turn. Then use --record to report the drill to the authority.
#[derive(Debug, clap::Args)]
#[command(
    group = clap::ArgGroup::new("given").multiple(true),
    group = clap::ArgGroup::new("opens").multiple(true),
    after_help = "Examples:\n  \
    dta ceremony drill --backup east.backup --share 5eed...-1-2-1.share \
    --holder-key bob.holder\n  \
    dta ceremony drill --share 5eed...-1-1-1.share --holder-key alice.holder\n  \
    dta ceremony drill --remote-holders\n  \
    dta ceremony drill --request request.txt\n  \
    dta answer request.txt --out answer.txt \
    --share 5eed...-1-1-1.share --holder-key alice.holder\n  \
    dta ceremony drill --submit answer.txt\n  \
    dta ceremony drill --domain --backup east.backup --out report.json \
    --share 77aa...-1-1-1.share --holder-key erin.holder \
    --share 77aa...-1-2-1.share --holder-key frank.holder\n  \
    dta ceremony drill --record report.json"
)]
pub struct DrillArgs {
    /// The backup to decrypt.
    #[arg(long, value_name = "FILE", group = "opens")]
    pub(crate) backup: Option<PathBuf>,
    /// A holder's share; repeat for each holder who is present.
    #[arg(
        long = "share",
        value_name = "FILE",
        group = "given",
        requires = "holder_keys"
    )]
    pub(crate) shares: Vec<PathBuf>,
    /// A paper share: a file with its words or its scanned QR code, or `-` to type the words.
    #[arg(
        long = "paper",
        value_name = "FILE",
        group = "given",
        requires = "holder_keys"
    )]
    pub(crate) pages: Vec<PathBuf>,
    /// The PIN file for each --share, then for each --paper, in the same order. By default the tool prompts if a share
    /// has a PIN.
    #[arg(long = "pin-file", value_name = "FILE", requires = "given")]
    pin_files: Vec<PathBuf>,
    /// A holder's key file; repeat for each.
    #[arg(long = "holder-key", value_name = "FILE", requires = "given")]
    holder_keys: Vec<PathBuf>,
    /// The passphrase file for each --holder-key, in the same order. By default the tool prompts for each passphrase.
    #[arg(long = "passphrase-file", value_name = "FILE")]
    pub(crate) passphrase_files: Vec<PathBuf>,
    /// Confirm that a share beside a ceremony's transcript is the holder's own copy, which is the one that a drill must
    /// test.
    #[arg(long, requires = "given")]
    own_copy: bool,
    /// The holders answer by email or in their page. Open a drill for a day, by default of the last backup, write its
    /// request, and submit the answers in this directory.
    #[arg(long, group = "opens", conflicts_with_all = ["given", "passphrase_files", "domain", "request", "submit", "close", "out"])]
    remote_holders: bool,
    /// Test the shares of the recovery quorum, offline on this machine.
    #[arg(long, requires = "backup", conflicts_with_all = ["mode", "minutes", "instance", "root", "socket"])]
    domain: bool,
    /// Record the report from a --domain drill in the authority's audit log. With --remote-holders, a report that is
    /// recorded already is no error.
    #[arg(long, value_name = "FILE", group = "mode", conflicts_with_all = FOR_GIVING_SHARES)]
    record: Option<PathBuf>,
    /// Write the open drill's request to this new file, for remote holders.
    #[arg(long, value_name = "FILE", group = "mode", conflicts_with_all = FOR_GIVING_SHARES)]
    request: Option<PathBuf>,
    /// Submit one or more answer files from remote holders to the authority (`-`: standard input).
    #[arg(long, value_name = "FILE", group = "mode", num_args = 1.., conflicts_with_all = FOR_GIVING_SHARES)]
    submit: Vec<PathBuf>,
    /// Close the open drill and wipe its shares.
    #[arg(long, group = "mode", conflicts_with_all = FOR_GIVING_SHARES)]
    close: bool,
    /// Write the report (--domain) to this new file.
    #[arg(long, value_name = "FILE", requires = "domain", conflicts_with_all = ["minutes", "instance", "root", "socket"])]
    pub(crate) out: Option<PathBuf>,
    /// How long the drill stays open, 1 to 1440 minutes
    /// [default: session_minutes of authority.toml].
    #[arg(long, value_parser = clap::value_parser!(u16).range(1..=1440), requires = "opens")]
    pub(super) minutes: Option<u16>,
    #[command(flatten)]
    pub(crate) socket: OperatorSocketArgs,
}

pub(crate) fn run(args: DrillArgs) -> Result {
    args.holder_files().ensure_own_copies(args.own_copy)?;

    if args.domain {
        return super::domain::run(&args);
    }
    if args.remote_holders {
        if let Some(path) = &args.record {
            super::domain::record_once(&args.socket, path)?;
        }
        return session::run_remote(&args);
    }
    if let Some(path) = &args.record {
        return super::domain::record(&args, path);
    }
    if let Some(path) = &args.request {
        return write_request(&args, path);
    }
    if !args.submit.is_empty() {
        return submit(&args);
    }
    if args.close {
        let report: StatusReport = args.socket.call(OperatorOp::DrillClose {})?;
        return print_status(&report, "closed: the drill's shares were wiped");
    }

    session::run_here(&args)
}

/// Sends the text of a backup or report in chunks.
pub(crate) fn upload_text(socket: &OperatorSocketArgs, text: &[u8]) -> Result {
    let text = std::str::from_utf8(text).map_err(refused)?;
    let mut offset = 0;
    while offset < text.len() {
        let end = text.floor_char_boundary(offset + MAX_CHUNK_LEN);
        let piece = text[offset..end].to_owned();
        let loaded: DrillLoadReply = socket.call(OperatorOp::DrillLoad {
            offset: offset as u64,
            text: piece,
        })?;

        if loaded.bytes != end as u64 {
            let message = "the authority received a different number of bytes than was sent";
            return Err(failed(message));
        }
        offset = end;
    }
    Ok(())
}

fn write_request(args: &DrillArgs, path: &Path) -> Result {
    let request = OpenDrill::join(&args.socket)?.request;
    files::create(path, request.to_armour().as_bytes(), FileVisibility::Public)?;

    let until = request.session.session.expires;
    if is_json() {
        return print_json(&json!({ "request_file": path, "until": until }));
    }
    print_wrapped(
        "",
        &format!("Wrote {}; answers must arrive by {until}", path.display()),
    );
    Ok(())
}

fn submit(args: &DrillArgs) -> Result {
    let [answer] = args.submit.as_slice() else {
        return submit_several(
            &args.submit,
            |file| submit_file(args, file),
            |progress: &DrillProgress| progress.outcome.is_some(),
            |replies: &[DrillProgress]| {
                replies.iter().for_each(print_progress);
                Ok(())
            },
        );
    };

    let progress = submit_file(args, answer).map_err(with_verdict)?;
    if is_json() {
        return print_json(&progress);
    }
    print_progress(&progress);
    Ok(())
}

fn submit_file(args: &DrillArgs, file: &Path) -> Result<DrillProgress> {
    let envelope = ShareEnvelope::from_armour(&read_text(file)?)?;
    OpenDrill::join(&args.socket)?.submit_share(envelope)
}

pub(crate) fn print_status(status: &StatusReport, line: &str) -> Result {
    if is_json() {
        return print_json(status);
    }
    println!("{line}");
    Ok(())
}

impl DrillArgs {
    /// The files of the holders who are present.
    pub(crate) fn holder_files(&self) -> HolderFiles<'_> {
        HolderFiles {
            shares: &self.shares,
            pages: &self.pages,
            pin_files: &self.pin_files,
            holder_keys: &self.holder_keys,
            passphrase_files: &self.passphrase_files,
        }
    }
}
