//! What a reshare changes in each set.
use operator_protocol::change::reshare::*;
use operator_protocol::plan;

use crate::change::reshare::testing::{plan_text, plan_with_domain};
use crate::keys::HolderSecrets;
use crate::testing::DtaWithHolders;

fn holder(name: &str) -> HolderSecrets {
    HolderSecrets::generate(&name.parse().unwrap()).unwrap()
}

fn describe_changes(dealt: &DtaWithHolders, text: &str) -> Vec<String> {
    let plan = plan::parse_plan(text).unwrap();
    let changes = HolderSetChange::planned(&plan, dealt.chain.current());
    changes.iter().map(HolderSetChange::to_string).collect()
}

#[test]
fn who_comes_and_who_goes_is_said_of_every_set_that_is_dealt() {
    let dealt = DtaWithHolders::new(2, 3);
    let stays = dealt.holders[0].duplicate();
    let text = plan_with_domain(
        &dealt,
        (1, &[stays, holder("dave")]),
        Some((1, &[holder("gina").public().clone()])),
    );
    assert_eq!(
        describe_changes(&dealt, &text),
        [
            "unlock set: 1 of 2 instead of 2 of 3; joining: dave; leaving: holder-2, holder-3",
            "recovery quorum: 1 of 1, newly created; joining: gina; leaving: nobody"
        ]
    );
}

#[test]
fn another_key_under_the_same_name_is_no_holder_who_stays() {
    let dealt = DtaWithHolders::new(2, 2);
    let both = [dealt.holders[0].duplicate(), holder("holder-2")];
    assert_eq!(
        describe_changes(&dealt, &plan_text(&dealt, 2, &both)),
        ["unlock set: 2 of 2 as before; joining: holder-2 (new key); leaving: holder-2 (old key)"]
    );
}
