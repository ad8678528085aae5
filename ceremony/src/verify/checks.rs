//! Checks that the verifiers of several ceremonies share.

use audit::VerifierKey;
use operator_protocol::approval::{Approved, SignedApproval};
use operator_protocol::confirmation::SetConfirmation;
use operator_protocol::logbook::verifier_key;
use operator_protocol::plan::{Approvable, Plan, SetPlan};
use operator_protocol::transcript::{Account, Attendance, Signed, StepRecord, Transcript};
use quorum::{
    AuthorityId, Holder, Manifest, ManifestChain, ManifestHash, ManifestSignature, Name, NodeKey,
    SetDescription, SetKind,
};

use super::Misfit;

/// Checks that the resulting manifest matches the transcript, with one token and one node.
pub(crate) fn check_manifest(
    transcript: &Transcript,
    chain: &ManifestChain,
    manifest: &Manifest,
) -> Result<(), Misfit> {
    let the = "the manifest";
    let set = &manifest.unlock;
    same(
        "authority_id",
        &transcript.authority_id,
        the,
        &chain.authority_id(),
    )?;
    let hash = manifest.hash();
    same("manifest_hash", &transcript.manifest_hash, the, &hash)?;
    same("authority", &transcript.authority, the, &manifest.authority)?;
    same("set_id", &transcript.set_id, the, &set.set_id())?;
    same("epoch", &transcript.epoch, the, &set.epoch())?;
    same("m", &transcript.m, the, &set.threshold().m())?;
    same("n", &transcript.n, the, &set.threshold().n())?;

    if let Some(suites) = &manifest.suites {
        let allowed: Vec<_> = suites.iter().map(Name::as_str).collect();
        let recorded = transcript.suites.join(", ");
        same("suites", &recorded, the, &allowed.join(", "))?;
    }

    check_machine(manifest)?;
    let token = &manifest.hsm_keys[0];
    let serial = &transcript.token.serial;
    let label = &transcript.token.label;
    same("token.serial", &serial.as_str(), the, &token.hsm.as_str())?;
    same(
        "token.label",
        &label.as_str(),
        the,
        &token.token_label.as_str(),
    )
}

/// A ceremony on one machine makes one seal key and one node key. Any other key in the manifest was not planned.
pub(super) fn check_machine(manifest: &Manifest) -> Result<(), Misfit> {
    let the = "the manifest";
    same("number of tokens", &1, the, &manifest.hsm_keys.len())?;
    same("number of nodes", &1, the, &manifest.node_keys.len())
}

/// Checks that the plan matches the transcript and names the manifest's sealing method.
pub(crate) fn check_plan(
    transcript: &Transcript,
    plan: &Plan,
    manifest: &Manifest,
) -> Result<(), Misfit> {
    let the = "the plan";
    same("plan", &transcript.plan, the, &plan.hash.0)?;
    same("authority", &transcript.authority, the, &plan.authority)?;
    same("m", &transcript.m, the, &plan.unlock.threshold.m())?;
    same("n", &transcript.n, the, &plan.unlock.threshold.n())?;

    same(
        "token.label",
        &transcript.token.label,
        the,
        &plan.token.label,
    )?;
    same(
        "token.serial",
        &transcript.token.serial,
        the,
        &plan.token.serial,
    )?;
    for key in &manifest.hsm_keys {
        same("sealing method", &key.seal.way(), the, &plan.token.seal)?;
    }

    let planned: Vec<_> = plan.suites.iter().map(ToString::to_string).collect();
    same(
        "suites",
        &transcript.suites.join(", "),
        the,
        &planned.join(", "),
    )
}

/// Checks that `authority.vkey`, if supplied, contains the node key.
pub(crate) fn check_verifier(
    verifier: Option<&VerifierKey>,
    authority: AuthorityId,
    node: &NodeKey,
) -> Result<(), Misfit> {
    let Some(verifier) = verifier else {
        return Ok(());
    };
    let own = verifier_key(authority, node);
    match verifier.covers(&own) {
        true => Ok(()),
        false => Err(Misfit::Verifier),
    }
}

/// States who signed the transcript of a single-machine ceremony.
pub(crate) fn signed_by(node: &NodeKey) -> String {
    format!(
        "the transcript is signed by the manifest's node key {}",
        node.node
    )
}

/// States which ceremony the transcript is proven to record.
pub(crate) fn of_this_plan(transcript: &Transcript) -> String {
    format!(
        "it matches this plan, {} of {}, on token {}, serial {}, firmware {}",
        transcript.m,
        transcript.n,
        transcript.token.label,
        transcript.token.serial,
        transcript.token.firmware
    )
}

/// Checks that manifest, plan and attendance list the same people and keys for one set.
pub(crate) fn check_roster(
    set: &SetDescription,
    planned: &SetPlan,
    present: &[Attendance],
) -> Result<(), Misfit> {
    for (holder, planned) in set.roster().iter().zip(&planned.holders) {
        let of =
            |name: &str, key: String, recipient: String| format!("{name} ({key}, {recipient})");
        let manifest = of(
            holder.name.as_str(),
            holder.sign_key.to_string(),
            holder.recipient.to_string(),
        );
        let plan = of(
            planned.name.as_str(),
            planned.sign_key.to_string(),
            planned.recipient.to_string(),
        );
        if manifest != plan {
            return Err(Misfit::Holder {
                index: holder.index.get().into(),
                manifest,
                plan,
            });
        }
    }

    let listed = |people: Vec<String>| people.join(", ");
    let came = present
        .iter()
        .map(|p| format!("{} {} {}", p.index, p.name, p.sign_key));
    let named = |holder: &Holder| format!("{} {} {}", holder.index, holder.name, holder.sign_key);
    same(
        "present",
        &listed(came.collect()),
        "the manifest",
        &listed(set.roster().iter().map(named).collect()),
    )
}

/// A change of manifest: the old one, the new one, and who signed it.
pub(crate) struct Change<'a> {
    pub(crate) before: &'a Manifest,
    pub(crate) after: &'a Manifest,
    pub(crate) signatures: &'a [ManifestSignature],
}

/// Finds the change that produced the manifest with this hash.
pub(crate) fn find_change<'c>(
    made: &ManifestHash,
    chain: &'c ManifestChain,
) -> Result<Change<'c>, Misfit> {
    let pairs = chain.manifests().windows(2);
    pairs
        .map(|pair| Change {
            before: &pair[0].manifest,
            after: &pair[1].manifest,
            signatures: &pair[1].signatures,
        })
        .find(|change| change.after.hash() == *made)
        .ok_or_else(|| Misfit::NoSuchManifest {
            given: chain.manifests().len(),
            wanted: made.to_string(),
        })
}

/// Finds the manifest's node that signed a transcript.
pub(crate) fn signed_by_node<'c, T: Account>(
    signed: &Signed<T>,
    manifest: &'c Manifest,
) -> Result<&'c NodeKey, Misfit> {
    let name = signed.transcript.node();
    let mut nodes = manifest.node_keys.iter();
    let node = nodes
        .find(|node| node.node == *name)
        .ok_or_else(|| Misfit::Node(name.to_string()))?;

    if signed.is_signed_by(node) {
        Ok(node)
    } else {
        Err(Misfit::Signature)
    }
}

/// Whether every holder of the set has confirmed opening their share.
pub(crate) fn confirmed(
    manifest: ManifestHash,
    (kind, set): (SetKind, &SetDescription),
    confirmations: &[SetConfirmation],
) -> bool {
    let signed = confirmations.iter().map(|signed| signed.index);
    set.threshold().indexes().eq(signed)
        && confirmations
            .iter()
            .all(|signed| signed.check(manifest, (kind, set)).is_ok())
}

pub(crate) fn names(present: &[Attendance]) -> String {
    let names: Vec<_> = present
        .iter()
        .map(|present| present.name.as_str())
        .collect();
    names.join(", ")
}

pub(crate) fn check_approvals(
    approvals: &[SignedApproval],
    plan: &impl Approvable,
) -> Result<String, Misfit> {
    let named =
        |(at, signed): (usize, &SignedApproval)| (format!("approval {}", at + 1), signed.clone());
    let given = approvals.iter().enumerate().map(named).collect();
    let approved = Approved::check(plan, given)?;

    Ok(match plan.approval() {
        None => "the plan names no approvers".to_owned(),
        Some(approval) => format!(
            "{} of {} approvers have signed the plan: {}",
            approved.approvals().len(),
            approval.approvers.len(),
            approved.names_for(plan)?
        ),
    })
}

pub(crate) fn check_steps(steps: &[StepRecord], expected: &[&'static str]) -> Result<(), Misfit> {
    for at in 0..expected.len().max(steps.len()) {
        let found = steps.get(at);
        let fits = found.is_some_and(|step| {
            Some(&step.step.as_str()) == expected.get(at)
                && usize::try_from(step.number) == Ok(at + 1)
        });
        if !fits {
            return Err(Misfit::Step {
                number: at + 1,
                found: found.map_or("nothing".to_owned(), |step| {
                    format!("{} {}", step.number, step.step)
                }),
                expected: expected
                    .get(at)
                    .map_or("nothing".to_owned(), |name| format!("{} {name}", at + 1)),
            });
        }
    }
    Ok(())
}

pub(crate) fn same<T: PartialEq + ToString>(
    field: &'static str,
    transcript: &T,
    paper: &'static str,
    other: &T,
) -> Result<(), Misfit> {
    if transcript == other {
        return Ok(());
    }
    Err(Misfit::Field {
        field,
        transcript: transcript.to_string(),
        paper,
        other: other.to_string(),
    })
}
