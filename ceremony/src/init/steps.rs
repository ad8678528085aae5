//! The steps of the initial ceremony, of a recovery and of a rehearsal's drill.
//!
//! [`sequence`] lists the steps for a plan, with blanks for facts not yet known. The ceremony can report only the next
//! step in that list. So a script has exactly the steps that happen.

use std::fmt::Display;

use base::plural::{pluralise, pluralise_with};
use cli_support::fingerprint::BLANK;
use operator_protocol::approval::plan_approval_line;
use operator_protocol::plan::{CeremonyPlan, HolderSetPlan};
use operator_protocol::steps::CeremonyStep;
use quorum::{SetKind, ShareIndex, Threshold};

use crate::script::fingerprint_in_step;

/// The names of the step that a holder comes to the keyboard for, by set.
pub(super) const SHARE: [&str; 3] = ["share", "admin-share", "domain-share"];
/// The name of the step that the recovery holders come to the keyboard for.
pub(crate) const DOMAIN_KEY: &str = "domain-key";
const TRANSCRIPT: &str = "transcript";

/// Every step of the initial ceremony for `plan`, in order.
#[must_use]
pub fn sequence(plan: &CeremonyPlan) -> Vec<CeremonyStep> {
    all(plan, false)
}

/// Every step of the recovery for `plan`, in order.
#[must_use]
pub fn recovery_sequence(plan: &CeremonyPlan) -> Vec<CeremonyStep> {
    all(plan, true)
}

fn all(plan: &CeremonyPlan, recovery: bool) -> Vec<CeremonyStep> {
    let admin = plan.admin.is_some();
    let mut steps = vec![self::plan(plan)];
    steps.extend(plan.approval.is_some().then(|| approvals(plan, BLANK)));
    steps.push(outputs(BLANK, BLANK));
    steps.extend(recovery.then(|| backup(BLANK, BLANK, BLANK)));
    steps.push(token(plan, BLANK, BLANK));
    steps.extend(admin.then(so_pin_check));
    if recovery {
        steps.extend([domain_key(BLANK), open_backup(BLANK), compare(None, BLANK)]);
    }

    steps.extend([dry_deal(plan), dry_shares(plan), dry_open(plan)]);
    steps.extend([seal_key(plan, BLANK), node_key(BLANK, BLANK, BLANK)]);
    steps.extend(plan.sets().map(|(set, _)| deal(plan, set, BLANK)));
    steps.extend([manifest(plan, BLANK), k_hsm()]);

    for (set, planned) in plan.sets() {
        let slots = planned.threshold.indexes().zip(&planned.holders);
        steps.extend(slots.map(|(index, holder)| share(plan, set, index, &holder.name)));
    }
    steps.extend(plan.sets().map(|(set, _)| open_set(plan, set)));
    steps.extend(recovery.then(|| authorise(BLANK)));

    steps.extend([transcript(BLANK), files(), commit(plan, BLANK)]);
    steps.extend(admin.then(|| so_pin_set(plan)));
    steps
}

/// The names of the steps that a transcript records: every step before it is closed.
#[must_use]
pub fn recorded_names(sequence: &[CeremonyStep]) -> Vec<&'static str> {
    let names = sequence.iter().map(|step| step.name);
    names.take_while(|name| *name != TRANSCRIPT).collect()
}

pub(crate) fn plan(plan: &CeremonyPlan) -> CeremonyStep {
    let authority = &plan.authority;
    let sizes = sizes(plan);
    let hash = &plan.hash;
    let line = format!("plan for {authority} checked: {sizes}, sha256 {hash}");
    let holders = |(kind, set): (SetKind, &HolderSetPlan)| {
        format!("{} {}holders", set.threshold, shown_prefix(kind))
    };
    let holders = Vec::from_iter(plan.sets().map(holders)).join(", ");
    CeremonyStep::new("plan", line).displayed_as(format!(
        "checked the plan for {authority} ({holders}); its fingerprint is:{}",
        fingerprint_in_step(hash.as_bytes())
    ))
}

pub(super) fn approvals(plan: &CeremonyPlan, names: impl Display) -> CeremonyStep {
    CeremonyStep::new("approvals", plan_approval_line(&names, plan))
}

pub(super) fn outputs(out: impl Display, state: impl Display) -> CeremonyStep {
    let line = format!("no conflicting files in {out} and {state}");
    CeremonyStep::new("outputs", line)
}

pub(crate) fn backup(
    created: impl Display,
    generation: impl Display,
    sha256: impl Display,
) -> CeremonyStep {
    let line = format!(
        "backup of {created} is intact and signed by its node, generation {generation}: sha256 {sha256}"
    );
    CeremonyStep::new("backup", line)
}

pub(super) fn token(
    plan: &CeremonyPlan,
    serial: impl Display,
    model: impl Display,
) -> CeremonyStep {
    let line = format!("token {}, serial {serial} ({model})", plan.token.label);
    CeremonyStep::new("token", line)
}

pub(super) fn so_pin_check() -> CeremonyStep {
    let line = "the token accepts the current SO PIN; the last step replaces it";
    CeremonyStep::new("so-pin-check", line)
}

pub(crate) fn domain_key(names: impl Display) -> CeremonyStep {
    let line = format!("the shares of {names} yield the domain key in the backup's manifest");
    CeremonyStep::new(DOMAIN_KEY, line).displayed_as(format!(
        "the shares of {names} reconstruct the recovery quorum's key for this backup"
    ))
}

pub(crate) fn open_backup(keys: impl Display) -> CeremonyStep {
    let line = format!(
        "opened every master key from escrow and checked its commitment, {keys} in all; an unlocked authority made \
         the backup"
    );
    CeremonyStep::new("open-backup", line).displayed_as(format!(
        "decrypted and checked every master key in the backup, {keys} in all; the D-TA was unlocked when it created \
         the backup"
    ))
}

/// `pins` is the number of customers' pinned keys, all of which the backup has. A script does not know it yet.
pub(crate) fn compare(pins: Option<usize>, log: impl Display) -> CeremonyStep {
    let (recorded, shown) = match pins {
        None => (BLANK.to_owned(), BLANK.to_owned()),
        Some(0) => (
            "no pins of customers".to_owned(),
            "none was given".to_owned(),
        ),
        Some(1) => (
            "1 pin of a customer, which it has".to_owned(),
            "1 was given, and it matches".to_owned(),
        ),
        Some(several) => (
            format!("{several} pins of customers, all of which it has"),
            format!("{several} were given, and all match"),
        ),
    };
    CeremonyStep::new("compare", format!("compared with {recorded}; {log}")).displayed_as(format!(
        "compared the backup with customers' pinned keys: {shown}; {log}"
    ))
}

pub(super) fn dry_deal(plan: &CeremonyPlan) -> CeremonyStep {
    let secrets = match plan.additional_sets().next() {
        Some(_) => "throw-away secrets",
        None => "a throw-away secret",
    };
    let sizes = sizes(plan);
    let line = format!("dry pass: created two keys on the token, and dealt {secrets} {sizes}");
    CeremonyStep::new("dry-deal", line).displayed_as(format!(
        "dry run: created two keys on the token, and split {secrets} into shares"
    ))
}

pub(super) fn dry_shares(plan: &CeremonyPlan) -> CeremonyStep {
    let shares: usize = plan
        .sets()
        .map(|(_, set)| usize::from(set.threshold.n()))
        .sum();
    let line = format!(
        "dry pass: sealed {} to the holders' keys, wrote them and read them back; also sealed each to a \
         throw-away key and opened it",
        pluralise(shares, "share")
    );
    CeremonyStep::new("dry-shares", line).displayed_as(format!(
        "dry run: encrypted {} to the holders' keys, wrote them and read them back; also encrypted each to a \
         throw-away key and decrypted it",
        pluralise(shares, "share")
    ))
}

pub(super) fn dry_open(plan: &CeremonyPlan) -> CeremonyStep {
    let m = plan.unlock.threshold.m();
    let (others, plural) = match plan.additional_sets().next() {
        Some(_) => (", and the other sets open too", "s"),
        None => ("", ""),
    };
    let line = format!(
        "dry pass: {m} throw-away shares and the HSM open both locks{others}; destroyed the keys, shares and \
         secret{plural}"
    );
    let others = if others.is_empty() {
        ""
    } else {
        ", and the other sets' shares work too"
    };
    CeremonyStep::new("dry-open", line).displayed_as(format!(
        "dry run: unlocking works with {} and the HSM{others}; destroyed the keys, shares and secret{plural}",
        pluralise(m, "throw-away share")
    ))
}

pub(super) fn seal_key(plan: &CeremonyPlan, label: impl Display) -> CeremonyStep {
    let kind = plan.token.seal.key_kind();
    let line = format!("created {kind} seal key {label} on the token; it cannot be exported");
    CeremonyStep::new("seal-key", line)
}

pub(super) fn node_key(algorithm: &str, label: impl Display, public: impl Display) -> CeremonyStep {
    let line = format!("created {algorithm} node key {label} on the token: {public}");
    CeremonyStep::new("node-key", line)
}

pub(crate) fn deal(plan: &CeremonyPlan, set: SetKind, set_id: impl Display) -> CeremonyStep {
    let (name, what) = match set {
        SetKind::Unlock => ("deal", "unlock secret"),
        SetKind::Admin => ("admin-deal", "secret of the SO PIN"),
        SetKind::Domain => ("domain-deal", "domain key"),
    };
    let threshold = threshold(plan, set);
    let line = format!("dealt a new {what} {threshold}, set {set_id}");
    CeremonyStep::new(name, line).displayed_as(format!(
        "generated a new {}, and split it so that {threshold} shares reconstruct it; the set's id is {set_id}",
        by_set(set, ["unlock secret", "secret for the SO PIN", "key for the recovery quorum"])
    ))
}

pub(crate) fn manifest(plan: &CeremonyPlan, hash: impl Display) -> CeremonyStep {
    let line = match plan.succeeds {
        Some(_) => format!("successor manifest written: {hash}"),
        None => format!("genesis manifest written: {hash}"),
    };
    let which = if plan.succeeds.is_some() {
        "new"
    } else {
        "first"
    };
    CeremonyStep::new("manifest", line).displayed_as(format!(
        "wrote the {which} manifest, which lists the holders and keys: {hash}"
    ))
}

pub(crate) fn k_hsm() -> CeremonyStep {
    let line = "the HSM wrapped its half of the lock, and can unwrap it";
    CeremonyStep::new("k-hsm", line)
        .displayed_as("the HSM wrapped its half of the state encryption key, and can unwrap it")
}

pub(super) fn share(
    plan: &CeremonyPlan,
    set: SetKind,
    index: ShareIndex,
    name: impl Display,
) -> CeremonyStep {
    let of = prefix(set);
    let n = threshold(plan, set).n();
    let (signed, document) = match (set, plan.succeeds) {
        (SetKind::Unlock, None) => ("the manifest", "the manifest"),
        _ => ("for it", "a confirmation"),
    };
    let line = format!(
        "{of}share {index} of {n} sealed to {name}, written, read back and verified; {name} signed {signed}"
    );
    CeremonyStep::new(by_set(set, SHARE), line).displayed_as(format!(
        "{}share {index} of {n} encrypted to {name}, written, read back and verified; {name} signed {document}",
        shown_prefix(set)
    ))
}

pub(crate) fn open_set(plan: &CeremonyPlan, set: SetKind) -> CeremonyStep {
    let (name, open) = match set {
        SetKind::Unlock => ("open-set", "open the set"),
        SetKind::Admin => ("admin-open", "open the admin set"),
        SetKind::Domain => ("domain-open", "yield the manifest's domain key"),
    };
    let m = threshold(plan, set).m();
    let of = prefix(set);
    let line = format!("{m} of the {of}shares that were read back {open}");
    let secret = by_set(
        set,
        ["unlock secret", "admin secret", "recovery quorum's key"],
    );
    CeremonyStep::new(name, line).displayed_as(format!(
        "reconstructed the {secret} from {m} of the written {}shares, as a test",
        shown_prefix(set)
    ))
}

pub(crate) fn authorise(names: impl Display) -> CeremonyStep {
    let line = format!("{names} signed the successor manifest for the domain set");
    CeremonyStep::new("authorise", line).displayed_as(format!(
        "{names} signed the new manifest on behalf of the recovery quorum"
    ))
}

pub(super) fn transcript(hash: impl Display) -> CeremonyStep {
    let line = format!("transcript closed and signed by the node key: {hash}");
    CeremonyStep::new(TRANSCRIPT, line).displayed_as(format!(
        "the node key signed the transcript of these steps: {hash}"
    ))
}

pub(super) fn files() -> CeremonyStep {
    let line = "wrote manifest.json, authority.vkey and transcript.json";
    CeremonyStep::new("files", line)
}

pub(crate) fn commit(plan: &CeremonyPlan, state: impl Display) -> CeremonyStep {
    let line = match plan.succeeds {
        Some(_) => {
            format!("the D-TA is recovered: its state and new audit log are in {state}")
        }
        None => format!("the D-TA is initialised: its state and audit log are in {state}"),
    };
    CeremonyStep::new("commit", line)
}

pub(super) fn so_pin_set(plan: &CeremonyPlan) -> CeremonyStep {
    let threshold = threshold(plan, SetKind::Admin);
    let line =
        format!("the token's SO PIN is now split {threshold} in the admin set; nobody knows it");
    CeremonyStep::new("so-pin-set", line)
}

/// The steps of the drill that ends a rehearsal, after those of the ceremony.
pub(crate) fn drill(plan: &CeremonyPlan) -> Vec<CeremonyStep> {
    let mut steps = vec![drill_shares(plan), drill_open()];
    steps.extend(plan.additional_sets().map(|(set, _)| drill_set(plan, set)));
    steps
}

pub(crate) fn drill_shares(plan: &CeremonyPlan) -> CeremonyStep {
    let m = plan.unlock.threshold.m();
    let line = format!(
        "drill: {} again",
        pluralise_with(
            m,
            "holder decrypted their share file",
            "holders decrypted their share files"
        )
    );
    CeremonyStep::new("drill-shares", line)
}

pub(crate) fn drill_open() -> CeremonyStep {
    let line = "drill: their shares and the HSM unlock the state directory, as after a restart";
    CeremonyStep::new("drill-open", line)
}

pub(crate) fn drill_set(plan: &CeremonyPlan, set: SetKind) -> CeremonyStep {
    let (name, result) = match set {
        SetKind::Unlock => ("drill-unlock", "the shares reconstruct the set's secret"),
        SetKind::Admin => ("drill-admin", "the SO PIN from their shares logs in"),
        SetKind::Domain => (
            "drill-domain",
            "their shares decrypt the master keys without the HSM",
        ),
    };
    let m = threshold(plan, set).m();
    let line = format!(
        "drill: {m} {} holders decrypted their share files again, and {result}",
        set.adjective()
    );
    CeremonyStep::new(name, line)
}

/// "2 of 3", or with further sets "2 of 3, admin 2 of 2, domain 2 of 3".
fn sizes(plan: &CeremonyPlan) -> String {
    let size =
        |(kind, set): (SetKind, &HolderSetPlan)| format!("{}{}", prefix(kind), set.threshold);
    plan.sets().map(size).collect::<Vec<_>>().join(", ")
}

/// M of N of a set. Falls back to the unlock set if the plan lacks that set, which no sequence asks for.
fn threshold(plan: &CeremonyPlan, set: SetKind) -> Threshold {
    plan.set(set).unwrap_or(&plan.unlock).threshold
}

/// The word before "share" or "holder" on screens.
fn shown_prefix(set: SetKind) -> &'static str {
    by_set(set, ["", "admin ", "recovery "])
}

/// The word before "share" in transcripts.
fn prefix(set: SetKind) -> &'static str {
    by_set(set, ["", "admin ", "domain "])
}

fn by_set(set: SetKind, [unlock, admin, domain]: [&str; 3]) -> &str {
    match set {
        SetKind::Unlock => unlock,
        SetKind::Admin => admin,
        SetKind::Domain => domain,
    }
}
