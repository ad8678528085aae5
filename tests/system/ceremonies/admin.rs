//! The admin set from the command line: `dta ceremony run` with the SO PIN, `dta ceremony admin`, and their refusals.

use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

use ceremony::keys::HolderSecrets;
use ceremony::keys::passphrase::Passphrase;

use crate::common::arguments::{IntoArguments, to_line};
use crate::common::process::CommandOutput;
use crate::common::{Dta, copy_directory, write_holder};
use crate::storage::backup::{lose_the_disk, restore};

const HOLDERS: [&str; 3] = ["ann", "bea", "cleo"];

/// A D-TA that is initialised but not started, with one unlock holder and a 2-of-3 admin set: ann, bea and cleo.
pub fn initialised_dta(name: &str) -> Dta {
    let dta = planned_dta(name);
    let so_pin = dta.hsm.so_pin_path().display().to_string();
    run_ceremony(&dta, &["--so-pin-file", &so_pin]).ok();
    // Each holder takes their own share away. The admin shares are stored apart from the others.
    let manifest = std::fs::read(dta.path("out/manifest.json")).unwrap();
    let manifest: serde_json::Value = serde_json::from_slice(&manifest).unwrap();
    let admin = manifest["manifest"]["admin"]["set_id"].as_str().unwrap();
    std::fs::create_dir(dta.path("admin-1")).unwrap();
    for index in 1..=HOLDERS.len() {
        let name = dta.ceremony_file(&format!("{admin}-1-{index}-1.share"));
        let from = dta.path(&name);
        let to = dta.path(&name.replace("out/", "admin-1/"));
        std::fs::rename(from, to).unwrap();
    }
    dta
}

pub fn planned_dta(name: &str) -> Dta {
    let dta = Dta::before_the_ceremony(name, 1, 1);
    write_plan(&dta, "plan.toml", &HOLDERS);
    dta
}

/// Writes a plan with an admin set that needs 2 of `admins`. Creates their keys if they have none.
pub fn write_plan(dta: &Dta, file: &str, admins: &[&str]) {
    let passphrase = Passphrase::from_file(&dta.path("passphrase")).unwrap();
    let mut arguments = ["ceremony", "plan", "--authority", &dta.name, "--m", "1"]
        .map(String::from)
        .to_vec();
    let mut flag = |name: &str, value: String| arguments.extend([name.to_owned(), value]);
    flag("--hsm-config", dta.hsm.config_path().display().to_string());
    let unlock = dta.holder_key(1).with_extension("holder.pub");
    flag("--holder-pub", unlock.display().to_string());
    flag("--admin-m", "2".to_owned());
    for holder in admins {
        if !dta.path(&format!("{holder}.holder")).exists() {
            let secrets = HolderSecrets::generate(&holder.parse().unwrap()).unwrap();
            write_holder(&secrets, &dta.path("."), &passphrase);
        }
        flag("--admin-pub", dta.arg(&format!("{holder}.holder.pub")));
    }
    std::fs::write(dta.path(file), dta.dta(&arguments).ok()).unwrap();
}

/// Like `write_plan`, for the set that follows the current one.
pub fn write_next_plan(dta: &Dta, file: &str, admins: &[&str]) {
    write_plan(dta, file, admins);
    follow_the_set_in_force(dta, file);
}

/// Adds the `follows` line to a plan.
pub fn follow_the_set_in_force(dta: &Dta, file: &str) {
    let status = admin(dta, "status", "--json").ok();
    let status: serde_json::Value = serde_json::from_str(&status).unwrap();
    let follows = format!("plan = 1\nfollows = {}\n", status["set_id"]);
    let plan = std::fs::read_to_string(dta.path(file)).unwrap();
    std::fs::write(dta.path(file), plan.replacen("plan = 1\n", &follows, 1)).unwrap();
}

fn run_ceremony(dta: &Dta, more: &[&str]) -> CommandOutput {
    let mut arguments = dta.ceremony_arguments();
    arguments.extend(more.iter().map(|&word| word.to_owned()));
    for holder in HOLDERS {
        let key = dta.arg(&format!("{holder}.holder"));
        arguments.extend(["--holder-key".to_owned(), key]);
        arguments.extend(["--passphrase-file".to_owned(), dta.arg("passphrase")]);
    }
    dta.dta(&arguments)
}

/// `dta ceremony admin COMMAND` on this D-TA.
pub fn admin(dta: &Dta, command: &str, more: impl IntoArguments) -> CommandOutput {
    let state = dta.path("state");
    let hsm = dta.hsm.config_path();
    let more = to_line(more);
    dta.dta(&format!(
        "ceremony admin {command} --state-dir {state:?} --hsm-config {hsm:?} {more}"
    ))
}

/// The flags for these holders with their shares in `dir`.
pub fn share_flags(dta: &Dta, holders: &[&str], dir: &str) -> Vec<String> {
    let mut flags = Vec::new();
    for holder in holders {
        let share = share_of(dta, holder, dir).display().to_string();
        let key = dta.arg(&format!("{holder}.holder"));
        for (flag, value) in [
            ("--share", share),
            ("--holder-key", key),
            ("--passphrase-file", dta.arg("passphrase")),
        ] {
            flags.extend([flag.to_owned(), value]);
        }
    }
    flags
}

/// The admin share of a holder.
pub fn share_of(dta: &Dta, holder: &str, dir: &str) -> PathBuf {
    let index = HOLDERS.iter().position(|name| *name == holder).unwrap() + 1;
    let wanted = format!("-{index}-1.share");
    std::fs::read_dir(dta.path(dir))
        .unwrap()
        .map(|entry| entry.unwrap().path())
        .find(|path| path.to_str().unwrap().ends_with(&wanted))
        .unwrap()
}

pub fn as_strs(flags: &[String]) -> Vec<&str> {
    flags.iter().map(String::as_str).collect()
}

#[test]
fn the_so_pin_is_asked_for_by_a_plan_with_an_admin_set_and_a_wrong_one_costs_nothing_but_an_attempt()
 {
    let dta = planned_dta("sopin");
    let printed = run_ceremony(&dta, &[]).failed(2);
    assert!(printed.contains("pass --so-pin-file"), "{printed}");
    crate::common::write_private(&dta.path("wrong"), "00000000");
    let printed = run_ceremony(&dta, &["--so-pin-file", &dta.arg("wrong")]).failed(5);
    assert!(
        printed.contains("refused the security officer's PIN"),
        "{printed}"
    );
    assert!(printed.contains("try: do not guess"), "{printed}");
    assert!(!dta.path("state").exists() && !dta.path("out").exists());
    std::fs::set_permissions(dta.path("wrong"), PermissionsExt::from_mode(0o644)).unwrap();
    let printed = run_ceremony(&dta, &["--so-pin-file", &dta.arg("wrong")]).failed(5);
    assert!(
        printed.contains("has mode 0644, expected 0600 or 0400"),
        "{printed}"
    );
}

#[test]
fn a_locked_out_user_is_let_in_again_by_the_admin_set_and_the_d_ta_unlocks_as_before() {
    let mut dta = initialised_dta("locked");
    let status = admin(&dta, "status", "").ok();
    assert!(
        status.contains("number 1, 2 of 3") && status.contains("in sync"),
        "{status}"
    );

    // The user PIN is lost.
    let pin_file = dta.hsm.directory().join("pin");
    let lost = std::fs::read_to_string(&pin_file).unwrap();
    std::fs::remove_file(&pin_file).unwrap();
    let people = share_flags(&dta, &["ann", "cleo"], "admin-1");
    let new_pin = dta.arg("new-pin");
    let out = dta.arg("admin-2");
    let flags = format!("--user-pin-out {new_pin:?} --out {out:?} --json");
    let printed = admin(&dta, "reset-pin", &format!("{flags} {}", to_line(&people))).ok();
    let printed: serde_json::Value = serde_json::from_str(&printed).unwrap();
    assert_eq!(
        (&printed["number"], &printed["waived"][0]),
        (&2.into(), &"bea".into())
    );

    // It never overwrites a file, and never accepts shares of the previous set.
    let printed = admin(&dta, "reset-pin", &format!("{flags} {}", to_line(&people))).failed(6);
    assert!(printed.contains("new-pin already exists"), "{printed}");
    let printed = admin(
        &dta,
        "renew",
        &format!("--out {:?} {}", dta.arg("admin-3"), to_line(&people)),
    )
    .failed(4);
    assert!(
        printed.contains("this share is from epoch 1, which epoch 2 has replaced"),
        "{printed}"
    );
    assert!(
        printed.contains("only 0 of the 2 shares needed for admin set 2 were entered"),
        "{printed}"
    );

    // Nobody has installed the new PIN, and no try is spent on the old one.
    crate::common::write_private(&pin_file, &lost);
    let finished = admin(&dta, "finish", &format!("--json {}", to_line(&people)));
    let finished: serde_json::Value = serde_json::from_str(&finished.ok()).unwrap();
    assert_eq!(finished["settled"], serde_json::json!([]));
    let status: serde_json::Value =
        serde_json::from_str(&admin(&dta, "status", "--json").ok()).unwrap();
    assert_eq!(status["hsms"][0]["user_pin"], "normal", "{status}");

    std::fs::rename(dta.path("new-pin"), &pin_file).unwrap();
    dta.start();
    let printed = admin(&dta, "status", "").failed(6);
    assert!(
        printed.contains("try: stop the authority first"),
        "{printed}"
    );
    dta.unlock(&[1]);
    dta.audit_verify().ok();
    let entries = dta.audit_entries();
    let events: Vec<&str> = entries
        .iter()
        .map(|e| e["event"].as_str().unwrap())
        .collect();
    let at = events.iter().position(|e| *e == "user-pin-reset").unwrap();
    assert_eq!(events[at - 1], "admin-pin-used");
    assert_eq!(entries[at - 1]["purpose"], "reset-pin");
    assert_eq!(events[at + 1], "admin-renewed");
    assert_eq!(entries[at + 1]["waived"][0]["holder"], "bea");
}

#[test]
fn the_set_goes_to_other_holders_by_a_plan() {
    let dta = initialised_dta("others");
    let people = share_flags(&dta, &["ann", "bea"], "admin-1");
    let plan = std::fs::read_to_string(dta.path("plan.toml")).unwrap();
    // Two of them, both needed.
    let (before, admin_table) = plan.split_once("[admin]").unwrap();
    let third = admin_table.rfind("[[admin.holders]]").unwrap();
    let rest = admin_table[third..]
        .find("\n[hsm]")
        .map_or("", |at| &admin_table[third + at..]);
    let two = admin_table[..third].replacen("n = 3", "n = 2", 1);
    let text = format!("{before}[admin]{two}{rest}");
    std::fs::write(dta.path("next.toml"), text).unwrap();
    follow_the_set_in_force(&dta, "next.toml");
    let out = dta.arg("admin-2");
    let flags = format!("--plan {:?} --out {out:?}", dta.arg("next.toml"));
    // A PIN protects ann's new share. A PIN for a copy that nobody makes is not used in its place.
    let pin = dta.arg("ann.pin");
    crate::common::write_private(&dta.path("ann.pin"), "4821907");
    let renewed = |pin_file: &str| {
        let pin_file = format!("--pin-file {pin_file:?}");
        admin(
            &dta,
            "renew",
            &format!("{flags} {pin_file} {}", to_line(&people)),
        )
    };
    let printed = renewed(&format!("ann:2={pin}")).failed(2);
    assert!(
        printed.contains(
            "a PIN was given for copy 2 of the share for ann, but the new admin set has no such copy"
        ),
        "{printed}"
    );
    let printed = renewed(&format!("ann:1={pin}")).ok();
    assert!(
        Vec::from_iter(printed.split_whitespace())
            .join(" ")
            .contains("the next set (2 of 2 holders) is for ann, bea, without cleo"),
        "{printed}"
    );
    assert!(printed.contains("number 2, 2 of 2"), "{printed}");
    let powers = crate::auditing::audit_report::reported_powers(&dta, "out/authority.vkey");
    assert_eq!(powers["admin"]["changes"][1]["left"][0], "cleo", "{powers}");
    let status = admin(&dta, "status", "--json").ok();
    let status: serde_json::Value = serde_json::from_str(&status).unwrap();
    assert_eq!(
        (&status["m"], &status["n"], &status["number"]),
        (&2.into(), &2.into(), &2.into())
    );
    assert_eq!(status["hsms"][0]["settled"], true);
    let printed = admin(&dta, "finish", &people).ok();
    let printed = Vec::from_iter(printed.split_whitespace()).join(" ");
    let set = status["set_id"].as_str().unwrap();
    let wanted = format!(
        "Nothing to finish: every HSM you named is in sync with admin set {set}, number 2."
    );
    assert!(printed.contains(&wanted), "{printed}");

    let people = share_flags(&dta, &["ann", "bea"], "admin-2");
    let share = share_of(&dta, "ann", "admin-2");
    let share_pin = format!("{}={pin}", share.display());
    let printed = admin(
        &dta,
        "renew",
        &format!(
            "--out {:?} --share-pin {share_pin:?} {}",
            dta.arg("admin-3"),
            to_line(&people)
        ),
    )
    .ok();
    assert!(printed.contains("number 3, 2 of 2"), "{printed}");
}

#[test]
fn a_plan_for_the_next_admin_set_needs_its_approvers_and_is_good_for_one_set() {
    let dta = initialised_dta("signed");
    let people = share_flags(&dta, &["ann", "bea"], "admin-1");
    // The same holders again, with a plan that two people approve.
    write_plan(&dta, "next.toml", &HOLDERS);
    let mut approvers = String::from("\n[approval]\nm = 2\n");
    let passphrase = Passphrase::from_file(&dta.path("passphrase")).unwrap();
    for name in ["xena", "yves"] {
        let key = HolderSecrets::generate(&name.parse().unwrap()).unwrap();
        write_holder(&key, &dta.path("."), &passphrase);
        let sign_key = key.public().sign_key;
        approvers +=
            &format!("[[approval.approvers]]\nname = \"{name}\"\nsign_key = \"{sign_key}\"\n");
    }
    let plan = std::fs::read_to_string(dta.path("next.toml")).unwrap();
    std::fs::write(dta.path("next.toml"), plan + &approvers).unwrap();
    let plan = dta.arg("next.toml");
    let out = dta.arg("admin-2");
    let approve = |name: &str| {
        let key = dta.arg(&format!("{name}.holder"));
        let passphrase_file = dta.arg("passphrase");
        let printed = dta
            .dta(&format!(
                "ceremony approve {plan:?} --holder-key {key:?} --json --out {:?} \
                 --passphrase-file {passphrase_file:?}",
                dta.arg(".")
            ))
            .ok();
        let printed: serde_json::Value = serde_json::from_str(&printed).unwrap();
        printed["approval"].as_str().unwrap().to_owned()
    };
    let renew = |approvals: &[String]| {
        let mut flags = vec!["--plan", &plan, "--out", &out];
        for approval in approvals {
            flags.extend(["--approval", approval]);
        }
        admin(&dta, "renew", &[&flags[..], &as_strs(&people)].concat())
    };

    // The plan is not tied to the current set: the `follows` line is missing.
    let approvals = ["xena", "yves"].map(approve);
    let printed = renew(&approvals).failed(6);
    assert!(
        printed.contains("`follows` in the plan is not the id of the current admin set"),
        "{printed}"
    );
    follow_the_set_in_force(&dta, "next.toml");
    let printed = renew(&approvals).failed(4);
    assert!(
        printed.contains("xena approved a different plan"),
        "{printed}"
    );
    let approvals = ["xena", "yves"].map(approve);
    let printed = renew(&approvals[..1]).failed(4);
    assert!(
        printed.contains("the plan needs 2 approvals of this exact file but has 1 (xena)"),
        "{printed}"
    );
    let printed = admin(
        &dta,
        "reset-pin",
        &format!(
            "--user-pin-out {:?} --plan {plan:?} --out {out:?} {}",
            dta.arg("new-pin"),
            to_line(&people)
        ),
    )
    .failed(4);
    assert!(printed.contains("the plan needs 2 approvals"), "{printed}");
    assert!(!dta.path("new-pin").exists());
    let used = |dta: &Dta| {
        let entries = dta.audit_entries().into_iter();
        let used = entries.filter(|entry| entry["event"] == "admin-pin-used");
        used.collect::<Vec<_>>()
    };
    assert!(used(&dta).is_empty(), "no share was asked for");

    let printed = renew(&approvals).ok();
    assert!(
        printed.contains("approved by xena, yves; 2 approvals are needed"),
        "{printed}"
    );
    let entry = &used(&dta)[0];
    assert_eq!(entry["approved_by"], serde_json::json!(["xena", "yves"]));
    let kept = format!(
        "state/records/admin-2-{:.16}",
        entry["plan"].as_str().unwrap()
    );
    dta.sh(&format!(
        "cmp next.toml {kept}/plan.toml; test $(ls {kept}/*.approval | wc -l) = 2"
    ))
    .ok();
    // The approved plan was valid for one set only.
    let printed = renew(&approvals).failed(6);
    assert!(
        printed.contains("`follows` in the plan is not the id of the current admin set"),
        "{printed}"
    );
    // It cannot found a D-TA either.
    let mut found = dta.ceremony_arguments();
    found[2] = plan.clone();
    let printed = dta.dta(&found).failed(4);
    assert!(
        printed.contains("approvals of this exact file"),
        "{printed}"
    );
}

#[test]
fn a_reshare_to_people_who_have_the_so_pin_is_refused_by_check_and_by_the_authority() {
    let mut dta = initialised_dta("apart");
    dta.start();
    dta.unlock(&[1]);
    let hash = dta.operator("ceremony reshare --hash").ok();
    let hsm_config = dta.hsm.config_path().display().to_string();
    let write = |name: &str, holders: &[&str]| {
        let mut arguments = vec!["ceremony", "plan", "--authority", "apart", "--m", "2"];
        arguments.extend(["--hsm-config", &hsm_config]);
        let public: Vec<_> = holders
            .iter()
            .map(|holder| dta.arg(&format!("{holder}.holder.pub")))
            .collect();
        for path in &public {
            arguments.extend(["--holder-pub", path]);
        }
        let succeeds = format!("plan = 1\nsucceeds = \"{}\"\n", hash.trim());
        let text = dta
            .dta(&arguments)
            .ok()
            .replacen("plan = 1\n", &succeeds, 1);
        std::fs::write(dta.path(name), text).unwrap();
    };
    let passphrase = Passphrase::from_file(&dta.path("passphrase")).unwrap();
    let zoe = HolderSecrets::generate(&"zoe".parse().unwrap()).unwrap();
    write_holder(&zoe, &dta.path("."), &passphrase);
    write("both.toml", &["ann", "cleo", "zoe"]);
    write("one.toml", &["ann", "zoe"]);
    let both = dta.arg("both.toml");
    let one = dta.arg("one.toml");

    // Checking the plan alone does not consult the admin set.
    dta.dta(&format!("ceremony check {both:?}")).ok();
    let wanted = "2 of the planned unlock holders are in admin set 1, which holds the SO PIN. With unlock M = 2 and \
                  admin M = 2 these people could reach the quorum of both sets alone, which is never allowed";
    let flat = |printed: String| printed.split_whitespace().collect::<Vec<_>>().join(" ");
    let printed = flat(dta.operator(&format!("ceremony check {both:?}")).failed(6));
    assert!(printed.contains(wanted), "{printed}");
    assert!(printed.contains("dta ceremony admin renew"), "{printed}");
    let printed = dta.operator(&format!("ceremony reshare {both:?} --open"));
    let printed = flat(printed.failed(6));
    assert!(printed.contains(wanted), "{printed}");
    let printed = flat(dta.operator(&format!("ceremony check {one:?}")).failed(6));
    let wanted =
        "ann would be in two holder sets: the planned unlock set and the current admin set";
    assert!(printed.contains(wanted), "{printed}");
    let plan = std::fs::read_to_string(&one).unwrap();
    let meant = "plan = 1\nsome_hold_two = \"some people hold shares of two sets\"\n";
    std::fs::write(&one, plan.replacen("plan = 1\n", meant, 1)).unwrap();
    dta.operator(&format!("ceremony check {one:?}")).ok();
    let opened = dta.audit_entries();
    let opened = opened
        .iter()
        .any(|entry| entry["event"] == "reshare-opened");
    assert!(!opened, "nothing was opened");
}

#[test]
fn a_rehearsal_ends_with_a_login_by_the_so_pin_of_the_admin_set() {
    let dta = planned_dta("trial");
    let printed = dta
        .dta(&format!("ceremony rehearse {:?}", dta.arg("plan.toml")))
        .ok();
    let printed = printed.split_whitespace().collect::<Vec<_>>().join(" ");
    let wanted = "2 admin holders decrypted their share files again, and the SO PIN from their shares logs in";
    assert!(printed.contains(wanted), "{printed}");
    assert!(printed.contains("REHEARSAL passed"), "{printed}");
}

#[test]
fn a_d_ta_without_an_admin_set_says_so() {
    let dta = Dta::initialise("without", 1, 1);
    let printed = admin(&dta, "status", "").failed(6);
    assert!(printed.contains("this D-TA has no admin set"), "{printed}");
}

pub fn mode(path: &Path) -> u32 {
    std::fs::metadata(path).unwrap().permissions().mode() & 0o777
}

#[test]
fn a_renewed_share_is_made_on_paper_and_renews_the_set_again() {
    let dta = initialised_dta("paper");
    let mut people = share_flags(&dta, &["ann", "bea"], "admin-1");
    let scan = dta.arg("scan.txt");
    let renew = |copy: &str| {
        let onto = format!("{copy}=paper");
        let back = format!("{copy}={scan}");
        admin(
            &dta,
            "renew",
            &format!(
                "{} --out {:?} --onto {onto:?} --paper-readback {back:?}",
                to_line(&people),
                dta.arg("admin-2")
            ),
        )
    };
    assert!(
        renew("ann:2")
            .failed(2)
            .contains("the new admin set has no such copy")
    );
    assert!(
        renew("cleo:1")
            .failed(2)
            .contains("no key was passed for cleo")
    );
    let written = |end: &str| {
        let files = std::fs::read_dir(dta.path("admin-2")).ok()?;
        files
            .map(|file| file.unwrap().path())
            .find(|path| path.to_string_lossy().ends_with(end))
    };
    std::thread::scope(|scope| {
        scope.spawn(|| {
            crate::common::process::wait_for("the page", || {
                written(".paper.html").and(written(".paper.txt")).is_some()
            });
            std::fs::hard_link(written(".paper.txt").unwrap(), &scan).unwrap();
        });
        renew("ann:1").ok();
    });
    assert_eq!(written("-1-1.share"), None);

    // ann brings the scan instead of her old share.
    people[1] = scan;
    people.splice(6.., share_flags(&dta, &["bea"], "admin-2"));
    let out = dta.arg("admin-3");
    admin(
        &dta,
        "renew",
        &format!("{} --out {out:?}", to_line(&people)),
    )
    .ok();
}

/// `renew` or `reset-pin`, by ann and bea with their shares of the first set.
fn use_first_set(dta: &Dta, command: &str) -> CommandOutput {
    let mut flags = share_flags(dta, &["ann", "bea"], "admin-1");
    flags.extend(["--out".to_owned(), dta.arg("admin-2")]);
    if command == "reset-pin" {
        flags.extend(["--user-pin-out".to_owned(), dta.arg("new-pin")]);
    }
    admin(dta, command, &flags)
}

#[track_caller]
fn assert_changes_are_refused(dta: &Dta, code: i32, wanted: &[&str]) {
    for command in ["renew", "reset-pin"] {
        let printed = use_first_set(dta, command).failed(code);
        assert!(
            wanted.iter().all(|part| printed.contains(part)),
            "{printed}"
        );
    }
    assert!(!dta.path("new-pin").exists());
}

/// A renewal needs the first set's SO PIN, and warns unless the user PIN logs in.
#[track_caller]
fn assert_the_pins_are_as_founded(dta: &Dta) {
    let output = use_first_set(dta, "renew");
    assert!(!output.stderr.contains("cannot check"), "{output:?}");
    output.ok();
}

#[test]
fn a_replaced_machine_changes_no_pin() {
    let mut dta = initialised_dta("replaced");
    copy_directory(&dta.path("state"), &dta.path("replaced"));
    std::fs::set_permissions(dta.path("replaced"), PermissionsExt::from_mode(0o700)).unwrap();
    dta.start();
    dta.unlock(&[1]);
    dta.authority.take().unwrap().terminate();
    let rename = |from: &str, to: &str| std::fs::rename(dta.path(from), dta.path(to)).unwrap();
    let wanted = [
        "another machine has claimed HSM",
        "dta hsm reclaim",
        "docs/reference/operations/troubleshooting.md",
    ];

    // The token has a checkpoint that this machine's log lacks.
    rename("state", "owner");
    rename("replaced", "state");
    assert_changes_are_refused(&dta, 4, &wanted);
    rename("state", "replaced");
    rename("owner", "state");

    // The token's anchor names a manifest that this machine lacks.
    let client = dta.hsm.client();
    let label = format!("dta-anchor-{}", &dta.authority_id()[..16]);
    let own = client.get_data(&label).unwrap();
    let mut other: serde_json::Value = serde_json::from_slice(&own).unwrap();
    other["manifest"] = "07".repeat(32).into();
    client
        .put_data(&label, other.to_string().as_bytes())
        .unwrap();
    assert_changes_are_refused(&dta, 4, &wanted);
    client.put_data(&label, &own).unwrap();

    assert_the_pins_are_as_founded(&dta);
}

#[test]
fn a_restored_machine_changes_no_pin_before_its_first_unlock() {
    let mut dta = initialised_dta("restored");
    dta.start();
    dta.unlock(&[1]);
    dta.operator(&format!("backup --out {:?}", dta.arg("one.backup")))
        .ok();
    lose_the_disk(&mut dta);
    restore(
        &dta,
        "one.backup",
        &format!("--audit {:?}", dta.arg("saved")),
    )
    .ok();

    assert_changes_are_refused(&dta, 6, &["was restored and has not been unlocked since"]);

    dta.start_authority();
    dta.unlock(&[1]);
    dta.authority.take().unwrap().terminate();
    let people = share_flags(&dta, &["ann", "bea"], "admin-1");
    admin(&dta, "finish", &people).ok();
    assert_the_pins_are_as_founded(&dta);
}

#[test]
fn finish_takes_over_no_token_with_another_d_tas_checkpoint() {
    let mut dta = initialised_dta("shared");
    // Without the admin set's note, the token looks new. SoftHSM2 keeps each object in a file.
    dta.hsm.stop();
    let tokens = dta.hsm.token_directory();
    dta.sh(&format!("rm $(grep -rl dta-admin- {})", tokens.display()))
        .ok();
    dta.hsm.start_with(crate::common::process::dta()).unwrap();
    dta.hsm.client().put_data("dta-log-07", b"{}").unwrap();

    let people = share_flags(&dta, &["ann", "bea"], "admin-1");
    let so_pin = dta.hsm.so_pin_path().display().to_string();
    let printed = admin(
        &dta,
        "finish",
        &format!("--so-pin-file {so_pin:?} {}", to_line(&people)),
    )
    .failed(6);
    assert!(
        printed.contains("another D-TA's checkpoint, dta-log-07"),
        "{printed}"
    );
    assert_no_try_is_spent(&dta);

    // An admin set that has the SO PIN already may go on using it.
    admin(&dta, "finish", &people).ok();
    assert_the_pins_are_as_founded(&dta);
}

#[test]
fn a_reset_with_a_wrong_user_pin_warns_and_leaves_no_attempt_spent() {
    let dta = initialised_dta("doubt");
    crate::common::write_private(&dta.hsm.pin_file(), "00000000");

    let output = use_first_set(&dta, "reset-pin");
    assert!(
        output
            .stderr
            .contains("cannot check that this machine owns HSM"),
        "{output:?}"
    );
    output.ok();
    assert_no_try_is_spent(&dta);
}

#[test]
fn hsm_check_does_not_try_a_so_pin_that_an_admin_set_has_replaced() {
    let dta = initialised_dta("checked");
    let config = dta.hsm.config_path().display().to_string();
    let so_pin = dta.hsm.so_pin_path().display().to_string();

    let printed = dta
        .dta(&format!(
            "hsm check --json --config {config:?} --so-pin-file {so_pin:?}"
        ))
        .ok();
    assert!(printed.contains("the SO PIN was not tried"), "{printed}");
    assert_no_try_is_spent(&dta);
}

#[track_caller]
fn assert_no_try_is_spent(dta: &Dta) {
    let status = admin(dta, "status", "--json").ok();
    let status: serde_json::Value = serde_json::from_str(&status).unwrap();
    for pin in ["user_pin", "so_pin"] {
        assert_eq!(status["hsms"][0][pin], "normal", "{status}");
    }
}
