//! The approvers of a plan: who must sign its hash before it is carried out.

use std::collections::HashMap;

use base::plural::pluralise;
use quorum::HolderKey;

use super::holder_sets::{ParsedSets, holder_label};
use super::toml_reader::{PlanReader, PlanSection, ValueAtLine, read_parsed};
use super::{ApprovalPlan, Approver, HOLDERS_APPROVE_PHRASE};
use crate::holder::HolderName;

/// More approvers would not fit on one page of a printed script.
const MAX_APPROVERS: usize = 16;

/// Reads `[approval]`. The outer `None` means that a mistake was recorded. The inner one means that the plan has no
/// approvers.
pub(super) fn read(
    reader: &mut PlanReader<'_>,
    root: &PlanSection<'_>,
    sets: &ParsedSets,
) -> Option<Option<ApprovalPlan>> {
    if reader.line_of_key(root, "approval").is_none() {
        return Some(None);
    }

    let section = reader.optional_table(root, "approval")?;
    reader.report_unknown_keys(&section, &["m", "holders_approve", "approvers"]);

    let m = reader.integer(&section, "m");
    let phrase = reader.optional_string(&section, "holders_approve");
    let tables = reader.tables(&section, "approvers");
    let approvers: Option<Vec<_>> = tables.map(|tables| {
        let read = |table| (read_approver(reader, &table), table);
        tables.into_iter().map(read).collect()
    });

    if let Some(approvers) = &approvers {
        report_duplicates(reader, approvers);
        if sets.unlock.is_some() {
            // Such a plan does not list the current holders. They are in the manifest that it succeeds.
            let later = ["succeeds", "follows"];
            let succeeds = later
                .iter()
                .any(|key| reader.line_of_key(root, key).is_some());
            check_rosters(reader, &section, (approvers, sets), (phrase, succeeds));
        }

        if approvers.len() > MAX_APPROVERS {
            let message = format!(
                "has {} entries; the maximum is {MAX_APPROVERS}",
                approvers.len()
            );
            reader.record_mistake(section.line(), section.field_path("approvers"), message);
        }

        if let Some(m) = m {
            check_count(reader, &section, m, approvers.len());
        }
    }

    let holders_approve = phrase.is_some();
    Some(Some(ApprovalPlan {
        holders_approve,
        m: u8::try_from(m?.value).ok()?,
        approvers: approvers?
            .into_iter()
            .map(|(approver, _)| approver)
            .collect::<Option<_>>()?,
    }))
}

fn read_approver(reader: &mut PlanReader<'_>, section: &PlanSection<'_>) -> Option<Approver> {
    reader.report_unknown_keys(section, &["name", "sign_key"]);
    let name = read_parsed::<HolderName>(reader, section, "name");
    let sign_key = read_parsed::<HolderKey>(reader, section, "sign_key");
    Some(Approver {
        name: name?,
        sign_key: sign_key?,
    })
}

fn check_count(
    reader: &mut PlanReader<'_>,
    section: &PlanSection<'_>,
    m: ValueAtLine<u64>,
    count: usize,
) {
    let message = if m.value < 2 {
        format!(
            "is {}; nobody may approve alone, so M must be at least 2",
            m.value
        )
    } else if m.value > count as u64 {
        format!(
            "is {}, more than the {} listed",
            m.value,
            pluralise(count, "approver")
        )
    } else {
        return;
    };

    reader.record_mistake(m.line, section.field_path("m"), message);
}

/// A person's name and key, normalised for comparison.
fn identity_fields(name: &HolderName, key: &HolderKey) -> [(&'static str, String); 2] {
    [
        ("name", name.as_str().to_lowercase()),
        ("sign_key", key.to_string()),
    ]
}

fn report_duplicates(
    reader: &mut PlanReader<'_>,
    approvers: &[(Option<Approver>, PlanSection<'_>)],
) {
    let mut seen = HashMap::new();
    for (at, (approver, section)) in approvers.iter().enumerate() {
        let Some(approver) = approver else { continue };
        for (key, value) in identity_fields(&approver.name, &approver.sign_key) {
            if let Some((first, name)) = seen.get(&(key, value.clone())) {
                let message = format!(
                    "is the same as for approver {first} ({name}); each approver needs their own"
                );
                reader.record_mistake(section.line(), section.field_path(key), message);
            } else {
                seen.insert((key, value), (at + 1, &approver.name));
            }
        }
    }
}

/// A person may be in both rosters only if the plan explicitly allows it.
fn check_rosters(
    reader: &mut PlanReader<'_>,
    section: &PlanSection<'_>,
    (approvers, sets): (&[(Option<Approver>, PlanSection<'_>)], &ParsedSets),
    (phrase, succeeds): (Option<ValueAtLine<&str>>, bool),
) {
    let mut holders = HashMap::new();
    for (kind, set) in sets.iter() {
        for (holder, number) in set.holders.iter().zip(1..) {
            for key in identity_fields(&holder.name, &holder.sign_key) {
                let holder = (holder_label(kind, number), &holder.name);
                holders.entry(key).or_insert(holder);
            }
        }
    }

    let mut both = Vec::new();
    for (approver, table) in approvers {
        let Some(approver) = approver else { continue };
        for key in identity_fields(&approver.name, &approver.sign_key) {
            if let Some((holder, name)) = holders.get(&key) {
                both.push((table, key.0, holder.clone(), *name));
            }
        }
    }

    match phrase {
        Some(phrase) if phrase.value != HOLDERS_APPROVE_PHRASE => {
            let message = format!("must read exactly {HOLDERS_APPROVE_PHRASE:?}");
            reader.record_mistake(phrase.line, section.field_path("holders_approve"), message);
        }
        Some(phrase) if both.is_empty() && !succeeds => {
            let message = "is allowed only if a holder is also an approver; remove it";
            reader.record_mistake(phrase.line, section.field_path("holders_approve"), message);
        }
        Some(_) => {}
        None => {
            for (table, key, holder, name) in both {
                let message = format!(
                    "is the same as for {holder} ({name}), so one person is both a holder and an approver; name \
                     somebody else, or add holders_approve = {HOLDERS_APPROVE_PHRASE:?} to [approval]"
                );
                reader.record_mistake(table.line(), table.field_path(key), message);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use crate::holder::HolderPublicKeys;
    use crate::plan::{
        HOLDERS_APPROVE_PHRASE, PlanTemplateError, PlanTemplateInput, PlannedHsmToken, parse_plan,
        template,
    };
    use crate::test_holder::TestHolder;

    fn people(names: &[&str]) -> Vec<HolderPublicKeys> {
        let make = |name: &&str| TestHolder::named(name);
        names
            .iter()
            .map(|name| make(name).public().clone())
            .collect()
    }

    fn try_written(
        holders: &[HolderPublicKeys],
        approvers: &[HolderPublicKeys],
    ) -> Result<String, PlanTemplateError> {
        template(PlanTemplateInput {
            authority: &"east".parse().unwrap(),
            m: 2,
            holders,
            admin: None,
            domain: None,
            approvers,
            token: &PlannedHsmToken {
                label: "l".into(),
                serial: "s".into(),
                seal: Default::default(),
            },
        })
    }

    fn written(holders: &[HolderPublicKeys], approvers: &[HolderPublicKeys]) -> String {
        try_written(holders, approvers).unwrap()
    }

    fn mistakes(text: &str) -> Vec<String> {
        parse_plan(text)
            .unwrap_err()
            .0
            .iter()
            .map(ToString::to_string)
            .collect()
    }

    #[test]
    fn a_template_with_approvers_is_a_plan_without_mistakes() {
        let plan = parse_plan(&written(&people(&["a", "b"]), &people(&["x", "y", "z"]))).unwrap();
        let approval = plan.approval.unwrap();
        assert_eq!(approval.m, 2);
        assert_eq!(approval.approvers[2].name.as_str(), "z");
        let error = try_written(&people(&["a", "b"]), &people(&["x"])).unwrap_err();
        assert_eq!(
            error.to_string(),
            "only one approver is named; nobody may approve alone"
        );
    }

    #[test]
    fn nobody_approves_alone() {
        let text = written(&people(&["a", "b", "c"]), &people(&["x", "y"]));
        let alone = text.replace("[approval]\nm = 2", "[approval]\nm = 1");
        assert_eq!(mistakes(&alone).len(), 1);
        assert!(
            mistakes(&alone)[0]
                .ends_with("`approval.m` is 1; nobody may approve alone, so M must be at least 2")
        );
        let three = text.replace("[approval]\nm = 2", "[approval]\nm = 3");
        assert!(
            mistakes(&three)[0].ends_with("`approval.m` is 3, more than the 2 approvers listed")
        );
        let huge = text.replace("[approval]\nm = 2", "[approval]\nm = 300");
        assert!(
            mistakes(&huge)[0].ends_with("`approval.m` is 300, more than the 2 approvers listed")
        );
    }

    #[test]
    fn a_person_in_two_rosters_is_named_unless_the_plan_says_so() {
        let holders = people(&["alice", "bob"]);
        let mut approvers = people(&["x", "Bob"]);
        approvers[0] = holders[0].clone();
        approvers[0].name = "xeno".parse().unwrap();
        let text = written(&holders, &approvers);
        let found = mistakes(&text);
        assert_eq!(found.len(), 2, "{found:#?}");
        assert!(found[0].contains(
            "`approval.approvers[1].sign_key` is the same as for holder 1 (alice), so one person is both a holder and an approver"
        ));
        assert!(
            found[1].contains("`approval.approvers[2].name` is the same as for holder 2 (bob)")
        );
        let phrase = format!("[approval]\nholders_approve = {HOLDERS_APPROVE_PHRASE:?}");
        parse_plan(&text.replace("[approval]", &phrase)).unwrap();
        let wrong = text.replace("[approval]", "[approval]\nholders_approve = \"yes\"");
        assert!(mistakes(&wrong)[0].contains("`approval.holders_approve` must read exactly"));
        let needless = written(&holders, &people(&["x", "y"])).replace("[approval]", &phrase);
        assert!(mistakes(&needless)[0].contains("is allowed only if a holder is also an approver"));
    }

    #[test]
    fn two_approvers_with_one_name_or_key_are_named() {
        let approvers = people(&["x", "y"]);
        let text = written(&people(&["a", "b"]), &approvers);
        let bad = text
            .replace(
                &approvers[1].sign_key.to_string(),
                &approvers[0].sign_key.to_string(),
            )
            .replace("\"y\"", "\"X\"");
        let found = mistakes(&bad);
        assert_eq!(found.len(), 2, "{found:#?}");
        assert!(found[0].contains("`approval.approvers[2].name` is the same as for approver 1 (x); each approver needs their own"));
        let odd = text.replace("[approval]\nm = 2", "[approval]\nn = 2");
        let found = mistakes(&odd);
        assert!(
            found.iter().any(|m| m.contains("`approval.m` is missing")),
            "{found:#?}"
        );
        assert!(
            found
                .iter()
                .any(|m| m.contains("`approval.n` is not a known key"))
        );
    }
}
