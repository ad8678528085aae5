//! Gives the vendor's library the variables in `hsm.env`, in the service and in a ceremony's private process alike.

use std::env;
use std::io::{self, Write};
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::Command;

use base::env_file::EnvFile;
use hsm_client::HsmError;

const FILE: &str = "hsm.env";

/// Sets the variables of the `hsm.env` beside `config`.
pub(crate) fn apply_to(command: &mut Command, config: &Path) {
    let file = EnvFile::read(&config.with_file_name(FILE));
    warn(&file);
    for (name, value) in &file.variables {
        command.env(name, value.as_str());
    }
}

/// Restarts this process with the variables of `hsm.env`, unless it has them. Call it before any thread starts.
///
/// The unit passes the file as a credential, because only root may be able to read it. In a container or a shell, the
/// variables that this process was given come first.
pub fn adopt_environment(config: &Path) -> Result<(), HsmError> {
    let credential = env::var_os("CREDENTIALS_DIRECTORY").map(|it| Path::new(&it).join(FILE));
    let credential = credential.filter(|file| file.exists());
    let file = EnvFile::read(credential.as_ref().unwrap_or(&config.with_file_name(FILE)));

    let is_due = |name: &str, value: &str| {
        env::var_os(name).is_none_or(|given| credential.is_some() && given != value)
    };
    let variables = file
        .variables
        .iter()
        .map(|(name, value)| (name, value.as_str()));
    let due = Vec::from_iter(variables.filter(|(name, value)| is_due(name, value)));
    if due.is_empty() {
        warn(&file);
        return Ok(());
    }

    // The dynamic linker reads `LD_LIBRARY_PATH` only when a program starts.
    let program = env::current_exe().unwrap_or_else(|_| "/proc/self/exe".into());
    let error = Command::new(&program)
        .args(env::args_os().skip(1))
        .envs(due)
        .exec();
    Err(HsmError::CannotStart {
        program,
        problem: error.to_string(),
    })
}

fn warn(file: &EnvFile) {
    for warning in &file.warnings {
        #[expect(
            clippy::let_underscore_must_use,
            reason = "there is nowhere else to report it"
        )]
        let _ = writeln!(io::stderr(), "warning: {warning}");
    }
}
