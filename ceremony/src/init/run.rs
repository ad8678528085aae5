//! The initial ceremony: the I/O shell around [`GenesisDealing`] and [`ManifestDraft`].
//!
//! The steps run in a fixed order, from the plan to the state directory. `state.db` is created last, in one
//! transaction, so no authority can start from an unfinished run. A failed run removes what it created and reports what
//! it could not remove. A killed run leaves things behind, and no later run overwrites them.

use std::collections::VecDeque;
use std::path::{Path, PathBuf};

use base::error::{ErrorContext, conflict, failed};
use base::{Error, ExitKind, Hex, Result};
use getrandom::SysRng;
use getrandom::rand_core::UnwrapErr;
use hsm::{HsmClient, HsmError};
use operator_protocol::approval::VerifiedApprovals;
use operator_protocol::log_names::verifier_key;
use operator_protocol::plan::CeremonyPlan;
use operator_protocol::steps::{CeremonyStep, CompletedSteps};
use quorum::{
    AuthorityId, Epoch, HolderSignature, Manifest, ManifestHash, Name, NodeKey, NodeSignature,
    SetId, SetKind, ShareIndex, Threshold,
};
use state::{
    HsmSecret, SealContext, SealingKey, StateDir, WrappedHsmSecret, unwrap_k_hsm, wrap_k_hsm,
};

use super::commit::{self, InitialSecurityOfficer, NewStateWriter};
use super::consent::ManifestOffer;
use super::manifest_draft::{GenesisDealing, GenesisParameters, InitialisedDta, ManifestDraft};
use super::outputs::{AttendanceList, CANNOT_WRITE, DealtShareFiles};
use super::prepare::NewTokenKeys;
use super::steps;
use crate::failure::{CeremonyFailure, CleanupList};
use crate::keys::share_copy::{
    CANNOT_WRITE_SHARE, NewShareCopy, ShareHandOverError, mismatch_error, read_back_error,
};
use crate::keys::sharefile::ShareFileLabel;
use crate::terminal::own_copy::save_beside_key;
use crate::terminal::{
    CeremonyPrompter, HolderAgreement, HolderSlot, PrompterError, allow_decline,
};
use crate::unlock::HolderCheckpointStore;

/// What the ceremony is for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum InitPurpose {
    /// Initialise a D-TA on the plan's token.
    Initialise,
    /// Rehearse the initial ceremony on a throw-away token with the plan's label and a different serial number.
    Rehearse,
    /// Move a D-TA that has lost its HSM to the plan's token.
    Recover,
}

/// The inputs of a ceremony.
#[derive(Clone, Copy, Debug)]
pub struct InitInputs<'a> {
    /// The checked plan.
    pub plan: &'a CeremonyPlan,
    /// The proof that the plan may be carried out.
    pub approved: &'a VerifiedApprovals,
    /// The ceremony, or a rehearsal of it.
    pub purpose: InitPurpose,
    /// A client of the private `dta hsm` process.
    pub hsm: &'a HsmClient,
    /// The state directory to create. It must be missing or empty.
    pub state_dir: &'a Path,
    /// The directory for shares and public files. Created if missing.
    pub out_dir: &'a Path,
    /// The program and its version, for the transcript.
    pub tool: &'a str,
    /// The token's security officer, for a plan with an admin set.
    pub officer: Option<InitialSecurityOfficer<'a>>,
}

/// The result of the initial ceremony.
#[derive(Clone, Debug)]
pub struct InitReport {
    /// The D-TA: hash of its genesis manifest.
    pub authority_id: AuthorityId,
    /// The authority id, as a manifest hash.
    pub manifest_hash: ManifestHash,
    /// The unlock set.
    pub set_id: SetId,
    pub epoch: Epoch,
    /// M of N.
    pub threshold: Threshold,
    /// Every set that was dealt, the unlock set first.
    pub sets: Vec<(SetKind, SetId)>,
    /// The node, whose name is the label of its key on the token.
    pub node: Name,
    /// The transcript's hash, as in the first entry of the audit log.
    pub transcript_hash: Hex<32>,
    /// The share files, in the order of the sets and their rosters.
    pub shares: Vec<PathBuf>,
    /// The share files, by holder.
    pub dealt: Vec<DealtShareFiles>,
    /// `manifest.json`.
    pub manifest: PathBuf,
    /// `authority.vkey`.
    pub verifier_key: PathBuf,
    /// `transcript.json`.
    pub transcript: PathBuf,
    /// Every step, also those after the transcript was closed.
    pub steps: CompletedSteps,
}

/// The name of the node that a ceremony creates. It is also the label of the node key on the token.
#[must_use]
pub fn node_name(set_id: SetId) -> Name {
    label(format!("dta-node-{set_id}"))
}

/// Runs the ceremony.
pub fn run(
    init: InitInputs<'_>,
    prompter: &mut dyn CeremonyPrompter,
) -> Result<InitReport, CeremonyFailure> {
    let mut ceremony = InitCeremony::new(init, prompter);
    let outcome = ceremony.perform().map_err(with_child_hsm_remedy);
    outcome.map_err(|error| ceremony.cleanup.roll_back(init.hsm, error))
}

pub(crate) struct InitCeremony<'a> {
    pub(crate) init: InitInputs<'a>,
    pub(crate) prompter: &'a mut dyn CeremonyPrompter,
    /// The steps to go through, as the script shows them.
    sequence: Vec<CeremonyStep>,
    pub(super) steps: CompletedSteps,
    /// The steps that [`InitCeremony::with_deferred_steps`] holds back.
    deferred_steps: Option<Vec<CeremonyStep>>,
    pub(crate) cleanup: CleanupList,
}

impl<'a> InitCeremony<'a> {
    pub(crate) fn new(init: InitInputs<'a>, prompter: &'a mut dyn CeremonyPrompter) -> Self {
        Self {
            init,
            prompter,
            sequence: match init.purpose {
                InitPurpose::Initialise | InitPurpose::Rehearse => steps::sequence(init.plan),
                InitPurpose::Recover => steps::recovery_sequence(init.plan),
            },
            steps: CompletedSteps::default(),
            deferred_steps: None,
            cleanup: CleanupList::default(),
        }
    }

    fn perform(&mut self) -> Result<InitReport> {
        let plan = self.init.plan;
        ensure_init_plan(plan)?;
        self.record_step(steps::plan(plan));
        self.check_approvals()?;

        self.prepare_directories()?;
        let info = self.find_token()?;
        self.check_so_pin()?;
        self.dry_pass(&info)?;

        let dealing =
            GenesisDealing::deal(&plan.unlock, plan.additional_sets(), &mut UnwrapErr(SysRng));
        let set_id = dealing.set_id();
        let token = self.create_keys(set_id, &info)?;
        self.report_keys(&token);
        let sets: Vec<_> = dealing.set_ids().collect();
        for (set, set_id) in &sets {
            self.record_step(steps::deal(plan, *set, set_id));
        }

        let k_hsm = HsmSecret::random()?;
        let mut draft = self.draft(dealing, &token, &k_hsm)?;
        let context = SealContext::from_genesis(draft.manifest());
        let wrap = wrap_k_hsm(self.init.hsm, &token.key, &context, &k_hsm)?;

        // Go on with the value that the token returns, so that no state is encrypted under a wrap that does not open.
        let k_hsm = verify_wrap(self.init.hsm, &wrap, &context, draft.manifest())?;
        self.record_step(steps::k_hsm());

        let present = self.hand_out_shares(&mut draft)?;
        let initialised = self.open_set(draft, &token.node)?;

        // This secret comes from the shares that were read back, so the holders' copies are known to unlock the state.
        let k_quorum = initialised.secret.k_quorum(&set_id);
        let key = SealingKey::derive(&k_hsm, &k_quorum, context)?;

        let transcript = self.close_transcript(&initialised, &token, (&present, None))?;
        let verifier = verifier_key(initialised.chain.authority_id(), &token.node);
        let [manifest, verifier_key, transcript_file] =
            self.publish(&initialised, &transcript, &verifier.to_file())?;

        let commit = NewStateWriter {
            hsm: self.init.hsm,
            state_dir: self.init.state_dir,
            chain: &initialised.chain,
            node: &token.node.node,
            verifier: &verifier,
            first_entry: commit::first_entry(&initialised.chain, self.init.plan, transcript.hash()),
            plan,
            approved: self.init.approved,
            transcript: &transcript,
        };
        let genesis = state::GenesisState {
            manifest: initialised.chain.manifests()[0].clone(),
            wraps: vec![wrap],
            sealing_key: &key,
        };
        let create_state = |path: &Path| StateDir::create(path, genesis);
        commit.perform(&mut self.cleanup, create_state)?;

        // From here on, a D-TA depends on what was created.
        self.cleanup.keep_all();
        self.record_step(steps::commit(plan, self.display_path(self.init.state_dir)));

        // This comes last. Had the ceremony failed after it, the cleanup would remove the only
        // shares of the new SO PIN.
        self.set_so_pin(&initialised, &token)
            .map_err(so_pin_pending)?;

        Ok(InitReport {
            authority_id: initialised.chain.authority_id(),
            manifest_hash: initialised.chain.current().hash(),
            set_id,
            epoch: context.epoch,
            threshold: plan.unlock.threshold,
            sets,
            node: token.node.node,
            transcript_hash: transcript.hash(),
            shares: present.files(),
            dealt: present.dealt,
            manifest,
            verifier_key,
            transcript: transcript_file,
            steps: self.steps.clone(),
        })
    }

    fn draft(
        &mut self,
        dealing: GenesisDealing,
        token: &NewTokenKeys,
        k_hsm: &HsmSecret,
    ) -> Result<ManifestDraft> {
        let facts = self.genesis_parameters(&dealing.set_id(), token, k_hsm);
        let draft = dealing.into_genesis(facts)?;
        self.record_step(steps::manifest(self.init.plan, draft.manifest().hash()));
        Ok(draft)
    }

    pub(super) fn genesis_parameters(
        &self,
        set_id: &SetId,
        token: &NewTokenKeys,
        k_hsm: &HsmSecret,
    ) -> GenesisParameters {
        GenesisParameters {
            authority: self.init.plan.authority.clone(),
            hsm_key: token.key.clone(),
            node_key: token.node.clone(),
            check_value: k_hsm.check_value(set_id, Epoch::GENESIS),
            suites: self.init.plan.suite_names(),
            created: self.prompter.now(),
        }
    }

    pub(crate) fn report_keys(&mut self, token: &NewTokenKeys) {
        let node = &token.node;
        self.record_step(steps::seal_key(self.init.plan, &token.key.key_label));
        self.record_step(steps::node_key(
            node.algorithm().as_str(),
            &node.node,
            hex::encode(node.public_key()),
        ));
    }

    /// Checks that the approvals are for exactly this plan.
    pub(crate) fn check_approvals(&mut self) -> Result {
        let Some(approval) = &self.init.plan.approval else {
            return Ok(());
        };

        let names = match self.init.purpose {
            InitPurpose::Rehearse => format!("nobody yet, of {}", approval.approvers.len()),
            InitPurpose::Initialise | InitPurpose::Recover => {
                self.init.approved.names_for(self.init.plan)?
            }
        };
        self.record_step(steps::approvals(self.init.plan, names));
        Ok(())
    }

    /// Gives each holder one turn, also a holder with shares of two sets. Holders who are not ready, or say no, go last.
    pub(crate) fn hand_out_shares(&mut self, draft: &mut ManifestDraft) -> Result<AttendanceList> {
        let mut slots = Vec::new();
        for (kind, set) in self.init.plan.sets() {
            let places = set.threshold.indexes().zip(&set.holders);
            slots.extend(places.map(|(index, holder)| HolderSlot {
                set: kind,
                index,
                threshold: set.threshold,
                holder,
            }));
        }

        let offer = draft.offer()?.with_plan(self.init.plan);
        let is_same_holder =
            |one: usize, other: usize| slots[one].holder.sign_key == slots[other].holder.sign_key;
        let is_first = |at: &usize| !(0..*at).any(|earlier| is_same_holder(earlier, *at));
        let mut waiting: VecDeque<_> = (0..slots.len()).filter(is_first).collect();
        let mut finished = vec![None; slots.len()];
        let mut present = AttendanceList::default();

        while let Some(at) = waiting.pop_front() {
            let own: Vec<_> = (at..slots.len())
                .filter(|other| is_same_holder(at, *other))
                .collect();
            let mut dealt: Vec<_> = own.iter().map(|at| (slots[*at], Vec::new())).collect();

            let outcome = self.run_turn(draft, &offer, &mut dealt);
            let mut paths: Vec<_> = dealt.iter().flat_map(|(_, files)| files.clone()).collect();
            match outcome {
                Err(error) if matches!(error.downcast_ref(), Some(PrompterError::Postponed)) => {
                    // The holder starts again later, and a share file is never overwritten.
                    self.cleanup.remove_files(&paths).context(CANNOT_WRITE)?;
                    waiting.push_back(at);
                    continue;
                }
                outcome => paths.extend(outcome?),
            }

            for (at, (_, files)) in own.into_iter().zip(dealt) {
                finished[at] = Some(files);
            }

            // The transcript lists holders in plan order, whatever order they came in.
            while let Some(files) = finished.get_mut(present.dealt.len()).and_then(Option::take) {
                let slot = slots[present.dealt.len()];
                self.record_step(steps::share(
                    self.init.plan,
                    slot.set,
                    slot.index,
                    &slot.holder.name,
                ));
                present.record(slot, files);
            }
            self.prompter.finish_turn(slots[at], &paths);
        }
        Ok(present)
    }

    /// One holder decrypts their key, agrees to the manifest, and takes the share of each of these slots. Each slot
    /// gets the paths of its copies. Returns the copies on the holder's own medium.
    fn run_turn(
        &mut self,
        draft: &mut ManifestDraft,
        offer: &ManifestOffer,
        slots: &mut [(HolderSlot<'_>, Vec<PathBuf>)],
    ) -> Result<Vec<PathBuf>> {
        let key = self.prompter.call_holder(slots[0].0)?;
        let turn = self.prompter.turn();
        let agreed = allow_decline(&key, turn.take(&key, offer))?;
        let agreed = agreed.ok_or(PrompterError::Postponed)?;

        for (at, (slot, paths)) in slots.iter_mut().enumerate() {
            if at > 0 {
                self.prompter.announce_next_share(*slot);
            }
            self.deal_to(draft, (*slot, &agreed), paths)?;
        }

        let files = Vec::from_iter(slots.iter().flat_map(|(_, files)| files.clone()));
        let mut own_copies = Vec::new();
        let saved = save_beside_key(&key, &files, turn, &mut own_copies);
        for path in &own_copies {
            self.cleanup.add_file(path);
        }
        saved.map(|()| own_copies)
    }

    /// Writes, reads back and confirms every copy, in the form and with the PIN that the holder chooses.
    fn deal_to(
        &mut self,
        draft: &mut ManifestDraft,
        (slot, agreed): (HolderSlot<'_>, &HolderAgreement<'_, ManifestOffer>),
        paths: &mut Vec<PathBuf>,
    ) -> Result {
        let copies = self.init.plan.set(slot.set).map_or(1, |set| set.copies);
        for number in 1..=copies {
            let (share, recipient) = draft
                .share(slot.set, slot.index)
                .ok_or_else(|| no_such_share(slot.index))?;
            remember_successor(agreed.key().file(), share.genesis, draft.manifest())?;

            let medium = self.prompter.medium(slot, number)?;
            let pin = self.prompter.pin(slot, number)?;
            let copy = NewShareCopy {
                share,
                number,
                medium,
                pin: pin.as_ref(),
                recipient,
                key: agreed.key(),
                directory: self.init.out_dir,
                label: &ShareFileLabel::new(&self.init.plan.authority, slot.set, &share.holder),
            };

            // Record the files for cleanup even if the hand-over fails.
            let before = paths.len();
            let read_back = copy.hand_over(paths, |printed| self.prompter.read_page(slot, printed));
            for path in &paths[before..] {
                self.cleanup.add_file(path);
            }

            let read_back = read_back.map_err(|error| hand_over_error(slot.index, error))?;
            draft.confirm((slot.set, slot.index), read_back, agreed)?;
        }
        Ok(())
    }

    fn open_set(&mut self, draft: ManifestDraft, node: &NodeKey) -> Result<InitialisedDta> {
        let initialised = self.finish(draft, node)?;
        for (set, _) in self.init.plan.sets() {
            self.record_step(steps::open_set(self.init.plan, set));
        }
        Ok(initialised)
    }

    /// Has the node sign the manifest, and opens the set from the shares that were read back.
    pub(crate) fn finish(&self, draft: ManifestDraft, node: &NodeKey) -> Result<InitialisedDta> {
        let signature = self.sign(node, &draft.manifest().signed_bytes())?;
        let signature = HolderSignature::from_bytes(signature);
        draft.finish(NodeSignature {
            node: node.node.clone(),
            signature,
        })
    }

    pub(crate) fn sign(&self, node: &NodeKey, bytes: &[u8]) -> Result<[u8; 64]> {
        let signature = self.init.hsm.sign(node.node.as_str(), bytes)?;

        // A token that signs with another key would otherwise leave a manifest or a transcript that nobody can verify.
        let invalid = || failed("the token's signature with the node key does not verify");
        node.verify(bytes, &signature).map_err(|_| invalid())?;
        signature.try_into().map_err(|_| invalid())
    }

    /// A directory's name for display. A rehearsal's temporary paths are not worth showing.
    pub(crate) fn display_path(&self, path: &Path) -> String {
        match self.init.purpose {
            InitPurpose::Initialise | InitPurpose::Recover => path.display().to_string(),
            InitPurpose::Rehearse => "a directory that will be removed".to_owned(),
        }
    }

    /// Does work before its place in the transcript, whose order of steps is fixed. Returns the steps of that work, and
    /// the caller records them in their place.
    pub(crate) fn with_deferred_steps<T>(
        &mut self,
        work: impl FnOnce(&mut Self) -> Result<T>,
    ) -> Result<(T, Vec<CeremonyStep>)> {
        self.deferred_steps = Some(Vec::new());
        let outcome = work(self);
        let steps = self.deferred_steps.take().unwrap_or_default();
        Ok((outcome?, steps))
    }

    /// Records a completed step in the transcript and shows it.
    pub(crate) fn record_step(&mut self, step: CeremonyStep) {
        if let Some(early) = &mut self.deferred_steps {
            return early.push(step);
        }

        let next = self.sequence.get(self.steps.records().len());
        assert_eq!(
            next.map(|next| next.name),
            Some(step.name),
            "steps must follow the order of `sequence`"
        );

        let total = u32::try_from(self.sequence.len()).unwrap_or(u32::MAX);
        let line = step.line.clone();
        let mut displayed = self.steps.record_step(step, self.prompter.now()).clone();
        displayed.detail = line;
        self.prompter.report(&displayed, total);
    }
}

fn label(text: String) -> Name {
    text.parse()
        .expect("a prefix, a set id and an epoch are at most 64 plain characters")
}

/// Refuses a plan that is for an existing D-TA.
pub(super) fn ensure_init_plan(plan: &CeremonyPlan) -> Result {
    if plan.succeeds.is_some() {
        let message = "the plan sets `succeeds`, so it is for an existing D-TA";
        return Err(conflict(message).remedy_is(
            "run `dta ceremony reshare` or `dta restore FOLDER --new-hsm`; only an initial key ceremony can be rehearsed",
        ));
    }

    if plan.follows.is_some() {
        let message =
            "the plan sets `follows`, so it is for renewing the admin shares of an existing D-TA";
        return Err(conflict(message).remedy_is(
            "run `dta ceremony admin renew --plan FILE --out DIR`, or remove `follows` to initialise another D-TA",
        ));
    }
    Ok(())
}

/// Tests a wrap by opening it as the authority will at each unlock.
pub(crate) fn verify_wrap(
    hsm: &HsmClient,
    wrap: &WrappedHsmSecret,
    context: &SealContext,
    manifest: &Manifest,
) -> Result<HsmSecret> {
    unwrap_k_hsm(hsm, wrap, context, &manifest.check_value)
        .context("cannot unwrap the HSM's half of the state encryption key")
        .with_exit(ExitKind::Failed)
}

/// Replaces the remedy for an HSM process that is not running. The command started that process itself, so the usual
/// advice to start it does not help.
pub(crate) fn with_child_hsm_remedy(error: Error) -> Error {
    match error.downcast_ref() {
        Some(HsmError::NotRunning { .. }) => error.remedy_is(
            "bring the HSM back online, check that its PKCS#11 module works, then run this command again",
        ),
        _ => error,
    }
}

/// Records a recovery's manifest beside a new holder's key. The initial ceremony needs no record, because each share
/// names its genesis manifest.
fn remember_successor(
    key_file: Option<&Path>,
    authority: AuthorityId,
    manifest: &Manifest,
) -> Result {
    if let (Some(key_file), Some(_)) = (key_file, manifest.predecessor) {
        let checkpoint_file = HolderCheckpointStore::for_key(key_file, None);
        let remembered = checkpoint_file.load().and_then(|mut seen| {
            seen.record_dealt_share(authority, manifest);
            checkpoint_file.save(&seen)
        });
        // Several holders are at this keyboard.
        let whose = format!("cannot record the new share for {}", key_file.display());
        remembered.map_err(|error| Error::from(error).context(whose))?;
    }
    Ok(())
}

pub(crate) fn no_such_share(index: ShareIndex) -> Error {
    failed(format!("there is no share {index}"))
}

fn hand_over_error(index: ShareIndex, error: ShareHandOverError<PrompterError>) -> Error {
    match error {
        ShareHandOverError::Write(error) => Error::from(error).context(CANNOT_WRITE_SHARE),
        ShareHandOverError::ReadBack(error) => read_back_error(index, error),
        ShareHandOverError::Differs(_) => {
            mismatch_error(index).remedy_is("check the medium that the shares are written to")
        }
        ShareHandOverError::Paper(error) => {
            Error::from(error).context(format!("cannot put share {index} on paper"))
        }
        ShareHandOverError::NotRead(error) => error.into(),
    }
}

fn so_pin_pending(error: Error) -> Error {
    let message = "the D-TA exists and all its shares are valid, but the token's SO PIN was not handed over to the admin holders";
    error.context(message).remedy_is(
        "do not run the ceremony again: run dta ceremony admin finish with M admin shares and the same SO PIN",
    )
}

#[cfg(test)]
mod tests {
    use hsm::harness::SoftHsm;
    use test_ceremony::refusal::{assert_refused, other_name};

    use super::*;
    use crate::change::reshare::testing::{ReshareFixture, now};
    use crate::terminal::ScriptedPrompter;

    #[test]
    fn a_signature_of_the_token_counts_only_under_the_manifests_node_key() {
        let room = ReshareFixture::new((2, 2), (2, 2));
        let hsm = SoftHsm::start();
        let init = InitInputs {
            plan: &room.plan,
            approved: &VerifiedApprovals::none(),
            purpose: InitPurpose::Initialise,
            hsm: &hsm.client(),
            state_dir: room.directory.path(),
            out_dir: room.directory.path(),
            tool: "dta test",
            officer: None,
        };
        let mut prompter = ScriptedPrompter::new(Vec::new(), now, |_, _| {});
        let mut ceremony = InitCeremony::new(init, &mut prompter);

        let on_token = ceremony.create_node_key(other_name()).unwrap();
        ceremony.sign(&on_token, b"a manifest").unwrap();

        let mut listed = room.old.chain.current().node_keys[0].clone();
        listed.node = other_name();
        assert_refused(
            ceremony.sign(&listed, b"a manifest"),
            "the token's signature * does not verify",
        );
    }
}
