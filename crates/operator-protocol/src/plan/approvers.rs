//! The approvers of a plan: who must sign its hash before it is carried out.

use std::collections::HashMap;

use base::words::counted;
use quorum::HolderKey;

use super::reader::{At, Reader, Section, read_parsed};
use super::sets::{Sets, holder_of};
use super::{ApprovalPlan, Approver, HOLDERS_APPROVE};
use crate::holder::HolderName;

/// More approvers would not fit on one page of a printed script.
const MOST_APPROVERS: usize = 16;

/// Reads `[approval]`. The outer `None` means that a mistake was recorded. The inner one means that the plan has no
/// approvers.
pub(super) fn read(
    reader: &mut Reader<'_>,
    root: &Section<'_>,
    sets: &Sets,
) -> Option<Option<ApprovalPlan>> {
    if reader.present(root, "approval").is_none() {
        return Some(None);
    }

    let section = reader.optional_table(root, "approval")?;
    reader.only(&section, &["m", "holders_approve", "approvers"]);

    let m = reader.integer(&section, "m");
    let said = reader.optional_string(&section, "holders_approve");
    let tables = reader.tables(&section, "approvers");
    let approvers: Option<Vec<_>> = tables.map(|tables| {
        let read = |table| (read_approver(reader, &table), table);
        tables.into_iter().map(read).collect()
    });

    if let Some(approvers) = &approvers {
        refuse_twins(reader, approvers);
        if sets.unlock.is_some() {
            // Such a plan does not list the current holders. They are in the manifest that it succeeds.
            let later = ["succeeds", "follows"];
            let succeeds = later.iter().any(|key| reader.present(root, key).is_some());
            check_rosters(reader, &section, (approvers, sets), (said, succeeds));
        }

        if approvers.len() > MOST_APPROVERS {
            let message = format!(
                "has {} entries; the maximum is {MOST_APPROVERS}",
                approvers.len()
            );
            reader.mistake(section.line(), section.field("approvers"), message);
        }

        if let Some(m) = m {
            check_count(reader, &section, m, approvers.len());
        }
    }

    let holders_approve = said.is_some();
    Some(Some(ApprovalPlan {
        holders_approve,
        m: u8::try_from(m?.value).ok()?,
        approvers: approvers?
            .into_iter()
            .map(|(approver, _)| approver)
            .collect::<Option<_>>()?,
    }))
}

fn read_approver(reader: &mut Reader<'_>, section: &Section<'_>) -> Option<Approver> {
    reader.only(section, &["name", "sign_key"]);
    let name = read_parsed::<HolderName>(reader, section, "name");
    let sign_key = read_parsed::<HolderKey>(reader, section, "sign_key");
    Some(Approver {
        name: name?,
        sign_key: sign_key?,
    })
}

fn check_count(reader: &mut Reader<'_>, section: &Section<'_>, m: At<u64>, count: usize) {
    let message = if m.value < 2 {
        format!(
            "is {}; nobody may approve alone, so M must be at least 2",
            m.value
        )
    } else if m.value > count as u64 {
        format!(
            "is {}, more than the {} listed",
            m.value,
            counted(count, "approver")
        )
    } else {
        return;
    };

    reader.mistake(m.line, section.field("m"), message);
}

/// A person's name and key, normalised for comparison.
fn traits(name: &HolderName, key: &HolderKey) -> [(&'static str, String); 2] {
    [
        ("name", name.as_str().to_lowercase()),
        ("sign_key", key.to_string()),
    ]
}

fn refuse_twins(reader: &mut Reader<'_>, approvers: &[(Option<Approver>, Section<'_>)]) {
    let mut seen = HashMap::new();
    for (at, (approver, section)) in approvers.iter().enumerate() {
        let Some(approver) = approver else { continue };
        for (key, value) in traits(&approver.name, &approver.sign_key) {
            if let Some((first, name)) = seen.get(&(key, value.clone())) {
                let message = format!(
                    "is the same as for approver {first} ({name}); each approver needs their own"
                );
                reader.mistake(section.line(), section.field(key), message);
            } else {
                seen.insert((key, value), (at + 1, &approver.name));
            }
        }
    }
}

/// A person may be in both rosters only if the plan explicitly allows it.
fn check_rosters(
    reader: &mut Reader<'_>,
    section: &Section<'_>,
    (approvers, sets): (&[(Option<Approver>, Section<'_>)], &Sets),
    (said, succeeds): (Option<At<&str>>, bool),
) {
    let mut holders = HashMap::new();
    for (kind, set) in sets.iter() {
        for (holder, number) in set.holders.iter().zip(1..) {
            for key in traits(&holder.name, &holder.sign_key) {
                let holder = (holder_of(kind, number), &holder.name);
                holders.entry(key).or_insert(holder);
            }
        }
    }

    let mut both = Vec::new();
    for (approver, table) in approvers {
        let Some(approver) = approver else { continue };
        for key in traits(&approver.name, &approver.sign_key) {
            if let Some((holder, name)) = holders.get(&key) {
                both.push((table, key.0, holder.clone(), *name));
            }
        }
    }

    match said {
        Some(said) if said.value != HOLDERS_APPROVE => {
            let message = format!("must read exactly {HOLDERS_APPROVE:?}");
            reader.mistake(said.line, section.field("holders_approve"), message);
        }
        Some(said) if both.is_empty() && !succeeds => {
            let message = "is allowed only if a holder is also an approver; remove it";
            reader.mistake(said.line, section.field("holders_approve"), message);
        }
        Some(_) => {}
        None => {
            for (table, key, holder, name) in both {
                let message = format!(
                    "is the same as for {holder} ({name}), so one person is in two rosters; name somebody else, or \
                     add holders_approve = {HOLDERS_APPROVE:?} to [approval]"
                );
                reader.mistake(table.line(), table.field(key), message);
            }
        }
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use crate::holder::HolderPublic;
    use crate::person::Person;
    use crate::plan::{
        HOLDERS_APPROVE, TemplateError, TemplateInput, TokenChoice, check, template,
    };

    fn people(names: &[&str]) -> Vec<HolderPublic> {
        let make = |name: &&str| Person::called(name);
        names
            .iter()
            .map(|name| make(name).public().clone())
            .collect()
    }

    fn try_written(
        holders: &[HolderPublic],
        approvers: &[HolderPublic],
    ) -> Result<String, TemplateError> {
        template(TemplateInput {
            authority: &"east".parse().unwrap(),
            m: 2,
            holders,
            admin: None,
            domain: None,
            approvers,
            token: &TokenChoice {
                label: "l".into(),
                serial: "s".into(),
                seal: Default::default(),
            },
        })
    }

    fn written(holders: &[HolderPublic], approvers: &[HolderPublic]) -> String {
        try_written(holders, approvers).unwrap()
    }

    fn mistakes(text: &str) -> Vec<String> {
        check(text)
            .unwrap_err()
            .0
            .iter()
            .map(ToString::to_string)
            .collect()
    }

    #[test]
    fn a_template_with_approvers_is_a_plan_without_mistakes() {
        let plan = check(&written(&people(&["a", "b"]), &people(&["x", "y", "z"]))).unwrap();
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
            "`approval.approvers[1].sign_key` is the same as for holder 1 (alice), so one person is in two rosters"
        ));
        assert!(
            found[1].contains("`approval.approvers[2].name` is the same as for holder 2 (bob)")
        );
        let said = format!("[approval]\nholders_approve = {HOLDERS_APPROVE:?}");
        check(&text.replace("[approval]", &said)).unwrap();
        let wrong = text.replace("[approval]", "[approval]\nholders_approve = \"yes\"");
        assert!(mistakes(&wrong)[0].contains("`approval.holders_approve` must read exactly"));
        let needless = written(&holders, &people(&["x", "y"])).replace("[approval]", &said);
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
