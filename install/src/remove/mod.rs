//! `dta remove`: stops an instance, and renames its own files and directories where they are.
//!
//! No record says how far a removal has come. The configuration is renamed first, so a killed run leaves an instance
//! that cannot start and that set-up refuses to build on. The next run renames the rest.

mod inventory;
pub(crate) mod leftovers;
mod moved_instance;
mod processes;
mod references;
mod remains;

use std::path::{Path, PathBuf};
use std::process::Command;

use base::error::{failed, refused, usage};
use base::files::low_level;
use base::paths::shell_quote;
use base::{Error, Result};
use cli_support::confirmation::Question;
use cli_support::terminal_io::{self, print_line, print_wrapped};
use cli_support::{Instance, RootDirArgs, no_instance_remedy, output, parse_instance_name};
use serde::Serialize;

use self::inventory::{Inventory, with_suffix};
use crate::backup::real_path;
use crate::steps;

/// Stop and disable an instance, and rename its files where they are, to NAME.removed-TIME.old.
///
/// It works for a D-TA, a login service, a proxy, a spare HSM's process or a tunnel, and for what is left of one. It
/// renames only what is at the default paths, and lists the rest.
///
/// It deletes nothing, and changes neither an HSM nor PostgreSQL. If it is interrupted, run it again.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:\n  dta remove east\n  dta remove login --yes login")]
pub struct RemoveArgs {
    /// The instance to remove.
    #[arg(value_parser = parse_instance_name)]
    name: String,
    /// For scripts: repeat the instance's name here, instead of typing it at the prompt.
    #[arg(long, value_name = "NAME")]
    yes: Option<String>,
    #[command(flatten)]
    place: RootDirArgs,
}

/// What a removal has done, and the output of `--json`.
#[derive(Serialize)]
struct RemovalOutcome {
    name: String,
    /// The folder into which an earlier release has moved the files.
    folder: Option<PathBuf>,
    /// The original paths.
    moved: Vec<PathBuf>,
    /// Where the files are now.
    renamed: Vec<PathBuf>,
    /// What the operator still has to take care of, as sentences.
    remains: Vec<String>,
    /// The shell commands that undo the removal.
    put_back: Vec<String>,
}

pub fn remove(args: &RemoveArgs) -> Result {
    let instance = Instance::new(&args.name, &real_path(&args.place.root), &[])?;
    let name = &instance.name;
    if let Some(other) = args.yes.as_ref().filter(|other| *other != name) {
        return Err(usage(format!(
            "you asked to remove {name}, but --yes names {other}"
        ))
        .remedy_is("pass the same name as the argument and to --yes"));
    }

    let found = Inventory::take(&instance)?;
    let mut suffix = found.removals.keys().next_back().cloned();
    found.ensure_removable(&instance)?;
    if !found.in_place.is_empty() {
        // Without systemd nothing here can stop a process, so say that before the question.
        if !instance.has_systemd() {
            processes::ensure_none_uses(&found.all_present())?;
        }
        confirm_removal(&instance, &found.in_place, args.yes.is_some())?;
        suffix = Some(stop_and_rename(&instance)?);
    }

    let outcome = match suffix {
        Some(suffix) => describe_removal(&instance, &suffix)?,
        None => {
            moved_instance::describe(&instance)?.ok_or_else(|| unknown_name_error(&instance))?
        }
    };
    // A killed run may have ended after its last rename.
    if instance.has_systemd() {
        steps::run_checked(Command::new("systemctl").arg("daemon-reload"))?;
        processes::forget_failed_units(&instance)?;
    }
    output::print(&outcome, print_outcome)
}

fn confirm_removal(instance: &Instance, paths: &[PathBuf], is_given: bool) -> Result {
    let name = &instance.name;
    terminal_io::mirror_until_prompt(!is_given);
    print_line(&format!("This stops {name} for good, and renames:"));
    for path in paths {
        print_line(&format!("  {}", path.display()));
    }
    if is_given {
        return Ok(());
    }

    if Question::RemoveInstance.ask_for_name("Type the instance's name to remove it: ")? != *name {
        return Err(
            refused(format!("you did not type {name}; nothing was changed"))
                .remedy_is("run the same command to be asked again"),
        );
    }
    Ok(())
}

/// Returns the suffix that the files have now.
fn stop_and_rename(instance: &Instance) -> Result<String> {
    processes::stop_units(instance)?;

    // The machine may have changed while the question was open, and systemd removes a stopped unit's sockets.
    let found = Inventory::take(instance)?;
    found.ensure_removable(instance)?;
    processes::ensure_none_uses(&found.all_present())?;

    let suffix = found.next_suffix();
    for path in &found.in_place {
        low_level::rename(path, &with_suffix(path, &suffix))
            .and_then(|()| low_level::sync_parent(path))
            .map_err(|error| {
                failed(format!("cannot rename {}: {error}", path.display()))
                    .remedy_is("fix the cause, and run the same command again")
            })?;
    }
    Ok(suffix)
}

fn describe_removal(instance: &Instance, suffix: &str) -> Result<RemovalOutcome> {
    let mut found = Inventory::take(instance)?;
    let moved = found.removals.remove(suffix).unwrap_or_default();
    let renamed = Vec::from_iter(moved.iter().map(|path| with_suffix(path, suffix)));
    // Every default path of an instance with this name has the suffix.
    let removed = Instance::at(&format!("{}{suffix}", instance.name), &instance.root);

    // The configuration comes back last. `-n` spares the files of a new instance of this name.
    let mut put_back = Vec::new();
    for (now, original) in renamed.iter().zip(&moved).rev() {
        if *original == moved_instance::unfinished_folder(instance) {
            put_back.extend(moved_instance::copy_commands(instance, now)?);
        } else {
            put_back.push(format!(
                "mv -nT {} {}",
                shell_quote(now),
                shell_quote(original)
            ));
        }
    }
    put_back.extend(start_commands(instance, &removed));

    Ok(RemovalOutcome {
        name: instance.name.clone(),
        folder: None,
        remains: remains::describe(instance, &removed, &moved, &renamed, &found.mounted)?,
        moved,
        renamed,
        put_back,
    })
}

/// The commands that start `instance` once the files of `removed` are back.
fn start_commands(instance: &Instance, removed: &Instance) -> Vec<String> {
    if !instance.has_systemd() {
        return Vec::new();
    }
    let target = removed.kind().map(|it| it.systemd_target(&instance.name));
    let mut commands = vec!["systemctl daemon-reload".to_owned()];
    commands.extend(target.map(|target| format!("systemctl start {target}")));
    commands
}

fn print_outcome(outcome: &RemovalOutcome) {
    print_line(&format!(
        "\n{} is removed. Its files, with any secrets, are now:",
        outcome.name
    ));
    for path in &outcome.renamed {
        print_line(&format!("  {}", path.display()));
    }
    print_line("\nTo put it back, run:");
    for command in &outcome.put_back {
        print_line(&format!("  {command}"));
    }
    if !outcome.remains.is_empty() {
        print_line("\nWhat remains:");
    }
    for text in &outcome.remains {
        print_wrapped("  - ", text);
    }
}

fn unknown_name_error(instance: &Instance) -> Error {
    let mut all = Instance::all(&instance.root).unwrap_or_default();
    all.retain(Instance::is_named);
    let names = Vec::from_iter(all.iter().map(|other| other.name.as_str())).join(", ");

    let remedy = match all.is_empty() {
        true => no_instance_remedy(&instance.root),
        false => format!("name one of: {names}"),
    };
    usage(format!(
        "this machine has no files of {} to rename",
        instance.name
    ))
    .remedy_is(remedy)
}

/// The refusal of a guard that cannot read `path`.
fn cannot_look(path: &Path, cause: impl Into<Box<dyn std::error::Error + Send + Sync>>) -> Error {
    refused(format!(
        "cannot inspect {}, so the removal may not be safe",
        path.display()
    ))
    .because(cause)
    .remedy_is("make it readable, or run the same command as root")
}

#[cfg(test)]
mod tests;
