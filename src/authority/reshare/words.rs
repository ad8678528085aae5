//! What a reshare says: to the operator when something is refused, to the log when something is done.

use audit::{Event, Participant, Roots};
use base::Hex;
use ceremony::logbook::{audit_set, participant};
use ceremony::reshare::{Consenting, ReshareError, SignedReshareTranscript, Successor};
use quorum::{Holder, ManifestChain};
use state::Change;
use wire::{Problem, ProblemType};

use super::Resharing;
use crate::authority::customers::roots;
use crate::authority::token::with_remedy;

pub(super) fn refusal(error: &ReshareError) -> Problem {
    let kind = match error {
        ReshareError::Incomplete(_) | ReshareError::OtherProposal => ProblemType::Conflict,
        ReshareError::NotApproved(_) => ProblemType::NotPermitted,
        ReshareError::Chain(_) | ReshareError::NewShare(_) | ReshareError::Combine(_) => {
            ProblemType::Internal
        }
        _ => ProblemType::ShareRefused,
    };
    let problem = with_remedy(Problem::new(kind, error.to_string()), error.remedy());
    match error.verdict() {
        Some(verdict) => problem.with_verdict(verdict),
        None => problem,
    }
}

pub(super) fn opened_event(resharing: &Resharing, operator: u32) -> Event {
    let proposal = &resharing.reshare.proposal().proposal;
    Event::ReshareOpened {
        session: resharing.id(),
        plan: Hex(proposal.plan.0),
        manifest: Hex(*proposal.manifest.hash().as_bytes()),
        set: audit_set(&proposal.manifest.unlock),
        operator,
    }
}

/// What the log says once it is done.
pub(super) fn reshared(
    session: &str,
    successor: &Successor,
    transcript: &SignedReshareTranscript,
    change: &Change<()>,
) -> Event {
    let participants =
        |holders: &[Holder]| -> Vec<Participant> { holders.iter().map(participant).collect() };
    let manifest = successor.chain.current();
    Event::Reshared {
        session: session.to_owned(),
        manifest: Hex(*manifest.hash().as_bytes()),
        set: audit_set(&manifest.unlock),
        consented: participants(&successor.consented),
        waived: participants(&successor.waived),
        transcript: Some(transcript.hash()),
        generation: change.generation,
        roots: roots(change.roots),
    }
}

/// The same from what a process that died left behind: `kept` is the transcript of the change that made this generation.
/// `None` unless it is one of this very manifest, signed by a node that the manifest names.
pub(in crate::authority) fn reshared_before(
    kept: &str,
    chain: &ManifestChain,
    generation: u64,
    roots: Roots,
) -> Option<Event> {
    let signed = SignedReshareTranscript::parse(kept.as_bytes()).ok()?;
    let (told, manifest) = (&signed.transcript, chain.current());
    let nodes = &manifest.node_keys;
    if told.manifest_hash != manifest.hash() || !nodes.iter().any(|node| signed.is_signed_by(node))
    {
        return None;
    }
    let confirmed = |holder: &&Holder| {
        let mut words = told.confirmations.iter();
        words.any(|word| word.index == holder.index)
    };
    let absent = manifest.unlock.roster().iter();
    let consented = |old: &Consenting| Participant {
        index: old.index.get(),
        holder: old.name.to_string(),
    };
    Some(Event::Reshared {
        session: told.session.to_string(),
        manifest: Hex(*manifest.hash().as_bytes()),
        set: audit_set(&manifest.unlock),
        consented: told.consented.iter().map(consented).collect(),
        waived: absent
            .filter(|holder| !confirmed(holder))
            .map(participant)
            .collect(),
        transcript: Some(signed.hash()),
        generation,
        roots,
    })
}
