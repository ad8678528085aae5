//! Takes the place of `plugin.rs` in the page, because a browser starts no program.

use operator_protocol::holder::ShareRecipient;

use super::age_identity::MissingAgePlugin;
use super::sharefile::ShareFileError;

pub(super) fn encrypt(name: &str, _: &ShareRecipient, _: &[u8]) -> Result<String, ShareFileError> {
    Err(MissingAgePlugin::named(name).into())
}

pub(super) fn age_identity(
    name: &str,
    _: &str,
) -> Result<Box<dyn age::Identity>, MissingAgePlugin> {
    Err(MissingAgePlugin::named(name))
}
