//! An operator's consent. A holder's consent is a `HolderTurn` in the crate `ceremony`, because it ends in a signature.
//!
//! Only a person at a terminal or a flag gives consent. Without either, a question is a usage error that names the flag.

use std::io::IsTerminal;

use base::error::refused;
use base::{Error, Result};

use crate::terminal_io::{self, RequiredInput};

/// What a command lacks if it has no `--yes` and cannot ask.
pub const CONSENT: RequiredInput = RequiredInput {
    what: "your consent",
    remedy: "pass --yes, or run this command in a terminal",
};

/// Every question by which a command asks for consent. `tests/system/maintenance/consent.rs` runs each of them without a terminal.
#[derive(Clone, Copy, Debug, PartialEq, Eq, strum::EnumIter)]
pub enum Question {
    // A D-TA.
    GrantHsmAccess,
    Initialise,
    AcceptCustomer,
    RetireKey,
    ExportLogKey,
    DrillOwnCopy,
    ReshareUnchanged,
    CommitReshare,
    DeclareHsmGone,
    ReclaimHsms,
    LockForGood,

    // A restore, and a removal.
    TrustAuthorityId,
    Restore,
    Recover,
    TakeOverHsm,
    RestoreDatabase,
    RemoveInstance,

    // A customer.
    AcceptNewLog,
    WipeKeysInUse,

    // A login service.
    TrustDtas,
    ChangeGroup,
    TrustChangedDtas,
    FinishSplit,
    ReplaceKeys,
    CopyNewKeys,
    RevokeSuspectDevices,
    ApplyTables,
    ApplyEdits,
    PromoteUser,
    AcknowledgeRollback,
    AcknowledgeUndelivered,
    AcknowledgeSuspension,
    AcknowledgeRequests,
}

impl Question {
    pub fn all() -> impl Iterator<Item = Self> {
        <Self as strum::IntoEnumIterator>::iter()
    }

    #[must_use]
    pub fn text(self) -> &'static str {
        match self {
            Self::GrantHsmAccess => "Give the HSM's service this access?",
            Self::Initialise => "Initialise the D-TA with this plan?",
            Self::AcceptCustomer => {
                "Has the requester confirmed this fingerprint, and do you accept?"
            }
            Self::RetireKey => "Retire this key?",
            Self::ExportLogKey => "Export the log key?",
            Self::DrillOwnCopy => "Is it the holder's own copy?",
            Self::ReshareUnchanged => "You have named no change. Give the same holders new shares?",
            Self::CommitReshare => "Commit the reshare? The old shares then stop working.",
            Self::DeclareHsmGone => "Declare this HSM gone?",
            Self::ReclaimHsms => {
                "Is this the machine that customers use, and not an older snapshot?"
            }
            Self::LockForGood => "Lock it anyway?",

            Self::TrustAuthorityId => "Is it the same authority id?",
            Self::Restore => "Restore it?",
            Self::Recover => "Recover the D-TA with this plan?",
            Self::TakeOverHsm => "Are this D-TA's other machines permanently shut down?",
            Self::RestoreDatabase => "Replace the login service's database with this backup?",
            Self::RemoveInstance => "Remove this instance?",

            Self::AcceptNewLog => "Have they confirmed it?",
            Self::WipeKeysInUse => "Wipe the old keys?",

            Self::TrustDtas => {
                "Has each operator confirmed their fingerprint, and is the list complete?"
            }
            Self::ChangeGroup => "Make this change?",
            Self::TrustChangedDtas => {
                "Has each operator confirmed their fingerprint, and do you want this change?"
            }
            Self::FinishSplit => {
                "Finish the last split, so that every D-TA permanently wipes its old keys?"
            }
            Self::ReplaceKeys => {
                "Has each operator confirmed their fingerprint, and do you replace all keys?"
            }
            Self::CopyNewKeys => "Replace all keys of the login service on this machine?",
            Self::RevokeSuspectDevices => "Revoke these devices?",
            Self::ApplyTables => "Apply these tables?",
            Self::ApplyEdits => "Apply these edits?",
            Self::PromoteUser => "Does all of that belong to this user?",
            Self::AcknowledgeRollback => "Have you repeated the changes that may be lost?",
            Self::AcknowledgeUndelivered => "Have you followed up on what was given up?",
            Self::AcknowledgeSuspension => "Has each operator suspended that customer?",
            Self::AcknowledgeRequests => {
                "Is that key revoked, or do you know who has made these requests?"
            }
        }
    }

    /// The flag that answers this question in advance.
    #[must_use]
    pub fn flag(self) -> &'static str {
        match self {
            Self::RetireKey => "--yes KEY",
            Self::ExportLogKey => "--yes NAME",
            Self::DeclareHsmGone => "--yes SERIAL",
            Self::RemoveInstance => "--yes with the instance's name",
            Self::DrillOwnCopy => "--own-copy",
            Self::TrustAuthorityId => "--authority-id",
            Self::TakeOverHsm => "--take-over-hsm",
            Self::GrantHsmAccess => "--hsm-group or --hsm-writable as shown above",
            _ => "--yes",
        }
    }

    /// Fails with exit code 2 if nobody is there to answer.
    pub fn ensure_can_ask(self) -> Result {
        CONSENT.ensure_can_ask().map_err(|error| {
            Error::from(error).remedy_is(format!(
                "pass {}, or run this command in a terminal, to answer: {}",
                self.flag(),
                self.text()
            ))
        })
    }

    /// For a step that cannot be undone, a person types a name in place of "yes". Returns what was typed.
    pub fn ask_for_name(self, prompt: &str) -> Result<String> {
        self.ensure_can_ask()?;
        Ok(terminal_io::ask(prompt, CONSENT)?)
    }
}

/// Asks, unless consent `is_given` by the question's flag. `otherwise` is what a person who says no can do next.
pub fn confirm(is_given: bool, question: Question, otherwise: &str) -> Result {
    if is_given {
        return Ok(());
    }

    question.ensure_can_ask()?;
    if !terminal_io::ask_yes(question.text())? {
        return Err(refused("you answered no").remedy_is(otherwise));
    }
    Ok(())
}

/// Whether a person would see an offer and can take it. Never a reason to skip [`confirm`].
#[must_use]
pub fn is_interactive() -> bool {
    terminal_io::can_ask() && std::io::stderr().is_terminal()
}
