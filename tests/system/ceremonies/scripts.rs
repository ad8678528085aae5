//! Every script that `dta ceremony script` prints, for one D-TA with all three sets.

use crate::ceremonies::init_ceremony::run_in_dir;
use crate::ceremonies::three_sets::{initialise, planned_dta};
use crate::common::Dta;
use crate::common::golden::assert_golden;

/// What `dta ceremony script` prints.
fn script(dta: &Dta, arguments: &str) -> String {
    run_in_dir(dta, &format!("ceremony script {arguments}")).ok()
}

/// The same, for a script about an existing D-TA.
fn script_of(dta: &Dta, arguments: &str) -> String {
    script(dta, &format!("{arguments} --manifest out/manifest.json"))
}

/// Writes the follow-up plans: a reshare or recovery, and adding an HSM.
fn write_plans(dta: &Dta) {
    let manifest = std::fs::read(dta.path("out/manifest.json")).unwrap();
    let manifest: quorum::SignedManifest = serde_json::from_slice(&manifest).unwrap();
    let manifest = manifest.manifest.hash().to_string();
    let plan = std::fs::read_to_string(dta.path("plan.toml")).unwrap();
    let head = format!("plan = 1\nsucceeds = {manifest:?}\n");
    // No successor plan changes the admin set. A recovery also keeps the recovery quorum.
    let (unlock, further) = plan.split_once("\n[admin]\n").unwrap();
    let (_, domain) = further.split_once("\n[domain]\n").unwrap();
    let token = "token_label = \"dta-b\"\ntoken_serial = \"8a4b1c2d\"\n";
    for (name, rest) in [
        ("reshare.toml", format!("\n[domain]\n{domain}")),
        ("recover.toml", format!("\n[hsm]\n{token}")),
    ] {
        let text = format!("{unlock}{rest}").replacen("plan = 1\n", &head, 1);
        std::fs::write(dta.path(name), text).unwrap();
    }
    let add = format!(
        "plan = 1\nauthority = {:?}\nsucceeds = {manifest:?}\nchange = \"add\"\n\n\
         [hsm]\n{token}",
        dta.name
    );
    std::fs::write(dta.path("add.toml"), add).unwrap();
}

#[test]
fn every_script_is_the_golden_one_and_fits_eighty_columns() {
    let dta = planned_dta("three");
    let founding = script(&dta, "plan.toml");
    initialise(&dta).ok();
    write_plans(&dta);
    let scripts = [
        ("founding.txt", founding),
        ("reshare.txt", script_of(&dta, "reshare.toml")),
        ("recover.txt", script_of(&dta, "recover.toml --for recover")),
        ("restore.txt", script_of(&dta, "--for restore")),
        ("drill.txt", script_of(&dta, "--for drill")),
        ("domain-drill.txt", script_of(&dta, "--for domain-drill")),
        (
            "reset-pin.txt",
            script_of(&dta, "plan.toml --for reset-pin"),
        ),
        ("renew.txt", script_of(&dta, "plan.toml --for renew")),
        ("hsm-add.txt", script_of(&dta, "add.toml")),
    ];
    for (name, text) in &scripts {
        let long: Vec<_> = text.lines().filter(|l| l.chars().count() > 80).collect();
        assert!(long.is_empty(), "{name}: {long:#?}");
        assert_golden(&format!("script/{name}"), text);
    }
    let html = script_of(&dta, "plan.toml --for reset-pin --html");
    // The words of the plan's hash differ each time, so find them in the text by their lines.
    let (head, rest) = html.split_once("<p class=\"hash\">").unwrap();
    let (_, rest) = rest.split_once("</p>").unwrap();
    // So do the words of each person's fingerprint.
    let parts = rest.split("<code>");
    let parts = parts.map(|part| part.split_once("</code>").map_or(part, |(_, after)| after));
    let rest = Vec::from_iter(parts).join("<code>...</code>");
    assert_golden(
        "script/reset-pin.html",
        &format!("{head}<p class=\"hash\">HASH</p>{rest}"),
    );
}

#[test]
fn a_script_that_cannot_be_is_refused_and_says_what_is_missing() {
    let dta = planned_dta("three");
    let refused = |arguments: &[&str], code: i32| {
        run_in_dir(&dta, &[&["ceremony", "script"][..], arguments].concat()).failed(code)
    };
    let refusals: [(&[&str], &str); 4] = [
        (&["--for", "reset-pin"], "this ceremony needs a plan"),
        (
            &["--for", "drill"],
            "--manifest is required for an existing D-TA, because the checklist lists the holders",
        ),
        (
            &["plan.toml", "--for", "restore"],
            "a restore and a drill have no plan",
        ),
        (
            &["plan.toml", "--for", "hsm"],
            "is a plan for holders, not for this ceremony",
        ),
    ];
    for (arguments, says) in refusals {
        let printed = refused(arguments, 2);
        let flat = printed.split_whitespace().collect::<Vec<_>>().join(" ");
        assert!(flat.contains(says), "{arguments:?}: {printed}");
        assert!(flat.contains("try: "), "{printed}");
    }
}
