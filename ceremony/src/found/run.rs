//! The initial ceremony: the I/O shell around [`Dealing`] and [`ManifestDraft`].
//!
//! The steps run in a fixed order, from the plan to the state directory. `state.db` is created last, in one
//! transaction, so no authority can start from an unfinished run. A failed run removes what it created and reports what
//! it could not remove. A killed run leaves things behind, and no later run overwrites them.

use std::collections::VecDeque;
use std::path::{Path, PathBuf};

use base::error::{Context, conflict, failed};
use base::{Error, Exit, Hex, Result};
use getrandom::SysRng;
use getrandom::rand_core::UnwrapErr;
use hsm::{HsmClient, HsmError};
use operator_protocol::approval::Approved;
use operator_protocol::logbook::verifier_key;
use operator_protocol::plan::Plan;
use operator_protocol::steps::{Step, Steps};
use quorum::{
    AuthorityId, Epoch, HolderSignature, Manifest, ManifestHash, Name, NodeKey, NodeSignature,
    SetId, SetKind, ShareIndex, Threshold,
};
use state::{KHsm, SealContext, SealingKey, StateDir, Wrap, open_k_hsm, wrap_k_hsm};

use super::commit::{self, Commit, FirstOfficer};
use super::draft::{Dealing, DraftFacts, Founded, ManifestDraft};
use super::offer::Offer;
use super::outputs::{CANNOT_WRITE, Dealt, Present};
use super::prepare::Token;
use super::steps;
use crate::failure::{Failure, Leftovers};
use crate::keys::hand_over::{CANNOT_WRITE_SHARE, HandOverError, NewCopy, differs, not_read_back};
use crate::keys::sharefile::ShareLabel;
use crate::terminal::{Agreed, Prompter, PrompterError, Seat, forgive_no};
use crate::unlock::SeenFile;

/// What the ceremony is for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Purpose {
    /// Initialise a D-TA on the plan's token.
    Found,
    /// Rehearse the initial ceremony on a throw-away token with the plan's label and a different serial number.
    Rehearse,
    /// Move a D-TA that has lost its HSM to the plan's token.
    Recover,
}

/// The inputs of a ceremony.
#[derive(Clone, Copy, Debug)]
pub struct Init<'a> {
    /// The checked plan.
    pub plan: &'a Plan,
    /// The proof that the plan may be carried out.
    pub approved: &'a Approved,
    /// The ceremony, or a rehearsal of it.
    pub purpose: Purpose,
    /// A client of the private `dta hsm` process.
    pub hsm: &'a HsmClient,
    /// The state directory to create. It must be missing or empty.
    pub state_dir: &'a Path,
    /// The directory for shares and public files. Created if missing.
    pub out_dir: &'a Path,
    /// The program and its version, for the transcript.
    pub tool: &'a str,
    /// The token's security officer, for a plan with an admin set.
    pub officer: Option<FirstOfficer<'a>>,
}

/// The result of the initial ceremony.
#[derive(Clone, Debug)]
pub struct Report {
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
    pub dealt: Vec<Dealt>,
    /// `manifest.json`.
    pub manifest: PathBuf,
    /// `authority.vkey`.
    pub verifier_key: PathBuf,
    /// `transcript.json`.
    pub transcript: PathBuf,
    /// Every step, also those after the transcript was closed.
    pub steps: Steps,
}

/// The name of the node that a ceremony creates. It is also the label of the node key on the token.
#[must_use]
pub fn node_name(set_id: SetId) -> Name {
    label(format!("dta-node-{set_id}"))
}

/// Runs the ceremony.
pub fn run(init: Init<'_>, prompter: &mut dyn Prompter) -> Result<Report, Failure> {
    let mut ceremony = Ceremony::new(init, prompter);
    let outcome = ceremony.perform().map_err(of_own_process);
    outcome.map_err(|error| ceremony.leftovers.remove(init.hsm, error))
}

pub(crate) struct Ceremony<'a> {
    pub(crate) init: Init<'a>,
    pub(crate) prompter: &'a mut dyn Prompter,
    /// The steps to go through, as the script shows them.
    sequence: Vec<Step>,
    pub(super) steps: Steps,
    /// The steps that [`Ceremony::ahead`] holds back.
    early: Option<Vec<Step>>,
    pub(crate) leftovers: Leftovers,
}

impl<'a> Ceremony<'a> {
    pub(crate) fn new(init: Init<'a>, prompter: &'a mut dyn Prompter) -> Self {
        Self {
            init,
            prompter,
            sequence: match init.purpose {
                Purpose::Found | Purpose::Rehearse => steps::sequence(init.plan),
                Purpose::Recover => steps::recovery_sequence(init.plan),
            },
            steps: Steps::default(),
            early: None,
            leftovers: Leftovers::default(),
        }
    }

    fn perform(&mut self) -> Result<Report> {
        let plan = self.init.plan;
        check_founding(plan)?;
        self.done(steps::plan(plan));
        self.check_approvals()?;

        self.prepare_directories()?;
        let info = self.find_token()?;
        self.check_so_pin()?;
        self.dry_pass(&info)?;

        let dealing = Dealing::deal(&plan.unlock, plan.further(), &mut UnwrapErr(SysRng));
        let set_id = dealing.set_id();
        let token = self.make_keys(set_id, &info)?;
        self.report_keys(&token);
        let sets: Vec<_> = dealing.set_ids().collect();
        for (set, set_id) in &sets {
            self.done(steps::deal(plan, *set, set_id));
        }

        let k_hsm = KHsm::random()?;
        let mut draft = self.draft(dealing, &token, &k_hsm)?;
        let context = SealContext::of_genesis(draft.manifest());
        let wrap = wrap_k_hsm(self.init.hsm, &token.key, &context, &k_hsm)?;
        let k_hsm = reopen(self.init.hsm, &wrap, &context, draft.manifest())?;
        self.done(steps::k_hsm());

        let present = self.hand_out(&mut draft)?;
        let founded = self.open_set(draft, &token.node)?;
        let k_quorum = founded.secret.k_quorum(&set_id);
        let key = SealingKey::derive(&k_hsm, &k_quorum, context)?;

        let transcript = self.close_transcript(&founded, &token, (&present, None))?;
        let verifier = verifier_key(founded.chain.authority_id(), &token.node);
        let [manifest, verifier_key, transcript_file] =
            self.publish(&founded, &transcript, &verifier.to_file())?;

        let commit = Commit {
            hsm: self.init.hsm,
            state_dir: self.init.state_dir,
            chain: &founded.chain,
            node: &token.node.node,
            verifier: &verifier,
            first_entry: commit::first_entry(&founded.chain, transcript.hash()),
        };
        let genesis = state::Genesis {
            manifest: founded.chain.manifests()[0].clone(),
            wraps: vec![wrap],
            sealing_key: &key,
        };
        let make_state = |path: &Path| StateDir::create(path, genesis);
        commit.perform(&mut self.leftovers, make_state)?;

        // From here on, a D-TA depends on what was created.
        self.leftovers.keep_all();
        self.done(steps::commit(plan, self.shown(self.init.state_dir)));
        self.set_so_pin(&founded, &token).map_err(so_pin_pending)?;

        Ok(Report {
            authority_id: founded.chain.authority_id(),
            manifest_hash: founded.chain.current().hash(),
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

    fn draft(&mut self, dealing: Dealing, token: &Token, k_hsm: &KHsm) -> Result<ManifestDraft> {
        let facts = self.facts(&dealing.set_id(), token, k_hsm);
        let draft = dealing.into_genesis(facts)?;
        self.done(steps::manifest(self.init.plan, draft.manifest().hash()));
        Ok(draft)
    }

    pub(super) fn facts(&self, set_id: &SetId, token: &Token, k_hsm: &KHsm) -> DraftFacts {
        DraftFacts {
            authority: self.init.plan.authority.clone(),
            hsm_key: token.key.clone(),
            node_key: token.node.clone(),
            check_value: k_hsm.check_value(set_id, Epoch::GENESIS),
            suites: self.init.plan.suite_names(),
            created: self.prompter.now(),
        }
    }

    pub(crate) fn report_keys(&mut self, token: &Token) {
        let node = &token.node;
        self.done(steps::seal_key(self.init.plan, &token.key.key_label));
        self.done(steps::node_key(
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
            Purpose::Rehearse => format!("nobody yet, of {}", approval.approvers.len()),
            Purpose::Found | Purpose::Recover => self.init.approved.names_for(self.init.plan)?,
        };
        self.done(steps::approvals(self.init.plan, names));
        Ok(())
    }

    /// Gives each holder one turn, also a holder with shares of two sets. Holders who are not ready, or say no, go last.
    pub(crate) fn hand_out(&mut self, draft: &mut ManifestDraft) -> Result<Present> {
        let mut seats = Vec::new();
        for (kind, set) in self.init.plan.sets() {
            let places = set.threshold.indexes().zip(&set.holders);
            seats.extend(places.map(|(index, holder)| Seat {
                set: kind,
                index,
                threshold: set.threshold,
                holder,
            }));
        }

        let offer = draft.offer()?.following(self.init.plan);
        let is_of_same =
            |one: usize, other: usize| seats[one].holder.sign_key == seats[other].holder.sign_key;
        let is_first = |at: &usize| !(0..*at).any(|earlier| is_of_same(earlier, *at));
        let mut waiting: VecDeque<_> = (0..seats.len()).filter(is_first).collect();
        let mut finished = vec![None; seats.len()];
        let mut present = Present::default();

        while let Some(at) = waiting.pop_front() {
            let own: Vec<_> = (at..seats.len())
                .filter(|other| is_of_same(at, *other))
                .collect();
            let mut dealt: Vec<_> = own.iter().map(|at| (seats[*at], Vec::new())).collect();

            let outcome = self.give_turn(draft, &offer, &mut dealt);
            let paths: Vec<_> = dealt.iter().flat_map(|(_, files)| files.clone()).collect();
            match outcome {
                Err(error) if matches!(error.downcast_ref(), Some(PrompterError::Later)) => {
                    self.leftovers.remove_files(&paths).context(CANNOT_WRITE)?;
                    waiting.push_back(at);
                    continue;
                }
                outcome => outcome?,
            }

            for (at, (_, files)) in own.into_iter().zip(dealt) {
                finished[at] = Some(files);
            }

            // The transcript lists holders in plan order, whatever order they came in.
            while let Some(files) = finished.get_mut(present.dealt.len()).and_then(Option::take) {
                let seat = seats[present.dealt.len()];
                self.done(steps::share(
                    self.init.plan,
                    seat.set,
                    seat.index,
                    &seat.holder.name,
                ));
                present.came(seat, files);
            }
            self.prompter.thank(seats[at], &paths);
        }
        Ok(present)
    }

    /// One holder decrypts their key, agrees to the manifest, and takes the share of each of these slots. Each slot
    /// gets the paths of its copies.
    fn give_turn(
        &mut self,
        draft: &mut ManifestDraft,
        offer: &Offer,
        seats: &mut [(Seat<'_>, Vec<PathBuf>)],
    ) -> Result {
        let key = self.prompter.call(seats[0].0)?;
        let agreed = forgive_no(&key, self.prompter.turn().take(&key, offer))?;
        let agreed = agreed.ok_or(PrompterError::Later)?;

        for (at, (seat, paths)) in seats.iter_mut().enumerate() {
            if at > 0 {
                self.prompter.go_on_to(*seat);
            }
            self.deal_to(draft, (*seat, &agreed), paths)?;
        }
        Ok(())
    }

    /// Writes, reads back and confirms every copy, in the form and with the PIN that the holder chooses.
    fn deal_to(
        &mut self,
        draft: &mut ManifestDraft,
        (seat, agreed): (Seat<'_>, &Agreed<'_, Offer>),
        paths: &mut Vec<PathBuf>,
    ) -> Result {
        let copies = self.init.plan.set(seat.set).map_or(1, |set| set.copies);
        for number in 1..=copies {
            let (share, recipient) = draft
                .share(seat.set, seat.index)
                .ok_or_else(|| no_such_share(seat.index))?;
            remember_successor(agreed.key().file(), share.genesis, draft.manifest())?;

            let medium = self.prompter.medium(seat, number)?;
            let pin = self.prompter.pin(seat, number)?;
            let copy = NewCopy {
                share,
                number,
                medium,
                pin: pin.as_ref(),
                recipient,
                key: agreed.key(),
                directory: self.init.out_dir,
                label: &ShareLabel::new(&self.init.plan.authority, seat.set, &share.holder),
            };

            // Record the files for cleanup even if the hand-over fails.
            let before = paths.len();
            let read_back = copy.hand_over(paths, |printed| self.prompter.read_page(seat, printed));
            for path in &paths[before..] {
                self.leftovers.file(path);
            }

            let read_back = read_back.map_err(|error| not_handed_over(seat.index, error))?;
            draft.confirm((seat.set, seat.index), read_back, agreed)?;
        }
        Ok(())
    }

    fn open_set(&mut self, draft: ManifestDraft, node: &NodeKey) -> Result<Founded> {
        let founded = self.finish(draft, node)?;
        for (set, _) in self.init.plan.sets() {
            self.done(steps::open_set(self.init.plan, set));
        }
        Ok(founded)
    }

    /// Has the node sign the manifest, and opens the set from the shares that were read back.
    pub(crate) fn finish(&self, draft: ManifestDraft, node: &NodeKey) -> Result<Founded> {
        let signature = self.sign(node, &draft.manifest().signed_bytes())?;
        let signature = HolderSignature::from_bytes(signature);
        draft.finish(NodeSignature {
            node: node.node.clone(),
            signature,
        })
    }

    pub(crate) fn sign(&self, node: &NodeKey, bytes: &[u8]) -> Result<[u8; 64]> {
        let signature = self.init.hsm.sign(node.node.as_str(), bytes)?;
        let invalid = || failed("the token's signature with the node key does not verify");
        node.verify(bytes, &signature).map_err(|_| invalid())?;
        signature.try_into().map_err(|_| invalid())
    }

    /// A directory's name for display. A rehearsal's temporary paths are not worth showing.
    pub(crate) fn shown(&self, path: &Path) -> String {
        match self.init.purpose {
            Purpose::Found | Purpose::Recover => path.display().to_string(),
            Purpose::Rehearse => "a directory that will be removed".to_owned(),
        }
    }

    /// Does work before its place in the transcript, whose order of steps is fixed. Returns the steps of that work, and
    /// the caller records them in their place.
    pub(crate) fn ahead<T>(
        &mut self,
        work: impl FnOnce(&mut Self) -> Result<T>,
    ) -> Result<(T, Vec<Step>)> {
        self.early = Some(Vec::new());
        let outcome = work(self);
        let steps = self.early.take().unwrap_or_default();
        Ok((outcome?, steps))
    }

    /// Records a completed step in the transcript and shows it.
    pub(crate) fn done(&mut self, step: Step) {
        if let Some(early) = &mut self.early {
            return early.push(step);
        }

        let next = self.sequence.get(self.steps.records().len());
        assert_eq!(
            next.map(|next| next.name),
            Some(step.name),
            "steps must follow the order of `sequence`"
        );

        let total = u32::try_from(self.sequence.len()).unwrap_or(u32::MAX);
        let record = self.steps.note(step, self.prompter.now());
        self.prompter.report(record, total);
    }
}

fn label(text: String) -> Name {
    text.parse()
        .expect("a prefix, a set id and an epoch are at most 64 plain characters")
}

/// Refuses a plan that is for an existing D-TA.
pub(super) fn check_founding(plan: &Plan) -> Result {
    if plan.succeeds.is_some() {
        let message = "the plan has `succeeds`, so it is for an existing D-TA";
        return Err(conflict(message).remedy_is(
            "run `dta ceremony reshare` or `dta restore --new-hsm`; only a founding can be rehearsed",
        ));
    }

    if plan.follows.is_some() {
        let message = "the plan has `follows`, so it is for the admin set of an existing D-TA";
        return Err(conflict(message).remedy_is(
            "run `dta ceremony admin renew --plan`, or remove `follows` to found another D-TA",
        ));
    }
    Ok(())
}

/// Tests a wrap by opening it as the authority will at each unlock.
pub(crate) fn reopen(
    hsm: &HsmClient,
    wrap: &Wrap,
    context: &SealContext,
    manifest: &Manifest,
) -> Result<KHsm> {
    open_k_hsm(hsm, wrap, context, &manifest.check_value)
        .context("cannot reopen the HSM's half of the lock")
        .with_exit(Exit::Failed)
}

/// Replaces the remedy for an HSM process that is not running. The command started that process itself, so the usual
/// advice to start it does not help.
pub(crate) fn of_own_process(error: Error) -> Error {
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
        let memory = SeenFile::of(key_file, None);
        let remembered = memory.load().and_then(|mut seen| {
            seen.remember_dealt(authority, manifest);
            memory.save(&seen)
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

fn not_handed_over(index: ShareIndex, error: HandOverError<PrompterError>) -> Error {
    match error {
        HandOverError::Write(error) => Error::from(error).context(CANNOT_WRITE_SHARE),
        HandOverError::ReadBack(error) => not_read_back(index, error),
        HandOverError::Differs(_) => {
            differs(index).remedy_is("check the medium that the shares are written to")
        }
        HandOverError::Paper(error) => {
            Error::from(error).context(format!("cannot put share {index} on paper"))
        }
        HandOverError::NotRead(error) => error.into(),
    }
}

fn so_pin_pending(error: Error) -> Error {
    let message = "the D-TA exists and all its shares are valid, but the token's SO PIN was not handed over to the \
                   admin set";
    error.context(message).remedy_is(
        "do not run the ceremony again: run dta ceremony admin finish with M admin shares and the same SO PIN",
    )
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use hsm::harness::SoftHsm;
    use test_ceremony::refusal::{assert_refused, other};

    use super::*;
    use crate::change::reshare::testroom::{Room, now};
    use crate::terminal::KeysAtHand;

    #[test]
    fn a_signature_of_the_token_counts_only_under_the_manifests_node_key() {
        let room = Room::new((2, 2), (2, 2));
        let hsm = SoftHsm::start();
        let init = Init {
            plan: &room.plan,
            approved: &Approved::by_nobody(),
            purpose: Purpose::Found,
            hsm: &hsm.client(),
            state_dir: room.directory.path(),
            out_dir: room.directory.path(),
            tool: "dta test",
            officer: None,
        };
        let mut prompter = KeysAtHand::new(Vec::new(), now, |_, _| {});
        let mut ceremony = Ceremony::new(init, &mut prompter);

        let on_token = ceremony.make_node_key(other()).unwrap();
        ceremony.sign(&on_token, b"a manifest").unwrap();

        let mut listed = room.old.chain.current().node_keys[0].clone();
        listed.node = other();
        assert_refused(
            ceremony.sign(&listed, b"a manifest"),
            "the token's signature * does not verify",
        );
    }
}
