//! Verifies the transcript, manifest chain and plan of an HSM change.
//!
//! Success proves that M holders signed a manifest that adds or removes exactly the plan's HSM. It also proves that a
//! node of the previous manifest signed the transcript.

use audit::VerifierKey;
use operator_protocol::change::hsms::{
    HsmChange, HsmTranscript, SignedHsmTranscript, change_between, steps,
};
use operator_protocol::plan::{HsmChangeKind, HsmChangePlan};
use operator_protocol::transcript::clock_note;
use quorum::{Holder, Manifest, ManifestChain, NodeKey};

use crate::verify::checks::{
    check_approvals, check_steps, check_verifier, ensure_same, find_change, verify_node_signature,
};
use crate::verify::{ProvenFacts, TranscriptMismatch};

/// The documents to compare.
#[derive(Clone, Copy, Debug)]
pub struct HsmChangeDocuments<'a> {
    pub transcript: &'a SignedHsmTranscript,
    /// The manifests from genesis up to at least the resulting one.
    pub chain: &'a ManifestChain,
    pub plan: &'a HsmChangePlan,
    /// `authority.vkey`, if supplied.
    pub verifier: Option<&'a VerifierKey>,
}

/// Verifies the documents of an HSM change.
///
/// # Errors
/// [`TranscriptMismatch`]: the first mismatch.
pub fn verify_hsm_change(
    documents: HsmChangeDocuments<'_>,
) -> Result<ProvenFacts, TranscriptMismatch> {
    let transcript = &documents.transcript.transcript;
    let plan = documents.plan;
    if transcript.ceremony != plan.change.into() {
        return Err(TranscriptMismatch::OtherCeremony);
    }

    let change = find_change(&transcript.manifest_hash, documents.chain)?;
    let node = verify_node_signature(documents.transcript, change.before)?;
    let hsm = change_between(change.after, change.before)?;

    check_manifests(transcript, documents.chain, change.before, hsm)?;
    check_plan(transcript, plan, hsm)?;
    let approvals = check_approvals(&transcript.approvals, plan)?;

    let old = &change.before.unlock;
    let signers = change.signatures.iter();
    let signers = signers.filter_map(|signature| old.holder(signature.index));
    let named = |holder: &Holder| format!("{} {} {}", holder.index, holder.name, holder.sign_key);
    let recorded = transcript.signed.iter();
    let recorded = recorded.map(|old| format!("{} {} {}", old.index, old.name, old.sign_key));
    ensure_same(
        "signed",
        &recorded.collect::<Vec<_>>().join(", "),
        "the manifest",
        &signers.map(named).collect::<Vec<_>>().join(", "),
    )?;

    let reached = transcript.token.is_some();
    let expected = steps::names(plan, reached, transcript.signed.len());
    check_steps(&transcript.steps, &expected)?;
    check_verifier(documents.verifier, documents.chain.authority_id(), node)?;

    Ok(ProvenFacts(proven_facts(&documents, node, hsm, approvals)))
}

fn check_manifests(
    transcript: &HsmTranscript,
    chain: &ManifestChain,
    before: &Manifest,
    change: HsmChange<'_>,
) -> Result<(), TranscriptMismatch> {
    let document = "the manifest";
    let id = chain.authority_id();
    ensure_same("authority_id", &transcript.authority_id, document, &id)?;
    ensure_same(
        "authority",
        &transcript.authority,
        document,
        &before.authority,
    )?;
    ensure_same(
        "predecessor",
        &transcript.predecessor,
        document,
        &before.hash(),
    )?;

    let described =
        |key: &quorum::HsmKey| format!("{} {} {}", key.hsm, key.token_label, key.key_label);
    ensure_same(
        "hsm",
        &described(&transcript.hsm),
        document,
        &described(change.key()),
    )?;

    let described = |node: &NodeKey| format!("{} {}", node.node, hex::encode(node.public_key()));
    ensure_same(
        "hsm_node",
        &described(&transcript.hsm_node),
        document,
        &described(change.node()),
    )?;

    let Some(token) = &transcript.token else {
        return Ok(());
    };
    let described = format!("{} {}", token.serial, token.label);
    let key = change.key();
    let wanted = format!("{} {}", key.hsm, key.token_label);
    ensure_same("token", &described, document, &wanted)
}

fn check_plan(
    transcript: &HsmTranscript,
    plan: &HsmChangePlan,
    change: HsmChange<'_>,
) -> Result<(), TranscriptMismatch> {
    let document = "the plan";
    ensure_same("plan", &transcript.plan, document, &plan.hash.0)?;
    ensure_same(
        "authority",
        &transcript.authority,
        document,
        &plan.authority,
    )?;
    ensure_same(
        "predecessor",
        &transcript.predecessor,
        document,
        &plan.succeeds,
    )?;

    match change.plan_mismatch(plan) {
        None => Ok(()),
        Some(field) => Err(TranscriptMismatch::Field {
            field,
            transcript: format!("the one in manifest {}", transcript.manifest_hash),
            paper: document,
            other: "a different one".to_owned(),
        }),
    }
}

fn proven_facts(
    documents: &HsmChangeDocuments<'_>,
    node: &NodeKey,
    change: HsmChange<'_>,
    approvals: String,
) -> Vec<String> {
    let transcript = &documents.transcript.transcript;
    let names = transcript.signed.iter().map(|holder| holder.name.as_str());
    let verb = match change.kind() {
        HsmChangeKind::Add => "was added",
        HsmChangeKind::Remove => "was removed",
    };
    let key = change.key();

    let mut proven = vec![
        format!(
            "{} manifests of {} form a chain from genesis, and this one is signed by {}",
            documents.chain.manifests().len(),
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
            "the transcript matches this plan, which succeeds manifest {}",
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
    if change.kind() == HsmChangeKind::Remove {
        proven.push(format!(
            "seal key {} is due to be destroyed; the audit log records `seal-key-destroyed` when it is gone",
            key.key_label
        ));
    }

    proven.push(format!(
        "the transcript records every step of an HSM change, {} in all, run by {}",
        transcript.steps.len(),
        transcript.tool
    ));
    if documents.verifier.is_some() {
        proven.push("authority.vkey contains the manifest's node key".to_owned());
    }
    proven.extend(clock_note(&transcript.steps));
    proven
}
