//! `dta dev`: a throw-away D-TA for a customer's development and tests.
//!
//! `instance` creates the D-TA with the ordinary commands, and `processes` ensures that nothing is left running.

mod instance;
mod processes;

use std::env;
use std::ffi::OsString;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::process::Command;

use base::Result;
use base::error::failed;
use ceremony::rehearse::temp_dir::{self, LockedTempDir};
use cli_support::instance_files::create_error;
use cli_support::terminal_io;

use self::instance::{CUSTOMER, DevInstance, HOST};
use self::processes::{ChildProcesses, StopReason, signal_exit_code};

/// A later run removes the abandoned directories with this prefix, so it must be a name that no person would choose.
const PREFIX: &str = "dta-throw-away-";
/// A socket's path has at most 107 bytes, and the rest is needed below the temporary directory.
const MAX_TEMP_PATH_LEN: usize = 50;

const WARNING: &str =
    "Do not use this D-TA for real keys: it keeps all its secrets in a temporary directory.";

/// Run a throw-away D-TA with one customer, to develop and test against.
///
/// The D-TA is unlocked, and listens on a free port of 127.0.0.1. It needs SoftHSM2, but no root. It runs until Ctrl-C
/// or until COMMAND ends, and then removes its files. Do not use it for real keys.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:\n  dta dev\n  dta dev --count 2 -- pytest")]
pub struct DevArgs {
    /// How many D-TAs to run. customer.toml lists them all, as it would in production.
    #[arg(long, value_name = "N", default_value_t = 1, value_parser = clap::value_parser!(u8).range(1..=5))]
    count: u8,
    /// Run this command with the path of customer.toml in DTA_CUSTOMER_CONFIG, and exit with its exit code.
    #[arg(last = true, value_name = "COMMAND")]
    command: Vec<OsString>,
}

/// Runs `dta dev`, and returns the exit code.
pub fn dev(args: &DevArgs) -> Result<u8> {
    let Some(mut processes) = ChildProcesses::for_supervisor()? else {
        crate::setup_args::softhsm_module()?;
        return processes::run_supervisor();
    };

    let temp_dir = usable_temp_dir();
    temp_dir::remove_abandoned(&temp_dir, PREFIX);
    let directory = LockedTempDir::create(&temp_dir, PREFIX).map_err(|error| {
        failed(error)
            .context(format!(
                "cannot create a directory in {}",
                temp_dir.display()
            ))
            .remedy_is("set TMPDIR to a directory in which you can write")
    })?;

    let outcome = serve(args, directory.path(), &mut processes);

    // A process that still runs could write new files.
    drop(processes);
    if let Err(error) = directory.close() {
        terminal_io::print_diagnostic("warning: ", &format!("some files are left: {error}"));
    }

    match outcome {
        Ok(code) => Ok(code),
        Err(StopReason::Signal(signal)) => Ok(signal_exit_code(signal)),
        Err(StopReason::Failure(error)) => Err(error),
    }
}

/// The temporary directory. `/tmp` takes the place of one that is missing or too deep, or whose name SoftHSM2, `PATH` or
/// a shell would misread.
fn usable_temp_dir() -> PathBuf {
    let is_plain = |byte: &u8| byte.is_ascii_alphanumeric() || b"/._-".contains(byte);
    let is_usable = |path: &PathBuf| {
        let bytes = path.as_os_str().as_encoded_bytes();
        bytes.len() <= MAX_TEMP_PATH_LEN && bytes.iter().all(is_plain)
    };

    let wanted = env::temp_dir().canonicalize().ok();
    wanted.filter(is_usable).unwrap_or_else(|| "/tmp".into())
}

fn serve(
    args: &DevArgs,
    directory: &Path,
    processes: &mut ChildProcesses,
) -> Result<u8, StopReason> {
    terminal_io::print_stderr("Starting a throw-away D-TA...\n");
    let mut instances = Vec::new();
    for number in 1..=args.count {
        instances.push(DevInstance::start(directory, number, processes)?);
    }

    let check_servers = |all: &ChildProcesses| {
        instances
            .iter()
            .try_for_each(|instance| instance.check_servers(all))
    };
    terminal_io::print_diagnostic("warning: ", WARNING);

    let Some((program, arguments)) = args.command.split_first() else {
        print_instructions(&instances);
        return match processes.wait_for(|all| check_servers(all).err()) {
            Ok(error) => Err(error.into()),
            Err(StopReason::Signal(_)) => Ok(0),
            Err(failure) => Err(failure),
        };
    };

    let mut command = Command::new(program);
    command
        .args(arguments)
        .envs(instances.iter().flat_map(DevInstance::variables))
        .env("PATH", search_path(directory)?)
        .env("no_proxy", proxy_exceptions())
        .env_remove("DTA_LOGIN_CONFIG");

    let code = match processes.spawn(&mut command) {
        Ok(id) => processes.wait_for_command(id),
        Err(error) => {
            let what = format!("cannot run {}: {error}", program.display());
            terminal_io::print_diagnostic("error: ", &what);
            terminal_io::print_diagnostic(
                "try: ",
                "name a program after `--`, and then its arguments",
            );

            // A shell uses these two codes.
            match error.kind() {
                ErrorKind::NotFound => 127,
                _ => 126,
            }
        }
    };

    if let Err(error) = check_servers(processes) {
        terminal_io::print_diagnostic("warning: ", &error.to_string());
    }
    Ok(code)
}

/// `PATH` with this program first. Its own directory could hide other programs, such as the Python of a virtual
/// environment, so it gets a link in a new one.
fn search_path(directory: &Path) -> Result<OsString> {
    let bin = directory.join("bin");
    base::files::create_directories(&bin)?;
    let program = env::current_exe().map_err(failed)?;
    std::os::unix::fs::symlink(program, bin.join("dta")).map_err(create_error(&bin))?;

    let mut path = bin.into_os_string();
    path.push(":");
    path.push(env::var_os("PATH").unwrap_or_else(|| "/usr/bin:/bin".into()));
    Ok(path)
}

/// `no_proxy` with the D-TA added, because a company's proxy cannot reach this machine's loopback.
fn proxy_exceptions() -> String {
    let named = |name| env::var(name).ok().filter(|list| !list.is_empty());
    match named("no_proxy").or_else(|| named("NO_PROXY")) {
        Some(list) if list == "*" => list,
        Some(list) => format!("{list},{HOST}"),
        None => HOST.to_string(),
    }
}

fn print_instructions(instances: &[DevInstance]) {
    for instance in instances {
        let which = if instances.len() > 1 {
            format!(" {}", instance.name())
        } else {
            String::new()
        };
        let address = instance.address;
        println!("The D-TA{which} is unlocked at https://{address}, with the customer {CUSTOMER}.");
    }

    println!("\nIn another terminal, set these variables:");
    for (name, path) in instances.iter().flat_map(DevInstance::variables) {
        println!("  export {name}={}", path.display());
    }
    if client::outbound::OutboundProxy::of_environment().is_some() {
        let list = base::paths::shell_quote(Path::new(&proxy_exceptions()));
        println!("  export no_proxy={list}");
    }

    let config = instances[0].customer_config();
    println!("\nThen try:");
    println!("  dta request key --config {}", config.display());
    println!("\nCtrl-C stops the D-TA and removes its files.");
}
