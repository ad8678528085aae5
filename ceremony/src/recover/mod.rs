//! `recover`: moves a D-TA that has lost its HSM to another, using only a backup and the domain set.
//!
//! It runs offline, in a fixed order. It reuses parts of the founding: preparing the token, the dry pass, and handing
//! out shares. The domain key exists only from when M holders have given their shares until everything in the backup is
//! opened and checked.
//!
//! `state.db` is created last, in one transaction, so no authority can start from an unfinished run. A failed run
//! removes what it created. A killed run leaves things behind, and no later run overwrites them. Recovery never changes
//! the backup, the old token or the old log.

pub(crate) mod command;
mod error;
mod lost_log;
mod pins;
mod script;
mod verify;

use std::path::{Path, PathBuf};

use audit::{Checkpoint, Event, TreeHead};
use base::{Hash, Hex};
use control::apart::keep_from_recovered;
use control::approval::Approved;
use control::hsms::node_labels;
use control::logbook::{audit_set, participant, verifier_key};
use control::plan::Plan;
use control::reshare::holder_who_approves;
use control::transcript::{Authorisation, RecoveryRecord, SignedTranscript};
use getrandom::SysRng;
use getrandom::rand_core::UnwrapErr;
use hsm::{HsmClient, HsmError};
use quorum::{
    AuthorityId, Collector, DomainSecretKey, Epoch, Holder, Manifest, ManifestChain, ManifestHash,
    Name, SetDescription, SetId, SetKind, Threshold,
};
use state::backup::Backup;
use state::{
    AnchorError, AnchorObject, KHsm, OpenedBackup, Recovery, SealContext, SealingKey, StateDir,
    open_k_hsm, wrap_k_hsm,
};

use self::lost_log::LostLog;
use crate::found::{Ceremony, Commit, Dealing, Dealt, Founded, Init, ManifestDraft, Purpose, Step};
use crate::keys::HolderSecrets;
use crate::terminal::{self, Prompter};

pub use self::error::{RecoverError, RecoverFailure};
pub use self::lost_log::LONGEST_NOTE;
pub use self::pins::{BadPins, LONGEST_PINS, Pin, Pins};
pub use verify::{RecoveryPapers, verify_recovery};

/// The inputs of a recovery.
#[derive(Clone, Copy, Debug)]
pub struct Recover<'a> {
    /// The checked plan. It names the new unlock set and the new token.
    pub plan: &'a Plan,
    /// The proof that the plan may be carried out.
    pub approved: &'a Approved,
    pub backup: &'a Backup,
    /// A witness's signed note: a checkpoint of the lost log that is later than the backup's.
    pub checkpoint: Option<&'a str>,
    /// A copy of the lost log, or what survives of it: the directory with `journal` and `checkpoint`. It is only read.
    pub log: Option<&'a Path>,
    /// Commitments that customers have pinned.
    pub pins: &'a Pins,
    /// A client of the private `dta hsm` process for the new token.
    pub hsm: &'a HsmClient,
    /// The state directory to create. It must be missing or empty.
    pub state_dir: &'a Path,
    /// The directory for shares and public files. Created if missing.
    pub out_dir: &'a Path,
    /// The program and its version, for the transcript.
    pub tool: &'a str,
}

/// The result of a recovery.
#[derive(Clone, Debug)]
pub struct Recovered {
    /// The authority id, which a recovery does not change.
    pub authority_id: AuthorityId,
    /// The new current manifest.
    pub manifest_hash: ManifestHash,
    /// The new unlock set.
    pub set_id: SetId,
    pub epoch: Epoch,
    /// M of N.
    pub threshold: Threshold,
    /// The new node, whose name is the label of its key on the token.
    pub node: Name,
    pub master_keys: usize,
    /// The domain holders who authorised the recovery.
    pub authorised: Vec<Name>,
    /// The last known checkpoint of the lost log.
    pub before: TreeHead,
    /// The transcript's hash, as in the first entry of the new audit log.
    pub transcript_hash: Hex<32>,
    /// The share files, in the order of the roster.
    pub shares: Vec<PathBuf>,
    /// The share files, by holder.
    pub dealt: Vec<Dealt>,
    /// `manifest.json`: the whole chain.
    pub manifest: PathBuf,
    /// `authority.vkey`: the new node key.
    pub verifier_key: PathBuf,
    /// `transcript.json`.
    pub transcript: PathBuf,
}

/// Runs the recovery.
///
/// # Errors
/// [`RecoverFailure`]: why, and what is left behind.
pub fn run(recover: Recover<'_>, prompter: &mut dyn Prompter) -> Result<Recovered, RecoverFailure> {
    let init = Init {
        plan: recover.plan,
        approved: recover.approved,
        purpose: Purpose::Recover,
        hsm: recover.hsm,
        state_dir: recover.state_dir,
        out_dir: recover.out_dir,
        tool: recover.tool,
        officer: None,
    };
    let mut run = Run {
        recover,
        ceremony: Ceremony::new(init, prompter),
    };
    match run.perform() {
        Ok(recovered) => Ok(recovered),
        Err(error) => {
            let aftermath = run.ceremony.leftovers.remove(recover.hsm);
            Err(RecoverFailure::new(error, aftermath))
        }
    }
}

struct Run<'a> {
    recover: Recover<'a>,
    ceremony: Ceremony<'a>,
}

/// M domain holders, without the domain key that their shares reconstruct.
struct Quorum {
    keys: Vec<HolderSecrets>,
    holders: Vec<Holder>,
}

impl Run<'_> {
    fn perform(&mut self) -> Result<Recovered, RecoverError> {
        let Recover { plan, backup, .. } = self.recover;
        check_plan(plan, backup.chain().current())?;
        keep_from_recovered(plan, backup).map_err(crate::admin::AdminError::from)?;
        self.ceremony.done(Step::Plan);
        self.ceremony.check_approvals()?;
        self.ceremony.prepare_directories()?;
        let log = LostLog::compare(backup, self.recover.checkpoint, self.recover.log)?;
        self.ceremony.done(Step::Backup {
            created: &backup.created(),
            generation: &backup.generation(),
            sha256: &Hex(backup.sha256()),
        });
        let info = self.ceremony.find_token()?;
        self.refuse_living_token(&info.serial)?;
        let (domain_key, quorum) = self.collect()?;
        let opened = self.open_backup(&domain_key)?;
        // The key is no longer needed, and handing out shares may take hours.
        drop(domain_key);
        self.compare(&opened, &log)?;
        let before = log.last;
        self.ceremony.dry_pass(&info)?;

        let (dealing, epoch) = self.deal()?;
        let set_id = dealing.set_id();
        let token = self.ceremony.make_keys((set_id, epoch), &info)?;
        self.ceremony.report_keys(&token);
        let set = SetKind::Unlock;
        self.ceremony.done(Step::Deal {
            set,
            set_id: &set_id,
        });
        let k_hsm = KHsm::random()?;
        let facts = self.ceremony.facts((&set_id, epoch), &token, &k_hsm);
        let mut draft = dealing.into_recovery(facts, backup.chain())?;
        let hash = draft.manifest().hash();
        self.ceremony.done(Step::Manifest { hash: &hash });
        let context = SealContext {
            authority: backup.chain().authority_id(),
            set_id,
            epoch,
        };
        let wrap = wrap_k_hsm(self.recover.hsm, &token.key, &context, &k_hsm)?;
        // Test the wrap now by opening it as the authority will at each unlock.
        let check = draft.manifest().check_value;
        let k_hsm = open_k_hsm(self.recover.hsm, &wrap, &context, &check)?;
        self.ceremony.done(Step::KHsm);

        let present = self.ceremony.hand_out(&mut draft)?;
        self.authorise(&mut draft, &quorum)?;
        let founded = self.ceremony.finish(draft, &token.node)?;
        self.ceremony.done(Step::OpenSet { set });
        self.ceremony.done(Step::Authorise {
            names: &names(&quorum.holders),
        });
        let k_quorum = founded.secret.k_quorum(&set_id);
        let key = SealingKey::derive(&k_hsm, &k_quorum, context)?;

        let record = self.record(&founded, &quorum, (&opened, &before));
        let transcript =
            self.ceremony
                .close_transcript(&founded, &token, (&present, Some(record)))?;
        let verifier = verifier_key(founded.chain.authority_id(), &token.node);
        let [manifest, verifier_file, transcript_file] =
            self.ceremony
                .publish(&founded, &transcript, &verifier.to_file())?;
        let commit = Commit {
            hsm: self.recover.hsm,
            state_dir: self.recover.state_dir,
            chain: &founded.chain,
            node: &token.node.node,
            verifier: &verifier,
            first_entry: self.first_entry(&founded.chain, &quorum, (&before, &transcript)),
        };
        let recovery = Recovery {
            backup,
            opened: &opened,
            manifest: founded.chain.manifests()[founded.chain.manifests().len() - 1].clone(),
            wraps: vec![wrap],
            sealing_key: &key,
        };
        let make_state = |path: &Path| StateDir::recover(path, recovery);
        commit.perform(&mut self.ceremony.leftovers, make_state)?;
        self.ceremony.done(Step::Commit {
            state: &self.recover.state_dir.display(),
        });
        Ok(Recovered {
            authority_id: founded.chain.authority_id(),
            manifest_hash: hash,
            set_id,
            epoch,
            threshold: plan.unlock.threshold,
            node: token.node.node,
            master_keys: opened.master_keys().count(),
            authorised: quorum
                .holders
                .into_iter()
                .map(|holder| holder.name)
                .collect(),
            before: before.head(),
            transcript_hash: transcript.hash(),
            shares: present.files(),
            dealt: present.dealt,
            manifest,
            verifier_key: verifier_file,
            transcript: transcript_file,
        })
    }

    /// Refuses a token that the D-TA started to use after the backup. Recovery would overwrite its anchor, and the real
    /// disk would then look rolled back. An interrupted recovery also leaves an anchor, but with its own epoch and
    /// without the node of an added HSM.
    fn refuse_living_token(&self, serial: &str) -> Result<(), RecoverError> {
        let (hsm, chain) = (self.recover.hsm, self.recover.backup.chain());
        let authority = chain.authority_id();
        let bytes = match hsm.get_data(&AnchorObject::label(&authority)) {
            Err(HsmError::KeyMissing { .. }) => return Ok(()),
            found => found?,
        };
        let compared = AnchorObject::decode(&bytes).and_then(|anchor| anchor.compare(chain));
        let epoch = match compared {
            Ok(_) => return Ok(()),
            Err(AnchorError::RolledBack { token, .. }) => token,
            Err(source) => {
                let serial = serial.to_owned();
                return Err(RecoverError::StrangeAnchor { serial, source });
            }
        };
        if epoch == chain.current().unlock.epoch() || self.was_added(serial)? {
            let serial = serial.to_owned();
            return Err(RecoverError::LaterToken { serial, epoch });
        }
        Ok(())
    }

    /// Whether the token has the node key of an HSM that was added to this D-TA.
    fn was_added(&self, serial: &str) -> Result<bool, HsmError> {
        let authority = self.recover.backup.chain().authority_id();
        let Ok(serial) = serial.parse() else {
            return Ok(false);
        };
        for label in node_labels(&authority, &serial) {
            match self.recover.hsm.find_node_key(&label) {
                Ok(_) => return Ok(true),
                Err(HsmError::KeyMissing { .. }) => {}
                Err(error) => return Err(error),
            }
        }
        Ok(false)
    }

    /// Collects M shares of the domain set. A wrong share is reported and discarded; the others are kept.
    fn collect(&mut self) -> Result<(DomainSecretKey, Quorum), RecoverError> {
        let chain = self.recover.backup.chain();
        let domain = chain.current().domain.as_ref();
        let domain = domain.ok_or(RecoverError::NoDomainSet)?;
        let mut collector =
            Collector::of_kind(chain, SetKind::Domain).ok_or(RecoverError::NoDomainSet)?;
        let keys = terminal::collect(self.ceremony.prompter, &mut collector)?;
        if !collector.is_complete() {
            return Err(RecoverError::TooFewShares {
                have: collector.have(),
                need: domain.set.threshold().m(),
            });
        }
        let key = collector.combine()?.domain_key(&domain.set.set_id());
        if key.public() != domain.public_key {
            return Err(RecoverError::OtherDomainKey);
        }
        let holders: Vec<_> = collector.accepted().cloned().collect();
        self.ceremony.done(Step::DomainKey {
            names: &names(&holders),
        });
        Ok((key, Quorum { keys, holders }))
    }

    fn open_backup(&mut self, key: &DomainSecretKey) -> Result<OpenedBackup, RecoverError> {
        let opened = self.recover.backup.open_with_domain(key)?;
        self.ceremony.done(Step::OpenBackup {
            keys: &opened.master_keys().count(),
        });
        Ok(opened)
    }

    /// Checks the opened keys against the commitments that customers have pinned.
    fn compare(&mut self, opened: &OpenedBackup, log: &LostLog) -> Result<(), RecoverError> {
        let Recover { pins, .. } = self.recover;
        let has = |pin: &Pin, served: bool| {
            let mut keys = opened.registry().master_keys();
            keys.any(|key| pin.is_of(key) && (key.is_served() || !served))
        };
        if let Some(pin) = pins.iter().find(|pin| !has(pin, false)) {
            return Err(RecoverError::UnknownPin(pin.clone()));
        }
        // Commitments are public, so anybody can forge the row of a retired key. One key whose secret was opened
        // vouches for the whole file, because the file's MAC depends on that secret.
        if !pins.is_empty() && !pins.iter().any(|pin| has(pin, true)) {
            return Err(RecoverError::RetiredPins);
        }
        let pinned = match pins.len() {
            0 => "no pins of customers".to_owned(),
            1 => "1 pin of a customer, which it has".to_owned(),
            several => format!("{several} pins of customers, all of which it has"),
        };
        self.ceremony.done(Step::Compare {
            with: &format!("{pinned}; {}", log.describe()),
        });
        Ok(())
    }

    fn deal(&self) -> Result<(Dealing, Epoch), RecoverError> {
        let current = self.recover.backup.chain().current();
        let epoch = current.unlock.epoch().next();
        let epoch = epoch.ok_or(RecoverError::LastEpoch)?;
        let rng = &mut UnwrapErr(SysRng);
        let dealing = Dealing::deal_anew(&self.recover.plan.unlock, epoch, rng);
        Ok((dealing, epoch))
    }

    fn authorise(&self, draft: &mut ManifestDraft, quorum: &Quorum) -> Result<(), RecoverError> {
        for key in &quorum.keys {
            draft.authorise(key)?;
        }
        Ok(())
    }

    fn record(
        &self,
        founded: &Founded,
        quorum: &Quorum,
        (opened, before): (&OpenedBackup, &Checkpoint),
    ) -> RecoveryRecord {
        let Recover { backup, pins, .. } = self.recover;
        let current = backup.chain().current();
        let count = |number: usize| u32::try_from(number).unwrap_or(u32::MAX);
        let authorisation = |holder: &Holder| Authorisation {
            index: holder.index,
            name: holder.name.clone(),
        };
        let confirmations = founded.confirmations.iter();
        RecoveryRecord {
            backup: Hex(backup.sha256()),
            generation: backup.generation(),
            master_keys: count(opened.master_keys().count()),
            pins: count(pins.len()),
            before: before.note().to_owned(),
            predecessor: current.hash(),
            domain_set: current
                .set(SetKind::Domain)
                .map_or(current.unlock.set_id(), quorum::SetDescription::set_id),
            authorised: quorum.holders.iter().map(authorisation).collect(),
            confirmations: confirmations.map(|(_, signed)| signed.clone()).collect(),
        }
    }

    fn first_entry(
        &self,
        chain: &ManifestChain,
        quorum: &Quorum,
        (before, transcript): (&Checkpoint, &SignedTranscript),
    ) -> Event {
        let (backup, manifest) = (self.recover.backup, chain.current());
        Event::CeremonyRecover {
            authority: Hash::from(*chain.authority_id().as_bytes()),
            name: manifest.authority.to_string(),
            set: audit_set(&manifest.unlock),
            holders: manifest.unlock.roster().iter().map(participant).collect(),
            domain: quorum.holders.iter().map(participant).collect(),
            manifest: Hex(*manifest.hash().as_bytes()),
            backup: Hex(backup.sha256()),
            generation: backup.generation() + 1,
            before: before.note().to_owned(),
            transcript: Hex(*transcript.hash().as_bytes()),
        }
    }
}

/// Checks that a plan recovers the D-TA with this manifest onto a different token. Returns the domain set that recovers
/// it.
///
/// # Errors
/// The first check that fails.
pub fn check_plan<'a>(
    plan: &Plan,
    current: &'a Manifest,
) -> Result<&'a SetDescription, RecoverError> {
    let hash = current.hash();
    match plan.succeeds {
        None => return Err(RecoverError::PlanOfAFounding),
        Some(planned) if planned != hash => {
            return Err(RecoverError::OtherManifest {
                plan: planned,
                backup: hash,
            });
        }
        Some(_) => {}
    }
    if plan.authority != current.authority {
        return Err(RecoverError::OtherAuthority {
            plan: plan.authority.clone(),
            backup: current.authority.clone(),
        });
    }
    if plan.domain.is_some() {
        return Err(RecoverError::NewDomainSet);
    }
    if let Some(both) = holder_who_approves(plan, current) {
        return Err(RecoverError::HolderApproves(both.to_owned()));
    }
    let domain = current
        .set(SetKind::Domain)
        .ok_or(RecoverError::NoDomainSet)?;
    plan.check_apart(SetKind::Unlock, (SetKind::Domain, domain))?;
    let serial = plan.token.serial.as_str();
    let mut keys = current.hsm_keys.iter();
    if keys.any(|key| key.hsm.as_str() == serial) {
        return Err(RecoverError::SameToken(serial.to_owned()));
    }
    Ok(domain)
}

/// "alice, bob"
fn names(holders: &[Holder]) -> String {
    let names: Vec<_> = holders.iter().map(|holder| holder.name.as_str()).collect();
    names.join(", ")
}
