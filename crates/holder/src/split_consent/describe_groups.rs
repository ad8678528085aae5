//! The old group and the new one, as they are shown to whoever must agree to a split.

use split::SplitOrder;
use wire::api::AuthorityIdHex;

use crate::ReviewLine;

/// Today's group and the new one: who is in them, who hands on the key, and what they could then do together. `before`
/// is the order that made today's group, if this D-TA has it.
#[must_use]
pub fn describe(
    order: &SplitOrder,
    names: &[String],
    before: Option<&SplitOrder>,
) -> Vec<ReviewLine> {
    let threshold = order.threshold;
    let parties = order.parties();
    let old = OldGroup::from_orders(order, before);
    let mut lines = old.describe(order, names);

    lines.push(ReviewLine::text(format!(
        "the new group: any {threshold} of these {parties} parties"
    )));
    if usize::from(threshold) < old.threshold {
        let warning = format!(
            "A LOWER THRESHOLD: {threshold} instead of {}",
            old.threshold
        );
        lines.push(ReviewLine::entry("  ", warning));
    }

    let mut continued = Vec::new();
    for number in 1..=parties {
        let members = order.members.iter().zip(names);
        let members = Vec::from_iter(members.filter(|(member, _)| member.number == number));

        // If the machines of one old party get two numbers, the second is a further party too.
        let mut old_numbers = members
            .iter()
            .filter_map(|(member, _)| old.number_of(member.authority));
        let old_number = old_numbers.find(|old_number| !continued.contains(old_number));
        continued.extend(old_number);

        for (member, name) in members {
            let deals = order
                .dealer(member.authority)
                .map(|dealer| format!(", splits its key {}", dealer.key));
            let text = format!(
                "{name}, customer {}{}",
                member.customer,
                deals.unwrap_or_default()
            );
            lines.push(ReviewLine::entry(format!("  {number}  "), text));
            lines.push(ReviewLine::detail("     ", member.authority));

            let mark = match old_number {
                Some(_) if old.number_of(member.authority) == old_number => continue,
                _ if !old.is_complete => "contributes no key, and MAY BE NEW",
                Some(_) => "AN ADDITIONAL MACHINE of this party",
                None => "AN ADDITIONAL PARTY",
            };
            lines.push(ReviewLine::entry("     ", mark));
        }
    }

    let warning = format!(
        "Any {threshold} of these parties can then impersonate this customer's users, and the other parties will not notice."
    );
    lines.push(ReviewLine::text(warning));
    lines
}

/// Who can impersonate the customer's users today.
struct OldGroup {
    threshold: usize,
    /// Each member with its party.
    members: Vec<(AuthorityIdHex, u8)>,
    /// Whether `members` is the whole group. The new order alone names only the dealers.
    is_complete: bool,
}

impl OldGroup {
    fn from_orders(order: &SplitOrder, before: Option<&SplitOrder>) -> Self {
        // Ordinary keys are dealt by all their D-TAs, and threshold shares by t parties. So the order itself shows the
        // old t.
        let dealers = order.dealers.len();
        let has_shares = order.dealers[0].number.is_some();
        match before.filter(|before| !has_shares || usize::from(before.threshold) == dealers) {
            Some(before) => Self {
                threshold: before.threshold.into(),
                members: before
                    .members
                    .iter()
                    .map(|one| (one.authority, one.number))
                    .collect(),
                is_complete: true,
            },
            None => Self {
                threshold: dealers,
                members: (order.dealers.iter().zip(1..))
                    .map(|(one, place)| (one.authority, one.number.unwrap_or(place)))
                    .collect(),
                is_complete: !has_shares,
            },
        }
    }

    fn number_of(&self, authority: AuthorityIdHex) -> Option<u8> {
        let found = self.members.iter().find(|(id, _)| *id == authority);
        found.map(|(_, number)| *number)
    }

    fn describe(&self, order: &SplitOrder, names: &[String]) -> Vec<ReviewLine> {
        let threshold = self.threshold;
        let parties = self
            .members
            .iter()
            .map(|(_, number)| *number)
            .max()
            .unwrap_or(0);

        let mut lines = vec![ReviewLine::text(match self.is_complete {
            false => format!("the old group: {threshold} parties are needed, such as these"),
            true if usize::from(parties) == threshold => {
                format!("the old group: all {parties} parties are needed")
            }
            true => format!("the old group: {threshold} of its {parties} parties are needed"),
        })];

        let mut members = self.members.clone();
        members.sort_by_key(|(_, number)| *number);
        for (authority, number) in members {
            match order
                .members
                .iter()
                .zip(names)
                .find(|(member, _)| member.authority == authority)
            {
                Some((_, name)) => lines.push(ReviewLine::entry(format!("  {number}  "), name)),
                None => lines.extend([
                    ReviewLine::entry(format!("  {number}  "), "a D-TA that leaves"),
                    ReviewLine::entry("     ", authority),
                ]),
            }
        }

        lines
    }
}
