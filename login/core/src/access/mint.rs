//! Issues every session, code and token, and only for a value which proves that the checks in `gate` have passed.
//!
//! The store saves a grant, and the ID token keys sign, only for a [`MintedCredential`] value. No other file can make one.

use std::ops::Deref;

use serde_json::{Value, json};

use super::{
    AccessFlow, AdmittedDevice, AdmittedService, AuthorizationCode, InvitableUser,
    RecognisedDevice, RefreshTokenChain, RefreshTokenStatus,
};
use crate::id_tokens::{JwtAlgorithm, JwtKind};
use crate::ids::{InvitedBy, SessionId};
use crate::records::{
    AuthorizationParams, BrowserSession, CodePurpose, OAuthGrant, SessionlessApproval,
    SingleUseCode,
};
use crate::secrets::MacLabel;
use crate::settings::{LoginSettings, RegisteredApp};
use crate::store::{CodeSelector, SessionSelector};
use crate::{
    DAY, Error, HOUR, LoginContext, MINUTE, OAuthErrorCode, Result, Seconds, SecretText, quotas,
    random,
};

/// The one way to log in: a device's key and its PIN.
pub const ACR: &str = "urn:dta:pin";
pub(crate) const OFFLINE_ACCESS: &str = "offline_access";
/// The `amr` of a PIN that was typed on one device for another (RFC 8176).
const MULTI_CHANNEL_AMR: [&str; 4] = ["pin", "swk", "mfa", "mca"];

pub const MAX_INVITATION_LIFETIME: Seconds = 30 * DAY;
/// The lifetime of a typed code.
pub(crate) const SHORT_CODE_LIFETIME: Seconds = 5 * MINUTE;
pub(crate) const TOKEN_LIFETIME: Seconds = HOUR;
/// For so long a refresh token gives the same answer again, unless its successor has been used.
pub(super) const REFRESH_RETRY_WINDOW: Seconds = MINUTE;
/// Nothing can recall a token from an API that checks it offline.
const API_TOKEN_LIFETIME: Seconds = 5 * MINUTE;
const CODE_LIFETIME: Seconds = MINUTE;
/// The screen has two minutes to confirm an approval, and the page then has ten to go on.
const APPROVAL_LIFETIME: Seconds = 12 * MINUTE;
/// How long after its last token an application is taken to have a session.
pub(crate) const APP_SESSION_LIFETIME: Seconds = 90 * DAY;
/// In bytes. Encoded and signed, such a token still fits into the 64 KiB of a form to `/introspect`, `/revoke` or `/logout`.
const MAX_CLAIMS_LEN: usize = 46 << 10;

/// A grant, session, code or set of claims that this file has issued.
pub(crate) struct MintedCredential<T>(T);

/// Claims that still need their signature. Signing takes long, so it comes after the transaction.
pub(crate) struct UnsignedJwt {
    algorithm: JwtAlgorithm,
    kind: JwtKind,
    claims: MintedCredential<Value>,
}

/// The response of `/token`, and its ID token.
pub(crate) struct IssuedTokens {
    response: Value,
    id_token: UnsignedJwt,
    grant: MintedCredential<OAuthGrant>,
    api_token: Option<UnsignedJwt>,
}

/// What an application can add to its invitation.
#[derive(Default)]
pub(crate) struct InvitationOptions {
    pub(crate) label: Option<String>,
    pub(crate) redirect: Option<String>,
}

impl<T> Deref for MintedCredential<T> {
    type Target = T;

    fn deref(&self) -> &T {
        &self.0
    }
}

impl UnsignedJwt {
    /// The login must not give out a token that it would refuse for its size.
    fn ensure_within_size_limit(&self) -> Result<()> {
        let too_long = OAuthErrorCode::InvalidScope.because(
            "the token's claims would exceed 46 KiB; omit the scope groups, or have the operator set the \
             application's visible_groups or give it fewer claim rules",
        );
        let fits = self.claims.to_string().len() <= MAX_CLAIMS_LEN;
        fits.then_some(()).ok_or(too_long)
    }

    pub(crate) fn sign(self, settings: &LoginSettings) -> Result<SecretText> {
        let signed = settings
            .id_tokens
            .sign(self.algorithm, self.kind, &self.claims);
        signed.map(SecretText)
    }
}

impl IssuedTokens {
    /// With an `api`, the answer has a JWT for that API in the place of the access token. If the request names `wanted`
    /// scopes, the JWT has no other scope of the API.
    pub(crate) fn for_audience(
        mut self,
        api: Option<AdmittedDevice<'_, '_>>,
        wanted: &[&str],
    ) -> Result<Self> {
        if self.grant.authorization.has_openid() {
            self.id_token.ensure_within_size_limit()?;
        }

        let Some(api) = api else {
            return Ok(self);
        };
        api.ensure_flow(&[AccessFlow::Api])?;

        let login = api.recognised().login();
        let grant = &self.grant;
        let client = login.settings.app(&grant.authorization.client);

        // With another device's admission, the token could carry one user's claims under another's grant.
        let (Some(client), Some(owner), true) =
            (client, &grant.token_hash, grant.device == api.device())
        else {
            return Err(admission_mismatch());
        };

        let own = grant.authorization.scopes_of_token();
        let resource = api.app().resource.as_deref().unwrap_or_default();
        let of_the_api = grant.authorization.scopes_at(resource).iter();
        let of_the_api =
            of_the_api.filter(|one| wanted.is_empty() || wanted.contains(&one.as_str()));
        let asked = Vec::from_iter(own.iter().chain(of_the_api).map(String::as_str));
        let claims = api
            .app()
            .api_claims_for_user(client, api.user(), grant, &asked);

        // The token's own scopes (RFC 8707, section 2.2), and the one that describes the refresh token.
        let scopes = claims["scope"].as_str().filter(|scopes| !scopes.is_empty());
        let scopes = scopes
            .into_iter()
            .chain(asked.contains(&OFFLINE_ACCESS).then_some(OFFLINE_ACCESS));
        self.response["scope"] = json!(Vec::from_iter(scopes).join(" "));
        self.response["expires_in"] = json!(API_TOKEN_LIFETIME);

        let id = format!("{owner}.{}.{}", random::<16>(), grant.hash);
        self.api_token = Some(api_token(login, api.app(), id, claims)?);
        Ok(self)
    }

    pub(crate) fn sign(mut self, settings: &LoginSettings) -> Result<Value> {
        if let Some(token) = self.api_token {
            self.response["access_token"] = json!(token.sign(settings)?);
        }
        if self.grant.authorization.has_openid() {
            self.response["id_token"] = json!(self.id_token.sign(settings)?);
        }
        Ok(self.response)
    }
}

impl RecognisedDevice<'_, '_> {
    /// A session at a browser, and its cookie. With a `sid`, it takes the place of that session, or continues what is
    /// left of it.
    pub(crate) fn issue_session(&self, sid: Option<SessionId>) -> Result<(SecretText, SessionId)> {
        let login = self.login();
        let user = self.user().id;
        let store = &login.store;
        let settings = login.settings;

        // The old cookie may have been copied, so it must not open the session that the new PIN continues.
        if let Some(sid) = sid {
            store.drop_cookie(user, sid)?;
        }
        for oldest in store.surplus_sessions(user, quotas::SESSIONS, self.counts())? {
            store.end_sessions(SessionSelector::One(user, oldest))?;
        }

        let sid = sid.unwrap_or_else(SessionId::new_for_browser);
        let cookie = login.new_cookie(user, sid, self.device().identity);
        store.save_session(&MintedCredential(BrowserSession {
            hash: login.hash_of_cookie(&cookie),
            sid,
            user,
            device: self.device().identity,
            began: login.now,
            idle_until: login.now + settings.session_idle,
            expires: login.now + settings.session_lifetime,
        }))?;
        Ok((cookie, sid))
    }

    /// A code to type, with which another device of this user enrols.
    pub(crate) fn issue_enrolment_code(&self, purpose: CodePurpose) -> Result<SecretText> {
        debug_assert!(matches!(
            purpose,
            CodePurpose::Enrol | CodePurpose::Move | CodePurpose::QuickCode
        ));
        let label = (purpose == CodePurpose::Move).then(|| self.device().label.clone());
        self.issue_short_code(purpose, label)
    }

    /// Remembers that the PIN was typed for something that is fetched later. The row belongs to the user and the device
    /// like any other, so it ends with them.
    pub(crate) fn issue_approval(&self) -> Result<SessionId> {
        self.issue_approval_for(String::new())
    }

    fn issue_approval_for(&self, client: String) -> Result<SessionId> {
        let login = self.login();
        let sid = SessionId::new_standalone();
        let authorization = AuthorizationParams {
            client,
            ..AuthorizationParams::default()
        };
        let grant = OAuthGrant {
            expires: login.now + APPROVAL_LIFETIME,
            ..self.new_grant(login.hash_of_approval(sid), sid, authorization)
        };

        login
            .store
            .save_grant(&MintedCredential(grant), quotas::OPEN_CODES, self.counts())?;
        Ok(sid)
    }

    fn new_grant(
        &self,
        hash: String,
        sid: SessionId,
        authorization: AuthorizationParams,
    ) -> OAuthGrant {
        let now = self.login().now;
        OAuthGrant {
            hash,
            token_hash: None,
            sid,
            user: self.user().id,
            device: self.device().identity,
            began: now,
            authorization,
            expires: now + CODE_LIFETIME,
            refresh_hash: None,
            token_until: None,
            offline: None,
        }
    }

    fn issue_short_code(&self, purpose: CodePurpose, label: Option<String>) -> Result<SecretText> {
        let login = self.login();
        let code = SecretText::random_short();
        store_single_use(
            login,
            SingleUseCode {
                hash: login.hash_of_code(&code, purpose),
                user: self.user().id,
                purpose,
                made_by: InvitedBy::Device(self.device().identity),
                made_at: login.now,
                expires: login.now + SHORT_CODE_LIFETIME,
                label,
                redirect: None,
                device: None,
                attempts: 0,
                made_with: None,
            },
        )?;

        Ok(code)
    }
}

impl AdmittedDevice<'_, '_> {
    /// As [`RecognisedDevice::issue_approval`]. It also ends when the user leaves the application's groups.
    pub(crate) fn issue_approval(&self) -> Result<SessionId> {
        self.ensure_flow(&[AccessFlow::Phone, AccessFlow::Sign])?;
        self.recognised().issue_approval_for(self.app().id.clone())
    }

    /// An authorization code of the session `sid`, whose PIN was typed at `began`.
    pub(crate) fn issue_code(
        &self,
        authorization: AuthorizationParams,
        sid: SessionId,
        began: Seconds,
    ) -> Result<SecretText> {
        let code = SecretText::random_long();
        self.store_code(&code, authorization, sid, began)?;
        Ok(code)
    }

    /// Makes a terminal's device code good for its tokens, in a session of its own.
    pub(crate) fn approve_device_code(
        &self,
        code: &SecretText,
        authorization: AuthorizationParams,
    ) -> Result<()> {
        self.ensure_flow(&[AccessFlow::Terminal])?;
        let now = self.recognised().login().now;
        self.store_code(code, authorization, SessionId::new_standalone(), now)
    }

    fn store_code(
        &self,
        code: &SecretText,
        mut authorization: AuthorizationParams,
        sid: SessionId,
        began: Seconds,
    ) -> Result<()> {
        self.ensure_flow(&[authorization.flow()])?;

        let login = self.recognised().login();

        // The code is for the application that the gate has checked, whichever one the caller named.
        authorization.client.clone_from(&self.app().id);
        self.bind_to_an_offer(&mut authorization);
        authorization.era = login.store.is_shared().then(|| login.era());

        let hash = login.settings.key.tag(MacLabel::Code, &[&code.0]);
        let grant = OAuthGrant {
            began,
            ..self.recognised().new_grant(hash, sid, authorization)
        };
        login.store.save_grant(
            &MintedCredential(grant),
            quotas::OPEN_CODES,
            self.recognised().counts(),
        )
    }

    /// Fixes the most that the grant can ever get: its offer, with only the scopes that this user is allowed now.
    fn bind_to_an_offer(&self, authorization: &mut AuthorizationParams) {
        let login = self.recognised().login();
        let app = self.app();
        let offer = authorization.offer.take();
        let mut offer = offer.unwrap_or_else(|| login.offer_to(app, authorization));

        for (resource, scopes) in &mut offer.scopes {
            let asked = Vec::from_iter(scopes.iter().map(String::as_str));
            let granted = |api| app.granted_scopes(api, &self.user().groups, &asked);
            *scopes = login
                .check_api_call(app, resource)
                .map(granted)
                .unwrap_or_default();
        }

        (authorization.offer, authorization.api_scopes) = (Some(offer), Vec::new());
    }

    /// Exchanges an authorization code for tokens.
    pub(crate) fn exchange_code(&self, code: AuthorizationCode) -> Result<IssuedTokens> {
        self.ensure_flow(&[code.flow()])?;
        let login = self.recognised().login();
        let AuthorizationCode(mut grant) = code;

        // A PIN that was typed for one code keeps nobody signed in, except at a terminal.
        let has_chain = matches!(
            grant.authorization.via,
            None | Some(SessionlessApproval::Terminal)
        ) && grant.authorization.covers_refreshes()
            && AccessFlow::Refresh.is_enabled_for(self.app());

        // A grant is kept for long, and a nonce or a signed text can have several KiB.
        let nonce = grant.authorization.nonce.take();
        let signed = grant
            .authorization
            .via
            .take_if(|via| matches!(via, SessionlessApproval::Signed(..)));

        let secrets = (
            SecretText::random_long(),
            has_chain.then(SecretText::random_long),
        );
        let mut issued = self.issue(grant, secrets, login.now)?;

        let claims = &mut issued.id_token.claims.0;
        if let Some(SessionlessApproval::Signed(detail, signature)) = signed {
            issued.response["authorization_details"] = json!([detail]);
            claims["authorization_details"] = json!([detail]);
            claims["device_signature"] = json!(signature);
        }
        if let Some(nonce) = nonce {
            claims["nonce"] = json!(nonce);
        }

        Ok(issued)
    }

    /// The successors of a refresh token, or `None` if it is spent. The new access token has only those of the chain's
    /// scopes that are `wanted`, unless none is named. The chain keeps them all (RFC 6749, section 6).
    pub(crate) fn refresh_tokens(
        &self,
        chain: RefreshTokenChain,
        wanted: &[&str],
    ) -> Result<Option<IssuedTokens>> {
        self.ensure_flow(&[AccessFlow::Refresh])?;

        let login = self.recognised().login();
        let next = SecretText::derive(
            &login.settings.key,
            MacLabel::NextRefreshToken,
            &chain.token.0,
        );
        let secrets = (chain.next_access_token(login), Some(next));
        let presented = chain.token_status(login);
        let mut grant = chain.grant;

        // A chain that a verifier of 0.4.0 has begun keeps what its application has now.
        if grant.authorization.offer.is_none() {
            self.bind_to_an_offer(&mut grant.authorization);
        }

        let issued_at = match (presented, grant.token_until) {
            (RefreshTokenStatus::Current, _) => {
                let granted = grant.authorization.scopes.iter();
                let kept =
                    granted.filter(|scope| *scope == "openid" || wanted.contains(&&***scope));
                grant.authorization.narrowed =
                    (!wanted.is_empty()).then(|| kept.cloned().collect());
                login.now
            }
            // A retry keeps the time of the first answer, or each retry would prolong the retry window.
            (RefreshTokenStatus::Retried, Some(until)) => until - TOKEN_LIFETIME,
            _ => return Ok(None),
        };

        self.issue(grant, secrets, issued_at).map(Some)
    }

    /// A one-time password for the application.
    pub(crate) fn issue_password(&self) -> Result<SecretText> {
        self.ensure_flow(&[AccessFlow::Password])?;
        let application = Some(self.app().id.clone());
        self.recognised()
            .issue_short_code(CodePurpose::Password, application)
    }

    /// What MIRACL's client gets for a login. Its `sub` is the user's name.
    pub(crate) fn issue_miracl_token(&self) -> Result<UnsignedJwt> {
        self.ensure_flow(&[AccessFlow::Miracl])?;
        let now = self.recognised().login().now;
        let claims = json!({ "sub": self.user().name, "iat": now, "exp": now + MINUTE, "jti": random::<32>() });
        Ok(self.unsigned_jwt(JwtKind::Identity, claims))
    }

    /// Says that MIRACL's client has signed `hash`. Without a `sub`, no application can take it for a login.
    pub(crate) fn issue_certificate(&self, hash: &str) -> Result<UnsignedJwt> {
        self.ensure_flow(&[AccessFlow::MiraclSign])?;
        let now = self.recognised().login().now;
        let claims =
            json!({ "signer": self.user().name, "hash": hash, "cAt": now, "exp": now + MINUTE });
        Ok(self.unsigned_jwt(JwtKind::Certificate, claims))
    }

    /// `secrets` are the access token, and the random part of the refresh token if there is to be one.
    fn issue(
        &self,
        mut grant: OAuthGrant,
        (token, refresh): (SecretText, Option<SecretText>),
        issued_at: Seconds,
    ) -> Result<IssuedTokens> {
        let login = self.recognised().login();
        let app = self.app();
        let expires = issued_at + TOKEN_LIFETIME;

        // The admission of one user, device or application must not redeem the grant of another.
        let owner = (grant.user, grant.device, &grant.authorization.client);
        if owner != (self.user().id, self.device(), &app.id) {
            return Err(admission_mismatch());
        }

        let mut response = json!({
            "token_type": "Bearer",
            "access_token": token,
            "expires_in": expires - login.now,
            "scope": grant.authorization.scopes_of_token().join(" "),
        });

        grant.token_hash = Some(login.hash_of_token(&token.0));
        grant.expires = expires;

        if let Some(secret) = refresh {
            let key = &login.settings.key;

            // The lifetime counts from the PIN, so that refreshing cannot keep a chain alive for ever.
            let end = grant.began
                + grant
                    .authorization
                    .refresh_lifetime(login.settings.refresh_lifetime);
            let next = SecretText(key.pack(MacLabel::Refresh, &(&grant.hash, secret), end));
            grant.refresh_hash = Some(login.hash_of_token(&next.0));

            // An unused chain ends early, but its row must last as long as the access token.
            let unless_used = end.min(issued_at + login.settings.refresh_idle);
            (grant.token_until, grant.expires) = (Some(expires), unless_used.max(expires));
            let scopes = &grant.authorization.scopes;
            grant.offline = scopes
                .iter()
                .any(|scope| scope == OFFLINE_ACCESS)
                .then_some(true);
            response["refresh_token"] = json!(next);
        }

        let grant = MintedCredential(grant);
        login
            .store
            .save_grant(&grant, quotas::TOKENS, self.recognised().counts())?;
        if app.backchannel_logout.is_some() {
            let until = login.now + APP_SESSION_LIFETIME;
            login
                .store
                .save_app_session(&grant, until, quotas::APP_SESSIONS)?;
        }
        self.record_event(self.flow().token_event())?;

        let mut claims = app.claims(self.user(), grant.authorization.scopes_of_token());
        claims["iat"] = json!(login.now);
        claims["exp"] = json!(expires);
        claims["auth_time"] = json!(grant.began);
        claims["sid"] = json!(grant.sid);
        claims["acr"] = json!(ACR);
        claims["amr"] = grant.amr();
        claims["dtas"] = json!(login.settings.master.dtas);

        Ok(IssuedTokens {
            response,
            id_token: self.unsigned_jwt(JwtKind::Identity, claims),
            grant,
            api_token: None,
        })
    }

    fn unsigned_jwt(&self, kind: JwtKind, mut claims: Value) -> UnsignedJwt {
        claims["iss"] = json!(self.recognised().login().settings.issuer);
        claims["aud"] = json!(self.app().id);
        UnsignedJwt {
            algorithm: self.app().algorithm,
            kind,
            claims: MintedCredential(claims),
        }
    }

    /// Admission for one flow grants nothing of another.
    fn ensure_flow(&self, flows: &[AccessFlow]) -> Result<()> {
        flows
            .contains(&self.flow())
            .then_some(())
            .ok_or_else(admission_mismatch)
    }
}

impl AdmittedService<'_, '_> {
    /// The answer of `/token`. Nothing is stored, so a busy service costs no commit.
    pub(crate) fn issue_token(self, asked: &[&str]) -> Result<Value> {
        let (login, client, api) = self.into_parts();
        let claims = api.api_claims_for_service(client, asked);

        let mut response = json!({ "token_type": "Bearer", "expires_in": API_TOKEN_LIFETIME });
        if let Some(scope) = claims.get("scope") {
            response["scope"] = scope.clone();
        }

        let id = format!("{}.{}", login.secret_tag(client), random::<16>());
        response["access_token"] = json!(api_token(login, api, id, claims)?.sign(login.settings)?);
        Ok(response)
    }
}

impl<'tx, 's> InvitableUser<'tx, 's> {
    /// An invitation with this code.
    pub(crate) fn issue_invitation(
        self,
        code: &SecretText,
        lifetime: Seconds,
        extras: InvitationOptions,
    ) -> Result<SingleUseCode> {
        self.issue_step_code(code, CodePurpose::Enrol, lifetime, |invitation| {
            (invitation.label, invitation.redirect) = (extras.label, extras.redirect);
        })
    }

    /// Takes an enrolment one step on: `code` replaces the code of `old`. The inviter and the creation time stay.
    pub(crate) fn advance(
        self,
        old: &SingleUseCode,
        code: &SecretText,
        purpose: CodePurpose,
        lifetime: Seconds,
    ) -> Result<SingleUseCode> {
        self.issue_step_code(code, purpose, lifetime, |next| next.made_at = old.made_at)
    }

    fn issue_step_code(
        self,
        code: &SecretText,
        purpose: CodePurpose,
        lifetime: Seconds,
        complete: impl FnOnce(&mut SingleUseCode),
    ) -> Result<SingleUseCode> {
        let (login, mut made) = self.single_use(code, purpose, lifetime);
        record_inviter(login, &made)?;
        complete(&mut made);
        store_single_use(login, made)
    }

    fn single_use(
        self,
        code: &SecretText,
        purpose: CodePurpose,
        lifetime: Seconds,
    ) -> (&'tx LoginContext<'s>, SingleUseCode) {
        let (login, user, made_by, made_with) = self.into_parts();
        let made = SingleUseCode {
            hash: login.hash_of_code(code, purpose),
            user: user.id,
            purpose,
            made_by,
            made_at: login.now,
            expires: login.now + lifetime,
            label: None,
            redirect: None,
            device: None,
            attempts: 0,
            made_with,
        };
        (login, made)
    }
}

impl LoginContext<'_> {
    /// An operator's invitations with these codes, for a few users. They replace every earlier one.
    pub(crate) fn mint_invitations(
        &self,
        wanted: Vec<(InvitableUser<'_, '_>, SecretText)>,
        lifetime: Seconds,
    ) -> Result<()> {
        let mint = |(who, code): (InvitableUser<'_, '_>, SecretText)| {
            MintedCredential(who.single_use(&code, CodePurpose::Enrol, lifetime).1)
        };
        let codes = Vec::from_iter(wanted.into_iter().map(mint));
        codes
            .iter()
            .try_for_each(|code| record_inviter(self, code))?;

        let users = Vec::from_iter(codes.iter().map(|code| code.user));
        if !users.is_empty() {
            self.store.end_codes(CodeSelector::Enrolments(&users))?;
        }
        self.store.save_single_uses(&codes)
    }

    /// A logout token lets nobody in, so it needs no admission by the gate.
    pub(crate) fn logout_token(
        &self,
        algorithm: JwtAlgorithm,
        claims: Value,
    ) -> Result<SecretText> {
        let unsigned = UnsignedJwt {
            algorithm,
            kind: JwtKind::Logout,
            claims: MintedCredential(claims),
        };
        unsigned.sign(self.settings)
    }
}

/// RFC 9068, section 2.2. The `id` names what the token ends with, by keyed hashes that open nothing.
fn api_token(
    login: &LoginContext<'_>,
    api: &RegisteredApp,
    id: String,
    mut claims: Value,
) -> Result<UnsignedJwt> {
    claims["iss"] = json!(login.settings.issuer);
    claims["aud"] = json!(api.resource);
    claims["iat"] = json!(login.now);
    claims["exp"] = json!(login.now + API_TOKEN_LIFETIME);
    claims["jti"] = json!(id);

    let token = UnsignedJwt {
        algorithm: api.algorithm,
        kind: JwtKind::Access,
        claims: MintedCredential(claims),
    };
    token.ensure_within_size_limit().map(|()| token)
}

/// Records that a member has an invitation open, so that the end of that member's right looks for it.
fn record_inviter(login: &LoginContext<'_>, code: &SingleUseCode) -> Result<()> {
    let InvitedBy::Member { id, .. } = code.made_by else {
        return Ok(());
    };
    let record = quotas::invitations_by(id);
    login.store.reset_quota(&record)?;
    login.store.spend(&record, login.now, None)
}

/// Each issuer of codes has one enrolment and one password open for a user. A new one replaces the old, at whatever
/// step.
fn store_single_use(login: &LoginContext<'_>, code: SingleUseCode) -> Result<SingleUseCode> {
    login.store.end_codes(match code.purpose {
        CodePurpose::Password => CodeSelector::Passwords(code.user, &code.made_by),
        _ => CodeSelector::EnrolmentsBy(code.user, &code.made_by),
    })?;
    let code = MintedCredential(code);
    login.store.save_single_uses(std::slice::from_ref(&code))?;
    Ok(code.0)
}

fn admission_mismatch() -> Error {
    Error::Broken(
        "internal error: the credential to be issued does not match the access check".to_owned(),
    )
}

impl OAuthGrant {
    /// The claim `amr` (RFC 8176).
    pub(crate) fn amr(&self) -> Value {
        match self.authorization.via {
            Some(SessionlessApproval::Phone | SessionlessApproval::Terminal) => {
                json!(MULTI_CHANNEL_AMR)
            }
            _ => json!(["pin", "swk", "mfa"]),
        }
    }
}
