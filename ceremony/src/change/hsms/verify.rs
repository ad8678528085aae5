//! Verifies the transcript, manifest chain and plan of an HSM change.
//!
//! Success proves that M holders signed a manifest that adds or removes exactly the plan's HSM. It also proves that a
//! node of the previous manifest signed the transcript.

use audit::VerifierKey;
use operator_protocol::change::hsms::{
    HsmChange, HsmTranscript, SignedHsmTranscript, change_between, steps,
};
use operator_protocol::plan::{HsmPlan, PlannedChange};
use operator_protocol::transcript::clock_note;
use quorum::{Holder, Manifest, ManifestChain, NodeKey};

use crate::verify::checks::{
    check_approvals, check_steps, check_verifier, find_change, same, signed_by_node,
};
use crate::verify::{Misfit, Proven};

/// The documents to compare.
#[derive(Clone, Copy, Debug)]
pub struct HsmPapers<'a> {
    pub transcript: &'a SignedHsmTranscript,
    /// The manifests from genesis up to at least the resulting one.
    pub chain: &'a ManifestChain,
    pub plan: &'a HsmPlan,
    /// `authority.vkey`, if supplied.
    pub verifier: Option<&'a VerifierKey>,
}

/// Verifies the documents of an HSM change.
///
/// # Errors
/// [`Misfit`]: the first mismatch.
pub fn verify_hsms(papers: HsmPapers<'_>) -> Result<Proven, Misfit> {
    let transcript = &papers.transcript.transcript;
    let plan = papers.plan;
    if transcript.ceremony != plan.change.into() {
        return Err(Misfit::OtherCeremony);
    }

    let change = find_change(&transcript.manifest_hash, papers.chain)?;
    let node = signed_by_node(papers.transcript, change.before)?;
    let hsm = change_between(change.after, change.before)?;

    check_manifests(transcript, papers.chain, change.before, hsm)?;
    check_plan(transcript, plan, hsm)?;
    let approvals = check_approvals(&transcript.approvals, plan)?;

    let old = &change.before.unlock;
    let signers = change.signatures.iter();
    let signers = signers.filter_map(|signature| old.holder(signature.index));
    let named = |holder: &Holder| format!("{} {} {}", holder.index, holder.name, holder.sign_key);
    let told = transcript.signed.iter();
    let told = told.map(|old| format!("{} {} {}", old.index, old.name, old.sign_key));
    same(
        "signed",
        &told.collect::<Vec<_>>().join(", "),
        "the manifest",
        &signers.map(named).collect::<Vec<_>>().join(", "),
    )?;

    let reached = transcript.token.is_some();
    let expected = steps::names(plan, reached, transcript.signed.len());
    check_steps(&transcript.steps, &expected)?;
    check_verifier(papers.verifier, papers.chain.authority_id(), node)?;

    Ok(Proven(proven(&papers, node, hsm, approvals)))
}

fn check_manifests(
    transcript: &HsmTranscript,
    chain: &ManifestChain,
    before: &Manifest,
    change: HsmChange<'_>,
) -> Result<(), Misfit> {
    let the = "the manifest";
    let id = chain.authority_id();
    same("authority_id", &transcript.authority_id, the, &id)?;
    same("authority", &transcript.authority, the, &before.authority)?;
    same("predecessor", &transcript.predecessor, the, &before.hash())?;

    let described =
        |key: &quorum::HsmKey| format!("{} {} {}", key.hsm, key.token_label, key.key_label);
    same(
        "hsm",
        &described(&transcript.hsm),
        the,
        &described(change.key()),
    )?;

    let described = |node: &NodeKey| format!("{} {}", node.node, hex::encode(node.public_key()));
    same(
        "hsm_node",
        &described(&transcript.hsm_node),
        the,
        &described(change.node()),
    )?;

    let Some(token) = &transcript.token else {
        return Ok(());
    };
    let described = format!("{} {}", token.serial, token.label);
    let key = change.key();
    let wanted = format!("{} {}", key.hsm, key.token_label);
    same("token", &described, the, &wanted)
}

fn check_plan(
    transcript: &HsmTranscript,
    plan: &HsmPlan,
    change: HsmChange<'_>,
) -> Result<(), Misfit> {
    let the = "the plan";
    same("plan", &transcript.plan, the, &plan.hash.0)?;
    same("authority", &transcript.authority, the, &plan.authority)?;
    same("predecessor", &transcript.predecessor, the, &plan.succeeds)?;

    match change.differs_from(plan) {
        None => Ok(()),
        Some(field) => Err(Misfit::Field {
            field,
            transcript: format!("the one in manifest {}", transcript.manifest_hash),
            paper: the,
            other: "a different one".to_owned(),
        }),
    }
}

fn proven(
    papers: &HsmPapers<'_>,
    node: &NodeKey,
    change: HsmChange<'_>,
    approvals: String,
) -> Vec<String> {
    let transcript = &papers.transcript.transcript;
    let names = transcript.signed.iter().map(|holder| holder.name.as_str());
    let verb = match change.planned() {
        PlannedChange::Add => "was added",
        PlannedChange::Remove => "was removed",
    };
    let key = change.key();

    let mut proven = vec![
        format!(
            "{} manifests of {} form a chain from genesis, and this one is signed by {}",
            papers.chain.manifests().len(),
            transcript.authority,
            names.collect::<Vec<_>>().join(", ")
        ),
        format!(
            "the transcript is signed by node key {} of the previous manifest",
            node.node
        ),
        format!(
            "HSM {}, token {}, {verb} with seal key {} and node {}, and nothing else changed",
            key.hsm,
            key.token_label,
            key.key_label,
            change.node().node
        ),
        format!(
            "it matches this plan, which succeeds manifest {}",
            transcript.predecessor
        ),
        approvals,
    ];

    proven.push(match &transcript.token {
        Some(token) => format!(
            "the HSM was token {}, serial {}, firmware {}",
            token.label, token.serial, token.firmware
        ),
        None => "the HSM was unreachable".to_owned(),
    });
    if change.planned() == PlannedChange::Remove {
        proven.push(format!(
            "seal key {} is due to be destroyed; the audit log records `seal-key-destroyed` when it is gone",
            key.key_label
        ));
    }

    proven.push(format!(
        "it records every step of such a change, {} in all, run by {}",
        transcript.steps.len(),
        transcript.tool
    ));
    if papers.verifier.is_some() {
        proven.push("authority.vkey contains the manifest's node key".to_owned());
    }
    proven.extend(clock_note(&transcript.steps));
    proven
}
