//! Runs the age plugin of a hardware key.

use age::Callbacks;
use age::plugin::{IdentityPluginV1, RecipientPluginV1};
use age::secrecy::SecretString;
use operator_protocol::holder::{ShareRecipient, encrypt_and_armor};

use super::identity::{DIALOGUE, MissingPlugin};
use super::sharefile::ShareFileError;

/// Has the plugin `name` encrypt `plaintext` to its recipient, as an armoured age file.
pub(super) fn seal(
    name: &str,
    recipient: &ShareRecipient,
    plaintext: &[u8],
) -> Result<String, ShareFileError> {
    let failed =
        |why: &dyn std::fmt::Display| ShareFileError::Plugin(format!("age-plugin-{name}: {why}"));
    let recipient = recipient.to_string().parse().map_err(|why| failed(&why))?;

    let plugin = RecipientPluginV1::new(name, &[recipient], &[], ToTheHolder)
        .map_err(|_| MissingPlugin::called(name))?;
    encrypt_and_armor(&plugin, plaintext).map_err(|why| failed(&why))
}

/// The plugin `name`, which decrypts what is encrypted to this identity.
pub(super) fn opener(name: &str, identity: &str) -> Result<Box<dyn age::Identity>, MissingPlugin> {
    let identity = identity.parse().ok();
    let plugin = IdentityPluginV1::new(name, identity.as_slice(), ToTheHolder);
    Ok(Box::new(plugin.map_err(|_| MissingPlugin::called(name))?))
}

/// Adapts the installed prompts to age's callbacks.
#[derive(Clone, Copy)]
struct ToTheHolder;

impl Callbacks for ToTheHolder {
    fn display_message(&self, message: &str) {
        if let Some(dialogue) = DIALOGUE.get() {
            (dialogue.say)(&format!("{message}\n"));
        }
    }

    fn confirm(&self, message: &str, yes: &str, no: Option<&str>) -> Option<bool> {
        let choice = format!("{message} [{yes}/{}]", no.unwrap_or("no"));
        let answer = self.request_public_string(&choice)?;
        Some(answer.eq_ignore_ascii_case(yes) || answer.eq_ignore_ascii_case("y"))
    }

    fn request_public_string(&self, description: &str) -> Option<String> {
        (DIALOGUE.get()?.ask)(&format!("{description}: "))
    }

    fn request_passphrase(&self, description: &str) -> Option<SecretString> {
        let entered = (DIALOGUE.get()?.ask_secret)(&format!("{description}: "))?;
        Some(SecretString::from(entered))
    }
}
