//! Valid plans, and every kind of mistake with its line and field.
use super::*;
use crate::holder::HolderPublicKeys;
use crate::test_holder::TestHolder;

fn holders(count: usize) -> Vec<HolderPublicKeys> {
    let make = |number| TestHolder::named(&format!("holder-{number}"));
    (1..=count)
        .map(|number| make(number).public().clone())
        .collect()
}

fn written(m: u8, n: usize) -> String {
    let token = PlannedHsmToken {
        label: "dta east".into(),
        serial: "7f3a\"9b2c".into(),
        seal: Default::default(),
    };
    let authority = "D-TA \"East\"".parse().unwrap();
    template(PlanTemplateInput {
        authority: &authority,
        m,
        holders: &holders(n),
        admin: None,
        domain: None,
        approvers: &[],
        token: &token,
    })
    .unwrap()
}

fn mistakes(text: &str) -> Vec<String> {
    parse_plan(text)
        .unwrap_err()
        .0
        .iter()
        .map(PlanMistake::to_string)
        .collect()
}

/// The number of the first line that contains `part`.
fn line(text: &str, part: &str) -> usize {
    text.lines().position(|line| line.contains(part)).unwrap() + 1
}

#[test]
fn a_template_is_a_plan_without_mistakes() {
    let text = written(3, 5);
    let plan = parse_plan(&text).unwrap();
    assert_eq!(plan.authority.as_str(), "D-TA \"East\"");
    assert_eq!(plan.unlock.threshold.to_string(), "3 of 5");
    assert_eq!(plan.unlock.holders[4].name.as_str(), "holder-5");
    assert_eq!(plan.token.serial, "7f3a\"9b2c");
    assert_eq!(plan.suites, [Suite::Ro, Suite::Nu]);
    let [no_domain, no_approvers] = &plan.notices()[..] else {
        panic!("{:#?}", plan.notices())
    };
    assert_eq!(
        no_domain,
        "The plan has no recovery quorum: if the HSM is lost, so is the D-TA."
    );
    assert!(no_approvers.starts_with("No approvers are named"));
    use sha2::Digest;
    assert_eq!(
        plan.hash.to_string(),
        hex::encode(sha2::Sha256::digest(text.as_bytes()))
    );
}

#[test]
fn every_mistake_is_named_at_once_by_line_and_field() {
    let good = written(3, 3);
    let bad = good
        .replace("m = 3", "m = 4")
        .replace("\"NU\"]", "\"XX\", \"RO\"]")
        .replace("token_serial", "token_seriel")
        .replace("holder-2", "holder/2");
    let second = line(&bad, "holder/2");
    assert_eq!(
        mistakes(&bad),
        [
            format!(
                "line {}: `suites` names the unknown suite \"XX\"; expected RO, NU or MILAGRO",
                line(&bad, "suites =")
            ),
            format!("line {}: `suites` names RO twice", line(&bad, "suites =")),
            format!(
                "line {}: `unlock.m` is 4, more than the 3 holders; M must not be more than N",
                line(&bad, "m = 4")
            ),
            format!(
                "line {second}: `unlock.holders[2].name` is not valid: \"holder/2\" is not a valid holder name: it contains the character \"/\"; use only letters, digits, spaces and . _ - @ '"
            ),
            format!(
                "line {}: `hsm.token_serial` is missing; expected a string",
                line(&bad, "[hsm]")
            ),
            format!(
                "line {}: `hsm.token_seriel` is not a known key; did you mean `token_serial`?",
                line(&bad, "token_seriel")
            ),
        ]
    );
}

#[test]
fn two_holders_with_one_name_key_or_recipient_are_named() {
    let text = written(2, 3);
    let plan = parse_plan(&text).unwrap();
    let [first, second, third] = &plan.unlock.holders[..] else {
        unreachable!()
    };
    let bad = text
        .replace(&second.sign_key.to_string(), &first.sign_key.to_string())
        .replace(&third.recipient.to_string(), &first.recipient.to_string())
        .replace("holder-3", "Holder-1");
    let found = mistakes(&bad);
    assert_eq!(found.len(), 3, "{found:#?}");
    assert!(found[0].ends_with("`unlock.holders[2].sign_key` is the same as for holder 1 (holder-1); each holder needs their own"));
    assert!(found[1].contains("`unlock.holders[3].name` is the same as for holder 1"));
    assert!(found[2].contains("`unlock.holders[3].recipient` is the same as for holder 1"));
}

#[test]
fn one_of_several_needs_an_explicit_word() {
    let text = written(1, 3);
    let plan = parse_plan(&text).unwrap();
    assert_eq!(
        plan.notices()[0],
        "Any one of the 3 holders can unlock the D-TA alone."
    );
    let without: String = text
        .lines()
        .filter(|l| !l.starts_with("one_alone"))
        .map(|l| format!("{l}\n"))
        .collect();
    let found = mistakes(&without);
    assert_eq!(found.len(), 1);
    assert!(found[0].ends_with("`unlock.m` is 1 of 3: confirm this with one_alone = \"any one holder opens this alone\", or raise m"));
    let wrong = text.replace(ONE_ALONE_PHRASE, "yes");
    assert!(mistakes(&wrong)[0].contains("`unlock.one_alone` must read exactly"));
    let needless = written(2, 3).replace(
        "n = 3",
        "n = 3\none_alone = \"any one holder opens this alone\"",
    );
    assert!(
        mistakes(&needless)[0].contains("is allowed only if M = 1 and there are several holders")
    );
}

#[test]
fn one_of_one_is_a_plan_and_is_said_plainly() {
    let plan = parse_plan(&written(1, 1)).unwrap();
    assert!(plan.notices()[0].starts_with("holder-1 alone can unlock"));
}

#[test]
fn thresholds_out_of_bounds_are_named() {
    let seventeen = written(2, 16).replace("n = 16", "n = 17");
    let found = mistakes(&seventeen);
    assert!(
        found
            .iter()
            .any(|m| m.ends_with("`unlock.n` is 17; N must be 1 to 16")),
        "{found:#?}"
    );
    assert!(
        found
            .iter()
            .any(|m| m.ends_with("`unlock.n` is 17, but 16 holders are listed"))
    );
    let zero = written(2, 3).replace("m = 2", "m = 0");
    assert!(mistakes(&zero)[0].ends_with("`unlock.m` is 0; M must be at least 1"));
    let negative = written(2, 3).replace("m = 2", "m = -2");
    assert!(
        mistakes(&negative)[0].ends_with("`unlock.m` is -2; expected a whole number, 0 or more")
    );
    let authority = "x".parse().unwrap();
    let token = PlannedHsmToken {
        label: "l".into(),
        serial: "s".into(),
        seal: Default::default(),
    };
    let error = template(PlanTemplateInput {
        authority: &authority,
        m: 4,
        holders: &holders(3),
        admin: None,
        domain: None,
        approvers: &[],
        token: &token,
    })
    .unwrap_err();
    assert_eq!(
        error.to_string(),
        "the unlock set: 4 of 3 can never be reached: M must not be more than N"
    );
}

#[test]
fn slot_module_and_pin_have_no_place_in_a_plan() {
    let text = written(2, 3).replace("[hsm]\n", "[hsm]\npin = \"1234\"\nslot = 3\n");
    let found = mistakes(&text);
    assert_eq!(found.len(), 2);
    assert!(found[0].ends_with(
        "`hsm.pin` belongs in hsm.toml on the machine, never in a plan that people review"
    ));
}

#[test]
fn what_is_not_toml_is_named_by_line() {
    let found = mistakes("plan = 1\nauthority = \"x\nsuites = [\"RO\"]\n");
    assert!(
        found
            .iter()
            .any(|m| m == "line 2: invalid basic string, expected `\"`"),
        "{found:#?}"
    );
    // Such a line gets only the syntax error: nobody asked for M = 0.
    let doubled = written(2, 3).replacen("m = 2", "m = = 2", 1);
    let found = mistakes(&doubled);
    assert!(found[0].contains("extra `=`"), "{found:#?}");
    assert!(!found.iter().any(|m| m.contains("unlock.m")), "{found:#?}");
    assert!(mistakes("").len() >= 5);
    assert!(
        mistakes("plan = 2")[0].contains("`plan` is version 2; this tool supports only version 1")
    );
    let wrong = mistakes("plan = \"1\"\nauthority = 5\nsuites = \"RO\"\nunlock = 1\nhsm = []\n");
    assert_eq!(
        wrong[1],
        "line 2: `authority` has type integer; expected a string"
    );
}

#[test]
fn a_plan_for_a_later_admin_set_names_the_one_in_force() {
    let people = holders(4);
    let (unlock, admin) = people.split_at(2);
    let token = PlannedHsmToken {
        label: "dta".into(),
        serial: "7f3a".into(),
        seal: Default::default(),
    };
    let founding = template(PlanTemplateInput {
        authority: &"east".parse().unwrap(),
        m: 2,
        holders: unlock,
        admin: Some(TemplateHolderSet {
            m: 2,
            holders: admin,
        }),
        domain: None,
        approvers: &[],
        token: &token,
    })
    .unwrap();
    assert_eq!(parse_plan(&founding).unwrap().follows, None);
    let with =
        |line: &str, text: &str| text.replacen("plan = 1\n", &format!("plan = 1\n{line}\n"), 1);
    let follows = format!("follows = \"{}\"", "5e".repeat(16));
    let plan = parse_plan(&with(&follows, &founding)).unwrap();
    assert_eq!(plan.follows, Some(SetId::from_bytes([0x5e; 16])));
    let message = mistakes(&with("follows = \"5eed\"", &founding));
    assert!(message[0].contains("`follows` "), "{message:?}");
    let message = mistakes(&with(&follows, &written(2, 2)));
    let wanted = "`follows` identifies the admin set to replace, but the plan has no [admin] table";
    assert!(message[0].ends_with(wanted), "{message:?}");
}
