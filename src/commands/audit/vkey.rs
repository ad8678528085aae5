//! `dta audit vkey`: the verifier key of a running authority, from the manifests that its holders signed.

use base::Result;
use cli_support::operator_client::{OperatorSocketArgs, manifest_chain};
use cli_support::output::{is_json, print_json};
use operator_protocol::log_names::verifier_for_all_nodes;
use serde_json::json;

#[derive(Debug, clap::Args)]
pub(crate) struct VkeyArgs {
    #[command(flatten)]
    socket: OperatorSocketArgs,
}

pub(super) fn vkey(args: &VkeyArgs) -> Result {
    let chain = manifest_chain(&args.socket)?;
    let node = chain
        .current()
        .node_keys
        .first()
        .expect("a verified manifest has a node");
    let text = verifier_for_all_nodes(&chain, node).to_file();

    if is_json() {
        return print_json(&json!({ "verifier_key": text }));
    }
    println!("{}", text.trim_end());
    Ok(())
}
