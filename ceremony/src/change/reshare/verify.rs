//! Verifies the transcript, manifest chain and plan of a reshare. Success proves that:
//!
//! - M old holders signed the new manifest for exactly this plan;
//! - every new holder confirmed their share, or was waived by M old holders;
//! - the node key signed the transcript.

use audit::VerifierKey;
use operator_protocol::change::reshare::{
    HolderSetChange, ReshareTranscript, SignedReshareTranscript, check_waivable, newly_dealt_sets,
    steps,
};
use operator_protocol::change::{ChangePlan, ProposalError};
use operator_protocol::plan::CeremonyPlan;
use operator_protocol::transcript::{CeremonyKind, clock_note};
use quorum::{Holder, HolderSet, ManifestChain, NodeKey, SetKind};

use crate::verify::checks::{
    ManifestTransition, check_approvals, check_verifier, ensure_same, find_change,
    verify_node_signature,
};
use crate::verify::{ProvenFacts, TranscriptMismatch};

/// The documents to compare.
#[derive(Clone, Copy, Debug)]
pub struct ReshareDocuments<'a> {
    pub transcript: &'a SignedReshareTranscript,
    /// The manifests from genesis up to at least the resulting one.
    pub chain: &'a ManifestChain,
    pub plan: &'a CeremonyPlan,
    /// `authority.vkey`, if supplied.
    pub verifier: Option<&'a VerifierKey>,
}

/// Verifies the documents of a reshare.
///
/// # Errors
/// [`TranscriptMismatch`]: the first mismatch.
pub fn verify_reshare(documents: ReshareDocuments<'_>) -> Result<ProvenFacts, TranscriptMismatch> {
    let transcript = &documents.transcript.transcript;
    let plan = documents.plan;
    if transcript.ceremony != CeremonyKind::Reshare {
        return Err(TranscriptMismatch::OtherCeremony);
    }

    let change = find_change(&transcript.manifest_hash, documents.chain)?;
    let node = verify_node_signature(documents.transcript, change.before)?;
    check_manifests(transcript, documents.chain, &change)?;
    check_plan(transcript, plan, &change)?;
    let approvals = check_approvals(&transcript.approvals, plan)?;

    check_consents(transcript, &change)?;
    let waived = check_confirmations(transcript, &change)?;
    check_waived(&waived, plan)?;
    check_domain(transcript, &change)?;

    check_steps(transcript, plan)?;
    check_verifier(documents.verifier, documents.chain.authority_id(), node)?;

    let mut proven = proven_facts(&documents, node, approvals);
    proven.extend(waiver_facts(transcript, &waived, &change.before.unlock));
    proven.extend(one_time_key_facts(plan));
    proven.extend(run_facts(&documents));
    Ok(ProvenFacts(proven))
}

fn proven_facts(
    documents: &ReshareDocuments<'_>,
    node: &NodeKey,
    approvals: String,
) -> Vec<String> {
    let transcript = &documents.transcript.transcript;
    let names = transcript.consented.iter().map(|old| old.name.as_str());
    let mut proven = vec![
        format!(
            "{} manifests of {} form a chain from genesis to epoch {}, signed by {}",
            documents.chain.manifests().len(),
            transcript.authority,
            transcript.epoch,
            names.collect::<Vec<_>>().join(", ")
        ),
        format!(
            "the transcript is signed by node key {} of the previous manifest",
            node.node
        ),
        format!(
            "the transcript matches this plan, {} of {}, which succeeds manifest {}",
            transcript.m, transcript.n, transcript.predecessor
        ),
        approvals,
    ];

    proven.extend(transcript.changes.iter().map(HolderSetChange::to_string));
    proven.push(format!(
        "{} of {} new holders have confirmed their shares",
        transcript.confirmations.len(),
        transcript.n
    ));
    if let Some(domain) = transcript.domain_confirmations.len().checked_sub(1) {
        proven.push(format!(
            "all {} holders of the new recovery quorum have confirmed their shares",
            domain + 1
        ));
    }
    proven
}

/// Lists the new holders who have not confirmed, and the `old` holders who signed their waivers.
fn waiver_facts<'a>(
    transcript: &'a ReshareTranscript,
    waived: &'a [&Holder],
    old: &'a HolderSet,
) -> impl Iterator<Item = String> + 'a {
    waived.iter().map(move |absent| {
        let signers = transcript.waivers.iter();
        let signers = signers.filter(|waiver| waiver.index == absent.index);
        let names = signers.filter_map(|waiver| Some(old.holder(waiver.signer)?.name.as_str()));
        format!(
            "{} has not confirmed; the old holders {} signed a waiver",
            absent.name,
            names.collect::<Vec<_>>().join(", ")
        )
    })
}

/// Lists the holders whose shares the authority could not encrypt to the recipients in the manifest.
fn one_time_key_facts(plan: &CeremonyPlan) -> impl Iterator<Item = String> {
    plan.holders().filter_map(|holder| {
        let name = &holder.name;
        let plugin = holder.recipient.plugin()?;
        Some(format!(
            "{name} has confirmed a share for age-plugin-{plugin}; the audit log's `reshare-key` entry records the \
             one-time key that encrypted the share"
        ))
    })
}

/// Lists the tokens that the reshare used, the keys it superseded, and its steps.
fn run_facts(documents: &ReshareDocuments<'_>) -> Vec<String> {
    let transcript = &documents.transcript.transcript;
    let mut proven = Vec::new();
    for token in &transcript.tokens {
        proven.push(format!(
            "the reshare used token {}, serial {}, firmware {}",
            token.label, token.serial, token.firmware
        ));
    }

    for key in &transcript.left_behind {
        proven.push(format!(
            "seal key {} on HSM {} is superseded; the audit log records `seal-key-destroyed` when it is gone",
            key.key_label, key.hsm
        ));
    }

    proven.push(format!(
        "the transcript records every step of a reshare for this plan, {} in all, run by {}",
        transcript.steps.len(),
        transcript.tool
    ));
    if documents.verifier.is_some() {
        proven.push("authority.vkey matches the manifest's node key".to_owned());
    }
    proven.extend(clock_note(&transcript.steps));
    proven
}

fn check_manifests(
    transcript: &ReshareTranscript,
    chain: &ManifestChain,
    change: &ManifestTransition<'_>,
) -> Result<(), TranscriptMismatch> {
    let document = "the manifest";
    let after = change.after;
    let set = &after.unlock;

    ensure_same(
        "authority_id",
        &transcript.authority_id,
        document,
        &chain.authority_id(),
    )?;
    ensure_same(
        "predecessor",
        &transcript.predecessor,
        document,
        &change.before.hash(),
    )?;
    ensure_same(
        "authority",
        &transcript.authority,
        document,
        &after.authority,
    )?;
    ensure_same("set_id", &transcript.set_id, document, &set.set_id())?;
    ensure_same("epoch", &transcript.epoch, document, &set.epoch())?;
    ensure_same("m", &transcript.m, document, &set.threshold().m())?;
    ensure_same("n", &transcript.n, document, &set.threshold().n())?;

    let listed = |items: Vec<String>| items.join(", ");
    let changes = HolderSetChange::between(change.before, after);
    if transcript.changes != changes {
        let describe = |changes: &[HolderSetChange]| {
            listed(changes.iter().map(HolderSetChange::to_string).collect())
        };
        return Err(TranscriptMismatch::Field {
            field: "changes",
            transcript: describe(&transcript.changes),
            paper: document,
            other: describe(&changes),
        });
    }

    let tokens = transcript.tokens.iter();
    let keys = after.hsm_keys.iter();
    ensure_same(
        "tokens",
        &listed(
            tokens
                .map(|t| format!("{} {}", t.serial, t.label))
                .collect(),
        ),
        document,
        &listed(
            keys.map(|key| format!("{} {}", key.hsm, key.token_label))
                .collect(),
        ),
    )?;

    let described = |keys: &[quorum::HsmKey]| {
        let keys = keys.iter();
        keys.map(|key| format!("{} on {}", key.key_label, key.hsm))
            .collect()
    };
    ensure_same(
        "left_behind",
        &listed(described(&transcript.left_behind)),
        document,
        &listed(described(&change.before.hsm_keys)),
    )
}

fn check_plan(
    transcript: &ReshareTranscript,
    plan: &CeremonyPlan,
    change: &ManifestTransition<'_>,
) -> Result<(), TranscriptMismatch> {
    let document = "the plan";
    ensure_same("plan", &transcript.plan, document, &plan.hash.0)?;
    ensure_same(
        "authority",
        &transcript.authority,
        document,
        &plan.authority,
    )?;

    let succeeds = plan
        .succeeds
        .map_or("nothing".to_owned(), |h| h.to_string());
    ensure_same(
        "predecessor",
        &transcript.predecessor.to_string(),
        document,
        &succeeds,
    )?;

    match plan.check_successor(change.after, change.before) {
        Err(ProposalError::PlanMismatch(what)) => Err(TranscriptMismatch::Field {
            field: what,
            transcript: format!("the one in manifest {}", change.after.hash()),
            paper: document,
            other: "a different one".to_owned(),
        }),
        outcome => Ok(outcome?),
    }
}

/// Checks that the transcript names exactly the holders who signed the manifest. The chain has verified their
/// signatures.
fn check_consents(
    transcript: &ReshareTranscript,
    change: &ManifestTransition<'_>,
) -> Result<(), TranscriptMismatch> {
    let named = |holder: &Holder| format!("{} {} {}", holder.index, holder.name, holder.sign_key);
    let old = &change.before.unlock;
    let signers = change.signatures.iter();
    let signers = signers.filter_map(|signature| old.holder(signature.index));
    let recorded = transcript.consented.iter();
    let recorded = recorded.map(|old| format!("{} {} {}", old.index, old.name, old.sign_key));

    let signers = match change.signatures {
        [] => "nothing, because it was restored from a key history, which has no signatures"
            .to_owned(),
        _ => signers.map(named).collect::<Vec<_>>().join(", "),
    };
    ensure_same(
        "consented",
        &recorded.collect::<Vec<_>>().join(", "),
        "the manifest",
        &signers,
    )
}

/// Checks that every confirmation and waiver is signed for this manifest. Returns the holders who did not confirm.
fn check_confirmations<'c>(
    transcript: &ReshareTranscript,
    change: &ManifestTransition<'c>,
) -> Result<Vec<&'c Holder>, TranscriptMismatch> {
    let old = &change.before.unlock;
    let new = &change.after.unlock;
    let hash = change.after.hash();
    let named = |set: &'c HolderSet, index, name: &quorum::Name| {
        set.holder(index).filter(|holder| holder.name == *name)
    };

    let mut confirmed = std::collections::BTreeSet::new();
    for answer in &transcript.confirmations {
        named(new, answer.index, &answer.holder)
            .filter(|holder| answer.manifest == hash && answer.is_signed_by(&holder.sign_key))
            .ok_or_else(|| TranscriptMismatch::HolderStatement {
                what: "confirmation",
                name: answer.holder.to_string(),
            })?;
        confirmed.insert(answer.index);
    }

    let mut waived = std::collections::BTreeSet::new();
    for answer in &transcript.waivers {
        let signer = old.holder(answer.signer);
        named(new, answer.index, &answer.holder)
            .and(signer)
            .filter(|signer| answer.manifest == hash && answer.is_signed_by(&signer.sign_key))
            .ok_or_else(|| TranscriptMismatch::HolderStatement {
                what: "waiver",
                name: answer.holder.to_string(),
            })?;
        waived.insert((answer.index, answer.signer));
    }

    // Each holder who has not confirmed needs a waiver from M old holders.
    let absent = |holder: &&Holder| !confirmed.contains(&holder.index);
    let absent: Vec<_> = new.roster().iter().filter(absent).collect();
    let need = old.threshold().m();
    for holder in &absent {
        let have = waived.iter().filter(|(index, _)| *index == holder.index);
        let have = have.count();
        if have < usize::from(need) {
            return Err(TranscriptMismatch::NotConfirmed {
                name: holder.name.to_string(),
                have,
                need,
            });
        }
    }

    let have = confirmed.len();
    let need = new.threshold().m();
    if have < usize::from(need) {
        return Err(TranscriptMismatch::TooFewConfirmed { have, need });
    }
    Ok(absent)
}

/// No waiver replaces the confirmation of a holder whose key needs a plugin: nobody would have that share.
fn check_waived(waived: &[&Holder], plan: &CeremonyPlan) -> Result<(), TranscriptMismatch> {
    waived.iter().try_for_each(|holder| {
        check_waivable(plan, holder.name.as_str()).map_err(|_| {
            TranscriptMismatch::HolderStatement {
                what: "confirmation",
                name: holder.name.to_string(),
            }
        })
    })
}

/// Checks that every holder of a new recovery quorum confirmed. An unchanged recovery quorum must have no confirmations.
fn check_domain(
    transcript: &ReshareTranscript,
    change: &ManifestTransition<'_>,
) -> Result<(), TranscriptMismatch> {
    let mut new = newly_dealt_sets(change.after, change.before).into_iter();
    let new = new.find(|(kind, _)| *kind == SetKind::Domain);
    let answers = &transcript.domain_confirmations;
    let hash = change.after.hash();

    for answer in answers {
        new.and_then(|set| answer.check(hash, set).ok())
            .ok_or_else(|| TranscriptMismatch::HolderStatement {
                what: "domain confirmation",
                name: answer.name.to_string(),
            })?;
    }

    let Some((_, set)) = new else { return Ok(()) };
    let absent = |holder: &&Holder| !answers.iter().any(|answer| answer.index == holder.index);
    match set.roster().iter().find(absent) {
        None => Ok(()),
        Some(holder) => Err(TranscriptMismatch::HolderStatement {
            what: "domain confirmation",
            name: holder.name.to_string(),
        }),
    }
}

/// Checks the order of the steps: the preparation, the holders' answers in any order, then opening the new set.
fn check_steps(
    transcript: &ReshareTranscript,
    plan: &CeremonyPlan,
) -> Result<(), TranscriptMismatch> {
    let prepared = steps::preparation_names(plan, transcript.tokens.len());
    let mut answers: Vec<&str> = Vec::new();
    answers.extend(transcript.consented.iter().map(|_| "consent"));
    answers.extend(transcript.confirmations.iter().map(|_| "share"));
    answers.extend(
        transcript
            .domain_confirmations
            .iter()
            .map(|_| "domain-share"),
    );
    answers.extend(transcript.waivers.iter().map(|_| "waiver"));

    let total = prepared.len() + answers.len() + 1;
    for at in 0..total.max(transcript.steps.len()) {
        let found = transcript.steps.get(at);
        let name = found.map(|step| step.step.as_str());
        let numbered = found.is_some_and(|step| usize::try_from(step.number) == Ok(at + 1));

        let expected = if let Some(expected) = prepared.get(at) {
            (name == Some(*expected)).then_some(()).ok_or(*expected)
        } else if at + 1 == total {
            (name == Some("open-set")).then_some(()).ok_or("open-set")
        } else {
            match answers.iter().position(|answer| name == Some(*answer)) {
                Some(place) => {
                    answers.swap_remove(place);
                    Ok(())
                }
                None => Err(answers.first().copied().unwrap_or("nothing")),
            }
        };

        let wrong = match expected {
            Ok(()) if numbered => continue,
            Ok(()) => name.unwrap_or("nothing"),
            Err(expected) => expected,
        };
        return Err(TranscriptMismatch::Step {
            number: at + 1,
            found: found.map_or("nothing".to_owned(), |step| {
                format!("{} {}", step.number, step.step)
            }),
            expected: format!("{} {wrong}", at + 1),
        });
    }
    Ok(())
}

#[cfg(test)]
mod tests;
