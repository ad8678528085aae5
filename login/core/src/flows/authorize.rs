//! `/authorize`: an application asks who the user is.
//!
//! The checked request is packed with the browser's mark and given to the page. So two tabs do not disturb each other, and no other
//! browser can finish it.

use base64::prelude::{BASE64_URL_SAFE_NO_PAD, Engine};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::access::{AccessFlow, AdmittedDevice, OFFLINE_ACCESS, RecognisedDevice, UserLock};
use crate::api::{AppReturnLink, AuthorizationRequestView};
use crate::applications::{AuthorizationResponse, FormParams, IdTokenHint, ResponseMode};
use crate::events::LoginEventKind;
use crate::ids::{DeviceId, SessionId, UserId};
use crate::records::{AuthorizationParams, BrowserSession, SessionlessApproval, User};
use crate::secrets::{MacKey, MacLabel};
use crate::settings::{RegisteredApp, SCOPES};
use crate::store::SessionSelector;
use crate::{
    BrowserCookies, Error, HOUR, LoginContext, LoginRefusal, MINUTE, OAuthErrorCode, Result,
    Seconds, none_if_refused, random,
};

const REQUEST_LIFETIME: Seconds = HOUR;
const ONWARD_LIFETIME: Seconds = 10 * MINUTE;
/// The size limit for the request that the browser carries, in bytes.
const MAX_REQUEST_LEN: usize = 8 * 1024;
/// Each claim about a person, and the scope that has it.
const PERSONAL_CLAIMS: [(&str, &str); 7] = [
    ("preferred_username", "profile"),
    ("name", "profile"),
    ("given_name", "profile"),
    ("family_name", "profile"),
    ("email", "email"),
    ("email_verified", "email"),
    ("groups", "groups"),
];

#[derive(Serialize, Deserialize)]
pub(super) struct AuthorizationRequest {
    #[serde(rename = "terms")]
    pub(super) authorization: AuthorizationParams,
    state: Option<String>,
    #[serde(default)]
    mode: ResponseMode,
    /// The only acceptable user, from an `id_token_hint`.
    pub(super) user: Option<UserId>,
    hint: Option<String>,
    languages: Option<String>,
    /// The hash of the pushed request that has the text to sign.
    pub(super) signing: Option<String>,
    /// A session is enough if its PIN is younger than so many seconds. Without a value, the request needs its own PIN.
    #[serde(skip_serializing_if = "Option::is_none")]
    max_age: Option<u64>,
}

/// What a PIN that was typed for a request has shown.
#[derive(Serialize, Deserialize)]
pub(super) enum SignInEvidence {
    Session(SessionId),
    /// The PIN counts for one code, and begins no browser session.
    Once(ApprovalRecord, SessionlessApproval),
    /// No PIN was typed, because the person declines to sign.
    Refused,
}

/// Who has typed the PIN, where, and when.
#[derive(Clone, Copy, Serialize, Deserialize)]
pub(super) struct ApprovalRecord {
    pub(super) user: UserId,
    device: DeviceId,
    began: Seconds,
    /// The session that its approval has.
    pub(super) sid: SessionId,
}

impl AuthorizationRequest {
    pub(super) fn ensure_user(&self, user: UserId) -> Result<()> {
        match &self.user {
            Some(wanted) if *wanted != user => Err(LoginRefusal::OtherUser.into()),
            _ => Ok(()),
        }
    }

    /// Whether this session saves the person the PIN.
    fn accepts(&self, user: &User, session: &BrowserSession, now: Seconds) -> bool {
        self.max_age
            .is_some_and(|limit| now.abs_diff(session.began) < limit)
            && self.ensure_user(user.id).is_ok()
            && self
                .hint
                .as_ref()
                .is_none_or(|hint| user.matches_loosely(hint))
    }
}

impl LoginContext<'_> {
    /// Where to send the browser: back to the application, or to the PIN page. The browser must have a mark.
    ///
    /// # Errors
    /// A [`LoginRefusal`] if the application or its redirect URL is unknown. There is no redirect in that case.
    pub fn authorize(
        &self,
        form: &FormParams,
        browser: &BrowserCookies,
    ) -> Result<AuthorizationResponse> {
        let Some(app) = form.get("client_id").and_then(|id| self.settings.app(id)) else {
            self.record_unknown_client(form.get("client_id"))?;
            return Err(LoginRefusal::UnknownApplication.into());
        };

        let pushed = self.resolve_pushed_request(app, form)?;
        let (form, signing) = pushed
            .as_ref()
            .map_or((form, None), |(form, signing)| (form, signing.clone()));

        // An unregistered address may be an attacker's. It gets no code, and no error either, which would make this an
        // open redirector (RFC 6749, section 4.1.2.1).
        let redirect = form.get("redirect_uri").unwrap_or_default();
        if !app.is_registered_uri(&app.redirect, redirect) {
            self.record_integration_error(
                LoginEventKind::UnknownRedirect,
                Some(app),
                &format!("redirect_uri: {redirect}"),
            )?;
            return Err(LoginRefusal::UnknownRedirect.into());
        }

        let (error, description) = match self.check_request(form, app, redirect, signing) {
            Err(Error::OAuth(error, description)) => {
                self.record_oauth_error(
                    LoginEventKind::RequestRefused,
                    Some(app),
                    form,
                    error,
                    description,
                )?;
                (error, description)
            }
            request => match self.grant_or_prompt(form, app, request?, browser) {
                Err(Error::OAuth(error, description)) => (error, description),
                decided => return decided,
            },
        };

        let object = request_object(form).unwrap_or_default();
        let given = |name| form.get(name).or(object[name].as_str());
        Ok(AuthorizationResponse::new(
            redirect,
            given("response_mode")
                .and_then(ResponseMode::from_name)
                .unwrap_or_default(),
            &[
                ("error", Some(error.code())),
                ("error_description", Some(description)),
                ("state", given("state")),
                ("iss", Some(self.settings.issuer.as_str())),
            ],
        ))
    }

    pub fn describe_request(
        &self,
        packed: &str,
        browser: &BrowserCookies,
    ) -> Result<AuthorizationRequestView> {
        let (app, request) = self.unpack_request(packed, browser)?;
        let signed_in = self.session(browser)?;
        let is_refused = |(user, session): &(User, BrowserSession)| {
            let checked = self.check_admission(session.device, user.id, app, AccessFlow::Code);
            matches!(checked, Err(Error::Refused(LoginRefusal::NotAllowed)))
        };
        let refuses = request.signing.is_none() && signed_in.as_ref().is_some_and(is_refused);

        // The person may have typed the PIN in another tab since.
        let onward = signed_in
            .filter(|(user, session)| !refuses && request.accepts(user, session, self.now))
            .map(|(_, session)| self.pack_onward(packed, &SignInEvidence::Session(session.sid)));

        Ok(AuthorizationRequestView {
            phone: AccessFlow::Phone.is_enabled_for(app) && request.signing.is_none(),
            signing: request
                .signing
                .is_some()
                .then(|| self.claims_to_sign(&request))
                .transpose()?
                .map(|signed| json!(signed)),
            application: request.authorization.client,
            name: app.name.clone(),
            hint: request.user.map(|user| user.to_string()).or(request.hint),
            languages: request.languages,
            posts: request.mode == ResponseMode::FormPost,
            refuses,
            onward,
        })
    }

    /// Leads from a stale request to its application, which gets `login_required` and can start again.
    ///
    /// A browser that was closed has lost its mark, so the request cannot be verified. It need not be: the address is a
    /// request to `/authorize` that anybody could write, and no session is young enough for it.
    pub fn return_link(&self, packed: &str, browser: &BrowserCookies) -> Option<AppReturnLink> {
        let (_, request): (_, AuthorizationRequest) = MacKey::read_unverified(packed)?;
        let asked = &request.authorization;
        let app = self.settings.app(&asked.client)?;
        if !app.is_registered_uri(&app.redirect, &asked.redirect) {
            return None;
        }

        let mode = json!(request.mode);
        let challenge = asked.challenge.as_deref();
        let fields = [
            ("client_id", Some(app.id.as_str())),
            ("redirect_uri", Some(asked.redirect.as_str())),
            ("state", request.state.as_deref()),
            ("response_type", Some("code")),
            ("response_mode", mode.as_str()),
            ("scope", Some("openid")),
            ("code_challenge", challenge),
            ("code_challenge_method", challenge.and(Some("S256"))),
            ("prompt", Some("none")),
            ("max_age", Some("0")),
        ];
        Some(AppReturnLink {
            application: app.name.as_ref().unwrap_or(&app.id).clone(),
            address: AuthorizationResponse::new("/authorize", ResponseMode::Query, &fields).url(),
            lacks_cookie: browser.marks.is_empty(),
        })
    }

    pub(super) fn unpack_request(
        &self,
        packed: &str,
        browser: &BrowserCookies,
    ) -> Result<(&RegisteredApp, AuthorizationRequest)> {
        // The MAC covers a browser's mark, so a request that leaks or is sent to a victim is useless in any other
        // browser.
        let request: AuthorizationRequest = browser
            .marks
            .iter()
            .find_map(|mark| {
                self.settings
                    .key
                    .unpack(MacLabel::RequestOf(mark), packed, self.now)
            })
            .ok_or(LoginRefusal::StaleRequest)?;

        // The request may be forged, or the settings may have changed since it was packed.
        let app = self
            .settings
            .app(&request.authorization.client)
            .ok_or(LoginRefusal::UnknownApplication)?;
        match app.is_registered_uri(&app.redirect, &request.authorization.redirect) {
            true => Ok((app, request)),
            false => Err(LoginRefusal::UnknownRedirect.into()),
        }
    }

    /// Packs proof that `request` has the PIN that it needs. The page may need to show notices before it continues.
    pub(super) fn pack_onward(&self, request: &str, evidence: &SignInEvidence) -> String {
        let expires = self.now + ONWARD_LIFETIME;
        self.era_key().pack(
            MacLabel::Onward,
            &(random::<32>(), expires, request, evidence),
            expires,
        )
    }

    /// Redirects back to the application. Works once, and only in the browser that made the request and is still signed
    /// in.
    pub fn continue_to_app(
        &self,
        packed: &str,
        browser: &BrowserCookies,
    ) -> Result<AuthorizationResponse> {
        let (id, expires, request, evidence): (_, _, String, SignInEvidence) = self
            .era_key()
            .unpack(MacLabel::Onward, packed, self.now)
            .ok_or(LoginRefusal::StaleRequest)?;
        let (app, request) = self.unpack_request(&request, browser)?;

        match evidence {
            SignInEvidence::Refused => {
                Ok(self.response_to_app(&request, ("error", OAuthErrorCode::AccessDenied.code())))
            }
            SignInEvidence::Session(sid) => self
                .with_session(browser, |who, session| {
                    // The evidence is about one session. The browser may have begun another since, even as another
                    // user.
                    if session.sid != sid {
                        return Ok(None);
                    }

                    // A replay would get a further code without the PIN that the request may demand.
                    self.store.consume_challenge(id, expires)?;
                    self.grant_in_session(session, &who.enter(app, AccessFlow::Code)?, &request)
                        .map(Some)
                })?
                .ok_or(LoginRefusal::SignedOut.into()),
            SignInEvidence::Once(record, via) => self.with_user_lock(record.user, |locked| {
                self.store.consume_challenge(id, expires)?;
                self.grant_from_approval(locked, record, via, app, &request)
            }),
        }
    }

    /// Makes the code in the transaction that has begun the session `sid`, which saves the call of [`Self::continue_to_app`].
    /// `None` if that call is needed: for a form, or to refuse. A refusal here would cost the person their session.
    pub(super) fn grant_with_sign_in(
        &self,
        packed: &str,
        browser: &BrowserCookies,
        who: RecognisedDevice<'_, '_>,
        sid: SessionId,
    ) -> Result<Option<AuthorizationResponse>> {
        let Some((app, request)) = none_if_refused(self.unpack_request(packed, browser))? else {
            return Ok(None);
        };
        if request.mode == ResponseMode::FormPost || !who.is_allowed_at(app) {
            return Ok(None);
        }

        // Unlike the commit of `grant_in_session`, this one must be durable, because it has the refund and the session.
        let admitted = who.enter(app, AccessFlow::Code)?;
        let code = admitted.issue_code(request.authorization.clone(), sid, self.now)?;
        Ok(Some(self.response_to_app(&request, ("code", &code.0))))
    }

    /// Stores an approval, which says that the PIN was typed just now, for one code.
    pub(super) fn record_approval(
        &self,
        admitted: &AdmittedDevice<'_, '_>,
    ) -> Result<ApprovalRecord> {
        Ok(ApprovalRecord {
            user: admitted.user().id,
            device: admitted.device(),
            began: self.now,
            sid: admitted.issue_approval()?,
        })
    }

    /// Whether the database has the approval that `record` describes. An approval ends with its use, and with each of
    /// its owners.
    pub(super) fn is_approved(&self, record: &ApprovalRecord, app: &RegisteredApp) -> Result<bool> {
        let approval = self.find_approval(record.sid, record.device, Some(app))?;
        Ok(approval.is_some_and(|found| found.began == record.began))
    }

    /// Makes a code for a session that is on disk already, and so does not wait for the disk.
    fn grant_in_session(
        &self,
        session: &BrowserSession,
        admitted: &AdmittedDevice<'_, '_>,
        request: &AuthorizationRequest,
    ) -> Result<AuthorizationResponse> {
        let code =
            admitted.issue_code(request.authorization.clone(), session.sid, session.began)?;
        self.store.commit_asynchronously();
        Ok(self.response_to_app(request, ("code", &code.0)))
    }

    /// The code takes the place of the approval, in the same session.
    fn grant_from_approval(
        &self,
        locked: &UserLock<'_, '_>,
        record: ApprovalRecord,
        via: SessionlessApproval,
        app: &RegisteredApp,
        request: &AuthorizationRequest,
    ) -> Result<AuthorizationResponse> {
        let authorization = AuthorizationParams {
            via: Some(via),
            ..request.authorization.clone()
        };
        let admitted = match locked.admit(record.device, app, authorization.flow()) {
            Err(Error::Refused(refusal)) if refusal.is_about_the_device() => {
                Err(LoginRefusal::SignedOut.into())
            }
            admitted => admitted,
        }?;

        // The record's MAC is not enough: it may be forged, or the approval may have ended since the PIN.
        if !self.is_approved(&record, app)? {
            return Err(LoginRefusal::SignedOut.into());
        }

        // Ending the approval's session uses the approval up, so one PIN gives one code.
        let sid = record.sid;
        self.store
            .end_sessions(SessionSelector::One(record.user, sid))?;
        let code = admitted.issue_code(authorization, sid, record.began)?;
        Ok(self.response_to_app(request, ("code", &code.0)))
    }

    fn response_to_app(
        &self,
        request: &AuthorizationRequest,
        (name, value): (&'static str, &str),
    ) -> AuthorizationResponse {
        let fields = [
            (name, Some(value)),
            ("state", request.state.as_deref()),
            ("iss", Some(self.settings.issuer.as_str())),
        ];
        AuthorizationResponse::new(&request.authorization.redirect, request.mode, &fields)
    }

    pub(super) fn check_request(
        &self,
        form: &FormParams,
        app: &RegisteredApp,
        redirect: &str,
        signing: Option<String>,
    ) -> Result<AuthorizationRequest> {
        form.ensure_no_duplicates()?;

        // Anybody can write a link to `/authorize`, and could put their own text under this application's name.
        if form.get("authorization_details").is_some() && signing.is_none() {
            return Err(OAuthErrorCode::InvalidAuthorizationDetails
                .because("send a text to be signed in a pushed authorization request, to /par"));
        }

        // Ignoring these would silently drop what the application has put into them. OpenID Connect Core,
        // section 3.1.2.6, has an error for each.
        for (name, error) in [
            ("request", OAuthErrorCode::RequestNotSupported),
            ("request_uri", OAuthErrorCode::RequestUriNotSupported),
            ("registration", OAuthErrorCode::RegistrationNotSupported),
        ] {
            if form.get(name).is_some() {
                return Err(error.because("send plain parameters"));
            }
        }

        if form
            .get("response_type")
            .ok_or(invalid("response_type is missing"))?
            != "code"
        {
            return Err(
                OAuthErrorCode::UnsupportedResponseType.because("response_type must be code")
            );
        }
        let mode = form
            .get("response_mode")
            .map_or(Some(ResponseMode::Query), ResponseMode::from_name);
        let mode = mode.ok_or(invalid(
            "response_mode must be query, fragment or form_post",
        ))?;

        let asked = form.get_list("scope");
        let of_apis = self.parse_api_request(app, form)?;
        // A signature comes in the ID token.
        if !asked.contains(&"openid") && (of_apis.resource.is_none() || signing.is_some()) {
            return Err(OAuthErrorCode::InvalidScope.because(
                "scope must include openid, unless the request is for a resource in may_call",
            ));
        }

        // A public application has no secret, so only PKCE keeps a thief from redeeming its code. The method `plain`
        // would put the code verifier into the request (RFC 7636, section 7.2). A SHA-256 hash has 43 characters in
        // base64url.
        match (
            form.get("code_challenge"),
            form.get("code_challenge_method"),
        ) {
            (Some(challenge), Some("S256")) if challenge.len() == 43 => {}
            (None, None) if !app.public => {}
            _ => return Err(invalid("expected a code_challenge with the method S256")),
        }

        let scopes = self.scopes_for(app, &asked);
        let request = AuthorizationRequest {
            authorization: AuthorizationParams {
                client: app.id.clone(),
                redirect: redirect.to_owned(),
                scopes,
                claims: requested_claims(form, app),
                nonce: form.get_owned("nonce"),
                challenge: form.get_owned("code_challenge"),
                ..of_apis
            },
            state: form.get_owned("state"),
            mode,
            user: match IdTokenHint::from_form(form, self.settings) {
                IdTokenHint::Absent => None,
                IdTokenHint::Genuine(hint) => Some(hint.sub),
                _ => return Err(invalid("id_token_hint is not an ID token from this issuer")),
            },
            hint: form.get_owned("login_hint"),
            languages: form.get_owned("ui_locales"),
            signing,
            max_age: None,
        };

        match serde_json::json!(request).to_string().len() <= MAX_REQUEST_LEN {
            true => Ok(request),
            false => Err(invalid("state, nonce and hints exceed 8 KiB")),
        }
    }

    /// Those of the scopes `asked` that the application may have.
    pub(super) fn scopes_for(&self, app: &RegisteredApp, asked: &[&str]) -> Vec<String> {
        SCOPES
            .into_iter()
            .filter(|scope| app.may_see(scope))
            .chain(
                AccessFlow::Refresh
                    .is_enabled_for(app)
                    .then_some(OFFLINE_ACCESS),
            )
            .filter(|scope| asked.contains(scope))
            .map(str::to_owned)
            .collect()
    }

    fn grant_or_prompt(
        &self,
        form: &FormParams,
        app: &RegisteredApp,
        mut request: AuthorizationRequest,
        browser: &BrowserCookies,
    ) -> Result<AuthorizationResponse> {
        let (prompt, max_age) = prompt_and_max_age(form)?;
        let is_silent = prompt.contains(&"none");

        // A session cannot sign a text. Nor may it give a code silently to a program that only poses as a native
        // application (RFC 8252, section 8.6).
        let needs_a_pin = request.signing.is_some()
            || app.can_be_impersonated(&request.authorization.redirect)
            || prompt.contains(&"login")
            || prompt.contains(&"select_account");
        request.max_age = (!needs_a_pin).then_some(max_age.unwrap_or(u64::MAX));

        let granted = self.with_session(browser, |who, session| {
            if !request.accepts(who.user(), session, self.now) {
                return Ok(None);
            }
            self.extend_idle_timeout(session)?;
            self.grant_in_session(session, &who.enter(app, AccessFlow::Code)?, &request)
                .map(Some)
        });
        match granted {
            Ok(Some(back)) => return Ok(back),
            Ok(None) if is_silent => {
                return Err(OAuthErrorCode::LoginRequired.because("the user must enter a PIN"));
            }
            Err(Error::Refused(LoginRefusal::NotAllowed)) if is_silent => {
                return Err(OAuthErrorCode::AccessDenied
                    .because("the user is in none of this application's groups"));
            }
            // The page asks for the PIN, or says why the application refuses.
            Ok(None) | Err(Error::Refused(LoginRefusal::NotAllowed)) => {}
            Err(error) => return Err(error),
        }

        let mark = browser.marks.first().ok_or(LoginRefusal::Malformed)?;
        let packed = self.settings.key.pack(
            MacLabel::RequestOf(mark),
            &request,
            self.now + REQUEST_LIFETIME,
        );
        Ok(AuthorizationResponse::new(
            &self.page_url(),
            ResponseMode::Fragment,
            &[("request", Some(&packed))],
        ))
    }
}

pub(super) fn prompt_and_max_age(form: &FormParams) -> Result<(Vec<&str>, Option<u64>)> {
    let prompt = form.get_list("prompt");

    // `none` forbids the page that every other value asks for (OpenID Connect Core, section 3.1.2.1).
    if prompt.contains(&"none") && prompt.len() > 1 {
        return Err(invalid("prompt=none cannot be combined with other values"));
    }

    let max_age = form
        .get("max_age")
        .map(str::parse::<u64>)
        .transpose()
        .map_err(|_| invalid("max_age must be a number of seconds"))?;
    Ok((prompt, max_age))
}

/// The claims about a person that the member `userinfo` of the parameter `claims` names (OpenID Connect Core, section
/// 5.5). The login ignores the rest of that parameter, and so does not announce it. The grant gains no claim whose
/// scope the application is given later.
fn requested_claims(form: &FormParams, app: &RegisteredApp) -> Vec<String> {
    let asked = form
        .get("claims")
        .and_then(|text| serde_json::from_str(text).ok());
    let asked: Value = asked.unwrap_or_default();
    let named = PERSONAL_CLAIMS
        .iter()
        .filter(|(name, scope)| asked["userinfo"].get(name).is_some() && app.may_see(scope));
    named.map(|(name, _)| (*name).to_owned()).collect()
}

fn invalid(description: &'static str) -> Error {
    OAuthErrorCode::InvalidRequest.because(description)
}

/// What a request object says, unverified. It is refused, and the refusal must go back the way that it asks for.
fn request_object(form: &FormParams) -> Option<Value> {
    let claims = form.get("request")?.split('.').nth(1)?;
    serde_json::from_slice(&BASE64_URL_SAFE_NO_PAD.decode(claims).ok()?).ok()
}
