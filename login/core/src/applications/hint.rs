//! The `id_token_hint` of a login or a logout.

use serde::Deserialize;

use super::Form;
use crate::ids::{SessionId, UserId};
use crate::settings::Settings;

#[derive(Deserialize)]
pub(crate) struct Hint {
    iss: String,
    pub(crate) sub: UserId,
    pub(super) aud: String,
    pub(super) sid: SessionId,
    /// A logout token has the same key and the claims above, but not this one.
    #[serde(rename = "auth_time")]
    _began: i64,
}

/// What a request has as its hint.
pub(crate) enum Hinted {
    Absent,
    /// One of our ID tokens, however old.
    Genuine(Hint),
    /// A token that looks like one of ours, but names a key that we do not have. Its claims are unverified.
    OfARetiredKey(Hint),
    Invalid,
}

impl Hinted {
    pub(crate) fn in_form(form: &Form, settings: &Settings) -> Self {
        const NAME: &str = "id_token_hint";
        let Some(token) = form.get(NAME) else {
            return match form.is_repeated(NAME) {
                true => Self::Invalid,
                false => Self::Absent,
            };
        };

        let keys = &settings.id_tokens;
        let is_ours = |hint: &Hint| hint.iss == settings.issuer.as_str();
        let retired = || keys.read_under_another_key(token).filter(is_ours);
        match keys.read(token).filter(is_ours) {
            Some(hint) => Self::Genuine(hint),
            None => retired().map_or(Self::Invalid, Self::OfARetiredKey),
        }
    }
}
