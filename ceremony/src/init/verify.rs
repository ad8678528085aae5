//! Verifies the public files of the initial ceremony.

use audit::VerifierKey;
use operator_protocol::plan::CeremonyPlan;
use operator_protocol::transcript::{
    CeremonyKind, SignedTranscript, Transcript, TranscriptSet, clock_note,
};
use quorum::{ManifestChain, SetKind, SignedManifest};

use super::steps;
use crate::verify::checks::{
    all_confirmed, check_approvals, check_manifest, check_plan, check_roster, check_steps,
    check_verifier, ensure_same, names, plan_fact, signer_fact, verify_node_signature,
};
use crate::verify::{ProvenFacts, TranscriptMismatch};

/// The documents to compare.
#[derive(Clone, Copy, Debug)]
pub struct InitDocuments<'a> {
    /// `transcript.json`.
    pub transcript: &'a SignedTranscript,
    /// `manifest.json`, the genesis.
    pub manifest: &'a SignedManifest,
    pub plan: &'a CeremonyPlan,
    /// `authority.vkey`, if supplied.
    pub verifier: Option<&'a VerifierKey>,
}

/// Verifies the documents of the initial ceremony.
///
/// # Errors
/// [`TranscriptMismatch`]: the first mismatch.
pub fn verify(documents: InitDocuments<'_>) -> Result<ProvenFacts, TranscriptMismatch> {
    let transcript = &documents.transcript.transcript;
    let plan = documents.plan;
    let chain = ManifestChain::verify(vec![documents.manifest.clone()])?;
    match transcript.ceremony {
        CeremonyKind::Init => {}
        CeremonyKind::Rehearsal => return Err(TranscriptMismatch::Rehearsal),
        _ => return Err(TranscriptMismatch::OtherCeremony),
    }

    let node = verify_node_signature(documents.transcript, chain.genesis())?;
    check_manifest(transcript, &chain, chain.genesis())?;
    check_plan(transcript, plan, chain.genesis())?;
    let further = check_holders(transcript, &chain, plan)?;
    let approvals = check_approvals(&transcript.approvals, plan)?;
    check_steps(
        &transcript.steps,
        &steps::recorded_names(&steps::sequence(plan)),
    )?;
    check_verifier(documents.verifier, chain.authority_id(), node)?;

    let mut proven = vec![
        format!(
            "the manifest is the genesis of {} and is signed by {}",
            transcript.authority,
            names(&transcript.present)
        ),
        signer_fact(node),
        plan_fact(transcript),
        approvals,
        format!(
            "the transcript records every step of a ceremony for this plan, {} in all, run by {}",
            transcript.steps.len(),
            transcript.tool
        ),
    ];

    // Insert them after the line about the unlock holders.
    proven.splice(1..1, further);
    if documents.verifier.is_some() {
        proven.push("authority.vkey matches the manifest's node key".to_owned());
    }
    proven.extend(clock_note(&transcript.steps));
    Ok(ProvenFacts(proven))
}

/// Checks that manifest, plan and attendance list the same people and keys in every set, and that admin and recovery
/// holders signed for their shares.
fn check_holders(
    transcript: &Transcript,
    chain: &ManifestChain,
    plan: &CeremonyPlan,
) -> Result<Vec<String>, TranscriptMismatch> {
    let genesis = chain.genesis();
    let kinds = |sets: Vec<SetKind>| {
        let names: Vec<_> = sets.iter().map(|kind| kind.as_str()).collect();
        names.join(", ")
    };
    let recorded = transcript.sets.iter().map(|set| set.set);
    let recorded = kinds([SetKind::Unlock].into_iter().chain(recorded).collect());
    let described = kinds(genesis.sets().map(|(kind, _)| kind).collect());
    let planned = kinds(plan.sets().map(|(kind, _)| kind).collect());
    ensure_same("sets", &recorded, "the manifest", &described)?;
    ensure_same("sets", &recorded, "the plan", &planned)?;

    check_roster(&genesis.unlock, &plan.unlock, &transcript.present)?;
    let mut proven = Vec::new();
    for set in &transcript.sets {
        proven.push(check_further_set(set, chain, plan)?);
    }
    Ok(proven)
}

fn check_further_set(
    recorded: &TranscriptSet,
    chain: &ManifestChain,
    plan: &CeremonyPlan,
) -> Result<String, TranscriptMismatch> {
    let kind = recorded.set;
    let document = "the manifest";
    // Earlier checks showed that both have this set.
    let (Some(set), Some(planned)) = (chain.genesis().set(kind), plan.set(kind)) else {
        return Err(TranscriptMismatch::Confirmation(kind));
    };

    ensure_same("sets.set_id", &recorded.set_id, document, &set.set_id())?;
    ensure_same("sets.epoch", &recorded.epoch, document, &set.epoch())?;
    ensure_same("sets.m", &recorded.m, document, &set.threshold().m())?;
    ensure_same("sets.n", &recorded.n, document, &set.threshold().n())?;
    ensure_same("sets.m", &recorded.m, "the plan", &planned.threshold.m())?;
    ensure_same("sets.n", &recorded.n, "the plan", &planned.threshold.n())?;
    check_roster(set, planned, &recorded.present)?;

    let hash = chain.genesis().hash();
    if !all_confirmed(hash, (kind, set), &recorded.confirmations) {
        return Err(TranscriptMismatch::Confirmation(kind));
    }

    Ok(format!(
        "the {} is {}, and each of its holders has confirmed that they can decrypt their share: {}",
        kind.noun(),
        set.threshold(),
        names(&recorded.present)
    ))
}
