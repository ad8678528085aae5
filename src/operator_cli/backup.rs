//! `dta backup`: saves an authority's whole state in one file, or describes such a file.

use std::path::{Path, PathBuf};

use base::{Error, Exit, Result};
use ceremony::cli::backup::{make, read_backup, refused};
use ceremony::cli::socket::SocketArgs;
use ceremony::terminal::{print_json, screens};
use ceremony::words;
use serde_json::{Value, json};
use state::backup::Backup;
use state::{CustomerStatus, KeyState, Registry};

/// Back up the whole state of a running, unlocked authority to one file.
///
/// The file is safe to store anywhere: opening it takes the HSM and the quorum, or the domain quorum. It does not
/// contain the audit log. The audit log records the backup and its SHA-256.
#[derive(Debug, clap::Args)]
#[command(
    args_conflicts_with_subcommands = true,
    subcommand_negates_reqs = true,
    after_help = "Example: dta backup --out east-2026-11-20.backup"
)]
pub(crate) struct BackupArgs {
    /// The file to create. It must not exist yet.
    #[arg(long, value_name = "FILE", required = true)]
    out: Option<PathBuf>,
    #[command(flatten)]
    socket: SocketArgs,
    /// Print one JSON object.
    #[arg(long)]
    json: bool,
    #[command(subcommand)]
    command: Option<BackupCommand>,
}

/// `dta backup ...`
#[derive(Debug, clap::Subcommand)]
enum BackupCommand {
    /// Show what a backup contains, and run every check that needs no secret. Works without an authority.
    #[command(after_help = "Example: dta backup inspect east-2026-11-20.backup")]
    Inspect(InspectArgs),
    Folder(install::backup::FolderArgs),
    Copied(install::backup::CopiedArgs),
}

#[derive(Debug, clap::Args)]
struct InspectArgs {
    /// The backup file.
    file: PathBuf,
    /// Print one JSON object.
    #[arg(long)]
    json: bool,
}

pub(crate) fn run_backup(args: BackupArgs) -> Result {
    match (&args.command, &args.out) {
        (Some(BackupCommand::Inspect(inspect)), _) => {
            describe(&read_backup(&inspect.file)?, &inspect.file, inspect.json)
        }
        (Some(BackupCommand::Folder(args)), _) => install::backup::folder(args),
        (Some(BackupCommand::Copied(args)), _) => install::backup::copied(args),
        (None, Some(out)) => describe(&make(&args.socket, out)?, out, args.json),
        (None, None) => Err(Error::new(
            Exit::Usage,
            "pass --out to name the new backup file",
        )),
    }
}

fn describe(backup: &Backup, path: &Path, json: bool) -> Result {
    let registry = backup.registry().map_err(|error| refused(path, error))?;
    if json {
        return print_json(&as_json(backup, &registry, path));
    }
    let manifest = backup.chain().current();
    let (id, set) = (backup.chain().authority_id(), &manifest.unlock);
    let head = format!("{}: backup of {}", path.display(), manifest.authority);
    screens::print_wrapped("", &head);
    screens::print_hash("authority id", id.as_bytes());
    println!("made         {} by {}", backup.created(), backup.tool());
    println!("signed by    {}", backup.node());
    println!(
        "set          {}, epoch {}, {} holders",
        set.set_id(),
        set.epoch(),
        set.threshold()
    );
    let customers = || registry.customers();
    let suspended = customers().filter(|one| one.status == CustomerStatus::Suspended);
    println!(
        "customers    {}, {} of them suspended; {} signing keys",
        customers().count(),
        suspended.count(),
        registry.signing_keys().count()
    );
    let masters = || registry.master_keys();
    println!(
        "master keys  {} served, {} retired; generation {}",
        masters().filter(|key| key.is_served()).count(),
        masters()
            .filter(|key| key.state == KeyState::Retired)
            .count(),
        backup.generation()
    );
    println!("size         {} bytes", backup.to_bytes().len());
    println!("sha256       {}", hex::encode(backup.sha256()));
    println!("Format, signatures and hash are valid. A drill proves that it opens.");
    Ok(())
}

fn as_json(backup: &Backup, registry: &Registry, path: &Path) -> Value {
    let manifest = backup.chain().current();
    let (id, set) = (backup.chain().authority_id(), &manifest.unlock);
    let key = |key: &state::MasterKey| {
        json!({
            "key": key.version,
            "suite": key.suite.as_str(),
            "state": key.state,
            "commitment": hex::encode(key.commitment),
        })
    };
    let customers = registry.customers().map(|customer| {
        let keys: Vec<_> = registry.master_keys_of(&customer.id).map(key).collect();
        json!({ "name": customer.id, "status": customer.status, "keys": keys })
    });
    json!({
        "file": path,
        "sha256": hex::encode(backup.sha256()),
        "bytes": backup.to_bytes().len(),
        "created": backup.created(),
        "tool": backup.tool(),
        "authority": manifest.authority,
        "authority_id": id,
        "authority_words": words::of_hash(id.as_bytes()),
        "manifest_hash": manifest.hash(),
        "set": {
            "id": set.set_id(),
            "epoch": set.epoch(),
            "m": set.threshold().m(),
            "n": set.threshold().n(),
        },
        "node": backup.node(),
        "generation": backup.generation(),
        "customers": customers.collect::<Vec<_>>(),
    })
}
