use base::ExitKind;
use holder::key_fingerprint::ClaimedKeyOwner;
use operator_protocol::holder::HolderPublicKeys;
use operator_protocol::plan::{
    CeremonyPlan, PlanTemplateInput, PlannedHsmToken, TemplateHolderSet, parse_plan, template,
};
use quorum::SetKind;

use crate::change::reshare::testing::ReshareFixture;
use crate::init;
use crate::keys::HolderSecrets;
use crate::script::CeremonyScript;
use crate::script::checklist::Checklist;
use crate::script::render::ScriptEntry;

fn plan(label: &str) -> CeremonyPlan {
    plan_with(label, [None, None])
}

/// M and the names of the admin and of the recovery holders.
fn plan_with(label: &str, further: [Option<(u8, &[&str])>; 2]) -> CeremonyPlan {
    let person = |name: &str| {
        HolderSecrets::generate(&name.parse().unwrap())
            .unwrap()
            .public()
            .clone()
    };
    let [admin, domain] = further.map(|set| {
        set.map(|(m, names)| (m, names.iter().map(|name| person(name)).collect::<Vec<_>>()))
    });
    fn further_set(set: &Option<(u8, Vec<HolderPublicKeys>)>) -> Option<TemplateHolderSet<'_>> {
        set.as_ref()
            .map(|(m, holders)| TemplateHolderSet { m: *m, holders })
    }
    let text = template(PlanTemplateInput {
        authority: &"D-TA <script>alert('x')</script>".parse().unwrap(),
        m: 2,
        holders: &[person("alice"), person("bob"), person("carol")],
        admin: further_set(&admin),
        domain: further_set(&domain),
        approvers: &[person("xena"), person("yves")],
        token: &PlannedHsmToken {
            label: label.into(),
            serial: "7f3a".into(),
            seal: Default::default(),
        },
    });
    parse_plan(&text.unwrap()).unwrap()
}

/// The screen lines that the script predicts.
fn shown(script: &CeremonyScript) -> Vec<String> {
    let entries = script.sections.iter().flat_map(|section| &section.entries);
    let screens = entries.filter_map(|entry| match entry {
        ScriptEntry::Screen { text, .. } => Some(text.clone()),
        _ => None,
    });
    screens.collect()
}

/// Asserts that a script's first page has this hash in words, and that no page has it or a key in hex.
fn assert_has_fingerprint(text: &str, hash: &[u8; 32]) {
    let (first_page, _) = text.split_once('\u{c}').unwrap();
    for line in cli_support::fingerprint::lines_from_hash(hash) {
        assert!(first_page.contains(&line), "{text}");
    }
    // A whole hash would not fit on one line.
    assert!(!text.contains(&hex::encode(&hash[..16])), "{text}");
    assert!(!first_page.contains("signing key"), "{text}");
}

#[test]
fn the_script_has_every_step_of_the_ceremony_in_order_and_no_other() {
    let plan = plan("east");
    let script = CeremonyScript::for_init(&plan).unwrap();
    let screens = shown(&script);
    let lines: Vec<_> = init::steps::sequence(&plan)
        .into_iter()
        .map(|step| step.line)
        .collect();
    assert_eq!(screens, lines);
    assert_eq!(lines.len(), 19);
    let text = script.to_text();
    assert_has_fingerprint(&text, plan.hash.as_bytes());
    for person in ClaimedKeyOwner::all_in(&plan) {
        let words = person.fingerprint();
        assert!(text.contains(&words), "{person}: {text}");
    }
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
    let text = CeremonyScript::for_init(&plan).unwrap().to_text();
    let words: Vec<_> = text.split_whitespace().collect();
    let flat = words.join(" ").replace("[______] ", "");
    for part in [
        "All 2 holders of the admin set must attend too.",
        "any 2 of them together recover it",
        "emil comes to the keyboard alone",
        "generated a new key for the recovery quorum, and split it so that 2 of 3",
        "recovery 3 hans, fingerprint:",
        "hans has taken recovery share 3",
        "command: dta ceremony admin status --instance NAME - it says: in sync",
        "every note and file containing the HSM's old SO PIN is destroyed",
        "If it exists, the SO PIN has not been handed over, so keep the current SO PIN. Run dta ceremony admin finish --so-pin-file FILE",
        "the SO PIN may be unchanged, so keep that PIN. Run dta ceremony admin finish --so-pin-file FILE",
    ] {
        assert!(flat.contains(part), "{part}: {text}");
    }
    let names: Vec<_> = init::steps::recorded_names(&init::steps::sequence(&plan));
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
    let text = CeremonyScript::for_init(&plan("east")).unwrap().to_text();
    let long: Vec<_> = text
        .lines()
        .filter(|line| line.chars().count() > 80)
        .collect();
    assert!(long.is_empty(), "{long:#?}");
}

#[test]
fn the_page_is_self_contained_and_escaped() {
    let html = CeremonyScript::for_init(&plan("<b>&\"east\""))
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
fn a_checklist_has_the_hash_to_compare_and_the_fingerprint_of_everybody_who_attends() {
    let fixture = ReshareFixture::new((2, 3), (3, 4));
    let in_force = fixture.old.chain.current();
    let reshare = Checklist::reshare(&fixture.plan, in_force).unwrap();
    let reshare = reshare.into_script().to_text();
    assert_has_fingerprint(&reshare, fixture.plan.hash.as_bytes());
    for person in ClaimedKeyOwner::all_in(&fixture.plan) {
        assert!(
            reshare.contains(&person.fingerprint()),
            "{person}: {reshare}"
        );
    }

    let restore = Checklist::restore(in_force).unwrap();
    let restore = restore.into_script().to_text();
    assert_has_fingerprint(&restore, in_force.hash().as_bytes());

    // A holder in a manifest has the fingerprint that they wrote down when they generated their key.
    for holder in &fixture.old.holders {
        let [as_holder, _] = ClaimedKeyOwner::roles_of(holder.public());
        for text in [&reshare, &restore] {
            assert!(text.contains(&as_holder.fingerprint()), "{text}");
        }
    }
}

#[test]
fn no_script_is_printed_for_what_the_plan_cannot_do() {
    let fixture = ReshareFixture::new((2, 3), (2, 3));
    let in_force = fixture.old.chain.current();
    let init_plan = plan("east");
    let error = CeremonyScript::for_init(&fixture.plan).unwrap_err();
    assert_eq!(
        error.to_string(),
        "the plan sets `succeeds`, so it is for an existing D-TA"
    );
    assert_eq!(error.exit(), ExitKind::Conflict);
    let remedy = error.remedy().unwrap();
    assert!(
        remedy.contains("`dta restore FOLDER --new-hsm`"),
        "{remedy}"
    );

    let other = ReshareFixture::new((2, 3), (2, 3));
    let mut own_plan = plan("east");
    own_plan.authority = in_force.authority.clone();
    let mut with_admin = in_force.clone();
    with_admin.admin = Some(in_force.unlock.clone());
    for (checklist, message) in [
        (
            Checklist::reshare(&init_plan, in_force),
            "authority differs",
        ),
        (
            Checklist::reshare(&fixture.plan, other.old.chain.current()),
            "is not the hash of the current manifest",
        ),
        (
            Checklist::recovery(&init_plan, in_force),
            "the plan has no `succeeds`",
        ),
        (
            Checklist::recovery(&fixture.plan, in_force),
            "the D-TA in the backup has no recovery quorum",
        ),
        (
            Checklist::drill(SetKind::Domain, in_force),
            "this D-TA has no recovery quorum",
        ),
        (
            Checklist::pin_reset(&init_plan, in_force),
            "belong to different D-TAs",
        ),
        (
            Checklist::pin_reset(&own_plan, in_force),
            "this D-TA has no admin set",
        ),
        (
            Checklist::admin_renewal(&own_plan, &with_admin),
            "no [admin] table",
        ),
    ] {
        let error = checklist.err().unwrap();
        assert!(error.to_string().contains(message), "{message}: {error}");
    }
}
