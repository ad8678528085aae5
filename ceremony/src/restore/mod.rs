//! `restore`: rebuilds the state directory when the disk is lost but the HSM, the unlock set and a backup remain.
//!
//! It continues the surviving audit log. If that is lost too, it starts a new log whose first entry says so. A
//! `restored` entry records which generation is valid from now on, and the node key signs a checkpoint over it.
//! `state.db` is created last, in one step, so no authority can start from an unfinished run. The token, the original
//! log and the anchor directory are not changed.

pub(crate) mod command;
mod error;
mod script;
mod steps;

use std::ops::ControlFlow;
use std::path::{Path, PathBuf};

use audit::{
    Checkpoint, Event, Filter, Log, OpenError, Options, TreeHead, VerifierKey, VerifyOptions,
    anchored_checkpoint, copy_log,
};
use base::Hex;
use control::hsms::node_on;
use control::logbook::{AUDIT_DIR, audit_set, verifier_of_all};
use hsm::{HsmClient, HsmError};
use quorum::{HsmKey, ManifestChain, Name, NodeKey};
use state::backup::Backup;
use state::{AnchorError, SealContext, StateDir, checkpoint_label, compare_anchor, open_k_hsm};

use crate::found::{Leftovers, STATE_FILES};

pub use self::error::{RestoreError, RestoreFailure};
pub use self::steps::RestoreStep;

/// The inputs of a restore.
#[derive(Clone, Copy, Debug)]
pub struct Restore<'a> {
    pub backup: &'a Backup,
    /// A client of the private `dta hsm` process.
    pub hsm: &'a HsmClient,
    /// The state directory to create. It must be missing or empty.
    pub state_dir: &'a Path,
    /// Whether the audit log survived.
    pub log: LogFate<'a>,
    /// The directory with the copy of the log's last checkpoint.
    pub anchor_dir: Option<&'a Path>,
    /// Whether to accept losing changes that are in the log but not in the backup.
    pub later_changes: LaterChanges,
}

/// Whether the audit log survived.
#[derive(Clone, Copy, Debug)]
pub enum LogFate<'a> {
    /// The log is in this directory.
    Survives(&'a Path),
    /// The log was lost with the disk.
    Lost,
}

/// What to do about changes made after the backup.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LaterChanges {
    /// Refuse to restore if there are any.
    Keep,
    GiveUp,
}

/// The result of a restore.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Restored {
    /// The registry's generation.
    pub generation: u64,
    /// The lost changes, one per line, oldest first.
    pub lost: Vec<String>,
    /// The last known checkpoint of the log, if the log was lost.
    pub before: Option<TreeHead>,
}

/// Runs the restore. After each of the [`RestoreStep::COUNT`] steps, calls `report` with its number and result.
///
/// # Errors
/// [`RestoreFailure`]: the cause, and what is left behind.
pub fn run(
    restore: Restore<'_>,
    report: &mut dyn FnMut(u32, &str),
) -> Result<Restored, RestoreFailure> {
    let mut run = Run {
        restore,
        report,
        step: 0,
        leftovers: Leftovers::default(),
    };
    match run.perform() {
        Ok(restored) => Ok(restored),
        Err(error) => {
            let aftermath = run.leftovers.remove(restore.hsm);
            Err(RestoreFailure::new(error, aftermath))
        }
    }
}

struct Run<'a> {
    restore: Restore<'a>,
    report: &'a mut dyn FnMut(u32, &str),
    step: u32,
    leftovers: Leftovers,
}

/// What the `restored` entry records about the earlier log.
#[derive(Default)]
struct Before {
    /// How many entries the log had when the backup was made.
    since: Option<u64>,
    /// The log's last generation, if the backup lacks changes.
    lost: Option<u64>,
    /// The log's last checkpoint, if the log is lost.
    note: Option<String>,
}

/// The node whose token is connected.
struct Signer<'a> {
    node: &'a Name,
    /// This node's key first, then the other nodes' keys.
    verifier: VerifierKey,
}

impl Run<'_> {
    fn perform(&mut self) -> Result<Restored, RestoreError> {
        let Restore {
            backup, state_dir, ..
        } = self.restore;
        let chain = backup.chain();
        // All nodes share one log, whichever of them made the backup or ran since.
        let verifier = |first| verifier_of_all(chain, first);
        let at_backup = Checkpoint::open(backup.checkpoint(), &verifier(backup.node_key()))
            .map_err(RestoreError::BackupCheckpoint)?;
        self.done(&RestoreStep::Backup {
            made: &backup.created(),
            authority: &chain.current().authority,
            node: backup.node(),
        });
        refuse_used(state_dir)?;
        self.leftovers.make_directory(state_dir)?;
        let directory = &state_dir.display();
        self.done(&RestoreStep::NothingInTheWay { directory });
        let (key, node) = self.check_token(chain)?;
        self.done(&RestoreStep::Token {
            label: &key.token_label,
            serial: &key.hsm,
        });
        self.check_wrap(key)?;
        self.done(&RestoreStep::SealKey {
            key: &key.key_label,
        });
        let own = Signer {
            node: &node.node,
            verifier: verifier(node),
        };
        let (restored, entries) = self.place_log(&own, at_backup)?;
        self.done(&match restored.before {
            None => RestoreStep::LogGoesOn { entries: &entries },
            Some(_) => RestoreStep::LogBegins { entries: &entries },
        });
        self.write_state()?;
        self.done(&RestoreStep::Done {
            directory,
            generation: &restored.generation,
        });
        Ok(restored)
    }

    /// Checks that the token is listed in the manifest, records no later manifest, and holds its node's key. That node
    /// need not be the one that made the backup.
    fn check_token<'c>(
        &self,
        chain: &'c ManifestChain,
    ) -> Result<(&'c HsmKey, &'c NodeKey), RestoreError> {
        let hsm = self.restore.hsm;
        let token = hsm.token_info()?.id();
        let mut keys = chain.current().hsm_keys.iter();
        let key = keys
            .find(|key| key.hsm.as_str() == token.serial)
            .ok_or(RestoreError::OtherToken(token))?;
        match compare_anchor(hsm, chain, key)? {
            Ok(_) => {}
            Err(AnchorError::RolledBack { token, disk }) => {
                return Err(match token == disk {
                    true => RestoreError::BeforeHsmChange(token),
                    false => RestoreError::BeforeReshare {
                        token,
                        backup: disk,
                    },
                });
            }
            Err(error) => return Err(error.into()),
        }
        let node = node_on(chain.current(), &key.hsm)
            .ok_or_else(|| RestoreError::NoNode(key.hsm.clone()))?;
        if hsm.find_node_key(node.node.as_str())?.public_key != node.public_key() {
            return Err(RestoreError::OtherNodeKey(node.node.clone()));
        }
        Ok((key, node))
    }

    /// Tests the wrap by opening it as every unlock will.
    fn check_wrap(&self, key: &HsmKey) -> Result<(), RestoreError> {
        let Restore { backup, hsm, .. } = self.restore;
        let mut wraps = backup.wraps().iter();
        let wrap = wraps
            .find(|wrap| wrap.key == *key)
            .expect("a backup has a wrap for each HSM key of its manifest");
        let chain = backup.chain();
        let check = &chain.current().check_value;
        open_k_hsm(hsm, wrap, &SealContext::of(chain), check)?;
        Ok(())
    }

    fn write_state(&mut self) -> Result<(), RestoreError> {
        let Restore {
            backup, state_dir, ..
        } = self.restore;
        StateDir::restore(state_dir, backup)
            .map(drop)
            .map_err(|error| {
                // After a conflict, the existing files are not ours to clean up.
                if !error.is_conflict() {
                    STATE_FILES
                        .iter()
                        .for_each(|name| self.leftovers.file(&state_dir.join(name)));
                }
                error.into()
            })
    }

    /// Puts the log in the state directory and records the restore in it.
    fn place_log(
        &mut self,
        own: &Signer<'_>,
        at_backup: Checkpoint,
    ) -> Result<(Restored, u64), RestoreError> {
        let directory = self.restore.state_dir.join(AUDIT_DIR);
        let anchored = match self.restore.anchor_dir {
            Some(anchor) => anchored_checkpoint(anchor, &own.verifier)?,
            None => None,
        };
        let placed = match self.restore.log {
            LogFate::Survives(from) => self.take_over(from, &directory, own, at_backup, anchored),
            LogFate::Lost => self.begin_anew(&directory, own, at_backup, anchored),
        };
        if !matches!(&placed, Err(RestoreError::Log(OpenError::Exists { .. }))) {
            self.leftovers.tree(&directory);
        }
        placed
    }

    /// Continues the surviving log. It must be intact and contain the checkpoints from the backup, the anchor and the
    /// token.
    fn take_over(
        &self,
        from: &Path,
        to: &Path,
        own: &Signer<'_>,
        at_backup: Checkpoint,
        anchored: Option<Checkpoint>,
    ) -> Result<(Restored, u64), RestoreError> {
        copy_log(from, to)?;
        let mut known = vec![(PathBuf::from("the backup's checkpoint"), at_backup)];
        if let Some(anchored) = anchored {
            known.push((PathBuf::from("the copy in the anchor directory"), anchored));
        }
        let options = VerifyOptions {
            known,
            ..VerifyOptions::default()
        };
        let since = options.known[0].1.head().size;
        let report = audit::verify(to, &own.verifier, options)?;
        // Without those entries, anything revoked since the backup would be served again.
        if report.begin > since {
            return Err(RestoreError::ShardsArchived {
                from: since,
                to: report.begin,
            });
        }
        let (log, recovered) = Log::open(to, &own.verifier, Options::default())?;
        let label = checkpoint_label(&self.restore.backup.chain().authority_id());
        match self.restore.hsm.get_data(&label) {
            Err(HsmError::KeyMissing { .. }) => {}
            kept => log.check_keepsake(&kept?)?,
        }
        log.name_unsigned()?;
        let generation = self.restore.backup.generation();
        let in_log = recovered.registry.latest.unwrap_or(0);
        if in_log < generation {
            return Err(RestoreError::LogIsOlder {
                backup: generation,
                log: in_log,
            });
        }
        let lost = changes_after(to, generation, since)?;
        // After an earlier restore, one number can stand for two registries.
        let root = Hex(self.restore.backup.root());
        let is_other = recovered.registry.root != Some(root) && !lost.is_empty();
        let loses = in_log > generation || is_other;
        if loses && self.restore.later_changes == LaterChanges::Keep {
            return Err(RestoreError::BackupIsOlder {
                backup: generation,
                log: in_log,
                lost,
            });
        }
        let before = Before {
            since: Some(since),
            lost: loses.then_some(in_log),
            note: None,
        };
        self.say(own, &log, before)?;
        let restored = Restored {
            generation,
            lost,
            before: None,
        };
        Ok((restored, report.size))
    }

    /// Starts a new log, whose first entry commits to the latest available checkpoint.
    fn begin_anew(
        &self,
        directory: &Path,
        own: &Signer<'_>,
        at_backup: Checkpoint,
        anchored: Option<Checkpoint>,
    ) -> Result<(Restored, u64), RestoreError> {
        let last = anchored
            .filter(|anchored| anchored.head().size >= at_backup.head().size)
            .unwrap_or(at_backup);
        let sign = |bytes: &[u8]| self.sign(own, bytes);
        let log = Log::create(directory, &own.verifier, Options::default(), sign)?;
        let before = Before {
            note: Some(last.note().to_owned()),
            ..Before::default()
        };
        self.say(own, &log, before)?;
        let head = last.head();
        let restored = Restored {
            generation: self.restore.backup.generation(),
            lost: Vec::new(),
            before: Some(head),
        };
        Ok((restored, head.size))
    }

    /// Writes the `restored` entry and a checkpoint over it. The entry does not count without the checkpoint.
    fn say(&self, own: &Signer<'_>, log: &Log, before: Before) -> Result<(), RestoreError> {
        let backup = self.restore.backup;
        let manifest = backup.chain().current();
        let unlock = &manifest.unlock;
        log.append_blocking(Event::Restored {
            backup: Hex(backup.sha256()),
            made: backup.created().unix_seconds(),
            manifest: Hex(*manifest.hash().as_bytes()),
            set: audit_set(unlock),
            generation: backup.generation(),
            registry: Some(Hex(backup.root())),
            since: before.since,
            lost: before.lost,
            before: before.note,
        })?;
        log.checkpoint(|bytes| self.sign(own, bytes))?;
        Ok(())
    }

    fn sign(&self, own: &Signer<'_>, bytes: &[u8]) -> Result<Vec<u8>, HsmError> {
        self.restore.hsm.sign(own.node.as_str(), bytes)
    }

    fn done(&mut self, step: &RestoreStep<'_>) {
        self.step += 1;
        (self.report)(self.step, &step.line());
    }
}

/// Refuses a directory that is not empty. A missing directory is fine.
fn refuse_used(directory: &Path) -> Result<(), RestoreError> {
    match std::fs::read_dir(directory) {
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => Ok(()),
        Err(source) => Err(RestoreError::Directory {
            path: directory.to_owned(),
            source,
        }),
        Ok(mut entries) => match entries.next() {
            None => Ok(()),
            Some(_) => Err(RestoreError::Used(directory.to_owned())),
        },
    }
}

/// The registry changes that a backup lacks, one per line. The backup is at `generation` and was made when the log had
/// `since` entries.
fn changes_after(log: &Path, generation: u64, since: u64) -> Result<Vec<String>, RestoreError> {
    let (mut changes, mut renumbered) = (Vec::new(), false);
    audit::show(log, &Filter::default(), |entry| {
        renumbered |= entry.event == "restored" && entry.index >= since;
        let change = ![
            "start",
            "unlocked",
            "backup-made",
            "restored",
            "shard-opened",
        ]
        .contains(&entry.event);
        match entry.generation() {
            Some(found) if change && (renumbered || found > generation) => {
                let fields = entry.fields();
                let customer = fields.get("customer").and_then(|name| name.as_str());
                let key = fields.get("key").and_then(|key| key.as_str());
                let what = [Some(entry.event), customer, key];
                let what: Vec<_> = what.into_iter().flatten().collect();
                changes.push(format!("{} {}", entry.time, what.join(" ")));
            }
            _ => {}
        }
        ControlFlow::Continue(())
    })?;
    Ok(changes)
}
