//! `/par` (RFC 9126): an application stores its request here, and sends the browser with a short address.

use serde_json::{Value, json};

use super::code::prompt_and_max_age;
use super::sign::detail_in;
use crate::access::Flow;
use crate::applications::Form;
use crate::secrets::Label;
use crate::settings::App;
use crate::{Login, MINUTE, OAuth, Refusal, Result, Seconds, Secret, budgets};

const LIFE: Seconds = 5 * MINUTE;
const URN: &str = "urn:ietf:params:oauth:request_uri:";
/// The longest text to sign in the widest script, encoded, and the rest of a request.
const LONGEST_FORM: usize = 48 << 10;
/// Anybody can push under a public application's id. Such a request has no text to sign.
const LONGEST_PUBLIC_FORM: usize = 10 << 10;
/// What `/authorize` reads. The rest of a form is not stored.
const PARAMETERS: [&str; 16] = [
    "authorization_details",
    "claims",
    "code_challenge",
    "code_challenge_method",
    "id_token_hint",
    "login_hint",
    "max_age",
    "nonce",
    "prompt",
    "redirect_uri",
    "resource",
    "response_mode",
    "response_type",
    "scope",
    "state",
    "ui_locales",
];

impl Login<'_> {
    pub fn push(&self, app: &App, form: &Form) -> Result<Value> {
        let invalid = |why| OAuth::InvalidRequest.because(why);
        let redirect = form
            .get("redirect_uri")
            .filter(|address| app.has_among(&app.redirect, address))
            .ok_or(OAuth::UnknownRedirect.because("redirect_uri is not registered"))?;

        let code = Secret::long();
        let content = form.encoded_for(&app.id, &PARAMETERS);
        let hash = self.fleeting().tag(Label::Pushed, &[&app.id, &code.0]);
        let signing = detail_in(form)?.map(|_| hash.clone());
        self.check_request(form, app, redirect, signing.clone())?;
        prompt_and_max_age(form)?;

        match signing {
            Some(_) if !Flow::Sign.is_on_at(app, self) => {
                return Err(
                    OAuth::UnauthorizedClient.because("this application does not have may_sign")
                );
            }
            Some(_) if form.get("nonce").is_none() => {
                return Err(invalid("a signature needs a nonce"));
            }
            _ if app.public && content.len() > LONGEST_PUBLIC_FORM => {
                return Err(invalid("the request of a public client exceeds 10 KiB"));
            }
            _ if content.len() > LONGEST_FORM => return Err(invalid("the request exceeds 48 KiB")),
            _ => {}
        }

        let network = self.network();
        let room = match app.public {
            true => budgets::pushed_by_strangers(&network),
            false => budgets::pushed_by(app),
        };
        self.store
            .add_waiting(&room, hash, content, self.now, LIFE)?;

        Ok(json!({ "request_uri": format!("{URN}{}", code.0), "expires_in": LIFE }))
    }

    /// The pushed request that `form` names, and its hash if it has a text. That one stays until it is signed.
    pub(super) fn pushed(&self, app: &App, form: &Form) -> Result<Option<(Form, Option<String>)>> {
        let Some(code) = form
            .get("request_uri")
            .and_then(|address| address.strip_prefix(URN))
        else {
            return Ok(None);
        };

        let hash = self.fleeting().tag(Label::Pushed, &[&app.id, code]);
        let form = self.pushed_form(&hash)?;
        match detail_in(&form)? {
            Some(_) => Ok(Some((form, Some(hash)))),
            None if self.store.take_waiting(&hash)? => Ok(Some((form, None))),
            None => Err(Refusal::StaleRequest.into()),
        }
    }

    pub(super) fn pushed_form(&self, hash: &str) -> Result<Form> {
        let waiting = self.store.waiting(hash, self.now)?;
        let waiting = waiting.ok_or(Refusal::StaleRequest)?;
        Ok(Form::parse(waiting.content.as_bytes()))
    }
}
