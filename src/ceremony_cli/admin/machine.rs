//! Opens what is needed to use the SO PIN: the state directory, the log, and an officer's process for each HSM.

use std::path::{Path, PathBuf};

use audit::{Event, Log, Options};
use ceremony::admin::AdminHsm;
use ceremony::logbook::{AUDIT_DIR, verifier_of_all};
use ceremony::room::console;
use hsm::{Config, HsmError, PinState, TokenId};
use quorum::{ManifestChain, NodeKey};
use state::StateDir;

use crate::ceremony_cli::failure::hsm_error;
use crate::ceremony_cli::spawn::{spawn_hsm, spawn_officer};
use crate::term::{CliError, CliResult, Exit};

/// What the log calls a use of the SO PIN by which the user PIN changes.
const RESET_PIN: &str = "reset-pin";

/// What all of them need.
#[derive(Debug, clap::Args)]
pub(super) struct Machine {
    /// The state directory. The authority must be stopped: only one process may use it.
    #[arg(long, value_name = "DIR")]
    pub(super) state_dir: PathBuf,
    /// The hsm.toml of the HSM.
    #[arg(long, value_name = "FILE")]
    hsm_config: PathBuf,
    /// The hsm.toml of a further HSM of this D-TA; repeat for each.
    #[arg(long = "also-hsm-config", value_name = "FILE")]
    also: Vec<PathBuf>,
    /// Where the authority keeps the last checkpoint of its log, as in authority.toml.
    #[arg(long, value_name = "DIR")]
    anchor_dir: Option<PathBuf>,
}

pub(super) fn open_state(machine: &Machine) -> CliResult<StateDir> {
    StateDir::open(&machine.state_dir).map_err(|error| {
        let in_use = matches!(error, state::StateError::InUse { .. });
        let remedy = match in_use {
            true => Some(
                "stop the authority first (systemctl stop dta-authority@NAME): the admin set is used while nobody else does \
                 anything",
            ),
            false => error.remedy(),
        };
        let exit = match error.exit_code() {
            6 => Exit::Conflict,
            4 => Exit::Refused,
            _ => Exit::Failed,
        };
        CliError::new(exit, error).with_remedy(remedy)
    })
}

/// The audit log, and what it knows of the user PIN.
pub(super) struct OpenLog {
    pub(super) log: Log,
    /// Whether `pin_file` may hold another user PIN than the HSM has: there was a `reset-pin`, whole or cut short, and no unlock since,
    /// which takes the right one.
    pin_in_doubt: bool,
}

pub(super) fn open_log(machine: &Machine, chain: &ManifestChain) -> CliResult<OpenLog> {
    let options = Options {
        anchor_dir: machine.anchor_dir.clone(),
        ..Options::default()
    };
    let key = verifier_of_all(chain, node_of(chain));
    let mut pin_in_doubt = false;
    let directory = machine.state_dir.join(AUDIT_DIR);
    let opened = Log::open_with(&directory, &key, options, |entry, weight| {
        if entry.event == "unlocked" && weight.is_signed() {
            pin_in_doubt = false;
        } else if entry.event == "admin-pin-used"
            && let Ok(Event::AdminPinUsed { purpose, .. }) = entry.event()
        {
            pin_in_doubt |= purpose == RESET_PIN;
        }
    });
    let (log, _) = opened.map_err(|error| {
        let remedy = error.remedy();
        CliError::new(Exit::Conflict, error).with_remedy(remedy)
    })?;
    log.name_unsigned().map_err(|error| {
        let remedy = error.remedy();
        CliError::new(Exit::AuditBlocked, error).with_remedy(remedy)
    })?;
    Ok(OpenLog { log, pin_in_doubt })
}

/// The officer's process of each HSM that is named.
pub(super) fn open_hsms(machine: &Machine, chain: &ManifestChain) -> CliResult<Vec<AdminHsm>> {
    let configs = std::iter::once(&machine.hsm_config).chain(&machine.also);
    let mut hsms: Vec<AdminHsm> = Vec::new();
    for path in configs {
        let token = token_of(path, chain)?;
        if hsms.iter().any(|hsm| hsm.serial() == token.serial) {
            let message = format!("HSM {} is named twice", token.serial);
            return Err(CliError::new(Exit::Usage, message));
        }
        let officer = spawn_officer(path, &token, Vec::new()).map_err(hsm_error)?;
        hsms.push(AdminHsm::new(officer));
    }
    Ok(hsms)
}

/// The HSM of the manifest that a configuration names: by label, and by serial number where it says one.
fn token_of(path: &Path, chain: &ManifestChain) -> CliResult<TokenId> {
    let config = Config::read(path).map_err(hsm_error)?;
    let keys = &chain.current().hsm_keys;
    let mut fitting = keys.iter().filter(|key| {
        key.token_label.as_str() == config.token_label
            && config
                .token_serial
                .as_ref()
                .is_none_or(|serial| serial == key.hsm.as_str())
    });
    match (fitting.next(), fitting.next()) {
        (Some(key), None) => Ok(TokenId {
            label: config.token_label,
            serial: key.hsm.to_string(),
        }),
        (None, _) => {
            let known: Vec<&str> = keys.iter().map(|key| key.hsm.as_str()).collect();
            let message = format!(
                "{} names token {:?}, and the manifest has no such HSM; it has {}",
                path.display(),
                config.token_label,
                known.join(", ")
            );
            Err(CliError::new(Exit::Conflict, message)
                .with_remedy(Some("give the hsm.toml of an HSM of this D-TA")))
        }
        (Some(_), Some(_)) => {
            let message = format!(
                "two HSMs of this D-TA have a token labelled {:?}",
                config.token_label
            );
            Err(CliError::new(Exit::Conflict, message)
                .with_remedy(Some("say token_serial in hsm.toml")))
        }
    }
}

/// Signs the log while it is still open, if the user can log in; otherwise the authority does it at its next start. A user PIN that
/// may be the wrong one is not offered: a try is worth more than a signature now.
pub(super) fn sign_log(
    machine: &Machine,
    (opened, chain): (&OpenLog, &ManifestChain),
    hsms: &mut [AdminHsm],
) {
    if opened.pin_in_doubt {
        console::print_complaint(
            "note: ",
            "the log is signed at the next start of the authority: since reset-pin the user PIN in pin_file may not be that of \
             the HSM, and no try is spent on it here",
        );
        return;
    }
    let user_pin = hsms
        .first_mut()
        .map(|hsm| hsm.look().map(|info| info.user_pin));
    if !matches!(user_pin, Some(Ok(PinState::Normal))) {
        return;
    }
    let Ok(child) = spawn_hsm(&machine.hsm_config) else {
        return;
    };
    let client = child.client();
    let node = node_of(chain).node.clone();
    let signed = opened
        .log
        .checkpoint(|bytes: &[u8]| -> Result<Vec<u8>, HsmError> {
            client.sign(node.as_str(), bytes)
        });
    if let Err(error) = signed {
        eprintln!("note: the log is signed at the next start of the authority ({error})");
    }
}

/// The node that a process is unless the HSM says otherwise: the one whose key is the manifest's first.
fn node_of(chain: &ManifestChain) -> &NodeKey {
    chain
        .current()
        .node_keys
        .first()
        .expect("a manifest has at least one node key")
}
