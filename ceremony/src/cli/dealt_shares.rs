//! The share files that ceremonies leave in their output directory.
//!
//! A ceremony reads back only the machine's copy of a share. That copy must stay until a drill has proved the holder's
//! own, and must not be mistaken for a share of an attempt that was killed.

use std::path::Path;

use base::error::{error_chain, failed};
use base::{Result, files};
use cli_support::confirmation::Question;
use cli_support::instance_files::entries;
use cli_support::terminal_io::{self, PromptError, print_diagnostic, print_wrapped};
use quorum::{Epoch, ManifestChain, Name, SetId, SetKind};

use crate::change::outputs::create_directory;
use crate::keys::paper::parse_path;
use crate::keys::sharefile::ShareFileLabel;

/// The remedy for a drill with the machine's copy of a share.
pub(crate) const OWN_COPY_REMEDY: &str =
    "copy the share to the holder's own medium, and pass the path of that copy";

/// Says when the shares that a ceremony has dealt may be deleted from the machine.
pub(crate) fn print_deletion_advice() {
    print_wrapped(
        "Next: ",
        "each holder keeps their share on their own medium. Whoever took a turn here has it beside their key file. Delete \
         an unlock or recovery share here only after its holder's copy has passed a drill (`dta ceremony drill`).",
    );
}

/// For a drill: says that this share file or page may be the ceremony's copy, unless no transcript lies beside it.
/// Returns whether it has said so.
pub(crate) fn warn_if_ceremonys_copy(share: &Path) -> bool {
    let is_transcript = |file: &Path| {
        let name = file.file_name().unwrap_or_default().to_string_lossy();
        name.starts_with("transcript") && name.ends_with(".json")
    };
    // Reading a missing share has an error of its own.
    let Ok(real) = share.canonicalize() else {
        return false;
    };
    let place = match entries(files::low_level::parent_directory(&real)) {
        Ok(all) if !all.iter().any(|file| is_transcript(file)) => return false,
        Ok(_) => "the same directory as a ceremony's transcript",
        Err(_) => "a directory that cannot be listed",
    };

    let fact = format!(
        "{} is in {place}, so it may be the ceremony's copy rather than the holder's. A drill tests only the copy that \
         it reads.",
        share.display()
    );
    print_diagnostic("warning: ", &fact);
    true
}

/// Whether a drill may take the share that a holder has just named at the terminal.
pub(crate) fn may_drill(share: &Path) -> Result<bool, PromptError> {
    Ok(!warn_if_ceremonys_copy(share) || terminal_io::ask_yes(Question::DrillOwnCopy.text())?)
}

/// The sets that are in force after a commit.
pub(crate) struct ActiveShareSets<'a> {
    pub(crate) authority: &'a Name,
    pub(crate) epoch: Epoch,
    pub(crate) ids: Vec<SetId>,
}

impl<'a> ActiveShareSets<'a> {
    pub(crate) fn from_chain(chain: &'a ManifestChain) -> Self {
        let manifest = chain.current();
        Self {
            authority: &manifest.authority,
            epoch: manifest.unlock.epoch(),
            ids: manifest.sets().map(|(_, set)| set.set_id()).collect(),
        }
    }

    /// Moves the shares that other attempts have dealt for this epoch from `out` into `out/void`.
    ///
    /// Only a file's name says whose it is, so nothing is deleted. The commit stands, so a failure is only a warning.
    pub(crate) fn move_void_shares(&self, out: &Path) {
        let void = out.join("void");
        let files = entries(out).unwrap_or_else(|error| {
            let what = format!(
                "shares that cannot unlock anything may be left: {}",
                error_chain(&error)
            );
            print_diagnostic("warning: ", &what);
            Vec::new()
        });
        for file in files.iter().filter(|file| self.is_void(file)) {
            let what = format!(
                "{} is from an attempt that never took effect, and cannot unlock anything.",
                file.display()
            );
            match move_into(&void, file) {
                Ok(()) => print_diagnostic(
                    "note: ",
                    &format!("{what} It is now in {}.", void.display()),
                ),
                Err(error) => print_diagnostic(
                    "warning: ",
                    &format!("{what} It could not be moved: {}", error_chain(&error)),
                ),
            }
        }
    }

    /// Whether a file is a share from another attempt at this epoch. Admin sets count their epochs separately, so their
    /// shares are never void.
    fn is_void(&self, file: &Path) -> bool {
        parse_path(file).is_some_and(|name| {
            let label = ShareFileLabel::from_path(file, name.set_id);
            let is_ours = |kind| label.is_for(self.authority, kind);
            name.epoch == self.epoch
                && !self.ids.contains(&name.set_id)
                && (is_ours(SetKind::Unlock) || is_ours(SetKind::Domain))
        })
    }
}

fn move_into(directory: &Path, file: &Path) -> Result {
    let target = directory.join(file.file_name().unwrap_or_default());
    create_directory(directory)?;
    files::ensure_absent(&target)?;

    files::low_level::rename(file, &target).map_err(failed)?;
    files::sync_directory(&target)?;
    Ok(files::sync_directory(file)?)
}
