//! `dta remove`: stops an instance, and moves its files into one dated folder.
//!
//! The folder is called `NAME.unfinished` until the last file has arrived. Its record lists every path before the first
//! one moves, so a later run can finish without the configuration.

mod inventory;
pub(crate) mod leftovers;
mod processes;
mod put_back;
mod references;
mod relocate;
mod remains;
mod working_files;

use std::fs::{self, File};
use std::path::{Component, Path, PathBuf};
use std::process::Command;

use base::error::{conflict, failed, refused, usage};
use base::files;
use base::files::low_level::{self, NewFileOwner};
use base::text::MAX_FILE_LEN;
use base::time::{Timestamp, unix_seconds};
use base::{Error, Result};
use cli_support::confirmation::Question;
use cli_support::instance_files::{create_error, entries};
use cli_support::terminal_io::{self, print_line, print_wrapped};
use cli_support::{Instance, RootDirArgs, no_instance_remedy, output, parse_instance_name};
use quorum::FormatVersion1;
use serde::{Deserialize, Serialize};

use self::inventory::Inventory;
use crate::backup::{file_name, real_path};
use crate::steps;

const REMOVED_DIR: &str = "var/lib/dta-removed";
const RECORD_FILE: &str = "removal.json";
/// In the folder: the files that were not below `--root`.
const OUTSIDE_DIR: &str = "outside";

/// Stop and disable an instance, and move all its files into a dated folder in /var/lib/dta-removed.
///
/// It works for a D-TA, a login service, a proxy, a spare HSM's process or a tunnel, and for what is left of one. Run it
/// in the directory where you set the instance up, and it takes the instance's files from there too.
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

pub fn remove(args: &RemoveArgs) -> Result {
    let instance = Instance::new(&args.name, &real_path(&args.place.root), &[])?;
    let name = &instance.name;
    if let Some(other) = args.yes.as_ref().filter(|other| *other != name) {
        return Err(usage(format!(
            "you asked to remove {name}, but --yes names {other}"
        ))
        .remedy_is("pass the same name as the argument and to --yes"));
    }

    let unfinished = unfinished_folder(&instance);
    let mut record = RemovalRecord::read(&unfinished)?;
    record.add_current_paths(&instance)?;
    if record.moved.is_empty() && !unfinished.exists() {
        let folder = finished_folders(&instance)?.pop();
        let folder = folder.ok_or_else(|| unknown_name_error(&instance))?;
        return print_outcome(&instance, &folder, &RemovalRecord::read(&folder)?);
    }

    // Without systemd nothing here can stop a process, so say that before the question.
    if !instance.has_systemd() {
        processes::ensure_none_uses(&record.moved)?;
    }
    confirm_removal(&instance, &record, args.yes.is_some())?;

    let folder = carry_out(&instance, &mut record)?;
    print_outcome(&instance, &folder, &record)
}

/// The file `removal.json`.
#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct RemovalRecord {
    v: FormatVersion1,
    /// The original paths, in the order in which they move.
    pub moved: Vec<PathBuf>,
    /// What the operator still has to take care of, as sentences.
    remains: Vec<String>,
}

impl RemovalRecord {
    /// The record in `folder`, or an empty one.
    fn read(folder: &Path) -> Result<Self> {
        let file = folder.join(RECORD_FILE);
        if !file.exists() {
            return Ok(Self {
                v: FormatVersion1,
                moved: Vec::new(),
                remains: Vec::new(),
            });
        }

        Self::parse(&files::read(&file, MAX_FILE_LEN)?).ok_or_else(|| {
            refused(format!("{} is damaged", file.display()))
                .remedy_is("move that file elsewhere, and run the same command again")
        })
    }

    #[must_use]
    pub fn parse(json: &[u8]) -> Option<Self> {
        let record: Self = serde_json::from_slice(json).ok()?;
        // Any other path would have its destination outside the folder.
        let is_plain = |path: &PathBuf| {
            path.is_absolute()
                && path.file_name().is_some()
                && path.components().all(|part| part != Component::ParentDir)
        };
        record.moved.iter().all(is_plain).then_some(record)
    }

    /// Adds the paths that the instance has on this machine now. Refuses if any of them must not move.
    fn add_current_paths(&mut self, instance: &Instance) -> Result {
        let is_first_look = self.moved.is_empty();
        let Inventory { mut paths, remains } = Inventory::take(instance)?;
        paths.extend(working_files::belonging_to(instance));
        paths.extend(working_files::of_removed(instance)?);
        paths.extend(working_files::step_logs(instance));

        for path in paths {
            if !self.moved.iter().any(|known| path.starts_with(known)) {
                self.moved.retain(|known| !known.starts_with(&path));
                self.moved.push(path);
            }
        }

        // Later, a part of the configuration may have moved.
        if is_first_look {
            self.remains = remains;
            self.remains
                .extend(remains::describe(instance, &self.moved));
        }

        let present = Vec::from_iter(self.moved.iter().filter(|it| exists(it)).cloned());
        inventory::ensure_no_mount_within(&present)?;
        references::ensure_unused_by_others(instance, &present)
    }
}

fn confirm_removal(instance: &Instance, record: &RemovalRecord, is_given: bool) -> Result {
    let name = &instance.name;
    terminal_io::mirror_until_prompt(!is_given);
    print_wrapped(
        "",
        &format!(
            "This stops {name} for good, and moves these files into a folder in {}:",
            instance.root.join(REMOVED_DIR).display()
        ),
    );
    for path in record.moved.iter().filter(|path| exists(path)) {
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

/// Returns the dated folder.
fn carry_out(instance: &Instance, record: &mut RemovalRecord) -> Result<PathBuf> {
    processes::stop_units(instance)?;
    // The services may have written further files while the question was open.
    record.add_current_paths(instance)?;
    processes::ensure_none_uses(&record.moved)?;

    let unfinished = unfinished_folder(instance);
    let lock = create_and_lock(&unfinished)?;
    let json = serde_json::to_vec_pretty(record).map_err(failed)?;
    let file = unfinished.join(RECORD_FILE);
    low_level::rewrite(&file, &json, NewFileOwner::Writer).map_err(create_error(&file))?;

    for path in &record.moved {
        relocate::move_tree(path, &destination(instance, &unfinished, path), &lock)?;
    }
    put_back::copy_parent_modes(instance, &unfinished, &record.moved)?;
    if instance.has_systemd() {
        steps::run_checked(Command::new("systemctl").arg("daemon-reload"))?;
        processes::forget_failed_units(instance)?;
    }

    let mut names = (unix_seconds()..).map(|time| dated_folder(instance, time));
    let folder = names.find(|it| !exists(it)).expect("some second is free");
    fs::rename(&unfinished, &folder).map_err(create_error(&folder))?;
    files::sync_directory(&folder)?;
    Ok(folder)
}

fn create_and_lock(folder: &Path) -> Result<File> {
    // Only the folder and its parent are private. `/var/lib` may be new too.
    if let Some(shared) = folder.ancestors().nth(2) {
        fs::create_dir_all(shared).map_err(create_error(shared))?;
    }
    low_level::create_directories(folder, NewFileOwner::Writer).map_err(create_error(folder))?;

    let lock = File::open(folder).map_err(create_error(folder))?;
    lock.try_lock().map_err(|_| {
        conflict("another process is still moving this instance's files")
            .remedy_is("wait for it to finish, and run the same command again")
    })?;
    Ok(lock)
}

/// The folder has the layout of the root, so [`Instance::at`] can read a removed instance.
fn destination(instance: &Instance, folder: &Path, path: &Path) -> PathBuf {
    match path.strip_prefix(&instance.root) {
        Ok(below) => folder.join(below),
        Err(_) => folder
            .join(OUTSIDE_DIR)
            .join(path.strip_prefix("/").unwrap_or(path)),
    }
}

fn print_outcome(instance: &Instance, folder: &Path, record: &RemovalRecord) -> Result {
    let name = &instance.name;
    let put_back = put_back::commands(instance, folder)?;
    if output::is_json() {
        return output::print_json(&serde_json::json!({
            "name": name,
            "folder": folder,
            "moved": record.moved,
            "remains": record.remains,
            "put_back": put_back,
        }));
    }

    print_line(&format!(
        "\n{name} is removed. Its files, with any secrets, are in:\n  {}",
        folder.display()
    ));
    print_line("\nTo put it back, run:");
    for command in &put_back {
        print_line(&format!("  {command}"));
    }
    if !record.remains.is_empty() {
        print_line("\nWhat remains:");
    }
    for text in &record.remains {
        print_wrapped("  - ", text);
    }
    Ok(())
}

fn unknown_name_error(instance: &Instance) -> Error {
    let mut all = Instance::all(&instance.root).unwrap_or_default();
    all.retain(Instance::is_named);
    let names = Vec::from_iter(all.iter().map(|other| other.name.as_str())).join(", ");

    let remedy = match all.is_empty() {
        true => no_instance_remedy(&instance.root),
        false => format!("name one of: {names}"),
    };
    usage(format!("this machine has no files of {}", instance.name)).remedy_is(remedy)
}

fn unfinished_folder(instance: &Instance) -> PathBuf {
    let name = format!("{}.unfinished", instance.name);
    instance.root.join(REMOVED_DIR).join(name)
}

/// Such as `east.2027-01-04T172439Z`. No instance's name has a dot.
fn dated_folder(instance: &Instance, unix_time: u64) -> PathBuf {
    let time = Timestamp::from_unix_millis(unix_time.saturating_mul(1_000)).to_string();
    let name = format!("{}.{}Z", instance.name, time[..19].replace(':', ""));
    instance.root.join(REMOVED_DIR).join(name)
}

/// The folders of the removed instances of this name, the newest last.
fn finished_folders(instance: &Instance) -> Result<Vec<PathBuf>> {
    let prefix = format!("{}.", instance.name);
    let mut folders = entries(&instance.root.join(REMOVED_DIR))?;
    folders.retain(|it| file_name(it).starts_with(&prefix) && *it != unfinished_folder(instance));
    Ok(folders)
}

/// The contents of a directory, on which a guard relies.
fn try_entries(directory: &Path) -> Result<Vec<PathBuf>> {
    entries(directory).map_err(|error| cannot_look(directory, error))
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

/// Unlike [`Path::exists`], this is true for a broken link.
fn exists(path: &Path) -> bool {
    path.symlink_metadata().is_ok()
}

#[cfg(test)]
mod tests;
