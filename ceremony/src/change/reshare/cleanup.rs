//! Cleans up a failed reshare at one terminal: aborts it, removes its files, and explains why to the people present.

use std::fs;
use std::path::{Path, PathBuf};

use base::{Error, ExitKind};
use cli_support::operator_client::{OperatorSocketArgs, manifest_chain};
use cli_support::terminal_io::print_diagnostic;
use operator_protocol::change::ManifestChangeRequest;
use wire::{Problem, ProblemType};

use super::command::ReshareArgs;
use crate::change::driver::{ChangeCeremony, abandon, find_open};
use crate::terminal::screens;
use crate::unlock::SessionRefusal;

/// Which command opened the reshare.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ReshareOpener {
    /// This command, for the holders present. Nobody else knows about it.
    ThisCommand,
    /// An earlier command, for remote holders.
    EarlierCommand,
}

/// How far the reshare got before it failed.
pub(super) struct FailedReshare<'a> {
    pub(super) socket: &'a OperatorSocketArgs,
    pub(super) request: &'a ManifestChangeRequest,
    pub(super) opener: ReshareOpener,
    /// The authority was asked to commit the new set.
    pub(super) commit_requested: bool,
    /// New shares that were written.
    pub(super) files: &'a [PathBuf],
    /// The directory of the new shares, if this command created it.
    pub(super) directory: Option<&'a Path>,
}

/// Which set is current.
#[derive(Clone, Copy, PartialEq, Eq)]
enum ActiveSet {
    Old,
    New,
    Unknown,
}

impl FailedReshare<'_> {
    /// Aborts an uncommitted reshare that this command opened, instead of letting it expire. Returns the error to
    /// report.
    pub(super) fn clean_up(&self, error: Error) -> Error {
        let gone = self.is_not_open(&error);
        let mut ended = gone;
        if self.opener == ReshareOpener::ThisCommand && !gone {
            ended = abandon::<ReshareArgs>(self.socket);
            if ended && !self.commit_requested {
                eprintln!("{}", ReshareArgs::ABORTED);
            }
        }

        let active_set = self.active_set();
        // A commit that reported failure may turn out to be complete at the next start.
        let certain = gone || !self.commit_requested;
        if ended && certain && active_set == ActiveSet::Old {
            self.remove_new_shares();
        } else if self.opener == ReshareOpener::ThisCommand {
            for path in self.files {
                print_diagnostic("left: ", &path.display().to_string());
            }
        }

        match gone {
            true => self.not_open_error(active_set),
            false => error,
        }
    }

    /// Whether the reshare is no longer open, according to the authority or the clock.
    fn is_not_open(&self, error: &Error) -> bool {
        let problem = error.downcast_ref::<Problem>();
        let late = |answer: &SessionRefusal| matches!(answer, SessionRefusal::Expired { .. });
        problem.is_some_and(|problem| problem.kind() == ProblemType::NotFound)
            || error.downcast_ref::<SessionRefusal>().is_some_and(late)
                && matches!(find_open::<ReshareArgs>(self.socket), Ok(None))
    }

    fn active_set(&self) -> ActiveSet {
        let before = self.request.chain.current().hash();
        match manifest_chain(self.socket) {
            Ok(chain) if chain.current().hash() == before => ActiveSet::Old,
            Ok(_) => ActiveSet::New,
            Err(_) => ActiveSet::Unknown,
        }
    }

    /// Removes the shares of a set that never took effect. They open nothing, but holders might keep them.
    fn remove_new_shares(&self) {
        for path in self.files {
            let word = match base::files::low_level::remove_if_exists(path) {
                Ok(()) => "removed: ",
                Err(_) => "left: ",
            };
            print_diagnostic(word, &path.display().to_string());
        }

        if let Some(directory) = self.directory {
            // This fails harmlessly if the directory contains anything else.
            let _ = fs::remove_dir(directory);
        }
    }

    /// Explains why the authority no longer has an open reshare.
    fn not_open_error(&self, active_set: ActiveSet) -> Error {
        let expires = self.request.session.session.expires;
        let (exit, message, remedy) = match active_set {
            ActiveSet::Old if screens::wall_clock() >= expires => (
                ExitKind::Refused,
                format!("the reshare expired at {expires}; the old shares are still valid"),
                "run it again; --minutes sets how long it stays open",
            ),
            ActiveSet::Old => (
                ExitKind::Refused,
                "somebody else aborted the reshare; the old shares are still valid".to_owned(),
                "ask the operator, then run it again",
            ),
            ActiveSet::New => (
                ExitKind::Conflict,
                "another command completed the reshare; the new shares are now in effect"
                    .to_owned(),
                "`dta ceremony reshare --papers --out DIR` writes its ceremony documents",
            ),
            ActiveSet::Unknown => (
                ExitKind::Failed,
                "the reshare is no longer open".to_owned(),
                "keep both the old and the new shares; `dta status` shows the current epoch",
            ),
        };

        Error::new(exit, message).remedy_is(remedy)
    }
}
