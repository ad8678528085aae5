//! Input and output for a customer's keys and revocations, shared by operator and customer commands.

use std::path::{Path, PathBuf};

use base::time::unix_seconds;
use base::{Error, ExitKind, Result, text};
use quorum::Timestamp;
use wire::api::{AuthorityIdHex, KeyRole};
use wire::import::{KeyImportError, import_public_key};
use wire::key_request::KeyRequest;
use wire::keys::VerifyingKey;

/// The contents of a request for an additional key.
#[derive(Debug, clap::Args)]
pub(crate) struct KeyRequestArgs {
    /// The new public key, Ed25519 or P-256: PEM, JWK or raw.
    #[arg(long, value_name = "FILE")]
    key: PathBuf,
    /// What the key may be used for (repeatable): enrol, permit, server-share, revoke, lift, ticket.
    #[arg(long = "role", value_name = "ROLE",
          default_values_t = [KeyRole::Enrol, KeyRole::Permit, KeyRole::ServerShare])]
    roles: Vec<KeyRole>,
    /// When the key becomes valid, in UTC. By default, immediately.
    #[arg(long, value_name = "YYYY-MM-DD[THH:MM:SSZ]", value_parser = parse_day_or_time)]
    not_before: Option<Timestamp>,
    /// When the key expires, in UTC. By default, never.
    #[arg(long, value_name = "YYYY-MM-DD[THH:MM:SSZ]", value_parser = parse_day_or_time)]
    not_after: Option<Timestamp>,
    /// How many hours from now the operators have to register the key, at most 168.
    #[arg(long, value_name = "NUMBER", default_value_t = 24,
          value_parser = clap::value_parser!(u64).range(1..=168))]
    hours: u64,
}

impl KeyRequestArgs {
    /// The new key.
    pub(crate) fn read_key(&self) -> Result<VerifyingKey> {
        read_public_key(&self.key)
    }

    /// Builds the key request for one D-TA.
    pub(crate) fn to_request(
        &self,
        key: &VerifyingKey,
        authority: AuthorityIdHex,
        customer: &str,
    ) -> Result<KeyRequest> {
        let created = unix_seconds();
        if let Some(end) = self.not_after {
            let never = |why| {
                Error::new(
                    ExitKind::Usage,
                    format!("--not-after {end} {why}: the key would never be valid"),
                )
                .remedy_is("pass a later date, or omit --not-after")
            };
            if end.unix_seconds() <= created {
                return Err(never("is in the past"));
            }
            if self.not_before.is_some_and(|begin| end <= begin) {
                return Err(never("is not after --not-before"));
            }
        }

        Ok(KeyRequest {
            authority,
            customer: customer.to_owned(),
            key: key.clone(),
            roles: self.roles.iter().copied().collect(),
            not_before: self.not_before.map(Timestamp::unix_seconds),
            not_after: self.not_after.map(Timestamp::unix_seconds),
            created,
            expires: created + self.hours * 3_600,
        })
    }
}

fn parse_day_or_time(text: &str) -> Result<Timestamp, quorum::TimestampError> {
    text.parse()
        .or_else(|_| format!("{text}T00:00:00Z").parse())
}

/// Reads a public key in whatever form the customer sent it. A private key is refused here, so it is never sent on.
pub(crate) fn read_public_key(path: &Path) -> Result<VerifyingKey> {
    let bytes =
        text::read_bytes(path, text::MAX_FILE_LEN).map_err(|source| PublicKeyFileError::Read {
            path: path.to_owned(),
            source,
        })?;

    import_public_key(&bytes).map_err(|source| {
        PublicKeyFileError::NoKey {
            path: path.to_owned(),
            source,
        }
        .into()
    })
}

#[derive(Debug, thiserror::Error)]
enum PublicKeyFileError {
    #[error("cannot read the public key {}", path.display())]
    Read {
        path: PathBuf,
        source: std::io::Error,
    },
    #[error("{} is not a public key", path.display())]
    NoKey {
        path: PathBuf,
        source: KeyImportError,
    },
}

impl From<PublicKeyFileError> for Error {
    fn from(error: PublicKeyFileError) -> Self {
        let (exit, remedy) = match &error {
            PublicKeyFileError::Read { .. } => (
                ExitKind::Failed,
                "pass the customer's key file with --key".to_owned(),
            ),
            PublicKeyFileError::NoKey { source, path } => (
                ExitKind::Refused,
                source
                    .remedy()
                    .replace("FILE", &base::paths::shell_quote(path)),
            ),
        };
        Self::new(exit, error).remedy_is(remedy)
    }
}

/// The line about revocations that a D-TA rebuilt from its log, which has no names.
pub(crate) fn unnamed_revocations_note(count: u64) -> String {
    format!("{count} more from before a restore, identities unknown; revoke again to list them")
}
