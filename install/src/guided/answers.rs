//! The D-TAs' answers to this login's request, as `dta login start` and `dta login change` take them.

use std::path::PathBuf;

use base::error::{refused, usage};
use base::{Error, Result};
use cli_support::Instance;
use cli_support::fingerprint::print_hash;
use cli_support::terminal_io::print_wrapped;
use client::config::DtaPins;
use client::{ClientError, DtaError};

use super::TRIAL_WARNING;
use crate::facts;
use crate::login_selector::REQUEST_FILE;
use crate::registration::{CustomerRegistrationRequest, RegistrationAnswer};
use crate::steps;

pub(super) struct ReceivedAnswer {
    pub(super) file: PathBuf,
    pub(super) answer: RegistrationAnswer,
    pub(super) dta: DtaPins,
}

/// The login service's request, if it has made one.
pub(super) fn find_request(instance: &Instance) -> Result<Option<CustomerRegistrationRequest>> {
    let file = instance.etc(REQUEST_FILE);
    let read = || CustomerRegistrationRequest::read(&file);
    facts::exists(&file)?.then(read).transpose()
}

pub(super) fn load_request(instance: &Instance) -> Result<CustomerRegistrationRequest> {
    find_request(instance)?.ok_or_else(|| {
        let directory = instance.config_dir();
        usage(format!("{} contains no request", directory.display()))
            .remedy_is("run this command on the machine where you ran `dta login request`")
    })
}

/// Reads one answer from each D-TA, and checks that all answer this login service's request.
pub(super) fn read(instance: &Instance, files: &[PathBuf]) -> Result<Vec<ReceivedAnswer>> {
    if files.is_empty() {
        return Ok(Vec::new());
    }
    read_for(&load_request(instance)?, "dta login request", files)
}

/// Reads one answer from each D-TA, and checks that all answer `request`, which `command` prints.
pub(super) fn read_for(
    request: &CustomerRegistrationRequest,
    command: &str,
    files: &[PathBuf],
) -> Result<Vec<ReceivedAnswer>> {
    let mut answers: Vec<ReceivedAnswer> = Vec::new();
    for file in files {
        let answer = steps::read_armoured(file, RegistrationAnswer::from_armour)?;
        let shown = file.display();
        let dta = answer.dta_pins()?;

        if answer.request != request.hash() {
            return Err(
                refused(format!("{shown} is the answer to a different request")).remedy_is(format!(
                    "run `{command}` to print this login service's request again, and send the request to that D-TA's operator"
                )),
            );
        }
        if answers.iter().any(|one| one.dta.authority == dta.authority) {
            return Err(refused(format!(
                "{shown} is a second answer from the D-TA {}",
                dta.name
            ))
            .remedy_is("pass one answer file from each D-TA"));
        }

        let file = file.clone();
        answers.push(ReceivedAnswer { file, answer, dta });
    }
    Ok(answers)
}

impl ReceivedAnswer {
    pub(super) fn find_member<'a>(&self, config: &'a client::Config) -> Option<&'a DtaPins> {
        (config.dtas.iter()).find(|dta| dta.authority == self.dta.authority)
    }

    pub(super) fn print(&self) {
        print_wrapped("", &name_and_address(&self.dta));
        if self.answer.trial {
            print_wrapped("TRIAL: ", TRIAL_WARNING);
        }
        print_hash("sha256", &self.answer.hash().0);
    }
}

pub(super) fn name_and_address(dta: &DtaPins) -> String {
    format!("{} at https://{}", dta.name, dta.endpoint.public_authority)
}

/// Replaces the client's usual remedy, which is to edit `customer.toml`. Here that file is generated from the answers.
pub(super) fn with_guided_remedy(error: Error) -> Error {
    let Some(ClientError::Dta { source, .. }) = error.downcast_ref() else {
        return error;
    };

    let remedy = match **source {
        DtaError::Connect(_) | DtaError::Timeout(_) | DtaError::Http(_) => {
            "check that this machine reaches that D-TA at the address above, and run the same command again"
        }
        DtaError::Tls(_) => {
            "have the D-TA's operator run `dta doctor`. If its certificate is from a private CA, ask for a new \
             answer file, created with `dta customer accept FILE --ca-file CA`"
        }
        DtaError::Certificate(_) => {
            "the server at that address does not have the node key that is pinned in the answer file. Confirm the \
             file's fingerprint with the D-TA's operator, and ask for a new file if the fingerprint differs"
        }
        DtaError::NotPinned(_)
        | DtaError::OtherCommitment { .. }
        | DtaError::ServerShare { .. } => {
            "the D-TA serves a different key from the one pinned in its answer file; ask its operator for a new file"
        }
        _ => return error,
    };
    error.remedy_is(remedy)
}
