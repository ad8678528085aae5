//! `dta dev`: a throw-away D-TA for a customer's development and tests.
//!
//! `instance` creates the D-TA with the ordinary commands, and `processes` ensures that nothing is left running.

mod processes;
mod stage;

use std::env;
use std::ffi::OsString;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::process::Command;

use base::Result;
use base::error::failed;
use ceremony::rehearse::throw_away::{self, ThrowAway};
use cli_support::console;
use cli_support::files::at;

use self::processes::{Processes, Stop, code_of_signal};
use self::stage::{CUSTOMER, HOST, Stage};

/// A later run removes the abandoned directories with this prefix, so it must be a name that no person would choose.
const PREFIX: &str = "dta-throw-away-";
/// A socket's path has at most 107 bytes, and the rest is needed below the temporary directory.
const LONGEST_PLACE: usize = 50;

const WARNING: &str =
    "This D-TA is no place for real keys: it keeps all its secrets in a temporary directory.";

/// Run a throw-away D-TA with one customer, to develop and test against.
///
/// The D-TA is unlocked, and listens on a free port of 127.0.0.1. It needs SoftHSM2, but no root. It runs until Ctrl-C or
/// until COMMAND ends, and then removes its files. It is no place for real keys.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:\n  dta dev\n  dta dev --count 2 -- pytest")]
pub struct DevArgs {
    /// How many D-TAs to run. customer.toml names them all, as that of a real customer does.
    #[arg(long, value_name = "N", default_value_t = 1, value_parser = clap::value_parser!(u8).range(1..=5))]
    count: u8,
    /// Run this command with the path of customer.toml in DTA_CUSTOMER_CONFIG, and exit with its exit code.
    #[arg(last = true, value_name = "COMMAND")]
    command: Vec<OsString>,
}

/// Runs `dta dev`, and returns the exit code.
pub fn dev(args: &DevArgs) -> Result<u8> {
    let Some(mut processes) = Processes::of_supervisor()? else {
        crate::questions::softhsm_module()?;
        return processes::run_supervisor();
    };

    let place = place();
    throw_away::remove_forgotten(&place, PREFIX);
    let directory = ThrowAway::make(&place, PREFIX).map_err(|error| {
        failed(error)
            .context(format!("cannot create a directory in {}", place.display()))
            .remedy_is("set TMPDIR to a directory in which you can write")
    })?;

    let outcome = serve(args, directory.path(), &mut processes);

    // A process that still runs could write new files.
    drop(processes);
    if let Err(error) = directory.close() {
        console::print_complaint("warning: ", &format!("some files are left: {error}"));
    }

    match outcome {
        Ok(code) => Ok(code),
        Err(Stop::Signal(signal)) => Ok(code_of_signal(signal)),
        Err(Stop::Failure(error)) => Err(error),
    }
}

/// The temporary directory. `/tmp` takes the place of one that is missing or too deep, or whose name SoftHSM2, `PATH` or
/// a shell would misread.
fn place() -> PathBuf {
    let is_plain = |byte: &u8| byte.is_ascii_alphanumeric() || b"/._-".contains(byte);
    let is_usable = |path: &PathBuf| {
        let bytes = path.as_os_str().as_encoded_bytes();
        bytes.len() <= LONGEST_PLACE && bytes.iter().all(is_plain)
    };

    let wanted = env::temp_dir().canonicalize().ok();
    wanted.filter(is_usable).unwrap_or_else(|| "/tmp".into())
}

fn serve(args: &DevArgs, directory: &Path, processes: &mut Processes) -> Result<u8, Stop> {
    console::note("Starting a throw-away D-TA...\n");
    let mut stages = Vec::new();
    for number in 1..=args.count {
        stages.push(Stage::start(directory, number, processes)?);
    }

    let check_servers =
        |all: &Processes| stages.iter().try_for_each(|stage| stage.check_servers(all));
    console::print_complaint("warning: ", WARNING);

    let Some((program, arguments)) = args.command.split_first() else {
        announce(&stages);
        return match processes.wait_for(|all| check_servers(all).err()) {
            Ok(error) => Err(error.into()),
            Err(Stop::Signal(_)) => Ok(0),
            Err(failure) => Err(failure),
        };
    };

    let mut command = Command::new(program);
    command
        .args(arguments)
        .envs(stages.iter().flat_map(Stage::variables))
        .env("PATH", search_path(directory)?)
        .env("no_proxy", proxy_exceptions())
        .env_remove("DTA_LOGIN_CONFIG");

    let code = match processes.spawn(&mut command) {
        Ok(id) => processes.attend(id),
        Err(error) => {
            let what = format!("cannot run {}: {error}", program.display());
            console::print_complaint("error: ", &what);
            console::print_complaint("try: ", "name a program after `--`, and then its arguments");

            // A shell uses these two codes.
            match error.kind() {
                ErrorKind::NotFound => 127,
                _ => 126,
            }
        }
    };

    if let Err(error) = check_servers(processes) {
        console::print_complaint("warning: ", &error.to_string());
    }
    Ok(code)
}

/// `PATH` with this program first. Its own directory could hide other programs, such as the Python of a virtual
/// environment, so it gets a link in a new one.
fn search_path(directory: &Path) -> Result<OsString> {
    let bin = directory.join("bin");
    base::files::make_directories(&bin)?;
    let program = env::current_exe().map_err(failed)?;
    std::os::unix::fs::symlink(program, bin.join("dta")).map_err(at(&bin))?;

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

fn announce(stages: &[Stage]) {
    for stage in stages {
        let which = if stages.len() > 1 {
            format!(" {}", stage.name())
        } else {
            String::new()
        };
        let address = stage.address;
        println!("The D-TA{which} is unlocked at https://{address}, with the customer {CUSTOMER}.");
    }

    println!("\nIn another terminal, set these variables:");
    for (name, path) in stages.iter().flat_map(Stage::variables) {
        println!("  export {name}={}", path.display());
    }
    if client::outbound::Outbound::of_environment().is_some() {
        let list = base::paths::shell_word(Path::new(&proxy_exceptions()));
        println!("  export no_proxy={list}");
    }

    let config = stages[0].customer_config();
    println!("\nThen try:");
    println!("  dta request key --config {}", config.display());
    println!("\nCtrl-C stops the D-TA and removes its files.");
}
