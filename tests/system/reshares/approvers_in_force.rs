//! Every change needs the approvers who are in force, whatever its plan says.

use crate::common::Dta;
use crate::common::process::CommandOutput;
use crate::common::shell_commands::assert_contains;
use crate::reshares::reshare_two_hsms::started_hsm;
use crate::storage::backup::{backup, lose_the_disk, restore};

const MISSING: &str = "every change needs 2 of this D-TA's approvers";

const SHORTHANDS: &str = r#"
HOLDERS="holders/east-holder-1 holders/east-holder-2"
plan() { dta ceremony plan --authority east --m 2 --hsm-config $HSM $(printf -- '--holder-pub %s.holder.pub ' $HOLDERS) "$@"; }
next() { rm -rf signed; mkdir signed; plan --succeeds $(dta ceremony reshare --hash) "$@" >next; }
approve() { for name; do dta ceremony approve next --holder-key $name.holder --passphrase-file passphrase --out signed; done; }
open() { dta ceremony reshare next --open --approval signed; }
"#;

fn sh(dta: &Dta, script: &str) -> CommandOutput {
    dta.sh(&format!("{SHORTHANDS}{script}"))
}

/// An unlocked 2-of-2 D-TA whose approvers are xena and yves.
fn east() -> Dta {
    let mut dta = Dta::before_the_ceremony("east", 2, 2);
    sh(
        &dta,
        "for name in xena yves zeno; do dta holder new $name --passphrase-file passphrase; done
         plan --approver-pub xena.holder.pub --approver-pub yves.holder.pub >plan.toml
         cp plan.toml next; mkdir signed; approve xena yves
         dta ceremony run plan.toml --approval signed --state-dir state --hsm-config $HSM --out out $KEY1 $KEY2",
    )
    .ok();
    dta.start();
    dta.unlock(&[1, 2]);
    dta
}

#[test]
fn a_plan_inherits_the_approvers() {
    let dta = east();
    let spare = started_hsm();
    let socket = spare.socket().display().to_string();
    for script in [
        "next; cat next",
        &format!("dta hsm plan --add --hsm-socket {socket}"),
    ] {
        let plan = sh(&dta, script).ok();
        assert_contains(&plan, "[[approval.approvers]]\nname = \"xena\"");
        assert_contains(&plan, "[[approval.approvers]]\nname = \"yves\"");
    }
}

#[test]
fn a_plan_that_omits_the_approvers_adds_no_hsm() {
    let dta = east();
    let spare = started_hsm();
    let socket = spare.socket().display().to_string();
    let open = format!("dta hsm add next --open --hsm-socket {socket} --approval signed");

    let inheriting =
        format!("rm signed/*; dta hsm plan --add --hsm-socket {socket} >next; approve xena");
    sh(&dta, &inheriting).ok();
    assert_contains(sh(&dta, &open).failed(4), "If the approvers are lost");

    let omitting = format!(
        "rm signed/*; dta hsm plan --add --hsm-socket {socket} | sed '/^.approval/,$d' >next"
    );
    sh(&dta, &omitting).ok();
    assert_contains(sh(&dta, &open).failed(4), MISSING);
    sh(&dta, &format!("approve xena yves; {open}")).ok();
}

#[test]
fn only_the_approvers_in_force_dismiss_themselves() {
    let mut dta = east();
    // The authority finds them in its log.
    dta.authority.as_mut().unwrap().kill();
    dta.start_authority();
    dta.unlock(&[1, 2]);

    let replaced = "next --approver-pub xena.holder.pub --approver-pub zeno.holder.pub; approve xena zeno; open";
    assert_contains(
        sh(&dta, replaced).failed(4),
        "has the approval of 1; missing: yves",
    );
    assert_contains(sh(&dta, "next --no-approvers; open").failed(4), MISSING);

    let shown = sh(&dta, "approve xena yves").ok();
    assert_contains(shown, "This plan does not list your key");
    sh(
        &dta,
        "dta ceremony reshare next --approval signed --out new --share $SHARE1 --share $SHARE2 $KEY1 $KEY2
         next; open",
    )
    .ok();
    let entries = dta.audit_entries();
    assert!(
        entries
            .iter()
            .all(|entry| entry["approvers_overridden"].is_null())
    );
}

#[test]
fn all_holders_override_lost_approvers_in_the_log() {
    let dta = east();
    let one_holder = "next --no-approvers; approve holders/east-holder-1 xena; open";
    assert_contains(sh(&dta, one_holder).failed(4), MISSING);

    sh(&dta, "approve holders/east-holder-2; open").ok();
    let entries = dta.audit_entries();
    let opened = entries
        .iter()
        .find(|entry| entry["event"] == "reshare-opened");
    assert_eq!(opened.unwrap()["approvers_overridden"], true);
}

#[test]
fn a_new_log_takes_the_approvers_from_the_copy_of_the_old_one() {
    let mut dta = east();
    backup(&dta, "one.backup").ok();
    lose_the_disk(&mut dta);
    let flags = format!("--log-is-lost --log-copy {:?}", dta.arg("saved"));
    restore(&dta, "one.backup", &flags).ok();
    assert_eq!(dta.audit_entries()[0]["event"], "restored");

    dta.start_authority();
    for key in [1, 2].map(|number| dta.holder_key(number)) {
        let id = dta.authority_id();
        sh(
            &dta,
            &format!("dta holder forget-log --authority {id} --holder-key {key:?}"),
        )
        .ok();
    }
    dta.unlock(&[1, 2]);
    assert_contains(sh(&dta, "next --no-approvers; open").failed(4), MISSING);
    sh(&dta, "approve xena yves; open").ok();
}
