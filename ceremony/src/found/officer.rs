//! The SO PIN at a founding. It is checked before anything is dealt, and passes to the admin set once the D-TA exists.
//!
//! A failure in between loses nothing, because the token keeps its old SO PIN until the last step. A note on the token
//! announces the change beforehand and confirms it afterwards. `dta ceremony admin finish` completes an interrupted
//! change.

use std::cell::RefCell;

use audit::{Log, Options};
use control::logbook::{AUDIT_DIR, verifier_key};
use hsm::{HsmError, LastTry, Pin};
use quorum::{SetKind, SoPin};
use state::StateDir;

use super::draft::Founded;
use super::error::InitError;
use super::prepare::Token;
use super::run::Ceremony;
use super::steps::Step;
use crate::admin::{self, AdminHsm};

/// The token's security officer, with the SO PIN from before the ceremony.
#[derive(Clone, Copy, Debug)]
pub struct FirstOfficer<'a> {
    /// The officer's process.
    pub hsm: &'a RefCell<AdminHsm>,
    pub pin: &'a Pin,
    /// Whether to use the token's last remaining PIN attempt.
    pub last_try: LastTry,
}

impl Ceremony<'_> {
    /// If the plan has an admin set, tries the current SO PIN once and tests every operation that the set will need.
    pub(super) fn check_so_pin(&mut self) -> Result<(), InitError> {
        if self.init.plan.admin.is_none() {
            return Ok(());
        }
        let officer = self.init.officer.ok_or(InitError::NoSoPin)?;
        let mut hsm = officer.hsm.borrow_mut();
        hsm.look()?
            .check_length(SoPin::LENGTH, "security officer's")?;
        hsm.try_duties(officer.pin, officer.last_try)?;
        drop(hsm);
        self.done(Step::SoPinCheck);
        Ok(())
    }

    /// Replaces the SO PIN with the admin set's. All its shares must be written, read back and confirmed first.
    pub(super) fn set_so_pin(&mut self, founded: &Founded, token: &Token) -> Result<(), InitError> {
        let Some(secret) = &founded.admin else {
            return Ok(());
        };
        let officer = self.init.officer.ok_or(InitError::NoSoPin)?;
        let set = founded.chain.current().set(SetKind::Admin);
        let set = set.ok_or(InitError::NoSet(SetKind::Admin))?;
        let authority = founded.chain.authority_id();
        let mut state = StateDir::open(self.init.state_dir)?;
        let key = verifier_key(authority, &token.node);
        let log = Log::open(
            &self.init.state_dir.join(AUDIT_DIR),
            &key,
            Options::default(),
        )?
        .0;
        let first = admin::First {
            authority,
            set,
            secret,
            from: officer.pin,
            last_try: officer.last_try,
        };
        admin::put_first_in_force(&first, &mut officer.hsm.borrow_mut(), (&mut state, &log))?;
        log.checkpoint(|bytes: &[u8]| -> Result<Vec<u8>, HsmError> {
            self.init.hsm.sign(token.node.node.as_str(), bytes)
        })?;
        self.done(Step::SoPinSet);
        Ok(())
    }
}
