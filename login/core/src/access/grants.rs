//! Looks up the codes and tokens that `mint` has issued, when somebody presents one.
//!
//! One row stands for a code and everything that came of it. Each type here is that row at one stage, and has been found
//! by the secret of that stage. None says that its owner may still have it: only the gate does.

use std::ops::Deref;

use serde::Deserialize;

use super::mint::{RETRY_WITHIN, TOKEN_LIFE};
use super::{Flow, Locked};
use crate::ids::{DeviceId, SessionId};
use crate::records::{Authorization, Grant, SingleUse, Use, User, Via};
use crate::secrets::{Label, same};
use crate::settings::App;
use crate::store::Facts;
use crate::{Login, Refusal, Result, Seconds, Secret};

/// How many times one invitation can fetch shares.
const MOST_ATTEMPTS: u32 = 5;
/// What a service's `sub` begins with. A person's has only hexadecimal digits.
pub(crate) const SERVICE: &str = "service:";

/// A PIN that was typed for one code, which has not been fetched yet.
pub(crate) struct Approval(Grant);

/// An authorization code, used or not.
pub(crate) struct Code(pub(super) Grant);

/// An access token that has not expired.
pub(crate) struct AccessToken(Grant);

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
pub(crate) struct Chain {
    pub(super) grant: Grant,
    pub(super) token: Secret,
}

/// Which token of its chain was presented.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Presented {
    Current,
    /// The previous token, so soon after its use that the response may have been lost.
    Again,
    /// A token that was used already, so somebody has copied it.
    Spent,
}

/// A single-use code that is still valid, and its user.
pub(crate) struct Open {
    pub(crate) code: SingleUse,
    pub(crate) user: User,
}

macro_rules! stages {
    ($($stage:ident.$row:tt),+) => {$(
        impl Deref for $stage {
            type Target = Grant;

            fn deref(&self) -> &Grant {
                &self.$row
            }
        }
    )+};
}

stages!(Approval.0, Code.0, AccessToken.0, Chain.grant);

impl Authorization {
    pub(crate) fn flow(&self) -> Flow {
        match self.via {
            None => Flow::Code,
            Some(Via::Phone) => Flow::Phone,
            Some(Via::Terminal) => Flow::Terminal,
            Some(Via::Signed(..)) => Flow::Sign,
        }
    }
}

impl Code {
    /// In PostgreSQL a code ends with its era, since a fail-over may have lost its use.
    pub(crate) fn is_open(&self, login: &Login<'_>) -> bool {
        self.token_hash.is_none()
            && login.now < self.expires
            && self.authorization.era.is_none_or(|era| era == login.era())
    }

    pub(crate) fn flow(&self) -> Flow {
        self.authorization.flow()
    }
}

impl AccessToken {
    /// When it was issued, and when it expires.
    pub(crate) fn lifetime(&self) -> (Seconds, Seconds) {
        let until = self.token_until.unwrap_or(self.expires);
        (until - TOKEN_LIFE, until)
    }
}

impl ApiToken {
    pub(crate) fn is_a_services(&self) -> bool {
        self.sub.starts_with(SERVICE)
    }

    pub(crate) fn scopes(&self) -> Vec<&str> {
        self.scope.split_whitespace().collect()
    }

    /// The `token_hash` that its grant had when it was made, or the name of its service's secret.
    pub(crate) fn owner(&self) -> &str {
        self.jti.split('.').next().unwrap_or_default()
    }
}

impl Chain {
    pub(crate) fn presented(&self, login: &Login<'_>) -> Presented {
        let is = |stored: &Option<String>, token: &Secret| {
            let hash = login.hash_of_token(&token.0);
            stored.as_ref().is_some_and(|stored| same(stored, &hash))
        };
        let is_recent = |until| login.now < until - TOKEN_LIFE + RETRY_WITHIN;

        if is(&self.refresh_hash, &self.token) {
            Presented::Current
        } else if is(&self.token_hash, &self.next_access_token(login))
            && self.token_until.is_some_and(is_recent)
        {
            Presented::Again
        } else {
            Presented::Spent
        }
    }

    /// What a refresh gives follows from the token, so a retry gets the same and nothing needs to be stored for it.
    pub(super) fn next_access_token(&self, login: &Login<'_>) -> Secret {
        Secret::derived(&login.settings.key, Label::NextAccessToken, &self.token.0)
    }
}

impl Login<'_> {
    pub(crate) fn code(&self, code: &str) -> Result<Option<Code>> {
        let hash = self.settings.key.tag(Label::Code, &[code]);
        Ok(self.store.grant(&hash)?.map(Code))
    }

    /// Reads a code again under its user's lock, with all that its exchange needs.
    pub(crate) fn code_again(&self, found: &Code) -> Result<Option<(Facts, Code)>> {
        let again = self.grant_again(found, found.flow())?;
        Ok(again.map(|(facts, grant)| (facts, Code(grant))))
    }

    pub(crate) fn access_token(&self, token: &str) -> Result<Option<AccessToken>> {
        let grant = self.store.grant_of_token(&self.hash_of_token(token))?;
        Ok(grant
            .filter(|grant| self.now < grant.token_until.unwrap_or(grant.expires))
            .map(AccessToken))
    }

    pub(crate) fn api_token(&self, token: &str) -> Option<ApiToken> {
        let token: ApiToken = self.settings.id_tokens.read_access(token)?;
        (token.iss == self.settings.issuer.as_str()).then_some(token)
    }

    /// A refresh token names its grant under our MAC. So we know an earlier one without having kept it.
    pub(crate) fn chain(&self, token: &str) -> Result<Option<Chain>> {
        let named = self.settings.key.unpack(Label::Refresh, token, self.now);
        let Some((hash, _)): Option<(String, Secret)> = named else {
            return Ok(None);
        };

        let grant = self.store.grant(&hash)?;
        Ok(grant
            .filter(|grant| self.now < grant.expires)
            .map(|grant| Chain {
                grant,
                token: Secret(token.to_owned()),
            }))
    }

    /// Reads a chain again under its user's lock, with all that its refresh needs.
    pub(crate) fn chain_again(&self, found: Chain) -> Result<Option<(Facts, Chain)>> {
        let again = self.grant_again(&found, Flow::Refresh)?;
        let again = again.filter(|(_, grant)| self.now < grant.expires);
        Ok(again.map(|(facts, grant)| (facts, Chain { grant, ..found })))
    }

    fn grant_again(&self, found: &Grant, flow: Flow) -> Result<Option<(Facts, Grant)>> {
        self.store
            .facts_for_tokens(found, flow.event_of_tokens(), self.address, self.midnight())
    }

    /// The grant of a token of any kind. An access token that has expired still names its chain.
    pub(crate) fn grant_of(&self, token: &str) -> Result<Option<Grant>> {
        if let Some(token) = self.api_token(token) {
            return self.grant_of_api_token(&token);
        }
        match self.chain(token)? {
            Some(chain) => Ok(Some(chain.grant)),
            None => self.store.grant_of_token(&self.hash_of_token(token)),
        }
    }

    /// A token outlasts a refresh, so its `jti` ends with its grant's hash. A token of 0.4.0 has only the `token_hash`.
    pub(crate) fn grant_of_api_token(&self, token: &ApiToken) -> Result<Option<Grant>> {
        match token.jti.split('.').nth(2) {
            Some(hash) => self.store.grant(hash),
            None => self.store.grant_of_token(token.owner()),
        }
    }

    /// The open approval `sid`, if `device` has given it for `app`. All three come from a packed value, which may be forged.
    pub(crate) fn approval(
        &self,
        sid: SessionId,
        device: DeviceId,
        app: Option<&App>,
    ) -> Result<Option<Approval>> {
        let client = app.map_or("", |app| &app.id);
        let fits = |grant: &Grant| {
            grant.device == device
                && grant.authorization.client == client
                && self.now < grant.expires
        };

        let grant = self.store.grant(&self.hash_of_approval(sid))?;
        Ok(grant.filter(fits).map(Approval))
    }

    pub(crate) fn open_code(&self, code: &Secret, purpose: Use) -> Result<Open> {
        let code = self.store.single_use(&self.hash_of(code, purpose))?;
        let code = code
            .filter(|code| code.attempts < MOST_ATTEMPTS)
            .ok_or(Refusal::UnknownCode)?;

        let user = self.store.user(code.user)?;
        match self.holds(&code, &user)? {
            true => Ok(Open { code, user }),
            false => Err(Refusal::UnknownCode.into()),
        }
    }

    /// Validates a code, locks its user, and validates the code again for `work`.
    pub(crate) fn with_code<T>(
        &self,
        open: impl Fn() -> Result<Open>,
        work: impl FnOnce(&Locked<'_, '_>, Open) -> Result<T>,
    ) -> Result<T> {
        self.as_user(open()?.user.id, |locked| work(locked, open()?))
    }

    pub(crate) fn hash_of(&self, code: &Secret, purpose: Use) -> String {
        let purpose = serde_json::json!(purpose);
        let parts = [purpose.as_str().unwrap_or_default(), &code.as_meant().0];
        self.settings.key.tag(Label::Invitation, &parts)
    }

    pub(crate) fn hash_of_cookie(&self, cookie: &Secret) -> String {
        self.settings.key.tag(Label::Session, &[&cookie.0])
    }

    pub(super) fn hash_of_token(&self, token: &str) -> String {
        self.settings.key.tag(Label::Token, &[token])
    }

    pub(super) fn hash_of_approval(&self, sid: SessionId) -> String {
        self.settings.key.tag(Label::Approval, &[&sid.to_string()])
    }
}
