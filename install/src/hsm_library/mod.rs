//! Makes a vendor's PKCS#11 library work for the HSM's service, which has a user of its own and runs in a sandbox.
//!
//! `probe` tries the library as that service. `denials` finds the Unix group or the writable path that
//! it lacks, and `access` grants that. The library never gets either without the operator's consent, not even
//! for a test.

mod access;
mod denials;
mod probe;

use std::path::Path;

use base::error::error_chain;
use base::{Error, ExitKind, Result};
use cli_support::confirmation::{Question, is_interactive};
use cli_support::terminal_io::{self, print_diagnostic};
use cli_support::{Instance, ServerRole};
use hsm::HsmError;

pub(crate) use self::access::{LibraryAccess, RecordedAccess};
use self::denials::ServiceIdentity;
pub use self::denials::{Denial, parse as parse_denials};
use self::probe::{LibraryProbe, ProbeReport};
pub use self::probe::{is_library_probe, serve_library_probe};
use crate::steps::is_in_containers;

/// How many lines of each kind are shown about a failure. A library may write a whole log.
const MAX_SHOWN_LINES: usize = 8;
const SEEMS_TO_NEED: &str = "The library seems to need";

/// Like [`ensure_usable`], for the token in the instance's `hsm.toml`.
pub(crate) fn ensure_configured_usable(instance: &Instance) -> Result {
    let config = hsm::Config::read(&instance.config_file(ServerRole::Hsm))?;
    ensure_usable(instance, &config.module, &config.token_label)
}

/// Fails unless the service could open a session with this token. Offers the access that the library is denied.
///
/// It needs no PIN, and so costs none of the token's attempts.
pub(crate) fn ensure_usable(instance: &Instance, module: &Path, token_label: &str) -> Result {
    let probe = LibraryProbe::new(instance, module, token_label)?;

    // One denial hides the next, so each grant is followed by another try.
    loop {
        let mut report = probe.run()?;
        let has_opened = matches!(report.result, Some(Ok(())));
        if has_opened && let Some(denials) = &mut report.denials {
            denials.retain(|denial| denial.is_write);
        }
        let missing = find_missing_access(instance, &report)?;

        if !has_opened {
            let error = failure_error(instance, &report);
            if missing.is_empty() {
                print_evidence(&report);
                return Err(error);
            }
            print_diagnostic("warning: ", &error_chain(&error));
            print_evidence(&report);
            missing.describe(SEEMS_TO_NEED);
            missing.grant_by_consent(instance)?;
            continue;
        }
        if missing.is_empty() {
            return Ok(());
        }

        // A library that keeps its keys in files fails only at the login, or at its first new key. Another may only have
        // wanted a log, so this is no reason to stop.
        print_diagnostic(
            "warning: ",
            "the HSM's library shows the token, but cannot write its files.",
        );
        print_evidence(&report);
        missing.describe(SEEMS_TO_NEED);
        if !(is_interactive() && terminal_io::ask_yes(Question::GrantHsmAccess.text())?) {
            return Ok(());
        }
        missing.grant(instance)?;
    }
}

/// The access that would have prevented the denials, and that is not granted yet.
fn find_missing_access(instance: &Instance, report: &ProbeReport) -> Result<LibraryAccess> {
    // A container gets its groups and its writable paths from outside.
    let identity = ServiceIdentity::of(instance)?.filter(|_| !is_in_containers(instance));
    let Some(identity) = identity else {
        return Ok(LibraryAccess::default());
    };

    let mut needed = identity.needed_access(report.denials.as_deref().unwrap_or_default());
    if !instance.has_systemd() {
        // Without the sandbox, a read-only file system is read-only for everybody.
        needed.writable.clear();
    }
    Ok(needed.without(&LibraryAccess::granted(instance)?))
}

fn print_evidence(report: &ProbeReport) {
    let skipped = report.output.len().saturating_sub(MAX_SHOWN_LINES);
    for line in &report.output[skipped..] {
        print_diagnostic("  it wrote: ", &escape_controls(line));
    }
    for denial in report.denials.iter().flatten().take(MAX_SHOWN_LINES) {
        print_diagnostic("  it was denied: ", &escape_controls(&denial.to_string()));
    }
}

pub(crate) fn escape_controls(text: &str) -> String {
    let mut escaped = String::new();
    for character in text.chars() {
        match character.is_control() {
            true => escaped.extend(character.escape_debug()),
            false => escaped.push(character),
        }
    }
    escaped
}

fn failure_error(instance: &Instance, report: &ProbeReport) -> Error {
    let cause = report.result.as_ref().and_then(|it| it.as_ref().err());
    // Most other remedies are about hsm.toml, which `dta init` writes only later.
    let is_about_library = matches!(cause, Some(HsmError::ModuleNotLoadable { .. }));
    let usual = cause.and_then(HsmError::remedy);
    let mut remedy = usual
        .filter(|_| is_about_library || instance.has_role(ServerRole::Hsm))
        .unwrap_or("check the library's path and the token's label")
        .to_owned();

    remedy += &format!(
        ". If the library needs environment variables, put them into {}",
        instance.etc("hsm.env").display()
    );
    if is_in_containers(instance) {
        remedy += ". If it needs a Unix group or a directory, add that to compose.yaml";
    } else if instance.is_system {
        remedy += ". If it needs a Unix group or a writable directory, pass --hsm-group or --hsm-writable";
        if report.denials.is_none() {
            remedy += ", or install strace, with which this command finds them";
        }
    }
    if instance.has_systemd() {
        remedy += ". The service sees nothing in /home, /root and /tmp";
    }

    let error = Error::new(ExitKind::Hsm, "the HSM's service cannot use the token");
    match cause {
        Some(cause) => error.because(cause.clone()),
        None => error.because(format!("its process gave no answer ({})", report.ending)),
    }
    .remedy_is(remedy)
}
