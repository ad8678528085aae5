//! How far a restore has come, and what it does next. The functions that decide read nothing and change nothing.

use std::ops::ControlFlow;
use std::path::Path;

use audit::{AuditEvent, EventName};
use base::error::conflict;
use base::{Hash, Result};
use cli_support::operator_client::OperatorSocketArgs;
use cli_support::{Instance, ServerRole};
use operator_protocol::log_names::AUDIT_DIR;
use operator_protocol::operator::{AuthorityState, StatusReport};

use super::old_log::read_log;
use super::state_swap::{STATE_FILE, StagingDirs};
use crate::facts;
use crate::intent::{INTENT_FILE, RestoreIntent};
use crate::steps::first_open;

/// The steps of a D-TA's restore, in their order.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum DtaStep {
    /// Removes the record of an earlier restore that is over.
    Forget,
    /// Refuses to replace what must stay, and finds what is left of the log.
    CheckMachine,
    Confirm,
    /// Records the intent. No earlier step changes the instance.
    Begin,
    PrepareMachine,
    /// Holds the ceremony that writes the new state beside the old one.
    WriteState,
    /// In a later run: applies the flags that can still take effect, and refuses the others.
    ApplyFlags,
    RetireOldState,
    ActivateState,
    StartServices,
    Unlock,
    Finish,
}

pub(super) struct DtaFacts {
    pub(super) backup: ChosenBackup,
    pub(super) stage: RestoreStage,
    /// Whether the state directory has files that the restore would replace.
    pub(super) has_old_files: bool,
    /// `None` if no authority runs.
    pub(super) authority: Option<StatusReport>,
}

/// The next step of a D-TA's restore, in a run that has taken the steps `done`.
pub(super) fn next_for_dta(
    intent: Option<&RestoreIntent>,
    facts: &DtaFacts,
    done: &[DtaStep],
) -> Result<DtaStep> {
    use DtaStep::*;

    let Some(intent) = intent else {
        return first_open(&[CheckMachine, Confirm, Begin], done);
    };
    let is_following = done.contains(&WriteState) || done.contains(&ApplyFlags);

    match facts.stage {
        // Until the state is written, the operator may choose another backup. An old state may have served again since
        // the last attempt.
        RestoreStage::Begun if !facts.backup.is_agreed(intent) || facts.has_old_files => {
            let steps = [CheckMachine, Confirm, Begin, PrepareMachine, WriteState];
            first_open(&steps, done)
        }
        RestoreStage::Begun => first_open(&[CheckMachine, Begin, PrepareMachine, WriteState], done),

        // A script repeats the command after the holders have run `dta unlock`. Any other run is a new restore.
        RestoreStage::Over if !is_following && !facts.is_repeated(intent) => {
            first_open(&[Forget], done)
        }
        RestoreStage::Written if facts.authority.is_some() => {
            Err(conflict("an authority has started with the old state")
                .remedy_is("stop it, and run the same command again"))
        }
        _ if !is_following => facts.backup.ensure_resumes(intent).map(|()| ApplyFlags),

        RestoreStage::Written => first_open(&[RetireOldState], done),
        RestoreStage::Arrived => first_open(&[ActivateState], done),
        RestoreStage::Active | RestoreStage::Over => {
            first_open(&[StartServices, Unlock, Finish], done)
        }
    }
}

impl DtaFacts {
    fn is_repeated(&self, intent: &RestoreIntent) -> bool {
        let is_healthy = (self.authority.as_ref()).is_some_and(|it| it.hsm_reason.is_none());
        is_healthy && self.backup.ensure_resumes(intent).is_ok()
    }
}

/// The steps of a login service's restore, in their order.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum LoginStep {
    Confirm,
    Begin,
    WriteFiles,
    /// In a later run: installs a certificate, and refuses the flags that contradict the files.
    ApplyFlags,
    RestoreDatabase,
    StartServices,
    Finish,
}

pub(super) struct LoginFacts {
    pub(super) backup: ChosenBackup,
    /// Whether the machine has a database, or the anchor of one.
    pub(super) has_state: bool,
}

/// The next step of a login service's restore. `None` if the machine has a state that no restore has put there.
pub(super) fn next_for_login(
    intent: Option<&RestoreIntent>,
    facts: &LoginFacts,
    done: &[LoginStep],
) -> Result<Option<LoginStep>> {
    use LoginStep::*;

    let files = match intent {
        None if facts.has_state => return Ok(None),
        Some(intent) if facts.has_state && !done.contains(&WriteFiles) => {
            facts.backup.ensure_resumes(intent)?;
            ApplyFlags
        }
        Some(intent) if facts.backup.is_agreed(intent) => WriteFiles,
        _ => return first_open(&[Confirm, Begin], done).map(Some),
    };
    first_open(&[files, RestoreDatabase, StartServices, Finish], done).map(Some)
}

/// The backup that this run was given.
pub(super) struct ChosenBackup {
    pub(super) name: String,
    /// The hash of its configuration, which has the hash of the state.
    pub(super) hash: String,
    /// Whether the operator has named only a folder, and this machine's own folder has that folder's newest backup.
    pub(super) is_newest_local: bool,
}

impl ChosenBackup {
    /// Whoever can write to the folder could have put other settings, or another state, under the agreed name.
    fn is_agreed(&self, intent: &RestoreIntent) -> bool {
        self.name == intent.backup && intent.hash.as_ref() == Some(&self.hash)
    }

    /// Once the state is restored: refuses another backup, unless the timer has added it to the folder since.
    fn ensure_resumes(&self, intent: &RestoreIntent) -> Result {
        if self.name == intent.backup || self.is_newest_local {
            return Ok(());
        }
        Err(
            conflict(format!("a restore from {} is under way", intent.backup)).remedy_is(format!(
                "pass that file to resume. To start over, stop the instance's services, and remove {INTENT_FILE} \
                 from its configuration directory"
            )),
        )
    }
}

/// Where the new state of a D-TA's restore is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum RestoreStage {
    /// The ceremony has yet to write it.
    Begun,
    /// It lies beside the old state.
    Written,
    /// The old state is out of the way.
    Arrived,
    /// It is in place, and awaits its first unlock.
    Active,
    /// It has been unlocked, or is lost again. Nothing is left to resume.
    Over,
}

impl RestoreStage {
    /// `is_whole` checks the state in a directory.
    pub(super) fn observe(
        staging: &StagingDirs,
        authority: Option<&StatusReport>,
        is_whole: impl Fn(&Path) -> Result<bool>,
    ) -> Result<Self> {
        let has_state = |directory: &Path| -> Result<bool> {
            Ok(facts::exists(&directory.join(STATE_FILE))? && is_whole(directory)?)
        };
        // Asking the authority saves reading a long log.
        let is_unlocked = authority.is_some_and(|it| it.state == AuthorityState::Unlocked);
        let state_dir = &staging.state_dir;

        Ok(if has_state(&staging.incoming)? {
            Self::Written
        } else if facts::exists(&staging.incoming)? {
            Self::Begun
        } else if facts::exists(&staging.arrived)? {
            Self::Arrived
        } else if !is_unlocked
            && manifest_to_unlock(&state_dir.join(AUDIT_DIR))?.is_some()
            && has_state(state_dir)?
        {
            Self::Active
        } else {
            Self::Over
        })
    }
}

/// The manifest of the log's restore or recovery, if no unlock has followed that.
pub(super) fn manifest_to_unlock(log: &Path) -> Result<Option<Hash>> {
    let mut found = None;
    read_log(log, |entry| {
        if entry.event == Some(EventName::Unlocked) {
            found = None;
        } else if entry.is_one_of(&[EventName::Restored, EventName::CeremonyRecover])
            && let Ok(
                AuditEvent::Restored { manifest, .. }
                | AuditEvent::CeremonyRecover { manifest, .. },
            ) = entry.event()
        {
            found = Some(manifest);
        }
        ControlFlow::Continue(())
    })?;
    Ok(found)
}

/// Whether the restore in an instance's record has ended without its command.
pub(crate) fn is_over(instance: &Instance) -> Result<bool> {
    // A login service has only the record, and so has a D-TA whose configuration is not back yet.
    let Ok(state_dir) = instance.path_setting(ServerRole::Authority, "state_dir") else {
        return Ok(false);
    };
    let staging = StagingDirs::new(instance.config_dir().join(state_dir));
    let authority = facts::authority(&OperatorSocketArgs::from_path(instance.operator_socket()))?;
    if (authority.as_ref()).is_some_and(|it| it.state == AuthorityState::Unlocked) {
        return Ok(true);
    }

    // Opening the state would lock out an authority that is starting.
    Ok(RestoreStage::observe(&staging, None, |_| Ok(true))? == RestoreStage::Over)
}
