//! Keeps set-up from building a new instance on the files of an earlier one.
//!
//! Set-up writes an instance's configuration before any of its data. So data without a configuration is an earlier
//! instance's, and data with one belongs to a run that can be resumed.

use std::path::PathBuf;

use base::Result;
use base::error::conflict;
use cli_support::instance_files::entries;
use cli_support::{Instance, InstanceKind};

use super::{inventory, unfinished_folder, working_files};
use crate::backup::file_name;
use crate::login_selector::REQUEST_FILE;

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
    let mut found = setup_drop_ins(instance)?;
    found.extend(if_not_empty(instance.default_state_dir(kind))?);

    // A restore needs the backups and the anchor that have survived.
    if command != SetupCommand::PlainDta || !found.is_empty() {
        found.extend(if_not_empty(instance.backup_folder(kind))?);
        if kind == InstanceKind::Dta {
            found.extend(if_not_empty(instance.default_anchor_dir())?);
        }
    }

    let is_first_guided_run = command == SetupCommand::GuidedDta
        || command == SetupCommand::LoginRequest && !instance.etc(REQUEST_FILE).exists();
    if is_first_guided_run {
        found.extend(working_files::belonging_to(instance));
        found.extend(working_files::of_removed(instance)?);
    }
    if found.is_empty() {
        return Ok(());
    }

    // A token alone proves no earlier instance: the operator may have prepared it for this one.
    if kind == InstanceKind::Dta {
        found.extend(if_not_empty(instance.softhsm_dir())?);
    }
    found.sort();
    found.dedup();
    let list = Vec::from_iter(found.iter().map(|path| path.display().to_string())).join(", ");
    Err(conflict(format!(
        "an earlier instance called {} has left files here, so nothing was written: {list}",
        instance.name
    ))
    .remedy_is(format!(
        "run `{}`, which moves them into one folder, and then this command again",
        remove_command(instance)
    )))
}

/// The rest of an interrupted removal would take a new instance's files with it.
pub(crate) fn ensure_no_removal_under_way(instance: &Instance) -> Result {
    if !unfinished_folder(instance).exists() {
        return Ok(());
    }
    Err(
        conflict(format!("the removal of {} is not finished", instance.name)).remedy_is(format!(
            "run `{}`, and then this command again",
            remove_command(instance)
        )),
    )
}

/// The drop-ins that set-up has written. The operator's own may have been prepared for the new instance.
fn setup_drop_ins(instance: &Instance) -> Result<Vec<PathBuf>> {
    let mut files = Vec::new();
    for directory in inventory::unit_files(instance)? {
        files.extend(entries(&directory)?);
    }
    files.retain(|file| file_name(file) == "10-setup.conf");
    Ok(files)
}

fn if_not_empty(directory: PathBuf) -> Result<Option<PathBuf>> {
    let is_empty = entries(&directory)?.is_empty();
    Ok((!is_empty).then_some(directory))
}

fn remove_command(instance: &Instance) -> String {
    format!("dta remove {}{}", instance.name, instance.root_flag())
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
