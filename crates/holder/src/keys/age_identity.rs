//! The identity that decrypts a holder's shares: an age X25519 identity, or an age plugin identity for a hardware key.

use std::sync::OnceLock;

use operator_protocol::holder::{ShareRecipient, plugin_name};

use super::plugin;

/// An age plugin identity (`AGE-PLUGIN-NAME-1...`) and its recipient.
///
/// The identity names a slot on a hardware key, and the secret never leaves that key. Only the plugin can derive the
/// recipient, so the two are kept together.
#[derive(Clone)]
pub struct AgePluginIdentity {
    pub(super) plugin: String,
    pub(super) identity: String,
    pub(super) recipient: ShareRecipient,
}

impl AgePluginIdentity {
    /// Pairs an identity with its recipient.
    ///
    /// # Errors
    /// Says which of the two is wrong.
    pub fn new(identity: &str, recipient: ShareRecipient) -> Result<Self, &'static str> {
        let plugin = plugin_name(identity, "AGE-PLUGIN-", "-")
            .ok_or("the age identity is not a plugin identity (AGE-PLUGIN-NAME-1...)")?;
        // A tagged recipient names no plugin.
        if !recipient.is_hardware() || recipient.plugin().is_some_and(|name| name != plugin) {
            return Err("the identity and the recipient do not belong to the same age plugin");
        }

        Ok(Self {
            plugin,
            identity: identity.to_owned(),
            recipient,
        })
    }

    /// The two lines of a key file: the identity, then its recipient.
    pub(super) fn to_lines(&self) -> String {
        format!("{}\nrecipient {}", self.identity, self.recipient)
    }
}

impl std::fmt::Debug for AgePluginIdentity {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "AgePluginIdentity({}, ..)", self.recipient)
    }
}

/// The age plugin that a key needs is not installed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the age plugin {0} is not on the PATH")]
pub struct MissingAgePlugin(String);

impl MissingAgePlugin {
    pub(super) fn named(name: &str) -> Self {
        Self(format!("age-plugin-{name}"))
    }
}

/// The identity in a holder's key file. It lies on the heap, so that a move of the key leaves no copy on the stack.
#[derive(Clone)]
pub(super) enum HolderAgeIdentity {
    X25519(Box<age::x25519::Identity>),
    Plugin(Box<AgePluginIdentity>),
}

impl HolderAgeIdentity {
    pub(super) fn recipient(&self) -> ShareRecipient {
        match self {
            Self::X25519(identity) => identity.to_public().into(),
            Self::Plugin(plugin) => plugin.recipient.clone(),
        }
    }

    /// The identity in the form that age takes.
    pub(super) fn to_age(&self) -> Result<Box<dyn age::Identity>, MissingAgePlugin> {
        match self {
            Self::X25519(identity) => Ok(identity.clone()),
            Self::Plugin(identity) => plugin::age_identity(&identity.plugin, &identity.identity),
        }
    }
}

/// How the plugin of a hardware key talks to its holder.
#[derive(Clone, Copy, Debug)]
pub struct AgePluginPrompts {
    pub print: fn(&str),
    pub ask: fn(&str) -> Option<String>,
    pub ask_secret: fn(&str) -> Option<String>,
}

pub(super) static PROMPTS: OnceLock<AgePluginPrompts> = OnceLock::new();

impl AgePluginPrompts {
    /// Installs these prompts for all plugins in the process. Until then, a plugin's questions get no answer.
    pub fn install(self) {
        PROMPTS.get_or_init(|| self);
    }

    /// Asks whether to retry after the plugin failed, for example because the key was not plugged in or not touched in
    /// time.
    pub(super) fn confirm_retry(failure: &dyn std::fmt::Display) -> bool {
        let question = format!("{failure}. Try the hardware key again? [Y/n] ");
        let answer = PROMPTS.get().and_then(|prompts| (prompts.ask)(&question));
        answer.is_some_and(|answer| !answer.starts_with(['n', 'N']))
    }
}
