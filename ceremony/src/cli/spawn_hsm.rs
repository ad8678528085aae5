//! Starts the processes that load the PKCS#11 module for a ceremony.

use std::ffi::OsString;
use std::path::{Path, PathBuf};

use base::Result;
use hsm::{HsmChildProcess, HsmError, HsmTokenId, LastPinAttemptPolicy, SecurityOfficer};

/// Starts a private `dta hsm` from this binary. Its log would clutter the ceremony's screen, so without `DTA_LOG` it
/// reports only failures. It also omits mechanisms that the PKCS#11 binding does not know.
pub fn spawn_hsm(config: &Path) -> Result<HsmChildProcess> {
    spawn_hsm_in(
        &std::env::temp_dir(),
        config,
        Vec::new(),
        LastPinAttemptPolicy::Spare,
    )
    .map_err(base::Error::from)
}

/// Starts a silent `dta hsm` for testing the HSM. The findings cover everything that its log would show.
pub(crate) fn spawn_for_check(
    config: &Path,
    last_attempt: LastPinAttemptPolicy,
) -> Result<HsmChildProcess, HsmError> {
    let log = std::env::var_os("DTA_LOG").unwrap_or_else(|| "off".into());
    HsmChildProcess::spawn_in(
        &std::env::temp_dir(),
        &this_program()?,
        config,
        &[("DTA_LOG".into(), log)],
        last_attempt,
    )
}

/// Starts the security officer's process for `token`, as quiet as the user's.
pub(crate) fn spawn_officer(
    config: &Path,
    token: &HsmTokenId,
    mut environment: Vec<(OsString, OsString)>,
) -> Result<SecurityOfficer, HsmError> {
    if std::env::var_os("DTA_LOG").is_none() {
        // The ceremony itself reports the HSM's refusals.
        environment.push(("DTA_LOG".into(), "error,cryptoki=off".into()));
    }
    SecurityOfficer::spawn(&this_program()?, config, token, &environment)
}

/// Starts a private `dta hsm` with its socket in `place` and extra environment variables.
pub(crate) fn spawn_hsm_in(
    place: &Path,
    config: &Path,
    mut environment: Vec<(OsString, OsString)>,
    last_attempt: LastPinAttemptPolicy,
) -> Result<HsmChildProcess, HsmError> {
    if std::env::var_os("DTA_LOG").is_none() {
        environment.push(("DTA_LOG".into(), "warn,cryptoki=off".into()));
    }
    HsmChildProcess::spawn_in(place, &this_program()?, config, &environment, last_attempt)
}

pub(crate) fn this_program() -> Result<PathBuf, HsmError> {
    std::env::current_exe().map_err(|error| HsmError::CannotStart {
        program: "dta".into(),
        problem: error.to_string(),
    })
}

/// Converts the `--spend-last-try` flag.
pub fn last_attempt_policy(spend: bool) -> LastPinAttemptPolicy {
    if spend {
        LastPinAttemptPolicy::Spend
    } else {
        LastPinAttemptPolicy::Spare
    }
}
