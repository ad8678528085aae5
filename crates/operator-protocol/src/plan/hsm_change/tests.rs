use super::*;
use crate::holder::HolderPublicKeys;
use crate::plan::{AnyPlan, HsmTemplateInput, hsm_template, parse_any_plan};
use crate::test_holder::TestHolder;

fn people(names: &[&str]) -> Vec<HolderPublicKeys> {
    let make = |name: &&str| TestHolder::named(name);
    names
        .iter()
        .map(|name| make(name).public().clone())
        .collect()
}

fn written(approvers: &[HolderPublicKeys]) -> String {
    hsm_template(HsmTemplateInput {
        authority: &"east".parse().unwrap(),
        succeeds: &ManifestHash::from_bytes([7; 32]),
        change: HsmChangeKind::Add,
        token: &PlannedHsmToken {
            label: "spare".into(),
            serial: "8a4b".into(),
            seal: Default::default(),
        },
        approvers,
    })
    .unwrap()
}

fn mistakes(text: &str) -> Vec<String> {
    let Err(PlanMistakes(found)) = parse_any_plan(text) else {
        panic!("no mistakes: {text}");
    };
    found.iter().map(ToString::to_string).collect()
}

#[test]
fn a_template_is_a_plan_without_mistakes_and_says_who_comes() {
    let approvers = people(&["xena", "yara"]);
    let plan = match parse_any_plan(&written(&approvers)).unwrap() {
        AnyPlan::Hsm(plan) => plan,
        AnyPlan::Ceremony(plan) => panic!("{plan:?}"),
    };
    assert_eq!(plan.change, HsmChangeKind::Add);
    assert_eq!(plan.succeeds, ManifestHash::from_bytes([7; 32]));
    assert_eq!(plan.token.serial, "8a4b");
    assert_eq!(plan.approval().unwrap().m, 2);
    assert_eq!(plan.notices().len(), 1, "all of them must approve");
    let less = written(&[]).replace("\"add\"", "\"remove\"");
    let plan = parse_hsm_plan(&less).unwrap();
    assert_eq!(plan.change, HsmChangeKind::Remove);
    assert!(plan.notices()[0].contains("No approvers are named"));
}

#[test]
fn every_mistake_is_named_by_field_and_line() {
    let text = written(&[])
        .replace("change = \"add\"", "change = \"swap\"")
        .replace(
            "token_serial = \"8a4b\"",
            "token_serial = \"\"\npin = \"1\"",
        )
        .replace("authority", "autority");
    let found = mistakes(&text);
    for expected in [
        "`autority` is not a known key; did you mean `authority`?",
        "`authority` is missing",
        "`change` is \"swap\"; expected \"add\" or \"remove\"",
        "`hsm.token_serial` must have 1 to 64 characters",
        "`hsm.pin` belongs in hsm.toml",
    ] {
        assert!(
            found.iter().any(|mistake| mistake.contains(expected)),
            "{expected}: {found:#?}"
        );
    }
    let unlock = format!("{}\n[unlock]\nm = 1\n", written(&[]));
    assert!(mistakes(&unlock)[0].contains("`unlock` is not a known key"));
    let later = written(&[]).replace("plan = 1\n", "plan = 2\n");
    assert!(mistakes(&later)[0].contains("is version 2; this tool supports only version 1"));
}

#[test]
fn a_holder_approves_only_if_the_plan_says_so() {
    let approvers = people(&["xena", "yara"]);
    let text = written(&approvers);
    let both = |text: &str| {
        let keys = [approvers[1].sign_key].into_iter();
        let plan = parse_hsm_plan(text).unwrap();
        plan.approver_among(keys).map(str::to_owned)
    };
    assert_eq!(both(&text).as_deref(), Some("yara"));
    let message = format!("[approval]\nholders_approve = {HOLDERS_APPROVE_PHRASE:?}");
    assert_eq!(both(&text.replace("[approval]", &message)), None);
    let wrong = text.replace("[approval]", "[approval]\nholders_approve = \"yes\"");
    assert!(mistakes(&wrong)[0].contains("`approval.holders_approve` must read exactly"));
}
