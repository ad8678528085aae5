#![allow(clippy::unwrap_used)]

use base::Exit;
use operator_protocol::change::ExamineError;
use operator_protocol::holder::HolderPublic;
use operator_protocol::plan::{Plan, TemplateInput, TemplateSet, TokenChoice, check, template};
use quorum::SetKind;

use crate::admin::steps::UserPin;
use crate::admin::{self, OfficerUse};
use crate::change::reshare::testroom::Room;
use crate::keys::HolderSecrets;
use crate::script::page::Entry;
use crate::script::*;
use crate::{drill, found, restore};

fn plan(label: &str) -> Plan {
    plan_with(label, [None, None])
}

/// M and the names of the admin and of the domain holders.
fn plan_with(label: &str, further: [Option<(u8, &[&str])>; 2]) -> Plan {
    let person = |name: &str| {
        HolderSecrets::generate(&name.parse().unwrap())
            .unwrap()
            .public()
            .clone()
    };
    let [admin, domain] = further.map(|set| {
        set.map(|(m, names)| (m, names.iter().map(|name| person(name)).collect::<Vec<_>>()))
    });
    fn further_set(set: &Option<(u8, Vec<HolderPublic>)>) -> Option<TemplateSet<'_>> {
        set.as_ref()
            .map(|(m, holders)| TemplateSet { m: *m, holders })
    }
    let text = template(TemplateInput {
        authority: &"D-TA <script>alert('x')</script>".parse().unwrap(),
        m: 2,
        holders: &[person("alice"), person("bob"), person("carol")],
        admin: further_set(&admin),
        domain: further_set(&domain),
        approvers: &[person("xena"), person("yves")],
        token: &TokenChoice {
            label: label.into(),
            serial: "7f3a".into(),
            seal: Default::default(),
        },
    });
    check(&text.unwrap()).unwrap()
}

/// The screen lines that the script predicts.
fn shown(script: &Script) -> Vec<String> {
    let entries = script.sections.iter().flat_map(|section| &section.entries);
    let screens = entries.filter_map(|entry| match entry {
        Entry::Screen { text, .. } => Some(text.clone()),
        _ => None,
    });
    screens.collect()
}

#[test]
fn the_script_has_every_step_of_the_ceremony_in_order_and_no_other() {
    let plan = plan("east");
    let script = Script::of_founding(&plan).unwrap();
    let screens = shown(&script);
    let lines: Vec<_> = found::steps::sequence(&plan)
        .into_iter()
        .map(|step| step.line)
        .collect();
    assert_eq!(screens, lines);
    assert_eq!(lines.len(), 19);
    let text = script.to_text();
    assert!(text.contains(&plan.hash.to_string()));
    assert!(text.contains("carol comes to the keyboard alone"), "{text}");
    assert!(text.contains("[______]"));
}

#[test]
fn a_script_with_three_sets_names_every_holder_and_what_the_sets_are_for() {
    let plan = plan_with(
        "east",
        [
            Some((2, &["dora", "emil"])),
            Some((2, &["fred", "gina", "hans"])),
        ],
    );
    let text = Script::of_founding(&plan).unwrap().to_text();
    let words: Vec<_> = text.split_whitespace().collect();
    let flat = words.join(" ").replace("[______] ", "");
    for part in [
        "All 2 holders of the admin set must attend too.",
        "any 2 of them together recover it",
        "emil comes to the keyboard alone",
        "dealt a new domain key 2 of 3",
        "hans has taken domain share 3",
        "command: dta ceremony admin status --site NAME - it says: follows it",
        "every note and file containing the HSM's old SO PIN is destroyed",
        "If it exists, the SO PIN has not been handed over, so keep the current one. Run dta ceremony admin finish --so-pin-file FILE",
        "the SO PIN may be unchanged, so keep it. Run dta ceremony admin finish --so-pin-file FILE",
    ] {
        assert!(flat.contains(part), "{part}: {text}");
    }
    let names: Vec<_> = found::steps::recorded(&found::steps::sequence(&plan));
    assert_eq!(
        names.iter().filter(|name| **name == "domain-share").count(),
        3
    );
    assert!(
        text.lines().all(|line| line.chars().count() <= 80),
        "{text}"
    );
}

#[test]
fn the_text_fits_eighty_columns() {
    let text = Script::of_founding(&plan("east")).unwrap().to_text();
    let long: Vec<_> = text
        .lines()
        .filter(|line| line.chars().count() > 80)
        .collect();
    assert!(long.is_empty(), "{long:#?}");
}

#[test]
fn the_page_is_self_contained_and_escaped() {
    let html = Script::of_founding(&plan("<b>&\"east\""))
        .unwrap()
        .to_html();
    assert!(!html.contains("<script"), "{html}");
    assert!(html.contains("D-TA &lt;script&gt;alert(&#39;x&#39;)&lt;/script&gt;"));
    assert!(html.contains("token &lt;b&gt;&amp;&quot;east&quot;"));
    assert!(html.contains("break-before: page"));
    for outside in ["http", "src=", "href=", "url(", "@import"] {
        assert!(!html.contains(outside), "{outside}");
    }
}

#[test]
fn the_script_of_a_reshare_has_the_lines_of_the_command_and_both_rosters() {
    let room = Room::new((2, 3), (3, 4));
    let in_force = room.old.chain.current();
    let script = Script::of_reshare(&room.plan, in_force).unwrap();
    let lines: Vec<_> = crate::change::reshare::steps::sequence(&room.plan, in_force)
        .into_iter()
        .map(|step| step.line)
        .collect();
    assert_eq!(shown(&script), lines);
    // Proposal, change, 2 consents, 4 shares, commit, 1 key destroyed.
    assert_eq!(lines.len(), 10);
    assert!(lines[1].contains("3 of 4 instead of 2 of 3"), "{lines:#?}");
    let text = script.to_text();
    for old in in_force.unlock.roster() {
        assert!(text.contains(old.name.as_str()), "{text}");
    }
    assert!(text.contains("new-4 comes to the keyboard alone"), "{text}");
    let seal_key = &in_force.hsm_keys[0].key_label;
    assert!(lines[9].contains(seal_key.as_str()), "{lines:#?}");
    assert!(
        text.lines().all(|line| line.chars().count() <= 80),
        "{text}"
    );
}

#[test]
fn no_script_is_printed_for_what_the_plan_cannot_do() {
    let room = Room::new((2, 3), (2, 3));
    let in_force = room.old.chain.current();
    let founding = plan("east");
    let error = Script::of_founding(&room.plan).unwrap_err();
    assert_eq!(
        error.to_string(),
        "the plan has `succeeds`, so it is for an existing D-TA"
    );
    assert_eq!(error.exit(), Exit::Conflict);
    let remedy = error.remedy().unwrap();
    assert!(remedy.contains("`dta restore --new-hsm`"), "{remedy}");
    assert!(matches!(
        Script::of_reshare(&founding, in_force),
        Err(ExamineError::NotThePlan("authority"))
    ));
    for (plan, message) in [
        (
            &founding,
            "the plan has no `succeeds`, so it is for a founding, not a recovery",
        ),
        (
            &room.plan,
            "the D-TA in the backup has no domain set: nobody can recover it without its HSM",
        ),
    ] {
        let error = Script::of_recovery(plan, in_force).unwrap_err();
        assert_eq!(error.to_string(), message);
        assert_eq!(error.exit(), Exit::Refused);
    }
    let other = Room::new((2, 3), (2, 3));
    assert!(matches!(
        Script::of_reshare(&room.plan, other.old.chain.current()),
        Err(ExamineError::OtherPredecessor(_))
    ));
}

#[test]
fn the_script_of_a_restore_has_the_lines_of_the_command() {
    let room = Room::new((2, 3), (2, 3));
    let in_force = room.old.chain.current();
    let script = Script::of_restore(in_force);
    let lines = restore::steps::sequence(in_force).map(|step| step.line);
    assert_eq!(shown(&script), lines);
    assert_eq!(lines.len(), 6);
    let serial = &in_force.hsm_keys[0].hsm;
    assert!(lines[2].contains(serial.as_str()), "{lines:#?}");
    let text = script.to_text();
    assert!(text.contains(&in_force.hash().to_string()), "{text}");
}

#[test]
fn the_script_of_the_admin_set_has_the_lines_of_the_command_and_every_new_holder() {
    let room = Room::new((2, 3), (2, 3));
    let mut in_force = room.old.chain.current().clone();
    let mut plan = plan_with("east", [Some((2, &["ann", "bea", "cleo"])), None]);
    plan.authority = in_force.authority.clone();
    let refused = Script::of_admin(OfficerUse::Renew, &plan, &in_force).unwrap_err();
    assert_eq!(refused, NoScript::NoSet(SetKind::Admin));
    assert_eq!(refused.to_string(), "this D-TA has no admin set");
    in_force.admin = Some(in_force.unlock.clone());
    for (what, user_pin) in [
        (OfficerUse::ResetPin, UserPin::SetAnew),
        (OfficerUse::Renew, UserPin::AsBefore),
    ] {
        let script = Script::of_admin(what, &plan, &in_force).unwrap();
        let next = plan.admin.as_ref().unwrap();
        // Resetting the PIN after a lockout needs no approvers.
        let approval = plan.approval.as_ref().filter(|_| what == OfficerUse::Renew);
        let steps = admin::steps::sequence((next, approval), &in_force, user_pin);
        let lines: Vec<_> = steps.into_iter().map(|step| step.line).collect();
        assert_eq!(shown(&script), lines);
        assert_eq!(lines.len(), admin::steps::count(1, next, approval));
        let text = script.to_text();
        assert!(text.contains("cleo has taken new admin share 3"), "{text}");
    }
    plan.admin = None;
    let refused = Script::of_admin(OfficerUse::Renew, &plan, &in_force).unwrap_err();
    assert_eq!(refused, NoScript::NoAdminTable);
    assert!(
        refused.to_string().contains("no [admin] table"),
        "{refused}"
    );
    plan.authority = "west".parse().unwrap();
    let refused = Script::of_admin(OfficerUse::Renew, &plan, &in_force).unwrap_err();
    assert_eq!(refused, NoScript::OtherAuthority);
}

#[test]
fn a_drill_has_a_script_for_a_set_that_the_d_ta_has() {
    let room = Room::new((2, 3), (2, 3));
    let in_force = room.old.chain.current();
    let script = Script::of_drill(SetKind::Unlock, in_force).unwrap();
    let screens = shown(&script);
    assert!(
        screens.contains(&drill::OPENED_WITH_THE_HSM.to_owned()),
        "{screens:#?}"
    );
    for kind in [SetKind::Admin, SetKind::Domain] {
        let refused = Script::of_drill(kind, in_force).unwrap_err();
        assert_eq!(refused, NoScript::NoSet(kind));
    }
}
