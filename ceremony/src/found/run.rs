//! The ceremony `init`: the I/O shell around [`Dealing`] and [`ManifestDraft`].
//!
//! The steps run in a fixed order, from the plan to the state directory. `state.db` is created last, in one
//! transaction, so no authority can start from an unfinished run. A failed run removes what it created and reports what
//! it could not remove. A killed run leaves things behind, and no later run overwrites them.

use std::collections::VecDeque;
use std::path::{Path, PathBuf};

use base::Hex;
use control::approval::Approved;
use control::logbook::verifier_key;
use control::plan::Plan;
use control::transcript::StepRecord;
use getrandom::SysRng;
use getrandom::rand_core::UnwrapErr;
use hsm::HsmClient;
use quorum::{
    AuthorityId, Epoch, HolderSignature, ManifestHash, Name, NodeKey, NodeSignature, SetId,
    SetKind, Threshold,
};
use state::{KHsm, SealContext, SealingKey, StateDir, open_k_hsm, wrap_k_hsm};

use super::commit::{self, Commit};
use super::draft::{Dealing, DraftFacts, Founded, ManifestDraft};
use super::error::{InitError, InitFailure};
use super::leftovers::Leftovers;
use super::officer::FirstOfficer;
use super::outputs::{Dealt, Present};
use super::prepare::Token;
use super::steps::{self, Step};
use crate::keys::hand_over::NewCopy;
use crate::keys::sharefile::ShareLabel;
use crate::terminal::{Prompter, PrompterError, Seat};

/// What the ceremony is for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Purpose {
    /// Found a D-TA on the plan's token.
    Found,
    /// Rehearse a founding on a throw-away token with the plan's label and a different serial number.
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

/// The result of a founding.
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
}

/// The name of the node that a ceremony creates. It is also the label of the node key on the token.
#[must_use]
pub fn node_name(set_id: SetId) -> Name {
    label(format!("dta-node-{set_id}"))
}

/// Runs the ceremony.
///
/// # Errors
/// [`InitFailure`]: why, and what is left behind.
pub fn run(init: Init<'_>, prompter: &mut dyn Prompter) -> Result<Report, InitFailure> {
    let mut ceremony = Ceremony::new(init, prompter);
    match ceremony.perform() {
        Ok(report) => Ok(report),
        Err(error) => {
            let aftermath = ceremony.leftovers.remove(init.hsm);
            Err(InitFailure::new(error, aftermath))
        }
    }
}

pub(crate) struct Ceremony<'a> {
    pub(crate) init: Init<'a>,
    pub(crate) prompter: &'a mut dyn Prompter,
    pub(super) steps: Vec<StepRecord>,
    pub(crate) leftovers: Leftovers,
}

impl<'a> Ceremony<'a> {
    pub(crate) fn new(init: Init<'a>, prompter: &'a mut dyn Prompter) -> Self {
        Self {
            init,
            prompter,
            steps: Vec::new(),
            leftovers: Leftovers::default(),
        }
    }

    fn perform(&mut self) -> Result<Report, InitError> {
        let plan = self.init.plan;
        check_founding(plan)?;
        self.done(Step::Plan);
        self.check_approvals()?;
        self.prepare_directories()?;
        let info = self.find_token()?;
        self.check_so_pin()?;
        self.dry_pass(&info)?;
        let dealing = Dealing::deal(&plan.unlock, plan.further(), &mut UnwrapErr(SysRng));
        let set_id = dealing.set_id();
        let token = self.make_keys((set_id, Epoch::GENESIS), &info)?;
        self.report_keys(&token);
        let sets: Vec<_> = dealing.set_ids().collect();
        for (set, set_id) in &sets {
            let set = *set;
            self.done(Step::Deal { set, set_id });
        }

        let k_hsm = KHsm::random()?;
        let mut draft = self.draft(dealing, &token, &k_hsm)?;
        let context = SealContext::of_genesis(draft.manifest());
        let wrap = wrap_k_hsm(self.init.hsm, &token.key, &context, &k_hsm)?;
        // Test the wrap now by opening it as the authority will at each unlock.
        let k_hsm = open_k_hsm(
            self.init.hsm,
            &wrap,
            &context,
            &draft.manifest().check_value,
        )?;
        self.done(Step::KHsm);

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
            first_entry: commit::init_entry(&founded.chain, transcript.hash()),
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
        self.done(Step::Commit {
            state: &self.shown(self.init.state_dir),
        });
        self.set_so_pin(&founded, &token)
            .map_err(|source| InitError::SoPinPending(Box::new(source)))?;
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
        })
    }

    fn draft(
        &mut self,
        dealing: Dealing,
        token: &Token,
        k_hsm: &KHsm,
    ) -> Result<ManifestDraft, InitError> {
        let facts = self.facts((&dealing.set_id(), Epoch::GENESIS), token, k_hsm);
        let draft = dealing.into_genesis(facts)?;
        self.done(Step::Manifest {
            hash: &draft.manifest().hash(),
        });
        Ok(draft)
    }

    pub(crate) fn facts(
        &self,
        (set_id, epoch): (&SetId, Epoch),
        token: &Token,
        k_hsm: &KHsm,
    ) -> DraftFacts {
        DraftFacts {
            authority: self.init.plan.authority.clone(),
            hsm_key: token.key.clone(),
            node_key: token.node.clone(),
            check_value: k_hsm.check_value(set_id, epoch),
            suites: self.init.plan.suite_names(),
            created: self.prompter.now(),
        }
    }

    pub(crate) fn report_keys(&mut self, token: &Token) {
        self.done(Step::SealKey {
            label: &token.key.key_label,
        });
        self.done(Step::NodeKey {
            algorithm: &token.node.algorithm().as_str(),
            label: &token.node.node,
            public: &hex::encode(token.node.public_key()),
        });
    }

    /// Checks that the approvals are for exactly this plan.
    pub(crate) fn check_approvals(&mut self) -> Result<(), InitError> {
        let Some(approval) = &self.init.plan.approval else {
            return Ok(());
        };
        let names = match self.init.purpose {
            Purpose::Rehearse => format!("nobody yet, of {}", approval.approvers.len()),
            Purpose::Found | Purpose::Recover => self.init.approved.names_for(self.init.plan)?,
        };
        self.done(Step::Approvals { names: &names });
        Ok(())
    }

    /// For each holder in turn: opens the key, writes the share, reads it back, verifies it and signs the manifest.
    /// Holders who are not ready go last.
    pub(crate) fn hand_out(&mut self, draft: &mut ManifestDraft) -> Result<Present, InitError> {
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
        let mut waiting: VecDeque<_> = (0..seats.len()).collect();
        let mut finished = vec![None; seats.len()];
        let mut present = Present::default();
        while let Some(at) = waiting.pop_front() {
            let mut paths = Vec::new();
            match self.deal_to(draft, seats[at], &mut paths) {
                Err(InitError::Prompter(PrompterError::Later)) => {
                    self.leftovers.remove_files(&paths)?;
                    waiting.push_back(at);
                    continue;
                }
                outcome => outcome?,
            }
            finished[at] = Some(paths.clone());
            // The transcript lists holders in plan order, whatever order they came in.
            while let Some(files) = finished.get_mut(present.dealt.len()).and_then(Option::take) {
                let seat = seats[present.dealt.len()];
                self.done(Step::Share {
                    set: seat.set,
                    index: seat.index,
                });
                present.came(seat, files);
            }
            self.prompter.thank(seats[at], &paths);
        }
        Ok(present)
    }

    /// Writes, reads back and confirms every copy, in the form and with the PIN that the holder chooses.
    fn deal_to(
        &mut self,
        draft: &mut ManifestDraft,
        seat: Seat<'_>,
        paths: &mut Vec<PathBuf>,
    ) -> Result<(), InitError> {
        let key = self.prompter.call(seat)?;
        let copies = self.init.plan.set(seat.set).map_or(1, |set| set.copies);
        for number in 1..=copies {
            let (share, recipient) = draft
                .share(seat.set, seat.index)
                .ok_or(InitError::NoSuchShare(seat.index))?;
            let medium = self.prompter.medium(seat, number)?;
            let pin = self.prompter.pin(seat, number)?;
            let copy = NewCopy {
                share,
                number,
                medium,
                pin: pin.as_ref(),
                recipient,
                key: &key,
                directory: self.init.out_dir,
                label: &ShareLabel::new(&self.init.plan.authority, seat.set, &share.holder),
            };
            let before = paths.len();
            let read_back = copy.hand_over(paths, |printed| self.prompter.read_page(seat, printed));
            for path in &paths[before..] {
                self.leftovers.file(path);
            }
            let read_back = read_back.map_err(|error| InitError::of_copy(seat.index, error))?;
            draft.confirm((seat.set, seat.index), read_back, &key)?;
        }
        Ok(())
    }

    fn open_set(&mut self, draft: ManifestDraft, node: &NodeKey) -> Result<Founded, InitError> {
        let founded = self.finish(draft, node)?;
        for (set, _) in self.init.plan.sets() {
            self.done(Step::OpenSet { set });
        }
        Ok(founded)
    }

    /// Has the node sign the manifest, and opens the set from the shares that were read back.
    pub(crate) fn finish(
        &self,
        draft: ManifestDraft,
        node: &NodeKey,
    ) -> Result<Founded, InitError> {
        let signature = self.sign(node, &draft.manifest().signed_bytes())?;
        let signature = HolderSignature::from_bytes(signature);
        Ok(draft.finish(NodeSignature {
            node: node.node.clone(),
            signature,
        })?)
    }

    pub(crate) fn sign(&self, node: &NodeKey, bytes: &[u8]) -> Result<[u8; 64], InitError> {
        let signature = self.init.hsm.sign(node.node.as_str(), bytes)?;
        node.verify(bytes, &signature)
            .map_err(|_| InitError::NodeSignature)?;
        signature.try_into().map_err(|_| InitError::NodeSignature)
    }

    /// A directory's name for display. A rehearsal's temporary paths are not worth showing.
    pub(crate) fn shown(&self, path: &Path) -> String {
        match self.init.purpose {
            Purpose::Found | Purpose::Recover => path.display().to_string(),
            Purpose::Rehearse => "a directory that will be removed".to_owned(),
        }
    }

    /// Records a completed step in the transcript and shows it.
    pub(crate) fn done(&mut self, step: Step<'_>) {
        let planned = match self.init.purpose {
            Purpose::Found | Purpose::Rehearse => steps::sequence(self.init.plan),
            Purpose::Recover => steps::recovery_sequence(self.init.plan),
        };
        let expected = planned.get(self.steps.len()).map(Step::name);
        assert_eq!(
            expected,
            Some(step.name()),
            "steps must follow the order of `sequence`"
        );
        let total = u32::try_from(planned.len()).unwrap_or(u32::MAX);
        let number = u32::try_from(self.steps.len())
            .unwrap_or(u32::MAX)
            .saturating_add(1);
        let record = StepRecord {
            number,
            step: step.name().to_owned(),
            detail: step.line(self.init.plan),
            time: self.prompter.now(),
        };
        self.prompter.report(&record, total);
        self.steps.push(record);
    }
}

fn label(text: String) -> Name {
    text.parse()
        .expect("a prefix, a set id and an epoch are at most 64 plain characters")
}

/// Refuses a plan that is for an existing D-TA.
pub(crate) fn check_founding(plan: &Plan) -> Result<(), InitError> {
    if plan.succeeds.is_some() {
        return Err(InitError::PlanOfAReshare);
    }
    match plan.follows {
        Some(_) => Err(InitError::PlanOfAnAdminSet),
        None => Ok(()),
    }
}
