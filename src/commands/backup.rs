//! `dta backup`: backs up a D-TA or a login service, or describes a D-TA's backup file.

use std::path::{Path, PathBuf};

use base::Result;
use ceremony::cli::backup::{create, read_backup, unusable_backup};
use cli_support::operator_client::OperatorSocketArgs;
use cli_support::output::{is_json, print_json};
use cli_support::terminal_io::print_wrapped;
use cli_support::{InstanceArgs, fingerprint};
use serde_json::{Value, json};
use state::backup::StateBackup;
use state::{CustomerRegistry, CustomerStatus, MasterKeyLifecycle};

use super::instance_args::{AnyInstanceArgs, SelectedInstance};
use super::login;

/// Back up a D-TA or a login service now, as the nightly timer does, and copy the backup off-site.
///
/// The backup is written to the instance's backup folder. From a copy of that folder, `dta restore` can restore the
/// instance on a new machine. A D-TA must be unlocked. If an off-site backup is configured, the command fails unless
/// the copy succeeds.
#[derive(Debug, clap::Args)]
#[command(
    args_conflicts_with_subcommands = true,
    after_help = "Examples:\n  dta backup east\n  dta backup east --copy-to /mnt/backups\n  \
    dta backup login --recovery-key login.recovery-key"
)]
pub(crate) struct BackupArgs {
    /// Write only the state, to this new file, for example for a drill or to migrate to another database.
    #[arg(long, value_name = "FILE", conflicts_with_all = ["recovery_key", "copy_to"])]
    out: Option<PathBuf>,
    /// Encrypt a login service's secrets to this key from now on. If the file does not exist, a new key is written
    /// there.
    #[arg(long, value_name = "FILE")]
    recovery_key: Option<PathBuf>,
    /// Copy this backup, and every later one, to a directory where another machine's disk is mounted.
    #[arg(long, value_name = "DIR")]
    copy_to: Option<PathBuf>,
    #[command(flatten)]
    which: AnyInstanceArgs,
    #[command(subcommand)]
    command: Option<BackupCommand>,
}

#[derive(Debug, clap::Subcommand)]
enum BackupCommand {
    /// Show the customers and keys in a D-TA's backup file. Needs no secret and no authority.
    #[command(after_help = "Example: dta backup inspect east-2026-11-20.backup")]
    Inspect {
        /// The backup file.
        file: PathBuf,
    },
    Copied(install::backup::BackupCopiedArgs),
    CopyFolder(install::backup::CopyFolderArgs),
    /// Start the local or off-site backup if it does not include the latest change. The package's timer runs this.
    #[command(
        hide = true,
        after_help = "Example: dta backup catch-up --instance east"
    )]
    CatchUp {
        #[command(flatten)]
        instance: InstanceArgs,
    },
}

pub(crate) fn backup(args: &BackupArgs) -> Result {
    let BackupArgs {
        recovery_key,
        copy_to,
        which,
        ..
    } = args;

    match (&args.command, &args.out) {
        (None, None) => install::backup::run_backup(
            &which.instance_args()?,
            recovery_key.as_deref(),
            copy_to.as_deref(),
        ),
        (None, Some(out)) => match which.find()? {
            SelectedInstance::Dta(socket) => back_up(socket, out),
            SelectedInstance::Login(login) => login::back_up(&login, out),
        },
        (Some(BackupCommand::Inspect { file }), _) => inspect(file),
        (Some(BackupCommand::Copied(args)), _) => install::backup::run_copied(args),
        (Some(BackupCommand::CopyFolder(args)), _) => install::backup::run_copy_folder(args),
        (Some(BackupCommand::CatchUp { instance }), _) => install::backup::catch_up(instance),
    }
}

fn back_up(socket: &OperatorSocketArgs, out: &Path) -> Result {
    print_backup(&create(socket, out)?, out)
}

fn inspect(file: &Path) -> Result {
    let backup = read_backup(file)?;
    print_backup(&backup, file)?;
    if is_json() {
        return Ok(());
    }

    let registry = backup
        .registry()
        .map_err(|error| unusable_backup(file, error))?;
    for customer in registry.customers() {
        let served = registry
            .master_keys_of(&customer.id)
            .filter(|key| key.is_served());
        let keys = Vec::from_iter(served.map(|key| key.version.to_string())).join(" ");
        let line = format!("{} ({}) {keys}", customer.id, customer.status);
        print_wrapped("customer     ", line.trim_end());
    }
    Ok(())
}

fn print_backup(backup: &StateBackup, path: &Path) -> Result {
    let registry = backup
        .registry()
        .map_err(|error| unusable_backup(path, error))?;
    if is_json() {
        return print_json(&to_json(backup, &registry, path));
    }

    let manifest = backup.chain().current();
    let id = backup.chain().authority_id();
    let set = &manifest.unlock;
    let head = format!("{}: backup of {}", path.display(), manifest.authority);
    print_wrapped("", &head);
    fingerprint::print_hash("authority id", id.as_bytes());
    fingerprint::print_hash("manifest    ", manifest.hash().as_bytes());
    println!("created      {} by {}", backup.created(), backup.tool());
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
            .filter(|key| key.state == MasterKeyLifecycle::Retired)
            .count(),
        backup.generation()
    );

    println!("size         {} bytes", backup.to_bytes().len());
    println!("sha256       {}", hex::encode(backup.sha256()));
    println!("Format, signatures and hash are valid. A drill proves that it decrypts.");
    Ok(())
}

fn to_json(backup: &StateBackup, registry: &CustomerRegistry, path: &Path) -> Value {
    let manifest = backup.chain().current();
    let id = backup.chain().authority_id();
    let set = &manifest.unlock;

    let key = |key: &state::MasterKeyRecord| {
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
        "authority_words": fingerprint::from_hash(id.as_bytes()),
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
