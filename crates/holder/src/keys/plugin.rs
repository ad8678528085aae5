//! Runs the age plugin of a hardware key.

use age::Callbacks;
use age::plugin::{IdentityPluginV1, RecipientPluginV1};
use age::secrecy::SecretString;
use operator_protocol::holder::{ShareRecipient, encrypt_and_armor};

use super::age_identity::{MissingAgePlugin, PROMPTS};
use super::sharefile::ShareFileError;

/// Has the plugin `name` encrypt `plaintext` to its recipient, as an armoured age file.
pub(super) fn encrypt(
    name: &str,
    recipient: &ShareRecipient,
    plaintext: &[u8],
) -> Result<String, ShareFileError> {
    let failed =
        |why: &dyn std::fmt::Display| ShareFileError::Plugin(format!("age-plugin-{name}: {why}"));
    let recipient = recipient.to_string().parse().map_err(|why| failed(&why))?;

    let plugin = RecipientPluginV1::new(name, &[recipient], &[], PromptCallbacks)
        .map_err(|_| MissingAgePlugin::named(name))?;
    encrypt_and_armor(&plugin, plaintext).map_err(|why| failed(&why))
}

/// The plugin `name`, which decrypts what is encrypted to this identity.
pub(super) fn age_identity(
    name: &str,
    identity: &str,
) -> Result<Box<dyn age::Identity>, MissingAgePlugin> {
    let identity = identity.parse().ok();
    let plugin = IdentityPluginV1::new(name, identity.as_slice(), PromptCallbacks);
    Ok(Box::new(plugin.map_err(|_| MissingAgePlugin::named(name))?))
}

/// Adapts the installed prompts to age's callbacks.
#[derive(Clone, Copy)]
struct PromptCallbacks;

impl Callbacks for PromptCallbacks {
    fn display_message(&self, message: &str) {
        if let Some(prompts) = PROMPTS.get() {
            (prompts.print)(&format!("{message}\n"));
        }
    }

    fn confirm(&self, message: &str, yes: &str, no: Option<&str>) -> Option<bool> {
        let choice = format!("{message} [{yes}/{}]", no.unwrap_or("no"));
        let answer = self.request_public_string(&choice)?;
        Some(answer.eq_ignore_ascii_case(yes) || answer.eq_ignore_ascii_case("y"))
    }

    fn request_public_string(&self, description: &str) -> Option<String> {
        (PROMPTS.get()?.ask)(&format!("{description}: "))
    }

    fn request_passphrase(&self, description: &str) -> Option<SecretString> {
        let entered = (PROMPTS.get()?.ask_secret)(&format!("{description}: "))?;
        Some(SecretString::from(entered))
    }
}
