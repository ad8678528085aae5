//! The new group: as the other operators describe it, and as it is shown to whoever must agree to it.

use std::path::Path;

use audit::VerifierKey;
use base::error::refused;
use base::{Result, files, text};
use control::logbook::verifier_of_all;
use quorum::ManifestChain;
use site::{console, words};
use split::{NodeKey, Order, Vouched};
use wire::api::AuthorityIdHex;
use wire::keys::VerifyingKey;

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
    let name = path.file_stem().unwrap_or_default().to_string_lossy();
    vouched(&name, &key).map_err(unusable)
}

/// This D-TA, as its holders have signed it.
pub(super) fn own(chain: &ManifestChain) -> Result<Vouched> {
    let manifest = chain.current();
    let key = verifier_of_all(chain, &manifest.node_keys[0]);
    vouched(manifest.authority.as_str(), &key).map_err(refused)
}

fn vouched(name: &str, key: &VerifierKey) -> Result<Vouched, String> {
    let authority = key.origin().as_str().strip_prefix("dta/");
    let node_keys = key
        .public_keys()
        .map(|bytes| VerifyingKey::from_raw(bytes).map(NodeKey));
    Ok(Vouched {
        name: name.to_owned(),
        authority: authority.unwrap_or_default().parse()?,
        node_keys: node_keys
            .collect::<Result<_, _>>()
            .map_err(|error| error.to_string())?,
    })
}

/// Today's group and the new one: who is in them, who hands on the key, and what they could then do together. `before`
/// is the order that made today's group, if this D-TA has it.
pub(super) fn describe(order: &Order, names: &[String], before: Option<&Order>) -> Vec<String> {
    let (threshold, parties) = (order.threshold, order.parties());
    let old = OldGroup::of(order, before);
    let mut lines = old.describe(order, names);
    lines.push(format!(
        "the new group: any {threshold} of these {parties} parties"
    ));
    if usize::from(threshold) < old.threshold {
        lines.push(format!(
            "  A LOWER THRESHOLD: {threshold} instead of {}",
            old.threshold
        ));
    }
    let mut continued = Vec::new();
    for number in 1..=parties {
        let members = order.members.iter().zip(names);
        let members = Vec::from_iter(members.filter(|(member, _)| member.number == number));
        // If the machines of one old party get two numbers, the second is a further party too.
        let mut were = members
            .iter()
            .filter_map(|(member, _)| old.number_of(member.authority));
        let was = were.find(|was| !continued.contains(was));
        continued.extend(was);
        for (member, name) in members {
            let deals = order
                .dealer(member.authority)
                .map(|dealer| format!(", deals its key {}", dealer.key));
            lines.push(format!(
                "  {number}  {name}, customer {}{}",
                member.customer,
                deals.unwrap_or_default()
            ));
            lines.push(format!("     {}", member.authority));
            let mark = match was {
                Some(_) if old.number_of(member.authority) == was => continue,
                _ if !old.is_whole => "does not deal, and MAY BE NEW",
                Some(_) => "A FURTHER MACHINE of this party",
                None => "A FURTHER PARTY",
            };
            lines.push(format!("     {mark}"));
        }
    }
    let warning = format!(
        "Any {threshold} of them can then impersonate this customer's users, and the others will not notice."
    );
    lines.extend(console::wrapped("", &warning));
    lines
}

/// Who can impersonate the customer's users today.
struct OldGroup {
    threshold: usize,
    /// Each member with its party.
    members: Vec<(AuthorityIdHex, u8)>,
    /// Whether these are all. The new order alone tells only of the dealers.
    is_whole: bool,
}

impl OldGroup {
    fn of(order: &Order, before: Option<&Order>) -> Self {
        // Ordinary keys are dealt by all their D-TAs, and parts by t parties. So the order itself shows the old t.
        let (dealers, has_parts) = (order.dealers.len(), order.dealers[0].number.is_some());
        match before.filter(|before| !has_parts || usize::from(before.threshold) == dealers) {
            Some(before) => Self {
                threshold: before.threshold.into(),
                members: before
                    .members
                    .iter()
                    .map(|one| (one.authority, one.number))
                    .collect(),
                is_whole: true,
            },
            None => Self {
                threshold: dealers,
                members: (order.dealers.iter().zip(1..))
                    .map(|(one, place)| (one.authority, one.number.unwrap_or(place)))
                    .collect(),
                is_whole: !has_parts,
            },
        }
    }

    fn number_of(&self, authority: AuthorityIdHex) -> Option<u8> {
        let found = self.members.iter().find(|(id, _)| *id == authority);
        found.map(|(_, number)| *number)
    }

    fn describe(&self, order: &Order, names: &[String]) -> Vec<String> {
        let threshold = self.threshold;
        let parties = self
            .members
            .iter()
            .map(|(_, number)| *number)
            .max()
            .unwrap_or(0);
        let mut lines = vec![match self.is_whole {
            false => format!("the old group: {threshold} parties are needed, such as these"),
            true if usize::from(parties) == threshold => {
                format!("the old group: all {parties} parties are needed")
            }
            true => format!("the old group: {threshold} of its {parties} parties are needed"),
        }];
        let mut members = self.members.clone();
        members.sort_by_key(|(_, number)| *number);
        for (authority, number) in members {
            match order
                .members
                .iter()
                .zip(names)
                .find(|(member, _)| member.authority == authority)
            {
                Some((_, name)) => lines.push(format!("  {number}  {name}")),
                None => lines.extend([
                    format!("  {number}  a D-TA that leaves"),
                    format!("     {authority}"),
                ]),
            }
        }
        lines
    }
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
