//! Verifies the public files of the initial ceremony.

use audit::VerifierKey;
use operator_protocol::plan::Plan;
use operator_protocol::transcript::{
    CeremonyKind, SignedTranscript, Transcript, TranscriptSet, clock_note,
};
use quorum::{ManifestChain, SetKind, SignedManifest};

use super::steps;
use crate::verify::checks::{
    check_approvals, check_manifest, check_plan, check_roster, check_steps, check_verifier,
    confirmed, names, of_this_plan, same, signed_by, signed_by_node,
};
use crate::verify::{Misfit, Proven};

/// The documents to compare.
#[derive(Clone, Copy, Debug)]
pub struct FoundingPapers<'a> {
    /// `transcript.json`.
    pub transcript: &'a SignedTranscript,
    /// `manifest.json`, the genesis.
    pub manifest: &'a SignedManifest,
    pub plan: &'a Plan,
    /// `authority.vkey`, if supplied.
    pub verifier: Option<&'a VerifierKey>,
}

/// Verifies the documents of the initial ceremony.
///
/// # Errors
/// [`Misfit`]: the first mismatch.
pub fn verify(papers: FoundingPapers<'_>) -> Result<Proven, Misfit> {
    let transcript = &papers.transcript.transcript;
    let plan = papers.plan;
    let chain = ManifestChain::verify(vec![papers.manifest.clone()])?;
    match transcript.ceremony {
        CeremonyKind::Init => {}
        CeremonyKind::Rehearsal => return Err(Misfit::Rehearsal),
        _ => return Err(Misfit::OtherCeremony),
    }

    let node = signed_by_node(papers.transcript, chain.genesis())?;
    check_manifest(transcript, &chain, chain.genesis())?;
    check_plan(transcript, plan, chain.genesis())?;
    let further = check_holders(transcript, &chain, plan)?;
    let approvals = check_approvals(&transcript.approvals, plan)?;
    check_steps(&transcript.steps, &steps::recorded(&steps::sequence(plan)))?;
    check_verifier(papers.verifier, chain.authority_id(), node)?;

    let mut proven = vec![
        format!(
            "the manifest is the genesis of {} and is signed by {}",
            transcript.authority,
            names(&transcript.present)
        ),
        signed_by(node),
        of_this_plan(transcript),
        approvals,
        format!(
            "it records every step of a ceremony for this plan, {} in all, run by {}",
            transcript.steps.len(),
            transcript.tool
        ),
    ];

    // Insert them after the line about the unlock holders.
    proven.splice(1..1, further);
    if papers.verifier.is_some() {
        proven.push("authority.vkey matches the manifest's node key".to_owned());
    }
    proven.extend(clock_note(&transcript.steps));
    Ok(Proven(proven))
}

/// Checks that manifest, plan and attendance list the same people and keys in every set, and that admin and domain
/// holders signed for their shares.
fn check_holders(
    transcript: &Transcript,
    chain: &ManifestChain,
    plan: &Plan,
) -> Result<Vec<String>, Misfit> {
    let genesis = chain.genesis();
    let kinds = |sets: Vec<SetKind>| {
        let names: Vec<_> = sets.iter().map(|kind| kind.as_str()).collect();
        names.join(", ")
    };
    let recorded = transcript.sets.iter().map(|set| set.set);
    let recorded = kinds([SetKind::Unlock].into_iter().chain(recorded).collect());
    let described = kinds(genesis.sets().map(|(kind, _)| kind).collect());
    let planned = kinds(plan.sets().map(|(kind, _)| kind).collect());
    same("sets", &recorded, "the manifest", &described)?;
    same("sets", &recorded, "the plan", &planned)?;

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
    plan: &Plan,
) -> Result<String, Misfit> {
    let kind = recorded.set;
    let the = "the manifest";
    // Earlier checks showed that both have this set.
    let (Some(set), Some(planned)) = (chain.genesis().set(kind), plan.set(kind)) else {
        return Err(Misfit::Confirmation(kind));
    };

    same("sets.set_id", &recorded.set_id, the, &set.set_id())?;
    same("sets.epoch", &recorded.epoch, the, &set.epoch())?;
    same("sets.m", &recorded.m, the, &set.threshold().m())?;
    same("sets.n", &recorded.n, the, &set.threshold().n())?;
    same("sets.m", &recorded.m, "the plan", &planned.threshold.m())?;
    same("sets.n", &recorded.n, "the plan", &planned.threshold.n())?;
    check_roster(set, planned, &recorded.present)?;

    let hash = chain.genesis().hash();
    if !confirmed(hash, (kind, set), &recorded.confirmations) {
        return Err(Misfit::Confirmation(kind));
    }

    Ok(format!(
        "the {kind} set is {}, and each of its holders has confirmed that their share opens: {}",
        set.threshold(),
        names(&recorded.present)
    ))
}
