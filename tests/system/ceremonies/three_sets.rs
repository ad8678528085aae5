//! An initial key ceremony with all three sets, as people see it.

use crate::ceremonies::init_ceremony::run_in_dir;
use crate::common::Dta;
use crate::common::arguments::IntoArguments;
use crate::common::golden::assert_golden;
use crate::common::process::CommandOutput;

/// Everyone except the three holders of the unlock set.
const OTHER_HOLDERS: [(&str, &str); 5] = [
    ("admin", "dora"),
    ("admin", "emil"),
    ("domain", "fred"),
    ("domain", "gina"),
    ("domain", "hans"),
];

/// A D-TA before its ceremony, with keys and a plan for all three sets.
pub fn planned_dta(name: &str) -> Dta {
    let dta = Dta::before_the_ceremony(name, 2, 3);
    let config = dta.hsm.config_path().display().to_string();
    let line = format!(
        "ceremony plan --authority {name:?} --hsm-config {config:?} --m 2 --admin-m 2 \
         --domain-m 2"
    );
    let mut arguments = line.into_arguments();
    for number in 1..=3 {
        let public = dta.holder_key(number).with_extension("holder.pub");
        arguments.extend(["--holder-pub".to_owned(), public.display().to_string()]);
    }
    for (set, holder) in OTHER_HOLDERS {
        let new = format!("holder new {holder:?} --passphrase-file passphrase");
        run_in_dir(&dta, &new).ok();
        arguments.extend([format!("--{set}-pub"), format!("{holder}.holder.pub")]);
    }
    let arguments: Vec<_> = arguments.iter().map(String::as_str).collect();
    std::fs::write(dta.path("plan.toml"), run_in_dir(&dta, &arguments).ok()).unwrap();
    dta
}

/// Founds what [`planned_dta`] has planned.
pub fn initialise(dta: &Dta) -> CommandOutput {
    let config = dta.hsm.config_path();
    let so_pin = dta.hsm.so_pin_path();
    let config = config.display().to_string();
    let so_pin = so_pin.display().to_string();
    let mut run = vec![
        "ceremony",
        "run",
        "plan.toml",
        "--state-dir",
        "state",
        "--out",
        "out",
    ];
    run.extend(["--hsm-config", &config, "--so-pin-file", &so_pin]);
    let unlock = (1..=3).map(|number| dta.holder_key(number).display().to_string());
    let further = OTHER_HOLDERS.map(|(_, holder)| format!("{holder}.holder"));
    let keys: Vec<_> = unlock.chain(further).collect();
    for key in &keys {
        run.extend(["--holder-key", key, "--passphrase-file", "passphrase"]);
    }
    run_in_dir(dta, &run)
}

/// The share file of the recovery quorum with this index.
fn domain_share(dta: &Dta, index: u8) -> String {
    let manifest = std::fs::read(dta.path("out/manifest.json")).unwrap();
    let manifest: serde_json::Value = serde_json::from_slice(&manifest).unwrap();
    let set_id = manifest["manifest"]["domain"]["set"]["set_id"].as_str();
    dta.ceremony_file(&format!("{}-1-{index}-1.share", set_id.unwrap()))
}

#[test]
fn the_screens_of_an_initial_ceremony_with_three_sets_are_the_golden_ones() {
    let dta = planned_dta("three");
    let mut printed = String::new();
    let mut shown = |command: &str, output: CommandOutput| {
        printed.push_str(&format!("$ dta {command}\n{}\n", output.ok()));
    };
    shown(
        "ceremony check plan.toml",
        run_in_dir(&dta, "ceremony check plan.toml"),
    );
    shown(
        "ceremony run plan.toml --state-dir state --hsm-config hsm.toml --so-pin-file so-pin --out out",
        initialise(&dta),
    );
    shown(
        "ceremony verify --transcript out/transcript.json --manifest out/manifest.json --plan plan.toml --vkey out/authority.vkey",
        run_in_dir(
            &dta,
            "ceremony verify --transcript out/transcript.json --manifest out/manifest.json \
             --plan plan.toml --vkey out/authority.vkey",
        ),
    );
    let share = domain_share(&dta, 2);
    shown(
        "holder inspect SHARE --holder-key gina.holder --manifest out/manifest.json",
        run_in_dir(
            &dta,
            &format!(
                "holder inspect {share:?} --holder-key gina.holder --passphrase-file passphrase \
                 --manifest out/manifest.json"
            ),
        ),
    );
    assert_golden("init-three-sets.txt", &printed);
}

#[test]
fn a_domain_share_is_refused_at_an_unlock_and_said_of_which_set_it_is() {
    let mut dta = Dta::before_the_ceremony("mixed", 1, 1);
    let config = dta.hsm.config_path().display().to_string();
    let public = dta.holder_key(1).with_extension("holder.pub");
    let public = public.display().to_string();
    let mut arguments = vec![
        "ceremony",
        "plan",
        "--authority",
        "mixed",
        "--hsm-config",
        &config,
    ];
    arguments.extend(["--m", "1", "--holder-pub", &public]);
    arguments.extend(["--domain-m", "1", "--domain-pub", &public]);
    let plan = run_in_dir(&dta, &arguments).ok().replace(
        "plan = 1\n",
        "plan = 1\nsome_hold_two = \"some people hold shares of two sets\"\n",
    );
    std::fs::write(dta.path("plan.toml"), plan).unwrap();
    dta.run_ceremony().ok();
    dta.start();
    let share = dta.path(&domain_share(&dta, 1));
    let printed = dta.enter_share(1, &share).failed(4);
    assert!(
        printed.contains("other-set") && printed.contains("this authority's recovery quorum"),
        "{printed}"
    );
    assert_ne!(dta.status()["state"], "unlocked");
}
