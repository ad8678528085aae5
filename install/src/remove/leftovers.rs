//! Keeps set-up from building a new instance on the files of an earlier one.
//!
//! Set-up writes an instance's configuration before any of its data. So data without a configuration is an earlier
//! instance's, and data with one belongs to a run that can be resumed.

use std::path::{Path, PathBuf};

use base::error::conflict;
use base::{Result, files};
use cli_support::instance_files::entries;
use cli_support::{Instance, InstanceKind};

use super::inventory::Inventory;
use super::moved_instance::{latest_folder, unfinished_folder};
use crate::backup::{file_name, has_extension};
use crate::login_selector::REQUEST_FILE;
use crate::steps::dta_command;

const PLAN_ENDING: &str = "-plan.toml";

/// The command that is about to write an instance's files.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum SetupCommand {
    /// `dta init`.
    GuidedDta,
    /// `dta setup` for a D-TA. It also prepares a machine for a restore from a single file.
    PlainDta,
    /// `dta login request`.
    LoginRequest,
    /// `dta login start`, and `dta setup` for a login service.
    Login,
}

/// Refuses, and lists all leftovers at once.
pub(crate) fn ensure_none(instance: &Instance, command: SetupCommand) -> Result {
    ensure_no_removal_under_way(instance)?;
    // An instance of the other kind may have this name. Its files are in use, so never advise removing them.
    if instance.is_configured() || crate::intent::unfinished(instance)?.is_some() {
        return Ok(());
    }

    let kind = match command {
        SetupCommand::GuidedDta | SetupCommand::PlainDta => InstanceKind::Dta,
        SetupCommand::LoginRequest | SetupCommand::Login => InstanceKind::Login,
    };
    let inventory = Inventory::take(instance)?;
    let mut found = setup_drop_ins(&inventory)?;
    found.extend(if_not_empty(instance.default_state_dir(kind))?);

    // A restore needs the backups and the anchor that have survived.
    if command != SetupCommand::PlainDta || !found.is_empty() {
        found.extend(if_not_empty(instance.backup_folder(kind))?);
        if kind == InstanceKind::Dta {
            found.extend(if_not_empty(instance.default_anchor_dir())?);
        }
    }

    // A token alone proves no earlier instance: the operator may have prepared it for this one.
    if kind == InstanceKind::Dta && !found.is_empty() {
        found.extend(if_not_empty(instance.softhsm_dir())?);
    }

    // Nor does a plan alone, or a name that a D-TA on another machine may have too.
    let mut working = Vec::new();
    let is_first_guided_run = command == SetupCommand::GuidedDta
        || command == SetupCommand::LoginRequest && !files::exists(&instance.etc(REQUEST_FILE))?;
    let was_removed = !inventory.removals.is_empty() || latest_folder(instance)?.is_some();
    if is_first_guided_run && (was_removed || !found.is_empty()) {
        working = working_files(instance)?;
    }
    if found.is_empty()
        && working
            .iter()
            .all(|file| file_name(file).ends_with(PLAN_ENDING))
    {
        return Ok(());
    }

    let (mounted, own): (Vec<_>, Vec<_>) = found
        .into_iter()
        .partition(|path| inventory.mounted.contains(path));
    let mut steps = Vec::new();
    if !own.is_empty() {
        steps.push(format!("run `{}`", dta_command("remove", instance)));
    }
    if !mounted.is_empty() {
        steps.push(format!("unmount or empty {}", list(&mounted)));
    }
    if !working.is_empty() {
        steps.push(format!("move {} to another directory", list(&working)));
    }

    Err(conflict(format!(
        "an earlier instance called {} has left files here, so nothing was written: {}",
        instance.name,
        list(&[own, mounted, working].concat())
    ))
    .remedy_is(format!("{}; then run this command again", steps.join("; "))))
}

/// The files in the working directory that have the names which the guided commands give to this instance's.
pub(super) fn working_files(instance: &Instance) -> Result<Vec<PathBuf>> {
    let mut found = Vec::new();
    for path in entries(Path::new("."))? {
        let name = file_name(&path);
        if name
            .strip_prefix(&instance.name)
            .is_some_and(is_working_file_ending)
        {
            found.push(name.into());
        }
    }
    Ok(found)
}

fn is_working_file_ending(ending: &str) -> bool {
    let has_start = |starts: &[&str]| starts.iter().any(|start| ending.starts_with(start));
    [PLAN_ENDING, "-ceremony", ".recovery-key"].contains(&ending)
        || has_start(&["-handover", "-reshare-"])
        || has_start(&["-unlock-", "-admin-", "-domain-"]) && ending.ends_with(".share")
}

pub(crate) fn list(paths: &[PathBuf]) -> String {
    Vec::from_iter(paths.iter().map(|path| path.display().to_string())).join(", ")
}

/// An interrupted removal of 0.10.0 may have moved the state, and left the configuration.
pub(crate) fn ensure_no_removal_under_way(instance: &Instance) -> Result {
    if !files::exists(&unfinished_folder(instance))? {
        return Ok(());
    }
    Err(
        conflict(format!("the removal of {} is not finished", instance.name)).remedy_is(format!(
            "run `{}`, and then this command again",
            dta_command("remove", instance)
        )),
    )
}

/// The drop-ins that set-up has written. The operator's own may have been prepared for the new instance.
fn setup_drop_ins(inventory: &Inventory) -> Result<Vec<PathBuf>> {
    let mut found = Vec::new();
    for path in &inventory.in_place {
        if has_extension(path, &["d"]) {
            found.extend(entries(path)?);
        }
    }
    found.retain(|file| file_name(file) == "10-setup.conf");
    Ok(found)
}

fn if_not_empty(directory: PathBuf) -> Result<Option<PathBuf>> {
    let is_empty = entries(&directory)?.is_empty();
    Ok((!is_empty).then_some(directory))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_token_is_a_leftover_only_beside_other_leftovers() {
        let root = tempfile::tempdir().unwrap();
        let instance = Instance::at("east", root.path());
        let check = || ensure_none(&instance, SetupCommand::PlainDta);

        std::fs::create_dir_all(instance.softhsm_dir().join("token")).unwrap();
        check().unwrap();

        let state = instance.default_state_dir(InstanceKind::Dta);
        std::fs::create_dir_all(state.join("audit")).unwrap();
        let refusal = check().unwrap_err().to_string();
        for listed in ["var/lib/dta/east", "var/lib/dta-hsm/east"] {
            assert!(refusal.contains(listed), "{refusal}");
        }
    }
}
