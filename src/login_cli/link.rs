//! Finds the verifier and sends it a command.

use std::path::{Path, PathBuf};
use std::time::Duration;

use bytes::Bytes;
use http::Request;
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::cli::installed::logins;
use crate::request::wait;
use crate::service::login_link;
use crate::term::{CliError, CliResult, Exit, failed, print_json};
use crate::verifier::Config;
use crate::verifier::operator::Order;

#[derive(Debug, clap::Args)]
pub(crate) struct Common {
    /// verifier.toml [default: $DTA_LOGIN_CONFIG, or the only one in /etc/dta].
    #[arg(long, value_name = "FILE", global = true)]
    config: Option<PathBuf>,
    /// Print JSON.
    #[arg(long, global = true)]
    json: bool,
}

impl Common {
    pub(super) fn path(&self) -> CliResult<PathBuf> {
        let only_one = || match &logins(Path::new("/"))[..] {
            [(_, directory)] => Some(directory.join("verifier.toml")),
            _ => None,
        };
        self.config
            .clone()
            .or_else(|| std::env::var_os("DTA_LOGIN_CONFIG").map(PathBuf::from))
            .or_else(only_one)
            .ok_or_else(|| {
                CliError::new(
                    Exit::Usage,
                    "/etc/dta has no login service, or more than one",
                )
                .with_remedy(Some("pass the service's verifier.toml with --config"))
            })
    }

    pub(super) fn config(&self) -> CliResult<Config> {
        Ok(Config::read(&self.path()?)?)
    }

    /// Sends the command and prints its result.
    pub(super) fn order<T: Serialize + DeserializeOwned>(
        &self,
        order: &Order,
        print: impl FnOnce(&T),
    ) -> CliResult<T> {
        let result = ask(&self.config()?, order)?;
        self.print(&result, print)?;
        Ok(result)
    }

    pub(super) fn print<T: Serialize>(&self, result: &T, for_people: impl FnOnce(&T)) -> CliResult {
        if self.json {
            return print_json(result);
        }
        for_people(result);
        Ok(())
    }
}

pub(crate) fn ask<T: DeserializeOwned>(config: &Config, order: &Order) -> CliResult<T> {
    serde_json::from_slice(&ask_for_bytes(config, order)?).map_err(failed)
}

pub(super) fn ask_for_bytes(config: &Config, order: &Order) -> CliResult<Bytes> {
    let request = Request::post("/")
        .body(serde_json::to_vec(order).map_err(failed)?.into())
        .map_err(failed)?;
    // An import has to wait for all its mails to be sent.
    let patience = match order {
        Order::Import { .. } => Duration::MAX,
        _ => Duration::from_secs(90),
    };
    let reply = wait(async {
        tokio::time::timeout(patience, login_link::ask(&config.operator_socket, request)).await?
    })?
    .map_err(|error| {
        failed(format!(
            "no verifier answers on {}: {error}",
            config.operator_socket.display()
        ))
        .with_remedy(Some(
            "start it (systemctl start dta-login@NAME.target), and run this as root",
        ))
    })?;
    let exit = match reply.status().as_u16() {
        200 => return Ok(reply.into_body()),
        409 => Exit::Refused,
        _ => Exit::Failed,
    };
    Err(CliError::new(
        exit,
        String::from_utf8_lossy(reply.body()).into_owned(),
    ))
}
