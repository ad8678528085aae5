//! Fetches shares for the test device from all configured D-TAs, then verifies and combines them.

use std::path::Path;

use base::{Error, ExitKind, Result};
use client::{Client, DayRange, DtaSelection, IssuedShare};
use mpin::{ClientShare, Day, Identity, Suite, TimePermit};
use wire::api::{IdentityHex, PermitDate};

use crate::commands::request::{MasterKeyArgs, failure, wait_and_report};

/// The D-TAs of a `customer.toml`, and which master keys to ask for.
pub(super) struct ShareFetcher<'a> {
    client: Client,
    key: &'a MasterKeyArgs,
}

impl<'a> ShareFetcher<'a> {
    /// Reads the configuration; nothing is sent yet.
    pub(super) fn open(config: &Path, key: &'a MasterKeyArgs) -> Result<Self> {
        let client = install::customer_client::open(config)?;
        Ok(Self { client, key })
    }

    /// The combined client share and the suite of its keys.
    pub(super) fn client_share(&self, identity: &Identity) -> Result<(ClientShare, Suite)> {
        let identity = IdentityHex::from_bytes(*identity.as_bytes());
        let which = self.key.which();
        let request = self
            .client
            .client_share(&identity, which, DtaSelection::All);
        let issued = wait_and_report(&self.client, request)?.map_err(failure::client)?;
        let suite = suite(&issued)?;
        Ok((issued.share, suite))
    }

    /// The combined permit of one identity for one day.
    pub(super) fn time_permit(&self, identity: &Identity, day: Day) -> Result<TimePermit> {
        let identities = [IdentityHex::from_bytes(*identity.as_bytes())];
        let from = PermitDate::from_day_number(day.number())
            .ok_or_else(|| Error::new(ExitKind::Failed, "this machine's clock is out of range"))?;
        let days = DayRange { from, days: 1 };

        let request =
            self.client
                .time_permits(&identities, days, self.key.which(), DtaSelection::All);
        let issued = wait_and_report(&self.client, request)?.map_err(failure::client)?;

        let permit = issued.share.into_iter().next();
        permit
            .map(|permit| permit.permit)
            .ok_or_else(|| Error::new(ExitKind::Failed, "the D-TAs returned no permit"))
    }
}

fn suite<T>(issued: &IssuedShare<T>) -> Result<Suite> {
    issued
        .suite
        .as_str()
        .parse()
        .map_err(|error| Error::new(ExitKind::Failed, error))
}
