//! Switches to a manifest that M holders have signed, logs the change, and stores its transcript.
//!
//! The disk is updated before the token, because a disk that is behind the token would be refused as rolled back. Until
//! the transaction, the old manifest stays in force whatever happens. After it, any remaining steps run at the next
//! unlock, or within a minute.

use audit::{AuditEvent, LoggedQuorum, RegistryRoots};
use base::Hex;
use operator_protocol::approval::VerifiedApprovals;
use operator_protocol::operator::ChangeDocuments;
use operator_protocol::records::{RECORDS_DIR, RecordDirectory};
use operator_protocol::transcript::{CeremonyKind, NodeSignedTranscript, SignableTranscript};
use quorum::{KeyHistory, ManifestChain, SignedManifest};
use state::{ManifestSuccession, WrappedHsmSecret};
use wire::{Problem, ProblemType};

use super::hsms::OpenHsmChange;
use super::reshare::OpenReshare;
use super::{ChangeKind, conflict, internal, records};
use crate::controller::{Controller, ControllerState};
use crate::hsm::token::with_remedy;
use crate::registry::customers::audit_roots;
use crate::unlock::phase::{AuthorityPhase, UnlockedPhase};

/// A change with all its signatures.
pub(super) struct SignedChange<K: ChangeKind> {
    pub(super) manifest: SignedManifest,
    pub(super) wraps: Vec<WrappedHsmSecret>,
    /// The text of the plan.
    pub(super) plan: String,
    pub(super) approved: VerifiedApprovals,
    /// The secrets of the next epoch, if the manifest begins one.
    pub(super) next_phase: Option<UnlockedPhase>,
    /// The key history that the holders have saved, if the change retires a seal key.
    pub(super) history: Option<KeyHistory>,
    /// The transcript, which records every step and every participant before the change takes effect.
    pub(super) transcript: K::Transcript,
    /// The claim of the operator whom the transcript names. Earlier releases would refuse a transcript that had it.
    pub(super) claimed_login_uid: Option<u32>,
    /// The approvers from now on, if the change is a reshare. The transcript has only those who approved.
    pub(super) approvers: Option<LoggedQuorum>,
}

/// A change that is in force.
pub(super) struct CommittedChange<K: ChangeKind> {
    pub(super) documents: ChangeDocuments<K::Transcript>,
    /// Whether the log has the change's entry. No key may be destroyed until it has.
    pub(super) logged: Result<(), Problem>,
}

impl Controller {
    /// Runs the transaction and closes the open change. A failure before or in the transaction leaves it open.
    pub(super) fn commit_change<K: ChangeKind>(
        &self,
        controller: &mut ControllerState,
        signed_change: SignedChange<K>,
    ) -> Result<CommittedChange<K>, Problem> {
        let transcript = NodeSignedTranscript {
            signature: Hex(self.sign_as_node(&signed_change.transcript.signed_bytes())?),
            transcript: signed_change.transcript,
        };
        let stored = String::from_utf8(transcript.to_bytes()).expect("JSON is UTF-8");

        // Only memory has the plan, so it must be on disk before the change can take effect.
        let directory = controller.state.path().join(RECORDS_DIR);
        let number = controller.state.chain().manifests().len() + 1;
        RecordDirectory::of_manifest(&directory, number, &signed_change.manifest)
            .keep_plan(&signed_change.plan, &signed_change.approved)
            .map_err(|error| {
                let why = base::error::error_chain(&error);
                conflict(format!("{why}; {}", K::UNCHANGED_MESSAGE), error.remedy())
            })?;

        let succession = ManifestSuccession {
            manifest: signed_change.manifest,
            wraps: signed_change.wraps,
            key: &controller.phase.ensure_unlocked()?.key,
            next_key: signed_change.next_phase.as_ref().map(|next| &next.key),
            earlier_keys: signed_change.history.as_ref().map(|it| &it.earlier_keys),
            transcript: stored.trim_end(),
        };

        tracing::info!("{}: committing", K::NAME);
        let change = controller.state.advance_manifest(succession);
        let change = change.map_err(|error| match controller.state.ensure_settled() {
            Ok(()) => conflict(format!("{error}; {}", K::UNCHANGED_MESSAGE), error.remedy()),
            Err(doubt) => conflict(format!("{error}; {doubt}"), doubt.remedy()),
        })?;
        tracing::info!("{}: committed", K::NAME);

        controller.change = None;
        let chain = controller.state.chain().clone();
        let is_new_epoch = signed_change.next_phase.is_some();
        if let Some(next) = signed_change.next_phase {
            // The shares that a drill is waiting for no longer open this D-TA.
            self.close_drill(controller, "superseded");
            controller.phase = AuthorityPhase::Unlocked(Box::new(next));
        }
        self.shared.status.update_manifests(&controller.state);
        self.record_phase(&controller.phase);

        let mut event = K::event(
            &transcript,
            chain.current(),
            change.generation,
            audit_roots(change.roots),
        );
        if let AuditEvent::HsmAdded(hsm) | AuditEvent::HsmRemoved(hsm) = &mut event {
            hsm.operator.claimed_login_uid = signed_change.claimed_login_uid;
        }
        if let AuditEvent::Reshared {
            powers: Some(powers),
            ..
        } = &mut event
        {
            powers.approvers = signed_change.approvers;
        }
        controller.unlogged = vec![event].into();
        let logged = self.flush_unlogged(controller);
        records::complete_or_warn(&controller.state);

        // The revocations' set hash differs under a new key. With the old hash, every later change to them would be
        // refused.
        let revocations = match controller.phase.ensure_unlocked() {
            Ok(unlocked) if is_new_epoch => controller.state.revocations(&unlocked.key).ok(),
            _ => None,
        };
        let replaced = self.shared.vault.with_mut(|keyring| {
            if let Some(revocations) = revocations {
                keyring.revocations = revocations;
            }
            keyring.apply_change(&change.changed)
        });
        // If the authority was locked meanwhile, there is nothing to update, but the old keys must still be destroyed.
        if let Ok(replaced) = replaced {
            replaced.map_err(internal)?;
        }

        Ok(CommittedChange {
            documents: build_documents(&chain, transcript),
            logged,
        })
    }
}

impl ControllerState {
    /// The records of the last change of this kind, in case the process ended before it could answer the operator.
    pub(super) fn last_documents<K: ChangeKind>(
        &self,
    ) -> Result<ChangeDocuments<K::Transcript>, Problem> {
        let chain = self.state.chain();
        let is_of_kind = |stored: &String| {
            let kind = CeremonyKind::from_transcript(stored.as_bytes());
            kind.is_ok_and(|kind| K::CEREMONIES.contains(&kind))
        };
        let mut stored = self.state.transcripts().map_err(internal)?;
        if !stored.iter().any(is_of_kind) {
            // A restore brings back the records, and not the database's transcripts.
            let kept = records::complete(&self.state, None)?.ceremonies;
            stored.extend(kept.into_iter().rev().filter_map(|it| it.transcript));
        }
        if let Some(stored) = stored.into_iter().find(is_of_kind) {
            return Ok(build_documents(
                chain,
                serde_json::from_str(&stored).map_err(internal)?,
            ));
        }

        let mut pairs = chain.manifests().windows(2);
        if !pairs.any(|pair| K::is_transition(&pair[0].manifest, &pair[1].manifest)) {
            return Err(Problem::new(ProblemType::NotFound, K::NO_RECORDS_MESSAGE));
        }

        let detail = "the transcript is not stored here, and no backup has brought it back";
        let remedy = "use the documents that were written during the ceremony";
        Err(with_remedy(
            Problem::new(ProblemType::NotFound, detail),
            Some(remedy),
        ))
    }
}

fn build_documents<T>(
    chain: &ManifestChain,
    transcript: NodeSignedTranscript<T>,
) -> ChangeDocuments<T> {
    ChangeDocuments {
        chain: chain.manifests().to_vec(),
        verifier_key: None,
        transcript,
    }
}

/// Rebuilds the log's entry after a crash, from the stored transcript of the change that made this generation. `None`
/// unless the transcript matches the last manifest, and a node of the manifest before that signed it.
pub(crate) fn event_from_transcript(
    stored: &str,
    chain: &ManifestChain,
    generation: u64,
    roots: RegistryRoots,
) -> Option<AuditEvent> {
    fn event_for_kind<K: ChangeKind>(
        stored: &str,
        chain: &ManifestChain,
        generation: u64,
        roots: RegistryRoots,
    ) -> Option<AuditEvent> {
        let signed = NodeSignedTranscript::<K::Transcript>::parse(stored.as_bytes()).ok()?;
        let [.., before, last] = chain.manifests() else {
            return None;
        };

        let mut nodes = before.manifest.node_keys.iter();
        let is_authentic = signed.transcript.manifest_hash() == last.manifest.hash()
            && nodes.any(|node| signed.is_signed_by(node));
        is_authentic.then(|| K::event(&signed, &last.manifest, generation, roots))
    }

    event_for_kind::<OpenReshare>(stored, chain, generation, roots)
        .or_else(|| event_for_kind::<OpenHsmChange>(stored, chain, generation, roots))
}
