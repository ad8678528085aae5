//! The new group: as the other operators describe it, and as it is shown to whoever must agree to it.

use std::path::Path;

use audit::VerifierKey;
use base::error::refused;
use base::{Result, files, text};
use split::{NodeKey, Order, Vouched};
use wire::keys::VerifyingKey;

use crate::terminal::console;
use crate::words;

const LONGEST_VKEY: u64 = 64 * 1024;

/// Reads one party's `.vkey` files, which `list` names with commas between them. A file's name names its D-TA.
pub(super) fn read_party(list: &str) -> Result<Vec<Vouched>> {
    list.split(',')
        .map(|path| read_vkey(Path::new(path.trim())))
        .collect()
}

fn read_vkey(path: &Path) -> Result<Vouched> {
    let unusable = |cause: String| {
        refused(format!(
            "{} is not the verifier key of a D-TA",
            path.display()
        ))
        .because(cause)
        .remedy_is("ask that D-TA's operator for the output of `dta audit vkey`")
    };
    let file = files::read_text(path, LONGEST_VKEY)?;
    let key =
        text::parse(&file, VerifierKey::from_file).map_err(|error| unusable(error.to_string()))?;
    let authority = key
        .origin()
        .as_str()
        .strip_prefix("dta/")
        .unwrap_or_default();
    let node_keys = key
        .public_keys()
        .map(|bytes| VerifyingKey::from_raw(bytes).map(NodeKey));
    Ok(Vouched {
        name: path
            .file_stem()
            .unwrap_or_default()
            .to_string_lossy()
            .into_owned(),
        authority: authority.parse().map_err(unusable)?,
        node_keys: node_keys
            .collect::<Result<_, _>>()
            .map_err(|error| unusable(error.to_string()))?,
    })
}

/// Who is in the group, who hands on the key, and what they could then do together.
pub(super) fn describe(order: &Order, names: &[String]) -> Vec<String> {
    let (threshold, parties) = (order.threshold, order.parties());
    let mut lines = vec![format!(
        "the new group: any {threshold} of these {parties} parties"
    )];
    for number in 1..=parties {
        let members = order.members.iter().zip(names);
        for (member, name) in members.filter(|(member, _)| member.number == number) {
            let deals = order
                .dealer(member.authority)
                .map(|dealer| format!(", deals its key {}", dealer.key));
            lines.push(format!(
                "  {number}  {name}, customer {}{}",
                member.customer,
                deals.unwrap_or_default()
            ));
            lines.push(format!("     {}", member.authority));
        }
    }
    let warning = format!(
        "Any {threshold} of them can then impersonate this customer's users, and the others will not notice."
    );
    lines.extend(console::wrapped("", &warning));
    lines
}

/// The order's hash, and its words.
pub(super) fn read_out(order: &Order) -> Vec<String> {
    let split = order.hash();
    let words = words::lines_of_hash(&split.0)
        .into_iter()
        .map(|line| format!("       {line}"));
    std::iter::once(format!("split  {split}"))
        .chain(words)
        .collect()
}
