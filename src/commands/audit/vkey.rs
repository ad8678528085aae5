//! `dta audit vkey`: the verifier key of a running authority, from the manifests that its holders signed.

use base::Result;
use cli_support::output::{is_json, print_json};
use cli_support::socket::{SocketArgs, manifest_chain};
use operator_protocol::logbook::verifier_of_all;
use serde_json::json;

#[derive(Debug, clap::Args)]
pub(crate) struct VkeyArgs {
    #[command(flatten)]
    socket: SocketArgs,
}

pub(super) fn vkey(args: &VkeyArgs) -> Result {
    let chain = manifest_chain(&args.socket)?;
    let node = chain
        .current()
        .node_keys
        .first()
        .expect("a verified manifest has a node");
    let text = verifier_of_all(&chain, node).to_file();

    if is_json() {
        return print_json(&json!({ "verifier_key": text }));
    }
    println!("{}", text.trim_end());
    Ok(())
}
