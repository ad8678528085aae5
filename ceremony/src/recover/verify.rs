//! Checks that a recovery's transcript, manifest chain and plan belong together.

use audit::VerifierKey;
use operator_protocol::log_names::verifier_key;
use operator_protocol::plan::CeremonyPlan;
use operator_protocol::transcript::{
    CeremonyKind, RecoveryRecord, SignedTranscript, Transcript, clock_note,
};
use quorum::{HolderSet, Manifest, ManifestChain, SetKind, SignedManifest};

use crate::init::steps;
use crate::verify::checks::{
    all_confirmed, check_approvals, check_manifest, check_plan, check_roster, check_steps,
    ensure_same, names, plan_fact, signer_fact, verify_node_signature,
};
use crate::verify::{ProvenFacts, TranscriptMismatch};

/// The documents to compare.
#[derive(Clone, Copy, Debug)]
pub struct RecoveryDocuments<'a> {
    /// `transcript.json`.
    pub transcript: &'a SignedTranscript,
    /// The manifests from genesis to the recovery, or beyond.
    pub chain: &'a ManifestChain,
    pub plan: &'a CeremonyPlan,
    /// `authority.vkey`, if supplied.
    pub verifier: Option<&'a VerifierKey>,
}

/// Verifies the documents of a recovery.
///
/// # Errors
/// [`TranscriptMismatch`]: the first mismatch.
pub fn verify_recovery(
    documents: RecoveryDocuments<'_>,
) -> Result<ProvenFacts, TranscriptMismatch> {
    let transcript = &documents.transcript.transcript;
    let plan = documents.plan;
    let record = match (&transcript.ceremony, &transcript.recovery) {
        (CeremonyKind::Recovery, Some(record)) => record,
        _ => return Err(TranscriptMismatch::NotARecovery),
    };

    let (before, signed) = find_manifests(documents.chain, transcript)?;
    let manifest = &signed.manifest;
    let node = verify_node_signature(documents.transcript, manifest)?;
    check_manifest(transcript, documents.chain, manifest)?;

    check_plan(transcript, plan, manifest)?;
    let planned = plan
        .succeeds
        .map_or("nothing".to_owned(), |hash| hash.to_string());
    let document = "the plan";
    ensure_same(
        "recovery.predecessor",
        &record.predecessor.to_string(),
        document,
        &planned,
    )?;

    check_roster(&manifest.unlock, &plan.unlock, &transcript.present)?;
    let set = (SetKind::Unlock, &manifest.unlock);
    if !all_confirmed(manifest.hash(), set, &record.confirmations) {
        return Err(TranscriptMismatch::Confirmation(SetKind::Unlock));
    }

    let domain = check_authorisers(record, before, signed)?;
    let approvals = check_approvals(&transcript.approvals, plan)?;
    check_steps(
        &transcript.steps,
        &steps::recorded_names(&steps::recovery_sequence(plan)),
    )?;

    if let Some(verifier) = documents.verifier {
        let own = verifier_key(documents.chain.authority_id(), node);
        if own.to_file() != verifier.to_file() {
            return Err(TranscriptMismatch::Verifier);
        }
    }

    let authorised: Vec<_> = record
        .authorised
        .iter()
        .map(|holder| holder.name.as_str())
        .collect();
    let mut proven = vec![
        format!(
            "the manifest follows manifest {} of {} and is signed for its recovery quorum, {}, by {}",
            record.predecessor,
            transcript.authority,
            domain.threshold(),
            authorised.join(", ")
        ),
        format!(
            "each holder of the new unlock set has confirmed that they can decrypt their share: {}",
            names(&transcript.present)
        ),
        signer_fact(node),
        plan_fact(transcript),
        format!(
            "the transcript records that every master key in backup {} was decrypted and matches its commitment, {} in all",
            record.backup, record.master_keys
        ),
        approvals,
        format!(
            "the transcript records every step of a recovery for this plan, {} in all, run by {}",
            transcript.steps.len(),
            transcript.tool
        ),
    ];

    if documents.verifier.is_some() {
        proven.push("authority.vkey matches the manifest's node key".to_owned());
    }
    proven.extend(clock_note(&transcript.steps));
    Ok(ProvenFacts(proven))
}

/// Finds the transcript's manifest and its predecessor.
fn find_manifests<'c>(
    chain: &'c ManifestChain,
    transcript: &Transcript,
) -> Result<(&'c Manifest, &'c SignedManifest), TranscriptMismatch> {
    let wanted = transcript.manifest_hash;
    let mut pairs = chain.manifests().windows(2);
    let pair = pairs.find(|pair| pair[1].manifest.hash() == wanted);
    match pair {
        Some([before, signed]) => Ok((&before.manifest, signed)),
        _ => Err(TranscriptMismatch::NoSuchManifest {
            given: chain.manifests().len(),
            wanted: wanted.to_string(),
        }),
    }
}

/// Checks that the authorising holders are the signers, and belong to the previous recovery quorum.
fn check_authorisers<'c>(
    record: &RecoveryRecord,
    before: &'c Manifest,
    signed: &SignedManifest,
) -> Result<&'c HolderSet, TranscriptMismatch> {
    let document = "the manifest";
    let hash = before.hash();
    ensure_same("recovery.predecessor", &record.predecessor, document, &hash)?;

    let domain = before.set(SetKind::Domain);
    let domain = match (domain, signed.manifest.authorised_by) {
        (Some(domain), Some(SetKind::Domain)) => domain,
        _ => return Err(TranscriptMismatch::NotARecovery),
    };
    ensure_same(
        "recovery.domain_set",
        &record.domain_set,
        document,
        &domain.set_id(),
    )?;

    // A recovery keeps the recovery quorum. The chain has checked that a set with the same id is the same set.
    if let Some(kept) = signed.manifest.set(SetKind::Domain) {
        ensure_same(
            "recovery.domain_set",
            &record.domain_set,
            "the new manifest",
            &kept.set_id(),
        )?;
    }

    let listed = |people: Vec<String>| {
        let mut people = people;
        people.sort();
        people.join(", ")
    };
    let recorded = record.authorised.iter();
    let recorded = recorded.map(|holder| format!("{} {}", holder.index, holder.name));
    let signatures = signed.signatures.iter();
    let signatures = signatures.map(|signature| format!("{} {}", signature.index, signature.name));
    ensure_same(
        "recovery.authorised",
        &listed(recorded.collect()),
        document,
        &listed(signatures.collect()),
    )?;
    Ok(domain)
}
