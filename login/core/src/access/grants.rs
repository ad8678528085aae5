//! Looks up the codes and tokens that `mint` has issued, when somebody presents one.
//!
//! One row stands for a code and everything that came of it. Each type here is that row at one stage, and has been found
//! by the secret of that stage. None says that its owner may still have it: only the gate does.

use std::ops::Deref;

use serde::Deserialize;

use super::mint::{REFRESH_RETRY_WINDOW, TOKEN_LIFETIME};
use super::{AccessFlow, UserLock};
use crate::ids::{DeviceId, SessionId};
use crate::records::{
    AuthorizationParams, CodePurpose, OAuthGrant, SessionlessApproval, SingleUseCode, User,
};
use crate::secrets::{MacLabel, constant_time_eq};
use crate::settings::RegisteredApp;
use crate::store::DeviceFacts;
use crate::{LoginContext, LoginRefusal, Result, Seconds, SecretText};

/// How many times one invitation can fetch shares.
const MAX_ATTEMPTS: u32 = 5;
/// What a service's `sub` begins with. A person's has only hexadecimal digits.
pub(crate) const SERVICE_SUB_PREFIX: &str = "service:";

/// A PIN that was typed for one code, which has not been fetched yet.
pub(crate) struct PinApproval(OAuthGrant);

/// An authorization code, used or not.
pub(crate) struct AuthorizationCode(pub(super) OAuthGrant);

/// An access token that has not expired.
pub(crate) struct AccessToken(OAuthGrant);

/// An access token for an API, with our signature. It may have expired.
#[derive(Deserialize)]
pub(crate) struct ApiToken {
    iss: String,
    pub(crate) sub: String,
    pub(crate) aud: String,
    pub(crate) client_id: String,
    pub(crate) iat: Seconds,
    pub(crate) exp: Seconds,
    #[serde(default)]
    scope: String,
    jti: String,
}

/// A chain of refresh tokens, and the one that was presented.
pub(crate) struct RefreshTokenChain {
    pub(super) grant: OAuthGrant,
    pub(super) token: SecretText,
}

/// Which token of its chain was presented.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum RefreshTokenStatus {
    Current,
    /// The previous token, so soon after its use that the response may have been lost.
    Retried,
    /// A token that was used already, so somebody has copied it.
    Spent,
}

/// A single-use code that is still valid, and its user.
pub(crate) struct ValidSingleUseCode {
    pub(crate) code: SingleUseCode,
    pub(crate) user: User,
}

macro_rules! stages {
    ($($stage:ident.$row:tt),+) => {$(
        impl Deref for $stage {
            type Target = OAuthGrant;

            fn deref(&self) -> &OAuthGrant {
                &self.$row
            }
        }
    )+};
}

stages!(
    PinApproval.0,
    AuthorizationCode.0,
    AccessToken.0,
    RefreshTokenChain.grant
);

impl AuthorizationParams {
    pub(crate) fn flow(&self) -> AccessFlow {
        match self.via {
            None => AccessFlow::Code,
            Some(SessionlessApproval::Phone) => AccessFlow::Phone,
            Some(SessionlessApproval::Terminal) => AccessFlow::Terminal,
            Some(SessionlessApproval::Signed(..)) => AccessFlow::Sign,
        }
    }
}

impl AuthorizationCode {
    /// In PostgreSQL a code ends with its era, since a fail-over may have lost its use.
    pub(crate) fn is_redeemable(&self, login: &LoginContext<'_>) -> bool {
        self.token_hash.is_none()
            && login.now < self.expires
            && self.authorization.era.is_none_or(|era| era == login.era())
    }

    pub(crate) fn flow(&self) -> AccessFlow {
        self.authorization.flow()
    }
}

impl AccessToken {
    /// When it was issued, and when it expires.
    pub(crate) fn lifetime(&self) -> (Seconds, Seconds) {
        let until = self.token_until.unwrap_or(self.expires);
        (until - TOKEN_LIFETIME, until)
    }
}

impl ApiToken {
    pub(crate) fn is_service_token(&self) -> bool {
        self.sub.starts_with(SERVICE_SUB_PREFIX)
    }

    pub(crate) fn scopes(&self) -> Vec<&str> {
        self.scope.split_whitespace().collect()
    }

    /// The `token_hash` that its grant had when it was made, or the name of its service's secret.
    pub(crate) fn owner(&self) -> &str {
        self.jti.split('.').next().unwrap_or_default()
    }
}

impl RefreshTokenChain {
    pub(crate) fn token_status(&self, login: &LoginContext<'_>) -> RefreshTokenStatus {
        let is = |stored: &Option<String>, token: &SecretText| {
            let hash = login.hash_of_token(&token.0);
            stored
                .as_ref()
                .is_some_and(|stored| constant_time_eq(stored, &hash))
        };
        let is_recent = |until| login.now < until - TOKEN_LIFETIME + REFRESH_RETRY_WINDOW;

        if is(&self.refresh_hash, &self.token) {
            RefreshTokenStatus::Current
        } else if is(&self.token_hash, &self.next_access_token(login))
            && self.token_until.is_some_and(is_recent)
        {
            RefreshTokenStatus::Retried
        } else {
            RefreshTokenStatus::Spent
        }
    }

    /// What a refresh gives follows from the token, so a retry gets the same and nothing needs to be stored for it.
    pub(super) fn next_access_token(&self, login: &LoginContext<'_>) -> SecretText {
        SecretText::derive(
            &login.settings.key,
            MacLabel::NextAccessToken,
            &self.token.0,
        )
    }
}

impl LoginContext<'_> {
    pub(crate) fn find_code(&self, code: &str) -> Result<Option<AuthorizationCode>> {
        let hash = self.settings.key.tag(MacLabel::Code, &[code]);
        Ok(self.store.grant(&hash)?.map(AuthorizationCode))
    }

    /// Reads a code again under its user's lock, with all that its exchange needs.
    pub(crate) fn reload_code(
        &self,
        found: &AuthorizationCode,
    ) -> Result<Option<(DeviceFacts, AuthorizationCode)>> {
        let again = self.reload_grant(found, found.flow())?;
        Ok(again.map(|(facts, grant)| (facts, AuthorizationCode(grant))))
    }

    pub(crate) fn find_access_token(&self, token: &str) -> Result<Option<AccessToken>> {
        let grant = self.store.grant_of_token(&self.hash_of_token(token))?;

        // With refresh tokens, `expires` is the end of the chain, which can be long after the access token's.
        Ok(grant
            .filter(|grant| self.now < grant.token_until.unwrap_or(grant.expires))
            .map(AccessToken))
    }

    pub(crate) fn verify_api_token(&self, token: &str) -> Option<ApiToken> {
        let token: ApiToken = self
            .settings
            .id_tokens
            .verify_access_token_signature(token)?;
        (token.iss == self.settings.issuer.as_str()).then_some(token)
    }

    /// A refresh token names its grant under our MAC. So we know an earlier one without having kept it.
    pub(crate) fn find_refresh_chain(&self, token: &str) -> Result<Option<RefreshTokenChain>> {
        let named = self.settings.key.unpack(MacLabel::Refresh, token, self.now);
        let Some((hash, _)): Option<(String, SecretText)> = named else {
            return Ok(None);
        };

        let grant = self.store.grant(&hash)?;
        Ok(grant
            .filter(|grant| self.now < grant.expires)
            .map(|grant| RefreshTokenChain {
                grant,
                token: SecretText(token.to_owned()),
            }))
    }

    /// Reads a chain again under its user's lock, with all that its refresh needs.
    pub(crate) fn reload_refresh_chain(
        &self,
        found: RefreshTokenChain,
    ) -> Result<Option<(DeviceFacts, RefreshTokenChain)>> {
        let again = self.reload_grant(&found, AccessFlow::Refresh)?;
        let again = again.filter(|(_, grant)| self.now < grant.expires);
        Ok(again.map(|(facts, grant)| (facts, RefreshTokenChain { grant, ..found })))
    }

    fn reload_grant(
        &self,
        found: &OAuthGrant,
        flow: AccessFlow,
    ) -> Result<Option<(DeviceFacts, OAuthGrant)>> {
        self.store
            .facts_for_tokens(found, flow.token_event(), self.address, self.midnight())
    }

    /// The grant of a token of any kind. An access token that has expired still names its chain.
    pub(crate) fn find_grant(&self, token: &str) -> Result<Option<OAuthGrant>> {
        if let Some(token) = self.verify_api_token(token) {
            return self.grant_of_api_token(&token);
        }
        match self.find_refresh_chain(token)? {
            Some(chain) => Ok(Some(chain.grant)),
            None => self.store.grant_of_token(&self.hash_of_token(token)),
        }
    }

    /// A token outlasts a refresh, so its `jti` ends with its grant's hash.
    pub(crate) fn grant_of_api_token(&self, token: &ApiToken) -> Result<Option<OAuthGrant>> {
        match token.jti.split('.').nth(2) {
            Some(hash) => self.store.grant(hash),
            None => Ok(None),
        }
    }

    /// The open approval `sid`, if `device` has given it for `app`. All three come from a packed value, which may be forged.
    pub(crate) fn find_approval(
        &self,
        sid: SessionId,
        device: DeviceId,
        app: Option<&RegisteredApp>,
    ) -> Result<Option<PinApproval>> {
        let client = app.map_or("", |app| &app.id);
        let fits = |grant: &OAuthGrant| {
            grant.device == device
                && grant.authorization.client == client
                && self.now < grant.expires
        };

        let grant = self.store.grant(&self.hash_of_approval(sid))?;
        Ok(grant.filter(fits).map(PinApproval))
    }

    pub(crate) fn validate_code(
        &self,
        code: &SecretText,
        purpose: CodePurpose,
    ) -> Result<ValidSingleUseCode> {
        let code = self.store.single_use(&self.hash_of_code(code, purpose))?;
        let code = code
            .filter(|code| code.attempts < MAX_ATTEMPTS)
            .ok_or(LoginRefusal::UnknownCode)?;

        let user = self.store.user(code.user)?;
        match self.is_code_valid(&code, &user)? {
            true => Ok(ValidSingleUseCode { code, user }),
            false => Err(LoginRefusal::UnknownCode.into()),
        }
    }

    /// Validates a code, locks its user, and validates the code again for `work`.
    pub(crate) fn with_code<T>(
        &self,
        open: impl Fn() -> Result<ValidSingleUseCode>,
        work: impl FnOnce(&UserLock<'_, '_>, ValidSingleUseCode) -> Result<T>,
    ) -> Result<T> {
        self.with_user_lock(open()?.user.id, |locked| work(locked, open()?))
    }

    pub(crate) fn hash_of_code(&self, code: &SecretText, purpose: CodePurpose) -> String {
        // The hash covers the purpose, so that a one-time password, for example, cannot serve as an invitation.
        let purpose = serde_json::json!(purpose);
        let parts = [purpose.as_str().unwrap_or_default(), &code.normalised().0];
        self.settings.key.tag(MacLabel::Invitation, &parts)
    }

    pub(crate) fn hash_of_cookie(&self, cookie: &SecretText) -> String {
        self.settings.key.tag(MacLabel::Session, &[&cookie.0])
    }

    pub(super) fn hash_of_token(&self, token: &str) -> String {
        self.settings.key.tag(MacLabel::Token, &[token])
    }

    pub(super) fn hash_of_approval(&self, sid: SessionId) -> String {
        self.settings
            .key
            .tag(MacLabel::Approval, &[&sid.to_string()])
    }
}
