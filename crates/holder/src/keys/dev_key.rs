//! The holder keys that guard nothing, and whose passphrase is published here: that of `dta dev`, and the temporary one
//! of `dta init`, under which a D-TA refuses customers.
//!
//! scrypt would protect nothing, and would take most of those commands' time. This module gives a cheap key file only to
//! a key that it has generated itself, and only under that passphrase. So no caller can weaken a real holder's key.

use std::path::Path;

use operator_protocol::holder::HolderPublicKeys;

use super::key_file::CHEAP_WORK_FACTOR;
use super::{HolderSecrets, HolderSecretsError, Passphrase};

/// The passphrase of every key file from [`create`].
pub const PASSPHRASE: &str = "no place for real keys";

/// Generates a key, and writes `NAME.holder` and `NAME.holder.pub` into `dir`.
pub fn create(dir: &Path, name: &'static str) -> Result<HolderPublicKeys, HolderSecretsError> {
    let name = name.parse().expect("the name is valid");
    let passphrase = Passphrase::existing(PASSPHRASE.to_owned()).expect("it is not empty");

    let key = HolderSecrets::generate(&name)?;
    key.write_with(dir, &passphrase, CHEAP_WORK_FACTOR)?;
    Ok(key.public().clone())
}
