//! The ceremony `init`: the I/O shell around [`Dealing`] and [`ManifestDraft`].
//!
//! The steps run in a fixed order, from the plan to the state directory. `state.db` is created last, in one
//! transaction, so no authority can start from an unfinished run. A failed run removes what it created and reports what
//! it could not remove. A killed run leaves things behind, and no later run overwrites them.

use std::collections::VecDeque;
use std::path::{Path, PathBuf};

use base::Hex;
use getrandom::SysRng;
use getrandom::rand_core::UnwrapErr;
use hsm::HsmClient;
use quorum::{
    AuthorityId, Epoch, HolderSignature, ManifestHash, Name, NodeKey, NodeSignature, SetId,
    SetKind, Threshold,
};
use state::{KHsm, SEAL_KEY_PREFIX, SealContext, SealingKey, StateDir, open_k_hsm, wrap_k_hsm};

use super::commit::{self, Commit};
use super::draft::{Dealing, DraftFacts, Founded, ManifestDraft};
use super::error::{InitError, InitFailure};
use super::leftovers::Leftovers;
use super::officer::FirstOfficer;
use super::papers::{Dealt, Present};
use super::prepare::Token;
use super::steps::{self, Step};
use crate::approval::Approved;
use crate::hand_over::NewCopy;
use crate::logbook::verifier_key;
use crate::plan::Plan;
use crate::room::{Desk, DeskError, Seat};
use crate::sharefile::ShareLabel;
use crate::transcript::StepRecord;

/// Whether a D-TA is to come of it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Purpose {
    /// A D-TA is founded on the token of the plan.
    Found,
    /// The same on a throw-away token that has the plan's label and another serial number.
    Rehearse,
    /// A D-TA that has lost its HSM goes on with the token of the plan.
    Recover,
}

/// What a ceremony is run with.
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
    /// The state directory to be made; missing or empty.
    pub state_dir: &'a Path,
    /// Where shares and public files go; made if missing.
    pub out_dir: &'a Path,
    /// The program and its version, for the transcript.
    pub tool: &'a str,
    /// The token's security officer, for a plan with an admin set.
    pub officer: Option<FirstOfficer<'a>>,
}

/// What came of it.
#[derive(Clone, Debug)]
pub struct Report {
    /// The D-TA: hash of its genesis manifest.
    pub authority_id: AuthorityId,
    /// The same as a manifest hash.
    pub manifest_hash: ManifestHash,
    /// The set that opens it.
    pub set_id: SetId,
    pub epoch: Epoch,
    /// M of N.
    pub threshold: Threshold,
    /// Every set that was dealt, this one first.
    pub sets: Vec<(SetKind, SetId)>,
    /// The node, whose name is the label of its key on the token.
    pub node: Name,
    /// The transcript's hash, as in the first entry of the audit log.
    pub transcript_hash: Hex<32>,
    /// The share files, in the order of the sets and their rosters.
    pub shares: Vec<PathBuf>,
    /// The same, with whose they are.
    pub dealt: Vec<Dealt>,
    /// `manifest.json`.
    pub manifest: PathBuf,
    /// `authority.vkey`.
    pub verifier_key: PathBuf,
    /// `transcript.json`.
    pub transcript: PathBuf,
}

/// The label on the token of the seal key of a set.
#[must_use]
pub fn seal_key_label(set_id: SetId, epoch: Epoch) -> Name {
    label(format!("{SEAL_KEY_PREFIX}{set_id}-{epoch}"))
}

/// The name of the node that a ceremony makes, which is also the label of its key on the token.
#[must_use]
pub fn node_name(set_id: SetId) -> Name {
    label(format!("dta-node-{set_id}"))
}

/// Runs the ceremony.
///
/// # Errors
/// [`InitFailure`]: why, and what is left behind.
pub fn run(init: Init<'_>, desk: &mut dyn Desk) -> Result<Report, InitFailure> {
    let mut ceremony = Ceremony::new(init, desk);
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
    pub(crate) desk: &'a mut dyn Desk,
    pub(super) steps: Vec<StepRecord>,
    pub(crate) leftovers: Leftovers,
}

impl<'a> Ceremony<'a> {
    pub(crate) fn new(init: Init<'a>, desk: &'a mut dyn Desk) -> Self {
        Self {
            init,
            desk,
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
        // What the authority will do at each unlock is done once now, with what was wrapped.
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
            created: self.desk.now(),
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

    /// The approvals must be of the very plan that is carried out.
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

    /// Each holder in turn: key opened, share written, read back, verified, manifest signed. Who is not ready comes after the others.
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
                Err(InitError::Desk(DeskError::Later)) => {
                    self.leftovers.remove_files(&paths)?;
                    waiting.push_back(at);
                    continue;
                }
                outcome => outcome?,
            }
            finished[at] = Some(paths.clone());
            // The transcript keeps the order of the plan, in whatever order people came.
            while let Some(files) = finished.get_mut(present.dealt.len()).and_then(Option::take) {
                let seat = seats[present.dealt.len()];
                self.done(Step::Share {
                    set: seat.set,
                    index: seat.index,
                });
                present.came(seat, files);
            }
            self.desk.thank(seats[at], &paths);
        }
        Ok(present)
    }

    /// Every copy is made of what its holder wants, under the PIN that the holder wants, and read back and confirmed.
    fn deal_to(
        &mut self,
        draft: &mut ManifestDraft,
        seat: Seat<'_>,
        paths: &mut Vec<PathBuf>,
    ) -> Result<(), InitError> {
        let key = self.desk.call(seat)?;
        let copies = self.init.plan.set(seat.set).map_or(1, |set| set.copies);
        for number in 1..=copies {
            let (share, recipient) = draft
                .share(seat.set, seat.index)
                .ok_or(InitError::NoSuchShare(seat.index))?;
            let medium = self.desk.medium(seat, number)?;
            let pin = self.desk.pin(seat, number)?;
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
            let read_back = copy.hand_over(paths, |printed| self.desk.read_page(seat, printed));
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

    /// The node signs the manifest, and the shares that were read back open the set.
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

    /// A directory as a screen shows it; those of a rehearsal have no name worth showing.
    pub(crate) fn shown(&self, path: &Path) -> String {
        match self.init.purpose {
            Purpose::Found | Purpose::Recover => path.display().to_string(),
            Purpose::Rehearse => "a directory that will be removed".to_owned(),
        }
    }

    /// A step is done: it goes into the transcript and onto the screen.
    pub(crate) fn done(&mut self, step: Step<'_>) {
        let planned = match self.init.purpose {
            Purpose::Found | Purpose::Rehearse => steps::sequence(self.init.plan),
            Purpose::Recover => steps::recovery_sequence(self.init.plan),
        };
        let expected = planned.get(self.steps.len()).map(Step::name);
        assert_eq!(
            expected,
            Some(step.name()),
            "the steps are those of `sequence`"
        );
        let total = u32::try_from(planned.len()).unwrap_or(u32::MAX);
        let number = u32::try_from(self.steps.len())
            .unwrap_or(u32::MAX)
            .saturating_add(1);
        let record = StepRecord {
            number,
            step: step.name().to_owned(),
            detail: step.line(self.init.plan),
            time: self.desk.now(),
        };
        self.desk.report(&record, total);
        self.steps.push(record);
    }
}

fn label(text: String) -> Name {
    text.parse()
        .expect("a prefix, a set id and an epoch are at most 64 plain characters")
}

/// A plan for a D-TA that exists founds none.
pub(crate) fn check_founding(plan: &Plan) -> Result<(), InitError> {
    if plan.succeeds.is_some() {
        return Err(InitError::PlanOfAReshare);
    }
    match plan.follows {
        Some(_) => Err(InitError::PlanOfAnAdminSet),
        None => Ok(()),
    }
}
