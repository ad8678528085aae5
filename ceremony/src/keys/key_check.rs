//! Tests a holder's key on this machine with a text that is no secret, before a ceremony depends on it.

use std::fmt::Display;
use std::path::Path;

use operator_protocol::holder::ShareRecipient;
use operator_protocol::plan::HolderSetPlan;
use quorum::HolderSet;

use super::HolderSecrets;
use super::sharefile::{self, ShareFileError};

const TEST_PLAINTEXT: &[u8] = b"dta trial\n";
const NAME_IN_ERRORS: &str = "the test file";

/// A ceremony on this machine would stop at this holder.
#[derive(Debug, thiserror::Error)]
#[error("the key of {holder} cannot be used on this machine")]
pub struct UnusableHolderKey {
    holder: String,
    source: ShareFileError,
}

base::into_error!(UnusableHolderKey => |_| base::ExitKind::Refused);

impl UnusableHolderKey {
    /// Whether only the plugin is missing. The key may well work on another machine.
    #[must_use]
    pub fn lacks_plugin(&self) -> bool {
        matches!(self.source, ShareFileError::NoPlugin(_))
    }

    #[must_use]
    pub fn remedy(&self) -> Option<&'static str> {
        Some(match self.lacks_plugin() {
            true => "install the plugin on the machine where the holders meet",
            false => {
                "plug in the hardware key, and compare the recipient in the plan with the one that its plugin lists"
            }
        })
    }

    fn new(holder: &dyn Display, source: ShareFileError) -> Self {
        let holder = holder.to_string();
        Self { holder, source }
    }
}

/// Has the recipient's plugin, if it needs one, encrypt a text. Most plugins do that without the hardware.
///
/// # Errors
/// When the plugin is missing, or fails.
pub fn check_plugin(
    holder: &dyn Display,
    recipient: &ShareRecipient,
) -> Result<(), UnusableHolderKey> {
    if recipient.plugin().is_none() {
        return Ok(());
    }
    let encrypted = sharefile::encrypt(TEST_PLAINTEXT, recipient, Path::new(NAME_IN_ERRORS));
    encrypted
        .map(drop)
        .map_err(|source| UnusableHolderKey::new(holder, source))
}

/// Like [`check_plugin`], for every holder of a planned set.
///
/// # Errors
/// Names the first holder whose plugin fails.
pub fn check_plugins(set: &HolderSetPlan) -> Result<(), UnusableHolderKey> {
    let mut holders = set.holders.iter();
    holders.try_for_each(|holder| check_plugin(&holder.name, &holder.recipient))
}

/// Like [`check_plugin`], for a set of which any M holders will do.
///
/// # Errors
/// Names the first holder whose plugin fails, if fewer than M others remain.
pub fn check_quorum_plugins(set: &HolderSet) -> Result<(), UnusableHolderKey> {
    let failed = set.roster().iter().filter_map(|holder| {
        let recipient = holder.recipient.as_str().parse().ok()?;
        check_plugin(&holder.name, &recipient).err()
    });
    let mut failed: Vec<_> = failed.collect();

    let spare = set.threshold().n() - set.threshold().m();
    match failed.len() > usize::from(spare) {
        true => Err(failed.remove(0)),
        false => Ok(()),
    }
}

/// Encrypts a text to `recipient` and decrypts it with `key`. A hardware key must be plugged in.
///
/// # Errors
/// When either fails.
pub fn check_key(key: &HolderSecrets, recipient: &ShareRecipient) -> Result<(), UnusableHolderKey> {
    let encrypted =
        sharefile::encrypt_and_verify(TEST_PLAINTEXT, recipient, key, Path::new(NAME_IN_ERRORS));
    encrypted
        .map(drop)
        .map_err(|source| UnusableHolderKey::new(key.name(), source))
}
