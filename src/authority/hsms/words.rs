//! What a change of HSMs says: to the operator when something is refused, to the log when something is done.

use audit::{Event, HsmEvent, Participant, Roots};
use base::Hex;
use ceremony::hsms::{HsmChangeError, HsmTranscript, SignedHsmTranscript};
use ceremony::reshare::Consenting;
use ceremony::transcript::CeremonyKind;
use quorum::ManifestChain;
use wire::{Problem, ProblemType};

use crate::authority::token::with_remedy;

pub(super) fn refusal(error: &HsmChangeError) -> Problem {
    let kind = match error {
        HsmChangeError::NotApproved(_) | HsmChangeError::HolderApproves(_) => {
            ProblemType::NotPermitted
        }
        _ => ProblemType::Conflict,
    };
    with_remedy(Problem::new(kind, error.to_string()), error.remedy())
}

/// What the log says once it is done: the transcript tells all of it.
pub(super) fn changed(signed: &SignedHsmTranscript, generation: u64, roots: Roots) -> Event {
    let told: &HsmTranscript = &signed.transcript;
    let participant = |holder: &Consenting| Participant {
        index: holder.index.get(),
        holder: holder.name.to_string(),
    };
    let event = HsmEvent {
        hsm: told.hsm.hsm.to_string(),
        key: told.hsm.key_label.to_string(),
        node: told.hsm_node.node.to_string(),
        manifest: Hex(*told.manifest_hash.as_bytes()),
        signed: told.signed.iter().map(participant).collect(),
        transcript: Some(signed.hash()),
        generation,
        roots,
        operator: told.operator,
    };
    match told.ceremony {
        CeremonyKind::HsmRemove => Event::HsmRemoved(event),
        _ => Event::HsmAdded(event),
    }
}

/// The same from what a process that died left behind: `kept` is the transcript of the change that made this generation.
/// `None` unless it is one of this very manifest, signed by a node of the manifest before it.
pub(in crate::authority) fn hsm_changed_before(
    kept: &str,
    chain: &ManifestChain,
    generation: u64,
    roots: Roots,
) -> Option<Event> {
    let signed = SignedHsmTranscript::parse(kept.as_bytes()).ok()?;
    let [.., before, last] = chain.manifests() else {
        return None;
    };
    let mut nodes = before.manifest.node_keys.iter();
    let true_to_it = signed.transcript.manifest_hash == last.manifest.hash()
        && nodes.any(|node| signed.is_signed_by(node));
    true_to_it.then(|| changed(&signed, generation, roots))
}
