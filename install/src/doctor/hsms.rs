//! Whether each of a D-TA's HSMs could unlock it.

use std::path::Path;

use audit::LoggedToken;
use ceremony::cli::MISSING_GROUP_REMEDY;
use cli_support::ServerRole;
use hsm::{HsmChildProcess, HsmClient, HsmError, HsmTokenInfo};
use operator_protocol::operator::{HsmCheckpointStatus, HsmHealth, StatusReport};

use super::{DoctorTopic, FindingLevel, InstanceChecker};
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
            .is_some_and(|active| active.file != instance.config_file(ServerRole::Hsm))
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
            let is_the_pin = error.is_about_user_pin();
            let error = base::Error::from(error);
            let remedy = match error.remedy() {
                _ if is_the_pin || self.user(ServerRole::Hsm).is_none() => return error,
                Some(remedy) => format!("{remedy}; {MISSING_GROUP_REMEDY}"),
                None => MISSING_GROUP_REMEDY.to_owned(),
            };
            error.remedy_is(remedy)
        };

        let token = token.map_err(explained);
        if let Some(token) = self.ok_or_record(TOPIC, token) {
            let what = format!("logged in to token {}: {}", token.id(), make_of(token));
            self.record_ok(TOPIC, what);
        }
    }

    /// Describes the HSMs of a running authority that are ready. The others are among its faults.
    pub(super) fn describe_authority_hsms(&mut self, status: &StatusReport) {
        if status.hsm_reason.is_none() && status.hsm_checkpoint == HsmCheckpointStatus::Unsupported
        {
            self.record_ok(
                TOPIC,
                "the HSM token cannot store data objects, so only the off-site backup can reveal a rollback of \
                 this machine to a snapshot",
            );
        }

        for hsm in &status.hsms {
            let role = match hsm.in_use {
                _ if hsm.state != HsmHealth::Ready => continue,
                false => "spare",
                true if self.uses_another_hsm_config() => "active",
                true => continue,
            };

            let token = hsm.socket.as_ref().and_then(|socket| {
                HsmClient::connect(Path::new(socket))
                    .ok()?
                    .token_info()
                    .ok()
            });
            let make = token.map_or_else(|| "its make cannot be read".to_owned(), make_of);
            self.record_ok(TOPIC, format!("the {role} HSM {}; {make}", hsm.describe()));
        }
    }
}

/// Has each running `dta hsm` read its token again, so that the authority's next status shows what the token holds now.
pub(super) fn refresh_tokens(config: &authority::Config) {
    std::thread::scope(|scope| {
        for socket in std::iter::once(&config.hsm_socket).chain(&config.other_hsm_sockets) {
            // The client's own time limit applies, as for the authority. The status reports an HSM that misses it.
            scope.spawn(move || HsmClient::connect(socket)?.refresh());
        }
    });
}

/// The token's maker and model, in the words of the auditor's report.
fn make_of(token: HsmTokenInfo) -> String {
    let token = LoggedToken {
        hsm: token.serial,
        manufacturer: token.manufacturer,
        model: token.model,
    };
    token.to_string()
}
