//! `recover`: moves a D-TA that has lost its HSM to another, using only a backup and the recovery quorum.
//!
//! A recovery runs offline, in a fixed order. It reuses parts of the initial ceremony: preparing the token, the dry
//! pass, and handing out shares. The domain key exists only from when M holders have given their shares until
//! everything in the backup is decrypted and checked.
//!
//! The recovery holders sign the new manifest in the turn in which they give their shares. So the manifest is drafted
//! before they are called, with the keys on the token that it names. The transcript's order of steps is part of its format,
//! and has that work after the backup's checks. If a check fails, the keys and the signatures are thrown away.
//!
//! `state.db` is created last, in one transaction, so no authority can start from an unfinished run. A failed run
//! removes what it created. A killed run leaves things behind, and no later run overwrites them. Recovery never changes
//! the backup, the old token or the old log.

pub(crate) mod command;
mod lost_log;
mod pinned_commitments;
mod verify;

use std::path::{Path, PathBuf};

use audit::{AuditEvent, Checkpoint, LoggedPowers, TreeHead};
use base::error::{ErrorContext, refused};
use base::{Error, ExitKind, Hash, Hex, Result};
use getrandom::SysRng;
use getrandom::rand_core::UnwrapErr;
use hsm::{HsmClient, HsmError, HsmTokenInfo};
use operator_protocol::approval::VerifiedApprovals;
use operator_protocol::change::HOLDER_APPROVES_REMEDY;
use operator_protocol::change::hsms::node_labels;
use operator_protocol::change::reshare::{UnpinnedManifestFields, find_approving_holder};
use operator_protocol::log_names::{
    admin_set_of, audit_set, logged_approvers, logged_sets, participant, verifier_key,
};
use operator_protocol::plan::CeremonyPlan;
use operator_protocol::role_separation::{RoleSeparationError, check_recovery_plan};
use operator_protocol::transcript::{AuthorisingHolder, RecoveryRecord, SignedTranscript};
use quorum::{
    AuthorityId, DomainSecretKey, Epoch, Holder, HolderSet, Manifest, ManifestChain, ManifestHash,
    Name, SetId, SetKind, ShareCollector, Threshold,
};
use state::backup::StateBackup;
use state::{
    AnchorError, AnchorObject, DecryptedBackup, HsmSecret, SealContext, SealingKey, StateDir,
    StateRecovery, WrappedHsmSecret, wrap_k_hsm,
};

use self::lost_log::LostAuditLog;
use crate::failure::CeremonyFailure;
use crate::init::{
    self, DealtShareFiles, InitCeremony, InitInputs, InitPurpose, InitialisedDta, ManifestDraft,
    NewStateWriter, NewTokenKeys, RecoveryDealing, node_name, steps, verify_wrap,
    with_child_hsm_remedy,
};
use crate::terminal::{self, CeremonyPrompter};

pub use self::command::read_pins;
pub use self::lost_log::MAX_NOTE_LEN;
pub use self::pinned_commitments::{
    MAX_PINS_FILE_LEN, PinnedCommitment, PinnedCommitments, PinnedCommitmentsError,
};
pub use verify::{RecoveryDocuments, verify_recovery};

/// The inputs of a recovery.
#[derive(Clone, Copy, Debug)]
pub struct RecoveryInputs<'a> {
    /// The checked plan. It names the new unlock set and the new token.
    pub plan: &'a CeremonyPlan,
    /// The proof that the plan may be carried out.
    pub approved: &'a VerifiedApprovals,
    pub backup: &'a StateBackup,
    /// A witness's signed note: a checkpoint of the lost log that is later than the backup's.
    pub checkpoint: Option<&'a str>,
    /// A copy of the lost log, or what survives of it: the directory with `journal` and `checkpoint`. It is only read.
    pub log: Option<&'a Path>,
    /// Commitments that customers have pinned.
    pub pins: &'a PinnedCommitments,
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
pub struct RecoveryReport {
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
    /// The recovery holders who authorised the recovery.
    pub authorised: Vec<Name>,
    /// The last known checkpoint of the lost log.
    pub lost_log_head: TreeHead,
    /// The transcript's hash, as in the first entry of the new audit log.
    pub transcript_hash: Hex<32>,
    /// The share files, in the order of the roster.
    pub shares: Vec<PathBuf>,
    /// The share files, by holder.
    pub dealt: Vec<DealtShareFiles>,
    /// `manifest.json`: the whole chain.
    pub manifest: PathBuf,
    /// `authority.vkey`: the new node key.
    pub verifier_key: PathBuf,
    /// `transcript.json`.
    pub transcript: PathBuf,
}

/// Runs the recovery.
pub fn run(
    request: RecoveryInputs<'_>,
    prompter: &mut dyn CeremonyPrompter,
) -> Result<RecoveryReport, CeremonyFailure> {
    let init = InitInputs {
        plan: request.plan,
        approved: request.approved,
        purpose: InitPurpose::Recover,
        hsm: request.hsm,
        state_dir: request.state_dir,
        out_dir: request.out_dir,
        tool: request.tool,
        officer: None,
    };

    let mut run = RecoveryRun {
        request,
        ceremony: InitCeremony::new(init, prompter),
    };
    let outcome = run.perform().map_err(with_child_hsm_remedy);
    outcome.map_err(|error| run.ceremony.cleanup.roll_back(request.hsm, error))
}

struct RecoveryRun<'a> {
    request: RecoveryInputs<'a>,
    ceremony: InitCeremony<'a>,
}

/// The successor manifest, and the keys that it names.
struct RecoveryDraft {
    draft: ManifestDraft,
    token: NewTokenKeys,
    context: SealContext,
    wrap: WrappedHsmSecret,
    k_hsm: HsmSecret,
}

impl RecoveryRun<'_> {
    fn perform(&mut self) -> Result<RecoveryReport> {
        let RecoveryInputs { plan, backup, .. } = self.request;
        check_plan(plan, backup.chain().current())?;
        check_recovery_plan(plan, backup).with_exit(ExitKind::Refused)?;
        self.ceremony.record_step(steps::plan(plan));
        self.ceremony.check_approvals()?;

        self.ceremony.prepare_directories()?;
        let log = LostAuditLog::compare(backup, self.request.checkpoint, self.request.log)?;
        self.ceremony.record_step(steps::backup(
            backup.created(),
            backup.generation(),
            Hex(backup.sha256()),
        ));

        let info = self.ceremony.find_token()?;

        // A recovery overwrites the token's anchor, which would lock out a D-TA that still uses this token.
        ensure_token_not_in_use(self.request.hsm, backup.chain(), &info.serial)?;

        // Draft the manifest now, so that the recovery holders can sign it in their turns. Its steps are recorded later.
        let (mut drafted, deferred_steps) = self
            .ceremony
            .with_deferred_steps(|ceremony| draft_manifest(ceremony, backup, &info))?;
        self.print_key_labels(&drafted.token);

        let (domain_key, quorum) = self.collect_domain_key(&mut drafted.draft)?;
        let opened = self.open_backup(&domain_key)?;
        // The key is no longer needed, and handing out shares may take hours.
        drop(domain_key);

        // Whoever has the lost HSM can sign a forged backup, but its master keys would not match the customers' pins.
        self.verify_pins(&opened, &log)?;
        let before = log.last;
        for step in deferred_steps {
            self.ceremony.record_step(step);
        }

        let RecoveryDraft {
            mut draft,
            token,
            context,
            wrap,
            k_hsm,
        } = drafted;
        let set_id = context.set_id;
        let epoch = context.epoch;
        let hash = draft.manifest().hash();

        let present = self.ceremony.hand_out_shares(&mut draft)?;
        let initialised = self.ceremony.finish(draft, &token.node)?;
        self.ceremony
            .record_step(steps::open_set(plan, SetKind::Unlock));
        self.ceremony.record_step(steps::authorise(names(&quorum)));

        let k_quorum = initialised.secret.k_quorum(&set_id);
        let key = SealingKey::derive(&k_hsm, &k_quorum, context)?;

        let record = self.build_record(&initialised, &quorum, (&opened, &before));
        let transcript =
            self.ceremony
                .close_transcript(&initialised, &token, (&present, Some(record)))?;
        let verifier = verifier_key(initialised.chain.authority_id(), &token.node);
        let [manifest, verifier_file, transcript_file] =
            self.ceremony
                .publish(&initialised, &transcript, &verifier.to_file())?;

        let commit = NewStateWriter {
            hsm: self.request.hsm,
            state_dir: self.request.state_dir,
            chain: &initialised.chain,
            node: &token.node.node,
            verifier: &verifier,
            first_entry: self.first_entry(&initialised.chain, &quorum, (&before, &transcript)),
            plan,
            approved: self.request.approved,
            transcript: &transcript,
        };
        let recovery = StateRecovery {
            backup,
            decrypted: &opened,
            manifest: initialised.chain.manifests()[initialised.chain.manifests().len() - 1]
                .clone(),
            wraps: vec![wrap],
            sealing_key: &key,
        };
        let create_state = |path: &Path| StateDir::recover(path, recovery);
        commit.perform(&mut self.ceremony.cleanup, create_state)?;
        self.ceremony
            .record_step(steps::commit(plan, self.request.state_dir.display()));

        Ok(RecoveryReport {
            authority_id: initialised.chain.authority_id(),
            manifest_hash: hash,
            set_id,
            epoch,
            threshold: plan.unlock.threshold,
            node: token.node.node,
            master_keys: opened.master_keys().count(),
            authorised: quorum.into_iter().map(|holder| holder.name).collect(),
            lost_log_head: before.head(),
            transcript_hash: transcript.hash(),
            shares: present.files(),
            dealt: present.dealt,
            manifest,
            verifier_key: verifier_file,
            transcript: transcript_file,
        })
    }

    /// The steps that name the new keys are shown only after the recovery holders' turns, which may take hours.
    fn print_key_labels(&mut self, token: &NewTokenKeys) {
        self.ceremony.prompter.print_note(&format!(
            "The token now has the keys {} and {}. Write these labels down: if this command is killed, the keys stay \
             there.",
            token.key.key_label, token.node.node
        ));
    }

    /// M recovery holders give their shares and sign the draft. Returns their key, and who they are.
    fn collect_domain_key(
        &mut self,
        draft: &mut ManifestDraft,
    ) -> Result<(DomainSecretKey, Vec<Holder>)> {
        let chain = self.request.backup.chain();
        let domain = chain.current().domain.as_ref();
        let domain = domain.ok_or_else(no_domain_set)?;
        let mut collector =
            ShareCollector::for_kind(chain, SetKind::Domain).ok_or_else(no_domain_set)?;

        let asked = init::RecoveryAuthorisation {
            offer: &draft.offer()?.with_plan(self.request.plan),
            backup: self.request.backup,
            pins: self.request.pins.len(),
        };
        terminal::collect_shares(
            self.ceremony.prompter,
            &mut collector,
            &asked,
            |_, agreed| draft.authorise(agreed).with_exit(ExitKind::Refused),
        )?;
        if !collector.is_complete() {
            let have = collector.accepted_count();
            let need = domain.set.threshold().m();
            let message = format!("only {have} of the {need} recovery shares needed were entered");
            let remedy = "call more recovery holders; each brings their own share and key";
            return Err(refused(message).remedy_is(remedy));
        }

        let secret = collector
            .combine()
            .map_err(|error| refused("cannot combine the recovery shares").because(error))?;
        let key = secret.domain_key(&domain.set.set_id());
        if key.public() != domain.public_key {
            return Err(refused(
                "the key reconstructed from the recovery shares does not match the backup's manifest",
            ));
        }

        let holders: Vec<_> = collector.accepted().cloned().collect();
        self.ceremony
            .record_step(steps::domain_key(names(&holders)));
        Ok((key, holders))
    }

    fn open_backup(&mut self, key: &DomainSecretKey) -> Result<DecryptedBackup> {
        let opened = self
            .request
            .backup
            .decrypt_with_domain(key)
            .context("cannot decrypt the backup")?;
        self.ceremony
            .record_step(steps::open_backup(opened.master_keys().count()));
        Ok(opened)
    }

    /// Checks the opened keys against the commitments that customers have pinned.
    fn verify_pins(&mut self, opened: &DecryptedBackup, log: &LostAuditLog) -> Result {
        let RecoveryInputs { pins, .. } = self.request;
        let has = |pin: &PinnedCommitment, served: bool| {
            let mut keys = opened.registry().master_keys();
            keys.any(|key| pin.matches(key) && (key.is_served() || !served))
        };
        if let Some(pin) = pins.iter().find(|pin| !has(pin, false)) {
            let message = format!(
                "the backup has no master key {} with the commitment {} that a customer has pinned",
                pin.key,
                hex::encode(pin.commitment)
            );
            return Err(refused(message).remedy_is(
                "use a later backup, or find out why the customer pins a key that this D-TA did not have",
            ));
        }

        // Commitments are public, so anybody can forge the row of a retired key. One key whose secret was decrypted
        // authenticates the whole file, because the file's MAC depends on that secret.
        if !pins.is_empty() && !pins.iter().any(|pin| has(pin, true)) {
            let message = "every key that the customers have pinned is retired in the backup, so the backup contains none of \
                those keys' secrets";
            return Err(refused(message).remedy_is(
                "pass the customer.toml of a customer whose key is in use. If there is no such customer, this \
                 backup is forged or was made after the keys were retired",
            ));
        }

        self.ceremony
            .record_step(steps::compare(Some(pins.len()), log.describe()));
        Ok(())
    }

    fn build_record(
        &self,
        initialised: &InitialisedDta,
        quorum: &[Holder],
        (opened, before): (&DecryptedBackup, &Checkpoint),
    ) -> RecoveryRecord {
        let RecoveryInputs { backup, pins, .. } = self.request;
        let current = backup.chain().current();
        let count = |number: usize| u32::try_from(number).unwrap_or(u32::MAX);
        let authorisation = |holder: &Holder| AuthorisingHolder {
            index: holder.index,
            name: holder.name.clone(),
        };
        let confirmations = initialised.confirmations.iter();

        RecoveryRecord {
            backup: Hex(backup.sha256()),
            generation: backup.generation(),
            master_keys: count(opened.master_keys().count()),
            pins: count(pins.len()),
            before: before.note().to_owned(),
            predecessor: current.hash(),
            domain_set: current
                .set(SetKind::Domain)
                .map_or(current.unlock.set_id(), quorum::HolderSet::set_id),
            authorised: quorum.iter().map(authorisation).collect(),
            confirmations: confirmations.map(|(_, signed)| signed.clone()).collect(),
        }
    }

    fn first_entry(
        &self,
        chain: &ManifestChain,
        quorum: &[Holder],
        (before, transcript): (&Checkpoint, &SignedTranscript),
    ) -> AuditEvent {
        let backup = self.request.backup;
        let manifest = chain.current();
        AuditEvent::CeremonyRecover {
            authority: Hash::from(*chain.authority_id().as_bytes()),
            name: manifest.authority.to_string(),
            set: audit_set(&manifest.unlock),
            holders: manifest.unlock.roster().iter().map(participant).collect(),
            domain: quorum.iter().map(participant).collect(),
            manifest: Hex(*manifest.hash().as_bytes()),
            backup: Hex(backup.sha256()),
            generation: backup.generation() + 1,
            before: before.note().to_owned(),
            transcript: Hex(*transcript.hash().as_bytes()),
            powers: Some(Box::new(LoggedPowers {
                approvers: Some(logged_approvers(self.request.plan)),
                ..logged_sets(manifest, admin_set_of(backup))
            })),
        }
    }
}

/// Refuses a token that the D-TA started to use after the backup. Recovery would overwrite its anchor, and the real
/// disk would then look rolled back. An interrupted recovery also leaves an anchor, but with its own epoch and
/// without the node of an added HSM. Returns whether an earlier recovery, finished or not, has left its anchor.
fn ensure_token_not_in_use(hsm: &HsmClient, chain: &ManifestChain, serial: &str) -> Result<bool> {
    let authority = chain.authority_id();
    let bytes = match hsm.get_data(&AnchorObject::label(&authority)) {
        Err(HsmError::KeyMissing { .. }) => return Ok(false),
        found => found?,
    };

    let compared = AnchorObject::decode(&bytes).and_then(|anchor| anchor.compare(chain));
    let epoch = match compared {
        Ok(_) => return Ok(false),
        Err(AnchorError::RolledBack { token, .. }) => token,
        Err(error) => {
            let message =
                format!("token {serial} has an unusable rollback marker (anchor) for this D-TA");
            let remedy = "name another token in the plan, and find out who wrote that anchor";
            return Err(refused(message).because(error).remedy_is(remedy));
        }
    };

    // The backup does not list a token that was added after it, but that token can still decrypt the D-TA's state. Any
    // other later anchor is from an earlier recovery.
    if epoch == chain.current().unlock.epoch() || was_added(hsm, authority, serial)? {
        let message = format!(
            "token {serial} belongs to this D-TA: it records a manifest of epoch {epoch} that is not in the backup"
        );
        return Err(refused(message).remedy_is(
            "start the D-TA with that token, or restore onto it from a later backup. To abandon that token, \
             specify another token in the plan",
        ));
    }
    Ok(true)
}

/// Whether the token has the node key of an HSM that was added to this D-TA.
fn was_added(hsm: &HsmClient, authority: AuthorityId, serial: &str) -> Result<bool, HsmError> {
    let Ok(serial) = serial.parse() else {
        return Ok(false);
    };
    for label in node_labels(&authority, &serial) {
        match hsm.find_node_key(&label) {
            Ok(_) => return Ok(true),
            Err(HsmError::KeyMissing { .. }) => {}
            Err(error) => return Err(error),
        }
    }
    Ok(false)
}

/// Runs the dry pass, creates the keys on the token, deals the new unlock set, and drafts the manifest that names them.
fn draft_manifest(
    ceremony: &mut InitCeremony<'_>,
    backup: &StateBackup,
    info: &HsmTokenInfo,
) -> Result<RecoveryDraft> {
    let InitInputs { plan, hsm, .. } = ceremony.init;
    ceremony.dry_pass(info)?;

    // The set's id pins the node key, so that key comes first and cannot be named after the set.
    let rng = &mut UnwrapErr(SysRng);
    let node = ceremony.create_node_key(node_name(SetId::random(rng)))?;
    let dealing = RecoveryDealing::deal(plan, node.clone(), backup.chain(), rng)?;
    let set_id = dealing.set().set_id();
    let epoch = dealing.set().epoch();
    let token = NewTokenKeys {
        key: ceremony.create_seal_key(set_id, epoch, info)?,
        node,
        info: info.clone(),
    };
    ceremony.report_keys(&token);
    ceremony.record_step(steps::deal(plan, SetKind::Unlock, set_id));

    let k_hsm = HsmSecret::random().with_exit(ExitKind::Refused)?;
    let draft = dealing.into_draft(UnpinnedManifestFields {
        hsm_keys: vec![token.key.clone()],
        check_value: k_hsm.check_value(&set_id, epoch),
        created: ceremony.prompter.now(),
    });
    ceremony.record_step(steps::manifest(plan, draft.manifest().hash()));

    let context = SealContext {
        authority: backup.chain().authority_id(),
        set_id,
        epoch,
    };
    let wrap = wrap_k_hsm(hsm, &token.key, &context, &k_hsm)?;

    // Go on with the value that the token returns, so that no state is encrypted under a wrap that does not open.
    let k_hsm = verify_wrap(hsm, &wrap, &context, draft.manifest()).with_exit(ExitKind::Hsm)?;
    ceremony.record_step(steps::k_hsm());

    Ok(RecoveryDraft {
        draft,
        token,
        context,
        wrap,
        k_hsm,
    })
}

/// Checks that a plan recovers the D-TA with this manifest onto a different token. Returns the recovery quorum that recovers
/// it.
///
/// # Errors
/// The first check that fails.
pub fn check_plan<'a>(plan: &CeremonyPlan, current: &'a Manifest) -> Result<&'a HolderSet> {
    let hash = current.hash();

    // Approvals cover the plan, and `succeeds` ties it to one manifest. An old plan cannot be reused for another state.
    if plan.succeeds != Some(hash) {
        let message = match plan.succeeds {
            None => {
                "the plan has no `succeeds`, so it is for an initial key ceremony, not a recovery"
                    .to_owned()
            }
            Some(planned) => format!(
                "`succeeds` in the plan refers to manifest {planned}, but the backup's current manifest is {hash}"
            ),
        };
        return Err(refused(message).remedy_is(
            "set `succeeds` in the plan to the manifest hash that `dta backup inspect` shows, then have the plan \
             reviewed",
        ));
    }

    if plan.authority != current.authority {
        let message = format!(
            "the plan is for {}, but the backup is from {}",
            plan.authority, current.authority
        );
        return Err(refused(message).remedy_is("use a plan and a backup of the same D-TA"));
    }

    if plan.domain.is_some() {
        let message =
            "the plan has a [domain] table, but a recovery cannot change the recovery quorum";
        return Err(refused(message).remedy_is(
            "remove [domain] from the plan. To change the recovery quorum afterwards, run a reshare with [domain] in its plan",
        ));
    }

    // Approvers are a second check on the holders, so nobody is both unless the plan allows it.
    if let Some(both) = find_approving_holder(plan, current) {
        let message =
            format!("{both} is both an approver of this plan and a current holder in the backup");
        return Err(refused(message).remedy_is(HOLDER_APPROVES_REMEDY));
    }

    let domain = current.set(SetKind::Domain).ok_or_else(no_domain_set)?;

    // A person in both sets would count towards both quorums, which the plan must allow explicitly.
    plan.ensure_no_shared_holder(SetKind::Unlock, (SetKind::Domain, domain))
        .map_err(RoleSeparationError::from)?;

    let serial = plan.token.serial.as_str();
    let mut keys = current.hsm_keys.iter();
    if keys.any(|key| key.hsm.as_str() == serial) {
        let message = format!("the D-TA in the backup already uses token {serial}");
        return Err(refused(message).remedy_is(
            "if you still have that token, use `dta restore` without --new-hsm; otherwise name another token in \
             the plan. If a new token's serial number is all zeros, assign a unique serial number with \
             `token_serial` in hsm.toml",
        ));
    }
    Ok(domain)
}

pub fn no_domain_set() -> Error {
    refused(
        "the D-TA in the backup has no recovery quorum, so nobody can recover it without its HSM",
    )
    .remedy_is(
        "use `dta restore` without --new-hsm if you still have the HSM and the unlock shares",
    )
}

/// Joins the holders' names, as in "alice, bob".
fn names(holders: &[Holder]) -> String {
    let names: Vec<_> = holders.iter().map(|holder| holder.name.as_str()).collect();
    names.join(", ")
}
