//! A throw-away SoftHSM2 token, in a subdirectory of the rehearsal's directory.

use std::cell::RefCell;
use std::ffi::OsString;
use std::path::{Path, PathBuf};

use base::error::failed;
use base::{Error, ExitKind, Result};
use hsm::harness::SoftHsm;
use hsm::{HsmChildProcess, HsmClient, HsmPin, HsmPinSource, LastPinAttemptPolicy};

use crate::admin::AdminHsm;
use crate::cli::spawn_hsm::{spawn_hsm_in, spawn_officer};

/// The token. It lasts as long as the rehearsal's directory.
pub(super) struct RehearsalToken {
    /// The directory for sockets.
    socket_dir: PathBuf,
    directory: PathBuf,
}

impl RehearsalToken {
    pub(super) fn create(place: &Path, name: &str, label: &str) -> Result<Self> {
        let directory = place.join(name);
        std::fs::create_dir(&directory).map_err(failed)?;
        SoftHsm::provision(&directory, label).map_err(|error| {
            Error::new(ExitKind::Hsm, error).remedy_is(
                "install SoftHSM2 (Debian: apt install softhsm2; RHEL: dnf install softhsm); a rehearsal needs libsofthsm2.so and softhsm2-util",
            )
        })?;
        let place = place.to_owned();
        Ok(Self {
            socket_dir: place,
            directory,
        })
    }

    /// The path of the token's `hsm.toml`.
    pub(super) fn config(&self) -> PathBuf {
        self.directory.join("hsm.toml")
    }

    /// The environment variable that a process needs to see the token.
    pub(super) fn environment(&self) -> (OsString, OsString) {
        let conf = self.directory.join("softhsm2.conf");
        ("SOFTHSM2_CONF".into(), conf.into())
    }

    /// Starts a `dta hsm` for the token.
    pub(super) fn serve(&self) -> Result<HsmChildProcess> {
        let environment = vec![self.environment()];
        spawn_hsm_in(
            &self.socket_dir,
            &self.config(),
            environment,
            LastPinAttemptPolicy::Spare,
        )
        .map_err(Error::from)
    }

    /// The token's security officer and its initial SO PIN.
    pub(super) fn officer(&self, hsm: &HsmClient) -> Result<(RefCell<AdminHsm>, HsmPin)> {
        let token = hsm.token_info()?.id();
        let environment = vec![self.environment()];
        let officer = spawn_officer(&self.config(), &token, environment)?;
        let pin = HsmPinSource::File(self.directory.join("so-pin")).read();
        Ok((RefCell::new(AdminHsm::new(officer)), pin?))
    }
}
