//! Cleans up a failed reshare at one terminal: aborts it, removes its files, and explains why to the people present.

use std::fs;
use std::path::{Path, PathBuf};

use base::{Error, Exit};
use cli_support::console::print_complaint;
use cli_support::socket::{SocketArgs, manifest_chain};
use operator_protocol::change::ChangeRequest;
use wire::{Problem, ProblemType};

use super::command::ReshareArgs;
use crate::change::driver::{Change, abandon, find};
use crate::terminal::screens;
use crate::unlock::AnswerError;

/// Which command opened the reshare.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Opened {
    /// This command, for the holders present. Nobody else knows about it.
    Here,
    /// An earlier command, for remote holders.
    Before,
}

/// How far the reshare got before it failed.
pub(super) struct Failed<'a> {
    pub(super) socket: &'a SocketArgs,
    pub(super) request: &'a ChangeRequest,
    pub(super) opened: Opened,
    /// The authority was asked to commit the new set.
    pub(super) commit_was_asked: bool,
    /// New shares that were written.
    pub(super) files: &'a [PathBuf],
    /// The directory of the new shares, if this command created it.
    pub(super) directory: Option<&'a Path>,
}

/// Which set is current.
#[derive(Clone, Copy, PartialEq, Eq)]
enum InForce {
    Old,
    New,
    Unknown,
}

impl Failed<'_> {
    /// Aborts an uncommitted reshare that this command opened, instead of letting it expire. Returns the error to
    /// report.
    pub(super) fn end(&self, error: Error) -> Error {
        let gone = self.is_not_open(&error);
        let mut ended = gone;
        if self.opened == Opened::Here && !gone {
            ended = abandon::<ReshareArgs>(self.socket);
            if ended && !self.commit_was_asked {
                eprintln!("{}", ReshareArgs::ABORTED);
            }
        }

        let in_force = self.in_force();
        // A commit that reported failure may turn out to be complete at the next start.
        let certain = gone || !self.commit_was_asked;
        if ended && certain && in_force == InForce::Old {
            self.remove();
        } else if self.opened == Opened::Here {
            for path in self.files {
                print_complaint("left: ", &path.display().to_string());
            }
        }

        match gone {
            true => self.not_open(in_force),
            false => error,
        }
    }

    /// Whether the reshare is no longer open, according to the authority or the clock.
    fn is_not_open(&self, error: &Error) -> bool {
        let problem = error.downcast_ref::<Problem>();
        let late = |answer: &AnswerError| matches!(answer, AnswerError::Expired { .. });
        problem.is_some_and(|problem| problem.kind() == ProblemType::NotFound)
            || error.downcast_ref::<AnswerError>().is_some_and(late)
                && matches!(find::<ReshareArgs>(self.socket), Ok(None))
    }

    fn in_force(&self) -> InForce {
        let before = self.request.chain.current().hash();
        match manifest_chain(self.socket) {
            Ok(chain) if chain.current().hash() == before => InForce::Old,
            Ok(_) => InForce::New,
            Err(_) => InForce::Unknown,
        }
    }

    /// Removes the shares of a set that never took effect. They open nothing, but holders might keep them.
    fn remove(&self) {
        for path in self.files {
            let word = match fs::remove_file(path) {
                Ok(()) => "removed: ",
                Err(_) => "left: ",
            };
            print_complaint(word, &path.display().to_string());
        }

        if let Some(directory) = self.directory {
            // This fails harmlessly if the directory contains anything else.
            let _ = fs::remove_dir(directory);
        }
    }

    /// Explains why the authority no longer has an open reshare.
    fn not_open(&self, in_force: InForce) -> Error {
        let expires = self.request.session.session.expires;
        let (exit, message, remedy) = match in_force {
            InForce::Old if screens::wall_clock() >= expires => (
                Exit::Refused,
                format!("the reshare expired at {expires}; the old set is still current"),
                "run it again; --minutes sets how long it stays open",
            ),
            InForce::Old => (
                Exit::Refused,
                "somebody else aborted the reshare; the old set is still current".to_owned(),
                "ask the operator, then run it again",
            ),
            InForce::New => (
                Exit::Conflict,
                "another command completed the reshare; the new set is now current".to_owned(),
                "`dta ceremony reshare --papers --out DIR` writes its papers",
            ),
            InForce::Unknown => (
                Exit::Failed,
                "the reshare is no longer open".to_owned(),
                "keep both the old and the new shares; `dta status` shows the current epoch",
            ),
        };

        Error::new(exit, message).remedy_is(remedy)
    }
}
