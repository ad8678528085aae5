//! `restore`: rebuilds the state directory when the disk is lost but the HSM, the unlock set and a backup remain.
//!
//! It continues the surviving audit log. If that is lost too, it starts a new log whose first entry says so. A
//! `restored` entry records which generation is valid from now on, and the node key signs a checkpoint over it.
//! `state.db` is created last, in one step, so no authority can start from an unfinished run. The original log is not
//! changed, and the token only if the restore undoes a change of HSMs or a reshare.
//! An anchor directory is written only if it has no checkpoint of a log that goes on.

pub(crate) mod command;
mod key_history;
mod log_records;
pub(crate) mod steps;

use std::ops::ControlFlow;
use std::path::{Path, PathBuf};

use audit::files::anchor_path;
use audit::{
    AppendError, AuditEvent, AuditLog, Checkpoint, CheckpointError, EventName, LogOptions,
    LoggedPowers, OpenLogError, TreeHead, VerifierKey,
};
use auditor::{EntryFilter, LogVerifyOptions, anchored_checkpoint, copy_log};
use base::error::{ErrorContext, conflict, failed, refused};
use base::files::low_level::{self, NewFileOwner};
use base::{Error, Hex, Result};
use hsm::{HsmClient, HsmError};
use operator_protocol::change::KeyHistoryFile;
use operator_protocol::change::hsms::node_on_hsm;
use operator_protocol::log_names::{
    AUDIT_DIR, admin_set_of, audit_set, check_hsm_checkpoint, logged_sets, verifier_for_all_nodes,
};
use operator_protocol::steps::CeremonyStep;
use quorum::{Epoch, HsmKey, Manifest, ManifestChain, Name, NodeKey};
use state::backup::{ManifestKeys, StateBackup};
use state::{
    AnchorError, AnchorObject, SealContext, StateDir, checkpoint_label, compare_anchor,
    unwrap_k_hsm,
};

pub use self::key_history::{history_remedy, outdated_history_error, read_history};
pub use self::log_records::LogRecords;
use crate::failure::{CeremonyFailure, CleanupList};

const NOT_VERIFIED: &str = "the audit log does not verify";
const CHECK_TOKEN: &str = "check that hsm.toml points to this D-TA's token";
const FIND_LOG: &str = "this machine may have been replaced: if the D-TA now runs on another machine, do not restore it here. Otherwise \
    find the newest copy of the log; if it is lost, pass `--log-is-lost`";
/// What holders do before they answer under a manifest that is older than one which they have seen.
pub const MOVE_CHECKPOINT_FILES: &str =
    "must first move their checkpoint files (NAME.holder.seen*) aside";
// A failed restore removes what it created, so the log's advice for an authority's operator does not apply.
const FIX_HSM: &str = "fix the HSM, then run this command again";
const FIX_DISK: &str = "fix the disk that holds the state directory, then run this command again";

/// The inputs of a restore.
#[derive(Clone, Copy, Debug)]
pub struct RestoreInputs<'a> {
    pub backup: &'a StateBackup,
    /// From [`read_history`]. The restored D-TA then has its manifests, and not the backup's.
    pub history: Option<&'a KeyHistoryFile>,
    /// A client of the private `dta hsm` process.
    pub hsm: &'a HsmClient,
    /// Clients of the running `dta hsm` processes of the D-TA's other HSMs.
    pub spares: &'a [HsmClient],
    /// The state directory to create. It must be missing or empty.
    pub state_dir: &'a Path,
    /// Whether the audit log survived.
    pub log: AuditLogSurvival<'a>,
    /// The directory with the copy of the log's last checkpoint.
    pub anchor_dir: Option<&'a Path>,
    /// Whether to accept losing changes that the log or the token shows, and the backup lacks.
    pub later_changes: LaterChangesPolicy,
}

/// Whether the audit log survived.
#[derive(Clone, Copy, Debug)]
pub enum AuditLogSurvival<'a> {
    /// The log is in this directory.
    Survives(&'a Path),
    /// The log was lost with the disk.
    Lost,
    /// The log was lost with the disk, but this directory has a copy that reaches the backup.
    CopySurvives(&'a Path),
}

/// What to do about changes made after the backup.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LaterChangesPolicy {
    /// Refuse to restore if there are any.
    Keep,
    Discard,
}

/// The result of a restore.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RestoreReport {
    /// The registry's generation.
    pub generation: u64,
    /// The lost changes, one per line, oldest first.
    pub lost: Vec<String>,
    /// The last known checkpoint of the log, if the log was lost.
    pub lost_log_head: Option<TreeHead>,
    /// The change of the manifest that came after the backup.
    pub undone: Option<UndoneChange>,
}

/// A change of the manifest that the HSM records, and that the operator gives up.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum UndoneChange {
    /// An HSM was added or removed.
    Hsms,
    /// The reshare to this epoch has not destroyed the previous seal key on this token.
    Reshare(Epoch),
}

/// Runs the restore, and calls `report` after each step.
pub fn run(
    request: RestoreInputs<'_>,
    report: &mut dyn FnMut(CeremonyStep),
) -> Result<RestoreReport, CeremonyFailure> {
    let keys = match request.history {
        Some(file) => key_history::open(file, request.backup, request.hsm)
            .map_err(|error| CleanupList::default().roll_back(request.hsm, error))?,
        None => request.backup.manifest_keys(),
    };
    let mut run = RestoreRun {
        request,
        keys: &keys,
        cleanup: CleanupList::default(),
        undone: None,
    };
    let outcome = run.perform(report);
    outcome.map_err(|error| run.cleanup.roll_back(request.hsm, error))
}

struct RestoreRun<'a> {
    request: RestoreInputs<'a>,
    keys: &'a ManifestKeys,
    cleanup: CleanupList,
    undone: Option<UndoneChange>,
}

/// What the `restored` entry records about the earlier log.
#[derive(Default)]
struct EarlierLog {
    /// How many entries the log had when the backup was made.
    since: Option<u64>,
    /// The log's last generation, if the backup lacks changes.
    lost: Option<u64>,
    /// The log's last checkpoint, if the log is lost.
    note: Option<String>,
    /// What the new entry takes over from that log.
    records: LogRecords,
}

/// The node whose token is connected.
struct SigningNode<'a> {
    node: &'a Name,
    /// This node's key first, then the other nodes' keys.
    verifier: VerifierKey,
}

impl<'a> RestoreRun<'a> {
    fn perform(&mut self, done: &mut dyn FnMut(CeremonyStep)) -> Result<RestoreReport> {
        let RestoreInputs {
            backup, state_dir, ..
        } = self.request;
        let chain = &self.keys.chain;
        let at_backup = backup_checkpoint(backup)?;
        let authority = &chain.current().authority;
        done(steps::backup(authority, backup.created(), backup.node()));

        ensure_empty(state_dir)?;
        self.cleanup
            .create_directory(state_dir)
            .context("cannot create a directory")?;
        done(steps::directory(state_dir.display()));

        // Check the token before the log is written, so that no restore is recorded for a state
        // that this HSM cannot unlock.
        let (key, node) = check_token(self.request.hsm, chain.current())?;
        self.undone = self.check_anchor(chain, key)?;
        let reshared_spares = self.check_spare_anchors(chain)?;
        self.check_node_key(node)?;
        done(steps::token(
            &key.token_label,
            &key.hsm,
            self.undone.is_some(),
        ));
        self.check_wrap(key)?;
        done(steps::seal_key(&key.key_label));

        let signer = SigningNode {
            node: &node.node,
            // All nodes share one log, whichever of them made the backup or ran since.
            verifier: verifier_for_all_nodes(chain, node),
        };
        let (restored, step) = self.install_log(&signer, at_backup)?;
        done(step);

        // No authority would start from a manifest that is older than the token's anchor.
        let label = AnchorObject::label(&chain.authority_id());
        let anchor = AnchorObject::from_chain(chain).encode();
        let in_use = self.undone.map(|_| self.request.hsm);
        for hsm in reshared_spares.into_iter().chain(in_use) {
            hsm.put_data(&label, &anchor)?;
        }

        self.write_state()?;
        done(steps::done(state_dir.display(), restored.generation));
        Ok(restored)
    }

    /// Refuses a token that records a later manifest, unless that change can be undone and the operator accepts it.
    fn check_anchor(&self, chain: &ManifestChain, key: &HsmKey) -> Result<Option<UndoneChange>> {
        let hsm = self.request.hsm;
        match compare_anchor(hsm, chain, key)? {
            Ok(_) => Ok(None),
            Err(AnchorError::RolledBack { token, disk }) => {
                self.accept_undoing(hsm, key, disk, token).map(Some)
            }
            Err(error) => Err(error.into()),
        }
    }

    /// Refuses a backup that is older than the anchor on a spare HSM, because no authority would start from it. Returns
    /// the spares on which a reshare is undone.
    fn check_spare_anchors(&mut self, chain: &ManifestChain) -> Result<Vec<&'a HsmClient>> {
        let mut reshared = Vec::new();
        for (key, spare) in self.reachable_spares() {
            // A damaged anchor proves nothing.
            let Ok(Err(AnchorError::RolledBack { token, disk })) =
                compare_anchor(spare, chain, key)
            else {
                continue;
            };

            let undone = self.accept_undoing(spare, key, disk, token);
            let undone = undone.map_err(|error| error.context(behind_spare(key)))?;
            // An undone change of HSMs ends with `dta hsm reclaim`, because that spare may be the removed one.
            if undone != UndoneChange::Hsms {
                self.undone = Some(undone);
                reshared.push(spare);
            }
        }
        Ok(reshared)
    }

    /// Decides about a token whose anchor is of the epoch `token`, and names a manifest that the backup lacks.
    fn accept_undoing(
        &self,
        hsm: &HsmClient,
        key: &HsmKey,
        backup: Epoch,
        token: Epoch,
    ) -> Result<UndoneChange> {
        // Within one epoch only the HSMs have changed.
        let change = if token == backup {
            UndoneChange::Hsms
        } else if hsm.seal_key_exists(key.key_label.as_str())? {
            UndoneChange::Reshare(token)
        } else {
            return Err(destroyed_key_error(self.keys.chain.current(), token));
        };

        match self.request.later_changes {
            LaterChangesPolicy::Discard => Ok(change),
            LaterChangesPolicy::Keep => Err(outdated_backup_error(backup, change)),
        }
    }

    /// Refuses a log that is older than the checkpoint on a spare HSM. The snapshot of a machine has its configuration
    /// too, so the D-TA may have used that HSM since.
    fn check_spare_checkpoints(&self, log: &AuditLog) -> Result {
        let chain = &self.keys.chain;
        let label = checkpoint_label(&chain.authority_id());
        for (key, spare) in self.reachable_spares() {
            if let Ok(stored) = spare.get_data(&label) {
                check_hsm_checkpoint(log, chain, &stored)
                    .map_err(|error| install_error(error).context(behind_spare(key)))?;
            }
        }
        Ok(())
    }

    /// The spare HSMs that answer, each with its seal key. An unreachable one must not block a restore, and the
    /// authority compares it when it is back.
    fn reachable_spares(&self) -> impl Iterator<Item = (&'a HsmKey, &'a HsmClient)> + use<'a> {
        let keys = &self.keys.chain.current().hsm_keys;
        self.request.spares.iter().filter_map(move |spare| {
            let token = spare.refresh().and_then(|()| spare.token_info()).ok()?;
            let key = keys.iter().find(|key| key.hsm.as_str() == token.serial)?;
            Some((key, spare))
        })
    }

    fn check_node_key(&self, node: &NodeKey) -> Result {
        if self
            .request
            .hsm
            .find_node_key(node.node.as_str())?
            .public_key
            == node.public_key()
        {
            return Ok(());
        }

        let message = format!(
            "the token's key {} is not the node key listed in the backup's manifest",
            node.node
        );
        Err(refused(message).remedy_is(CHECK_TOKEN))
    }

    /// Tests the wrap by opening it as every unlock will.
    fn check_wrap(&self, key: &HsmKey) -> Result {
        let ManifestKeys { chain, wraps, .. } = self.keys;
        let wrap = wraps
            .iter()
            .find(|wrap| wrap.key == *key)
            .expect("a backup has a wrap for each HSM key of its manifest");

        let check = &chain.current().check_value;
        unwrap_k_hsm(
            self.request.hsm,
            wrap,
            &SealContext::from_chain(chain),
            check,
        )
        .map(drop)
        .context("cannot unwrap the HSM's half of the state encryption key")
    }

    fn write_state(&mut self) -> Result {
        let RestoreInputs {
            backup, state_dir, ..
        } = self.request;
        let created = StateDir::restore(state_dir, backup, self.keys).inspect_err(|error| {
            // After a conflict, the existing files are not ours to clean up.
            if !error.is_conflict() {
                self.cleanup.add_state_files(state_dir);
            }
        });
        created
            .map(drop)
            .context("cannot create the state directory")
    }

    /// Puts the log in the state directory and records the restore in it.
    fn install_log(
        &mut self,
        signer: &SigningNode<'_>,
        at_backup: Checkpoint,
    ) -> Result<(RestoreReport, CeremonyStep)> {
        let directory = self.request.state_dir.join(AUDIT_DIR);
        let anchored = match self.request.anchor_dir {
            Some(anchor) => anchored_checkpoint(anchor, &signer.verifier).map_err(install_error)?,
            None => None,
        };

        match self.request.log {
            AuditLogSurvival::Survives(from) => {
                self.continue_log(from, &directory, signer, at_backup, anchored)
            }
            AuditLogSurvival::Lost => {
                let records = LogRecords::default();
                self.start_new_log(&directory, signer, at_backup, anchored, records)
            }
            AuditLogSurvival::CopySurvives(copy) => {
                // The copy may be as old as the backup, whose HSM may have been removed since.
                let (backup, chain) = (self.request.backup, &self.keys.chain);
                let key = verifier_for_all_nodes(chain, backup.node_key());
                let records = LogRecords::read(copy, backup, chain.current(), &key)?;
                self.start_new_log(&directory, signer, at_backup, anchored, records)
            }
        }
    }

    /// Continues the surviving log. It must be intact and contain the checkpoints from the backup, the anchor and the
    /// token.
    fn continue_log(
        &mut self,
        from: &Path,
        to: &Path,
        signer: &SigningNode<'_>,
        at_backup: Checkpoint,
        anchored: Option<Checkpoint>,
    ) -> Result<(RestoreReport, CeremonyStep)> {
        let copied = copy_log(from, to);
        self.cleanup.add_log(to, &copied);
        copied.map_err(install_error)?;

        // A truncated or forked log verifies on its own. Only checkpoints that were kept elsewhere expose it.
        let mut known = vec![(PathBuf::from("the backup's checkpoint"), at_backup)];
        let empty_anchor = self.request.anchor_dir.filter(|_| anchored.is_none());
        if let Some(anchored) = anchored {
            known.push((PathBuf::from("the copy in the anchor directory"), anchored));
        }
        let options = LogVerifyOptions {
            known,
            ..LogVerifyOptions::default()
        };
        let since = options.known[0].1.head().size;
        let report = auditor::verify(to, &signer.verifier, options).context(NOT_VERIFIED)?;
        ensure_entries_since(since, report.begin)?;
        let LogRecords {
            approvers,
            has_backup,
            ..
        } = LogRecords::read_verified(
            to,
            self.request.backup,
            self.keys.chain.current(),
            &signer.verifier,
            &report.found_unsigned,
        )?;

        // Somebody with a removed HSM and the shares of its time could forge a backup of that epoch.
        if self.request.history.is_some() && !has_backup {
            return Err(refused(
                "the audit log does not record that this D-TA created this backup",
            )
            .remedy_is("use another backup, and find out where this one came from"));
        }

        // The log must also contain the checkpoint that is stored on the token, if there is one.
        let (log, recovered) =
            AuditLog::open(to, &signer.verifier, LogOptions::default()).map_err(install_error)?;
        let label = checkpoint_label(&self.keys.chain.authority_id());
        match self.request.hsm.get_data(&label) {
            Err(HsmError::KeyMissing { .. }) => {}
            stored => {
                check_hsm_checkpoint(&log, &self.keys.chain, &stored?).map_err(install_error)?
            }
        }
        self.check_spare_checkpoints(&log)?;
        log.report_unsigned().map_err(append_error)?;

        let generation = self.request.backup.generation();
        let in_log = recovered.registry.latest.unwrap_or(0);
        if in_log < generation {
            let message = format!(
                "the backup is at generation {generation}, but the audit log only reaches {in_log}: this is an older \
                 copy of the log"
            );
            return Err(refused(message).remedy_is(FIND_LOG));
        }

        let lost = changes_after(to, generation, since, self.request.history)?;
        // After an earlier restore, one number can stand for two registries.
        let root = Hex(self.request.backup.root());
        let is_other = recovered.registry.root != Some(root) && !lost.is_empty();
        let loses = in_log > generation || is_other;
        let is_in_history = self.request.history.is_some() && lost.is_empty();

        // An older backup revives whatever was revoked since, so the operator must accept each loss knowingly.
        if loses && !is_in_history && self.request.later_changes == LaterChangesPolicy::Keep {
            let message = format!(
                "the backup is at generation {generation}, but the audit log is at {in_log}; these later changes \
                 would be lost:\n  {}",
                lost.join("\n  ")
            );
            return Err(conflict(message).remedy_is(
                "use a later backup, or accept the loss with `--accept-older` and make the changes again",
            ));
        }

        ensure_no_key_in_force_was_destroyed(to, &self.keys.chain, since)?;

        // An authority refuses an empty anchor directory at a path that its log has used. The checkpoint is the original
        // log's, so that a restore which stops after this can be repeated.
        if let Some(directory) = empty_anchor {
            let path = anchor_path(directory, signer.verifier.origin());
            low_level::rewrite(
                &path,
                log.last_checkpoint().note().as_bytes(),
                NewFileOwner::DirectoryOwner,
            )
            .map_err(cli_support::instance_files::create_error(&path))?;
        }

        let before = EarlierLog {
            since: Some(since),
            lost: loses.then_some(in_log),
            note: None,
            // The log still has its own record of the seal keys.
            records: LogRecords {
                approvers,
                ..LogRecords::default()
            },
        };
        self.record_restore(signer, &log, before)?;

        let restored = RestoreReport {
            generation,
            lost,
            lost_log_head: None,
            undone: self.undone,
        };
        Ok((restored, steps::log_continued(report.size)))
    }

    /// Starts a new log, whose first entry commits to the latest available checkpoint.
    fn start_new_log(
        &mut self,
        directory: &Path,
        signer: &SigningNode<'_>,
        at_backup: Checkpoint,
        anchored: Option<Checkpoint>,
        records: LogRecords,
    ) -> Result<(RestoreReport, CeremonyStep)> {
        // The new log commits to the later checkpoint, so that auditors learn how far the lost log
        // is known to have reached.
        let last = anchored
            .filter(|anchored| anchored.head().size >= at_backup.head().size)
            .unwrap_or(at_backup);

        let sign = |bytes: &[u8]| self.sign(signer, bytes);
        let log = AuditLog::create(directory, &signer.verifier, LogOptions::default(), sign);
        self.cleanup.add_log(directory, &log);
        let log = log.map_err(install_error)?;

        let before = EarlierLog {
            note: Some(last.note().to_owned()),
            records,
            ..EarlierLog::default()
        };
        self.record_restore(signer, &log, before)?;

        let head = last.head();
        let restored = RestoreReport {
            generation: self.request.backup.generation(),
            lost: Vec::new(),
            lost_log_head: Some(head),
            undone: self.undone,
        };
        Ok((restored, steps::log_started(head.size)))
    }

    /// Writes the `restored` entry and a checkpoint over it. The entry does not count without the checkpoint.
    fn record_restore(
        &self,
        signer: &SigningNode<'_>,
        log: &AuditLog,
        before: EarlierLog,
    ) -> Result {
        let backup = self.request.backup;
        let manifest = self.keys.chain.current();
        let unlock = &manifest.unlock;
        let backup_epoch = backup.chain().current().unlock.epoch();
        log.append_blocking(AuditEvent::Restored {
            backup: Hex(backup.sha256()),
            made: backup.created().unix_seconds(),
            manifest: Hex(*manifest.hash().as_bytes()),
            set: audit_set(unlock),
            generation: backup.generation(),
            registry: Some(Hex(backup.root())),
            since: before.since,
            lost: before.lost,
            undone_epoch: match self.undone {
                Some(UndoneChange::Reshare(epoch)) => Some(epoch.number()),
                Some(UndoneChange::Hsms) | None => None,
            },
            backup_epoch: (backup_epoch != unlock.epoch()).then_some(backup_epoch.number()),
            before: before.note,
            destroyed: before.records.seal_keys.destroyed(),
            powers: Some(Box::new(LoggedPowers {
                approvers: before.records.approvers,
                ..logged_sets(manifest, admin_set_of(backup))
            })),
        })
        .map_err(append_error)?;

        log.checkpoint(|bytes| self.sign(signer, bytes))
            .map_err(checkpoint_error)?;
        Ok(())
    }

    fn sign(&self, signer: &SigningNode<'_>, bytes: &[u8]) -> Result<Vec<u8>, HsmError> {
        self.request.hsm.sign(signer.node.as_str(), bytes)
    }
}

/// Finds the token's seal key and node in the manifest. That node need not be the one that made the backup.
fn check_token<'c>(hsm: &HsmClient, manifest: &'c Manifest) -> Result<(&'c HsmKey, &'c NodeKey)> {
    let token = hsm.token_info()?.id();
    let other_token = |message: String| refused(message).remedy_is(CHECK_TOKEN);
    let mut keys = manifest.hsm_keys.iter();
    let key = keys
        .find(|key| key.hsm.as_str() == token.serial)
        .ok_or_else(|| unlisted_token_error(hsm, &token, manifest))?;

    let node = node_on_hsm(manifest, &key.hsm).ok_or_else(|| {
        other_token(format!(
            "the backup's manifest lists no node key for the token with serial {}",
            key.hsm
        ))
    })?;
    Ok((key, node))
}

/// The refusal of an unknown serial number. A token that has a listed node key holds a vendor's backup.
fn unlisted_token_error(
    hsm: &HsmClient,
    token: &hsm::HsmTokenId,
    manifest: &Manifest,
) -> base::Error {
    let error = refused(format!(
        "token {token} is not listed in the backup's manifest"
    ));

    let is_on_token = |node: &NodeKey| {
        let found = hsm.find_node_key(node.node.as_str());
        found.is_ok_and(|found| found.public_key == node.public_key())
    };
    let mut keys = manifest.hsm_keys.iter();
    match keys.find(|key| node_on_hsm(manifest, &key.hsm).is_some_and(is_on_token)) {
            None => error.remedy_is(format!(
            "{CHECK_TOKEN}. If this HSM was added after the backup, {}",
            history_remedy(manifest, None)
        )),
            Some(HsmKey { hsm: old, .. }) => error.remedy_is(format!(
                "this token has the node key of HSM {old}. If the token replaces that HSM, wipe the old HSM. Then \
             put `token_serial = \"{}\"` and `replaces_serial = \"{old}\"` into hsm.toml, and run the same \
             command again (docs/reference/hsm.md)",
                token.serial
            )),
        }
}

fn behind_spare(key: &HsmKey) -> String {
    format!(
        "the spare HSM {} (serial {}) has seen a later state",
        key.token_label, key.hsm
    )
}

/// Refuses a log with which no authority would start, because it records the destruction of one of the backup's seal keys.
/// The backup was made when the log had `since` entries.
fn ensure_no_key_in_force_was_destroyed(log: &Path, chain: &ManifestChain, since: u64) -> Result {
    let mut destroyed_on = None;
    auditor::show(log, &EntryFilter::default(), |entry| {
        if entry.index >= since
            && entry.event == Some(EventName::SealKeyDestroyed)
            && let Ok(AuditEvent::SealKeyDestroyed { hsm, key, .. }) = entry.event()
            && (chain.current().hsm_keys.iter())
                .any(|signer| signer.hsm.as_str() == hsm && signer.key_label.as_str() == key)
        {
            destroyed_on = Some(hsm);
        }
        ControlFlow::Continue(())
    })
    .context(NOT_VERIFIED)?;

    let Some(hsm) = destroyed_on else {
        return Ok(());
    };
    let message = format!(
        "the audit log records that the backup's seal key on HSM {hsm} was destroyed, so that log cannot be continued"
    );
    Err(conflict(message)
        .remedy_is("use a later backup, or begin a new log with `--log-is-lost --accept-older`"))
}

/// Refuses a log whose entries `begin` after the backup, which was made when the log had `since` entries.
pub fn ensure_entries_since(since: u64, begin: u64) -> Result {
    // Without those entries, anything revoked since the backup would be served again.
    if begin > since {
        let message = format!(
            "entries {since} to {} of the audit log were written after the backup, but their shards have been \
             archived",
            begin - 1
        );
        return Err(refused(message).remedy_is(
            "copy the archived shards back into the log's `shards` folder, or use a later backup",
        ));
    }
    Ok(())
}

/// The log's checkpoint from when the backup was made.
pub fn backup_checkpoint(backup: &StateBackup) -> Result<Checkpoint> {
    let verifier = verifier_for_all_nodes(backup.chain(), backup.node_key());
    Checkpoint::open(backup.checkpoint(), &verifier).map_err(|error| {
        refused("the backup's checkpoint does not belong to this D-TA's audit log")
            .because(error)
            .remedy_is("do not use this file; use another copy, or an earlier backup")
    })
}

/// The token records a later manifest than the backup has, and the operator may undo that change.
fn outdated_backup_error(backup: Epoch, change: UndoneChange) -> Error {
    match change {
        UndoneChange::Hsms => refused(format!(
            "the backup and the token are both at epoch {backup}, but the token records a later manifest: the backup \
             was made before an HSM was added or removed"
        ))
        .remedy_is(
            "use a backup made after the last `dta hsm add` or `dta hsm remove`. If there is none, pass \
             `--accept-older`, which undoes that change",
        ),
        UndoneChange::Reshare(token) => refused(format!(
            "the backup is from epoch {backup}, but the token is at epoch {token}: the backup was made before a \
             reshare, which has not destroyed its seal key yet"
        ))
        .remedy_is(
            "use a backup made after that reshare, or pass `--history` with a holder's .history file. If there is \
             neither, pass `--accept-older`, which undoes the reshare and makes the old shares valid again",
        ),
    }
}

fn destroyed_key_error(manifest: &Manifest, token: Epoch) -> Error {
    let backup = manifest.unlock.epoch();
    let message = format!(
        "the backup is from epoch {backup}, but the token is at epoch {token}: the backup was made before a reshare, \
         so restoring it needs the key history"
    );
    refused(message).remedy_is(format!(
        "if you have no backup from after the last reshare, {}",
        history_remedy(manifest, Some(token))
    ))
}

fn install_error(error: OpenLogError) -> Error {
    let remedy = match error {
        OpenLogError::Shorter { .. } | OpenLogError::Differs { .. } => Some(FIND_LOG),
        OpenLogError::FirstCheckpoint(CheckpointError::Signer(_)) => Some(FIX_HSM),
        OpenLogError::Append(AppendError::Blocked { .. }) => Some(FIX_DISK),
        _ => error.remedy(),
    };
    Error::from(error)
        .context("cannot put the audit log in place")
        .with_remedy(remedy)
}

fn append_error(error: AppendError) -> Error {
    let remedy = match error {
        AppendError::Blocked { .. } => Some(FIX_DISK),
        _ => error.remedy(),
    };
    failed("cannot write the audit entry")
        .because(error)
        .with_remedy(remedy)
}

fn checkpoint_error(error: CheckpointError) -> Error {
    let remedy = match error {
        CheckpointError::Signer(_) => Some(FIX_HSM),
        _ => error.remedy(),
    };
    Error::from(error)
        .context("cannot create the checkpoint over the audit entry")
        .with_remedy(remedy)
}

/// Refuses a directory that is not empty. A missing directory is fine.
fn ensure_empty(directory: &Path) -> Result {
    let shown = directory.display();
    match base::files::low_level::entries(directory) {
        Ok(entries) if entries.is_empty() => Ok(()),
        Err(error) => Err(failed(format!("cannot read {shown}")).because(error)),
        Ok(_) => {
            let message = format!("{shown} is not empty, and a restore never overwrites anything");
            Err(conflict(message).remedy_is(
                "choose a new or empty directory. An interrupted restore leaves a directory without state.db, and \
                 you can delete that directory",
            ))
        }
    }
}

/// The registry changes that a backup lacks, one per line. The backup is at `generation` and was made when the log had
/// `since` entries. The reshares and changes of HSMs that `history` has are not lost.
pub fn changes_after(
    log: &Path,
    generation: u64,
    since: u64,
    history: Option<&KeyHistoryFile>,
) -> Result<Vec<String>> {
    let kept = history.into_iter().flat_map(KeyHistoryFile::manifests);
    let kept = Vec::from_iter(kept.map(|manifest| manifest.hash().to_string()));
    let mut changes = Vec::new();
    let mut renumbered = false;
    auditor::show(log, &EntryFilter::default(), |entry| {
        // A restore goes back to an earlier generation, so the changes after it can reuse numbers that the backup has.
        renumbered |= entry.event == Some(EventName::Restored) && entry.index >= since;
        let change = !entry.is_one_of(&[
            EventName::Start,
            EventName::Unlocked,
            EventName::BackupMade,
            EventName::Restored,
            EventName::ShardOpened,
        ]);

        match entry.generation() {
            Some(found) if change && (renumbered || found > generation) => {
                let fields = entry.fields();
                let manifest = fields.get("manifest").and_then(|hash| hash.as_str());
                if kept.iter().any(|hash| manifest == Some(hash.as_str())) {
                    return ControlFlow::Continue(());
                }

                let customer = fields.get("customer").and_then(|name| name.as_str());
                let key = fields.get("key").and_then(|key| key.as_str());
                let what = [Some(entry.event_text()), customer, key];
                let what: Vec<_> = what.into_iter().flatten().collect();
                changes.push(format!("{} {}", entry.time, what.join(" ")));
            }
            _ => {}
        }
        ControlFlow::Continue(())
    })
    .context(NOT_VERIFIED)?;
    Ok(changes)
}
