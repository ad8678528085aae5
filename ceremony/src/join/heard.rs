//! Operators attest their D-TAs to each other by voice, in place of `.vkey` files.
//!
//! Each member has its own fingerprint for a split order. An operator's tool shows that fingerprint only if the order
//! has the D-TA's true keys. So whoever hears it from that operator knows that both have the same order, and which
//! member is that operator's.

use base::error::{refused, usage};
use base::{Hash, Result, sha256};
use cli_support::console::{self, Needed};
use cli_support::words::Typed;
use split::{Member, Order, Vouched};

/// How many words an operator types: 132 bits.
pub(super) const TYPED_WORDS: usize = 12;

const OTHERS: Needed = Needed {
    what: "the words of the other parties",
    instead: "pass --heard or --party for each",
};

/// The hash behind the fingerprint that this D-TA's operator reads out.
pub(super) fn own_hash(order: &Order, own: &Vouched) -> Result<Hash> {
    let is_true = |member: &&Member| {
        member
            .node_keys
            .iter()
            .all(|key| own.node_keys.contains(key))
    };
    let member = order.member(own.authority).filter(is_true).ok_or_else(|| {
        refused("the check `parties` failed: the order does not have this D-TA's true keys")
            .remedy_is("do not join; send the customer a new answer, and tell the other operators")
    })?;
    Ok(hash_of(order, member))
}

fn hash_of(order: &Order, member: &Member) -> Hash {
    let parts: [&[u8]; 3] = [
        b"dta member v1\0",
        &order.hash().0,
        member.authority.as_bytes(),
    ];
    sha256(&parts.concat())
}

/// The parties of the order, each attested by its operator's fingerprint. Asks for those that were not passed as flags.
pub(super) fn parties(
    order: &Order,
    own: Vouched,
    heard: &[(String, String)],
) -> Result<Vec<Vec<Vouched>>> {
    // Fingerprints do not say which machines belong together.
    if usize::from(order.parties()) < order.members.len() {
        return Err(
            usage("--party is needed, since a party of this group has several machines")
                .remedy_is("pass --party with the .vkey files of each party"),
        );
    }

    let mut known = vec![own];
    for (name, typed) in heard {
        known.push(identify(order, &known, name, typed)?);
    }

    while known.len() < order.members.len() {
        let number = known.len();
        let others = order.members.len() - 1;
        let name = console::ask(
            &format!("Name of other party {number} of {others}: "),
            OTHERS,
        )?;
        let typed = console::ask(
            "The first 12 words that its operator reads to you: ",
            OTHERS,
        )?;
        match identify(order, &known, name.trim(), &typed) {
            Ok(one) => known.push(one),
            Err(error) => console::complain(&error, error.remedy()),
        }
    }

    Ok(known.into_iter().map(|one| vec![one]).collect())
}

fn identify(order: &Order, known: &[Vouched], name: &str, typed: &str) -> Result<Vouched> {
    let typed = Typed::read(typed, TYPED_WORDS, &format!("the operator of {name}"))?;
    let mut members = order.members.iter();
    let member = members.find(|member| typed.begins(&hash_of(order, member)));
    let member = member.ok_or_else(|| {
        refused(format!("the check `parties` failed: no member of the order has the words of {name}")).remedy_is(
            "have that operator read them again; if they still differ, the order does not name that D-TA, so do not join",
        )
    })?;

    if let Some(same) = known.iter().find(|one| one.authority == member.authority) {
        return Err(refused(format!("these are the words of {}", same.name))
            .remedy_is("type those of another party"));
    }

    Ok(Vouched {
        name: name.to_owned(),
        authority: member.authority,
        node_keys: member.node_keys.clone(),
    })
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use test_ceremony::refusal::{Row, assert_each_refused, assert_refused};
    use wire::api::{CommitmentHex, Suite};

    use super::*;
    use crate::join::group;
    use crate::testing::Dealt;

    /// An order for two parties, and the first party's own view of its keys.
    fn order() -> (Order, Vouched) {
        let both = [1, 2].map(|_| group::own(&Dealt::new(2, 2).chain).unwrap());
        let member = |(party, number): (&Vouched, u8)| Member {
            authority: party.authority,
            customer: "acme".to_owned(),
            node_keys: party.node_keys.clone(),
            number,
        };
        let order = Order {
            id: base::Hex([1; 16]),
            created: 0,
            expires: 1,
            suite: Suite::Ro,
            threshold: 2,
            commitment: CommitmentHex::from_bytes([1; 48]),
            members: both.iter().zip(1..).map(member).collect(),
            dealers: Vec::new(),
        };
        (order, both[0].clone())
    }

    #[test]
    fn an_operator_gets_words_only_for_an_order_with_the_true_keys() {
        let (order, own) = order();
        let rows: &[Row<Order>] = &[
            ("*true keys", |order| drop(order.members.remove(0))),
            ("*true keys", |order| {
                let key = test_ceremony::refusal::stranger().public().sign_key;
                let key = wire::keys::VerifyingKey::from_raw(key.as_bytes()).unwrap();
                order.members[0].node_keys.push(split::NodeKey(key));
            }),
        ];
        assert_each_refused(&order, |order| own_hash(order, &own), rows);
    }

    #[test]
    fn words_vouch_for_one_other_party_of_one_order() {
        let (order, own) = order();
        let hear = |received: &Order, speaker: usize| {
            let words = cli_support::words::of_hash(&hash_of(&order, &order.members[speaker]).0);
            parties(received, own.clone(), &[("west".to_owned(), words)])
        };

        let rows: &[Row<Order>] = &[
            ("*no member of the order has", |order| order.threshold = 1),
            ("*has several machines", |order| order.members[1].number = 1),
        ];
        assert_each_refused(&order, |received| hear(received, 1), rows);
        assert_refused(hear(&order, 0), "these are the words of Test D-TA");
    }
}
