//! What operators and customers both read and say of a customer's keys and revocations.

use std::path::{Path, PathBuf};

use base::time::unix_seconds;
use quorum::Timestamp;
use wire::api::{AuthorityIdHex, Role};
use wire::import::{ImportError, import_public_key};
use wire::key_order::KeyOrder;
use wire::keys::VerifyingKey;

use crate::term::{CliError, CliResult, Exit};

/// What an order for a further key says.
#[derive(Debug, clap::Args)]
pub(crate) struct Wanted {
    /// The new public key, Ed25519 or P-256: PEM, JWK or raw.
    #[arg(long, value_name = "FILE")]
    key: PathBuf,
    /// What it may be used for (repeatable): enrol, permit, server-share, revoke, lift, ticket.
    #[arg(long = "role", value_name = "ROLE",
          default_values_t = [Role::Enrol, Role::Permit, Role::ServerShare])]
    roles: Vec<Role>,
    /// From when on it is valid, in UTC; by default at once.
    #[arg(long, value_name = "YYYY-MM-DDTHH:MM:SSZ")]
    not_before: Option<Timestamp>,
    /// From when on it is not valid any more, in UTC; by default it has no end.
    #[arg(long, value_name = "YYYY-MM-DDTHH:MM:SSZ")]
    not_after: Option<Timestamp>,
    /// For how many hours from now the operators may carry the order out: at most 168.
    #[arg(long, value_name = "NUMBER", default_value_t = 24,
          value_parser = clap::value_parser!(u64).range(1..=168))]
    hours: u64,
}

impl Wanted {
    /// The new key.
    pub(crate) fn key(&self) -> CliResult<VerifyingKey> {
        read_public_key(&self.key)
    }

    /// The order for one D-TA.
    pub(crate) fn order(
        &self,
        key: &VerifyingKey,
        authority: AuthorityIdHex,
        customer: &str,
    ) -> KeyOrder {
        let created = unix_seconds();
        KeyOrder {
            authority,
            customer: customer.to_owned(),
            key: key.clone(),
            roles: self.roles.iter().copied().collect(),
            not_before: self.not_before.map(Timestamp::unix_seconds),
            not_after: self.not_after.map(Timestamp::unix_seconds),
            created,
            expires: created + self.hours * 3_600,
        }
    }
}

/// The key in a file, in whatever form the customer sent it. A private one does not leave this person's hands.
pub(crate) fn read_public_key(path: &Path) -> CliResult<VerifyingKey> {
    let bytes = std::fs::read(path).map_err(|source| KeyFileError::Read {
        path: path.to_owned(),
        source,
    })?;
    import_public_key(&bytes).map_err(|source| {
        KeyFileError::NoKey {
            path: path.to_owned(),
            source,
        }
        .into()
    })
}

#[derive(Debug, thiserror::Error)]
enum KeyFileError {
    #[error("cannot read the public key {}", path.display())]
    Read {
        path: PathBuf,
        source: std::io::Error,
    },
    #[error("{} is no public key", path.display())]
    NoKey { path: PathBuf, source: ImportError },
}

impl From<KeyFileError> for CliError {
    fn from(error: KeyFileError) -> Self {
        let (exit, remedy) = match &error {
            KeyFileError::Read { .. } => (Exit::Failed, "name the customer's key file with --key"),
            KeyFileError::NoKey { source, .. } => (Exit::Refused, source.remedy()),
        };
        Self::new(exit, error).with_remedy(Some(remedy))
    }
}

/// What is said of revocations that a D-TA has from its log.
pub(crate) fn without_names(count: u64) -> String {
    format!("{count} more without a name, from before a restore; revoke again to name")
}
