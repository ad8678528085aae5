//! Checks that the verifiers of several ceremonies share.

use audit::VerifierKey;
use operator_protocol::approval::{SignedApproval, VerifiedApprovals};
use operator_protocol::log_names::verifier_key;
use operator_protocol::plan::{Approvable, CeremonyPlan, HolderSetPlan};
use operator_protocol::share_confirmation::SetConfirmation;
use operator_protocol::transcript::{
    AttendingHolder, NodeSignedTranscript, SignableTranscript, StepRecord, Transcript,
};
use quorum::{
    AuthorityId, Holder, HolderSet, Manifest, ManifestChain, ManifestHash, ManifestSignature, Name,
    NodeKey, SetKind,
};

use super::TranscriptMismatch;

/// Checks that the resulting manifest matches the transcript, with one token and one node.
pub(crate) fn check_manifest(
    transcript: &Transcript,
    chain: &ManifestChain,
    manifest: &Manifest,
) -> Result<(), TranscriptMismatch> {
    let document = "the manifest";
    let set = &manifest.unlock;
    ensure_same(
        "authority_id",
        &transcript.authority_id,
        document,
        &chain.authority_id(),
    )?;
    let hash = manifest.hash();
    ensure_same("manifest_hash", &transcript.manifest_hash, document, &hash)?;
    ensure_same(
        "authority",
        &transcript.authority,
        document,
        &manifest.authority,
    )?;
    ensure_same("set_id", &transcript.set_id, document, &set.set_id())?;
    ensure_same("epoch", &transcript.epoch, document, &set.epoch())?;
    ensure_same("m", &transcript.m, document, &set.threshold().m())?;
    ensure_same("n", &transcript.n, document, &set.threshold().n())?;

    if let Some(suites) = &manifest.suites {
        let allowed: Vec<_> = suites.iter().map(Name::as_str).collect();
        let recorded = transcript.suites.join(", ");
        ensure_same("suites", &recorded, document, &allowed.join(", "))?;
    }

    check_machine(manifest)?;
    let token = &manifest.hsm_keys[0];
    let serial = &transcript.token.serial;
    let label = &transcript.token.label;
    ensure_same(
        "token.serial",
        &serial.as_str(),
        document,
        &token.hsm.as_str(),
    )?;
    ensure_same(
        "token.label",
        &label.as_str(),
        document,
        &token.token_label.as_str(),
    )
}

/// A ceremony on one machine makes one seal key and one node key. Any other key in the manifest was not planned.
pub(super) fn check_machine(manifest: &Manifest) -> Result<(), TranscriptMismatch> {
    let document = "the manifest";
    ensure_same("number of tokens", &1, document, &manifest.hsm_keys.len())?;
    ensure_same("number of nodes", &1, document, &manifest.node_keys.len())
}

/// Checks that the plan matches the transcript and names the manifest's sealing method.
pub(crate) fn check_plan(
    transcript: &Transcript,
    plan: &CeremonyPlan,
    manifest: &Manifest,
) -> Result<(), TranscriptMismatch> {
    let document = "the plan";
    ensure_same("plan", &transcript.plan, document, &plan.hash.0)?;
    ensure_same(
        "authority",
        &transcript.authority,
        document,
        &plan.authority,
    )?;
    ensure_same("m", &transcript.m, document, &plan.unlock.threshold.m())?;
    ensure_same("n", &transcript.n, document, &plan.unlock.threshold.n())?;

    ensure_same(
        "token.label",
        &transcript.token.label,
        document,
        &plan.token.label,
    )?;
    ensure_same(
        "token.serial",
        &transcript.token.serial,
        document,
        &plan.token.serial,
    )?;
    for key in &manifest.hsm_keys {
        ensure_same(
            "sealing method",
            &key.seal.mechanism(),
            document,
            &plan.token.seal,
        )?;
    }

    let planned: Vec<_> = plan.suites.iter().map(ToString::to_string).collect();
    ensure_same(
        "suites",
        &transcript.suites.join(", "),
        document,
        &planned.join(", "),
    )
}

/// Checks that `authority.vkey`, if supplied, contains the node key.
pub(crate) fn check_verifier(
    verifier: Option<&VerifierKey>,
    authority: AuthorityId,
    node: &NodeKey,
) -> Result<(), TranscriptMismatch> {
    let Some(verifier) = verifier else {
        return Ok(());
    };
    let own = verifier_key(authority, node);
    match verifier.covers(&own) {
        true => Ok(()),
        false => Err(TranscriptMismatch::Verifier),
    }
}

/// States who signed the transcript of a single-machine ceremony.
pub(crate) fn signer_fact(node: &NodeKey) -> String {
    format!(
        "the transcript is signed by the manifest's node key {}",
        node.node
    )
}

/// States which ceremony the transcript is proven to record.
pub(crate) fn plan_fact(transcript: &Transcript) -> String {
    format!(
        "the transcript matches this plan, {} of {}, on token {}, serial {}, firmware {}",
        transcript.m,
        transcript.n,
        transcript.token.label,
        transcript.token.serial,
        transcript.token.firmware
    )
}

/// Checks that manifest, plan and attendance list the same people and keys for one set.
pub(crate) fn check_roster(
    set: &HolderSet,
    planned: &HolderSetPlan,
    present: &[AttendingHolder],
) -> Result<(), TranscriptMismatch> {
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
            return Err(TranscriptMismatch::Holder {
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
    ensure_same(
        "present",
        &listed(came.collect()),
        "the manifest",
        &listed(set.roster().iter().map(named).collect()),
    )
}

/// A change of manifest: the old one, the new one, and who signed it.
pub(crate) struct ManifestTransition<'a> {
    pub(crate) before: &'a Manifest,
    pub(crate) after: &'a Manifest,
    pub(crate) signatures: &'a [ManifestSignature],
}

/// Finds the change that produced the manifest with this hash.
pub(crate) fn find_change<'c>(
    made: &ManifestHash,
    chain: &'c ManifestChain,
) -> Result<ManifestTransition<'c>, TranscriptMismatch> {
    let pairs = chain.manifests().windows(2);
    pairs
        .map(|pair| ManifestTransition {
            before: &pair[0].manifest,
            after: &pair[1].manifest,
            signatures: &pair[1].signatures,
        })
        .find(|change| change.after.hash() == *made)
        .ok_or_else(|| TranscriptMismatch::NoSuchManifest {
            given: chain.manifests().len(),
            wanted: made.to_string(),
        })
}

/// Finds the manifest's node that signed a transcript.
pub(crate) fn verify_node_signature<'c, T: SignableTranscript>(
    signed: &NodeSignedTranscript<T>,
    manifest: &'c Manifest,
) -> Result<&'c NodeKey, TranscriptMismatch> {
    let name = signed.transcript.node();
    let mut nodes = manifest.node_keys.iter();
    let node = nodes
        .find(|node| node.node == *name)
        .ok_or_else(|| TranscriptMismatch::Node(name.to_string()))?;

    if signed.is_signed_by(node) {
        Ok(node)
    } else {
        Err(TranscriptMismatch::Signature)
    }
}

/// Whether every holder of the set has confirmed opening their share.
pub(crate) fn all_confirmed(
    manifest: ManifestHash,
    (kind, set): (SetKind, &HolderSet),
    confirmations: &[SetConfirmation],
) -> bool {
    let signed = confirmations.iter().map(|signed| signed.index);
    set.threshold().indexes().eq(signed)
        && confirmations
            .iter()
            .all(|signed| signed.check(manifest, (kind, set)).is_ok())
}

pub(crate) fn names(present: &[AttendingHolder]) -> String {
    let names: Vec<_> = present
        .iter()
        .map(|present| present.name.as_str())
        .collect();
    names.join(", ")
}

pub(crate) fn check_approvals(
    approvals: &[SignedApproval],
    plan: &impl Approvable,
) -> Result<String, TranscriptMismatch> {
    let named =
        |(at, signed): (usize, &SignedApproval)| (format!("approval {}", at + 1), signed.clone());
    let given = approvals.iter().enumerate().map(named).collect();
    let approved = VerifiedApprovals::check(plan, given)?;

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

pub(crate) fn check_steps(
    steps: &[StepRecord],
    expected: &[&'static str],
) -> Result<(), TranscriptMismatch> {
    for at in 0..expected.len().max(steps.len()) {
        let found = steps.get(at);
        let fits = found.is_some_and(|step| {
            Some(&step.step.as_str()) == expected.get(at)
                && usize::try_from(step.number) == Ok(at + 1)
        });
        if !fits {
            return Err(TranscriptMismatch::Step {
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

pub(crate) fn ensure_same<T: PartialEq + ToString>(
    field: &'static str,
    transcript: &T,
    document: &'static str,
    other: &T,
) -> Result<(), TranscriptMismatch> {
    if transcript == other {
        return Ok(());
    }
    Err(TranscriptMismatch::Field {
        field,
        transcript: transcript.to_string(),
        paper: document,
        other: other.to_string(),
    })
}
