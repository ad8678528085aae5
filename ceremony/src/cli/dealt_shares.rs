//! The share files that ceremonies leave in their output directory.
//!
//! A ceremony reads back only the machine's copy of a share. That copy must stay until a drill has proved the holder's
//! own, and must not be mistaken for a share of an attempt that was killed.

use std::fs;
use std::path::Path;

use base::error::{causes, failed};
use base::{Result, files};
use cli_support::console::{self, ConsoleError, print_complaint, print_wrapped};
use cli_support::files::entries;
use quorum::{Epoch, ManifestChain, Name, SetId, SetKind};

use crate::change::outputs::make_directory;
use crate::keys::paper::place_of;
use crate::keys::sharefile::ShareLabel;
use crate::terminal::Turn;

/// The remedy for a drill with the machine's copy of a share.
pub(crate) const BRING_OWN_COPY: &str =
    "copy the share to the holder's own medium, and name that copy";

/// Says when the shares that a ceremony has dealt may be deleted from the machine.
pub(crate) fn say_when_to_delete() {
    print_wrapped(
        "Next: ",
        "each holder copies their share to their own medium. Delete an unlock or domain share here only after its \
         holder's copy has passed a drill (`dta ceremony drill`).",
    );
}

/// Whether a drill may take this share file or page. If it lies beside a transcript, a person is asked whose copy it is,
/// and a script gets a warning.
pub(crate) fn may_drill(share: &Path, turn: Turn) -> Result<bool, ConsoleError> {
    let is_transcript = |file: &Path| {
        let name = file.file_name().unwrap_or_default().to_string_lossy();
        name.starts_with("transcript") && name.ends_with(".json")
    };
    let beside = share
        .canonicalize()
        .map(|real| entries(files::raw::directory(&real)));
    if !beside.is_ok_and(|all| all.iter().any(|file| is_transcript(file))) {
        return Ok(true);
    }

    let fact = format!(
        "{} lies beside a ceremony's transcript, so it may be the machine's copy. A drill proves only the copy that it \
         reads.",
        share.display()
    );
    if turn == Turn::AtTerminal && cli_support::consent::is_watched() {
        print_complaint("", &fact);
        return console::ask_yes("Is it the holder's own copy?");
    }

    print_complaint("warning: ", &fact);
    Ok(true)
}

/// The sets that are in force after a commit.
pub(crate) struct LiveSets<'a> {
    pub(crate) authority: &'a Name,
    pub(crate) epoch: Epoch,
    pub(crate) ids: Vec<SetId>,
}

impl<'a> LiveSets<'a> {
    pub(crate) fn of(chain: &'a ManifestChain) -> Self {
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
    pub(crate) fn put_others_aside(&self, out: &Path) {
        let void = out.join("void");
        for file in entries(out).iter().filter(|file| self.is_void(file)) {
            let what = format!(
                "{} is from an attempt that never took effect, and opens nothing.",
                file.display()
            );
            match move_into(&void, file) {
                Ok(()) => print_complaint(
                    "note: ",
                    &format!("{what} It is now in {}.", void.display()),
                ),
                Err(error) => print_complaint(
                    "warning: ",
                    &format!("{what} It stays there: {}", causes(&error)),
                ),
            }
        }
    }

    /// Whether a file is a share from another attempt at this epoch. Admin sets count their epochs separately, so their
    /// shares are never void.
    fn is_void(&self, file: &Path) -> bool {
        place_of(file).is_some_and(|name| {
            let label = ShareLabel::of(file, name.set_id);
            let is_ours = |kind| label.is_for(self.authority, kind);
            name.epoch == self.epoch
                && !self.ids.contains(&name.set_id)
                && (is_ours(SetKind::Unlock) || is_ours(SetKind::Domain))
        })
    }
}

fn move_into(directory: &Path, file: &Path) -> Result {
    let target = directory.join(file.file_name().unwrap_or_default());
    make_directory(directory)?;
    files::refuse_existing(&target)?;

    fs::rename(file, &target).map_err(failed)?;
    files::sync_directory(&target)?;
    Ok(files::sync_directory(file)?)
}
