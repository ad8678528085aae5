//! `/authorize`: an application asks who the user is.
//!
//! The checked request is packed with the browser's mark and given to the page. So two tabs do not disturb each other, and no other
//! browser can finish it.

use serde::{Deserialize, Serialize};

use super::{Form, Hint, invalid, with_query};
use crate::api::Asked;
use crate::ids::{SessionId, UserId};
use crate::records::{Grant, Session, Terms, User};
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
    terms: Terms,
    state: Option<String>,
    /// The only acceptable user, from an `id_token_hint`.
    user: Option<UserId>,
    hint: Option<String>,
    languages: Option<String>,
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
    /// Where to redirect the browser: back to the application, or to the PIN page. The browser must have a mark.
    ///
    /// # Errors
    /// A [`Refusal`] if the application or its redirect URL is unknown. There is no redirect in that case.
    pub fn authorize(&self, form: &Form, browser: &Browser) -> Result<Secret> {
        let redirect = form.get("redirect_uri").unwrap_or_default();
        let app = self.registered(form.get("client_id").unwrap_or_default(), redirect)?;
        match self
            .check_request(form, app, redirect)
            .and_then(|request| self.decide(form, request, browser))
        {
            Err(Error::OAuth(error, description)) => Ok(with_query(
                redirect,
                &[
                    ("error", Some(error)),
                    ("error_description", Some(description)),
                    ("state", form.get("state")),
                    ("iss", Some(self.settings.issuer.as_str())),
                ],
            )),
            decided => decided,
        }
    }

    pub fn asked(&self, request: &str, browser: &Browser) -> Result<Asked> {
        let Request {
            terms,
            user,
            hint,
            languages,
            ..
        } = self.held_request(request, browser)?;
        Ok(Asked {
            application: terms.client,
            hint: user.map(|user| user.to_string()).or(hint),
            languages,
        })
    }

    pub(crate) fn held_request(&self, packed: &str, browser: &Browser) -> Result<Request> {
        let request: Request = browser
            .marks
            .iter()
            .find_map(|mark| self.settings.key.unpack(&held_by(mark), packed, self.now))
            .ok_or(Refusal::StaleRequest)?;
        self.registered(&request.terms.client, &request.terms.redirect)?;
        Ok(request)
    }

    /// Proof that the PIN was typed for `request`. The page may need to show news before it continues.
    pub(crate) fn pack_onward(&self, request: &str, session: SessionId) -> String {
        let expires = self.now + READING_TIME;
        self.fleeting().pack(
            "onward",
            &(random::<32>(), expires, request, session),
            expires,
        )
    }

    /// Redirects back to the application. Works once, and only in the browser that made the request and is still signed
    /// in.
    pub fn onward(&self, packed: &str, browser: &Browser) -> Result<Secret> {
        let (id, expires, request, sid): (_, _, String, SessionId) = self
            .fleeting()
            .unpack("onward", packed, self.now)
            .ok_or(Refusal::StaleRequest)?;
        let request = self.held_request(&request, browser)?;
        let back = self.with_session(
            browser,
            |_, session| session.sid == sid,
            |session| {
                self.store.answer_once(id, expires)?;
                self.grant(&request, session)
            },
        )?;
        Ok(back.ok_or(Refusal::SignedOut)?)
    }

    /// The application's redirect URL with a new code.
    fn grant(&self, request: &Request, session: &Session) -> Result<Secret> {
        let code = Secret::long();
        let grant = Grant {
            hash: self.settings.key.tag(&["code", &code.0]),
            token_hash: None,
            sid: session.sid,
            user: session.user,
            device: session.device,
            began: session.began,
            terms: Terms {
                era: self.store.is_shared().then(|| self.era()),
                ..request.terms.clone()
            },
            expires: self.now + CODE_LIFE,
        };
        self.store.save_grant(&grant, budgets::OPEN_CODES)?;
        Ok(with_query(
            &request.terms.redirect,
            &[
                ("code", Some(&code.0)),
                ("state", request.state.as_deref()),
                ("iss", Some(self.settings.issuer.as_str())),
            ],
        ))
    }

    fn registered(&self, client: &str, redirect: &str) -> Result<&App> {
        let app = self
            .settings
            .app(client)
            .ok_or(Refusal::UnknownApplication)?;
        match app.redirect.iter().any(|known| known == redirect) {
            true => Ok(app),
            false => Err(Refusal::UnknownRedirect.into()),
        }
    }

    fn check_request(&self, form: &Form, app: &App, redirect: &str) -> Result<Request> {
        form.refuse_doubles()?;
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
        if form
            .get("response_mode")
            .is_some_and(|mode| mode != "query")
        {
            return Err(invalid("response_mode must be query"));
        }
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
            .filter(|scope| asked.contains(scope) && app.may_see(scope))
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
            },
            state: form.owned("state"),
            user: Hint::of(form, self.settings)?.map(|hint| hint.sub),
            hint: form.owned("login_hint"),
            languages: form.owned("ui_locales"),
        };
        match serde_json::json!(request).to_string().len() <= LONGEST_REQUEST {
            true => Ok(request),
            false => Err(invalid("state, nonce and hints exceed 8 KiB")),
        }
    }

    fn decide(&self, form: &Form, request: Request, browser: &Browser) -> Result<Secret> {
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
        let will_do = |user: &User, session: &Session| {
            !prompt
                .iter()
                .any(|word| ["login", "select_account"].contains(word))
                && max_age.is_none_or(|most| self.now.abs_diff(session.began) < most)
                && request.expect_user(user.id).is_ok()
                && request
                    .hint
                    .as_ref()
                    .is_none_or(|hint| user.answers_to(hint))
        };
        let granted = self.with_session(browser, will_do, |session| {
            self.keep_awake(session)?;
            self.grant(&request, session)
        })?;
        if let Some(back) = granted {
            return Ok(back);
        }
        if is_silent {
            return Err(Error::OAuth("login_required", "the user must enter a PIN"));
        }
        let mark = browser.marks.first().ok_or(Refusal::Malformed)?;
        let packed = self
            .settings
            .key
            .pack(&held_by(mark), &request, self.now + REQUEST_LIFE);
        Ok(Secret(format!("{}#request={packed}", self.page())))
    }
}

fn held_by(mark: &Secret) -> String {
    format!("request of {}", mark.0)
}
