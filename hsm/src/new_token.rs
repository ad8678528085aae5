//! Initialises a SoftHSM2 token for `dta setup`. `softhsm2-util` would take both PINs as arguments, which every user can read.

use std::io::{Read, Write};
use std::path::Path;
use std::process::Stdio;

use cryptoki::context::{CInitializeArgs, CInitializeFlags, Pkcs11};
use cryptoki::session::UserType;
use zeroize::Zeroizing;

use crate::child_process::{read_stderr, service_command};
use crate::security_officer::ROLE_VARIABLE;
use crate::{Config, HsmError, HsmPin};

pub(crate) const ROLE: &str = "new-token";

/// Creates the token that `config` names, in a child process that runs `exe`. Leaves the token unchanged if it already
/// has a user PIN.
///
/// # Errors
/// [`HsmError::Config`]; [`HsmError::CannotStart`] with the child's error output.
pub fn create_software_token(exe: &Path, config: &Path, so_pin: &HsmPin) -> Result<(), HsmError> {
    let cannot = |problem: String| HsmError::CannotStart {
        program: exe.to_owned(),
        problem,
    };

    let (mut command, _directory) = service_command(&std::env::temp_dir(), exe, config)?;
    command
        .env(ROLE_VARIABLE, ROLE)
        .stdin(Stdio::piped())
        .stderr(Stdio::piped());
    let mut process = command.spawn().map_err(|e| cannot(e.to_string()))?;

    if let Some(mut input) = process.stdin.take() {
        #[expect(
            clippy::let_underscore_must_use,
            reason = "if the process has exited, the code below reports why"
        )]
        let _ = input.write_all(so_pin.as_bytes());
    }

    let stderr = read_stderr(&mut process);
    match process.wait() {
        Ok(status) if status.success() => Ok(()),
        _ => Err(cannot(stderr)),
    }
}

/// The child's side. Reads the SO PIN from standard input.
pub(crate) fn serve(config: &Config) -> Result<(), HsmError> {
    initialise(config, &config.pin_file.read()?).map_err(|error| HsmError::Io {
        path: config.module.clone(),
        problem: format!("cannot create the token: {error}"),
    })
}

fn initialise(config: &Config, pin: &HsmPin) -> Result<(), Box<dyn std::error::Error>> {
    let mut text = Zeroizing::new(String::with_capacity(512));
    std::io::stdin().take(256).read_to_string(&mut text)?;
    let so_pin = HsmPin::from(text).to_auth();

    let module = Pkcs11::new(&config.module)?;
    module.initialize(CInitializeArgs::new(CInitializeFlags::OS_LOCKING_OK))?;

    // Never initialise a slot of a real HSM because a configuration names the wrong module.
    if module.get_library_info()?.manufacturer_id() != "SoftHSM" {
        return Err("it is not SoftHSM2".into());
    }

    // SoftHSM2 lists its one free slot last.
    for slot in module.get_slots_with_token()? {
        let token = module.get_token_info(slot)?;
        if !token.token_initialized() {
            module.init_token(slot, &so_pin, &config.token_label)?;
        } else if token.label() != config.token_label {
            continue;
        }

        // An interrupted run may have left the token without a user PIN. An existing user PIN is never reset.
        if !(token.token_initialized() && token.user_pin_initialized()) {
            let session = module.open_rw_session(slot)?;
            session.login(UserType::So, Some(&so_pin))?;
            session.init_pin(&pin.to_auth())?;
        }
        return Ok(());
    }
    Err("it has no free slot".into())
}
