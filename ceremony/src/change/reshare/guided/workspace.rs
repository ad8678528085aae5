//! The files of one guided reshare, in the current directory.
//!
//! Their names have the epoch that the reshare begins, so successive reshares can share a directory. The plan is written
//! first. The request is written before any commit and removed last, so it marks a reshare that is not finished.

use std::fs::{File, TryLockError};
use std::path::{Path, PathBuf};

use base::error::{conflict, failed};
use base::files::low_level;
use base::{Error, Result};
use cli_support::instance_files::entries;
use holder::RequestToHolder;
use operator_protocol::armour::ArmourKind;
use operator_protocol::change::ManifestChangeRequest;
use operator_protocol::temporary_holder;
use quorum::ManifestChain;

use crate::answers::directory;
use crate::change::outputs::create_directory;
use crate::keys::paper;

/// Keeps other runs out of the current directory while the returned file is open.
pub(super) fn lock() -> Result<File> {
    let here = Path::new(".");
    let directory = File::open(here).map_err(|error| file_error("open", here, &error))?;
    match directory.try_lock() {
        Ok(()) => Ok(directory),
        Err(TryLockError::WouldBlock) => Err(conflict(
            "another `dta reshare` is running in this directory",
        )
        .remedy_is("wait until it has ended, and run the same command again")),
        Err(TryLockError::Error(error)) => Err(file_error("lock", here, &error)),
    }
}

pub(super) struct ReshareFiles {
    pub(super) plan: PathBuf,
    pub(super) request: PathBuf,
    /// The directory for the documents, and for the shares of holders who answer at this machine.
    pub(super) out: PathBuf,
}

impl ReshareFiles {
    pub(super) fn for_next_epoch(chain: &ManifestChain) -> Self {
        Self::new(chain, 1)
    }

    pub(super) fn for_current_epoch(chain: &ManifestChain) -> Self {
        Self::new(chain, 0)
    }

    fn new(chain: &ManifestChain, epochs_ahead: u64) -> Self {
        let manifest = chain.current();
        let epoch = u64::from(manifest.unlock.epoch().number()) + epochs_ahead;

        // A D-TA's name may have slashes and spaces, and people paste these names into commands.
        let name = manifest
            .authority
            .as_str()
            .replace(|letter: char| !letter.is_alphanumeric(), "-");
        let reshare = Self::with_stem(&format!("{name}-reshare-{epoch}"));

        // 0.10.0 named a handover like any other reshare. One that it has begun keeps those names.
        let is_handover = epoch == 2 && temporary_holder::is_in(&chain.manifests()[0].manifest);
        if is_handover && !reshare.plan.exists() && !reshare.request.exists() {
            return Self::with_stem(&format!("{name}-handover"));
        }
        reshare
    }

    fn with_stem(stem: &str) -> Self {
        let stem = stem.trim_start_matches('-');
        Self {
            plan: format!("{stem}.toml").into(),
            request: format!("{stem}-request.txt").into(),
            out: stem.into(),
        }
    }

    /// Brings the request file up to date. Returns the request that it held, if that was of an earlier session.
    pub(super) fn write_request(
        &self,
        request: &ManifestChangeRequest,
    ) -> Result<Option<RequestToHolder>> {
        directory::write_request(
            &self.request,
            &request.to_armour(ArmourKind::ReshareRequest),
        )
    }

    /// Renames the plan, so that no later run or holder's tool takes it. Returns its new name, if there was a plan.
    pub(super) fn set_plan_aside(&self) -> Result<Option<PathBuf>> {
        if !self.plan.exists() {
            return Ok(None);
        }

        let mut number = 1;
        loop {
            let aside = self.plan.with_extension(format!("cancelled-{number}"));
            if !aside.exists() {
                low_level::rename_to_new(&self.plan, &aside)
                    .map_err(|error| file_error("rename", &self.plan, &error))?;
                return Ok(Some(aside));
            }
            number += 1;
        }
    }

    /// The shares that any run has written, and then the other files among `written`.
    pub(super) fn shares_and_documents(&self, mut written: Vec<PathBuf>) -> Vec<PathBuf> {
        // After the commit, a shorter list is better than none.
        let mut all = entries(&self.out).unwrap_or_default();
        all.retain(|file| paper::parse_path(file).is_some());

        written.retain(|file| !all.contains(file));
        all.extend(written);
        all
    }

    /// Moves the approvals and answers that were used out of the next reshare's way.
    pub(super) fn archive(&self, used: &[PathBuf]) -> Result {
        let directory = self.out.join("received");
        for file in used {
            create_directory(&directory)?;
            let target = directory.join(file.file_name().unwrap_or_default());
            low_level::rename_to_new(file, &target)
                .map_err(|error| file_error("move", file, &error))?;
        }
        Ok(())
    }
}

fn file_error(verb: &str, file: &Path, error: &std::io::Error) -> Error {
    failed(format!("cannot {verb} {}: {error}", file.display()))
}
