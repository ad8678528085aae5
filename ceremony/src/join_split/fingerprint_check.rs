//! Operators attest their D-TAs to each other by voice, in place of `.vkey` files.
//!
//! Each member has its own fingerprint for a split order. An operator's tool shows that fingerprint only if the order
//! has the D-TA's true keys. So whoever hears it from that operator knows that both have the same order, and which
//! member is that operator's.

use base::error::{refused, usage};
use base::{Hash, Result, sha256};
use cli_support::fingerprint::TypedFingerprint;
use cli_support::terminal_io::{self, RequiredInput};
use split::{AttestedMember, SplitMember, SplitOrder};

/// How many words an operator types: 132 bits.
pub(super) const TYPED_WORDS: usize = 12;

const OTHER_FINGERPRINTS: RequiredInput = RequiredInput {
    what: "the fingerprints of the other parties",
    remedy: "pass --fingerprint or --party for each party",
};

/// The hash behind the fingerprint that this D-TA's operator reads out.
pub(super) fn own_hash(order: &SplitOrder, own: &AttestedMember) -> Result<Hash> {
    let is_true = |member: &&SplitMember| {
        member
            .node_keys
            .iter()
            .all(|key| own.node_keys.contains(key))
    };
    let member = order.member(own.authority).filter(is_true).ok_or_else(|| {
        refused(
            "the check `parties` failed: the split proposal does not list this D-TA's actual keys",
        )
        .remedy_is("do not join; send the customer a new answer file from this D-TA, and tell the other operators")
    })?;
    Ok(member_hash(order, member))
}

fn member_hash(order: &SplitOrder, member: &SplitMember) -> Hash {
    let parts: [&[u8]; 3] = [
        b"dta member v1\0",
        &order.hash().0,
        member.authority.as_bytes(),
    ];
    sha256(&parts.concat())
}

/// The parties of the order, each attested by its operator's fingerprint. Asks for those that were not passed as flags.
pub(super) fn confirm_parties(
    order: &SplitOrder,
    own: AttestedMember,
    fingerprints: &[(String, String)],
) -> Result<Vec<Vec<AttestedMember>>> {
    // Fingerprints do not say which machines belong together.
    if usize::from(order.parties()) < order.members.len() {
        return Err(
            usage("--party is needed, since a party of this group has several machines")
                .remedy_is("pass --party with the .vkey files of each party"),
        );
    }

    let mut known = vec![own];
    for (name, typed) in fingerprints {
        known.push(identify(order, &known, name, typed)?);
    }

    while known.len() < order.members.len() {
        let number = known.len();
        let others = order.members.len() - 1;
        let name = terminal_io::ask(
            &format!("Name of other party {number} of {others}: "),
            OTHER_FINGERPRINTS,
        )?;
        let typed = terminal_io::ask(
            "Fingerprint from its operator (first 12 words): ",
            OTHER_FINGERPRINTS,
        )?;
        match identify(order, &known, name.trim(), &typed) {
            Ok(one) => known.push(one),
            Err(error) => terminal_io::print_error(&error, error.remedy()),
        }
    }

    Ok(known.into_iter().map(|one| vec![one]).collect())
}

fn identify(
    order: &SplitOrder,
    known: &[AttestedMember],
    name: &str,
    typed: &str,
) -> Result<AttestedMember> {
    let typed = TypedFingerprint::parse(typed, TYPED_WORDS, &format!("the operator of {name}"))?;
    let mut members = order.members.iter();
    let member = members.find(|member| typed.is_prefix_of(&member_hash(order, member)));
    let member = member.ok_or_else(|| {
        refused(format!("the check `parties` failed: no member in the split proposal has the fingerprint of {name}")).remedy_is(
            "have that operator read the fingerprint again; if it still differs, the split proposal does not name \
             that D-TA, so do not join",
        )
    })?;

    if let Some(same) = known.iter().find(|one| one.authority == member.authority) {
        return Err(refused(format!("this is the fingerprint of {}", same.name))
            .remedy_is("type the fingerprint of another party"));
    }

    Ok(AttestedMember {
        name: name.to_owned(),
        authority: member.authority,
        node_keys: member.node_keys.clone(),
    })
}

#[cfg(test)]
mod tests {
    use test_ceremony::refusal::{RefusalCase, assert_each_refused, assert_refused};
    use wire::api::{CommitmentHex, Suite};

    use super::*;
    use crate::join_split::member_keys;
    use crate::testing::DtaWithHolders;

    /// An order for two parties, and the first party's own view of its keys.
    fn order() -> (SplitOrder, AttestedMember) {
        let both =
            [1, 2].map(|_| member_keys::own_member(&DtaWithHolders::new(2, 2).chain).unwrap());
        let member = |(party, number): (&AttestedMember, u8)| SplitMember {
            authority: party.authority,
            customer: "acme".to_owned(),
            node_keys: party.node_keys.clone(),
            number,
        };
        let order = SplitOrder {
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
    fn an_operator_gets_a_fingerprint_only_for_a_proposal_with_the_true_keys() {
        let (order, own) = order();
        let rows: &[RefusalCase<SplitOrder>] = &[
            ("*actual keys", |order| drop(order.members.remove(0))),
            ("*actual keys", |order| {
                let key = test_ceremony::refusal::unknown_holder().public().sign_key;
                let key = wire::keys::VerifyingKey::from_raw(key.as_bytes()).unwrap();
                order.members[0].node_keys.push(split::MemberNodeKey(key));
            }),
        ];
        assert_each_refused(&order, |order| own_hash(order, &own), rows);
    }

    #[test]
    fn a_fingerprint_vouches_for_one_other_party_of_one_proposal() {
        let (order, own) = order();
        let hear = |received: &SplitOrder, speaker: usize| {
            let words = cli_support::fingerprint::from_hash(
                &member_hash(&order, &order.members[speaker]).0,
            );
            confirm_parties(received, own.clone(), &[("west".to_owned(), words)])
        };

        let rows: &[RefusalCase<SplitOrder>] = &[
            ("*no member in the split proposal has", |order| {
                order.threshold = 1
            }),
            ("*has several machines", |order| order.members[1].number = 1),
        ];
        assert_each_refused(&order, |received| hear(received, 1), rows);
        assert_refused(hear(&order, 0), "this is the fingerprint of Test D-TA");
    }
}
