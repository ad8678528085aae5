//! Rehearses a founding within this process.

use std::path::Path;

use base::Result;
use control::plan::Plan;
use hsm::LastTry;

use super::token::Token;
use super::{Rehearsal, Screen};
use crate::found::FirstOfficer;
use crate::found::command::TOOL;
use crate::keys::HolderSecrets;
use crate::rehearse;
use crate::terminal::interrupt::Interrupt;
use crate::terminal::practice::Practice;
use crate::terminal::{CopyName, screens};

/// The inputs for rehearsing a founding, before a token exists.
pub(super) struct Founding<'a> {
    pub(super) directory: &'a Path,
    pub(super) plan: &'a Plan,
    pub(super) keys: Vec<HolderSecrets>,
    pub(super) papers: Vec<CopyName>,
    pub(super) practice: Option<Practice>,
    pub(super) interrupt: &'a Interrupt,
    pub(super) json: bool,
}

impl Founding<'_> {
    /// Rehearses on a token of its own. Its processes have ended when this returns.
    pub(super) fn hold(self) -> Result {
        let Self {
            directory,
            plan,
            interrupt,
            ..
        } = self;
        let token = Token::make(directory, "softhsm", &plan.token.label)?;
        let child = token.serve()?;
        interrupt.check()?;
        let hsm = child.client();
        let officer = match plan.admin {
            Some(_) => Some(token.officer(&hsm)?),
            None => None,
        };
        rehearse::rehearse(Rehearsal {
            plan,
            hsm: &hsm,
            directory,
            officer: officer.as_ref().map(|(hsm, pin)| FirstOfficer {
                hsm,
                pin,
                last_try: LastTry::Spare,
            }),
            keys: self.keys,
            papers: self.papers,
            practice: self.practice,
            tool: TOOL,
            interrupt,
            screen: screen(self.json),
        })?;
        Ok(())
    }
}

fn screen(json: bool) -> Screen {
    let now = screens::wall_clock;
    if json {
        Screen {
            now,
            report: |_, _| {},
            turn: |_| {},
            page: |_| {},
        }
    } else {
        Screen {
            now,
            report: screens::print_rehearsed_step,
            turn: screens::print_rehearsed_turn,
            page: screens::print_rehearsed_page,
        }
    }
}
