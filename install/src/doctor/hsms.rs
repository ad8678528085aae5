//! Whether each of a D-TA's HSMs could unlock it.

use std::collections::BTreeSet;
use std::path::Path;

use ceremony::cli::MISSING_GROUP_REMEDY;
use hsm::{HsmChildProcess, HsmClient, HsmError};
use operator_protocol::operator::{HsmCheckpointStatus, HsmHealth, StatusReport};
use quorum::ManifestChain;

use super::{DoctorTopic, FindingLevel, InstanceChecker, with_timeout};
use crate::hsms::HsmServiceConfig;

const TOPIC: DoctorTopic = DoctorTopic::Hsm;

impl InstanceChecker<'_> {
    /// Whether `hsm_socket` leads to another configuration than this directory's `hsm.toml`. That file is then a spare's,
    /// which the authority checks, or a removed HSM's.
    pub(super) fn uses_another_hsm_config(&self) -> bool {
        let Some(instance) = self.instance() else {
            return false;
        };
        HsmServiceConfig::active(&instance)
            .is_some_and(|active| active.file != instance.config_file("hsm"))
    }

    /// Logs in to the token of this directory's `hsm.toml`.
    pub(super) fn check_hsm(&mut self, config: &hsm::Config) {
        self.check_secret_file(Path::new(&config.pin_file.to_string()), FindingLevel::Warn);

        let ask = |client: HsmClient| client.random(16).and_then(|_| client.token_info());
        let token = match HsmClient::connect(&config.socket) {
            Err(HsmError::NotRunning { .. }) => {
                let program = std::env::current_exe().unwrap_or_else(|_| "dta".into());
                HsmChildProcess::spawn_with(
                    &program,
                    &self.directory.join("hsm.toml"),
                    &[("DTA_LOG".into(), "off".into())],
                )
                .and_then(|child| ask(child.client()))
            }
            running => running.and_then(ask),
        };

        let explained = |error: HsmError| {
            let is_the_pin = matches!(
                error,
                HsmError::PinFile { .. }
                    | HsmError::WrongPin { .. }
                    | HsmError::PinLocked { .. }
                    | HsmError::PinUnusable { .. }
            );
            let error = base::Error::from(error);
            let remedy = match error.remedy() {
                _ if is_the_pin || self.user("hsm").is_none() => return error,
                Some(remedy) => format!("{remedy}; {MISSING_GROUP_REMEDY}"),
                None => MISSING_GROUP_REMEDY.to_owned(),
            };
            error.remedy_is(remedy)
        };

        let token = token.map_err(explained);
        if let Some(token) = self.ok_or_record(TOPIC, token) {
            self.record_ok(TOPIC, format!("logged in to token {}", token.id()));
        }
    }

    /// Reports on every HSM of a running authority.
    pub(super) fn check_authority_hsms(&mut self, status: &StatusReport) {
        if let Some(reason) = &status.hsm_reason {
            let remedy = status.hsm_remedy.as_deref();
            self.record(
                FindingLevel::Fail,
                TOPIC,
                reason,
                remedy.unwrap_or("start `dta hsm`, or check its log"),
            );
        } else {
            self.check_hsm_checkpoint(status);
        }

        for spare in status.spares() {
            let level = match spare.state {
                HsmHealth::Ready => FindingLevel::Ok,
                HsmHealth::NoSocket | HsmHealth::Unreachable => FindingLevel::Warn,
                HsmHealth::Unusable => FindingLevel::Fail,
            };
            let what = format!("the spare HSM {}", spare.describe());
            self.record(level, TOPIC, what, spare.spare_remedy());
        }

        for serial in &status.removed_with_keys {
            self.record(
                FindingLevel::Warn,
                TOPIC,
                format!("the removed HSM {serial} may still have its keys, so anyone who has that HSM can ask the holders \
                    for their current shares"),
                "destroy the keys with `dta hsm remove --finish`; if that HSM is lost, reshare (docs/guide/ceremonies/reshare.md)",
            );
        }
    }

    /// Asks for a reshare if an HSM was removed since the holders got their shares. Destroying the HSM's keys does not
    /// reach its copies. Only the manifests decide this, so a restart or a restore does not end the warning.
    pub(super) fn check_removed_hsms(&mut self, chain: &ManifestChain) {
        let current_set = chain.current().unlock.set_id();
        let mut removed = BTreeSet::new();
        for pair in chain.manifests().windows(2) {
            let (before, after) = (&pair[0].manifest, &pair[1].manifest);
            if before.unlock.set_id() != current_set {
                continue;
            }
            for key in &before.hsm_keys {
                if !after.hsm_keys.iter().any(|kept| kept.hsm == key.hsm) {
                    removed.insert(key.hsm.as_str());
                }
            }
        }

        for serial in removed {
            self.record(
                FindingLevel::Warn,
                TOPIC,
                format!("HSM {serial} was removed and no reshare has followed, so any copy of that HSM, an earlier \
                    backup and the holders' current shares can decrypt the master keys"),
                "Reshare now with `dta ceremony reshare`, and then destroy the old shares (docs/guide/ceremonies/reshare.md)",
            );
        }
    }

    /// Whether the HSM would reveal an older snapshot of this machine.
    fn check_hsm_checkpoint(&mut self, status: &StatusReport) {
        match &status.hsm_checkpoint {
            Some(HsmCheckpointStatus::Ready) => {}
            Some(HsmCheckpointStatus::Unsupported) => self.record_ok(
                TOPIC,
                "the HSM token cannot store data objects, so only the off-site backup can reveal a rollback of \
                 this machine to a snapshot",
            ),
            Some(HsmCheckpointStatus::Failed { reason }) => self.record(
                FindingLevel::Warn,
                DoctorTopic::Kept,
                format!(
                    "the HSM did not store the last checkpoint, so a rollback of this machine could go undetected: \
                     {reason}"
                ),
                "make room on the token, or fix the error that the HSM reports; the authority tries again every minute",
            ),
            None => self.record(
                FindingLevel::Warn,
                DoctorTopic::Kept,
                "cannot tell whether the HSM would detect a rollback, because the authority runs an earlier release",
                "restart the authority when enough holders are available to unlock it (docs/guide/operations/upgrade.md)",
            ),
        }
    }
}

/// Has each running `dta hsm` read its token again, so that the authority's next status shows what the token holds now.
pub(super) fn refresh_tokens(config: &authority::Config) {
    for socket in std::iter::once(&config.hsm_socket).chain(&config.other_hsm_sockets) {
        let socket = socket.clone();
        // The status says what is wrong with an HSM that does not answer.
        let _ = with_timeout(move || HsmClient::connect(&socket)?.refresh());
    }
}
