//! Switches to a manifest that M holders have signed, logs the change, and stores its transcript.
//!
//! The disk is updated before the token, because a disk that is behind the token would be refused as rolled back. Until
//! the transaction, the old manifest stays in force whatever happens. After it, any remaining steps run at the next
//! unlock, or within a minute.

use audit::{Event, Roots};
use base::Hex;
use operator_protocol::operator::Papers;
use operator_protocol::transcript::{Account, CeremonyKind, Signed};
use quorum::{ManifestChain, SignedManifest};
use state::{SealingKey, Succession, Wrap};
use wire::{Problem, ProblemType};

use super::hsms::Changing;
use super::reshare::Resharing;
use super::{Kind, conflict, internal};
use crate::controller::{Controller, ControllerState};
use crate::hsm::token::with_remedy;
use crate::registry::customers::roots;
use crate::unlock::phase::{Phase, Unlocked};

/// A change with all its signatures.
pub(super) struct Ready<K: Kind> {
    pub(super) manifest: SignedManifest,
    pub(super) wraps: Vec<Wrap>,
    /// K of the next epoch, if the manifest begins one.
    pub(super) next_key: Option<SealingKey>,
    /// The transcript, which records every step and every participant before the change takes effect.
    pub(super) transcript: K::Transcript,
    /// The claim of the operator whom the transcript names. Earlier releases would refuse a transcript that had it.
    pub(super) claimed_login_uid: Option<u32>,
}

/// A change that is in force.
pub(super) struct Committed<K: Kind> {
    pub(super) papers: Papers<K::Transcript>,
    /// Whether the log has the change's entry. No key may be destroyed until it has.
    pub(super) logged: Result<(), Problem>,
}

impl Controller {
    /// Runs the transaction and closes the open change. A failure before or in the transaction leaves it open.
    pub(super) fn commit_change<K: Kind>(
        &self,
        controller: &mut ControllerState,
        ready: Ready<K>,
    ) -> Result<Committed<K>, Problem> {
        let transcript = Signed {
            signature: Hex(self.sign_as_node(&ready.transcript.signed_bytes())?),
            transcript: ready.transcript,
        };
        let kept = String::from_utf8(transcript.to_bytes()).expect("JSON is UTF-8");

        let succession = Succession {
            manifest: ready.manifest,
            wraps: ready.wraps,
            key: &controller.phase.unlocked()?.key,
            next_key: ready.next_key.as_ref(),
            transcript: kept.trim_end(),
        };

        tracing::info!("{}: committing", K::NAME);
        let change = controller.state.succeed(succession);
        let change = change.map_err(|error| match controller.state.settle() {
            Ok(()) => conflict(format!("{error}; {}", K::UNCHANGED), error.remedy()),
            Err(doubt) => conflict(format!("{error}; {doubt}"), doubt.remedy()),
        })?;
        tracing::info!("{}: committed", K::NAME);

        controller.change = None;
        let chain = controller.state.chain().clone();
        let is_new_epoch = ready.next_key.is_some();
        if let Some(key) = ready.next_key {
            // The shares that a drill is waiting for no longer open this D-TA.
            self.close_drill(controller, "superseded");
            controller.phase = Phase::Unlocked(Unlocked { key });
        }
        self.shared.status.go_over(&controller.state);
        self.note(&controller.phase);

        let mut event = K::event(
            &transcript,
            chain.current(),
            change.generation,
            roots(change.roots),
        );
        if let Event::HsmAdded(hsm) | Event::HsmRemoved(hsm) = &mut event {
            hsm.operator.claimed_login_uid = ready.claimed_login_uid;
        }
        controller.unlogged = vec![event].into();
        let logged = self.log_rest(controller);

        // The revocations' set hash differs under a new key. With the old hash, every later change to them would be
        // refused.
        let revocations = match controller.phase.unlocked() {
            Ok(unlocked) if is_new_epoch => controller.state.revocations(&unlocked.key).ok(),
            _ => None,
        };
        let replaced = self.shared.vault.change(|keyring| {
            if let Some(revocations) = revocations {
                keyring.revocations = revocations;
            }
            keyring.replace_registry(change.registry)
        });
        // If the authority was locked meanwhile, there is nothing to update, but the old keys must still be destroyed.
        if let Ok(replaced) = replaced {
            replaced.map_err(internal)?;
        }

        Ok(Committed {
            papers: papers(&chain, transcript),
            logged,
        })
    }
}

impl ControllerState {
    /// The records of the last change of this kind, in case the process ended before it could answer the operator.
    pub(super) fn last_papers<K: Kind>(&self) -> Result<Papers<K::Transcript>, Problem> {
        let chain = self.state.chain();
        let is_of_kind = |kept: &&String| {
            let kind = CeremonyKind::of_transcript(kept.as_bytes());
            kind.is_ok_and(|kind| K::CEREMONIES.contains(&kind))
        };
        let kept = self.state.transcripts().map_err(internal)?;
        if let Some(kept) = kept.iter().find(is_of_kind) {
            return Ok(papers(chain, serde_json::from_str(kept).map_err(internal)?));
        }

        let mut pairs = chain.manifests().windows(2);
        if !pairs.any(|pair| K::leads(&pair[0].manifest, &pair[1].manifest)) {
            return Err(Problem::new(ProblemType::NotFound, K::NEVER));
        }

        let detail =
            "the transcript is not stored here: a restored or recovered state directory has none";
        let remedy = "use the papers that were written during the ceremony";
        Err(with_remedy(
            Problem::new(ProblemType::NotFound, detail),
            Some(remedy),
        ))
    }
}

fn papers<T>(chain: &ManifestChain, transcript: Signed<T>) -> Papers<T> {
    Papers {
        chain: chain.manifests().to_vec(),
        verifier_key: None,
        transcript,
    }
}

/// Rebuilds the log's entry after a crash, from the stored transcript of the change that made this generation. `None`
/// unless the transcript matches the last manifest, and a node of the manifest before that signed it.
pub(crate) fn event_of_transcript(
    kept: &str,
    chain: &ManifestChain,
    generation: u64,
    roots: Roots,
) -> Option<Event> {
    fn of<K: Kind>(
        kept: &str,
        chain: &ManifestChain,
        generation: u64,
        roots: Roots,
    ) -> Option<Event> {
        let signed = Signed::<K::Transcript>::parse(kept.as_bytes()).ok()?;
        let [.., before, last] = chain.manifests() else {
            return None;
        };

        let mut nodes = before.manifest.node_keys.iter();
        let is_true = signed.transcript.manifest_hash() == last.manifest.hash()
            && nodes.any(|node| signed.is_signed_by(node));
        is_true.then(|| K::event(&signed, &last.manifest, generation, roots))
    }

    of::<Resharing>(kept, chain, generation, roots)
        .or_else(|| of::<Changing>(kept, chain, generation, roots))
}
