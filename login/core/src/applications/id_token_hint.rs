//! The `id_token_hint` of a login or a logout.

use serde::Deserialize;

use super::FormParams;
use crate::ids::{SessionId, UserId};
use crate::settings::LoginSettings;

#[derive(Deserialize)]
pub(crate) struct IdTokenHintClaims {
    iss: String,
    pub(crate) sub: UserId,
    pub(super) aud: String,
    pub(super) sid: SessionId,
    /// A logout token has the same key and the claims above, but not this one.
    #[serde(rename = "auth_time")]
    _began: i64,
}

/// What a request has as its hint.
pub(crate) enum IdTokenHint {
    Absent,
    /// One of our ID tokens, however old.
    Genuine(IdTokenHintClaims),
    /// A token that looks like one of ours, but names a key that we do not have. Its claims are unverified.
    RetiredKey(IdTokenHintClaims),
    Invalid,
}

impl IdTokenHint {
    pub(crate) fn from_form(form: &FormParams, settings: &LoginSettings) -> Self {
        const NAME: &str = "id_token_hint";
        let Some(token) = form.get(NAME) else {
            return match form.is_repeated(NAME) {
                true => Self::Invalid,
                false => Self::Absent,
            };
        };

        let keys = &settings.id_tokens;
        let is_ours = |hint: &IdTokenHintClaims| hint.iss == settings.issuer.as_str();
        let retired = || keys.unverified_claims_of_unknown_key(token).filter(is_ours);
        match keys.verify_signature(token).filter(is_ours) {
            Some(hint) => Self::Genuine(hint),
            None => retired().map_or(Self::Invalid, Self::RetiredKey),
        }
    }
}
