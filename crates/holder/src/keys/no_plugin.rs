//! Takes the place of `plugin.rs` in the page, because a browser starts no program.

use operator_protocol::holder::ShareRecipient;

use super::identity::MissingPlugin;
use super::sharefile::ShareFileError;

pub(super) fn seal(name: &str, _: &ShareRecipient, _: &[u8]) -> Result<String, ShareFileError> {
    Err(MissingPlugin::called(name).into())
}

pub(super) fn opener(name: &str, _: &str) -> Result<Box<dyn age::Identity>, MissingPlugin> {
    Err(MissingPlugin::called(name))
}
