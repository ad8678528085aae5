//! Opens what is needed to use the SO PIN: the state directory, the log, and an officer's process for each HSM.

use std::cell::Cell;
use std::path::{Path, PathBuf};

use audit::{AuditEvent, AuditLog, EventName, LogOptions};
use base::error::{ErrorContext, conflict, usage};
use base::{ExitKind, Result};
use cli_support::ServerRole;
use cli_support::terminal_io;
use hsm::{Config, HsmError, HsmPinState, HsmTokenId};
use operator_protocol::log_names::{AUDIT_DIR, verifier_for_all_nodes};
use quorum::{ManifestChain, NodeKey};
use state::{StateDir, StateError};

use super::AdminHsm;
use crate::cli::spawn_hsm::{spawn_hsm, spawn_officer};
use crate::cli::state_path_args::StatePathArgs;

/// The purpose that the log records when the SO PIN is used to reset the user PIN.
const RESET_PIN: &str = "reset-pin";

// All admin commands share these flags.
#[derive(Debug, clap::Args)]
pub(super) struct MachineArgs {
    #[command(flatten)]
    disk: StatePathArgs,
    /// The hsm.toml of another HSM of this D-TA; repeat for each.
    #[arg(long = "also-hsm-config", value_name = "FILE")]
    also: Vec<PathBuf>,
    /// Where the authority keeps the last checkpoint of its log, as in authority.toml.
    #[arg(long, value_name = "DIR", help_heading = cli_support::BY_PATH_HEADING)]
    anchor_dir: Option<PathBuf>,
}

/// The files of a D-TA whose authority is stopped.
pub(super) struct MachinePaths {
    pub(super) state_dir: PathBuf,
    pub(super) hsm_config: PathBuf,
    other_hsm_configs: Vec<PathBuf>,
    anchor_dir: Option<PathBuf>,
}

impl MachinePaths {
    #[cfg(test)]
    pub(super) fn with_hsm(hsm_config: PathBuf) -> Self {
        Self {
            state_dir: PathBuf::new(),
            hsm_config,
            other_hsm_configs: Vec::new(),
            anchor_dir: None,
        }
    }

    /// The hsm.toml of each HSM, in the order of the command line.
    pub(super) fn hsm_configs(&self) -> impl Iterator<Item = &PathBuf> {
        std::iter::once(&self.hsm_config).chain(&self.other_hsm_configs)
    }
}

impl MachineArgs {
    pub(super) fn find(&self) -> Result<MachinePaths> {
        let disk = self.disk.find()?;
        let configured = disk
            .instance
            .map(|instance| instance.path_setting(ServerRole::Authority, "anchor_dir"))
            .transpose()?;

        Ok(MachinePaths {
            state_dir: disk.state_dir,
            hsm_config: disk.hsm_config,
            other_hsm_configs: self.also.clone(),
            anchor_dir: self.anchor_dir.clone().or(configured),
        })
    }
}

pub(super) fn open_state(machine: &MachinePaths) -> Result<StateDir> {
    StateDir::open(&machine.state_dir).map_err(|error| match error {
        StateError::InUse { .. } => conflict(error).remedy_is(
            "stop the authority first (systemctl stop dta-authority@NAME): nothing else may run while the admin \
             holders use the SO PIN",
        ),
        _ => error.into(),
    })
}

/// The audit log, and what this command knows about the user PIN and a restore.
pub(super) struct AdminAuditLog {
    pub(super) log: AuditLog,
    /// Whether `pin_file` may differ from the HSM's user PIN. True after a `reset-pin`, finished or interrupted, until
    /// an unlock proves that the PIN is right.
    pub(super) pin_in_doubt: bool,
    /// Whether the first HSM's user PIN has failed in this command. Many tokens do not report that.
    pub(super) pin_failed: Cell<bool>,
    /// Whether this machine was restored and has not been unlocked since.
    pub(super) awaits_first_unlock: bool,
}

pub(super) fn open_log(machine: &MachinePaths, chain: &ManifestChain) -> Result<AdminAuditLog> {
    let options = LogOptions {
        anchor_dir: machine.anchor_dir.clone(),
        ..LogOptions::default()
    };
    let key = verifier_for_all_nodes(chain, default_node(chain));

    let mut pin_in_doubt = false;
    let directory = machine.state_dir.join(AUDIT_DIR);
    let opened = AuditLog::open_with(&directory, &key, options, |entry, weight| {
        if entry.event == Some(EventName::Unlocked) && weight.is_signed() {
            pin_in_doubt = false;
        } else if entry.event == Some(EventName::AdminPinUsed)
            && let Ok(AuditEvent::AdminPinUsed { purpose, .. }) = entry.event()
        {
            pin_in_doubt |= purpose == RESET_PIN;
        }
    });
    let (log, recovered) = opened.with_exit(ExitKind::Conflict)?;

    let awaits_first_unlock = log.pending_restore(&recovered)?.is_some();
    log.report_unsigned()?;
    Ok(AdminAuditLog {
        log,
        pin_in_doubt,
        pin_failed: Cell::new(false),
        awaits_first_unlock,
    })
}

/// Starts an officer's process for each HSM on the command line.
pub(super) fn open_hsms(machine: &MachinePaths, chain: &ManifestChain) -> Result<Vec<AdminHsm>> {
    let mut hsms: Vec<AdminHsm> = Vec::new();
    for path in machine.hsm_configs() {
        let config = Config::read(path)?;
        let token = find_token(path, &config, chain)?;
        if hsms.iter().any(|hsm| hsm.serial() == token.serial) {
            let message = format!("HSM {} is named twice", token.serial);
            return Err(usage(message));
        }

        let officer = spawn_officer(path, &token, Vec::new())?;
        hsms.push(match (config.replaces_serial, config.token_serial) {
            (None, _) => AdminHsm::new(officer),
            (Some(_), Some(device)) => AdminHsm::replacing(officer, device),
            (Some(_), None) => {
                let message = format!(
                    "{} has replaces_serial, but no token_serial",
                    path.display()
                );
                return Err(usage(message).remedy_is(
                    "set token_serial to the new device's serial number, because the device's SO PIN depends on \
                     that number",
                ));
            }
        });
    }

    Ok(hsms)
}

/// Finds the manifest's HSM that a configuration refers to, by label and, if present, by serial number.
fn find_token(path: &Path, config: &Config, chain: &ManifestChain) -> Result<HsmTokenId> {
    let keys = &chain.current().hsm_keys;
    let mut matching = keys.iter().filter(|key| {
        if let Some(replaced) = &config.replaces_serial {
            return replaced == key.hsm.as_str();
        }
        key.token_label.as_str() == config.token_label
            && config
                .token_serial
                .as_ref()
                .is_none_or(|serial| serial == key.hsm.as_str())
    });

    match (matching.next(), matching.next()) {
        (Some(key), None) => Ok(HsmTokenId {
            label: config.token_label.clone(),
            serial: key.hsm.to_string(),
        }),
        (None, _) => {
            let known: Vec<&str> = keys.iter().map(|key| key.hsm.as_str()).collect();
            let message = format!(
                "{} names token {:?}, which is not in the manifest; the manifest lists {}",
                path.display(),
                config.token_label,
                known.join(", ")
            );
            Err(conflict(message).remedy_is("pass the hsm.toml of one of this D-TA's HSMs"))
        }
        (Some(_), Some(_)) => {
            let message = format!(
                "two HSMs of this D-TA have a token labelled {:?}",
                config.token_label
            );
            Err(conflict(message).remedy_is("set token_serial in hsm.toml"))
        }
    }
}

/// Signs the log while it is still open, if the user can log in. Otherwise the authority signs it at its next start.
/// Never tries a user PIN that may be wrong: a PIN attempt is worth more than an early signature.
pub(super) fn sign_log(
    machine: &MachinePaths,
    (opened, chain): (&AdminAuditLog, &ManifestChain),
    hsms: &mut [AdminHsm],
) {
    if opened.pin_in_doubt {
        terminal_io::print_diagnostic(
            "note: ",
            "the authority will sign the log at its next start. After reset-pin, the user PIN in pin_file may not \
             match the HSM's, so this command does not risk a failed PIN attempt",
        );
        return;
    }

    let user_pin = hsms
        .first_mut()
        .map(|hsm| hsm.info().map(|info| info.user_pin));
    if opened.pin_failed.get() || !matches!(user_pin, Some(Ok(HsmPinState::Normal))) {
        return;
    }

    let Ok(child) = spawn_hsm(&machine.hsm_config) else {
        return;
    };
    let client = child.client();
    let node = default_node(chain).node.clone();

    let signed = opened
        .log
        .checkpoint(|bytes: &[u8]| -> Result<Vec<u8>, HsmError> {
            client.sign(node.as_str(), bytes)
        });
    if let Err(error) = signed {
        eprintln!("note: the authority will sign the log at its next start ({error})");
    }
}

/// The default node, unless the HSM identifies another: the one with the manifest's first node key.
fn default_node(chain: &ManifestChain) -> &NodeKey {
    chain
        .current()
        .node_keys
        .first()
        .expect("a manifest has at least one node key")
}

#[cfg(test)]
mod tests {
    use test_ceremony::refusal::{RefusalCase, assert_each_refused, assert_refused, other_name};

    use super::*;
    use crate::testing::DtaWithHolders;

    #[test]
    fn an_so_pin_goes_only_to_the_one_token_that_the_manifest_lists() {
        let dealt = DtaWithHolders::new(2, 2);
        let valid = Config {
            module: PathBuf::new(),
            token_label: "dta".to_owned(),
            token_serial: None,
            replaces_serial: None,
            pin_file: hsm::HsmPinSource::File(PathBuf::new()),
            socket: PathBuf::new(),
            allow_users: Vec::new(),
            last_attempt: hsm::LastPinAttemptPolicy::Spare,
        };
        let path = Path::new("hsm.toml");

        let rows: &[RefusalCase<Config>] = &[
            ("*not in the manifest", |it| it.token_label = other_name()),
            ("*not in the manifest", |it| {
                it.token_serial = Some(other_name())
            }),
            ("*not in the manifest", |it| {
                it.replaces_serial = Some(other_name())
            }),
        ];
        assert_each_refused(
            &valid,
            |config| find_token(path, config, &dealt.chain),
            rows,
        );

        let mut with_twin = dealt.chain.current().clone();
        with_twin.predecessor = Some(with_twin.hash());
        with_twin.hsm_keys.extend_from_within(..);
        with_twin.hsm_keys[1].hsm = other_name();
        let chain = dealt.followed_by(&with_twin, &[1, 2]);
        assert_refused(find_token(path, &valid, &chain), "two HSMs of this D-TA");
    }
}
