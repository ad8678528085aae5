//! The last steps: the audit log with its first entry, the records, the anchor on the token, `state.db` in one
//! transaction, and the SO PIN.
//!
//! The SO PIN is checked before anything is dealt, and passes to the admin set once the D-TA exists. A failure in
//! between loses nothing, because the token keeps its old SO PIN until the last step. A note on the token announces the
//! change beforehand and confirms it afterwards. `dta ceremony admin finish` completes an interrupted change.

use std::cell::RefCell;
use std::path::Path;

use audit::{AuditEvent, AuditLog, LogOptions, LoggedPowers, OpenLogError, VerifierKey};
use base::error::{ErrorContext, usage};
use base::{Error, ExitKind, Hash, Hex, Result};
use hsm::{HsmClient, HsmPin, LastPinAttemptPolicy};
use operator_protocol::approval::VerifiedApprovals;
use operator_protocol::log_names::{
    AUDIT_DIR, audit_set, logged_approvers, logged_sets, participant, verifier_key,
};
use operator_protocol::plan::CeremonyPlan;
use operator_protocol::records::{RECORDS_DIR, RecordDirectory};
use operator_protocol::transcript::SignedTranscript;
use quorum::{ManifestChain, Name, SetKind, SoPin};
use state::{AnchorObject, StateDir, StateError};

use super::manifest_draft::InitialisedDta;
use super::prepare::NewTokenKeys;
use super::run::InitCeremony;
use super::steps;
use crate::admin::{self, AdminHsm};
use crate::failure::CleanupList;

pub(crate) const CANNOT_CREATE_STATE: &str = "cannot create the state directory";

/// The inputs, apart from the state itself, for writing a D-TA to disk.
pub(crate) struct NewStateWriter<'a> {
    pub(crate) hsm: &'a HsmClient,
    pub(crate) state_dir: &'a Path,
    pub(crate) chain: &'a ManifestChain,
    pub(crate) node: &'a Name,
    pub(crate) verifier: &'a VerifierKey,
    pub(crate) first_entry: AuditEvent,
    pub(crate) plan: &'a CeremonyPlan,
    pub(crate) approved: &'a VerifiedApprovals,
    pub(crate) transcript: &'a SignedTranscript,
}

impl NewStateWriter<'_> {
    /// Runs every step and creates the state last. Records what it creates in `cleanup`, for cleanup after an error.
    pub(crate) fn perform(
        self,
        cleanup: &mut CleanupList,
        create_state: impl FnOnce(&Path) -> Result<StateDir, StateError>,
    ) -> Result {
        self.begin_log(cleanup)?;
        self.keep_records(cleanup).context(CANNOT_CREATE_STATE)?;
        self.write_anchor(cleanup)?;

        let created = create_state(self.state_dir).inspect_err(|error| {
            // After a conflict, the existing files are not ours to clean up.
            if !matches!(error, StateError::Exists { .. } | StateError::InUse { .. }) {
                cleanup.add_state_files(self.state_dir);
            }
        });
        created.map(drop).context(CANNOT_CREATE_STATE)
    }

    fn begin_log(&self, cleanup: &mut CleanupList) -> Result {
        let directory = self.state_dir.join(AUDIT_DIR);
        let sign = |bytes: &[u8]| self.hsm.sign(self.node.as_str(), bytes);
        let log = AuditLog::create(&directory, self.verifier, LogOptions::default(), sign);
        cleanup.add_log(&directory, &log);
        let log = log.map_err(log_creation_error)?;

        log.append_blocking(self.first_entry.clone())
            .context("cannot write the audit log's first entry")
            .with_exit(ExitKind::Failed)?;
        checkpoint(&log, self.hsm, self.node)
    }

    fn keep_records(&self, cleanup: &mut CleanupList) -> Result {
        let records = self.state_dir.join(RECORDS_DIR);
        cleanup.add_tree(&records);

        let manifests = self.chain.manifests();
        let last = manifests.last().expect("a chain has a genesis");
        let directory = RecordDirectory::of_manifest(&records, manifests.len(), last);
        directory.keep_plan(&self.plan.text, self.approved)?;
        Ok(directory.keep_transcript(&self.transcript.to_bytes(), manifests)?)
    }

    fn write_anchor(&self, cleanup: &mut CleanupList) -> Result {
        let label = AnchorObject::label(&self.chain.authority_id());
        cleanup.add_anchor(&label, self.chain);
        self.hsm
            .put_data_if_kept(&label, &AnchorObject::from_chain(self.chain).encode())?;
        Ok(())
    }
}

fn log_creation_error(error: OpenLogError) -> Error {
    Error::from(error)
        .context("cannot create the audit log")
        .with_exit(ExitKind::Failed)
}

fn checkpoint(log: &AuditLog, hsm: &HsmClient, node: &Name) -> Result {
    log.checkpoint(|bytes| hsm.sign(node.as_str(), bytes))
        .map(drop)
        .context("cannot create the audit log's first checkpoint")
        .with_exit(ExitKind::Failed)
}

/// The first audit entry of a newly initialised D-TA.
pub(super) fn first_entry(
    chain: &ManifestChain,
    plan: &CeremonyPlan,
    transcript: Hex<32>,
) -> AuditEvent {
    let set = &chain.current().unlock;
    AuditEvent::CeremonyInit {
        authority: Hash::from(*chain.authority_id().as_bytes()),
        name: chain.current().authority.to_string(),
        set: audit_set(set),
        holders: set.roster().iter().map(participant).collect(),
        transcript: Some(Hex(*transcript.as_bytes())),
        powers: Some(Box::new(LoggedPowers {
            approvers: Some(logged_approvers(plan)),
            ..logged_sets(chain.current(), chain.current().admin.as_ref())
        })),
    }
}

/// The token's security officer, with the SO PIN from before the ceremony.
#[derive(Clone, Copy, Debug)]
pub struct InitialSecurityOfficer<'a> {
    /// The officer's process.
    pub hsm: &'a RefCell<AdminHsm>,
    pub pin: &'a HsmPin,
    /// Whether to use the token's last remaining PIN attempt.
    pub last_attempt: LastPinAttemptPolicy,
}

impl InitialSecurityOfficer<'_> {
    /// The officer that a plan with an admin set needs.
    pub(crate) fn require(officer: Option<Self>) -> Result<Self> {
        let message = "the plan lists admin holders, but the token's current SO PIN was not given";
        let remedy =
            "pass --so-pin-file, or run this command on a terminal to be prompted for the PIN";
        officer.ok_or_else(|| usage(message).remedy_is(remedy))
    }
}

impl InitCeremony<'_> {
    /// If the plan has an admin set, tries the current SO PIN once and tests every operation that the set will need.
    pub(super) fn check_so_pin(&mut self) -> Result {
        if self.init.plan.admin.is_none() {
            return Ok(());
        }
        let officer = InitialSecurityOfficer::require(self.init.officer)?;

        admin::ensure_no_other_dta(self.init.hsm, None)?;

        let mut hsm = officer.hsm.borrow_mut();
        hsm.info()?
            .check_length(SoPin::LENGTH, "security officer's")?;
        hsm.check_capabilities(officer.pin, officer.last_attempt)?;
        drop(hsm);

        self.record_step(steps::so_pin_check());
        Ok(())
    }

    /// Replaces the SO PIN with the admin set's. All its shares must be written, read back and confirmed first.
    pub(super) fn set_so_pin(
        &mut self,
        initialised: &InitialisedDta,
        token: &NewTokenKeys,
    ) -> Result {
        let set = initialised.chain.current().set(SetKind::Admin);
        let (Some(set), Some(secret)) = (set, &initialised.admin) else {
            return Ok(());
        };
        let officer = InitialSecurityOfficer::require(self.init.officer)?;

        let authority = initialised.chain.authority_id();
        let mut state = StateDir::open(self.init.state_dir).context(CANNOT_CREATE_STATE)?;
        let key = verifier_key(authority, &token.node);
        let directory = self.init.state_dir.join(AUDIT_DIR);
        let (log, _) =
            AuditLog::open(&directory, &key, LogOptions::default()).map_err(log_creation_error)?;

        let first = admin::GenesisAdminSet {
            authority,
            set,
            secret,
            from: officer.pin,
            last_attempt: officer.last_attempt,
        };
        admin::activate_genesis_set(&first, &mut officer.hsm.borrow_mut(), (&mut state, &log))?;
        checkpoint(&log, self.init.hsm, &token.node.node)?;

        self.record_step(steps::so_pin_set(self.init.plan));
        Ok(())
    }
}
