//! `/authorize`: an application asks who the user is.
//!
//! The checked request is packed with the browser's mark and given to the page. So two tabs do not disturb each other, and no other
//! browser can finish it.

use base64::prelude::{BASE64_URL_SAFE_NO_PAD, Engine};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::access::{Admitted, Flow, Locked, OFFLINE, Recognised};
use crate::api::{Asked, WayBack};
use crate::applications::{Form, Hinted, Mode, Response};
use crate::events::What;
use crate::ids::{DeviceId, SessionId, UserId};
use crate::records::{Authorization, Session, User, Via};
use crate::secrets::{Key, Label};
use crate::settings::{App, SCOPES};
use crate::store::Sessions;
use crate::{
    Browser, Error, HOUR, Login, MINUTE, OAuth, Refusal, Result, Seconds, random, unless_refused,
};

const REQUEST_LIFE: Seconds = HOUR;
const READING_TIME: Seconds = 10 * MINUTE;
/// The size limit for the request that the browser carries, in bytes.
const LONGEST_REQUEST: usize = 8 * 1024;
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
pub(super) struct Request {
    #[serde(rename = "terms")]
    pub(super) authorization: Authorization,
    state: Option<String>,
    #[serde(default)]
    mode: Mode,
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
pub(super) enum Entry {
    Session(SessionId),
    /// The PIN counts for one code, and begins no browser session.
    Once(Proven, Via),
    /// No PIN was typed, because the person declines to sign.
    Refused,
}

/// Who has typed the PIN, where, and when.
#[derive(Clone, Copy, Serialize, Deserialize)]
pub(super) struct Proven {
    user: UserId,
    device: DeviceId,
    began: Seconds,
    /// The session that its approval has. A verifier of `1edc691` stores no approval, and names none.
    #[serde(default)]
    sid: Option<SessionId>,
}

impl Request {
    pub(super) fn expect_user(&self, user: UserId) -> Result<()> {
        match &self.user {
            Some(wanted) if *wanted != user => Err(Refusal::OtherUser.into()),
            _ => Ok(()),
        }
    }

    /// Whether this session saves the person the PIN.
    fn accepts(&self, user: &User, session: &Session, now: Seconds) -> bool {
        self.max_age
            .is_some_and(|most| now.abs_diff(session.began) < most)
            && self.expect_user(user.id).is_ok()
            && self.hint.as_ref().is_none_or(|hint| user.answers_to(hint))
    }
}

impl Login<'_> {
    /// Where to send the browser: back to the application, or to the PIN page. The browser must have a mark.
    ///
    /// # Errors
    /// A [`Refusal`] if the application or its redirect URL is unknown. There is no redirect in that case.
    pub fn authorize(&self, form: &Form, browser: &Browser) -> Result<Response> {
        let Some(app) = form.get("client_id").and_then(|id| self.settings.app(id)) else {
            self.complain_of_id(form.get("client_id"))?;
            return Err(Refusal::UnknownApplication.into());
        };

        let pushed = self.pushed(app, form)?;
        let (form, signing) = pushed
            .as_ref()
            .map_or((form, None), |(form, signing)| (form, signing.clone()));

        let redirect = form.get("redirect_uri").unwrap_or_default();
        if !app.has_among(&app.redirect, redirect) {
            self.complain(
                What::UnknownRedirect,
                Some(app),
                &format!("redirect_uri: {redirect}"),
            )?;
            return Err(Refusal::UnknownRedirect.into());
        }

        let (error, description) = match self.check_request(form, app, redirect, signing) {
            Err(Error::OAuth(error, description)) => {
                self.complain_of(What::RequestRefused, Some(app), form, error, description)?;
                (error, description)
            }
            request => match self.decide(form, app, request?, browser) {
                Err(Error::OAuth(error, description)) => (error, description),
                decided => return decided,
            },
        };

        let object = request_object(form).unwrap_or_default();
        let given = |name| form.get(name).or(object[name].as_str());
        Ok(Response::new(
            redirect,
            given("response_mode")
                .and_then(Mode::named)
                .unwrap_or_default(),
            &[
                ("error", Some(error.code())),
                ("error_description", Some(description)),
                ("state", given("state")),
                ("iss", Some(self.settings.issuer.as_str())),
            ],
        ))
    }

    pub fn asked(&self, packed: &str, browser: &Browser) -> Result<Asked> {
        let (app, request) = self.held_request(packed, browser)?;
        let signed_in = self.session(browser)?;
        let is_refused = |(user, session): &(User, Session)| {
            let checked = self.check_entry(session.device, user.id, app, Flow::Code);
            matches!(checked, Err(Error::Refused(Refusal::NotAllowed)))
        };
        let refuses = request.signing.is_none() && signed_in.as_ref().is_some_and(is_refused);

        // The person may have typed the PIN in another tab since.
        let onward = signed_in
            .filter(|(user, session)| !refuses && request.accepts(user, session, self.now))
            .map(|(_, session)| self.pack_onward(packed, &Entry::Session(session.sid)));

        Ok(Asked {
            phone: Flow::Phone.is_on_at(app, self) && request.signing.is_none(),
            signing: request
                .signing
                .is_some()
                .then(|| self.to_sign(&request))
                .transpose()?
                .map(|signed| json!(signed)),
            application: request.authorization.client,
            name: app.name.clone(),
            hint: request.user.map(|user| user.to_string()).or(request.hint),
            languages: request.languages,
            posts: request.mode == Mode::FormPost,
            refuses,
            onward,
        })
    }

    /// Leads from a stale request to its application, which gets `login_required` and can start again.
    ///
    /// A browser that was closed has lost its mark, so the request cannot be verified. It need not be: the address is a
    /// request to `/authorize` that anybody could write, and no session is young enough for it.
    pub fn way_back(&self, packed: &str, browser: &Browser) -> Option<WayBack> {
        let (_, request): (_, Request) = Key::read_unverified(packed)?;
        let asked = &request.authorization;
        let app = self.settings.app(&asked.client)?;
        if !app.has_among(&app.redirect, &asked.redirect) {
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
        Some(WayBack {
            application: app.name.as_ref().unwrap_or(&app.id).clone(),
            address: Response::new("/authorize", Mode::Query, &fields).url(),
            lacks_cookie: browser.marks.is_empty(),
        })
    }

    pub(super) fn held_request(&self, packed: &str, browser: &Browser) -> Result<(&App, Request)> {
        let request: Request = browser
            .marks
            .iter()
            .find_map(|mark| {
                self.settings
                    .key
                    .unpack(Label::RequestOf(mark), packed, self.now)
            })
            .ok_or(Refusal::StaleRequest)?;

        let app = self
            .settings
            .app(&request.authorization.client)
            .ok_or(Refusal::UnknownApplication)?;
        match app.has_among(&app.redirect, &request.authorization.redirect) {
            true => Ok((app, request)),
            false => Err(Refusal::UnknownRedirect.into()),
        }
    }

    /// Packs proof that `request` has the PIN that it needs. The page may need to show notices before it continues.
    pub(super) fn pack_onward(&self, request: &str, entry: &Entry) -> String {
        let expires = self.now + READING_TIME;
        self.fleeting().pack(
            Label::Onward,
            &(random::<32>(), expires, request, entry),
            expires,
        )
    }

    /// Redirects back to the application. Works once, and only in the browser that made the request and is still signed
    /// in.
    pub fn onward(&self, packed: &str, browser: &Browser) -> Result<Response> {
        let (id, expires, request, entry): (_, _, String, Entry) = self
            .fleeting()
            .unpack(Label::Onward, packed, self.now)
            .ok_or(Refusal::StaleRequest)?;
        let (app, request) = self.held_request(&request, browser)?;

        match entry {
            Entry::Refused => Ok(self.back_to(&request, ("error", OAuth::AccessDenied.code()))),
            Entry::Session(sid) => self
                .with_session(browser, |who, session| {
                    if session.sid != sid {
                        return Ok(None);
                    }
                    self.store.answer_once(id, expires)?;
                    self.grant_in(session, &who.enter(app, Flow::Code)?, &request)
                        .map(Some)
                })?
                .ok_or(Refusal::SignedOut.into()),
            Entry::Once(proven, via) => self.as_user(proven.user, |locked| {
                self.store.answer_once(id, expires)?;
                self.grant_once(locked, proven, via, app, &request)
            }),
        }
    }

    /// Makes the code in the transaction that has begun the session `sid`, which saves the call of [`Self::onward`].
    /// `None` if that call is needed: for a form, or to refuse. A refusal here would cost the person their session.
    pub(super) fn grant_at_once(
        &self,
        packed: &str,
        browser: &Browser,
        who: Recognised<'_, '_>,
        sid: SessionId,
    ) -> Result<Option<Response>> {
        let Some((app, request)) = unless_refused(self.held_request(packed, browser))? else {
            return Ok(None);
        };
        if request.mode == Mode::FormPost || !who.is_welcome_at(app) {
            return Ok(None);
        }

        // Unlike the commit of `grant_in`, this one must be durable, because it has the refund and the session.
        let admitted = who.enter(app, Flow::Code)?;
        let code = admitted.code(request.authorization.clone(), sid, self.now)?;
        Ok(Some(self.back_to(&request, ("code", &code.0))))
    }

    /// Stores an approval, which says that the PIN was typed just now, for one code.
    pub(super) fn proven(&self, admitted: &Admitted<'_, '_>) -> Result<Proven> {
        Ok(Proven {
            user: admitted.user().id,
            device: admitted.device(),
            began: self.now,
            sid: Some(admitted.approval()?),
        })
    }

    /// Whether the database has the approval that `record` describes. An approval ends with its use, and with each of
    /// its owners.
    pub(super) fn is_approved(&self, proven: &Proven, app: &App) -> Result<bool> {
        let Some(sid) = proven.sid else {
            return self.another_verifier_trusts_macs();
        };

        let approval = self.approval(sid, proven.device, Some(app))?;
        Ok(approval.is_some_and(|found| found.began == proven.began))
    }

    /// Makes a code for a session that is on disk already, and so does not wait for the disk.
    fn grant_in(
        &self,
        session: &Session,
        admitted: &Admitted<'_, '_>,
        request: &Request,
    ) -> Result<Response> {
        let code = admitted.code(request.authorization.clone(), session.sid, session.began)?;
        self.store.commit_asynchronously();
        Ok(self.back_to(request, ("code", &code.0)))
    }

    /// The code takes the place of the approval, in the same session.
    fn grant_once(
        &self,
        locked: &Locked<'_, '_>,
        proven: Proven,
        via: Via,
        app: &App,
        request: &Request,
    ) -> Result<Response> {
        let authorization = Authorization {
            via: Some(via),
            ..request.authorization.clone()
        };
        let admitted = match locked.admit(proven.device, app, authorization.flow()) {
            Err(Error::Refused(refusal)) if refusal.is_about_the_device() => {
                Err(Refusal::SignedOut.into())
            }
            admitted => admitted,
        }?;

        if !self.is_approved(&proven, app)? {
            return Err(Refusal::SignedOut.into());
        }

        let sid = proven.sid.unwrap_or_else(SessionId::of_its_own);
        self.store.end_sessions(Sessions::One(proven.user, sid))?;
        let code = admitted.code(authorization, sid, proven.began)?;
        Ok(self.back_to(request, ("code", &code.0)))
    }

    fn back_to(&self, request: &Request, (name, value): (&'static str, &str)) -> Response {
        let fields = [
            (name, Some(value)),
            ("state", request.state.as_deref()),
            ("iss", Some(self.settings.issuer.as_str())),
        ];
        Response::new(&request.authorization.redirect, request.mode, &fields)
    }

    pub(super) fn check_request(
        &self,
        form: &Form,
        app: &App,
        redirect: &str,
        signing: Option<String>,
    ) -> Result<Request> {
        form.refuse_doubles()?;
        if form.get("authorization_details").is_some() && signing.is_none() {
            return Err(OAuth::InvalidAuthorizationDetails.because("push a text to sign to /par"));
        }
        for (name, error) in [
            ("request", OAuth::RequestNotSupported),
            ("request_uri", OAuth::RequestUriNotSupported),
            ("registration", OAuth::RegistrationNotSupported),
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
            return Err(OAuth::UnsupportedResponseType.because("response_type must be code"));
        }
        let mode = form
            .get("response_mode")
            .map_or(Some(Mode::Query), Mode::named);
        let mode = mode.ok_or(invalid(
            "response_mode must be query, fragment or form_post",
        ))?;

        let asked = form.words("scope");
        let of_apis = self.asked_of_apis(app, form)?;
        // A signature comes in the ID token.
        if !asked.contains(&"openid") && (of_apis.resource.is_none() || signing.is_some()) {
            return Err(OAuth::InvalidScope.because(
                "scope must include openid, unless the request is for a resource in may_call",
            ));
        }

        match (
            form.get("code_challenge"),
            form.get("code_challenge_method"),
        ) {
            (Some(challenge), Some("S256")) if challenge.len() == 43 => {}
            (None, None) if !app.public => {}
            _ => return Err(invalid("expected a code_challenge with the method S256")),
        }

        let scopes = self.scopes_for(app, &asked);
        let request = Request {
            authorization: Authorization {
                client: app.id.clone(),
                redirect: redirect.to_owned(),
                scopes,
                claims: claims_in(form, app),
                nonce: form.owned("nonce"),
                challenge: form.owned("code_challenge"),
                ..of_apis
            },
            state: form.owned("state"),
            mode,
            user: match Hinted::in_form(form, self.settings) {
                Hinted::Absent => None,
                Hinted::Genuine(hint) => Some(hint.sub),
                _ => return Err(invalid("id_token_hint is not an ID token from this issuer")),
            },
            hint: form.owned("login_hint"),
            languages: form.owned("ui_locales"),
            signing,
            max_age: None,
        };

        match serde_json::json!(request).to_string().len() <= LONGEST_REQUEST {
            true => Ok(request),
            false => Err(invalid("state, nonce and hints exceed 8 KiB")),
        }
    }

    /// Those of the scopes `asked` that the application may have.
    pub(super) fn scopes_for(&self, app: &App, asked: &[&str]) -> Vec<String> {
        SCOPES
            .into_iter()
            .filter(|scope| app.may_see(scope))
            .chain(Flow::Refresh.is_on_at(app, self).then_some(OFFLINE))
            .filter(|scope| asked.contains(scope))
            .map(str::to_owned)
            .collect()
    }

    fn decide(
        &self,
        form: &Form,
        app: &App,
        mut request: Request,
        browser: &Browser,
    ) -> Result<Response> {
        let (prompt, max_age) = prompt_and_max_age(form)?;
        let is_silent = prompt.contains(&"none");
        let needs_a_pin = request.signing.is_some()
            || app.can_be_posed_as(&request.authorization.redirect)
            || prompt.contains(&"login")
            || prompt.contains(&"select_account");
        request.max_age = (!needs_a_pin).then_some(max_age.unwrap_or(u64::MAX));

        let granted = self.with_session(browser, |who, session| {
            if !request.accepts(who.user(), session, self.now) {
                return Ok(None);
            }
            self.keep_awake(session)?;
            self.grant_in(session, &who.enter(app, Flow::Code)?, &request)
                .map(Some)
        });
        match granted {
            Ok(Some(back)) => return Ok(back),
            Ok(None) if is_silent => {
                return Err(OAuth::LoginRequired.because("the user must enter a PIN"));
            }
            Err(Error::Refused(Refusal::NotAllowed)) if is_silent => {
                return Err(
                    OAuth::AccessDenied.because("the user is in none of this application's groups")
                );
            }
            // The page asks for the PIN, or says why the application refuses.
            Ok(None) | Err(Error::Refused(Refusal::NotAllowed)) => {}
            Err(error) => return Err(error),
        }

        let mark = browser.marks.first().ok_or(Refusal::Malformed)?;
        let packed =
            self.settings
                .key
                .pack(Label::RequestOf(mark), &request, self.now + REQUEST_LIFE);
        Ok(Response::new(
            &self.page(),
            Mode::Fragment,
            &[("request", Some(&packed))],
        ))
    }
}

pub(super) fn prompt_and_max_age(form: &Form) -> Result<(Vec<&str>, Option<u64>)> {
    let prompt = form.words("prompt");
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
fn claims_in(form: &Form, app: &App) -> Vec<String> {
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
    OAuth::InvalidRequest.because(description)
}

/// What a request object says, unverified. It is refused, and the refusal must go back the way that it asks for.
fn request_object(form: &Form) -> Option<Value> {
    let claims = form.get("request")?.split('.').nth(1)?;
    serde_json::from_slice(&BASE64_URL_SAFE_NO_PAD.decode(claims).ok()?).ok()
}
