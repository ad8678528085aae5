//! Plans with admin set and recovery quorum: valid ones, and who may not be in two sets.
use crate::holder::HolderPublicKeys;
use crate::plan::{
    CeremonyPlan, PlanTemplateError, PlanTemplateInput, PlannedHsmToken, SOME_HOLD_TWO_PHRASE,
    TemplateHolderSet, parse_plan, template,
};
use crate::test_holder::TestHolder;

fn people(names: &[&str]) -> Vec<HolderPublicKeys> {
    let make = |name: &&str| TestHolder::named(name);
    names
        .iter()
        .map(|name| make(name).public().clone())
        .collect()
}

fn try_written(sets: [(u8, &[HolderPublicKeys]); 3]) -> Result<String, PlanTemplateError> {
    let [(m, holders), admin, domain] = sets;
    let further = |(m, holders): (u8, _)| Some(TemplateHolderSet { m, holders });
    template(PlanTemplateInput {
        authority: &"east".parse().unwrap(),
        m,
        holders,
        admin: further(admin),
        domain: further(domain),
        approvers: &people(&["x", "y"]),
        token: &PlannedHsmToken {
            label: "l".into(),
            serial: "s".into(),
            seal: Default::default(),
        },
    })
}

fn written(
    unlock: &[HolderPublicKeys],
    admin: &[HolderPublicKeys],
    domain: &[HolderPublicKeys],
) -> String {
    try_written([(2, unlock), (2, admin), (2, domain)]).unwrap()
}

fn mistakes(text: &str) -> Vec<String> {
    let mistakes = parse_plan(text).unwrap_err().0;
    mistakes.iter().map(ToString::to_string).collect()
}

fn with_word(text: &str) -> String {
    text.replace(
        "plan = 1\n",
        &format!("plan = 1\nsome_hold_two = {SOME_HOLD_TWO_PHRASE:?}\n"),
    )
}

#[test]
fn a_template_with_three_sets_is_a_plan_without_mistakes() {
    let text = written(
        &people(&["a", "b", "c"]),
        &people(&["d", "e"]),
        &people(&["f", "g", "h"]),
    );
    let plan: CeremonyPlan = parse_plan(&text).unwrap();
    let sizes: Vec<_> = plan
        .sets()
        .map(|(kind, set)| format!("{kind} {}", set.threshold))
        .collect();
    assert_eq!(sizes, ["unlock 2 of 3", "admin 2 of 2", "domain 2 of 3"]);
    assert_eq!(plan.domain.unwrap().holders[2].name.as_str(), "h");
}

#[test]
fn every_mistake_in_a_further_set_is_named_by_line_and_field() {
    let text = written(
        &people(&["a", "b", "c"]),
        &people(&["d", "e"]),
        &people(&["f", "g", "h"]),
    );
    let bad = text
        .replace("[admin]\nm = 2", "[admin]\nm = 3")
        .replace("[domain]\nm = 2", "[domain]\nm = 1\ncopys = 2");
    let found = mistakes(&bad);
    let line = |part: &str, after| bad.lines().position(|l| l == part).unwrap() + 1 + after;
    assert_eq!(
        found,
        [
            format!(
                "line {}: `admin.m` is 3, more than the 2 holders; M must not be more than N",
                line("[admin]", 1)
            ),
            format!(
                "line {}: `domain.m` is 1 of 3: confirm this with one_alone = \"any one holder opens this alone\", or raise m",
                line("[domain]", 1)
            ),
            format!(
                "line {}: `domain.copys` is not a known key; did you mean `copies`?",
                line("[domain]", 2)
            ),
        ]
    );
    let few = people(&["z"]);
    let error = try_written([(2, &people(&["a", "b"])), (2, &few), (1, &few)]).unwrap_err();
    assert_eq!(
        error.to_string(),
        "the admin set: 2 of 1 can never be reached: M must not be more than N"
    );
    assert!(error.remedy().unwrap().contains("--admin-pub"));
}

#[test]
fn a_person_in_two_sets_is_named_unless_the_plan_says_so() {
    let unlock = people(&["a", "b", "c"]);
    let mut admin = people(&["d", "B"]);
    let mut domain = people(&["f", "g"]);
    domain[0] = admin[0].clone();
    let text = written(&unlock, &admin, &domain);
    let found = mistakes(&text);
    assert_eq!(found.len(), 2, "{found:#?}");
    assert!(found[0].contains(
        "`admin.holders[2].name` is the same as for holder 2 (b), so one person is in two sets; name somebody else, or add some_hold_two"
    ));
    assert!(
        found[1].contains("`domain.holders[1].name` is the same as for admin holder 1 (d)"),
        "{found:#?}"
    );
    parse_plan(&with_word(&text)).unwrap();
    let other_word = with_word(&text).replace(SOME_HOLD_TWO_PHRASE, "yes");
    assert!(mistakes(&other_word)[0].contains("`some_hold_two` must read exactly"));
    admin[1] = people(&["e"]).remove(0);
    let needless = with_word(&written(&unlock, &admin, &people(&["f", "g"])));
    assert!(mistakes(&needless)[0].contains("is allowed only if a person is in two"));
}

#[test]
fn one_key_under_two_names_in_two_sets_is_one_person() {
    let unlock = people(&["a", "b", "c"]);
    let mut domain = people(&["f", "g"]);
    domain[1].sign_key = unlock[2].sign_key;
    let found = mistakes(&written(&unlock, &people(&["d", "e"]), &domain));
    assert_eq!(found.len(), 1, "{found:#?}");
    assert!(found[0].contains("`domain.holders[2].sign_key` is the same as for holder 3 (c)"));
}

#[test]
fn those_who_could_open_both_the_unlock_and_the_admin_set_are_refused_whatever_is_said() {
    let unlock = people(&["a", "b", "c"]);
    let domain = people(&["f", "g"]);
    let admin = [
        unlock[0].clone(),
        unlock[1].clone(),
        people(&["d"]).remove(0),
    ];
    let found = mistakes(&with_word(&written(&unlock, &admin, &domain)));
    assert_eq!(found.len(), 1, "{found:#?}");
    assert!(found[0].contains(
        "`admin.holders` has 2 holders of the unlock set. With unlock M = 2 and admin M = 2 these people could reach the quorum of both sets alone"
    ));
    let three = try_written([(2, &unlock), (3, &admin), (2, &domain)]).unwrap();
    parse_plan(&with_word(&three)).unwrap();
}

#[test]
fn a_later_plan_deals_no_admin_set() {
    let text = written(
        &people(&["a", "b"]),
        &people(&["d", "e"]),
        &people(&["f", "g"]),
    );
    let later = text.replace(
        "plan = 1\n",
        &format!("plan = 1\nsucceeds = \"{}\"\n", "ab".repeat(32)),
    );
    let found = mistakes(&later);
    assert_eq!(found.len(), 1, "{found:#?}");
    assert!(found[0].contains("`admin` is allowed only in a plan that initialises a D-TA"));
}

#[test]
fn an_approver_who_holds_a_share_of_any_set_is_named() {
    let text = written(
        &people(&["a", "b"]),
        &people(&["d", "e"]),
        &people(&["x", "g"]),
    );
    let found = mistakes(&text);
    assert_eq!(found.len(), 1, "{found:#?}");
    assert!(
        found[0].contains("`approval.approvers[1].name` is the same as for recovery holder 1 (x)")
    );
}
