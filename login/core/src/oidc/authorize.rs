//! `/authorize`: an application asks who the user is.
//!
//! The checked request is packed with the browser's mark and given to the page. So two tabs do not disturb each other, and no other
//! browser can finish it.

use base64::prelude::{BASE64_URL_SAFE_NO_PAD, Engine};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::response::Mode;
use super::{Form, Hint, OFFLINE, Response, invalid};
use crate::api::Asked;
use crate::ids::{DeviceId, SessionId, UserId};
use crate::records::{Grant, Occasion, Session, Terms, User};
use crate::settings::{App, SCOPES};
use crate::{
    Browser, Error, HOUR, Login, MINUTE, Refusal, Result, Seconds, Secret, budgets, random,
};

const REQUEST_LIFE: Seconds = HOUR;
const READING_TIME: Seconds = 10 * MINUTE;
const CODE_LIFE: Seconds = MINUTE;
/// The size limit for the request that the browser carries, in bytes.
const LONGEST_REQUEST: usize = 8 * 1024;

#[derive(Serialize, Deserialize)]
pub(crate) struct Request {
    pub(super) terms: Terms,
    state: Option<String>,
    #[serde(default)]
    mode: Mode,
    /// The only acceptable user, from an `id_token_hint`.
    pub(super) user: Option<UserId>,
    hint: Option<String>,
    languages: Option<String>,
    /// The errand that has the text to sign.
    pub(crate) signing: Option<String>,
}

/// What a PIN that was typed for a request has shown.
#[derive(Serialize, Deserialize)]
pub(crate) enum Entry {
    Session(SessionId),
    /// It counts for one code.
    Once(Proven, Occasion),
    /// None was typed: the person will not sign.
    Refused,
}

/// Who has typed the PIN, where, and when.
#[derive(Clone, Copy, Serialize, Deserialize)]
pub(crate) struct Proven {
    pub(super) user: UserId,
    pub(super) device: DeviceId,
    pub(super) began: Seconds,
}

impl Request {
    pub(crate) fn expect_user(&self, user: UserId) -> Result<()> {
        match &self.user {
            Some(wanted) if *wanted != user => Err(Refusal::OtherUser.into()),
            _ => Ok(()),
        }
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
                "unknown-redirect",
                Some(app),
                &format!("redirect_uri: {redirect}"),
            )?;
            return Err(Refusal::UnknownRedirect.into());
        }
        let (error, description) = match self.check_request(form, app, redirect, signing) {
            Err(Error::OAuth(error, description)) => {
                self.complain("request-refused", Some(app), description)?;
                (error, description)
            }
            request => match self.decide(form, app, &request?, browser) {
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
                ("error", Some(error)),
                ("error_description", Some(description)),
                ("state", given("state")),
                ("iss", Some(self.settings.issuer.as_str())),
            ],
        ))
    }

    pub fn asked(&self, request: &str, browser: &Browser) -> Result<Asked> {
        let (app, request) = self.held_request(request, browser)?;
        let signed_in = self.session(browser)?;
        Ok(Asked {
            phone: app.phone && request.signing.is_none(),
            signing: request
                .signing
                .is_some()
                .then(|| self.to_sign(&request))
                .transpose()?
                .map(|signed| json!(signed)),
            application: request.terms.client,
            name: app.name.clone(),
            hint: request.user.map(|user| user.to_string()).or(request.hint),
            languages: request.languages,
            posts: request.mode == Mode::FormPost,
            refuses: request.signing.is_none()
                && signed_in.is_some_and(|(user, _)| !app.admits(&user)),
        })
    }

    pub(crate) fn held_request(&self, packed: &str, browser: &Browser) -> Result<(&App, Request)> {
        let request: Request = browser
            .marks
            .iter()
            .find_map(|mark| self.settings.key.unpack(&held_by(mark), packed, self.now))
            .ok_or(Refusal::StaleRequest)?;
        let app = self
            .settings
            .app(&request.terms.client)
            .ok_or(Refusal::UnknownApplication)?;
        match app.has_among(&app.redirect, &request.terms.redirect) {
            true => Ok((app, request)),
            false => Err(Refusal::UnknownRedirect.into()),
        }
    }

    /// Proof that the PIN was typed for `request`. The page may need to show news before it continues.
    pub(crate) fn pack_onward(&self, request: &str, entry: &Entry) -> String {
        let expires = self.now + READING_TIME;
        self.fleeting().pack(
            "onward",
            &(random::<32>(), expires, request, entry),
            expires,
        )
    }

    /// Redirects back to the application. Works once, and only in the browser that made the request and is still signed
    /// in.
    pub fn onward(&self, packed: &str, browser: &Browser) -> Result<Response> {
        let (id, expires, request, entry): (_, _, String, Entry) = self
            .fleeting()
            .unpack("onward", packed, self.now)
            .ok_or(Refusal::StaleRequest)?;
        let (app, request) = self.held_request(&request, browser)?;
        let back = match entry {
            Entry::Session(sid) => self.with_session(
                browser,
                |_, session| session.sid == sid,
                |user, session| {
                    self.store.answer_once(id, expires)?;
                    self.grant_in(session, app, &request, user)
                },
            )?,
            Entry::Refused => return Ok(self.back_to(&request, ("error", "access_denied"))),
            Entry::Once(proven, occasion) => self.as_user(proven.user, || {
                self.store.answer_once(id, expires)?;
                let grant = |user| {
                    self.grant(
                        app,
                        &request,
                        &user,
                        (SessionId(random()), proven),
                        Some(occasion),
                    )
                };
                self.user_at(proven.device, proven.user)?
                    .map(grant)
                    .transpose()
            })?,
        };
        Ok(back.ok_or(Refusal::SignedOut)?.ok_or(Refusal::NotAllowed)?)
    }

    fn grant_in(
        &self,
        session: &Session,
        app: &App,
        request: &Request,
        user: &User,
    ) -> Result<Option<Response>> {
        let Session {
            sid, device, began, ..
        } = *session;
        self.grant(
            app,
            request,
            user,
            (
                sid,
                Proven {
                    user: user.id,
                    device,
                    began,
                },
            ),
            None,
        )
    }

    /// The way back to the application with a new code. `None` if it does not let this user in.
    fn grant(
        &self,
        app: &App,
        request: &Request,
        user: &User,
        (sid, proven): (SessionId, Proven),
        occasion: Option<Occasion>,
    ) -> Result<Option<Response>> {
        if !self.lets_in(app, user, proven.device)? {
            return Ok(None);
        }
        let code = Secret::long();
        let grant = Grant {
            hash: self.settings.key.tag(&["code", &code.0]),
            token_hash: None,
            sid,
            user: user.id,
            device: proven.device,
            began: proven.began,
            terms: Terms {
                era: self.store.is_shared().then(|| self.era()),
                occasion,
                ..request.terms.clone()
            },
            expires: self.now + CODE_LIFE,
            refresh_hash: None,
            token_until: None,
            offline: None,
        };
        self.store.save_grant(&grant, budgets::OPEN_CODES)?;
        Ok(Some(self.back_to(request, ("code", &code.0))))
    }

    fn back_to(&self, request: &Request, (name, value): (&'static str, &str)) -> Response {
        let fields = [
            (name, Some(value)),
            ("state", request.state.as_deref()),
            ("iss", Some(self.settings.issuer.as_str())),
        ];
        Response::new(&request.terms.redirect, request.mode, &fields)
    }

    /// Whether the user is in one of the application's groups. If not, that is an event.
    pub(crate) fn lets_in(&self, app: &App, user: &User, device: DeviceId) -> Result<bool> {
        if !app.admits(user) {
            self.note_routine("not-allowed", user.id, Some(device), Some(&app.id))?;
        }
        Ok(app.admits(user))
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
            return Err(Error::OAuth(
                "invalid_authorization_details",
                "push a text to sign to /par",
            ));
        }
        for (name, error) in [
            ("request", "request_not_supported"),
            ("request_uri", "request_uri_not_supported"),
            ("registration", "registration_not_supported"),
        ] {
            if form.get(name).is_some() {
                return Err(Error::OAuth(error, "send plain parameters"));
            }
        }
        if form
            .get("response_type")
            .ok_or(invalid("response_type is missing"))?
            != "code"
        {
            return Err(Error::OAuth(
                "unsupported_response_type",
                "response_type must be code",
            ));
        }
        let mode = form
            .get("response_mode")
            .map_or(Some(Mode::Query), Mode::named);
        let mode = mode.ok_or(invalid(
            "response_mode must be query, fragment or form_post",
        ))?;
        let asked = form.words("scope");
        if !asked.contains(&"openid") {
            return Err(Error::OAuth("invalid_scope", "scope must include openid"));
        }
        match (
            form.get("code_challenge"),
            form.get("code_challenge_method"),
        ) {
            (Some(challenge), Some("S256")) if challenge.len() == 43 => {}
            (None, None) if !app.public => {}
            _ => return Err(invalid("expected a code_challenge with the method S256")),
        }
        let scopes = SCOPES
            .into_iter()
            .filter(|scope| app.may_see(scope))
            .chain(app.refresh_tokens.then_some(OFFLINE))
            .filter(|scope| asked.contains(scope))
            .map(str::to_owned)
            .collect();
        let request = Request {
            terms: Terms {
                client: app.id.clone(),
                redirect: redirect.to_owned(),
                scopes,
                nonce: form.owned("nonce"),
                challenge: form.owned("code_challenge"),
                era: None,
                occasion: None,
            },
            state: form.owned("state"),
            mode,
            user: Hint::of(form, self.settings)?.map(|hint| hint.sub),
            hint: form.owned("login_hint"),
            languages: form.owned("ui_locales"),
            signing,
        };
        match serde_json::json!(request).to_string().len() <= LONGEST_REQUEST {
            true => Ok(request),
            false => Err(invalid("state, nonce and hints exceed 8 KiB")),
        }
    }

    fn decide(
        &self,
        form: &Form,
        app: &App,
        request: &Request,
        browser: &Browser,
    ) -> Result<Response> {
        let prompt = form.words("prompt");
        let is_silent = prompt.contains(&"none");
        if is_silent && prompt.len() > 1 {
            return Err(invalid("prompt=none cannot be combined with other values"));
        }
        let max_age = form
            .get("max_age")
            .map(str::parse::<u64>)
            .transpose()
            .map_err(|_| invalid("max_age must be a number of seconds"))?;
        let needs_a_person =
            request.signing.is_some() || app.can_be_posed_as(&request.terms.redirect);
        let will_do = |user: &User, session: &Session| {
            !needs_a_person
                && !prompt
                    .iter()
                    .any(|word| ["login", "select_account"].contains(word))
                && max_age.is_none_or(|most| self.now.abs_diff(session.began) < most)
                && request.expect_user(user.id).is_ok()
                && request
                    .hint
                    .as_ref()
                    .is_none_or(|hint| user.answers_to(hint))
        };
        let granted = self.with_session(browser, will_do, |user, session| {
            self.keep_awake(session)?;
            self.grant_in(session, app, request, user)
        })?;
        match granted {
            Some(Some(back)) => return Ok(back),
            _ if !is_silent => {}
            Some(None) => {
                return Err(Error::OAuth(
                    "access_denied",
                    "the user is in none of this application's groups",
                ));
            }
            None => return Err(Error::OAuth("login_required", "the user must enter a PIN")),
        }
        let mark = browser.marks.first().ok_or(Refusal::Malformed)?;
        let packed = self
            .settings
            .key
            .pack(&held_by(mark), request, self.now + REQUEST_LIFE);
        Ok(Response::new(
            &self.page(),
            Mode::Fragment,
            &[("request", Some(&packed))],
        ))
    }
}

fn held_by(mark: &Secret) -> String {
    format!("request of {}", mark.0)
}

/// What a request object says, unverified. It is refused, and the refusal must go back the way that it asks for.
fn request_object(form: &Form) -> Option<Value> {
    let claims = form.get("request")?.split('.').nth(1)?;
    serde_json::from_slice(&BASE64_URL_SAFE_NO_PAD.decode(claims).ok()?).ok()
}
