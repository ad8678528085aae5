//! Saves an authority's whole state in one file, or describes such a file.

use std::path::Path;

use base::Result;
use ceremony::cli::backup::{make, read_backup, refused};
use cli_support::console::print_wrapped;
use cli_support::output::{is_json, print_json};
use cli_support::socket::SocketArgs;
use cli_support::words;
use serde_json::{Value, json};
use state::backup::Backup;
use state::{CustomerStatus, KeyState, Registry};

pub(crate) fn back_up(socket: &SocketArgs, out: &Path) -> Result {
    describe(&make(socket, out)?, out)
}

pub(crate) fn inspect(file: &Path) -> Result {
    describe(&read_backup(file)?, file)
}

fn describe(backup: &Backup, path: &Path) -> Result {
    let registry = backup.registry().map_err(|error| refused(path, error))?;
    if is_json() {
        return print_json(&as_json(backup, &registry, path));
    }

    let manifest = backup.chain().current();
    let id = backup.chain().authority_id();
    let set = &manifest.unlock;
    let head = format!("{}: backup of {}", path.display(), manifest.authority);
    print_wrapped("", &head);
    words::print_hash("authority id", id.as_bytes());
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
    let id = backup.chain().authority_id();
    let set = &manifest.unlock;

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
