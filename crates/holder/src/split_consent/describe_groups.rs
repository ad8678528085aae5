//! The old group and the new one, as they are shown to whoever must agree to a split.

use std::collections::BTreeSet;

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
    let mut notes = Vec::new();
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

            let has_new_key = before.is_some_and(|before| {
                before.member(member.authority).is_some()
                    && before.number_with_same_keys(member).is_none()
            });
            let mark = match old_number {
                Some(_) if old.number_of(member.authority) == old_number => match has_new_key {
                    true => "A NEW NODE KEY",
                    false => continue,
                },
                _ if !old.is_complete => "contributes no key, and MAY BE NEW",
                Some(_) => "AN ADDITIONAL MACHINE of this party",
                None => "AN ADDITIONAL PARTY",
            };
            lines.push(ReviewLine::entry("     ", mark));

            // This machine may stand in for a party, or beside a new party's real machine, on its operator's word alone.
            let may_stand_in = old_number.is_some()
                || !old.is_complete
                || order.is_one_of_several(member.authority);
            if has_new_key {
                notes.push(ReviewLine::note(format!(
                    "{name} has a new node key, so it MAY BE ANOTHER MACHINE. Have one of that party's holders, and \
                     not its operator, confirm that its HSMs have changed."
                )));
            } else if !order.party_deals(number) && may_stand_in {
                notes.push(ReviewLine::note(format!(
                    "{name} gets a threshold share, but NO HOLDER OF ITS PARTY IS ASKED. Have one of that party's \
                     holders, and not its operator, confirm that it is their machine."
                )));
            }
        }
    }
    lines.extend(notes);
    lines.extend(old.describe_leaving_parties(order));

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
        // old t. More parties deal only if each of them has several machines, and may have to consent.
        let dealers = order.dealers.len();
        let has_shares = order.dealers[0].number.is_some();
        let may_exceed = order
            .dealers
            .iter()
            .all(|dealer| order.is_one_of_several(dealer.authority));
        let fits = |before: &&SplitOrder| {
            let threshold = usize::from(before.threshold);
            !has_shares || threshold == dealers || (may_exceed && threshold < dealers)
        };

        match before.filter(fits) {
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

    /// A note for each party that has no machine in the new group. Its operator may only claim that the machine is
    /// lost, and offer a private D-TA in its place, in this split or in a later one.
    fn describe_leaving_parties(&self, order: &SplitOrder) -> Vec<ReviewLine> {
        let mut leaving = BTreeSet::from_iter(self.members.iter().map(|(_, number)| *number));
        for (authority, number) in &self.members {
            if order.member(*authority).is_some() {
                leaving.remove(number);
            }
        }

        leaving
            .into_iter()
            .map(|number| {
                ReviewLine::note(format!(
                    "Party {number} of the old group leaves, and NO HOLDER OF THAT PARTY IS ASKED. Have one of its \
                     holders, and not its operator, confirm that it leaves, and which D-TA takes its place, if any."
                ))
            })
            .collect()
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

#[cfg(test)]
mod tests {
    use split::{MemberNodeKey, SplitDealer, SplitMember};
    use wire::api::{CommitmentHex, KeyVersion, Suite};
    use wire::keys::{SignatureAlgorithm, SigningKey};

    use super::*;

    const THREE: &[(u8, u8)] = &[(1, 1), (2, 2), (3, 3)];

    /// A group that needs two parties. Each member is an id with its number. A dealer's id is also its old number.
    fn order(members: &[(u8, u8)], dealers: &[u8]) -> SplitOrder {
        let commitment = CommitmentHex::from_bytes([1; 48]);
        let member = |(id, number): &(u8, u8)| SplitMember {
            authority: AuthorityIdHex::from_bytes([*id; 32]),
            customer: "acme".to_owned(),
            node_keys: Vec::new(),
            number: *number,
        };
        let dealer = |id: &u8| SplitDealer {
            authority: AuthorityIdHex::from_bytes([*id; 32]),
            key: KeyVersion::FIRST,
            commitment,
            number: Some(*id),
        };
        SplitOrder {
            id: base::Hex([1; 16]),
            created: 0,
            expires: 1,
            suite: Suite::Ro,
            threshold: 2,
            commitment,
            members: members.iter().map(member).collect(),
            dealers: dealers.iter().map(dealer).collect(),
        }
    }

    /// What a holder sees without opening the details. The members are named m1, m2 and so on.
    fn screen(order: &SplitOrder, before: Option<&SplitOrder>) -> String {
        let names = Vec::from_iter((1..=order.members.len()).map(|at| format!("m{at}")));
        let mut lines = describe(order, &names, before);
        lines.retain(|line| !line.is_detail());
        serde_json::to_string(&lines).unwrap()
    }

    #[test]
    fn holders_see_each_change_of_a_party_whose_own_holders_are_not_asked() {
        let before = order(THREE, &[1, 2]);
        let mut rekeyed = before.clone();
        let key = SigningKey::generate(SignatureAlgorithm::Ed25519).unwrap();
        rekeyed.members[2].node_keys = vec![MemberNodeKey(key.verifying_key().clone())];
        let replaced = order(&[(1, 1), (2, 2), (9, 3)], &[1, 2]);
        let second = order(&[(1, 1), (2, 2), (3, 3), (9, 3)], &[1, 2]);
        let new_with_two = order(&[THREE, &[(8, 4), (9, 4)]].concat(), &[1, 2]);

        let leaves = "Party 3 of the old group leaves, and NO HOLDER OF THAT PARTY IS ASKED";
        let gets = |name| format!("{name} gets a threshold share, but NO HOLDER OF ITS PARTY");
        for (order, before, expected) in [
            (&replaced, Some(&before), leaves),
            (&order(&THREE[..2], &[1, 2]), Some(&before), leaves),
            (&replaced, None, &gets("m3")),
            (
                &rekeyed,
                Some(&before),
                "m3 has a new node key, so it MAY BE ANOTHER MACHINE",
            ),
            (&rekeyed, Some(&before), "A NEW NODE KEY"),
            (&second, Some(&before), &gets("m4")),
            (&new_with_two, Some(&before), &gets("m5")),
        ] {
            let shown = screen(order, before);
            assert!(shown.contains(expected), "{expected}: {shown}");
        }
    }

    #[test]
    fn a_renewal_a_further_party_and_a_party_that_deals_get_no_note() {
        let before = order(THREE, &[1, 2]);
        for order in [
            before.clone(),
            order(&[THREE, &[(9, 4)]].concat(), &[1, 2]),
            order(&[THREE, &[(9, 3)]].concat(), &[1, 3]),
        ] {
            let shown = screen(&order, Some(&before));
            assert!(!shown.contains("NO HOLDER"), "{shown}");
        }
    }

    #[test]
    fn only_parties_with_several_machines_explain_more_dealers_than_the_old_threshold() {
        let before = order(THREE, &[1, 2]);
        let doubled = order(&[THREE, &[(7, 1), (8, 2), (9, 3)]].concat(), &[1, 2, 3]);
        assert!(!screen(&doubled, Some(&before)).contains("LOWER"));
        let shown = screen(&order(THREE, &[1, 2, 3]), Some(&before));
        assert!(
            shown.contains("A LOWER THRESHOLD: 2 instead of 3"),
            "{shown}"
        );
    }
}
