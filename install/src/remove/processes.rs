//! Stops an instance's units, and finds the processes that still use its files.

use std::fs;
use std::io::ErrorKind;
use std::os::unix::fs::{FileTypeExt, MetadataExt};
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::process::Command;

use base::Result;
use base::error::{conflict, failed};
use cli_support::Instance;
use cli_support::instance_files::entries;
use rustix::io::Errno;

use super::cannot_look;
use super::references::{is_within, location};
use crate::backup::{file_name, is_unit_of};
use crate::steps;

/// A timer may start its service between the listing and the stop, and a backup that ends starts its copy.
const STOP_ROUNDS: usize = 5;

pub(super) fn stop_units(instance: &Instance) -> Result {
    if !instance.has_systemd() {
        return Ok(());
    }

    for _ in 0..STOP_ROUNDS {
        let units = list_units(instance, "active,activating,deactivating,reloading")?;
        if units.is_empty() {
            return Ok(());
        }
        steps::run_checked(Command::new("systemctl").arg("stop").args(units))?;
    }

    let name = &instance.name;
    Err(conflict(format!("the units of {name} start again by themselves")).remedy_is(format!(
        "stop whatever starts the units in `systemctl list-units 'dta*@{name}.*'`, and run the same command again"
    )))
}

/// A new instance of this name must not inherit a failure, or a used-up limit of restarts.
pub(super) fn forget_failed_units(instance: &Instance) -> Result {
    let units = list_units(instance, "failed")?;
    if units.is_empty() {
        return Ok(());
    }
    steps::run_checked(Command::new("systemctl").arg("reset-failed").args(units))
}

fn list_units(instance: &Instance, states: &str) -> Result<Vec<String>> {
    let listed = Command::new("systemctl")
        .args([
            "list-units",
            "--plain",
            "--no-legend",
            "--full",
            "--state",
            states,
        ])
        .output()
        .map_err(|error| failed(format!("cannot run systemctl: {error}")))?;
    if !listed.status.success() {
        return Err(failed("systemd does not list its units")
            .remedy_is("fix what `systemctl list-units` reports, and run the same command again"));
    }

    let text = String::from_utf8_lossy(&listed.stdout);
    let units = text.lines().filter_map(|it| it.split_whitespace().next());
    let own = units.filter(|unit| is_unit_of(unit, &instance.name));
    Ok(own.map(str::to_owned).collect())
}

/// Refuses while a process was started with one of these files, has one open, or listens on one.
pub(super) fn ensure_none_uses(paths: &[PathBuf]) -> Result {
    ensure_none_in(Path::new("/proc"), paths)
}

fn ensure_none_in(proc: &Path, paths: &[PathBuf]) -> Result {
    let locations = Vec::from_iter(paths.iter().map(|path| location(path)));

    // The first process is missing if `/proc` is not mounted, or hides the processes of other users.
    let processes = entries(proc)?;
    if !processes.contains(&proc.join("1")) {
        return Err(cannot_look(proc, "it does not list every process"));
    }

    let mut users = Vec::new();
    for process in processes {
        let Ok(pid) = file_name(&process).parse::<u32>() else {
            continue;
        };
        if pid == std::process::id() {
            continue;
        }
        let used = config_among(&process, &command_line(&process)?, paths)
            .or_else(|| open_file_among(&process, &locations));
        users.extend(used.map(|file| format!("process {pid} uses {}", file.display())));
    }

    // A process in a container may be hidden from this one.
    if users.is_empty() {
        let mut candidates = Vec::new();
        for location in &locations {
            candidates.extend(entries(location)?);
        }
        for path in candidates.into_iter().chain(locations) {
            if is_listening(&path)? {
                users.push(format!("a process listens on {}", path.display()));
            }
        }
    }

    if users.is_empty() {
        return Ok(());
    }
    Err(conflict(format!(
        "the instance is still in use: {}",
        users.join("; ")
    ))
    .remedy_is("stop each of these processes, and run the same command again"))
}

/// Empty for a process that has just ended.
fn command_line(process: &Path) -> Result<Vec<u8>> {
    let file = process.join("cmdline");
    fs::read(&file).or_else(|error| match Errno::from_io_error(&error) {
        Some(Errno::NOENT | Errno::SRCH) => Ok(Vec::new()),
        _ => Err(cannot_look(&file, error)),
    })
}

/// The process's `--config`, if it is among `paths`. A proxy keeps none of its files open.
fn config_among(process: &Path, line: &[u8], paths: &[PathBuf]) -> Option<PathBuf> {
    let line = String::from_utf8_lossy(line).replace("\0--config=", "\0--config\0");
    let named = line.split('\0').skip_while(|it| *it != "--config").nth(1)?;

    // Only root sees the working directory of a process that guards its memory. It is most often this one's.
    let directory = fs::read_link(process.join("cwd")).or_else(|_| std::env::current_dir());
    let file = directory.ok()?.join(named);
    let is_among = paths.iter().any(|path| is_within(&file, path));

    let as_seen = process.join("root").join(file.strip_prefix("/").ok()?);
    (is_among && !is_other_file(&as_seen, &file)).then_some(file)
}

/// Only root sees every process's open files. Each of an instance's servers also shows by its command line.
fn open_file_among(process: &Path, locations: &[PathBuf]) -> Option<PathBuf> {
    entries(&process.join("fd"))
        .ok()?
        .iter()
        .find_map(|descriptor| {
            let file = fs::read_link(descriptor).ok()?;
            let is_among = locations.iter().any(|path| file.starts_with(path));
            (is_among && !is_other_file(descriptor, &file)).then_some(file)
        })
}

/// Whether a process has another file than this one under the same path, as in a container.
fn is_other_file(theirs: &Path, ours: &Path) -> bool {
    let identity = |path: &Path| path.metadata().ok().map(|it| (it.dev(), it.ino()));
    identity(theirs).is_some_and(|theirs| Some(theirs) != identity(ours))
}

fn is_listening(path: &Path) -> Result<bool> {
    let is_socket = base::files::entry_at(path)?.is_some_and(|it| it.file_type().is_socket());
    match is_socket.then(|| UnixStream::connect(path)) {
        Some(Err(error)) if error.kind() == ErrorKind::PermissionDenied => {
            Err(cannot_look(path, error))
        }
        connected => Ok(connected.is_some_and(|it| it.is_ok())),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{TestMachine, assert_refused};

    #[test]
    fn a_process_that_has_the_configuration_or_an_open_file_is_found() {
        let machine = TestMachine::new();
        let config = machine.write("east/proxy.toml", "");
        let pid = std::process::id() + 1;
        let process = machine.path(format!("proc/{pid}"));
        let check = || ensure_none_in(&machine.path("proc"), &[machine.path("east")]);
        let refusal = format!("process {pid} uses {}", config.display());

        assert_refused(check(), "it does not list every process");
        fs::create_dir_all(machine.path("proc/1/cmdline")).unwrap();
        assert_refused(check(), "cannot inspect");
        fs::remove_dir(machine.path("proc/1/cmdline")).unwrap();

        for flag in ["--config\0", "--config="] {
            machine.write(
                process.join("cmdline"),
                format!("dta\0proxy\0{flag}{}\0", config.display()),
            );
            assert_refused(check(), &refusal);
        }

        machine.write(
            process.join("cmdline"),
            "dta\0proxy\0--config\0/west/proxy.toml\0",
        );
        check().unwrap();

        fs::create_dir(process.join("fd")).unwrap();
        std::os::unix::fs::symlink(&config, process.join("fd/3")).unwrap();
        assert_refused(check(), &refusal);
    }
}
