//! The script of a recovery: the steps and their lines come from [`init::recovery_sequence`], which the recovery follows.

use quorum::{SetDescription, SetKind};

use super::page::{Entry, Section, to_do};
use super::parts::{
    self, TRANSCRIPT, approval_flags, approvers, people, screens, taken, whoever_comes,
};
use crate::init::{self, Step};
use crate::plan::Plan;

pub(super) fn sections(plan: &Plan, domain: &SetDescription) -> Vec<Section> {
    vec![
        roles(plan, domain),
        materials(plan),
        before(plan),
        steps(plan, domain),
        after(plan),
        exceptions(),
    ]
}

fn roles(plan: &Plan, domain: &SetDescription) -> Section {
    let (old, new) = (domain.threshold(), plan.unlock.threshold);
    let told = format!(
        "Any {} of these {} domain holders must be here, with share and key, and all {} new unlock holders with their keys.",
        old.m(),
        old.n(),
        new.n()
    );
    let mut around = whoever_comes("domain", domain);
    around.extend(people("holder", &plan.unlock));
    around.extend(approvers(plan.approval.as_ref()));
    parts::roles(told, around)
}

fn materials(plan: &Plan) -> Section {
    let own = vec![
        to_do("a machine that nobody else uses today, with dta, and hsm.toml for the new token"),
        to_do(format!(
            "the new HSM with token {}, serial {}",
            plan.token.label, plan.token.serial
        )),
        to_do(
            "the latest backup; its SHA-256 is the one of the log's entry backup-made, if the log is there",
        ),
        to_do(
            "the customer.toml of the customers, one at least; without any, --without-pins is written beside this line",
        ),
        to_do(
            "the last checkpoint that a witness or a customer has, and a copy of the lost log if there is one",
        ),
        to_do("each domain holder: share file, key file, your passphrase"),
        to_do("each new holder: your own key file, your passphrase, a medium for the share"),
        to_do(
            "the plan file, whose hash stands on the first page; pens, envelopes, this script for each witness",
        ),
    ];
    parts::materials(own, plan.approval.as_ref())
}

fn before(plan: &Plan) -> Section {
    let mut entries = vec![to_do(
        "command: dta backup inspect FILE --json - its manifest_hash is the one after succeeds in the plan",
    )];
    entries.extend(parts::before(plan.approval.as_ref(), plan.notices()));
    entries.push(to_do(
        "command: dta ceremony rehearse plan.toml --for recover --manifest FILE - the last line says: REHEARSAL passed",
    ));
    Section {
        title: "Before the recovery",
        entries,
    }
}

fn steps(plan: &Plan, domain: &SetDescription) -> Section {
    let sequence = init::recovery_sequence(plan);
    let approvals = approval_flags(plan.approval.as_ref());
    let mut entries = vec![to_do(format!(
        "command: dta ceremony recover plan.toml --backup FILE --state-dir DIR --hsm-config hsm.toml --out DIR --pins FILE ... \
         --checkpoint FILE --audit DIR{approvals}"
    ))];
    let collected = sequence
        .iter()
        .position(|step| matches!(step, Step::DomainKey { .. }));
    let mut shown = screens(plan, &sequence).into_iter();
    entries.extend(shown.by_ref().take(collected.unwrap_or(0)));
    for number in 1..=domain.threshold().m() {
        entries.push(to_do(format!(
            "domain holder {number} of the {} that are needed comes to the keyboard alone, names share file and key file and \
             types the passphrase; the screen says: accepted; name ....................",
            domain.threshold().m()
        )));
    }
    entries.extend(shown);
    Section {
        title: "The recovery: each line as the screen shows it",
        entries,
    }
}

fn after(plan: &Plan) -> Section {
    let mut entries = vec![Entry::Line("authority id, first 6 words")];
    entries.extend(TRANSCRIPT);
    entries.extend([
        to_do("the authority id is the one that everybody wrote down when the D-TA was founded"),
        to_do(
            "command: dta ceremony verify --transcript transcript.json --manifest manifest.json --plan plan.toml --vkey authority.vkey",
        ),
        to_do("authority.toml names the new state_dir and another anchor_dir"),
        to_do(
            "every customer is given the new authority.vkey, and compares it by another way than the network",
        ),
        to_do("if the old HSM turns up its keys are destroyed"),
    ]);
    entries.extend(taken("", [(SetKind::Unlock, &plan.unlock)]));
    Section {
        title: "Afterwards",
        entries,
    }
}

fn exceptions() -> Section {
    parts::exceptions([
        (
            "A domain share is refused",
            "The screen names why; what was accepted stays. Let the holder try another copy, or another holder come.".to_owned(),
        ),
        (
            "The backup does not have what a customer has pinned, or the log is another one",
            "Stop. The backup may be made up or too old. Nothing was made. Take another one, and ask who held the node key.".to_owned(),
        ),
        (
            "The command ends with an error",
            "Write it down. What was made is removed, what is left is named with its place, and so is the command for going on. Begin section 4 again with it.".to_owned(),
        ),
        (
            "The power fails, or the process is killed",
            "If state.db exists, the D-TA is recovered: go on with section 5. Otherwise begin section 4 again; the command names new directories.".to_owned(),
        ),
    ])
}
